/*
 * node_lease.c: grants and releases leases, and decides when a holder may be displaced. See node_lease.h.
 *
 * Besides the rules of node_lease_table.c, these are asserted (V13):
 *
 *   - Only the node that serves a volume grants its lease.
 *   - A holder that is connected is displaced only by force, by the first write of the incoming host, by its own node after a reboot,
 *     or by a token that is later than the lease, as after a restore of the metastore.
 *   - The requester's token is admitted by the lease that results, and an exclusive holder keeps out hosts without a token.
 *   - After a revocation, no holder that it named is left.
 *
 * No migration begins while a guest may run on a host that was cut off, because a target cannot tell where its guest comes from.
 */
#include "control/access/access.h"

#include "base/log.h"
#include "base/text.h"
#include "control/access/node_lease_impl.h"
#include "control/context/node_impl.h"

#include <stdio.h>

#define RECONNECT_NS	    (3 * NS_PER_S) /* a live host reconnects within a second */
#define RESTART_GRACE_TIMES 6u		   /* times the fail-over time */
#define DRAIN_NS	    (10 * NS_PER_S)
#define SWAP_TRIES	    8u
#define HOLDER_NAME_SIZE    (NODE_NAME_SIZE + 8)

static const char *holder_name(const struct node *n, const struct lease_holder *h, char out[HOLDER_NAME_SIZE])
{
	char node[NODE_NAME_SIZE];
	if (uuid_is_nil(&h->node_id))
		snprintf(out, HOLDER_NAME_SIZE, "host %s", *h->host ? h->host : "(unnamed)");
	else
		snprintf(out, HOLDER_NAME_SIZE, "node %s", node_call(n, &h->node_id, node));
	return out;
}

/* ---- who is connected, and who may be displaced ------------------------------------------------------------------------- */

struct connections {
	const struct lease *lease;
	const struct uuid *asking; /* the requester's own token */
	uint32_t holders;	   /* a bit for each that is connected, and LEASE_INCOMING */
	uint32_t others;	   /* writers that hold no lease */
};

static void writer_count(void *ctx, const struct uuid *token)
{
	struct connections *c = ctx;
	const uint32_t index = lease_index_of(c->lease, token);
	if (index <= LEASE_INCOMING)
		c->holders |= 1u << index;
	else if (uuid_is_nil(token) || !uuid_equal(token, c->asking))
		c->others++;
}

/* A host that waits here for the volume to be served has no engine yet, and is alive. */
static bool waiting_host_count(void *ctx, const struct nvmf_association *a)
{
	struct uuid token;
	lease_token_split(a->hostnqn, &token);
	if (a->is_elsewhere && lease_index_of(((struct connections *)ctx)->lease, &token) <= LEASE_INCOMING)
		writer_count(ctx, &token);
	return true;
}

static struct connections connections_of(struct node *n, const struct uuid *volume_id, const struct lease *l,
					 const struct uuid *asking)
{
	struct connections c = {.lease = l, .asking = asking};
	engines_writers_walk(n->options.engines, volume_id, writer_count, &c);
	if (n->access->nvmf && l->count)
		nvmf_server_walk(n->access->nvmf, waiting_host_count, &c);
	return c;
}

/* How much longer a holder without a connection keeps its lease; UINT64_MAX: as long as its node stays up. */
static uint64_t protected_for_ns(const struct node *n, const struct uuid *volume_id,
				 const struct lease_holder *h)
{
	const struct fact_node *node = facts_node(&n->meta->facts, &h->node_id);
	uint64_t now_ns = rt_now_ns(n->options.rt), idle_ns = lease_idle_ns(n, volume_id), since_ns;
	uint64_t reconnect_ns = RECONNECT_NS - u64_min(idle_ns, RECONNECT_NS);
	bool is_reservation = uuid_is_nil(&h->claim) && !h->is_assigned;
	if (!node || is_reservation)
		return u64_max(reconnect_ns,
			       n->options.fail_over_ns - u64_min(idle_ns, n->options.fail_over_ns));
	if (!uuid_is_nil(&h->boot_id) && !uuid_is_nil(&node->boot_id) &&
	    !uuid_equal(&h->boot_id, &node->boot_id))
		return reconnect_ns;
	if (uuid_equal(&node->id, &n->id) || !facts_is_silent(&n->meta->facts, &node->id, &since_ns))
		return UINT64_MAX;
	uint64_t until_ns = since_ns + node_silence_ns(n);
	if (node->is_restarting)
		until_ns += (RESTART_GRACE_TIMES - 1) * n->options.fail_over_ns;
	return u64_max(reconnect_ns, until_ns - u64_min(now_ns, until_ns));
}

