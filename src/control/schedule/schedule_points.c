/* schedule_points.c: gives a sender of restore points to each volume here that a schedule with an interval covers, and calls its steps. */
#include "control/schedule/schedule_impl.h"

#include "base/log.h"
#include "control/backup/point_sender.h"
#include "control/group/group.h"

#include <stdio.h>

#define SENDERS_AT_ONCE                                                                                      \
	4u /* for each target, so that one that hangs holds up no other. Each needs up to 64 MiB */
#define SHRUNK_REST_NS	    (120 * NS_PER_S) /* between two runs for a group that has lost a member */
#define JOINED_REST_NS	    (2 * NS_PER_S)
#define BACKUP_RETRY_NS	    (30 * NS_PER_S)
#define BACKUP_RETRY_MAX_NS (3600 * NS_PER_S)
#define GROUP_OFFSET_S	    15u /* so that its points do not meet the group snapshots of whole minutes */
#define CHECK_EVERY_NS	    (3600 * NS_PER_S)
#define CHECK_EVERY_PARTS   50000u
#define CHECK_RETRY_NS	    (60 * NS_PER_S)
#define CHECK_REST_NS	    (5 * NS_PER_S)
#define REST_PER_POINT_NS   (20 * NS_PER_MS) /* so that checks cost a part of the requests that sending does */

static bool schedule_of_volume(struct node *n, const struct uuid *volume_id, struct schedule *out)
{
	struct scheduled_volume v;
	return scheduled_volume_here(n, volume_id, &v) && schedule_points_of(n, &v, out, nullptr);
}

bool schedule_points_are_wanted(struct node *n, const struct uuid *volume_id)
{
	struct schedule *s = mem_alloc(sizeof(*s));
	const bool is_wanted = schedule_of_volume(n, volume_id, s);
	free(s);
	return is_wanted;
}

/* Each member may ask, and one run serves them all. */
static void group_run_ask(struct schedules *ss, const struct schedule *s, struct point_sender *sender,
			  uint64_t rest_ns)
{
	struct schedule_clock clock = {0};
	struct schedule_status status;
	struct scheduled_volume v;
	schedule_clock_set(&clock, s, schedule_now_s(ss->node));
	if (!scheduled_volume_here(ss->node, &sender->volume_id, &v) ||
	    !schedule_status_get(ss, s, &clock, &v, &status) || status.health == SCHEDULE_QUEUED ||
	    status.health == SCHEDULE_RUNNING)
		return;
	struct schedule *stored = mem_alloc(sizeof(*stored));
	sender->err = schedule_request(ss, s->name, (int64_t)(rest_ns / NS_PER_S), stored, &sender->why);
	free(stored);
}

/* Only a run tells a target who is in the group. Until the next, a volume that has left would hold the others back at its last point. */
static bool group_has_shrunk(struct node *n, const struct schedule *s, const struct uuid *volume_id,
			     const struct scheduled_volume *all, size_t count)
{
	char name[POOL_NAME_MAX + 1];
	struct schedule_run run;
	schedule_run_load(n, s, volume_id, &run);
	const struct fact_group *g =
		facts_group_named(node_facts(n), schedule_item_name(s, run.good_slot_s, name));
	uint32_t staying = 0;
	for (const struct scheduled_volume *v = all; g && v < all + count; v++)
		for (uint32_t i = 0; i < g->count; i++)
			staying += uuid_equal(&g->members[i].volume_id, &v->id) &&
				   schedule_selected_ms(n, s, v) >= 0;
	return g && staying < g->count;
}

/* Likewise, one that has joined would be restored apart from the others. A slot's run or an earlier request serves it too. */
static bool has_joined(struct node *n, const struct schedule *s, const struct uuid *volume_id)
{
	struct scheduled_volume v;
	struct schedule_run run;
	if (!s->is_group || !scheduled_volume_here(n, volume_id, &v))
		return false;
	const int64_t selected_ms = schedule_selected_ms(n, s, &v);
	schedule_run_load(n, s, volume_id, &run);
	return selected_ms > s->request_ms && selected_ms >= run.slot_s * MS_PER_S;
}

/* It has joined while a run was being taken, or by a clock that is behind. */
static bool has_missed_its_first_run(struct node *n, const struct schedule *s, const struct uuid *volume_id)
{
	struct scheduled_volume v;
	struct schedule_run run;
	if (!s->is_group || !scheduled_volume_here(n, volume_id, &v))
		return false;
	schedule_run_load(n, s, volume_id, &run);
	return run.state == RUN_FAILED && run.good_slot_s < schedule_selected_ms(n, s, &v) / MS_PER_S;
}

