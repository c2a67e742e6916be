/*
 * volume_image.c: `volume import` and `volume export`. The file is on this host, and the data goes through the API in pieces of a MiB,
 * several at once.
 *
 * Each request stands alone and can be repeated, so a copy outlasts a restart of the daemon and a change of primary.
 */
#include "volume_image.h"

#include "base/block_hash.h"
#include "base/bytes.h"
#include "base/size.h"
#include "cli/oxbow_verbs.h"
#include "image_file.h"
#include "image_source.h"

#include <ctype.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <strings.h>
#include <time.h>
#include <unistd.h>

#define PIECE_BYTES	 MiB
#define PIECES		 8u /* under way: half of what a node asks another at once */
#define BLOCK_BYTES	 (4 * KiB)
#define NAME_MAX_BYTES	 63u
#define PATIENCE_S	 60 /* with a daemon that is away, or a volume that is unavailable */
#define HEARTBEAT_S	 3
#define CLEANUP_LIMIT_MS 10000

static volatile sig_atomic_t is_interrupted;

/* The request that undoes unfinished work if the program ends early. */
static struct {
	struct cli *cli;
	char *target; /* of a DELETE; NULL: there is nothing to undo */
	const char *otherwise;
} undo;

/* A piece has a thread and a connection of its own for its first attempt. All else, and so each repeat and each failure, is the main thread's. */
static struct piece {
	struct client *client;
	pthread_t thread;
	bool has_thread;
	char *target;  /* NULL: the place is free */
	uint8_t *data; /* of an import */
	uint64_t offset_bytes, len_bytes;
	struct answer answer;
} pieces[PIECES];
static unsigned pieces_begun;

static void piece_join(struct piece *p)
{
	if (p->has_thread)
		pthread_join(p->thread, NULL);
	p->has_thread = false;
}

static void on_signal(int number)
{
	(void)number;
	is_interrupted = 1;
}

static void undo_run(void)
{
	struct answer a;
	for (struct piece *p = pieces; p < pieces + PIECES; p++) /* they have the volume open */
		piece_join(p);
	if (!undo.target)
		return;
	client_time_limit_set(undo.cli->client, CLEANUP_LIMIT_MS);
	client_call(undo.cli->client, "DELETE", undo.target, NULL, CLIENT_ONCE, &a);
	if (a.status != 204 && a.status != 404 &&
	    a.status != 403) /* who may not undo it could not begin it */
		show_remark(undo.cli, "%s", undo.otherwise);
	answer_free(&a);
}

/* Takes `target`. A second signal ends the program at once. */
static void undo_set(struct cli *cli, char *target, const char *otherwise)
{
	const struct sigaction action = {.sa_handler = on_signal, .sa_flags = SA_RESETHAND | SA_RESTART};
	undo.cli = cli;
	undo.target = target;
	undo.otherwise = otherwise;
	atexit(undo_run);
	sigaction(SIGINT, &action, NULL);
	sigaction(SIGTERM, &action, NULL);
	if (signal(SIGHUP, SIG_IGN) != SIG_IGN) /* nohup */
		sigaction(SIGHUP, &action, NULL);
}

static void undo_clear(void)
{
	free(undo.target);
	undo.target = NULL;
}

static time_t patience_s = PATIENCE_S;

static void interruption_check(const struct cli *cli)
{
	if (!is_interrupted)
		return;
	bar_clear(cli);
	fail(EXIT_FAILED, "", "interrupted");
}

/* Repeats a request until its answer is a good one. The routes .../data take and give bytes, and the others JSON. Takes target and body. */
static struct answer ask(struct cli *cli, const char *method, char *target, struct js *body, const void *data,
			 size_t len_bytes)
{
	struct answer a;
	bool is_data = strstr(target, "/data?") != NULL;
	for (time_t until_s = 0;; usleep(250 * 1000)) {
		interruption_check(cli);
		if (!is_data)
			client_call(cli->client, method, target, body, CLIENT_ONCE, &a);
		else
			client_call_bytes(cli->client, method, target, data, len_bytes, &a);
		if (a.status >= 200 && a.status <= 299)
			break;
		if (!until_s)
			until_s = clock_s() + patience_s;
		if ((a.status != 0 && a.status != 503) || clock_s() >= until_s) {
			bar_clear(cli);
			if (a.status == 404 && undo.target && strcmp(method, "GET") == 0)
				fail(EXIT_FAILED, "repeat the command",
				     "the export's temporary snapshot is gone: its job was cancelled, or "
				     "this command was suspended");
			fail_answer(cli, &a);
		}
		answer_free(&a);
	}
	js_free(body);
	free(target);
	return a;
}

