/* api_elsewhere.h: for a node that does not know the other nodes yet, or cannot tell them from strangers. */
#ifndef OXBOW_CONTROL_API_API_ELSEWHERE_H
#define OXBOW_CONTROL_API_API_ELSEWHERE_H

#include "control/api/api.h"
#include "control/js.h"

/* As api_answer, but nobody is more than an operator. For peer_server.answer_unproven. */
uint32_t api_answer_unproven(void *ctx, const char *text, size_t len_bytes, struct text *answer);

/* Is this node in a cluster whose metastore it has not read since its start? Then "all nodes" are only this one. */
bool elsewhere_is_unknown(const struct api *api);
/* If so, adds "all other nodes" to the names that a list has under "left_out". Returns `names`. */
struct js *elsewhere_unknown_add(const struct api *api, struct js *names);

#endif
