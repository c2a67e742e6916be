/* routes_volumes.c: volumes and snapshots one by one, made, changed and deleted; and of mirrored volumes their copies and homes. */
#include "control/api/placement_warnings.h"
#include "control/api/route.h"
#include "control/api/routes_backups.h"
#include "control/api/routes_groups.h"
#include "control/api/routes_keys.h"
#include "control/api/routes_readers.h"
#include "control/api/routes_restore.h"
#include "control/api/routes_schedules.h"
#include "control/backup/backup_history.h"
#include "control/api/routes_trash.h"
#include "control/api/routes_usage.h"
#include "control/api/salvage_hosts.h"
#include "control/api/volume_requests.h"
#include "control/cluster/cluster.h"
#include "control/record/labels.h"
#include "control/record/record.h"
#include "control/record/settings.h"
#include "control/scrub/scrub.h"
#include "control/volume/replicated/replicated.h"
#include "control/volume/snapshot_cap.h"
#include "control/volume/trash.h"
#include "control/volume/volume_io.h"

#include <stdio.h>

/* ---- volumes --------------------------------------------------------------------------------------------------------- */

static struct volume_spec volume_spec_of(struct call *c)
{
	struct volume_spec spec = {.id = arg_uuid_or_new(c, "id"),
				   .size_bytes = arg_number(c, "size_bytes", 0)};
	memcpy(spec.name, arg_text(c, "name"), sizeof(spec.name));
	return spec;
}

/* The cluster's default applies unless the request places the volume itself, or repeats one that made a local volume. */
static int wish_default(struct call *c, const struct volume_spec *spec, struct volume_wish *out)
{
	struct node *n = c->api->node;
	char id[UUID_TEXT_LEN + 1];
	struct node_why ignored;
	struct node_volume v;
	*out = arg_bool(c, "automatic_replicas")
		       ? WISH_AUTOMATIC
		       : (struct volume_wish){
				 .replicas = (uint32_t)u64_min(arg_number(c, "replicas", 0), UINT32_MAX)};
	if (out->replicas || arg_is_set(c, "replicas") || arg_is_set(c, "pool") || arg_is_set(c, "copies"))
		return 0;
	if (node_volume_get(n, uuid_format(&spec->id, id), &v, &ignored) == 0 && !v.is_mirrored)
		return 0;
	if (node_facts(n) || (node_is_in_cluster(n) && node_records_wait(n)))
		*out = settings_default_wish(n);
	else if (!node_is_in_cluster(n))
		return 0;
	if (!out->replicas &&
	    arg_bool(c, "allow_degraded")) /* that asks for replicas, whatever the default */
		*out = WISH_AUTOMATIC;
	if (node_facts(n) && (!out->replicas || node_meta_is_usable(n) || node_meta_return_wait(n)))
		return 0;
	return node_meta_away(n, &c->why);
}

/* `replicas` may come from the call, the cluster's default or a backup. */
static int replica_options_check(struct call *c, uint32_t replicas)
{
	bool has_wish = arg_is_set(c, "spread") || arg_is_set(c, "locality") || arg_is_set(c, "tags");
	if (has_wish && !replicas) {
		c->why = (struct node_why){"spread, locality and tags require a replica count",
					   "set \"replicas\""};
		return OXE_INVAL;
	}
	if ((arg_number(c, "min_in_sync", 1) > 1 || arg_is_set(c, "quorum")) && !replicas &&
	    !arg_is_set(c, "copies")) {
		c->why = (struct node_why){
			"a minimum of in-sync replicas and a quorum require a replicated volume",
			"set \"replicas\""};
		return OXE_INVAL;
	}
	if (arg_bool(c, "allow_degraded") && !replicas) {
		c->why =
			(struct node_why){"a degraded creation requires a replica count", "set \"replicas\""};
		return OXE_INVAL;
	}
	return 0;
}

