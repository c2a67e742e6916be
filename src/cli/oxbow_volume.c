/*
 * oxbow_volume.c: volumes made, cloned, changed, reverted, deleted; what is allocated in one. With --wait a command stays until the
 * background work that it began is done.
 */
#include "backups.h"
#include "health_output.h"

#include "base/size.h"
#include "trash.h"

#include <stdio.h>
#include <unistd.h>

/* A mirrored one is in no pool for people to see. */
static const char *pool_slash(const struct answer *a)
{
	return *js_path_text(a->body, "pool") ? "/" : "";
}

static void volume_done(struct cli *cli, struct answer *a, const char *what)
{
	show_done(cli, a, "volume %s%s%s %s: %s\n%s", js_path_text(a->body, "pool"), pool_slash(a),
		  js_path_text(a->body, "name"), what, answer_size(a, "size_bytes"),
		  js_path_text(a->body, "uris.0"));
}

/* Those that are given. */
static bool body_set_limits(struct cli *cli, struct js *body)
{
	static const struct {
		const char *key, *what;
		enum verb_option option;
		bool is_size;
	} limits[] = {
		{"iops", "--iops", OPT_IOPS, false},
		{"read_iops", "--read-iops", OPT_READ_IOPS, false},
		{"write_iops", "--write-iops", OPT_WRITE_IOPS, false},
		{"bytes_per_s", "--bandwidth", OPT_BANDWIDTH, true},
		{"read_bytes_per_s", "--read-bandwidth", OPT_READ_BANDWIDTH, true},
		{"write_bytes_per_s", "--write-bandwidth", OPT_WRITE_BANDWIDTH, true},
	};
	bool any = false;
	for (size_t i = 0; i < ARRAY_COUNT(limits); i++) {
		const char *value = cli->values[limits[i].option];
		any |= value != NULL;
		if (value)
			js_set_u64(body, limits[i].key,
				   limits[i].is_size ? rate_value(cli, value, limits[i].what)
						     : quantity_value(cli, value, limits[i].what,
								      (struct quantity_form){QUANTITY_IOPS, 0,
											     INT64_MAX}));
	}
	if (cli->values[OPT_BURST])
		js_set_u64(body, "burst_ms",
			   duration_value(cli->values[OPT_BURST], "--burst", 3600, NS_PER_MS));
	return any;
}

static bool is_in_a_cluster(struct cli *cli)
{
	struct answer a;
	client_call(cli->client, "GET", "/v1/cluster/settings", NULL, CLIENT_RESEND, &a);
	bool has_others = js_path_u64(a.body, "node_count") > 1;
	answer_free(&a);
	return has_others;
}

int volume_create(struct cli *cli)
{
	struct js *body = js_object();
	js_set_text(body, "name", cli->args[0]);
	body_set_id(cli, body, "id");
	body_set_size(cli, body);
	if (cli->values[OPT_POOL])
		js_set_text(body, "pool", cli->values[OPT_POOL]);
	if (cli->values[OPT_COPIES])
		js_set_text(body, "copies", cli->values[OPT_COPIES]);
	body_set_wish(cli, body);
	body_set_encryption(cli, body);
	body_set_labels(cli, body);
	if (cli->values[OPT_ALLOW_DEGRADED])
		js_set_bool(body, "allow_degraded", true);
	if (cli->values[OPT_BLOCK_SIZE])
		js_set_u64(body, "block_size_bytes",
			   quantity_value(NULL, cli->values[OPT_BLOCK_SIZE], "--block-size",
					  (struct quantity_form){QUANTITY_SIZE, 0, 4096}));
	(void)body_set_limits(cli, body);
	cli->reaches_other_nodes = true; /* only to warn of a name that they use */
	struct answer a = daemon_ask(cli, "POST", mem_strdup("/v1/volumes"), body);
	uint64_t replicas = js_path_u64(a.body, "mirror.wish.replicas");
	volume_done(cli, &a, js_get(a.body, "differences") ? "already exists" : "created");
	repeat_remark(cli, &a, "volume");
	const char *name = js_path_text(a.body, "name");
	const struct js *copies = js_path(a.body, "mirror.copies");
	size_t placed = 0;
	for (size_t i = 0; i < js_length(copies); i++)
		placed += strcmp(js_path_text(js_at(copies, i), "role"), "member") == 0;
	if (cli->values[OPT_ALLOW_DEGRADED] && placed < replicas)
		show_warning(cli, "%s has %zu of %llu replicas; Oxbow adds the rest when a pool is eligible",
			     name, placed, (unsigned long long)replicas);
	if (!cli->values[OPT_REPLICAS] && replicas &&
	    !js_find(js_get(a.body, "placement_warnings"), "reason", "FewerReplicas"))
		show_remark(cli, "%s has %llu replica%s, the cluster's default.", name,
			    (unsigned long long)replicas, replicas == 1 ? "" : "s");
	else if (!cli->json && !cli->quiet && !js_is_object(js_get(a.body, "mirror")) && is_in_a_cluster(cli))
		show_remark(cli,
			    "%s is not replicated: it is unavailable whenever %s is down.\n"
			    "To replicate it: oxbow volume set %s/%s --replicas auto",
			    name, js_path_text(a.body, "node"), js_path_text(a.body, "pool"), name);
	return answer_done(&a);
}

