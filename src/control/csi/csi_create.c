/*
 * csi_create.c: CreateVolume, empty or from a snapshot, a backup or another volume.
 *
 * It takes several requests to the daemon: create or clone, set the placement policy, set the limits. The volume has a temporary name until all
 * of them are done, and renaming it commits. So a volume under its real name is always complete. One under its temporary name was never handed
 * out: it is deleted when the call fails or, if the driver was killed, when the call is repeated. Only a restore goes on between calls, which
 * answer ABORTED until it is done.
 *
 * An empty replicated volume without limits or labels takes one request, so it gets its real name at once. That saves two changes in the
 * metastore. The daemon finishes it whatever becomes of the driver, and no call hands it out before then.
 */
#include "control/csi/csi_backup.h"
#include "control/csi/csi_claim.h"
#include "control/csi/csi_reclaim.h"

#define SOURCE_BYTES   5u /* of an id, after those of the name */
#define RESTORE_WAIT_S 2
#define OWN_BACKUP     "claim" /* as a source: whichever backup a claim has restored itself from */

struct creation {
	const Csi__CreateVolumeRequest *request;
	struct csi_class class;
	struct uuid name_id;	  /* depends on the name alone */
	struct uuid id;		  /* and on the source, so that a repeat with another source is noticed */
	const char *name;	  /* the daemon's for it */
	const char *temporary;	  /* until it is complete */
	const char *snapshot_id;  /* the source, or */
	const char *volume_id;	  /* the source; both NULL: none */
	const char *node;	  /* that is to be its primary; NULL: this one */
	const char *claim;	  /* NAMESPACE/NAME, if it may get back what it had */
	const char *point;	  /* the time of the restore point that the claim gets, or NULL */
	uint64_t point_bytes;	  /* the volume's size then */
	const char *announcement; /* of the backup that this call has chosen for the claim */
};

static struct uuid id_with_source(struct uuid id, const char *source)
{
	const struct uuid hash = csi_id_of("source", source);
	for (unsigned i = CSI_ID_NAME_BYTES; i < CSI_ID_NAME_BYTES + SOURCE_BYTES; i++)
		id.b[i] ^= hash.b[i];
	return id;
}

static bool has_restored_itself(const struct creation *w, const struct js *volume)
{
	const struct uuid wanted = id_with_source(w->name_id, OWN_BACKUP);
	struct uuid id;
	return !w->request->volume_content_source && uuid_parse(csi_field(volume, "id"), &id) == 0 &&
	       memcmp(&id, &wanted, CSI_ID_NAME_BYTES + SOURCE_BYTES) == 0;
}

static bool request_read(struct csi_call *c, const Csi__CreateVolumeRequest *q, struct creation *out)
{
	*out = (struct creation){.request = q};
	if (!csi_name_check(c, q->name))
		return false;
	if (!q->n_volume_capabilities)
		return csi_fail(c, CSI_INVALID, "a volume capability is required");
	for (size_t i = 0; i < q->n_volume_capabilities; i++)
		if (!csi_capability_check(c, q->volume_capabilities[i], CSI_INVALID))
			return false;
	if (q->accessibility_requirements && !csi_settings.has_topology)
		return csi_fail(c, CSI_INVALID, "topology requirements need 'oxbow-csi --topology'");
	if (!csi_range_check(c, q->capacity_range) ||
	    !csi_class_parse(c, q->parameters, q->n_parameters, &out->class) ||
	    !csi_class_modify(c, q->mutable_parameters, q->n_mutable_parameters, &out->class))
		return false;

	out->id = out->name_id = csi_id_of("volume", q->name);
	out->name = csi_name_of(c, q->name, &out->name_id);
	out->temporary = csi_text(c, CSI_UNFINISHED "%s", csi_uuid_text(c, &out->name_id));
	const Csi__VolumeContentSource *source = q->volume_content_source;
	out->claim = csi_claim_of(c, q);
	if (!source)
		return !c->code;
	bool is_snapshot = source->type_case == CSI__VOLUME_CONTENT_SOURCE__TYPE_SNAPSHOT;
	const char *from = source->type_case ? (is_snapshot ? source->snapshot : source->volume)->id : "";
	if (!*from)
		return csi_fail(c, CSI_INVALID, "the content source must name a snapshot or a volume");
	*(is_snapshot ? &out->snapshot_id : &out->volume_id) = from;
	out->id = id_with_source(out->name_id, from);
	return true;
}

