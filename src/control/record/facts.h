/*
 * facts.h: what the metastore says of nodes, pools and mirrored volumes, as a table in memory that follows it.
 *
 *     key                    value                                                         written by
 *     format                 {"format": STORE_FORMAT}                                      cluster/upgrade_check.c
 *     node/NODE              {"format", "name", "addresses": [...], "zone", "duty", "ask_key",  that node, when they change; duty: people
 *                             "volumes_max", "replicas_max", "connections_max", "reactors", "master_keys",
 *                             "stopping_lease", "zone_is_assigned", "is_outdated", "is_lost", "has_tls_off"}
 *     alive/NODE             {"format", "node", "lease", "starts", "first_wall_ns"},       that node: it lives
 *                            under that lease
 *     leader                 the same                                                      whose manager acts (control/manager)
 *     pool/POOL              {"format", "name", "node", "is_open", "size_bytes",           the node that has it; tags, evacuating: people
 *                             "free_bytes", "has_volumes", "is_damaged", "tags",
 *                             "is_evacuating", "is_full", "is_stalled", "is_file_deleted",
 *                             "unbacked_bytes", "is_file_system_full", "overhead_bytes",
 *                             "checksum_errors", "scrub_request_ms", "is_write_through"}
 *     volume/VOLUME          {"format", "name", "size_bytes", "block_size_bytes",          create, rename, grow, move, delete;
 *                             "home", "state", "created_wall_ns", "limits",                home, placed, deeds: also the manager
 *                             "replicas", "spread", "locality", "tags", "placed", "deeds",
 *                             "homes_lost", "leaving", "used_bytes", "full_pool", "has_local_client",
 *                             "pinned", "min_in_sync", "quorum", "pinned_home", "replaced_wall_ns",
 *                             "request_digest", "former_names", "size_revert", "trash", "undeleted_from", "growing_to_bytes";
 *                             after a salvage "overruled", "overruled_epoch";
 *                             of clones "origin", "origin_snapshot", "is_flat";
 *                             of adopted ones "first_pool"; in Kubernetes "claim" or "former_claim";
 *                             of an automatic count "automatic_from"; "automatic_minimum" or "chosen_minimum";
 *                             of encrypted ones "encryption" (key_record.h)}
 *     name/NAME              {"format", "volume"}                                          with the volume, in one transaction
 *     view/VOLUME            as view.h says, in bytes                                      the volume's engine
 *     note/VOLUME/KIND       bytes (pool_note_kind by number)                              its frontends
 *     note/VOLUME/3          {"serial", "hosts", "reservation", "is_kept"} (decisions.h)   its primary
 *     number/N               {"format", "node"}                                            the node that has this number (node_paths.c)
 *     reap/POOL/VOLUME       {"format", "begun"}                                           a copy that is none any more, and whose
 *                                                                                          space is to be freed by who has the pool open
 *     attachment/VOLUME/NODE {"format", "volume", "is_exclusive"}                          people: that host is to have it as a disk
 *     lease/VOLUME           {"format", "serial", "generation", "holders"}                 node_lease.c: which hosts may write
 *     local/POOL/VOLUME      {"format", "name", "size_bytes", "block_size_bytes",          the pool's node (cluster/inventory.c); only for
 *                             "created_wall_ns", "master_key"}                             showing a local volume on other nodes
 *     settings               {"format", "default_replicas", "automatic_replicas",          people (settings.h)
 *                             "is_local_chosen", "trash_s", "is_trash_off"}
 *
 * NODE, POOL and VOLUME are uuids. A record of another format is refused: what it is of is not served, and not changed, by this program.
 *
 * `placed` is where a volume with a wish is to have its copies; its home makes the view follow (replicated/parts/errands.h). Without one it is empty,
 * and the view alone says where they are.
 *
 * Values come from outside and are checked. The table is a picture that may be a moment old: whoever changes something compares with
 * the revision it saw, and the metastore decides. Since when something is so is counted on the clock of the table's owner, from when
 * it heard of it.
 *
 *   who owns memory   the table owns its facts; pointers to them are good until the next facts_apply, facts_take, or suspension
 *   which reactor     one; nothing here suspends
 */
#ifndef OXBOW_CONTROL_NODE_FACTS_H
#define OXBOW_CONTROL_NODE_FACTS_H

