/*
 * kube_client.h: requests to the Kubernetes API server, with JSON in and out.
 *
 *     struct kube_client *client = kube_client_new(&config);
 *     struct kube_reply reply;
 *     err = kube_call(client, &(struct kube_request){.method = "GET", .path = "/api/v1/nodes/a"}, &reply);
 *     js_free(reply.body);
 *
 *   threading   a client belongs to the reactor that made it. Any number of fibers may call at once
 *   tokens      the token file is read again every minute, and at once when the server answers 401
 *   retries     a request that was throttled (429) is sent again, with its whole time limit, until that limit has passed.
 *               A GET whose connection broke is sent again too
 *   errors      OXE_NOENT (404), OXE_EXISTS (409 AlreadyExists), OXE_DIFFERS (409 Conflict), OXE_COMPACTED (410), OXE_PERM (401, 403),
 *               OXE_INVAL (other 4xx), OXE_NOTREADY (not done, and it never will be), OXE_INDOUBT (a change that may have been
 *               applied, or may still be), OXE_PROTO (the reply to a GET is not JSON)
 */
#ifndef OXBOW_CONTROL_META_KUBE_CLIENT_H
#define OXBOW_CONTROL_META_KUBE_CLIENT_H

#include "control/js.h"

#define KUBE_MESSAGE_SIZE    320
#define KUBE_SERVICE_ACCOUNT "/var/run/secrets/kubernetes.io/serviceaccount"

#define KUBE_MERGE_PATCH "application/merge-patch+json"

struct kube_client;
struct kube_watch;

struct kube_config {
	const char *server;  /* "https://HOST:PORT"; NULL: Kubernetes is not used */
	const char *ca_file; /* NULL: the system's CAs */
	const char *token_file;
	const char *namespace;
};

/* Copies the configuration. Does not contact the server. */
struct kube_client *kube_client_new(const struct kube_config *config);
/* No call is under way, and its watches are closed. Suspends. */
void kube_client_free(struct kube_client *client);
/* The calls under way end soon, as if they had timed out, and later ones fail. Does not suspend. */
void kube_client_abandon(struct kube_client *client);
/* Suspends for this time, or until the client is abandoned. */
void kube_client_pause(struct kube_client *client, uint64_t for_ns);
const struct kube_config *kube_client_config(const struct kube_client *client);

struct kube_request {
	const char *method;
	const char *path;	  /* with its query, already escaped */
	const struct js *body;	  /* NULL: none */
	const char *content_type; /* NULL: application/json */
	bool metadata_only;	  /* objects come without spec, status and data */
	uint32_t limit_ms;	  /* 0: 5 s. Of a list: for each page */
};

struct kube_reply {
	long status;		 /* HTTP; 0: there was no reply */
	struct js *body;	 /* the caller frees it; NULL after an error */
	uint64_t retry_after_ns; /* after 429 */
	bool is_tls_failure, is_too_large;
	char message
		[KUBE_MESSAGE_SIZE]; /* after an error: the server's own words, or why there was no reply */
};

/* Suspends. */
OX_CHECKED int kube_call(struct kube_client *client, const struct kube_request *request,
			 struct kube_reply *reply);

/* GETs all pages of a collection, as of one moment. reply->body is {"items": [...], "metadata": {"resourceVersion": ...}}.
 * A page that is too large is asked for again with fewer items. OXE_COMPACTED: that moment expired between two pages; list again. Suspends. */
OX_CHECKED int kube_list(struct kube_client *client, const struct kube_request *request,
			 struct kube_reply *reply);

/*
 * Starts one watch request; the path has "watch=true". `event` gets each {"type": ..., "object": ...}, which is freed when it returns.
 * Its last call has NULL: the stream has ended (expired, cut, refused or timed out), so close the watch, read again and open another.
 * `event` runs in a fiber of the client's reactor, and must not suspend. Suspends.
 */
struct kube_watch *kube_watch_open(struct kube_client *client, const struct kube_request *request,
				   void (*event)(void *ctx, const struct js *event), void *ctx);
/* `event` is not called any more. Suspends. */
void kube_watch_close(struct kube_watch *watch);

/* object.metadata.FIELD, or "" if that is no string. */
const char *kube_metadata(const struct js *object, const char *field);

/* The error for an HTTP status other than 2xx, with the words of its body, which may be a Status object or plain text. Pure. */
int kube_refusal_read(long status, const char *text, size_t len_bytes, char message[KUBE_MESSAGE_SIZE]);

#endif
