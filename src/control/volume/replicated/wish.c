/* wish.c: stores what people want of a volume's replicas (wish.h). The manager makes it so. A local volume is converted first. */
#include "control/volume/replicated/replicated.h"

#include "base/log.h"
#include "control/context/node_impl.h"

int node_wish_check(const struct volume_wish *w, struct node_why *why)
{
	if (w->replicas > VOLUME_REPLICAS_MAX)
		return why_set(why, OXE_INVAL, "a volume can have at most %u replicas", VOLUME_REPLICAS_MAX);
	return node_tags_check(w->tags, why);
}

int node_quorum_check(const struct volume_wish *was, const struct volume_wish *wish, uint32_t replicas,
		      struct node_why *why)
{
	const bool adds_majority = wish->quorum == QUORUM_MAJORITY && was->quorum != QUORUM_MAJORITY;
	if (wish->min_in_sync > u64_max(replicas, 1)) {
		why_set(why, OXE_INVAL, "a minimum of %u in-sync replicas is more than the replica count, %u",
			wish->min_in_sync, replicas);
		why_hint(why, "lower --min-in-sync, or raise --replicas");
		return OXE_INVAL;
	}
	if (adds_majority && replicas < 3)
		return why_set(why, OXE_INVAL,
			       "the majority rule needs at least 3 replicas, and the replica count is %u",
			       replicas);
	return 0;
}

void node_minimum_follow(const struct node *n, const struct uuid *volume_id, struct volume_wish *wish)
{
	const struct fact_view *view = facts_view(&n->meta->facts, volume_id);
	uint32_t in_sync = 0;
	for (uint32_t i = 0; view && i < view->count; i++) {
		const struct fact_pool *pool = facts_pool(&n->meta->facts, &view->pools[i]);
		in_sync += view->roles[i] == VIEW_MEMBER && pool && pool_is_served(n, pool);
	}
	wish_minimum_follow(wish, view ? view->count : 1, in_sync);
}

struct wish_edit {
	struct node *n;
	const struct volume_wish *wish;
	struct volume_wish was; /* from which the caller made it */
};

/* Where its replicas are now is where they are placed, once somebody else sees to them. */
static int edit_wish(struct fact_volume *f, const void *arg, struct node_why *why)
{
	const struct wish_edit *e = arg;
	const struct fact_view *view = facts_view(&e->n->meta->facts, &f->id);
	bool was_by_hand = !f->wish.replicas;
	if (f->wish.replicas != e->was.replicas || f->wish.spread != e->was.spread ||
	    f->wish.locality != e->was.locality || strcmp(f->wish.tags, e->was.tags) != 0 ||
	    f->wish.min_in_sync != e->was.min_in_sync || f->wish.quorum != e->was.quorum ||
	    f->wish.automatic_from != e->was.automatic_from ||
	    f->wish.has_chosen_minimum != e->was.has_chosen_minimum) {
		why_set(why, OXE_NOTREADY, "the placement policy of %s has just been changed", f->name);
		why->is_conflict = true;
		return OXE_NOTREADY;
	}
	int err = node_quorum_check(&f->wish, e->wish,
				    (uint32_t)u64_or(e->wish->replicas, view ? view->count : 0), why);
	if (err)
		return err;
	f->wish = *e->wish;
	if (!f->wish.replicas)
		f->placed_count = 0;
	for (uint32_t i = 0; was_by_hand && f->wish.replicas && view && i < view->count; i++)
		f->placed[f->placed_count++] = view->pools[i];
	return f->placed_count || !f->wish.replicas
		       ? 0
		       : why_set(why, OXE_NOTREADY, "the locations of its replicas are not known yet");
}

int node_volume_wish(struct node *n, const char *ref, struct volume_wish *out, struct node_why *why)
{
	struct found in_pool;
	const struct fact_volume *f = replicated_by_ref(n, ref);
	*out = f ? f->wish : (struct volume_wish){0};
	return f ? 0 : find_volume(n, ref, &in_pool, why);
}

int node_volume_wish_set(struct node *n, const char *ref, const struct volume_wish *wish,
			 struct node_volume *out, struct node_why *why)
{
	const struct fact_volume *f = replicated_by_ref(n, ref);
	const struct wish_edit edit = {n, wish, f ? f->wish : *wish};
	if (!f && !wish->replicas)
		return replicated_missing(n, ref, why);
	struct uuid id = f ? f->id : (struct uuid){0};
	int err = node_wish_check(wish, why);
	if (!err && !f)
		err = node_quorum_check(&(struct volume_wish){0}, wish, wish->replicas, why);
	if (!err) /* also if it seems to be so already: what is known here may be a moment old */
		err = f ? replicated_record_edit(n, &id, edit_wish, &edit, why)
			: replicated_adopt(n, ref, wish, &id, why);
	if (!err)
		LOG_INFO("volume.policy_changed", "placement policy changed", F_UUID("volume", &id),
			 F_U64("replicas", wish->replicas), F_STR("spread", wish_spread_name(wish->spread)),
			 F_STR("locality", wish_locality_name(wish->locality)), F_STR("tags", wish->tags),
			 F_U64("min_in_sync", u64_max(wish->min_in_sync, 1)),
			 F_STR("quorum", wish_quorum_name(wish->quorum)));
	return err ? err : replicated_get(n, &id, out, why);
}
