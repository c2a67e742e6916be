/* facts_value.c: records of the metastore, to and from JSON. See facts.h. */
#include "control/record/facts_value.h"

#include "control/migrate/migrate.h"
#include "control/record/document.h"
#include "control/record/key_record.h"
#include "control/record/limits.h"

#include <stdio.h>

/* The state of a volume with a key, or with a minimum of in-sync replicas, begins with these. Release 0.5.0 refuses the record otherwise. */
#define MINIMUM_PREFIX	 "minimum-"
#define ENCRYPTED_PREFIX "encrypted-"

/* ---- out ------------------------------------------------------------------------------------------------------------ */

static struct js *record_begin(void)
{
	struct js *o = js_object();
	js_set_u64(o, "format", FACT_FORMAT);
	return o;
}

static char *record_end(struct js *o)
{
	char *text = js_print(o, false);
	js_free(o);
	return text;
}

char *fact_format_value(uint32_t store_format)
{
	struct js *o = js_object();
	js_set_u64(o, "format", store_format);
	return record_end(o);
}

char *fact_node_value(const struct fact_node *node)
{
	struct js *o = record_begin(), *addresses = js_array();
	js_set_text(o, "name", node->name);
	for (uint32_t i = 0; i < node->address_count; i++)
		js_push_text(addresses, node->addresses[i]);
	js_set(o, "addresses", addresses);
	js_set_text(o, "zone", node->zone);
	js_set_text(o, "duty", node_duty_name(node->duty == DUTY_MAINTENANCE ? DUTY_CORDONED : node->duty));
	if (node->duty == DUTY_MAINTENANCE)
		js_set_bool(o, "in_maintenance", true);
	if (node->duty == DUTY_MAINTENANCE && node->maintenance_ms)
		js_set_u64(o, "maintenance_ms", node->maintenance_ms);
	if (node->zone_is_assigned)
		js_set_bool(o, "zone_is_assigned", true);
	if (node->is_outdated)
		js_set_bool(o, "is_outdated", true);
	if (node->is_lost)
		js_set_bool(o, "is_lost", true);
	if (node->has_tls_off)
		js_set_bool(o, "has_tls_off", true);
	js_set_uuid(o, "ask_key", &node->ask_key);
	js_set_uuid(o, "boot", &node->boot_id);
	js_set_bool(o, "enforces_leases", true); /* or 0.5.0 does not read the release */
	js_set_u64(o, "release", node->release);
	if (node->is_upgrading)
		js_set_bool(o, "is_upgrading", true);
	js_set_bool(o, "is_restarting", node->is_restarting);
	if (node->stopping_lease)
		js_set_u64(o, "stopping_lease", node->stopping_lease);
	js_set_u64(o, "volumes_max", node->volumes_max);
	js_set_u64(o, "replicas_max", node->replicas_max);
	js_set_u64(o, "connections_max", node->connections_max);
	js_set_u64(o, "reactors", node->reactors);
	if (node->master_key_ids[0]) {
		char id[MASTER_KEY_ID_TEXT_SIZE];
		struct js *keys = js_array();
		for (uint32_t i = 0; i < KEYRING_KEYS_MAX && node->master_key_ids[i]; i++)
			js_push_text(keys, master_key_id_format(node->master_key_ids[i], id));
		js_set(o, "master_keys", keys);
	}
	return record_end(o);
}

char *fact_sign_value(const struct uuid *node_id, uint64_t lease, uint32_t starts, uint64_t first_wall_ns,
		      bool denies_death)
{
	struct js *o = record_begin();
	js_set_uuid(o, "node", node_id);
	js_set_u64(o, "lease", lease);
	js_set_u64(o, "release", RELEASE_CURRENT);
	if (denies_death)
		js_set_bool(o, "denies_death", true);
	if (starts) {
		js_set_u64(o, "starts", starts);
		js_set_u64(o, "first_wall_ns", first_wall_ns);
	}
	return record_end(o);
}

