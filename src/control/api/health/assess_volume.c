/* assess_volume.c: the facts of one volume, and its health as JSON. See assess.h. */
#include "control/api/health/assess.h"

#include "backup/term.h"
#include "control/api/health/standby_health.h"
#include "control/manager/manager_forecast.h"
#include "control/peer/reach.h"
#include "control/record/host_paths.h"
#include "control/record/planned_stop.h"
#include "control/record/pool_ref.h"
#include "control/api/routes_mounts.h"
#include "control/scrub/scrub_record.h"
#include "control/volume/master_keys.h"

#include <ctype.h>
#include <stdio.h>

#define NEWS_NS (3 * NS_PER_S) /* within which every node hears of a change in the metastore */

/* The facts, and the strings that they point to. Good until the next suspension. */
struct subject {
	struct term loss;
	char broken_mount_node[NODE_NAME_SIZE], via[NODE_NAME_SIZE];
	struct uuid id, primary_id, pool_ids[HEALTH_REPLICAS_MAX];
	uint32_t
		seen_full; /* a bit for each in-sync replica whose pool its node or the primary finds full now */
	char primary[NODE_NAME_SIZE], nodes[HEALTH_REPLICAS_MAX][NODE_NAME_SIZE];
	char id_text[UUID_TEXT_LEN + 1], pool_refs[HEALTH_REPLICAS_MAX][POOL_REF_SIZE];
	struct volume_health_facts facts;
};

/* ---- the facts ---- */

static uint64_t rank_of(const struct volume_report *volume)
{
	return volume->serves ? volume->epoch + 1 : 0;
}

/* The metastore says who the primary is. Without it, the node that serves under the highest epoch is. */
const struct volume_report *volume_by_primary(const struct survey *s, const struct volume_report *volume)
{
	const struct volume_report *best = NULL, *a = survey_account(s, &volume->id);
	uint64_t best_rank = rank_of(volume);
	for (; a && a < s->accounts + s->account_count && uuid_equal(&a->id, &volume->id); a++) {
		bool is_named = volume->is_replicated && uuid_equal(&a->node_id, &volume->node_id);
		bool is_better = s->metastore_reachable ? is_named : rank_of(a) + is_named > best_rank;
		if (is_better && a->is_replicated) {
			best = a;
			best_rank = rank_of(best);
		}
	}
	return best;
}

const struct volume_report *volume_as_served(const struct survey *s, const struct volume_report *volume)
{
	const struct volume_report *told = volume->is_replicated ? volume_by_primary(s, volume) : NULL;
	return told ? told : volume;
}

static struct replica_health_facts *replica_add(const struct survey *s, struct subject *v,
						const struct uuid *pool_id, enum replica_set_role role)
{
	const struct node *n = s->api->node;
	const struct facts *facts = node_facts(n);
	const struct fact_pool *pool = facts ? facts_pool(facts, pool_id) : NULL;
	const struct node_pool *own = pool_by_id(n, pool_id);
	const struct uuid *node = own && (!pool || pool_is_open(own)) ? node_id(n)
				  : pool			      ? &pool->node_id
								      : NULL;
	struct pool_trouble reported = survey_pool_trouble(s, pool_id);
	uint32_t i = v->facts.replica_count++;
	assert(i < HEALTH_REPLICAS_MAX);
	v->pool_ids[i] = *pool_id;
	struct replica_health_facts *r = &v->facts.replicas[i];
	*r = (struct replica_health_facts){.node = node ? node_call(n, node, v->nodes[i]) : "(no node)",
					   .pool = own	  ? own->name
						   : pool ? pool->name
							  : v->pool_refs[i],
					   .pool_ref = uuid_format(pool_id, v->pool_refs[i]),
					   .error = "",
					   .role = role,
					   .contact = node ? survey_contact(s, node) : CONTACT_HEARTBEAT,
					   .pool_is_open = survey_pool_is_open(s, pool_id),
					   .disk_is_failing = reported.disk_is_failing,
					   .pool_file_is_deleted = reported.file_is_deleted,
					   .file_system_is_full = pool && pool->is_file_system_full,
					   .pool_is_full = reported.is_full || (pool && pool->is_full)};
	v->seen_full |= (uint32_t)(reported.is_full && role == ROLE_IN_SET) << i;
	const struct fact_node *record = facts && node ? facts_node(facts, node) : NULL;
	r->in_maintenance = record && record->duty == DUTY_MAINTENANCE;
	r->is_about_to_stop = record && facts_is_about_to_stop(facts, node);
	r->is_cut_off = node && reach_is_cut_off(n, node);
	r->is_reached_by_others = node && reach_link(reach_reports(n), &v->primary_id, node) == REACH_DOWN &&
				  reach_best(reach_reports(n), node, &v->primary_id) >= REACH_LATE;
	if (node && r->contact == CONTACT_UNREACHABLE)
		r->since_ns = survey_unreachable_since(s, node);
	return r;
}

