/* volume_why.c: `oxbow volume why`: a volume's health and its cause, what happens next, what to do, and its recent history. */
#include "event_output.h"
#include "health_output.h"
#include "restore.h"
#include "scrubs.h"

#include <stdio.h>

#define EVENTS_SHOWN 10 /* the latest; -o json has all */

static size_t place_width(const struct js *replica)
{
	return strlen(js_path_text(replica, "node")) + 1 + strlen(js_path_text(replica, "pool"));
}

static void replicas_print(const struct js *replicas)
{
	size_t width = 0;
	for (size_t i = 0; i < js_length(replicas); i++)
		if (strcmp(js_path_text(js_at(replicas, i), "state"), "in-sync") != 0)
			width = u64_max(width, place_width(js_at(replicas, i)));
	for (size_t i = 0; i < js_length(replicas); i++) {
		const struct js *replica = js_at(replicas, i);
		struct text state = {0};
		if (strcmp(js_path_text(replica, "state"), "in-sync") == 0)
			continue;
		replica_state_add(&state, replica);
		printf("  %s/%s%*s  %s\n", js_path_text(replica, "node"), js_path_text(replica, "pool"),
		       (int)(width - place_width(replica)), "", text_get(&state));
		text_free(&state);
	}
}

static void health_print(const struct js *volume)
{
	const char *health = health_of(volume), *name = js_path_text(volume, "name");
	bool is_served = strcmp(health, "healthy") == 0 ||
			 strcmp(js_path_text(volume, "status.reason"), "TooFewReplicas") == 0;
	struct js *lines = outlook_lines(volume), *restore = restore_lines(volume);
	is_served &= !restore_refuses_clients(volume) && !is_taken_over(volume);
	js_push_all(lines, restore);
	js_free(restore);
	struct text cause = {0};
	cause_add(&cause, volume);
	printf(strcmp(health, "unknown") == 0 ? "The health of %s is %s: %s%s%s\n" : "%s is %s: %s%s%s\n",
	       name, health, text_get(&cause), full_stop_after(text_get(&cause)),
	       is_served ? " Reads and writes are being served." : "");
	replicas_print(js_path(volume, "status.replicas"));
	for (size_t i = 0; i < js_length(lines); i++)
		printf("%s\n", js_text(js_at(lines, i)));
	js_free(lines);
	text_free(&cause);
}

static void devices_print(const struct js *devices)
{
	for (size_t i = 0; i < js_length(devices); i++) {
		const struct js *d = js_at(devices, i);
		printf("The %s device %s on %s waits: %s.\n",
		       strstr(js_path_text(d, "device"), "nbd") ? "NBD" : "ublk", js_path_text(d, "device"),
		       js_path_text(d, "node"), js_path_text(d, "message"));
	}
}

static bool is_same_entry(const struct js *a, const struct js *b, const char *key)
{
	const char *const keys[] = {key, "pool", "on_node"};
	for (size_t i = 0; i < ARRAY_COUNT(keys); i++)
		if (strcmp(js_path_text(a, keys[i]), js_path_text(b, keys[i])) != 0)
			return false;
	return true;
}

/* A step that is retried gets one line, so that it does not push its cause out. */
static void history_print(struct event_names *names, const struct js *list, const char *key,
			  const char *title)
{
	struct {
		const struct js *first;
		size_t count;
	} runs[EVENTS_SHOWN]; /* the latest first */
	size_t shown = 0;
	for (size_t i = js_length(list); i-- > 0;) {
		const struct js *one = js_at(list, i);
		if (event_is_internal(one))
			continue;
		if (!shown || !is_same_entry(runs[shown - 1].first, one, key)) {
			if (shown == EVENTS_SHOWN)
				break;
			runs[shown++].count = 0;
		}
		runs[shown - 1].first = one;
		runs[shown - 1].count++;
	}
	if (shown)
		printf("\n%s\n", title);
	while (shown-- > 0) {
		const struct js *one = runs[shown].first;
		const char *pool = js_path_text(one, "pool"), *node = js_path_text(one, "on_node");
		struct text line = {0};
		clock_add(&line, js_get(one, "time"));
		text_printf(&line, "  %s%s", node, *node ? ": " : "");
		event_text_add(names, &line, js_path_text(one, key));
		if (*pool) {
			struct text name = {0};
			event_text_add(names, &name, pool);
			if (strcmp(text_get(&name), pool) != 0) /* a removed pool has no name any more */
				text_printf(&line, " (pool %s)", text_get(&name));
			text_free(&name);
		}
		if (runs[shown].count > 1)
			text_printf(&line, " (%zu times)", runs[shown].count);
		printf("  %s\n", text_get(&line));
		text_free(&line);
	}
}

int volume_why(struct cli *cli)
{
	struct answer a =
		answer_checked(cli, daemon_get_all(cli, target_of("/v1/volumes/", cli->args[0], "/why")));
	if (cli->json) {
		show_json(text_get(&a.raw));
		return answer_done(&a);
	}
	health_print(js_get(a.body, "volume"));
	damage_print(js_get(a.body, "volume"));
	devices_print(js_get(a.body, "waiting_devices"));
	delays_print(js_get(a.body, "delays"));
	lease_print(js_path(a.body, "volume.lease"), "Lease: ");
	struct event_names names = {.cli = cli};
	history_print(&names, js_get(a.body, "decisions"), "text", "what was decided:");
	history_print(&names, js_get(a.body, "events"), "message", "what happened recently:");
	event_names_free(&names);
	return answer_done(&a);
}
