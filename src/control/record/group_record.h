/*
 * group_record.h: the metastore's record of a group snapshot (control/group).
 *
 *     group/NAME    {"format", "id", "attempt", "state", "coordinator", "created_wall_ns", "members": [{"volume", "node"}, ...], "request_digest"}
 *
 * `attempt` is new each time the record is created, and the ids of the snapshots follow from it. So a snapshot of a failed attempt is never
 * taken for one of a later attempt, and a snapshot's id leads to its group.
 */
#ifndef OXBOW_CONTROL_RECORD_GROUP_RECORD_H
#define OXBOW_CONTROL_RECORD_GROUP_RECORD_H

#include "control/record/facts.h"

#define GROUP_KEY_PREFIX  "group/"
#define GROUP_MEMBERS_MAX 100u

enum group_state { GROUP_CREATING, GROUP_READY, GROUP_DELETING };
const char *group_state_name(enum group_state state); /* "creating" ... */

struct fact_group {
	struct list link;
	struct hnode by_id;
	struct uuid attempt; /* its last byte is 0 */
	struct uuid id;	     /* chosen by the caller, who may repeat the request */
	struct uuid coordinator_id;
	uint64_t revision, created_wall_ns;
	enum group_state state;
	char name[POOL_NAME_MAX + 1]; /* also that of each snapshot */
	struct request_digest request;
	uint32_t count;
	struct group_member {
		struct uuid volume_id;
		struct uuid node_id; /* that served the volume when the attempt began */
	} members[GROUP_MEMBERS_MAX];
};

void group_key(char key[FACT_KEY_SIZE], const char *name);
/* To be free()d. */
char *group_value(const struct fact_group *g);
/* OXE_CORRUPT, OXE_VERSION. */
OX_CHECKED int group_decode(const struct meta_entry *e, struct fact_group *out);

struct uuid group_attempt_of(struct uuid random_or_snapshot_id);
struct uuid group_snapshot_id(const struct fact_group *g, uint32_t member);

/* In the table of facts; NULL: there is none. */
const struct fact_group *facts_group(const struct facts *f, const struct uuid *attempt);
const struct fact_group *facts_group_named(const struct facts *f, const char *name);
const struct fact_group *facts_group_of_snapshot(const struct facts *f, const struct uuid *snapshot_id);

#endif
