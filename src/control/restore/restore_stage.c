/* restore_stage.c: see restore_stage.h. */
#include "control/restore/restore_stage.h"

#include "base/log.h"

static const char *const stage_names[] = {
	[STAGE_FOLLOWING] = "following",     [STAGE_SEEKING] = "seeking", [STAGE_PREPARED] = "prepared",
	[STAGE_TAKING_OVER] = "taking_over", [STAGE_SERVING] = "serving", [STAGE_SENDING] = "sending",
	[STAGE_KEEPING] = "keeping",	     [STAGE_CLOSED] = "closed"};

static const unsigned moves[] = {
	[STAGE_SERVING] = 1u << STAGE_SENDING | 1u << STAGE_KEEPING | 1u << STAGE_SEEKING,
	[STAGE_SENDING] = 1u << STAGE_CLOSED | 1u << STAGE_KEEPING,
	[STAGE_KEEPING] = 1u << STAGE_CLOSED | 1u << STAGE_SENDING,
	[STAGE_CLOSED] = 1u << STAGE_FOLLOWING,
	[STAGE_FOLLOWING] = 1u << STAGE_SEEKING,
	[STAGE_SEEKING] = 1u << STAGE_PREPARED | 1u << STAGE_FOLLOWING,
	[STAGE_PREPARED] = 1u << STAGE_TAKING_OVER | 1u << STAGE_SEEKING,
	[STAGE_TAKING_OVER] = 1u << STAGE_SERVING | 1u << STAGE_SEEKING,
};

const char *stage_name(enum stage stage)
{
	return stage_names[stage];
}

int stage_move(struct job_run *run, enum stage *stage, enum stage to, struct js *checkpoint,
	       struct node_why *why)
{
	assert(to == *stage || moves[*stage] >> to & 1);
	if (to != *stage)
		LOG_DEBUG("volume.stage_changed", "the volume's move between sites has reached another stage",
			  F_UUID("volume", &job_of(run)->volume_id), F_STR("from", stage_name(*stage)),
			  F_STR("to", stage_name(to)));
	*stage = to;
	js_set_text(checkpoint, "stage", stage_name(to));
	return job_checkpoint(run, checkpoint, why);
}

#define RECORD struct recovery_content
static const struct member row_shape[] = {MEMBER("instant", instant),	  MEMBER("backup", backup),
					  MEMBER("backup_id", backup_id), TIME("backup_created", created_ms),
					  TIME("point", point_ms),	  {}};
#undef RECORD

#define RECORD struct promotion
const struct member promotion_shape[] = {MEMBER("at", at, .omits_zero = true),
					 MEMBER("backup_id", backup_id, .omits_zero = true),
					 TIME("point", point_ms, .omits_zero = true),
					 TIME("oldest", oldest_ms, .omits_zero = true),
					 MEMBER("alone", is_alone, .omits_zero = true),
					 TIME("requested", requested_ms),
					 MEMBER("request_id", request_id),
					 MEMBER("member_count", member_count),
					 PART("row", row, row_shape, .omits_zero = true),
					 MEMBER("missed", missed, .omits_zero = true),
					 {}};
#undef RECORD

#define RECORD struct standby_status
static const struct member standby_shape[] = {
	CHOICE("stage", stage, stage_names),
	MEMBER("marker_id", marker_id),
	MEMBER("backup_id", backup_id),
	MEMBER("backup", backup),
	TIME("backup_created", backup_created_ms),
	MEMBER("backup_sequence", backup_sequence),
	TIME("point", point_ms),
	MEMBER("point_gap_ms", point_gap_ms),
	MEMBER("point_id", point_id),
	MEMBER("point_place", point_place),
	MEMBER("has_heartbeat", has_heartbeat),
	MEMBER("lacks_space", lacks_space),
	MEMBER("points_have_ended", points_have_ended),
	MEMBER("data_ms", data_ms),
	MEMBER("lag_begin_ms", lag_begin_ms),
	MEMBER("applying", applying),
	TIME("applying_since", applying_since_ms, .omits_zero = true),
	TIME("checked", checked_ms),
	MEMBER("target_checked_ms", target_checked_ms, .omits_zero = true),
	MEMBER("source_name", source_name),
	MEMBER("schedule_set", schedule_set),
	MEMBER("successor_id", successor_id),
	MEMBER("handed_over_id", handed_over_id),
	MEMBER("term", term),
	MEMBER("active_cluster", active_cluster),
	MEMBER("overdue_s", overdue_s),
	MEMBER("schedule_gap_s", schedule_gap_s),
	{}};
