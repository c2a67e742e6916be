/*
 * host_nbd_control.c: Linux's NBD driver, by netlink and sysfs; see host_nbd.h. What makes a missing server a pause (drivers/block/nbd.c):
 *
 *     no I/O timeout      With one, the driver would end the socket under a slow request, and repeat that beside the first. Without,
 *                         a request's timer only logs a line, or repeats the request if the socket is a new one.
 *     an endless dead-connection timeout    Requests that find the socket dead wait for the next one.
 *     the backend identifier                "oxbow:UUID:MARK", in /sys/block/nbdN/backend. The driver refuses a socket or a size that
 *                                           comes with another, so neither can reach another program's device.
 *
 * Devices get numbers that do not exist yet, and disappear with their last user. Those that the module makes are left to other programs.
 */
#include "host/host_nbd.h"

#include "base/array.h"
#include "base/log.h"
#include "host/host_retry.h"

#include <dirent.h>
#include <fcntl.h>
#include <linux/genetlink.h>
#include <linux/nbd-netlink.h>
#include <linux/nbd.h>
#include <poll.h>
#include <stdio.h>
#include <sys/utsname.h>
#include <unistd.h>

#define FLAG_SEND_WRITE_ZEROES (1u << 6) /* not in the headers of Linux 6.1 */
#define ENDLESS_S	       UINT32_MAX
#define BACKEND_SIZE	       64
#define SECTOR_BYTES	       512
#define SEND_BYTES	       ((int)(512 * KiB))
#define BUSY_PAUSE_NS	       (5 * NS_PER_MS)
#define BUSY_TRIES	       400 /* udev opens a new device for a moment */
#define GONE_TRIES	       100
#define WAKING_MS	       500

/* ---- sysfs ------------------------------------------------------------------------------------------------------------- */

static bool attribute_read(uint32_t number, const char *name, char text[BACKEND_SIZE])
{
	char path[96];
	snprintf(path, sizeof(path), "/sys/block/nbd%u/%s", number - RT_NBD_FIRST, name);
	const int fd = open(path, O_RDONLY | O_CLOEXEC);
	const ssize_t n = fd < 0 ? -1 : read(fd, text, BACKEND_SIZE - 1);
	if (fd >= 0)
		close(fd);
	text[n > 0 ? n : 0] = '\0';
	return n > 0;
}

static uint64_t attribute_number(uint32_t number, const char *name)
{
	char text[BACKEND_SIZE];
	return attribute_read(number, name, text) ? strtoull(text, NULL, 10) : 0;
}

static bool has_attribute(uint32_t number, const char *name)
{
	char text[BACKEND_SIZE];
	return attribute_read(number, name, text);
}

/* False: it is not connected, or not by Oxbow. */
static bool device_read(uint32_t number, struct nbd_device *out)
{
	char text[BACKEND_SIZE], id[UUID_TEXT_LEN + 1], mark[17];
	if (!attribute_read(number, "backend", text) || sscanf(text, "oxbow:%36s", id) != 1 ||
	    uuid_parse(id, &out->id) != 0 || sscanf(text, "oxbow:%*36s:%16[0-9a-f]", mark) != 1)
		return false;
	out->spec = (struct rt_blk_spec){
		.number = number,
		.mark = strtoull(mark, NULL, 16),
		.lba_bytes = (uint32_t)attribute_number(number, "queue/logical_block_size"),
		.size_bytes = attribute_number(number, "size") * SECTOR_BYTES,
		.read_only = attribute_number(number, "ro") != 0};
	return true;
}

struct listing {
	struct rt_blk_info *infos;
	size_t count, capacity;
	int err;
};

static void listing_work(void *arg)
{
	struct listing *l = arg;
	DIR *dir = opendir("/sys/block");
	if (!dir) {
		l->err = errno == ENOENT ? OXE_UNSUPPORTED : err_from_errno(errno);
		return;
	}
	for (const struct dirent *e; (e = readdir(dir));) {
		struct nbd_device d;
		if (strncmp(e->d_name, "nbd", 3) != 0 ||
		    !device_read(RT_NBD_FIRST + (uint32_t)strtoul(e->d_name + 3, NULL, 10), &d))
			continue;
		ARRAY_MAKE_SPACE(l->infos, l->count, l->capacity);
		l->infos[l->count++] =
			(struct rt_blk_info){.spec = d.spec, .state = RT_BLK_ORPHANED, .is_like_ours = true};
	}
	closedir(dir);
}

