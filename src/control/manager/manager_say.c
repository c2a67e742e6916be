/* manager_say.c: what the manager decided, and what keeps it from deciding, in words: each names who is meant, and says what a person can do. */
#include "control/manager/manager_impl.h"
#include "control/record/pool_ref.h"

#include <stdarg.h>
#include <stdio.h>

OX_PRINTF(4, 5)
static bool say(struct node_condition *c, const char *reason, const char *hint, const char *format, ...)
{
	va_list args;
	*c = (struct node_condition){.reason = reason};
	if (strlen(hint) < sizeof(c->hint)) /* a command that is cut off could name another volume */
		snprintf(c->hint, sizeof(c->hint), "%s", hint);
	va_start(args, format);
	vsnprintf(c->message, sizeof(c->message), format, args);
	va_end(args);
	return true;
}

/* ---- conditions ---------------------------------------------------------------------------------------------------------------- */

/* The way out if the primary never returns: salvage a stale replica, or else delete the volume. Either is done by a primary that is up. */
static void lost_hint(const struct node *n, const struct facts *facts, const struct fact_volume *v,
		      const struct manager_facts *f, char *hint, size_t size_bytes)
{
	char node[NODE_NAME_SIZE], pool[POOL_REF_SIZE];
	const struct managed_copy *c = NULL; /* the reachable one that went offline last */
	for (const struct managed_copy *other = f->copies; other < f->copies + f->copy_count; other++) {
		if (other->lives && other->role == COPY_ABSENT && (!c || other->since_ns > c->since_ns))
			c = other;
	}
	if (c) {
		snprintf(hint, size_bytes,
			 "bring it back. If it is lost: 'oxbow volume move %s --to %s', then there "
			 "'oxbow volume salvage %s --pool %s'",
			 v->name, node_call(n, &c->node_id, node), v->name,
			 facts_pool_ref(facts, &c->pool_id, pool));
		return;
	}
	snprintf(hint, size_bytes,
		 "bring back a node with a replica. If all are lost for good: "
		 "'oxbow volume move %s --to %s', then 'oxbow volume delete %s'",
		 v->name, node_call(n, node_id(n), node), v->name);
}

static bool say_home(const struct node *n, const struct picture *p, const struct fact_volume *v,
		     const struct manager_facts *f, const struct manager_step *step,
		     struct node_condition *out)
{
	char home[NODE_NAME_SIZE], next[NODE_NAME_SIZE], hint[2 * NODE_NAME_SIZE + 400];
	node_call(n, &v->home_id, home);
	if (step->cause == CAUSE_HOME_ALONE) {
		lost_hint(n, p->facts, v, f, hint, sizeof(hint));
		return say(out, "HomeLost", hint,
			   "its primary, %s, is unreachable, and no reachable node has an in-sync replica",
			   home);
	}
	node_call(n, &f->copies[step->copy].node_id, next);
	if (f->home_probe == PROBE_PENDING)
		say(out, "HomeSilent", "",
		    "its primary, %s, misses its heartbeats; another node takes over if it is "
		    "unreachable",
		    home);
	else
		say(out, "HomeSilent", "", "its primary, %s, %s; another node takes over in %llu s%s", home,
		    f->home_probe == PROBE_ANSWERED ? "is reachable but misses its heartbeats"
						    : "is unreachable",
		    (unsigned long long)((step->fail_over_at_ns - f->now_ns) / NS_PER_S + 1),
		    f->homes_lost ? " (later than usual, because the volume failed over recently)" : "");
	condition_advise(out, "to fail over now", "oxbow volume move %s --to %s", v->name, next);
	return true;
}

/* An in-sync replica is to leave, and the plan counts on an offline one to take its place. False: that is not so. */
static bool say_awaited(const struct picture *p, const struct fact_volume *v, const struct manager_facts *f,
			struct node_condition *out)
{
	char from[POOL_REF_SIZE], to[POOL_REF_SIZE];
	const struct managed_copy *leaving = NULL, *awaited = NULL;
	for (const struct managed_copy *c = f->copies; c < f->copies + f->copy_count; c++) {
		if (c->role == COPY_MEMBER && c->lives && !manager_copy_stays(f, c))
			leaving = c;
		if (c->role != COPY_MEMBER && !c->lives && manager_copy_stays(f, c))
			awaited = c;
	}
	if (f->state != FACT_LIVE || !f->wanted || !leaving || !awaited)
		return false;
	say(out, "ReplicaAwaited", "",
	    "its replica in %s cannot leave while the one in %s is offline. That one is %s",
	    facts_pool_ref(p->facts, &leaving->pool_id, from),
	    facts_pool_ref(p->facts, &awaited->pool_id, to),
	    awaited->in_maintenance ? "not replaced while its node is in maintenance"
				    : "replaced when --replace-after ends");
	condition_advise(out, "bring it back. To replace it now", "oxbow replica remove %s %s", v->name, to);
	return true;
}

