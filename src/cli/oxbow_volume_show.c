/*
 * oxbow_volume_show.c: volumes listed and shown. What the daemon answers in parts (copies, who may connect over NVMe and who has, the
 * reservation) is put into the one object as lines for people.
 */
#include "health_output.h"
#include "data/nvme/nvme_nqn.h"
#include "restore.h"
#include "scrubs.h"

#include <stdio.h>

#include "base/size.h"

void limits_add(struct text *t, const struct js *limits, const struct js *except)
{
	static const struct {
		const char *key, *unit;
	} kinds[] = {
		{"iops", " IOPS"},     {"read_iops", " read IOPS"},	{"write_iops", " write IOPS"},
		{"bytes_per_s", "/s"}, {"read_bytes_per_s", "/s read"}, {"write_bytes_per_s", "/s written"}};
	char size[SIZE_TEXT_MAX];
	for (size_t i = 0; i < ARRAY_COUNT(kinds); i++) {
		uint64_t value = js_path_u64(limits, kinds[i].key);
		if (!value || js_get(except, kinds[i].key))
			continue;
		text_add(t, t->len_bytes ? ", " : "");
		if (strstr(kinds[i].key, "bytes"))
			text_printf(t, "%s%s", size_format(value, size), kinds[i].unit);
		else
			text_printf(t, "%llu%s", (unsigned long long)value, kinds[i].unit);
	}
}

static void volume_add_limits(struct js *volume)
{
	struct text t = {0};
	limits_add(&t, js_get(volume, "limits"), NULL);
	js_set_text(volume, "limits_text", text_get(&t));
	text_free(&t);
}

/* A volume as the node sees it that serves it, if that answers and knows the question. */
static struct answer ask_home(struct cli *cli, const char *ref)
{
	struct answer a = daemon_get_any(cli, "/v1/volumes/", ref, "?home=true");
	if (a.status == 200)
		return a;
	answer_free(&a);
	return daemon_get(cli, "/v1/volumes/", ref, "");
}

/* The holders of its lease; else how many clients have it open, since those need not say who they are. */
static void attached_add(struct text *t, const struct js *volume)
{
	const struct js *holders = js_path(volume, "lease.holders");
	uint64_t clients = js_path_u64(volume, "open_count");
	for (size_t i = 0; i < js_length(holders); i++) {
		const char *node = js_path_text(js_at(holders, i), "node");
		text_printf(t, "%s%s", i ? "," : "", *node ? node : js_path_text(js_at(holders, i), "host"));
	}
	if (!t->len_bytes && clients)
		text_printf(t, "%llu client%s", (unsigned long long)clients, clients == 1 ? "" : "s");
	if (!t->len_bytes)
		text_add(t, "-");
}

static void qualified_name_add(struct text *t, const struct js *volume)
{
	const char *pool = js_path_text(volume, "pool");
	text_printf(t, "%s%s%s", pool, *pool ? "/" : "", js_path_text(volume, "name"));
}

static void replicas_add(struct text *t, const struct js *volume)
{
	replica_count_add(t, volume);
	text_add(t, *js_path_text(volume, "pool") ? " (local)" : "");
}

static bool have_same_name(const struct js *a, const struct js *b)
{
	return strcmp(js_path_text(a, "name"), js_path_text(b, "name")) == 0;
}

