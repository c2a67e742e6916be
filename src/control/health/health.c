/* health.c: see health.h. */
#include "control/health/health.h"

const char *health_name(enum health health)
{
	static const char *const names[HEALTH_COUNT] = {
		[HEALTH_HEALTHY] = "healthy",	      [HEALTH_REBUILDING] = "rebuilding",
		[HEALTH_DEGRADED] = "degraded",	      [HEALTH_UNKNOWN] = "unknown",
		[HEALTH_UNAVAILABLE] = "unavailable", [HEALTH_FAULTED] = "faulted"};
	return names[health];
}

const char *replica_health_name(enum replica_health state)
{
	static const char *const names[] = {
		[REPLICA_IN_SYNC] = "in-sync", [REPLICA_REBUILDING] = "rebuilding",
		[REPLICA_WAITING] = "waiting", [REPLICA_OFFLINE] = "offline",
		[REPLICA_STALE] = "stale",     [REPLICA_FAILED] = "failed",
		[REPLICA_UNKNOWN] = "unknown"};
	return names[state];
}

const char *health_cause_name(enum health_cause cause)
{
	static const char *const names[] = {[WHY_NONE] = "",
					    [WHY_PRIMARY_UNREACHABLE] = "PrimaryUnreachable",
					    [WHY_PRIMARY_RESTARTING] = "PrimaryRestarting",
					    [WHY_NOT_KNOWN] = "NotKnown",
					    [WHY_POOL_NOT_OPEN] = "PoolNotOpen",
					    [WHY_CREATING] = "Creating",
					    [WHY_DELETING] = "Deleting",
					    [WHY_DATA_LOST] = "DataLost",
					    [WHY_DIVERGED] = "ReplicasDiverged",
					    [WHY_STALE] = "ReplicasStale",
					    [WHY_REPLICAS_MISSING] = "ReplicasMissing",
					    [WHY_METASTORE] = "MetastoreUnreachable",
					    [WHY_CONFIRMATION] = "MetastoreRestored",
					    [WHY_REPLICAS_OFFLINE] = "ReplicasOffline",
					    [WHY_NO_MAJORITY] = "NoMajority",
					    [WHY_BELOW_MINIMUM] = "BelowMinInSync",
					    [WHY_REPLICA_STALLED] = "ReplicaStalled",
					    [WHY_DISK_FAILING] = "DiskFailing",
					    [WHY_TARGET_WAIT] = "WaitingForBackupTarget",
					    [WHY_RESTORE_STALLED] = "RestoreStalled",
					    [WHY_STARTING] = "Starting",
					    [WHY_REQUESTS_WAIT] = "RequestsWait",
					    [WHY_RESYNC] = "Resyncing",
					    [WHY_TOO_FEW_REPLICAS] = "TooFewReplicas",
					    [WHY_POOL_FILE_DELETED] = "PoolFileDeleted",
					    [WHY_POOL_FULL] = "PoolFull",
					    [WHY_KEY_MISSING] = "MasterKeyMissing",
					    [WHY_FILE_SYSTEM_BROKEN] = "FileSystemBroken",
					    [WHY_ACCESS_LIST] = "AccessListUndecided",
					    [WHY_TAKEN_OVER] = "TakenOver",
					    [WHY_REPLICAS_DIFFER] = "ReplicasDiffer",
					    [WHY_BLOCKS_DAMAGED] = "BlocksDamaged"};
	return names[cause];
}

const char *volume_wait_name(enum volume_wait wait)
{
	static const char *const names[VOLUME_WAITS] = {[WAIT_POWER_LOSS] = "later-writes",
							[WAIT_MAJORITY] = "majority",
							[WAIT_MINIMUM] = "min-in-sync",
							[WAIT_METASTORE] = "metastore",
							[WAIT_REPLICA_DATA] = "replica-data",
							[WAIT_CONFIRMATION] = "confirmation",
							[WAIT_ADMISSION] = "admission",
							[WAIT_ACCESS_LIST] = "access-list",
							[WAIT_CLAIM] = "claim",
							[WAIT_PREVIOUS_PRIMARY] = "previous-primary",
							[WAIT_OLD_REQUESTS] = "old-requests",
							[WAIT_NEW_EPOCH] = "new-epoch"};
	return names[wait] ?: "";
}

