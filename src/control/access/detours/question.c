/* question.c: asks other nodes, all at once, what they know of some volumes; and answers that question. See detours.h. */
#include "control/access/detours/detours.h"

#include "base/liveness.h"
#include "control/context/node_impl.h"
#include "control/peer/peer.h"
#include "control/peer/primary_fitness.h"
#include "control/peer/reach.h"
#include "control/record/document.h"

static const char PREFIX[] = "detours\n";
static constexpr size_t LARGE_BYTES =
	16 * KiB; /* of each question, so that a link that drops large frames is no way */

/* ---- this node's own word ---- */

/* Would it have enough replicas, if all that it can connect to worked? If so, another primary would do no better. */
static bool reaches_enough(const struct replicated *v, const struct mirror_status *s)
{
	const struct node *n = v->node;
	uint32_t in_sync = 0, reached = 0;
	for (const struct mirror_copy_status *c = s->copies; c < s->copies + s->copy_count; c++) {
		const struct fact_pool *pool = pool_of_another(n, &n->meta->facts, &c->pool_id);
		const enum reach_link link =
			pool ? reach_link(reach_reports(n), &n->id, &pool->node_id) : REACH_GOOD;
		const bool is_awaited = pool && node_is_alive(n, &pool->node_id) && !s->lacks_minimum &&
					!s->cut_off_from; /* a probe is under way */
		in_sync += c->role == VIEW_MEMBER;
		reached += c->role == VIEW_MEMBER &&
			   (link == REACH_UNKNOWN ? c->session == MIRROR_OPEN || is_awaited
						  : link != REACH_DOWN);
	}
	return replicas_are_enough(reached, in_sync, v->policy.min_in_sync, s->lacks_majority);
}

enum server_state detours_state(const struct node *n, const struct replicated *v,
				const struct mirror_status *s)
{
	if (!node_meta_answers(n) && (!s->has_served || s->was_fenced || s->waits || s->metastore_wait_ns))
		return SERVER_STUCK;
	if (!s->copy_count || s->was_fenced)
		return SERVER_WAITS;
	const bool is_starting = rt_now_ns(n->options.rt) < v->engine->started_ns + DETOUR_HOP_NS;
	if ((s->lacks_majority || s->lacks_minimum || s->cut_off_from || s->suspects) && !is_starting &&
	    !reaches_enough(v, s))
		return SERVER_STUCK;
	return s->serves || s->is_dormant ? SERVER_SERVES : SERVER_WAITS;
}

struct asking {
	struct node *node;
	struct js *own; /* "volumes" of the answer */
	const struct uuid *from_id;
	struct uuid asked[QUESTION_NODES_MAX];
	size_t count;
	bool has_plea;
};

static void asked_add(struct asking *s, const struct uuid *id)
{
	for (size_t i = 0; i < s->count; i++)
		if (uuid_equal(&s->asked[i], id))
			return;
	if (s->count < QUESTION_NODES_MAX && !uuid_is_nil(id) && !uuid_equal(id, &s->node->id) &&
	    !uuid_equal(id, s->from_id))
		s->asked[s->count++] = *id;
}

static bool volume_describe(void *asking, const char *volume, struct js *asked)
{
	struct asking *s = asking;
	const struct node *n = s->node;
	struct uuid id;
	const struct fact_volume *f =
		uuid_parse(volume, &id) == 0 ? facts_volume(&n->meta->facts, &id) : nullptr;
	if (!f)
		return true;
	const struct fact_view *view = facts_view(&n->meta->facts, &id);
	const struct replicated *v = replicated_find(n, &id);
	const struct uuid believed_id = document_uuid(asked, "primary");
	struct mirror_status status = {};
	if (v && v->mirror)
		mirror_status(v->mirror, &status);
	struct js *entry = js_object();
	js_set_u64(entry, "state", detours_state(n, v, &status));
	js_set_u64(entry, "epoch", status.epoch);
	js_set_uuid(entry, "primary", &f->home_id);
	js_set_u64(entry, "recorded_epoch", view ? view->epoch : 0);
	js_set(s->own, volume, entry);
	s->has_plea |= js_get(asked, "plea") != nullptr;
	asked_add(s, &believed_id);
	asked_add(s, &f->home_id);
	return js_length(s->own) < QUESTION_VOLUMES_MAX;
}

static bool replicas_add(void *asking, const char *volume, struct js *)
{
	struct asking *s = asking;
	const struct facts *facts = &s->node->meta->facts;
	struct uuid id;
	const struct fact_view *view = uuid_parse(volume, &id) == 0 ? facts_view(facts, &id) : nullptr;
	for (uint32_t i = 0; view && i < view->count; i++) {
		const struct fact_pool *pool = facts_pool(facts, &view->pools[i]);
		if (pool && view->roles[i] == VIEW_MEMBER)
			asked_add(s, &pool->node_id);
	}
	return s->count < QUESTION_NODES_MAX;
}

/* In a large cluster, others each time. */
static void others_add(struct asking *s)
{
	const struct list *nodes = &s->node->meta->facts.nodes;
	const struct fact_node *f;
	uint32_t count = 0, index = 0;
	list_for_each (f, nodes, link)
		count++;
	const uint32_t first = count ? s->node->access->detours->turn % count : 0;
	s->node->access->detours->turn += (uint32_t)(QUESTION_NODES_MAX - s->count);
	list_for_each (f, nodes, link)
		if (index++ >= first)
			asked_add(s, &f->id);
	list_for_each (f, nodes, link)
		asked_add(s, &f->id);
}

/* ---- other nodes' ---- */

