/* point_sender.c: see point_sender.h. */
#include "control/backup/point_sender.h"

#include "backup/parallel.h"
#include "control/backup/backup_history.h"
#include "control/backup/backup_impl.h"
#include "control/backup/backup_term.h"
#include "control/backup/point_revert.h"
#include "control/record/group_record.h"
#include "control/runner/paced_io.h"
#include "control/volume/point_snapshot.h"
#include "rt/pacer.h"

#include <stdio.h>

#define EXTENTS_BATCH	512u
#define READS_AT_ONCE	8u
#define LATE_INTERVALS	6u
#define LATE_MIN_MS	(5 * 60 * 1000u)
#define RECENT_MS	(30 * 60 * 1000u) /* twice that is one listing at any interval */
#define RECENT_EVERY_NS (5 * 60 * NS_PER_S)
#define BEATS_AGE_NS	(60 * NS_PER_S) /* so that all volumes of a node that starts find its last heartbeat */
#define TERM_EVERY_NS	(60 * NS_PER_S) /* at most, while a volume is written and its interval allows */
#define RIVAL_NS	(5 * TERM_EVERY_NS)

/* A snapshot that the chain passes through. */
struct stop {
	struct uuid id;
	struct point_position at;
	uint64_t taken_ms; /* by this volume's primary; `at` may have the time of another member's */
	uint64_t size_bytes;
	bool is_hidden;
};

struct step {
	struct backups *backups;
	struct point_sender *sender;
	struct volume_io io;
	struct stop *stops; /* oldest first */
	size_t count;
	const struct stop *from, *to;
	struct open_target *target; /* opened when it is first needed */
	bool has_asked_target, awaits_group;
	int volume_err;
	const struct point_revert *revert; /* set while `from` is the snapshot that the volume went back to */
};

/* ---- the clocks ---- */

static int64_t steady_ms(const struct backups *b)
{
	return (int64_t)(rt_now_ns(node_rt(b->node)) / NS_PER_MS);
}

/* A clock is known by what it adds to the monotonic one. */
static int64_t own_clock_ms(const struct backups *b)
{
	return (int64_t)(rt_wall_ns(node_rt(b->node)) / NS_PER_MS) - steady_ms(b);
}

static int64_t position_clock_ms(const struct point_sender *s)
{
	return (int64_t)s->at.wall_ms - s->at_steady_ms;
}

static bool clocks_differ(int64_t a_ms, int64_t b_ms)
{
	return llabs(a_ms - b_ms) > POINT_CLOCK_SLACK_MS;
}

bool point_sender_clock_has_stepped(struct backups *b, struct point_sender *s)
{
	if (!clocks_differ(own_clock_ms(b), s->clock_ms))
		return false;
	s->clock_ms = own_clock_ms(b);
	s->clock_ns = rt_now_ns(node_rt(b->node));
	return true;
}

/* By how much the clock that dated the next point differs from the position's. A snapshot may have waited since before a step, and a group's
 * has the time of another node. So a clock counts only if by it, that time lies between the position and now.
 * Where that leaves a doubt, *oldest_ms is the clock by which the point is oldest. */
static int64_t clock_step_ms(const struct step *t, uint64_t wall_ms, int64_t *oldest_ms)
{
	const struct point_sender *s = t->sender;
	const int64_t now_ms = steady_ms(t->backups), before_ms = position_clock_ms(s);
	const bool is_latest = t->to == &t->stops[t->count - 1];
	const int64_t clocks_ms[] = {is_latest ? own_clock_ms(t->backups) : before_ms, before_ms,
				     own_clock_ms(t->backups)};
	const int64_t seen_ms = (int64_t)t->to->taken_ms - own_clock_ms(t->backups);
	const bool was_seen = t->to != t->from && seen_ms >= s->at_steady_ms && seen_ms <= now_ms;
	int64_t clock_ms = (int64_t)wall_ms - (was_seen ? seen_ms : now_ms);
	*oldest_ms = INT64_MIN;
	for (size_t i = ARRAY_COUNT(clocks_ms); i-- > 0;) {
		const int64_t taken_ms = (int64_t)wall_ms - clocks_ms[i];
		if (taken_ms >= s->at_steady_ms - POINT_CLOCK_SLACK_MS &&
		    taken_ms <= now_ms + POINT_CLOCK_SLACK_MS) {
			clock_ms = clocks_ms[i];
			*oldest_ms = clock_ms > *oldest_ms || t->to == t->from ? clock_ms : *oldest_ms;
		}
	}
	if (*oldest_ms == INT64_MIN)
		*oldest_ms = was_seen || t->to == t->from ? clock_ms : (int64_t)wall_ms - s->at_steady_ms;
	return clocks_differ(clock_ms, before_ms) ? clock_ms - before_ms : 0;
}

