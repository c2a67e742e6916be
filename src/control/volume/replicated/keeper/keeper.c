/* keeper.c: the keeper's fiber. It gathers the facts, asks keeper_plan(), and takes that step. */
#include "control/volume/replicated/keeper/private.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "control/peer/reach.h"
#include "control/volume/replicated/keeper/keeper_plan.h"
#include "control/volume/replicated/parts/admissions.h"
#include "control/volume/replicated/parts/data_key.h"
#include "control/volume/replicated/parts/decided.h"
#include "control/volume/replicated/parts/errands.h"
#include "control/volume/replicated/parts/needed.h"
#include "control/volume/replicated/parts/start_line.h"
#include "control/volume/replicated/parts/suspects.h"
#include "control/volume/replicated/parts/usage.h"
#include "control/volume/replicated/parts/verify.h"

#include <stdio.h>

static constexpr uint64_t HAND_OVER_NS = NS_PER_S;
static constexpr uint64_t STORE_RETRY_NS = 500 * NS_PER_MS;

/* ---- the steps. False: there was nothing to do after all, and it has not suspended ---- */

typedef bool step_fn(struct volume_keeper *k, const struct fact_volume *f, const struct mirror_status *s);

/* The step that follows a success is due at once. */
static bool ended(struct volume_keeper *k, int err)
{
	if (err)
		keeper_retry_later(k);
	else
		replicated_poke(&k->v);
	return true;
}

static bool nothing(struct volume_keeper *, const struct fact_volume *, const struct mirror_status *)
{
	return true;
}

static int edit_left(struct fact_volume *f, const void *arg, struct node_why *)
{
	if (uuid_equal(&f->leaving_id, arg))
		f->leaving_id = (struct uuid){0};
	return 0;
}

static int let_go(struct volume_keeper *k, const struct uuid *node_id)
{
	struct node_why why;
	struct uuid id = *node_id; /* the table may change while we wait */
	k->is_letting_go = true;
	const int err = replicated_record_edit(k->v.node, &k->v.id, edit_left, &id, &why);
	k->is_letting_go = false;
	return err;
}

/* The next primary waits for that, but not for long. What has not ended then is compared there. */
static bool hand_over(struct volume_keeper *k, const struct fact_volume *, const struct mirror_status *)
{
	const struct replicated *v = &k->v;
	struct node *n = v->node;
	const uint64_t begin_ns = rt_now_exact_ns(n->options.rt);
	const int err = v->mirror ? mirror_drain(v->mirror, begin_ns + HAND_OVER_NS / 2) : 0;
	const uint64_t drained_ns = rt_now_exact_ns(n->options.rt);
	if (v->mirror)
		mirror_stop(v->mirror);
	if (let_go(k, &n->id))
		keeper_retry_later(k);
	if (v->mirror)
		LOG_INFO("volume.handed_over", "handed the volume over to its new primary",
			 F_UUID("volume", &v->id), F_STR("volume_name", v->name),
			 F_U64("drained_us", (drained_ns - begin_ns) / 1000), F_ERR(err));
	(void)replicated_engine_stop(v, true);
	return true;
}

static bool stop(struct volume_keeper *k, const struct fact_volume *, const struct mirror_status *)
{
	(void)replicated_engine_stop(&k->v, true);
	return true;
}

static bool restart(struct volume_keeper *k, const struct fact_volume *, const struct mirror_status *)
{
	decided_refusal_end(&k->v);
	return ended(k, replicated_engine_stop(&k->v, true));
}

static bool limits_set(struct volume_keeper *k, const struct fact_volume *f, const struct mirror_status *)
{
	if (engines_limit_set(k->v.node->options.engines, &k->v.id, &f->limits) == 0)
		k->running->limits = f->limits;
	return false; /* it holds up no other step */
}

static bool fenced_stop(struct volume_keeper *k, const struct fact_volume *, const struct mirror_status *)
{
	k->was_fenced = true;
	(void)replicated_engine_stop(&k->v, true);
	k->v.waits_since_wall_ns = rt_wall_ns(k->v.node->options.rt);
	keeper_retry_later(k); /* and look who has it now */
	return true;
}

