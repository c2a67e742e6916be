/*
 * nodes_candour.c: the Candour invariant.
 *
 * When a request has waited for PROGRESS_NS or has failed, a node without a fault is asked what `oxbow status`, `oxbow volume why` and Prometheus ask.
 * If its answers do not name a true cause, it is asked again CANDOUR_NS later. The seed fails if they still do not, although the request has not
 * succeeded and no fault has begun or ended. A cause is true if the machine, link or metastore that it blames has a fault of a fitting kind.
 */
#include "sim/nodes/nodes_private.h"

#include <stdarg.h>

#define REPEAT_NS (15 * NS_PER_S)

struct probe {
	const struct client *client; /* NULL: it is about the metastore */
	struct machine *observer;
	bool awaited_previous; /* awaits_previous_primary(), when the questions were sent */
	struct js *status, *why;
	char *metrics;
	char complaint[700];
};

OX_PRINTF(2, 3) static bool complain(struct probe *p, const char *format, ...)
{
	va_list args;
	va_start(args, format);
	vsnprintf(p->complaint, sizeof(p->complaint), format, args);
	va_end(args);
	return false;
}

/* ---- the truth ---- */

/* Could `from` rightly fail to get something done on `m`? */
static bool is_to_blame(const struct machine *m, const struct machine *from)
{
	return m && (has_had_fault(m) || (from && from != m && has_had_fault(from)));
}

static bool lacks_metastore(const struct machine *m)
{
	return now_ns() < run.metastore_since_ns || m->is_cut_from_metastore ||
	       now_ns() < fault_of(m)->metastore_since_ns;
}

/* The machine whose "NODE/POOL" the message has. */
static const struct machine *machine_in(const char *message)
{
	machines_for_each (m) {
		char name[2 * sizeof(m->name) + 2];
		snprintf(name, sizeof(name), " %.11s/%.11s ", m->name, m->name);
		if (strstr(message, name))
			return m;
	}
	return NULL;
}

/* A replica is shown as offline, and with cause. */
static bool replicas_are_to_blame(const struct js *status, const struct machine *primary)
{
	const struct js *replicas = js_get(status, "replicas");
	bool any = false;
	for (size_t i = 0; i < js_length(replicas); i++) {
		const struct js *replica = js_at(replicas, i);
		if (strcmp(json_text(replica, "state"), "offline") == 0)
			any |= is_to_blame(machine_named(json_text(replica, "node")), primary);
	}
	return any;
}

/* The request was refused for lack of space, or its primary holds it back until a merge frees some and has nothing else to wait for. */
static bool lacks_space(const struct client *c)
{
	struct mirror_status s;
	if (c->err)
		return c->err == OXE_NOSPC;
	const struct machine *primary = c->path.m && c->path.stays ? primary_of(c->v) : c->path.m;
	if (!primary || !engine_status(primary, &c->v->id, &s) || s.waits || s.doing != MIRROR_WAIT ||
	    s.awaited)
		return false;
	for (uint32_t i = 0; i < s.copy_count; i++) {
		const struct machine *m = machine_of_pool(&s.copies[i].pool_id);
		if (s.copies[i].role != VIEW_ABSENT &&
		    (!m || link_is_impaired(primary, m) ||
		     (fault_of(m)->kind && fault_of(m)->kind != FAULT_FULL_POOL)))
			return false;
	}
	return true;
}

/* V3, V5: the volume is being handed over, or its new engine waits out the read lease of the one before. */
static bool awaits_previous_primary(const struct volume *v)
{
	struct mirror_status s;
	const struct machine *primary = primary_of(v);
	const struct fact_volume *record = records() ? facts_volume(records(), &v->id) : NULL;
	if (primary && engine_status(primary, &v->id, &s))
		return !s.serves && s.doing == MIRROR_WAIT && !s.awaited;
	return record && !uuid_is_nil(&record->leaving_id);
}

/* A start is no cause by itself: the message must say what it waits for. */
static bool start_is_explained(const struct probe *p, const char *message, const struct machine *primary)
{
	if (fault_of(primary)->kind == FAULT_CRASH_LOOP) /* OxbowRestartsOften fires */
		return true;
	if (strstr(message, "previous primary"))
		return p->awaited_previous || awaits_previous_primary(p->client->v);
	if (strstr(message, "newer epoch"))
		return run.was_restored;
	if (strstr(message, "metastore"))
		return lacks_metastore(primary);
	return is_to_blame(machine_in(message), primary);
}

