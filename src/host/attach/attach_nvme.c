/*
 * attach_nvme.c: the kernel's own NVMe/TCP host, by its text interface /dev/nvme-fabrics and by sysfs. A connection is told to look for a
 * target that is gone every second and never to give it up, so a daemon that is killed is a pause. A volume is a subsystem whose
 * name holds its id for ever, so what is ours is known by its name, whatever this process remembers; other subsystems are not
 * looked at twice.
 */
#include "host/attach/attach_impl.h"

#include "base/lease_token.h"
#include "data/nvme/nvme_nqn.h"
#include "host/host_secret.h"

#include <dirent.h>
#include <fcntl.h>
#include <netdb.h>
#include <stdio.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#define READY_USUAL_MS	  1000
#define READY_TIMEOUT_MS  30000
#define GONE_TIMEOUT_MS	  30000
#define SECRET_SIZE	  256
#define DEFAULT_PORT	  "4420"
#define RECONNECT_DELAY_S "1"
#define IO_QUEUES	  "4" /* each is a connection, and one thread serves them all */

/* ---- what the kernel can --------------------------------------------------------------------------------------------- */

void module_load(const char *name)
{
	pid_t child = fork();
	if (child == 0) {
		int null = open("/dev/null", O_RDWR);
		dup2(null, STDERR_FILENO);
		execlp("modprobe", "modprobe", "-q", name, (char *)NULL);
		_exit(1);
	}
	if (child > 0)
		waitpid(child, NULL, 0);
}

int attach_nvme_probe(struct attach *a)
{
	char path[ATTACH_PATH_SIZE];
	path_format(path, "%s/nvme-fabrics", a->dev);
	if (access(path, F_OK) != 0)
		module_load("nvme-tcp");
	return access(path, F_OK) == 0 ? 0
				       : attach_why(a, OXE_UNSUPPORTED, "modprobe nvme-tcp",
						    "this kernel has no NVMe/TCP host driver (%s)", path);
}

/* ---- sysfs ----------------------------------------------------------------------------------------------------------- */

static bool attribute_is(const char *path, const char *wanted)
{
	char text[ATTACH_NAME_SIZE];
	return text_read(path, text, sizeof(text)) == 0 && strcmp(text, wanted) == 0;
}

/* Of a volume of ours, or a snapshot. */
static int subsystem_id(const char *path, struct uuid *id)
{
	char nqn[NVME_NQN_FIELD];
	int err = text_read(path, nqn, sizeof(nqn));
	if (!err && nvme_nqn_to_volume(nqn, id) != 0)
		err = nvme_nqn_to_snapshot(nqn, id);
	return err;
}

static bool subsystem_is(const char *path, const struct uuid *wanted)
{
	struct uuid id;
	return subsystem_id(path, &id) == 0 && uuid_equal(&id, wanted);
}

static void controller_look(const struct attach *a, const char *name, const struct uuid *id,
			    struct nvme_found *out)
{
	char path[ATTACH_PATH_SIZE], address[ATTACH_NAME_SIZE], host_nqn[NVME_NQN_FIELD], state[32];
	path_format(path, "%s/class/nvme/%s/subsysnqn", a->sys, name);
	if (!subsystem_is(path, id) || out->controller_count == NVME_PATHS_MAX ||
	    strlen(name) >= sizeof(out->controllers[0]))
		return;
	path_format(path, "%s/class/nvme/%s/state", a->sys, name);
	if (text_read(path, state, sizeof(state)) || strncmp(state, "deleting", 8) == 0)
		return;
	unsigned i = out->controller_count++;
	snprintf(out->controllers[i], sizeof(out->controllers[i]), "%s", name);
	out->is_live[i] = strcmp(state, "live") == 0;
	path_format(path, "%s/class/nvme/%s/address", a->sys, name);
	if (text_read(path, address, sizeof(address)) == 0)
		path_of_kernel(address, out->addresses[i]);
	path_format(path, "%s/class/nvme/%s/hostnqn", a->sys, name);
	if (text_read(path, host_nqn, sizeof(host_nqn)) == 0)
		lease_token_split(host_nqn, &out->token);
}

