/*
 * node_forget.c: a node and its pools are taken off the record: by itself, when it leaves its cluster; or by another, when it is gone for good. Never
 * while a volume needs it. One that comes back all the same puts itself on record again, and what was to be removed from its pools still is (node_reap.c).
 */
#include "control/cluster/cluster.h"

#include "base/log.h"
#include "base/text.h"
#include "control/context/node_impl.h"

/* A node that could become the volume's primary: one with an in-sync replica, if there is any. */
static const char *successor(const struct node *n, const struct facts *facts, const struct fact_volume *v)
{
	const struct fact_view *view = facts_view(facts, &v->id);
	const struct fact_node *node;
	const char *name = "NODE";
	list_for_each (node, &facts->nodes, link) {
		if (uuid_equal(&node->id, &v->home_id) || !node_is_alive(n, &node->id) ||
		    node->duty == DUTY_DRAINING || node->duty == DUTY_MAINTENANCE)
			continue;
		name = node->name;
		for (uint32_t i = 0; view && i < view->count; i++) {
			const struct fact_pool *pool = facts_pool(facts, &view->pools[i]);
			if (view->roles[i] == VIEW_MEMBER && pool && uuid_equal(&pool->node_id, &node->id))
				return name;
		}
	}
	return name;
}

static int homes_check(const struct node *n, const struct facts *facts, const struct fact_node *node,
		       struct node_why *why)
{
	const struct fact_volume *v;
	list_for_each (v, &facts->volumes, link) {
		if (!uuid_equal(&v->home_id, &node->id))
			continue;
		why_set(why, OXE_BUSY, "the primary of volume \"%s\" is node %s", v->name, node->name);
		why_hint(why, "run 'oxbow volume move %s --to %s' first", v->name, successor(n, facts, v));
		return OXE_BUSY;
	}
	return 0;
}

static int attachments_check(const struct facts *facts, const struct fact_node *node, struct node_why *why)
{
	const struct fact_attachment *a;
	list_for_each (a, &facts->attachments, link) {
		if (!uuid_equal(&a->node_id, &node->id))
			continue;
		const struct fact_volume *v = facts_volume(facts, &a->volume_id);
		const char *name = v ? v->name : a->volume; /* it may have been renamed */
		why_set(why, OXE_BUSY, "node %s has an attachment request for volume \"%s\"", node->name,
			name);
		why_hint(why, "run 'oxbow detach %s --on %s' first", name, node->name);
		return OXE_BUSY;
	}
	return 0;
}

#define CLIENT_NAMES_BYTES 200 /* no further volume is named after so many */

struct clients {
	const struct facts *facts;
	struct text names; /* each after ", " */
	bool has_more;
};

static void client_note(void *ctx, const struct node_client *c)
{
	struct clients *k = ctx;
	const struct fact_volume *v = facts_volume(k->facts, &c->volume_id);
	if (!v || strcmp(c->by, "nvme") == 0)
		return;
	char *name = mem_printf(", %s (%s)", v->name, c->by);
	const bool is_new = !strstr(text_get(&k->names), name);
	if (is_new && k->names.len_bytes < CLIENT_NAMES_BYTES)
		text_add(&k->names, name);
	else
		k->has_more |= is_new;
	free(name);
}

/* An NVMe host has other paths. NBD and ublk clients reach the primary only through this node. */
static int clients_check(struct node *n, const struct facts *facts, struct node_why *why)
{
	struct clients k = {.facts = facts};
	node_client_walk(n, client_note, &k);
	if (!k.names.len_bytes)
		return 0;
	why_set(why, OXE_BUSY, "this node has clients of replicated volumes: %s%s", text_get(&k.names) + 2,
		k.has_more ? " and others" : "");
	why_hint(why, "disconnect them, or connect them to another node; 'oxbow volume clients' lists them");
	text_free(&k.names);
	return OXE_BUSY;
}

static int needs_check(struct node *n, const struct facts *facts, const struct uuid *id, struct node_why *why)
{
	const struct fact_pool *p;
	const struct fact_node *node = facts_node(facts, id);
	int err = node ? homes_check(n, facts, node, why) : 0;
	if (!err && node)
		err = attachments_check(facts, node, why);
	list_for_each (p, &facts->pools, link) {
		if (!err && uuid_equal(&p->node_id, id))
			err = pool_copies_check(facts, &p->id, pool_is_served(n, p), why);
	}
	if (!err && uuid_equal(id, &n->id))
		err = clients_check(n, facts, why);
	return err;
}

static int forget(struct node *n, const char *kind, const struct uuid *id, uint64_t revision,
		  struct node_why *why)
{
	char key[FACT_KEY_SIZE];
	fact_key(key, kind, id);
	return node_meta_put(n, key, NULL, revision, "the node", why);
}

static const struct fact_pool *a_pool_of(const struct facts *facts, const struct uuid *node_id)
{
	const struct fact_pool *p;
	list_for_each (p, &facts->pools, link) {
		if (uuid_equal(&p->node_id, node_id))
			return p;
	}
	return NULL;
}

/* The node last: if this is cut short, it can be asked for again. */
int node_records_forget(struct node *n, const struct uuid *id, struct node_why *why)
{
	struct facts room;
	const struct fact_pool *pool;
	int err = needs_check(n, node_facts_now(n, &room), id, why);
	facts_clear(&room);
	while (!err && (pool = a_pool_of(&n->meta->facts, id)))
		err = forget(n, "pool", &pool->id, pool->revision, why);
	const struct fact_node *node = facts_node(&n->meta->facts, id);
	uint64_t revision = node ? node->revision : 0;
	if (!err)
		err = identity_forget(n, id, why);
	return err || !revision ? err : forget(n, "node", id, revision, why);
}

int node_gone_forget(struct node *n, const char *ref,
		     int (*access_end)(void *ctx, const struct uuid *node_id), void *ctx,
		     struct node_why *why)
{
	struct uuid id;
	int err = n->meta->is_known ? node_resolve(n, ref, &id, why) : node_meta_away(n, why);
	if (err == OXE_NOENT && uuid_parse(ref, &id) == 0) /* its pools may have outlasted its record */
		return a_pool_of(&n->meta->facts, &id) ? node_records_forget(n, &id, why) : 0;
	if (err)
		return err;
	if (!uuid_equal(&id, node_id(n)) && !node_meta_answers(n)) /* who is online is not known then */
		return node_meta_away(n, why);
	if (node_is_alive(n, &id)) {
		/* An outage that has only just begun shows in nothing but a call. */
		if (!uuid_equal(&id, node_id(n)) && node_facts_catch_up(n) != 0)
			return node_meta_away(n, why);
		why_set(why, OXE_BUSY, "node %s is online", ref);
		why_hint(why, "run 'oxbow node drain %s --wait', then 'oxbow cluster leave' on that node",
			 ref);
		return OXE_BUSY;
	}
	struct facts room;
	err = needs_check(n, node_facts_now(n, &room), &id, why);
	facts_clear(&room);
	if (!err)
		err = access_end(ctx, &id);
	if (!err)
		err = node_records_forget(n, &id, why);
	if (!err)
		LOG_INFO("node.removed", "lost node removed from the cluster", F_UUID("node", &id));
	return err;
}
