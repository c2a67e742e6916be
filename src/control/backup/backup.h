/*
 * backup.h: backup targets, and backups of this cluster's volumes.
 *
 *     target/NAME                  {"format", "id", "url", "kind", "repository", ...; its secrets, as in target_secrets.h}
 *     job/ID                       job.h; of kind "backup", "verify", "check" or "collect" here
 *     last-backup/VOLUME/TARGET    struct backup_last
 *
 * The target alone says which backups exist. A backup's job takes a snapshot, sends what differs from the previous backup, and commits. Its
 * id is the backup's id.
 *
 *   which reactor     the node's; calls suspend and need a big stack unless they say otherwise
 *   errors            OXE_NOTREADY: the metastore or the target is unreachable, and `why` says which
 */
#ifndef OXBOW_CONTROL_BACKUP_BACKUP_H
#define OXBOW_CONTROL_BACKUP_BACKUP_H

#include "backup/target.h"
#include "control/runner/job.h"

#define BACKUP_TARGETS_MAX	64u
#define BACKUP_ORIGIN_SIZE	64
#define BACKUP_ORIGIN_CSI	"csi"
#define BACKUP_ORIGIN_SCHEDULE	"schedule/" /* then its id */
#define BACKUP_VERIFY_PERCENT	3u /* a day, by default: a schedule reads everything in about a month */
#define BACKUP_CHECK_EVERY_NS	(6 * 3600 * NS_PER_S)
#define BACKUP_CHECK_OVERDUE_NS (24 * 3600 * NS_PER_S)

struct backups;

/* None of these suspends. The API owns the node's one (api->backups). backups_start also starts the jobs. */
struct backups *backups_new(struct node *n);
void backups_start(struct backups *b, struct objects_factory *factory);
void backups_free(struct backups *b); /* nothing may be under way */
struct node *backups_node(const struct backups *b);
struct jobs *backups_jobs(const struct backups *b);

/* ---- targets ---- */

/* What a user gives. NULL: not given, which in an update leaves the setting as it is; "" removes it. */
struct target_settings {
	const char *url, *endpoint, *region, *addressing, *profile, *ca;
	const char *proxy, *credentials, *passphrase; /* secret */
	const char
		*new_passphrase; /* secret; only in an update. It replaces the passphrase in the target too */
	const bool *is_read_only;
	bool declines_encryption; /* only when it is added: an empty location may be initialised without a passphrase */
	bool is_single_writer; /* if the server lacks conditional PUT, this cluster becomes the target's owner */
	bool takes_over;       /* the same, also if another cluster owns it */
	bool recovers;	       /* only when it is added: it shows what an immutable target has kept locked */
	const uint64_t *immutable_s; /* for how long backups are locked; 0: not at all */
	const uint64_t *timeout_s;   /* 0: the default */
};

/* Tests the location from this node, initialises it if it is empty, and stores the record. */
OX_CHECKED int backup_target_register(struct backups *b, const struct uuid *id, const char *name,
				      const struct target_settings *settings, enum creation *how,
				      struct node_why *why);
/* Stores the settings only if they reach the same repository from this node. */
OX_CHECKED int backup_target_change(struct backups *b, const char *ref,
				    const struct target_settings *settings, struct node_why *why);
/* Nothing in the target is touched. An id that names none counts as removed. OXE_BUSY: a job uses it. */
OX_CHECKED int backup_target_unregister(struct backups *b, const char *ref, struct node_why *why);
/* Can this node open the target, and write to it unless it is read-only? */
OX_CHECKED int backup_target_probe(struct backups *b, const char *name, struct node_why *why);
/* The name that follows `after` ("": the first), valid until the caller suspends; NULL at the end. Does not suspend. */
const char *backup_target_next(struct backups *b, const char *after);
/* The target's record without its secrets, for js_free; NULL if there is none. Does not suspend. */
struct js *backup_target_describe(struct backups *b, const char *name);

