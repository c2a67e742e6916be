/*
 * csi_snapshot.c: snapshots. A snapshot's id is VOLUME@SNAPSHOT, two uuids, by which every node finds it.
 *
 * In the store a snapshot belongs to its volume, and in Kubernetes it outlives it. So a deleted volume that has snapshots is only renamed
 * (csi_controller.c), and is removed here with the last of them.
 */
#include "control/csi/csi_backup.h"
#include "control/csi/csi_lost.h"

const struct js *csi_element(const struct js *list, const char *key, const char *value)
{
	for (size_t i = 0; i < js_length(list); i++)
		if (strcmp(csi_field(js_at(list, i), key), value) == 0)
			return js_at(list, i);
	return NULL;
}

const struct js *csi_snapshots(struct csi_call *c, const char *volume_id)
{
	const struct js *answer = csi_find(c, csi_text(c, "/v1/volumes/%s/snapshots", volume_id));
	if (answer && !js_is_array(js_get(answer, "snapshots")))
		csi_fail(c, CSI_INTERNAL, "oxbowd did not return the snapshot list of %s", volume_id);
	return js_get(answer, "snapshots");
}

/* A job names its snapshot with a prefix that ends in '-', and ends the name with the start of the snapshot's id. */
static bool is_of_job(const struct js *snapshot, const char *prefix)
{
	const char *name = csi_field(snapshot, "name"), *last = strrchr(name, '-');
	return csi_has_prefix(name, prefix) && strlen(last + 1) == 8 &&
	       csi_has_prefix(csi_field(snapshot, "id"), last + 1);
}

/* One that a backup or an export reads, or that is kept for the next backup; or a marker. */
static bool is_of_daemon(const struct js *snapshot)
{
	const char *name = csi_field(snapshot, "name");
	return csi_has_prefix(name, "oxbow.incomplete.") || strcmp(name, "oxbow.before-revert") == 0 ||
	       is_of_job(snapshot, "backup-") || is_of_job(snapshot, "export-");
}

bool csi_snapshot_is_of_user(const struct js *snapshot)
{
	const char *name = csi_field(snapshot, "name");
	return !csi_has_prefix(name, CSI_CLONING) && !csi_has_prefix(name, CSI_FORMATTING) &&
	       !is_of_daemon(snapshot) &&
	       strcmp(csi_field(js_get(snapshot, "group"), "state"), "deleting") != 0;
}

size_t csi_snapshots_of_users(const struct js *snapshots)
{
	size_t count = 0;
	for (size_t i = 0; i < js_length(snapshots); i++) {
		const struct js *s = js_at(snapshots, i);
		count += csi_snapshot_is_of_user(s) && !is_of_job(s, "before-restore-") &&
			 !*csi_field(s, "schedule") && !js_true(js_get(js_get(s, "group"), "is_scheduled"));
	}
	return count;
}

bool csi_snapshot_id_split(struct csi_call *c, const char *snapshot_id, const char **volume,
			   const char **snapshot)
{
	if (strlen(snapshot_id) != 2 * UUID_TEXT_LEN + 1 || snapshot_id[UUID_TEXT_LEN] != '@')
		return false;
	*volume = csi_uuid_canonical(c, csi_text(c, "%.*s", UUID_TEXT_LEN, snapshot_id));
	*snapshot = csi_uuid_canonical(c, snapshot_id + UUID_TEXT_LEN + 1);
	return *volume && *snapshot;
}

const struct js *csi_snapshot_find(struct csi_call *c, const char *snapshot_id)
{
	const char *volume, *snapshot;
	return csi_snapshot_id_split(c, snapshot_id, &volume, &snapshot)
		       ? csi_element(csi_snapshots(c, volume), "id", snapshot)
		       : NULL;
}

const struct js *csi_snapshot_reach(struct csi_call *c, const char *snapshot_id)
{
	const char *volume, *snapshot;
	return csi_snapshot_id_split(c, snapshot_id, &volume, &snapshot)
		       ? csi_find(c, csi_text(c, "/v1/snapshots/%s@%s?all=true", volume, snapshot))
		       : NULL;
}

