/* routes_backups.c: backups made, listed, read, verified and deleted (control/backup). */
#include "control/api/routes_backups.h"

#include "control/api/routes_readers.h"
#include "backup/repo/repo_point.h"
#include "control/api/restored_cluster.h"
#include "control/api/routes_schedules.h"
#include "control/api/standby_follower.h"
#include "control/backup/backup_claim.h"
#include "control/backup/backup_inventory.h"
#include "control/backup/backup_read.h"
#include "control/backup/backup_roster.h"
#include "control/backup/backup_schedules.h"
#include "control/backup/backup_settings.h"
#include "control/record/document.h"
#include "control/record/group_record.h"
#include "control/record/record.h"
#include "control/restore/restore.h"

#include <stdio.h>

#define READ_MAX_BYTES	   (8 * MiB)
#define EXTENTS_SPAN_BYTES (16 * GiB) /* bounds the part of the index that one request fetches */

void api_backups_start(struct api *api, struct objects_factory *factory)
{
	backups_start(api->backups, factory);
	restores_start(api->restores);
	backup_cluster_describer_set(api->backups, cluster_describe, api);
	inventories_start(api->backups, schedules_coverage);
	api->follower = follower_start(api);
}

void api_backup_roster_start(struct api *api, int (*load)(const char *name, char **text),
			     int (*save)(const char *name, const char *text))
{
	backup_roster_start(api->backups, load, save);
}

void api_jobs_fit(struct api *api, uint64_t memory_bytes)
{
	job_service_fit(backups_jobs(api->backups), memory_bytes);
	restores_fit(api->restores, memory_bytes);
}

static struct js *show_backup(const char *target, const struct backup_info *info)
{
	char reference[2 * BACKUP_NAME_SIZE];
	struct js *o = js_object();
	snprintf(reference, sizeof(reference), "%s@%s", info->volume_name, info->name);
	js_set_uuid(o, "id", &info->id);
	js_set_text(o, "name", info->name);
	js_set_text(o, "volume", info->volume_name);
	js_set_uuid(o, "volume_id", &info->volume_id);
	js_set_text(o, "reference", reference);
	js_set_text(o, "target", target);
	js_set_text(o, "state",
		    !info->is_complete	  ? "unfinished"
		    : info->damaged_bytes ? "damaged"
					  : "complete");
	js_set_time(o, "created", info->created_wall_ns);
	js_set_time(o, "verified", info->verified_wall_ns);
	js_set_u64(o, "size_bytes", info->size_bytes);
	js_set_u64(o, "block_size_bytes", info->block_bytes);
	js_set_u64(o, "data_bytes", info->data_bytes);
	js_set_u64(o, "sent_bytes", info->stored_bytes);
	js_set_u64(o, "damaged_bytes", info->damaged_bytes);
	js_set_text(o, "origin", *info->schedule ? info->schedule : NULL);
	js_set_text(o, "claim", *info->claim ? info->claim : NULL);
	js_set_text(o, "labels", *info->labels ? info->labels : NULL);
	struct backup_settings settings;
	backup_settings_read(info, &settings);
	js_set_u64(o, "group_size", settings.group_size);
	js_set_bool(o, "takes_points", backup_point_position(info, &(struct point_position){0}));
	return o;
}

/* Backups are often named after a time, and take the names that snapshots take. */
static const char *ref_tidy(const char *ref, char out[REF_TEXT_MAX])
{
	snprintf(out, REF_TEXT_MAX, "%s", ref);
	tidy_reference(out);
	return out;
}

/* The CSI driver backs up every member of a group snapshot under the group's name, which makes them a run. 0: this is no such backup. */
static uint32_t csi_group_size(struct call *c)
{
	struct uuid snapshot_id;
	if (strcmp(arg_text(c, "origin"), "csi") != 0 ||
	    uuid_parse(arg_text(c, "snapshot"), &snapshot_id) != 0)
		return 0;
	node_facts_catch_up(c->api->node); /* another node has just taken the group */
	const struct facts *facts = node_facts(c->api->node);
	const struct fact_group *g = facts ? facts_group_of_snapshot(facts, &snapshot_id) : NULL;
	return g && strcmp(g->name, arg_text(c, "name")) == 0 ? g->count : 0;
}

