/*
 * meta_etcd.c: which member is asked, how long, and what an ending means; and watches that move from one to the next.
 *
 *                                  a read                      a change
 *     it did not reach the member  the next one                the next one
 *     no answer                    the next one                OXE_INDOUBT
 *     etcd refused it              the refusal                 the refusal
 *     etcd does not know           the next one                OXE_INDOUBT
 *     no member is left            once more, or OXE_NOTREADY  OXE_NOTREADY
 *
 * A watch is a stream from one member. It is read as it comes, whether or not a fiber waits for it; when it breaks, or its member falls silent, or
 * nobody takes what it has brought, it ends, and whoever asks the watch next starts another one from where it was.
 */
#include "control/meta/etcd/meta_etcd.h"

#include "base/base64.h"
#include "base/crc32c.h"
#include "base/log.h"
#include "control/meta/etcd/meta_etcd_codec.h"
#include "control/meta/meta_form.h"

#include <stdio.h>

#define CALL_NS	      (4500 * NS_PER_MS) /* all of a call, so that it ends within META_CALL_LIMIT_NS */
#define CHANGE_NS     (2500 * NS_PER_MS) /* for an answer to a change; an election takes a second or two */
#define READ_MIN_NS   NS_PER_S
#define ASK_MIN_NS    (250 * NS_PER_MS) /* less would make a sound member look silent */
#define LOOK_LIMIT_NS (2 * NS_PER_S)
#define PAUSE_NS      (100 * NS_PER_MS)
#define CALLS_MAX                                                                                            \
	16 /* at once. Each has a connection, and hundreds of handshakes would starve the heartbeat's */
#define PAGE_FIRST	 32 /* entries, however large; gateways pass on 4 MiB at once */
#define PAGE_SMALL_BYTES (64 * KiB)
#define WATCH_FULL_BYTES (4 * MiB)
#define LEASE_SHORT_S	 15 /* etcd's own shortest time is less: one and a half elections */
#define RECENT_COUNT	 8  /* changes that a watch looks for again when it reconnects */
#define COMPACT_STEPS	 10 /* history is cut when a tenth of it is new */

struct member {
	char *endpoint, *certificate;
	bool is_away, is_leader, is_local;
	enum meta_fault_kind fault; /* why it is away, if more is known than that */
	char words[ETCD_HTTP_WORDS_SIZE];
};

struct client {
	struct meta meta;
	struct etcd_http *http;
	struct etcd_http *lease_http; /* a renewal finds its connection free, and its thread idle */
	char *space;
	uint64_t keep_revisions;
	struct member members[META_ETCD_MEMBERS_MAX];
	unsigned member_count, at;  /* the one that answered last */
	uint64_t member_lists;	    /* how often they were replaced, which voids every index */
	enum meta_fault_kind alarm; /* that etcd has raised */
	bool is_denied;
	unsigned calls;
	struct waitq turns;
	struct list watches;
	struct rt_group lookers;
	struct waitq leave;
	bool is_leaving;
};

static struct client *client_of(struct meta *m)
{
	return container_of(m, struct client, meta);
}

static uint64_t now_ns(const struct client *c)
{
	return rt_now_exact_ns(c->meta.rt);
}

/* ---- members ------------------------------------------------------------------------------------------------------------------ */

static void watches_leave(struct client *c, unsigned member);

static void member_away(struct client *c, unsigned index, const char *words)
{
	struct member *member = &c->members[index];
	if (!member->is_away)
		LOG_WARN("metastore.member_unreachable", "an etcd member is unreachable",
			 F_STR("endpoint", member->endpoint), F_STR("why", words));
	member->is_away = true;
	member->is_leader = false;
	member->fault = META_FAULT_NONE;
	snprintf(member->words, sizeof(member->words), "%s", words);
	watches_leave(c, index);
}

static void member_here(struct client *c, unsigned index)
{
	struct member *member = &c->members[index];
	if (member->is_away)
		LOG_INFO("metastore.member_back", "the etcd member is reachable again",
			 F_STR("endpoint", member->endpoint));
	member->is_away = false;
	member->words[0] = '\0';
}

/* The one that answered last, else one that is not known to be away, else any that was not tried. Negative: none is left. */
static int member_pick(const struct client *c, unsigned tried)
{
	int any = -1;
	for (unsigned i = 0; i < c->member_count; i++) {
		unsigned index = (c->at + i) % c->member_count;
		if (tried >> index & 1)
			continue;
		if (!c->members[index].is_away)
			return (int)index;
		any = any < 0 ? (int)index : any;
	}
	return any;
}

/* ---- asking ---------------------------------------------------------------------------------------------------------------------- */

