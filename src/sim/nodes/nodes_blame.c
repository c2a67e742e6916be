/*
 * nodes_blame.c: no healthy replica leaves the in-sync set while the fault is elsewhere (V12). A slow link leaves a replica healthy,
 * unless it carries both the busy writer and the writers that fill the pools. And no volume is handed to a node that is known to be dead.
 *
 * The checker runs in every seed. The feature adds a volume whose writer asks for more than a slow link carries in 5 s.
 */
#include "sim/nodes/nodes_private.h"

#define BULK_BYTES   (6 * MiB)
#define BULK_NS	     (16 * NS_PER_S)
#define BULK_ID_TEXT "04000000-0000-4000-8000-000000000000"

static const struct uuid bulk_id = {{4, 0, 0, 0, 0, 0, 0x40, 0, 0x80}};

/* ---- the checker ---- */

/* When the primary sent the removal that is being judged. The metastore may apply it much later, and it cannot be taken back. */
static uint64_t decided_ns;

static bool is_recent(uint64_t ns)
{
	return ns && decided_ns < ns + AFTERMATH_NS;
}

/* Its machine has had no fault lately but a slow link, or a cut of one link. */
static bool is_healthy(const struct machine *m)
{
	return !is_recent(fault_of(m)->unhealthy_ns) && decided_ns >= fault_of(m)->metastore_since_ns;
}

static bool link_was_cut(const struct machine *a, const struct machine *b)
{
	return is_recent(fault_of(a)->cut_ns[b - w.machines]) ||
	       is_recent(fault_of(b)->cut_ns[a - w.machines]);
}

/* One link has two ends, so it takes a third node to tell which is at fault, and the metastore to hear of it. */
static bool has_referee(const struct machine *primary, const struct machine *m)
{
	if (decided_ns < run.metastore_since_ns)
		return false;
	machines_for_each (third)
		if (third != primary && third != m && is_healthy(third) && !link_was_cut(third, m))
			return true;
	return false;
}

/* V3: it lost its cache, and has not been resynced since. So it cannot take over from a primary at fault, and Progress needs its removal. */
static bool may_lack_writes(const struct machine *m, const struct uuid *volume_id)
{
	const uint64_t lost_ns = fault_of(m)->cache_lost_ns;
	volumes_for_each (v)
		if (uuid_equal(&v->id, volume_id))
			return lost_ns && v->served_ns < lost_ns + NOTICE_NS;
	return false;
}

void blame_removed(const struct machine *primary, const struct log_event *event)
{
	char id[UUID_TEXT_LEN + 1];
	const struct machine *m = machine_of_pool(event_field(event, "pool")->uuid);
	const char *cause = event_field(event, "cause")->str;
	if (!m || strcmp(event_field(event, "role")->str, view_role_name(VIEW_MEMBER)) != 0 ||
	    (strcmp(cause, "timeout") != 0 && strcmp(cause, "refused") != 0))
		return;
	struct mirror_status s;
	if (!engine_status(primary, event_field(event, "volume")->uuid, &s))
		return; /* it is being closed, and does not say since when it has waited */
	decided_ns = now_ns() - s.metastore_wait_ns;
	if (!is_healthy(m) || link_was_cut(primary, m) || (!is_healthy(primary) && !has_referee(primary, m)))
		return;
	if (!is_healthy(primary) && may_lack_writes(m, event_field(event, "volume")->uuid))
		return;
	/* A restore has erased its address, and the metastore has not worked since. */
	if (run.was_restored && decided_ns < run.metastore_since_ns &&
	    !facts_pool(node_facts(primary->node), event_field(event, "pool")->uuid))
		return;
	snprintf(run.wrong_blame, sizeof(run.wrong_blame),
		 "at %.3f s, node %s (fault: %s) removed the healthy replica on node %s (fault: %s) from "
		 "volume %s",
		 (double)now_ns() / NS_PER_S, primary->name, fault_name(fault_of(primary)->kind), m->name,
		 fault_name(fault_of(m)->kind), uuid_format(event_field(event, "volume")->uuid, id));
}

