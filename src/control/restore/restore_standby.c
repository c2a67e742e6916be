/*
 * restore_standby.c: a standby volume follows the backups of another, until it is promoted.
 *
 * It keeps its marker all the while. Each backup is written into the head, and then kept as a snapshot that replaces the previous one,
 * unless its group still needs that (restore_group.c). So the latest snapshot is always a whole backup, and the marker's source says what
 * the head holds. It is the backup's incarnation_fold, or its plain id if its time was not stored:
 *
 *     the snapshot's backup   nothing more
 *     another backup          part of that one
 *     nil                     anything: it is being discarded
 *
 * The differences come from the two backups' indexes, and for a restore point also from the headers of the points since its backup. If any of
 * that is gone, they come from comparing the volume with the hashes.
 *
 * A restore point (restore_standby_points.c) is kept in the same way, with its content's id and its time in place of a backup's.
 */
#include "control/restore/restore_standby.h"

#include "base/log.h"
#include "control/backup/backup_history.h"
#include "control/backup/backup_settings.h"
#include "control/scrub/scrub.h"

#include <stdio.h>

#define SNAPSHOT_PREFIX                                                                                      \
	STANDBY_SNAPSHOT_PREFIX /* then the backup's id, a dot, its time in ms, in hex, and a suffix */
#define REPAIR_RETRY_NS (600 * NS_PER_S)
#define SPACE_RETRY_NS	(300 * NS_PER_S)
#define MOVE_LOOK_S	10u /* between the looks for the first point of a new site */
#define NAMESAKES_MAX	64u
#define NAMESAKE_LOOKS	5u /* one look in so many searches for them, which lists all volumes of the target */

/* ---- its snapshots ---- */

static bool snapshot_note(void *ctx, const struct node_snapshot *s)
{
	struct standby_snapshot *found = ctx, next = {.id = s->info.id};
	char id[UUID_TEXT_LEN + 1];
	const char *text = s->info.name + strlen(SNAPSHOT_PREFIX);
	if (strncmp(s->info.name, SNAPSHOT_PREFIX, strlen(SNAPSHOT_PREFIX)) != 0 ||
	    strlen(text) <= UUID_TEXT_LEN)
		return true;
	snprintf(id, sizeof(id), "%.36s", text);
	next.backup = incarnation_of_ms((struct uuid){0}, strtoull(text + UUID_TEXT_LEN + 1, NULL, 16));
	next.has_suffix = strpbrk(text, "rq") != NULL;
	next.is_of_demotion = strchr(text, 'h') != NULL;
	next.is_point = standby_point_name_is(s->info.name);
	if (uuid_parse(id, &next.backup.id) == 0)
		*found = next;
	return true;
}

int standby_snapshot_find(struct node *n, const struct uuid *volume_id, struct standby_snapshot *out,
			  struct node_why *why)
{
	char id[UUID_TEXT_LEN + 1];
	*out = (struct standby_snapshot){0};
	return node_snapshot_walk(n, uuid_format(volume_id, id), snapshot_note, out, why);
}

void standby_snapshot_name(struct incarnation backup, const char *suffix, char name[POOL_NAME_MAX + 1])
{
	snprintf(name, POOL_NAME_MAX + 1, SNAPSHOT_PREFIX "%s.%llx%s",
		 uuid_format(&backup.id, (char[UUID_TEXT_LEN + 1]){0}),
		 (unsigned long long)incarnation_ms(backup), suffix);
}

bool standby_snapshot_is_held(struct restores *r, const struct node_snapshot *s)
{
	struct standby_snapshot one = {0};
	struct job job;
	snapshot_note(&one, s);
	const bool is_held = restore_job_find(r, &s->info.volume_id, &job) && !uuid_is_nil(&one.id) &&
			     standby_group_holds(js_get(job.checkpoint, "group"), &one.backup.id);
	job_clear(&job);
	return is_held;
}

struct snapshot_search {
	struct uuid backup_id;
	struct standby_snapshot found;
	uint64_t size_bytes;
};

static bool snapshot_match(void *ctx, const struct node_snapshot *s)
{
	struct snapshot_search *search = ctx;
	struct standby_snapshot one = {0};
	snapshot_note(&one, s);
	if (!uuid_is_nil(&one.id) && uuid_equal(&one.backup.id, &search->backup_id)) {
		search->found = one;
		search->size_bytes = s->info.size_bytes;
	}
	return true;
}

/* Its latest snapshot of that backup. */
static int snapshot_search(const struct standby *s, struct snapshot_search *search, struct node_why *why)
{
	char volume[UUID_TEXT_LEN + 1];
	return node_snapshot_walk(s->io.node, uuid_format(&s->io.id, volume), snapshot_match, search, why);
}

struct snapshot_sweep {
	const struct standby *standby;
	struct id_list unneeded;
	struct standby_snapshot passed_over;
};

/* The other site may have had several terms since this one last looked. */
static bool was_promoted(const struct standby *s, const struct standby_snapshot *snapshot)
{
	for (size_t i = 0; i < ARRAY_COUNT(s->term_sources); i++)
		if (s->term_sources[i] == term_source_of(&snapshot->backup.id))
			return true;
	return false;
}

static bool snapshot_collect(void *ctx, const struct node_snapshot *snapshot)
{
	struct snapshot_sweep *sweep = ctx;
	const struct standby *s = sweep->standby;
	struct standby_snapshot one = {0};
	snapshot_note(&one, snapshot);
	const bool is_needed =
		volume_io_is_marked(&s->io) && (uuid_equal(&one.backup.id, &s->applied.backup.id)
							? uuid_equal(&one.id, &s->applied.id)
							: standby_group_holds(s->group, &one.backup.id));
	if (uuid_is_nil(&one.id) || (is_needed && s->status.stage < STAGE_TAKING_OVER) ||
	    !node_facts(s->io.node))
		return true;
	if (!uuid_equal(&one.backup.id, &s->applied.backup.id) &&
	    hand_over_is_passed_over(&s->io, s->status.term, &one) && !was_promoted(s, &one))
		sweep->passed_over = one;
	else if (!is_needed && !snapshot->info.open_count)
		id_push(&sweep->unneeded, &one.id);
	return true;
}

