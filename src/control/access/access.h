/* access.h: who may use a volume and who does: host lists, leases, attachments, and the frontends that hosts come by. */
#ifndef OXBOW_CONTROL_ACCESS_ACCESS_H
#define OXBOW_CONTROL_ACCESS_ACCESS_H

#include "control/access/node_attachments.h"
#include "control/access/node_lease.h"
#include "control/volume/volume.h"
#include "data/frontend/nbd/nbd.h"
#include "data/frontend/nvmf/nvmf.h"
#include "data/frontend/ublk/ublk.h"

/* By uuid, a volume that is not there is deleted already: 0. By name it is OXE_NOENT. */
OX_CHECKED int node_volume_delete(struct node *n, const char *ref, struct node_why *why);
/* The same, but maybe into the trash. */
OX_CHECKED int node_volume_dispose(struct node *n, const char *ref, const struct disposal *how,
				   struct node_why *why);
/* How many clients on this node have the volume or one of its snapshots open. Does not suspend. */
uint32_t node_volume_handles(struct node *n, const struct uuid *volume_id);

/* ---- who may connect to a volume over NVMe (node_access.c) ------------------------------------------------------------- */

/* One on a volume's list. Secrets go in and never come out. */
struct node_host {
	char nqn[NODE_NQN_SIZE];
	bool has_secret, has_controller_secret, has_tls_key;
};

/* The NQN within the entry of an attachment; NULL for any other entry. */
const char *node_host_attached(const struct node_host *host);

/* "": the host keeps the one that it has. */
struct node_host_secrets {
	const char *secret, *controller_secret; /* text as `nvme gen-dhchap-key` makes it */
	const char *tls_key;			/* the same of `nvme gen-tls-key` */
	bool is_name_only;			/* it is to have none */
};

/* Put a host on the list, or change its secrets. A new one needs one, or is_name_only, unless a node lists its own host. OXE_RANGE: the list is
 * full. */
OX_CHECKED int node_volume_allow(struct node *n, const char *ref, const char *nqn,
				 const struct node_host_secrets *secrets, bool *created,
				 struct node_host *out, struct node_why *why);
/* Take a host off it, and its connections away. The last one only `to_anyone`: with --nvme-insecure an empty list keeps nobody out
 * (else OXE_BUSY). OXE_NOENT with this reason: it is not on it. */
#define HOST_NOT_LISTED "HostNotListed"
OX_CHECKED int node_volume_disallow(struct node *n, const char *ref, const char *nqn, bool to_anyone,
				    struct node_why *why);
/* Take the whole list away, also one that cannot be read; only `to_anyone` (else OXE_BUSY). OXE_CORRUPT: not even the page it is
 * on can be believed. */
OX_CHECKED int node_volume_disallow_all(struct node *n, const char *ref, bool to_anyone,
					struct node_why *why);
/* Takes that node's hosts off the lists of replicated volumes, and logs each list that it cannot change. Suspends. */
void forgotten_hosts_remove(struct node *n, const struct uuid *node_id);
/* In the order they were put there. fn must not suspend. */
OX_CHECKED int node_volume_hosts(struct node *n, const char *ref,
				 void (*fn)(void *ctx, const struct node_host *host), void *ctx,
				 struct node_why *why);

/* ---- who has what open (node_clients.c) ------------------------------------------------------------------------------- */

struct node_client { /* pointers are good for the call */
	struct uuid volume_id;
	const char *volume;	/* as exported: POOL/VOLUME[@SNAPSHOT], of a mirrored one without POOL/ */
	const char *by;		/* "nvme", "nbd", "ublk" */
	const char *host;	/* its NQN; "": it has not said who it is */
	const char *from;	/* where its connection comes from, or the device it is here */
	uint64_t since_wall_ns; /* 0: not known */
	bool is_away;		/* it has no connection now, and will make one with its next request */
};
/* All that this node serves, whatever frontend they came by; those of NVMe that only know the way here, should the volume's home fail, are not
 * among them. Does not suspend, nor may fn. */
