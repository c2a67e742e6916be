/* mirror_world.c: see mirror_world.h. */
#include "doubles/mirror_world.h"

#include "data/store/super_format.h"
#include "doubles/checksum_plant.h"

struct world *the_world;
unsigned crc_places, listless_places;
bool all_are_far;
const struct replica_ops *real_ops;

struct uuid an_id(unsigned n)
{
	struct uuid id = {{0x0d, (uint8_t)(n >> 8), (uint8_t)n}};
	id.b[6] = 0x40;
	id.b[8] = 0x80;
	return id;
}

#define POOL_ID 10u  /* and on */
#define BOOT	100u /* and on */
/* ---- copies that do as they are told ---------------------------------------------------------------------------------------- */

static struct place *place_of(const struct uuid *pool_id)
{
	for (uint32_t i = 0; i < ARRAY_COUNT(the_world->places); i++)
		if (uuid_equal(&the_world->places[i].pool_id, pool_id))
			return &the_world->places[i];
	CHECK(false);
	return NULL;
}

/* 0: it shall answer by itself. */
static int told(struct replica *r, enum verb verb)
{
	struct place *p = place_of(&r->pool_id);
	p->calls[verb]++;
	if (verb == OPEN || verb == PING)
		p->asked_ns = rt_now_exact_ns(rt_current());
	p->away |= p->answer[verb] == OXE_CLOSED;
	return p->away || (p->only && p->only != r) ? OXE_CLOSED : p->answer[verb];
}

static int told_or_real(struct replica *r, enum verb verb, const struct replica_call *call)
{
	return told(r, verb) ?: real_ops->call(r, call);
}

static int told_open(struct replica *r, const struct replica_call *call)
{
	uint64_t epoch = call->number;
	struct replica_state *out = call->out;
	struct place *p = place_of(&r->pool_id);
	fiber_sleep(p->open_ns);
	int err = told(r, OPEN);
	if (!err)
		err = real_ops->call(r, call);
	out->is_refused = err && p->refuses;
	if (p->is_blank)
		out->exists = false;
	if (!err && p->tells_little) {
		out->keepsake_is_known = false;
		out->keepsake_bytes = 0;
		out->lease_wait_ns = 0;
	}
	if (err || !p->losses)
		return err;
	if (p->lost_power)
		out->may_lack = out->intents;
	p->lost_epoch = p->was_lost ? epoch : p->lost_epoch;
	p->was_lost = false;
	out->lacks_the_last = p->lost_epoch == epoch;
	out->boot_id.b[15] = (uint8_t)p->losses;
	return 0;
}

/* V5. */
static void lease_check(const struct world *w)
{
	for (uint32_t i = 0; w->reads_have_a_lease && i < w->copies; i++)
		CHECK(rt_now_exact_ns(rt_current()) - w->places[i].asked_ns <= 2 * NS_PER_S);
}

static bool is_bad(const struct replica *r, uint64_t offset_bytes, uint64_t len_bytes)
{
	uint64_t bad_end = place_of(&r->pool_id)->bad_end;
	return bad_end > offset_bytes && bad_end <= offset_bytes + len_bytes;
}

static int told_read(struct replica *r, const struct replica_call *call)
{
	lease_check(the_world);
	if (is_bad(r, call->offset_bytes, call->len_bytes))
		return OXE_IO;
	struct place *p = place_of(&r->pool_id);
	if (p->read_errors && *p->read_errors)
		return *p->read_errors++;
	if (p->garbles_reads) {
		memset(call->out, 0x66, call->len_bytes);
		return 0;
	}
	return told_or_real(r, READ, call);
}

static void delay(uint64_t ns)
{
	if (ns)
		fiber_sleep(ns);
}

/* A seal or a growth, whose answer may be lost. */
static int told_unheard(struct replica *r, enum verb verb, const struct replica_call *call)
{
	struct place *p = place_of(&r->pool_id);
	if (!p->is_unheard)
		return told_or_real(r, verb, call);
	p->is_unheard = false;
	CHECK_OK(real_ops->call(r, call));
	return OXE_INDOUBT;
}

