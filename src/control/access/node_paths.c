/*
 * node_paths.c: what the NVMe target has to know of mirrored volumes that other nodes serve, and of those nodes (nvmf_paths.h): all of it is
 * on record in the metastore (facts.h).
 *
 *     volumes     those on record as live; their home is the way to the data
 *     addresses   of the nodes that are alive
 *     number      this node's: "number/N" is created once, by compare-and-swap, and kept. One whose node is not on record any more is free
 *     relays      a loopback address for each node, which follows from the two nodes' ids, so it outlives restarts and new addresses
 *     lists       who may connect is changed on any node: the others hear of it by the note's key
 */
#include "control/access/access.h"

#include "base/log.h"
#include "base/prng.h"
#include "control/access/node_lease.h"
#include "control/context/node_impl.h"
#include "control/peer/peer.h"
#include "data/nvme/nvme_directory.h"
#include "control/record/node_bounds.h"
#include "data/export/engine_route.h"
#include "data/frontend/where.h"

#include <stdio.h>

#define RELAY_PORT 4425u

/* ---- the number ------------------------------------------------------------------------------------------------------------ */

struct numbers {
	uint64_t revisions[NVMF_NODES_MAX + 1]; /* 0: nobody has it */
	bool is_taken[NVMF_NODES_MAX + 1];	/* by a node that is on record */
	uint32_t ours;				/* 0: none */
};

static void number_note(const struct node *n, const struct meta_entry *e, struct numbers *out)
{
	uint32_t number;
	struct uuid node_id;
	int err = fact_number_decode(e, &number, &node_id);
	if (number == 0 || number > NVMF_NODES_MAX)
		return;
	out->revisions[number] = e->mod_revision;
	/* The node that took it may be newer than what this one has heard of. */
	out->is_taken[number] =
		err || e->mod_revision > n->meta->revision || facts_node(&n->meta->facts, &node_id);
	if (!err && uuid_equal(&node_id, &n->id))
		out->ours = number;
}

static int numbers_read(struct node *n, struct numbers *out)
{
	struct meta_list list;
	struct meta *m = node_meta_enter(n);
	if (!m)
		return OXE_NOTREADY;
	/* They fit on one page, so it is all of them. */
	static_assert(NVMF_NODES_MAX <= META_PAGE_MAX_COUNT, "a page of numbers");
	int err = meta_range(m, &(struct meta_range){.prefix = "number/"}, &list);
	node_meta_leave(n, err);
	if (err)
		return err;
	for (size_t i = 0; i < list.count; i++)
		number_note(n, &list.entries[i], out);
	meta_list_free(&list);
	return 0;
}

static uint32_t number_free(const struct numbers *s)
{
	for (uint32_t i = 1; i <= NVMF_NODES_MAX; i++)
		if (!s->is_taken[i])
			return i;
	return 0;
}

static int number_take(struct node *n, const struct numbers *s, uint32_t number)
{
	char key[FACT_KEY_SIZE];
	struct node_why why;
	fact_number_key(key, number);
	return node_meta_put(n, key, fact_number_value(&n->id), s->revisions[number], "this node's number",
			     &why);
}

/* Everything else goes on; one may come free. */
static int number_missing(struct node *n)
{
	if (!n->access->has_no_number)
		LOG_ERROR("node.no_number",
			  "too many nodes: this node cannot serve replicated volumes over NVMe",
			  F_U64("nodes_max", NVMF_NODES_MAX));
	n->access->has_no_number = true;
	return 0;
}

/* In each metastore that it comes to; until it knows, it has the one it had. */
int node_number_claim(struct node *n)
{
	uint64_t opens = n->meta->opens;
	int err = n->access->number && n->access->number_opens == opens ? 0 : OXE_DIFFERS;
	while (err == OXE_DIFFERS) { /* another node was quicker */
		struct numbers s = {0};
		err = numbers_read(n, &s);
		uint32_t number = s.ours ? s.ours : number_free(&s);
		if (err)
			break;
		if (!number)
			return number_missing(n);
		err = s.ours ? 0 : number_take(n, &s, number);
		if (!err)
			n->access->number = number;
	}
	n->access->number_opens = err ? 0 : opens;
	return err;
}

