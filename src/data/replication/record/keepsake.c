/* keepsake.c: see keepsake.h. Pure. */
#include "data/replication/record/keepsake.h"

#include "base/bytes.h"
#include "base/crc32c.h"

#define KEEPSAKE_MAGIC	 0x534b584fu /* "OXKS" */
#define KEEPSAKE_VERSION 1u
#define BRIEF_VIEW_MAX                                                                                       \
	704u /* of a view without seals, in which nothing is believed of those that are no members */

struct keepsake_disk {
	le32 magic;
	le32 crc; /* of all bytes, with this field zero */
	le16 version;
	le16 view_bytes, record_bytes;
	le16 reserved; /* zero */
};
static_assert(sizeof(struct keepsake_disk) == 16, "layout");
static_assert(sizeof(struct keepsake_disk) + BRIEF_VIEW_MAX + KEEPSAKE_RECORD_MAX <= KEEPSAKE_BYTES_MAX,
	      "the largest fits");

static void view_make_brief(const struct view *view, struct view *out)
{
	*out = *view;
	view_reserved_restore(out);
	out->seal_count = 0;
	memset(out->seals, 0, sizeof(out->seals));
	for (uint32_t i = 0; i < out->replica_count; i++) {
		if (out->replicas[i].role != VIEW_MEMBER)
			view_replica_unknown(&out->replicas[i]);
		out->replicas[i].bookmark = view->replicas[i].bookmark;
	}
}

uint32_t keepsake_encode(const struct view *view, const void *record, size_t record_bytes,
			 uint8_t bytes[KEEPSAKE_BYTES_MAX])
{
	struct view *brief = mem_alloc(sizeof(*brief));
	struct keepsake_disk head = {.magic = le32_of(KEEPSAKE_MAGIC), .version = le16_of(KEEPSAKE_VERSION)};
	uint8_t *view_bytes = mem_alloc(VIEW_BYTES_MAX);
	view_make_brief(view, brief);
	size_t len_bytes = view_encode(brief, view_bytes);
	assert(len_bytes <= BRIEF_VIEW_MAX);
	memcpy(bytes + sizeof(head), view_bytes, len_bytes);
	record_bytes = record_bytes <= KEEPSAKE_RECORD_MAX ? record_bytes : 0;
	if (record_bytes)
		memcpy(bytes + sizeof(head) + len_bytes, record, record_bytes);
	head.view_bytes = le16_of((uint16_t)len_bytes);
	head.record_bytes = le16_of((uint16_t)record_bytes);
	memcpy(bytes, &head, sizeof(head));
	uint32_t total = (uint32_t)(sizeof(head) + len_bytes + record_bytes);
	head.crc = le32_of(crc32c(0, bytes, total));
	memcpy(bytes, &head, sizeof(head));
	free(view_bytes);
	free(brief);
	return total;
}

int keepsake_decode(const uint8_t *bytes, size_t len_bytes, struct keepsake *out)
{
	struct keepsake_disk head;
	*out = (struct keepsake){0};
	if (len_bytes < sizeof(head) || len_bytes > KEEPSAKE_BYTES_MAX)
		return OXE_CORRUPT;
	memcpy(&head, bytes, sizeof(head));
	if (le32_get(head.magic) != KEEPSAKE_MAGIC ||
	    le32_get(head.crc) != crc32c_around(bytes, len_bytes, offsetof(struct keepsake_disk, crc)))
		return OXE_CORRUPT;
	if (le16_get(head.version) != KEEPSAKE_VERSION)
		return OXE_VERSION;
	size_t view_bytes = le16_get(head.view_bytes), record_bytes = le16_get(head.record_bytes);
	if (sizeof(head) + view_bytes + record_bytes != len_bytes || record_bytes > KEEPSAKE_RECORD_MAX ||
	    le16_get(head.reserved))
		return OXE_CORRUPT;
	out->record_bytes = (uint32_t)record_bytes;
	memcpy(out->record, bytes + sizeof(head) + view_bytes, record_bytes);
	const int err = view_decode(bytes + sizeof(head), view_bytes, &out->view);
	/* A view that is recovered from a keepsake must not vouch for that keepsake's bookmark. */
	for (uint32_t i = 0; !err && i < out->view.replica_count; i++) {
		if (out->view.replicas[i].bookmark.series)
			out->bookmark = out->view.replicas[i].bookmark;
		out->view.replicas[i].bookmark = (struct bookmark){0};
	}
	return err;
}
