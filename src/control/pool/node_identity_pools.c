/*
 * node_identity_pools.c: open pools that are clones, or older or newer than what is known of them.
 *
 * A pool on hold has no door: no engine opens a replica in it, nothing in it is reaped, and the metastore does not hear of
 * it as open. Its local volumes are served, since no other node has anything to do with them.
 *
 *     evidence                                                              hold           ends
 *     another living node has a pool with this id open                      duplicate      when that node has not
 *     the same for the whole fail-over time, or it came with a cloned node  duplicate      by 'oxbow pool import'
 *     its replicas belong to a cluster, and their volumes are in the        old metastore  by joining the cluster, or
 *       metastore file that this node uses                                                 by 'oxbow pool import'
 */
#include "control/pool/pools.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "control/js.h"
#include "control/record/labels.h"

#include <stdio.h>

#define GENERATION_NS (60 * NS_PER_S) /* a busy pool rewrites pools.json this often at most */
#define SAMPLE_MAX    16u /* every replica is told of a move to etcd, so a few are evidence enough */

/* ---- a metastore file from before the cluster ------------------------------------------------------------------------ */

char *kept_record_encode(const struct node *n, const struct fact_volume *volume, const struct lease *lease,
			 const struct notes_version *notes)
{
	/* A record that is too long would not be kept at all, so its parts give way in this order. Labels displace only the history. */
	enum { WHOLE, NO_HISTORY, BRIEF_LEASE, NO_LEASE, NO_CLUSTER };
	struct node_cluster cluster;
	struct fact_volume lasting = *volume; /* the primary finds these out again */
	lasting.used_bytes = 0;
	if (lasting.replaced_wall_ns == lasting.created_wall_ns) /* no client is older */
		lasting.replaced_wall_ns = 0;
	lasting.has_local_client = false;
	lasting.full_pool_id = lasting.size_revert_id = lasting.undeleted_from = (struct uuid){0};
	const bool has_cluster =
		node_cluster_look(n, &cluster) && cluster.has_etcd && !uuid_is_nil(&cluster.id);
	for (int cut = WHOLE;; cut++) {
		if (cut >= NO_HISTORY) {
			lasting.deed_count = 0;
			lasting.requests.former_count = 0;
			memset(lasting.is_pinned, 0, sizeof(lasting.is_pinned));
		}
		if (cut >= BRIEF_LEASE)
			lasting.requests = (struct volume_requests){0};
		char *text = fact_volume_value(&lasting);
		struct js *record = js_load(text, strlen(text));
		assert(record);
		free(text);
		if (has_cluster && cut < NO_CLUSTER)
			js_set_uuid(record, "cluster", &cluster.id);
		if (notes->serial)
			js_set(record, "notes", notes_version_encode(notes));
		if (lease->generation && cut < NO_LEASE) {
			js_set(record, "lease", js_object());
			(cut < BRIEF_LEASE ? lease_encode : lease_encode_brief)(lease,
										js_get(record, "lease"));
		}
		const size_t left_out = labels_keep(record, labels_of(n, &volume->id), KEEPSAKE_RECORD_MAX);
		text = js_print(record, false);
		js_free(record);
		if ((strlen(text) <= KEEPSAKE_RECORD_MAX && (!left_out || cut > WHOLE)) || cut == NO_CLUSTER)
			return text;
		free(text);
	}
}

int keepsake_read(struct pool *pool, const struct uuid *volume_id, struct keepsake *out)
{
	uint8_t note[POOL_NOTE_BYTES_MAX];
	uint32_t len_bytes;
	int err = pool_note_get(pool, volume_id, KEEPSAKE_NOTE, note, &len_bytes);
	return err ? err : keepsake_decode(note, len_bytes, out);
}

