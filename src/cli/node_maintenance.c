/* node_maintenance.c: `oxbow node maintenance`: prepares a node for a reboot, and shows what the daemon's reboot check says of it. */
#include "health_output.h"
#include "oxbow_verbs.h"

#include <stdio.h>
#include <unistd.h>

#define PAUSE_MS   100u
#define BLOCKED_MS 1000u  /* a volume with two replicas may be just about to do without this one */
#define STUCK_MS   15000u /* without one obstacle fewer, or a rebuild under way */

static struct answer check_ask(struct cli *cli, const char *node_id)
{
	return daemon_get(cli, "/v1/reboot-check?node=", node_id, "");
}

static struct answer check_wait(struct cli *cli, const char *node_id)
{
	uint64_t fewest = UINT64_MAX, stuck_ms = 0, blocked_ms = 0;
	bool has_said = false;
	for (unsigned pause_ms = PAUSE_MS;; pause_ms = (unsigned)u64_min(pause_ms + PAUSE_MS / 2, 1000)) {
		struct answer a = check_ask(cli, node_id);
		const struct js *node = js_path(a.body, "nodes.0"), *obstacles = js_get(node, "obstacles");
		uint64_t left = 0, unprepared = 0;
		for (size_t i = 0; i < js_length(obstacles); i++) {
			const struct js *o = js_at(obstacles, i);
			left += js_path_is(o, "state", "ready") ? 0 : js_path_u64(o, "count");
			unprepared += js_path_is(o, "state", "unprepared");
			if (!js_path_is(o, "reason", "ReplicaRebuilding") ||
			    !js_path_is(node, "state", "waiting"))
				continue;
			stuck_ms = 0;
			if (!has_said)
				show_remark(cli, "Waiting, because %s.", js_path_text(o, "message"));
			has_said = true;
		}
		stuck_ms = left < fewest ? 0 : stuck_ms;
		fewest = u64_min(fewest, left);
		blocked_ms = js_path_is(node, "state", "blocked") ? blocked_ms : 0;
		if (!left || stuck_ms >= STUCK_MS || (blocked_ms >= BLOCKED_MS && !unprepared))
			return a;
		answer_free(&a);
		usleep(pause_ms * 1000);
		stuck_ms += pause_ms;
		blocked_ms += pause_ms;
	}
}

/* For fail(), which ends the program. */
static const char *staying_hint(const char *name, const char *hint)
{
	static char text[1024];
	snprintf(text, sizeof(text), "%s stays in maintenance until you run 'oxbow node uncordon %s'%s%s",
		 name, name, *hint ? ". To go on instead: " : "", hint);
	return text;
}

int node_maintenance(struct cli *cli)
{
	if (cli->values[OPT_CANCEL])
		return node_uncordon(cli);
	struct js *body = js_object();
	js_set_text(body, "duty", "maintenance");
	struct answer a = daemon_ask(cli, "PATCH", target_of("/v1/nodes/", cli->args[0], ""), body);
	const char *name = js_path_text(a.body, "name"), *id = js_path_text(a.body, "id");
	const bool waits = cli->values[OPT_WAIT];
	struct answer check = waits ? check_wait(cli, id) : check_ask(cli, id);
	const struct js *node = js_path(check.body, "nodes.0"), *obstacles = js_get(node, "obstacles");

	/* The worst is first. */
	const bool has_failed = waits && !js_path_is(node, "state", "ready");
	bool has_clients = false;
	for (size_t i = has_failed; i < js_length(obstacles); i++) {
		const struct js *o = js_at(obstacles, i);
		has_clients |= js_path_is(o, "reason", "ClientConnected") ||
			       js_path_is(o, "reason", "DeviceAttached");
		if (!waits && js_path_is(o, "state", "unprepared"))
			continue;
		show_warning(cli, "node %s: %s", name, js_path_text(o, "message"));
		if (*js_path_text(o, "hint"))
			show_remark(cli, "hint: %s", js_path_text(o, "hint"));
	}
	if (has_failed)
		fail(EXIT_FAILED, staying_hint(name, js_path_text(obstacles, "0.hint")),
		     "node %s is in maintenance, but %s", name, js_path_text(obstacles, "0.message"));
	show_done(cli, &a, "node %s is in maintenance: %s", name,
		  !waits ? "its primaries are moving away, and its replicas stay"
		  : has_clients
			  ? "it is no volume's primary, and can be rebooted once its own clients are stopped"
			  : "it is no volume's primary, and can be rebooted");
	show_remark(cli, "hint: afterwards, run 'oxbow node uncordon %s'", name);
	answer_free(&check);
	return answer_done(&a);
}
