/* scrub_run.c: one scrub, from its start to its stored result. The engine of a replicated volume does the work, and is only watched here. */
#include "control/scrub/scrub_impl.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "control/record/volume_document.h"
#include "data/replication/incomplete.h"

#include <stdio.h>

#define CLONE_DEPTH_MAX 1024u /* ids that were used again could form a circle */
#define POLL_NS		(100 * NS_PER_MS)
#define CHECKPOINT_NS	(5 * NS_PER_S)
#define STORE_TRIES	10u

struct scrub_run *scrub_run_find(const struct scrubs *ss, const struct uuid *volume_id)
{
	struct scrub_run *run;
	list_for_each (run, &ss->runs, link)
		if (uuid_equal(&run->volume_id, volume_id))
			return run;
	return NULL;
}

/* `pool_id` is that of a local volume. */
static struct scrub_subject subject_of(const struct facts *facts, const struct uuid *volume_id,
				       const struct uuid *pool_id, uint64_t created_wall_ns)
{
	struct scrub_subject s = {.created_ms = created_wall_ns / NS_PER_MS};
	const struct fact_view *view = facts && uuid_is_nil(pool_id) ? facts_view(facts, volume_id) : NULL;
	for (uint32_t i = 0; facts && i < (view ? view->count : 1); i++) {
		const struct fact_pool *pool = facts_pool(facts, view ? &view->pools[i] : pool_id);
		if (pool && pool->scrub_request_ms >= s.created_ms)
			s.request_ms = u64_max(s.request_ms, pool->scrub_request_ms);
		if (view && view->roles[i] == VIEW_MEMBER)
			s.replicas ^= (uint32_t)uuid_hash(&view->pools[i]);
		s.is_out_of_sync |= view && view->roles[i] != VIEW_MEMBER;
	}
	return s;
}

/* With a replica out of sync, a scrub does not compare all that a pool asked for. */
static uint64_t request_answered_ms(const struct scrub_subject *s)
{
	return s->is_out_of_sync ? 0 : s->request_ms;
}

bool scrub_subject_here(struct node *n, const struct uuid *volume_id, struct scrub_subject *out)
{
	char text[UUID_TEXT_LEN + 1];
	struct volume_ref v;
	struct node_why why;
	const struct facts *facts = node_facts(n);
	const struct fact_volume *f = facts ? facts_volume(facts, volume_id) : NULL;
	if (f) {
		*out = subject_of(facts, volume_id, &(struct uuid){{0}}, f->created_wall_ns);
		return uuid_equal(&f->home_id, node_id(n)) && f->state != FACT_DELETING;
	}
	if (volume_resolve(n, uuid_format(volume_id, text), &v, &why) != 0 || v.ops->is_cluster_wide)
		return false;
	*out = subject_of(facts, volume_id, &v.local.p->id, v.local.volume.created_wall_ns);
	return true;
}

/* ---- the record ---- */

enum outcome { GOES_ON, FINISHED, CANCELLED };

/* OXE_NOENT: the record is not this node's to write. */
static int run_store(struct scrub_run *run, enum outcome outcome)
{
	struct node *n = run->ss->node;
	struct scrub_subject subject;
	struct scrub_record record;
	struct node_why why;
	run->stored_ns = rt_now_ns(node_rt(n));
	if (!node_facts(n) || node_is_stopping(n) || !scrub_subject_here(n, &run->volume_id, &subject))
		return OXE_NOENT;
	if (!node_meta_is_usable(n))
		return OXE_NOTREADY;
	scrub_record_load(n, &run->volume_id, &record);
	record.progress = run->progress;
	record.progress.is_running = outcome == GOES_ON;
	if (outcome == CANCELLED)
		record.cancelled_ms = scrub_now_ms(n);
	if (outcome == FINISHED) {
		uint64_t request_ms = u64_max(record.last.request_ms, u64_min(run->progress.request_ms,
									      request_answered_ms(&subject)));
		record = (struct scrub_record){.finished_ms = scrub_now_ms(n),
					       .has_lost_blocks = record.has_lost_blocks,
					       .wants_scrub = run->is_outdated,
					       .last = run->result};
		record.last.request_ms = request_ms;
		record.last.repaired_bytes = run->progress.repaired_bytes;
	}
	const int err = scrub_record_store(n, &run->volume_id, &record, &why);
	const struct replicated *v = outcome == FINISHED ? replicated_find(n, &run->volume_id) : NULL;
	if (v) /* a removal may wait for the result */
		replicated_poke(v);
	return err;
}

