/*
 * cluster_history.h: what clients were promised, sector by sector, and whether what they read keeps the promise.
 *
 * Each write has a value, which stands for its bytes, and two moments: asked, and ended. It may end acknowledged or unknown (its engine died or was fenced).
 * A read may return a value if its write had been asked before the read ended, and no acknowledged write lies wholly between the two.
 * What a read returned also decides: a write that had ended before the read began, and was not seen, is over for ever. So an unknown
 * outcome stays possible until a read settles it, and then never flips.
 *
 * A flush makes what was acknowledged before it was asked durable. When all machines that have a write lose their power at once, what was not
 * durable may be gone (history_power_loss), but only if the client's own machine has lost its power since the write, too (V11).
 *
 * A volume may be terabytes large. Clients put data only into its zones, which are fixed from the start. Every other sector must read as zeroes.
 */
#ifndef OXBOW_SIM_CLUSTER_HISTORY_H
#define OXBOW_SIM_CLUSTER_HISTORY_H

#include "base/base.h"
#include "base/list.h"
#include "sim/sim_own_crc.h"

#define HISTORY_SECTOR_BYTES 512u

struct history;
struct history_write {
	uint64_t first, count, value, asked;
};

struct history_zone {
	uint64_t first, count; /* sectors */
};

/* The zones are in ascending order and do not overlap. They are not copied. */
struct history *history_new(const struct history_zone *zones, uint32_t zone_count);
void history_free(struct history *h);

/* Moments are counted, not timed. */
uint64_t history_now(struct history *h);

/* Who reads, or makes a snapshot, from the moment it was asked: until its end nothing that it may find is forgotten. Of the asker's memory. */
struct history_reader {
	struct list link;
	uint64_t asked;
};
void history_reader_begin(struct history *h, struct history_reader *reader);
void history_reader_end(struct history_reader *reader);

/* value 0: zeroes, which may reach beyond the zones. `machine` is the one that the client runs on. */
void history_write_begin(struct history *h, struct history_write *w, uint64_t first, uint64_t count,
			 uint64_t value, uint32_t machine);
/* The write that has just begun has zeroes in its last `count` sectors. */
void history_write_pad(struct history *h, const struct history_write *w, uint64_t count);
void history_write_end(struct history *h, const struct history_write *w, bool acknowledged);
/* It was acknowledged, and is durable. */
void history_write_durable(struct history *h, const struct history_write *w);
/* `asked` is of history_now(), before the flush; call when it was acknowledged. */
void history_flush_end(struct history *h, uint64_t asked);
/* The clients on this machine are gone, with all that they knew. */
void history_machine_off(struct history *h, uint32_t machine);
/* While an in-sync replica that lost power does, a flush does not cover what those clients had written, unless it was read since. */
void history_awaits_resync(struct history *h, bool awaits);
/* No replica is left whose machine stayed on. */
void history_power_loss(struct history *h);

/* May a read that was asked at that moment, and ends now, have found this? It counts as such a read. False: `why` says. */
bool history_read_end(struct history *h, uint64_t asked, uint64_t first, uint64_t count, const uint8_t *data,
		      char *why, size_t why_bytes);

/* Does the page hold what a client wrote? */
bool history_is_data(const uint8_t *sector);
/* And to which sector of the volume. */
uint64_t history_number(const uint8_t *sector);
/* And with which value. */
uint64_t history_value(const uint8_t *sector);
/* Which CRC the data of that value carries. */
enum own_crc history_own_crc(uint64_t value);
/* The content of a sector that has a value. */
void history_fill(uint8_t sector[HISTORY_SECTOR_BYTES], uint64_t value, uint64_t number);

/* What a snapshot that was asked at that moment and ends now may hold: to be compared later, again and again. */
struct history_image;
struct history_image *history_image_new(struct history *h, uint64_t asked);
void history_image_free(struct history_image *image);
/* What it was found to hold is what it holds from now on. */
bool history_image_check(struct history_image *image, uint64_t first, uint64_t count, const uint8_t *data,
			 char *why, size_t why_bytes);

/* Everything becomes what the image may hold, and zeroes beyond: one write of all there is, durable if it is acknowledged. */
void history_revert_begin(struct history *h, struct history_write *w, const struct history_image *image);
void history_revert_end(struct history *h, const struct history_write *w, bool acknowledged);

#endif
