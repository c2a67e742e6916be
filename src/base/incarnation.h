/*
 * incarnation.h: one object, as opposed to the others that have had its id.
 *
 * Callers choose the ids of volumes, snapshots, backups and jobs, so that they can repeat a request, and may use an id again after a deletion.
 * Whatever outlasts a request therefore names an object by its id and its stored time of creation. Times are compared only for equality,
 * so no two clocks need to agree, except where a replica meets a restored metastore and nothing else says which is later (replicated/parts/data_key.h).
 */
#ifndef OXBOW_BASE_INCARNATION_H
#define OXBOW_BASE_INCARNATION_H

#include "base/uuid.h"

struct incarnation {
	struct uuid id;
	uint64_t created_wall_ns; /* 0: not known */
	bool is_in_ms;		  /* it was stored in milliseconds, and is compared so */
};

/* Of a structure with the members `id` and `created_wall_ns`. Evaluates its argument twice. */
#define INCARNATION_OF(object)                                                                               \
	((struct incarnation){.id = (object)->id, .created_wall_ns = (object)->created_wall_ns})

static inline struct incarnation incarnation_of(struct uuid id, uint64_t created_wall_ns)
{
	return (struct incarnation){.id = id, .created_wall_ns = created_wall_ns};
}

static inline struct incarnation incarnation_of_ms(struct uuid id, uint64_t created_wall_ms)
{
	return (struct incarnation){
		.id = id, .created_wall_ns = created_wall_ms * NS_PER_MS, .is_in_ms = true};
}

static inline uint64_t incarnation_ms(struct incarnation a)
{
	return a.created_wall_ns / NS_PER_MS;
}

/* The same id and the same time. A time that is not known equals only another such. */
static inline bool incarnation_equal(struct incarnation a, struct incarnation b)
{
	return uuid_equal(&a.id, &b.id) &&
	       (a.is_in_ms || b.is_in_ms ? incarnation_ms(a) == incarnation_ms(b)
					 : a.created_wall_ns == b.created_wall_ns);
}

/* They are known to be two objects. Without both times, the ids decide. */
static inline bool incarnation_differs(struct incarnation a, struct incarnation b)
{
	return a.created_wall_ns && b.created_wall_ns ? !incarnation_equal(a, b) : !uuid_equal(&a.id, &b.id);
}

/* These two are for formats without space for the time. Their results are stored, so every release must compute the same. */

/* An id that differs between incarnations: the time, in the unit in which it is known, is XORed into its end. */
static inline struct uuid incarnation_fold(struct incarnation a)
{
	const uint64_t time = a.is_in_ms ? incarnation_ms(a) : a.created_wall_ns;
	for (size_t i = 0; i < sizeof(time); i++)
		a.id.b[sizeof(a.id.b) - 1 - i] ^= (uint8_t)(time >> (8 * i));
	return a.id;
}

/* Tells apart the incarnations of one id. 0: not known. */
static inline uint32_t incarnation_stamp(struct incarnation a)
{
	assert(!a.is_in_ms);
	return (uint32_t)(a.created_wall_ns ^ a.created_wall_ns >> 32);
}

static inline bool incarnation_stamps_differ(uint32_t a, uint32_t b)
{
	return a && b && a != b;
}

#endif
