/*
 * call.h: everything that can be asked of a replica, as one struct and one table of verbs.
 *
 *     replica_run(r, call_read(data, offset_bytes, len_bytes))
 *
 * Whatever only passes a call on (the engine's session, the simulator's link) knows no verb. A new verb is a row and a constructor here, a handler in
 * the pool (replica_local.c), and its wire encoding (replica_remote.c, replica_server.c).
 *
 * Each constructor states its verb's contract. replica.h has the terms, the errors and what is durable.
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

/* Suspends. */
OX_CHECKED static inline int replica_run(struct replica *r, const struct replica_call *call)
{
	return r->ops->call(r, call);
}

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

/* ---- sessions and volumes ---- */

/* Opens a session, and fences all earlier ones. The same engine may open again with the same epoch. If the
 * state has `exists` false, other verbs return OXE_NOENT until a create or clone. With epoch 0 and a nil
 * engine id it only reports the state: no session begins or ends, and nothing is stored. */
#define call_open(epoch, engine_id, state)                                                                   \
	CALL_OF(VERB_OPEN, .number = (epoch), .id = (engine_id), CALL_OUT(struct replica_state, state))

/* Checks that the session is alive. The replica itself answers, so an answer proves that no newer primary had
 * opened it when the call was made. The caller may rely on that for lease_ns, at most REPLICA_LEASE_NS. The
 * next open reports what is left of that time. */
#define call_ping(lease_ns) CALL_OF(VERB_PING, .number = (lease_ns))

/* Creates an empty replica. 0 if one with the same spec exists. The spec's name is the volume's name in that
 * pool, and may be a system name (pool.h). */
#define call_create(spec) CALL_OF(VERB_CREATE, CALL_IN(struct volume_spec, spec))

/* Like create, but on top of a sealed layer of another volume in that pool. It takes constant time, and
 * copies nothing. OXE_NOENT: no named layer has this id. */
#define call_clone(spec, layer_id) CALL_OF(VERB_CLONE, CALL_IN(struct volume_spec, spec), .id = (layer_id))

/* Starts or stops copying the data that the replica reads from another volume's layers. The copying runs in
 * the background and across restarts, until the replica needs none of those layers. 0 if it needs none, or is
 * copying already. OXE_BUSY: it is rebuilding. */
#define call_flatten(start) CALL_OF(VERB_FLATTEN, .flags = (start))

/* For a replica whose own metadata is damaged. Deletes all that the pool has of the volume, including a
 * rebuild's new head. The session goes on as if there were no volume, so create comes next. 0 if there is
 * none. OXE_CORRUPT: the pool's catalog is damaged, so no replacement could be created, and nothing is
 * deleted. */
#define call_erase() CALL_OF(VERB_ERASE)

/* ---- the head that takes the writes ---- */

/* As vol_read, vol_write, vol_zero, vol_trim and vol_flush (pool.h). */
#define call_read(data, offset, len) CALL_OF(VERB_READ, .out = (data), CALL_RANGE(offset, len))
#define call_write(data, offset, len, vol_flags)                                                             \
	CALL_OF(VERB_WRITE, .in = (data), CALL_RANGE(offset, len), .flags = (vol_flags))
#define call_zero(offset, len, vol_flags) CALL_OF(VERB_ZERO, CALL_RANGE(offset, len), .flags = (vol_flags))
#define call_trim(offset, len)		  CALL_OF(VERB_TRIM, CALL_RANGE(offset, len))
#define call_flush()			  CALL_OF(VERB_FLUSH)

/* Marks whole blocks as lost, so that reading them fails until they are written (vol_lose). With `is_fill`
 * they are in the old head of a rebuilding replica, as for fill. */
#define call_lose(offset, len, is_fill) CALL_OF(VERB_LOSE, CALL_RANGE(offset, len), .flags = (is_fill))

/* As lose, with vol_lose_with_checksums. It takes 4 KiB to 32 MiB. */
#define call_lose_with_checksums(sums, offset, len, is_fill)                                                 \
	CALL_OF(VERB_LOSE_WITH_CHECKSUMS, CALL_IN(uint32_t, sums), CALL_RANGE(offset, len),                  \
		.flags = (is_fill))

/* Grows the head to this size. */
#define call_grow(size_bytes) CALL_OF(VERB_GROW, .len_bytes = (size_bytes))

/* ---- where replicas may differ ---- */

/* Replaces the write-intent bitmap. Of overlapping calls the last one decides, and they share one write. That
 * costs a journal record (96 bytes and 2 for each region set, at most 3,072) and a device flush, which is
 * shared with all others that wait for one. It waits for no control operation, and works in a full pool. */
#define call_intents_set(regions) CALL_OF(VERB_INTENTS_SET, CALL_IN(struct replica_regions, regions))

/* Ends a resync: the regions that this session's open reported as may_lack now equal a replica that lacks
 * nothing there, or the best one there is. The resynced data need not be flushed, because the intents remain.
 * It costs and waits like intents_set. */
