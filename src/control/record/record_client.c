/* record_client.c: reading and changing the metastore through the client that control/cluster keeps open. See record.h. */
#include "control/record/record.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "control/meta/meta_pace.h"

#include <stdio.h>

#define CATCH_UP_NS	(250 * NS_PER_MS)
#define CATCH_UP_MAX_NS (2 * NS_PER_S)
#define RECORDS_WAIT_NS (2 * NS_PER_S)
#define DELAY_MAX_NS	(300 * NS_PER_S)
#define RETURN_NS	(30 * NS_PER_S)
#define COMMIT_NS	(10 * NS_PER_S)

void node_meta_init(struct node *n)
{
	n->meta = mem_zalloc(sizeof(*n->meta));
	n->meta->is_always_shared = n->options.meta_is_shared;
	facts_init(&n->meta->facts);
	waitq_init(&n->meta->changed);
	waitq_init(&n->meta->facts_changed);
	views_init(&n->meta->views, node_meta_enter, node_meta_leave, n);
}

void node_meta_free(struct node *n)
{
	facts_clear(&n->meta->facts);
	free(n->meta);
}

/* ---- using it ------------------------------------------------------------------------------------------------------------ */

struct meta *node_meta_enter(void *ctx)
{
	struct node *n = ctx;
	if (!n->meta->client || n->meta->must_close || !n->meta->is_admitted)
		return NULL;
	n->meta->users++;
	return n->meta->client;
}

bool node_meta_answers(const struct node *n)
{
	return n->meta->client && !n->meta->must_close && !n->meta->is_silent;
}

/* A client that was just opened has seen nothing yet, so the fault of the one before it stands. */
static struct meta_fault client_fault(const struct node *n)
{
	struct meta_fault fault;
	if (n->meta->client && (meta_fault_get(n->meta->client, &fault) || n->meta->is_admitted))
		return fault;
	return n->meta->fault;
}

bool node_meta_fault(const struct node *n, struct meta_fault *out)
{
	*out = client_fault(n);
	if (out->kind == META_FAULT_NONE && n->options.platform.meta_open && !node_meta_answers(n))
		*out = meta_fault_of(META_FAULT_UNREACHABLE, n->meta->why);
	return out->kind != META_FAULT_NONE;
}

bool node_meta_is_usable(const struct node *n)
{
	return n->meta->is_known && node_meta_answers(n) && client_fault(n).kind == META_FAULT_NONE;
}

struct meta_pace *node_meta_pace(const struct node *n)
{
	return n->meta->client ? meta_pace_of(n->meta->client) : NULL;
}

uint64_t node_meta_deadline_ns(const struct node *n, uint64_t deadline_ns)
{
	const struct meta_pace *pace = node_meta_pace(n);
	uint64_t now_ns = rt_now_ns(n->options.rt);
	if (!pace || n->meta->leaving || !meta_pace_is_delaying(pace, now_ns))
		return deadline_ns;
	return u64_max(deadline_ns, u64_min(now_ns + CATCH_UP_NS, deadline_ns + DELAY_MAX_NS));
}

bool node_meta_return_wait(struct node *n)
{
	uint64_t deadline_ns = rt_now_ns(n->options.rt) + RETURN_NS;
	for (bool has_waited = false;; has_waited = true) {
		const struct meta_pace *pace = node_meta_pace(n);
		const struct meta_fault fault = client_fault(n);
		if (node_meta_is_usable(n))
			return has_waited;
		if (!pace || pace->is_failing || meta_fault_is_specific(&fault) || n->meta->leaving ||
		    rt_now_ns(n->options.rt) >= deadline_ns)
			return false;
		fiber_sleep(CATCH_UP_NS);
	}
}

/* The client itself logs members that do not respond. */
void node_meta_fault_log(struct node *n)
{
	struct meta_fault fault = client_fault(n);
	if (meta_fault_is_specific(&fault) && fault.kind != n->meta->fault.kind)
		LOG_ERROR("metastore.unusable", fault.message, F_STR("reason", fault.reason),
			  F_STR("hint", fault.hint));
	else if (fault.kind == META_FAULT_NONE && meta_fault_is_specific(&n->meta->fault))
		LOG_INFO("metastore.usable", "the metastore can be used again");
	n->meta->fault = fault;
}

