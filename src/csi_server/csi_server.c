/*
 * csi_server.c: the driver that Kubernetes talks to, one on each node: gRPC on a unix socket in front of the verbs of src/control/csi.
 *
 * Each call has a thread, from the question to the answer (call_slots.h). Two about one volume at once are not done: the second is told to
 * come again (ABORTED), as the specification wants it. What the driver knows is with the daemon and on the host: it may be killed at any time.
 */
#include "csi_server/csi_server.h"

#include "base/log.h"
#include "control/csi/csi.h"
#include "client/oxbow_client.h"
#include "csi_server/call_slots.h"
#include "csi_server/csi_files.h"
#include "csi_server/freezer.h"
#include "csi_server/give_way.h"
#include "csi_server/shares.h"
#include "csi_server/upkeep.h"

#include <errno.h>
#include <fcntl.h>
#include <grpc/byte_buffer_reader.h>
#include <grpc/grpc.h>
#include <grpc/grpc_security.h>
#include <grpc/support/alloc.h>
#include <limits.h>
#include <pthread.h>
#include <spawn.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/random.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#define FILES_WANTED	 (16UL * CALL_SLOTS)
#define STREAMS_MAX	 8 /* a stream keeps its thread for as long as its reader likes */
#define OUTPUT_MAX_BYTES (64 * MiB)
#define NOTE_MAX_BYTES	 256

static const char *daemon_socket;
static char notes_dir[PATH_MAX];
static grpc_server *server;

/* ---- the outside --------------------------------------------------------------------------------------------------------------- */

static int outside_ask(void *ctx, const char *method, const char *target, const struct js *body,
		       struct js **out)
{
	struct answer answer;
	client_call(ctx, method, target, body, CLIENT_RESEND, &answer);
	int status = answer.status;
	*out = answer.body;
	answer.body = NULL;
	answer_free(&answer);
	return status;
}

static char *file_read(int fd)
{
	off_t end = lseek(fd, 0, SEEK_END);
	size_t size_bytes = end > 0 ? u64_min((uint64_t)end, OUTPUT_MAX_BYTES) : 0;
	char *text = mem_zalloc(size_bytes + 1);
	ssize_t len = pread(fd, text, size_bytes, 0);
	text[len > 0 ? len : 0] = '\0';
	return text;
}

/* What a program says goes to memory: nobody has to read while it runs. */
static int outside_run(void *ctx, const char *const *words, const char *input, char **output)
{
	posix_spawn_file_actions_t actions;
	int files[2] = {memfd_create("out", MFD_CLOEXEC), memfd_create("err", MFD_CLOEXEC)}, status = -1;
	pid_t pid;
	(void)ctx;
	posix_spawn_file_actions_init(&actions);
	int in = input ? memfd_create("in", MFD_CLOEXEC) : -1;
	if (input && pwrite(in, input, strlen(input), 0) == (ssize_t)strlen(input))
		posix_spawn_file_actions_adddup2(&actions, in, 0);
	else
		posix_spawn_file_actions_addopen(&actions, 0, "/dev/null", O_RDONLY, 0);
	posix_spawn_file_actions_adddup2(&actions, files[0], 1);
	posix_spawn_file_actions_adddup2(&actions, files[1], 2);
	int err = posix_spawnp(&pid, words[0], &actions, NULL, (char *const *)words, environ);
	posix_spawn_file_actions_destroy(&actions);
	if (!err)
		while (waitpid(pid, &status, 0) < 0 && errno == EINTR)
			continue;
	status = err ? 127 : WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
	*output = err ? mem_strdup(strerror(err)) : file_read(files[status ? 1 : 0]);
	if (in >= 0)
		close(in);
	close(files[0]);
	close(files[1]);
	return status;
}

/* A note is a symbolic link in a directory beside the socket: it appears whole or not at all. */
static char *outside_note_get(void *ctx, const char *key)
{
	char path[2 * PATH_MAX], text[NOTE_MAX_BYTES] = "";
	(void)ctx;
	snprintf(path, sizeof(path), "%s/%s", notes_dir, key);
	return readlink(path, text, sizeof(text) - 1) > 0 ? mem_strdup(text) : NULL;
}

