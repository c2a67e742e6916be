/*
 * cluster_lost.c: which blocks of a volume may give an error (V10, V20).
 *
 * When a disk loses a block that was flushed, the other in-sync replicas are its *holders*. While an engine reaches one of them the block must be
 * readable, whether that replica is still in sync or not, and in the end every replica must have it. A node stops being a holder when its own copy is
 * damaged, or its replica is removed. A block without holders may be lost for good, in the volume or in a snapshot. So what is judged in the end is
 * read block by block where need be, and an error is believed for such blocks, and for no others.
 *
 * A holder's copy must not be served if only a CRC shows that it is the latest. The engine must then report it, and store it for accept-damage.
 */
#include "sim/cluster/cluster_private.h"

static struct lost_block *block_find(const struct cluster_volume *v, uint64_t number)
{
	for (uint32_t i = 0; i < v->lost_block_count; i++)
		if (v->lost_blocks[i].number == number)
			return (struct lost_block *)&v->lost_blocks[i];
	return NULL;
}

void lost_note(struct run *r, const struct cluster_node *n, const uint8_t *sector, uint64_t since_ns)
{
	struct cluster_volume *v = &r->volumes[history_value(sector) % CLUSTER_VOLUMES];
	uint64_t number = history_number(sector) * HISTORY_SECTOR_BYTES / POOL_BLOCK_BYTES;
	uint32_t holders = 0;
	for (uint32_t i = 0; since_ns < v->flushed_ns && i < CLUSTER_NODES; i++)
		holders |= (uint32_t)(i != n->index && is_member(v, &r->cluster.nodes[i])) << i;
	struct lost_block *b = block_find(v, number);
	if (b) {
		b->holders &= holders;
		return;
	}
	assert(v->lost_block_count < ARRAY_COUNT(v->lost_blocks));
	v->lost_blocks[v->lost_block_count++] = (struct lost_block){number, holders};
}

void lost_undecided(struct run *r, struct cluster_volume *v, uint64_t offset_bytes)
{
	const uint64_t number = offset_bytes / POOL_BLOCK_BYTES;
	if (!block_find(v, number))
		cluster_fail(&r->cluster, "V19: the replicas cannot decide block %llu, which is not damaged",
			     (unsigned long long)number);
}

void lost_unproven(struct cluster_volume *v, const struct cluster_node *keeper, uint64_t offset_bytes)
{
	struct lost_block *b = block_find(v, offset_bytes / POOL_BLOCK_BYTES);
	bool has_crcs = false;
	for (uint32_t i = 0; i < CLUSTER_NODES; i++)
		has_crcs |= !the_run->cluster.nodes[i].has_only_hashes;
	if (!has_crcs)
		cluster_fail(&the_run->cluster, "V20: block %llu is called unproven, although it has a hash",
			     (unsigned long long)(offset_bytes / POOL_BLOCK_BYTES));
	if (b && keeper)
		b->keepers |= 1u << keeper->index;
	else if (b)
		b->is_unproven = true;
}

void lost_look(struct run *r, struct cluster_volume *v)
{
	uint32_t replicas = 0;
	for (uint32_t i = 0; i < CLUSTER_NODES; i++)
		replicas |= (uint32_t)(view_find(&v->view, &r->cluster.nodes[i].pool_id) != NULL) << i;
	for (uint32_t i = 0; i < v->lost_block_count; i++) {
		v->lost_blocks[i].holders &= replicas;
		v->lost_blocks[i].keepers &= replicas;
	}
}

static bool may_be_lost(const struct cluster_volume *v, uint64_t block)
{
	const struct lost_block *b = block_find(v, block);
	return (b && (!b->holders || b->keepers)) || v->any_may_be_lost;
}

struct asked asked_now(struct run *r, const struct cluster_engine *e)
{
	return (struct asked){history_now(e->volume->history), now_ns(r), e->volume->view.epoch};
}

void lost_judge(struct run *r, const struct cluster_engine *e, const struct asked *asked, struct place at,
		const char *what, int err)
{
	struct cluster_volume *v = e->volume;
	struct mirror_status s;
	uint32_t members = 0, reached = 0; /* nodes with which the engine has had a session all the while */
	if (err != OXE_IO && err != OXE_CORRUPT)
		return;
	lost_look(r, v);
	mirror_status(e->mirror, &s);
	for (const struct mirror_copy_status *c = s.copies; c < s.copies + s.copy_count; c++) {
		members += c->role == VIEW_MEMBER;
		for (uint32_t i = 0; c->session == MIRROR_OPEN && i < CLUSTER_NODES; i++)
			if (uuid_equal(&c->pool_id, &r->cluster.nodes[i].pool_id) &&
			    e->probes[i]->opened < asked->moment)
				reached |= 1u << i;
	}
	/* These faults strike one disk at a time, anywhere on it. */
	bool was_alone = members < 2 || v->view.epoch != asked->epoch;
	if (r->climate == DISK_ERRORS && (was_alone || r->disk_errors_ns >= asked->ns))
		return;
	if (r->damage_count && (was_alone || v->any_may_be_lost))
		return;
	uint64_t first = at.first * HISTORY_SECTOR_BYTES / POOL_BLOCK_BYTES;
	uint64_t end = u64_div_up((at.first + at.count) * HISTORY_SECTOR_BYTES, POOL_BLOCK_BYTES);
	for (const struct lost_block *b = v->lost_blocks; b < v->lost_blocks + v->lost_block_count; b++)
		if (b->number >= first && b->number < end && (b->is_unproven || !(b->holders & reached)))
			return;
	cluster_fail(&r->cluster, "V20: %s at sector %llu got %s, and a replica within reach has every block",
		     what, (unsigned long long)at.first, err_name(err));
}

/* A page under the data that cannot be read, or one of metadata that cannot be believed. */
static bool is_lost_error(int err)
{
	return err == OXE_IO || err == OXE_CORRUPT;
}

int lost_read(const struct cluster_volume *v, lost_read_fn *read, void *ctx, struct lost_range *range)
{
	int err = read(ctx, range->data, range->offset_bytes, range->len_bytes);
	memset(range->is_lost, 0, sizeof(range->is_lost));
	if (!is_lost_error(err))
		return err;
	err = 0;
	for (uint64_t at = 0; !err && at < range->len_bytes; at += POOL_BLOCK_BYTES) {
		uint64_t offset_bytes = range->offset_bytes + at;
		err = read(ctx, range->data + at, offset_bytes, POOL_BLOCK_BYTES);
		if (is_lost_error(err) && may_be_lost(v, offset_bytes / POOL_BLOCK_BYTES)) {
			range->is_lost[at / POOL_BLOCK_BYTES] = true;
			err = 0;
		} else if (is_lost_error(err)) {
			LOG_INFO("world.unreadable", "a block cannot be read", F_U64("offset", offset_bytes));
		}
	}
	return err;
}

bool lost_next_run(const struct lost_range *range, uint64_t *at, uint64_t *len_bytes)
{
	uint64_t first = *at / POOL_BLOCK_BYTES, count = range->len_bytes / POOL_BLOCK_BYTES;
	while (first < count && range->is_lost[first])
		first++;
	uint64_t last = first;
	while (last < count && !range->is_lost[last])
		last++;
	*at = first * POOL_BLOCK_BYTES;
	*len_bytes = (last - first) * POOL_BLOCK_BYTES;
	return last > first;
}