static uint32_t stale_holders(const struct node *n, const struct uuid *volume_id, const struct connections *c)
{
	uint32_t stale = 0;
	lease_for_each (i, c->lease)
		if (!(c->holders >> i & 1u) && protected_for_ns(n, volume_id, lease_host(c->lease, i)) == 0)
			stale |= 1u << i;
	return stale;
}

static int held_by(const struct node *n, const struct uuid *volume_id, const char *name,
		   const struct connections *c, uint32_t index, struct node_why *why)
{
	const struct lease_holder *h = lease_host(c->lease, index);
	const struct fact_node *node = facts_node(&n->meta->facts, &h->node_id);
	char holder[HOLDER_NAME_SIZE], state[160];
	uint64_t left_ns = protected_for_ns(n, volume_id, h);
	if (c->holders >> index & 1u)
		snprintf(state, sizeof(state), "which is connected to it");
	else if (left_ns == UINT64_MAX)
		snprintf(state, sizeof(state), "which is up");
	else
		snprintf(state, sizeof(state), "which is %s and can be displaced in %llu s",
			 node && node->is_restarting ? "restarting" : "not connected",
			 (unsigned long long)u64_div_up(left_ns, NS_PER_S));
	why_set(why, OXE_BUSY, "%s is in use: it is %s %s, %s", name,
		index == LEASE_INCOMING	       ? "being handed over to"
		: lease_is_exclusive(c->lease) ? "held exclusively by"
					       : "held shared by",
		holder_name(n, h, holder), state);
	if (!lease_is_nodes_own(h) && (c->holders >> index & 1u || left_ns == UINT64_MAX))
		why->reason = "LeaseHeld";
	if (lease_is_nodes_own(h) && (c->holders >> index & 1u || left_ns == UINT64_MAX))
		why_hint(why,
			 "stop its virtual machine and run 'oxbow lease release %s' there, or cut that host "
			 "off: oxbow lease revoke %s",
			 name, name);
	else if (c->holders >> index & 1u || left_ns == UINT64_MAX)
		why_hint(why, "detach it there, or cut that host off: oxbow lease revoke %s", name);
	else
		why_hint(why, "try again in %llu s: the lease is free then, unless that host has returned",
			 (unsigned long long)u64_div_up(left_ns, NS_PER_S));
	return OXE_BUSY;
}

int lease_held_check(struct node *n, const struct uuid *volume_id, const char *name, struct node_why *why)
{
	const struct connections c =
		connections_of(n, volume_id, node_lease(n, volume_id), &(struct uuid){0});
	uint32_t stale = stale_holders(n, volume_id, &c);
	lease_for_each (i, c.lease)
		if (!(stale >> i & 1u))
			return held_by(n, volume_id, name, &c, i, why);
	return 0;
}

bool node_lease_has_host(struct node *n, const struct uuid *volume_id)
{
	if (!lease_is_served_here(n, volume_id))
		return false;
	const struct lease *l = node_lease(n, volume_id);
	lease_for_each (i, l)
		if (!uuid_is_nil(&lease_host(l, i)->claim) && !lease_is_nodes_own(lease_host(l, i)))
			return true;
	return false;
}

bool node_lease_is_attached(struct node *n, const struct uuid *volume_id)
{
	return node_lease_has_host(n, volume_id) ||
	       (lease_is_served_here(n, volume_id) && writers_are_recorded(n, volume_id));
}

/* ---- granting ----------------------------------------------------------------------------------------------------------- */

static void changes_log(const struct node *n, const struct uuid *volume_id, const char *name,
			const struct lease *was, const struct lease *is, const char *event, const char *verb)
{
	char holder[HOLDER_NAME_SIZE], message[400];
	lease_for_each (i, was) {
		const struct lease_holder *h = lease_host(was, i);
		if (lease_index_of(is, &h->token) <= LEASE_INCOMING)
			continue;
		const bool is_replaced = i == LEASE_INCOMING && lease_host(is, LEASE_INCOMING);
		snprintf(message, sizeof(message), "The %slease of %s on %s %s.",
			 i == LEASE_INCOMING ? "incoming " : "", holder_name(n, h, holder), name,
			 is_replaced ? "was revoked: another host is incoming instead" : verb);
		LOG_INFO(event, message, F_UUID("volume", volume_id), F_STR("volume_name", name),
			 F_UUID("node", &h->node_id), F_U64("generation", lease_token_generation(&h->token)));
	}
	lease_for_each (i, is) {
		const struct lease_holder *h = lease_host(is, i);
		if (lease_index_of(was, &h->token) <= LEASE_INCOMING)
			continue;
		snprintf(message, sizeof(message), "Granted %s lease on %s to %s.",
			 i == LEASE_INCOMING	  ? "an incoming"
			 : lease_is_exclusive(is) ? "an exclusive"
						  : "a shared",
			 name, holder_name(n, h, holder));
		LOG_INFO("lease.granted", message, F_UUID("volume", volume_id), F_STR("volume_name", name),
			 F_UUID("node", &h->node_id), F_U64("generation", lease_token_generation(&h->token)));
	}
}

