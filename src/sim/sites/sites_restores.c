/* sites_restores.c: restores into new and existing volumes, the plan for a whole target, and reverts. */
#include "sim/sites/sites_private.h"

#include <stdio.h>

uint64_t time_draw(const struct site *site, const struct volume *v)
{
	ANSWER a = {};
	uint64_t first_ns = true_wall_ns(0), last_ns = true_wall_ns(now_ns());
	if (world_chance(4) && ask(site, &a, "GET /v1/backups?volume=%s", v->id)) {
		const struct js *windows = js_get(a.json, "windows");
		const struct js *window = js_at(windows, world_chance(u64_or(js_length(windows), 1)));
		(void)(js_time(js_get(window, "first"), &first_ns) &&
		       js_time(js_get(window, "last"), &last_ns));
	}
	return (first_ns + world_chance(u64_max(last_ns, first_ns) - first_ns + 1)) / NS_PER_MS * NS_PER_MS;
}

static const char *time_text(uint64_t wall_ns, char text[JS_TIME_MAX])
{
	return wall_ns ? js_time_format(wall_ns, text) : "latest";
}

/* `backed_up_ns` is that of a copy before the request. */
static void restore_check(struct claim *claim, const struct js *job, uint64_t at_wall_ns,
			  uint64_t backed_up_ns)
{
	const struct js *spec = js_get(job, "spec");
	const struct volume *v = claim->volume;
	if (!js_time(js_get(spec, "point"), &claim->wall_ns))
		claim->wall_ns = document_u64(spec, "backup_created_ms") * NS_PER_MS;
	net.report->restores++;
	instant_check(claim);
	later_check(claim, at_wall_ns);
	if (!at_wall_ns && !v->is_damaged && (v->copies[0].backed_up_ns || v->copies[1].backed_up_ns) &&
	    model_held_until_ns(v, claim->state) < backed_up_ns)
		breach("latest",
		       "the latest data of %s is write %u, which is older than its backup of %.3f s",
		       v->label, claim->state, (double)backed_up_ns / NS_PER_S);
}

/* `backup` is "" for the volume's data at that time. */
static bool scratch_restore(const struct site *site, struct volume *v, const char *backup,
			    uint64_t at_wall_ns, struct claim *out, char why[static 300])
{
	const uint64_t backed_up_ns =
		*backup ? 0 : u64_max(v->copies[0].backed_up_ns, v->copies[1].backed_up_ns);
	char id[UUID_TEXT_LEN + 1], job_id[UUID_TEXT_LEN + 1], at[JS_TIME_MAX + 10] = "";
	ANSWER a = {};
	id_draw(id);
	id_draw(job_id);
	if (!*backup)
		snprintf(at, sizeof(at), ",'at':'%s'", time_text(at_wall_ns, (char[JS_TIME_MAX]){}));
	const bool is_done =
		job_ask(site, v, &a,
			"POST /v1/backups/%s%s%s/restore "
			"{'name':'scratch%u','id':'%s','job_id':'%s','replicas':%u,'content_only':true%s}",
			v->id, *backup ? "@" : "", backup, ++net.serial, id, job_id,
			site->machine_count > 1 ? 2 : 1, at);
	snprintf(why, 300, "%s", document_text(a.json, "message"));
	if (is_done) {
		*out = (struct claim){"restore", v, export_state(site, v, id)};
		restore_check(out, a.json, at_wall_ns, backed_up_ns);
	}
	if (is_done || a.is_in_doubt)
		for (const uint64_t since_ns = now_ns();
		     !ask(site, &a, "DELETE /v1/volumes/%s?purge=true", id) && a.status != 404;)
			if (!patience_lasts(since_ns))
				breach("ends", "a restored volume cannot be deleted: %s",
				       document_text(a.json, "message"));
	return is_done;
}

bool restore_try(struct site *site, struct volume *v, uint64_t at_wall_ns, struct claim *out,
		 char why[static 300])
{
	return scratch_restore(site, v, "", at_wall_ns, out, why);
}

