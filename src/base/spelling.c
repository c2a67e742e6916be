/* spelling.c: see spelling.h. */
#include "base/spelling.h"

enum { WORD_MAX = 40 };

/* Insertions, deletions, replacements and swaps of neighbours each count as one edit. */
static size_t edit_distance(const char *a, size_t a_len, const char *b, size_t b_len)
{
	size_t d[WORD_MAX + 1][WORD_MAX + 1];
	for (size_t i = 0; i <= a_len; i++) {
		for (size_t j = 0; j <= b_len; j++) {
			if (i == 0 || j == 0) {
				d[i][j] = i + j;
				continue;
			}
			d[i][j] = u64_min(u64_min(d[i - 1][j], d[i][j - 1]) + 1,
					  d[i - 1][j - 1] + (a[i - 1] != b[j - 1]));
			if (i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1])
				d[i][j] = u64_min(d[i][j], d[i - 2][j - 2] + 1);
		}
	}
	return d[a_len][b_len];
}

void spelling_consider(struct spelling *s, const char *candidate)
{
	size_t typed_len = strlen(s->typed), len = strlen(candidate);
	if (typed_len > WORD_MAX || len > WORD_MAX)
		return;
	size_t distance = edit_distance(s->typed, typed_len, candidate, len);
	bool is_prefix = typed_len >= 2 && strncmp(s->typed, candidate, typed_len) == 0;
	if (!is_prefix && distance > (typed_len <= 4 ? 1U : 2U))
		return;
	if (!s->nearest || distance < s->distance) {
		s->nearest = candidate;
		s->distance = distance;
	}
}
