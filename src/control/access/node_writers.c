/*
 * node_writers.c: the hosts that write to a volume without a lease, and the rule against a second one (V13).
 *
 * A host is recorded in the volume's lease before its first write, so that a later daemon or primary knows it:
 *
 *     (nothing) --its first write--> RECORDED --an exclusive lease, a revocation, a revert, a restore, a salvage, or another host--> CUT OFF
 *         ^                             |                                                                                              |
 *         +---- it leaves in order -----+------------------------------- 'oxbow lease forget' -----------------------------------------+
 *
 * A host that only reads is not recorded. Another host is refused while one is connected, or has been recorded and away for less than the fail-over
 * time. A device with an unleased token is cut off by that token, so a new device of the same host is admitted. An anonymous client cannot show that
 * it is new, so its host stays out until a person says so.
 */
#include "control/access/access.h"

#include "base/log.h"
#include "control/access/node_lease_impl.h"
#include "control/context/node_impl.h"
#include "control/record/labels.h"
#include "control/volume/replicated/replicated.h"

#include <stdio.h>

#define SWAP_TRIES   8u
#define RETRY_NS     (200 * NS_PER_MS)
#define QUIET_NS     (60 * NS_PER_S)
#define LEAVING_NS   (500 * NS_PER_MS) /* from a client's exit until its handle is closed here */
#define DEPARTURE_NS (5 * NS_PER_S)    /* and until its host is no longer recorded */
#define LOOK_NS	     (10 * NS_PER_MS)

static bool is_shared(const struct node *n, const struct uuid *volume_id, const struct lease *l)
{
	return labels_declare_shared(labels_of(n, volume_id)) || (l->count && !lease_is_exclusive(l));
}

/* ---- who is connected ---- */

static bool is_unleased(const struct engine_client *client)
{
	return client->host.is_set && lease_token_grants_nothing(&client->token);
}

static const struct uuid *node_of(const struct node *n, const struct engine_client *client)
{
	return uuid_is_nil(&client->node_id) ? &n->id : &client->node_id;
}

static uint32_t host_of(const struct node *n, const struct engine_client *client)
{
	return client->host.id ?: engine_host_id((const char *)node_of(n, client)->b, sizeof(struct uuid));
}

static struct lease_writer writer_of(const struct node *n, const struct engine_client *client)
{
	char node[NODE_NAME_SIZE];
	struct lease_writer w = {.host = host_of(n, client), .is_anonymous = client->host.is_anonymous};
	if (*client->host.address)
		snprintf(w.name, sizeof(w.name), "host %.47s", client->host.address);
	else
		snprintf(w.name, sizeof(w.name), "%snode %.32s", client->host.id ? "an NBD client of " : "",
			 node_call(n, node_of(n, client), node));
	return w;
}

/* The index of that entry, or the count. */
static uint32_t writer_find(const struct lease_writers *all, const struct lease_writer *w)
{
	uint32_t i = 0;
	while (i < all->count &&
	       (all->hosts[i].host != w->host || all->hosts[i].is_anonymous != w->is_anonymous))
		i++;
	return i;
}

struct company {
	const struct node *node;
	const struct lease_writer *of;
	bool has_own, has_own_writer, has_other_host;
};

static void company_note(void *ctx, const struct uuid *volume_id, const struct engine_client *client)
{
	struct company *c = ctx;
	(void)volume_id;
	if (!is_unleased(client))
		return;
	const bool is_own_host = host_of(c->node, client) == c->of->host;
	c->has_other_host |= !is_own_host;
	const bool is_own = is_own_host && client->host.is_anonymous == c->of->is_anonymous;
	c->has_own |= is_own;
	c->has_own_writer |= is_own && client->has_written;
}

static struct company company_of(const struct node *n, const struct uuid *volume_id,
				 const struct lease_writer *w)
{
	struct company c = {n, w};
	engines_clients_walk(n->options.engines, volume_id, company_note, &c);
	return c;
}

