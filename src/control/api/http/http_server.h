/*
 * http_server.h: HTTP/1.1 in threads of its own, for the functions of api.h: on a unix socket, and over TCP where that is asked for.
 *
 *     accept threads    one an address. That of the unix socket takes it over from a dead process, makes it anew within a second if
 *                       somebody removes it, and ends connections that take too long
 *     server threads    libmicrohttpd, one for the unix socket and one for TCP: read requests, find out who asks, suspend each, post it to the reactor, send
 *                       the reply when resumed
 *     reactor           a fiber a request runs api_handle; of a reply that goes on, a fiber gets the next piece when the client has
 *                       taken the last
 *
 *   who asks          on the unix socket whoever may open it, as an administrator. Over TCP who shows a token (tokens.h) or a certificate (http_tls.h);
 *                     all others are refused by the server thread, whatever they ask for, and the reactor never hears of them
 *   the console       its files are served over TCP alone, to anybody. On the unix socket a browser would be an administrator without a login
 *   limits            256 connections a server thread (one that keeps us waiting gives way, or else the next is closed), 64 of one address; 30 s of silence on one; 20 s for a whole
 *                     request; bodies as in api.h, and 64 MiB of them at once
 *   who yields        these threads run with a lower priority than the reactor
 *   errors            OXE_BUSY: another process listens there
 */
#ifndef OXBOW_CONTROL_API_HTTP_SERVER_H
#define OXBOW_CONTROL_API_HTTP_SERVER_H

#include "control/api/http/http_tls.h"
#include "control/api/tokens.h"

struct http_server;

/* Answers on the unix socket as soon as it returns (once the reactor runs). Blocks for a moment; called before the reactor runs. */
OX_CHECKED int http_server_start(struct rt *rt, struct api *api, const char *path, struct http_server **out);

/* Each has addresses, TLS files and a server thread of its own. */
enum http_service {
	HTTP_CONFIGURED, /* by the daemon's options */
	HTTP_CLUSTER,	 /* with the certificate from a managed cluster's CA */
	HTTP_SERVICES
};

/* Before the first http_server_listen. OXE_INVAL and others: *file names what cannot be used; NULL: the server thread does not start. Blocks for a moment. */
OX_CHECKED int http_server_remote(struct http_server *s, enum http_service service,
				  const struct http_tls_files *tls, const char **file);
/* New connections use what the files hold now; after an error nothing has changed. Blocks for a moment: for a worker thread. */
OX_CHECKED int http_server_tls_reload(struct http_server *s, enum http_service service,
				      const struct http_tls_files *tls, const char **file);
/* On HTTP_CLUSTER, these two tokens are those of the cluster's nodes, and have the role admin. "": none. */
void http_server_nodes_admit(struct http_server *s, const char *token, const char *next_token);
/* "HOST:PORT", also one more. *bound is where, as "tcp:...", and stays. Blocks for a moment: for a worker thread. */
OX_CHECKED int http_server_listen(struct http_server *s, enum http_service service, const char *address,
				  const char **bound);
/* Who may come in by a token from now on. From any thread. */
void http_server_tokens(struct http_server *s, const struct tokens *tokens);

#endif
