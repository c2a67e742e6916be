/* oxbow_status.c: one screen: the cluster's health, the daemon that was asked, each condition, and all nodes and pools. */
#include "health_output.h"

#include <stdio.h>
#include <time.h>
#include <unistd.h>

#define PROBLEMS_MAX	 10
#define SHARED_LINES_MAX 3 /* volumes that get a line each under their cause */
#define NAMES_MAX	 5 /* of nodes in one line */
#define ORPHAN_WAIT_S	 2
#define ORPHAN_POLL_US	 250000u

/* The members of -o json. The first ones are all that the screen needs. */
static const struct {
	const char *key, *target;
	bool takes_all;
} parts[] = {
	{"health", "/v1/health/cluster"},     {"stats", "/v1/stats"},		{"jobs", "/v1/jobs"},
	{"attachments", "/v1/attachments"},   {"pools", "/v1/pools", true},	{"nodes", "/v1/nodes"},
	{"pool_records", "/v1/pool-records"}, {"volumes", "/v1/volumes", true},
};
enum { HEALTH, STATS, JOBS, SCREEN_PARTS, PARTS = ARRAY_COUNT(parts) };

static void capacity_print(const struct answer *health)
{
	const struct js *capacity = js_get(health->body, "capacity");
	const unsigned long long replicas = js_path_u64(capacity, "default_replicas");
	if (!capacity || !js_length(js_get(health->body, "pools")))
		return;
	printf("space: %s free", answer_size(health, "capacity.free_bytes"));
	if (replicas && !js_path_u64(capacity, "usable_bytes") && js_get(capacity, "usable_bytes") &&
	    isatty(STDOUT_FILENO)) {
		printf("; too few pools are available for a new volume's %llu replica%s\n", replicas,
		       replicas == 1 ? "" : "s");
		return;
	}
	printf("; %s more can be stored", answer_size(health, "capacity.storable_bytes"));
	if (replicas)
		printf(" with %llu replica%s (the default)", replicas, replicas == 1 ? "" : "s");
	else
		printf(" in local volumes (the default)");
	if (replicas &&
	    js_path_u64(capacity, "provisionable_bytes") < js_path_u64(capacity, "storable_bytes"))
		printf(", but new volumes may add up to only %s (oxbowd --overcommit)",
		       answer_size(health, "capacity.provisionable_bytes"));
	printf("\n");
}

static void summary_print(const struct js *health, bool needs_attention)
{
	static const char *const names[] = {"healthy", "rebuilding",  "degraded",
					    "unknown", "unavailable", "faulted"};
	const uint64_t incomplete = js_path_u64(health, "healthy_import_count");
	struct text counts = {0};
	for (size_t i = 0; i < ARRAY_COUNT(names); i++) {
		uint64_t count = js_path_u64(js_get(health, "volume_counts"), names[i]);
		if (strcmp(names[i], "healthy") == 0)
			count -= u64_min(count, incomplete);
		if (count)
			text_printf(&counts, "%s%llu %s", counts.len_bytes ? ", " : "",
				    (unsigned long long)count, names[i]);
	}
	if (incomplete)
		text_printf(&counts, "%s%llu incomplete", counts.len_bytes ? ", " : "",
			    (unsigned long long)incomplete);
	if (needs_attention && strcmp(health_of(health), "healthy") == 0 && isatty(STDOUT_FILENO))
		printf("health: needs attention\n"); /* scripts read the other form */
	else
		printf("health: %s%s\n", health_of(health), needs_attention ? " (needs attention)" : "");
	/* A node that started without the metastore knows no replicated volume. */
	const char *none =
		js_true(js_get(health, "has_metastore")) ? "none" : "none known without the metastore";
	printf("volumes: %s\n", counts.len_bytes ? text_get(&counts) : none);
	const char *checked = time_show(js_get(health, "backups_checked"), COLUMN_TIME);
	if (*checked)
		printf("backups: all compared with their targets since %s\n", checked);
	text_free(&counts);
}

static void daemon_print(const struct answer *ready, const struct answer *all)
{
	const struct answer *stats = &all[STATS];
	uint64_t up_s = js_path_u64(stats->body, "uptime_ms") / 1000;
	size_t jobs = js_length(js_get(all[JOBS].body, "jobs"));
	printf("oxbowd: %s, up %llu:%02llu:%02llu, %s resident, %zu background job%s\n",
	       ready->status == 200 ? "ready" : "not ready", (unsigned long long)up_s / 3600,
	       (unsigned long long)up_s / 60 % 60, (unsigned long long)up_s % 60,
	       answer_size(stats, "process.resident_bytes"), jobs, jobs == 1 ? "" : "s");
	if (*js_path_text(stats->body, "process.io_backend"))
		printf("I/O back end: %s (%s)\n", js_path_text(stats->body, "process.io_backend"),
		       js_path_text(stats->body, "process.io_backend_reason"));
	/* A pool that is not open is a condition. */
	const struct js *reasons = js_get(ready->body, "reasons");
	struct js *others = js_array();
	for (size_t i = 0; i < js_length(reasons); i++)
		if (!*js_path_text(js_at(reasons, i), "pool"))
			js_push_also(others, js_at(reasons, i));
	reasons_print(others);
	js_free(others);
}

