/*
 * cluster_rollback.c: a node's disk, or the store of views, goes back to an earlier state (V14).
 *
 *     an image is taken  ->  the cluster goes on, under all faults  ->  it is restored  ->  other faults wait until that was noticed
 *
 * The history excuses nothing for a rollback: no client may read what the image holds in place of a later write. That can be kept only where there
 * is evidence of the later state, so an image is restored only when
 *
 *     of a disk      progress marks have been written since, and each volume has a witness: another in-sync replica that has everything and stays
 *                    reachable. Or the disk's replica is the last in sync and the engine, on another node, is the witness: then the volume has to
 *                    wait, and the image was a clone, which gives way to the original again
 *     of the store   a replica that is in sync in the old view is in sync still, and stays reachable. If a disk goes back with it, to a
 *                    later view, the replica was in sync in that view too: otherwise it counts as ahead, and the volume waits for a salvage
 *
 * A restored disk comes up under a new boot id, under that of the image (a VM with its memory), or under the present one (a data directory).
 * The engines go on, or are killed at the same moment.
 */
#include "base/log.h"
#include "sim/cluster/cluster_private.h"

#define MARKS_NEEDED 3u /* different ones seen: the second may have been begun before the image was taken */

/* ---- images ----------------------------------------------------------------------------------------------------------------- */

static void disk_image_take(struct run *r)
{
	struct rollback *b = &r->rollback;
	b->node = &r->cluster.nodes[chance(r, CLUSTER_NODES)];
	b->image = sim_disk_freeze(disk_of_node(b->node));
	b->boot_id = b->node->boot_id;
	volumes_for_each (v, r) {
		v->marks_seen = 0;
		v->image_view = v->view;
	}
	LOG_INFO("world.image", "an image of a disk is taken", F_STR("node", b->node->name));
}

static void views_image_take(struct run *r)
{
	volumes_for_each (v, r)
		v->old_view = v->view;
	r->rollback.has_old_views = true;
	LOG_INFO("world.views_image", "a backup of the store of views is taken");
}

/* The owner, if it serves and no engine from before it lives: one that missed the later state is no witness, and would accept the image. */
static struct cluster_engine *only_engine(struct run *r, struct cluster_volume *v,
					  struct mirror_status *status)
{
	struct cluster_engine *e = engine_that_serves(v, status);
	for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
		const struct cluster_engine *other = engine_on(v, &r->cluster.nodes[i]);
		if ((other && other != e) || sim_node_is_paused(r->cluster.nodes[i].machine))
			return NULL;
	}
	return e;
}

static bool is_witness(struct cluster_volume *v, const struct cluster_node *n)
{
	return is_member(v, n) && v->has_all[n->index] && n->pool && !pool_has_failed(n->pool);
}

/* ---- a disk ----------------------------------------------------------------------------------------------------------------- */

enum evidence { NO_EVIDENCE, ENGINE_KNOWS, REPLICA_KNOWS };

static enum evidence disk_evidence(struct run *r)
{
	const struct cluster_node *n = r->rollback.node;
	enum evidence least = REPLICA_KNOWS;
	volumes_for_each (v, r) {
		struct mirror_status status;
		const struct cluster_engine *e = only_engine(r, v, &status);
		bool has_witness = false;
		if (!e || v->marks_seen < MARKS_NEEDED)
			return NO_EVIDENCE;
		for (uint32_t i = 0; i < CLUSTER_NODES; i++)
			has_witness |= i != n->index && is_witness(v, &r->cluster.nodes[i]);
		if (has_witness)
			continue;
		if (e->node == n || view_count(&v->view, VIEW_MEMBER) > 1 || !is_witness(v, n) ||
		    r->volume_count > 1)
			return NO_EVIDENCE;
		least = ENGINE_KNOWS;
	}
	return least;
}

static void disk_restore(struct run *r, const struct sim_frozen *image, const struct uuid *boot_id)
{
	struct cluster_node *n = r->rollback.node;
	sim_disk_restore(disk_of_node(n), image, uuid_is_nil(boot_id));
	n->boot_id = *boot_id;
	n->restart_ns = now_ns(r) + 1 + chance(r, chance(r, 2) ? NS_PER_S : 4 * NS_PER_S);
	r->rollback.incarnation = n->incarnation + 1;
}

static void disk_roll_back(struct run *r, enum evidence evidence)
{
	struct rollback *b = &r->rollback;
	struct cluster_node *n = b->node;
	uint64_t boot = chance(r, 3);
	node_down(r, n, boot < 2 && evidence == REPLICA_KNOWS);
	if (evidence == ENGINE_KNOWS) {
		b->original = sim_disk_freeze(disk_of_node(n));
		b->original_boot_id = n->boot_id;
		b->original_ns = now_ns(r) + (2 + chance(r, 8)) * NS_PER_S;
	}
	const struct uuid boot_ids[] = {{{0}}, b->boot_id, n->boot_id};
	disk_restore(r, b->image, &boot_ids[boot]);
	sim_frozen_free(b->image);
	b->image = NULL;
	volumes_for_each (v, r)
		v->has_all[n->index] &= evidence == ENGINE_KNOWS;
	LOG_INFO("world.rollback", "a disk goes back to its image", F_STR("node", n->name),
		 F_U64("boot", boot), F_U64("is_clone", evidence == ENGINE_KNOWS));
	r->report->rollbacks++;
}

