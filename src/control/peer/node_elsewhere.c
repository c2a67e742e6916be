/*
 * node_elsewhere.c: what only another node can do is asked of that node (peer.h).
 *
 * Whoever asks shows a key that only those can know who read the metastore: other nodes. Without it anybody on this host could have
 * the API's answers by TCP, who may not open its socket. The key is the first line of a question.
 */
#include "control/peer/peer.h"

#include "control/context/node_impl.h"
#include "control/peer/recent_hints.h"
#include "control/record/record.h"
#include "data/nvme/host/nvme_host.h"

/* Each is a connection or two there, where clients have theirs. The others wait; one node that hangs holds up nobody who asks another. */
#define QUESTIONS_MAX 16u
#define KEPT_NS	      NS_PER_S /* without a question */

struct question {
	struct list link;
	struct uuid node_id;
};

/* An association between two pieces. One is only made while none is idle, so a node has QUESTIONS_MAX of them at most. */
struct kept {
	struct list link; /* until it is taken */
	struct node_peers *peers;
	struct uuid node_id;
	struct nvme_host *host; /* NULL: it was taken */
	struct waitq changed;
};

struct hint {
	struct list link;
	struct uuid node_id, pool_id;
	uint64_t began_ns;
	bool has_ended;
};

struct node_peers {
	struct list hints;
	struct list questions; /* to other nodes, under way */
	struct waitq question_ended;
	struct list kept;
	struct rt_group keepers;
	bool is_stopped;
};

void peers_init(struct node *n)
{
	n->peers = mem_zalloc(sizeof(*n->peers));
	list_init(&n->peers->hints);
	list_init(&n->peers->questions);
	waitq_init(&n->peers->question_ended);
	list_init(&n->peers->kept);
	group_init(&n->peers->keepers);
}

void peers_stop(struct node *n)
{
	struct kept *k;
	n->peers->is_stopped = true;
	list_for_each (k, &n->peers->kept, link)
		waitq_wake_all(&k->changed);
	group_wait(&n->peers->keepers);
}

void peers_free(struct node *n)
{
	struct hint *hint, *next;
	list_for_each_safe (hint, next, &n->peers->hints, link)
		free(hint);
	free(n->peers);
}

static unsigned questions_to(const struct node *n, const struct uuid *node_id)
{
	const struct question *q;
	unsigned count = 0;
	list_for_each (q, &n->peers->questions, link)
		count += uuid_equal(&q->node_id, node_id);
	return count;
}

/* After its deadline a question makes no connection, so it need not wait for its turn. */
static void question_begin(struct node *n, struct question *q, uint64_t deadline_ns)
{
	while (questions_to(n, &q->node_id) >= QUESTIONS_MAX) {
		if (!deadline_ns)
			waitq_wait(&n->peers->question_ended);
		else if (!waitq_wait_until(&n->peers->question_ended, deadline_ns))
			break;
	}
	list_add_tail(&n->peers->questions, &q->link);
}

static void question_end(struct node *n, struct question *q)
{
	list_del(&q->link);
	waitq_wake_all(&n->peers->question_ended);
}

bool peer_is_key_of(const struct fact_node *f, const char text[static UUID_TEXT_LEN])
{
	char key[UUID_TEXT_LEN + 1];
	unsigned differs = 0;
	if (!f || uuid_is_nil(&f->ask_key))
		return false;
	uuid_format(&f->ask_key, key);
	for (size_t i = 0; i < UUID_TEXT_LEN; i++) /* takes as long wherever it is wrong */
		differs |= (unsigned char)(key[i] ^ text[i]);
	return differs == 0;
}

const char *node_question(const struct node *n, const char *text, size_t len_bytes)
{
	return len_bytes > UUID_TEXT_LEN && text[UUID_TEXT_LEN] == '\n' &&
			       peer_is_key_of(facts_node(&n->meta->facts, &n->id), text)
		       ? text + UUID_TEXT_LEN + 1
		       : NULL;
}

