/*
 * mirror_read_ahead.c: a rebuild reads the next window of a sealed layer while it deals with this one.
 *
 * With one read at a time, the source's disk would idle during each round trip, and a share of the time (pacer.h) would be a smaller share of its
 * speed. Only runs of whole windows are read ahead, so each run wastes one window at most.
 */
#include "data/mirror/mirror_fill.h"

struct read_ahead {
	struct copy *from; /* held */
	struct uuid layer_id;
	uint64_t session, offset_bytes;
	uint8_t *data; /* a window of m->buffers */
	int err;
	struct rt_group done;
};

static void ahead_run(void *arg)
{
	struct read_ahead *a = arg;
	struct replica *from = a->from->replica;
	a->err = replica_run(from, call_layer_read(&a->layer_id, a->data, a->offset_bytes, WINDOW_BYTES));
	group_done(&a->done);
}

/* NULL: not now. */
static struct read_ahead *ahead_start(struct filling *f, uint64_t offset_bytes)
{
	if (offset_bytes + WINDOW_BYTES > f->next->size_bytes ||
	    !pacer_allows_full_speed(mirror_rebuild_work(f->m)))
		return NULL;
	uint8_t *data = rt_buf_try(f->m->buffers, WINDOW_BYTES);
	if (!data)
		return NULL;
	struct read_ahead *a = mem_alloc(sizeof(*a));
	*a = (struct read_ahead){.from = mirror_copy_hold(f->from),
				 .layer_id = f->next->id,
				 .session = f->from_session,
				 .offset_bytes = offset_bytes,
				 .data = data};
	group_init(&a->done);
	group_add(&a->done, 1);
	fiber_begin("mirror-fill-read", ahead_run, a);
	return a;
}

void fill_read_ahead_end(struct filling *f)
{
	struct read_ahead *a = f->ahead;
	if (!a)
		return;
	group_wait(&a->done);
	mirror_copy_release(a->from);
	rt_buf_put(f->m->buffers, a->data, WINDOW_BYTES);
	free(a);
	f->ahead = NULL;
}

int fill_read_sealed(struct filling *f, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct read_ahead *a = f->ahead;
	assert(fill_source_id(f, f->next) && (!a || uuid_equal(&a->layer_id, &f->next->id)));
	const bool is_whole = len_bytes == WINDOW_BYTES;
	const bool is_in_run = is_whole && offset_bytes && offset_bytes == f->run_end_bytes;
	f->run_end_bytes = is_whole ? offset_bytes + len_bytes : 0;
	struct read_ahead *next = is_in_run ? ahead_start(f, f->run_end_bytes) : NULL;
	int err;
	if (a && is_whole && a->offset_bytes == offset_bytes && a->from == f->from &&
	    a->session == f->from_session) {
		group_wait(&a->done);
		err = a->err;
		if (!err)
			memcpy(f->data, a->data, len_bytes);
	} else {
		struct replica *from = f->from->replica;
		err = replica_run(from, call_layer_read(&f->next->id, f->data, offset_bytes, len_bytes));
	}
	fill_read_ahead_end(f);
	f->ahead = next;
	return fill_read_said(f, f->next, offset_bytes, len_bytes, err);
}
