/*
 * schedule_group.c: the group snapshots of a schedule that takes its volumes at one instant.
 *
 * Each volume still has a run of its own. The group's name and id follow from the slot, so the first run takes it, and the others find it.
 * A group is not deleted while a run may still come for it, because that run would take it again, at another instant.
 * A run that comes even later, as on a node whose clock is behind, asks for a new one for all.
 */
#include "control/schedule/schedule_impl.h"

#include "base/log.h"
#include "control/group/group.h"

/* It depends on the action, so a schedule that changes to backups leaves the snapshots alone that it has kept. */
static struct uuid group_id_of(const struct schedule *s, int64_t slot_s)
{
	return schedule_item_id(s, &s->id, slot_s, s->action);
}

int schedule_group_check(struct node *n, const struct schedule *s, struct node_why *why)
{
	size_t count, covered = 0;
	if (s->action == SCHEDULE_SCRUB)
		return why_set(why, OXE_INVAL, "a scrub takes no snapshot, so its schedule takes no group");
	if (!node_facts(n))
		return node_meta_away(n, why);
	struct scheduled_volume *all = scheduled_volumes(n, false, &count);
	for (size_t i = 0; i < count; i++)
		covered += schedule_selected_ms(n, s, &all[i]) >= 0;
	free(all);
	if (covered <= GROUP_MEMBERS_MAX)
		return 0;
	why_set(why, OXE_INVAL, "a group has up to %u volumes, and schedule %s covers %zu", GROUP_MEMBERS_MAX,
		s->name, covered);
	why_hint(why, "give each application a schedule of its own, with --label");
	return OXE_INVAL;
}

/* Has the volume had its snapshot of that slot? Requests, which are not on a whole minute, reach all members at once. */
static bool has_passed(struct node *n, const struct schedule *s, const struct uuid *volume_id, int64_t slot_s)
{
	struct schedule_run run;
	schedule_run_load(n, s, volume_id, &run);
	return slot_s % S_PER_MINUTE == 0 && schedule_slot_was_begun(&run, slot_s) &&
	       (run.slot_s != slot_s || run.state == RUN_SUCCEEDED);
}

/* Of the volumes that have a run at this slot. */
static int group_make(struct schedules *ss, const struct schedule *s, int64_t slot_s,
		      struct group_outcome *out, struct node_why *why)
{
	char name[POOL_NAME_MAX + 1], ids[GROUP_MEMBERS_MAX][UUID_TEXT_LEN + 1];
	const char *refs[GROUP_MEMBERS_MAX];
	struct group_spec spec = {group_id_of(s, slot_s), schedule_item_name(s, slot_s, name), refs};
	const int64_t until_ms = slot_s == s->request_s ? s->request_ms : slot_s * MS_PER_S - 1;
	const int64_t wrong_ms = (schedule_now_s(ss->node) + SCHEDULE_SKEW_S) * MS_PER_S;
	size_t count;
	bool is_gone = false;
	int err = schedule_group_check(ss->node, s, why);
	if (err)
		return err;
	struct scheduled_volume *all = scheduled_volumes(ss->node, false, &count);
	for (size_t i = 0; i < count; i++) {
		const int64_t selected_ms = schedule_selected_ms(ss->node, s, &all[i]);
		if (selected_ms < 0 || (selected_ms > until_ms && selected_ms <= wrong_ms))
			continue;
		assert(spec.count < GROUP_MEMBERS_MAX);
		is_gone |= has_passed(ss->node, s, &all[i].id, slot_s);
		refs[spec.count] = uuid_format(&all[i].id, ids[spec.count]);
		spec.count++;
	}
	free(all);
	if (!is_gone)
		return group_create(ss->groups, &spec, out, why);
	struct schedule *stored = mem_alloc(sizeof(*stored));
	err = schedule_request(ss, s->name, S_PER_MINUTE / 2, stored, why);
	free(stored);
	return err
		       ?: why_set(why, OXE_RANGE,
				  "group snapshot %s is gone, so another run follows; do the nodes' clocks "
				  "differ?",
				  name);
}

