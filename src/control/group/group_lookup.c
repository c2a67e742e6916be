/* group_lookup.c: reading a group's record, and finding the nodes that serve its volumes. */
#include "control/group/group_impl.h"

#include <stdio.h>

#define CATCH_UP_NS  (5 * NS_PER_S)
#define INVENTORY_NS (500 * NS_PER_MS) /* a node lists a new local volume in the metastore within this time */

static int not_found(const char *ref, struct node_why *why)
{
	why_set(why, OXE_NOENT, "group snapshot \"%.80s\" not found", ref);
	why_hint(why, "see 'oxbow snapshot list-groups'");
	return OXE_NOENT;
}

int group_read(struct node *n, const char *name, struct fact_group *out, struct node_why *why)
{
	char key[FACT_KEY_SIZE];
	struct meta_list found;
	struct meta *m = node_facts(n) ? node_meta_enter(n) : NULL;
	if (!m)
		return node_meta_away(n, why);
	group_key(key, name);
	int err = meta_get(m, key, &found);
	node_meta_leave(n, err);
	if (err)
		return node_meta_away(n, why);
	err = found.count ? group_decode(&found.entries[0], out) : OXE_NOENT;
	meta_list_free(&found);
	if (err == OXE_NOENT)
		return not_found(name, why);
	if (err)
		return why_failed(why, err, "cannot read the record of group snapshot \"%s\"", name);
	node_facts_wait(n, out->revision - 1, rt_now_ns(node_rt(n)) + CATCH_UP_NS);
	return node_facts_revision(n) >= out->revision ? 0 : node_meta_away(n, why);
}

int group_get(struct groups *gs, const char *ref, struct fact_group *out, struct node_why *why)
{
	struct uuid id;
	node_facts_catch_up(gs->node);
	const struct facts *facts = node_facts(gs->node);
	if (!facts)
		return node_meta_away(gs->node, why);
	const struct fact_group *g, *found = facts_group_named(facts, ref);
	if (uuid_parse(ref, &id) == 0)
		list_for_each (g, &facts->groups, link)
			if (uuid_equal(&g->id, &id))
				found = g;
	if (found)
		*out = *found;
	/* A table that cannot be brought up to date does not prove that there is none. */
	return found ? 0 : node_meta_answers(gs->node) ? not_found(ref, why) : node_meta_away(gs->node, why);
}

static const struct fact_local *inventory_find(const struct facts *facts, const struct uuid *volume_id)
{
	const struct fact_local *local;
	list_for_each (local, &facts->locals, link)
		if (uuid_equal(&local->volume_id, volume_id) && facts_pool(facts, &local->pool_id))
			return local;
	return NULL;
}

const char *group_volume_name(struct node *n, const struct uuid *volume_id, char out[POOL_NAME_MAX + 1])
{
	char text[UUID_TEXT_LEN + 1];
	struct volume_ref v;
	struct node_why why;
	const struct fact_local *local = NULL;
	bool is_known = volume_resolve(n, uuid_format(volume_id, text), &v, &why) == 0;
	if (!is_known && node_facts(n))
		local = inventory_find(node_facts(n), volume_id);
	snprintf(out, POOL_NAME_MAX + 1, "%s", is_known ? v.name : local ? local->name : "");
	return out;
}

/* Another node's local volume, by its id or as POOL/NAME. A bare name never means one, as in every other request. */
static int inventory_resolve(const struct node *n, const char *ref, struct group_member *out,
			     struct node_why *why)
{
	const struct facts *facts = node_facts(n);
	const struct fact_local *local;
	char qualified[2 * POOL_NAME_MAX + 2], node[NODE_NAME_SIZE];
	struct uuid id = {0};
	unsigned count = 0;
	bool is_id = uuid_parse(ref, &id) == 0;
	list_for_each (local, &facts->locals, link) {
		const struct fact_pool *pool = facts_pool(facts, &local->pool_id);
		if (!pool || uuid_equal(&pool->node_id, node_id(n)))
			continue;
		snprintf(qualified, sizeof(qualified), "%s/%s", pool->name, local->name);
		if (is_id ? uuid_equal(&id, &local->volume_id) : strcmp(ref, qualified) == 0) {
			*out = (struct group_member){local->volume_id, pool->node_id};
			count++;
		} else if (strcmp(ref, local->name) == 0) {
			why_set(why, OXE_NOENT, "%s is a local volume of node %s, not of this node", ref,
				node_call(n, &pool->node_id, node));
			why_hint(why, "call it %s", qualified);
			why->reason = "LocalVolumeElsewhere";
		}
	}
	if (count <= 1)
		return count ? 0 : OXE_NOENT;
	why_set(why, OXE_INVAL, "\"%.140s\" is ambiguous: %u nodes have a local volume of that name", ref,
		count);
	why_hint(why, "use its id; see 'oxbow volume list'");
	return OXE_INVAL;
}

static bool names_own_pool(const struct node *n, const char *ref)
{
	char pool[POOL_NAME_MAX + 1];
	struct node_why why;
	int err;
	snprintf(pool, sizeof(pool), "%.*s", (int)strcspn(ref, "/"), ref);
	return strchr(ref, '/') && pool_by_ref(n, pool, &err, &why);
}

