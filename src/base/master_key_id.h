/* master_key_id.h: the id of a master key as text, for records, the API and logs. It tells nothing of the key. */
#ifndef OXBOW_BASE_MASTER_KEY_ID_H
#define OXBOW_BASE_MASTER_KEY_ID_H

#include "base/base.h"

#define MASTER_KEY_ID_TEXT_SIZE 17 /* with the NUL */

char *master_key_id_format(uint64_t id, char text[MASTER_KEY_ID_TEXT_SIZE]);
/* 0: `text` is NULL, or no id. */
uint64_t master_key_id_parse(const char *text);

#endif