struct request {
	const char *path;
	char *body; /* freed by ask() */
	bool is_change;
	bool is_urgent; /* it waits for no turn */
	bool is_of_lease;
	bool proves_nothing; /* a member that can store nothing answers it too */
	const char *silence; /* what it means if no answer comes in time; NULL: nothing more than that */
	/* On the client's thread, of an answer that is no refusal. */
	int (*read)(struct request *r, const char *text, size_t len_bytes);
	const char *space;
	struct meta_list *list;
	uint64_t revision;
	uint32_t ttl_s;
	uint32_t crc;
	bool is_leader;
	enum meta_fault_kind fault;

	int err; /* OXE_INDOUBT: etcd does not know either */
	char words[ETCD_WORDS_SIZE];
};

static void request_read(void *ctx, long status, const char *text, size_t len_bytes)
{
	struct request *r = ctx;
	r->words[0] = '\0';
	r->err = status == 200 ? r->read(r, text, len_bytes)
			       : etcd_refusal_read(status, text, len_bytes, r->words, &r->fault);
}

static int request_meaning(const struct request *r, enum etcd_outcome outcome)
{
	if (outcome == ETCD_UNSENT)
		return OXE_NOTREADY;
	if (outcome == ETCD_LOST || r->err == OXE_INDOUBT)
		return r->is_change ? OXE_INDOUBT : OXE_NOTREADY;
	return r->err;
}

static int member_ask(struct client *c, struct request *r, unsigned index, uint64_t limit_ns)
{
	char url[META_ETCD_WHY_BYTES];
	struct etcd_call call = {.url = url,
				 .body = r->body,
				 .limit_ms = (uint32_t)(limit_ns / NS_PER_MS),
				 .may_be_resent = !r->is_change,
				 .read = request_read,
				 .ctx = r};
	snprintf(url, sizeof(url), "%s/v3/%s", c->members[index].endpoint, r->path);
	r->fault = META_FAULT_NONE;
	const uint64_t member_lists = c->member_lists;
	etcd_http_call(r->is_of_lease ? c->lease_http : c->http, &call);
	int err = request_meaning(r, call.outcome);
	if (member_lists != c->member_lists) {
		free(call.server_certificate);
		return err;
	}
	if (call.outcome != ETCD_ANSWERED)
		member_away(c, index, r->silence && call.is_timed_out ? r->silence : call.words);
	else if (err == OXE_NOTREADY || err == OXE_INDOUBT)
		member_away(c, index, r->words);
	else if (!r->proves_nothing)
		member_here(c, index);

	if (call.outcome == ETCD_ANSWERED)
		c->members[index].is_local = call.is_local;
	if (call.server_certificate) {
		free(c->members[index].certificate);
		c->members[index].certificate = call.server_certificate;
	}
	if (call.is_tls_failure)
		c->members[index].fault = META_FAULT_TLS;
	if (r->fault == META_FAULT_NO_GATEWAY) {
		c->members[index].fault = r->fault;
		r->words[0] = '\0'; /* asking again will not help */
	}
	if (r->fault == META_FAULT_QUOTA || r->fault == META_FAULT_CORRUPT)
		c->alarm = r->fault;
	/* Only keys are always subject to authentication. */
	if (r->fault == META_FAULT_DENIED || (!err && strncmp(r->path, "kv/", 3) == 0))
		c->is_denied = err != 0;
	return err;
}

static uint64_t limit_of(const struct client *c, const struct request *r, unsigned tried, uint64_t left_ns)
{
	unsigned untried = c->member_count - (unsigned)__builtin_popcount(tried);
	return r->is_change ? u64_min(left_ns, CHANGE_NS)
			    : u64_min(left_ns, u64_max(left_ns / untried, READ_MIN_NS));
}

/* One member after the other, and again from the start while there is time and any of them says something. */
static int ask(struct client *c, struct request *r)
{
	uint64_t end_ns = now_ns(c) + CALL_NS, at_ns = now_ns(c);
	unsigned tried = 0;
	int err = OXE_NOTREADY;
	while (!r->is_urgent && c->calls >= CALLS_MAX && at_ns < end_ns) {
		waitq_wait_until(&c->turns, end_ns);
		at_ns = now_ns(c);
	}
	c->calls += !r->is_urgent;
	/* A call that has little time left would make a sound member look silent. */
	if (end_ns - u64_min(at_ns, end_ns) < READ_MIN_NS)
		end_ns = at_ns;
	while (err == OXE_NOTREADY && at_ns + ASK_MIN_NS < end_ns) {
		int index = member_pick(c, tried);
		if (index < 0 && !*r->words) /* nobody is there */
			break;
		if (index < 0) {
			fiber_sleep(u64_min(PAUSE_NS, end_ns - at_ns));
			tried = 0;
		} else {
			const uint64_t member_lists = c->member_lists;
			err = member_ask(c, r, (unsigned)index, limit_of(c, r, tried, end_ns - at_ns));
			tried = member_lists == c->member_lists ? tried | 1u << index : 0;
			if (tried && !c->members[index].is_away)
				c->at = (unsigned)index;
		}
		at_ns = now_ns(c);
	}
	if (!r->is_urgent) {
		c->calls--;
		waitq_wake_one(&c->turns);
	}
	free(r->body);
	return err;
}

