/*
 * quantity.h: the one parser for sizes, rates, durations and counts as people type them.
 *
 *   size       4096, 512M, 10Gi, "10 GiB", 1.5T, 1e9. Every unit is a power of 1024, also GB.
 *   rate       a size, with or without "/s"; 1Gbit and 100Mbps are bits, in powers of 1000; "none" is 0
 *   IOPS       a count, with or without "IOPS" or "/s"; "none" is 0
 *   count      5000, 5k, 10,000, 1e6. k and M are powers of 1000.
 *   percent    a count, with or without "%"
 *   duration   30s, 1m30s, "2 hours", 90d, 01:30:00, PT30S, or a bare number in the option's own unit
 *
 * White space and quotes around the value are ignored.
 */
#ifndef OXBOW_BASE_QUANTITY_H
#define OXBOW_BASE_QUANTITY_H

#include "base/base.h"

#define QUANTITY_TEXT_SIZE 256

enum quantity_kind {
	QUANTITY_COUNT,
	QUANTITY_PERCENT,
	QUANTITY_IOPS,
	QUANTITY_SIZE,	   /* bytes */
	QUANTITY_RATE,	   /* bytes per second */
	QUANTITY_DURATION, /* nanoseconds */
};

struct quantity_form {
	enum quantity_kind kind;
	uint64_t least, most;
	uint64_t bare_ns; /* durations: the unit of a number that has none; 0 is a second */
};

struct quantity {
	uint64_t value;
	/* After an error: the text, what is wrong with it, and an accepted form.
	 * Otherwise "", or how a text with two common meanings was read. */
	char message[QUANTITY_TEXT_SIZE];
};

/* OXE_INVAL if the text has another form, OXE_RANGE if its value is outside the limits. */
OX_CHECKED int quantity_parse(const char *text, struct quantity_form form, struct quantity *out);

#endif