/* If the incoming host of `was` holds `is`, tells that in an event and in the audit trail. Suspends. */
static void hand_over_log(struct node *n, const struct uuid *volume_id, const char *name,
			  const struct lease *was, const struct lease *is, const char *because)
{
	char from[HOLDER_NAME_SIZE], to[HOLDER_NAME_SIZE], message[500];
	if (!lease_holder_of(is, &was->incoming.token))
		return;
	holder_name(n, &was->holders[0], from);
	holder_name(n, &was->incoming, to);
	snprintf(message, sizeof(message), "The lease on %s passed from %s to %s, because %s.", name, from,
		 to, because);
	LOG_INFO("lease.handed_over", message, F_UUID("volume", volume_id), F_STR("volume_name", name),
		 F_UUID("node", &was->incoming.node_id), F_UUID("from_node", &was->holders[0].node_id),
		 F_U64("generation", lease_token_generation(&was->incoming.token)));
	snprintf(message, sizeof(message), "hand-over of the lease on %s from %s to %s", name, from, to);
	if (n->signals->audit)
		n->signals->audit(n->signals->audit_ctx, volume_id, name, to, message);
}

/* Fills `name`. With the lease refreshed first, nothing that follows has to suspend before the swap. */
static int volume_look(struct node *n, const struct uuid *volume_id, enum lease_change kind,
		       char name[POOL_NAME_MAX + 1], struct node_why *why)
{
	char id[UUID_TEXT_LEN + 1];
	int err = lease_change_prepare(n, volume_id, kind, why);
	if (err)
		return err;
	struct node_volume *v = mem_alloc(sizeof(*v));
	err = node_volume_get(n, uuid_format(volume_id, id), v, why);
	if (!err)
		memcpy(name, v->info.name, POOL_NAME_MAX + 1);
	free(v);
	return err;
}

/* 0 if this node may grant the lease, because it serves the volume. */
static int grantor_check(struct node *n, const struct uuid *volume_id, struct node_why *why)
{
	char primary[NODE_NAME_SIZE];
	const struct fact_volume *f = facts_volume(&n->meta->facts, volume_id);
	bool is_here = lease_is_served_here(n, volume_id);
	/* Before the state is looked at: the primary's knowledge of it is newer than ours. */
	if (!is_here && node_is_alive(n, &f->home_id))
		return replicated_elsewhere(n, f, why);
	if (f && (f->state == FACT_CREATING || f->state == FACT_DELETING))
		return why_set(why, OXE_NOTREADY, "%s is still %s", f->name, fact_state_name(f->state));
	if (is_here)
		return 0;
	why_set(why, OXE_NOTREADY, "%s is unavailable: its primary, %s, is unreachable", f->name,
		node_call(n, &f->home_id, primary));
	why_hint(why, "try again after the failover; see 'oxbow volume why %s'", f->name);
	return OXE_NOTREADY;
}

/* Clients without a lease would be cut off by an exclusive one, so they come first. */
static int unleased_users_check(const struct node *n, const struct uuid *volume_id, const char *name,
				const struct connections *c, const struct uuid *node_id, struct node_why *why)
{
	char node[NODE_NAME_SIZE];
	const struct fact_attachment *a;
	if (c->others) {
		why_set(why, OXE_BUSY, "%s is in use by %u connection%s without a lease", name, c->others,
			c->others == 1 ? "" : "s");
		why_hint(why, "'oxbow volume clients %s' lists them; disconnect them first", name);
		return OXE_BUSY;
	}
	list_for_each (a, &n->meta->facts.attachments, link) {
		if (!uuid_equal(&a->volume_id, volume_id) || a->is_exclusive ||
		    uuid_equal(&a->node_id, node_id) || !node_is_alive(n, &a->node_id))
			continue;
		why_set(why, OXE_BUSY, "%s is in use: node %s has an attachment request for it", name,
			node_call(n, &a->node_id, node));
		why_hint(why, "oxbow detach %s --on %.100s", name, node);
		return OXE_BUSY;
	}
	return 0;
}