const char *rebuild_pause_name(enum rebuild_pause pause)
{
	static const char *const names[] = {
		[PAUSE_NONE] = "", [PAUSE_POOL_FULL] = "pool-full", [PAUSE_SNAPSHOTS] = "snapshots"};
	return names[pause];
}

enum contact health_contact(const struct contact_facts *f)
{
	if (f->responded)
		return CONTACT_RESPONDS;
	/* Without the metastore, heartbeats are old news, and a node that reaches nobody may be the one that is cut off. */
	if (!f->metastore_reachable)
		return f->failed && f->any_other_responded && !f->asker_is_cut_off ? CONTACT_UNREACHABLE
										   : CONTACT_UNKNOWN;
	return (f->failed && !f->asker_is_cut_off) || !f->has_heartbeat ? CONTACT_UNREACHABLE
									: CONTACT_HEARTBEAT;
}

struct health_summary health_of_node(const struct node_health_facts *f)
{
	if (f->is_cut_off)
		return (struct health_summary){
			HEALTH_UNAVAILABLE,
			f->drops_large_frames
				? "it runs, but is cut off from the storage network: its link drops large "
				  "frames, so check the MTU of its interface and switch port"
				: "it runs, but is cut off from the storage network"};
	if (f->contact == CONTACT_UNREACHABLE)
		return (struct health_summary){HEALTH_UNAVAILABLE, "it is unreachable"};
	if (f->contact == CONTACT_UNKNOWN)
		return (struct health_summary){HEALTH_UNKNOWN, "neither it nor the metastore can be reached"};
	if (f->keeps_restarting)
		return (struct health_summary){HEALTH_DEGRADED, "its daemon keeps restarting"};
	if (f->lacks_address)
		return (struct health_summary){HEALTH_DEGRADED, "other nodes cannot reach its address"};
	if (f->lacks_metastore)
		return (struct health_summary){HEALTH_DEGRADED, "it cannot use the metastore"};
	if (f->refuses_connections)
		return (struct health_summary){HEALTH_DEGRADED, "it has reached a connection limit"};
	if (f->has_unhealthy_pool)
		return (struct health_summary){HEALTH_DEGRADED, "one of its pools is not healthy"};
	if (f->is_not_ready)
		return (struct health_summary){HEALTH_DEGRADED, "it is not ready"};
	return (struct health_summary){HEALTH_HEALTHY, ""};
}

struct health_summary health_of_pool(const struct pool_health_facts *f)
{
	if (f->contact == CONTACT_UNREACHABLE)
		return (struct health_summary){HEALTH_UNAVAILABLE, "its node is unreachable"};
	if (f->contact == CONTACT_UNKNOWN)
		return (struct health_summary){HEALTH_UNKNOWN,
					       "neither its node nor the metastore can be reached"};
	if (!f->is_open)
		return (struct health_summary){HEALTH_UNAVAILABLE, "it is not open"};
	if (f->disk_is_stalled)
		return (struct health_summary){HEALTH_UNAVAILABLE, "its disk completes no requests"};
	if (f->disk_is_failing)
		return (struct health_summary){HEALTH_DEGRADED, "its disk returns I/O errors"};
	if (f->lost_volumes)
		return (struct health_summary){HEALTH_FAULTED, "part of its volume catalog is lost"};
	if (f->file_is_deleted)
		return (struct health_summary){HEALTH_DEGRADED, "its file was deleted"};
	if (f->has_many_errors)
		return (struct health_summary){HEALTH_DEGRADED, "its disk keeps returning wrong data"};
	if (f->lost_pages)
		return (struct health_summary){HEALTH_DEGRADED, "some of its metadata is damaged"};
	if (f->file_system_is_full && f->is_block_device)
		return (struct health_summary){HEALTH_DEGRADED, "the thin pool under its device is full"};
	if (f->file_system_is_full)
		return (struct health_summary){HEALTH_DEGRADED, "the file system that holds it is full"};
	if (f->is_full)
		return (struct health_summary){HEALTH_DEGRADED, "it is full"};
	return (struct health_summary){HEALTH_HEALTHY, ""};
}

