/*
 * audit_trail.c: keeps the entries that api_audit.c makes, copies them to other nodes, and answers GET /v1/audit. The metastore has no part in it.
 *
 *     a call -> the queue -> this node's store -> the stores of the next COPIES nodes that answer, in the order of their ids
 *
 * A node that holds copies says up to which id it has them, so one that is new or was down gets what it lacks. A query asks all nodes, and merges.
 */
#include "control/api/audit_store.h"

#include "base/log.h"
#include "control/api/audit_refusals.h"
#include "control/api/route.h"
#include "control/record/document.h"

#include <stdio.h>

#define QUEUE_MAX	 10000u
#define QUEUE_OTHERS_MAX 2000u		  /* from then on, only changes are taken */
#define WRITE_WAIT_NS	 (50 * NS_PER_MS) /* for which a slow disk delays a reply */
#define FIND_WAIT_NS                                                                                         \
	(2 * NS_PER_S) /* and a query, which should find every call that was answered before it */
#define RETRY_NS	  (5 * NS_PER_S)
#define START_LOOK_NS	  (20 * NS_PER_MS)
#define COPIES		  2u
#define COPY_BYTES	  (32 * KiB) /* with one more entry, and escaped twice, it fits into a question */
#define COPY_GAP_NS	  (100 * NS_PER_MS)
#define ASK_NS		  (3 * NS_PER_S)
#define ENTRY_MAX_BYTES	  (24 * KiB) /* more than the largest that api_audit.c can make */
#define FETCH_MAX	  20000u     /* entries from all nodes together */
#define SMALL_ENTRIES	  1000u	     /* a page that is served even when memory is short */
#define SHOWN_ENTRY_BYTES (2 * KiB)
#define FOUND_ENTRY_BYTES (600u) /* of JSON. A page of larger entries has fewer than its limit */
#define QUERIES_MAX	  4u	 /* at once; others wait */
#define QUERY_WAIT_NS	  (20 * NS_PER_S)

struct holder {
	struct uuid node_id;
	uint64_t last_id; /* of our entries that it has; UINT64_MAX: it has not said */
	uint64_t retry_ns;
};

struct audit {
	const struct audit_store *store;
	struct js *queue;
	uint64_t queued, written; /* counts since the start */
	uint64_t last_id;	  /* in the store */
	uint64_t copied_id;	  /* up to it, no node that answers lacks anything */
	uint32_t queries;
	bool is_failing;
	struct waitq has_queued, has_written, has_copied, query_ended;
	struct holder holders[ELSEWHERE_MAX];
};

const char *const audit_kind_names[AUDIT_KINDS] = {"change", "read", "login", "failed"};

enum audit_kind audit_entry_check(const struct js *entry)
{
	const struct uuid node_id = document_uuid(entry, "node_id");
	enum audit_kind kind = 0;
	if (uuid_is_nil(&node_id) || !document_u64(entry, "id") || !js_is_array(js_get(entry, "volumes")))
		return AUDIT_KINDS;
	char *text = js_print(entry, false);
	const bool fits = strlen(text) <= ENTRY_MAX_BYTES;
	free(text);
	while (kind < AUDIT_KINDS &&
	       !(fits && strcmp(document_text(entry, "kind"), audit_kind_names[kind]) == 0))
		kind++;
	return kind;
}

/* ---- writing ---- */

static void queue_wait(struct api *api, uint64_t limit_ns)
{
	struct audit *a = api->audit;
	const uint64_t number = a->queued, deadline_ns = rt_now_ns(node_rt(api->node)) + limit_ns;
	while (a->written < number && !a->is_failing && waitq_wait_until(&a->has_written, deadline_ns))
		continue;
}

void audit_record(struct api *api, struct js *entry)
{
	struct audit *a = api->audit;
	const bool is_change = strcmp(document_text(entry, "kind"), audit_kind_names[AUDIT_CHANGE]) == 0;
	if (!a || a->queued - a->written >= (is_change ? QUEUE_MAX : QUEUE_OTHERS_MAX)) {
		js_free(entry);
		return;
	}
	struct rt *rt = node_rt(api->node);
	char name[NODE_NAME_SIZE];
	js_set_u64(entry, "id", rt_wall_ns(rt) / NS_PER_US);
	js_set_time(entry, "time", rt_wall_ns(rt));
	js_set_text(entry, "node", node_call(api->node, node_id(api->node), name));
	js_push(a->queue, entry);
	a->queued++;
	waitq_wake_all(&a->has_queued);
	queue_wait(api, WRITE_WAIT_NS);
}