static int64_t own_skew_ms(const struct step *t)
{
	return objects_skew_ms(node_rt(t->backups->node), objects_clock_ms(t->target->store));
}

static void current_set(const struct backups *b, struct point_sender *s, int64_t at_steady_ms)
{
	s->current_steady_ms = at_steady_ms;
	s->current_wall_ms = at_steady_ms + own_clock_ms(b);
	s->knows_current = true;
	s->earlier_lag_ms = 0;
}

/* ---- the senders ---- */

struct list *point_senders(struct backups *b)
{
	return &b->senders;
}

struct point_sender *point_sender_find(struct backups *b, const struct uuid *volume_id)
{
	struct point_sender *s;
	list_for_each (s, &b->senders, link)
		if (uuid_equal(&s->volume_id, volume_id))
			return s;
	return NULL;
}

struct point_sender *point_sender_to(struct backups *b, const struct uuid *volume_id, const char *target)
{
	struct point_sender *s = point_sender_find(b, volume_id);
	return s && strcmp(s->target, target) == 0 ? s : NULL;
}

struct point_sender *point_sender_add(struct backups *b, const struct uuid *volume_id, const char *target)
{
	struct point_sender *s = mem_zalloc(sizeof(*s));
	s->volume_id = *volume_id;
	s->clock_ms = own_clock_ms(b);
	s->clock_ns = rt_now_ns(node_rt(b->node));
	s->current_steady_ms = steady_ms(b);
	s->current_wall_ms = s->current_steady_ms + s->clock_ms;
	snprintf(s->target, sizeof(s->target), "%s", target);
	list_add_tail(&b->senders, &s->link);
	return s;
}

void point_sender_remove(struct backups *b, struct point_sender *s)
{
	assert(!s->is_running && !s->is_checking);
	point_beat_ask(b, s->target, true);
	list_del(&s->link);
	point_revert_free(s->revert);
	point_revert_free(s->next_revert);
	free(s);
}

uint64_t point_sender_lag_ms(struct backups *b, const struct point_sender *s, bool *is_late)
{
	/* The wall clock may be set back, and the monotonic one stands still while a machine is suspended. */
	const int64_t passed_ms = steady_ms(b) - s->current_steady_ms,
		      shown_ms = steady_ms(b) + own_clock_ms(b) - s->current_wall_ms;
	const uint64_t lag_ms =
		u64_max(passed_ms > 0 ? (uint64_t)passed_ms : 0, shown_ms > 0 ? (uint64_t)shown_ms : 0);
	/* A first backup may wait for others, and has conditions of its own. */
	*is_late = lag_ms > u64_max(LATE_INTERVALS * s->every_s * 1000, LATE_MIN_MS) &&
		   !(s->needs_backup && !s->err &&
		     backup_source_check(b, &s->volume_id, NULL, &(struct node_why){0}) != 0);
	return lag_ms + s->earlier_lag_ms;
}

uint64_t point_sender_news(struct backups *b, const struct point_sender *s)
{
	const struct document *last = last_document(b->node, &s->volume_id, s->target);
	return last ? last->revision : 0;
}

void point_senders_suspect(struct backups *b)
{
	document_for_each(d, node_facts(b->node), DOCUMENT_JOB)
	{
		const struct js *spec = js_get(d->value, "spec");
		const struct uuid id = document_uuid(spec, "source_volume_id");
		const bool has_failed = document_u64(spec, "point_count") &&
					document_is(d->value, "error", err_name(OXE_CORRUPT));
		struct point_sender *s = has_failed ? point_sender_find(b, &id) : NULL;
		if (s && d->revision > s->failed_restore_revision) {
			s->failed_restore_revision = d->revision;
			s->is_suspect = true;
		}
	}
}