/* The disk itself, not one path to it: that one is hidden, and named nvme0c0n1. */
static void block_look(const struct attach *a, const char *name, const struct uuid *id,
		       struct nvme_found *out)
{
	char path[ATTACH_PATH_SIZE];
	path_format(path, "%s/block/%s/device/subsysnqn", a->sys, name);
	if (strncmp(name, "nvme", 4) != 0 || strlen(name) >= sizeof(out->block) || !subsystem_is(path, id))
		return;
	path_format(path, "%s/block/%s/hidden", a->sys, name);
	if (!attribute_is(path, "1"))
		snprintf(out->block, sizeof(out->block), "%s", name);
}

static void names_look(const struct attach *a, const char *directory, const struct uuid *id,
		       struct nvme_found *out,
		       void (*look)(const struct attach *, const char *, const struct uuid *,
				    struct nvme_found *))
{
	char path[ATTACH_PATH_SIZE];
	struct dirent *e;
	path_format(path, "%s/%s", a->sys, directory);
	DIR *dir = opendir(path);
	while (dir && (e = readdir(dir))) {
		if (e->d_name[0] != '.')
			look(a, e->d_name, id, out);
	}
	if (dir)
		closedir(dir);
}

void nvme_find(const struct attach *a, const struct uuid *id, struct nvme_found *out)
{
	memset(out, 0, sizeof(*out));
	names_look(a, "class/nvme", id, out, controller_look);
	names_look(a, "block", id, out, block_look);
	route_nodes_find(a, id, out);
}

void nvme_walk(struct attach *a, void (*fn)(void *ctx, const struct uuid *id), void *ctx)
{
	char path[ATTACH_PATH_SIZE];
	struct dirent *e;
	struct uuid id;
	path_format(path, "%s/class/nvme", a->sys);
	DIR *dir = opendir(path);
	while (dir && (e = readdir(dir))) {
		path_format(path, "%s/class/nvme/%s/subsysnqn", a->sys, e->d_name);
		if (subsystem_id(path, &id) == 0)
			fn(ctx, &id);
	}
	if (dir)
		closedir(dir);
}

/* ---- who we are ------------------------------------------------------------------------------------------------------ */

int attach_uuid_new(struct attach *a, char text[UUID_TEXT_LEN + 1])
{
	uint8_t random[16];
	if (getrandom(random, sizeof(random), 0) != sizeof(random))
		return attach_why(a, OXE_SYS, "", "cannot get random numbers from the kernel");
	struct uuid id = uuid_from_random(random);
	uuid_format(&id, text);
	return 0;
}

/* /etc/nvme/NAME, or the same file in the state directory. "": there is none. */
static void identity_read(struct attach *a, const char *name, char *out, size_t size)
{
	char path[ATTACH_PATH_SIZE];
	path_format(path, "%s/nvme/%s", a->etc, name);
	if (text_read(path, out, size) == 0 && *out)
		return;
	path_format(path, "%s/%s", a->state_dir, name);
	if (text_read(path, out, size))
		out[0] = '\0';
}

static bool nqn_is_sane(const char *name)
{
	char field[NVME_NQN_FIELD] = {0};
	if (strlen(name) > NVME_NQN_MAX || strchr(name, ','))
		return false;
	memcpy(field, name, strlen(name));
	return nvme_nqn_is_valid(field);
}

