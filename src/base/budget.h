/*
 * budget.h: the memory budget of the process, from which caches, payloads, jobs, restores and large API replies all draw.
 *
 * Those are counted as they are taken. All else (volumes, connections, records, the allocator's waste) is measured from time to time.
 * As the sum nears the limit:
 *
 *     tight   caches shrink, and nothing is read ahead
 *     short   a connection's requests, and jobs, wait for earlier ones; free buffers are not kept
 *     full    the measured part alone leaves too little to work with: nothing new is created
 *
 * Taking never fails or waits. A user looks at the level first, and waits only for memory that it or its like will return. So nobody
 * needs a wake-up from another thread, and no two kinds of users can deadlock. Every function is safe from any thread.
 */
#ifndef OXBOW_BASE_BUDGET_H
#define OXBOW_BASE_BUDGET_H

#include "base/base.h"

#define BUDGET_UNLIMITED (UINT64_C(1) << 60) /* the limit until one is set */

enum budget_use {
	BUDGET_CACHES,
	BUDGET_PAYLOADS,
	BUDGET_JOBS,
	BUDGET_RESTORES,
	BUDGET_REPLIES,
	BUDGET_OTHER,
	BUDGET_USES
};

void budget_limit_set(uint64_t limit_bytes);
uint64_t budget_limit_bytes(void);
/* The limit, less a margin for the kernel's memory and for what was admitted already. Beyond it memory is short. */
uint64_t budget_usable_bytes(void);
/* A size for a buffer or a queue: `usual_bytes`, halved until it is at most one of `parts` of the limit. */
uint64_t budget_fit(uint64_t usual_bytes, unsigned parts);

void budget_take(enum budget_use use, uint64_t bytes);
void budget_return(enum budget_use use, uint64_t bytes);
/* Sets BUDGET_OTHER to the part of the process's memory that nobody has counted. */
void budget_measured(uint64_t resident_bytes);
uint64_t budget_used_by(enum budget_use use);
uint64_t budget_used_bytes(void);

bool budget_is_tight(void);
bool budget_is_short(void);
bool budget_is_full(void);
/* Would `bytes` more fit, once the caches have shrunk? */
bool budget_has_room(uint64_t bytes);
/* The same for what is needed only for a moment, and may use half of the margin. */
bool budget_can_spare(uint64_t bytes);

#endif
