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

static int probe_open(struct replica *r, uint64_t epoch, const struct uuid *engine_id,
		      struct replica_state *out)
{
	struct replica_probe *p = probe_of(r);
	struct cluster_volume *v = p->engine->volume;
	uint64_t asked = history_now(v->history);
	int err = p->real->open(r, epoch, engine_id, out);
	if (!err && epoch) { /* without an epoch it only looks */
		p->incarnation = p->node->incarnation;
		p->opened = history_now(v->history);
		v->open_asked[p->node->index] = u64_max(v->open_asked[p->node->index], asked);
		p->intents = out->intents;
		p->has_list = out->has_list;
		p->shift = replica_region_shift(out->size_bytes);
	}
	return err;
}

static int probe_intents_set(struct replica *r, const struct replica_regions *regions)
{
	struct replica_probe *p = probe_of(r);
	struct replica_regions asked = *regions;
	unsigned shift = replica_region_shift(mirror_size_bytes(p->engine->mirror));
	p->engine->replica_changes++;
	p->has_list = false;
	int err = p->real->intents_set(r, regions);
	if (!err) {
		p->intents = asked;
		p->shift = shift;
	}
	return err;
}

static int probe_list_cut(struct replica *r, const struct replica_cut *cut)
{
	struct replica_probe *p = probe_of(r);
	p->engine->replica_changes++;
	p->intents = (struct replica_regions){{0}};
	const int err = p->real->list_cut(r, cut);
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

static int fence_check(const struct replica *r, bool was_over, int err)
{
	const struct replica_probe *p = probe_of(r);
	p->engine->replica_changes++;
	if (was_over && !err)
		cluster_fail(
			&the_run->cluster,
			"V4: engine %llu changed the replica on node %u after another engine had opened it",
			(unsigned long long)p->engine->number, p->node->index);
	return err;
}

static int probe_seal(struct replica *r, uint64_t epoch, const struct uuid *layer_id, const char *name,
		      uint64_t created_wall_ns)
{
	bool was_over = session_is_over(r);
	int err = refusal_of_seal(r, layer_id);
	if (!err)
		err = probe_of(r)->real->seal(r, epoch, layer_id, name, created_wall_ns);
	return fence_check(r, was_over, err);
}

static int probe_write(struct replica *r, const void *data, uint64_t offset_bytes, uint64_t len_bytes,
		       unsigned vol_flags)
{
	change_check(r, offset_bytes, len_bytes);
	ailment_write(probe_of(r)->engine, probe_of(r)->node->index);
	bool was_over = session_is_over(r);
	return fence_check(r, was_over,
			   probe_of(r)->real->write(r, data, offset_bytes, len_bytes, vol_flags));
}

static int probe_zero(struct replica *r, uint64_t offset_bytes, uint64_t len_bytes, unsigned vol_flags)
{
	change_check(r, offset_bytes, len_bytes);
	bool was_over = session_is_over(r);
	return fence_check(r, was_over, probe_of(r)->real->zero(r, offset_bytes, len_bytes, vol_flags));
}

static int probe_trim(struct replica *r, uint64_t offset_bytes, uint64_t len_bytes)
{
	change_check(r, offset_bytes, len_bytes);
	bool was_over = session_is_over(r);
	return fence_check(r, was_over, probe_of(r)->real->trim(r, offset_bytes, len_bytes));
}

static int probe_lose(struct replica *r, uint64_t offset_bytes, uint64_t len_bytes, bool is_fill)
{
	struct replica_probe *p = probe_of(r);
	bool was_over = session_is_over(r);
	if (p->node->is_old)
		lost_marked(p->engine->volume, p->node, offset_bytes, len_bytes);
	return fence_check(r, was_over, p->real->lose(r, offset_bytes, len_bytes, is_fill));
}

static int probe_lose_with_checksums(struct replica *r, const uint32_t *sums, uint64_t offset_bytes,
				     uint64_t len_bytes, bool is_fill)
{
	bool was_over = session_is_over(r);
	return fence_check(r, was_over,
			   probe_of(r)->real->lose_with_checksums(r, sums, offset_bytes, len_bytes, is_fill));
}

static int probe_repair(struct replica *r, const struct uuid *layer_id, const void *data,
			uint64_t offset_bytes, uint64_t len_bytes)
{
	struct replica_probe *p = probe_of(r);
	if (!data && view_count(&p->engine->volume->view, VIEW_MEMBER) == 1)
		decay_accepted(the_run, p->engine, p->node, offset_bytes);
	const int err = p->real->repair(r, layer_id, data, offset_bytes, len_bytes);
	if (!err && data && len_bytes == POOL_BLOCK_BYTES && placeholder_has_candidate(data))
		lost_unproven(p->engine->volume, p->node, offset_bytes);
	return err;
}

static int probe_flush(struct replica *r)
{
	bool was_over = session_is_over(r);
	return fence_check(r, was_over, probe_of(r)->real->flush(r));
}

static int probe_keep(struct replica *r, unsigned kind, const void *data, uint32_t len_bytes)
{
	probe_of(r)->was_sent_note |= kind == POOL_NOTE_ACCESS;
	bool was_over = session_is_over(r);
	return fence_check(r, was_over, probe_of(r)->real->keep(r, kind, data, len_bytes));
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
static int probe_fill_grow(struct replica *r, uint64_t size_bytes)
{
	struct replica_probe *p = probe_of(r);
	p->fill_begin_ns = rt_now_exact_ns(rt_current());
	p->fill_sent_bytes = 0;
	(void)replica_status_get(r, &p->fill_before);
	return p->real->fill_grow(r, size_bytes);
}

static int probe_fill(struct replica *r, const void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct replica_probe *p = probe_of(r);
	bool was_over = session_is_over(r);
	p->fill_sent_bytes += data ? len_bytes : 0;
	return fence_check(r, was_over, p->real->fill(r, data, offset_bytes, len_bytes));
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

static int probe_fill_seal(struct replica *r, const struct uuid *layer_id, const char *name,
			   uint64_t created_wall_ns)
{
	fill_check(r);
	int err = refusal_of_seal(r, layer_id);
	return err ? err : probe_of(r)->real->fill_seal(r, layer_id, name, created_wall_ns);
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
	p->ops.open = probe_open;
	p->ops.intents_set = probe_intents_set;
	p->ops.list_cut = probe_list_cut;
	p->ops.seal = probe_seal;
	p->ops.write = probe_write;
	p->ops.zero = probe_zero;
	p->ops.trim = probe_trim;
	p->ops.lose = probe_lose;
	p->ops.lose_with_checksums = probe_lose_with_checksums;
	p->ops.repair = probe_repair;
	p->ops.flush = probe_flush;
	p->ops.keep = probe_keep;
	p->ops.fill_grow = probe_fill_grow;
	p->ops.fill = probe_fill;
	p->ops.fill_seal = probe_fill_seal;
	refusals_attach(&p->ops);
	replica->ops = &p->ops;
	return replica;
}
