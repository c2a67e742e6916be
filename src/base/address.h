/*
 * address.h: the one parser for network addresses as people type them.
 *
 *     tcp:HOST:PORT   tcp://HOST:PORT/   HOST:PORT   [::1]:4420   HOST   PORT   :PORT   https://HOST:PORT/
 *     unix:/PATH      unix:///PATH       /PATH
 *
 * A bare port means 127.0.0.1. For a listener, ":PORT" and "*:PORT" mean every interface. The layers below take only
 * what address_format makes of these.
 */
#ifndef OXBOW_BASE_ADDRESS_H
#define OXBOW_BASE_ADDRESS_H

#include "base/text.h"

#define ADDRESS_HOST_SIZE 256
#define ADDRESS_TEXT_SIZE 320

struct address_form {
	const char
		*schemes; /* those allowed besides tcp, with spaces between: "unix http https"; NULL: none */
	uint16_t default_port; /* 0: a port is required */
	bool is_listener;      /* port 0 and a missing host are allowed */
};

struct net_address {
	char scheme[16];	      /* lower case; "tcp" if none was given */
	char host[ADDRESS_HOST_SIZE]; /* without brackets; the path if the scheme is "unix" */
	uint16_t port;
	char message
		[ADDRESS_TEXT_SIZE]; /* after an error: the text, what is wrong with it, and an accepted form */
};

OX_CHECKED int address_read(const char *text, struct address_form form, struct net_address *out);
bool address_is_unix(const struct net_address *a);
/* For a host without brackets, which need not end after `len_bytes`. A name such as 127.example.com is not. */
bool address_host_is_loopback(const char *host, size_t len_bytes);
bool address_is_loopback(const struct net_address *a);
/* The same for HOST:PORT, which a path or a list may follow. An IPv4 address needs no port. */
bool address_text_is_loopback(const char *text);
/* `prefix` and "HOST:PORT", or "unix:PATH". Returns `text`. */
char *address_format(const struct net_address *a, const char *prefix, char text[ADDRESS_TEXT_SIZE]);
/* The URL of an HTTP server without trailing slashes. An address without http:// or https:// gets https://, unless
 * it is on this host and `has_tls` is false. After an error `out` has the message. */
OX_CHECKED int address_url(const char *text, uint16_t default_port, bool has_tls, struct text *out);
/* The same for etcd's members, separated by commas or white space. The URLs are joined by commas. */
OX_CHECKED int address_etcd_urls(const char *text, bool has_tls, struct text *out);

#endif
