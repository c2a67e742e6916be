/* routes_restore.c: see routes_restore.h. */
#include "control/api/routes_restore.h"

#include "base/size.h"
#include "base/timestamp.h"
#include "control/api/placement_warnings.h"
#include "control/api/restored_settings.h"
#include "control/api/routes_backups.h"
#include "control/api/routes_trash.h"
#include "control/api/standby_follower.h"
#include "control/api/volume_requests.h"
#include "control/backup/backup_history.h"
#include "control/csi_names.h"
#include "control/record/group_record.h"
#include "control/restore/restore_promotion.h"

#define REVERT_WAIT_NS (3 * NS_PER_S) /* for which a call waits for a revert that copies */

static struct restore_request request_of(struct call *c, const char *backup)
{
	return (struct restore_request){.job_id = arg_uuid_or_new(c, "job_id"),
					.target = arg_text(c, "target"),
					.backup = backup,
					.skips_damage = arg_bool(c, "skip_damaged"),
					.limit_bytes_per_s = arg_number(c, "limit_bytes_per_s", 0)};
}

static int restore_volume_make(const struct restore_volume *volume, const struct volume_spec *spec,
			       struct node_why *why)
{
	struct call *c = volume->ctx;
	struct node_volume *v = mem_alloc(sizeof(*v));
	struct volume_wish wish;
	bool created;
	assert(why == &c->why);
	const bool has_wish =
		volume->original && restored_wish_choose(c, volume->original, spec->size_bytes, &wish);
	int err = volume_create_somewhere(c, spec, volume->master_key, has_wish ? &wish : NULL, &created, v);
	free(v);
	return err;
}

struct restore_volume restore_volume_of(struct call *c)
{
	struct restore_volume volume = {
		.spec = {.id = arg_uuid_or_new(c, "id"), .size_bytes = arg_number(c, "size_bytes", 0)},
		.create = restore_volume_make,
		.must_be_encrypted = arg_bool(c, "encrypted") || arg_is_set(c, "master_key"),
		.must_be_plain = arg_is_set(c, "encrypted") && !arg_bool(c, "encrypted"),
		.ctx = c};
	memcpy(volume.spec.name, arg_text(c, "name"), sizeof(volume.spec.name));
	return volume;
}

void restored_volume_warn(struct call *c, const struct uuid *id)
{
	char ref[UUID_TEXT_LEN + 1];
	struct node_why ignored;
	struct node_volume v;
	if (node_volume_get(c->api->node, uuid_format(id, ref), &v, &ignored))
		return;
	size_warn(c, &v, v.info.size_bytes);
	replication_warn(c, &v);
}

int backup_restore_post(struct call *c)
{
	struct restore_request request = request_of(c, param(c, 0));
	struct restore_volume volume = restore_volume_of(c);
	bool is_standby = arg_bool(c, "standby"), created = false;
	struct volume_repeat repeat;
	struct job job;
	request.mode = is_standby ? RESTORE_STANDBY : arg_bool(c, "instant") ? RESTORE_INSTANT : RESTORE_FULL;
	request.interval_s = arg_number(c, "interval_s", 0);
	/* A StorageClass decides the settings of the CSI driver's volumes. */
	request.takes_settings = !arg_bool(c, "content_only") &&
				 strncmp(volume.spec.name, CSI_UNFINISHED, strlen(CSI_UNFINISHED)) != 0;
	if (is_standby && arg_bool(c, "instant"))
		return why_set(&c->why, OXE_INVAL,
			       "a standby serves no clients, so it cannot be restored instantly");
	if (is_standby && request.skips_damage)
		return why_set(&c->why, OXE_INVAL,
			       "a standby applies only whole backups, so it cannot skip damage");
	if (arg_is_set(c, "interval_s") && !is_standby)
		return why_set(&c->why, OXE_INVAL, "only a standby has an interval");
	if (arg_is_set(c, "interval_s") &&
	    (!request.interval_s || request.interval_s > STANDBY_INTERVAL_MAX_S))
		return why_set(&c->why, OXE_INVAL, "the interval must be between 1 and %u seconds",
			       STANDBY_INTERVAL_MAX_S);
	request.keeps_id = arg_bool(c, "keep_id");
	if (request.keeps_id && arg_is_set(c, "id"))
		return why_set(&c->why, OXE_INVAL, "a volume that keeps its id cannot be given another");
	node_facts_catch_up(c->api->node);
	int err = arg_point_time(c, &request.at_ms);
	if (!err && request.keeps_id)
		err = restore_source_id(c->api->restores, &request, &volume.spec.id, &c->why);
	if (!err)
		err = volume_placement_check(c, &volume.spec);
	const struct facts *facts = node_facts(c->api->node);
	/* Any node can answer for a job that it knows. */
	if (!err && facts && !document_find_id(facts, DOCUMENT_JOB, &request.job_id))
		err = volume_repeat_route(c, &volume.spec);
	if (!err)
		err = volume_request_check(c, VOLUME_RESTORED, &volume.spec, &repeat);
	if (!err)
		err = volume_request_end(
			c, restore_new(c->api->restores, &request, &volume, &created, &job, &c->why),
			&volume.spec, &repeat);
	if (err)
		return err;
	result_created(c, created, show_durable_job(c->api, &job));
	volume_repeat_warn(c, &repeat);
	restored_settings_warn(c, &job);
	restored_volume_warn(c, &job.volume_id);
	if (history_is_rehearsal(c->api->node, &job.volume_id))
		result_warn(
			c,
			"%s is restored from a volume that has a standby here, so until the promotion only "
			"schedules that name it cover it",
			volume.spec.name);
	if (!is_standby)
		restored_schedules_join(c, &job);
	job_clear(&job);
	return 0;
}

