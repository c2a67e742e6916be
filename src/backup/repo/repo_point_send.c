/* repo_point_send.c: cuts the changes of a point into parts, and uploads them. */
#include "backup/repo/repo_point_impl.h"

#define RANGES_AT_ONCE 256u

struct sending {
	struct repo_volume volume;
	const struct point_step *step;
	const struct point_source *source;
	struct task task;
	struct listed_part *stored; /* by earlier attempts */
	size_t stored_count, stored_next;
	uint64_t next_bytes; /* where the next part begins */
	struct point_part parts[PARTS_AT_ONCE];
	/* Each part is read into one of these, and encoded in place. They are used again, since fresh pages cost more than the encoding. */
	struct text objects[PARTS_AT_ONCE];
};

static void stored_skip(struct sending *s)
{
	const uint64_t from_tag = point_tag(&s->step->from_id), to_tag = point_tag(&s->step->to_id);
	for (; s->stored_next < s->stored_count; s->stored_next++) {
		const struct point_name *name = &s->stored[s->stored_next].name;
		if (name->from_tag != from_tag || name->to_tag != to_tag)
			continue;
		if (name->begin_bytes > s->next_bytes)
			return;
		s->next_bytes = u64_max(s->next_bytes, name->end_bytes);
	}
}

static int part_cut(struct sending *s, struct point_part *part, struct objects_why *why)
{
	const uint64_t size_bytes = s->step->size_bytes;
	const bool is_empty = uuid_equal(&s->step->from_id, &s->step->to_id);
	uint64_t at = is_empty ? size_bytes : s->next_bytes;
	*part = (struct point_part){.step = *s->step,
				    .begin_bytes = s->next_bytes,
				    .ranges = mem_alloc(POINT_RANGES_MAX * sizeof(*part->ranges))};
	for (bool is_full = false; !is_full && at < size_bytes && part->count < POINT_RANGES_MAX;) {
		struct point_range *r = part->ranges + part->count;
		const uint64_t asked_bytes = at;
		size_t count = 0;
		const int err = s->source->changes(s->source->ctx, asked_bytes, r,
						   u64_min(RANGES_AT_ONCE, POINT_RANGES_MAX - part->count),
						   &count, &at);
		if (err)
			return objects_fail(why, err, "Cannot list the volume's changes: %s.", err_text(err));
		assert(at > asked_bytes);
		for (; count > 0 && !is_full; count--, r++) {
			assert(u64_is_aligned(r->offset_bytes | r->len_bytes, POINT_BLOCK_BYTES));
			assert(r->len_bytes && r->offset_bytes >= asked_bytes &&
			       r->offset_bytes + r->len_bytes <= size_bytes);
			const uint64_t room_bytes = POINT_DATA_BYTES_MAX - part->data_bytes;
			is_full = !r->is_zero && r->len_bytes > room_bytes;
			if (is_full) {
				r->len_bytes = room_bytes;
				at = r->offset_bytes + room_bytes;
			}
			part->count += r->len_bytes > 0;
			part->data_bytes += r->is_zero ? 0 : r->len_bytes;
		}
	}
	part->end_bytes = s->next_bytes = at < size_bytes ? at : POINT_VOLUME_END;
	return 0;
}

struct sealing {
	const struct repo_volume *volume;
	const struct point_part *part;
	struct uuid salt;
	struct text *object;
};

static void part_seal(void *arg)
{
	struct sealing *work = arg;
	point_encode(&work->volume->repo->keys, &work->volume->id, &work->salt, work->part, work->object);
}

static int part_send(void *ctx, size_t index, struct objects_why *why)
{
	char key[OBJECTS_KEY_MAX];
	struct sending *s = ctx;
	const struct point_part *part = &s->parts[index];
	struct text *object = &s->objects[index];
	int err = task_pace(&s->task, part->data_bytes, why);
	if (err)
		return err;
	const size_t wanted_bytes = POINT_OVERHEAD_BYTES + part->data_bytes;
	if (object->capacity_bytes < wanted_bytes) {
		bulk_free(object->data);
		*object = (struct text){mem_alloc_aligned(RT_IO_ALIGN, wanted_bytes), 0, wanted_bytes};
	}
	object->len_bytes = 0;
	struct point_part filled = *part;
	filled.data = (uint8_t *)object->data + POINT_OVERHEAD_BYTES;
	err = part->data_bytes ? s->source->read(s->source->ctx, &filled) : 0;
	if (err)
		return objects_fail(why, err, "Cannot read the volume's changes: %s.", err_text(err));
	/* P3: the salt is in the name, so no name is used for other bytes. */
	struct sealing work = {&s->volume, &filled, rt_random_uuid(rt_current()), object};
	if (part->step.place != part->step.wall_ms || part->step.clock_step_ms)
		point_salt_mark(&work.salt);
	const struct point_name name = point_name_of(part, point_tag(&work.salt));
	rt_offload_bulk(part_seal, &work);
	err = objects_put(s->volume.repo->target.store, point_key(&s->volume, &name, "", key), object->data,
			  object->len_bytes, why);
	if (!err)
		task_advance(&s->task, 0, object->len_bytes);
	return err;
}

int repo_point_send(struct target *target, const struct uuid *volume_id, const struct point_step *step,
		    bool may_be_begun, const struct point_source *source, struct repo_control *control,
		    struct objects_why *why)
{
	assert(step->wall_ms && step->wall_ms <= step->place);
	if (step->place > POINT_WALL_MS_MAX) /* it follows from the names in the target */
		return objects_fail(
			why, OXE_CORRUPT,
			"A restore point in the target has the highest name, so none can follow it.");
	struct sending s = {.volume.id = *volume_id, .step = step, .source = source};
	task_init(&s.task, control);
	int err = repo_enter(target, &s.volume.repo, why);
	if (!err && may_be_begun)
		err = point_parts_list(&s.volume, step->place - 1, step->place, &s.stored, &s.stored_count,
				       why);
	/* The note goes first, so that the point is never whole without its time. */
	if (!err && (step->place != step->wall_ms || step->clock_step_ms || step->skew_ms)) {
		char key[OBJECTS_KEY_MAX], suffix[POINT_NOTE_SIZE];
		const struct point_name name =
			point_name_of(&(struct point_part){*step, .end_bytes = POINT_VOLUME_END}, 0);
		point_note_format(&(struct point_note){step->wall_ms, step->clock_step_ms, step->skew_ms},
				  suffix);
		err = objects_put(target->store, point_key(&s.volume, &name, suffix, key), "", 0, why);
	}
	while (!err && s.next_bytes != POINT_VOLUME_END) {
		size_t count = 0;
		while (!err && count < PARTS_AT_ONCE) {
			stored_skip(&s);
			if (s.next_bytes == POINT_VOLUME_END)
				break;
			err = part_cut(&s, &s.parts[count++], why);
		}
		if (!err)
			err = parallel_run(count, PARTS_AT_ONCE, part_send, &s, why);
		while (count > 0)
			point_part_free(&s.parts[--count]);
	}
	for (size_t i = 0; i < PARTS_AT_ONCE; i++)
		bulk_free(s.objects[i].data);
	free(s.stored);
	return err;
}