void standby_snapshots_delete(const struct standby *s)
{
	char volume[UUID_TEXT_LEN + 1], id[UUID_TEXT_LEN + 1], ref[2 * UUID_TEXT_LEN + 2];
	struct snapshot_sweep sweep = {.standby = s};
	struct node_why why;
	(void)!node_snapshot_walk(s->io.node, uuid_format(&s->io.id, volume), snapshot_collect, &sweep, &why);
	for (size_t i = 0; i < sweep.unneeded.count; i++) {
		snprintf(ref, sizeof(ref), "%s@%s", volume, uuid_format(&sweep.unneeded.ids[i], id));
		(void)!node_snapshot_delete(s->io.node, ref, &why);
	}
	(void)!hand_over_keep(&s->io, &sweep.passed_over, &why); /* the next look repeats it */
	free(sweep.unneeded.ids);
}

/* Takes another snapshot of what `earlier` holds, which the head equals. Every other one has a suffix, since it needs another name. */
static int snapshot_renew(struct standby *s, const struct standby_snapshot *earlier, struct node_why *why)
{
	char name[POOL_NAME_MAX + 1];
	standby_snapshot_name(earlier->backup,
			      earlier->is_point	    ? (earlier->has_suffix ? "p" : "q")
			      : earlier->has_suffix ? ""
						    : "r",
			      name);
	char *ref = mem_printf("%s@%s", uuid_format(&s->io.id, (char[UUID_TEXT_LEN + 1]){0}), name);
	(void)!node_snapshot_delete(s->io.node, ref, &(struct node_why){0}); /* a crash may have left it */
	free(ref);
	int err = volume_io_snapshot(&s->io, name);
	err = err ? restore_volume_failed(&s->io, err, why)
		  : standby_snapshot_find(s->io.node, &s->io.id, &s->applied, why);
	if (!err)
		standby_position_find(s, NULL);
	return err;
}

int standby_head_keep(struct standby *s, const struct standby_snapshot *content, struct node_why *why)
{
	struct snapshot_search kept = {.backup_id =
					       content->backup.id}; /* if it has gone back from this one */
	struct standby_snapshot earlier = *content;
	const int err = snapshot_search(s, &kept, why);
	earlier.has_suffix = !incarnation_equal(kept.found.backup, content->backup) || kept.found.has_suffix;
	return err ? err : snapshot_renew(s, &earlier, why);
}

int standby_head_discard(struct standby *s, struct node_why *why)
{
	const struct uuid applied_id = incarnation_fold(s->applied.backup);
	if (uuid_equal(&s->io.marker.source_id, &applied_id) ||
	    uuid_equal(&s->io.marker.source_id, &s->applied.backup.id))
		return 0;
	int err = volume_io_mark(&s->io, INCOMPLETE_STANDBY, &(struct uuid){0}, why);
	if (err)
		return err;
	err = volume_io_revert(&s->io, &s->applied.id);
	return err ? restore_volume_failed(&s->io, err, why)
		   : volume_io_mark(&s->io, INCOMPLETE_STANDBY, &s->applied.backup.id, why);
}

/* ---- following ---- */

const struct backup_info *standby_backup_in(const struct backup_list *list, const struct uuid *id)
{
	for (size_t i = 0; i < list->count; i++)
		if (uuid_equal(&list->backups[i].id, id))
			return &list->backups[i];
	return NULL;
}

static bool is_applied(const struct backup_info *b, const struct standby_snapshot *applied)
{
	return b && incarnation_equal(INCARNATION_OF(b), applied->backup);
}

/* The one that it has applied, or passed on its way to a point. */
static const struct standby_snapshot *backup_of(const struct standby *s)
{
	return s->applied.is_point ? &s->passed : &s->applied;
}

/* A deletion never takes the standby back. */
const struct backup_info *standby_backup_due(const struct backup_list *list,
					     const struct standby_snapshot *applied,
					     const struct backup_info *before)
{
	const struct backup_info *latest = NULL, *have = standby_backup_in(list, &applied->backup.id);
	for (const struct backup_info *b = list->backups; b < list->backups + list->count; b++)
		if (b->is_complete && (!before || backup_age_compare(b, before) < 0) &&
		    (!latest || backup_age_compare(b, latest) > 0))
			latest = b;
	if (!latest || uuid_is_nil(&applied->id))
		return latest;
	if (is_applied(have, applied))
		return backup_age_compare(latest, have) > 0 ? latest : NULL;
	/* The applied one was deleted, perhaps because a wrong clock had dated it in the future. */
	bool is_later = false;
	for (const struct backup_info *b = list->backups; b <= latest; b++)
		is_later |= b->is_complete && applied->sequence && b->sequence > applied->sequence &&
			    backup_option_get(b, BACKUP_OPTION_NEW_SNAPSHOT, (char[2]){0}, 2);
	return is_later || latest->created_wall_ns >= applied->backup.created_wall_ns ? latest : NULL;
}

/* `listed` is the backup with the applied one's id, or NULL. The checkpoint keeps the number for after its deletion. */
static uint64_t applied_sequence(const struct standby *s, const struct backup_info *listed)
{
	if (s->applied.is_point)
		return s->passed.sequence;
	if (listed && is_applied(listed, &s->applied))
		return listed->sequence;
	return uuid_equal(&s->status.backup_id, &s->applied.backup.id) ? s->status.backup_sequence : 0;
}

