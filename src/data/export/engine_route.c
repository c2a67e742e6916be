/*
 * engine_route.c: see engine_route.h.
 *
 * A *path* is one attempt to use one primary. It has a fiber on the control reactor, which takes it through these states:
 *
 *     opening --the primary serves--> waiting for the previous path to drain --> current --> lost --no request is left--> closed
 *
 * A path is lost when a request says so, its engine stops, or its successor is open. So a path is opened as soon as the records name another
 * primary, while the old one still takes requests, and its handshake overlaps the hand-over.
 *
 * A repeated write is never overtaken by its own first copy, because:
 *
 *   - only the current path has requests, so none is still running in this process;
 *   - a handle belongs to one engine for good, and an engine that serves has fenced all earlier ones (V3, V4);
 *   - at the same engine, the route's new connection has ended its older ones and waited for their requests (`remote_new`);
 *   - if the client repeats the write on a new route, that has a new generation, which does the same to the node's older connections.
 *     That holds only if the old route was abandoned before the new one connected.
 */
#include "data/export/engine_internal.h"

#include "base/lease_token.h"
#include "base/log.h"
#include "base/prng.h"
#include "data/replication/mirror_lost.h"
#include "base/bytes.h"

#include <stdio.h>

#define OPEN_STEP_NS (100 * NS_PER_MS) /* how late a path that waits for an engine here notices its end */
#define STATUS_NS    NS_PER_S
#define TROUBLE_NS   NS_PER_S
#define RETRY_MIN_NS (4 * NS_PER_MS)
#define RETRY_MAX_NS (500 * NS_PER_MS)
#define STEADY_NS    (100 * NS_PER_MS) /* a path that is lost sooner counts as a failed attempt */

/* Requests change `users` and `is_lost`. The control reactor changes everything, under a claim if requests read it. */
struct path {
	struct engine_route *route;
	struct uuid node_id, via_id;
	bool is_replicated;
	struct engine *local;	      /* NULL: it is remote, or not open */
	struct engine_remote *remote; /* NULL: it is local, or closed */
	uint32_t users;
	bool is_lost, is_poked;
	struct waitq changed; /* on the route's reactor, for the path's fiber */
};

struct engine_route {
	struct list link;
	struct engine *handle;
	struct uuid id;
	struct engine_pin pin;
	struct engine_wanted wanted;
	uint32_t name_hash;	       /* of the export name that the client gave */
	struct uuid noted_token;       /* as told to the lease policy; nil: none was */
	struct engine_primary primary; /* as last located */
	struct path *newest;	       /* to that primary; NULL: none */
	struct rt_group paths;
	uint32_t failures;	 /* of paths, in a row */
	uint64_t paused_ns;	 /* since when there is no current path */
	struct rt_timer timer;	 /* for a pause that becomes trouble */
	uint64_t waits_ns;	 /* as in engines_routes_walk */
	struct rt_timer silence; /* for a primary that does not answer */
	char why[ENGINE_WHY_SIZE];
	bool is_unreachable; /* that is about the way to the primary */
	bool is_troubled, is_closing;

	/* Requests read these, and change `owes_flush_error` and the counts. */
	struct path *current;
	bool was_served, was_remote;
	int end;	       /* not 0: no path will come, and requests fail with this */
	bool owes_flush_error; /* V11: an engine here lost cached writes, and the next one knows nothing of it */
	uint32_t writes;       /* in flight, or waiting for a path */
	uint32_t requests, old_requests, looks; /* the old ones began before path_watch last looked */
	struct waitq has_moved;			/* `current` or `end` changed */
};

static void route_review(struct engine_route *r);

/* ---- requests ---- */

static void path_lose(struct path *p)
{
	RT_CLAIM(p->route->pin.rt);
	if (p->is_lost)
		return;
	p->is_lost = true;
	if (p->remote)
		p->remote->abort(p->remote);
	if (p->local)
		engine_abandon(p->local);
	waitq_wake_all(&p->changed);
}

static void path_poke(struct path *p)
{
	RT_CLAIM(p->route->pin.rt);
	p->is_poked = true;
	waitq_wake_all(&p->changed);
}

