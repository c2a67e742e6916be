/* replica_restart.c: see replica_restart.h. */
#include "doubles/replica_restart.h"

#include "data/replica/replica_copy.h"

void replica_restart(struct replica *r, struct replica_door *door)
{
	struct local *handle = local_of(r), *spare = local_of(replica_local_new(door, &r->volume_id));
	struct copy *before = handle->copy;
	fmutex_lock(&before->control);
	handle->session = SESSION_OVER;
	group_wait(&before->calls);
	handle->copy = spare->copy;
	spare->copy = before;
	if (before->current == handle)
		before->current = spare;
	fmutex_unlock(&before->control);
	spare->base.ops->close(&spare->base);
}
