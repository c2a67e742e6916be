/*
 * forecast.c: could all of a node's data move to other nodes? The daemon's own planner answers, through GET /v1/nodes/NODE/what-if.
 *
 * A node that is being emptied is asked about in every pass. For the others the answer only tells autoscalers whether to try, and changing it
 * replaces a guard. So it is renewed for one node in a pass, seldom, and not while a node with data is down or being drained.
 */
#include "operator/operator_impl.h"

#define FORECAST_NS (300 * NS_PER_S)

/* NULL: the daemon did not answer. */
static struct js *forecast_ask(struct pass *p, const char *node_id, const char *cluster)
{
	const struct js *drained = js_get(
		pass_keep(p, daemon_read(p->op, pass_text(p, "/v1/nodes/%s/what-if?limit=1", node_id))),
		"drained");
	if (!drained)
		return NULL;
	struct js *forecast = js_object();
	js_set_text(forecast, "cluster", cluster);
	js_set_u64(forecast, "asked_ns", rt_now_exact_ns(p->op->rt));
	const uint64_t count = field_u64(drained, "counts.stays");
	const struct js *worst = js_at(js_get(drained, "volumes"), 0);
	if (!count)
		return forecast;
	const char *name = field_text(worst, "name"), *reason = field_text(worst, "reason");
	for (uint32_t i = 0; i < p->facts.volume_count; i++)
		if (field_is(js_at(p->volumes, i), "id", field_text(worst, "id")))
			name = volume_label(p, i);
	js_set_text(forecast, "obstacle",
		    pass_text(p, "%s%s cannot leave it: %s", name,
			      count > 1 ? pass_text(p, " and %u more", (unsigned)count - 1) : "", reason));
	js_set_bool(forecast, "lacks_pool", field_is(worst, "cause", "NoPool"));
	return forecast;
}

void forecasts_refresh(struct pass *p)
{
	/* The answers mostly change with one of these numbers. */
	uint64_t wanted = 0, serving = 0;
	for (uint32_t i = 0; i < p->facts.volume_count; i++)
		wanted += field_u64(js_at(p->volumes, i), "mirror.wish.replicas");
	for (uint32_t i = 0; i < p->facts.node_count; i++)
		serving += p->facts.nodes[i].duty == PLAN_SERVES && p->facts.nodes[i].is_reachable;
	const char *cluster = pass_text(p, "%u %zu %u %u", (unsigned)serving, js_length(p->pools),
					p->facts.volume_count, (unsigned)wanted);
	bool may_renew = true;
	for (uint32_t i = 0; i < p->facts.node_count; i++)
		may_renew &= !p->plans[i].has_data || p->plans[i].is_gone ||
			     (p->plans[i].state == PLAN_IN_SERVICE && p->facts.nodes[i].is_reachable);

	uint32_t oldest = PLAN_NONE;
	uint64_t oldest_ns = UINT64_MAX;
	for (uint32_t i = 0; may_renew && i < p->facts.node_count; i++) {
		const struct js *old = js_get(p->op->forecasts, field_text(js_at(p->nodes, i), "id"));
		const uint64_t asked_ns = field_u64(old, "asked_ns");
		if (p->plans[i].is_guarded && asked_ns < oldest_ns &&
		    (!field_is(old, "cluster", cluster) || rt_now_ns(p->op->rt) >= asked_ns + FORECAST_NS)) {
			oldest = i;
			oldest_ns = asked_ns;
		}
	}

	struct js *forecasts = js_object();
	for (uint32_t i = 0; i < p->facts.node_count; i++) {
		const char *id = field_text(js_at(p->nodes, i), "id");
		struct js *old = js_get(p->op->forecasts, id), *now = NULL;
		const bool makes_guards = p->op->options.guard_template && p->plans[i].is_guarded;
		if (p->plans[i].state == PLAN_EMPTYING)
			now = forecast_ask(p, id, ""); /* to be renewed if that is called off */
		else if (makes_guards && (i == oldest || (!old && !guards_count(p, id))))
			now = forecast_ask(p, id, may_renew ? cluster : "");
		if (now)
			js_set(forecasts, id, now);
		else if (old && p->plans[i].has_data)
			js_set_also(forecasts, id, old);
	}
	js_free(p->op->forecasts);
	p->op->forecasts = forecasts;
}

struct forecast forecast_of(const struct pass *p, uint32_t node)
{
	const struct js *forecast = js_get(p->op->forecasts, field_text(js_at(p->nodes, node), "id"));
	return (struct forecast){.is_known = forecast != NULL,
				 .lacks_pool = js_true(js_get(forecast, "lacks_pool")),
				 .obstacle = field_text(forecast, "obstacle")};
}
