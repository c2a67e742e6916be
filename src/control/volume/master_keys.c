/* master_keys.c: see master_keys.h. */
#include "control/volume/master_keys.h"

#include "base/prng.h"
#include "base/log.h"
#include "control/context/node_impl.h"
#include "control/volume/replicated/replicated.h"
#include "control/record/document.h"
#include "control/volume/target_secrets.h"
#include "data/export/engine_encryption.h"

#include <stdio.h>

#define POLL_NS	      (2 * NS_PER_S)
#define START_WAIT_NS (2 * NS_PER_S) /* a slow source must not keep other volumes from being served */

struct node_keys {
	struct fmutex lock;
	struct waitq changed;
	bool was_loaded;
	char error[NODE_WORDS_SIZE];
	/* For each name, the key that was first when this process loaded it, for as long as it stays. Ends with 0, unless it is full. */
	uint64_t original_ids[KEYRING_KEYS_MAX];
	struct list creations;
	uint64_t rotated_stamp; /* of the changes up to which no volume is known to have an old key */
};

const struct keyring *master_keys(const struct node *n)
{
	return engines_keyring(n->options.engines);
}

bool master_keys_is_first(const struct node *n, const struct master_key *key)
{
	return keyring_current(master_keys(n), key->name) == key;
}

struct master_key_info master_keys_describe(const struct node *n, uint64_t id)
{
	const struct master_key *master = keyring_find(master_keys(n), id);
	struct master_key_info info = {
		.name = master ? master->name : NULL,
		.is_current = master && !keyring_successor(master_keys(n), id),
	};
	master_key_id_format(id, info.id);
	return info;
}

const char *master_keys_error(const struct node *n)
{
	return n->keys->error;
}

bool master_keys_are_loading(const struct node *n)
{
	return n->options.platform.master_keys_load && !n->keys->was_loaded;
}

/* ---- rotation ---- */

int master_keys_rotation_request(struct node *n, const char *name, uint64_t id, struct node_why *why)
{
	char text[MASTER_KEY_ID_TEXT_SIZE];
	if (key_rotation_requested(node_facts(n), name) == id)
		return 0;
	const struct document *d = document_find(node_facts(n), DOCUMENT_KEY_ROTATION, name);
	struct js *value = js_object();
	js_set_text(value, "master_key", master_key_id_format(id, text));
	return document_put(n, DOCUMENT_KEY_ROTATION, name, value, d ? d->revision : 0, why);
}

static const struct master_key *successor(const struct node *n, uint64_t id)
{
	return key_rotation_successor(node_facts(n), master_keys(n), id);
}

struct outdated {
	const struct node *node;
	struct id_list volumes;
};

static bool outdated_add(void *ctx, const struct volume_info *v)
{
	struct outdated *o = ctx;
	if (successor(o->node, v->key.master_id))
		id_push(&o->volumes, &v->id);
	return true;
}

/* Replicas too: one that was a local volume still has the key from then, which the old master key must no longer open. */
static void pool_rotate(struct node *n, struct pool *pool)
{
	struct outdated o = {.node = n};
	char id[MASTER_KEY_ID_TEXT_SIZE];
	volume_walk_any(pool, outdated_add, &o);
	for (size_t i = 0; i < o.volumes.count; i++) {
		struct volume_info v;
		if (volume_get_any(pool, &o.volumes.ids[i], &v))
			continue;
		struct volume_key key = v.key;
		const struct master_key *next = successor(n, key.master_id);
		if (!next || keyring_rewrap(master_keys(n), next, &key) ||
		    volume_key_replace(pool, &v.id, &v.key, &key))
			continue;
		LOG_INFO("volume.key_stored", "the volume's data key was stored under this master key",
			 F_UUID("volume", &v.id), F_STR("volume_name", v.name),
			 F_STR("master_key_id", master_key_id_format(key.master_id, id)));
	}
	if (o.volumes.count)
		node_register_kick(n);
	free(o.volumes.ids);
}

