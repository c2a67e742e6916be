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
	int err = probe_of(r)->real->call(r, call_ping(0));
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

int refusal_of_call(struct replica *r, const struct replica_call *call)
{
	struct volume_info info;
	switch (call->verb) {
	case VERB_SEAL:
	case VERB_FILL_SEAL:
		return node_of(r)->refuses_one_in ? refusal(r, may_have_layer(r, call->id, NULL)) : 0;
	case VERB_LAYER_RENAME:
		return refusal(r, may_have_layer(r, call->id, call->name));
	case VERB_GROW:
		return refusal(r, !volume_is_known(r, &info) || info.size_bytes >= call->len_bytes);
	case VERB_REVERT:
		return refusal(r, !volume_is_known(r, &info) || uuid_equal(&info.head_id, call->other_id));
	case VERB_FLATTEN:
	case VERB_JOIN_BEGIN:
	case VERB_JOIN_END:
		return refusal(r, false);
	default:
		return 0;
	}
}
