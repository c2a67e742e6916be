/* way.c: see way.h. */
#include "data/replica/way.h"

#include <stdio.h>

/* A node behind an address. */
struct way_peer {
	struct list link;
	uint32_t ways; /* that lead there: with the last one it goes */
	uint64_t heard_ns;
	char address[WAY_ADDRESS_SIZE];
};

/* The opens of replicas in one pool of another node. By pool, so that a hung disk holds up no other. */
struct open_queue {
	struct list link;
	struct uuid pool_id;
	uint32_t users, running;
	struct waitq turn;
};

#define OPEN_WAIT_NS (1500 * NS_PER_MS) /* for a turn; the caller tries again, unless it is being closed */

struct way {
	struct replica base;
	struct list link;
	struct hnode by_volume;
	struct ways *ways;
	struct replica *behind; /* NULL: nothing */
	struct way_place place; /* where `behind` is, or why there is none */
	struct way_peer *peer;	/* NULL: it is here, or nowhere */
	struct rt *pool_rt;	/* NULL unless `behind` is in a pool of another reactor */
	uint32_t users;		/* calls that went through */
	uint32_t holders;	/* fibers that let it go: it is not freed under them */
	bool is_closed;		/* by who had it */
	bool is_let_go;		/* somebody waits for users, to close what is behind */
	struct waitq changed;	/* users is 0; it was let go */
	uint64_t lost_since_wall_ns;
};

#define COPY_NAME "~copy-"

const char *way_copy_name(const struct uuid *volume_id, char name[POOL_NAME_MAX + 1])
{
	char text[UUID_TEXT_LEN + 1];
	snprintf(name, POOL_NAME_MAX + 1, COPY_NAME "%s", uuid_format(volume_id, text));
	return name;
}

bool way_name_is_copy(const char *name)
{
	return strncmp(name, COPY_NAME, sizeof(COPY_NAME) - 1) == 0;
}

static struct way *way_of(struct replica *r)
{
	return container_of(r, struct way, base);
}

/* ---- through it ---------------------------------------------------------------------------------------------------------- */

static bool cannot_be_asked(int err)
{
	return err == OXE_INDOUBT || err == OXE_CLOSED || err == OXE_NOTREADY;
}

static int way_enter(struct way *w)
{
	if (!w->behind || w->is_let_go)
		return OXE_CLOSED;
	w->users++;
	return 0;
}

static int way_leave(struct way *w, int err)
{
	if (w->peer && !cannot_be_asked(err))
		w->peer->heard_ns = rt_now_ns(w->ways->rt);
	if (cannot_be_asked(err) && !w->lost_since_wall_ns)
		w->lost_since_wall_ns = rt_wall_ns(w->ways->rt);
	if (--w->users == 0)
		waitq_wake_all(&w->changed);
	return err;
}

static struct rt *behind_visit(const struct way *w)
{
	return w->pool_rt ? fiber_move(w->pool_rt) : NULL;
}

static void behind_return(struct rt *caller)
{
	if (caller)
		fiber_move(caller);
}

/* A call of what is behind, which it names as `behind_`. */
#define THROUGH_CALL(r, call)                                                                                \
	({                                                                                                   \
		struct way *way_ = way_of(r);                                                                \
		RT_VISIT(way_->ways->rt);                                                                    \
		int err_ = way_enter(way_);                                                                  \
		if (!err_) {                                                                                 \
			struct replica *behind_ = way_->behind;                                              \
			struct rt *caller_ = behind_visit(way_);                                             \
			err_ = call;                                                                         \
			behind_return(caller_);                                                              \
			err_ = way_leave(way_, err_);                                                        \
		}                                                                                            \
		err_;                                                                                        \
	})

/* A verb with its arguments, carried to what is behind. */
#define THROUGH(r, verb, ...) THROUGH_CALL(r, behind_->ops->verb(behind_, ##__VA_ARGS__))

static int way_ping(struct replica *r, uint64_t lease_ns)
{
	return THROUGH(r, ping, lease_ns);
}

static struct volume_spec named_there(const struct volume_spec *spec)
{
	struct volume_spec named = *spec;
	way_copy_name(&spec->id, named.name);
	return named;
}

static int way_create(struct replica *r, const struct volume_spec *spec)
{
	struct volume_spec named = named_there(spec);
	return THROUGH(r, create, &named);
}

static int way_clone(struct replica *r, const struct volume_spec *spec, const struct uuid *layer_id)
{
	struct volume_spec named = named_there(spec);
	return THROUGH(r, clone, &named, layer_id);
}