/* A replica keeps its last error after a repair, so that counts only if it was taken out of the set, or if no other could replace it. */
static enum replica_link link_of(const struct replica_report *copy, bool is_last_in_set)
{
	bool is_out = copy->role == ROLE_OUT_OF_SET;
	if (copy->is_ahead)
		return LINK_AHEAD;
	if (copy->is_stale)
		return LINK_STALE;
	if (!copy->is_open)
		return copy->is_lost || *copy->why ? LINK_LOST : LINK_NOT_REPORTED;
	if (copy->is_corrupt && (is_out || is_last_in_set))
		return LINK_DAMAGED;
	if (is_out && copy->pause)
		return LINK_PAUSED;
	return is_out && copy->has_error ? LINK_FAILED : LINK_OPEN;
}

static void replicas_from_primary(const struct survey *s, struct subject *v, const struct volume_report *told)
{
	size_t set_size = 0;
	for (uint32_t i = 0; i < told->replica_count; i++)
		set_size += told->replicas[i].role == ROLE_IN_SET;
	for (uint32_t i = 0; i < told->replica_count; i++) {
		const struct replica_report *copy = &told->replicas[i];
		struct replica_health_facts *r = replica_add(s, v, &copy->pool_id, copy->role);
		r->link = link_of(copy, r->role == ROLE_IN_SET && set_size == 1);
		r->error = copy->why;
		r->pause = copy->pause;
		if ((v->facts.wait == WAIT_REPLICA_DATA || copy->is_empty) && r->role == ROLE_IN_SET) {
			r->link = LINK_FAILED;
			r->is_missing = true;
			r->error = "its pool does not have it";
		}
		const struct facts *facts = node_facts(s->api->node);
		const struct fact_pool *pool = facts ? facts_pool(facts, &copy->pool_id) : NULL;
		r->is_unlisted = !copy->is_open && copy->is_corrupt && pool && pool->is_damaged;
		if (r->is_unlisted)
			r->link = LINK_DAMAGED;
		/* A primary that waits for the minimum has given up on the replicas that it could not open. */
		if (v->facts.wait == WAIT_MINIMUM && r->link == LINK_NOT_REPORTED && r->role == ROLE_IN_SET)
			r->link = LINK_LOST;
		r->has_trouble = copy->has_trouble;
		r->blocks_requests = copy->blocks_requests;
		if (copy->is_full) {
			r->pool_is_full = true;
			v->seen_full |= (uint32_t)(r->role == ROLE_IN_SET) << (r - v->facts.replicas);
		}
		r->is_needed = copy->is_needed;
		r->done_bytes = copy->done_bytes;
		r->total_bytes = copy->total_bytes;
		/* A new primary knows only when it first failed to connect, so the earlier time counts. */
		uint64_t lost_ns = copy->lost_wall_ns;
		if (lost_ns && (!r->since_ns || lost_ns < r->since_ns))
			r->since_ns = lost_ns;
	}
}

/* A replica has been out of sync at least since it left the in-sync set, which is earlier than a new primary can know. */
static void replicas_date(const struct survey *s, struct subject *v, const struct fact_view *view)
{
	struct rt *rt = node_rt(s->api->node);
	for (uint32_t i = 0; i < v->facts.replica_count; i++) {
		struct replica_health_facts *r = &v->facts.replicas[i];
		for (uint32_t k = 0; k < view->count; k++) {
			if (view->roles[k] == VIEW_MEMBER || !uuid_equal(&view->pools[k], &v->pool_ids[i]))
				continue;
			uint64_t age_ns = u64_max(rt_now_ns(rt), view->since_ns[k]) - view->since_ns[k];
			r->since_ns =
				u64_min(r->since_ns ? r->since_ns : UINT64_MAX, rt_wall_ns(rt) - age_ns);
		}
	}
}

