/*
 * show.c: what there is to see of a replicated volume: its record, what its engine says if that runs here, and where each replica is.
 * One sentence says what keeps it from serving or from having all its replicas, and since when (V9).
 */
#include "control/volume/replicated/replicated.h"

#include "base/liveness.h"
#include "control/context/node_impl.h"
#include "control/health/health.h"
#include "control/js.h"
#include "control/record/pool_ref.h"
#include "control/volume/replicated/parts/needed.h"
#include "data/export/engine_waits.h"

#include <stdarg.h>
#include <stdio.h>

/* ---- the replicas, the engine ---- */

static void copy_describe(const struct node *n, const struct uuid *pool_id, struct node_copy_info *out)
{
	const struct node_pool *here = pool_by_id(n, pool_id);
	const struct fact_pool *p = facts_pool(&n->meta->facts, pool_id);
	*out = (struct node_copy_info){.pool_id = *pool_id, .session = "", .trouble = ""};
	snprintf(out->pool_name, sizeof(out->pool_name), "%s", here ? here->name : p ? p->name : "");
	if (here)
		node_call(n, &n->id, out->node_name);
	else if (p)
		node_call(n, &p->node_id, out->node_name);
}

static const char *session_name(enum mirror_session session)
{
	static const char *const names[] = {[MIRROR_NEVER] = "never",
					    [MIRROR_OPEN] = "open",
					    [MIRROR_LOST] = "lost",
					    [MIRROR_STALE] = "lost"};
	return names[session];
}

static void trouble_describe(const struct mirror_copy_status *s, struct node_copy_info *out)
{
	static const char *const texts[] = {
		[MIRROR_TROUBLE_SLOW] = "it is too slow",
		[MIRROR_TROUBLE_HUNG] = "it completes no requests: its disk or link hangs",
		[MIRROR_TROUBLE_FLAPPING] = "it keeps reconnecting: a bad link, or a daemon that restarts"};
	out->trouble = mirror_trouble_name(s->trouble);
	out->blocks_requests = s->blocked_ns > 0;
	if (s->took_ns)
		snprintf(out->why, sizeof(out->why),
			 "its writes take %llu ms, and %llu ms on the fastest replica%s",
			 (unsigned long long)(s->took_ns / NS_PER_MS),
			 (unsigned long long)u64_div_up(s->fastest_ns, NS_PER_MS),
			 s->is_saturated ? ": its disk or the link to it is saturated" : "");
	else if (s->rejoin_in_ns)
		snprintf(out->why, sizeof(out->why), "%s; next try in %llu s", texts[s->trouble],
			 (unsigned long long)u64_div_up(s->rejoin_in_ns, NS_PER_S));
	else
		snprintf(out->why, sizeof(out->why), "%s", texts[s->trouble]);
}

static void copy_from_engine(const struct mirror_copy_status *s, struct node_copy_info *out)
{
	out->role = view_role_name(s->is_reserved ? VIEW_MEMBER : s->role);
	out->session = session_name(s->session);
	out->last_err = s->last_err;
	out->filled_bytes = s->filled_bytes;
	out->compared_bytes = s->compared_bytes;
	out->fill_done_bytes = s->fill_done_bytes;
	out->fill_todo_bytes = s->fill_todo_bytes;
	out->joins_failed = s->joins_failed;
	out->is_stale = s->session == MIRROR_STALE && !s->was_dropped;
	out->is_ahead = s->is_ahead;
	out->is_empty = s->is_empty;
	if (s->role == VIEW_ABSENT && s->refused_err) {
		out->last_err = s->refused_err;
		out->refused_since_wall_ns = s->refused_since_wall_ns;
		out->is_needed = s->is_needed;
	}
	if (s->trouble)
		trouble_describe(s, out);
	if (s->is_reserved && s->session == MIRROR_OPEN) {
		out->session = session_name(MIRROR_LOST);
		if (!s->trouble)
			snprintf(out->why, sizeof(out->why), "it has just returned, and is not used yet");
	}
	if (s->session == MIRROR_STALE)
		snprintf(out->why, sizeof(out->why),
			 s->role == VIEW_JOINING ? "its rebuild starts again"
			 : s->was_dropped	 ? "a majority of the replicas went on without it"
						 : "it was rolled back (restored from an older image?)");
	if (s->gave_way && !*out->why && (out->last_err == OXE_NOSPC || out->last_err == OXE_BUSY)) {
		out->pause = out->last_err == OXE_NOSPC ? PAUSE_POOL_FULL : PAUSE_SNAPSHOTS;
		snprintf(out->why, sizeof(out->why),
			 out->pause == PAUSE_POOL_FULL
				 ? "its rebuild was stopped: an in-sync replica's pool is too full for the "
				   "writes made meanwhile"
				 : "its rebuild pauses to free the space of deleted snapshots");
	}
	if (out->last_err && !*out->why)
		snprintf(out->why, sizeof(out->why), "%s", err_text(out->last_err));
}

