/*
 * cluster_link.c: a copy on another node, through calls that a network carries.
 *
 *     call --> under way --> carried out there --> answer under way --> answered
 *                 |                 |                    |
 *                 | cut: waits      | process gone       | cut, or lost
 *                 v                 v                    v
 *              late, after the caller has given up     OXE_INDOUBT to the caller, at once or at its time-out
 *
 * A call that was given up is still carried out when it arrives: a ghost, which the fence has to keep out (V4).
 */
#include "sim/cluster/cluster_private.h"

enum call_kind {
	CALL_OPEN,
	CALL_PING,
	CALL_CREATE,
	CALL_CLONE,
	CALL_FLATTEN,
	CALL_ERASE,
	CALL_KEEP,
	CALL_READ,
	CALL_WRITE,
	CALL_ZERO,
	CALL_TRIM,
	CALL_FLUSH,
	CALL_INTENTS,
	CALL_MADE_GOOD,
	CALL_SEAL,
	CALL_LAYER_DELETE,
	CALL_LAYER_RENAME,
	CALL_REVERT,
	CALL_GROW,
	CALL_LAYERS,
	CALL_LAYER_READ,
	CALL_LAYER_EXTENTS,
	CALL_LAYER_CHANGES,
	CALL_LAYER_CHECKSUMS,
	CALL_LAYER_HASHES,
	CALL_RAW_READ,
	CALL_LAYER_USAGE,
	CALL_SPACE,
	CALL_JOIN_BEGIN,
	CALL_FILL,
	CALL_LOSE,
	CALL_REPAIR,
	CALL_UNVERIFIED,
	CALL_REPLACE,
	CALL_STORED_CHECKSUMS,
	CALL_LOSE_WITH_CHECKSUMS,
	CALL_FILL_GROW,
	CALL_FILL_SEAL,
	CALL_JOIN_END,
	CALL_LIST_CUT,
	CALL_LIST_KEEP,
	CALL_LIST_READ,
	CALL_KINDS
};

/* What is asked, with all it points to; and what is answered. */
struct call {
	struct list link;
	struct link_replica *owner;
	enum call_kind kind;
	uint64_t epoch, offset_bytes, len_bytes, created_wall_ns, lease_ns, seed, first;
	unsigned flags;
	struct uuid id, other_id;
	bool has_id, has_other_id, wants_filled;
	char name[POOL_NAME_MAX + 1];
	struct volume_spec spec;
	uint8_t *data; /* its own: payload, or room for the answer */
	size_t data_bytes, max, count, filled_count;
	struct replica_state state;

	struct cluster_node *from, *to;
	uint64_t from_incarnation, to_incarnation; /* to: 0 until it has arrived */
	struct fiber *waiter;			   /* NULL: given up, or nobody is left */
	struct replica *there;			   /* the session, and the process it is in */
	uint64_t there_incarnation;
	int result;
	bool is_answered;
	uint64_t packets_left; /* to be sent again; 0: it was not lost yet */
	uint32_t holders;
};

struct link_replica {
	struct replica replica;
	struct cluster_node *from, *to;
	struct replica *
		there; /* the session that was opened last, in the process `there_incarnation` of the other node */
	uint64_t there_incarnation;
};

static uint64_t way_ns(struct cluster *cl)
{
	return cl->faults.call_min_ns +
	       prng_below(cl->rng, cl->faults.call_max_ns - cl->faults.call_min_ns + 1);
}

/* Held by the caller, by the way it goes, and by its time limit. */
static void call_release(struct call *c)
{
	if (--c->holders > 0)
		return;
	list_del(&c->link);
	free(c->data);
	free(c);
}

/* ---- there ---------------------------------------------------------------------------------------------------------------------- */

static int call_layers(struct replica *r, struct call *c)
{
	return r->ops->layers(r, (struct replica_layer *)c->data, c->max, &c->count,
			      c->wants_filled ? &c->filled_count : NULL);
}

