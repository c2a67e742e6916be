/*
 * rebuild.h: can a volume's records be made anew from what its copies keep (data/engine/keepsake.h)? Pure: no I/O, no clock.
 *
 *     the newest keepsake of the volume             verdict
 *     names members, and all of them were found     CAN       those are its members; of the others nothing is believed
 *     names a member that was not found             MISSING   that one may have what none of these has
 *     names an offline replica that was not found   MISSING   a person may have salvaged that one, which the others would not know (V25)
 *     there is none that is understood              UNKNOWN
 *
 * Why that is no guess: every member of a view keeps it before anything is acknowledged under it, and of each change a member is left that has
 * everything. So had there been a newer view under which anything was acknowledged, one of these members would know it. Only a salvage leaves no
 * member, and it needs a replica that the keepsake names.
 */
#ifndef OXBOW_CONTROL_NODE_REBUILD_H
#define OXBOW_CONTROL_NODE_REBUILD_H

#include "data/replication/record/keepsake.h"

/* A copy that was found. */
struct rebuild_claim {
	struct uuid pool_id, volume_id;
	const struct keepsake *keepsake; /* NULL: it has none, or it is not understood */
};

enum rebuild_verdict { REBUILD_CAN, REBUILD_MISSING, REBUILD_UNKNOWN };

struct rebuild_plan {
	enum rebuild_verdict verdict;
	const struct rebuild_claim *newest; /* NULL: UNKNOWN */
	uint32_t copies_found;
	uint32_t missing; /* members by bit, in the order of `view`, that were not found */
	uint32_t unheard; /* the same for offline replicas */
	struct view view; /* the one to begin with; of MISSING what is known */
};

void rebuild_plan(const struct rebuild_claim *claims, size_t count, const struct uuid *volume_id,
		  struct rebuild_plan *out);

#endif
