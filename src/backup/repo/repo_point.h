/*
 * repo_point.h: restore points in a target: send one, find the way from a backup to a moment, replay it, verify and delete points.
 *
 * Points lie beside backups, and change no backup, pack or log (P2). Each names the content that it applies to, so the chain is found from the
 * listing alone, and no writer needs a lock.
 *
 * P7: a time only labels a point. Along a chain it falls where a clock was set back, so never compare two times to learn which data is newer.
 * Compare the points' places or their indexes in a chain, and for backups ask backup_age_compare() and backup_outdates_chain(). Every call that
 * takes a time selects the very point that has it, if one does. The members of a group give each of their points one time, but not one place.
 *
 * Threading, repeating and errors are as in repo.h. A call needs up to about 80 MiB.
 */
#ifndef OXBOW_BACKUP_REPO_REPO_POINT_H
#define OXBOW_BACKUP_REPO_REPO_POINT_H

#include "backup/repo/point_format.h"
#include "backup/repo/repo.h"

/* In a backup's `options`: its snapshot is a position in a chain of points, and this is that position's wall_ms. */
#define BACKUP_OPTION_POINT "point"
/* In a backup's `options`: its snapshot was taken while the volume sent no points, so it is newer than a chain that has been ended. */
#define BACKUP_OPTION_AFTER_POINTS "after_points"
/* In a backup's `options`: as point_step.skew_ms, for its time. */
#define BACKUP_OPTION_SKEW "clock_skew"

#define POINT_CLOCK_SLACK_MS 5000     /* clocks that differ by no more count as one */
#define POINT_OBJECTS_MAX    1000000u /* in one listing, which then takes about 100 MiB */
/* To stay below that, the oldest points expire early, and a backup is made to which they can. */
#define POINT_OBJECTS_KEPT	 750000u
#define POINT_OBJECTS_PER_BACKUP 250000u

struct point_position {
	struct uuid content_id;
	uint64_t wall_ms;
	uint64_t place; /* may be 0 or too low, which only makes listings longer */
};

/* The points after that position have higher places. */
static inline uint64_t point_place(const struct point_position *at)
{
	return u64_max(at->place, at->wall_ms);
}

/* False: no point can be restored on this backup, because it has no position, or is unfinished or damaged. */
bool backup_point_position(const struct backup_info *backup, struct point_position *out);

/* ---- sending (repo_point_send.c) ---- */

/* Both calls may suspend, and several fibers read at once. Their errors end the sending with the same code. */
struct point_source {
	/* Up to `max` ranges from offset_bytes on in which the two contents may differ, ascending. They tell of all before *next_bytes,
	 * which is above offset_bytes. */
	int (*changes)(void *ctx, uint64_t offset_bytes, struct point_range *ranges, size_t max,
		       size_t *count, uint64_t *next_bytes);
	/* Fills part->data from the newer content. */
	int (*read)(void *ctx, const struct point_part *part);
	void *ctx;
};

/* One that has up to 8 MiB of data costs two requests. An empty one needs no source. With `may_be_begun`, which costs a listing, it skips
 * the parts that an earlier call with the same step has stored, on any node. */
OX_CHECKED int repo_point_send(struct target *target, const struct uuid *volume_id,
			       const struct point_step *step, bool may_be_begun,
			       const struct point_source *source, struct repo_control *control,
			       struct objects_why *why);

/* ---- heartbeats (repo_schedules.c) ---- */

/* Replaces the node's heartbeat, or with no beats deletes it. Each volume has one beat at most. */
OX_CHECKED int repo_beats_put(struct target *target, const struct uuid *node_id, struct point_beat *beats,
			      size_t count, struct objects_why *why);
/* Reads those of all nodes into the handle, unless it has done so within age_max_ns. Its later listings of points take them into account.
 * It costs a listing, and a request for each that is new. */
OX_CHECKED int repo_beats_read(struct target *target, uint64_t age_max_ns, struct objects_why *why);
#define POINT_BEATS_AGE_NS NS_PER_S /* for a request, which may ask about many volumes */
/* What those say of the volume, one after the other; *cursor begins at 0. It is valid until the fiber suspends, which this does not. */
const struct point_beat *repo_beat_next(const struct target *target, const struct uuid *volume_id,
					size_t *cursor);
