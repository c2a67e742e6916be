/*
 * ublk.h: volumes and snapshots as block devices of this machine, by the kernel's ublk driver (rt.h: rt_blk) or its NBD driver (blk_nbd.h).
 *
 *     attachment     "this volume is to be a device here": wanted from attach to detach, over kills, restarts and reboots
 *     record         the list of attachments, kept durably by the caller, written whole; see ublk_record.h
 *     mark           the device's own word of whose it is: this server and this volume
 *     keeper         a fiber an attachment: brings the device up (recovers it, or makes it), keeps an engine under it, takes it
 *                    down
 *
 * The record is written before anything is made and after everything is gone; the device says by its mark which attachment
 * it belongs to. So whatever a kill leaves half-done is finished at the next start: wanted and not there is made, there and
 * orphaned is recovered, there and not wanted is removed. Other programs' devices are not touched.
 *
 * A device follows its volume's primary (engine_route.h). A request that finds its pool failed or closed waits until the volume is served
 * again: users of a device see a pause, not an error. What is inside a mirror that waits keeps a device from being taken down.
 *
 *   who owns memory   the server owns everything; infos are copies
 *   which reactor     that of `engines`; calls are made from its fibers and Suspend unless they say otherwise
 *   what is durable   an attach or detach that returned 0
 *   idempotence       attaching what is attached and detaching what is not are 0
 *   errors            OXE_UNSUPPORTED: this kernel has no ublk, or one before Linux 6.5; OXE_PERM: not root
 *
 * Bounds: RT_BLK_DEPTH requests of RT_BLK_IO_BYTES a device, then the kernel holds requests back; payload bytes of all devices
 * buffer_budget_bytes, and no device more than three times what it leaves for all others; then requests wait their turn. A request that waits
 * for a pool holds no payload; one inside a mirror that waits does.
 */
#ifndef OXBOW_DATA_FRONTEND_UBLK_UBLK_H
#define OXBOW_DATA_FRONTEND_UBLK_UBLK_H

#include "data/export/engine.h"
#include "data/frontend/delay.h"
#include "rt/blk_nbd.h"

#define UBLK_NO_NUMBER	 UINT32_MAX
#define UBLK_MESSAGE_MAX 200

struct ublk_server;

enum ublk_link_change {
	UBLK_LINK_MAKE,	      /* also in place of the daemon's link to another device */
	UBLK_LINK_NAME_GONE,  /* one link of the daemon's */
	UBLK_LINK_DEVICE_GONE /* every link to the number, whoever made it: the next device may get that */
};

struct ublk_options {
	void *ctx;
	/* The saved record, to be free()d; OXE_NOENT if nothing was ever saved. Suspends. */
	int (*record_load)(void *ctx, char **text);
	/* Replace it, atomically and durably. Suspends. */
	int (*record_save)(void *ctx, const char *text);
	/* "POOL/VOLUME[@SNAPSHOT]" can be reached as /dev/ublkbN, or no longer. OXE_EXISTS: it leads to another device. May suspend. */
	int (*link)(void *ctx, const char *name, uint32_t number, enum ublk_link_change change);
	/* Tells this server's devices from those of other ones on this machine; the same at every start. */
	const char *identity;
	uint64_t buffer_budget_bytes; /* 0: 64 MiB */
	const char *why_unable;	      /* the runtime cannot serve devices, whatever the kernel has; or NULL */
};

enum ublk_state { UBLK_STARTING, UBLK_SERVING, UBLK_WAITING, UBLK_LEAVING };

struct ublk_info {
	struct uuid id;			       /* the volume's or snapshot's */
	struct uuid token;		       /* of the lease it was attached under; nil: none */
	struct uuid volume_id;		       /* nil: it has not been seen yet */
	char name[ENGINE_EXPORT_NAME_MAX + 1]; /* as of when it was last seen; "" if never */
	uint32_t number;		       /* for rt_blk_path(), or UBLK_NO_NUMBER */
	enum ublk_state state;
	bool is_nbd; /* its driver; else ublk */
	bool read_only;
	bool is_link_taken; /* the link with its name leads to another device */
	uint32_t lba_bytes;
	uint64_t
		size_bytes; /* the device's: smaller than the volume's if that grew and the kernel cannot follow */
	char message[UBLK_MESSAGE_MAX]; /* what it waits for, or what is wrong; "" if nothing */
};
const char *ublk_state_name(enum ublk_state state); /* "starting" ... */

struct ublk_server *ublk_server_new(struct engines *engines, const struct ublk_options *options);
/* Reads the record, removes devices of ours that nobody wants, and starts a keeper for each attachment without waiting for it.
 * An error means that the record could not be read: nothing is touched, and attach and detach return that error. */
OX_CHECKED int ublk_server_start(struct ublk_server *s);
/* Ends the keepers and leaves the devices as they are. For tests, after the devices were taken from us. */
void ublk_server_stop(struct ublk_server *s);
void ublk_server_free(struct ublk_server *s);

/* Returns when the device serves, or with the reason why not; then the attachment is gone again. `out` is filled in both cases.
 * `token` is the lease's; nil: none. OXE_EXISTS: it is attached under another token, or without one. */
OX_CHECKED int ublk_server_attach_leased(struct ublk_server *s, const struct uuid *id,
					 const struct uuid *token, bool *created, struct ublk_info *out);
/* The same by either driver, and also for a snapshot of this volume, which another node may serve. */
OX_CHECKED int ublk_server_attach_of(struct ublk_server *s, const struct uuid *volume_id,
				     const struct uuid *id, const struct uuid *token, bool is_nbd,
				     bool *created, struct ublk_info *out);
/* Gives a device the link with info->name, which its volume has now, and updates *info. Suspends.
 * OXE_NOTREADY: the device waits, and has its old name until it serves. */
OX_CHECKED int ublk_server_relink(struct ublk_server *s, struct ublk_info *info);
/* OXE_BUSY: the device is mounted or otherwise held. `force` takes it away nevertheless. Returns when it is gone. */
OX_CHECKED int ublk_server_detach(struct ublk_server *s, const struct uuid *id, bool force);

/* Every attachment is serving, or `fn` is told of one that is not. Do not suspend, nor may `fn`; it returns false to stop. */
void ublk_server_walk(const struct ublk_server *s, bool (*fn)(void *ctx, const struct ublk_info *a),
		      void *ctx);
struct ublk_stats {
	uint64_t payload_bytes, payload_bytes_max;
	uint64_t payloads_delayed; /* ever */
};
/* Does not suspend. */
struct ublk_stats ublk_server_stats(const struct ublk_server *s);
/* Reports the devices whose requests have been waiting for payload memory. Does not suspend. */
void ublk_server_delays_walk(const struct ublk_server *s, delay_fn fn, void *ctx);
/* Suspends until some attachment changes. */
void ublk_server_change_wait(struct ublk_server *s);

/* Let go of this pool's volumes, so that it can be closed; the devices wait until it is back. Does not suspend. */
void ublk_server_evict(struct ublk_server *s, const char *pool_name);
/* A volume was grown. OXE_UNSUPPORTED: its device keeps its size until it is attached anew. 0 if it is not attached. */
OX_CHECKED int ublk_server_grown(struct ublk_server *s, const struct uuid *id);

#endif