void scrub_run_checkpoint(struct scrub_run *run)
{
	if (!run->stored_ns || rt_now_ns(node_rt(run->ss->node)) - run->stored_ns >= CHECKPOINT_NS)
		(void)run_store(run, GOES_ON);
}

/* ---- replicated volumes ---- */

static struct mirror *engine_of(const struct scrub_run *run)
{
	const struct replicated *v = replicated_find(run->ss->node, &run->volume_id);
	return v && v->mirror && mirror_history(v->mirror) == run->history ? v->mirror : NULL;
}

struct naming {
	const struct uuid *layer_id;
	struct scrub_range *range;
};

static bool range_name(void *ctx, const struct replica_layer *layer)
{
	const struct naming *naming = ctx;
	if (uuid_equal(&layer->id, naming->layer_id))
		memcpy(naming->range->snapshot, layer->name, sizeof(naming->range->snapshot));
	return true;
}

static void result_take(struct scrub_result *r, const struct mirror *m, const struct mirror_scrub_status *s)
{
	r->accepted_bytes = s->accepted_bytes;
	r->unreadable_bytes = s->lost_bytes;
	r->absent_bytes = s->may_be_accepted ? 0 : s->lost_bytes;
	r->differing_bytes = s->left_bytes - s->lost_bytes;
	for (const struct mirror_finding *f = s->findings; f < s->findings + s->finding_count; f++) {
		struct scrub_range range = {.offset_bytes = f->offset_bytes,
					    .len_bytes = f->len_bytes,
					    .is_unreadable = f->is_lost};
		mirror_snapshot_walk(m, range_name, &(struct naming){&f->layer_id, &range});
		if (!f->is_repaired && (*range.snapshot || uuid_is_nil(&f->layer_id)))
			r->ranges[r->range_count++] = range;
	}
}

static bool lacks_a_replica(const struct mirror *m)
{
	struct mirror_status s;
	mirror_status(m, &s);
	for (uint32_t i = 0; i < s.copy_count; i++)
		if (s.copies[i].role != VIEW_MEMBER)
			return true;
	return false;
}

static int engine_watch(struct scrub_run *run)
{
	struct node *n = run->ss->node;
	struct mirror_scrub_status s;
	uint64_t begins = run->begins, repaired_before_bytes = run->progress.repaired_bytes;
	for (uint64_t pause_ns = NS_PER_MS;; pause_ns = u64_min(2 * pause_ns, POLL_NS)) {
		const struct mirror *m = engine_of(run);
		if (!m || node_is_stopping(n))
			return OXE_FENCED;
		mirror_scrub_status(m, &s);
		if (s.done_bytes != run->progress.done_bytes)
			run->advanced_ns = rt_now_ns(node_rt(n));
		run->progress.position_bytes = s.position_bytes;
		run->progress.done_bytes = s.done_bytes;
		run->progress.total_bytes = s.todo_bytes;
		run->progress.repaired_bytes =
			(begins == run->begins ? repaired_before_bytes : 0) + s.differed_bytes - s.left_bytes;
		/* A replica that the scrub itself has taken out, to be rebuilt, has been read. */
		run->result.is_partial |= !s.differed_bytes && lacks_a_replica(m);
		if (!s.is_running) {
			result_take(&run->result, m, &s);
			return s.runs_done > run->runs_before ? 0 : OXE_CANCELLED;
		}
		scrub_run_checkpoint(run);
		fiber_sleep(pause_ns);
	}
}