char *fact_pool_value(const struct fact_pool *pool)
{
	struct js *o = record_begin();
	js_set_text(o, "name", pool->name);
	js_set_uuid(o, "node", &pool->node_id);
	js_set_bool(o, "is_open", pool->is_open);
	js_set_u64(o, "size_bytes", pool->size_bytes);
	js_set_u64(o, "free_bytes", pool->free_bytes);
	js_set_bool(o, "has_volumes", pool->has_volumes);
	js_set_bool(o, "is_damaged", pool->is_damaged);
	js_set_bool(o, "is_full", pool->is_full);
	js_set_text(o, "tags", pool->tags);
	js_set_bool(o, "is_evacuating", pool->is_evacuating);
	if (pool->unbacked_bytes)
		js_set_u64(o, "unbacked_bytes", pool->unbacked_bytes);
	if (pool->overhead_bytes)
		js_set_u64(o, "overhead_bytes", pool->overhead_bytes);
	if (pool->is_file_system_full)
		js_set_bool(o, "is_file_system_full", true);
	if (pool->is_stalled)
		js_set_bool(o, "is_stalled", true);
	if (pool->is_write_through)
		js_set_bool(o, "is_write_through", true);
	if (pool->is_file_deleted)
		js_set_bool(o, "is_file_deleted", true);
	if (pool->checksum_errors)
		js_set_u64(o, "checksum_errors", pool->checksum_errors);
	if (pool->disk_errors)
		js_set_u64(o, "disk_errors", pool->disk_errors);
	if (pool->disk_errors_cleared)
		js_set_u64(o, "disk_errors_cleared", pool->disk_errors_cleared);
	if (pool->scrub_request_ms)
		js_set_u64(o, "scrub_request_ms", pool->scrub_request_ms);
	return record_end(o);
}

static const char *const state_names[] = {"creating", "live", "deleting", "adopting"};

const char *fact_state_name(enum fact_state state)
{
	return state_names[state];
}

static const char *const deed_names[DEED_KINDS] = {
	"home-asked",	  "home-silent",  "home-restarting", "home-cut-off",  "home-no-network",
	"home-stranded",  "home-drained", "home-downgraded", "home-stopping", "home-maintenance",
	"home-lacks-key", "home-client",  "home-spread",     "home-pinned",   "copy-missing",
	"copy-moved",	  "copy-local",	  "copy-surplus",    "copy-asked",    "copy-added",
	"copy-removed",	  "copy-full",	  "copy-balanced"};

static struct js *deed_value(const struct fact_deed *d)
{
	struct js *o = js_object();
	js_set_u64(o, "wall_ns", d->wall_ns);
	js_set_text(o, "did", deed_names[d->kind]);
	js_set_uuid(o, "id", &d->id);
	js_set_uuid(o, "from", &d->from_id);
	return o;
}

/* What a record means that has neither "chosen_minimum" nor "automatic_minimum". Release 0.5.0 refuses a "min_in_sync" of 1. */
static bool minimum_looks_chosen(const struct volume_wish *w)
{
	return w->min_in_sync > 1 || w->automatic_from;
}

static void wish_add(struct js *o, const struct fact_volume *v)
{
	struct js *placed = js_array();
	char text[UUID_TEXT_LEN + 1];
	js_set_u64(o, "replicas", v->wish.replicas);
	js_set_text(o, "spread", wish_spread_name(v->wish.spread));
	js_set_text(o, "locality", wish_locality_name(v->wish.locality));
	js_set_text(o, "tags", v->wish.tags);
	if (v->wish.automatic_from)
		js_set_u64(o, "automatic_from", v->wish.automatic_from);
	for (uint32_t i = 0; i < v->placed_count; i++)
		js_push_text(placed, uuid_format(&v->placed[i], text));
	js_set(o, "placed", placed);
	struct js *pinned = NULL;
	for (uint32_t i = 0; i < v->placed_count; i++) {
		if (!v->is_pinned[i])
			continue;
		pinned = pinned ? pinned : js_array();
		js_push_text(pinned, uuid_format(&v->placed[i], text));
	}
	if (pinned)
		js_set(o, "pinned", pinned);
}

