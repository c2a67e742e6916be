/* show.c: things as JSON. One function a kind, so that lists, replies to changes and single lookups all say the same. */
#include "control/api/placement_warnings.h"
#include "control/api/route.h"
#include "control/api/routes_caps.h"
#include "control/api/routes_mounts.h"
#include "control/primaries/primaries.h"
#include "control/api/routes_keys.h"
#include "control/backup/backup_term.h"
#include "control/restore/restore.h"
#include "control/api/routes_groups.h"
#include "control/api/routes_labels.h"
#include "control/api/routes_schedules.h"
#include "control/api/selection.h"
#include "control/record/limits.h"
#include "control/scrub/scrub.h"

#include <stdio.h>

struct js *show_condition(const char *pool_name, const struct node_condition *c)
{
	struct js *o = js_object();
	if (*pool_name)
		js_set_text(o, "pool", pool_name);
	js_set_text(o, "reason", c->reason);
	js_set_text(o, "message", c->message);
	js_set_text(o, "hint", c->hint);
	if (c->command_at)
		js_set_text(o, "command", c->hint + c->command_at);
	js_set_time(o, "since", c->since_wall_ns);
	return o;
}

static struct js *show_pool_space(const struct pool_stats *s)
{
	struct js *o = js_object();
	js_set_u64(o, "total_bytes", s->total_bytes);
	js_set_u64(o, "data_bytes", s->data_bytes);
	js_set_u64(o, "metadata_bytes", s->metadata_bytes);
	js_set_u64(o, "journal_bytes", s->journal_bytes);
	js_set_u64(o, "free_bytes", s->free_bytes);
	js_set_u64(o, "reserve_bytes", s->reserve_bytes);
	js_set_u64(o, "unbacked_bytes", s->unbacked_bytes);
	js_set_bool(o, "is_file_system_full", s->disk_is_full);
	if (s->trash_limit_bytes != UINT64_MAX)
		js_set_u64(o, "trash_limit_bytes", s->trash_limit_bytes);
	return o;
}

static struct js *show_recovery(const struct node_pool_info *pool)
{
	struct js *o = js_object();
	js_set_u64(o, "open_us", pool->open_ns / NS_PER_US);
	js_set_u64(o, "recovery_us", pool->stats.recovery_ns / NS_PER_US);
	js_set_u64(o, "records", pool->stats.recovery_records);
	js_set_u64(o, "blocks_verified", pool->stats.recovery_blocks_verified);
	js_set_u64(o, "blocks_rejected", pool->stats.recovery_blocks_rejected);
	return o;
}

static struct js *show_damage(const struct pool_stats *s)
{
	struct js *o = js_object();
	js_set_bool(o, "is_list_damaged", s->catalog_damaged);
	js_set_u64(o, "damaged_volume_count", s->damaged_volume_count);
	js_set_u64(o, "metadata_pages_lost", s->metadata_pages_lost);
	return o;
}

static struct js *show_checksums(const struct pool_checksum_stats *s)
{
	struct js *o = js_object();
	js_set_bool(o, "is_enabled", true);
	js_set_bool(o, "stores_hashes", true);
	js_set_bool(o, "survives_kill", true);
	js_set_u64(o, "errors", s->errors);
	js_set_u64(o, "unverified_bytes", 0);
	js_set_u64(o, "accepted_blocks", s->accepted_blocks);
	js_set_u64(o, "cache_bytes", 0);
	js_set_u64(o, "cache_misses", 0);
	return o;
}

static struct js *show_check(const struct pool_stats *s)
{
	struct js *o = js_object();
	js_set_u64(o, "pages_read", s->check_pages_read);
	js_set_u64(o, "pages_total", s->check_pages_total);
	return o;
}

struct js *show_disk(const struct disk_health *disk)
{
	struct js *o = js_object();
	js_set_text(o, "model", *disk->model ? disk->model : NULL);
	js_set_text(o, "serial", *disk->serial ? disk->serial : NULL);
	js_set(o, "wear_percent", disk->has_wear ? js_number(disk->wear_percent) : js_null());
	js_set(o, "temperature_celsius",
	       disk->temperature_celsius ? js_number(disk->temperature_celsius) : js_null());
	return o;
}