void node_meta_reopen(struct node *n)
{
	n->meta->must_close = true;
	if (n->meta->watch)
		meta_watch_cancel(n->meta->watch);
	waitq_wake_all(&n->meta->changed);
}

/* A store that its disk has failed is opened anew, which reads what is true. */
void node_meta_leave(void *ctx, int err)
{
	struct node *n = ctx;
	n->meta->users--;
	node_meta_fault_log(n);
	if (err == OXE_FAILED)
		node_meta_reopen(n);
	waitq_wake_all(&n->meta->changed);
}

/* Which of its members do not answer, if it has any. */
void node_meta_words(const struct node *n, char words[NODE_META_WHY])
{
	words[0] = '\0';
	if (n->meta->client && n->options.platform.meta_say)
		n->options.platform.meta_say(n->options.platform.ctx, n->meta->client, words);
}

int node_meta_away(struct node *n, struct node_why *why)
{
	if (!n->options.platform.meta_open) {
		why_set(why, OXE_NOTREADY,
			"this daemon has no metastore, so it cannot have replicated volumes");
		return OXE_NOTREADY;
	}
	struct meta_fault fault = client_fault(n);
	if (meta_fault_is_specific(&fault)) {
		why_set(why, OXE_NOTREADY, "the metastore is unusable: %s", fault.message);
		why_hint(why, "%s", fault.hint);
		return OXE_NOTREADY;
	}
	why_set(why, OXE_NOTREADY, "the metastore is unreachable%s%.200s", *n->meta->why ? ": " : "",
		n->meta->why);
	why_hint(why, "Oxbow retries automatically; see 'oxbow ready'");
	return OXE_NOTREADY;
}

int node_meta_full(const struct node *n, const char *what, struct node_why *why)
{
	const struct meta_fault fault = client_fault(n);
	const bool lasts = meta_fault_is_specific(&fault); /* it may have cleared since the refusal */
	why_set(why, OXE_NOSPC, "cannot update %s in the metastore: %s", what,
		lasts ? fault.message : "it was out of space");
	why_hint(why, "%s",
		 lasts ? fault.hint : "try again; 'oxbow cluster status' shows whether it still is");
	return OXE_NOSPC;
}

int node_meta_commit(struct node *n, const struct meta_txn *txn, const char *what, struct node_why *why)
{
	uint64_t revision, deadline_ns = rt_now_exact_ns(n->options.rt) + COMMIT_NS;
	struct meta *m = node_meta_enter(n);
	if (!m)
		return node_meta_away(n, why);
	int err = meta_commit_settled(m, txn, deadline_ns, &revision);
	node_meta_leave(n, err);
	if (err == OXE_FAILED || err == OXE_BUSY)
		err = OXE_NOTREADY;
	if (err == OXE_NOSPC)
		return node_meta_full(n, what, why);
	struct meta_fault fault = client_fault(n);
	if (err && err != OXE_DIFFERS && meta_fault_is_specific(&fault)) {
		why_set(why, err, "cannot update %s in the metastore: %s%s", what, fault.message,
			err == OXE_INDOUBT ? "; the change may have been applied" : "");
		why_hint(why, "%s", fault.hint);
		return err;
	}
	if (err) {
		char words[NODE_META_WHY];
		node_meta_words(n, words);
		why_failed(why, err,
			   *words ? "cannot update %s in the metastore (%s)" : "%s: the metastore says", what,
			   words);
		if (err == OXE_NOTREADY)
			why_hint(why, "'oxbow cluster status' shows what is wrong with the metastore");
		if (err == OXE_INDOUBT)
			why_hint(why, "once the metastore is reachable ('oxbow cluster status'), check "
				      "whether the change was applied");
		why->is_conflict = err == OXE_DIFFERS;
		if (err == OXE_DIFFERS)
			why_hint(why, "it was changed concurrently: check its state and try again");
		if (err == OXE_DIFFERS) /* who tries again does so from what is there now */
			node_facts_wait(n, n->meta->revision, rt_now_ns(n->options.rt) + CATCH_UP_NS);
		return err;
	}
	/* A slow store may have answered after the deadline. */
	node_facts_wait(n, revision - 1, u64_max(deadline_ns, rt_now_ns(n->options.rt) + CATCH_UP_MAX_NS));
	return 0;
}