char *fact_volume_value(const struct fact_volume *v)
{
	struct js *o = record_begin(), *deeds = js_array();
	js_set_text(o, "name", v->name);
	js_set_u64(o, "size_bytes", v->size_bytes);
	js_set_u64(o, "block_size_bytes", v->lba_bytes);
	js_set_uuid(o, "home", &v->home_id);
	if (!uuid_is_nil(&v->leaving_id))
		js_set_uuid(o, "leaving", &v->leaving_id);
	if (!uuid_is_nil(&v->pinned_home_id))
		js_set_uuid(o, "pinned_home", &v->pinned_home_id);
	else
		js_set_text(o, "pinned_home", "");
	char state[32];
	snprintf(state, sizeof(state), "%s%s%s", v->wish.min_in_sync > 1 ? MINIMUM_PREFIX : "",
		 volume_key_is_set(&v->key) ? ENCRYPTED_PREFIX : "",
		 v->is_incomplete && v->state == FACT_LIVE ? "incomplete" : fact_state_name(v->state));
	js_set_text(o, "state", state);
	key_record_encode(o, &v->key);
	js_set_u64(o, "created_wall_ns", v->created_wall_ns);
	if (engine_limits_any(&v->limits))
		js_set(o, "limits", limits_show(&v->limits));
	if (v->wish.replicas)
		wish_add(o, v);
	if (v->wish.min_in_sync > 1)
		js_set_u64(o, "min_in_sync", v->wish.min_in_sync);
	if (minimum_looks_chosen(&v->wish) != v->wish.has_chosen_minimum)
		js_set_bool(o, v->wish.has_chosen_minimum ? "chosen_minimum" : "automatic_minimum", true);
	if (v->wish.quorum != QUORUM_AUTO)
		js_set_text(o, "quorum", wish_quorum_name(v->wish.quorum));
	if (v->used_bytes)
		js_set_u64(o, "used_bytes", v->used_bytes);
	if (!uuid_is_nil(&v->full_pool_id))
		js_set_uuid(o, "full_pool", &v->full_pool_id);
	if (v->disposal.keep_s) {
		struct js *trash = js_object();
		js_set_uuid(trash, "entry", &v->disposal.entry_id);
		js_set_u64(trash, "keep_s", v->disposal.keep_s);
		js_set_uuid(trash, "reverted", &v->disposal.reverted_id);
		js_set(o, "trash", trash);
	}
	if (!uuid_is_nil(&v->undeleted_from))
		js_set_uuid(o, "undeleted_from", &v->undeleted_from);
	if (v->growing_to_bytes)
		js_set_u64(o, "growing_to_bytes", v->growing_to_bytes);
	if (!uuid_is_nil(&v->size_revert_id))
		js_set_uuid(o, "size_revert", &v->size_revert_id);
	if (v->replaced_wall_ns)
		js_set_u64(o, "replaced_wall_ns", v->replaced_wall_ns);
	overruled_encode(&v->overruled, o);
	volume_requests_encode(o, &v->requests);
	if (v->has_local_client)
		js_set_bool(o, "has_local_client", true);
	if (*v->first_pool)
		js_set_text(o, "first_pool", v->first_pool);
	if (*v->claim)
		js_set_text(o, "claim", v->claim);
	else if (*v->former_claim)
		js_set_text(o, "former_claim", v->former_claim);
	if (!uuid_is_nil(&v->origin_layer_id)) {
		js_set_uuid(o, "origin", &v->origin_volume_id);
		js_set_uuid(o, "origin_snapshot", &v->origin_layer_id);
		js_set_bool(o, "is_flat", v->is_flat);
	}
	for (uint32_t i = 0; i < v->deed_count; i++)
		js_push(deeds, deed_value(&v->deeds[i]));
	js_set(o, "deeds", deeds);
	js_set_u64(o, "homes_lost", v->homes_lost);
	return record_end(o);
}

