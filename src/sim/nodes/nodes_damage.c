/*
 * nodes_damage.c: flushed blocks rot or become unreadable, on one disk, on all but one, or on all. Power cuts, restarts and changes of replicas follow
 * as the seed has them, and no damage is undone for their sake.
 *
 * An error is right while no replica that was spared can be reached, and once the faults have stopped, only if none was spared. So a good copy that
 * is overwritten or dropped fails the seed. So do wrong bytes.
 * So does the version before, unless none was spared and a crash followed the commit within 200 ms (V19).
 *
 * A good copy must not be served if only a CRC shows that it is the latest. The product must then have reported it, and a replica must keep it for accept-damage.
 */
#include "data/store/placeholder.h"
#include "data/export/engine_encryption.h"
#include "sim/nodes/nodes_private.h"

#define PROMPT_NS (5 * NS_PER_S)    /* from the end of a verification to the order to remove a replica */
#define MARK_NS	  (200 * NS_PER_MS) /* after which a commit's flush mark is durable (V19) */
#define HITS_MAX  6u		    /* a pool with 16 errors takes no new replica */
#define ORDERED_NS                                                                                           \
	(5 *                                                                                                 \
	 NS_PER_S) /* a removal that is logged this soon after a loss was found may have been ordered before */

static struct {
	/* One version of a cell, wherever a disk has it: in the head, in snapshots and in clones. */
	struct hit {
		const struct volume *v;
		uint32_t cell, version;
		struct machine *spared[VIEW_REPLICAS_MAX]; /* had an in-sync replica, and keep the block */
		uint32_t spared_count;
		uint64_t acknowledged_ns; /* 0: it is no longer the head's version */
		uint64_t known_lost_ns; /* from when the product must act on the loss; 0: it has not met it */
		bool follows_read; /* by the volume's latest verification, which therefore cannot find it */
		bool is_unproven;  /* as the product has reported */
		bool is_reverted;  /* likewise, and rightly */
		uint8_t packed[CELL_BYTES]; /* the placeholder that carries the spared block */
	} hits[HITS_MAX];
	uint32_t count;
} damage;

static void damage_reset(bool is_drawn)
{
	(void)is_drawn;
	damage.count = 0;
}

static struct hit *hit_find(const struct volume *v, uint32_t cell, uint32_t version)
{
	for (struct hit *h = damage.hits; h < damage.hits + damage.count; h++)
		if (h->v == v && h->cell == cell && h->version == version)
			return h;
	return NULL;
}

/* As its primary has it. A replica that is not connected counts as none, and so does one that only a restored metastore still names. */
static bool has_replica(const struct volume *v, const struct machine *m, bool must_be_in_sync)
{
	struct mirror_status s;
	if (!engine_status(primary_of(v), &v->id, &s))
		return !v->was_replicated && m == v->birthplace;
	for (const struct mirror_copy_status *c = s.copies; c < s.copies + s.copy_count; c++)
		if ((c->role == VIEW_MEMBER || !must_be_in_sync) && c->session == MIRROR_OPEN &&
		    !c->is_empty && machine_of_pool(&c->pool_id) == m)
			return true;
	return false;
}

/* Returns how many pages of the disk hold the block. */
static uint32_t pages_visit(struct hit *h, struct volume_cipher *cipher, const struct machine *m,
			    bool damages)
{
	struct sim_disk *disk = sim_disk_find(m->sim_node, WORLD_DISK_PATH);
	uint64_t sector[CIPHER_SECTOR_BYTES / sizeof(uint64_t)];
	uint32_t count = 0;
	for (uint64_t at = 0; at < w.options.disk_bytes; at += CELL_BYTES) {
		if (!sim_disk_was_written(disk, at))
			continue;
		sim_disk_peek(disk, sector, sizeof(sector), at);
		if (cipher)
			volume_cipher_decrypt(cipher, sector, h->cell * CELL_STRIDE, sizeof(sector));
		if (sector_version(sector, h->v, h->cell) != h->version)
			continue;
		count++;
		if (!damages) {
			sim_disk_peek(disk, h->packed, CELL_BYTES, at);
			placeholder_pack(h->packed);
			continue;
		}
		bool rots = world_chance(4);
		if (rots)
			sim_disk_flip_bit(disk, at + world_chance(CELL_BYTES), (unsigned)world_chance(8));
		else
			sim_disk_make_unreadable(disk, at, CELL_BYTES);
		LOG_INFO("world.damage", rots ? "a bit rots" : "a block is unreadable",
			 F_STR("node", m->name), F_STR("volume", h->v->name), F_U64("cell", h->cell),
			 F_U64("version", h->version), F_U64("offset", at));
	}
	return count;
}