int engine_route_request(struct engine *e, const struct engine_request *q)
{
	struct engine_route *r = e->route;
	const bool is_write = q->kind >= ENGINE_REQUEST_WRITE && q->kind <= ENGINE_REQUEST_TRIM;
	int err;
	if (is_write && e->read_only)
		return OXE_ROFS;
	RT_VISIT(e->rt);
	assert(r->was_served);
	const uint32_t looks = r->looks;
	r->requests++;
	r->writes += is_write;
	if (unlikely(is_write && !e->has_written))
		e->has_written = true;
	for (;;) {
		struct path *p = r->current;
		if (unlikely(r->end || !p || p->is_lost)) {
			err = r->end ? r->end : e->is_abandoned ? OXE_SHUTDOWN : 0;
			if (err)
				break;
			waitq_wait(&r->has_moved);
			continue;
		}
		p->users++;
		err = p->local ? engine_request_run(p->local, q) : p->remote->request(p->remote, q);
		if (unlikely(engine_is_lost(err)))
			path_lose(p);
		if (--p->users == 0 && unlikely(p->is_lost))
			waitq_wake_all(&p->changed);
		if (likely(!engine_is_lost(err)) || e->is_abandoned)
			break;
	}
	r->writes -= is_write;
	r->requests--;
	r->old_requests -= looks != r->looks;
	if (unlikely(r->owes_flush_error) && q->kind == ENGINE_REQUEST_FLUSH && !err) {
		r->owes_flush_error = false;
		err = OXE_IO;
	}
	return err;
}

void engine_route_abandon(struct engine *e)
{
	struct engine_route *r = e->route;
	RT_CLAIM(e->rt);
	if (r->writes && r->was_remote)
		e->set->routes_abandoned++;
	if (r->current && r->current->local)
		engine_abandon(r->current->local);
	else if (r->current && r->current->users)
		path_poke(r->current);
	waitq_wake_all(&r->has_moved);
}

/* ---- what the client is told ---- */

static void client_tell(const struct engine_route *r)
{
	if (r->was_served && !r->is_closing && r->handle->client.changed)
		r->handle->client.changed(r->handle->client.ctx);
}

static void paths_lose(struct engine_route *r)
{
	if (r->newest)
		path_lose(r->newest);
	if (r->current)
		path_lose(r->current);
}

static void route_end(struct engine_route *r, int err)
{
	RT_CLAIM(r->pin.rt);
	assert(err);
	if (r->end)
		return;
	r->end = err;
	r->is_troubled = false;
	paths_lose(r);
	waitq_wake_all(&r->has_moved);
}

/* The volume is gone, or may not be served. A client that was served is disconnected, and is told the cause when it returns. */
static void route_fail(struct engine_route *r, int err)
{
	const struct engine_client *client = &r->handle->client;
	if (r->end)
		return;
	route_end(r, r->was_served && !engine_is_lost(err) ? OXE_SHUTDOWN : err);
	if (r->was_served && !r->is_closing && client->lost)
		client->lost(client->ctx);
}

/* V13: for good, whatever a later primary would say. */
void engine_route_refuse(struct engine *e, int refusal)
{
	RT_CLAIM(e->rt);
	if (!e->route->end)
		e->refusal = refusal;
	route_end(e->route, refusal);
}

static void route_revoke(struct engine_route *r, int refusal)
{
	const struct engine_client *client = &r->handle->client;
	if (r->end)
		return;
	engine_route_refuse(r->handle, refusal);
	if (!r->is_closing && client->revoked)
		client->revoked(client->ctx);
}