char *fact_name_value(const struct uuid *volume_id)
{
	struct js *o = record_begin();
	js_set_uuid(o, "volume", volume_id);
	return record_end(o);
}

char *fact_attachment_value(const struct fact_attachment *a)
{
	struct js *o = record_begin();
	js_set_text(o, "volume", a->volume);
	js_set_bool(o, "is_exclusive", a->is_exclusive);
	return record_end(o);
}

char *fact_local_value(const struct fact_local *local)
{
	struct js *o = record_begin();
	js_set_text(o, "name", local->name);
	js_set_u64(o, "size_bytes", local->size_bytes);
	js_set_u64(o, "block_size_bytes", local->lba_bytes);
	js_set_u64(o, "created_wall_ns", local->created_wall_ns);
	char id[MASTER_KEY_ID_TEXT_SIZE];
	if (local->master_key_id)
		js_set_text(o, "master_key", master_key_id_format(local->master_key_id, id));
	return record_end(o);
}

char *fact_settings_value(const struct fact_settings *settings)
{
	struct js *o = record_begin();
	if (settings->has_automatic_replicas)
		js_set_bool(o, "automatic_replicas", true);
	js_set_u64(o, "default_replicas", settings->default_replicas);
	if (settings->trash_s)
		js_set_u64(o, "trash_s", settings->trash_s);
	if (settings->is_local_chosen)
		js_set_bool(o, "is_local_chosen", true);
	if (settings->is_trash_off)
		js_set_bool(o, "is_trash_off", true);
	if (settings->refuses_second_writer)
		js_set_bool(o, "refuse_second_writer", true);
	return record_end(o);
}

char *fact_lease_value(const struct lease *lease)
{
	struct js *o = record_begin();
	lease_encode(lease, o);
	return record_end(o);
}

char *fact_number_value(const struct uuid *node_id)
{
	struct js *o = record_begin();
	js_set_uuid(o, "node", node_id);
	return record_end(o);
}

/* ---- in --------------------------------------------------------------------------------------------------------------- */

static int uuid_text(const struct js *value, struct uuid *out)
{
	const char *text = js_text(value);
	return text && uuid_parse(text, out) == 0 && !uuid_is_nil(out) ? 0 : OXE_CORRUPT;
}

static int uuid_member(const struct js *o, const char *key, struct uuid *out)
{
	return uuid_text(js_get(o, key), out);
}

static int text_member(const struct js *o, const char *key, char *out, size_t size_bytes)
{
	const char *text = js_text(js_get(o, key));
	if (!text || strlen(text) >= size_bytes)
		return OXE_CORRUPT;
	memcpy(out, text, strlen(text) + 1);
	return 0;
}

static int name_member(const struct js *o, char out[POOL_NAME_MAX + 1])
{
	int err = text_member(o, "name", out, POOL_NAME_MAX + 1);
	return err || pool_name_check(out) ? OXE_CORRUPT : 0;
}

static int tags_member(const struct js *o, char out[TAGS_SIZE])
{
	int err = text_member(o, "tags", out, TAGS_SIZE);
	return err || tags_check(out) ? OXE_CORRUPT : 0;
}

int fact_record_parse(const struct meta_entry *e, struct js **out)
{
	char why[120];
	uint64_t format;
	*out = NULL;
	if (js_parse(e->value, e->value_len_bytes, out, why, sizeof(why)) != 0)
		return OXE_CORRUPT;
	int err = js_u64(js_get(*out, "format"), &format) ? 0 : OXE_CORRUPT;
	const bool is_of_store = e->key && strcmp(e->key, "format") == 0;
	if (!err && format != FACT_FORMAT && !(is_of_store && format == STORE_FORMAT))
		err = OXE_VERSION;
	if (err) {
		js_free(*out);
		*out = NULL;
	} else if (e->key) {
		migrate_record(e->key, *out);
	}
	return err;
}

