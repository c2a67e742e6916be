/*
 * oxbow_replica.c: `oxbow replica list|add|remove|replace`.
 *
 * Pool names are unique only within a node, and a request may be passed on to the volume's primary. So a name is resolved here, among the
 * pools that could be meant, and its uuid is sent. Under the noun `copy` the name is sent as typed, because scripts rely on a bare name meaning
 * the daemon's own pool, and on the removal of a replica that is already gone succeeding.
 */
#include "health_output.h"
#include "oxbow_verbs.h"

#include <stdio.h>
#include <unistd.h>

#define POLL_MS 200u
#define AWAY_MS 30000u /* for the restart of the primary, or of a replica whose rebuild is under way */
#define STUCK_MS                                                                                             \
	5000u /* a condition has to last this long before --wait gives up: a pool may be about to open */
#define ATTEMPTS_MAX 3u /* failed attempts to rebuild, after which --wait gives up */
#define LABEL_SIZE   256

/* ---- naming a pool --------------------------------------------------------------------------------------------------- */

struct pool_choice {
	char id[LABEL_SIZE];	/* what the daemon is sent */
	char label[LABEL_SIZE]; /* what the user is shown */
};

/* A list of replicas and a list of pools name the same things by different keys. */
struct pool_list {
	const struct js *entries;
	const char *name_key, *id_key;
	const struct js *skipped; /* replicas whose pools count only if no other matches; may be NULL */
};

static const struct js *replicas_of(const struct js *volume)
{
	return js_path(volume, "mirror.copies");
}

static struct pool_choice choice_of(const struct pool_list *list, const struct js *entry)
{
	struct pool_choice c;
	snprintf(c.id, sizeof(c.id), "%s", js_path_text(entry, list->id_key));
	snprintf(c.label, sizeof(c.label), "%s/%s", js_path_text(entry, "node"),
		 js_path_text(entry, list->name_key));
	return c;
}

static struct pool_choice choice_as_typed(const char *ref)
{
	struct pool_choice c;
	if (strlen(ref) >= sizeof(c.id))
		fail(EXIT_FAILED, "'oxbow node pools' lists the pools", "pool \"%.80s...\" not found", ref);
	snprintf(c.id, sizeof(c.id), "%s", ref);
	snprintf(c.label, sizeof(c.label), "%s", ref);
	return c;
}

/* Finds the one entry that `ref` names: by uuid, NODE/POOL or POOL, or else by its node. Fails if several match. */
static bool pool_choose(const struct pool_list *list, const char *ref, struct pool_choice *out)
{
	for (int by_node = 0; by_node < 2; by_node++) {
		struct text matches = {0};
		unsigned count = 0;
		for (size_t i = 0; i < js_length(list->entries); i++) {
			const struct js *entry = js_at(list->entries, i);
			const struct pool_choice c = choice_of(list, entry);
			bool is_named =
				by_node ? strcmp(ref, js_path_text(entry, "node")) == 0
					: strcmp(ref, c.id) == 0 || strcmp(ref, c.label) == 0 ||
						  strcmp(ref, js_path_text(entry, list->name_key)) == 0;
			if (!is_named || js_find(list->skipped, "pool_id", c.id))
				continue;
			text_printf(&matches, "%s%s (%s)", count++ ? ", " : "", c.label, c.id);
			*out = c;
		}
		if (count > 1)
			fail(EXIT_FAILED, "name the pool as NODE/POOL, or by its UUID",
			     "\"%s\" is ambiguous: it matches %s", ref, text_get(&matches));
		text_free(&matches);
		if (count == 1)
			return true;
	}
	return false;
}

static bool sends_names_as_typed(const struct cli *cli)
{
	return strcmp(cli->noun_as_typed, "copy") == 0 && !cli->values[OPT_WAIT]; /* waiting needs the uuid */
}

