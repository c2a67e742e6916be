/*
 * oxbowd_keys.c: where master keys come from: files, a systemd credential, a command, Kubernetes Secrets.
 *
 * A source that cannot be read keeps the keys that it gave last, so an outage of a key service stops no volume.
 */
#include "daemon/oxbowd.h"

#include "base/base64.h"
#include "base/log.h"
#include "data/export/keyring.h"
#include "host/host_command.h"

#include <fcntl.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

#define CREDENTIAL_NAME "oxbow-master-key"
#define SECRET_LABEL	"oxbow.storage%2Fmaster-key"
#define COMMAND_MS	10000
#define REMOTE_POLL_NS	(30 * NS_PER_S)
#define REMOTE_RETRY_NS (4 * NS_PER_S)
#define CAUSE_SIZE	200
#define READ_MAX_BYTES	(KEYRING_TEXT_MAX_BYTES + 1)

struct source {
	/* Fills `ring`, or `error`. Suspends. */
	void (*read)(struct source *s, struct keyring *ring);
	const char *place;  /* a path or a command */
	bool is_remote;	    /* asking it costs somebody else work */
	bool is_credential; /* systemd guards it, whatever its mode */
	bool was_exposed;
	uint64_t due_ns;
	struct keyring keys;
	char error[NODE_WORDS_SIZE];
};

static struct {
	struct rt *rt;
	const struct kube_config *kube;
	struct kube_client *client;
	struct source sources[OPTION_LIST_MAX + 3];
	size_t count;
} all;

/* ---- files and commands, on a worker thread ---- */

struct reading {
	const char *place;
	char bytes[READ_MAX_BYTES];
	size_t len_bytes;
	bool is_exposed; /* a file that every user may read or write */
	char cause[100];
};