static int told_call(struct replica *r, const struct replica_call *call)
{
	struct place *p = place_of(&r->pool_id);
	while (p->hangs)
		fiber_sleep(NS_PER_MS);
	switch (call->verb) {
	case VERB_OPEN:
		return told_open(r, call);
	case VERB_READ:
		return told_read(r, call);
	case VERB_WRITE:
		p->cached_changes += !(call->flags & VOL_FUA);
		CHECK(!the_world->checks_first_intent || regions_has(&p->noted, 0));
		while (p->is_stuck && !p->away)
			fiber_sleep(NS_PER_MS);
		return told_or_real(r, WRITE, call);
	case VERB_ZERO:
	case VERB_TRIM:
		p->cached_changes += !(call->flags & VOL_FUA);
		return p->answer[TRIM] ?: real_ops->call(r, call);
	case VERB_SPACE: {
		enum replica_space *space = call->out;
		const int err = real_ops->call(r, call);
		if (!err && *space == REPLICA_HAS_SPACE)
			*space = p->told_space;
		return err;
	}
	case VERB_MADE_GOOD:
		if (p->away)
			return OXE_CLOSED;
		p->lost_power &= call->len_bytes != 0;
		return real_ops->call(r, call);
	case VERB_INTENTS_SET:
		p->noted = *(const struct replica_regions *)call->in;
		return told_or_real(r, INTENTS, call);
	case VERB_SEAL:
		delay(p->seal_ns);
		return told_unheard(r, SEAL, call);
	case VERB_GROW:
		return told_unheard(r, GROW, call);
	case VERB_LAYER_DELETE: {
		const uint64_t delete_ns = p->next_delete_ns;
		p->next_delete_ns = 0;
		delay(delete_ns);
		return told_or_real(r, DELETE, call);
	}
	case VERB_LAYERS:
		delay(p->layers_ns);
		return told_or_real(r, LAYERS, call);
	case VERB_LAYER_CHECKSUMS:
	case VERB_LAYER_HASHES:
		if (is_bad(r, call->offset_bytes, call->len_bytes))
			return OXE_IO;
		delay(p->sums_half_at_once && p->calls[SUMS] % 2 ? 0 : p->sums_ns);
		return told_or_real(r, SUMS, call);
	case VERB_LAYER_EXTENTS:
		while (p->holds_extents)
			fiber_sleep(NS_PER_MS);
		return told_or_real(r, EXTENTS, call);
	case VERB_ERASE:
		if (!p->answer[ERASE]) {
			p->is_damaged = false;
			p->answer[SUMS] = p->answer[WRITE] = 0;
		}
		return told_or_real(r, ERASE, call);
	case VERB_FILL:
		return p->is_damaged ? OXE_CORRUPT : told_or_real(r, FILL, call);
	case VERB_PING:
		return told_or_real(r, PING, call);
	case VERB_KEEP:
		return told_or_real(r, KEEP, call);
	case VERB_FLUSH:
		return told_or_real(r, FLUSH, call);
	case VERB_LIST_CUT:
		return told_or_real(r, LIST_CUT, call);
	case VERB_LAYER_RENAME:
		return told_or_real(r, RENAME, call);
	case VERB_REVERT:
		return told_or_real(r, REVERT, call);
	case VERB_LAYER_READ:
		delay(p->layer_read_ns);
		return told_or_real(r, LAYER_READ, call);
	case VERB_LAYER_CHANGES:
		return told_or_real(r, CHANGES, call);
	case VERB_CREATE:
		return told_or_real(r, CREATE, call);
	case VERB_STORED_CHECKSUMS:
		return told_or_real(r, STORED_SUMS, call);
	case VERB_REPAIR:
		return told_or_real(r, REPAIR, call);
	case VERB_REPLACE:
		return told_or_real(r, REPLACE, call);
	default:
		return real_ops->call(r, call);
	}
}

struct replica *copy_find(void *ctx, const struct uuid *pool_id, const struct uuid *volume_id)
{
	static struct replica_ops ops;
	struct replica *r = replica_local_new(place_of(pool_id)->door, volume_id);
	(void)ctx;
	real_ops = r->ops == &ops ? real_ops : r->ops;
	ops = *real_ops;
	ops.call = told_call;
	r->ops = &ops;
	place_of(pool_id)->replica = r;
	r->is_local = !all_are_far || place_of(pool_id) == &the_world->places[1];
	if (place_of(pool_id)->heard_ns)
		r->peer_heard_ns = &place_of(pool_id)->heard_ns;
	return r;
}

/* ---- views ------------------------------------------------------------------------------------------------------------------ */

static int view_get(struct view_store *s, const struct uuid *volume_id, struct view *out, uint64_t *revision)
{
	struct world *w = container_of(s, struct world, store);
	(void)volume_id;
	*out = w->view;
	*revision = w->revision;
	return 0;
}

static int view_swap(struct view_store *s, const struct view *v, uint64_t revision, uint64_t *new_revision)
{
	struct world *w = container_of(s, struct world, store);
	if (w->swap_ns)
		fiber_sleep(w->swap_ns);
	if (w->swaps_are_in_doubt)
		return OXE_INDOUBT;
	if (w->revision != revision)
		return OXE_DIFFERS;
	w->view = *v;
	w->flushes_at_swap = w->places[0].calls[FLUSH];
	*new_revision = ++w->revision;
	return 0;
}

/* ---- the world -------------------------------------------------------------------------------------------------------------- */

void disk_path(uint32_t index, char path[20])
{
	snprintf(path, 20, "/dev/sd%c", (int)('a' + index + PLACES * the_world->power_cuts));
}

struct uuid place_boot_id(const struct world *w, uint32_t index)
{
	const struct place *p = &w->places[index];
	struct uuid boot_id = an_id(BOOT + w->power_cuts - p->stays_up);
	boot_id.b[14] = p->only_its_disk_fails ? 0 : (uint8_t)(w->power_cuts - p->stays_up);
	return boot_id;
}