int fact_number_decode(const struct meta_entry *e, uint32_t *number, struct uuid *node_id)
{
	struct js *o;
	char key[FACT_KEY_SIZE];
	*number = 0;
	for (const char *p = e->key + strcspn(e->key, "/") + 1; *p >= '0' && *p <= '9' && *number < 1000; p++)
		*number = *number * 10 + (uint32_t)(*p - '0');
	fact_number_key(key, *number);
	if (strcmp(key, e->key) != 0)
		return OXE_CORRUPT;
	int err = fact_record_parse(e, &o);
	if (!err)
		err = uuid_member(o, "node", node_id);
	js_free(o);
	return err;
}

/* 0, for no limit, if it is missing. */
static uint32_t limit_member(const struct js *o, const char *key)
{
	uint64_t value;
	return js_u64(js_get(o, key), &value) ? (uint32_t)u64_min(value, UINT32_MAX) : 0;
}

int fact_node_decode(const struct js *o, struct fact_node *n)
{
	const struct js *addresses = js_get(o, "addresses");
	const char *duty = js_text(js_get(o, "duty"));
	if (text_member(o, "name", n->name, sizeof(n->name)) || !*n->name || !js_is_array(addresses) ||
	    text_member(o, "zone", n->zone, sizeof(n->zone)) || !duty || node_duty_parse(duty, &n->duty))
		return OXE_CORRUPT;
	if (!js_is_null(js_get(o, "ask_key")) && uuid_member(o, "ask_key", &n->ask_key))
		return OXE_CORRUPT;
	if (!js_is_null(js_get(o, "boot")) && uuid_member(o, "boot", &n->boot_id))
		return OXE_CORRUPT;
	if (n->duty == DUTY_CORDONED && js_true(js_get(o, "in_maintenance")))
		n->duty = DUTY_MAINTENANCE;
	n->release = (enum release)u64_min(limit_member(o, "release"), UINT8_MAX);
	n->zone_is_assigned = js_true(js_get(o, "zone_is_assigned"));
	n->is_outdated = js_true(js_get(o, "is_outdated"));
	n->is_lost = js_true(js_get(o, "is_lost"));
	n->has_tls_off = js_true(js_get(o, "has_tls_off"));
	n->is_upgrading = js_true(js_get(o, "is_upgrading"));
	n->is_restarting = js_true(js_get(o, "is_restarting"));
	(void)!js_u64(js_get(o, "maintenance_ms"), &n->maintenance_ms);
	(void)!js_u64(js_get(o, "stopping_lease"), &n->stopping_lease);
	n->volumes_max = limit_member(o, "volumes_max");
	n->replicas_max = limit_member(o, "replicas_max");
	n->connections_max = limit_member(o, "connections_max");
	n->reactors = limit_member(o, "reactors");
	for (uint32_t i = 0; i < KEYRING_KEYS_MAX && (i == 0 || n->master_key_ids[i - 1]); i++)
		n->master_key_ids[i] = master_key_id_parse(js_text(js_at(js_get(o, "master_keys"), i)));
	for (size_t i = 0; i < js_length(addresses) && n->address_count < FACT_ADDRESSES_MAX; i++) {
		const char *text = js_text(js_at(addresses, i));
		if (!text || strlen(text) >= FACT_TEXT_MAX)
			return OXE_CORRUPT;
		memcpy(n->addresses[n->address_count++], text, strlen(text) + 1);
	}
	return 0;
}

