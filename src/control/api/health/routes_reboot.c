/* routes_reboot.c: GET /v1/reboot-check: collects the facts for control/health/reboot.h from all nodes, and shows its verdicts. */
#include "control/api/health/assess.h"
#include "control/health/reboot.h"
#include "control/record/key_record.h"
#include "control/record/planned_stop.h"

#define CONNECT_NS (2 * NS_PER_S)

/* A copy of all that the check needs, because the records may change while it is collected. */
struct collection {
	const struct survey *s;
	struct reboot_facts facts;
	struct reboot_node nodes[ELSEWHERE_MAX];
	struct uuid node_ids[ELSEWHERE_MAX];
	struct js *shown_nodes; /* indexed like `nodes` */
	struct reboot_volume *volumes;
	struct reboot_client *clients;
	struct id_list volume_ids;
	struct js *clients_seen; /* by node and volume */
	struct js *texts;	 /* owns the strings of the facts */
};

static const char *text_keep(struct collection *k, const char *text)
{
	js_push_text(k->texts, text);
	return js_text(js_at(k->texts, js_length(k->texts) - 1));
}

/* For one more element. The capacity is the next power of two. */
static void *array_grow(void *array, uint32_t count, size_t size_bytes)
{
	return count & (count - 1) ? array : mem_realloc(array, u64_max(2 * (uint64_t)count, 1) * size_bytes);
}

static uint32_t node_index(const struct collection *k, const struct uuid *id)
{
	for (uint32_t i = 0; i < k->facts.node_count; i++)
		if (uuid_equal(&k->node_ids[i], id))
			return i;
	return REBOOT_NONE;
}

/* The only node that is registered under the IP address in "[SCHEME:[//]]IP:PORT", or REBOOT_NONE. */
static uint32_t node_at(const struct collection *k, const char *address)
{
	const struct facts *facts = node_facts(k->s->api->node);
	const char *scheme_end = strstr(address, "://"), *port = strrchr(address, ':');
	const char *host = scheme_end ? scheme_end + 3 : address + (strncmp(address, "tcp:", 4) == 0 ? 4 : 0);
	uint32_t found = REBOOT_NONE;
	for (uint32_t i = 0; port && port > host && i < k->facts.node_count; i++) {
		const struct fact_node *node = facts_node(facts, &k->node_ids[i]);
		for (uint32_t a = 0; node && a < node->address_count; a++) {
			if (strncmp(node->addresses[a], "tcp:", 4) != 0 ||
			    strncmp(node->addresses[a] + 4, host, (size_t)(port - host) + 1) != 0)
				continue;
			if (found != REBOOT_NONE && found != i)
				return REBOOT_NONE;
			found = i;
		}
	}
	return found;
}

static const char *version_of(const struct survey *s, const struct fact_node *node)
{
	static const char *const released[] = {[RELEASE_0_5] = "0.5.0"};
	static_assert(ARRAY_COUNT(released) == RELEASE_CURRENT, "the previous release has its version");
	const char *reported = document_text(elsewhere_answer(s->nodes, &node->id), "version");
	if (uuid_equal(&node->id, node_id(s->api->node)))
		return OXBOW_VERSION;
	if (*reported)
		return reported;
	return release_is_supported(node->release) && node->release < ARRAY_COUNT(released)
		       ? released[node->release]
		       : "";
}

/* With "down", the caller says which nodes may go down, and vouches for the others that are in maintenance. */
static void nodes_collect(struct collection *k, const struct call *c)
{
	const struct facts *facts = node_facts(c->api->node);
	const struct fact_node *node;
	list_for_each (node, &facts->nodes, link) {
		if (k->facts.node_count == ELSEWHERE_MAX)
			break;
		const enum contact contact = survey_contact(k->s, &node->id);
		bool may_go_down = node->is_restarting && node_is_alive(c->api->node, &node->id);
		may_go_down |= node->duty == DUTY_MAINTENANCE && !arg_is_set(c, "down");
		for (size_t i = 0; i < c->ids.count; i++)
			may_go_down |= uuid_equal(&c->ids.ids[i], &node->id);
		k->node_ids[k->facts.node_count] = node->id;
		k->nodes[k->facts.node_count++] = (struct reboot_node){
			.name = text_keep(k, node->name),
			.is_up = contact == CONTACT_RESPONDS || contact == CONTACT_HEARTBEAT,
			.may_go_down = may_go_down,
			.in_maintenance = node->duty == DUTY_MAINTENANCE};
		struct js *shown = js_object();
		js_set_uuid(shown, "id", &node->id);
		js_set_text(shown, "name", node->name);
		js_set_text(shown, "version", version_of(k->s, node));
		js_set_text(shown, "duty", node_duty_name(node->duty));
		js_set_bool(shown, "is_up", k->nodes[k->facts.node_count - 1].is_up);
		js_push(k->shown_nodes, shown);
	}
}

