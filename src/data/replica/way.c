/* way.c: see way.h. */
#include "data/replica/way.h"

#include "data/replica/call.h"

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

static inline int way_pass(struct way *w, const struct replica_call *call)
{
	RT_VISIT(w->ways->rt);
	int err = way_enter(w);
	if (err)
		return err;
	struct replica *behind = w->behind;
	struct rt *caller = behind_visit(w);
	err = replica_run(behind, call);
	behind_return(caller);
	return way_leave(w, err);
}

/* A create or a clone: the volume gets the name that replicas have in their pool. */
__attribute__((noinline)) static int way_create(struct way *w, const struct replica_call *call)
{
	struct volume_spec spec = *(const struct volume_spec *)call->in;
	struct replica_call named = *call;
	way_copy_name(&spec.id, spec.name);
	named.in = &spec;
	return way_pass(w, &named);
}

/* The caller's reactor may go on changing the regions. */
__attribute__((noinline)) static int way_intents_set(struct way *w, const struct replica_call *call)
{
	const struct replica_regions asked = *(const struct replica_regions *)call->in;
	return way_pass(w, call_intents_set(&asked));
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
static int open_in_turn(struct way *w, const struct replica_call *call)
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
		err = way_pass(w, call);
		q->running--;
		waitq_wake_one(&q->turn);
	}
	if (--q->users == 0) {
		list_del(&q->link);
		free(q);
	}
	return err;
}

__attribute__((noinline)) static int way_open(struct way *w, const struct replica_call *call)
{
	*(struct replica_state *)call->out = (struct replica_state){0};
	RT_VISIT(w->ways->rt);
	int err = way_find(w);
	if (!err)
		err = w->peer ? open_in_turn(w, call) : way_pass(w, call);
	if (!err)
		w->lost_since_wall_ns = 0;
	else if (!w->lost_since_wall_ns)
		w->lost_since_wall_ns = rt_wall_ns(w->ways->rt);
	return err;
}

/* The three special cases are not inlined, so that a write does not pay for their stack frames. */
static int way_call(struct replica *r, const struct replica_call *call)
{
	switch (call->verb) {
	case VERB_OPEN:
		return way_open(way_of(r), call);
	case VERB_CREATE:
	case VERB_CLONE:
		return way_create(way_of(r), call);
	case VERB_INTENTS_SET:
		return way_intents_set(way_of(r), call);
	default:
		return way_pass(way_of(r), call);
	}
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

static const struct replica_ops way_ops = {.call = way_call, .abort = way_abort, .close = way_close};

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
