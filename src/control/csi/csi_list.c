/*
 * csi_list.c: the calls that only report: volumes with their health and nodes, snapshots, and free capacity.
 *
 * Lists are sorted by id, and a page's token is its last id. So an entry that exists throughout is listed exactly once, whatever is created or
 * deleted between two pages, and any driver can continue a list that another began.
 */
#include "control/csi/csi_backup.h"

#include <stdlib.h>
#include <strings.h>

/* ---- paging ---- */

struct entry {
	const char *id;
	const struct js *object;
	Csi__Snapshot *backup; /* instead of the object */
};

static int entry_compare(const void *a, const void *b)
{
	return strcmp(((const struct entry *)a)->id, ((const struct entry *)b)->id);
}

static bool page_check(struct csi_call *c, int32_t max_entries, const char *token, bool is_token_valid)
{
	if (max_entries < 0)
		return csi_fail(c, CSI_INVALID, "max_entries must not be negative");
	return !*token || is_token_valid ||
	       csi_fail(c, CSI_ABORTED, "the starting token is not one of this driver: list from the start");
}

/* Sorts the entries, and returns how many of them are on this page. */
static size_t page_cut(struct csi_call *c, struct entry *entries, size_t count, int32_t max_entries,
		       char **next_token)
{
	qsort(entries, count, sizeof(*entries), entry_compare);
	if (!max_entries || count <= (size_t)max_entries)
		return count;
	*next_token = csi_text(c, "%s", entries[max_entries - 1].id);
	return (size_t)max_entries;
}

/* ---- volumes ---- */

Csi__VolumeCondition *csi_volume_condition(struct csi_call *c, const struct js *volume)
{
	Csi__VolumeCondition *condition = CSI_NEW(c, volume_condition);
	const struct js *status = js_get(volume, "status");
	const char *health = csi_field(volume, "health"), *message = csi_field(status, "message");
	/* A replica that follows its pod to another node is built while all that are wanted are in sync. */
	bool is_moving = strcmp(health, "rebuilding") == 0 &&
			 csi_number(status, "in_sync") >= csi_number(status, "wanted");
	condition->abnormal = *health && strcmp(health, "healthy") != 0 && !is_moving;
	condition->message = csi_text(c, "%s%s%s", health, *message ? ": " : "", message);
	return condition;
}

static void volume_report(struct csi_call *c, const struct js *volume, Csi__ControllerGetVolumeResponse *out)
{
	const struct js *holders = js_get(js_get(volume, "lease"), "holders");
	Csi__VolumeStatus *status = out->status = CSI_NEW(c, volume_status);
	out->volume = csi_volume_describe(c, volume);
	status->volume_condition = csi_volume_condition(c, volume);
	const struct js *clients = js_get(js_get(volume, "lease"), "shared_with");
	status->published_node_ids = csi_memory(c, (js_length(holders) + js_length(clients)) *
							   sizeof(*status->published_node_ids));
	for (size_t i = 0; i < js_length(clients); i++)
		if (js_text(js_at(clients, i)))
			status->published_node_ids[status->n_published_node_ids++] =
				csi_text(c, "%s", js_text(js_at(clients, i)));
	for (size_t i = 0; i < js_length(holders); i++)
		if (js_true(js_get(js_at(holders, i), "is_assigned")))
			status->published_node_ids[status->n_published_node_ids++] =
				csi_text(c, "%s", csi_field(js_at(holders, i), "node"));
}

CSI_VERB(get_volume)
{
	const Csi__ControllerGetVolumeRequest *q = in;
	if (!*q->volume_id)
		csi_fail(c, CSI_INVALID, "a volume id is required");
	volume_report(c, csi_volume(c, q->volume_id), out);
}

/* Also volumes that the driver did not create: a PersistentVolume that was written by hand may name any. */
CSI_VERB(list_volumes)
{
	const Csi__ListVolumesRequest *q = in;
	Csi__ListVolumesResponse *r = out;
	if (!page_check(c, q->max_entries, q->starting_token, csi_uuid_canonical(c, q->starting_token)))
		return;
	const struct js *volumes = js_get(csi_ask(c, "GET", "/v1/volumes", NULL), "volumes");
	struct entry *entries = csi_memory(c, js_length(volumes) * sizeof(*entries));
	size_t count = 0;
	for (size_t i = 0; i < js_length(volumes); i++) {
		const struct entry entry = {csi_field(js_at(volumes, i), "id"), js_at(volumes, i)};
		if (csi_volume_is_visible(entry.object) && strcmp(entry.id, q->starting_token) > 0)
			entries[count++] = entry;
	}
	r->n_entries = page_cut(c, entries, count, q->max_entries, &r->next_token);
	r->entries = csi_memory(c, r->n_entries * sizeof(*r->entries));
	for (size_t i = 0; i < r->n_entries; i++) {
		r->entries[i] = CSI_NEW(c, controller_get_volume_response);
		volume_report(c, entries[i].object, r->entries[i]);
	}
}

/* ---- snapshots ---- */

CSI_VERB(get_snapshot)
{
	const Csi__GetSnapshotRequest *q = in;
	Csi__GetSnapshotResponse *r = out;
	if (!*q->snapshot_id)
		csi_fail(c, CSI_INVALID, "a snapshot id is required");
	const struct js *snapshot = csi_snapshot_find(c, q->snapshot_id);
	r->snapshot = snapshot && csi_snapshot_is_of_user(snapshot) ? csi_snapshot_describe(c, snapshot)
								    : csi_backup_get(c, q->snapshot_id);
	if (!r->snapshot)
		csi_fail(c, CSI_NOT_FOUND, "snapshot %s does not exist", q->snapshot_id);
}