void order_restore(struct order *o)
{
	const uint64_t at_wall_ns = world_chance(3) ? time_draw(o->site, o->volumes[0]) : 0;
	struct claim claims[VOLUMES_MAX];
	size_t count = 0;
	/* Points may still arrive for a recent time, so that two requests for it differ. */
	const bool is_past = at_wall_ns && net.faults_end_ns < now_ns() &&
			     at_wall_ns + 10 * NS_PER_S < true_wall_ns(now_ns());
	for (size_t i = 0; i < o->count; i++)
		count += restore_try(o->site, o->volumes[i], at_wall_ns, &claims[count], (char[300]){});
	/* Once a forced promotion has split the group, each site's volumes are as they were at that time. */
	bool is_split = false;
	for (const struct claim *a = claims; a < claims + count; a++)
		for (const struct claim *b = claims; b < claims + count; b++)
			is_split |= model_were_at_two_sites(a, b);
	if (is_past && !is_split)
		one_instant_check(claims, count);
}

/* Lets the client see what an order has made of the copy. */
static void change_end(struct copy *c, uint32_t state_before)
{
	for (const uint64_t since_ns = now_ns(); !client_visit(c, false);)
		if (!patience_lasts(since_ns))
			breach("done", "%s at site %s is not served after it went back", c->volume->label,
			       c->site->name);
	if (c->state != state_before)
		model_release(state_before);
	c->is_detached = false;
}

/* Detaches the client, whose last write is then no longer in doubt. False if the copy is not served. */
static bool change_begin(struct copy *c)
{
	client_detach(c);
	c->is_detached = client_visit(c, false);
	net.met |= c->is_detached ? REVERTED : 0;
	return c->is_detached;
}

void order_restore_into(struct order *o)
{
	struct volume *v = o->volumes[0];
	struct copy *c = copy_at(v, o->site);
	const uint64_t at_wall_ns = world_chance(4) ? time_draw(o->site, v) : 0;
	char job_id[UUID_TEXT_LEN + 1];
	ANSWER a = {};
	if (v->is_damaged || !change_begin(c))
		return;
	const uint32_t before = c->state;
	const uint64_t backed_up_ns = c->backed_up_ns;
	id_draw(job_id);
	c->changing_since_ns = now_ns();
	const bool is_done =
		job_ask(o->site, v, &a, "POST /v1/volumes/%s/restore {'backup':'%s','job_id':'%s','at':'%s'}",
			v->id, v->id, job_id, time_text(at_wall_ns, (char[JS_TIME_MAX]){}));
	if (!is_done && !a.is_in_doubt)
		c->changing_since_ns = 0;
	change_end(c, before);
	if (is_done)
		restore_check(&(struct claim){"restore", v, c->entered}, a.json, at_wall_ns, backed_up_ns);
}

void order_revert(struct order *o)
{
	struct volume *v = o->volumes[0];
	struct copy *c = copy_at(v, o->site);
	char snapshot_id[UUID_TEXT_LEN + 1], head_id[UUID_TEXT_LEN + 1];
	ANSWER a = {};
	id_draw(snapshot_id);
	id_draw(head_id);
	if (!ask(o->site, &a, "POST /v1/volumes/%s/snapshots {'name':'s%u','id':'%s'}", v->id, ++net.serial,
		 snapshot_id))
		return;
	const uint32_t wanted = export_state(o->site, v, snapshot_id);
	fiber_sleep(world_chance(40 * NS_PER_S));
	if (!change_begin(c))
		return;
	const uint32_t before = c->state;
	c->changing_since_ns = now_ns();
	const bool is_done = ask(o->site, &a, "POST /v1/volumes/%s/revert {'snapshot':'%s','head_id':'%s'}",
				 v->id, snapshot_id, head_id);
	if (!is_done && !a.is_in_doubt)
		c->changing_since_ns = 0;
	change_end(c, before);
	if (is_done && c->entered != wanted)
		breach("revert", "%s has write %u after a revert to write %u", v->label, c->entered, wanted);
	/* Its points must follow it. */
	fiber_sleep(world_chance(40 * NS_PER_S));
	restore_try(o->site, v, 0, &(struct claim){}, (char[300]){});
}