/* ---- reading --------------------------------------------------------------------------------------------------------------------- */

static int list_read(struct request *r, const char *text, size_t len_bytes)
{
	return etcd_range_read(r->space, text, len_bytes, r->list);
}

static int range_ask(struct client *c, const struct meta_query *query, const char *after, uint64_t revision,
		     uint32_t limit, struct meta_list *out)
{
	struct request r = {.path = "kv/range", .read = list_read, .space = c->space, .list = out};
	r.body = etcd_range_text(c->space, query, after, revision, limit);
	return ask(c, &r);
}

/* Moves what `from` has behind what `to` has. Returns how many bytes that is. */
static size_t list_move(struct meta_list *to, struct meta_list *from)
{
	size_t size_bytes = 0;
	for (size_t i = 0; i < from->count; i++) {
		size_bytes += meta_entry_size_bytes(&from->entries[i]);
		meta_list_add(to, &from->entries[i]);
	}
	meta_list_free(from);
	return size_bytes;
}

/* How large the values are is not known before: a few entries first, and the rest of the page when they were small. */
static int etcd_read(struct meta *m, const struct meta_query *query, struct meta_list *out)
{
	struct client *c = client_of(m);
	size_t size_bytes = 0;
	int err;
	do {
		struct meta_list part = {0};
		const char *after = out->count ? out->entries[out->count - 1].key : query->after;
		uint32_t left = query->limit - (uint32_t)out->count;
		bool is_small = out->count && size_bytes < PAGE_SMALL_BYTES;
		uint64_t revision = out->count ? out->revision : query->revision;
		err = range_ask(c, query, after, revision,
				is_small ? left : (uint32_t)u64_min(left, PAGE_FIRST), &part);
		if (err == OXE_TOOBIG && is_small) {
			size_bytes = PAGE_SMALL_BYTES;
			continue;
		}
		if (err)
			break;
		out->revision = revision ? revision : part.revision;
		out->more = part.more;
		size_bytes += list_move(out, &part);
	} while (err || (out->more && out->count < query->limit && size_bytes < META_PAGE_FULL_BYTES));
	if (err)
		meta_list_free(out);
	return err;
}

/* ---- writing ------------------------------------------------------------------------------------------------------------------------ */

static int done_read(struct request *r, const char *text, size_t len_bytes)
{
	(void)r;
	return etcd_done_read(text, len_bytes);
}

/* If it fails, the next one does it. */
static void history_cut(struct client *c, uint64_t revision)
{
	uint64_t step = u64_max(c->keep_revisions / COMPACT_STEPS, 1);
	if (revision % step || revision <= c->keep_revisions)
		return;
	struct request r = {.path = "kv/compaction", .read = done_read};
	r.body = etcd_compact_text(revision - c->keep_revisions);
	(void)!ask(c, &r);
}

static int txn_read(struct request *r, const char *text, size_t len_bytes)
{
	return etcd_txn_read(text, len_bytes, &r->revision);
}

/* OXE_DIFFERS: a key that the transaction both compares and changes is not as it is compared. 0: it is, so the transaction has not been applied. */
static int txn_precheck(struct client *c, const struct meta_txn *txn)
{
	for (const struct meta_compare *k = txn->compares;
	     txn->compare_count && k < txn->compares + txn->compare_count; k++) {
		for (size_t i = 0; i < txn->write_count; i++) {
			if (strcmp(txn->writes[i].key, k->key) != 0 ||
			    (txn->writes[i].is_delete && !k->mod_revision))
				continue;
			struct meta_list found = {0};
			int err = range_ask(c, &(struct meta_query){.prefix = k->key, .is_exact = true}, NULL,
					    0, 1, &found);
			if (!err && (found.count ? found.entries[0].mod_revision : 0) != k->mod_revision)
				err = OXE_DIFFERS;
			meta_list_free(&found);
			return err;
		}
	}
	return 0;
}

