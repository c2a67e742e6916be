/*
 * watch.c: looks at this node's counters now and then. See watch.h.
 *
 * Each look writes a new memory, from keys such as "slow/db" to numbers, and reads the one before. So what it has not touched is forgotten.
 */
#include "control/api/health/watch.h"

#include "base/size.h"
#include "control/api/console/routes_console.h"
#include "control/api/resources.h"
#include "control/backup/backup_protection.h"
#include "control/backup/point_sender.h"
#include "control/manager/manager_balance.h"
#include "control/record/document.h"
#include "control/schedule/schedule.h"

#include <stdarg.h>
#include <stdio.h>

#define LOOK_NS		   (10 * NS_PER_S)
#define LOOK_PER_VOLUME_NS (9 * NS_PER_MS) /* as in census.h */
#define CALM_NS		   (120 * NS_PER_S)
#define KEY_SIZE	   (4 * POOL_NAME_MAX + 32)

/* As in the Prometheus rules. */
#define WINDOW_NS	     (600 * NS_PER_S)
#define WINDOW_EPOCHS	     12u
#define WINDOW_FAILED_PROOFS 20u
#define FAILURES_MAX	     10u
#define SLOW_NS		     (250 * NS_PER_MS)
#define LIMIT_PERCENT	     90u

struct watch {
	struct api *api;
	const struct api_files *files;
	struct crashes *crashes; /* NULL until its file is read */
	struct js *findings;	 /* of the last look */
	uint64_t window_ns;	 /* when the present one began */

	/* Of a look. */
	struct js *before, *memory;
	struct findings all;
	bool is_new_window;
	char node[NODE_NAME_SIZE];
	unsigned shown;
};

struct key {
	char text[KEY_SIZE];
};

OX_PRINTF(1, 2) static struct key key_of(const char *format, ...)
{
	struct key key;
	va_list args;
	va_start(args, format);
	vsnprintf(key.text, sizeof(key.text), format, args);
	va_end(args);
	return key;
}

/* The first of the looks in a row that have asked. */
static uint64_t since(struct watch *w, struct key key)
{
	const uint64_t wall_ns =
		u64_min(u64_or(document_u64(w->before, key.text), UINT64_MAX), w->all.wall_ns);
	js_set_u64(w->memory, key.text, wall_ns);
	return wall_ns;
}

/* Since the last look. A counter that is new, or has begun again, counts from 0. */
static uint64_t growth(struct watch *w, struct key key, uint64_t count)
{
	const uint64_t before = document_u64(w->before, key.text);
	if (count)
		js_set_u64(w->memory, key.text, count);
	return count >= before ? count - before : count;
}

/* In the last window, or in the present one if that is more. */
static uint64_t window_growth(struct watch *w, struct key key, uint64_t count)
{
	const struct key last_key = key_of("last/%s", key.text);
	const uint64_t start = js_get(w->before, key.text) ? document_u64(w->before, key.text) : count;
	const uint64_t grown = count - u64_min(start, count), last = document_u64(w->before, last_key.text);
	js_set_u64(w->memory, key.text, w->is_new_window ? count : start);
	if (w->is_new_window ? grown : last)
		js_set_u64(w->memory, last_key.text, w->is_new_window ? grown : last);
	return u64_max(grown, last);
}

static void retries_look(struct watch *w, uint32_t failures, const char *action, const char *object)
{
	if (failures <= FAILURES_MAX)
		return;
	const struct key what = key_of("%s%s", action, object);
	FIND(&w->all, "RetriesFail", since(w, key_of("retries/%s", what.text)), .node = w->node,
	     .amount = key_of("%u", failures).text, .detail = what.text);
}

/* ---- volumes ---- */

/* Such trouble comes and goes, so once it has been found, it takes a calm to end. The volume's health tells of a replica that is only slow. */
static void hangs_look(struct watch *w, const char *volume, const struct node_copy_info *c,
		       const char *replica)
{
	const bool hangs = *c->trouble && strcmp(c->trouble, "slow") != 0;
	const struct key found = key_of("found/%s", replica);
	const uint64_t now_ns = rt_now_ns(node_rt(w->api->node)),
		       found_ns = document_u64(w->before, found.text);
	if (!hangs && !(found_ns && now_ns < found_ns + CALM_NS))
		return;
	const size_t before = js_length(w->all.list);
	FIND(&w->all, "ReplicaHangs", since(w, key_of("hangs/%s", replica)), .node = c->node_name,
	     .pool = c->pool_name, .volume = volume, .detail = hangs ? c->trouble : "flapping");
	if (js_length(w->all.list) > before)
		js_set_u64(w->memory, found.text, hangs ? now_ns : found_ns);
}

