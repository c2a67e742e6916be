/* report.c: see report.h. Each decoder follows the function that fills the same report on this node: change them together. */
#include "control/api/health/report.h"

#include "base/crc32c.h"
#include "base/prng.h"
#include "control/scrub/scrub.h"

#include <stdio.h>

static_assert(HEALTH_REPLICAS_MAX == VIEW_REPLICAS_MAX, "every replica has a health");

static uint64_t member_time(const struct js *object, const char *key)
{
	uint64_t wall_ns;
	return js_time(js_get(object, key), &wall_ns) ? wall_ns : 0;
}

/* ---- volumes ---- */

static void report_begin(struct volume_report *r, const struct uuid *id, const struct uuid *node,
			 const char *name)
{
	*r = (struct volume_report){.id = *id, .node_id = *node, .condition = {"", "", ""}};
	snprintf(r->name, sizeof(r->name), "%s", name);
}

static void replica_add_in_sync(struct volume_report *r, const struct uuid *pool_id)
{
	assert(r->replica_count < HEALTH_REPLICAS_MAX);
	r->replicas[r->replica_count++] =
		(struct replica_report){.pool_id = *pool_id, .role = ROLE_IN_SET, .is_open = true, .why = ""};
}

static enum replica_set_role role_named(const char *name)
{
	return strcmp(name, "member") == 0    ? ROLE_IN_SET
	       : strcmp(name, "joining") == 0 ? ROLE_JOINING
					      : ROLE_OUT_OF_SET;
}

/* The API names the causes that are no replica's and no pause; the others follow from what the engine does. */
static enum volume_wait wait_decode(const char *waits_for, const char *doing)
{
	for (enum volume_wait wait = 0; *waits_for && wait < VOLUME_WAITS; wait++)
		if (strcmp(waits_for, volume_wait_name(wait)) == 0)
			return wait;
	for (enum mirror_todo todo = 0; todo < MIRROR_TODOS; todo++)
		if (strcmp(doing, mirror_todo_name(todo)) == 0)
			return volume_wait_of_step(todo);
	return WAIT_OTHER;
}

static enum rebuild_pause pause_decode(const char *name)
{
	for (enum rebuild_pause pause = 0; pause < REBUILD_PAUSES; pause++)
		if (strcmp(name, rebuild_pause_name(pause)) == 0)
			return pause;
	return PAUSE_NONE;
}

static void state_set(struct volume_report *r, const char *state, const char *doing)
{
	r->is_creating = strcmp(state, "creating") == 0;
	r->is_adopting = strcmp(state, "adopting") == 0;
	r->is_served_by_pool = r->is_adopting && !*doing;
	r->is_deleting = strcmp(state, "deleting") == 0;
}

static struct replica_report replica_of(const struct node_copy_info *c)
{
	return (struct replica_report){.pool_id = c->pool_id,
				       .role = role_named(c->role),
				       .is_open = strcmp(c->session, "open") == 0,
				       .is_lost = strcmp(c->session, "lost") == 0,
				       .has_error = c->last_err != 0,
				       .is_corrupt = c->last_err == OXE_CORRUPT,
				       .is_ahead = c->is_ahead,
				       .is_stale = c->is_stale,
				       .has_trouble = *c->trouble,
				       .blocks_requests = c->blocks_requests,
				       .is_full = c->is_full,
				       .is_needed = c->is_needed,
				       .is_empty = c->is_empty,
				       .pause = c->pause,
				       .why = c->why,
				       .done_bytes = c->fill_done_bytes,
				       .total_bytes = c->fill_todo_bytes,
				       .lost_wall_ns = c->lost_since_wall_ns};
}

static struct replica_report replica_decode(const struct js *copy)
{
	return (struct replica_report){.pool_id = document_uuid(copy, "pool_id"),
				       .role = role_named(document_text(copy, "role")),
				       .is_open = document_is(copy, "session", "open"),
				       .is_lost = document_is(copy, "session", "lost"),
				       .has_error = *document_text(copy, "last_error"),
				       .is_corrupt = document_is(copy, "last_error", err_name(OXE_CORRUPT)),
				       .is_ahead = js_true(js_get(copy, "is_ahead")),
				       .is_stale = js_true(js_get(copy, "is_stale")),
				       .has_trouble = *document_text(copy, "trouble"),
				       .blocks_requests = js_true(js_get(copy, "blocks_requests")),
				       .is_full = js_true(js_get(copy, "is_full")),
				       .is_needed = js_true(js_get(copy, "is_needed")),
				       .is_empty = js_true(js_get(copy, "is_empty")),
				       .pause = pause_decode(document_text(copy, "rebuild_pause")),
				       .why = document_text(copy, "why"),
				       .done_bytes = document_u64(copy, "fill_done_bytes"),
				       .total_bytes = document_u64(copy, "fill_total_bytes"),
				       .lost_wall_ns = member_time(copy, "lost_since")};
}

