/* forward_wire.c: see forward_wire.h. */
#include "data/forward/forward_wire.h"

#include "base/lease_token.h"

#include <stdio.h>

#define EXTENT_FLAGS (VOL_EXTENT_HOLE | VOL_EXTENT_ZERO | VOL_EXTENT_CHANGED | VOL_EXTENT_LOST)

struct command_wire {
	uint8_t opcode, sqe_flags;
	le16 cid;
	le32 nsid;
	uint8_t since_id[16]; /* dwords 2-5 */
	struct nvme_sgl sgl;
	le64 offset_bytes, len_bytes; /* dwords 10-13 */
	le32 flags, reserved;
};
static_assert(sizeof(struct command_wire) == sizeof(struct nvme_sqe) &&
		      offsetof(struct command_wire, offset_bytes) == offsetof(struct nvme_sqe, cdw10),
	      "a vendor command's entry");

void forward_command_encode(const struct forward_command *c, struct nvme_sqe *out)
{
	struct command_wire w = {.opcode = (uint8_t)c->opcode,
				 .offset_bytes = le64_of(c->offset_bytes),
				 .len_bytes = le64_of(c->len_bytes),
				 .flags = le32_of(c->flags)};
	memcpy(w.since_id, c->since_id.b, sizeof(w.since_id));
	memcpy(out, &w, sizeof(w));
}

int forward_command_decode(const struct nvme_sqe *sqe, uint32_t data_bytes, struct forward_command *out)
{
	struct command_wire w;
	memcpy(&w, sqe, sizeof(w));
	*out = (struct forward_command){.opcode = w.opcode,
					.flags = le32_get(w.flags),
					.offset_bytes = le64_get(w.offset_bytes),
					.len_bytes = le64_get(w.len_bytes)};
	memcpy(out->since_id.b, w.since_id, sizeof(w.since_id));
	if (out->offset_bytes > VOLUME_SIZE_MAX || out->len_bytes > VOLUME_SIZE_MAX - out->offset_bytes)
		return OXE_PROTO;
	switch (out->opcode) {
	case FORWARD_OPEN: /* a later release may send more */
		return data_bytes >= sizeof(struct forward_open_wire) ? 0 : OXE_PROTO;
	case FORWARD_DETOUR:
		return data_bytes >= sizeof(struct forward_detour_wire) ? 0 : OXE_PROTO;
	case FORWARD_STATUS:
		return data_bytes >= sizeof(struct forward_status_wire) ? 0 : OXE_PROTO;
	case FORWARD_READ:
	case FORWARD_WRITE:
		return data_bytes == out->len_bytes ? 0 : OXE_PROTO;
	case FORWARD_EXTENTS:
		return data_bytes >= sizeof(struct forward_extent_wire) ? 0 : OXE_PROTO;
	case FORWARD_SNAPSHOTS:
	case FORWARD_CLOSE:
	case FORWARD_ZERO:
	case FORWARD_TRIM:
	case FORWARD_FLUSH:
		return 0;
	}
	return OXE_UNSUPPORTED;
}

uint32_t forward_error_encode(int err)
{
	return err ? (uint32_t)(err - OX_ERR_BASE) : 0;
}

int forward_error_decode(uint64_t number)
{
	if (number >= OX_ERR_END - OX_ERR_BASE)
		return OXE_PROTO;
	return number ? OX_ERR_BASE + (int)number : 0;
}

static bool is_name(const char name[POOL_NAME_MAX + 1])
{
	return name[POOL_NAME_MAX] == '\0' && pool_name_check(name) == 0;
}

static struct forward_unleased_wire unleased_encode(const struct uuid *token)
{
	if (!lease_token_is_unleased(token))
		return (struct forward_unleased_wire){0};
	return (struct forward_unleased_wire){.is_set = true,
					      .since_generation = le32_of(lease_token_unleased_since(token))};
}

static struct uuid unleased_decode(const struct forward_unleased_wire *w)
{
	return w->is_set ? lease_token_make_unleased(le32_get(w->since_generation)) : (struct uuid){0};
}

void forward_open_encode(const struct engine_wanted *wanted, const struct uuid *key,
			 struct forward_open_wire *out)
{
	*out = (struct forward_open_wire){.accepts_read_only = wanted->client.accepts_read_only,
					  .is_read_only = wanted->client.is_read_only,
					  .unleased = unleased_encode(&wanted->client.token),
					  .host_id = le32_of(wanted->client.host.id),
					  .is_anonymous = wanted->client.host.is_anonymous};
	memcpy(out->key, key->b, sizeof(out->key));
	memcpy(out->node_id, wanted->client.node_id.b, sizeof(out->node_id));
	memcpy(out->generation, wanted->generation.b, sizeof(out->generation));
	if (!out->unleased.is_set)
		memcpy(out->token, wanted->client.token.b, sizeof(out->token));
	memcpy(out->id, wanted->id.b, sizeof(out->id));
	if (uuid_is_nil(&wanted->id))
		snprintf(out->snapshot, sizeof(out->snapshot), "%s", wanted->snapshot);
}

