/*
 * nodes_viewer.c: consoles and monitoring, which ask any node anything at any moment. Most routes suspend, so what they have looked at can
 * change or go before they answer. Only a crash or an internal error fails the seed; whether an answer is true is for nodes_candour.c.
 */
#include "control/api/route.h"
#include "sim/nodes/nodes_private.h"

#define VIEW_PAUSE_NS (200 * NS_PER_MS) /* at most */
#define VIEW_LIMIT_NS (2 * NS_PER_S)	/* the node goes on with a request that is given up */

/* The parameter whose name begins `name` becomes an object that exists, or did. */
static void parameter_add(struct text *target, const char *name)
{
	char id[UUID_TEXT_LEN + 1];
	const struct volume *v = &run.volumes[world_chance(run.volume_count)];
	if (strncmp(name, "volume", strlen("volume")) == 0)
		text_add(target, v->name);
	else if (strncmp(name, "snapshot", strlen("snapshot")) == 0)
		text_add(target, uuid_format(&v->snapshot_id, id));
	else
		text_add(target, w.machines[world_chance(w.machine_count)].name);
}

void viewer_main(void *arg)
{
	(void)arg;
	for (;; fiber_sleep(world_chance(VIEW_PAUSE_NS))) {
		struct machine *m = &w.machines[world_chance(w.machine_count)];
		const struct route *route;
		do
			route = &api_routes[world_chance(api_route_count)];
		while (strcmp(route->method, "GET") != 0);
		/* A support bundle costs as much as a hundred other answers. */
		if (!m->rt || (strcmp(route->path, "/v1/support") == 0 && world_chance(16)))
			continue;

		struct text target = {0};
		for (const char *at = route->path; *at; at++) {
			if (*at == '{') {
				parameter_add(&target, at + 1);
				at = strchr(at, '}');
			} else {
				text_add_bytes(&target, at, 1);
			}
		}
		for (const struct field *f = route->query; f->name; f++)
			if (strcmp(f->name, "all") == 0 && world_chance(2))
				text_add(&target, "?all=true");

		char *reply;
		struct world_call *call = world_call_begin(m, "GET", text_get(&target), NULL);
		if (world_call_end(call, now_ns() + VIEW_LIMIT_NS, &reply) == 500)
			nodes_fail("GET %s on %s: %s", text_get(&target), m->name, reply);
		free(reply);
		text_free(&target);
	}
}
