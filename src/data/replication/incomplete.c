/* incomplete.c: the marker's name, encoded and decoded. See incomplete.h. */
#include "data/replication/incomplete.h"

#include "base/hex.h"

#include <inttypes.h>
#include <stdio.h>

static const struct {
	char letter;
	const char *name;
} kinds[INCOMPLETE_KINDS] = {
	[INCOMPLETE_UNKNOWN] = {'x', "unknown"},	 [INCOMPLETE_RESTORE] = {'r', "restore"},
	[INCOMPLETE_STANDBY] = {'s', "standby"},	 [INCOMPLETE_REVERT] = {'v', "revert"},
	[INCOMPLETE_INSTANT] = {'i', "instant"},	 [INCOMPLETE_IMPORT] = {'m', "import"},
	[INCOMPLETE_INSTANT_CLEANUP] = {'c', "instant"},
};

const char *incomplete_kind_name(enum incomplete_kind kind)
{
	return kinds[kind].name;
}

void incomplete_encode(const struct incomplete *marker, char name[POOL_NAME_MAX + 1])
{
	char source[2 * sizeof(marker->source_id) + 1];
	assert(marker->done_bytes <= VOLUME_SIZE_MAX);
	hex_encode(marker->source_id.b, sizeof(marker->source_id), source);
	snprintf(name, POOL_NAME_MAX + 1, INCOMPLETE_PREFIX "%c.%s.%" PRIx32, kinds[marker->kind].letter,
		 source, (uint32_t)(marker->done_bytes / INCOMPLETE_STEP_BYTES));
}

bool incomplete_decode(const char *name, const struct uuid *snapshot_id, struct incomplete *out)
{
	struct incomplete parsed = {.snapshot_id = *snapshot_id};
	char again[POOL_NAME_MAX + 1];
	if (!incomplete_name_is(name))
		return false;
	*out = parsed;
	const char *text = name + strlen(INCOMPLETE_PREFIX);
	const size_t done_at = 2 + 2 * sizeof(parsed.source_id) + 1;
	if (strlen(text) <= done_at)
		return true;
	for (unsigned kind = 0; kind < INCOMPLETE_KINDS; kind++)
		if (kinds[kind].letter == text[0])
			parsed.kind = kind;
	for (size_t i = 0; i < sizeof(parsed.source_id); i++)
		parsed.source_id.b[i] =
			(uint8_t)strtoul((char[]){text[2 + 2 * i], text[3 + 2 * i], 0}, NULL, 16);
	parsed.done_bytes =
		u64_min(strtoull(text + done_at, NULL, 16), VOLUME_SIZE_MAX / INCOMPLETE_STEP_BYTES) *
		INCOMPLETE_STEP_BYTES;
	/* Only the exact form is believed. */
	incomplete_encode(&parsed, again);
	if (strcmp(again, name) == 0)
		*out = parsed;
	return true;
}
