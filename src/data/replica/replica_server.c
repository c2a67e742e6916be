/*
 * replica_server.c: commands decoded, verbs called, answers encoded. What comes from outside is checked here for what it is made of; what it
 * means is checked by the copy. Answers are made in the memory that came with the command: nothing is allocated for it.
 */
#include "data/replica/replica_server.h"

#include "base/log.h"
#include "base/prng.h"
#include "data/nvme/nvme_nqn.h"
#include "data/replica/call.h"
#include "data/replica/replica_server_impl.h"
#include "data/replica/replica_wire.h"
#include "rt/pacer.h"

#define MALFORMED  ((uint16_t)(NVME_STATUS_INVALID_FIELD | NVME_STATUS_DNR))
#define OFFSET_END VOLUME_SIZE_MAX

struct replica_session {
	struct replica_server *server;
	struct replica_shard *shard;
	struct list link;
	struct uuid pool_id, volume_id;
	struct nvme_secret secret; /* that its connections proved */
	struct replica *replica;   /* NULL: never opened, or evicted */
	struct fmutex opening;
	struct rt_group under_way; /* of the replica */
	bool is_closing, is_misplaced;
	struct waitq closed;
	uint64_t intents_number; /* the newest set, */
	struct replica_regions intents;
	struct pacer_client paced[2]; /* reads, and writes */
};

/* A command while it is carried out. A verb returns an OXE_ code, or sets `malformed`. */
struct asked {
	struct replica_session *session;
	struct replica *replica;
	const struct nvme_sqe *sqe;
	const struct replica_wire_sqe *wire; /* the same */
	void *data;
	uint32_t data_bytes, answer_bytes;
	uint64_t result;
	bool malformed;
};

static int malformed(struct asked *a)
{
	a->malformed = true;
	return 0;
}

static struct uuid id_of(const uint8_t wire[16])
{
	struct uuid id;
	memcpy(id.b, wire, sizeof(id.b));
	return id;
}

static uint64_t value_of(const struct asked *a)
{
	return le64_get(a->wire->value);
}

static const char *name_of(const struct replica_wire_name *name)
{
	return memchr(name->name, 0, sizeof(name->name)) ? name->name : NULL;
}

/* ---- the head: commands of NVMe ---------------------------------------------------------------------------------------------- */

struct range {
	uint64_t offset_bytes, len_bytes;
};

/* False: no volume is so large. */
static bool range_of(uint64_t lba, uint64_t blocks, struct range *out)
{
	const uint64_t end = OFFSET_END / REPLICA_WIRE_LBA;
	if (lba > end || blocks > end - lba)
		return false;
	*out = (struct range){lba * REPLICA_WIRE_LBA, blocks * REPLICA_WIRE_LBA};
	return true;
}

static int verb_read(struct asked *a)
{
	struct range at;
	if ((uint64_t)nvme_rw_blocks(a->sqe) * REPLICA_WIRE_LBA != a->data_bytes)
		return malformed(a);
	if (!range_of(nvme_rw_lba(a->sqe), nvme_rw_blocks(a->sqe), &at))
		return OXE_RANGE;
	a->answer_bytes = a->data_bytes;
	return replica_run(a->replica, call_read(a->data, at.offset_bytes, at.len_bytes));
}

static unsigned flags_of(const struct asked *a)
{
	return (le32_get(a->sqe->cdw12) & NVME_RW_FUA ? VOL_FUA : 0) |
	       (le32_get(a->sqe->cdw14) & RECENT_TAG_MASK) << REPLICA_TAG_SHIFT;
}

static int verb_write(struct asked *a)
{
	struct range at;
	if ((uint64_t)nvme_rw_blocks(a->sqe) * REPLICA_WIRE_LBA != a->data_bytes)
		return malformed(a);
	if (!range_of(nvme_rw_lba(a->sqe), nvme_rw_blocks(a->sqe), &at))
		return OXE_RANGE;
	return replica_run(a->replica, call_write(a->data, at.offset_bytes, at.len_bytes, flags_of(a)));
}

static int verb_zero(struct asked *a)
{
	struct range at;
	unsigned no_hole = le32_get(a->sqe->cdw12) & NVME_RW_DEALLOCATE ? 0 : VOL_NO_HOLE;
	if (!range_of(nvme_rw_lba(a->sqe), nvme_rw_blocks(a->sqe), &at))
		return OXE_RANGE;
	return replica_run(a->replica, call_zero(at.offset_bytes, at.len_bytes, flags_of(a) | no_hole));
}

