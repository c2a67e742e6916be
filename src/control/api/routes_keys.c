/* routes_keys.c: see routes_keys.h. */
#include "control/api/routes_keys.h"

#include "control/record/record.h"

#define VOLUMES_NAMED_MAX 10u
#define KEYS_SHOWN_MAX	  256u
#define LOOK_NS		  (100 * NS_PER_MS)

/* ---- volumes ---- */

/* Release 0.1.0 ignores such a volume, so as the leader it would neither fail it over nor replace its replicas. */
static int versions_check(const struct node *n, struct node_why *why)
{
	const struct fact_node *node;
	if (!node_facts(n))
		return 0;
	list_for_each (node, &node_facts(n)->nodes, link) {
		if (node->enforces_leases || uuid_equal(&node->id, node_id(n)))
			continue;
		why_set(why, OXE_UNSUPPORTED,
			"node %s runs Oxbow 0.1.0, which cannot manage encrypted volumes", node->name);
		why_hint(why, "upgrade that node first, or remove it; see 'oxbow node list'");
		return OXE_UNSUPPORTED;
	}
	return 0;
}

int encryption_take(struct call *c, const char *inherited, bool is_replicated, struct volume_spec *spec)
{
	const char *name = arg_is_set(c, "master_key") ? arg_text(c, "master_key") : inherited;
	bool encrypts = arg_is_set(c, "encrypted") ? arg_bool(c, "encrypted") : *name != '\0';
	if (!encrypts && arg_is_set(c, "master_key"))
		return why_set(&c->why, OXE_INVAL, "a volume that is not encrypted takes no master key");
	if (!encrypts)
		return 0;
	int err = is_replicated ? versions_check(c->api->node, &c->why) : 0;
	if (!err)
		err = master_keys_data_key_create(c->api->node, name, &spec->key, &c->why);
	if (err == OXE_NOKEY && name == inherited && *inherited)
		why_hint(&c->why,
			 "the backup is of an encrypted volume; choose a key from 'oxbow key list' with "
			 "--master-key NAME, or restore it unencrypted with --no-encrypt");
	return err;
}

void encryption_show(const struct node *n, const struct node_volume *v, struct js *volume)
{
	bool is_encrypted = volume_key_is_set(&v->info.key);
	struct js *o = is_encrypted ? js_object() : js_null();
	if (is_encrypted) {
		struct master_key_info master = master_keys_describe(n, v->info.key.master_id);
		js_set_text(o, "cipher", VOLUME_CIPHER_NAME);
		js_set_text(o, "master_key", master.name);
		js_set_text(o, "master_key_id", master.id);
		js_set_bool(o, "is_key_missing", node_volume_lacks_key(n, v));
	}
	js_set_bool(volume, "encrypted", is_encrypted);
	js_set(volume, "encryption", o);
}

/* ---- master keys ---- */

struct key_use {
	uint64_t id, volume_count;
	struct js *volumes;
};

struct key_uses {
	const struct node *node;
	size_t count;
	uint64_t pending_count;
	struct key_use keys[KEYS_SHOWN_MAX];
};

static struct key_use *use_of(struct key_uses *uses, uint64_t id)
{
	for (size_t i = 0; i < uses->count; i++)
		if (uses->keys[i].id == id)
			return &uses->keys[i];
	if (uses->count == KEYS_SHOWN_MAX)
		return NULL;
	uses->keys[uses->count] = (struct key_use){.id = id, .volumes = js_array()};
	return &uses->keys[uses->count++];
}

static void use_count(void *ctx, uint64_t master_id, const char *volume)
{
	struct key_uses *uses = ctx;
	struct key_use *use = use_of(uses, master_id);
	uses->pending_count += !master_keys_describe(uses->node, master_id).is_current;
	if (use && use->volume_count++ < VOLUMES_NAMED_MAX)
		js_push_text(use->volumes, volume);
}

static struct js *key_show(const struct node *n, const struct key_use *use)
{
	struct master_key_info master = master_keys_describe(n, use->id);
	struct js *o = js_object(), *having = js_array(), *lacking = js_array();
	const struct fact_node *node;
	list_for_each (node, &node_facts(n)->nodes, link) {
		bool has_it = uuid_equal(&node->id, node_id(n)) ? master.name != NULL
								: fact_node_has_key(node, use->id);
		js_push_text(has_it ? having : lacking, node->name);
	}
	js_set_text(o, "id", master.id);
	js_set_text(o, "name", master.name);
	js_set_text(o, "state", !master.name ? "missing" : master.is_current ? "current" : "previous");
	js_set_u64(o, "volume_count", use->volume_count);
	js_set(o, "volumes", use->volumes);
	js_set(o, "nodes", having);
	js_set(o, "missing_on", lacking);
	return o;
}

int master_keys_get(struct call *c)
{
	const struct node *n = c->api->node;
	const struct fact_node *node;
	if (!node_facts(n))
		return node_meta_away(c->api->node, &c->why);
	struct key_uses *uses = mem_zalloc(sizeof(*uses));
	struct js *keys = js_array();
	const struct keyring *ring = master_keys(n);
	uses->node = n;
	for (uint32_t i = 0; i < ring->count; i++)
		use_of(uses, ring->keys[i].id);
	master_keys_use_walk(n, use_count, uses);
	list_for_each (node, &node_facts(n)->nodes, link)
		for (uint32_t i = 0; i < KEYRING_KEYS_MAX && node->master_key_ids[i]; i++)
			if (!uuid_equal(&node->id, node_id(n)))
				use_of(uses, node->master_key_ids[i]);
	for (size_t i = 0; i < uses->count; i++)
		js_push(keys, key_show(n, &uses->keys[i]));
	result_list(c, "keys", keys);
	js_set_u64(c->result, "pending_volume_count", uses->pending_count);
	js_set_text(c->result, "error", *master_keys_error(n) ? master_keys_error(n) : NULL);
	free(uses);
	return 0;
}

static bool closed_pool_find(void *why, const struct node_pool_info *pool)
{
	if (pool->state == NODE_POOL_OPEN)
		return true;
	why_set(why, OXE_BUSY, "pool \"%s\" is not open, and its volumes may still need a previous key",
		pool->name);
	why_hint(why, "keep all keys until it opens; see 'oxbow pool show %s'", pool->name);
	return false;
}

int master_keys_rotate_post(struct call *c)
{
	struct node *n = c->api->node;
	uint64_t deadline_ns = arg_deadline_ns(c), pending = 0;
	master_keys_reload(n);
	if (*master_keys_error(n))
		return why_set(&c->why, OXE_NOKEY, "%s", master_keys_error(n));
	/* An old key may be destroyed on the strength of this answer, so it must neither miss volumes nor come from stale records. */
	node_pool_walk(n, closed_pool_find, &c->why);
	if (*c->why.message)
		return OXE_BUSY;
	node_facts_catch_up(n);
	for (;;) {
		int err = node_meta_is_usable(n) ? master_keys_get(c) : node_meta_away(n, &c->why);
		if (err || !js_u64(js_get(c->result, "pending_volume_count"), &pending) || !pending ||
		    rt_now_ns(node_rt(n)) >= deadline_ns || node_is_stopping(n))
			return err;
		js_free(c->result);
		c->result = NULL;
		fiber_sleep(LOOK_NS);
	}
}