static constexpr uint64_t METASTORE_SLOW_NS = 2 * NS_PER_S;
static constexpr uint64_t METASTORE_SUSPECT_NS = 250 * NS_PER_MS; /* once a client is overdue */
static constexpr uint64_t NEW_PRIMARY_WAIT_NS = NS_PER_S;

/* Without back-pressure from a saturated replica, which is no outage. */
static uint64_t clients_waited_ns(const struct node *n, const struct uuid *id, const struct mirror_status *s)
{
	uint64_t waited_ns = engines_waited_ns(n->options.engines, id);
	for (uint32_t i = 0; i < s->copy_count; i++)
		if (s->copies[i].is_saturated)
			return u64_min(waited_ns, s->waited_ns);
	return waited_ns;
}

/* A new primary cannot know for how long its clients have waited for the one before, so it takes a much shorter wait for overdue. */
static bool client_is_overdue(const struct replicated *v, const struct mirror_status *s)
{
	const struct node *n = v->node;
	const struct fact_volume *f = facts_volume(&n->meta->facts, &v->id);
	bool is_new = f && v->engine && v->engine->follows_another &&
		      rt_now_ns(n->options.rt) < f->home_ns + PROGRESS_NS;
	uint64_t waited_ns = u64_max(s->waited_ns, clients_waited_ns(n, &v->id, s));
	return is_new ? u64_max(waited_ns, s->connect_wait_ns) >= NEW_PRIMARY_WAIT_NS
		      : waited_ns >= HEALTH_WAIT_MS * NS_PER_MS;
}

static bool metastore_is_slow(const struct replicated *v, const struct mirror_status *s)
{
	/* One that is full answers reads, and refuses each change at once. */
	bool refuses = (s->doing == MIRROR_PUT_OUT || s->doing == MIRROR_ASK) && node_meta_answers(v->node) &&
		       !node_meta_is_usable(v->node);
	return refuses || s->metastore_wait_ns >= METASTORE_SLOW_NS ||
	       (s->metastore_wait_ns >= METASTORE_SUSPECT_NS && client_is_overdue(v, s));
}

/* The engine blames a replica only for one long request, but a client's wait may have many parts. Names the replica that is furthest behind. */
static void overdue_blame(struct mirror_status *s)
{
	struct mirror_copy_status *worst = nullptr;
	uint64_t worst_ns = REPLICA_BEHIND_NS;
	for (struct mirror_copy_status *c = s->copies; c < s->copies + s->copy_count; c++) {
		if (c->blocked_ns || c->is_ahead) /* then it waits for a person */
			return;
		/* While it can only wait, a replica without a session is reported as offline or awaited. */
		uint64_t lost_ns = s->waits && s->doing == MIRROR_WAIT ? 0 : UINT64_MAX;
		uint64_t age_ns = c->session == MIRROR_OPEN ? c->call_age_ns : lost_ns;
		if (c->role != VIEW_ABSENT && age_ns > worst_ns) {
			worst = c;
			worst_ns = age_ns;
		}
	}
	if (!worst)
		return;
	worst->trouble = worst->session == MIRROR_OPEN ? MIRROR_TROUBLE_SLOW : MIRROR_TROUBLE_HUNG;
	worst->blocked_ns = worst_ns;
	worst->took_ns = worst->rejoin_in_ns = 0;
}

