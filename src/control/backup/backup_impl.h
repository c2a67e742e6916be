/*
 * backup_impl.h: what the files about targets and backups share.
 *
 *     backup_target.c    target records, and opening a target; backup_target_change.c changes them
 *     backup_lock.c      the lock of a target that has a single writer
 *     backup_create.c    the "backup" job
 *     backup_source.c    reading a snapshot, and which parts of it changed
 *     backup_last.c      the last-backup records and the snapshots that are kept
 *     backup_catalog.c   listing, finding and deleting backups
 *     backup_read.c      a backup's content for the API
 *     backup_claim.c     the backup that a new claim is filled from
 *     backup_run.c       the run that the claims of a group are filled from
 *     backup_history.c   the records of restored and deleted volumes
 *     backup_term.c      which cluster a volume's backups belong to
 *     backup_schedules.c the copy of the schedules in a target
 *     backup_roster.c    targets and schedules that were lost with the metastore
 *     backup_damage.c    what the cluster remembers of damaged backups
 *     backup_check.c     comparing a target with what this cluster has stored there
 *     backup_upkeep.c    the "verify" and "collect" jobs
 */
#ifndef OXBOW_CONTROL_BACKUP_BACKUP_IMPL_H
#define OXBOW_CONTROL_BACKUP_BACKUP_IMPL_H

#include "backup/repo/repo.h"
#include "backup/repo/repo_owner.h"
#include "backup/repo/repo_point.h"
#include "control/backup/backup.h"
#include "control/backup/backup_inventory.h"
#include "control/backup/backup_roster.h"

/* This node's last attempt to read a target, for backup_protection.c. */
struct target_check {
	struct backups *backups;
	char name[POOL_NAME_MAX + 1];
	uint64_t revision, began_ns; /* revision: of the target's record */
	bool is_running, has_failed;
	struct node_why why;
};

/* This node's last reading of a whole target, for backup_claim.c. */
struct claim_survey {
	struct fmutex lock;
	uint64_t target_revision, began_ns, ended_ns;
	struct js *claims;   /* {CLAIM: [VOLUME_ID]} */
	size_t volume_count; /* 0: there is nothing to reuse */
	bool has_unreadable;
	struct objects_why unreadable_why;
	/* For backup_run.c: what all volumes have up to facts_at_ms. */
	struct recovery_volume *facts;
	size_t fact_count;
	uint64_t facts_at_ms, facts_target_revision, facts_ended_ns;
	bool facts_is_limit;
	/* When recent requests first came: a ring, which needs no lock. */
	struct claim_request {
		struct uuid id;
		uint64_t first_ns;
	} requests[256];
	size_t request_count;
};

struct backups {
	struct node *node;
	struct jobs *jobs;
	struct objects_factory *factory; /* NULL until started */
	struct target_key_cache *keys;
	struct owned_records last_records;
	struct duty checking, collecting, history_upkeep, terms, later_writes, superseded, substitutes,
		tidying;
	struct js *untidy; /* {TARGET: true} whose empty volumes could not be marked; NULL: not tried */
	struct js *
		unread_terms; /* {TARGET: true} whose terms this process could not read; NULL: it has not tried */
	struct list senders, point_targets; /* point_sender.c */
	struct point_beats *beats;
	struct js *(*cluster_describe)(void *ctx); /* backup_schedules.h; may be NULL */
	void *cluster_ctx;
	struct claim_survey survey;
	struct backup_roster roster;
	struct backup_inventories inventories;
	uint64_t started_wall_ns;
	uint32_t visits; /* API requests that have a target open */
	struct target_check checks[BACKUP_TARGETS_MAX];
	/* Targets whose time limits are doubled, because jobs have failed on them. */
	struct slow_target {
		char name[POOL_NAME_MAX + 1];
		uint32_t doublings; /* 0: the slot is free */
	} slow[BACKUP_TARGETS_MAX];
};

/* ---- backup_target.c ---- */