static int call_layer(struct replica *r, struct call *c)
{
	const struct uuid *id = c->has_id ? &c->id : NULL, *since = c->has_other_id ? &c->other_id : NULL;
	if (c->kind == CALL_LAYER_READ)
		return r->ops->layer_read(r, id, c->data, c->offset_bytes, c->len_bytes);
	if (c->kind == CALL_REPAIR)
		return replica_repair(r, id, c->data, c->offset_bytes, c->len_bytes);
	if (c->kind == CALL_UNVERIFIED)
		return replica_unverified(r, id, c->offset_bytes, c->len_bytes, (uint32_t *)c->data);
	if (c->kind == CALL_LAYER_HASHES)
		return replica_layer_hashes(r, id, c->seed, c->offset_bytes, c->len_bytes,
					    (struct block_hash *)c->data);
	if (c->kind == CALL_RAW_READ)
		return replica_raw_read(r, id, c->data, c->offset_bytes);
	if (c->kind == CALL_REPLACE)
		return replica_replace(r, id, c->data, c->offset_bytes, c->len_bytes);
	if (c->kind == CALL_STORED_CHECKSUMS)
		return replica_stored_checksums(r, id, c->offset_bytes, c->len_bytes, (uint32_t *)c->data);
	if (c->kind == CALL_LAYER_CHANGES)
		return r->ops->layer_changes(r, id, since, c->offset_bytes, c->len_bytes,
					     (struct vol_extent *)c->data, c->max, &c->count);
	if (c->kind == CALL_LAYER_EXTENTS)
		return r->ops->layer_extents(r, id, since, c->offset_bytes, c->len_bytes,
					     (struct vol_extent *)c->data, c->max, &c->count);
	return r->ops->layer_checksums(r, id, c->offset_bytes, c->len_bytes, (uint32_t *)c->data);
}

static int call_data(struct replica *r, struct call *c)
{
	switch (c->kind) {
	case CALL_READ:
		return r->ops->read(r, c->data, c->offset_bytes, c->len_bytes);
	case CALL_WRITE:
		return r->ops->write(r, c->data, c->offset_bytes, c->len_bytes, c->flags);
	case CALL_ZERO:
		return r->ops->zero(r, c->offset_bytes, c->len_bytes, c->flags);
	case CALL_TRIM:
		return r->ops->trim(r, c->offset_bytes, c->len_bytes);
	case CALL_FLUSH:
		return r->ops->flush(r);
	case CALL_LOSE:
		return r->ops->lose(r, c->offset_bytes, c->len_bytes, c->flags != 0);
	case CALL_LOSE_WITH_CHECKSUMS:
		return replica_lose_with_checksums(r, (uint32_t *)c->data, c->offset_bytes, c->len_bytes,
						   c->flags != 0);
	default:
		return r->ops->fill(r, c->data, c->offset_bytes, c->len_bytes);
	}
}

static int call_run(struct replica *r, struct call *c)
{
	switch (c->kind) {
	case CALL_OPEN:
		return r->ops->open(r, c->epoch, &c->id, &c->state);
	case CALL_PING:
		return r->ops->ping(r, c->lease_ns);
	case CALL_CREATE:
		return r->ops->create(r, &c->spec);
	case CALL_CLONE:
		return r->ops->clone(r, &c->spec, &c->id);
	case CALL_FLATTEN:
		return r->ops->flatten(r, c->flags != 0);
	case CALL_ERASE:
		return r->ops->erase(r);
	case CALL_KEEP:
		return r->ops->keep(r, c->flags, c->data, (uint32_t)c->len_bytes);
	case CALL_INTENTS:
		return r->ops->intents_set(r, (struct replica_regions *)c->data);
	case CALL_MADE_GOOD:
		return r->ops->made_good(r);
	case CALL_SEAL:
		return r->ops->seal(r, c->epoch, &c->id, c->name, c->created_wall_ns);
	case CALL_LAYER_DELETE:
		return r->ops->layer_delete(r, &c->id);
	case CALL_LAYER_RENAME:
		return r->ops->layer_rename(r, &c->id, c->name);
	case CALL_REVERT:
		return r->ops->revert(r, &c->id, &c->other_id);
	case CALL_GROW:
		return r->ops->grow(r, c->len_bytes);
	case CALL_LAYERS:
		return call_layers(r, c);
	case CALL_REPAIR:
	case CALL_UNVERIFIED:
	case CALL_REPLACE:
	case CALL_STORED_CHECKSUMS:
	case CALL_LAYER_READ:
	case CALL_LAYER_EXTENTS:
	case CALL_LAYER_CHANGES:
	case CALL_LAYER_CHECKSUMS:
	case CALL_LAYER_HASHES:
	case CALL_RAW_READ:
		return call_layer(r, c);
	case CALL_LIST_CUT:
		return r->ops->list_cut(r, (struct replica_cut *)c->data);
	case CALL_LIST_KEEP:
		return r->ops->list_keep(r, &c->id);
	case CALL_LIST_READ:
		return r->ops->list_read(r, c->has_id ? &c->id : NULL, c->first,
					 (struct recent_entry *)c->data, &c->count);
	case CALL_SPACE:
		return replica_space(r, (enum replica_space *)c->data);
	case CALL_LAYER_USAGE:
		return r->ops->layer_usage(r, &c->id, (struct snapshot_usage *)c->data);
	case CALL_JOIN_BEGIN:
		return r->ops->join_begin(r, &c->id, c->len_bytes);
	case CALL_FILL_GROW:
		return r->ops->fill_grow(r, c->len_bytes);
	case CALL_FILL_SEAL:
		return r->ops->fill_seal(r, &c->id, c->name, c->created_wall_ns);
	case CALL_JOIN_END:
		return r->ops->join_end(r);
	default:
		return call_data(r, c);
	}
}