/* POOL/NAME reaches a local volume from any node, unless this node has another pool of that name. */
static bool pool_name_is_shadowed(const struct cli *cli, const struct js *volume)
{
	struct answer own = daemon_get_any(cli, "/v1/pools/", js_path_text(volume, "pool"), "");
	bool is_shadowed = own.status == 200 &&
			   strcmp(js_path_text(own.body, "id"), js_path_text(volume, "pool_id")) != 0;
	answer_free(&own);
	return is_shadowed;
}

static void replicated_check(const struct cli *cli, const struct js *volume)
{
	char hint[LABEL_SIZE];
	const char *name = js_path_text(volume, "name");
	if (js_is_object(js_get(volume, "mirror")))
		return;
	if (pool_name_is_shadowed(cli, volume))
		snprintf(hint, sizeof(hint), "to replicate it: oxbow volume set %s --replicas auto",
			 js_path_text(volume, "id"));
	else
		snprintf(hint, sizeof(hint), "to replicate it: oxbow volume set %s/%s --replicas auto",
			 js_path_text(volume, "pool"), name);
	fail(EXIT_FAILED, hint, "%s is a local volume in pool %s, and has no replicas", name,
	     js_path_text(volume, "pool"));
}

static struct pool_choice existing_replica(const struct cli *cli, const struct js *volume, const char *ref)
{
	const struct pool_list list = {replicas_of(volume), "pool", "pool_id", NULL};
	const char *name = js_path_text(volume, "name");
	struct pool_choice c;
	char hint[LABEL_SIZE];
	if (sends_names_as_typed(cli))
		return choice_as_typed(ref);
	replicated_check(cli, volume);
	if (pool_choose(&list, ref, &c))
		return c;
	snprintf(hint, sizeof(hint), "'oxbow replica list %s' shows its replicas", name);
	fail(EXIT_FAILED, hint, "%s has no replica in pool %s", name, ref);
}

/* A name that matches nothing here is left to the daemon, which also finds a pool that was created a moment ago. */
static struct pool_choice pool_look_up(struct cli *cli, const struct js *volume, const char *ref)
{
	struct answer a = daemon_get(cli, "/v1/pool-records", "", "");
	const struct pool_list all = {js_get(a.body, "pools"), "name", "id", NULL};
	const struct pool_list unused = {all.entries, "name", "id", replicas_of(volume)};
	struct pool_choice c;
	if (!pool_choose(&unused, ref, &c) && !pool_choose(&all, ref, &c))
		c = choice_as_typed(ref);
	answer_free(&a);
	return c;
}

static struct pool_choice target_pool(struct cli *cli, const struct js *volume, const char *ref)
{
	return sends_names_as_typed(cli) ? choice_as_typed(ref) : pool_look_up(cli, volume, ref);
}

/* ---- requests -------------------------------------------------------------------------------------------------------- */

static uint64_t replica_count(const struct js *volume)
{
	return js_path_u64(volume, "mirror.wish.replicas"); /* 0: placed by hand */
}

/* To be free()d. */
static char *replica_target(const struct js *volume, const struct pool_choice *pool, const char *suffix)
{
	char *replicas = target_of("/v1/volumes/", js_path_text(volume, "id"), "/copies/");
	char *target = target_of(replicas, pool->id, suffix);
	free(replicas);
	return target;
}

/* ---- waiting --------------------------------------------------------------------------------------------------------- */

static bool is_in_sync(const struct js *replica)
{
	return strcmp(js_path_text(replica, "role"), "member") == 0;
}

/* What --wait waits for. */
struct goal {
	const char *added_id;	/* this pool has an in-sync replica; NULL: the replica count is met */
	const char *removed_id; /* and this one has no replica; may be NULL */
};

static bool goal_is_met(const struct js *volume, const struct goal *goal)
{
	const struct js *replicas = replicas_of(volume);
	uint64_t in_sync = 0;
	if (goal->removed_id && js_find(replicas, "pool_id", goal->removed_id))
		return false;
	if (goal->added_id)
		return is_in_sync(js_find(replicas, "pool_id", goal->added_id));
	for (size_t i = 0; i < js_length(replicas); i++)
		in_sync += is_in_sync(js_at(replicas, i));
	return in_sync >= replica_count(volume);
}

