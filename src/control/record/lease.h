/*
 * lease.h: a volume's lease, which says which hosts may write to it (V13, docs/attaching.md). Pure functions; node_lease.c
 * stores the result by compare-and-swap.
 *
 * Every grant has a generation, one higher than the last. The record outlives its holders, so a token that is not a
 * holder's, and not newer than the record, is known to be revoked.
 *
 *                  acquire without a claim                  acquire with a claim, on that node
 *     (nothing) ------------------------------> RESERVED -------------------------------------> ATTACHED
 *         ^                                        |  ^                                          |   |
 *         +-- release, unless it is assigned ------+  +---- release of an assigned one: a new ---+   |
 *         |                                                 generation                               |
 *         +------------------------- release, revoke, or displaced when stale -----------------------+
 *
 * For a live migration, an exclusive holder can have an *incoming* host beside it. That host has a token and may read. It becomes the holder,
 * with the same token, at its first write or when the holder's lease ends.
 */
#ifndef OXBOW_CONTROL_NODE_LEASE_H
#define OXBOW_CONTROL_NODE_LEASE_H

#include "base/lease_token.h"
#include "control/js.h"

#define LEASE_HOLDERS_MAX      8u
#define LEASE_INCOMING	       LEASE_HOLDERS_MAX /* the index of the incoming host, also in sets of bits */
#define LEASE_CUT_OFF_MAX      4u
#define LEASE_HOST_SIZE	       72u
#define LEASE_WRITERS_MAX      8u
#define LEASE_WRITER_NAME_SIZE 56u

struct lease_holder {
	struct uuid token;
	struct uuid
		claim; /* the host's own id for its attachment; nil: reserved for the node, not attached */
	struct uuid node_id; /* whose heartbeats vouch for the host; nil: it is on no node */
	struct uuid boot_id; /* the attachment ends with this boot of the node; nil: it outlives reboots */
	uint64_t since_wall_ns;
	bool is_assigned;	    /* the node keeps it between attachments */
	bool is_read_only;	    /* the assignment asks the node not to write; the node enforces that */
	bool was_incoming;	    /* it had its token before it became the holder */
	char host[LEASE_HOST_SIZE]; /* for people */
};

/* The hosts that lost an exclusive lease without releasing it and have not detached, the latest first. This admits nobody: a guest with outdated
 * memory may still run on them, and must not get the volume back by migrating. If there are too many, the last stands for all earlier ones. */
struct lease_cut_off {
	uint32_t count;
	struct lease_holder hosts[LEASE_CUT_OFF_MAX];
};

/* A host that writes without a lease (control/access/node_writers.c). */
struct lease_writer {
	uint32_t host;	     /* as in struct engine_host, but never 0 */
	uint32_t generation; /* that its recording began: a device that is older has missed its writes */
	bool is_anonymous;   /* as in struct engine_host. A host may be listed with and without */
	bool is_cut_off;     /* only an anonymous one: the tokens of the others are revoked instead */
	char name[LEASE_WRITER_NAME_SIZE]; /* for people */
};

struct lease_writers {
	uint32_t count;
	struct lease_writer hosts[LEASE_WRITERS_MAX];
};

/* All zero: never held. */
struct lease {
	uint64_t serial;     /* counts changes, so that a record that went back in time is recognised */
	uint32_t generation; /* of the latest grant */
	uint32_t
		exclusive_generation; /* of the latest grant that began an exclusive lease; 0: none is known */
	uint32_t count;
	struct lease_holder holders[LEASE_HOLDERS_MAX]; /* one exclusive, or any number of shared */
	struct lease_holder incoming;			/* its token is nil if there is none */
	struct lease_cut_off cut_off;
	struct lease_writers writers;
};

struct lease_request {
	struct lease_holder holder; /* a token in it asks to confirm an earlier grant, never for a new one */
	/* At most one of these. */
	bool is_shared;
	bool is_incoming; /* if another host holds the volume exclusively, be the next */
	bool is_forced;	  /* displace everybody */
};

/* `oxbow lease take` gives a node itself the lease, for its NBD clients. The claim is then the node's id. */
static inline bool lease_is_nodes_own(const struct lease_holder *h)
{
	return !uuid_is_nil(&h->claim) && uuid_equal(&h->claim, &h->node_id);
}

bool lease_is_exclusive(const struct lease *l);
/* NULL: no holder has it. */
const struct lease_holder *lease_holder_of(const struct lease *l, const struct uuid *token);
/* The holder with this index, or the incoming host. NULL: there is none. */
const struct lease_holder *lease_host(const struct lease *l, uint32_t index);
#define lease_for_each(index, l)                                                                             \
	for (uint32_t index = 0; (index) <= LEASE_INCOMING; (index)++)                                       \
		if (lease_host(l, index))
/* The index of the holder or incoming host with this token; above LEASE_INCOMING if there is none. */
uint32_t lease_index_of(const struct lease *l, const struct uuid *token);
/* As struct engine_lease_policy's check. */
OX_CHECKED int lease_check(const struct lease *l, const struct uuid *token);

/* `stale` has a bit for each host that may be displaced. On success *index is the requester's, and the serial tells whether
 * anything changed. On an error nothing changes. OXE_BUSY: host *index is in the way. OXE_REVOKED: the token to confirm was revoked.
 * OXE_TOOBIG: there are LEASE_HOLDERS_MAX shared holders, or no generation is left. */
OX_CHECKED int lease_acquire(struct lease *l, const struct lease_request *request, uint32_t stale,
			     struct uuid random, uint32_t *index);

/* The incoming host becomes the holder. There must be one. */
void lease_hand_over(struct lease *l);

/* After a change that may have displaced or revoked hosts of `was`. Leaves the serial alone. */
void lease_cut_off_note(struct lease *l, const struct lease *was);
/* False: no host with this claim is cut off. Leaves the serial alone. */
bool lease_cut_off_forget(struct lease *l, struct uuid claim);

/* What stands for a writer where a lease has its claim. */
struct uuid lease_writer_claim(const struct lease_writer *w);
/* Marks the anonymous writers and drops the others. The caller revokes their tokens, and sees to the serial. */
void lease_writers_cut_off(struct lease_writers *writers);
void lease_writer_remove(struct lease_writers *writers, uint32_t index);

enum lease_end {
	LEASE_DETACHED,	  /* the host with this claim has removed its device */
	LEASE_FORGOTTEN,  /* it is no longer cut off; a lease that it holds stays */
	LEASE_UNRESERVED, /* this node will not use its reservation */
	LEASE_UNASSIGNED, /* this node keeps the lease only while it is attached */
	LEASE_REVOKED,	  /* this node (nil: everybody) loses it now */
};
/* Changes nothing if there is no such host. If the holder goes and the incoming host stays, that becomes the holder. */
void lease_release(struct lease *l, enum lease_end how, const struct uuid *id, struct uuid random);

/* Makes *l the lease that follows from two records of it, in either order: the later grants, without the holders that either has revoked. If one
 * record is merely older, that is the other. Otherwise the serial is above both. False: *l admits the same hosts as before. */
bool lease_merge(struct lease *l, const struct lease *other);

/* Adds its members to an object, and reads them back. OXE_CORRUPT. */
void lease_encode(const struct lease *l, struct js *object);
/* The same in less space: of the holders, only their tokens, and which are nodes' own. */
void lease_encode_brief(const struct lease *l, struct js *object);
OX_CHECKED int lease_decode(const struct js *object, struct lease *out);

#endif