int fact_local_decode(const struct js *o, struct fact_local *local)
{
	uint64_t lba_bytes;
	if (!js_u64(js_get(o, "size_bytes"), &local->size_bytes) ||
	    !js_u64(js_get(o, "block_size_bytes"), &lba_bytes) || lba_bytes > UINT32_MAX ||
	    !js_u64(js_get(o, "created_wall_ns"), &local->created_wall_ns))
		return OXE_CORRUPT;
	local->lba_bytes = (uint32_t)lba_bytes;
	local->master_key_id = master_key_id_parse(js_text(js_get(o, "master_key")));
	return name_member(o, local->name);
}

int fact_settings_decode(const struct js *o, struct fact_settings *settings)
{
	uint64_t replicas;
	if (!js_u64(js_get(o, "default_replicas"), &replicas) || replicas >= VIEW_REPLICAS_MAX)
		return OXE_CORRUPT;
	settings->has_automatic_replicas = !replicas && js_true(js_get(o, "automatic_replicas"));
	settings->default_replicas = (uint32_t)replicas;
	settings->trash_s = (uint32_t)u64_min(document_u64(o, "trash_s"), UINT32_MAX);
	settings->is_local_chosen =
		!replicas && !settings->has_automatic_replicas && js_true(js_get(o, "is_local_chosen"));
	settings->is_trash_off = !settings->trash_s && js_true(js_get(o, "is_trash_off"));
	settings->refuses_second_writer = js_true(js_get(o, "refuse_second_writer"));
	return 0;
}

int fact_attachment_decode(const struct js *o, struct fact_attachment *a)
{
	a->is_exclusive = js_true(js_get(o, "is_exclusive"));
	return text_member(o, "volume", a->volume, sizeof(a->volume));
}

int fact_leader_decode(const struct js *o, struct uuid *node_id)
{
	return uuid_member(o, "node", node_id);
}

int fact_pool_decode(const struct js *o, struct fact_pool *p)
{
	int err = name_member(o, p->name);
	if (!err)
		err = uuid_member(o, "node", &p->node_id);
	if (!err)
		err = tags_member(o, p->tags);
	if (err || !js_u64(js_get(o, "size_bytes"), &p->size_bytes) ||
	    !js_u64(js_get(o, "free_bytes"), &p->free_bytes))
		return OXE_CORRUPT;
	p->is_open = js_true(js_get(o, "is_open"));
	p->has_volumes = !js_get(o, "has_volumes") || js_true(js_get(o, "has_volumes"));
	p->is_damaged = js_true(js_get(o, "is_damaged"));
	p->is_full = js_true(js_get(o, "is_full"));
	p->is_file_system_full = js_true(js_get(o, "is_file_system_full"));
	if (!js_u64(js_get(o, "unbacked_bytes"), &p->unbacked_bytes) || p->unbacked_bytes >= p->size_bytes)
		p->unbacked_bytes = 0;
	p->overhead_bytes = document_u64(o, "overhead_bytes");
	p->is_stalled = js_true(js_get(o, "is_stalled"));
	p->is_write_through = js_true(js_get(o, "is_write_through"));
	p->is_file_deleted = js_true(js_get(o, "is_file_deleted"));
	p->is_evacuating = js_true(js_get(o, "is_evacuating"));
	js_u64(js_get(o, "checksum_errors"), &p->checksum_errors);
	js_u64(js_get(o, "disk_errors"), &p->disk_errors);
	js_u64(js_get(o, "disk_errors_cleared"), &p->disk_errors_cleared);
	js_u64(js_get(o, "scrub_request_ms"), &p->scrub_request_ms);
	return 0;
}

static int state_parse(const char *text, enum fact_state *out)
{
	for (unsigned i = 0; text && i < ARRAY_COUNT(state_names); i++) {
		if (strcmp(text, state_names[i]) == 0) {
			*out = (enum fact_state)i;
			return 0;
		}
	}
	return OXE_CORRUPT;
}

