/* managed.c: what every node of a managed cluster does; see managed.h. */
#include "daemon/etcd/managed_impl.h"

#include "base/log.h"
#include "control/record/document.h"
#include "daemon/etcd/etcd_pki.h"
#include "daemon/oxbowd_meta.h"

#include <stdio.h>

#define TICK_MIN_NS	  (50 * NS_PER_MS)
#define TICK_NS		  (3 * NS_PER_S)
#define PROBE_NS	  (3 * NS_PER_S)
#define START_NS	  (2 * NS_PER_S) /* doubles with each start */
#define START_MAX_NS	  (30 * NS_PER_S)
#define SNAPSHOT_NS	  (3600 * NS_PER_S)
#define SNAPSHOT_LOOK_NS  (5 * NS_PER_S)
#define SNAPSHOT_RETRY_NS (60 * NS_PER_S)

struct managed managed;

static bool is_started, has_fibers;

/* ---- the ticket ---- */

struct standing *standing_copy(void)
{
	struct standing *s = mem_alloc(sizeof(*s));
	*s = managed.now;
	ticket_copy(&managed.now.ticket, &s->ticket);
	return s;
}

void standing_free(struct standing *s)
{
	ticket_free(&s->ticket);
	explicit_bzero(s, sizeof(*s));
	free(s);
}

const struct etcd_member *standing_member(const struct standing *s)
{
	return s->ticket.name ? etcd_state_member(&s->state, s->ticket.address) : NULL;
}

static void part_replace(char **part, char *text)
{
	ticket_text_free(*part);
	*part = text;
}

int managed_ticket_fill(struct ticket *ticket, const struct etcd_state *state)
{
	struct text endpoints = {0};
	char url[ETCD_URL_SIZE];
	for (const struct etcd_member *m = state->members; m < state->members + state->member_count; m++)
		if (!m->is_learner)
			text_printf(&endpoints, "%s%s", endpoints.len_bytes ? "," : "",
				    etcd_url("https://", m->address, ETCD_CLIENT_PORT, url));
	struct js *value = etcd_state_encode(state);
	part_replace(&ticket->endpoints, endpoints.data);
	part_replace(&ticket->state, js_print(value, false));
	part_replace(&ticket->secret, mem_strdup(state->secret));
	char *ca = etcd_ca_trusted(&state->ca, ticket->ca),
	     *next_ca = etcd_ca_trusted(&state->next_ca, ticket->ca);
	part_replace(&ticket->ca, mem_printf("%s%s", ca, next_ca));
	free(ca);
	free(next_ca);
	js_free(value);
	return etcd_certificate_ensure(state->rotation == ROTATION_USE_NEXT ? &state->next_ca : &state->ca,
				       ticket->address, *state->api_ca.key != '\0', &ticket->cert,
				       &ticket->key);
}

int managed_ticket_store(struct standing *s, char *words)
{
	snprintf(words, NODE_WORDS_SIZE, "the cluster's CA cannot be used");
	int err = managed_ticket_fill(&s->ticket, &s->state);
	if (err || ticket_equal(&s->ticket, &managed.now.ticket))
		return err;
	words[0] = '\0';
	fmutex_lock(&metastore.file_turn);
	const struct standing *old = &managed.now;
	err = old->version != s->version ? OXE_DIFFERS : metastore_ticket_save(&s->ticket, words);
	if (!err) {
		const bool is_renewed = strcmp(old->ticket.cert, s->ticket.cert) != 0;
		if (is_renewed)
			LOG_INFO("certificate.renewed",
				 "this node has a new certificate from the cluster's CA");
		if (old->state.generation != s->state.generation)
			LOG_WARN("cluster.recovered", "etcd was recovered after the loss of its majority",
				 F_STR("endpoints", s->ticket.endpoints));
		if (is_renewed || old->state.generation != s->state.generation ||
		    strcmp(old->ticket.ca, s->ticket.ca) != 0)
			node_meta_reopen(managed.node);
		else if (metastore.etcd && strcmp(old->ticket.endpoints, s->ticket.endpoints) != 0)
			meta_etcd_endpoints_set(metastore.etcd, s->ticket.endpoints);
		ticket_free(&metastore.ticket);
		ticket_copy(&s->ticket, &metastore.ticket);
		nvmf_secret_changed();
		managed_ticket_take(&s->ticket, true);
		s->version = managed.now.version;
	}
	fmutex_unlock(&metastore.file_turn);
	return err;
}