/* In one pool, in those that are named, or where the manager places it. */
static int create_as_wished(struct call *c, const struct volume_spec *asked, const char *master_key,
			    struct volume_wish wish, bool is_policy, bool *created, struct node_volume *v)
{
	struct volume_spec keyed = *asked;
	const struct volume_spec *spec = &keyed;
	int err = replica_options_check(c, wish.replicas);
	if (!err)
		err = wish_take(c, &wish);
	if (!err)
		err = encryption_take(c, master_key, &keyed);
	if (err)
		return err;
	struct key_creation creation;
	master_keys_creation_begin(c->api->node, &creation, spec);
	if (wish.replicas && (arg_bool(c, "allow_degraded") || (is_policy && !arg_is_set(c, "replicas"))))
		err = manager_volume_create_degraded(c->api->manager, &wish, spec, created, v, &c->why);
	else if (wish.replicas)
		err = manager_volume_create(c->api->manager, &wish, spec, created, v, &c->why);
	else if (arg_is_set(c, "copies"))
		err = node_volume_create_mirrored(c->api->node, arg_text(c, "copies"), &wish, spec, created,
						  v, &c->why);
	else
		err = node_volume_create(c->api->node, arg_text(c, "pool"), spec, created, v, &c->why);
	master_keys_creation_end(&creation);
	if (!err && *created) /* a volume with this id may have been deleted while the metastore was down */
		labels_forget(c->api->node, &spec->id);
	if (!err && !v->is_mirrored)
		inventory_await(c->api->node, &v->pool_id, &spec->id);
	return err;
}

int volume_create_somewhere(struct call *c, const struct volume_spec *asked, const char *master_key,
			    const struct volume_wish *policy, bool *created, struct node_volume *v)
{
	struct volume_wish wish = policy ? *policy : (struct volume_wish){0};
	const int err = policy ? 0 : wish_default(c, asked, &wish);
	return err ? err : create_as_wished(c, asked, master_key, wish, policy != NULL, created, v);
}

int volume_placement_check(struct call *c, const struct volume_spec *spec)
{
	if (arg_is_set(c, "copies") + arg_is_set(c, "pool") +
		    (arg_number(c, "replicas", 0) > 0 || arg_bool(c, "automatic_replicas")) >
	    1) {
		c->why = (struct node_why){
			"a volume takes either one pool, a list of pools, or a replica count",
			"give only one of \"pool\", \"copies\" (--pools) and \"replicas\""};
		return OXE_INVAL;
	}
	/* A volume's first primary is the node that creates it, so the request is passed on. A repeat goes to its present primary instead. */
	const struct facts *facts = node_facts(c->api->node);
	struct uuid primary;
	if (facts && facts_volume(facts, &spec->id))
		return 0;
	int err = node_argument(c, &primary);
	if (!err && !uuid_equal(&primary, node_id(c->api->node))) {
		err = why_set(&c->why, OXE_NOTREADY, "the volume must be created by node %s",
			      arg_text(c, "node"));
		c->why.elsewhere_id = primary;
	}
	return err;
}

static void move_obstacle_warn(struct call *c, const struct node_volume *v)
{
	char obstacle[MOVE_OBSTACLE_SIZE];
	if (master_keys_move_obstacle(c->api->node, &v->info.id, obstacle))
		result_warn(c, "volume %s: %s", v->info.name, obstacle);
}

/* As local_repeat_route, for any new volume. This node may lack what the first attempt needed, such as the pool or the master key. */
int volume_repeat_route(struct call *c, const struct volume_spec *spec)
{
	struct node *n = c->api->node;
	const struct fact_volume *f = node_facts(n) ? facts_volume(node_facts(n), &spec->id) : NULL;
	if (f && !uuid_equal(&f->home_id, node_id(n)))
		return replicated_elsewhere(n, f, &c->why);
	return arg_is_set(c, "replicas") || arg_is_set(c, "copies") ? 0 : local_repeat_route(c, spec);
}

/* The volume that an earlier attempt has made, once it is served if `waits` or by this node, and in any case once it is complete. */
static int repeat_finish(struct call *c, const struct uuid *id, bool waits, struct node_volume *out)
{
	char text[UUID_TEXT_LEN + 1];
	struct node *n = c->api->node;
	const struct fact_volume *f = node_facts(n) ? facts_volume(node_facts(n), id) : NULL;
	const bool is_here = f && uuid_equal(&f->home_id, node_id(n));
	const int err = f && (waits || is_here || f->state == FACT_CREATING)
				? replicated_serve_wait(n, id, &c->why)
				: 0;
	return err ? err : node_volume_get(n, uuid_format(id, text), out, &c->why);
}

