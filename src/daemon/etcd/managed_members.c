/*
 * managed_members.c: what the node that leads does for a managed etcd; see managed.h.
 *
 * Each look makes one change at most, from the member list of etcd's leader. Should two nodes lead at once, etcd itself refuses a change that
 * would cost its majority.
 */
#include "daemon/etcd/managed_impl.h"

#include "base/log.h"
#include "control/record/document.h"
#include "daemon/etcd/etcd_pki.h"
#include "data/nvme/nvme_secret.h"

#include <stdio.h>

#define BROKEN_NS	    (30 * NS_PER_S) /* doubles with each failure at that address */
#define OVERDUE_NS	    (600 * NS_PER_S)
#define REFUSED_NS	    (30 * NS_PER_S) /* etcd refuses changes for 5 s after each one */
#define COMMIT_NS	    (30 * NS_PER_S) /* an idle etcd writes nothing, so a disk that hangs would not show */
#define CHANGE_MS	    5000
#define DEFRAGMENT_MS	    60000
#define DEFRAGMENT_BYTES    (16 * MiB) /* unused, at least */
#define DEFRAGMENT_RETRY_NS (3600 * NS_PER_S)

/* The document that says up to which step rotations must get, so that no removed node knows the CA. */
#define LOCK_OUT_NAME  "lock-out"
#define ROTATION_STEPS (ROTATION_DROP_OLD + 1u)

/* ---- the nodes ---- */

static size_t site_find(struct roster *roster, const char *address)
{
	size_t i = 0;
	while (i < roster->count && strcmp(roster->sites[i].address, address) != 0)
		i++;
	if (i == roster->count) {
		roster->count++;
		snprintf(roster->sites[i].address, sizeof(roster->sites[i].address), "%s", address);
		snprintf(roster->sites[i].name, sizeof(roster->sites[i].name), "%s", address);
		roster->places[i].zone = roster->sites[i].zone;
	}
	return i;
}

void roster_take(const struct etcd_state *state, struct roster *out)
{
	const struct facts *facts = node_facts(managed.node);
	const size_t room = state->member_count + document_count(facts, DOCUMENT_ETCD);
	const uint64_t overdue_ns = managed.options->replace_ns ? managed.options->replace_ns : OVERDUE_NS;
	*out = (struct roster){.places = mem_zalloc(room * sizeof(*out->places)),
			       .sites = mem_zalloc(room * sizeof(*out->sites))};
	for (size_t i = 0; i < state->member_count; i++) {
		site_find(out, state->members[i].address);
		out->places[i].role = state->members[i].is_learner ? ETCD_LEARNER : ETCD_VOTER;
	}
	if (!facts)
		return;
	const struct fact_node *node;
	list_for_each (node, &facts->nodes, link) {
		char address[ETCD_ADDRESS_SIZE];
		uint64_t silent_ns = 0;
		const struct document *d = document_find_id(facts, DOCUMENT_ETCD, &node->id);
		const bool is_online = uuid_equal(&node->id, node_id(managed.node)) ||
				       !facts_is_silent(facts, &node->id, &silent_ns);
		const bool has_rotated =
			d && document_u64(d->value, "rotation_steps") == state->rotation_steps;
		out->node_count++;
		if (!is_online)
			text_printf(&out->offline, ", %s", node->name);
		if (!has_rotated)
			text_printf(&out->unrotated, ", %s", node->name);
		if (!d || !etcd_address_parse(document_text(d->value, "address"), address))
			continue;
		const size_t i = site_find(out, address);
		struct etcd_place *place = &out->places[i];
		struct site *site = &out->sites[i];
		if (place->is_online) /* a new machine has the address of a lost one */
			continue;
		snprintf(site->name, sizeof(site->name), "%s", node->name);
		snprintf(site->zone, sizeof(site->zone), "%s", node->zone);
		site->has_node = true;
		site->has_rotated = has_rotated;
		/* A member that has run may go on under its old program while a newer one is installed. */
		const unsigned version = (unsigned)document_u64(d->value, "etcd_version");
		const bool fits = (i < state->member_count && state->members[i].is_started) ||
				  etcd_version_fits(version, state->etcd_version);
		site->unfit_version = fits ? 0 : version;
		place->can_run = fits && js_true(js_get(d->value, "has_etcd"));
		place->is_online = place->answers = is_online;
		place->is_overdue =
			!is_online && node->duty != DUTY_MAINTENANCE && now_ns() > silent_ns + overdue_ns;
	}
}

void roster_free(struct roster *roster)
{
	free(roster->places);
	free(roster->sites);
	text_free(&roster->unrotated);
	text_free(&roster->offline);
}

