/* csi_backup.c: see csi_backup.h. A backup's id is also that of its job, which is asked first: the target knows nothing of a queued one. */
#include "control/csi/csi_backup.h"

#include "base/text.h"

#define SCHEME		 "backup://"
#define HANDLE_MAX_BYTES 128u /* of any string in the CSI specification */
#define TARGET_MAX_BYTES (HANDLE_MAX_BYTES - (sizeof(SCHEME) - 1) - (2 * UUID_TEXT_LEN + 2))
#define CANCEL_WAIT_S	 5

struct handle {
	const char *target; /* NULL: any of Longhorn's */
	const char *volume, *backup;
};

static bool handle_split(struct csi_call *c, const char *text, struct handle *out)
{
	if (!csi_is_backup_handle(text))
		return false;
	char *first = csi_text(c, "%s", strstr(text, "://") + 3), *second = strchr(first, '/');
	if (!second || second == first || !second[1])
		return false;
	*second++ = '\0';
	*out = (struct handle){NULL, first, second};
	if (!csi_has_prefix(text, SCHEME))
		return true;
	char *at = strrchr(second, '@');
	if (!at || at == second || !at[1])
		return false;
	*at = '\0';
	*out = (struct handle){first, second, at + 1};
	return true;
}

bool csi_is_backup_handle(const char *snapshot_id)
{
	return csi_has_prefix(snapshot_id, SCHEME) || csi_has_prefix(snapshot_id, "bak://") ||
	       csi_has_prefix(snapshot_id, "bs://");
}

const char *csi_backup_handle(struct csi_call *c, const char *target, const char *reference)
{
	return csi_text(c, SCHEME "%s/%s", target, reference);
}

static bool has_state(const struct js *object, const char *state)
{
	return strcmp(csi_field(object, "state"), state) == 0;
}

static const char *backup_path(struct csi_call *c, const char *target, const char *volume, const char *backup)
{
	return csi_text(c, "/v1/backups/%s@%s?target=%s", csi_escape(c, volume), csi_escape(c, backup),
			csi_escape(c, target));
}

/* A target that this cluster lacks is an error: the backup may well exist. */
static const struct js *backup_find(struct csi_call *c, const struct handle *h)
{
	const struct js *targets = js_get(csi_ask(c, "GET", "/v1/targets", NULL), "targets"), *backup = NULL;
	bool has_target = false;
	for (size_t i = 0; i < js_length(targets) && !backup; i++) {
		const char *name = csi_field(js_at(targets, i), "name");
		if (h->target ? strcmp(name, h->target) != 0
			      : strcmp(csi_field(js_at(targets, i), "kind"), "longhorn") != 0)
			continue;
		has_target = true;
		backup = csi_find(c, backup_path(c, name, h->volume, h->backup));
	}
	if (!has_target)
		csi_fail(c, CSI_PRECONDITION,
			 "this cluster has no backup target %s%s: add it with the chart's backups.targets or "
			 "'oxbow target add'",
			 h->target ? "named " : "with Longhorn's backups", h->target ? h->target : "");
	return backup;
}

/* The job that is making this backup; NULL: none is. */
static const struct js *job_find(struct csi_call *c, const struct handle *h)
{
	const char *id = h->target ? csi_uuid_canonical(c, h->backup) : NULL;
	const struct js *job = id ? csi_find(c, csi_text(c, "/v1/jobs/%s", id)) : NULL;
	bool is_it = job && strcmp(csi_field(job, "kind"), "backup") == 0 &&
		     strcmp(csi_field(job, "target"), h->target) == 0;
	return is_it && js_is_null(js_get(job, "ended")) ? job : NULL;
}

/* `content` has the volume's id, the size and the time: a backup, or the snapshot that one is being made from. */
static Csi__Snapshot *describe(struct csi_call *c, const struct js *backup_or_job, const struct js *content)
{
	Csi__Snapshot *out = csi_snapshot_describe(c, content);
	out->snapshot_id = csi_text(c, SCHEME "%s/%s@%s", csi_field(backup_or_job, "target"),
				    out->source_volume_id, csi_field(backup_or_job, "id"));
	out->group_snapshot_id = csi_text(c, "%s", "");
	out->ready_to_use = has_state(backup_or_job, "complete");
	return out;
}

