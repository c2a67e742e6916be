/*
 * call.h: everything that can be asked of a replica, as one struct and one table of verbs.
 *
 *     replica_run(r, call_read(data, offset_bytes, len_bytes))
 *
 * Whatever only passes a call on (the engine's session, the simulator's link) knows no verb. A new verb is a row and a constructor here, a handler in
 * the pool (replica_local.c), and its wire encoding. replica.h has the terms, the errors and what is durable.
 */
#ifndef OXBOW_DATA_REPLICA_CALL_H
#define OXBOW_DATA_REPLICA_CALL_H

#include "data/replica/replica.h"

/* How the size of a call's data follows from its arguments. */
enum call_data {
	CALL_NO_DATA,
	CALL_ONE,	/* one item */
	CALL_BYTES,	/* len_bytes, unless the pointer is NULL */
	CALL_PER_BLOCK, /* an item for each REPLICA_CHECKSUM_BYTES of len_bytes */
	CALL_LIST,	/* up to `max` items, of which *count are filled */
};

/* verb, data, item */
#define REPLICA_VERBS(X)                                                                                     \
	X(OPEN, CALL_ONE, struct replica_state)                                                              \
	X(PING, CALL_NO_DATA, char)                                                                          \
	X(CREATE, CALL_ONE, struct volume_spec)                                                              \
	X(CLONE, CALL_ONE, struct volume_spec)                                                               \
	X(FLATTEN, CALL_NO_DATA, char)                                                                       \
	X(ERASE, CALL_NO_DATA, char)                                                                         \
	X(READ, CALL_BYTES, char)                                                                            \
	X(WRITE, CALL_BYTES, char)                                                                           \
	X(ZERO, CALL_NO_DATA, char)                                                                          \
	X(TRIM, CALL_NO_DATA, char)                                                                          \
	X(FLUSH, CALL_NO_DATA, char)                                                                         \
	X(LOSE, CALL_NO_DATA, char)                                                                          \
	X(INTENTS_SET, CALL_ONE, struct replica_regions)                                                     \
	X(MADE_GOOD, CALL_NO_DATA, char)                                                                     \
	X(LIST_CUT, CALL_ONE, struct replica_cut)                                                            \
	X(LIST_KEEP, CALL_NO_DATA, char)                                                                     \
	X(LIST_READ, CALL_LIST, struct recent_entry)                                                         \
	X(KEEP, CALL_BYTES, char)                                                                            \
	X(SEAL, CALL_NO_DATA, char)                                                                          \
	X(LAYER_DELETE, CALL_NO_DATA, char)                                                                  \
	X(LAYER_RENAME, CALL_NO_DATA, char)                                                                  \
	X(REVERT, CALL_NO_DATA, char)                                                                        \
	X(GROW, CALL_NO_DATA, char)                                                                          \
	X(LAYERS, CALL_LIST, struct replica_layer)                                                           \
	X(LAYER_READ, CALL_BYTES, char)                                                                      \
	X(LAYER_EXTENTS, CALL_LIST, struct vol_extent)                                                       \
	X(LAYER_CHANGES, CALL_LIST, struct vol_extent)                                                       \
	X(UNCHANGED_SKIP, CALL_ONE, uint64_t)                                                                \
	X(LAYER_CHECKSUMS, CALL_PER_BLOCK, uint32_t)                                                         \
	X(LAYER_HASHES, CALL_PER_BLOCK, struct block_hash)                                                   \
	X(REPAIR, CALL_BYTES, char)                                                                          \
	X(UNVERIFIED, CALL_PER_BLOCK, uint32_t)                                                              \
	X(RAW_READ, CALL_BYTES, char)                                                                        \
	X(REPLACE, CALL_BYTES, char)                                                                         \
	X(STORED_CHECKSUMS, CALL_PER_BLOCK, uint32_t)                                                        \
	X(LOSE_WITH_CHECKSUMS, CALL_PER_BLOCK, uint32_t)                                                     \
	X(SPACE, CALL_ONE, enum replica_space)                                                               \
	X(LAYER_USAGE, CALL_ONE, struct snapshot_usage)                                                      \
	X(JOIN_BEGIN, CALL_NO_DATA, char)                                                                    \
	X(FILL, CALL_BYTES, char)                                                                            \
	X(FILL_GROW, CALL_NO_DATA, char)                                                                     \
	X(FILL_SEAL, CALL_NO_DATA, char)                                                                     \
	X(JOIN_END, CALL_NO_DATA, char)

enum replica_verb {
#define X(verb, data, item) VERB_##verb,
	REPLICA_VERBS(X)
#undef X
		VERBS
};