/* Returns whether there was one. */
static bool stale_node_record_delete(void)
{
	const struct facts *facts = node_facts(managed.node);
	document_for_each(d, facts, DOCUMENT_ETCD)
	{
		char name[UUID_TEXT_LEN + 1];
		struct node_why why;
		struct uuid id;
		if (uuid_parse(d->name, &id) == 0 && !facts_node(facts, &id))
			return document_put(managed.node, DOCUMENT_ETCD, uuid_format(&id, name), NULL,
					    d->revision, &why) == 0;
	}
	return false;
}

/* ---- members that do not work ---- */

/* A node that begins to lead starts anew, which only makes it wait longer. */
static struct history {
	char address[ETCD_ADDRESS_SIZE];
	uint64_t silent_ns, seen_ns; /* silent_ns 0: it answers, or its node is offline */
	unsigned failures;
} histories[2 * ETCD_MEMBERS_MAX];

static struct history *history_of(const char *address, bool is_member)
{
	struct history *oldest = histories;
	for (struct history *h = histories; h < histories + ARRAY_COUNT(histories); h++) {
		if (strcmp(h->address, address) == 0)
			return h;
		oldest = h->seen_ns < oldest->seen_ns ? h : oldest;
	}
	if (!is_member)
		return NULL;
	*oldest = (struct history){0};
	snprintf(oldest->address, sizeof(oldest->address), "%s", address);
	return oldest;
}

static void place_judge(struct etcd_place *place, const char *address, const struct etcd_status *status)
{
	struct history *h = history_of(address, status != NULL);
	place->failures = h ? h->failures : 0;
	if (!status)
		return;
	assert(h); /* a member always gets one */
	place->answers = status->has_leader;
	place->is_leader = status->is_leader;
	if (place->answers || !place->is_online)
		h->silent_ns = 0;
	else if (!h->silent_ns || now_ns() > h->seen_ns + BROKEN_NS)
		h->silent_ns = now_ns();
	h->seen_ns = now_ns();
	place->is_broken = h->silent_ns && now_ns() > h->silent_ns + (BROKEN_NS << u64_min(h->failures, 7));
}

/* ---- changes ---- */

static void step_take(const struct etcd_state *state, const struct roster *roster, struct etcd_step step,
		      size_t leader)
{
	static const struct {
		const char *path, *event, *message;
	} actions[] = {
		[ETCD_ADD] = {"cluster/member/add", "etcd.member_added",
			      "a node was added to etcd as a learner"},
		[ETCD_PROMOTE] = {"cluster/member/promote", "etcd.member_promoted",
				  "a learner of etcd became a voter"},
		[ETCD_REMOVE] = {"cluster/member/remove", "etcd.member_removed",
				 "a member was removed from etcd"},
	};
	static uint64_t refused_ns, warned_ns;
	char words[ETCD_HTTP_WORDS_SIZE], url[ETCD_URL_SIZE];
	const struct site *site = &roster->sites[step.place];
	const struct etcd_place *place = &roster->places[step.place];
	const char *path = actions[step.action].path;
	assert((step.action == ETCD_ADD) == (step.place >= state->member_count));
	size_t subject = step.place;
	/* A leader that is removed would leave the others to an election. */
	for (size_t i = 0; step.action == ETCD_REMOVE && subject == leader && i < state->member_count; i++)
		if (i != leader && roster->places[i].role == ETCD_VOTER && roster->places[i].can_run)
			subject = i;
	const bool hands_over = subject != step.place;
	char *body = step.action == ETCD_ADD
			     ? mem_printf("{\"peerURLs\":[\"%s\"],\"isLearner\":true}",
					  etcd_url("https://", site->address, ETCD_PEER_PORT, url))
			     : mem_printf("{\"%s\":\"%llu\"}", hands_over ? "targetID" : "ID",
					  (unsigned long long)state->members[subject].id);
	struct js *answer = etcd_admin_call(managed.http, state->members[leader].address,
					    hands_over ? "maintenance/transfer-leadership" : path, body,
					    CHANGE_MS, words);
	if (!answer) {
		refused_ns = refused_ns ? refused_ns : now_ns();
		if (now_ns() > refused_ns + REFUSED_NS && warned_ns < refused_ns) {
			LOG_WARN("etcd.change_refused", "etcd refuses a change of its members; retrying",
				 F_STR("node", site->name), F_STR("change", path), F_STR("cause", words));
			warned_ns = now_ns();
		}
		return;
	}
	js_free(answer);
	refused_ns = 0;
	if (hands_over)
		return;
	const char *cause = step.action != ETCD_REMOVE ? ""
			    : !site->has_node	       ? "its node left the cluster, or was forgotten"
			    : site->unfit_version      ? "its node's version of etcd cannot join the cluster"
			    : !place->can_run	       ? "etcd is not installed on its node"
			    : place->is_broken	       ? "it does not work, although its node is online"
			    : place->is_overdue	       ? "its node has been offline for too long"
						       : "other members suffice, or are in better zones";
	if (step.action == ETCD_REMOVE)
		LOG_INFO(actions[step.action].event, actions[step.action].message, F_STR("node", site->name),
			 F_STR("cause", cause));
	else
		LOG_INFO(actions[step.action].event, actions[step.action].message, F_STR("node", site->name));
	struct history *h = history_of(site->address, true);
	h->failures = step.action == ETCD_PROMOTE ? 0 : h->failures + place->is_broken;
	h->silent_ns = 0;
}