/* The longest time between two of the scheduled backups in the list; 0 if it has fewer. */
static uint64_t schedule_gap_s(const struct backup_list *list)
{
	uint64_t gap_ns = 0, last_ns = 0;
	for (const struct backup_info *b = list->backups; b < list->backups + list->count; b++) {
		if (!b->is_complete || !*b->schedule || b->created_wall_ns <= last_ns)
			continue;
		if (last_ns)
			gap_ns = u64_max(gap_ns, b->created_wall_ns - last_ns);
		last_ns = b->created_wall_ns;
	}
	return u64_div_up(gap_ns, NS_PER_S);
}

/* When the source's schedule counts as stopped, if it makes no more backups. It allows for slow ones. 0: that is not known. */
static uint64_t overdue_s(const struct backup_list *list)
{
	uint64_t time_s = 0;
	for (const struct backup_info *b = list->backups; b < list->backups + list->count; b++) {
		struct backup_settings settings;
		if (!b->is_complete)
			continue;
		backup_settings_read(b, &settings);
		const uint64_t took_s =
			(u64_max(b->finished_wall_ns, b->created_wall_ns) - b->created_wall_ns) / NS_PER_S;
		if (settings.overdue_s)
			time_s = settings.overdue_s + 2 * took_s;
		else if (b->created_wall_ns / NS_PER_S > time_s) /* it is backed up in another way now */
			time_s = 0;
	}
	return time_s;
}

static int64_t skew_of(const struct standby *s, uint64_t wall_ms)
{
	for (const struct standby_skew *each = s->skews; each < s->skews + ARRAY_COUNT(s->skews); each++)
		if (each->wall_ms == wall_ms)
			return each->skew_ms;
	return 0;
}

void standby_skew_note(struct standby *s, uint64_t wall_ms, int64_t skew_ms)
{
	if (skew_ms && !skew_of(s, wall_ms))
		s->skews[s->skew_count++ % ARRAY_COUNT(s->skews)] = (struct standby_skew){wall_ms, skew_ms};
}

static void backup_skew_note(struct standby *s, const struct backup_info *b)
{
	struct point_position at;
	const int64_t skew_ms = backup_skew_ms(b);
	standby_skew_note(s, incarnation_ms(INCARNATION_OF(b)), skew_ms);
	if (backup_point_position(b, &at))
		standby_skew_note(s, at.wall_ms, skew_ms);
}

static int64_t noted_skew_ms(const struct standby_status *status)
{
	return status->target_checked_ms ? (int64_t)(status->target_checked_ms - status->checked_ms) : 0;
}

int64_t standby_clock_loss_ms(struct restores *r, const char *target, const struct standby_status *status)
{
	return point_clock_skew_ms(r->backups, target, noted_skew_ms(status)) - noted_skew_ms(status);
}

/* Notes from when its lag counts, by this node's clock. The target's clock translates its source's times, and those of its last note. While it
 * stays at one point or backup, its lag is shortened only by what a heartbeat adds. */
static void lag_begin_note(struct standby *s, int64_t now_ms)
{
	struct standby_status *status = &s->status;
	const struct point_beat beat = s->applied.is_point ? standby_beat(s) : (struct point_beat){};
	const struct point_position at =
		s->applied.is_point ? s->at
				    : (struct point_position){.wall_ms = incarnation_ms(s->applied.backup)};
	const bool stays = status->lag_begin_ms && uuid_equal(&status->point_id, &at.content_id) &&
			   status->point_place == point_place(&at);
	const uint64_t data_ms = u64_max(stays ? status->data_ms : at.wall_ms, beat.until_ms);
	const int64_t loss_ms = standby_clock_loss_ms(s->restores, s->target_name, status),
		      own_skew_ms = noted_skew_ms(status) + loss_ms;
	const int64_t looked_ms = status->checked_ms ? (int64_t)status->checked_ms - loss_ms
						     : (int64_t)(job_of(s->run)->created_wall_ns / NS_PER_MS);
	/* A source without heartbeats may note no skew, so its clock is either the target's or this one. */
	const int64_t skew_ms = skew_of(s, at.wall_ms) ?: beat.place || own_skew_ms > 0 ? 0 : own_skew_ms;
	int64_t begin_ms = (int64_t)data_ms + skew_ms - own_skew_ms;
	if (stays) {
		const int64_t kept_ms = (int64_t)(status->lag_begin_ms + data_ms - status->data_ms) -
					loss_ms - (looked_ms > now_ms ? looked_ms - now_ms : 0);
		begin_ms = skew_of(s, at.wall_ms) && begin_ms < kept_ms ? begin_ms : kept_ms;
	} else if (begin_ms > now_ms) {
		/* A fast clock would hide the lag until then. A backup may be found a whole interval after it came. */
		const uint64_t unseen_s = s->applied.is_point
						  ? 0
						  : u64_or(document_u64(job_of(s->run)->spec, "interval_s"),
							   STANDBY_INTERVAL_S);
		begin_ms = (looked_ms < now_ms ? looked_ms : now_ms) - (int64_t)unseen_s * 1000;
	}
	status->lag_begin_ms = data_ms && begin_ms > 0 ? (uint64_t)begin_ms : 0;
	status->data_ms = data_ms;
	status->point_id = at.content_id;
	status->point_place = point_place(&at);
	status->has_heartbeat = beat.place;
	status->checked_ms = (uint64_t)now_ms;
	status->target_checked_ms = own_skew_ms ? (uint64_t)(now_ms + own_skew_ms) : 0;
	s->gap_ms = u64_or(beat.every_s * 1000, s->gap_ms);
}