static void keeper_main(void *arg)
{
	struct kept *k = arg;
	struct node_peers *peers = k->peers;
	if (k->host && !peers->is_stopped)
		(void)waitq_wait_until(&k->changed, rt_now_ns(rt_current()) + KEPT_NS);
	if (k->host) {
		list_del(&k->link);
		nvme_host_close(k->host);
	}
	free(k);
	group_done(&peers->keepers);
}

static void kept_put(struct node *n, const struct uuid *node_id, struct nvme_host *host)
{
	if (n->peers->is_stopped)
		return nvme_host_close(host);
	struct kept *k = mem_alloc(sizeof(*k));
	*k = (struct kept){.peers = n->peers, .node_id = *node_id, .host = host};
	waitq_init(&k->changed);
	list_add_tail(&n->peers->kept, &k->link);
	group_add(&n->peers->keepers, 1);
	fiber_spawn(n->options.rt, "peer-kept", keeper_main, k);
}

/* NULL: none is idle. */
static struct nvme_host *kept_take(struct node *n, const struct uuid *node_id)
{
	struct kept *k;
	list_for_each (k, &n->peers->kept, link) {
		if (!uuid_equal(&k->node_id, node_id))
			continue;
		struct nvme_host *host = k->host;
		k->host = NULL;
		list_del(&k->link);
		waitq_wake_all(&k->changed);
		return host;
	}
	return NULL;
}

static int question_ask(struct node *n, const struct fact_node *f, const struct peer_options *o,
			const char *text, struct text *answer, uint32_t *status, char words[static 160])
{
	struct text question = {0};
	char key[UUID_TEXT_LEN + 1];
	text_printf(&question, "%s\n%s", uuid_format(&f->ask_key, key), text);
	const bool was_kept = o->kept && *o->kept;
	const size_t before_bytes = answer->len_bytes;
	int err = peer_ask(n->options.rt, o, question.data, question.len_bytes, answer, status, words);
	/* The other node may have restarted since the last piece, or have another secret. */
	if (err && was_kept && answer->len_bytes == before_bytes)
		err = peer_ask(n->options.rt, o, question.data, question.len_bytes, answer, status, words);
	text_free(&question);
	return err;
}

static void failed(struct node *n, const struct uuid *node_id, bool is_primary, int err, const char *words,
		   struct node_why *why)
{
	char name[NODE_NAME_SIZE];
	bool in_doubt = err == OXE_INDOUBT;
	why_set(why, OXE_NOTREADY, "%s %s%s %s: %s", is_primary ? "the volume's primary," : "node",
		node_call(n, node_id, name), is_primary ? "," : "",
		in_doubt ? "received the request but did not report the outcome" : "is unreachable", words);
	why_hint(why, "%s",
		 in_doubt ? "check whether the change was applied, or try again"
			  : "'oxbow node list' shows which nodes are online; if that one is, run this on "
			    "another node");
}

int node_ask(struct node *n, const struct uuid *node_id, bool is_primary, const char *question,
	     const struct peer_piece *piece, uint64_t connect_ns, uint64_t timeout_ns, uint64_t deadline_ns,
	     struct text *answer, uint32_t *status, struct node_why *why)
{
	char words[160], address[FACT_TEXT_MAX];
	struct question q = {.node_id = *node_id};
	struct peer_options options = {.address = address,
				       .node_id = *node_id,
				       .timeout_ns = timeout_ns,
				       .connect_ns = connect_ns,
				       .deadline_ns = deadline_ns};
	question_begin(n, &q, deadline_ns);
	const struct fact_node *f = facts_node(&n->meta->facts, node_id);
	bool can_be = f && f->address_count && !uuid_is_nil(&f->ask_key) && !uuid_equal(node_id, &n->id);
	int err = can_be ? 0 : OXE_NOTREADY;
	if (!err) {
		memcpy(address, f->addresses[0], sizeof(address));
		options.secret = node_cluster_secret(n);
		/* Calls and replies hold secrets. Every release takes TLS from a node with the secret, whatever its --cluster-tls. */
		options.tls = options.secret != NULL;
		struct nvme_host *host = piece ? kept_take(n, &q.node_id) : NULL;
		if (piece) {
			options.kept = &host;
			options.data = piece->data;
			options.data_bytes = piece->len_bytes;
		}
		err = question_ask(n, f, &options, question, answer, status, words);
		if (host)
			kept_put(n, &q.node_id, host);
		if (err)
			failed(n, &q.node_id, is_primary, err, words, why);
	}
	question_end(n, &q);
	return err ? OXE_NOTREADY : 0;
}

