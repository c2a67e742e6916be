/*
 * health.h: the health of volumes, pools and nodes. Every command, route and metric that shows a health gets it from here.
 *
 * These are pure functions: no I/O, no clock, no allocation. api/health collects their inputs. A volume's primary is the authority on its
 * replicas, so nodes that can reach the primary agree; without it, heartbeats and the metastore's records decide.
 *
 *     facts, in this order                                                  health
 *     its primary is unreachable, or its only pool is not open              unavailable
 *     its primary cannot be asked, and may be serving                       unknown
 *     it is encrypted, its primary lacks the master key, and does not serve  unavailable
 *     data is lost, or only a salvage can bring it back                     faulted
 *     its primary keeps restarting                                          unavailable
 *     requests wait for the backup that it is being restored from           unavailable
 *     it does not serve, or requests wait for a replica that stalls         unavailable
 *     the disk of every in-sync replica fails its requests                  unavailable
 *     hosts that connect wait for the metastore                             unavailable
 *     requests have waited too long, for whatever reason                    unavailable
 *     too few replicas are in sync, and one is being rebuilt                rebuilding
 *     too few are in sync, one's pool is full, or a scrub left damage       degraded
 *     the file of an in-sync replica's pool was deleted                     degraded
 *     its file system has stopped after an I/O error                        degraded
 *     its instant restore is not proceeding                                 degraded
 *     it serves, but its primary no longer has the master key               degraded
 *     its replicas are being resynced                                       rebuilding
 *     otherwise                                                             healthy
 *
 * Strings in the facts belong to the caller and are never NULL. Times are wall-clock times; 0 means not known.
 */
#ifndef OXBOW_CONTROL_HEALTH_HEALTH_H
#define OXBOW_CONTROL_HEALTH_HEALTH_H

#include "base/liveness.h"

/* From best to worst. UNKNOWN is not a state of the object: it says that the node that was asked cannot find out. */
enum health {
	HEALTH_HEALTHY,
	HEALTH_REBUILDING,
	HEALTH_DEGRADED,
	HEALTH_UNKNOWN,
	HEALTH_UNAVAILABLE,
	HEALTH_FAULTED,
	HEALTH_COUNT
};
const char *health_name(enum health health);

/* ---- nodes ---- */

struct contact_facts {
	bool responded;		  /* to a request just now; a node always responds to itself */
	bool failed;		  /* it was asked, and did not respond */
	bool has_heartbeat;	  /* in the metastore, as last read */
	bool metastore_reachable; /* from the node that asks */
	bool asker_is_cut_off; /* from the storage network or only from that node, so a failure says nothing about it */
	bool any_other_responded; /* so the node that asks is not cut off */
};

enum contact {
	CONTACT_RESPONDS,
	CONTACT_HEARTBEAT, /* it was not asked, or has no address; its heartbeat is current */
	CONTACT_UNREACHABLE,
	CONTACT_UNKNOWN
};
enum contact health_contact(const struct contact_facts *f);

struct health_summary {
	enum health health;
	const char *message; /* static; "" if healthy */
};

struct node_health_facts {
	enum contact contact;
	bool lacks_metastore, is_not_ready; /* as it says itself */
	bool has_unhealthy_pool;
	bool refuses_connections; /* it has reached a limit on them */
	bool is_cut_off;	  /* from the storage network, as several nodes report */
	bool drops_large_frames;  /* that is why */
	bool keeps_restarting;	  /* its daemon */
	bool lacks_address;	  /* it is registered under 0.0.0.0 or [::] */
};
struct health_summary health_of_node(const struct node_health_facts *f);

/* ---- pools ---- */

#define HEALTH_DISK_STALL_MS (UNAVAILABLE_NS / NS_PER_MS) /* without a completion */

struct pool_health_facts {
	enum contact contact; /* with its node */
	bool is_open, disk_is_stalled, disk_is_failing;
	bool has_many_errors;	       /* of checksums */
	bool lost_volumes, lost_pages; /* part of its volume list; other metadata */
	bool is_full, file_system_is_full, file_is_deleted;
	bool is_block_device; /* then what is full under it is a thin pool, and no file system */
};
struct health_summary health_of_pool(const struct pool_health_facts *f);