static int verb_trim(struct asked *a)
{
	const struct nvme_dsm_range *ranges = a->data;
	uint32_t count = (le32_get(a->sqe->cdw10) & 0xff) + 1;
	struct range at;
	int err = 0;
	if (count * sizeof(*ranges) > a->data_bytes)
		return malformed(a);
	if (!(le32_get(a->sqe->cdw11) & NVME_DSM_CDW11_DEALLOCATE))
		return 0; /* a hint we have no use for */
	for (uint32_t i = 0; !err && i < count; i++) {
		if (!range_of(le64_get(ranges[i].lba), le32_get(ranges[i].blocks), &at))
			return OXE_RANGE;
		err = replica_run(a->replica, call_trim(at.offset_bytes, at.len_bytes));
	}
	return err;
}

static int verb_flush(struct asked *a)
{
	return replica_run(a->replica, call_flush());
}

/* ---- sessions' own ------------------------------------------------------------------------------------------------------------- */

static int verb_ping(struct asked *a)
{
	return replica_run(a->replica, call_ping(u64_min(value_of(a), REPLICA_LEASE_NS)));
}

/* As both have it; layer_id NULL: the copy is empty. */
static int create(struct asked *a, const struct uuid *layer_id)
{
	const struct replica_wire_spec *w = a->data;
	struct volume_spec spec = {.id = id_of(w->id),
				   .size_bytes = le64_get(w->size_bytes),
				   .lba_bytes = le32_get(w->lba_bytes)};
	if (!name_of(&w->name))
		return malformed(a);
	memcpy(spec.name, w->name.name, sizeof(spec.name));
	return layer_id ? replica_run(a->replica, call_clone(&spec, layer_id))
			: replica_run(a->replica, call_create(&spec));
}

static int verb_create(struct asked *a)
{
	return create(a, NULL);
}

static int verb_clone(struct asked *a)
{
	struct uuid layer_id = id_of(a->wire->id);
	return create(a, &layer_id);
}

static int verb_flatten(struct asked *a)
{
	return replica_run(a->replica, call_flatten(value_of(a) != 0));
}

static int verb_erase(struct asked *a)
{
	return replica_run(a->replica, call_erase());
}

static void state_put(const struct replica_state *state, struct replica_wire_state *w)
{
	*w = (struct replica_wire_state){
		.major = le16_of(REPLICA_WIRE_MAJOR),
		.minor = le16_of(REPLICA_WIRE_MINOR),
		.flags = (uint8_t)((state->exists ? REPLICA_WIRE_EXISTS : 0) |
				   (state->is_joining ? REPLICA_WIRE_JOINING : 0) |
				   (state->fill_begun ? REPLICA_WIRE_FILL_BEGUN : 0) |
				   REPLICA_WIRE_HAS_CHECKSUMS |
				   (state->lacks_the_last ? REPLICA_WIRE_LACKS_THE_LAST : 0)),
		.list_flags =
			(uint8_t)(REPLICA_WIRE_CAN_LIST | (state->has_list ? REPLICA_WIRE_HAS_LIST : 0) |
				  (state->has_rejections ? REPLICA_WIRE_HAS_REJECTIONS : 0)),
		.epoch_before = le64_of(state->epoch_before),
		.size_bytes = le64_of(state->size_bytes),
		.lba_bytes = le32_of(state->lba_bytes),
		.lease_wait_us = le32_of((uint32_t)u64_div_up(state->lease_wait_ns, NS_PER_US)),
		.intents = state->intents,
		.may_lack = state->may_lack,
	};
	memcpy(w->boot_id, state->boot_id.b, sizeof(w->boot_id));
	memcpy(w->join_id, state->join_id.b, sizeof(w->join_id));
}

static int verb_open(struct asked *a)
{
	struct replica_session *s = a->session;
	struct uuid engine_id = id_of(a->wire->id);
	struct replica_state state;
	int err = replica_run(a->replica, call_open(value_of(a), &engine_id, &state));
	if (err)
		return err;
	s->intents_number = 0;
	state_put(&state, a->data);
	a->answer_bytes = sizeof(struct replica_wire_state);
	const bool wraps =
		nvme_secret_is_set(&s->secret) && a->data_bytes >= sizeof(struct replica_wire_open_wrapped);
	if (wraps)
		((struct replica_wire_state *)a->data)->flags |= REPLICA_WIRE_WRAPS;
	if (!state.keepsake_is_known || a->data_bytes < sizeof(struct replica_wire_open))
		return 0;
	struct replica_wire_keepsake *keepsake = &((struct replica_wire_open *)a->data)->keepsake;
	*keepsake = (struct replica_wire_keepsake){.len_bytes = le32_of(state.keepsake_bytes)};
	memcpy(keepsake->bytes, state.keepsake, state.keepsake_bytes);
	a->answer_bytes = wraps ? sizeof(struct replica_wire_open_wrapped) : sizeof(struct replica_wire_open);
	if (wraps)
		nvme_wrap(rt_current(), &s->secret, keepsake, sizeof(*keepsake),
			  &((struct replica_wire_open_wrapped *)a->data)->wrap);
	return 0;
}