/* Is this an immutable target whose locks do not last for its period any more, or yet? Does not suspend. */
bool backup_locks_are_overdue(const struct node *n, const struct document *target);

/* A registered target, opened for one user. */
struct backup_target {
	char name[POOL_NAME_MAX + 1];
	struct target *target;
};

/* By name or id; "": the only one. OXE_NOENT, OXE_INVAL: there are several. Does not suspend. */
OX_CHECKED int backup_target_resolve(struct backups *b, const char *name, char out[POOL_NAME_MAX + 1],
				     struct node_why *why);
/*
 * A target that has only other clusters' backups "awaits_take_over": it is read-only here until a person or a promotion says otherwise, so a
 * rehearsal cannot displace them. One that was added empty "is_unclaimed", and comes to await that if its first use here is a restore.
 */
OX_CHECKED int backup_target_take_over(struct backups *b, const char *name, struct node_why *why);
OX_CHECKED int backup_target_restore_note(struct backups *b, const char *name, const struct uuid *volume_id,
					  struct node_why *why);
/* May a reader mark a damaged restore point there? Also while it awaits its takeover: the mark makes the other cluster begin a new window. Does not suspend. */
bool backup_target_takes_marks(const struct node *n, const char *name);
/* Is it this cluster's to write, and not merely unclaimed? Does not suspend. */
bool backup_target_is_own(const struct node *n, const struct document *target);
/* OXE_ROFS. Does not suspend. */
OX_CHECKED int target_writable_check(struct backups *b, const char *name, struct node_why *why);
/* With the stored credentials and passphrase; a repository other than the registered one is refused. With a `run`, calls wait for the
 * target longer, and are aborted when that job must stop (this uses job_on_stop). Without one they give up in time for an API reply. */
OX_CHECKED int backup_target_open(struct backups *b, const char *name, struct job_run *run,
				  struct backup_target **out, struct node_why *why);
void backup_target_close(struct backup_target *t); /* NULL is harmless */
/* After a job's reads of this backup have met damage: checks that part of the volume's backups at once, so that the status shows it, retention spares
 * the good ones, and the next backup does not build on it. If that fails, the status fails until a later check has read that part.
 * False: neither the damage nor the need for a check could be recorded. */
bool backup_damage_check(struct backup_target *t, const struct image *image);
/* Whether the volume's last backup has vanished, and is newer than the one that the caller has found (0: none). If the metastore still reports
 * a newer one, this asks the target and records the answer. */
bool backup_newer_has_vanished(struct backup_target *t, const struct uuid *volume_id, uint64_t found_wall_ns);
/* The same as a refusal, OXE_RANGE, also if a damaged record may hide a later backup. It is for a request that wants the newest data and has found this backup, and the point of that time (0: none). */
OX_CHECKED int backup_vanished_check(struct backup_target *t, const struct backup_info *found,
				     uint64_t point_ms, struct objects_why *said);
/* The same record is made after the target did not have `ref`, which is VOLUME or VOLUME@NAME. */
void backup_absence_check(struct backup_target *t, const char *ref);
/* As target_find. VOLUME may also be what this cluster calls it: POOL/NAME, or a new name that no backup has yet. */
OX_CHECKED int backup_target_find(struct backup_target *t, const char *ref, struct backup_info *out,
				  struct objects_why *said);

/* ---- backups ---- */

struct backup_request {
	struct uuid
		id; /* of the job and the backup; repeating a request is harmless, also after it completed */
	const char *volume;   /* a reference */
	const char *name;     /* unique among the volume's backups in the target */
	const char *target;   /* "": the only one */
	const char *snapshot; /* an existing one, by name or id, which is left alone; NULL: take one */
	const char *origin;   /* stored with the backup, such as its schedule's id; NULL: none */
	bool drops_snapshot;  /* keep no snapshot for the next backup, which then reads the whole volume */
	bool returns_at_once; /* without waiting for the snapshot */
	bool skips_damage; /* what the volume cannot read is recorded as lost, and the job is done with a damaged backup */
	uint32_t
		verify_percent; /* of the earlier backups' data to read first; each backup takes the next share */
	uint64_t verify_day; /* today, in days since 1970, if that share is for each day; else 0 */
	uint64_t limit_bytes_per_s;
	uint64_t overdue_s, group_size; /* as in backup_settings.h; 0: none */
};

