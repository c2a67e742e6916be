/* host_peer.c: see host_peer.h. */
#include "host/host_peer.h"

#include "base/address.h"

#include <arpa/inet.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <stdio.h>
#include <sys/xattr.h>
#include <unistd.h>

/* The first line of a small file; "" if it cannot be read. */
static const char *line_read(const char *path, char *line, size_t size_bytes)
{
	const int fd = open(path, O_RDONLY | O_CLOEXEC);
	const ssize_t len_bytes = fd < 0 ? 0 : read(fd, line, size_bytes - 1);
	if (fd >= 0)
		close(fd);
	line[len_bytes > 0 ? len_bytes : 0] = '\0';
	line[strcspn(line, "\n")] = '\0';
	return line;
}

static bool has_libnbd(uint32_t pid)
{
	char line[PATH_MAX];
	bool is_found = false;
	snprintf(line, sizeof(line), "/proc/%u/maps", pid);
	FILE *maps = fopen(line, "re");
	while (maps && !is_found && fgets(line, sizeof(line), maps))
		is_found = strstr(line, "/libnbd.so") != NULL;
	if (maps)
		fclose(maps);
	return is_found;
}

static bool has_only_unix_sockets(uint32_t pid)
{
	char path[PATH_MAX], text[32];
	snprintf(path, sizeof(path), "/proc/%u/fd", pid);
	DIR *dir = opendir(path);
	bool is_so = dir != NULL;
	for (const struct dirent *e; is_so && (e = readdir(dir));) {
		snprintf(path, sizeof(path), "/proc/%u/fd/%s", pid, e->d_name);
		/* The link is read first, because following it to a file could wait for that file's disk. */
		if (readlink(path, text, sizeof(text)) < 7 || memcmp(text, "socket:", 7) != 0)
			continue;
		is_so = getxattr(path, "system.sockprotoname", text, sizeof(text)) >= 4 &&
			memcmp(text, "UNIX", 4) == 0;
	}
	if (dir)
		closedir(dir);
	return is_so;
}

static const char *process_name(uint32_t pid, char *name, size_t size_bytes)
{
	char path[32];
	snprintf(path, sizeof(path), "/proc/%u/comm", pid);
	return line_read(path, name, size_bytes);
}

bool host_process_has_ended(uint32_t pid)
{
	const unsigned long exiting = 4; /* PF_EXITING */
	char path[32], line[512];
	snprintf(path, sizeof(path), "/proc/%u/stat", pid);
	/* Field 9 has the flags. The second is the program's name, in parentheses, and may contain anything. */
	const char *at = strrchr(line_read(path, line, sizeof(line)), ')');
	for (unsigned field = 2; at && field < 9; field++)
		at = strchr(at + 1, ' ');
	return at ? strtoul(at, NULL, 10) & exiting : kill((pid_t)pid, 0) != 0 && errno == ESRCH;
}

bool host_process_is_qemu(uint32_t pid)
{
	char name[32];
	return fnmatch("qemu-*", process_name(pid, name, sizeof(name)), 0) == 0 || strcmp(name, "kvm") == 0;
}

bool host_process_is_nbd_client(uint32_t pid)
{
	/* Programs that pass on no other machine's requests, unlike qemu-nbd, qemu-storage-daemon and nbdkit. A name has at most 15 bytes. */
	static const char *const clients[] = {"qemu-system-*", "qemu-kvm", "kvm",     "qemu-img",
					      "qemu-io",       "nbdfuse",  "nbdcopy", "nbd-client",
					      "fio",	       "oxbow*"};
	char name[32];
	process_name(pid, name, sizeof(name));
	for (size_t i = 0; i < ARRAY_COUNT(clients); i++)
		if (fnmatch(clients[i], name, 0) == 0)
			return true;
	/* Any other program speaks NBD itself if it has the client library, and serves no other machine if it has no network socket. Looking
	 * needs the right to trace it. */
	return strcmp(name, "nbdkit") != 0 && has_only_unix_sockets(pid) && has_libnbd(pid);
}

