/*
 * node_cluster.h: the cluster that a node is one of: the nodes that share an etcd for a metastore.
 *
 * A node that comes to one brings its records along, or, if the cluster is there already, must have none that would be left behind. What it serves goes on
 * meanwhile; changes wait.
 *
 *   who owns memory   texts in struct node_cluster are good until the next suspension; a ticket is wiped and freed by ticket_text_free (control/ticket.h)
 *   errors            as node.h; `why` has the sentence
 */
#ifndef OXBOW_CONTROL_NODE_NODE_CLUSTER_H
#define OXBOW_CONTROL_NODE_NODE_CLUSTER_H

#include "base/uuid.h"

struct meta;
struct node;
struct node_why;

#define NODE_CLUSTER_MEMBERS_MAX 9

struct node_cluster_member { /* of the etcd */
	const char *endpoint;
	bool answers, is_leader;
	const char *words; /* why it does not */
};

struct node_cluster {
	struct uuid id;	     /* nil: none, or an etcd that --metastore names */
	const char *name;    /* "" */
	const char *refusal; /* why it did not come to the last one it was told to; "" */
	bool has_etcd;
	struct node_cluster_member members[NODE_CLUSTER_MEMBERS_MAX];
	size_t member_count;
};

/* What the daemon does for this; `words` are of NODE_WORDS_SIZE bytes. */
struct node_cluster_platform {
	/* Has the store behind `m` go to the cluster of a ticket, which happens when the store is opened next. *id becomes the cluster's. */
	int (*join)(struct meta *m, const char *ticket, bool is_new, struct uuid *id, char *words);
	/* The next store is this node's own again, and empty. */
	int (*leave)(char *words);
	void (*look)(struct node_cluster *out);
	char *(*ticket)(void);	     /* NULL: there is none */
	const char *(*secret)(void); /* that nodes prove to each other for copies; NULL: none */
};

/* Done when this node uses the cluster's records. is_new: the cluster is made with it, and its etcd must be empty. Doing it twice is doing it once. Suspends. */
OX_CHECKED int node_cluster_join(struct node *n, const char *ticket, bool is_new, struct node_why *why);
/* OXE_BUSY: a volume has its home here, or a copy. Suspends. */
OX_CHECKED int node_cluster_leave(struct node *n, struct node_why *why);
/* False: this daemon can be in none. */
bool node_cluster_look(const struct node *n, struct node_cluster *out);
/* OXE_NOENT: it is in none. */
OX_CHECKED int node_cluster_ticket(const struct node *n, char **ticket, struct node_why *why);

#endif