static int placed_member(const struct js *o, struct fact_volume *v)
{
	const struct js *placed = js_get(o, "placed"), *pinned = js_get(o, "pinned");
	if (!js_is_array(placed) || js_length(placed) == 0 || js_length(placed) > VIEW_REPLICAS_MAX)
		return OXE_CORRUPT;
	for (size_t i = 0; i < js_length(placed); i++) {
		struct uuid id;
		if (uuid_text(js_at(placed, i), &id) || fact_is_placed(v, &id))
			return OXE_CORRUPT;
		for (size_t k = 0; k < u64_min(js_length(pinned), VIEW_REPLICAS_MAX); k++) {
			struct uuid pinned_id;
			v->is_pinned[i] |=
				uuid_text(js_at(pinned, k), &pinned_id) == 0 && uuid_equal(&pinned_id, &id);
		}
		v->placed[v->placed_count++] = id;
	}
	return 0;
}

/* Copies that are placed by hand have no wish. */
static int wish_decode(const struct js *o, struct fact_volume *v)
{
	struct volume_wish *w = &v->wish;
	uint64_t replicas;
	const char *spread = js_text(js_get(o, "spread")), *locality = js_text(js_get(o, "locality"));
	const char *quorum = js_text(js_get(o, "quorum"));
	w->min_in_sync = limit_member(o, "min_in_sync");
	if ((js_get(o, "min_in_sync") && (w->min_in_sync < 2 || w->min_in_sync > VIEW_REPLICAS_MAX)) ||
	    (quorum && wish_quorum_parse(quorum, &w->quorum)))
		return OXE_CORRUPT;
	if (!js_get(o, "replicas"))
		return 0;
	if (!js_u64(js_get(o, "replicas"), &replicas) || replicas < 1 || replicas > VIEW_REPLICAS_MAX ||
	    !spread || wish_spread_parse(spread, &w->spread) || !locality ||
	    wish_locality_parse(locality, &w->locality) || tags_member(o, w->tags))
		return OXE_CORRUPT;
	w->replicas = (uint32_t)replicas;
	w->automatic_from = (uint32_t)u64_min(document_u64(o, "automatic_from"), replicas);
	return placed_member(o, v);
}

/* They are for people: one that a later version added is passed over. */
static void deeds_decode(const struct js *o, struct fact_volume *v)
{
	const struct js *deeds = js_get(o, "deeds");
	for (size_t i = 0; i < js_length(deeds) && v->deed_count < FACT_DEEDS_MAX; i++) {
		const struct js *one = js_at(deeds, i);
		const char *did = js_text(js_get(one, "did"));
		struct fact_deed d = {0};
		while (did && d.kind < DEED_KINDS && strcmp(did, deed_names[d.kind]) != 0)
			d.kind++;
		(void)!uuid_member(one, "from", &d.from_id);
		if (did && d.kind < DEED_KINDS && js_u64(js_get(one, "wall_ns"), &d.wall_ns) &&
		    uuid_member(one, "id", &d.id) == 0)
			v->deeds[v->deed_count++] = d;
	}
}

/* Only a clone has one. */
static int origin_decode(const struct js *o, struct fact_volume *v)
{
	if (!js_get(o, "origin"))
		return 0;
	int err = uuid_member(o, "origin", &v->origin_volume_id);
	if (!err)
		err = uuid_member(o, "origin_snapshot", &v->origin_layer_id);
	v->is_flat = js_true(js_get(o, "is_flat"));
	return err;
}

bool claim_is_valid(const char *claim)
{
	size_t namespace_bytes = strspn(claim, "abcdefghijklmnopqrstuvwxyz0123456789-");
	if (namespace_bytes < 1 || namespace_bytes > 63 || claim[namespace_bytes] != '/')
		return false;
	const char *name = claim + namespace_bytes + 1;
	size_t name_bytes = strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789-.");
	return name_bytes >= 1 && name_bytes <= 253 && !name[name_bytes];
}

