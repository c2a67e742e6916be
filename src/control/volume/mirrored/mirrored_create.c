/*
 * mirrored_create.c: a mirrored volume comes to be by one transaction, which has it, its name and its first view on record, all of it or
 * nothing. The copies are made by its keeper (node_mirror.c) after that, so a crash in between is finished at the next start. Asked again under
 * the same id it is the same volume, or an error if it is to be another one.
 */
#include "control/volume/mirrored/mirrored.h"

#include "base/log.h"
#include "base/size.h"
#include "control/context/node_impl.h"
#include "control/record/key_record.h"
#include "control/record/node_bounds.h"
#include "data/export/engine_encryption.h"
#include "data/replica/call.h"

#include <stdio.h>

#define PROBE_NS       NS_PER_S /* in which a pool that has just opened becomes reachable */
#define PROBE_PAUSE_NS (100 * NS_PER_MS)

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
		at = comma ? comma + 1 : NULL;
	}
	return 0;
}

int mirrored_name_is_free(struct node *n, const char *name, const struct uuid *except_id,
			  struct node_why *why)
{
	struct node_pool *p;
	struct volume_info info;
	list_for_each (p, &n->pools->list, link) {
		if (!p->pool || p->closing || volume_find(p->pool, name, &info) != 0 ||
		    (except_id && uuid_equal(&info.id, except_id)))
			continue;
		why_set(why, OXE_EXISTS, "pool \"%s\" already has a volume named \"%s\"", p->name, name);
		why_hint(why, "choose another name: a replicated volume's name must be unique");
		return OXE_EXISTS;
	}
	if (!facts_volume_named(&n->meta->facts, name))
		return 0;
	why_set(why, OXE_EXISTS, "a replicated volume named \"%s\" already exists", name);
	why_hint(why, "choose another name, or see 'oxbow volume show %s'", name);
	return OXE_EXISTS;
}

int mirrored_reaps_are_over(struct node *n, const struct uuid *id, struct node_why *why)
{
	if (facts_reap(&n->meta->facts, NULL, id))
		return why_set(why, OXE_BUSY,
			       "the replicas of a deleted volume with this id are still being removed");
	return 0;
}

/* `also`: one more condition, or NULL. */
static int records_store(struct node *n, const struct fact_volume *f, const struct view *view,
			 const struct meta_compare *also, struct node_why *why)
{
	char keys[3][FACT_KEY_SIZE];
	uint8_t *bytes = mem_alloc(VIEW_BYTES_MAX);
	char *volume = fact_volume_value(f), *name = fact_name_value(&f->id);
	fact_key(keys[0], "volume", &f->id);
	fact_name_key(keys[1], f->name);
	fact_key(keys[2], "view", &f->id);
	const struct meta_compare compares[] = {{.key = keys[0]},
						{.key = keys[1]},
						{.key = keys[2]},
						also ? *also : (struct meta_compare){0}};
	const struct meta_write writes[] = {
		{.key = keys[0], .value = volume, .value_len_bytes = strlen(volume)},
		{.key = keys[1], .value = name, .value_len_bytes = strlen(name)},
		{.key = keys[2], .value = bytes, .value_len_bytes = view_encode(view, bytes)}};
	const struct meta_txn txn = {
		.compares = compares, .compare_count = also ? 4 : 3, .writes = writes, .write_count = 3};
	int err = node_meta_commit(n, &txn, "the new volume", why);
	free(volume);
	free(name);
	free(bytes);
	return err;
}