/* ---- what the target asks ------------------------------------------------------------------------------------------------------ */

static uint32_t path_number(void *ctx, const struct uuid *volume_id)
{
	struct node *n = ctx;
	if (!n->access->number && !n->access->has_no_number)
		replicated_host_refused(n, volume_id);
	return n->access->number;
}

static bool disks_are_write_through(const struct facts *facts, const struct uuid *volume_id)
{
	const struct fact_view *view = facts_view(facts, volume_id);
	for (uint32_t i = 0; view && i < view->count; i++) {
		const struct fact_pool *pool = facts_pool(facts, &view->pools[i]);
		if (!pool || !pool->is_write_through)
			return false;
	}
	return view != NULL;
}

static bool path_find(void *ctx, const struct uuid *volume_id, struct nvmf_path_volume *out)
{
	const struct node *n = ctx;
	const struct fact_volume *f = facts_volume(&n->meta->facts, volume_id);
	if (!f || f->state != FACT_LIVE)
		return false;
	*out = (struct nvmf_path_volume){
		.info = {.id = f->id, .size_bytes = f->size_bytes, .lba_bytes = f->lba_bytes},
		.is_home = uuid_equal(&f->home_id, &n->id),
		.is_write_through = disks_are_write_through(&n->meta->facts, volume_id)};
	memcpy(out->name, f->name, sizeof(out->name));
	return true;
}

/* The metastore does not list snapshots. A node that can take over has a replica, and that has them. */
static bool path_find_snapshot(void *ctx, const struct uuid *snapshot_id, struct nvmf_path_volume *out)
{
	const struct node *n = ctx;
	const struct node_pool *p;
	struct snapshot_info info;
	list_for_each (p, &n->pools->list, link) {
		if (!pool_is_open(p) || layer_get_any(p->pool, snapshot_id, &info) != 0 ||
		    pool_name_check(info.name) != 0 || !path_find(ctx, &info.volume_id, out))
			continue;
		out->volume_id = info.volume_id;
		out->info.id = *snapshot_id;
		out->info.size_bytes = info.size_bytes;
		out->info.read_only = true;
		return true;
	}
	return false;
}

static void path_volumes_walk(void *ctx, void (*fn)(void *fn_ctx, const struct uuid *volume_id), void *fn_ctx)
{
	const struct node *n = ctx;
	const struct fact_volume *f;
	list_for_each (f, &n->meta->facts.volumes, link)
		if (f->state == FACT_LIVE)
			fn(fn_ctx, &f->id);
}

/* What listens everywhere, at another node, is at no address that could be told. */
static bool is_usable(const char *address, bool is_this)
{
	struct where w = where_of(address);
	return is_this || !where_is_wildcard(&w);
}

static bool is_loopback(const char *address)
{
	struct where w = where_of(address);
	return where_is_loopback(&w);
}

/* One way to a node is enough, and two to one home would not know of each other. Loopback is the way to this node; to another one only if it
 * has nothing else, and then it is on this machine. */
static const char *address_of(const struct node *n, const struct fact_node *f)
{
	bool is_this = uuid_equal(&f->id, &n->id);
	const char *best = NULL;
	for (uint32_t i = 0; i < f->address_count; i++) {
		const char *one = f->addresses[i];
		if (is_usable(one, is_this) &&
		    (!best || (is_loopback(best) != is_this && is_loopback(one) == is_this)))
			best = one;
	}
	return best;
}

static void path_addresses_walk(void *ctx, void (*fn)(void *fn_ctx, const char *address), void *fn_ctx)
{
	const struct node *n = ctx;
	const struct fact_node *f;
	list_for_each (f, &n->meta->facts.nodes, link) {
		const char *address = address_of(n, f);
		if (address && !uuid_equal(&f->id, &n->id) && node_is_alive(n, &f->id))
			fn(fn_ctx, address);
	}
}

