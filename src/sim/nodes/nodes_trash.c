/*
 * nodes_trash.c: the cluster has a trash, so every other feature deletes and reverts through it. Rounds of its own make a local or replicated
 * volume with a snapshot, delete or revert it, and may use its name and id again. A later order undeletes it. The seed fails if
 *
 *     an undeleted volume or its snapshot does not hold what was written, or its successor has changed
 *     an undeletion takes a name that is in use, or a protected volume is deleted
 *     a volume cannot be undeleted in the end, although no pool was full and the metastore was not restored
 */
#include "sim/nodes/nodes_private.h"

#define ROUNDS_MAX 8u
#define IO_NS	   (5 * NS_PER_S)

enum { IN_SNAPSHOT, IN_HEAD, IN_SUCCESSOR, MARKS };

struct round {
	enum { ROUND_VOID, ROUND_TRASHED, ROUND_UNDELETED, ROUND_CHECKED } state;
	bool is_busy, is_revert, has_successor;
	struct uuid id, back_id;
	char name[16], back_name[24];
	uint64_t began_ns;
};

static struct round rounds[ROUNDS_MAX];
static uint32_t round_count;

static void trash_reset(bool is_drawn)
{
	(void)is_drawn;
	round_count = 0;
}

/* Writes the mark, or checks it. False: the volume could not be used. */
static bool mark_io(const struct round *r, enum path_op op, const struct uuid *volume_id,
		    const struct uuid *id, unsigned mark)
{
	const uint64_t expected = 1 + (uint64_t)(r - rounds) * MARKS + mark;
	_Alignas(RT_IO_ALIGN) uint64_t block[CELL_WORDS] = {op == PATH_READ ? 0 : expected};
	struct path path = {.deadline_ns = now_ns() + IO_NS};
	char snapshot[32];
	snprintf(snapshot, sizeof(snapshot), "%s@s", r->back_name);
	const bool is_done = path_open(&path, machine_serving(volume_id), id,
				       uuid_equal(id, volume_id) ? NULL : snapshot) &&
			     path_io(&path, op, 0, block) == 0;
	path_close(&path);
	if (is_done && block[0] != expected && !run.was_restored)
		nodes_fail("trash: after its undeletion, %s holds mark %llu instead of %llu", r->name,
			   (unsigned long long)block[0], (unsigned long long)expected);
	return is_done;
}

/* Any answer but the expected one leaves the round void. */
static void round_begin(struct round *r)
{
	char id[UUID_TEXT_LEN + 1], place[40], body[200];
	*r = (struct round){.id = rt_random_uuid(rt_current()),
			    .is_busy = true,
			    .is_revert = !world_chance(3),
			    .began_ns = now_ns()};
	snprintf(r->name, sizeof(r->name), "trash%u", (unsigned)(r - rounds));
	struct machine *m = machine_random();
	const unsigned replicas = (unsigned)world_chance(4);
	if (replicas)
		snprintf(place, sizeof(place), "\"replicas\":%u,\"min_in_sync\":%u", replicas,
			 1u + (replicas == 3 && world_chance(2)));
	else
		snprintf(place, sizeof(place), "\"pool\":\"%.11s\"", m->name);
	snprintf(body, sizeof(body), "{\"name\":\"%s\",\"id\":\"%s\",\"size_bytes\":1048576,%s}", r->name,
		 uuid_format(&r->id, id), place);
	if (api_on(m, NULL, "POST", body, "/v1/volumes") != 201 ||
	    !mark_io(r, PATH_WRITE_FUA, &r->id, &r->id, IN_SNAPSHOT) ||
	    api(NULL, "POST", "{\"name\":\"s\"}", "/v1/volumes/%s/snapshots?all=true", id) != 201 ||
	    !mark_io(r, PATH_WRITE_FUA, &r->id, &r->id, IN_HEAD))
		return;
	fiber_sleep(NS_PER_S); /* for its client to be gone */
	if (replicas && !world_chance(3)) {
		if (api(NULL, "PATCH", "{\"labels\":{\"deletion/protected\":\"true\"}}",
			"/v1/volumes/%s/labels", id) != 200)
			return;
		const int status = api(NULL, "DELETE", NULL, "/v1/volumes/%s", r->name);
		if (status == 204 && !run.was_restored)
			nodes_fail("trash: %s is protected, and was deleted", r->name);
		if (status != 409 || api(NULL, "PATCH", "{\"labels\":{\"deletion/protected\":null}}",
					 "/v1/volumes/%s/labels", id) != 200)
			return;
	}
	m = machine_serving(&r->id); /* another node may not have heard of it, and would call it deleted */
	char target[80];
	snprintf(target, sizeof(target), "/v1/volumes/%s%s", r->name, r->is_revert ? "/revert" : "");
	if (!m || (r->is_revert ? api_on(m, NULL, "POST", "{\"snapshot\":\"s\"}", target) != 200
				: api_on(m, NULL, "DELETE", NULL, target) != 204))
		return;
	r->has_successor = r->is_revert || !world_chance(3);
	if (!r->has_successor || ((r->is_revert || api_on(m, NULL, "POST", body, "/v1/volumes") == 201) &&
				  mark_io(r, PATH_WRITE_FUA, &r->id, &r->id, IN_SUCCESSOR)))
		r->state = ROUND_TRASHED;
}

