/*
 * oxbow_wish.c: what is wanted of a volume's copies, of nodes and of pools, said once.
 */
#include "health_output.h"
#include "oxbow_verbs.h"

#include <stdio.h>
#include <strings.h>
#include <unistd.h>

/* ---- volumes ------------------------------------------------------------------------------------------------------------ */

void body_set_wish(struct cli *cli, struct js *body)
{
	static const struct {
		enum verb_option option;
		const char *key;
	} words[] = {{OPT_SPREAD, "spread"},
		     {OPT_LOCALITY, "locality"},
		     {OPT_TAGS, "tags"},
		     {OPT_QUORUM, "quorum"}};
	if (cli->values[OPT_MIN_IN_SYNC] && strcmp(cli->values[OPT_MIN_IN_SYNC], "auto") == 0)
		js_set_bool(body, "automatic_minimum", true);
	else if (cli->values[OPT_MIN_IN_SYNC])
		js_set_u64(body, "min_in_sync",
			   number_value(cli->values[OPT_MIN_IN_SYNC], "--min-in-sync", 1000));
	if (cli->values[OPT_REPLICAS] && strcmp(cli->values[OPT_REPLICAS], "auto") == 0)
		js_set_bool(body, "automatic_replicas", true);
	else if (cli->values[OPT_REPLICAS])
		js_set_u64(body, "replicas", number_value(cli->values[OPT_REPLICAS], "--replicas", 1000));
	for (size_t i = 0; i < ARRAY_COUNT(words); i++) {
		if (cli->values[words[i].option])
			js_set_text(body, words[i].key, cli->values[words[i].option]);
	}
}

static struct answer writers_set(struct cli *cli, const char *writers)
{
	const bool is_shared = strcasecmp(writers, "many") == 0;
	if (!is_shared && strcasecmp(writers, "one") != 0)
		fail(EXIT_USAGE, "", "--writers must be one or many, not \"%s\"", writers);
	struct js *body = js_object();
	js_set(body, "labels", js_object());
	js_set_text(js_get(body, "labels"), "writers/shared", is_shared ? "true" : NULL);
	return daemon_ask(cli, "PATCH", target_of("/v1/volumes/", cli->args[0], "/labels"), body);
}

int volume_set(struct cli *cli)
{
	reach_other_nodes(cli);
	struct js *body = js_object();
	body_set_wish(cli, body);
	if (cli->values[OPT_WRITERS]) {
		struct answer labelled = writers_set(cli, cli->values[OPT_WRITERS]);
		if (js_length(body) == 0) {
			js_free(body);
			show_done(cli, &labelled, "volume %s is %s", cli->args[0],
				  js_get(js_get(labelled.body, "labels"), "writers/shared")
					  ? "declared shared: several hosts may write to it"
					  : "for one writer");
			return answer_done(&labelled);
		}
		answer_free(&labelled);
	}
	if (js_length(body) == 0)
		fail(EXIT_USAGE, "see 'oxbow volume set --help'", "no settings were given");
	struct answer a = daemon_ask(cli, "PATCH", target_of("/v1/volumes/", cli->args[0], "/wish"), body);
	uint64_t replicas = js_path_u64(a.body, "mirror.wish.replicas");
	if (!cli->values[OPT_REPLICAS] && (cli->values[OPT_MIN_IN_SYNC] || cli->values[OPT_QUORUM])) {
		show_done(cli, &a, "volume %s: minimum in sync %llu, quorum %s", cli->args[0],
			  (unsigned long long)js_path_u64(a.body, "mirror.min_in_sync"),
			  js_path_text(a.body, "mirror.quorum_setting"));
		return answer_done(&a);
	}
	if (js_true(js_path(a.body, "mirror.wish.is_automatic")))
		show_done(cli, &a, "volume %s: the replica count follows the nodes, up to 3", cli->args[0]);
	else if (replicas)
		show_done(cli, &a, "volume %s: replica count set to %llu", cli->args[0],
			  (unsigned long long)replicas);
	else
		show_done(cli, &a, "volume %s: replicas are now placed manually", cli->args[0]);
	if (replicas)
		show_remark(cli, "hint: 'oxbow volume why %s' shows the progress", cli->args[0]);
	return answer_done(&a);
}