/* 127.2.0.0 to 127.254.255.255, since people and programs pick the first ones. */
static uint32_t relay_ip(const struct node *n, const struct fact_node *f, uint64_t salt)
{
	const uint64_t hash =
		hash_u64(hash_bytes(n->id.b, sizeof(n->id.b)) + salt) ^ hash_bytes(f->id.b, sizeof(f->id.b));
	return (2u << 16) + (uint32_t)(hash % (253u << 16));
}

/* False: this machine's kernel connects to that node directly. */
static bool relay_of(const struct node *n, const struct fact_node *f, char out[FACT_TEXT_MAX])
{
	const char *address = address_of(n, f);
	if (!address || is_loopback(address) || !is_usable(address, false) || !node_cluster_tls(n, f) ||
	    !release_has(f->release, FEATURE_RELAYED_HOSTS))
		return false;
	uint32_t ip = relay_ip(n, f, 0);
	const struct fact_node *other;
	list_for_each (other, &n->meta->facts.nodes, link)
		if (memcmp(&other->id, &f->id, sizeof(f->id)) < 0 && relay_ip(n, other, 0) == ip)
			ip = relay_ip(n, f, 1);
	snprintf(out, FACT_TEXT_MAX, "tcp:127.%u.%u.%u:%u", ip >> 16, ip >> 8 & 0xff, ip & 0xff, RELAY_PORT);
	return true;
}

static void path_relays_walk(void *ctx, void (*fn)(void *fn_ctx, const char *relay, const char *address),
			     void *fn_ctx)
{
	const struct node *n = ctx;
	const struct fact_node *f;
	char relay[FACT_TEXT_MAX];
	list_for_each (f, &n->meta->facts.nodes, link)
		if (relay_of(n, f, relay))
			fn(fn_ctx, relay, address_of(n, f));
}

static const char *path_detour(void *ctx, const char *address)
{
	const struct node *n = ctx;
	const struct fact_node *f;
	if (!detours_are_sought(n))
		return nullptr;
	list_for_each (f, &n->meta->facts.nodes, link) {
		const char *own = address_of(n, f);
		const struct uuid *via_id =
			own && !strcmp(own, address) ? detours_host_via(n, &f->id) : nullptr;
		const struct fact_node *via = via_id ? facts_node(&n->meta->facts, via_id) : nullptr;
		if (via)
			return address_of(n, via);
	}
	return nullptr;
}

void node_routes_walk(const struct node *n, void (*fn)(void *ctx, const char *address, const char *relay),
		      void *ctx)
{
	const struct fact_node *f;
	char relay[FACT_TEXT_MAX];
	list_for_each (f, &n->meta->facts.nodes, link) {
		const bool is_relayed = relay_of(n, f, relay);
		for (uint32_t i = 0; i < f->address_count; i++)
			if (is_usable(f->addresses[i], false) && !is_loopback(f->addresses[i]))
				fn(ctx, f->addresses[i], is_relayed ? relay : NULL);
	}
}

static bool has_snapshots(const struct facts *facts, const struct uuid *node_id, const struct uuid *volume_id)
{
	const struct fact_volume *volume = facts_volume(facts, volume_id);
	const struct fact_view *view = facts_view(facts, volume_id);
	for (uint32_t i = 0; view && i < view->count; i++) {
		const struct fact_pool *pool = facts_pool(facts, &view->pools[i]);
		if (view->roles[i] == VIEW_MEMBER && pool && uuid_equal(&pool->node_id, node_id))
			return true;
	}
	return volume && uuid_equal(&volume->home_id, node_id);
}

static void path_nodes_walk(void *ctx, const struct uuid *snapshots_of, nvmf_node_fn fn, void *fn_ctx)
{
	const struct node *n = ctx;
	const struct fact_node *f;
	list_for_each (f, &n->meta->facts.nodes, link)
		if (!snapshots_of || has_snapshots(&n->meta->facts, &f->id, snapshots_of))
			fn(fn_ctx, &f->id, address_of(n, f), node_is_alive(n, &f->id),
			   uuid_equal(&f->id, &n->id));
}

static int path_note_get(void *ctx, const struct uuid *volume_id, enum pool_note_kind kind, void *data,
			 uint32_t *len_bytes)
{
	return replicated_host_note_get(ctx, volume_id, kind, data, len_bytes);
}

