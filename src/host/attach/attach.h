/*
 * attach.h: a volume as a block device of a host that is its client. Four ways to one:
 *
 *     nvme   a connection of the kernel's NVMe/TCP host: attach_nvme.c
 *     ublk   a device that the daemon on this host makes; whoever calls brings this way along
 *     knbd   the same, by the kernel's NBD driver
 *     nbd    nbdfuse shows the volume as a file, a loop device the file as a disk: attach_nbd.c, for kernels with none of those
 *
 * Whatever is made on the host is on record first (attach_record.h), one file an attachment in the state directory, replaced whole
 * and durable before what it speaks of is done. A process that is killed leaves a record that says what it was about; the next
 * attach of the volume finishes it, the next detach or attach_reap undoes it. A device is only taken away when nobody has it open,
 * unless told by force.
 *
 *     phases        intended -> made -> leaving -> no record
 *     leases        taken before the device is made, released after it is gone; a device never gets a second token. Every new device of a
 *                   volume gets one, unless no daemon can be asked
 *     owners        names on the record; the device goes with the last one
 *     links         LINKS/NAME leads to the device. udev makes it where it runs (dist/60-oxbow.rules), else this does
 *     at once       one process a volume: a lock in the state directory, which is free when its holder is dead
 *     who may       root
 *     blocks        yes: for use by commands, not on a reactor
 *     errors        OXE_ codes; a->why is the sentence, a->hint what can be done, "" if there is no more to say
 */
#ifndef OXBOW_HOST_ATTACH_H
#define OXBOW_HOST_ATTACH_H

#include "host/attach/attach_record.h"

#include <sys/types.h>

struct attach;
struct nvme_secret;

struct attach_device {
	char path[ATTACH_NAME_SIZE];
	char probe[ATTACH_ADDRESS_SIZE]; /* where a read goes to the volume itself, past every cache */
};

struct attach_way {
	/* OXE_NOENT: it is not there, and *out is as it was, empty; or it is there and has no node in /dev, and out->path says which it
	 * would be. OXE_FAILED: it is there, but serves no more. */
	int (*look)(struct attach *a, const struct attach_record *r, struct attach_device *out);
	/* Until look() finds it. What an earlier try has left is in nobody's hands. Fills r->device. */
	int (*make)(struct attach *a, struct attach_record *r);
	/* Of one that look() has found, whoever made it: see that it is as make() makes them now. NULL: there is no other kind. May fill
	 * r->at. */
	void (*adopt)(struct attach *a, struct attach_record *r);
	/* Until nothing is left, also of what is half made. Takes `claim`, a descriptor of the device or -1, and closes it. */
	int (*unmake)(struct attach *a, const struct attach_record *r, int claim, bool force);
};

/* The daemon's side of a lease (docs/attaching.md). */
struct attach_leases {
	/* Optional. What a new device gets unless its record names a lease. None: no daemon that knows the volume can be asked. */
	enum attach_lease (*usual)(struct attach *a, const struct attach_record *r);
	/* Without r->lease_token: takes the lease for r->lease_claim, and fills that in. With one: confirms it. OXE_BUSY: another host holds
	 * the volume. OXE_REVOKED. *is_in_doubt: it may have been granted although an error is returned. */
	int (*acquire)(struct attach *a, struct attach_record *r, bool *is_in_doubt);
	int (*release)(struct attach *a, const struct attach_record *r);
	/* False also if nobody can tell. */
	bool (*is_revoked)(struct attach *a, const struct attach_record *r, const struct uuid *token);
	/* For a new device without a lease (base/lease_token.h). Nil if no daemon gives one. */
	struct uuid (*unleased_token)(struct attach *a, const struct attach_record *r);
};

/* What this host's own daemon says of a node's address. */
enum attach_route {
	ATTACH_ROUTE_UNKNOWN, /* nothing: this host is no node of that cluster, or its daemon is down */
	ATTACH_ROUTE_PLAIN,   /* the two nodes do not encrypt */
	ATTACH_ROUTE_RELAY,   /* it passes connections on to there, through TLS */
};