static int way_flatten(struct replica *r, bool start)
{
	return THROUGH(r, flatten, start);
}

static int way_erase(struct replica *r)
{
	return THROUGH(r, erase);
}

static int way_read(struct replica *r, void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	return THROUGH(r, read, data, offset_bytes, len_bytes);
}

static int way_write(struct replica *r, const void *data, uint64_t offset_bytes, uint64_t len_bytes,
		     unsigned vol_flags)
{
	return THROUGH(r, write, data, offset_bytes, len_bytes, vol_flags);
}

static int way_zero(struct replica *r, uint64_t offset_bytes, uint64_t len_bytes, unsigned vol_flags)
{
	return THROUGH(r, zero, offset_bytes, len_bytes, vol_flags);
}

static int way_trim(struct replica *r, uint64_t offset_bytes, uint64_t len_bytes)
{
	return THROUGH(r, trim, offset_bytes, len_bytes);
}

static int way_flush(struct replica *r)
{
	return THROUGH(r, flush);
}

static int way_lose(struct replica *r, uint64_t offset_bytes, uint64_t len_bytes, bool is_fill)
{
	return THROUGH(r, lose, offset_bytes, len_bytes, is_fill);
}

static int way_repair(struct replica *r, const struct uuid *layer_id, const void *data, uint64_t offset_bytes,
		      uint64_t len_bytes)
{
	return THROUGH(r, repair, layer_id, data, offset_bytes, len_bytes);
}

static int way_intents_set(struct replica *r, const struct replica_regions *regions)
{
	const struct replica_regions asked = *regions; /* the caller's reactor may go on changing them */
	return THROUGH(r, intents_set, &asked);
}

static int way_list_cut(struct replica *r, const struct replica_cut *cut)
{
	return THROUGH(r, list_cut, cut);
}

static int way_list_keep(struct replica *r, const struct uuid *layer_id)
{
	return THROUGH(r, list_keep, layer_id);
}

static int way_list_read(struct replica *r, const struct uuid *layer_id, uint64_t first,
			 struct recent_entry *entries, size_t *count)
{
	return THROUGH(r, list_read, layer_id, first, entries, count);
}

static int way_made_good(struct replica *r)
{
	return THROUGH(r, made_good);
}

static int way_keep(struct replica *r, unsigned kind, const void *data, uint32_t len_bytes)
{
	return THROUGH(r, keep, kind, data, len_bytes);
}

static int way_seal(struct replica *r, uint64_t epoch, const struct uuid *layer_id, const char *name,
		    uint64_t created_wall_ns)
{
	return THROUGH(r, seal, epoch, layer_id, name, created_wall_ns);
}

static int way_layer_delete(struct replica *r, const struct uuid *layer_id)
{
	return THROUGH(r, layer_delete, layer_id);
}

static int way_layer_rename(struct replica *r, const struct uuid *layer_id, const char *name)
{
	return THROUGH(r, layer_rename, layer_id, name);
}

static int way_revert(struct replica *r, const struct uuid *layer_id, const struct uuid *head_id)
{
	return THROUGH(r, revert, layer_id, head_id);
}

static int way_grow(struct replica *r, uint64_t size_bytes)
{
	return THROUGH(r, grow, size_bytes);
}

static int way_layers(struct replica *r, struct replica_layer *layers, size_t max, size_t *count,
		      size_t *filled_count)
{
	return THROUGH(r, layers, layers, max, count, filled_count);
}

static int way_layer_read(struct replica *r, const struct uuid *layer_id, void *data, uint64_t offset_bytes,
			  uint64_t len_bytes)
{
	return THROUGH(r, layer_read, layer_id, data, offset_bytes, len_bytes);
}

static int way_layer_extents(struct replica *r, const struct uuid *layer_id, const struct uuid *since_id,
			     uint64_t offset_bytes, uint64_t len_bytes, struct vol_extent *extents,
			     size_t max_extents, size_t *extent_count)
{
	return THROUGH(r, layer_extents, layer_id, since_id, offset_bytes, len_bytes, extents, max_extents,
		       extent_count);
}

static int way_layer_changes(struct replica *r, const struct uuid *layer_id, const struct uuid *since_id,
			     uint64_t offset_bytes, uint64_t len_bytes, struct vol_extent *extents,
			     size_t max_extents, size_t *extent_count)
{
	return THROUGH(r, layer_changes, layer_id, since_id, offset_bytes, len_bytes, extents, max_extents,
		       extent_count);
}