/* It was created for an earlier claim of the same name, and the operator has given it this request's name. */
static bool is_reclaimed(const struct creation *w, const struct js *volume)
{
	struct uuid id;
	return strcmp(csi_field(volume, "claim"), w->claim) == 0 && csi_volume_is_visible(volume) &&
	       uuid_parse(csi_field(volume, "id"), &id) == 0 && memcmp(&id, &w->id, CSI_ID_NAME_BYTES) != 0;
}

/* Fails the call unless the volume of that name is the one that is asked for. */
static void existing_check(struct csi_call *c, const struct creation *w, const struct js *volume)
{
	const Csi__CapacityRange *range = w->request->capacity_range;
	int64_t size_bytes = (int64_t)csi_number(volume, "size_bytes");
	struct uuid id = {0};
	if (uuid_parse(csi_field(volume, "id"), &id) != 0 || memcmp(&id, &w->id, CSI_ID_NAME_BYTES) != 0) {
		csi_fail(c, CSI_EXISTS, "volume \"%s\" already exists and was not created by this driver",
			 w->name);
		return;
	}
	/* A clone's id may follow from its name alone. */
	bool is_same_source = uuid_equal(&id, &w->name_id) && js_true(js_get(volume, "is_clone"))
				      ? w->snapshot_id || w->volume_id
				      : memcmp(&id, &w->id, CSI_ID_NAME_BYTES + SOURCE_BYTES) == 0;
	is_same_source |= has_restored_itself(w, volume);
	const char *difference = is_same_source ? csi_class_difference(&w->class, volume) : "content source";
	if (difference)
		csi_fail(c, CSI_EXISTS, "volume \"%s\" already exists and differs in: %s", w->name,
			 difference);
	if (range &&
	    (size_bytes < range->required_bytes || (range->limit_bytes && size_bytes > range->limit_bytes)))
		csi_fail(c, CSI_EXISTS, "volume \"%s\" already exists with a size of %lld bytes", w->name,
			 (long long)size_bytes);
	if (strcmp(csi_field(js_get(volume, "mirror"), "state"), "deleting") == 0)
		csi_fail(c, CSI_ABORTED, "volume \"%s\" is still being deleted", w->name);
}

/* Where the pod will run: the first node of the preferred topologies, then of the required ones, that can be a primary. A replicated volume is
 * accessible from every node, so only strict locality, and a local volume, can make the requirements impossible to meet. */
static const char *primary_choose(struct csi_call *c, const struct creation *w)
{
	const Csi__TopologyRequirement *wanted = w->request->accessibility_requirements;
	if (!wanted)
		return NULL;
	const struct js *nodes = js_get(csi_ask(c, "GET", "/v1/nodes", NULL), "nodes");
	const char *first = NULL;
	for (size_t i = 0; i < wanted->n_preferred + wanted->n_requisite; i++) {
		const char *name = csi_topology_node(i < wanted->n_preferred
							     ? wanted->preferred[i]
							     : wanted->requisite[i - wanted->n_preferred]);
		first = first ? first : name;
		for (size_t k = 0; name && k < js_length(nodes); k++) {
			const struct js *node = js_at(nodes, k);
			if (strcmp(csi_field(node, "name"), name) != 0)
				continue;
			if (js_true(js_get(node, "is_this")))
				return NULL;
			if (w->class.replicas && js_true(js_get(node, "is_alive")) &&
			    strcmp(csi_field(node, "duty"), "serves") == 0)
				return csi_field(node, "id");
		}
	}
	if (first && wanted->n_requisite && !w->class.replicas)
		csi_fail(c, CSI_NO_ROOM,
			 "a local volume (replicas: 0) cannot be created on node %s from here: use replicas: "
			 "1",
			 first);
	else if (first && wanted->n_requisite && strcmp(w->class.locality, "strict") == 0)
		csi_fail(c, CSI_NO_ROOM, "node %s cannot take a replica now: see 'oxbow node list'", first);
	return NULL;
}

/* A clone starts in its origin's pools, so nothing else would refuse a class that cannot be met. */
static void placement_check(struct csi_call *c, const struct creation *w, uint64_t size_bytes)
{
	if (w->class.replicas)
		csi_find(c, csi_text(c, "/v1/placement?size_bytes=%llu&%s", (unsigned long long)size_bytes,
				     csi_class_query(c, &w->class, w->node)));
}

