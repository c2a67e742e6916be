/* attach_impl.h: what the files of host/attach share; see attach.h. */
#ifndef OXBOW_HOST_ATTACH_IMPL_H
#define OXBOW_HOST_ATTACH_IMPL_H

#include "host/attach/attach.h"

#include "base/err.h"

#define ATTACH_PATH_SIZE 1024

/* Sets why and hint ("" for none), and returns err. */
int attach_why(struct attach *a, int err, const char *hint, const char *format, ...) OX_PRINTF(4, 5);
void attach_note(struct attach *a, const char *format, ...) OX_PRINTF(2, 3);

/* ---- attach_state.c: the state directory ----------------------------------------------------------------------------- */

/* Makes the directory if it is not there, and waits for the volume's lock; NULL: for the one of the names of links, which may be
 * taken under a volume's. close() gives it back. */
OX_CHECKED int state_lock(struct attach *a, const struct uuid *id, int *lock);
/* Durable when it returns 0. */
OX_CHECKED int state_save(struct attach *a, const struct attach_record *r);
OX_CHECKED int state_remove(struct attach *a, const struct uuid *id);
/* A small text file of its own: OXE_NOENT. The text, without its newline, in `out`. */
OX_CHECKED int text_read(const char *path, char *out, size_t size);
OX_CHECKED int state_text_save(struct attach *a, const char *name, const char *text);
void path_format(char path[ATTACH_PATH_SIZE], const char *format, ...) OX_PRINTF(2, 3);
void parents_make(const char *path, mode_t mode);

/* ---- attach_cluster.c: which cluster an attachment is of ---------------------------------------------------------------- */

#define STAMP_PREFIX "stamp-" /* and the volume's id, in the state directory */
/* 0 is not noted. */
OX_CHECKED int stamp_note(struct attach *a, const struct uuid *id, uint32_t stamp);

/* ---- attach_hold.c: who has a device open ---------------------------------------------------------------------------- */

/* Open a device in a child, so that one whose server is away cannot hold this process up, and read its first block if
 * `reads`. OXE_TIMEOUT: no answer. Else as open() and read() fail. */
OX_CHECKED int hold_open(const char *path, int flags, bool reads, unsigned timeout_ms, int *fd);
/* Open it so that nobody can mount it any more. OXE_BUSY: somebody has it open; a->why says who. OXE_TIMEOUT. */
OX_CHECKED int hold_claim(struct attach *a, const char *device, int *claim);

/* ---- attach_guest.c: which devices the host's udev and LVM must leave alone ------------------------------------------- */

/* Before a device may be made, and afterwards. What fails is noted. */
void guest_mark_before(struct attach *a, const struct attach_record *r);
void guest_mark_after(struct attach *a, const struct attach_record *r, bool has_device);
void guest_marks_remove(const struct attach *a, const struct attach_record *r);

/* ---- the ways -------------------------------------------------------------------------------------------------------- */

extern const struct attach_way attach_way_nvme, attach_way_nbd;

void module_load(const char *name);

/* The recorded knbd device, by the kernel alone. OXE_NOENT: it is gone, or another's by now. */
OX_CHECKED int knbd_look(struct attach *a, const struct attach_record *r, struct attach_device *out);

/* Is there a mount or a loop device of this volume? */
bool nbd_is_there(const struct attach *a, const struct uuid *id);
/* Each volume that has a loop device of ours. */
void nbd_walk(struct attach *a, void (*fn)(void *ctx, const struct uuid *id), void *ctx);

/* OXE_UNSUPPORTED: a new attachment has several paths, and this kernel would use only one. */
OX_CHECKED int nvme_multipath_check(struct attach *a, const struct attach_record *r);

#define NVME_PATHS_MAX	     256
#define NVME_CONTROLLER_SIZE 16
struct nvme_found {
	unsigned controller_count;
	char controllers[NVME_PATHS_MAX][NVME_CONTROLLER_SIZE]; /* "nvme0" */
	char addresses[NVME_PATHS_MAX][ATTACH_NAME_SIZE];	/* "HOST:PORT" */
	bool is_live[NVME_PATHS_MAX];
	struct uuid token; /* in their host NQN; nil: none */
	char block[32];	   /* "nvme0n1", empty: none yet */
};
/* Was the token of the attachment, or that of its device, revoked? False also if nobody can tell. */
bool attach_is_revoked(struct attach *a, const struct attach_record *r);
/* The kernel's connections to a volume. */
void nvme_find(const struct attach *a, const struct uuid *id, struct nvme_found *out);
/* Each volume that the kernel is connected to. */
void nvme_walk(struct attach *a, void (*fn)(void *ctx, const struct uuid *id), void *ctx);
/* Who this host is to NVMe targets: /etc/nvme, or made once and kept in the state directory. */
OX_CHECKED int nvme_identity(struct attach *a, struct attach_record *r);
/* attach_directory.c: the same before there is a record, to ask a discovery controller. */
OX_CHECKED int nvme_asker_identity(struct attach *a, struct attach_record *r);
/* The names under which the attachment connects. Linux lets a host NQN have only one host id, so with a lease both change. OXE_TOOBIG. */
OX_CHECKED int nvme_host_names(const struct attach_record *r, char nqn[ATTACH_HOST_NQN_SIZE],
			       char id[UUID_TEXT_LEN + 1]);