/* Only with what the list shows, or is sorted by. */
static struct answer list_ask(struct cli *cli)
{
	const char *pool = cli->values[OPT_LIST_POOL], *selector = cli->values[OPT_SELECTOR];
	const char *fields =
		cli->json    ? NULL
		: cli->quiet ? "name,size_bytes,own_bytes"
			     : "name,pool,size_bytes,own_bytes,health,restore,status.in_sync,status.wanted,"
			       "status.rebuild_percent,node,lease.holders,open_count,claim,former_claim,"
			       "limits,labels,status.reason,take_over";
	struct text query = {0};
	text_add(&query, lists_whole_cluster(cli) ? "all=true" : selector || !pool ? "home=true" : "");
	if (selector) {
		text_add(&query, "&selector=");
		target_add(&query, selector);
	}
	if (pool) {
		text_add(&query, query.len_bytes ? "&pool=" : "pool=");
		target_add(&query, pool);
	}
	struct answer a = volumes_get(cli->client, text_get(&query), fields, CLIENT_RESEND);
	if (a.status != 200 && strcmp(text_get(&query), "home=true") == 0) {
		answer_free(&a);
		a = volumes_get(cli->client, "", fields, CLIENT_RESEND);
	}
	text_free(&query);
	return answer_checked(cli, a);
}

/* The field that --sort names; NULL: it was not given. */
static const char *sort_field(const char *key)
{
	static const char *const fields[][2] = {
		{"name", "name"}, {"size", "size_bytes"}, {"used", "own_bytes"}};
	for (size_t i = 0; key && i < ARRAY_COUNT(fields); i++)
		if (strcasecmp(key, fields[i][0]) == 0)
			return fields[i][1];
	if (key)
		fail(EXIT_USAGE, "", "--sort must be name, size or used");
	return NULL;
}

int volume_list(struct cli *cli)
{
	static const struct column columns[] = {{"NAME", "label", COLUMN_TEXT},
						{"SIZE", "size_bytes", COLUMN_SIZE},
						{"USED", "own_bytes", COLUMN_SIZE},
						{"HEALTH", "health", COLUMN_TEXT},
						{"REPLICAS", "replicas", COLUMN_TEXT},
						{"PRIMARY", "node", COLUMN_TEXT},
						{"ATTACHED TO", "attached", COLUMN_TEXT},
						{"CLAIM", "claim", COLUMN_TEXT},
						{"LIMITS", "limits_text", COLUMN_TEXT},
						{"LABELS", "labels_text", COLUMN_TEXT},
						{"FORMER CLAIM", "former_claim", COLUMN_TEXT}};
	const char *order = sort_field(cli->values[OPT_VOLUME_SORT]);
	struct answer a = list_ask(cli);
	if (!cli->quiet)
		list_sort(a.body, "volumes", "name", "node");
	struct js *volumes = js_get(a.body, "volumes");
	bool has_claims = false, has_former_claims = false, has_limits = false, has_labels = false;
	for (size_t i = 0; !cli->json && i < js_length(volumes); i++) {
		struct js *v = js_at(volumes, i);
		js_set_also(v, "label", js_get(v, "name"));
		if (!cli->quiet && ((i && have_same_name(v, js_at(volumes, i - 1))) ||
				    have_same_name(v, js_at(volumes, i + 1))))
			cell_set(v, "label", qualified_name_add);
		cell_set(v, "health", health_cell_add);
		cell_set(v, "replicas", replicas_add);
		cell_set(v, "attached", attached_add);
		volume_add_limits(v);
		cell_set(v, "labels_text", labels_add);
		has_labels |= js_length(js_get(v, "labels")) > 0;
		has_claims |= *js_path_text(v, "claim") != '\0';
		has_former_claims |= *js_path_text(v, "former_claim") != '\0';
		has_limits |= *js_path_text(v, "limits_text") != '\0';
	}
	if (order) {
		list_sort(a.body, "volumes", order, "name");
		answer_reprint(&a);
	}
	struct column shown[ARRAY_COUNT(columns)];
	size_t count = 0;
	for (size_t i = 0; i < ARRAY_COUNT(columns); i++)
		if ((has_claims || strcmp(columns[i].title, "CLAIM") != 0) &&
		    (has_former_claims || strcmp(columns[i].title, "FORMER CLAIM") != 0) &&
		    (has_labels || strcmp(columns[i].title, "LABELS") != 0) &&
		    (has_limits || strcmp(columns[i].title, "LIMITS") != 0))
			shown[count++] = columns[i];
	show_list(cli, &a, "volumes", shown, count);
	left_out_remark(cli, a.body);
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
	for (size_t i = 0; i < js_length(silent); i++) {
		const char *name = js_text(js_at(silent, i));
		if (strcmp(name, "all other nodes") == 0)
			show_remark(cli, "The metastore has not been read yet, so other nodes' clients are "
					 "not listed.");
		else
			show_remark(cli, "Node %s is unreachable, so its clients are not listed.", name);
	}
	return answer_done(&a);
}

