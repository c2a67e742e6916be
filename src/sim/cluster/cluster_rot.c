/*
 * cluster_rot.c: a bit that rots in one member, when all else is well.
 *
 * Its pool must see it, and a scrub must repair it from any other member.
 *
 * And a commit that rots just before a crash, on all members but one.
 */
#include "sim/cluster/cluster_private.h"

/* What a pool has read ahead is gone by then, and the disk is asked (src/data/store/readahead.c). */
#define READ_AHEAD_GONE_NS (5 * NS_PER_S)

/* One bit of every place on a disk where this sector lies. */
static void sector_flip(struct sim_disk *disk, const uint8_t *sector)
{
	uint8_t page[POOL_BLOCK_BYTES];
	for (uint64_t at = 0; at < the_run->disk_bytes; at += sizeof(page)) {
		if (!sim_disk_was_written(disk, at))
			continue;
		sim_disk_peek(disk, page, sizeof(page), at);
		for (uint64_t i = 0; i < sizeof(page); i += HISTORY_SECTOR_BYTES)
			if (memcmp(page + i, sector, HISTORY_SECTOR_BYTES) == 0)
				sim_disk_flip_bit(disk, at + i + 64, 1);
	}
}

/* What is flipped, and flipped again, is as it was. */
static void sector_flip_back(struct sim_disk *disk, uint8_t *sector)
{
	sector[64] ^= 1u << 1;
	sector_flip(disk, sector);
}

/* 0, OXE_DIFFERS, or what the pool says. */
static int sector_check(const struct cluster_volume *v, const struct cluster_node *n, uint64_t number,
			const uint8_t *wanted)
{
	uint8_t *found = cluster_buffer(v->shape.lba_bytes);
	struct vol *vol;
	int err = vol_open(n->pool, &v->id, &vol);
	if (!err) {
		err = vol_read(vol, found, number * HISTORY_SECTOR_BYTES, v->shape.lba_bytes);
		vol_close(vol);
	}
	if (!err && memcmp(found, wanted, HISTORY_SECTOR_BYTES) != 0)
		err = OXE_DIFFERS;
	free(found);
	return err;
}

/* Until then a copy that was wrong in a snapshot is filled anew. */
void even_wait(struct run *r, const struct cluster_volume *v)
{
	uint64_t until_ns = now_ns(r) + well_within_ns(r);
	while (!all_is_even(r, v) && now_ns(r) < until_ns)
		fiber_sleep(100 * NS_PER_MS);
	if (!all_is_even(r, v))
		explain_stuck(r, v);
}

static void scrub_wait(struct cluster_engine *e, struct mirror_scrub_status *status)
{
	for (mirror_scrub_status(e->mirror, status); status->is_running;
	     mirror_scrub_status(e->mirror, status))
		fiber_sleep(20 * NS_PER_MS);
}

void scrub_begin(struct cluster_engine *e, uint64_t bytes_per_s)
{
	struct mirror_scrub_status status;
	mirror_scrub_status(e->mirror, &status);
	e->scrubs_begun += !status.is_running;
	mirror_scrub_start(e->mirror, bytes_per_s);
}

void scrub_end(struct cluster_engine *e)
{
	struct mirror_scrub_status status;
	mirror_scrub_stop(e->mirror);
	scrub_wait(e, &status);
}

static bool size_add(void *ctx, const struct replica_layer *layer)
{
	*(uint64_t *)ctx += layer->size_bytes;
	return true;
}

/* Of a run that nothing disturbed. */
static void totals_judge(struct run *r, struct cluster_engine *e, const struct mirror_scrub_status *s,
			 uint64_t runs_before)
{
	uint64_t all_bytes = mirror_size_bytes(e->mirror);
	mirror_snapshot_walk(e->mirror, size_add, &all_bytes);
	if (s->runs_done != runs_before + 1 || s->todo_bytes != all_bytes || s->done_bytes != all_bytes)
		cluster_fail(&r->cluster,
			     "a scrub of %llu bytes ended with %llu of %llu done, or was not counted",
			     (unsigned long long)all_bytes, (unsigned long long)s->done_bytes,
			     (unsigned long long)s->todo_bytes);
}

bool was_fenced(const struct cluster_engine *e)
{
	struct mirror_status status;
	mirror_status(e->mirror, &status);
	return status.was_fenced;
}

int damage_seek(struct run *r, struct cluster_engine *e)
{
	struct mirror_scrub_status status;
	scrub_end(e);
	scrub_begin(e, 0);
	scrub_wait(e, &status);
	if (was_fenced(e))
		return OXE_FENCED;
	even_wait(r, e->volume);
	/* A recent list has the scrub's repairs too, for a while. */
	struct mirror_status s;
	const uint64_t until_ns = now_ns(r) + well_within_ns(r);
	for (mirror_status(e->mirror, &s); e->volume->is_at_rest && s.intent_count && now_ns(r) < until_ns;
	     mirror_status(e->mirror, &s))
		fiber_sleep(100 * NS_PER_MS);
	return 0;
}

