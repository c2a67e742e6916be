/*
 * node_superseded.c: a volume that another cluster has taken over admits no new writer, until a person promotes or demotes it (F3).
 *
 * What such a writer stored would reach no backup. Handles that are open go on, and so does a client that only reconnects:
 *
 *     a lease's holder on a node     until that node reboots
 *     a device without a lease       if it has written before, which its token shows
 *     any other host                 if it holds the lease or has written, and was connected within the fail-over time
 *
 * A local volume is served without the metastore, so its node keeps what it knows in the data directory.
 */
#include "control/access/access.h"

#include "control/access/node_lease_impl.h"
#include "control/context/node_impl.h"
#include "control/record/document.h"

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

int superseded_check(struct node *n, const struct uuid *volume_id, const char *name, struct node_why *why)
{
	if (!node_superseded(n, volume_id))
		return 0;
	why_set(why, OXE_BUSY, "cannot attach %s: another cluster has taken it over", name);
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
	const struct uuid boot_then =
		document_uuid(js_get(record, "boots"), uuid_format(&host_id, (char[UUID_TEXT_LEN + 1]){}));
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