static bool erase(struct volume_keeper *k, const struct fact_volume *f, const struct mirror_status *)
{
	char name[POOL_NAME_MAX + 1];
	memcpy(name, f->name, sizeof(name));
	if (erasure_step(k->v.node, f) == 0)
		LOG_INFO("volume.deleted", "replicated volume deleted; its replicas are being removed",
			 F_UUID("volume", &k->v.id), F_STR("volume_name", name));
	else
		keeper_retry_later(k);
	reaper_kick(k->v.node);
	return true;
}

static bool create(struct volume_keeper *k, const struct fact_volume *f, const struct mirror_status *)
{
	creation_step(k, f);
	return true;
}

static bool adopt(struct volume_keeper *k, const struct fact_volume *f, const struct mirror_status *)
{
	struct node_why why;
	if (adoption_step(k, f, &why) == 0)
		return true;
	keeper_condition(k, "NotAdopted", "Oxbow retries automatically",
			 "the volume is not replicated yet: %s", why.message);
	keeper_retry_later(k);
	return true;
}

/* No engine runs until the metastore has answered, and 'volume why' says so. */
static bool decisions_store(struct volume_keeper *k, const struct fact_volume *f,
			    const struct mirror_status *)
{
	k->metastore_calls++;
	const int err = decided_store(&k->v, f);
	k->metastore_calls--;
	return ended(k, err);
}

static bool key_seek(struct volume_keeper *k, const struct fact_volume *f, const struct mirror_status *)
{
	char id[MASTER_KEY_ID_TEXT_SIZE];
	master_key_id_format(f->key.master_id, id);
	const int err = data_key_seek(&k->v, f);
	if (err == OXE_NOKEY)
		keeper_condition(k, "MasterKeyMissing", "give that key to its oxbowd; see 'oxbow key list'",
				 "is unavailable: it is encrypted, and node %s lacks its master key, %s",
				 k->v.node->name, id);
	return ended(k, err);
}

/* An engine that is not waited for is fenced: that is as safe, and leaves more to be compared. */
static bool previous_await(struct volume_keeper *k, const struct fact_volume *, const struct mirror_status *)
{
	k->previous_until_ns = u64_or(k->previous_until_ns, rt_now_ns(k->v.node->options.rt) + HAND_OVER_NS);
	return true;
}

/* A node can be the primary of more than its limit after a fail-over, or a start with less memory. Those wait, so that the others are served. */
static bool refuse(struct volume_keeper *k, const struct fact_volume *, const struct mirror_status *)
{
	const struct node *n = k->v.node;
	char hint[POOL_NAME_MAX + 120];
	snprintf(hint, sizeof(hint),
		 "give its oxbowd more memory, or move the volume: oxbow volume move %s --to NODE",
		 k->v.name);
	keeper_condition(k, "NotServed", hint,
			 "node %s has reached its limit on volumes: it can be the primary of %u", n->name,
			 n->options.volumes_max);
	keeper_retry_later(k);
	return true;
}

static bool start(struct volume_keeper *k, const struct fact_volume *f, const struct mirror_status *)
{
	struct engine_mirror_options served;
	if (!start_take(&k->v))
		return true;
	int err = keeper_engine_new(k, f, &served);
	if (!err)
		err = engines_add_mirror(k->v.node->options.engines, &served);
	if (!err)
		keeper_condition_clear(k); /* it would hide what the engine waits for */
	if (keeper_engine_keep(k, f, served.mirror, err) == 0)
		return true;
	keeper_condition(k, "NotServed", "", "the volume cannot be served: %s", err_text(err));
	keeper_retry_later(k);
	return true;
}

static bool key_store(struct volume_keeper *k, const struct fact_volume *f, const struct mirror_status *)
{
	bool needs_new_engine;
	const int err = data_key_store(&k->v, f, &needs_new_engine);
	return ended(k, !err && needs_new_engine ? replicated_engine_stop(&k->v, true) : err);
}

static bool previous_forget(struct volume_keeper *k, const struct fact_volume *f,
			    const struct mirror_status *)
{
	(void)let_go(k, &f->leaving_id);
	return true;
}

