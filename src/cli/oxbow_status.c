/*
 * oxbow_status.c: one screen: the daemon that was asked, the volumes that are not as they should be, or not where, and, as it knows them from the metastore,
 * all nodes and their pools.
 */
#include "oxbow_verbs.h"

#include <stdio.h>

#define TROUBLES_MAX 10

static const struct {
	const char *key, *target;
} parts[] = {
	{"stats", "/v1/stats"},
	{"pools", "/v1/pools"},
	{"jobs", "/v1/jobs"},
	{"nodes", "/v1/nodes"},
	{"pool_records", "/v1/pool-records"},
	{"volumes", "/v1/volumes"},
	{"attachments", "/v1/attachments"},
};
enum { STATS, POOLS, JOBS, NODES, RECORDS, VOLUMES, ATTACHMENTS, PARTS };
static_assert(ARRAY_COUNT(parts) == PARTS, "a part a name");

static void daemon_print(const struct answer *ready, const struct answer *all)
{
	const struct answer *stats = &all[STATS];
	uint64_t up_s = js_path_u64(stats->body, "uptime_ms") / 1000;
	size_t jobs = js_length(js_get(all[JOBS].body, "jobs"));
	printf("oxbowd: %s, up %llu:%02llu:%02llu, %s resident, %zu background job%s\n",
	       ready->status == 200 ? "ready" : "not ready", (unsigned long long)up_s / 3600,
	       (unsigned long long)up_s / 60 % 60, (unsigned long long)up_s % 60,
	       answer_size(stats, "process.resident_bytes"), jobs, jobs == 1 ? "" : "s");
	if (js_true(js_get(stats->body, "metastore_is_away")))
		printf("the metastore does not answer: what follows of other nodes may be past\n  hint: "
		       "'oxbow cluster status'\n");
	reasons_print(js_get(ready->body, "reasons"));
}

/* What the daemon found out about its own data directory since it started. Times of one format compare as text. */
static void notices_print(struct cli *cli, const struct answer *stats)
{
	struct answer answer = daemon_get(cli, "/v1/events?about=status-notice", "", "");
	const struct js *events = js_get(answer.body, "events");
	for (size_t i = 0; i < js_length(events); i++) {
		const struct js *e = js_at(events, i);
		if (strcmp(js_path_text(e, "time"), js_path_text(stats->body, "started")) < 0)
			continue;
		printf("%s\n", js_path_text(e, "message"));
		if (*js_path_text(e, "hint"))
			printf("  hint: %s\n", js_path_text(e, "hint"));
	}
	answer_free(&answer);
}

/* ---- volumes ------------------------------------------------------------------------------------------------------------- */

/* What is wrong with it; false: nothing that is known here. Of one that another node serves only its copies are. */
static bool trouble_of(const struct js *volume, struct text *out)
{
	const struct js *mirror = js_get(volume, "mirror"), *copies = js_get(mirror, "copies");
	const char *condition = js_path_text(mirror, "conditions.0.message");
	size_t good = copies_in_sync(copies);
	if (js_true(js_get(volume, "is_damaged")))
		text_add(out, "part of it is lost");
	else if (*condition)
		text_add(out, condition);
	else if (good < js_length(copies))
		text_printf(out, "%zu of %zu copies are in sync; node %s serves it", good, js_length(copies),
			    js_path_text(mirror, "home"));
	return out->len_bytes > 0;
}

static void volumes_print(const struct js *volumes)
{
	size_t troubled = 0;
	for (size_t i = 0; i < js_length(volumes); i++) {
		const struct js *v = js_at(volumes, i);
		const char *pool = js_path_text(v, "pool");
		struct text what = {0};
		if (trouble_of(v, &what) && ++troubled <= TROUBLES_MAX)
			printf("volume %s%s%s: %s\n", pool, *pool ? "/" : "", js_path_text(v, "name"),
			       text_get(&what));
		text_free(&what);
	}
	if (troubled > TROUBLES_MAX)
		printf("and %zu more: 'oxbow volume list'\n", troubled - TROUBLES_MAX);
	if (troubled)
		printf("  hint: 'oxbow volume why VOLUME' says more, and what to do\n");
}

