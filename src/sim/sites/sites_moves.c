/* sites_moves.c: promotions and demotions, one bare request for each volume, and what their answers promise. */
#include "sim/sites/sites_private.h"

#include <stdio.h>

/* One volume's part of an order. The parts run side by side, as a group's promotions must. */
struct part {
	struct copy *copy;
	struct promotion how;
	bool clients_return, is_done;
	struct claim claim; /* of a promotion that has opened a standby */
	struct rt_group *parts;
};

static size_t parts_run(const struct order *o, struct site *site, void (*fn)(void *part), struct part model,
			struct part parts[VOLUMES_MAX])
{
	struct rt_group running;
	size_t done_count = 0;
	group_init(&running);
	for (size_t i = 0; i < o->count; i++) {
		parts[i] = model;
		parts[i].copy = copy_at(o->volumes[i], site);
		parts[i].parts = &running;
		group_add(&running, 1);
		fiber_spawn_big(rt_current(), "part", fn, &parts[i]);
		fiber_sleep(world_chance(world_chance(8) ? NS_PER_S / 20 : 5 * NS_PER_S));
	}
	group_wait(&running);
	for (size_t i = 0; i < o->count; i++)
		done_count += parts[i].is_done;
	return done_count;
}

static void refusal_note(const struct part *p, const struct answer *a)
{
	if (!p->is_done)
		snprintf(net.refusal, sizeof(net.refusal), "%s", document_text(a->json, "message"));
}

/* ---- demotion ---- */

/* One write, at about the time of the demotion's backup. */
static void client_return(void *part)
{
	const struct part *p = part;
	fiber_sleep(world_chance(NS_PER_S / 2));
	client_visit(p->copy, true);
	group_done(p->parts);
}

static void demote_main(void *part)
{
	struct part *p = part;
	struct copy *c = p->copy;
	const enum service before = c->service;
	const uint64_t let_go_until_ns = c->let_go_until_ns;
	ANSWER a = {};
	if (before != CLOSED) {
		c->service = UNSURE;
		c->let_go_until_ns = NEVER;
		c->backed_up_ns = 0;
	}
	if (p->clients_return) {
		group_add(p->parts, 1);
		fiber_spawn_big(rt_current(), "client", client_return, p);
	}
	p->is_done = job_ask(c->site, c->volume, &a, "POST /v1/volumes/%s/demote", c->volume->id);
	refusal_note(p, &a);
	if (p->is_done) {
		c->service = CLOSED;
		c->may_be_replaced = false;
		if (!js_true(js_get(js_get(a.json, "result"), "is_handed_over")))
			c->let_go_until_ns = 0;
	} else if (!a.is_in_doubt) {
		c->service = before;
		c->let_go_until_ns = let_go_until_ns;
	}
	c->is_detached = false;
	if (p->is_done)
		client_visit(c, true);
	group_done(p->parts);
}

size_t volumes_demote(const struct order *o, struct site *site, bool clients_return)
{
	struct part parts[VOLUMES_MAX];
	for (size_t i = 0; i < o->count; i++)
		client_detach(copy_at(o->volumes[i], site));
	return parts_run(o, site, demote_main, (struct part){.clients_return = clients_return}, parts);
}

/* ---- promotion ---- */

/* F2: what a promotion brings without loss is all that a site had when it let the volume go. */
static bool is_lossless(const struct copy *c, uint32_t own_state, uint32_t own_in_doubt, uint64_t begun_ns)
{
	const struct copy *other = copy_other(c);
	if (c->let_go_until_ns > begun_ns && (c->entered == own_state || c->entered == own_in_doubt))
		return true;
	/* If both promote at once, the other may have gone on from there. */
	return other->let_go_until_ns > begun_ns &&
	       (c->entered == other->state || c->entered == other->in_doubt ||
		(c->entered == other->entered && other->service != CLOSED));
}

static void report_check(struct part *p, const struct js *job, uint64_t begun_ns)
{
	const struct js *result = js_get(job, "result");
	struct copy *c = p->copy;
	struct volume *v = c->volume;
	p->claim = (struct claim){"promotion", v, c->entered};
	if (!js_time(js_get(result, "point"), &p->claim.wall_ns) &&
	    !js_time(js_get(result, "backup_created"), &p->claim.wall_ns)) {
		breach("undated", "the promotion of %s does not say of when its data is", v->label);
		return;
	}
	instant_check(&p->claim);
	later_check(&p->claim, p->how.at_wall_ns);
	lag_check(&p->claim, document_u64(result, "lag_s"), begun_ns);
}