/* etcd applies the transaction that takes it over its quota, and then answers "database space exceeded" as it does to those it refuses. So that
 * answer is a refusal only if the key has not changed. Under the alarm etcd compares nothing; a caller that repeats a transaction in doubt learns
 * its outcome from the look beforehand. */
static int etcd_commit(struct meta *m, const struct meta_txn *txn, uint64_t *revision)
{
	struct client *c = client_of(m);
	int err = c->alarm == META_FAULT_QUOTA ? txn_precheck(c, txn) : 0;
	if (err)
		return err;
	struct request r = {.path = "kv/txn", .is_change = txn->write_count > 0, .read = txn_read};
	/* A node whose lease has ended looks dead until it has stored its keys again. Few fibers write such keys. */
	for (size_t i = 0; i < txn->write_count; i++)
		r.is_urgent |= txn->writes[i].lease != 0;
	r.body = etcd_txn_text(c->space, txn);
	err = ask(c, &r);
	if (err == OXE_NOSPC && txn_precheck(c, txn) != 0)
		err = OXE_INDOUBT;
	if (err)
		return err;
	*revision = r.revision;
	if (r.is_change)
		history_cut(c, r.revision);
	return 0;
}

/* ---- leases --------------------------------------------------------------------------------------------------------------------------- */

static int lease_read(struct request *r, const char *text, size_t len_bytes)
{
	return etcd_lease_read(text, len_bytes, &r->ttl_s);
}

/* Of what a lease hears, only a grant and an end change who may act. */
static int lease_ask(struct client *c, const char *path, uint64_t lease, uint32_t ttl_s, bool is_change,
		     uint32_t *answer_s)
{
	struct request r = {.path = path,
			    .is_change = is_change,
			    .is_urgent = true,
			    .is_of_lease = true,
			    .read = lease_read};
	r.body = etcd_lease_text(lease, ttl_s);
	int err = ask(c, &r);
	*answer_s = r.ttl_s;
	return err;
}

static int etcd_lease_keep(struct meta *m, uint64_t lease, uint32_t *ttl_s)
{
	int err = lease_ask(client_of(m), "lease/keepalive", lease, 0, false, ttl_s);
	return !err && *ttl_s == 0 ? OXE_NOENT : err;
}

/* There is one with this id. One that etcd made longer than was asked is the same. OXE_NOENT: it has just ended. */
static int lease_again(struct meta *m, uint64_t lease, uint32_t ttl_s)
{
	uint32_t granted_s, ignored_s;
	int err = lease_ask(client_of(m), "lease/timetolive", lease, 0, false, &granted_s);
	bool is_same = granted_s == ttl_s || (granted_s > ttl_s && granted_s <= LEASE_SHORT_S);
	if (!err && granted_s && !is_same)
		return OXE_EXISTS;
	return err ? err : etcd_lease_keep(m, lease, &ignored_s);
}

static int etcd_lease_grant(struct meta *m, uint64_t lease, uint32_t ttl_s)
{
	struct client *c = client_of(m);
	uint32_t ignored_s;
	int err = lease_ask(c, "lease/grant", lease, ttl_s, true, &ignored_s);
	if (err != OXE_EXISTS)
		return err;
	err = lease_again(m, lease, ttl_s);
	return err == OXE_NOENT ? lease_ask(c, "lease/grant", lease, ttl_s, true, &ignored_s) : err;
}

static int etcd_lease_revoke(struct meta *m, uint64_t lease)
{
	uint32_t ignored_s;
	int err = lease_ask(client_of(m), "lease/revoke", lease, 0, true, &ignored_s);
	return err == OXE_NOENT ? 0 : err;
}

/* ---- watches ---------------------------------------------------------------------------------------------------------------------------- */

/* A change that a watch has delivered. */
struct recent {
	char *key; /* NULL: none yet */
	uint64_t revision;
	uint32_t crc; /* of the value */
	bool is_deletion;
};

struct watch {
	struct meta_watch watch;
	struct client *c;
	struct list link;
	char *prefix, *body, *url;
	struct meta_list
		changes; /* not yet asked for, and after the first `whole` perhaps not all of their revision */
	size_t whole, size_bytes;
	uint64_t next_revision; /* after the last whole one */
	int err;		/* for good */
	bool is_cancelled;
	struct waitq changed;

	/* By which a restored etcd is told from the one that was watched: the latest changes, and the state before the first. */
	struct recent recent[RECENT_COUNT];
	uint64_t delivered_count;
	uint32_t start_crc;
	bool has_start;

	/* The stream: */
	struct etcd_call call;
	unsigned member;
	bool is_running, is_ending;
};

