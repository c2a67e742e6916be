/* routes_keys.c: see routes_keys.h. */
#include "control/api/routes_keys.h"

#include "base/text.h"
#include "control/api/health/survey.h"
#include "control/api/routes_restore.h"
#include "control/record/record.h"
#include "control/volume/target_secrets.h"

#define VOLUMES_NAMED_MAX 10u
#define KEYS_SHOWN_MAX	  256u
#define LOOK_NS		  (250 * NS_PER_MS)

/* ---- volumes ---- */

int encryption_take(struct call *c, const char *inherited, struct volume_spec *spec)
{
	const char *name = arg_is_set(c, "master_key") ? arg_text(c, "master_key") : inherited;
	bool encrypts = arg_is_set(c, "encrypted") ? arg_bool(c, "encrypted") : *name != '\0';
	if (!encrypts && arg_is_set(c, "master_key"))
		return why_set(&c->why, OXE_INVAL, "a volume that is not encrypted takes no master key");
	if (!encrypts)
		return 0;
	int err = master_keys_data_key_create(c->api->node, name, &spec->key, &c->why);
	if (err == OXE_NOKEY && name == inherited && *inherited) {
		c->why.reason = "BackupNeedsMasterKey";
		why_hint(&c->why, "the backup is of an encrypted volume; give each node a master key (oxbowd "
				  "--master-key-file), or repeat "
				  "'oxbow backup restore' with --master-key NAME from 'oxbow key list', or "
				  "with --no-encrypt");
	}
	return err;
}

