/* managed_recover.c: a new generation of etcd, from the latest records that a reachable node has; see managed.h. */
#include "daemon/etcd/managed_impl.h"

#include <stdio.h>

/* What runs at the members' addresses. */
struct survivors {
	bool has_majority;
	bool runs[ETCD_MEMBERS_MAX];
	uint64_t revisions
		[ETCD_MEMBERS_MAX]; /* 0: unknown. etcd answers no client after a start until it has had a majority */
};

/* OXE_BUSY: etcd may be working out of this node's sight. */
static int survivors_find(struct standing *s, const char *peers, struct survivors *out, struct node_why *why)
{
	size_t running = 0;
	bool has_leader = false;
	*out = (struct survivors){0};
	const int err = managed_credentials_use(&s->ticket);
	if (err)
		return why_file_failed(why, err, "cannot write the certificates for etcd");
	managed_newer_find(s, peers); /* another node may have been faster */
	for (size_t i = 0; i < s->state.member_count; i++) {
		const struct etcd_member *m = &s->state.members[i];
		const struct etcd_status status = etcd_admin_status(managed.http, m->address);
		const enum etcd_presence presence =
			status.answers ? ETCD_RUNNING : etcd_admin_presence(managed.http, m->address);
		if (presence == ETCD_OTHER_CA && m != standing_member(s)) {
			why_set(why, OXE_BUSY,
				"etcd runs at %s and does not share this node's CA, so the cluster may have "
				"gone on without this node",
				m->address);
			why_hint(why, REJOIN_HINT ". If that machine is in another cluster now, switch it "
						  "off during the recovery");
			return OXE_BUSY;
		}
		out->runs[i] = presence == ETCD_RUNNING;
		out->revisions[i] = status.revision;
		running += !m->is_learner && out->runs[i];
		has_leader |= status.is_leader;
	}
	out->has_majority = 2 * running > etcd_state_voters(&s->state);
	/* Waiting here would release two recoveries at the same moment. */
	if (has_leader && !out->has_majority)
		return refuse(why, OXE_BUSY,
			      "etcd still has a leader, although this node reaches no majority",
			      "a leader without a majority steps down within seconds: try again. If it "
			      "stays, open TCP ports 4423 and 4424 between the nodes");
	return 0;
}

/* A member whose daemon has not replied stands in for it. OXE_BUSY: a node may have later records, and does not say. */
static int offers_complete(const struct standing *s, const struct survivors *members, struct survey *survey,
			   struct node_why *why)
{
	for (struct survey_reply *r = survey->replies; r < survey->replies + survey->count; r++) {
		const struct etcd_member *m = etcd_state_member(&s->state, r->address);
		const bool runs = m && members->runs[m - s->state.members];
		if (r->outcome == SURVEY_REPLIED &&
		    (r->has_metastore || r->generation > s->state.generation)) {
			why_set(why, OXE_BUSY,
				r->has_metastore ? "etcd still has a leader, as node %s sees it"
						 : "node %s has already recovered etcd",
				r->name);
			why_hint(why, "try again in a few seconds. If that lasts, open TCP ports 4423 and "
				      "4424 between the nodes");
			return OXE_BUSY;
		}
		if (r->outcome == SURVEY_REPLIED && r->generation < s->state.generation)
			r->offer = (struct offer){0};
		else if (r->outcome != SURVEY_REPLIED && runs)
			r->offer.revision = members->revisions[m - s->state.members];
		if (r->outcome != SURVEY_REPLIED && !r->offer.revision &&
		    (runs || r->outcome == SURVEY_FAILED)) {
			why_set(why, OXE_BUSY, "the node at %s may have later records, and does not say: %s",
				r->address, r->words);
			why_hint(why, "start or repair its oxbowd. To recover without its records, "
				      "switch that machine off");
			return OXE_BUSY;
		}
	}
	return 0;
}

