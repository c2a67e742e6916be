/*
 * upgrade_check.c: the start check. A daemon that replaces one of another release joins the cluster only if it can work with every node that runs.
 *
 * It asks each node whose record or heartbeat is of an earlier release. The first row that applies counts:
 *
 *     that node                                                       it is
 *     refuses the connection, or has not read the metastore           stopped: a heartbeat that it has is of a daemon that has ended
 *     cannot be asked, and has no heartbeat                           stopped
 *     cannot be asked                                                 unknown, until it answers or its heartbeat ends
 *     has this daemon's version                                       upgraded, and about to register
 *     runs a release before RELEASE_OLDEST_PEER                       too old
 *     has a pool of format 3                                          unconverted: no primary of this release writes to such a replica
 *     otherwise                                                       a peer
 *
 * So two upgraded daemons never wait for each other, and a stale heartbeat delays a start only if its machine is off.
 *
 * The daemon that finds no peer raises the record `format`, and no earlier release can use the metastore from then on. A later start does not
 * conclude that from missing heartbeats: after a power cut in the middle of an upgrade, the nodes of both releases have to come back.
 */
#include "control/cluster/cluster.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "control/peer/peer.h"
#include "control/record/document.h"

#include <stdio.h>

#define CONNECT_NS	  NS_PER_S
#define ANSWER_NS	  (10 * NS_PER_S)
#define UNKNOWN_PAUSE_NS  (200 * NS_PER_MS)
#define REFUSED_PAUSE_NS  NS_PER_S
#define METASTORE_WAIT_NS (2 * NS_PER_S) /* a managed etcd may need this daemon to start it */

/* Of the other nodes, the last in this order decides. */
enum standing { STOPPED_OR_UPGRADED, PEER, UNKNOWN, UNCONVERTED, TOO_OLD };

/* ---- asking the other nodes ---- */

struct inquiry {
	struct node *node;
	const struct fact_node *other;
	enum release release;
	bool has_heartbeat, has_address;
	struct rt_group *all;
	enum standing standing;
	char detail[160]; /* UNKNOWN: why. UNCONVERTED: the pool's name */
};

/* OXE_PERM: it has not read the metastore. */
static int other_get(struct inquiry *q, const char *target, struct js **body)
{
	struct rt *rt = q->node->options.rt;
	struct text question = {0}, answer = {0};
	uint32_t status;
	const char *secret = node_cluster_secret(q->node);
	const struct peer_options options = {.address = q->other->addresses[0],
					     .node_id = q->other->id,
					     .secret = secret,
					     .tls = secret != nullptr,
					     .connect_ns = CONNECT_NS,
					     .timeout_ns = ANSWER_NS,
					     .deadline_ns = rt_now_exact_ns(rt) + ANSWER_NS};
	text_printf(&question,
		    "%s\n{\"method\":\"GET\",\"target\":\"%s\",\"body\":\"\",\"caller\":\"oxbowd\","
		    "\"role\":\"read\"}",
		    uuid_format(&q->other->ask_key, (char[UUID_TEXT_LEN + 1]){}), target);
	int err = peer_ask(rt, &options, question.data, question.len_bytes, &answer, &status, q->detail);
	const char *json = strchr(text_get(&answer), '\n'); /* after the revision */
	*body = !err && status == 200 && json ? js_load(json, strlen(json)) : nullptr;
	if (!err && !*body) {
		snprintf(q->detail, sizeof(q->detail), "it answers with status %u", status);
		err = status == 403 && !strtoull(text_get(&answer), nullptr, 10) ? OXE_PERM : OXE_PROTO;
	}
	text_free(&question);
	text_free(&answer);
	return err;
}

static enum standing pools_judge(struct inquiry *q, const struct js *pools)
{
	enum standing standing = PEER;
	for (size_t i = 0; i < js_length(pools); i++) {
		const struct js *pool = js_at(pools, i);
		if (document_u64(js_get(pool, "format"), "version") == 3) {
			snprintf(q->detail, sizeof(q->detail), "%s", document_text(pool, "name"));
			return UNCONVERTED;
		}
		if (document_is(pool, "state", "recovering")) {
			snprintf(q->detail, sizeof(q->detail), "it is still opening pool %.100s",
				 document_text(pool, "name"));
			standing = UNKNOWN;
		}
	}
	return standing;
}

static enum standing other_judge(struct inquiry *q)
{
	struct rt *rt = q->node->options.rt;
	const bool is_supported = release_is_supported(q->release);
	if (!q->has_address) /* then no replica connects the two nodes, and its pools do not matter */
		return !q->has_heartbeat ? STOPPED_OR_UPGRADED : is_supported ? PEER : UNKNOWN;