static int way_layer_checksums(struct replica *r, const struct uuid *layer_id, uint64_t offset_bytes,
			       uint64_t len_bytes, uint32_t *crcs)
{
	return THROUGH(r, layer_checksums, layer_id, offset_bytes, len_bytes, crcs);
}

static int way_layer_hashes(struct replica *r, const struct uuid *layer_id, uint64_t seed,
			    uint64_t offset_bytes, uint64_t len_bytes, struct block_hash *hashes)
{
	return THROUGH_CALL(r,
			    replica_layer_hashes(behind_, layer_id, seed, offset_bytes, len_bytes, hashes));
}

static int way_raw_read(struct replica *r, const struct uuid *layer_id, void *data, uint64_t offset_bytes)
{
	return THROUGH_CALL(r, replica_raw_read(behind_, layer_id, data, offset_bytes));
}

static int way_unverified(struct replica *r, const struct uuid *layer_id, uint64_t offset_bytes,
			  uint64_t len_bytes, uint32_t *sums)
{
	return THROUGH_CALL(r, replica_unverified(behind_, layer_id, offset_bytes, len_bytes, sums));
}

static int way_replace(struct replica *r, const struct uuid *layer_id, const void *data,
		       uint64_t offset_bytes, uint64_t len_bytes)
{
	return THROUGH_CALL(r, replica_replace(behind_, layer_id, data, offset_bytes, len_bytes));
}

static int way_stored_checksums(struct replica *r, const struct uuid *layer_id, uint64_t offset_bytes,
				uint64_t len_bytes, uint32_t *sums)
{
	return THROUGH_CALL(r, replica_stored_checksums(behind_, layer_id, offset_bytes, len_bytes, sums));
}

static int way_lose_with_checksums(struct replica *r, const uint32_t *sums, uint64_t offset_bytes,
				   uint64_t len_bytes, bool is_fill)
{
	return THROUGH_CALL(r, replica_lose_with_checksums(behind_, sums, offset_bytes, len_bytes, is_fill));
}

static int way_unchanged_skip(struct replica *r, const struct uuid *layer_id, const struct uuid *since_id,
			      uint64_t offset_bytes, uint64_t *next_bytes)
{
	return THROUGH_CALL(r, replica_unchanged_skip(behind_, layer_id, since_id, offset_bytes, next_bytes));
}

static int way_space(struct replica *r, enum replica_space *out)
{
	return THROUGH_CALL(r, replica_space(behind_, out));
}

static int way_layer_usage(struct replica *r, const struct uuid *layer_id, struct snapshot_usage *out)
{
	return THROUGH(r, layer_usage, layer_id, out);
}

static int way_join_begin(struct replica *r, const struct uuid *join_id, uint64_t size_bytes)
{
	return THROUGH(r, join_begin, join_id, size_bytes);
}

static int way_fill(struct replica *r, const void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	return THROUGH(r, fill, data, offset_bytes, len_bytes);
}

static int way_fill_grow(struct replica *r, uint64_t size_bytes)
{
	return THROUGH(r, fill_grow, size_bytes);
}

static int way_fill_seal(struct replica *r, const struct uuid *layer_id, const char *name,
			 uint64_t created_wall_ns)
{
	return THROUGH(r, fill_seal, layer_id, name, created_wall_ns);
}

static int way_join_end(struct replica *r)
{
	return THROUGH(r, join_end);
}

/* ---- where it leads ------------------------------------------------------------------------------------------------------- */

/* What is behind is closed once nothing is under way there. One at a time lets go; another waits for that. */
static void behind_close(struct way *w)
{
	while (w->is_let_go)
		waitq_wait(&w->changed);
	if (!w->behind)
		return;
	w->is_let_go = true;
	while (w->users > 0)
		waitq_wait(&w->changed);
	w->behind->on_lost = NULL;
	struct rt *caller = behind_visit(w);
	w->behind->ops->close(w->behind);
	behind_return(caller);
	w->behind = NULL;
	w->is_let_go = false;
	waitq_wake_all(&w->changed);
}

static bool place_equal(const struct way_place *a, const struct way_place *b)
{
	return a->door == b->door && strcmp(a->address, b->address) == 0 && a->secret_hash == b->secret_hash;
}

static void behind_lost(void *ctx)
{
	struct way *w = ctx;
	replica_tell_lost(&w->base);
}

