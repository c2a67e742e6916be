/* table.c: finds, holds and wakes keepers, and keeps what they show of their failures. */
#include "control/volume/replicated/keeper/private.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "control/volume/replicated/parts/start_line.h"

#include <stdarg.h>
#include <stdio.h>

static constexpr uint64_t RETRY_MIN_NS = 50 * NS_PER_MS;
static constexpr uint64_t RETRY_MAX_NS = 5 * NS_PER_S;

const struct replicated *replicated_find(const struct node *n, const struct uuid *id)
{
	for (struct hnode *h = htab_first(&n->replicated->by_id, uuid_hash(id)); h; h = htab_next(h)) {
		const struct volume_keeper *k = container_of(h, struct volume_keeper, by_id);
		if (uuid_equal(&k->v.id, id))
			return &k->v;
	}
	return nullptr;
}

const struct replicated *replicated_next(const struct node *n, const struct replicated *v)
{
	const struct list *all = &n->replicated->list, *next = v ? keeper_of(v)->link.next : all->next;
	return next == all ? nullptr : &container_of(next, struct volume_keeper, link)->v;
}

void replicated_hold(const struct replicated *v)
{
	keeper_of(v)->v.users++;
}

int replicated_release(const struct replicated *v, int err)
{
	if (--keeper_of(v)->v.users == 0)
		waitq_wake_all(&keeper_of(v)->changed);
	return err;
}

void replicated_poke(const struct replicated *v)
{
	keeper_of(v)->is_poked = true;
	waitq_wake_all(&keeper_of(v)->changed);
}

void replicated_retry_now(const struct replicated *v)
{
	keeper_of(v)->v.failures = 0;
	keeper_of(v)->retry_ns = 0;
	replicated_poke(v);
}

void replicated_news_wait(const struct replicated *v, uint64_t deadline_ns)
{
	(void)waitq_wait_until(&keeper_of(v)->changed, deadline_ns);
}

void replicated_notes_changed(const struct replicated *v)
{
	if (v->engine)
		keeper_of(v)->running->are_notes_kept = false;
	replicated_poke(v);
}

void replicated_start_hurry(struct node *n, const struct uuid *id)
{
	const struct replicated *v = replicated_find(n, id);
	if (v && !v->mirror && start_hurry(v))
		replicated_poke(v);
}

void replicated_degraded_allow(const struct replicated *v)
{
	keeper_of(v)->may_start_degraded = true;
	replicated_retry_now(v);
}

void replicated_snapshot_work_count(const struct replicated *v, int clones, int deletions)
{
	keeper_of(v)->v.clones_begun += (uint32_t)clones;
	keeper_of(v)->v.deletions_begun += (uint32_t)deletions;
}

bool replicated_may_be_stuck(const struct replicated *v)
{
	return v->mirror && (v->waits_since_wall_ns || list_linked(&keeper_of(v)->suspecting) ||
			     !node_meta_answers(v->node));
}

void replicated_depose(const struct replicated *v, const struct uuid *node_id, uint64_t epoch)
{
	struct mirror_status s = {};
	if (v->mirror)
		mirror_status(v->mirror, &s);
	if (s.epoch >= epoch)
		return;
	keeper_of(v)->v.successor_id = *node_id;
	if (!v->mirror)
		return;
	keeper_of(v)->running->is_deposed = true;
	mirror_stop(v->mirror); /* the keeper may be waiting for the metastore */
	replicated_poke(v);
}

enum volume_wait replicated_start_wait(const struct replicated *v, const struct mirror_status *s)
{
	const struct volume_keeper *k = keeper_of(v);
	if (k->is_stopping)
		return k->metastore_calls ? WAIT_CLAIM : WAIT_OLD_REQUESTS;
	if ((k->is_letting_go && (!v->mirror || s->was_fenced)) || (!v->mirror && k->metastore_calls))
		return WAIT_CLAIM;
	if (s->was_fenced || k->was_fenced)
		return WAIT_NEW_EPOCH;
	if (!v->mirror)
		return k->previous_until_ns > rt_now_ns(v->node->options.rt) ? WAIT_PREVIOUS_PRIMARY
									     : WAIT_OTHER;
	if (s->doing == MIRROR_ASK || s->doing == MIRROR_CLAIM)
		return WAIT_CLAIM;
	return s->wait == MIRROR_AWAITS_LEASE ? WAIT_PREVIOUS_PRIMARY : WAIT_OTHER;
}

/* ---- failures ---- */

void keeper_condition(struct volume_keeper *k, const char *reason, const char *hint, const char *format, ...)
{
	va_list args;
	struct node_condition *c = &k->v.condition;
	bool is_new = !k->v.has_condition || strcmp(c->reason, reason) != 0;
	va_start(args, format);
	vsnprintf(c->message, sizeof(c->message), format, args);
	va_end(args);
	snprintf(c->hint, sizeof(c->hint), "%s", hint);
	c->reason = reason;
	k->v.has_condition = true;
	if (!is_new)
		return;
	c->since_wall_ns = rt_wall_ns(k->v.node->options.rt);
	LOG_WARN("volume.condition", c->message, F_UUID("volume", &k->v.id), F_STR("volume_name", k->v.name),
		 F_STR("reason", reason));
}

void keeper_retry_later(struct volume_keeper *k)
{
	struct rt *rt = k->v.node->options.rt;
	k->retry_ns = rt_now_ns(rt) + rt_backoff_ns(rt, RETRY_MIN_NS, RETRY_MAX_NS, k->v.failures++);
}

void keeper_condition_clear(struct volume_keeper *k)
{
	if (k->v.has_condition)
		LOG_INFO("volume.condition_cleared", "the volume's problem is resolved",
			 F_UUID("volume", &k->v.id), F_STR("volume_name", k->v.name),
			 F_STR("reason", k->v.condition.reason));
	k->v.has_condition = false;
}

void keeper_went_well(struct volume_keeper *k)
{
	keeper_condition_clear(k);
	k->v.failures = 0;
	k->retry_ns = 0;
}