static const char *outside_note_set(void *ctx, const char *key, const char *text)
{
	char path[2 * PATH_MAX];
	(void)ctx;
	snprintf(path, sizeof(path), "%s/%s", notes_dir, key);
	if (unlink(path) != 0 && errno != ENOENT)
		return strerror(errno);
	if (text && ((mkdir(notes_dir, 0700) != 0 && errno != EEXIST) || symlink(text, path) != 0))
		return strerror(errno);
	return NULL;
}

/* Begins the work of a driver that mounts volumes. */
static void mounts_serve(void)
{
	static const struct csi_outside outside = {outside_ask, outside_run, outside_note_get,
						   outside_note_set, NULL};
	freezer_serve();
	upkeep_serve(daemon_socket, &outside);
}

/* ---- one call a volume ------------------------------------------------------------------------------------------------------------- */

/* What the question is about, by the first of these that it has. */
static const char *subject_of(const struct csi_verb *verb, const ProtobufCMessage *in)
{
	static const char *const names[] = {"volume_id", "source_volume_id", "snapshot_id",
					    "group_snapshot_id", "name"};
	/* Of the calls that change nothing, only this one touches the volume's device. */
	const bool may_wait =
		verb->is_of_volume || strcmp(verb->path, "/csi.v1.Node/NodeGetVolumeStats") == 0;
	for (size_t i = 0; may_wait && i < ARRAY_COUNT(names); i++) {
		const ProtobufCFieldDescriptor *field =
			protobuf_c_message_descriptor_get_field_by_name(verb->in, names[i]);
		if (field)
			return *(const char *const *)((const uint8_t *)in + field->offset);
	}
	return "";
}

/* ---- a call ------------------------------------------------------------------------------------------------------------------------ */

struct worker {
	grpc_completion_queue *queue;
	struct csi_outside outside;
	grpc_call *call;
	char *path;
	unsigned index;
	bool has_sent; /* a message of this call, and so its initial metadata */
};

static bool wait_done(grpc_completion_queue *queue)
{
	grpc_event event = grpc_completion_queue_next(queue, gpr_inf_future(GPR_CLOCK_REALTIME), NULL);
	return event.type == GRPC_OP_COMPLETE && event.success;
}

static bool batch_run(struct worker *w, grpc_call *call, const grpc_op *ops, size_t count)
{
	return grpc_call_start_batch(call, ops, count, w, NULL) == GRPC_CALL_OK && wait_done(w->queue);
}

static ProtobufCMessage *question_read(struct worker *w, grpc_call *call, const struct csi_verb *verb)
{
	grpc_byte_buffer *buffer = NULL;
	grpc_byte_buffer_reader reader;
	grpc_op receive = {.op = GRPC_OP_RECV_MESSAGE, .data.recv_message.recv_message = &buffer};
	if (!batch_run(w, call, &receive, 1) || !buffer || !verb ||
	    !grpc_byte_buffer_reader_init(&reader, buffer)) {
		grpc_byte_buffer_destroy(buffer);
		return NULL;
	}
	grpc_slice slice = grpc_byte_buffer_reader_readall(&reader);
	ProtobufCMessage *in = protobuf_c_message_unpack(verb->in, NULL, GRPC_SLICE_LENGTH(slice),
							 GRPC_SLICE_START_PTR(slice));
	grpc_slice_unref(slice);
	grpc_byte_buffer_reader_destroy(&reader);
	grpc_byte_buffer_destroy(buffer);
	return in;
}

static grpc_byte_buffer *buffer_of(const ProtobufCMessage *message)
{
	grpc_slice slice = grpc_slice_malloc(protobuf_c_message_get_packed_size(message));
	protobuf_c_message_pack(message, GRPC_SLICE_START_PTR(slice));
	grpc_byte_buffer *buffer = grpc_raw_byte_buffer_create(&slice, 1);
	grpc_slice_unref(slice);
	return buffer;
}