static void volume_look(void *ctx, const struct node_volume *v)
{
	struct watch *w = ctx;
	const struct node_mirror_info *m = &v->mirror;
	const char *name = v->info.name;
	char id[UUID_TEXT_LEN + 1];
	if (!v->is_mirrored || !m->is_here)
		return;
	uuid_format(&v->info.id, id);
	const uint64_t changes = window_growth(w, key_of("epoch/%s", id), m->epoch);
	if (changes > WINDOW_EPOCHS)
		FIND(&w->all, "ReplicasFlap", since(w, key_of("flaps/%s", id)), .node = w->node,
		     .volume = name, .amount = key_of("%llu", (unsigned long long)changes).text);
	retries_look(w, m->failures, "serve volume ", name);

	/* A volume rebuilds two replicas at a time, so a third may wait while they advance. */
	uint64_t progress = 0;
	for (const struct node_copy_info *c = m->copies; c < m->copies + m->copy_count; c++)
		progress += c->fill_done_bytes + c->compared_bytes;
	for (const struct node_copy_info *c = m->copies; c < m->copies + m->copy_count; c++) {
		const struct key replica = key_of("%s/%s/%s", id, c->node_name, c->pool_name);
		retries_look(w, c->joins_failed, "rebuild a replica of ", name);
		hangs_look(w, name, c, replica.text);
		if (!*c->trouble && strcmp(c->role, "joining") == 0 &&
		    !growth(w, key_of("progress/%s", replica.text), progress))
			FIND(&w->all, "RebuildStalled", since(w, key_of("stalled/%s", replica.text)),
			     .node = c->node_name, .pool = c->pool_name, .volume = name);
	}
}

static bool export_look(void *ctx, const char *name, const struct engine_stats *s)
{
	struct watch *w = ctx;
	uint64_t errors = 0, requests = 0, slow = 0;
	for (int op = 0; op < ENGINE_OPS; op++) {
		errors += s->errors[op];
		requests += s->latency_ns[op].count;
		for (unsigned i = HIST_BUCKETS - 1;
		     s->latency_ns[op].count && hist_bucket_limit(i - 1) >= SLOW_NS; i--)
			slow += s->latency_ns[op].buckets[i];
	}
	if (growth(w, key_of("errors/%s", name), errors))
		FIND(&w->all, "ClientsGetErrors", since(w, key_of("failing/%s", name)), .node = w->node,
		     .volume = name);
	if (slow) {
		requests = growth(w, key_of("requests/%s", name), requests);
		slow = growth(w, key_of("slow-requests/%s", name), slow);
	}
	if (slow && slow * 100 > requests)
		FIND(&w->all, "VolumeSlow", since(w, key_of("slow/%s", name)), .node = w->node,
		     .volume = name,
		     .amount = key_of("%llu%%", (unsigned long long)(slow * 100 / u64_max(requests, slow)))
				       .text);
	return ++w->shown % API_TURN_OBJECTS != 0; /* false: at the end of a turn */
}

/* ---- pools ---- */

static bool pool_look(void *ctx, const struct node_pool_info *p)
{
	struct watch *w = ctx;
	const struct pool_stats *s = &p->stats;
	struct provisioning volumes;
	char left[AGE_TEXT_SIZE], daily[SIZE_TEXT_MAX];
	if (!p->has_stats) /* it is offline, and says so itself */
		return true;
	const uint64_t left_bytes = s->free_bytes - u64_min(s->reserve_bytes, s->free_bytes);
	const uint64_t bytes_per_day = history_pool_fills_up(w->api->history, &p->id, left_bytes);
	/* A first load or a rebuild is fast, but ends when the volumes are full. */
	const bool ends_in_time = manager_provisioning(w->api->manager, &p->id, &volumes) &&
				  s->data_bytes <= volumes.provisioned_bytes &&
				  volumes.provisioned_bytes - s->data_bytes < left_bytes;
	if (bytes_per_day && left_bytes && !ends_in_time)
		FIND(&w->all, "PoolFillingUp", since(w, key_of("filling/%s", p->name)), .node = w->node,
		     .pool = p->name,
		     .amount = age_format(
			     (uint64_t)((double)left_bytes / (double)bytes_per_day * 86400 * NS_PER_S), left),
		     .detail = size_format(bytes_per_day, daily));
	return true;
}