int volume_backups_create(struct call *c)
{
	const struct backup_request request = {.id = arg_uuid_or_new(c, "id"),
					       .volume = param(c, 0),
					       .name = arg_text(c, "name"),
					       .target = arg_text(c, "target"),
					       .snapshot = arg_text_or_null(c, "snapshot"),
					       .origin = arg_text_or_null(c, "origin"),
					       .drops_snapshot = arg_is_set(c, "keep_snapshot") &&
								 !arg_bool(c, "keep_snapshot"),
					       .group_size = csi_group_size(c),
					       .skips_damage = arg_bool(c, "skip_damaged"),
					       .limit_bytes_per_s = arg_number(c, "limit_bytes_per_s", 0)};
	bool created;
	int err = backup_name_check(c->api->backups, &request, &c->why);
	if (!err)
		err = backup_create(c->api->backups, &request, &created, &c->why);
	if (!err)
		err = result_durable_job(c, &request.id, created);
	if (err)
		return err;
	const struct facts *facts = node_facts(c->api->node);
	const struct uuid volume_id = document_uuid(c->result, "volume_id");
	if (facts && document_scrub_differs(facts, &volume_id)) {
		const char *name = facts_volume(facts, &volume_id)->name;
		result_warn(c,
			    "the replicas of %s differ, so the backup may get either version of some blocks; "
			    "see 'oxbow volume why %s'",
			    name, name);
	}
	return 0;
}

static void windows_push(struct call *c, const char *target, const struct backup_list *list,
			 struct js *windows, struct js *warnings)
{
	struct node_why why;
	for (size_t begin = 0, end = 0; begin < list->count; begin = end) {
		struct point_window *found;
		size_t count;
		while (end < list->count &&
		       uuid_equal(&list->backups[end].volume_id, &list->backups[begin].volume_id))
			end++;
		const struct backup_list own = {list->backups + begin, end - begin};
		if (backup_point_windows(c->api->backups, target, &own, &found, &count, &why) != 0)
			js_push_text(warnings, why.message);
		for (size_t i = 0; i < count; i++) {
			struct js *o = js_object();
			js_set_text(o, "volume", own.backups[own.count - 1].volume_name);
			js_set_uuid(o, "volume_id", &own.backups->volume_id);
			js_set_text(o, "target", target);
			js_set_time(o, "first", found[i].first_ms * NS_PER_MS);
			js_set_time(o, "last", found[i].last_ms * NS_PER_MS);
			js_set_time(o, "longest_step_from", found[i].jump_begin_ms * NS_PER_MS);
			js_set_time(o, "longest_step_to", found[i].jump_end_ms * NS_PER_MS);
			js_set_bool(o, "is_in_doubt", found[i].ahead_ms != 0);
			js_set_u64(o, "point_count", found[i].point_count);
			js_set_u64(o, "stored_bytes", found[i].stored_bytes);
			js_push(windows, o);
		}
		free(found);
	}
}

/* Appends one target's backups, and what could not be read. Sets *is_partial if that is a whole volume.
 * Windows take a listing of the points, so only a named volume gets them. */
static int target_backups_push(struct call *c, const char *target, struct js *backups, struct js *windows,
			       struct js *warnings, bool *is_partial)
{
	struct backup_list list;
	char text[OBJECTS_WHY_SIZE + 200];
	int err = backup_list_infos(c->api->backups, target, arg_text(c, "volume"), &list, &c->why);
	for (size_t i = 0; !err && i < list.count; i++) {
		const struct backup_info *b = &list.backups[i];
		js_push(backups, show_backup(target, b));
		if (backup_may_lack_successor(b) &&
		    (i + 1 == list.count || !uuid_equal(&b[1].volume_id, &b->volume_id))) {
			snprintf(text, sizeof(text), "target %s: " BACKUP_LOG_DAMAGED_FORMAT, target,
				 b->volume_name);
			js_push_text(warnings, text);
		}
		turn_take(&c->shown, 1);
	}
	if (!err && *arg_text(c, "volume"))
		windows_push(c, target, &list, windows, warnings);
	if (!err && list.unreadable_count) {
		snprintf(text, sizeof(text), "target %s: the records of %zu volumes cannot be read: %s",
			 target, list.unreadable_count, list.unreadable_why.text);
		*is_partial = true;
		js_push_text(warnings, text);
	}
	backup_list_free(&list);
	return err;
}

