/*
 * nodes_primaries.c: primaries that move at will (control/primaries). Some volumes without clients begin on one node, and one more has a client that stays
 * on another. Nodes are rebooted, among all the other faults. The seed fails if
 *
 *     one of these is spread without having been forced to move before
 *     after the faults, one stays where it is although its cool-down is over
 *
 * The moves of all volumes also count for the crash-loop detector (nodes_recovery.c).
 */
#include "control/primaries/primary_plan.h"
#include "sim/nodes/nodes_private.h"

#define FOLLOWED    0u /* the index of the one with the client */
#define VOLUMES	    4u
#define READ_NS	    (5 * NS_PER_S)
#define PATIENCE_NS (120 * NS_PER_S) /* a longer cool-down is not waited for */

static struct {
	struct roamer {
		char name[12];
		struct uuid id;
	} all[VOLUMES];
	struct machine *client_machine;
	bool is_verified, client_stops, client_runs;
} roamers;

static void primaries_reset(bool is_drawn)
{
	(void)is_drawn;
	memset(&roamers, 0, sizeof(roamers));
}

/* By NBD, which its node forwards. */
static void client_main(void *arg)
{
	const struct roamer *r = arg;
	struct path path = {0};
	_Alignas(RT_IO_ALIGN) uint64_t block[CELL_WORDS];
	while (!roamers.client_stops) {
		path.deadline_ns = now_ns() + PROGRESS_NS;
		if (!path.m && path_open(&path, roamers.client_machine, &r->id, r->name) && !path.nbd)
			path_close(&path);
		if (path.m)
			(void)path_io(&path, PATH_READ, 0, block);
		fiber_sleep(path.m ? READ_NS : NS_PER_S);
	}
	path_close(&path);
	roamers.client_runs = false;
}

void roamer_client_disconnect(const char *name)
{
	roamers.client_stops |= strcmp(roamers.all[FOLLOWED].name, name) == 0;
}

static void primaries_begin(void)
{
	char body[160], id[UUID_TEXT_LEN + 1];
	struct machine *first = machine_random();
	for (struct roamer *r = roamers.all; r < roamers.all + VOLUMES; r++) {
		r->id = rt_random_uuid(rt_current());
		snprintf(r->name, sizeof(r->name), "roamer%u", (uint8_t)(r - roamers.all));
		snprintf(body, sizeof(body),
			 "{\"name\":\"%.11s\",\"id\":\"%s\",\"size_bytes\":1048576,\"replicas\":3}", r->name,
			 uuid_format(&r->id, id));
		if (api_on(first, NULL, "POST", body, "/v1/volumes") != 201)
			nodes_fail("primaries: %s cannot be created in a healthy cluster", r->name);
	}
	const struct fact_view *view = facts_view(records(), &roamers.all[FOLLOWED].id);
	for (uint32_t i = 0; i < view->count; i++)
		if (machine_of_pool(&view->pools[i]) != first)
			roamers.client_machine = machine_of_pool(&view->pools[i]);
	roamers.client_runs = true;
	fiber_spawn_big(rt_current(), "client", client_main, &roamers.all[FOLLOWED]);
}

static void primaries_order(struct volume *any)
{
	struct machine *m = machine_serving(&roamers.all[world_chance(VOLUMES)].id);
	(void)any;
	if (m)
		fault_begin(m, FAULT_SHUTDOWN, fault_duration_ns());
}

/* Nobody moves these volumes by hand, so two moves at will have a forced one between them. */
static void history_check(const struct roamer *r, const struct fact_volume *record)
{
	bool was_at_will = false;
	for (const struct fact_deed *d = record->deeds; d < record->deeds + record->deed_count; d++) {
		const bool is_at_will = d->kind == DEED_HOME_CLIENT || d->kind == DEED_HOME_SPREAD;
		const bool is_first = d == record->deeds && record->deed_count < FACT_DEEDS_MAX;
		/* The client may have been away for long enough, and come back. */
		const bool follows = r == &roamers.all[FOLLOWED] && d->kind == DEED_HOME_CLIENT;
		if (is_at_will && (was_at_will || is_first) && !follows)
			nodes_fail("primaries: %s has moved without a reason", r->name);
		if (fact_deed_moves_primary(d->kind))
			was_at_will = is_at_will;
	}
}

static const char *primaries_verify(void)
{
	const struct facts *f = records();
	for (const struct roamer *r = roamers.all; !roamers.is_verified && r < roamers.all + VOLUMES; r++) {
		const struct fact_volume *record = facts_volume(f, &r->id);
		const struct fact_view *view = facts_view(f, &r->id);
		if (!record || !view) /* it had diverged after a restore, and was deleted */
			continue;
		history_check(r, record);
		bool was_forced = false, has_fewer = false, has_clients_replica = false;
		bool may_move = primary_cool_down_ns(record) <= PATIENCE_NS;
		for (const struct fact_deed *d = record->deeds; d < record->deeds + record->deed_count; d++)
			if (fact_deed_moves_primary(d->kind))
				was_forced = d->kind != DEED_HOME_CLIENT && d->kind != DEED_HOME_SPREAD;
		for (uint32_t i = 0; i < view->count; i++) {
			const struct fact_pool *pool = facts_pool(f, &view->pools[i]);
			const struct fact_load *load = facts_load(f, &pool->node_id);
			may_move &= !pool->is_evacuating && !fact_pool_is_failing(pool);
			has_fewer |= (load ? load->homes : 0) + 2 <= facts_load(f, &record->home_id)->homes;
			has_clients_replica |= machine_of_pool(&pool->id) == roamers.client_machine;
		}
		if (r != &roamers.all[FOLLOWED] && may_move && was_forced && has_fewer)
			return complaint("%s has not moved to a node with fewer primaries", r->name);
		if (r == &roamers.all[FOLLOWED] && may_move && has_clients_replica &&
		    machine_serving(&r->id) != roamers.client_machine)
			return complaint("%s has not followed its client", r->name);
	}
	roamers.is_verified = roamers.client_stops = true;
	return roamers.client_runs ? "the client of roamer0 still waits" : NULL;
}

const struct feature feature_primaries = {.name = "primaries",
					  .reset = primaries_reset,
					  .begin = primaries_begin,
					  .order = primaries_order,
					  .verify = primaries_verify};
