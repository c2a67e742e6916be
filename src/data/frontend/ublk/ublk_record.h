/*
 * ublk_record.h: the list of attachments as text, and the mark on a device. Pure functions over bytes from disk.
 *
 *     oxbow-ublk 1
 *     8c2f...-.... 3 attached 0000...-...._0/fast/db
 *     0b77...-.... - leaving fast/old@monday
 *     51d0...-.... 4 attached:lease:0000...-.... fast/logs
 *
 * A line an attachment: the id of the volume or snapshot, the device's number ('-': none yet; an NBD device's is as in blk_nbd.h), what is wanted, with the
 * lease token if the device was made under one, and the name
 * when it was last seen (for people; '-': none). A replicated volume's snapshot has its volume's id in place of a pool's
 * name, which is how its primary is found. A volume's name follows REVERTID_REPLACEDNS/, the content
 * that the device's users know. If the device has an unleased token, //GENERATION follows that name.
 */
#ifndef OXBOW_DATA_FRONTEND_UBLK_UBLK_RECORD_H
#define OXBOW_DATA_FRONTEND_UBLK_UBLK_RECORD_H

#include "base/text.h"
#include "data/export/engine_route.h"

struct ublk_line {
	struct uuid id;
	struct uuid volume_id; /* of a replicated volume's snapshot; else it is not stored, and read as nil */
	struct uuid token;     /* nil: none */
	uint32_t number;       /* or UBLK_NO_NUMBER */
	bool leaving;
	bool has_content; /* not stored for a snapshot */
	struct engine_content content;
	struct uuid unleased_token; /* stored only with the content; nil: none */
	char name[ENGINE_EXPORT_NAME_MAX + 1];
};

void ublk_record_begin(struct text *out);
void ublk_record_add(struct text *out, const struct ublk_line *line);

/* The lines of a record, one after the other. Start with `*at` at its first byte. OXE_VERSION, OXE_CORRUPT. */
OX_CHECKED int ublk_record_open(const char **at);
/* OXE_NOENT after the last one. */
OX_CHECKED int ublk_record_next(const char **at, struct ublk_line *out);

/* The word on a device: 8 bits that say Oxbow, 20 which server, 36 which volume. */
uint64_t ublk_mark(const char *identity, const struct uuid *id);
/* Is it one of this server's, whatever the volume? */
bool ublk_mark_is_ours(const char *identity, uint64_t mark);

#endif
