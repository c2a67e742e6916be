/* data_key.c: see data_key.h. */
#include "control/volume/replicated/parts/data_key.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "control/peer/primary_fitness.h"
#include "control/record/document.h"
#include "control/record/key_record.h"
#include "data/export/engine_encryption.h"
#include "data/replica/call.h"

struct data_key {
	struct kept_key kept;
	uint64_t replaced_master_id;
	bool needs_new_engine; /* the engine has another key, and was stopped before it served */
	bool has_no_replicas;
};

struct data_key *data_key_new()
{
	return mem_zalloc(sizeof(struct data_key));
}

static int kept_key_decode(const struct keepsake *kept, struct kept_key *out)
{
	struct js *record = js_load((const char *)kept->record, kept->record_bytes);
	*out = (struct kept_key){.created_wall_ns = document_u64(record, "created_wall_ns")};
	int err = record ? key_record_decode(record, &out->key) : OXE_CORRUPT;
	js_free(record);
	return err;
}

static int key_record(const struct replicated *v, const struct fact_volume *f, const struct kept_key *key)
{
	struct node_why why;
	struct fact_volume next = *f;
	next.key = key->key;
	next.created_wall_ns = key->created_wall_ns;
	if (next.created_wall_ns !=
	    f->created_wall_ns) /* they were those of an earlier volume with this id */
		next.requests = (struct volume_requests){0};
	return node_volume_record_swap(v->node, &next, &why);
}

/* ---- without an engine ---- */

/* Opening a replica with epoch 0 changes nothing in it. */
static bool replica_key_find(const struct replicated *v, const struct fact_volume *f, struct kept_key *out)
{
	struct node *n = v->node;
	const struct fact_view *known = facts_view(&n->meta->facts, &v->id);
	if (!known || !engines_keyring(n->options.engines)->count)
		return false;
	const struct fact_view view = *known; /* the table may change while we wait */
	struct uuid *all = nullptr;
	size_t all_count = 0;
	struct replica_state *state = mem_zalloc(sizeof(*state));
	struct keepsake *kept = mem_alloc(sizeof(*kept));
	bool is_found = false, may_exist = false;
	for (size_t i = 0; i < view.count + all_count && !is_found; i++) {
		const struct uuid *pool_id = i < view.count ? &view.pools[i] : &all[i - view.count];
		struct replica *r = pool_way_new(n, n->options.rt, pool_id, &v->id);
		int err = replica_run(r, call_open(0, &(struct uuid){0}, state));
		r->ops->close(r);
		may_exist |= err ? i < view.count : state->exists;
		/* The restore undid a move of this replica too, so any pool may have it. */
		if (!err && !state->exists && !all)
			all_count = replicated_pools_list(n, &all);
		if (err || keepsake_decode(state->keepsake, state->keepsake_bytes, kept) ||
		    !uuid_equal(&kept->view.volume_id, &v->id) || kept_key_decode(kept, out))
			continue;
		is_found =
			volume_key_is_set(&out->key)
				? out->created_wall_ns >= f->created_wall_ns &&
					  keyring_can_unwrap(engines_keyring(n->options.engines), &out->key)
				: out->created_wall_ns > f->created_wall_ns;
	}
	v->key->has_no_replicas = !may_exist;
	free(all);
	free(kept);
	free(state);
	return is_found;
}

/* One with an in-sync replica is best, and then the fittest. nullptr: there is none. */
static const struct fact_node *key_holder_find(struct node *n, const struct fact_volume *f)
{
	const struct facts *facts = &n->meta->facts;
	const struct fact_view *view = facts_view(facts, &f->id);
	const struct fact_node *node, *best = nullptr;
	uint64_t best_rank = 0;
	list_for_each (node, &facts->nodes, link) {
		const uint32_t obstacles = node_obstacles(n, f, &node->id);
		if (uuid_equal(&node->id, &n->id) || primary_refusals(MOVE_FOR_KEY, obstacles))
			continue;
		uint64_t rank = UINT32_MAX - obstacles;
		for (uint32_t i = 0; view && i < view->count; i++) {
			const struct fact_pool *pool = facts_pool(facts, &view->pools[i]);
			if (view->roles[i] == VIEW_MEMBER && pool && uuid_equal(&pool->node_id, &node->id))
				rank |= UINT64_C(1) << 32;
		}
		if (rank > best_rank) {
			best = node;
			best_rank = rank;
		}
	}
	return best;
}

