/*
 * sites_edits.c: sets the sites up as the manual says, and changes what a second site has to follow.
 *
 * The label `tier` puts a volume under the schedule `solo` or `group`. Both make backups and restore points.
 */
#include "sim/sites/sites_private.h"

#include <stdio.h>

static void set_up_check(bool is_done, const struct answer *a)
{
	if (is_done)
		return;
	breach("setup", "a healthy site answers %d: %s", a->status, document_text(a->json, "message"));
}

static bool volume_make(struct site *site, bool is_grouped, struct answer *a)
{
	struct volume *v = &net.volumes[net.volume_count];
	*v = (struct volume){.grouped_ns = NEVER, .created_ns = now_ns(), .is_idle = !world_chance(6)};
	snprintf(v->label, sizeof(v->label), "v%u", net.volume_count++ % VOLUMES_MAX);
	id_draw(v->id);
	for (size_t i = 0; i < 2; i++)
		v->copies[i] =
			(struct copy){v, &net.sites[i], CLOSED, NO_STATE, NO_STATE, .entered = NO_STATE};
	if (!ask(site, a,
		 "POST /v1/volumes "
		 "{'name':'%s','id':'%s','size_bytes':%llu,'replicas':%u,'labels':{'tier':'%s'}}",
		 v->label, v->id, (unsigned long long)MiB, world_chance(3) ? 2 : 3,
		 is_grouped ? "group" : "solo"))
		return false;
	v->exists = true;
	v->grouped_ns = is_grouped ? now_ns() : NEVER;
	model_volume_begin(copy_at(v, site));
	client_start(&v->copies[0]);
	client_start(&v->copies[1]);
	return true;
}

bool copy_follows(const struct copy *c)
{
	ANSWER a = {};
	return ask(c->site, &a, "GET /v1/volumes/%s?home=true", c->volume->id) &&
	       document_is(js_get(a.json, "restore"), "state", "following");
}

void sites_set_up()
{
	static const char target[] = "POST /v1/targets {'name':'t','url':'s3://bucket/sim','encrypt':false}";
	struct site *first = &net.sites[0];
	ANSWER a = {};
	set_up_check(ask(first, &a, "%s", target), &a);
	for (uint64_t i = 0, count = 2 + world_chance(2); i < count; i++)
		set_up_check(volume_make(first, i < 2 && (count == 3 || w.seed % 2), &a), &a);
	for (int is_group = 0; is_group < 2; is_group++) {
		const char *name = is_group ? "group" : "solo";
		set_up_check(ask(first, &a,
				 "POST /v1/schedules {'name':'%s','action':'backup','cron':'*/%u * * * "
				 "*','selector':'tier=%s',"
				 "'is_group':%s,'keep_last':%u,'every_s':%u}",
				 name, 1 + (unsigned)world_chance(3), name, is_group ? "true" : "false",
				 2 + (unsigned)world_chance(3), is_group ? 30 : 10),
			     &a);
		ask(first, &a, "POST /v1/schedules/%s/run", name);
	}
	fiber_sleep(3 * NS_PER_S);
	set_up_check(ask(first->other, &a, "%s", target), &a);
	set_up_check(ask(first->other, &a, "PUT /v1/targets/t/standby {'interval_s':%u}",
			 world_chance(2) ? 15 : 60),
		     &a);
	volumes_for_each (v)
		for (const uint64_t since_ns = now_ns(); !copy_follows(copy_at(v, first->other));)
			if (!patience_lasts(since_ns))
				breach("follows", "%s gets no standby, although nothing has failed",
				       v->label);
	volumes_for_each (v)
		v->has_backup = true;
	set_up_check(ask(&net.empty, &a, "%s", target), &a);
	/* So that it gets the volumes that are made at the second site. */
	set_up_check(ask(first, &a, "PUT /v1/targets/t/standby {'interval_s':30}"), &a);
}

bool copy_back_up(struct copy *c)
{
	const uint64_t begun_ns = now_ns();
	char id[UUID_TEXT_LEN + 1];
	ANSWER a = {};
	id_draw(id);
	const bool is_alone = copy_other(c)->service == CLOSED;
	if (!job_ask(c->site, c->volume, &a, "POST /v1/volumes/%s/backups {'name':'b%u','id':'%s'}",
		     c->volume->id, ++net.serial, id))
		return false;
	c->volume->has_backup = true;
	if (is_alone && copy_other(c)->service == CLOSED) {
		c->backed_up_ns = begun_ns;
		c->may_be_replaced = false;
	}
	return true;
}