static bool name_set(struct volume_keeper *k, const struct fact_volume *f, const struct mirror_status *)
{
	char name[POOL_NAME_MAX + 1], id[UUID_TEXT_LEN + 1], hint[100];
	memcpy(name, f->name, sizeof(name));
	const int err = engines_rename_mirror(k->v.node->options.engines, &k->v.id, name);
	if (err) {
		snprintf(hint, sizeof(hint), "choose another name: oxbow volume rename %s NEW",
			 uuid_format(&k->v.id, id));
		keeper_condition(k, "NotServed", hint,
				 "the volume cannot be served under its new name \"%s\": %s", name,
				 err_text(err));
		return ended(k, err);
	}
	memcpy(k->v.name, name, sizeof(name));
	keeper_went_well(k);
	node_volumes_changed(k->v.node);
	return true;
}

/* Only a revert makes a volume smaller on purpose, and none has since the size was recorded. */
static bool has_missed_growth(const struct replicated *v, const struct fact_volume *f)
{
	struct uuid head_id;
	return mirror_size_bytes(v->mirror) < f->size_bytes && mirror_last_revert(v->mirror, &head_id) &&
	       (uuid_is_nil(&head_id) || uuid_equal(&head_id, &f->size_revert_id));
}

static bool size_store(struct volume_keeper *k, const struct fact_volume *f, const struct mirror_status *)
{
	if (k->v.users) /* whoever has changed it is about to say so */
		return false;
	if (!k->running->has_tried_regrowth && has_missed_growth(&k->v, f)) {
		k->running->has_tried_regrowth = true;
		replicated_regrowth_begin(&k->v);
	} else if (replicated_size_record(&k->v, &(struct node_why){})) {
		keeper_retry_later(k);
	}
	return true;
}

static bool marker_store(struct volume_keeper *k, const struct fact_volume *, const struct mirror_status *)
{
	if (replicated_incomplete_record(&k->v, &(struct node_why){}))
		keeper_retry_later(k);
	return true;
}

/* What changes while they are read is read again. Then the next step is due, which nobody else would wake the keeper for. */
static bool notes_keep(struct volume_keeper *k, const struct fact_volume *, const struct mirror_status *)
{
	k->running->are_notes_kept = true;
	if (decided_notes_keep(&k->v) == 0)
		replicated_poke(&k->v);
	else
		k->running->are_notes_kept = false;
	return true;
}

static bool notes_confirm(struct volume_keeper *k, const struct fact_volume *, const struct mirror_status *)
{
	return node_meta_is_usable(k->v.node) && mirror_notes_hurry(k->v.mirror) &&
	       ended(k, decided_notes_confirm(&k->v));
}

static bool links_review(struct volume_keeper *k, const struct fact_volume *f, const struct mirror_status *s)
{
	return suspects_hand_over(&k->v, f, s);
}

/* Until the need for a replica is stored, none is removed. */
static bool need_noted(struct volume_keeper *k, enum stored stored)
{
	if (stored == STORED_IN_VAIN)
		errands_put_off(&k->v, STORE_RETRY_NS);
	else if (stored == STORED)
		replicated_poke(&k->v);
	return stored != STORED_NO_NEED;
}

static bool loss_review(struct volume_keeper *k, const struct fact_volume *, const struct mirror_status *)
{
	return need_noted(k, needed_loss_record(&k->v));
}

static bool usage_review(struct volume_keeper *k, const struct fact_volume *f, const struct mirror_status *s)
{
	return usage_record(&k->v, f, s) != STORED_NO_NEED && ended(k, 0);
}

static void errand_main(void *volume)
{
	const struct replicated *v = volume;
	struct node *n = v->node;
	errand_run(v);
	replicated_poke(v);
	(void)replicated_release(v, 0);
	group_done(&n->keepers);
}

static bool places_review(struct volume_keeper *k, const struct fact_volume *f, const struct mirror_status *s)
{
	if (errand_choose(&k->v, f, s)) {
		replicated_hold(&k->v);
		group_add(&k->v.node->keepers, 1);
		fiber_spawn(k->v.node->options.rt, "errand", errand_main, &k->v);
	}
	(void)need_noted(k, needed_differences_record(&k->v, f, s));
	return true;
}