/* ---- the target ---- */

struct shared_target {
	struct list link;
	struct open_target *open;
	uint64_t revision; /* of its record; 0: it is not to be used again */
	uint32_t users;
};

static struct shared_target *shared_find(struct backups *b, const char *name)
{
	struct shared_target *shared;
	const struct document *d = target_document(b, name);
	list_for_each (shared, &b->point_targets, link)
		if (d && shared->revision == d->revision && strcmp(shared->open->public.name, name) == 0)
			return shared;
	return nullptr;
}

struct open_target *point_target_kept(struct backups *b, const char *name)
{
	const struct shared_target *shared = shared_find(b, name);
	return shared ? shared->open : nullptr;
}

int point_target_borrow(struct backups *b, const char *name, struct open_target **out, struct node_why *why)
{
	struct shared_target *shared = shared_find(b, name);
	if (!shared) {
		const struct document *d = target_document(b, name);
		const uint64_t revision = d ? d->revision : 0;
		struct backup_target *opened;
		const int err = backup_target_open(b, name, NULL, &opened, why);
		if (err)
			return err;
		if ((shared = shared_find(b, name)))
			shared->revision = 0;
		shared = mem_alloc(sizeof(*shared));
		*shared = (struct shared_target){.open = container_of(opened, struct open_target, public),
						 .revision = revision};
		list_add_tail(&b->point_targets, &shared->link);
	}
	shared->users++;
	*out = shared->open;
	return 0;
}

void point_target_return(struct backups *b, struct open_target *t, bool has_failed)
{
	struct shared_target *shared, *next;
	list_for_each_safe (shared, next, &b->point_targets, link) {
		const struct document *d = target_document(b, shared->open->public.name);
		bool is_wanted = d && d->revision == shared->revision;
		if (shared->open == t) {
			shared->users--;
			is_wanted &= !has_failed;
		}
		shared->revision = is_wanted ? shared->revision : 0;
		if (!is_wanted && !shared->users) {
			list_del(&shared->link);
			target_leave(shared->open);
			free(shared);
		}
	}
}

static int target_borrow(struct step *t, struct node_why *why)
{
	t->has_asked_target = true;
	return t->target ? 0 : target_writable_check(t->backups, t->sender->target, why) ?: point_target_borrow(t->backups, t->sender->target, &t->target, why);
}

void point_senders_cancel(struct backups *b)
{
	struct shared_target *shared;
	list_for_each (shared, &b->point_targets, link)
		objects_cancel(shared->open->store);
}

void point_senders_free(struct backups *b)
{
	struct shared_target *shared, *next_shared;
	struct point_sender *s, *next;
	list_for_each_safe (s, next, &b->senders, link)
		point_sender_remove(b, s);
	list_for_each_safe (shared, next_shared, &b->point_targets, link) {
		target_leave(shared->open);
		free(shared);
	}
}

/* ---- the snapshots ---- */

uint64_t point_group_ms(const struct node *n, const struct point_sender *s, const struct uuid *snapshot_id)
{
	const struct fact_group *g =
		node_facts(n) ? facts_group_of_snapshot(node_facts(n), snapshot_id) : NULL;
	return g && *s->group && g->state != GROUP_DELETING &&
			       strncmp(g->name, s->group, strlen(s->group)) == 0
		       ? point_wall_ms(g->created_wall_ns)
		       : 0;
}

