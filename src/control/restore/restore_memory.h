/*
 * restore_memory.h: keeps a node's instant restores within a share of its memory, however many there are.
 *
 * Other restores use memory only while they have a turn (job.h). An instant one serves clients without a turn, so these are bounded here:
 *
 *     calls    opening a backup, and reads for clients. Beyond a sixteenth of memory they wait, oldest first. Each target can always run one,
 *              so that a target which hangs does not stop the others
 *     caches   of the open backups. Beyond an eighth of memory, those that were used longest ago are emptied
 *
 * Both draw from the memory budget, and get less than their share when that is short.
 *
 *   which reactor     the node's; only restore_call_begin suspends
 */
#ifndef OXBOW_CONTROL_RESTORE_RESTORE_MEMORY_H
#define OXBOW_CONTROL_RESTORE_RESTORE_MEMORY_H

#include "backup/image.h"
#include "control/runner/job.h"

struct restore_memory {
	uint64_t calls_max_bytes, caches_max_bytes;
	uint64_t calls_delayed, caches_emptied; /* ever */
	uint64_t call_bytes;			/* the sum over the calls that are running */
	uint64_t cached_bytes;			/* the sum over the readers */
	struct list calls;			/* running or waiting, the oldest first */
	struct list readers; /* those with something cached, the least recently used first */
};

/* One instant restore. Zero it, and set the first part. */
struct restore_reader {
	struct restore_memory *memory;
	struct job_run *run;

	bool is_closing;
	struct list link;
	struct image *image;
	uint64_t cached_bytes; /* 0: it is not on the list */
};

struct restore_call {
	struct list link;
	struct restore_reader *reader;
	uint64_t bytes;
	bool is_running;
	struct waitq changed;
};

/* Without bounds, until it is fitted. */
void restore_memory_init(struct restore_memory *m);
void restore_memory_fit(struct restore_memory *m, uint64_t memory_bytes);

/* Waits until a call that needs `bytes` may run. OXE_CANCELLED: the reader is closing, or its job must stop. End the call in either case. */
OX_CHECKED int restore_call_begin(struct restore_reader *r, uint64_t bytes, struct restore_call *call);
void restore_call_end(struct restore_call *call);
/* Ends the waits of its calls, now and until restore_reader_closed. */
void restore_reader_closing(struct restore_reader *r);
/* After each use of the image: counts what it has cached, and empties other caches if that is too much. */
void restore_reader_used(struct restore_reader *r, struct image *image);
/* Before the image is closed. The reader can be used again. */
void restore_reader_closed(struct restore_reader *r);

#endif
