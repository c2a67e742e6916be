/* narrow.c: see narrow.h. */
#include "base/narrow.h"

bool narrow_active;
