/* etcd_admin.c: see etcd_admin.h. */
#include "daemon/etcd/etcd_admin.h"

#include "base/address.h"
#include "base/base64.h"
#include "control/meta/etcd/meta_etcd.h"

#include <stdio.h>

#define READ_MS		2000
#define KEEP_UP_LOOK_NS (100 * NS_PER_MS)

struct reply {
	long status;
	struct js *value;
};

static void reply_read(void *ctx, long status, const char *text, size_t len_bytes)
{
	*(struct reply *)ctx = (struct reply){status, js_load(text, len_bytes)};
}

struct js *etcd_admin_call(struct etcd_http *http, const char *address, const char *path, char *body,
			   uint32_t limit_ms, char words[ETCD_HTTP_WORDS_SIZE])
{
	/* Without the usual header, by which a member that has no leader refuses to answer. */
	static char no_accept[] = "Accept:";
	static char *const headers[] = {no_accept, NULL};
	char origin[ETCD_URL_SIZE];
	struct reply reply = {0};
	char *url = mem_printf("%s/v3/%s", etcd_url("https://", address, ETCD_CLIENT_PORT, origin), path);
	struct etcd_call call = {.url = url,
				 .body = body,
				 .headers = headers,
				 .limit_ms = limit_ms,
				 .may_be_resent = true, /* etcd refuses a change that it has made already */
				 .read = reply_read,
				 .ctx = &reply};
	etcd_http_call(http, &call);
	free(call.server_certificate);
	free(url);
	free(body);
	if (reply.status == 200 && js_is_object(reply.value))
		return reply.value;
	const char *refusal = js_text(js_get(reply.value, "message"));
	snprintf(words, ETCD_HTTP_WORDS_SIZE, "%s",
		 refusal       ? refusal
		 : *call.words ? call.words
			       : "the answer is not etcd's");
	js_free(reply.value);
	return NULL;
}

struct etcd_status etcd_admin_status(struct etcd_http *http, const char *address)
{
	char words[ETCD_HTTP_WORDS_SIZE];
	struct js *answer =
		etcd_admin_call(http, address, "maintenance/status", mem_strdup("{}"), READ_MS, words);
	const struct js *header = js_get(answer, "header");
	const uint64_t leader = etcd_number(answer, "leader");
	const struct etcd_status status = {.answers = answer != NULL,
					   .has_leader = leader != 0,
					   .is_leader = leader && leader == etcd_number(header, "member_id"),
					   .revision = etcd_number(header, "revision"),
					   .committed = etcd_number(answer, "raftIndex"),
					   .applied = etcd_number(answer, "raftAppliedIndex"),
					   .size_bytes = etcd_number(answer, "dbSize"),
					   .used_bytes = etcd_number(answer, "dbSizeInUse")};
	js_free(answer);
	return status;
}

bool etcd_admin_commits(struct etcd_http *http, const char *address)
{
	char words[ETCD_HTTP_WORDS_SIZE];
	struct js *answer = etcd_admin_call(http, address, "kv/deleterange",
					    meta_etcd_probe_text(META_ETCD_SPACE), READ_MS, words);
	const bool commits = answer != NULL;
	js_free(answer);
	return commits;
}

bool etcd_admin_keeps_up(struct etcd_http *http, const char *address, struct etcd_status status,
			 uint64_t index)
{
	const uint64_t end_ns = rt_now_ns(rt_current()) + READ_MS * NS_PER_MS;
	while (status.has_leader && status.applied < index && rt_now_ns(rt_current()) < end_ns) {
		fiber_sleep(KEEP_UP_LOOK_NS);
		status = etcd_admin_status(http, address);
	}
	return status.has_leader && status.applied >= index;
}

unsigned etcd_admin_version(struct etcd_http *http, const char *address)
{
	char origin[ETCD_URL_SIZE];
	struct reply reply = {0};
	char *url = mem_printf("%s/version", etcd_url("https://", address, ETCD_CLIENT_PORT, origin));
	struct etcd_call call = {.url = url,
				 .method = "GET",
				 .limit_ms = READ_MS,
				 .may_be_resent = true,
				 .read = reply_read,
				 .ctx = &reply};
	etcd_http_call(http, &call);
	const unsigned version = etcd_version_parse(js_text(js_get(reply.value, "etcdcluster")));
	js_free(reply.value);
	free(call.server_certificate);
	free(url);
	return version >= ETCD_VERSION_MIN ? version : 0; /* a new cluster says 3.0 at first */
}