void standby_status_note(struct standby *s, const struct backup_info *applied, const struct backup_info *due)
{
	struct standby_status *status = &s->status;
	const struct incarnation backup = backup_of(s)->backup;
	const uint64_t now_ms = rt_wall_ns(node_rt(s->io.node)) / NS_PER_MS;
	status->backup_sequence = applied_sequence(s, applied);
	if (applied || uuid_is_nil(&s->applied.id) || !uuid_equal(&status->backup_id, &backup.id))
		snprintf(status->backup, sizeof(status->backup), "%s", applied ? applied->name : "");
	if (applied) {
		char set[sizeof(status->schedule_set)];
		/* Each cluster names a claim's volume after its own PersistentVolume, which is no rename to warn of. */
		snprintf(status->source_name, sizeof(status->source_name), "%s",
			 *applied->claim && uuid_equal(&s->source_id, &s->io.id) ? "" : applied->volume_name);
		if (backup_option_get(applied, BACKUP_OPTION_SCHEDULE_SET, set, sizeof(set)))
			memcpy(status->schedule_set, set, sizeof(set));
	}
	status->backup_id = backup.id;
	status->backup_created_ms = incarnation_ms(backup);
	status->point_ms = s->applied.is_point ? s->at.wall_ms : 0;
	status->points_have_ended = s->points_have_ended;
	snprintf(status->applying, sizeof(status->applying), "%s", due ? due->name : "");
	/* Neither a retry nor a still newer backup makes it less behind. */
	status->applying_since_ms = due ? u64_or(status->applying_since_ms, now_ms) : 0;
	lag_begin_note(s, (int64_t)now_ms);
	status->point_gap_ms = s->gap_ms;
}

struct js *standby_checkpoint(const struct standby *s)
{
	struct js *checkpoint = standby_status_encode(&s->status, job_of(s->run)->checkpoint);
	js_set(checkpoint, "group", js_copy(s->group));
	if (s->namesakes)
		js_set_also(checkpoint, "namesakes", s->namesakes);
	return checkpoint;
}

int standby_store(struct standby *s, struct node_why *why)
{
	return job_checkpoint(s->run, standby_checkpoint(s), why);
}

static void group_hold(const struct standby *s)
{
	standby_group_hold(s->restores, job_of(s->run), s->group, &s->applied.backup.id,
			   s->applied.is_point ? s->at.wall_ms : 0);
}

int standby_advanced(struct standby *s, struct node_why *why)
{
	group_hold(s);
	standby_status_note(s, NULL, NULL);
	const int err = standby_store(s, why);
	if (!err)
		standby_snapshots_delete(s);
	return err;
}

static int labels_follow(const struct standby *s, const struct backup_info *due, struct node_why *why)
{
	const struct js *spec = job_of(s->run)->spec;
	const bool is_content_only = js_get(spec, "requested_backup") && !js_get(spec, "settings");
	if (!js_true(js_get(spec, "keep_id")) || is_content_only)
		return 0;
	const int err = standby_labels_follow_backup(s->io.node, &s->io.id, due, why);
	return job_error_is_temporary(err) ? err : 0; /* too many labels must not cost it its data */
}

int standby_head_fill(struct standby *s, const struct backup_info *due, bool rewrites, struct node_why *why)
{
	backup_skew_note(s, due);
	struct target *target = s->target->target;
	struct restore_source source = {0};
	struct objects_why cause;
	bool has_applied = !uuid_is_nil(&s->applied.id);
	const struct incarnation backup = incarnation_of_ms(due->id, incarnation_ms(INCARNATION_OF(due)));
	int err = target_image_open(target, &due->volume_id, &due->id, &source.image, &cause);
	if (!err && !incarnation_equal(INCARNATION_OF(&source.image->info), backup))
		err = objects_fail(&cause, OXE_NOTREADY, "backup %s was replaced just now", due->name);
	s->is_target_at_fault = err != 0;
	err = restore_target_failed(s->run, err, &cause, why);
	struct point_changes *changes =
		!err && s->applied.is_point && !rewrites
			? repo_point_changes(target, &due->volume_id, &s->applied.backup.id, s->io.size_bytes)
			: nullptr;
	source.beyond_base = changes;
	if (!err && has_applied && (changes || !s->applied.is_point)) {
		int base_err = target_image_open(target, &due->volume_id,
						 changes ? &changes->backup_id : &s->applied.backup.id,
						 &source.base, &cause);
		source.base = base_err ? NULL : source.base;
		if (source.base &&
		    !(changes ? uuid_equal(&source.base->info.snapshot_id, &changes->backup_content_id)
			      : is_applied(&source.base->info, &s->applied))) {
			image_close(source.base);
			source.base = NULL;
		}
		s->is_target_at_fault = job_error_is_temporary(base_err);
		err = restore_target_failed(s->run, s->is_target_at_fault ? base_err : 0, &cause, why);
	}
	if (!err)
		err = labels_follow(s, due, why);
	const struct uuid due_id = incarnation_fold(backup);
	if (!err && has_applied && !uuid_equal(&s->io.marker.source_id, &due_id))
		err = standby_head_discard(s, why);
	if (!err)
		err = volume_io_mark(&s->io, INCOMPLETE_STANDBY, &due_id, why);
	if (!err)
		err = restore_copy(s->run, &s->io, &source, &s->is_target_at_fault, why);
	bool may_be_base = source.base && s->is_target_at_fault && err == OXE_NOENT;
	image_close(source.base);
	source.base = NULL;
	if (may_be_base) /* that was deleted meanwhile */
		err = restore_copy(s->run, &s->io, &source, &s->is_target_at_fault, why);
	/* It tries again and again, and a pack may be on its way. */
	if (source.image && !due->damaged_bytes && !source.image->damage_seen.may_return)
		backup_damage_check(s->target, source.image);
	image_close(source.image);
	free(changes);
	return err;
}

