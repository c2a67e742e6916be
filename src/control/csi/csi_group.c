/* csi_group.c: the GroupController service, on the daemon's group snapshots. A group's id follows from its name, so a repeat finds it. */
#include "control/csi/csi.h"
#include "control/csi/csi.pb-c.h"

#include <strings.h>

#define VOLUMES_MAX 100u /* the daemon's limit */

static const char *member_id(struct csi_call *c, const struct js *member)
{
	return csi_text(c, "%s@%s", csi_field(member, "volume_id"), csi_field(member, "id"));
}

/* NULL: there is none, and the call has not failed; or it has. */
static const struct js *group_find(struct csi_call *c, const char *group_id)
{
	const char *id = csi_uuid_canonical(c, group_id);
	return id ? csi_find(c, csi_text(c, "/v1/snapshot-groups/%s", id)) : NULL;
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

CSI_VERB(create_group_snapshot)
{
	const Csi__CreateVolumeGroupSnapshotRequest *q = in;
	Csi__CreateVolumeGroupSnapshotResponse *r = out;
	const size_t count = q->n_source_volume_ids;
	if (!csi_name_check(c, q->name))
		return;
	if (count < 1 || count > VOLUMES_MAX)
		csi_fail(c, CSI_INVALID, "a group snapshot takes 1 to %u source volumes; got %zu",
			 VOLUMES_MAX, count);
	for (size_t i = 0; i < q->n_parameters; i++)
		if (!csi_has_prefix(q->parameters[i]->key, "csi.storage.k8s.io/"))
			csi_fail(c, CSI_INVALID,
				 "unknown parameter \"%s\": group snapshots take no parameters",
				 q->parameters[i]->key);
	if (c->code)
		return;

	const struct uuid id = csi_id_of("group", q->name);
	const struct js *group = group_find(c, csi_uuid_text(c, &id));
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
	r->group_snapshot = group_describe(c, group);
}

CSI_VERB(get_group_snapshot)
{
	const Csi__GetVolumeGroupSnapshotRequest *q = in;
	Csi__GetVolumeGroupSnapshotResponse *r = out;
	if (!*q->group_snapshot_id)
		csi_fail(c, CSI_INVALID, "a group snapshot id is required");
	const struct js *group = group_find(c, q->group_snapshot_id);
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
	const struct js *group = group_find(c, q->group_snapshot_id), *members = js_get(group, "snapshots");
	if (group && members_check(c, group, q->snapshot_ids, q->n_snapshot_ids))
		csi_ask(c, "DELETE", csi_text(c, "/v1/snapshot-groups/%s", csi_field(group, "id")), NULL);
	for (size_t i = 0; i < js_length(members); i++)
		csi_deleted_collect(c, csi_field(js_at(members, i), "volume_id"));
	/* An earlier call may have been killed between the group and its deleted volumes. */
	for (size_t i = 0; !group && i < q->n_snapshot_ids && i < VOLUMES_MAX; i++) {
		const char *volume =
			csi_uuid_canonical(c, csi_text(c, "%.*s", UUID_TEXT_LEN, q->snapshot_ids[i]));
		if (volume)
			csi_deleted_collect(c, volume);
	}
}