#include "base/htab.h"
#include "base/list.h"
#include "base/peer_features.h"
#include "control/meta/meta.h"
#include "data/export/engine.h"
#include "data/export/keyring.h"
#include "control/record/decisions.h"
#include "control/record/lease.h"
#include "control/record/request.h"
#include "control/record/wish.h"
#include "data/replication/record/view.h"

/* What the record `format` says of the whole store. No release uses a store with a higher number than its own. */
enum { STORE_FORMAT_OF_PEERS = 1, STORE_FORMAT = 2 };

#define FACT_FORMAT	   1
#define FACT_TEXT_MAX	   128 /* with the NUL: a node's name, an address, a zone */
#define FACT_ADDRESSES_MAX 4
#define FACT_FREE_PARTS	   16 /* a pool's free space is recorded when it has changed by this part of its size */

struct fact_node {
	struct list link;
	struct hnode by_id;
	struct uuid id;
	uint64_t revision;
	char name[FACT_TEXT_MAX], zone[FACT_TEXT_MAX];	   /* zone "": it is one of its own */
	char addresses[FACT_ADDRESSES_MAX][FACT_TEXT_MAX]; /* of its copies' service */
	uint32_t address_count;
	enum node_duty duty;
	bool zone_is_assigned;	 /* through the API or by --default-zone; else it is that of --zone */
	bool is_outdated;	 /* it will be replaced, so other nodes are preferred for new replicas */
	bool is_lost;		 /* its machine was deleted. Its daemon clears this if it starts again */
	bool has_tls_off;	 /* --cluster-tls off */
	uint64_t maintenance_ms; /* when its maintenance began; 0: it is in none, or that is not known */
	uint64_t maintenance_ended_ns; /* when that was last seen; 0: never */
	/* Shown to it by whoever asks it (node_elsewhere.c); nil: it cannot be asked yet. */
	struct uuid ask_key;
	struct uuid boot_id;
	enum release release; /* of the daemon that runs there, or ran last */
	bool is_upgrading;    /* it has replaced a daemon of 0.5.0 or older, whose clients may still return */
	bool is_restarting;   /* it stopped on request, and has not started again */
	uint64_t
		stopping_lease; /* of its heartbeat when its stop or maintenance began (planned_stop.h); else 0 */
	uint32_t volumes_max,
		replicas_max;	  /* bounds on fact_load's homes and remote_replicas; 0: it has none */
	uint32_t connections_max; /* the same, on its sockets */
	uint32_t reactors;	  /* for data, each with connections of its own; 0: one */
	uint64_t master_key_ids[KEYRING_KEYS_MAX]; /* that it has; the rest is 0 */
};

/* Of a node: that it lives, or lived. */
struct fact_sign {
	struct list link;
	struct hnode by_id;
	struct uuid id;
	uint64_t revision;
	bool is_there;
	bool denies_death; /* its daemon does that while it runs (peer/reach.h), and was given no --fail-over */
	enum release release; /* of its daemon */
	uint64_t lease, since_ns;
	uint32_t
		starts; /* of its daemon in a row, none of which has served for long yet (cluster/node_alive.c) */
	uint64_t first_wall_ns; /* of those starts, by that node's clock */
};
#define FACT_RESTARTING_STARTS 3u

struct fact_pool {
	struct list link;
	struct hnode by_id;
	struct uuid id, node_id;
	uint64_t revision;
	bool is_open, is_evacuating, is_full, is_file_system_full, is_file_deleted;
	bool is_write_through; /* its disk has no volatile cache. Only speed may depend on that */
	bool is_stalled;       /* pool_is_stalled(): it gets no new replicas */
	bool is_damaged;       /* part of its list of volumes is lost: nothing new can be made in it */
	bool has_volumes;      /* that are in it alone; true as long as nobody knows */
	uint64_t size_bytes, free_bytes;	   /* as they were when it mattered last */
	uint64_t unbacked_bytes;		   /* as in pool_stats */
	uint64_t overhead_bytes;		   /* pool_overhead_bytes(); 0: its node does not say */
	uint64_t checksum_errors;		   /* since a person last cleared them */
	uint64_t disk_errors, disk_errors_cleared; /* that its disk counts: now, and at that time */
	uint64_t
		scrub_request_ms; /* when it last asked for a scrub of its volumes (control/scrub); 0: never */
	char name[POOL_NAME_MAX + 1], tags[TAGS_SIZE];
};

#define FACT_LOW_PARTS 8 /* a pool is low when less than this part of it is free */