void node_client_walk(struct node *n, void (*fn)(void *ctx, const struct node_client *c), void *ctx);

/* The processes that lost their connection with an earlier daemon, and still run. Suspends, but `fn` may not. */
void node_absent_client_walk(struct node *n, void (*fn)(void *ctx, const struct node_client *c), void *ctx);
/* As nvmf_server_refused_walk. */
void node_refused_hosts_walk(const struct node *n, void (*fn)(void *ctx, const char *hostnqn), void *ctx);

/* The NBD server; not the node's to free. */
void node_nbd_set(struct node *n, const struct nbd_server *server);
/* False: NBD is not served. */
bool node_nbd_stats(const struct node *n, struct nbd_stats *out);

/* A limit at which requests have been waiting for some seconds (delay.h). */
struct node_delay {
	const char *limit; /* static: "nvme_requests", "nbd_payload_bytes" ... */
	uint64_t since_wall_ns;
};
#define NODE_DELAYS_MAX (3 * DELAY_LIMITS)
/* Those of one volume, or with NULL of any. Returns how many. Does not suspend. */
size_t node_delays(const struct node *n, const struct uuid *volume_id,
		   struct node_delay out[NODE_DELAYS_MAX]);

/* ---- who is connected over NVMe (node_nvme.c) ------------------------------------------------------------------------ */

/* What the target is to know of volumes that other nodes serve; good as long as the node. Does not suspend. */
struct nvmf_paths node_nvme_paths(struct node *n);
/* Where nodes that are alive answer for a mirrored volume over NVMe, tcp:HOST:PORT, its home first. Does not suspend, nor may `fn`. */
void node_volume_paths_walk(struct node *n, const struct uuid *volume_id,
			    void (*fn)(void *ctx, const char *address), void *ctx);
/* The same of all nodes, from this node's own records. `can_serve`: the node is the volume's primary, has or is getting a replica, or is this one.
 * There are none unless it is a live replicated volume. Does not suspend, nor may `fn`. */
void node_host_paths_walk(struct node *n, const struct uuid *volume_id,
			  void (*fn)(void *ctx, const char *address, bool is_alive, bool can_serve),
			  void *ctx);
/* Each address of each node beyond loopback, with that of its relay here (nvmf_relay.c); NULL: it is reached in the clear. Does not suspend, nor may `fn`. */
void node_routes_walk(const struct node *n, void (*fn)(void *ctx, const char *address, const char *relay),
		      void *ctx);
/* Changes whenever that may have, for any volume. Does not suspend. */
uint64_t node_host_paths_version(const struct node *n);
/* The target; not the node's to free. Does not suspend. */
void node_nvme_set(struct node *n, struct nvmf_server *server);
/* False: NVMe is not served. Does not suspend. */
bool node_nvme_stats(const struct node *n, struct nvmf_stats *out);
/* As nvmf_server_admission. */
void node_nvme_admission(const struct node *n, struct nvmf_stats *out);
/* As nvmf_server_walk; of one volume or snapshot only, unless `id` is NULL. Does not suspend, nor may fn. */
void node_nvme_walk(const struct node *n, const struct uuid *id,
		    bool (*fn)(void *ctx, const struct nvmf_association *a), void *ctx);
/* Does each host that uses the volume or a snapshot of it here also have a path among `associations`, which another node gave for GET /v1/nvme?
 * With NULL: is there no such host? Does not suspend. */
bool node_nvme_hosts_are_among(const struct node *n, const struct uuid *volume_id,
			       const struct js *associations);
/* The id of a volume or snapshot. */
OX_CHECKED int node_export_id(struct node *n, const char *ref, struct uuid *id, struct node_why *why);

struct node_registrant {
	struct uuid host_id;
	uint64_t key;
	bool is_holder;
};

struct node_reservation {
	bool is_unreadable; /* and so keeps every host out; nothing below is known then */
	const char *type;   /* static: "none", "write exclusive" ... */
	bool persists;	    /* through power loss */
	uint32_t generation;
	size_t count;
	struct node_registrant registrants[NVMF_REGISTRANTS_MAX];
};

