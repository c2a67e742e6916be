/*
 * detours.h: if there is a way to a volume's data, its clients get there (docs/internals/replication.md#broken-links).
 *
 *     search.c      a node whose client waits asks the primary, and then other nodes, and gives the client's route the way that they show
 *     question.c    the question, which each of them passes on once, and the answer
 *     take_over.c   where no way is left, a node that the client reaches becomes the primary
 *     detour_plan.c what the answers say, and the choice
 *
 * None of it decides who may serve. That stays with the epochs (V3, V4), so a wrong answer costs only time.
 *
 *     question   {"from": NODE, "hops", "is_passed_on", "missed": {NODE: true}, "volumes": {ID: {"primary": NODE, "plea", "is_direct"}}}
 *     answer     {"revision", "volumes": {ID: {"state", "epoch", "primary", "recorded_epoch"}}, "others": {NODE: answer}}
 *
 * "hops" says how much further the question goes. "others" has each node that accepted a connection, with {} if it did not answer.
 * "missed" has the nodes that did not, when the sender last asked many. If one of them is reached now, there may be a way again, and the pleas are out of date.
 * A "plea" says that the primary is "stuck", or "unreachable" for the client. With "is_direct", only a node to which its host has a path can help.
 *
 * All of it runs on the control reactor.
 */
#ifndef OXBOW_CONTROL_ACCESS_DETOURS_DETOURS_H
#define OXBOW_CONTROL_ACCESS_DETOURS_DETOURS_H

#include "control/access/access.h"
#include "control/access/detours/detour_plan.h"

static constexpr size_t QUESTION_VOLUMES_MAX = 512; /* in one question */

struct node_detours {
	struct list searches;
	struct htab by_id;
	bool is_searching, is_patrolling; /* each has a fiber */
	uint32_t take_overs;		  /* fibers */
	bool is_alone;	       /* no other node has accepted a connection, when many were last tried */
	uint64_t patrol_ns;    /* when the next is due */
	uint64_t metastore_ns; /* since when this node has it; 0: it has not */
	uint32_t turn;	       /* of the nodes that are asked */
	struct js *missed;     /* as in a question */
	struct js *heard;      /* as keys, the volumes that a take-over is being considered for */
};

/* ---- question.c ---- */

/* `s` is the status of its engine; without one it is all zero, and `v` may be nullptr. */
enum server_state detours_state(const struct node *n, const struct replicated *v,
				const struct mirror_status *s);
/* This node's answer, for js_free. With `hops`, it asks the primaries that it knows of, and with `is_wide` other nodes too. Suspends if so. */
struct js *detours_ask(struct node *n, const struct js *volumes, const struct uuid *from_id, uint64_t hops,
		       bool is_wide);
/* Which of these nodes accept a connection, as "others" of an answer. Suspends. */
struct js *detours_connect(struct node *n, const struct uuid *ids, size_t count);

/* ---- take_over.c ---- */

/* Takes up the pleas among the volumes of a question. `is_direct`: the client's node has reached this one itself. `missed` is
 * nullptr unless the pleas are this node's own. Does not suspend. */
void take_over_consider(struct node *n, const struct js *volumes, bool is_direct, const struct js *missed);
/* The same for the primaries whose reports say that they are stuck: those may be unable to connect to anybody. Does not suspend. */
void take_over_review(struct node *n);

#endif
