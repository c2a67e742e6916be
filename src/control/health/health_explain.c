/* health_explain.c: a volume's health in words, and a command that works in that state. See health.h. */
#include "control/health/health.h"

#include <stdio.h>

#define PUT(field, ...) snprintf(field, sizeof(field), __VA_ARGS__)

const char *health_replica_reason(const struct replica_health_facts *r, enum replica_health state)
{
	if (r->file_system_is_full && !r->has_trouble &&
	    (r->link == LINK_FAILED || (r->link == LINK_OPEN && state == REPLICA_WAITING)))
		return "the file system that holds its pool is full";
	switch (state) {
	case REPLICA_IN_SYNC:
	case REPLICA_REBUILDING:
		return r->has_trouble ? r->error : "";
	case REPLICA_WAITING:
		if (r->link == LINK_PAUSED)
			return r->error;
		return r->link == LINK_AHEAD ? "has writes that the other replicas lack" : "out of date";
	case REPLICA_STALE:
		return "rolled back: restored from an older image?";
	case REPLICA_FAILED:
		if (r->is_unlisted)
			return "part of its pool's volume catalog is lost";
		return r->link == LINK_DAMAGED ? "its metadata is damaged" : r->error;
	case REPLICA_UNKNOWN:
		return "its node is unreachable from this node";
	case REPLICA_OFFLINE:
		break;
	}
	if (r->is_cut_off)
		return "node cut off from the storage network";
	if (r->is_reached_by_others && r->pool_is_open && r->link == LINK_LOST)
		return "unreachable from the primary; other nodes reach it";
	if (r->contact == CONTACT_UNREACHABLE)
		return r->in_maintenance ? "node in maintenance" : "node unreachable";
	if (!r->pool_is_open)
		return "pool not open";
	if (r->is_about_to_stop)
		return r->in_maintenance ? "node in maintenance" : "node stopping";
	return r->contact == CONTACT_RESPONDS && *r->error ? r->error : "unreachable from the primary";
}

/* The first replica in that state; NULL: there is none. */
static const struct replica_health_facts *first(const struct volume_health_facts *f,
						const struct volume_health *h, enum replica_health state)
{
	for (uint32_t i = 0; i < f->replica_count; i++)
		if (h->states[i] == state)
			return &f->replicas[i];
	return NULL;
}

/* The reachable replica with the latest data. One that was being rebuilt is incomplete, and cannot be salvaged. */
static const struct replica_health_facts *salvageable(const struct volume_health_facts *f,
						      const struct volume_health *h)
{
	const struct replica_health_facts *best = NULL;
	for (uint32_t i = 0; i < f->replica_count; i++) {
		const struct replica_health_facts *r = &f->replicas[i];
		enum replica_health state = h->states[i];
		bool is_usable =
			state == REPLICA_IN_SYNC || state == REPLICA_WAITING || state == REPLICA_STALE;
		if (r->link == LINK_AHEAD)
			return r;
		/* One that was rolled back may still be in the set, beside one that has only lost power. */
		if (best && r->role == ROLE_IN_SET && best->role == ROLE_IN_SET && is_usable &&
		    (r->link == LINK_STALE) != (best->link == LINK_STALE))
			best = r->link == LINK_STALE ? best : r;
		else if (is_usable && r->role != ROLE_JOINING &&
			 (!best || r->role < best->role ||
			  (r->role == best->role && r->since_ns > best->since_ns)))
			best = r;
	}
	return best;
}

static void advise_return(const struct volume_health_facts *f, const struct volume_health *h,
			  const struct replica_health_facts *r, struct health_explanation *out)
{
	const bool has_none_left = f->is_replicated && !h->in_sync && !salvageable(f, h) &&
				   (h->cause == WHY_REPLICAS_OFFLINE || h->cause == WHY_PRIMARY_UNREACHABLE);
	if (r->contact != CONTACT_UNREACHABLE && !r->pool_is_open) {
		PUT(out->advice, "The volume returns when pool %s opens. To see why it does not", r->pool);
		PUT(out->command, "oxbow pool show %s", r->pool_ref);
	} else {
		PUT(out->advice,
		    "Bring %s back: the volume then returns with all its data. %sTo check the node", r->node,
		    has_none_left ? "If every replica is gone for good, move the volume to a running node, "
				    "delete it, "
				    "and restore a backup. "
				  : "");
		PUT(out->command, "oxbow node list");
	}
}

static void advise_salvage(const struct volume_health_facts *f, const struct volume_health *h,
			   struct health_explanation *out)
{
	const struct replica_health_facts *keep = salvageable(f, h), *offline = first(f, h, REPLICA_OFFLINE);
	if (!keep) {
		if (offline)
			advise_return(f, h, offline, out);
		return;
	}
	out->salvage_from = h->cause == WHY_DIVERGED ? NULL : keep;
	if (h->cause == WHY_DIVERGED)
		PUT(out->advice,
		    "Choose the replica to keep; writes that only the others have are lost. To keep "
		    "the writes from before the restore");
	else if (offline)
		PUT(out->advice,
		    "Bring %s/%s back. If it is gone for good, continue with %s/%s and lose the writes "
		    "that it lacks",
		    offline->node, offline->pool, keep->node, keep->pool);
	else
		PUT(out->advice, "To continue with %s/%s and lose the writes that it lacks", keep->node,
		    keep->pool);
	PUT(out->command, "oxbow volume salvage %s --pool %s --accept-loss", f->ref, keep->pool_ref);
}

