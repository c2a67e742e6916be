/* conversion_advice.c: what keeps a pool in format 3, and what a person can do about it. */
#include "control/scrub/scrub_impl.h"

#include "base/size.h"
#include "control/context/node_impl.h"
#include "control/record/pool_ref.h"
#include "data/store/pool_trash.h"
#include "data/store/pool_upkeep.h"

#define CHECKSUM_PARTS 1000u /* of a pool, for its table of checksums */

static bool damaged_find(void *found, const struct volume_info *v)
{
	if (v->has_damaged_map)
		*(struct volume_info *)found = *v;
	return !v->has_damaged_map;
}

static bool has_other_in_sync(const struct facts *facts, const struct uuid *volume_id,
			      const struct uuid *pool_id)
{
	const struct fact_view *view = facts_view(facts, volume_id);
	for (uint32_t i = 0; view && i < view->count; i++)
		if (view->roles[i] == VIEW_MEMBER && !uuid_equal(&view->pools[i], pool_id))
			return true;
	return false;
}

static void damage_explain(const struct node_pool *p, const char *ref, const struct pool_stats *s,
			   struct node_why *why)
{
	char id[UUID_TEXT_LEN + 1];
	struct volume_info v = {0};
	const struct facts *facts = node_facts(p->node);
	if (!s->catalog_damaged)
		volume_walk_any(p->pool, damaged_find, &v);
	const struct fact_volume *replicated = facts ? facts_volume(facts, &v.id) : NULL;
	const char *name = replicated ? replicated->name : v.name;
	if (!v.has_damaged_map) {
		why_set(why, OXE_CORRUPT, "its metadata is damaged, so its data must move to a new pool");
		why_hint(why,
			 "copy its local volumes to files with 'qemu-img convert --salvage'; add a pool and "
			 "convert it; run "
			 "'oxbow pool evacuate %s'; then export this pool, and import the files",
			 ref);
	} else if (pool_name_is_trash(v.name)) {
		why_set(why, OXE_CORRUPT, "the metadata of a volume in its trash is damaged");
		why_hint(why, "run 'oxbow trash purge %s'", uuid_format(&v.id, id));
	} else if (replicated && has_other_in_sync(facts, &v.id, &p->id)) {
		why_set(why, OXE_CORRUPT, "the metadata of its replica of volume %s is damaged", name);
		why_hint(why, "run 'oxbow replica remove %s %s', which loses no data", name, ref);
	} else {
		why_set(why, OXE_CORRUPT,
			"the metadata of volume %s is damaged, and no other replica is in sync", name);
		why_hint(why,
			 "restore a backup, or copy what is readable with 'qemu-img convert --salvage'; then "
			 "run "
			 "'oxbow volume delete %s --purge'",
			 uuid_format(&v.id, id));
	}
	why->reason = "MetadataDamaged";
}

static void space_explain(const struct node_pool *p, const char *ref, const struct pool_stats *s,
			  uint64_t lacking_bytes, struct node_why *why)
{
	char lacking[SIZE_TEXT_MAX];
	size_format(lacking_bytes, lacking);
	if (s->disk_is_full || s->unbacked_bytes >= lacking_bytes) {
		why_set(why, OXE_NOSPC,
			"its conversion needs more free space in the file system that holds its file");
		why_hint(why, "delete other files there, or enlarge that file system");
	} else {
		/* A larger pool has larger reserves, and needs more for its conversion. */
		const unsigned long long size_mib =
			u64_div_up(s->total_bytes + lacking_bytes + lacking_bytes / 4, MiB) + 2;
		why_set(why, OXE_NOSPC, "its conversion needs another %s of free space", lacking);
		if (rt_disk_info(p->disk)->is_block_device)
			why_hint(why,
				 "delete snapshots or volumes; or enlarge its disk to %llu MiB and run "
				 "'oxbow pool grow'; or "
				 "run 'oxbow pool replace %s PATH' on its node with a larger disk, and "
				 "convert the new pool",
				 size_mib, p->name);
		else
			why_hint(why, "delete snapshots or volumes, or run 'oxbow pool grow %s --size %lluM'",
				 ref, size_mib);
	}
	why->reason = "PoolTooFull";
}

int conversion_obstacle(const struct node_pool *p, struct node_why *why)
{
	char qualified[POOL_REF_SIZE];
	struct pool_checksum_stats sums;
	struct pool_upkeep_stats upkeep;
	struct pool_stats s;
	const struct facts *facts = node_facts(p->node);
	const char *ref =
		facts && facts_pool(facts, &p->id) ? facts_pool_ref(facts, &p->id, qualified) : p->name;
	pool_checksum_stats(p->pool, &sums);
	pool_upkeep_stats(p->pool, &upkeep);
	pool_stats(p->pool, &s);
	if (upkeep.is_damaged) {
		damage_explain(p, ref, &s, why);
		return OXE_CORRUPT;
	}
	const uint64_t needed_bytes = s.reserve_bytes + upkeep.conversion_needs_bytes +
				      (sums.is_enabled ? 0 : s.total_bytes / CHECKSUM_PARTS);
	if (!upkeep.conversion_needs_bytes || s.free_bytes >= needed_bytes)
		return 0;
	space_explain(p, ref, &s, needed_bytes - s.free_bytes, why);
	return OXE_NOSPC;
}