static void original_returns(struct run *r)
{
	struct rollback *b = &r->rollback;
	node_down(r, b->node, false);
	disk_restore(r, b->original, &b->original_boot_id);
	sim_frozen_free(b->original);
	b->original = NULL;
	LOG_INFO("world.original", "a clone gives way to the original", F_STR("node", b->node->name));
}

/* ---- the store of views ----------------------------------------------------------------------------------------------------- */

static bool views_have_evidence(struct run *r, const struct cluster_node *restored)
{
	volumes_for_each (v, r) {
		struct mirror_status status;
		bool has_witness = false;
		for (uint32_t i = 0; i < CLUSTER_NODES; i++) {
			const struct cluster_node *n = &r->cluster.nodes[i];
			const struct view_replica *then = view_find(&v->old_view, &n->pool_id);
			const struct view_replica *in_image = view_find(&v->image_view, &n->pool_id);
			if (restored && v->image_view.epoch > v->old_view.epoch &&
			    !(in_image && in_image->role == VIEW_MEMBER))
				continue;
			has_witness |= n != restored && then && then->role == VIEW_MEMBER && is_witness(v, n);
		}
		if (!has_witness || !only_engine(r, v, &status) || status.waits || v->view.seal_count)
			return false;
	}
	return true;
}

static void views_roll_back(struct run *r)
{
	volumes_for_each (v, r) {
		LOG_INFO("world.views_rollback", "the store of views goes back to its backup",
			 F_UUID("volume", &v->id), F_U64("epoch", v->view.epoch),
			 F_U64("to", v->old_view.epoch));
		v->epoch_before_rollback = v->view.epoch;
		v->view = v->old_view;
		v->revision++;
	}
	r->rollback.has_old_views = false;
	r->rollback.restart_ns = now_ns(r) + chance(r, 8 * NS_PER_S);
	r->report->rollbacks++;
}

/* ---- in time ---------------------------------------------------------------------------------------------------------------- */

void rollback_act(struct run *r)
{
	struct rollback *b = &r->rollback;
	enum evidence evidence = b->image ? disk_evidence(r) : NO_EVIDENCE;
	bool of_disk = evidence != NO_EVIDENCE && chance(r, 2);
	bool of_views = b->has_old_views && !(of_disk && evidence == ENGINE_KNOWS) && chance(r, 4) == 0 &&
			views_have_evidence(r, of_disk ? b->node : NULL);
	if (!of_disk && !of_views) {
		if (!b->image && chance(r, 2))
			disk_image_take(r);
		if (!b->has_old_views && chance(r, 4) == 0)
			views_image_take(r);
		return;
	}
	heal_all(r);
	b->since_ns = now_ns(r);
	b->is_under_way = true;
	b->incarnation = 0;
	if (of_disk)
		disk_roll_back(r, evidence);
	if (of_views)
		views_roll_back(r);
	/* A witness whose process is killed with an engine is back well within the next engine's grace. */
	bool kills_engines = !b->original && chance(r, 2);
	for (uint32_t i = 0; kills_engines && i < CLUSTER_NODES; i++) {
		struct cluster_node *n = &r->cluster.nodes[i];
		if (!runs_an_engine(r, n))
			continue;
		node_down(r, n, false);
		n->restart_ns = now_ns(r) + 1;
	}
}

static bool was_noticed(struct run *r, struct cluster_volume *v)
{
	const struct rollback *b = &r->rollback;
	struct mirror_status status;
	const struct cluster_engine *e = engine_that_serves(v, &status);
	if (!e || status.view_was_restored || v->view.epoch < v->epoch_before_rollback ||
	    status.epoch != v->view.epoch)
		return false;
	if (!b->incarnation)
		return true;
	const struct view_replica *entry = view_find(&v->view, &b->node->pool_id);
	return !entry || (probe_incarnation(e, b->node) >= b->incarnation &&
			  (entry->role == VIEW_ABSENT || all_is_even(r, v)));
}

void rollback_look(struct run *r)
{
	struct rollback *b = &r->rollback;
	struct cluster_volume *unnoticed = NULL;
	if (b->original && now_ns(r) >= b->original_ns)
		original_returns(r);
	volumes_for_each (v, r) {
		struct mirror_status status;
		if (b->image && engine_that_serves(v, &status) &&
		    (!v->marks_seen || status.progress > v->mark_seen)) {
			v->mark_seen = status.progress;
			v->marks_seen++;
		}
		if (!b->is_under_way || was_noticed(r, v))
			continue;
		unnoticed = v;
		/* An engine has no need to look at the store while nothing fails: the next one does. */
		if (b->restart_ns && now_ns(r) >= b->restart_ns && v->view.epoch < v->epoch_before_rollback)
			engine_start(r, v);
	}
	if (b->restart_ns && now_ns(r) >= b->restart_ns)
		b->restart_ns = 0;
	b->is_under_way = unnoticed || b->original;
	if (unnoticed && now_ns(r) > b->since_ns + well_within_ns(r))
		explain_stuck(r, unnoticed);
}

void rollback_end(struct run *r)
{
	if (r->rollback.image)
		sim_frozen_free(r->rollback.image);
	if (r->rollback.original)
		sim_frozen_free(r->rollback.original);
}
