/* mutant_choice.c: linked into a test, plants the bug that $OXBOW_MUTANT names before it begins (sim/mutant.h). */
#include "sim/mutant.h"

#include <stdlib.h>

unsigned mutant_active;

__attribute__((constructor)) static void plant(void)
{
	const char *number = getenv("OXBOW_MUTANT");
	mutant_active = number ? (unsigned)strtoul(number, NULL, 10) : 0;
}