/* What it can hold: a pool file may be larger than its file system allows. */
static inline uint64_t fact_pool_capacity_bytes(const struct fact_pool *p)
{
	return p->size_bytes - p->unbacked_bytes;
}

/* The part of a pool that never holds data. */
static inline uint64_t pool_overhead_bytes(const struct pool_stats *s)
{
	return s->journal_bytes + s->reserve_bytes;
}

/* About how much data fits into that space, beside the maps and checksums that it needs. */
static inline uint64_t pool_usable_bytes(uint64_t space_bytes, uint64_t overhead_bytes)
{
	const uint64_t bytes = space_bytes - u64_min(space_bytes, overhead_bytes);
	return bytes - bytes / 64;
}

/* The largest volume that could be filled there. */
static inline uint64_t fact_pool_usable_bytes(const struct fact_pool *p)
{
	return pool_usable_bytes(fact_pool_capacity_bytes(p), p->overhead_bytes);
}

static inline bool fact_pool_is_low(const struct fact_pool *p)
{
	return p->free_bytes < fact_pool_capacity_bytes(p) / FACT_LOW_PARTS;
}

#define FACT_FAILING_ERRORS 16u

/* It gets no new replicas. */
static inline bool fact_pool_is_failing(const struct fact_pool *p)
{
	return p->checksum_errors >= FACT_FAILING_ERRORS;
}

enum fact_state { FACT_CREATING, FACT_LIVE, FACT_DELETING, FACT_ADOPTING };
const char *fact_state_name(enum fact_state state); /* "creating" ... */

/* What was done with a volume lately, and why. */
enum fact_deed_kind {
	DEED_HOME_ASKED,       /* another home: a person said so */
	DEED_HOME_SILENT,      /* the one before did not live */
	DEED_HOME_RESTARTING,  /* the one before kept restarting */
	DEED_HOME_CUT_OFF,     /* the one before could use no in-sync replica */
	DEED_HOME_NO_NETWORK,  /* the one before had lost the storage network */
	DEED_HOME_STRANDED,    /* the one before could not serve a client, for a broken link */
	DEED_HOME_DRAINED,     /* and this one was to be left alone */
	DEED_HOME_DOWNGRADED,  /* the one before runs a release that refuses the volume */
	DEED_HOME_STOPPING,    /* the one before was asked to stop */
	DEED_HOME_MAINTENANCE, /* the one before is in maintenance */
	DEED_HOME_LACKS_KEY,   /* the one before lacks the master key */
	DEED_HOME_CLIENT,      /* its clients are on this one */
	DEED_HOME_SPREAD,      /* this one had fewer */
	DEED_HOME_PINNED,      /* back to the one that a person chose */
	DEED_COPY_MISSING,     /* a copy more: there were fewer than wanted */
	DEED_COPY_MOVED,       /* in place of one that is to leave its pool */
	DEED_COPY_LOCAL,       /* on the home */
	DEED_COPY_SURPLUS,     /* a copy less */
	DEED_COPY_ASKED,       /* in another pool: a person said so */
	DEED_COPY_ADDED,       /* by a user */
	DEED_COPY_REMOVED,     /* by a user */
	DEED_COPY_FULL,	       /* in place of one whose pool refuses writes */
	DEED_COPY_BALANCED,    /* in place of one in a fuller pool */
	DEED_KINDS
};

static inline bool fact_deed_moves_primary(enum fact_deed_kind kind)
{
	return kind < DEED_COPY_MISSING;
}

struct fact_deed {
	uint64_t wall_ns;
	enum fact_deed_kind kind;
	struct uuid id, from_id; /* of nodes, or pools; from: nil if there was none */
};
#define FACT_DEEDS_MAX 6u /* the newest last; the oldest goes */

#define CLAIM_SIZE (63 + 1 + 253 + 1) /* a Kubernetes namespace, a slash, an object's name, the NUL */
bool claim_is_valid(const char *claim);

/* How a volume is deleted (volume/trash.h). All zero: for good. */
struct disposal {
	struct uuid entry_id;
	uint32_t keep_s;
	struct uuid reverted_id; /* not nil: it is a clone with what a revert of that volume discards */
};