static bool stop_add(void *ctx, const struct node_snapshot *snapshot)
{
	struct step *t = ctx;
	const struct facts *facts = node_facts(t->backups->node);
	const struct snapshot_info *info = &snapshot->info;
	const struct fact_group *g = facts ? facts_group_of_snapshot(facts, &info->id) : NULL;
	char own_name[POOL_NAME_MAX + 1];
	const bool is_hidden = point_snapshot_name_is(info->name);
	const uint64_t group_ms = is_hidden ? point_snapshot_group_ms(info->name)
					    : point_group_ms(t->backups->node, t->sender, &info->id);
	t->awaits_group = group_ms && (!facts || (g && g->state != GROUP_READY)); /* it may yet fail */
	if (t->awaits_group)
		return false;
	own_snapshot_name(t->sender->target, &info->id, own_name);
	const bool is_of_backup = *t->sender->group
					  ? group_ms || uuid_equal(&info->id, &t->sender->hand_over_id)
					  : strcmp(own_name, info->name) == 0;
	const bool is_reverted_to = t->revert && uuid_equal(&info->id, &t->revert->snapshot_id);
	if (!is_hidden && !is_reverted_to && (!is_of_backup || point_revert_has_passed(t->revert, &info->id)))
		return true;
	t->stops = mem_realloc(t->stops, (t->count + 1) * sizeof(*t->stops));
	t->stops[t->count++] = (struct stop){.id = info->id,
					     .at = {snapshot_content_id(snapshot, t->sender->target),
						    u64_or(group_ms, point_wall_ms(info->created_wall_ns))},
					     .taken_ms = info->created_wall_ns / NS_PER_MS,
					     .size_bytes = info->size_bytes,
					     .is_hidden = is_hidden};
	return true;
}

static int stops_list(struct step *t, struct node_why *why)
{
	t->count = 0;
	t->from = t->to = NULL;
	const int err = point_snapshots_walk(&t->io, stop_add, t, why);
	for (size_t i = 0; i < t->count; i++)
		if (uuid_equal(&t->stops[i].id,
			       t->revert ? &t->revert->snapshot_id : &t->sender->snapshot_id))
			t->from = &t->stops[i];
	return err;
}

/* Those before `end`. */
static int hidden_delete(const struct step *t, const struct stop *end, struct node_why *why)
{
	int err = 0;
	for (const struct stop *stop = t->stops; !err && stop != end; stop++)
		if (stop->is_hidden)
			err = point_snapshot_delete(&t->io, &stop->id);
	return why_failed(why, err, "cannot delete a restore point's snapshot");
}

/* ---- finding the position ---- */

struct chain_end {
	const struct stop *stop; /* that has its content; NULL: none does, or the chain was ended */
	struct point point, newest;
	bool is_base;
};

static int chain_end_find(struct step *t, const struct point_position *base, struct chain_end *out,
			  struct node_why *why)
{
	struct objects_why said = {""};
	struct point_list chain = {};
	const int err = repo_beats_read(t->target->public.target, BEATS_AGE_NS, &said)
				?: repo_points_follow(t->target->public.target, &t->io.id, base, POINT_LATEST,
						      &chain, &said);
	*out = (struct chain_end){nullptr, point_chain_end(base, &chain), chain.newest, !chain.count};
	for (size_t i = 0; !err && !chain.is_ended && i < t->count; i++)
		if (point_tag(&t->stops[i].at.content_id) == out->point.to_tag)
			out->stop = &t->stops[i];
	point_list_free(&chain);
	return target_failed(t->target, err, &said, why);
}

static void position_take(struct step *t, const struct chain_end *end)
{
	struct point_sender *s = t->sender;
	t->from = end->stop;
	s->snapshot_id = t->from->id;
	s->at = (struct point_position){t->from->at.content_id, end->point.wall_ms, end->point.place};
	s->may_be_begun = true;
	s->idle_ms = s->seen_ms = 0;
	s->quiet_ms = end->point.until_ms;
	/* A new chain goes on above all earlier ones, whatever their clocks said. A point that was begun keeps its place. */
	const bool is_begun = end->newest.from_tag == end->point.to_tag;
	s->used_place = end->is_base && end->newest.place ? end->newest.place - is_begun : 0;
	/* A time in the future is by another clock, and tells no age. */
	const int64_t now_ms = steady_ms(t->backups), known_ms = (int64_t)point_until_ms(&end->point);
	int64_t then_ms = known_ms - own_clock_ms(t->backups);
	/* The target's clock shows a step since another process dated the point. One without heartbeats noted no skew. */
	if (!end->is_base && objects_clock_ms(t->target->store) &&
	    clocks_differ(end->point.skew_ms, own_skew_ms(t)) &&
	    repo_beat_next(t->target->public.target, &s->volume_id, &(size_t){}))
		then_ms += end->point.skew_ms - own_skew_ms(t);
	/* Nor does one by a clock that was behind the chain, if this one is not. That may have been a slow node's, so the rest counts as a step. */
	const int64_t behind_ms = (int64_t)(s->at.place - s->at.wall_ms);
	const bool may_be_slow = behind_ms > POINT_CLOCK_SLACK_MS && then_ms + behind_ms <= now_ms;
	s->at_steady_ms =
		(then_ms < now_ms && !may_be_slow ? then_ms : now_ms) - (known_ms - (int64_t)s->at.wall_ms);
	if (then_ms <= now_ms && (!s->knows_current || then_ms > s->current_steady_ms))
		current_set(t->backups, s, then_ms);
}

