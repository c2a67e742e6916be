/*
 * restore_stage.h: the stages through which a volume moves between sites, and what the jobs of a standby and of a demotion store.
 *
 *     stage         clients   moves to
 *     serving       served    sending, keeping; seeking, if its marker is still there and its content is not the prepared one
 *     sending       served    closed, keeping
 *     keeping       served    closed, sending      it was taken over, so a snapshot keeps its data
 *     closed        refused   following
 *     following     refused   seeking
 *     seeking       refused   prepared; following, if no content will do. The job then fails, and another follows
 *     prepared      refused   taking_over, seeking
 *     taking_over   refused   serving, seeking
 *
 * A move is stored before its stage acts. The marker stays the authority (V16): a stage never opens or overwrites a volume without it.
 *
 *   which reactor     the node's; only stage_move suspends
 */
#ifndef OXBOW_CONTROL_RESTORE_RESTORE_STAGE_H
#define OXBOW_CONTROL_RESTORE_RESTORE_STAGE_H

#include "backup/term.h"
#include "control/backup/recovery_plan.h"
#include "control/record/shape.h"
#include "control/runner/job.h"

#define REASON_TEXT_SIZE sizeof(((struct node_why *)nullptr)->message)

/* Those of a promotion are in its order. */
enum stage : unsigned {
	STAGE_FOLLOWING,
	STAGE_SEEKING,
	STAGE_PREPARED,
	STAGE_TAKING_OVER,
	STAGE_SERVING,
	STAGE_SENDING,
	STAGE_KEEPING,
	STAGE_CLOSED,
};

const char *stage_name(enum stage stage);
/* Checks the move against the table, and stores it in `checkpoint`, which it takes. *stage changes even if that fails, like job_of(run). */
OX_CHECKED int stage_move(struct job_run *run, enum stage *stage, enum stage to, struct js *checkpoint,
			  struct node_why *why);

/* "promotion" in the spec of a standby's job. */
struct promotion {
	/* What a person has chosen, or the id of a hand-over. Then only that backup or point will do. "": it may fall back on older data. */
	char at[BACKUP_NAME_SIZE];
	struct uuid backup_id;
	uint64_t point_ms;
	uint64_t oldest_ms; /* that it may fall back on */
	bool is_alone;
	uint64_t requested_ms;
	struct uuid request_id; /* which the members of its group that were named with it share */
	uint64_t member_count;	/* of those, with itself */
	/* Its row of the plan. Without a backup_id, the target could not be read, and the job asks the plan itself. */
	struct recovery_content row;
	char missed[REASON_TEXT_SIZE]; /* why that may not be the newest data, or "" */
};
extern const struct member promotion_shape[];

/* The checkpoint of a standby's job, beside "group" (restore_group.c) and "namesakes". */
struct standby_status {
	enum stage stage;
	struct uuid marker_id; /* of the marker under which it began; each demotion makes a new one */
	struct uuid backup_id; /* that it has applied, or passed on its way to a point */
	char backup[BACKUP_NAME_SIZE];
	uint64_t backup_created_ms, backup_sequence;
	uint64_t point_ms, point_gap_ms;
	struct uuid point_id; /* its content */
	uint64_t point_place;
	bool points_have_ended, has_heartbeat;
	bool lacks_space; /* for what it was to apply last */
	uint64_t data_ms,
		lag_begin_ms; /* until when its source had its data, and since when its lag counts by this site's clock */
	char applying[BACKUP_NAME_SIZE];
	uint64_t applying_since_ms, checked_ms;
	uint64_t target_checked_ms; /* the same by the target's clock; 0: that does not differ */

	/* Of its source, by the last listing. */
	char source_name[BACKUP_NAME_SIZE], schedule_set[UUID_TEXT_LEN + 1];
	struct uuid successor_id, handed_over_id;
	char term[TERM_TEXT_SIZE], active_cluster[BACKUP_NAME_SIZE];
	uint64_t overdue_s, schedule_gap_s;

	/* From `prepared` on. */
	struct promotion_outcome {
		struct uuid snapshot_id; /* that has the content */
		uint64_t requested_ms;	 /* of the promotion for which it was chosen */
		uint64_t lag_s;
		char not_caught_up[REASON_TEXT_SIZE], not_announced[REASON_TEXT_SIZE];
		char source_renamed_from[BACKUP_NAME_SIZE], diverged_snapshot[POOL_NAME_MAX + 1];
		char taken_from[BACKUP_NAME_SIZE], taken_over_by[BACKUP_NAME_SIZE];
		char base_target[POOL_NAME_MAX + 1]; /* whose backups it continues, from that snapshot on */
		struct uuid base_snapshot_id;
		bool nothing_lost, has_damaged_blocks;
	} outcome;
};
/* `checkpoint` may be nullptr. */
void standby_status_decode(const struct js *checkpoint, struct standby_status *out);
struct js *standby_status_encode(const struct standby_status *status, const struct js *before);
/* Of a standby's job, without decoding the rest. */
enum stage standby_stage(const struct js *checkpoint);

/* The checkpoint of a demotion. */
struct demotion_status {
	enum stage stage;
	uint64_t round;
	/* What keeps its content: a backup, or else that snapshot. */
	char backup[POOL_NAME_MAX + 1], diverged_snapshot[POOL_NAME_MAX + 1];
	struct uuid backup_id;
	uint64_t backup_created_ms, sent_bytes;
	bool is_handed_over;
};
void demotion_status_decode(const struct js *checkpoint, struct demotion_status *out);
struct js *demotion_status_encode(const struct demotion_status *status);

#endif