/* ---- volumes ---- */

#define HEALTH_REPLICAS_MAX 8u
#define HEALTH_WAIT_MS	    HEALTH_DISK_STALL_MS /* a volume whose client has waited so long is unavailable */

enum replica_set_role { ROLE_IN_SET, ROLE_JOINING, ROLE_OUT_OF_SET };

/* Why a rebuild has paused. */
enum rebuild_pause { PAUSE_NONE, PAUSE_POOL_FULL, PAUSE_SNAPSHOTS, REBUILD_PAUSES };
const char *rebuild_pause_name(enum rebuild_pause pause); /* "", "pool-full", "snapshots" */

/* What the primary says about a replica. */
enum replica_link {
	LINK_NOT_REPORTED,
	LINK_OPEN,
	LINK_LOST,
	LINK_STALE,   /* it went back in time */
	LINK_AHEAD,   /* it has writes that the in-sync set lacks */
	LINK_PAUSED,  /* its rebuild waits for space in the in-sync replicas' pools */
	LINK_FAILED,  /* it responds with errors */
	LINK_DAMAGED, /* its metadata is damaged */
};

struct replica_health_facts {
	bool is_missing;  /* its pool answers, and does not have it */
	bool is_unlisted; /* it is in the lost part of its pool's volume catalog */
	const char *node, *pool;
	const char *pool_ref; /* for commands: the pool's name, or its id if the name is not unique */
	const char *error;    /* the primary's last one */
	enum replica_set_role role;
	enum replica_link link;
	enum rebuild_pause pause; /* of LINK_PAUSED */
	enum contact contact;
	bool in_maintenance;	   /* its node is */
	bool is_about_to_stop;	   /* its node is, so the primary keeps it out of the set if it can */
	bool is_cut_off;	   /* its node is, from the storage network */
	bool is_reached_by_others; /* its node is, but not by the primary */
	bool pool_is_open, pool_is_full, file_system_is_full, pool_file_is_deleted, disk_is_failing;
	bool has_trouble;     /* it is slow, hung or flapping, as `error` says */
	bool blocks_requests; /* and requests have waited too long for it */
	bool is_needed;	      /* damaged, and kept because the others cannot read everything either */
	uint64_t since_ns, done_bytes, total_bytes;
};

/* Why a primary that responds does not serve. It is decided there, and no other node works it out again. */
enum volume_wait {
	WAIT_OTHER,
	WAIT_CHANGE, /* a pause for a snapshot or a change of the replica set, which does not count as an outage */
	WAIT_POWER_LOSS, /* the replicas that it reaches lost power, and an offline one may not have */
	WAIT_MAJORITY,	 /* of the in-sync set, which may have gone on without those that it reaches */
	WAIT_MINIMUM,	 /* of in-sync replicas */
	WAIT_METASTORE,
	WAIT_REPLICA_DATA, /* no pool of the in-sync set has the volume */
	WAIT_CONFIRMATION, /* of the replica set, after the metastore was restored from a backup */
	WAIT_ADMISSION,	   /* it serves, but needs the metastore to admit hosts that connect */
	WAIT_ACCESS_LIST,  /* it serves, but a person has to say which hosts it admits (V25) */
	/* Steps of a start. */
	WAIT_NEWS,	       /* the node has not heard that it is the primary */
	WAIT_CLAIM,	       /* the metastore, not yet for long */
	WAIT_REPLICAS,	       /* it has asked them, and some have not answered */
	WAIT_PREVIOUS_PRIMARY, /* to hand the volume over, or for its read lease to end */
	WAIT_OLD_REQUESTS,     /* of its own previous engine, which only a local disk can hold up for long */
	WAIT_NEW_EPOCH,	       /* it was fenced, and is still the primary */
	VOLUME_WAITS
};