/* Oxbow's client compacts the history, which frees pages but does not shrink the file. A member answers nothing while it is defragmented. */
static void defragment(const struct etcd_state *state, const struct etcd_status *statuses)
{
	static uint64_t not_before_ns;
	char words[ETCD_HTTP_WORDS_SIZE];
	size_t chosen = SIZE_MAX;
	for (size_t i = 0; i < state->member_count; i++) {
		const struct etcd_status *s = &statuses[i];
		if (!s->has_leader)
			return;
		/* A learner refuses it, and its file is no larger than a voter's can be. */
		if (!state->members[i].is_learner && s->size_bytes > 2 * s->used_bytes &&
		    s->size_bytes > s->used_bytes + DEFRAGMENT_BYTES)
			chosen = i;
	}
	if (chosen == SIZE_MAX || now_ns() < not_before_ns)
		return;
	const char *address = state->members[chosen].address;
	struct js *answer = etcd_admin_call(managed.http, address, "maintenance/defragment", mem_strdup("{}"),
					    DEFRAGMENT_MS, words);
	if (answer) {
		LOG_INFO("etcd.defragmented", "an etcd member was defragmented", F_STR("address", address),
			 F_U64("freed_bytes", statuses[chosen].size_bytes - statuses[chosen].used_bytes));
	} else {
		LOG_WARN("etcd.defragment_failed", "cannot defragment an etcd member",
			 F_STR("address", address), F_STR("cause", words));
		not_before_ns = now_ns() + DEFRAGMENT_RETRY_NS;
	}
	js_free(answer);
}

/* ---- rotation ---- */

void managed_secret_make(struct etcd_state *state)
{
	struct nvme_secret secret = {.hash = 1, .len_bytes = 32};
	static_assert(NVME_SECRET_TEXT_SIZE <= sizeof(state->secret), "it fits");
	rt_random(node_rt(managed.node), secret.key, secret.len_bytes);
	nvme_secret_format(&secret, state->secret);
	explicit_bzero(&secret, sizeof(secret));
}

int managed_rotation_begin(struct etcd_state *state)
{
	assert(state->rotation == ROTATION_NONE);
	state->rotation = ROTATION_TRUST_NEXT;
	state->rotation_steps++;
	return etcd_ca_make(&state->next_ca);
}

/* A rotation that is under way does not count: the node may have read its new CA. */
int managed_lock_out(struct node_why *why)
{
	const struct facts *facts = node_facts(managed.node);
	const struct document *record = document_find(facts, DOCUMENT_ETCD, ETCD_RECORD_NAME);
	const struct document *old = document_find(facts, DOCUMENT_ETCD, LOCK_OUT_NAME);
	if (!record)
		return node_meta_away(managed.node, why);
	struct js *value = js_object();
	js_set_u64(value, "rotation_steps", etcd_number(record->value, "rotation_steps") + ROTATION_STEPS);
	return document_put(managed.node, DOCUMENT_ETCD, LOCK_OUT_NAME, value, old ? old->revision : 0, why);
}

bool managed_rotation_is_due(const struct etcd_state *state)
{
	const struct document *d = document_find(node_facts(managed.node), DOCUMENT_ETCD, LOCK_OUT_NAME);
	return d && state->rotation == ROTATION_NONE &&
	       state->rotation_steps < document_u64(d->value, "rotation_steps");
}

