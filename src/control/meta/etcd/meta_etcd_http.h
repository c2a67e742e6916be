/*
 * meta_etcd_http.h: HTTP requests for fibers: a thread of its own does the talking, and posts back.
 *
 *     struct etcd_http *http = etcd_http_new(&tls);
 *     struct etcd_call call = {.url = ..., .body = ..., .limit_ms = 2000, .read = take_answer, .ctx = &what};
 *     etcd_http_call(http, &call);            call.outcome says how it ended
 *
 * What matters to whoever changes something by a request is which of three endings it had. A request is never sent twice unless it
 * may be: after the first byte of it went out, a connection that breaks is ETCD_LOST.
 *
 * Time limits are the server's. While this process is stopped or starved they hardly run, so a call may last up to 10 s longer.
 *
 *   who owns memory   the call is the caller's, and what it points to; both stay until it is over. Texts given to `read` and `line` go when
 *                     they return
 *   which reactor     any; a call is answered on the one it was made on. `read` and `line` run on the thread, and touch nothing that a
 *                     reactor uses before the call is over
 *   errors            in the outcome, with words for people
 */
#ifndef OXBOW_CONTROL_META_META_ETCD_HTTP_H
#define OXBOW_CONTROL_META_META_ETCD_HTTP_H

#include "base/text.h"
#include "rt/rt.h"

#include <stdatomic.h>

struct etcd_http;

struct etcd_tls {				    /* PEM; NULL: the system's authorities, no certificate */
	const char *ca_file, *cert_file, *key_file; /* read whenever a connection is made */
	const char *ca, *cert, *key;		    /* the same as texts, in their place */
};

enum etcd_outcome {
	ETCD_UNSENT,   /* it never reached the server, and never will */
	ETCD_LOST,     /* it went out, and no whole answer came back */
	ETCD_ANSWERED, /* `read` has had it */
};

#define ETCD_HTTP_WORDS_SIZE 200

struct etcd_call {
	const char *url, *body;
	const char *method;   /* NULL: POST */
	char *const *headers; /* ends with NULL; NULL: those for etcd */
	uint32_t limit_ms;    /* of all of it; 0, for a stream: of connecting alone */
	/* Not 0: the server may take so long for the TLS handshake, instead of 1 s. TCP itself then finds a dead machine within 5 s. */
	uint32_t handshake_ms;
	uint32_t first_line_ms; /* of a stream, until it has brought anything; 0: no limit */
	bool may_be_resent;	/* asking twice is as good as once */
	void (*read)(void *ctx, long status, const char *text, size_t len_bytes);
	void (*line)(void *ctx, const char *text,
		     size_t len_bytes); /* of a stream: each line as it comes, in place of `read` */
	void (*over)(
		void *ctx); /* of a stream: in a fiber, after which the thread knows nothing of the call */
	void *ctx;

	enum etcd_outcome outcome;
	char words[ETCD_HTTP_WORDS_SIZE]; /* why it was not answered */
	char *server_certificate; /* PEM, to be free()d, if the call is no stream and made a new TLS connection; else NULL */
	bool is_tls_failure;	/* a certificate, ours or the server's, is the reason */
	bool is_unverified;	/* and it is the server's */
	bool is_too_large;	/* the answer was given up for its size */
	bool is_timed_out;	/* one of the limits has passed */
	bool is_local;		/* the server that answered is on this machine */
	uint32_t retry_after_s; /* the answer's Retry-After; 0: none */

	/* Private. */
	struct list link;
	struct rt *rt;
	struct fiber *fiber;
	void *easy, *addresses, *header_list;
	char *error;
	uint64_t resolve_until_ms, began_ms; /* on the thread's clock */
	bool is_heard;
	struct text answer;
	unsigned begun;
	atomic_bool is_stopped;
};

struct etcd_http *etcd_http_new(const struct etcd_tls *tls);
/* No call is under way. Suspends. */
void etcd_http_free(struct etcd_http *http);

/* Suspends until it is over, which is soon after its limit at the latest. */
void etcd_http_call(struct etcd_http *http, struct etcd_call *call);
/* A stream: goes on until the server ends it, or etcd_http_stop(); then `over` runs. */
void etcd_http_start(struct etcd_http *http, struct etcd_call *call);
/* Soon, and harmless if it has just ended, as long as `over` has not run. */
void etcd_http_stop(struct etcd_http *http, struct etcd_call *call);

#endif