int fact_volume_decode(const struct js *o, struct fact_volume *v)
{
	uint64_t lba_bytes, homes_lost = 0;
	int err = name_member(o, v->name);
	if (!err)
		err = uuid_member(o, "home", &v->home_id);
	if (!err && js_get(o, "leaving"))
		err = uuid_member(o, "leaving", &v->leaving_id);
	if (!err)
		err = key_record_decode(o, &v->key);
	const char *state = js_text(js_get(o, "state"));
	if (state && js_get(o, "min_in_sync"))
		state = fact_key_after(state, MINIMUM_PREFIX);
	if (state && volume_key_is_set(&v->key))
		state = fact_key_after(state, ENCRYPTED_PREFIX);
	v->is_incomplete = state && strcmp(state, "incomplete") == 0;
	if (v->is_incomplete)
		v->state = FACT_LIVE;
	else if (!err)
		err = state_parse(state, &v->state);
	if (!err)
		err = wish_decode(o, v);
	v->wish.has_chosen_minimum = minimum_looks_chosen(&v->wish) ? !js_true(js_get(o, "automatic_minimum"))
								    : js_true(js_get(o, "chosen_minimum"));
	if (!err)
		err = origin_decode(o, v);
	if (!err && js_get(o, "first_pool"))
		err = text_member(o, "first_pool", v->first_pool, sizeof(v->first_pool));
	if (err)
		return err;
	if (!js_u64(js_get(o, "size_bytes"), &v->size_bytes) ||
	    !js_u64(js_get(o, "block_size_bytes"), &lba_bytes) || (lba_bytes != 512 && lba_bytes != 4096) ||
	    !js_u64(js_get(o, "created_wall_ns"), &v->created_wall_ns) || v->size_bytes < VOLUME_SIZE_MIN ||
	    v->size_bytes > VOLUME_SIZE_MAX || !u64_is_aligned(v->size_bytes, POOL_BLOCK_BYTES))
		return OXE_CORRUPT;
	v->lba_bytes = (uint32_t)lba_bytes;
	(void)!js_u64(js_get(o, "homes_lost"), &homes_lost);
	v->homes_lost = (uint32_t)u64_min(homes_lost, 1000);
	(void)!js_u64(js_get(o, "used_bytes"), &v->used_bytes);
	v->used_bytes = u64_min(v->used_bytes, 1024 * VOLUME_SIZE_MAX); /* sums of these must not overflow */
	v->growing_to_bytes = u64_min(document_u64(o, "growing_to_bytes"), VOLUME_SIZE_MAX);
	(void)!js_u64(js_get(o, "replaced_wall_ns"), &v->replaced_wall_ns);
	v->overruled = overruled_decode(o);
	volume_requests_decode(o, &v->requests);
	v->has_local_client = js_true(js_get(o, "has_local_client"));
	const struct js *trash = js_get(o, "trash");
	uint64_t keep_s;
	if (js_u64(js_get(trash, "keep_s"), &keep_s) && keep_s &&
	    !uuid_member(trash, "entry", &v->disposal.entry_id)) {
		v->disposal.keep_s = (uint32_t)u64_min(keep_s, UINT32_MAX);
		(void)!uuid_member(trash, "reverted", &v->disposal.reverted_id);
	}
	(void)!uuid_member(o, "undeleted_from", &v->undeleted_from);
	(void)!uuid_member(o, "size_revert", &v->size_revert_id);
	(void)!uuid_member(o, "full_pool", &v->full_pool_id);
	if (text_member(o, "claim", v->claim, sizeof(v->claim)) || !claim_is_valid(v->claim))
		v->claim[0] = '\0'; /* only another name, and no reason to stop serving the volume */
	if (*v->claim || text_member(o, "former_claim", v->former_claim, sizeof(v->former_claim)) ||
	    !claim_is_valid(v->former_claim))
		v->former_claim[0] = '\0';
	deeds_decode(o, v);
	v->pinned_home_id = document_uuid(o, "pinned_home");
	return limits_read(js_get(o, "limits"), &v->limits);
}