/* A point needs no lock, so nothing else would stop a cluster whose volume another has taken over. */
static int backups_read(struct step *t, struct backup_list *list, struct node_why *why)
{
	struct objects_why said = {""};
	struct term_loss loss;
	t->sender->term_due_ns = rt_now_ns(node_rt(t->backups->node)) + TERM_EVERY_NS;
	int err = target_borrow(t, why);
	if (!err)
		err = target_failed(t->target, target_list(t->target->public.target, &t->io.id, list, &said),
				    &said, why);
	if (!err)
		err = term_observe(&t->target->public, &t->io.id, list, why);
	if (!err && term_is_lost(t->backups->node, &t->io.id, &loss) &&
	    !strcmp(loss.target, t->sender->target))
		err = why_set(why, OXE_REVOKED, "another cluster has taken the volume over");
	return err;
}

/* Until a point leads on from the latest backup, the chain of the one before may have yet to reach it. A backup counts from its start. */
static int position_find(struct step *t, struct node_why *why)
{
	struct point_position bases[2] = {0}, at;
	struct backup_list list = {0};
	int err = t->count ? backups_read(t, &list, why) : 0;
	for (size_t i = 0; !err && i < list.count; i++) {
		list.backups[i].is_complete = true;
		if (backup_point_position(&list.backups[i], &at)) {
			bases[0] = bases[1];
			bases[1] = at;
		}
	}
	backup_list_free(&list);
	struct chain_end latest = {}, earlier = {};
	if (!err && bases[1].wall_ms)
		err = chain_end_find(t, &bases[1], &latest, why);
	if (!err && bases[0].wall_ms && latest.is_base)
		err = chain_end_find(t, &bases[0], &earlier, why);
	const bool is_behind = earlier.stop && (!latest.stop || earlier.stop <= latest.stop);
	if (!err && (is_behind || latest.stop))
		position_take(t, is_behind ? &earlier : &latest);
	t->sender->is_suspect |= is_behind && !latest.stop; /* the chain can no longer reach the last base */
	if (err && !t->sender->knows_current)
		t->sender->earlier_lag_ms =
			(uint64_t)llabs(t->sender->current_wall_ms - (int64_t)t->stops->at.wall_ms);
	if (err || !t->count)
		return err;
	/* The other members may have sent the points after the group's last backup, whose own may not have begun. */
	const struct stop *end = t->from ? t->from : t->stops + t->count;
	while (!t->from && *t->sender->group && end > t->stops && end[-1].is_hidden)
		end--;
	return hidden_delete(t, end, why);
}

/* ---- one point ---- */

static int volume_failed(struct step *t, int err)
{
	t->volume_err = t->volume_err ? t->volume_err : err;
	return err;
}

static int changes_list(void *ctx, uint64_t offset_bytes, struct point_range *ranges, size_t max,
			size_t *count, uint64_t *next_bytes)
{
	struct step *t = ctx;
	const struct point_range *undone = point_revert_range(t->revert, offset_bytes);
	*count = undone && undone->offset_bytes <= offset_bytes;
	if (*count) {
		*next_bytes = undone->offset_bytes + undone->len_bytes;
		*ranges = (struct point_range){offset_bytes, *next_bytes - offset_bytes};
		return 0;
	}
	struct vol_extent *extents = mem_alloc(EXTENTS_BATCH * sizeof(*extents));
	size_t found = 0;
	int err = point_snapshot_changes(&t->io, &t->to->id, &t->from->id, offset_bytes,
					 undone ? undone->offset_bytes : t->to->size_bytes, extents,
					 u64_min(max, EXTENTS_BATCH), &found, next_bytes);
	for (const struct vol_extent *e = extents; !err && e < extents + found; e++) {
		ranges[(*count)++] = (struct point_range){e->offset_bytes, e->len_bytes,
							  e->flags & (VOL_EXTENT_HOLE | VOL_EXTENT_ZERO)};
		err = e->flags & VOL_EXTENT_LOST ? OXE_IO : 0;
	}
	free(extents);
	return volume_failed(t, err);
}