struct js *show_pool_bare(const struct node_pool_info *pool)
{
	struct js *o = js_object(), *conditions = js_array();
	js_set_uuid(o, "id", &pool->id);
	js_set_text(o, "name", pool->name);
	js_set_text(o, "path", pool->path);
	js_set_bool(o, "is_block_device", pool->is_block_device);
	js_set_text(o, "state", node_pool_state_name(pool->state));
	if (pool->file_deleted.reason) /* first, where other nodes look for it */
		js_push(conditions, show_condition("", &pool->file_deleted));
	if (pool->has_condition)
		js_push(conditions, show_condition("", &pool->condition));
	if (pool->disk_warning.reason)
		js_push(conditions, show_condition("", &pool->disk_warning));
	if (pool->disk_heat.reason)
		js_push(conditions, show_condition("", &pool->disk_heat));
	js_set(o, "conditions", conditions);
	js_set(o, "disk", show_disk(&pool->disk));
	js_set_u64(o, "opens", pool->opens);
	js_set_u64(o, "attempts", pool->attempts);
	if (!pool->has_stats)
		return o;
	js_set(o, "space", show_pool_space(&pool->stats));
	js_set_u64(o, "disk_stalled_ms", pool->stats.disk_stalled_ns / NS_PER_MS);
	js_set_bool(o, "disk_is_failing", pool->stats.disk_is_failing);
	js_set(o, "recovery", show_recovery(pool));
	js_set(o, "damage", show_damage(&pool->stats));
	js_set(o, "checksums", show_checksums(&pool->checksums));
	js_set_u64(o, "volume_count", pool->stats.volume_count);
	js_set_u64(o, "snapshot_count", pool->stats.snapshot_count);
	js_set_u64(o, "layer_count", pool->stats.layer_count);
	if (pool->stats.check_pages_total)
		js_set(o, "check", show_check(&pool->stats));
	return o;
}

/* JSON cannot carry a path that is not UTF-8, but a URI can. Returns `to`. */
static char *path_encode(char *to, size_t size_bytes, const char *path)
{
	bool is_plain = text_is_printable(path);
	size_t used = 0;
	for (; *path && used + 4 <= size_bytes; path++) {
		unsigned char c = (unsigned char)*path;
		if (is_plain || (c > ' ' && c < 0x7f && !strchr("%&#", c)))
			to[used++] = *path;
		else
			used += (size_t)snprintf(to + used, 4, "%%%02X", c);
	}
	to[used] = '\0';
	return to;
}

/* Where a client reaches the volume: as the NBD URI scheme has it, nbd+unix:///NAME?socket=PATH, nbd://HOST:PORT/NAME; and
 * nvme+tcp://HOST:PORT/NQN. */
static void push_uri(struct js *uris, const struct node_address *a, const char *export_name, const char *nqn)
{
	char path[3 * NODE_PATH_MAX], uri[sizeof(path) + ENGINE_EXPORT_NAME_MAX + NODE_NQN_SIZE + 64];
	if (a->protocol == NODE_NVME_TCP)
		snprintf(uri, sizeof(uri), "nvme+tcp://%s/%s", strchr(a->text, ':') + 1, nqn);
	else if (strncmp(a->text, "unix:", 5) == 0)
		snprintf(uri, sizeof(uri), "nbd%s+unix:///%s?socket=%s", a->tls ? "s" : "", export_name,
			 path_encode(path, sizeof(path), a->text + 5));
	else
		snprintf(uri, sizeof(uri), "nbd%s://%s/%s", a->tls ? "s" : "", strchr(a->text, ':') + 1,
			 export_name);
	js_push_text(uris, uri);
}

/* Every node serves a replicated volume over NBD. `nqn` is NULL if this one is not its primary. */
static struct js *show_uris(struct node *n, const char *export_name, const char *nqn)
{
	const struct node_address *addresses;
	struct js *uris = js_array();
	size_t count = node_addresses(n, &addresses);
	for (size_t i = 0; i < count; i++)
		if (nqn || addresses[i].protocol == NODE_NBD)
			push_uri(uris, &addresses[i], export_name, nqn);
	return uris;
}

static void push_path(void *ctx, const char *address)
{
	js_push_text(ctx, strchr(address, ':') + 1);
}

static struct js *show_paths(struct node *n, const struct uuid *volume_id)
{
	struct js *paths = js_array();
	node_volume_paths_walk(n, volume_id, push_path, paths);
	return paths;
}