static void grant_take(struct engine_route *r, const struct path *p, const struct engine_grant *grant)
{
	struct engine *e = r->handle;
	char name[sizeof(e->target.name)];
	if (p->local)
		memcpy(name, engine_name(p->local), sizeof(name));
	else
		snprintf(name, sizeof(name), "%s%s%s", r->primary.volume, *grant->snapshot ? "@" : "",
			 grant->snapshot);
	bool has_changed = strcmp(name, e->target.name) != 0;
	memcpy(e->target.name, name, sizeof(name));
	{
		RT_CLAIM(e->rt);
		has_changed |= grant->info.size_bytes != e->info.size_bytes;
		e->info = grant->info;
		if (uuid_is_nil(&r->wanted.client.token))
			r->wanted.client.token = grant->unleased_token;
		if (!r->was_served) {
			/* The client keeps what it was told first: it neither loses nor gains the right to write unnoticed. */
			r->wanted.id = e->target.id = grant->info.id;
			r->wanted.client.is_read_only = e->read_only = grant->is_read_only;
			r->wanted.client.accepts_read_only = false;
			e->content = grant->content;
			r->was_served = true;
			has_changed = false;
			if (grant->refusal)
				engine_route_refuse(e, grant->refusal);
		}
	}
	if (grant->refusal)
		route_revoke(r, grant->refusal);
	else if (has_changed)
		client_tell(r);
}

static void wait_note(struct engine_route *r, uint64_t since_ns)
{
	const struct engine_router *router = &r->handle->set->router;
	r->waits_ns = u64_min(r->waits_ns, since_ns);
	if (router->troubled)
		router->troubled(router->ctx);
}

static void pause_has_lasted(struct rt_timer *timer)
{
	struct engine_route *r = container_of(timer, struct engine_route, timer);
	if (r->end)
		return;
	r->is_troubled = true;
	LOG_WARN("volume.client_waiting", "a client on this node is waiting for the volume's primary",
		 F_UUID("volume", &r->wanted.volume_id), F_STR("volume_name", r->primary.volume),
		 F_STR("why", engine_trouble(r->handle)));
	client_tell(r);
	wait_note(r, r->paused_ns);
}

static void silence_has_lasted(struct rt_timer *timer)
{
	wait_note(container_of(timer, struct engine_route, silence), timer->deadline_ns - TROUBLE_NS);
}

/* ---- a path's life ---- */

static void local_revoked(void *ctx)
{
	const struct path *p = ctx;
	route_revoke(p->route, p->local->refusal);
}

static void local_lost(void *ctx)
{
	path_lose(ctx);
}

static bool path_is_lost(const struct path *p)
{
	RT_CLAIM(p->route->pin.rt);
	return p->is_lost;
}

static int local_open(struct path *p, struct engine_wanted *wanted, struct engine_grant *grant)
{
	struct engines *set = p->route->handle->set;
	const uint64_t deadline_ns = rt_now_ns(set->rt) + OPEN_STEP_NS;
	struct engine_target target;
	struct engine *e;
	wanted->client.ctx = p;
	wanted->client.revoked = local_revoked;
	wanted->client.lost = local_lost;
	/* A volume that is being converted to a replicated one is still served by its pool. */
	bool is_in_pool = engine_resolve_volume(set, &wanted->volume_id, &target) == 0 && target.pool;
	int err = p->is_replicated && !is_in_pool ? engines_mirror_wait(set, &wanted->volume_id, deadline_ns)
						  : 0;
	if (!err)
		err = engine_open_wanted(set, wanted, deadline_ns, &e);
	if (err)
		return err;
	engine_grant_get(e, grant);
	RT_CLAIM(p->route->pin.rt);
	p->local = e;
	return 0;
}

static int path_open(struct path *p, struct engine_grant *grant)
{
	struct engine_route *r = p->route;
	const struct engines *set = r->handle->set;
	char why[ENGINE_WHY_SIZE] = "";
	int err = OXE_TIMEOUT;
	while (err == OXE_TIMEOUT && !path_is_lost(p)) {
		struct engine_wanted wanted = r->wanted;
		wanted.generation = set->first_generation;
		memcpy(wanted.generation.b, le64_of(set->routes_abandoned).b, sizeof(le64));
		if (p->remote) {
			wanted.client.is_near = false;
			RT_VISIT(r->pin.rt);
			err = p->remote->open(p->remote, &wanted, grant, why);
		} else {
			err = local_open(p, &wanted, grant);
		}
		if (r->newest != p || path_is_lost(p))
			break;
		r->is_unreachable = *why;
		if (*why)
			snprintf(r->why, sizeof(r->why), "its primary, %.60s, is unreachable%s: %.80s",
				 r->primary.node,
				 uuid_is_nil(&r->primary.via_id) ? "" : " through another node", why);
		else if (err == OXE_TIMEOUT && p->is_replicated)
			snprintf(r->why, sizeof(r->why), "its primary, %.60s, is not serving it",
				 r->primary.node);
	}
	return path_is_lost(p) ? OXE_CANCELLED : err;
}

