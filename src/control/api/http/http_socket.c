/* http_socket.c: see http_socket.h. */
#include "control/api/http/http_socket.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <pwd.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#define USER_NAME_SIZE 33

#define BACKLOG 128

/* ---- the unix socket ------------------------------------------------------------------------------------------------- */

static struct sockaddr_un address_of(const struct http_unix *u)
{
	struct sockaddr_un a = {.sun_family = AF_UNIX};
	static_assert(sizeof(u->path) == sizeof(a.sun_path), "a path that fits one fits the other");
	memcpy(a.sun_path, u->path, sizeof(a.sun_path));
	return a;
}

/* Does somebody answer there? A socket file without a listener is what a killed process leaves behind. */
static bool is_live(const struct sockaddr_un *address)
{
	int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	if (fd < 0)
		return false;
	bool live = connect(fd, (const struct sockaddr *)address, sizeof(*address)) == 0 || errno == EAGAIN;
	close(fd);
	return live;
}

static int unix_bind(int fd, const struct sockaddr_un *address)
{
	mode_t before = umask(0117);
	int rc = bind(fd, (const struct sockaddr *)address, sizeof(*address));
	int os_errno = rc ? errno : 0;
	umask(before);
	return err_from_errno(os_errno);
}

static int unix_listen(struct http_unix *u)
{
	struct stat st;
	struct sockaddr_un address = address_of(u);
	if (is_live(&address))
		return OXE_BUSY;
	if (lstat(u->path, &st) == 0 && S_ISSOCK(st.st_mode))
		unlink(u->path);
	int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	if (fd < 0)
		return err_from_errno(errno);
	int err = unix_bind(fd, &address);
	if (!err && (listen(fd, BACKLOG) != 0 || lstat(u->path, &st) != 0))
		err = err_from_errno(errno);
	if (err) {
		close(fd);
		return err;
	}
	u->fd = fd;
	u->device = st.st_dev;
	u->inode = st.st_ino;
	return 0;
}

int http_unix_open(struct http_unix *u, const char *path)
{
	*u = (struct http_unix){.fd = -1};
	if (strlen(path) >= sizeof(u->path))
		return OXE_TOOBIG;
	memcpy(u->path, path, strlen(path) + 1);
	return unix_listen(u);
}

/* The old listener stays until the new one stands. If its directory is gone, or another process sits there, the next look may find
 * it better. */
bool http_unix_renew(struct http_unix *u)
{
	struct stat st;
	int old_fd = u->fd;
	if (lstat(u->path, &st) == 0 && st.st_dev == u->device && st.st_ino == u->inode)
		return false;
	if (unix_listen(u) != 0)
		return false;
	close(old_fd);
	return true;
}

/* ---- TCP ------------------------------------------------------------------------------------------------------------- */

static int address_find(const char *address, struct addrinfo **out)
{
	char host[256];
	const struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_PASSIVE};
	const char *colon = strrchr(address, ':');
	size_t len_bytes = colon ? (size_t)(colon - address) : 0;
	bool is_v6 = len_bytes > 2 && address[0] == '[' && colon[-1] == ']';
	if (!len_bytes || len_bytes >= sizeof(host))
		return OXE_INVAL;
	snprintf(host, sizeof(host), "%.*s", (int)len_bytes - (is_v6 ? 2 : 0), address + is_v6);
	return getaddrinfo(host, colon + 1, &hints, out) == 0 ? 0 : OXE_NOENT;
}

static int tcp_listen(const struct addrinfo *a, int *out)
{
	int on = 1, fd = socket(a->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
	if (fd < 0)
		return err_from_errno(errno);
	setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on));
	if (a->ai_family == AF_INET6)
		setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &on, sizeof(on));
	if (bind(fd, a->ai_addr, a->ai_addrlen) != 0 || listen(fd, BACKLOG) != 0) {
		int err = err_from_errno(errno);
		close(fd);
		return err;
	}
	*out = fd;
	return 0;
}

int http_tcp_open(const char *address, int *fd, char *bound, size_t bound_bytes)
{
	struct sockaddr_storage at;
	socklen_t len_bytes = sizeof(at);
	struct addrinfo *found;
	char text[INET6_ADDRSTRLEN];
	int err = address_find(address, &found);
	if (err)
		return err;
	err = tcp_listen(found, fd);
	freeaddrinfo(found);
	if (err || getsockname(*fd, (struct sockaddr *)&at, &len_bytes) != 0)
		return err;
	http_peer_text((struct sockaddr *)&at, text, sizeof(text));
	bool is_v6 = at.ss_family == AF_INET6;
	in_port_t port =
		is_v6 ? ((struct sockaddr_in6 *)&at)->sin6_port : ((struct sockaddr_in *)&at)->sin_port;
	snprintf(bound, bound_bytes, is_v6 ? "tcp:[%s]:%u" : "tcp:%s:%u", text, ntohs(port));
	return 0;
}

/* ---- peers ----------------------------------------------------------------------------------------------------------- */

uint64_t http_peer_number(const struct sockaddr *address)
{
	uint64_t number = 0;
	if (address->sa_family == AF_INET6)
		memcpy(&number, &((const struct sockaddr_in6 *)address)->sin6_addr, sizeof(number));
	else if (address->sa_family == AF_INET)
		memcpy(&number, &((const struct sockaddr_in *)address)->sin_addr, sizeof(struct in_addr));
	return number;
}

void http_peer_text(const struct sockaddr *address, char *text, size_t size_bytes)
{
	const void *raw = address->sa_family == AF_INET6
				  ? (const void *)&((const struct sockaddr_in6 *)address)->sin6_addr
				  : (const void *)&((const struct sockaddr_in *)address)->sin_addr;
	if (!inet_ntop(address->sa_family, raw, text, (socklen_t)size_bytes))
		snprintf(text, size_bytes, "?");
}

/* From the file alone: a directory service that hangs must not stop the API. */
static void user_name(uid_t uid, char out[static USER_NAME_SIZE])
{
	struct passwd entry, *found;
	char line[1024];
	FILE *file = fopen("/etc/passwd", "re");
	snprintf(out, USER_NAME_SIZE, "#%u", uid);
	while (file && fgetpwent_r(file, &entry, line, sizeof(line), &found) == 0) {
		if (entry.pw_uid == uid) {
			snprintf(out, USER_NAME_SIZE, "%s", entry.pw_name);
			break;
		}
	}
	if (file)
		fclose(file);
}

uint32_t http_unix_peer_text(int fd, char *out, size_t size_bytes)
{
	struct ucred peer = {.uid = (uid_t)-1};
	socklen_t len_bytes = sizeof(peer);
	char path[40], number[16] = "", user[USER_NAME_SIZE], login[USER_NAME_SIZE] = "";
	getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &len_bytes);
	user_name(peer.uid, user);
	snprintf(path, sizeof(path), "/proc/%d/loginuid", (int)peer.pid); /* sudo and su leave it as it is */
	FILE *file = fopen(path, "re");
	const uid_t login_uid =
		file && fgets(number, sizeof(number), file) ? (uid_t)strtoul(number, NULL, 10) : peer.uid;
	if (file)
		fclose(file);
	if (login_uid != peer.uid && login_uid != (uid_t)-1)
		user_name(login_uid, login);
	snprintf(out, size_bytes, "user %s%s%s%s", user, *login ? " (" : "", login, *login ? ")" : "");
	const size_t used = strlen(out);
	snprintf(out + used, size_bytes - used, ", uid %u, process %d", peer.uid, (int)peer.pid);
	return (uint32_t)used;
}
