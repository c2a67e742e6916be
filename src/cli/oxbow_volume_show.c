/*
 * oxbow_volume_show.c: volumes listed and shown. What the daemon answers in parts (copies, who may connect over NVMe and who has, the
 * reservation) is put into the one object as lines for people.
 */
#include "oxbow_verbs.h"

#include <stdio.h>

#include "base/size.h"

size_t copies_in_sync(const struct js *copies)
{
	size_t good = 0;
	for (size_t i = 0; i < js_length(copies); i++) {
		const struct js *c = js_at(copies, i);
		const char *session = js_path_text(c, "session");
		good += strcmp(js_path_text(c, "role"), "member") == 0 &&
			(!*session || strcmp(session, "open") == 0);
	}
	return good;
}

/* "2 of 3" */
static void volume_add_copies(struct js *volume)
{
	const struct js *copies = js_get(js_get(volume, "mirror"), "copies");
	struct text t = {0};
	if (js_length(copies))
		text_printf(&t, "%zu of %zu", copies_in_sync(copies), js_length(copies));
	js_set_text(volume, "copies", text_get(&t));
	text_free(&t);
}

static void limit_add(struct text *t, const struct js *limits, const char *key, const char *unit)
{
	char size[SIZE_TEXT_MAX];
	uint64_t value = js_path_u64(limits, key);
	if (!value)
		return;
	text_add(t, t->len_bytes ? ", " : "");
	if (strstr(key, "bytes"))
		text_printf(t, "%s/s%s", size_format(value, size), unit);
	else
		text_printf(t, "%llu/s%s", (unsigned long long)value, unit);
}

/* "5000/s, 200 MiB/s, 10 MiB/s written" */
static void volume_add_limits(struct js *volume)
{
	const struct js *limits = js_get(volume, "limits");
	struct text t = {0};
	limit_add(&t, limits, "iops", "");
	limit_add(&t, limits, "read_iops", " reads");
	limit_add(&t, limits, "write_iops", " writes");
	limit_add(&t, limits, "bytes_per_s", "");
	limit_add(&t, limits, "read_bytes_per_s", " read");
	limit_add(&t, limits, "write_bytes_per_s", " written");
	js_set_text(volume, "limits_text", text_get(&t));
	text_free(&t);
}

/* One volume, or all of them (""): as the nodes see them that serve them, if those answer and know the question. */
static struct answer ask_homes(struct cli *cli, const char *ref)
{
	struct answer a;
	const char *path = *ref ? "/v1/volumes/" : "/v1/volumes";
	char *target = target_of(path, ref, "?home=true");
	client_call(cli->client, "GET", target, NULL, CLIENT_RESEND, &a);
	free(target);
	if (a.status == 200)
		return a;
	answer_free(&a);
	return daemon_get(cli, path, ref, "");
}

int volume_list(struct cli *cli)
{
	static const struct column columns[] = {{"NAME", "name", COLUMN_TEXT},
						{"POOL", "pool", COLUMN_TEXT},
						{"SIZE", "size_bytes", COLUMN_SIZE},
						{"USED", "own_bytes", COLUMN_SIZE},
						{"SNAPSHOTS", "snapshot_count", COLUMN_COUNT},
						{"CLIENTS", "open_count", COLUMN_COUNT},
						{"CLONE", "is_clone", COLUMN_YES},
						{"DAMAGED", "is_damaged", COLUMN_YES},
						{"REPLICAS", "copies", COLUMN_TEXT},
						{"LIMITS", "limits_text", COLUMN_TEXT},
						{"CREATED", "created", COLUMN_TIME}};
	const char *pool = cli->values[OPT_POOL];
	struct answer a = pool ? daemon_get(cli, "/v1/volumes?pool=", pool, "") : ask_homes(cli, "");
	struct js *volumes = js_get(a.body, "volumes");
	for (size_t i = 0; !cli->json && i < js_length(volumes); i++) {
		volume_add_copies(js_at(volumes, i));
		volume_add_limits(js_at(volumes, i));
	}
	show_list(cli, &a, "volumes", columns, ARRAY_COUNT(columns));
	return answer_done(&a);
}

int volume_clients(struct cli *cli)
{
	static const struct column columns[] = {
		{"VOLUME", "volume", COLUMN_TEXT}, {"BY", "by", COLUMN_TEXT},
		{"FROM", "from", COLUMN_TEXT},	   {"HOST", "host", COLUMN_TEXT},
		{"NODE", "node", COLUMN_TEXT},	   {"CONNECTIONS", "connections", COLUMN_COUNT},
		{"SINCE", "since", COLUMN_TIME}};
	struct answer a = cli->arg_count ? daemon_get(cli, "/v1/clients?volume=", cli->args[0], "")
					 : daemon_get(cli, "/v1/clients", "", "");
	show_list(cli, &a, "clients", columns, ARRAY_COUNT(columns));
	const struct js *silent = js_get(a.body, "left_out");
	for (size_t i = 0; !cli->json && i < js_length(silent); i++)
		fprintf(stderr, "oxbow: node %s does not answer: its clients are not listed\n",
			js_text(js_at(silent, i)));
	return answer_done(&a);
}