/* Two connections keep no order: what was asked earlier and comes later must not undo what was asked last. */
static int verb_intents_set(struct asked *a)
{
	struct replica_session *s = a->session;
	if (value_of(a) > s->intents_number) {
		s->intents_number = value_of(a);
		memcpy(&s->intents, a->data, sizeof(s->intents));
	}
	return replica_run(a->replica, call_intents_set(&s->intents));
}

static int verb_made_good(struct asked *a)
{
	return replica_run(a->replica, value_of(a) ? call_made_good_below(value_of(a)) : call_made_good());
}

static int verb_keep(struct asked *a)
{
	uint32_t kind = (uint32_t)value_of(a) & ~REPLICA_WIRE_KEEP_WRAPPED,
		 len_bytes = (uint32_t)(value_of(a) >> 32);
	const size_t wrap_bytes = value_of(a) & REPLICA_WIRE_KEEP_WRAPPED ? sizeof(struct nvme_wrap) : 0;
	if ((kind & ~REPLICA_KEEP_FLAGS) >= POOL_NOTE_KINDS || len_bytes > POOL_NOTE_BYTES_MAX ||
	    len_bytes + wrap_bytes > a->data_bytes)
		return malformed(a);
	if (wrap_bytes && nvme_unwrap(&a->session->secret, a->data, len_bytes,
				      (const struct nvme_wrap *)((uint8_t *)a->data + len_bytes)))
		return OXE_PROTO;
	return replica_run(a->replica, call_keep(kind, a->data, len_bytes));
}

/* ---- layers ---------------------------------------------------------------------------------------------------------------------- */

static int verb_seal(struct asked *a)
{
	struct uuid layer_id = id_of(a->wire->id);
	const char *name = name_of(a->data);
	if (!name)
		return malformed(a);
	return replica_run(a->replica,
			   call_seal(value_of(a), &layer_id, name, le64_get(a->wire->created_wall_ns)));
}

static int verb_layer_delete(struct asked *a)
{
	struct uuid layer_id = id_of(a->wire->id);
	return replica_run(a->replica, call_layer_delete(&layer_id));
}

static int verb_layer_rename(struct asked *a)
{
	struct uuid layer_id = id_of(a->wire->id);
	const char *name = name_of(a->data);
	return name ? replica_run(a->replica, call_layer_rename(&layer_id, name)) : malformed(a);
}

static int verb_revert(struct asked *a)
{
	struct uuid layer_id = id_of(a->wire->id), head_id = id_of(a->wire->other_id);
	return replica_run(a->replica, call_revert(&layer_id, &head_id));
}

static int verb_grow(struct asked *a)
{
	return replica_run(a->replica, call_grow(value_of(a)));
}

/* Each where the layer itself was. */
static void layers_put(void *data, size_t count)
{
	static_assert(sizeof(struct replica_layer) == sizeof(struct replica_wire_layer) &&
			      _Alignof(struct replica_layer) <= RT_IO_ALIGN,
		      "a list of one kind has room for the other");
	const struct replica_layer *layers = data;
	struct replica_wire_layer *w = data;
	for (size_t i = 0; i < count; i++) {
		struct replica_layer l = layers[i];
		w[i] = (struct replica_wire_layer){.size_bytes = le64_of(l.size_bytes),
						   .created_wall_ns = le64_of(l.created_wall_ns)};
		memcpy(w[i].id, l.id.b, sizeof(w[i].id));
		memcpy(w[i].name.name, l.name, strlen(l.name));
	}
}

static int verb_layers(struct asked *a)
{
	size_t max = u64_min(a->data_bytes / sizeof(struct replica_wire_layer), REPLICA_LAYERS_MAX);
	size_t count = 0, filled_count = 0;
	int err = replica_run(a->replica, call_layers(a->data, max, &count, &filled_count));
	if (err)
		return err;
	layers_put(a->data, count);
	a->answer_bytes = (uint32_t)(count * sizeof(struct replica_wire_layer));
	a->result = count | (uint64_t)filled_count << 32;
	return 0;
}

/* NULL: the head. */
static const struct uuid *layer_or_head(const uint8_t wire[16], struct uuid *id)
{
	*id = id_of(wire);
	return uuid_is_nil(id) ? NULL : id;
}

