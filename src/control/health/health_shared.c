/* health_shared.c: the fault of a node, a pool or the metastore that is behind a volume's health, so that it is shown once. See health.h. */
#include "control/health/health.h"

#include <stdio.h>

#define PUT(field, ...) snprintf(field, sizeof(field), __VA_ARGS__)

const char *shared_fault_name(enum shared_fault fault)
{
	static const char *const names[] = {[SHARED_NONE] = "",
					    [SHARED_METASTORE] = "MetastoreUnreachable",
					    [SHARED_NODE_UNREACHABLE] = "NodeUnreachable",
					    [SHARED_NODE_CUT_OFF] = "NodeCutOff",
					    [SHARED_NODE_RESTARTING] = "NodeRestarting",
					    [SHARED_NODE_IN_MAINTENANCE] = "NodeInMaintenance",
					    [SHARED_NODE_LACKS_KEY] = "MasterKeyMissing",
					    [SHARED_POOL_NOT_OPEN] = "PoolNotOpen",
					    [SHARED_POOL_FULL] = "PoolFull",
					    [SHARED_POOL_FAILING] = "DiskFailing",
					    [SHARED_POOL_STALLED] = "DiskStalled"};
	return names[fault];
}

static struct shared_cause cause_of(enum shared_fault fault, const char *node, const char *pool)
{
	struct shared_cause cause = {.fault = fault};
	PUT(cause.node, "%s", node);
	PUT(cause.pool, "%s", pool);
	return cause;
}

static bool lacks_replica(const struct volume_health *h)
{
	return h->cause == WHY_TOO_FEW_REPLICAS || h->cause == WHY_REPLICAS_OFFLINE ||
	       h->cause == WHY_NO_MAJORITY || h->cause == WHY_BELOW_MINIMUM || h->cause == WHY_POOL_NOT_OPEN;
}

static struct shared_cause offline_cause(const struct replica_health_facts *r)
{
	if (r->is_cut_off)
		return cause_of(SHARED_NODE_CUT_OFF, r->node, "");
	if (r->in_maintenance)
		return cause_of(SHARED_NODE_IN_MAINTENANCE, r->node, "");
	if (r->contact == CONTACT_UNREACHABLE)
		return cause_of(SHARED_NODE_UNREACHABLE, r->node, "");
	return r->pool_is_open ? cause_of(SHARED_NONE, "", "")
			       : cause_of(SHARED_POOL_NOT_OPEN, r->node, r->pool);
}

static struct shared_cause main_cause(const struct volume_health_facts *f, const struct volume_health *h)
{
	if (h->cause == WHY_METASTORE)
		return cause_of(f->metastore_fault ? SHARED_NONE : SHARED_METASTORE, "", "");
	if (h->cause == WHY_PRIMARY_RESTARTING)
		return cause_of(SHARED_NODE_RESTARTING, f->primary, "");
	if (h->cause == WHY_KEY_MISSING)
		return cause_of(SHARED_NODE_LACKS_KEY, f->primary, "");
	if (f->is_cut_off && (lacks_replica(h) || h->cause == WHY_PRIMARY_UNREACHABLE))
		return cause_of(SHARED_NODE_CUT_OFF, f->primary, "");
	if (h->cause == WHY_PRIMARY_UNREACHABLE)
		return cause_of(SHARED_NODE_UNREACHABLE, f->primary, "");

	/* Of several missing replicas, one that is still in the set has every write, so its return helps most. */
	const struct replica_health_facts *missing = NULL;
	for (const struct replica_health_facts *r = f->replicas; r < f->replicas + f->replica_count; r++) {
		const enum replica_health state = h->states[r - f->replicas];
		if (h->cause == WHY_POOL_FULL && state == REPLICA_IN_SYNC && r->pool_is_full)
			return cause_of(SHARED_POOL_FULL, r->node, r->pool);
		if (h->cause == WHY_DISK_FAILING && state == REPLICA_IN_SYNC)
			return cause_of(SHARED_POOL_FAILING, r->node, r->pool);
		if (h->cause == WHY_REPLICA_STALLED && r->blocks_requests &&
		    r->contact != CONTACT_UNREACHABLE)
			return cause_of(SHARED_POOL_STALLED, r->node, r->pool);
		if (lacks_replica(h) && state == REPLICA_OFFLINE && (!missing || r->role < missing->role))
			missing = r;
	}
	return missing ? offline_cause(missing) : cause_of(SHARED_NONE, "", "");
}