int rot_one(struct run *r, struct cluster_engine *e)
{
	struct cluster_node *n = &r->cluster.nodes[chance(r, CLUSTER_NODES)];
	struct cluster_volume *v = e->volume;
	const uint64_t number = shape_place(&v->shape, r->cluster.rng, SHAPE_WRITE, v->size_bytes).first;
	uint8_t *sector = cluster_buffer(v->shape.lba_bytes);
	struct mirror_scrub_status status;
	scrub_end(e);
	scrub_begin(e, 0);
	scrub_wait(e, &status);
	/* The members are counted only now, because an order from before the peace may have added one. */
	const bool can_rot =
		!was_fenced(e) && !status.differed_bytes && !v->lost_block_count &&
		view_count(&v->view, VIEW_MEMBER) > 1 && view_find(&v->view, &n->pool_id) &&
		mirror_read(e->mirror, sector, number * HISTORY_SECTOR_BYTES, v->shape.lba_bytes) == 0 &&
		memcmp(sector, &(uint64_t){0}, 8) != 0;
	if (can_rot) {
		const uint64_t runs_before = status.runs_done;
		fiber_sleep(READ_AHEAD_GONE_NS);
		r->has_rotted = true;
		sector_flip(disk_of_node(n), sector);
		if (sector_check(v, n, number, sector) != OXE_IO)
			cluster_fail(&r->cluster, "node %u reads a rotten block without an error", n->index);
		scrub_begin(e, 0);
		scrub_wait(e, &status);
		if (!was_fenced(e))
			totals_judge(r, e, &status, runs_before);
		if (!was_fenced(e) && (status.left_bytes || sector_check(v, n, number, sector) != 0))
			cluster_fail(&r->cluster, "a scrub did not repair a rotten block on node %u",
				     n->index);
		even_wait(r, v);
		sector_flip_back(disk_of_node(n), sector); /* where no snapshot shows it */
	}
	free(sector);
	return was_fenced(e) ? OXE_FENCED : 0;
}

/* ---- a commit that rots before its flush mark is durable (V19) ---- */

static bool members_keep_lists(struct run *r, struct cluster_volume *v)
{
	for (struct cluster_node *n = r->cluster.nodes; n < r->cluster.nodes + CLUSTER_NODES; n++)
		if (is_member(v, n) && (n->has_damaged_pages || !n->pool))
			return false;
	return view_count(&v->view, VIEW_MEMBER) > 1;
}

/* The one member that is spared has the commit, so the history allows no other version. */
static void commit_strike(void *arg)
{
	struct run *r = the_run;
	struct cluster_volume *v = arg;
	uint8_t sector[HISTORY_SECTOR_BYTES];
	const uint64_t spared = chance(r, view_count(&v->view, VIEW_MEMBER));
	const bool power_too = chance(r, 2), spares_process = chance(r, 2);
	uint64_t member = 0;
	history_fill(sector, v->commit.value, v->commit.at.first);
	r->has_rotted = true;
	for (struct cluster_node *n = r->cluster.nodes; n < r->cluster.nodes + CLUSTER_NODES; n++) {
		if (!is_member(v, n))
			continue;
		if (member++ != spared) {
			LOG_INFO("world.decay", "a commit rots", F_STR("node", n->name),
				 F_U64("sector", v->commit.at.first));
			sector_flip(disk_of_node(n), sector);
		} else if (spares_process) {
			continue;
		}
		node_down(r, n, power_too);
		n->restart_ns = now_ns(r) + 1 + chance(r, NS_PER_S);
	}
	r->peace_ns = now_ns(r);
	sim_at(r->cluster.sim, now_ns(r), judge_peace, r);
}

/* Where its flush mark was durable, the rot is damage that no read may have met. A scrub would also hide a replica that kept the version before. */
void commit_heal(struct run *r, const struct cluster_volume *v)
{
	uint8_t sector[HISTORY_SECTOR_BYTES];
	for (struct cluster_node *n = r->cluster.nodes; n < r->cluster.nodes + CLUSTER_NODES; n++) {
		history_fill(sector, v->commit.value, v->commit.at.first);
		sector_flip_back(disk_of_node(n), sector);
	}
}

bool commit_rot(struct run *r, struct cluster_engine *e)
{
	struct cluster_volume *v = e->volume;
	const uint64_t count = POOL_BLOCK_BYTES / HISTORY_SECTOR_BYTES;
	/* The engines of inspected volumes do not start again. */
	if (v->commit.value || v->index + 1 < r->volume_count || !members_keep_lists(r, v))
		return false;
	const uint64_t first = shape_place(&v->shape, r->cluster.rng, SHAPE_WRITE, v->size_bytes).first;
	uint8_t *data = cluster_buffer(POOL_BLOCK_BYTES);
	int err = 0;
	v->is_at_rest = false;
	v->commit.at = (struct place){u64_align_down(first, count), count};
	/* The first few of a series carry progress marks, and the flush mark rides with those. */
	for (uint64_t left = 1 + chance(r, 24); !err && left > 0; left--) {
		struct history_write w;
		v->commit.value = value_new(r, v, OWN_CRC_NONE);
		for (uint64_t i = 0; i < count; i++)
			history_fill(data + i * HISTORY_SECTOR_BYTES, v->commit.value,
				     v->commit.at.first + i);
		history_write_begin(v->history, &w, v->commit.at.first, count, v->commit.value,
				    e->node->index);
		err = mirror_write(e->mirror, data, w.first * HISTORY_SECTOR_BYTES, POOL_BLOCK_BYTES,
				   VOL_FUA);
		history_write_end(v->history, &w, !err);
		if (!err)
			history_write_durable(v->history, &w);
	}
	free(data);
	if (err && !is_over_error(err) && !(err == OXE_NOSPC && space_may_be_short(r)))
		cluster_fail(&r->cluster, "a commit in the end got %s", err_name(err));
	if (is_over_error(err))
		engine_over(e);
	if (err)
		sim_at(r->cluster.sim, now_ns(r), judge_peace, r);
	else
		sim_at(r->cluster.sim, now_ns(r), commit_strike, v);
	return true;
}