static uint32_t path_replication_connections(void *ctx)
{
	const struct node *n = ctx;
	return bounds_replica_connections(&n->meta->facts, &n->id);
}

static void path_host_waits(void *ctx, const struct uuid *volume_id, const char *hostnqn, const char *peer)
{
	struct node *n = ctx;
	const struct replicated *v = replicated_find(n, volume_id);
	if (v && !node_lease_can_fence(n, volume_id, hostnqn))
		admission_unleased_note(v, peer);
}

static uint8_t path_writer_flags(void *ctx, const struct uuid *volume_id, uint32_t host_id)
{
	struct node_writers writers;
	const bool is_served_here = node_writers_get(ctx, volume_id, &writers);
	if (lease_is_exclusive(node_lease(ctx, volume_id))) /* every node refuses the host then */
		return (is_served_here ? NVME_VOLUME_IS_SERVED_HERE : 0) | NVME_VOLUME_REFUSES_SECOND_WRITER |
		       NVME_VOLUME_HAS_OTHER_WRITER;
	if (!is_served_here)
		return 0;
	const bool has_other = writers.count > 1 || (writers.count && writers.hosts[0].host != host_id);
	return NVME_VOLUME_IS_SERVED_HERE |
	       (node_refuses_second_writer(ctx) ? NVME_VOLUME_REFUSES_SECOND_WRITER : 0) |
	       (has_other && !writers.is_shared ? NVME_VOLUME_HAS_OTHER_WRITER : 0);
}

static uint64_t path_created_wall_ns(void *ctx, const struct uuid *volume_id)
{
	struct node *n = ctx;
	struct volume_ref v;
	const struct fact_volume *f = facts_volume(&n->meta->facts, volume_id);
	if (f)
		return f->created_wall_ns;
	const char *ref = uuid_format(volume_id, (char[UUID_TEXT_LEN + 1]){0});
	return volume_resolve(n, ref, &v, &(struct node_why){0}) == 0 ? v.local.volume.created_wall_ns : 0;
}

static struct uuid path_unleased_token(void *ctx, const struct uuid *volume_id)
{
	struct node_why why;
	(void)!node_lease_refresh(ctx, volume_id, &why); /* an outdated token can only be refused */
	return node_lease_unleased_token(ctx, volume_id);
}

struct nvmf_paths node_nvme_paths(struct node *n)
{
	return (struct nvmf_paths){.ctx = n,
				   .number = path_number,
				   .find = path_find,
				   .find_snapshot = path_find_snapshot,
				   .volumes_walk = path_volumes_walk,
				   .addresses_walk = path_addresses_walk,
				   .nodes_walk = path_nodes_walk,
				   .relays_walk = path_relays_walk,
				   .detour = path_detour,
				   .replication_connections = path_replication_connections,
				   .host_waits = path_host_waits,
				   .unleased_token = path_unleased_token,
				   .writer_flags = path_writer_flags,
				   .created_wall_ns = path_created_wall_ns,
				   .note_get = path_note_get};
}

void node_volume_paths_walk(struct node *n, const struct uuid *volume_id,
			    void (*fn)(void *ctx, const char *address), void *ctx)
{
	const struct fact_volume *v = facts_volume(&n->meta->facts, volume_id);
	const struct fact_node *f;
	for (int is_home = 1; v && is_home >= 0; is_home--) {
		list_for_each (f, &n->meta->facts.nodes, link) {
			const char *address = address_of(n, f);
			if (address && uuid_equal(&f->id, &v->home_id) == is_home && node_is_alive(n, &f->id))
				fn(ctx, address);
		}
	}
}

static bool has_pool_of(const struct facts *facts, const struct uuid *node_id, const struct uuid *pools,
			uint32_t count)
{
	for (uint32_t i = 0; i < count; i++) {
		const struct fact_pool *p = facts_pool(facts, &pools[i]);
		if (p && uuid_equal(&p->node_id, node_id))
			return true;
	}
	return false;
}