bool manager_say(const struct node *n, const struct picture *p, const struct fact_volume *v,
		 const struct manager_facts *f, const struct manager_step *step, struct node_condition *out)
{
	char pool[POOL_REF_SIZE], home[NODE_NAME_SIZE], hint[2 * POOL_NAME_MAX + 240];
	if (step->todo != MANAGER_WAIT && step->todo != MANAGER_REST)
		return false;
	switch (step->cause) {
	case CAUSE_HOME_ALONE:
	case CAUSE_HOME_SILENT:
		return say_home(n, p, v, f, step, out);
	case CAUSE_HOST_LACKS_PATH:
		node_call(n, &f->copies[step->copy].node_id, home);
		say(out, "HostWithoutPath", "",
		    "its primary has to move, but an NVMe/TCP host has no path to %s", home);
		condition_advise(out, "run 'oxbow attachment reap' on that host, or let its I/O wait",
				 "oxbow volume move %s --to %s", v->name, home);
		return true;
	case CAUSE_BY_HAND:
		facts_pool_ref(p->facts, &f->copies[step->copy].pool_id, pool);
		snprintf(hint, sizeof(hint),
			 "let Oxbow place them with 'oxbow volume set %s --replicas %u', or name a pool: "
			 "'oxbow "
			 "replica replace %s %s POOL'",
			 v->name, f->copy_count, v->name, pool);
		return say(out, "CopyToBeMoved", hint,
			   "its replica in pool %s has to move, but its replicas are placed manually", pool);
	case CAUSE_QUEUED:
		return say(out, "FillQueued", "", "its rebuild is queued behind %u other volumes",
			   p->filling);
	case CAUSE_NO_SOURCE:
		snprintf(hint, sizeof(hint), "bring one of them back; 'oxbow replica list %s' shows them",
			 v->name);
		return say(out, "NoSource", hint, "it cannot be rebuilt: all in-sync replicas are offline");
	case CAUSE_NOT_LOCAL:
		say(out, "NotLocal", "",
		    "its policy requires a replica on its primary, %s, which has no eligible pool",
		    node_call(n, &v->home_id, home));
		condition_advise(out, "add a pool on that node, or relax the policy",
				 "oxbow volume set %s --locality best-effort", v->name);
		return true;
	case CAUSE_NONE:
		return step->todo == MANAGER_REST && say_awaited(p, v, f, out);
	default:
		return false;
	}
}

void manager_say_origin_first(struct node_condition *out)
{
	say(out, "FillQueued", "", "its rebuild is queued behind that of the volume it was cloned from");
}

/* ---- where a copy cannot be ------------------------------------------------------------------------------------------------------ */

static size_t add(char *text, size_t size_bytes, size_t used, uint32_t count, const char *one,
		  const char *many)
{
	if (!count || used >= size_bytes)
		return used;
	int n = snprintf(text + used, size_bytes - used, "%s%u %s", used ? ", " : "", count,
			 count == 1 ? one : many);
	return used + (size_t)(n > 0 ? n : 0);
}