static bool member_is_local(const struct js *members, const char *endpoint)
{
	for (size_t i = 0; i < js_length(members); i++)
		if (document_is(js_at(members, i), "endpoint", endpoint))
			return js_true(js_get(js_at(members, i), "is_local"));
	return false;
}

/* A member belongs to the node that has its address, or else to the only one that finds it on its own machine. */
static void members_collect(struct collection *k)
{
	static_assert(NODE_CLUSTER_MEMBERS_MAX <= REBOOT_MEMBERS_MAX, "there is space for all");
	const struct node *n = k->s->api->node;
	struct node_cluster cluster;
	struct js *own = show_metastore_members(n);
	node_cluster_look(n, &cluster);
	k->facts.lacks_metastore = !k->s->metastore_reachable;
	k->facts.metastore_is_file = !cluster.has_etcd && !cluster.is_kubernetes;
	k->facts.member_count = (uint32_t)cluster.member_count;
	for (size_t m = 0; m < cluster.member_count; m++) {
		const char *endpoint = text_keep(k, cluster.members[m].endpoint);
		uint32_t host = node_at(k, endpoint), claims = 0, claimant = REBOOT_NONE;
		bool is_possible[ELSEWHERE_MAX] = {0};
		for (uint32_t i = 0; host == REBOOT_NONE && i < k->facts.node_count; i++) {
			const struct js *told =
				uuid_equal(&k->node_ids[i], node_id(n))
					? own
					: js_get(elsewhere_answer(k->s->nodes, &k->node_ids[i]),
						 "metastore_members");
			const bool is_local = member_is_local(told, endpoint);
			is_possible[i] = is_local || !js_length(told);
			claims += is_local;
			claimant = is_local ? i : claimant;
		}
		/* Daemons that share a machine all find a loopback address on it. */
		if (claims == 1 && !strstr(endpoint, "//127."))
			host = claimant;
		for (uint32_t i = 0; host == REBOOT_NONE && i < k->facts.node_count; i++)
			k->nodes[i].has_unknown_members |= is_possible[i];
		k->facts.members[m] = (struct reboot_member){endpoint, host, cluster.members[m].answers};
	}
	for (const struct reboot_member *m = k->facts.members; m < k->facts.members + k->facts.member_count;
	     m++)
		if (m->node != REBOOT_NONE)
			k->nodes[m->node].has_unknown_members = false;
	/* Removing a voter that does not work has not made it safer to reboot another. */
	if (cluster.member_count == 2 && node_managed_etcd(n) && node_managed_etcd(n)->lacks_voter())
		k->facts.members[k->facts.member_count++] =
			(struct reboot_member){"the third voter", REBOOT_NONE, false};
	js_free(own);
}

