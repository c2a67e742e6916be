/*
 * managed_survey.c: what daemons ask each other when there may be no metastore; see managed.h.
 *
 * They use the API on CLUSTER_API_PORT, and know only its address. The server shows a certificate from the cluster's CA. The caller shows a token
 * that follows from that CA's key, which gives it nothing new: with the key it could write any token into etcd.
 */
#include "daemon/etcd/managed_impl.h"

#include "control/record/document.h"
#include "daemon/etcd/etcd_pki.h"

#include <stdio.h>

#define ASK_MS	      20000
#define RECOVER_MS    120000
#define CONNECT_NS    (3 * NS_PER_S)
#define ADDRESSES_MAX 100 /* in a question */

void managed_nodes_admit(void)
{
	char token[ETCD_KEY_DIGEST_SIZE] = "", next_token[ETCD_KEY_DIGEST_SIZE] = "";
	if (managed.now.is_joined) {
		etcd_ca_token(&managed.now.state.ca, token);
		etcd_ca_token(&managed.now.state.next_ca, next_token);
	}
	api_cluster_admit(token, next_token);
}

/* ---- answering ---- */

int managed_offer_find(const struct standing *s, struct offer *out, char *words)
{
	char name[ETCD_PATH_SIZE] = "", voter_name[ETCD_PATH_SIZE];
	struct etcd_host_files files;
	const struct etcd_member *own = standing_member(s);
	*out = (struct offer){0};
	etcd_host_look(own ? etcd_host_data_name(&s->state, own, name) : NULL, &files);
	/* A node with a new address has the data of the member at its old one. */
	if (!files.has_data)
		snprintf(name, sizeof(name), "%s",
			 etcd_host_data_is_of(files.other_data, &s->state) ? files.other_data : "");
	if ((*name || *files.snapshot) && !etcd_host_programs().can_restore) {
		snprintf(words, NODE_WORDS_SIZE, "etcd, etcdctl or etcdutl is not installed");
		return OXE_UNSUPPORTED;
	}
	snprintf(out->path, sizeof(out->path), "%s/member/snap/db", name);
	fmutex_lock(&managed.copying);
	const int err = *name ? etcd_host_revision_of_copy(out->path, &out->revision, words) : 0;
	fmutex_unlock(&managed.copying);
	for (const struct etcd_member *m = s->state.members; m < s->state.members + s->state.member_count;
	     m++)
		out->is_of_voter |= !m->is_learner && out->revision > EMPTY_REVISION &&
				    strcmp(name, etcd_host_data_name(&s->state, m, voter_name)) == 0;

	/* A learner that never caught up has a database too, so the revisions decide. Those of an earlier generation do not compare. */
	uint64_t snapshot_revision = *files.snapshot ? etcd_host_revision(files.snapshot) : 0;
	if (files.snapshot_generation != s->state.generation)
		snapshot_revision = u64_min(snapshot_revision, EMPTY_REVISION + 1);
	if (snapshot_revision > out->revision) {
		out->is_snapshot = true;
		out->revision = snapshot_revision;
		out->snapshot_wall_ns = files.snapshot_wall_ns;
		snprintf(out->path, sizeof(out->path), "%s", files.snapshot);
	}
	return err;
}

/* The first of the cluster's ports in the question that takes no connection; 0: none. */
static uint64_t closed_port_find(const char *address, const char *ports)
{
	struct rt *rt = node_rt(managed.node);
	for (unsigned port = CLUSTER_NVME_PORT; port <= ETCD_PEER_PORT; port++) {
		char url[ETCD_URL_SIZE], number[8];
		struct rt_conn *conn;
		snprintf(number, sizeof(number), "%u", port);
		if (!strstr(ports, number))
			continue;
		if (rt_connect(rt, etcd_url("tcp:", address, port, url), rt_now_exact_ns(rt) + CONNECT_NS,
			       &conn) != 0)
			return port;
		rt_conn_close(conn);
	}
	return 0;
}

int managed_survey_answer(const struct node_survey *question, struct js *result, struct node_why *why)
{
	char address[ETCD_ADDRESS_SIZE], peer[ETCD_ADDRESS_SIZE], name[NODE_NAME_SIZE],
		words[NODE_WORDS_SIZE];
	struct offer offer = {0};
	if (!managed.now.is_joined)
		return not_managed(why);
	if (!etcd_address_parse(question->address, address))
		return why_set(why, OXE_INVAL, "\"address\" is not an IP address");
	struct standing *s = standing_copy();
	int err = 0;
	if (question->peers) {
		struct text told = {0};
		text_add(&told, address);
		for (size_t i = 0; i < js_length(question->peers); i++)
			if (etcd_address_parse(js_text(js_at(question->peers, i)), peer) &&
			    told.len_bytes + 1 + strlen(peer) < sizeof(managed.told))
				text_printf(&told, ",%s", peer);
		snprintf(managed.told, sizeof(managed.told), "%s", text_get(&told));
		text_free(&told);
		if (managed_offer_find(s, &offer, words) != 0)
			err = why_set(why, OXE_FAILED, "%s", words);
	}
	js_set_uuid(result, "node_id", node_id(managed.node));
	js_set_text(result, "node", node_call(managed.node, node_id(managed.node), name));
	js_set_u64(result, "generation", s->state.generation);
	js_set_bool(result, "has_metastore", node_meta_is_usable(managed.node));
	js_set_u64(result, "revision", offer.revision);
	js_set_bool(result, "is_snapshot", offer.is_snapshot);
	js_set_bool(result, "is_of_voter", offer.is_of_voter);
	js_set_u64(result, "closed_port", closed_port_find(address, question->ports));
	standing_free(s);
	return err;
}