/* May a recorded host that is not connected be about to come back? */
static bool are_awaited(const struct node *n, const struct uuid *volume_id)
{
	return lease_idle_ns(n, volume_id) < n->options.fail_over_ns;
}

struct listing {
	const struct node *node;
	struct node_writers *all;
};

/* NULL: there are too many. */
static struct node_writer *listed(struct node_writers *all, const struct lease_writer *w)
{
	for (uint32_t i = 0; i < all->count; i++)
		if (all->hosts[i].host == w->host)
			return &all->hosts[i];
	if (all->count == NODE_WRITERS_MAX)
		return NULL;
	struct node_writer *new = &all->hosts[all->count++];
	*new = (struct node_writer){.host = w->host};
	snprintf(new->name, sizeof(new->name), "%s", *w->name ? w->name : "an earlier host");
	return new;
}

static void client_list(void *ctx, const struct uuid *volume_id, const struct engine_client *client)
{
	const struct listing *l = ctx;
	(void)volume_id;
	if (!is_unleased(client))
		return;
	const struct lease_writer w = writer_of(l->node, client);
	struct node_writer *host = listed(l->all, &w);
	if (!host)
		return;
	host->is_connected = true;
	host->has_written |= client->has_written;
}

static struct uuid node_with_host(const struct node *n, uint32_t host)
{
	const struct fact_node *node;
	list_for_each (node, &n->meta->facts.nodes, link)
		if (host_of(n, &(struct engine_client){.node_id = node->id}) == host)
			return node->id;
	return (struct uuid){0};
}

bool node_writers_get(struct node *n, const struct uuid *volume_id, struct node_writers *out)
{
	if (!lease_is_served_here(n, volume_id))
		return false;
	const struct lease *l = node_lease(n, volume_id);
	*out = (struct node_writers){.is_shared = is_shared(n, volume_id, l)};
	engines_clients_walk(n->options.engines, volume_id, client_list, &(struct listing){n, out});
	for (uint32_t i = 0;
	     node_refuses_second_writer(n) && are_awaited(n, volume_id) && i < l->writers.count; i++)
		if (!l->writers.hosts[i].is_cut_off)
			(void)listed(out, &l->writers.hosts[i]);
	for (uint32_t i = 0; i < out->count; i++)
		out->hosts[i].node_id = node_with_host(n, out->hosts[i].host);
	return true;
}

struct census {
	const struct node *node;
	struct js *hosts; /* by volume: the first that was seen; 0 once there was another */
	struct id_list *volumes;
};

static void client_count(void *ctx, const struct uuid *volume_id, const struct engine_client *client)
{
	const struct census *c = ctx;
	char id[UUID_TEXT_LEN + 1];
	uint64_t first;
	if (!is_unleased(client))
		return;
	if (!js_u64(js_get(c->hosts, uuid_format(volume_id, id)), &first)) {
		js_set_u64(c->hosts, id, host_of(c->node, client));
	} else if (first && first != host_of(c->node, client)) {
		js_set_u64(c->hosts, id, 0);
		id_push(c->volumes, volume_id);
	}
}

void node_volumes_with_several_writers(struct node *n, struct id_list *out)
{
	struct census c = {n, js_object(), out};
	engines_clients_walk(n->options.engines, NULL, client_count, &c);
	js_free(c.hosts);
}

/* ---- the verdict ---- */

/* A client without a token is as new as can be told. */
static uint32_t since_generation(const struct lease *l, const struct engine_client *client)
{
	return uuid_is_nil(&client->token) ? l->generation : lease_token_unleased_since(&client->token);
}