static void volume_collect(void *ctx, const struct volume_report *report)
{
	struct collection *k = ctx;
	const struct node *n = k->s->api->node;
	const struct facts *facts = node_facts(n);
	const struct fact_volume *record = facts_volume(facts, &report->id);
	const struct fact_view *view = facts_view(facts, &report->id);
	if (record && record->state == FACT_DELETING)
		return;
	char obstacle[MOVE_OBSTACLE_SIZE];
	const struct volume_state state = volume_state(k->s, report);
	const struct restore_status *restore = volume_as_served(k->s, report)->restore;
	k->volumes = array_grow(k->volumes, k->facts.volume_count, sizeof(*k->volumes));
	id_push(&k->volume_ids, &report->id);
	struct reboot_volume *v = &k->volumes[k->facts.volume_count++];
	*v = (struct reboot_volume){.name = text_keep(k, report->name),
				    .move_obstacle = master_keys_move_obstacle(n, &report->id, obstacle)
							     ? text_keep(k, obstacle)
							     : NULL,
				    .primary = node_index(k, &state.primary_id),
				    .former_primary = record && node_is_alive(n, &record->leaving_id)
							      ? node_index(k, &record->leaving_id)
							      : REBOOT_NONE,
				    .is_served = state.health.health != HEALTH_UNAVAILABLE &&
						 state.health.health != HEALTH_UNKNOWN,
				    .has_majority_rule = view && view->has_majority_rule,
				    .is_being_restored = restore && (strcmp(restore->state, "running") == 0 ||
								     strcmp(restore->state, "waiting") == 0),
				    .has_instant_restore = state.has_instant_restore,
				    .instant_restore_is_stalled = state.instant_restore_is_stalled,
				    .wanted = state.health.wanted,
				    .min_in_sync = record ? record->wish.min_in_sync : 0,
				    .replica_count = state.replica_count};
	for (uint32_t i = 0; i < state.replica_count; i++) {
		const struct uuid *pool_id = &state.pool_ids[i];
		const struct fact_pool *pool = facts_pool(facts, pool_id);
		struct reboot_replica *r = &v->replicas[i];
		*r = (struct reboot_replica){
			.node = !report->is_replicated ? v->primary
				: pool		       ? node_index(k, &pool->node_id)
						       : REBOOT_NONE,
			.state = state.health.states[i],
			.should_leave = record && facts_replica_should_leave(facts, record, pool_id),
			.pool_is_open = survey_pool_is_open(k->s, pool_id),
			.pool_file_is_deleted = survey_pool_trouble(k->s, pool_id).file_is_deleted,
			.lacks_key = record && pool &&
				     fact_node_lacks_key(facts_node(facts, &pool->node_id), &record->key)};
		for (uint32_t m = 0; view && m < view->count; m++)
			r->is_in_set |= view->roles[m] == VIEW_MEMBER && uuid_equal(&view->pools[m], pool_id);
	}
}

/* Each volume counts once on a node, however many connections it has. */
static void client_add(struct collection *k, uint32_t node, const struct uuid *volume_id, const char *volume,
		       const char *transport, bool is_attachment)
{
	char id[UUID_TEXT_LEN + 1];
	char *key = mem_printf("%u %s", node, uuid_format(volume_id, id));
	if (node != REBOOT_NONE && !js_get(k->clients_seen, key)) {
		js_set_bool(k->clients_seen, key, true);
		k->clients = array_grow(k->clients, k->facts.client_count, sizeof(*k->clients));
		k->clients[k->facts.client_count++] =
			(struct reboot_client){.node = node,
					       .volume = text_keep(k, volume),
					       .transport = text_keep(k, transport),
					       .is_device = is_attachment && strcmp(transport, "nvme") != 0};
	}
	free(key);
}

/* An NVMe host follows the primary, so it matters only on its own machine. NBD and ublk clients depend on the node that they are connected to. */
static void connection_add(struct collection *k, const struct uuid *server_id, const struct node_client *c)
{
	client_add(k, strcmp(c->by, "nvme") == 0 ? node_at(k, c->from) : node_index(k, server_id),
		   &c->volume_id, c->volume, c->by, false);
}

static void own_connection_add(void *ctx, const struct node_client *c)
{
	struct collection *k = ctx;
	connection_add(k, node_id(k->s->api->node), c);
}

/* Asks the nodes that answered the survey. To be freed with elsewhere_free. Suspends. */
static struct elsewhere *others_ask(const struct survey *s, const char *target)
{
	static const struct api_caller caller = {API_READ, "a reboot check"};
	struct elsewhere *others = mem_zalloc(sizeof(*others));
	others->deadline_ns = rt_now_ns(node_rt(s->api->node)) + CONNECT_NS;
	for (uint32_t i = 0; i < s->nodes->count; i++)
		if (s->nodes->of[i].status)
			elsewhere_put(others, &s->nodes->of[i].id);
	elsewhere_fetch(s->api, &caller, others, target, CONNECT_NS);
	return others;
}