static struct js *show_copy(const struct node_copy_info *c)
{
	struct js *o = js_object();
	js_set_text(o, "pool", c->pool_name);
	js_set_uuid(o, "pool_id", &c->pool_id);
	js_set_text(o, "node", c->node_name);
	js_set_text(o, "role", c->role);
	js_set_text(o, "session", c->session);
	js_set_text(o, "last_error", c->last_err ? err_name(c->last_err) : "");
	js_set_text(o, "why", c->why);
	js_set_time(o, "lost_since", c->lost_since_wall_ns);
	js_set_u64(o, "filled_bytes", c->filled_bytes);
	js_set_u64(o, "compared_bytes", c->compared_bytes);
	js_set_u64(o, "fill_done_bytes", c->fill_done_bytes);
	js_set_u64(o, "fill_total_bytes", c->fill_todo_bytes);
	js_set_u64(o, "joins_failed", c->joins_failed);
	js_set_text(o, "trouble", c->trouble);
	js_set_bool(o, "blocks_requests", c->blocks_requests);
	js_set_bool(o, "is_full", c->is_full);
	js_set_bool(o, "is_stale", c->is_stale);
	js_set_bool(o, "is_ahead", c->is_ahead);
	js_set_bool(o, "is_needed", c->is_needed);
	js_set_text(o, "rebuild_pause", rebuild_pause_name(c->pause));
	js_set_bool(o, "is_empty", c->is_empty);
	return o;
}

static struct js *show_scrub(const struct node_scrub_info *s)
{
	struct js *o = js_object();
	js_set_bool(o, "is_running", s->is_running);
	js_set_u64(o, "runs_done", s->runs_done);
	js_set_u64(o, "done_bytes", s->done_bytes);
	js_set_u64(o, "todo_bytes", s->todo_bytes);
	js_set_u64(o, "differed_bytes", s->differed_bytes);
	js_set_u64(o, "repaired_bytes", s->repaired_bytes);
	js_set_u64(o, "unreadable_bytes", s->lost_bytes);
	return o;
}

static struct js *show_wish(const struct volume_wish *w)
{
	if (!w->replicas)
		return js_null();
	struct js *o = js_object();
	js_set_u64(o, "replicas", w->replicas);
	js_set_text(o, "spread", wish_spread_name(w->spread));
	js_set_text(o, "locality", wish_locality_name(w->locality));
	js_set_text(o, "tags", w->tags);
	if (w->automatic_from)
		js_set_bool(o, "is_automatic", true);
	return o;
}

static struct js *show_mirror(struct api *api, const struct uuid *volume_id, const struct node_mirror_info *m)
{
	struct node_condition unmet;
	struct js *o = js_object(), *copies = js_array(), *conditions = js_array();
	js_set_text(o, "home", m->home_name);
	js_set_uuid(o, "home_id", &m->home_id);
	const struct facts *facts = node_facts(api->node);
	const struct fact_volume *record = facts ? facts_volume(facts, volume_id) : NULL;
	const struct fact_node *pinned = record ? primary_pinned_to(facts, record) : NULL;
	js_set_text(o, "pinned_to",
		    pinned ? node_call(api->node, &pinned->id, (char[NODE_NAME_SIZE]){0}) : "");
	js_set_bool(o, "is_here", m->is_here);
	js_set_text(o, "state", m->state);
	js_set_bool(o, "serves", m->serves);
	js_set_text(o, "doing", m->doing);
	js_set_text(o, "waits_for", volume_wait_name(m->wait));
	js_set(o, "wish", show_wish(&m->wish));
	js_set_u64(o, "min_in_sync", u64_max(m->wish.min_in_sync, 1));
	js_set_bool(o, "has_chosen_minimum", m->wish.has_chosen_minimum);
	js_set_text(o, "quorum", wish_quorum_name(m->has_majority_rule ? QUORUM_MAJORITY : QUORUM_METASTORE));
	js_set_text(o, "quorum_setting", wish_quorum_name(m->wish.quorum));
	js_set_u64(o, "epoch", m->epoch);
	js_set_u64(o, "intents", m->intent_count);
	js_set_u64(o, "unsettled", m->unsettled_count);
	js_set_u64(o, "held_requests", m->held_requests);
	for (uint32_t i = 0; i < m->copy_count; i++)
		js_push(copies, show_copy(&m->copies[i]));
	js_set(o, "copies", copies);
	js_set(o, "scrub", show_scrub(&m->scrub));
	if (m->has_condition)
		js_push(conditions, show_condition("", &m->condition));
	if (manager_condition(api->manager, volume_id, &unmet))
		js_push(conditions, show_condition("", &unmet));
	js_set(o, "conditions", conditions);
	js_set(o, "paths", show_paths(api->node, volume_id));
	if (m->power_wait_s)
		js_set_u64(o, "power_wait_seconds", m->power_wait_s);
	if (m->resync.total_bytes) {
		struct js *resync = js_object();
		js_set_u64(resync, "done_bytes", m->resync.done_bytes);
		js_set_u64(resync, "total_bytes", m->resync.total_bytes);
		js_set_u64(resync, "seconds_left", m->resync.left_s);
		js_set_bool(resync, "holds_requests", m->resync.holds_requests);
		js_set(o, "resync", resync);
	}
	return o;
}