void place_up(struct world *w, uint32_t index)
{
	struct place *p = &w->places[index];
	const struct uuid boot_id = place_boot_id(w, index);
	struct pool_format_spec spec = {.id = an_id(POOL_ID + index), .name = "p"};
	struct volume_spec volume = {
		.id = an_id(VOLUME_ID), .name = "v", .size_bytes = VOLUME_BYTES, .lba_bytes = 512};
	struct rt_disk *disk;
	char path[20];
	disk_path(index, path);
	p->pool_id = spec.id;
	CHECK_OK(rt_disk_open(rt_current(), path, 0, 0, &disk));
	CHECK_OK(pool_format(disk, &spec, false));
	CHECK_OK(pool_open(disk, &(struct pool_options){.stores_crcs = crc_places >> index & 1}, &p->pool));
	p->door = replica_door_new(p->pool, &boot_id);
	const int err = index < w->copies ? volume_create(p->pool, &volume) : 0;
	CHECK(!err || err == OXE_EXISTS); /* block_plant() renames it */
}

static void look_again(void *ctx, const struct uuid *volume_id)
{
	struct world *w = ctx;
	(void)volume_id;
	w->told++;
}

static bool may_claim(void *ctx, const struct uuid *volume_id, uint64_t revision)
{
	struct world *w = ctx;
	(void)volume_id, (void)revision;
	w->claims_refused += w->refuses_claims;
	return !w->refuses_claims;
}

static void pool_space(void *ctx, const struct uuid *pool_id, struct mirror_pool_space *out)
{
	(void)ctx;
	if (place_of(pool_id)->space.free_bytes)
		*out = place_of(pool_id)->space;
}

static size_t pools_list(void *ctx, struct uuid **out)
{
	const struct world *w = ctx;
	*out = mem_alloc(PLACES * sizeof(**out));
	for (uint32_t i = 0; i < PLACES; i++)
		(*out)[i] = w->places[i].pool_id;
	return PLACES;
}

static bool is_own_keepsake(void *ctx, const struct keepsake *kept)
{
	(void)ctx, (void)kept;
	return true;
}

void mirror_up(struct world *w)
{
	struct mirror_options options = {.volume_id = an_id(w->volume ? w->volume : VOLUME_ID),
					 .origin_layer_id = w->origin_layer ? an_id(w->origin_layer)
									    : (struct uuid){{0}},
					 .views = &w->store,
					 .replica_new = copy_find,
					 .ctx = w,
					 .changed = look_again,
					 .may_claim = may_claim,
					 .pool_space = pool_space,
					 .pools_list = pools_list,
					 .is_own_keepsake = is_own_keepsake,
					 .estimates_fills = w->estimates_fills,
					 .intent_idle_ns = NS_PER_S,
					 .grace_ns = w->grace_ns,
					 .skips_grace_if_refused = w->skips_grace_if_refused,
					 .policy.has_majority_rule = w->skips_grace_if_refused,
					 .queues = w->queues,
					 .absent_max_ns = w->absent_max_ns,
					 .absent_max_bytes = w->absent_max_bytes};
	CHECK_OK(mirror_new(rt_current(), &options, &w->m));
	if (w->has_keepsakes)
		mirror_keep(w->m, KEEPSAKE_NOTE, "record", 6);
}

void serves(struct world *w)
{
	CHECK_OK(mirror_wait(w->m, rt_now_ns(rt_current()) + 60 * NS_PER_S));
}

void mirror_again(struct world *w)
{
	mirror_close(w->m);
	mirror_up(w);
	serves(w);
}

void place_down(struct world *w, uint32_t index)
{
	replica_door_free(w->places[index].door);
	CHECK_OK(pool_close(w->places[index].pool));
}

static void world_main(void *arg)
{
	struct world *w = arg;
	w->store = (struct view_store){.get = view_get, .swap = view_swap};
	w->revision = 1;
	w->view = (struct view){.volume_id = an_id(VOLUME_ID), .epoch = 1, .replica_count = w->copies};
	for (uint32_t i = 0; i < PLACES; i++) {
		place_up(w, i);
		w->places[i].answer[LIST_CUT] = listless_places >> i & 1 ? OXE_NOSPC : 0;
		if (i < w->copies)
			w->view.replicas[i] =
				(struct view_replica){.pool_id = w->places[i].pool_id, .role = VIEW_MEMBER};
	}
	mirror_up(w);
	serves(w);
	w->body(w);
	mirror_close(w->m);
	for (uint32_t i = 0; i < PLACES; i++) {
		fiber_sleep(w->places[i].open_ns); /* an aborted open outlives its mirror */
		place_down(w, i);
	}
	w->done = true;
}

void world_run(uint32_t copies, void (*body)(struct world *w))
{
	struct world *w = mem_zalloc(sizeof(*w));
	*w = (struct world){.sim = sim_new(7), .body = body, .copies = copies};
	struct sim_node *node = w->node = sim_node_new(w->sim, "a");
	char path[20];
	the_world = w;
	for (uint32_t i = 0; i < PLACES; i++) {
		disk_path(i, path);
		sim_disk_new(node, path, DISK_BYTES, 512);
	}
	fiber_spawn_big(sim_node_start(node), "test", world_main, w);
	CHECK(sim_run(w->sim, &w->done, 3600 * NS_PER_S) == SIM_DONE);
	sim_node_stop(node);
	sim_free(w->sim);
	free(w);
}

