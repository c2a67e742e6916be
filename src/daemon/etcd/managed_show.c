/* managed_show.c: how a managed cluster stands, for the API; see managed.h. */
#include "daemon/etcd/managed_impl.h"

#include "control/record/document.h"
#include "daemon/etcd/etcd_pki.h"

/* Replaces what etcd would survive by what has happened to it, if anything. */
static void outage_describe(const struct roster *roster, const struct js *cluster, struct js *out)
{
	char url[ETCD_URL_SIZE];
	struct text silent = {0};
	size_t voters = 0, answering = 0;
	const struct js *members = js_get(cluster, "members");
	const char *fault = document_text(js_get(cluster, "fault"), "reason");
	for (size_t i = 0; i < roster->count; i++) {
		if (roster->places[i].role != ETCD_VOTER)
			continue;
		bool answers = !*fault; /* if the client does not list it */
		etcd_url("https://", roster->sites[i].address, ETCD_CLIENT_PORT, url);
		for (size_t k = 0; k < js_length(members); k++)
			if (strcmp(document_text(js_at(members, k), "endpoint"), url) == 0)
				answers = js_true(js_get(js_at(members, k), "answers"));
		voters++;
		answering += answers;
		if (!answers)
			text_printf(&silent, "%s%s", silent.len_bytes ? ", " : "", roster->sites[i].name);
	}
	char *message = NULL;
	const char *hint = "start that node, or remove it with 'oxbow node forget NODE'";
	if (js_true(js_get(out, "is_address_lost"))) {
		message = mem_printf("This machine lacks its address in the cluster, %s.",
				     document_text(out, "address"));
		hint = "restore that address, or " READDRESS_HINT;
	} else if (strcmp(fault, "MetastoreTlsFailed") == 0) {
		message = mem_strdup("This node and etcd do not share a CA. The cluster may have replaced "
				     "its secret without it.");
		hint = REJOIN_HINT;
	} else if (*fault && 2 * answering <= voters) {
		message =
			mem_strdup("This node reaches no majority of etcd's voters, so nothing fails over.");
		hint = "start them. If most are lost for good, run 'oxbow cluster recover'";
	} else if (voters >= 3 && silent.len_bytes) {
		message = mem_printf("etcd has %zu voters, and is going on without %s. It may not survive "
				     "the loss of another.",
				     voters, text_get(&silent));
	}
	if (message) {
		js_set_text(out, "message", message);
		js_set_text(out, "hint", hint);
	}
	free(message);
	text_free(&silent);
}

static void tolerance_describe(const struct roster *roster, struct js *out)
{
	struct text voters = {0}, lacking = {0};
	const struct site *unfit = NULL;
	size_t count = 0;
	for (size_t i = 0; i < roster->count; i++) {
		if (roster->places[i].role == ETCD_VOTER)
			text_printf(&voters, "%s%s", count++ ? " or " : "", roster->sites[i].name);
		if (roster->sites[i].unfit_version)
			unfit = &roster->sites[i];
		else if (roster->sites[i].has_node && !roster->places[i].can_run)
			text_printf(&lacking, "%s%s", lacking.len_bytes ? ", " : "", roster->sites[i].name);
	}
	char *message =
		count >= 3 ? mem_printf("etcd has %zu voters, and goes on without any one of them.", count)
		: roster->node_count < 2 ? mem_strdup("This cluster has one node. From the third on, it "
						      "survives the loss of any one.")
					 : mem_printf("This cluster does not survive the loss of %s, because "
						      "etcd stops with it. Nothing "
						      "fails over, and volumes with a replica there may "
						      "pause, until it returns or you "
						      "run 'oxbow cluster recover' on another node.",
						      text_get(&voters));
	char *hint = count >= 3 || roster->node_count < 2 ? mem_strdup("")
		     : roster->node_count == 2		  ? mem_strdup("join a third node")
		     : unfit ? mem_printf("%s has etcd %u.%u; install the cluster's %u.%u there", unfit->name,
					  ETCD_VERSION_PARTS(unfit->unfit_version),
					  ETCD_VERSION_PARTS(managed.now.state.etcd_version))
		     : lacking.len_bytes ? mem_printf("on %s, run: apt install etcd-server etcd-client",
						      text_get(&lacking))
		     : roster->offline.len_bytes
			     ? mem_printf("start %s, or join another node", text_get(&roster->offline) + 2)
			     : mem_printf("Oxbow is adding voters. If that lasts, open TCP ports %d and %d "
					  "between the "
					  "nodes, and see 'oxbow events'",
					  ETCD_CLIENT_PORT, ETCD_PEER_PORT);
	js_set_u64(out, "voter_count", count);
	js_set_u64(out, "node_count", roster->node_count);
	js_set_text(out, "message", message);
	js_set_text(out, "hint", hint);
	free(message);
	free(hint);
	text_free(&voters);
	text_free(&lacking);
}