static struct replica *behind_make(struct way *w)
{
	struct ways *all = w->ways;
	if (w->place.door)
		return replica_local_new(w->place.door, &w->base.volume_id);
	if (*w->place.address && all->remote_new)
		return all->remote_new(all->ctx, all, w->place.address, &w->base.pool_id, &w->base.volume_id);
	return NULL;
}

static struct way_peer *peer_get(struct ways *all, const char *address)
{
	struct way_peer *p;
	list_for_each (p, &all->peers, link) {
		if (strcmp(p->address, address) == 0) {
			p->ways++;
			return p;
		}
	}
	p = mem_zalloc(sizeof(*p));
	p->ways = 1;
	snprintf(p->address, sizeof(p->address), "%s", address);
	list_add_tail(&all->peers, &p->link);
	return p;
}

static void peer_change(struct way *w, const char *address)
{
	struct way_peer *before = w->peer;
	w->peer = *address ? peer_get(w->ways, address) : NULL;
	w->base.peer_heard_ns = w->peer ? &w->peer->heard_ns : NULL;
	w->base.peer_copies = w->peer ? &w->peer->ways : NULL;
	if (!before || --before->ways > 0)
		return;
	list_del(&before->link);
	free(before);
}

/* On the control reactor, the only one that may change both the way and a pool of another reactor. */
static int place_take(struct way *w, struct way_place place)
{
	w->place = place;
	w->pool_rt = place.door ? replica_door_reactor(place.door) : NULL;
	if (w->pool_rt == w->ways->rt)
		w->pool_rt = NULL;
	peer_change(w, place.address);
	w->behind = behind_make(w);
	if (!w->behind)
		return OXE_NOTREADY;
	w->behind->on_lost = behind_lost;
	w->behind->on_lost_ctx = w;
	w->base.is_local = w->behind->is_local;
	return 0;
}

/* Look, until nothing suspended between looking and making: a door may go meanwhile. A retry that finds the same place claims no reactor. */
static int way_find(struct way *w)
{
	for (;;) {
		struct way_place place = {0};
		const bool was_empty = !w->behind;
		{
			RT_VISIT(rt_control(w->ways->rt));
			w->ways->look(w->ways->ctx, &w->base.pool_id, &place);
			if (was_empty) {
				RT_CLAIM(w->ways->rt);
				if (!w->behind && !w->is_let_go)
					return place_take(w, place);
			}
		}
		if (w->behind && !w->is_let_go && place_equal(&place, &w->place))
			return 0;
		behind_close(w);
	}
}

/* Thousands of handshakes at once would all time out on a busy node, and be tried again for ever. */
static int open_in_turn(struct way *w, uint64_t epoch, const struct uuid *engine_id,
			struct replica_state *out)
{
	struct open_queue *q = NULL, *other;
	list_for_each (other, &w->ways->open_queues, link)
		if (uuid_equal(&other->pool_id, &w->base.pool_id))
			q = other;
	if (!q) {
		q = mem_zalloc(sizeof(*q));
		q->pool_id = w->base.pool_id;
		waitq_init(&q->turn);
		list_add_tail(&w->ways->open_queues, &q->link);
	}
	q->users++;
	uint64_t deadline_ns = rt_now_ns(w->ways->rt) + OPEN_WAIT_NS;
	while (q->running == WAY_OPENS_MAX && waitq_wait_until(&q->turn, deadline_ns))
		continue;
	int err = OXE_NOTREADY;
	if (q->running < WAY_OPENS_MAX) {
		q->running++;
		err = THROUGH(&w->base, open, epoch, engine_id, out);
		q->running--;
		waitq_wake_one(&q->turn);
	}
	if (--q->users == 0) {
		list_del(&q->link);
		free(q);
	}
	return err;
}

static int way_open(struct replica *r, uint64_t epoch, const struct uuid *engine_id,
		    struct replica_state *out)
{
	struct way *w = way_of(r);
	*out = (struct replica_state){0};
	RT_VISIT(w->ways->rt);
	int err = way_find(w);
	if (!err)
		err = w->peer ? open_in_turn(w, epoch, engine_id, out)
			      : THROUGH(r, open, epoch, engine_id, out);
	if (!err)
		w->lost_since_wall_ns = 0;
	else if (!w->lost_since_wall_ns)
		w->lost_since_wall_ns = rt_wall_ns(w->ways->rt);
	return err;
}

static void way_abort(struct replica *r)
{
	struct way *w = way_of(r);
	RT_CLAIM(w->ways->rt);
	if (w->users > 0 && !w->pool_rt && w->behind->ops->abort)
		w->behind->ops->abort(w->behind);
}