void order_backup(struct order *o)
{
	copy_back_up(copy_at(o->volumes[0], o->site));
}

void order_create(struct order *o)
{
	ANSWER a = {};
	if (net.volume_count < VOLUMES_MAX)
		volume_make(o->site, world_chance(2), &a);
}

/* Its standby stays, and is no longer judged. */
void order_delete(struct order *o)
{
	struct volume *v = o->volumes[0];
	uint32_t count = 0;
	ANSWER a = {};
	volumes_for_each (other)
		count += other->exists;
	if (count < 2 || copy_at(v, o->site->other)->service != CLOSED)
		return;
	v->exists = false;
	v->grouped_ns = NEVER;
	net.met |= DELETED;
	client_detach(copy_at(v, o->site));
	for (const uint64_t since_ns = now_ns();
	     !ask(o->site, &a, "DELETE /v1/volumes/%s", v->id) && a.status != 404;)
		if (!patience_lasts(since_ns))
			breach("ends", "%s cannot be deleted: %s", v->label,
			       document_text(a.json, "message"));
}

/* Sometimes to the first name of another volume, which is free if that was renamed or deleted. */
void order_rename(struct order *o)
{
	ANSWER a = {};
	net.met |= RENAMED;
	ask(o->site, &a, "PATCH /v1/volumes/%s {'name':'v%u'}", o->volumes[0]->id,
	    world_chance(3) ? VOLUMES_MAX + ++net.serial : (uint32_t)world_chance(net.volume_count));
}

void order_label(struct order *o)
{
	static const char *const values[] = {"'red'", "'blue'", "null"};
	ANSWER a = {};
	ask(o->site, &a, "PATCH /v1/volumes/%s/labels {'labels':{'colour':%s}}", o->volumes[0]->id,
	    values[world_chance(ARRAY_COUNT(values))]);
}

void order_regroup(struct order *o)
{
	struct volume *v = o->volumes[0];
	const bool joins = v->grouped_ns == NEVER;
	ANSWER a = {};
	net.met |= REGROUPED;
	v->was_regrouped = true;
	v->grouped_ns = NEVER;
	if (ask(o->site, &a, "PATCH /v1/volumes/%s/labels {'labels':{'tier':'%s'}}", v->id,
		joins ? "group" : "solo") &&
	    joins && copy_at(v, o->site->other)->service == CLOSED)
		v->grouped_ns = now_ns();
}

/* Schedules are changed only at a site that has all volumes, and was not replaced: otherwise neither site is the one that has to follow. */
static bool has_all(const struct site *site)
{
	volumes_for_each (v)
		if (v->exists && (copy_at(v, site)->service != OPEN || copy_at(v, site)->may_be_replaced ||
				  copy_at(v, site->other)->service != CLOSED))
			return false;
	return true;
}

void order_schedule(struct order *o)
{
	ANSWER a = {};
	if (!has_all(o->site))
		return;
	ask(o->site, &a, "PATCH /v1/schedules/%s {'keep_last':%u,'cron':'*/%u * * * *'}",
	    world_chance(2) ? "group" : "solo", 2 + (unsigned)world_chance(4), 1 + (unsigned)world_chance(3));
}

/* It comes first by name, and covers the volumes of both others. */
void order_second_schedule(struct order *o)
{
	ANSWER a = {};
	if (!has_all(o->site))
		return;
	net.met |= SECOND_SCHEDULE;
	net.also.site = o->site;
	net.also.told_ns = NEVER;
	net.also.was_deleted = !ask(o->site, &a,
				    "POST /v1/schedules {'name':'also','action':'backup','cron':'*/2 * * * "
				    "*','selector':'tier','keep_last':2,'every_s':%u}",
				    world_chance(2) ? 20 : 0);
	if (net.also.was_deleted)
		ask(o->site, &a, "DELETE /v1/schedules/also");
	net.also.told_ns = u64_max(now_ns(), net.faults_end_ns) + 10 * NS_PER_S;
}
