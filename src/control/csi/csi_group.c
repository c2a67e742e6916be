/* csi_group.c: the GroupController service, on the daemon's group snapshots. A group's id follows from its name, so a repeat finds it. */
#include "control/csi/csi_backup.h"

#include <strings.h>

#define VOLUMES_MAX 100u /* the daemon's limit */

static const char *member_id(struct csi_call *c, const struct js *member)
{
	return csi_text(c, "%s@%s", csi_field(member, "volume_id"), csi_field(member, "id"));
}

const struct js *csi_group_find(struct csi_call *c, const char *group_id)
{
	const char *id = csi_uuid_canonical(c, group_id);
	return id ? csi_find(c, csi_text(c, "/v1/snapshot-groups/%s", id)) : NULL;
}

/* A group's snapshots have its name, which csi_name_of has made of the request's. */
static bool is_name_of(struct csi_call *c, const char *name, const char *group_id)
{
	const struct uuid id = csi_id_of("group", name);
	return strcmp(csi_uuid_text(c, &id), group_id) == 0 ||
	       strcmp(name, csi_text(c, "csi-%s", group_id)) == 0;
}

bool csi_group_is_ours(struct csi_call *c, const struct js *group)
{
	return js_is_object(group) && is_name_of(c, csi_field(group, "name"), csi_field(group, "id"));
}

void csi_group_drop(struct csi_call *c, const struct js *group)
{
	const struct js *members = js_get(group, "snapshots");
	if (group)
		csi_ask(c, "DELETE", csi_text(c, "/v1/snapshot-groups/%s", csi_field(group, "id")), NULL);
	for (size_t i = 0; i < js_length(members); i++)
		csi_deleted_collect(c, csi_field(js_at(members, i), "volume_id"));
}

static bool is_ready(const struct js *group)
{
	return strcmp(csi_field(group, "state"), "ready") == 0;
}

/* The caller may leave the list out. If it gives one, that has to be the group's. */
static bool members_check(struct csi_call *c, const struct js *group, char *const *ids, size_t count)
{
	const struct js *members = js_get(group, "snapshots");
	bool is_same = count == js_length(members);
	for (size_t i = 0; is_same && i < count; i++) {
		const char *id = member_id(c, js_at(members, i));
		is_same = false;
		for (size_t k = 0; k < count; k++)
			is_same |= strcasecmp(ids[k], id) == 0;
	}
	return is_same || count == 0 ||
	       csi_fail(c, CSI_INVALID, "the snapshot ids are not those of group snapshot %s, which has %zu",
			csi_field(group, "id"), js_length(members));
}

static Csi__VolumeGroupSnapshot *group_describe(struct csi_call *c, const struct js *group)
{
	const struct js *members = js_get(group, "snapshots");
	Csi__VolumeGroupSnapshot *out = CSI_NEW(c, volume_group_snapshot);
	uint64_t wall_ns = 0;
	js_time(js_get(group, "created"), &wall_ns);
	out->group_snapshot_id = csi_text(c, "%s", csi_field(group, "id"));
	out->creation_time = CSI_NEW(c, moment);
	out->creation_time->seconds = (int64_t)(wall_ns / NS_PER_S);
	out->creation_time->nanos = (int32_t)(wall_ns % NS_PER_S);
	out->ready_to_use = true;
	out->snapshots = csi_memory(c, js_length(members) * sizeof(*out->snapshots));
	for (size_t i = 0; !c->code && i < js_length(members); i++) {
		const char *id = member_id(c, js_at(members, i));
		const struct js *snapshot = csi_snapshot_reach(c, id);
		if (!snapshot)
			csi_fail(
				c, CSI_PRECONDITION,
				"group snapshot %s is incomplete: snapshot %s was deleted outside Kubernetes",
				out->group_snapshot_id, id);
		Csi__Snapshot *s = out->snapshots[out->n_snapshots++] = csi_snapshot_describe(c, snapshot);
		/* The snapshot's node may not have heard yet that the group is ready. */
		s->group_snapshot_id = out->group_snapshot_id;
		s->ready_to_use = true;
	}
	return out;
}

