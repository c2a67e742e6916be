/*
 * sites_recovery.c: what must hold once the faults are over.
 *
 * The operator brings all volumes to one site, with the manual's commands. The other must then follow, the target must have recent data, a planned
 * move must work, and no write may be missing.
 */
#include "sim/sites/sites_private.h"

#include <stdio.h>

constexpr uint64_t FRESH_NS = 45 * NS_PER_S; /* the longest interval of points, and time to send one */
constexpr uint64_t FOLLOWED_NS =
	FRESH_NS + 10 * NS_PER_S; /* a standby, busy or idle, may look 15 s after the point was sent */

static struct order all_volumes()
{
	struct order o = {};
	volumes_for_each (v)
		if (v->exists)
			o.volumes[o.count++] = v;
	return o;
}

/* ---- recent data ---- */

static bool is_replaced(const struct copy *c)
{
	ANSWER a = {};
	ask(c->site, &a, "GET /v1/volumes/%s?home=true", c->volume->id);
	const struct js *take_over = js_get(a.json, "take_over");
	return !js_is_null(take_over) && !js_true(js_get(take_over, "is_this_cluster"));
}

/* The site that alone serves the volume and has not been replaced, or nullptr. */
static struct copy *active_copy(struct volume *v)
{
	struct copy *c = &v->copies[v->copies[0].service != OPEN];
	return c->service == OPEN && copy_other(c)->service == CLOSED && !c->may_be_replaced &&
			       !is_replaced(c)
		       ? c
		       : nullptr;
}

/* Restores until it gets what the volume had shortly before. False, with the last obstacle in `why`, if that takes too long. */
static bool fresh_await(struct volume *v, char why[static 300])
{
	for (const uint64_t since_ns = now_ns(); now_ns() < since_ns + 300 * NS_PER_S;
	     fiber_sleep(30 * NS_PER_S)) {
		const uint64_t asked_ns = now_ns();
		struct claim claim;
		if (!restore_try(&net.sites[world_chance(2)], v, 0, &claim, why))
			continue;
		const uint64_t until_ns = model_held_until_ns(v, claim.state);
		if (until_ns >= asked_ns - u64_min(asked_ns, FRESH_NS))
			return true;
		snprintf(why, 300, "it is write %u, which was replaced %.0f s before", claim.state,
			 (double)(asked_ns - until_ns) / NS_PER_S);
	}
	return false;
}

/* Of two sites that serve a volume, one learns within a minute that it was replaced, and then admits no new writer. */
static void replaced_check(struct volume *v)
{
	const uint64_t since_ns = now_ns();
	if (!v->exists || v->copies[0].service != OPEN || v->copies[1].service != OPEN)
		return;
	/* The promotion may only reach the target once a fault is over. */
	const uint64_t promoted_ns = u64_max(v->copies[0].opened_ns, v->copies[1].opened_ns);
	const uint64_t due_ns = u64_max(promoted_ns + 65 * NS_PER_S, net.faults_end_ns + 130 * NS_PER_S);
	/* A node that was cut off from the metastore shows what it knew before, until it has connected again. */
	fiber_sleep(u64_max(net.faults_end_ns + 10 * NS_PER_S, since_ns) - since_ns);
	do {
		for (const struct copy *c = v->copies; c < v->copies + 2; c++) {
			if (!is_replaced(c))
				continue;
			if (stranger_is_admitted(c))
				breach("admits",
				       "site %s knows that %s was taken over, and admits a new writer",
				       c->site->name, v->label);
			return;
		}
		fiber_sleep(5 * NS_PER_S);
	} while (now_ns() < u64_max(due_ns, since_ns) + 5 * NS_PER_S);
	breach("replaced", "both sites serve %s, and neither says that it was taken over", v->label);
}