uint32_t health_percent(uint64_t done_bytes, uint64_t total_bytes)
{
	return total_bytes ? (uint32_t)((unsigned __int128)u64_min(done_bytes, total_bytes - 1) * 100 /
					total_bytes)
			   : 0;
}

static enum replica_health health_of_replica(const struct replica_health_facts *r)
{
	bool has_stalled = r->has_trouble && r->role == ROLE_OUT_OF_SET &&
			   r->contact != CONTACT_UNREACHABLE && r->pool_is_open;
	if (has_stalled && (r->link == LINK_OPEN || r->link == LINK_LOST || r->link == LINK_NOT_REPORTED))
		return REPLICA_FAILED;
	if (r->is_about_to_stop && r->role == ROLE_OUT_OF_SET &&
	    (r->link == LINK_OPEN || r->link == LINK_NOT_REPORTED))
		return REPLICA_OFFLINE;
	switch (r->link) {
	case LINK_LOST:
		return REPLICA_OFFLINE;
	case LINK_STALE:
		return r->role == ROLE_JOINING ? REPLICA_WAITING
					       : REPLICA_STALE; /* its rebuild starts again */
	case LINK_FAILED:
	case LINK_DAMAGED:
		return REPLICA_FAILED;
	case LINK_AHEAD:
	case LINK_PAUSED:
		return REPLICA_WAITING;
	case LINK_NOT_REPORTED:
		if (r->contact == CONTACT_UNKNOWN)
			return REPLICA_UNKNOWN;
		if (r->contact == CONTACT_UNREACHABLE || !r->pool_is_open)
			return REPLICA_OFFLINE;
		return r->role == ROLE_IN_SET ? REPLICA_IN_SYNC : REPLICA_WAITING;
	case LINK_OPEN:
		break;
	}
	return r->role == ROLE_IN_SET	 ? REPLICA_IN_SYNC
	       : r->role == ROLE_JOINING ? REPLICA_REBUILDING
					 : REPLICA_WAITING;
}

/* What the replicas amount to. */
struct tally {
	uint32_t offline_in_set, damaged_in_set, stale, ahead, needed, full, blocking, awaited, failing,
		in_maintenance, file_deleted;
};

static void decide(struct volume_health *h, enum health health, enum health_cause cause)
{
	h->health = health;
	h->cause = cause;
}

static void decide_not_serving(const struct volume_health_facts *f, const struct tally *t,
			       struct volume_health *h)
{
	if (f->wait == WAIT_CONFIRMATION)
		decide(h, HEALTH_UNAVAILABLE, WHY_CONFIRMATION);
	else if (t->stale && t->ahead)
		decide(h, HEALTH_FAULTED, WHY_DIVERGED);
	else if (f->wait == WAIT_REPLICA_DATA)
		decide(h, HEALTH_FAULTED, WHY_REPLICAS_MISSING);
	else if (f->wait == WAIT_METASTORE)
		decide(h, HEALTH_UNAVAILABLE, WHY_METASTORE);
	else if (t->stale && !h->in_sync) /* an offline replica may still have the latest writes */
		decide(h, t->offline_in_set ? HEALTH_UNAVAILABLE : HEALTH_FAULTED, WHY_STALE);
	else if (f->wait == WAIT_MAJORITY && h->in_sync)
		decide(h, HEALTH_UNAVAILABLE, WHY_NO_MAJORITY);
	else if (t->offline_in_set && (!h->in_sync || f->wait == WAIT_POWER_LOSS))
		decide(h, HEALTH_UNAVAILABLE, WHY_REPLICAS_OFFLINE);
	else /* it needs no more than it has, so no salvage must be suggested */
		decide(h, HEALTH_UNAVAILABLE, WHY_STARTING);
}

