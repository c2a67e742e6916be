/*
 * routes_transfer.c: see routes_transfer.h.
 *
 * Clients send and get plain bytes. The two routes with data pass a request on themselves: as bytes too, or in base64 to a node that takes only text.
 */
#include "control/api/routes_transfer.h"

#include "base/base64.h"
#include "control/api/routes_schedules.h"
#include "control/api/routes_restore.h"
#include "control/api/volume_requests.h"
#include "control/record/labels.h"
#include "control/cluster/cluster.h"
#include "control/peer/peer.h"
#include "control/restore/transfer.h"
#include "rt/bulk.h"

#define BASE64_PIECE_BYTES (128 * KiB)
static_assert(BASE64_TEXT_SIZE(BASE64_PIECE_BYTES) + API_TARGET_MAX_BYTES + KiB < PEER_QUESTION_MAX_BYTES,
	      "it fits");

static int id_param(struct call *c, struct uuid *id)
{
	return uuid_parse(param(c, 0), id)
		       ? why_set(&c->why, OXE_INVAL, "\"%.80s\" is not a UUID", param(c, 0))
		       : 0;
}

static int volume_answer(struct call *c, const struct uuid *id, bool created)
{
	char text[UUID_TEXT_LEN + 1];
	struct node_volume v;
	int err = node_volume_get(c->api->node, uuid_format(id, text), &v, &c->why);
	if (!err)
		result_created(c, created, show_volume(c->api, &v));
	return err;
}

/* Only its own node knows a local volume, and the client says which that is. */
static int other_node_name(struct call *c, int err)
{
	struct uuid id;
	if (err != OXE_NOENT || !arg_is_set(c, "node") || node_argument(c, &id) ||
	    uuid_equal(&id, node_id(c->api->node)))
		return err;
	err = why_set(&c->why, OXE_NOTREADY, "the volume's node is unreachable");
	c->why.elsewhere_id = id;
	return err;
}

/* ---- between nodes ---- */

struct coding {
	uint8_t *data;
	size_t len_bytes;
	char *text;
	size_t text_bytes;
	int err;
};

static void encode_run(void *arg)
{
	struct coding *k = arg;
	base64_encode(k->data, k->len_bytes, k->text);
}

static void decode_run(void *arg)
{
	struct coding *k = arg;
	k->err = base64_decode(k->text, k->text_bytes, k->data, &k->len_bytes);
}

/* To be free()d. */
static char *encode(const void *data, size_t len_bytes)
{
	struct coding k = {.data = (uint8_t *)data,
			   .len_bytes = len_bytes,
			   .text = mem_alloc(BASE64_TEXT_SIZE(len_bytes))};
	rt_offload_bulk(encode_run, &k);
	return k.text;
}

/* To be free()d; NULL if it is no base64. */
static uint8_t *decode(const char *text, size_t text_bytes, size_t *len_bytes)
{
	struct coding k = {.text = (char *)text, .text_bytes = text_bytes};
	k.data = mem_alloc_aligned(RT_IO_ALIGN, u64_align_up(BASE64_BYTES_MAX(text_bytes) + 1, RT_IO_ALIGN));
	rt_offload_bulk(decode_run, &k);
	*len_bytes = k.len_bytes;
	if (k.err)
		free(k.data);
	return k.err ? NULL : k.data;
}

static bool is_elsewhere(const struct call *c, int err)
{
	return err && !c->request->is_passed_on && !uuid_is_nil(&c->why.elsewhere_id);
}

static bool takes_bytes(const struct call *c, const struct uuid *node_id)
{
	return facts_node_has(node_facts(c->api->node), node_id, FEATURE_IMAGES_AS_BYTES);
}

static bool is_in_base64(const struct call *c)
{
	return c->request->is_passed_on && !c->request->has_bytes;
}