static void path_take_over(struct path *p, const struct engine_grant *grant)
{
	struct engine_route *r = p->route;
	{
		RT_CLAIM(r->pin.rt);
		while (r->current && !p->is_lost) {
			path_lose(r->current);
			waitq_wait(&r->has_moved);
		}
		if (p->is_lost)
			return;
		r->current = p;
		r->was_remote |= p->remote != NULL;
		grant_take(r, p, grant);
		waitq_wake_all(&r->has_moved);
	}
	timer_cancel(r->handle->set->rt, &r->timer);
	if (r->paused_ns)
		LOG_INFO("volume.client_resumed", "a client on this node has followed the volume's primary",
			 F_UUID("volume", &r->wanted.volume_id), F_STR("volume_name", r->primary.volume),
			 F_STR("primary", r->primary.node));
	if (p->local) /* or path_watch finds out whether requests end */
		r->waits_ns = UINT64_MAX;
	*r->why = '\0';
	r->is_unreachable = false;
	if (r->is_troubled) {
		r->is_troubled = false;
		client_tell(r);
	}
}

/* Until it is lost, or the route is closed. Growth and revocation on another node are found by asking: at news in the records, and each second. */
static void path_watch(struct path *p)
{
	struct engine_route *r = p->route;
	struct rt *control = r->handle->set->rt;
	for (uint64_t looked_ns = rt_now_ns(control);;) {
		struct engine_grant grant = {0};
		bool is_look = false, has_old_request = false;
		int err = 0;
		if (p->remote)
			timer_arm(control, &r->silence, rt_now_ns(control) + STATUS_NS + TROUBLE_NS);
		{
			RT_VISIT(r->pin.rt);
			if (!p->is_poked && !p->is_lost && p->remote)
				waitq_wait_until(&p->changed, rt_now_ns(r->pin.rt) + STATUS_NS);
			else if (!p->is_poked && !p->is_lost)
				waitq_wait(&p->changed);
			p->is_poked = false;
			if (p->is_lost || r->is_closing)
				return;
			if (p->remote)
				err = p->remote->status(p->remote, r->handle->is_abandoned, &grant);
			is_look = p->remote && rt_now_ns(r->pin.rt) >= looked_ns + STATUS_NS;
			if (is_look) {
				has_old_request = r->old_requests > 0;
				r->old_requests = r->requests;
				r->looks++;
			}
		}
		if (err)
			return;
		if (has_old_request)
			wait_note(r, looked_ns);
		else if (is_look)
			r->waits_ns = UINT64_MAX;
		looked_ns = is_look ? rt_now_ns(control) : looked_ns;
		if (p->local)
			engine_grant_get(p->local, &grant);
		grant_take(r, p, &grant);
	}
}

static void path_drain(struct path *p)
{
	struct engine_route *r = p->route;
	struct rt *control = r->handle->set->rt;
	RT_CLAIM(r->pin.rt);
	if (r->current != p)
		return;
	if (!r->is_closing) /* else it is closed in order, so that the volume is no longer in use afterwards */
		path_lose(p);
	while (p->users)
		waitq_wait(&p->changed);
	if (p->local) {
		const struct engine_mirror *m = p->local->target.mirror;
		r->owes_flush_error |= m && !r->handle->read_only && mirror_owes_flush_error(m->mirror);
		r->handle->info = *engine_info(p->local);
		memcpy(r->handle->target.name, engine_name(p->local), sizeof(r->handle->target.name));
	}
	r->current = NULL;
	r->paused_ns = rt_now_ns(control);
	waitq_wake_all(&r->has_moved);
}