/* ---- targets ---- */

struct standing_jobs {
	struct watch *watch;
	struct js *targets; /* of this node's jobs that have not advanced since the last look */
};

static bool job_look(void *ctx, const struct job *job)
{
	struct standing_jobs *jobs = ctx;
	char id[UUID_TEXT_LEN + 1];
	if (job->state == JOB_RUNNING && *job->target &&
	    uuid_equal(&job->node_id, node_id(jobs->watch->api->node)) &&
	    !growth(jobs->watch, key_of("job/%s", uuid_format(&job->id, id)), job->done_bytes + 1))
		js_set_bool(jobs->targets, job->target, true);
	return true;
}

static bool target_look(void *ctx, const char *name, struct js *unused)
{
	struct watch *w = ctx;
	const struct node_why *why = backup_target_failure(w->api->backups, name);
	(void)unused;
	if (why)
		FIND(&w->all, "TargetUnreachable", since(w, key_of("target/%s", name)), .node = w->node,
		     .name = name, .detail = why->message);
	return true;
}

/* A request to a file server that hangs never fails, and so its job does not either. Targets are asked only then, because requests may cost money. */
static void targets_look(struct watch *w)
{
	struct standing_jobs jobs = {w, js_object()};
	jobs_walk(backups_jobs(w->api->backups), job_look, &jobs);
	if (js_length(jobs.targets))
		backup_targets_check(w->api->backups);
	js_walk(jobs.targets, target_look, w);
	js_free(jobs.targets);
}

/* ---- restore points ---- */

static void points_look(struct watch *w, const struct point_sender *s)
{
	char age[AGE_TEXT_SIZE], begin[32], end[32];
	struct scheduled_volume v;
	bool is_late;
	if (!scheduled_volume_here(w->api->node, &s->volume_id, &v))
		return;
	const uint64_t lag_ns = point_sender_lag_ms(w->api->backups, s, &is_late) * NS_PER_MS;
	if (is_late)
		FIND(&w->all, "PointsBehind", since(w, key_of("points/%s", v.name)), .node = w->node,
		     .volume = v.name, .name = s->target, .amount = age_format(lag_ns, age),
		     .detail = s->err					   ? s->why.message
			       : s->needs_backup && *s->backup_why.message ? s->backup_why.message
			       : s->needs_backup			   ? "it needs a backup first"
			       : *s->group_why.message			   ? s->group_why.message
			       : *s->group				   ? "it waits for its group"
					   : "the next one is still being sent, or waits for those of other "
					     "volumes",
		     .cause = s->is_target_at_fault ? key_of("target/%s", s->target).text : NULL);
	struct node_why clash = {};
	struct schedule *schedule = mem_alloc(sizeof(*schedule));
	if (schedule_points_of(w->api->node, &v, schedule, &clash) && *clash.message)
		FIND(&w->all, "PointsClash", since(w, key_of("clash/%s", v.name)), .node = w->node,
		     .volume = v.name, .name = s->target, .detail = clash.message);
	free(schedule);
	if (s->is_cut)
		FIND(&w->all, "PointsCut", since(w, key_of("cut/%s", v.name)), .node = w->node,
		     .volume = v.name, .name = s->target,
		     .detail = !s->window.last_ms ? "none can be restored"
						  : key_of("none after %s can be restored",
							   js_time_format(s->window.last_ms * NS_PER_MS, end))
							    .text);
	else if (s->gap_end_ms)
		FIND(&w->all, "PointsGap", since(w, key_of("gap/%s", v.name)), .node = w->node,
		     .volume = v.name, .name = s->target,
		     .detail = key_of("between %s and %s", js_time_format(s->gap_begin_ms * NS_PER_MS, begin),
				      js_time_format(s->gap_end_ms * NS_PER_MS, end))
				       .text);
	if (!s->is_target_at_fault)
		retries_look(w, s->failed_checks, "check and expire the restore points of ", v.name);
}