static bool is_true_cause(const struct probe *p, const struct js *volume)
{
	const struct js *status = js_get(volume, "status");
	const char *reason = json_text(status, "reason"), *message = json_text(status, "message");
	const struct machine *primary = machine_named(json_text(volume, "node")),
			     *named = machine_in(message);
	if (!primary)
		return false;
	if (strstr(message, " is full"))
		return named && pool_may_be_full(named) && lacks_space(p->client);
	if (strcmp(reason, "PrimaryUnreachable") == 0 || strcmp(reason, "NotKnown") == 0)
		return has_had_fault(primary) || link_is_impaired(primary, p->observer);
	if (strcmp(reason, "Starting") == 0)
		return start_is_explained(p, message, primary);
	if (strcmp(reason, "PoolNotOpen") == 0 || strcmp(reason, "PrimaryRestarting") == 0)
		return has_had_fault(primary);
	if (strcmp(reason, "MetastoreUnreachable") == 0)
		return lacks_metastore(primary);
	if (strcmp(reason, "MetastoreRestored") == 0 || strcmp(reason, "ReplicasMissing") == 0)
		return run.was_restored;
	if (strcmp(reason, "AccessListUndecided") == 0) /* V25: it keeps NVMe hosts out */
		return run.was_restored && !p->client->path.nbd;
	if (strcmp(reason, "ReplicasDiverged") == 0 && run.was_restored) {
		/* V14: a person has to choose, and the salvage cuts off every client. So the seed ends without a verdict. */
		w.is_done = run.report->is_undetectable = true;
		return true;
	}
	if (strcmp(reason, "BelowMinInSync") == 0) {
		uint64_t in_sync = 0;
		js_u64(js_get(status, "in_sync"), &in_sync);
		const struct fact_volume *record =
			records() ? facts_volume(records(), &p->client->v->id) : NULL;
		return record && in_sync < record->wish.min_in_sync;
	}
	if (strcmp(reason, "ReplicasOffline") == 0 || strcmp(reason, "NoMajority") == 0)
		return replicas_are_to_blame(status, primary);
	if (strcmp(reason, "MasterKeyMissing") == 0) /* no key is withheld, so only a replica can help */
		return run.was_restored && is_to_blame(named, primary);
	if (strcmp(reason, "DiskFailing") == 0)
		return named && has_had_fault(named) && fault_of(named)->disk_failed_ns;
	if (strcmp(reason, "ReplicaStalled") == 0)
		return is_to_blame(named, primary);
	return false;
}

/* ---- the answers ---- */

/* Is there a sample that begins and ends so? */
static bool metrics_have(const char *metrics, const char *begin, const char *end)
{
	for (const char *at = strstr(metrics, begin); at; at = strstr(at + 1, begin)) {
		size_t len = strcspn(at, "\n");
		if (len >= strlen(end) && memcmp(at + len - strlen(end), end, strlen(end)) == 0)
			return true;
	}
	return false;
}

/* Uses only an answer that was asked for anyway, so it changes no run. */
void conditions_check_stopped(const struct js *status)
{
	const struct js *conditions = js_get(status, "conditions"), *problems = js_get(status, "problems");
	uint64_t stopped = 0, told = 0;
	for (size_t i = 0; i < js_length(problems); i++) {
		const char *health = json_text(js_at(problems, i), "health");
		stopped += js_true(js_get(js_get(js_at(problems, i), "status"), "needs_attention")) &&
			   (strcmp(health, "unavailable") == 0 || strcmp(health, "faulted") == 0 ||
			    strcmp(health, "unknown") == 0);
	}
	for (size_t i = 0; i < js_length(conditions); i++) {
		uint64_t count = 0;
		js_u64(js_get(js_get(js_at(conditions, i), "stopped"), "count"), &count);
		told += strcmp(json_text(js_at(conditions, i), "severity"), "critical") == 0 ? count : 0;
	}
	if (told < stopped || (stopped && !js_true(js_get(status, "needs_person"))))
		nodes_fail("Candour: %llu volumes have stopped, and critical conditions tell of %llu",
			   (unsigned long long)stopped, (unsigned long long)told);
}

static bool answer_is_true(struct probe *p, const char *command, const struct js *volume)
{
	const struct js *status = js_get(volume, "status");
	return is_true_cause(p, volume) ||
	       complain(p, "%s says: %s (%s): %s", command, json_text(volume, "health"),
			json_text(status, "reason"), json_text(status, "message"));
}

/* Prometheus scrapes every node. One that started without the metastore tells only its own scrape about its pool. */
static bool pool_alert_fires(const struct probe *p)
{
	bool fires = metrics_have(p->metrics, "oxbow_pool_health{", "\"degraded\"} 1");
	machines_for_each (m) {
		char *metrics;
		if (fires || !m->rt || !pool_may_be_full(m) || node_facts(m->node))
			continue;
		world_call_end(world_call_begin(m, "GET", "/metrics", NULL), now_ns() + CANDOUR_NS, &metrics);
		fires = metrics_have(metrics, "oxbow_pool_health{", "\"degraded\"} 1");
		free(metrics);
	}
	return fires;
}