/* ---- the ways --------------------------------------------------------------------------------------------------------------------- */

static void caller_wake(struct call *c)
{
	struct fiber *waiter = c->waiter;
	c->waiter = NULL;
	if (waiter)
		fiber_ready(waiter);
}

/* The way ends here. */
static void call_end(struct call *c, int result)
{
	c->is_answered = c->waiter != NULL;
	c->result = result;
	caller_wake(c);
	call_release(c);
}

static void later(struct call *c, uint64_t ns, void (*fn)(void *arg))
{
	struct sim *sim = c->from->cluster->sim;
	sim_at(sim, sim_now_ns(sim) + ns, fn, c);
}

static void answer_arrives(void *arg)
{
	struct call *c = arg;
	struct cluster *cl = c->from->cluster;
	if (c->waiter && cl->cut[c->to->index][c->from->index])
		later(c, 20 * NS_PER_MS, answer_arrives);
	else
		call_end(c, c->result);
}

static void call_there(void *arg)
{
	struct call *c = arg;
	struct cluster *cl = c->from->cluster;
	c->there->accepts_unverified = c->to->is_old; /* an older store refuses no such block */
	c->result = call_run(c->there, c);
	c->to_incarnation = 0;
	if (cl->faults.call_lost_one_in && prng_one_in(cl->rng, cl->faults.call_lost_one_in))
		c->result = OXE_INDOUBT;
	later(c, way_ns(cl), answer_arrives);
}

/* A session is one open, like a connection: what was sent in an earlier one arrives in that one, and is refused there. A new process knows
 * nothing of the old one's. */
static bool there_find(struct call *c)
{
	struct cluster_node *to = c->to;
	if (!to->is_up || !to->door || !uuid_equal(&c->owner->replica.pool_id, &to->pool_id))
		return false; /* the machine in its place has another pool */
	if (c->kind != CALL_OPEN)
		return c->there && c->there_incarnation == to->incarnation;
	c->there = replica_local_new(to->door, &c->owner->replica.volume_id);
	c->there_incarnation = to->incarnation;
	return true;
}

/* By a half-dead link: it has to be sent again. Under loss, what is left of a long message gets shorter with each try. */
static bool is_dropped(struct call *c)
{
	bool carries_data = c->kind == CALL_WRITE || c->kind == CALL_FILL || c->kind == CALL_REPAIR ||
			    c->kind == CALL_REPLACE || c->kind == CALL_INTENTS || c->kind == CALL_KEEP;
	uint64_t packets = 1 + (carries_data ? c->data_bytes / SMALL_MESSAGE_BYTES : 0), left = 0;
	if (c->to->ailment != AILMENT_LOSS)
		return c->to->ailment == AILMENT_SMALL_MESSAGES && packets > 1;
	for (uint64_t i = c->packets_left ? c->packets_left : u64_min(packets, 64); i > 0; i--)
		left += prng_below(c->to->cluster->rng, 100) < LOSS_PERCENT;
	c->packets_left = left;
	return left > 0;
}