/* A volume that nobody writes has the window and the lag of a busy one, and its next write arrives as soon. */
static void stillness_check(struct volume *v, const struct copy *active)
{
	const struct site *passive = active->site->other;
	char why[300];
	struct claim claim;
	uint64_t lag_s, point_ns;
	ANSWER a = {};
	v->is_still = true;
	fiber_sleep(2 * FRESH_NS + world_chance(2 * FRESH_NS));
	const uint64_t at_ns = (now_ns() - FRESH_NS) / NS_PER_MS * NS_PER_MS;
	const bool follows = ask(passive, &a, "GET /v1/volumes/%s", v->id) &&
			     document_is(js_get(a.json, "restore"), "state", "following");
	if (follows && js_u64(js_get(js_get(js_get(a.json, "restore"), "standby"), "lag_s"), &lag_s) &&
	    lag_s * NS_PER_S > FOLLOWED_NS)
		breach("lag", "the standby of %s, which is idle, shows a lag of %llu s", v->label,
		       (unsigned long long)lag_s);
	if (!restore_try(&net.sites[world_chance(2)], v, true_wall_ns(at_ns), &claim, why))
		breach("window", "%s, which is idle, cannot be restored to a recent time: %s", v->label, why);
	v->is_still = false;
	fiber_sleep(FOLLOWED_NS + 10 * NS_PER_S);
	const uint64_t asked_ns = now_ns();
	if (follows && ask(passive, &a, "GET /v1/volumes/%s?home=true", v->id) &&
	    js_time(js_get(js_get(js_get(a.json, "restore"), "standby"), "point"), &point_ns) &&
	    point_ns < true_wall_ns(asked_ns - FOLLOWED_NS))
		breach("fresh",
		       "the standby of %s, which is written again, stays at a point of %.0f s before",
		       v->label, (double)(true_wall_ns(asked_ns) - point_ns) / NS_PER_S);
}

void drill()
{
	struct volume *v = &net.volumes[world_chance(net.volume_count)];
	char why[300];
	ANSWER a = {};
	faults_await();
	orders_await();
	replaced_check(v);
	/* A group's run needs all of its members. */
	volumes_for_each (other)
		if (other->exists && !active_copy(other))
			return;
	if (!v->exists || v->is_damaged)
		return;
	const struct copy *active = active_copy(v);
	for (const uint64_t since_ns = now_ns();
	     active && (!ask(active->site, &a, "GET /v1/schedules/solo") ||
			!ask(active->site, &a, "GET /v1/schedules/group"));)
		if (!patience_lasts(since_ns))
			breach("schedules", "the site that has taken %s over lacks its schedules", v->label);
	story_tell("drill of %s", v->label);
	v->is_idle = false;
	fiber_sleep(FRESH_NS + 10 * NS_PER_S);
	if (!fresh_await(v, why))
		breach("fresh", "the latest data of %s stays old or refused: %s", v->label, why);
	restore_all(0);
	const char *role = v->grouped_ns != NEVER || v->was_regrouped ? ", a member of a group," : "";
	/* With right clocks, a time means what it says. The first may fall between the two backups with which a chain begins. */
	for (int attempt = 0; clocks_are_right(); attempt++) {
		const uint64_t at_ns = now_ns() / NS_PER_MS * NS_PER_MS;
		struct claim claim;
		fiber_sleep(FRESH_NS);
		if (restore_try(&net.sites[world_chance(2)], v, true_wall_ns(at_ns), &claim, why)) {
			const uint64_t until_ns = model_held_until_ns(v, claim.state);
			if (until_ns < at_ns - FRESH_NS)
				breach("window",
				       "a restore of %s%s to %.3f s gives write %u, replaced at %.3f s",
				       v->label, role, (double)at_ns / NS_PER_S, claim.state,
				       (double)until_ns / NS_PER_S);
			else if (active && !(net.met & WRONG_CLOCK) && world_chance(2))
				stillness_check(v, active);
			return;
		}
		/* A wrong clock may have had that time too. */
		if (net.met & WRONG_CLOCK)
			return;
		/* A group has no time at which a member's points are damaged. */
		volumes_for_each (other)
			if (*role && other->is_damaged && strstr(why, "of the group"))
				return;
		if (attempt)
			breach("window", "%s%s cannot be restored to a quiet time: %s", v->label, role, why);
	}
}

