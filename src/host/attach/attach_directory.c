/*
 * attach_directory.c: what a host without a daemon learns from the nodes themselves (data/nvme/nvme_directory.h): which volume has a name, its
 * lease's generation, and which nodes there are. It asks through the kernel's controllers, so it needs no credentials but those of the volume.
 */
#include "host/attach/attach_impl.h"

#include "base/lease_token.h"
#include "data/nvme/nvme_directory.h"
#include "data/nvme/nvme_format.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <linux/nvme_ioctl.h>
#include <netdb.h>
#include <poll.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <unistd.h>

#define REACH_TIMEOUT_MS 2000
#define ANSWERS_MAX                                                                                          \
	5u /* several nodes are asked, because one that is cut off from the metastore has an old list */

struct page {
	struct nvme_directory_entry entries[NVME_DIRECTORY_ENTRIES];
	unsigned count;
};

/* OXE_UNSUPPORTED: the node does not have this page. */
static int page_read(const struct attach *a, const char *controller, uint8_t id, uint16_t key,
		     struct page *out)
{
	char path[ATTACH_PATH_SIZE];
	struct nvme_admin_cmd command = {.opcode = NVME_ADMIN_GET_LOG_PAGE,
					 .addr = (uintptr_t)out->entries,
					 .data_len = sizeof(out->entries),
					 .cdw10 = (uint32_t)(sizeof(out->entries) / 4 - 1) << 16 | id,
					 .cdw11 = (uint32_t)key << 16};
	memset(out, 0, sizeof(*out));
	path_format(path, "%s/%s", a->dev, controller);
	const int fd = open(path, O_RDWR | O_CLOEXEC);
	const int status = fd < 0 ? -1 : ioctl(fd, NVME_IOCTL_ADMIN_CMD, &command);
	const int err = status < 0 ? err_from_errno(errno) : 0;
	if (fd >= 0)
		close(fd);
	if (status > 0)
		return status == NVME_NO_RETRY(NVME_STATUS_INVALID_LOG_PAGE) ? OXE_UNSUPPORTED : OXE_CLOSED;
	return err ? err : nvme_directory_check(out->entries, &out->count);
}

/* The kernel tries a silent address for minutes, and connects nothing else on this host meanwhile. */
static bool is_reachable(const char *host, const char *port)
{
	struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICHOST}, *found;
	if (getaddrinfo(host, port, &hints, &found))
		return false;
	struct pollfd p = {socket(found->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0), POLLOUT};
	const bool is = p.fd >= 0 &&
			(connect(p.fd, found->ai_addr, found->ai_addrlen) == 0 || errno == EINPROGRESS) &&
			poll(&p, 1, REACH_TIMEOUT_MS) == 1 && p.revents == POLLOUT;
	if (p.fd >= 0)
		close(p.fd);
	freeaddrinfo(found);
	return is;
}

/* ---- a volume by its name ---- */

static int name_ask(struct attach *a, struct attach_record *r, const char *at)
{
	char controller[NVME_CONTROLLER_SIZE];
	struct page names;
	int err = nvme_discovery_connect(a, r, at, controller);
	if (err)
		return err;
	err = page_read(a, controller, NVME_LOG_NAMES, nvme_directory_key(r->volume), &names);
	nvme_disconnect(a, controller);
	if (err)
		return attach_why(a, err, "see 'dmesg' for the kernel's message",
				  "cannot look up %s at %s: %s", r->volume, at, err_text(err));

	unsigned matches = 0;
	for (unsigned i = 0; i < names.count; i++) {
		if (strcmp(names.entries[i].text, r->volume) == 0) {
			r->id = names.entries[i].id;
			matches++;
		}
	}
	if (matches > 1)
		return attach_why(a, OXE_INVAL, "give its UUID; see 'oxbow volume list' on that node",
				  "%u volumes at %s are named %s", matches, at, r->volume);
	if (matches)
		return 0;
	attach_why(a, OXE_NOENT, "", "the node at %s has no volume %s, or does not allow this host to use it",
		   at, r->volume);
	attach_allow_hint(a, r, "see 'oxbow volume list', and run");
	return OXE_NOENT;
}

int nvme_asker_identity(struct attach *a, struct attach_record *r)
{
	int lock, err = state_lock(a, NULL, &lock);
	if (err)
		return err;
	err = nvme_identity(a, r);
	close(lock);
	/* The kernel ties each host id to one NQN. */
	return !err && a->host_nqn ? attach_uuid_new(a, r->host_id) : err;
}