/* What the daemon found out about its own data directory since it started. */
static void notices_print(struct cli *cli, const struct answer *stats)
{
	struct answer answer = daemon_get(cli, "/v1/events?about=status-notice", "", "");
	const struct js *events = js_get(answer.body, "events");
	for (size_t i = 0; i < js_length(events); i++) {
		const struct js *e = js_at(events, i);
		if (js_path_u64(e, "id") < js_path_u64(stats->body, "first_event_id"))
			continue;
		printf("%s\n", js_path_text(e, "message"));
		if (*js_path_text(e, "hint"))
			printf("  hint: %s\n", js_path_text(e, "hint"));
	}
	answer_free(&answer);
}

/* What an etcd that Oxbow manages would not survive, or how to bring it back. */
static void managed_etcd_print(struct cli *cli, const struct answer *stats)
{
	struct answer cluster;
	client_call(cli->client, "GET", "/v1/cluster", NULL, CLIENT_RESEND, &cluster);
	if (js_true(js_path(cluster.body, "managed.is_address_lost")) ||
	    (js_path_is(cluster.body, "fault.reason", "MetastoreTlsFailed") &&
	     js_get(cluster.body, "managed")))
		cluster_tolerance_print(cluster.body);
	else if (js_get(cluster.body, "managed") && js_true(js_get(stats->body, "metastore_is_away")))
		printf("  hint: if most of etcd's voters are lost for good, run 'oxbow cluster recover'\n");
	else if (js_path_u64(cluster.body, "managed.node_count") > 1 &&
		 js_path_u64(cluster.body, "managed.voter_count") < 3)
		cluster_tolerance_print(cluster.body);
	answer_free(&cluster);
}

/* ---- conditions ---------------------------------------------------------------------------------------------------------- */

static void volume_problem_print(const struct js *v)
{
	const struct js *replicas = js_path(v, "status.replicas");
	const char *pool = js_path_text(v, "pool"), *note = js_path_text(v, "status.note");
	struct text line = {0};
	cause_add(&line, v);
	for (size_t k = 0; !*pool && k < js_length(replicas); k++) {
		const struct js *r = js_at(replicas, k);
		if (strcmp(js_path_text(r, "state"), "in-sync") == 0)
			continue;
		text_printf(&line, "; %s/%s ", js_path_text(r, "node"), js_path_text(r, "pool"));
		replica_state_add(&line, r);
	}
	if (js_true(js_path(v, "status.writes_to_one_replica")))
		text_add(&line, "; writes are stored on one replica only");
	printf("volume %s%s%s is %s: %s%s%s\n", pool, *pool ? "/" : "", js_path_text(v, "name"), health_of(v),
	       text_get(&line), *note ? "; " : "", note);
	text_free(&line);
}

/* A few volumes get a line each, and many only their names. */
static void affected_print(const struct js *health, const struct js *condition, uint64_t lines_max)
{
	static const char *const worst_first[] = {"faulted",  "unavailable", "unknown",
						  "degraded", "rebuilding",  "healthy"};
	const struct js *problems = js_get(health, "problems"), *volumes = js_get(condition, "volumes");
	const uint64_t count = js_path_u64(condition, "volume_count");
	uint64_t described = 0;
	for (size_t i = 0; i < js_length(volumes); i++)
		described += js_find(problems, "id", js_path_text(js_at(volumes, i), "id")) != NULL;
	const bool are_few = count <= lines_max && described == count;
	for (size_t i = 0; are_few && i < js_length(volumes); i++)
		volume_problem_print(js_find(problems, "id", js_path_text(js_at(volumes, i), "id")));
	for (size_t h = 0; !are_few && h < ARRAY_COUNT(worst_first); h++) {
		const uint64_t total = js_path_u64(js_get(condition, "volume_counts"), worst_first[h]);
		uint64_t named = 0;
		if (!total)
			continue;
		printf("  %s: ", worst_first[h]);
		for (size_t i = 0; i < js_length(volumes) && named < PROBLEMS_MAX; i++)
			if (strcmp(health_of(js_at(volumes, i)), worst_first[h]) == 0)
				printf("%s%s", named++ ? ", " : "", js_path_text(js_at(volumes, i), "name"));
		if (total > named)
			printf(" and %llu more", (unsigned long long)(total - named));
		printf("\n");
	}
	size_t alone = 0;
	for (size_t i = 0; !are_few && i < js_length(volumes) && alone < PROBLEMS_MAX; i++) {
		const struct js *v = js_find(problems, "id", js_path_text(js_at(volumes, i), "id"));
		if (js_true(js_path(v, "status.writes_to_one_replica")))
			printf("%s%s", alone++ ? ", " : "  writes are stored on one replica only: ",
			       js_path_text(v, "name"));
	}
	if (alone)
		printf("\n");
}

