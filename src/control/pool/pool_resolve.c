/* pool_resolve.c: finds the pool of any node that a user names; see pools.h and record/pool_ref.h. */
#include "control/pool/pools.h"

#include "control/context/node_impl.h"
#include "control/record/pool_ref.h"

#include <stdio.h>

/* The pools that a name matches. */
struct matches {
	unsigned count;
	struct uuid id;	 /* of the last one */
	char names[300]; /* of as many as fit */
};

static void match_add(struct matches *m, const struct node *n, const struct uuid *id, const char *ref)
{
	const struct facts *facts = &n->meta->facts;
	const struct fact_pool *pool = facts_pool(facts, id);
	char name[POOL_REF_SIZE];
	size_t used = strlen(m->names);
	if (!facts_pool_matches(facts, id, ref))
		return;
	if (used + POOL_REF_SIZE + sizeof(",  offline") <= sizeof(m->names))
		snprintf(m->names + used, sizeof(m->names) - used, "%s%s%s", used ? ", " : "",
			 facts_pool_ref(facts, id, name), pool && pool_is_served(n, pool) ? "" : " offline");
	m->id = *id;
	m->count++;
}

static int match_take(const struct matches *m, const char *ref, struct uuid *id, struct node_why *why)
{
	*id = m->id;
	if (m->count == 1)
		return 0;
	why_set(why, OXE_INVAL, "\"%.80s\" is ambiguous: it matches %u pools (%s)", ref, m->count, m->names);
	why_hint(why, "name the pool as NODE/POOL, or by its UUID; 'oxbow node pools' lists both");
	return OXE_INVAL;
}

static struct matches pools_matching(const struct node *n, const char *ref)
{
	const struct fact_pool *p;
	struct matches m = {0};
	list_for_each (p, &n->meta->facts.pools, link)
		match_add(&m, n, &p->id, ref);
	return m;
}

int node_pool_resolve(struct node *n, const char *ref, struct uuid *id, struct node_why *why)
{
	int err;
	const struct node_pool *here = pool_by_ref(n, ref, &err, why);
	if (here) {
		*id = here->id;
		return 0;
	}
	if (err != OXE_NOENT)
		return err;
	struct matches m = pools_matching(n, ref);
	if (!m.count && node_facts_have_news(n)) /* another node may have created it a moment ago */
		m = pools_matching(n, ref);
	if (m.count)
		return match_take(&m, ref, id, why);
	if (n->meta->is_known)
		why_hint(why, "'oxbow node pools' lists the pools of all nodes");
	return err;
}

int node_replica_resolve(struct node *n, const struct uuid *volume_id, const char *ref, bool prefers_local,
			 struct uuid *id, struct node_why *why)
{
	int err;
	const struct facts *facts = &n->meta->facts;
	const struct fact_volume *v = facts_volume(facts, volume_id);
	const struct fact_view *view = facts_view(facts, volume_id);
	struct matches m = {0};
	if (!v || (prefers_local && pool_by_ref(n, ref, &err, why)))
		return node_pool_resolve(n, ref, id, why);
	for (uint32_t i = 0; i < v->placed_count; i++)
		match_add(&m, n, &v->placed[i], ref);
	for (uint32_t i = 0; view && i < view->count; i++) {
		if (!fact_is_placed(v, &view->pools[i]))
			match_add(&m, n, &view->pools[i], ref);
	}
	return m.count ? match_take(&m, ref, id, why) : node_pool_resolve(n, ref, id, why);
}