static struct js *unfinished_jobs(struct call *c, const char *target)
{
	const char *volume = arg_text(c, "volume");
	struct js *all = js_array(), *jobs = js_array();
	struct volume_ref v;
	struct node_why why;
	bool is_known = *volume && volume_resolve(c->api->node, volume, &v, &why) == 0;
	durable_jobs_push(c, "backup", false, all);
	for (size_t i = 0; i < js_length(all); i++) {
		const struct uuid volume_id = document_uuid(js_at(all, i), "volume_id");
		if ((!*volume || (is_known && uuid_equal(&volume_id, &v.id))) &&
		    (!*target || strcmp(document_text(js_at(all, i), "target"), target) == 0))
			js_push_also(jobs, js_at(all, i));
	}
	js_free(all);
	return jobs;
}

/* Without a target, of all: one that cannot be read is then a warning, so that it does not hide the others. */
int backups_list(struct call *c)
{
	struct backups *b = c->api->backups;
	char only[POOL_NAME_MAX + 1] = "", name[POOL_NAME_MAX + 1] = "";
	int err = 0;
	node_facts_catch_up(c->api->node);
	if (arg_is_set(c, "target") || document_count(node_facts(c->api->node), DOCUMENT_TARGET) < 2)
		err = backup_target_resolve(b, arg_text(c, "target"), only, &c->why);
	if (err)
		return err;
	struct js *backups = js_array(), *windows = js_array(), *warnings = js_array();
	bool is_partial = false;
	if (*only)
		err = target_backups_push(c, only, backups, windows, warnings, &is_partial);
	for (const char *next; !*only && (next = backup_target_next(b, name)) != NULL;) {
		snprintf(name, sizeof(name), "%s", next);
		if (target_backups_push(c, name, backups, windows, warnings, &is_partial) != 0) {
			js_push_text(warnings, c->why.message);
			is_partial = true;
		}
	}
	result_list(c, "backups", backups);
	js_set(c->result, "jobs", unfinished_jobs(c, only));
	js_set(c->result, "windows", windows);
	js_set_bool(c->result, "is_partial", is_partial);
	js_set(c->result, "warnings", warnings);
	return err;
}

int arg_point_time(struct call *c, uint64_t *at_ms)
{
	*at_ms = 0;
	if (!arg_is_set(c, "at"))
		return 0;
	struct js *text = js_object();
	uint64_t wall_ns = 0;
	js_set_text(text, "at", arg_text(c, "at"));
	if (strcmp(arg_text(c, "at"), "latest") == 0)
		*at_ms = POINT_LATEST;
	else if (js_time(js_get(text, "at"), &wall_ns))
		*at_ms = wall_ns / NS_PER_MS;
	js_free(text);
	return *at_ms ? 0
		      : why_set(&c->why, OXE_INVAL,
				"\"at\" must be \"latest\", or a time like 2026-01-31T02:00:00.000Z");
}

int backup_show(struct call *c)
{
	char target[POOL_NAME_MAX + 1], ref[REF_TEXT_MAX], kept[POOL_NAME_MAX + 1];
	struct point_choice choice = {0};
	struct id_list members = {0};
	uint64_t at_ms;
	node_facts_catch_up(c->api->node);
	int err = arg_point_time(c, &at_ms);
	if (!err && at_ms && strchr(param(c, 0), '@'))
		err = why_set(&c->why, OXE_INVAL, "a time goes with a volume, not with one of its backups");
	if (!err && !at_ms && arg_bool(c, "with_group"))
		err = why_set(&c->why, OXE_INVAL, "a group's instant needs a time, such as latest");
	if (!err)
		err = backup_target_resolve(c->api->backups, arg_text(c, "target"), target, &c->why);
	if (!err)
		err = at_ms ? backup_point_choose(c->api->backups, target, ref_tidy(param(c, 0), ref), at_ms,
						  arg_bool(c, "with_group") ? &members : NULL, &choice,
						  &c->why)
			    : backup_find_info(c->api->backups, target, ref_tidy(param(c, 0), ref),
					       &choice.base, &c->why);
	if (!err && at_ms == POINT_LATEST && !members.count)
		err = backup_newest_check(c->api->backups, target, &choice, &c->why);
	if (!err) {
		c->result = show_backup(target, &choice.base);
		js_set_text(c->result, "kept_snapshot",
			    backup_kept_snapshot(c->api->node, target, &choice.base, kept) ? kept : NULL);
	}
	if (!err && at_ms) {
		js_set_text(c->result, "at", arg_text(c, "at"));
		js_set_time(c->result, "point", choice.wall_ms * NS_PER_MS);
		js_set_u64(c->result, "point_count", choice.chain.count);
	}
	if (!err && arg_bool(c, "with_group"))
		js_set(c->result, "group_volume_ids", js_array());
	for (size_t i = 0; !err && i < members.count; i++)
		js_push_text(js_get(c->result, "group_volume_ids"),
			     uuid_format(&members.ids[i], (char[UUID_TEXT_LEN + 1]){0}));
	free(members.ids);
	point_list_free(&choice.chain);
	return err;
}