/* ---- nodes and pools --------------------------------------------------------------------------------------------------------- */

#define STUCK_MS 5000u

/* What is to be empty: the pools whose record has this id under this key, "id" or "node_id". */
struct place {
	const char *key, *id;
};

/* What is there still. */
struct rest {
	uint64_t moving;   /* volumes that others take over by themselves, */
	uint64_t stuck;	   /* of these, the ones that find no place elsewhere as things are; */
	struct text why;   /* and the reasons */
	struct text stays; /* "volume web is in pool fast alone; ..." */
	struct text hint;  /* what helps, once for each kind of obstacle */
	struct js *waits;  /* sentences about those that wait for an offline replica, or a host's path */
	unsigned hinted;   /* bits of enum obstacle */
};

enum obstacle {
	LOCAL_VOLUME,
	LOST_POOL,
	MANUAL_REPLICA,
	DIFFERING_REPLICA,
	NEEDED_REPLICA,
	LOST_VOLUME,
	NO_POOL,
	CORDONED_NODE
};

/* True if the hint is to name this kind now: it has not yet. */
static bool hint_begin(struct rest *r, enum obstacle kind)
{
	if (r->hinted & 1u << kind)
		return false;
	text_add(&r->hint, r->hinted ? "; " : "");
	r->hinted |= 1u << kind;
	return true;
}

static void hint_lost_volume(struct rest *r, const char *name)
{
	if (hint_begin(r, LOST_VOLUME))
		text_printf(
			&r->hint,
			"bring back a replica of %s; if all are gone for good, see 'oxbow volume why %s', "
			"or run 'oxbow volume delete %s'",
			name, name, name);
}

static bool is_there(const struct place *place, const struct js *pools, const char *pool_id)
{
	const struct js *pool = js_find(pools, "id", pool_id);
	return pool && js_path_is(pool, place->key, place->id);
}

static void stays_add(struct rest *r, const char *what, const char *name, const char *where, const char *pool,
		      const char *why)
{
	text_printf(&r->stays, "%s%s %s %s %s %s", r->stays.len_bytes ? "; " : "", what, name, where, pool,
		    why);
}

/* Has it a replica too many, and no rebuild? Then its primary may be holding the removal up. */
static bool awaits_removal(const struct js *volume)
{
	const struct js *copies = js_path(volume, "mirror.copies");
	return js_length(copies) > js_path_u64(volume, "mirror.wish.replicas") &&
	       !js_find(copies, "role", "joining");
}

static void moving_add(struct cli *cli, struct rest *r, const struct js *volume)
{
	const char *name = js_path_text(volume, "name");
	const struct js *obstacle = obstacle_of(volume, HOLDS_REBUILD);
	const struct js *conditions = js_path(volume, "mirror.conditions");
	const struct js *awaited = js_find(conditions, "reason", "ReplicaAwaited")
					   ?: js_find(conditions, "reason", "HostWithoutPath");
	struct answer primary = {0};
	if (obstacle && !js_path_is(obstacle, "reason", "NoPool")) {
		hint_lost_volume(r, name);
	} else if (obstacle) {
		if (hint_begin(r, NO_POOL))
			text_add(&r->hint, "replicas with no eligible pool will move once you add one");
	} else if (awaits_removal(volume)) {
		primary = daemon_get_any(cli, "/v1/volumes/", js_path_text(volume, "id"), "?home=true");
		obstacle = obstacle_of(primary.body, HOLDS_REMOVAL);
		if (obstacle && hint_begin(r, NEEDED_REPLICA))
			text_add(&r->hint, js_path_text(obstacle, "hint"));
	}
	if (obstacle)
		text_printf(&r->why, "%svolume %s: %s", r->why.len_bytes ? "; " : "", name,
			    js_path_text(obstacle, "message"));
	if (awaited) {
		char *line = mem_printf("Waiting for volume %s: %s.\nhint: %s", name,
					js_path_text(awaited, "message"), js_path_text(awaited, "hint"));
		js_push_text(r->waits, line);
		free(line);
	}
	r->moving++;
	r->stuck += obstacle != NULL;
	answer_free(&primary);
}