/* Submits the job; follow it with jobs_get or jobs_wait. Call it on the volume's primary: elsewhere it is OXE_NOTREADY with why->elsewhere_id.
 * It returns once the snapshot is taken, or after 10 s if the volume is unavailable, and does not contact the target.
 * OXE_ROFS: the target is read-only. OXE_EXISTS: a job is making a backup of that name. */
OX_CHECKED int backup_create(struct backups *b, const struct backup_request *request, bool *created,
			     struct node_why *why);

/* OXE_EXISTS if the target says promptly that another backup has the request's name or id; otherwise the job finds out. */
OX_CHECKED int backup_name_check(struct backups *b, const struct backup_request *request,
				 struct node_why *why);
/* False unless the target says promptly which backup `ref` names. */
bool backup_find_promptly(struct backups *b, const char *target, const char *ref, struct backup_info *out);
/* The name of the target that a request gives, or its words if there is none. "" for NULL and "". Does not suspend. */
void backup_target_name(struct backups *b, const char *ref, char out[POOL_NAME_MAX + 1]);
/* OXE_BUSY while an unfinished backup reads this volume, or (unless it is NULL) this snapshot of it. Does not suspend. */
OX_CHECKED int backup_source_check(struct backups *b, const struct uuid *volume_id,
				   const struct uuid *snapshot_id, struct node_why *why);

/* What retention needs of a complete backup. */
struct backup_entry {
	struct uuid id, volume_id, content_id;
	char name[POOL_NAME_MAX + 1];
	char origin[BACKUP_ORIGIN_SIZE];
	bool is_damaged;
	bool is_of_move;   /* a demotion or a promotion made it */
	uint64_t point_ms; /* of its position among the restore points; 0: it has none */
	bool is_base;	   /* see point_bases_mark() */
};

/* Oldest first; *entries is to be free()d. `volume` is a name or an id as the target knows it, so the volume need not exist; "": all. */
OX_CHECKED int backup_list(struct backups *b, const char *target, const char *volume,
			   struct backup_entry **entries, size_t *count, struct node_why *why);
/* The same with all that the target stores. `out` also has unfinished backups, and is freed in any case. */
OX_CHECKED int backup_list_infos(struct backups *b, const char *target, const char *volume,
				 struct backup_list *out, struct node_why *why);
/* As repo_point_windows. *out is to be free()d in any case. */
struct point_window;
OX_CHECKED int backup_point_windows(struct backups *b, const char *target, const struct backup_list *backups,
				    struct point_window **out, size_t *count, struct node_why *why);
/* As backup_time_choose, for the volume that `ref` names. Free out->chain in any case. OXE_INVAL: the time is in no window. */
struct point_choice;
OX_CHECKED int backup_point_choose(struct backups *b, const char *target, const char *ref, uint64_t at_ms,
				   struct id_list *members, struct point_choice *out, struct node_why *why);
/* backup_vanished_check for what that has chosen for POINT_LATEST. OXE_INVAL. */
OX_CHECKED int backup_newest_check(struct backups *b, const char *target, const struct point_choice *choice,
				   struct node_why *why);
/* Makes that error of its OXE_RANGE. Does not suspend. */
int backup_point_refuse(const char *target, const struct backup_info *any, const struct objects_why *cause,
			struct node_why *why);
/* `ref` is VOLUME@NAME, either part a name or an id. OXE_NOENT. OXE_INVAL: volumes of the same name each have such a backup. */
OX_CHECKED int backup_find_info(struct backups *b, const char *target, const char *ref,
				struct backup_info *out, struct node_why *why);