static void call_arrives(void *arg)
{
	struct call *c = arg;
	struct cluster *cl = c->from->cluster;
	bool nobody_waits = !c->waiter;
	if (cl->cut[c->from->index][c->to->index] && (!nobody_waits || prng_one_in(cl->rng, 3))) {
		later(c, 20 * NS_PER_MS, call_arrives);
		return;
	}
	if (cl->cut[c->from->index][c->to->index] || (nobody_waits && prng_one_in(cl->rng, 2))) {
		call_release(c);
		return;
	}
	if (is_dropped(c)) {
		if (nobody_waits)
			call_release(c);
		else
			later(c, 200 * NS_PER_MS, call_arrives);
		return;
	}
	if (!there_find(c)) {
		call_end(c, OXE_CLOSED);
		return;
	}
	static_assert(CALL_KINDS <= ARRAY_COUNT(cl->call_counts), "a count each");
	if (cl->call_begins)
		cl->call_begins(c->to, cl->call_counts[c->kind]++);
	c->to_incarnation = c->to->incarnation;
	fiber_spawn(sim_node_rt(c->to->machine), "link-call", call_there, c);
}

/* The caller waits no longer. The call goes on without it. */
static void limit_passed(void *arg)
{
	struct call *c = arg;
	caller_wake(c);
	call_release(c);
}

static struct call *call_new(struct replica *r, enum call_kind kind)
{
	struct link_replica *l = container_of(r, struct link_replica, replica);
	struct call *c = mem_zalloc(sizeof(*c));
	c->owner = l;
	c->kind = kind;
	c->from = l->from;
	c->to = l->to;
	c->from_incarnation = l->from->incarnation;
	c->there = kind == CALL_OPEN ? NULL : l->there;
	c->there_incarnation = l->there_incarnation;
	c->holders = 3;
	list_add_tail(&l->from->cluster->calls, &c->link);
	return c;
}

/* Suspends until there is an answer, or no hope of one. The caller releases it. */
static int call_do(struct call *c)
{
	c->waiter = fiber_current();
	later(c, way_ns(c->from->cluster), call_arrives);
	later(c, c->from->cluster->faults.call_timeout_ns, limit_passed);
	fiber_park();
	return c->is_answered ? c->result : OXE_INDOUBT;
}

static int call_finish(struct call *c)
{
	int result = call_do(c);
	call_release(c);
	return result;
}

void link_node_gone(struct cluster_node *node, bool power_too)
{
	struct call *c, *tmp;
	list_for_each_safe (c, tmp, &node->cluster->calls, link) {
		if (c->from == node && c->from_incarnation == node->incarnation)
			c->waiter = NULL;
		if (c->to == node && c->to_incarnation == node->incarnation) {
			c->to_incarnation = 0;
			if (power_too)
				call_release(c); /* nobody says anything: its time limit ends it */
			else
				call_end(c, OXE_INDOUBT);
		}
	}
}

/* ---- the copy ------------------------------------------------------------------------------------------------------------------- */

static uint8_t *room(struct call *c, const void *data, size_t len_bytes)
{
	c->data = mem_alloc_aligned(RT_IO_ALIGN, u64_align_up(len_bytes + 1, RT_IO_ALIGN));
	c->data_bytes = len_bytes;
	if (data)
		memcpy(c->data, data, len_bytes);
	return c->data;
}

static void id_put(struct call *c, const struct uuid *id)
{
	c->has_id = id != NULL;
	if (id)
		c->id = *id;
}

static void name_put(struct call *c, const char *name)
{
	strncpy(c->name, name, POOL_NAME_MAX);
}

static void range_put(struct call *c, uint64_t offset_bytes, uint64_t len_bytes, unsigned flags)
{
	c->offset_bytes = offset_bytes;
	c->len_bytes = len_bytes;
	c->flags = flags;
}

static int link_open(struct replica *r, uint64_t epoch, const struct uuid *engine_id,
		     struct replica_state *out)
{
	const struct link_replica *l = container_of(r, struct link_replica, replica);
	if (l->to != l->from && sim_now_ns(l->to->cluster->sim) < l->to->rejects_until_ns) {
		*out = (struct replica_state){.is_refused = true};
		return OXE_CLOSED;
	}
	struct call *c = call_new(r, CALL_OPEN);
	c->epoch = epoch;
	id_put(c, engine_id);
	int err = call_do(c);
	if (!err) {
		*out = c->state;
		if (c->to->is_old) { /* it stores a keepsake, and does not send it back */
			out->keepsake_is_known = false;
			out->keepsake_bytes = 0;
			out->lease_wait_ns = 0;
			out->can_list = out->has_list = out->has_rejections = false;
		}
		c->owner->there = c->there;
		c->owner->there_incarnation = c->there_incarnation;
	}
	out->is_refused = err == OXE_CLOSED && !c->to->is_up;
	call_release(c);
	return err;
}

