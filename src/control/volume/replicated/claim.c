/* claim.c: the Kubernetes claim of a replicated volume, NAMESPACE/NAME, by which the volume can be named too. */
#include "control/volume/replicated/replicated.h"

#include "base/log.h"
#include "control/context/node_impl.h"

#include <stdio.h>

static int edit_claim(struct fact_volume *f, const void *claim, struct node_why *)
{
	snprintf(f->claim, sizeof(f->claim), "%s", (const char *)claim);
	f->former_claim[0] = '\0';
	return 0;
}

static int edit_former_claim(struct fact_volume *f, const void *claim, struct node_why *)
{
	if (strcmp(f->claim, claim) == 0) {
		memcpy(f->former_claim, f->claim, sizeof(f->claim));
		f->claim[0] = '\0';
	}
	return 0;
}

int node_volume_claim_set(struct node *n, const char *ref, const char *claim, struct node_volume *out,
			  struct node_why *why)
{
	if (*claim && !claim_is_valid(claim))
		return why_set(why, OXE_INVAL, "\"%.80s\" is not a claim; use NAMESPACE/NAME in lower case",
			       claim);
	const struct fact_volume *f = replicated_by_ref(n, ref);
	if (!f)
		return replicated_missing(n, ref, why);
	const struct uuid id = f->id;

	/* A claim that was deleted and created again names only its new volume. The data may still be wanted, so the old one remembers it. */
	const struct fact_volume *previous = replicated_claimed(n, claim);
	const struct uuid previous_id = previous ? previous->id : id;
	int err = uuid_equal(&previous_id, &id)
			  ? 0
			  : replicated_record_edit(n, &previous_id, edit_former_claim, claim, why);
	if (!err)
		err = replicated_record_edit(n, &id, edit_claim, claim, why);
	if (!err)
		LOG_INFO("volume.changed", "the volume's Kubernetes claim changed", F_UUID("volume", &id),
			 F_STR("claim", claim));
	return err ? err : replicated_get(n, &id, out, why);
}