struct js *show_node(const struct node_info *node)
{
	struct js *o = js_object();
	js_set_uuid(o, "id", &node->id);
	js_set_text(o, "name", node->name);
	js_set_text(o, "address", node->address);
	js_set_text(o, "zone", node->zone);
	js_set_bool(o, "zone_is_fixed", node->zone_is_fixed);
	js_set_text(o, "duty", node->duty);
	js_set_bool(o, "is_outdated", node->is_outdated);
	js_set_bool(o, "is_lost", node->is_lost);
	js_set_bool(o, "lacks_address", node->lacks_address);
	js_set_bool(o, "leads", node->leads);
	js_set_bool(o, "is_this", node->is_this);
	js_set_bool(o, "is_alive", node->is_alive);
	js_set_u64(o, "pool_count", node->pool_count);
	js_set_u64(o, "volume_count", node->volume_count);
	js_set_time(o, "maintenance_since", node->maintenance_wall_ns);
	return o;
}

struct js *show_pool_record(const struct node_pool_record *p)
{
	struct js *o = js_object();
	js_set_uuid(o, "id", &p->id);
	js_set_text(o, "name", p->name);
	js_set_text(o, "node", p->node_name);
	js_set_uuid(o, "node_id", &p->node_id);
	js_set_bool(o, "is_open", p->is_open);
	js_set_bool(o, "is_evacuating", p->is_evacuating);
	js_set_bool(o, "is_damaged", p->is_damaged);
	js_set_text(o, "tags", p->tags);
	js_set_u64(o, "size_bytes", p->size_bytes);
	js_set_u64(o, "free_bytes", p->free_bytes);
	js_set_u64(o, "copy_count", p->copy_count);
	js_set_bool(o, "has_volumes", p->has_volumes);
	return o;
}

struct js *show_rebuilt(const struct node_rebuilt *v)
{
	struct js *o = js_object();
	js_set_uuid(o, "id", &v->id);
	js_set_text(o, "name", v->name);
	js_set_u64(o, "size_bytes", v->size_bytes);
	js_set_u64(o, "copy_count", v->copy_count);
	js_set_u64(o, "member_count", v->member_count);
	js_set_bool(o, "can_be_rebuilt", v->can);
	js_set_bool(o, "is_rebuilt", v->is_done);
	js_set_text(o, "message", v->message);
	return o;
}

/* Null: not known here. */
static void set_known_u64(struct js *o, const char *name, bool is_known, uint64_t value)
{
	if (is_known)
		js_set_u64(o, name, value);
	else
		js_set(o, name, js_null());
}

