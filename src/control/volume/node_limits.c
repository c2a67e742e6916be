/*
 * node_limits.c: how much a volume may be asked for a second (limits.h). What is kept is the truth, and the engines' room does as it says: of a
 * pool's volume a note, read when its pool was opened; of a mirrored one its record, which its keeper follows (replicated/keeper).
 */
#include "control/volume/volume.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "control/record/limits.h"

int node_limits_check(const struct engine_limits *l, struct node_why *why)
{
	for (unsigned i = 0; i < LIMIT_MEMBERS; i++) {
		const struct limit_member *m = &limit_members[i];
		uint64_t value = limit_get(l, m);
		if (value && (value < m->least || value > m->most))
			return why_set(why, OXE_INVAL, "\"%s\" must be 0 (no limit) or between %llu and %llu",
				       m->name, (unsigned long long)m->least, (unsigned long long)m->most);
	}
	return 0;
}

int node_volume_limit(struct node *n, const char *ref, const struct engine_limits *limits,
		      struct node_volume *out, struct node_why *why)
{
	struct volume_ref v;
	int err = node_limits_check(limits, why);
	if (!err)
		err = volume_resolve(n, ref, &v, why);
	if (!err)
		err = v.ops->get(&v, out, why);
	if (!err)
		err = v.ops->limit(&v, limits, why);
	if (err)
		return err;
	out->limits = *limits;
	LOG_INFO("volume.limited", "I/O limits changed", F_UUID("volume", &v.id),
		 F_STR("volume_name", out->info.name), F_U64("iops", limits->iops[ENGINE_BOTH]),
		 F_U64("bytes_per_s", limits->bytes_per_s[ENGINE_BOTH]));
	return 0;
}
