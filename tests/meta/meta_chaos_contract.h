/*
 * meta_chaos_contract.h: clients of a store that goes away, is slow, or does not say what it did, and what must hold for them all the same. The
 * memory form is tried so under seeds (meta_memory_contract.c), etcd with members that are killed and frozen (meta_etcd_test.c).
 *
 * A promise that is broken ends the process, and names the seed. All of it runs on fibers and suspends.
 */
#ifndef OXBOW_CONTROL_META_META_CHAOS_CONTRACT_H
#define OXBOW_CONTROL_META_META_CHAOS_CONTRACT_H

#include "base/prng.h"
#include "control/meta/meta.h"

/* ---- registers: clients read and swap a few keys, of which each must have been one register (meta_linear_contract.h) ------- */

struct registers;

/* The keys begin with `prefix`, and are not there yet. `rng` makes the choices, and stays the caller's. */
struct registers *registers_new(struct prng *rng, uint64_t seed, const char *prefix);
void registers_free(struct registers *r);
/* What one client does: so many calls. All clients together at most 63, reads at the end included. */
void registers_use(struct registers *r, struct meta *m, unsigned calls);
/* Each key once, when nothing can arrive late any more. */
void registers_read(struct registers *r, struct meta *m);
/* Was each one register? Returns how many outcomes were unknown. */
unsigned registers_check(const struct registers *r);
/* Of all that was asked and answered, and when. */
uint64_t registers_hash(const struct registers *r);

/* ---- watches: every change once, in order, whole, whatever is cut -------------------------------------------------------------- */

struct heard {
	uint64_t hash; /* of every change, in order */
	uint64_t count, revision, batches;
	uint64_t seed;
};

/* Hears of all below "w/" after h->revision until the key `end` changes. One in a few times it closes the watch and opens another from where it was. */
void heard_all(struct heard *h, struct meta *m, struct prng *rng, const char *end);

#endif