/* Until when they say that the volume had that point's content, or 0. Those that were just replaced count too, since a standby has yet to
 * fetch the point that follows. Does not suspend. */
uint64_t repo_beat_until_ms(const struct target *target, const struct uuid *volume_id,
			    const struct point_position *at);

/* ---- finding (repo_point_list.c) ---- */

struct point {
	uint64_t wall_ms, from_tag, to_tag;
	uint64_t stored_bytes;
	uint32_t first_part, part_count; /* these cover the volume */
	uint64_t place;			 /* these three are as in point_step */
	int64_t clock_step_ms, skew_ms;
	uint64_t
		until_ms; /* the volume still had that content then, says a heartbeat or the chain's end; or 0 */
};

static inline uint64_t point_until_ms(const struct point *p)
{
	return u64_max(p->wall_ms, p->until_ms);
}

static inline bool point_is_empty(const struct point *p)
{
	return p->from_tag == p->to_tag;
}

/* Whole points, oldest first. */
struct point_list {
	struct point newest; /* of all that were listed, be it whole or not, or that a heartbeat names */
	bool newest_is_marked;
	bool may_be_cut; /* of a chain: something follows that is no upload of its next point; see repo_points_cut() */
	struct point *points;
	size_t count;
	struct point_name *parts;
	bool is_ended; /* of a chain: by repo_points_end() */
};

void point_list_free(struct point_list *list);

/* Its last point. If it has none, one with only the time, the place and the to_tag of `from`, where it begins. */
static inline struct point point_chain_end(const struct point_position *from, const struct point_list *chain)
{
	return chain->count ? chain->points[chain->count - 1]
			    : (struct point){.wall_ms = from->wall_ms,
					     .to_tag = point_tag(&from->content_id),
					     .place = point_place(from)};
}

/* Its first point that has this content, or NULL. */
const struct point *point_chain_arrival(const struct point_list *chain, const struct uuid *content_id);
/* How many of its points lead to the one with exactly that time; 0: none has it. */
size_t point_chain_count_to(const struct point_list *chain, uint64_t wall_ms);
/* By how much the target's clock was ahead of the one that dated it; 0: hardly, or that is unknown. */
int64_t backup_skew_ms(const struct backup_info *backup);
/* Has `backup` newer data than the end of `chain`, which stands on `base`? Both backups are from one listing. */
bool backup_outdates_chain(const struct backup_info *backup, const struct backup_info *base,
			   const struct point_list *chain);

/* The chain that begins at `from`, as far as it is whole. It ends at the last point that has the time until_ms, or else at the last one that
 * is not later. It costs one request for each 1,000 objects after `from`. A listing may lack something, so ask again before you call the end of a chain a gap. Free `out` in any case. */
OX_CHECKED int repo_points_follow(struct target *target, const struct uuid *volume_id,
				  const struct point_position *from, uint64_t until_ms,
				  struct point_list *out, struct objects_why *why);

/* Has the latest chain lost a point, so that what follows cannot be reached? Then *good_ms is the time of its end, and else 0.
 * `backups` is target_list() of the volume. It lists the points since the backup before the last. */
OX_CHECKED int repo_points_cut(struct target *target, const struct backup_list *backups, uint64_t *good_ms,
			       struct objects_why *why);

/* A backup that has a position. The moments from there to the next base are restored from it. */
struct point_base {
	const struct backup_info *backup;
	struct point_position at;
	size_t first;		/* its own entry in the timeline, which its chain follows */
	bool is_linked;		/* the chain before it leads here, so that they are one run */
	bool is_reached;	/* some point leads to it, or on from it */
	uint64_t spare_place;	/* it needs no point up to this one */
	uint64_t later_objects; /* all that follow it */
};

/* All that a volume's points can restore, oldest data first. */
struct point_timeline {
	struct point_base *bases;
	size_t base_count;
	struct point_list line; /* each base as an empty point without parts, and then its chain */
	int64_t *
		ahead_ms; /* for each of those: by how much its clock was ahead of the present one. Not 0: its time is in doubt */
};