static void metastore_check(struct node_pool *p, struct pool *pool)
{
	const struct node *n = p->node;
	struct node_cluster cluster;
	struct {
		struct uuid volume_id;
		uint64_t epoch;
	} sample[SAMPLE_MAX];
	uint32_t count = 0;

	if (node_cluster_look(n, &cluster) && !cluster.has_etcd) {
		const struct fact_view *view;
		list_for_each (view, &n->meta->facts.views, link) {
			for (uint32_t i = 0; i < view->count && count < SAMPLE_MAX; i++) {
				if (!uuid_equal(&view->pools[i], &p->id))
					continue;
				sample[count].volume_id = view->volume_id;
				sample[count++].epoch = view->epoch;
			}
		}
	}

	bool is_ahead = false;
	struct keepsake *kept = mem_alloc(sizeof(*kept));
	for (uint32_t i = 0; i < count && !is_ahead; i++) {
		if (keepsake_read(pool, &sample[i].volume_id, kept) != 0)
			continue;
		/* Records that 'cluster rebuild-meta' made from these replicas have a later epoch. */
		struct js *record = js_load((const char *)kept->record, kept->record_bytes);
		is_ahead = js_text(js_get(record, "cluster")) && kept->view.epoch >= sample[i].epoch;
		js_free(record);
	}
	free(kept);
	p->identity.is_ahead = is_ahead;
	p->identity.is_checked = true;
}

void pool_metastore_check(struct node_pool *p, struct pool *pool)
{
	p->identity.is_checked = false;
	if (p->node->meta->is_known)
		metastore_check(p, pool);
}

/* ---- a disk from a backup -------------------------------------------------------------------------------------------- */

/* It is served all the same: a local volume has nothing newer to be resynced from, and replicas are checked by their engines. */
void pool_rollback_check(struct node_pool *p)
{
	char message[480];
	uint64_t generation = pool_generation(p->pool);
	if (generation >= p->identity.generation)
		return;
	snprintf(message, sizeof(message),
		 "Pool %s is older than when it was last open here (checkpoint %llu, was %llu). If the disk "
		 "was restored from a backup, "
		 "volumes that have no replica elsewhere hold the backup's data.",
		 p->name, (unsigned long long)generation, (unsigned long long)p->identity.generation);
	LOG_WARN("pool.rolled_back", message, F_STR("pool_name", p->name), F_UUID("pool", &p->id),
		 F_STR("path", p->path), F_NOTICE);
	p->identity.generation = generation;
	p->node->pools->must_save = true;
}

static void generations_note(struct node *n)
{
	struct node_pool *p;
	uint64_t now_ns = rt_now_ns(n->options.rt);
	list_for_each (p, &n->pools->list, link) {
		uint64_t generation = pool_is_open(p) ? pool_generation(p->pool) : 0;
		if (generation <= p->identity.generation || now_ns < p->identity.generation_due_ns)
			continue;
		p->identity.generation = generation;
		p->identity.generation_due_ns = now_ns + GENERATION_NS;
		n->pools->must_save_checkpoints = true;
	}
}

/* ---- holds ----------------------------------------------------------------------------------------------------------- */

static bool is_contested(const struct node_pool *p)
{
	const struct fact_pool *f = pool_of_another(p->node, &p->node->meta->facts, &p->id);
	return f && pool_is_served(p->node, f);
}

static enum pool_hold hold_needed(const struct node_pool *p)
{
	if (p->identity.is_duplicate || is_contested(p))
		return POOL_HOLD_DUPLICATE;
	return p->identity.is_ahead ? POOL_HOLD_OLD_METASTORE : POOL_HOLD_NONE;
}