/* Blocks while the reader's window is full. */
static bool stream_send(struct csi_call *c, const ProtobufCMessage *message)
{
	struct worker *w = container_of(c->outside, struct worker, outside);
	grpc_byte_buffer *buffer = buffer_of(message);
	grpc_op ops[2] = {{.op = GRPC_OP_SEND_MESSAGE, .data.send_message.send_message = buffer},
			  {.op = GRPC_OP_SEND_INITIAL_METADATA}};
	bool is_sent = batch_run(w, w->call, ops, w->has_sent ? 1 : 2);
	w->has_sent = true;
	grpc_byte_buffer_destroy(buffer);
	return is_sent;
}

static void answer_send(struct worker *w, grpc_call *call, const ProtobufCMessage *out, int code,
			const char *message)
{
	int cancelled;
	grpc_byte_buffer *buffer = NULL;
	grpc_slice text = grpc_slice_from_copied_string(message);
	grpc_op ops[4] = {
		{.op = GRPC_OP_SEND_INITIAL_METADATA},
		{.op = GRPC_OP_RECV_CLOSE_ON_SERVER, .data.recv_close_on_server.cancelled = &cancelled},
		{.op = GRPC_OP_SEND_STATUS_FROM_SERVER,
		 .data.send_status_from_server = {.status = (grpc_status_code)code,
						  .status_details = &text}}};
	if (!code) {
		buffer = buffer_of(out);
		ops[3] = (grpc_op){.op = GRPC_OP_SEND_MESSAGE, .data.send_message.send_message = buffer};
	}
	(void)batch_run(w, call, ops + w->has_sent, (code ? 3u : 4u) - w->has_sent);
	grpc_byte_buffer_destroy(buffer);
	grpc_slice_unref(text);
}

static void verb_run(struct worker *w, grpc_call *call, const struct csi_verb *verb,
		     const ProtobufCMessage *in)
{
	const char *subject = subject_of(verb, in);
	struct csi_call c = {.outside = &w->outside, .send = stream_send};
	uint8_t random[sizeof(c.id)] = {0};
	(void)!getrandom(random, sizeof(random), 0);
	c.id = uuid_from_random(random);
	ProtobufCMessage *out = mem_zalloc(verb->out->sizeof_message);
	protobuf_c_message_init(verb->out, out);
	int64_t other_ms = 0;
	if (!call_subject_claim(w->index, verb->is_of_volume ? CALL_CHANGES : CALL_LOOKS, subject,
				&other_ms)) {
		char *message = mem_printf(
			"another operation is in progress for this volume or snapshot: retry later%s",
			other_ms < CALL_SLOW_MS
				? ""
				: "; if it waits for an unavailable volume, 'oxbow status' says why");
		answer_send(w, call, NULL, CSI_ABORTED, message);
		free(message);
		free(out);
		return;
	}
	csi_call_run(&c, verb, in, out);
	call_subject_release(w->index);
	answer_send(w, call, out, (int)c.code, c.message);
	if (verb->is_of_volume)
		LOG_AT(c.code ? LOG_LEVEL_WARN : LOG_LEVEL_INFO, "csi.call", c.code ? c.message : "done",
		       F_STR("verb", verb->path), F_STR("of", subject), F_U64("code", c.code));
	csi_call_free(&c);
	free(out);
}

static void call_serve(struct worker *w, grpc_call *call, const char *path)
{
	const struct csi_verb *verb = csi_verb_find(path);
	static atomic_uint streams;
	bool is_stream = csi_has_prefix(path, "/csi.v1.SnapshotMetadata/");
	w->has_sent = false;
	if (csi_has_prefix(path, "/csi.v1.Node/"))
		mounts_serve();
	give_way_note_call(path, daemon_socket);
	ProtobufCMessage *in = question_read(w, call, verb);
	if (is_stream && ++streams > STREAMS_MAX)
		answer_send(w, call, NULL, CSI_NO_ROOM,
			    "too many metadata streams are open: retry when one has ended");
	else if (in)
		verb_run(w, call, verb, in);
	else
		answer_send(w, call, NULL, verb ? CSI_INVALID : CSI_UNIMPLEMENTED,
			    verb ? "the request is malformed" : "this driver does not implement that call");
	if (is_stream)
		streams--;
	if (in)
		protobuf_c_message_free_unpacked(in, NULL);
}