/* To the request for an empty or a restored volume. A clone starts with those of its source. */
static void settings_add(const struct creation *w, struct js *body)
{
	csi_class_policy(&w->class, body);
	csi_class_encryption(&w->class, body);
	if (w->node)
		js_set_text(body, "node", w->node);
	if (w->class.replicas && w->class.allows_degraded)
		js_set_bool(body, "allow_degraded", true);
}

/* Posts to `target` under `name` and the first id that is free. */
static const struct js *volume_make(struct csi_call *c, const struct creation *w, const char *name,
				    const char *target, uint64_t size_bytes, bool is_clone)
{
	for (unsigned i = 0; !c->code && i < CSI_ID_VARIANTS; i++) {
		const struct uuid id = csi_id_variant(w->id, i);
		if (csi_find(c, csi_text(c, "/v1/volumes/%s", csi_uuid_text(c, &id))))
			continue;
		struct js *body = js_object();
		js_set_text(body, "name", name);
		js_set_uuid(body, "id", &id);
		js_set_u64(body, "size_bytes", size_bytes);
		if (!is_clone)
			settings_add(w, body);
		const struct js *volume =
			csi_ask_or(c, "POST", target, body, i + 1 < CSI_ID_VARIANTS ? 409 : -1);
		if (volume)
			return volume;
		if (name == w->name && csi_find(c, csi_text(c, "/v1/volumes/%s", name)))
			csi_fail(c, CSI_ABORTED, "volume \"%s\" is being created by another call", name);
	}
	csi_fail(c, CSI_NO_ROOM, "%u deleted volumes named \"%s\" still have snapshots", CSI_ID_VARIANTS,
		 w->name);
	return NULL;
}

static const struct js *empty_make(struct csi_call *c, const struct creation *w, const char *name)
{
	const Csi__CreateVolumeRequest *q = w->request;
	uint64_t size_bytes = csi_size_choose(c, q->capacity_range, 0);
	for (size_t i = 0; i < q->n_volume_capabilities; i++) {
		const Csi__VolumeCapability *how = q->volume_capabilities[i];
		if (!csi_is_block(how) && strcmp(how->mount->fs_type, "xfs") == 0 &&
		    size_bytes < CSI_XFS_MIN_BYTES)
			size_bytes = csi_size_choose(c, q->capacity_range, CSI_XFS_MIN_BYTES);
	}
	return volume_make(c, w, name, "/v1/volumes", size_bytes, false);
}

static const char *cloning_name(struct csi_call *c, const struct creation *w)
{
	return csi_text(c, CSI_CLONING "%s", csi_uuid_text(c, &w->name_id));
}

/* A clone shares the snapshot's data, and does not need the snapshot: that may be deleted. */
static const struct js *clone_make(struct csi_call *c, const struct creation *w)
{
	const struct js *source =
		w->volume_id ? csi_volume(c, w->volume_id) : csi_snapshot_find(c, w->snapshot_id);
	if (!source) {
		csi_fail(c, CSI_NOT_FOUND, "snapshot %s does not exist",
			 w->snapshot_id ? w->snapshot_id : "");
		return NULL;
	}
	uint64_t size_bytes =
		csi_size_choose(c, w->request->capacity_range, csi_number(source, "size_bytes"));
	placement_check(c, w, size_bytes);
	if (w->volume_id)
		source = csi_snapshot_take(c, w->volume_id, cloning_name(c, w));
	const char *target = csi_text(c, "/v1/snapshots/%s@%s/clone", csi_field(source, "volume_id"),
				      csi_field(source, "name"));
	const struct js *volume = volume_make(c, w, w->temporary, target, size_bytes, true);
	const char *difference = volume ? csi_class_encryption_difference(&w->class, volume) : NULL;
	if (difference)
		csi_fail(c, CSI_INVALID,
			 "a clone shares the encryption of its source, which differs from the StorageClass "
			 "in %s. To change it, restore a backup",
			 difference);

	/* It has inherited the placement policy of its source, and no limits. */
	if (w->class.replicas || js_is_object(js_get(volume, "mirror"))) {
		struct js *body = js_object();
		csi_class_policy(&w->class, body);
		const struct js *mirror = js_get(volume, "mirror");
		const char *quorum = csi_field(mirror, "quorum_setting");
		if (!js_get(body, "min_in_sync") && js_true(js_get(mirror, "has_chosen_minimum")))
			js_set_bool(body, "automatic_minimum", true);
		if (!js_get(body, "quorum") && *quorum && strcmp(quorum, "auto") != 0)
			js_set_text(body, "quorum", "auto");
		csi_ask(c, "PATCH", csi_text(c, "/v1/volumes/%s/wish", csi_field(volume, "id")), body);
	}
	return volume;
}

