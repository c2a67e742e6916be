/*
 * attach_route.c: how one NVMe path gets to its node without showing the volume's data on the network.
 *
 *     to this machine             directly
 *     with the user's TLS key     through the kernel's TLS
 *     from a node to another      through the kernel's TLS with the attachment's own key, if that works; else through this node's daemon
 *     any other                   only with --plaintext, or between nodes that do not encrypt
 *
 * The file route-ID beside the record begins with that own key, or with "plaintext". An attachment
 * that 0.5.0 made has neither, and keeps its paths. Each further line is "RELAY NODE", so everything else knows a path by its node's address.
 */
#include "host/attach/attach_impl.h"

#include "base/address.h"
#include "data/nvme/nvme_secret.h"

#include <errno.h>
#include <ifaddrs.h>
#include <netdb.h>
#include <stdio.h>
#include <sys/random.h>

#define PLAINTEXT      "plaintext"
#define FILE_SIZE      ((size_t)NVME_PATHS_MAX * 80)
#define FILE_NAME_SIZE (sizeof(ROUTE_PREFIX) + UUID_TEXT_LEN)
#define RELAY_UP_MS    2000 /* the daemon listens a moment after it has heard of a node */

static const char *file_name(const struct uuid *id, char name[FILE_NAME_SIZE])
{
	snprintf(name, FILE_NAME_SIZE, ROUTE_PREFIX "%s", uuid_format(id, (char[UUID_TEXT_LEN + 1]){0}));
	return name;
}

/* "" if there is none. */
static int file_read(const struct attach *a, const struct uuid *id, char text[FILE_SIZE])
{
	char path[ATTACH_PATH_SIZE];
	path_format(path, "%s/%s", a->state_dir, file_name(id, (char[FILE_NAME_SIZE]){0}));
	const int err = text_read(path, text, FILE_SIZE);
	return err == OXE_NOENT ? 0 : err;
}

int route_begin(struct attach *a, const struct attach_record *r)
{
	struct nvme_secret key = {.hash = 1, .len_bytes = 32};
	char text[NVME_SECRET_TEXT_SIZE];
	if (getrandom(key.key, key.len_bytes, 0) != key.len_bytes)
		return attach_why(a, OXE_SYS, "", "cannot get random numbers from the kernel");
	return state_text_save(a, file_name(&r->id, (char[FILE_NAME_SIZE]){0}),
			       a->is_plaintext ? PLAINTEXT : nvme_tls_key_format(&key, text));
}

bool attach_own_key(const struct attach *a, const struct attach_record *r, struct nvme_secret *out)
{
	char text[FILE_SIZE];
	if (file_read(a, &r->id, text) != 0)
		return false;
	text[strcspn(text, "\n")] = '\0';
	return nvme_tls_key_parse(text, out) == 0;
}

void route_nodes_find(const struct attach *a, const struct uuid *id, struct nvme_found *f)
{
	char text[FILE_SIZE], line[ATTACH_NAME_SIZE + 2];
	if (!f->controller_count || file_read(a, id, text) != 0)
		return;
	for (unsigned i = 0; i < f->controller_count; i++) {
		snprintf(line, sizeof(line), "\n%s ", f->addresses[i]);
		const char *node = strstr(text, line);
		if (!node)
			continue;
		node += strlen(line);
		snprintf(f->addresses[i], sizeof(f->addresses[i]), "%.*s", (int)strcspn(node, "\n"), node);
	}
}

/* Replaces what `text`, the file, says of that relay: a node keeps its relay when its address changes. */
static int relay_note(struct attach *a, const struct attach_record *r, char *text, const char *relay,
		      const char *at)
{
	struct text lines = {0};
	text_add(&lines, strsep(&text, "\n"));
	for (const char *line; (line = strsep(&text, "\n"));)
		if (*line && (strncmp(line, relay, strlen(relay)) != 0 || line[strlen(relay)] != ' '))
			text_printf(&lines, "\n%s", line);
	text_printf(&lines, "\n%s %s", relay, at);
	const int err = state_text_save(a, file_name(&r->id, (char[FILE_NAME_SIZE]){0}), text_get(&lines));
	text_free(&lines);
	return err;
}

/* Not by binding to it, which some hosts allow for any address. */
bool attach_is_own_address(const char *at)
{
	char host[ATTACH_NAME_SIZE], port[8], own[NI_MAXHOST];
	struct ifaddrs *all;
	if (address_text_is_loopback(at))
		return true;
	if (nvme_address_split(at, host, port) != 0 || getifaddrs(&all) != 0)
		return false;
	bool is_own = false;
	for (const struct ifaddrs *i = all; i && !is_own; i = i->ifa_next)
		is_own = i->ifa_addr &&
			 getnameinfo(i->ifa_addr, sizeof(struct sockaddr_in6), own, sizeof(own), NULL, 0,
				     NI_NUMERICHOST) == 0 &&
			 strcmp(own, host) == 0;
	freeifaddrs(all);
	return is_own;
}

int route_connect(struct attach *a, const struct attach_record *r, const char *at)
{
	char text[FILE_SIZE], relay[ATTACH_NAME_SIZE];
	if (*r->tls_key_file || attach_is_own_address(at))
		return nvme_connect(a, r, at, at, *r->tls_key_file);
	int err = file_read(a, &r->id, text);
	if (err)
		return attach_why(a, err, "", "cannot read the route of %s in %s: %s", r->volume,
				  a->state_dir, err_text(err));
	if (strcmp(text, PLAINTEXT) == 0)
		return nvme_connect(a, r, at, at, false);

	const enum attach_route route = a->listing ? a->listing->route(a, at, relay) : ATTACH_ROUTE_UNKNOWN;
	const bool is_of_0_5_0 = !*text || *text == '\n';
	if (route == ATTACH_ROUTE_PLAIN || (route == ATTACH_ROUTE_UNKNOWN && is_of_0_5_0))
		return nvme_connect(a, r, at, at, false);
	if (route == ATTACH_ROUTE_UNKNOWN) {
		attach_why(a, OXE_PERM,
			   "on a node, see 'oxbow ready'; on another host, attach with --tls-key-file and a "
			   "key from 'oxbow volume allow --generate-tls-key', or with --plaintext",
			   "the data of %s would cross the network to %s unencrypted: this host has no TLS "
			   "key, and no running daemon of that cluster",
			   r->volume, at);
		snprintf(a->reason, sizeof(a->reason), "Plaintext");
		return OXE_PERM;
	}

	/* Only trying tells whether the kernel, tlshd and the node all take TLS. */
	if (a->is_key_listed && nvme_connect(a, r, at, at, true) == 0)
		return 0;
	err = relay_note(a, r, text, relay, at);
	if (err)
		return err;
	const struct deadline end = deadline_in(RELAY_UP_MS);
	while ((err = nvme_connect(a, r, at, relay, false)) != 0 && a->connect_errno == ECONNREFUSED &&
	       deadline_wait(&end))
		;
	return err;
}
