/*
 * point_format.h: the objects of restore points, to and from bytes. docs/internals/point-format.md has the format. Nothing here suspends.
 *
 * A point leads from one content of a volume to the next. It is stored as one or more parts, each with the changes in a span of the volume.
 */
#ifndef OXBOW_BACKUP_REPO_POINT_FORMAT_H
#define OXBOW_BACKUP_REPO_POINT_FORMAT_H

#include "backup/repo/repo_crypto.h"
#include "base/text.h"

#define POINT_BLOCK_BYTES      4096u	 /* sizes and ranges are multiples of it */
#define POINT_DATA_BYTES_MAX   (8 * MiB) /* in one part */
#define POINT_RANGES_MAX       4096u
#define POINT_OBJECT_BYTES_MAX (9 * MiB)
#define POINT_OVERHEAD_BYTES   (72 * KiB) /* an object is less than this longer than its data */
#define POINT_NAME_SIZE	       128
#define POINT_WALL_MS_MAX      99999999999999u /* a name has 14 digits for it */
#define POINT_VOLUME_END       UINT64_MAX      /* where the span of a point's last part ends */

/* The ids are those of backup_info.snapshot_id: never the same for different bytes. They are equal in an empty point, which tells only
 * that nothing has changed until then. */
struct point_step {
	struct uuid from_id, to_id;
	uint64_t wall_ms;      /* of `to_id`, as a clock showed it */
	uint64_t size_bytes;   /* of the volume at `to_id` */
	uint64_t place;	       /* P7: at least wall_ms, and above that of the point before */
	int64_t clock_step_ms; /* by how much that clock was set forward since the point before */
	int64_t skew_ms;       /* by how much the target's clock was ahead of it */
};

struct point_range {
	uint64_t offset_bytes, len_bytes;
	bool is_zero;
};

struct point_part {
	struct point_step step;
	uint64_t begin_bytes, end_bytes;
	struct point_range *ranges; /* ascending, within the span and the volume */
	size_t count;
	uint8_t *data; /* of the ranges that are not zero, one after the other; aligned to RT_IO_ALIGN */
	size_t data_bytes;
};

void point_part_free(struct point_part *part);

/* What a listing tells of a part. Names sort by these fields, in this order. */
struct point_name {
	uint64_t place, from_tag, to_tag, begin_bytes, end_bytes, writer;
};

/* As `to_tag`, in the name of an empty object: no chain goes on from that content. */
#define POINT_TAG_END 0u

/* Stands for a content id in names. */
uint64_t point_tag(const struct uuid *content_id);
struct point_name point_name_of(const struct point_part *part, uint64_t writer);
/* "HOUR/TIME-FROM-TO-BEGIN-END-WRITER"; returns `out`. */
char *point_name_format(const struct point_name *name, char out[POINT_NAME_SIZE]);
/* Returns what follows the name in `text`, or NULL if that begins with none. */
const char *point_name_parse(const char *text, struct point_name *out);

/* A point whose place is not its time, that follows a step of the clock, or that has a skew, has a note: an empty object whose name tells these. */
#define POINT_NOTE_SIZE 64
struct point_note {
	uint64_t wall_ms;
	int64_t clock_step_ms, skew_ms;
};

/* Without its note, a point would be misdated. So the `writer` of its parts tells that it needs one, after this change of their salt. */
void point_salt_mark(struct uuid *salt);
bool point_name_needs_note(const struct point_name *name);

/* ".clock-TIME+STEP", and "+SKEW" unless that is 0; returns `out`. */
char *point_note_format(const struct point_note *note, char out[POINT_NOTE_SIZE]);
bool point_note_parse(const char *suffix, struct point_note *out);

/* What a node's heartbeat says of one volume. It stays true, however late it is read. */
struct point_beat {
	struct uuid volume_id;
	uint64_t place, tag; /* of its last point, which was whole before the heartbeat was stored */
	uint64_t until_ms;   /* it still had that content then, by that point's clock; or 0 */
	uint64_t every_s;
};

int point_beat_compare(const void *a, const void *b); /* by volume; an id will do for either */
/* A heartbeat, unsealed. Encoding sorts `beats`. *out is to be free()d in any case. OXE_CORRUPT, OXE_VERSION. */
void point_beats_encode(struct point_beat *beats, size_t count, struct text *out);
OX_CHECKED int point_beats_decode(const uint8_t *bytes, size_t len_bytes, struct point_beat **out,
				  size_t *count);

/* The header alone, unsealed. It has only the place, which decoding takes for the time too. Decoding fills all but `data`, and the part is to be freed in any case. OXE_CORRUPT, OXE_VERSION. */
void point_header_encode(const struct point_part *part, struct text *out);
OX_CHECKED int point_header_decode(const uint8_t *bytes, size_t len_bytes, struct point_part *out);

/* `salt` is random, and used for no other object. The data may lie in the capacity of `out`, from POINT_OVERHEAD_BYTES on, and is then lost. */
void point_encode(const struct repo_keys *keys, const struct uuid *volume_id, const struct uuid *salt,
		  const struct point_part *part, struct text *out);
/* Overwrites `bytes`. Free `out` in any case. OXE_CORRUPT, OXE_VERSION. */
OX_CHECKED int point_decode(const struct repo_keys *keys, const struct uuid *volume_id, uint8_t *bytes,
			    size_t len_bytes, struct point_part *out);
/* The same without `data`. It needs only the object's first POINT_OVERHEAD_BYTES. */
OX_CHECKED int point_decode_ranges(const struct repo_keys *keys, const struct uuid *volume_id, uint8_t *bytes,
				   size_t len_bytes, struct point_part *out);

#endif