static void block_hit(struct volume *v, struct volume_cipher *cipher)
{
	const struct versions *from =
		!uuid_is_nil(&v->snapshot_id) && world_chance(2) ? &v->snapshot : &v->head;
	uint32_t cell = (uint32_t)world_chance(CELLS), left = CELLS;
	for (; left && (!from->least[cell] || from->least[cell] != from->most[cell] ||
			!cell_has_distinct_versions(cell));
	     left--)
		cell = (cell + 1) % CELLS;
	if (!left || damage.count == HITS_MAX || hit_find(v, cell, from->least[cell]))
		return;
	struct hit *h = &damage.hits[damage.count++];
	const struct verification *y = &v->verification;
	*h = (struct hit){.v = v, .cell = cell, .version = from->least[cell], .follows_read = y->is_scrub};
	h->acknowledged_ns = h->version == v->head.least[cell] ? v->acknowledged_ns[cell] : 0;
	const uint64_t most_spared = (uint64_t[]){0, 1, 1, 1, 1, 2}[world_chance(6)],
		       first = world_chance(w.machine_count);
	for (uint32_t i = 0; i < w.machine_count; i++) {
		struct machine *m = &w.machines[(first + i) % w.machine_count];
		bool is_spared = h->spared_count < most_spared && has_replica(v, m, true);
		if (!pages_visit(h, cipher, m, !is_spared))
			continue;
		if (is_spared)
			h->spared[h->spared_count++] = m;
		else
			h->follows_read |= m == y->built;
	}
	if (world_chance(2)) /* clients read that cell more than others */
		v->last_cell = cell;
}

static void damage_order(struct volume *v)
{
	struct volume_cipher *cipher;
	const struct machine *primary = primary_of(v);
	if (!primary || !primary->rt || engines_cipher_get(primary->engines, &v->id, &cipher) != 0)
		return;
	/* Different blocks may be spared on different disks, and then no replica is good as a whole. */
	for (uint64_t left = 1 + world_chance(2); left > 0; left--)
		block_hit(v, cipher);
	volume_cipher_put(cipher);
}

static bool is_kept_as_candidate(const struct hit *h)
{
	uint8_t page[CELL_BYTES];
	machines_for_each (m) {
		struct sim_disk *disk = sim_disk_find(m->sim_node, WORLD_DISK_PATH);
		if (run.clients_stop && !has_replica(h->v, m, true))
			continue;
		for (uint64_t at = 0; at < w.options.disk_bytes; at += CELL_BYTES) {
			if (!sim_disk_was_written(disk, at))
				continue;
			sim_disk_peek(disk, page, sizeof(page), at);
			if (memcmp(page, h->packed, sizeof(page)) == 0)
				return true;
		}
	}
	return false;
}

static bool good_copy_is_reachable(const struct hit *h)
{
	if (h->is_unproven && is_kept_as_candidate(h))
		return false;
	/* Clients stop once the cluster has settled. Whichever replicas the volume has by then must have got the block. */
	if (run.clients_stop)
		return h->spared_count > 0;
	for (uint32_t i = 0; i < h->spared_count; i++)
		if (has_replica(h->v, h->spared[i], true) && !has_had_fault(h->spared[i]) &&
		    !has_had_fault(primary_of(h->v)))
			return true;
	return false;
}

bool damage_explains_error(const struct volume *v, uint32_t cell, uint32_t least, uint32_t most, bool is_own)
{
	for (uint32_t version = least; version <= most; version++) {
		struct hit *h = hit_find(v, cell, version);
		if (!h || (is_own && good_copy_is_reachable(h)))
			continue;
		if (is_own)
			h->known_lost_ns = u64_or(h->known_lost_ns, now_ns() + ORDERED_NS);
		return true;
	}
	return false;
}

static void spared_remove(struct hit *h, const struct machine *m)
{
	for (uint32_t i = 0; i < h->spared_count; i++)
		if (h->spared[i] == m)
			h->spared[i] = h->spared[--h->spared_count];
}

/* Nobody could have taken a block from a replica that is removed while it is unreachable. Once the block is known to be lost, only
 * a user may do that. */
static void removal_note(const struct log_event *event)
{
	const struct machine *m = machine_of_pool(event_field(event, "pool")->uuid);
	for (struct hit *h = damage.hits; m && h < damage.hits + damage.count; h++) {
		if (!uuid_equal(event_field(event, "volume")->uuid, &h->v->id) ||
		    !was_unreachable(primary_of(h->v), m) ||
		    (h->known_lost_ns && h->known_lost_ns <= now_ns() && !h->v->had_user_removal))
			continue;
		spared_remove(h, m);
	}
}

/* V20: under a CRC only the layers that are kept for an offline replica prove its version, and a full pool has to give them up. */
static void layers_gone_note(const struct log_event *event)
{
	for (struct hit *h = damage.hits; w.options.stores_crcs && h < damage.hits + damage.count; h++) {
		const struct machine *primary = primary_of(h->v);
		struct mirror_status s;
		if (!uuid_equal(event_field(event, "volume")->uuid, &h->v->id) || !primary ||
		    !pool_may_be_full(primary) || !engine_status(primary, &h->v->id, &s))
			continue;
		for (const struct mirror_copy_status *c = s.copies; c < s.copies + s.copy_count; c++)
			if (c->role == VIEW_ABSENT)
				spared_remove(h, machine_of_pool(&c->pool_id));
	}
}

