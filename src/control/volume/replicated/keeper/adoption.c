/*
 * adoption.c: a local volume becomes a replicated one, where it lies and under its clients. Nothing is copied: it is its own first replica,
 * with its id, its snapshots, its limits, its list of hosts and its reservation, and it is still found as POOL/VOLUME.
 *
 *        on record    in the pool    served by
 *     0  nothing      "db"           the pool
 *     1  adopting     "db"           the pool      a command has stored the record, with a set of that one replica (../convert.c)
 *     2  adopting     "~copy-ID"     an engine     its keeper has started one, and led the clients over
 *     3  live         "~copy-ID"     an engine     and has taken its notes to the metastore
 *
 * After a crash the keeper goes on from what it finds. Before 3 it gets no other replica or primary, and nothing is asked of its engine: at 1, a
 * daemon that starts without its metastore serves the local volume as ever. If that is deleted then, or made unfit, the record goes again.
 */
#include "control/volume/replicated/keeper/private.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "data/frontend/nvmf/nvmf_reservation.h"
#include "data/store/point_layer.h"

static constexpr uint64_t START_NS = 3 * NS_PER_S; /* for an engine to serve. Clients go on meanwhile */

/* ---- what can be replicated ---- */

struct chain {
	struct id_list layers; /* of its own, that the head stands on; by age */
	size_t matched;
	char stray[POOL_NAME_MAX + 1]; /* the oldest snapshot that is none of them */
};

static bool chain_add(void *ctx, const struct layer_info *l)
{
	struct chain *c = ctx;
	if (!l->is_origins && !point_snapshot_name_is(l->name))
		id_push(&c->layers, &l->id);
	return true;
}

static bool chain_match(void *ctx, const struct snapshot_info *s)
{
	struct chain *c = ctx;
	if (c->matched < c->layers.count && uuid_equal(&s->id, &c->layers.ids[c->matched++]))
		return true;
	memcpy(c->stray, s->name, sizeof(c->stray));
	return false;
}

/* Replicas are filled with a chain: what a revert has left beside it would be in none of them. */
static int chain_check(const struct pool *pool, const struct volume_info *v, struct node_why *why)
{
	struct chain c = {0};
	int err = volume_chain(pool, &v->id, chain_add, &c);
	snapshot_walk(pool, &v->id, chain_match, &c);
	free(c.layers.ids);
	if (err || c.layers.count == v->snapshot_count)
		return why_failed(why, err, "cannot replicate \"%s\"", v->name);
	why_set(why, OXE_BUSY,
		"\"%s\" was reverted to a point before its snapshot \"%s\", which therefore cannot be "
		"replicated",
		v->name, c.stray);
	why_hint(why, "delete that snapshot first; to keep its data, use 'oxbow volume clone %s@%s NEW'",
		 v->name, c.stray);
	return OXE_BUSY;
}

static int notes_check(struct pool *pool, const struct uuid *id)
{
	uint8_t note[POOL_NOTE_BYTES_MAX];
	uint32_t len_bytes;
	int err = 0;
	for (unsigned kind = 0; (!err || err == OXE_NOENT) && kind < KEEPSAKE_NOTE; kind++)
		err = pool_note_get(pool, id, kind, note, &len_bytes);
	explicit_bzero(note, sizeof(note));
	return err == OXE_NOENT ? 0 : err;
}

/* Notes first: reading them waits for what was asked of the pool before. */
int replicated_adoption_check(struct pool *pool, const struct uuid *id, struct node_why *why)
{
	struct volume_info v;
	struct pool_stats stats;
	int err = notes_check(pool, id);
	RT_CLAIM(pool_reactor(pool)); /* the count of snapshots is compared with the chain */
	pool_stats(pool, &stats);
	if (!err)
		err = stats.catalog_damaged ? OXE_CORRUPT : volume_get(pool, id, &v);
	if (err)
		return why_failed(why, err, "cannot replicate the volume");
	if (v.snapshot_count > MIRROR_SNAPSHOTS_MAX)
		return why_set(why, OXE_BUSY,
			       "\"%s\" has %u snapshots, but a replicated volume can have at most %u", v.name,
			       v.snapshot_count, MIRROR_SNAPSHOTS_MAX);
	return chain_check(pool, &v, why);
}

/* ---- from 1 to 2 ---- */

static int serve_wait(struct node *n, struct mirror *mirror)
{
	const uint64_t deadline_ns = rt_now_ns(n->options.rt) + START_NS;
	int err;
	do
		err = mirror_wait(mirror, node_meta_deadline_ns(n, deadline_ns));
	while (err == OXE_TIMEOUT && rt_now_exact_ns(n->options.rt) < node_meta_deadline_ns(n, deadline_ns));
	return err;
}

