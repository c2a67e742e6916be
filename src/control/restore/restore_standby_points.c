/*
 * restore_standby_points.c: a standby follows the restore points between its source's backups.
 *
 * Points are written into the head while the marker names no source, and then kept as a snapshot, like a backup. So whatever interrupts a
 * replay, the latest snapshot is a whole point. While the chain holds, the standby passes backups without reading them.
 */
#include "control/restore/restore_standby.h"

#include "control/backup/backup_settings.h"
#include "control/backup/backup_term.h"
#include "control/backup/point_sender.h"

#define LOOK_MAX_NS  (15 * NS_PER_S) /* between two listings, until the volume counts as idle */
#define LOOK_SOON_NS (2 * NS_PER_S)
#define GAP_MAX_MS   3600000u /* the longest interval of a schedule */
#define IDLE_NS	     (POINT_IDLE_MS * NS_PER_MS)
#define KEEP_NS	     (10 * NS_PER_S)	       /* of a long replay, no more is lost to an interruption */
#define LINK_WAIT_NS (IDLE_NS + 60 * NS_PER_S) /* for the chain to reach a backup */

static uint64_t now_ns(const struct standby *s)
{
	return rt_now_ns(node_rt(s->io.node));
}

static bool chain_has(const struct point_position *from, const struct point_list *chain,
		      const struct point_position *at)
{
	bool has_it = uuid_equal(&from->content_id, &at->content_id);
	for (size_t i = 0; i < chain->count; i++)
		has_it |= chain->points[i].to_tag == point_tag(&at->content_id);
	return has_it;
}

static int target_failed(struct standby *s, int err, const struct objects_why *cause, struct node_why *why)
{
	s->is_target_at_fault = err != 0;
	return restore_target_failed(s->run, err, cause, why);
}

static int chain_list(struct standby *s, const struct point_position *from, uint64_t until_ms,
		      struct point_list *out, struct node_why *why)
{
	struct objects_why cause = {""};
	return target_failed(
		s, repo_points_follow(s->target->target, &s->source_id, from, until_ms, out, &cause), &cause,
		why);
}

static void backup_pass(struct standby *s, const struct backup_info *b)
{
	s->passed = (struct standby_snapshot){
		.id = s->applied.id,
		.backup = incarnation_of_ms(b->id, incarnation_ms(INCARNATION_OF(b))),
		.sequence = b->sequence};
}

void standby_position_find(struct standby *s, const struct backup_list *list)
{
	struct point_position at = {0};
	if (s->applied.is_point)
		at = (struct point_position){s->applied.backup.id, incarnation_ms(s->applied.backup)};
	/* Nothing was written after a hand-over, and a promotion has to see that it has that backup. */
	for (size_t i = 0; list && i < list->count; i++) {
		const struct backup_info *b = &list->backups[i];
		if (incarnation_equal(INCARNATION_OF(b), s->applied.backup) && !backup_is_handed_over(b) &&
		    backup_point_position(b, &at))
			backup_pass(s, b);
	}
	if (at.wall_ms && s->at.wall_ms && uuid_equal(&at.content_id, &s->at.content_id))
		return; /* empty points may have followed */
	s->at = at;
	const bool is_recent = at.wall_ms * NS_PER_MS + IDLE_NS > rt_wall_ns(node_rt(s->io.node));
	s->changed_ns = is_recent ? now_ns(s) : 0;
	s->unlinked_ns = 0;
}

/* ---- replaying ---- */

struct replay {
	struct standby *standby;
	uint64_t keep_ns;
};

static int point_keep(struct standby *s, const struct point_position *at, struct node_why *why)
{
	const int err = standby_head_keep(
		s,
		&(struct standby_snapshot){.backup = incarnation_of_ms(at->content_id, at->wall_ms),
					   .is_point = true},
		why);
	if (!err)
		s->at = *at;
	return err;
}

static int point_reached(void *ctx, const struct point_position *at, struct node_why *why)
{
	struct replay *r = ctx;
	struct standby *s = r->standby;
	if (now_ns(s) < r->keep_ns)
		return 0;
	int err = point_keep(s, at, why);
	if (!err)
		err = standby_advanced(s, why);
	r->keep_ns = now_ns(s) + KEEP_NS;
	return err;
}