bool managed_lacks_voter(void)
{
	return managed.now.is_joined && etcd_state_voters(&managed.now.state) == 2;
}

void managed_show(struct js *cluster)
{
	char digest[ETCD_KEY_DIGEST_SIZE], url[ETCD_URL_SIZE];
	struct etcd_host_files files = {0};
	struct roster roster;
	if (managed.now.is_joined)
		etcd_host_look(NULL, &files);
	const struct standing *s = &managed.now;
	if (!s->is_joined) {
		js_set(cluster, "addresses", etcd_host_addresses());
		return;
	}
	struct js *out = js_object(), *members = js_array();
	char *ca_file = etcd_host_path("ca.pem");
	roster_take(&s->state, &roster);
	const struct document *own =
		document_find_id(node_facts(managed.node), DOCUMENT_ETCD, node_id(managed.node));
	bool is_settled = managed_record_revision(&s->state) &&
			  etcd_plan(roster.places, roster.count).action == ETCD_KEEP && own &&
			  strcmp(document_text(own->value, "address"), s->ticket.address) == 0;
	for (size_t i = 0; i < s->state.member_count; i++) {
		struct js *member = js_object();
		js_set_text(member, "node", roster.sites[i].name);
		js_set_text(member, "endpoint",
			    etcd_url("https://", roster.sites[i].address, ETCD_CLIENT_PORT, url));
		js_set_text(member, "role", s->state.members[i].is_learner ? "learner" : "voter");
		js_push(members, member);
		is_settled &= s->state.members[i].is_started || !roster.places[i].is_online;
	}
	etcd_key_digest(s->ticket.cert, digest);
	js_set_text(out, "address", s->ticket.address);
	js_set_bool(out, "is_address_lost", !etcd_host_has_address(s->ticket.address));
	js_set_text(out, "api_url",
		    api_cluster_is_listening()
			    ? etcd_url("https://", s->ticket.address, CLUSTER_API_PORT, url)
			    : NULL);
	js_set_text(out, "api_key_sha256", digest);
	js_set_text(out, "ca_file", ca_file);
	js_set(out, "members", members);
	js_set_bool(out, "is_settled", is_settled);
	struct text obstacles = {0};
	const bool is_due = managed_rotation_is_due(&s->state);
	if (is_due)
		managed_rotation_obstacles(&obstacles);
	js_set_text(out, "lock_out_waits_for", obstacles.len_bytes ? text_get(&obstacles) + 2 : "");
	js_set_bool(out, "is_rotating",
		    (is_due && !obstacles.len_bytes) || s->state.rotation != ROTATION_NONE ||
			    (s->state.rotation_steps && roster.unrotated.len_bytes));
	js_set_text(out, "rotation_waits_for",
		    roster.unrotated.len_bytes ? text_get(&roster.unrotated) + 2 : "");
	js_set_time(out, "snapshot_time", files.snapshot_wall_ns);
	tolerance_describe(&roster, out);
	outage_describe(&roster, cluster, out);
	js_set(cluster, "managed", out);
	roster_free(&roster);
	text_free(&obstacles);
	free(ca_file);
}