/* Every node must come to the same order, or two would recover at once. */
static bool is_better(const struct survey_reply *a, const struct survey_reply *b)
{
	return a->offer.revision != b->offer.revision	      ? a->offer.revision > b->offer.revision
	       : a->offer.is_of_voter != b->offer.is_of_voter ? a->offer.is_of_voter
							      : strcmp(a->address, b->address) < 0;
}

/* Stops this node's member, and finds its offer and the best of all, which may be the same. */
static int offers_compare(const struct standing *s, const struct survey *survey, struct survey_reply *own,
			  struct survey_reply *best, struct node_why *why)
{
	char words[NODE_WORDS_SIZE];
	*own = (struct survey_reply){0};
	snprintf(own->address, sizeof(own->address), "%s", survey->own_address);
	if (etcd_host_stop(words) != 0)
		return refuse(why, OXE_FAILED, words, etcd_host_log_hint());
	if (managed_offer_find(s, &own->offer, words) != 0)
		return why_set(why, OXE_FAILED, "cannot read this node's copy of etcd's database: %s", words);
	*best = *own;
	for (const struct survey_reply *r = survey->replies; r < survey->replies + survey->count; r++)
		if (is_better(r, best))
			*best = *r;
	return 0;
}

static int restore(struct standing *s, const struct survey_reply *own, struct node_why *why)
{
	char words[NODE_WORDS_SIZE];
	managed_sole_member_set(&s->state, own->address);
	int err = etcd_host_restore(own->offer.path, own->offer.is_snapshot, &s->state, words);
	ticket_text_free(s->ticket.address);
	s->ticket.address = mem_strdup(own->address);
	if (!err)
		err = managed_ticket_store(s, words);
	managed.start_ns = 0;
	return err ? why_set(why, OXE_FAILED, "cannot recover etcd: %s", *words ? words : err_text(err)) : 0;
}

int managed_record_await(const char *message, struct node_why *why)
{
	for (const uint64_t end_ns = now_ns() + WAIT_NS; !managed_record_revision(&managed.now.state);
	     fiber_sleep(LOOK_NS))
		if (now_ns() > end_ns)
			return refuse(why, OXE_FAILED, message, etcd_host_log_hint());
	return 0;
}

/* ---- on this node ---- */

static int recover_in_turn(struct standing *s, const char *given_address, const char *peers,
			   struct js *result, struct node_why *why)
{
	char address[ETCD_ADDRESS_SIZE];
	struct survivors members;
	struct survey_reply own, best;
	const struct etcd_programs programs = etcd_host_programs();
	if (!programs.is_installed)
		return not_installed(why);
	if (!programs.can_restore)
		return refuse(why, OXE_UNSUPPORTED, "etcdutl is not installed on this node",
			      "install it: from 3.6, etcd needs it to restore its data");
	/* If the others have moved too, they cannot be asked, and would give up their later records. */
	if (!given_address && !etcd_host_has_address(s->ticket.address))
		return refuse(why, OXE_INVAL,
			      "this machine lacks its address in the cluster, so other nodes may run where "
			      "it does not look",
			      READDRESS_HINT ". Only if the others are gone for good, add --address IP");
	int err =
		managed_address_choose(given_address ? given_address : s->ticket.address, NULL, address, why);
	if (!err)
		err = survivors_find(s, peers, &members, why);
	if (err)
		return err;
	if (members.has_majority)
		return refuse(why, OXE_BUSY, "etcd has a majority, so there is nothing to recover",
			      node_meta_is_usable(managed.node)
				      ? "remove a lost node with 'oxbow node forget NODE'"
				      : "if it elects no leader, open TCP ports 4423 and 4424 between the "
					"nodes, and switch off any whose disk hangs");

