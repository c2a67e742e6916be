/*
 * csi_fuzz.c: any question, and a daemon and a host that answer anything, at any step: each verb ends, with a code and a sentence or with an answer that is whole.
 *
 *     byte 0, 1    the verb, and how long its question is
 *     then         the question; and of each answer which one it is
 */
#include "base/fuzz.h"
#include "control/csi/csi_share.h"

#include <stdlib.h>

#define ID "6b2b5d05-3a7c-4a39-9c5f-0f2b6a0b7f11"

static struct input in;

static int ask(void *ctx, const char *method, const char *target, const struct js *body, struct js **answer)
{
	static const int statuses[] = {200, 200, 200, 200, 201, 204, 400, 404, 409, 500, 503, 507, 0};
	static const char *const answers[] = {
		"{\"id\":\"" ID "\",\"size_bytes\":1048576,\"open_count\":0,\"mirror\":null}",
		"{\"size_bytes\":8192,\"open_count\":1,\"mirror\":{\"is_here\":false,\"home_id\":\"" ID
		"\",\"paths\":[1,2]}}",
		"{\"nodes\":[{\"id\":\"" ID "\",\"name\":\"a\",\"is_this\":true}],\"associations\":[]}",
		"{\"error\":\"EXISTS\",\"message\":\"no\",\"hint\":\"yes\"}",
		"{\"nodes\":[{\"is_this\":true}],\"associations\":[{}],\"size_bytes\":\"x\",\"mirror\":[]}",
		"[]",
		"{\"lease\":{\"holders\":[{}]},\"holders\":[{\"claim\":7}],\"warnings\":[\"old\",1]}",
		"{\"snapshots\":[{\"id\":\"" ID "\",\"name\":\"csi-formatting-" ID "\"},{\"name\":\"s\"}]}",
		"{\"id\":\"" ID "\",\"name\":\"csi-deleted-" ID "\",\"snapshots\":[]}",
		"{\"extents\":[{\"offset_bytes\":0,\"length_bytes\":1048576,\"hole\":true}]}",
		"{\"volumes\":[{\"id\":\"b\",\"health\":\"rebuilding\",\"lease\":{\"holders\":[{\"is_"
		"assigned\":true}]}},{\"id\":\"a\"},7]}",
		"{\"is_served\":true,\"requires_listing\":true,\"hosts\":[{\"nqn\":\"nqn.2026-11.dev.oxbow:"
		"csi:\"},{}],\"left_out\":[\"v\"]}",
	};
	uint8_t n = (uint8_t)take(&in, 1);
	(void)ctx, (void)body;
	if (!*method || *target != '/')
		abort();
	const char *text = n / 16 < ARRAY_COUNT(answers) ? answers[n / 16] : NULL;
	*answer = text ? js_load(text, strlen(text)) : NULL;
	return statuses[n % 16 % ARRAY_COUNT(statuses)];
}

static int run(void *ctx, const char *const *words, const char *input, char **output)
{
	(void)input;
	static const char *const outputs[] = {
		"",
		"{\"attachments\":[{\"id\":\"" ID "\",\"device\":\"/dev/x\",\"state\":\"attached\"}]}",
		"{\"attachments\":[{}]}\n",
		"DEVNAME=/dev/x\nTYPE=ext4\n",
		"DEVNAME=/dev/x\nTYPE=xfs",
		"1048576\n",
		"size used avail\n 1 2 3\n",
		"/a",
		"{\"attachments\":[{\"id\":\"" ID
		"\",\"device\":\"/dev/x\",\"state\":\"revoked\",\"owners\":[\"csi\",1]}]}",
		"{\"error\":\"BUSY\"}",
		"1 2 7:0 / /a rw shared:1 - ext4 /dev/x rw\n3 2 0:5 /x /b\\040c ro - devtmpfs udev rw\n4 \\7",
		"/dev/x (deleted)\n",
		"/sys/block/loop1\n/sys/block/dm-0\nx",
		"1 2 0:9 / /a rw - tmpfs oxbow rw\n3 1 0:8 / /a/nfs rw - nfs4 " ID CSI_SHARE_SOURCE " rw",
	};
	uint8_t n = (uint8_t)take(&in, 1);
	(void)ctx;
	for (; *words; words++)
		if (strlen(*words) > 100000)
			abort();
	*output = n / 16 < ARRAY_COUNT(outputs) ? mem_strdup(outputs[n / 16]) : NULL;
	return n % 4 ? 0 : n % 16 / 4;
}

/* Files hold what programs print. */
static const char *path_resolve(const char *path, char **resolved)
{
	char *text;
	if (run(NULL, CSI_WORDS(path), NULL, &text) == 0 && text) {
		*resolved = text;
		return NULL;
	}
	free(text);
	return "no such file";
}

