/* shape.c: makes a volume's record and its replicas agree on its size, and on whether it has a marker. */
#include "control/volume/replicated/keeper/private.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "data/export/engine_incomplete.h"
#include "data/replication/incomplete.h"

static constexpr uint64_t LOOK_NS = 20 * NS_PER_MS;

/* Another primary, or another engine, says it itself. */
static int edit_size(struct fact_volume *f, const void *arg, struct node_why *)
{
	const struct replicated *v = arg;
	if (!v->mirror || !mirror_size_bytes(v->mirror) || !uuid_equal(&f->home_id, &v->node->id))
		return 0;
	struct uuid head_id;
	f->size_bytes = mirror_size_bytes(v->mirror);
	if (f->size_bytes >= f->growing_to_bytes || !v->users)
		f->growing_to_bytes = 0;
	if (mirror_last_revert(v->mirror, &head_id))
		f->size_revert_id = head_id;
	return 0;
}

int replicated_size_record(const struct replicated *v, struct node_why *why)
{
	int err = replicated_record_edit(v->node, &v->id, edit_size, v, why);
	node_volumes_changed(v->node);
	node_volume_grown(v->node, &v->id);
	return err;
}

bool replicated_incomplete_is_recorded(const struct replicated *v, const struct fact_volume *f)
{
	return !v->mirror || !mirror_snapshots_are_known(v->mirror) ||
	       !uuid_equal(&f->home_id, &v->node->id) || f->is_incomplete == mirror_is_incomplete(v->mirror);
}

static int edit_incomplete(struct fact_volume *f, const void *arg, struct node_why *)
{
	const struct replicated *v = arg;
	struct incomplete marker;
	if (replicated_incomplete_is_recorded(v, f))
		return 0;
	f->is_incomplete = !f->is_incomplete;
	/* The clients of an instant restore stay. */
	if (engines_incomplete_get(v->node->options.engines, &v->id, &marker) &&
	    !incomplete_is_instant(marker.kind))
		f->replaced_wall_ns = u64_max(f->replaced_wall_ns + 1, rt_wall_ns(v->node->options.rt));
	return 0;
}

int replicated_incomplete_record(const struct replicated *v, struct node_why *why)
{
	const struct fact_volume *f = facts_volume(&v->node->meta->facts, &v->id);
	if (f && replicated_incomplete_is_recorded(v, f))
		return 0;
	int err = replicated_record_edit(v->node, &v->id, edit_incomplete, v, why);
	return err == OXE_DIFFERS ? OXE_NOTREADY : err;
}

static bool serves(const struct replicated *v)
{
	struct mirror_status s;
	if (!v->mirror)
		return false;
	mirror_status(v->mirror, &s);
	return s.serves;
}

bool replicated_regrowth_wait(const struct replicated *v, uint64_t deadline_ns)
{
	struct node *n = v->node;
	for (; rt_now_ns(n->options.rt) < deadline_ns; fiber_sleep(LOOK_NS)) {
		const struct fact_volume *f = facts_volume(&n->meta->facts, &v->id);
		if (!f || f->state == FACT_DELETING || !uuid_equal(&f->home_id, &n->id) || n->meta->leaving)
			return true;
		if (!serves(v))
			continue;
		if (mirror_size_bytes(v->mirror) >= f->size_bytes)
			return true;
		int err = mirror_grow(v->mirror, f->size_bytes);
		if (err == OXE_FENCED || err == OXE_SHUTDOWN)
			continue;
		LOG_AT(err ? LOG_LEVEL_WARN : LOG_LEVEL_INFO, "volume.salvaged_grown",
		       err ? "cannot grow the salvaged replica, so the volume gets its older size"
			   : "Grew the salvaged replica to the size of its volume.",
		       F_UUID("volume", &v->id), F_ERR(err));
		if (!err) { /* clients may have seen the smaller size */
			node_volumes_changed(n);
			node_volume_grown(n, &v->id);
		}
		return true;
	}
	return false;
}

/* While it holds the volume, the keeper does not record the replica's smaller size. */
static void regrowth_main(void *arg)
{
	replicated_regrowth_wait(arg, UINT64_MAX);
	(void)replicated_release(arg, 0);
}

void replicated_regrowth_begin(const struct replicated *v)
{
	replicated_hold(v);
	fiber_spawn(v->node->options.rt, "mirrored.salvaged", regrowth_main, &keeper_of(v)->v);
}
