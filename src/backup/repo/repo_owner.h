/*
 * repo_owner.h: a target on a server without conditional PUT. It names its one owner, whose lock decides who writes each log record (B10).
 *
 * The lock is a few *claims* that change by compare-and-swap. Each volume always uses the same one. Threading and errors are as in repo.h.
 */
#ifndef OXBOW_BACKUP_REPO_REPO_OWNER_H
#define OXBOW_BACKUP_REPO_REPO_OWNER_H

#include "backup/target.h"

#define REPO_CLAIMS	    16u
#define REPO_CLAIM_KEY_SIZE 96

/* Says that the object `key` is to get the bytes of the object `staged`. No two claims ever have the same `staged`. */
struct repo_claim {
	char key[REPO_CLAIM_KEY_SIZE], staged[REPO_CLAIM_KEY_SIZE];
	uint64_t revision; /* 0: there has been no claim yet */
};

/* Both calls suspend, and are linearizable. */
struct repo_lock {
	struct uuid owner_id;
	int (*get)(void *ctx, uint32_t index, struct repo_claim *out, struct objects_why *why);
	/* Replaces the claim of next->revision. OXE_DIFFERS: it is not there, and never will be. OXE_INDOUBT: it may be, now or later. */
	int (*swap)(void *ctx, uint32_t index, const struct repo_claim *next, struct objects_why *why);
	void *ctx;
};

/* As the handle last read it. Nil: the target has none, and relies on conditional PUT. Does not suspend. */
struct uuid repo_owner(const struct target *target);
/* Lets the handle write if the target has this owner. The lock must outlive it. Harmless for Longhorn's format. Does not suspend. */
void repo_lock_set(struct target *target, const struct repo_lock *lock);
/* OXE_ROFS if the target has an owner other than the lock's. Does not suspend. */
OX_CHECKED int repo_owner_check(const struct target *target, struct objects_why *why);
/* Makes the lock's owner the target's, whoever was before. A target without an owner gets none if its server honours conditional PUT.
 * No other call may be in flight on this handle. */
OX_CHECKED int repo_own(struct target *target, struct objects_why *why);

#endif