static const struct column volume_details[] = {
	{"Name", "name", COLUMN_TEXT},
	{"UUID", "id", COLUMN_TEXT},
	{"Pool", "pool", COLUMN_TEXT},
	{"Size", "size_bytes", COLUMN_SIZE},
	{"Logical block", "block_size_bytes", COLUMN_SIZE},
	{"Created", "created", COLUMN_TIME},
	{"Used with snapshots", "own_bytes", COLUMN_SIZE},
	{"Used by the head", "head_bytes", COLUMN_SIZE},
	{"Snapshots", "snapshot_count", COLUMN_COUNT},
	{"Clients", "open_count", COLUMN_COUNT},
	{"Clone", "is_clone", COLUMN_YES},
	{"Cloned from", "origin_id", COLUMN_TEXT},
	{"Being flattened", "is_flattening", COLUMN_YES},
	{"Damaged", "is_damaged", COLUMN_YES},
	{"Limits", "limits_text", COLUMN_TEXT},
	{"Served by node", "mirror.home", COLUMN_TEXT},
	{"State", "mirror.state", COLUMN_TEXT},
	{"Copies wanted", "mirror.wish.replicas", COLUMN_COUNT},
	{"  apart by", "mirror.wish.spread", COLUMN_TEXT},
	{"  on its node", "mirror.wish.locality", COLUMN_TEXT},
	{"  in pools tagged", "mirror.wish.tags", COLUMN_TEXT},
	{"Epoch", "mirror.epoch", COLUMN_COUNT},
	{"Regions being written", "mirror.intents", COLUMN_COUNT},
	{"Copies", "copies", COLUMN_LIST},
	{"Compared", "scrub", COLUMN_TEXT},
	{"Condition", "mirror.conditions.0.message", COLUMN_TEXT},
	{"What to do", "mirror.conditions.0.hint", COLUMN_TEXT},
	{"Lease", "lease", COLUMN_LIST},
	{"NVMe subsystem", "nqn", COLUMN_TEXT},
	{"Connect", "uris", COLUMN_LIST},
	{"NVMe hosts allowed", "hosts", COLUMN_LIST},
	{"NVMe hosts connected", "connected", COLUMN_LIST},
	{"NVMe reservation", "reservation", COLUMN_LIST},
};

/* A line a host, never its secret. */
static struct js *hosts_as_text(const struct js *hosts)
{
	struct js *lines = js_array();
	for (size_t i = 0; i < js_length(hosts); i++) {
		const struct js *h = js_at(hosts, i);
		struct text line = {0};
		text_printf(&line, "%s%s%s%s", js_path_text(h, "nqn"),
			    js_true(js_get(h, "has_tls_key")) ? ", through TLS" : "",
			    js_true(js_get(h, "has_secret")) ? ", with a secret" : "",
			    js_true(js_get(h, "has_controller_secret")) ? " on both sides" : "");
		js_push_text(lines, text_get(&line));
		text_free(&line);
	}
	if (js_length(hosts) == 0)
		js_push_text(lines, "any");
	return lines;
}

static struct js *connected_as_text(const struct js *associations)
{
	struct js *lines = js_array();
	for (size_t i = 0; i < js_length(associations); i++) {
		const struct js *a = js_at(associations, i);
		struct text line = {0};
		text_printf(&line, "%s, from %s%s%s", js_path_text(a, "host"), js_path_text(a, "peer"),
			    js_true(js_get(a, "is_tls")) ? ", through TLS" : "",
			    js_true(js_get(a, "is_authenticated")) ? ", authenticated" : "");
		js_push_text(lines, text_get(&line));
		text_free(&line);
	}
	if (js_length(lines) == 0)
		js_push_text(lines, "none");
	return lines;
}

static struct js *reservation_as_text(const struct js *r)
{
	struct js *lines = js_array();
	const struct js *registrants = js_get(r, "registrants");
	js_push_text(lines, js_true(js_get(r, "is_unreadable"))
				    ? "cannot be read, and keeps every host out: 'oxbow volume unreserve'"
				    : js_path_text(r, "type"));
	for (size_t i = 0; i < js_length(registrants); i++) {
		const struct js *one = js_at(registrants, i);
		struct text line = {0};
		text_printf(&line, "%s, key %s%s", js_path_text(one, "host_id"), js_path_text(one, "key"),
			    js_true(js_get(one, "is_holder")) ? ", holds it" : "");
		js_push_text(lines, text_get(&line));
		text_free(&line);
	}
	return lines;
}

