/*
 * group_member.c: the steps of a group snapshot on a node that serves some of its volumes. See group.h.
 *
 * Orders can arrive arbitrarily late, and none may leave a snapshot behind a finished discard. A discard follows the record's change to
 * `deleting`. A prepare ties its holds to the volumes and only then reads the record. So either the prepare sees that the attempt is over, or the
 * discard finds its part and cancels it, or the discard ran on a newer primary, which has fenced the one that the holds are tied to.
 */
#include "control/group/group_impl.h"

#include "control/volume/snapshot_cap.h"
#include "data/export/engine_hold.h"

#include <stdio.h>

#define PARTS_MAX     256u
#define SERVE_WAIT_NS (3 * NS_PER_S)
#define SEAL_WAIT_NS  (5 * NS_PER_S) /* of a discard, for a snapshot that is still being taken */

/* This node's share of one attempt. */
struct part {
	struct list link;
	struct groups *groups;
	struct uuid attempt;
	char name[POOL_NAME_MAX + 1];
	enum group_step next; /* GROUP_STEPS while a step runs */
	bool is_cancelled;
	struct rt_group sealing;
	int err; /* of the first volume that failed to be sealed */
	struct node_why why;
	uint32_t count;
	struct part_volume {
		struct part *part;
		struct uuid volume_id, snapshot_id;
		struct engine_hold *hold;
		struct snapshot_permit permit;
		struct volume_io io; /* only for a restore point */
	} volumes[GROUP_MEMBERS_MAX];
};

struct discard {
	struct list link;
	struct uuid snapshot_id;
};

const char *group_step_name(enum group_step step)
{
	static const char *const names[GROUP_STEPS] = {"prepare", "hold", "seal", "release", "discard"};
	return names[step];
}

static struct part *part_find(const struct groups *gs, const struct uuid *attempt)
{
	struct part *p;
	list_for_each (p, &gs->parts, link)
		if (uuid_equal(&p->attempt, attempt))
			return p;
	return NULL;
}

static void part_free(struct part *p)
{
	for (uint32_t i = 0; i < p->count; i++) {
		engine_hold_free(p->volumes[i].hold);
		snapshot_permit_return(p->groups->node, &p->volumes[i].permit);
	}
	list_del(&p->link);
	waitq_wake_all(&p->groups->changed);
	free(p);
}

/* A step that is running frees the part when it ends. NULL is harmless. */
static void part_cancel(struct part *p)
{
	if (!p)
		return;
	p->is_cancelled = true;
	for (uint32_t i = 0; i < p->count; i++)
		if (p->volumes[i].hold)
			engine_hold_end(p->volumes[i].hold);
	if (p->next != GROUP_STEPS)
		part_free(p);
}

void group_parts_sweep(struct groups *gs)
{
	struct part *p, *next;
	list_for_each_safe (p, next, &gs->parts, link) {
		const struct fact_group *g = facts_group(node_facts(gs->node), &p->attempt);
		if (!g || g->state != GROUP_CREATING)
			part_cancel(p);
	}
}

static int attempt_is_over(struct node *n, struct node_why *why)
{
	char node[NODE_NAME_SIZE];
	why_set(why, OXE_NOTREADY, "node %s has restarted, or the attempt was cancelled",
		node_call(n, node_id(n), node));
	why_hint(why, "try again");
	return OXE_NOTREADY;
}

static int attempt_read(struct node *n, const struct group_order *o, struct fact_group *g,
			struct node_why *why)
{
	int err = group_read(n, o->name, g, why);
	if (err == OXE_NOENT ||
	    (!err && (g->state != GROUP_CREATING || !uuid_equal(&g->attempt, &o->attempt))))
		return attempt_is_over(n, why);
	return err;
}

static bool hidden_count(void *count, const struct node_snapshot *s)
{
	*(uint32_t *)count += point_snapshot_name_is(s->info.name);
	return true;
}

/* P4. All members wait for the slowest, because one that lacked an instant would be restored to an earlier one than the others. */
static int point_check(struct node *n, struct part_volume *v, struct node_why *why)
{
	uint32_t count = 0;
	int err = volume_io_open(n, &v->volume_id, &v->io, why);
	v->io.gives_way = true;
	if (!err)
		err = point_volume_check(&v->io, false, why);
	if (!err)
		err = point_snapshots_walk(&v->io, hidden_count, &count, why);
	if (!err && (count > 1 || volume_io_is_marked(&v->io)))
		err = why_set(why, OXE_BUSY, "volume \"%s\" %s", v->io.name,
			      count > 1 ? "has not sent its last point yet" : "is being restored");
	return err;
}

