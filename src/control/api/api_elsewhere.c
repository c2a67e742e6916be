/*
 * api_elsewhere.c: every node answers for every volume. What only the node that serves a volume can do is passed on to it, and its reply is the reply.
 *
 *     oxbow -> this node -> elsewhere_ask() ~~~ api_answer() of the node that serves it -> api_handle()
 *
 * The other node never passes it on; this one follows a volume that has moved meanwhile (call_answer). The other node believes us who asks, as it believes us what we write to its
 * pools. Between machines without a cluster secret, nobody is more to it than an operator.
 *
 * An answer is a line with the revision of the metastore that the other node knows, and the reply's body. Once this node knows as much, whoever asked may go on here.
 *
 * The piece of an image goes as it is. Its question has "data_bytes", and is followed by a newline and so many bytes. If the reply is a piece,
 * the answer's first line also has a blank and its length.
 */
#include "control/api/route.h"
#include "control/api/notify/notify.h"
#include "control/pool/successor.h"
#include "control/record/document.h"
#include "control/record/record.h"
#include "control/peer/reach.h"

#include <stdio.h>

#define ANSWER_NS   ((API_WAIT_MAX_S + 60) * NS_PER_S)
#define CATCH_UP_NS (5 * NS_PER_S)
/* For lists, which should be prompt while a node is down. */
#define LIST_ANSWER_NS	 (20 * NS_PER_S)
#define LIST_CATCH_UP_NS (250 * NS_PER_MS)
#define RETRY_CONNECT_NS                                                                                     \
	(500 * NS_PER_MS) /* for a node that has no heartbeat, or was unreachable within RECENT_NS */
#define RECENT_NS (30 * NS_PER_S)
#define EXPIRY_NS (2 * NS_PER_S) /* from the end of a heartbeat's lease until every node has heard of it */

struct patience {
	uint64_t connect_ns, answer_ns, catch_up_ns, deadline_ns;
};

static char *question_of(const struct node *n, const struct api_request *request)
{
	struct js *q = js_object();
	const size_t text_bytes = request->has_bytes ? 0 : request->body_len_bytes;
	char *text = mem_alloc(text_bytes + 1);
	memcpy(text, text_bytes ? request->body : "", text_bytes);
	text[text_bytes] = '\0';
	if (request->has_bytes)
		js_set_u64(q, "data_bytes", request->body_len_bytes);
	js_set_text(q, "method", request->method);
	js_set_text(q, "target", request->target);
	js_set_text(q, "body", text);
	/* A user of the unix socket is only known together with its machine. */
	char *caller = request->caller->is_local && !request->is_passed_on
			       ? mem_printf("%s on %s", request->caller->name,
					    node_call(n, node_id(n), (char[NODE_NAME_SIZE]){0}))
			       : mem_strdup(request->caller->name);
	js_set_text(q, "caller", caller);
	free(caller);
	/* This node has checked the token's volumes (api_attach_role.c). */
	const enum api_role role = request->caller->role;
	js_set_text(q, "role", api_role_name(role == API_ATTACH ? API_OPERATE : role));
	if (request->request_id)
		js_set_text(q, "request_id", request->request_id);
	if (request->first_digest) {
		char hex[2 * DIGEST_BYTES + 1];
		hex_print(request->first_digest, DIGEST_BYTES, hex);
		js_set_text(q, "digest", hex);
	}
	free(text);
	text = js_print(q, false);
	js_free(q);
	if (!request->has_bytes)
		return text;
	char *line = mem_printf("%s\n", text);
	free(text);
	return line;
}

void elsewhere_piece_take(struct text *answer, const char *rest, struct api_reply *reply)
{
	char *end;
	const uint64_t len_bytes = strtoull(rest, &end, 10);
	*reply = (struct api_reply){0};
	if (*end != '\n' || len_bytes >= answer->len_bytes - (size_t)(end - answer->data))
		return api_reply_error(reply, 500, OXE_IO, "cannot parse the data that another node sent",
				       "");
	*reply = (struct api_reply){.status = 200,
				    .content_type = API_BYTES_TYPE,
				    .body = memmove(answer->data, end + 1, len_bytes),
				    .body_len_bytes = len_bytes};
	reply->body[len_bytes] = '\0';
	*answer = (struct text){0};
}