int schedule_group_take(struct schedules *ss, const struct schedule *s, int64_t slot_s,
			const struct uuid *volume_id, struct uuid *snapshot_id, uint32_t *member_count,
			struct node_why *why)
{
	char ref[UUID_TEXT_LEN + 1];
	const struct uuid id = group_id_of(s, slot_s);
	struct group_outcome *outcome = mem_zalloc(sizeof(*outcome));
	struct fact_group *g = &outcome->group;
	int err = group_get(ss->groups, uuid_format(&id, ref), g, why);
	if (err == OXE_NOENT || (!err && g->state != GROUP_READY))
		err = group_make(ss, s, slot_s, outcome, why);
	*snapshot_id = (struct uuid){0};
	*member_count = g->count;
	for (uint32_t i = 0; !err && i < g->count; i++)
		if (uuid_equal(&g->members[i].volume_id, volume_id))
			*snapshot_id = group_snapshot_id(g, i);
	free(outcome);
	return err;
}

/* By a backup that reads it, by a run that is under way or yet to begin, or as the base of a volume's next backup. */
static bool is_needed(struct schedules *ss, const struct schedule *s, const struct fact_group *g)
{
	const int64_t slot_s = schedule_item_slot(g->name);
	struct schedule_clock clock = {0};
	schedule_clock_set(&clock, s, schedule_now_s(ss->node));
	for (uint32_t i = 0; i < g->count; i++) {
		const struct scheduled_volume v = {.id = g->members[i].volume_id};
		const struct uuid snapshot_id = group_snapshot_id(g, i);
		const int64_t selected_ms = schedule_selected_ms(ss->node, s, &v);
		struct schedule_run run;
		struct node_why why;
		if (backup_source_check(ss->backups, &v.id, &snapshot_id, &why) != 0)
			return true;
		if (selected_ms < 0 || !job_volume_exists(ss->node, &v.id))
			continue;
		schedule_run_load(ss->node, s, &v.id, &run);
		const bool may_begin = (slot_s == clock.latest_s || slot_s == s->request_s) &&
				       schedule_run_due(s, &clock, selected_ms, &run) != DUE_NOTHING;
		if (may_begin || run.slot_s == slot_s || run.good_slot_s == slot_s)
			return true;
	}
	return false;
}

void schedule_groups_prune(struct schedules *ss, const struct schedule *s, int64_t slot_s)
{
	char name[POOL_NAME_MAX + 1], ref[UUID_TEXT_LEN + 1];
	struct schedule *now = mem_alloc(sizeof(*now));
	struct retained *items = NULL;
	const struct fact_group *g;
	struct node_why why;
	size_t count = 0;
	/* Its rules may have changed during the run. This also reads the other volumes' results, so the last to end sees them all. */
	if (schedule_get(ss, uuid_format(&s->id, ref), now, &why) != 0 ||
	    (now->action != SCHEDULE_BACKUP && retention_keeps_all(&now->retention))) {
		free(now);
		return;
	}
	list_for_each (g, &node_facts(ss->node)->groups, link) {
		const int64_t taken_s = schedule_item_slot(g->name);
		const struct uuid id = group_id_of(now, taken_s);
		if (g->state != GROUP_READY || !uuid_equal(&id, &g->id))
			continue;
		items = mem_realloc(items, (count + 1) * sizeof(*items));
		items[count++] = (struct retained){.id = id, .slot_s = taken_s};
	}
	if (count && now->action != SCHEDULE_BACKUP)
		retention_apply(&now->retention, &now->cron, &now->zone, slot_s, items, count);
	int err = 0;
	for (size_t i = 0; i < count && !job_error_is_temporary(err) && node_facts(ss->node); i++) {
		g = facts_group_named(node_facts(ss->node), schedule_item_name(now, items[i].slot_s, name));
		if (!g || items[i].is_kept || items[i].slot_s >= slot_s || is_needed(ss, now, g))
			continue;
		err = group_delete(ss->groups, uuid_format(&items[i].id, ref), &why);
		if (err)
			LOG_WARN("schedule.retention_failed", why.message, F_STR("schedule", now->name),
				 F_STR("group_name", name));
	}
	free(items);
	free(now);
}
