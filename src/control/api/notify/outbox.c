/*
 * outbox.c: decides when a channel is told of a cause. See messages.h.
 *
 *     it is there, and began a delay ago             "problem". A gap shorter than the delay does not count
 *     it has weighed more than was told for a delay  "worse"
 *     it was told a day ago, or before a silence     "problem" again, as a reminder
 *     it has been gone for a delay                   "resolved". That wait doubles each time that the cause comes back soon
 *     a milder condition has taken its place         "resolved" in the same way, and "problem" for that one
 *
 * The delay is an upper bound, and the cluster needs some seconds to notice a fault. So bad news leaves a margin early.
 * During a silence the timers run, and nothing is told.
 */
#include "control/api/notify/messages.h"

#include <stdio.h>

#define DOUBLINGS_MAX 6u
#define TIMERS_MAX    2048u
#define MARGIN_MAX_NS (15 * NS_PER_S)
#define REMINDER_NS   (86400 * NS_PER_S)
#define BRIEF_BYTES   240u

struct plan {
	const struct outbox_look *look;
	struct js *open, *queue, *timers;
	uint64_t serial;
	size_t open_count; /* including those that have not been looked at yet */
};

/* 0: it has none. */
static uint64_t time_of(const struct js *o, const char *field)
{
	uint64_t wall_ns;
	return js_time(js_get(o, field), &wall_ns) ? wall_ns : 0;
}

/* The fields that all events have. `until_wall_ns` is now, or when the cause ended. */
static struct js *event_add(struct plan *p, const char *state, const struct js *cause, uint64_t since_wall_ns,
			    uint64_t until_wall_ns)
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
	js_set_text(e, "condition", document_text(cause, "name"));
	js_set_time(e, "since", since_wall_ns);
	if (since_wall_ns)
		js_set_u64(e, "duration_s",
			   (until_wall_ns - u64_min(since_wall_ns, until_wall_ns)) / NS_PER_S);
	js_push(p->queue, e);
	return e;
}

/* Queues the event, and keeps as little of the cause as its end needs. `seen_ns`: for how long it is known to have lasted. */
static void problem_tell(struct plan *p, const struct js *cause, const struct js *told, bool is_reminder,
			 uint64_t seen_ns)
{
	static const char *const fields[] = {"cause", "name", "severity", "node", "volume"};
	const uint64_t wall_ns = p->look->wall_ns;
	const uint64_t since_wall_ns = u64_or(u64_or(time_of(told, "since"), time_of(cause, "since")),
					      wall_ns - u64_min(seen_ns, wall_ns));
	struct js *e =
		event_add(p, told && !is_reminder ? "worse" : "problem", cause, since_wall_ns, wall_ns);
	char *manual = mem_printf("troubleshooting.md#%s", document_text(cause, "doc"));
	js_set_bool(e, "is_reminder", is_reminder);
	js_set_text(e, "impact", document_text(cause, "impact"));
	js_set_text(e, "also", document_text(cause, "also"));
	js_set_u64(e, "volume_count", document_u64(cause, "volume_count"));
	js_set_text(e, "command", document_text(cause, "command"));
	js_set_text(e, "manual", *document_text(cause, "doc") ? manual : "");
	if (js_is_object(js_get(cause, "stopped")))
		js_set_also(e, "stopped", js_get(cause, "stopped"));
	free(manual);

	struct js *kept = js_object();
	struct text brief = {0};
	for (size_t i = 0; i < ARRAY_COUNT(fields); i++)
		js_set_text(kept, fields[i], document_text(cause, fields[i]));
	line_add_shortened(&brief, document_text(cause, "message"), BRIEF_BYTES);
	js_set_text(kept, "message", text_get(&brief));
	js_set_u64(kept, "count", document_u64(cause, "count"));
	js_set_u64(kept, "weight", document_u64(cause, "weight"));
	js_set_time(kept, "since", since_wall_ns);
	js_set_time(kept, "told", wall_ns);
	js_push(p->open, kept);
	p->open_count += !told;
	text_free(&brief);
}

static void end_tell(struct plan *p, const struct js *told, uint64_t gone_ns)
{
	const uint64_t wall_ns = p->look->wall_ns, since_wall_ns = time_of(told, "since");
	struct js *e = event_add(p, "resolved", told, since_wall_ns, wall_ns - u64_min(gone_ns, wall_ns));
	struct text message = {0};
	text_printf(&message, "%s ended", *document_text(told, "name") ? document_text(told, "name") : "it");
	if (since_wall_ns) {
		text_add(&message, " after ");
		duration_add(&message, document_u64(e, "duration_s"));
	}
	text_printf(&message, ". It was reported as \"%s\"", document_text(told, "message"));
	js_set_text(e, "message", text_get(&message));
	text_free(&message);
}

