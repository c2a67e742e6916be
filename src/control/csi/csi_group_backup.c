/*
 * csi_group_backup.c: group snapshots that are backups. See csi_backup.h.
 *
 * The daemon takes a group snapshot, a job backs up each member, and the call that finds all of them complete deletes the group. Each backup's id
 * follows from the group's and the volume's, so the driver keeps no state.
 *
 * No call succeeds before then. Velero deletes the group's objects as soon as its members exist, and Kubernetes never updates a member after that.
 */
#include "control/csi/csi_backup.h"

/* Starting again would back up later data than the group stands for. */
#define TAKE_ANOTHER "delete this group snapshot and take another"

struct member {
	const char *volume_id, *backup_id;
	char *handle;
	const struct js *job; /* NULL: it has not begun, or has long ended */
	bool is_complete;
};

static const char *backup_id_of(struct csi_call *c, const char *group_id, const char *volume_id)
{
	const struct uuid id = csi_id_of(group_id, volume_id);
	return csi_uuid_text(c, &id);
}

bool csi_group_backup_has(struct csi_call *c, const char *group_id, const char *handle)
{
	const char *slash = strrchr(handle, '/'), *volume_id, *backup_id;
	return slash && csi_snapshot_id_split(c, slash + 1, &volume_id, &backup_id) &&
	       strcmp(backup_id, backup_id_of(c, group_id, volume_id)) == 0;
}

Csi__VolumeGroupSnapshot *csi_group_backup_get(struct csi_call *c, const char *group_id, char *const *handles,
					       size_t count)
{
	const char *id = csi_uuid_canonical(c, group_id);
	Csi__VolumeGroupSnapshot *out = CSI_NEW(c, volume_group_snapshot);
	out->group_snapshot_id = csi_text(c, "%s", group_id);
	out->snapshots = csi_memory(c, count * sizeof(*out->snapshots));
	out->ready_to_use = true;
	for (size_t i = 0; i < count; i++) {
		Csi__Snapshot *s =
			id && csi_group_backup_has(c, id, handles[i]) ? csi_backup_get(c, handles[i]) : NULL;
		if (!s) {
			csi_fail(c, CSI_NOT_FOUND, "group snapshot %s has no backup %s", group_id,
				 handles[i]);
			return NULL;
		}
		s->group_snapshot_id = out->group_snapshot_id;
		out->snapshots[out->n_snapshots++] = s;
		out->creation_time = s->creation_time;
		out->ready_to_use &= s->ready_to_use;
	}
	return out;
}

static bool is_running(const struct js *job)
{
	return job && js_is_null(js_get(job, "ended"));
}

static void member_read(struct csi_call *c, struct member *m)
{
	m->job = csi_find(c, csi_text(c, "/v1/jobs/%s", m->backup_id));
	if (strcmp(csi_field(m->job, "state"), "failed") == 0)
		csi_fail(c, CSI_INTERNAL, "backup %s failed: %s; " TAKE_ANOTHER, csi_field(m->job, "subject"),
			 csi_field(m->job, "message"));
	const Csi__Snapshot *backup = is_running(m->job) ? NULL : csi_backup_get(c, m->handle);
	m->is_complete = backup && backup->ready_to_use;
}

static void member_start(struct csi_call *c, const char *target, const struct js *group,
			 const struct member *m)
{
	struct js *body = js_object();
	js_set_text(body, "id", m->backup_id);
	js_set_text(body, "name", csi_field(group, "name"));
	js_set_text(body, "target", target);
	js_set_text(body, "origin", "csi");
	js_set_text(body, "snapshot",
		    csi_field(csi_element(js_get(group, "snapshots"), "volume_id", m->volume_id), "id"));
	csi_ask(c, "POST", csi_text(c, "/v1/volumes/%s/backups?all=true", m->volume_id), body);
}

/* Returns how many are complete. */
static size_t backups_advance(struct csi_call *c, const char *target,
			      const Csi__CreateVolumeGroupSnapshotRequest *q, const char *group_id,
			      struct member *members)
{
	const size_t count = q->n_source_volume_ids;
	size_t begun = 0, complete = 0;
	for (struct member *m = members; m < members + count; m++) {
		member_read(c, m);
		begun += m->job || m->is_complete;
		complete += m->is_complete;
	}
	for (const struct member *m = members; m < members + count; m++)
		if (m->job && !is_running(m->job) && !m->is_complete)
			csi_fail(c, CSI_INTERNAL, "backup %s was cancelled or deleted; " TAKE_ANOTHER,
				 csi_field(m->job, "subject"));
	if (begun == count)
		return complete;
	if (begun && !csi_group_find(c, group_id))
		csi_fail(c, CSI_INTERNAL,
			 "group snapshot %s ended before all its backups began; " TAKE_ANOTHER, group_id);
	const struct js *group = csi_group_take(c, q);
	for (const struct member *m = members; m < members + count; m++)
		if (!m->job && !m->is_complete)
			member_start(c, target, group, m);
	return complete;
}

Csi__VolumeGroupSnapshot *csi_group_backup_create(struct csi_call *c, const char *target,
						  const Csi__CreateVolumeGroupSnapshotRequest *q)
{
	const struct uuid id = csi_id_of("group", q->name);
	const char *group_id = csi_uuid_text(c, &id);
	const size_t count = q->n_source_volume_ids;
	struct member *members = csi_memory(c, count * sizeof(*members));
	char **handles = csi_memory(c, count * sizeof(*handles));
	for (size_t i = 0; i < count; i++) {
		struct member *m = &members[i];
		m->volume_id = csi_uuid_canonical(c, q->source_volume_ids[i]);
		if (!m->volume_id) {
			csi_volume(c, q->source_volume_ids[i]); /* says that there is none */
			return NULL;
		}
		m->backup_id = backup_id_of(c, group_id, m->volume_id);
		m->handle = handles[i] = csi_text(
			c, "%s",
			csi_backup_handle(c, target, csi_text(c, "%s@%s", m->volume_id, m->backup_id)));
	}

	const size_t complete = backups_advance(c, target, q, group_id, members);
	if (complete < count)
		csi_fail(c, CSI_ABORTED, "%zu of %zu backups to target %s are complete: see 'oxbow job list'",
			 complete, count, target);
	if (!c->code) {
		csi_group_drop(c, csi_group_find(c, group_id));
		Csi__VolumeGroupSnapshot *out = csi_group_backup_get(c, group_id, handles, count);
		c->has_leftovers = c->code != CSI_OK;
		return out;
	}
	if (c->code == CSI_ABORTED || c->code == CSI_UNAVAILABLE)
		return NULL;

	/* Kubernetes has no handle of any of this. A backup that is complete stays: it is good data, and its target may be immutable. */
	const struct csi_failure failure = csi_cleanup_begin(c);
	for (const struct member *m = members; m < members + count; m++) {
		const struct js *job = csi_find(c, csi_text(c, "/v1/jobs/%s", m->backup_id));
		if (!job || strcmp(csi_field(job, "state"), "done") == 0)
			continue;
		csi_backup_delete(c, m->handle);
		if (c->code !=
		    CSI_ABORTED) /* a target that refuses this must not keep the group in the pools */
			c->code = CSI_OK;
	}
	csi_group_drop(c, csi_group_find(c, group_id));
	csi_cleanup_end(c, failure);
	return NULL;
}
