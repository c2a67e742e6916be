/* node_forward.c: tells the routes of this node's NBD and ublk clients where each volume's primary is, and how to reach it (engine_route.h). */
#include "control/access/access.h"

#include "base/prng.h"
#include "control/access/node_lease_impl.h"
#include "control/context/node_impl.h"
#include "control/peer/peer.h"
#include "control/record/key_record.h"
#include "data/forward/forward_client.h"
#include "data/forward/forward_server.h"
#include "data/frontend/where.h"

#include <stdio.h>

#define CUT_OFF_NS (5 * NS_PER_S) /* longer than a dead primary keeps its heartbeat */
#define LOOK_NS	   (500 * NS_PER_MS)
#define HOLD	   "forward"

static void records_wait(void *ctx)
{
	node_records_wait(ctx);
}

static bool is_served(const struct fact_volume *f)
{
	return f && (f->state == FACT_LIVE || f->state == FACT_ADOPTING);
}

static bool volume_find_named(void *ctx, const char *name, struct uuid *volume_id)
{
	const struct facts *facts = node_facts(ctx);
	const char *slash = strchr(name, '/');
	const struct fact_volume *f = facts ? facts_volume_named(facts, slash ? slash + 1 : name) : NULL;
	if (!is_served(f))
		return false;
	const size_t pool_len = strlen(f->first_pool);
	if (slash && (!pool_len || name + pool_len != slash || strncmp(name, f->first_pool, pool_len) != 0))
		return false;
	*volume_id = f->id;
	return true;
}

/* V18: without a secret there is no key for TLS, so plaintext goes only where it stays on this machine. */
static bool would_expose_plaintext(const struct node *n, const struct fact_volume *f, const char *address)
{
	const struct where where = where_of(address);
	return volume_key_is_set(&f->key) && !node_cluster_secret(n) && !where_is_loopback(&where);
}

static int locate(void *ctx, const struct uuid *volume_id, struct engine_primary *out,
		  char why[ENGINE_WHY_SIZE])
{
	const struct node *n = ctx;
	const struct facts *facts = node_facts(n);
	const struct fact_volume *f = facts ? facts_volume(facts, volume_id) : NULL;
	if (!is_served(f) || n->meta->leaving)
		return OXE_NOENT;
	struct uuid via_id;
	const struct uuid primary_id = detours_primary(n, f, &via_id);
	const struct fact_node *node = facts_node(facts, uuid_is_nil(&via_id) ? &primary_id : &via_id);
	const struct fact_sign *sign = facts_sign(facts, &primary_id);
	const struct fact_lease *lease = facts_lease(facts, volume_id);
	const uint64_t revisions[] = {f->revision,
				      node ? node->revision : 0,
				      sign ? sign->revision : 0,
				      lease ? lease->revision : 0,
				      uuid_hash(&primary_id),
				      uuid_hash(&via_id)};
	*out = (struct engine_primary){.node_id = primary_id,
				       .via_id = via_id,
				       .this_node_id = n->id,
				       .news = hash_bytes(revisions, sizeof(revisions)),
				       .replaced_ns = f->replaced_wall_ns};
	memcpy(out->volume, f->name, sizeof(out->volume));
	static_assert(sizeof(out->node) == NODE_NAME_SIZE, "a node's name");
	node_call(n, &primary_id, out->node);

	/* A restored metastore may have the record of an earlier volume with this id, until the primary corrects it. */
	const struct replicated *here = replicated_find(n, volume_id);
	out->incarnation = here && here->mirror ? incarnation_of(f->id, data_key_get(here)->created_wall_ns)
						: INCARNATION_OF(f);
	if (here && decided_latest(here)->created_wall_ns == f->created_wall_ns) /* V25 */
		out->replaced_ns = u64_max(out->replaced_ns, decided_latest(here)->replaced_wall_ns);
	const char *cause;
	int err = OXE_NOTREADY;
	if (uuid_equal(&primary_id, &n->id)) {
		if ((here && here->mirror) || !data_key_is_missing(n, f))
			return 0;
		cause = "lacks its master key; see 'oxbow key list'";
		err = OXE_NOKEY;
	} else if (!node || !node->address_count || node_lacks_address(n, node)) {
		cause = "has no address that this node can reach; start its oxbowd with --advertise IP";
	} else if (would_expose_plaintext(n, f, node->addresses[0])) {
		cause = "cannot be reached through TLS, which an encrypted volume needs; give every node "
			"--cluster-secret-file";
		err = OXE_INVAL;
	} else if (f->state != FACT_LIVE) {
		cause = "is still converting it to a replicated volume";
	} else {
		return 0;
	}
	snprintf(why, ENGINE_WHY_SIZE, "its primary, %.60s, %s", out->node, cause);
	return err;
}

/* `beyond_id` as in struct forward_options. */
static struct engine_remote *client_new(const struct node *n, struct rt *rt, const struct fact_volume *f,
					const struct fact_node *to, const struct uuid *beyond_id,
					const struct uuid *route_id)
{
	const char *secret = node_cluster_secret(n);
	assert(!would_expose_plaintext(n, f, to->addresses[0])); /* V18 */
	return forward_client_new(rt, &(struct forward_options){.address = to->addresses[0],
								.secret = secret,
								.tls = node_cluster_tls(n, to) ||
								       (secret && volume_key_is_set(&f->key)),
								.key = to->ask_key,
								.volume_id = f->id,
								.route_id = *route_id,
								.beyond_id = *beyond_id});
}

