/* news.c: wakes the keepers that a change of the records or of the network concerns, and starts those that are missing. */
#include "control/volume/replicated/keeper/private.h"

#include "base/prng.h"
#include "control/context/node_impl.h"
#include "control/peer/reach.h"
#include "control/record/document.h"
#include "control/record/quorum.h"
#include "control/volume/replicated/parts/start_line.h"
#include "control/volume/replicated/parts/suspects.h"

static constexpr uint64_t REVIEW_NS = 60 * NS_PER_S;
static constexpr uint64_t BLAME_REVIEW_NS = 3 * NS_PER_S;
static constexpr uint32_t TURNS_MAX = 64;

static void keepers_poke(struct node *n)
{
	const struct replicated *v;
	replicated_for_each (v, n)
		replicated_poke(v);
}

static void changed_keepers_poke(struct node *n, uint64_t since)
{
	const struct fact_volume *first = facts_volume_changed(&n->meta->facts, since);
	const struct list *end = &n->meta->facts.volumes;
	for (const struct list *l = first ? &first->link : end; l != end; l = l->next) {
		const struct replicated *v = replicated_find(n, &list_entry(l, struct fact_volume, link)->id);
		if (v)
			replicated_poke(v);
	}
}

/* After a restore, a successor would otherwise start from a set that names stale replicas as in sync. */
static void views_rewrite(struct node *n)
{
	const struct replicated *v;
	replicated_for_each (v, n) {
		const struct fact_view *view = facts_view(&n->meta->facts, &v->id);
		if (view && v->mirror && !n->meta->leaving)
			mirror_stored_epoch_seen(v->mirror, view->epoch);
	}
}

void keepers_look(struct node *n)
{
	const struct fact_volume *f;
	n->replicated->changes_seen = n->meta->facts.changes;
	const struct replicated *v;
	keepers_pools_publish(n);
	replicated_for_each (v, n)
		keeper_publish(keeper_of(v));
	keepers_poke(n);
	views_rewrite(n);
	list_for_each (f, &n->meta->facts.volumes, link)
		keeper_meet(n, f);
	reaper_kick(n);
}

/* A volume's usage, quorum rule and master key also depend on writes, on where the metastore runs, and on other nodes' records. */
void keepers_review(struct node *n)
{
	const uint64_t now_ns = rt_now_ns(n->options.rt);
	const struct node_pool *p;
	struct node_cluster cluster;
	struct pool_stats stats;
	if (now_ns < n->replicated->review_due_ns || !node_meta_answers(n))
		return;
	n->replicated->review_due_ns = now_ns + REVIEW_NS;
	uint64_t hash = 2 * n->meta->revision +
			quorum_metastore_is_at_risk(&n->meta->facts,
						    node_cluster_look(n, &cluster) ? &cluster : nullptr);
	list_for_each (p, &n->pools->list, link) {
		if (!pool_is_open(p))
			continue;
		pool_stats(p->pool, &stats);
		hash = hash_u64(hash) + stats.free_bytes + stats.unbacked_bytes;
	}
	if (hash != n->replicated->review_hash)
		keepers_poke(n);
	n->replicated->review_hash = hash;
}

void keepers_hear(struct node *n, const char *key)
{
	struct uuid id;
	enum fact_scope scope = fact_scope(key, &id);
	uint64_t seen = n->replicated->changes_seen;
	n->replicated->changes_seen = n->meta->facts.changes;
	const bool is_scrub = strncmp(key, "scrub/", 6) == 0 && uuid_parse(key + 6, &id) == 0;
	const struct replicated *v = is_scrub || scope == FACT_OF_VOLUME ? replicated_find(n, &id) : nullptr;
	if (v)
		keeper_publish(keeper_of(v));
	if (strncmp(key, "labels/", 7) == 0 && uuid_parse(key + 7, &id) == 0 && (v = replicated_find(n, &id)))
		replicated_poke(v); /* its replicas keep them */
	if (scope == FACT_OF_NOBODY)
		return;
	keepers_pools_publish(n);
	if (scope == FACT_OF_ALL) {
		/* A pool's node records the usage of its volumes when the pool's free space changes. */
		if (strncmp(key, "pool/", 5) == 0 && uuid_parse(key + 5, &id) == 0 && pool_by_id(n, &id))
			keepers_poke(n);
		else
			changed_keepers_poke(n, seen);
		reaper_kick(n);
		return;
	}
	const struct fact_volume *f = facts_volume(&n->meta->facts, &id);
	if (v)
		replicated_poke(v);
	else if (f)
		keeper_meet(n, f);
	reaper_kick(n);
}

/* Thousands of idle volumes may have a suspect for hours. So they look only when the evidence has changed, and often enough to keep their questions open. */
void keepers_blame_review(struct node *n)
{
	struct keepers *all = n->replicated;
	struct volume_keeper *k;
	const struct reach_self self = reach_self(n);
	const uint64_t now_ns = rt_now_ns(n->options.rt);
	const uint64_t evidence[] = {document_changes(node_facts(n), DOCUMENT_REACH),
				     self.verdict,
				     self.is_in_doubt,
				     self.lacks_reports,
				     self.reaches_nobody,
				     suspects_must_leave(n, &self),
				     self.failing_count};
	const uint64_t hash = hash_bytes(evidence, sizeof(evidence));
	if (hash == all->blame_hash && now_ns < all->blame_due_ns)
		return;
	all->blame_hash = hash;
	all->blame_due_ns = now_ns + BLAME_REVIEW_NS;
	list_for_each (k, &all->suspecting, suspecting)
		keeper_suspects_poke(k);
	if (suspects_must_leave(n, &self))
		keepers_poke(n);
}

uint64_t keepers_steps(const struct node *n)
{
	return n->replicated->steps;
}

void keepers_init(struct node *n)
{
	n->replicated = mem_zalloc(sizeof(*n->replicated));
	list_init(&n->replicated->list);
	n->replicated->start_line = start_line_new();
	list_init(&n->replicated->suspecting);
	for (unsigned i = 0; i < RT_REACTORS_MAX; i++)
		list_init(&n->replicated->windows[i]);
	uint32_t turns = (uint32_t)rt_share(n->options.rt, u64_or(n->options.turns_max, TURNS_MAX), 1);
	for (unsigned i = 0; i < rt_reactor_count(n->options.rt); i++)
		mirror_queues_init(n->replicated->queues[i], turns);
}

void keepers_free(struct node *n)
{
	htab_free(&n->replicated->by_id);
	free(n->replicated->pools[0]);
	free(n->replicated->start_line);
	free(n->replicated);
}