static enum engine_writer verdict_as_known(struct node *n, const struct uuid *volume_id,
					   const struct engine_client *client)
{
	const struct lease *l = node_lease(n, volume_id);
	if (!node_refuses_second_writer(n))
		return ENGINE_WRITER_ADMITTED;
	const struct lease_writer w = {.host = host_of(n, client), .is_anonymous = client->host.is_anonymous};
	const uint32_t own = writer_find(&l->writers, &w);
	if (own < l->writers.count && l->writers.hosts[own].is_cut_off)
		return ENGINE_WRITER_CUT_OFF;
	if (own < l->writers.count && l->writers.hosts[own].generation == l->generation &&
	    lease_is_unkept(n, volume_id))
		return ENGINE_WRITER_UNRECORDED;
	if (own < l->writers.count && w.is_anonymous)
		return ENGINE_WRITER_ADMITTED;
	/* Each token is older than its host's entry, so that it is revoked with that. */
	if (own < l->writers.count)
		return since_generation(l, client) < l->writers.hosts[own].generation
			       ? ENGINE_WRITER_ADMITTED
			       : ENGINE_WRITER_UNRECORDED;
	if (l->writers.count == LEASE_WRITERS_MAX)
		return ENGINE_WRITER_SECOND;
	if (is_shared(n, volume_id, l))
		return ENGINE_WRITER_UNRECORDED;
	for (const struct lease_writer *other = l->writers.hosts; other < l->writers.hosts + l->writers.count;
	     other++)
		if (other->host != w.host && !other->is_cut_off &&
		    (are_awaited(n, volume_id) || since_generation(l, client) < other->generation))
			return ENGINE_WRITER_SECOND;
	return company_of(n, volume_id, &w).has_other_host ? ENGINE_WRITER_SECOND : ENGINE_WRITER_UNRECORDED;
}

bool writer_is_returning(struct node *n, const struct uuid *volume_id, const struct engine_client *client)
{
	const struct lease *l = node_lease(n, volume_id);
	const struct lease_writer w = {.host = host_of(n, client), .is_anonymous = client->host.is_anonymous};
	const uint32_t own = writer_find(&l->writers, &w);
	if (node_refuses_second_writer(n) && own == l->writers.count)
		return false;
	if (own < l->writers.count && !w.is_anonymous)
		return since_generation(l, client) < l->writers.hosts[own].generation;
	return company_of(n, volume_id, &w).has_own || are_awaited(n, volume_id);
}

/* Only the metastore says whether a local volume is shared. Until that has been read, a second host's writes wait. */
enum engine_writer writer_verdict(void *node, const struct uuid *volume_id,
				  const struct engine_client *client)
{
	struct node *n = node;
	const enum engine_writer verdict = verdict_as_known(n, volume_id, client);
	/* It was connected before the take-over was known, but its first write would make it a new writer. */
	if (verdict == ENGINE_WRITER_UNRECORDED && engines_bar(n->options.engines, volume_id, client))
		return ENGINE_WRITER_SECOND;
	return verdict == ENGINE_WRITER_SECOND && n->options.platform.meta_open && !node_facts(n)
		       ? ENGINE_WRITER_UNRECORDED
		       : verdict;
}

/* A change of the record that a fiber makes for a client, which may be gone by then. */
struct recording {
	struct list link;
	struct node *node;
	struct uuid volume_id;
	struct engine_client client;
	bool has_left;
};

static bool is_being_recorded(const struct node *n, const struct uuid *volume_id, bool has_left)
{
	const struct recording *r;
	list_for_each (r, &n->access->leases.recordings, link)
		if (r->has_left == has_left && uuid_equal(&r->volume_id, volume_id))
			return true;
	return false;
}

/* The goodbye of a client that has just exited may still be on its way here, or to the metastore. */
static bool may_be_leaving(const struct node *n, const struct uuid *volume_id, uint64_t since_ns)
{
	return rt_now_ns(n->options.rt) <
	       since_ns + (is_being_recorded(n, volume_id, true) ? DEPARTURE_NS : LEAVING_NS);
}

void writers_leaving_wait(struct node *n, const struct uuid *volume_id)
{
	const uint64_t since_ns = rt_now_ns(n->options.rt);
	while (company_of(n, volume_id, &(struct lease_writer){0}).has_other_host &&
	       may_be_leaving(n, volume_id, since_ns))
		fiber_sleep(LOOK_NS);
}

