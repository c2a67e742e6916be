/* repo_writer.h: turns a snapshot into packs and an index, for repo_backup(). */
#ifndef OXBOW_BACKUP_REPO_REPO_WRITER_H
#define OXBOW_BACKUP_REPO_REPO_WRITER_H

#include "backup/repo/repo_impl.h"

/* Since the last checkpoint. */
struct writer_added {
	uint64_t stored_bytes, lost_bytes;
};

struct writer_options {
	const struct repo_volume *volume;
	const struct repo_source *source;
	const struct backup_record *backup; /* unfinished: where to begin, and on which tree */
	const struct damaged_packs *damaged;
	bool is_resumed;
	struct task *task;
	/* Records that `root` is in the target, and is right below next_chunk. */
	int (*checkpoint)(void *ctx, const struct entry *root, uint32_t next_chunk, struct writer_added added,
			  struct objects_why *why);
	void *ctx;
};

/* On success the tree of *root is in the target. Suspends. */
OX_CHECKED int writer_run(const struct writer_options *options, struct entry *root,
			  struct writer_added *added, struct objects_why *why);

#endif
