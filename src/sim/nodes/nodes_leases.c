/*
 * nodes_leases.c: the clients of the first volume hold an exclusive lease, which passes from host to host through the API (V13):
 * by a revocation and a grant, or by a hand-over as in a live migration.
 *
 * The former host keeps its connection, and makes new ones to every node that has an engine. Once its successor has written, it tries to write
 * bytes that the data checker does not know. The seed fails if that succeeds, or a generation is granted twice, even after a metastore restore.
 */
#include "base/lease_token.h"
#include "control/record/document.h"
#include "sim/nodes/nodes_private.h"

#define TRY_NS (2 * NS_PER_S)

static struct {
	uint32_t grants;
	struct uuid claim; /* of the latest */
} leases;

static void leases_reset(bool is_drawn)
{
	(void)is_drawn;
	memset(&leases, 0, sizeof(leases));
}

/* First come the hosts that were cut off, which keep a migration from beginning. A revocation names the holder's node, so that a request that is delayed cannot revoke a later grant. */
static void obstacle_remove(const struct volume *v)
{
	char rest[60], release[80];
	struct js *lease;
	api_for(v, &lease, "GET", NULL, "/lease");
	const char *node = json_text(js_at(js_get(lease, "holders"), 0), "node_id");
	const struct js *cut_off = js_get(lease, "cut_off_hosts");
	snprintf(rest, sizeof(rest), "/lease?node=%s", node);
	for (size_t i = 0; i < js_length(cut_off); i++) {
		snprintf(release, sizeof(release), "{\"claim\":\"%s\"}",
			 json_text(js_at(cut_off, i), "claim"));
		api_for(v, NULL, "POST", release, "/lease/release");
	}
	if (*node && !js_length(cut_off))
		api_for(v, NULL, "DELETE", NULL, rest);
	js_free(lease);
}

/* The clients move to a new host, whoever holds the lease. Returns once that host has a token. */
static void token_get(struct volume *v, bool is_incoming)
{
	char body[140], text[UUID_TEXT_LEN + 1];
	const struct uuid claim = rt_random_uuid(rt_current());
	struct uuid token;
	snprintf(body, sizeof(body), "{\"node\":\"%.11s\",\"claim\":\"%s\",\"incoming\":%s}",
		 w.machines[leases.grants++ % w.machine_count].name, uuid_format(&claim, text),
		 is_incoming ? "true" : "false");
	v->awaits_lease = true;
	for (bool is_granted = false; !is_granted;) {
		struct js *reply;
		int status = api_for(v, &reply, "POST", body, "/lease");
		is_granted = uuid_parse(json_text(reply, "token"), &token) == 0;
		js_free(reply);
		if (status == 409)
			obstacle_remove(v);
		if (!is_granted)
			fiber_sleep(world_chance(status == 409 ? NS_PER_S : 4 * NS_PER_S));
	}
	if (lease_token_generation(&token) <= lease_token_generation(&v->token))
		nodes_fail("leases: generation %u of %s is granted after generation %u",
			   lease_token_generation(&token), v->name, lease_token_generation(&v->token));
	v->token = token;
	leases.claim = claim;
}

static void wait_end(struct volume *v)
{
	v->awaits_lease = false;
	/* The new holder's requests begin now, and have not failed yet. */
	for (struct client *c = v->clients; c < v->clients + CLIENTS; c++) {
		if (c->began_ns)
			c->began_ns = c->waiting_ns = now_ns();
		c->failed_ns = 0;
		c->err = 0;
	}
}

static void leases_begin(void)
{
	token_get(&run.volumes[0], false);
	wait_end(&run.volumes[0]);
}

static bool successor_has_written(const struct volume *v)
{
	return v->written_generation == lease_token_generation(&v->token);
}

/* A delayed request of an earlier host can replace the incoming one. */
static bool is_revoked(const struct volume *v)
{
	char token[UUID_TEXT_LEN + 1];
	struct js *lease;
	uuid_format(&v->token, token);
	api_for(v, &lease, "GET", NULL, "/lease");
	const bool is = document_u64(lease, "generation") >= lease_token_generation(&v->token) &&
			strcmp(json_text(js_get(lease, "incoming"), "token"), token) != 0 &&
			strcmp(json_text(js_at(js_get(lease, "holders"), 0), "token"), token) != 0;
	js_free(lease);
	return is;
}

/* The clients' first write takes the lease, unless the former host's release comes first. False: their token was revoked instead. */
static bool hand_over(struct volume *v)
{
	char release[80], text[UUID_TEXT_LEN + 1];
	snprintf(release, sizeof(release), "{\"claim\":\"%s\"}", uuid_format(&leases.claim, text));
	token_get(v, true);
	if (world_chance(3) == 0)
		api_for(v, NULL, "POST", release, "/lease/release");
	while (!successor_has_written(v)) {
		clients_hurry(v, 30 * NS_PER_MS);
		fiber_sleep(NS_PER_S);
		if (!successor_has_written(v) && is_revoked(v))
			return false;
	}
	return true;
}

static void revoked_write_try(const struct volume *v, struct path *p)
{
	_Alignas(RT_IO_ALIGN) uint64_t block[CELL_WORDS];
	const char *node = p->m->name;
	memset(block, 0xee, sizeof(block));
	p->deadline_ns = now_ns() + TRY_NS;
	if (path_io(p, PATH_WRITE_FUA, (uint32_t)world_chance(CELLS), block) == 0)
		nodes_fail("leases: generation %u of %s has written through node %s after its successor",
			   lease_token_generation(&p->token), v->name, node);
	path_close(p);
}

static void leases_order(struct volume *any)
{
	struct volume *v = &run.volumes[0];
	struct mirror_status status;
	struct path former = {.token = v->token, .deadline_ns = now_ns() + TRY_NS};
	(void)any;
	path_open(&former, primary_of(v), &v->id, v->name);
	if (v->awaits_lease) {
		path_close(&former);
		return;
	}
	clients_hurry(v, 30 * NS_PER_MS);
	if (world_chance(2) || !hand_over(v))
		token_get(v, false);
	wait_end(v);
	clients_hurry(v, 30 * NS_PER_MS);
	const uint64_t granted_ns = now_ns();
	while (!successor_has_written(v) && now_ns() < granted_ns + PROGRESS_NS)
		fiber_sleep(TICK_NS);
	bool is_fenced = v->written_generation > lease_token_generation(&former.token);
	if (former.m && is_fenced)
		revoked_write_try(v, &former);
	path_close(&former);
	/* By then a fault may have given the volume another primary. */
	fiber_sleep(world_chance(8 * NS_PER_S));
	machines_for_each (m) {
		former.deadline_ns = now_ns() + TRY_NS;
		if (is_fenced && (m == primary_of(v) || engine_status(m, &v->id, &status)) &&
		    path_open(&former, m, &v->id, v->name))
			revoked_write_try(v, &former);
	}
}

static const char *leases_finish(void)
{
	return run.volumes[0].awaits_lease ? "the lease of v0 is not granted, or not handed over" : NULL;
}

static const char *leases_verify(void)
{
	char volume[UUID_TEXT_LEN + 1];
	api_insist("DELETE", NULL, "/v1/volumes/%s/lease", uuid_format(&run.volumes[0].id, volume));
	return NULL;
}

const struct feature feature_leases = {.name = "leases",
				       .reset = leases_reset,
				       .begin = leases_begin,
				       .order = leases_order,
				       .finish = leases_finish,
				       .verify = leases_verify};
