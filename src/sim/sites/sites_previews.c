/* sites_previews.c: a dry run of a promotion or a demotion changes nothing, and says what the request then does. */
#include "sim/sites/sites_private.h"

#include <stdio.h>

constexpr uint64_t CALM_NS = 30 * NS_PER_S; /* after a fault, for fail-overs and the retries of jobs */

static void unchanged_check(const struct order *o, struct site *site)
{
	fiber_sleep(3 * NS_PER_S);
	for (size_t i = 0; i < o->count; i++) {
		struct copy *c = copy_at(o->volumes[i], site);
		if (c->service == CLOSED)
			client_visit(c, false);
		else if (c->service == OPEN && copy_follows(c))
			breach("preview", "a dry run has demoted %s", c->volume->label);
	}
}

struct preview preview_take(const struct order *o, struct site *site, const char *members,
			    const struct promotion *how)
{
	struct preview p = {.disturbances = net.disturbances,
			    .is_quiet = net.order_count <= 1 && net.faults_end_ns + CALM_NS < now_ns() &&
					!site_has_fault(site) && !site_has_fault(site->other),
			    .is_still = true};
	char body[500];
	ANSWER a = {};
	volumes_for_each (v) {
		const struct copy *c = copy_at(v, site);
		p.is_quiet &= !v->is_damaged && c->service != UNSURE && copy_other(c)->service != UNSURE;
		p.is_still &= !how || !v->exists || copy_other(c)->service == CLOSED;
	}
	snprintf(body, sizeof(body), "'dry_run':true,%s", members);
	if (!recovery_ask(o, site, &a, body))
		return (struct preview){};
	for (size_t i = 0; i < o->count; i++) {
		const struct js *row = recovery_row(&a, o->volumes[i]), *plan = js_get(row, "plan");
		struct outcome *shown = &p.rows[i];
		*shown = (struct outcome){js_is_object(js_get(row, "refusal")),
					  js_true(js_get(plan, "nothing_lost"))};
		if (js_is_object(js_get(row, "job")))
			breach("preview", "a dry run has a job for %s", o->volumes[i]->label);
		(void)(js_time(js_get(plan, "point"), &shown->wall_ns) ||
		       js_time(js_get(plan, "backup_created"), &shown->wall_ns));
		if (shown->wall_ns && !shown->has_lost_nothing)
			p.oldest_wall_ns = u64_min(u64_or(p.oldest_wall_ns, NEVER), shown->wall_ns);
		p.is_refused |= shown->is_refused;
		story_tell("preview of %s: %.3f s %s", o->volumes[i]->label,
			   (double)(int64_t)(shown->wall_ns - true_wall_ns(0)) / NS_PER_S,
			   document_text(js_get(row, "refusal"), "message"));
	}
	if (!world_chance(4)) {
		unchanged_check(o, site);
		p.is_quiet &= p.is_still;
	}
	return p;
}

/* While the other site serves a volume, newer data may arrive between the two requests, and end a refusal. */
void preview_check(const struct preview *p, const struct order *o, const struct outcome outcomes[])
{
	if (!p->is_quiet || p->disturbances != net.disturbances || (p->is_refused && !p->is_still))
		return;
	for (size_t i = 0; i < o->count; i++) {
		const struct outcome *shown = &p->rows[i], *got = &outcomes[i];
		const char *label = o->volumes[i]->label;
		if (got->is_refused != p->is_refused)
			breach("preview", "%s is %s after a dry run that said otherwise: %s", label,
			       got->is_refused ? "refused" : "moved", got->is_refused ? net.refusal : "");
		if (!got->wall_ns)
			continue;
		if (p->is_still ? got->wall_ns != shown->wall_ns
				: got->wall_ns + NS_PER_MS < shown->wall_ns && !(net.met & WRONG_CLOCK))
			breach("preview", "%s gets data that is %+.3f s from that of the dry run", label,
			       (double)(int64_t)(got->wall_ns - shown->wall_ns) / NS_PER_S);
		if (shown->has_lost_nothing != got->has_lost_nothing)
			breach("preview",
			       "the dry run and the promotion of %s differ in whether it loses writes",
			       label);
	}
}