static int batch_write(struct api *api, struct js *batch)
{
	struct audit *a = api->audit;
	const struct uuid self = *node_id(api->node);
	uint64_t last_id = a->last_id;
	int err = last_id ? 0 : a->store->last_id(&self, &last_id);
	if (err)
		return err;
	for (size_t i = 0; i < js_length(batch); i++) {
		last_id = u64_max(last_id + 1, document_u64(js_at(batch, i), "id"));
		js_set_u64(js_at(batch, i), "id", last_id);
		js_set_uuid(js_at(batch, i), "node_id", &self);
	}
	err = js_length(batch) ? a->store->add(batch) : 0;
	if (!err)
		a->last_id = last_id;
	return err;
}

static void writer_main(void *arg)
{
	struct api *api = arg;
	struct audit *a = api->audit;
	struct js *batch = js_array();
	while (uuid_is_nil(node_id(api->node)))
		fiber_sleep(START_LOOK_NS);
	for (;;) {
		js_push_all(batch, a->queue);
		js_free(a->queue);
		a->queue = js_array();
		int err = batch_write(api, batch);
		if (err && !a->is_failing)
			LOG_WARN("audit.not_kept",
				 "cannot write the audit trail: entries wait in memory, and are lost if that "
				 "fills up or the daemon exits",
				 F_ERR(err));
		a->is_failing = err != 0;
		if (!err) {
			a->written += js_length(batch);
			js_free(batch);
			batch = js_array();
		}
		waitq_wake_all(&a->has_written);
		if (a->is_failing)
			fiber_sleep(RETRY_NS);
		else if (a->written == a->queued)
			waitq_wait(&a->has_queued);
	}
}

/* ---- copies ---- */

/* The node that follows `after` in the ring of ids, of those that can hold copies now. That may be this one. */
static struct uuid node_after(const struct node *n, const struct uuid *after)
{
	const struct uuid *lowest = node_id(n),
			  *next = memcmp(lowest, after, sizeof(*after)) > 0 ? lowest : NULL;
	const struct fact_node *f;
	if (!node_facts(n))
		return *lowest;
	list_for_each (f, &node_facts(n)->nodes, link) {
		if (!node_is_alive(n, &f->id))
			continue;
		if (memcmp(&f->id, lowest, sizeof(*after)) < 0)
			lowest = &f->id;
		if (memcmp(&f->id, after, sizeof(*after)) > 0 &&
		    (!next || memcmp(&f->id, next, sizeof(*after)) < 0))
			next = &f->id;
	}
	return next ? *next : *lowest;
}

static struct holder *holder_of(struct api *api, const struct uuid *node_id)
{
	struct holder *all = api->audit->holders, *unused = all;
	for (struct holder *h = all; h < all + ELSEWHERE_MAX; h++) {
		if (uuid_equal(&h->node_id, node_id))
			return h;
		if (!facts_node(node_facts(api->node), &h->node_id))
			unused = h;
	}
	*unused = (struct holder){*node_id, UINT64_MAX, 0};
	return unused;
}

/* Sends it the next entries that it lacks. Returns whether it has answered. */
static bool holder_feed(struct api *api, struct holder *h)
{
	static const struct api_caller caller = {API_ADMIN, "oxbowd"};
	const struct uuid self = *node_id(api->node);
	struct js *entries = js_array(), *copy = js_object(), *body = js_object();
	const bool is_known = h->last_id != UINT64_MAX;
	if (is_known &&
	    (api->audit->store->read(&self, h->last_id, COPY_BYTES, entries) != 0 || !js_length(entries)))
		h->retry_ns = rt_now_ns(node_rt(api->node)) + RETRY_NS;
	js_set_uuid(copy, "node_id", &self);
	js_set_u64(copy, "after_id", is_known ? h->last_id : 0);
	js_set(copy, "entries", entries);
	js_set(body, "copy", copy);
	struct elsewhere *e = elsewhere_every(api->node, &h->node_id);
	elsewhere_change(e, "POST", body);
	e->deadline_ns = rt_now_ns(node_rt(api->node)) + ASK_NS;
	elsewhere_fetch(api, &caller, e, "/v1/audit-copies", 0);
	const bool has_answered = js_u64(js_get(e->of[0].answer, "last_id"), &h->last_id);
	elsewhere_free(e);
	if (!has_answered)
		h->retry_ns = rt_now_ns(node_rt(api->node)) + RETRY_NS;
	return has_answered;
}