/* While one change of the replica set is in doubt, a replica that holds requests up cannot be removed. */
static bool removal_is_held_up(const struct mirror_status *s)
{
	for (const struct mirror_copy_status *c = s->copies; c < s->copies + s->copy_count; c++)
		if (c->role != VIEW_ABSENT && (c->session != MIRROR_OPEN || c->blocked_ns))
			return s->metastore_wait_ns >= METASTORE_SLOW_NS;
	return false;
}

enum volume_wait volume_wait_of_step(enum mirror_todo todo)
{
	if (todo == MIRROR_WAIT)
		return WAIT_REPLICAS;
	return todo == MIRROR_STOP || todo == MIRROR_ASK || todo == MIRROR_CLAIM || todo == MIRROR_SALVAGE
		       ? WAIT_OTHER
		       : WAIT_CHANGE;
}

/* Its pool does not open it, because it cannot tell whether it has it (S9). */
static bool is_unlisted(const struct node *n, const struct mirror_copy_status *c)
{
	const struct fact_pool *pool = facts_pool(&n->meta->facts, &c->pool_id);
	return c->session != MIRROR_OPEN && c->last_err == OXE_CORRUPT && pool && pool->is_damaged;
}

static void info_from_engine(struct node *n, const struct replicated *v, const struct volume_status *status,
			     struct node_mirror_info *out)
{
	struct mirror_status s = status->engine;
	bool is_overdue = client_is_overdue(v, &s);
	if (is_overdue && !s.lacks_minimum && s.wait != MIRROR_AWAITS_LEASE && !s.resync.holds_requests)
		overdue_blame(&s);
	out->serves = !s.waits && !removal_is_held_up(&s) && !(is_overdue && metastore_is_slow(v, &s));
	/* No request waits yet, but the first one would. */
	struct meta_fault fault;
	if (s.needs_store_to_wake && node_meta_fault(n, &fault))
		out->serves = false;
	out->doing = mirror_todo_name(s.doing);
	out->wait = volume_wait_of_step(s.doing);
	out->epoch = s.epoch;
	out->intent_count = s.intent_count;
	out->unsettled_count = s.unsettled_count;
	out->resync = s.resync;
	out->power_wait_s = u64_div_up(s.power_wait_ns, NS_PER_S);
	out->held_requests = s.held_requests;
	out->holds = s.holds;
	for (uint32_t i = 0; i < s.copy_count; i++) {
		copy_describe(n, &s.copies[i].pool_id, &out->copies[i]);
		snprintf(out->copies[i].why, sizeof(out->copies[i].why), "%s", status->ways[i].why);
		out->copies[i].lost_since_wall_ns = status->ways[i].lost_since_wall_ns;
		if (is_unlisted(n, &s.copies[i]))
			snprintf(out->copies[i].why, sizeof(out->copies[i].why),
				 "part of the pool's volume catalog is lost");
		copy_from_engine(&s.copies[i], &out->copies[i]);
		out->copies[i].is_full = replica_has_just_refused(n, &s.copies[i]);
	}
	out->copy_count = s.copy_count;
	out->scrub = status->scrub;
}

static void info_from_view(const struct node *n, const struct fact_view *view, struct node_mirror_info *out)
{
	out->epoch = view->epoch;
	out->copy_count = view->count;
	for (uint32_t i = 0; i < view->count; i++) {
		copy_describe(n, &view->pools[i], &out->copies[i]);
		out->copies[i].role = view_role_name(view->roles[i]);
	}
}

/* ---- what is wrong ---- */

OX_PRINTF(4, 5) static size_t add(char *text, size_t size_bytes, size_t used, const char *format, ...)
{
	va_list args;
	if (used >= size_bytes)
		return used;
	va_start(args, format);
	int n = vsnprintf(text + used, size_bytes - used, format, args);
	va_end(args);
	return used + (size_t)(n > 0 ? n : 0);
}

