/* sites_moves.c: promotions and demotions, by bare requests, and what their answers promise. */
#include "sim/sites/sites_private.h"

#include <stdio.h>

constexpr size_t MEMBERS_SIZE = 200;

/* The one request for all volumes of an order. */
struct recovery {
	struct answer answer;
	struct rt_group answered;
};

/* One volume's part of an order. The parts run side by side, as a group's promotions must. */
struct part {
	struct copy *copy;
	struct promotion how;
	bool clients_return;
	struct outcome outcome;
	struct claim claim;	   /* of a promotion that has opened a standby */
	struct recovery *recovery; /* nullptr: it has a request of its own */
	struct rt_group *parts;
};

/* Of a promotion's body. */
static const char *members_format(const struct promotion *how, char text[static MEMBERS_SIZE])
{
	int len = snprintf(text, MEMBERS_SIZE, "'accept_loss':%s,'alone':%s",
			   how->accepts_loss ? "true" : "false", how->is_alone ? "true" : "false");
	if (how->at_wall_ns)
		len += snprintf(text + len, MEMBERS_SIZE - (size_t)len, ",'at':'%s'",
				js_time_format(how->at_wall_ns, (char[JS_TIME_MAX]){}));
	if (how->oldest_wall_ns)
		snprintf(text + len, MEMBERS_SIZE - (size_t)len, ",'accept_loss_after':'%s'",
			 js_time_format(how->oldest_wall_ns, (char[JS_TIME_MAX]){}));
	return text;
}

/* Of the body of POST /v1/recoveries. `how` is nullptr for a demotion. */
static const char *verb_format(const struct promotion *how, char text[static 2 * MEMBERS_SIZE])
{
	if (!how)
		return "'verb':'demote'";
	snprintf(text, 2 * MEMBERS_SIZE, "'verb':'promote',%s", members_format(how, (char[MEMBERS_SIZE]){}));
	return text;
}

static size_t parts_run(const struct order *o, struct site *site, void (*fn)(void *part), struct part model,
			bool is_promotion, struct part parts[VOLUMES_MAX])
{
	const struct promotion *how = is_promotion ? &model.how : nullptr;
	char verb[2 * MEMBERS_SIZE];
	struct recovery recovery = {};
	struct preview preview = {};
	struct rt_group running;
	if (o->route != ONE_BY_ONE && world_chance(3)) {
		preview = preview_take(o, site, verb_format(how, verb), how);
		/* As a person does who answers the command's question. */
		if (model.how.accepts_loss && world_chance(2))
			model.how.oldest_wall_ns = preview.oldest_wall_ns;
	}
	group_init(&running);
	group_init(&recovery.answered);
	group_add(&recovery.answered, 1);
	for (size_t i = 0; i < o->count; i++) {
		parts[i] = model;
		parts[i].copy = copy_at(o->volumes[i], site);
		parts[i].recovery = o->route == ONE_BY_ONE ? nullptr : &recovery;
		parts[i].parts = &running;
		group_add(&running, 1);
		fiber_spawn_big(rt_current(), "part", fn, &parts[i]);
		fiber_sleep(o->route != ONE_BY_ONE
				    ? NS_PER_MS
				    : world_chance(world_chance(8) ? NS_PER_S / 20 : 5 * NS_PER_S));
	}
	if (o->route != ONE_BY_ONE && !recovery_ask(o, site, &recovery.answer, verb_format(how, verb)))
		recovery.answer.is_in_doubt |=
			!strstr(document_text(recovery.answer.json, "message"), "nothing was ");
	group_done(&recovery.answered);
	group_wait(&running);
	answer_clear(&recovery.answer);
	struct outcome outcomes[VOLUMES_MAX] = {};
	size_t done_count = 0;
	for (size_t i = 0; i < o->count; i++) {
		outcomes[i] = parts[i].outcome;
		done_count += !outcomes[i].is_refused;
	}
	if (!model.clients_return)
		preview_check(&preview, o, outcomes);
	return done_count;
}

/* Gives the part's job, or the refusal. */
static bool part_ask(const struct part *p, struct answer *a, const char *verb, const char *members)
{
	const struct copy *c = p->copy;
	if (!p->recovery)
		return ask(c->site, a, "POST /v1/volumes/%s/%s {%s}", c->volume->id, verb, members);
	group_wait(&p->recovery->answered);
	*a = p->recovery->answer;
	a->json = js_copy(a->status < 300 ? js_get(recovery_row(a, c->volume), "job") : a->json);
	if (a->status < 300 && !js_is_object(a->json))
		breach("selected", "a recovery neither begins nor refuses %s", c->volume->label);
	return a->status < 300;
}

