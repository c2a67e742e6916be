/*
 * api_releases.c: keeps a node's record from claiming a later release than its daemon runs.
 *
 * A daemon rewrites its record only if a field that it knows has changed, so after a downgrade the record still describes the newer one. Since 0.3.0
 * a heartbeat names its daemon's release. Those of 0.1.0 and 0.2.0 look alike, and both call themselves 0.1.0, so such a daemon is asked for a
 * route that only 0.2.0 has, once for each lease of its heartbeat.
 *
 * The record is corrected, and not only this node's table, so that it stays right while that node is down, and for nodes that run 0.2.0.
 * A daemon whose record claims too little registers again by itself.
 */
#include "control/api/route.h"

#include "base/log.h"
#include "control/record/record.h"

#define ANSWER_NS (2 * NS_PER_S)
#define RETRY_NS  NS_PER_S

/* What the daemon with this heartbeat has answered. */
struct answered {
	uint64_t lease;
	enum release release;
};

struct releases {
	struct api *api;
	struct answered answers[ELSEWHERE_MAX]; /* a ring */
	size_t answer_count;
};

/* Of the daemon whose heartbeat is `sign`. RELEASE_CURRENT: nothing is known against the record. Suspends. */
static enum release release_running(struct releases *r, struct fact_sign sign)
{
	struct node_why why;
	struct js *body;
	if (sign.release != RELEASE_0_1)
		return sign.release;
	for (size_t i = 0; i < u64_min(r->answer_count, ELSEWHERE_MAX); i++)
		if (r->answers[i].lease == sign.lease)
			return r->answers[i].release;
	int status =
		elsewhere_send(r->api, &sign.id, "GET", "/v1/cluster/settings", NULL, ANSWER_NS, &body, &why);
	js_free(body);
	if (status == 200 || status == 404) {
		enum release release = status == 200 ? RELEASE_0_2 : RELEASE_0_1;
		r->answers[r->answer_count++ % ELSEWHERE_MAX] = (struct answered){sign.lease, release};
		return release;
	}
	const struct fact_node *f = facts_node(node_facts(r->api->node), &sign.id);
	bool is_downgraded =
		f && release_has(f->release, FEATURE_NAMED_RELEASE) && f->revision < sign.revision;
	return is_downgraded ? RELEASE_0_1 : RELEASE_CURRENT;
}

/* Suspends. */
static void record_correct(struct releases *r, const struct uuid *id)
{
	struct node *n = r->api->node;
	char node_key[FACT_KEY_SIZE], alive_key[FACT_KEY_SIZE];
	struct node_why why;
	const struct fact_sign *sign = facts_sign(node_facts(n), id);
	if (!sign || !sign->is_there)
		return;
	const uint64_t sign_revision = sign->revision;
	const enum release release = release_running(r, *sign);
	const struct fact_node *f = facts_node(node_facts(n), id);
	if (!f || f->release <= release)
		return;

	struct fact_node next = *f;
	next.release = release;
	if (release == RELEASE_0_1) { /* it has no master keys and no limits, and announces no restarts */
		memset(next.master_key_ids, 0, sizeof(next.master_key_ids));
		next.volumes_max = next.replicas_max = next.connections_max = next.reactors = 0;
		next.is_restarting = false;
		next.boot_id = (struct uuid){0};
	}
	fact_key(node_key, "node", id);
	fact_key(alive_key, "alive", id);
	char *value = fact_node_value(&next);
	const struct meta_compare compares[] = {{.key = node_key, .mod_revision = f->revision},
						{.key = alive_key, .mod_revision = sign_revision}};
	const struct meta_write write = {.key = node_key, .value = value, .value_len_bytes = strlen(value)};
	if (node_meta_commit(n, &(struct meta_txn){compares, ARRAY_COUNT(compares), &write, 1}, "the node",
			     &why) == 0)
		LOG_WARN("node.downgraded", "the node runs an older release than before", F_UUID("node", id),
			 F_STR("node_name", next.name));
	free(value);
}

static void releases_main(void *arg)
{
	struct releases *r = arg;
	struct node *n = r->api->node;
	while (!node_is_stopping(n)) {
		struct id_list doubted = {0};
		const struct fact_node *f;
		const uint64_t revision = node_facts_revision(n);
		const struct facts *facts = node_facts(n);
		if (!facts) {
			fiber_sleep(RETRY_NS / 10);
			continue;
		}
		list_for_each (f, &facts->nodes, link) {
			const struct fact_sign *sign = facts_sign(facts, &f->id);
			if (sign && sign->is_there && sign->release < f->release &&
			    !uuid_equal(&f->id, node_id(n)))
				id_push(&doubted, &f->id);
		}
		for (size_t i = 0; i < doubted.count && node_meta_is_usable(n) && !node_is_stopping(n); i++)
			record_correct(r, &doubted.ids[i]);
		free(doubted.ids);
		node_facts_wait(n, revision, doubted.count ? rt_now_ns(node_rt(n)) + RETRY_NS : UINT64_MAX);
	}
	free(r);
}

void api_releases_start(struct api *api)
{
	struct releases *r = mem_zalloc(sizeof(*r));
	r->api = api;
	fiber_spawn_big(node_rt(api->node), "releases", releases_main, r);
}
