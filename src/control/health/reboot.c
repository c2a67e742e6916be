/* reboot.c: see reboot.h. */
#include "control/health/reboot.h"

#include <stdarg.h>
#include <stdio.h>

#define PUT(field, ...) snprintf(field, sizeof(field), __VA_ARGS__)

/* A message is its lead, and then the names. The hint is the one for when nothing more specific is known. */
static const struct {
	const char *reason;
	enum reboot_state state;
	const char *lead, *hint;
} kinds[REBOOT_REASONS] = {
	[REBOOT_FILE_DELETED] =
		{"PoolFileDeleted", REBOOT_BLOCKED,
		 "a pool's file was deleted, so a stop destroys its data of these volumes",
		 "keep oxbowd running, and move the data first; see 'oxbow status' on that node"},
	[REBOOT_NO_METASTORE] = {"MetastoreUnusable", REBOOT_BLOCKED, "no other node can take over",
				 "see 'oxbow cluster status'"},
	[REBOOT_LAST_REPLICA] = {"LastReplica", REBOOT_BLOCKED,
				 "these volumes are unavailable while it is down",
				 "add a replica: oxbow volume set VOLUME --replicas N. A volume needs more "
				 "replicas than its --min-in-sync"},
	[REBOOT_NO_MAJORITY] = {"NoMajority", REBOOT_BLOCKED,
				"these volumes would lose the majority of their in-sync replicas",
				"see 'oxbow volume why VOLUME'"},
	[REBOOT_ETCD_MAJORITY] = {"EtcdMajority", REBOOT_BLOCKED, "etcd would lose its majority",
				  "start or replace that member first; see 'oxbow cluster status'"},
	[REBOOT_NEEDS_METASTORE] =
		{"NeedsMetastore", REBOOT_BLOCKED,
		 "etcd stops with it, and these volumes cannot go on without etcd",
		 "run etcd on three nodes (see 'oxbow cluster status'). Otherwise stop the clients "
		 "of these volumes before the reboot"},
	[REBOOT_KEY_MISSING] = {"MasterKeyMissing", REBOOT_BLOCKED, "it stays the primary of these volumes",
				"give the other nodes that key; 'oxbow key list' shows which keys each has"},
	[REBOOT_REBUILDING] = {"ReplicaRebuilding", REBOOT_WAITING,
			       "these volumes are still rebuilding a replica on another node",
			       "wait; 'oxbow volume list' shows the progress"},
	[REBOOT_CATCHING_UP] = {"ReplicaCatchingUp", REBOOT_WAITING,
				"these volumes have a replica on another node that is not in sync yet",
				"wait, or see 'oxbow volume why VOLUME'"},
	[REBOOT_RESTORE_STALLED] =
		{"RestoreStalled", REBOOT_WAITING, "the instant restore of these volumes is not proceeding",
		 "their primary must reach the backup target; see 'oxbow volume why VOLUME'"},
	[REBOOT_NOT_SERVED] = {"NotServed", REBOOT_WAITING, "these volumes are unavailable, and may need it",
			       "see 'oxbow volume why VOLUME'"},
	[REBOOT_PRIMARY] = {"Primary", REBOOT_UNPREPARED, "no other node serves these volumes yet",
			    "a new primary needs an in-sync replica and must not be cordoned; see 'oxbow "
			    "volume why VOLUME'"},
	[REBOOT_REPLICA_LEAVING] = {"ReplicaLeaving", REBOOT_UNPREPARED,
				    "its replica has not left the in-sync set of these volumes yet",
				    "wait, or see 'oxbow volume why VOLUME'"},
	[REBOOT_DEVICE] = {"DeviceAttached", REBOOT_READY, "a reboot cuts off its devices",
			   "unmount them, and run 'oxbow detach VOLUME' there"},
	[REBOOT_CLIENT] = {"ClientConnected", REBOOT_READY, "a reboot cuts off its clients",
			   "stop them, or move them to another node; see 'oxbow volume clients VOLUME'"},
	[REBOOT_RESTORE] = {"RestoreRunning", REBOOT_READY,
			    "the restore of these volumes is interrupted, and resumes",
			    "to let it finish first, see 'oxbow job list'"},
	[REBOOT_ONE_REPLICA] = {"OneReplica", REBOOT_READY,
				"these volumes run on only one replica while it is down", ""},
	[REBOOT_ETCD_PAUSES] = {"EtcdStops", REBOOT_READY,
				"nothing can fail over or change while it is down, because etcd needs it",
				"to avoid that, run etcd on three nodes; see 'oxbow cluster status'"},
	[REBOOT_METASTORE_FILE] = {"MetastoreFile", REBOOT_READY, "the metastore is a file on its machine",
				   "to stop only this node, restart its oxbowd"},
};