static step_fn *const steps[] = {
	[KEEPER_AWAIT_SET] = nothing,
	[KEEPER_HAND_OVER] = hand_over,
	[KEEPER_STOP] = stop,
	[KEEPER_END] = nothing,
	[KEEPER_RESTART] = restart,
	[KEEPER_SET_LIMITS] = limits_set,
	[KEEPER_STOP_FENCED] = fenced_stop,
	[KEEPER_AWAIT_RETRY] = nothing,
	[KEEPER_ERASE] = erase,
	[KEEPER_CREATE] = create,
	[KEEPER_ADOPT] = adopt,
	[KEEPER_AWAIT_RECORD] = nothing,
	[KEEPER_STORE_DECISIONS] = decisions_store,
	[KEEPER_SEEK_KEY] = key_seek,
	[KEEPER_AWAIT_PREVIOUS] = previous_await,
	[KEEPER_REFUSE] = refuse,
	[KEEPER_START] = start,
	[KEEPER_STORE_KEY] = key_store,
	[KEEPER_FORGET_PREVIOUS] = previous_forget,
	[KEEPER_RENAME] = name_set,
	[KEEPER_STORE_SIZE] = size_store,
	[KEEPER_STORE_MARKER] = marker_store,
	[KEEPER_KEEP_NOTES] = notes_keep,
	[KEEPER_CONFIRM_NOTES] = notes_confirm,
	[KEEPER_REVIEW_LINKS] = links_review,
	[KEEPER_REVIEW_LOSS] = loss_review,
	[KEEPER_REVIEW_USAGE] = usage_review,
	[KEEPER_REVIEW_PLACES] = places_review,
};

/* ---- the facts ---- */

static bool is_primary(const struct node *n, const struct fact_volume *f)
{
	return f && uuid_equal(&f->home_id, &n->id) && !n->meta->leaving;
}

static bool is_settled(const struct replicated *v, const struct fact_volume *f, const struct mirror_status *s)
{
	for (const struct mirror_copy_status *c = s->copies; c < s->copies + s->copy_count; c++)
		if (c->role != VIEW_MEMBER || c->session != MIRROR_OPEN ||
		    (f->wish.replicas && !fact_is_placed(f, &c->pool_id)))
			return false;
	return s->serves && !s->waits && !s->suspects && s->copy_count >= f->placed_count && !v->failures &&
	       verify_state(v) == VERIFY_NONE && node_meta_answers(v->node) && node_meta_is_usable(v->node);
}

static void engine_facts_add(const struct volume_keeper *k, const struct fact_volume *f,
			     const struct mirror_status *s, struct keeper_facts *out)
{
	const struct replicated *v = &k->v;
	const struct fact_view *view = facts_view(&v->node->meta->facts, &v->id);
	static_assert(sizeof(f->limits) == 7 * sizeof(uint64_t), "nothing between its members");
	RT_CLAIM(v->rt); /* one for the calls below */
	/* A restore has undone the fail-over that made this node the primary. The next primary must not start from the set of before. */
	out->has_later_set =
		view && !v->node->meta->leaving && !s->was_fenced && s->copy_count && view->epoch < s->epoch;
	out->was_fenced = s->was_fenced || k->running->is_deposed;
	out->has_served = s->has_served;
	out->has_other_limits = memcmp(&k->running->limits, &f->limits, sizeof(f->limits)) != 0;
	out->has_other_key = data_key_is_due(v, f);
	out->has_other_name = strcmp(v->name, f->name) != 0;
	out->has_other_size = s->serves && (s->size_bytes != f->size_bytes || f->growing_to_bytes);
	out->has_other_marker = !replicated_incomplete_is_recorded(v, f);
	out->are_notes_kept = k->running->are_notes_kept;
	out->are_notes_unconfirmed = out->are_notes_kept && decided_notes_are_unconfirmed(v);
	out->notes_numbered_ns = decided_numbered_ns(v);
	out->is_usage_pending = !uuid_is_nil(&f->full_pool_id) || usage_retry_ns(v) > out->now_ns;
	out->errand_retry_ns = errands_status(v).retry_ns;
	out->is_settled = is_settled(v, f, s);
}