int volumes_create(struct call *c)
{
	struct volume_spec spec = volume_spec_of(c);
	struct volume_repeat repeat;
	struct engine_limits limits;
	struct node_volume v;
	bool created = false;
	spec.lba_bytes = (uint32_t)arg_number(c, "block_size_bytes", 512);
	if (arg_is_set(c, "id") && !arg_is_set(c, "replicas") && !arg_is_set(c, "copies"))
		inventory_refresh(c->api->node);
	int err = limits_of(c, &limits) ? node_limits_check(&limits, &c->why) : 0;
	if (!err)
		err = volume_placement_check(c, &spec);
	if (!err)
		err = volume_repeat_route(c, &spec);
	if (!err)
		err = volume_request_check(c, VOLUME_EMPTY, &spec, &repeat);
	if (!err)
		err = *repeat.name
			      ? repeat_finish(c, &spec.id, true, &v)
			      : volume_request_end(c,
						   volume_create_somewhere(c, &spec, "", NULL, &created, &v),
						   &spec, &repeat);
	/* A repeat does not know whether the pools were empty, so it takes the caller's word that nothing was stored. */
	if (err == OXE_NOTREADY && arg_bool(c, "cancel_if_stuck"))
		replicated_create_cancel(c->api->node, &spec.id, &c->why);
	if (!err)
		err = volume_set_up(c, &spec, &repeat, &v);
	if (err)
		return err;
	result_created(c, created, show_volume(c->api, &v));
	volume_repeat_warn(c, &repeat);
	namesakes_warn(c, arg_bool(c, "all"));
	scheduled_result_warn(c);
	encryption_warn(c, &v);
	move_obstacle_warn(c, &v);
	size_warn(c, &v, v.info.size_bytes);
	replication_warn(c, &v);
	return 0;
}

int snapshot_clone(struct call *c)
{
	struct volume_spec spec = volume_spec_of(c);
	struct node_volume v;
	struct volume_repeat repeat;
	bool created = false;
	if (arg_is_set(c, "id"))
		inventory_refresh(c->api->node);
	int err = local_repeat_route(c, &spec);
	if (!err)
		err = clone_request_check(c, &spec, &repeat);
	if (!err)
		err = *repeat.name ? repeat_finish(c, &spec.id, false, &v)
				   : volume_request_end(c,
							node_volume_clone(c->api->node, param(c, 0), &spec,
									  arg_bool(c, "full_copy"), &created,
									  &v, &c->why),
							&spec, &repeat);
	if (err)
		return err;
	struct node_why cause;
	err = history_note_clone(c->api->node, &spec.id, param(c, 0), &cause);
	err = created ? err : 0; /* a repeat completes it after a crash, unless the snapshot is gone */
	if (created)
		labels_forget(c->api->node, &spec.id);
	if (!v.is_mirrored)
		inventory_await(c->api->node, &v.pool_id, &spec.id);
	result_created(c, created, show_volume(c->api, &v));
	if (err)
		result_warn(c, "schedules may cover %s, even if it is a standby's clone: %s", v.info.name,
			    cause.message);
	else if (history_is_rehearsal(c->api->node, &spec.id))
		result_warn(c,
			    "%s is a standby's clone, so until the promotion only schedules that name it "
			    "cover it",
			    v.info.name);
	volume_repeat_warn(c, &repeat);
	namesakes_warn(c, false);
	scheduled_result_warn(c);
	if (!created && arg_bool(c, "full_copy") && v.info.is_clone && !v.info.is_flattening)
		result_warn(
			c,
			"%s exists already, and is not a full copy. To make it one: oxbow volume flatten %s",
			v.info.name, v.info.name);
	size_warn(c, &v, v.info.size_bytes);
	if (v.is_mirrored) /* a local volume's clone is local whatever the default */
		replication_warn(c, &v);
	if (v.is_mirrored && created)
		lagging_clone_warn(c, &v);
	move_obstacle_warn(c, &v);
	return 0;
}

static int volume_result(struct call *c, int err, const struct node_volume *v)
{
	if (!err)
		c->result = show_volume(c->api, v);
	return err;
}

int volume_patch(struct call *c)
{
	struct node_volume v;
	uint64_t size_bytes = arg_number(c, "size_bytes", 0);
	int err = arg_is_set(c, "name") ? history_note_use(c->api->node, param(c, 0), &c->why) : 0;
	if (err)
		return err;
	if (arg_is_set(c, "name"))
		schedules_name_keep(c->api->node, param(c, 0));
	err = manager_volume_change(c->api->manager, param(c, 0), arg_text_or_null(c, "name"), size_bytes, &v,
				    &c->why);
	err = volume_result(c, err, &v);
	if (!err && arg_is_set(c, "name")) {
		namesakes_warn(c, false);
		scheduled_result_warn(c);
	}
	if (!err && size_bytes)
		size_warn(c, &v, size_bytes);
	return err;
}