/* ---- asking ---- */

struct question {
	struct etcd_http *http;
	const struct etcd_state *state;
	const char *path, *body;
	uint32_t limit_ms;
	struct survey_reply *reply;
	struct rt_group *all; /* or NULL */

	long status;
	struct js *answer;
};

static void answer_read(void *ctx, long status, const char *text, size_t len_bytes)
{
	struct question *q = ctx;
	q->status = status;
	q->answer = js_load(text, len_bytes);
}

static void question_main(void *arg)
{
	static char json[] = "Content-Type: application/json";
	struct question *q = arg;
	struct survey_reply *r = q->reply;
	char origin[ETCD_URL_SIZE], token[ETCD_KEY_DIGEST_SIZE], id[UUID_TEXT_LEN + 1];
	etcd_ca_token(q->state->rotation == ROTATION_USE_NEXT ? &q->state->next_ca : &q->state->ca, token);
	char *url = mem_printf("%s/v1/cluster/%s", etcd_url("https://", r->address, CLUSTER_API_PORT, origin),
			       q->path);
	char *const headers[] = {mem_printf("Authorization: Bearer %s", token), json, NULL};
	struct etcd_call call = {.url = url,
				 .body = q->body,
				 .headers = headers,
				 .limit_ms = q->limit_ms,
				 .handshake_ms = ASK_MS / 4,
				 .read = answer_read,
				 .ctx = q};
	etcd_http_call(q->http, &call);
	const struct js *a = q->answer;
	r->outcome = call.outcome == ETCD_UNSENT	    ? SURVEY_ABSENT
		     : q->status == 200			    ? SURVEY_REPLIED
		     : q->status == 401 || q->status == 429 ? SURVEY_REFUSED
							    : SURVEY_FAILED;
	text_utf8(r->words, sizeof(r->words), *call.words ? call.words : document_text(a, "message"));
	text_utf8(r->name, sizeof(r->name),
		  r->outcome == SURVEY_REPLIED ? document_text(a, "node") : r->address);
	r->is_this_node = strcmp(document_text(a, "node_id"), uuid_format(node_id(managed.node), id)) == 0;
	r->has_metastore = js_true(js_get(a, "has_metastore"));
	r->generation = document_u64(a, "generation");
	r->closed_port = document_u64(a, "closed_port");
	r->offer = (struct offer){.revision = document_u64(a, "revision"),
				  .is_snapshot = js_true(js_get(a, "is_snapshot")),
				  .is_of_voter = js_true(js_get(a, "is_of_voter"))};
	js_free(q->answer);
	free(call.server_certificate);
	ticket_text_free(headers[0]);
	free(url);
	if (q->all)
		group_done(q->all);
}

static struct etcd_http *api_client_new(const struct ticket *ticket, const struct etcd_state *state)
{
	char *ca = managed_api_trusted(ticket, state);
	struct etcd_http *http = etcd_http_new(&(struct etcd_tls){.ca = ca});
	free(ca);
	return http;
}

void managed_survey_take(struct survey *survey, const char *addresses)
{
	struct rt_group all;
	struct js *body = js_object(), *peers = js_array();
	char *list = mem_strdup(addresses), *rest = list;
	survey->replies = NULL;
	survey->count = 0;
	js_push_text(peers, survey->own_address);
	for (const char *peer; (peer = strsep(&rest, ","));) {
		struct survey_reply reply = {0};
		bool is_new = etcd_address_parse(peer, reply.address) &&
			      strcmp(reply.address, survey->own_address) != 0;
		for (size_t i = 0; is_new && i < survey->count; i++)
			is_new = strcmp(survey->replies[i].address, reply.address) != 0;
		if (!is_new)
			continue;
		survey->replies = mem_realloc(survey->replies, (survey->count + 1) * sizeof(reply));
		survey->replies[survey->count++] = reply;
		if (js_length(peers) < ADDRESSES_MAX)
			js_push_text(peers, reply.address);
	}
	js_set_text(body, "address", survey->own_address);
	js_set_text(body, "ports", survey->ports);
	if (survey->wants_offers)
		js_set_also(body, "peers", peers);
	char *text = js_print(body, false);
	struct etcd_http *http = api_client_new(survey->ticket, survey->state);
	struct question *questions = mem_zalloc((survey->count + 1) * sizeof(*questions));
	group_init(&all);
	for (size_t i = 0; i < survey->count; i++) {
		questions[i] = (struct question){.http = http,
						 .state = survey->state,
						 .path = "survey",
						 .body = text,
						 .limit_ms = ASK_MS,
						 .reply = &survey->replies[i],
						 .all = &all};
		group_add(&all, 1);
		fiber_spawn_big(node_rt(managed.node), "etcd-survey", question_main, &questions[i]);
	}
	group_wait(&all);
	etcd_http_free(http);
	free(questions);
	free(text);
	free(list);
	js_free(peers);
	js_free(body);
}

int managed_recover_there(const struct standing *s, const char *address, char *words)
{
	struct survey_reply reply = {0};
	snprintf(reply.address, sizeof(reply.address), "%s", address);
	struct etcd_http *http = api_client_new(&s->ticket, &s->state);
	question_main(&(struct question){.http = http,
					 .state = &s->state,
					 .path = "recover",
					 .body = "{}",
					 .limit_ms = RECOVER_MS,
					 .reply = &reply});
	etcd_http_free(http);
	snprintf(words, NODE_WORDS_SIZE, "%s", reply.words);
	return reply.outcome == SURVEY_REPLIED ? 0 : OXE_FAILED;
}