static void path_close(struct path *p)
{
	const struct engine *handle = p->route->handle;
	/* A client that has only read says nothing about a writer on the same host, which may be about to reconnect. */
	const bool has_left = handle->has_left && handle->has_written;
	struct engine *local;
	{
		RT_VISIT(p->route->pin.rt);
		struct engine_remote *remote = p->remote;
		local = p->local;
		p->remote = NULL;
		if (remote) {
			remote->has_left = has_left;
			remote->close(remote);
		}
	}
	if (!local)
		return;
	local->has_left = has_left;
	local->client.revoked = local->client.lost = NULL;
	{
		RT_CLAIM(p->route->pin.rt);
		p->local = NULL;
	}
	engine_close(local);
}

/* News in the records ends the wait. */
static void path_back_off(struct path *p)
{
	struct engine_route *r = p->route;
	struct rt *control = r->handle->set->rt;
	uint64_t wait_ns = rt_backoff_ns(control, RETRY_MIN_NS, RETRY_MAX_NS, r->failures++);
	const uint64_t until_ns = rt_now_ns(control) + wait_ns;
	RT_CLAIM(r->pin.rt);
	while (r->newest == p && !r->end && !r->is_closing && !p->is_poked)
		if (!waitq_wait_until(&p->changed, until_ns))
			return;
}

static bool is_final(int err)
{
	return err == OXE_NOENT || err == OXE_BUSY || err == OXE_INVAL || err == OXE_NOKEY;
}

bool engine_content_was_replaced(const struct engine_content *first, const struct engine_content *now)
{
	return incarnation_stamps_differ(first->stamp, now->stamp) ||
	       !uuid_equal(&now->revert_id, &first->revert_id) || now->replaced_ns > first->replaced_ns;
}

const struct engine_content *engine_content(const struct engine *e)
{
	return &e->content;
}

const struct uuid *engine_token(const struct engine *e)
{
	return &e->route->wanted.client.token;
}

/* The client's caches do not fit a volume that was salvaged, or reverted or restored while its primary had lost sight of this node, nor a later
 * volume or snapshot with the same id. `err` is that of path_open: there is no grant while a restore is under way. */
static bool is_outdated(const struct engine_route *r, int err, const struct engine_grant *grant)
{
	const struct engine_content *first = &r->handle->content;
	const bool is_volume = uuid_equal(&r->wanted.id, &r->wanted.volume_id);
	if (!r->was_served)
		return false;
	return err ? is_volume && err == OXE_BUSY && r->primary.replaced_ns > first->replaced_ns
		   : engine_content_was_replaced(first, &grant->content);
}

static void route_outdate(struct engine_route *r)
{
	LOG_WARN("volume.client_outdated",
		 "a client gets I/O errors from now on, because its volume was salvaged, reverted, "
		 "restored or replaced",
		 F_UUID("volume", &r->wanted.volume_id), F_STR("volume_name", r->primary.volume));
	route_revoke(r, ENGINE_OUTDATED);
}

static void path_main(void *arg)
{
	struct path *p = arg;
	struct engine_route *r = p->route;
	struct rt *control = r->handle->set->rt;
	struct engine_grant grant = {0};
	bool was_steady = false;

	int err = path_open(p, &grant);
	if (is_outdated(r, err, &grant)) {
		route_outdate(r);
	} else if (!err) {
		path_take_over(p, &grant);
	}
	if (r->current == p) {
		const uint64_t began_ns = rt_now_ns(control);
		path_watch(p);
		timer_cancel(control, &r->silence);
		path_drain(p);
		timer_arm(control, &r->timer, r->paused_ns + TROUBLE_NS);
		was_steady = rt_now_ns(control) >= began_ns + STEADY_NS;
	} else if (err && err != OXE_CANCELLED && err != OXE_NOTREADY &&
		   (!p->is_replicated || is_final(err))) {
		route_fail(r, err);
	}
	path_close(p);

	if (was_steady)
		r->failures = 0;
	else if (p->is_replicated || err == OXE_NOTREADY)
		path_back_off(p);
	if (r->newest == p) {
		r->newest = NULL;
		route_review(r);
	}
	free(p);
	group_done(&r->paths);
}

/* ---- where to go ---- */

static void newest_give_up(struct engine_route *r)
{
	struct path *p = r->newest;
	r->newest = NULL;
	if (!p || p == r->current)
		return;
	path_lose(p);
	path_poke(p);
}