/* The member with the lowest id takes them for all. */
static void group_point_take(struct schedules *ss, const struct schedule *s, struct point_sender *sender)
{
	char name[POOL_NAME_MAX + 1], ids[GROUP_MEMBERS_MAX][UUID_TEXT_LEN + 1];
	const char *refs[GROUP_MEMBERS_MAX];
	struct group_spec spec = {s->id, name, refs, .is_point = true};
	struct schedule *first = mem_alloc(sizeof(*first));
	size_t count;
	bool takes = true;
	struct scheduled_volume *all = scheduled_volumes(ss->node, false, &count);
	for (const struct scheduled_volume *v = all;
	     takes && v < all + count && spec.count < GROUP_MEMBERS_MAX; v++) {
		if (!schedule_points_cover(ss->node, s, v) ||
		    !schedule_points_of(ss->node, v, first, nullptr) || !uuid_equal(&first->id, &s->id))
			continue;
		takes = scheduled_volume_compare(v, &sender->volume_id) >= 0;
		refs[spec.count] = uuid_format(&v->id, ids[spec.count]);
		spec.count++;
	}
	const bool has_shrunk =
		takes && spec.count && group_has_shrunk(ss->node, s, &sender->volume_id, all, count);
	free(all);
	free(first);
	struct group_outcome *outcome = mem_alloc(sizeof(*outcome));
	struct node_why why = {0};
	point_snapshot_name(uuid_hash(&s->id), name);
	const bool has_failed = takes && (schedule_group_check(ss->node, s, &why) != 0 ||
					  group_create(ss->groups, &spec, outcome, &why) != 0);
	sender->group_why = has_failed ? why : (struct node_why){0};
	free(outcome);
	if (has_shrunk)
		group_run_ask(ss, s, sender, SHRUNK_REST_NS);
}

/* A chain begins at a backup, which need not wait for the schedule's next time. It counts as one of the schedule's. */
static void first_backup_ask(struct schedules *ss, const struct schedule *s, struct point_sender *sender)
{
	char volume[UUID_TEXT_LEN + 1], name[POOL_NAME_MAX + 1], origin[BACKUP_ORIGIN_SIZE];
	const uint64_t now_ns = rt_now_ns(node_rt(ss->node));
	const uint64_t wait_ns =
		u64_min(BACKUP_RETRY_NS << u64_min(sender->backups_asked, 10), BACKUP_RETRY_MAX_NS);
	const int64_t slot_s = schedule_now_s(ss->node);
	bool created;
	if ((sender->backups_asked && now_ns < sender->backup_asked_ns + wait_ns) ||
	    backup_source_check(ss->backups, &sender->volume_id, NULL, &(struct node_why){0}) != 0)
		return;
	sender->backups_asked++;
	sender->backup_asked_ns = now_ns;
	if (s->is_group)
		return group_run_ask(ss, s, sender, wait_ns);
	const struct backup_request request = {.id = schedule_item_id(s, &sender->volume_id, slot_s, 0),
					       .volume = uuid_format(&sender->volume_id, volume),
					       .name = schedule_item_name(s, slot_s, name),
					       .target = s->target,
					       .origin = schedule_origin(s, origin),
					       .returns_at_once = true,
					       .limit_bytes_per_s = s->bytes_per_s};
	sender->err = backup_create(ss->backups, &request, &created, &sender->why);
	sender->backup_why = sender->err ? sender->why : (struct node_why){0};
}

static void settings_take(struct schedules *ss, struct point_sender *sender, const struct schedule *s)
{
	if (sender->keep_s != s->keep_points_s) {
		sender->checked_revision = 0;
		duty_wake(&ss->point_checks);
	}
	sender->every_s = s->every_s;
	sender->keep_s = s->keep_points_s;
	snprintf(sender->group, sizeof(sender->group), "%s%s", s->is_group ? s->name : "",
		 s->is_group ? "-" : "");
}