static void primary_take(struct volume_health_facts *f, const struct volume_report *volume)
{
	const struct node_scrub_info *scrub = &volume->scrub;
	const char *reason = volume->condition.reason;
	f->serves = volume->serves || volume->is_served_by_pool;
	f->is_creating = volume->is_creating;
	f->is_deleting = volume->is_deleting;
	f->is_damaged = volume->is_damaged;
	f->replicas_differ = !scrub->is_running && scrub->differed_bytes > scrub->repaired_bytes;
	f->has_unreadable_blocks = f->replicas_differ && scrub->lost_bytes;
	f->wait = volume->wait;
	f->waited_ms = volume->waited_ms;
	f->power_wait_s = volume->power_wait_s;
	f->resync = (struct resync_health_facts){volume->resync.done_bytes, volume->resync.total_bytes,
						 volume->resync.left_s, volume->resync.holds_requests};
	if (strcmp(reason, "CopyNotMade") == 0 || strcmp(reason, "NotServed") == 0)
		f->error = volume->condition.message;
	if (!f->serves)
		f->since_ns = volume->condition.since_wall_ns;
}

/* As the node that serves the volume has it, because only that one knows what requests wait for. */
static void restore_facts(const struct survey *s, const struct volume_report *volume, struct subject *v)
{
	const struct volume_report *told =
		volume->is_replicated ? volume_by_primary(s, volume) : survey_account(s, &v->id);
	const struct restore_status *restore = volume->restore;
	if (told && (!restore || !uuid_equal(&v->primary_id, node_id(s->api->node))))
		restore = told->restore;
	if (!restore || strcmp(restore->kind, "instant") != 0)
		return;
	v->facts.restore = (struct restore_health_facts){.target = restore->target,
							 .is_stalled = strcmp(restore->state, "waiting") == 0,
							 .is_stopped = strcmp(restore->state, "stopped") == 0,
							 .waiting_ms = restore->waiting_ms};
	v->facts.restore.message = v->facts.restore.is_stalled ? restore->message : "";
}

/* A volume that was made or undeleted during a maintenance has no replica on that node yet. */
static void awaited_note(const struct survey *s, struct subject *v)
{
	const struct facts *facts = node_facts(s->api->node);
	struct volume_health_facts *f = &v->facts;
	const struct fact_node *node;
	const struct fact_pool *pool;
	if (!facts || f->replica_count >= u64_min(f->wanted, HEALTH_REPLICAS_MAX))
		return;
	list_for_each (node, &facts->nodes, link) {
		bool has_pool = false, has_replica = false;
		if (node->duty != DUTY_MAINTENANCE || f->replica_count + f->awaited_count == f->wanted)
			continue;
		list_for_each (pool, &facts->pools, link) {
			if (!uuid_equal(&pool->node_id, &node->id))
				continue;
			has_pool = true;
			for (uint32_t i = 0; i < f->replica_count; i++)
				has_replica |= uuid_equal(&v->pool_ids[i], &pool->id);
		}
		if (has_pool && !has_replica && !f->awaited_count++)
			f->awaited_node = node_call(s->api->node, &node->id, v->nodes[f->replica_count]);
	}
}