struct fact_volume {
	struct list link;
	struct hnode by_id;
	struct uuid id, home_id;
	struct hnode by_name;
	struct list arriving;  /* on facts.arriving */
	uint64_t change;       /* of its record, its view, or one of its nodes or pools (facts.changes) */
	struct fact_use *uses; /* the table's */
	uint32_t use_count;
	struct uuid leaving_id;	    /* the home before, until it has let go; nil: there is none */
	struct uuid pinned_home_id; /* the primary that a person chose; nil: none */
	uint64_t revision, size_bytes, created_wall_ns;
	uint64_t growing_to_bytes;  /* reserved for a growth under way; 0: there is none */
	struct uuid size_revert_id; /* mirror_last_revert when the size was stored; nil: none, or not known */
	uint64_t replaced_wall_ns;  /* of its creation, or the last restore or the like; 0: not known */
	struct overruled overruled; /* by the last salvage */
	uint32_t lba_bytes;
	uint64_t home_ns;    /* since when that is its home */
	uint32_t homes_lost; /* in a row, none of them for long */
	enum fact_state state;
	struct disposal disposal;   /* while it is being deleted */
	struct uuid undeleted_from; /* the entry of the trash that its replicas come from; else nil */
	char name[POOL_NAME_MAX + 1];
	char first_pool[POOL_NAME_MAX + 1]; /* it was a volume of that pool alone; "": it never was */
	char claim[CLAIM_SIZE];		    /* its PersistentVolumeClaim, as NAMESPACE/NAME; "": none */
	char former_claim[CLAIM_SIZE]; /* without a claim: the one that another volume has taken from it */
	struct uuid origin_volume_id, origin_layer_id; /* of a clone: the snapshot it began as; else nil */
	struct volume_requests requests;
	bool is_flat;	    /* it is to need nothing of its origin */
	bool is_incomplete; /* a restore has not filled it yet */
	uint64_t
		used_bytes; /* roughly what one replica holds, without a clone's origin; 0: little, or not known */
	struct uuid full_pool_id; /* of an in-sync replica that refuses writes for lack of space; else nil */
	bool has_local_client;	  /* a writer was on the primary when its usage was last looked at */
	struct volume_key key;
	struct engine_limits limits;
	struct volume_wish wish;
	uint32_t placed_count, deed_count;
	struct uuid placed[VIEW_REPLICAS_MAX];
	uint64_t placed_ns[VIEW_REPLICAS_MAX]; /* since when */
	bool is_pinned
		[VIEW_REPLICAS_MAX]; /* a user chose the pool, so rebalancing leaves the replica there */
	struct fact_deed deeds[FACT_DEEDS_MAX];
};

/* What it counts toward the overcommit limit of each of its pools. */
static inline uint64_t fact_volume_provisioned_bytes(const struct fact_volume *v)
{
	return u64_max(v->size_bytes, v->growing_to_bytes);
}

/* What is worth knowing of a view without being its engine. */
struct fact_view {
	struct list link;
	struct hnode by_id;
	struct uuid volume_id, engine_id;
	uint64_t revision, epoch;
	bool has_majority_rule;
	uint32_t count;
	struct uuid pools[VIEW_REPLICAS_MAX];
	enum view_role roles[VIEW_REPLICAS_MAX];
	uint64_t since_ns[VIEW_REPLICAS_MAX];  /* it has this role; if absent, had it not tried to join */
	uint64_t absent_ns[VIEW_REPLICAS_MAX]; /* of one that joins: for how long it was, before */
	bool has_bookmark[VIEW_REPLICAS_MAX];  /* its rebuild resumes where it was */
	bool is_new[VIEW_REPLICAS_MAX];	       /* it was seen to be added, and has not begun to join */
};

/* Is a replica offline or rebuilding? `view` may be NULL. */
bool fact_view_is_recovering(const struct fact_view *view);

/* What all volumes take of a pool, or of a node. */
struct fact_load {
	struct list link;
	struct hnode by_id;
	struct uuid id;
	uint64_t
		promised_bytes; /* of a pool: the sizes of those that have a copy there, or are to have one */
	uint32_t recovering; /* of a pool: those with a replica there, and one anywhere that is not in sync */
	uint32_t homes;	     /* of a node */
	uint32_t
		remote_replicas; /* of a node: those it holds for other primaries, and its volumes' on other nodes */
	struct list uses;	 /* struct fact_use: one for each of those volumes */
	uint32_t use_count;
};

/* One volume's part of a load. */
struct fact_use {
	bool is_recovering;
	struct list link;
	struct fact_load *load;
	struct fact_volume *volume;
	bool is_pool, is_home;
	uint32_t remote_replicas;
};