/* NULL: its snapshot is not taken yet. */
static Csi__Snapshot *job_describe(struct csi_call *c, const struct js *job)
{
	const struct js *snapshot =
		csi_snapshot_reach(c, csi_text(c, "%s@%s", csi_field(job, "volume_id"),
					       csi_field(js_get(job, "spec"), "snapshot")));
	return snapshot ? describe(c, job, snapshot) : NULL;
}

/* ---- creating ---- */

const char *csi_backup_target(struct csi_call *c, Csi__Pair *const *parameters, size_t count)
{
	char *target = csi_memory(c, TARGET_MAX_BYTES + 1);
	const char *given = csi_pair_find(parameters, count, "target");
	for (size_t i = 0; i < count; i++)
		if (strcmp(parameters[i]->key, "target") != 0 &&
		    !csi_has_prefix(parameters[i]->key, "csi.storage.k8s.io/"))
			csi_fail(c, CSI_INVALID,
				 "unknown parameter \"%s\": the only one is \"target\", which makes the "
				 "snapshots backups",
				 parameters[i]->key);
	if (given && (!text_value_trim(target, TARGET_MAX_BYTES + 1, given) || !*target))
		csi_fail(c, CSI_INVALID,
			 "parameter target must name a backup target, in at most %zu characters",
			 TARGET_MAX_BYTES);
	return given && !c->code ? target : NULL;
}

static const struct js *job_start(struct csi_call *c, const struct handle *h, const char *name)
{
	csi_volume(c, h->volume);
	const char *freeze = csi_freeze(c, &h->volume, 1);
	struct js *body = js_object();
	js_set_text(body, "id", h->backup);
	js_set_text(body, "name", name);
	js_set_text(body, "target", h->target);
	js_set_text(body, "origin", "csi");
	const struct js *job =
		csi_ask(c, "POST", csi_text(c, "/v1/volumes/%s/backups?all=true", h->volume), body);
	csi_thaw(c, freeze);
	return job;
}

Csi__Snapshot *csi_backup_create(struct csi_call *c, const char *target, const Csi__CreateSnapshotRequest *q)
{
	const struct uuid first_id = csi_id_of("backup", q->name);
	struct handle h = {target, csi_uuid_canonical(c, q->source_volume_id)};
	if (!h.volume)
		csi_volume(c, q->source_volume_id); /* says that there is none */

	/* The job of a backup that was deleted is remembered for a while, so a name that is used again needs another id. */
	for (unsigned i = 0; h.volume && !c->code && i < CSI_ID_VARIANTS; i++) {
		const struct uuid id = csi_id_variant(first_id, i);
		h.backup = csi_uuid_text(c, &id);
		const struct js *job = csi_find(c, csi_text(c, "/v1/jobs/%s", h.backup));
		bool is_other = job && (strcmp(csi_field(job, "volume_id"), h.volume) != 0 ||
					strcmp(csi_field(job, "target"), target) != 0);
		const struct handle of_job = {csi_field(job, "target"), csi_field(job, "volume_id"),
					      h.backup};
		bool is_done = has_state(job, "done");
		const struct js *backup = !job || is_done ? backup_find(c, job ? &of_job : &h) : NULL;
		if (is_done && !backup)
			continue;
		if (is_other)
			csi_fail(c, CSI_EXISTS,
				 "snapshot \"%s\" already exists, as a backup of volume %s in target %s",
				 q->name, of_job.volume, of_job.target);
		if (backup && !has_state(backup, "unfinished"))
			return describe(c, backup, backup);
		if (!job)
			job = job_start(c, &h, csi_name_of(c, q->name, &id));
		/* Starting again would back up later data than the snapshot stands for. */
		if (has_state(job, "failed") || has_state(job, "cancelled"))
			csi_fail(c, CSI_INTERNAL, "backup %s %s%s; delete this snapshot and take another",
				 csi_field(job, "subject"),
				 has_state(job, "failed") ? "failed: " : "was cancelled",
				 csi_field(job, "message"));
		Csi__Snapshot *snapshot = job_describe(c, job);
		if (!snapshot)
			csi_fail(c, CSI_ABORTED,
				 "backup %s is waiting for its snapshot: see 'oxbow job list'",
				 csi_field(job, "subject"));
		return snapshot;
	}
	csi_fail(c, CSI_NO_ROOM, "%u backups named \"%s\" were deleted within a day", CSI_ID_VARIANTS,
		 q->name);
	return NULL;
}