size_t health_shared_causes(const struct volume_health_facts *f, const struct volume_health *h,
			    struct shared_cause out[SHARED_CAUSES_MAX])
{
	size_t count = 1;
	out[0] = main_cause(f, h);
	if (!lacks_replica(h) && h->cause != WHY_PRIMARY_UNREACHABLE)
		return count;
	/* To a primary that is cut off, all replicas look offline. */
	for (uint32_t i = 0; out[0].fault && !f->is_cut_off && i < f->replica_count; i++) {
		if (h->states[i] != REPLICA_OFFLINE)
			continue;
		out[count] = offline_cause(&f->replicas[i]);
		bool is_new = out[count].fault;
		for (size_t k = 0; k < count; k++)
			is_new &= strcmp(out[k].node, out[count].node) != 0 ||
				  (*out[k].pool && strcmp(out[k].pool, out[count].pool) != 0);
		count += is_new;
	}
	return count;
}

void health_shared_explain(const struct shared_cause *cause, struct health_explanation *out)
{
	const char *node = cause->node, *pool = cause->pool;
	*out = (struct health_explanation){.needs_attention = cause->fault != SHARED_NODE_IN_MAINTENANCE};
	switch (cause->fault) {
	case SHARED_NONE:
		break;
	case SHARED_METASTORE:
		PUT(out->message, "the metastore is unreachable from the volumes' primaries");
		PUT(out->advice,
		    "Check it, and their network to it. To see its members, and what to do if most are lost");
		PUT(out->command, "oxbow cluster status");
		break;
	case SHARED_NODE_UNREACHABLE:
		PUT(out->message, "node %s is unreachable", node);
		PUT(out->advice,
		    "Start it, or repair its network. If volumes stay unavailable, 'oxbow volume salvage "
		    "--all' shows what can be saved. Only if it is gone for good");
		PUT(out->command, "oxbow node forget %s --yes", node);
		break;
	case SHARED_NODE_CUT_OFF:
		PUT(out->message, "node %s runs, but is cut off from the storage network", node);
		PUT(out->advice, "Check its link, firewall and MTU. To see its address");
		PUT(out->command, "oxbow node list");
		break;
	case SHARED_NODE_RESTARTING:
		PUT(out->message, "the daemon of node %s keeps restarting", node);
		PUT(out->advice, "To see why, run on %s", node);
		PUT(out->command, "journalctl -u oxbowd");
		break;
	case SHARED_NODE_IN_MAINTENANCE:
		PUT(out->message, "node %s is in maintenance", node);
		PUT(out->advice, "To end it, once the node runs again");
		PUT(out->command, "oxbow node uncordon %s", node);
		break;
	case SHARED_NODE_LACKS_KEY:
		PUT(out->message, "node %s lacks a master key", node);
		PUT(out->advice, "Give that key to its oxbowd. To see which keys each node has");
		PUT(out->command, "oxbow key list");
		break;
	case SHARED_POOL_NOT_OPEN:
		PUT(out->message, "pool %.127s/%.127s is not open", node, pool);
		PUT(out->advice, "Reconnect its disk. To replace it with a new one, run on %s", node);
		PUT(out->command, "oxbow pool replace %s PATH", pool);
		break;
	case SHARED_POOL_FULL:
		PUT(out->message, "pool %.127s/%.127s is full, so writes that need new space fail", node,
		    pool);
		PUT(out->advice,
		    "Delete snapshots or volumes there, or grow it. To see what fills it, run on %s", node);
		PUT(out->command, "oxbow pool usage %s", pool);
		break;
	case SHARED_POOL_FAILING:
	case SHARED_POOL_STALLED:
		PUT(out->message, "pool %.127s/%.127s %s", node, pool,
		    cause->fault == SHARED_POOL_FAILING ? "returns I/O errors" : "holds requests up");
		PUT(out->advice, "Check that disk, and the kernel log and network of %s. To see the pool",
		    node);
		PUT(out->command, "oxbow pool show %.127s/%.127s", node, pool);
		break;
	}
}
