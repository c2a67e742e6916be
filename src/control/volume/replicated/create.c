/*
 * create.c: one transaction stores a new volume, its name and its first replica set. Its keeper makes the replicas after that, so a crash in
 * between is finished at the next start. A repeat under the same id gives the same volume, or an error if it asks for another.
 */
#include "control/volume/replicated/replicated.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "control/record/key_record.h"
#include "control/record/node_bounds.h"
#include "data/export/engine_encryption.h"
#include "data/replica/call.h"

#include <stdio.h>

static constexpr uint64_t PROBE_NS = NS_PER_S; /* in which a pool that has just opened becomes reachable */
static constexpr uint64_t PROBE_PAUSE_NS = 100 * NS_PER_MS;

static int pools_resolve(struct node *n, const char *pools, struct view *view, struct node_why *why)
{
	char ref[POOL_NAME_MAX + UUID_TEXT_LEN + 1];
	for (const char *at = pools; at;) {
		const char *comma = strchr(at, ',');
		size_t length = comma ? (size_t)(comma - at) : strlen(at);
		struct uuid id;
		if (length == 0 || length >= sizeof(ref))
			return why_set(why, OXE_INVAL,
				       "\"%.80s\" is not a valid list of pools: use POOL,POOL...", pools);
		if (view->replica_count == VIEW_REPLICAS_MAX)
			return why_set(why, OXE_INVAL, "a volume can have at most %u replicas",
				       VIEW_REPLICAS_MAX);
		memcpy(ref, at, length);
		ref[length] = '\0';
		int err = node_pool_resolve(n, ref, &id, why);
		if (err)
			return err;
		if (view_find(view, &id))
			return why_set(why, OXE_INVAL, "pool \"%s\" is listed twice", ref);
		view->replicas[view->replica_count++] =
			(struct view_replica){.pool_id = id, .role = VIEW_MEMBER};
		at = comma ? comma + 1 : nullptr;
	}
	return 0;
}

/* A pool cannot hold a replica with the id of one of its snapshots. Other nodes' pools do not say which those are. */
static int snapshot_id_check(struct node *n, const struct uuid *id, struct node_why *why)
{
	struct node_pool *p;
	struct snapshot_info info;
	list_for_each (p, &n->pools->list, link) {
		if (!p->pool || p->closing || layer_get_any(p->pool, id, &info) != 0)
			continue;
		why_set(why, OXE_EXISTS, "this id belongs to snapshot \"%s\" in pool %s", info.name, p->name);
		why_hint(why, "use a new id");
		return OXE_EXISTS;
	}
	return 0;
}

static int create_anew(struct node *n, const char *pools, const struct volume_wish *wish,
		       const struct volume_spec *spec, const struct meta_compare *fence, struct node_why *why)
{
	struct fact_volume f = {.id = spec->id,
				.home_id = n->id,
				.size_bytes = spec->size_bytes,
				.lba_bytes = spec->lba_bytes,
				.state = FACT_CREATING,
				.key = spec->key,
				.requests.made = spec->request,
				.created_wall_ns = rt_wall_ns(n->options.rt)};
	struct view *view = mem_zalloc(sizeof(*view));
	*view = (struct view){.volume_id = spec->id, .epoch = 1};
	memcpy(f.name, spec->name, sizeof(f.name));
	f.replaced_wall_ns = f.created_wall_ns; /* shuts out the clients of a deleted volume with this id */
	int err = pools_resolve(n, pools, view, why);
	if (wish)
		f.wish = *wish;
	f.wish.min_in_sync = wish_minimum(&f.wish, view->replica_count);
	for (uint32_t i = 0; i < view->replica_count; i++)
		f.placed[i] = view->replicas[i].pool_id;
	f.placed_count = f.wish.replicas ? view->replica_count : 0;
	/* Without the default it would be a local volume in the node's only pool, which scripts may call POOL/VOLUME. */
	struct list *own = &n->pools->list;
	if (f.wish.automatic_from && !list_empty(own) && own->next == own->prev)
		memcpy(f.first_pool, list_first(own, struct node_pool, link)->name, sizeof(f.first_pool));
	if (!err)
		err = node_quorum_check(&(struct volume_wish){0}, &f.wish,
					(uint32_t)u64_or(f.wish.replicas, view->replica_count), why);
	/* Deleting this volume would delete a local one with its id. The manager has probed the pools that it chose. */
	for (uint32_t i = 0; !err && !f.wish.replicas && i < view->replica_count; i++)
		if (replicated_pool_probe(n, &view->replicas[i].pool_id, &f.id) == PROBE_LOCAL_VOLUME) {
			err = why_set(why, OXE_EXISTS, "this id belongs to a volume in pool %s",
				      node_pool_name(n, &view->replicas[i].pool_id));
			why_hint(why, "use a new id");
		}
	if (!err)
		err = snapshot_id_check(n, &f.id, why);
	if (!err)
		err = replicated_name_is_free(n, f.name, nullptr, why);
	if (!err)
		err = replicated_reaps_are_over(n, &f.id, why);
	if (!err)
		err = bounds_volume_check(&n->meta->facts, &n->id, view, why);
	if (!err)
		err = key_rotation_follow(node_facts(n), engines_keyring(n->options.engines), &f.key, why);
	if (!err)
		err = replicated_records_store(n, &f, view, fence, why);
	if (err == OXE_DIFFERS) {
		err = why_set(why, OXE_EXISTS,
			      "a replicated volume with this name or id was created concurrently");
		why->is_conflict = true; /* it may be the one that was asked for */
	}
	if (!err)
		LOG_INFO("volume.created", "replicated volume created", F_UUID("volume", &f.id),
			 F_STR("volume_name", f.name), F_U64("size_bytes", f.size_bytes),
			 F_U64("copies", view->replica_count));
	free(view);
	return err;
}