/* ---- small words ------------------------------------------------------------------------------------------------------------ */

void writes(struct world *w, uint64_t offset_bytes, uint64_t len_bytes, int value)
{
	uint8_t *data = aligned_alloc(BLOCK, u64_align_up(len_bytes, BLOCK));
	memset(data, value, len_bytes);
	CHECK_OK(mirror_write(w->m, data, offset_bytes, len_bytes, 0));
	free(data);
}

bool all_are(const uint8_t *data, uint64_t len_bytes, int value)
{
	return len_bytes == 0 || (data[0] == (uint8_t)value && memcmp(data, data + 1, len_bytes - 1) == 0);
}

bool reads_as(struct world *w, uint64_t offset_bytes, uint64_t len_bytes, int value)
{
	uint8_t *data = aligned_alloc(BLOCK, u64_align_up(len_bytes, BLOCK));
	CHECK_OK(mirror_read(w->m, data, offset_bytes, len_bytes));
	bool same = all_are(data, len_bytes, value);
	free(data);
	return same;
}

bool snapshot_reads_as(struct world *w, unsigned layer, uint64_t offset_bytes, int value)
{
	uint8_t data[BLOCK];
	struct uuid id = an_id(layer);
	CHECK_OK(mirror_layer_read(w->m, &id, data, offset_bytes, sizeof(data)));
	return all_are(data, sizeof(data), value);
}

void snapshot(struct world *w, unsigned layer, const char *name)
{
	struct uuid id = an_id(layer);
	CHECK_OK(mirror_snapshot(w->m, &id, name, NULL));
}

void second_joins(struct world *w)
{
	w->places[0].answer[LAYER_READ] = OXE_BUSY; /* OXE_IO would be given up after about a second */
	CHECK_OK(mirror_copy_add(w->m, &w->places[1].pool_id));
	fiber_sleep(NS_PER_S);
	CHECK_EQ(view_count(&w->view, VIEW_JOINING), 1);
}

bool copy_reads_as(struct world *w, uint32_t index, uint64_t offset_bytes, int value)
{
	uint8_t data[BLOCK];
	struct vol *vol;
	struct uuid id = an_id(VOLUME_ID);
	CHECK_OK(vol_open(w->places[index].pool, &id, &vol));
	CHECK_OK(vol_read(vol, data, offset_bytes, sizeof(data)));
	vol_close(vol);
	return all_are(data, sizeof(data), value);
}

void copy_changes(struct world *w, uint32_t index, uint64_t offset_bytes, int value)
{
	uint8_t data[BLOCK];
	struct vol *vol;
	struct uuid id = an_id(VOLUME_ID);
	memset(data, value, sizeof(data));
	CHECK_OK(vol_open(w->places[index].pool, &id, &vol));
	CHECK_OK(vol_write(vol, data, offset_bytes, sizeof(data), 0));
	vol_close(vol);
}

void copy_diverges(struct world *w, uint32_t index, uint64_t offset_bytes, int value)
{
	struct vol *vol;
	CHECK_OK(vol_open(w->places[index].pool, &w->view.volume_id, &vol));
	CHECK_ERR(vol_recent_add(vol, offset_bytes, BLOCK, 0, &(bool){false}),
		  listless_places >> index & 1 ? OXE_NOENT : 0);
	vol_close(vol);
	copy_changes(w, index, offset_bytes, value);
}

static bool list_add(void *ctx, const struct replica_layer *layer)
{
	char *text = ctx;
	size_t used = strlen(text);
	snprintf(text + used, 200 - used, "%s%s", used ? " " : "", layer->name);
	return true;
}

const char *snapshots(struct world *w)
{
	static char text[200];
	text[0] = 0;
	mirror_snapshot_walk(w->m, list_add, text);
	return text;
}

void waits_for(struct world *w, bool (*is_so)(struct world *w))
{
	uint64_t until_ns = rt_now_ns(rt_current()) + 120 * NS_PER_S;
	while (!is_so(w) && rt_now_ns(rt_current()) < until_ns)
		fiber_sleep(10 * NS_PER_MS);
	CHECK(is_so(w));
}

bool writes_are_cached(struct world *w)
{
	writes(w, VOLUME_BYTES - BLOCK, BLOCK, 1);
	return changes_of(w->m)->lists.has_flag;
}

void caching_begins(struct world *w)
{
	if (!listless_places)
		waits_for(w, writes_are_cached);
}

static bool lists_are_empty(struct world *w)
{
	return !changes_of(w->m)->lists.has_grown && !changes_of(w->m)->lists.cut.number;
}

void lists_are_trimmed(struct world *w)
{
	if (!listless_places)
		waits_for(w, lists_are_empty);
}

bool all_are_members(struct world *w)
{
	return view_count(&w->view, VIEW_MEMBER) == w->view.replica_count && w->view.seal_count == 0;
}

bool one_is_out(struct world *w)
{
	return view_count(&w->view, VIEW_ABSENT) == 1 && w->view.seal_count == 0;
}

void goes_away(struct world *w, uint32_t index)
{
	w->places[index].away = true;
	waits_for(w, one_is_out);
}

