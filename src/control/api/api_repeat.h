/*
 * api_repeat.h: a change that is asked for again under the same Idempotency-Key is made once, and who asks again hears what the first did. For clients
 * that lost the answer and know things by name: "deleted" and "there is no such thing" are not the same to them.
 *
 *     first          is carried out, and its answer kept
 *     again          waits for that answer if it is not there yet
 *     another call   under that key: OXE_EXISTS
 *
 * In memory: the last REPEATS_MAX, and REPEATS_BYTES_MAX of answers. After a restart of the daemon it is ids that make a change one change: what is made
 * has the one its asker chose, or one that follows from the key. Answers that say "not now" (5xx) are not kept, nor are those with a secret.
 *
 *   which reactor     the node's
 */
#ifndef OXBOW_CONTROL_API_API_REPEAT_H
#define OXBOW_CONTROL_API_API_REPEAT_H

#include "control/api/api.h"
#include "control/api/digest.h"

#define REPEATS_MAX	  1000u
#define REPEATS_BYTES_MAX (4 * MiB)
#define REPEAT_KEY_MAX	  64u

struct repeat;

struct repeats {
	struct list list; /* oldest first */
	size_t count, answer_bytes;
};

void repeats_init(struct repeats *r);
void repeats_free(struct repeats *r);

/* *out is NULL if this is the answer to what was asked before, which is then in `reply`; else it is the first, and repeat_end has to follow. Suspends.
 * OXE_INVAL: the key is too long or empty. OXE_EXISTS. */
OX_CHECKED int repeat_begin(struct repeats *r, const struct api_request *request, struct repeat **out,
			    struct api_reply *reply);
void repeat_end(struct repeats *r, struct repeat *repeat, const struct api_reply *reply);

/* What tells one request from another under the same key. A node that forwards a request rewrites it, so it sends this along. */
void repeat_digest(const struct api_request *request, uint8_t out[DIGEST_BYTES]);

/* For what the request makes and calls `name`: the same each time it is sent. It has a key. Does not suspend. */
struct uuid repeat_id(const struct api_request *request, const char *name);

#endif