int standby_backup_apply(struct standby *s, const struct backup_info *due, struct node_why *why)
{
	const struct standby_snapshot content = {
		.backup = incarnation_of_ms(due->id, incarnation_ms(INCARNATION_OF(due)))};
	const struct uuid due_id = incarnation_fold(content.backup);
	bool is_there;
	int err = standby_points_reach(s, due, &is_there, why);
	if (!err && is_there) {
		err = labels_follow(s, due, why);
		if (!err)
			err = standby_head_discard(s, why);
		if (!err)
			err = volume_io_mark(&s->io, INCOMPLETE_STANDBY, &due_id, why);
	} else if (!err && (err = job_turn(s->run, why)) == 0) {
		err = standby_head_fill(s, due, false, why);
		job_turn_end(s->run);
	}
	if (!err)
		err = standby_head_keep(s, &content, why);
	if (!err)
		LOG_INFO("standby.applied", "the standby applied a backup", F_UUID("volume", &s->io.id),
			 F_STR("volume_name", s->io.name), F_UUID("backup", &due->id),
			 F_STR("backup_name", due->name));
	return err;
}

bool standby_is_to_be_promoted(const struct standby *s)
{
	return js_is_object(js_get(job_of(s->run)->spec, "promotion"));
}

/* Is something that the last scrub has listed still unreadable? Its result stays until the next scrub. */
static bool has_damage(const struct standby *s, const struct scrub_result *scrub)
{
	void *block = mem_alloc_aligned(RT_IO_ALIGN, POOL_BLOCK_BYTES);
	int err = 0;
	for (uint32_t i = 0; i < scrub->range_count && err != OXE_IO && err != OXE_CORRUPT; i++)
		if (scrub->ranges[i].is_unreadable)
			err = volume_io_read(&s->io, &s->applied.id, block,
					     u64_align_down(scrub->ranges[i].offset_bytes, POOL_BLOCK_BYTES),
					     POOL_BLOCK_BYTES);
	free(block);
	return err == OXE_IO || err == OXE_CORRUPT;
}

bool standby_is_damaged(const struct standby *s)
{
	struct scrub_record scrub;
	scrub_record_load(s->io.node, &s->io.id, &scrub);
	/* The last scrub may have run before the repair, or beside it. */
	return (scrub.last.unreadable_bytes || scrub.has_lost_blocks) &&
	       (!s->was_repaired || has_damage(s, &scrub.last));
}

/* Compares the whole volume with the applied backup, because a scrub lists only its first findings. The head equals that backup throughout. */
static int backup_reapply(struct standby *s, const struct backup_info *applied, struct node_why *why)
{
	struct restore_source source = {0};
	struct objects_why cause;
	int err = target_image_open(s->target->target, &applied->volume_id, &applied->id, &source.image,
				    &cause);
	if (!err && !is_applied(&source.image->info, &s->applied))
		err = objects_fail(&cause, OXE_NOTREADY, "backup %s was replaced just now", applied->name);
	err = restore_target_failed(s->run, err, &cause, why);
	if (!err)
		err = standby_head_discard(s, why);
	if (!err && s->io.marker.done_bytes && (err = volume_io_checkpoint(&s->io, 0)) != 0)
		err = restore_volume_failed(&s->io, err, why);
	if (!err)
		err = restore_copy(s->run, &s->io, &source, NULL, why);
	image_close(source.image);
	return err ? err : snapshot_renew(s, &s->applied, why);
}

/* A failure stops neither the following nor a promotion. The volume's health goes on showing the damage. */
static void damage_repair(struct standby *s, const struct backup_list *list)
{
	const struct backup_info *applied = standby_backup_in(list, &s->applied.backup.id);
	struct node *n = s->io.node;
	struct scrub_record scrub;
	struct node_why why;
	scrub_record_load(n, &s->io.id, &scrub);
	if ((!s->applied.is_point && !is_applied(applied, &s->applied)) ||
	    (rt_now_ns(node_rt(n)) < s->repair_due_ns && !standby_is_to_be_promoted(s)) ||
	    !has_damage(s, &scrub.last) || job_turn(s->run, &why) != 0)
		return;
	const int err = s->applied.is_point ? standby_point_seek(s, list, s->at.wall_ms, true, &why)
					    : backup_reapply(s, applied, &why);
	job_turn_end(s->run);
	if (err) {
		s->repair_due_ns = rt_now_ns(node_rt(n)) + REPAIR_RETRY_NS;
		LOG_WARN("standby.repair_failed", why.message, F_UUID("volume", &s->io.id),
			 F_STR("volume_name", s->io.name), F_ERR(err));
		return;
	}
	s->was_repaired = true;
	standby_snapshots_delete(s);
	LOG_INFO("standby.repaired", "the standby fetched its damaged blocks again",
		 F_UUID("volume", &s->io.id), F_STR("volume_name", s->io.name));
	/* If this fails, the daily scrub of a damaged volume notices. */
	(void)!scrub_result_outdate(s->restores->scrubs, &s->io.id, &why);
}

/* A volume on Kubernetes is known by its claim. */
static const char *known_name(const struct backup_info *b)
{
	return *b->claim ? b->claim : b->volume_name;
}

/*
 * Notes the volume that has taken the source's place under `name`: one that is backed up under it only since the source last was.
 * One that had the name before is a mere namesake. Those go into `namesakes`, because retention deletes the backups that show it.
 */