static int link_ping(struct replica *r, uint64_t lease_ns)
{
	struct call *c = call_new(r, CALL_PING);
	c->lease_ns = lease_ns;
	return call_finish(c);
}

static int link_create(struct replica *r, const struct volume_spec *spec)
{
	struct call *c = call_new(r, CALL_CREATE);
	c->spec = *spec;
	return call_finish(c);
}

static int link_read(struct replica *r, void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct call *c = call_new(r, CALL_READ);
	range_put(c, offset_bytes, len_bytes, 0);
	room(c, NULL, len_bytes);
	int err = call_do(c);
	if (!err)
		memcpy(data, c->data, len_bytes);
	call_release(c);
	return err;
}

static int link_write(struct replica *r, const void *data, uint64_t offset_bytes, uint64_t len_bytes,
		      unsigned vol_flags)
{
	struct call *c = call_new(r, CALL_WRITE);
	range_put(c, offset_bytes, len_bytes, vol_flags);
	room(c, data, len_bytes);
	return call_finish(c);
}

static int link_zero(struct replica *r, uint64_t offset_bytes, uint64_t len_bytes, unsigned vol_flags)
{
	struct call *c = call_new(r, CALL_ZERO);
	range_put(c, offset_bytes, len_bytes, vol_flags);
	return call_finish(c);
}

static int link_trim(struct replica *r, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct call *c = call_new(r, CALL_TRIM);
	range_put(c, offset_bytes, len_bytes, 0);
	return call_finish(c);
}

static int link_flush(struct replica *r)
{
	return call_finish(call_new(r, CALL_FLUSH));
}

static int link_intents_set(struct replica *r, const struct replica_regions *regions)
{
	struct call *c = call_new(r, CALL_INTENTS);
	room(c, regions, sizeof(*regions));
	return call_finish(c);
}

static int link_list_cut(struct replica *r, const struct replica_cut *cut)
{
	struct call *c = call_new(r, CALL_LIST_CUT);
	room(c, cut, sizeof(*cut));
	return call_finish(c);
}

static int link_list_keep(struct replica *r, const struct uuid *layer_id)
{
	struct call *c = call_new(r, CALL_LIST_KEEP);
	id_put(c, layer_id);
	return call_finish(c);
}

static int link_list_read(struct replica *r, const struct uuid *layer_id, uint64_t first,
			  struct recent_entry *entries, size_t *count)
{
	struct call *c = call_new(r, CALL_LIST_READ);
	id_put(c, layer_id);
	c->first = first;
	room(c, NULL, REPLICA_LIST_PIECE * sizeof(*entries));
	int err = call_do(c);
	*count = err ? 0 : c->count;
	memcpy(entries, c->data, *count * sizeof(*entries));
	call_release(c);
	return err;
}

static int link_made_good(struct replica *r)
{
	return call_finish(call_new(r, CALL_MADE_GOOD));
}

static int link_seal(struct replica *r, uint64_t epoch, const struct uuid *layer_id, const char *name,
		     uint64_t created_wall_ns)
{
	struct call *c = call_new(r, CALL_SEAL);
	c->epoch = epoch;
	c->created_wall_ns = created_wall_ns;
	id_put(c, layer_id);
	name_put(c, name);
	return call_finish(c);
}

static int link_layer_delete(struct replica *r, const struct uuid *layer_id)
{
	struct call *c = call_new(r, CALL_LAYER_DELETE);
	id_put(c, layer_id);
	return call_finish(c);
}

static int link_layer_rename(struct replica *r, const struct uuid *layer_id, const char *name)
{
	struct call *c = call_new(r, CALL_LAYER_RENAME);
	id_put(c, layer_id);
	name_put(c, name);
	return call_finish(c);
}

static int link_revert(struct replica *r, const struct uuid *layer_id, const struct uuid *head_id)
{
	struct call *c = call_new(r, CALL_REVERT);
	id_put(c, layer_id);
	c->other_id = *head_id;
	return call_finish(c);
}