int volume_limits_put(struct call *c)
{
	struct engine_limits limits;
	struct node_volume v;
	(void)limits_of(c, &limits);
	int err = node_volume_limit(c->api->node, param(c, 0), &limits, &v, &c->why);
	return volume_result(c, err, &v);
}

int volume_claim_put(struct call *c)
{
	struct node_volume v;
	int err = history_note_claim(c->api->node, param(c, 0), arg_text(c, "claim"), &c->why);
	if (!err)
		err = node_volume_claim_set(c->api->node, param(c, 0), arg_text(c, "claim"), &v, &c->why);
	return volume_result(c, err, &v);
}

int volume_delete_call(struct call *c)
{
	struct node *n = c->api->node;
	int err = volume_protection_check(n, param(c, 0), &c->why);
	const struct disposal how = arg_bool(c, "purge") ? (struct disposal){0} : trash_disposal(n);
	if (!err && !node_records_wait(n)) /* it may be protected */
		err = node_meta_away(n, &c->why);
	struct node_volume v;
	const bool is_here = !err && node_volume_get(n, param(c, 0), &v, &(struct node_why){0}) == 0 &&
			     (!v.is_mirrored || (v.mirror.is_here && strcmp(v.mirror.state, "live") == 0));
	if (is_here && (v.info.snapshot_count || !node_volume_has_snapshot_count(&v)))
		err = readers_refuse(c, "volume_id", &v.info.id, 1, "");
	if (is_here && !err)
		err = trash_space_check(c, &v, false);
	if (!err)
		err = backed_up_volume_refuse(c, param(c, 0));
	if (!err)
		err = history_note_deletion(n, param(c, 0), &c->why);
	if (err)
		return result_none(c, err);
	schedules_name_keep(n, param(c, 0));
	restore_delete_prepare(c->api->restores, param(c, 0));
	return result_none(c, node_volume_dispose(n, param(c, 0), &how, &c->why));
}

int volume_flatten_post(struct call *c)
{
	struct node_volume v;
	int err = node_volume_flatten(c->api->node, param(c, 0), true, &v, &c->why);
	return volume_result(c, err, &v);
}

int volume_flatten_delete(struct call *c)
{
	struct node_volume v;
	int err = node_volume_flatten(c->api->node, param(c, 0), false, &v, &c->why);
	return volume_result(c, err, &v);
}

/* ---- copies and homes ---- */

int volume_copy_put(struct call *c)
{
	struct node_volume v;
	int err = manager_copy_add(c->api->manager, param(c, 0), param(c, 1), &v, &c->why);
	return volume_result(c, err, &v);
}

int volume_copy_delete(struct call *c)
{
	struct node_volume v;
	int err = (arg_bool(c, "force") ? node_copy_forget_unverified : node_copy_forget)(
		c->api->node, param(c, 0), param(c, 1), &v, &c->why);
	return volume_result(c, err, &v);
}

int volume_copy_move_post(struct call *c)
{
	struct node_volume v;
	int err = manager_copy_move(c->api->manager, param(c, 0), param(c, 1), arg_text_or_null(c, "to"), &v,
				    &c->why);
	return volume_result(c, err, &v);
}

int volume_scrub_post(struct call *c)
{
	struct node_volume v;
	const struct scrub_options options = {.bytes_per_s = arg_number(c, "bytes_per_s", 0)};
	return volume_result(c, scrub_start(c->api->scrubs, param(c, 0), &options, NULL, &v, &c->why), &v);
}

int volume_scrub_delete(struct call *c)
{
	struct node_volume v;
	return volume_result(c, scrub_cancel(c->api->scrubs, param(c, 0), &v, &c->why), &v);
}

int volume_accept_damage_post(struct call *c)
{
	struct node_volume v;
	const struct scrub_options options = {.accepts_damage = true};
	return volume_result(c, scrub_start(c->api->scrubs, param(c, 0), &options, NULL, &v, &c->why), &v);
}

int volume_move_post(struct call *c)
{
	struct node_volume v;
	int err = node_volume_move(c->api->node, param(c, 0), arg_text(c, "node"), arg_number(c, "pin", true),
				   &v, &c->why);
	return volume_result(c, err, &v);
}