static void *worker_main(void *arg)
{
	struct worker *w = arg;
	if (!w->outside.ctx) {
		w->outside = (struct csi_outside){outside_ask, outside_run, outside_note_get,
						  outside_note_set, client_new(daemon_socket)};
		/* Each comes from a kind and a name, which the driver keeps unique. */
		client_ids_are_new(w->outside.ctx);
	}
	call_serve(w, w->call, w->path);
	gpr_free(w->path);
	grpc_call_unref(w->call);
	if (w->index >= CALLS_WORKING_MAX) { /* only the slots in daily use keep a connection */
		client_free(w->outside.ctx);
		w->outside.ctx = NULL;
	}
	call_slot_end(w->index);
	return NULL;
}

static _Noreturn void calls_accept(grpc_completion_queue *arrivals)
{
	static struct worker workers[CALL_SLOTS];
	for (;;) {
		const unsigned slot = call_slot_await();
		struct worker *w = &workers[slot];
		grpc_call_details details;
		grpc_metadata_array metadata;
		pthread_t thread;
		if (!w->queue)
			*w = (struct worker){.index = slot,
					     .queue = grpc_completion_queue_create_for_next(NULL)};
		grpc_call_details_init(&details);
		grpc_metadata_array_init(&metadata);
		const bool has_call = grpc_server_request_call(server, &w->call, &details, &metadata,
							       w->queue, arrivals, w) == GRPC_CALL_OK &&
				      wait_done(arrivals);
		w->path = has_call ? grpc_slice_to_c_string(details.method) : NULL;
		grpc_call_details_destroy(&details);
		grpc_metadata_array_destroy(&metadata);
		if (!has_call)
			continue;
		call_slot_begin(slot);
		if (pthread_create(&thread, NULL, worker_main, w) == 0) {
			pthread_detach(thread);
			continue;
		}
		grpc_call_cancel_with_status(
			w->call, GRPC_STATUS_UNAVAILABLE,
			"the driver cannot start a thread: check its limits on processes and memory", NULL);
		gpr_free(w->path);
		grpc_call_unref(w->call);
		call_slot_end(slot);
	}
}

/* ---- serving ------------------------------------------------------------------------------------------------------------------------ */

/* "unix:///a/b" -> "/a/b", which an earlier process may have left. */
static const char *path_of(const char *endpoint)
{
	const char *path = endpoint + 5;
	return strncmp(path, "//", 2) == 0 ? path + 2 : path;
}

int csi_serve(const char *endpoint, const char *socket_path)
{
	struct rlimit files;
	if (getrlimit(RLIMIT_NOFILE, &files) == 0 && files.rlim_cur < FILES_WANTED) {
		files.rlim_cur = u64_min(FILES_WANTED, files.rlim_max);
		setrlimit(RLIMIT_NOFILE, &files);
	}
	daemon_socket = socket_path;
	csi_settings.files = &csi_host_files;
	grpc_init();
	server = grpc_server_create(NULL, NULL);
	grpc_completion_queue *arrivals = grpc_completion_queue_create_for_next(NULL);
	grpc_server_register_completion_queue(server, arrivals, NULL);
	snprintf(notes_dir, sizeof(notes_dir), "%s.mounts", path_of(endpoint));
	static char frozen_dir[PATH_MAX];
	static const struct csi_outside programs = {.run = outside_run};
	prctl(PR_SET_DUMPABLE, 0); /* calls carry passphrases */
	snprintf(frozen_dir, sizeof(frozen_dir), "%s.frozen", path_of(endpoint));
	freezer_start(frozen_dir, daemon_socket, &programs);
	if (access(notes_dir, F_OK) == 0) /* it has staged volumes before */
		mounts_serve();
	shares_start(
		notes_dir, daemon_socket,
		&(struct csi_outside){outside_ask, outside_run, outside_note_get, outside_note_set, NULL});
	unlink(path_of(endpoint));
	if (!grpc_server_add_http2_port(server, endpoint, grpc_insecure_server_credentials_create())) {
		fprintf(stderr,
			"oxbow-csi: cannot listen on %s: check that the directory exists and is writable\n",
			endpoint);
		return 1;
	}
	grpc_server_start(server);
	LOG_INFO("csi.listening", "listening for CSI calls", F_STR("address", endpoint),
		 F_STR("daemon", daemon_socket));
	calls_accept(arrivals);
}