static bool leads_to(const struct path *p, const struct engine_primary *primary)
{
	return uuid_equal(&p->node_id, &primary->node_id) && uuid_equal(&p->via_id, &primary->via_id);
}

static void route_review(struct engine_route *r)
{
	struct engines *set = r->handle->set;
	const struct engine_router *router = &set->router;
	struct engine_primary primary = {0};
	char why[ENGINE_WHY_SIZE] = "";
	if (r->end || r->is_closing)
		return;
	int err =
		router->locate ? router->locate(router->ctx, &r->wanted.volume_id, &primary, why) : OXE_NOENT;
	const bool is_replicated = err != OXE_NOENT, is_news = primary.news != r->primary.news;
	if (!is_news && r->newest && r->newest->is_replicated == is_replicated)
		return;
	r->primary = primary;
	r->wanted.client.node_id = primary.this_node_id;

	/* The current path stays for as long as it works, whatever the records say: a restored metastore may not know the volume. */
	struct path *current = r->current && !path_is_lost(r->current) ? r->current : NULL;
	const bool is_local = uuid_equal(&primary.node_id, &primary.this_node_id);
	if (current && is_news)
		path_poke(current);
	if (current && (err || (current->local ? is_local : leads_to(current, &primary)))) {
		if (r->newest != current)
			newest_give_up(r);
		r->newest = current;
		current->is_replicated = is_replicated;
		current->node_id = current->local ? primary.this_node_id : current->node_id;
		return;
	}
	if (!is_replicated && (r->was_served || (r->newest && r->newest->is_replicated))) {
		route_fail(r, OXE_NOENT);
		return;
	}
	if (is_replicated && err) {
		newest_give_up(r);
		memcpy(r->why, why, sizeof(why));
		r->is_unreachable = true;
		if (!r->was_served && err != OXE_NOTREADY)
			route_fail(r, err);
		return;
	}
	if (r->newest && r->newest->is_replicated == is_replicated && leads_to(r->newest, &primary)) {
		path_poke(r->newest);
		return;
	}

	newest_give_up(r);
	struct path *p = mem_zalloc(sizeof(*p));
	*p = (struct path){.route = r,
			   .node_id = primary.node_id,
			   .via_id = primary.via_id,
			   .is_replicated = is_replicated};
	waitq_init(&p->changed);
	if (!is_local)
		p->remote = router->remote_new(router->ctx, r->pin.rt, &r->wanted.volume_id, &r->id);
	r->newest = p;
	group_add(&r->paths, 1);
	fiber_spawn(set->rt, "route", path_main, p);
}

void engines_routes_review(struct engines *set)
{
	struct engine_route *r;
	list_for_each (r, &set->routes, link)
		route_review(r);
}

void engines_router_set(struct engines *set, const struct engine_router *router)
{
	set->router = router ? *router : (struct engine_router){0};
	if (router)
		set->first_generation = rt_random_uuid(set->rt);
	engines_routes_review(set);
}

/* ---- the handle ---- */

/* What this node serves comes first, because a local volume may have the name of a replicated one. */
static int wanted_find(struct engines *set, const struct engine_ref *ref, struct engine_wanted *out)
{
	const struct engine_router *router = &set->router;
	const char *name = ref->name ? ref->name : "", *at = strchr(name, '@');
	char volume[ENGINE_EXPORT_NAME_MAX + 1], why[ENGINE_WHY_SIZE];
	struct engine_primary primary;
	struct engine_target target;
	const bool is_by_id = !uuid_is_nil(&ref->id);
	if (at && !is_by_id && pool_name_check(at + 1))
		return OXE_NOENT;
	snprintf(out->snapshot, sizeof(out->snapshot), "%s", at ? at + 1 : "");
	snprintf(volume, sizeof(volume), "%.*s", (int)(at ? (size_t)(at - name) : strlen(name)), name);

	int err = engine_resolve_settled(set, is_by_id ? NULL : name, &ref->id, &target);
	if (!err || err == OXE_NOTREADY) {
		out->volume_id = target.volume_id;
		out->id = err ? (struct uuid){0} : target.id;
		return 0;
	}
	if (err != OXE_NOENT || !router->find)
		return err;
	router->records_wait(router->ctx);
	out->id = ref->id;
	out->volume_id = uuid_is_nil(&ref->volume_id) ? ref->id : ref->volume_id;
	if (is_by_id && router->locate(router->ctx, &out->volume_id, &primary, why) != OXE_NOENT)
		return 0;
	if ((is_by_id && !at) || !router->find(router->ctx, volume, &out->volume_id))
		return OXE_NOENT;
	if (!is_by_id && !at)
		out->id = out->volume_id;
	return 0;
}