static void cloning_snapshot_remove(struct csi_call *c, const struct creation *w)
{
	if (!w->volume_id || !csi_uuid_canonical(c, w->volume_id))
		return;
	csi_snapshot_drop(c, w->volume_id, cloning_name(c, w));
}

/* By name, not by id: a volume that another driver has committed meanwhile must not be hit. */
static void leftovers_remove(struct csi_call *c, const struct creation *w)
{
	csi_discard(c, "DELETE", csi_text(c, "/v1/volumes/%s", w->temporary), NULL, 404);
	cloning_snapshot_remove(c, w);
}

/* Finds the volume that an earlier call began to restore, or begins. */
static const struct js *restore_begin(struct csi_call *c, const struct creation *w)
{
	const struct js *volume = csi_find(c, csi_text(c, "/v1/volumes/%s", w->temporary));
	struct uuid id;
	bool is_begun = volume && uuid_parse(csi_field(volume, "id"), &id) == 0 &&
			memcmp(&id, &w->id, CSI_ID_NAME_BYTES + SOURCE_BYTES) == 0 &&
			strcmp(csi_field(js_get(volume, "mirror"), "state"), "deleting") != 0;
	/* One that has lost its job is resumed by the same request. */
	if (is_begun &&
	    (js_is_null(js_get(volume, "restore")) || *csi_field(js_get(volume, "restore"), "job_id")))
		return volume;
	if (!is_begun)
		leftovers_remove(c, w);
	const struct js *backup = csi_backup_source(c, w->snapshot_id);
	uint64_t size_bytes = csi_size_choose(c, w->request->capacity_range,
					      u64_or(w->point_bytes, csi_number(backup, "size_bytes")));
	const char *target = csi_text(c, "/v1/backups/%s%s%s/restore", csi_field(backup, "volume_id"),
				      w->point ? "" : "@", w->point ? "" : csi_field(backup, "id"));
	for (unsigned i = 0; !c->code && i < CSI_ID_VARIANTS; i++) {
		id = is_begun ? id : csi_id_variant(w->id, i);
		const char *path = csi_text(c, "/v1/volumes/%s", csi_uuid_text(c, &id));
		if (csi_has_prefix(csi_field(csi_find(c, path), "name"), CSI_DELETED))
			continue;
		struct js *body = js_object();
		js_set_text(body, "name", w->temporary);
		js_set_uuid(body, "id", &id);
		js_set_uuid(body, "job_id", &c->id);
		js_set_text(body, "target", csi_field(backup, "target"));
		js_set_u64(body, "size_bytes", size_bytes);
		settings_add(w, body);
		if (w->point) /* which is never restored instantly */
			js_set_text(body, "at", w->point);
		else if (w->class.restores_instantly)
			js_set_bool(body, "instant", true);
		if (csi_ask_or(c, "POST", target, body, i + 1 < CSI_ID_VARIANTS ? 409 : -1))
			return csi_ask(c, "GET", path, NULL);
		/* Either the id is still taken by replicas that await removal, or another call has begun. */
		if ((volume = csi_find(c, csi_text(c, "/v1/volumes/%s", w->temporary))))
			return volume;
	}
	return NULL;
}