/* The space of a volume comes back layer by layer, and a layer's job has the layer's id: the head's and the snapshots'. */
struct layers {
	char (*ids)[UUID_TEXT_LEN + 1];
	size_t count;
};

static void layer_add(struct layers *l, const char *id)
{
	l->ids = mem_realloc(l->ids, (l->count + 1) * sizeof(*l->ids));
	snprintf(l->ids[l->count++], UUID_TEXT_LEN + 1, "%s", id);
}

static struct layers layers_of(struct cli *cli, const struct answer *volume)
{
	struct layers l = {0};
	struct answer a = daemon_get(cli, "/v1/volumes/", js_path_text(volume->body, "id"), "/snapshots");
	const struct js *snapshots = js_get(a.body, "snapshots");
	layer_add(&l, js_path_text(volume->body, "head_id"));
	for (size_t i = 0; i < js_length(snapshots); i++)
		layer_add(&l, js_path_text(js_at(snapshots, i), "id"));
	answer_free(&a);
	return l;
}

static bool layers_have(const struct layers *l, const char *id)
{
	for (size_t i = 0; i < l->count; i++) {
		if (strcmp(l->ids[i], id) == 0)
			return true;
	}
	return false;
}

/* Follow one of the layers that has a job; false if none has one. One layer's end may make the next one's job. */
static bool layer_follow(struct cli *cli, const struct layers *l)
{
	struct answer a = answer_checked(cli, daemon_get_all(cli, mem_strdup("/v1/jobs")));
	const struct js *jobs = js_get(a.body, "jobs");
	bool found = false;
	for (size_t i = 0; i < js_length(jobs) && !found; i++) {
		const char *id = js_path_text(js_at(jobs, i), "id");
		found = layers_have(l, id);
		if (found)
			job_follow(cli, id, cli->args[0]);
	}
	answer_free(&a);
	return found;
}

/* The reply to a deletion has no body that could warn. */
static void schedules_remark(struct cli *cli, const char *id, const char *name)
{
	if (cli->json || cli->quiet)
		return;
	struct answer a = daemon_get_any(cli, "/v1/schedules", "", "");
	const struct js *schedules = js_get(a.body, "schedules");
	for (size_t i = 0; i < js_length(schedules); i++) {
		const struct js *s = js_at(schedules, i);
		if (js_find(js_get(s, "volumes"), "id", id) && !js_true(js_get(s, "all_volumes")))
			show_remark(cli,
				    "Schedule %s lists this volume, and will not cover a new one named "
				    "%s.\nTo cover a new one: oxbow volume label %s schedule/%s",
				    js_path_text(s, "name"), name, name, js_path_text(s, "name"));
	}
	answer_free(&a);
}

