/* recovery_read.c: see recovery_read.h. */
#include "control/backup/recovery_read.h"

#include "backup/parallel.h"
#include "backup/repo/repo_point.h"
#include "backup/term.h"
#include "base/prng.h"
#include "control/backup/backup_inventory.h"
#include "control/backup/backup_settings.h"
#include "control/backup/point_sender.h"
#include "control/record/document.h"

#include <stdio.h>

constexpr unsigned ALIGN_ROUNDS_MAX = 4;
constexpr size_t OTHER_BACKUPS_MAX = 4; /* to which a promotion may fall back */

uint64_t recovery_origin(const char *name)
{
	return hash_bytes(name, strlen(name)) | 1;
}

struct recovery_content recovery_content_of(enum recovery_verb verb, const struct backup_info *b)
{
	char value[2];
	struct backup_settings settings;
	backup_settings_read(b, &settings);
	/* All group snapshots of Kubernetes have this origin, whatever their volumes. Nothing repeats them, so standbys do not wait for them. */
	const bool is_single_run = strcmp(b->schedule, "csi") == 0;
	const char *origin = is_single_run ? b->name : b->schedule;
	struct recovery_content c = {
		.backup_id = b->id,
		.created_ms = b->created_wall_ns / NS_PER_MS,
		.finished_ms = b->finished_wall_ns / NS_PER_MS,
		.data_bytes = b->data_bytes,
		.group_size = is_single_run && verb == RECOVERY_PROMOTE ? 0 : settings.group_size,
		.sequence = backup_option_get(b, BACKUP_OPTION_NEW_SNAPSHOT, value, sizeof(value))
				    ? b->sequence
				    : 0,
		.place = b->created_wall_ns / NS_PER_MS,
		.is_listed = true,
		.is_damaged = b->damaged_bytes,
		.is_by_hand = !*b->schedule};
	c.origin = c.group_size ? recovery_origin(origin) : 0;
	c.site = settings.group_site;
	memcpy(c.backup, b->name, sizeof(c.backup));
	/* Volumes that were all handed over, or all taken over at a backup, hold one state. */
	if (c.group_size || backup_is_instant_of_move(b))
		memcpy(c.instant, c.group_size ? b->name : b->schedule, sizeof(c.instant));
	return c;
}

/* `top` is the last that may count, or nullptr. */
static void backups_add(const struct recovery_request *request, const struct backup_list *list,
			const struct backup_info *top, struct recovery_volume *v)
{
	const struct backup_info *latest = nullptr, *last = nullptr;
	for (const struct backup_info *b = list->backups; b < list->backups + list->count; b++) {
		latest = b->is_complete ? b : latest;
		/* The time that is shown for a backup means that one, even if a slow clock has dated later ones before it. */
		if (b->is_complete && request->at_ms && b->created_wall_ns / NS_PER_MS == request->at_ms)
			top = b;
		if (!b->is_complete || !request->backup)
			continue;
		const struct recovery_content c = recovery_content_of(request->verb, b);
		top = recovery_content_is(&c, request->backup) ? b : top;
	}
	size_t run_count = 0, other_count = 0;
	bool has_moved = false, takes_runs = true, has_by_hand = false;
	for (size_t i = top ? (size_t)(top - list->backups) + 1 : list->count; i-- > 0;) {
		const struct backup_info *b = &list->backups[i];
		struct recovery_content c = recovery_content_of(request->verb, b);
		if (request->at_ms && c.created_ms > request->at_ms)
			continue;
		if (!b->is_complete) {
			v->origin = last ? v->origin : u64_or(v->origin, c.origin);
			continue;
		}
		last = last ?: b;
		/* The backups of a schedule stay after it has stopped, and must not displace those of the years since. */
		takes_runs &= !c.group_size || run_count || backup_group_is_current(b, last);
		if (c.group_size && !takes_runs)
			c = (struct recovery_content){.instant = ""};
		/* Only the last hand-over has all writes. What is before a take-over may have other data, and shows only who is in the group. */
		c.is_handed_over = b == latest && backup_is_handed_over(b) && !c.is_damaged &&
				   !backup_may_lack_successor(b);
		if (!c.group_size && strcmp(b->schedule, BACKUP_ORIGIN_HAND_OVER) == 0 &&
		    !(b == last && backup_is_handed_over(b)))
			*c.instant = '\0';
		c.is_listed &= !has_moved;
		v->has_moved = c.group_size && !run_count ? has_moved : v->has_moved;
		const bool is_bound = *v->bound && strcmp(c.instant, v->bound) == 0;
		if (c.group_size ? run_count++ < RECOVERY_RUNS_MAX || is_bound
				 : c.is_listed && (other_count++ < (request->verb == RECOVERY_PROMOTE
									    ? OTHER_BACKUPS_MAX
									    : 1) ||
						   *c.instant || (c.is_by_hand && !has_by_hand)))
			recovery_content_insert(v, v->count, &c);
		has_by_hand |= c.is_by_hand;
		has_moved |= strcmp(b->schedule, BACKUP_ORIGIN_TAKE_OVER) == 0;
	}
}