const char *reboot_state_name(enum reboot_state state)
{
	static const char *const names[] = {[REBOOT_READY] = "ready",
					    [REBOOT_UNPREPARED] = "unprepared",
					    [REBOOT_WAITING] = "waiting",
					    [REBOOT_BLOCKED] = "blocked"};
	return names[state];
}

/* Adds one name to the obstacle's message. Returns the obstacle if that is its first, so that the caller can give a better hint; else NULL. */
OX_PRINTF(4, 5)
static struct reboot_obstacle *note(struct reboot_verdict *out, enum reboot_reason reason, uint32_t volume,
				    const char *format, ...)
{
	struct reboot_obstacle *o = &out->obstacles[reason];
	const bool is_first = o->count++ == 0;
	if (is_first) {
		o->reason = kinds[reason].reason;
		o->state = kinds[reason].state;
		o->volume = volume;
		PUT(o->message, "%s", kinds[reason].lead);
		PUT(o->hint, "%s", kinds[reason].hint);
	}
	if (o->count > REBOOT_NAMES_MAX)
		return NULL;
	char name[400];
	va_list arguments;
	va_start(arguments, format);
	vsnprintf(name, sizeof(name), format, arguments);
	va_end(arguments);
	const size_t used = strlen(o->message);
	snprintf(o->message + used, sizeof(o->message) - used, "%s%s", is_first ? ": " : ", ", name);
	return is_first ? o : NULL;
}

static bool stays(const struct reboot_node *n)
{
	return n->is_up && !n->may_go_down;
}

static const char *absence(const struct reboot_node *n)
{
	return n->in_maintenance ? "in maintenance" : n->is_up ? "about to stop" : "offline";
}

static void return_advise(struct reboot_obstacle *o, const struct reboot_node *n)
{
	if (o && n->in_maintenance)
		PUT(o->hint, "finish with %s first, and run 'oxbow node uncordon %s'", n->name, n->name);
	else if (o)
		PUT(o->hint, "bring %s back first, and let it catch up; see 'oxbow cluster status'", n->name);
}

/* Returns whether etcd stops with the node, and would do so even if everything else were up. */
static bool metastore_check(const struct reboot_facts *f, uint32_t node, struct reboot_verdict *out)
{
	/* During an election no member answers, and the node's own would pass for one that is not needed. */
	uint32_t answering = 0;
	for (uint32_t i = 0; i < f->member_count; i++)
		answering += f->members[i].answers;
	if (f->lacks_metastore || (f->member_count && answering <= f->member_count / 2))
		note(out, REBOOT_NO_METASTORE, REBOOT_NONE, "the metastore is unusable");
	if (f->metastore_is_file && f->node_count > 1)
		note(out, REBOOT_METASTORE_FILE, REBOOT_NONE, "rebooting that stops all %u nodes",
		     f->node_count);

	uint32_t here = 0, left = 0, unplaced = 0, unplaced_dead = 0;
	const struct reboot_member *dead = NULL, *own = NULL;
	const struct reboot_node *away = NULL;
	for (const struct reboot_member *m = f->members; m < f->members + f->member_count; m++) {
		const struct reboot_node *host = m->node == REBOOT_NONE ? NULL : &f->nodes[m->node];
		if (m->node == node) {
			here++;
			own = m->answers ? m : own;
		} else if (host && host->may_go_down) {
			away = host;
		} else if (!m->answers) {
			dead = m;
			unplaced_dead += !host;
		} else {
			left++;
			unplaced += !host;
		}
	}
	/* A machine whose member is not known is taken to have one. */
	const bool is_guess = !here && f->nodes[node].has_unknown_members && unplaced;
	if (!own && !is_guess)
		return false;
	here += is_guess;
	left -= is_guess;
	unplaced -= is_guess;
	for (uint32_t i = 0; i < f->node_count; i++) {
		const struct reboot_node *other = &f->nodes[i];
		if (i == node || !other->may_go_down || !other->has_unknown_members)
			continue;
		if (!other->is_up && unplaced_dead) {
			unplaced_dead--;
			away = other;
		} else if (unplaced) {
			unplaced--;
			left--;
			away = other;
		}
	}

	const uint32_t majority = f->member_count / 2 + 1;
	if (left >= majority)
		return false;
	if (f->member_count - here < majority) {
		note(out, REBOOT_ETCD_PAUSES, REBOOT_NONE, "it %s %u of %u members",
		     is_guess ? "may run" : "runs", here, f->member_count);
		return true;
	}
	assert(away || dead);
	struct reboot_obstacle *o =
		note(out, REBOOT_ETCD_MAJORITY, REBOOT_NONE, "%s%u of %u members would be left (%s is %s)",
		     is_guess ? "if it runs a member, " : "", left, f->member_count,
		     away ? away->name : dead->endpoint, away ? absence(away) : "unreachable");
	if (away)
		return_advise(o, away);
	return false;
}

