/* managed_commands.c: making a managed cluster, joining and leaving it, and a new secret; see managed.h, and struct node_managed_etcd for the contract. */
#include "daemon/etcd/managed_impl.h"

#include "base/log.h"
#include "control/record/document.h"
#include "daemon/etcd/etcd_pki.h"
#include "daemon/oxbowd_meta.h"

#include <stdio.h>

#define FOUND_NS (30 * NS_PER_S)
#define OPEN_NS	 (10 * NS_PER_S) /* for the metastore of a daemon that has just started */

/* From the clock, so that of two recoveries that did not know of each other, the later one wins. */
static uint64_t generation_after(uint64_t generation)
{
	return u64_max(generation + 1, rt_wall_ns(node_rt(managed.node)) / NS_PER_S);
}

void managed_sole_member_set(struct etcd_state *state, const char *address)
{
	state->etcd_version = etcd_host_programs().version;
	state->generation = generation_after(state->generation);
	state->serial++;
	state->etcd_id = 0;
	state->member_count = 1;
	state->members[0] = (struct etcd_member){.since = state->serial, .is_started = true};
	snprintf(state->members[0].address, sizeof(state->members[0].address), "%s", address);
}

/* ---- init and join ---- */

static int version_refuse(unsigned own, unsigned cluster, struct node_why *why)
{
	if (cluster) {
		why_set(why, OXE_UNSUPPORTED,
			"this node has etcd %u.%u, which cannot join the cluster's etcd %u.%u",
			ETCD_VERSION_PARTS(own), ETCD_VERSION_PARTS(cluster));
		why_hint(why,
			 "install etcd %u.%u here. Or remove etcd from this node, which then never votes",
			 ETCD_VERSION_PARTS(cluster));
	} else {
		why_set(why, OXE_UNSUPPORTED, "this node has etcd %u.%u, and Oxbow needs %u.%u or later",
			ETCD_VERSION_PARTS(own), ETCD_VERSION_PARTS(ETCD_VERSION_MIN));
	}
	return OXE_UNSUPPORTED;
}

static int found(struct standing *s, const char *name, const char *given_address, struct node_why *why)
{
	char address[ETCD_ADDRESS_SIZE], words[NODE_WORDS_SIZE] = "OpenSSL cannot make a certificate";
	const struct etcd_programs programs = etcd_host_programs();
	if (!programs.is_installed)
		return not_installed(why);
	if (!etcd_version_fits(programs.version, 0))
		return version_refuse(programs.version, 0, why);
	int err = managed_address_choose(given_address, NULL, address, why);
	if (err)
		return err;
	s->ticket = (struct ticket){.id = rt_random_uuid(node_rt(managed.node)),
				    .name = mem_strdup(name ? name : "oxbow"),
				    .address = mem_strdup(address),
				    .peers = mem_strdup(address)};
	s->state = (struct etcd_state){0};
	managed_sole_member_set(&s->state, address);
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
	const unsigned version = etcd_host_programs().version;
	if (!is_back && !etcd_version_fits(version, state.etcd_version))
		return version_refuse(version, state.etcd_version, why);
	const bool has_old = is_back && etcd_host_has_address(s->ticket.address);
	err = managed_address_choose(!given_address && has_old ? s->ticket.address : given_address,
				     state.members[0].address, address, why);
	if (!err)
		err = managed_address_leave_check(s, address, why);
	if (!err && (!is_back || strcmp(address, s->ticket.address) != 0))
		err = managed_reach_check(given, &state, address, why);
	if (err)
		return err;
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

/* ---- a new secret ---- */

static int rotate(int (*prepare)(void *ctx), void *ctx, struct node_why *why)
{
	struct roster roster;
	/* The rotation after a node's removal keeps the API's CA and the nodes' keys, so it cannot stand in for this one. */
	for (const uint64_t end_ns = now_ns() + WAIT_NS;
	     managed.now.is_joined && managed.now.state.rotation != ROTATION_NONE &&
	     *managed.now.state.api_ca.key;
	     fiber_sleep(LOOK_NS))
		if (now_ns() > end_ns)
			return refuse(why, OXE_BUSY,
				      "the cluster is still replacing the secret that a removed node knows",
				      "see 'oxbow cluster status', and try again");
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
		return prepare(ctx);
	next.api_ca = (struct etcd_ca){0};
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
		err = prepare(ctx);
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

const struct node_managed_etcd managed_etcd = {.ticket_prepare = ticket_prepare,
					       .recover = managed_recover,
					       .readdress = managed_readdress,
					       .survey_answer = managed_survey_answer,
					       .lacks_voter = managed_lacks_voter,
					       .rotate = rotate,
					       .lock_out = managed_lock_out,
					       .leave_check = leave_check,
					       .show = managed_show};