static const char *piece_method(const struct piece *p)
{
	return p->data ? "PUT" : "GET";
}

static void *piece_main(void *arg)
{
	struct piece *p = arg;
	client_call_bytes(p->client, piece_method(p), p->target, p->data, p->len_bytes, &p->answer);
	return NULL;
}

/* The place for the next piece. The oldest has it, so that is finished first: repeated if need be, and written to `export` unless that is NULL. */
static struct piece *piece_next(struct cli *cli, struct image_file *export)
{
	struct piece *p = &pieces[pieces_begun % PIECES];
	interruption_check(cli);
	if (!p->target)
		return p;
	piece_join(p);
	if (p->answer.status < 200 || p->answer.status > 299) {
		answer_free(&p->answer);
		p->answer = ask(cli, piece_method(p), p->target, NULL, p->data, p->len_bytes);
	} else {
		free(p->target);
	}
	p->target = NULL;
	if (export && p->answer.raw.len_bytes != p->len_bytes)
		fail(EXIT_FAILED, "", "the daemon sent an invalid response");
	if (export)
		image_file_write(export, p->answer.raw.data, p->offset_bytes, p->len_bytes);
	return p;
}

/* `p` is from piece_next. Takes `target`. */
static void piece_begin(struct cli *cli, struct piece *p, char *target, uint64_t offset_bytes,
			uint64_t len_bytes)
{
	assert(p == &pieces[pieces_begun % PIECES] && !p->target);
	if (!p->client)
		p->client = client_new(client_socket(cli->client));
	answer_free(&p->answer);
	p->target = target;
	p->offset_bytes = offset_bytes;
	p->len_bytes = len_bytes;
	if (pthread_create(&p->thread, NULL, piece_main, p) != 0)
		fail(EXIT_FAILED, "", "cannot start a thread");
	p->has_thread = true;
	pieces_begun++;
}

static void pieces_end(struct cli *cli, struct image_file *export)
{
	for (unsigned i = 0; i < PIECES; i++, pieces_begun++) {
		struct piece *p = piece_next(cli, export);
		answer_free(&p->answer);
		if (p->client)
			client_free(p->client);
		free(p->data);
		*p = (struct piece){0};
	}
}

/* NULL: --image-format is not given. */
static const enum image_format *format_option(const struct cli *cli, bool is_import)
{
	static const enum image_format formats[] = {IMAGE_RAW,	IMAGE_QCOW2, IMAGE_VMDK,
						    IMAGE_VHDX, IMAGE_VHD,   IMAGE_VDI};
	const char *text = cli->values[OPT_IMAGE_FORMAT];
	if (!text)
		return NULL;
	for (size_t i = 0; i < (is_import ? ARRAY_COUNT(formats) : 2); i++)
		if (strcasecmp(text, image_format_name(formats[i])) == 0)
			return &formats[i];
	fail(EXIT_USAGE, "qemu-img converts other formats", "--image-format must be %s, not \"%s\"",
	     is_import ? "raw, qcow2, vmdk, vhdx, vhd or vdi" : "raw or qcow2", text);
}

/* The file's name without its directory; *extension is at its last dot, or its end. */
static const char *base_name(const char *path, const char **extension)
{
	const char *slash = strrchr(path, '/'), *base = slash ? slash + 1 : path, *dot = strrchr(base, '.');
	*extension = dot && dot > base ? dot : base + strlen(base);
	return base;
}

static bool is_one_of(const char *extension, const char *const *list)
{
	while (*list && strcasecmp(extension, *list) != 0)
		list++;
	return *list != NULL;
}

