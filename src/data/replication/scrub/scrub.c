/* scrub.c: one scrub: which windows it reads, at what pace, and what it does at its end. See scrub.h. */
#include "data/replication/scrub/private.h"

static struct scrubs_private *scrubs_of(const struct mirror *m)
{
	return (struct scrubs_private *)m->scrubs;
}

void scrubs_init(struct mirror *m)
{
	m->scrubs = part_new(&m->parts, sizeof(struct scrubs_private));
}

void scrub_replica_init(struct mirror_replica *r)
{
	r->scrub = part_new(&r->parts, sizeof(*r->scrub));
}

static void scrub_move(struct scrub *s, enum scrub_stage stage)
{
	static const uint8_t moves[] = {[SCRUB_WAITING] = STAGE(SCRUB_COMPARING) | STAGE(SCRUB_REBUILDING),
					[SCRUB_COMPARING] = STAGE(SCRUB_REBUILDING),
					[SCRUB_REBUILDING] = 0};
	STAGE_MOVE(s->stage, stage, moves);
}

/* ---- comparing ---- */

/* A replica that is away is waited for, until it is back or offline. */
static void piece_scrub(struct scrub *s)
{
	struct mirror *m = s->m;
	const struct rate_limit limit = {mirror_now_ns(m), s->len_bytes};
	memset(s->accepted, 0, sizeof(s->accepted));
	for (uint32_t tries = 0; scrub_goes_on(s); tries++) {
		pacer_piece_begin();
		const bool is_done = scrub_window(s);
		pacer_piece_end();
		if (is_done)
			break;
		mirror_back_off(m, tries);
	}
	piece_timed(m, limit.begin_ns);
	pacer_yield(PACER_SCRUB, s->len_bytes);
	while (scrub_goes_on(s) && rate_limit_wait(&limit, s->all->options.bytes_per_s, &m->changed))
		continue;
}

/* Returns the length of the next window or hole, and sets the blocks to read. What a layer shares with the snapshot below
 * has been compared there. 0: the turn is over, because the layers have changed. */
static uint64_t window_choose(struct scrub *s, const struct scrub_turn *turn, struct skip *skip,
			      bool touched[WINDOW_BLOCKS])
{
	struct mirror *m = s->m;
	const uint64_t offset_bytes = turn->of->offset_bytes;
	if (mirror_gate_enter(m))
		return 0;
	const bool is_there =
		s->layer_id ? snapshot_by_id(m, s->layer_id) != NULL : turn->end_bytes <= volume_size(m);
	const uint32_t region = scrub_region_of(s, offset_bytes), wrong = regions_next(&s->wrong, region);
	const bool is_below_right = turn->below && wrong != region && snapshot_by_id(m, &turn->below->id);
	skip->since_id = is_below_right ? &turn->below->id : NULL;
	skip->end_bytes = u64_min(turn->end_bytes, is_below_right && wrong < REPLICA_REGIONS
							   ? (uint64_t)wrong << s->region_shift
							   : UINT64_MAX);
	uint64_t len_bytes = is_there ? skip_in_sync(skip, m, s->layer_id, offset_bytes) : 0;
	if (is_there && len_bytes == 0) {
		len_bytes =
			u64_min(WINDOW_BYTES - offset_bytes % WINDOW_BYTES, turn->end_bytes - offset_bytes);
		/* A replica that cannot tell may have changed all. */
		for_each_replica (r, m,
				  memchr(touched, false, len_bytes / POOL_BLOCK_BYTES) ? m->set->in_sync : 0)
			if (!is_below_right || touched_ask(r, s->layer_id, &turn->below->id, offset_bytes,
							   len_bytes, touched, NULL))
				memset(touched, true, WINDOW_BLOCKS);
	}
	mirror_gate_leave(m);
	return len_bytes;
}

