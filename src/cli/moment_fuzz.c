/* moment_fuzz.c: any text is a time that reads back as it is shown, or is refused with a reason that is safe to show. */
#include "cli/moment.h"

#include "control/schedule/zone.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	constexpr uint64_t NOW_NS = UINT64_C(1799105400) * NS_PER_S;
	struct text input = {}, local = {};
	struct moment m, back;
	setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3", 1);
	text_add_bytes(&input, data, len_bytes);
	for (enum moment_use use = MOMENT_POINT; use <= MOMENT_SINCE; use++) {
		if (moment_parse(text_get(&input), use, NOW_NS, &m) != MOMENT_EXACT) {
			assert(*m.reason && text_is_printable(m.reason));
		} else if (m.wall_ns > 3 * S_PER_DAY * NS_PER_S &&
			   m.wall_ns < (TIME_MAX_S - S_PER_DAY) * NS_PER_S) {
			const enum moment_kind kind = moment_parse(
				moment_format(m.wall_ns, (char[MOMENT_SIZE]){}), MOMENT_POINT, NOW_NS, &back);
			assert(kind == MOMENT_EXACT && back.wall_ns == m.wall_ns / NS_PER_MS * NS_PER_MS);
		}
	}
	moments_localize(&local, text_get(&input));
	text_free(&local);
	text_free(&input);
	return 0;
}
