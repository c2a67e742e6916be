/*
 * objects.h: an object store (S3, a folder, or memory), as calls that suspend a fiber.
 *
 *   keys         relative to the target's URL: "volumes/ID/log/000000042". Parts are separated by one '/', and none is empty or begins with '.'.
 *                A key is never also a prefix of other keys, because a folder cannot hold both
 *   threading    a handle belongs to the reactor that opened it. Any number of its fibers may call at once; each call is one request,
 *                so parallel transfers take several fibers. Every call that returns an error code suspends
 *   memory       buffers stay the caller's, and are not touched after the call has returned, even if it was cancelled
 *   durability   an object appears whole or not at all, and is durable when the call returns 0
 *   retries      the store repeats what may pass (5xx, SlowDown, a cut connection) with back-off, for `patience_ns`
 *   late effect  a put, create or delete that failed or was cancelled may still take effect later, and so may an earlier attempt of one that succeeded
 *   errors       `why` may be NULL. On failure it gets a sentence for users that names the object and the cause, and never a secret
 *
 *     OXE_NOENT      the store answered, and has no such object. Never for a missing bucket or folder
 *     OXE_NOTREADY   the store is unreachable or overloaded, or its folder is not mounted: it may work later
 *     OXE_PERM       wrong credentials, clock skew, an untrusted certificate, a read-only mount
 *     OXE_INVAL      a wrong setting: URL, region, no such bucket
 *     OXE_NOSPC      the store is full
 *     OXE_CANCELLED  after objects_cancel()
 *     OXE_IO         anything else
 */
#ifndef OXBOW_BACKUP_OBJECTS_OBJECTS_H
#define OXBOW_BACKUP_OBJECTS_OBJECTS_H

#include "rt/rt.h"

#define OBJECTS_KEY_MAX	 512 /* with the NUL */
#define OBJECTS_URL_MAX	 512
#define OBJECTS_WHY_SIZE 768

struct objects;

struct objects_why {
	char text[OBJECTS_WHY_SIZE];
	/* Set after objects_fail(), which clears it. A misfit: it is missing, not wanted, or cannot be tried now. */
	enum { PASSPHRASE_NO_CAUSE, PASSPHRASE_MISFIT, PASSPHRASE_WRONG } passphrase;
};

/* Sets the sentence, unless `why` is NULL, and returns `err`. An argument may be why->text itself. */
int objects_fail(struct objects_why *why, int err, const char *format, ...) OX_PRINTF(3, 4);

/* The sentence as messages have it after "oxbow: " or another colon: without its capital and its full stop. Returns `out`. */
const char *objects_why_clause(const struct objects_why *why, char out[OBJECTS_WHY_SIZE]);

/* Marks the failure that `why` has just been given, and returns `err`. */
static inline int objects_blame_passphrase(struct objects_why *why, bool is_wrong, int err)
{
	if (why)
		why->passphrase = is_wrong ? PASSPHRASE_WRONG : PASSPHRASE_MISFIT;
	return err;
}

/* ---- where a target is ---- */

/* Texts are the caller's, and objects_open() copies what it needs. NULL or "" means not given. */
struct objects_location {
	const char *url; /* s3://BUCKET/PREFIX, s3://BUCKET@REGION/PREFIX or file:///DIR */

	/* S3 only. What is not given comes from `credentials`, then from the process's AWS variables and proxy variables. */
	const char *endpoint;	/* https://HOST:PORT; default: AWS */
	const char *region;	/* default: us-east-1 */
	const char *addressing; /* "path" or "virtual"; default: virtual for AWS, else path */
	const char *ca_pem;	/* certificates to trust instead of the system's */
	const char *proxy;	/* a URL, which may hold a password */
	/* The content of a credentials file (secret). See objects_credentials_parse(). */
	const char *credentials;
	const char *profile; /* its section; default: "default", or the only one */

	/* Set only while a target is being added: its folder is created, and may be empty. Otherwise an empty
	 * folder is taken for a mount point with nothing mounted, and every call is OXE_NOTREADY. */
	bool is_new;
	/* How long a call goes on without progress before it gives up. 0: 60 s. */
	uint64_t patience_ns;
	/* If not 0, how long an upload may be silent instead: a server may take long to confirm what it has received. */
	uint64_t upload_patience_ns;
};

enum objects_kind { OBJECTS_FOLDER, OBJECTS_S3 };

struct objects_url {
	enum objects_kind kind;
	char bucket[256], region[64];
	char path
		[OBJECTS_URL_MAX]; /* S3: the prefix, "" or ending in '/'. Folder: absolute, without a final '/' */
	char canonical[OBJECTS_URL_MAX]; /* the one spelling to store, show and compare */
};

/* Also takes a bare absolute path, and Longhorn's vfs:///DIR. OXE_INVAL; for nfs://, cifs:// and azblob:// `why` says what to do instead. */
OX_CHECKED int objects_url_parse(const char *text, struct objects_url *out, struct objects_why *why);

/* Each is NULL if the file does not have it. */
struct objects_credentials {
	char *access_key, *secret_key, *session_token;
	char *region, *endpoint, *addressing, *ca_pem, *proxy, *no_proxy;
};

/* Reads an AWS credentials file (INI), KEY=VALUE lines, JSON, the CSV of AWS's console, or a Kubernetes secret such as Longhorn's, in UTF-8
 * or UTF-16. OXE_INVAL unless it has both keys; `why` never quotes the input. To store a file as text, use text_decode(). Does not suspend. */
OX_CHECKED int objects_credentials_parse(const void *bytes, size_t len_bytes, const char *profile,
					 struct objects_credentials *out, struct objects_why *why);