/* ---- import ---- */

/* What is imported byte for byte keeps the extension that says what it is. */
static void name_from_file(const struct cli *cli, const char *path, bool is_said_raw,
			   char name[NAME_MAX_BYTES + 1])
{
	static const char *const dropped[] = {".raw", ".img", ".qcow2", ".qcow", ".iso", ".bin", ".dd", NULL};
	static const char *const unpacked[] = {".gz",	".xz",	".zst", ".bz2", ".vmdk",
					       ".vhdx", ".vhd", ".vdi", NULL};
	char *copy = mem_strdup(path);
	const char *end, *base = base_name(copy, &end);
	size_t len_bytes = 0;
	bool drops_letters = false;
	for (; !is_said_raw && is_one_of(end, unpacked); base = base_name(copy, &end))
		copy[end - copy] = '\0';
	if (!is_one_of(end, dropped))
		end += strlen(end);
	for (const char *p = base; p < end && len_bytes < NAME_MAX_BYTES; p++) {
		drops_letters |= !isascii(*p);
		if (isalnum((unsigned char)*p) || *p == '_' || (*p == '.' && len_bytes))
			name[len_bytes++] = *p;
		else if (len_bytes && name[len_bytes - 1] != '-')
			name[len_bytes++] = '-';
	}
	while (len_bytes && name[len_bytes - 1] == '-')
		len_bytes--;
	name[len_bytes] = '\0';
	if (!len_bytes)
		fail(EXIT_USAGE, "give a name: oxbow volume import FILE NAME",
		     "cannot make a volume's name from \"%s\"", base);
	if (drops_letters) /* scripts know the volume by this name, so it stays */
		show_warning(cli,
			     "a volume's name has only ASCII letters, so this one is %s. To change it: oxbow "
			     "volume rename %s NEW",
			     name, name);
	free(copy);
}

/* Before a long download. The daemon decides whatever is in doubt: an unfinished import, a repeat, or a namesake in another pool. */
static void name_free_check(struct cli *cli, const char *name)
{
	struct answer has = daemon_get_any(cli, "/v1/volumes/", name, ""), own = {0};
	const char *pool = js_path_text(has.body, "pool");
	if (*pool && !cli->values[OPT_POOL])
		client_call(cli->client, "GET", "/v1/pools", NULL, CLIENT_ONCE, &own);
	const bool is_same_place =
		!*pool || (cli->values[OPT_POOL] ? strcmp(pool, cli->values[OPT_POOL]) == 0
						 : js_length(js_get(own.body, "pools")) == 1);
	if (has.status == 200 && is_same_place && !cli->values[OPT_ID] &&
	    js_path_is(has.body, "name", name) && !js_is_object(js_get(has.body, "restore")))
		fail(EXIT_FAILED, "give another name: oxbow volume import FILE NAME",
		     "a volume named \"%s\" already exists", name);
	answer_free(&own);
	answer_free(&has);
}

static struct js *import_request(struct cli *cli, const char *name, const struct image_file *file)
{
	char size[SIZE_TEXT_MAX];
	struct js *body = js_object();
	js_set_text(body, "name", name);
	body_set_id(cli, body, "id");
	js_set_u64(body, "size_bytes", u64_align_up(file->size_bytes, BLOCK_BYTES));
	body_set_size(cli, body);
	if (js_path_u64(body, "size_bytes") < file->size_bytes)
		fail(EXIT_USAGE, "leave out --size, or give a larger one",
		     "the disk in %s has %s (%llu bytes), which is more than --size", file->path,
		     size_format(file->size_bytes, size), (unsigned long long)file->size_bytes);
	if (cli->values[OPT_POOL])
		js_set_text(body, "pool", cli->values[OPT_POOL]);
	if (cli->values[OPT_COPIES])
		js_set_text(body, "copies", cli->values[OPT_COPIES]);
	body_set_wish(cli, body);
	body_set_labels(cli, body);
	body_set_encryption(cli, body);
	if (cli->values[OPT_BLOCK_SIZE])
		js_set_u64(body, "block_size_bytes",
			   quantity_value(NULL, cli->values[OPT_BLOCK_SIZE], "--block-size",
					  (struct quantity_form){QUANTITY_SIZE, 0, 4096}));
	return body;
}