static struct restore_status *restore_decode(const struct js *restore)
{
	if (!js_is_object(restore))
		return NULL;
	const struct js *standby = js_get(restore, "standby");
	struct restore_status *status = mem_alloc(sizeof(*status));
	*status = (struct restore_status){
		.kind = mem_strdup(document_text(restore, "kind")),
		.state = mem_strdup(document_text(restore, "state")),
		.target = mem_strdup(document_text(restore, "target")),
		.message = mem_strdup(document_text(restore, "message")),
		.hint = mem_strdup(document_text(restore, "hint")),
		.waiting_requests = document_u64(restore, "waiting_requests"),
		.waiting_ms = document_u64(restore, "waiting_ms"),
		.is_standby = js_is_object(standby),
		.behind = mem_strdup(document_text(standby, "behind")),
		.backup_wall_ns =
			member_time(standby, js_text(js_get(standby, "point")) ? "point" : "backup_created")};
	return status;
}

void volume_report_fill(struct api *api, const struct node_volume *v, struct volume_report *out)
{
	const struct node_mirror_info *m = &v->mirror;
	report_begin(out, &v->info.id, node_id(api->node), v->info.name);
	if (node_volume_lacks_key(api->node, v))
		memcpy(out->missing_key, master_keys_describe(api->node, v->info.key.master_id).id,
		       sizeof(out->missing_key));
	out->is_replicated = v->is_mirrored;
	out->is_damaged = v->info.is_damaged;
	out->is_open = v->info.open_count > 0;
	out->waited_ms = v->waited_ns / NS_PER_MS;
	out->restore = restore_status_get(api->restores, v);
	if (!out->is_replicated) {
		out->pool_id = v->pool_id;
		memcpy(out->pool, v->pool_name, sizeof(out->pool));
		return;
	}
	out->node_id = m->home_id;
	out->serves = m->serves;
	state_set(out, m->state, m->doing);
	out->wait = m->wait;
	out->epoch = m->epoch;
	out->scrub = m->scrub;
	out->resync = m->resync;
	out->power_wait_s = m->power_wait_s;
	if (m->has_condition) {
		out->condition.reason = m->condition.reason;
		out->condition.message = m->condition.message;
		out->condition.hint = m->condition.hint;
		out->condition.command_at = m->condition.command_at;
		out->condition.since_wall_ns = m->condition.since_wall_ns;
	}
	for (uint32_t i = 0; i < m->copy_count; i++)
		out->replicas[out->replica_count++] = replica_of(&m->copies[i]);
}

