/* reach.c: see reach.h. */
#include "control/peer/reach.h"

#include "base/liveness.h"
#include "base/log.h"
#include "base/prng.h"
#include "control/context/node_impl.h"
#include "control/peer/peer.h"
#include "control/record/document.h"

#define REFEREES     4u
#define FULL_PATROLS 3u /* each so many patrols send large frames */
#define FEW_REPORTS  8u
#define REPORT_NS    (500 * NS_PER_MS) /* between two reports of a node, for each report beyond those */

/* Of the record that a report was decoded from. */
struct source {
	uint64_t revision, seen_ns;
};

/* A node that is being probed, by a fiber of its own. */
struct probe {
	struct list link;
	struct node *node;
	struct uuid id;
	enum reach_link result;
	uint64_t wanted_until_ns, asked_until_ns;
	uint64_t lost_ns;	/* when a connection from it last ended; 0: none has */
	uint64_t refused_lease; /* as in struct reach_entry */
	uint64_t told_ns;	/* when the metastore showed that in this node's report; 0: it has not yet */
	bool is_dead, drops_large_frames;
};

struct node_reach {
	void (*review)(struct node *n); /* NULL: not started */
	struct list probes;
	uint32_t probe_count;
	bool has_news; /* of a probe */
	bool is_storing, is_referee;
	bool denies_death, is_stuck;
	uint64_t read_changes; /* of the reports in the records, when they were last decoded */
	uint64_t stored_ns;
	struct reach_reports reports;
	struct source *sources; /* one for each report */
	enum reach_verdict verdict;
	uint64_t unheard_ns; /* since when it has had a report that the records lack; 0: it has none */
	uint64_t started_ns, verdict_since_ns, in_doubt_until_ns, lacks_reports_until_ns;
};

static uint64_t now_of(const struct node *n)
{
	return rt_now_ns(n->options.rt);
}

static void spawn(struct node *n, const char *name, void (*fn)(void *arg), void *arg)
{
	group_add(&n->keepers, 1);
	fiber_spawn(n->options.rt, name, fn, arg);
}

/* On the queue that a stopping node wakes. */
static void rest(struct node *n, uint64_t for_ns)
{
	uint64_t until_ns = now_of(n) + for_ns;
	while (!node_is_stopping(n) && waitq_wait_until(&n->meta->facts_changed, until_ns))
		continue;
}

static void news_tell(struct node *n)
{
	n->reach->has_news = true;
	waitq_wake_all(&n->meta->facts_changed);
}

/* ---- who takes part ---- */

/* A node without a heartbeat is the manager's affair. */
static bool can_be_probed(const struct node *n, const struct fact_node *f)
{
	return f && node_is_alive(n, &f->id) && !f->is_restarting && f->address_count &&
	       !node_lacks_address(n, f);
}

/* Of those that report, the one with the lowest id above `after`; NULL: there is none. */
static const struct fact_node *reporter_after(const struct node *n, const struct uuid *after)
{
	const struct fact_node *f, *best = NULL;
	list_for_each (f, &n->meta->facts.nodes, link)
		if (memcmp(&f->id, after, sizeof(*after)) > 0 &&
		    (!best || memcmp(&f->id, &best->id, sizeof(f->id)) < 0) && can_be_probed(n, f))
			best = f;
	return best;
}

/* ---- probes ---- */

enum depth { TRY_CONNECTION, TRY_HANDSHAKE, TRY_LARGE_FRAMES };
enum fault { FAULT_OTHER, FAULT_REFUSED, FAULT_LARGE_FRAMES };

enum reach_link node_connect_try(struct node *n, const struct fact_node *f, bool *is_refused)
{
	struct rt *rt = n->options.rt;
	struct rt_conn *conn;
	char address[FACT_TEXT_MAX];
	memcpy(address, f->addresses[0], sizeof(address));
	const uint64_t began_ns = rt_now_exact_ns(rt);
	const int err = rt_connect(rt, address, began_ns + REACH_TIMEOUT_NS, &conn);
	if (is_refused)
		*is_refused = err == OXE_CLOSED;
	if (!err) {
		rt_conn_close(conn);
		return REACH_GOOD;
	}
	const bool has_stood_still = rt_now_exact_ns(rt) > began_ns + REACH_TIMEOUT_NS + REACH_TIMEOUT_NS / 2;
	return has_stood_still ? REACH_UNKNOWN : REACH_DOWN;
}

