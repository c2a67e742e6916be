/*
 * mirrored_wish.c: what people want of a volume's copies (wish.h) is put on record. The manager of whoever leads makes it so (control/manager);
 * nothing is done here, but that a volume of one pool becomes a mirrored one first.
 */
#include "control/volume/mirrored/mirrored.h"

#include "base/log.h"
#include "control/context/node_impl.h"

int node_wish_check(const struct volume_wish *w, struct node_why *why)
{
	if (w->replicas > VOLUME_REPLICAS_MAX)
		return why_set(why, OXE_INVAL, "a volume can have at most %u replicas", VOLUME_REPLICAS_MAX);
	return node_tags_check(w->tags, why);
}

struct wish_edit {
	struct node *n;
	const struct volume_wish *wish;
	struct volume_wish was; /* from which the caller made it */
};

/* Where its copies are now is where they are placed, once somebody else sees to them. */
static int edit_wish(struct fact_volume *f, const void *arg, struct node_why *why)
{
	const struct wish_edit *e = arg;
	const struct fact_view *view = facts_view(&e->n->meta->facts, &f->id);
	bool was_by_hand = !f->wish.replicas;
	if (f->wish.replicas != e->was.replicas || f->wish.spread != e->was.spread ||
	    f->wish.locality != e->was.locality || strcmp(f->wish.tags, e->was.tags) != 0) {
		why_set(why, OXE_NOTREADY, "the placement policy of %s has just been changed", f->name);
		why->is_conflict = true;
		return OXE_NOTREADY;
	}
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
	const struct fact_volume *f = mirrored_by_ref(n, ref);
	*out = f ? f->wish : (struct volume_wish){0};
	return f ? 0 : find_volume(n, ref, &in_pool, why);
}

int node_volume_wish_set(struct node *n, const char *ref, const struct volume_wish *wish,
			 struct node_volume *out, struct node_why *why)
{
	const struct fact_volume *f = mirrored_by_ref(n, ref);
	const struct wish_edit edit = {n, wish, f ? f->wish : *wish};
	if (!f && !wish->replicas)
		return mirrored_missing(n, ref, why);
	struct uuid id = f ? f->id : (struct uuid){0};
	int err = node_wish_check(wish, why);
	if (!err) /* also if it seems to be so already: what is known here may be a moment old */
		err = f ? mirrored_record_edit(n, &id, edit_wish, &edit, why)
			: mirrored_adopt(n, ref, wish, &id, why);
	if (!err)
		LOG_INFO("volume.wish", "placement policy changed", F_UUID("volume", &id),
			 F_U64("replicas", wish->replicas), F_STR("spread", wish_spread_name(wish->spread)),
			 F_STR("locality", wish_locality_name(wish->locality)), F_STR("tags", wish->tags));
	return err ? err : mirrored_get(n, &id, out, why);
}
