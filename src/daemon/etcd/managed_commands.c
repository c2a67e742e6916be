/* managed_commands.c: what users ask of a managed cluster; see managed.h, and struct node_managed_etcd for the contract. */
#include "daemon/etcd/managed_impl.h"

#include "base/address.h"
#include "base/log.h"
#include "control/record/document.h"
#include "daemon/etcd/etcd_pki.h"
#include "daemon/oxbowd_meta.h"

#include <stdio.h>

#define FOUND_NS (30 * NS_PER_S)
#define OPEN_NS	 (10 * NS_PER_S) /* for the metastore of a daemon that has just started */
#define WAIT_NS	 (60 * NS_PER_S)
#define LOOK_NS	 (100 * NS_PER_MS)

#define EMPTY_REVISION 1 /* of an etcd that nothing was written to */

#define INSTALL_HINT "install it: apt install etcd-server etcd-client"
#define REJOIN_HINT                                                                                          \
	"run 'oxbow cluster join' here, with a token from 'oxbow cluster join-token' on another node"

static int refuse(struct node_why *why, int err, const char *message, const char *hint)
{
	why_set(why, err, "%s", message);
	why_hint(why, "%s", hint);
	return err;
}

static int not_managed(struct node_why *why)
{
	return refuse(why, OXE_UNSUPPORTED, "this node is not in a cluster whose etcd Oxbow manages",
		      "see 'oxbow cluster status'");
}

/* From the clock, so that of two recoveries that did not know of each other, the later one wins. */
static uint64_t generation_after(uint64_t generation)
{
	return u64_max(generation + 1, rt_wall_ns(node_rt(managed.node)) / NS_PER_S);
}

static void sole_member_set(struct etcd_state *state, const char *address)
{
	state->generation = generation_after(state->generation);
	state->serial++;
	state->etcd_id = 0;
	state->member_count = 1;
	state->members[0] = (struct etcd_member){.since = state->serial, .is_started = true};
	snprintf(state->members[0].address, sizeof(state->members[0].address), "%s", address);
}

/* ---- init and join ---- */