/* False: some in-sync replica is still in its pool's catalog. */
static bool explain_catalog(const struct volume_health_facts *f, const struct volume_health *h,
			    struct health_explanation *out)
{
	const struct replica_health_facts *lost = NULL;
	for (const struct replica_health_facts *r = f->replicas; r < f->replicas + f->replica_count; r++) {
		if (r->role == ROLE_IN_SET && !r->is_unlisted)
			return false;
		lost = r->role == ROLE_IN_SET ? r : lost;
	}
	if (!lost)
		return false;
	PUT(out->message,
	    "its in-sync replica in %s/%s cannot be opened: part of that pool's volume catalog is lost",
	    lost->node, lost->pool);
	if (salvageable(f, h)) {
		advise_salvage(f, h, out);
	} else {
		PUT(out->advice,
		    "Restore the volume from a backup, or the pool's disk from an image. To see the damage");
		PUT(out->command, "oxbow pool check %s", lost->pool_ref);
	}
	return true;
}

/* V14. A salvage fences nobody, so it is no advice while the replicas that have not answered are on running nodes. */
static void explain_confirmation(const struct volume_health_facts *f, const struct volume_health *h,
				 struct health_explanation *out)
{
	const struct replica_health_facts *awaited = NULL;
	bool is_any_down = false;
	for (const struct replica_health_facts *r = f->replicas; r < f->replicas + f->replica_count; r++) {
		if (r->role != ROLE_IN_SET || (r->link != LINK_NOT_REPORTED && r->link != LINK_LOST))
			continue;
		awaited = r;
		is_any_down |= r->contact == CONTACT_UNREACHABLE || !r->pool_is_open;
	}
	PUT(out->message,
	    "the metastore was rolled back, so every in-sync replica has to confirm the replica set");
	if (!awaited || is_any_down) {
		advise_salvage(f, h, out);
		return;
	}
	PUT(out->advice,
	    "Wait: %s is running, and has not answered yet. If this lasts, check its network. To see its "
	    "address",
	    awaited->node);
	PUT(out->command, "oxbow node list");
}

/* V18: a restored metastore may name a key that was rotated out and destroyed. Only replicas then have the current one. */
static void explain_key(const struct volume_health_facts *f, const struct volume_health *h,
			struct health_explanation *out)
{
	const struct replica_health_facts *offline = first(f, h, REPLICA_OFFLINE);
	if (offline && f->is_replicated && h->health != HEALTH_DEGRADED) {
		PUT(out->message,
		    "it is encrypted, and %s lacks its master key, %s; the replica in %s/%s is offline",
		    f->primary, f->missing_key, offline->node, offline->pool);
		PUT(out->advice,
		    "Give that key to oxbowd on %s. If the metastore was restored to before a key rotation, "
		    "bring that "
		    "replica back instead. To see which keys each node has",
		    f->primary);
	} else {
		PUT(out->message, "it is encrypted, and %s lacks its master key, %s%s", f->primary,
		    f->missing_key,
		    h->health == HEALTH_DEGRADED ? ", so it could not be opened there again" : "");
		PUT(out->advice, "Give that key to oxbowd on %s. To see which keys each node has",
		    f->primary);
	}
	PUT(out->command, "oxbow key list");
}

static void explain_primary(const struct volume_health_facts *f, const struct volume_health *h,
			    enum health_next next, const char *next_node, struct health_explanation *out)
{
	const struct replica_health_facts *older = salvageable(f, h);
	PUT(out->message, "its %s, %s, is unreachable", f->is_replicated ? "primary" : "node", f->primary);
	if (f->is_replicated && next != NEXT_FAIL_OVER && !f->has_heartbeat)
		out->salvage_from = older;
	if (next == NEXT_FAIL_OVER) {
		PUT(out->advice, "To fail over now");
		PUT(out->command, "oxbow volume move %s --to %s", f->ref, next_node);
	} else if (f->has_heartbeat) { /* a salvage would throw away what it is writing now */
		PUT(out->advice, "To find out, run on %s", f->primary);
		PUT(out->command, "oxbow volume why %s", f->ref);
	} else if (older && !h->in_sync) {
		PUT(out->advice,
		    "No in-sync replica is reachable: bring %s back. If it is gone for good, move the "
		    "volume to the out-of-date replica, then salvage it",
		    f->primary);
		PUT(out->command, "oxbow volume move %s --to %s", f->ref, older->node);
	} else {
		advise_return(f, h, &(struct replica_health_facts){.node = f->primary, .contact = f->contact},
			      out);
	}
}