/* Asks that node, with another target, and `data` (which may be NULL) for a body. Its refusal becomes this call's. */
static int pass_on(struct call *c, struct uuid node_id, const char *target, const void *data,
		   size_t len_bytes, struct api_reply *reply)
{
	const struct api_request *own = c->request;
	struct api_request request = *own;
	request.target = target;
	request.request_id = NULL;
	request.has_bytes = takes_bytes(c, &node_id);
	request.body = data;
	request.body_len_bytes = len_bytes;
	char *own_body = c->tidy_body;
	c->tidy_body = data && !request.has_bytes ? encode(data, len_bytes) : NULL;
	c->request = &request;
	c->why.elsewhere_id = node_id;
	int err = elsewhere_ask(c, reply);
	free(c->tidy_body);
	c->request = own;
	c->tidy_body = own_body;
	c->why.elsewhere_id = (struct uuid){0};
	if (err)
		return OXE_NOTREADY;
	c->is_recorded = true;
	if (reply->status < 300)
		return 0;
	struct js *refusal = reply->body ? js_load(reply->body, reply->body_len_bytes) : NULL;
	err = OXE_IO;
	for (int known = OX_ERR_BASE + 1; known < OX_ERR_END; known++)
		if (strcmp(document_text(refusal, "error"), err_name(known)) == 0)
			err = known;
	why_set(&c->why, err, "%s", document_text(refusal, "message"));
	why_hint(&c->why, "%s", document_text(refusal, "hint"));
	js_free(refusal);
	api_reply_free(reply);
	return err;
}

/* ---- import ---- */

int imports_create(struct call *c)
{
	struct restore_volume volume = restore_volume_of(c);
	struct volume_repeat repeat;
	enum import_state state;
	volume.spec.lba_bytes = (uint32_t)arg_number(c, "block_size_bytes", 512);
	if (arg_is_set(c, "id"))
		inventory_refresh(c->api->node);
	int err = volume_placement_check(c, &volume.spec);
	if (!err)
		err = local_repeat_route(c, &volume.spec);
	if (!err)
		err = volume_request_check(c, VOLUME_IMPORTED, &volume.spec, &repeat);
	if (!err)
		err = volume_request_end(
			c, import_begin(c->api->restores, &volume, arg_bool(c, "restart"), &state, &c->why),
			&volume.spec, &repeat);
	if (!err && state == IMPORT_FINISHED) {
		err = why_set(&c->why, OXE_EXISTS,
			      "a volume named \"%s\" already exists with this id and these settings",
			      *repeat.name ? repeat.name : volume.spec.name);
		c->why.reason = "AlreadyImported";
	}
	if (!err && js_length(c->labels))
		err = labels_change(c->api->node, &volume.spec.id, c->labels, &c->why);
	if (!err)
		err = volume_answer(c, &volume.spec.id, state == IMPORT_CREATED);
	if (err)
		return err;
	volume_repeat_warn(c, &repeat);
	namesakes_warn(c, false);
	scheduled_result_warn(c);
	restored_volume_warn(c, &volume.spec.id);
	return 0;
}

int import_data_put(struct call *c)
{
	uint64_t offset_bytes = arg_number(c, "offset_bytes", 0);
	size_t len_bytes = c->request->body_len_bytes;
	struct uuid id;
	int err = id_param(c, &id);
	if (err)
		return err;
	const uint8_t *data = (const uint8_t *)c->request->body;
	uint8_t *copy = NULL;
	if (is_in_base64(c))
		data = copy = decode(c->request->body, len_bytes, &len_bytes);
	else if (!data || !u64_is_aligned((uintptr_t)data, RT_IO_ALIGN))
		data = copy =
			bulk_copy(mem_alloc_aligned(RT_IO_ALIGN, u64_align_up(len_bytes + 1, RT_IO_ALIGN)),
				  data, len_bytes);
	if (!data)
		return why_set(&c->why, OXE_INVAL, "cannot parse the data that another node forwarded");
	err = import_write(c->api->restores, &id, data, offset_bytes, len_bytes, &c->why);
	if (is_elsewhere(c, err) && len_bytes > 0) {
		const struct uuid primary = c->why.elsewhere_id;
		err = 0;
		for (size_t done = 0, step; !err && done < len_bytes; done += step) {
			struct api_reply reply = {0};
			step = u64_min(len_bytes - done,
				       takes_bytes(c, &primary) ? PEER_DATA_MAX_BYTES : BASE64_PIECE_BYTES);
			char *target = mem_printf("/v1/imports/%s/data?offset_bytes=%llu", param(c, 0),
						  (unsigned long long)offset_bytes + done);
			err = pass_on(c, primary, target, data + done, step, &reply);
			if (!err)
				api_reply_free(&reply);
			free(target);
		}
	}
	free(copy);
	return result_none(c, err);
}