/* Two names for one host: where one of them is known, and holds the other, that is taken. */
int nvme_identity(struct attach *a, struct attach_record *r)
{
	char id[ATTACH_NAME_SIZE];
	const char *prefix = NVME_NQN_HOST_PREFIX;
	struct uuid parsed;
	bool made = false;
	int err = 0;
	identity_read(a, "hostnqn", r->host_nqn, sizeof(r->host_nqn));
	identity_read(a, "hostid", id, sizeof(id));
	if (!*id && strncmp(r->host_nqn, prefix, strlen(prefix)) == 0)
		snprintf(id, sizeof(id), "%s", r->host_nqn + strlen(prefix));
	if (uuid_parse(id, &parsed) != 0) {
		made = true;
		err = attach_uuid_new(a, id);
	}
	snprintf(r->host_id, sizeof(r->host_id), "%.36s", id);
	if (!err && made)
		err = state_text_save(a, "hostid", r->host_id);
	if (!err && !*r->host_nqn) {
		snprintf(r->host_nqn, sizeof(r->host_nqn), "%s%s", prefix, r->host_id);
		err = state_text_save(a, "hostnqn", r->host_nqn);
	}
	if (!err && a->host_nqn &&
	    (!nqn_is_sane(a->host_nqn) || strlen(a->host_nqn) + LEASE_SUFFIX_LEN > NVME_NQN_MAX))
		return attach_why(a, OXE_INVAL, "",
				  "--host-nqn: \"%s\" is not a valid NQN of at most %zu bytes", a->host_nqn,
				  NVME_NQN_MAX - LEASE_SUFFIX_LEN);
	if (a->host_nqn)
		snprintf(r->host_nqn, sizeof(r->host_nqn), "%s", a->host_nqn);
	if (!err && !nqn_is_sane(r->host_nqn))
		err = attach_why(a, OXE_INVAL, "see /etc/nvme/hostnqn", "\"%s\" is not a valid host NQN",
				 r->host_nqn);
	if (!err && r->lease && strlen(r->host_nqn) + LEASE_SUFFIX_LEN > NVME_NQN_MAX)
		err = attach_why(a, OXE_TOOBIG, "shorten /etc/nvme/hostnqn",
				 "the host NQN has %zu bytes; with a lease the limit is %zu",
				 strlen(r->host_nqn), NVME_NQN_MAX - LEASE_SUFFIX_LEN);
	return err;
}

int nvme_host_names(const struct attach_record *r, char nqn[ATTACH_HOST_NQN_SIZE], char id[UUID_TEXT_LEN + 1])
{
	char token[UUID_TEXT_LEN + 1];
	struct uuid host_id;
	memcpy(token, r->lease_token, sizeof(token));
	memcpy(id, *token ? token : r->host_id, sizeof(token));
	if (!*token && !uuid_is_nil(&r->unleased_token) && uuid_parse(id, &host_id) == 0) {
		lease_token_mask_host_id(&r->unleased_token, host_id.b);
		uuid_format(&host_id, id);
		uuid_format(&r->unleased_token, token);
	}
	int len =
		snprintf(nqn, ATTACH_HOST_NQN_SIZE, "%s%s%s", r->host_nqn, *token ? LEASE_SUFFIX : "", token);
	return len < ATTACH_HOST_NQN_SIZE ? 0 : OXE_TOOBIG;
}

/* ---- connecting ------------------------------------------------------------------------------------------------------ */

int nvme_address_split(const char *at, char host[ATTACH_NAME_SIZE], char port[8])
{
	const char *end = *at == '[' ? strchr(at, ']') : NULL, *colon = strrchr(at, ':');
	if (*at == '[' && !end)
		return OXE_INVAL;
	const char *begin = end ? at + 1 : at;
	colon = end ? (end[1] == ':' ? end + 1 : NULL) : colon;
	if (end ? !colon && end[1] : colon && strchr(at, ':') != colon)
		return OXE_INVAL; /* an IPv6 address without brackets, or something behind them */
	size_t len = (size_t)((end ? end : colon ? colon : at + strlen(at)) - begin);
	const char *number = colon ? colon + 1 : DEFAULT_PORT;
	size_t digits = strspn(number, "0123456789");
	if (len == 0 || len >= ATTACH_NAME_SIZE || digits == 0 || digits > 5 || number[digits])
		return OXE_INVAL;
	memcpy(host, begin, len);
	host[len] = '\0';
	snprintf(port, 8, "%s", number);
	return 0;
}

int nvme_host_resolve(struct attach *a, char host[ATTACH_NAME_SIZE])
{
	struct addrinfo hints = {.ai_socktype = SOCK_STREAM}, *found;
	int failed = getaddrinfo(host, NULL, &hints, &found);
	if (failed)
		return attach_why(a, OXE_NOENT, "", "host \"%s\": %s", host, gai_strerror(failed));
	failed = getnameinfo(found->ai_addr, found->ai_addrlen, host, ATTACH_NAME_SIZE, NULL, 0,
			     NI_NUMERICHOST);
	freeaddrinfo(found);
	return failed ? attach_why(a, OXE_SYS, "", "%s", gai_strerror(failed)) : 0;
}