const struct js *csi_group_take(struct csi_call *c, const Csi__CreateVolumeGroupSnapshotRequest *q)
{
	const size_t count = q->n_source_volume_ids;
	const struct uuid id = csi_id_of("group", q->name);
	const struct js *group = csi_group_find(c, csi_uuid_text(c, &id));
	const char **volumes = csi_memory(c, count * sizeof(*volumes));
	/* A repeat freezes nothing, and succeeds although a source volume was deleted since. */
	bool is_repeat = is_ready(group);
	for (size_t i = 0; i < count; i++) {
		volumes[i] = csi_uuid_canonical(c, q->source_volume_ids[i]);
		if (!volumes[i] || !is_repeat)
			volumes[i] = csi_field(csi_volume(c, q->source_volume_ids[i]), "id");
	}
	struct js *body = js_object(), *list = js_array();
	for (size_t i = 0; i < count; i++)
		js_push_text(list, volumes[i]);
	js_set_text(body, "name", csi_name_of(c, q->name, &id));
	js_set_uuid(body, "id", &id);
	js_set(body, "volumes", list);

	const char *freeze = is_repeat ? NULL : csi_freeze(c, volumes, count);
	group = csi_ask(c, "POST", "/v1/snapshot-groups", body);
	csi_thaw(c, freeze);
	return group;
}

CSI_VERB(create_group_snapshot)
{
	const Csi__CreateVolumeGroupSnapshotRequest *q = in;
	Csi__CreateVolumeGroupSnapshotResponse *r = out;
	if (!csi_name_check(c, q->name))
		return;
	if (q->n_source_volume_ids < 1 || q->n_source_volume_ids > VOLUMES_MAX)
		csi_fail(c, CSI_INVALID, "a group snapshot takes 1 to %u source volumes; got %zu",
			 VOLUMES_MAX, q->n_source_volume_ids);
	const char *target = csi_backup_target(c, q->parameters, q->n_parameters);
	if (c->code)
		return;
	if (target) {
		r->group_snapshot = csi_group_backup_create(c, target, q);
		return;
	}
	const struct js *group = csi_group_take(c, q);
	r->group_snapshot = group_describe(c, group);
	c->has_leftovers = group && c->code == CSI_INTERNAL;
}

static bool is_of_backups(char *const *ids, size_t count)
{
	return count && count <= VOLUMES_MAX && csi_is_backup_handle(ids[0]);
}

CSI_VERB(get_group_snapshot)
{
	const Csi__GetVolumeGroupSnapshotRequest *q = in;
	Csi__GetVolumeGroupSnapshotResponse *r = out;
	if (!*q->group_snapshot_id)
		csi_fail(c, CSI_INVALID, "a group snapshot id is required");
	if (is_of_backups(q->snapshot_ids, q->n_snapshot_ids)) {
		r->group_snapshot =
			csi_group_backup_get(c, q->group_snapshot_id, q->snapshot_ids, q->n_snapshot_ids);
		return;
	}
	const struct js *group = csi_group_find(c, q->group_snapshot_id);
	if (!is_ready(group))
		csi_fail(c, CSI_NOT_FOUND, "group snapshot %s does not exist", q->group_snapshot_id);
	if (members_check(c, group, q->snapshot_ids, q->n_snapshot_ids))
		r->group_snapshot = group_describe(c, group);
}

CSI_VERB(delete_group_snapshot)
{
	const Csi__DeleteVolumeGroupSnapshotRequest *q = in;
	(void)out;
	if (!*q->group_snapshot_id)
		csi_fail(c, CSI_INVALID, "a group snapshot id is required");
	c->deletes = true;
	const struct js *group = csi_group_find(c, q->group_snapshot_id);
	const char *id = csi_uuid_canonical(c, q->group_snapshot_id), *volume, *own_id;
	if (group && !is_of_backups(q->snapshot_ids, q->n_snapshot_ids)) {
		if (members_check(c, group, q->snapshot_ids, q->n_snapshot_ids))
			csi_group_drop(c, group);
		return;
	}
	/* Its members are backups, or have become single snapshots; or an earlier call was killed between the group and its deleted volumes. */
	for (size_t i = 0; id && i < q->n_snapshot_ids && i < VOLUMES_MAX; i++) {
		const char *member = q->snapshot_ids[i];
		if (csi_is_backup_handle(member)
			    ? csi_group_backup_has(c, id, member)
			    : is_name_of(c, csi_field(csi_snapshot_find(c, member), "name"), id))
			csi_snapshot_delete(c, member);
		else if (csi_is_backup_handle(member))
			csi_fail(c, CSI_INVALID, "backup %s is not of group snapshot %s", member, id);
		else if (csi_snapshot_id_split(c, member, &volume, &own_id))
			csi_deleted_collect(c, volume);
	}
	csi_group_drop(c, group);
}