int forward_open_decode(const struct forward_open_wire *w, struct engine_wanted *out, struct uuid *key)
{
	*out = (struct engine_wanted){
		.client = {.accepts_read_only = w->accepts_read_only,
			   .is_read_only = w->is_read_only,
			   .host = {.id = le32_get(w->host_id), .is_anonymous = w->is_anonymous}}};
	memcpy(key->b, w->key, sizeof(w->key));
	memcpy(out->client.node_id.b, w->node_id, sizeof(w->node_id));
	memcpy(out->generation.b, w->generation, sizeof(w->generation));
	memcpy(out->client.token.b, w->token, sizeof(w->token));
	if (uuid_is_nil(&out->client.token))
		out->client.token = unleased_decode(&w->unleased);
	memcpy(out->id.b, w->id, sizeof(w->id));
	if (!uuid_is_nil(&out->id))
		return 0;
	if (!is_name(w->snapshot))
		return OXE_PROTO;
	memcpy(out->snapshot, w->snapshot, sizeof(out->snapshot));
	return 0;
}

void forward_status_encode(const struct engine_grant *grant, struct forward_status_wire *out)
{
	*out = (struct forward_status_wire){.size_bytes = le64_of(grant->info.size_bytes),
					    .lba_bytes = le32_of(grant->info.lba_bytes),
					    .refusal = le32_of(forward_error_encode(grant->refusal)),
					    .is_snapshot = grant->info.read_only,
					    .is_read_only = grant->is_read_only,
					    .stamp = le32_of(grant->content.stamp),
					    .replaced_ns = le64_of(grant->content.replaced_ns)};
	memcpy(out->revert_id, grant->content.revert_id.b, sizeof(out->revert_id));
	memcpy(out->id, grant->info.id.b, sizeof(out->id));
	if (out->is_snapshot)
		snprintf(out->snapshot, sizeof(out->snapshot), "%s", grant->snapshot);
	else
		out->unleased = unleased_encode(&grant->unleased_token);
}

int forward_status_decode(const struct forward_status_wire *w, size_t len_bytes, struct engine_grant *out)
{
	if (len_bytes < sizeof(*w))
		return OXE_PROTO;
	*out = (struct engine_grant){.info = {.size_bytes = le64_get(w->size_bytes),
					      .lba_bytes = le32_get(w->lba_bytes),
					      .read_only = w->is_snapshot},
				     .is_read_only = w->is_read_only || w->is_snapshot,
				     .refusal = forward_error_decode(le32_get(w->refusal))};
	memcpy(out->info.id.b, w->id, sizeof(w->id));
	memcpy(out->content.revert_id.b, w->revert_id, sizeof(w->revert_id));
	out->content.stamp = le32_get(w->stamp);
	out->content.replaced_ns = le64_get(w->replaced_ns);
	const struct vol_info *info = &out->info;
	if ((info->lba_bytes != 512 && info->lba_bytes != 4096) || info->size_bytes > VOLUME_SIZE_MAX ||
	    info->size_bytes % info->lba_bytes || uuid_is_nil(&info->id) || engine_is_lost(out->refusal) ||
	    (w->is_snapshot && !is_name(w->snapshot)))
		return OXE_PROTO;
	if (w->is_snapshot)
		memcpy(out->snapshot, w->snapshot, sizeof(out->snapshot));
	else
		out->unleased_token = unleased_decode(&w->unleased);
	return 0;
}

void forward_extents_encode(const struct vol_extent *extents, size_t count, struct forward_extent_wire *out)
{
	for (size_t i = 0; i < count; i++)
		out[i] = (struct forward_extent_wire){.len_bytes = le64_of(extents[i].len_bytes),
						      .flags = le32_of(extents[i].flags)};
}

int forward_extents_decode(const struct forward_extent_wire *w, size_t len_bytes,
			   const struct engine_request *q)
{
	const size_t count = len_bytes / sizeof(*w);
	uint64_t done_bytes = 0;
	if (len_bytes % sizeof(*w) || count > q->max_extents || (count == 0 && q->len_bytes > 0))
		return OXE_PROTO;
	for (size_t i = 0; i < count; i++) {
		const uint64_t extent_bytes = le64_get(w[i].len_bytes);
		if (extent_bytes == 0 || extent_bytes > q->len_bytes - done_bytes)
			return OXE_PROTO;
		q->extents[i] = (struct vol_extent){q->offset_bytes + done_bytes, extent_bytes,
						    le32_get(w[i].flags) & EXTENT_FLAGS};
		done_bytes += extent_bytes;
	}
	*q->extent_count = count;
	return 0;
}

int forward_snapshots_check(const struct forward_snapshot_wire *w, size_t len_bytes)
{
	for (size_t i = 0; i < len_bytes / sizeof(*w); i++)
		if (!is_name(w[i].name))
			return OXE_PROTO;
	return len_bytes % sizeof(*w) ? OXE_PROTO : 0;
}