/* Why the new replica does not get on; NULL while it may. */
static const char *rebuild_trouble(const struct js *volume, const struct goal *goal)
{
	const struct js *added =
		goal->added_id ? js_find(replicas_of(volume), "pool_id", goal->added_id) : NULL;
	if (goal->added_id && !added)
		return *js_path_text(volume, "mirror.doing")
			       ? "the new replica was not created, or was removed"
			       : NULL;
	bool fails = js_path_u64(added, "joins_failed") >= ATTEMPTS_MAX ||
		     (*js_path_text(added, "why") && strcmp(js_path_text(added, "session"), "open") != 0);
	return fails ? js_path_text(added, "why") : NULL;
}

/* The volume as its primary has it. Waits through a restart or a fail-over, as the rebuild does. */
static struct answer primary_ask(struct cli *cli, const char *id)
{
	struct answer a;
	char *target = target_of("/v1/volumes/", id, "?home=true");
	for (unsigned away_ms = 0;; away_ms += POLL_MS) {
		client_call(cli->client, "GET", target, NULL, CLIENT_PATIENT, &a);
		if (a.status < 500 || away_ms >= AWAY_MS)
			break;
		answer_free(&a);
		usleep(POLL_MS * 1000);
	}
	free(target);
	return answer_checked(cli, a);
}

/* Replaces *a by the volume as it is once the goal is met. Fails if that needs a person. */
static void rebuild_wait(struct cli *cli, struct answer *a, const struct goal *goal)
{
	char id[UUID_TEXT_LEN + 1], hint[LABEL_SIZE];
	snprintf(id, sizeof(id), "%s", js_path_text(a->body, "id"));
	snprintf(hint, sizeof(hint), "Oxbow keeps trying; see 'oxbow volume why %s'",
		 js_path_text(a->body, "name"));
	for (unsigned stuck_ms = 0, limit_ms = STUCK_MS; !goal_is_met(a->body, goal);) {
		usleep(POLL_MS * 1000);
		answer_free(a);
		*a = primary_ask(cli, id);
		const struct js *replicas = replicas_of(a->body);
		const struct js *obstacle =
			obstacle_of(a->body, HOLDS_REBUILD | HOLDS_REMOVAL | HOLDS_REQUESTS);
		const char *trouble = rebuild_trouble(a->body, goal);
		uint64_t done_bytes = 0, total_bytes = 0;
		bool is_rebuilding = false;
		for (size_t i = 0; i < js_length(replicas); i++) {
			if (strcmp(js_path_text(js_at(replicas, i), "role"), "joining") != 0)
				continue;
			is_rebuilding = true;
			done_bytes += js_path_u64(js_at(replicas, i), "fill_done_bytes");
			total_bytes += js_path_u64(js_at(replicas, i), "fill_total_bytes");
		}
		bar_draw(cli, "rebuilding", done_bytes, total_bytes);
		stuck_ms = (obstacle || trouble) && !is_rebuilding ? stuck_ms + POLL_MS : 0;
		limit_ms = done_bytes ? AWAY_MS : limit_ms;
		if (stuck_ms < limit_ms)
			continue;
		bar_clear(cli);
		fail(EXIT_FAILED, obstacle ? js_path_text(obstacle, "hint") : hint,
		     "the rebuild of %s has not finished: %s", cli->args[0],
		     obstacle ? js_path_text(obstacle, "message") : trouble);
	}
	bar_clear(cli);
}

/* ---- the verbs ------------------------------------------------------------------------------------------------------- */