const struct js *csi_snapshot_take(struct csi_call *c, const char *volume_id, const char *name)
{
	struct js *body = js_object();
	js_set_text(body, "name", name);
	return csi_ask(c, "POST", csi_text(c, "/v1/volumes/%s/snapshots", volume_id), body);
}

void csi_snapshot_drop(struct csi_call *c, const char *volume_id, const char *name)
{
	csi_ask_or(c, "DELETE", csi_text(c, "/v1/snapshots/%s@%s", volume_id, name), NULL, 404);
}

void csi_deleted_collect(struct csi_call *c, const char *volume_id)
{
	const struct js *volume = csi_find(c, csi_text(c, "/v1/volumes/%s?home=true", volume_id));
	if (csi_has_prefix(csi_field(volume, "name"), CSI_DELETED) &&
	    csi_snapshots_of_users(csi_snapshots(c, volume_id)) == 0)
		csi_discard(c, "DELETE", csi_text(c, "/v1/volumes/%s", volume_id), NULL, 204);
}

/* The snapshot in `list` that was created under the name that `id` stands for. */
static const struct js *named_find(const struct js *list, const struct uuid *id)
{
	struct uuid other;
	for (size_t i = 0; i < js_length(list); i++)
		if (uuid_parse(csi_field(js_at(list, i), "id"), &other) == 0 &&
		    memcmp(&other, id, CSI_ID_NAME_BYTES) == 0)
			return js_at(list, i);
	return NULL;
}

static const struct js *snapshot_create(struct csi_call *c, const char *volume_id, const char *name)
{
	const struct uuid first_id = csi_id_of("snapshot", name);
	const struct js *own = csi_snapshots(c, volume_id), *snapshot = named_find(own, &first_id);
	if (snapshot)
		return snapshot;
	/* The cluster may have millions. One that was renamed on another volume has given up the name. */
	const char *filtered = csi_text(c, "/v1/snapshots?name=%s", csi_name_of(c, name, &first_id));
	const struct js *others = csi_ask(c, "GET", filtered, NULL);
	snapshot = named_find(js_get(others, "snapshots"), &first_id);
	if (snapshot && strcmp(csi_field(snapshot, "volume_id"), volume_id) == 0)
		return snapshot; /* another call has just taken it */
	if (snapshot)
		csi_fail(c, CSI_EXISTS, "snapshot \"%s\" already exists and belongs to volume %s", name,
			 csi_field(snapshot, "volume_id"));
	name = csi_name_of(c, name, &first_id);
	if (csi_element(own, "name", name))
		csi_fail(c, CSI_EXISTS, "snapshot \"%s\" already exists and was not created by this driver",
			 name);
	const char *freeze = csi_freeze(c, &volume_id, 1);
	for (unsigned i = 0; !c->code && !snapshot && i < CSI_ID_VARIANTS; i++) {
		const struct uuid id = csi_id_variant(first_id, i);
		struct js *body = js_object();
		js_set_text(body, "name", name);
		js_set_uuid(body, "id", &id);
		snapshot = csi_ask_or(c, "POST", csi_text(c, "/v1/volumes/%s/snapshots", volume_id), body,
				      i + 1 < CSI_ID_VARIANTS ? 409 : -1);
	}
	csi_thaw(c, freeze);
	return snapshot;
}

/* The provisioner refuses a claim that asks for less than this. A claim of "10M" was rounded up to whole blocks, and its like will be again. */
static uint64_t restore_size(uint64_t size_bytes)
{
	const uint64_t rounding_bytes = size_bytes % 1000000;
	return size_bytes > rounding_bytes && rounding_bytes < CSI_SIZE_UNIT_BYTES &&
			       size_bytes % CSI_SIZE_UNIT_BYTES == 0
		       ? size_bytes - rounding_bytes
		       : size_bytes;
}

