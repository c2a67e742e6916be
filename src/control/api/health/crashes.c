/*
 * crashes.c: notices that this node's daemon keeps dying. See watch.h.
 *
 *     crashes.json   {"is_running": true until an orderly stop, "crashes_ms": [the last starts that found it true]}
 *
 * The file is only evidence. If it is lost or unreadable, the count begins again.
 */
#include "control/api/health/watch.h"
#include "control/record/document.h"

#include <stdio.h>

#define FILE_NAME    "crashes.json"
#define CRASHES	     5u
#define SPAN_MAX_MS  86400000u
#define QUIET_MIN_MS 10000u

struct crashes {
	const struct api_files *files;
	uint64_t at_ms[CRASHES]; /* the oldest first; 0: none */
};

static void crashes_save(const struct crashes *c, bool is_running)
{
	struct js *o = js_object(), *list = js_array();
	for (size_t i = 0; i < CRASHES; i++)
		if (c->at_ms[i])
			js_push(list, js_number(c->at_ms[i]));
	js_set_bool(o, "is_running", is_running);
	js_set(o, "crashes_ms", list);
	char *text = js_print(o, true);
	(void)c->files->save(FILE_NAME, text); /* a full system disk has its own condition */
	free(text);
	js_free(o);
}

static void crash_add(struct crashes *c, uint64_t at_ms)
{
	memmove(c->at_ms, c->at_ms + 1, sizeof(c->at_ms) - sizeof(c->at_ms[0]));
	c->at_ms[CRASHES - 1] = at_ms;
}

struct crashes *crashes_load(const struct api_files *files, uint64_t wall_ns)
{
	struct crashes *c = mem_zalloc(sizeof(*c));
	char *text = NULL;
	struct js *stored = files->load(FILE_NAME, &text) == 0 ? js_load(text, strlen(text)) : NULL;
	uint64_t at_ms;
	c->files = files;
	for (size_t i = 0; js_u64(js_at(js_get(stored, "crashes_ms"), i), &at_ms); i++)
		if (at_ms >= c->at_ms[CRASHES - 1] && at_ms <= wall_ns / NS_PER_MS)
			crash_add(c, at_ms);
	if (js_true(js_get(stored, "is_running")))
		crash_add(c, wall_ns / NS_PER_MS);
	js_free(stored);
	free(text);
	crashes_save(c, true);
	return c;
}

void crashes_note_stop(struct crashes *c)
{
	crashes_save(c, false);
}

/* It is over once the daemon has run for as long as those crashes took, which is four times their usual distance. */
void crashes_find(const struct crashes *c, const char *node, struct findings *all)
{
	const uint64_t last_ms = c->at_ms[CRASHES - 1], span_ms = last_ms - c->at_ms[0];
	char count[12], span[AGE_TEXT_SIZE];
	if (!c->at_ms[0] || span_ms > SPAN_MAX_MS ||
	    all->wall_ns / NS_PER_MS > last_ms + u64_max(span_ms, QUIET_MIN_MS))
		return;
	snprintf(count, sizeof(count), "%u", CRASHES);
	FIND(all, "CrashesRepeat", c->at_ms[0] * NS_PER_MS, .node = node, .detail = count,
	     .amount = age_format(span_ms * NS_PER_MS, span));
}