/* A point is newer than its base and all before that, but the base itself is cheaper than its own position. */
static void point_add(const struct point_choice *choice, bool is_newest, struct recovery_volume *v)
{
	struct recovery_content c = recovery_content_of(RECOVERY_RESTORE, &choice->base);
	struct point_position base = {};
	(void)backup_point_position(&choice->base, &base);
	c.point_ms = choice->wall_ms;
	c.changed_ms = point_chain_changed_ms(&choice->chain);
	c.place = point_chain_end(&base, &choice->chain).place;
	c.until_ms = point_chain_end(&base, &choice->chain).until_ms;
	c.origin = c.group_size = 0;
	c.is_by_hand = false;
	recovery_point_name(c.point_ms, c.instant);
	if (recovery_content_find(v, c.instant))
		return;
	size_t index = 0;
	for (; index < v->count && !(is_newest && choice->chain.count); index++) {
		const struct recovery_content *other = &v->contents[index];
		const bool is_base = !other->point_ms && uuid_equal(&other->backup_id, &c.backup_id);
		if (is_base ||
		    (other->point_ms ? other->place < c.place
				     : !other->is_handed_over && other->created_ms < c.created_ms)) {
			index += is_base && (!choice->chain.count || other->is_handed_over);
			break;
		}
	}
	recovery_content_insert(v, index, &c);
}

/* Adds the last point up to that time, if the volume has one. */
static int point_probe(struct target *target, uint64_t at_ms, struct recovery_volume *v,
		       struct objects_why *why)
{
	struct point_choice *choice = mem_zalloc(sizeof(*choice));
	struct objects_why cause = {""};
	const int err = repo_point_choose(target, &v->id, at_ms, js_time_format, choice, &cause);
	if (!err && choice->wall_ms)
		point_add(choice, false, v);
	point_list_free(&choice->chain);
	free(choice);
	return err && err != OXE_RANGE ? objects_fail(why, err, "%s", cause.text) : 0;
}

/* The points that follow the last backup up to that time, as far as they go. */
static int chain_up_to(struct target *target, const struct backup_list *list, uint64_t at_ms,
		       struct point_choice *out, struct objects_why *why)
{
	struct point_position at;
	size_t count = list->count;
	while (count && (!list->backups[count - 1].is_complete ||
			 list->backups[count - 1].created_wall_ns / NS_PER_MS > at_ms))
		count--;
	out->wall_ms = 0;
	if (!count || !backup_point_position(&list->backups[count - 1], &at))
		return 0;
	out->base = list->backups[count - 1];
	const int err = repo_points_follow(target, &out->base.volume_id, &at, at_ms, &out->chain, why);
	out->wall_ms = point_chain_end(&at, &out->chain).wall_ms;
	return err;
}

/* The first base after the one that has that time, if a slow clock has dated it or any later backup before the time. */
static const struct backup_info *misdated_find(const struct backup_list *list, const struct backup_info *base,
					       uint64_t at_ms)
{
	const struct backup_info *next = nullptr;
	bool is_past = false;
	for (const struct backup_info *b = list->backups; b < list->backups + list->count; b++) {
		if (!next && is_past && backup_point_position(b, &(struct point_position){}))
			next = b;
		if (next && b->created_wall_ns / NS_PER_MS <= at_ms)
			return next;
		is_past |= uuid_equal(&b->id, &base->id);
	}
	return nullptr;
}