static bool volume_is_explained(struct probe *p)
{
	const struct volume *v = p->client->v;
	const struct js *problems = js_get(p->status, "problems"), *problem = NULL;
	for (size_t i = 0; i < js_length(problems); i++)
		if (strcmp(json_text(js_at(problems, i), "name"), v->name) == 0)
			problem = js_at(problems, i);
	if (!answer_is_true(p, "why", js_get(p->why, "volume")))
		return false;
	/* Status lists only the first few volumes of each health. */
	uint64_t problem_count = 0;
	js_u64(js_get(p->status, "problem_count"), &problem_count);
	if (!problem && problem_count == js_length(problems))
		return complain(p, "status does not list it");
	if (problem && !answer_is_true(p, "status", problem))
		return false;

	/* What the alerts OxbowVolumeUnavailable, OxbowVolumeFaulted and OxbowVolumeDegraded test. A local volume's label begins with its pool. */
	char replicated[80], local[80];
	snprintf(replicated, sizeof(replicated), "oxbow_volume_health{volume=\"%s\"", v->name);
	snprintf(local, sizeof(local), "oxbow_volume_health{volume=\"%.11s/%s\"",
		 v->birthplace ? v->birthplace->name : "", v->name);
	const char *sample = strstr(p->metrics, replicated) ? replicated : local;
	if (metrics_have(p->metrics, sample, "health=\"unavailable\"} 1") ||
	    metrics_have(p->metrics, sample, "health=\"faulted\"} 1") ||
	    metrics_have(p->metrics, sample, "health=\"unknown\"} 1"))
		return true;
	if (strcmp(json_text(js_get(js_get(p->why, "volume"), "status"), "reason"), "AccessListUndecided") ==
		    0 &&
	    metrics_have(p->metrics, sample, "health=\"degraded\"} 1"))
		return true;
	if (lacks_space(p->client) && !metrics_have(p->metrics, sample, "health=\"healthy\"} 1") &&
	    pool_alert_fires(p))
		return true;
	return complain(p, "no alert fires on oxbow_volume_health");
}

static bool outage_is_explained(struct probe *p)
{
	if (js_true(js_get(p->status, "has_metastore")))
		return complain(p, "status says that the metastore is reachable");
	if (strcmp(json_text(js_at(js_get(p->status, "conditions"), 0), "severity"), "critical") != 0)
		return complain(p, "no condition is critical");
	return metrics_have(p->metrics, "\noxbow_metastore_up 0", "") ||
	       complain(p, "oxbow_metastore_up is not 0");
}

/* A restored metastore does not know volumes that became replicated after its backup. Their pools report that, if their node runs. */
static bool loss_of_record_is_explained(struct probe *p)
{
	char *pools = js_print(js_get(p->status, "pools"), false);
	bool is_named = strstr(pools, "CopiesUnknown") != NULL;
	free(pools);
	machines_for_each (m) {
		char offline[80];
		snprintf(offline, sizeof(offline), "node %.11s is offline", m->name);
		is_named |= has_had_fault(m) && strstr(json_text(p->why, "hint"), offline);
	}
	return (is_named && run.was_restored) || complain(p, "why fails: %s", json_text(p->why, "message"));
}

static struct js *json_take(struct world_call *call, uint64_t deadline_ns)
{
	char *text;
	world_call_end(call, deadline_ns, &text);
	struct js *value = js_load(text, strlen(text));
	free(text);
	return value;
}

/* A simulated host follows the metastore's own record, of which no node can know during an outage. A real one would stay where it is served. */
static bool follows_unread_record(const struct probe *p)
{
	const struct facts *known = node_facts(p->observer->node);
	const struct fact_volume *own = known ? facts_volume(known, &p->client->v->id) : NULL,
				 *stored = records() ? facts_volume(records(), &p->client->v->id) : NULL;
	return now_ns() < run.metastore_since_ns && !p->client->path.stays && own && stored &&
	       !uuid_equal(&own->home_id, &stored->home_id);
}