int nbd_driver_list(struct rt *rt, struct rt_blk_info **infos, size_t *count)
{
	struct listing l = {0};
	host_offload(rt, listing_work, &l);
	*infos = l.infos;
	*count = l.count;
	return l.err;
}

/* ---- netlink ----------------------------------------------------------------------------------------------------------- */

struct message {
	struct nlmsghdr head;
	struct genlmsghdr command;
	uint8_t attributes[1024];
};

static void message_begin(struct message *m, uint8_t command)
{
	*m = (struct message){.head = {.nlmsg_len = offsetof(struct message, attributes)},
			      .command = {.cmd = command, .version = 1}};
}

static void put(struct message *m, uint16_t type, const void *data, size_t len_bytes)
{
	const struct nlattr a = {.nla_len = (uint16_t)(sizeof(a) + len_bytes), .nla_type = type};
	uint8_t *at = (uint8_t *)m + m->head.nlmsg_len;
	m->head.nlmsg_len += (uint32_t)u64_align_up(a.nla_len, NLA_ALIGNTO);
	assert(m->head.nlmsg_len <= sizeof(*m));
	memcpy(at, &a, sizeof(a));
	memcpy(at + sizeof(a), data, len_bytes);
}

static void put_u64(struct message *m, uint16_t type, uint64_t value)
{
	put(m, type, &value, sizeof(value));
}

static void put_socket(struct message *m, int fd)
{
	const struct {
		struct nlattr item, descriptor;
		uint32_t fd;
	} list = {{sizeof(list), NBD_SOCK_ITEM | NLA_F_NESTED},
		  {sizeof(list) - sizeof(list.item), NBD_SOCK_FD},
		  (uint32_t)fd};
	put(m, NBD_ATTR_SOCKETS | NLA_F_NESTED, &list, sizeof(list));
}

static void put_backend(struct message *m, const struct nbd_device *d)
{
	char text[BACKEND_SIZE], id[UUID_TEXT_LEN + 1];
	snprintf(text, sizeof(text), "oxbow:%s:%016llx", uuid_format(&d->id, id),
		 (unsigned long long)d->spec.mark);
	put(m, NBD_ATTR_BACKEND_IDENTIFIER, text, strlen(text) + 1);
}

static void command_begin(struct message *m, uint8_t command, uint32_t number)
{
	const uint32_t index = number - RT_NBD_FIRST;
	message_begin(m, command);
	put(m, NBD_ATTR_INDEX, &index, sizeof(index));
}

/* 0 or an errno. `reply` gets what comes before the acknowledgement. */
static int exchange(int fd, uint16_t family, struct message *m, struct message *reply)
{
	struct message got;
	m->head.nlmsg_type = family;
	m->head.nlmsg_flags = NLM_F_REQUEST | NLM_F_ACK;
	if (send(fd, m, m->head.nlmsg_len, 0) < 0)
		return errno;
	for (;;) {
		got = (struct message){0};
		if (RETRY_ON_EINTR(recv(fd, &got, sizeof(got), 0)) < 0)
			return errno;
		if (got.head.nlmsg_type == NLMSG_ERROR) {
			int error;
			memcpy(&error, (const uint8_t *)&got + sizeof(got.head), sizeof(error));
			return -error;
		}
		*reply = got;
	}
}

/* 0 or an errno; EOPNOTSUPP: there is no driver. The kernel may load it for the question. */
static int family_find(int fd, uint16_t *family)
{
	struct message m, reply = {0};
	struct nlattr a;
	message_begin(&m, CTRL_CMD_GETFAMILY);
	put(&m, CTRL_ATTR_FAMILY_NAME, NBD_GENL_FAMILY_NAME, sizeof(NBD_GENL_FAMILY_NAME));
	const int failed = exchange(fd, GENL_ID_CTRL, &m, &reply);
	if (failed)
		return failed == ENOENT ? EOPNOTSUPP : failed;
	for (size_t at = 0; at + sizeof(a) + sizeof(*family) <= sizeof(reply.attributes);
	     at += u64_align_up(a.nla_len, NLA_ALIGNTO)) {
		memcpy(&a, reply.attributes + at, sizeof(a));
		if (a.nla_len < sizeof(a))
			break;
		if (a.nla_type == CTRL_ATTR_FAMILY_ID) {
			memcpy(family, reply.attributes + at + sizeof(a), sizeof(*family));
			return 0;
		}
	}
	return EPROTO;
}

struct call {
	struct message *message; /* NULL: only find the driver */
	int failed;
};