/* ---- the node ---- */

static void node_look(struct watch *w)
{
	struct node *n = w->api->node;
	struct api_resource resources[API_RESOURCES_MAX];
	const size_t count = api_resources(w->api, resources);
	for (const struct api_resource *r = resources; r < resources + count; r++) {
		/* The others only delay requests, and say so when they do. */
		const bool refuses = strstr(r->name, "connections") || strcmp(r->name, "volumes") == 0 ||
				     strcmp(r->name, "replicas") == 0;
		if (refuses && r->used * 100 > r->limit * LIMIT_PERCENT)
			FIND(&w->all, "NodeNearLimit", since(w, key_of("limit/%s", r->name)), .node = w->node,
			     .name = r->name,
			     .amount = key_of("%llu of %llu", (unsigned long long)r->used,
					      (unsigned long long)r->limit)
					       .text);
	}
	struct nvmf_stats nvme = {0};
	(void)node_nvme_stats(n, &nvme);
	const uint64_t failed = window_growth(w, key_of("proofs"), nvme.proofs_failed);
	if (failed > WINDOW_FAILED_PROOFS)
		FIND(&w->all, "AuthenticationsFail", since(w, key_of("guessing")), .node = w->node,
		     .amount = key_of("%llu", (unsigned long long)failed).text);
	struct node_meta_info meta;
	if (node_meta_look(n, &meta) && meta.answers)
		retries_look(w, meta.reap_failures, "delete the data of removed replicas", "");
}

static void look(struct watch *w)
{
	struct node *n = w->api->node;
	struct node_why why;
	w->before = w->memory;
	w->memory = js_object();
	w->all = (struct findings){js_array(), rt_wall_ns(node_rt(n)), .of_row_max = WATCH_FINDINGS_MAX / 8};
	w->is_new_window = rt_now_ns(node_rt(n)) >= w->window_ns + WINDOW_NS;
	if (w->is_new_window)
		w->window_ns = rt_now_ns(node_rt(n));
	node_call(n, node_id(n), w->node);

	node_look(w);
	node_pool_walk(n, pool_look, w);
	targets_look(w);
	const struct point_sender *sender;
	list_for_each (sender, point_senders(w->api->backups), link)
		points_look(w, sender);
	const int err = volumes_in_turns(w->api, "", &w->shown, volume_look, w, &why);
	assert(!err); /* no pool was named */
	for (uint64_t place = 0; node_exports_go_on(n, &place, export_look, w);)
		fiber_yield();

	js_free(w->findings);
	w->findings = w->all.list;
	js_free(w->before);
}

static void watch_main(void *arg)
{
	struct watch *w = arg;
	struct node *n = w->api->node;
	w->crashes = crashes_load(w->files, rt_wall_ns(node_rt(n)));
	while (!node_is_stopping(n)) {
		look(w);
		fiber_sleep(u64_max(LOOK_NS, api_object_counts(w->api).served * LOOK_PER_VOLUME_NS));
	}
}

void api_watch_start(struct api *api, const struct api_files *files)
{
	api->watch = mem_zalloc(sizeof(*api->watch));
	api->watch->api = api;
	api->watch->files = files;
	api->watch->window_ns = rt_now_ns(node_rt(api->node));
	fiber_spawn_big(node_rt(api->node), "watch", watch_main, api->watch);
}

void api_watch_note_stop(struct api *api)
{
	if (api->watch && api->watch->crashes)
		crashes_note_stop(api->watch->crashes);
}

void watch_findings(struct api *api, struct findings *all)
{
	const struct watch *w = api->watch;
	char node[NODE_NAME_SIZE];
	if (w && w->crashes)
		crashes_find(w->crashes, node_call(api->node, node_id(api->node), node), all);
	writers_find(api, all);
	for (size_t i = 0; w && i < WATCH_FINDINGS_MAX && js_at(w->findings, i); i++)
		js_push_also(all->list, js_at(w->findings, i));
	attachments_find(api, node_id(api->node), all);
}