/* The repeat of a finished import is refused. *volume is then replaced by that volume. */
static bool import_is_done(struct cli *cli, const struct js *request, struct answer *volume)
{
	if (!answer_reason_is(volume, "AlreadyImported"))
		return false;
	struct answer has = daemon_get_any(cli, "/v1/volumes/", js_path_text(request, "id"), "?all=true");
	const bool is_done = has.status == 200 && !js_is_object(js_get(has.body, "restore"));
	answer_free(is_done ? volume : &has);
	if (is_done)
		*volume = has;
	return is_done;
}

/* Holes are not sent, so what an earlier command has left would show in those of a changed image. */
static struct answer import_restart(struct cli *cli, const struct js *request)
{
	struct answer a;
	struct js *restart = js_copy(request);
	js_set_bool(restart, "restart", true);
	client_call(cli->client, "POST", "/v1/imports", restart, CLIENT_RESEND, &a);
	js_free(restart);
	return a;
}

/* Sends the image to the import `id`, unless that is NULL. Returns a hash of the disk, which is the same in every format, and is stored. */
static uint32_t image_copy(struct cli *cli, struct image_file *file, const struct data_runs *data,
			   const char *name, const char *id, uint64_t *sent_bytes)
{
	uint64_t done_bytes = 0, hash = 0;
	for (const struct data_run *run = data->runs; run < data->runs + data->count; run++) {
		uint64_t end_bytes = u64_align_up(run->offset_bytes + run->len_bytes, BLOCK_BYTES);
		for (uint64_t at = u64_align_down(run->offset_bytes, BLOCK_BYTES), step; at < end_bytes;
		     at += step) {
			bool has_data = false;
			step = u64_min(PIECE_BYTES, end_bytes - at);
			struct piece *p = piece_next(cli, NULL);
			uint8_t *piece = p->data = p->data ?: mem_alloc(PIECE_BYTES);
			image_file_read(file, piece, at, step);
			for (uint64_t i = 0; i < step; i += BLOCK_BYTES) {
				if (bytes_are_zero(piece + i, BLOCK_BYTES))
					continue;
				hash += le64_get(block_hash(at + i, piece + i, BLOCK_BYTES).low);
				has_data = true;
			}
			if (id && has_data) {
				piece_begin(cli, p,
					    mem_printf("/v1/imports/%s/data?offset_bytes=%llu", id,
						       (unsigned long long)at),
					    at, step);
				*sent_bytes += step;
			}
			bar_draw(cli, name, done_bytes += step, data->total_bytes);
		}
	}
	pieces_end(cli, NULL);
	return (uint32_t)u64_or((uint32_t)hash, 1);
}

static struct js *commit_request(uint32_t hash)
{
	struct js *body = js_object();
	js_set_u64(body, "image_hash", hash);
	return body;
}

/* Fails if the finished import is known to be of another image. */
static void same_image_check(struct cli *cli, const char *id, uint32_t hash)
{
	struct answer a;
	struct js *body = commit_request(hash);
	char *target = target_of("/v1/imports/", id, "/commit");
	client_call(cli->client, "POST", target, body, CLIENT_RESEND, &a);
	bar_clear(cli);
	if (a.status != 200)
		fail_answer(cli, &a);
	answer_free(&a);
	free(target);
	js_free(body);
}