/* What NVMe says of a volume, for people. Its list may be unreadable; the rest is told all the same. */
static void volume_add_nvme(struct cli *cli, struct js *volume)
{
	const char *id = js_path_text(volume, "id");
	struct answer hosts, connected = daemon_get(cli, "/v1/nvme?volume=", id, ""),
			     reservation = daemon_get(cli, "/v1/volumes/", id, "/reservation");
	char *target = target_of("/v1/volumes/", id, "/hosts");
	client_call(cli->client, "GET", target, NULL, CLIENT_RESEND, &hosts);
	struct js *lines = js_array();
	js_push_text(lines, "cannot be read, and so nobody: 'oxbow volume disallow --all'");
	if (hosts.status == 200) {
		js_free(lines);
		lines = hosts_as_text(js_get(hosts.body, "hosts"));
	}
	js_set(volume, "hosts", lines);
	js_set(volume, "connected", connected_as_text(js_get(connected.body, "associations")));
	js_set(volume, "reservation", reservation_as_text(reservation.body));
	free(target);
	answer_free(&hosts);
	answer_free(&connected);
	answer_free(&reservation);
}

/* "3 G of 10 G, 0 B differed, 0 B repaired"; nothing if its copies were never compared. */
static void volume_add_scrub(struct js *volume)
{
	const struct js *s = js_get(js_get(volume, "mirror"), "scrub");
	char texts[4][SIZE_TEXT_MAX];
	struct text t = {0};
	if (js_path_u64(s, "todo_bytes"))
		text_printf(&t, "%s of %s, %s differed, %s repaired",
			    size_format(js_path_u64(s, "done_bytes"), texts[0]),
			    size_format(js_path_u64(s, "todo_bytes"), texts[1]),
			    size_format(js_path_u64(s, "differed_bytes"), texts[2]),
			    size_format(js_path_u64(s, "repaired_bytes"), texts[3]));
	js_set_text(volume, "scrub", text_get(&t));
	text_free(&t);
}

/* ", filling: 3 G of 10 G, 1 G moved, 0 B compared"; of a member what its last filling moved. */
static void copy_add_filling(struct text *t, const struct js *c)
{
	char texts[4][SIZE_TEXT_MAX];
	bool is_joining = strcmp(js_path_text(c, "role"), "joining") == 0;
	uint64_t filled = js_path_u64(c, "filled_bytes"), checked = js_path_u64(c, "compared_bytes");
	uint64_t total = js_path_u64(c, "fill_total_bytes");
	if (!filled && !checked && !(is_joining && total))
		return;
	text_printf(t, is_joining ? ", filling: " : ", last filling: ");
	if (is_joining)
		text_printf(t, "%s of %s, ", size_format(js_path_u64(c, "fill_done_bytes"), texts[0]),
			    size_format(total, texts[1]));
	text_printf(t, "%s moved, %s compared", size_format(filled, texts[2]),
		    size_format(checked, texts[3]));
}

/* A line a copy: which, what it is, whether it answers, and how its filling goes or went. */
static void volume_add_copy_lines(struct js *volume)
{
	const struct js *copies = js_get(js_get(volume, "mirror"), "copies");
	struct js *lines = js_array();
	for (size_t i = 0; i < js_length(copies); i++) {
		const struct js *c = js_at(copies, i);
		struct text t = {0};
		const char *session = js_path_text(c, "session");
		text_printf(&t, "%s on node %s: %s", js_path_text(c, "pool"), js_path_text(c, "node"),
			    js_path_text(c, "role"));
		if (*session && strcmp(session, "open") != 0)
			text_printf(&t, ", does not answer: %s", js_path_text(c, "why"));
		copy_add_filling(&t, c);
		js_push_text(lines, text_get(&t));
		text_free(&t);
	}
	js_set(volume, "copies", lines);
	volume_add_scrub(volume);
}

int volume_show(struct cli *cli)
{
	struct answer a = ask_homes(cli, cli->args[0]);
	if (!cli->json)
		volume_add_copy_lines(a.body);
	if (!cli->json)
		volume_add_limits(a.body);
	if (!cli->json)
		volume_add_nvme(cli, a.body);
	if (!cli->json)
		js_set(a.body, "lease", lease_lines(js_get(a.body, "lease")));
	show_details(cli, &a, volume_details, ARRAY_COUNT(volume_details));
	return answer_done(&a);
}