/* Values stand between commas, and must not bring one along. */
static bool is_plain(const char *value)
{
	return !strpbrk(value, ", \t\r\n");
}

static void nqn_of(const struct attach_record *r, char nqn[NVME_NQN_FIELD])
{
	if (r->read_only) /* a snapshot */
		nvme_nqn_of_snapshot(&r->id, nqn);
	else
		nvme_nqn_of_volume(&r->id, nqn);
}

int nvme_connect_text(const struct attach_record *r, const char *host, const char *port, const char *secret,
		      const char *controller_secret, struct text *out)
{
	char nqn[NVME_NQN_FIELD], host_nqn[ATTACH_HOST_NQN_SIZE];
	char host_id[UUID_TEXT_LEN + 1];
	if (nvme_host_names(r, host_nqn, host_id) || !is_plain(host) || !is_plain(port) ||
	    !is_plain(r->host_nqn) || !is_plain(secret) || !is_plain(controller_secret))
		return OXE_INVAL;
	nqn_of(r, nqn);
	text_printf(out,
		    "transport=tcp,traddr=%s,trsvcid=%s,nqn=%s,hostnqn=%s,hostid=%s,"
		    "reconnect_delay=" RECONNECT_DELAY_S ",ctrl_loss_tmo=-1,nr_io_queues=" IO_QUEUES,
		    host, port, nqn, host_nqn, host_id);
	if (*secret)
		text_printf(out, ",dhchap_secret=%s", secret);
	if (*controller_secret)
		text_printf(out, ",dhchap_ctrl_secret=%s", controller_secret);
	return 0;
}

static int secret_read(struct attach *a, const char *file, char secret[SECRET_SIZE])
{
	char message[SECRET_MESSAGE_SIZE];
	char *text = *file ? host_secret_read(file, SECRET_NVME, message) : NULL;
	snprintf(secret, SECRET_SIZE, "%s", text ? text : "");
	secret_text_free(text);
	return *secret || !*file
		       ? 0
		       : attach_why(a, OXE_INVAL, "'oxbow volume allow' creates one", "%s", message);
}

void attach_allow_hint(struct attach *a, const struct attach_record *r, const char *before)
{
	const char *volume = r->volume + (*r->volume == '/');
	snprintf(a->hint, sizeof(a->hint),
		 "%s 'oxbow volume allow %.*s %s --generate-tls-key' on a node, then attach with "
		 "--tls-key-file; without NVMe TLS, use --generate-secret or --name-only, and --plaintext",
		 before, (int)strcspn(volume, "@"), volume, r->host_nqn);
}

static int refused(struct attach *a, const struct attach_record *r, const char *at, int os_errno)
{
	const char *hint = "see 'dmesg' for the kernel's message";
	if (os_errno == ECONNREFUSED || os_errno == EHOSTUNREACH || os_errno == ENETUNREACH ||
	    os_errno == ETIMEDOUT || os_errno == ECONNRESET)
		hint = "is oxbowd running there with --nvme?";
	else if (os_errno == ESRCH)
		hint = "the kernel needs tlshd (ktls-utils) for the TLS handshake, and it is not running";
	else if (os_errno == EACCES && *r->tls_key_file)
		hint = "the TLS handshake failed: the volume's access list has a different key for this "
		       "host, or none; see the oxbowd log on that node";
	else if (os_errno == EACCES || os_errno == EPERM)
		hint = "run it as root";
	else if (os_errno == EINVAL)
		hint = "the kernel does not support one of the options (too old, or built without "
		       "authentication), the volume is not served there, or this host is not allowed; see "
		       "'dmesg'";
	int err =
		attach_why(a, os_errno == ECONNREFUSED ? OXE_CLOSED : err_from_errno(os_errno), hint,
			   "the kernel could not connect to %s at %s: %s", r->volume, at, strerror(os_errno));
	/* EIO is all that the kernel says of a refusal by the target. The CSI driver lists its own NQN, which is a secret. */
	if (os_errno == EIO && strncmp(r->host_nqn, NVME_NQN_CSI_PREFIX, strlen(NVME_NQN_CSI_PREFIX)) != 0)
		attach_allow_hint(a, r, "see 'dmesg'; if it says that this host is not allowed, run");
	return err;
}

