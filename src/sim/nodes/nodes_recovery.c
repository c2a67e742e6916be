/*
 * nodes_recovery.c: the end of a seed. The faults run out, the operator sets a final policy, and then
 *
 *     every volume gets the replicas that are wanted, only where they are allowed, and status says that all is healthy
 *     every node has the same records
 *     heads and snapshots hold what was written, the replicas hold the same bytes, and the pools pass their check
 *     the records have not changed more often than there were reasons, and stop changing: the crash-loop detector
 *     with every volume deleted, nothing is left in a pool or in the metastore
 */
#include "control/context/node_impl.h"
#include "sim/nodes/nodes_private.h"

#define RECOVERY_NS (330 * NS_PER_S) /* a replica that kept stalling is left alone for up to 3 minutes */
#define QUIET_NS    (12 * NS_PER_S)
#define CHANGES_MAX 4u /* of one volume, for each disturbance */

/* Returns when `check` finds nothing. */
static void await(complaint_fn *check)
{
	uint64_t began_ns = now_ns();
	for (const char *text; (text = check()) != NULL;
	     fiber_sleep(u64_min(TICK_NS + (now_ns() - began_ns) / 4, 5 * NS_PER_S)))
		if (now_ns() > began_ns + RECOVERY_NS)
			nodes_fail("recovery: %llu s after the last fault, %s",
				   (unsigned long long)(RECOVERY_NS / NS_PER_S), text);
}

/* What the manual prescribes for a metastore that lacks newer volumes. */
static const char *records_are_lost(void)
{
	volumes_for_each (v) {
		if (!run.was_restored || !v->was_replicated || facts_volume(records(), &v->id))
			continue;
		/* Its primary may not have renamed the replica yet, and then it is still a local volume. */
		char target[60];
		snprintf(target, sizeof(target), "/v1/volumes/%s", v->name);
		if (api_on(v->birthplace, NULL, "GET", NULL, target) == 200)
			continue;
		api(NULL, "POST", "{\"accept\":true}", "/v1/metastore/rebuild");
		return complaint("rebuilding the metastore does not bring %s back", v->name);
	}
	return NULL;
}

/* With machines to spare, one may stay drained and one pool evacuated. */
static void policy_set(void)
{
	bool is_tight = w.machine_count >= 5 && world_chance(2);
	machines_for_each (m) {
		bool drains = is_tight && m == &w.machines[0], evacuates = is_tight && m == &w.machines[1];
		const struct facts *f = node_facts(m->node);
		const struct node_pool *own = list_first(&m->node->pools->list, struct node_pool, link);
		const struct fact_node *node = facts_node(f, node_id(m->node));
		bool sets_duty = drains || node->duty != DUTY_SERVES;
		bool sets_pool = evacuates || facts_pool(f, &own->id)->is_evacuating;
		if (sets_duty)
			api_insist("PATCH", drains ? "{\"duty\":\"draining\"}" : "{\"duty\":\"serves\"}",
				   "/v1/nodes/%s", m->name);
		if (sets_pool)
			api_insist("PATCH",
				   evacuates ? "{\"is_evacuating\":true}" : "{\"is_evacuating\":false}",
				   "/v1/pool-records/%s", m->name);
		if (run.is_rate_limited)
			api_on(m, NULL, "PUT", "{\"bytes_per_s\":0}", "/v1/jobs/rate");
	}
	volumes_for_each (v) {
		char body[80], id[UUID_TEXT_LEN + 1];
		v->wanted = v->wanted && world_chance(2) ? v->wanted : 1 + (uint32_t)world_chance(3);
		snprintf(body, sizeof(body), "{\"replicas\":%u,\"locality\":\"none\"%s}", v->wanted,
			 v->wanted == 1 ? ",\"min_in_sync\":1" : "");
		/* By id, because only its own node changes a local volume by name. */
		api_insist("PATCH", body, "/v1/volumes/%s/wish?all=true", uuid_format(&v->id, id));
	}
	run.disturbances += 3;
}

/* ---- the crash-loop detector ---- */

static void changes_check(void)
{
	uint64_t changes = run.moves_at_will,
		 volumes = 4 * run.volume_count; /* with clones, extra and restored ones */
	machines_for_each (m) {
		struct manager_stats stats;
		manager_stats(m->manager, &stats);
		changes += m->changes + stats.changes;
	}
	if (changes > CHANGES_MAX * run.volume_count * run.disturbances ||
	    run.engine_starts > volumes * (1 + run.disturbances))
		nodes_fail("crash loop: %llu decisions and %llu engine starts after only %llu disturbances",
			   (unsigned long long)changes, (unsigned long long)run.engine_starts,
			   (unsigned long long)run.disturbances);
}