char *managed_api_trusted(const struct ticket *ticket, const struct etcd_state *state)
{
	char *former = etcd_ca_trusted(&state->api_ca, ticket->ca);
	char *all = mem_printf("%s%s", ticket->ca, strstr(ticket->ca, former) ? "" : former);
	free(former);
	return all;
}

/* No two signatures are alike, so the texts are made anew only when the node's own files have changed, or the API's CA. */
static int api_files_put(const struct ticket *ticket, bool *has_changed)
{
	static char *trusted, *both;
	static bool had_api_ca;
	struct etcd_state state;
	struct js *value = js_load(ticket->state, strlen(ticket->state));
	int err = etcd_state_decode(value, &state);
	js_free(value);
	if (!err && (*has_changed || !both || had_api_ca != (*state.api_ca.key != '\0'))) {
		char *cert = mem_strdup(ticket->cert), *key = mem_strdup(ticket->key);
		had_api_ca = *state.api_ca.key != '\0';
		err = had_api_ca ? etcd_certificate_ensure(&state.api_ca, ticket->address, true, &cert, &key)
				 : 0;
		part_replace(&trusted, managed_api_trusted(ticket, &state));
		part_replace(&both, err ? NULL : mem_printf("%s%s", cert, key));
		ticket_text_free(cert);
		ticket_text_free(key);
	}
	explicit_bzero(&state, sizeof(state));
	if (!err)
		err = etcd_host_file_put("ca.pem", trusted, has_changed);
	return err ? err : etcd_host_file_put("api.pem", both, has_changed);
}

int managed_credentials_use(const struct ticket *ticket)
{
	bool has_changed = false;
	char *both = mem_printf("%s%s", ticket->cert, ticket->key);
	int err = etcd_host_file_put("etcd-ca.pem", ticket->ca, &has_changed);
	if (!err)
		err = etcd_host_file_put("node.pem", both, &has_changed);
	ticket_text_free(both);
	if (!err)
		err = api_files_put(ticket, &has_changed);
	if (managed.http && !has_changed)
		return err;
	if (managed.http)
		etcd_http_free(managed.http);
	managed.http =
		etcd_http_new(&(struct etcd_tls){.ca = ticket->ca, .cert = ticket->cert, .key = ticket->key});
	api_cluster_reload();
	return err;
}

/* ---- the record ---- */

static const struct document *record_read(struct etcd_state *out)
{
	const struct document *d = document_find(node_facts(managed.node), DOCUMENT_ETCD, ETCD_RECORD_NAME);
	return d && etcd_state_decode(d->value, out) == 0 ? d : NULL;
}

uint64_t managed_record_revision(const struct etcd_state *state)
{
	struct etcd_state stored;
	const struct document *d = node_meta_is_usable(managed.node) ? record_read(&stored) : NULL;
	return d && stored.generation == state->generation && stored.serial == state->serial ? d->revision
											     : 0;
}

int managed_record_put(struct etcd_state *next, uint64_t revision, struct node_why *why)
{
	next->serial++;
	return document_put(managed.node, DOCUMENT_ETCD, ETCD_RECORD_NAME, etcd_state_encode(next), revision,
			    why);
}

struct probe {
	char address[ETCD_ADDRESS_SIZE];
	struct etcd_state *newest;
	struct rt_group *all;
};

static void probe_main(void *arg)
{
	struct probe *p = arg;
	struct etcd_state theirs;
	if (etcd_admin_record(managed.http, p->address, &theirs) == 0 &&
	    etcd_state_is_newer(&theirs, p->newest))
		*p->newest = theirs;
	group_done(p->all);
	free(p);
}

bool managed_newer_find(struct standing *s, const char *addresses)
{
	struct rt_group all;
	const struct etcd_state before = s->state;
	char *list = mem_strdup(addresses), *rest = list;
	group_init(&all);
	for (const char *peer; (peer = strsep(&rest, ","));) {
		struct probe probe = {.newest = &s->state, .all = &all};
		if (!etcd_address_parse(peer, probe.address))
			continue;
		group_add(&all, 1);
		fiber_spawn_big(node_rt(managed.node), "etcd-probe", probe_main,
				memcpy(mem_alloc(sizeof(probe)), &probe, sizeof(probe)));
	}
	group_wait(&all);
	free(list);
	return etcd_state_is_newer(&s->state, &before);
}