int volume_pin_delete(struct call *c)
{
	struct node_volume v;
	return volume_result(c, node_volume_unpin(c->api->node, param(c, 0), &v, &c->why), &v);
}

int volume_salvage_post(struct call *c)
{
	struct node_volume v;
	const struct salvage_request request = {.pool_ref = arg_text(c, "pool"),
						.accept_loss = arg_bool(c, "accept_loss"),
						.hosts_fence = salvage_hosts_fence,
						.ctx = c};
	int err = node_volume_salvage(c->api->node, param(c, 0), &request, &v, &c->why);
	return volume_result(c, err, &v);
}

static struct js *show_extent(const struct vol_extent *e, bool with_changed)
{
	struct js *o = js_object();
	js_set_u64(o, "offset_bytes", e->offset_bytes);
	js_set_u64(o, "length_bytes", e->len_bytes);
	js_set_bool(o, "hole", e->flags & VOL_EXTENT_HOLE);
	js_set_bool(o, "zero", e->flags & VOL_EXTENT_ZERO);
	if (with_changed)
		js_set_bool(o, "changed", e->flags & VOL_EXTENT_CHANGED);
	return o;
}

/* `next_offset_bytes` is where the next page begins: null at the end of the range asked for. */
int extents_get(struct call *c)
{
	uint64_t offset = arg_number(c, "offset_bytes", 0),
		 length = arg_number(c, "length_bytes", UINT64_MAX);
	size_t limit = arg_number(c, "limit", 1000), count;
	uint64_t end = 0, range_end;
	struct vol_extent *extents = mem_zalloc(limit * sizeof(*extents));
	int err = node_extents(c->api->node, param(c, 0), arg_text(c, "since"), offset, length, extents,
			       limit, &count, &end, &c->why);
	if (!err) {
		struct js *list = js_array();
		for (size_t i = 0; i < count; i++) {
			js_push(list, show_extent(&extents[i], arg_is_set(c, "since")));
			turn_take(&c->shown, 1);
		}
		bool more =
			count == limit && (!u64_add_checked(offset, length, &range_end) || end < range_end);
		result_list(c, "extents", list);
		js_set(c->result, "next_offset_bytes", js_null());
		if (more)
			js_set_u64(c->result, "next_offset_bytes", end);
	}
	free(extents);
	return err;
}

/* ---- snapshots ------------------------------------------------------------------------------------------------------- */

/* The CSI driver needs these for a moment, to format or clone a volume (csi.h). */
static bool is_exempt_from_cap(const char *name)
{
	return strstr(name, "csi-formatting-") == name || strstr(name, "csi-cloning-") == name;
}

int volume_snapshots_create(struct call *c)
{
	struct node_snapshot s;
	struct uuid id = arg_uuid_or_new(c, "id");
	uint64_t pause_ns;
	bool created;
	struct snapshot_permit permit = {0};
	char volume[REF_TEXT_MAX], name[POOL_NAME_MAX + 1];
	memcpy(name, arg_text(c, "name"), sizeof(name));
	int err = snapshot_name_check(name, &c->why);
	if (!err)
		err = snapshot_request_check(c, &id, volume, name);
	if (!err && !is_exempt_from_cap(name))
		err = snapshot_permit_take(c->api->node, volume, &id, name, &permit, &c->why);
	if (!err)
		err = node_snapshot_create(c->api->node, volume, &id, name, &created, &pause_ns, &s, &c->why);
	snapshot_permit_return(c->api->node, &permit);
	if (!err && !created && strcmp(s.info.name, name) != 0) /* its volume was not served a moment ago */
		err = snapshot_request_check(c, &id, volume, name);
	if (err)
		return err;
	result_created(c, created, show_snapshot(c->api->node, &s));
	if (strcmp(s.info.name, arg_text(c, "name")) != 0) {
		js_set_text(c->result, "differences", "it was renamed");
		result_warn(c, "snapshot %s exists already, and has been renamed to %s", arg_text(c, "name"),
			    s.info.name);
	}
	js_set_u64(c->result, "pause_us", pause_ns / NS_PER_US);
	return 0;
}

static int snapshot_result(struct call *c, int err, const struct node_snapshot *s)
{
	if (!err)
		c->result = show_snapshot(c->api->node, s);
	return err;
}