static void outcome_note(struct part *p, bool is_done, const struct answer *a)
{
	p->outcome = (struct outcome){!is_done, js_true(js_get(js_get(a->json, "result"), "nothing_lost"))};
	if (!is_done)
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
	const bool is_done = part_ask(p, &a, "demote", "") && job_follow(c->site, c->volume, &a);
	outcome_note(p, is_done, &a);
	if (is_done) {
		c->service = CLOSED;
		c->may_be_replaced = false;
		if (!js_true(js_get(js_get(a.json, "result"), "is_handed_over")))
			c->let_go_until_ns = 0;
	} else if (!a.is_in_doubt) {
		c->service = before;
		c->let_go_until_ns = let_go_until_ns;
	}
	c->is_detached = false;
	if (is_done)
		client_visit(c, true);
	group_done(p->parts);
}

size_t volumes_demote(const struct order *o, struct site *site, bool clients_return)
{
	struct part parts[VOLUMES_MAX] = {};
	for (size_t i = 0; i < o->count; i++)
		client_detach(copy_at(o->volumes[i], site));
	return parts_run(o, site, demote_main, (struct part){.clients_return = clients_return}, false, parts);
}

/* ---- promotion ---- */

/* F2: what a promotion brings without loss is all that a site had when it let the volume go. */
static bool is_lossless(const struct copy *c, uint32_t own_state, uint32_t own_in_doubt, uint64_t begun_ns)
{
	const struct copy *other = copy_other(c);
	if (c->let_go_until_ns > begun_ns && (c->entered == own_state || c->entered == own_in_doubt))
		return true;
	if (other->untold.until_ns > begun_ns && c->entered == other->untold.state)
		return true;
	/* If both promote at once, the other may have gone on from there. */
	return other->let_go_until_ns > begun_ns &&
	       (c->entered == other->state || c->entered == other->in_doubt ||
		(other->left.ns > begun_ns &&
		 (c->entered == other->left.state || c->entered == other->left.in_doubt ||
		  c->entered == other->entered)));
}

static void report_check(struct part *p, const struct js *job, uint64_t begun_ns, bool has_all)
{
	const struct js *result = js_get(job, "result");
	struct copy *c = p->copy;
	struct volume *v = c->volume;
	p->claim = (struct claim){"promotion", v, c->entered};
	if (!js_time(js_get(result, "point"), &p->claim.wall_ns) &&
	    !js_time(js_get(result, "backup_created"), &p->claim.wall_ns))
		breach("undated", "the promotion of %s does not say of when its data is", v->label);
	p->outcome.wall_ns = p->claim.wall_ns;
	if (p->claim.wall_ns + NS_PER_MS < p->how.oldest_wall_ns && !p->outcome.has_lost_nothing && !has_all)
		breach("loss", "the promotion of %s gives data that is %.3f s older than was accepted",
		       v->label, (double)(p->how.oldest_wall_ns - p->claim.wall_ns) / NS_PER_S);
	instant_check(&p->claim);
	later_check(&p->claim, p->how.at_wall_ns);
	lag_check(&p->claim, document_u64(result, "lag_s"), begun_ns);
}

/* A second operator's request for the same standby. */
struct rival {
	const struct copy *copy;
	struct promotion how;
	struct answer answer;
	uint64_t sent_ns;
	struct rt_group running;
};

static void rival_main(void *rival)
{
	struct rival *r = rival;
	fiber_sleep(world_chance(world_chance(2) ? NS_PER_S / 10 : NS_PER_S));
	r->sent_ns = now_ns();
	ask(r->copy->site, &r->answer, "POST /v1/volumes/%s/promote {%s}", r->copy->volume->id,
	    members_format(&r->how, (char[MEMBERS_SIZE]){}));
	group_done(&r->running);
}

/* Leaves in p->how what the two requests allow together. One that was accepted after the other's answer has replaced that. */
static bool rivals_promote(struct part *p, struct answer *a)
{
	const struct copy *c = p->copy;
	struct rival r = {c,
			  {true, !world_chance(8),
			   true_wall_ns(now_ns() - world_chance(u64_min(now_ns(), 60 * NS_PER_S))) /
				   NS_PER_MS * NS_PER_MS}};
	net.met |= SECOND_OPERATOR | FORCED;
	net.disturbances++;
	group_init(&r.running);
	group_add(&r.running, 1);
	fiber_spawn_big(rt_current(), "rival", rival_main, &r);
	const bool has_first = part_ask(p, a, "promote", members_format(&p->how, (char[MEMBERS_SIZE]){}));
	const uint64_t answered_ns = now_ns();
	group_wait(&r.running);
	const bool has_second = r.answer.status < 300, may_have_first = has_first || a->is_in_doubt;
	bool is_done = has_first && job_follow(c->site, c->volume, a);
	if (has_second || r.answer.is_in_doubt) {
		const bool replaces = !may_have_first || (has_second && r.sent_ns > answered_ns);
		p->how = (struct promotion){true, p->how.is_alone || r.how.is_alone,
					    replaces		? r.how.at_wall_ns
					    : p->how.at_wall_ns ? u64_max(p->how.at_wall_ns, r.how.at_wall_ns)
								: 0};
		a->is_in_doubt |= !is_done;
	}
	if (has_second && job_follow(c->site, c->volume, &r.answer)) {
		answer_clear(a);
		*a = r.answer;
		return true;
	}
	answer_clear(&r.answer);
	return is_done;
}