/* With a turn, onto a head that has the content *at. Unless it `goes_forward`, nothing is kept before the end. */
static int head_replay(struct standby *s, const struct point_list *chain, struct point_position *at,
		       bool goes_forward, struct node_why *why)
{
	struct replay replay = {s, goes_forward ? now_ns(s) + KEEP_NS : UINT64_MAX};
	const struct restore_points points = {
		s->target->target,
		s->source_id,
		chain,
		point_reached,
		&replay,
		.marks_damage = backup_target_takes_marks(s->io.node, s->target_name)};
	int err = volume_io_mark(&s->io, INCOMPLETE_STANDBY, &(struct uuid){0}, why);
	if (!err)
		err = restore_points_apply(s->run, &s->io, &points, at, &s->is_target_at_fault, why);
	if (!err)
		err = point_keep(s, at, why);
	const struct uuid applied_id = incarnation_fold(s->applied.backup);
	return err ? err : volume_io_mark(&s->io, INCOMPLETE_STANDBY, &applied_id, why);
}

/* `chain` begins at s->at. If one of its points is damaged, this applies those before it, and shortens the chain. */
static int chain_apply(struct standby *s, struct point_list *chain, struct node_why *why)
{
	const struct point end = point_chain_end(&s->at, chain);
	struct point_position at = s->at;
	standby_skew_note(s, end.wall_ms, end.skew_ms);
	if (end.to_tag == point_tag(&at.content_id)) {
		s->at = (struct point_position){at.content_id, end.wall_ms, end.place};
		return 0;
	}
	int err = job_turn_brief(s->run, why);
	if (!err)
		err = standby_head_discard(s, why);
	if (!err)
		err = head_replay(s, chain, &at, true, why);
	if (err && s->is_target_at_fault && !job_error_is_temporary(err) &&
	    point_place(&at) > point_place(&s->at)) {
		struct node_why ignored;
		while (chain->points[chain->count - 1].place > at.place)
			chain->count--;
		at = s->at;
		if (standby_head_discard(s, &ignored) == 0 && head_replay(s, chain, &at, true, &ignored) == 0)
			(void)!standby_advanced(s, &ignored);
		s->is_target_at_fault = true;
	}
	job_turn_end(s->run);
	return err;
}

/* ---- following ---- */

struct point_beat standby_beat(const struct standby *s)
{
	return point_beat_heard(s->restores->backups, s->target_name, &s->source_id, &s->at);
}

int standby_points_follow(struct standby *s, struct node_why *why)
{
	struct point_list chain;
	if (!s->at.wall_ms)
		return 0;
	s->looked_ns = now_ns(s);
	const struct point_beat beat = standby_beat(s);
	s->heard_place = beat.place;
	int err = chain_list(s, &s->at, POINT_LATEST, &chain, why);
	const struct point end = point_chain_end(&s->at, &chain);
	s->points_have_ended = err ? s->points_have_ended : chain.is_ended;
	s->may_be_cut =
		chain.may_be_cut || (!chain.is_ended && beat.place > u64_max(end.place, chain.newest.place));
	if (!err && end.to_tag != point_tag(&s->at.content_id))
		s->changed_ns = s->looked_ns;
	const size_t listed_count = chain.count;
	chain.count =
		standby_group_points_limit(s->restores, job_of(s->run), s->group, s->at.wall_ms, &chain);
	chain.count = !chain.count && s->has_own_points ? listed_count : chain.count;
	s->held_back_count = chain.count < listed_count ? s->held_back_count + 1 : 0;
	if (!err && chain.count) {
		const struct point *last = &chain.points[chain.count - 1];
		const int64_t gap_ms =
			(int64_t)(last->wall_ms - (chain.count > 1 ? last[-1].wall_ms : s->at.wall_ms)) -
			last->clock_step_ms;
		s->gap_ms = u64_or(beat.every_s * 1000, gap_ms > 0 ? (uint64_t)gap_ms : s->gap_ms);
		s->unlinked_ns = 0;
		err = chain_apply(s, &chain, why);
		if (!err)
			err = standby_advanced(s, why);
	}
	point_list_free(&chain);
	return err;
}

