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

/* What is asked, with all it points to; and what is answered. */
struct call {
	struct list link;
	struct link_replica *owner;
	struct replica_call args; /* they point into this struct and to `data` */
	struct uuid id, other_id;
	char name[POOL_NAME_MAX + 1];
	uint8_t *data; /* its own: payload, or room for the answer */
	size_t count, filled_count;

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
	c->result = replica_run(c->there, &c->args);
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
	if (c->args.verb != VERB_OPEN)
		return c->there && c->there_incarnation == to->incarnation;
	c->there = replica_local_new(to->door, &c->owner->replica.volume_id);
	c->there_incarnation = to->incarnation;
	return true;
}

/* By a half-dead link: it has to be sent again. Under loss, what is left of a long message gets shorter with each try. */
static bool is_dropped(struct call *c)
{
	const enum replica_verb verb = c->args.verb;
	bool carries_data = c->args.in && verb != VERB_LIST_CUT && verb != VERB_LOSE_WITH_CHECKSUMS;
	uint64_t packets = 1 + (carries_data ? call_data_bytes(&c->args) / SMALL_MESSAGE_BYTES : 0), left = 0;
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
	static_assert(VERBS <= ARRAY_COUNT(cl->call_counts), "a count each");
	if (cl->call_begins)
		cl->call_begins(c->to, cl->call_counts[c->args.verb]++);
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

/* It copies all that the arguments point to, because it may outlive its caller. */
static struct call *call_new(struct link_replica *l, const struct replica_call *asked)
{
	struct call *c = mem_zalloc(sizeof(*c));
	const size_t data_bytes = call_data_bytes(asked);
	c->args = *asked;
	if (asked->in || asked->out)
		c->data = mem_alloc_aligned(RT_IO_ALIGN, u64_align_up(data_bytes + 1, RT_IO_ALIGN));
	if (asked->in)
		c->args.in = memcpy(c->data, asked->in, data_bytes);
	if (asked->out)
		c->args.out = c->data;
	if (asked->id)
		c->args.id = memcpy(&c->id, asked->id, sizeof(c->id));
	if (asked->other_id)
		c->args.other_id = memcpy(&c->other_id, asked->other_id, sizeof(c->other_id));
	if (asked->name)
		c->args.name = strncpy(c->name, asked->name, POOL_NAME_MAX);
	c->args.count = &c->count;
	c->args.filled_count = asked->filled_count ? &c->filled_count : NULL;

	c->owner = l;
	c->from = l->from;
	c->to = l->to;
	c->from_incarnation = l->from->incarnation;
	c->there = asked->verb == VERB_OPEN ? NULL : l->there;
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

static int link_open(struct link_replica *l, const struct replica_call *asked)
{
	struct replica_state *out = asked->out;
	if (l->to != l->from && sim_now_ns(l->to->cluster->sim) < l->to->rejects_until_ns) {
		*out = (struct replica_state){.is_refused = true};
		return OXE_CLOSED;
	}
	struct call *c = call_new(l, asked);
	int err = call_do(c);
	if (!err) {
		memcpy(out, c->data, sizeof(*out));
		c->owner->there = c->there;
		c->owner->there_incarnation = c->there_incarnation;
	}
	out->is_refused = err == OXE_CLOSED && !c->to->is_up;
	call_release(c);
	return err;
}

static int link_call(struct replica *r, const struct replica_call *asked)
{
	struct link_replica *l = container_of(r, struct link_replica, replica);
	if (asked->verb == VERB_UNCHANGED_SKIP) { /* the real wire has none either */
		*(uint64_t *)asked->out = asked->offset_bytes;
		return 0;
	}
	if (asked->verb == VERB_OPEN)
		return link_open(l, asked);
	struct call *c = call_new(l, asked);
	const int err = call_do(c);
	if (asked->count)
		*asked->count = err ? 0 : c->count;
	if (!err && asked->filled_count)
		*asked->filled_count = c->filled_count;
	if (!err && asked->out)
		memcpy(asked->out, c->data,
		       asked->count ? c->count * verb_data(asked->verb).item_bytes : call_data_bytes(asked));
	call_release(c);
	return err;
}

/* Calls under way may still mention it: it is not freed, as the heap of a killed process is not. */
static void link_close(struct replica *r)
{
	(void)r;
}

static const struct replica_ops link_ops = {.call = link_call, .close = link_close};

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
