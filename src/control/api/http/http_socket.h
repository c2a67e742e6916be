/*
 * http_socket.h: the sockets that http_server.c accepts on. Everything here may block for a moment, and is called from its threads.
 *
 *   errors            OXE_BUSY: another process listens there
 */
#ifndef OXBOW_CONTROL_API_HTTP_SOCKET_H
#define OXBOW_CONTROL_API_HTTP_SOCKET_H

#include "base/base.h"
#include "base/err.h"

/* The unix socket. Its file may be removed by somebody, and is then made anew. */
struct http_unix {
	char path[108];
	int fd;			/* -1: it never stood */
	uint64_t device, inode; /* of the file */
};

/* Takes the path over from a dead process. */
OX_CHECKED int http_unix_open(struct http_unix *u, const char *path);
/* Is the file there? If not, makes it anew and returns true. Connections under way are not touched. */
bool http_unix_renew(struct http_unix *u);

/* "HOST:PORT", "[V6]:PORT". `bound` says where it is in the end, as "tcp:...". */
OX_CHECKED int http_tcp_open(const char *address, int *fd, char *bound, size_t bound_bytes);

struct sockaddr;
/* Who is on the other side of a connection: a number that stands for the address (guard.h), and its text. */
uint64_t http_peer_number(const struct sockaddr *address);
void http_peer_text(const struct sockaddr *address, char *text, size_t size_bytes);
/* Who is at the other end of a unix socket: "user root (alice), uid 0, process 4711", with the user who logged in if that is another.
 * Returns the length of the part before the uid. */
uint32_t http_unix_peer_text(int fd, char *out, size_t size_bytes);

#endif
