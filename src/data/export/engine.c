/*
 * engine.c: see engine.h. One volume or snapshot, opened once however many frontends serve it, counted and timed. What is behind it
 * is in engine_store.c and engine_mirror.c.
 *
 * An engine is known by the id of what it serves, so a rename changes nothing. Each client has one of its own, over what the first of them
 * opened and the last one closes. Both are serialised by one mutex: nobody sees a volume that is half open or half closed.
 */
#include "data/export/engine.h"

#include "data/export/engine_internal.h"
#include "data/replication/incomplete.h"
#include "rt/read_loan.h"

#define IN_FLIGHT_MAX                                                                                        \
	1024 /* calls of one engine; the next waits its turn, and with it whoever reads the client's socket */

/* ---- the set of pools ----------------------------------------------------------------------------------------------- */

struct engines *engines_new(struct rt *rt)
{
	struct engines *set = mem_zalloc(sizeof(*set));
	set->rt = rt;
	list_init(&set->pools);
	list_init(&set->mirrors);
	list_init(&set->open);
	list_init(&set->records);
	list_init(&set->used_records);
	list_init(&set->limits);
	fmutex_init(&set->opening);
	list_init(&set->arrivals);
	waitq_init(&set->drained);
	for (unsigned i = 0; i < RT_REACTORS_MAX; i++)
		list_init(&set->holds[i]);
	list_init(&set->reservations);
	list_init(&set->routes);
	list_init(&set->pins);
	waitq_init(&set->mirror_added);
	return set;
}

void engines_free(struct engines *set)
{
	assert(list_empty(&set->open) && list_empty(&set->routes));
	engine_records_free(set);
	engine_limits_free(set);
	struct engine_pool *p;
	while ((p = list_pop(&set->pools, struct engine_pool, link)))
		free(p);
	struct engine_mirror *m;
	while ((m = list_pop(&set->mirrors, struct engine_mirror, link))) {
		htab_remove(&set->mirrors_by_id, &m->by_id);
		htab_remove(&set->mirrors_by_name, &m->by_name);
		volume_cipher_put(m->cipher);
		free(m);
	}
	htab_free(&set->mirrors_by_id);
	htab_free(&set->mirrors_by_name);
	explicit_bzero(&set->keyring, sizeof(set->keyring));
	free(set);
}

void engines_add_pool(struct engines *set, struct pool *pool)
{
	struct engine_pool *p = mem_zalloc(sizeof(*p));
	p->pool = pool;
	list_add_tail(&set->pools, &p->link);
}

static bool pool_is_open(const struct engines *set, const struct pool *pool)
{
	const struct engine *e;
	list_for_each (e, &set->open, link)
		if (e->target.pool == pool)
			return true;
	return false;
}

int engines_remove_pool(struct engines *set, struct pool *pool)
{
	/* The mutex's holder may be about to open one. */
	if (set->opening.holder || pool_is_open(set, pool))
		return OXE_BUSY;
	engine_holds_break(set, pool, NULL);
	engine_limits_forget(set, pool, NULL);
	engine_records_forget(set, pool, NULL);
	struct engine_pool *p, *tmp;
	list_for_each_safe (p, tmp, &set->pools, link) {
		if (p->pool == pool) {
			list_del(&p->link);
			free(p);
		}
	}
	return 0;
}

/* ---- open and close --------------------------------------------------------------------------------------------------- */

static struct engine *find_open(struct engines *set, const struct engine_target *target)
{
	struct engine *e;
	list_for_each (e, &set->open, link)
		if (engine_target_equal(&e->target, target))
			return e;
	return NULL;
}

const struct engine_ops *engine_target_ops(const struct engine_target *target)
{
	if (!target->mirror)
		return &engine_store_ops;
	return engine_target_is_snapshot(target) ? &engine_layer_ops : &engine_mirror_ops;
}

const struct engine_ops *engine_ops_of(const struct engine *e)
{
	return e->cipher ? &engine_encrypted_ops : engine_target_ops(&e->target);
}