/* Of what it has not flushed only the last `kept` writes have reached it. */
static void disk_loses_power(struct world *w, uint32_t index, struct sim_frozen *frozen, size_t kept,
			     uint64_t journal_end_bytes)
{
	size_t count = sim_frozen_unflushed(frozen);
	uint8_t *fates = mem_zalloc(count + 1);
	char path[20];
	for (size_t i = 0; i < count; i++)
		fates[i] =
			kept == KEPT_BY_CHANCE
				? (uint8_t)prng_below(&w->rng, w->power_cut_tears ? SIM_TORN + 1 : SIM_TORN)
			: count - i <= kept ? SIM_KEPT
					    : SIM_LOST;
	for (size_t i = 0; kept == KEPT_JOURNAL && i < count; i++) {
		uint64_t offset_bytes, len_bytes;
		sim_frozen_write(frozen, i, &offset_bytes, &len_bytes);
		fates[i] = offset_bytes < journal_end_bytes ? SIM_KEPT : SIM_LOST;
	}
	disk_path(index, path);
	sim_disk_fork_power_cut(w->node, path, frozen, fates);
	free(fates);
}

void disks_freeze(struct world *w, struct sim_frozen *frozen[PLACES])
{
	char path[20];
	for (uint32_t i = 0; i < PLACES; i++) {
		disk_path(i, path);
		frozen[i] = sim_disk_freeze(sim_disk_find(w->node, path));
	}
}

void power_went(struct world *w, struct sim_frozen *frozen[PLACES], size_t first_kept, size_t others_kept)
{
	struct pool_stats stats; /* all journals have one size */
	pool_stats(w->places[0].pool, &stats);
	mirror_close(w->m);
	for (uint32_t i = 0; i < PLACES; i++)
		place_down(w, i);
	w->power_cuts++;
	for (uint32_t i = 0; i < PLACES; i++) {
		disk_loses_power(w, i, frozen[i], i ? others_kept : first_kept,
				 JOURNAL_FIRST_CLUSTER * POOL_CLUSTER_BYTES + stats.journal_bytes);
		sim_frozen_free(frozen[i]);
		place_up(w, i);
	}
	mirror_up(w);
}

void power_goes(struct world *w, size_t first_kept, size_t others_kept)
{
	struct sim_frozen *frozen[PLACES];
	disks_freeze(w, frozen);
	power_went(w, frozen, first_kept, others_kept);
}

void loses_power(struct world *w, uint32_t index, uint64_t offset_bytes, int value)
{
	uint8_t data[BLOCK];
	struct vol *vol;
	struct uuid id = an_id(VOLUME_ID);
	w->places[index].lost_power = w->places[index].was_lost = w->places[index].away = true;
	w->places[index].losses++;
	memset(data, value, sizeof(data));
	CHECK_OK(vol_open(w->places[index].pool, &id, &vol));
	CHECK_OK(vol_write(vol, data, offset_bytes, sizeof(data), 0));
	vol_close(vol);
}

bool nobody_may_lack(struct world *w)
{
	struct mirror_status status;
	mirror_status(w->m, &status);
	for (uint32_t i = 0; i < status.copy_count; i++)
		if (status.copies[i].may_lack || status.copies[i].session != MIRROR_OPEN)
			return false;
	return status.unsettled_count == 0 && status.serves;
}

void comes_back(struct world *w, uint32_t index)
{
	w->places[index].away = false;
	waits_for(w, all_are_members);
}

void write_alone(void *arg)
{
	struct world *w = arg;
	writes(w, 0, BLOCK, 2);
	w->alone++;
}

void flush_alone(void *arg)
{
	struct world *w = arg;
	CHECK_OK(mirror_flush(w->m));
	CHECK(copy_reads_as(w, 0, 0, 2));
	w->alone++;
}

bool one_alone_is_done(struct world *w)
{
	return w->alone == 1;
}

void write_cut_short(void *arg)
{
	struct world *w = arg;
	uint8_t data[BLOCK];
	memset(data, 2, sizeof(data));
	CHECK_ERR(mirror_write(w->m, data, 0, sizeof(data), 0), OXE_SHUTDOWN);
}

void back_in_a_second(void *arg)
{
	struct world *w = arg;
	fiber_sleep(NS_PER_S);
	w->places[1].away = false;
	w->alone++;
}

void seals_there(struct world *w, uint32_t index)
{
	struct uuid volume_id = an_id(VOLUME_ID), layer_id = an_id(LAYER + 9);
	uint64_t pause_ns;
	CHECK_OK(snapshot_create(w->places[index].pool, &volume_id, &layer_id, "both", &pause_ns));
}

int salvage(struct world *w, uint32_t index)
{
	return mirror_salvage(w->m, &w->places[index].pool_id);
}

bool snapshot_is(struct world *w, uint32_t index, unsigned layer, int value)
{
	uint8_t data[BLOCK];
	struct vol *vol;
	struct uuid id = an_id(layer);
	CHECK_OK(vol_open(w->places[index].pool, &id, &vol));
	CHECK_OK(vol_read(vol, data, 0, sizeof(data)));
	vol_close(vol);
	return all_are(data, sizeof(data), value);
}