/* A volume's replicas, as seen from the node that is to go down. */
struct tally {
	bool has_replica, is_in_sync, is_in_set, should_leave, is_in_deleted_file; /* on that node */
	uint32_t in_sync, in_set;						   /* anywhere */
	uint32_t staying, staying_in_set, catching_up; /* on the nodes that stay */
	const struct reboot_node *behind, *away;       /* one that catches up; one that does not stay */
	bool is_rebuilding;
	bool key_stays;
	const struct reboot_node *away_with_key;
};

static struct tally tally_of(const struct reboot_facts *f, const struct reboot_volume *v, uint32_t node)
{
	struct tally t = {0};
	assert(v->replica_count <= HEALTH_REPLICAS_MAX);
	for (const struct reboot_replica *r = v->replicas; r < v->replicas + v->replica_count; r++) {
		const bool is_in_sync = r->state == REPLICA_IN_SYNC;
		t.in_sync += is_in_sync;
		t.in_set += r->is_in_set;
		if (r->node == REBOOT_NONE)
			continue;
		const struct reboot_node *host = &f->nodes[r->node];
		if (r->node != node && !r->lacks_key && stays(host))
			t.key_stays = true;
		else if (r->node != node && !r->lacks_key)
			t.away_with_key = host;
		if (r->node == node) {
			t.has_replica = true;
			t.is_in_sync |= is_in_sync;
			t.is_in_set |= r->is_in_set;
			t.should_leave |= r->should_leave;
			t.is_in_deleted_file |= r->pool_file_is_deleted;
		} else if (!stays(host)) {
			t.away = host;
		} else if (r->pool_file_is_deleted) {
			continue; /* writes that only it had would be lost when its daemon stops */
		} else if (is_in_sync) {
			t.staying++;
			t.staying_in_set += r->is_in_set;
		} else if (r->pool_is_open && r->state != REPLICA_FAILED) {
			t.catching_up++;
			t.behind = host;
			t.is_rebuilding |= r->state == REPLICA_REBUILDING;
		}
	}
	return t;
}

static void volume_check(const struct reboot_facts *f, uint32_t index, uint32_t node, bool etcd_stops,
			 struct reboot_verdict *out)
{
	const struct reboot_volume *v = &f->volumes[index];
	const struct tally t = tally_of(f, v, node);
	const uint32_t minimum = (uint32_t)u64_max(v->min_in_sync, 1);
	const bool is_primary = v->primary == node || v->former_primary == node;

	if (t.is_in_deleted_file && f->nodes[node].is_up)
		note(out, REBOOT_FILE_DELETED, index, "%s", v->name);

	/* While too few are in sync, any replica may be the one that the volume waits for. */
	const bool is_needed = t.has_replica && t.staying < minimum && (t.is_in_sync || t.in_sync < minimum);
	const bool can_catch_up = t.catching_up && t.in_sync;
	const bool is_lost = is_needed && (!can_catch_up || t.staying + t.catching_up < minimum);
	/* V22: a primary that starts must hear half of the recorded set. */
	const bool lacks_majority =
		v->has_majority_rule && t.is_in_sync && t.in_set - t.staying_in_set > t.in_set / 2;
	if (is_lost || (lacks_majority && !is_needed && t.away)) {
		const enum reboot_reason reason = is_lost ? REBOOT_LAST_REPLICA : REBOOT_NO_MAJORITY;
		if (t.away) {
			return_advise(note(out, reason, index, "%s (%s is %s)", v->name, t.away->name,
					   absence(t.away)),
				      t.away);
			return;
		}
		struct reboot_obstacle *o = note(out, reason, index, "%s", v->name);
		if (o && v->wanted > minimum && t.in_sync < v->wanted)
			PUT(o->hint, "a replica is missing; see 'oxbow volume why %s'", v->name);
		return;
	}

