/* api_turns.c: see route.h. */
#include "control/api/route.h"

void turn_take(unsigned *shown, unsigned count)
{
	unsigned before = *shown / API_TURN_OBJECTS;
	*shown += count;
	if (*shown / API_TURN_OBJECTS != before)
		fiber_yield();
}

struct turns {
	unsigned *shown;
	void (*fn)(void *ctx, const struct node_volume *v);
	void *ctx;
};

static void volume_pass(void *turns, const struct node_volume *v)
{
	const struct turns *t = turns;
	t->fn(t->ctx, v);
	turn_take(t->shown, 1);
}

int volumes_in_turns(struct api *api, const char *pool_ref, unsigned *shown,
		     void (*fn)(void *ctx, const struct node_volume *v), void *ctx, struct node_why *why)
{
	struct uuid *ids;
	size_t count;
	int err = node_volume_ids(api->node, pool_ref, &ids, &count, why);
	if (err)
		return err;
	node_volumes_walk(api->node, ids, count, volume_pass, &(struct turns){shown, fn, ctx});
	free(ids);
	return 0;
}