/* Each copy that does not answer, why, and since when; with `refused` also those that do, and cannot be used. */
static size_t missing_copies(const struct node_mirror_info *i, bool refused, char *text, size_t size_bytes)
{
	size_t used = 0;
	char time[JS_TIME_MAX];
	for (uint32_t k = 0; k < i->copy_count; k++) {
		const struct node_copy_info *c = &i->copies[k];
		bool is_backed_off = *c->trouble && strcmp(c->role, view_role_name(VIEW_ABSENT)) == 0;
		if (strcmp(c->session, "open") == 0 &&
		    !(refused && (c->refused_since_wall_ns || is_backed_off)))
			continue;
		used = add(text, size_bytes, used, "%spool %s on node %s", used ? "; " : "",
			   *c->pool_name ? c->pool_name : "(unknown)",
			   *c->node_name ? c->node_name : "(unknown)");
		if (*c->why)
			used = add(text, size_bytes, used, ": %.120s", c->why);
		if (c->lost_since_wall_ns)
			used = add(text, size_bytes, used, ", since %s",
				   js_time_format(c->lost_since_wall_ns, time));
	}
	return used;
}

/* V14: it waits because something went back in time. False: that is not why. */
static bool rollback_describe(const struct replicated *v, const struct mirror_status *s,
			      struct node_mirror_info *out)
{
	struct node_condition *c = &out->condition;
	char names[300] = "";
	const char *ahead = nullptr, *stale = nullptr;
	bool has_unheard = false;
	for (uint32_t i = 0; i < s->copy_count; i++) {
		ahead = s->copies[i].is_ahead ? out->copies[i].pool_name : ahead;
		stale = out->copies[i].is_stale ? out->copies[i].pool_name : stale;
		has_unheard |= s->copies[i].role == VIEW_MEMBER && s->copies[i].session == MIRROR_NEVER;
	}
	if (ahead && has_unheard && s->view_was_restored) /* that one may have a later set with both */
		stale = nullptr;
	bool any_missing = missing_copies(out, false, names, sizeof(names)) > 0;
	if (ahead && stale) {
		snprintf(c->message, sizeof(c->message),
			 "is unavailable: the replica in pool %s was rolled back and then served while the "
			 "one in pool %s was offline. Each may have writes that the other lacks",
			 stale, ahead);
		snprintf(c->hint, sizeof(c->hint),
			 "choose the replica to keep, as 'oxbow volume why %.63s' shows; %.63s has the "
			 "writes from before the restore",
			 v->name, ahead);
	} else if (stale) {
		snprintf(c->message, sizeof(c->message),
			 "is unavailable: no reachable replica has its latest writes. It waits for %s",
			 names);
		snprintf(c->hint, sizeof(c->hint),
			 "bring back a replica that is up to date, or salvage the older data as 'oxbow "
			 "volume why %s' shows",
			 v->name);
	} else if (s->wait == MIRROR_AWAITS_CONFIRMATION) {
		out->wait = WAIT_CONFIRMATION;
		snprintf(c->message, sizeof(c->message),
			 "is unavailable: the metastore was rolled back, so every in-sync replica has to "
			 "confirm the replica set. It waits for %s",
			 any_missing ? names : "their answers");
		snprintf(c->hint, sizeof(c->hint),
			 "%s. If that is not possible, salvage the volume as 'oxbow volume why %s' shows",
			 any_missing ? "bring the pool or its node back" : "wait a moment", v->name);
	} else {
		return false;
	}
	return true;
}

/* V22. Only once every member has been tried: every start lacks a majority for a moment. */
static bool majority_is_missing(const struct mirror_status *s)
{
	for (const struct mirror_copy_status *c = s->copies; c < s->copies + s->copy_count; c++)
		if (c->role == VIEW_MEMBER && c->session == MIRROR_NEVER && !c->last_err)
			return false;
	return s->wait == MIRROR_AWAITS_MAJORITY;
}

