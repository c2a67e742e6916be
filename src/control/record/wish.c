/* wish.c: see wish.h. */
#include "control/record/wish.h"

static const char *const spreads[] = {"node", "zone", "pool"};
static const char *const localities[] = {"none", "best-effort", "strict"};
static const char *const quorums[] = {"auto", "majority", "metastore"};
static const char *const duties[] = {"serves", "cordoned", "draining", "maintenance"};

const char *wish_spread_name(enum wish_spread spread)
{
	return spreads[spread];
}

const char *wish_locality_name(enum wish_locality locality)
{
	return localities[locality];
}

const char *wish_quorum_name(enum wish_quorum quorum)
{
	return quorums[quorum];
}

const char *node_duty_name(enum node_duty duty)
{
	return duties[duty];
}

static int name_find(const char *const *names, unsigned count, const char *name, unsigned *out)
{
	for (*out = 0; *out < count; ++*out) {
		if (strcmp(names[*out], name) == 0)
			return 0;
	}
	return OXE_INVAL;
}

int wish_spread_parse(const char *name, enum wish_spread *out)
{
	unsigned i;
	int err = name_find(spreads, ARRAY_COUNT(spreads), name, &i);
	if (!err)
		*out = (enum wish_spread)i;
	return err;
}

int wish_locality_parse(const char *name, enum wish_locality *out)
{
	unsigned i;
	int err = name_find(localities, ARRAY_COUNT(localities), name, &i);
	if (!err)
		*out = (enum wish_locality)i;
	return err;
}

int wish_quorum_parse(const char *name, enum wish_quorum *out)
{
	unsigned i;
	int err = name_find(quorums, ARRAY_COUNT(quorums), name, &i);
	if (!err)
		*out = (enum wish_quorum)i;
	return err;
}

int node_duty_parse(const char *name, enum node_duty *out)
{
	unsigned i;
	int err = name_find(duties, ARRAY_COUNT(duties), name, &i);
	if (!err)
		*out = (enum node_duty)i;
	return err;
}

static size_t tag_length(const char *tag)
{
	return strcspn(tag, ",");
}

int tags_check(const char *tags)
{
	static const char letters[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-";
	if (strlen(tags) >= TAGS_SIZE)
		return OXE_INVAL;
	for (const char *at = tags; *tags; at += tag_length(at) + 1) {
		size_t length = tag_length(at);
		if (length == 0 || strspn(at, letters) != length)
			return OXE_INVAL;
		if (!at[length])
			return 0;
	}
	return 0;
}

static bool tag_is_among(const char *tags, const char *tag, size_t length)
{
	while (*tags) {
		size_t n = tag_length(tags);
		if (n == length && memcmp(tags, tag, n) == 0)
			return true;
		tags += n + (tags[n] == ',');
	}
	return false;
}

bool tags_cover(const char *have, const char *want)
{
	while (*want) {
		size_t length = tag_length(want);
		if (!tag_is_among(have, want, length))
			return false;
		want += length + (want[length] == ',');
	}
	return true;
}

uint32_t wish_minimum(const struct volume_wish *wish, uint32_t placed)
{
	if (wish->has_chosen_minimum)
		return (uint32_t)u64_max(wish->min_in_sync, 1);
	return u64_or(wish->replicas, placed) >= 3 ? 2 : 1;
}

void wish_minimum_follow(struct volume_wish *wish, uint32_t placed, uint32_t in_sync)
{
	const uint32_t minimum = wish_minimum(wish, placed);
	if (minimum <= u64_max(in_sync, u64_max(wish->min_in_sync, 1)))
		wish->min_in_sync = minimum;
}