static void tell(const struct engines *set, const struct uuid *volume_id)
{
	if (set->heard)
		set->heard(set->heard_ctx, volume_id);
}

void engines_watch(struct engines *set, void (*fn)(void *ctx, const struct uuid *volume_id), void *ctx)
{
	set->heard = fn;
	set->heard_ctx = ctx;
}

static uint32_t open_count_add(struct engine *e, int change)
{
	RT_CLAIM(e->rt);
	return e->stats->open_count += (uint32_t)change;
}

/* Also of a pool's, because its volume may become a replicated one under the handle. */
static struct incarnation snapshot_incarnation(const struct engine_target *target)
{
	struct replica_layer layer;
	struct snapshot_info info;
	if (!engine_target_is_snapshot(target))
		return (struct incarnation){0};
	if (target->mirror && engine_mirror_snapshot(target->mirror, NULL, &target->id, &layer) == 0)
		return INCARNATION_OF(&layer);
	if (target->pool && snapshot_get(target->pool, &target->id, &info) == 0)
		return INCARNATION_OF(&info);
	return incarnation_of(target->id, 0);
}

static int open_new(struct engines *set, const struct engine_target *target, bool is_job, struct engine **out)
{
	struct engine *e = mem_zalloc(sizeof(*e)), *other = find_open(set, target);
	e->set = set;
	e->rt = engine_target_reactor(target);
	e->target = *target;
	e->is_job = is_job;
	list_init(&e->calls);
	engine_wait_publish(e);
	e->snapshot = snapshot_incarnation(target);
	if (other && target->mirror && !incarnation_equal(other->snapshot, e->snapshot))
		other = NULL;
	if (other) {
		e->vol = other->vol;
		e->info = *engine_info(other);
	}
	int err = engine_cipher_get(set, target, &e->cipher);
	e->ops = engine_ops_of(e);
	if (!err && !other)
		err = e->ops->open(e);
	if (err) {
		volume_cipher_put(e->cipher);
		free(e);
		return err;
	}
	e->read_only = engine_info(e)->read_only;
	e->gate = engine_target_is_snapshot(target) ? ENGINE_GATE_OPEN : ENGINE_GATE_UNCHECKED;
	e->stats = engine_record_get(set, target, &e->room, &e->fairness);
	open_count_add(e, 1);
	e->limit = engine_limit_find(set, target);
	engine_limit_flow_init(&e->reads, ENGINE_READS);
	engine_limit_flow_init(&e->writes, ENGINE_WRITES);
	engine_instant_attach(e);
	engine_arrival_continue(e);
	list_add_tail(&set->open, &e->link);
	if (!is_job)
		tell(set, &target->volume_id);
	*out = e;
	return 0;
}

static int open_locked(struct engines *set, const struct engine_target *target, bool is_job,
		       struct engine **out)
{
	int err = target->mirror ? engine_mirror_over(target->mirror) : 0;
	if (!err)
		err = engine_incomplete_check(set, target);
	return err ? err : open_new(set, target, is_job, out); /* over also if somebody has it open still */
}

/* One of these is set. */
struct target_ref {
	const char *export_name;
	const struct uuid *volume_id, *id;
};

static int ref_resolve(struct engines *set, struct target_ref ref, struct engine_target *out)
{
	return ref.export_name ? engine_resolve(set, ref.export_name, out)
	       : ref.volume_id ? engine_resolve_volume(set, ref.volume_id, out)
			       : engine_resolve_id(set, ref.id, out);
}

/* Progress: the mutex's holder may wait for a hung disk. Nothing suspends while a mirror is opened or closed, so that goes without it. */
static int resolve_locking(struct engines *set, struct target_ref ref, struct engine_target *out,
			   bool *is_locked)
{
	int err = ref_resolve(set, ref, out);
	*is_locked = set->is_adopting || (!err && !out->mirror);
	if (!*is_locked)
		return err;
	struct engine_arrival arrival = {.target = err ? NULL : out, .begin_ns = rt_now_ns(set->rt)};
	list_add_tail(&set->arrivals, &arrival.link);
	fmutex_lock(&set->opening);
	list_del(&arrival.link);
	return ref_resolve(set, ref, out);
}

