/* managed_address.c: which address a node takes, and how it takes another; see managed.h. */
#include "daemon/etcd/managed_impl.h"

#include "base/address.h"
#include "base/log.h"
#include "control/record/document.h"

#include <stdio.h>

/* The node's own address may only be late, as on a second link that comes up slowly. */
#define NEARBY_NS    (3 * NS_PER_S)  /* until it takes another in the cluster's subnet */
#define ELSEWHERE_NS (60 * NS_PER_S) /* until a cluster's only node takes one in any other */
#define LOG_NS	     (10 * NS_PER_S) /* between two causes */
#define LISTEN_NS    (5 * NS_PER_S)

int managed_address_choose(const char *given, const char *peer, char out[ETCD_ADDRESS_SIZE],
			   struct node_why *why)
{
	const struct daemon_options *o = managed.options;
	struct net_address a;
	if (given) {
		char trimmed[NODE_NAME_SIZE];
		text_value_trim(trimmed, sizeof(trimmed), given);
		trimmed[strcspn(trimmed, "/]")] = '\0'; /* as 'ip address' prints it, or a URL holds it */
		if (!etcd_address_parse(trimmed + (*trimmed == '['), out))
			why_set(why, OXE_INVAL,
				"\"%.60s\" is not an IP address that other nodes can connect to", given);
		else if (!etcd_host_has_address(out))
			why_set(why, OXE_INVAL, "this machine does not have the address %s", out);
		else if (etcd_host_address_is_passing(out))
			why_set(why, OXE_INVAL,
				"the address %s is temporary or deprecated, so it will not last", out);
		else
			return 0;
		why_hint(why, "give one that 'ip address' lists, without a port");
		return OXE_INVAL;
	}
	for (size_t i = 0; i < o->nvme_count; i++)
		if (address_read(o->nvme[i], (struct address_form){.is_listener = true}, &a) == 0 &&
		    !address_is_loopback(&a) && etcd_address_parse(a.host, out))
			return 0;
	if (peer && etcd_host_address_toward(peer, out))
		return 0;

	struct js *all = etcd_host_addresses();
	struct text list = {0};
	for (size_t i = 0; i < js_length(all); i++)
		text_printf(&list, "%s%s", i ? ", " : "", js_text(js_at(all, i)));
	const int err = js_length(all) == 1 && etcd_address_parse(text_get(&list), out) ? 0 : OXE_INVAL;
	if (err) {
		why_set(why, err, "this machine has %s%.300s",
			js_length(all) ? "several addresses: " : "no network address", text_get(&list));
		why_hint(why, "add --address IP, with the address that the other nodes will connect to");
		why->reason = js_length(all) ? "SeveralAddresses" : NULL;
	}
	text_free(&list);
	js_free(all);
	return err;
}

int managed_address_leave_check(const struct standing *s, const char *address, struct node_why *why)
{
	if (!standing_member(s) || strcmp(address, s->ticket.address) == 0 ||
	    !etcd_host_has_address(s->ticket.address))
		return 0;
	why_set(why, OXE_BUSY, "this node runs a member of etcd at %s", s->ticket.address);
	why_hint(why, "take that address off the machine first, or leave the cluster and join it again");
	return OXE_BUSY;
}

int managed_reach_check(const struct ticket *ticket, const struct etcd_state *state, const char *address,
			struct node_why *why)
{
	struct rt_listener *listeners[ETCD_PEER_PORT - CLUSTER_NVME_PORT + 1];
	size_t count = 0;
	struct text ports = {0};
	const bool has_etcd = etcd_host_programs().is_installed;
	for (unsigned port = CLUSTER_NVME_PORT; port <= ETCD_PEER_PORT; port++) {
		char url[ETCD_URL_SIZE];
		/* With --nvme, the user has chosen where replicas are served. */
		if (port == CLUSTER_NVME_PORT
			    ? managed.options->nvme_count > 0
			    : port < CLUSTER_API_PORT || (port > CLUSTER_API_PORT && !has_etcd))
			continue;
		text_printf(&ports, "%s%u", ports.len_bytes ? "," : "", port);
		/* Without a listener, a firewall that rejects would look like an open one. A port that is taken has one already. */
		count += rt_listen(node_rt(managed.node), etcd_url("tcp:", address, port, url),
				   &listeners[count]) == 0;
	}
	struct survey survey = {
		.ticket = ticket, .state = state, .own_address = address, .ports = text_get(&ports)};
	managed_survey_take(&survey, ticket->peers);
	while (count)
		rt_listener_close(listeners[--count]);
	int err = 0;
	for (const struct survey_reply *r = survey.replies; !err && r < survey.replies + survey.count; r++) {
		if (!r->closed_port)
			continue;
		err = why_set(why, OXE_BUSY, "node %s cannot connect to this node at %s, TCP port %llu",
			      r->name, address, (unsigned long long)r->closed_port);
		why_hint(why, "open TCP ports 4420 to 4424 between the nodes, or choose another address with "
			      "--address IP");
	}
	free(survey.replies);
	text_free(&ports);
	return err;
}