static void copier_main(void *arg)
{
	struct api *api = arg;
	struct audit *a = api->audit;
	struct rt *rt = node_rt(api->node);
	for (;;) {
		const uint64_t last_id = a->last_id;
		struct uuid id = *node_id(api->node);
		bool has_sent = false;
		for (unsigned held = 0, tried = 0; last_id && held < COPIES && tried < ELSEWHERE_MAX;
		     tried++) {
			id = node_after(api->node, &id);
			if (uuid_equal(&id, node_id(api->node)))
				break;
			struct holder *h = holder_of(api, &id);
			if (h->last_id != UINT64_MAX && h->last_id >= last_id) {
				held++;
			} else if (rt_now_ns(rt) >= h->retry_ns && holder_feed(api, h)) {
				held++;
				has_sent = true;
			}
		}
		if (has_sent) {
			fiber_sleep(COPY_GAP_NS);
			continue;
		}
		a->copied_id = last_id;
		waitq_wake_all(&a->has_copied);
		if (a->last_id == last_id)
			waitq_wait_until(&a->has_written, rt_now_ns(rt) + RETRY_NS);
	}
}

void audit_copies_wait(struct api *api)
{
	struct audit *a = api->audit;
	const uint64_t deadline_ns = rt_now_ns(node_rt(api->node)) + 2 * ASK_NS;
	while (a && !a->is_failing && (a->written < a->queued || a->copied_id < a->last_id) &&
	       waitq_wait_until(&a->has_copied, deadline_ns))
		continue;
}

void audit_copies_drop(struct api *api)
{
	int err = api->audit ? api->audit->store->keep_only(node_id(api->node)) : 0;
	if (err)
		LOG_WARN("audit.not_kept", "cannot delete other nodes' entries from the audit trail",
			 F_ERR(err));
}

static void node_change_record(void *api, const struct uuid *volume_id, const char *volume_name,
			       const char *who, const char *what)
{
	struct js *entry = js_object(), *volumes = js_array(), *volume = js_object();
	js_set_uuid(volume, "id", volume_id);
	js_set_text(volume, "name", volume_name);
	js_push(volumes, volume);
	js_set_text(entry, "kind", audit_kind_names[AUDIT_CHANGE]);
	js_set_text(entry, "who", who);
	js_set_text(entry, "role", api_role_name(API_OPERATE)); /* which its lease took */
	js_set_text(entry, "what", what);
	js_set_u64(entry, "status", 200);
	js_set(entry, "volumes", volumes);
	audit_record(api, entry);
}

void api_audit_start(struct api *api, const struct audit_store *store)
{
	node_audit_set(api->node, node_change_record, api);
	struct audit *a = api->audit = mem_zalloc(sizeof(*a));
	a->store = store;
	a->queue = js_array();
	waitq_init(&a->has_queued);
	waitq_init(&a->has_written);
	waitq_init(&a->has_copied);
	waitq_init(&a->query_ended);
	fiber_spawn_big(node_rt(api->node), "audit-write", writer_main, api);
	fiber_spawn_big(node_rt(api->node), "audit-copy", copier_main, api);
	refusals_start(api);
}

static int store_failed(struct call *c, int err)
{
	return err ? why_file_failed(&c->why, err, "cannot use the audit trail in the data directory") : 0;
}

int audit_copies_post(struct call *c)
{
	const struct js *entries = js_get(c->object, "entries");
	const struct uuid from_id = document_uuid(c->object, "node_id");
	uint64_t last_id;
	if (!c->request->is_passed_on)
		return why_set(&c->why, OXE_PERM, "only nodes of the cluster may add to the audit trail");
	for (size_t i = 0; i < js_length(entries); i++)
		if (audit_entry_check(js_at(entries, i)) == AUDIT_KINDS)
			return why_set(&c->why, OXE_INVAL, "entry %zu is malformed", i + 1);
	const struct audit_store *store = c->api->audit ? c->api->audit->store : NULL;
	int err = store ? store->last_id(&from_id, &last_id) : OXE_NOTREADY;
	if (!err && js_length(entries) &&
	    last_id >= document_u64(c->object, "after_id")) { /* else there would be a gap */
		err = store->add(entries);
		last_id = u64_max(last_id, document_u64(js_at(entries, js_length(entries) - 1), "id"));
	}
	if (!err) {
		c->result = js_object();
		js_set_u64(c->result, "last_id", last_id);
	}
	return store_failed(c, err);
}