/* For the API's "waits_for"; "" for those that its "doing" tells. */
const char *volume_wait_name(enum volume_wait wait);

#define HEALTH_TARGET_WAIT_MS                                                                                \
	3000u /* of a request for the backup; a healthy target answers well within that */

/* An instant restore that has not finished. */
struct restore_health_facts {
	const char *target;	     /* NULL: there is no such restore. "": its job is gone */
	const char *message;	     /* why its job is not working; "" if it is */
	bool is_stalled, is_stopped; /* its job waits; has ended or is gone */
	uint64_t waiting_ms;	     /* of the oldest request that needs the backup */
};

struct resync_health_facts {
	uint64_t done_bytes, total_bytes; /* total 0: there is no resync */
	uint64_t left_s;		  /* 0: not known */
	bool holds_requests;
};

struct volume_health_facts {
	const char *ref; /* for commands */
	const char *primary;
	const char *error;    /* what keeps the primary from creating or serving it */
	enum contact contact; /* with the primary, or with the node of a local volume */
	bool is_replicated, is_creating, is_deleting;
	bool keeps_restarting; /* the primary's daemon */
	bool has_heartbeat;    /* the primary; so although it is unreachable from here, it may be serving */
	bool is_cut_off;       /* the primary, from the storage network */
	bool is_silent;	       /* the primary was asked, and did not respond */
	bool serves, is_damaged, replicas_differ;
	bool has_unreadable_blocks; /* as a scrub, a read or a rebuild found */
	bool has_nothing_to_accept; /* no disk holds data for those that the last scrub found */
	bool is_open;		    /* a local volume, by a client */
	const char *missing_key;    /* the id of the master key that its primary lacks; may be NULL */
	const char *stranded_host;  /* the address of one that has no path to the primary; may be NULL */
	const char *via; /* through which the asked node's clients reach the primary; may be NULL */
	bool has_no_way; /* a client of the asked node waits, and no other node leads it to the primary */
	bool is_alone; /* the primary is the asked node, which reaches neither the metastore nor another node */
	const char *broken_mount_node; /* where its file system has stopped after an I/O error; may be NULL */
	const char *taken_over_by;     /* the cluster that has the volume now; may be NULL */
	enum volume_wait wait;
	struct restore_health_facts restore;
	struct resync_health_facts resync;
	uint64_t power_wait_s; /* until WAIT_POWER_LOSS ends by itself; 0: it does not */
	const char
		*metastore_fault; /* what the node that was asked knows beyond "unreachable"; may be NULL */
	uint64_t since_ns;	  /* the primary has been unreachable, or has not served */
	uint64_t waited_ms;	  /* the longest wait of a client that is still going on */
	uint32_t wanted;	  /* 0: its replicas are placed by hand */
	uint32_t awaited_count;	  /* replicas that it lacks, and that nodes in maintenance could take */
	const char *awaited_node; /* one of those */
	uint32_t min_in_sync;
	uint32_t replica_count; /* a local volume has one */
	struct replica_health_facts replicas[HEALTH_REPLICAS_MAX];
};

enum replica_health {
	REPLICA_IN_SYNC,
	REPLICA_REBUILDING,
	REPLICA_WAITING, /* reachable, and about to be rebuilt */
	REPLICA_OFFLINE,
	REPLICA_STALE,
	REPLICA_FAILED,
	REPLICA_UNKNOWN
};
const char *replica_health_name(enum replica_health state);

