/*
 * cluster_views.c: the store of views, as an engine meets it: late, absent for a while, and sometimes without saying what it did.
 *
 * A swap whose outcome the caller is not told may be done at once, never, or later, when the caller has long asked again.
 */
#include "sim/cluster/cluster_private.h"

struct views {
	struct view_store store;
	struct cluster_node *node;
};

static struct views *views_of(struct view_store *s)
{
	return container_of(s, struct views, store);
}

static bool is_absent(struct views *v)
{
	struct cluster *cl = v->node->cluster;
	uint32_t one_in = cl->faults.views_absent_one_in;
	return views_are_away(the_run, v->node) || (one_in && prng_one_in(cl->rng, one_in));
}

static void way(struct cluster *cl)
{
	fiber_sleep(cl->faults.views_min_ns +
		    prng_below(cl->rng, cl->faults.views_max_ns - cl->faults.views_min_ns + 1));
}

static struct cluster_volume *volume_find_by_id(const struct uuid *id)
{
	volumes_for_each (v, the_run)
		if (uuid_equal(&v->id, id))
			return v;
	return NULL;
}

static int views_get(struct view_store *s, const struct uuid *volume_id, struct view *out, uint64_t *revision)
{
	struct cluster *cl = views_of(s)->node->cluster;
	way(cl);
	if (is_absent(views_of(s)))
		return OXE_NOTREADY;
	const struct cluster_volume *volume = volume_find_by_id(volume_id);
	if (!volume)
		return OXE_NOENT;
	*out = volume->view;
	*revision = volume->revision;
	way(cl);
	return 0;
}

/* Through its bytes and back. */
static bool bytes_tell(const struct view *v)
{
	uint8_t *bytes = mem_zalloc(2 * VIEW_BYTES_MAX);
	struct view *again = mem_zalloc(sizeof(*again));
	size_t len_bytes = view_encode(v, bytes);
	bool same = view_decode(bytes, len_bytes, again) == 0 &&
		    view_encode(again, bytes + VIEW_BYTES_MAX) == len_bytes &&
		    memcmp(bytes, bytes + VIEW_BYTES_MAX, len_bytes) == 0;
	free(bytes);
	free(again);
	return same;
}

static int swap_now(struct cluster *cl, const struct view *v, uint64_t revision)
{
	struct cluster_volume *volume = volume_find_by_id(&v->volume_id);
	if (volume->revision != revision)
		return OXE_DIFFERS;
	if (v->epoch < volume->view.epoch)
		cluster_fail(cl, "a swap would take the epoch from %llu back to %llu",
			     (unsigned long long)volume->view.epoch, (unsigned long long)v->epoch);
	if (!bytes_tell(v))
		cluster_fail(cl, "a view is not what its bytes say");
	struct view *next = mem_alloc(sizeof(*next));
	*next = *v;
	quorum_swap_check(the_run, volume, next);
	free(next);
	volume->view = *v;
	volume->revision++;
	volume->swaps++;
	hosts_follow_view(volume);
	history_follow_view(the_run, volume);
	/* What follows a change of the view, the seals above all, takes milliseconds. */
	if (the_run->ambushes && !the_run->faults_are_over && chance(the_run, 8 + volume->swaps / 2) == 0)
		ambush_set(the_run, &cl->nodes[chance(the_run, CLUSTER_NODES)],
			   cl->faults.views_max_ns + 6 * the_run->call_max_ns);
	sim_trace(cl->sim, "view", v->epoch, view_count(v, VIEW_MEMBER), view_count(v, VIEW_JOINING));
	return 0;
}

struct late_swap {
	struct cluster *cluster;
	struct view view;
	uint64_t revision;
};

static void swap_late(void *arg)
{
	struct late_swap *l = arg;
	if (!the_run->is_done)
		(void)swap_now(l->cluster, &l->view, l->revision);
	free(l);
}

static int swap_unknown(struct cluster *cl, const struct view *v, uint64_t revision)
{
	struct late_swap *l;
	switch (prng_below(cl->rng, 3)) {
	case 0:
		break;
	case 1:
		(void)swap_now(cl, v, revision);
		break;
	case 2:
		l = mem_zalloc(sizeof(*l));
		*l = (struct late_swap){.cluster = cl, .view = *v, .revision = revision};
		sim_at(cl->sim, sim_now_ns(cl->sim) + prng_below(cl->rng, 3 * NS_PER_S), swap_late, l);
		break;
	}
	way(cl);
	return OXE_INDOUBT;
}

static int views_swap(struct view_store *s, const struct view *v, uint64_t revision, uint64_t *new_revision)
{
	struct cluster *cl = views_of(s)->node->cluster;
	uint32_t unknown_one_in = cl->faults.views_unknown_one_in;
	way(cl);
	if (is_absent(views_of(s)))
		return OXE_NOTREADY;
	if (unknown_one_in && prng_one_in(cl->rng, unknown_one_in))
		return swap_unknown(cl, v, revision);
	int err = swap_now(cl, v, revision);
	*new_revision = volume_find_by_id(&v->volume_id)->revision;
	way(cl);
	return err;
}

struct view_store *views_new(struct cluster_node *node)
{
	struct views *v = mem_zalloc(sizeof(*v));
	*v = (struct views){.store = {.get = views_get, .swap = views_swap}, .node = node};
	return &v->store;
}