/* `backups` is target_list() of the volume, and must outlive `out`, which is to be freed in any case. It lists all points, unless no backup has a
 * position. After an error it has the bases alone. */
OX_CHECKED int repo_point_timeline(struct target *target, const struct backup_list *backups,
				   struct point_timeline *out, struct objects_why *why);
void point_timeline_free(struct point_timeline *t);
/* How many of its entries are at least age_ms older than the last. Steps of the clock do not count. No more than interval_max_ms counts between
 * two entries, since a node that starts with a wrong clock looks like one that was down. */
size_t point_timeline_older(const struct point_timeline *t, uint64_t age_ms, uint64_t interval_max_ms);

/* A time by one clock in which every moment can be restored, as the last point before it. */
struct point_window {
	uint64_t first_ms, last_ms;
	int64_t ahead_ms; /* as in the timeline. Not 0: only the exact times of its points select them */
	uint64_t jump_begin_ms,
		jump_end_ms; /* the longest time between two points in which the volume changed */
	uint64_t point_count, stored_bytes;
};

/* `backups` is target_list() of the volume. *out, oldest first, is to be free()d. Without a backup that has a position, it asks nothing. */
OX_CHECKED int repo_point_windows(struct target *target, const struct backup_list *backups,
				  struct point_window **out, size_t *count, struct objects_why *why);

/* Leaves out the backups at the start whose points have expired, each of which is a window of one instant. */
void point_windows_trim(struct point_window *windows, size_t *count);

#define POINT_LATEST POINT_WALL_MS_MAX

/* Why a choice was refused with OXE_RANGE. */
enum point_refusal {
	POINT_REFUSED_NO_WINDOW,
	POINT_REFUSED_CUT, /* the newest data is beyond a lost point */
	POINT_REFUSED_IN_DOUBT, /* a clock was changed, so the time may mean several points. Do not fall back on another */
};

/* The backup and the points that give the last point not after at_ms. OXE_RANGE: that is in no window, or in doubt. Free `chain` in any case. */
OX_CHECKED int repo_point_find(struct target *target, const struct backup_list *backups, uint64_t at_ms,
			       const struct backup_info **base, struct point_list *chain,
			       struct objects_why *why);

struct point_choice {
	struct backup_info base;
	struct point_list chain;
	uint64_t wall_ms; /* of the point that these give; 0: `base` is a backup without a position */
	uint64_t
		last_ms; /* the same, unless POINT_LATEST has chosen such a backup: then of the last point, or 0 */
	enum point_refusal refusal;
};

/* The same for a person's request, to whom POINT_LATEST means the newest content, also if only a backup has that.
 * That is refused if the chain is cut, and last_ms is then its end. OXE_RANGE names that or the windows, with times from `format`, which writes up to 32 bytes. */
OX_CHECKED int repo_point_choose(struct target *target, const struct uuid *volume_id, uint64_t at_ms,
				 char *(*format)(uint64_t wall_ns, char *text), struct point_choice *out,
				 struct objects_why *why);

/* For a request that names neither a backup nor a time. `latest` is the volume's. If that has the newest data, out->chain is empty and `base` is
 * `latest`; otherwise this is repo_point_choose for POINT_LATEST. Free out->chain in any case. */
OX_CHECKED int repo_point_newest(struct target *target, const struct backup_info *latest,
				 char *(*format)(uint64_t wall_ns, char *text), struct point_choice *out,
				 struct objects_why *why);
/* For a reader that applies no points. OXE_RANGE, which advises to name a backup: `latest` may not have the newest data. */
OX_CHECKED int repo_backup_newest_check(struct target *target, const struct backup_info *latest,
					char *(*format)(uint64_t wall_ns, char *text),
					struct objects_why *why);
/* The time of the last point that changed anything; 0: none did. */
uint64_t point_chain_changed_ms(const struct point_list *chain);