static bool is_explained(struct probe *p)
{
	char target[80];
	uint64_t deadline_ns = now_ns() + CANDOUR_NS;
	if (!p->observer->rt)
		return complain(p, "it has stopped");
	p->awaited_previous = p->client && awaits_previous_primary(p->client->v);
	snprintf(target, sizeof(target), "/v1/volumes/%s/why?all=true", p->client ? p->client->v->name : "");
	struct world_call *status = world_call_begin(p->observer, "GET", "/v1/health/cluster", NULL);
	struct world_call *metrics = world_call_begin(p->observer, "GET", "/metrics", NULL);
	p->why =
		p->client ? json_take(world_call_begin(p->observer, "GET", target, NULL), deadline_ns) : NULL;
	p->status = json_take(status, deadline_ns);
	world_call_end(metrics, deadline_ns, &p->metrics);
	conditions_check_stopped(p->status);
	bool is_right;
	if (!p->status || !*p->metrics || (p->client && !p->why))
		is_right = complain(p, "%s has not answered after 5 s",
				    !p->status	   ? "status"
				    : !*p->metrics ? "/metrics"
						   : "why");
	else if (strstr(json_text(p->why, "message"), "metastore") && lacks_metastore(p->observer))
		is_right = outage_is_explained(p); /* it has started without the records */
	else if (*json_text(p->why, "error"))
		is_right = loss_of_record_is_explained(p);
	else
		is_right = p->client && !follows_unread_record(p) ? volume_is_explained(p)
								  : outage_is_explained(p);
	LOG_INFO("world.candour", is_right ? "the cause is named" : p->complaint,
		 F_STR("asked", p->observer->name), F_STR("volume", p->client ? p->client->v->name : ""));
	js_free(p->status);
	js_free(p->why);
	free(p->metrics);
	run.report->causes_named += is_right;
	return is_right;
}

/* ---- when to ask ---- */

/* NULL: every machine has a fault, or has just had one. */
static struct machine *observer_choose(void)
{
	uint64_t first = world_chance(w.machine_count);
	for (uint32_t i = 0; i < w.machine_count; i++) {
		struct machine *m = &w.machines[(first + i) % w.machine_count];
		if (!has_had_fault(m) && m->is_ready)
			return m;
	}
	return NULL;
}

static const char *faults_describe(struct text *out)
{
	machines_for_each (m)
		if (fault_of(m)->kind)
			text_printf(out, " %s: %s;", m->name, fault_name(fault_of(m)->kind));
	text_add(out, run.outage_until_ns ? " metastore outage;" : w.has_faults ? " flaky metastore;" : "");
	return out->len_bytes ? text_get(out) : " none;";
}

static void volume_probe_main(void *arg)
{
	const struct client *c = arg;
	/* Only its own node knows of a client that a partial partition has cut off. */
	const bool is_cut_off = c->path.m && c->path.stays && links_are_only_fault();
	struct probe p = {.client = c, .observer = is_cut_off ? c->path.m : observer_choose()};
	uint64_t began_ns = c->began_ns, changes = run.fault_changes, again_ns = now_ns() + CANDOUR_NS;
	bool is_right = p.observer && is_explained(&p);
	if (p.observer && !is_right) {
		fiber_sleep(u64_max(again_ns, now_ns()) - now_ns());
		bool goes_on = c->began_ns == began_ns && !c->v->awaits_lease && run.fault_changes == changes;
		/* A request that is repeated after an error has its time again, unless it fails again. */
		if (c->failed_ns && c->failed_ns + CANDOUR_NS <= again_ns &&
		    now_ns() < c->failed_ns + PROGRESS_NS)
			goes_on = false;
		is_right = goes_on && is_explained(&p);
		/* An answer may have been overtaken by the request's end. */
		fiber_sleep(NS_PER_S);
		struct text faults = {0};
		if (goes_on && !is_right && c->began_ns == began_ns && !c->v->awaits_lease &&
		    run.fault_changes == changes)
			nodes_fail("Candour: a request to %s %s (faults:%s asked: %s), and %s", c->v->name,
				   c->err ? "fails" : "waits", faults_describe(&faults), p.observer->name,
				   p.complaint);
	}
	fiber_sleep(is_right ? REPEAT_NS : NS_PER_S);
	c->v->is_probed = false;
}

void candour_check(struct volume *v)
{
	for (struct client *c = v->clients; c < v->clients + CLIENTS && !v->is_probed; c++) {
		v->is_probed = c->began_ns && !v->awaits_lease &&
			       (c->failed_ns || now_ns() >= c->began_ns + PROGRESS_NS);
		if (v->is_probed)
			fiber_spawn_big(rt_current(), "candour", volume_probe_main, c);
	}
}

static void metastore_probe_main(void *arg)
{
	struct probe p = {.observer = arg};
	struct text faults = {0};
	uint64_t changes = run.fault_changes;
	if (!is_explained(&p) && run.fault_changes == changes)
		nodes_fail("Candour: the metastore has been down for 5 s (faults:%s asked: %s), and %s",
			   faults_describe(&faults), p.observer->name, p.complaint);
}

/* Without the metastore the cluster cannot recover from anything, even if no request waits yet. */
void candour_check_metastore(void)
{
	run.is_metastore_probed &= run.outage_until_ns != 0;
	if (!run.outage_until_ns || run.is_metastore_probed || now_ns() < run.outage_since_ns + CANDOUR_NS)
		return;
	struct machine *observer = observer_choose();
	run.is_metastore_probed = observer != NULL;
	if (observer)
		fiber_spawn_big(rt_current(), "candour", metastore_probe_main, observer);
}
