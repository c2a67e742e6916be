/* api_turns.c: see route.h. */
#include "control/api/route.h"

void turn_take(struct api *api, unsigned *shown, unsigned count)
{
	(void)api;
	unsigned before = *shown / API_TURN_OBJECTS;
	*shown += count;
	if (*shown / API_TURN_OBJECTS != before)
		fiber_yield();
}

int volumes_in_turns(struct api *api, const char *pool_ref, unsigned *shown,
		     void (*fn)(void *ctx, const struct node_volume *v), void *ctx, struct node_why *why)
{
	struct uuid *ids;
	size_t count;
	struct node_why gone;
	char text[UUID_TEXT_LEN + 1];
	int err = node_volume_ids(api->node, pool_ref, &ids, &count, why);
	if (err)
		return err;
	struct node_volume *v = mem_zalloc(sizeof(*v));
	for (size_t i = 0; i < count; i++) {
		if (node_volume_get(api->node, uuid_format(&ids[i], text), v, &gone) == 0)
			fn(ctx, v);
		turn_take(api, shown, 1);
	}
	free(v);
	free(ids);
	return 0;
}