/* ---- queries ---- */

static void id_add(struct js *ids, const char *text)
{
	struct uuid id;
	if (!text || uuid_parse(text, &id) != 0 || js_length(ids) == AUDIT_VOLUMES_MAX)
		return;
	char plain[UUID_TEXT_LEN + 1];
	if (!js_has_text(ids, uuid_format(&id, plain)))
		js_push_text(ids, plain);
}

/* What this node's store has. */
static int own_find(struct call *c, const char *name)
{
	const uint32_t limit = (uint32_t)arg_number(c, "limit", 100);
	bool is_cut = false;
	if (limit > SMALL_ENTRIES && call_memory_take(c, limit * SHOWN_ENTRY_BYTES))
		return OXE_NOMEM;
	if (c->api->audit)
		queue_wait(c->api, FIND_WAIT_NS);
	struct js *ids = js_array(), *entries = js_array(), *found_ids = js_array();
	char text[UUID_TEXT_LEN + 1];
	for (size_t i = 0; i < c->ids.count; i++)
		id_add(ids, uuid_format(&c->ids.ids[i], text));
	const struct audit_query query = {name,
					  ids,
					  arg_text(c, "who"),
					  u64_min(arg_number(c, "since_s", 0), UINT32_MAX) *
						  (NS_PER_S / NS_PER_US),
					  arg_number(c, "before", INT64_MAX),
					  limit,
					  u64_max(limit, SMALL_ENTRIES) * FOUND_ENTRY_BYTES};
	int err = c->api->audit ? c->api->audit->store->find(&query, entries, found_ids, &is_cut) : 0;
	struct node_why unknown;
	struct uuid id;
	if (*name &&
	    node_export_id(c->api->node, name, &id, &unknown) == 0) /* the trail may lack its rename */
		id_add(found_ids, uuid_format(&id, text));
	result_list(c, "entries", entries);
	js_set(c->result, "volume_ids", found_ids);
	if (is_cut && js_length(entries))
		js_set_u64(c->result, "cut_at_id",
			   document_u64(js_at(entries, js_length(entries) - 1), "id"));
	c->shown = (unsigned)js_length(entries);
	js_free(ids);
	return store_failed(c, err);
}

/* Asks the nodes that have not failed yet, again. */
static void nodes_ask(struct call *c, struct elsewhere *nodes, const char *name, const struct js *ids,
		      uint64_t limit)
{
	struct text target = {0};
	text_printf(&target, "/v1/audit?limit=%llu&since_s=%llu&before=%llu", (unsigned long long)limit,
		    (unsigned long long)u64_min(arg_number(c, "since_s", 0), UINT32_MAX),
		    (unsigned long long)arg_number(c, "before", INT64_MAX));
	if (*name)
		query_add(&target, "&about=", name);
	if (arg_is_set(c, "who"))
		query_add(&target, "&who=", arg_text(c, "who"));
	for (size_t i = 0; i < js_length(ids) && target.len_bytes + 64 < API_TARGET_MAX_BYTES; i++)
		text_printf(&target, "%s%s", i ? "," : "&ids=", js_text(js_at(ids, i)));
	for (uint32_t i = 0; i < nodes->count; i++) {
		js_free(nodes->of[i].answer);
		nodes->of[i].answer = NULL;
	}
	nodes->deadline_ns = rt_now_ns(node_rt(c->api->node)) + ASK_NS;
	elsewhere_fetch(c->api, c->request->caller, nodes, text_get(&target), 0);
	text_free(&target);
}

struct found_entry {
	uint64_t id;
	const char *node_id;
	struct js *entry;
};

static int latest_first(const void *a_arg, const void *b_arg)
{
	const struct found_entry *a = a_arg, *b = b_arg;
	return a->id != b->id ? (a->id > b->id ? -1 : 1) : strcmp(a->node_id, b->node_id);
}