static void sender_run(struct duty *d, struct point_sender *sender)
{
	struct schedules *ss = d->ctx;
	const struct uuid *volume_id = &sender->volume_id;
	struct schedule *s = mem_alloc(sizeof(*s));
	const bool is_wanted =
		schedule_of_volume(d->node, volume_id, s) && strcmp(s->target, sender->target) == 0;
	const uint64_t every_ns = (is_wanted && !s->is_group ? s->every_s : POINT_EVERY_MIN_S) * NS_PER_S;
	struct scheduled_volume v;
	/* While a clock repeats its times, points are taken between the whole seconds, so that each time still names one point. */
	const uint64_t wall_ns = rt_wall_ns(node_rt(d->node));
	const bool repeats = sender->at.place > wall_ns / NS_PER_MS + POINT_CLOCK_SLACK_MS;
	sender->due_ns =
		rt_now_ns(node_rt(d->node)) + every_ns - (wall_ns - repeats * NS_PER_S / 2) % every_ns;
	sender->is_running = true;
	if (is_wanted) {
		const uint64_t slot = ((uint64_t)schedule_now_s(d->node) + GROUP_OFFSET_S) / s->every_s;
		settings_take(ss, sender, s);
		if (s->is_group && sender->group_slot && sender->group_slot != slot)
			group_point_take(ss, s, sender);
		sender->group_slot = slot;
	}
	if (is_wanted)
		point_sender_step(ss->backups, sender);
	else if (!scheduled_volume_here(d->node, volume_id, &v))
		sender->err = 0; /* its new primary goes on */
	else if ((sender->err = point_snapshots_drop(d->node, volume_id, &sender->why)) == 0 &&
		 !schedule_points_are_wanted(d->node, volume_id))
		sender->err = point_sender_end(ss->backups, sender);
	if (is_wanted && has_joined(d->node, s, volume_id))
		group_run_ask(ss, s, sender, JOINED_REST_NS);
	else if (is_wanted && (sender->needs_backup || has_missed_its_first_run(d->node, s, volume_id)))
		first_backup_ask(ss, s, sender);
	else if (!sender->err && !sender->is_cut && !sender->failed_checks)
		sender->backups_asked = 0;
	sender->is_running = false;
	if (sender->awaited_steps || sender->is_suspect || sender->unchecked_parts >= CHECK_EVERY_PARTS)
		duty_wake(&ss->point_checks);
	sender->failed_steps = sender->err ? sender->failed_steps + 1 : 0;
	/* A move of the primary fails the step that it meets. */
	if (sender->failed_steps == 2 && !node_is_stopping(d->node))
		LOG_WARN("points.interrupted", sender->why.message, F_UUID("volume", volume_id),
			 F_STR("target", sender->target), F_ERR(sender->err));
	if (!is_wanted && !sender->err && !sender->is_checking)
		point_sender_remove(ss->backups, sender);
	free(s);
}

/* What is offered is a turn at a target. */
static struct uuid turn_id(const struct point_sender *s, uint64_t number)
{
	const uint64_t halves[2] = {hash_bytes(s->target, strlen(s->target)), number};
	struct uuid id;
	memcpy(&id, halves, sizeof(id));
	return id;
}

/* Runs the sender to that target that has waited longest, as long as one is due. */
static void turn_run(struct duty *d, const struct uuid *id)
{
	const struct schedules *ss = d->ctx;
	while (!node_is_stopping(d->node) && node_meta_is_usable(d->node)) {
		struct point_sender *s, *next = NULL;
		uint32_t running = 0;
		list_for_each (s, point_senders(ss->backups), link) {
			const struct uuid its = turn_id(s, 0);
			if (memcmp(&its, id, sizeof(uint64_t)) != 0)
				continue;
			running += s->is_running;
			next = !s->is_running && (!next || s->due_ns < next->due_ns) ? s : next;
		}
		if (running >= SENDERS_AT_ONCE || !next || next->due_ns > rt_now_ns(node_rt(d->node)))
			return;
		sender_run(d, next);
		duty_wake(d);
		fiber_yield();
	}
}

static void senders_find(struct duty *d)
{
	struct schedules *ss = d->ctx;
	struct schedule *s = mem_alloc(sizeof(*s)), *first = mem_alloc(sizeof(*first));
	struct scheduled_volume *volumes = NULL;
	struct point_sender *sender;
	size_t count = 0;
	document_for_each(record, node_facts(d->node), DOCUMENT_SCHEDULE)
	{
		if (!schedule_points_load(record, s) ||
		    target_writable_check(ss->backups, s->target, &(struct node_why){0}) != 0)
			continue;
		volumes = volumes ? volumes : scheduled_volumes(d->node, true, &count);
		for (size_t i = 0; i < count; i++)
			if (schedule_points_cover(d->node, s, &volumes[i]) &&
			    !point_sender_find(ss->backups, &volumes[i].id) &&
			    schedule_points_of(d->node, &volumes[i], first, nullptr))
				settings_take(ss,
					      point_sender_add(ss->backups, &volumes[i].id, first->target),
					      first);
	}
	/* New settings do not wait for the end of an old interval. */
	const uint64_t changes = u64_max(document_changes(node_facts(d->node), DOCUMENT_SCHEDULE),
					 document_changes(node_facts(d->node), DOCUMENT_LABELS));
	if (changes != ss->points_changes)
		list_for_each (sender, point_senders(ss->backups), link)
			if (schedule_of_volume(d->node, &sender->volume_id, s) &&
			    (s->every_s != sender->every_s || s->is_group != (*sender->group != 0)))
				sender->due_ns = 0;
	ss->points_changes = changes;
	free(volumes);
	free(first);
	free(s);
	const uint64_t now_ns = rt_now_ns(node_rt(d->node));
	list_for_each (sender, point_senders(ss->backups), link) {
		const struct uuid id = turn_id(sender, d->found_ns);
		/* The target is to learn of a step at once. And if the machine was suspended, its timers are late. */
		if (point_sender_clock_has_stepped(ss->backups, sender)) {
			sender->due_ns = sender->checked_ns = 0;
			duty_wake(&ss->point_checks);
		}
		if (sender->due_ns > now_ns)
			duty_due_in(d, sender->due_ns - now_ns);
		else if (!sender->is_running)
			duty_offer(d, &id, (int64_t)sender->due_ns);
	}
}

