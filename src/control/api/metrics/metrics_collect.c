/* metrics_collect.c: where the numbers of GET /metrics come from; see metrics.h. */
#include "control/api/metrics/metrics.h"
#include "base/lease_token.h"
#include "control/scrub/scrub.h"
#include "control/api/resources.h"
#include "control/api/route.h"
#include "control/manager/manager_balance.h"
#include "control/record/record.h"
#include "rt/helpers.h"

#include <stdio.h>

struct collect {
	struct api *api;
	struct node *node;
	struct metrics *m;
	unsigned shown;
};

static void flag(struct metrics *m, enum metric metric, const struct label *labels, size_t count)
{
	metric_add(m, metric, metrics_labels(m, labels, count), 1);
}
#define FLAG(m, metric, ...)                                                                                 \
	flag(m, metric, (const struct label[]){__VA_ARGS__},                                                 \
	     ARRAY_COUNT(((const struct label[]){__VA_ARGS__})))

static void attempts_add(struct metrics *m, const char *kind, const char *name, uint32_t failures)
{
	metric_add(m, METRIC_FAILED_ATTEMPTS, LABELS(m, {"kind", kind}, {"name", name}), failures);
}

/* ---- the node, the others, the metastore --------------------------------------------------------------------------------- */

/* Pools and volumes tell of themselves. */
static void reason_add(void *ctx, const char *pool_name, const struct node_condition *c)
{
	if (!*pool_name && strcmp(c->reason, "VolumeWaits") != 0)
		FLAG(ctx, METRIC_CONDITION, {"kind", "node"}, {"name", ""}, {"reason", c->reason});
}

static bool node_add(void *ctx, const struct node_info *i)
{
	size_t labels = LABELS(ctx, {"node", i->name});
	metric_add(ctx, METRIC_NODE_UP, labels, i->is_alive || i->is_this);
	metric_add(ctx, METRIC_NODE_POOLS, labels, i->pool_count);
	metric_add(ctx, METRIC_NODE_VOLUMES, labels, i->volume_count);
	FLAG(ctx, METRIC_NODE_DUTY, {"node", i->name}, {"duty", i->duty});
	if (i->lacks_address)
		FLAG(ctx, METRIC_CONDITION, {"kind", "node"}, {"name", i->name},
		     {"reason", "NodeLacksAddress"});
	return true;
}

static void metastore_add(struct node *n, struct metrics *m)
{
	struct node_meta_info i;
	if (!node_meta_look(n, &i))
		return;
	metric_add(m, METRIC_METASTORE_UP, NO_LABELS, i.answers);
	metric_add(m, METRIC_METASTORE_OPENS, NO_LABELS, (double)i.opens);
	metric_add(m, METRIC_METASTORE_REVISION, NO_LABELS, (double)i.revision);
	struct node_cluster cluster;
	node_cluster_look(n, &cluster);
	for (size_t k = 0; k < cluster.member_count; k++)
		metric_add(m, METRIC_METASTORE_MEMBER_UP,
			   LABELS(m, {"endpoint", cluster.members[k].endpoint}), cluster.members[k].answers);
	struct meta_fault fault;
	if (node_meta_fault(n, &fault))
		FLAG(m, METRIC_METASTORE_FAULT, {"reason", fault.reason});
	attempts_add(m, "metastore", "", i.failures);
	attempts_add(m, "reaper", "", i.reap_failures);
}

static void certificates_add(const struct node *n, struct metrics *m)
{
	struct node_certificate all[NODE_CERTIFICATES_MAX];
	size_t count = node_certificates(n, all);
	for (size_t i = 0; i < count; i++) {
		size_t labels = LABELS(m, {"use", all[i].use});
		metric_add(m, METRIC_CERTIFICATE_EXPIRY, labels, (double)all[i].expires_wall_ns / NS_PER_S);
		metric_add(m, METRIC_CERTIFICATE_RELOAD_FAILED, labels, all[i].reload_failed);
	}
}

