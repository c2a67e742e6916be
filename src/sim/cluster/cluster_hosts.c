/*
 * cluster_hosts.c: the hosts that hold a volume's lease one after the other, and the checker of V13.
 *
 * Clients reach a mirror as a frontend's do, through a handle of data/export/engine.h. The simulator is only the control plane: the engine that
 * the view names grants the next generation, and an engine learns of earlier grants when it takes the volume. A deposed engine never hears of later
 * ones. Most grants are aimed at a write in flight. A revoked host keeps sending on its old handle, and tries to connect again.
 *
 * A generation counts as admitted when its first request has succeeded. From then on, for every earlier generation:
 *
 *     a write that begins later, on any engine     must fail, and the history never allows its data
 *     a write in flight on the same engine         must fail: the successor had to wait for it. The same after a drain
 *     a write in flight on a deposed engine        may still be acknowledged, but the history ends it now, so it cannot appear later
 */
#include "base/lease_token.h"
#include "base/log.h"
#include "sim/cluster/cluster_private.h"

#define GRANTS_MAX 200u /* of one volume */

struct connection {
	struct cluster_engine *engine;
	struct engine *handle;
	uint32_t generation;
	struct rt_group requests;
	bool was_told; /* that it is revoked */
};

static struct uuid token_of(uint32_t generation)
{
	return lease_token_make(generation, false, (struct uuid){0});
}

static int policy_check(void *ctx, const struct uuid *volume_id, const struct uuid *token)
{
	const struct cluster_engine *e = ctx;
	assert(uuid_equal(volume_id, &e->volume->id));
	if (uuid_is_nil(token))
		return OXE_BUSY;
	return lease_token_generation(token) == e->generation ? 0 : OXE_REVOKED;
}

void hosts_follow_view(struct cluster_volume *v)
{
	for (uint32_t i = 0; i < CLUSTER_NODES; i++)
		if (v->engines[i] && is_owner(v->engines[i]))
			v->engines[i]->generation = v->generation;
}

/* ---- requests --------------------------------------------------------------------------------------------------------------- */

struct engine *host_request_begin(struct run *r, struct cluster_engine *e, struct doing *d, bool as_holder)
{
	struct connection *c = e->revoked && !as_holder && chance(r, 12) == 0 ? e->revoked : e->holder;
	d->connection = c;
	d->is_superseded = c->generation < e->volume->admitted;
	d->must_be_refused = c->was_told;
	group_add(&c->requests, 1);
	return c->handle;
}

static void successor_admitted(struct run *r, struct cluster_volume *v, uint32_t generation)
{
	struct doing *d;
	v->admitted = generation;
	list_for_each (d, &r->doing, link) {
		if (d->engine->volume != v || !d->is_write || !d->connection || d->has_ended ||
		    d->connection->generation >= generation)
			continue;
		d->has_ended = true;
		history_write_end(v->history, &d->write, false);
	}
}

void host_request_end(struct run *r, struct doing *d, int err)
{
	struct connection *c = d->connection;
	struct cluster_engine *e = c->engine;
	const char *wrong = NULL;
	/* A trim that covers no whole block changes nothing, so no replica is asked. */
	const bool has_changed = !err && d->is_write && d->len_bytes > 0;
	if (d->must_be_refused && err != OXE_REVOKED)
		wrong = "was not refused after its handle had been revoked";
	else if (err == OXE_REVOKED && !c->was_told)
		wrong = "was refused though its handle had not been revoked";
	else if (has_changed && d->is_superseded)
		wrong = "began after its successor was admitted, and succeeded";
	else if (!err && d->is_write && c->generation < e->drained_below)
		wrong = "was still in flight after a drain, or when its successor was admitted";
	if (wrong)
		cluster_fail(&r->cluster, "V13: a request of generation %u on engine %llu %s", c->generation,
			     (unsigned long long)e->number, wrong);
	if (!err) {
		e->drained_below = (uint32_t)u64_max(e->drained_below, c->generation);
		if (c->generation > e->volume->admitted)
			successor_admitted(r, e->volume, c->generation);
	}
	d->connection = NULL;
	group_done(&c->requests);
}

/* ---- connections ------------------------------------------------------------------------------------------------------------ */

static void connection_revoked(void *ctx)
{
	struct connection *c = ctx;
	if (c->was_told || c->generation == c->engine->generation)
		cluster_fail(&the_run->cluster,
			     "V13: generation %u was revoked twice, or while it held the lease",
			     c->generation);
	c->was_told = true;
}

/* Both return NULL if the engine is over. */
static struct engine *handle_open(struct cluster_engine *e)
{
	struct engine *handle = NULL;
	int err = engine_open_volume(e->exports, &e->volume->id, &handle);
	if (err && !is_over_error(err))
		cluster_fail(&the_run->cluster, "opening a volume for a host got %s", err_name(err));
	if (err)
		engine_over(e);
	return handle;
}

static struct connection *connection_open(struct cluster_engine *e)
{
	struct engine *handle = handle_open(e);
	if (!handle)
		return NULL;
	struct connection *c = mem_alloc(sizeof(*c));
	*c = (struct connection){.engine = e, .handle = handle, .generation = e->generation};
	group_init(&c->requests);
	const struct engine_client client = {
		.token = token_of(c->generation), .revoked = connection_revoked, .ctx = c};
	int err = engine_admit(handle, &client);
	if (err)
		cluster_fail(&the_run->cluster, "the holder of the lease was refused: %s", err_name(err));
	return c;
}

