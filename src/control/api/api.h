/*
 * api.h: the HTTP API as functions: a request in, a reply out. No sockets here: http_server.h has those, the tests and the
 * fuzzer have none.
 *
 *   which reactor     the node's; api_handle is called from a fiber of it and Suspends
 *   who owns memory   the reply's body is the caller's: api_reply_free
 *   limits            a body of 1 MiB, a target of 4 KiB, JSON 16 deep (js.h); beyond them the call is refused
 *   errors            {"error": "NOSPC", "message": "...", "hint": "..."}, the name from base/err.h, with a status:
 *                     400 malformed, 403 not this caller's to do, 404 unknown, 405 wrong method, 409 in the way of something,
 *                     413 too large, 500 ours or the disk's fault, 503 not now, 507 full
 *   who may           each route needs a role, and each caller has one. What is not a GET is logged: who asked for what, and what came
 *                     of it (api_audit.c)
 *
 * docs/openapi.json describes every route; tests/api/api_test.py holds it against api_routes_print().
 */
#ifndef OXBOW_CONTROL_API_API_H
#define OXBOW_CONTROL_API_API_H

#include "base/text.h"
#include "control/manager/manager.h"
#include "control/events/events.h"
#include "control/node/node.h"

#define API_BODY_MAX_BYTES   (1 * MiB)
#define API_TARGET_MAX_BYTES ((size_t)4096)
#define API_BYTES_TYPE	     "application/octet-stream"
#define API_WAIT_MAX_S	     300

struct api;

struct api *api_new(struct node *node, struct manager *manager, struct events *events);
void api_free(struct api *api);
/* Starts removing, in the background, what failed group snapshots leave. Does not suspend. */
void api_cleanup_start(struct api *api);
struct objects_factory;
/* Starts running durable jobs, with this way to reach backup targets. Does not suspend. */
void api_backups_start(struct api *api, struct objects_factory *factory);
/* From now on it notices targets and schedules that are lost with the metastore. Both calls are for a file in the data directory. */
void api_backup_roster_start(struct api *api, int (*load)(const char *name, char **text),
			     int (*save)(const char *name, const char *text));
/* Bounds how many of them work at once by the memory that the process may use. Does not suspend. */
void api_jobs_fit(struct api *api, uint64_t memory_bytes);
/* Starts running schedules, after api_backups_start. `zone_read` is as in control/schedule/schedule.h, or NULL. Does not suspend. */
void api_schedules_start(struct api *api, int (*zone_read)(char *name, void **data, size_t *len_bytes));
/* From now on scrubs start by themselves. Does not suspend. */
void api_scrubs_start(struct api *api);
/* From now on this node's primaries follow their clients, and are spread (control/primaries). Does not suspend. */
void api_primaries_start(struct api *api);
/* Before the daemon stops: as manager_hand_over, and counted refusals go to the audit trail. */
void api_hand_over(struct api *api);

/* Starts sampling I/O and pool usage for GET /v1/history, until the process ends. Does not suspend. */
void api_history_start(struct api *api);
/* Starts storing past problems, messages and capacity (console/past.h), until the node stops. Does not suspend. */
void api_past_start(struct api *api);
/* Small files in the data directory, as state_load and state_save of struct node_platform. Both suspend. */
struct api_files {
	int (*load)(const char *name, char **text);
	int (*save)(const char *name, const char *text);
};
/* Starts looking for the conditions that only this node can see (health/watch.h), until it stops. Does not suspend. */
void api_watch_start(struct api *api, const struct api_files *files);
/* The daemon is stopping on request, so its next start follows no crash. Suspends. */
void api_watch_note_stop(struct api *api);
/* The API and the console are served at this URL too. For login links. */
void api_url_add(struct api *api, const char *url);

struct tokens;

/* Where tokens are kept (tokens.h), and who has to know them. `load` and `save` may suspend. */
struct api_token_store {
	void *ctx;
	int (*load)(void *ctx, char **text); /* to be free()d. OXE_NOENT: there never were any */
	int (*save)(void *ctx, const char *text);
	void (*changed)(void *ctx, const struct tokens *tokens);
};
/* Until then, and if it fails, no token can be made. Suspends. */
int api_tokens_open(struct api *api, const struct api_token_store *store);
/* After that: from now on the tokens are those of the cluster. Does not suspend. */
void api_tokens_share_start(struct api *api);

/* From API_READ on, each may do what those before it may. Only a token that lists volumes has API_ATTACH (api_attach_role.c). */
enum api_role { API_NOBODY, API_ATTACH, API_READ, API_OPERATE, API_ADMIN };
const char *api_role_name(enum api_role role);			     /* "read" ... */
OX_CHECKED int api_role_parse(const char *name, enum api_role *out); /* from "read" on */