static void manager_add(const struct manager *manager, struct metrics *m)
{
	struct manager_stats s;
	manager_stats(manager, &s);
	metric_add(m, METRIC_MANAGER_LEADS, NO_LABELS, s.leads);
	metric_add(m, METRIC_MANAGER_LOOKS, NO_LABELS, (double)s.looks);
	metric_add(m, METRIC_MANAGER_VOLUMES, NO_LABELS, (double)s.volumes);
	metric_add(m, METRIC_MANAGER_CHANGES, NO_LABELS, (double)s.changes);
	metric_add(m, METRIC_MANAGER_REFUSALS, NO_LABELS, (double)s.refusals);
	metric_add(m, METRIC_MANAGER_UNMET, NO_LABELS, s.leads ? s.unmet : 0);
}

static void resources_add(const struct api *api, struct metrics *m)
{
	struct api_resource all[API_RESOURCES_MAX];
	size_t count = api_resources(api, all);
	for (const struct api_resource *r = all; r < all + count; r++) {
		metric_add(m, METRIC_RESOURCE_USED, LABELS(m, {"resource", r->name}), (double)r->used);
		metric_add(m, METRIC_RESOURCE_LIMIT, LABELS(m, {"resource", r->name}), (double)r->limit);
		metric_add(m, METRIC_RESOURCE_HITS, LABELS(m, {"resource", r->name}), (double)r->hits);
	}
	struct node_delay delays[NODE_DELAYS_MAX];
	count = node_delays(api->node, NULL, delays);
	for (const struct node_delay *d = delays; d < delays + count; d++)
		metric_add(m, METRIC_RESOURCE_DELAY, LABELS(m, {"resource", d->limit}),
			   (double)node_wall_distance_ns(api->node, d->since_wall_ns) / NS_PER_S);
}

static void reactors_add(struct node *n, struct metrics *m)
{
	for (unsigned i = 0; i < rt_reactor_count(node_rt(n)); i++) {
		char number[12];
		snprintf(number, sizeof(number), "%u", i);
		const struct rt_reactor_stats s = rt_reactor_stats(rt_reactor(node_rt(n), i));
		metric_add(m, METRIC_REACTOR_CPU, LABELS(m, {"reactor", number}),
			   (double)s.cpu_ns / NS_PER_S);
		metric_add(m, METRIC_REACTOR_PAUSED, LABELS(m, {"reactor", number}),
			   (double)s.paused_ns / NS_PER_S);
		metric_add(m, METRIC_REACTOR_CLAIMS, LABELS(m, {"reactor", number}), (double)s.claims);
		metric_add(m, METRIC_REACTOR_HELPS, LABELS(m, {"reactor", number}),
			   (double)rt_helps(rt_reactor(node_rt(n), i)));
		metric_add(m, METRIC_REACTOR_TURNS, LABELS(m, {"reactor", number}), (double)s.turns);
	}
}

static void process_add(struct node *n, struct metrics *m)
{
	struct node_process p;
	node_process_stats(n, &p);
	metric_add(m, METRIC_PROCESS_RESIDENT, NO_LABELS, (double)p.resident_bytes);
	metric_add(m, METRIC_PROCESS_VIRTUAL, NO_LABELS, (double)p.virtual_bytes);
	metric_add(m, METRIC_PROCESS_CPU, NO_LABELS, (double)p.cpu_ns / 1e9);
	metric_add(m, METRIC_PROCESS_FDS, NO_LABELS, p.open_files);
	metric_add(m, METRIC_PROCESS_THREADS, NO_LABELS, p.threads);
	metric_add(m, METRIC_PROCESS_START, NO_LABELS, (double)p.start_wall_ns / 1e9);
}

/* ---- pools and jobs -------------------------------------------------------------------------------------------------------- */

