/* hex.h: bytes as lower-case hexadecimal digits. */
#ifndef OXBOW_BASE_HEX_H
#define OXBOW_BASE_HEX_H

#include "base/base.h"

/* `text` has room for 2 * len_bytes + 1 characters. Returns it. */
static inline char *hex_encode(const uint8_t *bytes, size_t len_bytes, char *text)
{
	for (size_t i = 0; i < len_bytes; i++) {
		text[2 * i] = "0123456789abcdef"[bytes[i] >> 4];
		text[2 * i + 1] = "0123456789abcdef"[bytes[i] & 15];
	}
	text[2 * len_bytes] = '\0';
	return text;
}

#endif