bool node_lease_guest_may_run(const struct node *n, const struct lease_holder *h)
{
	const struct fact_node *node = facts_node(&n->meta->facts, &h->node_id);
	if (!node)
		return uuid_is_nil(&h->node_id);
	return !node->is_lost && (uuid_is_nil(&h->boot_id) || uuid_is_nil(&node->boot_id) ||
				  uuid_equal(&h->boot_id, &node->boot_id));
}

/* For a change from `was` to `next`. Hosts that are known to be gone make way for those that it cuts off. */
static void cut_off_update(const struct node *n, struct lease *next, const struct lease *was)
{
	for (uint32_t i = 0; i < was->cut_off.count; i++)
		if (!node_lease_guest_may_run(n, &was->cut_off.hosts[i]))
			(void)lease_cut_off_forget(next, was->cut_off.hosts[i].claim);
	lease_cut_off_note(next, was);
}

static int migration_check(const struct node *n, const char *name, const struct lease *l,
			   const struct lease_holder *target, struct node_why *why)
{
	char host[HOLDER_NAME_SIZE];
	for (uint32_t i = 0; i < l->cut_off.count; i++) {
		const struct lease_holder *h = &l->cut_off.hosts[i];
		if (uuid_equal(&h->claim, &target->claim) || !node_lease_guest_may_run(n, h))
			continue;
		why_set(why, OXE_BUSY,
			"%s cannot be handed over: %s was cut off from it, and may have an outdated copy of "
			"its guest",
			name, holder_name(n, h, host));
		why_hint(why,
			 "stop that copy and detach the volume there; if that machine is switched off, run "
			 "'oxbow lease forget %s'",
			 name);
		return OXE_BUSY;
	}
	return 0;
}

static bool keeps_connected_holders(const struct lease *next, const struct connections *c,
				    const struct lease_holder *asks)
{
	for (uint32_t i = 0; i < c->lease->count; i++)
		if (c->holders >> i & 1u && !lease_holder_of(next, &c->lease->holders[i].token) &&
		    !(lease_is_nodes_own(&c->lease->holders[i]) &&
		      uuid_equal(&c->lease->holders[i].claim, &asks->claim)))
			return false;
	return true;
}

/* `added` gets the claim and the assignment that the node did not have before. */
static int acquire_once(struct node *n, const struct uuid *volume_id, const struct lease_request *request,
			struct lease_holder *out, struct lease_holder *added, struct node_why *why)
{
	char name[POOL_NAME_MAX + 1];
	uint32_t index = 0;
	const enum lease_change kind = request->is_incoming || request->is_forced ||
						       request->holder.is_assigned ||
						       !uuid_is_nil(&request->holder.token)
					       ? LEASE_CHANGE_OTHER
					       : LEASE_CHANGE_ROUTINE;
	int err = volume_look(n, volume_id, kind, name, why);
	if (err)
		return err;
	const struct lease was = *node_lease(n, volume_id);
	/* Any node can confirm a grant, or say that it was revoked: neither depends on who is connected. */
	const struct uuid *token = &request->holder.token;
	const bool is_grant =
		uuid_is_nil(token) || lease_token_generation(token) > was.generation || request->is_forced;
	if (is_grant)
		err = grantor_check(n, volume_id, why);
	if (!err)
		err = volume_attach_check(n, volume_id, name, why);
	if (err)
		return err;