static const struct {
	enum metric metric;
	size_t offset;
} pool_sizes[] = {
#define POOL_SIZE(metric, field)                                                                             \
	{                                                                                                    \
		METRIC_POOL_##metric, offsetof(struct pool_stats, field)                                     \
	}
	POOL_SIZE(SIZE, total_bytes),
	POOL_SIZE(DATA, data_bytes),
	POOL_SIZE(METADATA, metadata_bytes),
	POOL_SIZE(FREE, free_bytes),
	POOL_SIZE(RESERVE, reserve_bytes),
	POOL_SIZE(JOURNAL, journal_bytes),
	POOL_SIZE(JOURNAL_USED, journal_used_bytes),
	POOL_SIZE(JOURNAL_BLOCKS, journal_blocks_written),
	POOL_SIZE(JOURNAL_RECORDS, journal_records_written),
	POOL_SIZE(CHECKPOINTS, checkpoints),
	POOL_SIZE(FLUSHES, device_flushes),
	POOL_SIZE(DISCARDED, discarded_bytes),
	POOL_SIZE(READAHEAD, readahead_bytes),
	POOL_SIZE(CACHE_USED, cache_used_bytes),
	POOL_SIZE(CACHE_MISSES, cache_misses),
	POOL_SIZE(RECOVERY_RECORDS, recovery_records),
	POOL_SIZE(RECOVERY_REJECTED, recovery_blocks_rejected),
#undef POOL_SIZE
};

static void pool_stats_add(struct metrics *m, size_t labels, const struct pool_stats *s)
{
	uint64_t value;
	for (size_t i = 0; i < ARRAY_COUNT(pool_sizes); i++) {
		memcpy(&value, (const char *)s + pool_sizes[i].offset, sizeof(value));
		metric_add(m, pool_sizes[i].metric, labels, (double)value);
	}
	metric_add(m, METRIC_POOL_RECOVERY, labels, (double)s->recovery_ns / 1e9);
	metric_add(m, METRIC_POOL_VOLUMES, labels, s->volume_count);
	metric_add(m, METRIC_POOL_SNAPSHOTS, labels, s->snapshot_count);
	metric_add(m, METRIC_POOL_LAYERS, labels, s->layer_count);
	metric_add(m, METRIC_POOL_DISK_STALLED, labels, (double)s->disk_stalled_ns / 1e9);
	metric_add(m, METRIC_POOL_FILE_SYSTEM_FULL, labels, s->disk_is_full);
	metric_add(m, METRIC_POOL_LIST_DAMAGED, labels, s->catalog_damaged);
	metric_add(m, METRIC_POOL_DAMAGED_VOLUMES, labels, s->damaged_volume_count);
	metric_add(m, METRIC_POOL_PAGES_LOST, labels, s->metadata_pages_lost);
}

static bool pool_add(void *ctx, const struct node_pool_info *p)
{
	const struct collect *c = ctx;
	struct metrics *m = c->m;
	struct provisioning is;
	size_t labels = LABELS(m, {"pool", p->name});
	metric_add(m, METRIC_POOL_UP, labels, p->state == NODE_POOL_OPEN);
	metric_add(m, METRIC_POOL_OPENED, labels, (double)p->opens);
	metric_add(m, METRIC_POOL_ATTEMPTS, labels, (double)p->attempts);
	FLAG(m, METRIC_POOL_STATE, {"pool", p->name}, {"state", node_pool_state_name(p->state)});
	attempts_add(m, "pool", p->name, p->failures);
	if (p->file_deleted.reason)
		FLAG(m, METRIC_CONDITION, {"kind", "pool"}, {"name", p->name},
		     {"reason", p->file_deleted.reason});
	if (p->has_condition)
		FLAG(m, METRIC_CONDITION, {"kind", "pool"}, {"name", p->name},
		     {"reason", p->condition.reason});
	if (p->disk_warning.reason)
		FLAG(m, METRIC_CONDITION, {"kind", "pool"}, {"name", p->name},
		     {"reason", p->disk_warning.reason});
	if (p->disk_heat.reason)
		FLAG(m, METRIC_CONDITION, {"kind", "pool"}, {"name", p->name},
		     {"reason", p->disk_heat.reason});
	if (p->has_stats) {
		pool_stats_add(m, labels, &p->stats);
		metric_add(m, METRIC_POOL_CHECKSUMS, labels, 1);
		metric_add(m, METRIC_POOL_CHECKSUM_ERRORS, labels, (double)p->checksums.errors);
	}
	metric_add(m, METRIC_POOL_UNCLEARED_ERRORS, labels, (double)pool_uncleared_errors(c->node, &p->id));
	if (manager_provisioning(c->api->manager, &p->id, &is)) {
		metric_add(m, METRIC_POOL_PROVISIONED, labels, (double)is.provisioned_bytes);
		metric_add(m, METRIC_POOL_PROVISION_LIMIT, labels, (double)is.limit_bytes);
		metric_add(m, METRIC_POOL_PROVISIONABLE, labels, (double)is.left_bytes);
	}
	return true;
}

