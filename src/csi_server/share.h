/*
 * share.h: one share, for the files that run it.
 *
 *     pod -> kernel's NFS client -> relay ~~~ TLS, to the lease's holder ~~~> relay -> nfs-ganesha -> ext4 or XFS -> the volume
 *
 * Both ends are on the loopback of a network namespace that belongs to the share, so nothing else on the node can reach them.
 *
 *     shares.c          starts and stops a share; its *mounter* thread makes every call that may wait for the NFS server
 *     share_keeper.c    its *keeper* thread follows the lease, and makes this node the server when there is none
 *     share_relay.c     its *relay* thread carries the kernel's connection; the server has a thread for each other node
 *     nfs_server.c      the server's process, and its folders on the volume
 *
 * Besides the two mounts, the share's tmpfs holds what the next driver needs:
 *
 *     net        the network namespace
 *     request    how to stage the volume, with its passphrase if it has one. Written last, so it says that the rest is there
 *     serving    exists while this node may have the volume's lease, device or mount
 */
#ifndef OXBOW_CSI_SERVER_SHARE_H
#define OXBOW_CSI_SERVER_SHARE_H

#include "control/csi/csi_share.h"
#include "csi_server/csi_process.h"
#include "csi_server/shares.h"

#include <stdatomic.h>
#include <sys/statfs.h>
#include <sys/types.h>

#define SHARES_MAX	64 /* on one node, which may serve all of them */
#define SHARE_PATH_SIZE 256
#define SHARE_KILL_MS	2000 /* for a killed server to end, unless it waits for its volume */
#define SHARE_DRAIN_MS	4000 /* for open calls. A storage pod has 10 s to end */
/* In the share's network namespace. */
#define SHARE_RELAY_PORT  2049
#define SHARE_SERVER_PORT 2050

/* A share only moves down this list. */
enum share_phase {
	SHARE_FREE,
	SHARE_RUNNING,
	SHARE_UNMOUNTING, /* the mounter ends */
	SHARE_STOPPING,	  /* all other threads end */
};

struct share {
	/* Constant while it has threads. */
	char volume_id[UUID_TEXT_LEN + 1], path[SHARE_PATH_SIZE];
	Csi__NodeStageVolumeRequest *request;
	int net_fd, relay_fd;

	/* Read by a signal handler too. */
	atomic_int server_pid; /* 0: none */
	atomic_uint disk_reads;
	atomic_uint links;	 /* connections that a relay carries */
	atomic_uint drains;	 /* while not 0, links finish their open calls and end, and none is made */
	atomic_bool is_changing; /* the keeper mounts, grows or unmounts the volume */

	/* The rest is under shares_lock(). */
	enum share_phase phase;
	unsigned threads;
	struct js *
		view; /* the daemon's latest answer about the share; NULL: none yet. Only the keeper replaces it */
	bool has_mounter, is_mounted, is_connected, wants_ping;
	bool gives_up; /* on the server, in order to unmount */
	bool is_serving, has_disk_failed;
	int disk_fd;	       /* while it is serving */
	int64_t disk_read_ms;  /* when the latest read that succeeded began */
	struct statfs usage;   /* as the server gave it, */
	int64_t usage_ms;      /* to a call that began then */
	enum csi_code failure; /* the latest, with its message; CSI_UNAVAILABLE may pass by itself */
	char message[800];
};

/* ---- shares.c ---- */

/* One lock for all shares. Nothing that may block is done under it. */
void shares_lock(void);
void shares_unlock(void);
/* Unlocks, and wakes those who wait for a change. */
void shares_unlock_changed(void);
/* Under the lock. False: the time has come. */
bool shares_wait(int64_t deadline_ms);
/* Under the lock. NULL: there is none. */
struct share *share_find(const char *volume_id);
/* Under the lock, or in the keeper. A client in the share's view, or NULL; `role` is "this_node_id" or "server_id". */
const struct js *share_client(const struct share *s, const char *role);
/* Logs it, unless it is the same as the last one. */
OX_PRINTF(3, 4) void share_fail(struct share *s, enum csi_code code, const char *format, ...);
/* A TCP socket in the share's network namespace, or -1. */
int share_socket(const struct share *s);
/* Detached. False: it could not be started. */
bool shares_thread_start(void *(*fn)(void *arg), void *arg);
/* The last thing that a thread does with its share. */
void share_thread_end(struct share *s);
/* Removes the device even if I/O waits for it, which then fails. Nothing that a client was told is lost by that. */
#define SHARE_DETACH_WORDS(s) CSI_WORDS("oxbow", "detach", (s)->volume_id, "--owner", CSI_OWNER, "--force")

/* ---- share_keeper.c ---- */

/* Until the share stops, and this node has given up the volume. */
void share_keep(struct share *s, const struct csi_outside *outside);

/* ---- share_relay.c ---- */

/* The socket that the kernel connects to, or -1 and errno. */
int share_relay_open(const struct share *s);
void *share_relay_main(void *share);
/* Takes connections from other nodes from now on, and returns where: "" if this node has no address. */
const char *shares_listen(struct csi_call *c);
/* 0 if something accepts a connection there, else an errno. */
int share_probe(const char *address);
/* A connection to this node's server, or -1. */
int share_server_connect(const struct share *s);
/* After s->drains was raised. False: at the deadline a client may still lack an answer. Safe in a signal handler. */
bool share_drain_await(const struct share *s, int64_t deadline_ms);

/* ---- nfs_server.c ---- */

/* Fails the call unless this node has what a server needs. */
void nfs_server_check(struct csi_call *c);
/* Would a server that starts now let this client of the view reclaim its locks? */
bool nfs_server_admits(const struct js *client);
/* In the keeper, with the volume mounted. Returns when the server takes connections. It is killed if that thread ends. */
void nfs_server_start(struct csi_call *c, struct share *s);
/* Safe in a signal handler. */
bool nfs_server_runs(const struct share *s);
/* Kills it, and waits for that and for reads of the disk. False: at the deadline they still wait for the volume. Safe in a signal handler. */
bool nfs_server_kill(const struct share *s, int64_t deadline_ms);
/* Waits for a killed server to end. */
void nfs_server_reap(struct share *s);
bool nfs_server_has_files(const char *root);

#endif