static void replicated_facts(const struct survey *s, const struct volume_report *volume, struct subject *v)
{
	static const enum replica_set_role roles[] = {
		[VIEW_MEMBER] = ROLE_IN_SET, [VIEW_JOINING] = ROLE_JOINING, [VIEW_ABSENT] = ROLE_OUT_OF_SET};
	const struct facts *facts = node_facts(s->api->node);
	const struct fact_volume *record = facts ? facts_volume(facts, &v->id) : NULL;
	const struct fact_view *view = facts ? facts_view(facts, &v->id) : NULL;
	const struct volume_report *told = volume_by_primary(s, volume);
	v->primary_id = (told ? told : volume)->node_id;
	if (!told && record && !s->metastore_reachable) /* other nodes may have named a later one */
		v->primary_id = detours_primary(s->api->node, record, &(struct uuid){});
	if (!told && uuid_equal(&v->primary_id, node_id(s->api->node)))
		told = volume;
	v->facts.is_replicated = true;
	restore_facts(s, volume, v);
	v->facts.ref = volume->name;
	v->facts.wanted = record ? record->wish.replicas : 0;
	v->facts.min_in_sync = record ? record->wish.min_in_sync : 0;
	v->facts.contact = survey_contact(s, &v->primary_id);
	if (told) {
		primary_take(&v->facts, told);
		replicas_from_primary(s, v, told);
		awaited_note(s, v);
	}
	/* A primary that responds, and still does not know that it is one, gets no news from the metastore. */
	const struct elsewhere_node *primary = elsewhere_find(s->nodes, &v->primary_id);
	/* One that has no records refuses the question. With a heartbeat, it has only just started. */
	bool is_starting = primary && primary->lacks_records && s->metastore_reachable &&
			   node_is_alive(s->api->node, &v->primary_id);
	if (!told && record && primary && primary->status)
		v->facts.wait = !is_starting && rt_now_ns(node_rt(s->api->node)) > record->home_ns + NEWS_NS
					? WAIT_METASTORE
					: WAIT_NEWS;
	for (uint32_t i = 0; !told && view && i < view->count; i++)
		replica_add(s, v, &view->pools[i], roles[view->roles[i]]);
	/* The records stand still while the metastore is down, so a pool that is seen to be full goes before one that they call full. */
	for (uint32_t i = 0; record && i < v->facts.replica_count; i++) {
		struct replica_health_facts *r = &v->facts.replicas[i];
		if (v->seen_full && r->role == ROLE_IN_SET)
			r->pool_is_full = v->seen_full >> i & 1;
		else
			r->pool_is_full |= uuid_equal(&v->pool_ids[i], &record->full_pool_id);
	}
	bool is_unwatched =
		told &&
		((!v->facts.serves && (v->facts.wait == WAIT_OTHER || v->facts.wait == WAIT_REPLICAS)) ||
		 (record && record->state == FACT_ADOPTING));
	/* While it becomes replicated, its requests wait for nothing but its one disk, as those of a local volume do. */
	const bool is_slow = record && record->state == FACT_ADOPTING && v->facts.waited_ms >= HEALTH_WAIT_MS;
	/* A primary that has just taken over has not waited long enough to blame a replica itself. */
	for (uint32_t i = 0; is_unwatched && i < v->facts.replica_count; i++) {
		struct replica_health_facts *r = &v->facts.replicas[i];
		const bool is_hung = survey_disk_is_stalled(s, &v->pool_ids[i]);
		if (r->role == ROLE_IN_SET && !r->blocks_requests && (is_hung || is_slow)) {
			r->has_trouble = r->blocks_requests = true;
			r->error = is_hung ? "its disk completes no requests" : "its disk is too slow";
		}
	}
	if (view)
		replicas_date(s, v, view);
}

static void local_facts(const struct survey *s, const struct volume_report *volume, struct subject *v)
{
	struct uuid pool_id = volume->pool_id;
	const struct volume_report *account = survey_account(s, &v->id);
	v->primary_id = volume->node_id;
	v->facts.ref = uuid_format(&v->id, v->id_text);
	v->facts.contact = survey_contact(s, &v->primary_id);
	v->facts.is_damaged = volume->is_damaged;
	struct replica_health_facts *r = replica_add(s, v, &pool_id, ROLE_IN_SET);
	if (account && uuid_equal(&account->node_id, &v->primary_id))
		r->link = LINK_OPEN;
	/* A node that was asked about this volume alone has not reported its pools, but has assessed the volume. */
	r->disk_is_failing |= account && account->disk_is_failing;
	v->facts.waited_ms = (account ? account : volume)->waited_ms;
	v->facts.is_open = (account ? account : volume)->is_open;
	restore_facts(s, volume, v);
	bool is_slow =
		v->facts.waited_ms >= HEALTH_WAIT_MS && v->facts.restore.waiting_ms < HEALTH_TARGET_WAIT_MS;
	bool is_hung = survey_disk_is_stalled(s, &pool_id);
	if (is_slow || is_hung || (account && account->disk_is_stalled)) {
		r->has_trouble = r->blocks_requests = true;
		r->error = is_slow && !is_hung ? "its disk is too slow" : "its disk completes no requests";
	}
	/* A node that responds without this volume does not serve it, even if the pool's record still says open. */
	bool is_elsewhere = !uuid_equal(&v->primary_id, node_id(s->api->node));
	if (!is_elsewhere || account || v->facts.contact != CONTACT_RESPONDS || v->facts.is_damaged)
		return;
	/* But one that has no records refuses the question, and may serve the volume all the same. */
	const struct elsewhere_node *primary = elsewhere_find(s->nodes, &v->primary_id);
	if (primary && primary->lacks_records &&
	    !(s->metastore_reachable && node_is_alive(s->api->node, &v->primary_id)))
		v->facts.wait = WAIT_METASTORE;
	else
		r->pool_is_open = false;
}