/* It only points to its arguments. A verb has data in at most one direction. */
struct replica_call {
	enum replica_verb verb;
	unsigned flags;
	uint64_t offset_bytes, len_bytes;
	const void *in;
	void *out;
	const struct uuid *id, *other_id;
	const char *name;
	uint64_t number; /* an epoch, a lease, a seed or an index, as the constructor says */
	uint64_t created_wall_ns;
	size_t max, *count, *filled_count;
};

struct verb_data {
	enum call_data kind;
	size_t item_bytes;
};

static inline struct verb_data verb_data(enum replica_verb verb)
{
#define X(verb, data, item) {data, sizeof(item)},
	static const struct verb_data table[VERBS] = {REPLICA_VERBS(X)};
#undef X
	return table[verb];
}

/* The size of what `in` or `out` points to. */
static inline size_t call_data_bytes(const struct replica_call *call)
{
	const struct verb_data data = verb_data(call->verb);
	if (!call->in && !call->out)
		return 0;
	return data.item_bytes * (data.kind == CALL_BYTES ? call->len_bytes
				  : data.kind == CALL_PER_BLOCK
					  ? u64_div_up(call->len_bytes, REPLICA_CHECKSUM_BYTES)
				  : data.kind == CALL_LIST ? call->max
							   : 1);
}

/* Suspends. A verb that the replica's release lacks is OXE_UNSUPPORTED. */
OX_CHECKED int replica_run(struct replica *r, const struct replica_call *call);

/* ---- the constructors. Each gives a pointer that is valid to the end of the enclosing block ---- */

#define CALL_OF(...)		(&(const struct replica_call){.verb = __VA_ARGS__})
#define CALL_RANGE(offset, len) .offset_bytes = (offset), .len_bytes = (len)
#define CALL_OUT(type, pointer)                                                                              \
	.out = (type *)                                                                                      \
	{                                                                                                    \
		pointer                                                                                      \
	}
#define CALL_IN(type, pointer)                                                                               \
	.in = (const type *)                                                                                 \
	{                                                                                                    \
		pointer                                                                                      \
	}
#define CALL_LAYERS(layer, since) .id = (layer), .other_id = (since)
#define CALL_ITEMS(max_, count_)  .max = (max_), .count = (count_)

#define call_open(epoch, engine_id, state)                                                                   \
	CALL_OF(VERB_OPEN, .number = (epoch), .id = (engine_id), CALL_OUT(struct replica_state, state))
#define call_ping(lease_ns)	     CALL_OF(VERB_PING, .number = (lease_ns))
#define call_create(spec)	     CALL_OF(VERB_CREATE, CALL_IN(struct volume_spec, spec))
#define call_clone(spec, layer_id)   CALL_OF(VERB_CLONE, CALL_IN(struct volume_spec, spec), .id = (layer_id))
#define call_flatten(start)	     CALL_OF(VERB_FLATTEN, .flags = (start))
#define call_erase()		     CALL_OF(VERB_ERASE)
#define call_read(data, offset, len) CALL_OF(VERB_READ, .out = (data), CALL_RANGE(offset, len))
#define call_write(data, offset, len, vol_flags)                                                             \
	CALL_OF(VERB_WRITE, .in = (data), CALL_RANGE(offset, len), .flags = (vol_flags))
#define call_zero(offset, len, vol_flags) CALL_OF(VERB_ZERO, CALL_RANGE(offset, len), .flags = (vol_flags))
#define call_trim(offset, len)		  CALL_OF(VERB_TRIM, CALL_RANGE(offset, len))
#define call_flush()			  CALL_OF(VERB_FLUSH)
#define call_lose(offset, len, is_fill)	  CALL_OF(VERB_LOSE, CALL_RANGE(offset, len), .flags = (is_fill))
#define call_intents_set(regions)	  CALL_OF(VERB_INTENTS_SET, CALL_IN(struct replica_regions, regions))
#define call_made_good()		  CALL_OF(VERB_MADE_GOOD)
#define call_list_cut(cut)		  CALL_OF(VERB_LIST_CUT, CALL_IN(struct replica_cut, cut))
#define call_list_keep(layer_id)	  CALL_OF(VERB_LIST_KEEP, .id = (layer_id))
#define call_list_read(layer_id, first, entries, count)                                                      \
	CALL_OF(VERB_LIST_READ, .id = (layer_id), .number = (first), CALL_OUT(struct recent_entry, entries), \
		CALL_ITEMS(REPLICA_LIST_PIECE, count))
#define call_keep(kind, data, len) CALL_OF(VERB_KEEP, .flags = (kind), .in = (data), .len_bytes = (len))
#define call_seal(epoch, layer_id, layer_name, wall_ns)                                                      \
	CALL_OF(VERB_SEAL, .number = (epoch), .id = (layer_id), .name = (layer_name),                        \
		.created_wall_ns = (wall_ns))
