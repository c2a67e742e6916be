/* token_sharing.h: the end of a change of tokens, for callers that report which nodes missed it. */
#ifndef OXBOW_CONTROL_API_TOKEN_SHARING_H
#define OXBOW_CONTROL_API_TOKEN_SHARING_H

#include "control/api/route.h"

/* As tokens_change_end. Appends the names of the nodes that did not take the change to `missed`, unless that is NULL. Suspends. */
OX_CHECKED int tokens_change_spread(struct call *c, struct tokens *next, int err, bool *is_everywhere,
				    struct js *missed);

#endif