static enum reach_link link_try(struct node *n, const struct fact_node *f, enum depth depth,
				enum fault *fault)
{
	struct rt *rt = n->options.rt;
	const struct uuid id = f->id;
	const uint64_t began_ns = rt_now_exact_ns(rt);
	bool is_refused;
	const enum reach_link link = node_connect_try(n, f, &is_refused);
	*fault = is_refused ? FAULT_REFUSED : FAULT_OTHER;
	if (link != REACH_GOOD)
		return link;
	const int probe_err = depth ? node_probe(n, &id, REACH_TIMEOUT_NS, depth == TRY_LARGE_FRAMES) : 0;
	if (probe_err == OXE_TOOBIG) {
		if (rt_now_exact_ns(rt) - began_ns >= REACH_TIMEOUT_NS + TCP_RESEND_NS)
			return REACH_LATE; /* the small messages were slow too */
		*fault = FAULT_LARGE_FRAMES;
	}
	if (probe_err)
		return REACH_SILENT;
	return rt_now_exact_ns(rt) - began_ns >= TCP_RESEND_NS ? REACH_LATE : REACH_GOOD;
}

/* The heartbeat's lease, of a node that can be found dead; else 0. */
static uint64_t mortal_lease(const struct node *n, const struct uuid *id)
{
	const struct fact_sign *sign = facts_sign(&n->meta->facts, id);
	return node_fails_over_early(n) && sign && sign->is_there && sign->denies_death ? sign->lease : 0;
}

/* `lease`: of the daemon that has refused a connection; 0: the last one was not refused. */
static void refusal_note(struct probe *p, uint64_t lease)
{
	struct node *n = p->node;
	if (!p->lost_ns && now_of(n) < n->reach->started_ns + NODE_START_NS)
		lease = 0;
	if (lease != p->refused_lease) {
		p->refused_lease = lease;
		p->told_ns = 0;
		p->is_dead = false;
		news_tell(n);
	}
	if (p->is_dead || !p->told_ns || now_of(n) < p->told_ns + REACH_DENIAL_NS)
		return;
	p->is_dead = true;
	news_tell(n);
}

/* A killed daemon's port may stay open for a moment after its connections have ended. */
static uint64_t probe_next_ns(const struct probe *p, uint64_t last_ns)
{
	if (p->lost_ns > last_ns)
		return 0;
	if (p->told_ns && !p->is_dead)
		return u64_min(last_ns + REACH_HURRY_NS, p->told_ns + REACH_DENIAL_NS);
	const bool may_be_dying =
		p->lost_ns && last_ns < p->lost_ns + REACH_PROBE_NS && p->result <= REACH_SILENT;
	const bool is_untold = p->refused_lease && !p->told_ns && node_meta_answers(p->node);
	return last_ns + (may_be_dying || is_untold ? REACH_HURRY_NS : REACH_PROBE_NS);
}

static void probe_main(void *arg)
{
	struct probe *p = arg;
	struct node *n = p->node;
	uint64_t late_until_ns = 0;
	unsigned large_losses = 0; /* in a row */
	while (!node_is_stopping(n) && now_of(n) < u64_max(p->wanted_until_ns, p->asked_until_ns)) {
		const struct fact_node *f = facts_node(&n->meta->facts, &p->id);
		if (!can_be_probed(n, f))
			break;
		const uint64_t lease = mortal_lease(n, &p->id);
		enum fault fault;
		enum reach_link result = link_try(n, f, TRY_LARGE_FRAMES, &fault);
		/* A busy daemon or a lossy link can lose a large message too, but not twice just after prompt small ones. */
		large_losses = fault == FAULT_LARGE_FRAMES ? large_losses + 1 : 0;
		p->drops_large_frames = large_losses > 1;
		if (p->drops_large_frames)
			result = REACH_DOWN;
		/* Such a node may keep its heartbeat and learn nothing from the metastore. So it too must deny its death. */
		refusal_note(p, fault == FAULT_REFUSED || p->drops_large_frames ? lease : 0);
		if (result == REACH_DOWN || result == REACH_SILENT)
			p->asked_until_ns = now_of(n) + REACH_RECONNECT_NS;
		/* Some handshakes get through a lossy network unharmed. */
		if (result == REACH_LATE)
			late_until_ns = now_of(n) + 2 * REACH_PROBE_NS;
		else if (result == REACH_GOOD && now_of(n) < late_until_ns)
			result = REACH_LATE;
		if (result != p->result)
			news_tell(n);
		p->result = result;
		const uint64_t last_ns = now_of(n);
		while (large_losses != 1 && !node_is_stopping(n) && now_of(n) < probe_next_ns(p, last_ns))
			waitq_wait_until(&n->meta->facts_changed, probe_next_ns(p, last_ns));
	}
	list_del(&p->link);
	n->reach->probe_count--;
	free(p);
	news_tell(n);
	group_done(&n->keepers);
}