OX_CHECKED int attach_uuid_new(struct attach *a, char text[UUID_TEXT_LEN + 1]);
/* What the kernel is told to connect; OXE_INVAL: a value would say more than it should. Secrets "": none. */
OX_CHECKED int nvme_connect_text(const struct attach_record *r, const char *host, const char *port,
				 const char *secret, const char *controller_secret, struct text *out);
/* attach_tls.c: puts the key of r->tls_key_file, or else the attachment's own, for that subsystem where the kernel finds it; *serial is what it is called there. */
OX_CHECKED int nvme_tls_key_give(struct attach *a, const struct attach_record *r, const char *nqn,
				 long *serial);
/* "HOST:PORT", "[HOST]:PORT" or HOST alone, which is port 4420. OXE_INVAL. */
OX_CHECKED int nvme_address_split(const char *at, char host[ATTACH_NAME_SIZE], char port[8]);

/* The kernel takes numbers only. */
OX_CHECKED int nvme_host_resolve(struct attach *a, char host[ATTACH_NAME_SIZE]);
/* One path to the node at `at`, by a connection to `via`, which is that or its relay. Both are HOST:PORT, in numbers. */
OX_CHECKED int nvme_connect(struct attach *a, const struct attach_record *r, const char *at, const char *via,
			    bool by_tls);
/* A controller of the discovery service at HOST:PORT. If it is not disconnected, it goes once the node ends the idle connection. */
OX_CHECKED int nvme_discovery_connect(struct attach *a, const struct attach_record *r, const char *at,
				      char controller[NVME_CONTROLLER_SIZE]);
void nvme_disconnect(const struct attach *a, const char *controller);

/* ---- attach_route.c: how a path is encrypted ------------------------------------------------------------------------------- */

#define ROUTE_PREFIX "route-" /* and the volume's id, in the state directory */
/* Before the first connection of a new attachment. */
OX_CHECKED int route_begin(struct attach *a, const struct attach_record *r);
/* One path to the node at HOST:PORT, in numbers. OXE_PERM: it would be unencrypted. */
OX_CHECKED int route_connect(struct attach *a, const struct attach_record *r, const char *at);
/* Replaces the addresses of relays with those of their nodes. */
void route_nodes_find(const struct attach *a, const struct uuid *id, struct nvme_found *f);

/* ---- attach_paths.c: several ways to one volume -------------------------------------------------------------------------- */

/* The next address of such a list, which moves on; false: there is none. */
bool paths_next(const char **list, char out[ATTACH_NAME_SIZE]);
bool paths_has(const char *list, const char *at);
/* What sysfs says of a controller, as it stands in such a list; "": it says nothing. */
void path_of_kernel(const char *text, char out[ATTACH_NAME_SIZE]);
bool path_is_connected(struct attach *a, const struct nvme_found *f, const char *at);
/* attach_directory.c: the volume's stamp at that node. False: it does not tell. */
bool nvme_stamp_ask(struct attach *a, const struct attach_record *r, const char *at, uint32_t *stamp);
/* Connects to one address, unless `f` has it. */
OX_CHECKED int path_ensure(struct attach *a, const struct attach_record *r, const struct nvme_found *f,
			   const char *at);
/* Connect what r->at lists, and `f` has not. 0 if there is any connection then. */
OX_CHECKED int paths_connect(struct attach *a, const struct attach_record *r, const struct nvme_found *f);
/* Ask where the volume is answered for now: r->at becomes that. out->now "": it is not known. */
void paths_refresh(struct attach *a, struct attach_record *r, struct attach_paths *out);
/* attach_directory.c: asks connected nodes which nodes there are, connects to those that are missing, and updates r->at. Once all are
 * connected, `paths` becomes those, so that the others are left over. What fails is noted. */
void paths_follow_nodes(struct attach *a, struct attach_record *r, struct attach_paths *paths);
/* attach_directory.c: sets r->unleased_token, unless the nodes in r->at say that they take none. False: none of them could tell. */
bool nvme_unleased_token_ask(struct attach *a, struct attach_record *r);
/* NVMe cannot tell a host why it is refused, so this asks. OXE_BUSY: it is a second writer. Otherwise `a` keeps what it says. */
OX_CHECKED int nvme_second_writer_check(struct attach *a, struct attach_record *r);
/* A connection to a node that is none any more. */
bool path_is_left_over(const struct attach_paths *paths, const char *at, bool is_live);
/* Is this controller's node unable to serve the volume, while another path works? */
bool path_is_spare(const struct attach_paths *paths, const struct nvme_found *f, unsigned index);

/* ---- waiting --------------------------------------------------------------------------------------------------------- */

struct deadline {
	uint64_t at_ns;
};
struct deadline deadline_in(unsigned timeout_ms);
/* Sleeps a moment between two looks; false when the time is over. */
bool deadline_wait(const struct deadline *d);
/* If a path is down and the lease is revoked, removes all paths, so that queued I/O fails: a dead node never tells the host, and the kernel would
 * wait for it. True if it did. */
bool nvme_revoked_disconnect(struct attach *a, const struct attach_record *r);

#endif