bool host_kernel_is_connecting(const char *hostnqn)
{
	char path[PATH_MAX], text[256];
	bool is_found = false;
	DIR *dir = opendir("/sys/class/nvme");
	for (const struct dirent *e; dir && !is_found && (e = readdir(dir));) {
		snprintf(path, sizeof(path), "/sys/class/nvme/%s/state", e->d_name);
		if (strcmp(line_read(path, text, sizeof(text)), "connecting") != 0)
			continue;
		snprintf(path, sizeof(path), "/sys/class/nvme/%s/hostnqn", e->d_name);
		is_found = *hostnqn && strcmp(line_read(path, text, sizeof(text)), hostnqn) == 0;
	}
	if (dir)
		closedir(dir);
	return is_found;
}

void host_kernel_loopback_walk(void (*fn)(void *ctx, const char *subnqn, const char *hostnqn), void *ctx)
{
	static const char prefix[] = "traddr=";
	char path[PATH_MAX], address[256], subnqn[256], hostnqn[256];
	DIR *dir = opendir("/sys/class/nvme");
	for (const struct dirent *e; dir && (e = readdir(dir));) {
		snprintf(path, sizeof(path), "/sys/class/nvme/%s/address", e->d_name);
		const char *host = line_read(path, address, sizeof(address)) + strlen(prefix);
		if (strncmp(address, prefix, strlen(prefix)) != 0 ||
		    !address_host_is_loopback(host, strcspn(host, ",")))
			continue;
		snprintf(path, sizeof(path), "/sys/class/nvme/%s/subsysnqn", e->d_name);
		line_read(path, subnqn, sizeof(subnqn));
		snprintf(path, sizeof(path), "/sys/class/nvme/%s/hostnqn", e->d_name);
		fn(ctx, subnqn, line_read(path, hostnqn, sizeof(hostnqn)));
	}
	if (dir)
		closedir(dir);
}

/* One end of a connection, as the kernel looks sockets up. Returns its family, or 0. */
static uint8_t endpoint_read(const char *text, uint32_t ip[4], uint16_t *port)
{
	struct net_address a;
	if (address_read(text, (struct address_form){0}, &a) != 0)
		return 0;
	*port = htons((uint16_t)a.port);
	return inet_pton(AF_INET, a.host, ip) == 1    ? AF_INET
	       : inet_pton(AF_INET6, a.host, ip) == 1 ? AF_INET6
						      : 0;
}

/* 1: *found is the socket. 0: the end of an empty list. Else a negative errno. The kernel has answered when send() returns. */
static int diag_ask(int fd, uint16_t flags, const struct inet_diag_req_v2 *request,
		    struct inet_diag_msg *found)
{
	const struct {
		struct nlmsghdr head;
		struct inet_diag_req_v2 body;
	} question = {{sizeof(question), SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST | flags}, *request};
	struct {
		struct nlmsghdr head;
		union {
			int error;
			struct inet_diag_msg socket;
		};
	} answer = {0};
	if (send(fd, &question, sizeof(question), 0) < 0 ||
	    recv(fd, &answer, sizeof(answer), MSG_DONTWAIT) < 0)
		return -errno;
	*found = answer.socket;
	return answer.head.nlmsg_type == SOCK_DIAG_BY_FAMILY ? 1 : answer.error;
}

bool host_socket_is_own(const char *local, const char *peer, bool if_unknown)
{
	struct inet_diag_req_v2 request = {.sdiag_protocol = IPPROTO_TCP,
					   .id.idiag_cookie = {INET_DIAG_NOCOOKIE, INET_DIAG_NOCOOKIE}};
	struct inet_diag_msg found = {0};
	request.sdiag_family = endpoint_read(peer, request.id.idiag_src, &request.id.idiag_sport);
	if (!request.sdiag_family ||
	    endpoint_read(local, request.id.idiag_dst, &request.id.idiag_dport) != request.sdiag_family)
		return false;
	/* Kept open, so that the answer does not depend on a free descriptor. */
	static int fd = -1;
	if (fd < 0)
		fd = socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC, NETLINK_SOCK_DIAG);
	if (fd < 0)
		return if_unknown && (errno == EPROTONOSUPPORT || errno == EAFNOSUPPORT);
	/* A socket that was closed has no owner, and would pass for root's. */
	if (diag_ask(fd, 0, &request, &found) == 1)
		return found.idiag_state == TCP_ESTABLISHED &&
		       (found.idiag_uid == 0 || found.idiag_uid == geteuid());
	/* A kernel that cannot tell says ENOENT too, but also when it is asked for the sockets in no state. */
	return if_unknown && diag_ask(fd, NLM_F_DUMP, &request, &found) == -ENOENT;
}