static int link_grow(struct replica *r, uint64_t size_bytes)
{
	struct call *c = call_new(r, CALL_GROW);
	range_put(c, 0, size_bytes, 0);
	return call_finish(c);
}

static int link_layers(struct replica *r, struct replica_layer *layers, size_t max, size_t *count,
		       size_t *filled_count)
{
	struct call *c = call_new(r, CALL_LAYERS);
	c->max = max;
	c->wants_filled = filled_count != NULL;
	room(c, NULL, max * sizeof(*layers));
	int err = call_do(c);
	if (!err) {
		memcpy(layers, c->data, c->count * sizeof(*layers));
		*count = c->count;
	}
	if (!err && filled_count)
		*filled_count = c->filled_count;
	call_release(c);
	return err;
}

static int link_layer_read(struct replica *r, const struct uuid *layer_id, void *data, uint64_t offset_bytes,
			   uint64_t len_bytes)
{
	struct call *c = call_new(r, CALL_LAYER_READ);
	id_put(c, layer_id);
	range_put(c, offset_bytes, len_bytes, 0);
	room(c, NULL, len_bytes);
	int err = call_do(c);
	if (!err)
		memcpy(data, c->data, len_bytes);
	call_release(c);
	return err;
}

static int extents_ask(struct replica *r, enum call_kind kind, const struct uuid *layer_id,
		       const struct uuid *since_id, uint64_t offset_bytes, uint64_t len_bytes,
		       struct vol_extent *extents, size_t max_extents, size_t *extent_count)
{
	struct call *c = call_new(r, kind);
	id_put(c, layer_id);
	c->has_other_id = since_id != NULL;
	if (since_id)
		c->other_id = *since_id;
	range_put(c, offset_bytes, len_bytes, 0);
	c->max = max_extents;
	room(c, NULL, max_extents * sizeof(*extents));
	int err = call_do(c);
	if (!err) {
		memcpy(extents, c->data, c->count * sizeof(*extents));
		*extent_count = c->count;
	}
	call_release(c);
	return err;
}

static int link_layer_extents(struct replica *r, const struct uuid *layer_id, const struct uuid *since_id,
			      uint64_t offset_bytes, uint64_t len_bytes, struct vol_extent *extents,
			      size_t max_extents, size_t *extent_count)
{
	return extents_ask(r, CALL_LAYER_EXTENTS, layer_id, since_id, offset_bytes, len_bytes, extents,
			   max_extents, extent_count);
}

static int link_layer_changes(struct replica *r, const struct uuid *layer_id, const struct uuid *since_id,
			      uint64_t offset_bytes, uint64_t len_bytes, struct vol_extent *extents,
			      size_t max_extents, size_t *extent_count)
{
	return extents_ask(r, CALL_LAYER_CHANGES, layer_id, since_id, offset_bytes, len_bytes, extents,
			   max_extents, extent_count);
}

/* The answer has `item_bytes` for each block. */
static int blocks_call(struct call *c, const struct uuid *layer_id, uint64_t offset_bytes, uint64_t len_bytes,
		       void *answer, size_t item_bytes)
{
	size_t answer_bytes = u64_div_up(len_bytes, REPLICA_CHECKSUM_BYTES) * item_bytes;
	id_put(c, layer_id);
	range_put(c, offset_bytes, len_bytes, 0);
	room(c, NULL, answer_bytes);
	int err = call_do(c);
	if (!err)
		memcpy(answer, c->data, answer_bytes);
	call_release(c);
	return err;
}

static int sums_call(struct call *c, const struct uuid *layer_id, uint64_t offset_bytes, uint64_t len_bytes,
		     uint32_t *crcs)
{
	return blocks_call(c, layer_id, offset_bytes, len_bytes, crcs, sizeof(*crcs));
}

static int link_layer_checksums(struct replica *r, const struct uuid *layer_id, uint64_t offset_bytes,
				uint64_t len_bytes, uint32_t *crcs)
{
	return sums_call(call_new(r, CALL_LAYER_CHECKSUMS), layer_id, offset_bytes, len_bytes, crcs);
}