struct growth {
	struct call *call;
	uint64_t size_bytes; /* 0: the volume is large enough */
};

static int growth_check(void *ctx, uint64_t size_bytes, struct node_why *why)
{
	struct growth *g = ctx;
	g->size_bytes = size_bytes;
	return manager_growth_check(g->call->api->manager, param(g->call, 0), size_bytes, why);
}

int volume_restore_post(struct call *c)
{
	struct restore_request request = request_of(c, arg_text(c, "backup"));
	struct growth growth = {.call = c};
	struct node_why ignored;
	struct node_volume v;
	struct job job;
	bool created;
	int err = arg_point_time(c, &request.at_ms);
	if (!err)
		err = restore_into(c->api->restores, &request, param(c, 0), growth_check, &growth, &created,
				   &job, &c->why);
	if (err)
		return err;
	result_created(c, created, show_durable_job(c->api, &job));
	restored_into_warn(c, &job);
	if (growth.size_bytes && node_volume_get(c->api->node, param(c, 0), &v, &ignored) == 0)
		size_warn(c, &v, growth.size_bytes);
	job_clear(&job);
	return 0;
}

int promotion_request_read(struct call *c, struct promotion_request *out)
{
	struct timestamp after = {};
	const bool is_limited = arg_is_set(c, "accept_loss_after");
	if (is_limited && !timestamp_parse(arg_text(c, "accept_loss_after"), TIMESTAMP_NEEDS_ZONE, &after))
		return why_set(&c->why, OXE_INVAL,
			       "\"accept_loss_after\" must be a time like 2026-01-31T02:00:00Z");
	*out = (struct promotion_request){
		arg_text(c, "at"), arg_bool(c, "alone"), is_limited || arg_bool(c, "accept_loss"),
		(uint64_t)after.seconds * 1000 + (uint64_t)after.fraction_ns / NS_PER_MS};
	return 0;
}

/* A planned move brings the schedules as they were at the hand-over. A forced one must not wait twice for a target that is gone. */
static void schedules_refresh(struct call *c)
{
	struct volume_ref v;
	struct job job = {};
	if (c->api->follower && volume_resolve(c->api->node, param(c, 0), &v, &(struct node_why){}) == 0 &&
	    jobs_of_volume(backups_jobs(c->api->backups), &v.id, "standby", &job) && !job_has_ended(&job) &&
	    (!arg_bool(c, "accept_loss") || *document_text(job.checkpoint, "handed_over_id")))
		follower_schedules_look(c->api->follower, job.target);
	job_clear(&job);
}

int volume_promote_post(struct call *c)
{
	struct job job;
	struct promotion_request request;
	schedules_refresh(c);
	int err = promotion_request_read(c, &request)
			  ?: restore_promote(c->api->restores, param(c, 0), &request, &job, &c->why);
	/* A primary of 0.5.0 accepts every loss, and would refuse the field. */
	const struct fact_node *primary = err && node_facts(c->api->node)
						  ? facts_node(node_facts(c->api->node), &c->why.elsewhere_id)
						  : NULL;
	if (primary && !release_has(primary->release, FEATURE_SAFE_DEFAULTS) &&
	    (arg_is_set(c, "accept_loss") || arg_is_set(c, "accept_loss_after"))) {
		struct js *body = js_load(c->tidy_body, strlen(c->tidy_body));
		js_unset(body, "accept_loss");
		js_unset(body, "accept_loss_after");
		free(c->tidy_body);
		c->tidy_body = js_print(body, false);
		js_free(body);
	}
	if (err)
		return err;
	c->result = show_durable_job(c->api, &job);
	restored_schedules_join(c, &job);
	job_clear(&job);
	return 0;
}