#undef RECORD

#define RECORD struct promotion_outcome
static const struct member outcome_shape[] = {
	MEMBER("prepared_snapshot_id", snapshot_id),
	TIME("prepared_for", requested_ms),
	MEMBER("lag_s", lag_s),
	MEMBER("not_caught_up", not_caught_up),
	MEMBER("not_announced", not_announced),
	MEMBER("source_renamed_from", source_renamed_from),
	MEMBER("diverged_snapshot", diverged_snapshot),
	MEMBER("taken_from", taken_from),
	MEMBER("taken_over_by", taken_over_by),
	MEMBER("base_target", base_target, .omits_zero = true),
	MEMBER("base_snapshot_id", base_snapshot_id, .omits_zero = true),
	MEMBER("nothing_lost", nothing_lost),
	MEMBER("has_damaged_blocks", has_damaged_blocks),
	{}};
#undef RECORD

/* Without "stage", what the checkpoint has says how far a promotion has come. */
enum stage standby_stage(const struct js *checkpoint)
{
	for (enum stage stage = STAGE_FOLLOWING; stage <= STAGE_SERVING; stage++)
		if (document_is(checkpoint, "stage", stage_name(stage)))
			return stage;
	return js_true(js_get(checkpoint, "is_copied"))	    ? STAGE_SERVING
	       : js_text(js_get(checkpoint, "base_target")) ? STAGE_TAKING_OVER
							    : STAGE_FOLLOWING;
}

void standby_status_decode(const struct js *checkpoint, struct standby_status *out)
{
	shape_decode(standby_shape, checkpoint, out);
	shape_decode(outcome_shape, checkpoint, &out->outcome);
	out->stage = standby_stage(checkpoint);
	if (uuid_is_nil(&out->outcome.snapshot_id))
		out->outcome.snapshot_id = out->outcome.base_snapshot_id;
}

struct js *standby_status_encode(const struct standby_status *status, const struct js *before)
{
	struct js *o = shape_encode(standby_shape, status, before);
	if (uuid_is_nil(&status->outcome.snapshot_id))
		return o;
	struct js *all = shape_encode(outcome_shape, &status->outcome, o);
	js_free(o);
	return all;
}

#define RECORD struct demotion_status
static const struct member demotion_shape[] = {
	CHOICE("stage", stage, stage_names),
	MEMBER("round", round),
	MEMBER("backup", backup),
	MEMBER("backup_id", backup_id),
	MEMBER("backup_created_ms", backup_created_ms),
	MEMBER("sent_bytes", sent_bytes),
	MEMBER("diverged_snapshot", diverged_snapshot, .omits_zero = true),
	MEMBER("is_handed_over", is_handed_over),
	{}};
#undef RECORD

void demotion_status_decode(const struct js *checkpoint, struct demotion_status *out)
{
	shape_decode(demotion_shape, checkpoint, out);
	const bool is_known = document_is(checkpoint, "stage", stage_name(out->stage)) &&
			      (out->stage == STAGE_FOLLOWING || out->stage > STAGE_SERVING);
	if (!is_known)
		out->stage = js_true(js_get(checkpoint, "is_closed")) ? STAGE_FOLLOWING
			     : out->round			      ? STAGE_SENDING
								      : STAGE_SERVING;
}

struct js *demotion_status_encode(const struct demotion_status *status)
{
	return shape_encode(demotion_shape, status, nullptr);
}