/* `f` may be nullptr. */
static struct keeper_facts facts_gather(const struct volume_keeper *k, const struct fact_volume *f,
					const struct mirror_status *s)
{
	const struct replicated *v = &k->v;
	struct node *n = v->node;
	const uint64_t now_ns = rt_now_ns(n->options.rt);
	struct keeper_facts out = {
		.now_ns = now_ns,
		.retry_ns = k->retry_ns,
		.state = f ? f->state : FACT_DELETING,
		.is_primary = is_primary(n, f),
		.has_engine = v->mirror,
		.has_refusal = decided_has_refused(v),
		.previous_until_ns = k->previous_until_ns,
		.parts_next_ns =
			u64_min(start_next_ns(v), v->engine ? verify_next_ns(v, now_ns) : UINT64_MAX)};
	if (!f)
		return out;
	const bool was_primary = uuid_equal(&f->leaving_id, &n->id);
	out.is_previous = was_primary && !out.is_primary && !n->meta->leaving;
	out.has_previous = !uuid_is_nil(&f->leaving_id);
	if (v->mirror)
		engine_facts_add(k, f, s, &out);
	if (!out.is_primary || f->state != FACT_LIVE)
		return out;
	out.has_later_decisions = decided_is_ahead(v, f);
	if (v->mirror)
		return out;
	out.is_replaced = v->is_replaced;
	out.lacks_key = data_key_is_missing(n, f);
	out.is_at_limit = n->options.volumes_max && n->replicated->engine_count >= n->options.volumes_max;
	out.may_previous_let_go = out.has_previous && !was_primary && node_is_alive(n, &f->leaving_id) &&
				  !reach_is_dead(n, &f->leaving_id);
	return out;
}

/* ---- the fiber ---- */

static void serving_note(struct volume_keeper *k, const struct mirror_status *s)
{
	if (s->waits && !k->v.waits_since_wall_ns)
		k->v.waits_since_wall_ns = rt_wall_ns(k->v.node->options.rt);
	if (!s->waits)
		k->v.waits_since_wall_ns = 0;
	if (k->running->was_incomplete != mirror_is_incomplete(k->v.mirror)) {
		k->running->was_incomplete = !k->running->was_incomplete;
		node_volumes_changed(
			k->v.node); /* an engine finds its marker only once it has opened a replica */
	}
	if (!s->serves && !s->is_dormant)
		return;
	if (!k->v.was_served) {
		k->v.was_served = true;
		node_volumes_changed(k->v.node);
		node_ready_check(k->v.node);
	}
	if (k->v.failures || k->v.has_condition)
		keeper_went_well(k);
}

static void policy_follow(struct volume_keeper *k, const struct fact_volume *f)
{
	const struct mirror_policy policy = replicated_policy(k->v.node, f);
	if (policy.has_majority_rule == k->v.policy.has_majority_rule &&
	    policy.min_in_sync == k->v.policy.min_in_sync && policy.replicas == k->v.policy.replicas)
		return;
	k->v.policy = policy;
	mirror_policy_set(k->v.mirror, policy);
}

static void turn_pass(const struct replicated *next)
{
	if (next)
		replicated_poke(next);
}

/* What the engine and the parts are told at every look, whichever step follows. None of it suspends. */
static void news_pass_on(struct volume_keeper *k, const struct fact_volume *f, const struct mirror_status *s)
{
	const struct replicated *v = &k->v;
	const bool stays = is_primary(v->node, f) && f->state != FACT_DELETING;
	k->v.is_replaced = stays && k->was_fenced && !node_meta_answers(v->node);
	if (node_meta_answers(v->node))
		k->v.successor_id = (struct uuid){};
	if (stays && decided_has_refused(v))
		return;
	/* After a metastore restore, the former primary may put its set back when this one has claimed the restored set. */
	const struct fact_view *view =
		stays && s->waits ? facts_view(&v->node->meta->facts, &v->id) : nullptr;
	if (view && view->epoch > s->epoch)
		mirror_stored_epoch_seen(v->mirror, view->epoch);
	if (stays && v->mirror && f->state != FACT_ADOPTING) {
		serving_note(k, s);
		policy_follow(k, f);
		keeper_suspects_review(k, f, s);
		verify_review(v, f, s);
		replicated_record_keep(v, f);
	}
	turn_pass(start_review(v, !stays || !v->mirror || s->serves || s->was_fenced));
}