int replica_add(struct cli *cli)
{
	reach_other_nodes(cli);
	const char *name = cli->args[0];
	struct answer volume = daemon_get(cli, "/v1/volumes/", name, "");
	struct pool_choice pool = target_pool(cli, volume.body, cli->args[1]);
	struct answer a = daemon_ask(cli, "PUT", replica_target(volume.body, &pool, ""), NULL);
	char raised[64] = "";
	if (replica_count(a.body) > replica_count(volume.body))
		snprintf(raised, sizeof(raised), " The replica count is now %llu.",
			 (unsigned long long)replica_count(a.body));
	/* If the count rose, or the replica is in sync no more, it was removed after the first request. */
	const struct js *before = js_find(replicas_of(volume.body), "pool_id", pool.id);
	const bool had_it =
		before && !*raised &&
		(!is_in_sync(before) || is_in_sync(js_find(replicas_of(a.body), "pool_id", pool.id)));
	if (cli->values[OPT_WAIT]) {
		pool = pool_look_up(cli, volume.body, pool.id); /* the daemon knows it by now */
		rebuild_wait(cli, &a, &(struct goal){.added_id = pool.id});
	}
	if (had_it)
		show_done(cli, &a, "%s already has a replica in %s.", name, pool.label);
	else
		show_done(cli, &a, "%s a replica of %s in %s.%s",
			  cli->values[OPT_WAIT] ? "Built" : "Building", name, pool.label, raised);
	answer_free(&volume);
	return answer_done(&a);
}

/* The daemon answers after a while even if the scrub of the other replicas has not ended, and is then asked again. */
static struct answer removal_ask(struct cli *cli, const struct js *volume, const struct pool_choice *pool)
{
	struct answer a;
	char *target = replica_target(volume, pool, cli->values[OPT_UNVERIFIED] ? "?force=true" : "");
	for (;;) {
		client_call(cli->client, "DELETE", target, NULL, CLIENT_RESEND, &a);
		if (a.status != 503 || strcmp(js_path_text(a.body, "reason"), "VerifyingReplicas") != 0)
			break;
		answer_free(&a);
		a = daemon_get(cli, "/v1/volumes/", js_path_text(volume, "id"), "?home=true");
		bar_draw(cli, "verifying the other replicas", js_path_u64(a.body, "mirror.scrub.done_bytes"),
			 js_path_u64(a.body, "mirror.scrub.todo_bytes"));
		answer_free(&a);
	}
	bar_clear(cli);
	free(target);
	a = answer_checked(cli, a);
	show_warnings_of(cli, a.body);
	return a;
}

int replica_remove(struct cli *cli)
{
	const char *name = cli->args[0];
	struct answer volume = daemon_get(cli, "/v1/volumes/", name, "");
	const struct pool_choice pool = existing_replica(cli, volume.body, cli->args[1]);
	if (!confirm(cli, "Remove the replica of %s in %s and delete its data?", name, pool.label)) {
		answer_free(&volume);
		return EXIT_FAILED;
	}
	struct answer a = removal_ask(cli, volume.body, &pool);
	unsigned long long count = replica_count(a.body);
	if (cli->values[OPT_WAIT])
		rebuild_wait(cli, &a, &(struct goal){0});
	if (sends_names_as_typed(cli)) /* it may have had none there */
		show_done(cli, &a, "%s has no replica in %s now.", name, pool.label);
	else if (!count)
		show_done(cli, &a, "Removed the replica of %s in %s.", name, pool.label);
	else if (cli->values[OPT_WAIT])
		show_done(cli, &a, "Removed the replica of %s in %s. %llu of %llu replicas are in sync.",
			  name, pool.label, count, count);
	else
		show_done(
			cli, &a,
			"Removed the replica of %s in %s. Oxbow rebuilds to keep the replica count at %llu.",
			name, pool.label, count);
	answer_free(&volume);
	return answer_done(&a);
}

/* A lost replica stays in sync for as long as the volume's minimum needs it, so it can be removed only once the manager has replaced it.
 * False: the manager has removed it too. */
