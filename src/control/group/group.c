/* group.c: the coordinator of a group snapshot, and the cleanup after one that failed. See group.h. */
#include "control/group/group_impl.h"

#include "base/log.h"

#include <stdio.h>

#define WAIT_NS		 (20 * NS_PER_S) /* of a request, for another one about the same name */
#define CLEANUPS_MAX	 8u
#define CLEANUP_PAUSE_NS NS_PER_S	/* between looks at the records */
#define CLEANUP_RETRY_NS (5 * NS_PER_S) /* on average */

/* One request or cleanup at a time works on a name. */
struct claim {
	struct list link;
	struct groups *groups;
	char name[POOL_NAME_MAX + 1];
};

struct groups *groups_new(struct node *n, const struct group_transport *transport)
{
	struct groups *gs = mem_zalloc(sizeof(*gs));
	gs->node = n;
	gs->transport = *transport;
	list_init(&gs->claims);
	list_init(&gs->parts);
	list_init(&gs->discards);
	waitq_init(&gs->changed);
	return gs;
}

void groups_free(struct groups *gs)
{
	assert(list_empty(&gs->claims) && list_empty(&gs->parts) && list_empty(&gs->discards));
	free(gs);
}

static bool is_claimed(const struct groups *gs, const char *name)
{
	const struct claim *c;
	list_for_each (c, &gs->claims, link)
		if (strcmp(c->name, name) == 0)
			return true;
	return false;
}

static int in_progress(const char *name, struct node_why *why)
{
	why_set(why, OXE_NOTREADY, "another request about group snapshot \"%s\" is still in progress", name);
	why_hint(why, "try again; see 'oxbow snapshot list-groups'");
	return OXE_NOTREADY;
}

static int claim_begin(struct groups *gs, struct claim *c, const char *name, struct node_why *why)
{
	uint64_t deadline_ns = rt_now_ns(node_rt(gs->node)) + WAIT_NS;
	while (is_claimed(gs, name))
		if (!waitq_wait_until(&gs->changed, deadline_ns))
			return in_progress(name, why);
	*c = (struct claim){.groups = gs};
	snprintf(c->name, sizeof(c->name), "%s", name);
	list_add_tail(&gs->claims, &c->link);
	return 0;
}

static void claim_end(struct claim *c)
{
	list_del(&c->link);
	waitq_wake_all(&c->groups->changed);
}

/* ---- the record ---- */

/* Stores `g` in place of the record of g->revision, and reads it back. OXE_DIFFERS: somebody else has changed it, before or since. */
static int record_swap(struct node *n, struct fact_group *g, struct node_why *why)
{
	char key[FACT_KEY_SIZE];
	group_key(key, g->name);
	int err = node_meta_put(n, key, group_value(g), g->revision, "a group snapshot", why);
	if (err)
		return err;
	const struct fact_group *stored = facts_group(node_facts(n), &g->attempt);
	if (stored && stored->revision == g->revision) {
		why_set(why, OXE_INDOUBT,
			"group snapshot \"%s\" was changed, but this node has lost contact with the "
			"metastore",
			g->name);
		why_hint(why, "see 'oxbow snapshot list-groups' on another node");
		return OXE_INDOUBT;
	}
	if (!stored || stored->state != g->state)
		return why_set(why, OXE_DIFFERS, "group snapshot \"%s\" was changed concurrently", g->name);
	g->revision = stored->revision;
	return 0;
}

static int record_delete(struct node *n, const struct fact_group *g, struct node_why *why)
{
	char key[FACT_KEY_SIZE];
	group_key(key, g->name);
	return node_meta_put(n, key, NULL, g->revision, "a group snapshot", why);
}

/* Deletes the snapshots, then the record. OXE_DIFFERS: the record is not the one in `g` any more. */
static int remove_group(struct groups *gs, struct fact_group *g, struct node_why *why)
{
	int err = 0;
	if (g->state != GROUP_DELETING) {
		g->state = GROUP_DELETING;
		g->coordinator_id = *node_id(gs->node);
		err = record_swap(gs->node, g, why);
	}
	if (!err)
		err = group_round(gs, g, GROUP_DISCARD, why);
	if (!err)
		err = record_delete(gs->node, g, why);
	if (!err && !point_snapshot_name_is(g->name))
		LOG_INFO("snapshot_group.deleted", "group snapshot deleted", F_UUID("group", &g->id),
			 F_STR("group_name", g->name));
	return err;
}

/* Is it this node's to finish? The caller has claimed the name, so no attempt of this node is running. */
static bool is_abandoned(const struct node *n, const struct fact_group *g)
{
	return g->state != GROUP_READY &&
	       (uuid_equal(&g->coordinator_id, node_id(n)) || !node_is_alive(n, &g->coordinator_id));
}

