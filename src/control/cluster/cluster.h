/*
 * cluster.h: the cluster that a node is one of: the nodes that share an etcd for a metastore. This folder follows the metastore and
 * tells the folders below it what has changed; and it puts this node on record.
 *
 * A node that comes to one brings its records along, or, if the cluster is there already, must have none that would be left behind. What it serves goes on
 * meanwhile; changes wait.
 *
 *   who owns memory   texts in struct node_cluster are good until the next suspension; a ticket is wiped and freed by ticket_text_free (ticket.h)
 *   errors            as node.h; `why` has the sentence
 */
#ifndef OXBOW_CONTROL_CLUSTER_CLUSTER_H
#define OXBOW_CONTROL_CLUSTER_CLUSTER_H

#include "control/access/access.h"
#include "control/cluster/node_identity.h"

struct js;

/* What a node asks another that it knows only by its address. */
struct node_survey {
	const char *address; /* of the node that asks */
	const char *ports;   /* to try there, with commas between them */
	const struct js *
		peers; /* the addresses of all nodes, if it wants to know how late this node's records are; else NULL */
};

/* What the daemon does for an etcd that it manages. All suspend, and need a big stack. An `address` may be NULL, and is then found. */
struct node_managed_etcd {
	/* The ticket that this node is to use, for ticket_text_free: the cluster's `ticket` with a certificate for this node, or unchanged if its etcd
	 * is not managed. Without a ticket, that of a new cluster, whose etcd then runs. */
	int (*ticket_prepare)(const char *ticket, const char *name, const char *address, char **out,
			      struct node_why *why);
	/* Makes this node the only voter, from the latest records that it has, and says in `result` where those came from. OXE_BUSY: etcd has a
	 * majority, or another node has later records. */
	int (*recover)(const char *address, struct js *result, struct node_why *why);
	/* Takes this node's new address from the array of all nodes'. If etcd has lost its majority, and all of them have done so, recovers it. */
	int (*readdress)(const struct js *addresses, const char *address, struct js *result,
			 struct node_why *why);
	int (*survey_answer)(const struct node_survey *question, struct js *result, struct node_why *why);
	/* Are there two voters, so that etcd stops with either? Does not suspend. */
	bool (*lacks_voter)(void);
	/* Begins to replace the CA and the cluster secret, unless that is under way. `prepare` runs once nothing speaks against it. */
	int (*rotate)(int (*prepare)(void *ctx), void *ctx, struct node_why *why);
	/* Has them replaced as soon as that is safe, because a node that knows them is being removed. The API's clients keep their CA. */
	int (*lock_out)(struct node_why *why);
	/* OXE_BUSY: etcd cannot do without this node at present. */
	int (*leave_check)(struct node_why *why);
	/* Adds "managed" to what the API shows of the cluster; or else "addresses", for one that might be made. */
	void (*show)(struct js *cluster);
};

/* NULL: this daemon cannot manage one. */
const struct node_managed_etcd *node_managed_etcd(const struct node *n);
/* Done when this node uses the cluster's records. is_new: the cluster is made with it, and its etcd must be empty. Doing it twice is doing it once.
 * A node that is in that cluster already takes the ticket's etcd endpoints and certificates.
 * If Oxbow can manage etcd, ticket_prepare comes first, for one caller at a time. Suspends. */
OX_CHECKED int node_cluster_enter(struct node *n, const char *ticket, bool is_new, const char *name,
				  const char *address, struct node_why *why);
/* OXE_BUSY: a volume has its home here, or a copy. Suspends. */
OX_CHECKED int node_cluster_leave(struct node *n, struct node_why *why);
/* OXE_NOENT: it is in none. */
OX_CHECKED int node_cluster_ticket(const struct node *n, char **ticket, struct node_why *why);

/* Where clients can connect: "unix:/path", "tcp:host:port". For the URIs the API shows. Do not suspend. */
enum node_protocol { NODE_NBD, NODE_NVME_TCP, NODE_API /* by which no volume is reached */ };
void node_address_add(struct node *n, const char *address, enum node_protocol protocol, bool tls);
/* In place of advertised_address in the options; the text stays the caller's. */
void node_address_advertise(struct node *n, const char *address);
struct node_address {
	char text[NODE_PATH_MAX];
	enum node_protocol protocol;
	bool tls;
};
size_t node_addresses(const struct node *n, const struct node_address **out);