/* A node that has not read the metastore since it started lacks the key that questions come with. It then refuses them with 403
 * and no revision. That becomes a 503, which callers may repeat, and *lacks_records is set unless it is NULL. */
static int ask(struct api *api, const struct uuid *node_id, bool is_primary,
	       const struct api_request *request, const struct patience *patience, struct api_reply *reply,
	       bool *lacks_records, struct node_why *why)
{
	struct node *n = api->node;
	struct text answer = {0};
	uint32_t status;
	char *question = question_of(n, request), *body;
	const struct peer_piece piece = {request->body, request->body_len_bytes};
	int err = node_ask(n, node_id, is_primary, question, request->has_bytes ? &piece : NULL,
			   patience->connect_ns, patience->answer_ns, patience->deadline_ns, &answer, &status,
			   why);
	free(question);
	if (err) {
		text_free(&answer);
		return err;
	}

	uint64_t revision = strtoull(text_get(&answer), &body, 10);
	if (revision)
		node_store_revision_wait(n, revision - 1, rt_now_ns(node_rt(n)) + patience->catch_up_ns);
	if (status == 403 && !revision) {
		char node[NODE_NAME_SIZE], message[NODE_NAME_SIZE + 60];
		snprintf(message, sizeof(message), "node %s has not read the metastore since it started",
			 node_call(n, node_id, node));
		*reply = (struct api_reply){0};
		api_reply_error(reply, 503, OXE_NOTREADY, message,
				"try again; 'oxbow ready' on that node says why");
		if (lacks_records)
			*lacks_records = true;
	} else if (status == 200 && request->has_bytes && *body == ' ') {
		elsewhere_piece_take(&answer, body, reply);
	} else {
		body += *body == '\n';
		size_t len_bytes = strlen(body);
		while (len_bytes > 0 && body[len_bytes - 1] == ' ') /* peer.h fills up with them */
			body[--len_bytes] = '\0';
		*reply = (struct api_reply){.status = status >= 200 && status < 600 ? (int)status : 500,
					    .content_type = "application/json",
					    .body = len_bytes ? mem_strdup(body) : NULL,
					    .body_len_bytes = len_bytes};
	}
	text_free(&answer);
	return 0;
}

/* `field` ends with "=". */
static void query_remove(char *target, const char *field)
{
	char *at = strchr(target, '?');
	while (at && strncmp(at + 1, field, strlen(field)) != 0)
		at = strchr(at + 1, '&');
	const char *next = at ? strchr(at + 1, '&') : NULL;
	if (next)
		memmove(at + 1, next + 1, strlen(next + 1) + 1);
	else if (at)
		*at = '\0';
}

int elsewhere_ask(struct call *c, struct api_reply *reply)
{
	const struct uuid node_id = c->why.elsewhere_id;
	uint8_t first_digest[DIGEST_BYTES];
	struct api_request request = *c->request;
	if (request.request_id) {
		repeat_digest(c->request, first_digest);
		request.first_digest = first_digest;
	}
	if (!request.has_bytes) {
		request.body = c->tidy_body;
		request.body_len_bytes = c->tidy_body ? strlen(c->tidy_body) : 0;
	}
	/* The other node has the volume itself. */
	char *target = mem_strdup(request.target);
	if (c->route->reaches_other_nodes || strstr(c->route->path, "/{pool}") ||
	    strstr(c->route->path, "/{job}"))
		query_remove(target, "all=");
	request.target = target;
	int err = ask(c->api, &node_id, !c->is_for_a_node, &request,
		      &(struct patience){.answer_ns = ANSWER_NS, .catch_up_ns = CATCH_UP_NS}, reply, NULL,
		      &c->why);
	free(target);
	struct js *error = !err && reply->status == 404 && reply->body
				   ? js_load(reply->body, reply->body_len_bytes)
				   : NULL;
	if (document_is(error, "reason",
			"NoSuchRoute")) { /* during an upgrade. A 404 would say that the volume is gone */
		char node[NODE_NAME_SIZE], message[NODE_NAME_SIZE + 120];
		snprintf(message, sizeof(message),
			 "node %s has the volume, but runs an older version of Oxbow, which cannot do this",
			 node_call(c->api->node, &node_id, node));
		api_reply_free(reply);
		api_reply_error(reply, 409, OXE_UNSUPPORTED, message, "upgrade that node");
	}
	js_free(error);
	return err;
}