/* Keeps that node probed until after the next look. NULL: it cannot be. */
static struct probe *probe_want(struct node *n, const struct uuid *id)
{
	struct node_reach *r = n->reach;
	struct probe *p = NULL, *other;
	list_for_each (other, &r->probes, link)
		if (uuid_equal(&other->id, id))
			p = other;
	if (!p) {
		if (!r->review || node_is_stopping(n) || r->probe_count == REACH_ENTRIES_MAX ||
		    uuid_equal(id, &n->id) || !can_be_probed(n, facts_node(&n->meta->facts, id)))
			return NULL;
		p = mem_alloc(sizeof(*p));
		*p = (struct probe){.node = n, .id = *id};
		list_add_tail(&r->probes, &p->link);
		r->probe_count++;
		spawn(n, "reach.probe", probe_main, p);
	}
	p->wanted_until_ns = now_of(n) + 2 * REACH_PROBE_NS;
	return p;
}

void reach_ask(struct node *n, const struct uuid *node_id)
{
	struct probe *p = probe_want(n, node_id);
	if (!p)
		return;
	if (now_of(n) >= p->asked_until_ns)
		news_tell(n);
	p->asked_until_ns = now_of(n) + REACH_RECONNECT_NS;
}

void reach_stuck_set(struct node *n, bool is_stuck)
{
	if (is_stuck != n->reach->is_stuck)
		news_tell(n);
	n->reach->is_stuck = is_stuck;
}

struct loss {
	struct node *node;
	struct uuid id;
};

/* Connections also end when a volume moves. A node that answers must cost no report. */
static void loss_main(void *arg)
{
	const struct loss loss = *(struct loss *)arg;
	struct node *n = loss.node;
	const struct fact_node *f = facts_node(&n->meta->facts, &loss.id);
	enum fault fault;
	free(arg);
	const bool fails = can_be_probed(n, f) && link_try(n, f, TRY_HANDSHAKE, &fault) <= REACH_SILENT;
	struct probe *p = fails ? probe_want(n, &loss.id) : NULL;
	if (p) {
		p->lost_ns = now_of(n);
		news_tell(n);
	}
	group_done(&n->keepers);
}

void reach_primary_lost(void *node, const struct uuid *volume_id)
{
	struct node *n = node;
	const struct fact_volume *v = facts_volume(&n->meta->facts, volume_id);
	if (!v || !n->reach->review || node_is_stopping(n) || uuid_equal(&v->home_id, &n->id) ||
	    !mortal_lease(n, &v->home_id))
		return;
	struct loss *loss = mem_alloc(sizeof(*loss));
	*loss = (struct loss){n, v->home_id};
	spawn(n, "reach.loss", loss_main, loss);
}

static void patrol_main(void *arg)
{
	struct node *n = arg;
	unsigned count = 0;
	for (rest(n, REACH_PATROL_NS); !node_is_stopping(n); rest(n, REACH_PATROL_NS)) {
		const struct fact_node *next =
			reporter_after(n, &n->id) ?: reporter_after(n, &(struct uuid){0});
		const struct fact_load *load = next ? facts_load(&n->meta->facts, &next->id) : NULL;
		const bool is_full = ++count % FULL_PATROLS == 0;
		if (!next || uuid_equal(&next->id, &n->id) || (!is_full && !(load && load->homes)))
			continue;
		const struct uuid id = next->id;
		enum fault fault;
		if (link_try(n, next, is_full ? TRY_LARGE_FRAMES : TRY_CONNECTION, &fault) == REACH_DOWN ||
		    fault == FAULT_LARGE_FRAMES)
			reach_ask(n, &id);
	}
	group_done(&n->keepers);
}