/* No verification finds damage that comes after its read. That may cost the good copy only if the removal is ordered promptly. */
static void verification_note(const struct log_event *event, struct volume *v)
{
	struct verification *y = &v->verification;
	const struct machine *m = NULL;
	for (const struct log_field *f = event->fields; f < event->fields + event->field_count; f++)
		if (strcmp(f->key, "pool") == 0 && f->type == LOG_FIELD_UUID)
			m = machine_of_pool(f->uuid);
	const bool is_scrub = m && strcmp(event->event, "volume.scrub") == 0,
		   begins = is_scrub || (m && strcmp(event->event, "replica.added") == 0),
		   has_left = m && m == y->leaving && strcmp(event->event, "replica.removed") == 0;
	if (begins)
		*y = (struct verification){.is_scrub = is_scrub, .built = is_scrub ? NULL : m};
	else if (!y->ended_ns && m == y->built &&
		 strcmp(event->event, m ? "replica.layers_copied" : "scrub.done") == 0)
		y->ended_ns = now_ns();
	else if (strcmp(event->event, "replica.removing") == 0)
		y->leaving = y->ended_ns && now_ns() <= y->ended_ns + PROMPT_NS ? m : NULL;
	for (struct hit *h = damage.hits; h < damage.hits + damage.count; h++) {
		h->follows_read &= h->v != v || !begins;
		if (h->v == v && has_left && h->follows_read)
			spared_remove(h, m);
	}
}

static void loss_note(const struct log_event *event, uint64_t len_bytes, uint64_t delay_ns)
{
	const uint64_t offset_bytes = event_field(event, "offset")->u64;
	for (struct hit *h = damage.hits; h < damage.hits + damage.count; h++)
		if (uuid_equal(event_field(event, "volume")->uuid, &h->v->id) &&
		    h->cell * CELL_STRIDE - offset_bytes < len_bytes)
			h->known_lost_ns = u64_min(u64_or(h->known_lost_ns, UINT64_MAX), now_ns() + delay_ns);
}

static void unproven_note(const struct log_event *event)
{
	if (!w.options.stores_crcs)
		nodes_fail("damage: a block is called unproven, although it has a hash");
	for (struct hit *h = damage.hits; h < damage.hits + damage.count; h++)
		h->is_unproven |= uuid_equal(event_field(event, "volume")->uuid, &h->v->id) &&
				  event_field(event, "offset")->u64 == h->cell * CELL_STRIDE;
}

static void revert_note(const struct log_event *event)
{
	const struct machine *m = machine_of_pool(event_field(event, "pool")->uuid);
	for (struct hit *h = damage.hits; m && h < damage.hits + damage.count; h++)
		h->is_reverted |= uuid_equal(event_field(event, "volume")->uuid, &h->v->id) &&
				  event_field(event, "offset")->u64 == h->cell * CELL_STRIDE &&
				  !h->spared_count && m->ended_ns <= h->acknowledged_ns + MARK_NS;
}

static void damage_logged(const struct log_event *event)
{
	volumes_for_each (v)
		if (event->field_count && strcmp(event->fields[0].key, "volume") == 0 &&
		    event->fields[0].type == LOG_FIELD_UUID && uuid_equal(event->fields[0].uuid, &v->id))
			verification_note(event, v);
	if (strcmp(event->event, "replica.removed") == 0)
		removal_note(event);
	else if (strcmp(event->event, "replica_set.layers_released") == 0)
		layers_gone_note(event);
	else if (strcmp(event->event, "block.unverified") == 0)
		nodes_fail("damage: a block was accepted unverified, although no pool was imported");
	else if (strcmp(event->event, "block.unproven") == 0)
		unproven_note(event);
	else if (strcmp(event->event, "block.reverted") == 0)
		revert_note(event);
	else if (strcmp(event->event, "block.lost") == 0)
		loss_note(event, event_field(event, "blocks")->u64 * CELL_BYTES, 0);
	else if (strcmp(event->event, "scrub.lost") == 0)
		loss_note(event, event_field(event, "bytes")->u64, ORDERED_NS);
}

bool damage_has_reverted(const struct volume *v, uint32_t cell, uint32_t version)
{
	const struct hit *h = hit_find(v, cell, version);
	return h && h->is_reverted;
}

bool damage_has_hit(const struct volume *v)
{
	for (const struct hit *h = damage.hits; h < damage.hits + damage.count; h++)
		if (h->v == v)
			return true;
	return false;
}

bool damage_explains_problem(const struct js *problem)
{
	if (strcmp(json_text(js_get(problem, "status"), "reason"), "BlocksDamaged") != 0)
		return false;
	/* A clone's name ends with that of its origin. */
	for (const struct hit *h = damage.hits; h < damage.hits + damage.count; h++)
		if (strstr(json_text(problem, "name"), h->v->name))
			return true;
	return false;
}

const struct feature feature_damage = {
	.name = "damaged blocks", .reset = damage_reset, .order = damage_order, .logged = damage_logged};
