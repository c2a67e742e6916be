/*
 * cluster_probe.c: what an engine asks of its replicas, checked as it asks.
 *
 * A write that goes out without its write intent (V6) harms nobody unless the engine dies within that millisecond, and the place is then read
 * before it is written again. The probe fails the seed at the write itself. It sits between the mirror and a replica of any transport, and
 * notes which intents the replica has confirmed: in its answer to an open, or by accepting a new set.
 *
 * It also checks the fence (V4): once another engine's open has returned, no change that this engine sends in its old session may succeed.
 *
 * And it checks a rebuild, layer by layer: it copies no more than clients can have written, keeps to its rate limit, and counts what it sends.
 */
#include "data/replica/regions.h"
#include "data/store/placeholder.h"
#include "sim/cluster/cluster_private.h"

#define WINDOW_BYTES (256 * KiB) /* of a rebuild */

static int probe_pass(struct replica *r, const struct replica_call *call)
{
	return refusal_of_call(r, call) ?: probe_of(r)->real->call(r, call);
}

static int probe_open(struct replica *r, const struct replica_call *call)
{
	struct replica_state *out = call->out;
	struct replica_probe *p = probe_of(r);
	struct cluster_volume *v = p->engine->volume;
	uint64_t asked = history_now(v->history);
	int err = probe_pass(r, call);
	if (!err && call->number) { /* without an epoch it only looks */
		p->incarnation = p->node->incarnation;
		p->opened = history_now(v->history);
		v->open_asked[p->node->index] = u64_max(v->open_asked[p->node->index], asked);
		p->intents = out->intents;
		p->has_list = out->has_list;
		p->shift = replica_region_shift(out->size_bytes);
	}
	return err;
}

static int probe_intents_set(struct replica *r, const struct replica_call *call)
{
	const struct replica_regions *regions = call->in;
	struct replica_probe *p = probe_of(r);
	struct replica_regions asked = *regions;
	unsigned shift = replica_region_shift(mirror_size_bytes(p->engine->mirror));
	p->engine->replica_changes++;
	p->has_list = false;
	int err = probe_pass(r, call);
	if (!err) {
		p->intents = asked;
		p->shift = shift;
	}
	return err;
}

static int probe_list_cut(struct replica *r, const struct replica_call *call)
{
	struct replica_probe *p = probe_of(r);
	p->engine->replica_changes++;
	p->intents = (struct replica_regions){{0}};
	const int err = probe_pass(r, call);
	p->has_list |= !err;
	return err;
}

/* The mirror asks the first replica from the client's own fiber. What its other fibers write is a resync or a repair, which needs no intent. */
static bool is_a_client(void)
{
	struct doing *d;
	list_for_each (d, &the_run->doing, link)
		if (d->fiber == fiber_current())
			return true;
	return false;
}

static bool intents_cover(const struct replica_probe *p, uint64_t offset_bytes, uint64_t len_bytes)
{
	for (uint64_t i = offset_bytes >> p->shift; i <= (offset_bytes + len_bytes - 1) >> p->shift; i++)
		if (i >= REPLICA_REGIONS || !regions_has(&p->intents, (uint32_t)i))
			return false;
	return true;
}

static void change_check(const struct replica *r, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct cluster_engine *e = probe_of(r)->engine;
	struct mirror_status s;
	uint32_t in_view = 0;
	if (!is_a_client())
		return;
	mirror_status(e->mirror, &s);
	for (uint32_t i = 0; i < s.copy_count; i++)
		in_view += view_role_is_in(s.copies[i].role);
	for (uint32_t i = 0; in_view > 1 && i < s.copy_count; i++) {
		if (s.copies[i].role != VIEW_MEMBER || s.copies[i].session != MIRROR_OPEN)
			continue;
		for (uint32_t j = 0; j < CLUSTER_NODES; j++)
			if (uuid_equal(&s.copies[i].pool_id, &the_run->cluster.nodes[j].pool_id) &&
			    !e->probes[j]->has_list && !intents_cover(e->probes[j], offset_bytes, len_bytes))
				cluster_fail(&the_run->cluster,
					     "V6: engine %llu changes %llu bytes at %llu, and node %u has no "
					     "write intent for all of them",
					     (unsigned long long)e->number, (unsigned long long)len_bytes,
					     (unsigned long long)offset_bytes, j);
	}
}

static bool session_is_over(const struct replica *r)
{
	const struct replica_probe *p = probe_of(r);
	return p->engine->volume->open_asked[p->node->index] > p->opened;
}

/* A change must fail once another engine has opened the replica. */
static int probe_change(struct replica *r, const struct replica_call *call)
{
	const struct replica_probe *p = probe_of(r);
	const bool was_over = session_is_over(r);
	const int err = probe_pass(r, call);
	p->engine->replica_changes++;
	if (was_over && !err)
		cluster_fail(
			&the_run->cluster,
			"V4: engine %llu changed the replica on node %u after another engine had opened it",
			(unsigned long long)p->engine->number, p->node->index);
	return err;
}

