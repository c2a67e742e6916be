/*
 * node_lease_users.c: which token a process gets when it asks for this node's own lease (the NBD export VOLUME:lease:node).
 *
 * That name is the same for every guest, and QEMU repeats it when it reconnects. If it always meant the node's latest lease, a guest that had
 * lost the volume could write again as soon as the node took it for another. So a process keeps the token that it first used (V13):
 *
 *   - from before its first request, also across restarts of the daemon, through the copy in the data directory;
 *   - until it has closed its connections itself, as when a disk is unplugged, or has ended.
 */
#include "control/access/access.h"

#include "control/access/node_lease_impl.h"
#include "control/context/node_impl.h"
#include "control/record/document.h"

/* The list changes only under `users_lock`, or before the node starts. */
struct lease_user {
	struct list link;
	struct uuid volume_id, token;
	uint32_t pid;
	uint64_t started; /* the platform's process_started */
	uint32_t connections;
};

static uint64_t process_started(const struct node *n, uint32_t pid)
{
	const struct node_platform *platform = &n->options.platform;
	return platform->process_started ? platform->process_started(platform->ctx, pid)
					 : NODE_PROCESS_UNKNOWN;
}

static void user_drop(struct lease_user *u)
{
	list_del(&u->link);
	free(u);
}

/* Forgets the user if its process has ended. In doubt it is the same process, which is the safe side. Suspends. */
static bool user_review(const struct node *n, struct lease_user *u)
{
	const uint64_t started = u->connections ? u->started : process_started(n, u->pid);
	const bool is_there = started == u->started || started == NODE_PROCESS_UNKNOWN ||
			      (started && u->started == NODE_PROCESS_UNKNOWN);
	if (!is_there)
		user_drop(u);
	return is_there;
}

static struct lease_user *user_find(const struct node *n, const struct uuid *volume_id, uint32_t pid)
{
	struct lease_user *u;
	list_for_each (u, &n->access->leases.users, link)
		if (u->pid == pid && uuid_equal(&u->volume_id, volume_id))
			return u;
	return NULL;
}

static struct uuid own_token(struct node *n, const struct uuid *volume_id)
{
	const struct lease *l = node_lease(n, volume_id);
	lease_for_each (i, l) {
		const struct lease_holder *h = lease_host(l, i);
		if (lease_is_nodes_own(h) && uuid_equal(&h->node_id, &n->id))
			return h->token;
	}
	return (struct uuid){0};
}

int lease_user_token(void *node, const struct uuid *volume_id, uint32_t pid, struct uuid *token)
{
	struct node *n = node;
	struct node_why why;
	fmutex_lock(&n->access->leases.users_lock);
	struct lease_user *u = user_find(n, volume_id, pid);
	*token = u && user_review(n, u) ? u->token : (struct uuid){0};
	fmutex_unlock(&n->access->leases.users_lock);
	if (!uuid_is_nil(token))
		return 0;
	/* The primary may have granted it a moment ago. An outdated token is harmless, since the primary refuses it. But a client that is
	 * wrongly told that the volume is read-only stays so. */
	int err = node_lease_refresh(n, volume_id, &why);
	*token = own_token(n, volume_id);
	return uuid_is_nil(token) ? err : 0;
}

void lease_user_note(void *node, const struct uuid *volume_id, uint32_t pid, const struct uuid *token,
		     enum engine_use use)
{
	struct node *n = node;
	struct lease_user *other, *next;
	if (!pid)
		return;
	fmutex_lock(&n->access->leases.users_lock);
	struct lease_user *u = user_find(n, volume_id, pid);
	if (use != ENGINE_USE_BEGINS) {
		assert(u && u->connections > 0);
		if (--u->connections == 0 && use == ENGINE_USE_ENDS) {
			user_drop(u);
			lease_table_save(n);
		}
	} else if (u) {
		u->connections++;
	} else {
		list_for_each_safe (other, next, &n->access->leases.users, link)
			(void)user_review(n, other);
		u = mem_alloc(sizeof(*u));
		*u = (struct lease_user){.volume_id = *volume_id,
					 .token = *token,
					 .pid = pid,
					 .started = process_started(n, pid),
					 .connections = 1};
		list_add_tail(&n->access->leases.users, &u->link);
		lease_table_save(n);
	}
	fmutex_unlock(&n->access->leases.users_lock);
}

struct js *lease_users_encode(const struct node *n)
{
	struct js *list = js_array();
	const struct lease_user *u;
	list_for_each (u, &n->access->leases.users, link) {
		struct js *o = js_object();
		js_set_uuid(o, "volume", &u->volume_id);
		js_set_uuid(o, "token", &u->token);
		js_set_uuid(o, "boot", &n->options.boot_id);
		js_set_u64(o, "pid", u->pid);
		js_set_u64(o, "started", u->started);
		js_push(list, o);
	}
	return list;
}

int lease_users_decode(struct node *n, const struct js *list)
{
	for (size_t i = 0; i < js_length(list); i++) {
		const struct js *o = js_at(list, i);
		const struct uuid boot_id = document_uuid(o, "boot");
		const struct lease_user read = {.volume_id = document_uuid(o, "volume"),
						.token = document_uuid(o, "token"),
						.pid = (uint32_t)document_u64(o, "pid"),
						.started = document_u64(o, "started")};
		if (uuid_is_nil(&read.token) || !read.pid)
			return OXE_CORRUPT;
		if (!uuid_equal(&boot_id, &n->options.boot_id))
			continue;
		struct lease_user *u = mem_alloc(sizeof(*u));
		*u = read;
		list_add_tail(&n->access->leases.users, &u->link);
	}
	return 0;
}

void lease_users_free(struct node *n)
{
	while (!list_empty(&n->access->leases.users))
		user_drop(list_first(&n->access->leases.users, struct lease_user, link));
}