static bool is_a_replica(const struct pool *pool, const struct uuid *id)
{
	struct volume_info info;
	return volume_get_any(pool, id, &info) == 0 && way_name_is_copy(info.name);
}

static int clients_lead_over(const struct replicated *v, const struct fact_volume *f, struct pool *pool,
			     struct node_why *why)
{
	struct node *n = v->node;
	struct engine_mirror_options served;
	char copy_name[POOL_NAME_MAX + 1];
	int err = keeper_engine_new(keeper_of(v), f, &served);
	/* Once it is a replica the pool serves nobody, and only an engine that is kept can say what it waits for. */
	if (!err && !is_a_replica(pool, &v->id))
		err = serve_wait(n, served.mirror);
	if (!err)
		err = engines_adopt(n->options.engines, &served, pool, way_copy_name(&v->id, copy_name));
	return why_failed(why, keeper_engine_keep(keeper_of(v), f, served.mirror, err),
			  "cannot start replication");
}

/* ---- from 2 to 3 ---- */

/* A pool's volume may lose its reservation with its machine's power, and a replicated one does not. What cannot be read stays so. */
static void reservation_unbind(const struct node *n, uint8_t *note, uint32_t *len_bytes)
{
	struct nvmf_reservation r;
	if (nvmf_reservation_note_decode(note, *len_bytes, &n->options.boot_id, &r) == 0)
		*len_bytes = nvmf_reservation_encode(&r, &(struct uuid){0}, note);
}

static int note_take(const struct replicated *v, struct pool *pool, enum pool_note_kind kind)
{
	uint8_t note[POOL_NOTE_BYTES_MAX];
	uint32_t len_bytes = 0;
	int err = pool_note_get(pool, &v->id, kind, note, &len_bytes);
	if (!err && kind == POOL_NOTE_RESERVATION)
		reservation_unbind(v->node, note, &len_bytes);
	if (!err || err == OXE_NOENT)
		err = replicated_note_put(v->node, &v->id, kind, note, len_bytes);
	explicit_bzero(note, sizeof(note));
	return err;
}

static int notes_take(const struct replicated *v, struct pool *pool, struct node_why *why)
{
	int err = 0;
	fmutex_lock(&v->node->pools->notes_lock); /* a change of the list may have begun in the pool */
	for (unsigned kind = 0; !err && kind < KEEPSAKE_NOTE; kind++)
		err = note_take(v, pool, kind);
	fmutex_unlock(&v->node->pools->notes_lock);
	if (err == OXE_NOSPC)
		return node_meta_full(v->node, "its access list and reservation", why);
	return why_failed(why, err, "cannot store its access list and reservation in the metastore");
}

static int edit_live(struct fact_volume *f, const void *, struct node_why *)
{
	f->state = f->state == FACT_ADOPTING ? FACT_LIVE : f->state;
	return 0;
}

/* ---- the keeper's step ---- */

static int give_up(const struct replicated *v, const struct fact_volume *f, struct node_why *why)
{
	int err = erasure_step(v->node, f);
	if (!err)
		LOG_WARN("volume.not_adopted", why->message, F_UUID("volume", &v->id),
			 F_STR("volume_name", f->name));
	return err;
}

static int go_on(const struct replicated *v, const struct fact_volume *f, struct pool *pool,
		 struct node_why *why)
{
	int err = is_a_replica(pool, &v->id) ? 0 : replicated_adoption_check(pool, &v->id, why);
	if (err == OXE_NOENT || err == OXE_BUSY || err == OXE_CORRUPT)
		return give_up(v, f, why);
	if (!err && !v->mirror)
		err = clients_lead_over(v, f, pool, why);
	if (!err)
		err = notes_take(v, pool, why);
	if (!err)
		err = replicated_record_edit(v->node, &v->id, edit_live, nullptr, why);
	if (!err)
		LOG_INFO("volume.adopted", "converted a local volume to a replicated volume",
			 F_UUID("volume", &v->id), F_STR("volume_name", f->name));
	return err;
}

int adoption_step(struct volume_keeper *k, const struct fact_volume *known, struct node_why *why)
{
	const struct replicated *v = &k->v;
	const struct fact_volume f = *known; /* the table may change while we wait */
	struct node_pool *p;
	/* Only a restore of the metastore brings this record back once the volume has later notes or more replicas. The keeper corrects those of a live one. */
	const struct fact_view *view = facts_view(&v->node->meta->facts, &v->id);
	if (replicated_notes_are_behind(v->node, &v->id) || (view && view->count > 1))
		return replicated_record_edit(v->node, &v->id, edit_live, nullptr, why);
	int err = replicated_adopted_pool_enter(v->node, &v->id, &p, why);
	return err ? err : pool_leave(p, go_on(v, &f, p->pool, why));
}