/* The same, through TLS. */
static int tls_add(struct attach *a, const struct attach_record *r, const char *nqn, struct text *out)
{
	long serial;
	int err = nvme_tls_key_give(a, r, nqn, &serial);
	if (!err)
		text_printf(out, ",tls,tls_key=%ld", serial);
	return err;
}

/* 0, or an errno. `controller` gets the name of the new one, unless it is NULL. */
static int text_tell(struct attach *a, const struct text *text, char controller[NVME_CONTROLLER_SIZE])
{
	static const char instance[] = "instance=";
	char path[ATTACH_PATH_SIZE], said[64] = "";
	path_format(path, "%s/nvme-fabrics", a->dev);
	int fd = open(path, O_RDWR | O_CLOEXEC);
	ssize_t n = fd < 0 ? -1 : write(fd, text->data, text->len_bytes);
	if (n >= 0 && controller)
		n = read(fd, said, sizeof(said) - 1);
	int failed = n < 0 ? errno : 0;
	if (fd >= 0)
		close(fd);
	if (!controller)
		return failed == EALREADY ? 0 : failed;
	if (!failed && strncmp(said, instance, strlen(instance)) != 0)
		return EPROTO;
	snprintf(controller, NVME_CONTROLLER_SIZE, "nvme%u",
		 (unsigned)strtoul(said + strlen(instance), NULL, 10));
	return failed;
}

int nvme_discovery_connect(struct attach *a, const struct attach_record *r, const char *at,
			   char controller[NVME_CONTROLLER_SIZE])
{
	char host[ATTACH_NAME_SIZE], port[8];
	struct text text = {0};
	if (nvme_address_split(at, host, port))
		return attach_why(a, OXE_INVAL, "use HOST:PORT or [HOST]:PORT",
				  "\"%s\" is not a valid address", at);
	int failed, err = nvme_host_resolve(a, host);
	text_printf(&text,
		    "transport=tcp,traddr=%s,trsvcid=%s,nqn=" NVME_NQN_DISCOVERY
		    ",hostnqn=%s,hostid=%s,ctrl_loss_tmo=0",
		    host, port, r->host_nqn, r->host_id);
	if (!err && *r->tls_key_file)
		err = tls_add(a, r, NVME_NQN_DISCOVERY, &text);
	if (!err && (failed = text_tell(a, &text, controller)))
		err = refused(a, r, at, failed);
	text_free(&text);
	return err;
}

int nvme_connect(struct attach *a, const struct attach_record *r, const char *at, const char *via,
		 bool by_tls)
{
	char host[ATTACH_NAME_SIZE], port[8];
	char secret[SECRET_SIZE], controller_secret[SECRET_SIZE] = "", nqn[NVME_NQN_FIELD];
	struct text text = {0};
	int failed = 0, err = secret_read(a, r->secret_file, secret);
	if (!err)
		err = secret_read(a, r->controller_secret_file, controller_secret);
	if (!err && (nvme_address_split(via, host, port) ||
		     nvme_connect_text(r, host, port, secret, controller_secret, &text)))
		err = attach_why(a, OXE_INVAL, "",
				 "the address, host NQN or secret contains a comma or space");
	nqn_of(r, nqn);
	if (!err && by_tls)
		err = tls_add(a, r, nqn, &text);
	if (!err && (failed = text_tell(a, &text, NULL)))
		err = refused(a, r, at, failed);
	a->connect_errno = failed;
	explicit_bzero(secret, sizeof(secret));
	explicit_bzero(controller_secret, sizeof(controller_secret));
	if (text.data)
		explicit_bzero(text.data, text.len_bytes);
	text_free(&text);
	return err;
}