/* The daemon's side of an attachment by NVMe: the volume's list of allowed hosts, and the routes to other nodes. */
struct attach_listing {
	/* Has this host put on the list, where it must and may be, and sets a->is_key_listed. `lacks_path`: a connection is about to be made.
	 * `is_first`: it is the device's first, so a key on the list cuts none off. An error does not keep that from being tried, and explains a refusal. */
	int (*ensure)(struct attach *a, const struct attach_record *r, bool lacks_path, bool is_first);
	/* `at` and `relay` are HOST:PORT, in numbers. */
	enum attach_route (*route)(struct attach *a, const char *at, char relay[ATTACH_NAME_SIZE]);
	/* Removes what `ensure` has added for this attachment, and nothing else. */
	int (*take_back)(struct attach *a, const struct attach_record *r);
};

/* Where nodes answer for a volume over NVMe: HOST:PORT, with a blank between them. */
struct attach_paths {
	char now[ATTACH_PATHS_SIZE];
	char known[ATTACH_PATHS_SIZE]; /* those that are not there, and may come back */
	char spare
		[ATTACH_PATHS_SIZE]; /* nodes that cannot serve the volume now: their connections are ended */
	bool is_complete; /* a daemon on this host knows the volume, so the nodes need not be asked */
};

/* Once; what has no room is left out. */
void attach_path_add(char list[ATTACH_PATHS_SIZE], const char *at);
bool attach_paths_overlap(const char *list, const char *other);

#define ATTACH_GUEST_OWNER  "libvirt:" /* and the guest's UUID. The host itself may not share such a device */
#define ATTACH_KEEPER_OWNER "cluster"  /* of what the keeper attaches for 'oxbow attach --on' */

struct attach {
	const char *state_dir, *links_dir;
	const char *boot_id; /* of this machine since it was switched on; "": not known */
	bool until_reboot; /* attach_make: attachments end with it, unless somebody else wants them to stay */
	const char *host_nqn; /* attach_make: of a new attachment; NULL: the host's own */
	/* attach_make: how an exclusive lease is asked for. The record does not keep that, so nobody is displaced when a device is made again. */
	bool is_incoming, is_forced;
	bool is_plaintext;    /* attach_make: a new attachment by NVMe may cross the network unencrypted */
	bool is_key_listed;   /* the volume's list has attach_own_key() */
	bool has_given_paths; /* attach_make: r->at is the user's, and is added to what is on record */
	/* attach_make: what the daemon says of the volume, for attach_cluster_check; NULL: none was asked */
	const char *daemon_paths;
	uint32_t daemon_stamp;
	bool is_by_user;		      /* set by attach_make, unless it is the keeper that attaches */
	const char *sys, *dev, *etc;	      /* "/sys", "/dev", "/etc", but for tests */
	const struct attach_way *ublk;	      /* also for knbd. NULL: cannot be done here */
	const struct attach_leases *leases;   /* needed for records that have a lease */
	const struct attach_listing *listing; /* NULL: lists are left alone */
	/* False: no daemon can say more than the record does. NULL: the same. */
	bool (*paths)(struct attach *a, const struct attach_record *r, struct attach_paths *out);
	/* Sets r->at to the URI that leads to r->id now. An NBD export goes by its name, which may have passed to another volume. NULL: it stays. */
	void (*nbd_locate)(struct attach *a, struct attach_record *r);
	/* A sentence that a person should read though nothing failed. Whoever needs more has this struct in one of its own. */
	void (*note)(struct attach *a, const char *text);
	int connect_errno; /* what the kernel said to the last NVMe connection; 0: it was made, or not tried */
	char why[600], hint[600];
	char reason[48]; /* of the daemon's refusal, for programs; "": none */
};

