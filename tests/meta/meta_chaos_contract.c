/* meta_chaos_contract.c: see meta_chaos_contract.h. */
#include "meta/meta_chaos_contract.h"

#include "base/test.h"
#include "meta/meta_linear_contract.h"
#include "rt/rt.h"

#include <stdio.h>

#define PROMISE(of, cond)                                                                                    \
	do {                                                                                                 \
		if (!(cond))                                                                                 \
			test_fail(__FILE__, __LINE__, "%s, seed %llu", #cond,                                \
				  (unsigned long long)(of)->seed);                                           \
	} while (0)

static uint64_t now_ns(void)
{
	return rt_now_exact_ns(rt_current());
}

/* ---- registers ------------------------------------------------------------------------------------------------------------ */

#define REGISTERS 2u

/* What a client last knew of a key. */
struct token {
	uint32_t value;
	uint64_t mod_revision;
};

struct registers {
	struct prng *rng;
	uint64_t seed;
	char keys[REGISTERS][64];
	struct linear_op ops[REGISTERS][LINEAR_MAX_OPS];
	size_t counts[REGISTERS];
	uint32_t values; /* written so far: each once */
	unsigned unknown;
};

struct register_client {
	struct registers *r;
	struct meta *m;
	struct token tokens[REGISTERS];
	uint64_t revision; /* the newest it has heard of */
};

struct registers *registers_new(struct prng *rng, uint64_t seed, const char *prefix)
{
	struct registers *r = mem_zalloc(sizeof(*r));
	r->rng = rng;
	r->seed = seed;
	for (unsigned i = 0; i < REGISTERS; i++)
		snprintf(r->keys[i], sizeof(r->keys[i]), "%s%u", prefix, i);
	return r;
}

void registers_free(struct registers *r)
{
	free(r);
}

static void registers_note(struct registers *r, unsigned key, struct linear_op op)
{
	op.answered = now_ns();
	assert(r->counts[key] < LINEAR_MAX_OPS);
	r->ops[key][r->counts[key]++] = op;
	r->unknown += op.kind == LINEAR_UNKNOWN;
}

static void register_hear(struct register_client *c, uint64_t revision)
{
	PROMISE(c->r, revision >= c->revision); /* linearizable, so it never goes back for one client */
	c->revision = revision;
}

static void register_read(struct register_client *c, unsigned key)
{
	struct linear_op op = {.kind = LINEAR_READ, .called = now_ns()};
	struct meta_list found;
	int err = meta_get(c->m, c->r->keys[key], &found);
	if (err) {
		PROMISE(c->r, err == OXE_NOTREADY);
		return;
	}
	register_hear(c, found.revision);
	c->tokens[key] = (struct token){0};
	if (found.count) {
		memcpy(&c->tokens[key].value, found.entries[0].value, sizeof(uint32_t));
		c->tokens[key].mod_revision = found.entries[0].mod_revision;
	}
	meta_list_free(&found);
	op.value = c->tokens[key].value;
	registers_note(c->r, key, op);
}

static void register_outcome(struct register_client *c, unsigned key, struct linear_op op, int err,
			     uint64_t revision, bool is_settled)
{
	PROMISE(c->r, err == 0 || err == OXE_DIFFERS || err == OXE_INDOUBT || err == OXE_NOTREADY);
	if (err == OXE_NOTREADY)
		return;
	op.kind = err == 0	       ? LINEAR_SWAP
		  : err == OXE_INDOUBT ? LINEAR_UNKNOWN
		  : is_settled	       ? LINEAR_OR_NOT
				       : LINEAR_DIFFERS;
	registers_note(c->r, key, op);
	if (err)
		return;
	if (!is_settled) /* else it may be of an attempt some time ago */
		register_hear(c, revision);
	c->tokens[key] = (struct token){op.value, op.value ? revision : 0};
}