enum health_cause {
	WHY_NONE,
	WHY_PRIMARY_UNREACHABLE,
	WHY_PRIMARY_RESTARTING,
	WHY_NOT_KNOWN,
	WHY_POOL_NOT_OPEN,
	WHY_CREATING,
	WHY_DELETING,
	WHY_DATA_LOST,
	WHY_DIVERGED,
	WHY_STALE,
	WHY_REPLICAS_MISSING,
	WHY_METASTORE,
	WHY_CONFIRMATION,
	WHY_REPLICAS_OFFLINE,
	WHY_NO_MAJORITY,
	WHY_BELOW_MINIMUM,
	WHY_REPLICA_STALLED,
	WHY_DISK_FAILING,
	WHY_TARGET_WAIT,
	WHY_RESTORE_STALLED,
	WHY_STARTING,
	WHY_REQUESTS_WAIT,
	WHY_TOO_FEW_REPLICAS,
	WHY_POOL_FILE_DELETED,
	WHY_POOL_FULL,
	WHY_FILE_SYSTEM_BROKEN,
	WHY_KEY_MISSING,
	WHY_ACCESS_LIST,
	WHY_TAKEN_OVER,
	WHY_REPLICAS_DIFFER,
	WHY_BLOCKS_DAMAGED,
	WHY_RESYNC
};
const char *health_cause_name(enum health_cause cause); /* CamelCase, for programs */

struct volume_health {
	enum health health;
	enum health_cause cause;
	uint32_t in_sync, wanted;
	bool is_rebuilding;	    /* also while a healthy volume's replica is being moved */
	bool is_due_to_maintenance; /* it is degraded, and lacks only replicas on nodes in maintenance */
	uint32_t rebuild_percent;   /* below 100 until the replica is in sync */
	enum replica_health states[HEALTH_REPLICAS_MAX];
};
struct volume_health health_of_volume(const struct volume_health_facts *f);
uint32_t health_percent(uint64_t done_bytes, uint64_t total_bytes);

/* ---- health_explain.c: the same in words ---- */

/* What the manager will do if nothing changes. */
enum health_next { NEXT_NOTHING, NEXT_FAIL_OVER, NEXT_REBUILD, NEXT_NO_POOL, NEXT_NEEDS_METASTORE };

struct health_explanation {
	char message[320]; /* follows "NAME is HEALTH: " */
	char advice[320];  /* a sentence that `command` completes; "" if there is nothing to do */
	char command[320];
	bool needs_attention; /* Oxbow cannot make it healthy by itself right now */
	/* The replica to go on with, if only a salvage helps and the choice is clear; else NULL. */
	const struct replica_health_facts *salvage_from;
};
/* `next_node`: the new primary of NEXT_FAIL_OVER. */
void health_explain(const struct volume_health_facts *f, const struct volume_health *h, enum health_next next,
		    const char *next_node, struct health_explanation *out);
/* A fault that many volumes can have in common. */
enum shared_fault {
	SHARED_NONE,
	SHARED_METASTORE,
	SHARED_NODE_UNREACHABLE,
	SHARED_NODE_CUT_OFF,
	SHARED_NODE_RESTARTING,
	SHARED_NODE_IN_MAINTENANCE,
	SHARED_NODE_LACKS_KEY,
	SHARED_POOL_NOT_OPEN,
	SHARED_POOL_FULL,
	SHARED_POOL_FAILING,
	SHARED_POOL_STALLED,
};
const char *shared_fault_name(enum shared_fault fault); /* CamelCase, for programs */

struct shared_cause {
	enum shared_fault fault;
	char node[128], pool[128]; /* "": it concerns none */
};
#define SHARED_CAUSES_MAX (1 + HEALTH_REPLICAS_MAX)
/* Those that are behind a volume's health (health_shared.c). Returns how many. The first matters most, and may be SHARED_NONE. */
size_t health_shared_causes(const struct volume_health_facts *f, const struct volume_health *h,
			    struct shared_cause out[SHARED_CAUSES_MAX]);
/* Its message is a whole sentence, and its command helps all those volumes. */
void health_shared_explain(const struct shared_cause *cause, struct health_explanation *out);

/* "40% done, about 5 min left" */
#define HEALTH_RESYNC_TEXT_SIZE 64u
const char *health_resync_text(const struct resync_health_facts *r, char text[HEALTH_RESYNC_TEXT_SIZE]);
/* Why a replica is not in sync; "" if it is, or is being rebuilt, and has no trouble. Static, or one of the facts' strings. */
const char *health_replica_reason(const struct replica_health_facts *r, enum replica_health state);

#endif