void encryption_warn(struct call *c, const struct node_volume *v)
{
	if (!master_keys_is_undecided(c->api->node, v->info.key.master_id))
		return;
	const struct master_key_info master = master_keys_describe(c->api->node, v->info.key.master_id);
	result_warn(c,
		    "volume %s uses master key %s, one of several named \"%s\". Keep that key "
		    "until 'oxbow key rotate' says that it can be removed",
		    v->info.name, master.id, master.name);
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

/* ---- what one node reports ---- */

struct pool_check {
	const struct node *node;
	struct js *report;
};

/* The keys of volumes that cannot be seen are not counted, and not rotated. */
static bool hidden_volumes_find(void *ctx, const struct node_pool_info *pool)
{
	struct pool_check *check = ctx;
	struct node_condition orphans;
	bool is_open = pool->state == NODE_POOL_OPEN;
	struct node_pool *p = pool_by_id(check->node, &pool->id);
	if (is_open && !(p && pool_is_open(p) && orphans_condition(p, &orphans)))
		return true;
	js_set_text(check->report, is_open ? "pool_with_orphans" : "closed_pool", pool->name);
	return false;
}

static void unlisted_add(void *ctx, uint64_t master_id, const char *volume)
{
	char id[MASTER_KEY_ID_TEXT_SIZE];
	const struct pool_check *check = ctx;
	struct js *list = js_get(check->report, "unlisted_volumes");
	if (master_keys_describe(check->node, master_id).is_current || js_length(list) == VOLUMES_NAMED_MAX)
		return;
	struct js *o = js_object();
	js_set_text(o, "id", master_key_id_format(master_id, id));
	js_set_text(o, "volume", volume);
	js_push(list, o);
}

struct js *master_keys_report(const struct node *n)
{
	char id[MASTER_KEY_ID_TEXT_SIZE];
	const struct keyring *ring = master_keys(n);
	struct js *report = js_object(), *keys = js_array();
	bool has_previous_key = false;
	for (const struct master_key *k = ring->keys; k < ring->keys + ring->count; k++) {
		struct js *key = js_object();
		has_previous_key |= !master_keys_is_first(n, k);
		js_set_text(key, "id", master_key_id_format(k->id, id));
		js_set_text(key, "name", k->name);
		js_set_bool(key, "is_current", master_keys_is_first(n, k));
		js_set_bool(key, "is_in_use",
			    master_keys_in_use(n, k->name) == k || master_keys_has_primary(n, k->id));
		js_push(keys, key);
	}
	js_set(report, "keys", keys);
	js_set_text(report, "error", master_keys_error(n));
	js_set_bool(report, "is_loading", master_keys_are_loading(n));
	js_set(report, "unlisted_volumes", js_array());
	master_keys_unlisted_walk(n, has_previous_key, unlisted_add, &(struct pool_check){n, report});
	node_pool_walk(n, hidden_volumes_find, &(struct pool_check){n, report});
	return report;
}

/* ---- the keys of the cluster ---- */

/* In the order of the list. Where nodes differ, the earliest counts. */
enum key_state { KEY_CONFLICTING, KEY_CURRENT, KEY_PREVIOUS, KEY_MISSING };

struct key_use {
	uint64_t id, volume_count;
	const char *name; /* NULL: no node that answered has it */
	enum key_state state;
	struct js *volumes, *targets;
};

struct key_holder {
	const struct fact_node *node;
	const struct js *report; /* NULL: it did not answer */
};

/* Good until the next suspension. */
struct cluster_keys {
	const struct node *node;
	struct survey survey;
	struct js *own_report;
	struct key_holder *holders; /* every node, by name */
	size_t holder_count, count;
	uint64_t pending_count, pending_target_count;
	bool has_late_node;   /* that would still give a new volume a key that is not its first */
	bool has_all_records; /* else a key may have users that were not counted */
	struct key_use keys[KEYS_SHOWN_MAX];
};

static struct key_use *use_of(struct cluster_keys *all, uint64_t id)
{
	for (size_t i = 0; i < all->count; i++)
		if (all->keys[i].id == id)
			return &all->keys[i];
	if (!id || all->count == KEYS_SHOWN_MAX)
		return NULL;
	all->keys[all->count] = (struct key_use){
		.id = id, .state = KEY_MISSING, .volumes = js_array(), .targets = js_array()};
	return &all->keys[all->count++];
}

static void use_count(void *ctx, uint64_t master_id, const char *volume)
{
	struct cluster_keys *all = ctx;
	struct key_use *use = use_of(all, master_id);
	const char *target = target_key_user(volume);
	*(target ? &all->pending_target_count : &all->pending_count) += !use || use->state != KEY_CURRENT;
	if (use && target)
		js_push_text(use->targets, target);
	else if (use && use->volume_count++ < VOLUMES_NAMED_MAX)
		js_push_text(use->volumes, volume);
}

static uint64_t reported_id(const struct js *key)
{
	return master_key_id_parse(document_text(key, "id"));
}

/* 0: the node reported no key of that name. */
static uint64_t current_id(const struct key_holder *h, const char *name)
{
	const struct js *keys = js_get(h->report, "keys");
	for (size_t i = 0; i < js_length(keys); i++)
		if (document_is(js_at(keys, i), "name", name) &&
		    js_true(js_get(js_at(keys, i), "is_current")))
			return reported_id(js_at(keys, i));
	return 0;
}

static bool holder_has(const struct key_holder *h, uint64_t id)
{
	const struct js *keys = js_get(h->report, "keys");
	for (size_t i = 0; i < js_length(keys); i++)
		if (reported_id(js_at(keys, i)) == id)
			return true;
	return !h->report && fact_node_has_key(h->node, id);
}

static void reported_key_add(struct cluster_keys *all, const struct js *key)
{
	const char *name = document_text(key, "name");
	struct key_use *use = use_of(all, reported_id(key));
	if (!use)
		return;
	enum key_state state = js_true(js_get(key, "is_current")) ? KEY_CURRENT : KEY_PREVIOUS;
	all->has_late_node |= state == KEY_PREVIOUS && js_true(js_get(key, "is_in_use"));
	for (size_t i = 0; i < all->holder_count && state == KEY_CURRENT; i++) {
		uint64_t theirs = current_id(&all->holders[i], name);
		if (theirs && theirs != use->id)
			state = KEY_CONFLICTING;
	}
	if (state < use->state) {
		use->state = state;
		use->name = name;
	}
}

static int by_node_name(const void *a, const void *b)
{
	const struct key_holder *x = a, *y = b;
	return strcmp(x->node->name, y->node->name);
}

static int by_name_and_state(const void *a, const void *b)
{
	const struct key_use *x = a, *y = b;
	int order = x->name && y->name ? strcmp(x->name, y->name) : 0;
	if (!order)
		order = (int)x->state - (int)y->state;
	return order ? order : (x->id > y->id) - (x->id < y->id);
}

static void cluster_keys_free(struct cluster_keys *all)
{
	for (size_t i = 0; i < all->count; i++) {
		js_free(all->keys[i].volumes);
		js_free(all->keys[i].targets);
	}
	survey_free(&all->survey);
	js_free(all->own_report);
	free(all->holders);
	free(all);
}

/* Asks every node, so that the result does not depend on which one is asked. NULL: the metastore has not been read. Suspends. */
static struct cluster_keys *cluster_keys_gather(struct api *api)
{
	struct node *n = api->node;
	const struct fact_node *node;
	struct cluster_keys *all = mem_zalloc(sizeof(*all));
	all->node = n;
	all->survey = survey_new(api);
	survey_limit(&all->survey, SURVEY_PROMPT_NS);
	survey_include_all(&all->survey);
	survey_ask(&all->survey, REPORT_NO_VOLUMES);
	/* An old key may be destroyed on the strength of the result. What a node did not report as unlisted is in the records by now. */
	all->has_all_records = node_facts_are_current(n);
	if (!node_facts(n)) {
		cluster_keys_free(all);
		return NULL;
	}
	all->own_report = master_keys_report(n);
	size_t most = 1;
	list_for_each (node, &node_facts(n)->nodes, link)
		most++;
	all->holders = mem_alloc(most * sizeof(*all->holders));
	list_for_each (node, &node_facts(n)->nodes, link) {
		bool is_this = uuid_equal(&node->id, node_id(n));
		const struct js *report =
			is_this ? all->own_report
				: js_get(elsewhere_answer(all->survey.nodes, &node->id), "master_keys");
		if (js_true(js_get(report, "is_loading")))
			report = NULL;
		all->holders[all->holder_count++] = (struct key_holder){node, report};
	}
	qsort(all->holders, all->holder_count, sizeof(*all->holders), by_node_name);
	for (const struct key_holder *h = all->holders; h < all->holders + all->holder_count; h++) {
		const struct js *keys = js_get(h->report, "keys");
		for (size_t i = 0; i < js_length(keys); i++)
			reported_key_add(all, js_at(keys, i));
		for (uint32_t i = 0; !h->report && i < KEYRING_KEYS_MAX; i++)
			use_of(all, h->node->master_key_ids[i]);
	}
	/* In this order, a volume that a pool stores between the two is counted twice instead of not at all. */
	master_keys_unlisted_walk(n, false, use_count, all);
	master_keys_use_walk(n, use_count, all);
	for (const struct key_holder *h = all->holders; h < all->holders + all->holder_count; h++) {
		const struct js *unlisted = js_get(h->report, "unlisted_volumes");
		for (size_t i = 0; h->report != all->own_report && i < js_length(unlisted); i++)
			use_count(all, reported_id(js_at(unlisted, i)),
				  document_text(js_at(unlisted, i), "volume"));
	}
	qsort(all->keys, all->count, sizeof(*all->keys), by_name_and_state);
	return all;
}

static struct js *key_show(const struct cluster_keys *all, const struct key_use *use)
{
	static const char *const states[] = {"conflicting", "current", "previous", "missing"};
	char id[MASTER_KEY_ID_TEXT_SIZE];
	struct js *o = js_object(), *having = js_array(), *lacking = js_array();
	for (const struct key_holder *h = all->holders; h < all->holders + all->holder_count; h++)
		js_push_text(holder_has(h, use->id) ? having : lacking, h->node->name);
	js_set_text(o, "id", master_key_id_format(use->id, id));
	js_set_text(o, "name", use->name);
	js_set_text(o, "state", states[use->state]);
	js_set_u64(o, "volume_count", use->volume_count);
	js_set_also(o, "volumes", use->volumes);
	js_set_also(o, "targets", use->targets);
	js_set(o, "nodes", having);
	js_set(o, "missing_on", lacking);
	return o;
}

/* Adds nothing if every running node has answered, and they agree. */
static void disagreement_describe(const struct cluster_keys *all, struct text *out)
{
	char id[MASTER_KEY_ID_TEXT_SIZE];
	const struct key_holder *end = all->holders + all->holder_count;
	const char *name = NULL;
	for (const struct key_use *use = all->keys; use < all->keys + all->count; use++) {
		if (use->state != KEY_CONFLICTING || (name && strcmp(name, use->name) != 0))
			continue;
		if (!name)
			text_printf(out, "nodes disagree about the current master key \"%s\"", use->name);
		text_printf(out, "%s %s on", name ? ";" : ":", master_key_id_format(use->id, id));
		name = use->name;
		size_t named = 0;
		for (const struct key_holder *h = all->holders; h < end; h++)
			if (current_id(h, name) == use->id)
				text_printf(out, "%s %s", named++ ? "," : "", h->node->name);
	}
	for (const struct key_holder *h = all->holders; h < end && !out->len_bytes; h++)
		if (!h->report && node_is_alive(all->node, &h->node->id))
			text_printf(out, "node %s is running, but has not said which master keys it has",
				    h->node->name);
}

static struct js *cluster_keys_show(const struct cluster_keys *all)
{
	struct js *o = js_object(), *keys = js_array(), *silent = js_array();
	struct text disagreement = {0};
	const char *error = master_keys_error(all->node);
	for (size_t i = 0; i < all->count; i++)
		js_push(keys, key_show(all, &all->keys[i]));
	for (size_t i = 0; i < all->holder_count; i++)
		if (!all->holders[i].report)
			js_push_text(silent, all->holders[i].node->name);
	disagreement_describe(all, &disagreement);
	js_set(o, "keys", keys);
	js_set_u64(o, "pending_volume_count", all->pending_count);
	js_set_text(o, "disagreement", disagreement.len_bytes ? text_get(&disagreement) : NULL);
	js_set_bool(o, "is_complete",
		    all->has_all_records && !all->pending_count && !all->pending_target_count &&
			    !all->has_late_node && !disagreement.len_bytes);
	js_set(o, "silent_nodes", silent);
	js_set_text(o, "error", *error ? error : NULL);
	text_free(&disagreement);
	return o;
}

int master_keys_get(struct call *c)
{
	if (master_keys_are_loading(c->api->node)) {
		why_set(&c->why, OXE_NOTREADY,
			"oxbowd has just started, and is still reading its master keys");
		why_hint(&c->why, "try again in a few seconds");
		return OXE_NOTREADY;
	}
	struct cluster_keys *all = cluster_keys_gather(c->api);
	if (!all)
		return node_meta_away(c->api->node, &c->why);
	c->result = cluster_keys_show(all);
	cluster_keys_free(all);
	return 0;
}

/* ---- rotation ---- */

static int report_check(const char *node, const struct js *report, struct node_why *why)
{
	const char *closed = document_text(report, "closed_pool"),
		   *orphaned = document_text(report, "pool_with_orphans");
	if (*document_text(report, "error"))
		return why_set(why, OXE_NOKEY, "node %s: %s", node, document_text(report, "error"));
	if (*closed) {
		why_set(why, OXE_BUSY,
			"pool \"%s\" of node %s is not open, and its volumes may still need a previous key",
			closed, node);
		why_hint(why, "keep all keys until it opens; see 'oxbow pool show %s' on that node", closed);
		return OXE_BUSY;
	}
	if (*orphaned) {
		why_set(why, OXE_BUSY,
			"pool \"%s\" of node %s has orphaned replicas, which may still need a previous key",
			orphaned, node);
		why_hint(why, "keep all keys until they are recovered; see 'oxbow cluster rebuild-meta'");
		return OXE_BUSY;
	}
	return 0;
}

/* V21: nothing is asked for while the nodes disagree, so that the edit of a rotation that was refused can be undone. */
static int rotation_request(struct node *n, const struct js *keys, struct node_why *why)
{
	int err = 0;
	for (size_t i = 0; !err && i < js_length(keys); i++) {
		const struct js *key = js_at(keys, i);
		const char *name = document_text(key, "name");
		if (document_is(key, "state", "current") && pool_name_check(name) == 0)
			err = master_keys_rotation_request(n, name, reported_id(key), why);
	}
	if (!err)
		master_keys_rotate(n);
	return err;
}

/* Clears is_complete in a rotation's result, unless this target's secrets are under a current key. */
static void stored_target_check(void *result, const struct meta_entry *stored)
{
	char ignored[100];
	struct js *record;
	if (js_parse(stored->value, stored->value_len_bytes, &record, ignored, sizeof(ignored)))
		return; /* no key opens it */
	const uint64_t id = target_secrets_key_id(record);
	js_free(record);
	const struct js *keys = js_get(result, "keys");
	bool is_rotated = !id;
	for (size_t i = 0; i < js_length(keys); i++)
		is_rotated |=
			reported_id(js_at(keys, i)) == id && document_is(js_at(keys, i), "state", "current");
	if (!is_rotated)
		js_set_bool(result, "is_complete", false);
}

int master_keys_rotate_post(struct call *c)
{
	struct node *n = c->api->node;
	uint64_t deadline_ns = arg_deadline_ns(c);
	master_keys_reload(n);
	for (bool is_requested = false;;) {
		struct cluster_keys *all = node_meta_is_usable(n) ? cluster_keys_gather(c->api) : NULL;
		if (!all)
			return node_meta_away(n, &c->why);
		char name[NODE_NAME_SIZE];
		int err = report_check(node_call(n, node_id(n), name), all->own_report, &c->why);
		for (size_t i = 0; i < all->holder_count && !err; i++)
			err = report_check(all->holders[i].node->name, all->holders[i].report, &c->why);
		c->result = err ? NULL : cluster_keys_show(all);
		cluster_keys_free(all);
		if (!err && !is_requested && !js_text(js_get(c->result, "disagreement"))) {
			err = rotation_request(n, js_get(c->result, "keys"), &c->why);
			js_free(c->result);
			c->result = NULL;
			is_requested = !err;
			if (!err)
				continue;
		}
		if (!err && js_true(js_get(c->result, "is_complete"))) {
			/* A node notices a restore only after a moment, and no replica has a copy of a target's secrets. */
			char prefix[FACT_KEY_SIZE], channels[FACT_KEY_SIZE];
			document_key(channels, DOCUMENT_CHANNEL, "");
			document_key(prefix, DOCUMENT_TARGET, "");
			if (node_meta_walk(n, prefix, 0, stored_target_check, c->result) ||
			    node_meta_walk(n, channels, 0, stored_target_check, c->result))
				err = node_meta_away(n, &c->why);
			is_requested = false; /* a restore may have undone the request too */
		}
		if (err || js_true(js_get(c->result, "is_complete")) ||
		    rt_now_ns(node_rt(n)) >= deadline_ns || node_is_stopping(n))
			return err;
		js_free(c->result);
		c->result = NULL;
		fiber_sleep(LOOK_NS);
	}
}