static int name_successor_seek(struct standby *s, const struct backup_list *own, const char *name,
			       struct js *namesakes, struct node_why *why)
{
	const struct backup_info *successor = NULL;
	struct backup_list all = {0};
	struct objects_why cause;
	uint64_t last_wall_ns = job_of(s->run)->created_wall_ns; /* if no such backup is left */
	for (const struct backup_info *b = own->backups; b < own->backups + own->count; b++)
		if (b->is_complete && strcmp(known_name(b), name) == 0)
			last_wall_ns = b->created_wall_ns;
	int err = restore_target_failed(s->run, target_list_indexed(s->target->target, name, &all, &cause),
					&cause, why);
	s->is_target_at_fault = err != 0;
	for (size_t first = 0, end = 0; !err && first < all.count; first = end) {
		char id[UUID_TEXT_LEN + 1];
		const struct uuid *volume_id = &all.backups[first].volume_id;
		const struct backup_info *newest = NULL;
		bool is_namesake = document_is(s->namesakes, uuid_format(volume_id, id), name);
		for (; end < all.count && uuid_equal(&all.backups[end].volume_id, volume_id); end++) {
			const struct backup_info *b = &all.backups[end];
			const bool has_name = strcmp(known_name(b), name) == 0;
			is_namesake |= has_name && b->created_wall_ns <= last_wall_ns;
			if (b->is_complete)
				newest = has_name ? b : NULL;
		}
		if (uuid_equal(volume_id, &s->source_id))
			continue;
		if (is_namesake && js_length(namesakes) < NAMESAKES_MAX)
			js_set_text(namesakes, id, name);
		if (!is_namesake && newest &&
		    (!successor || newest->created_wall_ns > successor->created_wall_ns))
			successor = newest;
	}
	/* A source that was merely renamed is no trouble if the volume that has its name now has a standby too. */
	const bool is_covered =
		successor && uuid_equal(&s->source_id, &s->io.id) &&
		history_is_standby(s->io.node, &successor->volume_id) &&
		strcmp(known_name(standby_backup_due(own, &(struct standby_snapshot){0}, NULL)), name) != 0;
	if (successor && !is_covered)
		s->status.successor_id = successor->volume_id;
	backup_list_free(&all);
	return err;
}

/* Also under the source's first name: a volume that was set aside for a restored one may still be backed up, under its new name. */
static int successor_seek(struct standby *s, const struct backup_list *own, struct node_why *why)
{
	const struct backup_info *latest = standby_backup_due(own, &(struct standby_snapshot){0}, NULL);
	char first_name[BACKUP_NAME_SIZE];
	if (!latest || s->target->target->format != TARGET_OXBOW)
		return 0;
	snprintf(first_name, sizeof(first_name), "%s", document_text(job_of(s->run)->spec, "backup"));
	struct js *namesakes = js_object();
	const struct uuid known_id = s->status.successor_id;
	s->status.successor_id = (struct uuid){0};
	int err = name_successor_seek(s, own, known_name(latest), namesakes, why);
	/* The target's follower gives that volume a standby and the name, and reports this one if its source is gone. */
	const bool is_followed = uuid_equal(&s->source_id, &s->io.id) &&
				 document_find(node_facts(s->io.node), DOCUMENT_STANDBY, s->target_name);
	if (is_followed)
		s->status.successor_id = (struct uuid){0};
	if (!err && !is_followed && *first_name && !*latest->claim &&
	    strcmp(first_name, latest->volume_name) != 0)
		err = name_successor_seek(s, own, first_name, namesakes, why);
	js_free(err ? namesakes : s->namesakes);
	if (err)
		s->status.successor_id = known_id;
	else
		s->namesakes = namesakes;
	return err;
}

int standby_source_list(struct standby *s, struct backup_list *list, struct node_why *why)
{
	struct objects_why cause;
	/* Anew each time, because an open target goes on working with settings that no longer open it. */
	struct backup_target *target = NULL;
	int err = *s->target_name
			  ? backup_target_open(s->restores->backups, s->target_name, s->run, &target, why)
			  : why_set(why, OXE_NOENT,
				    "the standby had stopped following, and no target lists its backup");
	s->target = target;
	if (!err)
		err = restore_target_failed(s->run, target_list(target->target, &s->source_id, list, &cause),
					    &cause, why);
	if (!err && !list->count)
		err = why_set(why, OXE_NOENT, "target \"%s\" lists no backup of the standby's source",
			      s->target_name);
	s->is_target_at_fault = err != 0;
	s->was_listed = !err;
	if (!s->applied.is_point)
		s->applied.sequence = applied_sequence(s, standby_backup_in(list, &s->applied.backup.id));
	if (err)
		return err;
	point_clock_note(s->restores->backups, target);
	for (size_t i = list->count - u64_min(list->count, RECOVERY_RUNS_MAX * 2); i < list->count; i++)
		backup_skew_note(s, &list->backups[i]);
	take_over_look(&s->status, list);
	for (size_t i = 0; i < list->count; i++) {
		const struct term term = term_of_backup(&list->backups[i]);
		s->term_sources[term.number % ARRAY_COUNT(s->term_sources)] = term.source;
	}
	struct js *group = standby_group_read(list, s->group);
	js_free(s->group);
	s->group = group;
	standby_group_look(s->restores, job_of(s->run), s->group);
	group_hold(s);
	return 0;
}

/* As standby_backup_due, but it neither skips the group's latest whole run nor goes beyond one that is not whole. */
static const struct backup_info *backup_next(struct standby *s, const struct backup_list *list)
{
	struct uuid agreed_id;
	standby_group_runs(s->restores, job_of(s->run), s->group, &agreed_id, &s->pending_id);
	const struct backup_info *agreed = standby_backup_in(list, &agreed_id),
				 *have = standby_backup_in(list, &s->applied.backup.id),
				 *due = standby_backup_due(list, &s->applied,
							   standby_backup_in(list, &s->pending_id));
	if (due && agreed && (!have || backup_age_compare(agreed, have) > 0) &&
	    agreed->created_wall_ns > s->applied.backup.created_wall_ns + NS_PER_MS)
		return agreed;
	if (!agreed &&
	    !uuid_is_nil(&s->pending_id)) /* it has older runs than those that the group compares */
		return uuid_is_nil(&s->applied.id) ? standby_backup_due(list, &s->applied, NULL) : NULL;
	return due;
}