enum etcd_presence etcd_admin_presence(struct etcd_http *http, const char *address)
{
	char origin[ETCD_URL_SIZE];
	char *url = mem_printf("%s/version", etcd_url("https://", address, ETCD_PEER_PORT, origin));
	struct etcd_call call = {.url = url, .method = "GET", .limit_ms = READ_MS, .may_be_resent = true};
	etcd_http_call(http, &call);
	free(call.server_certificate);
	free(url);
	/* A member that refuses this node's certificate may only mind its address. */
	return call.outcome == ETCD_ANSWERED ? ETCD_RUNNING
	       : call.is_unverified	     ? ETCD_OTHER_CA
					     : ETCD_ABSENT;
}

static int member_read(const struct js *value, const struct etcd_state *known, struct etcd_member *out)
{
	struct net_address peer;
	const char *url = js_text(js_at(js_get(value, "peerURLs"), 0));
	*out = (struct etcd_member){.id = etcd_number(value, "ID"),
				    .since = known->serial + 1,
				    .is_learner = js_true(js_get(value, "isLearner")),
				    .is_started = js_text(js_get(value, "name")) != NULL};
	if (!url || address_read(url, (struct address_form){"https"}, &peer) != 0 ||
	    !etcd_address_parse(peer.host, out->address))
		return OXE_PROTO;
	const struct etcd_member *before = etcd_state_member(known, out->address);
	if (before && (!before->id || before->id == out->id)) {
		out->since = before->since;
		out->is_started |= before->is_started;
	}
	return 0;
}

int etcd_admin_members(struct etcd_http *http, const char *address, struct etcd_state *state)
{
	char words[ETCD_HTTP_WORDS_SIZE];
	struct etcd_member members[ETCD_MEMBERS_MAX] = {0};
	struct js *answer =
		etcd_admin_call(http, address, "cluster/member/list", mem_strdup("{}"), READ_MS, words);
	const struct js *list = js_get(answer, "members");
	const uint64_t etcd_id = etcd_number(js_get(answer, "header"), "cluster_id");
	const size_t count = js_length(list);
	int err = !answer					? OXE_NOTREADY
		  : !count || count > ETCD_MEMBERS_MAX		? OXE_PROTO
		  : state->etcd_id && state->etcd_id != etcd_id ? OXE_DIFFERS
								: 0;
	for (size_t i = 0; !err && i < count; i++)
		err = member_read(js_at(list, i), state, &members[i]);
	js_free(answer);
	if (err)
		return err;
	memcpy(state->members, members, sizeof(members));
	state->member_count = count;
	state->etcd_id = etcd_id;
	return 0;
}

int etcd_admin_record(struct etcd_http *http, const char *address, struct etcd_state *out)
{
	static const char key[] = META_ETCD_SPACE "etcd/" ETCD_RECORD_NAME;
	char words[ETCD_HTTP_WORDS_SIZE], key_text[BASE64_TEXT_SIZE(sizeof(key))];
	char *body = mem_printf("{\"key\":\"%s\",\"serializable\":true}",
				base64_encode(key, strlen(key), key_text));
	struct js *answer = etcd_admin_call(http, address, "kv/range", body, READ_MS, words);
	const char *encoded = js_text(js_get(js_at(js_get(answer, "kvs"), 0), "value"));
	int err = OXE_NOENT;
	if (encoded) {
		size_t len_bytes;
		char *text = mem_alloc(BASE64_BYTES_MAX(strlen(encoded)) + 1);
		struct js *value = base64_decode(encoded, strlen(encoded), text, &len_bytes) == 0
					   ? js_load(text, len_bytes)
					   : NULL;
		err = etcd_state_decode(value, out);
		js_free(value);
		free(text);
	}
	js_free(answer);
	return err;
}