int volume_import(struct cli *cli)
{
	static char otherwise[2 * NAME_MAX_BYTES + 120];
	char derived[NAME_MAX_BYTES + 1], id[UUID_TEXT_LEN + 1], size[SIZE_TEXT_MAX], sent[SIZE_TEXT_MAX];
	struct image_file file;
	struct data_runs data;
	const enum image_format *format = format_option(cli, true);
	char *source = image_source_name(cli->args[0]);
	if (cli->arg_count < 2 && strcmp(cli->args[0], "-") == 0)
		fail(EXIT_USAGE, "oxbow volume import - NAME", "a volume from standard input needs a name");
	struct answer reached =
		daemon_ask(cli, "GET", mem_strdup("/v1/version"), NULL); /* before a long download */
	answer_free(&reached);
	if (cli->arg_count < 2)
		name_from_file(cli, source, format && *format == IMAGE_RAW, derived);
	const char *name = cli->arg_count < 2 ? derived : cli->args[1];
	name_free_check(cli, name);
	image_file_open(&file, cli, cli->args[0], source, format);
	struct js *request = import_request(cli, name, &file);
	struct answer a;
	image_file_runs(&file, &data);
	client_call(cli->client, "POST", "/v1/imports", request, CLIENT_RESEND, &a);
	if (a.status == 200 && cli->values[OPT_ID]) {
		answer_free(&a);
		a = import_restart(cli, request);
	}
	if (cli->values[OPT_ID] && import_is_done(cli, request, &a)) {
		same_image_check(cli, js_path_text(request, "id"),
				 image_copy(cli, &file, &data, name, NULL, NULL));
		js_free(request);
		free(data.runs);
		image_file_close(&file);
		free(source);
		show_warnings_of(cli, a.body);
		show_done(cli, &a, "volume %s already exists with this id; nothing was copied",
			  js_path_text(a.body, "name"));
		return answer_done(&a);
	}
	if (a.status != 200 && a.status != 201)
		fail_answer(cli, &a);
	show_warnings_of(cli, a.body);
	snprintf(id, sizeof(id), "%s", js_path_text(a.body, "id"));
	js_free(request);
	answer_free(&a);
	snprintf(otherwise, sizeof(otherwise),
		 "Volume %.63s is incomplete and is not served. To delete it: oxbow volume delete %.63s",
		 name, name);
	undo_set(cli, target_of("/v1/imports/", id, ""), otherwise);

	uint64_t sent_bytes = 0;
	const uint32_t hash = image_copy(cli, &file, &data, name, id, &sent_bytes);
	free(data.runs);
	image_file_close(&file);

	a = ask(cli, "POST", target_of("/v1/imports/", id, "/commit"), commit_request(hash), NULL, 0);
	undo_clear();
	bar_clear(cli);
	show_done(cli, &a, "volume %s%s%s imported from %s: %s, %s copied\n%s", js_path_text(a.body, "pool"),
		  *js_path_text(a.body, "pool") ? "/" : "", js_path_text(a.body, "name"), file.path,
		  size_format(js_path_u64(a.body, "size_bytes"), size), size_format(sent_bytes, sent),
		  js_path_text(a.body, "uris.0"));
	free(source);
	return answer_done(&a);
}

/* ---- export ---- */

/* Tells the export's job that its snapshot is still needed. A thread, because a write to the file may block for long. */
static struct {
	struct client *client;
	char *target;
	_Atomic uint64_t done_bytes, total_bytes;
	bool must_stop;
	pthread_t thread;
	pthread_mutex_t lock;
	pthread_cond_t stopped;
} heartbeat = {.lock = PTHREAD_MUTEX_INITIALIZER, .stopped = PTHREAD_COND_INITIALIZER};

static void *heartbeat_main(void *arg)
{
	(void)arg;
	pthread_mutex_lock(&heartbeat.lock);
	while (!heartbeat.must_stop) {
		struct timespec until = {.tv_sec = clock_s() + HEARTBEAT_S};
		if (pthread_cond_clockwait(&heartbeat.stopped, &heartbeat.lock, CLOCK_MONOTONIC, &until) !=
		    ETIMEDOUT)
			continue;
		struct answer a;
		struct js *body = js_object();
		js_set_u64(body, "done_bytes", heartbeat.done_bytes);
		js_set_u64(body, "total_bytes", heartbeat.total_bytes);
		client_call(heartbeat.client, "PATCH", heartbeat.target, body, CLIENT_ONCE, &a);
		answer_free(&a);
		js_free(body);
	}
	pthread_mutex_unlock(&heartbeat.lock);
	return NULL;
}