struct fact_reap {
	struct list link;
	struct hnode by_id;
	struct uuid volume_id, pool_id;
	uint64_t revision;
	bool begun; /* the copy may be gone already */
};

/* A volume that a node's host is to have as a disk (node_attachments.c). */
struct fact_attachment {
	struct list link;
	struct hnode by_id;
	struct uuid volume_id, node_id;
	uint64_t revision;
	char volume[FACT_TEXT_MAX]; /* VOLUME or POOL/VOLUME, as it was called then */
	bool is_exclusive;
};

struct fact_lease {
	struct list link;
	struct hnode by_id;
	struct uuid volume_id;
	uint64_t revision;
	struct lease lease;
};

/* A local volume, as its node last listed it. */
struct fact_local {
	struct list link;
	struct hnode by_id;
	struct uuid volume_id, pool_id;
	uint64_t revision, size_bytes, created_wall_ns;
	uint64_t master_key_id; /* 0: it is not encrypted */
	uint32_t lba_bytes;
	char name[POOL_NAME_MAX + 1];
};

/* What people have chosen. settings.h says what is in force. */
struct fact_settings {
	bool has_automatic_replicas; /* in place of default_replicas */
	uint64_t revision;
	uint32_t default_replicas; /* of a volume that is created without a placement; 0: none is chosen */
	uint32_t trash_s;	   /* for which deleted volumes are kept; 0: none is chosen */
	bool is_local_chosen, is_trash_off; /* a person has set the one, or the other, to 0 */
	bool refuses_second_writer;	    /* as set under 0.5.0: the rule holds during the upgrade too */
};

struct facts {
	struct list nodes, signs, pools, volumes, views, loads, reaps, leases, locals,
		attachments; /* volumes: what changed last is last */
	struct list
		arriving; /* volumes that are to have a copy somewhere, and have none there that is up to date */
	struct list groups; /* group_record.h */
	struct list notes_versions;
	struct list reservations;    /* only which volumes have that note */
	struct documents *documents; /* document.h; NULL until there is one */
	struct htab by_id;
	struct htab volumes_by_name;
	/* Changes are counted, so that who has seen the table need not look at all of it again: a volume has its last one in `change`. */
	uint64_t changes;
	uint64_t change_of_table;     /* all records were read again */
	uint64_t change_of_all;	      /* any node or pool came, went or changed */
	uint64_t change_of_room;      /* a pool may have more free space */
	uint64_t change_of_placement; /* a volume got another primary, or replicas in other pools */
	uint64_t deletions;	      /* how many records of volumes, pools, nodes and the like have gone */
	struct uuid leader_id;	      /* nil: there is none */
	uint64_t leader_revision, leader_lease, known_ns; /* known: since when there is a table at all */
	uint32_t store_format;				  /* 0: there is no such record */
	uint64_t store_format_revision;
	struct fact_settings settings;
};

void facts_init(struct facts *f);
void facts_clear(struct facts *f);
/* All of `from`, which is empty afterwards, in place of what there was. What is still so has been so since it was heard of first. */
void facts_take(struct facts *f, struct facts *from, uint64_t now_ns);
/* One entry of a list or a watch. OXE_CORRUPT, OXE_VERSION: its value is not understood, and what was known of it is forgotten. Keys that
 * mean nothing here are passed over. */
OX_CHECKED int facts_apply(struct facts *f, const struct meta_entry *entry, uint64_t now_ns);

/* NULL: there is none. */
const struct fact_node *facts_node(const struct facts *f, const struct uuid *id);
/* False for an unknown node, and if `f` is NULL. */
bool facts_node_has(const struct facts *f, const struct uuid *id, enum release_feature feature);
const struct fact_node *facts_node_without(const struct facts *f, enum release_feature feature);
/* The same, but never the node that asks. */
const struct fact_node *facts_peer_without(const struct facts *f, enum release_feature feature,
					   const struct uuid *own_id);
const struct fact_sign *facts_sign(const struct facts *f, const struct uuid *node_id);
const struct fact_pool *facts_pool(const struct facts *f, const struct uuid *id);
const struct fact_volume *facts_volume(const struct facts *f, const struct uuid *id);
const struct fact_volume *facts_volume_named(const struct facts *f, const char *name);
const struct fact_view *facts_view(const struct facts *f, const struct uuid *volume_id);
const struct fact_load *facts_load(const struct facts *f, const struct uuid *pool_or_node_id);
/* pool_id NULL: in any pool. */
const struct fact_reap *facts_reap(const struct facts *f, const struct uuid *pool_id,
				   const struct uuid *volume_id);
