/*
 * mirrored_cut_off.c: a primary that can use none of its in-sync replicas hands the volume to a node that has one (Progress).
 *
 * The manager cannot see this, because both nodes have heartbeats. The other node may do no better, so a volume that has not served since
 * goes back to a node that gave it up only after a pause, which doubles each time.
 */
#include "control/volume/mirrored/mirrored.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "control/record/key_record.h"
#include "control/record/node_bounds.h"

#define RETURN_NS (8 * NS_PER_S)

static bool may_return_to(const struct mirrored *v, const struct fact_volume *f, const struct uuid *node_id)
{
	uint32_t in_a_row = 0;
	bool gave_up = false;
	for (uint32_t i = f->deed_count; i-- > 0 && f->deeds[i].kind == DEED_HOME_CUT_OFF; in_a_row++)
		gave_up |= uuid_equal(&f->deeds[i].from_id, node_id);
	return v->was_served || !gave_up ||
	       rt_now_ns(v->node->options.rt) >= f->home_ns + (RETURN_NS << (in_a_row - 1));
}

static const struct fact_node *successor_find(const struct mirrored *v, const struct fact_volume *f,
					      const struct mirror_status *s)
{
	const struct node *n = v->node;
	const struct facts *facts = &n->meta->facts;
	const struct fact_node *last_resort = NULL;
	for (uint32_t i = 0; i < s->copy_count; i++) {
		const struct fact_pool *pool = pool_of_another(n, facts, &s->copies[i].pool_id);
		if (!(s->cut_off_from >> i & 1) || !pool || !pool_is_served(n, pool))
			continue;
		const struct fact_node *node = facts_node(facts, &pool->node_id);
		if (!node || fact_node_lacks_key(node, &f->key) || facts_keeps_restarting(facts, &node->id) ||
		    !bounds_volumes_left(facts, &node->id))
			continue;
		if (!may_return_to(v, f, &node->id))
			continue;
		bool would_be_moved_back = (node->duty == DUTY_DRAINING || node->duty == DUTY_MAINTENANCE) &&
					   mirrored_member_here(n, &v->id);
		if (!would_be_moved_back)
			return node;
		last_resort = node;
	}
	return last_resort;
}

bool mirrored_cut_off_step(struct mirrored *v, const struct fact_volume *f, const struct mirror_status *s)
{
	struct node *n = v->node;
	if (!s->cut_off_from || (!node_fails_over_early(n) && s->cut_off_ns < n->options.fail_over_ns))
		return false;
	/* A ublk device does not follow the primary, so it is better off waiting. */
	if (n->signals->has_block_device && n->signals->has_block_device(n, &v->id))
		return false;
	const struct fact_node *successor = successor_find(v, f, s);
	if (!successor)
		return false;
	struct node_why why;
	struct fact_volume next = *f;
	const struct fact_deed deed = {.wall_ns = rt_wall_ns(n->options.rt),
				       .kind = DEED_HOME_CUT_OFF,
				       .id = successor->id,
				       .from_id = n->id};
	fact_deed_add(&next, &deed);
	fact_home_set(&next, &deed.id);
	if (node_volume_record_swap(n, &next, &why) == 0)
		LOG_WARN("volume.home_changed",
			 "failover: the primary could use no in-sync replica, so a node that has one took "
			 "over",
			 F_UUID("volume", &v->id), F_STR("volume_name", v->name), F_UUID("node", &deed.id),
			 F_UUID("from", &n->id));
	return true;
}