static void heartbeat_stop(void)
{
	if (!heartbeat.client)
		return;
	pthread_mutex_lock(&heartbeat.lock);
	heartbeat.must_stop = true;
	pthread_cond_signal(&heartbeat.stopped);
	pthread_mutex_unlock(&heartbeat.lock);
	pthread_join(heartbeat.thread, NULL);
	client_free(heartbeat.client);
	free(heartbeat.target);
	heartbeat.client = NULL;
}

/* Has a temporary snapshot taken, and returns it. */
static struct answer export_begin(struct cli *cli, const char *volume_id, const char *node_id)
{
	char id[UUID_TEXT_LEN + 1];
	struct js *body = js_object();
	js_set_text(body, "id", new_id(id));
	js_set_text(body, "volume", volume_id);
	js_set_text(body, "node", node_id);
	undo_set(cli, target_of("/v1/exports/", id, ""),
		 "Oxbow deletes the export's temporary snapshot by itself.");
	struct answer a = ask(cli, "POST", mem_strdup("/v1/exports"), body, NULL, 0);
	heartbeat.client = client_new(client_socket(cli->client));
	heartbeat.target = mem_strdup(undo.target);
	client_time_limit_set(heartbeat.client, 2000L * HEARTBEAT_S);
	if (pthread_create(&heartbeat.thread, NULL, heartbeat_main, NULL) != 0)
		fail(EXIT_FAILED, "", "cannot start a thread");
	atexit(heartbeat_stop);
	return a;
}

static enum image_format export_format(const struct cli *cli, const char *path)
{
	static const char *const qcow2[] = {".qcow2", ".qcow", NULL};
	static const char *const others[] = {".vmdk", ".vhd", ".vhdx", ".vdi", ".qed", ".ova", ".tar", ".tgz",
					     ".zip",  ".gz",  ".xz",   ".zst", ".bz2", ".lz4", ".7z",  NULL};
	const enum image_format *given = format_option(cli, false);
	const char *extension;
	(void)base_name(path, &extension);
	if (!given && is_one_of(extension, others))
		fail(EXIT_USAGE,
		     "name it NAME.raw or NAME.qcow2 and convert that, or say which it is with "
		     "--image-format",
		     "cannot write a %s file: the formats are raw and qcow2", extension);
	return given ? *given : is_one_of(extension, qcow2) ? IMAGE_QCOW2 : IMAGE_RAW;
}

/* Nothing holds a user's snapshot between two reads, so it can be deleted and its id used again. */
static void snapshot_same_check(struct cli *cli, const char *ref, const struct js *first)
{
	struct answer now = ask(cli, "GET", mem_printf("/v1/snapshots/%s?all=true", ref), NULL, NULL, 0);
	if (strcmp(js_path_text(now.body, "created"), js_path_text(first, "created")) != 0) {
		bar_clear(cli);
		fail(EXIT_FAILED, "repeat the command", "snapshot %s was replaced during the export",
		     cli->args[0]);
	}
	answer_free(&now);
}

static void snapshot_runs(struct cli *cli, const char *ref, struct data_runs *out)
{
	*out = (struct data_runs){0};
	uint64_t at = 0;
	for (bool has_more = true; has_more;) {
		struct answer a =
			ask(cli, "GET",
			    mem_printf("/v1/volumes/%s/extents?all=true&limit=10000&offset_bytes=%llu", ref,
				       (unsigned long long)at),
			    NULL, NULL, 0);
		const struct js *extents = js_get(a.body, "extents");
		if (!js_is_array(extents))
			fail(EXIT_FAILED, "", "the daemon sent an invalid response");
		for (size_t i = 0; i < js_length(extents); i++) {
			const struct js *e = js_at(extents, i);
			if (!js_true(js_get(e, "zero")))
				data_runs_add(out, js_path_u64(e, "offset_bytes"),
					      js_path_u64(e, "length_bytes"));
		}
		has_more = js_u64(js_get(a.body, "next_offset_bytes"), &at);
		answer_free(&a);
	}
}

