/*
 * audit_refusals.c: see audit_refusals.h.
 *
 * Of each caller, TOLD_AT_ONCE refusals are told, and one more for each TOLD_EACH_NS. Beyond that it floods: its refusals are counted for
 * periods that double, with one entry for each, until a period has passed without any. Whoever has no proved name is always counted.
 */
#include "control/api/audit_refusals.h"

#include "control/api/audit_store.h"
#include "control/api/route.h"

#include <stdatomic.h>
#include <stdio.h>

#define TOLD_AT_ONCE  20u
#define TOLD_EACH_NS  (60 * NS_PER_S)
#define PERIOD_MIN_NS (2 * NS_PER_S)
#define PERIOD_MAX_NS (600 * NS_PER_S)

enum { STRANGERS, HOSTS, FURTHER_CALLERS, FIRST_CALLER, TALLIES = FIRST_CALLER + 64 };

struct tally {
	struct api_caller caller; /* without its address */
	uint64_t rested_ns;	  /* from then on, TOLD_AT_ONCE are told again */
	uint64_t count, since_wall_ns;
	uint64_t period_ns, due_ns; /* of the last count, or the one under way */
};

struct refusals {
	struct tally tallies[TALLIES];
	_Atomic uint64_t strangers;
	uint64_t events_seen, hosts_seen;
};

struct refusals *refusals_new(void)
{
	struct refusals *r = mem_zalloc(sizeof(*r));
	r->tallies[STRANGERS].caller = (struct api_caller){.name = "callers without valid credentials"};
	r->tallies[HOSTS].caller = (struct api_caller){.name = "NVMe hosts"};
	r->tallies[FURTHER_CALLERS].caller = (struct api_caller){.name = "further callers"};
	return r;
}

static bool is_flooding(const struct tally *t, uint64_t now_ns)
{
	return t->count || now_ns < t->due_ns + t->period_ns;
}

static void tally_add(struct rt *rt, struct tally *t, uint64_t count)
{
	const uint64_t now_ns = rt_now_ns(rt);
	if (count && !t->count) {
		/* A host that retries every few seconds must reach the longest period too. */
		const bool goes_on = t->period_ns && now_ns < t->due_ns + PERIOD_MAX_NS;
		t->period_ns = goes_on ? u64_min(2 * t->period_ns, PERIOD_MAX_NS) : PERIOD_MIN_NS;
		t->due_ns = now_ns + t->period_ns;
		t->since_wall_ns = rt_wall_ns(rt);
	}
	t->count += count;
}

bool refusal_is_told(struct api *api, const struct api_caller *caller)
{
	struct rt *rt = node_rt(api->node);
	const uint64_t now_ns = rt_now_ns(rt);
	struct tally *all = api->refusals->tallies, *own = NULL, *unused = NULL;
	struct api_caller who = {.role = caller->role};
	snprintf(who.name, sizeof(who.name), "%.*s", (int)api_caller_who_bytes(caller), caller->name);
	for (struct tally *t = all + FIRST_CALLER; t < all + TALLIES; t++) {
		if (strcmp(t->caller.name, who.name) == 0)
			own = t;
		else if (!is_flooding(t, now_ns) && t->rested_ns <= now_ns)
			unused = t;
	}
	if (!own && unused) {
		own = unused;
		*own = (struct tally){.caller = who};
	}
	if (!own || is_flooding(own, now_ns) || own->rested_ns > now_ns + (TOLD_AT_ONCE - 1) * TOLD_EACH_NS) {
		tally_add(rt, own ? own : &all[FURTHER_CALLERS], 1);
		return false;
	}
	own->rested_ns = u64_max(own->rested_ns, now_ns) + TOLD_EACH_NS;
	return true;
}

void refusal_of_stranger(struct api *api)
{
	atomic_fetch_add(&api->refusals->strangers, 1);
}

static void counts_record(struct api *api, uint64_t due_ns)
{
	struct refusals *r = api->refusals;
	struct rt *rt = node_rt(api->node);
	struct nvmf_stats stats;
	tally_add(rt, &r->tallies[STRANGERS], atomic_exchange(&r->strangers, 0));
	/* Each refusal of a host is an event. Without one, the data reactors are not disturbed. */
	if (r->events_seen != events_count(api->events) && node_nvme_stats(api->node, &stats)) {
		tally_add(rt, &r->tallies[HOSTS], stats.hosts_refused + stats.proofs_failed - r->hosts_seen);
		r->hosts_seen = stats.hosts_refused + stats.proofs_failed;
		r->events_seen = events_count(api->events);
	}
	for (size_t i = 0; i < TALLIES; i++) {
		char what[120], time[JS_TIME_MAX];
		struct tally *t = &r->tallies[i];
		if (!t->count || t->due_ns > due_ns)
			continue;
		snprintf(what, sizeof(what), "%llu %srefusal%s since %s", (unsigned long long)t->count,
			 i >= FIRST_CALLER ? "more " : "", t->count == 1 ? "" : "s",
			 js_time_format(t->since_wall_ns, time));
		struct js *entry = js_object();
		js_set_text(entry, "kind", audit_kind_names[AUDIT_FAILED]);
		js_set_text(entry, "who", t->caller.name);
		js_set_text(entry, "role", api_role_name(t->caller.role));
		js_set_text(entry, "what", what);
		js_set_u64(entry, "status", i == STRANGERS ? 401 : 403);
		js_set_u64(entry, "count", t->count);
		js_set(entry, "volumes", js_array());
		t->count = 0;
		audit_record(api, entry);
	}
}

void refusals_flush(struct api *api)
{
	if (api->audit)
		counts_record(api, UINT64_MAX);
}

static void refusals_main(void *arg)
{
	struct api *api = arg;
	for (; !node_is_stopping(api->node); fiber_sleep(PERIOD_MIN_NS))
		counts_record(api, rt_now_ns(node_rt(api->node)));
}

void refusals_start(struct api *api)
{
	fiber_spawn_big(node_rt(api->node), "audit-count", refusals_main, api);
}