/* ---- checks: a duty of their own, because deleting a day of points must hold up no new one ---- */

static void check_run(struct duty *d, const struct uuid *volume_id)
{
	struct schedules *ss = d->ctx;
	struct point_sender *sender = point_sender_find(ss->backups, volume_id);
	struct node_why why;
	if (!sender)
		return;
	struct schedule *s = mem_alloc(sizeof(*s));
	sender->is_checking = true;
	sender->checked_revision = point_sender_news(ss->backups, sender);
	const int err = point_sender_check(ss->backups, sender, &why);
	sender->checked_ns = rt_now_ns(node_rt(d->node));
	if (sender->failed_checks == 1 && !sender->err && !node_is_stopping(d->node))
		LOG_WARN("points.check_failed", why.message, F_UUID("volume", volume_id),
			 F_STR("target", sender->target), F_ERR(err));
	/* Points expire only up to a backup, so rare backups would let them outgrow a listing. */
	const bool is_long = err == OXE_TOOBIG || (!err && !sender->awaited_steps &&
						   sender->window.later_objects > POINT_OBJECTS_PER_BACKUP);
	if ((sender->is_cut || is_long) &&
	    sender->checked_revision == point_sender_news(ss->backups, sender) &&
	    schedule_of_volume(d->node, volume_id, s))
		first_backup_ask(ss, s, sender);
	sender->is_checking = false;
	free(s);
}

static uint64_t check_wait_ns(const struct point_sender *s, uint64_t news)
{
	const uint64_t rest_ns = u64_min(s->window.point_count * REST_PER_POINT_NS, CHECK_EVERY_NS);
	if (s->failed_checks)
		return CHECK_RETRY_NS;
	if (s->is_suspect || s->unchecked_parts >= CHECK_EVERY_PARTS)
		return 0;
	if (s->awaited_steps)
		return s->whole_steps >= s->awaited_steps ? 0 : CHECK_EVERY_NS;
	if (news != s->checked_revision)
		return s->is_cut ? 0 : rest_ns;
	return s->is_cut ? u64_max(rest_ns, CHECK_RETRY_NS) : CHECK_EVERY_NS;
}

static void checks_find(struct duty *d)
{
	const struct schedules *ss = d->ctx;
	const struct point_sender *s;
	const uint64_t now_ns = rt_now_ns(node_rt(d->node));
	point_senders_suspect(ss->backups);
	list_for_each (s, point_senders(ss->backups), link) {
		const uint64_t news = point_sender_news(ss->backups, s);
		const uint64_t due_ns = s->checked_ns ? s->checked_ns + check_wait_ns(s, news) : 0;
		if (!news)
			continue; /* it has no backup yet */
		if (due_ns <= now_ns)
			duty_offer(d, &s->volume_id, (int64_t)due_ns);
		else
			duty_due_in(d, due_ns - now_ns);
	}
}

void schedule_points_start(struct schedules *ss)
{
	ss->points = (struct duty){"points",
				   ss,
				   senders_find,
				   turn_run,
				   .news = NEWS_PLACEMENT | NEWS_VOLUMES | NEWS_OF(DOCUMENT_LABELS) |
					   NEWS_OF(DOCUMENT_RESTORE) | NEWS_OF(DOCUMENT_JOB) |
					   NEWS_OF(DOCUMENT_TARGET),
				   .urgent_news = NEWS_OF(DOCUMENT_SCHEDULE),
				   .rest_ns = NS_PER_S,
				   .parallel = SENDERS_AT_ONCE * BACKUP_TARGETS_MAX};
	ss->point_checks = (struct duty){"point-checks",
					 ss,
					 checks_find,
					 check_run,
					 .news = NEWS_OF(DOCUMENT_LAST_BACKUP) | NEWS_OF(DOCUMENT_JOB),
					 .rest_ns = CHECK_REST_NS,
					 .parallel = 2};
	duty_start(ss->node, &ss->points);
	duty_start(ss->node, &ss->point_checks);
}