static void volumes_rotate(struct node *n)
{
	const struct keyring *ring = master_keys(n);
	struct id_list pools = {0};
	struct node_pool *p;
	const struct replicated *v;
	struct node_why why;
	bool has_old_key = false;
	for (uint32_t i = 0; i < ring->count; i++)
		has_old_key |= successor(n, ring->keys[i].id) != NULL;
	const uint64_t stamp = hash_u64(n->signals->local_changes) + n->meta->revision;
	if (!has_old_key || stamp == n->keys->rotated_stamp)
		return;
	bool is_done = true;
	replicated_for_each (v, n) {
		if (v->mirror && successor(n, data_key_get(v)->key.master_id)) {
			replicated_poke(v);
			is_done = false;
		}
	}
	list_for_each (p, &n->pools->list, link)
		id_push(&pools, &p->id);
	for (size_t i = 0; i < pools.count; i++) {
		p = pool_by_id(n, &pools.ids[i]);
		if (!p || pool_enter(p, &why))
			continue;
		pool_rotate(n, p->pool);
		pool_leave(p, 0);
	}
	free(pools.ids);
	/* A pool that had an old key has counted a change, and so will one that opens. */
	n->keys->rotated_stamp = is_done ? stamp : 0;
}

void master_keys_rotate(struct node *n)
{
	volumes_rotate(n);
	target_secrets_rotate(n);
}

/* ---- loading ---- */

struct key_users {
	uint64_t master_id, count;
	uint64_t target_count; /* of those */
};

static void user_count(void *ctx, uint64_t master_id, const char *volume)
{
	struct key_users *users = ctx;
	users->count += master_id == users->master_id;
	users->target_count += master_id == users->master_id && target_key_user(volume);
}

static void removal_log(const struct node *n, const struct master_key *key)
{
	char id[MASTER_KEY_ID_TEXT_SIZE], message[200];
	struct key_users users = {.master_id = key->id};
	master_keys_use_walk(n, user_count, &users);
	master_key_id_format(key->id, id);
	if (!users.count) {
		LOG_INFO("master_key.removed", "a master key was removed", F_STR("name", key->name),
			 F_STR("master_key_id", id));
		return;
	}
	const uint64_t volumes = users.count - users.target_count,
		       count = u64_or(volumes, users.target_count);
	snprintf(message, sizeof(message),
		 "master key %s is gone from this node, but %llu %s%s it; put it back", id,
		 (unsigned long long)count, volumes ? "volume" : "backup target",
		 count == 1 ? " still uses" : "s still use");
	LOG_ERROR("master_key.lost", message, F_STR("name", key->name), F_STR("master_key_id", id),
		  F_U64("volume_count", volumes));
}

/* NULL: the ring has no key of that name. */
static const struct master_key *original_key(const struct node *n, const struct keyring *ring,
					     const char *name)
{
	for (uint32_t i = 0; i < KEYRING_KEYS_MAX && n->keys->original_ids[i]; i++) {
		const struct master_key *k = keyring_find(ring, n->keys->original_ids[i]);
		if (k && strcmp(k->name, name) == 0)
			return k;
	}
	return keyring_current(ring, name);
}

static void keys_take(struct node *n, const struct keyring *ring)
{
	char id[MASTER_KEY_ID_TEXT_SIZE];
	const struct replicated *v;
	for (const struct master_key *k = ring->keys; k < ring->keys + ring->count; k++)
		if (!keyring_find(master_keys(n), k->id))
			LOG_INFO("master_key.loaded", "a master key was loaded", F_STR("name", k->name),
				 F_STR("master_key_id", master_key_id_format(k->id, id)));
	const struct keyring *old = master_keys(n);
	for (const struct master_key *k = old->keys; k < old->keys + old->count; k++)
		if (!keyring_find(ring, k->id))
			removal_log(n, k);
	uint64_t original_ids[KEYRING_KEYS_MAX] = {0};
	uint32_t count = 0;
	for (const struct master_key *k = ring->keys; k < ring->keys + ring->count; k++)
		if (original_key(n, ring, k->name) == k)
			original_ids[count++] = k->id;
	memcpy(n->keys->original_ids, original_ids, sizeof(original_ids));
	engines_keyring_set(n->options.engines, ring);
	replicated_for_each (v, n) {
		if (!v->mirror)
			replicated_retry_now(v);
	}
	node_register_kick(n);
	node_volumes_changed(n);
}

static void load(struct node *n, bool is_urgent)
{
	const struct node_platform *platform = &n->options.platform;
	struct node_keys *keys = n->keys;
	struct keyring *ring = mem_zalloc(sizeof(*ring));
	char error[NODE_WORDS_SIZE] = "";
	fmutex_lock(&keys->lock);
	platform->master_keys_load(platform->ctx, is_urgent, ring, error);
	if (*error && strcmp(error, keys->error) != 0)
		LOG_ERROR("master_key.unreadable", error);
	memcpy(keys->error, error, sizeof(error));
	const struct keyring *old = master_keys(n);
	bool has_changed = ring->count != old->count;
	for (uint32_t i = 0; i < ring->count && !has_changed; i++)
		has_changed = ring->keys[i].id != old->keys[i].id ||
			      strcmp(ring->keys[i].name, old->keys[i].name) != 0;
	if (has_changed)
		keys_take(n, ring);
	explicit_bzero(ring, sizeof(*ring));
	free(ring);
	fmutex_unlock(&keys->lock);
}

