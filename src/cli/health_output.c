/* health_output.c: see health_output.h. */
#include "health_output.h"

#include <ctype.h>
#include <stdio.h>
#include <time.h>

/* ---- scope ---- */

bool lists_whole_cluster(const struct cli *cli)
{
	return cli->values[OPT_WHOLE_CLUSTER] || (!cli->json && !cli->quiet);
}

struct answer daemon_get_all(struct cli *cli, char *target)
{
	struct answer answer;
	daemon_call_all(cli, "GET", target, NULL, &answer);
	free(target);
	return answer;
}

struct answer answer_checked(const struct cli *cli, struct answer answer)
{
	if (answer.status != 200)
		fail_answer(cli, &answer);
	return answer;
}

/* Texts ascend, and numbers descend. */
static int by_members(const void *a, const void *b, void *arg)
{
	const struct js *x = *(struct js *const *)a, *y = *(struct js *const *)b;
	const char *const *keys = arg;
	const uint64_t of_x = js_path_u64(x, keys[0]), of_y = js_path_u64(y, keys[0]);
	if (of_x != of_y)
		return of_x > of_y ? -1 : 1;
	int order = strcmp(js_path_text(x, keys[0]), js_path_text(y, keys[0]));
	return order ? order : strcmp(js_path_text(x, keys[1]), js_path_text(y, keys[1]));
}

void list_sort(struct js *body, const char *key, const char *first, const char *second)
{
	const struct js *list = js_get(body, key);
	const char *keys[] = {first, second};
	size_t count = js_length(list);
	struct js **each = mem_alloc((count + 1) * sizeof(struct js *)), *sorted = js_array();
	for (size_t i = 0; i < count; i++)
		each[i] = js_at(list, i);
	qsort_r(each, count, sizeof(struct js *), by_members, keys);
	for (size_t i = 0; i < count; i++)
		js_push_also(sorted, each[i]);
	free(each);
	js_set(body, key, sorted);
}

void left_out_remark(const struct cli *cli, const struct js *body)
{
	const struct js *pools = js_get(body, "left_out");
	for (size_t i = 0; i < js_length(pools); i++)
		show_remark(cli, "Pool %s is unavailable, and its local volumes cannot be listed.",
			    js_text(js_at(pools, i)));
}

const struct js *obstacle_of(const struct js *volume, unsigned what)
{
	static const struct {
		const char *reason;
		enum held_up holds;
	} obstacles[] = {{"NoPool", HOLDS_REBUILD},
			 {"NoSource", HOLDS_REBUILD},
			 {"HomeLost", HOLDS_REBUILD},
			 {"ReplicaNeeded", HOLDS_REMOVAL},
			 {"VolumeWaits", HOLDS_REQUESTS}};
	const struct js *conditions = js_path(volume, "mirror.conditions");
	for (size_t i = 0; i < js_length(conditions); i++)
		for (size_t k = 0; k < ARRAY_COUNT(obstacles); k++)
			if (obstacles[k].holds & what &&
			    js_path_is(js_at(conditions, i), "reason", obstacles[k].reason))
				return js_at(conditions, i);
	return NULL;
}

/* ---- text ---- */

void clock_add(struct text *out, const struct js *time_value)
{
	constexpr size_t DATE_LEN = sizeof("2026-01-31 ") - 1;
	const char *text = time_show(time_value, COLUMN_TIME),
		   *now = moment_format((uint64_t)time(NULL) * NS_PER_S, (char[MOMENT_SIZE]){});
	text_add(out, strncmp(text, now, DATE_LEN) == 0 ? text + DATE_LEN : text);
}

const char *health_of(const struct js *object)
{
	const char *health = js_path_text(object, "health");
	return *health ? health : "unknown";
}

static void percent_add(struct text *out, const struct js *object)
{
	uint64_t percent;
	if (js_u64(js_get(object, "rebuild_percent"), &percent))
		text_printf(out, " (%llu%%)", (unsigned long long)percent);
}

void replica_count_add(struct text *out, const struct js *volume)
{
	const struct js *status = js_get(volume, "status");
	if (strcmp(health_of(volume), "unknown") == 0)
		text_add(out, "?");
	else
		text_printf(out, "%llu", (unsigned long long)js_path_u64(status, "in_sync"));
	if (status)
		text_printf(out, "/%llu", (unsigned long long)js_path_u64(status, "wanted"));
	percent_add(out, status);
}

void cause_add(struct text *out, const struct js *volume)
{
	const struct js *status = js_get(volume, "status");
	text_add(out, js_path_text(status, "message"));
	if (js_is_null(js_get(status, "since")))
		return;
	text_add(out, " (since ");
	clock_add(out, js_get(status, "since"));
	text_add(out, ")");
}

void replica_state_add(struct text *out, const struct js *replica)
{
	const char *state = js_path_text(replica, "state"), *reason = js_path_text(replica, "reason");
	bool is_rebuilding = strcmp(state, "rebuilding") == 0;
	text_add(out, strcmp(state, "in-sync") == 0   ? "in sync"
		      : strcmp(state, "waiting") == 0 ? "waiting for a rebuild"
						      : state);
	percent_add(out, replica);
	if (!js_is_null(js_get(replica, "since"))) {
		text_add(out, is_rebuilding ? ", since " : " since ");
		clock_add(out, js_get(replica, "since"));
	}
	if (*reason)
		text_printf(out, " (%s)", reason);
}

void line_push(struct js *lines, struct text *line)
{
	if (line->len_bytes) {
		line->data[0] = (char)toupper((unsigned char)line->data[0]);
		js_push_text(lines, line->data);
	}
	text_free(line);
	*line = (struct text){0};
}

struct js *outlook_lines(const struct js *volume)
{
	const struct js *status = js_get(volume, "status"), *next = js_get(status, "next");
	const char *unless = js_path_text(next, "unless");
	struct js *lines = js_array();
	struct text line = {0};
	if (js_is_object(next)) {
		text_printf(&line, "Oxbow will %s %s %s",
			    strcmp(js_path_text(next, "action"), "fail-over") == 0 ? "fail over to"
										   : "rebuild on",
			    js_path_text(next, "target"), js_is_null(js_get(next, "at")) ? "next" : "at ");
		clock_add(&line, js_get(next, "at"));
		text_printf(&line, *unless ? " unless %s returns." : "%s.", unless);
		line_push(lines, &line);
	}
	if (*js_path_text(status, "note"))
		text_printf(&line, "%s.", js_path_text(status, "note"));
	line_push(lines, &line);
	if (*js_path_text(status, "command"))
		text_printf(&line, "%s: %s", js_path_text(status, "advice"), js_path_text(status, "command"));
	else if (*js_path_text(status, "advice"))
		text_printf(&line, "%s.", js_path_text(status, "advice"));
	line_push(lines, &line);
	return lines;
}

void delays_print(const struct js *delays)
{
	for (size_t i = 0; i < js_length(delays); i++) {
		const struct js *d = js_at(delays, i);
		struct text since = {0};
		clock_add(&since, js_get(d, "since"));
		printf("node %s delays requests since %s: it has reached its limit on %s\n"
		       "  hint: 'oxbow top' shows the busy volumes; lower their clients' queue depth, or "
		       "move some with 'oxbow volume move'\n",
		       js_path_text(d, "node"), text_get(&since), js_path_text(d, "limit"));
		text_free(&since);
	}
}