void objects_credentials_free(struct objects_credentials *credentials); /* wipes them */

/* ---- opening ---- */

struct objects_stats {
	uint64_t gets, puts, deletes; /* requests sent, repeated ones included; a stat counts as a get */
	uint64_t retries,
		failures; /* requests that were repeated; calls that failed, except with NOENT, EXISTS or CANCELLED */
	uint64_t timeouts;		     /* requests that were abandoned for their silence */
	uint64_t sent_bytes, received_bytes; /* of objects' contents */
};

/* The daemon and the CLI use host/objects/host_objects.h, and the simulator objects_memory.h. */
struct objects_factory {
	int (*open)(struct objects_factory *factory, struct rt *rt, const struct objects_location *location,
		    struct objects **out, struct objects_why *why);
};

/* Checks the settings and sends no request. A handle is cheap and keeps its connections alive: open one for each job. */
OX_CHECKED int objects_open(struct objects_factory *factory, struct rt *rt,
			    const struct objects_location *location, struct objects **out,
			    struct objects_why *why);
/* For long work, whose keys may be replaced while it runs. When the server refuses a request, `fn` is called in that fiber, and may suspend and
 * call objects_renew(). If that changes the keys, the request is repeated. An error of `fn` replaces the refusal.
 * Keys that have expired are then OXE_NOTREADY, since new ones may come. Does not suspend. */
typedef int objects_refused_fn(void *ctx, struct objects_why *why);
void objects_on_refusal(struct objects *store, objects_refused_fn *fn, void *ctx);
/* Takes the S3 settings and keys of `location`, which has the same URL, for later requests. */
OX_CHECKED int objects_renew(struct objects *store, const struct objects_location *location,
			     struct objects_why *why);
/* Calls in flight return promptly, whatever the server or mount does, and later ones at once. For good. Does not suspend. */
void objects_cancel(struct objects *store);
/* No call may be in flight. NULL is harmless. Does not suspend. */
void objects_close(struct objects *store);
const char *objects_url(const struct objects *store); /* canonical */
const struct objects_stats *objects_stats(const struct objects *store);
/* The store's clock less the monotonic one, by its last reply; 0: it tells no time, as a folder does not. Neither call suspends. */
int64_t objects_clock_ms(const struct objects *store);
/* By how much that clock is ahead of the wall clock now. 0 if that is too little to tell, or not known. */
int64_t objects_skew_ms(struct rt *rt, int64_t clock_ms);

/* ---- requests ---- */

/* The whole object, to be free()d, with a NUL after it. OXE_TOOBIG if it has more than max_bytes. */
OX_CHECKED int objects_get(struct objects *store, const char *key, size_t max_bytes, void **data,
			   size_t *len_bytes, struct objects_why *why);
/* Exactly these bytes (len_bytes > 0). OXE_RANGE if the object ends before them. */
OX_CHECKED int objects_get_range(struct objects *store, const char *key, void *data, size_t len_bytes,
				 uint64_t offset_bytes, struct objects_why *why);
OX_CHECKED int objects_stat(struct objects *store, const char *key, uint64_t *size_bytes,
			    struct objects_why *why);
/* Creates or replaces. */
OX_CHECKED int objects_put(struct objects *store, const char *key, const void *data, size_t len_bytes,
			   struct objects_why *why);
/* Put if absent.
 *   0                 this call made the object
 *   OXE_EXISTS        it was there, and not through this call
 *   OXE_INDOUBT       this call may have made it, or may yet: read it, or call again with the same bytes and then read it
 *   OXE_CANCELLED     as unknown as OXE_INDOUBT
 *   OXE_UNSUPPORTED   the server or file system refuses the condition. (Some servers ignore it: only trying twice shows that.)
 *   any other error   this call has not made it and never will */
OX_CHECKED int objects_create(struct objects *store, const char *key, const void *data, size_t len_bytes,
			      struct objects_why *why);
/* 0 also if there was none. */
OX_CHECKED int objects_delete(struct objects *store, const char *key, struct objects_why *why);

struct objects_entry {
	char *key;		   /* whole, not relative to the prefix. Ends in '/' for a group of keys */
	uint64_t size_bytes;	   /* 0 for a group */
	uint64_t modified_wall_ns; /* by the store's clock; 0 for a group */
	char *version;		   /* these three are set in a listing of versions */
	bool is_latest, is_delete_marker;
};

/* Fill the first part and zero the rest. Entries come in strcmp order. A listing may lack objects, and a folder may show an empty group. */
struct objects_listing {
	const char *prefix; /* "", or ending in '/' */
	const char *after;  /* only keys above this one; may be NULL */
	bool is_delimited;  /* keys with a further '/' are rolled up into one group each */
	bool has_versions;  /* for objects_versions.c: an entry for each version, in the server's order */
	uint32_t page_max;  /* entries in a page; 0: 1000, which is also the most */

	struct objects_entry *entries;
	size_t count;
	bool is_complete; /* the last page was read */
	char *cursor;	  /* the store's */
	size_t capacity;
};

/* Replaces the entries with the next page, which may be empty. Call it until is_complete. */
OX_CHECKED int objects_list(struct objects *store, struct objects_listing *listing, struct objects_why *why);
/* All remaining pages together. OXE_TOOBIG beyond max_count entries. */
OX_CHECKED int objects_list_all(struct objects *store, struct objects_listing *listing, size_t max_count,
				struct objects_why *why);
/* Also after an error. */
void objects_listing_free(struct objects_listing *listing);

#endif