/* V23. Not while it also lacks what it would need without a minimum: lowering that would not help. */
static bool minimum_describe(const struct replicated *v, const struct mirror_status *s,
			     struct node_mirror_info *out)
{
	if (v->policy.min_in_sync < 2 || !engine_lacks_only_minimum(s))
		return false;
	out->serves = false;
	if (!node_meta_is_usable(v->node) || metastore_is_slow(v, s))
		return false;
	out->wait = WAIT_MINIMUM;
	out->has_condition = true;
	out->condition =
		(struct node_condition){.reason = "VolumeWaits", .since_wall_ns = v->waits_since_wall_ns};
	snprintf(out->condition.message, sizeof(out->condition.message),
		 "is unavailable: writes wait until %u replicas are in sync", v->policy.min_in_sync);
	snprintf(out->condition.hint, sizeof(out->condition.hint), "see 'oxbow volume why %s'", v->name);
	return true;
}

/* V9: for whom. */
static void waiting_describe(const struct node *n, const struct replicated *v, const struct mirror_status *s,
			     struct node_mirror_info *out)
{
	char names[400];
	struct node_condition *c = &out->condition;
	*c = (struct node_condition){.reason = "VolumeWaits", .since_wall_ns = v->waits_since_wall_ns};
	out->has_condition = true;
	struct meta_fault fault;
	if (v->is_replaced) {
		out->wait = WAIT_METASTORE;
		snprintf(c->message, sizeof(c->message),
			 "is no longer served by this node, which cannot ask the metastore who has taken it "
			 "over");
		snprintf(c->hint, sizeof(c->hint),
			 "run the command on another node; 'oxbow cluster status' shows what this one "
			 "reaches");
		return;
	}
	/* The heartbeat may get through while the engine's own calls are lost. */
	if (node_meta_fault(n, &fault) || metastore_is_slow(v, s)) {
		out->wait = WAIT_METASTORE;
		snprintf(c->message, sizeof(c->message), "is unavailable: it needs the metastore: %.200s",
			 meta_fault_is_specific(&fault) ? fault.message
			 : *n->meta->why		? n->meta->why
							: "unreachable");
		snprintf(c->hint, sizeof(c->hint),
			 "bring the metastore back. If only this node is cut off from it, another may serve "
			 "the volume; see 'oxbow cluster status'");
	} else if (replicated_start_wait(v, s) && !s->serves) {
		out->wait = replicated_start_wait(v, s);
		snprintf(c->message, sizeof(c->message), "is starting (%s)", out->doing);
	} else if (s->wait == MIRROR_AWAITS_DATA) {
		out->wait = WAIT_REPLICA_DATA;
		snprintf(c->message, sizeof(c->message),
			 "is unavailable: its in-sync replicas are no longer in their pools");
		snprintf(c->hint, sizeof(c->hint), "see 'oxbow volume why %s'", v->name);
	} else if (rollback_describe(v, s, out)) {
		return;
	} else if (majority_is_missing(s)) {
		out->wait = WAIT_MAJORITY;
		const bool any_missing = missing_copies(out, false, names, sizeof(names)) > 0;
		snprintf(c->message, sizeof(c->message),
			 "is unavailable: it waits for a majority of its replicas%s%s",
			 any_missing ? ": " : "", any_missing ? names : "");
		snprintf(c->hint, sizeof(c->hint), "see 'oxbow volume why %s'", v->name);
	} else if (missing_copies(out, false, names, sizeof(names))) {
		if (s->wait == MIRROR_AWAITS_LATER_WRITES)
			out->wait = WAIT_POWER_LOSS;
		snprintf(c->message, sizeof(c->message), "is unavailable: it waits for %s", names);
		bool may_return = false;
		for (uint32_t i = 0; i < s->copy_count; i++)
			may_return |= (s->awaited >> i & 1) && !is_unlisted(n, &s->copies[i]);
		snprintf(c->hint, sizeof(c->hint), "%ssee 'oxbow volume why %s'",
			 may_return || !s->awaited ? "bring the pool or its node back, and the volume "
						     "resumes with all its data. If it "
						     "is gone for good, "
						   : "",
			 v->name);
	} else {
		snprintf(c->message, sizeof(c->message), "is starting (%s)", out->doing);
	}
}