const struct fact_lease *facts_lease(const struct facts *f, const struct uuid *volume_id);
/* Is an NVMe reservation or registration stored for the replicated volume? */
bool facts_has_reservation(const struct facts *f, const struct uuid *volume_id);
/* NULL: it has none. */
const struct notes_version *facts_notes_version(const struct facts *f, const struct uuid *volume_id);
const struct fact_local *facts_local(const struct facts *f, const struct uuid *pool_id,
				     const struct uuid *volume_id);
/* node_id NULL: to be attached anywhere. */
const struct fact_attachment *facts_attachment(const struct facts *f, const struct uuid *volume_id,
					       const struct uuid *node_id);
/* The first of facts.volumes after whose change there are only others that changed after `change`; NULL: none did. */
const struct fact_volume *facts_volume_changed(const struct facts *f, uint64_t change);
/* It was a volume of one pool, and is not quite a mirrored one yet (replicated/keeper/adoption.c). */
bool facts_is_adopting(const struct facts *f, const struct uuid *volume_id);
/* False: it lives. True, and since when there has been no sign of it. */
bool facts_is_silent(const struct facts *f, const struct uuid *node_id, uint64_t *since_ns);
/* It has a heartbeat, and is in a crash loop. */
bool facts_keeps_restarting(const struct facts *f, const struct uuid *node_id);

/* Another node is to serve it. */
void fact_home_set(struct fact_volume *volume, const struct uuid *node_id);
/* Remember that it was done; `wall_ns` is for people. */
void fact_deed_add(struct fact_volume *volume, const struct fact_deed *deed);
/* Is it to have a copy there? */
bool fact_is_placed(const struct fact_volume *volume, const struct uuid *pool_id);
/* As the last, of fewer than VIEW_REPLICAS_MAX; and the opposite, which keeps the order. */
void fact_place(struct fact_volume *v, const struct uuid *pool_id, uint64_t now_ns);
void fact_unplace(struct fact_volume *v, const struct uuid *pool_id);

#define FACT_KEY_SIZE 160 /* with the NUL */

/* Whose affair a record is, by its key. */
enum fact_scope {
	FACT_OF_ALL,	/* pools, nodes ... */
	FACT_OF_VOLUME, /* *volume_id's own */
	FACT_OF_NOBODY	/* signs of life, and what is only looked up */
};
enum fact_scope fact_scope(const char *key, struct uuid *volume_id);
bool fact_is_attachment(const char *key);

void fact_key(char key[FACT_KEY_SIZE], const char *kind, const struct uuid *id);
void fact_name_key(char key[FACT_KEY_SIZE], const char *name);
void fact_reap_key(char key[FACT_KEY_SIZE], const struct uuid *pool_id, const struct uuid *volume_id);
void fact_attachment_key(char key[FACT_KEY_SIZE], const struct uuid *volume_id, const struct uuid *node_id);
void fact_local_key(char key[FACT_KEY_SIZE], const struct uuid *pool_id, const struct uuid *volume_id);
void fact_note_key(char key[FACT_KEY_SIZE], const struct uuid *volume_id, unsigned kind);

/* Values, to be free()d; their length is that of the text. */
char *fact_format_value(uint32_t store_format);
char *fact_node_value(const struct fact_node *node);
char *fact_sign_value(const struct uuid *node_id, uint64_t lease, uint32_t starts, uint64_t first_wall_ns,
		      bool denies_death); /* of alive/ and leader */
char *fact_pool_value(const struct fact_pool *pool);
char *fact_volume_value(const struct fact_volume *volume);
char *fact_name_value(const struct uuid *volume_id);
char *fact_lease_value(const struct lease *lease);
char *fact_local_value(const struct fact_local *local);
char *fact_settings_value(const struct fact_settings *settings);
char *fact_attachment_value(const struct fact_attachment *attachment);

/* Which of the small numbers is whose; not in the table. */
void fact_number_key(char key[FACT_KEY_SIZE], uint32_t number);
char *fact_number_value(const struct uuid *node_id);
OX_CHECKED int fact_number_decode(const struct meta_entry *entry, uint32_t *number, struct uuid *node_id);

#endif
