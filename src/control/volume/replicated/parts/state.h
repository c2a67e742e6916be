/*
 * state.h: a replicated volume whose primary is this node, or was a moment ago.
 *
 * Only its keeper has a pointer that is not const, and each part's struct is defined in that part's own file. So every field has one writer.
 * A part calls no keeper: it returns what has happened. All of it runs on the control reactor.
 */
#ifndef OXBOW_CONTROL_VOLUME_REPLICATED_PARTS_STATE_H
#define OXBOW_CONTROL_VOLUME_REPLICATED_PARTS_STATE_H

#include "control/volume/replicated/record/record.h"

/* What lasts as long as one engine. */
struct replicated_engine {
	uint64_t started_ns;
	bool follows_another; /* the volume has had an engine before, on any node */
	struct verify *verify;
	struct suspects *suspects;
};

struct replicated {
	struct node *node;
	struct uuid id;
	char name[POOL_NAME_MAX + 1];		/* under which it is served */
	struct mirror *mirror;			/* nullptr: no engine runs here, */
	const struct replicated_engine *engine; /* and then this is nullptr too */
	struct rt *rt;		      /* of that engine, or of the last; nullptr: there never was one */
	struct mirror_policy policy;  /* as that was told last */
	bool was_served;	      /* by any engine since the daemon started */
	uint64_t waits_since_wall_ns; /* 0: it serves */
	/* Its last engine was fenced, and the metastore cannot say by whom. Other nodes may have: else the id is nil. */
	bool is_replaced;
	struct uuid successor_id;
	uint32_t failures; /* of the keeper's steps, in a row */
	bool has_condition;
	struct node_condition condition;
	uint32_t users;				/* commands and errands that hold it */
	uint32_t clones_begun, deletions_begun; /* of its snapshots: one excludes the other */

	struct admissions *admissions;
	struct data_key *key;
	struct decided *decided;
	struct errands *errands;
	struct start_place *start;
	struct usage *usage;
};

/* What has come of a part's attempt to store something. It has suspended unless there was no need. */
enum stored { STORED_NO_NEED, STORED, STORED_IN_VAIN };

#endif