static void call_work(void *arg)
{
	struct call *c = arg;
	struct message reply;
	uint16_t family = 0;
	const int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_GENERIC);
	if (fd < 0) {
		c->failed = errno == EAFNOSUPPORT || errno == EPROTONOSUPPORT ? EOPNOTSUPP : errno;
		return;
	}
	c->failed = family_find(fd, &family);
	if (!c->failed && c->message)
		c->failed = exchange(fd, family, c->message, &reply);
	close(fd);
}

/* 0 or an errno. The kernel serves one call at a time, so more than one worker would only wait. */
static int call(struct rt *rt, struct message *m)
{
	struct fmutex *lock = &host_control(rt)->nbd_calling;
	struct call c = {.message = m};
	fmutex_lock(lock);
	host_offload(rt, call_work, &c);
	fmutex_unlock(lock);
	return c.failed;
}

static int result_of(int failed)
{
	if (failed == EOPNOTSUPP)
		return OXE_UNSUPPORTED;
	return failed ? err_from_errno(failed) : 0;
}

/* ---- devices ----------------------------------------------------------------------------------------------------------- */

static bool linux_is_before(unsigned long major, unsigned long minor)
{
	struct utsname system = {0};
	char *rest;
	uname(&system);
	const unsigned long own = strtoul(system.release, &rest, 10);
	return own < major || (own == major && strtoul(rest + 1, NULL, 10) < minor);
}

int nbd_driver_probe(struct rt *rt, bool *can_grow)
{
	*can_grow = true;
	if (linux_is_before(5, 14)) /* no backend identifier */
		return OXE_UNSUPPORTED;
	return result_of(call(rt, NULL));
}

/* A device that somebody has open is refused as busy, even if it is empty. */
static int connect_call(struct rt *rt, uint32_t number, struct message *m)
{
	int failed = call(rt, m);
	for (unsigned i = 0; failed == EBUSY && i < BUSY_TRIES && !has_attribute(number, "pid"); i++) {
		fiber_sleep(BUSY_PAUSE_NS);
		failed = call(rt, m);
	}
	return failed == EBUSY ? EEXIST : failed;
}

/*
 * A connect without sockets fails, and leaves an empty device that has no I/O timeout but keeps that timeout's short timer. The timer's
 * file in sysfs is no way to get both: it is read-only for the service, and writing it waits for the device's requests.
 */
int nbd_driver_make(struct rt *rt, struct nbd_device *d)
{
	struct fmutex *lock = &host_control(rt)->nbd_making;
	struct message m;
	uint32_t *number = &d->spec.number;
	bool can_grow;
	const int err = nbd_driver_probe(rt, &can_grow); /* the module makes its own devices first */
	if (err)
		return err;
	/* A device that was disconnected stays until it is closed, and the driver refuses it with the same error as a missing socket. */
	if (*number != RT_NBD_ANY_NUMBER && has_attribute(*number, "backend"))
		return OXE_EXISTS;
	fmutex_lock(lock);
	if (*number == RT_NBD_ANY_NUMBER) {
		for (*number = RT_NBD_FIRST; has_attribute(*number, "dev");)
			++*number;
	}
	command_begin(&m, NBD_CMD_CONNECT, *number);
	put_u64(&m, NBD_ATTR_SIZE_BYTES, 0);
	put_u64(&m, NBD_ATTR_TIMEOUT, NBD_TIMER_S);
	put(&m, NBD_ATTR_SOCKETS | NLA_F_NESTED, "", 0);
	const int failed = connect_call(rt, *number, &m);
	fmutex_unlock(lock);
	return failed == EINVAL && has_attribute(*number, "dev") ? 0 : result_of(failed);
}

/* pair[0] is ours, pair[1] the driver's. */
static int pair_make(int pair[2])
{
	const int bytes = SEND_BYTES;
	if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) != 0)
		return err_from_errno(errno);
	for (unsigned i = 0; i < 2; i++)
		setsockopt(pair[i], SOL_SOCKET, SO_SNDBUF, &bytes, sizeof(bytes));
	return 0;
}