	struct rt_conn *conn;
	struct js *body = nullptr;
	int err = rt_connect(rt, q->other->addresses[0], rt_now_exact_ns(rt) + CONNECT_NS, &conn);
	if (err == OXE_CLOSED)
		return STOPPED_OR_UPGRADED;
	if (err) {
		snprintf(q->detail, sizeof(q->detail), "cannot connect: %s", err_text(err));
	} else {
		rt_conn_close(conn);
		err = other_get(q, "/v1/version", &body);
	}
	const bool is_upgraded = !err && document_is(body, "version", OXBOW_VERSION);
	js_free(body);
	if (is_upgraded || err == OXE_PERM || (err && !q->has_heartbeat))
		return STOPPED_OR_UPGRADED;
	if (err)
		return UNKNOWN;
	if (!is_supported)
		return TOO_OLD;

	if (other_get(q, "/v1/pools", &body) != 0)
		return UNKNOWN;
	const enum standing standing = pools_judge(q, js_get(body, "pools"));
	js_free(body);
	return standing;
}

static void inquiry_main(void *arg)
{
	struct inquiry *q = arg;
	q->standing = other_judge(q);
	group_done(q->all);
}

/* A wildcard leads to this machine, and so only to another daemon on it. */
static bool has_usable_address(const struct node *n, const struct facts *facts, const struct fact_node *other)
{
	const struct fact_node *own = facts_node(facts, &n->id);
	if (!other->address_count || uuid_is_nil(&other->ask_key))
		return false;
	const char *address = other->addresses[0];
	if (!strstr(address, "tcp:0.0.0.0:") && !strstr(address, "tcp:[::]:"))
		return true;
	return uuid_equal(&other->boot_id, &n->options.boot_id) &&
	       !(own && own->address_count && strcmp(own->addresses[0], address) == 0);
}

static void refusal_tell(struct node *n, const char *hold, const struct inquiry *q)
{
	struct node_condition *c = &n->cluster->upgrade.refusal, before = *c;
	const char *name = q->other->name;
	c->reason = "OlderNodeRunning";
	if (q->standing == UNCONVERTED) {
		snprintf(c->message, sizeof(c->message),
			 "this node cannot join yet: node %s runs 0.5.0 and has a pool of format 3, %s", name,
			 q->detail);
		snprintf(c->hint, sizeof(c->hint),
			 "run 0.5.0's 'oxbow pool convert' on that node; or stop all nodes, upgrade them and "
			 "start them again. This daemon then goes on by itself");
	} else if (!release_is_supported(q->release)) {
		snprintf(c->message, sizeof(c->message),
			 "this node cannot join yet: node %s %s a release before 0.5.0", name,
			 q->standing == TOO_OLD ? "runs" : "still has the heartbeat of");
		snprintf(c->hint, sizeof(c->hint),
			 "stop all nodes, upgrade them and start them again. This daemon then goes on by "
			 "itself");
	} else {
		snprintf(c->message, sizeof(c->message),
			 "this node cannot join yet: node %s runs 0.5.0, and has not said which formats its "
			 "pools have: %s",
			 name, q->detail);
		snprintf(c->hint, sizeof(c->hint),
			 "if this lasts, check the network and the cluster secret, or stop that node");
	}
	node_hold(n, hold, c->reason, c->message, c->hint);
	if (strcmp(c->message, before.message) != 0)
		LOG_WARN("node.upgrade_refused", c->message, F_UUID("node", &q->other->id),
			 F_STR("hint", c->hint));
}

/* Above PEER, `hold` says why. The heartbeats of `facts` count only if those were just read. */
static enum standing others_judge(struct node *n, const struct facts *facts, bool is_fresh, const char *hold)
{
	struct rt_group all;
	struct inquiry *inquiries = nullptr;
	size_t count = 0;
	const struct fact_node *other;
	list_for_each (other, &facts->nodes, link) {
		const struct fact_sign *sign = facts_sign(facts, &other->id);
		const bool has_heartbeat = sign && sign->is_there;
		const enum release release = has_heartbeat ? sign->release : other->release;
		if (uuid_equal(&other->id, &n->id) || release_has(release, FEATURE_ONE_POOL_FORMAT))
			continue;
		inquiries = mem_realloc(inquiries, (count + 1) * sizeof(*inquiries));
		inquiries[count++] = (struct inquiry){.node = n,
						      .other = other,
						      .release = release,
						      .has_heartbeat = has_heartbeat && is_fresh,
						      .has_address = has_usable_address(n, facts, other),
						      .all = &all};
	}
	group_init(&all);
	for (size_t i = 0; i < count; i++) {
		group_add(&all, 1);
		fiber_spawn_big(n->options.rt, "upgrade-check", inquiry_main, &inquiries[i]);
	}
	group_wait(&all);

	const struct inquiry *worst = nullptr;
	for (size_t i = 0; i < count; i++)
		if (!worst || inquiries[i].standing > worst->standing)
			worst = &inquiries[i];
	const enum standing standing = worst ? worst->standing : STOPPED_OR_UPGRADED;
	if (standing > PEER)
		refusal_tell(n, hold, worst);
	free(inquiries);
	return standing;
}