/* `peer` is a member of the cluster that is joined; NULL: none. */
static int address_choose(const char *given, const char *peer, char out[ETCD_ADDRESS_SIZE],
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

static int found(struct standing *s, const char *name, const char *given_address, struct node_why *why)
{
	char address[ETCD_ADDRESS_SIZE], words[NODE_WORDS_SIZE] = "OpenSSL cannot make a certificate";
	if (!etcd_host_is_installed())
		return refuse(why, OXE_UNSUPPORTED, "etcd or etcdctl is not installed on this node",
			      INSTALL_HINT);
	int err = address_choose(given_address, NULL, address, why);
	if (err)
		return err;
	s->ticket = (struct ticket){.id = rt_random_uuid(node_rt(managed.node)),
				    .name = mem_strdup(name ? name : "oxbow"),
				    .address = mem_strdup(address),
				    .peers = mem_strdup(address)};
	s->state = (struct etcd_state){0};
	sole_member_set(&s->state, address);
	managed_secret_make(&s->state);
	err = etcd_ca_make(&s->state.ca);
	if (!err)
		err = managed_ticket_fill(&s->ticket, &s->state);
	if (!err)
		err = etcd_host_set_aside(words);
	if (!err && (err = managed_credentials_use(&s->ticket)) != 0)
		snprintf(words, sizeof(words), "cannot write its certificates: %s", err_text(err));
	if (!err)
		err = etcd_host_start(&s->state, &s->state.members[0], true, words);
	const uint64_t began_ns = now_ns();
	while (!err && !etcd_admin_status(managed.http, address).is_leader) {
		struct etcd_host_files files;
		etcd_host_look(NULL, &files);
		if (now_ns() > began_ns + (files.is_running ? FOUND_NS : FOUND_NS / 10)) {
			(void)!etcd_host_stop(words);
			snprintf(words, sizeof(words), "it %s; are TCP ports %d and %d free on %s?",
				 files.is_running ? "is unreachable" : "ended at once", ETCD_CLIENT_PORT,
				 ETCD_PEER_PORT, address);
			err = OXE_FAILED;
		}
		fiber_sleep(LOOK_NS);
	}
	if (err) {
		why_set(why, OXE_FAILED, "cannot start etcd: %s", words);
		why_hint(why, "%s", etcd_host_log_hint());
	}
	return err ? OXE_FAILED : 0;
}

static bool trusts(const struct etcd_state *state, const struct etcd_ca *ca)
{
	return strcmp(state->ca.certificate, ca->certificate) == 0 ||
	       strcmp(state->next_ca.certificate, ca->certificate) == 0;
}

/* Makes the cluster's ticket `given`, which it takes, this node's own. */
static int adopt(struct standing *s, struct ticket *given, const char *given_address, struct node_why *why)
{
	char address[ETCD_ADDRESS_SIZE], words[NODE_WORDS_SIZE];
	struct etcd_state state;
	struct js *value = js_load(given->state, strlen(given->state));
	int err = etcd_state_decode(value, &state);
	js_free(value);
	if (err || !given->peers)
		return refuse(why, OXE_INVAL, "the join token is invalid or incomplete", "");
	const bool is_back = s->ticket.name != NULL;
	if (is_back && !uuid_equal(&given->id, &s->ticket.id))
		return refuse(why, OXE_EXISTS, "this node is in another cluster",
			      "run 'oxbow cluster leave' first");
	/* Nodes follow a later recovery by themselves, but only if they can reach its etcd. */
	if (is_back && s->state.generation > state.generation && !trusts(&s->state, &state.ca) &&
	    !trusts(&state, &s->state.ca))
		return refuse(
			why, OXE_EXISTS,
			"this node recovered etcd apart from that cluster, and the two no longer share a CA",
			"stop oxbowd and oxbow-etcd, move the data directory away, start oxbowd, join, and "
			"run 'oxbow pool import' for each pool");
	if (is_back && etcd_state_is_newer(&s->state, &state))
		state = s->state;
	const bool has_old = is_back && etcd_host_has_address(s->ticket.address);
	err = address_choose(!given_address && has_old ? s->ticket.address : given_address,
			     state.members[0].address, address, why);
	if (err)
		return err;
	if (has_old && standing_member(s) && strcmp(address, s->ticket.address) != 0) {
		why_set(why, OXE_BUSY, "this node runs a member of etcd at %s", s->ticket.address);
		why_hint(why,
			 "take that address off the machine first, or leave the cluster and join it again");
		return OXE_BUSY;
	}
	if (!is_back && etcd_host_set_aside(words) != 0)
		return refuse(why, OXE_FAILED, words, etcd_host_log_hint());
	/* It keeps its key, which the join tokens that it has issued name. */
	struct ticket old = s->ticket;
	s->ticket = *given;
	*given = (struct ticket){.cert = s->ticket.cert, .key = s->ticket.key, .address = s->ticket.address};
	s->ticket.cert = old.cert ? mem_strdup(old.cert) : NULL;
	s->ticket.key = old.key ? mem_strdup(old.key) : NULL;
	s->ticket.address = mem_strdup(address);
	ticket_free(&old);
	err = managed_ticket_fill(&s->ticket, &state);
	return err ? refuse(why, OXE_INVAL, "the join token's CA cannot be used", "") : 0;
}

static int ticket_prepare(const char *text, const char *name, const char *address, char **out,
			  struct node_why *why)
{
	const struct daemon_options *o = managed.options;
	struct ticket given = {0};
	if (text && (ticket_read(text, &given) != 0 || !given.state)) {
		const bool is_valid = given.name != NULL;
		ticket_free(&given);
		if (is_valid && managed.now.ticket.name)
			return refuse(why, OXE_EXISTS, "this node is in a cluster whose etcd Oxbow manages",
				      "run 'oxbow cluster leave' first");
		if (is_valid && address)
			return refuse(why, OXE_INVAL,
				      "--address is only for a cluster whose etcd Oxbow manages",
				      "set this node's address with 'oxbowd --nvme'");
		*out = mem_strdup(text);
		return 0;
	}
	/* Only the metastore's file tells whether this node is in a cluster. Without it, a live member of etcd would be set aside. */
	const uint64_t began_ns = now_ns();
	while (!o->metastore && !metastore.ticket.name && !managed.now.ticket.name &&
	       !node_meta_is_usable(managed.node)) {
		if (now_ns() > began_ns + OPEN_NS) {
			ticket_free(&given);
			return node_meta_away(managed.node, why);
		}
		fiber_sleep(LOOK_NS);
	}
	fmutex_lock(&managed.turn);
	struct standing *s = standing_copy();
	int err = 0;
	if (o->metastore)
		err = refuse(why, OXE_EXISTS, "this daemon was given its metastore with --metastore",
			     "remove that option to let Oxbow manage etcd");
	else if (o->cluster_secret)
		err = refuse(why, OXE_EXISTS,
			     "this daemon was given a cluster secret, and the cluster makes its own",
			     "remove --cluster-secret-file or --cluster-key-file, and restart oxbowd");
	else if (metastore.ticket.name && !s->ticket.name)
		err = refuse(why, OXE_EXISTS, "this node is in a cluster with an etcd of your own",
			     "run 'oxbow cluster leave' first");
	else if (text)
		err = adopt(s, &given, address, why);
	else if (!s->ticket.name)
		err = found(s, name, address, why);
	if (!err)
		*out = ticket_text(&s->ticket);
	standing_free(s);
	fmutex_unlock(&managed.turn);
	ticket_free(&given);
	return err;
}

/* ---- leave ---- */

/* Could etcd go on without this node's member, or is this the last node? */
static bool can_spare_member(bool *is_last, char *words)
{
	struct roster roster;
	const struct etcd_member *own = standing_member(&managed.now);
	*is_last = false;
	if (!own)
		return true;
	roster_take(&managed.now.state, &roster);
	struct etcd_place *place = &roster.places[own - managed.now.state.members];
	place->can_run = false;
	place->answers = true;
	const struct facts *facts = node_facts(managed.node);
	*is_last = facts && roster.node_count == (facts_node(facts, node_id(managed.node)) != NULL);
	const bool can = *is_last || etcd_plan(roster.places, roster.count).action != ETCD_KEEP;
	if (roster.offline.len_bytes)
		snprintf(words, NODE_WORDS_SIZE, "etcd needs this node while %.150s is offline",
			 text_get(&roster.offline) + 2);
	else
		snprintf(words, NODE_WORDS_SIZE, "no other node has etcd installed; " INSTALL_HINT);
	roster_free(&roster);
	return can;
}

static int leave_check(struct node_why *why)
{
	char words[NODE_WORDS_SIZE];
	bool is_last;
	if (!node_meta_is_usable(managed.node))
		return 0;
	/* The last node ends the cluster, so it must not overlook one that has just joined. */
	const bool is_current = node_facts_are_current(managed.node);
	if (can_spare_member(&is_last, words) && (is_current || !is_last))
		return 0;
	if (is_last)
		snprintf(words, sizeof(words),
			 "this node is behind the metastore, and cannot tell whether it is the last one");
	why_set(why, OXE_BUSY, "cannot leave the cluster: %s", words);
	why_hint(why, "see 'oxbow cluster status'");
	return OXE_BUSY;
}

int managed_hand_over(char *words)
{
	const uint64_t end_ns = now_ns() + WAIT_NS;
	for (bool is_last = false; standing_member(&managed.now) && !is_last; fiber_sleep(LOOK_NS)) {
		if (!can_spare_member(&is_last, words))
			return OXE_BUSY;
		if (now_ns() > end_ns) {
			snprintf(words, NODE_WORDS_SIZE,
				 "no other node has taken over its part in etcd; see 'oxbow events'");
			return OXE_BUSY;
		}
	}
	words[0] = '\0';
	return 0;
}

void managed_leave(void)
{
	char words[NODE_WORDS_SIZE];
	if (!managed.now.ticket.name)
		return;
	/* Only the last node is still a member. Its records may hold the passphrases of backups. */
	const bool is_last = standing_member(&managed.now) != NULL;
	managed_ticket_take(NULL, false);
	fmutex_lock(&managed.turn);
	if ((is_last ? etcd_host_set_aside(words) : etcd_host_erase(words)) != 0)
		LOG_ERROR("etcd.stop_failed", "cannot remove this node's former etcd member",
			  F_STR("cause", words));
	else if (is_last)
		LOG_INFO("etcd.ended",
			 "the cluster has ended; its records are kept in etcd.old-* in the data directory");
	fmutex_unlock(&managed.turn);
}

/* ---- recover ---- */

/* The other members that still run. */
struct survivors {
	const struct etcd_member *latest; /* of those that answer */
	uint64_t revision;
	const struct etcd_member *mute; /* etcd answers no client after a start until it has had a majority */
};

/* OXE_BUSY: etcd works, or could. */
static int survivors_find(const struct standing *s, struct survivors *out, struct node_why *why)
{
	size_t voters = 0, running = 0;
	bool has_leader = false;
	*out = (struct survivors){0};
	for (const struct etcd_member *m = s->state.members; m < s->state.members + s->state.member_count;
	     m++) {
		const struct etcd_status status = etcd_admin_status(managed.http, m->address);
		const enum etcd_presence presence =
			status.answers ? ETCD_RUNNING : etcd_admin_presence(managed.http, m->address);
		const bool runs = presence == ETCD_RUNNING;
		if (presence == ETCD_OTHER_CA && m != standing_member(s)) {
			why_set(why, OXE_BUSY,
				"etcd runs at %s and does not share this node's CA, so the cluster may have "
				"gone on without this node",
				m->address);
			why_hint(why, REJOIN_HINT ". If that machine is in another cluster now, switch it "
						  "off during the recovery");
			return OXE_BUSY;
		}
		voters += !m->is_learner;
		running += !m->is_learner && runs;
		has_leader |= status.is_leader;
		if (m == standing_member(s))
			continue;
		if (runs && !status.answers && !m->is_learner)
			out->mute = m;
		if (status.revision > out->revision) {
			out->latest = m;
			out->revision = status.revision;
		}
	}
	/* Waiting here would release two recoveries at the same moment. */
	if (has_leader && 2 * running <= voters)
		return refuse(why, OXE_BUSY,
			      "etcd still has a leader, although this node reaches no majority",
			      "a leader without a majority steps down within seconds: try again. If it "
			      "stays, open TCP ports 4423 and 4424 between the nodes");
	if (2 * running > voters)
		return refuse(
			why, OXE_BUSY, "etcd has a majority, so there is nothing to recover",
			has_leader
				? "remove a lost node with 'oxbow node forget NODE'"
				: "if it elects no leader, open TCP ports 4423 and 4424 between the nodes");
	return 0;
}

static int recover_in_turn(struct standing *s, const char *given_address, struct js *result,
			   struct node_why *why)
{
	char address[ETCD_ADDRESS_SIZE], name[ETCD_PATH_SIZE], path[2 * ETCD_PATH_SIZE],
		words[NODE_WORDS_SIZE];
	struct survivors others;
	struct etcd_host_files files;
	if (!s->is_joined)
		return not_managed(why);
	if (!etcd_host_is_installed())
		return refuse(why, OXE_UNSUPPORTED, "etcd or etcdctl is not installed on this node",
			      INSTALL_HINT);
	int err = address_choose(given_address ? given_address : s->ticket.address, NULL, address, why);
	if (err)
		return err;
	err = managed_credentials_use(&s->ticket);
	if (err)
		return why_file_failed(why, err, "cannot write the certificates for etcd");
	managed_newer_find(s, s->ticket.peers); /* another node may have been faster */
	err = survivors_find(s, &others, why);
	if (err)
		return err;
	if (etcd_host_stop(words) != 0)
		return refuse(why, OXE_FAILED, words, etcd_host_log_hint());

	/* A learner that never caught up has a database too, so the revisions decide. Those of an earlier generation do not compare. */
	const struct etcd_member *own = standing_member(s);
	etcd_host_look(own ? etcd_host_data_name(&s->state, own, name) : NULL, &files);
	snprintf(path, sizeof(path), "%s/member/snap/db", own ? name : "");
	const uint64_t own_revision = files.has_data ? etcd_host_revision(path) : 0;
	uint64_t snapshot_revision = *files.snapshot ? etcd_host_revision(files.snapshot) : 0;
	if (files.snapshot_generation != s->state.generation)
		snapshot_revision = u64_min(snapshot_revision, EMPTY_REVISION + 1);
	const bool uses_snapshot = snapshot_revision > own_revision;
	const uint64_t revision = u64_max(snapshot_revision, own_revision);
	const struct etcd_member *best = others.revision > u64_max(revision, EMPTY_REVISION) ? others.latest
					 : uses_snapshot || !own_revision		     ? others.mute
											     : NULL;
	if (best) {
		struct roster roster;
		roster_take(&s->state, &roster);
		why_set(why, OXE_BUSY, "the etcd member on %s has later records than this node",
			roster.sites[best - s->state.members].name);
		why_hint(why, "run 'oxbow cluster recover' there");
		roster_free(&roster);
		return OXE_BUSY;
	}
	if (revision <= EMPTY_REVISION)
		return refuse(
			why, OXE_NOENT,
			"this node has neither a copy of etcd's database nor a snapshot that can be read",
			"run 'oxbow cluster recover' on another node");

	js_set_bool(result, "is_readdressed", strcmp(address, s->ticket.address) != 0);
	sole_member_set(&s->state, address);
	err = etcd_host_restore(uses_snapshot ? files.snapshot : path, uses_snapshot, &s->state, words);
	ticket_text_free(s->ticket.address);
	s->ticket.address = mem_strdup(address);
	if (!err)
		err = managed_ticket_store(s, words);
	if (err)
		return why_set(why, OXE_FAILED, "cannot recover etcd: %s", *words ? words : err_text(err));
	js_set_text(result, "source", uses_snapshot ? "snapshot" : "member");
	js_set_time(result, "snapshot_time", uses_snapshot ? files.snapshot_wall_ns : 0);
	return 0;
}

static int recover(const char *address, struct js *result, struct node_why *why)
{
	fmutex_lock(&managed.turn);
	struct standing *s = standing_copy();
	int err = recover_in_turn(s, address, result, why);
	standing_free(s);
	managed.start_ns = 0;
	fmutex_unlock(&managed.turn);
	for (const uint64_t end_ns = now_ns() + WAIT_NS;
	     !err && !managed_record_revision(&managed.now.state);) {
		if (now_ns() > end_ns)
			err = refuse(why, OXE_FAILED, "etcd was restored, but is unreachable",
				     etcd_host_log_hint());
		fiber_sleep(LOOK_NS);
	}
	return err;
}

/* ---- a new secret ---- */

static int rotate(struct node_why *why)
{
	struct roster roster;
	struct etcd_state next = managed.now.state;
	if (!managed.now.is_joined)
		return not_managed(why);
	const uint64_t revision = managed_record_revision(&next);
	if (!revision) {
		node_meta_away(managed.node, why);
		why->is_conflict =
			node_meta_is_usable(managed.node); /* this node's copy follows in a moment */
		return OXE_NOTREADY;
	}
	if (next.rotation != ROTATION_NONE)
		return 0;
	roster_take(&next, &roster);
	int err = 0;
	if (roster.offline.len_bytes) {
		err = why_set(why, OXE_BUSY,
			      "every node must learn the new secret, and these are offline: %.300s",
			      text_get(&roster.offline) + 2);
		why_hint(why, "start them, or remove them with 'oxbow node forget NODE'");
	} else if (managed_rotation_begin(&next) != 0) {
		err = why_set(why, OXE_FAILED, "OpenSSL cannot make a certificate");
	}
	roster_free(&roster);
	if (!err)
		err = managed_record_put(&next, revision, why);
	/* The caller goes on to wait for the end, and must not take the state before for that. */
	for (const uint64_t end_ns = now_ns() + WAIT_NS;
	     !err && etcd_state_is_newer(&next, &managed.now.state);) {
		if (now_ns() > end_ns)
			err = refuse(why, OXE_FAILED, "the change has begun, but this node cannot follow it",
				     "see 'oxbow events'");
		fiber_sleep(LOOK_NS);
	}
	return err;
}

/* ---- how it stands ---- */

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
	if (strcmp(fault, "MetastoreTlsFailed") == 0) {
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
	size_t count = 0;
	for (size_t i = 0; i < roster->count; i++) {
		if (roster->places[i].role == ETCD_VOTER)
			text_printf(&voters, "%s%s", count++ ? " or " : "", roster->sites[i].name);
		if (roster->sites[i].has_node && !roster->places[i].can_run)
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

static void show(struct js *cluster)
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
	js_set_text(out, "api_url",
		    api_cluster_is_listening()
			    ? etcd_url("https://", s->ticket.address, CLUSTER_API_PORT, url)
			    : NULL);
	js_set_text(out, "api_key_sha256", digest);
	js_set_text(out, "ca_file", ca_file);
	js_set(out, "members", members);
	js_set_bool(out, "is_settled", is_settled);
	js_set_bool(out, "is_rotating",
		    s->state.rotation != ROTATION_NONE ||
			    (s->state.rotation_steps && roster.unrotated.len_bytes));
	js_set_text(out, "rotation_waits_for",
		    roster.unrotated.len_bytes ? text_get(&roster.unrotated) + 2 : "");
	js_set_time(out, "snapshot_time", files.snapshot_wall_ns);
	tolerance_describe(&roster, out);
	outage_describe(&roster, cluster, out);
	js_set(cluster, "managed", out);
	roster_free(&roster);
	free(ca_file);
}

const struct node_managed_etcd managed_etcd = {.ticket_prepare = ticket_prepare,
					       .recover = recover,
					       .rotate = rotate,
					       .leave_check = leave_check,
					       .show = show};