#define call_layer_delete(layer_id) CALL_OF(VERB_LAYER_DELETE, .id = (layer_id))
#define call_layer_rename(layer_id, layer_name)                                                              \
	CALL_OF(VERB_LAYER_RENAME, .id = (layer_id), .name = (layer_name))
#define call_revert(layer_id, head_id) CALL_OF(VERB_REVERT, CALL_LAYERS(layer_id, head_id))
#define call_grow(size_bytes)	       CALL_OF(VERB_GROW, .len_bytes = (size_bytes))
#define call_layers(layers, max, count, filled)                                                              \
	CALL_OF(VERB_LAYERS, CALL_OUT(struct replica_layer, layers), CALL_ITEMS(max, count),                 \
		.filled_count = (filled))
#define call_layer_read(layer_id, data, offset, len)                                                         \
	CALL_OF(VERB_LAYER_READ, .id = (layer_id), .out = (data), CALL_RANGE(offset, len))
#define call_layer_extents(layer_id, since_id, offset, len, extents, max, count)                             \
	CALL_OF(VERB_LAYER_EXTENTS, CALL_LAYERS(layer_id, since_id), CALL_RANGE(offset, len),                \
		CALL_OUT(struct vol_extent, extents), CALL_ITEMS(max, count))
#define call_layer_changes(layer_id, since_id, offset, len, extents, max, count)                             \
	CALL_OF(VERB_LAYER_CHANGES, CALL_LAYERS(layer_id, since_id), CALL_RANGE(offset, len),                \
		CALL_OUT(struct vol_extent, extents), CALL_ITEMS(max, count))
#define call_unchanged_skip(layer_id, since_id, offset, next_bytes)                                          \
	CALL_OF(VERB_UNCHANGED_SKIP, CALL_LAYERS(layer_id, since_id), .offset_bytes = (offset),              \
		CALL_OUT(uint64_t, next_bytes))
#define call_layer_checksums(layer_id, offset, len, crcs)                                                    \
	CALL_OF(VERB_LAYER_CHECKSUMS, .id = (layer_id), CALL_RANGE(offset, len), CALL_OUT(uint32_t, crcs))
#define call_layer_hashes(layer_id, seed, offset, len, hashes)                                               \
	CALL_OF(VERB_LAYER_HASHES, .id = (layer_id), .number = (seed), CALL_RANGE(offset, len),              \
		CALL_OUT(struct block_hash, hashes))
#define call_repair(layer_id, data, offset, len)                                                             \
	CALL_OF(VERB_REPAIR, .id = (layer_id), .in = (data), CALL_RANGE(offset, len))
#define call_unverified(layer_id, offset, len, sums)                                                         \
	CALL_OF(VERB_UNVERIFIED, .id = (layer_id), CALL_RANGE(offset, len), CALL_OUT(uint32_t, sums))
#define call_raw_read(layer_id, data, offset)                                                                \
	CALL_OF(VERB_RAW_READ, .id = (layer_id), .out = (data), CALL_RANGE(offset, POOL_BLOCK_BYTES))
#define call_replace(layer_id, data, offset, len)                                                            \
	CALL_OF(VERB_REPLACE, .id = (layer_id), .in = (data), CALL_RANGE(offset, len))
#define call_stored_checksums(layer_id, offset, len, sums)                                                   \
	CALL_OF(VERB_STORED_CHECKSUMS, .id = (layer_id), CALL_RANGE(offset, len), CALL_OUT(uint32_t, sums))
#define call_lose_with_checksums(sums, offset, len, is_fill)                                                 \
	CALL_OF(VERB_LOSE_WITH_CHECKSUMS, CALL_IN(uint32_t, sums), CALL_RANGE(offset, len),                  \
		.flags = (is_fill))
#define call_space(space) CALL_OF(VERB_SPACE, CALL_OUT(enum replica_space, space))
#define call_layer_usage(layer_id, usage)                                                                    \
	CALL_OF(VERB_LAYER_USAGE, .id = (layer_id), CALL_OUT(struct snapshot_usage, usage))
#define call_join_begin(join_id, size_bytes)                                                                 \
	CALL_OF(VERB_JOIN_BEGIN, .id = (join_id), .len_bytes = (size_bytes))
#define call_fill(data, offset, len) CALL_OF(VERB_FILL, .in = (data), CALL_RANGE(offset, len))
#define call_fill_grow(size_bytes)   CALL_OF(VERB_FILL_GROW, .len_bytes = (size_bytes))
#define call_fill_seal(layer_id, layer_name, wall_ns)                                                        \
	CALL_OF(VERB_FILL_SEAL, .id = (layer_id), .name = (layer_name), .created_wall_ns = (wall_ns))
#define call_join_end() CALL_OF(VERB_JOIN_END)

#endif