/* ---- full pools ---- */

/* The time of the last whole state that the standby has, or 0. */
static uint64_t held_wall_ns(const struct copy *c)
{
	ANSWER a = {};
	uint64_t wall_ns = 0;
	ask(c->site, &a, "GET /v1/volumes/%s?home=true", c->volume->id);
	const struct js *standby = js_get(js_get(a.json, "restore"), "standby");
	(void)(js_time(js_get(standby, "point"), &wall_ns) ||
	       js_time(js_get(standby, "backup_created"), &wall_ns));
	return wall_ns;
}

static void full_site_use(struct site *site)
{
	struct order standbys = {.route = world_chance(2) ? BY_IDS : ONE_BY_ONE}, served = {};
	fiber_sleep(world_chance(70 * NS_PER_S));
	volumes_for_each (v) {
		const struct copy *c = copy_at(v, site);
		if (v->exists && c->service == OPEN)
			served.volumes[served.count++] = v;
		else if (v->exists && c->service == CLOSED && !v->is_damaged && held_wall_ns(c))
			standbys.volumes[standbys.count++] = v;
	}
	if (world_chance(2))
		volumes_demote(&served, site, false);
	if (standbys.count)
		volumes_promote(&standbys, site, (struct promotion){.accepts_loss = true});
	/* A group may have no state in common, and only a person's choice gives up a hand-over. */
	for (size_t i = 0; i < standbys.count; i++) {
		const struct order one = {.volumes = {standbys.volumes[i]}, .count = 1};
		const struct copy *c = copy_at(*one.volumes, site);
		struct promotion how = {.accepts_loss = true, .is_alone = true};
		if (c->service == OPEN || volumes_promote(&one, site, how))
			continue;
		/* The job that takes the failed one's place shows it once it has started. */
		for (const uint64_t since_ns = now_ns(); !(how.at_wall_ns = held_wall_ns(c));)
			if (!patience_lasts(since_ns))
				breach("full", "the standby of %s does not say what it has",
				       c->volume->label);
		if (copy_other(c)->let_go_until_ns < now_ns() || !volumes_promote(&one, site, how))
			breach("full", "%s cannot be promoted while its pools are full: %s", c->volume->label,
			       net.refusal);
	}
}

void full_site_check()
{
	faults_await();
	orders_await();
	pools_keep_full(&net.sites[world_chance(2)], full_site_use);
}

/* ---- one active site ---- */

/* As the API shows it. */
static enum { ABSENT, STANDBY, SERVED } role_of(const struct copy *c)
{
	ANSWER a = {};
	if (!ask(c->site, &a, "GET /v1/volumes/%s?home=true", c->volume->id))
		return ABSENT;
	return js_is_null(js_get(a.json, "restore")) ? SERVED : STANDBY;
}

/* Finds out what has become of an order without a clear answer. A promotion that still waits for a person gets what it needs. */
static void doubt_end(struct copy *c)
{
	if (c->service != UNSURE)
		return;
	fiber_sleep(5 * NS_PER_S);
	if (copy_follows(c)) {
		c->service = CLOSED;
		c->changing_since_ns = 0;
	} else if (role_of(c) == SERVED && client_visit(c, false)) {
		c->service = OPEN;
		c->opened_ns = now_ns();
	} else {
		volumes_promote(&(struct order){.volumes = {c->volume}, .count = 1}, c->site,
				(struct promotion){.accepts_loss = true, .is_alone = true});
	}
}

/* A restored metastore may lack a standby's job. This is what the standby's hint says to do then. */
static void standby_resume(const struct copy *c)
{
	ANSWER volume = {};
	ANSWER a = {};
	if (ask(c->site, &volume, "GET /v1/volumes/%s?home=true", c->volume->id) &&
	    document_is(js_get(volume.json, "restore"), "state", "stopped"))
		ask(c->site, &a, "POST /v1/backups/%s/restore {'name':'%s','standby':true,'keep_id':true}",
		    c->volume->id, document_text(volume.json, "name"));
}