/* Brings the state and the peers in `s` up to date. Returns whether they have changed. */
static bool record_follow(struct standing *s, bool is_member_stopped)
{
	static uint64_t probed_ns;
	struct etcd_state stored;
	struct node_why why;
	struct roster roster;
	struct text peers = {0}, offline = {0};
	const bool is_usable = node_meta_is_usable(managed.node);
	const struct document *d = record_read(&stored);
	bool has_changed = d && etcd_state_is_newer(&stored, &s->state);
	if (has_changed)
		s->state = stored;
	/* The cluster is new, or was recovered from a snapshot. A failure is tried again at the next look. */
	else if (is_usable && (!d || stored.generation < s->state.generation)) {
		const struct document *any =
			document_find(node_facts(managed.node), DOCUMENT_ETCD, ETCD_RECORD_NAME);
		(void)!document_put(managed.node, DOCUMENT_ETCD, ETCD_RECORD_NAME,
				    etcd_state_encode(&s->state), any ? any->revision : 0, &why);
	}

	roster_take(&s->state, &roster);
	for (size_t i = 0; i < roster.count && peers.len_bytes < PEERS_MAX_BYTES; i++) {
		text_printf(&peers, "%s%s", i ? "," : "", roster.sites[i].address);
		if (!roster.places[i].is_online)
			text_printf(&offline, "%s,", roster.sites[i].address);
	}
	if (managed_record_revision(&s->state) && strcmp(text_get(&peers), s->ticket.peers) != 0) {
		part_replace(&s->ticket.peers, mem_strdup(text_get(&peers)));
		has_changed = true;
	}
	text_free(&peers);
	roster_free(&roster);

	/* Voters that return after a recovery must hear of it before they form their old majority again. And a node that seems offline may have
	 * recovered the cluster without us. */
	if (is_member_stopped || now_ns() >= probed_ns + PROBE_NS) {
		char *all = mem_printf("%s,%s", s->ticket.peers, is_usable ? "" : managed.told);
		has_changed |=
			managed_newer_find(s, is_member_stopped || !is_usable ? all : text_get(&offline));
		free(all);
		probed_ns = now_ns();
	}
	text_free(&offline);
	return has_changed;
}

static void node_record_put(const struct standing *s, bool has_rotated)
{
	char name[UUID_TEXT_LEN + 1];
	struct node_why why;
	const struct etcd_programs programs = etcd_host_programs();
	const struct facts *facts = node_facts(managed.node);
	if (!managed_record_revision(&s->state) || !facts_node(facts, node_id(managed.node)))
		return;
	const struct document *d = document_find_id(facts, DOCUMENT_ETCD, node_id(managed.node));
	const uint64_t steps = has_rotated ? s->state.rotation_steps
			       : d	   ? document_u64(d->value, "rotation_steps")
					   : 0;
	if (d && strcmp(document_text(d->value, "address"), s->ticket.address) == 0 &&
	    js_true(js_get(d->value, "has_etcd")) == programs.is_installed &&
	    document_u64(d->value, "etcd_version") == programs.version &&
	    document_u64(d->value, "rotation_steps") == steps)
		return;
	struct js *value = js_object();
	js_set_text(value, "address", s->ticket.address);
	js_set_bool(value, "has_etcd", programs.is_installed);
	js_set_u64(value, "etcd_version", programs.version);
	js_set_u64(value, "rotation_steps", steps);
	uuid_format(node_id(managed.node), name);
	(void)!document_put(managed.node, DOCUMENT_ETCD, name, value, d ? d->revision : 0, &why);
}

/* ---- the member ---- */

/* Members restart in the record's order, and only while all other voters work. */
static bool may_restart(const struct standing *s, const struct etcd_member *own)
{
	struct roster roster;
	bool may = managed_record_revision(&s->state) != 0;
	roster_take(&s->state, &roster);
	for (const struct etcd_member *m = s->state.members;
	     may && m < s->state.members + s->state.member_count; m++) {
		const struct site *site = &roster.sites[m - s->state.members];
		if (m < own && site->has_node && !site->has_rotated)
			may = false;
		else if (m != own && !m->is_learner)
			may = etcd_admin_commits(managed.http, m->address);
	}
	roster_free(&roster);
	return may;
}

static void trouble(const char *event, const char *message, const char *cause, const char *hint)
{
	static const char *last_event;
	static uint64_t last_ns;
	if (event == last_event && now_ns() < last_ns + SNAPSHOT_NS)
		return;
	last_event = event;
	last_ns = now_ns();
	LOG_ERROR(event, message, F_STR("cause", cause), F_STR("hint", hint));
}

