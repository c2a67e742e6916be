/* replica_double.c: see replica_double.h. */
#include "doubles/replica_double.h"

#include "base/crc32c.h"

struct double_replica {
	struct replica base;
	int (*next)(void *ctx);
	void *ctx;
};

static unsigned count;
static volatile uint32_t looked; /* at every byte that is given: a sanitizer sees what may not be */

static void look(const void *data, size_t len_bytes)
{
	looked += crc32c(0, data, len_bytes);
}

static void look_at_name(const char *name)
{
	look(name, strlen(name));
	assert(strlen(name) <= POOL_NAME_MAX);
}

static void answer_fill(const struct replica_call *call)
{
	struct replica_layer *layers = call->out;
	struct vol_extent *extents = call->out;
	switch (call->verb) {
	case VERB_OPEN:
		*(struct replica_state *)call->out = (struct replica_state){
			.epoch_before = call->number, .exists = true, .size_bytes = MiB, .lba_bytes = 512};
		break;
	case VERB_LAYERS:
		memset(layers, 'x', call_data_bytes(call));
		for (size_t i = 0; i < call->max; i++)
			layers[i].name[POOL_NAME_MAX] = 0;
		break;
	case VERB_LAYER_EXTENTS:
	case VERB_LAYER_CHANGES:
		for (size_t i = 0; i < call->max; i++)
			extents[i] =
				(struct vol_extent){call->offset_bytes + i, call->len_bytes, VOL_EXTENT_ZERO};
		break;
	default:
		memset(call->out, (int)call->offset_bytes, call_data_bytes(call));
	}
}

static int double_call(struct replica *r, const struct replica_call *call)
{
	struct double_replica *d = container_of(r, struct double_replica, base);
	if (call->verb == VERB_ZERO || call->verb == VERB_TRIM)
		assert(call->offset_bytes <= VOLUME_SIZE_MAX && call->len_bytes <= VOLUME_SIZE_MAX);
	if (call->verb == VERB_CREATE || call->verb == VERB_CLONE)
		look_at_name(((const struct volume_spec *)call->in)->name);
	else if (call->in)
		look(call->in, call_data_bytes(call));
	if (call->id)
		look(call->id, sizeof(*call->id));
	if (call->other_id)
		look(call->other_id, sizeof(*call->other_id));
	if (call->name)
		look_at_name(call->name);
	if (call->out)
		answer_fill(call);
	if (call->count)
		*call->count = call->max;
	if (call->filled_count)
		*call->filled_count = call->max;
	return d->next(d->ctx);
}

static void double_close(struct replica *r)
{
	count--;
	free(container_of(r, struct double_replica, base));
}

static const struct replica_ops double_ops = {.call = double_call, .close = double_close};

struct replica *replica_double_new(int (*next)(void *ctx), void *ctx)
{
	struct double_replica *d = mem_zalloc(sizeof(*d));
	d->base.ops = &double_ops;
	d->next = next;
	d->ctx = ctx;
	count++;
	return &d->base;
}

unsigned replica_double_count(void)
{
	return count;
}