static void lose_power_and_be_back(void *arg)
{
	struct world *w = arg;
	w->places[1].answer[SEAL] = 0;
	loses_power(w, 1, 0, 1);
	w->places[1].away = false;
}

void second_is_back_without_its_last_write(void *arg)
{
	struct world *w = arg;
	fiber_spawn_big(sim_node_rt(w->node), "back", lose_power_and_be_back, w);
}

void snapshot_alone(void *arg)
{
	struct world *w = arg;
	snapshot(w, LAYER, "s");
	w->alone++;
}

bool both_alone_are_done(struct world *w)
{
	return w->alone == 2;
}

bool layer_reads_as(struct world *w, uint32_t index, unsigned layer, int value)
{
	uint8_t data[BLOCK];
	struct vol *vol;
	struct uuid id = an_id(layer);
	CHECK_OK(vol_open(w->places[index].pool, &id, &vol));
	CHECK_OK(vol_read(vol, data, 0, sizeof(data)));
	vol_close(vol);
	return all_are(data, sizeof(data), value);
}

int goes_back(struct world *w, unsigned layer, unsigned head)
{
	struct uuid layer_id = an_id(layer), head_id = an_id(head);
	return mirror_revert(w->m, &layer_id, &head_id, NULL);
}

bool view_goes_back(struct world *w)
{
	return view_is_reverting(&w->view);
}

void revert_alone(void *arg)
{
	CHECK_ERR(goes_back(arg, LAYER, HEAD), OXE_SHUTDOWN);
}

struct mirror_scrub_status scrubbed;

bool scrub_is_over(struct world *w)
{
	mirror_scrub_status(w->m, &scrubbed);
	return !scrubbed.is_running;
}

void scrubs(struct world *w)
{
	mirror_scrub_start(w->m, 0);
	waits_for(w, scrub_is_over);
	waits_for(w, all_are_members);
}

void bit_flips(struct sim_disk *disk, uint64_t at)
{
	sim_disk_flip_bit(disk, at + 100, 3);
}

void block_is_lost(struct sim_disk *disk, uint64_t at)
{
	sim_disk_make_unreadable(disk, at, BLOCK);
}

void disk_is_hurt(struct world *w, uint32_t index, int value,
		  void (*hurt)(struct sim_disk *disk, uint64_t at))
{
	uint8_t found[BLOCK];
	char path[20];
	uint32_t count = 0;
	disk_path(index, path);
	struct sim_disk *disk = sim_disk_find(w->node, path);
	for (uint64_t at = 0; at < DISK_BYTES; at += BLOCK) {
		sim_disk_peek(disk, found, BLOCK, at);
		if (!all_are(found, BLOCK, value))
			continue;
		hurt(disk, at);
		count++;
	}
	CHECK(count > 0);
}

void disk_rots(struct world *w, uint32_t index, int value)
{
	disk_is_hurt(w, index, value, bit_flips);
}

void block_plant(struct world *w, uint32_t index, unsigned id, uint64_t offset_bytes, const uint8_t *data,
		 uint32_t sum)
{
	struct pool *pool = w->places[index].pool;
	const struct uuid vol_id = an_id(id);
	struct vol *vol;
	char path[20];
	disk_path(index, path);
	/* A pool tells a replica from a local volume by its name. */
	const char *name = w->volume ? "~clone" : "~replica";
	CHECK_OK(volume_rename_any(pool, &w->view.volume_id, name));
	CHECK_OK(pool_checkpoint(pool));
	CHECK_OK(vol_open(pool, &vol_id, &vol));
	checksum_plant(vol, sim_disk_find(w->node, path), offset_bytes, data, sum);
	vol_close(vol);
	CHECK_OK(pool_checkpoint(pool));
}

void rots_unnoticed(struct world *w, uint32_t index, unsigned id, uint64_t offset_bytes)
{
	alignas(BLOCK) static uint8_t data[BLOCK];
	const struct uuid vol_id = an_id(id);
	struct vol *vol;
	CHECK_OK(vol_open(w->places[index].pool, &vol_id, &vol));
	CHECK_OK(vol_read_exactly(vol, data, offset_bytes, BLOCK));
	vol_close(vol);
	data[100] ^= 1;
	block_plant(w, index, id, offset_bytes, data, checksum_hash(data));
}

bool copy_snapshot_reads_as(struct world *w, uint32_t index, unsigned layer, uint64_t offset_bytes, int value)
{
	uint8_t data[BLOCK];
	struct vol *vol;
	struct uuid id = an_id(layer);
	CHECK_OK(vol_open(w->places[index].pool, &id, &vol));
	CHECK_OK(vol_read(vol, data, offset_bytes, sizeof(data)));
	vol_close(vol);
	return all_are(data, sizeof(data), value);
}

void writes_two_marked(struct world *w)
{
	writes(w, 0, CHUNK, 1);
	writes(w, 0, BLOCK, 0xa7);
	writes(w, 5 * BLOCK, BLOCK, 0xa8);
}

void snapshot_of_two_marked(struct world *w)
{
	writes_two_marked(w);
	snapshot(w, LAYER, "one");
	writes(w, 0, CHUNK, 3);
}