/* Until the next look, until a heartbeat names a new point, or until the rest of its group has found the run that it waits with. */
static int look_await(struct standby *s, uint64_t ns, struct node_why *why)
{
	struct uuid agreed_id, pending_id = s->pending_id;
	struct rt *rt = node_rt(s->io.node);
	const uint64_t end_ns = rt_now_ns(rt) + ns,
		       step_ns = s->at.wall_ms || !uuid_is_nil(&pending_id) ? NS_PER_S : ns;
	for (;;) {
		const uint64_t wake_ns = u64_min(rt_now_ns(rt) + step_ns, u64_max(end_ns, rt_now_ns(rt)));
		const int err = job_sleep(s->run, wake_ns - rt_now_ns(rt), why);
		if (!uuid_is_nil(&pending_id))
			standby_group_runs(s->restores, job_of(s->run), s->group, &agreed_id, &pending_id);
		const bool was_edited = rt_now_ns(rt) < wake_ns || standby_is_to_be_promoted(s);
		const uint64_t place = s->at.wall_ms ? standby_beat(s).place : 0;
		if (err || was_edited || wake_ns >= end_ns || !uuid_equal(&pending_id, &s->pending_id) ||
		    (place > point_place(&s->at) && place != s->heard_place))
			return err;
	}
}

void standby_target_release(struct standby *s)
{
	backup_target_close(s->target);
	s->target = NULL;
}

static uint64_t space_bytes(const struct node *n)
{
	const struct fact_pool *pool;
	uint64_t bytes = 0;
	if (node_facts(n))
		list_for_each (pool, &node_facts(n)->pools, link)
			bytes += pool->size_bytes + pool->free_bytes;
	return bytes;
}

/* As look_await, and meanwhile it follows restore points, in the target that the last look has left open. */
static int points_await(struct standby *s, uint64_t ns, struct node_why *why)
{
	struct rt *rt = node_rt(s->io.node);
	const uint64_t end_ns = rt_now_ns(rt) + ns;
	int err = 0;
	for (uint64_t due_ns;
	     !err && !standby_is_to_be_promoted(s) && (due_ns = standby_points_due_ns(s)) < end_ns;) {
		err = job_sleep(s->run, u64_max(due_ns, rt_now_ns(rt)) - rt_now_ns(rt), why);
		if (err || standby_is_to_be_promoted(s))
			break;
		s->space_bytes = space_bytes(s->io.node);
		err = standby_points_follow(s, why);
	}
	standby_target_release(s);
	if (err && s->is_target_at_fault) /* the next look finds a backup to go on with, or reports it */
		return job_check(s->run, why);
	return err || standby_is_to_be_promoted(s)
		       ? err
		       : look_await(s, u64_max(end_ns, rt_now_ns(rt)) - rt_now_ns(rt), why);
}

/* Follows the points, and gives the backup that is to be applied then. That makes up for damaged points. */
static int points_look(struct standby *s, const struct backup_list *list, const struct backup_info **due,
		       struct node_why *why)
{
	const struct uuid before_id = backup_of(s)->backup.id;
	int err = standby_points_look(s, list, due, why);
	const struct backup_info *passed = standby_backup_in(list, &backup_of(s)->backup.id);
	if (!err && passed && !uuid_equal(&passed->id, &before_id))
		err = labels_follow(s, passed, why);
	s->pending_id = (struct uuid){0};
	if (!s->applied.is_point)
		*due = backup_next(s, list);
	if (err && (!s->is_target_at_fault || job_error_is_temporary(err)))
		*due = NULL;
	return *due ? 0 : err;
}

int standby_look_finish(struct standby *s, const struct backup_list *list, bool seeks_successor,
			struct node_why *why)
{
	group_hold(s);
	if (!js_is_object(s->group)) /* a group must first hear of the new snapshot */
		standby_snapshots_delete(s);
	damage_repair(s, list);
	const struct backup_info *applied = standby_backup_in(list, &backup_of(s)->backup.id);
	if (uuid_equal(&s->source_id, &s->io.id))
		restore_claim_follow(s->restores, &s->io.id, applied);
	standby_status_note(s, applied, NULL);
	s->status.overdue_s = overdue_s(list);
	s->status.schedule_gap_s = schedule_gap_s(list);
	int err = seeks_successor ? successor_seek(s, list, why) : 0;
	if (!err)
		err = standby_store(s, why);
	if (!err && js_is_object(s->group))
		standby_snapshots_delete(s);
	return err;
}

/* Looks at the target once, and applies what is new. It leaves the target open unless it fails. */
static int catch_up(struct standby *s, struct node_why *why)
{
	struct backup_list list = {0};
	struct objects_why cause;
	const struct backup_info *due = NULL;
	int err = standby_source_list(s, &list, why);
	const bool has_news = !err && standby_backup_due(&list, &s->applied, NULL);
	if (!err)
		err = points_look(s, &list, &due, why);
	if (due) {
		s->is_target_at_fault = false;
		standby_status_note(s, standby_backup_in(&list, &backup_of(s)->backup.id), due);
		err = standby_store(s, why) ?: standby_backup_apply(s, due, why);
	}
	if (!err && due) { /* the points after it */
		group_hold(s);
		standby_status_note(s, due, NULL);
		job_result(s->run, standby_checkpoint(s));
		err = standby_points_look(s, &list, &due, why);
	}
	if (!err)
		err = standby_look_finish(s, &list, s->looks++ % NAMESAKE_LOOKS == 0 || has_news, why);
	if (!err && s->may_be_cut && s->at.wall_ms) {
		uint64_t good_ms;
		err = restore_target_failed(
			s->run, repo_points_cut(s->target->target, &list, &good_ms, &cause), &cause, why);
		if (good_ms)
			err = why_set(why, OXE_CORRUPT, "the restore point after %s is missing or damaged",
				      js_time_format(good_ms * NS_PER_MS, (char[JS_TIME_MAX]){0}));
	}
	if (!err && list.backups[0].is_log_damaged)
		err = why_set(why, OXE_CORRUPT, BACKUP_LOG_DAMAGED_FORMAT,
			      list.backups[list.count - 1].volume_name);
	backup_list_free(&list);
	if (err)
		standby_target_release(s);
	return err;
}