static int link_unverified(struct replica *r, const struct uuid *layer_id, uint64_t offset_bytes,
			   uint64_t len_bytes, uint32_t *sums)
{
	return sums_call(call_new(r, CALL_UNVERIFIED), layer_id, offset_bytes, len_bytes, sums);
}

static int link_join_begin(struct replica *r, const struct uuid *join_id, uint64_t size_bytes)
{
	struct call *c = call_new(r, CALL_JOIN_BEGIN);
	id_put(c, join_id);
	range_put(c, 0, size_bytes, 0);
	return call_finish(c);
}

static int link_fill(struct replica *r, const void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct call *c = call_new(r, CALL_FILL);
	range_put(c, offset_bytes, len_bytes, 0);
	if (data)
		room(c, data, len_bytes);
	return call_finish(c);
}

static int link_fill_grow(struct replica *r, uint64_t size_bytes)
{
	struct call *c = call_new(r, CALL_FILL_GROW);
	range_put(c, 0, size_bytes, 0);
	return call_finish(c);
}

static int link_fill_seal(struct replica *r, const struct uuid *layer_id, const char *name,
			  uint64_t created_wall_ns)
{
	struct call *c = call_new(r, CALL_FILL_SEAL);
	c->created_wall_ns = created_wall_ns;
	id_put(c, layer_id);
	name_put(c, name);
	return call_finish(c);
}

static int link_join_end(struct replica *r)
{
	return call_finish(call_new(r, CALL_JOIN_END));
}

/* Calls under way may still mention it: it is not freed, as the heap of a killed process is not. */
static void link_close(struct replica *r)
{
	(void)r;
}

/* The other node runs the program before this one. */
static bool is_old(struct replica *r)
{
	return container_of(r, struct link_replica, replica)->to->is_old;
}

static int link_clone(struct replica *r, const struct volume_spec *spec, const struct uuid *layer_id)
{
	if (is_old(r))
		return OXE_UNSUPPORTED;
	struct call *c = call_new(r, CALL_CLONE);
	c->spec = *spec;
	id_put(c, layer_id);
	return call_finish(c);
}

static int link_space(struct replica *r, enum replica_space *out)
{
	if (is_old(r))
		return OXE_UNSUPPORTED;
	struct call *c = call_new(r, CALL_SPACE);
	room(c, NULL, sizeof(*out));
	int err = call_do(c);
	if (!err)
		memcpy(out, c->data, sizeof(*out));
	call_release(c);
	return err;
}

static int link_layer_usage(struct replica *r, const struct uuid *layer_id, struct snapshot_usage *out)
{
	if (is_old(r))
		return OXE_UNSUPPORTED;
	struct call *c = call_new(r, CALL_LAYER_USAGE);
	id_put(c, layer_id);
	room(c, NULL, sizeof(*out));
	int err = call_do(c);
	if (!err)
		memcpy(out, c->data, sizeof(*out));
	call_release(c);
	return err;
}

static int link_erase(struct replica *r)
{
	return call_finish(call_new(r, CALL_ERASE));
}

static int link_flatten(struct replica *r, bool start)
{
	if (is_old(r))
		return OXE_UNSUPPORTED;
	struct call *c = call_new(r, CALL_FLATTEN);
	c->flags = start;
	return call_finish(c);
}

static int link_lose(struct replica *r, uint64_t offset_bytes, uint64_t len_bytes, bool is_fill)
{
	if (is_old(r))
		return OXE_UNSUPPORTED;
	struct call *c = call_new(r, CALL_LOSE);
	range_put(c, offset_bytes, len_bytes, is_fill);
	return call_finish(c);
}

static int link_layer_hashes(struct replica *r, const struct uuid *layer_id, uint64_t seed,
			     uint64_t offset_bytes, uint64_t len_bytes, struct block_hash *hashes)
{
	if (is_old(r))
		return OXE_UNSUPPORTED;
	struct call *c = call_new(r, CALL_LAYER_HASHES);
	c->seed = seed;
	return blocks_call(c, layer_id, offset_bytes, len_bytes, hashes, sizeof(*hashes));
}

static int link_raw_read(struct replica *r, const struct uuid *layer_id, void *data, uint64_t offset_bytes)
{
	if (is_old(r))
		return OXE_UNSUPPORTED;
	return blocks_call(call_new(r, CALL_RAW_READ), layer_id, offset_bytes, POOL_BLOCK_BYTES, data,
			   POOL_BLOCK_BYTES);
}