int mirrored_record_create(struct node *n, const struct fact_volume *f, const struct view *view,
			   const struct fact_volume *origin, struct node_why *why)
{
	char key[FACT_KEY_SIZE];
	fact_key(key, "volume", &f->origin_volume_id);
	return records_store(n, f, view, origin ? &(struct meta_compare){key, origin->revision} : NULL, why);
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
		if (mirrored_pool_probe(n, &view->replicas[i].pool_id, &f.id) == PROBE_LOCAL_VOLUME) {
			err = why_set(why, OXE_EXISTS, "this id belongs to a volume in pool %s",
				      node_pool_name(n, &view->replicas[i].pool_id));
			why_hint(why, "use a new id");
		}
	if (!err)
		err = snapshot_id_check(n, &f.id, why);
	if (!err)
		err = mirrored_name_is_free(n, f.name, NULL, why);
	if (!err)
		err = mirrored_reaps_are_over(n, &f.id, why);
	if (!err)
		err = bounds_volume_check(&n->meta->facts, &n->id, view, why);
	if (!err)
		err = key_rotation_follow(node_facts(n), engines_keyring(n->options.engines), &f.key, why);
	if (!err)
		err = records_store(n, &f, view, fence, why);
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

int mirrored_rival_check(const struct fact_volume *f, const struct volume_spec *spec, struct node_why *why)
{
	if (strcmp(f->name, spec->name) == 0 && request_digests_agree(&f->requests.made, &spec->request) &&
	    f->state != FACT_DELETING)
		return 0;
	why_set(why, OXE_EXISTS, "this id belongs to volume \"%s\" (%s)", f->name,
		size_format(f->size_bytes, (char[SIZE_TEXT_MAX]){0}));
	why_hint(why, "use a new id");
	return OXE_EXISTS;
}

int node_volume_create_mirrored(struct node *n, const char *pools, const struct volume_wish *wish,
				const struct volume_spec *spec, bool *created, struct node_volume *out,
				struct node_why *why)
{
	return node_volume_create_fenced(n, pools, wish, spec, NULL, created, out, why);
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
	err = f ? mirrored_rival_check(f, spec, why) : create_anew(n, pools, wish, spec, fence, why);
	if (err == OXE_EXISTS && *created) { /* this node may not have heard of the first attempt yet */
		node_facts_catch_up(n);
		f = facts_volume(&n->meta->facts, &spec->id);
		*created = false;
		err = f ? mirrored_rival_check(f, spec, why) : err;
	}
	if (!err)
		err = mirrored_serve_wait(n, &spec->id, why);
	return err ? err : mirrored_get(n, &spec->id, out, why);
}

enum pool_probe mirrored_pool_probe(struct node *n, const struct uuid *pool_id, const struct uuid *volume_id)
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

static int edit_cancelled(struct fact_volume *f, const void *arg, struct node_why *why)
{
	(void)arg;
	if (f->state != FACT_CREATING)
		return why_set(why, OXE_EXISTS, "it is no longer being created");
	f->state = FACT_DELETING;
	return 0;
}

bool mirrored_record_cancel(struct node *n, const struct uuid *id)
{
	struct node_why ignored;
	return mirrored_record_edit(n, id, edit_cancelled, NULL, &ignored) == 0;
}

static bool lacks_replica(const struct mirrored *v)
{
	return v && v->has_condition && strcmp(v->condition.reason, "CopyNotMade") == 0;
}

int mirrored_create_degraded(struct node *n, const struct uuid *id, struct node_volume *out,
			     struct node_why *why)
{
	struct mirrored *v = mirrored_find(n, id);
	if (!lacks_replica(v))
		return OXE_NOTREADY;
	v->may_start_degraded = true;
	mirrored_retry_now(v);
	int err = mirrored_serve_wait(n, id, why);
	return err ? err : mirrored_get(n, id, out, why);
}

void mirrored_create_cancel(struct node *n, const struct uuid *id, struct node_why *why)
{
	struct node_why ignored;
	const struct mirrored *v = mirrored_find(n, id);
	if (!lacks_replica(v))
		return;
	const struct node_condition cause = v->condition;
	if (!mirrored_record_cancel(n, id))
		return;
	(void)!mirrored_delete(n, id, &(struct disposal){0},
			       &ignored); /* only to wait: the keeper finishes it in any case */
	why_set(why, OXE_NOTREADY, "the volume was not created: %.400s", cause.message);
	why_hint(why, "try again; 'oxbow node pools' shows the state of the pools");
}
