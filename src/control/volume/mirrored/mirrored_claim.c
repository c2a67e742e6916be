/* mirrored_claim.c: the Kubernetes claim of a replicated volume, NAMESPACE/NAME, by which the volume can be named too. */
#include "control/volume/mirrored/mirrored.h"

#include "base/log.h"
#include "control/context/node_impl.h"

#include <stdio.h>

/* POOL/VOLUME has the same form and comes first, also if a pool that is not open might have that volume. */
static bool may_be_local_volume(const struct node *n, const char *ref)
{
	char pool_name[CLAIM_SIZE];
	const char *name = strchr(ref, '/') + 1;
	const struct node_pool *own;
	const struct fact_local *local;
	struct volume_info info;
	snprintf(pool_name, sizeof(pool_name), "%.*s", (int)(name - 1 - ref), ref);
	list_for_each (own, &n->pools->list, link) {
		if (pool_matches(own, pool_name) &&
		    (!pool_is_open(own) || volume_find(own->pool, name, &info) == 0))
			return true;
	}
	list_for_each (local, &n->meta->facts.locals, link) {
		if (strcmp(local->name, name) == 0 && !pool_by_id(n, &local->pool_id) &&
		    strcmp(node_pool_name(n, &local->pool_id), pool_name) == 0)
			return true;
	}
	return false;
}

/* NULL also if several have it: a command must never guess which volume is meant. */
static const struct fact_volume *volume_claimed(const struct node *n, const char *claim)
{
	const struct fact_volume *v, *found = NULL;
	if (!claim_is_valid(claim))
		return NULL;
	list_for_each (v, &n->meta->facts.volumes, link) {
		if (strcmp(v->claim, claim) != 0)
			continue;
		if (found)
			return NULL;
		found = v;
	}
	return found;
}

const struct fact_volume *mirrored_by_claim(const struct node *n, const char *ref)
{
	const struct fact_volume *found = volume_claimed(n, ref);
	return found && !may_be_local_volume(n, ref) ? found : NULL;
}

static int edit_claim(struct fact_volume *f, const void *claim, struct node_why *why)
{
	(void)why;
	snprintf(f->claim, sizeof(f->claim), "%s", (const char *)claim);
	f->former_claim[0] = '\0';
	return 0;
}

static int edit_former_claim(struct fact_volume *f, const void *claim, struct node_why *why)
{
	(void)why;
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
	const struct fact_volume *f = mirrored_by_ref(n, ref);
	if (!f)
		return mirrored_missing(n, ref, why);
	const struct uuid id = f->id;

	/* A claim that was deleted and created again names only its new volume. The data may still be wanted, so the old one remembers it. */
	const struct fact_volume *previous = volume_claimed(n, claim);
	const struct uuid previous_id = previous ? previous->id : id;
	int err = uuid_equal(&previous_id, &id)
			  ? 0
			  : mirrored_record_edit(n, &previous_id, edit_former_claim, claim, why);
	if (!err)
		err = mirrored_record_edit(n, &id, edit_claim, claim, why);
	if (!err)
		LOG_INFO("volume.changed", "the volume's Kubernetes claim changed", F_UUID("volume", &id),
			 F_STR("claim", claim));
	return err ? err : mirrored_get(n, &id, out, why);
}