/* Copies that a person placed stay, and so may the home that has one; else both go by themselves. */
static void rest_add_mirrored(struct cli *cli, struct rest *r, const struct place *place,
			      const struct js *pools, const struct js *volume)
{
	const struct js *mirror = js_get(volume, "mirror"), *copies = js_get(mirror, "copies");
	bool is_by_hand = !js_path_u64(mirror, "wish.replicas"), has_copy = false, is_kept = false;
	for (size_t i = 0; i < js_length(copies); i++) {
		const struct js *copy = js_at(copies, i);
		if (!is_there(place, pools, js_path_text(copy, "pool_id")))
			continue;
		has_copy = true;
		const char *name = js_path_text(volume, "name"), *pool = js_path_text(copy, "pool");
		if (js_path_u64(volume, "scrub.differing_bytes") && js_path_is(copy, "role", "member")) {
			is_kept = true;
			stays_add(r, "the replica of", name, "in pool", pool,
				  "is kept while the volume's replicas differ");
			if (hint_begin(r, DIFFERING_REPLICA))
				text_printf(&r->hint,
					    "remove the wrong replica or rewrite the blocks, then scrub: see "
					    "'oxbow volume why %s'",
					    name);
			continue;
		}
		if (!is_by_hand)
			continue;
		stays_add(r, "the replica of", name, "in pool", pool, "was placed manually");
		if (strcmp(js_path_text(volume, "health"), "unavailable") == 0)
			hint_lost_volume(r, name);
		else if (hint_begin(r, MANUAL_REPLICA))
			text_printf(&r->hint,
				    "to move a manually placed replica, run 'oxbow replica replace %s %s/%s "
				    "POOL' "
				    "or 'oxbow volume set %s --replicas N'",
				    name, js_path_text(copy, "node"), pool, name);
	}
	if (has_copy ? !is_by_hand && !is_kept : strcmp(js_path_text(mirror, "home_id"), place->id) == 0)
		moving_add(cli, r, volume);
}

/* Returns how many there are of one pool. */
static unsigned rest_add_volumes(struct rest *r, const struct js *volumes, const struct js *pool)
{
	unsigned count = 0;
	for (size_t i = 0; i < js_length(volumes); i++) {
		const struct js *v = js_at(volumes, i);
		if (js_is_object(js_get(v, "mirror")) ||
		    strcmp(js_path_text(v, "pool_id"), js_path_text(pool, "id")) != 0)
			continue;
		stays_add(r, "volume", js_path_text(v, "name"), "in pool", js_path_text(pool, "name"),
			  "is a local volume");
		count++;
	}
	return count;
}

/* Which volumes a pool has for itself is known to its own node; that it has some, to all. */
static void rest_add_pool(struct rest *r, const struct js *volumes, const struct js *pool)
{
	if (!js_true(js_get(pool, "has_volumes")))
		return;
	const bool is_open = js_true(js_get(pool, "is_open"));
	if (is_open && hint_begin(r, LOCAL_VOLUME))
		text_add(&r->hint, "to move a local volume, run 'oxbow volume set VOLUME --replicas N'");
	if (!is_open && hint_begin(r, LOST_POOL))
		text_printf(
			&r->hint,
			"bring pool %s back, or give up its local volumes: run 'oxbow pool export %s' on %s, "
			"or 'oxbow node forget %s' if the whole node is gone",
			js_path_text(pool, "name"), js_path_text(pool, "name"), js_path_text(pool, "node"),
			js_path_text(pool, "node"));
	if (!rest_add_volumes(r, volumes, pool))
		stays_add(r, "pool", js_path_text(pool, "name"),
			  "has local volumes: run 'oxbow volume list' on node", js_path_text(pool, "node"),
			  "to see them");
}

