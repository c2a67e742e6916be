/*
 * node_superseded.c: a volume that another cluster has taken over admits no new writer, until a person promotes or demotes it (F3).
 *
 * What such a writer stored would reach no backup. A lease's holder goes on, and so does a client without a lease that has written. They may
 * also reconnect:
 *
 *     a lease's holder on a node     until that node reboots
 *     a device without a lease       at any time, because its token shows that it has written
 *     any other host                 if it was connected within the fail-over time
 *
 * A site that was down when it was replaced starts its applications with its daemons. So new writers wait until the daemon has asked the targets.
 * A local volume is served without the metastore, so its node keeps what it knows in the data directory.
 */
#include "control/access/access.h"

#include "control/access/node_lease_impl.h"
#include "control/context/node_impl.h"
#include "control/record/document.h"

static constexpr uint64_t TERMS_WAIT_NS = 5 * NS_PER_S; /* a target that hangs must not keep a site down */
static constexpr uint64_t LOOK_NS = 10 * NS_PER_MS;

const struct js *node_superseded(struct node *n, const struct uuid *volume_id)
{
	const struct node_leases *leases = &n->access->leases;
	if (!node_facts(n))
		return js_get(leases->superseded, uuid_format(volume_id, (char[UUID_TEXT_LEN + 1]){}));
	return leases->superseded_find ? leases->superseded_find(n, volume_id) : nullptr;
}

void node_superseded_source_set(struct node *n, node_superseded_fn *find)
{
	n->access->leases.superseded_find = find;
}

struct js *node_holder_boots(struct node *n, const struct uuid *volume_id)
{
	const struct lease *l = node_lease(n, volume_id);
	struct js *boots = js_object();
	lease_for_each (i, l) {
		const struct fact_node *node = facts_node(node_facts(n), &lease_host(l, i)->node_id);
		if (node)
			js_set_uuid(boots, uuid_format(&node->id, (char[UUID_TEXT_LEN + 1]){}),
				    &node->boot_id);
	}
	return boots;
}

bool node_superseded_are_kept(const struct node *n, const struct js *volumes)
{
	const struct js *kept = n->access->leases.superseded;
	return kept ? js_equal(volumes, kept) : !js_length(volumes);
}

void node_superseded_keep(struct node *n, struct js *volumes)
{
	js_free(n->access->leases.superseded);
	n->access->leases.superseded = volumes;
	lease_table_save(n);
}

bool node_follows_reboot(const struct node *n)
{
	return n->access->leases.follows_reboot;
}

void node_superseded_were_read(struct node *n)
{
	n->access->leases.has_read_terms = true;
}

void superseded_await(struct node *n, const struct uuid *volume_id)
{
	while (!n->access->leases.has_read_terms && node_records_wait(n) && node_meta_is_usable(n) &&
	       document_find_id(node_facts(n), DOCUMENT_RESTORE, volume_id) &&
	       rt_now_ns(n->options.rt) < node_facts(n)->known_ns + TERMS_WAIT_NS)
		fiber_sleep(LOOK_NS);
}

int superseded_check(struct node *n, const struct uuid *volume_id, struct node_why *why)
{
	char id[UUID_TEXT_LEN + 1];
	struct volume_ref v;
	const struct js *record = node_superseded(n, volume_id);
	if (!record)
		return 0;
	const char *cluster = document_text(record, "cluster"),
		   *name = volume_resolve(n, uuid_format(volume_id, id), &v, why) == 0 ? v.name : id;
	why_set(why, OXE_BUSY, "cannot attach %s: %s%s has taken it over", name,
		*cluster ? "cluster " : "another cluster", cluster);
	why_hint(why, "use it there; see 'oxbow volume why %s'", name);
	why->reason = "VolumeTakenOver";
	return OXE_BUSY;
}

struct token_search {
	const struct uuid *token;
	bool is_found;
};

static void token_find(void *ctx, const struct uuid *token)
{
	struct token_search *search = ctx;
	search->is_found |= uuid_equal(token, search->token);
}

bool superseded_bars(void *node, const struct uuid *volume_id, const struct engine_client *client)
{
	struct node *n = node;
	const struct js *record = node_superseded(n, volume_id);
	if (!record)
		return false;
	if (lease_token_grants_nothing(&client->token))
		return !writer_is_returning(n, volume_id, client);

	const struct lease *l = node_lease(n, volume_id);
	const struct lease_holder *holder = lease_host(l, lease_index_of(l, &client->token));
	const struct uuid host_id = holder ? holder->node_id : (struct uuid){};
	char host_text[UUID_TEXT_LEN + 1];
	const struct uuid boot_then =
		document_uuid(js_get(record, "boots"), uuid_format(&host_id, host_text));
	if (js_is_bool(
		    js_get(js_get(record, "boots"), host_text))) /* it had rebooted before this was known */
		return true;
	if (!uuid_is_nil(&boot_then) && uuid_equal(&host_id, &n->id))
		return !uuid_equal(&n->options.boot_id, &boot_then);
	if (!lease_is_served_here(n, volume_id)) /* the primary decides the rest */
		return false;
	struct token_search search = {&client->token};
	engines_writers_walk(n->options.engines, volume_id, token_find, &search);
	if (!holder || search.is_found)
		return !holder;
	/* The record of a node without a heartbeat may not show its reboot yet. */
	const struct fact_node *host = facts_node(&n->meta->facts, &host_id);
	if (host && !uuid_is_nil(&boot_then))
		return !uuid_equal(&host->boot_id, &boot_then) || !node_is_alive(n, &host_id);
	return lease_idle_ns(n, volume_id) >= n->options.fail_over_ns;
}