static const struct column volume_details[] = {
	{"Name", "name", COLUMN_TEXT},
	{"UUID", "id", COLUMN_TEXT},
	{"Claim", "claim", COLUMN_TEXT},
	{"Former claim", "former_claim", COLUMN_TEXT},
	{"Labels", "labels_text", COLUMN_TEXT},
	{"Health", "health_text", COLUMN_TEXT},
	{"Content", "restore_lines", COLUMN_LIST},
	{"Replicas", "replica_lines", COLUMN_LIST},
	{"Next", "outlook", COLUMN_LIST},
	{"Primary", "primary", COLUMN_TEXT},
	{"  pinned to", "mirror.pinned_to", COLUMN_TEXT},
	{"Pool", "pool", COLUMN_TEXT},
	{"Size", "size_bytes", COLUMN_SIZE},
	{"Logical block", "block_size_bytes", COLUMN_SIZE},
	{"Created", "created", COLUMN_TIME},
	{"Used", "own_bytes", COLUMN_SIZE},
	{"  without snapshots", "head_bytes", COLUMN_SIZE},
	{"Snapshots", "snapshot_count", COLUMN_COUNT},
	{"  delta size", "snapshot_delta_bytes", COLUMN_SIZE},
	{"Clients", "open_count", COLUMN_COUNT},
	{"Clone", "is_clone", COLUMN_YES},
	{"Cloned from", "origin_id", COLUMN_TEXT},
	{"  deleted origins", "deleted_origin_bytes", COLUMN_SIZE},
	{"Being flattened", "is_flattening", COLUMN_YES},
	{"Encryption", "encryption.cipher", COLUMN_TEXT},
	{"  master key", "encryption.master_key_id", COLUMN_TEXT},
	{"Limits", "limits_text", COLUMN_TEXT},
	{"Replica count", "replica_count_text", COLUMN_TEXT},
	{"  spread", "mirror.wish.spread", COLUMN_TEXT},
	{"  locality", "mirror.wish.locality", COLUMN_TEXT},
	{"  pool tags", "mirror.wish.tags", COLUMN_TEXT},
	{"Min in sync", "mirror.min_in_sync", COLUMN_COUNT},
	{"Quorum", "mirror.quorum", COLUMN_TEXT},
	{"  setting", "mirror.quorum_setting", COLUMN_TEXT},
	{"Scrub", "scrub_progress", COLUMN_TEXT},
	{"Last scrub", "scrub_result", COLUMN_TEXT},
	{"Next scrub", "scrub.next_due", COLUMN_TIME},
	{"Lease", "lease", COLUMN_LIST},
	{"NVMe subsystem", "nqn", COLUMN_TEXT},
	{"Connect", "uris", COLUMN_LIST},
	{"NVMe hosts allowed", "hosts", COLUMN_LIST},
	{"NVMe hosts connected", "connected", COLUMN_LIST},
	{"NVMe reservation", "reservation", COLUMN_LIST},
};