	const struct connections c = connections_of(n, volume_id, &was, token);
	uint32_t stale = lease_is_served_here(n, volume_id) ? stale_holders(n, volume_id, &c) : 0;
	struct lease next = was;
	err = lease_acquire(&next, request, stale, rt_random_uuid(n->options.rt), &index);
	if ((err == OXE_BUSY || next.serial != was.serial) && superseded_check(n, volume_id, why) != 0)
		return OXE_BUSY;
	if (err == OXE_BUSY)
		return held_by(n, volume_id, name, &c, index, why);
	if (err == OXE_REVOKED) {
		why_set(why, err, "this host's lease on %s (generation %u) was revoked", name,
			lease_token_generation(token));
		why_hint(why, "unmount its device and detach it, then attach again");
		return err;
	}
	if (err)
		return why_set(why, OXE_BUSY, "%s already has %u holders, which is the limit", name,
			       was.count);
	/* A guest that has arrived stays incoming while its source has not released the volume and it has not written. */
	if (request->is_incoming && c.holders == 1u << LEASE_INCOMING &&
	    lease_index_of(&next, &was.incoming.token) > LEASE_INCOMING) {
		char source[HOLDER_NAME_SIZE], target[HOLDER_NAME_SIZE];
		why_set(why, OXE_BUSY,
			"the last migration of %s has not ended: %s uses it, but %s has not released it",
			name, holder_name(n, &was.incoming, target), holder_name(n, &was.holders[0], source));
		why_hint(
			why,
			"on the host where its guest does not run, detach it or run 'oxbow lease release %s'",
			name);
		return OXE_BUSY;
	}
	assert(next.serial == was.serial || lease_is_served_here(n, volume_id));
	assert(request->is_forced || keeps_connected_holders(&next, &c, &request->holder) ||
	       lease_token_generation(token) > was.generation);
	const struct lease_holder *own = lease_host(&next, index);
	assert(own && lease_check(&next, &own->token) == 0);
	assert(lease_token_is_shared(&own->token) || lease_check(&next, &(struct uuid){0}) == OXE_BUSY);
	if (next.generation != was.generation && index != LEASE_INCOMING && lease_is_exclusive(&next) &&
	    !request->is_forced)
		err = unleased_users_check(n, volume_id, name, &c, &request->holder.node_id, why);
	if (!err && next.generation != was.generation && request->is_incoming)
		err = migration_check(n, name, &was, &request->holder, why);
	/* An incoming host that is replaced never had the guest, but a holder that makes way for one had. */
	if (index != LEASE_INCOMING || (was.count && !lease_holder_of(&next, &was.holders[0].token)))
		cut_off_update(n, &next, &was);
	if (next.exclusive_generation != was.exclusive_generation)
		(void)writers_cut_off(n, volume_id, &next);
	(void)lease_cut_off_forget(&next, own->claim); /* a node that takes its own lease again */
	if (!err && next.serial != was.serial)
		err = lease_store(n, volume_id, &next, kind, why);
	if (err)
		return err;
	lease_touch(n, volume_id);
	changes_log(n, volume_id, name, &was, &next, "lease.displaced",
		    request->is_forced
			    ? "was revoked: another host took the volume by force"
			    : "was revoked: the holder is gone, and another host requested the volume");
	hand_over_log(n, volume_id, name, &was, &next,
		      request->is_forced ? "it was taken by force" : "the former holder is gone");
	*out = *own;
	const struct lease_holder *old = lease_host(&was, lease_index_of(&was, &own->token));
	*added = request->holder;
	added->is_assigned &= !old || !old->is_assigned;
	if (old && (!old->is_assigned || !uuid_is_nil(&old->claim))) /* it held the volume by itself */
		added->claim = (struct uuid){0};
	return 0;
}

/* A machine that replaces a lost one has its name, until the lost one is forgotten. The name then means the one that holds `lease`
 * (NULL: none is being released), else the one that is online. */
static int holder_resolve(struct node *n, const char *ref, const struct lease *lease, struct uuid *id,
			  struct node_why *why)
{
	const struct fact_node *node;
	unsigned online = 0;
	if (!n->meta->is_known) {
		const bool is_this =
			uuid_parse(ref, id) == 0 ? uuid_equal(id, &n->id) : strcmp(ref, n->name) == 0;
		*id = n->id;
		return is_this ? 0 : node_meta_away(n, why);
	}
	int err = node_resolve(n, ref, id, why);
	if (err != OXE_INVAL)
		return err;
	list_for_each (node, &n->meta->facts.nodes, link) {
		if (strcmp(node->name, ref) != 0)
			continue;
		for (uint32_t i = 0; lease && i <= LEASE_INCOMING; i++) {
			if (lease_host(lease, i) && uuid_equal(&lease_host(lease, i)->node_id, &node->id)) {
				*id = node->id;
				return 0;
			}
		}
		if (node_is_alive(n, &node->id)) {
			*id = node->id;
			online++;
		}
	}
	return online == 1 ? 0 : err;
}

/* What this node knew of a volume's primary at some moment. */
struct tenure {
	uint64_t revision, home_ns, change_of_table;
};

static struct tenure tenure_of(const struct node *n, const struct fact_volume *f)
{
	return f ? (struct tenure){f->revision, f->home_ns, n->meta->facts.change_of_table}
		 : (struct tenure){0};
}