struct part_reading {
	struct step *step;
	const struct point_part *part;
	size_t taken, taken_bytes; /* of its ranges, and of its data */
};

/* Reads the next ranges, as many as make one piece. So the last calls find none left. */
static int ranges_read(void *ctx, size_t index, struct objects_why *unused)
{
	struct part_reading *r = ctx;
	struct vol_extent extents[PACER_PIECE_BYTES / POINT_BLOCK_BYTES];
	uint8_t *data = r->part->data + r->taken_bytes;
	size_t count = 0;
	(void)index, (void)unused;
	for (uint64_t bytes = 0; r->taken < r->part->count; r->taken++) {
		const struct point_range *range = &r->part->ranges[r->taken];
		if (range->is_zero)
			continue;
		bytes += range->len_bytes;
		if (count && bytes > PACER_PIECE_BYTES)
			break;
		assert(count < ARRAY_COUNT(extents));
		extents[count++] = (struct vol_extent){.offset_bytes = range->offset_bytes,
						       .len_bytes = range->len_bytes};
		r->taken_bytes += range->len_bytes;
	}
	return count ? volume_failed(r->step,
				     paced_gather(&r->step->io, &r->step->to->id, data, extents, count))
		     : 0;
}

static int part_read(void *ctx, const struct point_part *part)
{
	((struct step *)ctx)->sender->unchecked_parts++;
	return parallel_run(part->count, READS_AT_ONCE, ranges_read, &(struct part_reading){ctx, part}, NULL);
}

/* A standby in another cluster can tell of damage only by its mark. The hourly check finds what is older, or what a failure here misses. */
static void recent_list(struct step *t, uint64_t now_ns)
{
	struct point_sender *s = t->sender;
	struct point_list chain = {0};
	if (s->recent->wall_ms && now_ns - s->listed_ns < RECENT_EVERY_NS)
		return;
	s->listed_ns = now_ns;
	const bool is_cut =
		s->recent->wall_ms && !uuid_equal(&s->recent->content_id, &s->at.content_id) &&
		repo_points_follow(t->target->public.target, &s->volume_id, s->recent, s->at.wall_ms, &chain,
				   NULL) == 0 &&
		(!chain.count || chain.points[chain.count - 1].to_tag != point_tag(&s->at.content_id));
	point_list_free(&chain);
	s->is_suspect |= is_cut;
	if (is_cut || !s->recent->wall_ms || s->at.wall_ms - s->recent[1].wall_ms > RECENT_MS) {
		s->recent[0] = is_cut || !s->recent->wall_ms ? s->at : s->recent[1];
		s->recent[1] = s->at;
	}
}

/* After a promotion, the points must be above its record, which is a base of its own time, and above what the replaced cluster sends until it
 * knows. Either may be by a clock that is ahead, and a reader would take the chain for cut. */
static uint64_t taken_place(struct step *t, uint64_t now_ns)
{
	struct point_sender *s = t->sender;
	struct point_list later = {};
	const uint64_t promoted_ms = history_promoted_ms(t->backups->node, &s->volume_id);
	if (promoted_ms != s->promoted_ms)
		s->rival_until_ns = now_ns + RIVAL_NS;
	s->promoted_ms = promoted_ms;
	/* A point that was begun keeps its place. */
	if (now_ns < s->rival_until_ns &&
	    repo_points_follow(t->target->public.target, &s->volume_id, &s->at, POINT_LATEST, &later,
			       nullptr) == 0 &&
	    later.newest.from_tag != point_tag(&s->at.content_id))
		s->used_place = u64_max(s->used_place, later.newest.place);
	point_list_free(&later);
	return promoted_ms ? promoted_ms + 1 : 0;
}

