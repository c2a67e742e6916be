/*
 * cluster_refuse.c: a replica that refuses control operations, as one does whose pool has no room for metadata.
 *
 * Real pools are that full only for moments, and then hardly meet a snapshot, a growth or the end of a rebuild. Like a real pool, this one never
 * refuses what it has done already, and says first that the session is over, if it is.
 */
#include "sim/cluster/cluster_private.h"

static const struct cluster_node *node_of(const struct replica *r)
{
	return probe_of(r)->node;
}

/* 0: the call goes on to the replica. */
static int refusal(struct replica *r, bool is_done)
{
	uint32_t one_in = node_of(r)->refuses_one_in;
	if (!one_in || is_done || chance(the_run, one_in))
		return 0;
	int err = probe_of(r)->real->ping(r, 0);
	return err ? err : OXE_NOSPC;
}

/* These two answer from the pool's memory. A pool that is not open cannot say, so nothing is refused there. */
static bool may_have_layer(const struct replica *r, const struct uuid *id, const char *name)
{
	struct snapshot_info info;
	const struct pool *pool = node_of(r)->pool;
	int err = pool ? layer_get_any(pool, id, &info) : OXE_CLOSED;
	return err ? err != OXE_NOENT : !name || strcmp(name, info.name) == 0;
}

static bool volume_is_known(const struct replica *r, struct volume_info *info)
{
	return node_of(r)->pool && volume_get_any(node_of(r)->pool, &r->volume_id, info) == 0;
}

int refusal_of_seal(struct replica *r, const struct uuid *layer_id)
{
	return node_of(r)->refuses_one_in ? refusal(r, may_have_layer(r, layer_id, NULL)) : 0;
}

static int refusing_rename(struct replica *r, const struct uuid *layer_id, const char *name)
{
	int err = refusal(r, may_have_layer(r, layer_id, name));
	return err ? err : probe_of(r)->real->layer_rename(r, layer_id, name);
}

static int refusing_grow(struct replica *r, uint64_t size_bytes)
{
	struct volume_info info;
	int err = refusal(r, !volume_is_known(r, &info) || info.size_bytes >= size_bytes);
	return err ? err : probe_of(r)->real->grow(r, size_bytes);
}

static int refusing_revert(struct replica *r, const struct uuid *layer_id, const struct uuid *head_id)
{
	struct volume_info info;
	int err = refusal(r, !volume_is_known(r, &info) || uuid_equal(&info.head_id, head_id));
	return err ? err : probe_of(r)->real->revert(r, layer_id, head_id);
}

static int refusing_join_begin(struct replica *r, const struct uuid *join_id, uint64_t size_bytes)
{
	int err = refusal(r, false);
	return err ? err : probe_of(r)->real->join_begin(r, join_id, size_bytes);
}

static int refusing_join_end(struct replica *r)
{
	int err = refusal(r, false);
	return err ? err : probe_of(r)->real->join_end(r);
}

static int refusing_flatten(struct replica *r, bool start)
{
	probe_of(r)->engine->replica_changes++;
	int err = refusal(r, false);
	return err ? err : probe_of(r)->real->flatten(r, start);
}

void refusals_attach(struct replica_ops *ops)
{
	ops->layer_rename = refusing_rename;
	ops->flatten = refusing_flatten;
	ops->grow = refusing_grow;
	ops->revert = refusing_revert;
	ops->join_begin = refusing_join_begin;
	ops->join_end = refusing_join_end;
}
