/*
 * engine_adopt.c: a pool's volume becomes the only copy of a mirror, under its clients.
 *
 *     before    client -> engine -> handle of the store ----------------> volume "db"
 *     after     client -> engine -> mirror -> its copy in that pool ----> the same volume, with a copy's name
 *
 * Both ways end in the same blocks, so nobody has to be held: calls that took the first end by themselves while the next take the second. That is
 * so for as long as the mirror has no other copy, and the caller gives it none before this is done.
 */
#include "data/export/engine_internal.h"

/* All in one breath. */
static void clients_lead_over(struct engines *set, const struct pool *pool, struct engine_mirror *m)
{
	RT_CLAIM(pool_reactor(pool));
	struct engine *e;
	list_for_each (e, &set->open, link) {
		if (e->target.pool != pool)
			continue;
		e->info = *engine_info(e);
		engine_target_adopt(&e->target, pool, m);
		if (e->target.mirror == m) /* another volume may be under an instant restore */
			e->ops = engine_ops_of(e);
	}
	engine_records_adopt(set, pool, m);
	engine_limits_adopt(set, pool, m);
}

/* Several clients may share it. Waits for their calls. */
static void handle_close(struct engines *set, struct vol *vol)
{
	struct engine *e;
	list_for_each (e, &set->open, link)
		if (e->vol == vol) {
			RT_CLAIM(e->rt);
			e->vol = NULL;
		}
	vol_close(vol);
}

static int adopt_locked(struct engines *set, const struct engine_mirror_options *o, struct pool *pool,
			const char *copy_name)
{
	const struct uuid *volume_id = mirror_volume_id(o->mirror);
	struct engine *e;
	assert(mirror_reactor(o->mirror) == pool_reactor(pool));
	int err = volume_rename_any(pool, volume_id, copy_name);
	if (!err)
		err = engines_add_mirror(set, o);
	if (err)
		return err;
	clients_lead_over(set, pool, engine_mirror_find(set, volume_id));
	list_for_each (e, &set->open, link)
		if (e->target.mirror && e->vol)
			handle_close(set, e->vol);
	return 0;
}

/* With the mutex nobody comes or goes meanwhile; and nobody finds the volume gone, and takes that for a list of hosts that lets in anybody. */
int engines_adopt(struct engines *set, const struct engine_mirror_options *o, struct pool *pool,
		  const char *copy_name)
{
	fmutex_lock(&set->opening);
	set->is_adopting = true;
	int err = adopt_locked(set, o, pool, copy_name);
	set->is_adopting = false;
	fmutex_unlock(&set->opening);
	return err;
}