int attach_name_resolve(struct attach *a, struct attach_record *r)
{
	char at[ATTACH_NAME_SIZE];
	int err = nvme_asker_identity(a, r);
	if (err)
		return err;
	err = attach_why(a, OXE_INVAL, "use --at HOST:PORT", "--at has no address");
	for (const char *list = r->at; err && paths_next(&list, at);)
		err = name_ask(a, r, at);
	return err;
}

/* ---- a device without a lease ---- */

/* What one node says of the volume. */
static int entry_ask(struct attach *a, const struct attach_record *r, const char *at,
		     struct nvme_directory_entry *out)
{
	char host[ATTACH_NAME_SIZE], port[8], controller[NVME_CONTROLLER_SIZE], id[UUID_TEXT_LEN + 1];
	struct page volumes;
	if (nvme_address_split(at, host, port) || nvme_host_resolve(a, host) || !is_reachable(host, port) ||
	    nvme_discovery_connect(a, r, at, controller))
		return OXE_CLOSED;
	const int err = page_read(a, controller, NVME_LOG_NAMES, nvme_directory_key(uuid_format(&r->id, id)),
				  &volumes);
	nvme_disconnect(a, controller);
	for (unsigned i = 0; !err && i < volumes.count; i++) {
		*out = volumes.entries[i];
		if (uuid_equal(&out->id, &r->id))
			return 0;
	}
	return err ? err : OXE_NOENT;
}

bool nvme_stamp_ask(struct attach *a, const struct attach_record *r, const char *at, uint32_t *stamp)
{
	struct nvme_directory_entry v;
	if (entry_ask(a, r, at, &v) != 0)
		return false;
	*stamp = (uint32_t)v.stamp[0] | (uint32_t)v.stamp[1] << 8 | (uint32_t)v.stamp[2] << 16;
	return true;
}

bool nvme_unleased_token_ask(struct attach *a, struct attach_record *r)
{
	char at[ATTACH_NAME_SIZE];
	struct nvme_directory_entry v;
	for (const char *list = r->at; paths_next(&list, at);) {
		if (entry_ask(a, r, at, &v) != 0)
			continue;
		if (v.flags & NVME_VOLUME_TAKES_UNLEASED_TOKEN)
			r->unleased_token = lease_token_make_unleased(le32_get(v.lease_generation));
		return true;
	}
	return false;
}

/* The flags that its primary gives the volume, or any node while it is held exclusively. 0: that is none of the nodes in r->at, nor of those that a connected one names. */
static uint8_t primary_flags(struct attach *a, struct attach_record *r)
{
	char at[ATTACH_NAME_SIZE];
	struct nvme_directory_entry v;
	struct nvme_found f;
	struct page nodes = {0};
	for (const char *list = r->at; paths_next(&list, at);)
		if (entry_ask(a, r, at, &v) == 0 &&
		    v.flags & (NVME_VOLUME_IS_SERVED_HERE | NVME_VOLUME_HAS_OTHER_WRITER))
			return v.flags;
	nvme_find(a, &r->id, &f);
	for (unsigned i = 0; i < f.controller_count && !nodes.count; i++)
		if (f.is_live[i] && page_read(a, f.controllers[i], NVME_LOG_NODES, 0, &nodes))
			nodes.count = 0;
	for (const struct nvme_directory_entry *node = nodes.entries; node < nodes.entries + nodes.count;
	     node++)
		if (node->flags & NVME_NODE_IS_ALIVE && *node->text && !paths_has(r->at, node->text) &&
		    entry_ask(a, r, node->text, &v) == 0 && v.flags & NVME_VOLUME_IS_SERVED_HERE)
			return v.flags;
	return 0;
}

int nvme_second_writer_check(struct attach *a, struct attach_record *r)
{
	const uint8_t both = NVME_VOLUME_HAS_OTHER_WRITER | NVME_VOLUME_REFUSES_SECOND_WRITER;
	const struct attach before = *a;
	const bool is_refused = !r->lease && !r->read_only && (primary_flags(a, r) & both) == both;
	*a = before;
	if (!is_refused)
		return 0;
	const char *volume = r->volume + (*r->volume == '/');
	snprintf(a->why, sizeof(a->why), "%s is in use by another host, and a second writer is refused",
		 volume);
	snprintf(a->hint, sizeof(a->hint),
		 "detach it there. If that host is gone, try again in a minute, or cut it off: oxbow lease "
		 "revoke %.128s",
		 volume);
	snprintf(a->reason, sizeof(a->reason), "SecondWriter");
	return OXE_BUSY;
}

/* ---- following the nodes ---- */

/* The index of the controller at this address, which is in numbers as the kernel shows it; f->controller_count: none. */
static unsigned controller_at(const struct nvme_found *f, const char *at)
{
	unsigned i = 0;
	while (i < f->controller_count && strcmp(f->addresses[i], at) != 0)
		i++;
	return i;
}