/* As much of it as the record tells a node that is not its primary. */
static void members_away_describe(const struct node *n, const struct fact_view *view,
				  struct node_mirror_info *out)
{
	for (uint32_t i = 0; i < view->count; i++) {
		const struct fact_pool *pool = facts_pool(&n->meta->facts, &view->pools[i]);
		if (view->roles[i] == VIEW_MEMBER && pool && pool_is_served(n, pool))
			return;
	}
	out->has_condition = true;
	out->condition = (struct node_condition){
		.reason = "VolumeWaits", .message = "is unavailable: every in-sync replica is offline"};
}

/* The first that answers and cannot be used; nullptr: none. */
static const struct node_copy_info *refused_copy(const struct node_mirror_info *i)
{
	for (uint32_t k = 0; k < i->copy_count; k++)
		if (i->copies[k].refused_since_wall_ns)
			return &i->copies[k];
	return nullptr;
}

/* It serves, and a replica is not what it was asked to be. */
static void degraded_describe(const struct replicated *v, struct node_mirror_info *out)
{
	char names[400];
	const struct node_copy_info *refused = refused_copy(out);
	if (!missing_copies(out, true, names, sizeof(names)))
		return;
	out->has_condition = true;
	out->condition =
		(struct node_condition){.reason = refused ? "CopyFails" : "CopyAway",
					.since_wall_ns = refused ? refused->refused_since_wall_ns : 0};
	snprintf(out->condition.message, sizeof(out->condition.message),
		 "is degraded: it is served without %s", names);
	const char *next = !refused		? "the replica is resynced when it returns"
			   : refused->is_needed ? "the replica is damaged, and is kept because the others "
						  "cannot read everything either"
			   : refused->pause	? "the rebuild goes on by itself"
			   : refused->last_err == OXE_CORRUPT ? "the replica is damaged and will be rebuilt"
							      : "the replica is retried at growing intervals";
	snprintf(out->condition.hint, sizeof(out->condition.hint),
		 "%s; 'oxbow volume why %s' shows what you can do", next, v->name);
}

/* A replica that the volume cannot do without holds its requests up. False: none does. */
static bool stalled_describe(const struct replicated *v, struct node_mirror_info *out)
{
	for (const struct node_copy_info *c = out->copies; c < out->copies + out->copy_count; c++) {
		if (!c->blocks_requests)
			continue;
		out->has_condition = true;
		out->condition = (struct node_condition){.reason = "ReplicaStalled"};
		snprintf(out->condition.message, sizeof(out->condition.message),
			 "is unavailable: requests wait for pool %.63s on node %.63s: %.120s", c->pool_name,
			 c->node_name, c->why);
		snprintf(out->condition.hint, sizeof(out->condition.hint),
			 "check that disk and its node's network; see 'oxbow volume why %s'", v->name);
		return true;
	}
	return false;
}

/* False: no removal waits for lost blocks. */
static bool loss_describe(const struct replicated *v, struct node_condition *out)
{
	char pool[POOL_REF_SIZE];
	struct mirror_status s;
	struct errand errand;
	const struct fact_volume *f = facts_volume(&v->node->meta->facts, &v->id);
	mirror_status(v->mirror, &s);
	const struct mirror_copy_status *c = needed_for_loss(v, &s);
	if (!c || !f || !f->wish.replicas || !errand_find(f, &s, &errand) || errand.is_add)
		return false;
	facts_pool_ref(&v->node->meta->facts, &c->pool_id, pool);
	*out = (struct node_condition){.reason = "ReplicaNeeded"};
	snprintf(out->message, sizeof(out->message),
		 "no replica is removed until the one in %s is back in sync, because it may have blocks "
		 "that the others cannot read",
		 pool);
	condition_advise(out, "bring it back, or overwrite those blocks and scrub. To lose them",
			 "oxbow replica remove %s %s --force", v->name, pool);
	return true;
}

