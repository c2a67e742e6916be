/* oxbowd_zones.c: reads a time zone's file for schedules, away from the reactor. */
#include "oxbowd.h"

#include "host/host_zone.h"

struct zone_read {
	char *name;
	void *data;
	size_t len_bytes;
	int err;
};

static void zone_read_run(void *arg)
{
	struct zone_read *z = arg;
	z->err = host_zone_read(z->name, &z->data, &z->len_bytes);
}

int zone_file_read(char *name, void **data, size_t *len_bytes)
{
	struct zone_read z = {.name = name};
	rt_offload(zone_read_run, &z);
	*data = z.data;
	*len_bytes = z.len_bytes;
	return z.err;
}