static int verb_layer_read(struct asked *a)
{
	struct uuid id;
	a->answer_bytes = a->data_bytes;
	return replica_run(a->replica, call_layer_read(layer_or_head(a->wire->id, &id), a->data, value_of(a),
						       a->data_bytes));
}

static void extents_put(void *data, size_t count)
{
	static_assert(sizeof(struct vol_extent) == sizeof(struct replica_wire_extent),
		      "a list of one kind has room for the other");
	const struct vol_extent *extents = data;
	struct replica_wire_extent *w = data;
	for (size_t i = 0; i < count; i++) {
		struct vol_extent e = extents[i];
		w[i] = (struct replica_wire_extent){.offset_bytes = le64_of(e.offset_bytes),
						    .len_bytes = le64_of(e.len_bytes),
						    .flags = le32_of(e.flags)};
	}
}

static int verb_extents(struct asked *a)
{
	struct uuid id, since_id;
	size_t count = 0;
	size_t max = u64_min(a->data_bytes / sizeof(struct replica_wire_extent), REPLICA_WIRE_EXTENTS_MAX);
	uint64_t first = value_of(a) & (((uint64_t)1 << REPLICA_WIRE_SECTOR_BITS) - 1);
	uint64_t sectors = (value_of(a) >> REPLICA_WIRE_SECTOR_BITS) + 1;
	if (max == 0)
		return malformed(a);
	struct replica_call call = *call_layer_extents(
		layer_or_head(a->wire->id, &id), layer_or_head(a->wire->other_id, &since_id),
		first * REPLICA_WIRE_LBA, sectors * REPLICA_WIRE_LBA, a->data, max, &count);
	if (a->wire->opcode == REPLICA_WIRE_CHANGES)
		call.verb = VERB_LAYER_CHANGES;
	int err = replica_run(a->replica, &call);
	if (err)
		return err;
	extents_put(a->data, count);
	a->answer_bytes = (uint32_t)(count * sizeof(struct replica_wire_extent));
	a->result = count;
	return 0;
}

static int verb_checksums(struct asked *a)
{
	struct uuid id;
	uint64_t count = a->data_bytes / sizeof(uint32_t);
	if (a->data_bytes % sizeof(uint32_t) || count * REPLICA_CHECKSUM_BYTES > REPLICA_WIRE_CHECKED_MAX)
		return malformed(a);
	a->answer_bytes = a->data_bytes;
	if (a->sqe->opcode == REPLICA_WIRE_UNVERIFIED)
		return replica_run(a->replica, call_unverified(layer_or_head(a->wire->id, &id), value_of(a),
							       count * REPLICA_CHECKSUM_BYTES, a->data));
	if (a->sqe->opcode == REPLICA_WIRE_STORED_CHECKSUMS)
		return replica_run(a->replica,
				   call_stored_checksums(layer_or_head(a->wire->id, &id), value_of(a),
							 count * REPLICA_CHECKSUM_BYTES, a->data));
	return replica_run(a->replica, call_layer_checksums(layer_or_head(a->wire->id, &id), value_of(a),
							    count * REPLICA_CHECKSUM_BYTES, a->data));
}

static int verb_hashes(struct asked *a)
{
	struct uuid id;
	const uint64_t len_bytes = a->data_bytes / sizeof(struct block_hash) * REPLICA_CHECKSUM_BYTES;
	if (a->data_bytes % sizeof(struct block_hash) || len_bytes > REPLICA_WIRE_CHECKED_MAX)
		return malformed(a);
	a->answer_bytes = a->data_bytes;
	return replica_run(a->replica,
			   call_layer_hashes(layer_or_head(a->wire->id, &id), le64_get(a->wire->seed),
					     value_of(a), len_bytes, a->data));
}

static int verb_raw_read(struct asked *a)
{
	struct uuid id;
	a->answer_bytes = POOL_BLOCK_BYTES;
	return replica_run(a->replica, call_raw_read(layer_or_head(a->wire->id, &id), a->data, value_of(a)));
}

static int verb_list(struct asked *a)
{
	struct uuid id;
	const struct uuid *layer_id = layer_or_head(a->wire->id, &id);
	size_t count = 0;
	if (a->sqe->opcode == REPLICA_WIRE_LIST_CUT)
		return replica_run(a->replica, call_list_cut(a->data));
	if (a->sqe->opcode == REPLICA_WIRE_LIST_KEEP)
		return replica_run(a->replica, call_list_keep(&id));
	const int err = replica_run(a->replica, call_list_read(layer_id, value_of(a), a->data, &count));
	a->answer_bytes = (uint32_t)(count * sizeof(struct recent_entry));
	a->result = count;
	return err;
}