/* OXE_UNSUPPORTED: this kernel has no NVMe/TCP host; a->why says what is missing. May load the module. */
OX_CHECKED int attach_nvme_probe(struct attach *a);
/* After a successful attach_nvme_probe: would the kernel use only one path to a volume? */
bool attach_multipath_is_off(const struct attach *a);
/* OXE_UNSUPPORTED: this kernel has no NBD driver. May load the module. */
OX_CHECKED int attach_knbd_probe(struct attach *a);
/* Does the kernel say that `device` is this volume's, by knbd? A recorded number may be another program's by now. */
bool attach_knbd_is_of(const struct attach *a, const char *device, const struct uuid *id);
/* Fails the I/O of the recorded knbd device, if it is there. The daemon keeps its record, and makes another device when it can. */
OX_CHECKED int attach_knbd_disconnect(struct attach *a, const struct attach_record *r);
/* Until way->look finds the device that the daemon is making, or 15 s have passed. Returns what that said last. */
OX_CHECKED int attach_device_wait(struct attach *a, const struct attach_record *r);
/* Sets a->hint to the 'oxbow volume allow' command for this attachment, after a text. */
void attach_allow_hint(struct attach *a, const struct attach_record *r, const char *before);
/* The TLS key that was made for this attachment. False: it has none. */
bool attach_own_key(const struct attach *a, const struct attach_record *r, struct nvme_secret *out);
/* Does a connection to HOST:PORT, in numbers, stay on this machine? */
bool attach_is_own_address(const char *at);
/* OXE_UNSUPPORTED: no FUSE, loop devices or nbdfuse. */
OX_CHECKED int attach_nbd_probe(struct attach *a);

/* Asks the nodes in r->at which volume is called r->volume, and fills r->id. OXE_NOENT: none that this host may use. */
OX_CHECKED int attach_name_resolve(struct attach *a, struct attach_record *r);

/* `r` says id, by, volume, link, at and so on; it becomes what is on record, which counts where there is one already. Again, it is
 * the same device. OXE_EXISTS: it is attached by another way (`any_way` false) or the link leads elsewhere. */
OX_CHECKED int attach_make(struct attach *a, struct attach_record *r, const char *owner, bool any_way);
/* OXE_BUSY if what this host has of r->id is of another cluster than the nodes at `paths`. `have` is its record, or NULL. *stamp is the
 * volume's (base/volume_stamp.h) as their daemon has given it; if it is 0, the nodes are asked, and it becomes their answer. */
OX_CHECKED int attach_cluster_check(struct attach *a, const struct attach_record *r,
				    const struct attach_record *have, const char *paths, uint32_t *stamp);
/* That of an attached volume; 0: not known. */
uint32_t attach_stamp(const struct attach *a, const struct uuid *id);
/* One owner less; the device is taken away with the last. Nothing on record and nothing there: 0. `r` is what is left: no owners, and
 * an empty device: nothing. OXE_BUSY: somebody has it open, a->why says who. */
OX_CHECKED int attach_remove(struct attach *a, const struct uuid *id, const char *owner, bool force,
			     struct attach_record *r);
/* What is half made and unused is undone, what is leaving is taken away, what was made and is not there any more (a reboot) is made
 * again unless it was to end with that, and what has no record is taken away if nobody uses it. `told` hears of each; `err` 0: done,
 * OXE_BUSY: left, as it is in use. Returns how many failed, or an OXE_ code if nothing could be looked at. */
OX_CHECKED int attach_reap(struct attach *a, void (*told)(struct attach *a, const struct attach_record *r,
							  const char *what, int err));
/* For a shutdown: if a read takes this long, removes the device by force, so that all I/O that waits for it fails. The record and the lease stay
 * for the next boot. True: it was removed. */
bool attach_hang_end(struct attach *a, const struct attach_record *r, unsigned timeout_ms);
/* Only brings the paths of attachments by NVMe up to date. 0, or an OXE_ code if nothing could be looked at. */
OX_CHECKED int attach_paths_update(struct attach *a);
/* Declares, until this process ends, that it runs attach_paths_update() whenever paths change. Only then is it safe to connect to no more nodes
 * than can serve a volume at present. */
OX_CHECKED int attach_follow_begin(struct attach *a);
bool attach_is_followed(const struct attach *a);
/* The records there are, in no order; a file that is no record is told with an id and `err`. */
OX_CHECKED int attach_walk(struct attach *a, void (*fn)(void *ctx, const struct attach_record *r, int err),
			   void *ctx);
/* OXE_NOENT: none. */
OX_CHECKED int attach_load(struct attach *a, const struct uuid *id, struct attach_record *out);
/* The link of one of its partitions. False: there is none, because a volume has that name. */
bool attach_partition_link(struct attach *a, const struct attach_record *r, const char *number,
			   char link[ATTACH_NAME_SIZE]);
/* "attached", "gone" (made, and not there), "half made", "leaving", "revoked". */
const char *attach_state(struct attach *a, const struct attach_record *r);

#endif