	struct text all = {0};
	text_add(&all, peers);
	for (const struct etcd_member *m = s->state.members; m < s->state.members + s->state.member_count;
	     m++)
		text_printf(&all, ",%s", m->address);
	struct survey survey = {
		.ticket = &s->ticket, .state = &s->state, .own_address = address, .wants_offers = true};
	managed_survey_take(&survey, text_get(&all));
	text_free(&all);
	err = offers_complete(s, &members, &survey, why);
	if (!err)
		err = offers_compare(s, &survey, &own, &best, why);
	free(survey.replies);
	if (err)
		return err;
	const bool has_later = best.offer.revision > u64_max(own.offer.revision, EMPTY_REVISION);
	if (own.offer.revision <= EMPTY_REVISION && (!has_later || best.offer.is_snapshot))
		err = why_set(
			why, OXE_NOENT,
			"this node has neither a copy of etcd's database nor a snapshot that can be read");
	else if (has_later)
		err = why_set(why, OXE_BUSY, "the %s on %s has later records than this node",
			      best.offer.is_snapshot ? "snapshot" : "etcd member", best.name);
	if (err) {
		why_hint(why, "run 'oxbow cluster recover' on %s", has_later ? best.name : "another node");
		return err;
	}
	js_set_bool(result, "is_readdressed", strcmp(address, s->ticket.address) != 0);
	js_set_text(result, "source", own.offer.is_snapshot ? "snapshot" : "member");
	js_set_time(result, "snapshot_time", own.offer.snapshot_wall_ns);
	return restore(s, &own, why);
}

int managed_recover(const char *address, struct js *result, struct node_why *why)
{
	fmutex_lock(&managed.turn);
	struct standing *s = standing_copy();
	char *peers = s->is_joined ? mem_printf("%s,%s", s->ticket.peers, managed.told) : NULL;
	const int err = peers ? recover_in_turn(s, address, peers, result, why) : not_managed(why);
	free(peers);
	standing_free(s);
	managed.start_ns = 0;
	fmutex_unlock(&managed.turn);
	return err ? err : managed_record_await("etcd was restored, but is unreachable", why);
}

/* ---- on whichever node has the latest records ---- */

int managed_regroup(struct standing *s, const char *address, const char *peers, struct text *awaited,
		    struct node_why *why)
{
	char words[NODE_WORDS_SIZE];
	struct survivors members;
	struct survey_reply own, best;
	const uint64_t generation = s->state.generation;
	int err = survivors_find(s, peers, &members, why);
	if (err || members.has_majority || s->state.generation != generation)
		return err;
	struct survey survey = {
		.ticket = &s->ticket, .state = &s->state, .own_address = address, .wants_offers = true};
	managed_survey_take(&survey, peers);
	size_t voters = 0;
	bool is_done = false;
	for (const struct survey_reply *r = survey.replies; r < survey.replies + survey.count; r++) {
		if (r->outcome == SURVEY_ABSENT || r->outcome == SURVEY_REFUSED)
			text_printf(awaited, "%s%s", awaited->len_bytes ? ", " : "", r->address);
		is_done |= r->generation > generation;
		voters += r->generation == generation && r->offer.is_of_voter && !r->is_this_node;
	}
	is_done |= awaited->len_bytes > 0;
	if (!is_done)
		err = offers_complete(s, &members, &survey, why);
	if (!is_done && !err)
		err = offers_compare(s, &survey, &own, &best, why);
	free(survey.replies);
	if (is_done || err)
		return err;
	/* Every committed change is on one of any majority. */
	voters += own.offer.is_of_voter;
	if (2 * voters <= etcd_state_voters(&s->state)) {
		why_set(why, OXE_BUSY,
			"these nodes have the data of only %zu of etcd's %zu voters, so records might be "
			"lost",
			voters, etcd_state_voters(&s->state));
		why_hint(why, "list every node. If the other voters are gone for good, run 'oxbow cluster "
			      "recover'");
		return OXE_BUSY;
	}
	if (strcmp(best.address, address) == 0)
		return restore(s, &own, why);
	/* It refuses if a third node has asked it first. */
	if (managed_recover_there(s, best.address, words) != 0 && !managed_newer_find(s, best.address))
		return why_set(why, OXE_FAILED, "node %s has the latest records, and cannot recover etcd: %s",
			       best.name, words);
	return 0;
}
