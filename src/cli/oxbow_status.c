/* oxbow_status.c: one screen: the cluster's health, the daemon that was asked, each problem, and all nodes and pools. */
#include "health_output.h"
#include "schedules.h"

#include <stdio.h>
#include <unistd.h>

#define PROBLEMS_MAX   10
#define NAMES_MAX      5 /* of nodes in one line */
#define ORPHAN_WAIT_S  2
#define ORPHAN_POLL_US 250000u

/* The members of -o json. The first ones are all that the screen needs. */
static const struct {
	const char *key, *target;
	bool takes_all;
} parts[] = {
	{"health", "/v1/health/cluster"},     {"stats", "/v1/stats"},		{"jobs", "/v1/jobs"},
	{"attachments", "/v1/attachments"},   {"pools", "/v1/pools", true},	{"nodes", "/v1/nodes"},
	{"pool_records", "/v1/pool-records"}, {"volumes", "/v1/volumes", true},
};
enum { HEALTH, STATS, JOBS, ATTACHMENTS, SCREEN_PARTS, PARTS = ARRAY_COUNT(parts) };

static void capacity_print(const struct answer *health)
{
	const struct js *capacity = js_get(health->body, "capacity");
	const unsigned long long replicas = js_path_u64(capacity, "default_replicas");
	if (!capacity || !js_length(js_get(health->body, "pools")))
		return;
	printf("space: %s free", answer_size(health, "capacity.free_bytes"));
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
	printf("health: %s%s\n", health_of(health), needs_attention ? " (needs attention)" : "");
	/* A node that started without the metastore knows no replicated volume. */
	const char *none =
		js_true(js_get(health, "has_metastore")) ? "none" : "none known without the metastore";
	if (js_get(health, "health"))
		printf("volumes: %s\n", counts.len_bytes ? text_get(&counts) : none);
	else
		printf("  hint: oxbowd is older than this command; restart it\n");
	const char *checked = js_path_text(health, "backups_checked");
	if (strlen(checked) > strlen("YYYY-MM-DDThh:mm:ss"))
		printf("backups: all compared with their targets since %.10s %.8s UTC\n", checked,
		       strchr(checked, 'T') ? strchr(checked, 'T') + 1 : "");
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
	const struct js *fault = js_get(stats->body, "metastore_fault");
	if (js_is_object(fault) && !js_path_is(fault, "reason", "MetastoreAway"))
		printf("the metastore is unusable, so no fail-over, rebuild or other change can start: %s\n  "
		       "hint: %s\n",
		       js_path_text(fault, "message"), js_path_text(fault, "hint"));
	else if (js_is_object(fault))
		printf("the metastore is unreachable: no failover, rebuild or other change can start\n"
		       "  cause: %s\n  hint: %s\n",
		       js_path_text(fault, "message"), js_path_text(fault, "hint"));
	else if (js_true(js_get(stats->body, "metastore_is_away")))
		printf("the metastore is unreachable: no failover, rebuild or other change can start\n"
		       "  hint: 'oxbow cluster status' shows which etcd members respond\n");
	reasons_print(js_get(ready->body, "reasons"));
}