/* Returns the record, or nullptr. `s` is all zero without an engine. */
static const struct fact_volume *look(const struct replicated *v, struct mirror_status *s)
{
	*s = (struct mirror_status){};
	if (v->mirror)
		mirror_status(v->mirror, s);
	return facts_volume(&v->node->meta->facts, &v->id);
}

static enum keeper_step step_take(struct volume_keeper *k)
{
	struct mirror_status s;
	const struct fact_volume *f = look(&k->v, &s);
	news_pass_on(k, f, &s);
	const struct keeper_facts facts = facts_gather(k, f, &s);
	enum keeper_step step = keeper_plan(&facts, KEEPER_AWAIT_SET).step;
	while (!steps[step](k, f, &s))
		step = keeper_plan(&facts, step + 1).step;
	return step;
}

static void rest(struct volume_keeper *k)
{
	struct mirror_status s;
	if (!k->is_poked) {
		const struct fact_volume *f = look(&k->v, &s);
		const struct keeper_facts facts = facts_gather(k, f, &s);
		const uint64_t until_ns = keeper_plan(&facts, KEEPER_AWAIT_SET).until_ns;
		if (until_ns == UINT64_MAX)
			waitq_wait(&k->changed);
		else
			waitq_wait_until(&k->changed, until_ns);
	}
	k->is_poked = false;
}

static void keeper_free(struct volume_keeper *k)
{
	const struct replicated *v = &k->v;
	while (v->users > 0)
		waitq_wait(&k->changed);
	turn_pass(start_leave(v));
	list_del(&k->suspecting);
	list_del(&k->link);
	htab_remove(&v->node->replicated->by_id, &k->by_id);
	decided_free(v);
	free(v->admissions);
	free(v->key);
	free(v->errands);
	free(v->start);
	free(v->usage);
	free(k);
}

static void keeper_main(void *keeper)
{
	struct volume_keeper *k = keeper;
	struct node *n = k->v.node;
	const struct uuid id = k->v.id;
	for (;; rest(k)) {
		fmutex_lock(&k->lock);
		n->replicated->steps++;
		const enum keeper_step step = step_take(k);
		fmutex_unlock(&k->lock);
		if (step == KEEPER_END)
			break;
	}
	keeper_free(k);
	node_ready_check(n);
	const struct fact_volume *f = facts_volume(&n->meta->facts, &id);
	if (f) /* it may have come back while this one went */
		keeper_meet(n, f);
	reaper_kick(n);
	group_done(&n->keepers);
}

void keeper_meet(struct node *n, const struct fact_volume *f)
{
	const bool is_ours = uuid_equal(&f->home_id, &n->id) || uuid_equal(&f->leaving_id, &n->id);
	if (!is_ours || n->meta->leaving || replicated_find(n, &f->id))
		return;
	struct volume_keeper *k = mem_zalloc(sizeof(*k));
	k->v = (struct replicated){.node = n,
				   .id = f->id,
				   .admissions = admissions_new(),
				   .key = data_key_new(),
				   .decided = decided_new(),
				   .errands = errands_new(),
				   .start = start_place_new(n->replicated->start_line, &k->v),
				   .usage = usage_new()};
	memcpy(k->v.name, f->name, sizeof(k->v.name));
	keeper_callbacks_init(k);
	fmutex_init(&k->lock);
	waitq_init(&k->changed);
	list_init(&k->suspecting);
	list_add_tail(&n->replicated->list, &k->link);
	htab_insert(&n->replicated->by_id, &k->by_id, uuid_hash(&f->id));
	group_add(&n->keepers, 1);
	fiber_spawn(n->options.rt, "mirrored", keeper_main, k);
}
