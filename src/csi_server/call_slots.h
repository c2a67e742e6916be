/*
 * call_slots.h: how many calls the driver works on at once, and which may not run side by side. Any thread may call these.
 *
 * A call about an unavailable volume can wait in the kernel for days, and cannot be cancelled. So a call counts against the driver's
 * concurrency only for its first seconds. A volume holds few slots however often the caller repeats, because repeats are refused.
 */
#ifndef OXBOW_CSI_SERVER_CALL_SLOTS_H
#define OXBOW_CSI_SERVER_CALL_SLOTS_H

#include <stdint.h>

#define CALL_SLOTS	  1024u
#define CALLS_WORKING_MAX 16u
#define CALL_SLOW_MS	  10000 /* from here on, a call probably waits for its volume */

/* Waits until one more call may begin, and returns the lowest free slot. It stays free until call_slot_begin(), so only one thread may
 * take slots. */
unsigned call_slot_await(void);
void call_slot_begin(unsigned slot);
void call_slot_end(unsigned slot);

enum call_kind {
	CALL_CHANGES, /* refused beside another change of its subject */
	CALL_LOOKS,   /* refused beside a slow look at its subject */
};

/* `subject` is borrowed until call_subject_release(); "" conflicts with nothing. False: a call that began *other_ms ago is in the way. */
bool call_subject_claim(unsigned slot, enum call_kind kind, const char *subject, int64_t *other_ms);
void call_subject_release(unsigned slot);

#endif