/* ---- a whole target ---- */

/* Restores the row's content, which must be of the row's time. */
static bool row_restore(const struct js *row, struct volume *v, struct claim *out)
{
	uint64_t point_ns = 0, planned_ns = 0;
	const bool has_point = js_time(js_get(row, "point"), &point_ns);
	if (!scratch_restore(&net.empty, v, has_point ? "" : document_text(row, "backup_id"), point_ns, out,
			     (char[300]){}))
		return false;
	(void)js_time(js_get(row, has_point ? "point" : "backup_created"), &planned_ns);
	*out = (struct claim){"plan", v, out->state, planned_ns};
	instant_check(out);
	return true;
}

void restore_all(uint64_t at_wall_ns)
{
	bool is_selected[VOLUMES_MAX] = {};
	struct claim claims[VOLUMES_MAX];
	size_t count = 0;
	ANSWER a = {};
	volumes_for_each (v)
		is_selected[v - net.volumes] = v->has_backup;
	if (!ask(&net.empty, &a, "GET /v1/restore-plan?at=%s", time_text(at_wall_ns, (char[JS_TIME_MAX]){})))
		return;
	const struct js *rows = js_get(a.json, "volumes");
	volumes_for_each (v) {
		const struct js *row = nullptr;
		for (size_t i = 0; i < js_length(rows); i++)
			if (document_is(js_at(rows, i), "original_id", v->id))
				row = js_at(rows, i);
		/* Another order may have its own restore of the volume there. */
		if (!v->exists || !is_selected[v - net.volumes] ||
		    (net.order_count && *document_text(row, "id")))
			continue;
		const bool may_be_later = at_wall_ns && ((net.met & WRONG_CLOCK) ||
							 at_wall_ns < true_wall_ns(v->created_ns + NS_PER_S));
		if (document_is(row, "action", "restore"))
			count += row_restore(row, v, &claims[count]);
		else if (!row && !js_length(js_get(a.json, "problems")))
			breach("selected", "the plan has no row for %s", v->label);
		else if (row && !*document_text(row, "note"))
			breach("named", "the plan leaves %s out without a reason", v->label);
		else if (row && !document_is(row, "action", "blocked") && !may_be_later)
			breach("selected", "the plan neither restores nor refuses %s: %s", v->label,
			       document_text(row, "note"));
	}
	for (const struct claim *claim = claims; claim < claims + count; claim++)
		later_check(claim, at_wall_ns);
	one_instant_check(claims, count);
}

void order_restore_all(struct order *o)
{
	restore_all(world_chance(2) ? time_draw(&net.empty, o->volumes[0]) : 0);
}

/* Reads a standby's latest snapshot, as a rehearsal does. It is at least as new as the data whose lag was shown before. */
void order_rehearse(struct order *o)
{
	struct volume *v = o->volumes[0];
	const struct site *site = copy_at(v, o->site)->service == CLOSED ? o->site : o->site->other;
	const uint64_t asked_ns = now_ns();
	const char *latest_id = nullptr;
	uint64_t lag_s;
	ANSWER a = {};
	if (!ask(site, &a, "GET /v1/volumes/%s?home=true", v->id) ||
	    !js_u64(js_get(js_get(js_get(a.json, "restore"), "standby"), "lag_s"), &lag_s) ||
	    !ask(site, &a, "GET /v1/volumes/%s/snapshots?all=true", v->id))
		return;
	const struct js *snapshots = js_get(a.json, "snapshots");
	for (size_t i = 0; i < js_length(snapshots); i++)
		if (strstr(document_text(js_at(snapshots, i), "name"), "oxbow.standby"))
			latest_id = document_text(js_at(snapshots, i), "id");
	const uint32_t state = latest_id ? export_state_now(site, v, latest_id) : NO_STATE;
	/* An answer may take so long that the other site has been given that state again. */
	if (state != NO_STATE && copy_at(v, site)->service == CLOSED &&
	    model_held_until_ns(v, state) < asked_ns)
		lag_check(&(struct claim){"standby", v, state}, lag_s, asked_ns);
}