static void round_undelete(struct round *r)
{
	char entry[UUID_TEXT_LEN + 1], body[60];
	struct js *reply;
	api(&reply, "GET", NULL, "/v1/trash?volume=%s", r->name);
	snprintf(entry, sizeof(entry), "%s", json_text(js_at(js_get(reply, "entries"), 0), "id"));
	js_free(reply);
	if (*entry && r->has_successor && !*r->back_name &&
	    api(NULL, "POST", "{}", "/v1/trash/%s/undelete", entry) == 200 && !run.was_restored)
		nodes_fail("trash: %s was undeleted, although its name is in use", r->name);
	snprintf(r->back_name, sizeof(r->back_name), "%s-back", r->name);
	snprintf(body, sizeof(body), "{\"name\":\"%s\"}", r->back_name);
	if (*entry)
		api(NULL, "POST", body, "/v1/trash/%s/undelete", entry);
	/* An earlier request without an answer may have done it. */
	if (api(&reply, "GET", NULL, "/v1/volumes/%s?all=true", r->back_name) == 200 &&
	    uuid_parse(json_text(reply, "id"), &r->back_id) == 0)
		r->state = ROUND_UNDELETED;
	js_free(reply);
}

static void round_check(struct round *r)
{
	struct js *reply = NULL;
	struct uuid snapshot_id;
	if (mark_io(r, PATH_READ, &r->back_id, &r->back_id, IN_HEAD) &&
	    (!r->has_successor || mark_io(r, PATH_READ, &r->id, &r->id, IN_SUCCESSOR)) &&
	    (r->is_revert || (api(&reply, "GET", NULL, "/v1/snapshots/%s@s?all=true", r->back_name) == 200 &&
			      uuid_parse(json_text(reply, "id"), &snapshot_id) == 0 &&
			      mark_io(r, PATH_READ, &r->back_id, &snapshot_id, IN_SNAPSHOT)))) {
		r->state = ROUND_CHECKED;
		LOG_INFO("world.undeletion_checked", r->is_revert ? "revert" : "deletion",
			 F_STR("name", r->name));
	}
	js_free(reply);
}

static void round_continue(struct round *r)
{
	if (r->is_busy)
		return;
	r->is_busy = true;
	/* An undeletion that has failed with its disk is shown until the pool is opened again. */
	if (r->state == ROUND_TRASHED || r->state == ROUND_UNDELETED)
		round_undelete(r);
	if (r->state == ROUND_UNDELETED)
		round_check(r);
	r->is_busy = false;
}

static void trash_order(struct volume *v)
{
	(void)v;
	if (round_count)
		round_continue(&rounds[world_chance(round_count)]);
	if (round_count == ROUNDS_MAX)
		return;
	struct round *r = &rounds[round_count++];
	round_begin(r);
	r->is_busy = false;
}

static void trash_begin(void)
{
	trash_order(NULL);
}

static bool may_be_lost(const struct round *r)
{
	machines_for_each (m)
		if (pool_was_full_since(m, r->began_ns))
			return true;
	return run.was_restored;
}

static bool is_ours(const char *name)
{
	return strncmp(name, "trash", strlen("trash")) == 0;
}

static const char *trash_finish(void)
{
	for (struct round *r = rounds; r < rounds + round_count; r++) {
		round_continue(r);
		if ((r->state == ROUND_TRASHED || r->state == ROUND_UNDELETED) && !may_be_lost(r))
			return complaint("trash: %s cannot be %s", r->name,
					 r->state == ROUND_TRASHED ? "undeleted"
								   : "read after its undeletion");
	}
	round_count = 0;
	const struct facts *facts = records();
	const struct fact_volume *f;
	const struct fact_local *local;
	struct id_list ids = {0};
	char id[UUID_TEXT_LEN + 1];
	list_for_each (f, &facts->volumes, link)
		if (is_ours(f->name))
			id_push(&ids, &f->id);
	list_for_each (local, &facts->locals, link)
		if (is_ours(local->name))
			id_push(&ids, &local->volume_id);
	for (size_t i = 0; i < ids.count; i++) {
		api(NULL, "PATCH", "{\"labels\":{\"deletion/protected\":null}}",
		    "/v1/volumes/%s/labels?all=true", uuid_format(&ids.ids[i], id));
		api(NULL, "DELETE", NULL, "/v1/volumes/%s?all=true", id);
	}
	free(ids.ids);
	return ids.count ? "trash: its volumes cannot be deleted" : NULL;
}

void trash_empty(void)
{
	struct js *reply;
	api(&reply, "GET", NULL, "/v1/trash");
	for (size_t i = 0; i < js_length(js_get(reply, "entries")); i++)
		api(NULL, "DELETE", NULL, "/v1/trash/%s",
		    json_text(js_at(js_get(reply, "entries"), i), "id"));
	js_free(reply);
}

const struct feature feature_trash = {.name = "trash",
				      .reset = trash_reset,
				      .begin = trash_begin,
				      .order = trash_order,
				      .finish = trash_finish};