static bool replacement_wait(struct cli *cli, const struct js *listed, const struct pool_choice *pool)
{
	const uint64_t minimum = js_path_u64(listed, "mirror.min_in_sync");
	const char *name = js_path_text(listed, "name");
	char hint[2 * LABEL_SIZE];
	snprintf(hint, sizeof(hint),
		 "give it another replica, or run 'oxbow volume set %s --min-in-sync 1'. Then repeat this "
		 "command",
		 name);
	for (unsigned waited_ms = 0, stuck_ms = 0; minimum > 1; waited_ms += POLL_MS) {
		struct answer a = daemon_get(cli, "/v1/volumes/", js_path_text(listed, "id"), "");
		const struct js *replicas = replicas_of(a.body),
				*lost = js_find(replicas, "pool_id", pool->id);
		uint64_t others = 0;
		for (size_t i = 0; i < js_length(replicas); i++)
			others += js_at(replicas, i) != lost && is_in_sync(js_at(replicas, i));
		const bool is_listed = lost != NULL, is_needed = lost && is_in_sync(lost) && others < minimum;
		const struct js *obstacle = obstacle_of(a.body, HOLDS_REBUILD);
		stuck_ms = obstacle ? stuck_ms + POLL_MS : 0;
		if (is_needed && (!replica_count(a.body) || stuck_ms >= STUCK_MS))
			fail(EXIT_FAILED, hint,
			     "%s needs its replica in %s for its minimum of %llu in sync, and %s", name,
			     pool->label, (unsigned long long)minimum,
			     obstacle ? js_path_text(obstacle, "message")
				      : "its replicas are placed manually");
		answer_free(&a);
		if (!is_needed)
			return is_listed;
		if (!waited_ms)
			show_remark(
				cli,
				"Waiting until %s has replaced its replica in %s, which its minimum needs.",
				name, pool->label);
		usleep(POLL_MS * 1000);
	}
	return true;
}

void lost_node_replicas_remove(struct cli *cli, const char *ref)
{
	struct answer nodes = daemon_get(cli, "/v1/nodes", "", "");
	const struct js *list = js_get(nodes.body, "nodes"), *node = NULL;
	size_t matches = 0, count = 0;
	for (size_t i = 0; i < js_length(list); i++) {
		if (strcmp(js_path_text(js_at(list, i), "name"), ref) == 0 ||
		    strcmp(js_path_text(js_at(list, i), "id"), ref) == 0) {
			node = js_at(list, i);
			matches++;
		}
	}
	if (matches != 1 || js_true(js_get(node, "is_alive"))) { /* the daemon says what is wrong */
		answer_free(&nodes);
		return;
	}
	struct answer pools = daemon_get(cli, "/v1/pool-records", "", "");
	struct answer all = answer_checked(cli, daemon_get_all(cli, mem_strdup("/v1/volumes")));
	const struct js *volumes = js_get(all.body, "volumes"), *records = js_get(pools.body, "pools");
	struct js *its_pools = js_array();
	for (size_t i = 0; i < js_length(records); i++) {
		if (strcmp(js_path_text(js_at(records, i), "node_id"), js_path_text(node, "id")) != 0)
			continue;
		struct js *entry = js_object();
		js_set_text(entry, "pool_id", js_path_text(js_at(records, i), "id"));
		js_push(its_pools, entry);
	}
	/* A node that a volume still needs keeps all its replicas. */
	bool is_needed = false;
	struct answer requests = daemon_get(cli, "/v1/attachments", "", "");
	const struct js *attachments = js_get(requests.body, "attachments");
	for (size_t i = 0; i < js_length(attachments); i++)
		is_needed |= js_true(js_get(js_at(attachments, i), "is_wanted")) &&
			     js_equal(js_get(js_at(attachments, i), "node_id"), js_get(node, "id"));
	answer_free(&requests);
	struct text locals = {0};
	for (size_t v = 0; v < js_length(volumes); v++) {
		const struct js *volume = js_at(volumes, v), *replicas = replicas_of(volume);
		bool has_one = false, has_other = false;
		if (!js_is_object(js_get(volume, "mirror")) &&
		    js_equal(js_get(volume, "node_id"), js_get(node, "id")))
			text_printf(&locals, "%s%s", locals.len_bytes ? ", " : "",
				    js_path_text(volume, "name"));
		for (size_t i = 0; i < js_length(replicas); i++) {
			const bool is_its =
				js_find(its_pools, "pool_id", js_path_text(js_at(replicas, i), "pool_id"));
			count += is_its;
			has_one |= is_its;
			has_other |= !is_its && is_in_sync(js_at(replicas, i));
		}
		if (has_one && strcmp(js_path_text(volume, "health"), "unavailable") == 0)
			show_warning(cli,
				     "volume %s has a replica there, and is unavailable: see 'oxbow volume "
				     "why %s'",
				     js_path_text(volume, "name"), js_path_text(volume, "name"));
		is_needed |= (has_one && !has_other) ||
			     strcmp(js_path_text(volume, "mirror.home_id"), js_path_text(node, "id")) == 0;
	}
	if (locals.len_bytes && !is_needed)
		show_warning(cli, "these local volumes have no replica, and go with node %s: %s",
			     js_path_text(node, "name"), text_get(&locals));
	text_free(&locals);
	if (count && !is_needed && !cli->values[OPT_YES])
		show_remark(cli, "With --yes, the replicas on this node are removed first (%zu).", count);
	if (count && !is_needed && cli->values[OPT_YES]) {
		/* From now on the manager rebuilds its replicas elsewhere. */
		struct js *body = js_object();
		js_set_bool(body, "is_lost", true);
		struct answer a =
			daemon_ask(cli, "PATCH", target_of("/v1/nodes/", js_path_text(node, "id"), ""), body);
		answer_free(&a);
	}
	for (size_t v = 0; cli->values[OPT_YES] && !is_needed && v < js_length(volumes); v++) {
		const struct js *volume = js_at(volumes, v);
		const struct pool_list replicas = {replicas_of(volume), "pool", "pool_id", NULL};
		for (size_t i = 0; i < js_length(replicas.entries); i++) {
			const struct pool_choice pool = choice_of(&replicas, js_at(replicas.entries, i));
			if (!js_find(its_pools, "pool_id", pool.id) || !replacement_wait(cli, volume, &pool))
				continue;
			struct answer a = removal_ask(cli, volume, &pool);
			show_remark(cli, "Removed the replica of %s in %s.", js_path_text(volume, "name"),
				    pool.label);
			answer_free(&a);
		}
	}
	js_free(its_pools);
	answer_free(&all);
	answer_free(&pools);
	answer_free(&nodes);
}

