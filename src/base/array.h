/* array.h: arrays that double when they are full. */
#ifndef OXBOW_BASE_ARRAY_H
#define OXBOW_BASE_ARRAY_H

#include "base/base.h"

/* Makes space for items[count]. `items` and `capacity` begin as NULL and 0, and are evaluated more than once. Fails as mem_realloc does. */
#define ARRAY_MAKE_SPACE(items, count, capacity)                                                             \
	do {                                                                                                 \
		if ((count) == (capacity)) {                                                                 \
			(capacity) = (capacity) ? 2 * (capacity) : 16;                                       \
			(items) = mem_realloc((items), (capacity) * sizeof(*(items)));                       \
		}                                                                                            \
	} while (0)

#endif
