/* scrub_local.c: reads a local volume and its snapshots through. There is nothing to repair from, so damage is only reported. */
#include "control/scrub/scrub_impl.h"

#include "base/array.h"
#include "base/log.h"
#include "data/replication/scrub_order.h"
#include "rt/pacer.h"

struct layers {
	struct replica_layer *all;
	size_t count, capacity;
};

static bool layer_add(void *ctx, const struct snapshot_info *s)
{
	struct layers *l = ctx;
	ARRAY_MAKE_SPACE(l->all, l->count, l->capacity);
	l->all[l->count] = (struct replica_layer){
		.id = s->id, .size_bytes = s->size_bytes, .created_wall_ns = s->created_wall_ns};
	memcpy(l->all[l->count++].name, s->name, sizeof(s->name));
	return true;
}

static struct node_pool *pool_get(const struct scrub_run *run)
{
	struct node_why why;
	struct node_pool *p = pool_by_id(run->ss->node, &run->pool_id);
	return p && p->opens == run->history && pool_enter(p, &why) == 0 ? p : NULL;
}

static void damage_add(struct scrub_run *run, const char *snapshot, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct scrub_result *r = &run->result;
	struct scrub_range *last = r->range_count ? &r->ranges[r->range_count - 1] : NULL;
	r->unreadable_bytes += len_bytes;
	if (last && strcmp(last->snapshot, snapshot) == 0 &&
	    last->offset_bytes + last->len_bytes == offset_bytes) {
		last->len_bytes += len_bytes;
	} else if (r->range_count < ARRAY_COUNT(r->ranges)) {
		last = &r->ranges[r->range_count++];
		*last = (struct scrub_range){
			.offset_bytes = offset_bytes, .len_bytes = len_bytes, .is_unreadable = true};
		memcpy(last->snapshot, snapshot, sizeof(last->snapshot));
	}
}

static bool goes_on(const struct scrub_run *run)
{
	return !run->is_cancelled && !node_is_stopping(run->ss->node);
}

struct local_scrub {
	struct scrub_run *run;
	struct scrub_order order;
	uint64_t damage_end_bytes; /* of the highest damage in a snapshot */
};

static int layers_update(struct local_scrub *s)
{
	struct volume_info info;
	struct layers l = {0};
	struct node_pool *p = pool_get(s->run);
	if (!p)
		return OXE_NOTREADY;
	const int err = volume_get(p->pool, &s->run->volume_id, &info);
	if (!err) {
		snapshot_walk(p->pool, &s->run->volume_id, layer_add, &l);
		scrub_order_update(&s->order, l.all, l.count, info.size_bytes);
	}
	free(l.all);
	return pool_leave(p, err);
}

static int turn_scrub(struct local_scrub *s, const struct scrub_turn *turn)
{
	struct scrub_run *run = s->run;
	struct node *n = run->ss->node;
	const struct replica_layer *layer = &turn->of->layer;
	const bool is_head = uuid_is_nil(&layer->id);
	for (uint64_t read_bytes = 0;
	     turn->of->offset_bytes < turn->end_bytes && read_bytes < turn->budget_bytes;) {
		struct pool_verify step = {.offset_bytes = turn->of->offset_bytes,
					   .end_bytes = turn->end_bytes,
					   .accepts_damage = run->accepts_damage};
		/* Damage shows in every later snapshot that shares the block, and a resumed scrub has to find it again. */
		step.since_id =
			turn->below && step.offset_bytes >= s->damage_end_bytes ? &turn->below->id : NULL;
		scrub_order_count(&s->order);
		if (!run->result.unreadable_bytes)
			run->progress.position_bytes = s->order.position_bytes;
		run->progress.done_bytes = s->order.done_bytes;
		run->progress.total_bytes = s->order.total_bytes;
		scrub_run_checkpoint(run);
		struct node_pool *p = goes_on(run) ? pool_get(run) : NULL;
		if (!p)
			return OXE_CANCELLED;
		run->advanced_ns = rt_now_ns(node_rt(n));
		pacer_piece_begin();
		int err = pool_leave(
			p, pool_verify_step(p->pool, is_head ? &run->volume_id : &layer->id, &step));
		pacer_piece_end();
		if (err == OXE_CORRUPT) /* the layer itself is lost */
			damage_add(run, layer->name, step.offset_bytes,
				   layer->size_bytes - step.offset_bytes);
		else if (err && (is_head || err != OXE_NOENT))
			return err;
		if (!step.len_bytes) {
			turn->of->offset_bytes = layer->size_bytes;
			turn->of->is_gone = !is_head;
			break;
		}
		turn->of->offset_bytes += step.len_bytes;
		read_bytes += step.read_bytes;
		if (step.damaged && !is_head)
			s->damage_end_bytes = u64_max(s->damage_end_bytes, turn->of->offset_bytes);
		run->result.accepted_bytes += step.accepted_bytes;
		run->result.absent_bytes += step.lost_bytes;
		for (uint64_t left = step.damaged; left; left &= left - 1)
			damage_add(run, layer->name,
				   step.offset_bytes + (uint64_t)__builtin_ctzll(left) * POOL_BLOCK_BYTES,
				   POOL_BLOCK_BYTES);
		fiber_yield();
		pacer_yield(PACER_SCRUB, step.read_bytes);
		const struct rate_limit limit = {run->advanced_ns, step.read_bytes};
		while (goes_on(run) && rate_limit_wait(&limit, run->progress.bytes_per_s, NULL))
			continue;
		if (is_head) /* a snapshot may have been taken */
			break;
	}
	return is_head ? layers_update(s) : 0;
}

int scrub_local(struct scrub_run *run)
{
	struct local_scrub s = {
		run, {.position_bytes = u64_align_down(run->progress.position_bytes, POOL_BLOCK_BYTES)}};
	struct scrub_turn turn;
	int err = layers_update(&s);
	while (!err && scrub_order_next(&s.order, &turn))
		err = turn_scrub(&s, &turn);
	run->progress.done_bytes = s.order.done_bytes;
	free(s.order.layers);
	if (!err && run->result.unreadable_bytes)
		LOG_WARN("scrub.lost", "some blocks cannot be read; they return errors until rewritten",
			 F_UUID("volume", &run->volume_id),
			 F_U64("offset", run->result.ranges[0].offset_bytes),
			 F_U64("bytes", run->result.unreadable_bytes));
	LOG_INFO("scrub.done", err ? "scrub stopped" : "scrub finished", F_UUID("volume", &run->volume_id),
		 F_U64("bytes", run->progress.done_bytes));
	return err;
}