struct open_target {
	struct backup_target public;
	struct backups *backups;
	struct objects *store;
	struct job_run *run;
	struct repo_control control; /* cancelled when the job must stop */
	struct repo_lock lock;
	struct uuid record_id;
	bool is_visit, probes_locks;
	bool is_trial;	      /* its settings are not stored yet, so 'oxbow target check' would test others */
	bool may_be_plain;    /* opening it may make a repository without a passphrase */
	bool was_initialised; /* opening it made the repository */
};

/* These two record a failure, as last_check_failed does. */
OX_CHECKED int target_visit_to_check(struct backups *b, const char *ref, struct open_target **out,
				     struct node_why *why);
OX_CHECKED int target_open_for_job(struct backups *b, struct job_run *run, struct open_target **out,
				   struct node_why *why);
/* For a request. Few may be open at once, so that a target that hangs cannot use up the API. patience_ns 0: the usual. */
OX_CHECKED int target_visit(struct backups *b, const char *name, uint64_t patience_ns,
			    struct open_target **out, struct node_why *why);
void target_leave(struct open_target *t); /* NULL is harmless */
/* Fills `why` with an error of the target's, and returns it. 0 stays 0. Does not suspend. */
int target_failed(const struct open_target *t, int err, const struct objects_why *said, struct node_why *why);
/* Runs `fn` in a fiber with a big stack, and waits for it: for what the repository calls back from its own fibers. */
int target_call_big(struct backups *b, int (*fn)(void *ctx), void *ctx);

/* NULL: there is none. Does not suspend. */
const struct document *target_document(const struct backups *b, const char *name);

/* For backup_target_change.c. The first two do not suspend. */
#define TARGET_TIMEOUT_MAX_S 3600u
struct open_target *open_target_new(struct backups *b, const char *name);
void target_passphrase_advance(struct js *record); /* its "new_passphrase" becomes its passphrase */
/* `record` must last across suspensions. Without a "kind" it is being added. If the target has its "new_passphrase" already, that
 * becomes its passphrase. */
OX_CHECKED int target_record_open(struct open_target *t, struct js *record, uint64_t patience_ns,
				  struct node_why *why);
OX_CHECKED int target_write_probe(struct open_target *t, struct node_why *why);
/* After that: has the bucket kept the deleted probe as an old version? False also if it does not say. */
bool target_keeps_deleted(struct open_target *t);

/* ---- backup_lock.c ---- */

/* How a target names this cluster as its owner. */
OX_CHECKED int target_owner_id(struct backups *b, struct uuid *id, struct node_why *why);
/* Does not suspend. */
void target_lock_attach(struct open_target *t, const struct uuid *owner_id);

/* ---- backup_source.c ---- */

struct backup_source {
	struct node *node;
	struct job_run *run;
	struct uuid volume_id, snapshot_id, base_id; /* base nil: none */
	const struct point_changes *beyond_base;     /* these count as changed too; may be NULL */
	int err;				     /* of the first call that failed, */
	struct node_why why;			     /* which the repository cannot explain */
	bool has_lost_base, skips_damage;
	bool was_replaced; /* another snapshot has that id by now */
};

#define SNAPSHOT_REF_SIZE (2 * UUID_TEXT_LEN + 2)
/* A reference by ids, for the calls of volume.h. Does not suspend. */
const char *snapshot_ref_of(struct node *n, const struct uuid *volume_id, const struct uuid *snapshot_id,
			    char out[SNAPSHOT_REF_SIZE]);
/* 0 if the source's snapshot descends from that one, so that changes since then are known; OXE_NOENT if it does not. */
OX_CHECKED int source_base_check(struct backup_source *s, const struct uuid *base_id, struct node_why *why);
struct repo_source source_for_repo(struct backup_source *s, const struct uuid *base_content_id);

/* ---- backup_create.c ---- */

int backup_job_run(void *backups, struct job_run *run, struct node_why *why);
int backup_job_finish(void *backups, struct job_run *run, struct node_why *why);

/* ---- backup_last.c ---- */