/* A table that was read again may have missed another primary in between. */
static bool tenure_lasts(const struct node *n, const struct fact_volume *f, const struct tenure *was)
{
	const struct tenure is = tenure_of(n, f);
	return is.revision == was->revision ||
	       (is.home_ns == was->home_ns && is.change_of_table == was->change_of_table);
}

/* A host that was refused must not keep others out. But a repeat of its request may have got the token, here or from another primary.
 * So the lease must be that of the grant, and this node the primary ever since. */
static int grant_undo_once(struct node *n, const struct uuid *volume_id, const struct lease_holder *added,
			   const struct tenure *granted, uint64_t serial)
{
	struct node_why ignored;
	char name[POOL_NAME_MAX + 1];
	const struct fact_volume *f = facts_volume(&n->meta->facts, volume_id);
	const struct lease was = *node_lease(n, volume_id);
	if (!f || !tenure_lasts(n, f, granted) || was.serial != serial || lease_was_told(n, volume_id))
		return 0;
	memcpy(name, f->name, sizeof(name));
	struct lease next = was;
	if (added->is_assigned && !uuid_is_nil(&added->node_id))
		lease_release(&next, LEASE_UNASSIGNED, &added->node_id, rt_random_uuid(n->options.rt));
	if (!uuid_is_nil(&added->claim))
		lease_release(&next, LEASE_DETACHED, &added->claim, rt_random_uuid(n->options.rt));
	const int err = next.serial == was.serial
				? 0
				: lease_store(n, volume_id, &next, LEASE_CHANGE_ROUTINE, &ignored);
	if (!err)
		changes_log(n, volume_id, name, &was, &next, "lease.released", "was released");
	return err;
}

static void grant_undo(struct node *n, const struct uuid *volume_id, const struct lease_holder *added,
		       const struct tenure *granted, uint64_t serial)
{
	for (unsigned i = 0; i < SWAP_TRIES; i++)
		if (grant_undo_once(n, volume_id, added, granted, serial) != OXE_DIFFERS)
			return;
}

/* Taking its own lease again ends a node's time as a cut-off host. So the process that lost the lease must have ended before a guest arrives. */
static int former_user_check(struct node *n, const struct uuid *volume_id,
			     const struct lease_request *request, struct node_why *why)
{
	struct lease forgotten = *node_lease(n, volume_id);
	if (!request->is_incoming || !uuid_equal(&request->holder.claim, &n->id) ||
	    !lease_cut_off_forget(&forgotten, n->id))
		return 0;
	const uint32_t pid = lease_user_running(n, volume_id);
	if (!pid)
		return 0;
	why_set(why, OXE_BUSY,
		"process %u on this node has lost the volume's lease, and may be an outdated copy of its "
		"guest",
		pid);
	why_hint(why, "stop that process first");
	return OXE_BUSY;
}

int node_lease_acquire(struct node *n, const struct uuid *volume_id, const char *node_ref, bool until_reboot,
		       const struct lease_request *request, struct lease_holder *out, struct node_why *why)
{
	struct lease_request filled = *request;
	superseded_await(n, volume_id);
	int err = node_ref ? holder_resolve(n, node_ref, NULL, &filled.holder.node_id, why) : 0;
	if (!err)
		err = former_user_check(n, volume_id, request, why);
	if (err)
		return err;
	const struct fact_node *node = facts_node(&n->meta->facts, &filled.holder.node_id);
	if (node_ref && until_reboot)
		filled.holder.boot_id = node ? node->boot_id : n->options.boot_id;
	filled.holder.since_wall_ns = rt_wall_ns(n->options.rt);

	/* V13: the replicas may know a later lease than the metastore, and no host gets a token before they know of it. */
	const bool is_grant = uuid_is_nil(&request->holder.token) || request->is_forced;
	const bool asks_replicas = is_grant && lease_is_served_here(n, volume_id);
	if (asks_replicas && !request->is_shared && !request->is_forced)
		writers_leaving_wait(n, volume_id);
	err = asks_replicas ? lease_replicas_wait(n, volume_id, why) : 0;
	if (err)
		return err;
	fmutex_lock(&n->access->leases.changing);
	const struct tenure tenure = tenure_of(n, facts_volume(&n->meta->facts, volume_id));
	struct lease_holder added = {0};
	err = OXE_DIFFERS;
	for (unsigned i = 0; err == OXE_DIFFERS && i < SWAP_TRIES; i++)
		err = acquire_once(n, volume_id, &filled, out, &added, why);
	const uint64_t serial = node_lease(n, volume_id)->serial;
	fmutex_unlock(&n->access->leases.changing);
	if (!err && is_grant && (asks_replicas || lease_is_served_here(n, volume_id))) {
		err = lease_replicas_wait(n, volume_id, why);
		fmutex_lock(&n->access->leases.changing);
		/* An idle volume may only now have found out that it is unavailable. */
		if (err && lease_is_served_here(n, volume_id) && !node_is_stopping(n))
			grant_undo(n, volume_id, &added, &tenure, serial);
		else if (!err && lease_check(node_lease(n, volume_id), &out->token) != 0)
			err = why_set(why, OXE_NOTREADY, "the lease was released while it was being granted");
		else if (!err)
			lease_tell(n, volume_id);
		fmutex_unlock(&n->access->leases.changing);
	}
	return err == OXE_DIFFERS ? OXE_NOTREADY : err;
}