OX_CHECKED int backup_volume_count(struct backups *b, const char *target, size_t *count,
				   struct node_why *why);
/* Submits a "verify" job for VOLUME@NAME, for all of VOLUME, or with "" for everything. A quick one reads no data. */
OX_CHECKED int backup_verify(struct backups *b, const struct uuid *id, const char *target, const char *ref,
			     bool is_quick, uint64_t limit_bytes_per_s, bool *created, struct node_why *why);
/* On any node. A "collect" job then frees the space. OXE_NOENT, but VOLUME_ID@BACKUP_ID that names none counts as deleted. */
OX_CHECKED int backup_delete(struct backups *b, const char *target, const char *ref, struct node_why *why);
/* The same without the job, for retention, which calls backup_collect_soon after its deletions. */
OX_CHECKED int backup_expire(struct backups *b, const char *target, const char *ref, struct node_why *why);
/* Has the volume's space collected: now if it is urgent, or else at most once an hour, because a collection reads the whole index. */
OX_CHECKED int backup_collect_soon(struct backups *b, const char *target, const struct uuid *volume_id,
				   const char *volume_name, bool is_urgent, struct node_why *why);

/* OXE_BUSY if a restore or a standby of this cluster needs the backup, also one whose job has stopped. Does not suspend. */
OX_CHECKED int backup_unused_check(struct backups *b, const struct backup_entry *backup,
				   struct node_why *why);
/* Did this cluster make it, and not another that runs from a copy of its disks? It knows that from the job's record, or else from the snapshot,
 * so call it on the volume's primary. */
OX_CHECKED int backup_is_own(struct backups *b, const struct uuid *volume_id, const struct uuid *id,
			     const struct uuid *content_id, const char *target, bool *is_own,
			     struct node_why *why);

/* What this cluster last did for a volume in a target. It is written when a backup job ends, corrected after deletions and
 * verifications, and removed with the volume or the target. */
struct backup_last {
	struct uuid volume_id;
	char target[POOL_NAME_MAX + 1];
	struct uuid backup_id; /* of the last good one; nil: there is none yet */
	char name[POOL_NAME_MAX + 1];
	struct uuid kept_snapshot_id;	       /* for the next backup; nil: none */
	uint64_t good_wall_ns, failed_wall_ns; /* of its snapshot, and of the last failure; 0: never */
	uint64_t usable_wall_ns; /* of the newest that is neither deleted nor damaged; 0: none */
	uint64_t good_count, failed_count, sent_bytes; /* totals */
	char error[480];			       /* of the last failure */
	uint64_t
		checked_wall_ns; /* when the target last had what the volume's backups need, or the rest was noted; 0: never */
	uint64_t
		missing_wall_ns; /* of a backup that was usable and has vanished, until the next is made; 0: none */
	char foreign_name
		[POOL_NAME_MAX +
		 1]; /* of a backup that another cluster made of this volume before the last one; or "" */
	char check_error[480], check_hint[256]; /* why a usable backup cannot be checked; or "" */
	bool check_lacked_key; /* that is because the node which tried lacks the target's master key */
};
/* The name of the snapshot that is kept of this backup. False: none is, as far as this node knows. */
bool backup_kept_snapshot(struct node *n, const char *target, const struct backup_info *info,
			  char name[POOL_NAME_MAX + 1]);
/* False: there is none. Does not suspend. */
bool backup_last_get(const struct node *n, const struct uuid *volume_id, const char *target,
		     struct backup_last *out);
/* Does not suspend. */
bool backup_check_is_overdue(const struct backups *b, const struct backup_last *last, int64_t clock_ahead_s);
/* Does not suspend, nor may fn, which returns false to stop. */
void backup_last_walk(const struct node *n, bool (*fn)(void *ctx, const struct backup_last *last), void *ctx);

#endif