int node_meta_put(struct node *n, const char *key, char *value, uint64_t revision, const char *what,
		  struct node_why *why)
{
	const struct meta_compare compare = {.key = key, .mod_revision = revision};
	const struct meta_write write = {.key = key,
					 .value = value,
					 .value_len_bytes = value ? strlen(value) : 0,
					 .is_delete = !value};
	const struct meta_txn txn = {
		.compares = &compare, .compare_count = 1, .writes = &write, .write_count = 1};
	int err = node_meta_commit(n, &txn, what, why);
	free(value);
	return err;
}

/* ---- the table of facts ----------------------------------------------------------------------------------------------------- */

const struct facts *node_facts(const struct node *n)
{
	return n->meta->is_known ? &n->meta->facts : NULL;
}

uint64_t node_facts_revision(const struct node *n)
{
	return n->meta->revision;
}

uint64_t node_store_revision(const struct node *n)
{
	return n->meta->revision - n->meta->shift;
}

void node_store_revision_wait(struct node *n, uint64_t revision, uint64_t deadline_ns)
{
	node_facts_wait(n, revision + n->meta->shift, deadline_ns);
}

/* A store that was restored from a backup may not reach that revision for a long time. */
void node_facts_wait(struct node *n, uint64_t revision, uint64_t deadline_ns)
{
	uint64_t rewinds = n->meta->rewinds;
	while (!n->meta->leaving && n->meta->revision <= revision && n->meta->rewinds == rewinds) {
		if (!waitq_wait_until(&n->meta->facts_changed, deadline_ns))
			return;
	}
}

bool node_records_wait(struct node *n)
{
	const uint64_t deadline_ns = rt_now_ns(n->options.rt) + RECORDS_WAIT_NS;
	while (n->options.platform.meta_open && !n->meta->is_known) {
		if (n->meta->failures || n->meta->leaving ||
		    !waitq_wait_until(&n->meta->facts_changed, deadline_ns))
			return false;
	}
	return true;
}

static int catch_up(struct node *n, uint64_t *revision)
{
	struct meta_list list;
	struct meta *m = node_meta_is_usable(n) ? node_meta_enter(n) : NULL;
	if (!m)
		return OXE_NOTREADY;
	int err = meta_get(m, "format", &list); /* any key: the answer has the store's revision */
	node_meta_leave(n, err);
	if (!err) {
		*revision = list.revision;
		meta_list_free(&list);
		if (*revision)
			node_facts_wait(n, *revision - 1, rt_now_ns(n->options.rt) + CATCH_UP_MAX_NS);
	}
	return err;
}

int node_facts_catch_up(struct node *n)
{
	uint64_t revision;
	return catch_up(n, &revision);
}

int node_meta_key_revision(struct node *n, const char *key, uint64_t *revision, struct node_why *why)
{
	struct meta_list found;
	struct meta *m = node_meta_answers(n) ? node_meta_enter(n) : NULL;
	if (!m)
		return node_meta_away(n, why);
	const int err = meta_get(m, key, &found);
	node_meta_leave(n, err);
	if (err)
		return node_meta_away(n, why);
	*revision = found.count ? found.entries[0].mod_revision : 0;
	meta_list_free(&found);
	return 0;
}