int data_key_seek(const struct replicated *v, const struct fact_volume *known)
{
	struct node *n = v->node;
	struct fact_volume f = *known; /* the table may change while we wait */
	struct kept_key kept;
	struct node_why why;
	if (replica_key_find(v, &f, &kept)) {
		int err = key_record(v, &f, &kept);
		if (!err)
			LOG_WARN("volume.key_recovered",
				 "the metastore had an outdated data key; it was taken from a replica",
				 F_UUID("volume", &f.id), F_STR("volume_name", f.name));
		return err;
	}
	/* If the master key is here, the wrapped key is damaged, and nodes would pass the volume round. */
	const struct fact_node *holder = key_holder_find(n, &f);
	if (!holder || keyring_find(engines_keyring(n->options.engines), f.key.master_id))
		return OXE_NOKEY;
	const struct fact_deed deed = {.wall_ns = rt_wall_ns(n->options.rt),
				       .kind = DEED_HOME_LACKS_KEY,
				       .id = holder->id,
				       .from_id = n->id};
	fact_deed_add(&f, &deed);
	fact_home_set(&f, &deed.id);
	int err = node_volume_record_swap(n, &f, &why);
	if (!err)
		LOG_WARN("volume.primary_changed",
			 "failover: the primary lacks the volume's master key, so a node that has it took "
			 "over",
			 F_UUID("volume", &f.id), F_STR("volume_name", f.name), F_UUID("node", &deed.id),
			 F_UUID("from", &n->id));
	return err;
}

bool data_key_is_missing(const struct node *n, const struct fact_volume *f)
{
	return volume_key_is_set(&f->key) &&
	       !keyring_can_unwrap(engines_keyring(n->options.engines), &f->key);
}

/* ---- with one ---- */

bool data_key_accepts(const struct replicated *v, const struct keepsake *kept)
{
	struct kept_key later;
	if (kept_key_decode(kept, &later) || later.created_wall_ns < v->key->kept.created_wall_ns ||
	    volume_keys_equal(&later.key, &v->key->kept.key))
		return true;
	/* Newer master keys come first in the ring. The user who rotated may have been told to destroy the older one. */
	const struct keyring *ring = engines_keyring(v->node->options.engines);
	const struct master_key *ours = keyring_find(ring, v->key->kept.key.master_id);
	const bool was_rotated = keyring_can_unwrap(ring, &later.key) &&
				 (!ours || keyring_find(ring, later.key.master_id) < ours);
	if (later.created_wall_ns == v->key->kept.created_wall_ns && !was_rotated)
		return true;
	*v->key = (struct data_key){.kept = later, .needs_new_engine = true};
	return false;
}

void data_key_take(const struct replicated *v, const struct fact_volume *f)
{
	*v->key = (struct data_key){.kept = {f->key, f->created_wall_ns}};
}

const struct kept_key *data_key_get(const struct replicated *v)
{
	return &v->key->kept;
}

bool data_key_has_no_replicas(const struct replicated *v)
{
	return v->key->has_no_replicas;
}

uint64_t data_key_replaced_master(const struct replicated *v)
{
	return v->key->replaced_master_id;
}

void data_key_replaced_master_forget(const struct replicated *v)
{
	v->key->replaced_master_id = 0;
}

bool data_key_is_recorded(const struct replicated *v, const struct fact_volume *f)
{
	return !v->key->needs_new_engine && volume_keys_equal(&v->key->kept.key, &f->key);
}

/* A live node that has only the old key could no longer take the volume over. One that is down reads its keys again when it starts. */
static const struct master_key *rotation_target(const struct node *n, uint64_t master_id)
{
	const struct master_key *next =
		key_rotation_successor(node_facts(n), engines_keyring(n->options.engines), master_id);
	const struct fact_node *node;
	if (!next)
		return nullptr;
	list_for_each (node, &n->meta->facts.nodes, link)
		if (fact_node_has_key(node, master_id) && !fact_node_has_key(node, next->id) &&
		    node_is_alive(n, &node->id))
			return nullptr;
	return next;
}

bool data_key_is_due(const struct replicated *v, const struct fact_volume *f)
{
	return !data_key_is_recorded(v, f) || rotation_target(v->node, v->key->kept.key.master_id);
}

int data_key_store(const struct replicated *v, const struct fact_volume *f, bool *needs_new_engine)
{
	struct node *n = v->node;
	char id[MASTER_KEY_ID_TEXT_SIZE];
	/* The volume was deleted and created again while this node was cut off. */
	*needs_new_engine = f->created_wall_ns > v->key->kept.created_wall_ns;
	if (*needs_new_engine)
		return 0;
	if (data_key_is_recorded(v, f)) {
		const struct master_key *next = rotation_target(n, v->key->kept.key.master_id);
		assert(next);
		v->key->replaced_master_id = v->key->kept.key.master_id;
		int err = keyring_rewrap(engines_keyring(n->options.engines), next, &v->key->kept.key);
		if (err)
			return err;
	}
	int err = key_record(v, f, &v->key->kept);
	if (err)
		return err;
	LOG_INFO("volume.key_stored", "the volume's data key was stored under this master key",
		 F_UUID("volume", &v->id), F_STR("volume_name", v->name),
		 F_STR("master_key_id", master_key_id_format(v->key->kept.key.master_id, id)));
	*needs_new_engine = v->key->needs_new_engine;
	return 0;
}