/* ---- the way --------------------------------------------------------------------------------------------------------- */

static int look(struct attach *a, const struct attach_record *r, struct attach_device *out)
{
	struct nvme_found f;
	struct stat st;
	char path[ATTACH_NAME_SIZE];
	nvme_find(a, &r->id, &f);
	snprintf(path, sizeof(path), "%s/%s", a->dev, f.block);
	if (!f.controller_count || !*f.block)
		return OXE_NOENT;
	snprintf(out->path, sizeof(out->path), "%s", path);
	snprintf(out->probe, sizeof(out->probe), "%s", path);
	return stat(path, &st) == 0 ? 0 : OXE_NOENT;
}

static void attribute_write(const struct attach *a, const char *controller, const char *name,
			    const char *value)
{
	char path[ATTACH_PATH_SIZE];
	path_format(path, "%s/class/nvme/%s/%s", a->sys, controller, name);
	int fd = open(path, O_WRONLY | O_CLOEXEC);
	if (fd < 0)
		return;
	if (write(fd, value, strlen(value)) < 0) {
		/* a controller that is just going; who waits for the effect sees */
	}
	close(fd);
}

void nvme_disconnect(const struct attach *a, const char *controller)
{
	attribute_write(a, controller, "delete_controller", "1");
}

/* One that was made by hand may be given up some time; one to a node that is none any more is. */
static void connections_settle(struct attach *a, const struct attach_record *r,
			       const struct attach_paths *paths)
{
	struct nvme_found f;
	nvme_find(a, &r->id, &f);
	for (unsigned i = 0; i < f.controller_count; i++) {
		if (path_is_left_over(paths, f.addresses[i], f.is_live[i]) || path_is_spare(paths, &f, i)) {
			nvme_disconnect(a, f.controllers[i]);
			continue;
		}
		attribute_write(a, f.controllers[i], "ctrl_loss_tmo", "-1");
		attribute_write(a, f.controllers[i], "fast_io_fail_tmo", "-1");
		attribute_write(a, f.controllers[i], "reconnect_delay", RECONNECT_DELAY_S);
	}
}

bool nvme_revoked_disconnect(struct attach *a, const struct attach_record *r)
{
	struct nvme_found f;
	bool is_any_down = false;
	if (r->by != ATTACH_BY_NVME)
		return false;
	nvme_find(a, &r->id, &f);
	for (unsigned i = 0; i < f.controller_count; i++)
		is_any_down |= !f.is_live[i];
	if (!is_any_down || !attach_is_revoked(a, r))
		return false;
	for (unsigned i = 0; i < f.controller_count; i++)
		nvme_disconnect(a, f.controllers[i]);
	return true;
}

bool attach_multipath_is_off(const struct attach *a)
{
	char path[ATTACH_PATH_SIZE];
	path_format(path, "%s/module/nvme_core/parameters", a->sys);
	bool has_parameters = access(path, F_OK) == 0;
	path_format(path, "%s/module/nvme_core/parameters/multipath", a->sys);
	if (access(path, F_OK) == 0)
		return attribute_is(path, "N");
	/* A kernel without multipath lacks that parameter, but so does one that always has it (RHEL 10). Only the latter has this one. */
	path_format(path, "%s/module/nvme_core/parameters/iopolicy", a->sys);
	return has_parameters && access(path, F_OK) != 0;
}