static int address_store(struct standing *s, const char *address, struct node_why *why)
{
	char words[NODE_WORDS_SIZE];
	ticket_text_free(s->ticket.address);
	s->ticket.address = mem_strdup(address);
	int err = managed_ticket_store(s, words);
	if (err)
		return why_set(why, OXE_FAILED, "cannot store the new address: %s",
			       *words ? words : err_text(err));
	err = managed_credentials_use(&s->ticket);
	return err ? why_file_failed(why, err, "cannot write the certificates for etcd") : 0;
}

/* ---- by itself ---- */

/* A clone has the ticket of its original, and lacks its address too. */
static bool original_runs(const struct standing *s, const char *address)
{
	struct survey survey = {.ticket = &s->ticket, .state = &s->state, .own_address = address};
	managed_survey_take(&survey, s->ticket.address);
	assert(survey.count == 1);
	const struct survey_reply reply = *survey.replies;
	free(survey.replies);
	if (reply.outcome == SURVEY_REPLIED) /* another node may have been given that address */
		return reply.is_this_node;
	return reply.outcome != SURVEY_ABSENT ||
	       etcd_admin_presence(managed.http, s->ticket.address) == ETCD_RUNNING;
}

/* etcd has stopped with this node's address, so nobody can vouch for the node but the others that wait for it. */
static int only_voter_move(struct standing *s, const char *address, struct node_why *why)
{
	struct text peers = {0}, awaited = {0};
	char *list = mem_strdup(s->ticket.peers), *rest = list;
	for (const char *peer; (peer = strsep(&rest, ","));)
		if (strcmp(peer, s->ticket.address) != 0)
			text_printf(&peers, "%s,", peer);
	int err = managed_regroup(s, address, text_get(&peers), &awaited, why);
	if (!err && awaited.len_bytes)
		err = why_set(why, OXE_BUSY, "these nodes do not respond: %.300s", text_get(&awaited));
	free(list);
	text_free(&peers);
	text_free(&awaited);
	return err;
}

/* 0: it has moved, or will. */
static int address_follow(struct standing *s, uint64_t lacking_ns, struct node_why *why)
{
	char address[ETCD_ADDRESS_SIZE], former[ETCD_ADDRESS_SIZE];
	snprintf(former, sizeof(former), "%s", s->ticket.address);
	if (!s->is_joined || etcd_host_address_is_passing(former))
		return why_set(why, OXE_BUSY, "it is not ready for use");
	struct js *choices = etcd_host_addresses_like(former, s->ticket.peers);
	const bool is_nearby = js_length(choices) > 0;
	/* Another network may reach the nodes too, but is not the one that was chosen for replication. */
	if (!is_nearby && strcmp(s->ticket.peers, former) == 0) {
		js_free(choices);
		choices = etcd_host_addresses_like(former, NULL);
	}
	const size_t count = js_length(choices);
	const bool is_clear = count == 1 && etcd_address_parse(js_text(js_at(choices, 0)), address);
	js_free(choices);
	if (!is_clear)
		return why_set(why, OXE_BUSY, "it has %s in the cluster's subnet",
			       count ? "several others" : "no other");
	if (lacking_ns < (is_nearby ? NEARBY_NS : ELSEWHERE_NS))
		return 0;

	const struct etcd_member *own = standing_member(s);
	const bool is_usable = managed_record_revision(&s->state) != 0;
	const bool is_only_voter = own && !own->is_learner && etcd_state_voters(&s->state) == 1;
	if (original_runs(s, address))
		return why_set(why, OXE_BUSY, "this node runs there, so this machine is a clone");
	if (is_usable ? !identity_is_held(managed.node) : !is_only_voter)
		return why_set(why, OXE_BUSY, "it takes %s once the metastore confirms which node it is",
			       address);
	/* A clone that has taken a new id has no record yet. */
	if (is_usable && !document_find_id(node_facts(managed.node), DOCUMENT_ETCD, node_id(managed.node)))
		return why_set(why, OXE_BUSY, "this machine is a clone, or its node was forgotten");
	int err = managed_reach_check(&s->ticket, &s->state, address, why);
	if (!err)
		err = is_usable ? address_store(s, address, why) : only_voter_move(s, address, why);
	if (!err && strcmp(managed.now.ticket.address ? managed.now.ticket.address : "", address) == 0)
		LOG_WARN("cluster.address_changed", "this node has taken its machine's new address",
			 F_STR("address", address), F_STR("former_address", former));
	return err;
}