/* Each node has sent its latest `limit`, so the latest `limit` of all are among them. Before `cut_at_id`, some node has left entries out. */
static struct js *answers_merge(const struct elsewhere *nodes, uint64_t limit, uint64_t cut_at_id)
{
	struct found_entry *all = mem_alloc(nodes->count * limit * sizeof(*all));
	size_t count = 0;
	for (uint32_t i = 0; i < nodes->count; i++) {
		const struct js *entries = js_get(nodes->of[i].answer, "entries");
		for (size_t k = 0; k < u64_min(js_length(entries), limit) && js_is_object(js_at(entries, k));
		     k++) {
			struct js *entry = js_at(entries, k);
			all[count++] = (struct found_entry){document_u64(entry, "id"),
							    document_text(entry, "node_id"), entry};
		}
	}
	qsort(all, count, sizeof(*all), latest_first);
	struct js *list = js_array();
	for (size_t i = 0; i < count && js_length(list) < limit && all[i].id >= cut_at_id; i++)
		if (!i || latest_first(&all[i - 1], &all[i]) != 0)
			js_push_also(list, all[i].entry);
	free(all);
	return list;
}

static int cluster_find(struct call *c, const char *name)
{
	char text[UUID_TEXT_LEN + 1];
	if (arg_number(c, "limit", 0) > SMALL_ENTRIES && call_memory_take(c, FETCH_MAX * SHOWN_ENTRY_BYTES))
		return OXE_NOMEM;
	struct elsewhere *nodes = elsewhere_every(c->api->node, NULL);
	struct js *ids = js_array();
	const uint64_t limit = u64_min(arg_number(c, "limit", 100), FETCH_MAX / nodes->count);
	id_add(ids, name);
	for (size_t i = 0; i < c->ids.count; i++)
		id_add(ids, uuid_format(&c->ids.ids[i], text));
	if (*name) /* which volumes have had that name? One node may have seen the rename, and another the deletion */
		nodes_ask(c, nodes, name, NULL, 1);
	for (uint32_t i = 0; i < nodes->count; i++)
		for (size_t k = 0; k < js_length(js_get(nodes->of[i].answer, "volume_ids")); k++)
			id_add(ids, js_text(js_at(js_get(nodes->of[i].answer, "volume_ids"), k)));
	nodes_ask(c, nodes, name, ids, limit);

	uint64_t cut_at_id = 0;
	for (uint32_t i = 0; i < nodes->count; i++)
		cut_at_id = u64_max(cut_at_id, document_u64(nodes->of[i].answer, "cut_at_id"));
	struct js *entries = answers_merge(nodes, limit, cut_at_id);
	result_list(c, "entries", entries);
	js_set(c->result, "before",
	       js_length(entries) == limit ? js_number(document_u64(js_at(entries, limit - 1), "id"))
	       : cut_at_id		   ? js_number(cut_at_id)
					   : js_null());
	js_set(c->result, "left_out", elsewhere_unknown_add(c->api, elsewhere_left_out(c->api, nodes)));
	c->shown = (unsigned)js_length(entries);
	js_free(ids);
	elsewhere_free(nodes);
	return 0;
}

int audit_get(struct call *c)
{
	struct audit *a = c->api->audit;
	char name[REF_TEXT_MAX];
	const char *about = arg_text(c, "about"), *slash = strrchr(about, '/');
	const char *volume = slash ? slash + 1 : about;
	snprintf(name, sizeof(name), "%.*s", (int)strcspn(volume, "@"), volume);
	if (*about && !*name)
		return why_set(&c->why, OXE_INVAL, "\"about\" must be the name or the UUID of a volume");
	if (c->request->is_passed_on)
		return own_find(c, name);
	if (!a)
		return cluster_find(c, name);

	const uint64_t deadline_ns = rt_now_ns(node_rt(c->api->node)) + QUERY_WAIT_NS;
	while (a->queries == QUERIES_MAX)
		if (!waitq_wait_until(&a->query_ended, deadline_ns))
			return why_set(&c->why, OXE_NOTREADY,
				       "too many queries of the audit trail are in progress; try again");
	a->queries++;
	int err = cluster_find(c, name);
	a->queries--;
	waitq_wake_all(&a->query_ended);
	return err;
}