static int point_send(struct step *t, uint64_t wall_ms, struct node_why *why)
{
	struct point_sender *s = t->sender;
	struct objects_why said = {""};
	const uint64_t now_ns = rt_now_ns(node_rt(t->backups->node));
	int64_t clock_ms; /* that dated it. In doubt it is as old as it can be, or a standby's lag would be too small */
	struct point_step step = {.from_id = s->at.content_id,
				  .to_id = t->to->at.content_id,
				  .wall_ms = wall_ms,
				  .size_bytes = t->to->size_bytes,
				  .clock_step_ms = clock_step_ms(t, wall_ms, &clock_ms)};
	struct repo_control control = {0};
	struct backup_list list = {0};
	const bool reads_term = t->to != t->from && now_ns + s->every_s * NS_PER_S > s->term_due_ns;
	int err = reads_term ? backups_read(t, &list, why) : target_borrow(t, why);
	backup_list_free(&list);
	if (err)
		return err;
	recent_list(t, now_ns);
	step.place = u64_max(
		wall_ms, u64_max(point_place(&s->at), u64_max(s->used_place, taken_place(t, now_ns))) + 1);
	const int64_t target_ms = objects_clock_ms(t->target->store);
	step.skew_ms = !target_ms || !clocks_differ(clock_ms, own_clock_ms(t->backups)) ? own_skew_ms(t)
		       : clocks_differ(clock_ms, target_ms)				? target_ms - clock_ms
											: 0;
	err = repo_point_send(t->target->public.target, &s->volume_id, &step,
			      s->may_be_begun && t->to != t->from,
			      &(struct point_source){changes_list, part_read, t}, &control, &said);
	s->may_be_begun = err || (s->may_be_begun && t->to == t->from && t->to + 1 < t->stops + t->count);
	if (t->to == t->from) /* even after an error, it may have arrived */
		s->used_place = step.place;
	s->sent_bytes += control.progress.sent_bytes;
	s->sent_count += !err;
	if (err && t->volume_err)
		return why_failed(why, t->volume_err, "cannot read what has changed in the volume");
	if (err)
		return target_failed(t->target, err, &said, why);
	t->revert = NULL;
	s->snapshot_id = t->to->id;
	s->at_steady_ms = (int64_t)wall_ms - position_clock_ms(s) - step.clock_step_ms;
	s->at = (struct point_position){step.to_id, wall_ms, step.place};
	current_set(t->backups, s, s->at_steady_ms);
	/* The standby of an idle volume waits for the heartbeat. That of a busy one looks for points by itself. */
	point_beat_ask(t->backups, s->target, s->quiet_ms || t->to == t->from);
	s->idle_ms = t->to == t->from ? point_sender_idle_ms(s) : POINT_IDLE_MS;
	s->seen_ms = s->quiet_ms = 0;
	return 0;
}

static int step_take(struct step *t, struct node_why *why)
{
	struct point_sender *s = t->sender;
	struct node *n = t->backups->node;
	int err = volume_io_open(n, &s->volume_id, &t->io, why);
	if (!err && volume_io_is_marked(&t->io))
		err = why_set(why, OXE_BUSY, "the volume's content is being replaced");
	t->io.gives_way = true;
	if (!err && (err = point_volume_check(&t->io, s->err == OXE_NOSPC, why))) {
		s->needs_backup = false;
		(void)!point_snapshots_drop(n, &s->volume_id,
					    &(struct node_why){0}); /* again in the next step */
	}
	if (!err)
		err = stops_list(t, why);
	if (!err && !t->from && point_revert_covers(s->revert, &s->snapshot_id)) {
		t->revert = s->revert;
		err = stops_list(t, why);
	}
	if (!err && !t->from) {
		t->revert = NULL;
		err = position_find(t, why);
		s->needs_backup = !err && !t->from;
		if (!err && t->from)
			err = stops_list(t, why);
	}
	if (err || !t->from ||
	    (err = hidden_delete(t, t->from, why))) /* an earlier step may have failed to */
		return err;

	/* A backup's snapshot may be deleted at any time, so it is left even if nothing has changed. */
	if (t->from == &t->stops[t->count - 1] && !*s->group && !t->awaits_group) {
		bool has_changed = !t->from->is_hidden || t->io.size_bytes != t->from->size_bytes;
		const int64_t now_ms = steady_ms(t->backups);
		const uint64_t wall_ms = rt_wall_ns(node_rt(n)) / NS_PER_MS;
		const bool is_due = !s->idle_ms || now_ms >= s->at_steady_ms + (int64_t)s->idle_ms ||
				    clocks_differ(own_clock_ms(t->backups), position_clock_ms(s));
		if (is_due) /* an empty point needs the replicas' word */
			s->idle_memo = 0;
		if (!has_changed)
			err = point_snapshot_is_behind(&t->io, &t->from->id, &s->idle_memo, &has_changed);
		if (!err && rt_now_ns(node_rt(n)) < s->reverting_until_ns)
			return 0;
		s->is_taking = true;
		if (!err && has_changed)
			err = point_snapshot_take(&t->io);
		s->is_taking = false;
		if (err)
			return why_failed(why, volume_failed(t, err),
					  "cannot take a restore point's snapshot");
		if (!has_changed) {
			t->to = t->from;
			current_set(t->backups, s, now_ms);
			if (is_due)
				return point_send(t, wall_ms, why);
			s->seen_ms = wall_ms;
			s->seen_ns = rt_now_ns(node_rt(n));
			s->seen_history = t->io.history;
			point_beat_ask(t->backups, s->target, true);
			return 0;
		}
		err = stops_list(t, why);
	}
	while (!err && t->from && t->from + 1 < t->stops + t->count) {
		/* Otherwise the idle time would look like one in which changes could not be sent. */
		t->to = t->from;
		if (!t->revert && s->quiet_ms > s->at.wall_ms + POINT_IDLE_MS)
			err = point_send(t, s->quiet_ms, why);
		t->to = t->from + 1;
		err = err ?: point_send(t, t->to->at.wall_ms, why);
		if (!err && t->from->is_hidden)
			err = why_failed(why, point_snapshot_delete(&t->io, &t->from->id),
					 "cannot delete a restore point's snapshot");
		t->from = t->to;
	}
	return err;
}