int engine_resolve_settled(struct engines *set, const char *export_name, const struct uuid *id,
			   struct engine_target *out)
{
	const struct target_ref ref = {.export_name = export_name, .id = id};
	if (!set->is_adopting)
		return ref_resolve(set, ref, out);
	fmutex_lock(&set->opening);
	int err = ref_resolve(set, ref, out);
	fmutex_unlock(&set->opening);
	return err;
}

static int open_ref(struct engines *set, struct target_ref ref, bool is_job, struct engine **out)
{
	struct engine_target target;
	bool is_locked;
	assert(rt_may_change(set->rt));
	int err = resolve_locking(set, ref, &target, &is_locked);
	if (!err)
		err = open_locked(set, &target, is_job, out);
	if (is_locked)
		fmutex_unlock(&set->opening);
	return err;
}

int engine_open(struct engines *set, const char *export_name, struct engine **out)
{
	return open_ref(set, (struct target_ref){.export_name = export_name}, false, out);
}

int engine_open_volume(struct engines *set, const struct uuid *volume_id, struct engine **out)
{
	return open_ref(set, (struct target_ref){.volume_id = volume_id}, false, out);
}

int engine_open_for_job(struct engines *set, const struct uuid *volume_id, struct engine **out)
{
	return open_ref(set, (struct target_ref){.volume_id = volume_id}, true, out);
}

int engine_open_id(struct engines *set, const struct uuid *id, struct engine **out)
{
	return open_ref(set, (struct target_ref){.id = id}, false, out);
}

void engine_close(struct engine *e)
{
	struct engines *set = e->set;
	assert(rt_may_change(set->rt));
	if (e->route) {
		engine_route_close(e);
		return;
	}
	engine_gate_close(e);
	bool is_locked = set->is_adopting || !e->target.mirror;
	if (is_locked)
		fmutex_lock(&set->opening);
	assert(e->stats->open_count > 0 && list_empty(&e->reads.waiters) && list_empty(&e->writes.waiters));
	if (open_count_add(e, -1) == 0) {
		assert(e->stats->in_flight == 0);
		e->ops->close(e);
	}
	list_del(&e->link);
	engine_instant_detach(e);
	volume_cipher_put(e->cipher);
	if (!e->is_job)
		tell(set, &e->target.volume_id);
	free(e);
	if (is_locked)
		fmutex_unlock(&set->opening);
}

void engines_open_walk(const struct engines *set, void (*fn)(void *ctx, const struct uuid *volume_id),
		       void *ctx)
{
	const struct engine *e;
	list_for_each (e, &set->open, link)
		if (!e->is_job)
			fn(ctx, &e->target.volume_id);
}

bool engines_are_in_use(const struct engines *set)
{
	return !list_empty(&set->open) || !list_empty(&set->routes);
}

bool engines_is_open(const struct engines *set, const struct uuid *id)
{
	const struct engine *e;
	list_for_each (e, &set->open, link)
		if (uuid_equal(&e->target.id, id))
			return true;
	return false;
}

bool engines_are_abandoned(const struct engines *set, const struct uuid *volume_id)
{
	const struct engine *e;
	bool is_open = false;
	list_for_each (e, &set->open, link) {
		if (!engine_is_of_volume(e, volume_id))
			continue;
		if (!e->is_abandoned)
			return false;
		is_open = true;
	}
	return is_open;
}

uint32_t engines_open_count(const struct engines *set, const struct uuid *id)
{
	const struct engine *e;
	uint32_t count = 0;
	list_for_each (e, &set->open, link)
		count += uuid_equal(&e->target.id, id) && e->stats->open_count > 0 && !e->is_job;
	return count;
}

int engine_wait(struct engine *e, uint64_t deadline_ns)
{
	if (e->route)
		return engine_route_wait(e, deadline_ns);
	int err = e->ops->wait(e, deadline_ns);
	if (!err)
		engine_instant_attach(e);
	return err ? err : engine_incomplete_check(e->set, &e->target);
}