/* What the daemon found out about its own data directory since it started. An older one gives only that time, which compares as text. */
static void notices_print(struct cli *cli, const struct answer *stats)
{
	struct answer answer = daemon_get(cli, "/v1/events?about=status-notice", "", "");
	const struct js *events = js_get(answer.body, "events");
	for (size_t i = 0; i < js_length(events); i++) {
		const struct js *e = js_at(events, i);
		if (js_get(stats->body, "first_event_id")
			    ? js_path_u64(e, "id") < js_path_u64(stats->body, "first_event_id")
			    : strcmp(js_path_text(e, "time"), js_path_text(stats->body, "started")) < 0)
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

/* ---- problems ------------------------------------------------------------------------------------------------------------ */

static void members_problems_print(const struct js *members)
{
	size_t up = 0;
	for (size_t i = 0; i < js_length(members); i++) {
		const struct js *m = js_at(members, i);
		if (js_true(js_get(m, "answers")))
			up++;
		else
			printf("etcd member %s is unreachable: %s\n", js_path_text(m, "endpoint"),
			       js_path_text(m, "message"));
	}
	if (up < js_length(members))
		printf("  hint: %zu of %zu members respond, and etcd needs %zu. Start or replace it before "
		       "you reboot another; see 'oxbow cluster status'. After replacing a member of your own "
		       "etcd, repeat 'oxbow cluster init' and 'oxbow cluster join'\n",
		       up, js_length(members), js_length(members) / 2 + 1);
}

static bool is_any_online_named(const struct js *nodes, const char *name)
{
	for (size_t i = 0; i < js_length(nodes); i++) {
		const struct js *n = js_at(nodes, i);
		if (js_true(js_get(n, "is_alive")) && strcmp(js_path_text(n, "name"), name) == 0)
			return true;
	}
	return false;
}

/* Is that cause printed once, with its volumes under it? */
static bool is_shared(const struct js *cause)
{
	return js_path_u64(cause, "volume_count") > 1;
}

static void unreachable_explain(const struct js *n, bool has_metastore)
{
	if (js_true(js_get(n, "is_cut_off")))
		printf("  %s\n", js_path_text(n, "health_message"));
	else if (has_metastore && js_true(js_get(n, "is_alive")) && !*js_path_text(n, "limit_reached"))
		printf("  hint: its heartbeat has not ended. If this lasts, it is running: check "
		       "that %s leads to it from here (--nvme, --advertise), and firewalls and the "
		       "MTU\n",
		       js_path_text(n, "address"));
}

static void nodes_problems_print(const struct js *nodes, const struct js *causes, bool has_metastore)
{
	for (size_t i = 0; i < js_length(nodes); i++) {
		const struct js *n = js_at(nodes, i);
		struct text since = {0};
		clock_add(&since, js_get(n, "unreachable_since"));
		char *cause_id = mem_printf("NodeUnreachable/%s/", js_path_text(n, "name"));
		const bool is_shown_later = is_shared(js_find(causes, "id", cause_id));
		free(cause_id);
		if (since.len_bytes && !is_shown_later)
			printf("node %s is unreachable since %s\n", js_path_text(n, "name"),
			       text_get(&since));
		if (has_metastore && !js_true(js_get(n, "is_alive")) &&
		    is_any_online_named(nodes, js_path_text(n, "name")))
			printf("two nodes are named %s, and one of them is offline\n"
			       "  hint: if the other one replaces it, run 'oxbow node forget %s --yes'\n",
			       js_path_text(n, "name"), js_path_text(n, "id"));
		if (since.len_bytes && !is_shown_later)
			unreachable_explain(n, has_metastore);
		if (*js_path_text(n, "limit_reached"))
			printf("node %s refuses new connections: it has reached its limit on %s\n"
			       "  hint: raise LimitNOFILE or the memory of its oxbowd, or add nodes\n",
			       js_path_text(n, "name"), js_path_text(n, "limit_reached"));
		else if (!since.len_bytes && *js_path_text(n, "health_message") &&
			 !js_true(js_get(n, "is_this")))
			printf("node %s is %s: %s\n", js_path_text(n, "name"), health_of(n),
			       js_path_text(n, "health_message"));
		delays_print(js_get(n, "delays"));
		for (size_t k = 0; k < js_length(js_get(n, "warnings")); k++) {
			const struct js *warning = js_at(js_get(n, "warnings"), k);
			printf("node %s: %s\n  hint: %s\n", js_path_text(n, "name"),
			       js_path_text(warning, "message"), js_path_text(warning, "hint"));
		}
		if (*js_path_text(n, "master_key_error"))
			printf("node %s: %s\n"
			       "  hint: repair that now; the keys that oxbowd read before last only until it "
			       "restarts\n",
			       js_path_text(n, "name"), terminal_line(js_path_text(n, "master_key_error")));
		if (js_true(js_get(n, "lacks_address")))
			printf("node %s has the address %s, which other nodes cannot reach\n"
			       "  hint: start its oxbowd with --advertise IP, or with its own address in "
			       "--nvme\n",
			       js_path_text(n, "name"), js_path_text(n, "address"));
		text_free(&since);
	}
}

static size_t certificates_problems(const struct js *certificates, bool print)
{
	size_t count = 0;
	for (size_t i = 0; i < js_length(certificates); i++) {
		const struct js *c = js_at(certificates, i);
		const char *use = js_path_text(c, "use"), *state = js_path_text(c, "state");
		bool is_valid = strcmp(state, "valid") == 0, has_failed = js_true(js_get(c, "reload_failed"));
		count += !is_valid || has_failed;
		if (print && !is_valid)
			printf("the %s certificate %s on %.10s\n  hint: %s\n", use,
			       strcmp(state, "expired") == 0 ? "expired" : "expires",
			       js_path_text(c, "expires"),
			       strcmp(use, "etcd-server") == 0 ? "replace it on each etcd member"
			       : strncmp(use, "etcd", 4) == 0
				       ? "repeat 'oxbow cluster init' and 'oxbow cluster join' with a new "
					 "one, or replace the --metastore files"
				       : "replace its files; oxbowd reloads them without a restart");
		if (print && has_failed)
			printf("the changed files of the %s certificate are unusable, so the old one is "
			       "still in use\n"
			       "  hint: check that they are PEM files, and that the key belongs to the "
			       "certificate\n",
			       use);
	}
	return count;
}

/* This node's closed pools are among the reasons why it is not ready, and an unreachable node's need no line each. */
static void pools_problems_print(const struct js *pools, const struct js *nodes)
{
	const char *own_id = js_path_text(own_node(nodes), "id");
	for (size_t i = 0; i < js_length(pools); i++) {
		const struct js *p = js_at(pools, i);
		const struct js *conditions = js_get(p, "conditions");
		const char *node = js_path_text(p, "node"), *name = js_path_text(p, "name"),
			   *state = js_path_text(p, "state");
		bool is_own = !*own_id || strcmp(js_path_text(p, "node_id"), own_id) == 0;
		bool is_among_reasons = is_own && strcmp(state, "open") != 0 && *js_path_text(p, "path");
		if (strcmp(state, "unknown") == 0 || is_among_reasons)
			continue;
		if (!js_length(conditions) && *js_path_text(p, "health_message"))
			printf("pool %s/%s: %s\n", node, name, js_path_text(p, "health_message"));
		for (size_t k = 0; k < js_length(conditions); k++) {
			const char *hint = js_path_text(js_at(conditions, k), "hint");
			printf("pool %s/%s: %s\n", node, name, js_path_text(js_at(conditions, k), "message"));
			if (*hint && is_own)
				printf("  hint: %s\n", hint);
			else if (*hint)
				printf("  hint: on %s, %s\n", node, hint);
		}
	}
}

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
static void shared_cause_print(const struct js *health, const struct js *cause)
{
	static const char *const worst_first[] = {"faulted", "unavailable", "unknown", "degraded",
						  "rebuilding"};
	const struct js *problems = js_get(health, "problems"), *volumes = js_get(cause, "volumes");
	const uint64_t count = js_path_u64(cause, "volume_count");
	struct text since = {0};
	uint64_t described = 0;
	const struct js *node =
		js_path_is(cause, "reason", "NodeUnreachable")
			? js_find(js_get(health, "nodes"), "name", js_path_text(cause, "node"))
			: NULL;
	clock_add(&since, js_get(node, "unreachable_since"));
	printf("%s%s%s, which affects %llu volumes:\n", js_path_text(cause, "message"),
	       since.len_bytes ? " since " : "", text_get(&since), (unsigned long long)count);
	text_free(&since);
	for (size_t i = 0; i < js_length(problems); i++)
		described += js_equal(js_get(js_at(problems, i), "cause"), js_get(cause, "id"));
	const bool are_few = count <= PROBLEMS_MAX && described == count;
	for (size_t i = 0; are_few && i < js_length(problems); i++)
		if (js_equal(js_get(js_at(problems, i), "cause"), js_get(cause, "id")))
			volume_problem_print(js_at(problems, i));
	for (size_t h = 0; !are_few && h < ARRAY_COUNT(worst_first); h++) {
		const uint64_t total = js_path_u64(js_get(cause, "volume_counts"), worst_first[h]);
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
	if (js_text(js_get(node, "unreachable_since")))
		unreachable_explain(node, js_true(js_get(health, "has_metastore")));
	printf("  hint: %s: %s\n", js_path_text(cause, "advice"), js_path_text(cause, "command"));
}

static void volumes_problems_print(const struct js *health)
{
	const struct js *problems = js_get(health, "problems"), *causes = js_get(health, "causes");
	uint64_t left = js_path_u64(health, "problem_count"), shown = 0;
	for (size_t i = 0; i < js_length(causes); i++) {
		if (!is_shared(js_at(causes, i)))
			continue;
		shared_cause_print(health, js_at(causes, i));
		left -= u64_min(left, js_path_u64(js_at(causes, i), "volume_count"));
	}
	for (size_t i = 0; i < js_length(problems) && shown < PROBLEMS_MAX; i++) {
		if (is_shared(js_find(causes, "id", js_path_text(js_at(problems, i), "cause"))))
			continue;
		volume_problem_print(js_at(problems, i));
		shown++;
	}
	if (left > shown)
		printf("and %llu more: see 'oxbow volume list'\n", (unsigned long long)(left - shown));
	const char *first_pool = js_path_text(js_at(problems, 0), "pool");
	if (js_length(problems))
		printf("  hint: 'oxbow volume why %s%s%s' says what happens next and what you can do\n",
		       first_pool, *first_pool ? "/" : "", js_path_text(js_at(problems, 0), "name"));
}

static void messages_print(const struct js *problems, uint64_t count, const char *more)
{
	const uint64_t shown = u64_min(js_length(problems), PROBLEMS_MAX);
	for (size_t i = 0; i < shown; i++) {
		printf("%s\n", terminal_line(js_path_text(js_at(problems, i), "message")));
		printf("  hint: %s\n", terminal_line(js_path_text(js_at(problems, i), "hint")));
	}
	if (count > shown)
		printf("and %llu more: see %s\n", (unsigned long long)(count - shown), more);
}

static void conversions_print(const struct js *pools)
{
	size_t count = 0;
	for (size_t i = 0; i < js_length(pools); i++) {
		const struct js *pool = js_at(pools, i);
		const char *note = js_path_text(pool, "format.note");
		if (!*note || js_true(js_get(js_get(pool, "format"), "is_kept")) || ++count > PROBLEMS_MAX)
			continue;
		char *line = mem_printf("pool %s/%s: %s", js_path_text(pool, "node"),
					js_path_text(pool, "name"), note);
		printf("%s\n", terminal_line(line));
		free(line);
	}
	if (count > PROBLEMS_MAX)
		printf("and %zu more to convert: see 'oxbow pool show POOL'\n", count - PROBLEMS_MAX);
}

static size_t attachments_waiting(const struct js *attachments, bool print)
{
	size_t waiting = 0;
	for (size_t i = 0; i < js_length(attachments); i++) {
		const struct js *a = js_at(attachments, i);
		const char *message = js_path_text(a, "conditions.0.message");
		if (*message && ++waiting <= PROBLEMS_MAX && print)
			printf("attachment of %s on %s: %s\n", js_path_text(a, "volume"),
			       js_path_text(a, "node"), message);
	}
	if (waiting && print)
		printf("  hint: 'oxbow attachment list --all' shows requested and actual attachments\n");
	return waiting;
}

static void protection_print(const struct js *protection, size_t node_count)
{
	static const struct {
		const char *key, *lack, *hint;
		size_t nodes_min;
	} gaps[] = {{"with_one_replica", "only one replica", "oxbow volume set VOLUME --replicas auto", 2},
		    {"without_minimum", "no minimum of in-sync replicas",
		     "oxbow volume set VOLUME --min-in-sync 2", 3},
		    {"without_backup", "no backup", "oxbow schedule create --help", 1}};
	for (size_t i = 0; i < ARRAY_COUNT(gaps); i++) {
		const unsigned long long count = js_path_u64(protection, gaps[i].key);
		if (count && node_count >= gaps[i].nodes_min)
			printf("unprotected: %llu %s %s; use '%s'\n", count,
			       count == 1 ? "volume has" : "volumes have", gaps[i].lack, gaps[i].hint);
	}
	if (protection && node_count > 1 && !js_true(js_get(protection, "has_safe_defaults")))
		printf("unprotected: this cluster lacks the safe defaults of a new one; use 'oxbow cluster "
		       "set --safe-defaults'\n");
}

/* One line for each thing that nodes leave open. It is their configuration, and no problem. */
static void exposures_print(const struct js *nodes)
{
	static const struct {
		const char *name, *what, *remedy;
	} kinds[] = {
		{"no-cluster-secret", "replication has no authentication or TLS",
		 "use --cluster-secret-file"},
		{"replication-in-clear", "replication is not encrypted",
		 "use --cluster-tls on, then required"},
		{"clear-replication-accepted", "unencrypted replication is accepted",
		 "use --cluster-tls required"},
		{"any-nvme-host", "volumes without an access list admit any host", "use --nvme-listed-hosts"},
		{"nbd-without-tls", "NBD is served without TLS", "use --tls required"},
		{"api-without-tls", "the API is served without TLS", "use --api-cert and --api-key"},
		{"older-release", "an older release can exchange secrets in clear text",
		 "upgrade, or use --cluster-tls required"},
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
	managed_etcd_print(cli, &all[STATS]);
	notices_print(cli, &all[STATS]);
	certificates_problems(js_get(all[STATS].body, "certificates"), true);
	if (all[HEALTH].status != 200)
		return;
	list_sort(health, "nodes", "name", "id");
	nodes_scheduling_set(js_get(health, "nodes"));
	if (js_true(js_get(health, "has_metastore")))
		members_problems_print(js_get(health, "metastore_members"));
	nodes_problems_print(js_get(health, "nodes"), js_get(health, "causes"),
			     js_true(js_get(health, "has_metastore")));
	pools_problems_print(js_get(health, "pools"), js_get(health, "nodes"));
	volumes_problems_print(health);
	messages_print(js_get(health, "backup_problems"), js_path_u64(health, "backup_problem_count"),
		       "'oxbow volume list', 'oxbow job list' and 'oxbow backup list'");
	messages_print(js_get(health, "imports"), js_path_u64(health, "import_count"), "'oxbow volume list'");
	messages_print(js_get(health, "at_snapshot_cap"), js_path_u64(health, "at_snapshot_cap_count"),
		       "the snapshot-cap labels in 'oxbow volume list'");
	messages_print(js_get(health, "failing_channels"), js_length(js_get(health, "failing_channels")),
		       "'oxbow notify list'");
	failing_schedules_print(js_get(health, "failing_schedules"));
	attachments_waiting(js_get(all[ATTACHMENTS].body, "attachments"), true);
	exposures_print(js_get(health, "nodes"));
	protection_print(js_get(health, "protection"), js_length(js_get(health, "nodes")));
	conversions_print(js_get(health, "pools"));
	if (js_true(js_get(health, "can_convert_pools")))
		printf("pools can be converted to format 4, which has atomic writes and smaller snapshots\n"
		       "  hint: run 'oxbow pool convert' once you will not go back to 0.3.0 or older\n");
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
		if (all[i].status != 200 && !(i == HEALTH && all[i].status == 404)) /* 0.1.0 has no health */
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
	bool needs_attention = ready.status != 200 || all[HEALTH].status != 200 ||
			       js_true(js_get(all[HEALTH].body, "needs_attention")) ||
			       certificates_problems(js_get(all[STATS].body, "certificates"), false) ||
			       attachments_waiting(js_get(all[ATTACHMENTS].body, "attachments"), false);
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