/* NULL with *is_pending: the call has failed, and the volume is to stay for the next one. */
static const struct js *restore_make(struct csi_call *c, const struct creation *w, bool *is_pending)
{
	const struct js *volume = restore_begin(c, w), *restore = js_get(volume, "restore");
	const char *path = csi_text(c, "/v1/volumes/%s?home=true", csi_field(volume, "id"));
	csi_class_label(c, &w->class, volume); /* so that a mistake in them shows before the work is done */
	if (w->announcement) /* a driver's only way to an event on the claim, however short the restore is */
		csi_fail(c, CSI_ABORTED, "%s", w->announcement);
	const bool is_instant = strcmp(csi_field(restore, "kind"), "instant") == 0;
	if (*csi_field(restore, "job_id") && !is_instant)
		csi_find(c, csi_text(c, "/v1/jobs/%s?wait=%d", csi_field(restore, "job_id"), RESTORE_WAIT_S));
	volume = csi_ask(c, "GET", path, NULL);
	restore = js_get(volume, "restore");
	const char *message = csi_field(restore, "message");
	if (strcmp(csi_field(restore, "state"), "stopped") == 0 && *csi_field(restore, "job_id"))
		csi_fail(c, CSI_INTERNAL, "cannot restore %s: %s", w->snapshot_id, message);
	else if (js_is_object(restore) && (!is_instant || !*csi_field(restore, "job_id")))
		csi_fail(c, CSI_ABORTED, "restoring %s: %llu%% done%s%s", w->snapshot_id,
			 (unsigned long long)(100 * csi_number(restore, "done_bytes") /
					      u64_max(csi_number(restore, "total_bytes"), 1)),
			 *message ? "; " : "", message);
	*is_pending = c->code == CSI_ABORTED || c->code == CSI_UNAVAILABLE;
	return c->code ? NULL : volume;
}

/* Makes the claim's backup the source, if it has one. Once the restore has begun, its job holds that choice, and the target is not asked again. */
static void own_backup_choose(struct csi_call *c, struct creation *w)
{
	const struct js *volume = csi_find(c, csi_text(c, "/v1/volumes/%s?home=true", w->temporary));
	const struct js *restore = js_get(volume, "restore");
	if (has_restored_itself(w, volume) && (js_is_null(restore) || *csi_field(restore, "job_id")) &&
	    strcmp(csi_field(js_get(volume, "mirror"), "state"), "deleting") != 0) {
		w->id = id_with_source(w->name_id, OWN_BACKUP);
		w->snapshot_id =
			csi_backup_handle(c, csi_field(restore, "target"), csi_field(restore, "source"));
		return;
	}
	if (volume)
		leftovers_remove(c, w);
	const struct js *source = csi_claim_backup(c, w->claim, w->request, &w->class),
			*backup = js_get(source, "backup");
	if (!backup)
		return;
	w->point = js_text(js_get(source, "point"));
	w->point_bytes = csi_number(backup, "size_bytes");
	w->id = id_with_source(w->name_id, OWN_BACKUP);
	w->snapshot_id = csi_backup_handle(
		c, csi_field(backup, "target"),
		csi_text(c, "%s@%s", csi_field(backup, "volume_id"), csi_field(backup, "id")));
	w->announcement =
		csi_text(c, "restoring claim %s from backup %s%s of %s in target %s", w->claim,
			 csi_field(backup, "reference"), w->point ? " and the restore point" : "",
			 w->point ? w->point : csi_field(backup, "created"), csi_field(backup, "target"));
}

static const struct js *create(struct csi_call *c, struct creation *w)
{
	if (!w->class.has_replicas) { /* a claim is never local by default: its pod may run on any node */
		const uint64_t count = csi_number(csi_find(c, "/v1/cluster/settings"), "default_replicas");
		w->class.is_automatic = !count;
		w->class.replicas = u64_max(count, 1);
	}
	w->node = primary_choose(c, w);
	if (w->claim)
		csi_reclaim_ask(c, w->claim, w->name, &w->class);
	if (w->claim && csi_restore_settings.target)
		own_backup_choose(c, w);
	bool is_restore = w->snapshot_id && csi_is_backup_handle(w->snapshot_id), is_pending = false;
	if (!is_restore)
		leftovers_remove(c, w);
	if (c->code) {
		c->has_leftovers =
			c->code ==
			CSI_INTERNAL; /* an earlier call's volume was not looked at, or not removed */
		return NULL;
	}
	struct js *limits = csi_class_limits(&w->class);
	if (!w->snapshot_id && !w->volume_id && w->class.replicas && !limits && !w->class.labels &&
	    !w->class.schedules)
		return empty_make(c, w, w->name);
	const struct js *volume = is_restore			   ? restore_make(c, w, &is_pending)
				  : w->snapshot_id || w->volume_id ? clone_make(c, w)
								   : empty_make(c, w, w->temporary);
	if (!is_restore)
		csi_class_label(c, &w->class, volume);
	const char *target = csi_text(c, "/v1/volumes/%s", csi_field(volume, "id"));
	struct js *rename = js_object();
	if (limits)
		csi_ask(c, "PUT", csi_text(c, "%s/limits", target), limits);
	cloning_snapshot_remove(c, w);
	js_set_text(rename, "name", w->name);
	volume = csi_ask(c, "PATCH", target, rename);
	/* A restore is too much work to throw away because the daemon did not answer. */
	if (volume || is_pending || (is_restore && c->code == CSI_UNAVAILABLE))
		return volume;

	/* To the provisioner these two codes are final, but here they mean that another call was in the way. */
	if (c->code == CSI_EXISTS || c->code == CSI_PRECONDITION)
		c->code = CSI_ABORTED;
	const struct csi_failure failure = csi_cleanup_begin(c);
	leftovers_remove(c, w);
	csi_cleanup_end(c, failure);
	return NULL;
}