/* Each look after a point comes a little early, until one finds nothing. So they stay just behind the sender, whatever the clocks say. */
uint64_t standby_points_due_ns(const struct standby *s)
{
	const uint64_t quiet_ns = u64_max(s->looked_ns, s->changed_ns) - s->changed_ns;
	const uint64_t early_ns = u64_max(s->gap_ms * NS_PER_MS, POINT_EVERY_MIN_S * NS_PER_S) / 32 * 31;
	if (!s->at.wall_ms || !s->changed_ns || quiet_ns > IDLE_NS)
		return UINT64_MAX;
	/* The rest of its group is usually only seconds behind. */
	const uint64_t wait_ns = s->held_back_count	       ? s->held_back_count * LOOK_SOON_NS
				 : quiet_ns < early_ns	       ? early_ns - quiet_ns
				 : quiet_ns < early_ns / 4 * 5 ? u64_max(early_ns / 10, LOOK_SOON_NS)
							       : quiet_ns / 4;
	return s->looked_ns + u64_min(wait_ns, LOOK_MAX_NS);
}

/* A standby whose backup is in no chain moves to one that has gone beyond that. */
static int chain_join(struct standby *s, const struct backup_list *list, const struct backup_info *own,
		      struct node_why *why)
{
	struct objects_why cause = {""};
	const struct backup_info *base = NULL;
	struct point_list chain;
	const int err = repo_point_find(s->target->target, list, POINT_LATEST, &base, &chain, &cause);
	const uint64_t wall_ms = !err && chain.count ? chain.points[chain.count - 1].wall_ms : 0;
	point_list_free(&chain);
	if (wall_ms > point_wall_ms(own->created_wall_ns) &&
	    term_of_backup(base).number == term_of_backup(own).number)
		return standby_point_seek(s, list, wall_ms, true, why);
	return target_failed(s, err == OXE_RANGE ? 0 : err, &cause, why);
}

int standby_points_look(struct standby *s, const struct backup_list *list, const struct backup_info **due,
			struct node_why *why)
{
	const struct backup_info *latest = standby_backup_due(list, &(struct standby_snapshot){0}, NULL);
	struct point_list beyond = {0};
	struct point_position base = {0};
	int err = 0;
	*due = NULL;
	standby_position_find(s, list);
	s->awaits_chain = false;
	for (const struct backup_info *b = list->backups; b < list->backups + list->count; b++)
		if (*b->schedule && !backup_is_of_move(b) &&
		    backup_point_position(b, &(struct point_position){}))
			s->has_own_points = !backup_option_get(b, BACKUP_OPTION_GROUP, (char[16]){}, 16);
	if (latest && backup_is_of_move(latest) &&
	    latest->created_wall_ns + IDLE_NS > rt_wall_ns(node_rt(s->io.node)))
		for (size_t i = 0; i < list->count; i++)
			s->awaits_chain |=
				backup_point_position(&list->backups[i], &(struct point_position){0});
	if (!latest || uuid_is_nil(&s->applied.id))
		return 0;
	if (!s->at.wall_ms)
		return incarnation_equal(INCARNATION_OF(latest), s->applied.backup) &&
				       !backup_is_handed_over(latest)
			       ? chain_join(s, list, latest, why)
			       : 0;

