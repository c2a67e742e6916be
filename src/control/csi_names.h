/* csi_names.h: the names and labels in which the CSI driver keeps its state, and the claims that it treats specially. */
#ifndef OXBOW_CONTROL_CSI_NAMES_H
#define OXBOW_CONTROL_CSI_NAMES_H

#include <string.h>

/* How the names of hidden volumes begin. A uuid follows. */
#define CSI_UNFINISHED "csi-creating-" /* a volume that CreateVolume has not finished */
#define CSI_DELETED    "csi-deleted-"  /* a deleted volume that still holds snapshots */

/* Labels by which a volume without a PersistentVolume returns to a claim of its name (operator/reclaim.c). Backups carry labels, so the last
 * two count only if their value is the volume's id. */
#define CSI_WANTED_LABEL "claim/wanted-by" /* the name in a CreateVolume that waits for it */
#define CSI_RESERVED_LABEL                                                                                   \
	"claim/reserved" /* it is kept for its claim, and DeleteVolume spares it, until it is attached */
#define CSI_REPLACED_LABEL                                                                                   \
	"claim/replaced" /* `kubectl oxbow reclaim` has taken its claim from it on purpose */

/* In the volume context, which becomes the PersistentVolume's volumeAttributes: a claim's volume was created without data. */
#define CSI_STARTED_EMPTY_KEY "oxbow.storage/started-empty"

/* A volume populator, such as KubeVirt's CDI, fills NAMESPACE/prime-UID, and then binds its volume to the claim with that UID. */
static inline bool claim_is_populators(const char *claim)
{
	const char *name = strchr(claim, '/');
	return name && strncmp(name, "/prime-", 7) == 0 && strspn(name + 7, "0123456789abcdef-") >= 36;
}

/* `patterns` is a list with commas, in which an entry that ends in "*" is a prefix. */
static inline bool claim_is_listed(const char *patterns, const char *claim)
{
	for (const char *at = patterns; *(at += strspn(at, ","));) {
		const size_t len = strcspn(at, ",");
		if (at[len - 1] == '*' ? strncmp(at, claim, len - 1) == 0
				       : strncmp(at, claim, len) == 0 && !claim[len])
			return true;
		at += len;
	}
	return false;
}

#endif
