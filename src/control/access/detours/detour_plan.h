/* detour_plan.h: which node is a volume's primary, and by which way this node reaches it, from what other nodes have just said. Pure. */
#ifndef OXBOW_CONTROL_ACCESS_DETOURS_DETOUR_PLAN_H
#define OXBOW_CONTROL_ACCESS_DETOURS_DETOUR_PLAN_H

#include "base/uuid.h"
#include "control/js.h"

static constexpr size_t QUESTION_NODES_MAX = 8; /* that a node asks at once */
static constexpr size_t QUESTION_SIGHTINGS_MAX = 1 + QUESTION_NODES_MAX * (1 + QUESTION_NODES_MAX);

/* What a node says of a volume. Sent as numbers. */
enum server_state {
	SERVER_SILENT, /* it accepts connections, and has said nothing: it is busy, of 0.5.0, or behind a link that drops large frames */
	SERVER_WAITS,  /* it does not serve the volume, for a cause that is not its links */
	SERVER_STUCK,  /* it cannot, because it lacks the metastore or links to replicas */
	SERVER_SERVES,
};

/* A node that was reached. */
struct sighting {
	struct uuid node_id, via_id; /* nil: directly */
	enum server_state state;
	uint64_t epoch; /* of its engine */
	/* What its records say. */
	uint64_t revision; /* 0: it has no metastore */
	struct uuid primary_id;
	uint64_t recorded_epoch;
};

/* What this node's own answer (detours.h) says of one volume. Returns how many sightings there are. */
size_t detours_sightings(const struct js *answer, const struct uuid *own_id, const char *volume,
			 struct sighting out[static QUESTION_SIGHTINGS_MAX]);

struct detour {
	struct uuid primary_id, via_id;
};

struct detour_facts {
	const struct sighting *sightings; /* this node's own comes first */
	size_t count;
	struct detour present;
	bool needs_direct; /* the client is an NVMe host, whose paths this node does not choose */
};

struct detour_decision {
	struct detour way;
	const struct sighting *seen; /* of the primary, by that way; nullptr: there is no way */
	bool is_stranded;	     /* only another primary can help */
};

struct detour_decision detour_plan(const struct detour_facts *f);

#endif