static void finding_print(const struct js *finding, const char *end)
{
	struct text since = {0};
	clock_add(&since, js_get(finding, "since"));
	printf("%s", terminal_line(js_path_text(finding, "message")));
	if (since.len_bytes)
		printf(js_path_is(finding, "name", "NodeUnreachable") ? " since %s" : " (since %s)",
		       text_get(&since));
	printf("%s\n", end);
	text_free(&since);
}

static void condition_print(const struct js *health, const struct js *c)
{
	const struct js *details = js_get(c, "details");
	const unsigned long long volumes = js_path_u64(c, "volume_count");
	const bool is_of_volumes = *js_path_text(c, "volume_id");
	const char *hint = js_path_text(c, "hint");
	char end[64] = "";
	if (volumes > 1)
		snprintf(end, sizeof(end), ", which affects %llu volumes%s", volumes,
			 volumes > SHARED_LINES_MAX ? ":" : "");
	if (!is_of_volumes || volumes > PROBLEMS_MAX)
		finding_print(c, is_of_volumes ? "; and others like it:" : end);
	/* A hint must stand under its own line, so volumes that get a line each come after those of their cause. */
	const bool has_lines_last = !is_of_volumes && volumes <= SHARED_LINES_MAX;
	if (!has_lines_last)
		affected_print(health, c, is_of_volumes ? PROBLEMS_MAX : SHARED_LINES_MAX);
	for (size_t i = 0; i < js_length(details); i++) {
		const struct js *detail = js_at(details, i);
		if (*js_path_text(detail, "volume_id"))
			continue;
		if (!js_path_is(detail, "hint", hint))
			printf("  hint: %s\n", terminal_line(hint));
		hint = js_path_text(detail, "hint");
		finding_print(detail, "");
	}
	if (!is_of_volumes && js_path_u64(c, "detail_count") > js_length(details))
		printf("and %llu more\n",
		       (unsigned long long)(js_path_u64(c, "detail_count") - js_length(details)));
	if (!is_of_volumes || !text_has_prefix_any_case(js_path_text(c, "command"), "oxbow volume why"))
		printf("  hint: %s\n", terminal_line(hint));
	if (has_lines_last)
		affected_print(health, c, SHARED_LINES_MAX);
}

static void conditions_print(const struct js *health)
{
	const struct js *conditions = js_get(health, "conditions"),
			*first = js_at(js_get(health, "problems"), 0);
	const char *pool = js_path_text(first, "pool");
	bool is_why_told = !first;
	for (size_t i = 0; i < js_length(conditions); i++) {
		const struct js *c = js_at(conditions, i);
		condition_print(health, c);
		if (is_why_told || !js_path_u64(c, "volume_count"))
			continue;
		is_why_told = true;
		printf("  hint: 'oxbow volume why %s%s%s' says what happens next and what you can do\n", pool,
		       *pool ? "/" : "", js_path_text(first, "name"));
	}
}

/* One line for each thing that nodes leave open. It is their configuration, and no problem. */
static void exposures_print(const struct js *nodes)
{
	static const struct {
		const char *name, *what, *remedy;
	} kinds[] = {
		{"no-cluster-secret", "replication has no authentication or TLS",
		 "use --cluster-secret-file"},
		{"replication-in-clear", "replication is not encrypted", "remove --cluster-tls off"},
		{"clear-replication-accepted", "unencrypted replication is accepted", "upgrade every node"},
		{"any-nvme-host", "volumes without an access list admit any host", "remove --nvme-insecure"},
		{"nbd-without-tls", "NBD is served without TLS", "use --tls-cert, --tls-key and --tls-ca"},
		{"any-nbd-client", "NBD admits any client", "use --tls-ca"},
		{"api-without-tls", "the API is served without TLS", "use --api-cert and --api-key"},
	};
	for (size_t k = 0; k < ARRAY_COUNT(kinds); k++) {
		struct text names = {0};
		size_t count = 0;
		for (size_t i = 0; i < js_length(nodes); i++) {
			const struct js *exposures = js_get(js_at(nodes, i), "exposures");
			bool has_it = false;
			for (size_t e = 0; e < js_length(exposures); e++) {
				const char *name = js_text(js_at(exposures, e));
				has_it |= name && strcmp(name, kinds[k].name) == 0;
			}
			if (has_it && ++count <= NAMES_MAX)
				text_printf(&names, "%s%s", count > 1 ? ", " : "",
					    js_path_text(js_at(nodes, i), "name"));
		}
		if (count > NAMES_MAX)
			text_printf(&names, " and %zu more", count - NAMES_MAX);
		if (count)
			printf("security: %s on %s; %s\n", kinds[k].what, text_get(&names), kinds[k].remedy);
		text_free(&names);
	}
}