/* ---- reports ---- */

static void own_report(const struct node *n, struct reach_report *out)
{
	const struct probe *p;
	*out = (struct reach_report){
		.author_id = n->id, .denies_death = n->reach->denies_death, .is_stuck = n->reach->is_stuck};
	if (out->denies_death)
		out->denial_round = 1 + now_of(n) / REACH_PATROL_NS;
	assert(n->reach->probe_count <= REACH_ENTRIES_MAX);
	list_for_each (p, &n->reach->probes, link)
		out->entries[out->count++] = (struct reach_entry){.id = p->id,
								  .link = p->result,
								  .is_asked = now_of(n) < p->asked_until_ns,
								  .is_dead = p->is_dead,
								  .drops_large_frames = p->drops_large_frames,
								  .refused_lease = p->refused_lease};
}

/* In a large, busy cluster results change all the time, and reports would crowd out all other changes. The referees' are never held back, nor is a denial. */
static bool may_store(const struct node *n)
{
	const struct node_reach *r = n->reach;
	const uint64_t count = document_count(node_facts(n), DOCUMENT_REACH);
	return r->is_referee || r->denies_death || count <= FEW_REPORTS ||
	       now_of(n) >= r->stored_ns + (count - FEW_REPORTS) * REPORT_NS;
}

/* Until the metastore has this node's report. In a fiber of its own, because a lost call takes seconds. */
static void store_main(void *arg)
{
	struct node *n = arg;
	char key[FACT_KEY_SIZE], name[UUID_TEXT_LEN + 1];
	document_key(key, DOCUMENT_REACH, uuid_format(&n->id, name));
	for (int err = 0; !err && !node_is_stopping(n) && may_store(n);) {
		const struct document *stored = document_find(node_facts(n), DOCUMENT_REACH, name);
		const struct fact_sign *sign = facts_sign(&n->meta->facts, &n->id);
		struct reach_report report;
		own_report(n, &report);
		struct js *value = reach_report_encode(&report);
		const bool is_empty = !report.count && !report.denies_death;
		if (!sign || !sign->is_there || (stored ? js_equal(stored->value, value) : is_empty)) {
			js_free(value);
			break;
		}
		char *text = document_encode(value);
		const struct meta_compare compare = {.key = key,
						     .mod_revision = stored ? stored->revision : 0};
		const struct meta_write put = {
			.key = key, .value = text, .value_len_bytes = strlen(text), .lease = sign->lease};
		const struct meta_write removal = {.key = key, .is_delete = true};
		const struct meta_txn txn = {.compares = &compare,
					     .compare_count = 1,
					     .writes = is_empty ? &removal : &put,
					     .write_count = 1};
		struct node_why why;
		err = node_meta_commit(n, &txn, key, &why);
		n->reach->stored_ns = now_of(n);
		free(text);
	}
	n->reach->is_storing = false;
	group_done(&n->keepers);
}

/* What this node says of a refusal counts only once the metastore shows it: a denial that was stored earlier has then arrived too. */
static void own_refusals_confirm(struct node *n, const struct facts *facts, struct reach_report *own)
{
	const struct document *d = document_find_id(facts, DOCUMENT_REACH, &n->id);
	struct reach_report stored = {0};
	struct reach_entry *e = own->entries;
	struct probe *p;
	if (d)
		reach_report_decode(d->value, &n->id, &stored);
	list_for_each (p, &n->reach->probes, link) {
		const struct reach_entry *told = reach_entry_find(&stored, &p->id);
		const bool is_told = told && p->refused_lease && told->refused_lease == p->refused_lease;
		assert(uuid_equal(&e->id, &p->id));
		p->told_ns = is_told ? u64_or(p->told_ns, now_of(n)) : 0;
		e++->is_dead &= is_told && told->is_dead;
	}
}