/* A line a host, never its secret. */
static struct js *hosts_as_text(const struct js *hosts, const char *if_empty)
{
	struct js *lines = js_array();
	bool is_empty = true;
	for (size_t i = 0; i < js_length(hosts); i++) {
		const struct js *h = js_at(hosts, i);
		struct text line = {0};
		const char *attached = nvme_nqn_to_attachment(js_path_text(h, "nqn"), NULL);
		is_empty &= attached != NULL;
		text_printf(&line, "%s%s%s%s%s", attached ? attached : js_path_text(h, "nqn"),
			    attached ? ", while attached" : "",
			    js_true(js_get(h, "has_tls_key")) ? ", with TLS" : "",
			    js_true(js_get(h, "has_secret")) ? ", with a secret" : "",
			    js_true(js_get(h, "has_controller_secret")) ? " (mutual authentication)" : "");
		js_push_text(lines, text_get(&line));
		text_free(&line);
	}
	if (js_length(hosts) == 0 || (is_empty && if_empty))
		js_push_text(lines, if_empty ? if_empty : "none");
	return lines;
}

static struct js *connected_as_text(const struct js *associations)
{
	struct js *lines = js_array();
	for (size_t i = 0; i < js_length(associations); i++) {
		const struct js *a = js_at(associations, i);
		struct text line = {0};
		text_printf(&line, "%s, from %s%s%s", js_path_text(a, "host"), js_path_text(a, "peer"),
			    js_true(js_get(a, "is_tls")) ? ", with TLS" : "",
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
	if (js_path_is(r, "type", "none") && !js_length(registrants) && !js_true(js_get(r, "is_unreadable")))
		return lines;
	js_push_text(lines,
		     js_true(js_get(r, "is_unreadable"))
			     ? "unreadable, so every host is refused; clear it with 'oxbow volume unreserve'"
			     : js_path_text(r, "type"));
	for (size_t i = 0; i < js_length(registrants); i++) {
		const struct js *one = js_at(registrants, i);
		struct text line = {0};
		text_printf(&line, "%s, key %s%s", js_path_text(one, "host_id"), js_path_text(one, "key"),
			    js_true(js_get(one, "is_holder")) ? ", holder" : "");
		js_push_text(lines, text_get(&line));
		text_free(&line);
	}
	return lines;
}

/* These need the primary, or the metastore. What cannot be had is left out: the volume is shown all the same. */
static void volume_add_nvme(struct cli *cli, struct js *volume)
{
	const char *id = js_path_text(volume, "id"), *health = health_of(volume);
	if (js_get(volume, "health") &&
	    (strcmp(health, "unavailable") == 0 || strcmp(health, "unknown") == 0))
		return;
	struct answer a = daemon_get_any(cli, "/v1/nvme?volume=", id, "");
	const char *if_empty =
		js_true(js_get(a.body, "is_served")) && !js_true(js_get(a.body, "requires_listing")) ? "any"
												     : NULL;
	if (a.status == 200)
		js_set(volume, "connected", connected_as_text(js_get(a.body, "associations")));
	answer_free(&a);
	if (js_is_object(js_get(volume, "mirror"))) {
		a = daemon_get_any(cli, "/v1/health/report?volumes=none", "", "");
		bool lacks_metastore = a.status == 200 && !js_true(js_get(a.body, "has_metastore"));
		answer_free(&a);
		if (lacks_metastore)
			return;
	}
	a = daemon_get_any(cli, "/v1/volumes/", id, "/reservation");
	if (a.status == 200)
		js_set(volume, "reservation", reservation_as_text(a.body));
	bool is_unreachable = a.status == 503 || a.status == 404;
	answer_free(&a);
	if (is_unreachable)
		return;
	a = daemon_get_any(cli, "/v1/volumes/", id, "/hosts");
	struct js *lines = a.status == 200 ? hosts_as_text(js_get(a.body, "hosts"), if_empty) : js_array();
	if (a.status != 200 && a.status != 503)
		js_push_text(
			lines,
			"none, because the list is unreadable; remove it with 'oxbow volume disallow --all'");
	js_set(volume, "hosts", lines);
	answer_free(&a);
}

/* ", 3 GiB of 10 GiB" while it is rebuilt; afterwards what that moved. */
static void rebuild_add(struct text *t, const struct js *copies, const struct js *replica)
{
	char done[SIZE_TEXT_MAX], total[SIZE_TEXT_MAX];
	for (size_t i = 0; i < js_length(copies); i++) {
		const struct js *c = js_at(copies, i);
		uint64_t moved = js_path_u64(c, "filled_bytes"), compared = js_path_u64(c, "compared_bytes");
		if (strcmp(js_path_text(c, "pool_id"), js_path_text(replica, "pool_id")) != 0)
			continue;
		if (strcmp(js_path_text(replica, "state"), "rebuilding") == 0 &&
		    js_path_u64(c, "fill_total_bytes"))
			text_printf(t, ", %s of %s", size_format(js_path_u64(c, "fill_done_bytes"), done),
				    size_format(js_path_u64(c, "fill_total_bytes"), total));
		else if (strcmp(js_path_text(replica, "state"), "in-sync") == 0 && (moved || compared))
			text_printf(t, "; last rebuild: %s moved, %s compared", size_format(moved, done),
				    size_format(compared, total));
	}
}

static void volume_add_health(struct js *volume)
{
	const struct js *replicas = js_path(volume, "status.replicas");
	struct js *lines = js_array();
	struct text health = {0};
	text_printf(&health, "%s: ", health_of(volume));
	cause_add(&health, volume);
	js_set_text(volume, "health_text", text_get(&health));
	text_free(&health);
	js_set(volume, "restore_lines", restore_lines(volume));
	js_set(volume, "outlook", outlook_lines(volume));
	js_set_text(volume, "primary", js_path_text(volume, js_get(volume, "node") ? "node" : "mirror.home"));
	for (size_t i = 0; js_is_object(js_get(volume, "mirror")) && i < js_length(replicas); i++) {
		const struct js *r = js_at(replicas, i);
		struct text t = {0};
		text_printf(&t, "%s/%s  ", js_path_text(r, "node"), js_path_text(r, "pool"));
		replica_state_add(&t, r);
		rebuild_add(&t, js_path(volume, "mirror.copies"), r);
		js_push_text(lines, text_get(&t));
		text_free(&t);
	}
	js_set(volume, "replica_lines", lines);
}

static void wanted_count_add(struct text *t, const struct js *volume)
{
	const uint64_t count = js_path_u64(volume, "mirror.wish.replicas");
	if (count)
		text_printf(t, "%llu%s", (unsigned long long)count,
			    js_true(js_path(volume, "mirror.wish.is_automatic")) ? " (auto)" : "");
}

int volume_show(struct cli *cli)
{
	/* `oxbow -q volume show NAME` is how scripts ask whether this node has a volume. */
	struct answer a =
		cli->quiet && !cli->values[OPT_WHOLE_CLUSTER]
			? ask_home(cli, cli->args[0])
			: answer_checked(cli,
					 daemon_get_all(cli, target_of("/v1/volumes/", cli->args[0], "")));
	if (!cli->json) {
		volume_add_health(a.body);
		/* A rebuild starts a new layer too, so a replicated volume's top layer says nothing about its snapshots. */
		if (js_is_object(js_get(a.body, "mirror")) || !js_path_u64(a.body, "snapshot_count"))
			js_set(a.body, "head_bytes", js_null());
		if (!js_path_u64(a.body, "snapshot_count"))
			js_set(a.body, "snapshot_delta_bytes", js_null());
		if (!js_path_u64(a.body, "deleted_origin_bytes"))
			js_set(a.body, "deleted_origin_bytes", js_null());
		if (!js_true(js_get(a.body, "is_flattening")))
			js_set(a.body, "is_flattening", js_null());
		cell_set(a.body, "replica_count_text", wanted_count_add);
		volume_add_scrub(a.body);
		volume_add_limits(a.body);
		cell_set(a.body, "labels_text", labels_add);
		volume_add_nvme(cli, a.body);
		js_set(a.body, "lease", lease_lines(js_get(a.body, "lease")));
	}
	show_details(cli, &a, volume_details, ARRAY_COUNT(volume_details));
	return answer_done(&a);
}