const char *volume_missing_key(const struct survey *s, const struct volume_report *volume)
{
	const struct volume_report *local = volume->is_replicated ? NULL : survey_account(s, &volume->id);
	const char *key = (local ? local : volume_as_served(s, volume))->missing_key;
	return *key ? key : NULL;
}

static struct subject *subject_new(const struct survey *s, const struct volume_report *volume)
{
	struct subject *v = mem_zalloc(sizeof(*v));
	v->id = volume->id;
	v->facts.error = "";
	if (volume->is_replicated)
		replicated_facts(s, volume, v);
	else
		local_facts(s, volume, v);
	const struct facts *facts = node_facts(s->api->node);
	v->facts.missing_key = volume_missing_key(s, volume);
	struct scrub_record scrub;
	scrub_record_load(s->api->node, &v->id, &scrub);
	v->facts.has_unreadable_blocks |= scrub.last.unreadable_bytes != 0 || scrub.has_lost_blocks;
	v->facts.has_nothing_to_accept =
		scrub.last.absent_bytes && scrub.last.absent_bytes == scrub.last.unreadable_bytes;
	v->facts.replicas_differ |= scrub.last.differing_bytes != 0;
	const struct uuid *mounter = broken_mount_node(s->api->node, &v->id);
	v->facts.broken_mount_node = mounter ? node_call(s->api->node, mounter, v->broken_mount_node) : NULL;
	const struct fact_volume *record = facts ? facts_volume(facts, &v->id) : NULL;
	if (record && *host_stranded(facts, record))
		v->facts.stranded_host = host_stranded(facts, record);
	const struct js *taken = node_superseded(s->api->node, &v->id);
	v->loss = term_parse(document_text(taken, "term"));
	v->facts.taken_over_by = taken ? v->loss.cluster : NULL;
	struct uuid via_id = {};
	if (record)
		(void)detours_primary(s->api->node, record, &via_id);
	v->facts.has_no_way = record && detours_have_none(s->api->node, record);
	v->facts.via =
		uuid_is_nil(&via_id) || v->facts.has_no_way ? NULL : node_call(s->api->node, &via_id, v->via);

	v->facts.is_alone = !s->metastore_reachable && !s->any_responded && v->facts.replica_count > 1 &&
			    uuid_equal(&v->primary_id, node_id(s->api->node));
	v->facts.keeps_restarting = facts && facts_keeps_restarting(facts, &v->primary_id);
	v->facts.has_heartbeat = s->metastore_reachable && node_is_alive(s->api->node, &v->primary_id);
	v->facts.is_cut_off = reach_is_cut_off(s->api->node, &v->primary_id);
	const struct elsewhere_node *asked = elsewhere_find(s->nodes, &v->primary_id);
	v->facts.is_silent = asked && asked->is_unreachable;
	v->facts.primary = node_call(s->api->node, &v->primary_id, v->primary);
	if (v->facts.contact == CONTACT_UNREACHABLE)
		v->facts.since_ns = survey_unreachable_since(s, &v->primary_id);
	return v;
}

struct volume_state volume_state(const struct survey *s, const struct volume_report *volume)
{
	struct subject *v = subject_new(s, volume);
	struct volume_state state = {.health = health_of_volume(&v->facts),
				     .primary_id = v->primary_id,
				     .replica_count = v->facts.replica_count,
				     .has_instant_restore = v->facts.restore.target != NULL,
				     .instant_restore_is_stalled = v->facts.restore.is_stalled};
	memcpy(state.pool_ids, v->pool_ids, sizeof(state.pool_ids));
	free(v);
	return state;
}