/* A decision that is taken twice in a row had no effect. */
static void decisions_check(const struct volume *v)
{
	const struct fact_volume *record = facts_volume(records(), &v->id);
	for (uint32_t i = 1; i < record->deed_count; i++) {
		const struct fact_deed *a = &record->deeds[i - 1], *b = &record->deeds[i];
		bool is_by_user = a->kind == DEED_HOME_ASKED || a->kind == DEED_COPY_ADDED ||
				  a->kind == DEED_COPY_REMOVED;
		if (!is_by_user && a->kind == b->kind && uuid_equal(&a->id, &b->id))
			nodes_fail("crash loop: the manager took decision %d twice in a row for %s", a->kind,
				   v->name);
	}
}

/* A few last records may follow: a pool's free space, each volume's floor, and a periodic check of the backups with the end of its job. */
static void quiet_check(void)
{
	for (uint32_t tries = 0; tries < 6; tries++) {
		uint64_t revision = meta_memory_revision(w.store);
		fiber_sleep(QUIET_NS);
		if (meta_memory_revision(w.store) == revision)
			return;
		struct meta_list all;
		struct meta *meta = meta_memory_client(w.store, rt_current());
		if (meta_range(meta, &(struct meta_range){.prefix = ""}, &all) == 0) {
			for (size_t i = 0; i < all.count; i++)
				if (all.entries[i].mod_revision > revision)
					LOG_INFO("world.record_changed", all.entries[i].key);
			meta_list_free(&all);
		}
		meta_close(meta);
	}
	nodes_fail("crash loop: the records keep changing while nothing is asked");
}

/* ---- what must become true ---- */

static const char *records_differ(void)
{
	const struct facts *latest = records();
	machines_for_each (m) {
		const struct facts *f = node_facts(m->node);
		if (!f || !m->meta || meta_memory_is_outdated(m->meta) ||
		    node_store_revision(m->node) != meta_memory_revision(w.store))
			return complaint("node %s does not follow the metastore", m->name);
		const struct node_pool *own = list_first(&m->node->pools->list, struct node_pool, link);
		if (!facts_node(f, node_id(m->node)) || !facts_pool(f, &own->id))
			return complaint("node %s has not registered itself and its pool", m->name);
		volumes_for_each (v) {
			const struct fact_view *a = facts_view(f, &v->id), *b = facts_view(latest, &v->id);
			if (!a != !b || (a && a->epoch != b->epoch))
				return complaint("node %s has another replica set for %s", m->name, v->name);
		}
	}
	return NULL;
}

static const char *faults_remain(void)
{
	if (!faults_are_over())
		return "a node or a filler has not finished";
	if (!run.orders.pending)
		return NULL;
	/* An order may insist on a volume whose record a restore has lost. */
	if (run.was_restored && now_ns() >= run.metastore_since_ns && !records_differ())
		records_are_lost();
	return "an order has not finished";
}

static const char *placement_is_wrong(const struct volume *v)
{
	const struct facts *f = records();
	const struct fact_volume *record = facts_volume(f, &v->id);
	const struct fact_view *view = facts_view(f, &v->id);
	if (!record || !view)
		return "is not in the metastore";
	const struct fact_node *primary = facts_node(f, &record->home_id);
	if (!primary || primary->duty == DUTY_DRAINING)
		return "is served by a node that is being drained";
	if (view->count != v->wanted)
		return "has another number of replicas than wanted";
	if (!record->wish.has_chosen_minimum && (record->wish.min_in_sync == 2) != (v->wanted >= 3))
		return "has a minimum of in-sync replicas that does not follow its count";
	for (uint32_t i = 0; i < view->count; i++) {
		const struct fact_pool *pool = facts_pool(f, &view->pools[i]);
		const struct fact_node *node = pool ? facts_node(f, &pool->node_id) : NULL;
		if (view->roles[i] != VIEW_MEMBER)
			return "has a replica that is not in sync";
		if (!node || node->duty == DUTY_DRAINING || pool->is_evacuating)
			return "has a replica where none should be";
	}
	return NULL;
}

/* A restore brings back the records of volumes that were deleted after the backup, but not their replicas. And nodes_witness.c follows only
 * volumes with clients, so another may have diverged after a restore that could not be detected. */