/* ---- the nodes that share a metastore -------------------------------------------------------------------------------- */

struct node_info {
	struct uuid id;
	char name[NODE_NAME_SIZE], address[NODE_NAME_SIZE]; /* address of its copies; "" it serves none */
	char zone[NODE_NAME_SIZE];
	const char *duty;		   /* "serves" ... (wish.h); static */
	uint64_t maintenance_wall_ns;	   /* when that duty began; 0: not known */
	bool is_this, is_alive, leads;	   /* leads: its manager is the one that acts */
	bool zone_is_fixed;		   /* no other can be assigned */
	bool is_outdated, is_lost;	   /* as in struct fact_node */
	bool lacks_address;		   /* node_lacks_address() */
	uint32_t pool_count, volume_count; /* on record with it; volumes: those it is the home of */
};
/* Does not suspend, nor may fn. */
void node_walk(const struct node *n, bool (*fn)(void *ctx, const struct node_info *i), void *ctx);
/* NULL: as it is. */
struct node_change {
	const enum node_duty *duty;
	const char *zone; /* "": none */
	const bool *is_outdated, *is_lost;
};
/* By name or uuid; the manager follows. OXE_BUSY: its zone is fixed, or it is online and so not lost. */
OX_CHECKED int node_change(struct node *n, const char *ref, const struct node_change *change,
			   struct node_info *out, struct node_why *why);
/* Off the record, with its pools. By uuid it is 0 if there is none. OXE_BUSY: it is alive, or a volume needs it.
 * `access_end` runs once nothing speaks against the removal, and before it. */
OX_CHECKED int node_gone_forget(struct node *n, const char *ref,
				int (*access_end)(void *ctx, const struct uuid *node_id), void *ctx,
				struct node_why *why);

/* A pool as all nodes know it. */
struct node_pool_record {
	struct uuid id, node_id;
	char name[POOL_NAME_MAX + 1], node_name[NODE_NAME_SIZE], tags[TAGS_SIZE];
	bool is_open, is_evacuating;
	bool is_damaged;		 /* nothing new can be made in it */
	bool has_volumes;		 /* that are in it alone; true as long as nobody knows */
	uint64_t size_bytes, free_bytes; /* as they were when it mattered last */
	uint32_t copy_count;		 /* of mirrored volumes */
};
/* Of any node. NULL: as it is. The manager follows. */
OX_CHECKED int node_pool_wish_set(struct node *n, const char *ref, const char *tags,
				  const bool *is_evacuating, struct node_pool_record *out,
				  struct node_why *why);
/* All of them. Does not suspend, nor may fn. */
void node_pool_record_walk(const struct node *n, bool (*fn)(void *ctx, const struct node_pool_record *p),
			   void *ctx);
/* Is it this node whose manager acts? */
bool node_leads(const struct node *n);
/* Waits until a renewal of this node's heartbeat has succeeded slowly, or after a failure. False: the node is stopping. */
bool node_late_renewal_wait(struct node *n);

struct node_meta_info {
	bool answers;
	uint64_t opens, revision; /* how often it was opened; of the newest record that is known */
	uint32_t failures;	  /* to open it, or to follow it, in a row */
	uint32_t
		reap_failures; /* rounds in a row in which a copy that is none any more could not be removed */
};

/* False: there is none. */
bool node_meta_look(const struct node *n, struct node_meta_info *out);

/* A mirrored volume of which copies were found that nothing on record names: the metastore was lost. */
struct node_rebuilt {
	struct uuid id;
	char name[POOL_NAME_MAX + 1]; /* "": not known */
	char claim[CLAIM_SIZE];
	uint64_t size_bytes;
	uint32_t copy_count, member_count; /* found; and up to date, as the newest of them knows */
	bool can, is_done;		   /* its records can be, or were, made anew */
	char message[300];		   /* why not; else "" */
};

