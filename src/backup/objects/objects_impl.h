/* objects_impl.h: what a kind of store implements. objects.c checks keys, counts failures and handles cancellation before a request gets here. */
#ifndef OXBOW_BACKUP_OBJECTS_OBJECTS_IMPL_H
#define OXBOW_BACKUP_OBJECTS_OBJECTS_IMPL_H

#include "backup/objects/objects_memory.h"

#define OBJECTS_PAGE_MAX 1000

struct objects_request {
	enum objects_op op;
	const char *key;       /* LIST: the prefix */
	const void *body;      /* PUT, CREATE */
	void *buffer;	       /* a ranged GET. NULL for a whole one, which sets it to memory of its own */
	size_t len_bytes;      /* of the body or range; for a whole GET, the most to accept */
	uint64_t offset_bytes; /* of the range */
	uint64_t size_bytes;   /* result of STAT and of a whole GET */
	struct objects_listing
		*listing; /* LIST appends at most page_max entries, and sets cursor and is_complete */
	uint32_t page_max;
	const char *version;	       /* NULL: the latest */
	bool is_about_lock;	       /* GET, PUT: of the version's lock, and not of its content */
	uint64_t locked_until_wall_ns; /* PUT, CREATE; 0: no lock. The result of a GET of the lock */
	bool have_keys_expired;	       /* result, with OXE_PERM */
	struct objects_why
		cause; /* without the object's name. May stay empty for NOENT, EXISTS, RANGE, TOOBIG and CANCELLED */
};

struct objects_ops {
	int (*request)(struct objects *store, struct objects_request *request);
	void (*close)(struct objects *store);
	/* NULL for a store without keys. Counts `renewals` if anything has changed. */
	int (*renew)(struct objects *store, const struct objects_location *location, struct objects_why *why);
	bool has_versions;
};

struct objects {
	const struct objects_ops *ops;
	struct rt *rt;
	struct objects_url url;
	struct objects_stats stats;
	uint64_t patience_ns, upload_patience_ns;
	int64_t clock_ms; /* see objects_clock_ms() */
	uint32_t calls, renewals;
	objects_refused_fn *on_refusal;
	void *refusal_ctx;
	uint64_t (*lock_rule)(uint64_t period_ns, const char *key,
			      size_t len_bytes); /* these four: objects_versions.h */
	uint64_t lock_period_ns;
	const char *changing_key;
	size_t changing_skipped;
	bool is_cancelled;
	struct waitq changed; /* woken by objects_cancel(); a store may wake it too */
};

OX_CHECKED int objects_init(struct objects *store, const struct objects_ops *ops, struct rt *rt,
			    const struct objects_location *location, struct objects_why *why);
/* How long this request may be silent: the limit for uploads if that applies, else `usual_ns`. */
uint64_t objects_silence_ns(const struct objects *store, enum objects_op op, uint64_t usual_ns);
/* A reply has just told the store's time. */
void objects_clock_note(struct objects *store, uint64_t wall_ns);
/* For each request that is sent. */
void objects_count(struct objects *store, enum objects_op op);
/* Suspends. False if the handle was cancelled. */
bool objects_sleep(struct objects *store, uint64_t ns);
OX_CHECKED int objects_request_run(struct objects *store, struct objects_request *request,
				   struct objects_why *why);
/* Appends the next keys of a handle that shows first versions. */
OX_CHECKED int first_versions_list(struct objects *store, struct objects_listing *listing,
				   struct objects_why *why);
/* Takes the key and the version. */
void objects_listing_add(struct objects_listing *listing, struct objects_entry entry);

#endif
