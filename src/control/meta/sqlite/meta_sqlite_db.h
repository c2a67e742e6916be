/*
 * meta_sqlite_db.h: the content of a metastore in an SQLite file. Blocking: for a worker thread, any, but one at a time.
 *
 *   errors       those meta.h names for the same verb. A write that fails was not done, but for OXE_INDOUBT: the disk failed it
 *                at a moment when either may be true. After that, and after any other error of the device, all is OXE_FAILED until the
 *                file is opened anew, which derives what is true from the disk
 *   durable      what is answered with 0 (WAL, synchronous=FULL)
 *   shared       several processes of one machine may have it open at once, if each opens it shared: then each verb begins by reading
 *                how far the others have come, and OXE_BUSY says that one of them held it for SHARED_BUSY_MS
 */
#ifndef OXBOW_CONTROL_META_META_SQLITE_DB_H
#define OXBOW_CONTROL_META_META_SQLITE_DB_H

#include "base/uuid.h"
#include "control/meta/meta_form.h"

#define META_WHY_BYTES 256

struct meta_db;

/* See meta_sqlite.h. `why` says in words what is wrong. */
OX_CHECKED int meta_db_create(const char *path, const struct uuid *id, char why[META_WHY_BYTES]);
OX_CHECKED int meta_db_open(const char *path, uint64_t keep_revisions, struct meta_db **out,
			    char why[META_WHY_BYTES]);
OX_CHECKED int meta_db_open_shared(const char *path, uint64_t keep_revisions, struct meta_db **out,
				   char why[META_WHY_BYTES]);
void meta_db_close(struct meta_db *db);
const struct uuid *meta_db_id(const struct meta_db *db);
/* All is OXE_FAILED from now on. */
bool meta_db_has_failed(const struct meta_db *db);

/* Another number after each transaction of any process, as soon as it can be read; 0: nobody can tell, and so it has to be looked for. Of a
 * shared store. Reads memory alone, on any thread. */
uint64_t meta_db_stamp(const struct meta_db *db);

OX_CHECKED int meta_db_read(struct meta_db *db, const struct meta_query *query, struct meta_list *out);
OX_CHECKED int meta_db_commit(struct meta_db *db, const struct meta_txn *txn, uint64_t *revision);
struct meta_db_txn {
	const struct meta_txn *txn;
	uint64_t revision; /* out */
	int err;	   /* out */
};
/* One after the other, each with a revision of its own, for the price of one fsync. An error of the file is returned, and is that of them all. */
int meta_db_commit_group(struct meta_db *db, struct meta_db_txn *txns, size_t count);
/* As meta_state_events(). */
OX_CHECKED int meta_db_events(struct meta_db *db, const char *prefix, uint64_t from_revision,
			      struct meta_list *out);

/* Leases without their clock: that they are there, with how long a time, and how often each was kept alive, which is how one process learns
 * that another one did. Calls `each` for all. */
OX_CHECKED int meta_db_leases(struct meta_db *db,
			      void (*each)(void *ctx, uint64_t lease, uint32_t ttl_s, uint64_t kept),
			      void *ctx);
OX_CHECKED int meta_db_lease_add(struct meta_db *db, uint64_t lease, uint32_t ttl_s);
/* Counts it. OXE_NOENT. */
OX_CHECKED int meta_db_lease_keep(struct meta_db *db, uint64_t lease);
/* And deletes its keys; unless it was kept alive since it had been `kept` times (OXE_DIFFERS). META_ANY: whatever it was. */
OX_CHECKED int meta_db_lease_end(struct meta_db *db, uint64_t lease, uint64_t kept);

#endif
