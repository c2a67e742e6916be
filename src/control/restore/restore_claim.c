/*
 * restore_claim.c: a volume that has its source's id has the source's Kubernetes claim too.
 *
 * It is reserved for that claim, as a volume is that has outlived its PersistentVolume (operator/reclaim.c). So the CSI driver finds it by the
 * claim, lets the claim wait while it is a standby, and hands it out afterwards. The first attachment ends the reservation, and from then on
 * this cluster's PersistentVolume says which claim it has.
 */
#include "control/restore/restore_impl.h"

#include "control/backup/backup_history.h"
#include "control/csi_names.h"
#include "control/record/labels.h"

static bool is_reserved(struct node *n, const struct uuid *id)
{
	return document_is(labels_of(n, id), CSI_RESERVED_LABEL,
			   uuid_format(id, (char[UUID_TEXT_LEN + 1]){0}));
}

/* Of the backup that a standby holds. 0: its source is gone. UINT64_MAX: it holds none, or is no standby. */
static uint64_t held_ms(struct restores *r, const struct uuid *volume_id)
{
	struct job job;
	uint64_t wall_ns;
	if (!jobs_of_volume(r->jobs, volume_id, "standby", &job))
		return UINT64_MAX;
	const uint64_t ms = !job_has_ended(&job) && *document_text(js_get(job.spec, "source_now"), "fate") ? 0
			    : js_time(js_get(job.checkpoint, "backup_created"), &wall_ns)
				    ? wall_ns / NS_PER_MS
				    : UINT64_MAX;
	job_clear(&job);
	return ms;
}

void restore_claim_follow(struct restores *r, const struct uuid *volume_id, const struct backup_info *backup)
{
	char id[UUID_TEXT_LEN + 1], holder_id[UUID_TEXT_LEN + 1] = "";
	struct node *n = r->node;
	struct node_why why;
	const struct fact_volume *f = node_facts(n) ? facts_volume(node_facts(n), volume_id) : NULL;
	const char *claim = backup && claim_is_valid(backup->claim) ? backup->claim : "";
	if (!f || !backup || (*f->claim && !is_reserved(n, volume_id)) || !held_ms(r, volume_id))
		return;
	const struct fact_volume *holder = *claim ? history_claim_holder(n, claim) : NULL;
	/* A claim that was deleted and created again in the other cluster has two standbys here. */
	if (holder && holder != f && is_reserved(n, &holder->id) && holder->is_incomplete &&
	    held_ms(r, &holder->id) < backup->created_wall_ns / NS_PER_MS)
		uuid_format(&holder->id, holder_id);
	else if (holder && holder != f)
		claim = "";
	if (!*holder_id && strcmp(f->claim, claim) == 0)
		return;

	struct node_volume *v = mem_alloc(sizeof(*v));
	struct js *labels = js_object();
	js_set_text(labels, CSI_RESERVED_LABEL, uuid_format(volume_id, id));
	/* OXE_INVAL: it has no space for another label. A claim that restores itself does without. */
	int err = *claim ? labels_change(n, volume_id, labels, &why) : 0;
	err = err == OXE_INVAL ? 0 : err;
	if (!err && *holder_id) /* as a former holder, it would get the claim back when this one is deleted */
		err = node_volume_claim_set(n, holder_id, "", v, &why);
	if (!err)
		(void)!node_volume_claim_set(n, id, claim, v, &why);
	js_free(labels);
	free(v);
}