static int verb_space(struct asked *a)
{
	enum replica_space space = REPLICA_HAS_SPACE;
	int err = replica_run(a->replica, call_space(&space));
	a->result = space;
	return err;
}

static int verb_usage(struct asked *a)
{
	struct uuid layer_id = id_of(a->wire->id);
	struct snapshot_usage usage;
	int err = replica_run(a->replica, call_layer_usage(&layer_id, &usage));
	if (err)
		return err;
	struct replica_wire_usage w = {.referenced_bytes = le64_of(usage.referenced_bytes),
				       .exclusive_bytes = le64_of(usage.exclusive_bytes),
				       .shared_bytes = le64_of(usage.shared_bytes)};
	memcpy(a->data, &w, sizeof(w));
	a->answer_bytes = sizeof(w);
	return 0;
}

/* ---- joining --------------------------------------------------------------------------------------------------------------------- */

static int verb_join_begin(struct asked *a)
{
	struct uuid join_id = id_of(a->wire->id);
	return replica_run(a->replica, call_join_begin(&join_id, value_of(a)));
}

static int verb_fill(struct asked *a)
{
	return replica_run(a->replica, call_fill(a->data, value_of(a), a->data_bytes));
}

static int verb_fill_zeroes(struct asked *a)
{
	return replica_run(a->replica, call_fill(NULL, value_of(a), le64_get(a->wire->len_bytes)));
}

/* An id that is not nil says that it is the old head's. */
static int verb_lose(struct asked *a)
{
	struct uuid is_fill = id_of(a->wire->id);
	return replica_run(a->replica,
			   call_lose(value_of(a), le64_get(a->wire->len_bytes), !uuid_is_nil(&is_fill)));
}

static int verb_repair(struct asked *a)
{
	struct uuid id;
	return replica_run(a->replica,
			   call_repair(layer_or_head(a->wire->id, &id), a->data, value_of(a), a->data_bytes));
}

static int verb_replace(struct asked *a)
{
	struct uuid id;
	return replica_run(a->replica, call_replace(layer_or_head(a->wire->id, &id), a->data, value_of(a),
						    a->data_bytes));
}

static int verb_lose_with_checksums(struct asked *a)
{
	struct uuid is_fill = id_of(a->wire->id);
	uint64_t len_bytes = a->data_bytes / sizeof(uint32_t) * REPLICA_CHECKSUM_BYTES;
	if (a->data_bytes % sizeof(uint32_t) || len_bytes > REPLICA_WIRE_CHECKED_MAX)
		return malformed(a);
	return replica_run(a->replica,
			   call_lose_with_checksums(a->data, value_of(a), len_bytes, !uuid_is_nil(&is_fill)));
}

static int verb_accept(struct asked *a)
{
	struct uuid id;
	if (le64_get(a->wire->len_bytes) > REPLICA_WIRE_CHECKED_MAX)
		return malformed(a);
	return replica_run(a->replica, call_repair(layer_or_head(a->wire->id, &id), NULL, value_of(a),
						   le64_get(a->wire->len_bytes)));
}

static int verb_fill_grow(struct asked *a)
{
	return replica_run(a->replica, call_fill_grow(value_of(a)));
}

static int verb_fill_seal(struct asked *a)
{
	struct uuid layer_id = id_of(a->wire->id);
	const char *name = name_of(a->data);
	if (!name)
		return malformed(a);
	return replica_run(a->replica, call_fill_seal(&layer_id, name, le64_get(a->wire->created_wall_ns)));
}

static int verb_join_end(struct asked *a)
{
	return replica_run(a->replica, call_join_end());
}

/* ---- which ----------------------------------------------------------------------------------------------------------------------- */

enum data_rule { ANY, AT_LEAST, EXACTLY };