int point_sender_check(struct backups *b, struct point_sender *s, struct node_why *why)
{
	const bool was_suspect = s->is_suspect;
	s->is_suspect = false;
	struct step t = {.backups = b, .sender = s};
	s->unchecked_parts = 0;
	int err = target_borrow(&t, why);
	if (!err)
		err = points_check(t.target, s, why);
	s->is_suspect |= err && was_suspect;
	point_target_return(b, t.target, err != 0);
	s->failed_checks = err ? s->failed_checks + 1 : 0;
	return err;
}

int point_sender_end(struct backups *b, struct point_sender *s)
{
	struct step t = {.backups = b, .sender = s, .io.id = s->volume_id};
	struct objects_why said = {""};
	struct backup_list list = {0};
	bool is_late;
	int err = backups_read(&t, &list, &s->why);
	backup_list_free(&list);
	if (!err)
		err = target_failed(
			t.target,
			repo_points_end(t.target->public.target, &s->volume_id, NULL, POINT_LATEST, &said),
			&said, &s->why);
	point_target_return(b, t.target, err != 0);
	point_sender_lag_ms(b, s, &is_late);
	return job_error_is_temporary(err) && !is_late ? err : 0;
}

void point_sender_step(struct backups *b, struct point_sender *s)
{
	struct step t = {.backups = b, .sender = s};
	struct node_why why = {0};
	if (s->next_revert || !point_revert_covers(s->revert, &s->snapshot_id)) {
		point_revert_free(s->revert);
		s->revert = s->next_revert;
		s->next_revert = NULL;
	}
	s->err = step_take(&t, &why);
	s->why = why;
	s->whole_steps += !s->err && !t.awaits_group;
	s->is_target_at_fault = s->err && t.has_asked_target && !t.volume_err;
	if (t.volume_err && point_revert_covers(s->next_revert, &s->snapshot_id))
		t.volume_err = 0; /* a revert has deleted the snapshots meanwhile */
	/* The snapshots are of another line since a revert, or cannot be read. Only a backup can go on from there. */
	if (t.volume_err == OXE_NOENT || t.volume_err == OXE_IO || t.volume_err == OXE_CORRUPT)
		s->needs_backup = point_snapshots_drop(b->node, &s->volume_id, &why) == 0 &&
				  point_volume_check(&t.io, false, &why) == 0;
	if (s->err)
		s->snapshot_id = t.volume_err ? (struct uuid){0} : s->snapshot_id;
	point_target_return(b, t.target, s->err && !t.volume_err);
	free(t.stops);
}
