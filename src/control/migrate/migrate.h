/*
 * migrate.h: the forms that earlier releases gave their records. No other folder knows them (tests/check_includes.py).
 *
 * Old records come back at any time: with a restored metastore, from a replica's copy, from the trash. So migrate_record runs wherever a
 * record enters, and storing its results only saves the next release from knowing these forms.
 *
 * A node of 0.5.0 may run beside this one. It must read every result correctly, and nothing that it makes of a result may be migrated again.
 */
#ifndef OXBOW_CONTROL_MIGRATE_MIGRATE_H
#define OXBOW_CONTROL_MIGRATE_MIGRATE_H

#include "control/js.h"
#include "control/meta/meta.h"

/* Gives a record the current form, in place. Of `key` only the kind counts, such as "volume/". Returns whether it changed anything, which a
 * second call never does. Takes any JSON and NULL, and leaves what is malformed to the decoder. Pure. */
bool migrate_record(const char *key, struct js *value);

/* The same for the data directory's file `tokens`. */
bool migrate_tokens(struct js *file);

/*
 * Stores the migrated records, and makes the changes that depend on several records. Any number of nodes may do that at once, and a crash
 * only leaves the rest to the next call.
 *
 * Call it after the start check, and replace the record of `node_id` only once it has returned 0: that record tells which release this node
 * has left. Suspends. OXE_DIFFERS: the records keep changing; the other errors are those of meta.h.
 */
OX_CHECKED int migrate_metastore(struct meta *m, const struct uuid *node_id, uint64_t wall_ms);

#endif