static void explain_count(const struct volume_health *h, struct health_explanation *out)
{
	if (h->in_sync > h->wanted)
		PUT(out->message, "%u replicas are in sync, and the replica count is %u", h->in_sync,
		    h->wanted);
	else
		PUT(out->message, "%u of %u replicas %s in sync", h->in_sync, h->wanted,
		    h->in_sync == 1 ? "is" : "are");
}

/* False: no rebuild has paused. */
static bool advise_pause(const struct volume_health_facts *f, struct health_explanation *out)
{
	for (const struct replica_health_facts *r = f->replicas; r < f->replicas + f->replica_count; r++) {
		if (r->link != LINK_PAUSED)
			continue;
		PUT(out->advice,
		    "The rebuild of %s/%s keeps what it has copied, and goes on by itself. It ends sooner "
		    "with more space in the in-sync replicas' pools, or fewer writes. If it is throttled",
		    r->node, r->pool);
		PUT(out->command, "oxbow job throttle none");
		out->needs_attention |= r->pause == PAUSE_POOL_FULL; /* that can recur without end */
		return true;
	}
	return false;
}

/* It is out of the set although its node and pool are up, so there is nothing to bring back. */
static bool is_failed_in_place(const struct volume_health_facts *f, const struct volume_health *h,
			       const struct replica_health_facts *r)
{
	return r && (h->states[r - f->replicas] == REPLICA_FAILED ||
		     (r->contact == CONTACT_RESPONDS && r->pool_is_open && !r->is_cut_off &&
		      !r->is_about_to_stop));
}

static void explain_too_few(const struct volume_health_facts *f, const struct volume_health *h,
			    enum health_next next, struct health_explanation *out)
{
	const struct replica_health_facts *bad = first(f, h, REPLICA_OFFLINE);
	bad = bad ? bad : first(f, h, REPLICA_FAILED);
	explain_count(h, out);
	if (h->is_due_to_maintenance && !bad && f->awaited_count) {
		size_t used = strlen(out->message);
		snprintf(out->message + used, sizeof(out->message) - used, ", because %s is in maintenance",
			 f->awaited_node);
		PUT(out->advice, "Oxbow adds a replica there when the maintenance ends. To end it");
		PUT(out->command, "oxbow node uncordon %s", f->awaited_node);
		out->needs_attention = false;
		return;
	}
	if (h->is_due_to_maintenance && bad && bad->in_maintenance) {
		size_t used = strlen(out->message);
		snprintf(out->message + used, sizeof(out->message) - used, ", because %s is in maintenance",
			 bad->node);
		PUT(out->advice,
		    "Oxbow resyncs %s/%s when its daemon has restarted, or the maintenance ends. To end it",
		    bad->node, bad->pool);
		PUT(out->command, "oxbow node uncordon %s", bad->node);
		out->needs_attention = false;
		return;
	}
	out->needs_attention = next == NEXT_NO_POOL || (bad && h->health == HEALTH_DEGRADED);
	for (uint32_t i = 0; i < f->replica_count; i++) {
		if (!f->replicas[i].pool_is_full || f->replicas[i].role != ROLE_IN_SET)
			continue;
		size_t used = strlen(out->message);
		snprintf(out->message + used, sizeof(out->message) - used,
			 ", and pool %s/%s is full, so writes that need new space fail", f->replicas[i].node,
			 f->replicas[i].pool);
		out->needs_attention = true;
		break;
	}
	if (advise_pause(f, out))
		return;
	if (next == NEXT_NO_POOL && bad && bad->contact != CONTACT_UNREACHABLE && !bad->pool_is_open) {
		PUT(out->advice, "Reconnect the disk of %s/%s. To replace it with a new disk, run on %s",
		    bad->node, bad->pool, bad->node);
		PUT(out->command, "oxbow pool replace %s PATH", bad->pool);
	} else if (next == NEXT_NO_POOL) {
		uint32_t possible = 0;
		for (uint32_t i = 0; i < f->replica_count; i++)
			possible += h->states[i] != REPLICA_OFFLINE && h->states[i] != REPLICA_FAILED;
		if (is_failed_in_place(f, h, bad) && (bad->pool_is_full || bad->file_system_is_full))
			PUT(out->advice,
			    "Oxbow rebuilds %s/%s once that pool has space. Free some, or add a node or "
			    "pool. "
			    "To run with fewer replicas instead",
			    bad->node, bad->pool);
		else if (is_failed_in_place(f, h, bad))
			PUT(out->advice,
			    "Oxbow keeps retrying %s/%s. Remove the cause, or add a node or pool. To run "
			    "with fewer replicas instead",
			    bad->node, bad->pool);
		else if (bad)
			PUT(out->advice,
			    "Bring %s/%s back, or add a node or pool. To run with fewer replicas instead",
			    bad->node, bad->pool);
		else
			PUT(out->advice, "Add a node or pool. To run with fewer replicas instead");
		PUT(out->command, "oxbow volume set %s --replicas %u", f->ref, possible ? possible : 1);
	} else if (bad && !bad->in_maintenance && next == NEXT_REBUILD) {
		PUT(out->advice, "To delete the replica in %s/%s and rebuild now", bad->node, bad->pool);
		PUT(out->command, "oxbow replica remove %s %s", f->ref, bad->pool_ref);
	} else if (bad && bad->in_maintenance && f->wanted) {
		PUT(out->advice,
		    "Oxbow resyncs %s/%s when it returns. To end the maintenance, so that it can be replaced",
		    bad->node, bad->pool);
		PUT(out->command, "oxbow node uncordon %s", bad->node);
	} else if (bad && !f->wanted) {
		PUT(out->advice,
		    "Its replicas were placed manually, so Oxbow resyncs %s/%s when it returns but does not "
		    "replace it. To remove it",
		    bad->node, bad->pool);
		PUT(out->command, "oxbow replica remove %s %s", f->ref, bad->pool_ref);
	}
}

