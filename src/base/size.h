/* size.h: sizes as people read them; quantity.h parses them. */
#ifndef OXBOW_BASE_SIZE_H
#define OXBOW_BASE_SIZE_H

#include "base/base.h"

#define SIZE_TEXT_MAX 16 /* "1023.9 TiB" and the NUL fit */

/* The shortest text with at most one decimal, rounded: "0 B", "1.5 GiB". Returns `text`. */
char *size_format(uint64_t bytes, char text[SIZE_TEXT_MAX]);

#endif