void placement_tally_text(const struct placement_tally *t, const struct volume_wish *wish, char *text,
			  size_t size_bytes)
{
	char lacks[TAGS_SIZE + 32], lack[TAGS_SIZE + 32];
	snprintf(lacks, sizeof(lacks), "lacks a required tag (%s)", wish->tags);
	snprintf(lack, sizeof(lack), "lack a required tag (%s)", wish->tags);
	if (!t->pools) {
		snprintf(text, size_bytes, "there is no pool");
		return;
	}
	size_t used = (size_t)snprintf(text, size_bytes, "of %u pool%s", t->pools, t->pools == 1 ? "" : "s");
	used = add(text, size_bytes, used, t->near,
		   "already has a replica or shares a failure domain with one",
		   "already have a replica or share a failure domain with one");
	used = add(text, size_bytes, used, t->full - t->overcommitted, "is too full", "are too full");
	used = add(text, size_bytes, used, t->overcommitted,
		   "would exceed its limit on provisioned size (oxbowd --overcommit)",
		   "would exceed their limit on provisioned size (oxbowd --overcommit)");
	used = add(text, size_bytes, used, t->limited, "is on a node that has reached its limit on replicas",
		   "are on nodes that have reached their limit on replicas");
	used = add(text, size_bytes, used, t->untagged, lacks, lack);
	used = add(text, size_bytes, used, t->closed_for[CLOSED_CORDONED], "is on a cordoned node",
		   "are on cordoned nodes");
	used = add(text, size_bytes, used, t->closed_for[CLOSED_DRAINING], "is on a draining node",
		   "are on draining nodes");
	used = add(text, size_bytes, used, t->closed_for[CLOSED_EVACUATING], "is being evacuated",
		   "are being evacuated");
	used = add(text, size_bytes, used, t->closed_for[CLOSED_DAMAGED], "is damaged", "are damaged");
	used = add(text, size_bytes, used, t->closed_for[CLOSED_FAILING], "has checksum errors",
		   "have checksum errors");
	used = add(text, size_bytes, used, t->closed_for[CLOSED_STALLED],
		   "is on a disk that completes no requests", "are on disks that complete no requests");
	add(text, size_bytes, used, t->away, "is offline", "are offline");
}

/* An in-sync replica cannot leave as a person asked. False: there is no such replica. */
static bool say_cannot_leave(const struct node *n, const struct manager_facts *f, const char *why,
			     struct node_condition *out)
{
	char name[NODE_NAME_SIZE];
	const struct facts *facts = node_facts(n);
	for (const struct managed_copy *c = f->copies; facts && c < f->copies + f->copy_count; c++) {
		const struct fact_node *node = facts_node(facts, &c->node_id);
		const struct fact_pool *pool = facts_pool(facts, &c->pool_id);
		if (!c->is_placed || !c->lives || c->role != COPY_MEMBER || !node || !pool ||
		    pool->is_damaged)
			continue;
		if (node->duty == DUTY_DRAINING) {
			say(out, "NoPool", "",
			    "no pool is eligible for its replica on %s, which is being drained: %s",
			    node_call(n, &c->node_id, name), why);
			condition_advise(out, "add a node to finish the drain. To cancel it",
					 "oxbow node uncordon %s", name);
			return true;
		}
		if (pool->is_evacuating) {
			say(out, "NoPool", "",
			    "no pool is eligible for its replica in %s, which is being evacuated: %s",
			    facts_pool_ref(facts, &c->pool_id, name), why);
			condition_advise(out, "add a pool to finish the evacuation. To cancel it",
					 "oxbow pool evacuate %s --cancel", name);
			return true;
		}
	}
	return false;
}

void manager_say_nowhere(const struct node *n, const struct fact_volume *v, const struct manager_facts *f,
			 const struct placement_tally *tally, struct node_condition *out)
{
	char why[320], hint[POOL_NAME_MAX + 160];
	uint32_t staying = 0;
	for (uint32_t i = 0; i < f->copy_count; i++)
		staying += manager_copy_stays(f, &f->copies[i]);
	placement_tally_text(tally, &v->wish, why, sizeof(why));
	if (say_cannot_leave(n, f, why, out))
		return;
	snprintf(hint, sizeof(hint),
		 "add a pool that meets the placement policy; 'oxbow volume show %s' shows the policy",
		 v->name);
	say(out, "NoPool", hint, "no pool is eligible for replica %u of %u: %s",
	    (uint32_t)u64_min(staying + 1, v->wish.replicas), v->wish.replicas, why);
	if (staying && staying < v->wish.replicas)
		condition_advise(out, "add a node or a pool, or accept fewer replicas",
				 "oxbow volume set %s --replicas %u", v->name, staying);
}

/* ---- what was done --------------------------------------------------------------------------------------------------------------- */

