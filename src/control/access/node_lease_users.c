/*
 * node_lease_users.c: which token a process gets when it asks for this node's own lease (the NBD export VOLUME:lease:node).
 *
 * That name is the same for every guest, and QEMU repeats it when it reconnects. If it always meant the node's latest lease, a guest that had
 * lost the volume could write again as soon as the node took it for another. So a process keeps the token that it first used (V13):
 *
 *   - from before its first request, also across restarts of the daemon, through the copy in the data directory;
 *   - until it has closed its connections itself, as when a disk is unplugged, or has ended.
 *
 * A process without a lease likewise keeps its unleased token, but only for connections that the end of a daemon has broken: while this one runs,
 * it stays connected, and gets errors. Where second writers are refused, it keeps it for any connection that this side has broken.
 *
 * Nor does a process that reconnects get another volume, which has taken the name or the id of its own meanwhile. That has no time limit,
 * because an idle guest reconnects only with its next request. If its own was reverted, restored or salvaged meanwhile, it gets errors, as if it
 * had stayed connected. A local volume keeps no trace of a revert, and so is not reverted under it.
 */
#include "control/access/access.h"

#include "base/incarnation.h"
#include "base/log.h"
#include "control/access/node_lease_impl.h"
#include "control/context/node_impl.h"
#include "control/record/lease_user.h"

#include <stdio.h>

/* The list changes only under `users_lock`, or before the node starts. */
struct user {
	struct list link;
	struct lease_user stored;
	uint32_t connections;
	bool is_earlier; /* than this daemon, or than its broken connection */
};

static uint64_t process_started(const struct node *n, uint32_t pid)
{
	const struct node_platform *platform = &n->options.platform;
	return platform->process_started ? platform->process_started(platform->ctx, pid)
					 : NODE_PROCESS_UNKNOWN;
}

static void user_add(struct node *n, const struct lease_user *stored, uint32_t connections)
{
	struct user *u = mem_alloc(sizeof(*u));
	*u = (struct user){.stored = *stored, .connections = connections, .is_earlier = !connections};
	list_add_tail(&n->access->leases.users, &u->link);
}

static void user_drop(struct user *u)
{
	list_del(&u->link);
	free(u);
}

/* Forgets the user if its process has ended. In doubt it is the same process, which is the safe side. Suspends. */
static bool user_review(const struct node *n, struct user *u)
{
	const uint64_t started = u->connections ? u->stored.started : process_started(n, u->stored.pid);
	const bool is_there = started == u->stored.started || started == NODE_PROCESS_UNKNOWN ||
			      (started && u->stored.started == NODE_PROCESS_UNKNOWN);
	if (!is_there)
		user_drop(u);
	return is_there;
}

/* A process has one token of the node's lease, and may have several unleased ones. `token` NULL: the former. */
static struct user *user_find(const struct node *n, const struct uuid *volume_id, uint32_t pid,
			      const struct uuid *token)
{
	const bool is_unleased = token && lease_token_is_unleased(token);
	struct user *u;
	list_for_each (u, &n->access->leases.users, link)
		if (u->stored.pid == pid && uuid_equal(&u->stored.volume_id, volume_id) &&
		    (is_unleased ? uuid_equal(&u->stored.token, token)
				 : !lease_token_is_unleased(&u->stored.token)))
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
	struct user *u = user_find(n, volume_id, pid, NULL);
	*token = u && user_review(n, u) ? u->stored.token : (struct uuid){0};
	fmutex_unlock(&n->access->leases.users_lock);
	if (!uuid_is_nil(token))
		return 0;
	superseded_await(n, volume_id);
	/* The primary may have granted it a moment ago. An outdated token is harmless, since the primary refuses it. But a client that is
	 * wrongly told that the volume is read-only stays so. */
	int err = node_lease_refresh(n, volume_id, &why);
	if (node_superseded(n, volume_id)) /* the lease is from before, but this process is new */
		return 0;
	*token = own_token(n, volume_id);
	return uuid_is_nil(token) ? err : 0;
}