/* It is the likeliest to have every write, and so to need no rebuild. NULL: none is offline. */
static const struct replica_health_facts *offline_last(const struct volume_health_facts *f,
						       const struct volume_health *h)
{
	const struct replica_health_facts *last = NULL;
	for (const struct replica_health_facts *r = f->replicas; r < f->replicas + f->replica_count; r++)
		if (h->states[r - f->replicas] == REPLICA_OFFLINE && (!last || r->since_ns > last->since_ns))
			last = r;
	return last;
}

static void explain_pool_full(const struct volume_health_facts *f, const struct volume_health *h,
			      struct health_explanation *out)
{
	uint32_t full_count = 0;
	for (const struct replica_health_facts *r = f->replicas; r < f->replicas + f->replica_count; r++)
		if (r->pool_is_full && r->file_system_is_full &&
		    h->states[r - f->replicas] == REPLICA_IN_SYNC) {
			PUT(out->message,
			    "the file system that holds pool %s/%s is full, so %s takes no new data", r->node,
			    r->pool, h->in_sync > 2 ? "that replica" : "the volume");
			PUT(out->advice,
			    "Free space in that file system, or enlarge it. For a pool on a thin "
			    "device, extend the thin pool. To see the pool's path");
			PUT(out->command, "oxbow pool show %s", r->pool_ref);
		} else if (r->pool_is_full && h->states[r - f->replicas] == REPLICA_IN_SYNC) {
			PUT(out->message, "pool %s/%s is full, so writes that need new space fail%s", r->node,
			    r->pool, ++full_count > 1 ? ". Other pools of its replicas are full too" : "");
			PUT(out->advice, "Trim the volume (fstrim), delete snapshots or volumes, or grow "
					 "each full pool or its file system. To see what is in this one");
			PUT(out->command, "oxbow volume list --pool %s", r->pool_ref);
		}
}

static void explain_minimum(const struct volume_health_facts *f, const struct volume_health *h,
			    struct health_explanation *out)
{
	const struct replica_health_facts *bad = offline_last(f, h);
	bad = bad ? bad : first(f, h, REPLICA_FAILED);
	const uint32_t in_sync = (uint32_t)u64_max(u64_min(h->in_sync, f->min_in_sync - 1), 1);
	PUT(out->message, "writes wait until %u replicas are in sync (--min-in-sync), and %u %s",
	    f->min_in_sync, in_sync, in_sync == 1 ? "is" : "are");
	if (h->is_rebuilding || first(f, h, REPLICA_WAITING))
		PUT(out->advice, "They resume when the rebuild ends. To write to fewer replicas now");
	else if (is_failed_in_place(f, h, bad) && (bad->pool_is_full || bad->file_system_is_full))
		PUT(out->advice,
		    "Pool %s/%s has too little space for its replica. Free some there, grow it, or add a "
		    "node or pool. To write to fewer replicas instead",
		    bad->node, bad->pool);
	else if (is_failed_in_place(f, h, bad))
		PUT(out->advice,
		    "Oxbow keeps retrying %s/%s. Remove the cause, or add a node or pool. To write to fewer "
		    "replicas instead",
		    bad->node, bad->pool);
	else if (bad)
		PUT(out->advice, "Bring %s/%s back. To write to fewer replicas instead", bad->node,
		    bad->pool);
	else
		PUT(out->advice, "Add a node or pool. To write to fewer replicas instead");
	PUT(out->command, "oxbow volume set %s --min-in-sync %u", f->ref, in_sync);
}