static void delete_again_if_restored(const struct js *problem)
{
	const char *name = json_text(problem, "name");
	const char *reason = json_text(js_get(problem, "status"), "reason");
	/* A node that was cut off at the deletion still has its replica. */
	const struct js *replicas = js_get(js_get(problem, "status"), "replicas");
	size_t gone_count = 0;
	for (size_t i = 0; i < js_length(replicas); i++)
		gone_count += js_true(js_get(js_at(replicas, i), "is_missing"));
	const bool is_mostly_gone = strcmp(reason, "NoMajority") == 0 && 2 * gone_count > js_length(replicas);
	if (!run.was_restored || (strcmp(reason, "ReplicasMissing") != 0 &&
				  strcmp(reason, "ReplicasDiverged") != 0 && !is_mostly_gone))
		return;
	volumes_for_each (v)
		if (strcmp(v->name, name) == 0) /* these are never deleted */
			return;
	roamer_client_disconnect(name);
	api(NULL, "DELETE", NULL, "/v1/volumes/%s", name);
}

/* Warnings may outlast the faults: wrong clocks, checksum errors, damaged backups. Nothing worse may, but for damage and lack of space. */
static void conditions_check_settled(const struct js *status, bool has_damage)
{
	const struct js *conditions = js_get(status, "conditions");
	if (has_damage && !js_true(js_get(status, "needs_person")))
		nodes_fail("Candour: a volume is damaged, and no condition needs a person");
	for (size_t i = 0; !has_damage && i < js_length(conditions); i++) {
		const struct js *c = js_at(conditions, i);
		if (strcmp(json_text(c, "severity"), "advice") != 0 &&
		    strcmp(json_text(c, "severity"), "warning") != 0 &&
		    strcmp(json_text(c, "name"), "PoolNearlyFull") != 0)
			nodes_fail("Candour: the cluster has settled, and %s lasts: %s", json_text(c, "name"),
				   json_text(c, "message"));
	}
}

/* When a clock has jumped ahead, that is true until the schedule has caught up. */
static const char *backup_is_overdue(const struct js *status)
{
	const struct js *c, *detail;
	for (size_t i = 0; (c = js_at(js_get(status, "conditions"), i)); i++)
		for (size_t k = 0; (detail = k ? js_at(js_get(c, "details"), k - 1) : c); k++)
			if (strcmp(json_text(detail, "name"), "BackupOverdue") == 0)
				return complaint("%s", json_text(detail, "message"));
	return NULL;
}

static const char *cluster_is_unsettled(void)
{
	changes_check();
	const char *text = records_differ();
	if (text)
		return text;
	volumes_for_each (v)
		if ((text = placement_is_wrong(v)) != NULL)
			return complaint("%s %s", v->name, text);
	struct js *status;
	api(&status, "GET", NULL, "/v1/health/cluster");
	conditions_check_stopped(status);
	const struct js *problems = js_get(status, "problems");
	const struct js *problem = NULL;
	const char *expected = "healthy";
	for (size_t i = js_length(problems); i-- > 0;) {
		if (damage_explains_problem(js_at(problems, i)))
			expected = "degraded";
		else if (strcmp(json_text(js_at(problems, i), "health"), "healthy") != 0)
			problem = js_at(problems, i);
	}
	delete_again_if_restored(problem);
	if (problem || strcmp(json_text(status, "health"), expected) != 0)
		text = complaint("status says that the cluster is %s: %s %s", json_text(status, "health"),
				 json_text(problem, "name"), json_text(js_get(problem, "status"), "message"));
	else if (!(text = backup_is_overdue(status)))
		conditions_check_settled(status, strcmp(expected, "healthy") != 0);
	js_free(status);
	return text;
}

static const char *clients_wait(void)
{
	return run.clients.pending ? "a client still waits" : NULL;
}

static const char *data_is_unreadable(void)
{
	volumes_for_each (v) {
		struct versions head = versions_begin(v);
		versions_end(v, &head);
		if (!content_check(v, &(struct content){"head", v->id}, &head, 1))
			return complaint("%s cannot be read", v->name);
		if (!uuid_is_nil(&v->snapshot_id) && !snapshot_check(v, 1))
			return complaint("the snapshot of %s cannot be read", v->name);
	}
	return NULL;
}

struct replica_read {
	const struct volume *v;
	const struct machine *m;
	uint8_t (*cells)[CELL_BYTES];
	int err;
};