uint64_t added_within_ns(struct world *w)
{
	uint64_t begin_ns = rt_now_ns(rt_current());
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	waits_for(w, all_are_members);
	return rt_now_ns(rt_current()) - begin_ns;
}

void disks_become_slow(struct world *w)
{
	char path[20];
	for (uint32_t i = 0; i < PLACES; i++) {
		disk_path(i, path);
		struct sim_disk_faults *f = sim_disk_faults(sim_disk_find(w->node, path));
		f->latency_min_ns = f->latency_max_ns = 20 * NS_PER_MS;
	}
}

static bool system_layer_count(void *ctx, const struct layer_info *layer)
{
	*(uint32_t *)ctx += pool_name_is_system(layer->name);
	return true;
}

uint32_t system_layers(struct world *w, uint32_t index)
{
	uint32_t count = 0;
	struct uuid id = an_id(VOLUME_ID);
	CHECK_OK(volume_chain(w->places[index].pool, &id, system_layer_count, &count));
	return count;
}

bool none_is_left(struct world *w)
{
	return system_layers(w, 0) == 0 && system_layers(w, 1) == 0;
}

void mirror_with_limits(struct world *w, uint64_t max_ns, uint64_t max_bytes)
{
	mirror_close(w->m);
	w->absent_max_ns = max_ns;
	w->absent_max_bytes = max_bytes;
	mirror_up(w);
	serves(w);
}

void becomes_a_clone(struct world *w, uint32_t members)
{
	struct volume_spec spec = {
		.id = an_id(CLONE_ID), .name = "~clone", .size_bytes = VOLUME_BYTES, .lba_bytes = 512};
	struct uuid layer_id = an_id(LAYER);
	mirror_close(w->m);
	w->volume = CLONE_ID;
	w->origin_layer = LAYER;
	w->view = (struct view){.volume_id = spec.id, .epoch = 1, .replica_count = PLACES};
	w->revision++;
	for (uint32_t i = 0; i < PLACES; i++) {
		if (i < members)
			CHECK_OK(volume_clone_any(w->places[i].pool, &spec, &layer_id, false));
		w->view.replicas[i] = (struct view_replica){.pool_id = w->places[i].pool_id,
							    .role = i < members ? VIEW_MEMBER : VIEW_ABSENT};
	}
	mirror_up(w);
	serves(w);
}

struct mirror_copy_status copy_status(struct world *w, uint32_t index)
{
	struct mirror_status status;
	mirror_status(w->m, &status);
	return status.copies[index];
}

void calls_itself_damaged(struct world *w, uint32_t index)
{
	writes(w, 0, MiB, 1);
	w->places[index].answer[WRITE] = OXE_CORRUPT;
	writes(w, 0, BLOCK, 2);
	w->places[index].answer[WRITE] = 0;
}

uint64_t data_bytes(struct world *w, uint32_t index)
{
	struct pool_stats stats;
	pool_stats(w->places[index].pool, &stats);
	return stats.data_bytes;
}

void overwrites_all(struct world *w, int value)
{
	for (uint64_t at = 0; at < VOLUME_BYTES; at += CHUNK)
		writes(w, at, CHUNK, value);
}

void snapshot_is_tried(void *arg)
{
	struct world *w = arg;
	struct uuid id = an_id(LAYER);
	(void)!mirror_snapshot(w->m, &id, "s", NULL);
}

void nothing_differs(struct world *w)
{
	waits_for(w, all_are_members);
	scrubs(w);
	CHECK_EQ(scrubbed.differed_bytes, 0);
}

void marks_begin(struct world *w)
{
	w->has_keepsakes = true;
	mirror_again(w);
}

void second_is_local(struct world *w)
{
	all_are_far = true;
	mirror_again(w);
	all_are_far = false;
}

static const enum pool_note_kind image_kinds[2] = {KEEPSAKE_NOTE, POOL_NOTE_REPLICA};

void is_written(struct world *w, int value)
{
	writes(w, 0, BLOCK, value);
	CHECK_OK(mirror_flush(w->m));
}

void image_notes_take(struct world *w, uint32_t index, struct image *out)
{
	struct uuid id = an_id(VOLUME_ID);
	for (unsigned i = 0; i < 2; i++)
		CHECK_OK(pool_note_get(w->places[index].pool, &id, image_kinds[i], out->notes[i],
				       &out->note_bytes[i]));
}

void image_take(struct world *w, uint32_t index, struct image *out)
{
	marks_begin(w);
	is_written(w, out->value = 1);
	fiber_sleep(10 * NS_PER_S); /* an intent would give away where it differs */
	image_notes_take(w, index, out);
	is_written(w, 2);
}

void image_restore(struct world *w, uint32_t index, const struct image *image)
{
	struct uuid id = an_id(VOLUME_ID);
	w->places[index].away = true;
	copy_changes(w, index, 0, image->value);
	for (unsigned i = 0; i < 2; i++)
		CHECK_OK(pool_note_set(w->places[index].pool, &id, image_kinds[i], image->notes[i],
				       image->note_bytes[i]));
}