static int member_resolve(struct node *n, const char *ref, struct group_member *out, struct node_why *why)
{
	struct volume_ref v;
	int err = volume_resolve(n, ref, &v, why);
	if (!err) {
		const struct fact_volume *f = facts_volume(node_facts(n), &v.id);
		*out = (struct group_member){v.id, f ? f->home_id : *node_id(n)};
	}
	if ((err != OXE_NOENT && err != OXE_NOTREADY) || names_own_pool(n, ref))
		return err;
	int other_err = inventory_resolve(n, ref, out, why);
	return other_err == OXE_NOENT ? err : other_err;
}

/* Its name and id are the record's own. */
static struct request_match group_describe(struct node *n, const struct group_spec *spec,
					   const struct fact_group *g)
{
	struct request_match r = REQUEST_EMPTY;
	r.differs[REQUEST_VOLUME] = spec->count != g->count;
	for (uint32_t i = 0; i < spec->count; i++) {
		struct group_member named;
		const bool is_resolved =
			member_resolve(n, spec->volumes[i], &named, &(struct node_why){0}) == 0;
		bool is_member = false;
		for (uint32_t k = 0; is_resolved && k < g->count; k++)
			is_member |= uuid_equal(&g->members[k].volume_id, &named.volume_id);
		request_reference(&r, spec->volumes[i], is_resolved);
		r.differs[REQUEST_VOLUME] |= is_resolved && !is_member;
	}
	for (uint32_t k = 0; k < g->count; k++) {
		const struct incarnation found = job_volume_find(n, &g->members[k].volume_id);
		request_origin(&r, REQUEST_VOLUME, found, (struct incarnation){0});
		r.differs[REQUEST_VOLUME] |= uuid_is_nil(&found.id); /* its snapshot is gone too */
	}
	return r;
}

int group_members_resolve(struct node *n, const struct group_spec *spec, struct fact_group *g,
			  struct node_why *why)
{
	if (spec->count < 1 || spec->count > GROUP_MEMBERS_MAX)
		return why_set(why, OXE_INVAL, "a group snapshot takes 1 to %u volumes; got %u",
			       GROUP_MEMBERS_MAX, spec->count);
	node_facts_catch_up(n);
	if (!node_facts(n))
		return node_meta_away(n, why);
	uint64_t deadline_ns = rt_now_ns(node_rt(n)) + INVENTORY_NS;
	for (g->count = 0; g->count < spec->count; g->count++) {
		struct group_member *member = &g->members[g->count];
		const char *ref = spec->volumes[g->count];
		int err;
		while ((err = member_resolve(n, ref, member, why)) == OXE_NOENT &&
		       rt_now_ns(node_rt(n)) < deadline_ns && !node_is_stopping(n))
			node_facts_wait(n, node_facts_revision(n), deadline_ns);
		if (err)
			return err;
		for (uint32_t i = 0; i < g->count; i++)
			if (uuid_equal(&g->members[i].volume_id, &member->volume_id))
				return why_set(why, OXE_INVAL, "volume \"%.140s\" is listed twice", ref);
	}
	g->request = group_describe(n, spec, g).digest;
	return 0;
}

bool group_is_repeat(struct node *n, const struct group_spec *spec, const struct fact_group *earlier)
{
	node_facts_catch_up(n);
	if (!node_facts(n))
		return false;
	const struct request_match r = group_describe(n, spec, earlier);
	/* Without a digest, nothing says what a name meant that is gone. */
	return request_is_repeat(&r, &earlier->request) &&
	       (request_digest_is_known(&earlier->request) || !r.differs[REQUEST_REFERENCES]);
}

int group_nodes_check(struct node *n, const struct fact_group *g, struct node_why *why)
{
	char node[NODE_NAME_SIZE], volume[POOL_NAME_MAX + 1];
	for (uint32_t i = 0; i < g->count; i++) {
		const struct group_member *member = &g->members[i];
		if (uuid_equal(&member->node_id, node_id(n)))
			continue;
		node_call(n, &member->node_id, node);
		group_volume_name(n, &member->volume_id, volume);
		if (!node_is_alive(n, &member->node_id)) {
			why_set(why, OXE_NOTREADY, "volume \"%s\" is unavailable: its node, %s, is offline",
				volume, node);
			why_hint(why, "see 'oxbow node list'");
			return OXE_NOTREADY;
		}
	}
	return 0;
}

bool group_member_node(const struct node *n, const struct group_member *member, struct uuid *out)
{
	const struct facts *facts = node_facts(n);
	const struct fact_volume *replicated = facts_volume(facts, &member->volume_id);
	const struct fact_local *local = replicated ? NULL : inventory_find(facts, &member->volume_id);
	*out = replicated ? replicated->home_id
	       : local	  ? facts_pool(facts, &local->pool_id)->node_id
			  : member->node_id;
	return replicated || uuid_equal(out, node_id(n)) || facts_node(facts, out);
}
