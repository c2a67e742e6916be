/* request_digest.h: what an object keeps of the request that made it. control/record/request.h computes and compares it. */
#ifndef OXBOW_BASE_REQUEST_DIGEST_H
#define OXBOW_BASE_REQUEST_DIGEST_H

#include <stdint.h>

/* The order is stored. */
enum request_part {
	REQUEST_IDENTITY,   /* the fields that say which object it is, such as a name and a size */
	REQUEST_SETTINGS,   /* its other fields */
	REQUEST_REFERENCES, /* the words by which it names other objects */
	REQUEST_VOLUME,	    /* the incarnation of the volume that they named */
	REQUEST_SOURCE,	    /* that of the snapshot or the backup */
	REQUEST_PARTS
};

struct request_digest {
	uint32_t parts[REQUEST_PARTS]; /* 0: not known */
};

#endif
