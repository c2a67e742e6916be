/*
 * s3.h: an S3 bucket as an object store, and its parts.
 *
 *   s3_settings.c   the endpoint, region and credentials, from the target, its credentials file and the environment
 *   s3_temporary.c  keys that expire, and their sources
 *   s3_sign.c       Signature Version 4. libcurl's own signs several of our requests wrongly
 *   s3_xml.c        listings, error documents and the reply of STS
 *   s3_http.c       one HTTP exchange, on a thread
 *   s3.c            requests: what a reply means, and when to try again
 */
#ifndef OXBOW_HOST_OBJECTS_S3_H
#define OXBOW_HOST_OBJECTS_S3_H

#include "base/text.h"
#include "host/objects/blocking.h"

#define S3_REGION_SIZE 64
#define S3_HOST_SIZE   600

OX_CHECKED int s3_open(struct rt *rt, const struct objects_location *location, struct objects **out,
		       struct objects_why *why);

/* ---- s3_settings.c ---- */

/* Never changed once made. A transfer that was abandoned keeps a reference. */
struct s3_settings {
	atomic_uint references;
	struct objects_credentials given; /* every field resolved; NULL where there is none */
	struct s3_source *source;	  /* not NULL: it has the keys, and `given` has none */
	char bucket[256];
	char host[300];	     /* with its port; "" for AWS, whose host depends on the region */
	char base_path[256]; /* "", or "/part" of an endpoint behind a gateway */
	bool is_tls, is_virtual;
};

/* Suspends if it has to read a file. */
OX_CHECKED int s3_settings_new(const struct objects_location *location, const struct objects_url *url,
			       struct s3_settings **out, struct objects_why *why);
void s3_settings_put(struct s3_settings *settings);
bool s3_settings_equal(const struct s3_settings *a, const struct s3_settings *b);
void s3_settings_host(const struct s3_settings *settings, const char *region, char host[S3_HOST_SIZE]);
bool s3_region_is_valid(const char *region);
/* A copy without the white space around it, which a variable made from a file often has. NULL if nothing is left. */
char *s3_trimmed(const char *text);

struct s3_file {
	const char *path;
	struct text content;
	int os_errno;
};

void s3_file_read(void *arg); /* a struct s3_file. Blocks. */

/* ---- s3_temporary.c ---- */

struct s3_temporary {
	struct objects_credentials keys;
	int64_t expires_s; /* since 1970; INT64_MAX: never */
};

/* The first two are the contents of this process's own files, or "". `chosen_profile` may be NULL. *out is NULL if there is no source. */
OX_CHECKED int s3_source_find(const char *credentials_file, const char *config_file,
			      const char *chosen_profile, struct s3_source **out, struct objects_why *why);
/* A copy of the current keys. Suspends if they are due for renewal. OXE_PERM: the source refuses; OXE_NOTREADY; OXE_CANCELLED. */
OX_CHECKED int s3_source_keys(struct s3_source *source, struct blocking_pool *pool, struct objects *store,
			      const struct objects_credentials *target, struct objects_credentials *out,
			      struct objects_why *why);
/* The server no longer takes these keys, which the source gave. */
void s3_source_expire(struct s3_source *source, const char *access_key);

/* A setting in an AWS credentials or config file, as it is written; to be free()d. NULL: there is none. */
char *s3_profile_value(const char *file, bool is_config, const char *profile, const char *name);
bool s3_container_url_is_safe(const char *text);
/* What a credential_process or a container's endpoint gives. Free out->keys in any case. */
bool s3_temporary_json_parse(const char *text, size_t len_bytes, bool is_process, struct s3_temporary *out);
/* Sets the time, from RFC 3339 or NULL. False unless that is valid, and the keys are complete and safe in a header. */
bool s3_temporary_finish(struct s3_temporary *out, const char *expiration);

/* ---- s3_sign.c ---- */

struct s3_header {
	const char *name, *value; /* the name in lower case. Left out if the value is NULL */
};

