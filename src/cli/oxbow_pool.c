/*
 * oxbow_pool.c: pools: disks taken into use, listed, checked. A check is long, so a second client asks meanwhile how far the first one's is.
 */
#include "health_output.h"

#include <fcntl.h>
#include <stdio.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

/* Returns the path, to be free()d. */
static char *body_set_place(const struct cli *cli, struct js *body)
{
	char *path = path_absolute(cli->args[0]);
	require_utf8(path, "the path");
	js_set_text(body, "path", path);
	if (cli->values[OPT_POOL_NODE] && strcmp(path, cli->args[0]) != 0)
		fail(EXIT_USAGE, "", "with --node, the path must be absolute");
	if (cli->values[OPT_POOL_NODE])
		js_set_text(body, "node", cli->values[OPT_POOL_NODE]);
	return path;
}

/* NODE-1, or the first number after it that no pool of the cluster has. */
static void body_set_new_name(struct cli *cli, struct js *body)
{
	static const char allowed[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-";
	char name[64];
	struct answer session, pools[2];
	client_call(cli->client, "GET", "/v1/session", NULL, CLIENT_RESEND, &session);
	client_call(cli->client, "GET", "/v1/pools", NULL, CLIENT_RESEND, &pools[0]);
	client_call(cli->client, "GET", "/v1/pool-records", NULL, CLIENT_RESEND, &pools[1]);
	const char *node =
		cli->values[OPT_POOL_NODE] ? cli->values[OPT_POOL_NODE] : js_path_text(session.body, "node");
	const int len = *node == '-' ? 0 : (int)u64_min(strspn(node, allowed), 48);
	bool is_taken = true;
	for (unsigned number = 1; is_taken; number++) {
		snprintf(name, sizeof(name), "%.*s-%u", len ? len : 4, len ? node : "pool", number);
		is_taken = false;
		for (size_t k = 0; k < ARRAY_COUNT(pools); k++) {
			const struct js *list = js_get(pools[k].body, "pools");
			for (size_t i = 0; i < js_length(list); i++)
				is_taken |= strcmp(js_path_text(js_at(list, i), "name"), name) == 0;
		}
	}
	/* A command that is repeated with its --id must ask for the same pool. */
	for (size_t k = 0; cli->values[OPT_ID] && k < ARRAY_COUNT(pools); k++) {
		const struct js *list = js_get(pools[k].body, "pools");
		for (size_t i = 0; i < js_length(list); i++)
			if (strcasecmp(js_path_text(js_at(list, i), "id"), cli->values[OPT_ID]) == 0)
				snprintf(name, sizeof(name), "%s", js_path_text(js_at(list, i), "name"));
	}
	js_set_text(body, "name", name);
	answer_free(&session);
	answer_free(&pools[0]);
	answer_free(&pools[1]);
}

/* udev looks at a disk again when a writer closes it, and the daemon never does. Until then the disk counts as blank. */
static void udev_tell(const struct cli *cli, const char *path)
{
	struct stat st;
	const bool is_here = !cli->values[OPT_POOL_NODE] && !strstr(client_socket(cli->client), "://");
	int fd = is_here && stat(path, &st) == 0 && S_ISBLK(st.st_mode) ? open(path, O_WRONLY | O_CLOEXEC)
									: -1;
	if (fd >= 0)
		close(fd);
}

int pool_create(struct cli *cli)
{
	struct js *body = js_object();
	char *path = body_set_place(cli, body);
	if (cli->values[OPT_NAME])
		js_set_text(body, "name", cli->values[OPT_NAME]);
	else
		body_set_new_name(cli, body);
	body_set_id(cli, body, "id");
	body_set_size(cli, body);
	if (cli->values[OPT_FORCE])
		js_set_text(body, "force", path);
	struct answer a = daemon_ask(cli, "POST", mem_strdup("/v1/pools"), body);
	udev_tell(cli, path);
	show_done(cli, &a, "pool %s created on %s: %s", js_path_text(a.body, "name"), path,
		  answer_size(&a, "space.total_bytes"));
	free(path);
	return answer_done(&a);
}

int pool_import(struct cli *cli)
{
	struct js *body = js_object();
	char *path = body_set_place(cli, body);
	struct answer a = daemon_ask(cli, "POST", mem_strdup("/v1/pools/import"), body);
	show_done(cli, &a, "pool %s imported from %s: %llu volumes", js_path_text(a.body, "name"), path,
		  (unsigned long long)js_path_u64(a.body, "volume_count"));
	free(path);
	return answer_done(&a);
}

int pool_export(struct cli *cli)
{
	struct answer before = daemon_get_all(cli, target_of("/v1/pools/", cli->args[0], ""));
	bool was_open = strcmp(js_path_text(before.body, "state"), "open") == 0;
	answer_free(&before);
	if (!confirm_on_terminal(cli,
				 "Remove pool %s from its node? Its local volumes are unavailable until you "
				 "import it again.",
				 cli->args[0]))
		return EXIT_FAILED;
	struct answer a = daemon_ask(cli, "POST", target_of("/v1/pools/", cli->args[0], "/export"), NULL);
	show_done(cli, &a, "pool %s exported: %s", cli->args[0],
		  was_open ? "its disk can now be moved" : "its node no longer looks for its disk");
	return answer_done(&a);
}

/* What a pool's node does not say itself, its record in the metastore may. */
static void pool_complete(struct js *pool)
{
	struct js *space = js_get(pool, "space"), *record = js_get(pool, "record");
	js_set_text(pool, "health", health_of(pool));
	if (js_is_object(space)) { /* with metadata and the journal, as a node's */
		const uint64_t total_bytes = js_path_u64(space, "total_bytes");
		const uint64_t unused_bytes =
			js_path_u64(space, "free_bytes") + js_path_u64(space, "unbacked_bytes");
		js_set_u64(space, "used_bytes", total_bytes - u64_min(unused_bytes, total_bytes));
	}
	if (space || !record)
		return;
	space = js_object();
	js_set_u64(space, "total_bytes", js_path_u64(record, "size_bytes"));
	if (js_true(js_get(record, "is_open")))
		js_set_u64(space, "free_bytes", js_path_u64(record, "free_bytes"));
	js_set(pool, "space", space);
}

void pools_table(const struct cli *cli, struct answer *answer)
{
	static const struct column columns[] = {{"POOL", "name", COLUMN_TEXT},
						{"NODE", "node", COLUMN_TEXT},
						{"HEALTH", "health", COLUMN_TEXT},
						{"SIZE", "space.total_bytes", COLUMN_SIZE},
						{"USED", "space.used_bytes", COLUMN_SIZE},
						{"FREE", "space.free_bytes", COLUMN_SIZE},
						{"PROVISIONED", "provisioned_bytes", COLUMN_SIZE},
						{"REPLICAS", "record.copy_count", COLUMN_COUNT},
						{"LOCAL VOLUMES", "volume_count", COLUMN_COUNT},
						{"DATA", "space.data_bytes", COLUMN_SIZE}};
	if (!cli->quiet)
		list_sort(answer->body, "pools", "node", "name");
	const struct js *pools = js_get(answer->body, "pools");
	for (size_t i = 0; i < js_length(pools); i++)
		pool_complete(js_at(pools, i));
	show_rows(cli, answer, "pools", columns, ARRAY_COUNT(columns));
}

int pool_list(struct cli *cli)
{
	struct answer a = lists_whole_cluster(cli)
				  ? answer_checked(cli, daemon_get_all(cli, mem_strdup("/v1/pools")))
				  : daemon_get(cli, "/v1/pools", "", "");
	pools_table(cli, &a);
	const struct js *pools = js_get(a.body, "pools");
	for (size_t i = 0; i < js_length(pools); i++) {
		const struct js *p = js_at(pools, i);
		const char *condition = js_path_text(p, "conditions.0.message");
		if (*condition || *js_path_text(p, "health_message"))
			show_remark(cli, "Pool %s/%s: %s.", js_path_text(p, "node"), js_path_text(p, "name"),
				    *condition ? condition : js_path_text(p, "health_message"));
	}
	if (js_true(js_get(a.body, "lacks_records")))
		fail_lacking_records();
	return answer_done(&a);
}

static const struct column pool_details[] = {
	{"Name", "name", COLUMN_TEXT},
	{"UUID", "id", COLUMN_TEXT},
	{"Node", "node", COLUMN_TEXT},
	{"Health", "health", COLUMN_TEXT},
	{"  because", "health_message", COLUMN_TEXT},
	{"Path", "path", COLUMN_TEXT},
	{"State", "state", COLUMN_TEXT},
	{"Condition", "conditions.0.reason", COLUMN_TEXT},
	{"  message", "conditions.0.message", COLUMN_TEXT},
	{"  since", "conditions.0.since", COLUMN_TIME},
	{"  hint", "conditions.0.hint", COLUMN_TEXT},
	{"Condition", "conditions.1.reason", COLUMN_TEXT},
	{"  message", "conditions.1.message", COLUMN_TEXT},
	{"  since", "conditions.1.since", COLUMN_TIME},
	{"  hint", "conditions.1.hint", COLUMN_TEXT},
	{"Condition", "conditions.2.reason", COLUMN_TEXT},
	{"  message", "conditions.2.message", COLUMN_TEXT},
	{"  since", "conditions.2.since", COLUMN_TIME},
	{"  hint", "conditions.2.hint", COLUMN_TEXT},
	{"Size", "space.total_bytes", COLUMN_SIZE},
	{"Data", "space.data_bytes", COLUMN_SIZE},
	{"Metadata", "space.metadata_bytes", COLUMN_SIZE},
	{"Journal", "space.journal_bytes", COLUMN_SIZE},
	{"Free", "space.free_bytes", COLUMN_SIZE},
	{"Provisioned", "provisioned_bytes", COLUMN_SIZE},
	{"  limit for replicas", "provision_limit_bytes", COLUMN_SIZE},
	{"  left for replicas", "provisionable_bytes", COLUMN_SIZE},
	{"Volumes", "volume_count", COLUMN_COUNT},
	{"Snapshots", "snapshot_count", COLUMN_COUNT},
	{"Layers", "layer_count", COLUMN_COUNT},
	{"Damaged volumes", "damage.damaged_volume_count", COLUMN_COUNT},
	{"Metadata pages lost", "damage.metadata_pages_lost", COLUMN_COUNT},
	{"Checksum errors", "checksums.uncleared_errors", COLUMN_COUNT},
	{"Accepted unverified", "checksums.accepted_blocks", COLUMN_COUNT},
	{"Opened in (us)", "recovery.open_us", COLUMN_COUNT},
	{"Import", "format.note", COLUMN_TEXT},
	{"  hint", "format.hint", COLUMN_TEXT},
	{"Defragmented", "format.defragmented_bytes", COLUMN_SIZE},
	{"Disk model", "disk.model", COLUMN_TEXT},
	{"Disk serial number", "disk.serial", COLUMN_TEXT},
	{"Disk wear (%)", "disk.wear_percent", COLUMN_COUNT},
	{"Disk temperature (C)", "disk.temperature_celsius", COLUMN_COUNT},
};

/* By name, NODE/POOL or id. */
static bool pool_is_called(const struct js *pool, const char *ref)
{
	const char *slash = strrchr(ref, '/'), *node = js_path_text(pool, "node");
	if (slash && (strlen(node) != (size_t)(slash - ref) || memcmp(node, ref, strlen(node)) != 0))
		return false;
	return strcmp(js_path_text(pool, "name"), slash ? slash + 1 : ref) == 0 ||
	       strcmp(js_path_text(pool, "id"), ref) == 0;
}

/* False: no node has it. */
static bool other_pool_show(struct cli *cli)
{
	struct answer all = daemon_get_all(cli, mem_strdup("/v1/pools")), one = {0};
	const struct js *pools = js_get(all.body, "pools");
	for (size_t i = 0; i < js_length(pools); i++) {
		if (!pool_is_called(js_at(pools, i), cli->args[0]))
			continue;
		if (one.body)
			fail(EXIT_FAILED, "use NODE/POOL or the id; 'oxbow node pools' lists them",
			     "several nodes have a pool \"%s\"", cli->args[0]);
		one.body = js_at(pools, i);
	}
	if (one.body) {
		answer_reprint(&one);
		pool_complete(one.body);
		show_details(cli, &one, pool_details, ARRAY_COUNT(pool_details));
		text_free(&one.raw);
	}
	answer_free(&all);
	return one.body != NULL;
}

int pool_show(struct cli *cli)
{
	struct answer a;
	char *target = target_of("/v1/pools/", cli->args[0], "");
	client_call(cli->client, "GET", target, NULL, CLIENT_RESEND, &a);
	bool may_look_further = a.status == 404 && (!cli->quiet || cli->values[OPT_WHOLE_CLUSTER]);
	if (may_look_further) {
		answer_free(&a);
		daemon_call_all(cli, "GET", target, NULL, &a);
	}
	free(target);
	if (a.status != 200 && may_look_further &&
	    other_pool_show(cli)) /* from the metastore, if its node is down */
		return answer_done(&a);
	a = answer_checked(cli, a);
	show_details(cli, &a, pool_details, ARRAY_COUNT(pool_details));
	return answer_done(&a);
}

int pool_grow(struct cli *cli)
{
	struct js *body = js_object();
	body_set_size(cli, body);
	struct answer a = daemon_ask(cli, "POST", target_of("/v1/pools/", cli->args[0], "/grow"), body);
	show_done(cli, &a, "pool %s: %s", cli->args[0], answer_size(&a, "space.total_bytes"));
	return answer_done(&a);
}

#define PAGE_BYTES UINT64_C(4096) /* of metadata */

/* What a second client asks while the first waits for the check to end. */
struct check_watch {
	struct cli *cli;
	struct client *client;
	char *target;
};

static void check_progress(void *ctx)
{
	struct check_watch *w = ctx;
	struct answer a;
	client_call(w->client, "GET", w->target, NULL, CLIENT_ONCE, &a);
	uint64_t total = js_path_u64(a.body, "check.pages_total");
	if (total)
		bar_draw(w->cli, w->cli->args[0], js_path_u64(a.body, "check.pages_read") * PAGE_BYTES,
			 total * PAGE_BYTES);
	answer_free(&a);
}

static struct answer check_run(struct cli *cli)
{
	struct check_watch w = {cli, client_new(client_socket(cli->client)),
				target_of("/v1/pools/", cli->args[0], "")};
	char *target = target_of(w.target, "", "/check");
	struct answer a;
	if (shows_progress(cli))
		client_on_wait(cli->client, check_progress, &w);
	client_call(cli->client, "POST", target, NULL, CLIENT_RESEND, &a);
	client_on_wait(cli->client, NULL, NULL);
	bar_clear(cli);
	if (a.status != 200)
		fail_answer(cli, &a);
	client_free(w.client);
	free(w.target);
	free(target);
	return a;
}

int pool_check(struct cli *cli)
{
	struct answer a = check_run(cli);
	uint64_t problems = js_path_u64(a.body, "problem_count");
	if (!cli->json) {
		const struct js *list = js_get(a.body, "problems");
		for (size_t i = 0; i < js_length(list); i++)
			printf("%s\n", js_path_text(js_at(list, i), "text"));
	}
	show_done(cli, &a, "pool %s: %llu problem%s; %llu metadata pages, %llu layers", cli->args[0],
		  (unsigned long long)problems, problems == 1 ? "" : "s",
		  (unsigned long long)js_path_u64(a.body, "pages_read"),
		  (unsigned long long)js_path_u64(a.body, "layers"));
	answer_free(&a);
	return problems ? EXIT_FAILED : EXIT_DONE;
}