struct inquiry {
	struct node *node;
	struct uuid id;
	const char *question; /* nullptr: it only connects */
	uint64_t deadline_ns;
	struct js *answer; /* nullptr: it accepts no connection */
	struct rt_group *all;
};

static void inquiry_main(void *inquiry)
{
	struct inquiry *q = inquiry;
	struct node *n = q->node;
	const struct fact_node *f = facts_node(&n->meta->facts, &q->id);
	const bool is_asked = q->question && f && release_has(f->release, FEATURE_DETOURS);
	if (f && f->address_count && !node_lacks_address(n, f) &&
	    node_connect_try(n, f, nullptr) != REACH_DOWN) {
		struct text answer = {};
		uint32_t status = 0;
		if (is_asked &&
		    node_ask(n, &q->id, false, q->question, nullptr, REACH_TIMEOUT_NS, DETOUR_HOP_NS * 2,
			     q->deadline_ns, &answer, &status, &(struct node_why){}) == 0 &&
		    status == 200)
			q->answer = js_load(text_get(&answer), answer.len_bytes);
		q->answer = q->answer ?: js_object();
		text_free(&answer);
	}
	group_done(q->all);
}

static struct js *inquire(struct node *n, const struct uuid *ids, size_t count, const char *question,
			  uint64_t for_ns)
{
	struct inquiry *all = mem_zalloc((count + 1) * sizeof(*all));
	struct js *others = js_object();
	struct rt_group group;
	group_init(&group);
	for (size_t i = 0; i < count; i++) {
		all[i] = (struct inquiry){n, ids[i], question, rt_now_ns(n->options.rt) + for_ns,
					  .all = &group};
		group_add(&group, 1);
		fiber_spawn_big(n->options.rt, "detours.ask", inquiry_main, &all[i]);
	}
	group_wait(&group);
	for (size_t i = 0; i < count; i++)
		if (all[i].answer)
			js_set(others, uuid_format(&all[i].id, (char[UUID_TEXT_LEN + 1]){}), all[i].answer);
	free(all);
	return others;
}

struct js *detours_connect(struct node *n, const struct uuid *ids, size_t count)
{
	return inquire(n, ids, count, nullptr, 0);
}

/* Its reports say nothing of the nodes without a heartbeat. */
bool detours_reach_nobody(struct node *n)
{
	struct id_list silent = {};
	const struct fact_node *f;
	if (!reach_self(n).reaches_nobody)
		return false;
	list_for_each (f, &n->meta->facts.nodes, link)
		if (!uuid_equal(&f->id, &n->id) && !node_is_alive(n, &f->id))
			id_push(&silent, &f->id);
	struct js *reached = silent.count > 1 ? detours_connect(n, silent.ids, silent.count) : nullptr;
	const bool reaches_any = js_length(reached) > 0;
	js_free(reached);
	free(silent.ids);
	return !reaches_any;
}

struct js *detours_ask(struct node *n, const struct js *volumes, const struct uuid *from_id, uint64_t hops,
		       bool is_wide)
{
	struct asking s = {n, js_object(), from_id};
	struct js *answer = js_object();
	js_walk(volumes, volume_describe, &s);
	js_set(answer, "volumes", s.own);
	js_set_u64(answer, "revision", node_meta_answers(n) ? node_store_revision(n) : 0);
	if (!hops)
		return answer;
	if (is_wide)
		js_walk(s.own, replicas_add, &s);
	if (is_wide && (hops > 1 || s.has_plea))
		others_add(&s);
	struct js *question = js_object();
	js_set_uuid(question, "from", &n->id);
	js_set_u64(question, "hops", hops - 1);
	js_set_bool(question, "is_passed_on", !uuid_equal(from_id, &n->id));
	js_set(question, "volumes", js_copy(volumes));
	struct node_detours *all = n->access->detours;
	if (hops > 1)
		js_set(question, "missed", js_copy(all->missed));
	char *json = js_print(question, false);
	struct text text = {};
	text_printf(&text, "%s%-*s", PREFIX, (int)LARGE_BYTES, json);
	js_set(answer, "others", inquire(n, s.asked, s.count, text_get(&text), hops * DETOUR_HOP_NS));
	if (hops > 1) {
		js_free(all->missed);
		all->missed = js_object();
		for (size_t i = 0; i < s.count; i++) {
			const char *id = uuid_format(&s.asked[i], (char[UUID_TEXT_LEN + 1]){});
			if (!js_get(js_get(answer, "others"), id))
				js_set_bool(all->missed, id, true);
		}
	}
	text_free(&text);
	free(json);
	js_free(question);
	return answer;
}

static bool plea_drop(void *, const char *, struct js *asked)
{
	if (document_is(asked, "plea", "unreachable"))
		js_unset(asked, "plea");
	return true;
}

bool detours_answer(struct node *n, const char *text, size_t len_bytes, struct text *out)
{
	constexpr size_t prefix_bytes = sizeof(PREFIX) - 1;
	if (len_bytes < prefix_bytes || memcmp(text, PREFIX, prefix_bytes) != 0)
		return false;
	struct js *question = js_load(text + prefix_bytes, len_bytes - prefix_bytes);
	const struct js *volumes = js_get(question, "volumes");
	const struct uuid from_id = document_uuid(question, "from");
	if (js_get(js_get(question, "missed"), uuid_format(&n->id, (char[UUID_TEXT_LEN + 1]){})))
		js_walk(volumes, plea_drop, nullptr);
	take_over_consider(n, volumes, !js_true(js_get(question, "is_passed_on")), nullptr);
	struct js *answer = detours_ask(n, volumes, &from_id, document_u64(question, "hops") > 0, true);
	char *json = js_print(answer, false);
	text_add(out, json);
	free(json);
	js_free(answer);
	js_free(question);
	return true;
}
