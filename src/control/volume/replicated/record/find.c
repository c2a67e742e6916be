/* find.c: which replicated volume a reference means, and whether a name or an id is free. */
#include "control/volume/replicated/record/record.h"

#include "base/size.h"
#include "control/context/node_impl.h"

#include <stdio.h>

/* Names of pools and of their volumes are each node's own. A pool that is not open may have one. */
static bool may_have_namesake(const struct node *n, const struct fact_volume *f)
{
	const struct node_pool *p;
	struct volume_info info;
	list_for_each (p, &n->pools->list, link) {
		if (strcmp(p->name, f->first_pool) != 0)
			continue;
		if (!pool_is_open(p) ||
		    (volume_find(p->pool, f->name, &info) == 0 && !uuid_equal(&info.id, &f->id)))
			return true;
	}
	return false;
}

/* "POOL/VOLUME", as it was called before it was adopted. */
static const struct fact_volume *by_first_pool(const struct node *n, const char *ref, const char *slash)
{
	size_t len_bytes = (size_t)(slash - ref);
	const struct fact_volume *f = facts_volume_named(&n->meta->facts, slash + 1);
	bool is_it = f && len_bytes > 0 && strlen(f->first_pool) == len_bytes &&
		     memcmp(f->first_pool, ref, len_bytes) == 0;
	return is_it && !may_have_namesake(n, f) ? f : nullptr;
}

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

/* nullptr also if several have it: a command must never guess which volume is meant. */
const struct fact_volume *replicated_claimed(const struct node *n, const char *claim)
{
	const struct fact_volume *v, *found = nullptr;
	if (!claim_is_valid(claim))
		return nullptr;
	list_for_each (v, &n->meta->facts.volumes, link) {
		if (strcmp(v->claim, claim) != 0)
			continue;
		if (found)
			return nullptr;
		found = v;
	}
	return found;
}

const struct fact_volume *replicated_by_claim(const struct node *n, const char *ref)
{
	const struct fact_volume *found = replicated_claimed(n, ref);
	return found && !may_be_local_volume(n, ref) ? found : nullptr;
}

const struct fact_volume *replicated_by_ref(const struct node *n, const char *ref)
{
	struct uuid id;
	const char *slash = strchr(ref, '/');
	if (slash) {
		const struct fact_volume *adopted = by_first_pool(n, ref, slash);
		return adopted ? adopted : replicated_by_claim(n, ref);
	}
	const struct fact_volume *f =
		uuid_parse(ref, &id) == 0 ? facts_volume(&n->meta->facts, &id) : nullptr;
	return f ? f : facts_volume_named(&n->meta->facts, ref);
}

/* No volume is created under a name that is taken, but a pool that comes from elsewhere may bring one. */
int replicated_find_ref(struct node *n, const char *ref, struct uuid *id, struct node_why *why)
{
	struct node_pool *p;
	struct volume_info info;
	const struct fact_volume *f = replicated_by_ref(n, ref);
	if (!f)
		return OXE_NOENT;
	*id = f->id;
	list_for_each (p, &n->pools->list, link) {
		if (!pool_is_open(p) || strcmp(ref, f->name) != 0 || volume_find(p->pool, ref, &info) != 0 ||
		    uuid_equal(&info.id, id))
			continue;
		why_set(why, OXE_INVAL,
			"\"%s\" names both a replicated volume and a local volume in pool \"%s\"", ref,
			p->name);
		why_hint(why, "use %s/%s for the local volume, or the UUID of the replicated one", p->name,
			 ref);
		return OXE_INVAL;
	}
	return 0;
}

int replicated_missing(struct node *n, const char *ref, struct node_why *why)
{
	struct found local;
	int err = find_volume(n, ref, &local, why);
	if (err)
		return err;
	why_set(why, OXE_INVAL, "\"%.100s\" is a local volume", ref);
	why_hint(why, "convert it to a replicated volume first: oxbow volume set %.100s --replicas N", ref);
	return OXE_INVAL;
}

int replicated_elsewhere(struct node *n, const struct fact_volume *f, struct node_why *why)
{
	char name[NODE_NAME_SIZE];
	const struct fact_node *home = facts_node(&n->meta->facts, &f->home_id);
	why_set(why, OXE_NOTREADY, "the primary of volume \"%s\" is node %s", f->name,
		node_call(n, &f->home_id, name));
	why_hint(why,
		 "run the command on that node%s%s, or make this node the primary: oxbow volume move %s --to "
		 "%.60s",
		 home && home->address_count ? ", at " : "",
		 home && home->address_count ? home->addresses[0] : "", f->name, n->name);
	why->elsewhere_id = f->home_id;
	return OXE_NOTREADY;
}

int node_volume_is_elsewhere(struct node *n, const struct node_volume *v, struct node_why *why)
{
	const struct fact_volume *f = facts_volume(&n->meta->facts, &v->info.id);
	return f ? replicated_elsewhere(n, f, why)
		 : why_set(why, OXE_NOENT, "volume \"%s\" was just deleted", v->info.name);
}

int replicated_name_is_free(struct node *n, const char *name, const struct uuid *except_id,
			    struct node_why *why)
{
	struct node_pool *p;
	struct volume_info info;
	list_for_each (p, &n->pools->list, link) {
		if (!p->pool || p->closing || volume_find(p->pool, name, &info) != 0 ||
		    (except_id && uuid_equal(&info.id, except_id)))
			continue;
		why_set(why, OXE_EXISTS, "pool \"%s\" already has a volume named \"%s\"", p->name, name);
		why_hint(why, "choose another name: a replicated volume's name must be unique");
		return OXE_EXISTS;
	}
	if (!facts_volume_named(&n->meta->facts, name))
		return 0;
	why_set(why, OXE_EXISTS, "a replicated volume named \"%s\" already exists", name);
	why_hint(why, "choose another name, or see 'oxbow volume show %s'", name);
	return OXE_EXISTS;
}

int replicated_reaps_are_over(struct node *n, const struct uuid *id, struct node_why *why)
{
	if (facts_reap(&n->meta->facts, nullptr, id))
		return why_set(why, OXE_BUSY,
			       "the replicas of a deleted volume with this id are still being removed");
	return 0;
}

int replicated_rival_check(const struct fact_volume *f, const struct volume_spec *spec, struct node_why *why)
{
	if (strcmp(f->name, spec->name) == 0 && request_digests_agree(&f->requests.made, &spec->request) &&
	    f->state != FACT_DELETING)
		return 0;
	why_set(why, OXE_EXISTS, "this id belongs to volume \"%s\" (%s)", f->name,
		size_format(f->size_bytes, (char[SIZE_TEXT_MAX]){0}));
	why_hint(why, "use a new id");
	return OXE_EXISTS;
}
