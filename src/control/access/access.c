/* access.c: the state of this folder. See access.h. */
#include "control/access/access.h"

#include "control/context/node_impl.h"

void access_init(struct node *n)
{
	n->access = mem_zalloc(sizeof(struct node_access));
	waitq_init(&n->access->attached.changed);
	attachments_init(n);
	leases_init(n);
	detours_init(n);
	forward_init(n);
}

void access_free(struct node *n)
{
	free(n->access->attached.awaited);
	attachments_free(n);
	leases_free(n);
	forward_free(n);
	detours_free(n);
	free(n->access);
}