void blame_moved(const struct machine *mover, const struct log_event *event)
{
	const struct fact_node *node = facts_node(node_facts(mover->node), event_field(event, "node")->uuid);
	const struct machine *m = node ? machine_named(node->name) : NULL;
	const uint64_t told_ns = u64_max(run.metastore_since_ns, fault_of(mover)->metastore_since_ns);
	if (m && !m->rt && !has_had_fault(mover) && now_ns() > u64_max(m->ended_ns, told_ns) + NOTICE_NS)
		snprintf(run.wrong_blame, sizeof(run.wrong_blame),
			 "at %.3f s, node %s handed a volume to node %s, which died at %.3f s",
			 (double)now_ns() / NS_PER_S, mover->name, m->name, (double)m->ended_ns / NS_PER_S);
}

void blame_check(void)
{
	if (*run.wrong_blame)
		nodes_fail("blame: %s", run.wrong_blame);
}

/* ---- a busy writer ---- */

struct bulk_write {
	struct machine *m;
	uint64_t offset_bytes, len_bytes;
};

/* On the primary itself, because a host's connection would hold most of the requests back. Any fault may fail it. */
static void bulk_write_main(void *arg)
{
	const struct bulk_write job = *(struct bulk_write *)arg;
	struct engine *e;
	free(arg);
	if (engine_open_volume(job.m->engines, &bulk_id, &e) != 0)
		return;
	uint8_t *data = memset(mem_alloc_aligned(RT_IO_ALIGN, job.len_bytes), 1, job.len_bytes);
	if (engine_wait(e, rt_now_ns(rt_current()) + NS_PER_S) == 0)
		(void)!engine_write(e, data, job.offset_bytes, job.len_bytes, 0);
	engine_close(e);
	free(data);
}

bool is_bulk(const struct uuid *volume_id)
{
	return uuid_equal(volume_id, &bulk_id);
}

bool bulk_writes_to(const struct uuid *pool_id)
{
	const struct fact_volume *record = records() ? facts_volume(records(), &bulk_id) : NULL;
	return now_ns() < run.bulk_until_ns && record && fact_is_placed(record, pool_id);
}

static void bulk_begin(void)
{
	char body[160];
	snprintf(body, sizeof(body),
		 "{\"name\":\"bulk\",\"id\":\"" BULK_ID_TEXT "\",\"size_bytes\":%llu,\"replicas\":2}",
		 (unsigned long long)BULK_BYTES);
	api_insist("POST", body, "/v1/volumes");
}

static void bulk_order(struct volume *v)
{
	(void)v;
	struct machine *primary = machine_serving(&bulk_id);
	const struct fact_view *view = records() ? facts_view(records(), &bulk_id) : NULL;
	struct machine *slow = view ? machine_of_pool(&view->pools[world_chance(view->count)]) : NULL;
	if (!slow || !primary || !primary->rt || !primary->is_ready || fault_of(slow)->kind ||
	    run.bulk_until_ns)
		return;
	run.bulk_until_ns = now_ns() + BULK_NS; /* only once: it costs as much as the rest of the seed */
	fault_begin(slow, FAULT_SLOW_LINK, BULK_NS);
	uint64_t len_bytes = (uint64_t[]){128 * KiB, MiB, BULK_BYTES}[world_chance(3)];
	for (uint64_t at = 0; at < BULK_BYTES; at += len_bytes) {
		struct bulk_write *job = mem_alloc(sizeof(*job));
		*job = (struct bulk_write){primary, at, len_bytes};
		fiber_spawn_big(primary->rt, "bulk", bulk_write_main, job);
	}
	fiber_sleep(BULK_NS);
	(void)api(NULL, "DELETE", NULL, "/v1/volumes/" BULK_ID_TEXT);
}

const struct feature feature_bulk = {.name = "busy writer", .begin = bulk_begin, .order = bulk_order};