/* In the machine's process, past the primary. Leaves out damaged cells. */
static void replica_read_main(void *arg)
{
	struct replica_read *r = arg;
	const struct versions *head = &r->v->head;
	struct vol *vol;
	r->err =
		vol_open(list_first(&r->m->node->pools->list, struct node_pool, link)->pool, &r->v->id, &vol);
	if (r->err)
		return;
	for (uint32_t cell = 0; !r->err && cell < CELLS; cell++)
		if (damage_explains_error(r->v, cell, head->least[cell], head->most[cell], false))
			memset(r->cells[cell], 0, CELL_BYTES);
		else
			r->err = vol_read(vol, r->cells[cell], cell * CELL_STRIDE, CELL_BYTES);
	vol_close(vol);
}

static void replicas_compare(const struct volume *v)
{
	static _Alignas(RT_IO_ALIGN) uint8_t cells[2][CELLS][CELL_BYTES];
	const struct fact_view view = *facts_view(records(), &v->id);
	for (uint32_t i = 0; i < view.count; i++) {
		struct replica_read r = {v, machine_of_pool(&view.pools[i]), cells[i > 0]};
		rt_call(r.m->rt, replica_read_main, &r);
		if (r.err)
			nodes_fail("data: the replica of %s on %s cannot be read in the end: %s", v->name,
				   r.m->name, err_name(r.err));
		for (uint32_t cell = 0; i > 0 && cell < CELLS; cell++)
			if (memcmp(cells[0][cell], cells[1][cell], CELL_BYTES) != 0)
				nodes_fail("data: the replicas of %s on %s and %s differ in cell %u", v->name,
					   machine_of_pool(&view.pools[0])->name, r.m->name, cell);
	}
}

static void pool_verify(struct machine *m)
{
	char target[60];
	struct js *reply;
	uint64_t problems = 1;
	snprintf(target, sizeof(target), "/v1/pools/%.11s/check", m->name);
	int status = api_on(m, &reply, "POST", NULL, target);
	if (!js_u64(js_get(reply, "problem_count"), &problems) || problems)
		nodes_fail("recovery: pool %s fails its check (status %d): %s", m->name, status,
			   json_text(js_at(js_get(reply, "problems"), 0), "text"));
	js_free(reply);
}

/* A restored metastore does not know the replicas that were made after its backup, and those are kept on purpose. */
static const char *something_is_left(void)
{
	const struct facts *f = records();
	struct id_list ids = {0};
	const struct fact_volume *record;
	const struct fact_local *local;
	char text[UUID_TEXT_LEN + 1];
	list_for_each (record, &f->volumes, link)
		id_push(&ids, &record->id);
	list_for_each (local, &f->locals, link)
		id_push(&ids, &local->volume_id);
	bool has_records = ids.count || !list_empty(&f->views) || !list_empty(&f->reaps);
	for (size_t i = 0; i < ids.count; i++)
		api(NULL, "DELETE", NULL, "/v1/volumes/%s?all=true", uuid_format(&ids.ids[i], text));
	free(ids.ids);
	if (has_records)
		return "the deleted volumes still have records";
	trash_empty();
	machines_for_each (m) {
		struct pool_stats stats;
		const struct node_pool *own = list_first(&m->node->pools->list, struct node_pool, link);
		pool_stats(own->pool, &stats);
		if ((stats.layer_count || stats.data_bytes) && !run.was_restored)
			return complaint("every volume is deleted, and pool %s is not empty", m->name);
	}
	return NULL;
}

void recovery_check(void)
{
	run.is_calm = true;
	await(faults_remain);
	if (run.was_restored || now_ns() < run.metastore_since_ns) /* calls in doubt may still arrive */
		fiber_sleep(u64_max(run.metastore_since_ns, now_ns()) - now_ns());
	await(records_differ);
	await(records_are_lost);
	LOG_INFO("world.calm", "the faults have stopped");
	policy_set();
	features_for_each(f) if ((*f)->finish) await((*f)->finish);
	await(cluster_is_unsettled);
	await(balance_goes_on);
	await(cluster_is_unsettled);
	run.clients_stop = true;
	await(clients_wait);
	await(data_is_unreadable);
	features_for_each(f) if ((*f)->verify) await((*f)->verify);
	quiet_check();
	changes_check();
	volumes_for_each (v)
		decisions_check(v);
	volumes_for_each (v)
		replicas_compare(v);
	machines_for_each (m)
		pool_verify(m);
	await(something_is_left);
}
