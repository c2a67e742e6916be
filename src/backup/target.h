/*
 * target.h: a backup target in Oxbow's format or Longhorn's: open it, list its backups, open one as an image. repo/repo.h writes to it.
 *
 *   threading   a target belongs to the reactor of its store. Any number of fibers may call at once. Every call that returns an error code suspends
 *   freshness   every call asks the store, so a handle may stay open for long. objects_cancel() on the store ends all calls
 *   errors      those of objects.h, and those named here. `why` may be NULL
 */
#ifndef OXBOW_BACKUP_TARGET_H
#define OXBOW_BACKUP_TARGET_H

#include "backup/image.h"

#define TARGET_BACKUPS_MAX 50000 /* in one listing */

enum target_format { TARGET_OXBOW, TARGET_LONGHORN };

struct target {
	const struct target_ops *ops;
	struct objects *store;
	enum target_format format; /* Longhorn's is read-only */
	bool is_encrypted;
	struct uuid id; /* record it when the target is added, and pass it as expected_id. Nil for Longhorn */
};

struct target_options {
	const char *passphrase; /* secret, without its line end. NULL or "": none */
	/* For `target add`: initialise the location if it holds no target, encrypted if there is a passphrase. */
	bool may_create;
	/* Not nil: the owner of a new target whose server lacks conditional PUT (repo/repo_owner.h). */
	struct uuid owner_id;
	/* Not nil: the location must hold this target, so that an unmounted or replaced one is never used. */
	struct uuid expected_id;
	/* May be NULL. With it, only the first opening of a target derives the key from the passphrase. */
	struct target_key_cache *key_cache;
	/* Tests only: a cheap key derivation for a new target. */
	bool is_weak_kdf;
	/* Longhorn only, and may be NULL: the content of a backing image that the target lacks. The caller's, for as long as the target is open. */
	const struct target_backing_image *backing_image;
};

/* It belongs to one reactor. Neither call suspends. */
struct target_key_cache *target_key_cache_new(void);
void target_key_cache_free(struct target_key_cache *cache);

struct target_backing_image {
	uint64_t size_bytes;
	int (*read)(void *ctx, void *data, uint64_t offset_bytes, uint64_t len_bytes,
		    struct objects_why *why);
	void *ctx;
};

/* Recognises the format. The store stays the caller's, and must outlive the target. With a passphrase it takes about 0.1 s of a worker thread.
 *   OXE_NOENT         the location holds no target
 *   OXE_PERM          the passphrase is missing or wrong, or was given for a target that is not encrypted
 *   OXE_DIFFERS       it is not the expected target
 *   OXE_VERSION       its format is newer than this program
 *   OXE_UNSUPPORTED   with may_create and no owner_id: the server does not honour conditional PUT */
OX_CHECKED int target_open(struct objects *store, const struct target_options *options, struct target **out,
			   struct objects_why *why);
/* Its images must be closed, and no call in flight. NULL is harmless. Does not suspend. */
void target_close(struct target *target);

struct backup_list {
	struct backup_info *backups; /* unfinished ones too */
	size_t count, capacity;
	/* Volumes whose records could not be read, and the first reason. They do not hide the others. */
	size_t unreadable_count;
	struct objects_why unreadable_why;
};

/* The backups of one volume, oldest data first; or, if volume_id is NULL, of all, by volume name and id first. A listing may lack something: never delete anything because of it.
 * For one volume, unreadable records are an error. Free `out` in any case. */
OX_CHECKED int target_list(struct target *target, const struct uuid *volume_id, struct backup_list *out,
			   struct objects_why *why);
/* All backups of each volume that `volume` names in any of them (backup_is_of_volume), by volume id and age. It reads no other volume's records,
 * unless it finds nothing. */
OX_CHECKED int target_list_named(struct target *target, const char *volume, struct backup_list *out,
				 struct objects_why *why);
/* The same, and as cheap if it finds nothing. It may miss a name that no backup has stored in names/. A volume that the index has under this
 * name, and whose log is lost, counts as unreadable. */
OX_CHECKED int target_list_indexed(struct target *target, const char *volume, struct backup_list *out,
				   struct objects_why *why);
/* One entry for each volume, by id: the backup that began last, with the stored_bytes of all. */
OX_CHECKED int target_list_volumes(struct target *target, struct backup_list *out, struct objects_why *why);
void backup_list_free(struct backup_list *list);

/* Does `volume`, as a user typed it, name this backup's volume: by its name, claim, id, or at least 8 digits of the id? */
bool backup_is_of_volume(const struct backup_info *info, const char *volume);

/* Finds "VOLUME@NAME", complete or not, or for "VOLUME" the complete backup with the newest data. VOLUME may be any name that the volume has
 * had; before "@NAME", only the one that the backup was made under. NAME may be a backup's id. Without NAME, a volume gives way to one that
 * has superseded it (history.h).
 * OXE_NOENT; OXE_INVAL if several volumes fit, and `why` then gives their ids. */
OX_CHECKED int target_find(struct target *target, const char *reference, struct backup_info *out,
			   struct objects_why *why);

/* Opens a backup by its ids, or the volume's newest complete one if backup_id is NULL. A few requests at any size.
 * OXE_NOENT; OXE_BUSY if it is unfinished. */
OX_CHECKED int target_image_open(struct target *target, const struct uuid *volume_id,
				 const struct uuid *backup_id, struct image **out, struct objects_why *why);
/* target_find(), then target_image_open(). */
OX_CHECKED int target_image_find(struct target *target, const char *reference, struct image **out,
				 struct objects_why *why);

/* ---- for formats ---- */

/* At most one of the first three members is set. */
struct target_query {
	const struct uuid *volume_id;
	const char *volume;
	bool is_summary;
	bool trusts_index; /* with `volume` */
};

struct target_ops {
	/* In any order. A summary may have several entries for a volume. */
	int (*list)(struct target *target, const struct target_query *query, struct backup_list *out,
		    struct objects_why *why);
	int (*image_open)(struct target *target, const struct uuid *volume_id, const struct uuid *backup_id,
			  struct image **out, struct objects_why *why);
	void (*close)(struct target *target);
};

/* OXE_TOOBIG beyond TARGET_BACKUPS_MAX. Does not suspend. */
OX_CHECKED int backup_list_add(struct backup_list *list, const struct backup_info *info,
			       struct objects_why *why);

#endif