/* Attachments come first, because they tell a device from a mere connection. Suspends. */
static void clients_collect(struct collection *k)
{
	struct node *n = k->s->api->node;
	struct node_attachment_id *ids;
	struct node_attachment own;
	const size_t own_count = node_attachment_ids(n, &ids);
	for (size_t i = 0; i < own_count; i++)
		if (node_attachment_get(n, &ids[i], &own) && own.is_here && own.told.is_attached)
			client_add(k, node_index(k, node_id(n)), &own.volume_id, own.volume, own.told.by,
				   true);
	free(ids);
	struct elsewhere *others = others_ask(k->s, "/v1/attachments");
	for (const struct elsewhere_node *other = others->of; other < others->of + others->count; other++) {
		const struct js *list = js_get(other->answer, "attachments");
		for (size_t i = 0; i < js_length(list); i++) {
			const struct js *a = js_at(list, i);
			const struct uuid volume_id = document_uuid(a, "volume_id");
			if (js_true(js_get(a, "is_attached")))
				client_add(k, node_index(k, &other->id), &volume_id,
					   document_text(a, "volume"), document_text(a, "by"), true);
		}
	}
	elsewhere_free(others);

	node_client_walk(n, own_connection_add, k);
	others = others_ask(k->s, "/v1/clients");
	for (const struct elsewhere_node *other = others->of; other < others->of + others->count; other++) {
		const struct js *list = js_get(other->answer, "clients");
		for (size_t i = 0; i < js_length(list); i++) {
			const struct js *c = js_at(list, i);
			connection_add(k, &other->id,
				       &(struct node_client){.volume_id = document_uuid(c, "volume_id"),
							     .volume = document_text(c, "volume"),
							     .by = document_text(c, "by"),
							     .from = document_text(c, "from")});
		}
	}
	elsewhere_free(others);
}

static void verdict_show(const struct collection *k, const struct reboot_verdict *verdict, struct js *node)
{
	struct js *obstacles = js_array();
	for (const struct reboot_obstacle *o = verdict->obstacles; o < verdict->obstacles + REBOOT_REASONS;
	     o++) {
		if (!o->count)
			continue;
		struct js *shown = js_object();
		js_set_text(shown, "reason", o->reason);
		js_set_text(shown, "state", reboot_state_name(o->state));
		js_set_u64(shown, "count", o->count);
		js_set_uuid(shown, "volume_id",
			    o->volume == REBOOT_NONE ? &(struct uuid){0} : &k->volume_ids.ids[o->volume]);
		js_set_text(shown, "message", o->message);
		js_set_text(shown, "hint", o->hint);
		js_push(obstacles, shown);
	}
	js_set_text(node, "state", reboot_state_name(verdict->state));
	js_set(node, "obstacles", obstacles);
}

int reboot_check_get(struct call *c)
{
	struct node *n = c->api->node;
	struct uuid subject_id = {0};
	node_facts_catch_up(n);
	node_cluster_confirm(n);
	if (!node_facts(n))
		return node_meta_away(n, &c->why);
	int err = arg_is_set(c, "node") ? node_resolve(n, arg_text(c, "node"), &subject_id, &c->why) : 0;
	if (err)
		return err;

	struct survey s = survey_new(c->api);
	survey_limit(&s, SURVEY_PROMPT_NS);
	survey_include_all(&s);
	survey_ask(&s, REPORT_BRIEF);
	struct collection *k = mem_zalloc(sizeof(*k));
	k->s = &s;
	k->shown_nodes = js_array();
	k->texts = js_array();
	k->clients_seen = js_object();
	nodes_collect(k, c);
	members_collect(k);
	all_volumes_walk(&s, volume_collect, k);
	clients_collect(k);
	k->facts.nodes = k->nodes;
	k->facts.volumes = k->volumes;
	k->facts.clients = k->clients;

	struct reboot_verdict *verdict = mem_alloc(sizeof(*verdict));
	struct js *list = js_array();
	for (uint32_t i = 0; i < k->facts.node_count; i++) {
		if (!uuid_is_nil(&subject_id) && !uuid_equal(&subject_id, &k->node_ids[i]))
			continue;
		reboot_check(&k->facts, i, verdict);
		verdict_show(k, verdict, js_at(k->shown_nodes, i));
		js_push_also(list, js_at(k->shown_nodes, i));
		turn_take(&c->shown, 1);
	}
	result_list(c, "nodes", list);
	free(verdict);
	js_free(k->shown_nodes);
	js_free(k->texts);
	js_free(k->clients_seen);
	free(k->volume_ids.ids);
	free(k->volumes);
	free(k->clients);
	free(k);
	survey_free(&s);
	return 0;
}