#define call_made_good() CALL_OF(VERB_MADE_GOOD)
/* The same only for the regions that end at or below this offset, which is not 0, so that the next engine goes
 * on from there. It does nothing in a replica with a recent list. */
#define call_made_good_below(offset) CALL_OF(VERB_MADE_GOOD, .len_bytes = (offset))

/* Cuts the recent list. The first cut creates the list, or returns OXE_NOSPC. */
#define call_list_cut(cut) CALL_OF(VERB_LIST_CUT, CALL_IN(struct replica_cut, cut))

/* As vol_recent_keep; the seal makes it durable. It does nothing without a list, or once the layer is
 * sealed. */
#define call_list_keep(layer_id) CALL_OF(VERB_LIST_KEEP, .id = (layer_id))

/* Reads up to REPLICA_LIST_PIECE entries, from index `first` on, of the current list or of the one kept for a
 * layer. A rebuilding replica has instead the list with which it left the in-sync set, until the first fill.
 * OXE_NOENT: there is no such list. */
#define call_list_read(layer_id, first, entries, count)                                                      \
	CALL_OF(VERB_LIST_READ, .id = (layer_id), .number = (first), CALL_OUT(struct recent_entry, entries), \
		CALL_ITEMS(REPLICA_LIST_PIECE, count))

/* ---- notes ---- */

/* Stores a note with the replica, in place of the earlier one of that kind; 0 bytes deletes it. If the
 * metastore's records are lost, these are found as the volume's notes in the pool. `kind` is an enum
 * pool_note_kind other than POOL_NOTE_REPLICA, with at most one REPLICA_KEEP_ flag. */
#define call_keep(kind, data, len) CALL_OF(VERB_KEEP, .flags = (kind), .in = (data), .len_bytes = (len))

/* ---- changing the chain ---- */

/* Seals the head as a layer (S6), and raises the replica's epoch to at least `epoch`. A rebuilding replica
 * seals its new head. 0 if the chain has the layer. The caller has no write in flight. wall_ns is the layer's
 * time of creation, the same on every replica; with 0, the replica uses its own
 * clock. A layer that exists after a power cut has all that was written before it. OXE_EXISTS: the replica is
 * rebuilding, and its old chain has a snapshot with that id. */
#define call_seal(epoch, layer_id, layer_name, wall_ns)                                                      \
	CALL_OF(VERB_SEAL, .number = (epoch), .id = (layer_id), .name = (layer_name),                        \
		.created_wall_ns = (wall_ns))

/* Merges the layer into the one above, in the background. 0 if there is none. OXE_BUSY: it is being read, or
 * is the join layer of a rebuild. OXE_INVAL: it is another volume's. */
#define call_layer_delete(layer_id) CALL_OF(VERB_LAYER_DELETE, .id = (layer_id))

/* OXE_INVAL: the layer is another volume's. */
#define call_layer_rename(layer_id, layer_name)                                                              \
	CALL_OF(VERB_LAYER_RENAME, .id = (layer_id), .name = (layer_name))

/* Goes back to a layer, with a new head whose id is head_id. The caller has no call in flight. OXE_BUSY: the
 * replica is rebuilding. */
#define call_revert(layer_id, head_id) CALL_OF(VERB_REVERT, CALL_LAYERS(layer_id, head_id))

/* ---- reading layers. A NULL layer_id is the head; on a rebuilding replica, the old head ---- */

/* Lists the sealed layers, root first: at most REPLICA_LAYERS_MAX, and OXE_TOOBIG if there are more than
 * `max`. A rebuilding replica lists the *filled layers of its old chain, then those below its new head.
 * `filled` may be NULL. */
#define call_layers(layers, max, count, filled)                                                              \
	CALL_OF(VERB_LAYERS, CALL_OUT(struct replica_layer, layers), CALL_ITEMS(max, count),                 \
		.filled_count = (filled))

/* As vol_read and vol_extents. The volume's own id stands for the new head of a rebuilding replica, in which
 * unwritten blocks read as zeroes. */
#define call_layer_read(layer_id, data, offset, len)                                                         \
	CALL_OF(VERB_LAYER_READ, .id = (layer_id), .out = (data), CALL_RANGE(offset, len))
#define call_layer_extents(layer_id, since_id, offset, len, extents, max, count)                             \
	CALL_OF(VERB_LAYER_EXTENTS, CALL_LAYERS(layer_id, since_id), CALL_RANGE(offset, len),                \
		CALL_OUT(struct vol_extent, extents), CALL_ITEMS(max, count))

/* As vol_changes. */
#define call_layer_changes(layer_id, since_id, offset, len, extents, max, count)                             \
	CALL_OF(VERB_LAYER_CHANGES, CALL_LAYERS(layer_id, since_id), CALL_RANGE(offset, len),                \
		CALL_OUT(struct vol_extent, extents), CALL_ITEMS(max, count))

