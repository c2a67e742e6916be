/* record_lookup.c: nodes and pools as the table of facts has them. Nothing here suspends. See record.h. */
#include "control/record/record.h"

#include "control/context/node_impl.h"
#include "control/meta/meta_pace.h"

#include <stdio.h>

#define SHORT_HEARTBEAT_TTL_S 3u

const char *node_call(const struct node *n, const struct uuid *id, char out[NODE_NAME_SIZE])
{
	char text[UUID_TEXT_LEN + 1];
	const struct fact_node *f = facts_node(&n->meta->facts, id);
	snprintf(out, NODE_NAME_SIZE, "%s",
		 uuid_equal(id, &n->id) ? n->name
		 : f			? f->name
					: uuid_format(id, text));
	return out;
}

int node_resolve(const struct node *n, const char *ref, struct uuid *id, struct node_why *why)
{
	const struct fact_node *f, *offline = NULL;
	char text[UUID_TEXT_LEN + 1];
	unsigned count = 0;
	if (uuid_parse(ref, id) == 0 && facts_node(&n->meta->facts, id))
		return 0;
	list_for_each (f, &n->meta->facts.nodes, link) {
		if (strcmp(f->name, ref) == 0) {
			*id = f->id;
			count++;
			offline = node_is_alive(n, &f->id) ? offline : f;
		}
	}
	if (count == 1)
		return 0;
	int err = why_set(why, count ? OXE_INVAL : OXE_NOENT,
			  count ? "several nodes are named \"%.80s\"" : "node \"%.80s\" does not exist", ref);
	if (offline)
		why_hint(why, "use the UUID. If the offline one is lost for good: oxbow node forget %s",
			 uuid_format(&offline->id, text));
	else
		why_hint(why, "see 'oxbow node list'%s", count ? ", and use the UUID" : "");
	return err;
}

bool node_is_alive(const struct node *n, const struct uuid *id)
{
	uint64_t since_ns;
	return uuid_equal(id, &n->id) || !facts_is_silent(&n->meta->facts, id, &since_ns);
}

bool node_fails_over_early(const struct node *n)
{
	return n->fails_over_early;
}

const struct uuid *node_meta_cluster_id(const struct node *n)
{
	return &n->meta->cluster_id;
}

uint64_t node_meta_moved_ns(const struct node *n)
{
	return n->meta->moved_ns;
}

uint32_t node_heartbeat_ttl_s(const struct node *n)
{
	if (n->fails_over_early)
		return SHORT_HEARTBEAT_TTL_S;
	return (uint32_t)u64_max(n->options.fail_over_ns / 2 / NS_PER_S, 1);
}

uint64_t node_heartbeat_overtime_ns(const struct node *n)
{
	const struct meta_pace *pace = node_meta_pace(n);
	uint64_t ttl_ns = node_heartbeat_ttl_s(n) * NS_PER_S;
	return pace && pace->patience_ns > ttl_ns ? pace->patience_ns - ttl_ns : 0;
}

uint64_t node_silence_ns(const struct node *n)
{
	return n->options.fail_over_ns - u64_min(n->options.fail_over_ns, node_heartbeat_ttl_s(n) * NS_PER_S);
}

const struct fact_pool *pool_of_another(const struct node *n, const struct facts *facts,
					const struct uuid *pool_id)
{
	const struct fact_pool *f = facts_pool(facts, pool_id);
	return f && !uuid_equal(&f->node_id, &n->id) ? f : NULL;
}

bool pool_is_served(const struct node *n, const struct fact_pool *f)
{
	return f->is_open && node_is_alive(n, &f->node_id);
}

const char *node_pool_name(const struct node *n, const struct uuid *id)
{
	const struct fact_pool *f = facts_pool(&n->meta->facts, id);
	return f ? f->name : "";
}

int node_tags_check(const char *tags, struct node_why *why)
{
	if (tags_check(tags) == 0)
		return 0;
	why_set(why, OXE_INVAL, "\"%.80s\" are no tags", tags);
	why_hint(why, "use comma-separated names of [A-Za-z0-9._-], at most %d bytes in total",
		 TAGS_SIZE - 1);
	return OXE_INVAL;
}

bool mirrored_has_copy(const struct node *n, const struct uuid *volume_id, const struct uuid *pool_id)
{
	const struct fact_view *view = facts_view(&n->meta->facts, volume_id);
	for (uint32_t i = 0; view && i < view->count; i++) {
		if (uuid_equal(&view->pools[i], pool_id))
			return true;
	}
	return false;
}

/* Daemons of one machine do reach each other at 0.0.0.0, on different ports. */
bool node_lacks_address(const struct node *n, const struct fact_node *other)
{
	const struct fact_node *self = facts_node(&n->meta->facts, &n->id);
	const char *address = other->address_count ? other->addresses[0] : "";
	if (other == self || (!strstr(address, "tcp:0.0.0.0:") && !strstr(address, "tcp:[::]:")))
		return false;
	for (uint32_t i = 0; self && i < self->address_count; i++) {
		if (strcmp(self->addresses[i], address) == 0)
			return true;
	}
	return !uuid_is_nil(&other->boot_id) && !uuid_equal(&other->boot_id, &n->options.boot_id);
}