struct volume_health health_of_volume(const struct volume_health_facts *f)
{
	struct volume_health h = {.wanted = f->wanted ? f->wanted : f->replica_count};
	struct tally t = {0};
	uint64_t done_bytes = 0, total_bytes = 0;
	assert(f->replica_count <= HEALTH_REPLICAS_MAX);
	for (uint32_t i = 0; i < f->replica_count; i++) {
		const struct replica_health_facts *r = &f->replicas[i];
		h.states[i] = health_of_replica(r);
		h.in_sync += h.states[i] == REPLICA_IN_SYNC;
		t.offline_in_set += r->role == ROLE_IN_SET && h.states[i] == REPLICA_OFFLINE;
		t.damaged_in_set += r->role == ROLE_IN_SET && r->link == LINK_DAMAGED;
		t.stale += r->link == LINK_STALE && r->role != ROLE_JOINING;
		t.ahead += r->link == LINK_AHEAD;
		t.full += h.states[i] == REPLICA_IN_SYNC && r->pool_is_full;
		t.failing += h.states[i] == REPLICA_IN_SYNC && r->disk_is_failing;
		t.file_deleted += h.states[i] == REPLICA_IN_SYNC && r->pool_file_is_deleted;
		t.needed += r->is_needed;
		t.in_maintenance += h.states[i] == REPLICA_OFFLINE && r->in_maintenance &&
				    (r->pool_is_open || r->contact == CONTACT_UNREACHABLE);
		t.awaited += r->blocks_requests;
		/* A replica on a dead node is reported as offline instead, but only once its session has ended. */
		t.blocking +=
			r->blocks_requests && (r->contact != CONTACT_UNREACHABLE || r->link == LINK_OPEN);
		if (h.states[i] == REPLICA_REBUILDING) {
			h.is_rebuilding = true;
			done_bytes += r->done_bytes;
			total_bytes += r->total_bytes;
		}
	}
	h.rebuild_percent = health_percent(done_bytes, total_bytes);