static void hold_explain(struct node_pool *p)
{
	char message[480], hint[256], name[NODE_NAME_SIZE] = "";
	if (p->identity.hold == POOL_HOLD_OLD_METASTORE) {
		snprintf(message, sizeof(message),
			 "The replicas in pool %s belong to a cluster, but this node's metastore file is "
			 "from before it joined. "
			 "They are not served from these outdated records.",
			 p->name);
		pool_condition_set(
			p, "MetastoreOutdated", message,
			"Stop oxbowd, move metastore.db* out of the data directory, start it and run 'oxbow "
			"cluster join'. "
			"If the cluster is gone, run 'oxbow cluster rebuild-meta' instead of the join.");
		return;
	}
	const struct fact_pool *f = pool_of_another(p->node, &p->node->meta->facts, &p->id);
	if (f)
		node_call(p->node, &f->node_id, name);
	snprintf(message, sizeof(message),
		 "Pool %s on %.130s is a clone of the pool on %s%.100s. Its replicas are not used and it "
		 "gets no new ones. "
		 "Its local volumes are served, as they were when it was cloned.",
		 p->name, p->path, f ? "node " : "another node", name);
	snprintf(hint, sizeof(hint),
		 "To reuse the disk: 'oxbow pool export %.64s', then 'oxbow pool create PATH --name NAME "
		 "--force'. "
		 "If the original is lost for good: 'oxbow pool import PATH'.",
		 p->name);
	pool_condition_set(p, "PoolCloned", message, hint);
}

void pool_door_open(struct node_pool *p)
{
	assert(p->pool && !p->door);
	if (p->is_shut_down)
		return;
	p->identity.hold = hold_needed(p);
	if (p->identity.hold != POOL_HOLD_NONE) {
		hold_explain(p);
		return;
	}
	p->door = replica_door_new(p->pool, &p->identity.boot_id);
	pool_condition_clear(p);
}

static bool needs_review(const struct node_pool *p)
{
	if (!pool_is_open(p) || p->is_shut_down)
		return false;
	if (!p->identity.is_checked || p->identity.hold != hold_needed(p))
		return true;
	uint64_t since_ns = p->identity.contested_since_ns;
	if (p->identity.is_duplicate || !is_contested(p))
		return since_ns != 0;
	return !since_ns || rt_now_ns(p->node->options.rt) - since_ns > p->node->options.fail_over_ns;
}

static struct node_pool *first_to_review(const struct node *n)
{
	struct node_pool *p;
	list_for_each (p, &n->pools->list, link) {
		if (needs_review(p))
			return p;
	}
	return NULL;
}

bool pools_need_review(const struct node *n)
{
	return first_to_review(n) != NULL;
}

static void pool_review(struct node_pool *p)
{
	struct node *n = p->node;
	struct pool_identity *identity = &p->identity;
	uint64_t now_ns = rt_now_ns(n->options.rt);
	if (!identity->is_checked)
		metastore_check(p, p->pool);

	/* A node that has lost the disk says so, or misses its heartbeats, within the fail-over time. */
	if (identity->is_duplicate || !is_contested(p)) {
		identity->contested_since_ns = 0;
	} else if (!identity->contested_since_ns) {
		identity->contested_since_ns = u64_max(now_ns, 1);
	} else if (now_ns - identity->contested_since_ns > n->options.fail_over_ns) {
		identity->is_duplicate = true;
		n->pools->must_save = true;
	}

	if (identity->hold == hold_needed(p))
		return;
	pool_door_shut(p);
	pool_door_open(p);
	node_register_kick(n);
}

void pools_review(struct node *n)
{
	struct node_pool *p;
	struct node_why why;
	fmutex_lock(&n->pools->review_lock);
	while ((p = first_to_review(n)) && pool_enter(p, &why) == 0) {
		pool_review(p);
		pool_leave(p, 0);
	}
	generations_note(n);
	fmutex_unlock(&n->pools->review_lock);
}

int pool_hold_override(struct node_pool *p, struct node_why *why)
{
	p->identity.is_duplicate = p->identity.is_ahead = false;
	int err = node_state_save(p->node, why);
	if (p->node->meta->is_known)
		pools_review(p->node);
	else if (pool_is_open(p) && !p->door)
		pool_door_open(p);
	return err;
}