int import_commit_post(struct call *c)
{
	struct uuid id;
	int err = id_param(c, &id);
	if (!err)
		err = local_repeat_route(c, &(struct volume_spec){.id = id});
	if (!err)
		err = import_commit(c->api->restores, &id, (uint32_t)arg_number(c, "image_hash", 0), &c->why);
	return err ? err : volume_answer(c, &id, false);
}

int import_delete(struct call *c)
{
	struct uuid id;
	int err = id_param(c, &id);
	return result_none(c, err ? err : import_abort(c->api->restores, &id, &c->why));
}

/* ---- export ---- */

int exports_create(struct call *c)
{
	const struct uuid id = arg_uuid_or_new(c, "id");
	struct node_snapshot snapshot;
	int err = other_node_name(
		c, export_begin(c->api->restores, &id, arg_text(c, "volume"), &snapshot, &c->why));
	if (err)
		return err;
	c->result = show_snapshot(c->api->node, &snapshot);
	return 0;
}

int export_patch(struct call *c)
{
	struct uuid id;
	int err = id_param(c, &id);
	if (!err)
		err = export_report(c->api->restores, &id, arg_number(c, "done_bytes", 0),
				    arg_number(c, "total_bytes", 0), &c->why);
	return result_none(c, err);
}

int export_delete(struct call *c)
{
	struct uuid id;
	int err = id_param(c, &id);
	return result_none(c, err ? err : export_end(c->api->restores, &id, &c->why));
}

int snapshot_data_get(struct call *c)
{
	size_t len_bytes = arg_number(c, "length_bytes", 0);
	uint8_t *data = mem_alloc_aligned(RT_IO_ALIGN, TRANSFER_PIECE_MAX_BYTES + RT_IO_ALIGN);
	int err = other_node_name(c, export_read(c->api->restores, param(c, 0), data,
						 arg_number(c, "offset_bytes", 0), len_bytes, &c->why));
	if (is_elsewhere(c, err)) {
		struct api_reply reply = {0};
		free(data);
		err = pass_on(c, c->why.elsewhere_id, c->request->target, NULL, 0, &reply);
		if (err)
			return err;
		if (strcmp(reply.content_type, API_BYTES_TYPE) == 0) {
			data = (uint8_t *)reply.body;
			len_bytes = reply.body_len_bytes;
			reply.body = NULL;
		} else {
			data = decode(reply.body ? reply.body : "", reply.body_len_bytes, &len_bytes);
		}
		api_reply_free(&reply);
		if (!data)
			return why_set(&c->why, OXE_IO,
				       "cannot parse the data that the volume's primary sent");
	}
	c->content_type = API_BYTES_TYPE;
	if (!err && !is_in_base64(c)) { /* the reply takes the buffer, so nothing is copied */
		data[len_bytes] = '\0';
		c->text = (struct text){(char *)data, len_bytes, len_bytes + 1};
		return 0;
	}
	if (!err)
		c->text = (struct text){encode(data, len_bytes), BASE64_TEXT_SIZE(len_bytes) - 1,
					BASE64_TEXT_SIZE(len_bytes)};
	free(data);
	return err;
}