void master_keys_reload(struct node *n)
{
	if (n->options.platform.master_keys_load)
		load(n, true);
}

/* Whether another running node has `key`, and does not have `rival` before it. */
static bool is_preferred_elsewhere(const struct node *n, uint64_t key, uint64_t rival)
{
	const struct fact_node *node;
	list_for_each (node, &node_facts(n)->nodes, link) {
		if (uuid_equal(&node->id, &n->id) || !node_is_alive(n, &node->id))
			continue;
		for (uint32_t i = 0; i < KEYRING_KEYS_MAX && node->master_key_ids[i] != rival; i++)
			if (node->master_key_ids[i] == key)
				return true;
	}
	return false;
}

/* Whether all running nodes have dropped the requested key, or put it behind one that is in use. A key that was only added ends nothing. */
static bool request_is_abandoned(const struct node *n, const char *name)
{
	const struct master_key *current = keyring_current(master_keys(n), name);
	uint64_t requested = key_rotation_requested(node_facts(n), name);
	if (!current || current->id == requested || is_preferred_elsewhere(n, requested, current->id))
		return false;
	struct key_users users = {.master_id = current->id};
	master_keys_use_walk(n, user_count, &users);
	return users.count || !keyring_find(master_keys(n), requested);
}

/* V21: otherwise a later edit that puts the key first again would start a rotation. Ends one at most; a failure is left to the next poll. */
static void abandoned_request_end(struct node *n)
{
	char name[POOL_NAME_MAX + 1];
	struct node_why why;
	document_for_each(d, node_facts(n), DOCUMENT_KEY_ROTATION)
	{
		if (!node_meta_is_usable(n) || !request_is_abandoned(n, d->name))
			continue;
		snprintf(name, sizeof(name), "%s", d->name);
		if (document_put(n, DOCUMENT_KEY_ROTATION, name, NULL, d->revision, &why) == 0)
			LOG_INFO("master_key.rotation_ended",
				 "the key of the last rotation is no longer current on any running node",
				 F_STR("name", name));
		return;
	}
}

static void poll_main(void *arg)
{
	struct node *n = arg;
	while (!node_is_stopping(n)) {
		load(n, false);
		n->keys->was_loaded = true;
		waitq_wake_all(&n->keys->changed);
		abandoned_request_end(n);
		master_keys_rotate(n);
		if (!node_is_stopping(n))
			waitq_wait_until(&n->keys->changed, rt_now_ns(n->options.rt) + POLL_NS);
	}
	group_done(&n->keepers);
}

void master_keys_init(struct node *n)
{
	n->keys = mem_zalloc(sizeof(*n->keys));
	fmutex_init(&n->keys->lock);
	waitq_init(&n->keys->changed);
	list_init(&n->keys->creations);
}

void master_keys_start(struct node *n)
{
	uint64_t deadline_ns = rt_now_ns(n->options.rt) + START_WAIT_NS;
	if (!n->options.platform.master_keys_load)
		return;
	group_add(&n->keepers, 1);
	fiber_spawn_big(n->options.rt, "master-keys", poll_main, n);
	while (!n->keys->was_loaded && waitq_wait_until(&n->keys->changed, deadline_ns))
		continue;
}

void master_keys_stop(struct node *n)
{
	waitq_wake_all(&n->keys->changed);
}

void master_keys_free(struct node *n)
{
	free(n->keys);
}

/* ---- volumes ---- */

static uint32_t name_count(const struct keyring *ring, const char *name)
{
	uint32_t count = 0;
	for (const struct master_key *k = ring->keys; k < ring->keys + ring->count; k++)
		count += strcmp(k->name, name) == 0;
	return count;
}