static struct watch *watch_of(struct meta_watch *w)
{
	return container_of(w, struct watch, watch);
}

static void stream_stop(struct watch *w)
{
	if (w->is_running && !w->is_ending)
		etcd_http_stop(w->c->http, &w->call);
	w->is_ending = true;
}

static void watches_leave(struct client *c, unsigned member)
{
	struct watch *w;
	list_for_each (w, &c->watches, link) {
		if (w->member == member)
			stream_stop(w);
	}
}

/* From the thread to the watch. */
struct parcel {
	struct watch *w;
	struct etcd_news news;
	int err;
};

static void changes_take(struct watch *w, struct meta_list *changes, bool is_part)
{
	for (size_t i = 0; i < changes->count; i++) {
		const struct meta_entry *e = &changes->entries[i];
		if (e->mod_revision < w->next_revision) /* it was asked for one too many */
			continue;
		meta_list_add(&w->changes, e);
		w->size_bytes += meta_entry_size_bytes(e);
	}
	size_t whole = w->changes.count;
	while (is_part && whole && w->changes.entries[whole - 1].mod_revision == changes->revision)
		whole--;
	if (whole > w->whole)
		w->next_revision = w->changes.entries[whole - 1].mod_revision + 1;
	w->whole = whole;
}

static void parcel_open(void *arg)
{
	struct parcel *p = arg;
	struct watch *w = p->w;
	if (!w->is_ending && !p->err)
		changes_take(w, &p->news.changes, p->news.is_part);
	if (p->news.is_compacted)
		w->err = OXE_COMPACTED;
	if (p->err || p->news.is_over || w->size_bytes > WATCH_FULL_BYTES)
		stream_stop(w);
	meta_list_free(&p->news.changes);
	free(p);
	waitq_wake_all(&w->changed);
}

static void line_read(void *ctx, const char *text, size_t len_bytes)
{
	struct watch *w = ctx;
	struct parcel *p = mem_zalloc(sizeof(*p));
	p->w = w;
	p->err = etcd_news_read(w->c->space, text, len_bytes, &p->news);
	rt_post(w->c->meta.rt, parcel_open, p);
}

/* What it brought of a revision in part, the next one brings again. */
static void stream_over(void *ctx)
{
	struct watch *w = ctx;
	while (w->changes.count > w->whole) {
		struct meta_entry *last = &w->changes.entries[--w->changes.count];
		free(last->key);
		free(last->value);
	}
	if (w->call.is_timed_out && !w->is_ending) {
		w->is_ending = true;
		member_away(w->c, w->member, "a watch timed out");
	}
	w->is_running = false;
	waitq_wake_all(&w->changed);
}

/* What the store has come to, as all members together know it. */
static int revision_ask(struct client *c, uint64_t *revision)
{
	struct meta_list list = {0};
	const struct meta_query query = {.prefix = "", .limit = 1};
	int err = range_ask(c, &query, NULL, 0, 1, &list);
	*revision = list.revision;
	meta_list_free(&list);
	return err;
}

/* From one revision before: etcd may have forgotten a deletion in the very revision that it was compacted to, and then says so. */
static void stream_start(struct watch *w)
{
	struct client *c = w->c;
	free(w->body);
	free(w->url);
	w->body = etcd_watch_text(c->space, w->prefix, u64_max(w->next_revision - 1, 1));
	w->member = c->at;
	w->url = mem_printf("%s/v3/watch", c->members[w->member].endpoint);
	w->call = (struct etcd_call){.url = w->url,
				     .body = w->body,
				     .first_line_ms = LOOK_LIMIT_NS / NS_PER_MS,
				     .line = line_read,
				     .over = stream_over,
				     .ctx = w};
	w->is_running = true;
	w->is_ending = false;
	etcd_http_start(c->http, &w->call);
}

static int newest_read(struct request *r, const char *text, size_t len_bytes)
{
	return etcd_newest_read(r->space, text, len_bytes, &r->crc);
}

/* For a watch that has delivered nothing yet. The first call takes the checksum that later ones compare. */
static int start_check(struct watch *w)
{
	struct request r = {.path = "kv/range", .read = newest_read, .space = w->c->space};
	if (w->next_revision == 1)
		return 0;
	r.body = etcd_newest_text(w->c->space, w->prefix, w->next_revision - 1);
	int err = ask(w->c, &r);
	if (err)
		return err;
	if (w->has_start)
		return r.crc == w->start_crc ? 0 : OXE_RANGE;
	w->start_crc = r.crc;
	w->has_start = true;
	return 0;
}