/* ---- the status ---- */

static struct forecast forecast_of(const struct survey *s, const struct subject *v,
				   const struct volume_health *h)
{
	struct rt *rt = node_rt(s->api->node);
	struct forecast_faults faults = {.primary_is_unreachable = h->cause == WHY_PRIMARY_UNREACHABLE};
	if (!v->facts.is_replicated || (!faults.primary_is_unreachable && h->cause != WHY_TOO_FEW_REPLICAS))
		return (struct forecast){.next = NEXT_NOTHING};
	if (!s->metastore_reachable)
		return (struct forecast){.next = NEXT_NEEDS_METASTORE};
	uint64_t age_ns = u64_max(rt_wall_ns(rt), v->facts.since_ns) - v->facts.since_ns;
	/* The manager replaces no primary that has a heartbeat. That is about to end only if its port has just begun to refuse connections. */
	const struct elsewhere_node *asked = elsewhere_find(s->nodes, &v->primary_id);
	const uint64_t heartbeat_ns =
		node_heartbeat_ttl_s(s->api->node) * NS_PER_S + node_heartbeat_overtime_ns(s->api->node);
	if (faults.primary_is_unreachable && v->facts.has_heartbeat &&
	    (age_ns > heartbeat_ns || (asked && asked->has_timed_out)))
		return (struct forecast){.next = NEXT_NOTHING};
	faults.primary_since_ns = rt_now_ns(rt) - u64_min(age_ns, rt_now_ns(rt));
	for (uint32_t i = 0; i < v->facts.replica_count; i++)
		if (h->states[i] == REPLICA_OFFLINE || h->states[i] == REPLICA_FAILED)
			faults.pools[faults.pool_count++] = v->pool_ids[i];
	const struct forecast forecast = manager_forecast(s->api->manager, &v->id, &faults);
	for (uint32_t i = 0; forecast.next == NEXT_NO_POOL && i < v->facts.replica_count; i++)
		if (v->facts.replicas[i].link == LINK_PAUSED) /* it needs no other pool */
			return (struct forecast){.next = NEXT_NOTHING};
	return forecast;
}

static struct js *show_next(const struct survey *s, const struct subject *v, const struct forecast *f,
			    const char *target)
{
	if (f->next != NEXT_FAIL_OVER && f->next != NEXT_REBUILD)
		return js_null();
	const char *unless = f->next == NEXT_FAIL_OVER ? v->primary : "";
	for (uint32_t i = 0; i < v->facts.replica_count; i++) {
		const struct replica_health_facts *r = &v->facts.replicas[i];
		if (uuid_equal(&v->pool_ids[i], &f->replaced_id))
			unless = r->contact == CONTACT_UNREACHABLE ? r->node : r->pool_ref;
	}
	struct js *o = js_object();
	js_set_text(o, "action", f->next == NEXT_FAIL_OVER ? "fail-over" : "rebuild");
	js_set_text(o, "target", target);
	js_set_time(o, "at", f->wait_ns ? rt_wall_ns(node_rt(s->api->node)) + f->wait_ns : 0);
	js_set_text(o, "unless", unless);
	return o;
}

static void percent_set(struct js *o, bool is_rebuilding, uint32_t percent)
{
	if (is_rebuilding)
		js_set_u64(o, "rebuild_percent", percent);
	else
		js_set(o, "rebuild_percent", js_null());
}

static struct js *show_replicas(const struct subject *v, const struct volume_health *h)
{
	struct js *list = js_array();
	for (uint32_t i = 0; i < v->facts.replica_count; i++) {
		const struct replica_health_facts *r = &v->facts.replicas[i];
		struct js *o = js_object();
		js_set_text(o, "node", r->node);
		js_set_text(o, "pool", r->pool);
		js_set_uuid(o, "pool_id", &v->pool_ids[i]);
		js_set_text(o, "state", replica_health_name(h->states[i]));
		js_set_text(o, "reason", health_replica_reason(r, h->states[i]));
		js_set_time(o, "since", h->states[i] == REPLICA_IN_SYNC ? 0 : r->since_ns);
		percent_set(o, h->states[i] == REPLICA_REBUILDING,
			    health_percent(r->done_bytes, r->total_bytes));
		if (r->is_missing)
			js_set_bool(o, "is_missing", true);
		js_push(list, o);
	}
	return list;
}