int volume_delete(struct cli *cli)
{
	reach_other_nodes(cli);
	char id[UUID_TEXT_LEN + 1];
	struct answer found;
	struct layers layers = {0};
	uint64_t snapshot_count;
	daemon_resolve(cli, "/v1/volumes/", cli->args[0], id, &found);
	char count[24] = ""; /* of what is not known here nothing is said */
	bool is_known = js_u64(js_get(found.body, "snapshot_count"), &snapshot_count);
	if (is_known)
		snprintf(count, sizeof(count), "%llu ", (unsigned long long)snapshot_count);
	const bool has_undo = goes_to_trash(cli);
	bool agreed = confirm(cli, "Delete volume %s%s%s (%s) and its %ssnapshots?",
			      js_path_text(found.body, "pool"), pool_slash(&found),
			      js_path_text(found.body, "name"), answer_size(&found, "size_bytes"), count);
	if (agreed && is_known && cli->values[OPT_WAIT])
		layers = layers_of(cli, &found);
	char *name = agreed ? mem_strdup(js_path_text(found.body, "name")) : NULL;
	answer_free(&found);
	if (!agreed)
		return EXIT_FAILED;
	struct text query = {0};
	if (cli->values[OPT_PURGE])
		text_add(&query, "?purge=true");
	if (cli->values[OPT_IN_USE])
		text_add(&query, query.len_bytes ? "&force=true" : "?force=true");
	struct answer a = daemon_ask(cli, "DELETE", target_of("/v1/volumes/", id, text_get(&query)), NULL);
	text_free(&query);
	while (layers.count && layer_follow(cli, &layers))
		;
	free(layers.ids);
	show_done(cli, &a, "volume %s deleted", cli->args[0]);
	if (has_undo)
		undelete_tell(cli, strchr(cli->args[0], '/') ? id : cli->args[0]);
	if (cli->values[OPT_PURGE])
		revert_entries_warn(cli, id, cli->args[0]);
	schedules_remark(cli, id, *name ? name : cli->args[0]);
	free(name);
	return answer_done(&a);
}

static struct answer volume_patch(struct cli *cli, struct js *body)
{
	char id[UUID_TEXT_LEN + 1];
	struct answer found;
	daemon_resolve(cli, "/v1/volumes/", cli->args[0], id, &found);
	answer_free(&found);
	return daemon_ask(cli, "PATCH", target_of("/v1/volumes/", id, ""), body);
}

int volume_grow(struct cli *cli)
{
	reach_other_nodes(cli);
	struct js *body = js_object();
	body_set_new_size(cli, body, "/v1/volumes/", "size_bytes");
	struct answer a = volume_patch(cli, body);
	show_done(cli, &a, "volume %s: %s", js_path_text(a.body, "name"), answer_size(&a, "size_bytes"));
	return answer_done(&a);
}

int volume_limit(struct cli *cli)
{
	reach_other_nodes(cli);
	struct js *body = js_object();
	if (body_set_limits(cli, body) == (cli->values[OPT_NONE] != NULL))
		fail(EXIT_USAGE, "for example --iops 5000 --bandwidth 200M, or --none to remove all limits",
		     "give either limits or --none");
	struct text dropped = {0}, now = {0};
	if (!cli->values[OPT_NONE]) {
		struct answer before = daemon_get(cli, "/v1/volumes/", cli->args[0], "");
		limits_add(&dropped, js_get(before.body, "limits"), body);
		answer_free(&before);
	}
	struct answer a = daemon_ask(cli, "PUT", target_of("/v1/volumes/", cli->args[0], "/limits"), body);
	if (dropped.len_bytes)
		show_warning(
			cli,
			"this command replaces all limits, so it removed: %s. To keep a limit, give it again",
			text_get(&dropped));
	limits_add(&now, js_get(a.body, "limits"), NULL);
	show_done(cli, &a, "volume %s: %s%s", js_path_text(a.body, "name"),
		  now.len_bytes ? "limited to " : "no limits", text_get(&now));
	text_free(&dropped);
	text_free(&now);
	return answer_done(&a);
}

int volume_rename(struct cli *cli)
{
	reach_other_nodes(cli);
	struct js *body = js_object();
	js_set_text(body, "name", cli->args[1]);
	struct answer a = volume_patch(cli, body);
	show_done(cli, &a, "volume %s renamed to %s", cli->args[0], js_path_text(a.body, "name"));
	return answer_done(&a);
}

void offline_replicas_warn(const struct cli *cli, const struct js *volume, const char *what)
{
	const struct js *replicas = js_path(volume, "status.replicas");
	for (size_t i = 0; i < js_length(replicas); i++) {
		const struct js *r = js_at(replicas, i);
		if (js_path_is(r, "state", "offline") || js_path_is(r, "state", "unknown"))
			show_warning(cli, "the replica in %s/%s is offline, and may %s until it is back",
				     js_path_text(r, "node"), js_path_text(r, "pool"), what);
	}
}