/* The time at which it was told may be missing, and the clock may have been set back. The next day then counts from now. */
static void open_keep(struct plan *p, struct js *told)
{
	struct js *kept = js_is_object(told) ? js_copy(told) : js_object();
	if (!time_of(told, "told") || time_of(told, "told") > p->look->wall_ns + REMINDER_NS)
		js_set_time(kept, "told", p->look->wall_ns);
	js_push(p->open, kept);
}

static bool needs_reminder(const struct outbox_look *look, const struct js *told)
{
	const uint64_t told_wall_ns = time_of(told, "told");
	return told_wall_ns &&
	       (told_wall_ns + REMINDER_NS <= look->wall_ns || told_wall_ns < look->silence_end_wall_ns);
}

/* How long news must have been seen. The time since a new cause began counts too, but one that shows for a moment with an old date is a blip. */
static uint64_t wait_ns_of(const struct outbox_look *look, const struct js *cause, bool is_told,
			   uint64_t seen_ns)
{
	const uint64_t margin_ns = u64_min(look->delay_ns / 4, MARGIN_MAX_NS),
		       wait_ns = look->delay_ns - margin_ns;
	const uint64_t since_wall_ns = is_told ? 0 : time_of(cause, "since");
	const uint64_t age_ns = since_wall_ns ? look->wall_ns - u64_min(since_wall_ns, look->wall_ns) : 0;
	/* That is no blip, and the sender itself may be what crashes before any wait ends. */
	if (!is_told && document_is(cause, "name", "CrashesRepeat"))
		return 0;
	return wait_ns - u64_min(age_ns - u64_min(seen_ns, age_ns), wait_ns - margin_ns);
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

/* As when a node is back, but has crashed too often; or a pool is no longer full, but nearly. */
static bool is_replaced(const struct js *told, const struct js *cause)
{
	return cause && *document_text(told, "name") &&
	       !document_is(cause, "name", document_text(told, "name")) &&
	       !document_is(cause, "severity", document_text(told, "severity")) &&
	       document_u64(cause, "weight") < document_u64(told, "weight");
}

static void cause_step(struct plan *p, const char *id, struct js *told, const struct js *old_timer)
{
	const uint64_t now_ns = p->look->now_ns, delay_ns = p->look->delay_ns;
	const struct js *cause = document_element(p->look->causes, "cause", id);
	struct js *timer = old_timer ? js_copy(old_timer) : js_object();
	const uint64_t endings = document_u64(timer, "endings");
	const bool is_silent = p->look->wall_ns < p->look->silence_end_wall_ns;
	const bool is_wanted =
		cause && (!p->look->is_urgent_only || document_is(cause, "severity", "critical"));
	const bool is_news = is_wanted && document_u64(cause, "weight") > document_u64(told, "weight");
	const uint64_t gone_ns = timer_run(
		timer, "gone", cause ? is_replaced(told, cause) : !is_hidden(p->look, told), now_ns);
	const bool is_gap = !told && !cause && gone_ns < delay_ns && document_u64(timer, "news");
	const uint64_t news_ns = timer_run(timer, "news", is_news || is_gap, now_ns);
	const uint64_t wait_ns = wait_ns_of(p->look, cause, told, news_ns);

	if (is_news && news_ns < wait_ns && p->look->due_ns)
		*p->look->due_ns = u64_min(*p->look->due_ns, now_ns + wait_ns - news_ns);
	if (!is_silent && is_news && news_ns >= wait_ns && (told || p->open_count < OUTBOX_OPEN_MAX)) {
		js_set_u64(timer, "news", 0);
		problem_tell(p, cause, told, false, news_ns);
	} else if (!is_silent && is_wanted && !is_news && needs_reminder(p->look, told)) {
		problem_tell(p, cause, told, true, 0);
	} else if (!is_silent && told && gone_ns >= delay_ns << u64_min(endings, DOUBLINGS_MAX)) {
		js_set_u64(timer, "endings", endings + 1);
		end_tell(p, told, gone_ns);
		if (is_wanted)
			problem_tell(p, cause, NULL, false, gone_ns);
	} else if (told) {
		open_keep(p, told);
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