bool node_cluster_tls(const struct node *n, const struct fact_node *peer)
{
	return node_cluster_secret(n) && (n->options.cluster_tls || !peer || !peer->has_tls_off);
}

bool node_requires_cluster_tls(const struct node *n)
{
	const struct facts *facts = &n->meta->facts;
	return node_cluster_secret(n) && n->options.cluster_tls && facts_node(facts, &n->id) &&
	       !facts_peer_without(facts, FEATURE_SAFE_DEFAULTS, &n->id);
}

int node_probe(struct node *n, const struct uuid *node_id, uint64_t timeout_ns, bool large_frames)
{
	char address[FACT_TEXT_MAX];
	const struct fact_node *f = facts_node(&n->meta->facts, node_id);
	if (!f || !f->address_count || node_lacks_address(n, f))
		return 0;
	memcpy(address, f->addresses[0], sizeof(address));
	const struct peer_options options = {.address = address,
					     .node_id = *node_id,
					     .secret = node_cluster_secret(n),
					     .tls = node_cluster_tls(n, f),
					     .connect_ns = timeout_ns};
	return peer_probe(n->options.rt, &options, large_frames);
}

/* ---- recent_hints.h ---- */

static bool has_started_since(const struct node *n, const struct uuid *node_id, uint64_t since_ns)
{
	const struct fact_sign *sign = facts_sign(&n->meta->facts, node_id);
	return sign && sign->since_ns > since_ns;
}

struct hint *hint_begin(struct node *n, const struct uuid *node_id, const struct uuid *pool_id)
{
	const uint64_t now_ns = rt_now_ns(n->options.rt);
	const struct fact_pool *pool = facts_pool(&n->meta->facts, pool_id);
	struct hint *hint, *next;
	assert(pool);
	list_for_each_safe (hint, next, &n->peers->hints, link) {
		if (hint->has_ended && now_ns >= hint->began_ns + HINT_VALID_NS) {
			list_del(&hint->link);
			free(hint);
		} else if (uuid_equal(&hint->node_id, node_id) && uuid_equal(&hint->pool_id, pool_id) &&
			   !has_started_since(n, node_id, hint->began_ns) &&
			   !has_started_since(n, &pool->node_id, hint->began_ns)) {
			return NULL;
		}
	}
	hint = mem_alloc(sizeof(*hint));
	*hint = (struct hint){.node_id = *node_id, .pool_id = *pool_id, .began_ns = now_ns};
	list_add_tail(&n->peers->hints, &hint->link);
	return hint;
}

void hint_end(struct node *n, struct hint *hint)
{
	hint->has_ended = true;
	waitq_wake_all(&n->peers->question_ended);
}

void hints_await(struct node *n, const struct uuid *node_id, uint64_t deadline_ns)
{
	bool is_pending;
	do {
		const struct hint *hint;
		is_pending = false;
		list_for_each (hint, &n->peers->hints, link)
			is_pending |= !hint->has_ended && uuid_equal(&hint->node_id, node_id);
	} while (is_pending && waitq_wait_until(&n->peers->question_ended, deadline_ns));
}