static bool has_settled(struct volume *v, const struct site *site)
{
	return active_copy(v) == copy_at(v, site) && role_of(copy_at(v, site)) == SERVED;
}

/* Each round takes more upon itself: first a loss, then a group's members of different instants. */
static void volumes_gather(struct site *site)
{
	const uint64_t since_ns = now_ns();
	for (uint32_t round = 0;; round++) {
		struct order leaving = {}, coming = {};
		const struct volume *unsettled = nullptr;
		volumes_for_each (v) {
			for (struct copy *c = v->copies; v->exists && c < v->copies + 2; c++) {
				if (net.met & RESTORED_METASTORE)
					standby_resume(c);
				doubt_end(c);
				if (c->may_be_replaced && c->service == OPEN &&
				    copy_other(c)->service == CLOSED)
					copy_back_up(c);
			}
			if (!v->exists || has_settled(v, site))
				continue;
			struct copy *here = copy_at(v, site), *there = copy_other(here);
			unsettled = v;
			/* What it lacks may only be at the other site. */
			if (v->is_damaged && round > 2 && there->service == CLOSED)
				volumes_promote(&(struct order){.volumes = {v}, .count = 1}, there->site,
						(struct promotion){.accepts_loss = true, .is_alone = true});
			if (v->is_damaged && role_of(there) == SERVED) {
				ANSWER a = {};
				job_ask(there->site, v, &a, "POST /v1/backup-verifications {'backup':'%s'}",
					v->id);
			}
			if (role_of(here) == ABSENT)
				continue;
			if (there->service != CLOSED)
				leaving.volumes[leaving.count++] = v;
			coming.volumes[coming.count++] = v;
		}
		if (!unsettled)
			return;
		if (!patience_lasts(since_ns))
			breach(role_of(&unsettled->copies[site - net.sites]) == ABSENT ? "follows"
										       : "settles",
			       "%s cannot be brought to site %s: %s", unsettled->label, site->name,
			       net.refusal);
		volumes_demote(&leaving, site->other, false);
		volumes_promote(&coming, site,
				(struct promotion){.accepts_loss = round > 0, .is_alone = round > 1});
		fiber_sleep(round * 5 * NS_PER_S);
	}
}

/* ---- the passive site ---- */

/* The check that fails, with the difference in `why`, or nullptr. */
static const char *difference_find(const struct site *active, char why[static 400])
{
	static const char *const of_schedule[] = {"cron",      "selector", "is_group",
						  "keep_last", "every_s",  "is_paused"};
	static const char *const names[] = {"also", "group", "solo"};
	ANSWER here = {};
	ANSWER there = {};
	const char *check = nullptr, *member = nullptr, *subject = nullptr;
	volumes_for_each (v) {
		if (!v->exists || check)
			continue;
		ask(active, &here, "GET /v1/volumes/%s?home=true", v->id);
		ask(active->other, &there, "GET /v1/volumes/%s?home=true", v->id);
		subject = v->label;
		if (!document_is(js_get(there.json, "restore"), "state", "following"))
			check = "follows", member = "restore";
		else if (!js_equal(js_get(here.json, "name"), js_get(there.json, "name")))
			check = "names", member = "name";
		else if (!js_equal(js_get(here.json, "labels"), js_get(there.json, "labels")))
			check = member = "labels";
	}
	for (size_t s = 0; s < ARRAY_COUNT(names) && !check; s++) {
		subject = names[s];
		const bool is_here = ask(active, &here, "GET /v1/schedules/%s", subject);
		const bool is_there = ask(active->other, &there, "GET /v1/schedules/%s", subject);
		if (!is_here && (!is_there || (!s && net.also.may_be_lost && net.also.site != active)))
			continue;
		/* A schedule that was lost with the metastore is not deleted at the other site. */
		if (!s && !is_here && net.also.site == active && !net.also.was_deleted &&
		    net.met & RESTORED_METASTORE)
			continue;
		/* A deletion does not reach a site that has taken over without knowing of it: there the schedule is at work. */
		if (!s && !is_there && net.also.was_deleted && net.also.site != active &&
		    net.met & (FORCED | RESTORED_METASTORE))
			continue;
		for (size_t i = 0; i < ARRAY_COUNT(of_schedule) && !check; i++)
			if (!js_equal(js_get(here.json, of_schedule[i]), js_get(there.json, of_schedule[i])))
				check = "schedules", member = of_schedule[i];
	}
	if (!check)
		return nullptr;
	struct js *both = js_array();
	js_push_also(both, js_get(here.json, member) ?: js_null());
	js_push_also(both, js_get(there.json, member) ?: js_null());
	char *text = js_print(both, false);
	snprintf(why, 400, "\"%s\" of %s at the active and the passive site: %s", member, subject, text);
	free(text);
	js_free(both);
	return check;
}