static int connect_all(struct attach *a, struct attach_record *r)
{
	struct nvme_found f;
	struct attach_paths paths;
	paths_refresh(a, r, &paths);
	nvme_find(a, &r->id, &f);
	/* The recorded addresses are about to be tried, and a host name may have been pointed at the other site. */
	uint32_t stamp = 0;
	if (!*paths.now && !paths.is_complete && !a->has_given_paths && r->phase == ATTACH_MADE &&
	    !memchr(f.is_live, true, f.controller_count) && attach_stamp(a, &r->id) &&
	    attach_cluster_check(a, r, r, r->at, &stamp))
		return OXE_BUSY;
	/* V13: all paths of a device have one token. */
	r->unleased_token = lease_token_is_unleased(&f.token) ? f.token : (struct uuid){0};
	bool is_token_unknown = false;
	if (!f.controller_count && !r->lease && !r->read_only && a->leases &&
	    strlen(r->host_nqn) + LEASE_SUFFIX_LEN <= NVME_NQN_MAX) {
		r->unleased_token = a->leases->unleased_token(a, r);
		is_token_unknown = uuid_is_nil(&r->unleased_token) && !nvme_unleased_token_ask(a, r);
	}
	int err = r->phase == ATTACH_INTENDED && !f.controller_count ? route_begin(a, r) : 0;
	/* Made by hand, at an address that nobody else knows of: that is the way that was chosen. */
	if (!err && (*paths.now || !f.controller_count))
		err = paths_connect(a, r, &f);
	if (!err && is_token_unknown)
		attach_note(a,
			    "%s: no node answered for its lease, so this device could write again after "
			    "another host's exclusive lease; detach it and attach it again",
			    r->volume);
	if (!err && !paths.is_complete && !attach_multipath_is_off(a))
		paths_follow_nodes(a, r, &paths);
	if (!err)
		connections_settle(a, r, &paths);
	return err;
}

/* A way that cannot be had is no reason to complain of a disk that is there; it was told of. */
static void adopt(struct attach *a, struct attach_record *r)
{
	if (connect_all(a, r) == OXE_BUSY)
		attach_note(a, "%s; %s", a->why, a->hint);
}

int nvme_multipath_check(struct attach *a, const struct attach_record *r)
{
	static const char problem[] = "native NVMe multipath is off, so I/O would hang after a fail-over";
	if (!attach_multipath_is_off(a) || !strchr(r->at, ' '))
		return 0;
	if (r->phase == ATTACH_MADE) { /* a device that the host had before is better than none */
		attach_note(a, "%s: %s; boot with nvme_core.multipath=Y", r->volume, problem);
		return 0;
	}
	return attach_why(a, OXE_UNSUPPORTED,
			  "boot with nvme_core.multipath=Y, or do without fail-over: name only the primary "
			  "with --at HOST:PORT",
			  "cannot attach %s: %s", r->volume, problem);
}

static int make(struct attach *a, struct attach_record *r)
{
	struct attach_device d;
	int err = nvme_multipath_check(a, r);
	if (!err)
		err = connect_all(a, r);
	if (err)
		return err == OXE_IO ? nvme_second_writer_check(a, r) ?: err : err;
	struct deadline end = deadline_in(READY_TIMEOUT_MS), usual = deadline_in(READY_USUAL_MS);
	while (look(a, r, &d) != 0 && deadline_wait(&usual))
		;
	/* Only the primary refuses a second writer. The other paths connect, and lead to no device. */
	err = look(a, r, &d) == 0 ? 0 : nvme_second_writer_check(a, r);
	if (err)
		return err;
	while (look(a, r, &d) != 0) {
		if (!deadline_wait(&end))
			return attach_why(a, OXE_TIMEOUT, "see 'dmesg' for the kernel's message",
					  "%s is connected, but no block device appeared", r->volume);
	}
	snprintf(r->device, sizeof(r->device), "%s", d.path);
	return 0;
}

static int unmake(struct attach *a, const struct attach_record *r, int claim, bool force)
{
	struct nvme_found f;
	struct deadline end = deadline_in(GONE_TIMEOUT_MS);
	(void)force;
	do {
		nvme_find(a, &r->id, &f);
		for (unsigned i = 0; i < f.controller_count; i++)
			nvme_disconnect(a, f.controllers[i]);
		if (claim >= 0) /* the disk stays as long as it is open */
			close(claim);
		claim = -1;
		nvme_find(a, &r->id, &f);
		if (!f.controller_count && !*f.block)
			return 0;
	} while (deadline_wait(&end));
	return attach_why(a, OXE_TIMEOUT, "", "the kernel has not released %s",
			  f.controller_count ? f.controllers[0] : f.block);
}

const struct attach_way attach_way_nvme = {.look = look, .make = make, .adopt = adopt, .unmake = unmake};