int engine_connect(struct engines *set, const struct engine_ref *ref, const struct engine_client *client,
		   struct engine **out)
{
	struct engine_wanted wanted = {.client = *client};
	assert(rt_may_change(set->rt));
	int err = wanted_find(set, ref, &wanted);
	if (err)
		return err;
	const uint32_t name_hash = ref->name ? (uint32_t)hash_bytes(ref->name, strlen(ref->name)) : 0;
	if (client->pid && set->lease.has_lost_name &&
	    set->lease.has_lost_name(set->lease.ctx, &wanted.volume_id, client->pid, name_hash))
		return OXE_NOENT;
	wanted.client.changed = NULL;
	if (client->uses_node_lease) {
		if (set->lease.node_token && uuid_equal(&wanted.id, &wanted.volume_id))
			err = set->lease.node_token(set->lease.ctx, &wanted.volume_id, client->pid,
						    &wanted.client.token);
		if (err)
			return err;
		wanted.client.is_read_only |= uuid_is_nil(&wanted.client.token);
	} else if (client->pid && set->lease.earlier_token && uuid_equal(&wanted.id, &wanted.volume_id)) {
		wanted.client.token =
			set->lease.earlier_token(set->lease.ctx, &wanted.volume_id, client->pid);
	}
	/* This node knows of its reboot before the primary does. Without the token, that takes the client for new too. */
	if (!lease_token_grants_nothing(&wanted.client.token) && uuid_equal(&wanted.id, &wanted.volume_id) &&
	    set->lease.bars && set->lease.bars(set->lease.ctx, &wanted.volume_id, &wanted.client))
		wanted.client.token = (struct uuid){0};

	struct engine_route *r = mem_zalloc(sizeof(*r));
	struct engine *e = mem_zalloc(sizeof(*e));
	engines_pin(set, &wanted.volume_id, &r->pin);
	r->handle = e;
	r->id = set->router.locate ? rt_random_uuid(set->rt) : (struct uuid){0};
	r->wanted = wanted;
	r->name_hash = name_hash;
	group_init(&r->paths);
	waitq_init(&r->has_moved);
	timer_init(&r->timer, pause_has_lasted);
	timer_init(&r->silence, silence_has_lasted);
	r->waits_ns = rt_now_ns(set->rt);
	list_add_tail(&set->routes, &r->link);
	e->set = set;
	e->rt = r->pin.rt;
	e->route = r;
	e->client = *client;
	e->target.volume_id = wanted.volume_id;
	route_review(r);
	*out = e;
	return 0;
}

void engine_use_note(struct engine *e, enum engine_use use)
{
	const struct engine_lease_policy *policy = &e->set->lease;
	struct engine_route *r = e->route;
	if (use == ENGINE_USE_BEGINS && r->wanted.client.pid &&
	    uuid_equal(&r->wanted.id, &r->wanted.volume_id))
		r->noted_token = r->wanted.client.token;
	if (!uuid_is_nil(&r->noted_token) && policy->node_token_use)
		policy->node_token_use(policy->ctx, &r->wanted.volume_id, r->wanted.client.pid, r->name_hash,
				       &r->noted_token, use);
}

void engine_process_content_check(struct engine *e)
{
	const struct engine_router *router = &e->set->router;
	struct engine_route *r = e->route;
	if (uuid_is_nil(&r->noted_token) || !router->first_content)
		return;
	const struct engine_content first = router->first_content(
		router->ctx, &r->wanted.volume_id, r->wanted.client.pid, &r->noted_token, &e->content);
	if (engine_content_was_replaced(&first, &e->content))
		route_outdate(r);
}