static struct engine_remote *remote_new(void *ctx, struct rt *rt, const struct uuid *volume_id,
					const struct uuid *route_id)
{
	const struct node *n = ctx;
	const struct fact_volume *f = facts_volume(&n->meta->facts, volume_id);
	struct uuid via_id;
	const struct uuid primary_id = detours_primary(n, f, &via_id);
	const bool is_direct = uuid_is_nil(&via_id);
	return client_new(n, rt, f, facts_node(&n->meta->facts, is_direct ? &primary_id : &via_id),
			  is_direct ? &via_id : &primary_id, route_id);
}

static struct engine_remote *onward_new(void *ctx, struct rt *rt, const struct uuid *volume_id,
					const struct uuid *node_id, const struct uuid *route_id)
{
	const struct node *n = ctx;
	const struct fact_volume *f = facts_volume(&n->meta->facts, volume_id);
	const struct fact_node *to = facts_node(&n->meta->facts, node_id);
	if (!f || !to || uuid_equal(node_id, &n->id) || !to->address_count || node_lacks_address(n, to) ||
	    would_expose_plaintext(n, f, to->addresses[0]))
		return NULL;
	return client_new(n, rt, f, to, &(struct uuid){0}, route_id);
}

static struct rt *replica_reactor(void *ctx, const struct uuid *volume_id)
{
	const struct node *n = ctx;
	const struct fact_view *view = facts_view(&n->meta->facts, volume_id);
	for (uint32_t i = 0; view && i < view->count; i++) {
		const struct node_pool *p = pool_by_id(n, &view->pools[i]);
		if (p)
			return p->rt;
	}
	return NULL;
}

static void volumes_walk(void *ctx, bool (*fn)(void *fn_ctx, const struct engine_export *e), void *fn_ctx)
{
	const struct facts *facts = node_facts(ctx);
	const struct fact_volume *f;
	if (!facts)
		return;
	list_for_each (f, &facts->volumes, link) {
		struct engine_export e = {.id = f->id,
					  .volume_id = f->id,
					  .size_bytes = f->size_bytes,
					  .lba_bytes = f->lba_bytes,
					  .is_mirrored = true};
		memcpy(e.name, f->name, sizeof(f->name));
		if (f->state == FACT_LIVE && !fn(fn_ctx, &e))
			return;
	}
}

struct trouble_search {
	struct node *node;
	bool has_any, is_held;
};

/* Candour: the primary of such a client sees nothing wrong, so only this node can name the cause. */
static void trouble_note(void *ctx, const struct engine_route_trouble *t)
{
	struct trouble_search *s = ctx;
	char message[ENGINE_WHY_SIZE + 120];
	s->has_any = true;
	if (s->is_held || t->is_reported || !node_is_alive(s->node, &t->primary->node_id) ||
	    rt_now_ns(s->node->options.rt) < t->since_ns + CUT_OFF_NS)
		return;
	snprintf(message, sizeof(message), "a client of volume %s waits on this node: %s", t->primary->volume,
		 t->why);
	node_hold(s->node, HOLD, "ClientNotForwarded", message,
		  "correct that, or give the volume another primary with 'oxbow volume move'");
	s->is_held = true;
}

static void troubles_look(struct rt_timer *timer)
{
	struct node *n = container_of(timer, struct node_forward, timer)->node;
	struct trouble_search s = {.node = n};
	const struct fact_volume *f = detours_alone_with(n, CUT_OFF_NS);
	if (f && n->meta->facts.nodes.next != n->meta->facts.nodes.prev) {
		char message[ENGINE_WHY_SIZE + 120], primary[NODE_NAME_SIZE];
		snprintf(message, sizeof(message),
			 "a client of volume %s waits on this node, which reaches no other node; the primary "
			 "was %.60s",
			 f->name, node_call(n, &f->home_id, primary));
		node_hold(n, HOLD, "ClientNotForwarded", message,
			  "check this node's link, firewall and MTU, or start the other nodes");
		s.has_any = s.is_held = true;
	}
	engines_troubles_walk(n->options.engines, trouble_note, &s);
	if (!s.is_held)
		node_release(n, HOLD);
	if (s.has_any)
		timer_arm(n->options.rt, timer, rt_now_ns(n->options.rt) + LOOK_NS);
}

void forward_troubles_look(struct node *n)
{
	if (!n->access->forward.timer.heap_index)
		timer_arm(n->options.rt, &n->access->forward.timer, rt_now_ns(n->options.rt) + LOOK_NS);
}

static void troubled(void *ctx)
{
	detours_review(ctx);
	forward_troubles_look(ctx);
}

static void awaited(void *ctx, const struct uuid *volume_id)
{
	replicated_start_hurry(ctx, volume_id);
}

static bool is_key(void *ctx, const struct uuid *key)
{
	const struct node *n = ctx;
	char text[UUID_TEXT_LEN + 1];
	return peer_is_key_of(facts_node(&n->meta->facts, &n->id), uuid_format(key, text));
}

void forward_init(struct node *n)
{
	n->access->forward.node = n;
	timer_init(&n->access->forward.timer, troubles_look);
	n->access->forward.server = forward_server_new(
		n->options.engines, n->options.rt, &(struct forward_server_options){n, is_key, onward_new});
	engines_router_set(n->options.engines,
			   &(struct engine_router){.ctx = n,
						   .records_wait = records_wait,
						   .find = volume_find_named,
						   .locate = locate,
						   .remote_new = remote_new,
						   .reactor = replica_reactor,
						   .awaited = awaited,
						   .troubled = troubled,
						   .first_content = lease_user_first_content,
						   .walk = volumes_walk});
}

void forward_free(struct node *n)
{
	engines_router_set(n->options.engines, NULL);
	timer_cancel(n->options.rt, &n->access->forward.timer);
	forward_server_free(n->access->forward.server);
}

struct nvmf_foreign node_forward_service(struct node *n)
{
	return forward_service(n->access->forward.server);
}