#define API_USER_SIZE 80 /* with the NUL */

struct api_caller {
	enum api_role role;
	char name
		[160]; /* "user root, uid 0, process 4711", "token ci", "certificate CN=ops,OU=oxbow-admin" */
	char token[POOL_NAME_MAX + 1]; /* the name of the token that it showed, or "" */
	uint64_t token_id; /* tells that token from a later one of its name (tokens.h); 0: it showed none */
	char user[API_USER_SIZE]; /* as single sign-on names the caller; else "" */
	uint64_t expires_wall_ns; /* of the provider's token that it showed; 0: it showed none */
	uint32_t
		origin_at; /* where `name` goes on from who it is to its address or process; 0: it does not */
	bool is_local;	   /* on this node's unix socket */
};

/* The length of its name without the address or process, which change from call to call. */
static inline size_t api_caller_who_bytes(const struct api_caller *caller)
{
	return caller->origin_at ? caller->origin_at : strlen(caller->name);
}

struct api_request {
	const struct api_caller *caller; /* NULL: nobody */
	const char *method;
	const char *target; /* path and query as they stand in the request line, percent-encoded */
	const char *body;   /* need not be terminated */
	size_t body_len_bytes;
	const char *request_id;	   /* the header Idempotency-Key; NULL: none */
	const char *last_event_id; /* the header, of who follows events and was cut off; NULL: none */
	const uint8_t *
		first_digest; /* of the request as the node that passed it on got it (api_repeat.h); or NULL */
	bool is_passed_on;    /* by another node: what cannot be done here either is refused */
	bool has_bytes;	      /* and the piece of an image, in the body or the reply, is not in base64 */
};

struct api_stream;

struct api_reply {
	int status;
	const char *content_type; /* static */
	char allow[40];		  /* with 405: the methods there are */
	char *body;
	size_t body_len_bytes;
	bool is_secret;		   /* not to be kept */
	struct api_stream *stream; /* unless NULL the body is only the beginning: see below */
};

void api_handle(struct api *api, const struct api_request *request, struct api_reply *reply);
/* What follows in a reply that goes on, appended to `out`: at least a line, after some seconds of silence an empty one. False: the caller's token has ended, and so has the reply. Suspends.
 * The stream is the caller's: taken out of the reply, it is freed with this, else with the reply; on the reactor, with a big stack. */
bool api_stream_next(struct api_stream *stream, struct text *out);
void api_stream_free(struct api_stream *stream);
void api_reply_free(struct api_reply *reply);
/* What another node asks (peer.h): the answer is appended (api_elsewhere.c), and its status returned. `ctx` is the api. Suspends; on a big stack. */
uint32_t api_answer(void *ctx, const char *question, size_t len_bytes, struct text *answer);
/* The same, but nobody is more than an operator. For peer_server.answer_unproven. */
uint32_t api_answer_unproven(void *ctx, const char *text, size_t len_bytes, struct text *answer);
/* The other half of struct peer_server. */
bool api_is_node(void *ctx, const struct uuid *id);
/* A reply made without a route, for the server's own refusals. */
void api_reply_error(struct api_reply *reply, int status, int err, const char *message, const char *hint);

/* The server has refused a user of single sign-on who has no role. Suspends briefly. */
void api_refusal_audit(struct api *api, const struct api_request *request);

/* May anybody call this, without credentials? From any thread. */
bool api_is_public(const char *method, const char *target);

/* A request to the identity provider. */
struct api_fetch {
	const char *url, *ca;	   /* PEM; "": those that the host trusts */
	const char *form;	   /* to be posted; NULL: it is a GET */
	const char *authorization; /* the header; NULL: none */
	int status;		   /* 0: there was no answer, and `why` says why */
	struct text body;	   /* the caller's */
	char why[160];
	bool is_unverified; /* the provider's certificate */
};
/* Both suspend, for a few seconds at most. */
struct api_sso_platform {
	void (*fetch)(struct api_fetch *request);
	bool (*verify)(const char *jws, const char *jwk); /* is it signed by this key? */
};
/* From now on single sign-on works, once it is set up. Does not suspend. */
void api_sso_start(struct api *api, const struct api_sso_platform *platform);
/* Who shows this token of the identity provider? After an error, `refusal` is the reply; OXE_CORRUPT: the provider has not made it. Suspends. */
OX_CHECKED int api_jwt_prove(struct api *api, const char *text, struct api_caller *out,
			     struct api_reply *refusal);

/* Every route as a JSON array: method, path, query and body fields, statuses. */
void api_routes_print(struct text *out);

#endif
