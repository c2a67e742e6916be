/*
 * outbox.c: decides when a channel is told of a cause. See messages.h.
 *
 *     it is there, and began a delay ago             "problem". A gap shorter than the delay does not count
 *     it has weighed more than was told for a delay  "worse"
 *     it has been gone for a delay                   "resolved". That wait doubles each time that the cause comes back soon
 */
#include "control/api/notify/messages.h"

#include <stdio.h>

#define DOUBLINGS_MAX 6u
#define TIMERS_MAX    2048u

struct plan {
	const struct outbox_look *look;
	struct js *open, *queue, *timers;
	uint64_t serial;
	size_t open_count; /* including those that have not been looked at yet */
};

static void event_add(struct plan *p, const char *state, const struct js *cause)
{
	char id[48];
	struct js *e = js_object();
	snprintf(id, sizeof(id), "%llx-%llu", (unsigned long long)p->look->wall_ns,
		 (unsigned long long)++p->serial);
	js_set_text(e, "id", id);
	js_set_time(e, "time", p->look->wall_ns);
	js_set_text(e, "state", state);
	static const char *const fields[] = {"cause", "severity", "message", "hint"};
	for (size_t i = 0; i < ARRAY_COUNT(fields); i++)
		js_set_text(e, fields[i], document_text(cause, fields[i]));
	js_set_u64(e, "count", u64_or(document_u64(cause, "count"), 1));
	js_push(p->queue, e);
}

/* Runs the timer `name` while `holds`. Returns for how long it has run. */
static uint64_t timer_run(struct js *timer, const char *name, bool holds, uint64_t now_ns)
{
	const uint64_t since_ns = u64_or(document_u64(timer, name), now_ns);
	js_set_u64(timer, name, holds ? since_ns : 0);
	return holds ? now_ns - since_ns : 0;
}

/* A node that is down reports nothing, which does not mend its disks. The cause "other" shows only when it is alone, and a volume shows only
 * its worst fault. */
static bool is_hidden(const struct outbox_look *look, const struct js *told)
{
	const struct js *causes = look->causes;
	const char *volume_id = document_text(told, "volume");
	if (*volume_id && js_true(js_get(js_get(document_element(look->problems, "id", volume_id), "status"),
					 "needs_attention")))
		return true;
	if (document_is(told, "cause", "other"))
		return js_length(causes) > 0;
	char *id = mem_printf("node/%s", document_text(told, "node"));
	const struct js *node = document_element(causes, "cause", id);
	free(id);
	return node && !document_is(node, "severity", "warning");
}

static void cause_step(struct plan *p, const char *id, struct js *told, const struct js *old_timer)
{
	const uint64_t now_ns = p->look->now_ns, delay_ns = p->look->delay_ns;
	const struct js *cause = document_element(p->look->causes, "cause", id);
	struct js *timer = old_timer ? js_copy(old_timer) : js_object();
	const uint64_t endings = document_u64(timer, "endings");
	const bool is_news = document_u64(cause, "weight") > document_u64(told, "weight");
	const uint64_t gone_ns = timer_run(timer, "gone", !cause && !is_hidden(p->look, told), now_ns);
	const bool is_gap = !told && !cause && gone_ns < delay_ns;
	const uint64_t news_ns = timer_run(timer, "news", is_news || is_gap, now_ns);

	if (is_news && news_ns >= delay_ns && (told || p->open_count < OUTBOX_OPEN_MAX)) {
		char brief[240];
		struct js *kept = js_copy(cause);
		text_utf8(brief, sizeof(brief), document_text(cause, "message"));
		js_set_text(kept, "message", brief);
		js_set_text(kept, "hint", "");
		js_push(p->open, kept);
		p->open_count += !told;
		js_set_u64(timer, "news", 0);
		event_add(p, told ? "worse" : "problem", cause);
	} else if (told && gone_ns >= delay_ns << u64_min(endings, DOUBLINGS_MAX)) {
		js_set_u64(timer, "endings", endings + 1);
		event_add(p, "resolved", told);
	} else if (told) {
		js_push_also(p->open, told);
	}
	js_set_text(timer, "cause", id);
	if (told || cause || (gone_ns < delay_ns << DOUBLINGS_MAX && js_length(p->timers) < TIMERS_MAX))
		js_push_also(p->timers, timer);
	js_free(timer);
}

static void queue_drop(struct js *outbox, size_t count)
{
	const struct js *queue = js_get(outbox, "queue");
	struct js *rest = js_array();
	for (size_t i = count; js_at(queue, i); i++)
		js_push_also(rest, js_at(queue, i));
	js_set(outbox, "queue", rest);
}

static bool is_too_large(const struct js *outbox)
{
	char *text = js_print(outbox, false);
	const size_t len_bytes = strlen(text), count = js_length(js_get(outbox, "queue"));
	free(text);
	return count > OUTBOX_QUEUE_MAX || (count > 1 && len_bytes > OUTBOX_MAX_BYTES);
}

struct js *outbox_plan(const struct js *outbox, struct js **timers, const struct outbox_look *look)
{
	assert(look->delay_ns);
	const struct js *open = js_get(outbox, "open"), *lists[] = {open, look->causes, *timers};
	struct plan p = {look,		 js_array(), js_array(), js_array(), document_u64(outbox, "serial"),
			 js_length(open)};
	char *own = mem_printf("channel/%s", look->channel);
	js_push_all(p.queue, js_get(outbox, "queue"));
	for (size_t l = 0; l < ARRAY_COUNT(lists); l++) {
		for (size_t i = 0; i < js_length(lists[l]); i++) {
			const char *id = document_text(js_at(lists[l], i), "cause");
			if (strcmp(id, own) != 0 && !document_element(p.timers, "cause", id))
				cause_step(&p, id, document_element(open, "cause", id),
					   document_element(*timers, "cause", id));
		}
	}
	free(own);
	js_free(*timers);
	*timers = p.timers;

	struct js *next = js_is_object(outbox) ? js_copy(outbox) : js_object();
	js_set(next, "open", p.open);
	js_set(next, "queue", p.queue);
	js_set_u64(next, "serial", p.serial);
	while (is_too_large(next)) {
		queue_drop(next, 1);
		js_set_u64(next, "dropped", document_u64(next, "dropped") + 1);
	}
	return next;
}

void outbox_delivered(struct js *outbox, const char *event_id)
{
	const struct js *queue = js_get(outbox, "queue");
	for (size_t i = 0; i < js_length(queue); i++) {
		if (document_is(js_at(queue, i), "id", event_id)) {
			queue_drop(outbox, i + 1);
			js_set_u64(outbox, "dropped", 0);
			js_set_text(outbox, "error", "");
			return;
		}
	}
}
