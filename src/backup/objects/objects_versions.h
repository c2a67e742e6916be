/*
 * objects_versions.h: the versions of objects, and S3 Object Lock on them. Threading and errors are as in objects.h. In a store other than S3,
 * every call that returns an error code is OXE_UNSUPPORTED.
 *
 * In a bucket with versioning, a put adds a version and a delete adds a marker that hides the others. A version that is locked in compliance mode
 * cannot be deleted by anybody, and its lock cannot be shortened.
 */
#ifndef OXBOW_BACKUP_OBJECTS_OBJECTS_VERSIONS_H
#define OXBOW_BACKUP_OBJECTS_OBJECTS_VERSIONS_H

#include "backup/objects/objects.h"

#define OBJECTS_VERSIONS_MAX 1024u /* of one key, and as many markers; of more, the oldest are given */

/* One key. */
struct objects_history {
	struct objects_entry *versions, *markers; /* newest first */
	size_t version_count, marker_count;
	const char *key;
	bool is_hidden; /* by a marker */
};

/* Calls `fn`, which may suspend, with the keys under the prefix in order, up to a page of them at a time. */
OX_CHECKED int objects_histories_walk(struct objects *store, const char *prefix,
				      int (*fn)(void *ctx, const struct objects_history *keys, size_t count,
						struct objects_why *why),
				      void *ctx, struct objects_why *why);
/* The id of the key's version that has `skipped` older ones; to be free()d. OXE_NOENT. */
OX_CHECKED int objects_version_find(struct objects *store, const char *key, size_t skipped, char **version,
				    struct objects_why *why);

/* After an upload by a handle that locks: OXE_PERM if the key's first version has other bytes. Other handles do nothing. */
OX_CHECKED int objects_first_version_confirm(struct objects *store, const char *key, const void *data,
					     size_t len_bytes, struct objects_why *why);

/* 0: it has never had one. */
OX_CHECKED int objects_lock_get(struct objects *store, const char *key, const char *version,
				uint64_t *until_wall_ns, struct objects_why *why);
/* 0 also if it is locked for longer already. */
OX_CHECKED int objects_lock_extend(struct objects *store, const char *key, const char *version,
				   uint64_t until_wall_ns, struct objects_why *why);
/* For good. The server refuses it while the version is locked. */
OX_CHECKED int objects_version_delete(struct objects *store, const char *key, const char *version,
				      struct objects_why *why);

/* As objects_delete, for an object that was put once, without a lock. A handle that locks leaves no version and no marker if it can. */
OX_CHECKED int objects_unlocked_delete(struct objects *store, const char *key, struct objects_why *why);

/* From now on, each put and create locks its object for as long as `rule` says; 0: not at all. Does not suspend. */
void objects_locks_set(struct objects *store,
		       uint64_t (*rule)(uint64_t period_ns, const char *key, size_t len_bytes),
		       uint64_t period_ns);

/* From now on the handle only reads, and shows each key as its first version, also if it was overwritten or deleted since. For `changing_key`,
 * a constant, it shows the version that has `skipped` older ones. Neither call suspends. */
void objects_first_versions_show(struct objects *store, const char *changing_key, size_t skipped);
bool objects_shows_first_versions(const struct objects *store);

#endif
