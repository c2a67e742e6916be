/* owned.h: records that a volume owns, and their deletion once it has gone. Nothing here suspends. */
#ifndef OXBOW_CONTROL_RUNNER_OWNED_H
#define OXBOW_CONTROL_RUNNER_OWNED_H

#include "base/incarnation.h"
#include "control/runner/runner.h"

#define OWNED_KEEP UINT64_MAX

struct owned_records {
	enum document_kind kind;
	/* The wall time from which this node is to delete the record, or OWNED_KEEP. */
	uint64_t (*expiry)(struct node *n, const struct document *d);
	/* Optional, and may suspend: frees what the record names. After an error the record stays, for another try. */
	int (*release)(void *ctx, const struct document *d);
	void *ctx;
	struct duty duty;
};
/* `news`: what else can make a record expire. */
void owned_records_start(struct node *n, struct owned_records *o, uint32_t news);

/* The volume that has this id now, on any node's list. Its id is nil if there is none. */
struct incarnation job_volume_find(struct node *n, const struct uuid *volume_id);
bool job_volume_exists(struct node *n, const struct uuid *volume_id);
/* It was deleted, whether or not another has its id by now. */
bool job_volume_is_gone(struct node *n, struct incarnation volume);
/* Another has its id by now. */
bool job_volume_was_replaced(struct node *n, struct incarnation volume);
/* For an `expiry`. A record that is dated far ahead is as good as old. */
uint64_t owned_expiry(const struct node *n, uint64_t dated_wall_ns, uint64_t keep_ns);

#endif