int volume_export(struct cli *cli)
{
	const char *path = cli->args[1];
	if (strcmp(path, "-") == 0)
		fail(EXIT_USAGE, "give the name of a file", "an image cannot be written to a pipe");
	enum image_format format = export_format(cli, path);
	char *snapshot_name, *volume_ref = split_at(cli->args[0], &snapshot_name);
	char size[SIZE_TEXT_MAX], copied[SIZE_TEXT_MAX];
	struct image_file file;
	struct data_runs data;
	struct answer snapshot;
	cli->reaches_other_nodes = true; /* it only reads */
	struct answer volume = daemon_get(cli, "/v1/volumes/", volume_ref, "");
	const char *volume_id = js_path_text(volume.body, "id"),
		   *node_id = js_path_text(volume.body, "node_id");
	if (snapshot_name)
		snapshot = daemon_get(cli, "/v1/snapshots/", cli->args[0], "");
	/* The file first, so that a mistake in its name costs no snapshot. */
	image_file_create(&file, path, format,
			  js_path_u64(snapshot_name ? snapshot.body : volume.body, "size_bytes"),
			  cli->values[OPT_REPLACE_FILE] != NULL);
	if (strcmp(js_path_text(volume.body, "health"), "faulted") == 0) /* it does not return by itself */
		patience_s = 0;
	if (!snapshot_name)
		snapshot = export_begin(cli, volume_id, node_id);
	patience_s = PATIENCE_S;
	if (js_path_u64(snapshot.body, "size_bytes") != file.size_bytes)
		fail(EXIT_FAILED, "repeat the command", "the size of volume \"%s\" has just changed",
		     volume_ref);
	char *ref = mem_printf("%s@%s", volume_id, js_path_text(snapshot.body, "id"));
	snapshot_runs(cli, ref, &data);

	heartbeat.total_bytes = data.total_bytes;
	if (!data.count) { /* the audit trail knows an export by its reads */
		struct answer a =
			ask(cli, "GET",
			    mem_printf("/v1/snapshots/%s/data?node=%s&offset_bytes=0&length_bytes=%llu", ref,
				       node_id, (unsigned long long)u64_min(4 * KiB, file.size_bytes)),
			    NULL, NULL, 0);
		answer_free(&a);
	}
	for (const struct data_run *run = data.runs; run < data.runs + data.count; run++) {
		for (uint64_t done = 0, step; done < run->len_bytes; done += step) {
			step = u64_min(PIECE_BYTES, run->len_bytes - done);
			const uint64_t at = run->offset_bytes + done;
			piece_begin(
				cli, piece_next(cli, &file),
				mem_printf(
					"/v1/snapshots/%s/data?node=%s&offset_bytes=%llu&length_bytes=%llu",
					ref, node_id, (unsigned long long)at, (unsigned long long)step),
				at, step);
			heartbeat.done_bytes += step;
			bar_draw(cli, cli->args[0], atomic_load(&heartbeat.done_bytes), data.total_bytes);
		}
	}
	pieces_end(cli, &file);
	if (snapshot_name)
		snapshot_same_check(cli, ref, snapshot.body);
	heartbeat_stop();
	undo_run();
	undo_clear();
	image_file_commit(&file);
	bar_clear(cli);

	struct answer result = {.status = 200, .body = js_object()};
	js_set_text(result.body, "volume", js_path_text(volume.body, "name"));
	js_set_text(result.body, "snapshot", snapshot_name ? js_path_text(snapshot.body, "name") : NULL);
	js_set_text(result.body, "file", path);
	js_set_text(result.body, "format", format == IMAGE_RAW ? "raw" : "qcow2");
	js_set_u64(result.body, "size_bytes", file.size_bytes);
	js_set_u64(result.body, "copied_bytes", data.total_bytes);
	answer_reprint(&result);
	show_done(cli, &result, "%s exported to %s: %s, %s, %s copied", cli->args[0], path,
		  js_path_text(result.body, "format"), size_format(file.size_bytes, size),
		  size_format(data.total_bytes, copied));
	free(ref);
	free(data.runs);
	free(volume_ref);
	answer_free(&snapshot);
	answer_free(&volume);
	return answer_done(&result);
}
