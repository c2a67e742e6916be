/* pool_limits.c: puts the I/O limits of local volumes in force after their pool was opened. */
#include "control/pool/pools.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "control/record/limits.h"

static bool id_add(void *ctx, const struct volume_info *v)
{
	id_push(ctx, &v->id);
	return true;
}

int pool_volume_limits_load(struct node_pool *p, const struct uuid *id)
{
	uint8_t note[POOL_NOTE_BYTES_MAX];
	uint32_t len_bytes;
	struct engine_limits limits;
	int err = pool_note_get(p->pool, id, POOL_NOTE_LIMITS, note, &len_bytes);
	if (!err)
		err = limits_note_decode(note, len_bytes, &limits);
	if (!err)
		err = engines_limit_set(p->node->options.engines, id, &limits);
	if (err && err != OXE_NOENT && err != OXE_FAILED)
		LOG_WARN("volume.limits_unreadable",
			 "cannot read the volume's I/O limits: it is unlimited until they are set again",
			 F_UUID("volume", id), F_ERR(err));
	return err;
}

void pool_limits_load(struct node_pool *p)
{
	struct node_why why;
	struct id_list found = {0};
	if (pool_enter(p, &why) == 0) {
		volume_walk(p->pool, id_add, &found);
		for (size_t i = 0; i < found.count; i++) {
			if (pool_volume_limits_load(p, &found.ids[i]) == OXE_FAILED)
				break;
		}
		(void)pool_leave(p, 0);
	}
	free(found.ids);
	p->has_limits = true; /* else it is being closed, and they are read when it is opened again */
}