struct js *show_volume_bare(struct api *api, const struct node_volume *v, const char *selection)
{
/* The value is only made if it is selected. */
#define SET(setter, name, ...) (selection_has(selection, name) ? setter(o, name, __VA_ARGS__) : (void)0)
	struct node *n = api->node;
	struct js *o = js_object();
	char export_name[ENGINE_EXPORT_NAME_MAX + 1], nqn[NODE_NQN_SIZE];
	node_volume_nqn(&v->info.id, nqn);
	if (v->is_mirrored)
		snprintf(export_name, sizeof(export_name), "%s", v->info.name);
	else
		snprintf(export_name, sizeof(export_name), "%s/%s", v->pool_name, v->info.name);
	js_set_uuid(o, "id", &v->info.id);
	js_set_text(o, "name", v->info.name);
	const struct fact_volume *record = node_facts(n) ? facts_volume(node_facts(n), &v->info.id) : NULL;
	SET(js_set_text, "claim", record && *record->claim ? record->claim : NULL);
	SET(js_set_text, "former_claim", record && *record->former_claim ? record->former_claim : NULL);
	SET(js_set, "labels", show_labels(n, &v->info.id));
	SET(js_set_text, "pool", v->pool_name);
	SET(js_set_uuid, "pool_id", &v->pool_id);
	SET(js_set_u64, "size_bytes", v->info.size_bytes);
	SET(js_set_u64, "block_size_bytes", v->info.lba_bytes);
	SET(js_set_time, "created", v->info.created_wall_ns);
	SET(js_set_uuid, "head_id", &v->info.head_id);
	set_known_u64(o, "own_bytes", node_volume_has_usage(v), v->info.own_bytes);
	SET(set_known_u64, "head_bytes", node_volume_has_usage(v), v->info.head_bytes);
	SET(set_known_u64, "snapshot_delta_bytes", node_volume_has_usage(v), v->space.delta_bytes);
	SET(set_known_u64, "deleted_origin_bytes", node_volume_has_usage(v), v->space.deleted_origin_bytes);
	SET(js_set, "snapshot_cap", show_snapshot_cap(n, &v->info.id));
	SET(set_known_u64, "snapshot_count", node_volume_has_snapshot_count(v), v->info.snapshot_count);
	js_set_u64(o, "open_count", v->info.open_count);
	SET(js_set_u64, "waited_ms", v->waited_ns / NS_PER_MS);
	SET(js_set_bool, "is_clone", v->info.is_clone);
	SET(js_set_uuid, "origin_id", &v->info.origin_id);
	SET(js_set_bool, "is_flattening", v->info.is_flattening);
	SET(js_set_bool, "is_damaged", v->info.is_damaged);
	const struct fact_pool *small = selection_has(selection, "too_small_pool")
						? volume_small_pool(node_facts(n), v, v->info.size_bytes)
						: NULL;
	if (small)
		js_set_text(o, "too_small_pool", small->name);
	encryption_show(n, v, o);
	js_set(o, "restore", restore_show(api->restores, v));
	SET(js_set, "take_over",
	    js_is_object(js_get(js_get(o, "restore"), "standby")) ? js_null() : term_show(n, &v->info.id));
	SET(js_set, "scrub", scrub_show(api->scrubs, v));
	SET(js_set, "limits", limits_show(&v->limits));
	SET(js_set, "lease", show_lease(n, &v->info.id));
	SET(js_set, "broken_mount", show_broken_mount(n, &v->info.id));
	SET(js_set_text, "nqn", nqn);
	bool is_elsewhere = v->is_mirrored && !v->mirror.is_here;
	SET(js_set, "uris", show_uris(n, export_name, is_elsewhere ? NULL : nqn));
	SET(js_set, "mirror", v->is_mirrored ? show_mirror(api, &v->info.id, &v->mirror) : js_null());
	return o;
#undef SET
}

struct js *show_volume_to(const struct call *c, const struct node_volume *v, const char *selection)
{
	struct js *volume = show_volume_bare(c->api, v, selection);
	if (!c->request->is_passed_on)
		return volume;
	const struct js *uris = js_get(volume, "uris");
	struct js *reachable = js_array();
	for (size_t i = 0; i < js_length(uris); i++)
		if (!strstr(js_text(js_at(uris, i)), "+unix:"))
			js_push_also(reachable, js_at(uris, i));
	js_set(volume, "uris", reachable);
	if (js_is_object(js_get(volume, "mirror")))
		js_set_bool(js_get(volume, "mirror"), "is_here", false);
	return volume;
}

struct js *show_host(const struct node_host *host)
{
	struct js *o = js_object();
	js_set_text(o, "nqn", host->nqn);
	js_set_bool(o, "has_secret", host->has_secret);
	js_set_bool(o, "has_controller_secret", host->has_controller_secret);
	js_set_bool(o, "has_tls_key", host->has_tls_key);
	return o;
}

static struct js *show_registrant(const struct node_registrant *one)
{
	struct js *o = js_object();
	char key[19];
	snprintf(key, sizeof(key), "0x%llx", (unsigned long long)one->key);
	js_set_uuid(o, "host_id", &one->host_id);
	js_set_text(o, "key", key);
	js_set_bool(o, "is_holder", one->is_holder);
	return o;
}