/* False: no removal waits because the replicas differ. */
static bool differences_describe(const struct replicated *v, const struct mirror_status *engine,
				 struct node_condition *out)
{
	char pool[POOL_REF_SIZE];
	struct mirror_status s = *engine;
	const struct fact_volume *f = facts_volume(&v->node->meta->facts, &v->id);
	const struct mirror_copy_status *c = f ? needed_for_differences(v, f, &s) : nullptr;
	if (!c)
		return false;
	*out = (struct node_condition){.reason = "ReplicaNeeded"};
	snprintf(out->message, sizeof(out->message),
		 "the removal of the replica in %s waits, because the replicas differ and it may be the "
		 "right one",
		 facts_pool_ref(&v->node->meta->facts, &c->pool_id, pool));
	condition_advise(out, "remove the wrong replica or rewrite the blocks, then scrub",
			 "oxbow volume scrub %s", v->name);
	return true;
}

/* ---- the whole ---- */

static void info_here(struct node *n, const struct replicated *v, const struct volume_status *status,
		      struct node_mirror_info *out)
{
	out->failures = v->failures;
	if (v->mirror)
		info_from_engine(n, v, status, out);
	/* Once its engine has the clients, an unfinished conversion must not hide what they wait for. */
	const bool hides_wait = v->mirror && v->has_condition &&
				strcmp(v->condition.reason, "NotAdopted") == 0 &&
				(!out->serves || status->engine.lacks_minimum);
	if (v->has_condition && !hides_wait) {
		out->has_condition = true;
		out->condition = v->condition;
		if (data_key_has_no_replicas(v) && strcmp(v->condition.reason, "MasterKeyMissing") == 0)
			out->wait = WAIT_REPLICA_DATA; /* the key would not help */
	} else if (minimum_describe(v, &status->engine, out) ||
		   ((out->serves || node_meta_is_usable(n)) && stalled_describe(v, out))) {
		return;
	} else if (!v->mirror || !out->serves) {
		waiting_describe(n, v, &status->engine, out);
	} else if (admissions_wait(v)) {
		out->wait = WAIT_ADMISSION;
		out->has_condition = true;
		out->condition = (struct node_condition){
			.reason = "HostsRefused",
			.message = "is unavailable to new writers and to NVMe hosts that connect now: "
				   "admitting them needs the metastore",
			.hint = "bring the metastore back; see 'oxbow cluster status'"};
	} else if (decided_hosts_conflict(v)) {
		out->wait = WAIT_ACCESS_LIST;
		out->has_condition = true;
		out->condition =
			(struct node_condition){.reason = "AccessListUndecided",
						.message = "is closed to some hosts: a restored metastore "
							   "and the replicas had different access lists"};
		snprintf(out->condition.hint, sizeof(out->condition.hint), "see 'oxbow volume why %s'",
			 v->name);
	} else if (status->has_lost_blocks && loss_describe(v, &out->condition)) {
		out->has_condition = true;
	} else {
		degraded_describe(v, out);
		if (!out->has_condition)
			out->has_condition = verify_describe(v, &out->condition) ||
					     differences_describe(v, &status->engine, &out->condition);
	}
}

static void usage_fill(const struct volume_status *status, struct node_volume *out)
{
	const struct volume_info info = status->stored;
	out->mirror.knows_usage = !uuid_is_nil(&status->pool_id);
	if (!out->mirror.knows_usage)
		return;
	out->info.own_bytes = info.own_bytes;
	out->info.head_bytes = info.head_bytes;
	out->space = status->space;
	uint32_t members = 0;
	for (uint32_t i = 0; i < out->mirror.copy_count; i++)
		members += strcmp(out->mirror.copies[i].role, view_role_name(VIEW_MEMBER)) == 0;
	out->info.is_damaged = (info.is_damaged || info.has_damaged_map) && members == 1;
}

/* Does its replica in some pool that is open here still share with another volume? */
static bool shares_here(const struct node *n, const struct uuid *id)
{
	const struct node_pool *p;
	struct volume_info info;
	list_for_each (p, &n->pools->list, link) {
		if (pool_is_open(p) && volume_get_any(p->pool, id, &info) == 0 && info.is_clone)
			return true;
	}
	return false;
}

