/*
 * ticket.h: what a node needs to be one of a cluster, as one line of text that is carried from one machine to the next.
 *
 *     oxbow-cluster-1:BASE64 of {"id", "name", "endpoints", "ca", "cert", "key", "secret"}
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
#define TICKET_PREFIX	      "oxbow-cluster-1:"

struct ticket {
	struct uuid id;	       /* of the cluster */
	char *name;	       /* for people */
	char *endpoints;       /* of its etcd, as meta_etcd.h has them */
	char *ca, *cert, *key; /* PEM, for that; NULL: none */
	char *secret;	       /* what nodes prove to each other for copies, DHHC-1:...; NULL: none */
};

/* OXE_INVAL: it is none, or was cut; OXE_VERSION: a newer program made it. Blanks and line ends around it do not count. */
OX_CHECKED int ticket_read(const char *text, struct ticket *out);
char *ticket_text(const struct ticket *ticket);
void ticket_free(struct ticket *ticket);
void ticket_text_free(char *text); /* NULL is harmless */

#endif