/* Did a recent job that failed or was cancelled send this snapshot's content? `last` may be NULL. Does not suspend. */
bool last_failure_has_sent(const struct document *last, const struct uuid *content_id);
/* Of a snapshot that a backup takes. It follows from the id, so a snapshot that a user has named or renamed is never taken for one. */
void own_snapshot_name(const char *target, const struct uuid *snapshot_id, char out[POOL_NAME_MAX + 1]);
/* As in struct backup_info. */
struct uuid snapshot_content_id(const struct node_snapshot *s, const char *target);
/* Deletes the snapshots that backups of the volume to this target have taken, but for `kept_id` and those that jobs still read. */
OX_CHECKED int own_snapshots_sweep(struct backups *b, const struct uuid *volume_id, const char *target,
				   const struct uuid *kept_id, struct node_why *why);
/* NULL: there is none. Does not suspend. */
const struct document *last_document(const struct node *n, const struct uuid *volume_id, const char *target);
/* Counts the outcome of a backup's job, once. */
OX_CHECKED int last_record(struct backups *b, const struct job *job, struct node_why *why);
/* Before a deletion, so that the backup is not taken for one that has vanished. */
OX_CHECKED int last_deletion_announce(struct open_target *t, const struct backup_info *info,
				      struct node_why *why);
/* Asks the target for the volume's newest usable backup, and records it, or that it has vanished. `verified` may be NULL: findings that the
 * target may not have stored. `checked` may be NULL: all of the volume's backups were just checked, with this result. */
OX_CHECKED int last_recount(struct open_target *t, const struct uuid *volume_id,
			    const struct backup_list *verified, const struct repo_inventory *checked,
			    struct node_why *why);
/* Records that the volume's backups in the target could not be read, or with NULL those of all volumes. The next last_recount with `checked`
 * undoes that. `run` is NULL for a request; a job that must stop has found nothing. */
void last_check_failed(struct backups *b, struct job_run *run, const char *target,
		       const struct uuid *volume_id, const struct node_why *cause);
/* `last` may be NULL. Does not suspend. */
bool last_check_has_failed(const struct document *last);
/* The part of the volume in which a restore has met damage that no check has read yet. Until one has, it counts as a failed check. Does not suspend. */
struct image_range last_suspect(const struct document *last);
/* OXE_NOENT: this cluster does not back the volume up there. */
OX_CHECKED int last_suspect_add(struct open_target *t, const struct uuid *volume_id, struct image_range met,
				struct node_why *why);
/* After the findings of a check that has read that range are on record. */
OX_CHECKED int last_suspect_clear(struct open_target *t, const struct uuid *volume_id,
				  struct image_range checked, struct node_why *why);
void inventory_set(struct js *o, const struct repo_inventory *inventory);
struct repo_inventory inventory_of(const struct js *o);
/* Deletes the record, and the snapshots that backups to the target have kept. */
OX_CHECKED int last_forget(struct backups *b, const struct uuid *volume_id, const char *target,
			   struct node_why *why);
/* Removes what is left of deleted volumes and removed targets, and asks for the collections that were put off, until the node stops. */
void last_cleanup_start(struct backups *b);

/* ---- backup_catalog.c: as backup_list_infos and backup_find_info ---- */

/* A volume of this cluster also answers to what the target does not know: POOL/NAME, or its name since a rename. Nil: it is none. */
struct uuid volume_id_here(struct node *n, const char *volume);
OX_CHECKED int catalog_list(struct open_target *t, const char *volume, struct backup_list *out,
			    struct node_why *why);
OX_CHECKED int catalog_find(struct open_target *t, const char *ref, struct backup_info *out,
			    struct node_why *why);

/* ---- backup_damage.c ---- */

/* Does not suspend. */
bool damage_is_noted(const struct document *target, const struct uuid *volume_id);
/* The part of the volume with damage that the target could not record. A check finds it again only by reading it. Does not suspend. */
struct image_range damage_unrecorded(const struct open_target *t, const struct uuid *volume_id);
/* `found` has all of that volume's backups. Unrecorded damage stays noted unless it lies within `read`. */
OX_CHECKED int damage_note(struct open_target *t, const struct uuid *volume_id,
			   const struct repo_verified *found, struct image_range read, struct node_why *why);