static void promote_main(void *part)
{
	struct part *p = part;
	struct copy *c = p->copy, *other = copy_other(c);
	struct volume *v = c->volume;
	const enum service before = c->service;
	const uint32_t own_state = c->state, own_in_doubt = c->in_doubt;
	const uint64_t begun_ns = now_ns(), changing_since_ns = c->changing_since_ns;
	char at[JS_TIME_MAX + 10] = "";
	ANSWER a = {};
	if (p->how.at_wall_ns)
		snprintf(at, sizeof(at), ",'at':'%s'",
			 js_time_format(p->how.at_wall_ns, (char[JS_TIME_MAX]){}));
	if (before != OPEN) {
		c->service = UNSURE;
		c->changing_since_ns = u64_or(changing_since_ns, begun_ns);
		c->entered = NO_STATE;
	}
	net.met |= p->how.accepts_loss ? FORCED : 0;
	c->backed_up_ns = other->backed_up_ns = 0;
	p->is_done =
		job_ask(c->site, v, &a, "POST /v1/volumes/%s/promote {'accept_loss':%s,'alone':%s%s}", v->id,
			p->how.accepts_loss ? "true" : "false", p->how.is_alone ? "true" : "false", at);
	refusal_note(p, &a);
	other->backed_up_ns = 0;
	other->may_be_replaced |= other->service != CLOSED && (p->is_done || a.is_in_doubt);
	if (!p->is_done && !a.is_in_doubt && c->entered == NO_STATE) {
		c->service = before;
		c->changing_since_ns = changing_since_ns;
	}
	/* Its job may still end, and then no answer says what it has brought. */
	if (!p->is_done && a.is_in_doubt && p->how.accepts_loss && c->let_go_until_ns > begun_ns)
		model_release(own_state);
	if (p->is_done && before != OPEN) {
		const struct js *result = js_get(a.json, "result");
		const bool has_lost_nothing = js_true(js_get(result, "nothing_lost"));
		for (const uint64_t since_ns = now_ns(); c->entered == NO_STATE && !client_visit(c, false);)
			if (!patience_lasts(since_ns)) {
				breach("done", "%s is promoted at site %s, but not served", v->label,
				       c->site->name);
				seed_end();
			}
		net.report->promotions++;
		v->has_backup = true;
		/* Otherwise the answer may be that to an earlier request. */
		if (before == CLOSED && (has_lost_nothing || !p->how.accepts_loss) &&
		    !is_lossless(c, own_state, own_in_doubt, begun_ns))
			breach("loss",
			       "site %s promotes %s with write %u %s, but no site let it go with that",
			       c->site->name, v->label, c->entered,
			       has_lost_nothing ? "and says that nothing was lost"
						: "although no loss was accepted");
		if (before == CLOSED)
			report_check(p, a.json, begun_ns);
		if (p->how.accepts_loss && !has_lost_nothing && c->let_go_until_ns > begun_ns)
			model_release(own_state);
		c->service = OPEN;
		c->opened_ns = now_ns();
		c->let_go_until_ns = u64_min(c->let_go_until_ns, now_ns());
		if (js_is_null(js_get(result, "not_announced")) && other->service == CLOSED)
			other->let_go_until_ns = u64_min(other->let_go_until_ns, now_ns());
		/* The site may not have heard of a change of its group. */
		if (v->was_regrouped)
			v->grouped_ns = NEVER;
	}
	group_done(p->parts);
}

size_t volumes_promote(const struct order *o, struct site *site, struct promotion how)
{
	struct part parts[VOLUMES_MAX];
	struct claim claims[VOLUMES_MAX];
	size_t count = 0;
	const size_t done_count = parts_run(o, site, promote_main, (struct part){.how = how}, parts);
	for (size_t i = 0; i < o->count; i++)
		if (parts[i].claim.volume && !how.is_alone)
			claims[count++] = parts[i].claim;
	one_instant_check(claims, count);
	return done_count;
}

/* ---- orders ---- */

void order_move(struct order *o)
{
	volumes_demote(o, o->site, world_chance(2));
	fiber_sleep(world_chance(world_chance(4) ? NS_PER_S : 30 * NS_PER_S));
	volumes_promote(o, world_chance(6) ? o->site->other : o->site, (struct promotion){});
}

void order_promote(struct order *o)
{
	struct promotion how = {.accepts_loss = (net.allowed & FORCED) && world_chance(4),
				.is_alone = !world_chance(8)};
	if (!world_chance(3))
		how.at_wall_ns = time_draw(o->site, o->volumes[0]);
	volumes_promote(o, o->site, how);
}

void order_demote(struct order *o)
{
	volumes_demote(o, o->site, !world_chance(3));
}
