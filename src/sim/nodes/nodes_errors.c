/*
 * nodes_errors.c: which errors of a volume a failed disk or a full pool explains.
 *
 *     OXE_IO      the disk of one of its in-sync replicas had failed, and no other in-sync replica could answer
 *     OXE_NOSPC   the pool of one of its in-sync replicas was full: a write needs all of them (V1)
 *
 * The set may have changed by the time an error arrives, so the last moment at which each held is kept, also for clones and restored volumes.
 */
#include "control/context/node_impl.h"
#include "control/volume/replicated/replicated.h"
#include "sim/nodes/nodes_private.h"

struct exposure {
	struct uuid volume_id;
	uint64_t failed_ns, full_ns; /* 0: never */
};

static struct exposure *exposure_of(const struct uuid *volume_id)
{
	for (size_t i = 0; i < run.exposure_count; i++)
		if (uuid_equal(&run.exposures[i].volume_id, volume_id))
			return &run.exposures[i];
	run.exposures = mem_realloc(run.exposures, (run.exposure_count + 1) * sizeof(*run.exposures));
	run.exposures[run.exposure_count] = (struct exposure){.volume_id = *volume_id};
	return &run.exposures[run.exposure_count++];
}

/* Not by the records, which a restore of the metastore may have erased. */
static const struct machine *machine_with_pool(const struct uuid *pool_id)
{
	machines_for_each (m)
		if (uuid_equal(&fault_of(m)->pool_id, pool_id))
			return m;
	return NULL;
}

static void local_note(const struct uuid *volume_id, const struct machine *m)
{
	if (m && disk_has_failed_since(m, now_ns()))
		exposure_of(volume_id)->failed_ns = now_ns();
	if (m && pool_was_full_since(m, now_ns()))
		exposure_of(volume_id)->full_ns = now_ns();
}

static void engine_note(const struct uuid *volume_id, const struct machine *primary)
{
	struct mirror_status s;
	bool has_failed = false, has_healthy = false;
	if (!engine_status(primary, volume_id, &s) || s.was_fenced)
		return;
	for (const struct mirror_copy_status *c = s.copies; c < s.copies + s.copy_count; c++) {
		const struct machine *m = c->role == VIEW_MEMBER ? machine_with_pool(&c->pool_id) : NULL;
		if (!m)
			continue;
		if (pool_was_full_since(m, now_ns()))
			exposure_of(volume_id)->full_ns = now_ns();
		/* V3: that a replica may lack writes is believed only of a machine that lost its cache. */
		if (disk_has_failed_since(m, now_ns()))
			has_failed = true;
		else if (!was_unreachable(primary, m) && !(c->may_lack && fault_of(m)->cache_lost_ns))
			has_healthy = true;
	}
	if (has_failed && !has_healthy)
		exposure_of(volume_id)->failed_ns = now_ns();
}

void errors_note(void)
{
	const struct replicated *keeper;
	const struct fact_local *local;
	bool has_any = false;
	machines_for_each (m) {
		has_any |= disk_has_failed_since(m, now_ns()) || pool_was_full_since(m, now_ns());
		if (pool_works(m))
			fault_of(m)->pool_id = list_first(&m->node->pools->list, struct node_pool, link)->id;
	}
	if (!has_any)
		return;
	machines_for_each (m)
		if (m->rt)
			replicated_for_each (keeper, m->node)
				engine_note(&keeper->id, m);
	const struct facts *f = records();
	if (f)
		list_for_each (local, &f->locals, link)
			if (!facts_volume(f, &local->volume_id))
				local_note(&local->volume_id, machine_with_pool(&local->pool_id));
	volumes_for_each (v) {
		const struct fact_volume *record = f ? facts_volume(f, &v->id) : NULL;
		if (!record || record->state == FACT_ADOPTING)
			local_note(&v->id, v->birthplace);
	}
}

bool fault_explains_error(const struct uuid *volume_id, int err, uint64_t since_ns)
{
	errors_note();
	const struct exposure *e = exposure_of(volume_id);
	const uint64_t last_ns = err == OXE_IO ? e->failed_ns : err == OXE_NOSPC ? e->full_ns : 0;
	return last_ns && last_ns + TICK_NS >= since_ns;
}