static const struct verb {
	int (*run)(struct asked *a);
	enum data_rule rule;
	uint32_t data_bytes;
} verbs[256] = {
	[NVME_IO_READ] = {verb_read, AT_LEAST, REPLICA_WIRE_LBA},
	[NVME_IO_WRITE] = {verb_write, AT_LEAST, REPLICA_WIRE_LBA},
	[NVME_IO_WRITE_ZEROES] = {verb_zero, ANY, 0},
	[NVME_IO_DATASET_MANAGEMENT] = {verb_trim, AT_LEAST, sizeof(struct nvme_dsm_range)},
	[NVME_IO_FLUSH] = {verb_flush, ANY, 0},
	[REPLICA_WIRE_PING] = {verb_ping, ANY, 0},
	[REPLICA_WIRE_CREATE] = {verb_create, EXACTLY, sizeof(struct replica_wire_spec)},
	[REPLICA_WIRE_OPEN] = {verb_open, ANY, 0}, /* its version comes first */
	[REPLICA_WIRE_LAYER_DELETE] = {verb_layer_delete, ANY, 0},
	[REPLICA_WIRE_INTENTS_SET] = {verb_intents_set, EXACTLY, sizeof(struct replica_regions)},
	[REPLICA_WIRE_LAYERS] = {verb_layers, ANY, 0},
	[REPLICA_WIRE_REVERT] = {verb_revert, ANY, 0},
	[REPLICA_WIRE_SEAL] = {verb_seal, EXACTLY, sizeof(struct replica_wire_name)},
	[REPLICA_WIRE_LAYER_READ] = {verb_layer_read, AT_LEAST, 1},
	[REPLICA_WIRE_GROW] = {verb_grow, ANY, 0},
	[REPLICA_WIRE_LAYER_RENAME] = {verb_layer_rename, EXACTLY, sizeof(struct replica_wire_name)},
	[REPLICA_WIRE_CHANGES] = {verb_extents, AT_LEAST, sizeof(struct replica_wire_extent)},
	[REPLICA_WIRE_EXTENTS] = {verb_extents, AT_LEAST, sizeof(struct replica_wire_extent)},
	[REPLICA_WIRE_JOIN_BEGIN] = {verb_join_begin, ANY, 0},
	[REPLICA_WIRE_FILL] = {verb_fill, AT_LEAST, 1},
	[REPLICA_WIRE_CHECKSUMS] = {verb_checksums, AT_LEAST, sizeof(uint32_t)},
	[REPLICA_WIRE_FILL_ZEROES] = {verb_fill_zeroes, ANY, 0},
	[REPLICA_WIRE_FILL_SEAL] = {verb_fill_seal, EXACTLY, sizeof(struct replica_wire_name)},
	[REPLICA_WIRE_FILL_GROW] = {verb_fill_grow, ANY, 0},
	[REPLICA_WIRE_JOIN_END] = {verb_join_end, ANY, 0},
	[REPLICA_WIRE_SPACE] = {verb_space, ANY, 0},
	[REPLICA_WIRE_MADE_GOOD] = {verb_made_good, ANY, 0},
	[REPLICA_WIRE_KEEP] = {verb_keep, ANY, 0},
	[REPLICA_WIRE_CLONE] = {verb_clone, EXACTLY, sizeof(struct replica_wire_spec)},
	[REPLICA_WIRE_USAGE] = {verb_usage, EXACTLY, sizeof(struct replica_wire_usage)},
	[REPLICA_WIRE_FLATTEN] = {verb_flatten, ANY, 0},
	[REPLICA_WIRE_ERASE] = {verb_erase, ANY, 0},
	[REPLICA_WIRE_LOSE] = {verb_lose, ANY, 0},
	[REPLICA_WIRE_REPAIR] = {verb_repair, AT_LEAST, 1},
	[REPLICA_WIRE_ACCEPT] = {verb_accept, ANY, 0},
	[REPLICA_WIRE_UNVERIFIED] = {verb_checksums, AT_LEAST, sizeof(uint32_t)},
	[REPLICA_WIRE_REPLACE] = {verb_replace, AT_LEAST, 1},
	[REPLICA_WIRE_STORED_CHECKSUMS] = {verb_checksums, AT_LEAST, sizeof(uint32_t)},
	[REPLICA_WIRE_LOSE_WITH_CHECKSUMS] = {verb_lose_with_checksums, AT_LEAST, sizeof(uint32_t)},
	[REPLICA_WIRE_HASHES] = {verb_hashes, AT_LEAST, sizeof(struct block_hash)},
	[REPLICA_WIRE_RAW_READ] = {verb_raw_read, EXACTLY, POOL_BLOCK_BYTES},
	[REPLICA_WIRE_LIST_KEEP] = {verb_list, ANY, 0},
	[REPLICA_WIRE_LIST_CUT] = {verb_list, EXACTLY, sizeof(struct replica_cut)},
	[REPLICA_WIRE_LIST_READ] = {verb_list, EXACTLY, REPLICA_LIST_PIECE * sizeof(struct recent_entry)},
};

static uint16_t check(const struct asked *a, const struct verb *v)
{
	uint32_t nsid = le32_get(a->sqe->nsid);
	if (!v->run)
		return NVME_STATUS_INVALID_OPCODE | NVME_STATUS_DNR;
	if (nsid != 1 && !(nsid == NVME_NSID_ALL && a->sqe->opcode == NVME_IO_FLUSH))
		return NVME_STATUS_INVALID_NAMESPACE | NVME_STATUS_DNR;
	if ((v->rule == AT_LEAST && a->data_bytes < v->data_bytes) ||
	    (v->rule == EXACTLY && a->data_bytes != v->data_bytes))
		return MALFORMED;
	return 0;
}

