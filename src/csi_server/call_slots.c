/* call_slots.c: see call_slots.h. */
#include "csi_server/call_slots.h"

#include "csi_server/csi_process.h"

#include <assert.h>
#include <pthread.h>
#include <strings.h>
#include <time.h>

#define WORKING_MS 3000

static struct slot {
	const char *subject; /* NULL: none is claimed */
	int64_t began_ms;
	enum call_kind kind;
	bool is_taken;
} slots[CALL_SLOTS];

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t ended = PTHREAD_COND_INITIALIZER;

unsigned call_slot_await(void)
{
	pthread_mutex_lock(&lock);
	for (;;) {
		const int64_t now_ms = csi_now_ms();
		int64_t next_ms = now_ms + WORKING_MS;
		unsigned lowest = CALL_SLOTS, working = 0;
		for (unsigned i = CALL_SLOTS; i-- > 0;) {
			const int64_t counts_until_ms = slots[i].began_ms + WORKING_MS;
			if (!slots[i].is_taken) {
				lowest = i;
			} else if (counts_until_ms > now_ms) {
				working++;
				next_ms = counts_until_ms < next_ms ? counts_until_ms : next_ms;
			}
		}
		if (lowest < CALL_SLOTS && working < CALLS_WORKING_MAX) {
			pthread_mutex_unlock(&lock);
			return lowest;
		}
		const struct timespec next = {.tv_sec = next_ms / 1000, .tv_nsec = next_ms % 1000 * 1000000};
		pthread_cond_clockwait(&ended, &lock, CLOCK_MONOTONIC, &next);
	}
}

void call_slot_begin(unsigned slot)
{
	pthread_mutex_lock(&lock);
	assert(!slots[slot].is_taken);
	slots[slot] = (struct slot){.is_taken = true, .began_ms = csi_now_ms()};
	pthread_mutex_unlock(&lock);
}

void call_slot_end(unsigned slot)
{
	pthread_mutex_lock(&lock);
	assert(slots[slot].is_taken && !slots[slot].subject);
	slots[slot].is_taken = false;
	pthread_cond_signal(&ended);
	pthread_mutex_unlock(&lock);
}

bool call_subject_claim(unsigned slot, enum call_kind kind, const char *subject, int64_t *other_ms)
{
	bool is_free = true;
	if (!*subject)
		return true;
	pthread_mutex_lock(&lock);
	for (const struct slot *other = slots; is_free && other < slots + CALL_SLOTS; other++) {
		if (!other->subject || other->kind != kind || strcasecmp(other->subject, subject) != 0)
			continue;
		*other_ms = csi_now_ms() - other->began_ms;
		is_free = kind == CALL_LOOKS && *other_ms < CALL_SLOW_MS;
	}
	slots[slot].subject = is_free ? subject : NULL;
	slots[slot].kind = kind;
	pthread_mutex_unlock(&lock);
	return is_free;
}

void call_subject_release(unsigned slot)
{
	pthread_mutex_lock(&lock);
	slots[slot].subject = NULL;
	pthread_mutex_unlock(&lock);
}
