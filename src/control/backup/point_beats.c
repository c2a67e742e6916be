/* point_beats.c: see point_beats.h. */
#include "control/backup/point_beats.h"

#include "base/log.h"
#include "control/backup/backup_impl.h"
#include "control/backup/point_sender.h"
#include "control/record/record.h"

#include <stdio.h>

constexpr uint64_t GATHER_NS = 300 * NS_PER_MS; /* for the other senders of that round */
constexpr uint64_t REST_NS = (POINT_EVERY_MIN_S - 1) * NS_PER_S;
constexpr uint64_t LAZY_NS = 60 * NS_PER_S;
constexpr uint64_t READ_EVERY_NS = POINT_EVERY_MIN_S * NS_PER_S;

struct beat_target {
	struct uuid id; /* for the runner */
	char name[POOL_NAME_MAX + 1];
	uint64_t store_due_ns, stored_ns, read_due_ns;
	int64_t clock_ms; /* as objects_clock_ms() */
	bool has_failed, is_followed;
};

struct point_beats {
	struct duty storing, reading;
	struct beat_target **targets;
	size_t count;
};

static struct beat_target *target_named(struct point_beats *beats, const char *name)
{
	for (size_t i = 0; i < beats->count; i++)
		if (strcmp(beats->targets[i]->name, name) == 0)
			return beats->targets[i];
	struct beat_target *t = mem_alloc(sizeof(*t));
	*t = (struct beat_target){.store_due_ns = UINT64_MAX};
	memcpy(&t->id, &beats->count, sizeof(beats->count));
	snprintf(t->name, sizeof(t->name), "%s", name);
	beats->targets = mem_realloc(beats->targets, (beats->count + 1) * sizeof(*beats->targets));
	return beats->targets[beats->count++] = t;
}

static struct beat_target *target_offered(const struct backups *b, const struct uuid *id)
{
	size_t index;
	memcpy(&index, id, sizeof(index));
	return b->beats->targets[index];
}

static void target_offer(struct duty *d, const struct beat_target *t, uint64_t due_ns)
{
	const uint64_t now_ns = rt_now_ns(node_rt(d->node));
	if (due_ns <= now_ns)
		duty_offer(d, &t->id, 0);
	else if (due_ns != UINT64_MAX)
		duty_due_in(d, due_ns - now_ns);
}

/* ---- this node's ---- */

void point_beat_ask(struct backups *b, const char *target, bool is_urgent)
{
	struct beat_target *t = target_named(b->beats, target);
	const uint64_t now_ns = rt_now_ns(node_rt(b->node));
	t->store_due_ns = u64_min(
		t->store_due_ns, u64_max(now_ns + GATHER_NS, t->stored_ns + (is_urgent ? REST_NS : LAZY_NS)));
	duty_wake(&b->beats->storing);
}

static void storing_find(struct duty *d)
{
	const struct backups *b = d->ctx;
	for (size_t i = 0; i < b->beats->count; i++)
		target_offer(d, b->beats->targets[i], b->beats->targets[i]->store_due_ns);
}

/* A sender has seen no change in its engine. That proves nothing until the metastore has shown, later, that no other engine had begun. */
static struct point_beat *beats_prove(struct backups *b, const char *target, size_t *count)
{
	struct point_sender *s;
	const uint64_t asked_ns = rt_now_ns(node_rt(b->node));
	const bool is_current = node_facts_are_current(b->node) && node_facts(b->node);
	size_t most = 1;
	list_for_each (s, &b->senders, link)
		most++;
	struct point_beat *beats = mem_alloc(most * sizeof(*beats));
	*count = 0;
	list_for_each (s, &b->senders, link) {
		if (!s->idle_ms || strcmp(s->target, target) != 0)
			continue;
		if (is_current && s->seen_ms && s->seen_ns < asked_ns &&
		    point_volume_is_own(b->node, &s->volume_id, s->seen_history))
			s->quiet_ms = s->seen_ms;
		beats[(*count)++] = (struct point_beat){
			s->volume_id, s->at.place, point_tag(&s->at.content_id), s->quiet_ms, s->every_s};
	}
	return beats;
}