/* What keeps the manager from carrying out the placement policy. Its conditions about the primary repeat what the health says. */
static const char *placement_note(const struct survey *s, const struct subject *v,
				  const struct volume_report *volume, enum health_next next,
				  struct node_condition *c, bool *needs_attention)
{
	if (v->facts.via || (v->facts.has_no_way && v->facts.has_heartbeat && next == NEXT_NOTHING)) {
		*c = (struct node_condition){0};
		snprintf(c->message, sizeof(c->message),
			 "the link from this node to %.63s is broken, %s%.63s", v->primary,
			 v->facts.via ? "so its clients are served through "
				      : "and no other node leads there, so its clients wait",
			 v->facts.via ?: "");
		return c->message;
	}
	const struct volume_report *told = volume_as_served(s, volume);
	const bool is_needed = strcmp(told->condition.reason, "ReplicaNeeded") == 0;
	if (is_needed || strcmp(told->condition.reason, "VerifyingReplicas") == 0) {
		c->reason = is_needed ? "ReplicaNeeded" : "VerifyingReplicas";
		*needs_attention |= is_needed;
		snprintf(c->message, sizeof(c->message), "%s", told->condition.message);
		snprintf(c->hint, sizeof(c->hint), "%s", told->condition.hint);
		c->command_at = told->condition.command_at < sizeof(c->hint) ? told->condition.command_at : 0;
		return c->message;
	}
	if (manager_condition(s->api->manager, &v->id, c) && strncmp(c->reason, "Home", 4) != 0) {
		*needs_attention |= strcmp(c->reason, "FillQueued") != 0;
		return c->message;
	}
	if (v->facts.is_cut_off && v->facts.is_replicated)
		return "the primary's heartbeat has not ended. It hands the volume over, unless a client on "
		       "its own node is using it, or no other node has an in-sync replica";
	if (v->facts.contact == CONTACT_UNREACHABLE && v->facts.has_heartbeat) {
		*c = (struct node_condition){0};
		snprintf(c->message, sizeof(c->message),
			 "node %.63s's heartbeat has not ended: if this lasts, it is running and may be "
			 "serving, and nothing fails over. Check its address, firewalls and the MTU",
			 v->primary);
		return c->message;
	}
	if (next == NEXT_NO_POOL)
		return "no other pool can take a replica, so Oxbow cannot rebuild elsewhere";
	for (uint32_t i = 0; v->facts.is_replicated && i < v->facts.replica_count; i++) {
		if (!v->facts.replicas[i].in_maintenance)
			continue;
		*c = (struct node_condition){0};
		snprintf(c->message, sizeof(c->message),
			 "node %s is in maintenance: its replica stays, and is not rebuilt elsewhere",
			 v->facts.replicas[i].node);
		return c->message;
	}
	return "";
}

static void advice_set(struct health_explanation *e, const char *advice, const char *command)
{
	snprintf(e->advice, sizeof(e->advice), "%s", advice);
	snprintf(e->command, sizeof(e->command), "%s", command);
	e->advice[0] = (char)toupper((unsigned char)e->advice[0]);
}

/* A volume whose replicas are all in sync has no advice of its own, but its condition may. */
static void advice_from_condition(const struct node_condition *c, struct health_explanation *e)
{
	advice_set(e, c->hint, c->command_at ? c->hint + c->command_at : "");
	if (c->command_at)
		e->advice[c->command_at - strlen(": ")] = '\0';
}

