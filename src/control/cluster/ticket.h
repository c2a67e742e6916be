/*
 * ticket.h: what a node needs to be one of a cluster, as one line of text that is carried from one machine to the next.
 *
 *     oxbow-cluster-1:BASE64 of {"id", "name", "endpoints", "ca", "cert", "key", "secret"}, and "state", "peers" and "address" if Oxbow manages the etcd
 *
 * It is a secret as a whole: with it anybody may change every record, and open every copy. It is never logged, and in no list.
 *
 *   who owns memory   ticket_free wipes and frees what ticket_read filled; texts are to be wiped and freed by ticket_text_free
 */
#ifndef OXBOW_CONTROL_TICKET_H
#define OXBOW_CONTROL_TICKET_H

#include "base/base.h"
#include "base/err.h"
#include "base/uuid.h"

#define TICKET_TEXT_MAX_BYTES (32 * KiB)
#define JOIN_TOKEN_START      "join-" /* with 8 hex digits, the name of the API token behind a join token */
#define TICKET_PREFIX	      "oxbow-cluster-1:"

struct ticket {
	struct uuid id;	       /* of the cluster */
	char *name;	       /* for people */
	char *endpoints;       /* of its etcd, as meta_etcd.h has them */
	char *ca, *cert, *key; /* PEM, for that; NULL: none */
	char *secret;	       /* what nodes prove to each other for copies, DHHC-1:...; NULL: none */
	/* Of a managed etcd (daemon/etcd/managed.h); else NULL. The certificate, its key and the address are then this node's alone. */
	char *state; /* the record, in JSON */
	char *peers; /* the addresses of the nodes, with commas between them */
	char *address;
};

/* The join token of a managed cluster. It expires, and is good for fetching the ticket from the node that issued it.
 *
 *     oxbow-cluster-2:BASE64 of {"url", "key", "token"} */
#define INVITATION_PREFIX "oxbow-cluster-2:"

struct invitation {
	char url[80];	 /* of that node's API, with https:// */
	char key[48];	 /* the SHA-256 of its public key, in base64 */
	char token[160]; /* for the API */
};

/* OXE_INVAL: it is none, or was cut. */
OX_CHECKED int invitation_read(const char *text, struct invitation *out);
char *invitation_text(const struct invitation *invitation);

/* OXE_INVAL: it is none, or was cut; OXE_VERSION: a newer program made it. Blanks and line ends around it do not count. */
OX_CHECKED int ticket_read(const char *text, struct ticket *out);
char *ticket_text(const struct ticket *ticket);
void ticket_copy(const struct ticket *from, struct ticket *to); /* `to` is empty */
bool ticket_equal(const struct ticket *a, const struct ticket *b);
void ticket_free(struct ticket *ticket);
void ticket_text_free(char *text); /* NULL is harmless */

#endif