/* V21: a key that was only added may be taken out again, so new volumes stay with the one in use until a rotation is requested. */
const struct master_key *master_keys_in_use(const struct node *n, const char *name)
{
	const struct keyring *ring = master_keys(n);
	const uint32_t count = name_count(ring, name);
	for (const struct master_key *k = ring->keys; count > 1 && k < ring->keys + ring->count; k++) {
		struct key_users users = {.master_id = k->id};
		if (strcmp(k->name, name) != 0)
			continue;
		if (k->id == key_rotation_requested(node_facts(n), name))
			return k;
		master_keys_use_walk(n, user_count, &users);
		if (users.count)
			return k;
	}
	return original_key(n, ring, name);
}

bool master_keys_is_undecided(const struct node *n, uint64_t id)
{
	const struct master_key *k = keyring_find(master_keys(n), id);
	return k && name_count(master_keys(n), k->name) > 1 &&
	       key_rotation_requested(node_facts(n), k->name) != id;
}

void master_keys_creation_begin(struct node *n, struct key_creation *creation, const struct volume_spec *spec)
{
	creation->spec = spec;
	list_add_tail(&n->keys->creations, &creation->link);
}

void master_keys_creation_end(struct key_creation *creation)
{
	list_del(&creation->link);
}

int master_keys_data_key_create(struct node *n, const char *name, struct volume_key *out,
				struct node_why *why)
{
	bool is_default = !*name || strcmp(name, MASTER_KEY_DEFAULT_NAME) == 0;
	name = is_default ? MASTER_KEY_DEFAULT_NAME : name;
	if (!keyring_current(master_keys(n), name))
		master_keys_reload(n);
	const struct master_key *master = master_keys_in_use(n, name);
	if (master) {
		*out = volume_key_generate(n->options.rt, master);
		return 0;
	}
	why_set(why, OXE_NOKEY, "cannot encrypt the volume: node %s has no master key named \"%s\"%s%s",
		n->name, name, *n->keys->error ? ": " : "", n->keys->error);
	if (is_default && *n->keys->error)
		why_hint(why, "correct that, then try again; 'oxbow key list' shows the keys");
	else if (is_default)
		why_hint(why, "start oxbowd with --master-key-file FILE; 'oxbow key list' shows the keys");
	else
		why_hint(why, "key files and commands supply only the key named \"default\". Another name "
			      "needs a Secret in Oxbow's "
			      "namespace with the label oxbow.storage/master-key, and oxbowd "
			      "--master-key-secrets (Helm: encryption.enabled)");
	return OXE_NOKEY;
}

bool node_volume_lacks_key(const struct node *n, const struct node_volume *v)
{
	const struct facts *facts = &n->meta->facts;
	if (!volume_key_is_set(&v->info.key))
		return false;
	/* V18: a running engine's key is the right one. A node that is cut off from the metastore may not have seen it stored. */
	const struct replicated *served =
		v->is_mirrored && v->mirror.is_here ? replicated_find(n, &v->info.id) : NULL;
	if (served && served->mirror && keyring_can_unwrap(master_keys(n), &data_key_get(served)->key))
		return false;
	const struct node_pool *own = v->is_mirrored ? NULL : pool_by_id(n, &v->pool_id);
	if (v->is_mirrored ? v->mirror.is_here : own && pool_is_open(own))
		return !keyring_can_unwrap(master_keys(n), &v->info.key);
	const struct fact_pool *pool = v->is_mirrored ? NULL : facts_pool(facts, &v->pool_id);
	return fact_node_lacks_key(facts_node(facts, pool ? &pool->node_id : &v->mirror.home_id),
				   &v->info.key);
}

bool master_keys_move_obstacle(const struct node *n, const struct uuid *volume_id,
			       char text[MOVE_OBSTACLE_SIZE])
{
	char id[MASTER_KEY_ID_TEXT_SIZE];
	const struct facts *facts = node_facts(n);
	const struct fact_volume *f = facts ? facts_volume(facts, volume_id) : NULL;
	const struct fact_node *node;
	bool has_other_replica = false, has_other_holder = false;
	text[0] = '\0';
	if (!f || !volume_key_is_set(&f->key) || fact_node_lacks_key(facts_node(facts, &f->home_id), &f->key))
		return false;
	for (uint32_t i = 0; i < f->placed_count; i++) {
		const struct fact_pool *pool = facts_pool(facts, &f->placed[i]);
		if (!pool || uuid_equal(&pool->node_id, &f->home_id))
			continue;
		if (!fact_node_lacks_key(facts_node(facts, &pool->node_id), &f->key))
			return false;
		has_other_replica = true;
	}
	if (!has_other_replica)
		return false;
	/* After a failure, though not for maintenance, a node without a replica takes over too (replicated/parts/data_key.h). */
	list_for_each (node, &facts->nodes, link)
		has_other_holder |=
			!uuid_equal(&node->id, &f->home_id) && fact_node_has_key(node, f->key.master_id);
	snprintf(text, MOVE_OBSTACLE_SIZE, "its primary cannot %s has master key %s",
		 has_other_holder ? "move to a replica, because no other node with a replica"
				  : "move or fail over, because no other node",
		 master_key_id_format(f->key.master_id, id));
	return true;
}