/* ---- handing over ------------------------------------------------------------------------------------------------------- */

static int hand_over_once(struct node *n, const struct uuid *volume_id, const struct uuid *token,
			  struct node_why *why)
{
	char name[POOL_NAME_MAX + 1];
	int err = volume_look(n, volume_id, LEASE_CHANGE_OTHER, name, why);
	if (err)
		return err;
	const struct lease was = *node_lease(n, volume_id);
	if (!lease_is_served_here(n, volume_id) || lease_index_of(&was, token) != LEASE_INCOMING)
		return 0;
	struct lease next = was;
	lease_hand_over(&next);
	cut_off_update(n, &next, &was); /* a source that takes the migration for failed resumes its guest */
	err = lease_store(n, volume_id, &next, LEASE_CHANGE_OTHER, why);
	if (!err)
		hand_over_log(n, volume_id, name, &was, &next, "the incoming host began to write");
	return err;
}

int lease_hand_over_try(struct node *n, const struct uuid *volume_id, const struct uuid *token,
			struct node_why *why)
{
	int err = 0;
	/* A host that is the holder already does not need the metastore. */
	if (lease_index_of(node_lease(n, volume_id), token) == LEASE_INCOMING) {
		err = lease_replicas_wait(n, volume_id, why); /* V13: the replicas may know a later lease */
		if (err)
			return err;
		fmutex_lock(&n->access->leases.changing);
		err = OXE_DIFFERS;
		for (unsigned i = 0; err == OXE_DIFFERS && i < SWAP_TRIES; i++)
			err = hand_over_once(n, volume_id, token, why);
		fmutex_unlock(&n->access->leases.changing);
	}
	if (!err && !lease_holder_of(node_lease(n, volume_id), token))
		err = OXE_REVOKED;
	/* V13: else a restored metastore could admit the former holder again, after this one has written. */
	return err ? err : lease_replicas_wait(n, volume_id, why);
}

void lease_hand_over_end(struct node *n, const struct uuid *volume_id, const struct uuid *token)
{
	struct node_why why;
	fmutex_lock(&n->access->leases.changing);
	const int err = node_lease_refresh(n, volume_id, &why);
	struct lease next = *node_lease(n, volume_id);
	if (!err && lease_is_served_here(n, volume_id) && lease_holder_of(&next, token) &&
	    next.holders[0].was_incoming) {
		next.holders[0].was_incoming = false;
		next.serial++;
		(void)!lease_store(n, volume_id, &next, LEASE_CHANGE_OTHER, &why);
	}
	fmutex_unlock(&n->access->leases.changing);
}

/* ---- releasing ---------------------------------------------------------------------------------------------------------- */

static int release_once(struct node *n, const struct uuid *volume_id, enum lease_end how,
			const struct uuid *id, struct node_why *why)
{
	char name[POOL_NAME_MAX + 1];
	const enum lease_change kind = how == LEASE_DETACHED ? LEASE_CHANGE_ROUTINE : LEASE_CHANGE_OTHER;
	int err = volume_look(n, volume_id, kind, name, why);
	if (err)
		return err;
	const struct lease was = *node_lease(n, volume_id);
	struct lease next = was;
	lease_release(&next, how, id, rt_random_uuid(n->options.rt));
	lease_for_each (i, &next)
		assert(how != LEASE_REVOKED ||
		       (!uuid_is_nil(id) && !uuid_equal(&lease_host(&next, i)->node_id, id)));
	if (how == LEASE_REVOKED)
		cut_off_update(n, &next, &was);
	if (how == LEASE_REVOKED && uuid_is_nil(id) && writers_cut_off(n, volume_id, &next)) {
		next.exclusive_generation = next.generation += next.generation < UINT32_MAX;
		next.serial = was.serial + 1;
	}
	if (next.serial != was.serial)
		err = lease_store(n, volume_id, &next, kind, why);
	if (!err && how == LEASE_REVOKED)
		changes_log(n, volume_id, name, &was, &next, "lease.revoked", "was revoked on request");
	else if (!err)
		changes_log(n, volume_id, name, &was, &next, "lease.released", "was released");
	if (!err)
		hand_over_log(n, volume_id, name, &was, &next,
			      how == LEASE_REVOKED ? "the former holder's lease was revoked"
						   : "the former holder released it");
	return err;
}