/* A list with a gap would tell the caller that snapshots were deleted. */
static const struct js *all_snapshots(struct csi_call *c)
{
	const struct js *answer = csi_ask(c, "GET", "/v1/snapshots", NULL);
	const char *missing = js_text(js_at(js_get(answer, "left_out"), 0));
	if (missing)
		csi_fail(c, CSI_UNAVAILABLE,
			 "cannot list the snapshots of volume %s: see 'oxbow volume why %s'", missing,
			 missing);
	return js_get(answer, "snapshots");
}

CSI_VERB(list_snapshots)
{
	const Csi__ListSnapshotsRequest *q = in;
	Csi__ListSnapshotsResponse *r = out;
	const char *volume_id = NULL, *wanted_id = NULL;
	if (!page_check(c, q->max_entries, q->starting_token,
			csi_is_backup_handle(q->starting_token) ||
				csi_snapshot_id_split(c, q->starting_token, &volume_id, &wanted_id)))
		return;
	if (csi_is_backup_handle(q->snapshot_id)) {
		r->entries = csi_memory(c, sizeof(*r->entries));
		r->entries[0] = CSI_NEW(c, get_snapshot_response);
		const Csi__Snapshot *backup = r->entries[0]->snapshot = csi_backup_get(c, q->snapshot_id);
		r->n_entries = backup && (!*q->source_volume_id ||
					  strcasecmp(q->source_volume_id, backup->source_volume_id) == 0);
		return;
	}

	/* A filter that names nothing of ours gives an empty list. */
	const char *source_id = csi_uuid_canonical(c, q->source_volume_id);
	volume_id = source_id;
	wanted_id = NULL;
	if (*q->snapshot_id && !csi_snapshot_id_split(c, q->snapshot_id, &volume_id, &wanted_id))
		return;
	if (*q->source_volume_id && (!source_id || strcmp(source_id, volume_id) != 0))
		return;

	const struct js *snapshots = volume_id ? csi_snapshots(c, volume_id) : all_snapshots(c);
	size_t count = 0, backup_count = 0;
	Csi__Snapshot **backups = wanted_id ? NULL : csi_backups_list(c, volume_id, &backup_count);
	struct entry *entries = csi_memory(c, (js_length(snapshots) + backup_count) * sizeof(*entries));
	for (size_t i = 0; i < backup_count; i++)
		if (strcmp(backups[i]->snapshot_id, q->starting_token) > 0)
			entries[count++] = (struct entry){backups[i]->snapshot_id, .backup = backups[i]};
	for (size_t i = 0; i < js_length(snapshots); i++) {
		const struct js *snapshot = js_at(snapshots, i);
		const char *own_id = csi_field(snapshot, "id");
		const char *id = csi_text(c, "%s@%s", csi_field(snapshot, "volume_id"), own_id);
		if (csi_snapshot_is_of_user(snapshot) && (!wanted_id || strcmp(own_id, wanted_id) == 0) &&
		    strcmp(id, q->starting_token) > 0)
			entries[count++] = (struct entry){id, snapshot};
	}
	r->n_entries = page_cut(c, entries, count, q->max_entries, &r->next_token);
	r->entries = csi_memory(c, r->n_entries * sizeof(*r->entries));
	for (size_t i = 0; i < r->n_entries; i++) {
		r->entries[i] = CSI_NEW(c, get_snapshot_response);
		r->entries[i]->snapshot =
			entries[i].backup ? entries[i].backup : csi_snapshot_describe(c, entries[i].object);
	}
}

/* ---- capacity ---- */

static void capacity_report(struct csi_call *c, const Csi__GetCapacityRequest *q, size_t parameter_count,
			    Csi__GetCapacityResponse *r)
{
	struct csi_class class;
	if (!csi_class_parse(c, q->parameters, parameter_count, &class))
		return;
	r->maximum_volume_size = CSI_NEW(c, amount);
	/* The provisioner sends a capability without an access mode. */
	for (size_t i = 0; i < q->n_volume_capabilities; i++) {
		const Csi__VolumeCapability *how = q->volume_capabilities[i];
		if (how->access_type_case && how->access_mode && how->access_mode->mode &&
		    csi_capability_objection(c, how))
			return;
	}

	const char *node = csi_topology_node(q->accessible_topology);
	if (!class.replicas) { /* a local volume is created on the node whose driver is asked */
		const char *here = csi_field(csi_node_here(c), "name");
		if (node && strcmp(node, here) != 0)
			return;
		class = (struct csi_class){.replicas = 1, .spread = "node", .locality = "strict"};
	}
	if (class.allows_degraded)
		class.replicas = 1;
	const char *target = csi_text(c, "/v1/capacity?%s", csi_class_query(c, &class, node));
	/* A node that Oxbow does not know (404) cannot run a pod with a volume. */
	const struct js *capacity = node ? csi_find(c, target) : csi_ask(c, "GET", target, NULL);
	r->available_capacity = (int64_t)u64_min(csi_number(capacity, "available_bytes"), INT64_MAX);
	r->maximum_volume_size->value =
		(int64_t)u64_min(csi_number(capacity, "largest_volume_bytes"), CSI_SIZE_MAX_BYTES);
}

CSI_VERB(get_capacity)
{
	const Csi__GetCapacityRequest *q = in;
	capacity_report(c, q, q->n_parameters, out);
	/* Kubernetes shows this call's errors to nobody, and tells the pod that no node has enough space. With the
	 * default class's capacity it goes on to CreateVolume, whose error is an event on the claim. */
	if (c->code == CSI_INVALID) {
		c->code = CSI_OK;
		c->message[0] = '\0';
		capacity_report(c, q, 0, out);
	}
}