	/* A local volume is served whenever its pool is open, so a heartbeat is evidence enough, unless its clients may not get through either.
	 * A replicated one may be waiting. */
	bool is_known = f->contact == CONTACT_RESPONDS ||
			(f->contact == CONTACT_HEARTBEAT && !f->is_replicated && !f->is_silent);
	bool serves = f->serves || (f->wait == WAIT_CHANGE && h.in_sync);
	if (f->contact == CONTACT_UNREACHABLE)
		decide(&h, HEALTH_UNAVAILABLE, WHY_PRIMARY_UNREACHABLE);
	else if (!is_known)
		decide(&h, HEALTH_UNKNOWN, WHY_NOT_KNOWN);
	else if (!f->is_replicated && f->wait == WAIT_METASTORE)
		decide(&h, HEALTH_UNKNOWN, WHY_METASTORE);
	else if (!f->is_replicated && !h.in_sync)
		decide(&h, HEALTH_UNAVAILABLE, WHY_POOL_NOT_OPEN);
	else if (f->is_creating || f->is_deleting)
		decide(&h, HEALTH_UNAVAILABLE, f->is_creating ? WHY_CREATING : WHY_DELETING);
	else if (f->missing_key && f->wait != WAIT_REPLICA_DATA && !(f->is_replicated ? serves : f->is_open))
		decide(&h, HEALTH_UNAVAILABLE, WHY_KEY_MISSING);
	else if (f->is_damaged || t.needed || (t.damaged_in_set && !h.in_sync && !t.offline_in_set))
		decide(&h, HEALTH_FAULTED, WHY_DATA_LOST);
	else if (f->restore.waiting_ms >= HEALTH_TARGET_WAIT_MS && (!f->is_replicated || serves))
		decide(&h, HEALTH_UNAVAILABLE, WHY_TARGET_WAIT);
	else if (f->wait == WAIT_MINIMUM)
		decide(&h, HEALTH_UNAVAILABLE, WHY_BELOW_MINIMUM);
	else if (t.blocking && f->wait != WAIT_METASTORE)
		/* NOLINTNEXTLINE(bugprone-branch-clone): the order of the causes matters */
		decide(&h, HEALTH_UNAVAILABLE, WHY_REPLICA_STALLED);
	else if (t.failing && t.failing == h.in_sync)
		decide(&h, HEALTH_UNAVAILABLE, WHY_DISK_FAILING);
	else if (f->is_replicated && (!serves || (!h.in_sync && t.offline_in_set)))
		decide_not_serving(f, &t, &h);
	else if (t.awaited) /* on a dead node, and not removed yet */
		decide(&h, HEALTH_UNAVAILABLE, WHY_REPLICA_STALLED);
	else if (f->wait == WAIT_ADMISSION)
		decide(&h, HEALTH_UNAVAILABLE, WHY_METASTORE);
	else if (f->waited_ms >= HEALTH_WAIT_MS)
		decide(&h, HEALTH_UNAVAILABLE,
		       t.full			  ? WHY_POOL_FULL
		       : f->resync.holds_requests ? WHY_RESYNC
						  : WHY_REQUESTS_WAIT);
	else if (f->wait == WAIT_ACCESS_LIST)
		decide(&h, HEALTH_DEGRADED, WHY_ACCESS_LIST);
	else if (f->missing_key)
		decide(&h, HEALTH_DEGRADED, WHY_KEY_MISSING);
	else if (h.in_sync < h.wanted || !h.in_sync)
		decide(&h, h.is_rebuilding ? HEALTH_REBUILDING : HEALTH_DEGRADED, WHY_TOO_FEW_REPLICAS);
	else if (t.file_deleted)
		decide(&h, HEALTH_DEGRADED, WHY_POOL_FILE_DELETED);
	else if (t.full)
		decide(&h, HEALTH_DEGRADED, WHY_POOL_FULL);
	else if (f->has_unreadable_blocks)
		decide(&h, HEALTH_DEGRADED, WHY_BLOCKS_DAMAGED);
	else if (f->replicas_differ)
		decide(&h, HEALTH_DEGRADED, WHY_REPLICAS_DIFFER);
	else if (f->restore.is_stalled || f->restore.is_stopped)
		decide(&h, HEALTH_DEGRADED, WHY_RESTORE_STALLED);
	else if (f->broken_mount_node)
		decide(&h, HEALTH_DEGRADED, WHY_FILE_SYSTEM_BROKEN);
	else if (f->taken_over_by)
		decide(&h, HEALTH_DEGRADED, WHY_TAKEN_OVER);
	else if (f->resync.total_bytes)
		decide(&h, HEALTH_REBUILDING, WHY_RESYNC);
	/* It looks well for a moment after each start, and its clients get nothing done. */
	if (f->keeps_restarting && (h.health < HEALTH_UNKNOWN || h.cause == WHY_STARTING))
		decide(&h, HEALTH_UNAVAILABLE, WHY_PRIMARY_RESTARTING);
	h.is_due_to_maintenance = h.health == HEALTH_DEGRADED && h.cause == WHY_TOO_FEW_REPLICAS &&
				  h.in_sync + t.in_maintenance + f->awaited_count >= h.wanted && !t.full &&
				  !t.file_deleted && !f->has_unreadable_blocks && !f->replicas_differ &&
				  !f->restore.is_stalled && !f->restore.is_stopped && !f->broken_mount_node;
	assert(h.health != HEALTH_HEALTHY || (is_known && h.in_sync && h.in_sync >= h.wanted));
	return h;
}