static int probe_repair(struct replica *r, const struct replica_call *call)
{
	struct replica_probe *p = probe_of(r);
	const int err = probe_pass(r, call);
	if (!err && call->in && call->len_bytes == POOL_BLOCK_BYTES && placeholder_has_candidate(call->in))
		lost_unproven(p->engine->volume, p->node, call->offset_bytes);
	return err;
}

/* False: the replica is no longer one of the volume's. */
static bool replica_status_get(const struct replica *r, struct mirror_copy_status *out)
{
	struct mirror_status s;
	mirror_status(probe_of(r)->engine->mirror, &s);
	for (uint32_t i = 0; i < s.copy_count; i++) {
		*out = s.copies[i];
		if (uuid_equal(&s.copies[i].pool_id, &r->pool_id))
			return true;
	}
	return false;
}

/* The first call for each layer. */
static int probe_fill_grow(struct replica *r, const struct replica_call *call)
{
	struct replica_probe *p = probe_of(r);
	p->fill_begin_ns = rt_now_exact_ns(rt_current());
	p->fill_sent_bytes = 0;
	(void)replica_status_get(r, &p->fill_before);
	return probe_pass(r, call);
}

static void fill_check(const struct replica *r)
{
	const struct replica_probe *p = probe_of(r);
	const struct cluster_volume *v = p->engine->volume;
	struct mirror_copy_status now;
	uint64_t took_ns = rt_now_exact_ns(rt_current()) - p->fill_begin_ns;
	if (the_run->moves_copies || !replica_status_get(r, &now))
		return; /* a replica that is removed and added again has two rebuilds behind one probe */
	uint64_t counted_bytes = now.filled_bytes - p->fill_before.filled_bytes;
	uint64_t most_bytes = shape_zone_bytes(&v->shape) + 2 * WINDOW_BYTES * v->shape.zone_count;
	uint64_t limit = the_run->faults_are_over ? 0 : v->options.fill_bytes_per_s;
	const char *wrong = NULL;
	if (counted_bytes < p->fill_sent_bytes)
		wrong = "it sent more";
	else if (counted_bytes > most_bytes && !may_fail_reads(the_run))
		wrong = "clients cannot have written that much";
	else if (limit && counted_bytes > took_ns / NS_PER_MS * limit / 900 + WINDOW_BYTES)
		wrong = "its rate limit does not allow that";
	if (wrong)
		cluster_fail(&the_run->cluster, "engine %llu copied %llu bytes of a layer in %llu ms, and %s",
			     (unsigned long long)p->engine->number, (unsigned long long)counted_bytes,
			     (unsigned long long)(took_ns / NS_PER_MS), wrong);
}

static int probe_call(struct replica *r, const struct replica_call *call)
{
	struct replica_probe *p = probe_of(r);
	switch (call->verb) {
	case VERB_OPEN:
		return probe_open(r, call);
	case VERB_INTENTS_SET:
		return probe_intents_set(r, call);
	case VERB_LIST_CUT:
		return probe_list_cut(r, call);
	case VERB_REPAIR:
		return probe_repair(r, call);
	case VERB_FILL_GROW:
		return probe_fill_grow(r, call);
	case VERB_WRITE:
	case VERB_ZERO:
	case VERB_TRIM:
		change_check(r, call->offset_bytes, call->len_bytes);
		if (call->verb == VERB_WRITE)
			ailment_write(p->engine, p->node->index);
		return probe_change(r, call);
	case VERB_FILL:
		p->fill_sent_bytes += call_data_bytes(call);
		return probe_change(r, call);
	case VERB_LOSE:
	case VERB_KEEP:
	case VERB_SEAL:
	case VERB_FLUSH:
	case VERB_LOSE_WITH_CHECKSUMS:
		return probe_change(r, call);
	case VERB_FILL_SEAL:
		fill_check(r);
		return probe_pass(r, call);
	case VERB_FLATTEN:
		p->engine->replica_changes++;
		return probe_pass(r, call);
	default:
		return probe_pass(r, call);
	}
}

uint64_t probe_incarnation(const struct cluster_engine *e, const struct cluster_node *n)
{
	return e->probes[n->index] ? e->probes[n->index]->incarnation : 0;
}

struct replica *probe_attach(struct cluster_engine *e, const struct cluster_node *n, struct replica *replica)
{
	if (!replica)
		return NULL;
	if (!e->probes[n->index])
		e->probes[n->index] = mem_zalloc(sizeof(struct replica_probe));
	struct replica_probe *p = e->probes[n->index];
	p->engine = e;
	p->node = n;
	p->real = replica->ops;
	p->ops = *replica->ops;
	p->ops.call = probe_call;
	replica->ops = &p->ops;
	return replica;
}
