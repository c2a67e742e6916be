/* meta_log_turn.c: see meta_log_turn.h. */
#include "control/meta/log/meta_log_turn.h"

#define PLACE	     1024u
#define STREAK_MAX   8u
#define FIRST_MAX_NS (500 * NS_PER_MS) /* the first request also connects */
#define SLOT_MIN_NS  (2 * NS_PER_MS)

/* Time for a swap, and for the watch to report it. */
static uint64_t slot_ns(const struct log_turn *t)
{
	return SLOT_MIN_NS + t->swap_ns + t->swap_ns / 2;
}

/* One slow reply must not make every slot long. */
void log_turn_measure(struct log_turn *t, uint64_t took_ns)
{
	t->swap_ns = t->swap_ns ? u64_min(took_ns, 8 * (t->swap_ns + SLOT_MIN_NS))
				: u64_min(took_ns, FIRST_MAX_NS);
}

bool log_turn_speed_up(struct log_turn *t, uint64_t took_ns, uint64_t now_ns)
{
	if (t->swap_ns <= 4 * took_ns)
		return false;
	t->swap_ns = 4 * took_ns;
	t->slot_end_ns = u64_min(t->slot_end_ns, now_ns + slot_ns(t));
	return t->distance != 0;
}

void log_turn_lost(struct log_turn *t, size_t writers, uint64_t random, uint64_t now_ns)
{
	t->distance = 1 + random % (u64_max(writers, 2) * PLACE);
	t->slot_end_ns = now_ns + slot_ns(t);
	t->streak = 0;
}

/* The winner hears of its swap first, and could keep the head for ever. So it leaves a slot to the others now and then. */
void log_turn_won(struct log_turn *t, size_t writers, uint64_t began_ns, uint64_t now_ns)
{
	t->streak = began_ns < t->won_ns + t->swap_ns / 2 ? t->streak + 1 : 0;
	t->won_ns = now_ns;
	if (t->streak >= STREAK_MAX && writers > 1) {
		t->streak = STREAK_MAX - 2;
		t->distance = PLACE;
		t->slot_end_ns = now_ns + slot_ns(t);
		t->won_ns = t->slot_end_ns;
	}
}

void log_turn_passed(struct log_turn *t, uint64_t now_ns)
{
	t->distance -= u64_min(t->distance, PLACE);
	t->slot_end_ns = now_ns + slot_ns(t);
}

bool log_turn_has_come(struct log_turn *t, uint64_t now_ns)
{
	while (t->distance && now_ns >= t->slot_end_ns) {
		t->distance -= u64_min(t->distance, u64_max(PLACE, t->distance / 4));
		t->slot_end_ns += slot_ns(t);
	}
	return !t->distance;
}