/* ---- a run ---- */

static void run_main(void *arg)
{
	struct scrub_run *run = arg;
	struct node *n = run->ss->node;
	uint64_t begins;
	do {
		int err = uuid_is_nil(&run->pool_id) ? engine_watch(run) : scrub_local(run);
		begins = run->begins;
		run->has_ended = true;
		if (!err && run->result.accepted_bytes)
			LOG_WARN("scrub.accepted", "damaged blocks were accepted, and can be read",
				 F_UUID("volume", &run->volume_id),
				 F_U64("bytes", run->result.accepted_bytes));
		/* One that was interrupted keeps its last checkpoint, and is resumed from there. */
		while ((!err || run->is_cancelled) && begins == run->begins) {
			int stored = run_store(run, err ? CANCELLED : FINISHED);
			if (!stored || stored == OXE_NOENT)
				break;
			fiber_sleep(10 * POLL_NS);
		}
	} while (begins != run->begins);
	duty_wake(&run->ss->scrubbing);
	list_del(&run->link);
	free(run);
	group_done(&n->keepers);
}

/* Exactly one of `m` and `p` is given. Does not suspend. */
static struct scrub_run *run_begin(struct scrubs *ss, const struct uuid *volume_id, struct mirror *m,
				   const struct node_pool *p, const struct scrub_options *options)
{
	struct node *n = ss->node;
	struct scrub_run *run = scrub_run_find(ss, volume_id);
	struct mirror_scrub_status s = {0};
	struct scrub_subject subject = {0};
	if (m) {
		RT_CLAIM(mirror_reactor(m)); /* the run that is seen is the one that goes on */
		mirror_scrub_status(m, &s);
		mirror_scrub_start_with(m, options);
	}
	bool goes_on = run && !run->has_ended && (m ? s.is_running && engine_of(run) == m : true);
	if (!run) {
		run = mem_zalloc(sizeof(*run));
		run->ss = ss;
		run->volume_id = *volume_id;
		list_add_tail(&ss->runs, &run->link);
		group_add(&n->keepers, 1);
		fiber_spawn_big(node_rt(n), "scrub", run_main, run);
	}
	if (!goes_on) {
		(void)scrub_subject_here(n, volume_id, &subject);
		run->pool_id = p ? p->id : (struct uuid){{0}};
		run->history = p ? p->opens : mirror_history(m);
		run->runs_before = s.runs_done;
		run->begins++;
		run->has_ended = run->is_outdated = false;
		run->accepts_damage = options->accepts_damage;
		run->stored_ns = 0;
		run->advanced_ns = rt_now_ns(node_rt(n));
		run->progress = (struct scrub_progress){.is_running = true,
							.position_bytes = options->from_bytes,
							.request_ms = request_answered_ms(&subject)};
		run->result = (struct scrub_result){.replicas = subject.replicas};
	}
	run->is_cancelled = false;
	run->progress.bytes_per_s = options->bytes_per_s;
	return run;
}