static void progress_update(struct scrub *s)
{
	struct mirror_scrub_status *status = &s->all->status;
	scrub_order_count(&s->order);
	status->done_bytes = s->order.done_bytes;
	status->todo_bytes = s->order.total_bytes;
	if (!status->left_bytes &&
	    !s->rebuild_bytes) /* findings are not stored, so a scrub that resumes has to meet them again */
		status->position_bytes = s->order.position_bytes;
}

static void turn_scrub(struct scrub *s, const struct scrub_turn *turn)
{
	struct mirror *m = s->m;
	struct scrub_layer *of = turn->of;
	struct skip skip = {0};
	const uint64_t holds = m->gate->holds;
	s->layer_id = uuid_is_nil(&of->layer.id) ? NULL : &of->layer.id;
	s->is_deleted = false;
	s->stride_bytes = s->windows_end_bytes = 0;
	for (uint64_t read_bytes = 0;
	     of->offset_bytes < turn->end_bytes && read_bytes < turn->budget_bytes;) {
		bool touched[WINDOW_BLOCKS] = {false};
		progress_update(s);
		const uint64_t len_bytes =
			scrub_batch(s, turn, &read_bytes) ?: window_choose(s, turn, &skip, touched);
		const uint64_t count = u64_min(len_bytes / POOL_BLOCK_BYTES, WINDOW_BLOCKS);
		for (uint64_t b = 0, run; (run = run_next(touched, count, &b));
		     b += u64_div_up(s->len_bytes, POOL_BLOCK_BYTES)) {
			s->offset_bytes = of->offset_bytes + b * POOL_BLOCK_BYTES;
			s->len_bytes = piece_bytes(m, PACER_SCRUB, s->offset_bytes,
						   s->offset_bytes + run * POOL_BLOCK_BYTES);
			piece_scrub(s);
			read_bytes += s->len_bytes;
			of->is_gone = s->layer_id && s->is_deleted;
			if (of->is_gone || !scrub_goes_on(s))
				return;
		}
		of->offset_bytes += len_bytes;
		if (!len_bytes || !scrub_goes_on(s) ||
		    holds != m->gate->holds) /* a snapshot may have been taken */
			return;
	}
}

static void all_compare(struct scrub *s)
{
	struct mirror *m = s->m;
	struct scrub_turn turn;
	for_each_replica (r, m, m->set->all)
		*r->scrub = (struct replica_scrub){.is_right = true};
	s->region_shift = region_shift(m);
	s->order.position_bytes = u64_align_down(s->all->options.from_bytes, WINDOW_BYTES);
	while (scrub_goes_on(s) && mirror_gate_enter(m) == 0) { /* inside the gate no snapshot is half made */
		scrub_order_update(&s->order, m->set->snapshots, m->set->snapshot_count, volume_size(m));
		mirror_gate_leave(m);
		progress_update(s);
		if (!scrub_order_next(&s->order, &turn))
			break;
		turn_scrub(s, &turn);
	}
	finding_end(s);
	free(s->order.layers);
}

/* ---- replicas with wrong snapshots ---- */

static void odd_replicas_fail(struct scrub *s)
{
	struct mirror *m = s->m;
	struct mirror_scrub_status *status = &s->all->status;
	bool one_is_right = false;
	for_each_replica (r, m, m->set->in_sync & replicas_open(m))
		one_is_right |= r->scrub->is_right && !replica_may_lack(r);
	if (s->rebuild_bytes && !one_is_right && scrub_goes_on(s))
		LOG_WARN("scrub.left",
			 "a replica has bad snapshot data, but is kept because no other replica is known to "
			 "be complete",
			 F_VOLUME(m));
	const bool may_fail = one_is_right && scrub_goes_on(s);
	bool is_done = may_fail;
	for_each_replica (r, m, may_fail ? m->set->all : 0)
		if (!uuid_is_nil(&r->scrub->odd_id))
			is_done &= replica_is_active(r) &&
				   rebuild_from_layer(r, &r->scrub->odd_id,
						      "a snapshot differs from the other in-sync replicas");
	if (is_done)
		return;
	status->left_bytes += s->rebuild_bytes;
	s->rebuild_bytes = 0;
	for (struct mirror_finding *f = status->findings; f < status->findings + status->finding_count; f++)
		f->is_repaired &= f->is_rewritten || uuid_is_nil(&f->layer_id);
}

