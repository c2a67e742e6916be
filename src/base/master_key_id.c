/* master_key_id.c: see master_key_id.h. */
#include "base/master_key_id.h"

#include <stdio.h>

char *master_key_id_format(uint64_t id, char text[MASTER_KEY_ID_TEXT_SIZE])
{
	snprintf(text, MASTER_KEY_ID_TEXT_SIZE, "%016llx", (unsigned long long)id);
	return text;
}

uint64_t master_key_id_parse(const char *text)
{
	const size_t digits = MASTER_KEY_ID_TEXT_SIZE - 1;
	if (!text || strspn(text, "0123456789abcdefABCDEF") != digits || text[digits])
		return 0;
	return strtoull(text, NULL, 16);
}