static struct rest rest_look(struct cli *cli, const struct place *place)
{
	struct rest r = {.waits = js_array()};
	struct answer p = daemon_get(cli, "/v1/pool-records", "", ""),
		      v = daemon_get(cli, "/v1/volumes", "", "");
	const struct js *pools = js_get(p.body, "pools"), *volumes = js_get(v.body, "volumes");
	if (js_true(js_get(p.body, "lacks_records")) || js_true(js_get(v.body, "lacks_records")))
		fail(EXIT_FAILED, "'oxbow ready' says why; repeat this command, or run it on another node",
		     "cannot tell what is left to move: this node has not read the metastore since it "
		     "started");
	for (size_t i = 0; i < js_length(pools); i++) {
		if (strcmp(js_path_text(js_at(pools, i), place->key), place->id) == 0)
			rest_add_pool(&r, volumes, js_at(pools, i));
	}
	for (size_t i = 0; i < js_length(volumes); i++)
		rest_add_mirrored(cli, &r, place, pools, js_at(volumes, i));
	answer_free(&p);
	answer_free(&v);
	return r;
}

static void rest_free(struct rest *r)
{
	text_free(&r->stays);
	text_free(&r->why);
	text_free(&r->hint);
	js_free(r->waits);
}

static void hint_uncordon(struct cli *cli, struct rest *r)
{
	struct answer a = daemon_get(cli, "/v1/nodes", "", "");
	const struct js *nodes = js_get(a.body, "nodes");
	for (size_t i = 0; i < js_length(nodes); i++) {
		const char *duty = js_path_text(js_at(nodes, i), "duty"),
			   *name = js_path_text(js_at(nodes, i), "name");
		if ((strcmp(duty, "cordoned") == 0 || strcmp(duty, "maintenance") == 0) &&
		    hint_begin(r, CORDONED_NODE))
			text_printf(&r->hint, "%s takes no replicas until you run 'oxbow node uncordon %s'",
				    name, name);
	}
	answer_free(&a);
}

/* Until only that is left which does not go by itself, or finds no place: a pool may be on its way, and has a moment. */
static struct rest rest_wait(struct cli *cli, const struct place *place)
{
	struct rest r = rest_look(cli, place);
	struct js *said = js_object();
	for (unsigned pause_ms = 100, stuck_ms = 0; r.moving && stuck_ms < STUCK_MS;) {
		for (size_t i = 0; i < js_length(r.waits); i++) {
			const char *line = js_text(js_at(r.waits, i));
			if (!js_get(said, line))
				show_remark(cli, "%s", line);
			js_set_bool(said, line, true);
		}
		rest_free(&r);
		usleep(pause_ms * 1000);
		r = rest_look(cli, place);
		stuck_ms = r.stuck == r.moving ? stuck_ms + pause_ms : 0;
		pause_ms += pause_ms < 2000 ? pause_ms : 0;
	}
	js_free(said);
	if (r.moving)
		text_printf(&r.stays, "%s%s", r.stays.len_bytes ? "; " : "", text_get(&r.why));
	return r;
}

/* Whoever takes away what is not empty loses data: with --wait that is an error, and else said at once. */
static void rest_tell(struct cli *cli, const struct place *place, const char *what)
{
	struct rest r = cli->values[OPT_WAIT] ? rest_wait(cli, place) : rest_look(cli, place);
	if (r.hinted & 1u << NO_POOL)
		hint_uncordon(cli, &r);
	const char *hint = text_get(&r.hint);
	if (r.stays.len_bytes && cli->values[OPT_WAIT])
		fail(EXIT_FAILED, hint, "%s %s is not empty, do not remove it: %s", what, cli->args[0],
		     text_get(&r.stays));
	if (r.stays.len_bytes) {
		show_warning(cli, "these will not be moved: %s", text_get(&r.stays));
		show_remark(cli, "hint: %s", hint);
	}
	rest_free(&r);
}

