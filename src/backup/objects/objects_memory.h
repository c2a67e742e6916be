/*
 * objects_memory.h: object stores in memory, with seeded faults, for the simulator and for tests.
 *
 * One `struct objects_memory` is the outside world: it has a store for every URL, and outlives the processes that use it. They may be on different
 * reactors, but all on one thread. Objects are named here by canonical URL and key: "s3://bucket/prefix/repo.json".
 */
#ifndef OXBOW_BACKUP_OBJECTS_OBJECTS_MEMORY_H
#define OXBOW_BACKUP_OBJECTS_OBJECTS_MEMORY_H

#include "backup/objects/objects.h"

struct objects_memory;

enum objects_op { OBJECTS_GET, OBJECTS_STAT, OBJECTS_PUT, OBJECTS_CREATE, OBJECTS_DELETE, OBJECTS_LIST };

enum objects_fate {
	OBJECTS_SERVED,
	OBJECTS_REFUSED,    /* no effect; OXE_NOTREADY */
	OBJECTS_REPLY_LOST, /* takes effect; OXE_NOTREADY, or OXE_INDOUBT for a create */
	OBJECTS_LOST,	    /* no effect; the same errors */
	OBJECTS_LATE, /* the same errors; takes effect after up to `late_requests_max` further requests, of any handle */
};

/* Zero is a perfect store. Each `one_in` is a chance for each request, 0 for never. They may be changed at any time. */
struct objects_faults {
	uint64_t
		latency_max_ns; /* a request waits up to this long before it takes effect, and again after. With 0 it only yields */
	uint32_t refuse_one_in, lose_reply_one_in, late_one_in;
	uint32_t late_requests_max; /* 0: 32 */
	uint32_t empty_listing_one_in,
		partial_listing_one_in; /* the page succeeds, but lacks all or some entries */
	uint32_t garble_one_in;		/* a get returns one wrong bit; the object stays right */
	uint32_t page_max;		/* shorter pages than were asked for */
	bool is_down;			/* every request is refused */
	bool is_silent; /* requests wait until this is cleared, they are cancelled, or their patience ends */
	bool ignores_conditions; /* a create overwrites, as on some S3 servers */

	/* The handle that sends request number `crash_at` (see objects_memory_requests) dies: that request is served, lost or late by
	 * chance, and it and all later calls of the handle are OXE_CANCELLED. 0: never. */
	uint64_t crash_at;

	/* Called in the requesting fiber just before each request takes effect; it may suspend. Any fate but OBJECTS_SERVED overrides chance. */
	enum objects_fate (*hook)(void *ctx, enum objects_op op, const char *name);
	void *hook_ctx;
	struct rt *clock; /* whose time it tells in its replies; NULL: none */
};

struct objects_memory *objects_memory_new(uint64_t seed);
/* Also frees the handles that killed processes left open. */
void objects_memory_free(struct objects_memory *memory);
struct objects_factory *objects_memory_factory(struct objects_memory *memory);
struct objects_faults *objects_memory_faults(struct objects_memory *memory);
/* Requests so far, of all handles. The next has this number plus one. */
uint64_t objects_memory_requests(const struct objects_memory *memory);
/* Every late request takes effect now. */
void objects_memory_deliver_late(struct objects_memory *memory);

/* ---- direct access, without faults or suspending: for checkers, fixtures and damage ---- */

size_t objects_memory_count(const struct objects_memory *memory);
/* In strcmp order. Valid until the next change. */
const char *objects_memory_name(const struct objects_memory *memory, size_t index);
/* The stored bytes, which the caller may change; NULL if there is no such object. */
uint8_t *objects_memory_peek(struct objects_memory *memory, const char *name, size_t *len_bytes);
void objects_memory_set(struct objects_memory *memory, const char *name, const void *data, size_t len_bytes);

enum objects_damage { OBJECTS_FLIP_BIT, OBJECTS_TRUNCATE, OBJECTS_REMOVE };
/* At a place chosen by the seed. False if there is no such object, or no byte to damage. */
bool objects_memory_damage(struct objects_memory *memory, const char *name, enum objects_damage damage);

#endif