int recovery_volume_read(struct target *target, const struct recovery_request *request,
			 const struct backup_list *list, uint64_t now_ms, struct recovery_volume *v,
			 struct objects_why *why)
{
	backups_add(request, list, nullptr, v);
	bool has_points = false;
	for (size_t i = 0; i < list->count; i++)
		has_points |= backup_point_position(&list->backups[i], &(struct point_position){});
	if (!has_points || request->backup)
		return 0;

	struct point_choice *choice = mem_zalloc(sizeof(*choice));
	struct objects_why cause = {""};
	/* Points may follow a hand-over, but change nothing. */
	bool is_at_hand_over = v->count && strcmp(v->contents->instant, BACKUP_ORIGIN_HAND_OVER) == 0;
	int err = is_at_hand_over && !request->at_ms
			  ? 0
			  : repo_point_choose(target, &v->id, u64_or(request->at_ms, POINT_LATEST),
					      js_time_format, choice, &cause);
	/* Only the very time of an earlier point, which a fast clock has dated after it, means something else than the last hand-over. */
	if (is_at_hand_over && v->contents->is_handed_over && (err || choice->wall_ms != request->at_ms)) {
		choice->wall_ms = 0;
		err = 0;
	}
	const struct backup_info *later = err || !request->at_ms || !choice->wall_ms
						  ? nullptr
						  : misdated_find(list, &choice->base, request->at_ms);
	if (later) {
		v->count = v->origin = 0;
		backups_add(request, list, later - 1, v);
		is_at_hand_over = v->count && strcmp(v->contents->instant, BACKUP_ORIGIN_HAND_OVER) == 0;
	}
	/* Only the points can tell whether that time is before the next site's, whose backups a fast clock may have dated after it. */
	if (is_at_hand_over && (err ? err == OXE_RANGE && choice->refusal != POINT_REFUSED_IN_DOUBT
				    : uuid_equal(&choice->base.id, &v->contents->backup_id))) {
		choice->wall_ms = 0;
		err = 0;
	}
	if (err == OXE_RANGE) {
		v->cause = cause;
		v->refusal = choice->refusal == POINT_REFUSED_IN_DOUBT ? RECOVERY_IN_DOUBT
			     : !request->at_ms && choice->last_ms      ? RECOVERY_CUT
								       : RECOVERY_NO_WINDOW;
		const bool may_be_idle =
			v->refusal == RECOVERY_NO_WINDOW && request->verb == RECOVERY_PROMOTE;
		point_list_free(&choice->chain);
		/* The end of a chain that is cut binds its group too. */
		if (v->refusal == RECOVERY_CUT || may_be_idle)
			err = repo_point_choose(target, &v->id, may_be_idle ? POINT_LATEST : choice->last_ms,
						js_time_format, choice, &cause);
		/* A window ends some time before its source failed. If its points were turned off, a time means a backup. */
		if (!err && may_be_idle &&
		    (!choice->wall_ms ||
		     (choice->wall_ms <= request->at_ms &&
		      request->at_ms <=
			      u64_min(u64_max(choice->wall_ms,
					      point_chain_end(&(struct point_position){}, &choice->chain)
						      .until_ms) +
					      POINT_IDLE_MS,
				      now_ms + POINT_CLOCK_SLACK_MS))))
			v->refusal = RECOVERY_OK;
		if (v->refusal == RECOVERY_NO_WINDOW && request->is_limit) {
			v->refusal = RECOVERY_OK;
			err = chain_up_to(target, list, request->at_ms, choice, &cause);
		}
	}
	if (!err && choice->wall_ms && (!v->refusal || v->refusal == RECOVERY_CUT))
		point_add(choice, true, v);
	point_list_free(&choice->chain);
	free(choice);
	if (err && err != OXE_RANGE)
		return objects_fail(why, err, "%s", cause.text);
	const uint64_t bound_ms = recovery_point_ms(v->bound);
	return bound_ms && (!request->at_ms || bound_ms <= request->at_ms) &&
			       !recovery_content_find(v, v->bound)
		       ? point_probe(target, bound_ms, v, why)
		       : 0;
}