/* Nothing in the cluster remembers this order, so the command stays for both steps. If it is interrupted, it can be run again. */
static struct answer replace_by_hand(struct cli *cli, const struct js *volume, const struct pool_choice *from,
				     struct pool_choice *to)
{
	if (strcmp(from->id, to->id) == 0)
		fail(EXIT_FAILED, "'oxbow node pools' lists the other pools", "%s cannot replace itself",
		     to->label);
	struct answer a = daemon_ask(cli, "PUT", replica_target(volume, to, ""), NULL);
	*to = pool_look_up(cli, volume, to->id);
	rebuild_wait(cli, &a, &(struct goal){.added_id = to->id});
	answer_free(&a);
	return removal_ask(cli, volume, from);
}

int replica_replace(struct cli *cli)
{
	const char *name = cli->args[0];
	struct answer a, volume = daemon_get(cli, "/v1/volumes/", name, "");
	const struct pool_choice from = existing_replica(cli, volume.body, cli->args[1]);
	bool is_named = cli->arg_count > 2;
	struct pool_choice to = is_named ? target_pool(cli, volume.body, cli->args[2])
					 : (struct pool_choice){.label = "another pool"};
	bool is_by_hand = is_named && !replica_count(volume.body) && !sends_names_as_typed(cli);
	if (is_by_hand) {
		a = replace_by_hand(cli, volume.body, &from, &to);
	} else {
		struct js *body = js_object();
		if (is_named)
			js_set_text(body, "to", to.id);
		a = daemon_ask(cli, "POST", replica_target(volume.body, &from, "/move"), body);
		if (cli->values[OPT_WAIT])
			rebuild_wait(cli, &a, &(struct goal){.removed_id = from.id});
	}
	if (is_by_hand || cli->values[OPT_WAIT])
		show_done(cli, &a, "Replaced the replica of %s in %s with one in %s.", name, from.label,
			  to.label);
	else
		show_done(cli, &a,
			  "Building a replica of %s in %s. The one in %s is removed once that is in sync.",
			  name, to.label, from.label);
	answer_free(&volume);
	return answer_done(&a);
}

