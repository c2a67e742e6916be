/*
 * attach_paths.c: the ways to one volume: the kernel's connections to every node that answers for it, of which it uses the one that leads to
 * the data. Which nodes there are changes; so they are looked at again whenever the volume is attached once more, or reaped.
 *
 *     the record's `at`        HOST:PORT of each node, with a blank between them, the nearest first
 *     listed, not connected    is connected; one that cannot be is told of, and the others do
 *     connected, not listed    stays while it is live, or its node may come back; else it is taken away
 *     connected, and spare     is taken away, once a listed one is live
 */
#include "host/attach/attach_impl.h"

#include <errno.h>
#include <netdb.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

#define HEARD_TIMEOUT_MS 2000 /* nodes hear of a new volume one after the other */

bool paths_next(const char **list, char out[ATTACH_NAME_SIZE])
{
	const char *begin = *list + strspn(*list, " ");
	size_t len = strcspn(begin, " ");
	*list = begin + len;
	if (len == 0 || len >= ATTACH_NAME_SIZE)
		return false;
	memcpy(out, begin, len);
	out[len] = '\0';
	return true;
}

void attach_path_add(char list[ATTACH_PATHS_SIZE], const char *at)
{
	size_t used = strlen(list);
	if (!paths_has(list, at) && used + strlen(at) + 2 <= ATTACH_PATHS_SIZE)
		snprintf(list + used, ATTACH_PATHS_SIZE - used, "%s%s", used ? " " : "", at);
}

bool paths_has(const char *list, const char *at)
{
	char one[ATTACH_NAME_SIZE];
	while (paths_next(&list, one)) {
		if (strcmp(one, at) == 0)
			return true;
	}
	return false;
}

bool attach_paths_overlap(const char *list, const char *other)
{
	char one[ATTACH_NAME_SIZE];
	while (paths_next(&list, one)) {
		if (paths_has(other, one))
			return true;
	}
	return false;
}

static void address_format(const char *host, size_t host_bytes, const char *port, size_t port_bytes,
			   char *out, size_t out_bytes)
{
	bool is_v6 = memchr(host, ':', host_bytes);
	snprintf(out, out_bytes, "%s%.*s%s:%.*s", is_v6 ? "[" : "", (int)host_bytes, host, is_v6 ? "]" : "",
		 (int)port_bytes, port);
}

/* "traddr=HOST,trsvcid=PORT,..." */
void path_of_kernel(const char *text, char out[ATTACH_NAME_SIZE])
{
	static const char host_word[] = "traddr=", port_word[] = "trsvcid=";
	const char *host = strstr(text, host_word), *port = strstr(text, port_word);
	out[0] = '\0';
	if (!host || !port)
		return;
	host += strlen(host_word);
	port += strlen(port_word);
	address_format(host, strcspn(host, ","), port, strcspn(port, ","), out, ATTACH_NAME_SIZE);
}

/* ---- connecting ------------------------------------------------------------------------------------------------------ */

static bool is_connected(const struct nvme_found *f, const char *host, const char *port)
{
	char at[ATTACH_NAME_SIZE + 12];
	address_format(host, strlen(host), port, strlen(port), at, sizeof(at));
	for (unsigned i = 0; i < f->controller_count; i++) {
		if (strcmp(f->addresses[i], at) == 0)
			return true;
	}
	return false;
}

bool path_is_connected(struct attach *a, const struct nvme_found *f, const char *at)
{
	char host[ATTACH_NAME_SIZE], port[8];
	return f->controller_count && nvme_address_split(at, host, port) == 0 &&
	       nvme_host_resolve(a, host) == 0 && is_connected(f, host, port);
}

int path_ensure(struct attach *a, const struct attach_record *r, const struct nvme_found *f, const char *at)
{
	char host[ATTACH_NAME_SIZE], port[8];
	if (nvme_address_split(at, host, port))
		return attach_why(a, OXE_INVAL, "use HOST:PORT or [HOST]:PORT",
				  "\"%s\" is not a valid address", at);
	int err = nvme_host_resolve(a, host);
	if (err || is_connected(f, host, port))
		return err;
	char in_numbers[ATTACH_NAME_SIZE + 12];
	address_format(host, strlen(host), port, strlen(port), in_numbers, sizeof(in_numbers));
	return route_connect(a, r, in_numbers);
}