static bool odd_replicas_are_back(const struct mirror *m)
{
	for_each_replica (r, m, m->set->all)
		if (!uuid_is_nil(&r->scrub->odd_id) &&
		    (!uuid_is_nil(&r->history->suspect_id) || !replica_is_in_sync(r)))
			return false;
	return true;
}

/* ---- the fiber ---- */

static void scrub_fiber(void *arg)
{
	struct scrub *s = arg;
	struct mirror *m = s->m;
	struct mirror_scrub_status *status = &s->all->status;
	const uint64_t number = status->run_number;
	s->data = rt_buf_get(m->buffers, POOL_BLOCK_BYTES);
	while (!m->gate->is_open && scrub_goes_on(s))
		mirror_pause(m, UINT64_MAX);
	if (scrub_goes_on(s)) {
		scrub_move(s, SCRUB_COMPARING);
		all_compare(s);
		odd_replicas_fail(s);
	}
	LOG_INFO("scrub.done", m->scrubs->is_wanted ? "scrub finished" : "scrub stopped", F_VOLUME(m),
		 F_U64("bytes", status->done_bytes), F_U64("differed", status->differed_bytes),
		 F_U64("repaired", status->repaired_bytes));
	status->runs_done += scrub_goes_on(s);
	if (s->all->is_whole && s->all->losses == m->repair->losses && !mirror_over(m))
		repair_loss_rule_out(m);
	status->is_running = s->all->pub.is_wanted = false;
	repair_scrub_report(m, false, status->left_bytes > status->lost_bytes);
	rt_buf_put(m->buffers, s->data, POOL_BLOCK_BYTES);
	mirror_kick(m);

	scrub_move(s, SCRUB_REBUILDING);
	while (s->rebuild_bytes && !mirror_over(m) && status->run_number == number &&
	       !odd_replicas_are_back(m))
		mirror_pause(m, UINT64_MAX);
	if (status->run_number == number && odd_replicas_are_back(m))
		status->repaired_bytes += s->rebuild_bytes;
	free(s);
	group_done(&m->fibers);
}

void mirror_scrub_start(struct mirror *m, uint64_t bytes_per_s)
{
	mirror_scrub_start_with(m, &(struct scrub_options){.bytes_per_s = bytes_per_s});
}

void mirror_scrub_start_with(struct mirror *m, const struct scrub_options *options)
{
	RT_CLAIM(m->rt);
	struct scrubs_private *all = scrubs_of(m);
	all->options.bytes_per_s = options->bytes_per_s;
	all->pub.is_wanted = true;
	mirror_kick(m); /* it may be waiting under the old limit */
	if (all->status.is_running || mirror_over(m))
		return;
	all->options = *options;
	all->is_whole = options->from_bytes == 0;
	all->losses = m->repair->losses;
	all->status = (struct mirror_scrub_status){.is_running = true,
						   .run_number = all->status.run_number + 1,
						   .runs_done = all->status.runs_done,
						   .position_bytes = options->from_bytes};
	repair_scrub_report(m, options->accepts_damage, false);
	struct scrub *s = mem_zalloc(sizeof(*s));
	s->m = m;
	s->all = all;
	mirror_spawn(m, "mirror-scrub", scrub_fiber, s);
}

void mirror_scrub_stop(struct mirror *m)
{
	RT_CLAIM(m->rt);
	scrubs_of(m)->pub.is_wanted = scrubs_of(m)->is_whole = false;
	replicas_not_right(m,
			   UINT32_MAX); /* if it is started again at once, it goes on, and has not seen all */
	mirror_kick(m);
}

void mirror_scrub_status(const struct mirror *m, struct mirror_scrub_status *out)
{
	RT_CLAIM(m->rt);
	*out = scrubs_of(m)->status;
}