/* By what they are: what each is about comes and goes. */
static bool job_add(void *ctx, const struct node_job *j)
{
	size_t labels = LABELS(ctx, {"pool", j->pool_name}, {"kind", j->kind});
	metric_add(ctx, METRIC_JOBS, labels, 1);
	metric_add(ctx, METRIC_JOB_DONE, labels, (double)j->done_bytes);
	metric_add(ctx, METRIC_JOB_SIZE, labels, (double)j->total_bytes);
	return true;
}

/* ---- volumes and their copies ------------------------------------------------------------------------------------------------ */

static void copy_add(struct metrics *m, const char *volume, const struct node_copy_info *c)
{
	size_t labels = LABELS(m, {"volume", volume}, {"pool", c->pool_name}, {"node", c->node_name});
	metric_add(m, METRIC_COPY_MEMBER, labels, strcmp(c->role, "member") == 0);
	metric_add(m, METRIC_COPY_ANSWERS, labels, strcmp(c->session, "open") == 0);
	metric_add(m, METRIC_COPY_FILL_DONE, labels, (double)c->fill_done_bytes);
	metric_add(m, METRIC_COPY_FILL_SIZE, labels, (double)c->fill_todo_bytes);
	metric_add(m, METRIC_COPY_FILLED, labels, (double)c->filled_bytes);
	metric_add(m, METRIC_COPY_COMPARED, labels, (double)c->compared_bytes);
	FLAG(m, METRIC_COPY_ROLE, {"volume", volume}, {"pool", c->pool_name}, {"node", c->node_name},
	     {"role", c->role});
	if (*c->trouble)
		FLAG(m, METRIC_COPY_TROUBLE, {"volume", volume}, {"pool", c->pool_name},
		     {"node", c->node_name}, {"trouble", c->trouble});
	attempts_add(m, "copy", volume, c->joins_failed);
}

static void scrub_add(struct metrics *m, size_t labels, const struct node_scrub_info *s)
{
	metric_add(m, METRIC_SCRUB_DONE, labels, (double)s->done_bytes);
	metric_add(m, METRIC_SCRUB_SIZE, labels, (double)s->todo_bytes);
	metric_add(m, METRIC_SCRUB_DIFFERED, labels, (double)s->differed_bytes);
	metric_add(m, METRIC_SCRUB_REPAIRED, labels, (double)s->repaired_bytes);
}