int call_forward(struct call *c, const struct uuid *node_id)
{
	char name[NODE_NAME_SIZE];
	why_set(&c->why, OXE_NOTREADY, "this is for node %s, which cannot be asked from here",
		node_call(c->api->node, node_id, name));
	why_hint(&c->why, "'oxbow node list' shows the health and address of each node");
	c->why.elsewhere_id = *node_id;
	c->is_for_a_node = true;
	return OXE_NOTREADY;
}

void query_add(struct text *target, const char *before, const char *value)
{
	static const char plain[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~";
	text_add(target, before);
	for (; *value; value++) {
		if (strchr(plain, *value))
			text_add_bytes(target, value, 1);
		else
			text_printf(target, "%%%02X", (unsigned char)*value);
	}
}

int api_ask(struct api *api, const struct api_caller *caller, const char *method, const char *target,
	    struct js *body, struct js **answer)
{
	char *text = body ? js_print(body, false) : NULL;
	struct api_reply reply = {0};
	api_handle(api, &(struct api_request){caller, method, target, text, text ? strlen(text) : 0}, &reply);
	const int status = reply.status;
	*answer = reply.body ? js_load(reply.body, reply.body_len_bytes) : NULL;
	api_reply_free(&reply);
	js_free(body);
	free(text);
	return status;
}

int elsewhere_send(struct api *api, const struct uuid *node_id, const char *method, const char *target,
		   struct js *body, uint64_t timeout_ns, struct js **answer, struct node_why *why)
{
	static const struct api_caller caller = {API_OPERATE, "oxbowd"};
	char *text = body ? js_print(body, false) : NULL, node[NODE_NAME_SIZE];
	const struct api_request request = {.caller = &caller,
					    .method = method,
					    .target = target,
					    .body = text,
					    .body_len_bytes = text ? strlen(text) : 0};
	struct api_reply reply = {0};
	js_free(body);
	why_set(why, OXE_NOTREADY, "node %s has no address yet", node_call(api->node, node_id, node));
	int err = ask(api, node_id, false, &request, &(struct patience){.answer_ns = timeout_ns}, &reply,
		      NULL, why);
	int status = err ? 0 : reply.status;
	*answer = reply.body ? js_load(reply.body, reply.body_len_bytes) : NULL;
	api_reply_free(&reply);
	free(text);
	return status;
}

/* ---- what several nodes know a part of ------------------------------------------------------------------------------------------ */

struct asking {
	struct api *api;
	const struct api_caller *caller;
	uint64_t connect_ns, deadline_ns;
	const char *method, *target, *body;
	struct elsewhere_node *node;
	struct api_reply reply;
	struct rt_group *all;
};

/* By a worker: it may be long. */
static void parse_run(void *arg)
{
	struct asking *a = arg;
	a->node->answer = js_load(a->reply.body, a->reply.body_len_bytes);
}

/* ELSEWHERE_MAX: it has none. */
static uint32_t unreachable_slot(const struct api *api, const struct uuid *node_id)
{
	uint32_t i = 0;
	while (i < ELSEWHERE_MAX && !uuid_equal(&api->unreachable[i].id, node_id))
		i++;
	return i;
}

/* The node may have been back while nobody asked it. Its heartbeat tells: it began anew, or it outlived the last failure. */
static bool outage_goes_on(const struct api *api, const struct unreachable *u, uint64_t now_ns)
{
	const struct facts *facts = node_facts(api->node);
	const struct fact_sign *sign = facts ? facts_sign(facts, &u->id) : NULL;
	if (sign && !sign->is_there)
		return sign->since_ns <= u->last_ns + node_heartbeat_ttl_s(api->node) * NS_PER_S + EXPIRY_NS;
	return (!sign || sign->since_ns <= u->last_ns) && now_ns < u->last_ns + RECENT_NS;
}

uint64_t elsewhere_unreachable_since(const struct api *api, const struct uuid *node_id)
{
	uint32_t i = unreachable_slot(api, node_id);
	return i < ELSEWHERE_MAX && outage_goes_on(api, &api->unreachable[i], rt_now_ns(node_rt(api->node)))
		       ? api->unreachable[i].since_ns
		       : UINT64_MAX;
}

static void outcome_note(struct api *api, const struct elsewhere_node *node, uint64_t asked_ns)
{
	uint32_t i = unreachable_slot(api, &node->id);
	if (node->is_unreachable) /* the next answer can say whether other nodes reach it */
		reach_ask(api->node, &node->id);
	if (i == ELSEWHERE_MAX && !node->is_unreachable)
		return;
	if (i == ELSEWHERE_MAX) {
		i = 0;
		for (uint32_t k = 1; k < ELSEWHERE_MAX; k++)
			i = api->unreachable[k].last_ns < api->unreachable[i].last_ns ? k : i;
	}
	struct unreachable *u = &api->unreachable[i];
	bool goes_on = uuid_equal(&u->id, &node->id) && outage_goes_on(api, u, asked_ns);
	if (node->is_unreachable)
		*u = (struct unreachable){node->id, goes_on ? u->since_ns : asked_ns,
					  rt_now_ns(node_rt(api->node))};
	else
		*u = (struct unreachable){0};
}

static void asking_main(void *arg)
{
	struct asking *a = arg;
	struct node *n = a->api->node;
	struct node_why why = {0};
	const struct api_request request = {.caller = a->caller,
					    .method = a->method,
					    .target = a->target,
					    .body = a->body,
					    .body_len_bytes = a->body ? strlen(a->body) : 0,
					    .is_passed_on = true};
	uint64_t asked_ns = rt_now_ns(node_rt(n));
	uint32_t slot = unreachable_slot(a->api, &a->node->id);
	bool is_doubtful =
		(slot < ELSEWHERE_MAX && asked_ns < a->api->unreachable[slot].last_ns + RECENT_NS) ||
		!node_is_alive(n, &a->node->id);
	const struct patience patience = {is_doubtful ? RETRY_CONNECT_NS : a->connect_ns, LIST_ANSWER_NS,
					  node_meta_is_usable(n) ? LIST_CATCH_UP_NS : 0, a->deadline_ns};
	int err = 0;
	a->node->lacks_records = false;
	if (uuid_equal(&a->node->id, node_id(n)))
		api_handle(a->api, &request, &a->reply);
	else
		err = ask(a->api, &a->node->id, false, &request, &patience, &a->reply,
			  &a->node->lacks_records, &why);
	a->node->asked_ns = asked_ns;
	a->node->replied_ns = rt_now_exact_ns(node_rt(n));
	a->node->status = err ? 0 : a->reply.status;
	a->node->is_unreachable = err && *why.message; /* no message: it has no address to ask */
	a->node->has_timed_out =
		a->node->is_unreachable && a->node->replied_ns >= asked_ns + RETRY_CONNECT_NS;
	outcome_note(a->api, a->node, asked_ns);
	if (!err && a->reply.status == 200 && a->reply.body)
		rt_offload(parse_run, a);
	if (!err)
		api_reply_free(&a->reply);
	group_done(a->all);
	free(a);
}

/* e->count: it is not among them. */
static uint32_t index_of(const struct elsewhere *e, const struct uuid *node_id)
{
	uint32_t i = 0;
	while (i < e->count && !uuid_equal(&e->of[i].id, node_id))
		i++;
	return i;
}

void elsewhere_put(struct elsewhere *e, const struct uuid *node_id)
{
	if (index_of(e, node_id) == e->count && e->count < ELSEWHERE_MAX)
		e->of[e->count++] = (struct elsewhere_node){.id = *node_id};
}

struct all_nodes {
	char *here;
	struct elsewhere *others;
};

static bool node_add(void *ctx, const struct node_info *i)
{
	struct all_nodes *all = ctx;
	if (i->is_this)
		memcpy(all->here, i->name, NODE_NAME_SIZE);
	else if (i->is_alive)
		elsewhere_put(all->others, &i->id);
	return true;
}

struct elsewhere *elsewhere_all(const struct node *n, char here[NODE_NAME_SIZE])
{
	struct all_nodes all = {here, mem_zalloc(sizeof(*all.others))};
	here[0] = '\0';
	node_walk(n, node_add, &all);
	return all.others;
}

struct elsewhere *elsewhere_every(const struct node *n, const struct uuid *only_id)
{
	struct elsewhere *e = mem_zalloc(sizeof(*e));
	const struct facts *facts = node_facts(n);
	const struct fact_node *f;
	elsewhere_put(e, only_id ? only_id : node_id(n));
	if (facts && !only_id)
		list_for_each (f, &facts->nodes, link)
			elsewhere_put(e, &f->id);
	return e;
}

bool elsewhere_is_unknown(const struct api *api)
{
	struct node_cluster cluster;
	if (node_facts(api->node))
		return false;
	node_cluster_look(api->node, &cluster);
	return cluster.has_etcd || cluster.is_kubernetes || !uuid_is_nil(&api->tokens.cluster_id);
}

struct js *elsewhere_unknown_add(const struct api *api, struct js *names)
{
	if (elsewhere_is_unknown(api))
		js_push_text(names, "all other nodes");
	return names;
}

void elsewhere_change(struct elsewhere *e, const char *method, struct js *body)
{
	e->method = method;
	e->body = js_print(body, false);
	js_free(body);
}

struct js *elsewhere_left_out(const struct api *api, const struct elsewhere *e)
{
	char name[NODE_NAME_SIZE];
	struct js *names = js_array();
	for (uint32_t i = 0; i < e->count; i++)
		if (!e->of[i].answer)
			js_push_text(names, node_call(api->node, &e->of[i].id, name));
	return names;
}

void elsewhere_fetch(struct api *api, const struct api_caller *caller, struct elsewhere *e,
		     const char *target, uint64_t connect_ns)
{
	struct rt_group all;
	group_init(&all);
	for (uint32_t i = 0; i < e->count; i++) {
		if (e->of[i].answer || e->of[i].is_unreachable)
			continue;
		struct asking *a = mem_zalloc(sizeof(*a));
		*a = (struct asking){.api = api,
				     .caller = caller,
				     .connect_ns = connect_ns,
				     .deadline_ns = e->deadline_ns,
				     .method = e->method ? e->method : "GET",
				     .target = e->of[i].target ? e->of[i].target : target,
				     .body = e->body,
				     .node = &e->of[i],
				     .all = &all};
		group_add(&all, 1);
		fiber_spawn_big(node_rt(api->node), "ask", asking_main, a);
	}
	group_wait(&all);
}

void elsewhere_get(struct call *c, struct elsewhere *e, const char *target)
{
	if (!c->request->is_passed_on)
		elsewhere_fetch(c->api, c->request->caller, e, target, 0);
}

const struct elsewhere_node *elsewhere_find(const struct elsewhere *e, const struct uuid *node_id)
{
	uint32_t i = index_of(e, node_id);
	return i < e->count ? &e->of[i] : NULL;
}

struct js *elsewhere_answer(const struct elsewhere *e, const struct uuid *node_id)
{
	uint32_t i = index_of(e, node_id);
	return i < e->count ? e->of[i].answer : NULL;
}

void elsewhere_free(struct elsewhere *e)
{
	for (uint32_t i = 0; i < e->count; i++) {
		js_free(e->of[i].answer);
		free(e->of[i].target);
	}
	free(e->body);
	free(e);
}

/* ---- at the other end -------------------------------------------------------------------------------------------------------- */

/* `rest` is what follows the question's line. */
static void question_run(struct api *api, const struct js *q, const char *rest, size_t rest_bytes,
			 enum api_role most, struct api_reply *reply)
{
	if (js_get(q, SUCCESSOR_FIELD)) {
		successor_connect(api->node, js_get(q, SUCCESSOR_FIELD));
		*reply = (struct api_reply){.status = 200, .body = mem_strdup("{}"), .body_len_bytes = 2};
		return;
	}
	struct api_caller caller = {0};
	uint64_t data_bytes = 0;
	const bool has_bytes = js_u64(js_get(q, "data_bytes"), &data_bytes);
	const char *body = has_bytes ? rest : document_text(q, "body");
	uint8_t first_digest[DIGEST_BYTES];
	const bool has_digest = hex_parse(document_text(q, "digest"), first_digest, DIGEST_BYTES);
	const struct api_request request = {.caller = &caller,
					    .method = document_text(q, "method"),
					    .target = document_text(q, "target"),
					    .body = body,
					    .body_len_bytes = has_bytes ? data_bytes : strlen(body),
					    .request_id = js_text(js_get(q, "request_id")),
					    .first_digest = has_digest ? first_digest : NULL,
					    .is_passed_on = true,
					    .has_bytes = has_bytes};
	if (api_role_parse(document_text(q, "role"), &caller.role) != 0 || data_bytes > rest_bytes ||
	    strlen(request.target) >= API_TARGET_MAX_BYTES) {
		api_reply_error(reply, 400, OXE_INVAL, "cannot parse a request forwarded by another node",
				"check that all nodes run compatible versions");
		return;
	}
	snprintf(caller.name, sizeof(caller.name), "%.120s, via another node", document_text(q, "caller"));
	/* An operator can add to the audit trail anyway, and it must outlive its node. */
	const bool is_capped = caller.role > most && strcmp(request.target, "/v1/audit-copies") != 0;
	caller.role = is_capped ? most : caller.role;
	api_handle(api, &request, reply);
	if (is_capped && reply->status == 403) {
		char name[NODE_NAME_SIZE], message[NODE_NAME_SIZE + 120];
		snprintf(message, sizeof(message),
			 "node %s takes no admin requests from other machines, because it has no cluster "
			 "secret",
			 node_call(api->node, node_id(api->node), name));
		api_reply_free(reply);
		api_reply_error(
			reply, 403, OXE_PERM, message,
			"run the command on that node, or give all nodes the same --cluster-secret-file");
	}
}

static uint32_t answer_up_to(struct api *api, enum api_role most, const char *question, size_t len_bytes,
			     struct text *answer)
{
	char why[200];
	struct js *q = NULL;
	struct api_reply reply = {0};
	const char *line_end = question ? memchr(question, '\n', len_bytes) : NULL;
	const size_t line_bytes = line_end ? (size_t)(line_end - question) + 1 : len_bytes;
	if (!question)
		api_reply_error(&reply, 403, OXE_PERM,
				"the request does not come from a node of this cluster", "");
	else if (js_parse(question, line_bytes, &q, why, sizeof(why)) != 0)
		api_reply_error(&reply, 400, OXE_INVAL, why, "");
	else
		question_run(api, q, question + line_bytes, len_bytes - line_bytes, most, &reply);
	text_printf(answer, "%llu", question ? (unsigned long long)node_store_revision(api->node) : 0ull);
	if (js_get(q, "data_bytes") && reply.content_type && strcmp(reply.content_type, API_BYTES_TYPE) == 0)
		text_printf(answer, " %zu", reply.body_len_bytes);
	text_add(answer, "\n");
	if (!reply.stream)
		text_add_bytes(answer, reply.body, reply.body_len_bytes);
	js_free(q);
	uint32_t status = (uint32_t)reply.status;
	api_reply_free(&reply);
	return status;
}

uint32_t question_answer(struct api *api, const char *question, size_t len_bytes, struct text *answer)
{
	return answer_up_to(api, API_ADMIN, question, len_bytes, answer);
}

bool api_is_node(void *ctx, const struct uuid *id)
{
	const struct api *api = ctx;
	return uuid_equal(id, node_id(api->node));
}

uint32_t api_answer(void *ctx, const char *text, size_t len_bytes, struct text *answer)
{
	struct api *api = ctx;
	if (outage_answer(api, text, len_bytes, answer))
		return 200;
	const char *question = node_question(api->node, text, len_bytes);
	if (question && detours_answer(api->node, question, len_bytes - (size_t)(question - text), answer))
		return 200;
	return question_answer(api, question, question ? len_bytes - (size_t)(question - text) : 0, answer);
}

/* The key has crossed the network in clear, so whoever listens there has it too. */
uint32_t api_answer_unproven(void *ctx, const char *text, size_t len_bytes, struct text *answer)
{
	struct api *api = ctx;
	if (outage_answer(api, text, len_bytes, answer))
		return 200;
	const char *question = node_question(api->node, text, len_bytes);
	if (question && detours_answer(api->node, question, len_bytes - (size_t)(question - text), answer))
		return 200;
	return answer_up_to(api, API_OPERATE, question, question ? len_bytes - (size_t)(question - text) : 0,
			    answer);
}
