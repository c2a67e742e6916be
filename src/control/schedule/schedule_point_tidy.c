/*
 * schedule_point_tidy.c: deletes the hidden snapshots that no schedule wants, and those in a pool that is low (P5).
 *
 * It does not leave that to the senders: a volume may have none, and all of them may be waiting for a target.
 */
#include "control/schedule/schedule_impl.h"

#include "control/backup/point_sender.h"
#include "control/volume/point_snapshot.h"
#include "data/export/engine_incomplete.h"

#define UNWANTED_REST_NS  (30 * NS_PER_S)
#define STAYS_LOW_REST_NS (10 * NS_PER_S) /* then each look asks all volumes in that pool */

static void snapshots_drop(struct duty *d, const struct uuid *volume_id)
{
	if (point_snapshots_drop(d->node, volume_id, &(struct node_why){0}) != 0)
		duty_wake(d);
}

static void crowding_find(struct duty *d)
{
	const struct fact_pool *pool;
	struct id_list found = {0};
	const bool has_records = node_meta_is_usable(d->node);
	bool is_any_low = false;
	if (has_records)
		list_for_each (pool, &node_facts(d->node)->pools, link)
			is_any_low |= pool->is_full || fact_pool_is_low(pool);
	if (is_any_low || !has_records)
		point_volumes_list(d->node, true, &found);
	d->rest_ns = is_any_low && !found.count ? STAYS_LOW_REST_NS : NS_PER_S;
	for (size_t i = 0; i < found.count; i++)
		duty_offer(d, &found.ids[i], 0);
	free(found.ids);
}

/* The chain goes on after a restore or a revert by copying. A standby may stay one for good. */
static bool is_being_replaced(struct node *n, const struct uuid *volume_id)
{
	const struct fact_volume *f = facts_volume(node_facts(n), volume_id);
	struct incomplete marker;
	if (engines_incomplete_get(node_engines(n), volume_id, &marker))
		return marker.kind != INCOMPLETE_STANDBY;
	return f && f->is_incomplete;
}

static void unwanted_find(struct duty *d)
{
	const struct schedules *ss = d->ctx;
	struct id_list found = {0};
	point_volumes_list(d->node, false, &found);
	for (const struct uuid *id = found.ids; id < found.ids + found.count; id++) {
		const struct fact_volume *f = facts_volume(node_facts(d->node), id);
		if (f && !uuid_equal(&f->home_id, node_id(d->node)))
			continue; /* it is being handed over */
		if (schedule_points_are_wanted(d->node, id))
			continue;
		if (point_sender_find(ss->backups, id) || is_being_replaced(d->node, id))
			duty_due_in(d, UNWANTED_REST_NS);
		else
			duty_offer(d, id, 0);
	}
	free(found.ids);
}

void schedule_point_tidy_start(struct schedules *ss)
{
	ss->crowding_points = (struct duty){"points-space",
					    ss,
					    crowding_find,
					    snapshots_drop,
					    .news = NEWS_RECORDS | NEWS_VOLUMES,
					    .needs_no_metastore = true};
	ss->unwanted_points = (struct duty){"points-tidy",
					    ss,
					    unwanted_find,
					    snapshots_drop,
					    .news = NEWS_PLACEMENT | NEWS_VOLUMES |
						    NEWS_OF(DOCUMENT_SCHEDULE) | NEWS_OF(DOCUMENT_LABELS),
					    .rest_ns = UNWANTED_REST_NS};
	duty_start(ss->node, &ss->crowding_points);
	duty_start(ss->node, &ss->unwanted_points);
}