bool managed_address_tend(struct standing *s)
{
	static uint64_t lost_ns, logged_ns;
	static struct node_why logged;
	struct node_why why = {0};
	if (etcd_host_has_address(s->ticket.address)) {
		lost_ns = 0;
		logged.message[0] = '\0';
		return true;
	}
	lost_ns = lost_ns ? lost_ns : now_ns();
	if (address_follow(s, now_ns() - lost_ns, &why) != 0 && strcmp(why.message, logged.message) != 0 &&
	    (!*logged.message || now_ns() > logged_ns + LOG_NS)) {
		LOG_ERROR("cluster.address_lost", "this machine lacks the address that it has in the cluster",
			  F_STR("address", s->ticket.address), F_STR("cause", why.message),
			  F_STR("hint", "restore the address, or run 'oxbow cluster readdress' with the "
					"addresses of all nodes"));
		logged = why;
		logged_ns = now_ns();
	}
	return false;
}

/* ---- by command ---- */

static int readdress_in_turn(struct standing *s, const struct js *addresses, const char *given,
			     struct text *peers, struct text *awaited, struct node_why *why)
{
	char address[ETCD_ADDRESS_SIZE], one[ETCD_ADDRESS_SIZE], own[ETCD_ADDRESS_SIZE];
	size_t own_count = 0;
	if (!s->is_joined)
		return not_managed(why);
	for (size_t i = 0; i < js_length(addresses); i++) {
		if (!etcd_address_parse(js_text(js_at(addresses, i)), one))
			return why_set(why, OXE_INVAL,
				       "\"%.60s\" is not an IP address that other nodes can connect to",
				       js_text(js_at(addresses, i)));
		text_printf(peers, "%s%s", i ? "," : "", one);
		if (etcd_host_has_address(one) && !own_count++)
			memcpy(own, one, sizeof(own));
	}
	if (!given && own_count != 1) {
		why_set(why, OXE_INVAL, "this machine has %s of these addresses",
			own_count ? "several" : "none");
		why_hint(why, "list one address for each node, this one included");
		return OXE_INVAL;
	}
	int err = managed_address_choose(given ? given : own, NULL, address, why);
	if (!err)
		err = managed_address_leave_check(s, address, why);
	if (err)
		return err;
	ticket_text_free(s->ticket.peers);
	s->ticket.peers = mem_strdup(text_get(peers));
	err = address_store(s, address, why);
	if (err)
		return err;
	/* Each node listens before it asks, so of commands that run at once, one finds all the others. */
	api_cluster_listen(address);
	for (const uint64_t end_ns = now_ns() + LISTEN_NS; !api_cluster_is_listening(); fiber_sleep(LOOK_NS))
		if (now_ns() > end_ns)
			return refuse(why, OXE_FAILED, "cannot listen on TCP port 4422 of the new address",
				      "see 'oxbow events'");
	return managed_regroup(s, address, text_get(peers), awaited, why);
}

int managed_readdress(const struct js *addresses, const char *address, struct js *result,
		      struct node_why *why)
{
	struct text peers = {0}, awaited = {0};
	fmutex_lock(&managed.turn);
	struct standing *s = standing_copy();
	int err = readdress_in_turn(s, addresses, address, &peers, &awaited, why);
	js_set_text(result, "address", s->ticket.address);
	js_set_text(result, "waits_for", text_get(&awaited));
	standing_free(s);
	fmutex_unlock(&managed.turn);
	if (!err && !awaited.len_bytes)
		err = managed_record_await("this node has its new address, but does not reach etcd", why);
	text_free(&peers);
	text_free(&awaited);
	return err;
}
