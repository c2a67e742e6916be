/* bulk.c: large buffers, whose page faults and unmapping take milliseconds. See bulk.h. */
#include "rt/bulk.h"

#define INLINE_BYTES_MAX (256 * KiB)

struct copying {
	void *to;
	const void *from;
	size_t len_bytes;
};

static void copy(void *arg)
{
	const struct copying *c = arg;
	if (c->from)
		memcpy(c->to, c->from, c->len_bytes);
	else
		memset(c->to, 0, c->len_bytes);
}

void *bulk_copy(void *to, const void *from, size_t len_bytes)
{
	struct copying c = {to, from, len_bytes};
	if (len_bytes > INLINE_BYTES_MAX)
		rt_offload_bulk(copy, &c);
	else
		copy(&c);
	return to;
}

void bulk_free(void *buffer)
{
	if (buffer)
		rt_offload_bulk(free, buffer);
}
