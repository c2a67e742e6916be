/* meta_guard.c: see meta_guard.h. Everything else is passed on to the form behind it. */
#include "control/meta/meta_guard.h"

#include "control/meta/meta_form.h"

struct guard {
	struct meta meta;
	struct meta *inner;
	uint64_t shift, *told;
	bool stays;
};

struct guard_watch {
	struct meta_watch watch;
	struct meta_watch *inner;
};

static struct guard *guard_of(const struct meta *m)
{
	return container_of((struct meta *)(uintptr_t)m, struct guard, meta);
}

static void hear(const struct guard *g, uint64_t revision)
{
	*g->told = u64_max(*g->told, revision);
}

static void list_shift(const struct guard *g, struct meta_list *list)
{
	list->revision += g->shift;
	for (size_t i = 0; i < list->count; i++)
		list->entries[i].mod_revision += g->shift;
	hear(g, list->revision);
}

static int guard_read(struct meta *m, const struct meta_query *query, struct meta_list *out)
{
	struct guard *g = guard_of(m);
	struct meta_query shifted = *query;
	if (query->revision && query->revision <= g->shift) /* of a store that was left */
		return OXE_COMPACTED;
	shifted.revision -= query->revision ? g->shift : 0;
	int err = g->inner->ops->read(g->inner, &shifted, out);
	if (!err)
		list_shift(g, out);
	return err;
}

/* ---- changes ----------------------------------------------------------------------------------------------------------- */

/* What no key has: for a revision of a store that was left. */
#define NO_REVISION INT64_MAX

static uint64_t compare_shift(const struct guard *g, uint64_t mod_revision)
{
	if (mod_revision == 0)
		return 0;
	return mod_revision > g->shift ? mod_revision - g->shift : NO_REVISION;
}

static bool has_moved(const struct guard *g)
{
	struct meta_list found = {0};
	const struct meta_query query = {.prefix = META_MOVED, .is_exact = true, .limit = 1};
	bool has = g->inner->ops->read(g->inner, &query, &found) != 0 || found.count > 0;
	meta_list_free(&found);
	return has;
}

static int guard_commit(struct meta *m, const struct meta_txn *txn, uint64_t *revision)
{
	struct guard *g = guard_of(m);
	struct meta_compare compares[META_TXN_MAX_COUNT + 1];
	struct meta_txn guarded = *txn;
	for (size_t i = 0; i < txn->compare_count; i++)
		compares[i] = (struct meta_compare){txn->compares[i].key,
						    compare_shift(g, txn->compares[i].mod_revision)};
	compares[txn->compare_count] = (struct meta_compare){META_MOVED, 0};
	guarded.compares = compares;
	guarded.compare_count++;
	int err = g->inner->ops->commit(g->inner, &guarded, revision);
	if (err == OXE_DIFFERS && !g->stays && has_moved(g))
		return OXE_NOTREADY;
	if (err)
		return err;
	*revision += g->shift;
	hear(g, *revision);
	return 0;
}

/* ---- watches ------------------------------------------------------------------------------------------------------------- */

static struct guard_watch *watch_of(struct meta_watch *w)
{
	return container_of(w, struct guard_watch, watch);
}

static int guard_watch_open(struct meta *m, const char *prefix, uint64_t from_revision,
			    struct meta_watch **out)
{
	struct guard *g = guard_of(m);
	struct meta_watch *inner;
	if (from_revision <= g->shift)
		return OXE_COMPACTED;
	int err = g->inner->ops->watch_open(g->inner, prefix, from_revision - g->shift, &inner);
	if (err)
		return err;
	struct guard_watch *w = mem_zalloc(sizeof(*w));
	w->watch.meta = m;
	w->inner = inner;
	*out = &w->watch;
	return 0;
}

static int guard_watch_next(struct meta_watch *base, uint64_t deadline_ns, struct meta_list *out)
{
	struct guard_watch *w = watch_of(base);
	int err = w->inner->meta->ops->watch_next(w->inner, deadline_ns, out);
	if (err)
		return err;
	for (size_t i = 0; i < out->count; i++) {
		if (strcmp(out->entries[i].key, META_MOVED) == 0 && !out->entries[i].deleted) {
			meta_list_free(out);
			return OXE_COMPACTED;
		}
	}
	list_shift(guard_of(base->meta), out);
	return 0;
}

static void guard_watch_cancel(struct meta_watch *base)
{
	meta_watch_cancel(watch_of(base)->inner);
}

static void guard_watch_close(struct meta_watch *base)
{
	struct guard_watch *w = watch_of(base);
	meta_watch_close(w->inner);
	free(w);
}

/* ---- passed on ------------------------------------------------------------------------------------------------------------- */

static int guard_lease_grant(struct meta *m, uint64_t lease, uint32_t ttl_s)
{
	struct meta *inner = guard_of(m)->inner;
	return inner->ops->lease_grant(inner, lease, ttl_s);
}

static int guard_lease_keep(struct meta *m, uint64_t lease, uint32_t *ttl_s)
{
	struct meta *inner = guard_of(m)->inner;
	return inner->ops->lease_keep(inner, lease, ttl_s);
}

static int guard_lease_revoke(struct meta *m, uint64_t lease)
{
	struct meta *inner = guard_of(m)->inner;
	return inner->ops->lease_revoke(inner, lease);
}

static void guard_close(struct meta *m)
{
	struct guard *g = guard_of(m);
	meta_close(g->inner);
	free(g);
}

static struct meta_fault guard_fault(const struct meta *m)
{
	struct meta_fault fault;
	meta_fault_get(guard_of(m)->inner, &fault);
	return fault;
}

static void guard_hurry(struct meta *m)
{
	meta_hurry(guard_of(m)->inner);
}

static const struct meta_ops guard_ops = {
	.read = guard_read,
	.commit = guard_commit,
	.watch_open = guard_watch_open,
	.watch_next = guard_watch_next,
	.watch_cancel = guard_watch_cancel,
	.watch_close = guard_watch_close,
	.lease_grant = guard_lease_grant,
	.lease_keep = guard_lease_keep,
	.lease_revoke = guard_lease_revoke,
	.close = guard_close,
	.fault = guard_fault,
	.hurry = guard_hurry,
};

struct meta *meta_guard_new(struct meta *inner, uint64_t shift, uint64_t *told)
{
	struct guard *g = mem_zalloc(sizeof(*g));
	g->meta = (struct meta){.ops = &guard_ops, .rt = inner->rt, .pace = inner->pace};
	g->inner = inner;
	g->shift = shift;
	g->told = told;
	return &g->meta;
}

void meta_guard_stay(struct meta *m)
{
	guard_of(m)->stays = true;
}

struct meta *meta_guard_inner(const struct meta *m)
{
	return guard_of(m)->inner;
}

uint64_t meta_guard_shift(const struct meta *m)
{
	return m->ops == &guard_ops ? guard_of(m)->shift : 0;
}
