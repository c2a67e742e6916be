/* pool_kept.c: see pool_kept.h. Numbers are LEB128, and each state follows its length. */
#include "sim/pool/pool_kept.h"

#include "sim/pool/pool_value.h"

enum sector_kind { SECTOR_ZEROES, SECTOR_RAW, SECTOR_NEXT_VALUE, SECTOR_VALUE };

static const uint8_t **states;
static size_t state_count;

static uint64_t number_take(const uint8_t **at)
{
	uint64_t number = 0;
	for (unsigned shift = 0;; shift += 7) {
		number |= (uint64_t)(**at & 127) << shift;
		if (*(*at)++ < 128)
			return number;
	}
}

static void bytes_take(const uint8_t **at, void *out, size_t len_bytes)
{
	memcpy(out, *at, len_bytes);
	*at += len_bytes;
}

void kept_load(const uint8_t *file, size_t size_bytes)
{
	for (const uint8_t *at = file; at < file + size_bytes;) {
		const uint64_t len_bytes = number_take(&at);
		states = mem_realloc(states, (state_count + 1) * sizeof(*states));
		states[state_count++] = at;
		at += len_bytes;
	}
}

size_t kept_count(void)
{
	return state_count;
}

/* Each page that was written follows its distance from the one before. */
static void pages_take(const uint8_t **at, struct sim_disk *disk)
{
	uint8_t page[POOL_BLOCK_BYTES];
	uint64_t tag = 0, number = 0;
	for (uint64_t end = 0, gap; (gap = number_take(at));) {
		for (uint8_t *sector = page; sector < page + sizeof(page); sector += VALUE_BYTES) {
			const enum sector_kind kind = (enum sector_kind)number_take(at);
			if (kind == SECTOR_VALUE) {
				tag = number_take(at);
				number = number_take(at);
			}
			if (kind == SECTOR_ZEROES)
				memset(sector, 0, VALUE_BYTES);
			else if (kind == SECTOR_RAW)
				bytes_take(at, sector, VALUE_BYTES);
			else
				value_fill(sector, number++, 1, tag);
		}
		end += gap;
		sim_disk_poke(disk, page, sizeof(page), (end - 1) * sizeof(page));
	}
}

static void runs_take(const uint8_t **at, uint64_t *values, uint64_t count)
{
	for (uint64_t i = 0; i < count;)
		for (uint64_t length = number_take(at), value = number_take(at); length > 0; length--)
			values[i++] = value;
}

static struct content *object_take(const uint8_t **at, struct uuid *id, char *name, uint32_t *ancestors,
				   struct kept_state *state)
{
	bytes_take(at, id, sizeof(*id));
	bytes_take(at, name, number_take(at));
	*ancestors = (uint32_t)number_take(at);
	const bool is_fresh = number_take(at);
	struct content *c = (is_fresh ? content_new_fresh : content_new)(number_take(at));
	runs_take(at, c->tags, c->sector_count);
	runs_take(at, c->stamps, content_block_count(c));
	runs_take(at, c->touched, content_cluster_count(c));
	for (uint64_t i = 0; i < c->sector_count; i++)
		state->has_lost_blocks |= c->tags[i] == TAG_LOST;
	return c;
}

struct kept_state kept_get(size_t index, struct model *m)
{
	assert(index < state_count);
	const uint8_t *at = states[index];
	struct kept_state state = {};
	(void)number_take(&at); /* the seed that made it, */
	(void)number_take(&at); /* and its crash state */
	state.size_bytes = number_take(&at);
	state.lba_bytes = (uint32_t)number_take(&at);
	state.fill_seed = number_take(&at);
	state.is_file = number_take(&at);

	struct sim *sim = sim_new(1);
	struct sim_disk *disk =
		sim_disk_new(sim_node_new(sim, "kept"), "/dev/kept", state.size_bytes, state.lba_bytes);
	if (state.fill_seed)
		sim_disk_fill(disk, state.fill_seed);
	pages_take(&at, disk);
	state.disk = sim_disk_freeze(disk);
	sim_free(sim);

	m->is_kept = true;
	m->clock = number_take(&at);
	m->version = number_take(&at);
	m->serial = number_take(&at);
	m->pool_bytes = number_take(&at);
	m->flattened = number_take(&at);
	m->spread.count = (uint32_t)number_take(&at);
	for (uint32_t i = 0; i < m->spread.count; i++) {
		m->spread.bands[i].first = number_take(&at);
		m->spread.bands[i].offset_bytes = number_take(&at);
	}
	for (struct model_volume *v = m->volumes; v < m->volumes + MODEL_VOLUMES; v++) {
		if (!number_take(&at))
			continue;
		v->presence = PRESENT;
		v->content = object_take(&at, &v->id, v->name, &v->ancestors, &state);
		v->is_fresh = v->content->is_fresh;
		v->size_bytes = v->content->sector_count * VALUE_BYTES;
		v->serial = number_take(&at);
		v->lba_bytes = (uint32_t)number_take(&at);
		for (size_t kind = 0; kind < POOL_NOTE_KINDS; kind++)
			v->notes[kind] = number_take(&at);
		for (struct model_snapshot *s = v->snapshots; s < v->snapshots + MODEL_SNAPSHOTS; s++) {
			if (!number_take(&at))
				continue;
			s->presence = PRESENT;
			s->content = object_take(&at, &s->id, s->name, &s->ancestors, &state);
			s->size_bytes = s->content->sector_count * VALUE_BYTES;
		}
	}
	return state;
}