uint32_t lease_user_running(struct node *n, const struct uuid *volume_id)
{
	uint32_t pid = 0;
	struct user *u, *next;
	fmutex_lock(&n->access->leases.users_lock);
	list_for_each_safe (u, next, &n->access->leases.users, link)
		if (!pid && uuid_equal(&u->stored.volume_id, volume_id) &&
		    !lease_token_is_unleased(&u->stored.token) && user_review(n, u))
			pid = u->stored.pid;
	fmutex_unlock(&n->access->leases.users_lock);
	return pid;
}

static uint32_t volume_stamp(struct node *n, const struct uuid *id)
{
	char text[UUID_TEXT_LEN + 1];
	struct volume_ref v;
	const struct fact_volume *f = facts_volume(&n->meta->facts, id);
	if (f)
		return incarnation_stamp(INCARNATION_OF(f));
	const bool is_here = volume_resolve(n, uuid_format(id, text), &v, &(struct node_why){0}) == 0;
	return is_here ? incarnation_stamp(INCARNATION_OF(&v.local.volume)) : 0;
}

int absent_guest_check(struct node *n, const struct uuid *volume_id, const char *name, struct node_why *why)
{
	uint32_t pid = 0;
	struct user *u, *next;
	if (facts_volume(&n->meta->facts, volume_id))
		return 0;
	fmutex_lock(&n->access->leases.users_lock);
	list_for_each_safe (u, next, &n->access->leases.users, link)
		if (!pid && u->stored.has_content && !u->connections &&
		    uuid_equal(&u->stored.volume_id, volume_id) &&
		    !incarnation_stamps_differ(u->stored.volume_stamp, volume_stamp(n, volume_id)) &&
		    user_review(n, u))
			pid = u->stored.pid;
	fmutex_unlock(&n->access->leases.users_lock);
	if (!pid)
		return 0;
	why_set(why, OXE_BUSY,
		"volume \"%s\" is in use by process %u, which will reconnect with its next request", name,
		pid);
	why_hint(why, "stop that guest first");
	return OXE_BUSY;
}

void node_absent_client_walk(struct node *n, void (*fn)(void *ctx, const struct node_client *c), void *ctx)
{
	char id[UUID_TEXT_LEN + 1], from[32], name[2 * POOL_NAME_MAX + 2];
	struct user *u, *next;
	struct volume_ref v;
	fmutex_lock(&n->access->leases.users_lock);
	list_for_each_safe (u, next, &n->access->leases.users, link) {
		if (u->connections || !u->stored.has_content || !user_review(n, u) ||
		    volume_resolve(n, uuid_format(&u->stored.volume_id, id), &v, &(struct node_why){0}) ||
		    incarnation_stamps_differ(u->stored.volume_stamp, volume_stamp(n, &v.id)))
			continue;
		snprintf(from, sizeof(from), "unix:pid=%u", u->stored.pid);
		snprintf(name, sizeof(name), "%s%s%s", v.ops->is_cluster_wide ? "" : v.local.p->name,
			 v.ops->is_cluster_wide ? "" : "/", v.name);
		fn(ctx, &(struct node_client){.volume_id = v.id,
					      .volume = name,
					      .by = "nbd",
					      .host = "",
					      .from = from,
					      .is_away = true});
	}
	fmutex_unlock(&n->access->leases.users_lock);
}

/* Of several, the first is the oldest, which is the safe side. */
struct uuid lease_user_earlier_token(void *node, const struct uuid *volume_id, uint32_t pid)
{
	struct node *n = node;
	struct uuid token = {0};
	struct user *u, *next;
	fmutex_lock(&n->access->leases.users_lock);
	list_for_each_safe (u, next, &n->access->leases.users, link)
		if (uuid_is_nil(&token) && u->is_earlier && u->stored.pid == pid &&
		    uuid_equal(&u->stored.volume_id, volume_id) &&
		    lease_token_is_unleased(&u->stored.token) && user_review(n, u))
			token = u->stored.token;
	fmutex_unlock(&n->access->leases.users_lock);
	return token;
}