/* This node's own comes first, and as it is now. Every node looks at each change, so only what has changed is decoded again. */
static void reports_read(struct node *n)
{
	struct reach_reports *all = &n->reach->reports;
	const struct facts *facts = node_meta_is_usable(n) ? node_facts(n) : NULL;
	const struct reach_reports old = *all;
	struct source *old_sources = n->reach->sources;
	const size_t capacity = 1 + document_count(facts, DOCUMENT_REACH);
	struct source *sources = n->reach->sources = mem_zalloc(capacity * sizeof(*sources));
	all->of = mem_alloc(capacity * sizeof(*all->of));
	all->count = 1;
	n->reach->read_changes = document_changes(node_facts(n), DOCUMENT_REACH);
	own_report(n, &all->of[0]);
	own_refusals_confirm(n, facts, &all->of[0]);
	document_for_each(d, facts, DOCUMENT_REACH)
	{
		struct uuid id;
		if (uuid_parse(d->name, &id) != 0 || uuid_equal(&id, &n->id) || !node_is_alive(n, &id))
			continue;
		size_t i = 1;
		while (i < old.count &&
		       (old_sources[i].revision != d->revision || !uuid_equal(&old.of[i].author_id, &id)))
			i++;
		struct reach_report *report = &all->of[all->count];
		struct source *source = &sources[all->count++];
		*source = i < old.count ? old_sources[i] : (struct source){d->revision, now_of(n)};
		if (i < old.count)
			*report = old.of[i];
		else
			reach_report_decode(d->value, &id, report);
		if (report->denies_death && report->denial_round &&
		    now_of(n) > source->seen_ns + REACH_DENIAL_LASTS_NS) {
			report->denies_death = false;
			news_tell(n);
		}
	}
	free(old.of);
	free(old_sources);
}

/* A node that asks, or is asked about, probes the referees. A referee probes whoever is asked about; and the other referees, so that the former has something to compare with. */
static void probes_choose(struct node *n)
{
	const struct reach_reports *all = &n->reach->reports;
	struct uuid referees[REFEREES], after = {0};
	const struct fact_node *f;
	uint32_t count = 0;
	bool is_referee = false, takes_part = false;
	while (count < REFEREES && (f = reporter_after(n, &after))) {
		after = referees[count++] = f->id;
		is_referee |= uuid_equal(&f->id, &n->id);
	}
	n->reach->is_referee = is_referee;
	n->reach->denies_death = false;
	for (const struct reach_report *r = all->of; r < all->of + all->count; r++) {
		for (const struct reach_entry *e = r->entries; e < r->entries + r->count; e++) {
			n->reach->denies_death |= uuid_equal(&e->id, &n->id) && e->refused_lease &&
						  e->refused_lease == mortal_lease(n, &n->id);
			if (!e->is_asked || !(is_referee || r == all->of || uuid_equal(&e->id, &n->id)))
				continue;
			takes_part = true;
			(void)probe_want(n, &e->id);
		}
	}
	for (uint32_t i = 0; takes_part && i < count; i++)
		(void)probe_want(n, &referees[i]);
}

static void self_judge(struct node *n)
{
	struct node_reach *r = n->reach;
	enum reach_verdict verdict = reach_verdict(&r->reports, &n->id);
	if (verdict || r->verdict)
		r->in_doubt_until_ns = now_of(n) + REACH_RECONNECT_NS;
	/* Until its own report has come back, nobody has heard its questions, although the metastore may answer. */
	if (!r->probe_count || document_find_id(node_facts(n), DOCUMENT_REACH, &n->id))
		r->unheard_ns = 0;
	else if (!r->unheard_ns)
		r->unheard_ns = now_of(n);
	if (node_facts(n) &&
	    (!node_meta_answers(n) || (r->unheard_ns && now_of(n) > r->unheard_ns + REACH_PROBE_NS)))
		r->lacks_reports_until_ns = now_of(n) + REACH_RECONNECT_NS;
	/* Until the others have probed again, their reports are about the time when this daemon was down. */
	if (verdict == r->verdict || now_of(n) < r->started_ns + REACH_PROBE_NS + REACH_TIMEOUT_NS)
		return;
	/* A referee that restarts takes its word back, which is no evidence. So the verdict stands while nobody connects, and somebody tries. */
	if (r->verdict == REACH_CUT_OFF && reach_best(&r->reports, &n->id, &n->id) == REACH_DOWN)
		return;
	if (verdict == REACH_CUT_OFF)
		LOG_WARN("node.cut_off",
			 "this node is cut off from the storage network; check its link, firewall and MTU",
			 F_UUID("node", &n->id), F_STR("node_name", n->name));
	r->verdict = verdict;
	r->verdict_since_ns = now_of(n);
}