static int link_replace(struct replica *r, const struct uuid *layer_id, const void *data,
			uint64_t offset_bytes, uint64_t len_bytes)
{
	if (is_old(r))
		return OXE_UNSUPPORTED;
	struct call *c = call_new(r, CALL_REPLACE);
	id_put(c, layer_id);
	range_put(c, offset_bytes, len_bytes, 0);
	room(c, data, len_bytes);
	return call_finish(c);
}

static int link_stored_checksums(struct replica *r, const struct uuid *layer_id, uint64_t offset_bytes,
				 uint64_t len_bytes, uint32_t *sums)
{
	if (is_old(r))
		return OXE_UNSUPPORTED;
	return sums_call(call_new(r, CALL_STORED_CHECKSUMS), layer_id, offset_bytes, len_bytes, sums);
}

static int link_lose_with_checksums(struct replica *r, const uint32_t *sums, uint64_t offset_bytes,
				    uint64_t len_bytes, bool is_fill)
{
	if (is_old(r))
		return OXE_UNSUPPORTED;
	struct call *c = call_new(r, CALL_LOSE_WITH_CHECKSUMS);
	range_put(c, offset_bytes, len_bytes, is_fill);
	room(c, sums, len_bytes / REPLICA_CHECKSUM_BYTES * sizeof(*sums));
	return call_finish(c);
}

static int link_repair(struct replica *r, const struct uuid *layer_id, const void *data,
		       uint64_t offset_bytes, uint64_t len_bytes)
{
	if (is_old(r))
		return OXE_UNSUPPORTED;
	struct call *c = call_new(r, CALL_REPAIR);
	id_put(c, layer_id);
	range_put(c, offset_bytes, len_bytes, 0);
	if (data)
		room(c, data, len_bytes);
	return call_finish(c);
}

static int link_keep(struct replica *r, unsigned kind, const void *data, uint32_t len_bytes)
{
	struct call *c = call_new(r, CALL_KEEP);
	range_put(c, 0, len_bytes, kind);
	room(c, data, len_bytes);
	return call_finish(c);
}

static const struct replica_ops link_ops = {
	.open = link_open,
	.ping = link_ping,
	.create = link_create,
	.clone = link_clone,
	.flatten = link_flatten,
	.erase = link_erase,
	.keep = link_keep,
	.read = link_read,
	.write = link_write,
	.zero = link_zero,
	.trim = link_trim,
	.flush = link_flush,
	.lose = link_lose,
	.repair = link_repair,
	.unverified = link_unverified,
	.replace = link_replace,
	.stored_checksums = link_stored_checksums,
	.lose_with_checksums = link_lose_with_checksums,
	.intents_set = link_intents_set,
	.made_good = link_made_good,
	.list_cut = link_list_cut,
	.list_keep = link_list_keep,
	.list_read = link_list_read,
	.seal = link_seal,
	.layer_delete = link_layer_delete,
	.layer_rename = link_layer_rename,
	.revert = link_revert,
	.grow = link_grow,
	.layers = link_layers,
	.layer_read = link_layer_read,
	.layer_extents = link_layer_extents,
	.layer_changes = link_layer_changes,
	.layer_checksums = link_layer_checksums,
	.layer_hashes = link_layer_hashes,
	.raw_read = link_raw_read,
	.space = link_space,
	.layer_usage = link_layer_usage,
	.join_begin = link_join_begin,
	.fill = link_fill,
	.fill_grow = link_fill_grow,
	.fill_seal = link_fill_seal,
	.join_end = link_join_end,
	.close = link_close,
};

struct replica *link_new(struct cluster_node *from, struct cluster_node *to, const struct uuid *volume_id)
{
	struct link_replica *l = mem_zalloc(sizeof(*l));
	l->replica = (struct replica){.ops = &link_ops, .pool_id = to->pool_id, .volume_id = *volume_id};
	l->from = from;
	l->to = to;
	return &l->replica;
}

void link_calls_abandon(struct cluster *cl)
{
	struct call *c;
	list_for_each (c, &cl->calls, link)
		c->waiter = NULL;
}

void link_calls_free(struct cluster *cl)
{
	struct call *c;
	while ((c = list_pop(&cl->calls, struct call, link))) {
		free(c->data);
		free(c);
	}
}
