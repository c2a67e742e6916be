/* node_cluster.c: see cluster.h. */
#include "control/cluster/cluster.h"

#include "base/log.h"
#include "control/cluster/ticket.h"
#include "control/context/node_impl.h"

#define JOIN_NS (60 * NS_PER_S)
#define LOOK_NS (200 * NS_PER_MS)

static const struct node_cluster_platform *platform_of(const struct node *n)
{
	return n->options.platform.cluster;
}

static int no_clusters(struct node_why *why)
{
	return why_set(why, OXE_UNSUPPORTED,
		       "this daemon has no metastore, so it cannot be part of a cluster");
}

static int failed(struct node_why *why, int err, const char *what, const char *words)
{
	why_set(why, err, "%s: %s", what, *words ? words : err_text(err));
	why_hint(why, "see 'oxbow cluster status'");
	return err;
}

/* Is the store that is open now known here, and this node on record in it? */
static bool is_settled(const struct node *n)
{
	return node_meta_answers(n) && n->meta->watch && identity_is_held(n) &&
	       facts_node(&n->meta->facts, &n->id);
}

static void look_wait(struct node *n)
{
	waitq_wait_until(&n->meta->facts_changed, rt_now_ns(n->options.rt) + LOOK_NS);
}

/* ---- coming ------------------------------------------------------------------------------------------------------------- */

/* The store says that it went, whoever follows it opens it anew, and finds where. */
static int join_wait(struct node *n, const struct uuid *id, struct node_why *why)
{
	struct node_cluster now;
	uint64_t end_ns = rt_now_ns(n->options.rt) + JOIN_NS;
	for (;;) {
		node_cluster_look(n, &now);
		/* The node's own metastore opens again after a refusal, and the caller's next request needs it. */
		if (*now.refusal && (is_settled(n) || rt_now_ns(n->options.rt) > end_ns))
			return failed(why, OXE_EXISTS, "cannot join the cluster", now.refusal);
		if (now.has_etcd && uuid_equal(&now.id, id) && is_settled(n))
			return 0;
		if (rt_now_ns(n->options.rt) > end_ns)
			return failed(why, OXE_NOTREADY,
				      "the node's records are still being migrated; this continues in the "
				      "background",
				      n->meta->why);
		look_wait(n);
	}
}

/* It needs no open metastore: the old certificates may have stopped working. */
static int renew(struct node *n, struct uuid id, const char *ticket, bool is_new, struct node_why *why)
{
	char words[NODE_WORDS_SIZE];
	bool has_changed;
	int err = platform_of(n)->renew(ticket, is_new, &has_changed, words);
	if (err)
		return failed(why, err, "cannot join the cluster", words);
	if (has_changed) {
		LOG_INFO("cluster.renewed", "this node uses new endpoints or certificates for etcd",
			 F_UUID("cluster", &id));
		node_meta_reopen(n);
	}
	uint64_t end_ns = rt_now_ns(n->options.rt) + JOIN_NS;
	while (!is_settled(n) && rt_now_ns(n->options.rt) < end_ns)
		look_wait(n);
	return is_settled(n) ? 0 : node_meta_away(n, why);
}

static int node_cluster_join(struct node *n, const char *ticket, bool is_new, struct node_why *why)
{
	char words[NODE_WORDS_SIZE];
	struct uuid id;
	struct node_cluster now;
	if (!node_cluster_look(n, &now))
		return no_clusters(why);
	if (!uuid_is_nil(&now.id))
		return renew(n, now.id, ticket, is_new, why);
	struct meta *m = node_meta_enter(n);
	if (!m)
		return node_meta_away(n, why);
	int err = platform_of(n)->join(m, ticket, is_new, &id, words);
	node_meta_leave(n, err);
	if (err)
		return failed(why, err, "cannot join the cluster", words);
	err = join_wait(n, &id, why);
	if (!err)
		LOG_INFO("cluster.joined", "this node joined the cluster", F_UUID("cluster", &id));
	return err;
}

const struct node_managed_etcd *node_managed_etcd(const struct node *n)
{
	return platform_of(n) ? platform_of(n)->managed : NULL;
}

int node_cluster_enter(struct node *n, const char *ticket, bool is_new, const char *name, const char *address,
		       struct node_why *why)
{
	char *own = NULL;
	if (!node_managed_etcd(n))
		return ticket ? node_cluster_join(n, ticket, is_new, why) : no_clusters(why);
	fmutex_lock(&n->cluster->entering);
	int err = node_managed_etcd(n)->ticket_prepare(ticket, name, address, &own, why);
	if (!err)
		err = node_cluster_join(n, own, is_new, why);
	fmutex_unlock(&n->cluster->entering);
	ticket_text_free(own);
	return err;
}

/* ---- going ----------------------------------------------------------------------------------------------------------------- */

int node_cluster_leave(struct node *n, struct node_why *why)
{
	char words[NODE_WORDS_SIZE];
	struct node_cluster now;
	if (!node_cluster_look(n, &now))
		return no_clusters(why);
	if (uuid_is_nil(&now.id))
		return failed(why, OXE_NOENT, "cannot leave the cluster", "this node is not in a cluster");

	int err = node_managed_etcd(n) ? node_managed_etcd(n)->leave_check(why) : 0;
	if (err)
		return err;

	/* The registrar would write again what is deleted here, until the cluster's metastore is closed to it. */
	fmutex_lock(&n->cluster->registering);
	err = node_records_forget(n, &n->id, why);
	if (!err) {
		err = platform_of(n)->leave(words);
		if (err)
			failed(why, err, "cannot leave the cluster", words);
		else
			node_meta_reopen(n);
	}
	fmutex_unlock(&n->cluster->registering);
	if (err)
		return err;
	LOG_INFO("cluster.left", "this node left the cluster", F_UUID("cluster", &now.id));
	uint64_t end_ns = rt_now_ns(n->options.rt) + JOIN_NS;
	while (!is_settled(n) && rt_now_ns(n->options.rt) < end_ns)
		look_wait(n);
	return 0;
}

int node_cluster_ticket(const struct node *n, char **ticket, struct node_why *why)
{
	*ticket = platform_of(n) ? platform_of(n)->ticket() : NULL;
	if (*ticket)
		return 0;
	why_set(why, OXE_NOENT, "this node has no join token: it has not created or joined a cluster");
	why_hint(why, "create a cluster with 'oxbow cluster init'");
	return OXE_NOENT;
}