/* ---- who is in a group now ---- */

struct js *recovery_inventories_read(struct backup_target *t)
{
	struct js *inventories;
	(void)!inventory_read(t, &inventories, &(struct node_why){});
	return inventories;
}

struct group_search {
	const struct recovery_volume *volume;
	char *origin;
	bool has_any;
};

/* That of its last run comes first. Data from before it joined another is no part of that one. */
static bool group_find(void *ctx, const char *schedule, struct js *cover)
{
	struct group_search *search = ctx;
	const struct recovery_content *run = recovery_run_newest(search->volume);
	if (!js_true(js_get(cover, "is_group")))
		return true;
	char origin[BACKUP_ORIGIN_SIZE];
	snprintf(origin, sizeof(origin), BACKUP_ORIGIN_SCHEDULE "%s", schedule);
	const bool is_of_run = run && run->origin == recovery_origin(origin);
	search->has_any = true;
	if (is_of_run)
		*search->origin = '\0';
	if (!js_get(cover, "is_paused") &&
	    recovery_content_ms(search->volume->contents) > document_u64(cover, "since_ms"))
		memcpy(search->origin, origin, sizeof(origin));
	return !is_of_run;
}

void recovery_group_note(const struct js *inventories, uint64_t at_ms, const struct backup_list *list,
			 struct recovery_volume *v, char origin[BACKUP_ORIGIN_SIZE])
{
	const struct term log = term_of_list(list);
	const struct js *entry = inventory_entry(js_get(inventories, "own"), &v->id, &log)
					 ?: inventory_entry(inventories, &v->id, &log);
	struct group_search search = {v, origin};
	*origin = '\0';
	v->created_ms = log.number == 1 ? document_u64(entry, "created_ms") : 0;
	const uint64_t deleted_ms = document_u64(entry, "deleted_ms");
	v->is_deleted = deleted_ms && (!at_ms || deleted_ms < at_ms);
	v->is_bystander |= v->is_deleted;
	if (!v->count || !js_get(entry, "name"))
		return;
	js_walk(js_get(entry, "schedules"), group_find, &search);
	v->listed_origin = *origin ? recovery_origin(origin) : 0;
	/* It has left if no group covers it, and something else has backed it up since its last run. */
	for (size_t i = list->count; !search.has_any && i-- > 0;) {
		const struct backup_info *b = &list->backups[i];
		if (recovery_content_of(RECOVERY_RESTORE, b).group_size)
			break;
		v->is_bystander |= b->is_complete && *b->schedule && !backup_is_of_move(b) &&
				   b->created_wall_ns / NS_PER_MS <= recovery_content_ms(v->contents);
	}
}

/* ---- the points of a group ---- */

struct alignment {
	struct target *target;
	struct recovery_volume *volumes;
	uint64_t *asked_ms; /* 0: that volume needs no other point */
};

/* The oldest that it knows of, which is the last one that it was asked for. nullptr: it has none, or no group. */
static const struct recovery_content *point_oldest(const struct recovery_volume *v)
{
	for (size_t i = v->is_alone || v->is_bystander || !recovery_run_newest(v) ? 0 : v->count; i-- > 0;)
		if (v->contents[i].point_ms && (v->contents[i].is_listed || v->contents[i].is_held))
			return &v->contents[i];
	return nullptr;
}

static int volume_align(void *ctx, size_t index, struct objects_why *why)
{
	const struct alignment *a = ctx;
	return a->asked_ms[index] ? point_probe(a->target, a->asked_ms[index], &a->volumes[index], why) : 0;
}

