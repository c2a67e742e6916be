/*
 * reboot.h: may this node be rebooted, and what is in the way? `node maintenance`, `cluster status`, the console and the Kubernetes operator all
 * get the answer from here, through GET /v1/reboot-check.
 *
 * A pure function: no I/O, no clock, no allocation. Strings in the facts belong to the caller.
 *
 * Another node counts only if it *stays*: it is up, and nobody has been told that it may go down. An outage that no order of reboots could avoid
 * blocks if volumes would stop, and is otherwise a warning.
 */
#ifndef OXBOW_CONTROL_HEALTH_REBOOT_H
#define OXBOW_CONTROL_HEALTH_REBOOT_H

#include "control/health/health.h"

#define REBOOT_NONE	   UINT32_MAX /* as an index */
#define REBOOT_MEMBERS_MAX 9u
#define REBOOT_NAMES_MAX   10u /* in one message */

struct reboot_node {
	const char *name;
	bool is_up;
	bool may_go_down; /* it is in maintenance, or its daemon is stopping */
	bool in_maintenance;
	bool has_unknown_members; /* any member of etcd whose node is not known may be on it */
};

struct reboot_replica {
	uint32_t node; /* an index, or REBOOT_NONE */
	enum replica_health state;
	bool is_in_set;	   /* the recorded one */
	bool should_leave; /* planned_stop.h */
	bool pool_is_open, pool_file_is_deleted;
	bool lacks_key; /* its node could not decrypt the volume */
};

struct reboot_volume {
	const char *name;
	const char *move_obstacle; /* why no other node can be its primary; NULL: one can */
	uint32_t primary;	   /* an index, or REBOOT_NONE */
	uint32_t former_primary;   /* that has not let go yet, or REBOOT_NONE */
	bool is_served, has_majority_rule;
	bool is_being_restored, has_instant_restore, instant_restore_is_stalled;
	uint32_t wanted, min_in_sync;
	uint32_t replica_count; /* a local volume has one */
	struct reboot_replica replicas[HEALTH_REPLICAS_MAX];
};

/* One that runs on a node, or can reach its volume only through that node. */
struct reboot_client {
	uint32_t node;
	const char *volume, *transport;
	bool is_device; /* a ublk or NBD device of that node's host */
};

struct reboot_member { /* of etcd */
	const char *endpoint;
	uint32_t node; /* REBOOT_NONE: not known, or on no node */
	bool answers;
};

struct reboot_facts {
	bool lacks_metastore, metastore_is_file;
	uint32_t node_count, volume_count, client_count, member_count;
	const struct reboot_node *nodes;
	const struct reboot_volume *volumes; /* without those that are being deleted */
	const struct reboot_client *clients;
	struct reboot_member members[REBOOT_MEMBERS_MAX];
};

/* From best to worst. A node has the state of its worst obstacle. */
enum reboot_state {
	REBOOT_READY,	   /* as an obstacle's state: it is only a warning */
	REBOOT_UNPREPARED, /* maintenance takes care of it */
	REBOOT_WAITING,	   /* it passes by itself, but may take long */
	REBOOT_BLOCKED	   /* a person must act */
};
const char *reboot_state_name(enum reboot_state state);

/* The worst is first. */
enum reboot_reason {
	REBOOT_FILE_DELETED,
	REBOOT_NO_METASTORE,
	REBOOT_LAST_REPLICA,
	REBOOT_NO_MAJORITY,
	REBOOT_ETCD_MAJORITY,
	REBOOT_NEEDS_METASTORE,
	REBOOT_KEY_MISSING,
	REBOOT_REBUILDING,
	REBOOT_CATCHING_UP,
	REBOOT_RESTORE_STALLED,
	REBOOT_NOT_SERVED,
	REBOOT_PRIMARY,
	REBOOT_REPLICA_LEAVING,
	REBOOT_DEVICE,
	REBOOT_CLIENT,
	REBOOT_RESTORE,
	REBOOT_ONE_REPLICA,
	REBOOT_ETCD_PAUSES,
	REBOOT_METASTORE_FILE,
	REBOOT_REASONS
};

/* All that is in the way for one reason. */
struct reboot_obstacle {
	const char *reason; /* static, CamelCase */
	enum reboot_state state;
	uint32_t count;	 /* 0: nothing is */
	uint32_t volume; /* the first that it concerns, or REBOOT_NONE */
	char message[1600], hint[400];
};

struct reboot_verdict {
	enum reboot_state state;
	struct reboot_obstacle obstacles[REBOOT_REASONS];
};

void reboot_check(const struct reboot_facts *f, uint32_t node, struct reboot_verdict *out);

#endif
