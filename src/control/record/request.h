/*
 * request.h: the one rule for a request whose id already belongs to an object (V21).
 *
 * An object stores the digest of the request that made it. A later request with its id is a repeat, and changes nothing, if
 *
 *     its identity, and likewise its settings, are those of that request, or are true of the object as it is now; and
 *     each reference names the incarnation that it named then, or names nothing now and has the same words.
 *
 * Every other request is refused. Of an object without a digest only the present state counts. Its settings may have been changed since its
 * creation, so they refuse nothing.
 *
 * The caller describes the request field by field, each beside the object's present value. The order does not matter, and a default counts as
 * not given. Digests are stored, so every release must compute the same. They are not cryptographic: never describe a secret. Nothing suspends.
 */
#ifndef OXBOW_CONTROL_RECORD_REQUEST_H
#define OXBOW_CONTROL_RECORD_REQUEST_H

#include "base/incarnation.h"
#include "base/request_digest.h"
#include "control/js.h"

#define REQUEST_DIFFERENCES_SIZE 300
#define REQUEST_TEXT_SIZE	 (8 * REQUEST_PARTS + 1)

/* A request, set beside the object that has its id. */
struct request_match {
	struct request_digest digest;
	bool differs
		[REQUEST_PARTS]; /* from the object as it is now; of the references: one names nothing now */
	char differences[REQUEST_DIFFERENCES_SIZE]; /* for people: "replicas is 1, not 3" */
};

#define REQUEST_EMPTY                                                                                        \
	((struct request_match){.digest.parts = {[REQUEST_IDENTITY] = 1, [REQUEST_SETTINGS] = 1}})

/* `asked` NULL: the request does not say. `usual` is the default, and `now` the object's value; NULL: there is none. */
void request_text(struct request_match *r, enum request_part part, const char *field, const char *asked,
		  const char *usual, const char *now);
void request_number(struct request_match *r, enum request_part part, const char *field, uint64_t asked,
		    uint64_t usual, uint64_t now);
/* A difference that the caller has found itself. With REQUEST_PARTS it is only told, and refuses nothing. */
OX_PRINTF(3, 4)
void request_differs(struct request_match *r, enum request_part part, const char *format, ...);
/* For an object that is made from no other, so that it passes for no other kind. */
void request_kind(struct request_match *r, const char *kind);
void request_reference(struct request_match *r, const char *words, bool is_resolved);
/* What a reference names now. `own` is what the object itself says that it was made from, and may be nil. */
void request_origin(struct request_match *r, enum request_part part, struct incarnation found,
		    struct incarnation own);

bool request_is_repeat(const struct request_match *r, const struct request_digest *made);
/* For two that arrive at once, of which the later has not seen the object. True also if either has no digest. */
bool request_digests_agree(const struct request_digest *a, const struct request_digest *b);

static inline bool request_digest_is_known(const struct request_digest *d)
{
	return d->parts[REQUEST_IDENTITY] != 0;
}

/* Text that is no digest gives one that is not known. */
char *request_digest_format(const struct request_digest *d, char out[REQUEST_TEXT_SIZE]);
struct request_digest request_digest_parse(const char *text);
/* As the member "request_digest" of a record. */
void request_digest_set(struct js *record, const struct request_digest *d);
struct request_digest request_digest_get(const struct js *record);

/* ---- what a volume stores: in its record, or beside its limits if it is local ---- */

#define FORMER_NAMES_MAX 16u

struct volume_requests {
	struct request_digest made;
	bool is_set_up; /* it has got that request's limits, labels and schedules, so a repeat leaves those alone */
	uint32_t image_hash; /* of what an import copied, as its client computed it; 0: not known */
	/* The last revert of a local volume. A replicated one's is in the id of its head. */
	struct uuid revert_id;
	struct request_digest revert;
	struct uuid undo_entry_id; /* of the latest revert, even if the trash never got it; nil: not known */
	/* A snapshot has no space for a digest. Its request is two names, which it shows until one is changed; so the latest such are kept. */
	uint32_t former_count;
	struct former_name {
		uint32_t snapshot, name; /* hashes; snapshot 0: it was the volume's name */
	} former[FORMER_NAMES_MAX];
};

void volume_requests_encode(struct js *record, const struct volume_requests *r);
/* What cannot be read is not known. */
void volume_requests_decode(const struct js *record, struct volume_requests *out);
/* Before a rename. `snapshot` NULL: of the volume. Of a snapshot only the first name is kept. */
void former_name_add(struct volume_requests *r, const struct incarnation *snapshot, const char *name);
bool former_name_is(const struct volume_requests *r, const struct incarnation *snapshot, const char *name);

#endif