/* Around the names of what there is now and, if `after` is not NULL, of what there was. */
static const struct deed_words {
	const char *before, *between, *after;
} words[DEED_KINDS] = {
	[DEED_HOME_ASKED] = {"Made ", " the primary in place of ", ", on request."},
	[DEED_HOME_SILENT] = {"Failed over to ", ": the primary, ",
			      ", was unreachable or missed its heartbeats."},
	[DEED_HOME_RESTARTING] = {"Failed over to ", ": the primary, ", ", kept restarting."},
	[DEED_HOME_CUT_OFF] = {"Failed over to ", ": the primary, ", ", could use no in-sync replica."},
	[DEED_HOME_NO_NETWORK] = {"Failed over to ", ": the primary, ",
				  ", had a fault on the storage network."},
	[DEED_HOME_STRANDED] = {"Failed over to ", ": a broken link kept the primary, ",
				", from serving a client."},
	[DEED_HOME_DRAINED] = {"Made ", " the primary in place of ", ", which is being drained."},
	[DEED_HOME_DOWNGRADED] = {"Made ", " the primary in place of ",
				  ", whose release is too old for this volume."},
	[DEED_HOME_STOPPING] = {"Made ", " the primary in place of ", ", which was asked to stop."},
	[DEED_HOME_MAINTENANCE] = {"Made ", " the primary in place of ", ", which entered maintenance."},
	[DEED_HOME_LACKS_KEY] = {"Made ", " the primary in place of ", ", which lacks the master key."},
	[DEED_HOME_CLIENT] = {"Made ", " the primary in place of ",
			      ", because the volume's client is there."},
	[DEED_HOME_SPREAD] = {"Made ", " the primary in place of ", ", to spread the primaries again."},
	[DEED_HOME_PINNED] = {"Made ", " the primary in place of ",
			      ", because 'volume move' pinned it there."},
	[DEED_COPY_MISSING] = {"Placed a replica in ", ": there were too few.", NULL},
	[DEED_COPY_MOVED] = {"Placed a replica in ", " to replace the one in ", "."},
	[DEED_COPY_LOCAL] = {"Placed a replica in ", ", on the primary.", NULL},
	[DEED_COPY_ASKED] = {"Placed a replica in ", " to replace the one in ", ", on request."},
	[DEED_COPY_FULL] = {"Placed a replica in ", " to replace the one in ", ", which is full."},
	[DEED_COPY_BALANCED] = {"Placed a replica in ", " to replace the one in ",
				", to even out used space."},
	[DEED_COPY_SURPLUS] = {"Decided to remove the replica in ", ": there are enough without it.", NULL},
	[DEED_COPY_ADDED] = {"Added a replica in ", ", on request.", NULL},
	[DEED_COPY_REMOVED] = {"Removed the replica in ", ", on request.", NULL},
};

static const char *deed_pool(const struct node *n, const struct uuid *id, char text[POOL_REF_SIZE])
{
	return facts_pool(node_facts(n), id) ? facts_pool_ref(node_facts(n), id, text)
					     : "a pool that no longer exists";
}

/* A node's name is deleted with its record. */
static const char *deed_node(const struct node *n, const struct uuid *id, char text[NODE_NAME_SIZE])
{
	return facts_node(node_facts(n), id) ? node_call(n, id, text)
					     : "a node since removed from the cluster";
}

static void deed_text(const struct node *n, const struct fact_deed *d, char *text, size_t size_bytes)
{
	static_assert(NODE_NAME_SIZE >= POOL_REF_SIZE, "one buffer serves both");
	char to_text[NODE_NAME_SIZE], from_text[NODE_NAME_SIZE];
	const struct deed_words *w = &words[d->kind];
	bool is_home = fact_deed_moves_primary(d->kind);
	const char *to = is_home ? deed_node(n, &d->id, to_text) : deed_pool(n, &d->id, to_text);
	const char *from =
		is_home ? deed_node(n, &d->from_id, from_text) : deed_pool(n, &d->from_id, from_text);
	snprintf(text, size_bytes, "%s%s%s%s%s", w->before, to, w->between, w->after ? from : "",
		 w->after ? w->after : "");
}

void manager_deeds_walk(const struct manager *m, const struct uuid *volume_id,
			void (*fn)(void *ctx, uint64_t wall_ns, const char *text), void *ctx)
{
	char text[480];
	const struct facts *facts = node_facts(m->node);
	const struct fact_volume *v = facts ? facts_volume(facts, volume_id) : NULL;
	for (uint32_t i = 0; v && i < v->deed_count; i++) {
		deed_text(m->node, &v->deeds[i], text, sizeof(text));
		fn(ctx, v->deeds[i].wall_ns, text);
	}
}