static int recent_check(struct client *c, const struct recent *change)
{
	const struct meta_query query = {.prefix = change->key, .is_exact = true};
	struct meta_list after = {0}, before = {0};
	int err = range_ask(c, &query, NULL, change->revision, 1, &after);
	bool is_same = change->is_deletion
			       ? !after.count
			       : after.count && after.entries[0].mod_revision == change->revision &&
					 crc32c(0, after.entries[0].value,
						after.entries[0].value_len_bytes) == change->crc;
	if (!err && is_same && change->is_deletion) {
		err = range_ask(c, &query, NULL, change->revision - 1, 1, &before);
		is_same = before.count > 0;
	}
	meta_list_free(&after);
	meta_list_free(&before);
	return err ? err : is_same ? 0 : OXE_RANGE;
}

/* A restored etcd counts on from the backup's revision, and may have passed this watch's by now. Its cluster id can be the same, too. What differs
 * is what happened at those revisions. OXE_RANGE: it has another history. Compacted revisions cannot be checked; if the watch needs them, the stream
 * says so. */
static int history_check(struct watch *w)
{
	int err = w->delivered_count ? 0 : start_check(w);
	for (size_t i = 0; i < RECENT_COUNT && w->recent[i].key && (!err || err == OXE_COMPACTED); i++)
		err = w->is_cancelled ? OXE_CANCELLED : recent_check(w->c, &w->recent[i]);
	return err == OXE_COMPACTED ? 0 : err;
}

static int watch_connect(struct watch *w)
{
	uint64_t revision;
	int err = revision_ask(w->c, &revision);
	if (err)
		return err;
	if (w->next_revision > revision + 1)
		return OXE_RANGE;
	err = history_check(w);
	if (err)
		return err;
	stream_start(w);
	return 0;
}

/* One step towards the next changes. */
static void watch_step(struct watch *w, uint64_t deadline_ns)
{
	struct client *c = w->c;
	if (w->is_running) {
		waitq_wait_until(&w->changed, deadline_ns);
	} else {
		int err = watch_connect(w);
		if (err == OXE_NOTREADY)
			waitq_wait_until(&w->changed, u64_min(deadline_ns, now_ns(c) + PAUSE_NS));
		else
			w->err = err;
	}
}

static void changes_give(struct watch *w, struct meta_list *out)
{
	struct meta_list rest = {0};
	for (size_t i = w->whole; i < w->changes.count; i++)
		meta_list_add(&rest, &w->changes.entries[i]);
	for (size_t i = 0; i < w->whole; i++)
		meta_list_add(out, &w->changes.entries[i]);
	for (size_t i = out->count - u64_min(out->count, RECENT_COUNT); i < out->count; i++) {
		const struct meta_entry *e = &out->entries[i];
		struct recent *slot = &w->recent[w->delivered_count++ % RECENT_COUNT];
		free(slot->key);
		*slot = (struct recent){mem_strdup(e->key), e->mod_revision,
					e->deleted ? 0 : crc32c(0, e->value, e->value_len_bytes), e->deleted};
	}
	out->revision = out->entries[out->count - 1].mod_revision;
	meta_list_free(&w->changes);
	w->changes = rest;
	w->whole = w->size_bytes = 0;
}

static int etcd_watch_next(struct meta_watch *base, uint64_t deadline_ns, struct meta_list *out)
{
	struct watch *w = watch_of(base);
	bool in_time = true;
	while (!w->is_cancelled && !w->err && !w->whole && in_time) {
		watch_step(w, deadline_ns);
		in_time = now_ns(w->c) < deadline_ns;
	}
	if (w->is_cancelled)
		return OXE_CANCELLED;
	if (!w->whole)
		return w->err ? w->err : OXE_TIMEOUT;
	changes_give(w, out);
	return 0;
}

static int etcd_watch_open(struct meta *m, const char *prefix, uint64_t from_revision,
			   struct meta_watch **out)
{
	struct watch *w = mem_zalloc(sizeof(*w));
	w->watch.meta = m;
	w->c = client_of(m);
	w->prefix = mem_strdup(prefix);
	w->next_revision = from_revision;
	waitq_init(&w->changed);
	list_add_tail(&w->c->watches, &w->link);
	*out = &w->watch;
	return 0;
}

static void etcd_watch_cancel(struct meta_watch *base)
{
	struct watch *w = watch_of(base);
	w->is_cancelled = true;
	waitq_wake_all(&w->changed);
}

static void etcd_watch_close(struct meta_watch *base)
{
	struct watch *w = watch_of(base);
	stream_stop(w);
	while (w->is_running)
		waitq_wait(&w->changed);
	list_del(&w->link);
	meta_list_free(&w->changes);
	for (size_t i = 0; i < RECENT_COUNT; i++)
		free(w->recent[i].key);
	free(w->prefix);
	free(w->body);
	free(w->url);
	free(w);
}