int engine_route_wait(struct engine *e, uint64_t deadline_ns)
{
	struct engine_route *r = e->route;
	RT_CLAIM(e->rt);
	while (!r->was_served && !r->end)
		if (!waitq_wait_until(&r->has_moved, deadline_ns))
			return OXE_TIMEOUT;
	return e->refusal ? 0 : r->end;
}

static bool are_of_one_client(const struct engine_route *a, const struct engine_route *b)
{
	return uuid_equal(&a->wanted.volume_id, &b->wanted.volume_id) &&
	       a->wanted.client.pid == b->wanted.client.pid &&
	       a->wanted.client.host.id == b->wanted.client.host.id;
}

/* A client may have several connections, and the last to close need not be one that has written. */
static void writing_share(struct engine_route *r)
{
	struct engine_route *other;
	list_for_each (other, &r->handle->set->routes, link)
		if (are_of_one_client(r, other) && other->handle->has_written)
			r->handle->has_written = true;
	list_for_each (other, &r->handle->set->routes, link)
		if (are_of_one_client(r, other) && r->handle->has_written)
			other->handle->has_written = true;
}

void engine_route_close(struct engine *e)
{
	struct engine_route *r = e->route;
	if (e->has_left)
		writing_share(r);
	{
		RT_CLAIM(e->rt);
		assert(r->writes == 0);
		r->is_closing = true;
		newest_give_up(r);
		if (r->current)
			path_poke(r->current);
	}
	group_wait(&r->paths);
	timer_cancel(e->set->rt, &r->timer);
	engines_unpin(&r->pin);
	list_del(&r->link);
	free(r);
	free(e);
}

const struct engine *engine_route_local(const struct engine *e)
{
	const struct path *p = e->route->current;
	return p ? p->local : NULL;
}

int engine_refusal(const struct engine *e)
{
	return e->refusal;
}

const char *engine_trouble(const struct engine *e)
{
	const struct engine_route *r = e->route;
	if (r->is_troubled)
		return *r->why ? r->why : "its primary is unreachable, or is not serving it";
	return !r->was_served && *r->why ? r->why : NULL;
}

void engines_troubles_walk(const struct engines *set,
			   void (*fn)(void *ctx, const struct engine_route_trouble *t), void *ctx)
{
	const struct engine_route *r;
	list_for_each (r, &set->routes, link)
		if (r->is_troubled)
			fn(ctx, &(struct engine_route_trouble){.volume_id = &r->wanted.volume_id,
							       .primary = &r->primary,
							       .why = engine_trouble(r->handle),
							       .since_ns = r->paused_ns,
							       .is_reported = !r->is_unreachable});
}

void engines_routes_walk(const struct engines *set,
			 void (*fn)(void *ctx, const struct uuid *volume_id, uint64_t waits_ns), void *ctx)
{
	const struct engine_route *r;
	list_for_each (r, &set->routes, link)
		if (!r->end)
			fn(ctx, &r->wanted.volume_id, r->waits_ns);
}

/* ---- listing ---- */

struct cluster_walk {
	struct engines *set;
	bool (*fn)(void *ctx, const struct engine_export *e);
	void *ctx;
	bool goes_on;
};

static bool pass_served_here(void *ctx, const struct engine_export *e)
{
	struct cluster_walk *w = ctx;
	return w->goes_on = w->fn(w->ctx, e);
}

static bool pass_served_elsewhere(void *ctx, const struct engine_export *e)
{
	struct cluster_walk *w = ctx;
	struct engine_target target;
	return engine_resolve(w->set, e->name, &target) != OXE_NOENT || w->fn(w->ctx, e);
}

void engines_walk_cluster(struct engines *set, bool (*fn)(void *ctx, const struct engine_export *e),
			  void *ctx)
{
	struct cluster_walk w = {set, fn, ctx, true};
	engines_walk(set, pass_served_here, &w);
	if (w.goes_on && set->router.walk)
		set->router.walk(set->router.ctx, pass_served_elsewhere, &w);
}
