/* node_maintenance.c: `oxbow node maintenance`: prepares a node for a reboot, and says whether volumes would suffer from one. */
#include "health_output.h"
#include "oxbow_verbs.h"

#include <unistd.h>

#define PAUSE_MS    250u
#define STUCK_MS    15000u /* without one more primary having moved */
#define NAMES_SHOWN 10u

struct names {
	unsigned count;
	struct text text;
};

struct outlook {
	struct names dependent; /* volumes that have too few in-sync replicas elsewhere */
	struct names moving;	/* volumes that no other node serves yet */
	struct names keyless;	/* volumes whose master key the other nodes lack, each with that cause */
};

static void name_add(struct names *names, const char *name)
{
	if (names->count < NAMES_SHOWN)
		text_printf(&names->text, "%s%s", names->count ? ", " : "", name);
	else if (names->count == NAMES_SHOWN)
		text_add(&names->text, " and others");
	names->count++;
}

static void outlook_free(struct outlook *o)
{
	text_free(&o->dependent.text);
	text_free(&o->moving.text);
	text_free(&o->keyless.text);
}

static bool is_in_maintenance(const struct js *nodes, const char *name)
{
	for (size_t i = 0; i < js_length(nodes); i++)
		if (strcmp(js_path_text(js_at(nodes, i), "name"), name) == 0)
			return strcmp(js_path_text(js_at(nodes, i), "duty"), "maintenance") == 0;
	return false;
}

/* A replica on another node in maintenance does not count: that node may go down at any moment. */
static struct outlook outlook_get(struct cli *cli, const char *node)
{
	struct outlook o = {0};
	struct answer n = daemon_get(cli, "/v1/nodes", "", "");
	struct answer v = answer_checked(cli, daemon_get_all(cli, mem_strdup("/v1/volumes")));
	const struct js *nodes = js_get(n.body, "nodes"), *volumes = js_get(v.body, "volumes");
	for (size_t i = 0; i < js_length(volumes); i++) {
		const struct js *volume = js_at(volumes, i), *replicas = js_path(volume, "status.replicas");
		bool is_primary = strcmp(js_path_text(volume, "node"), node) == 0;
		bool is_here = false;
		uint64_t elsewhere = 0;
		for (size_t k = 0; k < js_length(replicas); k++) {
			const char *at = js_path_text(js_at(replicas, k), "node");
			if (strcmp(js_path_text(js_at(replicas, k), "state"), "in-sync") != 0)
				continue;
			if (strcmp(at, node) == 0)
				is_here = true;
			else
				elsewhere += !is_in_maintenance(nodes, at);
		}
		const char *health = health_of(volume);
		bool is_served = strcmp(health, "unavailable") != 0 && strcmp(health, "unknown") != 0;
		const char *name = js_path_text(volume, "name"),
			   *obstacle = js_path_text(volume, "status.move_obstacle");
		if (is_here && elsewhere < u64_max(js_path_u64(volume, "mirror.min_in_sync"), 1)) {
			name_add(&o.dependent, name);
		} else if (is_primary && *obstacle) {
			char *entry = mem_printf("%s (%s)", name, obstacle);
			name_add(&o.keyless, entry);
			free(entry);
		} else if (is_primary || (is_here && !is_served)) {
			name_add(&o.moving, name);
		}
	}
	answer_free(&n);
	answer_free(&v);
	return o;
}

static struct outlook outlook_wait(struct cli *cli, const char *node)
{
	struct outlook o = outlook_get(cli, node);
	for (unsigned stuck_ms = 0, fewest = o.moving.count; o.moving.count && stuck_ms < STUCK_MS;) {
		outlook_free(&o);
		usleep(PAUSE_MS * 1000);
		o = outlook_get(cli, node);
		stuck_ms = o.moving.count < fewest ? 0 : stuck_ms + PAUSE_MS;
		fewest = (unsigned)u64_min(fewest, o.moving.count);
	}
	return o;
}

int node_maintenance(struct cli *cli)
{
	static const char hint[] =
		"wait until 'oxbow volume list' shows them healthy, or add a replica: "
		"oxbow volume set VOLUME --replicas N. A volume needs more replicas than its --min-in-sync";
	if (cli->values[OPT_CANCEL])
		return node_uncordon(cli);
	struct js *body = js_object();
	js_set_text(body, "duty", "maintenance");
	struct answer a = daemon_ask(cli, "PATCH", target_of("/v1/nodes/", cli->args[0], ""), body);
	const char *node = js_path_text(a.body, "name");
	bool waits = cli->values[OPT_WAIT];
	struct outlook o = waits ? outlook_wait(cli, node) : outlook_get(cli, node);
	if (waits && o.dependent.count)
		fail(EXIT_FAILED, hint,
		     "node %s is in maintenance, but these volumes are unavailable while it is down: %s",
		     node, text_get(&o.dependent.text));
	if (waits && o.keyless.count)
		fail(EXIT_FAILED, "give the other nodes that key; 'oxbow key list' shows which keys each has",
		     "node %s is in maintenance, but stays the primary of %s", node,
		     text_get(&o.keyless.text));
	if (waits && o.moving.count)
		fail(EXIT_FAILED,
		     "a new primary needs an in-sync replica and must not be cordoned; see 'oxbow volume why "
		     "VOLUME'",
		     "node %s is in maintenance, but no other node serves these volumes yet: %s", node,
		     text_get(&o.moving.text));
	show_done(cli, &a, "node %s is in maintenance: %s", node,
		  waits ? "it is no volume's primary, and can be rebooted"
			: "its primaries are moving away, and its replicas stay");
	if (o.keyless.count)
		show_warning(cli, "it stays the primary of %s", text_get(&o.keyless.text));
	if (o.dependent.count) {
		show_warning(cli, "these volumes are unavailable while it is down: %s",
			     text_get(&o.dependent.text));
		show_remark(cli, "hint: %s", hint);
	}
	show_remark(cli, "hint: afterwards, run 'oxbow node uncordon %s'", node);
	outlook_free(&o);
	return answer_done(&a);
}