/* Told by its home: of all nodes together there is one of each. */
static void mirror_add(struct metrics *m, size_t labels, const char *volume, const struct node_mirror_info *i)
{
	metric_add(m, METRIC_MIRROR_SERVES, labels, i->serves);
	metric_add(m, METRIC_MIRROR_EPOCH, labels, (double)i->epoch);
	metric_add(m, METRIC_MIRROR_INTENTS, labels, i->intent_count);
	metric_add(m, METRIC_MIRROR_UNSETTLED, labels, i->unsettled_count);
	metric_add(m, METRIC_MIRROR_HELD, labels, i->held_requests);
	metric_add(m, METRIC_MIRROR_HOLDS, labels, (double)i->holds);
	FLAG(m, METRIC_MIRROR_STATE, {"volume", volume}, {"state", i->state});
	if (i->has_condition)
		FLAG(m, METRIC_CONDITION, {"kind", "volume"}, {"name", volume},
		     {"reason", i->condition.reason});
	attempts_add(m, "volume", volume, i->failures);
	scrub_add(m, labels, &i->scrub);
	for (uint32_t k = 0; k < i->copy_count; k++)
		copy_add(m, volume, &i->copies[k]);
}

static void unmet_add(const struct collect *c, const struct node_volume *v, const char *name)
{
	struct node_condition unmet;
	if (manager_condition(c->api->manager, &v->info.id, &unmet))
		FLAG(c->m, METRIC_CONDITION, {"kind", "volume"}, {"name", name}, {"reason", unmet.reason});
}

static void volume_add(struct collect *c, const struct node_volume *v)
{
	struct text name = {0};
	struct metrics *m = c->m;
	uint64_t newest_ns = v->snapshots.newest_wall_ns;
	text_printf(&name, "%s%s%s", v->pool_name, *v->pool_name ? "/" : "", v->info.name);
	size_t labels = LABELS(m, {"volume", text_get(&name)});
	metric_add(m, METRIC_VOLUME_SIZE, labels, (double)v->info.size_bytes);
	metric_add(m, METRIC_VOLUME_CLIENTS, labels, v->info.open_count);
	if (node_volume_has_snapshot_count(v))
		metric_add(m, METRIC_VOLUME_SNAPSHOTS, labels, v->info.snapshot_count);
	if (newest_ns)
		metric_add(m, METRIC_VOLUME_SNAPSHOT_TIME, labels, (double)newest_ns / 1e9);
	if (node_volume_has_usage(v)) {
		metric_add(m, METRIC_VOLUME_USED, labels, (double)v->info.own_bytes);
		metric_add(m, METRIC_VOLUME_SNAPSHOT_BYTES, labels,
			   (double)(v->info.own_bytes - v->info.head_bytes));
	}
	struct scrub_record scrub;
	scrub_record_load(c->node, &v->info.id, &scrub);
	if (scrub.finished_ms) {
		metric_add(m, METRIC_SCRUB_FINISHED, labels, (double)scrub.finished_ms / 1e3);
		metric_add(m, METRIC_SCRUB_UNREADABLE, labels, (double)scrub.last.unreadable_bytes);
	}
	if (v->is_mirrored) {
		mirror_add(m, labels, text_get(&name), &v->mirror);
		unmet_add(c, v, text_get(&name));
	} else {
		metric_add(m, METRIC_VOLUME_DAMAGED, labels, v->info.is_damaged);
	}
	text_free(&name);
}

/* Its home gives no sign of life, and cannot say that the volume waits: without this no alert would. */
static void waiting_add(const struct collect *c, const struct node_volume *v)
{
	metric_add(c->m, METRIC_MIRROR_SERVES, LABELS(c->m, {"volume", v->info.name}), 0);
	unmet_add(c, v, v->info.name);
}

static void volume_look(void *ctx, const struct node_volume *v)
{
	const struct collect *c = ctx;
	if (!v->is_mirrored || v->mirror.is_here)
		volume_add(ctx, v);
	else if (node_leads(c->node) && !node_is_alive(c->node, &v->mirror.home_id) &&
		 strcmp(v->mirror.state, fact_state_name(FACT_LIVE)) == 0)
		waiting_add(c, v);
}

