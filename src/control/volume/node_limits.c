/*
 * node_limits.c: how much a volume may be asked for a second (limits.h). What is kept is the truth, and the engines' room does as it says: of a
 * pool's volume a note, read when its pool was opened; of a mirrored one its record, which its keeper follows (node_mirror.c).
 */
#include "control/volume/volume.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "control/record/limits.h"

static int limits_check(const struct engine_limits *l, struct node_why *why)
{
	for (unsigned i = 0; i < LIMIT_MEMBERS; i++) {
		const struct limit_member *m = &limit_members[i];
		uint64_t value = limit_get(l, m);
		if (value && (value < m->least || value > m->most))
			return why_set(why, OXE_INVAL, "\"%s\" is 0 for no limit, or %llu to %llu", m->name,
				       (unsigned long long)m->least, (unsigned long long)m->most);
	}
	return 0;
}

static int note_write(struct node *n, const struct node_volume *v, const struct engine_limits *limits,
		      struct node_why *why)
{
	struct node_pool *p = pool_by_id(n, &v->pool_id);
	char *note = engine_limits_any(limits) ? limits_note_encode(limits) : NULL;
	int err = pool_enter(p, why);
	fmutex_lock(&n->pools->notes_lock); /* note and engine change in one order */
	if (!err) {
		err = pool_note_set(p->pool, &v->info.id, POOL_NOTE_LIMITS, note,
				    note ? (uint32_t)strlen(note) : 0);
		why_failed(why, err, "cannot note the limits of \"%s\"", v->info.name);
		if (!err)
			err = why_failed(why, engines_limit_set(n->options.engines, &v->info.id, limits),
					 "cannot limit \"%s\"", v->info.name);
		pool_leave(p, err);
	}
	fmutex_unlock(&n->pools->notes_lock);
	free(note);
	return err;
}

static int edit_limits(struct fact_volume *f, const void *arg, struct node_why *why)
{
	(void)why;
	f->limits = *(const struct engine_limits *)arg;
	return 0;
}

int node_volume_limit(struct node *n, const char *ref, const struct engine_limits *limits,
		      struct node_volume *out, struct node_why *why)
{
	int err = limits_check(limits, why);
	if (!err)
		err = node_volume_get(n, ref, out, why);
	if (err)
		return err;
	struct uuid id = out->info.id;
	err = out->is_mirrored ? mirrored_record_edit(n, &id, edit_limits, limits, why)
			       : note_write(n, out, limits, why);
	if (err)
		return err;
	out->limits = *limits;
	LOG_INFO("volume.limited", "the limits of a volume were set", F_UUID("volume", &id),
		 F_STR("volume_name", out->info.name), F_U64("iops", limits->iops[ENGINE_BOTH]),
		 F_U64("bytes_per_s", limits->bytes_per_s[ENGINE_BOTH]));
	return 0;
}
