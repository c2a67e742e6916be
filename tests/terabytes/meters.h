/* meters.h: what the simulator does not count: each daemon's heap, and which fibers use the disks. Linking it replaces malloc. */
#ifndef OXBOW_TESTS_METERS_H
#define OXBOW_TESTS_METERS_H

#include "control/js.h"

/* The most that one running daemon has allocated now. Stacks and the contents of disks are not in it. */
uint64_t meters_heap_bytes(void);
/* A daemon allocated this on behalf of the world outside it. */
void meters_heap_disown(void *block);

/* Bytes since the last call, as {"read": {FIBER: bytes}, "written": {FIBER: bytes}}. */
struct js *meters_fibers_take(void);

#endif