int snapshot_show(struct call *c)
{
	struct node_snapshot s;
	const int err = snapshot_result(c, node_snapshot_get(c->api->node, param(c, 0), &s, &c->why), &s);
	if (err || !node_facts(c->api->node))
		return err;
	js_set(c->result, "backup_base_for", js_array());
	document_for_each(d, node_facts(c->api->node), DOCUMENT_LAST_BACKUP)
	{
		const struct uuid base_id = document_uuid(d->value, "snapshot");
		if (uuid_equal(&base_id, &s.info.id))
			js_push_text(js_get(c->result, "backup_base_for"), document_text(d->value, "target"));
	}
	return 0;
}

int snapshot_patch(struct call *c)
{
	struct node_snapshot s;
	int err = restore_snapshot_check(c->api->restores, param(c, 0), &c->why);
	if (!err)
		err = node_snapshot_rename(c->api->node, param(c, 0), arg_text(c, "name"), &s, &c->why);
	return snapshot_result(c, err, &s);
}

/* An id that this node does not know counts as deleted only if no other primary has it. OXE_NOTREADY: pass the request on. */
static int snapshot_primary_find(struct call *c, const char *ref)
{
	char here[NODE_NAME_SIZE], target[64];
	struct node_snapshot s;
	struct node_why why;
	struct uuid id;
	int err = 0;
	if (uuid_parse(ref, &id) != 0 || node_snapshot_get(c->api->node, ref, &s, &why) != OXE_NOENT)
		return 0;
	struct elsewhere *others = elsewhere_all(c->api->node, here);
	snprintf(target, sizeof(target), "/v1/snapshots/%.36s", ref);
	elsewhere_get(c, others, target);
	for (uint32_t i = 0; i < others->count; i++) {
		if (!others->of[i].answer || !js_is_null(js_get(others->of[i].answer, "pool_id")))
			continue;
		err = why_set(&c->why, OXE_NOTREADY, "the primary of snapshot %.36s is another node", ref);
		c->why.elsewhere_id = others->of[i].id;
	}
	const struct facts *facts = node_facts(c->api->node);
	const struct fact_volume *v;
	if (facts && !c->request->is_passed_on)
		list_for_each (v, &facts->volumes, link) {
			const struct elsewhere_node *primary = elsewhere_find(others, &v->home_id);
			if (err || v->state != FACT_LIVE || uuid_equal(&v->home_id, node_id(c->api->node)) ||
			    (primary && (primary->answer || primary->status == 404)))
				continue;
			err = why_set(&c->why, OXE_NOTREADY,
				      "snapshot %.36s was not found, but the primary of volume \"%s\" is "
				      "unreachable",
				      ref, v->name);
			why_hint(&c->why, "try again later, or name it as VOLUME@SNAPSHOT");
		}
	elsewhere_free(others);
	return err;
}

int snapshot_delete_call(struct call *c)
{
	int err = snapshot_primary_find(c, param(c, 0));
	if (!err)
		err = group_member_refuse(c, param(c, 0));
	if (!err)
		err = backed_up_snapshot_refuse(c, param(c, 0));
	if (!err)
		err = restore_snapshot_check(c->api->restores, param(c, 0), &c->why);
	struct node_snapshot s;
	if (!err && node_snapshot_get(c->api->node, param(c, 0), &s, &(struct node_why){0}) == 0 &&
	    !is_exempt_from_cap(s.info.name))
		err = readers_refuse(c, "image_id", &s.info.id, 1, "");
	return result_none(c, err ? err : node_snapshot_delete(c->api->node, param(c, 0), &c->why));
}

int snapshot_usage_get(struct call *c)
{
	struct node_snapshot s;
	struct snapshot_usage usage;
	int err = node_snapshot_usage(c->api->node, param(c, 0), &s, &usage, &c->why);
	if (!err)
		err = snapshot_frees_count(c, &s.info, &usage.exclusive_bytes);
	if (err)
		return err;
	c->result = js_object();
	js_set_uuid(c->result, "id", &s.info.id);
	js_set_text(c->result, "name", s.info.name);
	js_set_text(c->result, "volume", s.volume_name);
	js_set_text(c->result, "pool", s.pool_name);
	js_set_u64(c->result, "referenced_bytes", usage.referenced_bytes);
	js_set_u64(c->result, "exclusive_bytes", usage.exclusive_bytes);
	js_set_u64(c->result, "shared_bytes", usage.shared_bytes);
	return 0;
}