void writer_refresh(void *node, const struct uuid *volume_id, const struct engine_client *client)
{
	struct node *n = node;
	if (!writer_is_returning(n, volume_id, client))
		superseded_await(n, volume_id);
	if (writer_verdict(n, volume_id, client) < ENGINE_WRITER_SECOND && !node_superseded(n, volume_id))
		return;
	/* Through another node, the host may just have been forgotten, or the volume declared shared or taken back. */
	if (node_records_wait(n) && node_meta_is_usable(n))
		node_facts_catch_up(n);
	if (!lease_is_served_here(n, volume_id) || lease_check(node_lease(n, volume_id), &client->token) ||
	    node_superseded(n, volume_id))
		return;
	const uint64_t since_ns = rt_now_ns(n->options.rt);
	while (writer_verdict(n, volume_id, client) == ENGINE_WRITER_SECOND) {
		if (may_be_leaving(n, volume_id, since_ns)) {
			fiber_sleep(LOOK_NS);
			continue;
		}
		LOG_WARN("volume.writer_refused", "a second host may not write to the volume",
			 F_UUID("volume", volume_id), F_STR("host", writer_of(n, client).name),
			 F_STR("hint",
			       node_lease(n, volume_id)->writers.count == LEASE_WRITERS_MAX
				       ? "too many hosts are recorded; see 'oxbow lease show'"
				       : "see 'oxbow volume clients'; 'oxbow lease revoke' cuts them off"));
		return;
	}
}

/* ---- the record ---- */

static void writer_add(struct lease *l, const struct lease_writer *w)
{
	if (writer_find(&l->writers, w) < l->writers.count || l->writers.count == LEASE_WRITERS_MAX)
		return;
	l->writers.hosts[l->writers.count] = *w;
	l->writers.hosts[l->writers.count++].generation = l->generation;
}

bool writers_are_recorded(struct node *n, const struct uuid *volume_id)
{
	const struct lease *l = node_lease(n, volume_id);
	for (uint32_t i = 0; node_refuses_second_writer(n) && i < l->writers.count; i++)
		if (!l->writers.hosts[i].is_cut_off)
			return true;
	return false;
}

struct cutting {
	const struct node *node;
	struct lease *lease;
	bool has_any;
};

static void client_cut_off(void *ctx, const struct uuid *volume_id, const struct engine_client *client)
{
	struct cutting *c = ctx;
	(void)volume_id;
	if (!is_unleased(client))
		return;
	const struct lease_writer w = writer_of(c->node, client);
	writer_add(c->lease, &w);
	c->has_any = true;
}

bool writers_cut_off(struct node *n, const struct uuid *volume_id, struct lease *next)
{
	struct cutting c = {n, next, writers_are_recorded(n, volume_id)};
	if (!node_refuses_second_writer(n))
		return false;
	engines_clients_walk(n->options.engines, volume_id, client_cut_off, &c);
	lease_writers_cut_off(&next->writers);
	return c.has_any;
}

/* The hosts that it displaces are away, or the verdict would have been another. */
static bool arrival_edit(const struct recording *r, const struct lease_writer *w, struct lease *l)
{
	struct node *n = r->node;
	if (verdict_as_known(n, &r->volume_id, &r->client) != ENGINE_WRITER_UNRECORDED ||
	    lease_check(l, &r->client.token) || !company_of(n, &r->volume_id, w).has_own)
		return false;
	const uint32_t own = writer_find(&l->writers, w);
	const bool displaces = own == l->writers.count && !is_shared(n, &r->volume_id, l);
	if (own < l->writers.count)
		lease_writer_remove(&l->writers, own);
	for (uint32_t i = l->writers.count; displaces && i-- > 0;) {
		struct lease_writer *other = &l->writers.hosts[i];
		if (other->host == w->host || other->is_cut_off)
			continue;
		l->exclusive_generation =
			(uint32_t)u64_max(l->exclusive_generation, u64_min(other->generation, l->generation));
		if (other->is_anonymous)
			other->is_cut_off = true;
		else
			lease_writer_remove(&l->writers, i);
	}
	l->generation += l->generation < UINT32_MAX;
	writer_add(l, w);
	return true;
}