/* After a deletion or a backup, which may heal. It asks the target only if damage is noted for the volume. */
OX_CHECKED int damage_recount(struct open_target *t, const struct uuid *volume_id, struct node_why *why);
/* For volumes whose backups another cluster has deleted. */
OX_CHECKED int damage_forget_unlisted(struct open_target *t, const struct backup_list *all,
				      struct node_why *why);

/* ---- backup_check.c ---- */

/* repo_check(), which also logs and notes the damage, or that it failed. Free found->backups in any case. */
OX_CHECKED int volume_backups_check(struct open_target *t, const struct uuid *volume_id,
				    struct repo_check *check, struct repo_verified *found,
				    struct node_why *why);
void checks_start(struct backups *b);
int check_job_run(void *backups, struct job_run *run, struct node_why *why);

/* ---- backup_upkeep.c ---- */

/* For a job's repo_control: passes the job's and the node's rate limits on. Does not suspend. */
void control_rate_set(struct repo_control *control, const struct job_run *run, struct node *n);

int verify_job_run(void *backups, struct job_run *run, struct node_why *why);
int collect_job_run(void *backups, struct job_run *run, struct node_why *why);
/* Deletes the backup if it is unfinished. It may have been committed although its job failed or was cancelled just then: that one stays. */
OX_CHECKED int abandoned_delete(struct open_target *t, const struct uuid *volume_id, const struct uuid *id,
				struct objects_why *said);
/* Has the space freed that the volume's backups no longer need. `abandoned_id` may be NULL: a backup to delete first if it is unfinished. */
OX_CHECKED int collect_request(struct backups *b, const char *target, const struct uuid *volume_id,
			       const char *volume_name, const struct uuid *abandoned_id,
			       struct node_why *why);
void tidying_start(struct backups *b);

/* ---- point_sender.c ---- */

/* Steps and heartbeats share one handle for each target, which saves a request and a connection each time. */
OX_CHECKED int point_target_borrow(struct backups *b, const char *name, struct open_target **out,
				   struct node_why *why);
/* It keeps the newest handle of each target, unless that has failed: its keys may have been replaced. `t` may be NULL. Does not suspend. */
void point_target_return(struct backups *b, struct open_target *t, bool has_failed);
/* That handle until the fiber suspends, or NULL. */
struct open_target *point_target_kept(struct backups *b, const char *name);
/* Ends the requests of all those handles, for good. */
void point_senders_cancel(struct backups *b);
void point_senders_free(struct backups *b);

/* ---- point_beats.c ---- */

void point_beats_start(struct backups *b);
void point_beats_free(struct backups *b);
/* Has this node's heartbeat stored anew. Unless that `is_urgent`, it may take a minute. Does not suspend. */
void point_beat_ask(struct backups *b, const char *target, bool is_urgent);

/* ---- point_upkeep.c ---- */

struct point_sender;
OX_CHECKED int points_check(struct open_target *t, struct point_sender *s, struct node_why *why);
/* Deletes the volume's points that no backup leads to. */
OX_CHECKED int points_collect(struct open_target *t, const struct uuid *volume_id, struct node_why *why);

/* ---- backup_term.c ---- */

void terms_start(struct backups *b);
/* Reads the logs of these volumes, and notes each term that is lost. */
OX_CHECKED int terms_read(struct backup_target *t, const struct id_list *volumes);

/* ---- backup_run.c ---- */

/* Asks the plan what a claim gets. source->backup is the latest backup of its volume in `all`, and is replaced. OXE_BUSY: it is refused. */
struct claim_source;
OX_CHECKED int backup_claim_plan(struct open_target *t, uint64_t before_wall_ns,
				 const struct backup_list *all, struct claim_source *source,
				 struct node_why *why);

#endif