/* Stay until a clone depends on nothing. It may be cancelled meanwhile, and then it still is one. Each replica has a job of its own, on
 * its own node, which may not have begun yet. */
static void flatten_follow(struct cli *cli, const struct js *volume, const char *name)
{
	const char *id = js_path_text(volume, "id");
	bool is_clone = true, is_under_way = true;
	cli->reaches_other_nodes |= js_is_object(js_get(volume, "mirror"));
	while (is_under_way) {
		job_follow(cli, id, name);
		struct answer a = daemon_get(cli, "/v1/volumes/", id, "");
		is_clone = js_true(js_get(a.body, "is_clone"));
		is_under_way = js_true(js_get(a.body, "is_flattening"));
		if (!is_clone)
			offline_replicas_warn(cli, a.body, "share data with the origin");
		answer_free(&a);
		if (is_under_way)
			usleep(100 * 1000);
	}
	if (is_clone)
		fail(EXIT_FAILED,
		     "the data already copied is kept; 'oxbow volume flatten' resumes from there",
		     "flattening %s was cancelled", name);
}

int volume_clone(struct cli *cli)
{
	reach_other_nodes(cli);
	struct js *body = js_object();
	js_set_text(body, "name", cli->args[1]);
	body_set_id(cli, body, "id");
	body_set_size(cli, body);
	if (cli->values[OPT_FULL])
		js_set_bool(body, "full_copy", true);
	struct answer a = daemon_ask(cli, "POST", target_of("/v1/snapshots/", cli->args[0], "/clone"), body);
	if (cli->values[OPT_FULL] && cli->values[OPT_WAIT])
		flatten_follow(cli, a.body, js_path_text(a.body, "name"));
	volume_done(cli, &a, "cloned");
	repeat_remark(cli, &a, "volume");
	return answer_done(&a);
}

int volume_flatten(struct cli *cli)
{
	reach_other_nodes(cli);
	const char *method = cli->values[OPT_CANCEL] ? "DELETE" : "POST";
	struct answer a = daemon_ask(cli, method, target_of("/v1/volumes/", cli->args[0], "/flatten"), NULL);
	if (cli->values[OPT_WAIT] && !cli->values[OPT_CANCEL])
		flatten_follow(cli, a.body, cli->args[0]);
	show_done(cli, &a, "volume %s: flattening %s", cli->args[0],
		  cli->values[OPT_CANCEL] ? "cancelled; the data already copied is kept"
		  : cli->values[OPT_WAIT] ? "done"
					  : "started");
	if (!cli->values[OPT_CANCEL] && !cli->values[OPT_WAIT])
		show_remark(cli, "hint: 'oxbow job watch' shows the progress");
	return answer_done(&a);
}

int volume_trim(struct cli *cli)
{
	char freed[SIZE_TEXT_MAX];
	reach_other_nodes(cli);
	struct answer a = daemon_ask(cli, "POST", target_of("/v1/volumes/", cli->args[0], "/trim"), NULL);
	while (strcmp(js_path_text(a.body, "state"), "running") == 0) {
		struct answer next =
			daemon_get(cli, "/v1/volumes/", js_path_text(a.body, "volume_id"), "/trim?wait=5");
		answer_free(&a);
		a = next;
	}
	if (strcmp(js_path_text(a.body, "state"), "done") != 0)
		fail(EXIT_FAILED, "'oxbow volume why' shows the volume's state", "cannot trim %s: %s",
		     cli->args[0], js_path_text(a.body, "message"));
	show_done(cli, &a, "volume %s trimmed: %s freed in each replica", cli->args[0],
		  size_format(js_path_u64(a.body, "freed_bytes"), freed));
	return answer_done(&a);
}

static void size_remark(struct cli *cli, const struct answer *volume, const char *snapshot)
{
	if (cli->json || cli->quiet)
		return;
	char *ref = mem_printf("%s@%s", js_path_text(volume->body, "id"), snapshot);
	struct answer a = daemon_get_any(cli, "/v1/snapshots/", ref, "");
	if (a.status == 200 && js_path_u64(a.body, "size_bytes") < js_path_u64(volume->body, "size_bytes"))
		show_remark(cli, "%s stays %s, and reads as zeroes beyond the snapshot's end.",
			    js_path_text(volume->body, "name"), answer_size(volume, "size_bytes"));
	answer_free(&a);
	free(ref);
}