void volume_report_decode(struct js *volume, const struct uuid *from, struct volume_report *out)
{
	const struct js *mirror = js_get(volume, "mirror"), *encryption = js_get(volume, "encryption");
	const struct uuid id = document_uuid(volume, "id");
	report_begin(out, &id, from, document_text(volume, "name"));
	if (js_true(js_get(encryption, "is_key_missing")))
		snprintf(out->missing_key, sizeof(out->missing_key), "%s",
			 document_text(encryption, "master_key_id"));
	out->is_replicated = js_is_object(mirror);
	out->is_damaged = js_true(js_get(volume, "is_damaged"));
	out->is_open = document_u64(volume, "open_count") > 0;
	out->waited_ms = document_u64(volume, "waited_ms");
	out->restore = restore_decode(js_get(volume, "restore"));
	out->shown = volume;
	if (!out->is_replicated) {
		const struct js *status = js_get(volume, "status");
		out->pool_id = document_uuid(volume, "pool_id");
		snprintf(out->pool, sizeof(out->pool), "%s", document_text(volume, "pool"));
		out->disk_is_failing = document_is(status, "reason", health_cause_name(WHY_DISK_FAILING));
		out->disk_is_stalled = document_is(status, "reason", health_cause_name(WHY_REPLICA_STALLED));
		return;
	}
	const struct js *scrub = js_get(mirror, "scrub"), *condition = js_at(js_get(mirror, "conditions"), 0);
	const struct js *copies = js_get(mirror, "copies"), *in_sync = js_get(mirror, "in_sync");
	out->node_id = document_uuid(mirror, "home_id");
	out->serves = js_true(js_get(mirror, "serves"));
	state_set(out, document_text(mirror, "state"), document_text(mirror, "doing"));
	out->wait = wait_decode(document_text(mirror, "waits_for"), document_text(mirror, "doing"));
	out->epoch = document_u64(mirror, "epoch");
	out->scrub = (struct node_scrub_info){.is_running = js_true(js_get(scrub, "is_running")),
					      .differed_bytes = document_u64(scrub, "differed_bytes"),
					      .repaired_bytes = document_u64(scrub, "repaired_bytes"),
					      .lost_bytes = document_u64(scrub, "unreadable_bytes")};
	const struct js *resync = js_get(mirror, "resync");
	out->resync =
		(struct mirror_resync_status){.done_bytes = document_u64(resync, "done_bytes"),
					      .total_bytes = document_u64(resync, "total_bytes"),
					      .left_s = document_u64(resync, "seconds_left"),
					      .holds_requests = js_true(js_get(resync, "holds_requests"))};
	out->power_wait_s = document_u64(mirror, "power_wait_seconds");
	out->condition.reason = document_text(condition, "reason");
	out->condition.message = document_text(condition, "message");
	out->condition.hint = document_text(condition, "hint");
	/* The hint is "ADVICE: COMMAND". */
	const size_t command_len = strlen(document_text(condition, "command")),
		     hint_len = strlen(out->condition.hint);
	out->condition.command_at =
		command_len && command_len + strlen(": ") <= hint_len ? hint_len - command_len : 0;
	out->condition.since_wall_ns = member_time(condition, "since");
	for (size_t i = 0; i < js_length(copies) && out->replica_count < HEALTH_REPLICAS_MAX; i++)
		out->replicas[out->replica_count++] = replica_decode(js_at(copies, i));
	for (size_t i = 0; i < js_length(in_sync) && out->replica_count < HEALTH_REPLICAS_MAX; i++) {
		struct uuid pool_id;
		const char *text = js_text(js_at(in_sync, i));
		if (text && uuid_parse(text, &pool_id) == 0)
			replica_add_in_sync(out, &pool_id);
	}
}

void volume_report_clear(struct volume_report *r)
{
	restore_status_free(r->restore);
	r->restore = NULL;
}

/* ---- plain volumes ---- */

bool volume_report_is_plain(const struct volume_report *r)
{
	if (*r->missing_key || r->is_damaged || r->restore || r->waited_ms >= HEALTH_WAIT_MS)
		return false;
	for (const struct replica_report *c = r->replicas; c < r->replicas + r->replica_count; c++)
		if (c->role != ROLE_IN_SET || !c->is_open || c->has_error || c->has_trouble || c->is_full ||
		    c->is_stale || c->is_ahead)
			return false;
	return !r->is_replicated ||
	       (r->serves && !r->is_creating && !r->is_adopting && !r->is_deleting && !*r->condition.reason &&
		!r->scrub.differed_bytes && !r->resync.total_bytes);
}

void volume_report_of_record(const struct fact_volume *record, const struct fact_view *view,
			     struct volume_report *out)
{
	report_begin(out, &record->id, &record->home_id, record->name);
	out->is_replicated = out->serves = true;
	out->epoch = view->epoch;
	for (uint32_t i = 0; i < view->count; i++)
		replica_add_in_sync(out, &view->pools[i]);
}

void volume_report_of_inventory(const struct fact_local *entry, const struct fact_pool *pool,
				struct volume_report *out)
{
	report_begin(out, &entry->volume_id, &pool->node_id, entry->name);
	out->pool_id = pool->id;
	memcpy(out->pool, pool->name, sizeof(out->pool));
}

struct js *volume_report_show(const struct volume_report *r)
{
	char text[UUID_TEXT_LEN + 1];
	struct js *o = js_object();
	assert(volume_report_is_plain(r));
	js_set_uuid(o, "id", &r->id);
	js_set_text(o, "name", r->name);
	if (r->waited_ms)
		js_set_u64(o, "waited_ms", r->waited_ms);
	if (!r->is_replicated) {
		js_set_text(o, "pool", r->pool);
		js_set_uuid(o, "pool_id", &r->pool_id);
		js_set_bool(o, "is_damaged", r->is_damaged);
		return o;
	}
	struct js *mirror = js_object(), *in_sync = js_array();
	for (uint32_t i = 0; i < r->replica_count; i++)
		js_push_text(in_sync, uuid_format(&r->replicas[i].pool_id, text));
	js_set_uuid(mirror, "home_id", &r->node_id);
	js_set_bool(mirror, "serves", r->serves);
	js_set_u64(mirror, "epoch", r->epoch);
	js_set(mirror, "in_sync", in_sync);
	js_set(o, "mirror", mirror);
	return o;
}