static int release_store(struct node *n, const struct uuid *volume_id, enum lease_end how,
			 const struct uuid *id, struct node_why *why)
{
	fmutex_lock(&n->access->leases.changing);
	int err = OXE_DIFFERS;
	for (unsigned i = 0; err == OXE_DIFFERS && i < SWAP_TRIES; i++)
		err = release_once(n, volume_id, how, id, why);
	fmutex_unlock(&n->access->leases.changing);
	return err == OXE_DIFFERS ? OXE_NOTREADY : err;
}

int node_lease_revoke_all(struct node *n, const struct uuid *volume_id, struct node_why *why)
{
	return release_store(n, volume_id, LEASE_REVOKED, &(struct uuid){0}, why);
}

bool node_lease_can_fence(struct node *n, const struct uuid *volume_id, const char *hostnqn)
{
	struct uuid token;
	lease_token_split(hostnqn, &token);
	/* A restored metastore cannot revoke a later token. */
	return !uuid_is_nil(&token) && lease_token_generation(&token) <= node_lease(n, volume_id)->generation;
}

int node_lease_release(struct node *n, const struct uuid *volume_id, enum lease_end how, const char *ref,
		       struct node_why *why)
{
	struct uuid id = {0};
	int err = 0;
	if (ref && uuid_parse(ref, &id)) /* by its id also a node that was forgotten */
		err = holder_resolve(n, ref, node_lease(n, volume_id), &id, why);
	if (!err && ref && uuid_is_nil(&id))
		err = why_set(why, OXE_INVAL, "%s is not a lease holder", ref);
	if (err)
		return err;

	err = release_store(n, volume_id, how, &id, why);
	const struct fact_volume *f = facts_volume(&n->meta->facts, volume_id);
	/* Without the metastore, only the primary knows the lease, and can change it. */
	if (how == LEASE_DETACHED && !lease_is_served_here(n, volume_id) && !node_meta_is_usable(n))
		return replicated_elsewhere(n, f, why);
	if (!err && how == LEASE_DETACHED && lease_is_unkept(n, volume_id))
		return lease_replicas_wait(n, volume_id, why);
	if (err || how != LEASE_REVOKED)
		return err;

	/* A primary that is down or cut off is fenced before its successor admits anybody (V3). */
	if (!lease_is_served_here(n, volume_id))
		return node_is_alive(n, &f->home_id) ? replicated_elsewhere(n, f, why) : 0;
	if (engines_lease_drain(n->options.engines, volume_id, rt_now_ns(n->options.rt) + DRAIN_NS) == 0) {
		/* The lease of an unavailable volume can be revoked too. Its replicas hear of that before the next grant. */
		(void)!lease_replicas_wait(n, volume_id, &(struct node_why){0});
		return 0;
	}
	why_set(why, OXE_NOTREADY,
		"the lease is revoked, but writes of its holder are still waiting for a replica");
	char text[UUID_TEXT_LEN + 1];
	f = facts_volume(&n->meta->facts, volume_id);
	why_hint(why, "the next holder's requests wait for them; see 'oxbow volume why %s'",
		 f ? f->name : uuid_format(volume_id, text));
	return OXE_NOTREADY;
}

/* ---- restarting on purpose ---------------------------------------------------------------------------------------------- */

void node_announce_restart(struct node *n, uint64_t deadline_ns)
{
	const struct fact_node *self;
	if (!n->options.meta_is_shared || !node_meta_answers(n))
		return;
	n->access->leases.is_restarting = true;
	node_register_kick(n);
	while ((self = facts_node(&n->meta->facts, &n->id)) && !self->is_restarting)
		if (!waitq_wait_until(&n->meta->facts_changed, deadline_ns))
			return;
}