/* Half of a change is of no use and keeps the pool full. Fetching it again is of none either, until there is more space. */
static void space_await(struct standby *s, struct node_why *why)
{
	struct node *n = s->io.node;
	const uint64_t until_ns = rt_now_ns(node_rt(n)) + SPACE_RETRY_NS;
	struct node_why ignored;
	if (uuid_is_nil(&s->applied.id) || standby_head_discard(s, &ignored))
		return;
	s->status.lacks_space = true;
	(void)!standby_store(s, &ignored); /* or a preview names data that the promotion then cannot store */
	s->status.lacks_space = false;
	why_hint(why, "free some space or grow the pool ('oxbow pool list'); until then it keeps its last "
		      "whole state");
	job_waiting(s->run, why);
	while (rt_now_ns(node_rt(n)) < until_ns && space_bytes(n) <= s->space_bytes &&
	       !standby_is_to_be_promoted(s))
		if (job_sleep(s->run, NS_PER_S, &ignored))
			return;
}

int standby_held_apply(struct standby *s, const struct uuid *backup_id, struct node_why *why)
{
	struct snapshot_search held = {.backup_id = *backup_id};
	if (uuid_equal(&s->applied.backup.id, backup_id))
		return 0;
	int err = snapshot_search(s, &held, why);
	if (!err && uuid_is_nil(&held.found.id))
		return why_set(why, OXE_NOENT, "standby \"%s\" has no snapshot of its group's run",
			       s->io.name);
	const struct uuid held_id = incarnation_fold(held.found.backup);
	struct restore_source source = {.snapshot_id = held.found.id, .snapshot_bytes = held.size_bytes};
	if (!err && !uuid_equal(&s->io.marker.source_id, &held_id))
		err = standby_head_discard(s, why);
	if (!err)
		err = volume_io_mark(&s->io, INCOMPLETE_STANDBY, &held_id, why);
	if (!err && (err = job_turn(s->run, why)) == 0) {
		err = restore_copy(s->run, &s->io, &source, NULL, why);
		job_turn_end(s->run);
	}
	return err ? err : snapshot_renew(s, &held.found, why);
}

/* The checkpoint may be older than the snapshot. The next look mends that. */
static void position_load(struct standby *s)
{
	const struct js *checkpoint = job_of(s->run)->checkpoint ?: js_get(job_of(s->run)->spec, "resumes"),
			*group = js_get(checkpoint, "group"), *namesakes = js_get(checkpoint, "namesakes");
	standby_status_decode(checkpoint, &s->status);
	s->status.lacks_space = false;
	s->group = group ? js_copy(group) : js_null();
	s->namesakes = namesakes ? js_copy(namesakes) : NULL;
	s->passed = (struct standby_snapshot){
		.backup = incarnation_of_ms(s->status.backup_id, s->status.backup_created_ms),
		.sequence = s->status.backup_sequence};
	s->gap_ms = s->status.point_gap_ms;
	standby_position_find(s, NULL);
}

static int standby_work(struct standby *s, struct node_why *why)
{
	int err = restore_volume_open(s->restores, s->run, INCOMPLETE_STANDBY, NULL, &s->io, why);
	if (err)
		return err;
	if (volume_io_is_marked(&s->io))
		err = standby_snapshot_find(s->io.node, &s->io.id, &s->applied, why);
	position_load(s);
	const bool is_of_other_marker = !uuid_is_nil(&s->status.marker_id) &&
					!uuid_equal(&s->status.marker_id, &s->io.marker.snapshot_id);
	if (!is_of_other_marker || !standby_is_to_be_promoted(s))
		s->status.marker_id = s->io.marker.snapshot_id;
	const bool is_resumed = !job_of(s->run)->checkpoint && js_get(job_of(s->run)->spec, "resumes");
	if (!err && volume_io_is_marked(&s->io) && (is_resumed || is_of_other_marker))
		err = standby_store(s, why);
	while (!err && volume_io_is_marked(&s->io)) {
		if (standby_is_to_be_promoted(s)) {
			standby_target_release(s);
			err = standby_promotion_step(s, why);
			continue;
		}
		const uint64_t interval_s =
			u64_or(document_u64(job_of(s->run)->spec, "interval_s"), STANDBY_INTERVAL_S);
		s->space_bytes = space_bytes(s->io.node);
		err = catch_up(s, why);
		if (!err && !standby_is_to_be_promoted(s))
			err = points_await(
				s,
				u64_min(interval_s, s->awaits_chain ? MOVE_LOOK_S : STANDBY_INTERVAL_MAX_S) *
					NS_PER_S,
				why);
		if (err == OXE_NOSPC)
			space_await(s, why);
		/* A promotion must not wait for the back-off. */
		if (err && standby_is_to_be_promoted(s) && (s->is_target_at_fault || err == OXE_NOSPC))
			err = job_check(s->run, why);
	}
	standby_target_release(s);
	if (!err)
		err = take_over_end(s, why);
	if (!err)
		standby_snapshots_delete(s);
	struct node_why stop;
	int stopped = err ? job_check(s->run, &stop) : 0;
	if (stopped)
		*why = stop;
	/* Whatever is wrong, a later backup or a repair may put it right, so a standby waits and does not fail. */
	if (err == OXE_CORRUPT && !s->has_given_up)
		why_hint(why, "make a new backup of the source volume, after 'oxbow backup verify' there");
	return stopped ? stopped : err && !s->has_given_up ? OXE_NOTREADY : err;
}

int standby_run(void *restores, struct job_run *run, struct node_why *why)
{
	struct standby *s = mem_alloc(sizeof(*s));
	*s = (struct standby){.restores = restores,
			      .run = run,
			      .source_id = document_uuid(job_of(run)->spec, "source_volume_id")};
	memcpy(s->target_name, job_of(run)->target, sizeof(s->target_name));
	const int err = standby_work(s, why);
	js_free(s->group);
	js_free(s->namesakes);
	free(s);
	return err;
}