int recovery_points_align(struct target *target, struct recovery_volume *volumes, size_t count,
			  struct objects_why *why)
{
	struct alignment a = {target, volumes, mem_zalloc((count + 1) * sizeof(*a.asked_ms))};
	const struct recovery_content **oldest = mem_alloc((count + 1) * sizeof(*oldest));
	uint64_t *origins = mem_alloc((count + 1) * sizeof(*origins));
	bool asks = true;
	int err = 0;
	for (unsigned round = 0; !err && asks && round < ALIGN_ROUNDS_MAX; round++) {
		for (size_t i = 0; i < count; i++) {
			const struct recovery_content *run = recovery_run_newest(&volumes[i]);
			oldest[i] = point_oldest(&volumes[i]);
			origins[i] = run ? run->origin : 0;
		}
		asks = false;
		for (size_t i = 0; i < count; i++) {
			const struct recovery_content *wanted = nullptr;
			/* One that has left the group may be far behind, so the nearest point of another member comes first. */
			for (size_t k = 0; origins[i] && !volumes[i].is_alone && !volumes[i].is_bystander &&
					   !*volumes[i].bound && k < count;
			     k++)
				if (oldest[k] && origins[k] == origins[i] &&
				    (!oldest[i] || oldest[k]->place < oldest[i]->place ||
				     oldest[k]->place != oldest[k]->point_ms) &&
				    (!wanted || oldest[k]->place > wanted->place) &&
				    !recovery_content_find(&volumes[i], oldest[k]->instant))
					wanted = oldest[k];
			a.asked_ms[i] = wanted && wanted->point_ms != a.asked_ms[i] ? wanted->point_ms : 0;
			asks |= a.asked_ms[i];
		}
		err = asks ? parallel_run(count, RECOVERY_READ_WIDTH, volume_align, &a, why) : 0;
	}
	free(origins);
	free(oldest);
	free(a.asked_ms);
	return err;
}

/* ---- a whole target ---- */

struct reading {
	struct target *target;
	const struct recovery_request *request;
	struct recovery_volume *volumes;
	const struct js *inventories;
};

static int volume_read(void *ctx, size_t index, struct objects_why *why)
{
	const struct reading *r = ctx;
	struct recovery_volume *v = &r->volumes[index];
	struct backup_list list;
	int err = target_list(r->target, &v->id, &list, why);
	if (!err)
		err = recovery_volume_read(r->target, r->request, &list, 0, v, why);
	if (!err)
		recovery_group_note(r->inventories, r->request->at_ms, &list, v,
				    (char[BACKUP_ORIGIN_SIZE]){});
	backup_list_free(&list);
	if (!err && r->target->format == TARGET_OXBOW && recovery_run_newest(v)) {
		uint64_t deleted_ns = 0;
		err = repo_deletion_get(r->target, &v->id, &deleted_ns, why);
		v->is_bystander |= deleted_ns / NS_PER_MS > recovery_content_ms(v->contents) &&
				   (!r->request->at_ms || deleted_ns / NS_PER_MS < r->request->at_ms);
	}
	return err == OXE_CORRUPT || err == OXE_VERSION ? 0 : err; /* its runs are then not whole */
}

int recovery_target_read(struct backup_target *t, const struct recovery_request *request,
			 struct recovery_volume **out, size_t *count, struct objects_why *why)
{
	struct target *target = t->target;
	struct backup_list all = {};
	int err = target_list_volumes(target, &all, why);
	*count = err ? 0 : all.count;
	*out = mem_zalloc((*count + 1) * sizeof(**out));
	for (size_t i = 0; i < *count; i++) {
		(*out)[i].id = all.backups[i].volume_id;
		memcpy((*out)[i].name, all.backups[i].volume_name, BACKUP_NAME_SIZE);
	}
	backup_list_free(&all);
	struct js *inventories = err ? nullptr : recovery_inventories_read(t);
	if (!err)
		err = parallel_run(*count, RECOVERY_READ_WIDTH, volume_read,
				   &(struct reading){target, request, *out, inventories}, why);
	js_free(inventories);
	return err ?: recovery_points_align(target, *out, *count, why);
}

void recovery_volumes_free(struct recovery_volume *volumes, size_t count)
{
	for (size_t i = 0; i < count; i++)
		free(volumes[i].contents);
	free(volumes);
}