static int volume_prepare(struct node *n, struct part_volume *v, struct node_why *why)
{
	char id[UUID_TEXT_LEN + 1], ref[UUID_TEXT_LEN + POOL_NAME_MAX + 2], name[POOL_NAME_MAX + 1];
	struct node_snapshot same_name;
	struct volume_ref found;
	int err = volume_resolve(n, uuid_format(&v->volume_id, id), &found, why);
	if (err)
		return err;
	memcpy(name, found.name, sizeof(name));
	snprintf(ref, sizeof(ref), "%s@%s", id, v->part->name);
	err = node_snapshot_get(n, ref, &same_name, why);
	if (!err) {
		why_set(why, OXE_EXISTS, "volume \"%s\" already has a snapshot named \"%s\"", name,
			v->part->name);
		why_hint(why, "choose another name; see 'oxbow snapshot list %s'", name);
		return OXE_EXISTS;
	}
	if (!uuid_is_nil(&why->elsewhere_id)) {
		why_set(why, OXE_NOTREADY, "the primary of volume \"%s\" has just changed", name);
		why_hint(why, "try again");
	}
	if (err != OXE_NOENT)
		return err;
	err = replicated_resync_check(n, &v->volume_id, 1, "take a snapshot of",
				      why); /* its writes would be held meanwhile */
	if (!err)
		err = point_snapshot_name_is(v->part->name)
			      ? point_check(n, v, why)
			      : snapshot_permit_take(n, id, &v->snapshot_id, v->part->name, &v->permit, why);
	if (err)
		return err;
	err = engine_hold_new(node_engines(n), &v->volume_id, rt_now_ns(node_rt(n)) + SERVE_WAIT_NS,
			      &v->hold);
	if (!err)
		return 0;
	why_set(why, OXE_NOTREADY, "volume \"%s\" is not being served: %s", name, err_text(err));
	why_hint(why, "see 'oxbow volume why %s'", name);
	return OXE_NOTREADY;
}

static int prepare(struct groups *gs, const struct group_order *o, struct node_why *why)
{
	struct node *n = gs->node;
	struct fact_group g;
	const struct part *other;
	uint32_t others = 0;
	int err = attempt_read(n, o, &g, why);
	if (err)
		return err;
	list_for_each (other, &gs->parts, link)
		others++;
	if (others >= PARTS_MAX || part_find(gs, &o->attempt))
		return why_set(why, OXE_NOTREADY, "too many group snapshots are being taken at once");

	struct part *p = mem_zalloc(sizeof(*p));
	p->groups = gs;
	p->attempt = g.attempt;
	p->next = GROUP_STEPS;
	memcpy(p->name, g.name, sizeof(p->name));
	group_init(&p->sealing);
	list_add_tail(&gs->parts, &p->link);
	for (uint32_t i = 0; !err && !p->is_cancelled && i < g.count; i++) {
		if (!uuid_equal(&g.members[i].node_id, node_id(n)))
			continue;
		struct part_volume *v = &p->volumes[p->count++];
		*v = (struct part_volume){p, g.members[i].volume_id, group_snapshot_id(&g, i), NULL};
		err = volume_prepare(n, v, why);
	}
	if (!err)
		err = attempt_read(n, o, &g, why);
	if (!err && p->is_cancelled)
		err = attempt_is_over(n, why);
	p->next = GROUP_HOLD;
	if (err)
		part_free(p);
	return err;
}

static void holds_start(struct part *p)
{
	for (uint32_t i = 0; i < p->count; i++)
		engine_hold_start(p->volumes[i].hold);
}

static void volume_seal_main(void *arg)
{
	struct part_volume *v = arg;
	struct part *p = v->part;
	struct node *n = p->groups->node;
	char id[UUID_TEXT_LEN + 1], name[POOL_NAME_MAX + 1];
	struct node_snapshot snapshot;
	struct node_why why = {0};
	uint64_t pause_ns;
	bool created, was_intact = engine_hold_is_intact(v->hold);
	int err = 0;
	if (was_intact && v->io.node)
		err = why_failed(&why, point_snapshot_take_as(&v->io, &v->snapshot_id, p->name),
				 "cannot take a snapshot of volume \"%s\"", v->io.name);
	else if (was_intact)
		err = node_snapshot_create(n, uuid_format(&v->volume_id, id), &v->snapshot_id, p->name,
					   &created, &pause_ns, &snapshot, &why);
	/* V15: a write that passed while the snapshot was being taken may be in it. */
	bool is_intact = engine_hold_is_intact(v->hold);
	engine_hold_free(v->hold);
	v->hold = NULL;
	if (!is_intact) {
		err = why_set(
			&why, OXE_NOTREADY,
			"the writes of volume \"%s\" could not be held until its snapshot was taken: that "
			"took more than %llu s, or its primary changed",
			group_volume_name(n, &v->volume_id, name),
			(unsigned long long)(ENGINE_HOLD_NS / NS_PER_S));
		why_hint(&why, "check 'oxbow status', then try again");
	}
	if (err && !p->err) {
		p->err = err;
		p->why = why;
	}
	group_done(&p->sealing);
}