static void clone_describe(const struct node *n, const struct fact_volume *f, struct volume_info *out)
{
	if (uuid_is_nil(&f->origin_layer_id))
		return;
	out->is_flattening = f->is_flat && shares_here(n, &f->id);
	out->is_clone = !f->is_flat || out->is_flattening;
	if (out->is_clone)
		out->origin_id = f->origin_layer_id;
}

static void describe(struct node *n, const struct fact_volume *f, const struct volume_status *status,
		     struct node_volume *out)
{
	struct node_mirror_info *i = &out->mirror;
	const struct fact_view *view = facts_view(&n->meta->facts, &f->id);
	const struct replicated *v = replicated_find(n, &f->id);
	*out = (struct node_volume){.is_mirrored = true};
	out->info = (struct volume_info){.id = f->id,
					 .size_bytes = f->size_bytes,
					 .lba_bytes = f->lba_bytes,
					 .key = f->key,
					 .created_wall_ns = f->created_wall_ns,
					 .open_count = engines_open_count(n->options.engines, &f->id)};
	memcpy(out->info.name, f->name, sizeof(out->info.name));
	out->limits = f->limits;
	clone_describe(n, f, &out->info);
	i->home_id = f->home_id;
	i->wish = f->wish;
	i->has_majority_rule = view && view->has_majority_rule;
	node_call(n, &f->home_id, i->home_name);
	i->state = fact_state_name(f->state);
	i->doing = "";
	i->is_here = uuid_equal(&f->home_id, &n->id);
	if (i->is_here && v)
		info_here(n, v, status, i);
	if (!i->copy_count && view)
		info_from_view(n, view, i);
	if (!i->is_here && view && node_is_alive(n, &f->home_id))
		members_away_describe(n, view, i);
	usage_fill(status, out);
	i->knows_snapshots = status->knows_snapshots;
	out->snapshots = status->snapshots;
	out->info.snapshot_count = status->knows_snapshots ? status->snapshots.count : 0;
	out->waited_ns = clients_waited_ns(n, &f->id, &status->engine);
}

void replicated_info_fill(struct node *n, const struct fact_volume *f, struct node_volume *out)
{
	struct volume_status status = {.id = f->id};
	const struct replicated *v = replicated_find(n, &f->id);
	const struct pool *pool = replicated_member_here(n, &f->id);
	if (pool)
		volume_status_from_pool(&status, pool, true);
	if (v && v->mirror)
		volume_status_from_engine(&status, v->mirror, &n->pools->ways[rt_index(v->rt)]);
	describe(n, f, &status, out);
}

void replicated_describe(struct node *n, const struct fact_volume *f, const struct volume_status *status,
			 struct node_volume *out)
{
	const struct replicated *v = replicated_find(n, &f->id);
	if (status->mirror == (v ? v->mirror : nullptr))
		describe(n, f, status, out);
	else /* an engine has started or stopped since */
		replicated_info_fill(n, f, out);
}

int replicated_get(struct node *n, const struct uuid *id, struct node_volume *out, struct node_why *why)
{
	const struct fact_volume *f = facts_volume(&n->meta->facts, id);
	if (!f)
		return why_set(why, OXE_NOENT, "the volume was just deleted");
	replicated_info_fill(n, f, out);
	return 0;
}

void replicated_condition(const struct replicated *v, struct node_condition *out)
{
	struct node_volume *info = mem_alloc(sizeof(*info));
	const struct fact_volume *f = facts_volume(&v->node->meta->facts, &v->id);
	*out = (struct node_condition){.reason = "VolumeWaits"};
	if (f) {
		replicated_info_fill(v->node, f, info);
		snprintf(out->message, sizeof(out->message), "volume %s %.380s", f->name,
			 info->mirror.has_condition ? info->mirror.condition.message : "is starting");
		snprintf(out->hint, sizeof(out->hint), "%s", info->mirror.condition.hint);
		out->since_wall_ns = v->waits_since_wall_ns;
	}
	free(info);
}