int volume_promotion_get(struct call *c)
{
	const struct promotion_request request = {arg_text(c, "at"), arg_bool(c, "alone"), true,
						  .is_offline = arg_bool(c, "offline")};
	return restore_promotion_plan(c->api->restores, param(c, 0), &request, &c->result, &c->why);
}

int volume_demote_post(struct call *c)
{
	struct job job;
	int err = restore_demote(c->api->restores, param(c, 0), arg_text(c, "target"), arg_bool(c, "dry_run"),
				 &job, &c->why);
	if (err)
		return err;
	c->result = arg_bool(c, "dry_run") ? NULL : show_durable_job(c->api, &job);
	job_clear(&job);
	return c->result ? 0 : result_none(c, 0);
}

/* The members of a group are reverted one by one, and so they are undone. */
static void group_warn(struct call *c, const struct node_volume *v)
{
	const struct fact_group *g;
	list_for_each (g, &node_facts(c->api->node)->groups, link) {
		for (uint32_t i = 0; g->count > 1 && i < g->count; i++) {
			if (!uuid_equal(&g->members[i].volume_id, &v->info.id))
				continue;
			result_warn(c,
				    "only %s was changed. If you reverted other volumes to the same group "
				    "snapshot, undo each of them too; see 'oxbow snapshot list-groups'",
				    v->info.name);
			return;
		}
	}
}

static int revert_post(struct call *c, bool is_undo)
{
	const struct uuid head_id = arg_uuid_or_new(c, "head_id");
	struct node_volume v;
	struct job job;
	uint64_t damaged_bytes = 0, entry_bytes = 0;
	char volume[REF_TEXT_MAX];
	struct volume_requests requests;
	int err = revert_request_check(c, &head_id, volume);
	if (!err && node_volume_get(c->api->node, volume, &v, &(struct node_why){0}) == 0 &&
	    (!v.is_mirrored || v.mirror.is_here)) {
		node_volume_requests(c->api->node, &v.info.id, &requests);
		const bool is_repeat = uuid_equal(&requests.revert_id, &head_id) ||
				       replicated_revert_is_repeat(c->api->node, &v.info.id, &head_id) ||
				       document_find_id(node_facts(c->api->node), DOCUMENT_JOB, &head_id);
		err = is_repeat ? 0 : trash_space_check(c, &v, true);
	}
	if (!err && is_undo)
		err = restore_revert_undo(c->api->restores, volume,
					  arg_text_or_null(c, "entry_id") ?: "latest", undo_entry_find, c,
					  &head_id, arg_bool(c, "purge"), &job, &c->why);
	else if (!err)
		err = restore_revert(c->api->restores, volume, arg_text(c, "snapshot"), &head_id,
				     arg_bool(c, "purge"), &job, &c->why);
	if (!err && !uuid_is_nil(&job.id)) {
		const bool had_ended = job_has_ended(&job);
		job_clear(&job);
		err = jobs_wait(backups_jobs(c->api->backups), &head_id,
				rt_now_ns(node_rt(c->api->node)) + REVERT_WAIT_NS, &job, &c->why);
		if (err)
			return err;
		if (!job_has_ended(&job))
			c->status = 202;
		else if (job.error)
			c->why = job.why;
		if (had_ended && job.error) { /* its cause may be gone by now */
			why_set(&c->why, job.error,
				"the revert with this id failed earlier, and is not tried again: %.400s",
				job.why.message);
			why_hint(&c->why, "to try again, use a new id");
		}
		err = !job_has_ended(&job) ? 0 : job.error == OXE_CANCELLED ? OXE_BUSY : job.error;
		damaged_bytes = document_u64(job.checkpoint, "damaged_bytes");
		entry_bytes = document_u64(job.spec, "entry_bytes");
		job_clear(&job);
	}
	if (!err)
		err = node_volume_get(c->api->node, volume, &v, &c->why);
	if (err)
		return err;
	c->result = show_volume(c->api, &v);
	node_volume_requests(c->api->node, &v.info.id, &requests);
	if (c->status != 202 && !uuid_is_nil(&requests.undo_entry_id))
		js_set_uuid(c->result, "undo_entry_id", &requests.undo_entry_id);
	if (entry_bytes && entry_bytes < v.info.size_bytes)
		result_warn(c, "%s has grown since, and keeps its size. Beyond %s it reads as zeroes",
			    v.info.name, size_format(entry_bytes, (char[SIZE_TEXT_MAX]){0}));
	if (is_undo && node_facts(c->api->node))
		group_warn(c, &v);
	if (damaged_bytes)
		result_warn(c, "%s of the snapshot is damaged, and reads as errors until it is written",
			    size_format(damaged_bytes, (char[SIZE_TEXT_MAX]){0}));
	return 0;
}

int volume_revert_post(struct call *c)
{
	return revert_post(c, false);
}

int volume_undo_revert_post(struct call *c)
{
	return revert_post(c, true);
}