/* As vol_unchanged_skip, from `offset` to *next_bytes. A replica that lacks this verb, such as a remote one,
 * skips nothing and returns 0. */
#define call_unchanged_skip(layer_id, since_id, offset, next_bytes)                                          \
	CALL_OF(VERB_UNCHANGED_SKIP, CALL_LAYERS(layer_id, since_id), .offset_bytes = (offset),              \
		CALL_OUT(uint64_t, next_bytes))

/* The CRC-32C of every REPLICA_CHECKSUM_BYTES of the range. The offset and the length are multiples of that,
 * but the last block may be shorter at the volume's end. */
#define call_layer_checksums(layer_id, offset, len, crcs)                                                    \
	CALL_OF(VERB_LAYER_CHECKSUMS, .id = (layer_id), CALL_RANGE(offset, len), CALL_OUT(uint32_t, crcs))

/* The same with block_hash. Only this tells whether two replicas hold the same data. */
#define call_layer_hashes(layer_id, seed, offset, len, hashes)                                               \
	CALL_OF(VERB_LAYER_HASHES, .id = (layer_id), .number = (seed), CALL_RANGE(offset, len),              \
		CALL_OUT(struct block_hash, hashes))

/* ---- damaged blocks, in a layer or (NULL) the head ---- */

/* As vol_repair. */
#define call_repair(layer_id, data, offset, len)                                                             \
	CALL_OF(VERB_REPAIR, .id = (layer_id), .in = (data), CALL_RANGE(offset, len))

/* As vol_interrupted. The replica's reads refuse such blocks. */
#define call_unverified(layer_id, offset, len, sums)                                                         \
	CALL_OF(VERB_UNVERIFIED, .id = (layer_id), CALL_RANGE(offset, len), CALL_OUT(uint32_t, sums))

/* As vol_raw_read. */
#define call_raw_read(layer_id, data, offset)                                                                \
	CALL_OF(VERB_RAW_READ, .id = (layer_id), .out = (data), CALL_RANGE(offset, POOL_BLOCK_BYTES))

/* As vol_replace. It changes the block for every layer and clone that shares it, so it is only for verified
 * data. */
#define call_replace(layer_id, data, offset, len)                                                            \
	CALL_OF(VERB_REPLACE, .id = (layer_id), .in = (data), CALL_RANGE(offset, len))

/* As vol_stored_checksums. */
#define call_stored_checksums(layer_id, offset, len, sums)                                                   \
	CALL_OF(VERB_STORED_CHECKSUMS, .id = (layer_id), CALL_RANGE(offset, len), CALL_OUT(uint32_t, sums))

/* ---- space ---- */

/* Can the pool take new data? It is answered from memory. */
#define call_space(space) CALL_OF(VERB_SPACE, CALL_OUT(enum replica_space, space))

/* The space that the layer takes in this replica's pool. It takes time in proportion to what is allocated
 * (pool.h). */
#define call_layer_usage(layer_id, usage)                                                                    \
	CALL_OF(VERB_LAYER_USAGE, .id = (layer_id), CALL_OUT(struct snapshot_usage, usage))

/* ---- rebuilding (V8) ---- */

/* Creates a new, empty head of this size beside the chain, for the join layer `join_id`. 0 if that exists; a
 * new head for another join layer is discarded first. From then on read, write, zero, trim, flush, seal and
 * intents_set apply to the new head. */
#define call_join_begin(join_id, size_bytes)                                                                 \
	CALL_OF(VERB_JOIN_BEGIN, .id = (join_id), .len_bytes = (size_bytes))

/* Writes to the old head. With `data` NULL it writes zeroes. */
#define call_fill(data, offset, len) CALL_OF(VERB_FILL, .in = (data), CALL_RANGE(offset, len))

/* Gives the old head this size. If it is larger, the rest is zeroed, so that it reads as zeroes should the
 * volume grow again. No layer may stand on a larger one: join_end is OXE_INVAL then. The caller fills nothing
 * beyond the size meanwhile. */
#define call_fill_grow(size_bytes) CALL_OF(VERB_FILL_GROW, .len_bytes = (size_bytes))

/* Flushes what was filled, and seals the old head as this layer, as seal does. 0 if the old chain has it. */
#define call_fill_seal(layer_id, layer_name, wall_ns)                                                        \
	CALL_OF(VERB_FILL_SEAL, .id = (layer_id), .name = (layer_name), .created_wall_ns = (wall_ns))

/* Puts the new head on top of the old chain. The caller has no write in flight. 0 if that is done already, or
 * the replica is not rebuilding. OXE_INVAL: the chain's newest layer is not the join layer, or something was
 * filled since. OXE_EXISTS: a layer of each chain has the same name; rename or delete the old one first. */
#define call_join_end() CALL_OF(VERB_JOIN_END)

#endif