static void file_run(void *arg)
{
	struct reading *r = arg;
	int fd = open(r->place, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	ssize_t n = fd < 0 ? -1 : 1;
	struct stat st;
	r->is_exposed =
		fd >= 0 && fstat(fd, &st) == 0 && S_ISREG(st.st_mode) && (st.st_mode & (S_IROTH | S_IWOTH));
	while (n > 0 && r->len_bytes < sizeof(r->bytes))
		if ((n = read(fd, r->bytes + r->len_bytes, sizeof(r->bytes) - r->len_bytes)) > 0)
			r->len_bytes += (size_t)n;
	if (n < 0)
		snprintf(r->cause, sizeof(r->cause), "%m");
	if (fd >= 0)
		close(fd);
}

static void command_run(void *arg)
{
	struct reading *r = arg;
	struct host_command command = {r->place, COMMAND_MS, r->bytes, sizeof(r->bytes)};
	host_command_run(&command);
	r->len_bytes = command.len_bytes;
	snprintf(r->cause, sizeof(r->cause), "%s", command.cause);
}

/* As keyring_parse. A cause that names its line is put in `room`. */
static const char *keys_parse(struct keyring *ring, const char *name, const void *bytes, size_t len_bytes,
			      char room[CAUSE_SIZE])
{
	uint32_t line;
	const char *cause = keyring_parse_located(ring, name, bytes, len_bytes, &line);
	if (!line)
		return cause;
	snprintf(room, CAUSE_SIZE, "line %u: %s", line, cause);
	return room;
}

static void offloaded_read(struct source *s, void (*run)(void *), const char *shown, struct keyring *ring)
{
	struct reading *r = mem_zalloc(sizeof(*r));
	char name[100], room[CAUSE_SIZE];
	r->place = s->place;
	rt_offload(run, r);
	const char *cause = *r->cause
				    ? r->cause
				    : keys_parse(ring, MASTER_KEY_DEFAULT_NAME, r->bytes, r->len_bytes, room);
	if (r->is_exposed && !s->was_exposed && !s->is_credential)
		LOG_WARN("master_key.exposed",
			 "other users can read or write a master key file; run 'chmod o-rw' on it",
			 F_STR("path", s->place));
	s->was_exposed = r->is_exposed;
	if (cause)
		snprintf(s->error, sizeof(s->error), "cannot read a master key from %s: %s",
			 text_escape(name, sizeof(name), shown, ""), cause);
	explicit_bzero(r, sizeof(*r));
	free(r);
}

static void file_read(struct source *s, struct keyring *ring)
{
	offloaded_read(s, file_run, s->place, ring);
}

/* The command's text may hold a token. */
static void command_read(struct source *s, struct keyring *ring)
{
	offloaded_read(s, command_run, "--master-key-command", ring);
}

/* ---- Kubernetes ---- */

static const char *secret_field_parse(const char *base64, const char *name, struct keyring *ring,
				      char room[CAUSE_SIZE])
{
	size_t length = strlen(base64), len_bytes;
	uint8_t *bytes = mem_zalloc(BASE64_BYTES_MAX(length) + 1);
	const char *cause = base64_decode(base64, length, bytes, &len_bytes)
				    ? "it is not base64"
				    : keys_parse(ring, name, bytes, len_bytes, room);
	explicit_bzero(bytes, BASE64_BYTES_MAX(length));
	free(bytes);
	return cause;
}

static const char *secret_parse(const struct js *secret, struct keyring *ring, char room[CAUSE_SIZE])
{
	const char *name = kube_metadata(secret, "name"),
		   *key = js_text(js_get(js_get(secret, "data"), "key"));
	const char *previous = js_text(js_get(js_get(secret, "data"), "previous-key"));
	if (pool_name_check(name))
		return "its name is longer than 63 characters";
	const char *cause = key ? secret_field_parse(key, name, ring, room) : "it has no entry \"key\"";
	return !cause && previous && *previous ? secret_field_parse(previous, name, ring, room) : cause;
}

/* Each Secret counts as a source: one that is malformed keeps its keys, and does not hold the others back. */
static void secrets_read(struct source *s, struct keyring *ring)
{
	struct kube_reply reply;
	char *path = mem_printf("/api/v1/namespaces/%s/secrets?labelSelector=%s", all.kube->namespace,
				SECRET_LABEL);
	if (!all.client)
		all.client = kube_client_new(all.kube);
	int err = kube_list(all.client, &(struct kube_request){.method = "GET", .path = path}, &reply);
	free(path);
	if (err) {
		snprintf(s->error, sizeof(s->error), "cannot list the Secrets with master keys: %.200s",
			 reply.message);
		return;
	}
	const struct js *items = js_get(reply.body, "items");
	for (size_t i = 0; i < js_length(items); i++) {
		uint32_t count = ring->count;
		char room[CAUSE_SIZE];
		const char *name = kube_metadata(js_at(items, i), "name"),
			   *cause = secret_parse(js_at(items, i), ring, room);
		if (!cause)
			continue;
		snprintf(s->error, sizeof(s->error), "cannot read a master key from Secret %.63s: %s", name,
			 cause);
		ring->count = count;
		for (uint32_t k = 0; k < s->keys.count && ring->count < KEYRING_KEYS_MAX; k++)
			if (strcmp(s->keys.keys[k].name, name) == 0)
				ring->keys[ring->count++] = s->keys.keys[k];
	}
	s->keys = *ring;
	js_free(reply.body);
}

/* ---- all of them ---- */

static void keys_load(void *ctx, bool is_urgent, struct keyring *out, char *words)
{
	(void)ctx;
	for (struct source *s = all.sources; s < all.sources + all.count; s++) {
		if (is_urgent || rt_now_ns(all.rt) >= s->due_ns) {
			struct keyring fresh = {0};
			s->error[0] = '\0';
			s->read(s, &fresh);
			if (!*s->error)
				s->keys = fresh;
			explicit_bzero(&fresh, sizeof(fresh));
			if (s->is_remote)
				s->due_ns =
					rt_now_ns(all.rt) + (*s->error ? REMOTE_RETRY_NS : REMOTE_POLL_NS);
		}
		if (!keyring_append(out, &s->keys))
			snprintf(words, NODE_WORDS_SIZE, "a node can have at most %u master keys",
				 KEYRING_KEYS_MAX);
		if (*s->error && !*words)
			memcpy(words, s->error, NODE_WORDS_SIZE);
	}
}

void keys_platform(const struct daemon_options *options, struct rt *rt, struct node_platform *platform)
{
	const char *credentials = getenv("CREDENTIALS_DIRECTORY");
	char *credential = credentials ? mem_printf("%s/" CREDENTIAL_NAME, credentials) : NULL;
	all.rt = rt;
	all.kube = &options->master_key_kube;
	for (size_t i = 0; i < options->master_key_file_count; i++)
		all.sources[all.count++] = (struct source){file_read, options->master_key_files[i]};
	if (credential && access(credential, F_OK) == 0)
		all.sources[all.count++] = (struct source){file_read, credential, .is_credential = true};
	else
		free(credential);
	if (options->master_key_command)
		all.sources[all.count++] = (struct source){command_read, options->master_key_command, true};
	if (options->master_key_secrets)
		all.sources[all.count++] = (struct source){secrets_read, "", true};
	if (!all.count)
		return;
	/* Keys are in OpenSSL's memory, on stacks and in registers, so no dump could leave them out. Unlike RLIMIT_CORE, this also holds where
	 * dumps go to a program. */
	prctl(PR_SET_DUMPABLE, 0);
	platform->master_keys_load = keys_load;
}
