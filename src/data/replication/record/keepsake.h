/*
 * keepsake.h: what each copy keeps of its volume's records, so that they can be made anew when the store that had them is lost.
 *
 *     view     as it was when the copy's members were told last: who has all there is, and whether the volume was going back to a snapshot. Of
 *              copies that are no members nothing is believed
 *              With it go the replica's progress marks (view.h), by which one that went back in time is told (V14)
 *     record   what the control path has on record besides, as it gave it
 *
 * Every member of a view keeps it before anything is acknowledged under it. So if the newest keepsake that is found names members that
 * are all found, then nothing newer was ever acknowledged, and each of them has all there is (V1, V2).
 *
 * In bytes: little-endian, a version and a CRC-32C in front, checked like anything from outside. No I/O.
 */
#ifndef OXBOW_DATA_ENGINE_KEEPSAKE_H
#define OXBOW_DATA_ENGINE_KEEPSAKE_H

#include "data/replication/record/view.h"

#define KEEPSAKE_NOTE	    REPLICA_KEEPSAKE_NOTE
#define KEEPSAKE_BYTES_MAX  POOL_NOTE_BYTES_MAX
#define KEEPSAKE_RECORD_MAX 2304u

struct keepsake {
	struct view view;
	struct bookmark
		bookmark; /* the replica's own. It is encoded from the view, where no other may have one */
	uint32_t record_bytes;
	uint8_t record[KEEPSAKE_RECORD_MAX + 1]; /* followed by a zero */
};

/* Returns how many bytes. A record that is too long is left out. */
uint32_t keepsake_encode(const struct view *view, const void *record, size_t record_bytes,
			 uint8_t bytes[KEEPSAKE_BYTES_MAX]);
/* OXE_CORRUPT, OXE_VERSION. */
OX_CHECKED int keepsake_decode(const uint8_t *bytes, size_t len_bytes, struct keepsake *out);

#endif