/* The same as repo_point_choose. If the volume lacks that time, it takes the one that had the name `ref` then, which out->base tells. */
OX_CHECKED int repo_point_choose_named(struct target *target, const char *ref, const struct uuid *volume_id,
				       uint64_t at_ms, char *(*format)(uint64_t wall_ns, char *text),
				       struct point_choice *out, struct objects_why *why);

/* Before a promotion stores `term`: ends the chains of earlier terms at their last points up to until_ms, for every later listing. So it does
 * not matter what the former cluster sends until it learns of the promotion. Without a term, it ends the latest chain. */
OX_CHECKED int repo_points_end(struct target *target, const struct uuid *volume_id, const struct term *term,
			       uint64_t until_ms, struct objects_why *why);

/* The highest place of the volume's points; 0: it has none. */
OX_CHECKED int repo_points_last_place(struct target *target, const struct uuid *volume_id, uint64_t *place,
				      struct objects_why *why);
/* Deletes the points up to that place, oldest first. `term` and OXE_REVOKED: as in repo_delete(). */
OX_CHECKED int repo_points_delete(struct target *target, const struct uuid *volume_id,
				  const struct term *term, uint64_t until_place, struct objects_why *why);

/* ---- reading (repo_point_read.c) ---- */

/* Both calls may suspend, are made one at a time, and end the replay with their errors. */
struct point_sink {
	/* The volume may have to grow to part->step.size_bytes first. */
	int (*apply)(void *ctx, const struct point_part *part, struct objects_why *why);
	/* May be NULL. All parts up to that position have been applied, and none after it. */
	int (*reached)(void *ctx, const struct point_position *at, struct objects_why *why);
	void *ctx;
	bool marks_damage; /* as repo_points_verify() does */
	bool skips_data;   /* only the ranges are fetched, and the parts have no `data` */
};

/* Applies the points of `chain` that follow *at, and advances that. After an error or a crash the sink may hold a mixture. A replay from
 * any position that was reached and made durable mends that, if it goes at least as far.
 *   OXE_CORRUPT    a part is damaged or gone
 *   OXE_DIFFERS    the chain does not continue *at (P1) */
OX_CHECKED int repo_points_replay(struct target *target, const struct uuid *volume_id,
				  const struct point_list *chain, struct point_position *at,
				  const struct point_sink *sink, struct repo_control *control,
				  struct objects_why *why);

/* Gives the content and size after the first `count` points, from the header of the last one that is not empty. Without such a point it leaves
 * *out as it is. OXE_CORRUPT. */
OX_CHECKED int repo_points_outcome(struct target *target, const struct uuid *volume_id,
				   const struct point_list *chain, size_t count, struct point_step *out,
				   struct objects_why *why);

/* Reads all points after after_ms, and counts the damaged parts that had no mark; `first_damage` may be NULL. Unless control->is_read_only, it marks them, so
 * that every listing ends the chain there, and deletes the marks of good parts. */
OX_CHECKED int repo_points_verify(struct target *target, const struct uuid *volume_id, uint64_t after_ms,
				  struct repo_control *control, uint64_t *damaged_count,
				  struct objects_why *first_damage, struct objects_why *why);

/* ---- what points have changed (repo_point_changes.c) ---- */

/* Outside the marked units, a content equals a backup. Both count as zeroes beyond their ends. */
struct point_changes {
	struct uuid backup_id, backup_content_id;
	uint64_t unit_bytes, unit_count; /* a unit is a whole number of chunks */
	uint64_t marks[];
};

/* For a content of up to size_bytes that a chain leads to, from the headers of the points since its base. To be free()d; it has up to 8 MiB.
 * NULL: something is missing or cannot be read, or the requests would take longer than reading the volume. Compare all of it then. */
struct point_changes *repo_point_changes(struct target *target, const struct uuid *volume_id,
					 const struct uuid *content_id, uint64_t size_bytes);
/* Is that offset marked? It lowers *end_bytes to where the answer changes. `changes` may be NULL, which marks nothing. Does not suspend. */
bool point_changes_at(const struct point_changes *changes, uint64_t offset_bytes, uint64_t *end_bytes);

#endif