/* A reader of the same host does not keep the record, since its own end would not remove it. */
static bool departure_edit(const struct recording *r, const struct lease_writer *w, struct lease *l)
{
	const uint32_t own = writer_find(&l->writers, w);
	if (own == l->writers.count || l->writers.hosts[own].is_cut_off ||
	    company_of(r->node, &r->volume_id, w).has_own_writer)
		return false;
	lease_writer_remove(&l->writers, own);
	return true;
}

static int recording_try(const struct recording *r, struct node_why *why)
{
	struct node *n = r->node;
	const int err = lease_change_prepare(n, &r->volume_id, LEASE_CHANGE_ROUTINE, why);
	if (err || !lease_is_served_here(n, &r->volume_id))
		return err;
	const struct lease_writer w = writer_of(n, &r->client);
	struct lease next = *node_lease(n, &r->volume_id);
	if (!(r->has_left ? departure_edit : arrival_edit)(r, &w, &next))
		return 0;
	next.serial++;
	return lease_store(n, &r->volume_id, &next, LEASE_CHANGE_ROUTINE, why);
}

/* A host whose departure is not stored stays recorded, which is the safe side. An arrival is asked for again by the write that waits. */
static void recording_main(void *arg)
{
	struct recording *r = arg;
	struct node *n = r->node;
	struct node_why why = {0};
	/* V13: the replicas may know a later lease. */
	int err = r->has_left ? 0 : lease_replicas_wait(n, &r->volume_id, &why);
	if (!err) {
		const struct replicated *v = r->has_left ? nullptr : replicated_find(n, &r->volume_id);
		if (v) /* so that its health names the metastore, if this takes long */
			admission_begin(v);
		fmutex_lock(&n->access->leases.changing);
		err = OXE_DIFFERS;
		for (unsigned i = 0; err == OXE_DIFFERS && i < SWAP_TRIES; i++)
			err = recording_try(r, &why);
		fmutex_unlock(&n->access->leases.changing);
		if (v && (v = replicated_find(n, &r->volume_id)))
			admission_end(v, err != OXE_NOTREADY && err != OXE_INDOUBT);
	}
	if (!err && lease_is_unkept(n, &r->volume_id))
		err = lease_replicas_wait(n, &r->volume_id, &why);
	if (err && !r->has_left && rt_now_ns(n->options.rt) >= n->access->leases.quiet_until_ns) {
		n->access->leases.quiet_until_ns = rt_now_ns(n->options.rt) + QUIET_NS;
		LOG_WARN("volume.writer_waiting",
			 "a host's first write waits, because the host cannot be recorded yet",
			 F_UUID("volume", &r->volume_id), F_STR("why", why.message));
	}
	if (err && !r->has_left)
		fiber_sleep(RETRY_NS);
	list_del(&r->link);
	free(r);
	group_done(&n->keepers);
}

static void recording_start(struct node *n, const struct uuid *volume_id, const struct engine_client *client,
			    bool has_left)
{
	if (n->meta->leaving || (!has_left && is_being_recorded(n, volume_id, false)))
		return;
	struct recording *r = mem_alloc(sizeof(*r));
	*r = (struct recording){.node = n, .volume_id = *volume_id, .client = *client, .has_left = has_left};
	list_add_tail(&n->access->leases.recordings, &r->link);
	group_add(&n->keepers, 1);
	fiber_spawn_big(n->options.rt, "lease-writer", recording_main, r);
}

void writer_record(void *node, const struct uuid *volume_id, const struct engine_client *client)
{
	recording_start(node, volume_id, client, false);
}

void writer_closed(void *node, const struct uuid *volume_id, const struct engine_client *client,
		   bool has_left)
{
	struct node *n = node;
	const struct lease_writers *all = &node_lease(n, volume_id)->writers;
	const struct lease_writer w = {.host = host_of(n, client), .is_anonymous = client->host.is_anonymous};
	if (writer_find(all, &w) == all->count)
		return;
	lease_touch(n, volume_id);
	if (has_left)
		recording_start(n, volume_id, client, true);
}