static void promote_main(void *part)
{
	struct part *p = part;
	struct copy *c = p->copy, *other = copy_other(c);
	struct volume *v = c->volume;
	const enum service before = c->service;
	const uint32_t own_state = c->state, own_in_doubt = c->in_doubt;
	const uint64_t begun_ns = now_ns(), changing_since_ns = c->changing_since_ns;
	ANSWER a = {};
	if (before != OPEN) {
		c->service = UNSURE;
		c->changing_since_ns = u64_or(changing_since_ns, begun_ns);
		c->entered = NO_STATE;
	}
	net.met |= p->how.accepts_loss ? FORCED : 0;
	c->backed_up_ns = other->backed_up_ns = 0;
	const bool is_done =
		p->how.has_rival && before == CLOSED
			? rivals_promote(p, &a)
			: part_ask(p, &a, "promote", members_format(&p->how, (char[MEMBERS_SIZE]){})) &&
				  job_follow(c->site, v, &a);
	outcome_note(p, is_done, &a);
	other->backed_up_ns = 0;
	other->may_be_replaced |= other->service != CLOSED && (is_done || a.is_in_doubt);
	net.also.may_be_lost |=
		other->may_be_replaced && other->site == net.also.site && begun_ns < net.also.told_ns;
	if (!is_done && !a.is_in_doubt && c->entered == NO_STATE) {
		c->service = before;
		c->changing_since_ns = changing_since_ns;
	}
	/* Its job may still end, and then no answer says what it has brought. */
	if (!is_done && a.is_in_doubt && p->how.accepts_loss && c->let_go_until_ns > begun_ns)
		model_release(own_state);
	if (is_done && before != OPEN) {
		const struct js *result = js_get(a.json, "result");
		const bool has_lost_nothing = p->outcome.has_lost_nothing;
		for (const uint64_t since_ns = now_ns(); c->entered == NO_STATE && !client_visit(c, false);)
			if (!patience_lasts(since_ns))
				breach("done", "%s is promoted at site %s, but not served", v->label,
				       c->site->name);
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
			report_check(p, a.json, begun_ns, is_lossless(c, own_state, own_in_doubt, begun_ns));
		if (p->how.accepts_loss && !has_lost_nothing && c->let_go_until_ns > begun_ns)
			model_release(own_state);
		if (js_text(js_get(result, "not_announced")) && c->let_go_until_ns > begun_ns) {
			c->untold.state = own_state;
			c->untold.until_ns = u64_max(now_ns(), net.faults_end_ns) + 30 * NS_PER_S;
		}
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
	struct part parts[VOLUMES_MAX] = {};
	struct claim claims[VOLUMES_MAX];
	size_t count = 0;
	const size_t done_count = parts_run(o, site, promote_main, (struct part){.how = how}, true, parts);
	for (size_t i = 0; i < o->count; i++)
		if (parts[i].claim.volume && !parts[i].how.is_alone)
			claims[count++] = parts[i].claim;
	one_instant_check(claims, count);
	return done_count;
}

/* ---- orders ---- */

void order_move(struct order *o)
{
	volumes_demote(o, o->site, world_chance(2));
	fiber_sleep(world_chance(world_chance(4) ? NS_PER_S : 30 * NS_PER_S));
	volumes_promote(o, world_chance(6) ? o->site->other : o->site,
			(struct promotion){.has_rival = (net.allowed & SECOND_OPERATOR) && world_chance(2)});
}

void order_promote(struct order *o)
{
	struct promotion how = {.accepts_loss = (net.allowed & FORCED) && world_chance(4),
				.is_alone = !world_chance(8)};
	if (!world_chance(3))
		how.at_wall_ns = time_draw(o->site, o->volumes[0]);
	how.has_rival = (net.allowed & SECOND_OPERATOR) && world_chance(4);
	volumes_promote(o, o->site, how);
}

void order_demote(struct order *o)
{
	volumes_demote(o, o->site, !world_chance(3));
}