static int node_duty(struct cli *cli, const char *duty, const char *said)
{
	struct js *body = js_object();
	js_set_text(body, "duty", duty);
	struct answer a = daemon_ask(cli, "PATCH", target_of("/v1/nodes/", cli->args[0], ""), body);
	const bool is_drain = strcmp(duty, "draining") == 0;
	if (is_drain)
		rest_tell(cli, &(struct place){"node_id", js_path_text(a.body, "id")}, "node");
	show_done(cli, &a, "node %s %s", cli->args[0],
		  is_drain && cli->values[OPT_WAIT] ? "is empty: it has no volumes or replicas" : said);
	if (is_drain && !cli->values[OPT_WAIT])
		show_remark(cli, "hint: 'oxbow node list' shows the progress");
	return answer_done(&a);
}

int node_cordon(struct cli *cli)
{
	return node_duty(cli, "cordoned", "is cordoned: it gets no new volumes or replicas");
}

int node_uncordon(struct cli *cli)
{
	return node_duty(cli, "serves", "is uncordoned: it accepts volumes and replicas again");
}

int node_forget(struct cli *cli)
{
	lost_node_replicas_remove(cli, cli->args[0]);
	struct answer a = daemon_ask(cli, "DELETE", target_of("/v1/nodes/", cli->args[0], ""), NULL);
	cluster_settle_if_managed(cli);
	show_done(cli, &a, "node %s removed", cli->args[0]);
	return answer_done(&a);
}

int node_drain(struct cli *cli)
{
	if (cli->values[OPT_DRY_RUN])
		return node_drain_dry_run(cli);
	return node_duty(cli, "draining", "is being drained");
}

int node_pools(struct cli *cli)
{
	static const struct column columns[] = {{"NAME", "name", COLUMN_TEXT},
						{"NODE", "node", COLUMN_TEXT},
						{"HEALTH", "health", COLUMN_TEXT},
						{"SIZE", "size_bytes", COLUMN_SIZE},
						{"FREE", "free_bytes", COLUMN_SIZE},
						{"PROVISIONED", "provisioned_bytes", COLUMN_SIZE},
						{"REPLICAS", "copy_count", COLUMN_COUNT},
						{"LOCAL VOLUMES", "has_volumes", COLUMN_YES},
						{"TAGS", "tags", COLUMN_TEXT},
						{"EVACUATING", "is_evacuating", COLUMN_YES},
						{"DAMAGED", "is_damaged", COLUMN_YES},
						{"UUID", "id", COLUMN_TEXT}};
	struct answer a = daemon_get(cli, "/v1/pool-records", "", "");
	show_list(cli, &a, "pools", columns, ARRAY_COUNT(columns));
	return answer_done(&a);
}

int pool_tag(struct cli *cli)
{
	struct js *body = js_object();
	struct text tags = {0};
	for (int i = 1; i < cli->arg_count; i++)
		text_printf(&tags, "%s%s", i > 1 && tags.data[tags.len_bytes - 1] != ',' ? "," : "",
			    cli->args[i]);
	js_set_text(body, "tags", text_get(&tags));
	text_free(&tags);
	struct answer a = daemon_ask(cli, "PATCH", target_of("/v1/pool-records/", cli->args[0], ""), body);
	show_done(cli, &a, "pool %s: tags set to %s", cli->args[0],
		  *js_path_text(a.body, "tags") ? js_path_text(a.body, "tags") : "none");
	return answer_done(&a);
}

int pool_evacuate(struct cli *cli)
{
	struct js *body = js_object();
	bool is_cancelled = cli->values[OPT_CANCEL];
	js_set_bool(body, "is_evacuating", !is_cancelled);
	struct answer a = daemon_ask(cli, "PATCH", target_of("/v1/pool-records/", cli->args[0], ""), body);
	if (!is_cancelled)
		rest_tell(cli, &(struct place){"id", js_path_text(a.body, "id")}, "pool");
	show_done(cli, &a, "pool %s %s", cli->args[0],
		  is_cancelled ? "is no longer being evacuated: it keeps its replicas and accepts new ones"
		  : cli->values[OPT_WAIT] ? "is empty: it has no volumes or replicas"
					  : "is being evacuated");
	if (!is_cancelled && !cli->values[OPT_WAIT])
		show_remark(cli, "hint: 'oxbow node pools' shows the progress");
	return answer_done(&a);
}