struct rt *engine_reactor(const struct engine *e)
{
	return e->rt;
}

static const struct vol_info *info_now(struct engine *e)
{
	if (!e->route)
		return e->ops->info(e);
	const struct engine *local = engine_route_local(e);
	return local && local->rt == e->rt ? local->ops->info((struct engine *)local) : &e->info;
}

const struct vol_info *engine_info(const struct engine *e)
{
	struct engine *handle = (struct engine *)e;
	if (likely(rt_current() == e->rt))
		return info_now(handle);
	RT_CLAIM(e->rt);
	handle->control_info = *info_now(handle);
	return &e->control_info;
}

const char *engine_name(const struct engine *e)
{
	const struct engine *local = e->route ? engine_route_local(e) : NULL;
	return (local ? local : e)->target.name;
}

const struct uuid *engine_volume_id(const struct engine *e)
{
	return &e->target.volume_id;
}

bool engine_is_of_pool(const struct engine *e, const char *pool_name)
{
	if (e->route)
		e = engine_route_local(e);
	return e && e->target.pool && strcmp(pool_ident(e->target.pool)->name, pool_name) == 0;
}

bool engine_is_of_volume(const struct engine *e, const struct uuid *volume_id)
{
	return uuid_equal(&e->target.volume_id, volume_id);
}

/* ---- what passes ------------------------------------------------------------------------------------------------------- */

/* Frontends check a range against the size that they know. A revert can make that size outdated, so the layer below still answers OXE_RANGE. */
static bool range_is_possible(uint64_t offset_bytes, uint64_t len_bytes)
{
	return offset_bytes <= VOLUME_SIZE_MAX && len_bytes <= VOLUME_SIZE_MAX - offset_bytes;
}

/* Moves to the engine's reactor, and op_end back. `flow` NULL: it is never held. */
static void op_begin(struct engine *e, struct engine_call *call, struct limit_flow *flow,
		     uint64_t limited_bytes, uint64_t len_bytes)
{
	call->caller = fiber_move(e->rt);
	assert(e->stats->open_count > 0);
	if (unlikely(!list_empty(&e->set->holds[rt_index(e->rt)])) && flow == &e->writes)
		engine_holds_pass(e);
	if (unlikely(e->limit != NULL) && flow)
		engine_limit_wait(e, flow, limited_bytes);
	while (unlikely(e->stats->in_flight >= IN_FLIGHT_MAX))
		waitq_wait(e->room);
	e->stats->in_flight++;
	call->arrival_ns = pacer_arrival_ns(e->rt);
	call->begin_ns = rt_now_exact_ns(e->rt);
	if (likely(len_bytes <= GiB))
		list_add_tail(&e->calls, &call->link);
	else /* such a trim may take longer than other requests (the Progress invariant) */
		list_init(&call->link);
	engine_wait_publish(e);
}

static int op_end(struct engine *e, enum engine_op op, struct engine_call *call, uint64_t len_bytes, int err)
{
	struct engine_stats *s = e->stats;
	engine_record_used(e->set, s);
	s->ops[op]++;
	s->bytes[op] += len_bytes;
	s->errors[op] += err != 0;
	uint64_t took_ns = rt_now_exact_ns(e->rt) - call->begin_ns;
	hist_add(&s->latency_ns[op], took_ns);
	pacer_request_end(&e->paced[op != ENGINE_READ], call->arrival_ns, call->begin_ns + took_ns);
	if (!e->is_job)
		fairness_request_end(e->fairness, op == ENGINE_READ, len_bytes, s->in_flight,
				     call->begin_ns + took_ns - call->arrival_ns);
	if (unlikely(took_ns >= ENGINE_SLOW_CALL_NS) && len_bytes <= GiB)
		engine_slow_call_note(e, call->begin_ns, call->begin_ns + took_ns);
	list_del(&call->link);
	engine_wait_publish(e);
	assert(s->in_flight > 0);
	s->in_flight--;
	if (unlikely(!waitq_empty(e->room)))
		waitq_wake_one(e->room);
	fiber_move(call->caller);
	return err;
}