struct js *show_reservation(const struct node_reservation *r)
{
	struct js *o = js_object(), *registrants = js_array();
	js_set_bool(o, "is_unreadable", r->is_unreadable);
	js_set_text(o, "type", r->type);
	js_set_bool(o, "persists", r->persists);
	js_set_u64(o, "generation", r->generation);
	for (size_t i = 0; i < r->count; i++)
		js_push(registrants, show_registrant(&r->registrants[i]));
	js_set(o, "registrants", registrants);
	return o;
}

struct js *show_association(const struct nvmf_association *a)
{
	struct js *o = js_object();
	js_set_text(o, "host", a->hostnqn);
	js_set_uuid(o, "host_id", &a->host_id);
	js_set_text(o, "peer", a->peer);
	js_set_text(o, "subsystem", a->subnqn);
	js_set_text(o, "volume", a->name);
	js_set_uuid(o, "id", &a->id);
	js_set_u64(o, "controller", a->controller);
	js_set_u64(o, "io_queues", a->io_queues);
	js_set_time(o, "since", a->since_wall_ns);
	js_set_u64(o, "keep_alive_ms", a->keep_alive_ms);
	js_set_u64(o, "commands", a->commands);
	js_set_u64(o, "errors", a->errors);
	js_set_bool(o, "is_tls", a->is_tls);
	js_set_bool(o, "is_authenticated", a->is_authenticated);
	js_set_bool(o, "header_digest", a->header_digest);
	js_set_bool(o, "data_digest", a->data_digest);
	js_set_bool(o, "is_registrant", a->is_registrant);
	js_set_bool(o, "is_holder", a->is_holder);
	js_set_bool(o, "is_elsewhere", a->is_elsewhere);
	return o;
}

struct js *show_nvme_stats(const struct nvmf_stats *s)
{
	struct js *o = js_object();
	js_set_u64(o, "connections", s->connections);
	js_set_u64(o, "controllers", s->controllers);
	js_set_u64(o, "connections_accepted", s->connections_accepted);
	js_set_u64(o, "connections_refused", s->connections_refused);
	js_set_u64(o, "connections_dropped", s->connections_dropped);
	js_set_u64(o, "commands", s->commands);
	js_set_u64(o, "errors", s->errors);
	js_set_u64(o, "hosts_refused", s->hosts_refused);
	js_set_u64(o, "hosts_proved", s->hosts_proved);
	js_set_u64(o, "proofs_failed", s->proofs_failed);
	return o;
}

struct js *show_snapshot(const struct node *n, const struct node_snapshot *s)
{
	struct js *o = js_object();
	char nqn[NODE_NQN_SIZE], schedule[POOL_NAME_MAX + 1];
	node_snapshot_nqn(&s->info.id, nqn);
	js_set_uuid(o, "id", &s->info.id);
	js_set_text(o, "name", s->info.name);
	js_set_text(o, "volume", s->volume_name);
	js_set_uuid(o, "volume_id", &s->info.volume_id);
	js_set_text(o, "pool", s->pool_name);
	js_set_uuid(o, "pool_id", &s->pool_id);
	js_set_u64(o, "size_bytes", s->info.size_bytes);
	js_set_time(o, "created", s->info.created_wall_ns);
	set_known_u64(o, "own_bytes", !s->lacks_usage, s->info.own_bytes);
	js_set_uuid(o, "parent_id", &s->info.parent_id);
	set_known_u64(o, "child_count", !s->lacks_usage, s->info.child_count);
	js_set_u64(o, "open_count", s->info.open_count);
	js_set(o, "group", show_group_of(n, &s->info.id));
	js_set_text(o, "schedule", snapshot_schedule_name(&s->info, schedule));
	js_set_text(o, "nqn", nqn);
	return o;
}

struct js *show_ublk(const struct ublk_info *a)
{
	struct js *o = js_object();
	char path[32];
	rt_blk_path(a->number, path);
	js_set_uuid(o, "id", &a->id);
	js_set_text(o, "volume", a->name);
	js_set_text(o, "device", a->number == UBLK_NO_NUMBER ? "" : path);
	js_set_text(o, "state", node_ublk_state_name(a));
	js_set_u64(o, "size_bytes", a->size_bytes);
	js_set_u64(o, "block_size_bytes", a->lba_bytes);
	js_set_bool(o, "read_only", a->read_only);
	js_set_bool(o, "is_link_taken", a->is_link_taken);
	js_set_text(o, "message", a->message);
	js_set_bool(o, "is_nbd", a->is_nbd);
	return o;
}