/* ---- creating ---- */

/* Waits for, or cleans up, earlier attempts under this name. 0: `out` is a ready group. OXE_NOENT: the name is free. */
static int name_settle(struct groups *gs, const char *name, struct fact_group *out, struct node_why *why)
{
	struct node *n = gs->node;
	uint64_t deadline_ns = rt_now_ns(node_rt(n)) + WAIT_NS;
	do {
		int err = group_read(n, name, out, why);
		if (err || out->state == GROUP_READY)
			return err;
		if (out->state == GROUP_DELETING || is_abandoned(n, out))
			err = remove_group(gs, out, why);
		else
			fiber_sleep(CLEANUP_PAUSE_NS / 4);
		if (err && err != OXE_DIFFERS) {
			const struct node_why cause = *why;
			why_set(why, OXE_NOTREADY,
				"an earlier group snapshot named \"%s\" is not deleted yet: %.340s", name,
				cause.message);
			why_hint(why, "try again later, or choose another name");
			return OXE_NOTREADY;
		}
	} while (rt_now_ns(node_rt(n)) < deadline_ns);
	return in_progress(name, why);
}

static int admission_check(struct node *n, const struct fact_group *g, struct node_why *why)
{
	const struct fact_group *other;
	uint32_t count = 0;
	list_for_each (other, &node_facts(n)->groups, link) {
		if (uuid_equal(&other->id, &g->id) && strcmp(other->name, g->name) != 0) {
			why_set(why, OXE_EXISTS, "group snapshot \"%s\" already has this id", other->name);
			why_hint(why, "choose another id");
			return OXE_EXISTS;
		}
		count++;
	}
	if (count < GROUPS_MAX)
		return group_nodes_check(n, g, why);
	why_set(why, OXE_NOSPC, "there are %u group snapshots, which is the limit", count);
	why_hint(why, "delete some first; see 'oxbow snapshot list-groups'");
	return OXE_NOSPC;
}

/* `g` is stored as GROUP_CREATING. What a failure leaves because a node or the metastore is unreachable, the background cleanup removes. */
static int attempt_run(struct groups *gs, struct fact_group *g, uint64_t *pause_ns, struct node_why *why)
{
	struct node *n = gs->node;
	struct node_why ignored;
	int err = group_round(gs, g, GROUP_PREPARE, why);
	uint64_t begin_ns = rt_now_exact_ns(node_rt(n));
	if (!err)
		err = group_round(gs, g, GROUP_HOLD, why);
	if (err) { /* no node was told to take a snapshot */
		(void)!group_round(gs, g, GROUP_RELEASE, &ignored);
		(void)!record_delete(n, g, &ignored);
		return err;
	}
	g->created_wall_ns = rt_wall_ns(node_rt(n));
	err = group_round(gs, g, GROUP_SEAL, why);
	*pause_ns = rt_now_exact_ns(node_rt(n)) - begin_ns;
	if (err) {
		(void)!remove_group(gs, g, &ignored);
		return err;
	}
	if (point_snapshot_name_is(g->name))
		return record_delete(n, g, why);
	g->state = GROUP_READY;
	return record_swap(n, g, why);
}

static int create_claimed(struct groups *gs, const struct group_spec *spec, struct group_outcome *out,
			  struct node_why *why)
{
	struct node *n = gs->node;
	struct fact_group *g = &out->group, earlier;
	int err = name_settle(gs, spec->name, &earlier, why);
	bool is_free = err == OXE_NOENT;
	if (err && !is_free)
		return err;
	*g = (struct fact_group){.id = spec->id,
				 .attempt = group_attempt_of(rt_random_uuid(node_rt(n))),
				 .coordinator_id = *node_id(n),
				 .created_wall_ns = rt_wall_ns(node_rt(n))};
	snprintf(g->name, sizeof(g->name), "%s", spec->name);
	if (!is_free && !(uuid_equal(&spec->id, &earlier.id) && group_is_repeat(n, spec, &earlier))) {
		why_set(why, OXE_EXISTS, "a group snapshot named \"%s\" already exists", g->name);
		why_hint(why, "choose another name; see 'oxbow snapshot list-groups'");
		return OXE_EXISTS;
	}
	if (!is_free) {
		*g = earlier;
		return 0;
	}
	err = group_members_resolve(n, spec, g, why);
	if (!err)
		err = admission_check(n, g, why);
	if (!err)
		err = record_swap(n, g, why);
	if (err)
		return err;
	err = attempt_run(gs, g, &out->pause_ns, why);
	out->is_new = !err;
	if (spec->is_point)
		return err;
	if (err)
		LOG_WARN("snapshot_group.failed", why->message, F_UUID("group", &g->id),
			 F_STR("group_name", g->name));
	else
		LOG_INFO("snapshot_group.created", "group snapshot created", F_UUID("group", &g->id),
			 F_STR("group_name", g->name), F_U64("volumes", g->count),
			 F_U64("pause_us", out->pause_ns / NS_PER_US));
	return err;
}