static const char *file_read(const char *path, size_t max_bytes, char **bytes, size_t *len_bytes)
{
	if (max_bytes <= 4 * KiB && take(&in, 1) % 2) { /* the start of a device */
		*bytes = mem_zalloc(max_bytes + 1);
		*len_bytes = max_bytes;
		memcpy(*bytes, "XFSB", take(&in, 1) % 5);
		(*bytes)[take(&in, 2) % max_bytes] = 1;
		return NULL;
	}
	const char *why = path_resolve(path, bytes);
	if (!why)
		*len_bytes = strlen(*bytes);
	return why;
}

static char *paths_find(const char *pattern)
{
	char *text;
	return path_resolve(pattern, &text) ? mem_strdup("") : text;
}

static bool is_broken(const char *path, bool may_wait)
{
	return strlen(path) % 4 == may_wait;
}

static void unmount_note(const char *path)
{
	assert(path);
}

static const char *directory_make(const char *path)
{
	return *path && take(&in, 1) != 255 ? NULL : "no space";
}

static bool mount_bind(const char *source, const char *target, const char *flags)
{
	return *source && *target && *flags && take(&in, 1) % 2;
}

static char *note_get(void *ctx, const char *key)
{
	static const char *const notes[] = {"block,1 0", "mount,6,ext4,0 0", ID " block,6 ro", " ", "x",
					    "/a"};
	uint8_t n = (uint8_t)take(&in, 1);
	(void)ctx;
	if (strchr(key, '/'))
		abort();
	return n && n <= ARRAY_COUNT(notes) ? mem_strdup(notes[n - 1]) : NULL;
}

static const char *note_set(void *ctx, const char *key, const char *text)
{
	(void)ctx;
	if (strchr(key, '/') || (text && strlen(text) > 200))
		abort();
	return take(&in, 1) == 255 ? "no space" : NULL;
}

static void share_stop(struct csi_call *c, const char *volume_id, const char *path)
{
	if (take(&in, 1) % 4 == 3)
		csi_fail(c, take(&in, 1) % 2 ? CSI_UNAVAILABLE : CSI_INTERNAL, "%s at %s", volume_id, path);
}

static void share_start(struct csi_call *c, const char *path, const Csi__NodeStageVolumeRequest *disk)
{
	if (!protobuf_c_message_check(&disk->base))
		abort();
	share_stop(c, disk->volume_id, path);
}

static void share_look(struct csi_call *c, const char *volume_id, struct csi_share_state *out)
{
	(void)c;
	*out = (struct csi_share_state){take(&in, 1) % 2 ? volume_id : NULL, "3 2 1", "3 2 1"};
}

static void share_await_size(struct csi_call *c, const char *volume_id, uint64_t size_bytes)
{
	share_stop(c, volume_id, size_bytes ? "/a" : "");
}

static bool share_has_files(const char *root)
{
	return *root && take(&in, 1) % 2;
}

static void verb_try(const struct csi_verb *verb, const ProtobufCMessage *question)
{
	static const struct csi_outside outside = {ask, run, note_get, note_set, NULL};
	static const struct csi_sharing sharing = {share_start, share_stop, share_look, share_await_size,
						   share_has_files};
	struct csi_call c = {.outside = &outside};
	csi_sharing = &sharing;
	ProtobufCMessage *out = mem_zalloc(verb->out->sizeof_message);
	protobuf_c_message_init(verb->out, out);
	csi_call_run(&c, verb, question, out);
	if (c.code && !*c.message)
		abort();
	if (!c.code) {
		uint8_t *packed = mem_alloc(protobuf_c_message_get_packed_size(out) + 1);
		protobuf_c_message_pack(out, packed);
		free(packed);
	}
	csi_call_free(&c);
	free(out);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size_bytes);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size_bytes)
{
	in = (struct input){data, data + size_bytes};
	const struct csi_verb *verb = csi_verb_at((size_t)take(&in, 1));
	static const struct csi_files files = {file_read, paths_find,	path_resolve, directory_make,
					       is_broken, unmount_note, unmount_note, mount_bind};
	csi_settings = (struct csi_settings){.files = &files,
					     .has_topology = size_bytes % 2,
					     .max_volumes = size_bytes % 3,
					     .host_tag = "0",
					     .host_secret = "s",
					     .host_secret_file = "/s"};
	size_t len_bytes = u64_min(take(&in, 1), (uint64_t)(in.end - in.at));
	ProtobufCMessage *question =
		verb ? protobuf_c_message_unpack(verb->in, NULL, len_bytes, in.at) : NULL;
	in.at += len_bytes;
	if (question) {
		verb_try(verb, question);
		protobuf_c_message_free_unpacked(question, NULL);
	}
	return 0;
}