/* ---- looking after the members --------------------------------------------------------------------------------------------------------------- */

static int status_read(struct request *r, const char *text, size_t len_bytes)
{
	int err = etcd_status_read(text, len_bytes, &r->is_leader, &r->fault);
	if (err == OXE_NOTREADY)
		snprintf(r->words, sizeof(r->words),
			 "it has no leader: it is partitioned, or etcd has lost quorum");
	return err;
}

char *meta_etcd_probe_text(const char *space)
{
	char *key = mem_printf("%sprobe", space), *text = mem_alloc(BASE64_TEXT_SIZE(strlen(key)));
	char *body = mem_printf("{\"key\":\"%s\"}", base64_encode(key, strlen(key), text));
	free(text);
	free(key);
	return body;
}

/* A member whose disk hangs still tells its status. From its first write on it serves no read, and `commits` brings that write about.
 * Heartbeats need no login, so the read is also how an idle client notices that authentication was switched on or off. */
static void member_look(struct client *c, unsigned index, bool commits)
{
	char body[] = "{}";
	struct request r = {
		.path = "maintenance/status", .body = body, .read = status_read, .proves_nothing = true};
	const uint64_t member_lists = c->member_lists;
	int err = member_ask(c, &r, index, LOOK_LIMIT_NS);
	if (!err)
		c->alarm = r.fault;
	if (member_lists != c->member_lists)
		return;
	c->members[index].is_leader = !err && r.is_leader;
	if (err == OXE_NOTREADY || c->is_leaving)
		return;
	struct request work = {
		.path = commits ? "kv/deleterange" : "kv/range",
		.body = meta_etcd_probe_text(c->space),
		.read = done_read,
		.silence = "it responds, but cannot commit: its disk may hang, or it has lost its leader"};
	(void)member_ask(c, &work, index, LOOK_LIMIT_NS);
	free(work.body);
}

void meta_etcd_members_confirm(struct meta *m)
{
	struct client *c = client_of(m);
	group_add(&c->lookers, 1);
	for (unsigned i = 0; i < c->member_count && !c->is_leaving; i++)
		if (!c->members[i].is_away)
			member_look(c, i, true);
	group_done(&c->lookers);
}

/* A member that holds a watch may be frozen or cut off, and the watch would never know. */
static void look_main(void *arg)
{
	struct client *c = arg;
	while (!c->is_leaving) {
		for (unsigned i = 0; i < c->member_count && !c->is_leaving; i++)
			member_look(c, i, false);
		if (!c->is_leaving)
			waitq_wait_until(&c->leave, now_ns(c) + META_ETCD_LOOK_NS);
	}
	group_done(&c->lookers);
}

static struct meta_fault etcd_fault(const struct meta *m)
{
	const struct client *c = client_of((struct meta *)(uintptr_t)m);
	const struct member *telling = &c->members[0];
	bool any_responds = false;
	for (const struct member *member = c->members; member < c->members + c->member_count; member++) {
		any_responds |= !member->is_away;
		telling = member->fault > telling->fault ? member : telling;
	}
	/* Under the CORRUPT alarm members refuse reads too, which counts as being away. */
	if (any_responds || c->alarm == META_FAULT_CORRUPT)
		return meta_fault_of(c->is_denied ? META_FAULT_DENIED : c->alarm, "");
	char detail[META_ETCD_WHY_BYTES + ETCD_HTTP_WORDS_SIZE];
	snprintf(detail, sizeof(detail), "%s: %s", telling->endpoint, telling->words);
	return meta_fault_of(telling->fault ? telling->fault : META_FAULT_UNREACHABLE, detail);
}

size_t meta_etcd_members(const struct meta *m, struct meta_etcd_member out[META_ETCD_MEMBERS_MAX])
{
	const struct client *c = client_of((struct meta *)(uintptr_t)m);
	for (unsigned i = 0; i < c->member_count; i++) {
		const struct member *member = &c->members[i];
		out[i] = (struct meta_etcd_member){.endpoint = member->endpoint,
						   .answers = !member->is_away,
						   .is_leader = member->is_leader,
						   .is_local = member->is_local,
						   .words = member->words,
						   .certificate = member->certificate};
	}
	return c->member_count;
}

/* ---- begin and end ------------------------------------------------------------------------------------------------------------------------------ */