enum {
	NODE_REBUILD_ACCEPT = 1, /* do it; without this it is only a plan */
	NODE_REBUILD_WAIT =
		2, /* for each volume's in-sync replicas: to be in registered pools, then to answer */
	NODE_REBUILD_INCOMPLETE =
		4,		/* also volumes of which in-sync replicas are missing; these always wait */
	NODE_REBUILD_ASKED = 8, /* by a person, who takes the list for complete */
	NODE_REBUILD_AUTOMATIC = NODE_REBUILD_ACCEPT | NODE_REBUILD_WAIT,
};

/* From now on, volumes that the pools have and the metastore lacks are recovered automatically. */
void node_recovery_start(struct node *n);

/* Says of each what would be done, or was. What would be a guess is never done. `fn` does not suspend. OXE_NOTREADY. */
OX_CHECKED int node_rebuild(struct node *n, unsigned flags,
			    void (*fn)(void *ctx, const struct node_rebuilt *v), void *ctx,
			    struct node_why *why);

/* ---- state --------------------------------------------------------------------------------------------- */

/* upgrade_check.c */
struct node_upgrade {
	bool is_early;	  /* the check of node_upgrade_await has the metastore, so nobody else may open it */
	bool holds_start; /* and that call still waits for it */
	bool has_read;	  /* the metastore has answered */
	struct node_condition refusal; /* the latest; reason NULL: none */
};

/* Before node_start, and before anything else is written. At the first start after an upgrade it suspends for as long as a node runs that this
 * one cannot work with. A metastore that does not answer delays it by 2 s at most, and leaves the check to upgrade_admit. */
void node_upgrade_await(struct node *n);
/* Is that call under way? Then `why` says what it waits for. Does not suspend. */
bool node_upgrade_holds_start(const struct node *n, struct node_why *why);
/* As node_facts_read, with the same check. Once that has passed, pools may be imported, and the record `format` is brought up to date.
 * OXE_CANCELLED: it has not, and the node_hold with that name says why. */
OX_CHECKED int upgrade_admit(struct node *n, struct meta *m, const char *hold, struct facts *facts,
			     uint64_t *revision);

struct node_membership {
	struct node_identity identity;
	struct node_upgrade upgrade;
	struct fmutex registering; /* held while this node's records are written, or removed when it leaves */
	struct fmutex entering;
	uint64_t migrated_opens;	/* the opening of the metastore whose records were last migrated */
	uint64_t lease, lease_until_ns; /* node_alive.c; 0: none */
	uint64_t late_renewals;		/* of that lease, as in node_late_renewal_wait() */
	bool renewal_failed;		/* the last one */
	uint32_t starts;		/* as in struct fact_sign, once it has been counted */
	uint64_t first_wall_ns;		/* the same */
	uint64_t steady_ns;		/* when that goes back to 0; 0: it has not been counted */
	struct node_address addresses[NODE_ADDRESSES_MAX];
	size_t address_count;
	uint64_t inventory_stamp;  /* of the changes up to which it is known to be right */
	bool is_inventory_awaited; /* by a request, since the pools were last compared with it */
};

/* inventory.c: brings the metastore's list of this node's local volumes one transaction nearer to the truth. Suspends. */
OX_CHECKED int inventory_publish(struct node *n);
/* V21: a repeat on another node must find a new local volume. So its creator waits for the entry before it answers, and the other node refreshes
 * its list first. A local volume needs no metastore, so both give up when that does not answer. They suspend. */
void inventory_await(struct node *n, const struct uuid *pool_id, const struct uuid *volume_id);
void inventory_refresh(struct node *n);
/* Does an open pool of this node have that volume? */
bool inventory_is_here(const struct node *n, const struct fact_local *entry);

void membership_init(struct node *n);
void membership_free(struct node *n);
void node_meta_start(struct node *n);
void node_meta_stop(struct node *n); /* the fibers end by themselves (n->keepers) */
/* That node and its pools are on record no more. OXE_BUSY: a volume has its home or a copy there, or is to be attached there (node_forget.c). */
OX_CHECKED int node_records_forget(struct node *n, const struct uuid *id, struct node_why *why);

#endif
