/* meta_sqlite_lock.h: finds the process that holds an SQLite file's write lock. */
#ifndef OXBOW_CONTROL_META_META_SQLITE_LOCK_H
#define OXBOW_CONTROL_META_META_SQLITE_LOCK_H

#include "base/base.h"

/* "pid 123, oxbowd, which is stopped"; "" if there is none, or it is in another PID namespace. Blocks: for a worker thread. */
void meta_sqlite_lock_holder(const char *path, char *out, size_t size_bytes);

#endif