/* Returns whether no member runs here with other CAs than the record's. */
static bool member_tend(const struct standing *s)
{
	char name[ETCD_PATH_SIZE], words[NODE_WORDS_SIZE];
	struct etcd_host_files files;
	const struct etcd_member *own = standing_member(s);
	etcd_host_look(own ? etcd_host_data_name(&s->state, own, name) : NULL, &files);
	if (*files.other_data || (!own && files.is_running)) {
		/* After a change of addresses, that may be the latest copy of the records until etcd works again. */
		const bool is_kept = etcd_host_data_is_of(files.other_data, &s->state) &&
				     !managed_record_revision(&s->state);
		if (is_kept && !files.is_running)
			return false;
		int err = etcd_host_stop(words);
		if (!err && *files.other_data && !is_kept)
			err = etcd_host_data_retire(files.other_data, words);
		if (err)
			trouble("etcd.stop_failed", "cannot remove this node's former etcd member", words,
				etcd_host_log_hint());
		else
			LOG_INFO("etcd.stopped", "this node's former etcd member was stopped");
		managed.start_ns = managed.starts = 0;
		return false;
	}
	if (!own)
		return true;
	if (files.is_running && now_ns() > managed.start_ns + START_MAX_NS)
		managed.starts = 0;
	if (files.is_running && etcd_host_file_is("member-ca.pem", s->ticket.ca))
		return true;
	/* A member that trusts the same CAs with their dates is left alone while the clock lies between those. Otherwise it cannot wait for its turn. */
	char *dated = mem_printf("%s%s", s->state.ca.certificate, s->state.next_ca.certificate);
	const bool has_dated = files.is_running && etcd_host_file_is("member-ca.pem", dated);
	free(dated);
	if (has_dated && etcd_admin_status(managed.http, own->address).answers)
		return true;
	if (files.is_running ? !has_dated && !may_restart(s, own) : now_ns() < managed.start_ns)
		return !files.is_running;
	if (!files.has_data && own->is_started) {
		trouble("etcd.data_lost", "this node's etcd member cannot start", "its data is gone",
			"Oxbow replaces it if the other voters have a majority; otherwise run 'oxbow cluster "
			"recover'");
		return true;
	}
	if (!files.is_running && managed.starts >= 3)
		trouble("etcd.start_failed", "this node's etcd member keeps ending",
			"it ends soon after each start", etcd_host_log_hint());
	const int err = etcd_host_start(&s->state, own, false, words);
	if (err)
		trouble("etcd.start_failed", "cannot start this node's etcd member", words,
			etcd_host_log_hint());
	else if (files.is_running || !managed.starts)
		LOG_INFO("etcd.started", files.is_running
						 ? "this node's etcd member was restarted for a change of CA"
						 : "this node's etcd member was started");
	managed.start_ns = now_ns() + u64_min(START_NS << u64_min(managed.starts++, 8), START_MAX_NS);
	return !err;
}

/* ---- the fibers ---- */

/* Returns whether to look again soon. */
static bool tick(struct standing *s)
{
	static bool is_ticket_current; /* the stored one may have other certificates */
	char words[NODE_WORDS_SIZE];
	struct etcd_host_files files;
	/* Before the node's records have arrived, only a founder has anything to do. */
	if (!s->ticket.name || (!s->is_joined && !standing_member(s)))
		return false;
	int err = managed_credentials_use(&s->ticket);
	etcd_host_look(NULL, &files);
	const bool may_start = standing_member(s) && !files.is_running && now_ns() >= managed.start_ns;
	if (s->is_joined && (record_follow(s, may_start) || !is_ticket_current)) {
		const int store_err = managed_ticket_store(s, words);
		if (store_err && store_err != OXE_DIFFERS)
			trouble("cluster.unsaved", "cannot store the cluster's new addresses or certificates",
				*words ? words : err_text(store_err),
				"check the free space in the data directory");
		if (store_err)
			return false;
		is_ticket_current = true;
		err = managed_credentials_use(&s->ticket);
	}
	if (err) {
		trouble("etcd.files_unsaved", "cannot write the certificates for etcd", err_text(err),
			"check the free space in the data directory");
		return false;
	}
	if (s->is_joined)
		api_cluster_listen(s->ticket.address);
	if (!managed_address_tend(s))
		return false;
	const bool has_rotated = member_tend(s);
	node_record_put(s, has_rotated);
	const bool is_busy = s->is_joined && node_leads(managed.node) && managed_members_review(s);
	return is_busy || !has_rotated || !managed_record_revision(&s->state);
}

