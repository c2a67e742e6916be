/*
 * meta_etcd.h: the metastore of many machines: etcd, 3.4 or later, by the JSON gateway that each of its members has.
 *
 *     struct meta_etcd_options options = {.endpoints = "https://a:2379,https://b:2379,https://c:2379", .tls = {ca, cert, key}};
 *     err = meta_etcd_open(rt, &options, &m, why);
 *
 * Any member will do for any call; when one does not answer, the next is asked, and watches move there by themselves. Members that are silent are
 * noticed every META_ETCD_LOOK_NS, asked for anything or not.
 *
 *   which reactor     the one it was opened on; the talking is done by a thread of its own
 *   who owns memory   the options may go when meta_etcd_open has returned; meta_close frees the client
 *   history           every so often whoever commits has etcd forget what is older than keep_revisions. The revisions are etcd's: what others
 *                     keep in it counts too, so it is best alone
 *   restores          a watch that reconnects checks that etcd still has the history that it has seen; if not, it ends with OXE_RANGE
 *   leases            etcd has a shortest time, of a second or three; who asks for less has that, and asks twice for any shorter one
 *   errors            those of meta.h; OXE_PERM: etcd does not let this client in; OXE_PROTO: what answers is not etcd, or holds what we never wrote
 */
#ifndef OXBOW_CONTROL_META_META_ETCD_H
#define OXBOW_CONTROL_META_META_ETCD_H

#include "control/meta/meta.h"
#include "control/meta/etcd/meta_etcd_http.h"

#define META_ETCD_WHY_BYTES   256
#define META_ETCD_MEMBERS_MAX 9
#define META_ETCD_LOOK_NS     (3 * NS_PER_S)
#define META_ETCD_SPACE	      "oxbow/"

struct meta_etcd_options {
	const char *endpoints;	 /* "https://HOST:PORT", with commas between them */
	const char *space;	 /* what all keys begin with; NULL: META_ETCD_SPACE */
	struct etcd_tls tls;	 /* files, read whenever a connection is made */
	uint64_t keep_revisions; /* 0: META_KEEP_REVISIONS */
};

/* OXE_INVAL: the endpoints are none, and `why` says which. That a member answers is not waited for. */
OX_CHECKED int meta_etcd_open(struct rt *rt, const struct meta_etcd_options *options, struct meta **out,
			      char why[META_ETCD_WHY_BYTES]);

/* Other members of the same etcd, from now on; calls and watches go on. The endpoints must be valid. Does not suspend. */
void meta_etcd_endpoints_set(struct meta *m, const char *endpoints);

struct meta_etcd_member {
	const char *endpoint;
	bool answers, is_leader; /* when it was last asked */
	bool is_local;		 /* on this machine, when it last answered */
	const char *words;	 /* why it does not answer; "" */
	const char *certificate; /* that it presented last, in PEM; NULL: none */
};
/* Returns how many. The texts are good until the next suspension. */
size_t meta_etcd_members(const struct meta *m, struct meta_etcd_member out[META_ETCD_MEMBERS_MAX]);
/* Has those that answered last time commit something. Suspends, for 2 s for each that has just fallen silent. */
void meta_etcd_members_confirm(struct meta *m);
/* A request for a key that never exists, to be free()d. Deleting it goes through etcd's log, and changes no revision. */
char *meta_etcd_probe_text(const char *space);

#endif
