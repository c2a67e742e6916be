/*
 * meta_form.h: the other side of meta.h: what a form of the metastore supplies, and what meta.c has done before.
 *
 * A form embeds `struct meta` and `struct meta_watch` first in its own structs. Requests reach its ops checked: keys are well
 * formed, bounds are kept, no key is written twice. Only the forms and meta.c include this.
 */
#ifndef OXBOW_CONTROL_META_META_FORM_H
#define OXBOW_CONTROL_META_META_FORM_H

#include "control/meta/meta.h"
#include "control/meta/meta_fault.h"
#include "control/meta/meta_pace.h"
#include "rt/rt.h"

#define META_CALL_LIMIT_NS (5 * NS_PER_S)
/* A page or a batch ends with the entry that makes it larger than this. */
#define META_PAGE_FULL_BYTES (1 * MiB)
/* History kept unless a form is told another number: for a watch that was cut and a list read slowly. */
#define META_KEEP_REVISIONS 10000

/* What meta_get and meta_range ask for. */
struct meta_query {
	const char *prefix, *after; /* `after` may be NULL */
	bool is_exact;		    /* the key `prefix`, not what starts with it */
	uint64_t revision;
	uint32_t limit;
};

struct meta_ops {
	int (*read)(struct meta *m, const struct meta_query *query, struct meta_list *out);
	int (*commit)(struct meta *m, const struct meta_txn *txn, uint64_t *revision);
	int (*watch_open)(struct meta *m, const char *prefix, uint64_t from_revision,
			  struct meta_watch **out);
	int (*watch_next)(struct meta_watch *w, uint64_t deadline_ns, struct meta_list *out);
	void (*watch_cancel)(struct meta_watch *w);
	void (*watch_close)(struct meta_watch *w);
	int (*lease_grant)(struct meta *m, uint64_t lease, uint32_t ttl_s);
	int (*lease_keep)(struct meta *m, uint64_t lease, uint32_t *ttl_s);
	int (*lease_revoke)(struct meta *m, uint64_t lease);
	void (*close)(struct meta *m);
	struct meta_fault (*fault)(const struct meta *m); /* NULL: it has none to report */
	void (*hurry)(struct meta *m);			  /* NULL: its calls are short */
};

struct meta {
	const struct meta_ops *ops;
	struct rt *rt;
	struct meta_pace *pace; /* may be NULL */
};

struct meta_watch {
	struct meta *meta;
};

/* Does it keep the rules and bounds of meta.h? */
OX_CHECKED int meta_txn_check(const struct meta_txn *txn);
/* Copies an entry onto the end. */
void meta_list_add(struct meta_list *list, const struct meta_entry *entry);
size_t meta_entry_size_bytes(const struct meta_entry *entry);
bool meta_key_has_prefix(const char *key, const char *prefix);

#endif
