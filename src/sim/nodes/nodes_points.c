/*
 * nodes_points.c: with --points, a schedule makes restore points of the clients' volumes, under all that the seed does. It fails if
 *
 *     a point that a backup leads to is not a state that its volume had at one moment
 *     once the faults and the clients have stopped, the latest point is not what the volume holds, unless it or its backups are damaged
 *
 * tests/simulated/points_sim_test.c checks their times, and that the chain keeps its place.
 */
#include "backup/objects/objects_memory.h"
#include "backup/repo/repo_point.h"
#include "sim/nodes/nodes_private.h"

bool run_has_points;

struct replay {
	const struct volume *v;
	uint64_t cells[CELLS][CELL_WORDS];
	struct versions found; /* in the last point */
	uint64_t found_ms;
};

void points_process_begin(struct machine *m)
{
	if (run_has_points)
		api_schedules_start(m->api, NULL);
}

void points_begin(void)
{
	volumes_for_each (v)
		while (api_for(v, NULL, "PATCH", "{\"labels\":{\"points\":\"yes\"}}", "/labels") != 200)
			fiber_sleep(NS_PER_S);
	api_insist("POST",
		   "{\"name\":\"points\",\"action\":\"backup\",\"cron\":\"0 0 29 2 *\",\"every_s\":5,"
		   "\"selector\":\"points=yes\"}",
		   "/v1/schedules");
}

static int part_apply(void *ctx, const struct point_part *part, struct objects_why *unused)
{
	struct replay *r = ctx;
	const uint8_t *data = part->data;
	(void)unused;
	for (const struct point_range *range = part->ranges; range < part->ranges + part->count; range++) {
		for (uint64_t at = u64_align_up(range->offset_bytes, CELL_STRIDE);
		     at < u64_min(range->offset_bytes + range->len_bytes, VOLUME_BYTES); at += CELL_STRIDE) {
			if (range->is_zero)
				memset(r->cells[at / CELL_STRIDE], 0, CELL_BYTES);
			else
				memcpy(r->cells[at / CELL_STRIDE], data + (at - range->offset_bytes),
				       CELL_BYTES);
		}
		data += range->is_zero ? 0 : range->len_bytes;
	}
	return 0;
}

static int point_check(void *ctx, const struct point_position *at, struct objects_why *unused)
{
	struct replay *r = ctx;
	r->found_ms = at->wall_ms;
	(void)unused;
	r->found = (struct versions){.period = {0, ++run.moment}};
	memcpy(r->found.most, r->v->head.most, sizeof(r->found.most));
	for (uint32_t cell = 0; cell < CELLS; cell++)
		block_check(r->cells[cell], r->v, "restore point", cell, &r->found);
	return 0;
}

/* OXE_CORRUPT: the backup has lost a pack. */
static int chain_check(struct replay *r, const struct backup_info *base, struct point_position at,
		       uint64_t until_ms)
{
	struct target *target = backups_target();
	struct objects_why why = {""};
	struct point_list chain;
	struct image *image;
	int err = target_image_open(target, &r->v->id, &base->id, &image, &why);
	if (err)
		return err;
	for (uint32_t cell = 0; !err && cell < CELLS; cell++)
		err = image_read(image, r->cells[cell], cell * CELL_STRIDE, CELL_BYTES, NULL, &why);
	image_close(image);
	if (err || (err = point_check(r, &at, &why)))
		return err;
	if (repo_points_follow(target, &r->v->id, &at, until_ms, &chain, &why) ||
	    repo_points_replay(target, &r->v->id, &chain, &at,
			       &(struct point_sink){part_apply, point_check, r}, NULL, &why))
		nodes_fail("points: those of %s cannot be read: %s", r->v->name, why.text);
	point_list_free(&chain);
	return 0;
}

bool points_state_get(const struct volume *v, const struct uuid *backup_id, uint64_t point_ms,
		      struct versions *out)
{
	struct replay *r = mem_zalloc(sizeof(*r));
	struct backup_list list = {0};
	struct point_position at;
	bool is_found = false;
	r->v = v;
	*objects_memory_faults(run.objects) = (struct objects_faults){0};
	const size_t count = target_list(backups_target(), &v->id, &list, NULL) == 0 ? list.count : 0;
	for (size_t i = 0; i < count && !is_found; i++)
		is_found = uuid_equal(&list.backups[i].id, backup_id) &&
			   backup_point_position(&list.backups[i], &at) &&
			   chain_check(r, &list.backups[i], at, point_ms) == 0 &&
			   r->found_ms == u64_or(point_ms, at.wall_ms);
	*out = r->found;
	backup_list_free(&list);
	free(r);
	return is_found;
}

static const char *points_verify(void)
{
	const char *late = NULL;
	*objects_memory_faults(run.objects) = (struct objects_faults){0};
	objects_memory_deliver_late(run.objects);
	volumes_for_each (v) {
		struct replay *r = mem_zalloc(sizeof(*r));
		struct backup_list list = {0};
		struct point_position at;
		int err = target_list(backups_target(), &v->id, &list, NULL);
		r->v = v;
		for (size_t i = 0; i < list.count; i++)
			if (backup_point_position(&list.backups[i], &at))
				err = chain_check(r, &list.backups[i], at, POINT_LATEST);
		for (uint32_t cell = 0; !err && !damage_has_hit(v) && cell < CELLS; cell++)
			if (r->found.most[cell] < v->head.least[cell])
				late = v->name;
		backup_list_free(&list);
		free(r);
	}
	if (late)
		return complaint("the latest restore point of %s lacks writes", late);
	api(NULL, "DELETE", NULL, "/v1/schedules/points");
	backups_close();
	return NULL;
}

/* So that more of them meet a write. */
static void points_order(struct volume *v)
{
	clients_hurry(v, 300 * NS_PER_MS);
}

const struct feature feature_points = {.name = "points", .order = points_order, .verify = points_verify};