int nbd_driver_connect(struct rt *rt, const struct nbd_device *d, int *fd)
{
	const uint64_t writable =
		NBD_FLAG_SEND_FLUSH | NBD_FLAG_SEND_FUA | NBD_FLAG_SEND_TRIM | FLAG_SEND_WRITE_ZEROES;
	struct message m;
	int pair[2], err = pair_make(pair);
	if (err)
		return err;
	command_begin(&m, NBD_CMD_CONNECT, d->spec.number);
	put_u64(&m, NBD_ATTR_SIZE_BYTES, d->spec.size_bytes);
	put_u64(&m, NBD_ATTR_BLOCK_SIZE_BYTES, d->spec.lba_bytes);
	put_u64(&m, NBD_ATTR_SERVER_FLAGS,
		NBD_FLAG_HAS_FLAGS | (d->spec.read_only ? NBD_FLAG_READ_ONLY : writable));
	put_u64(&m, NBD_ATTR_CLIENT_FLAGS, NBD_CFLAG_DESTROY_ON_DISCONNECT);
	put_u64(&m, NBD_ATTR_DEAD_CONN_TIMEOUT, ENDLESS_S);
	put_backend(&m, d);
	put_socket(&m, pair[1]);
	err = result_of(connect_call(rt, d->spec.number, &m));
	close(pair[1]);
	if (err) {
		close(pair[0]);
		return err;
	}
	if (attribute_number(d->spec.number, "queue/io_timeout") != NBD_TIMER_S * 1000)
		LOG_WARN("ublk.slow_recovery",
			 "cannot lower the request timeout: if the daemon is killed under load, recovering "
			 "the device may take 30 s",
			 F_U64("number", d->spec.number - RT_NBD_FIRST));
	*fd = pair[0];
	return 0;
}

/* While the last socket lives, the driver reports success and drops the new one. Only our end tells. */
int nbd_driver_reconnect(struct rt *rt, struct nbd_device *d, int *fd)
{
	struct message m;
	if (!device_read(d->spec.number, d))
		return OXE_NOENT;
	int pair[2], err = pair_make(pair);
	if (err)
		return err;
	command_begin(&m, NBD_CMD_RECONFIGURE, d->spec.number);
	put_backend(&m, d);
	put_socket(&m, pair[1]);
	const int failed = call(rt, &m);
	close(pair[1]);
	err = failed == EINVAL ? OXE_NOENT : result_of(failed);
	if (!err && poll(&(struct pollfd){.fd = pair[0]}, 1, 0) != 0)
		err = OXE_BUSY;
	if (err)
		close(pair[0]);
	else
		*fd = pair[0];
	return err;
}

int nbd_driver_resize(struct rt *rt, const struct nbd_device *d)
{
	struct message m;
	command_begin(&m, NBD_CMD_RECONFIGURE, d->spec.number);
	put_backend(&m, d);
	put_u64(&m, NBD_ATTR_SIZE_BYTES, d->spec.size_bytes);
	return host_control(rt)->nbd_resizes_have_ended ? OXE_SHUTDOWN : result_of(call(rt, &m));
}

void host_nbd_resizes_end(struct rt *rt)
{
	struct host *h = host_control(rt);
	h->nbd_resizes_have_ended = true;
	fmutex_lock(&h->nbd_calling); /* after the calls that have asked for it */
	fmutex_unlock(&h->nbd_calling);
}

/*
 * Before Linux 5.19, a disconnect does not wake the requests that wait for a socket, and then waits for them. So they get a socket that
 * ends again, and no time to wait for another. Nothing tells when all have woken. If the last socket lives, the driver drops this one.
 */
static void waiters_fail(void *number)
{
	struct nbd_device d;
	struct message m;
	int pair[2];
	if (!linux_is_before(5, 19) || !device_read(*(const uint32_t *)number, &d) || pair_make(pair) != 0)
		return;
	command_begin(&m, NBD_CMD_RECONFIGURE, d.spec.number);
	put_backend(&m, &d);
	put_u64(&m, NBD_ATTR_DEAD_CONN_TIMEOUT, 0);
	put_socket(&m, pair[1]);
	call_work(&(struct call){.message = &m});
	close(pair[1]);
	poll(&(struct pollfd){.fd = pair[0]}, 1, WAKING_MS);
	close(pair[0]);
}

int nbd_driver_remove(struct rt *rt, uint32_t number)
{
	struct message m;
	host_offload(rt, waiters_fail, &number);
	command_begin(&m, NBD_CMD_DISCONNECT, number);
	const int failed = call(rt, &m);
	for (unsigned i = 0; !failed && i < GONE_TRIES && has_attribute(number, "dev"); i++)
		fiber_sleep(BUSY_PAUSE_NS);
	return failed == EINVAL ? 0 : result_of(failed);
}

int nbd_driver_disconnect(uint32_t number)
{
	struct message m;
	struct call c = {.message = &m};
	waiters_fail(&number);
	command_begin(&m, NBD_CMD_DISCONNECT, number);
	call_work(&c);
	return c.failed == EINVAL ? 0 : result_of(c.failed);
}