struct js *show_job(const struct node_job *job, const char *state)
{
	struct js *o = js_object();
	js_set_uuid(o, "id", &job->id);
	js_set_text(o, "kind", job->kind);
	js_set_text(o, "state", state);
	js_set_text(o, "subject", job->subject);
	js_set_text(o, "pool", job->pool_name);
	js_set_u64(o, "done_bytes", job->done_bytes);
	js_set_u64(o, "total_bytes", job->total_bytes);
	js_set_bool(o, "is_cancellable", job->is_cancellable);
	if (job->blocked_err && strcmp(state, "running") == 0) {
		char message[200];
		const bool is_fill = strcmp(job->kind, "fill") == 0;
		snprintf(message, sizeof(message), "blocked: %s",
			 is_fill && job->blocked_err == OXE_NOSPC
				 ? "the rebuild pauses to free space, keeps what it has copied, and goes on "
				   "by itself; see 'oxbow volume why'"
			 : is_fill && job->blocked_err == OXE_NOTREADY
				 ? "the rebuild waits for its next try; see 'oxbow volume why'"
			 : job->blocked_err == OXE_BUSY ? "a rebuild still needs the deleted snapshot; it is "
							  "merged when it has been copied"
			 : job->blocked_err == OXE_CLOSED
				 ? "the replica is offline; the rebuild resumes when it is back"
			 : job->blocked_err == OXE_IO ? "a block cannot be read or written; 'oxbow volume "
							"scrub' repairs or lists damaged blocks"
						      : err_text(job->blocked_err));
		js_set_text(o, "message", message);
	}
	return o;
}

static struct js *show_op(const struct engine_stats *s, enum engine_op op)
{
	struct js *o = js_object();
	js_set_u64(o, "ops", s->ops[op]);
	js_set_u64(o, "bytes", s->bytes[op]);
	js_set_u64(o, "errors", s->errors[op]);
	js_set_u64(o, "p50_us", hist_quantile(&s->latency_ns[op], 500) / NS_PER_US);
	js_set_u64(o, "p99_us", hist_quantile(&s->latency_ns[op], 990) / NS_PER_US);
	js_set_u64(o, "p999_us", hist_quantile(&s->latency_ns[op], 999) / NS_PER_US);
	return o;
}

/* By the volume's limits. */
static struct js *show_held(const struct engine_stats *s)
{
	struct js *o = js_object();
	js_set_u64(o, "now", s->held);
	js_set_u64(o, "ops", s->held_ns.count);
	js_set_u64(o, "p50_us", hist_quantile(&s->held_ns, 500) / NS_PER_US);
	js_set_u64(o, "p99_us", hist_quantile(&s->held_ns, 990) / NS_PER_US);
	return o;
}

struct engine_list {
	struct js *list;
	unsigned *shown;
};

/* False at the end of a turn. */
static bool push_engine(void *ctx, const char *name, const struct engine_stats *s)
{
	struct engine_list *l = ctx;
	struct js *o = js_object();
	js_set_text(o, "export", name);
	js_set_u64(o, "in_flight", s->in_flight);
	js_set_u64(o, "open_count", s->open_count);
	js_set(o, "held", show_held(s));
	for (int op = 0; op < ENGINE_OPS; op++)
		js_set(o, node_op_name((enum engine_op)op), show_op(s, (enum engine_op)op));
	js_push(l->list, o);
	return ++*l->shown % API_TURN_OBJECTS != 0;
}

struct js *show_engine_stats(struct api *api, unsigned *shown)
{
	struct engine_list l = {js_array(), shown};
	uint64_t place = 0;
	while (node_exports_go_on(api->node, &place, push_engine, &l))
		fiber_yield();
	return l.list;
}

struct js *show_process(struct node *n)
{
	struct node_process p;
	struct js *o = js_object();
	node_process_stats(n, &p);
	js_set_u64(o, "resident_bytes", p.resident_bytes);
	js_set_u64(o, "virtual_bytes", p.virtual_bytes);
	js_set_u64(o, "cpu_ms", p.cpu_ns / NS_PER_MS);
	js_set_u64(o, "open_files", p.open_files);
	js_set_u64(o, "threads", p.threads);
	if (p.io_backend) {
		js_set_text(o, "io_backend", p.io_backend);
		js_set_text(o, "io_backend_reason", p.io_backend_reason);
	}
	return o;
}