/* Deletes, and creations, are not settled: see meta.h about names that are used again. */
static void register_swap(struct register_client *c, unsigned key)
{
	struct registers *r = c->r;
	struct token *token = &c->tokens[key];
	struct linear_op op = {.expected = token->value, .value = ++r->values, .called = now_ns()};
	struct meta_compare compare = {c->r->keys[key], token->mod_revision};
	struct meta_write write = {
		.key = c->r->keys[key], .value = &op.value, .value_len_bytes = sizeof(op.value)};
	bool is_settled = token->value && prng_below(c->r->rng, 2);
	uint64_t revision = 0;
	if (!is_settled && token->value && prng_below(c->r->rng, 4) == 0) {
		write = (struct meta_write){.key = c->r->keys[key], .is_delete = true};
		op.value = 0;
	}
	struct meta_txn txn = {&compare, 1, &write, 1};
	struct meta *m = c->m;
	int err = is_settled ? meta_commit_settled(m, &txn, now_ns() + prng_below(c->r->rng, 4) * NS_PER_S,
						   &revision)
			     : meta_commit(m, &txn, &revision);
	register_outcome(c, key, op, err, revision, is_settled);
}

void registers_use(struct registers *r, struct meta *m, unsigned calls)
{
	struct register_client c = {.r = r, .m = m};
	for (unsigned i = 0; i < calls; i++) {
		unsigned key = (unsigned)prng_below(r->rng, REGISTERS);
		if (prng_below(r->rng, 3) == 0)
			register_read(&c, key);
		else
			register_swap(&c, key);
		if (prng_below(r->rng, 3) == 0)
			fiber_sleep(prng_below(r->rng, 100) * NS_PER_MS);
	}
}

void registers_read(struct registers *r, struct meta *m)
{
	struct register_client c = {.r = r, .m = m};
	for (unsigned key = 0; key < REGISTERS; key++)
		register_read(&c, key);
}

unsigned registers_check(const struct registers *r)
{
	for (unsigned key = 0; key < REGISTERS; key++)
		PROMISE(r, linear_check(r->ops[key], r->counts[key]));
	return r->unknown;
}

uint64_t registers_hash(const struct registers *r)
{
	uint64_t hash = 0;
	for (unsigned key = 0; key < REGISTERS; key++) {
		for (size_t i = 0; i < r->counts[key]; i++) {
			const struct linear_op *op = &r->ops[key][i];
			hash = hash_u64(hash ^ op->kind) ^ op->expected;
			hash = hash_u64(hash ^ (uint64_t)op->value << 32);
			hash = hash_u64(hash ^ op->called) ^ op->answered;
		}
	}
	return hash;
}

/* ---- watches --------------------------------------------------------------------------------------------------------------- */

static void heard_add(struct heard *h, const struct meta_entry *e)
{
	h->hash = hash_u64(h->hash ^ hash_bytes(e->key, strlen(e->key)));
	h->hash = hash_u64(h->hash ^ hash_u64(e->mod_revision * 2 + e->deleted));
	h->hash = hash_u64(h->hash ^ hash_bytes(e->deleted ? "" : e->value, e->value_len_bytes));
	h->count++;
}

/* True once the last change is among them. */
static bool heard_list(struct heard *h, const struct meta_list *changes, const char *end)
{
	bool is_end = false;
	for (size_t i = 0; i < changes->count; i++) {
		heard_add(h, &changes->entries[i]);
		is_end |= strcmp(changes->entries[i].key, end) == 0;
	}
	PROMISE(h, changes->entries[0].mod_revision > h->revision);
	PROMISE(h, changes->entries[changes->count - 1].mod_revision == changes->revision);
	h->revision = changes->revision;
	h->batches++;
	return is_end;
}

void heard_all(struct heard *h, struct meta *m, struct prng *rng, const char *end)
{
	struct meta_watch *watch = NULL;
	for (bool is_end = false; !is_end;) {
		struct meta_list changes;
		if (!watch)
			CHECK_OK(meta_watch_open(m, "w/", h->revision + 1, &watch));
		int err = meta_watch_next(watch, now_ns() + (1 + prng_below(rng, 30)) * NS_PER_S, &changes);
		PROMISE(h, err == 0 || err == OXE_TIMEOUT);
		if (!err)
			is_end = heard_list(h, &changes, end);
		meta_list_free(&changes);
		if (is_end || prng_below(rng, 8) == 0) {
			meta_watch_close(watch);
			watch = NULL;
		}
	}
}
