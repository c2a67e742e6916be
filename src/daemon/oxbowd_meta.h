/* oxbowd_meta.h: what oxbowd_meta.c (where the metastore is) and oxbowd_cluster.c (what is asked of the cluster) share. */
#ifndef OXBOW_CMD_OXBOWD_META_H
#define OXBOW_CMD_OXBOWD_META_H

#include "oxbowd.h"

#include "control/meta/etcd/meta_etcd.h"
#include "control/meta/sqlite/meta_sqlite.h"
#include "control/context/context.h"
#include "control/cluster/ticket.h"

struct metastore {
	const struct daemon_options *options;
	struct meta_sqlite *file;      /* open, or NULL: an etcd is used */
	struct fmutex file_turn;       /* held to open the file beside an etcd, and to change `ticket` */
	struct meta *etcd;	       /* NULL: a file is used */
	struct ticket ticket;	       /* of the cluster that is used; name NULL: none */
	char refusal[NODE_WORDS_SIZE]; /* why the last order to go to a cluster was not carried out; "" */
};
extern struct metastore metastore;

/* The file that --metastore names, or that in the data directory; made if there is none. Nobody but the daemon's user may read it. */
OX_CHECKED int metastore_file_open(struct rt *rt, struct meta **out, char *words);
void metastore_file_close(struct meta *m);
OX_CHECKED int metastore_ticket_open(struct rt *rt, const struct ticket *ticket, struct meta **out,
				     char *words);
/* With file_turn: the file names this ticket from now on. */
OX_CHECKED int metastore_ticket_save(const struct ticket *ticket, char *words);
/* Each member of an etcd that does not answer, and why. */
void metastore_say(const struct meta *etcd, char *words);

/* For struct node_platform. */
extern const struct node_cluster_platform cluster_platform;

#endif
