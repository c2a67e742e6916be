/*
 * restore.h: replaces a volume's content with a backup or with one of its own snapshots, and keeps standby volumes up to date.
 *
 * The request gives the volume its marker (data/replication/incomplete.h), which keeps clients out, and then submits a job. The job does the
 * writing on the volume's primary, stores its position in the marker, and deletes the marker at the end. A job never creates a marker, and
 * writes only while the marker names its source. So a job that a restored metastore brings back cannot harm a volume that is in use (V16).
 *
 * If the job fails, is cancelled or is lost, a volume that was complete before gets its previous content back (V21). A new volume has none,
 * and stays closed. A later request for its backup resumes. One for another backup takes it over, unless that has the first one's id.
 *
 *     job kind    spec
 *     restore     {"backup", "backup_id", "backup_created_ms", "source_volume_id", "volume_created_ms", "skip_damaged", "safety_snapshot",
 *                  "at_ms", and of the restore point that was chosen: "point", "point_count", "point_tag", "point_bytes"}
 *     instant-restore   as restore
 *     standby     {"backup", "source_volume_id", "volume_created_ms", "interval_s", "keep_id", "promotion"}
 *     demote      {"interval_s", "resumes"}
 *     revert      {"snapshot", "snapshot_id", "earlier_entry", "kept_entry"}; an undo has "entry_bytes", and its "snapshot_id" is an entry of the trash
 *
 * Each also has its "request_digest" (record/request.h). A new volume's job has the backup's "settings" (its options) and "origin", unless it restores the content only.
 *
 *   which reactor     the node's; calls suspend and need a big stack unless they say otherwise
 *   errors            OXE_NOTREADY with why->elsewhere_id: call it on the volume's primary
 */
#ifndef OXBOW_CONTROL_RESTORE_RESTORE_H
#define OXBOW_CONTROL_RESTORE_RESTORE_H

#include "backup/backup_info.h"
#include "control/backup/backup.h"

struct scrubs;

#define STANDBY_INTERVAL_S     60u /* between two looks for a new backup, unless the request says otherwise */
#define STANDBY_INTERVAL_MAX_S 86400u

struct restore_memory;
struct restores;

/* Registers the kinds of job, so it precedes backups_start. None suspends. */
struct restores *restores_new(struct backups *b, struct scrubs *scrubs);
void restores_start(struct restores *r);
void restores_fit(struct restores *r, uint64_t memory_bytes); /* that the process may use */
void restores_free(struct restores *r);			      /* nothing may be under way */
const struct restore_memory *restores_memory(const struct restores *r);

enum restore_mode { RESTORE_FULL, RESTORE_STANDBY, RESTORE_INSTANT };

struct restore_request {
	struct uuid job_id;
	enum restore_mode mode;
	const char *target; /* "": the only one */
	const char *backup; /* VOLUME@NAME, or VOLUME for its newest data */
	uint64_t at_ms; /* for VOLUME: the last restore point up to then, or POINT_LATEST; 0: none is given */
	bool skips_damage;   /* damaged ranges become lost instead of failing the job */
	bool takes_settings; /* a new volume gets what backup_settings.h records */
	bool keeps_id;	     /* the new volume has the id of the backup's, and continues its backups */
	uint64_t limit_bytes_per_s;
	uint64_t interval_s; /* of a standby; 0: the default */
};

/* The new volume of a restore. */
struct restore_volume {
	struct volume_spec spec; /* size_bytes 0: the backup's. lba_bytes is always the backup's */
	/* Creates an empty volume whose primary is this node, wherever the user wants it. Repeating it is harmless. */
	int (*create)(const struct restore_volume *volume, const struct volume_spec *spec,
		      struct node_why *why);
	bool must_be_encrypted;		    /* the request says so itself */
	bool must_be_plain;		    /* likewise */
	char master_key[POOL_NAME_MAX + 1]; /* that the backup's volume had; "": it was not encrypted */
	const struct backup_info *original; /* set for `create`: the backup whose settings it gets, or NULL */
	void *ctx;
};

/* The id of the volume whose backup the request names. */
OX_CHECKED int restore_source_id(struct restores *r, const struct restore_request *request, struct uuid *out,
				 struct node_why *why);

/* Each of these gives the job in *out, for job_clear. *created is false if the request repeats an earlier one. */

/* OXE_EXISTS: a volume has that name or id, and is not a restore of the same backup, or is not encrypted as asked. */
OX_CHECKED int restore_new(struct restores *r, const struct restore_request *request,
			   const struct restore_volume *volume, bool *created, struct job *out,
			   struct node_why *why);
/* Takes a safety snapshot first. `may_grow` is asked if the backup is larger than the volume. OXE_BUSY: it is attached, or has such a job. */
OX_CHECKED int restore_into(struct restores *r, const struct restore_request *request, const char *volume_ref,
			    int (*may_grow)(void *ctx, uint64_t size_bytes, struct node_why *why), void *ctx,
			    bool *created, struct job *out, struct node_why *why);
/* Makes a volume a standby of its own backups in `target` ("": the one that has them). OXE_BUSY: it is attached.
 * A dry run only refuses what the request would, and may give no job. */
OX_CHECKED int restore_demote(struct restores *r, const char *volume_ref, const char *target, bool is_dry_run,
			      struct job *out, struct node_why *why);
/* To any snapshot, by name, uuid or full reference, and also of a volume that has a marker. If that takes copying, *out is the job, whose id is
 * head_id; otherwise its id is nil and the revert is done. Unless it `purges`, the present content goes to the trash. */
OX_CHECKED int restore_revert(struct restores *r, const char *volume_ref, const char *snapshot,
			      const struct uuid *head_id, bool purges, struct job *out, struct node_why *why);

struct volume_io;
/* Finds the entry of the trash that an undo is to copy from, in a pool of this node. `latest_id` is the volume's undo_entry_id. */
typedef int undo_entry_fn(void *ctx, const struct volume_io *io, const struct uuid *latest_id,
			  struct uuid *entry_id, uint64_t *size_bytes);
/* As restore_revert, to what a revert has put into the trash. It is always a job. `undone` is the request's word for the entry. */
OX_CHECKED int restore_revert_undo(struct restores *r, const char *volume_ref, const char *undone,
				   undo_entry_fn *find, void *ctx, const struct uuid *head_id, bool purges,
				   struct job *out, struct node_why *why);

/* Before a volume is deleted: ends the job that writes to a local one, which would otherwise keep it busy. */
void restore_delete_prepare(struct restores *r, const char *volume_ref);
/* OXE_BUSY: a standby needs this snapshot. */
OX_CHECKED int restore_snapshot_check(struct restores *r, const char *snapshot_ref, struct node_why *why);

/* The member "restore" of a volume in the API: null unless its content is incomplete. `r` may be NULL. Does not suspend. */
struct js *restore_show(struct restores *r, const struct node_volume *v);

#endif