/* ---- sessions ------------------------------------------------------------------------------------------------------------------- */

static uint16_t settle(struct asked *a, int err)
{
	if (!err && !a->malformed)
		return 0;
	a->answer_bytes = 0;
	return a->malformed ? MALFORMED : replica_wire_status_of(err);
}

static uint16_t run(struct asked *a, const struct verb *v)
{
	struct replica_session *s = a->session;
	a->replica = s->replica;
	if (!a->replica)
		return replica_wire_status_of(OXE_CLOSED);
	const uint8_t opcode = a->sqe->opcode;
	const uint64_t arrival_ns = pacer_arrival_ns(rt_current());
	group_add(&s->under_way, 1);
	if (replica_wire_is_background(opcode))
		pacer_piece_begin();
	int err = v->run(a);
	/* It is the primary that rests, because it may hold a range that its own clients need until it has this reply. */
	if (replica_wire_is_background(opcode)) {
		pacer_piece_end();
		a->result = pacer_rest_ns();
	} else if (opcode == NVME_IO_READ || opcode == NVME_IO_WRITE) {
		pacer_request_end(&s->paced[opcode == NVME_IO_WRITE], arrival_ns,
				  rt_now_exact_ns(rt_current()));
	}
	group_done(&s->under_way);
	return settle(a, err);
}

/* Whatever else an open of another version may say, this it says in the same place. */
static bool speaks_ours(struct asked *a)
{
	const struct replica_wire_version *w = &a->wire->version;
	if (le16_get(w->major) == REPLICA_WIRE_MAJOR && wire_is_supported(le16_get(w->minor)))
		return true;
	a->result = REPLICA_WIRE_MAJOR | REPLICA_WIRE_MINOR << 16;
	LOG_WARN("replica.version", "a primary uses an incompatible replication protocol version",
		 F_UUID("pool", &a->session->pool_id), F_UUID("volume", &a->session->volume_id),
		 F_U64("its", le16_get(w->major)), F_U64("its_minor", le16_get(w->minor)),
		 F_U64("ours", REPLICA_WIRE_MAJOR), F_U64("our_minor", REPLICA_WIRE_MINOR),
		 F_STR("hint", "upgrade the node that has the older version"));
	return false;
}

static struct rt *replica_server_reactor(const struct replica_server *server, const struct uuid *pool_id)
{
	RT_VISIT(rt_control(rt_current()));
	return server->reactor_find ? server->reactor_find(server->ctx, pool_id) : rt_current();
}

/* One at a time: each session has one replica. */
static uint16_t open(struct asked *a, const struct verb *v)
{
	struct replica_session *s = a->session;
	if (!speaks_ours(a))
		return replica_wire_status_of(OXE_VERSION);
	if (a->data_bytes < sizeof(struct replica_wire_state))
		return MALFORMED;
	fmutex_lock(&s->opening);
	while (s->is_closing)
		waitq_wait(&s->closed);
	if (!s->replica)
		s->replica = s->server->replica_new(s->server, &s->pool_id, &s->volume_id);
	s->is_misplaced = !s->replica && replica_server_reactor(s->server, &s->pool_id) != s->shard->rt;
	uint16_t status = s->replica ? run(a, v) : replica_wire_status_of(OXE_NOTREADY);
	fmutex_unlock(&s->opening);
	return status;
}

uint16_t replica_session_command(struct replica_session *s, const struct nvme_sqe *sqe, void *data,
				 uint32_t data_bytes, uint32_t *answer_bytes, uint64_t *result)
{
	RT_VISIT(s->shard->rt);
	const struct verb *v = &verbs[sqe->opcode];
	struct asked a = {
		.session = s, .sqe = sqe, .wire = (const void *)sqe, .data = data, .data_bytes = data_bytes};
	uint16_t status = check(&a, v);
	if (!status)
		status = sqe->opcode == REPLICA_WIRE_OPEN ? open(&a, v) : run(&a, v);
	*answer_bytes = a.answer_bytes;
	*result = a.result;
	return status;
}

struct replica_session *replica_session_new(struct replica_server *server, struct replica_shard *shard,
					    const struct uuid *pool_id, const struct uuid *volume_id,
					    const struct nvme_secret *secret)
{
	RT_CLAIM(shard->rt);
	struct replica_session *s = mem_zalloc(sizeof(*s));
	s->server = server;
	s->pool_id = *pool_id;
	s->volume_id = *volume_id;
	s->secret = *secret;
	fmutex_init(&s->opening);
	group_init(&s->under_way);
	waitq_init(&s->closed);
	s->shard = shard;
	list_add_tail(&s->shard->sessions, &s->link);
	return s;
}