OX_CHECKED int node_volume_reservation(struct node *n, const char *ref, struct node_reservation *out,
				       struct node_why *why);
/* Take every registration and the reservation away, readable or not. None is no error. Who was registered is told. */
OX_CHECKED int node_volume_unreserve(struct node *n, const char *ref, struct node_why *why);

/* ---- volumes and snapshots as block devices of this host ------------------------------------------------------------- */

/* Who makes them; not the node's to free. Does not suspend. */
void node_ublk_set(struct node *n, struct ublk_server *server);
/* As ublk_server_attach_leased and ublk_server_detach. `ref` may also be a device: /dev/ublkbN or /dev/nbdN. */
OX_CHECKED int node_ublk_attach(struct node *n, const char *ref, const struct uuid *token, bool is_nbd,
				bool *created, struct ublk_info *out, struct node_why *why);
OX_CHECKED int node_ublk_detach(struct node *n, const char *ref, bool force, struct node_why *why);
/* Do not suspend, nor may fn. */
OX_CHECKED int node_ublk_get(struct node *n, const char *ref, struct ublk_info *out, struct node_why *why);
void node_ublk_walk(struct node *n, bool (*fn)(void *ctx, const struct ublk_info *a), void *ctx);
struct ublk_stats node_ublk_stats(const struct node *n); /* all 0 without a server */
const char *node_ublk_state_name(const struct ublk_info *a);

/* ---- state --------------------------------------------------------------------------------------------- */

/* node_attached.c */
struct node_attached {
	struct awaited *awaited; /* volumes that had clients when a daemon ended, not opened since */
	size_t awaited_count;
	uint64_t changes; /* how often anything was opened or closed */
	struct waitq changed;
};

/* What the host of this node is to have as disks, and has (node_attachments.c). */
struct node_attachments {
	struct list told;
	struct htab by_id;
	uint64_t revision; /* of the metastore, when what is wanted changed last; 0: not known yet */
	uint32_t asking;   /* hosts that wait for another one now */
	uint64_t heard_ns; /* when one asked last */
};

/* node_lease_table.c */
struct node_leases {
	struct list served;
	struct htab by_id;
	struct fmutex changing, saving;
	struct list users; /* node_lease_users.c */
	struct fmutex users_lock;
	struct list recordings;	  /* node_writers.c */
	uint64_t quiet_until_ns;  /* a recording that fails is not logged before */
	unsigned repairs_waiting; /* fibers that write leases back once the metastore works */
	bool is_restarting;
	bool follows_upgrade, have_clients_returned; /* node_writers_upgrade.c */
	node_superseded_fn *superseded_find;	     /* node_superseded.c; both may be NULL */
	struct js *superseded;
	bool has_read_terms, follows_reboot; /* of this daemon */
};

struct node_forward {
	struct node *node;
	struct forward_server *server;
	struct rt_timer timer; /* while a client has no primary */
};

struct node_access {
	struct node_attached attached;
	struct node_attachments attachments;
	struct node_leases leases;
	struct ublk_server *ublk; /* NULL: none */
	struct nvmf_server *nvmf; /* NULL: none */
	struct node_forward forward;
	struct node_detours *detours;
	const struct nbd_server *nbd; /* NULL: none */
	uint64_t number_opens;	      /* how often the metastore had been opened when it was claimed */
	uint32_t number;     /* of this node among those that share the metastore; 0: not known yet */
	bool has_no_number;  /* all are taken */
	bool paths_changed;  /* something on record of volumes, since the frontends were told */
	uint64_t paths_hash; /* of the addresses of other nodes, as they were told */
};

void access_init(struct node *n);
void access_free(struct node *n);
void attachments_init(struct node *n);
void attachments_free(struct node *n);
void leases_init(struct node *n);
void leases_free(struct node *n);

/* ---- node_forward.c -------------------------------------------------------------------------------------------------- */