static int gate_pass(struct engine *e, bool is_write)
{
	return likely(e->gate == ENGINE_GATE_OPEN) ? 0 : engine_gate_wait(e, is_write);
}

/* V13: write_end follows whatever this returns. */
static int write_begin(struct engine *e)
{
	int err = gate_pass(e, true);
	assert(err ||
	       (e->gate == ENGINE_GATE_OPEN && e->is_writer && !engine_target_is_snapshot(&e->target)));
	e->writes_in_flight++;
	if (unlikely(!e->has_written) && !err)
		e->has_written = true;
	return !err && unlikely(e->fence != ENGINE_FENCE_NONE) ? OXE_PERM : err;
}

static int write_end(struct engine *e, enum engine_op op, struct engine_call *call, uint64_t len_bytes,
		     int err)
{
	assert(e->writes_in_flight > 0);
	if (--e->writes_in_flight == 0 &&
	    unlikely(e->gate == ENGINE_GATE_REFUSED || e->fence != ENGINE_FENCE_NONE))
		engine_gate_drained(e);
	return op_end(e, op, call, len_bytes, err);
}

#define PIECES_NS NS_PER_S
/* No more of the wait counts: a piece may have waited for what is no replica's fault, such as the minimum. */
#define TOLD_MAX_NS (2 * NS_PER_S)

/* In one piece, unless a neighbour suffers. A mirror times each piece by itself, so a replica that delays every one a little would never be found
 * stalled (Progress). Once they have taken PIECES_NS, the rest therefore goes whole, and the mirror is told of the wait. */
static int transfer(struct engine *e, enum engine_op op, uint8_t *data, uint64_t offset_bytes,
		    uint64_t len_bytes, unsigned vol_flags)
{
	for (uint64_t took_ns = 0;;) { /* without the time that it yielded */
		const uint64_t since_ns = rt_now_ns(e->rt);
		const uint64_t admitted_bytes = fairness_enter(e->fairness, offset_bytes, len_bytes);
		const uint64_t admitted_ns = rt_now_ns(e->rt);
		e->stats->yielded_ns += admitted_ns - since_ns;
		uint64_t piece_bytes = admitted_bytes;
		if (unlikely(took_ns >= PIECES_NS) && e->target.mirror) {
			piece_bytes = len_bytes;
			mirror_client_waited(e->target.mirror->mirror,
					     admitted_ns - u64_min(took_ns, TOLD_MAX_NS));
		}
		int err = op == ENGINE_READ ? e->ops->read(e, data, offset_bytes, piece_bytes)
					    : e->ops->write(e, data, offset_bytes, piece_bytes, vol_flags);
		fairness_leave(e->fairness, admitted_bytes);
		if (likely(err || piece_bytes == len_bytes))
			return err;
		took_ns += rt_now_ns(e->rt) - admitted_ns;
		data += piece_bytes;
		offset_bytes += piece_bytes;
		len_bytes -= piece_bytes;
	}
}

/* V1. A change may reach the replicas in pieces, and a salvage discards those before it. So the whole change is repeated then. */
static int change_run(struct engine *e, enum engine_op op, const void *data, uint64_t offset_bytes,
		      uint64_t len_bytes, unsigned vol_flags)
{
	for (;;) {
		const struct mirror *m = e->target.mirror ? e->target.mirror->mirror : NULL;
		const uint64_t history = m ? mirror_history(m) : 0;
		const int err = op == ENGINE_WRITE
					? transfer(e, op, (void *)data, offset_bytes, len_bytes, vol_flags)
				: op == ENGINE_ZERO ? e->ops->zero(e, offset_bytes, len_bytes, vol_flags)
						    : e->ops->trim(e, offset_bytes, len_bytes);
		if (likely(err || !m || mirror_history(m) == history))
			return err;
	}
}