static void loop_main(void *arg)
{
	struct node *n = arg;
	while (!node_is_stopping(n)) {
		const struct facts *facts = node_facts(n);
		const uint64_t changes = document_changes(facts, DOCUMENT_ETCD),
			       version = managed.now.version;
		fmutex_lock(&managed.turn);
		struct standing *s = standing_copy();
		const bool is_busy = tick(s);
		standing_free(s);
		fmutex_unlock(&managed.turn);
		const uint64_t until_ns = now_ns() + (is_busy ? TICK_NS / 6 : TICK_NS);
		while (!node_is_stopping(n) && now_ns() < until_ns && version == managed.now.version &&
		       changes == document_changes(node_facts(n), DOCUMENT_ETCD)) {
			node_facts_wait(n, node_facts_revision(n), until_ns);
			fiber_sleep(TICK_MIN_NS);
		}
	}
}

/* Apart, because a snapshot may take long. */
static void snapshots_main(void *arg)
{
	struct node *n = arg;
	for (uint64_t wait_ns = NS_PER_S, failures = 0; !node_is_stopping(n);) {
		char words[NODE_WORDS_SIZE] = "";
		struct etcd_host_files files;
		fiber_sleep(wait_ns);
		wait_ns = SNAPSHOT_LOOK_NS;
		etcd_host_look(NULL, &files);
		const bool is_installed = etcd_host_programs().is_installed;
		const struct etcd_state *state = &managed.now.state;
		const uint64_t wall_ns = rt_wall_ns(node_rt(n));
		if (!is_installed || !managed.now.is_joined || !managed_record_revision(state) ||
		    (files.snapshot_generation == state->generation &&
		     wall_ns + SNAPSHOT_NS > files.snapshot_wall_ns &&
		     wall_ns < files.snapshot_wall_ns + SNAPSHOT_NS))
			continue;
		/* This node's own member if it votes, and another after each failure. */
		const struct etcd_member *own = standing_member(&managed.now);
		size_t index = (own ? (size_t)(own - state->members) : 0) + failures;
		while (state->members[index % state->member_count].is_learner)
			index++;
		const struct etcd_member source = state->members[index % state->member_count];
		failures =
			etcd_host_snapshot_save(source.address, state->generation, words) ? failures + 1 : 0;
		wait_ns = failures ? SNAPSHOT_RETRY_NS : wait_ns;
		if (failures >= 3)
			trouble("etcd.snapshot_failed", "cannot take a snapshot of etcd", words,
				"check the free space in the data directory");
	}
}

/* ---- begin ---- */

static void settings_apply(void)
{
	const struct standing *s = &managed.now;
	if (!is_started)
		return;
	managed_nodes_admit();
	if (s->is_joined)
		nvmf_cluster_listen(s->ticket.address);
	if (!s->ticket.name || has_fibers)
		return;
	has_fibers = true;
	fiber_spawn_big(node_rt(managed.node), "etcd", loop_main, managed.node);
	fiber_spawn_big(node_rt(managed.node), "etcd-snapshots", snapshots_main, managed.node);
}

void managed_ticket_take(const struct ticket *ticket, bool is_joined)
{
	struct standing *s = &managed.now;
	char address[ETCD_ADDRESS_SIZE];
	if (ticket && s->ticket.name && ticket_equal(ticket, &s->ticket) && (s->is_joined || !is_joined))
		return;
	struct js *value = ticket && ticket->state ? js_load(ticket->state, strlen(ticket->state)) : NULL;
	ticket_free(&s->ticket);
	s->version++;
	s->is_joined = false;
	if (value && etcd_state_decode(value, &s->state) == 0 &&
	    etcd_address_parse(ticket->address, address) && ticket->ca && ticket->cert && ticket->key &&
	    ticket->peers) {
		ticket_copy(ticket, &s->ticket);
		s->is_joined = is_joined;
	}
	js_free(value);
	settings_apply();
}

void managed_init(const struct daemon_options *options, struct node *node)
{
	managed.options = options;
	managed.node = node;
	fmutex_init(&managed.turn);
	fmutex_init(&managed.copying);
	etcd_host_init(options->data_dir);
}

void managed_start(void)
{
	is_started = true;
	settings_apply();
}