static void way_close(struct replica *r)
{
	struct way *w = way_of(r);
	RT_VISIT(w->ways->rt);
	behind_close(w);
	peer_change(w, "");
	list_del(&w->link);
	htab_remove(&w->ways->by_volume, &w->by_volume);
	w->is_closed = true;
	if (!w->holders)
		free(w);
}

static const struct replica_ops way_ops = {
	.open = way_open,
	.ping = way_ping,
	.create = way_create,
	.clone = way_clone,
	.flatten = way_flatten,
	.erase = way_erase,
	.read = way_read,
	.write = way_write,
	.zero = way_zero,
	.trim = way_trim,
	.flush = way_flush,
	.lose = way_lose,
	.repair = way_repair,
	.unverified = way_unverified,
	.replace = way_replace,
	.stored_checksums = way_stored_checksums,
	.lose_with_checksums = way_lose_with_checksums,
	.intents_set = way_intents_set,
	.made_good = way_made_good,
	.list_cut = way_list_cut,
	.list_keep = way_list_keep,
	.list_read = way_list_read,
	.keep = way_keep,
	.seal = way_seal,
	.layer_delete = way_layer_delete,
	.layer_rename = way_layer_rename,
	.revert = way_revert,
	.grow = way_grow,
	.layers = way_layers,
	.layer_read = way_layer_read,
	.layer_extents = way_layer_extents,
	.layer_changes = way_layer_changes,
	.unchanged_skip = way_unchanged_skip,
	.layer_checksums = way_layer_checksums,
	.layer_hashes = way_layer_hashes,
	.raw_read = way_raw_read,
	.space = way_space,
	.layer_usage = way_layer_usage,
	.join_begin = way_join_begin,
	.fill = way_fill,
	.fill_grow = way_fill_grow,
	.fill_seal = way_fill_seal,
	.join_end = way_join_end,
	.abort = way_abort,
	.close = way_close,
};

/* ---- all of them ------------------------------------------------------------------------------------------------------------ */

void ways_init(struct ways *w, struct rt *rt)
{
	*w = (struct ways){.rt = rt};
	list_init(&w->all);
	list_init(&w->peers);
	list_init(&w->open_queues);
	channel_peers_init(&w->channels);
}

void ways_fini(struct ways *w)
{
	RT_CLAIM(w->rt);
	assert(list_empty(&w->all));
	htab_free(&w->by_volume);
}

struct replica *way_new(struct ways *ways, const struct uuid *pool_id, const struct uuid *volume_id)
{
	RT_CLAIM(ways->rt);
	struct way *w = mem_zalloc(sizeof(*w));
	w->base = (struct replica){.ops = &way_ops, .pool_id = *pool_id, .volume_id = *volume_id};
	w->ways = ways;
	waitq_init(&w->changed);
	list_add_tail(&ways->all, &w->link);
	htab_insert(&ways->by_volume, &w->by_volume, uuid_hash(volume_id));
	return &w->base;
}

static struct way *way_through(const struct ways *ways, const struct replica_door *door)
{
	struct way *w;
	list_for_each (w, &ways->all, link) {
		if (w->behind && w->place.door == door)
			return w;
	}
	return NULL;
}

/* A way may be closed, and others come, while one is waited for: look from the start each time. */
void ways_let_go(struct ways *ways, const struct replica_door *door)
{
	RT_VISIT(ways->rt);
	struct way *w;
	while ((w = way_through(ways, door))) {
		w->holders++;
		behind_close(w);
		if (!w->is_closed)
			replica_tell_lost(&w->base);
		if (--w->holders == 0 && w->is_closed)
			free(w);
	}
}

void way_status(const struct ways *ways, const struct uuid *pool_id, const struct uuid *volume_id,
		struct way_status *out)
{
	RT_CLAIM(ways->rt);
	*out = (struct way_status){0};
	for (struct hnode *n = htab_first(&ways->by_volume, uuid_hash(volume_id)); n; n = htab_next(n)) {
		const struct way *w = container_of(n, struct way, by_volume);
		if (!uuid_equal(&w->base.pool_id, pool_id) || !uuid_equal(&w->base.volume_id, volume_id))
			continue;
		out->is_there = true;
		out->lost_since_wall_ns = w->lost_since_wall_ns;
		memcpy(out->address, w->place.address, sizeof(out->address));
		const char *why = w->behind && *w->place.address && ways->remote_why
					  ? ways->remote_why(w->behind)
					  : w->place.why;
		snprintf(out->why, sizeof(out->why), "%s", why);
	}
}