Csi__Snapshot *csi_snapshot_describe(struct csi_call *c, const struct js *snapshot)
{
	Csi__Snapshot *out = CSI_NEW(c, snapshot);
	uint64_t wall_ns = 0; /* 1970 if it is not known: the field is required */
	js_time(js_get(snapshot, "created"), &wall_ns);
	out->source_volume_id = csi_text(c, "%s", csi_field(snapshot, "volume_id"));
	out->snapshot_id = csi_text(c, "%s@%s", out->source_volume_id, csi_field(snapshot, "id"));
	out->size_bytes = (int64_t)restore_size(csi_number(snapshot, "size_bytes"));
	out->ready_to_use = strcmp(csi_field(js_get(snapshot, "group"), "state"), "creating") != 0;
	/* The snapshotter never deletes a snapshot that names a group, and Velero expires a group's snapshots one by one. */
	if (!csi_group_is_ours(c, js_get(snapshot, "group")))
		out->group_snapshot_id = csi_text(c, "%s", csi_field(js_get(snapshot, "group"), "id"));
	out->creation_time = CSI_NEW(c, moment);
	out->creation_time->seconds = (int64_t)(wall_ns / NS_PER_S);
	out->creation_time->nanos = (int32_t)(wall_ns % NS_PER_S);
	return out;
}

CSI_VERB(create_snapshot)
{
	const Csi__CreateSnapshotRequest *q = in;
	Csi__CreateSnapshotResponse *r = out;
	if (!csi_name_check(c, q->name))
		return;
	if (!*q->source_volume_id)
		csi_fail(c, CSI_INVALID, "a source volume id is required");
	const char *target = csi_backup_target(c, q->parameters, q->n_parameters);
	if (target) {
		r->snapshot = csi_backup_create(c, target, q);
		return;
	}
	const char *volume_id = csi_field(csi_volume(c, q->source_volume_id), "id");
	r->snapshot = csi_snapshot_describe(c, snapshot_create(c, volume_id, q->name));
	r->snapshot->source_volume_id = q->source_volume_id;
}

void csi_snapshot_delete(struct csi_call *c, const char *handle)
{
	const char *volume_id, *snapshot_id;
	if (csi_is_backup_handle(handle))
		csi_backup_delete(c, handle);
	if (!csi_snapshot_id_split(c, handle, &volume_id, &snapshot_id))
		return;
	c->deletes = true;
	/* The snapshot went with its nodes. */
	const struct js *lost = csi_lost_take_over(c, volume_id);
	if (csi_has_prefix(csi_field(lost, "name"), CSI_DELETED))
		csi_discard(c, "DELETE", csi_text(c, "/v1/volumes/%s", volume_id), NULL, 204);
	if (lost)
		return;
	const struct js *snapshots = csi_snapshots(c, volume_id);
	const struct js *snapshot = csi_element(snapshots, "id", snapshot_id);
	const struct js *group = js_get(snapshot, "group");
	if (csi_group_is_ours(c, group))
		csi_ask(c, "DELETE",
			csi_text(c, "/v1/snapshot-groups/%s?keep_snapshots=true", csi_field(group, "id")),
			NULL);
	else if (js_is_object(group) && strcmp(csi_field(group, "state"), "deleting") != 0)
		csi_fail(c, CSI_INVALID,
			 "the snapshot is part of group snapshot %s: use DeleteVolumeGroupSnapshot",
			 csi_field(group, "id"));
	if (snapshot)
		csi_snapshot_drop(c, volume_id, csi_field(snapshot, "name"));
	/* Also when the snapshot was gone already: an earlier call may have been killed between the two. */
	csi_deleted_collect(c, volume_id);
}

CSI_VERB(delete_snapshot)
{
	const Csi__DeleteSnapshotRequest *q = in;
	(void)out;
	if (*q->snapshot_id)
		csi_snapshot_delete(c, q->snapshot_id);
	else
		csi_fail(c, CSI_INVALID, "a snapshot id is required");
}
