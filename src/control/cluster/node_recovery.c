/*
 * node_recovery.c: 'oxbow cluster rebuild-meta' without a person, where deleting the metastore is an everyday accident, as in Kubernetes.
 *
 * The leader recovers each volume of which all last known in-sync replicas have reported (rebuild.h), and names those that wait.
 */
#include "control/cluster/cluster.h"

#include "base/log.h"
#include "control/context/node_impl.h"

#include <stdio.h>

#define PAUSE_NS NS_PER_S /* between two looks, however many records change */

struct pass {
	uint32_t waiting_count;
	struct node_rebuilt first_waiting;
	bool has_failed;
};

static void volume_note(void *ctx, const struct node_rebuilt *v)
{
	struct pass *pass = ctx;
	pass->has_failed |= v->can && !v->is_done;
	if (!v->can && !pass->waiting_count++)
		pass->first_waiting = *v;
}

/* Logs it unless it is what was logged last. */
static void waiting_tell(const struct pass *pass, char **last)
{
	char id[UUID_TEXT_LEN + 1];
	const struct node_rebuilt *v = &pass->first_waiting;
	char *message = mem_printf(
		"volume %s is not recovered from the %u %s found: %s. Start the missing nodes, or see "
		"'oxbow cluster rebuild-meta --help'. Volumes waiting: %u",
		*v->name ? v->name : uuid_format(&v->id, id), v->copy_count,
		v->copy_count == 1 ? "replica" : "replicas", v->message, pass->waiting_count);
	if (pass->waiting_count && (!*last || strcmp(*last, message) != 0))
		LOG_WARN("volume.recovery_waits", message, F_UUID("volume", &v->id),
			 F_STR("volume_name", v->name), F_U64("volumes", pass->waiting_count));
	free(*last);
	*last = message;
}

static void recovery_main(void *arg)
{
	struct node *n = arg;
	uint64_t done_revision = 0;
	char *last_message = NULL;
	while (!n->meta->leaving) {
		uint64_t revision = n->meta->revision;
		struct pass pass = {0};
		struct node_why why;
		if (revision == done_revision || !node_leads(n)) {
			waitq_wait_until(&n->meta->facts_changed, rt_now_ns(n->options.rt) + PAUSE_NS);
			continue;
		}
		if (node_rebuild(n, NODE_REBUILD_AUTOMATIC, volume_note, &pass, &why) == 0 &&
		    !pass.has_failed) {
			done_revision = revision;
			waiting_tell(&pass, &last_message);
		}
		uint64_t until_ns = rt_now_ns(n->options.rt) + PAUSE_NS;
		while (!n->meta->leaving && waitq_wait_until(&n->meta->facts_changed, until_ns))
			continue;
	}
	free(last_message);
	group_done(&n->keepers);
}

void node_recovery_start(struct node *n)
{
	group_add(&n->keepers, 1);
	fiber_spawn(n->options.rt, "recovery", recovery_main, n);
}