/* Nothing holds a backup between two requests, so it can be deleted and its id used again. */
static int backup_same_check(const struct call *c, const struct backup_info *info, struct objects_why *said)
{
	struct js *shown = show_backup("", info);
	const bool is_same =
		!*arg_text(c, "created") || document_is(shown, "created", arg_text(c, "created"));
	js_free(shown);
	return is_same ? 0
		       : objects_fail(said, OXE_NOENT, "backup %s@%s was replaced", info->volume_name,
				      info->name);
}

static int extents_answer(void *call, const char *target, struct image *image, struct objects_why *said)
{
	struct call *c = call;
	const uint64_t size_bytes = image->info.size_bytes,
		       offset_bytes = u64_min(arg_number(c, "offset_bytes", 0), size_bytes);
	uint64_t end_bytes = u64_min(offset_bytes + EXTENTS_SPAN_BYTES, size_bytes);
	size_t limit = arg_number(c, "limit", 1000), count = 0;
	struct image_range *ranges = mem_alloc(limit * sizeof(*ranges));
	int err = backup_same_check(c, &image->info, said);
	if (!err)
		err = image_extents(image, offset_bytes, end_bytes - offset_bytes, ranges, limit, &count,
				    said);
	if (!err) {
		struct js *extents = js_array();
		for (size_t i = 0; i < count; i++) {
			struct js *extent = js_object();
			js_set_u64(extent, "offset_bytes", ranges[i].offset_bytes);
			js_set_u64(extent, "length_bytes", ranges[i].len_bytes);
			js_push(extents, extent);
		}
		if (count == limit)
			end_bytes = ranges[count - 1].offset_bytes + ranges[count - 1].len_bytes;
		result_list(c, "extents", extents);
		js_set(c->result, "next_offset_bytes",
		       end_bytes < size_bytes ? js_number(end_bytes) : js_null());
		js_set(c->result, "backup", show_backup(target, &image->info));
	}
	free(ranges);
	return err;
}

int backup_extents_get(struct call *c)
{
	char ref[REF_TEXT_MAX];
	return backup_read(c->api->backups, arg_text(c, "target"), ref_tidy(param(c, 0), ref), extents_answer,
			   c, &c->why);
}

static int data_answer(void *call, const char *target, struct image *image, struct objects_why *said)
{
	struct call *c = call;
	const size_t len_bytes = arg_number(c, "length_bytes", 0);
	char *data = mem_alloc(len_bytes + 1);
	(void)target;
	int err = backup_same_check(c, &image->info, said);
	if (!err)
		err = image_read(image, data, arg_number(c, "offset_bytes", 0), len_bytes, NULL, said);
	if (err) {
		free(data);
		return err;
	}
	data[len_bytes] = '\0';
	c->content_type = "application/octet-stream";
	c->text = (struct text){data, len_bytes, len_bytes + 1};
	return 0;
}

