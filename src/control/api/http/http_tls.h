/*
 * http_tls.h: certificates: ours, and those of who asks. Only http_tls.c knows GnuTLS here, which is what libmicrohttpd has inside.
 *
 * A client's certificate counts if the CA given for clients signed it for them, and its subject says a role: OU=oxbow-read, OU=oxbow-operate or
 * OU=oxbow-admin. So a CA that also signs for others lets nobody in by accident.
 */
#ifndef OXBOW_CONTROL_API_HTTP_TLS_H
#define OXBOW_CONTROL_API_HTTP_TLS_H

#include "control/api/api.h"

struct http_tls_files {
	const char *certificate, *key; /* PEM; NULL: no TLS */
	const char *client_ca;	       /* PEM; NULL: no client shows a certificate */
};

/* What is in them. */
struct http_tls_texts {
	char *certificate, *key, *client_ca;
};

/* OXE_INVAL and others: *file names what cannot be used. Blocks for a moment. */
OX_CHECKED int http_tls_load(const struct http_tls_files *files, struct http_tls_texts *out,
			     const char **file);

/* The same, ready for handshakes. Counted by reference; the caller serialises the calls that count. */
struct http_tls_credentials;
/* As http_tls_load, with one reference. */
OX_CHECKED int http_tls_credentials_load(const struct http_tls_files *files,
					 struct http_tls_credentials **out, const char **file);
/* Before the session's handshake. Returns `credentials`, with a reference that the session needs until it ends. */
struct http_tls_credentials *http_tls_credentials_use(struct http_tls_credentials *credentials,
						      void *session);
void http_tls_credentials_put(struct http_tls_credentials *credentials); /* NULL is harmless */

/* `session` is a gnutls_session_t. API_NOBODY: there is no certificate, or not one that counts. */
void http_tls_caller(void *session, struct api_caller *out);

/* The time that it takes tells only whether their lengths differ. */
bool http_secrets_equal(const char *a, const char *b);

#endif