/* ---- all of it -------------------------------------------------------------------------------------------------------------------------- */

static void screen_print(struct cli *cli, const struct answer *ready, struct answer *all,
			 bool needs_attention)
{
	static const struct column node_columns[] = {{"NODE", "name", COLUMN_TEXT},
						     {"HEALTH", "health", COLUMN_TEXT},
						     {"SCHEDULING", "scheduling", COLUMN_TEXT},
						     {"POOLS", "pool_count", COLUMN_COUNT},
						     {"PRIMARY FOR", "volume_count", COLUMN_COUNT},
						     {"LEADER", "leads", COLUMN_YES}};
	struct js *health = all[HEALTH].body;
	summary_print(health, needs_attention);
	capacity_print(&all[HEALTH]);
	daemon_print(ready, all);
	notices_print(cli, &all[STATS]);
	list_sort(health, "nodes", "name", "id");
	nodes_scheduling_set(js_get(health, "nodes"));
	conditions_print(health);
	managed_etcd_print(cli, &all[STATS]);
	exposures_print(js_get(health, "nodes"));
	if (js_length(js_get(health, "nodes")) > 1) {
		printf("\n");
		show_list(cli, &all[HEALTH], "nodes", node_columns, ARRAY_COUNT(node_columns));
	}
	printf("\n");
	pools_table(cli, &all[HEALTH]);
	left_out_remark(cli, health);
}

static void json_print(const struct answer *ready, const struct answer *all)
{
	printf("{\"ready\":%s", text_get(&ready->raw));
	for (size_t i = 0; i < PARTS; i++)
		printf(",\"%s\":%s", parts[i].key, all[i].status == 200 ? text_get(&all[i].raw) : "null");
	printf("}\n");
}

static bool has_orphans(const struct js *health)
{
	const struct js *pools = js_get(health, "pools");
	for (size_t i = 0; i < js_length(pools); i++)
		if (js_path_is(js_at(pools, i), "conditions.0.reason", "CopiesUnknown") ||
		    js_path_is(js_at(pools, i), "conditions.1.reason", "CopiesUnknown"))
			return true;
	return false;
}

int status_run(struct cli *cli)
{
	struct answer ready = ready_ask(cli, 0), all[PARTS];
	size_t count = cli->json ? PARTS : SCREEN_PARTS;
	bool check = cli->values[OPT_CHECK];
	if (ready.status != 200 && ready.status != 503)
		fail_answer(cli, &ready);
	for (size_t i = 0; i < count; i++) {
		if (parts[i].takes_all && cli->values[OPT_WHOLE_CLUSTER])
			daemon_call_all(cli, "GET", parts[i].target, NULL, &all[i]);
		else
			client_call(cli->client, "GET", parts[i].target, NULL, CLIENT_RESEND, &all[i]);
		if (all[i].status != 200)
			fail_answer(cli, &all[i]);
	}
	/* A node gets a new replica a moment before it hears of the volume, and takes it for an orphan until then. */
	for (time_t until_s = clock_s() + ORPHAN_WAIT_S;
	     check && has_orphans(all[HEALTH].body) && clock_s() <= until_s;) {
		usleep(ORPHAN_POLL_US);
		answer_free(&all[HEALTH]);
		client_call(cli->client, "GET", parts[HEALTH].target, NULL, CLIENT_RESEND, &all[HEALTH]);
		if (all[HEALTH].status != 200)
			fail_answer(cli, &all[HEALTH]);
	}
	bool needs_attention = ready.status != 200 || js_true(js_get(all[HEALTH].body, "needs_attention"));
	if (cli->json)
		json_print(&ready, all);
	else if (!(check && cli->quiet))
		screen_print(cli, &ready, all, needs_attention);
	int result = ready.status != 200 || (check && needs_attention) ? EXIT_FAILED : EXIT_DONE;
	answer_free(&ready);
	for (size_t i = 0; i < count; i++)
		answer_free(&all[i]);
	return result;
}