void is_resynced(struct world *w, uint32_t index, int value)
{
	CHECK(reads_as(w, 0, BLOCK, value));
	fiber_sleep(5 * NS_PER_S);
	waits_for(w, all_are_members);
	CHECK(copy_reads_as(w, index, 0, value));
	CHECK(reads_as(w, 0, BLOCK, value));
}

void write_and_count(void *arg)
{
	struct world *w = arg;
	writes(w, 0, BLOCK, 1);
	w->alone++;
}

uint64_t again_ns(struct world *w)
{
	uint64_t begin_ns = rt_now_ns(rt_current());
	mirror_again(w);
	return rt_now_ns(rt_current()) - begin_ns;
}

uint64_t looks(const struct world *w)
{
	uint64_t count = 0;
	for (const struct place *p = w->places; p < w->places + PLACES; p++)
		count += p->calls[READ] + p->calls[LAYER_READ] + p->calls[SUMS] + p->calls[EXTENTS];
	return count;
}

void thin_make(struct world *w)
{
	CHECK_OK(mirror_grow(w->m, THIN_BYTES));
	writes(w, 0, BLOCK, 1);
	snapshot(w, LAYER, "s");
	writes(w, FAR_BYTES, BLOCK, 2);
}

bool writers_are_paced;
uint64_t writes_done;
static bool writers_stop;
static unsigned writers;

static void writer(void *arg)
{
	uint8_t *data = aligned_alloc(BLOCK, BLOCK);
	struct world *w = arg;
	struct pacer_client client = {0};
	for (unsigned i = 0; !writers_stop; i++, writes_done++) {
		const uint64_t arrival_ns = pacer_arrival_ns(rt_current());
		memset(data, (int)i, BLOCK);
		CHECK_OK(mirror_write(w->m, data, i % 61 * BLOCK, BLOCK, 0));
		if (writers_are_paced)
			pacer_request_end(&client, arrival_ns, rt_now_ns(rt_current()));
	}
	free(data);
	writers--;
}

void writers_begin(struct world *w)
{
	writers_stop = false;
	writes_done = 0;
	for (writers = 0; writers < 4; writers++)
		fiber_spawn(rt_current(), "writer", writer, w);
}

void writers_end(void)
{
	writers_stop = true;
	while (writers > 0)
		fiber_sleep(NS_PER_MS);
}

void pool_fills_up(struct world *w, uint32_t index, uint64_t left_bytes)
{
	static const uint8_t data[CHUNK] = {1};
	struct volume_spec spec = {.id = an_id(99), .name = "other", .size_bytes = DISK_BYTES};
	struct vol *vol;
	CHECK_OK(volume_create(w->places[index].pool, &spec));
	CHECK_OK(vol_open(w->places[index].pool, &spec.id, &vol));
	for (uint64_t at = 0; vol_write(vol, data, at, CHUNK, 0) == 0;)
		at += CHUNK;
	CHECK_OK(vol_trim(vol, 0, left_bytes));
	vol_close(vol);
}

int read_err(struct world *w, uint64_t offset_bytes)
{
	uint8_t data[BLOCK];
	return mirror_read(w->m, data, offset_bytes, sizeof(data));
}

bool nothing_is_unsettled(struct world *w)
{
	struct mirror_status status;
	mirror_status(w->m, &status);
	return status.serves && status.unsettled_count == 0;
}

void both_have_it(struct world *w, int value)
{
	waits_for(w, all_are_members);
	waits_for(w, nobody_may_lack);
	CHECK(copy_reads_as(w, 0, 0, value) && copy_reads_as(w, 1, 0, value));
}

void all_is_written(struct world *w, unsigned vol_flags)
{
	static uint8_t data[BLOCK];
	w->has_keepsakes = all_are_far = true;
	mirror_again(w);
	for (uint64_t end = WINDOW_BYTES; end <= VOLUME_BYTES; end += WINDOW_BYTES)
		CHECK_OK(mirror_write(w->m, memset(data, 7, BLOCK), end - BLOCK, BLOCK, vol_flags));
	all_are_far = false;
	w->places[0].sums_ns = w->places[2].sums_ns = SLOW_SUMS_NS;
}

uint64_t device_flushes(const struct world *w, uint32_t index)
{
	struct pool_stats stats;
	pool_stats(w->places[index].pool, &stats);
	return stats.device_flushes;
}

void power_goes_and_third_is_filled_before_the_resync(struct world *w, struct range *held)
{
	w->places[2].away = true;
	CHECK_OK(mirror_copy_add(w->m, &w->places[2].pool_id));
	w->places[0].away = true; /* the one that answers first becomes the source */
	power_goes(w, SIZE_MAX, SIZE_MAX);
	gate_range_lock(w->m, held, 0, BLOCK, true);
	mirror_policy_set(w->m, (struct mirror_policy){.min_in_sync = 3}); /* or the rebuild would wait */
	while (!(replicas_open(w->m) & 1u << 1))
		fiber_sleep(NS_PER_MS);
	w->places[0].away = w->places[2].away = false;
	serves(w);
	while (!w->m->set->replicas[2]->rebuild || w->m->set->replicas[2]->rebuild->stage != REBUILD_COPIED)
		fiber_sleep(NS_PER_MS);
	mirror_policy_set(w->m, (struct mirror_policy){0});
}
