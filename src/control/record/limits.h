/*
 * limits.h: a volume's limits (data/engine/engine.h) as members of a JSON object. The API takes and shows them so, and so they are kept: in
 * the volume's note, {"format": 1, "iops": 5000, ...}, or in its record of the metastore. What is not there is 0.
 */
#ifndef OXBOW_CONTROL_NODE_LIMITS_H
#define OXBOW_CONTROL_NODE_LIMITS_H

#include "control/record/request.h"
#include "data/export/engine.h"

#define LIMITS_BURST_MS 1000 /* where nothing is said */

struct limit_member {
	const char *name;
	size_t offset;	      /* in struct engine_limits */
	uint64_t least, most; /* beside 0 */
};
#define LIMIT_MEMBERS 7
extern const struct limit_member limit_members[LIMIT_MEMBERS];

uint64_t limit_get(const struct engine_limits *l, const struct limit_member *m);
bool limits_are_set(const struct engine_limits *l);
void limit_put(struct engine_limits *l, const struct limit_member *m, uint64_t value);

/* null if there are none. */
struct js *limits_show(const struct engine_limits *l);
/* Of null, or of an object with other members beside. OXE_CORRUPT: a limit that cannot be. */
OX_CHECKED int limits_read(const struct js *o, struct engine_limits *out);

/* The note, to be free()d. It also holds a local volume's requests. */
char *limits_note_encode(const struct engine_limits *l, const struct volume_requests *requests);
/* OXE_CORRUPT, OXE_VERSION. */
OX_CHECKED int limits_note_decode(const void *note, size_t len_bytes, struct engine_limits *out);

#endif