/* Each member restarts, so no node may be down or about to reboot. */
void managed_rotation_obstacles(struct text *out)
{
	const struct facts *facts = node_facts(managed.node);
	const struct fact_node *node;
	if (!facts)
		return;
	list_for_each (node, &facts->nodes, link) {
		const char *obstacle = !node_is_alive(managed.node, &node->id) ? "offline"
				       : node->duty == DUTY_MAINTENANCE	       ? "in maintenance"
									       : NULL;
		if (obstacle)
			text_printf(out, ", %s (%s)", node->name, obstacle);
	}
}

static bool may_lock_out(const struct etcd_state *state, const struct roster *roster)
{
	struct text obstacles = {0};
	managed_rotation_obstacles(&obstacles);
	bool may = !obstacles.len_bytes && !roster->unrotated.len_bytes;
	text_free(&obstacles);
	for (size_t i = 0; i < state->member_count; i++)
		may &= roster->sites[i].has_node && roster->places[i].answers;
	return may;
}

/* Every node has carried out the present step. Returns whether `state` has a next one. */
static bool rotation_advance(struct etcd_state *state)
{
	switch (state->rotation) {
	case ROTATION_NONE:
		return false;
	case ROTATION_TRUST_NEXT:
		state->rotation = ROTATION_USE_NEXT;
		break;
	case ROTATION_USE_NEXT:
		state->rotation = ROTATION_DROP_OLD;
		state->ca = state->next_ca;
		state->next_ca = (struct etcd_ca){0};
		break;
	case ROTATION_DROP_OLD:
		state->rotation = ROTATION_NONE;
		managed_secret_make(state);
		break;
	}
	state->rotation_steps++;
	return true;
}

/* ---- a look ---- */

bool managed_members_review(const struct standing *s)
{
	static uint64_t committed_ns;
	struct etcd_status statuses[ETCD_MEMBERS_MAX];
	struct etcd_state next = s->state;
	struct roster roster;
	struct node_why why;
	size_t leader = SIZE_MAX;
	for (size_t i = 0; i < s->state.member_count; i++) {
		statuses[i] = etcd_admin_status(managed.http, s->state.members[i].address);
		leader = statuses[i].is_leader ? i : leader;
	}
	if (leader == SIZE_MAX ||
	    etcd_admin_members(managed.http, s->state.members[leader].address, &next) != 0)
		return true;
	const char *leader_address = s->state.members[leader].address;
	uint64_t index = statuses[leader].committed;
	if (now_ns() > committed_ns + COMMIT_NS) {
		if (!etcd_admin_commits(managed.http, leader_address))
			return true;
		committed_ns = now_ns();
		index++;
	}
	for (size_t i = 0; i < s->state.member_count; i++)
		statuses[i].has_leader =
			etcd_admin_keeps_up(managed.http, s->state.members[i].address, statuses[i], index);
	const unsigned version = etcd_admin_version(managed.http, leader_address);
	next.etcd_version = version ? version : next.etcd_version;
	node_facts_catch_up(managed.node);
	const uint64_t revision = managed_record_revision(&s->state);
	if (!revision || !node_leads(managed.node))
		return true;

	struct js *before = etcd_state_encode(&s->state), *after = etcd_state_encode(&next);
	const bool is_behind = !js_equal(before, after);
	js_free(before);
	js_free(after);
	if (is_behind) {
		(void)!managed_record_put(&next, revision, &why); /* or at the next look */
		return true;
	}

	roster_take(&s->state, &roster);
	for (size_t i = 0; i < roster.count; i++)
		place_judge(&roster.places[i], roster.sites[i].address,
			    i < s->state.member_count ? &statuses[i] : NULL);
	const struct etcd_step step = etcd_plan(roster.places, roster.count);
	bool is_busy = true;
	if (!roster.unrotated.len_bytes && rotation_advance(&next)) {
		if (managed_record_put(&next, revision, &why) == 0 && next.rotation == ROTATION_NONE)
			LOG_INFO("cluster.secret_replaced", "the cluster has a new secret and a new CA");
	} else if (step.action != ETCD_KEEP) {
		/* etcd would promote a learner that has most of the log, even if it can store no more. */
		if (step.action != ETCD_PROMOTE || roster.places[step.place].answers)
			step_take(&s->state, &roster, step, leader);
	} else if (managed_rotation_is_due(&next) && may_lock_out(&next, &roster)) {
		if (!*next.api_ca.key)
			next.api_ca = next.ca;
		if (managed_rotation_begin(&next) == 0 && managed_record_put(&next, revision, &why) == 0)
			LOG_INFO("cluster.locking_out",
				 "replacing the secret and the CA that a removed node knows");
	} else {
		is_busy = stale_node_record_delete();
		defragment(&s->state, statuses);
	}
	roster_free(&roster);
	return is_busy;
}
