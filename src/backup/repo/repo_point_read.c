/* repo_point_read.c: fetches the parts of points, to replay or to verify them. */
#include "backup/repo/repo_point_impl.h"

#define FETCH_ATTEMPTS 3u /* a reply may be garbled on its way */

struct fetch {
	const struct repo_volume *volume;
	struct point_name name;
	void *object;
	size_t object_bytes;
	struct point_part part;
	bool is_marked, skips_data;
	bool may_be_long; /* more than POINT_OVERHEAD_BYTES */
	int err;	  /* OXE_NOENT, OXE_CORRUPT or OXE_VERSION */
};

struct reading {
	struct repo_volume volume;
	struct task task;
	struct fetch fetches[PARTS_AT_ONCE];
	size_t count;
	bool skips_data;
};

static void part_open(void *arg)
{
	struct fetch *f = arg;
	point_part_free(&f->part);
	f->err = (f->skips_data ? point_decode_ranges : point_decode)(&f->volume->repo->keys, &f->volume->id,
								      f->object, f->object_bytes, &f->part);
	const struct point_name said = point_name_of(&f->part, f->name.writer);
	if (!f->err && memcmp(&said, &f->name, sizeof(said)) != 0)
		f->err = OXE_CORRUPT;
	free(f->object);
}

static int object_get(struct fetch *f, const char *key, struct objects_why *why)
{
	struct objects *store = f->volume->repo->target.store;
	if (f->skips_data && f->may_be_long) {
		f->object_bytes = POINT_OVERHEAD_BYTES;
		f->object = mem_alloc(f->object_bytes);
		const int err = objects_get_range(store, key, f->object, f->object_bytes, 0, why);
		if (err)
			free(f->object);
		if (err != OXE_RANGE)
			return err;
	}
	return objects_get(store, key, POINT_OBJECT_BYTES_MAX, &f->object, &f->object_bytes, why);
}

/* What is wrong with the part itself is no error here, so that the parts before it are still used. */
static int part_fetch(void *ctx, size_t index, struct objects_why *why)
{
	char key[OBJECTS_KEY_MAX];
	struct reading *r = ctx;
	struct fetch *f = &r->fetches[index];
	point_key(&r->volume, &f->name, "", key);
	f->err = OXE_CORRUPT;
	for (unsigned i = 0; f->err == OXE_CORRUPT && i < FETCH_ATTEMPTS; i++) {
		int err = object_get(f, key, why);
		if (err == OXE_NOENT || err == OXE_TOOBIG) {
			f->err = err == OXE_NOENT ? err : OXE_CORRUPT;
			return repo_identity_check(r->volume.repo, why);
		}
		if (!err) {
			rt_offload_bulk(part_open, f);
			err = task_pace(&r->task, f->object_bytes, why);
		}
		if (err)
			return err;
	}
	return 0;
}

static void fetch_add(struct reading *r, const struct point_name *name)
{
	r->fetches[r->count++] =
		(struct fetch){.volume = &r->volume, .name = *name, .skips_data = r->skips_data};
}

static void fetches_free(struct reading *r)
{
	while (r->count > 0) {
		struct point_part *part = &r->fetches[--r->count].part;
		bulk_free(part->data);
		free(part->ranges);
	}
}

static int fetch_failed(const struct fetch *f, struct objects_why *why)
{
	char key[OBJECTS_KEY_MAX];
	return objects_fail(why, f->err == OXE_VERSION ? f->err : OXE_CORRUPT, "Restore point %s %s.",
			    point_key(f->volume, &f->name, "", key),
			    f->err == OXE_VERSION ? "was written by a newer release"
			    : f->err == OXE_NOENT ? "is missing"
						  : "is damaged");
}

static int damage_mark(const struct fetch *f, struct objects_why *why)
{
	char key[OBJECTS_KEY_MAX];
	return objects_put(f->volume->repo->target.store, point_key(f->volume, &f->name, DAMAGED_SUFFIX, key),
			   "", 0, why);
}

int repo_points_outcome(struct target *target, const struct uuid *volume_id, const struct point_list *chain,
			size_t count, struct point_step *out, struct objects_why *why)
{
	while (count && point_is_empty(&chain->points[count - 1]))
		count--;
	if (!count)
		return 0;
	const struct point *p = &chain->points[count - 1];
	struct reading r = {.volume.id = *volume_id};
	task_init(&r.task, NULL);
	fetch_add(&r, &chain->parts[p->first_part + p->part_count - 1]);
	int err = repo_enter(target, &r.volume.repo, why);
	if (!err)
		err = part_fetch(&r, 0, why);
	if (!err && r.fetches->err)
		err = fetch_failed(r.fetches, why);
	if (!err) {
		*out = r.fetches->part.step;
		out->wall_ms = p->wall_ms;
	}
	fetches_free(&r);
	return err;
}

/* ---- replaying ---- */

/* The parts that are still to be fetched. An empty point has nothing that its name does not say. */
struct ahead {
	const struct point_list *chain;
	size_t point;
	uint32_t part;
};

