/* managed_impl.h: what the files of managed.h share. */
#ifndef OXBOW_DAEMON_ETCD_MANAGED_IMPL_H
#define OXBOW_DAEMON_ETCD_MANAGED_IMPL_H

#include "daemon/etcd/etcd_admin.h"
#include "daemon/etcd/etcd_host.h"
#include "daemon/etcd/etcd_plan.h"
#include "daemon/etcd/managed.h"

/* How the node stands, at one moment. A ticket may be replaced whenever a fiber suspends, so each task works on a copy. */
struct standing {
	struct ticket ticket; /* name NULL: the node is in no managed cluster */
	struct etcd_state state;
	bool is_joined;
	uint64_t version; /* differs from that of every other ticket */
};

struct managed {
	const struct daemon_options *options;
	struct node *node;
	struct standing now;
	struct fmutex turn; /* held to use `http`, the member or the files */
	struct etcd_http *http;
	uint64_t start_ns; /* the member is not started again before */
	unsigned starts;   /* since it last ran for a while */
};
extern struct managed managed;

static inline uint64_t now_ns(void)
{
	return rt_now_ns(node_rt(managed.node));
}

/* A copy of managed.now, for standing_free. */
struct standing *standing_copy(void);
void standing_free(struct standing *s);
/* NULL: this node has none. */
const struct etcd_member *standing_member(const struct standing *s);

/* Makes the endpoints, certificates and secret of `ticket` follow from `state` and the ticket's address. */
OX_CHECKED int managed_ticket_fill(struct ticket *ticket, const struct etcd_state *state);
/* With the turn: fills the ticket of `s` from its state, and uses it from now on. OXE_DIFFERS: another has been taken since the copy. */
OX_CHECKED int managed_ticket_store(struct standing *s, char *words);
/* With the turn: the files and `http` for that ticket. */
OX_CHECKED int managed_credentials_use(const struct ticket *ticket);
/* With the turn: asks etcd at these addresses, with commas between them, for the record. True: one has a newer one, which is now in `s`. */
bool managed_newer_find(struct standing *s, const char *addresses);

/* The revision of the record, if the metastore answers and has just this one; else 0. */
uint64_t managed_record_revision(const struct etcd_state *state);
/* Stores `next` under the following serial, in place of the record that it was made from. */
OX_CHECKED int managed_record_put(struct etcd_state *next, uint64_t revision, struct node_why *why);

/* The members, in the record's order, and then the other nodes that have said their address. */
struct roster {
	struct etcd_place *places; /* a member answers if its node is online, until it has been asked */
	struct site {
		char address[ETCD_ADDRESS_SIZE];
		char name[NODE_NAME_SIZE], zone[NODE_NAME_SIZE]; /* of the node; without one, the address */
		bool has_node, has_rotated;
	} * sites;
	size_t count, node_count;
	struct text unrotated, offline; /* names of nodes, each after ", " */
};
void roster_take(const struct etcd_state *state, struct roster *out); /* does not suspend */
void roster_free(struct roster *roster);

/* With the turn, on the node that leads. Returns whether to look again soon. */
bool managed_members_review(const struct standing *s);
/* Puts a new CA into `state` as the next one. */
OX_CHECKED int managed_rotation_begin(struct etcd_state *state);
void managed_secret_make(struct etcd_state *state);

#endif
