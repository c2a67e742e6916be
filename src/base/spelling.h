/* spelling.h: picks the known word that is nearest to a mistyped one, for "did you mean" hints. */
#ifndef OXBOW_BASE_SPELLING_H
#define OXBOW_BASE_SPELLING_H

#include "base/base.h"

struct spelling {
	const char *typed;
	const char *nearest; /* NULL while no candidate is near enough */
	size_t distance;
};

/* Call it for each known word. The first of several equally near ones wins. */
void spelling_consider(struct spelling *s, const char *candidate);

#endif
