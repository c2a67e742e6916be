/*
 * host_mask.h: hides, in any text, what admits a host that does not authenticate: the random part of its name, and its lease token.
 *
 *     ...oxbow:csi:NODE-ID:xxxxxxxx...
 *     ...nvmexpress:uuid:5f3c9a1e-xxxx-xxxx-xxxx-xxxxxxxxxxxx       also inside an attachment's entry
 *     ...:lease:00000007-xxxx-xxxx-xxxx-xxxxxxxxxxxx
 *     "token": "00000007-0000-0000-0000-000000000000"               and a host identifier, which repeats the name's UUID or the token,
 *                                                                   and a lease's claim
 *
 * The first eight digits still tell hosts apart, and are a lease's generation. The text keeps its length, and a field that is a UUID stays one.
 */
#ifndef OXBOW_BASE_HOST_MASK_H
#define OXBOW_BASE_HOST_MASK_H

#include "base/base.h"

void host_mask(char *text, size_t len_bytes);
/* Is `shown` this host's name, whole or masked? */
bool host_name_matches(const char *shown, const char *name);
/* Is it what host_mask has left of a name? */
bool host_name_is_masked(const char *name);
/* As host_name_matches, of a lease token. */
bool host_token_matches(const char *shown, const char *token);

#endif