int node_volume_create_mirrored(struct node *n, const char *pools, const struct volume_wish *wish,
				const struct volume_spec *spec, bool *created, struct node_volume *out,
				struct node_why *why)
{
	return node_volume_create_fenced(n, pools, wish, spec, nullptr, created, out, why);
}

int node_volume_create_fenced(struct node *n, const char *pools, const struct volume_wish *wish,
			      const struct volume_spec *spec, const struct meta_compare *fence, bool *created,
			      struct node_volume *out, struct node_why *why)
{
	int err = volume_spec_check(spec, why);
	if (err)
		return err;
	if (!n->meta->is_known)
		return node_meta_away(n, why);
	const struct fact_volume *f = facts_volume(&n->meta->facts, &spec->id);
	*created = !f;
	err = f ? replicated_rival_check(f, spec, why) : create_anew(n, pools, wish, spec, fence, why);
	if (err == OXE_EXISTS && *created) { /* this node may not have heard of the first attempt yet */
		node_facts_catch_up(n);
		f = facts_volume(&n->meta->facts, &spec->id);
		*created = false;
		err = f ? replicated_rival_check(f, spec, why) : err;
	}
	if (!err)
		err = replicated_serve_wait(n, &spec->id, why);
	return err ? err : replicated_get(n, &spec->id, out, why);
}

enum pool_probe replicated_pool_probe(struct node *n, const struct uuid *pool_id,
				      const struct uuid *volume_id)
{
	struct replica_state *state = mem_zalloc(sizeof(*state));
	uint64_t deadline_ns = rt_now_ns(n->options.rt) + PROBE_NS;
	enum pool_probe found = PROBE_SILENT;
	for (;;) {
		struct replica *r = pool_way_new(n, n->options.rt, pool_id, volume_id);
		int err = replica_run(r, call_open(0, &(struct uuid){0}, state));
		r->ops->close(r);
		if (!err && !state->exists)
			found = PROBE_NOTHING;
		else if (!err && !state->epoch_before) /* it was never opened as a replica */
			found = PROBE_LOCAL_VOLUME;
		else if (!err || err == OXE_FENCED)
			found = PROBE_UNCERTAIN;
		if (found != PROBE_SILENT || rt_now_ns(n->options.rt) >= deadline_ns)
			break;
		fiber_sleep(PROBE_PAUSE_NS);
	}
	free(state);
	return found;
}

static bool lacks_replica(const struct replicated *v)
{
	return v && v->has_condition && strcmp(v->condition.reason, "CopyNotMade") == 0;
}

int replicated_create_degraded(struct node *n, const struct uuid *id, struct node_volume *out,
			       struct node_why *why)
{
	const struct replicated *v = replicated_find(n, id);
	if (!lacks_replica(v))
		return OXE_NOTREADY;
	replicated_degraded_allow(v);
	int err = replicated_serve_wait(n, id, why);
	return err ? err : replicated_get(n, id, out, why);
}

void replicated_create_cancel(struct node *n, const struct uuid *id, struct node_why *why)
{
	struct node_why ignored;
	const struct replicated *v = replicated_find(n, id);
	if (!lacks_replica(v))
		return;
	const struct node_condition cause = v->condition;
	if (!replicated_record_cancel(n, id))
		return;
	(void)!replicated_delete(n, id, &(struct disposal){0},
				 &ignored); /* only to wait: the keeper finishes it in any case */
	why_set(why, OXE_NOTREADY, "the volume was not created: %.400s", cause.message);
	why_hint(why, "try again; 'oxbow node pools' shows the state of the pools");
}