void node_host_paths_walk(struct node *n, const struct uuid *volume_id,
			  void (*fn)(void *ctx, const char *address, bool is_alive, bool can_serve),
			  void *ctx)
{
	const struct facts *facts = &n->meta->facts;
	const struct fact_volume *v = facts_volume(facts, volume_id);
	const struct fact_view *view = facts_view(facts, volume_id);
	const struct fact_node *f;
	if (!v || !view || v->state != FACT_LIVE)
		return;
	for (int is_primary = 1; is_primary >= 0; is_primary--) {
		list_for_each (f, &facts->nodes, link) {
			const char *address = address_of(n, f);
			if (!address || uuid_equal(&f->id, &v->home_id) != is_primary)
				continue;
			/* This node, because the primary is often moved to its client. */
			bool can_serve = is_primary || uuid_equal(&f->id, &n->id) ||
					 has_pool_of(facts, &f->id, view->pools, view->count) ||
					 has_pool_of(facts, &f->id, v->placed, v->placed_count);
			fn(ctx, address, node_is_alive(n, &f->id), can_serve);
		}
	}
}

uint64_t node_host_paths_version(const struct node *n)
{
	return u64_max(n->meta->facts.change_of_all, n->meta->facts.change_of_placement);
}

/* ---- what it is told -------------------------------------------------------------------------------------------------------------- */

struct lists {
	struct node *node;
	size_t count;
	struct uuid volume_ids[];
};

static void lists_main(void *arg)
{
	struct lists *l = arg;
	const struct node_platform *platform = &l->node->options.platform;
	for (size_t i = 0; i < l->count && !l->node->meta->leaving; i++)
		platform->access_changed(platform->ctx, &l->volume_ids[i]);
	group_done(&l->node->keepers);
	free(l);
}

static void lists_tell(struct node *n, struct lists *l)
{
	l->node = n;
	group_add(&n->keepers, 1);
	fiber_spawn(n->options.rt, "access", lists_main, l);
}

void paths_hear(struct node *n, const struct meta_entry *e)
{
	char key[FACT_KEY_SIZE], text[UUID_TEXT_LEN + 1] = "";
	struct uuid id;
	if (strncmp(e->key, "volume/", 7) == 0 || strncmp(e->key, "node/", 5) == 0)
		n->access->paths_changed = true;
	if (strncmp(e->key, "note/", 5) != 0)
		return;
	snprintf(text, sizeof(text), "%s", e->key + 5);
	if (uuid_parse(text, &id))
		return;
	const struct replicated *v = replicated_find(n, &id);
	if (v)
		replicated_notes_changed(v);
	fact_note_key(key, &id, POOL_NOTE_ACCESS);
	if (strcmp(key, e->key) != 0 || !n->options.platform.access_changed)
		return;
	struct lists *l = mem_zalloc(sizeof(*l) + sizeof(id));
	l->volume_ids[l->count++] = id;
	lists_tell(n, l);
}

void paths_hear_anew(struct node *n)
{
	const struct fact_volume *f;
	const struct replicated *v;
	size_t count = 0;
	n->access->paths_changed = true;
	replicated_for_each (v, n)
		replicated_notes_changed(v);
	if (n->meta->opens < 2 || !n->options.platform.access_changed)
		return;
	list_for_each (f, &n->meta->facts.volumes, link)
		count++;
	struct lists *l = mem_zalloc(sizeof(*l) + count * sizeof(f->id));
	list_for_each (f, &n->meta->facts.volumes, link)
		l->volume_ids[l->count++] = f->id;
	lists_tell(n, l);
}

static void hash_address(void *ctx, const char *address)
{
	uint64_t *hash = ctx;
	*hash = hash_u64(*hash ^ hash_bytes(address, strlen(address)));
}

/* Beats come all the time, and only tell something if a node came or went. */
void paths_tell(struct node *n)
{
	uint64_t hash = 1;
	engines_routes_review(n->options.engines);
	path_addresses_walk(n, hash_address, &hash);
	if (!n->access->paths_changed && hash == n->access->paths_hash)
		return;
	n->access->paths_changed = false;
	n->access->paths_hash = hash;
	node_volumes_changed(n);
}