int engine_read(struct engine *e, void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct engine_call call;
	assert(range_is_possible(offset_bytes, len_bytes) && (data || !len_bytes));
	if (e->route)
		return engine_route_request(e, &(struct engine_request){.kind = ENGINE_REQUEST_READ,
									.data = data,
									.offset_bytes = offset_bytes,
									.len_bytes = len_bytes});
	op_begin(e, &call, &e->reads, len_bytes, len_bytes);
	int err = gate_pass(e, false);
	if (!err && unlikely(e->fence == ENGINE_FENCE_ALL))
		err = OXE_PERM;
	if (!err)
		err = transfer(e, ENGINE_READ, data, offset_bytes, len_bytes, 0);
	/* The buffer's owner repeats it (engine_lent.h). So it has not failed, and a route is not to take it to another primary. */
	const bool is_spoiled = err && rt_read_loan_is_spoiled(e->rt, data);
	err = op_end(e, ENGINE_READ, &call, is_spoiled ? 0 : len_bytes, is_spoiled ? 0 : err);
	return is_spoiled ? OXE_CANCELLED : err;
}

int engine_write(struct engine *e, const void *data, uint64_t offset_bytes, uint64_t len_bytes,
		 unsigned vol_flags)
{
	assert(range_is_possible(offset_bytes, len_bytes) && (data || !len_bytes));
	assert(!(vol_flags & ~(unsigned)VOL_FUA));
	if (e->route)
		return engine_route_request(e, &(struct engine_request){.kind = ENGINE_REQUEST_WRITE,
									.vol_flags = vol_flags,
									.data = (void *)data,
									.offset_bytes = offset_bytes,
									.len_bytes = len_bytes});
	if (e->read_only)
		return OXE_ROFS;
	struct engine_call call;
	op_begin(e, &call, &e->writes, len_bytes, len_bytes);
	int err = write_begin(e);
	if (!err)
		err = change_run(e, ENGINE_WRITE, data, offset_bytes, len_bytes, vol_flags);
	return write_end(e, ENGINE_WRITE, &call, len_bytes, err);
}

int engine_zero(struct engine *e, uint64_t offset_bytes, uint64_t len_bytes, unsigned vol_flags)
{
	assert(range_is_possible(offset_bytes, len_bytes));
	assert(!(vol_flags & ~(unsigned)(VOL_FUA | VOL_NO_HOLE)));
	if (e->route)
		return engine_route_request(e, &(struct engine_request){.kind = ENGINE_REQUEST_ZERO,
									.vol_flags = vol_flags,
									.offset_bytes = offset_bytes,
									.len_bytes = len_bytes});
	if (e->read_only)
		return OXE_ROFS;
	struct engine_call call;
	op_begin(e, &call, &e->writes, 0, len_bytes);
	int err = write_begin(e);
	if (!err)
		err = change_run(e, ENGINE_ZERO, NULL, offset_bytes, len_bytes, vol_flags);
	return write_end(e, ENGINE_ZERO, &call, len_bytes, err);
}

int engine_trim(struct engine *e, uint64_t offset_bytes, uint64_t len_bytes)
{
	assert(range_is_possible(offset_bytes, len_bytes));
	if (e->route)
		return engine_route_request(e, &(struct engine_request){.kind = ENGINE_REQUEST_TRIM,
									.offset_bytes = offset_bytes,
									.len_bytes = len_bytes});
	if (e->read_only)
		return OXE_ROFS;
	struct engine_call call;
	op_begin(e, &call, &e->writes, 0, len_bytes);
	int err = write_begin(e);
	if (!err)
		err = change_run(e, ENGINE_TRIM, NULL, offset_bytes, len_bytes, 0);
	return write_end(e, ENGINE_TRIM, &call, len_bytes, err);
}

int engine_flush(struct engine *e)
{
	struct engine_call call;
	if (e->route)
		return engine_route_request(e, &(struct engine_request){.kind = ENGINE_REQUEST_FLUSH});
	op_begin(e, &call, NULL, 0, 0);
	int err = gate_pass(e, false);
	if (!err) {
		err = e->ops->flush(e);
		if (unlikely(e->instant))
			err = engine_instant_flush_result(e, err);
	}
	return op_end(e, ENGINE_FLUSH, &call, 0, err);
}

