/* resources.c: see resources.h. */
#include "control/api/resources.h"

#include "control/api/route.h"
#include "control/restore/restore.h"
#include "control/restore/restore_memory.h"

void api_resources_set(struct api *api, size_t (*fill)(struct node *n, struct api_resource *out))
{
	api->resources_fill = fill;
}

size_t api_resources(const struct api *api, struct api_resource out[API_RESOURCES_MAX])
{
	if (!api->resources_fill)
		return 0;
	size_t count = api->resources_fill(api->node, out);
	const struct restore_memory *m = restores_memory(api->restores);
	out[count++] = (struct api_resource){"restore_read_bytes", m->call_bytes, m->calls_max_bytes,
					     m->calls_delayed, false};
	out[count++] = (struct api_resource){"restore_cache_bytes", m->cached_bytes, m->caches_max_bytes,
					     m->caches_emptied, false};
	return count;
}

const char *api_limit_reached(const struct api *api)
{
	struct api_resource all[API_RESOURCES_MAX];
	size_t count = api_resources(api, all);
	for (size_t i = 0; i < count; i++)
		if (all[i].is_refusing)
			return all[i].name;
	return "";
}

struct js *api_delays(const struct api *api, const struct uuid *volume_id)
{
	char name[NODE_NAME_SIZE];
	struct node_delay delays[NODE_DELAYS_MAX];
	size_t count = node_delays(api->node, volume_id, delays);
	struct js *list = js_array();
	for (size_t i = 0; i < count; i++) {
		struct js *o = js_object();
		js_set_text(o, "node", node_call(api->node, node_id(api->node), name));
		js_set_text(o, "limit", delays[i].limit);
		js_set_time(o, "since", delays[i].since_wall_ns);
		js_push(list, o);
	}
	return list;
}