static void path_try(struct attach *a, struct attach_record *r, const struct nvme_found *f, const char *at)
{
	char host[ATTACH_NAME_SIZE], port[8];
	if (controller_at(f, at) < f->controller_count || nvme_address_split(at, host, port))
		return;
	int err = nvme_host_resolve(a, host);
	if (!err && !is_reachable(host, port))
		err = attach_why(a, OXE_CLOSED, "", "this host cannot reach the node at %s", at);
	if (!err)
		err = path_ensure(a, r, f, at);
	if (err)
		attach_note(a, "%s; I/O on %s would wait if that node became its primary", a->why, r->volume);
	else
		attach_path_add(r->at, at);
}

/* Marks the node of each live controller. False: that of one is unknown, so another path might lead to the same node. */
static bool nodes_match(const struct attach *a, const struct nvme_found *f, const struct page *nodes,
			bool has_path[NVME_DIRECTORY_ENTRIES])
{
	for (unsigned i = 0; i < f->controller_count; i++) {
		if (!f->is_live[i])
			continue;
		unsigned n = 0;
		while (n < nodes->count && strcmp(nodes->entries[n].text, f->addresses[i]) != 0)
			n++;
		if (n < nodes->count) {
			has_path[n] = true;
			continue;
		}
		/* It was reached on another network, or through a tunnel. */
		struct page own;
		if (page_read(a, f->controllers[i], NVME_LOG_NODES, 0, &own))
			return false;
		for (unsigned k = 0; k < own.count; k++)
			for (n = 0; own.entries[k].flags & NVME_NODE_IS_THIS && n < nodes->count; n++)
				has_path[n] |= uuid_equal(&own.entries[k].id, &nodes->entries[n].id);
	}
	return true;
}

static bool is_host_name(const char *at)
{
	char host[ATTACH_NAME_SIZE], port[8];
	return nvme_address_split(at, host, port) == 0 && !strchr(host, ':') &&
	       inet_pton(AF_INET, host, &(struct in_addr){0}) != 1;
}

/* Connects to the running nodes of one node's list, but for those in `tried`. Returns whether each of its nodes had a live path. */
static bool nodes_connect(struct attach *a, struct attach_record *r, const struct nvme_found *f,
			  const struct page *nodes, char tried[ATTACH_PATHS_SIZE])
{
	bool has_path[NVME_DIRECTORY_ENTRIES] = {false}, has_all = true;
	if (!nodes_match(a, f, nodes, has_path))
		return false;
	for (unsigned n = 0; n < nodes->count; n++) {
		const struct nvme_directory_entry *node = &nodes->entries[n];
		has_all &= has_path[n];
		if (has_path[n] || !(node->flags & NVME_NODE_IS_ALIVE) || !*node->text ||
		    paths_has(tried, node->text))
			continue;
		attach_path_add(tried, node->text);
		path_try(a, r, f, node->text);
	}
	return has_all;
}

void paths_follow_nodes(struct attach *a, struct attach_record *r, struct attach_paths *paths)
{
	char at[ATTACH_NAME_SIZE], recorded[ATTACH_PATHS_SIZE], tried[ATTACH_PATHS_SIZE] = "";
	bool is_any_live = false, has_all = true;
	unsigned answers = 0;
	struct nvme_found f;
	struct page nodes;
	nvme_find(a, &r->id, &f);
	memcpy(recorded, r->at, sizeof(recorded));
	for (unsigned i = 0; i < f.controller_count && answers < ANSWERS_MAX; i++) {
		is_any_live |= f.is_live[i];
		if (!f.is_live[i] || page_read(a, f.controllers[i], NVME_LOG_NODES, 0, &nodes) ||
		    !nodes.count)
			continue;
		answers++;
		has_all &= nodes_connect(a, r, &f, &nodes, tried);
	}
	for (const char *list = recorded; !is_any_live && paths_next(&list, at);)
		path_try(a, r, &f, at);

	/* Until every node has a live path, a dead one may be the only way to a node that returns. */
	if (!answers || !has_all)
		return;
	paths->now[0] = paths->known[0] = '\0';
	for (unsigned i = 0; i < f.controller_count; i++)
		if (f.is_live[i])
			attach_path_add(paths->now, f.addresses[i]);
	r->at[0] = '\0';
	for (const char *list = recorded; paths_next(&list, at);)
		if (paths_has(paths->now, at) || is_host_name(at)) /* a name may lead to a later node */
			attach_path_add(r->at, at);
	for (const char *list = paths->now; paths_next(&list, at);)
		attach_path_add(r->at, at);
}