static void reach_main(void *arg)
{
	struct node *n = arg;
	struct node_reach *r = n->reach;
	while (!node_is_stopping(n)) {
		const uint64_t changes = document_changes(node_facts(n), DOCUMENT_REACH);
		const bool is_active = r->probe_count || document_count(node_facts(n), DOCUMENT_REACH);
		r->has_news = false;
		reports_read(n);
		self_judge(n);
		if (is_active)
			probes_choose(n);
		if (is_active && !r->is_storing && node_meta_is_usable(n)) {
			r->is_storing = true;
			spawn(n, "reach.store", store_main, n);
		}
		r->review(n);
		const uint64_t until_ns = now_of(n) + (is_active ? REACH_PROBE_NS / 2 : REACH_PATROL_NS);
		while (!node_is_stopping(n) && !r->has_news &&
		       changes == document_changes(node_facts(n), DOCUMENT_REACH) &&
		       waitq_wait_until(&n->meta->facts_changed, until_ns))
			continue;
	}
	group_done(&n->keepers);
}

const struct reach_reports *reach_reports(const struct node *n)
{
	return &n->reach->reports;
}

bool reach_is_dead(struct node *n, const struct uuid *node_id)
{
	const struct fact_node *f = facts_node(&n->meta->facts, node_id);
	const uint64_t lease = mortal_lease(n, node_id);
	if (!lease || !f || f->is_restarting || uuid_equal(node_id, &n->id))
		return false;
	if (n->reach->read_changes != document_changes(node_facts(n), DOCUMENT_REACH))
		reports_read(n); /* the caller has woken before reach_main */
	return reach_reports_dead(&n->reach->reports, node_id, lease);
}

uint64_t reach_dead_hash(struct node *n)
{
	const struct fact_node *f;
	uint64_t hash = 0;
	if (!document_count(node_facts(n), DOCUMENT_REACH))
		return 0;
	list_for_each (f, &n->meta->facts.nodes, link)
		hash += reach_is_dead(n, &f->id) ? uuid_hash(&f->id) : 0;
	return hash;
}

bool reach_is_cut_off(const struct node *n, const struct uuid *node_id)
{
	const bool runs = document_find_id(node_facts(n), DOCUMENT_REACH, node_id) ||
			  reach_drops_large_frames(&n->reach->reports, node_id);
	return runs && reach_verdict(&n->reach->reports, node_id) == REACH_CUT_OFF;
}

struct reach_self reach_self(const struct node *n)
{
	const struct node_reach *r = n->reach;
	const struct probe *p;
	bool reaches_any = false, any_has_answered = false;
	uint32_t failing_count = 0;
	list_for_each (p, &r->probes, link) {
		reaches_any |= p->result == REACH_GOOD;
		any_has_answered |= p->result >= REACH_LATE;
		failing_count += p->result == REACH_DOWN || p->result == REACH_SILENT;
	}
	return (struct reach_self){.verdict = r->verdict,
				   .verdict_ns = now_of(n) - r->verdict_since_ns,
				   .was_blamed = now_of(n) < r->in_doubt_until_ns,
				   .is_in_doubt = now_of(n) < r->in_doubt_until_ns ||
						  (r->probe_count && !reaches_any),
				   .reaches_nobody = r->probe_count > 1 && !any_has_answered,
				   .failing_count = failing_count,
				   .lacks_reports = now_of(n) < r->lacks_reports_until_ns};
}

void reach_start(struct node *n, void (*review)(struct node *n))
{
	assert(!n->reach->review);
	n->reach->review = review;
	n->reach->started_ns = now_of(n);
	spawn(n, "reach", reach_main, n);
	spawn(n, "reach.patrol", patrol_main, n);
}

void reach_init(struct node *n)
{
	n->reach = mem_zalloc(sizeof(*n->reach));
	list_init(&n->reach->probes);
}

void reach_free(struct node *n)
{
	assert(list_empty(&n->reach->probes));
	free(n->reach->reports.of);
	free(n->reach->sources);
	free(n->reach);
}