static void passive_check(const struct site *active)
{
	char why[400];
	const uint64_t since_ns = now_ns();
	for (const char *check; (check = difference_find(active, why)); fiber_sleep(15 * NS_PER_S))
		if (now_ns() >= since_ns + 300 * NS_PER_S)
			breach(check, "%s", why);
}

/* ---- no write is missing ---- */

static void copy_search(struct copy *c)
{
	ANSWER a = {};
	if (c->service == OPEN)
		model_release(c->state);
	if (!ask(c->site, &a, "GET /v1/volumes/%s/snapshots?all=true", c->volume->id))
		return;
	const struct js *snapshots = js_get(a.json, "snapshots");
	for (size_t i = 0; i < js_length(snapshots); i++)
		if (strncmp(document_text(js_at(snapshots, i), "name"), "diverged-", strlen("diverged-")) ==
		    0)
			model_release(
				export_state(c->site, c->volume, document_text(js_at(snapshots, i), "id")));
}

void end_check()
{
	struct site *site = &net.sites[world_chance(2)];
	ANSWER a = {};
	faults_await();
	orders_await();
	if (world_chance(4))
		clocks_correct();
	replaced_check(&net.volumes[world_chance(net.volume_count)]);
	story_tell("the faults are over, and site %s is to have all volumes", site->name);
	volumes_gather(site);
	/* What the manual says to do about damage. */
	volumes_for_each (v)
		if (v->exists && v->is_damaged) {
			job_ask(site, v, &a, "POST /v1/backup-verifications {'backup':'%s'}", v->id);
			copy_back_up(copy_at(v, site));
		}
	struct order last = all_volumes();
	last.site = site;
	if (world_chance(2))
		order_rename(&last);
	order_label(&last);
	if (!world_chance(4))
		order_schedule(&last);
	drill();
	passive_check(site);
	volumes_for_each (v)
		if (v->exists && !copy_back_up(copy_at(v, site)))
			breach("backup", "the active site cannot back %s up", v->label);
	restore_all(0);

	story_tell("the last move");
	struct order all = all_volumes();
	all.route = (enum route)world_chance(AS_ALL + 1);
	if (volumes_demote(&all, site, false) < all.count ||
	    volumes_promote(&all, site->other, (struct promotion){}) < all.count)
		breach("move", "a planned move between healthy sites is refused: %s", net.refusal);
	volumes_for_each (v) {
		for (const uint64_t since_ns = now_ns(); v->exists && !copy_follows(copy_at(v, site));)
			if (!patience_lasts(since_ns))
				breach("follows", "%s does not follow after a planned move", v->label);
		if (!v->exists)
			continue;
		client_detach(copy_at(v, site->other));
		copy_search(&v->copies[0]);
		copy_search(&v->copies[1]);
		kept_check(v);
	}
}