/* Repeats the request of an earlier call. If a replica cannot be created, the daemon deletes the volume, and the next call chooses other pools.
 * Only the primary can do that safely: another driver may be about to hand the volume out. */
static const struct js *creation_finish(struct csi_call *c, const struct creation *w, const struct js *volume)
{
	struct uuid id;
	if (uuid_parse(csi_field(volume, "id"), &id) != 0 || memcmp(&id, &w->id, CSI_ID_NAME_BYTES) != 0)
		return volume;
	struct js *body = js_object();
	js_set_text(body, "name", w->name);
	js_set_uuid(body, "id", &id);
	js_set_u64(body, "size_bytes", csi_number(volume, "size_bytes"));
	csi_class_policy(&w->class, body);
	csi_class_encryption(&w->class, body);
	volume = csi_ask(c, "POST", "/v1/volumes?cancel_if_stuck=true", body);
	c->has_leftovers = !volume;
	return volume;
}

Csi__Volume *csi_volume_describe(struct csi_call *c, const struct js *volume)
{
	Csi__Volume *out = CSI_NEW(c, volume);
	out->volume_id = csi_text(c, "%s", csi_field(volume, "id"));
	out->capacity_bytes = (int64_t)csi_number(volume, "size_bytes");
	/* Without a topology, a volume counts as accessible from everywhere. */
	if (csi_settings.has_topology && volume && !js_is_object(js_get(volume, "mirror"))) {
		out->n_accessible_topology = 1;
		out->accessible_topology = csi_memory(c, sizeof(*out->accessible_topology));
		out->accessible_topology[0] = csi_topology_of(c, csi_field(csi_node_here(c), "name"));
	}
	return out;
}

CSI_VERB(create_volume)
{
	const Csi__CreateVolumeRequest *q = in;
	Csi__CreateVolumeResponse *r = out;
	struct creation w;
	if (!request_read(c, q, &w))
		return;
	const struct js *volume = csi_find(c, csi_text(c, "/v1/volumes/%s", w.name));
	if (strcmp(csi_field(js_get(volume, "mirror"), "state"), "creating") == 0)
		volume = creation_finish(c, &w, volume);
	csi_standby_refuse(c, volume);
	if (w.claim && is_reclaimed(&w, volume))
		volume = csi_reclaim_finish(c, volume, q->capacity_range);
	else if (volume)
		existing_check(c, &w, volume);
	else
		volume = create(c, &w);
	/* The operator does this too, but the claim may be backed up or deleted before then. A standby's history lacks its claim so far. */
	if (w.claim && csi_restore_settings.target && js_is_object(js_get(volume, "mirror")) &&
	    (!*csi_field(volume, "claim") || csi_is_reserved(volume)) && !c->code) {
		struct js *body = js_object();
		js_set_text(body, "claim", w.claim);
		if (!csi_ask(c, "PUT", csi_text(c, "/v1/volumes/%s/claim", csi_field(volume, "id")), body))
			c->code = CSI_UNAVAILABLE; /* not final, since the volume exists */
	}
	r->volume = csi_volume_describe(c, volume);
	r->volume->content_source = q->volume_content_source;
	struct uuid id;
	if (csi_pair_find(q->parameters, q->n_parameters, "csi.storage.k8s.io/pvc/name") &&
	    !q->volume_content_source && uuid_parse(csi_field(volume, "id"), &id) == 0 &&
	    memcmp(&id, &w.name_id, CSI_ID_NAME_BYTES + SOURCE_BYTES) == 0) {
		r->volume->n_volume_context = 1;
		r->volume->volume_context = csi_pair_list(c, CSI_STARTED_EMPTY_KEY, "true");
	}
}