int engine_extents(struct engine *e, const char *since_snapshot, uint64_t offset_bytes, uint64_t len_bytes,
		   struct vol_extent *extents, size_t max_extents, size_t *extent_count)
{
	RT_VISIT(e->rt);
	assert(range_is_possible(offset_bytes, len_bytes) && max_extents > 0);
	if (e->route)
		return engine_route_request(e, &(struct engine_request){.kind = ENGINE_REQUEST_EXTENTS,
									.offset_bytes = offset_bytes,
									.len_bytes = len_bytes,
									.since_snapshot = since_snapshot,
									.extents = extents,
									.max_extents = max_extents,
									.extent_count = extent_count});
	return e->ops->extents(e, since_snapshot, offset_bytes, len_bytes, extents, max_extents,
			       extent_count);
}

void engine_snapshot_walk(const struct engine *e, bool (*fn)(void *ctx, const char *snapshot), void *ctx)
{
	if (e->route) { /* a route that has ended has none */
		(void)!engine_route_request((struct engine *)e,
					    &(struct engine_request){.kind = ENGINE_REQUEST_SNAPSHOTS,
								     .data = ctx,
								     .each_snapshot = fn});
		return;
	}
	RT_CLAIM(e->rt);
	e->ops->snapshot_walk(e, fn, ctx);
}

/* ---- notes ----------------------------------------------------------------------------------------------------------------- */

static int note_set(const struct engine_target *t, enum pool_note_kind kind, const void *data,
		    uint32_t len_bytes)
{
	if (!t->mirror)
		return pool_note_set(t->pool, &t->volume_id, kind, data, len_bytes);
	return t->mirror->notes->set(t->mirror->notes, &t->volume_id, kind, data, len_bytes);
}

static int note_get(const struct engine_target *t, enum pool_note_kind kind, void *data, uint32_t *len_bytes)
{
	if (!t->mirror)
		return pool_note_get(t->pool, &t->volume_id, kind, data, len_bytes);
	return t->mirror->notes->get(t->mirror->notes, &t->volume_id, kind, data, len_bytes);
}

int engine_note_set(struct engine *e, enum pool_note_kind kind, const void *data, uint32_t len_bytes)
{
	if (engine_target_is_snapshot(&e->target) || e->read_only)
		return OXE_ROFS;
	return note_set(&e->target, kind, data, len_bytes);
}

int engine_note_get(struct engine *e, enum pool_note_kind kind, void *data, uint32_t *len_bytes)
{
	return engine_target_is_snapshot(&e->target) ? OXE_NOENT
						     : note_get(&e->target, kind, data, len_bytes);
}

/* With the mutex no pool is taken away meanwhile (engines_remove_pool). Where a mirrored volume's notes are may take its time to
 * answer, and nobody else waits for that: the mirror is held instead. */
int engines_note_get(struct engines *set, const struct uuid *volume_id, enum pool_note_kind kind, void *data,
		     uint32_t *len_bytes)
{
	struct engine_target target;
	bool is_locked;
	int err = resolve_locking(set, (struct target_ref){.volume_id = volume_id}, &target, &is_locked);
	if (err == 0 && !target.mirror)
		err = engine_arrival_note_get(set, &target, kind, data, len_bytes);
	if (is_locked)
		fmutex_unlock(&set->opening);
	if (err || !target.mirror)
		return err;
	target.mirror->users++;
	err = note_get(&target, kind, data, len_bytes);
	target.mirror->users--;
	return err;
}

int engines_volume_of(struct engines *set, const struct uuid *id, struct uuid *volume_id)
{
	struct engine_target target;
	bool is_locked;
	int err = resolve_locking(set, (struct target_ref){.id = id}, &target, &is_locked);
	if (is_locked)
		fmutex_unlock(&set->opening);
	if (err == 0)
		*volume_id = target.volume_id;
	return err;
}