bool scrub_run_automatic(struct scrubs *ss, const struct uuid *volume_id, uint64_t bytes_per_s)
{
	char text[UUID_TEXT_LEN + 1];
	struct node *n = ss->node;
	struct scrub_record record;
	struct mirror_status status = {0};
	struct volume_ref ref;
	struct node_why why;
	if (volume_resolve(n, uuid_format(volume_id, text), &ref, &why) != 0)
		return false;
	const struct replicated *v = ref.ops->is_cluster_wide ? replicated_find(n, volume_id) : NULL;
	if (v && v->mirror)
		mirror_status(v->mirror, &status);
	if (ref.ops->is_cluster_wide && !status.serves)
		return false;
	if (v && (verify_state(v) == VERIFY_QUEUED || verify_state(v) == VERIFY_SCRUBBING))
		return false; /* it would slow the scrub that a removal waits for */
	for (uint32_t i = 0; i < status.copy_count; i++)
		if (status.copies[i].role ==
		    VIEW_JOINING) /* it would miss that replica, and slow its rebuild */
			return false;
	scrub_record_load(n, volume_id, &record);
	const struct scrub_progress *was = &record.progress;
	const struct scrub_options options = {.bytes_per_s = was->is_running ? was->bytes_per_s : bytes_per_s,
					      .from_bytes = was->position_bytes};
	struct scrub_run *run =
		run_begin(ss, volume_id, v ? v->mirror : NULL, v ? NULL : ref.local.p, &options);
	run->is_automatic = true;
	if (was->is_running)
		run->progress = *was;
	LOG_INFO("volume.scrub", was->is_running ? "scrub resumed" : "automatic scrub started",
		 F_UUID("volume", volume_id), F_STR("volume_name", ref.name),
		 F_U64("bytes_per_s", options.bytes_per_s), F_U64("offset", was->position_bytes));
	return true;
}

/* The first of the volume's origins. NULL: one was deleted, so it may descend from any volume. */
static const struct fact_volume *family_of(const struct facts *facts, const struct fact_volume *f)
{
	for (uint32_t depth = 0; depth < CLONE_DEPTH_MAX && !uuid_is_nil(&f->origin_volume_id); depth++) {
		const struct fact_volume *origin = facts_volume(facts, &f->origin_volume_id);
		if (!origin)
			return NULL;
		f = origin;
	}
	return f;
}

/* V20. A replica of an origin or a clone can repair the blocks that they share, once it is in sync. */
static int accept_check(struct scrubs *ss, const struct volume_ref *ref, struct node_why *why)
{
	const struct scrub_run *run = scrub_run_find(ss, &ref->id);
	const struct facts *facts = node_facts(ss->node);
	const struct fact_volume *f,
		*own = facts && ref->ops->is_cluster_wide ? facts_volume(facts, &ref->id) : NULL;
	if (run && !run->has_ended) {
		why_set(why, OXE_BUSY, "volume \"%s\" is being scrubbed", ref->name);
		why_hint(why, "wait for that, or stop it: oxbow volume scrub %s --cancel", ref->name);
		return OXE_BUSY;
	}
	if (!own)
		return 0;
	/* Another volume is named first: the user can see this one's replicas. */
	const struct fact_volume *lagging = NULL;
	/* NOLINTNEXTLINE(clang-analyzer-core.NullDereference): the entries of a list are not NULL */
	list_for_each (f, &facts->volumes, link) {
		const struct fact_volume *theirs = family_of(facts, f), *ours = family_of(facts, own);
		if ((!lagging || lagging == own) && (!theirs || !ours || theirs == ours) &&
		    subject_of(facts, &f->id, &(struct uuid){0}, 0).is_out_of_sync)
			lagging = f;
	}
	if (!lagging)
		return 0;
	why_set(why, OXE_BUSY, "a replica of volume \"%s\"%s is not in sync, and may hold the right data",
		lagging->name, lagging == own ? "" : ", which may share the damaged blocks,");
	why_hint(why, "bring it back or remove it first; see 'oxbow volume why %s'", lagging->name);
	return OXE_BUSY;
}