bool lease_user_has_lost_name(void *node, const struct uuid *volume_id, uint32_t pid, uint32_t name_hash)
{
	struct node *n = node;
	struct user *u, *next;
	bool has_lost = false;
	fmutex_lock(&n->access->leases.users_lock);
	list_for_each_safe (u, next, &n->access->leases.users, link) {
		if (!u->is_earlier || u->connections || u->stored.pid != pid ||
		    u->stored.name_hash != name_hash || !name_hash || !user_review(n, u))
			continue;
		has_lost |= !uuid_equal(&u->stored.volume_id, volume_id) ||
			    incarnation_stamps_differ(u->stored.volume_stamp, volume_stamp(n, volume_id));
	}
	fmutex_unlock(&n->access->leases.users_lock);
	if (has_lost)
		LOG_WARN(
			"nbd.export_replaced",
			"a process reconnects to an export name that now means another volume; it is refused",
			F_UUID("volume", volume_id), F_U64("pid", pid),
			F_STR("hint", "restart that process, or give it the volume's UUID"));
	return has_lost;
}

void lease_user_note(void *node, const struct uuid *volume_id, uint32_t pid, uint32_t name_hash,
		     const struct uuid *token, enum engine_use use)
{
	struct node *n = node;
	struct user *other, *next;
	if (!pid)
		return;
	fmutex_lock(&n->access->leases.users_lock);
	struct user *u = user_find(n, volume_id, pid, token);
	if (use != ENGINE_USE_BEGINS) {
		assert(u && u->connections > 0);
		const bool must_return = use == ENGINE_USE_BREAKS && node_refuses_second_writer(n);
		const bool is_over = use == ENGINE_USE_ENDS ||
				     (lease_token_is_unleased(token) && !node_is_stopping(n) && !must_return);
		u->is_earlier |= must_return;
		if (--u->connections == 0 && is_over) {
			user_drop(u);
			lease_table_save(n);
		}
	} else if (u) {
		u->connections++;
	} else {
		list_for_each_safe (other, next, &n->access->leases.users, link)
			(void)user_review(n, other);
		const struct lease_user stored = {.volume_id = *volume_id,
						  .token = *token,
						  .name_hash = name_hash,
						  .volume_stamp = volume_stamp(n, volume_id),
						  .boot_id = n->options.boot_id,
						  .pid = pid,
						  .started = process_started(n, pid)};
		user_add(n, &stored, 1);
		lease_table_save(n);
	}
	fmutex_unlock(&n->access->leases.users_lock);
}

struct engine_content lease_user_first_content(void *node, const struct uuid *volume_id, uint32_t pid,
					       const struct uuid *token, const struct engine_content *now)
{
	struct node *n = node;
	fmutex_lock(&n->access->leases.users_lock);
	struct user *u = user_find(n, volume_id, pid, token);
	assert(u && u->connections > 0);
	if (!u->stored.has_content) {
		u->stored.has_content = true;
		u->stored.content =
			(struct engine_content){.revert_id = now->revert_id, .replaced_ns = now->replaced_ns};
		lease_table_save(n);
	}
	const struct engine_content first = u->stored.content;
	fmutex_unlock(&n->access->leases.users_lock);
	return first;
}

struct js *lease_users_encode(const struct node *n)
{
	struct js *list = js_array();
	const struct user *u;
	list_for_each (u, &n->access->leases.users, link)
		js_push(list, lease_user_encode(&u->stored));
	return list;
}

int lease_users_decode(struct node *n, const struct js *list)
{
	for (size_t i = 0; i < js_length(list); i++) {
		struct lease_user stored;
		int err = lease_user_decode(js_at(list, i), &stored);
		if (err)
			return err;
		if (uuid_equal(&stored.boot_id, &n->options.boot_id))
			user_add(n, &stored, 0);
	}
	return 0;
}

void lease_users_free(struct node *n)
{
	struct user *u, *next;
	list_for_each_safe (u, next, &n->access->leases.users, link)
		user_drop(u);
}
