/* volume_space.c: see volume_space.h. */
#include "control/volume/volume_space.h"

#include "control/context/node_impl.h"
#include "control/record/document.h"
#include "control/volume/volume.h"

struct node_pool *volume_pool_here(struct node *n, const struct uuid *volume_id)
{
	char id[UUID_TEXT_LEN + 1];
	struct volume_ref v;
	struct node_why why;
	if (volume_resolve(n, uuid_format(volume_id, id), &v, &why) != 0)
		return NULL;
	const struct pool *replica = v.ops->is_cluster_wide ? replicated_member_here(n, volume_id) : NULL;
	return replica ? pool_by_id(n, &pool_ident(replica)->id) : v.local.p;
}

struct uuid *node_pool_snapshot_ids(const struct node_pool *p, const struct uuid *volume_id, size_t *count)
{
	return volume_snapshot_ids(p->pool, volume_id, count);
}

int node_pool_snapshot_find(const struct node_pool *p, const struct uuid *volume_id, const char *name,
			    struct snapshot_info *out)
{
	return snapshot_find(p->pool, volume_id, name, out);
}

int node_pool_frees_step(struct node_pool *p, const struct uuid *id, struct snapshot_frees *out)
{
	return snapshot_frees_step(p->pool, id, out);
}

int node_pool_range_frees_step(struct node_pool *p, const struct uuid *ids, size_t count,
			       uint64_t *offset_bytes, uint64_t *bytes)
{
	return snapshots_frees_step(p->pool, ids, count, offset_bytes, bytes);
}

struct space_account *node_pool_accounts(const struct node_pool *p, size_t *count, struct pool_stats *stats)
{
	struct space_account *all = pool_accounts(p->pool, count);
	pool_stats(p->pool, stats);
	return all;
}
