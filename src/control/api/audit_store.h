/*
 * audit_store.h: where a node keeps entries of the audit trail: its own, and copies of other nodes'. src/daemon has the real one.
 *
 * An entry is a JSON object as GET /v1/audit shows it. "node_id" and "id" identify it. Ids grow on each node, and are about the microsecond of the entry.
 * Each "kind" has a bound of its own, beyond which its oldest entries go. So reads, logins and failures never push out changes.
 *
 *   which reactor     the node's. Every call suspends, and several may be under way
 *   what is durable   what `add` has returned 0 for, over kill -9. A power cut may take the last half minute
 */
#ifndef OXBOW_CONTROL_API_AUDIT_STORE_H
#define OXBOW_CONTROL_API_AUDIT_STORE_H

#include "control/api/api.h"
#include "control/js.h"

#define AUDIT_CHANGES_MAX 100000u
#define AUDIT_OTHERS_MAX  20000u /* of each other kind */
#define AUDIT_VOLUMES_MAX 100u	 /* that one query follows */

enum audit_kind { AUDIT_CHANGE, AUDIT_READ, AUDIT_LOGIN, AUDIT_FAILED, AUDIT_KINDS };
extern const char *const audit_kind_names[AUDIT_KINDS];
/* AUDIT_KINDS: it is not a well-formed entry. From any thread. */
enum audit_kind audit_entry_check(const struct js *entry);

struct audit_query {
	const char *name;	     /* of a volume; "": any entry, unless there are volume_ids */
	const struct js *volume_ids; /* a list of texts: entries about these count too */
	const char *who;	     /* a part of the caller's description; "": any */
	uint64_t since_id, before_id;
	uint32_t limit;
	size_t max_bytes; /* of JSON: the entry that reaches it is the last */
};

struct audit_store {
	/* A list, in which all are well-formed. Those that it has are skipped. */
	int (*add)(const struct js *entries);
	/* The largest id that was ever added for that node; 0: none. */
	int (*last_id)(const struct uuid *node_id, uint64_t *out);
	/* Appends that node's entries after an id to the list, oldest first: about `max_bytes` of them. */
	int (*read)(const struct uuid *node_id, uint64_t after_id, size_t max_bytes, struct js *entries);
	/* Appends the latest entries that match, and the ids of the latest volumes that have had the name. *is_cut: max_bytes was reached. */
	int (*find)(const struct audit_query *query, struct js *entries, struct js *volume_ids, bool *is_cut);
	/* Deletes all that it has of other nodes. */
	int (*keep_only)(const struct uuid *node_id);
};

/* From now on calls are recorded, until the process ends. Does not suspend. */
void api_audit_start(struct api *api, const struct audit_store *store);

#endif