	/* The sender makes the points after a backup only once it has given up those before it, or sent them. So those are listed first. */
	const bool is_new = latest->sequence > s->passed.sequence;
	if (is_new && backup_point_position(latest, &base))
		err = chain_list(s, &base, POINT_LATEST, &beyond, why);
	const uint64_t before_ms = s->at.wall_ms;
	const struct point_beat beat = standby_beat(s);
	const bool is_idle = beat.until_ms > s->status.data_ms && beat.place == point_place(&s->at);
	if (!err && (is_new || !is_idle))
		err = standby_points_follow(s, why);
	const bool is_stuck = err ? s->is_target_at_fault && !job_error_is_temporary(err)
				  : s->at.wall_ms == before_ms && s->changed_ns != s->looked_ns;
	struct point own = {s->at.wall_ms};
	bool is_later = latest->created_wall_ns / NS_PER_MS >= own.wall_ms;
	for (const struct backup_info *b = list->backups; b < latest; b++)
		is_later |= uuid_equal(&b->id, &s->passed.backup.id) &&
			    backup_outdates_chain(latest, b,
						  &(struct point_list){.points = &own,
								       .count = 1,
								       .is_ended = s->points_have_ended});
	if (backup_is_handed_over(latest)) {
		*due = latest;
	} else if (is_new && base.wall_ms && chain_has(&base, &beyond, &s->at)) {
		backup_pass(s, latest);
	} else if (is_new && is_stuck) {
		s->unlinked_ns = u64_or(s->unlinked_ns, now_ns(s));
		const uint64_t wait_ns =
			u64_max(LINK_WAIT_NS, u64_min(s->gap_ms, GAP_MAX_MS) * NS_PER_MS * 11 / 10);
		const bool is_over =
			!base.wall_ms && latest->created_wall_ns > s->at.wall_ms * NS_PER_MS + wait_ns;
		/* Each look may come just after a backup, before the first point on it. */
		const bool has_gone_on =
			beyond.count ||
			(base.wall_ms && (s->points_have_ended || beat.place > point_place(&s->at)));
		*due = has_gone_on || (is_later && (err || is_over || now_ns(s) >= s->unlinked_ns + wait_ns))
			       ? latest
			       : NULL;
	}
	point_list_free(&beyond);
	return err;
}

/* ---- going to a certain point ---- */

/* Applies the points up to `goal`, if they lead there. */
static int chain_reach(struct standby *s, uint64_t goal_tag, uint64_t goal_ms, bool *is_there,
		       struct node_why *why)
{
	struct point_list chain = {0};
	int err = s->at.wall_ms && s->at.wall_ms != goal_ms ? chain_list(s, &s->at, goal_ms, &chain, why) : 0;
	*is_there = !err && s->at.wall_ms && point_chain_end(&s->at, &chain).to_tag == goal_tag;
	if (*is_there)
		err = chain_apply(s, &chain, why);
	point_list_free(&chain);
	return err;
}

int standby_points_reach(struct standby *s, const struct backup_info *backup, bool *is_there,
			 struct node_why *why)
{
	struct point_position goal;
	struct point_list beyond = {0};
	*is_there = false;
	if (!s->applied.is_point || !backup_point_position(backup, &goal))
		return 0;
	int err = chain_reach(s, point_tag(&goal.content_id), goal.wall_ms, is_there, why);
	if (!err && !*is_there &&
	    backup_is_handed_over(backup)) { /* F2: the points after it change nothing */
		err = chain_list(s, &goal, s->at.wall_ms, &beyond, why);
		*is_there = chain_has(&goal, &beyond, &s->at);
	}
	point_list_free(&beyond);
	*is_there &= !err;
	return s->is_target_at_fault && !job_error_is_temporary(err)
		       ? 0
		       : err; /* the backup itself may be whole */
}

int standby_point_seek(struct standby *s, const struct backup_list *list, uint64_t wall_ms, bool rewrites,
		       struct node_why *why)
{
	struct objects_why cause = {""};
	const struct backup_info *base = NULL;
	struct point_position at = {0};
	struct point_list chain;
	bool is_there = false;
	standby_position_find(s, list);
	int err = target_failed(s, repo_point_find(s->target->target, list, wall_ms, &base, &chain, &cause),
				&cause, why);
	const struct point end =
		!err && backup_point_position(base, &at) ? point_chain_end(&at, &chain) : (struct point){0};
	standby_skew_note(s, end.wall_ms, end.skew_ms);
	if (!err && !rewrites)
		err = chain_reach(s, end.to_tag, wall_ms, &is_there, why);
	if (!err && !is_there && (err = job_turn(s->run, why)) == 0) {
		err = standby_head_fill(s, base, rewrites, why);
		if (!err)
			err = head_replay(s, &chain, &at, false, why);
		job_turn_end(s->run);
	}
	if (!err) {
		s->at.wall_ms = end.wall_ms;
		s->at.place = end.place;
		backup_pass(s, base);
		err = standby_advanced(s, why);
	}
	point_list_free(&chain);
	return err;
}