uint64_t volume_report_hash(const struct volume_report *r)
{
	assert(volume_report_is_plain(r));
	uint64_t pools = crc32c(0, &r->pool_id, sizeof(r->pool_id));
	for (uint32_t i = 0; i < r->replica_count; i++) /* in any order */
		pools += crc32c(0, &r->replicas[i].pool_id, sizeof(struct uuid));
	uint64_t volume =
		(uint64_t)crc32c(0, &r->id, sizeof(r->id)) << 32 | crc32c(0, r->name, strlen(r->name));
	return hash_u64(hash_u64(hash_u64(volume) + pools) + r->epoch) >>
	       11; /* every JSON reader holds 53 bits */
}

/* ---- pools and nodes ---- */

struct pool_report pool_report_of(const struct node *n, const struct node_pool_info *info)
{
	static const struct pool_stats none;
	const struct pool_stats *s = info->has_stats ? &info->stats : &none;
	struct pool_report r = {
		.id = info->id, .node_id = *node_id(n), .disk_stalled_ms = s->disk_stalled_ns / NS_PER_MS};
	memcpy(r.name, info->name, sizeof(r.name));
	r.facts = (struct pool_health_facts){.contact = CONTACT_RESPONDS,
					     .is_open = info->state == NODE_POOL_OPEN,
					     .disk_is_stalled = r.disk_stalled_ms >= HEALTH_DISK_STALL_MS,
					     .disk_is_failing = s->disk_is_failing,
					     .has_many_errors =
						     info->has_stats && pool_uncleared_errors(n, &info->id) >=
										FACT_FAILING_ERRORS,
					     .lost_volumes = s->catalog_damaged,
					     .lost_pages = s->metadata_pages_lost > 0,
					     .file_system_is_full = s->disk_is_full,
					     .is_block_device = info->is_block_device,
					     .file_is_deleted = info->file_deleted.reason != NULL,
					     .is_full = pool_space_is_full(s->total_bytes - s->unbacked_bytes,
									   s->free_bytes, s->reserve_bytes)};
	return r;
}

struct pool_report pool_report_decode(struct js *pool, const struct uuid *from)
{
	const struct js *space = js_get(pool, "space"), *damage = js_get(pool, "damage");
	struct pool_report r = {.id = document_uuid(pool, "id"),
				.node_id = *from,
				.disk_stalled_ms = document_u64(pool, "disk_stalled_ms"),
				.shown = pool};
	snprintf(r.name, sizeof(r.name), "%s", document_text(pool, "name"));
	r.facts = (struct pool_health_facts){
		.contact = CONTACT_RESPONDS,
		.is_open = document_is(pool, "state", "open"),
		.disk_is_stalled = r.disk_stalled_ms >= HEALTH_DISK_STALL_MS,
		.disk_is_failing = js_true(js_get(pool, "disk_is_failing")),
		.has_many_errors = js_true(js_get(js_get(pool, "checksums"), "is_failing")),
		.lost_volumes = js_true(js_get(damage, "is_list_damaged")),
		.lost_pages = document_u64(damage, "metadata_pages_lost") > 0,
		.file_system_is_full = js_true(js_get(space, "is_file_system_full")),
		.is_block_device = js_true(js_get(pool, "is_block_device")),
		.file_is_deleted =
			document_is(js_at(js_get(pool, "conditions"), 0), "reason", POOL_FILE_DELETED),
		.is_full = pool_space_is_full(
			document_u64(space, "total_bytes") - document_u64(space, "unbacked_bytes"),
			document_u64(space, "free_bytes"), document_u64(space, "reserve_bytes"))};
	return r;
}

struct node_report node_report_decode(const struct js *report)
{
	const struct js *is_ready = js_get(report, "is_ready");
	return (struct node_report){.lacks_metastore = is_ready && !js_true(js_get(report, "has_metastore")),
				    .is_not_ready = is_ready && !js_true(is_ready),
				    .lists_volumes = js_get(report, "volumes") != NULL,
				    .limit_reached = document_text(report, "limit_reached"),
				    .master_key_error = document_text(js_get(report, "master_keys"), "error"),
				    .delays = js_get(report, "delays")};
}