/* Of hosts that are to have a volume, or not to have it any more. */
static void attachments_print(const struct js *attachments)
{
	size_t waiting = 0;
	for (size_t i = 0; i < js_length(attachments); i++) {
		const struct js *a = js_at(attachments, i);
		const char *message = js_path_text(a, "conditions.0.message");
		if (*message && ++waiting <= TROUBLES_MAX)
			printf("volume %s on the host of %s: %s\n", js_path_text(a, "volume"),
			       js_path_text(a, "node"), message);
	}
	if (waiting)
		printf("  hint: 'oxbow attachment list --all' shows what each host is to have, and has\n");
}

/* ---- pools and nodes ------------------------------------------------------------------------------------------------------------ */

/* A pool that is not open is among the reasons why the daemon is not ready. */
static void pool_conditions_print(const struct js *pools)
{
	for (size_t i = 0; i < js_length(pools); i++) {
		const struct js *p = js_at(pools, i);
		const char *message = js_path_text(p, "conditions.0.message");
		if (*message && strcmp(js_path_text(p, "state"), "open") == 0)
			printf("pool %s: %s\n  hint: %s\n", js_path_text(p, "name"), message,
			       js_path_text(p, "conditions.0.hint"));
	}
}

static void pools_print(const struct cli *cli, const struct answer *pools)
{
	static const struct column columns[] = {{"POOL", "name", COLUMN_TEXT},
						{"STATE", "state", COLUMN_TEXT},
						{"SIZE", "space.total_bytes", COLUMN_SIZE},
						{"FREE", "space.free_bytes", COLUMN_SIZE},
						{"VOLUMES", "volume_count", COLUMN_COUNT},
						{"SNAPSHOTS", "snapshot_count", COLUMN_COUNT}};
	show_list(cli, pools, "pools", columns, ARRAY_COUNT(columns));
}

/* Space is as the pool's node last put it on record, which is not with every write. */
static void cluster_print(const struct cli *cli, const struct answer *nodes, const struct answer *records)
{
	static const struct column node_columns[] = {{"NODE", "name", COLUMN_TEXT},
						     {"ALIVE", "is_alive", COLUMN_YES},
						     {"DUTY", "duty", COLUMN_TEXT},
						     {"POOLS", "pool_count", COLUMN_COUNT},
						     {"VOLUMES", "volume_count", COLUMN_COUNT},
						     {"LEADS", "leads", COLUMN_YES}};
	static const struct column pool_columns[] = {
		{"POOL", "name", COLUMN_TEXT},	     {"NODE", "node", COLUMN_TEXT},
		{"OPEN", "is_open", COLUMN_YES},     {"SIZE", "size_bytes", COLUMN_SIZE},
		{"FREE", "free_bytes", COLUMN_SIZE}, {"REPLICAS", "copy_count", COLUMN_COUNT}};
	printf("\n");
	show_list(cli, nodes, "nodes", node_columns, ARRAY_COUNT(node_columns));
	printf("\n");
	show_list(cli, records, "pools", pool_columns, ARRAY_COUNT(pool_columns));
}

/* ---- all of it -------------------------------------------------------------------------------------------------------------------------- */

static void json_print(const struct answer *ready, const struct answer *all)
{
	printf("{\"ready\":%s", text_get(&ready->raw));
	for (size_t i = 0; i < PARTS; i++)
		printf(",\"%s\":%s", parts[i].key, text_get(&all[i].raw));
	printf("}\n");
}

int status_run(struct cli *cli)
{
	struct answer ready = ready_ask(cli, 0), all[PARTS];
	if (ready.status != 200 && ready.status != 503)
		fail_answer(cli, &ready);
	for (size_t i = 0; i < PARTS; i++)
		all[i] = daemon_get(cli, parts[i].target, "", "");
	if (cli->json) {
		json_print(&ready, all);
	} else {
		daemon_print(&ready, all);
		notices_print(cli, &all[STATS]);
		pool_conditions_print(js_get(all[POOLS].body, "pools"));
		volumes_print(js_get(all[VOLUMES].body, "volumes"));
		attachments_print(js_get(all[ATTACHMENTS].body, "attachments"));
		if (js_length(js_get(all[NODES].body, "nodes")) > 1)
			cluster_print(cli, &all[NODES], &all[RECORDS]);
		else
			pools_print(cli, &all[POOLS]);
	}
	int result = ready.status == 200 ? EXIT_DONE : EXIT_FAILED;
	answer_free(&ready);
	for (size_t i = 0; i < PARTS; i++)
		answer_free(&all[i]);
	return result;
}