/* Reads the records into `facts`, until no node is UNKNOWN. The client stays open meanwhile, because with SQLite and Kubernetes it is the clients
 * that end stale heartbeats, and this may be the only one. */
static int cluster_judge(struct node *n, struct meta *m, const char *hold, struct facts *facts,
			 uint64_t *revision, enum standing *standing)
{
	struct node_upgrade *u = &n->cluster->upgrade;
	for (;;) {
		const int err = node_facts_read(n, m, facts, revision);
		if (err)
			return err;
		if (n->meta->leaving || (u->is_early && !u->holds_start))
			return OXE_CANCELLED;
		u->has_read = true;

		const struct fact_node *own = facts_node(facts, &n->id);
		if (facts->store_format == STORE_FORMAT)
			*standing = STOPPED_OR_UPGRADED;
		else if (own && release_has(own->release, FEATURE_ONE_POOL_FORMAT)) /* it has passed before */
			*standing = facts_node_without(facts, FEATURE_ONE_POOL_FORMAT) ? PEER
										       : STOPPED_OR_UPGRADED;
		else
			*standing = others_judge(n, facts, true, hold);
		if (*standing != UNKNOWN)
			return 0;
		fiber_sleep(UNKNOWN_PAUSE_NS);
		facts_clear(facts);
		facts_init(facts);
	}
}

/* ---- whenever the metastore is read ---- */

int upgrade_admit(struct node *n, struct meta *m, const char *hold, struct facts *facts, uint64_t *revision)
{
	struct node_upgrade *u = &n->cluster->upgrade;
	enum standing standing;
	assert(!u->is_early);
	int err = cluster_judge(n, m, hold, facts, revision, &standing);
	if (err || standing > PEER)
		return err ?: OXE_CANCELLED;

	/* In a store that was emptied, the peers that this daemon knew have yet to register again. */
	const bool has_peers =
		standing == PEER ||
		(!facts->store_format && facts_node_without(&n->meta->facts, FEATURE_ONE_POOL_FORMAT));
	const uint32_t format = has_peers ? STORE_FORMAT_OF_PEERS : STORE_FORMAT;
	if (facts->store_format < format) {
		uint64_t written;
		char *value = fact_format_value(format);
		err = meta_put(m, "format", value, strlen(value), facts->store_format_revision, 0, &written);
		free(value);
		if (!err && facts->store_format)
			LOG_INFO("metastore.format_raised",
				 "no earlier release runs any more, and none can join from now on");
	}
	if (err && err != OXE_DIFFERS) /* another node was faster */
		return err;
	u->refusal = (struct node_condition){};
	pools_upgrade_allow(n);
	return 0;
}

/* ---- before anything else starts ---- */

#define START_HOLD "start"

static void early_main(void *arg)
{
	struct node *n = arg;
	struct node_upgrade *u = &n->cluster->upgrade;
	const struct node_platform *platform = &n->options.platform;
	struct facts known, fresh;
	enum standing standing;
	int err;
	facts_init(&known);
	do {
		char words[NODE_META_WHY] = "";
		struct meta *m;
		uint64_t revision;
		facts_init(&fresh);
		err = platform->meta_open(platform->ctx, &m, words);
		if (!err) {
			err = cluster_judge(n, m, START_HOLD, &fresh, &revision, &standing);
			platform->meta_close(platform->ctx, m);
		}
		if (err) /* the loss of the metastore ends no refusal while its cause still answers */
			standing = others_judge(n, &known, false, START_HOLD);
		else
			facts_take(&known, &fresh, rt_now_ns(n->options.rt));
		facts_clear(&fresh);
		if (standing > PEER)
			fiber_sleep(REFUSED_PAUSE_NS);
	} while (standing > PEER);
	facts_clear(&known);
	if (!err)
		pools_upgrade_allow(n);
	u->is_early = false;
	waitq_wake_all(&n->meta->changed);
}

void node_upgrade_await(struct node *n)
{
	struct node_upgrade *u = &n->cluster->upgrade;
	if (!node_state_is_unchecked(n))
		return;
	const uint64_t deadline_ns = rt_now_exact_ns(n->options.rt) + METASTORE_WAIT_NS;
	u->is_early = u->holds_start = true;
	fiber_spawn_big(n->options.rt, "upgrade-check", early_main, n);
	while (u->is_early && waitq_wait_until(&n->meta->changed, deadline_ns))
		continue;
	while (u->is_early && u->has_read)
		waitq_wait(&n->meta->changed);
	u->holds_start = false;
	node_hold(n, START_HOLD, "Starting", "the daemon is starting", "");
}

bool node_upgrade_holds_start(const struct node *n, struct node_why *why)
{
	const struct node_upgrade *u = &n->cluster->upgrade;
	if (!u->holds_start)
		return false;
	why_set(why, OXE_NOTREADY, "%s", u->refusal.reason ? u->refusal.message : "the daemon is starting");
	why_hint(why, "%s", u->refusal.hint);
	why->reason = u->refusal.reason ?: "Starting";
	return true;
}