/* `options` NULL: cancel. */
static int scrub_order(struct scrubs *ss, const char *text, const struct scrub_options *options,
		       uint64_t *runs_before, struct node_volume *out, struct node_why *why)
{
	char id[UUID_TEXT_LEN + 1];
	struct node *n = ss->node;
	struct volume_ref ref;
	const struct replicated *v = NULL;
	int err = volume_resolve(n, text, &ref, why);
	if (!err && ref.ops->is_cluster_wide)
		err = replicated_engine_enter(n, &ref.id, &v, why);
	if (err)
		return err;
	struct scrub_run *run = scrub_run_find(ss, &ref.id);
	if (options && options->accepts_damage)
		err = accept_check(ss, &ref, why);
	if (!err && options)
		run = run_begin(ss, &ref.id, v ? v->mirror : NULL, v ? NULL : ref.local.p, options);
	if (!err && options && !runs_before) /* which only a schedule asks for */
		run->progress.is_by_hand = true;
	if (!err && runs_before)
		*runs_before = run->runs_before;
	if (!options && run)
		run->is_cancelled = true;
	if (!options && v)
		mirror_scrub_stop(v->mirror);
	if (v)
		replicated_release(v, 0);
	if (err)
		return err;
	LOG_INFO("volume.scrub", options ? "scrub started" : "scrub stopped", F_UUID("volume", &ref.id),
		 F_STR("volume_name", ref.name), F_U64("bytes_per_s", options ? options->bytes_per_s : 0));
	struct scrub_record record;
	scrub_record_load(n, &ref.id, &record);
	if (!options && !run && record.progress.is_running) /* it waits to be resumed */
		(void)run_store(&(struct scrub_run){.ss = ss, .volume_id = ref.id}, CANCELLED);
	return node_volume_get(n, uuid_format(&ref.id, id), out, why);
}

int scrub_start(struct scrubs *ss, const char *ref, const struct scrub_options *options,
		uint64_t *runs_before, struct node_volume *out, struct node_why *why)
{
	return scrub_order(ss, ref, options, runs_before, out, why);
}

int scrub_cancel(struct scrubs *ss, const char *ref, struct node_volume *out, struct node_why *why)
{
	return scrub_order(ss, ref, NULL, NULL, out, why);
}

int scrub_result_outdate(struct scrubs *ss, const struct uuid *volume_id, struct node_why *why)
{
	struct scrub_run *run = scrub_run_find(ss, volume_id);
	struct scrub_record record;
	int err = OXE_DIFFERS;
	if (run)
		run->is_outdated = true;
	/* Also if the record wants a scrub already: a result that clears that may be on its way to the metastore. */
	for (unsigned tries = 0; err == OXE_DIFFERS && tries < STORE_TRIES; tries++) {
		scrub_record_load(ss->node, volume_id, &record);
		record.wants_scrub = true;
		err = scrub_record_store(ss->node, volume_id, &record, why);
	}
	return err;
}

struct js *scrub_show(const struct scrubs *ss, const struct node_volume *v)
{
	struct node *n = ss->node;
	const struct scrub_run *run = scrub_run_find(ss, &v->info.id);
	const struct scrub_settings settings = scrub_settings_load(n);
	const struct scrub_subject subject =
		subject_of(node_facts(n), &v->info.id, &v->pool_id, v->info.created_wall_ns);
	struct scrub_record r;
	uint64_t due_ms;
	scrub_record_load(n, &v->info.id, &r);
	if (run)
		r.progress = run->progress;
	(void)scrub_due(&settings, &subject, &r, scrub_now_ms(n), &due_ms);
	struct js *o = js_object();
	js_set_bool(o, "is_running", r.progress.is_running);
	js_set_u64(o, "done_bytes", r.progress.done_bytes);
	js_set_u64(o, "total_bytes", r.progress.total_bytes);
	js_set_time(o, "last_finished", r.finished_ms * NS_PER_MS);
	js_set_text(o, "last_result", scrub_result_name(&r));
	js_set_u64(o, "repaired_bytes", r.last.repaired_bytes);
	js_set_u64(o, "accepted_bytes", r.last.accepted_bytes);
	js_set_u64(o, "unreadable_bytes", r.last.unreadable_bytes);
	js_set_u64(o, "differing_bytes", r.last.differing_bytes);
	js_set_bool(o, "is_partial", r.last.is_partial);
	js_set(o, "damaged_ranges", scrub_ranges_encode(&r.last));
	js_set_time(o, "next_due", r.progress.is_running ? 0 : due_ms * NS_PER_MS);
	return o;
}