void forward_init(struct node *n);
/* Keeps the node's readiness up to date with the clients that wait, for as long as there are any. */
void forward_troubles_look(struct node *n);
void forward_free(struct node *n);
/* For the NVMe/TCP target: serves the NBD and ublk clients of other nodes. */
struct nvmf_foreign node_forward_service(struct node *n);

/* ---- detours/detours.h: only the last two suspend ---- */

struct text;

void detours_init(struct node *n);
void detours_free(struct node *n);
/* Looks for clients that wait. Called at least every 2 s, and when one may have begun to. */
void detours_review(struct node *n);
/* The volume's primary as far as this node knows, which may be more than its records say. *via_id is the node through which it is reached, or nil. */
struct uuid detours_primary(const struct node *n, const struct fact_volume *f, struct uuid *via_id);
/* Do this node's clients reach that node through another? */
bool detours_reach(const struct node *n, const struct uuid *node_id);
/* Does a client of this node wait, because no way leads to the volume's primary on another? */
bool detours_have_none(const struct node *n, const struct fact_volume *f);
/* False in a healthy cluster. */
bool detours_are_sought(const struct node *n);
/* The node through which this machine's NVMe hosts reach that one, or NULL. */
const struct uuid *detours_host_via(const struct node *n, const struct uuid *node_id);
/* A volume whose client has waited so long, because this node reaches no other; or NULL. */
const struct fact_volume *detours_alone_with(const struct node *n, uint64_t waited_ns);
/* Does no other node accept a connection from this one? */
bool detours_reach_nobody(struct node *n);
/* False: another node's question is not about ways. */
bool detours_answer(struct node *n, const char *text, size_t len_bytes, struct text *out);

/* ---- node_attached.c ------------------------------------------------------------------------------------------------- */

void node_attached_start(struct node *n);
void node_attached_stop(struct node *n); /* its fiber ends by itself (n->keepers) */
/* OXE_BUSY: some host is to have it as a disk; or a client had it when the daemon was killed, and may be about to come back. Does not
 * suspend. */
OX_CHECKED int attached_check(struct node *n, const struct uuid *volume_id, const char *name,
			      struct node_why *why);

/* ---- node_lease_users.c ---- */

/* Before the content of a volume is replaced. OXE_BUSY: it is local, and a QEMU that has lost its connection to it still runs. Suspends. */
OX_CHECKED int absent_guest_check(struct node *n, const struct uuid *volume_id, const char *name,
				  struct node_why *why);

/* ---- node_attachments.c ---------------------------------------------------------------------------------------------- */

/* What is wanted may be another set from this revision on. Does not suspend. */
void attachments_hear(struct node *n, uint64_t revision);
/* OXE_BUSY: some host is to have it. Does not suspend. */
OX_CHECKED int attachment_wanted_check(const struct node *n, const struct uuid *volume_id, const char *name,
				       struct node_why *why);

/* ---- node_lease.c, node_lease_table.c -------------------------------------------------------------------------------- */

void leases_start(struct node *n); /* before any pool is opened */
/* The watch has brought this entry; everything was listed again. Do not suspend. */
void leases_hear(struct node *n, const struct meta_entry *e);
void leases_hear_anew(struct node *n);
/* OXE_BUSY: a host holds it and cannot be displaced. Does not suspend. */
OX_CHECKED int lease_held_check(struct node *n, const struct uuid *volume_id, const char *name,
				struct node_why *why);
/* The volume was deleted. The lease of a replicated one has left the metastore with it already. */
void lease_forget_local(struct node *n, const struct uuid *volume_id);

/* ---- node_paths.c -------------------------------------------------------------------------------------------------------- */

/* This node, which is on record, has a number. */
OX_CHECKED int node_number_claim(struct node *n);
/* The watch has brought this; all was listed anew. Do not suspend. */
void paths_hear(struct node *n, const struct meta_entry *e);
void paths_hear_anew(struct node *n);
/* The facts are those of a moment again: tell the frontends if that changes anything for them. Does not suspend. */
void paths_tell(struct node *n);

#endif