/* ---- finding ---- */

Csi__Snapshot *csi_backup_get(struct csi_call *c, const char *handle)
{
	struct handle h;
	if (!handle_split(c, handle, &h))
		return NULL;
	const struct js *job = job_find(c, &h), *backup = job ? NULL : backup_find(c, &h);
	Csi__Snapshot *snapshot = job ? job_describe(c, job) : backup ? describe(c, backup, backup) : NULL;
	if (snapshot)
		snapshot->snapshot_id = csi_text(c, "%s", handle);
	return snapshot;
}

Csi__Snapshot **csi_backups_list(struct csi_call *c, const char *volume_id, size_t *count)
{
	/* 404: there is no target. */
	const struct js *answer =
		csi_find(c, volume_id ? csi_text(c, "/v1/backups?volume=%s", volume_id) : "/v1/backups");
	const struct js *backups = js_get(answer, "backups"), *jobs = js_get(answer, "jobs");
	const char *warning = js_text(js_at(js_get(answer, "warnings"), 0));
	/* A list with a gap would tell the caller that snapshots were deleted. */
	if (js_true(js_get(answer, "is_partial")))
		csi_fail(c, CSI_UNAVAILABLE, "cannot list all backups: %s",
			 warning ? warning : "see 'oxbow backup list'");
	Csi__Snapshot **list =
		csi_memory(c, (js_length(backups) + js_length(jobs)) * sizeof(Csi__Snapshot *));
	*count = 0;
	for (size_t i = 0; i < js_length(backups); i++)
		list[(*count)++] = describe(c, js_at(backups, i), js_at(backups, i));
	for (size_t i = 0; i < js_length(jobs); i++)
		if (!csi_element(backups, "id", csi_field(js_at(jobs, i), "id")) &&
		    (list[*count] = job_describe(c, js_at(jobs, i))))
			++*count;
	return list;
}

const struct js *csi_backup_source(struct csi_call *c, const char *handle)
{
	struct handle h;
	if (!handle_split(c, handle, &h)) {
		csi_fail(c, CSI_NOT_FOUND, "\"%s\" names no backup: write " SCHEME "TARGET/VOLUME@BACKUP",
			 handle);
		return NULL;
	}
	const struct js *job = job_find(c, &h), *backup = job ? NULL : backup_find(c, &h);
	if (job || has_state(backup, "unfinished"))
		csi_fail(c, CSI_UNAVAILABLE, "backup %s is not complete yet", handle);
	else if (!backup)
		csi_fail(c, CSI_NOT_FOUND, "backup %s does not exist: see 'oxbow backup list'", handle);
	return c->code ? NULL : backup;
}

void csi_backup_delete(struct csi_call *c, const char *handle)
{
	struct handle h;
	if (!handle_split(c, handle, &h))
		return;
	const struct js *job = job_find(c, &h);
	if (job) {
		const char *path = csi_text(c, "/v1/jobs/%s", csi_field(job, "id"));
		csi_ask_or(c, "DELETE", path, NULL, 409); /* it has just completed */
		if (js_is_null(js_get(csi_ask(c, "GET", csi_text(c, "%s?wait=%d", path, CANCEL_WAIT_S), NULL),
				      "ended")))
			csi_fail(c, CSI_ABORTED, "backup %s is still being cancelled",
				 csi_field(job, "subject"));
	}
	const struct js *backup = backup_find(c, &h);
	if (backup)
		csi_ask(c, "DELETE",
			backup_path(c, csi_field(backup, "target"), csi_field(backup, "volume_id"),
				    csi_field(backup, "id")),
			NULL);
}