static void storing_run(struct duty *d, const struct uuid *id)
{
	struct backups *b = d->ctx;
	struct beat_target *t = target_offered(b, id);
	struct open_target *open = nullptr;
	struct objects_why said = {""};
	struct node_why why;
	t->store_due_ns = UINT64_MAX;
	t->stored_ns = rt_now_ns(node_rt(d->node));
	if (target_writable_check(b, t->name, &why) != 0)
		return;
	size_t count;
	struct point_beat *beats = beats_prove(b, t->name, &count);
	int err = point_target_borrow(b, t->name, &open, &why);
	if (!err)
		err = target_failed(
			open, repo_beats_put(open->public.target, node_id(d->node), beats, count, &said),
			&said, &why);
	point_target_return(b, open, err != 0);
	free(beats);
	if (err && !t->has_failed && !node_is_stopping(d->node))
		LOG_WARN("points.heartbeat_failed", why.message, F_STR("target", t->name), F_ERR(err));
	t->has_failed = err != 0;
	if (err)
		point_beat_ask(b, t->name, false);
}

/* ---- the other site's ---- */

static void reading_find(struct duty *d)
{
	const struct backups *b = d->ctx;
	for (size_t i = 0; i < b->beats->count; i++)
		b->beats->targets[i]->is_followed = false;
	document_for_each(job, node_facts(d->node), DOCUMENT_JOB)
	{
		const struct js *checkpoint = js_get(job->value, "checkpoint");
		if (document_is(job->value, "kind", "standby") && *document_text(checkpoint, "point") &&
		    !js_true(js_get(checkpoint, "points_have_ended")) &&
		    !document_u64(job->value, "ended_wall_ns"))
			target_named(b->beats, document_text(job->value, "target"))->is_followed = true;
	}
	for (size_t i = 0; i < b->beats->count; i++)
		if (b->beats->targets[i]->is_followed)
			target_offer(d, b->beats->targets[i], b->beats->targets[i]->read_due_ns);
}

/* The standbys report a target that fails. */
static void reading_run(struct duty *d, const struct uuid *id)
{
	struct backups *b = d->ctx;
	struct beat_target *t = target_offered(b, id);
	struct open_target *open = nullptr;
	t->read_due_ns = rt_now_ns(node_rt(d->node)) + READ_EVERY_NS;
	duty_due_in(d, READ_EVERY_NS);
	const int err = point_target_borrow(b, t->name, &open, &(struct node_why){})
				?: repo_beats_read(open->public.target, 0, nullptr);
	if (!err)
		point_clock_note(b, &open->public);
	point_target_return(b, open, err != 0);
}

struct point_beat point_beat_heard(struct backups *b, const char *target, const struct uuid *volume_id,
				   const struct point_position *at)
{
	const struct open_target *t = point_target_kept(b, target);
	const struct point_beat *beat;
	struct point_beat last = {};
	for (size_t cursor = 0; t && (beat = repo_beat_next(t->public.target, volume_id, &cursor));)
		last = beat->place > last.place ? *beat : last;
	last.until_ms = t ? repo_beat_until_ms(t->public.target, volume_id, at) : 0;
	return last;
}

void point_clock_note(struct backups *b, const struct backup_target *t)
{
	target_named(b->beats, t->name)->clock_ms = objects_clock_ms(t->target->store);
}

int64_t point_clock_skew_ms(struct backups *b, const char *target, int64_t otherwise_ms)
{
	const int64_t clock_ms = b->beats ? target_named(b->beats, target)->clock_ms : 0;
	return clock_ms ? objects_skew_ms(node_rt(b->node), clock_ms) : otherwise_ms;
}

static void requests_cancel(struct duty *d)
{
	point_senders_cancel(d->ctx);
}

void point_beats_start(struct backups *b)
{
	b->beats = mem_alloc(sizeof(*b->beats));
	*b->beats = (struct point_beats){
		{"heartbeat", b, storing_find, storing_run, requests_cancel, .parallel = BACKUP_TARGETS_MAX},
		{"heartbeats-read", b, reading_find, reading_run, .news = NEWS_OF(DOCUMENT_JOB),
		 .rest_ns = READ_EVERY_NS, .parallel = BACKUP_TARGETS_MAX}};
	duty_start(b->node, &b->beats->storing);
	duty_start(b->node, &b->beats->reading);
}

void point_beats_free(struct backups *b)
{
	if (!b->beats)
		return;
	for (size_t i = 0; i < b->beats->count; i++)
		free(b->beats->targets[i]);
	free(b->beats->targets);
	free(b->beats);
}