bool replica_session_is_misplaced(const struct replica_session *s)
{
	return s->is_misplaced;
}

/* Nothing begins on the replica any more; what is under way ends first. */
static void session_close(struct replica_session *s)
{
	struct replica *r = s->replica;
	s->replica = NULL;
	s->is_closing = true;
	group_wait(&s->under_way);
	r->ops->close(r);
	s->is_closing = false;
	waitq_wake_all(&s->closed);
}

void replica_session_end(struct replica_session *s)
{
	RT_VISIT(s->shard->rt);
	while (s->is_closing)
		waitq_wait(&s->closed);
	if (s->replica)
		session_close(s);
	assert(s->under_way.pending == 0 && waitq_empty(&s->closed));
	list_del(&s->link);
	explicit_bzero(&s->secret, sizeof(s->secret));
	free(s);
}

/* ---- the server ----------------------------------------------------------------------------------------------------------------- */

static struct replica *local_new(struct replica_server *server, const struct uuid *pool_id,
				 const struct uuid *volume_id)
{
	struct rt *rt = fiber_move(rt_control(rt_current()));
	struct replica_door *door = server->door_find(server->ctx, pool_id);
	const bool is_here = door && replica_door_reactor(door) == rt;
	fiber_move(rt); /* ahead of a replica_server_evict, which precedes the end of the door */
	return is_here ? replica_local_new(door, volume_id) : NULL;
}

struct replica_server *replica_server_new(struct replica_door *(*door_find)(void *ctx,
									    const struct uuid *pool_id),
					  void *ctx)
{
	struct replica_server *server = mem_alloc_aligned(RT_CACHE_LINE_BYTES, sizeof(*server));
	*server = (struct replica_server){.door_find = door_find,
					  .ctx = ctx,
					  .replica_new = local_new,
					  .payload_budget_bytes = 256 * MiB};
	for (size_t i = 0; i < RT_REACTORS_MAX; i++) {
		list_init(&server->shards[i].sessions);
		list_init(&server->shards[i].intakes);
		waitq_init(&server->shards[i].drained);
	}
	return server;
}

void replica_server_set_reactors(struct replica_server *server,
				 struct rt *(*reactor_find)(void *ctx, const struct uuid *pool_id))
{
	server->reactor_find = reactor_find;
}

void replica_server_watch_primaries(struct replica_server *server,
				    void (*primary_lost)(void *ctx, const struct uuid *volume_id))
{
	server->primary_lost = primary_lost;
}

void replica_server_set_payload_budget(struct replica_server *server, uint64_t bytes)
{
	server->payload_budget_bytes = bytes;
}

void replica_server_set_secret(struct replica_server *server, const struct nvme_secret *secret)
{
	server->secret = *secret;
	server->secret_hash = hash_bytes(secret->key, secret->len_bytes);
}

void replica_server_free(struct replica_server *server)
{
	for (size_t i = 0; i < RT_REACTORS_MAX; i++) {
		assert(list_empty(&server->shards[i].sessions));
		htab_free(&server->shards[i].sessions_by_client);
	}
	explicit_bzero(&server->secret, sizeof(server->secret));
	free(server);
}

struct replica_shard *replica_server_shard(struct replica_server *server, const struct uuid *pool_id)
{
	struct rt *rt = replica_server_reactor(server, pool_id);
	RT_CLAIM(rt);
	server->shards[rt_index(rt)].rt = rt;
	return &server->shards[rt_index(rt)];
}

/* One that holds a replica of the pool, or is just giving it back. */
static struct replica_session *session_of_pool(struct replica_shard *shard, const struct uuid *pool_id)
{
	struct replica_session *s;
	list_for_each (s, &shard->sessions, link)
		if (uuid_equal(&s->pool_id, pool_id) && (s->replica || s->is_closing))
			return s;
	return NULL;
}

/* While this waits sessions may end and begin: each time it looks anew. */
void replica_server_evict(struct replica_server *server, const struct uuid *pool_id)
{
	struct replica_session *s;
	for (struct replica_shard *shard = server->shards; shard < server->shards + RT_REACTORS_MAX;
	     shard++) {
		if (!shard->rt)
			continue;
		RT_VISIT(shard->rt);
		while ((s = session_of_pool(shard, pool_id))) {
			if (s->is_closing)
				waitq_wait(&s->closed);
			else
				session_close(s);
		}
	}
}