/* One that answers, and does not know the volume yet, will in a moment. */
static int path_ensure_soon(struct attach *a, const struct attach_record *r, const struct nvme_found *f,
			    const char *at)
{
	struct deadline end = deadline_in(HEARD_TIMEOUT_MS);
	int err;
	do
		err = path_ensure(a, r, f, at);
	while (err && err != OXE_CLOSED && err != OXE_TIMEOUT && err != OXE_PERM && deadline_wait(&end));
	return err;
}

int paths_connect(struct attach *a, const struct attach_record *r, const struct nvme_found *f)
{
	char at[ATTACH_NAME_SIZE], why[sizeof(a->why)] = "", hint[sizeof(a->hint)] = "";
	unsigned count = f->controller_count;
	int first_err = 0, unlisted_err = 0;
	bool lacks_path = false;
	for (const char *list = r->at; paths_next(&list, at);) {
		unsigned i = 0;
		while (i < f->controller_count && strcmp(f->addresses[i], at) != 0)
			i++;
		lacks_path |= i == f->controller_count;
	}
	if (a->listing && (unlisted_err = a->listing->ensure(a, r, lacks_path, !count)) != 0) {
		memcpy(why, a->why, sizeof(why));
		memcpy(hint, a->hint, sizeof(hint));
	}

	for (const char *list = r->at; paths_next(&list, at);) {
		int err = count ? path_ensure_soon(a, r, f, at) : path_ensure(a, r, f, at);
		count += !err;
		if (!err || first_err)
			continue;
		const bool is_refusal = err == err_from_errno(EIO);
		first_err = unlisted_err && is_refusal ? unlisted_err : err;
		if (unlisted_err && is_refusal)
			continue;
		memcpy(why, a->why, sizeof(why));
		memcpy(hint, a->hint, sizeof(hint));
	}
	if (count && first_err)
		attach_note(a,
			    "%s; other paths are connected, and 'oxbow attachment reap' retries this one%s%s",
			    why, first_err == unlisted_err && *hint ? "; " : "",
			    first_err == unlisted_err ? hint : "");
	if (count)
		return 0;
	memcpy(a->why, why, sizeof(why));
	memcpy(a->hint, hint, sizeof(hint));
	return first_err;
}

/* ---- those that are left over ---------------------------------------------------------------------------------------- */

/* Is that an address of this host? Then somebody can listen there. */
static bool is_near(const char *at)
{
	char host[ATTACH_NAME_SIZE], port[8];
	struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICHOST}, *found;
	if (nvme_address_split(at, host, port) || getaddrinfo(host, NULL, &hints, &found))
		return false;
	int fd = socket(found->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
	bool is = fd >= 0 && bind(fd, found->ai_addr, found->ai_addrlen) == 0;
	if (fd >= 0)
		close(fd);
	freeaddrinfo(found);
	return is;
}

/* The near way first: Linux before 6.11 believes what the first one says of a write cache. */
static void near_first(char list[ATTACH_PATHS_SIZE])
{
	char sorted[ATTACH_PATHS_SIZE] = "", at[ATTACH_NAME_SIZE];
	for (int near = 1; near >= 0; near--) {
		for (const char *next = list; paths_next(&next, at);) {
			if (is_near(at) == near)
				attach_path_add(sorted, at);
		}
	}
	memcpy(list, sorted, sizeof(sorted));
}

void paths_refresh(struct attach *a, struct attach_record *r, struct attach_paths *out)
{
	memset(out, 0, sizeof(*out));
	if (!a->paths || !a->paths(a, r, out) || !*out->now) {
		out->now[0] = '\0';
		return;
	}
	near_first(out->now);
	memcpy(r->at, out->now, sizeof(r->at));
}

bool path_is_left_over(const struct attach_paths *paths, const char *at, bool is_live)
{
	return *paths->now && *at && !is_live && !paths_has(paths->now, at) && !paths_has(paths->known, at);
}

bool path_is_spare(const struct attach_paths *paths, const struct nvme_found *f, unsigned index)
{
	if (!paths_has(paths->spare, f->addresses[index]) || paths_has(paths->now, f->addresses[index]))
		return false;
	/* The device would go with its last controller. */
	for (unsigned i = 0; i < f->controller_count; i++)
		if (f->is_live[i] && paths_has(paths->now, f->addresses[i]))
			return true;
	return false;
}
