/* csi_claim.c: see csi_claim.h. The daemon chooses the backup (control/backup/backup_claim.h), and this checks that it fits the claim. */
#include "control/csi/csi_claim.h"

static constexpr size_t EXCEPT_MAX_BYTES = 300; /* of a text in a query */

struct csi_restore_settings csi_restore_settings;

/* Velero's data mover restores into a claim in its own namespace, with a name whose end Kubernetes has generated. */
static bool is_data_movers(const char *space, const char *name)
{
	const char *end = strrchr(name, '-');
	return (strcmp(space, "velero") == 0 || strcmp(space, "openshift-adp") == 0) && end &&
	       strlen(end + 1) == 5 && strspn(end + 1, "bcdfghjklmnpqrstvwxz2456789") == 5;
}

const char *csi_claim_of(struct csi_call *c, const Csi__CreateVolumeRequest *q)
{
	if (q->volume_content_source)
		return NULL;
	const char *space = csi_pair_find(q->parameters, q->n_parameters, "csi.storage.k8s.io/pvc/namespace");
	const char *name = csi_pair_find(q->parameters, q->n_parameters, "csi.storage.k8s.io/pvc/name");
	if (!space || !name) {
		if (csi_restore_settings.target)
			csi_fail(c, CSI_INVALID,
				 "--restore-from needs the claim's name: run the provisioner with "
				 "--extra-create-metadata");
		return NULL;
	}
	const char *claim = csi_text(c, "%s/%s", space, name);
	return claim_is_populators(claim) || is_data_movers(space, name) ||
			       claim_is_listed(csi_restore_settings.except ?: "", claim)
		       ? NULL
		       : claim;
}

/* A node would refuse most of this too. But by then the claim is bound, and deleting it to correct it would count as giving up its data. */
static void fit_check(struct csi_call *c, const Csi__CreateVolumeRequest *q, const struct csi_class *class,
		      const struct js *backup, const char *content)
{
	const char *name = csi_field(backup, "reference");
	const bool is_luks = strcmp(content, "luks") == 0, is_empty = strcmp(content, "empty") == 0;
	bool needs_opening = false;
	for (size_t i = 0; i < q->n_volume_capabilities; i++) {
		if (csi_is_block(q->volume_capabilities[i]))
			continue;
		const char *wanted = q->volume_capabilities[i]->mount->fs_type;
		needs_opening = is_luks;
		if (strcmp(content, "other") == 0)
			csi_fail(c, CSI_PRECONDITION,
				 "backup %s holds neither ext4 nor xfs; use volumeMode: Block", name);
		else if (!is_luks && !is_empty && *wanted && strcmp(wanted, content) != 0)
			csi_fail(c, CSI_PRECONDITION,
				 "backup %s holds %s, not %s; use a StorageClass with "
				 "csi.storage.k8s.io/fstype: %s",
				 name, content, wanted, content);
	}
	/* Longhorn opened the containers of block claims too. In Oxbow's backup of one, it may be the application's own. */
	if (is_luks && !needs_opening) {
		const char *path = csi_text(c, "/v1/targets/%s", csi_field(backup, "target"));
		needs_opening = strcmp(csi_field(csi_ask(c, "GET", path, NULL), "kind"), "longhorn") == 0;
	}
	/* The provisioner does not pass on whether the class names a Secret for the nodes. */
	if (needs_opening && !class->takes_luks)
		csi_fail(c, CSI_PRECONDITION,
			 "backup %s is a LUKS container; use a StorageClass that names its Secret and has "
			 "restore_luks: \"true\"",
			 name);
	/* A volume may be larger than its claim asks, unless there is a limit. A StatefulSet's template keeps its size when a claim is expanded. */
	(void)csi_size_choose(c, q->capacity_range, csi_number(backup, "size_bytes"));
}

/* A standby lacks its claim if another volume had that until after the promotion. With it, the next call asks for that volume. */
static void own_volume_check(struct csi_call *c, const char *claim, const struct js *backup)
{
	const char *path = csi_text(c, "/v1/volumes/%s", csi_escape(c, csi_field(backup, "volume_id")));
	const struct js *volume = csi_find(c, path);
	if (!js_is_object(js_get(volume, "mirror")) || !csi_volume_is_visible(volume) ||
	    *csi_field(volume, "claim"))
		return;
	struct js *body = js_object();
	js_set_text(body, "claim", claim);
	csi_ask(c, "PUT", csi_text(c, "%s/claim", path), body);
	csi_fail(c, CSI_PRECONDITION, "this cluster has its previous volume, %s", csi_field(volume, "name"));
}

const struct js *csi_claim_backup(struct csi_call *c, const char *claim, const Csi__CreateVolumeRequest *q,
				  const struct csi_class *class)
{
	if (c->code)
		return NULL;
	if (!class->replicas)
		csi_fail(
			c, CSI_PRECONDITION,
			"the backups of a local volume (replicas: 0) do not name its claim; use replicas: 1");
	const struct uuid request_id = csi_id_of("volume", q->name);
	char *except = csi_text(c, "%s", csi_restore_settings.except ?: "");
	while (strlen(except) > EXCEPT_MAX_BYTES) /* a claim that is left out can only make this one wait */
		*(strrchr(except, ',') ?: except) = '\0';
	const struct js *answer = csi_ask(
		c, "GET",
		csi_text(c, "/v1/targets/%s/claim-source?claim=%s&before_s=%llu&request_id=%s%s%s%s",
			 csi_escape(c, csi_restore_settings.target), csi_escape(c, claim),
			 (unsigned long long)csi_restore_settings.before_s, csi_uuid_text(c, &request_id),
			 csi_restore_settings.is_standby ? "&standby=true" : "", *except ? "&except=" : "",
			 csi_escape(c, except)),
		NULL);
	const struct js *backup = js_get(answer, "backup");
	if (js_true(js_get(answer, "starts_empty")))
		return NULL;
	if (!backup)
		csi_fail(c, CSI_INTERNAL, "oxbowd's answer is incomplete");
	else
		own_volume_check(c, claim, backup);
	if (backup && !c->code)
		fit_check(c, q, class, backup, csi_field(answer, "content"));
	if (!c->code)
		return answer;
	const char *cause = csi_text(c, "%s", c->message);
	c->code = CSI_OK;
	csi_fail(c, CSI_PRECONDITION,
		 "claim %s waits%s: %s (to go on without it, give the claim a dataSource, or "
		 "list it in restore.except)",
		 claim, strstr(cause, "previous volume") || strstr(cause, "standby") ? "" : " for its backup",
		 cause);
	return NULL;
}