struct s3_signing {
	const char *method, *path, *query; /* encoded; the query sorted by name */
	const struct s3_header *headers;   /* sorted by name */
	size_t header_count;
	const char *payload_hash, *time; /* as in x-amz-content-sha256 and x-amz-date */
	const char *region, *access_key, *secret_key;
};

/* Appends the value of the Authorization header. */
void s3_sign(const struct s3_signing *signing, struct text *out);
void s3_encode(struct text *out, const char *text, bool keeps_slashes);
void s3_sha256_hex(const void *data, size_t len_bytes, char hex[65]);

/* ---- s3_xml.c ---- */

struct s3_error {
	char code[64], message[256], region[S3_REGION_SIZE]; /* "" where the document has none */
};

void s3_error_parse(const char *xml, size_t len_bytes, struct s3_error *out);
/* One page of ListObjectsV2, or of ListObjectVersions if page->has_versions, into an empty listing. Keys lose `root`, and those outside root + prefix are left out. OXE_PROTO. */
OX_CHECKED int s3_listing_parse(const char *xml, size_t len_bytes, const char *root, const char *prefix,
				struct objects_listing *page);
/* The reply to GetObjectRetention; 0 unless it is a lock in compliance mode. */
uint64_t s3_lock_parse(const char *xml, size_t len_bytes);
/* The reply to AssumeRoleWithWebIdentity. Free out->keys in any case. */
bool s3_temporary_xml_parse(const char *xml, size_t len_bytes, struct s3_temporary *out);

/* ---- s3_http.c ---- */

/* Before the first transfer. Suspends. */
void s3_http_start(void);

/* A connection that is kept alive. One transfer uses it at a time. */
struct s3_session;
void s3_session_free(struct s3_session *session);

struct s3_transfer {
	struct blocking_task task;
	struct s3_settings *settings;
	struct objects_credentials temporary; /* its own copy of the keys, if the settings have a source */
	struct s3_session *session;	      /* made if NULL */
	enum objects_op op;
	char region[S3_REGION_SIZE];
	struct text path, query;
	char locked_until[32];	   /* of the object that it uploads; "": no lock */
	struct text lock_document; /* the body of a request that sets a lock */
	uint64_t connect_timeout_ns;
	const uint8_t *body; /* the caller's */
	uint8_t *buffer;     /* the caller's, for a ranged GET */
	uint64_t offset_bytes,
		len_bytes; /* len_bytes: of the body or range, or else the most that `reply` may take */

	/* Results. */
	int curl_code; /* a CURLcode */
	char curl_text[256];
	long status, proxy_status; /* 0: no reply */
	unsigned
		sends; /* how often the request may have left: libcurl repeats it if a kept connection was dead */
	bool is_too_big;
	char *reply; /* any body that did not go to `buffer`, with a NUL */
	size_t reply_capacity_bytes;
	uint64_t sent_bytes, received_bytes, filled_bytes;
	uint64_t range_first, range_last, object_bytes; /* from Content-Range */
	bool has_range;
	int64_t server_ahead_s; /* by its Date header, */
	bool has_date;
	uint64_t retry_after_s;
	char bucket_region[S3_REGION_SIZE];
};

/* Takes a reference to the settings. The caller fills in the request, and passes `task` to blocking_run(). */
struct s3_transfer *s3_transfer_new(struct s3_settings *settings);
void s3_transfer_free(struct s3_transfer *transfer);
const struct objects_credentials *s3_transfer_keys(const struct s3_transfer *transfer);

#define S3_FETCH_MAX_BYTES (64 * KiB)

/* A request for credentials: not signed, not redirected, and over within 10 s. */
struct s3_fetch {
	const char *url;
	const char *form, *authorization; /* either may be NULL. With a form it is a POST */
	const char *proxy, *no_proxy;	  /* NULL: as the process's variables say */
	bool is_direct;			  /* no proxy */

	/* Results. */
	const char *failure; /* a constant text; NULL if there was a reply */
	long status;
	struct text reply;
};

void s3_http_fetch(struct s3_fetch *fetch); /* Blocks. */

#endif