static void etcd_close(struct meta *m)
{
	struct client *c = client_of(m);
	assert(list_empty(&c->watches));
	c->is_leaving = true;
	waitq_wake_all(&c->leave);
	group_wait(&c->lookers);
	etcd_http_free(c->http);
	etcd_http_free(c->lease_http);
	for (unsigned i = 0; i < c->member_count; i++) {
		free(c->members[i].endpoint);
		free(c->members[i].certificate);
	}
	free(c->space);
	free(c);
}

static const struct meta_ops etcd_ops = {
	.read = etcd_read,
	.commit = etcd_commit,
	.watch_open = etcd_watch_open,
	.watch_next = etcd_watch_next,
	.watch_cancel = etcd_watch_cancel,
	.watch_close = etcd_watch_close,
	.lease_grant = etcd_lease_grant,
	.lease_keep = etcd_lease_keep,
	.lease_revoke = etcd_lease_revoke,
	.close = etcd_close,
	.fault = etcd_fault,
};

/* http or https, something behind it, and no path. */
static bool endpoint_is_good(const char *text, size_t length)
{
	const char *end = text + length;
	const char *host = strncmp(text, "https://", 8) == 0  ? text + 8
			   : strncmp(text, "http://", 7) == 0 ? text + 7
							      : end;
	if (host >= end || length >= META_ETCD_WHY_BYTES / 2)
		return false;
	for (const char *at = host; at < end; at++) {
		if (*at <= ' ' || *at > '~' || strchr("/?#@\"\\", *at))
			return false;
	}
	return true;
}

/* With commas between them. */
static int endpoints_take(struct client *c, const char *text, char *why)
{
	while (text) {
		const char *next = strchr(text, ',');
		size_t length = next ? (size_t)(next - text) : strlen(text);
		if (!endpoint_is_good(text, length)) {
			snprintf(why, META_ETCD_WHY_BYTES,
				 "an endpoint must be https://HOST:PORT, not \"%.*s\"",
				 (int)u64_min(length, 100), text);
			return OXE_INVAL;
		}
		if (c->member_count == META_ETCD_MEMBERS_MAX) {
			snprintf(why, META_ETCD_WHY_BYTES, "more than %d endpoints", META_ETCD_MEMBERS_MAX);
			return OXE_INVAL;
		}
		c->members[c->member_count++].endpoint = mem_printf("%.*s", (int)length, text);
		text = next ? next + 1 : NULL;
	}
	return 0;
}

void meta_etcd_endpoints_set(struct meta *m, const char *endpoints)
{
	struct client *c = client_of(m);
	char why[META_ETCD_WHY_BYTES];
	struct member old[META_ETCD_MEMBERS_MAX];
	const unsigned old_count = c->member_count, old_at = c->at;
	memcpy(old, c->members, sizeof(old));
	memset(c->members, 0, sizeof(c->members));
	c->member_count = c->at = 0;
	c->member_lists++;
	const int err = endpoints_take(c, endpoints, why);
	assert(!err);
	for (unsigned i = 0; i < old_count; i++) {
		watches_leave(c, i);
		for (unsigned k = 0; old[i].endpoint && k < c->member_count; k++) {
			if (strcmp(old[i].endpoint, c->members[k].endpoint) != 0)
				continue;
			free(c->members[k].endpoint);
			c->members[k] = old[i];
			c->at = i == old_at ? k : c->at;
			old[i] = (struct member){0};
		}
		free(old[i].endpoint);
		free(old[i].certificate);
	}
}

int meta_etcd_open(struct rt *rt, const struct meta_etcd_options *options, struct meta **out,
		   char why[META_ETCD_WHY_BYTES])
{
	struct client *c = mem_zalloc(sizeof(*c));
	why[0] = '\0';
	c->meta = (struct meta){.ops = &etcd_ops, .rt = rt};
	int err = endpoints_take(c, options->endpoints, why);
	if (err) {
		for (unsigned i = 0; i < c->member_count; i++)
			free(c->members[i].endpoint);
		free(c);
		return err;
	}
	c->at = (unsigned)(rt_random_u64(rt) % c->member_count); /* clients spread over the members */
	c->space = mem_strdup(options->space ? options->space : META_ETCD_SPACE);
	c->keep_revisions = options->keep_revisions ? options->keep_revisions : META_KEEP_REVISIONS;
	c->http = etcd_http_new(&options->tls);
	c->lease_http = etcd_http_new(&options->tls);
	list_init(&c->watches);
	waitq_init(&c->leave);
	waitq_init(&c->turns);
	group_init(&c->lookers);
	group_add(&c->lookers, 1);
	fiber_spawn(rt, "metastore.look", look_main, c);
	*out = &c->meta;
	return 0;
}