struct use_walk {
	const struct facts *facts;
	master_key_use_fn *fn;
	void *ctx;
};

static bool local_use_pass(void *ctx, const struct volume_info *v)
{
	const struct use_walk *w = ctx;
	if (volume_key_is_set(&v->key) && !facts_volume(w->facts, &v->id))
		w->fn(w->ctx, v->key.master_id, v->name);
	return true;
}

void master_keys_use_walk(const struct node *n, master_key_use_fn *fn, void *ctx)
{
	struct use_walk w = {&n->meta->facts, fn, ctx};
	const struct fact_volume *f;
	const struct fact_local *local;
	const struct node_pool *p;
	list_for_each (f, &w.facts->volumes, link)
		if (volume_key_is_set(&f->key) && f->state != FACT_DELETING)
			fn(ctx, f->key.master_id, f->name);
	list_for_each (p, &n->pools->list, link)
		if (pool_is_open(p))
			volume_walk(p->pool, local_use_pass, &w);
	list_for_each (local, &w.facts->locals, link) {
		p = pool_by_id(n, &local->pool_id);
		if (local->master_key_id && !(p && pool_is_open(p)) &&
		    !facts_volume(w.facts, &local->volume_id))
			fn(ctx, local->master_key_id, local->name);
	}
	document_for_each(d, w.facts, DOCUMENT_TARGET)
	{
		char name[FACT_KEY_SIZE];
		snprintf(name, sizeof(name), TARGET_KEY_USER_PREFIX "%s", d->name);
		if (target_secrets_key_id(d->value))
			fn(ctx, target_secrets_key_id(d->value), name);
	}
	document_for_each(d, w.facts, DOCUMENT_CHANNEL)
	{
		char name[FACT_KEY_SIZE];
		snprintf(name, sizeof(name), TARGET_KEY_USER_PREFIX "channel/%s", d->name);
		if (target_secrets_key_id(d->value))
			fn(ctx, target_secrets_key_id(d->value), name);
	}
}

struct unlisted_walk {
	const struct node_pool *pool;
	master_key_use_fn *fn;
	void *ctx;
};

static bool unlisted_pass(void *ctx, const struct volume_info *v)
{
	const struct unlisted_walk *w = ctx;
	const struct facts *facts = &w->pool->node->meta->facts;
	const struct fact_local *entry = facts_local(facts, &w->pool->id, &v->id);
	if (volume_key_is_set(&v->key) && !entry && !facts_volume(facts, &v->id))
		w->fn(w->ctx, v->key.master_id, v->name);
	return true;
}

bool master_keys_has_primary(const struct node *n, uint64_t master_id)
{
	const struct replicated *v;
	replicated_for_each (v, n) {
		const struct fact_volume *f = facts_volume(&n->meta->facts, &v->id);
		if (v->mirror && f && f->key.master_id == master_id)
			return true;
	}
	return false;
}

void master_keys_unlisted_walk(const struct node *n, bool includes_pools, master_key_use_fn *fn, void *ctx)
{
	const struct key_creation *creation;
	const struct node_pool *p;
	const struct replicated *v;
	replicated_for_each (v, n) {
		const uint64_t master_id = replicated_key_left_behind(v);
		if (master_id)
			fn(ctx, master_id, v->name);
	}
	list_for_each (creation, &n->keys->creations, link) {
		const struct volume_spec *spec = creation->spec;
		struct volume_info info;
		bool is_stored = facts_volume(&n->meta->facts, &spec->id) != NULL;
		list_for_each (p, &n->pools->list, link)
			is_stored |= pool_is_open(p) && volume_get(p->pool, &spec->id, &info) == 0;
		if (volume_key_is_set(&spec->key) && !is_stored)
			fn(ctx, spec->key.master_id, spec->name);
	}
	list_for_each (p, &n->pools->list, link)
		if (includes_pools && pool_is_open(p))
			volume_walk(p->pool, unlisted_pass, &(struct unlisted_walk){p, fn, ctx});
}
