/* managed_impl.h: what the files of managed.h share. */
#ifndef OXBOW_DAEMON_ETCD_MANAGED_IMPL_H
#define OXBOW_DAEMON_ETCD_MANAGED_IMPL_H

#include "daemon/etcd/etcd_admin.h"
#include "daemon/etcd/etcd_host.h"
#include "daemon/etcd/etcd_plan.h"
#include "daemon/etcd/managed.h"

#define WAIT_NS		(60 * NS_PER_S) /* of a command, for etcd */
#define LOOK_NS		(100 * NS_PER_MS)
#define PEERS_MAX_BYTES 4096

#define INSTALL_HINT   "install it: apt install etcd-server etcd-client"
#define READDRESS_HINT "run 'oxbow cluster readdress' here, with the present addresses of all nodes"
#define REJOIN_HINT                                                                                          \
	"run 'oxbow cluster join' here, with a token from 'oxbow cluster join-token' on another node"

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
	uint64_t start_ns;     /* the member is not started again before */
	unsigned starts;       /* since it last ran for a while */
	struct fmutex copying; /* held to read the member's database from a copy */
	char told
		[PEERS_MAX_BYTES]; /* the nodes' addresses, as the last node that was about to recover had them */
};
extern struct managed managed;

static inline uint64_t now_ns(void)
{
	return rt_now_ns(node_rt(managed.node));
}

static inline int refuse(struct node_why *why, int err, const char *message, const char *hint)
{
	why_set(why, err, "%s", message);
	why_hint(why, "%s", hint);
	return err;
}

static inline int not_managed(struct node_why *why)
{
	return refuse(why, OXE_UNSUPPORTED, "this node is not in a cluster whose etcd Oxbow manages",
		      "see 'oxbow cluster status'");
}

static inline int not_installed(struct node_why *why)
{
	return refuse(why, OXE_UNSUPPORTED, "etcd or etcdctl is not installed on this node", INSTALL_HINT);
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
/* The CAs by which to verify other nodes' API, to be free()d. */
char *managed_api_trusted(const struct ticket *ticket, const struct etcd_state *state);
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
		unsigned unfit_version; /* of the node's etcd, if that keeps it from being a member; else 0 */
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
int managed_lock_out(struct node_why *why);
/* Was a node removed that knows the CA, with no rotation begun since? Does not suspend. */
bool managed_rotation_is_due(const struct etcd_state *state);
/* Appends the nodes that keep such a rotation from beginning, each after ", ". Does not suspend. */
void managed_rotation_obstacles(struct text *out);
void managed_secret_make(struct etcd_state *state);
/* Begins a new generation. */
void managed_sole_member_set(struct etcd_state *state, const char *address);

/* ---- managed_survey.c ---- */

#define EMPTY_REVISION 1 /* of an etcd that nothing was written to */

/* The latest records that a node could recover from. */
struct offer {
	uint64_t revision; /* 0: it has none that can be read */
	bool is_snapshot;
	bool is_of_voter;	       /* it has the readable database of a voter */
	char path[2 * ETCD_PATH_SIZE]; /* these two only of this node */
	uint64_t snapshot_wall_ns;
};
OX_CHECKED int managed_offer_find(const struct standing *s, struct offer *out, char *words);

struct survey_reply {
	char address[ETCD_ADDRESS_SIZE], name[NODE_NAME_SIZE]; /* without a reply, the name is the address */
	enum { SURVEY_ABSENT, SURVEY_REFUSED, SURVEY_FAILED, SURVEY_REPLIED } outcome;
	char words[ETCD_HTTP_WORDS_SIZE]; /* why it has not replied */
	bool is_this_node, has_metastore;
	uint64_t generation, closed_port;
	struct offer offer;
};

struct survey {
	const struct ticket *ticket; /* for its CAs */
	const struct etcd_state *state;
	const char *own_address; /* which is not asked */
	bool wants_offers;	 /* the nodes also learn the addresses */
	const char *ports; /* that each is to try at own_address, with commas between them; NULL: none */

	struct survey_reply *replies; /* to be free()d */
	size_t count;
};
/* Asks the daemons at these addresses, with commas between them, all at once. It needs no metastore, and no turn. */
void managed_survey_take(struct survey *survey, const char *addresses);
int managed_survey_answer(const struct node_survey *question, struct js *result, struct node_why *why);
/* Has the daemon at `address` recover. */
OX_CHECKED int managed_recover_there(const struct standing *s, const char *address, char *words);
/* Lets the API admit the nodes that have a key of the present CAs. Does not suspend. */
void managed_nodes_admit(void);

/* ---- managed_address.c ---- */

/* `given` may be NULL. `peer` is a member of the cluster that is joined; NULL: none. */
OX_CHECKED int managed_address_choose(const char *given, const char *peer, char out[ETCD_ADDRESS_SIZE],
				      struct node_why *why);
/* OXE_BUSY: the node would abandon a member that can still run. */
OX_CHECKED int managed_address_leave_check(const struct standing *s, const char *address,
					   struct node_why *why);
/* Can the nodes of that cluster that respond connect to this machine at `address`? */
OX_CHECKED int managed_reach_check(const struct ticket *ticket, const struct etcd_state *state,
				   const char *address, struct node_why *why);
/* With the turn. Returns whether the machine has the address of `s`. If not, the node takes another once that is safe. */
bool managed_address_tend(struct standing *s);
int managed_readdress(const struct js *addresses, const char *address, struct js *result,
		      struct node_why *why);

/* ---- managed_recover.c and managed_show.c ---- */

int managed_recover(const char *address, struct js *result, struct node_why *why);
/* With the turn: unless etcd has a majority, has the node with the latest records recover, so that none is lost. This node is at `address`, and
 * all of `peers` must reply. If some do not, nothing is done, and they are added to `awaited`. */
OX_CHECKED int managed_regroup(struct standing *s, const char *address, const char *peers,
			       struct text *awaited, struct node_why *why);
/* Without the turn: until this node uses the record. `message` is for the failure. */
OX_CHECKED int managed_record_await(const char *message, struct node_why *why);
bool managed_lacks_voter(void);
void managed_show(struct js *cluster);

#endif