/* ---- listing --------------------------------------------------------------------------------------------------------- */

static void rows_add(struct js *rows, const struct js *volume, const char *only_pool_id)
{
	const struct pool_list list = {js_path(volume, "status.replicas"), "pool", "pool_id", NULL};
	for (size_t i = 0; !*js_path_text(volume, "pool") && i < js_length(list.entries); i++) {
		const struct js *r = js_at(list.entries, i);
		const struct pool_choice pool = choice_of(&list, r);
		uint64_t percent;
		if (only_pool_id && strcmp(pool.id, only_pool_id) != 0)
			continue;
		struct js *row = js_object();
		js_set_text(row, "volume", js_path_text(volume, "name"));
		js_set_text(row, "claim", js_text(js_get(volume, "claim")));
		js_set_text(row, "node", js_path_text(r, "node"));
		js_set_text(row, "pool", js_path_text(r, "pool"));
		js_set_text(row, "pool_id", pool.id);
		js_set_text(row, "ref", *js_path_text(r, "pool") ? pool.label : pool.id);
		js_set_text(row, "state", js_path_text(r, "state"));
		if (js_path_is(r, "state", "rebuilding") && js_u64(js_get(r, "rebuild_percent"), &percent))
			js_set_u64(row, "rebuild_percent", percent);
		const char *reason = js_path_text(r, "reason");
		js_set_text(row, "reason", *reason ? reason : NULL);
		js_push(rows, row);
	}
}

int replica_list(struct cli *cli)
{
	static const struct column columns[] = {
		{"VOLUME", "volume", COLUMN_TEXT}, {"REPLICA", "ref", COLUMN_TEXT},
		{"STATE", "state", COLUMN_TEXT},   {"REBUILT %", "rebuild_percent", COLUMN_COUNT},
		{"REASON", "reason", COLUMN_TEXT}, {"CLAIM", "claim", COLUMN_TEXT}};
	struct pool_choice pool = {0};
	struct js *rows = js_array();
	struct answer a = answer_checked(
		cli, cli->arg_count ? daemon_get_all(cli, target_of("/v1/volumes/", cli->args[0], ""))
				    : volumes_get(cli->client, "all=true", "name,pool,claim,status.replicas",
						  CLIENT_RESEND));
	if (js_true(js_get(a.body, "lacks_records")))
		fail_lacking_records();
	const struct js *volumes = js_get(a.body, "volumes");
	struct uuid id;
	if (cli->values[OPT_IN_POOL]) {
		pool = pool_look_up(cli, NULL, cli->values[OPT_IN_POOL]);
		if (uuid_parse(pool.id, &id) != 0)
			fail(EXIT_FAILED, "'oxbow node pools' lists the pools", "pool \"%s\" not found",
			     pool.id);
	}
	if (cli->arg_count) {
		replicated_check(cli, a.body);
		rows_add(rows, a.body, *pool.id ? pool.id : NULL);
	}
	for (size_t i = 0; i < js_length(volumes); i++)
		rows_add(rows, js_at(volumes, i), *pool.id ? pool.id : NULL);
	answer_free(&a);
	a = (struct answer){.status = 200, .body = js_object()};
	js_set(a.body, "replicas", rows);
	answer_reprint(&a);
	bool has_claims = false;
	for (size_t i = 0; i < js_length(rows); i++)
		has_claims |= js_text(js_get(js_at(rows, i), "claim")) != NULL;
	if (cli->json || !cli->quiet)
		show_list(cli, &a, "replicas", columns, ARRAY_COUNT(columns) - !has_claims);
	/* -q prints the arguments of `oxbow replica remove`, for xargs. */
	for (size_t i = 0; cli->quiet && !cli->json && i < js_length(rows); i++)
		printf("%s %s\n", js_path_text(js_at(rows, i), "volume"),
		       js_path_text(js_at(rows, i), "ref"));
	return answer_done(&a);
}