int backup_data_get(struct call *c)
{
	char ref[REF_TEXT_MAX];
	const uint64_t len_bytes = arg_number(c, "length_bytes", 0);
	if (!len_bytes || len_bytes > READ_MAX_BYTES)
		return why_set(&c->why, OXE_INVAL, "\"length_bytes\" must be 1 to %llu",
			       (unsigned long long)READ_MAX_BYTES);
	const int err = call_memory_take(c, 2 * len_bytes); /* as stored, and as sent */
	return err ? err
		   : backup_read(c->api->backups, arg_text(c, "target"), ref_tidy(param(c, 0), ref),
				 data_answer, c, &c->why);
}

int target_claim_source_get(struct call *c)
{
	char target[POOL_NAME_MAX + 1];
	const uint64_t before_s = u64_min(arg_number(c, "before_s", 0), UINT64_MAX / NS_PER_S);
	const struct claim_query query = {.target = target,
					  .claim = arg_text(c, "claim"),
					  .except = arg_text(c, "except"),
					  .is_standby = arg_bool(c, "standby"),
					  .before_wall_ns = u64_or(before_s * NS_PER_S, UINT64_MAX),
					  .request_id = arg_uuid_or_new(c, "request_id")};
	struct claim_source source;
	node_facts_catch_up(c->api->node);
	int err = backup_target_resolve(c->api->backups, param(c, 0), target, &c->why);
	if (!err)
		err = backup_claim_find(c->api->backups, &query, &source, &c->why);
	if (err)
		return err;
	c->result = js_object();
	js_set_bool(c->result, "starts_empty", !source.is_found);
	if (source.is_found) {
		js_set(c->result, "backup", show_backup(target, &source.backup));
		js_set_text(c->result, "content", source.content);
		js_set_time(c->result, "point", source.point_ms * NS_PER_MS);
	}
	return 0;
}

int claim_recovery_get(struct call *c)
{
	return result_none(c, backup_claim_survivor_check(c->api->node, arg_text(c, "claim"), &c->why));
}

int target_claim_backup_get(struct call *c)
{
	char target[POOL_NAME_MAX + 1];
	struct backup_info backup;
	int err = backup_target_resolve(c->api->backups, param(c, 0), target, &c->why);
	if (!err)
		err = backup_claim_latest(c->api->backups, target, arg_text(c, "claim"),
					  &arg(c, "except_volume")->uuid, &backup, &c->why);
	if (err)
		return err;
	c->result = js_object();
	if (backup.is_complete)
		js_set(c->result, "backup", show_backup(target, &backup));
	return 0;
}

int backup_delete_call(struct call *c)
{
	char ref[REF_TEXT_MAX], target[POOL_NAME_MAX + 1];
	struct backup_info info;
	struct node_why ignored; /* the deletion says what is wrong with the request */
	if (backup_target_resolve(c->api->backups, arg_text(c, "target"), target, &ignored) == 0 &&
	    backup_find_info(c->api->backups, target, ref_tidy(param(c, 0), ref), &info, &ignored) == 0) {
		const int err = readers_refuse(c, "image_id", &info.id, 1, target);
		if (err)
			return err;
	}
	return result_none(c, backup_delete(c->api->backups, arg_text(c, "target"),
					    ref_tidy(param(c, 0), ref), &c->why));
}

int backup_verifications_create(struct call *c)
{
	char ref[REF_TEXT_MAX];
	const struct uuid id = arg_uuid_or_new(c, "id");
	bool created;
	int err = backup_verify(c->api->backups, &id, arg_text(c, "target"),
				ref_tidy(arg_text(c, "backup"), ref), arg_bool(c, "quick"),
				arg_number(c, "limit_bytes_per_s", 0), &created, &c->why);
	return err ? err : result_durable_job(c, &id, created);
}

int backed_up_volume_refuse(struct call *c, const char *volume_ref)
{
	struct volume_ref v;
	struct node_why why;
	if (volume_resolve(c->api->node, volume_ref, &v, &why) != 0)
		return 0;
	return backup_source_check(c->api->backups, &v.id, NULL, &c->why);
}

int backed_up_snapshot_refuse(struct call *c, const char *snapshot_ref)
{
	struct node_snapshot s;
	struct node_why why;
	if (!document_count(node_facts(c->api->node), DOCUMENT_JOB) ||
	    node_snapshot_get(c->api->node, snapshot_ref, &s, &why) != 0)
		return 0;
	return backup_source_check(c->api->backups, &s.info.volume_id, &s.info.id, &c->why);
}