int volume_revert(struct cli *cli)
{
	reach_other_nodes(cli);
	char id[UUID_TEXT_LEN + 1], *snapshot, *volume = split_at(cli->args[0], &snapshot);
	struct answer found;
	const bool is_undo = cli->values[OPT_UNDO];
	if (is_undo && snapshot)
		fail(EXIT_USAGE, "use 'oxbow volume revert VOLUME --undo'",
		     "--undo takes no snapshot: it undoes the volume's latest revert");
	if (!is_undo && (!snapshot || !*snapshot))
		fail(EXIT_USAGE, "use VOLUME@SNAPSHOT, or add --undo to undo its latest revert",
		     "\"%s\" does not name a snapshot", cli->args[0]);
	daemon_resolve(cli, "/v1/volumes/", volume, id, &found);
	const bool has_undo = goes_to_trash(cli);
	answer_free(&found);
	if (is_undo ? !undo_confirm(cli, id, volume)
		    : !confirm(cli, "Discard everything written to %s since snapshot %s?", volume, snapshot))
		return EXIT_FAILED;
	struct js *body = js_object();
	if (!is_undo)
		js_set_text(body, "snapshot", snapshot);
	body_set_id(cli, body, "head_id");
	char route[32];
	snprintf(route, sizeof(route), "/%srevert%s", is_undo ? "undo-" : "",
		 cli->values[OPT_PURGE] ? "?purge=true" : "");
	struct answer a = daemon_ask(cli, "POST", target_of("/v1/volumes/", id, route), js_copy(body));
	if (a.status == 202) { /* it is being copied */
		struct answer job = job_await(cli, js_path_text(body, "head_id"), cli->args[0]);
		answer_free(&job);
		answer_free(&a);
		/* The repeat changes nothing, and its answer has the job's warnings. */
		a = daemon_ask(cli, "POST", target_of("/v1/volumes/", id, route), js_copy(body));
	}
	js_free(body);
	if (is_undo) {
		show_done(cli, &a, "volume %s has the content from before its latest revert", volume);
	} else {
		size_remark(cli, &a, snapshot);
		show_done(cli, &a, "volume %s reverted to %s", volume, snapshot);
	}
	if (has_undo)
		revert_undo_tell(cli, strchr(volume, '/') ? id : volume, a.body);
	free(volume);
	return answer_done(&a);
}

static char *extents_target(struct cli *cli, uint64_t offset)
{
	struct text t = {0};
	text_add(&t, "/v1/volumes/");
	target_add(&t, cli->args[0]);
	text_printf(&t, "/extents?offset_bytes=%llu", (unsigned long long)offset);
	if (cli->values[OPT_SINCE]) {
		text_add(&t, "&since=");
		target_add(&t, cli->values[OPT_SINCE]);
	}
	return t.data;
}

static void extents_print(struct cli *cli, const struct js *list)
{
	for (size_t i = 0; i < js_length(list); i++) {
		const struct js *e = js_at(list, i);
		const char *kind = js_true(js_get(e, "hole"))	? "hole"
				   : js_true(js_get(e, "zero")) ? "zero"
								: "data";
		printf("%16llu  %16llu  %s%s\n", (unsigned long long)js_path_u64(e, "offset_bytes"),
		       (unsigned long long)js_path_u64(e, "length_bytes"), kind,
		       !cli->values[OPT_SINCE]	       ? ""
		       : js_true(js_get(e, "changed")) ? "  changed"
						       : "  same");
	}
}

/* With -o json, a page a line. */
int volume_extents(struct cli *cli)
{
	uint64_t offset = 0;
	bool more = true;
	if (!cli->json && !cli->quiet)
		printf("%16s  %16s  %s\n", "OFFSET", "LENGTH",
		       cli->values[OPT_SINCE] ? "KIND  SINCE" : "KIND");
	while (more) {
		struct answer a = daemon_ask(cli, "GET", extents_target(cli, offset), NULL);
		if (cli->json)
			printf("%s\n", text_get(&a.raw));
		else
			extents_print(cli, js_get(a.body, "extents"));
		more = js_u64(js_get(a.body, "next_offset_bytes"), &offset);
		answer_free(&a);
	}
	return EXIT_DONE;
}