static int ahead_fetch(struct reading *r, struct ahead *a, struct objects_why *why)
{
	fetches_free(r);
	while (r->count < PARTS_AT_ONCE && a->point < a->chain->count) {
		const struct point *p = &a->chain->points[a->point];
		if (point_is_empty(p) || a->part == p->part_count) {
			*a = (struct ahead){a->chain, a->point + 1};
			continue;
		}
		fetch_add(r, &a->chain->parts[p->first_part + a->part++]);
		r->fetches[r->count - 1].may_be_long = p->stored_bytes > POINT_OVERHEAD_BYTES;
	}
	return parallel_run(r->count, PARTS_AT_ONCE, part_fetch, r, why);
}

static int not_continued(struct objects_why *why)
{
	return objects_fail(why, OXE_DIFFERS, "The restore points do not continue the volume's content.");
}

int repo_points_replay(struct target *target, const struct uuid *volume_id, const struct point_list *chain,
		       struct point_position *at, const struct point_sink *sink, struct repo_control *control,
		       struct objects_why *why)
{
	struct ahead ahead = {chain};
	const struct point *arrival = point_chain_arrival(chain, &at->content_id);
	ahead.point = arrival ? (size_t)(arrival - chain->points) + 1 : 0;
	while (ahead.point < chain->count && chain->points[ahead.point].place <= point_place(at) &&
	       point_is_empty(&chain->points[ahead.point]))
		ahead.point++;
	if (ahead.point == chain->count)
		return 0;
	struct reading r = {.volume.id = *volume_id, .skips_data = sink->skips_data};
	task_init(&r.task, control);
	for (size_t i = ahead.point; i < chain->count; i++)
		r.task.control->progress.total_bytes += chain->points[i].stored_bytes;
	r.volume.repo = container_of(
		target, struct repo,
		target); /* a part proves its own origin, and a missing one is looked into (B9) */
	int err = 0;
	size_t next = 0;
	uint64_t size_bytes = 0;
	for (size_t i = ahead.point; !err && i < chain->count; i++) {
		const struct point *p = &chain->points[i];
		struct point_position to = {at->content_id, p->wall_ms, p->place};
		if (p->from_tag != point_tag(&at->content_id))
			err = not_continued(why);
		for (uint32_t j = 0; !err && !point_is_empty(p) && j < p->part_count; j++) {
			if (next == r.count) {
				next = 0;
				err = ahead_fetch(&r, &ahead, why);
			}
			const struct fetch *f = &r.fetches[next++];
			if (!err && f->err == OXE_CORRUPT && sink->marks_damage)
				(void)damage_mark(
					f, NULL); /* the damage is the error, whatever becomes of this */
			if (!err && f->err)
				err = fetch_failed(f, why);
			/* A volume does not shrink, so it would keep what was cut off. */
			if (!err && f->part.step.size_bytes < size_bytes)
				err = not_continued(why);
			size_bytes = f->part.step.size_bytes;
			if (!err && !uuid_equal(&f->part.step.from_id, &at->content_id)) /* P1 */
				err = not_continued(why);
			if (!err)
				err = sink->apply(sink->ctx, &f->part, why);
			to.content_id = f->part.step.to_id;
		}
		if (err)
			break;
		*at = to;
		task_advance(&r.task, p->stored_bytes, 0);
		if (sink->reached)
			err = sink->reached(sink->ctx, at, why);
	}
	fetches_free(&r);
	return err;
}

/* ---- verifying ---- */

int repo_points_verify(struct target *target, const struct uuid *volume_id, uint64_t after_ms,
		       struct repo_control *control, uint64_t *damaged_count,
		       struct objects_why *first_damage, struct objects_why *why)
{
	struct reading r = {.volume.id = *volume_id};
	struct listed_part *parts = NULL;
	size_t count = 0;
	*damaged_count = 0;
	task_init(&r.task, control);
	int err = repo_enter(target, &r.volume.repo, why);
	if (!err)
		err = point_parts_list(&r.volume, after_ms, POINT_LATEST, &parts, &count, why);
	for (size_t i = 0; !err && i < count;) {
		for (; i < count && r.count < PARTS_AT_ONCE; i++)
			if (parts[i].name.from_tag != parts[i].name.to_tag &&
			    parts[i].name.to_tag != POINT_TAG_END) {
				fetch_add(&r, &parts[i].name);
				r.fetches[r.count - 1].is_marked = parts[i].is_marked;
			}
		err = parallel_run(r.count, PARTS_AT_ONCE, part_fetch, &r, why);
		/* One that is gone needs no mark, and retention may have deleted it meanwhile. */
		for (const struct fetch *f = r.fetches; !err && f < r.fetches + r.count; f++) {
			if (f->err == OXE_VERSION)
				err = fetch_failed(f, why);
			if (!f->err && f->is_marked && !r.task.control->is_read_only)
				err = objects_delete(target->store,
						     point_key(&r.volume, &f->name, DAMAGED_SUFFIX,
							       (char[OBJECTS_KEY_MAX]){0}),
						     why);
			if (f->err != OXE_CORRUPT || f->is_marked)
				continue;
			if (!(*damaged_count)++)
				(void)fetch_failed(f, first_damage);
			if (!r.task.control->is_read_only)
				err = damage_mark(f, why);
		}
		fetches_free(&r);
	}
	free(parts);
	return err;
}