	/* The previous node of a round of reboots catches up first, unless a majority of the replicas stays in sync anyway. */
	const bool is_thin = t.is_in_sync && t.in_sync < v->wanted && t.staying <= v->wanted / 2;
	if (can_catch_up && (is_needed || is_thin))
		note(out, t.is_rebuilding ? REBOOT_REBUILDING : REBOOT_CATCHING_UP, index, "%s (on %s)",
		     v->name, t.behind->name);
	else if (t.is_in_sync && t.staying == 1 && t.away)
		return_advise(note(out, REBOOT_ONE_REPLICA, index, "%s (%s is %s)", v->name, t.away->name,
				   absence(t.away)),
			      t.away);
	else if (t.is_in_sync && t.staying == 1)
		note(out, REBOOT_ONE_REPLICA, index, "%s", v->name);
	if (is_needed) /* nothing can move before that */
		return;

	if (v->primary == node && v->move_obstacle)
		note(out, REBOOT_KEY_MISSING, index, "%s (%s)", v->name, v->move_obstacle);
	else if (v->primary == node && !t.key_stays && t.away_with_key && t.staying)
		return_advise(note(out, REBOOT_KEY_MISSING, index,
				   "%s (the other nodes lack its master key, and %s is %s)", v->name,
				   t.away_with_key->name, absence(t.away_with_key)),
			      t.away_with_key);
	else if (is_primary || (t.is_in_sync && !v->is_served && f->nodes[node].in_maintenance))
		note(out, REBOOT_PRIMARY, index, "%s", v->name);
	else if (t.is_in_sync && !v->is_served)
		note(out, REBOOT_NOT_SERVED, index, "%s", v->name);
	else if (t.should_leave)
		note(out, REBOOT_REPLICA_LEAVING, index, "%s", v->name);

	/* Without etcd, writes go on only if the replica has left the set before, or can leave it under the majority rule. */
	const bool leaves_before = v->primary != REBOOT_NONE && t.staying > v->replica_count / 2;
	const bool leaves_after = v->has_majority_rule && t.staying_in_set > t.in_set / 2;
	if (etcd_stops && (v->has_instant_restore || (t.is_in_set && !leaves_before && !leaves_after)))
		note(out, REBOOT_NEEDS_METASTORE, index, "%s", v->name);
	else if (v->instant_restore_is_stalled && (t.has_replica || is_primary))
		note(out, REBOOT_RESTORE_STALLED, index, "%s", v->name);
	else if (v->is_being_restored && (is_primary || etcd_stops))
		note(out, REBOOT_RESTORE, index, "%s", v->name);
}

void reboot_check(const struct reboot_facts *f, uint32_t node, struct reboot_verdict *out)
{
	assert(f->nodes && node < f->node_count && f->member_count <= REBOOT_MEMBERS_MAX);
	memset(out, 0, sizeof(*out));
	const bool etcd_stops = metastore_check(f, node, out);
	for (uint32_t i = 0; i < f->volume_count; i++)
		volume_check(f, i, node, etcd_stops, out);
	for (uint32_t i = 0; i < f->client_count; i++) {
		const struct reboot_client *c = &f->clients[i];
		if (c->node == node)
			note(out, c->is_device ? REBOOT_DEVICE : REBOOT_CLIENT, REBOOT_NONE, "%s (%s)",
			     c->volume, c->transport);
	}
	for (struct reboot_obstacle *o = out->obstacles; o < out->obstacles + REBOOT_REASONS; o++) {
		const size_t used = strlen(o->message);
		if (o->count > REBOOT_NAMES_MAX)
			snprintf(o->message + used, sizeof(o->message) - used, " and %u more",
				 o->count - REBOOT_NAMES_MAX);
		if (o->count && o->state > out->state)
			out->state = o->state;
	}
}