struct volume_verdict volume_assess(const struct survey *s, const struct volume_report *volume,
				    struct js *shown)
{
	const struct facts *facts = node_facts(s->api->node);
	struct subject *v = subject_new(s, volume);
	struct volume_health h = health_of_volume(&v->facts);
	struct forecast forecast = forecast_of(s, v, &h);
	struct health_explanation e;
	struct node_condition unmet = {0};
	char node[NODE_NAME_SIZE], pool[POOL_REF_SIZE];
	const char *target = "";
	if (forecast.next == NEXT_FAIL_OVER)
		target = node_call(s->api->node, &forecast.target_id, node);
	else if (forecast.next == NEXT_REBUILD)
		target = facts_pool_ref(facts, &forecast.target_id, pool);
	/* A readable name takes a search of all pools, and only commands need one. */
	for (uint32_t i = 0; facts && h.health != HEALTH_HEALTHY && i < v->facts.replica_count; i++)
		facts_pool_ref(facts, &v->pool_ids[i], v->pool_refs[i]);
	struct meta_fault fault;
	if (!s->metastore_reachable && node_meta_fault(s->api->node, &fault) &&
	    fault.kind != META_FAULT_UNREACHABLE)
		v->facts.metastore_fault = fault.message;
	health_explain(&v->facts, &h, forecast.next, target, &e);
	struct standby_health standby;
	if (h.cause == WHY_BLOCKS_DAMAGED && h.in_sync >= h.wanted && standby_health_get(s, volume, &standby))
		advice_set(&e,
			   "a standby fetches such blocks again when it next looks at its target. If this "
			   "lasts, make another, and then delete this one",
			   "oxbow backup restore SOURCE NAME --standby --wait");

	const char *note = placement_note(s, v, volume, forecast.next, &unmet, &e.needs_attention);
	if (note == unmet.message && unmet.reason && h.health == HEALTH_HEALTHY)
		advice_from_condition(&unmet, &e);
	char obstacle[MOVE_OBSTACLE_SIZE];
	if (master_keys_move_obstacle(s->api->node, &v->id, obstacle)) {
		e.needs_attention = true;
		if (h.health == HEALTH_HEALTHY && !*e.advice)
			advice_set(&e, "give that key to the other nodes. To see which keys each node has",
				   "oxbow key list");
	}
	struct volume_verdict verdict = {
		.health = h.health,
		.needs_attention = e.needs_attention,
		.is_only_taken_over = h.cause == WHY_TAKEN_OVER && !*note && !*obstacle,
		.is_from_peer = volume->shown != NULL,
		.is_verifying = unmet.reason && strcmp(unmet.reason, "VerifyingReplicas") == 0};
	verdict.shared_count = health_shared_causes(&v->facts, &h, verdict.shared);
	memcpy(verdict.pool_ids, v->pool_ids, sizeof(verdict.pool_ids));
	if (shown) {
		js_set_text(shown, "node", v->primary);
		js_set_uuid(shown, "node_id", &v->primary_id);
		js_set_text(shown, "health", health_name(h.health));
	}
	if (!shown || !selection_has(s->selection, "status")) {
		free(v);
		return verdict;
	}

	struct js *status = js_object();
	js_set_text(status, "reason", health_cause_name(h.cause));
	js_set_text(status, "message", e.message);
	js_set_time(status, "since", h.health >= HEALTH_UNAVAILABLE ? v->facts.since_ns : 0);
	js_set_u64(status, "in_sync", h.in_sync);
	js_set_u64(status, "wanted", h.wanted);
	percent_set(status, h.is_rebuilding, h.rebuild_percent);
	if (selection_has(s->selection, "status.replicas"))
		js_set(status, "replicas", show_replicas(v, &h));
	js_set(status, "next", show_next(s, v, &forecast, target));
	char *notes = mem_printf("%s%s%s", note, *note && *obstacle ? "; " : "", obstacle);
	js_set_text(status, "note", notes);
	free(notes);
	if (*obstacle)
		js_set_text(status, "move_obstacle", obstacle);
	if (verdict.is_verifying)
		js_set_bool(status, "is_verifying", true);
	if (h.cause == WHY_TOO_FEW_REPLICAS && h.in_sync == 1 && v->facts.min_in_sync <= 1)
		js_set_bool(status, "writes_to_one_replica", true);
	if (e.salvage_from) {
		struct js *salvage = js_object();
		js_set_text(salvage, "node", e.salvage_from->node);
		js_set_text(salvage, "pool", e.salvage_from->pool_ref);
		js_set_bool(salvage, "was_in_sync", e.salvage_from->role == ROLE_IN_SET);
		js_set_bool(salvage, "needs_move", h.cause == WHY_PRIMARY_UNREACHABLE);
		js_set(status, "salvage", salvage);
	}
	js_set_text(status, "advice", e.advice);
	js_set_text(status, "command", e.command);
	js_set_bool(status, "needs_attention", e.needs_attention);
	js_set(shown, "status", status);
	free(v);
	return verdict;
}