int node_meta_walk(struct node *n, const char *prefix, uint64_t revision,
		   void (*fn)(void *ctx, const struct meta_entry *entry), void *ctx)
{
	char after[META_KEY_MAX_BYTES + 1] = "";
	for (bool more = true; more;) {
		const struct meta_range range = {
			.prefix = prefix, .after = *after ? after : NULL, .revision = revision};
		struct meta_list page = {0};
		struct meta *m = node_meta_enter(n);
		if (!m)
			return OXE_NOTREADY;
		int err = meta_range(m, &range, &page);
		node_meta_leave(n, err);
		if (err)
			return err;
		for (size_t i = 0; i < page.count; i++)
			fn(ctx, &page.entries[i]);
		if (page.count)
			snprintf(after, sizeof(after), "%s", page.entries[page.count - 1].key);
		more = page.more;
		meta_list_free(&page);
	}
	return 0;
}

static void revision_note(void *ctx, const struct meta_entry *entry)
{
	uint64_t *latest = ctx;
	*latest = u64_max(*latest, entry->mod_revision);
}

bool node_facts_are_current(struct node *n)
{
	uint64_t revision, latest = 0;
	if (catch_up(n, &revision))
		return false;
	if (n->meta->revision >= revision)
		return true;
	/* Other users of the same etcd raise its revision too, so only the records tell whether the table is behind. */
	return node_meta_walk(n, "", revision, revision_note, &latest) == 0 && n->meta->revision >= latest;
}

bool node_facts_may_lack_records(struct node *n)
{
	return n->options.meta_is_shared && !node_facts_are_current(n);
}

bool node_facts_have_news(struct node *n)
{
	const uint64_t before = n->meta->revision;
	node_facts_catch_up(n);
	return n->meta->revision != before;
}

bool node_is_stopping(const struct node *n)
{
	return n->meta->leaving;
}

int node_volume_record_swap(struct node *n, const struct fact_volume *next, struct node_why *why)
{
	char key[FACT_KEY_SIZE];
	fact_key(key, "volume", &next->id);
	return node_meta_put(n, key, fact_volume_value(next), next->revision, "a volume", why);
}

int node_pool_record_swap(struct node *n, const struct fact_pool *next, struct node_why *why)
{
	char key[FACT_KEY_SIZE];
	fact_key(key, "pool", &next->id);
	return node_meta_put(n, key, fact_pool_value(next), next->revision, "the pool", why);
}

void node_facts_apply(struct node *n, struct facts *f, const struct meta_entry *e)
{
	int err = facts_apply(f, e, rt_now_ns(n->options.rt));
	if (err)
		LOG_ERROR("metastore.record_refused", "ignoring a metastore record that cannot be parsed",
			  F_STR("key", e->key), F_U64("revision", e->mod_revision), F_ERR(err));
}

/* All pages, as of one moment. A store whose format is another's is not used at all. */
int node_facts_read(struct node *n, struct meta *m, struct facts *out, uint64_t *revision)
{
	struct meta_list page = {.more = true};
	char after[META_KEY_MAX_BYTES + 1] = "";
	int err = 0;
	*revision = 0;
	while (!err && page.more) {
		const struct meta_range range = {
			.prefix = "", .after = *after ? after : NULL, .revision = *revision};
		page = (struct meta_list){0};
		err = meta_range(m, &range, &page);
		if (err)
			break;
		*revision = page.revision;
		for (size_t i = 0; i < page.count; i++) {
			const struct meta_entry *e = &page.entries[i];
			if (strcmp(e->key, "format") == 0)
				err = facts_apply(out, e, 0);
			else
				node_facts_apply(n, out, e);
		}
		if (page.count)
			snprintf(after, sizeof(after), "%s", page.entries[page.count - 1].key);
		bool more = page.more;
		meta_list_free(&page);
		page.more = more;
	}
	return err;
}

const struct facts *node_facts_now(struct node *n, struct facts *room)
{
	uint64_t revision;
	facts_init(room);
	struct meta *m = node_meta_enter(n);
	int err = m ? node_facts_read(n, m, room, &revision) : OXE_NOTREADY;
	if (m)
		node_meta_leave(n, err);
	return err ? &n->meta->facts : room;
}