static void volumes_add(struct collect *c)
{
	struct node_why why;
	int err = volumes_in_turns(c->api, "", &c->shown, volume_look, c, &why);
	assert(!err); /* no pool was named */
}

/* ---- what passed --------------------------------------------------------------------------------------------------------------- */

/* Reads and writes are told from the start, so that a rate has something to begin with; what nobody ever asked costs nothing. */
static bool export_add(void *ctx, const char *name, const struct engine_stats *s)
{
	struct collect *c = ctx;
	struct metrics *m = c->m;
	for (int op = 0; op < ENGINE_OPS; op++) {
		if (op != ENGINE_READ && op != ENGINE_WRITE && !s->ops[op] && !s->errors[op])
			continue;
		size_t labels = LABELS(m, {"volume", name}, {"op", node_op_name((enum engine_op)op)});
		metric_add(m, METRIC_VOLUME_OPS, labels, (double)s->ops[op]);
		metric_add(m, METRIC_VOLUME_BYTES, labels, (double)s->bytes[op]);
		metric_add(m, METRIC_VOLUME_ERRORS, labels, (double)s->errors[op]);
		if (s->latency_ns[op].count)
			metric_add_latency(m, METRIC_VOLUME_LATENCY, labels, &s->latency_ns[op]);
	}
	size_t labels = LABELS(m, {"volume", name});
	metric_add(m, METRIC_VOLUME_IN_FLIGHT, labels, s->in_flight);
	if (s->yielded_ns)
		metric_add(m, METRIC_VOLUME_YIELDED_SECONDS, labels, (double)s->yielded_ns / 1e9);
	if (s->held_ns.count) {
		metric_add(m, METRIC_VOLUME_HELD, labels, (double)s->held_ns.count);
		metric_add(m, METRIC_VOLUME_HELD_SECONDS, labels, (double)s->held_ns.sum / 1e9);
	}
	return ++c->shown % API_TURN_OBJECTS != 0; /* false: at the end of a turn */
}

static void exports_add(struct collect *c)
{
	uint64_t place = 0;
	while (node_exports_go_on(c->node, &place, export_add, c))
		fiber_yield();
}

/* ---- who is connected ------------------------------------------------------------------------------------------------------------- */

/* A host that has a volume through several associations is one. */
static bool host_add(void *ctx, const struct nvmf_association *a)
{
	if (uuid_is_nil(&a->id)) /* whoever asks for the list is gone soon */
		return true;
	/* A scrape needs no token, and a host's name may admit it, to this volume or another. */
	char host[32] = "sha256:";
	uint8_t sum[DIGEST_BYTES];
	struct uuid lease_token;
	digest(a->hostnqn, lease_token_split(a->hostnqn, &lease_token), sum);
	hex_print(sum, 6, host + strlen(host));
	size_t labels = LABELS(ctx, {"host", host}, {"volume", a->name});
	metric_add(ctx, METRIC_HOST_IO_QUEUES, labels, a->io_queues);
	metric_add(ctx, METRIC_HOST_IS_REGISTRANT, labels, a->is_registrant);
	metric_add(ctx, METRIC_HOST_IS_HOLDER, labels, a->is_holder);
	return true;
}

/* Of this node's host. */
static void attachment_add(struct metrics *m, const struct node_attachment *a)
{
	if (a->is_wanted)
		metric_add(m, METRIC_ATTACHMENT_UP, LABELS(m, {"volume", a->volume}, {"node", a->node_name}),
			   a->told.is_attached);
	if (a->has_condition)
		FLAG(m, METRIC_CONDITION, {"kind", "attachment"}, {"name", a->volume},
		     {"reason", a->condition.reason});
}

static void attachments_add(struct collect *c)
{
	struct node_attachment_id *ids;
	struct node_attachment a;
	size_t count = node_attachment_ids(c->node, &ids);
	for (size_t i = 0; i < count; i++) {
		if (node_attachment_get(c->node, &ids[i], &a) && a.is_here)
			attachment_add(c->m, &a);
		turn_take(&c->shown, 1);
	}
	free(ids);
}