static void connection_close(struct connection **slot)
{
	struct connection *c = *slot;
	if (!c)
		return;
	*slot = NULL;
	group_wait(&c->requests);
	engine_close(c->handle);
	free(c);
}

/* A revoked host connects again, or a client without a lease does. No history allows what it writes. */
static void intruder_try(struct run *r, struct cluster_engine *e)
{
	static const uint8_t garbage[POOL_BLOCK_BYTES] = {1};
	struct engine *handle = handle_open(e);
	if (!handle)
		return;
	uint64_t kind = chance(r, 4);
	bool has_token = kind == 0, is_read_only = kind == 1, skips_admission = kind == 2;
	const struct engine_client client = {.token = has_token ? token_of(e->generation - 1)
								: (struct uuid){{0}},
					     .accepts_read_only = is_read_only};
	int refusal = has_token ? OXE_REVOKED : OXE_BUSY;
	bool is_right = skips_admission || engine_admit(handle, &client) == (is_read_only ? 0 : refusal);
	refusal = is_read_only ? OXE_ROFS : refusal;
	is_right = is_right && engine_write(handle, garbage, 0, sizeof(garbage), 0) == refusal &&
		   engine_zero(handle, 0, sizeof(garbage), 0) == refusal &&
		   engine_trim(handle, 0, sizeof(garbage)) == refusal;
	if (!is_right)
		cluster_fail(&r->cluster, "V13: a client %s was not refused",
			     has_token ? "with a revoked lease" : "without a lease");
	engine_close(handle);
}

/* ---- grants ----------------------------------------------------------------------------------------------------------------- */

static void revocation_check(struct run *r, const struct connection *c)
{
	if (!c->was_told)
		cluster_fail(&r->cluster, "V13: the handle of generation %u was not revoked", c->generation);
}

static void lease_grant(struct run *r, struct cluster_engine *e)
{
	struct cluster_volume *v = e->volume;
	e->generation = ++v->generation;
	r->report->grants++;
	LOG_INFO("world.lease", "another host gets the volume", F_UUID("volume", &v->id),
		 F_U64("generation", v->generation));
	if (chance(r, 2)) { /* else the successor connects before the change is announced */
		engines_lease_changed(e->exports, chance(r, 2) ? &v->id : NULL);
		revocation_check(r, e->holder);
		uint64_t deadline_ns = rt_now_ns(rt_current()) + chance(r, 100 * NS_PER_MS);
		if (chance(r, 2) && engines_lease_drain(e->exports, &v->id, deadline_ns) == 0)
			e->drained_below = e->generation;
	}
	struct connection *successor = connection_open(e);
	if (!successor)
		return;
	revocation_check(r, e->holder);
	e->revoked = e->holder;
	e->holder = successor;
	if (chance(r, 4))
		client_take_over(r, e);
	if (chance(r, 4) == 0)
		intruder_try(r, e);
}

static bool may_grant(const struct run *r, const struct cluster_engine *e)
{
	return r->revokes_hosts && !r->faults_are_over && !r->rollback.is_under_way && !e->is_over &&
	       is_owner(e) && e->volume->generation < GRANTS_MAX;
}

static void client_fiber(void *arg)
{
	struct cluster_engine *e = arg;
	client_main(e);
	group_done(&e->users);
}

static void export_add(struct run *r, struct cluster_engine *e)
{
	static struct engine_notes no_notes;
	const struct engine_mirror_options options = {.name = "v", .mirror = e->mirror, .notes = &no_notes};
	e->exports = engines_new(rt_current());
	engines_lease_policy_set(e->exports, &(struct engine_lease_policy){.ctx = e, .check = policy_check});
	int err = engines_add_mirror(e->exports, &options);
	if (!err && r->revokes_hosts &&
	    chance(r, 4) == 0) /* so that a revocation finds writes before the gate */
		err = engines_limit_set(e->exports, &e->volume->id,
					&(struct engine_limits){.iops[ENGINE_WRITES] = 100});
	if (err)
		cluster_fail(&r->cluster, "exporting a volume got %s", err_name(err));
}

void hosts_serve(struct run *r, struct cluster_engine *e)
{
	export_add(r, e);
	if (mirror_wait(e->mirror, UINT64_MAX / 2) == 0)
		e->holder = connection_open(e);
	if (!e->holder)
		engine_over(e);
	for (uint32_t i = 0; e->holder && i < e->volume->clients; i++)
		engine_spawn(e, "client", client_fiber);
	while (!e->is_over) {
		waitq_wait_until(&e->grant_due, rt_now_ns(rt_current()) + chance(r, 4 * NS_PER_S));
		if (!may_grant(r, e))
			continue;
		connection_close(&e->revoked);
		if (may_grant(r, e))
			lease_grant(r, e);
	}
}

void hosts_evict(struct cluster_engine *e)
{
	connection_close(&e->revoked);
	connection_close(&e->holder);
	if (engines_remove_mirror(e->exports, &e->volume->id))
		cluster_fail(&the_run->cluster, "a volume that no host has open is in use");
	engines_free(e->exports);
}