static int seal(struct part *p, struct node_why *why)
{
	p->next = GROUP_STEPS;
	group_add(&p->sealing, p->count);
	for (uint32_t i = 0; i < p->count; i++)
		fiber_spawn_big(node_rt(p->groups->node), "group-seal", volume_seal_main, &p->volumes[i]);
	group_wait(&p->sealing);
	int err = p->err;
	*why = p->why;
	part_free(p);
	return err;
}

/* 0 also if the snapshot, or the volume, is not there. */
static int snapshot_discard(struct node *n, const struct uuid *volume_id, const struct uuid *snapshot_id,
			    bool is_hidden, struct node_why *why)
{
	struct volume_io io;
	char volume[UUID_TEXT_LEN + 1], snapshot[UUID_TEXT_LEN + 1], ref[2 * UUID_TEXT_LEN + 2];
	struct volume_ref v;
	struct snapshot_info info;
	const struct replicated *m;
	int err = volume_resolve(n, uuid_format(volume_id, volume), &v, why);
	if (err)
		return err == OXE_NOENT ? 0 : err;
	uuid_format(snapshot_id, snapshot);
	if (is_hidden && !v.ops->is_cluster_wide) {
		err = volume_io_open(n, volume_id, &io, why);
		if (!err)
			err = why_failed(why, point_snapshot_delete(&io, snapshot_id),
					 "cannot delete a snapshot");
		return err == OXE_NOENT ? 0 : err;
	}
	if (!v.ops->is_cluster_wide)
		return snapshot_get(v.local.p->pool, snapshot_id, &info) == 0
			       ? node_snapshot_delete(n, snapshot, why)
			       : 0;
	snprintf(ref, sizeof(ref), "%s@%s", volume, snapshot);
	err = node_snapshot_delete(n, ref, why);
	if (err != OXE_NOENT)
		return err;
	/* That answer came from memory. A primary that was replaced without noticing learns it only from the replicas. */
	err = replicated_engine_enter(n, volume_id, &m, why);
	if (err)
		return err == OXE_NOENT ? 0 : err;
	err = mirror_layer_delete(m->mirror, snapshot_id);
	return replicated_release(m, replicated_engine_said(why, err, m->name, "delete a snapshot of"));
}

static int discard(struct groups *gs, const struct group_order *o, struct node_why *why)
{
	struct node *n = gs->node;
	struct fact_group g;
	uint32_t member = 0;
	int err = group_read(n, o->name, &g, why);
	if (err == OXE_NOENT || (!err && !uuid_equal(&g.attempt, &o->attempt)))
		return 0; /* another node has finished the deletion */
	if (err)
		return err;
	while (member < g.count && !uuid_equal(&g.members[member].volume_id, &o->volume_id))
		member++;
	if (g.state != GROUP_DELETING || member == g.count)
		return why_set(why, OXE_INVAL,
			       "group snapshot \"%s\" is not being deleted, or lacks that volume", g.name);

	part_cancel(part_find(gs, &o->attempt));
	uint64_t deadline_ns = rt_now_ns(node_rt(n)) + SEAL_WAIT_NS;
	struct discard *other, mine = {.snapshot_id = group_snapshot_id(&g, member)};
	for (bool is_busy = true; is_busy;) {
		is_busy = part_find(gs, &o->attempt) != NULL;
		list_for_each (other, &gs->discards, link) /* retries must not pile up behind a hung disk */
			is_busy |= uuid_equal(&other->snapshot_id, &mine.snapshot_id);
		if (is_busy && !waitq_wait_until(&gs->changed, deadline_ns)) {
			why_set(why, OXE_NOTREADY, "a volume does not respond");
			why_hint(why, "see 'oxbow status'");
			return OXE_NOTREADY;
		}
	}
	list_add_tail(&gs->discards, &mine.link);
	err = snapshot_discard(n, &o->volume_id, &mine.snapshot_id, point_snapshot_name_is(g.name), why);
	list_del(&mine.link);
	waitq_wake_all(&gs->changed);
	return err;
}

int group_order_run(struct groups *gs, const struct group_order *order, struct node_why *why)
{
	struct part *p = part_find(gs, &order->attempt);
	if (order->step == GROUP_PREPARE)
		return prepare(gs, order, why);
	if (order->step == GROUP_DISCARD)
		return discard(gs, order, why);
	if (order->step == GROUP_RELEASE) {
		part_cancel(p);
		return 0;
	}
	if (!p || p->next != order->step)
		return attempt_is_over(gs->node, why);
	if (order->step == GROUP_SEAL && point_snapshot_name_is(p->name)) {
		if (!point_snapshot_group_ms(order->name))
			return why_set(why, OXE_INVAL, "the order names no time for the restore point");
		memcpy(p->name, order->name, sizeof(p->name));
	}
	if (order->step == GROUP_SEAL)
		return seal(p, why);
	p->next = GROUP_SEAL;
	holds_start(p);
	return 0;
}
