/* replica_shutdown.c: see replica_shutdown.h. */
#include "data/replica/replica_shutdown.h"

#include "base/array.h"
#include "data/replica/replica_note.h"

#define WORKERS_MAX 32u /* their flushes are shared */

struct shutdown {
	struct pool *pool;
	const struct uuid *boot_id;
	struct uuid *volume_ids;
	size_t count, capacity, next;
	struct rt_group workers;
	int err;
};

static bool volume_collect(void *ctx, const struct volume_info *v)
{
	struct shutdown *s = ctx;
	ARRAY_MAKE_SPACE(s->volume_ids, s->count, s->capacity);
	s->volume_ids[s->count++] = v->id;
	return true;
}

/* Would a power loss count for anything? */
static bool is_at_rest(struct vol *vol, const struct replica_note *note)
{
	struct recent_list list;
	bool caches = false;
	const int err = vol_recent_read(vol, NULL, &list) ?: vol_recent_add(vol, 0, 0, 0, &caches);
	free(list.entries);
	/* A list always has its floor. */
	return regions_empty(&note->intents) && (err == OXE_NOENT || (!err && !caches && list.count == 1));
}

static int note_mark(struct vol *vol, const struct uuid *boot_id)
{
	uint8_t data[POOL_NOTE_BYTES_MAX];
	struct replica_note note;
	uint32_t len_bytes;
	int err = vol_note_get(vol, POOL_NOTE_REPLICA, data, &len_bytes);
	if (!err)
		err = replica_note_decode(data, len_bytes, &note);
	/* Under another boot id it has not been opened since a power loss, which must still be noticed. */
	if (err || is_at_rest(vol, &note) || !uuid_equal(&note.boot_id, boot_id))
		return err;
	err = vol_flush(vol) ?: vol_settle(vol);
	if (err)
		return err;
	note.boot_id = replica_boot_clean;
	len_bytes = replica_note_encode(&note, data);
	return vol_note_set(vol, POOL_NOTE_REPLICA, data, len_bytes);
}

static void worker_main(void *arg)
{
	struct shutdown *s = arg;
	while (s->next < s->count) {
		struct vol *vol;
		int err = vol_open(s->pool, &s->volume_ids[s->next++], &vol);
		if (!err) {
			err = note_mark(vol, s->boot_id);
			vol_close(vol);
		}
		if (err != OXE_NOENT && !s->err) /* deleted meanwhile, or not a replica */
			s->err = err;
	}
	group_done(&s->workers);
}

int replica_shutdown(struct pool *pool, const struct uuid *boot_id)
{
	RT_VISIT(pool_reactor(pool));
	struct shutdown s = {.pool = pool, .boot_id = boot_id};
	volume_walk_any(pool, volume_collect, &s);
	uint32_t workers = (uint32_t)u64_min(s.count, WORKERS_MAX);
	group_init(&s.workers);
	group_add(&s.workers, workers);
	for (uint32_t i = 0; i < workers; i++)
		fiber_spawn(rt_current(), "replica-shutdown", worker_main, &s);
	group_wait(&s.workers);
	free(s.volume_ids);
	return s.err;
}