/* A replica in the set that holds requests up, or one that is only slow. */
static void explain_trouble(const struct volume_health_facts *f, const struct volume_health *h,
			    struct health_explanation *out)
{
	for (const struct replica_health_facts *r = f->replicas; r < f->replicas + f->replica_count; r++) {
		if (h->cause == WHY_REPLICA_STALLED ? !r->blocks_requests
						    : !r->has_trouble || r->role != ROLE_IN_SET)
			continue;
		out->needs_attention = true;
		if (h->cause == WHY_REPLICA_STALLED) {
			bool has_others = h->in_sync > (h->states[r - f->replicas] == REPLICA_IN_SYNC);
			PUT(out->message, "requests wait for %s/%s (%.150s)%s", r->node, r->pool, r->error,
			    has_others ? "" : ", and no other replica can take over");
			PUT(out->advice,
			    "Check that disk and the network of %s. Requests resume when it responds. To see "
			    "the pool",
			    r->node);
			PUT(out->command, "oxbow pool show %s", r->pool_ref);
		} else {
			size_t used = strlen(out->message);
			snprintf(out->message + used, sizeof(out->message) - used,
				 ", but %s/%s is slow: %.150s", r->node, r->pool, r->error);
			if (*out->command)
				return;
			PUT(out->advice,
			    "Every write waits for it. Check that disk and the network of %s. To remove the "
			    "replica",
			    r->node);
			PUT(out->command, "oxbow replica remove %s %s", f->ref, r->pool_ref);
		}
		return;
	}
}

/* A restart loses that replica, so this advice replaces any other. */
static void explain_deleted_file(const struct volume_health_facts *f, const struct volume_health *h,
				 struct health_explanation *out)
{
	for (const struct replica_health_facts *r = f->replicas; r < f->replicas + f->replica_count; r++) {
		if (!r->pool_file_is_deleted || h->states[r - f->replicas] != REPLICA_IN_SYNC)
			continue;
		const size_t used = strlen(out->message);
		snprintf(out->message + used, sizeof(out->message) - used,
			 "%sthe file of pool %s/%s was deleted, so %s is lost when oxbowd stops on %s",
			 used ? ", and " : "", r->node, r->pool,
			 h->in_sync > 1 ? "the replica in it" : "the volume's data", r->node);
		if (f->wanted)
			PUT(out->advice, "Keep oxbowd running. To move the data, run on %s", r->node);
		else /* only a volume with a placement policy leaves a pool by itself */
			PUT(out->advice,
			    "Keep oxbowd running. To move the data, run 'oxbow volume set %s --replicas %u' "
			    "on %s, and then",
			    f->ref, h->wanted, r->node);
		PUT(out->command, "oxbow pool replace %s NEW_PATH --size SIZE", r->pool);
		out->needs_attention = true;
		return;
	}
}

static void explain_starting(const struct volume_health_facts *f, struct health_explanation *out)
{
	static const char *const steps[] = {
		[WAIT_NEWS] = "has not heard of that from the metastore yet",
		[WAIT_CLAIM] = "waits for the metastore",
		[WAIT_PREVIOUS_PRIMARY] = "waits until the previous primary can no longer serve it",
		[WAIT_OLD_REQUESTS] = "waits for earlier requests to end",
		[WAIT_NEW_EPOCH] = "was fenced by a newer epoch than the metastore had given it"};
	/* A replica that is silent is named before one that failed, which shows as offline anyway. */
	const struct replica_health_facts *awaited = NULL, *local = NULL;
	bool has_asked = f->wait == WAIT_REPLICAS;
	for (const struct replica_health_facts *r = f->replicas; r < f->replicas + f->replica_count; r++) {
		has_asked |= r->link != LINK_NOT_REPORTED;
		local = strcmp(r->node, f->primary) == 0 ? r : local;
		if (r->role == ROLE_IN_SET &&
		    (r->link == LINK_NOT_REPORTED || (r->link == LINK_LOST && !awaited)))
			awaited = r;
	}
	if (*f->error)
		PUT(out->message, "its primary, %s, cannot start it: %.150s", f->primary, f->error);
	else if (f->wait == WAIT_OLD_REQUESTS && local)
		PUT(out->message,
		    "its primary, %s, is starting it, and %s/%s has not finished earlier requests",
		    f->primary, local->node, local->pool);
	else if (f->wait < ARRAY_COUNT(steps) && steps[f->wait])
		PUT(out->message, "its primary, %s, is starting it, and %s", f->primary, steps[f->wait]);
	else if (has_asked && awaited)
		PUT(out->message, "its primary, %s, is starting it, and %s/%s has not answered yet",
		    f->primary, awaited->node, awaited->pool);
	else
		PUT(out->message, "its primary, %s, is starting it", f->primary);
}

static void explain_restore(const struct volume_health_facts *f, const struct volume_health *h,
			    struct health_explanation *out)
{
	const struct restore_health_facts *r = &f->restore;
	if (r->is_stopped) {
		PUT(out->message,
		    "its instant restore has stopped, so reads of data that is not fetched yet wait");
		PUT(out->advice, "To see how to resume it");
		PUT(out->command, "oxbow volume show %s", f->ref);
		return;
	}
	const unsigned long long waited_s = r->waiting_ms / 1000;
	if (h->cause != WHY_TARGET_WAIT)
		PUT(out->message, "its instant restore is waiting: %.280s", r->message);
	else if (*r->message) /* it names the target, if that is at fault */
		PUT(out->message, "requests have waited %llu s for its backup: %.250s", waited_s, r->message);
	else
		PUT(out->message, "requests have waited %llu s for backup target %.63s", waited_s, r->target);
	PUT(out->advice, "Oxbow keeps retrying. To test the target");
	PUT(out->command, "oxbow target check %s", r->target);
}

