/*
 * repo_walk.h: one pass over the indexes of many backups of a volume, for collecting, verifying and rewriting.
 *
 * A blob is only ever used at one place of the disk (B7). So the walk goes through all trees together, place by place, meets each blob
 * once, and needs no memory of what it has seen.
 */
#ifndef OXBOW_BACKUP_REPO_REPO_WALK_H
#define OXBOW_BACKUP_REPO_REPO_WALK_H

#include "backup/repo/repo_impl.h"

struct table_pack {
	struct pack_id id;
	uint32_t size_bytes, live_bytes;
	bool is_moving;
};

/* A part of the listing of a volume's packs. */
struct pack_table {
	struct table_pack *packs; /* ascending */
	size_t count;
	bool is_last;
};

/* Replaces the table with the packs after its last one. Zero-fill it first, and free() its packs. Suspends. */
OX_CHECKED int pack_table_next(const struct repo_volume *volume, struct pack_table *table,
			       struct objects_why *why);

enum walk_mode {
	WALK_COUNT, /* sums live_bytes, and reads no chunk */
	WALK_QUICK, /* also compares each chunk's place with its pack's size, and reads those in packs known as damaged */
	WALK_DEEP,    /* reads every chunk */
	WALK_REWRITE, /* copies what is in moving or damaged packs, and replaces damaged blobs with equal ones */
};

struct walk_root {
	struct uuid backup_id;
	struct entry before, after;
	uint64_t damaged_chunks;
};

struct walk {
	const struct repo_volume *volume;
	enum walk_mode mode;
	struct task *task;
	struct pack_table *table;
	const struct damaged_packs *known_damaged;
	struct packer *packer;		 /* for WALK_REWRITE */
	uint32_t percent, first_percent; /* for WALK_QUICK, as in struct repo_check */
	struct image_range suspect;	 /* likewise */
	uint32_t sound_session; /* blobs up to this session, and so all below them, are not visited */
	struct walk_root *roots;
	size_t root_count;

	/* Results. */
	struct damaged_packs damaged;	 /* those in which a backup still has an unreadable blob */
	struct image_range damaged_span; /* of the volume: it holds every damaged blob's first chunk */
	struct objects_why first_damage;
	uint32_t unreadable_session; /* the newest that wrote an unreadable node; 0: none */
	bool has_unlisted;	     /* some blob is not in a pack of the table */
};

void walk_root_add(struct walk *walk, const struct backup_record *backup);
OX_CHECKED int walk_run(struct walk *walk, struct objects_why *why); /* Suspends. */
/* Puts the results into a state that knows of the same damage as the walk did, and whose roots are the walk's `after`.
 * Returns whether that changed anything. */
bool walk_damage_record(const struct walk *walk, struct volume_state *state);
void walk_free(struct walk *walk);

#endif
