/* private.h: what the files of resync/ share. */
#ifndef OXBOW_DATA_REPLICATION_RESYNC_PRIVATE_H
#define OXBOW_DATA_REPLICATION_RESYNC_PRIVATE_H

#include "data/replication/resync/resync.h"

#define PROMPT_NS (500 * NS_PER_MS) /* for a window: the least speed that is back-pressure, and no stall */

struct resync_private {
	struct resync pub;
	uint64_t stored_ns; /* when the replicas last stored its position */
	struct turn turn;
	uint32_t waiters; /* requests that need more than a window of it */
	bool has_first;	  /* one of them waits for this region: */
	uint32_t first;

	_Atomic uint64_t began_ns; /* 0: there is none */
	uint64_t done_regions, region_done_bytes;
	uint64_t advanced_ns; /* when it last took a prompt step while something waited for it */
	uint64_t
		slow_ns; /* that awaited steps took which were not prompt, less the time of later prompt ones */
};

static inline struct resync_private *resync_of(const struct mirror *m)
{
	return (struct resync_private *)m->resync;
}

static inline bool resync_is_awaited(const struct mirror *m)
{
	return resync_of(m)->waiters || gate_order_first(m);
}

/* ---- window.c ---- */

/* A step that began then has ended. */
void resync_stepped(struct mirror *m, uint64_t began_ns);
/* Makes whole blocks equal, durably, unless trust->generation changes meanwhile. The caller has locked them for a
 * change. Suspends. */
void blocks_resync(struct mirror *m, uint64_t begin_bytes, uint64_t end_bytes);

#endif