const char *health_resync_text(const struct resync_health_facts *r, char text[HEALTH_RESYNC_TEXT_SIZE])
{
	const uint64_t unit_s = r->left_s < 120 ? 1 : r->left_s < 7200 ? 60 : 3600;
	const int used = snprintf(text, HEALTH_RESYNC_TEXT_SIZE, "%u%% done",
				  health_percent(r->done_bytes, r->total_bytes));
	if (r->left_s)
		snprintf(text + used, HEALTH_RESYNC_TEXT_SIZE - (size_t)used, ", about %llu %s left",
			 (unsigned long long)((r->left_s + unit_s / 2) / unit_s),
			 unit_s == 1	? "s"
			 : unit_s == 60 ? "min"
					: "h");
	return text;
}

void health_explain(const struct volume_health_facts *f, const struct volume_health *h, enum health_next next,
		    const char *next_node, struct health_explanation *out)
{
	*out = (struct health_explanation){.needs_attention = h->health != HEALTH_HEALTHY};
	switch (h->cause) {
	case WHY_NONE:
		if (!f->is_replicated)
			PUT(out->message, "it is a local volume on %s and is not replicated", f->primary);
		else if (h->in_sync == 1)
			PUT(out->message, "its only replica is in sync");
		else
			explain_count(h, out);
		break;
	case WHY_PRIMARY_UNREACHABLE:
		explain_primary(f, h, next, next_node, out);
		break;
	case WHY_PRIMARY_RESTARTING:
		PUT(out->message, "the daemon of its %s, %s, keeps restarting",
		    f->is_replicated ? "primary" : "node", f->primary);
		PUT(out->advice, "To see why, run on %s", f->primary);
		PUT(out->command, "journalctl -u oxbowd");
		break;
	case WHY_NOT_KNOWN:
		if (f->contact == CONTACT_UNKNOWN) {
			PUT(out->message, "this node cannot reach its primary, %s, or the metastore",
			    f->primary);
			PUT(out->advice, "If %s is running, run this command there. To check the metastore",
			    f->primary);
			PUT(out->command, "oxbow cluster status");
			break;
		}
		PUT(out->message, "this node cannot reach its primary, %s", f->primary);
		PUT(out->advice, "Run this command on %s. To check what this node can reach", f->primary);
		PUT(out->command, "oxbow node list");
		break;
	case WHY_POOL_NOT_OPEN:
		PUT(out->message, "its pool, %s on %s, is not open", f->replicas[0].pool, f->primary);
		advise_return(f, h, &f->replicas[0], out);
		break;
	case WHY_CREATING:
	case WHY_DELETING:
		PUT(out->message, "it is being %s%s%.200s", f->is_creating ? "created" : "deleted",
		    *f->error ? ", but " : "", f->error);
		out->needs_attention = *f->error;
		if (*f->error && f->is_creating) {
			PUT(out->advice, "Oxbow keeps retrying. To cancel");
			PUT(out->command, "oxbow volume delete %s", f->ref);
		}
		break;
	case WHY_DATA_LOST:
		if (explain_catalog(f, h, out))
			break;
		PUT(out->message, "part of its data is lost because metadata on disk is damaged");
		PUT(out->advice, "Copy the readable data to another volume, and restore the rest from a "
				 "backup. To see the damage");
		if (f->replica_count == 1)
			PUT(out->command, "oxbow pool check %s", f->replicas[0].pool_ref);
		else
			PUT(out->command, "oxbow pool list");
		break;
	case WHY_DIVERGED:
		PUT(out->message, "a replica was rolled back and then served while another was offline. Each "
				  "may have writes that the other lacks");
		advise_salvage(f, h, out);
		break;
	case WHY_STALE:
		PUT(out->message, "no reachable replica has its latest writes");
		advise_salvage(f, h, out);
		break;
	case WHY_REPLICAS_MISSING:
		PUT(out->message, "its in-sync replicas are no longer in their pools: the metastore or a "
				  "disk was restored from a backup");
		PUT(out->advice,
		    "Start the nodes that have its replicas: Oxbow finds them by itself. Delete it only if "
		    "it was deleted after the backup. If it stays faulted, start all nodes with an empty "
		    "metastore and run 'oxbow cluster rebuild-meta'. To look for orphaned replicas");
		PUT(out->command, "oxbow pool list");
		break;
	case WHY_METASTORE:
		if (h->health == HEALTH_UNKNOWN) {
			PUT(out->message,
			    "its node, %s, answers no other node until it reaches the metastore", f->primary);
			PUT(out->advice, "The volume may still be served. To check, run this on %s",
			    f->primary);
			PUT(out->command, "oxbow status");
			break;
		}
		PUT(out->message, "its primary, %s, needs the metastore and cannot %s it%s", f->primary,
		    f->metastore_fault ? "use" : "reach",
		    f->wait == WAIT_ADMISSION ? ", so NVMe hosts cannot connect, and new writers wait. Other "
						"clients are being served"
					      : "");
		if (f->wait != WAIT_ADMISSION && offline_last(f, h)) {
			const size_t used = strlen(out->message);
			snprintf(out->message + used, sizeof(out->message) - used,
				 h->in_sync < f->min_in_sync
					 ? ". It also needs the replica on %s for its --min-in-sync"
					 : ". Bringing %s back may help too",
				 offline_last(f, h)->node);
		}
		next = NEXT_NEEDS_METASTORE;
		break;
	case WHY_CONFIRMATION:
		explain_confirmation(f, h, out);
		break;
	case WHY_REPLICAS_OFFLINE:
		PUT(out->message, h->in_sync ? "it waits for an offline replica that may have later writes"
					     : "every in-sync replica is offline");
		if (!f->power_wait_s) {
			advise_salvage(f, h, out);
			break;
		}
		PUT(out->message,
		    "after a power loss it waits for an offline replica, and goes on without it in %llu s",
		    (unsigned long long)f->power_wait_s);
		PUT(out->advice, "To see which");
		PUT(out->command, "oxbow replica list %s", f->ref);
		break;
	case WHY_RESYNC:
		PUT(out->message,
		    h->health == HEALTH_UNAVAILABLE
			    ? "requests wait until the replicas have been compared"
			    : "its replicas are being compared after a crash or a failed write");
		PUT(out->advice, "Snapshots and new rebuilds wait for that. To follow it");
		PUT(out->command, "oxbow job list");
		out->needs_attention = h->health == HEALTH_UNAVAILABLE;
		break;
	case WHY_NO_MAJORITY: {
		const struct replica_health_facts *empty = first(f, h, REPLICA_FAILED);
		if (empty && empty->role == ROLE_IN_SET && !first(f, h, REPLICA_OFFLINE))
			PUT(out->message,
			    "too many of its in-sync replicas are no longer in their pools, and under the "
			    "majority rule the rest may lack writes");
		else
			PUT(out->message,
			    "under the majority rule, a new primary must hear from most of the in-sync "
			    "replicas: the others may have taken writes without the metastore");
		advise_salvage(f, h, out);
		break;
	}
	case WHY_BELOW_MINIMUM:
		explain_minimum(f, h, out);
		break;
	case WHY_REPLICA_STALLED:
	case WHY_POOL_FILE_DELETED:
		break;
	case WHY_DISK_FAILING: {
		const struct replica_health_facts *r = first(f, h, REPLICA_IN_SYNC);
		PUT(out->message, "requests fail because the disk of %s/%s returns I/O errors", r->node,
		    r->pool);
		PUT(out->advice, "Check that disk and the kernel log of %s. To see the pool", r->node);
		PUT(out->command, "oxbow pool show %s", r->pool_ref);
		break;
	}
	case WHY_TARGET_WAIT:
	case WHY_RESTORE_STALLED:
		explain_restore(f, h, out);
		break;
	case WHY_KEY_MISSING:
		explain_key(f, h, out);
		break;
	case WHY_STARTING:
		explain_starting(f, out);
		break;
	case WHY_REQUESTS_WAIT:
		PUT(out->message, "requests have been waiting on its primary, %s, for %llu s", f->primary,
		    (unsigned long long)(f->waited_ms / 1000));
		PUT(out->advice, "To see what has happened to it");
		PUT(out->command, "oxbow events --about %s", f->ref);
		break;
	case WHY_TOO_FEW_REPLICAS:
		explain_too_few(f, h, next, out);
		break;
	case WHY_POOL_FULL:
		explain_pool_full(f, h, out);
		break;
	case WHY_FILE_SYSTEM_BROKEN:
		PUT(out->advice, "It works again once all its pods have restarted. Delete those that the "
				 "operator leaves. To see what happened");
		PUT(out->command, "oxbow events --about %s", f->ref);
		break;
	case WHY_TAKEN_OVER:
		PUT(out->advice,
		    "Connected clients go on, but what they write is not backed up. If that promotion was a "
		    "mistake, "
		    "'oxbow volume promote %.100s' takes the volume back. Otherwise stop them, and follow "
		    "the other cluster",
		    f->ref);
		PUT(out->command, "oxbow volume demote %s", f->ref);
		break;
	case WHY_BLOCKS_DAMAGED:
		PUT(out->message, "it has damaged blocks, which return I/O errors");
		if (first(f, h, REPLICA_OFFLINE)) {
			PUT(out->advice,
			    "An offline replica may have them, so bring it back first. To see which");
			PUT(out->command, "oxbow replica list %s", f->ref);
			break;
		}
		if (f->has_nothing_to_accept) {
			PUT(out->advice, "No disk holds their data. Overwrite them or restore a backup, and "
					 "delete the snapshots that have them. Then check the volume again");
			PUT(out->command, "oxbow volume scrub %s", f->ref);
			break;
		}
		PUT(out->advice,
		    "Scrub any origin or clones, then this volume: that may repair some. "
		    "Overwrite the rest, delete the snapshots that have them and scrub, or "
		    "restore a backup. To take the best copy left, which may be zeroes or wrong data");
		PUT(out->command, "oxbow volume accept-damage %s", f->ref);
		break;
	case WHY_ACCESS_LIST:
		PUT(out->message, "a restored metastore and the replicas had different access lists, so only "
				  "the hosts on both are admitted");
		PUT(out->advice,
		    "Check the list, and add the missing hosts with 'oxbow volume allow'. Then confirm it");
		PUT(out->command, "oxbow volume disallow %s nqn.2026-11.dev.oxbow:undecided", f->ref);
		break;
	case WHY_REPLICAS_DIFFER:
		PUT(out->message,
		    "the last scrub found blocks that differ between replicas, and could not repair them");
		PUT(out->advice, "Reads may return either version. Find the wrong replica and remove it with "
				 "'oxbow replica remove', or rewrite the blocks and delete the snapshots "
				 "that have them. Then check the volume again");
		PUT(out->command, "oxbow volume scrub %s", f->ref);
		break;
	}
	if (f->resync.total_bytes && (h->cause == WHY_RESYNC || h->cause == WHY_TOO_FEW_REPLICAS)) {
		const size_t used = strlen(out->message);
		snprintf(out->message + used, sizeof(out->message) - used, "; the resync is %s",
			 health_resync_text(&f->resync, (char[HEALTH_RESYNC_TEXT_SIZE]){0}));
	}
	if (h->cause == WHY_NONE || h->cause == WHY_TOO_FEW_REPLICAS || h->cause == WHY_REPLICA_STALLED)
		explain_trouble(f, h, out);
	if (h->cause == WHY_POOL_FILE_DELETED || h->cause == WHY_TOO_FEW_REPLICAS)
		explain_deleted_file(f, h, out);
	if (f->broken_mount_node) {
		const size_t used = strlen(out->message);
		snprintf(out->message + used, sizeof(out->message) - used,
			 "%sits file system on %s has stopped after an I/O error", used ? ", and " : "",
			 f->broken_mount_node);
		out->needs_attention = true;
	}
	if (f->taken_over_by) {
		const size_t used = strlen(out->message);
		snprintf(out->message + used, sizeof(out->message) - used,
			 "%scluster %s has taken it over, so it admits no new writer here",
			 used ? ", and " : "", f->taken_over_by);
		out->needs_attention |= h->cause == WHY_TAKEN_OVER;
	}
	if (f->stranded_host && h->health < HEALTH_UNKNOWN) {
		const size_t used = strlen(out->message);
		snprintf(out->message + used, sizeof(out->message) - used,
			 "%shost %.63s has no path to its primary, %s, so that host's requests wait",
			 used ? ", but " : "", f->stranded_host, f->primary);
		PUT(out->advice, "Check that the host can reach %s. To add the path, run on the host",
		    f->primary);
		PUT(out->command, "oxbow attachment reap");
		out->needs_attention = true;
	}
	/* Its replicas are well, so no advice may remove or salvage one. */
	if (f->is_cut_off && (h->cause == WHY_PRIMARY_UNREACHABLE || h->cause == WHY_TOO_FEW_REPLICAS ||
			      h->cause == WHY_REPLICA_STALLED || h->cause == WHY_REPLICAS_OFFLINE ||
			      (h->cause == WHY_NONE && f->is_replicated))) {
		size_t used = strlen(out->message);
		snprintf(out->message + used, sizeof(out->message) - used,
			 "; %s runs, but is cut off from the storage network", f->primary);
		PUT(out->advice, "Check the link, the firewall and the MTU of %s. To see its address",
		    f->primary);
		PUT(out->command, "oxbow node list");
		out->needs_attention = true;
	}
	if (f->is_cut_off || next == NEXT_NEEDS_METASTORE)
		out->salvage_from = NULL;
	if (f->is_alone && h->cause == WHY_METASTORE && f->wait != WAIT_ADMISSION && !f->metastore_fault) {
		PUT(out->advice, "This node reaches no other. If they run, one of them may have taken the "
				 "volume over; else fail-over waits for the metastore. To check it");
		PUT(out->command, "oxbow cluster status");
		return;
	}
	/* Every repair is a change in the metastore, so no other command would work. */
	if (next == NEXT_NEEDS_METASTORE && out->needs_attention) {
		PUT(out->advice,
		    "Fail-over and rebuilds wait for the metastore, which is unreachable. To check it");
		if (f->metastore_fault)
			PUT(out->advice,
			    "Fail-over and rebuilds wait for the metastore: %.232s. To see what helps",
			    f->metastore_fault);
		PUT(out->command, "oxbow cluster status");
	}
}