static void nvme_add(struct node *n, struct metrics *m)
{
	struct nvmf_stats s;
	if (!node_nvme_stats(n, &s))
		return;
	metric_add(m, METRIC_NVME_CONNECTIONS, NO_LABELS, s.connections);
	metric_add(m, METRIC_NVME_CONTROLLERS, NO_LABELS, s.controllers);
	metric_add(m, METRIC_NVME_ACCEPTED, NO_LABELS, (double)s.connections_accepted);
	metric_add(m, METRIC_NVME_REFUSED, NO_LABELS, (double)s.connections_refused);
	metric_add(m, METRIC_NVME_DROPPED, NO_LABELS, (double)s.connections_dropped);
	metric_add(m, METRIC_NVME_COMMANDS, NO_LABELS, (double)s.commands);
	metric_add(m, METRIC_NVME_ERRORS, NO_LABELS, (double)s.errors);
	metric_add(m, METRIC_NVME_HOSTS_REFUSED, NO_LABELS, (double)s.hosts_refused);
	metric_add(m, METRIC_NVME_PROVED, NO_LABELS, (double)s.hosts_proved);
	metric_add(m, METRIC_NVME_UNPROVED, NO_LABELS, (double)s.proofs_failed);
	node_nvme_walk(n, NULL, host_add, m);
}

static void nbd_add(struct node *n, struct metrics *m)
{
	struct nbd_stats s;
	if (!node_nbd_stats(n, &s))
		return;
	metric_add(m, METRIC_NBD_CONNECTIONS, NO_LABELS, s.connections);
	metric_add(m, METRIC_NBD_ACCEPTED, NO_LABELS, (double)s.connections_accepted);
	metric_add(m, METRIC_NBD_REFUSED, NO_LABELS, (double)s.connections_refused);
	metric_add(m, METRIC_NBD_DROPPED, NO_LABELS, (double)s.connections_dropped);
	metric_add(m, METRIC_NBD_REQUESTS, NO_LABELS, (double)s.requests);
}

/* ---- all of it ------------------------------------------------------------------------------------------------------------------------ */

static void daemon_add(struct api *api, struct metrics *m)
{
	FLAG(m, METRIC_BUILD_INFO, {"version", OXBOW_VERSION});
	metric_add(m, METRIC_READY, NO_LABELS, node_is_ready(api->node));
	metric_add(m, METRIC_EVENTS, NO_LABELS, (double)events_count(api->events));
	metric_add(m, METRIC_EVENT_STREAMS, NO_LABELS, api->stream_count);
	metric_add(m, METRIC_EVENTS_LOST, NO_LABELS, (double)api->events_lost);
	node_reasons_walk(api->node, reason_add, m);
	node_walk(api->node, node_add, m);
	metastore_add(api->node, m);
	certificates_add(api->node, m);
	manager_add(api->manager, m);
	resources_add(api, m);
	reactors_add(api->node, m);
	process_add(api->node, m);
}

void metrics_collect(struct api *api, struct metrics *m)
{
	struct collect c = {.api = api, .node = api->node, .m = m};
	metrics_collect_health(api, m);
	metrics_collect_backups(api, m);
	daemon_add(api, m);
	node_pool_walk(api->node, pool_add, &c);
	node_job_walk(api->node, job_add, m);
	volumes_add(&c);
	exports_add(&c);
	attachments_add(&c);
	nvme_add(api->node, m);
	nbd_add(api->node, m);
}

struct format {
	struct metrics m;
	struct text *out;
};

static void format_run(void *arg)
{
	struct format *f = arg;
	metrics_format(&f->m, f->out);
}

void metrics_print(struct api *api, struct text *out)
{
	struct format f = {.out = out};
	metrics_collect(api, &f.m);
	rt_offload(format_run, &f);
}