int group_create(struct groups *gs, const struct group_spec *spec, struct group_outcome *out,
		 struct node_why *why)
{
	struct claim claim;
	*out = (struct group_outcome){0};
	int err = volume_name_check(spec->name, why);
	if (!err && spec->is_point != point_snapshot_name_is(spec->name))
		err = why_set(why, OXE_INVAL, "the name \"%s\" is reserved for restore points", spec->name);
	if (!err)
		err = claim_begin(gs, &claim, spec->name, why);
	if (err)
		return err;
	/* OXE_DIFFERS: a repeat of this request came through another node, or this node was taken for dead. */
	err = create_claimed(gs, spec, out, why);
	if (err == OXE_DIFFERS)
		err = create_claimed(gs, spec, out, why);
	claim_end(&claim);
	return err == OXE_DIFFERS ? in_progress(spec->name, why) : err;
}

/* ---- deleting ---- */

static int group_end(struct groups *gs, const char *ref, bool keeps_snapshots, struct node_why *why)
{
	struct fact_group g;
	struct claim claim;
	struct uuid id;
	int err = group_get(gs, ref, &g, why);
	if (err)
		return err == OXE_NOENT && uuid_parse(ref, &id) == 0 ? 0 : err;
	id = g.id;
	err = claim_begin(gs, &claim, g.name, why);
	if (err)
		return err;
	err = OXE_DIFFERS;
	for (unsigned i = 0; err == OXE_DIFFERS && i < 4; i++) {
		err = group_read(gs->node, claim.name, &g, why);
		if (err == OXE_NOENT || (!err && !uuid_equal(&g.id, &id)))
			err = 0;
		else if (!err && keeps_snapshots && g.state == GROUP_READY)
			err = record_delete(gs->node, &g, why);
		else if (!err)
			err = remove_group(gs, &g, why);
	}
	const struct fact_group *left = facts_group_named(node_facts(gs->node), claim.name);
	if (err && left && left->state == GROUP_DELETING) {
		const struct node_why cause = *why;
		why_set(why, err, "group snapshot \"%s\" is only partly deleted: %.360s", claim.name,
			cause.message);
		why_hint(why, "Oxbow deletes the rest as soon as it can; see 'oxbow snapshot list-groups'");
	}
	claim_end(&claim);
	return err;
}

int group_delete(struct groups *gs, const char *ref, struct node_why *why)
{
	return group_end(gs, ref, false, why);
}

int group_dissolve(struct groups *gs, const char *ref, struct node_why *why)
{
	return group_end(gs, ref, true, why);
}

/* ---- the cleanup ---- */

static void cleanup(struct duty *d, const struct uuid *attempt)
{
	struct groups *gs = d->ctx;
	const struct fact_group *found = facts_group(node_facts(gs->node), attempt);
	struct fact_group g;
	struct claim claim;
	struct node_why why;
	if (!found || is_claimed(gs, found->name) || claim_begin(gs, &claim, found->name, &why) != 0)
		return;
	int err = group_read(gs->node, claim.name, &g, &why);
	if (!err && is_abandoned(gs->node, &g))
		err = remove_group(gs, &g, &why);
	claim_end(&claim);
	if (err && err != OXE_NOENT)
		fiber_sleep(rt_backoff_ns(node_rt(gs->node), CLEANUP_RETRY_NS, CLEANUP_RETRY_NS, 0));
}

/* In random order, so that those that keep failing cannot starve the others. */
static void abandoned_find(struct duty *d)
{
	const struct fact_group *g;
	group_parts_sweep(d->ctx);
	list_for_each (g, &node_facts(d->node)->groups, link)
		if (is_abandoned(d->node, g))
			duty_offer(d, &g->attempt, (int64_t)rt_random_u64(node_rt(d->node)));
}

void groups_start(struct groups *gs)
{
	gs->cleanup = (struct duty){"group-cleanup",	     gs,
				    abandoned_find,	     cleanup,
				    .news = NEWS_RECORDS,    .rest_ns = CLEANUP_PAUSE_NS,
				    .parallel = CLEANUPS_MAX};
	duty_start(gs->node, &gs->cleanup);
}
