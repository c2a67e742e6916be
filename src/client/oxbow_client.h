/*
 * oxbow_client.h: calls to the daemon's API, over its unix socket or, with a token or a certificate, from elsewhere.
 *
 * A call whose connection is lost half way is sent again, for up to RETRY_S seconds: the daemon may have been killed and be
 * back in a moment. That is safe because every change names its object by an id chosen here, before the first try.
 *
 *   who owns memory   the answer is the caller's: answer_free
 */
#ifndef OXBOW_CMD_OXBOW_CLIENT_H
#define OXBOW_CMD_OXBOW_CLIENT_H

#include "base/text.h"
#include "control/js.h"
#include "host/host_secret.h"

#include <time.h>

#define CLIENT_RETRY_S 15

struct client;

struct answer {
	int status;	 /* 0: the daemon was not reached; `why` says more */
	struct text raw; /* the body as it came */
	struct js *body; /* NULL if there is none, or it is not JSON */
	char why[256];
	bool is_unverified; /* it was not reached because of its certificate, or has another key than the pinned one */
	bool has_bad_ca; /* and that is because the CA file is unusable */
};

/* What a daemon elsewhere has to be shown, and is believed by. */
struct client_proof {
	const char *token_file;		    /* NULL: none */
	const char *ca_file;		    /* PEM; NULL: those this host trusts */
	const char *certificate, *key_file; /* PEM, our own; NULL: none */
};
/* For all clients made afterwards. False: the token file cannot be read, and `message` and errno say why (host_secret.h). */
bool client_prove_with(const struct client_proof *proof, char message[SECRET_MESSAGE_SIZE]);
/* `where` is the path of a socket or of its directory, or an address (base/address.h); http:// is for this host alone. */
struct client *client_new(const char *where);
/* For a server at `url` that is known by the SHA-256 of its public key, in base64, and is shown `token`. */
struct client *client_new_pinned(const char *url, const char *key_sha256, const char *token);
void client_free(struct client *client);
/* While a call waits for its answer `fn` is called now and then: several times a second at first, then about once. It may call
 * through another client. NULL: nothing is called. */
void client_on_wait(struct client *client, void (*fn)(void *ctx), void *ctx);
/* Calls that take longer than this fail as unreached. 0, the default: no limit. */
void client_time_limit_set(struct client *client, long limit_ms);
/* From now on its calls say that the ids which they give to new objects were never used (base/new_id_key.h). */
void client_ids_are_new(struct client *client);
const char *client_socket(const struct client *client);
enum client_patience {
	CLIENT_ONCE,	/* one try: the caller has a loop of its own */
	CLIENT_RESEND,	/* send again when the connection was lost half way */
	CLIENT_PATIENT, /* and also when nobody listens */
};
/* `body` may be NULL, and stays the caller's. `target` is encoded already. */
void client_call(struct client *client, const char *method, const char *target, const struct js *body,
		 enum client_patience patience, struct answer *out);
/* One try, with bytes for a body (`data` may be NULL). The answer is parsed only if it is an error. It must be safe to repeat. */
void client_call_bytes(struct client *client, const char *method, const char *target, const void *data,
		       size_t len_bytes, struct answer *out);
/* An answer that goes on: `fn` gets each line, without its end, until it returns false or the connection ends. `last_event_id` is sent along unless it is 0.
 * `out` is as above; with a status of 200 its body is empty. No second try. */
void client_lines(struct client *client, const char *target, uint64_t last_event_id,
		  bool (*fn)(void *ctx, const char *line), void *ctx, struct answer *out);
void answer_free(struct answer *answer);
/* Of an error. "": it has none. */
const char *answer_reason(const struct answer *answer);
bool answer_reason_is(const struct answer *answer, const char *reason);
/* Appends `text` percent-encoded, so that it may be one part of a path or a query's value. */
void target_add(struct text *target, const char *text);
/* Monotonic. */
time_t clock_s(void);

#endif
