/* facts_value.h: keys and records of facts.h, out of text and JSON; what is wrong with one is OXE_CORRUPT, another format OXE_VERSION. For facts.c. */
#ifndef OXBOW_CONTROL_NODE_FACTS_VALUE_H
#define OXBOW_CONTROL_NODE_FACTS_VALUE_H

#include "control/js.h"
#include "control/record/facts.h"

/* Any record: its format is checked and, if `e` has a key, it is migrated. To be js_free()d if it returns 0. */
OX_CHECKED int fact_record_parse(const struct meta_entry *e, struct js **out);
OX_CHECKED int fact_node_decode(const struct js *o, struct fact_node *out);
OX_CHECKED int fact_leader_decode(const struct js *o, struct uuid *node_id);
OX_CHECKED int fact_pool_decode(const struct js *o, struct fact_pool *out);
OX_CHECKED int fact_volume_decode(const struct js *o, struct fact_volume *out);
OX_CHECKED int fact_local_decode(const struct js *o, struct fact_local *out);
OX_CHECKED int fact_settings_decode(const struct js *o, struct fact_settings *out);
OX_CHECKED int fact_attachment_decode(const struct js *o, struct fact_attachment *out);

/* What follows the prefix; NULL: it does not begin so. */
const char *fact_key_after(const char *key, const char *prefix);
/* "UUID/UUID" */
OX_CHECKED int fact_pair_parse(const char *text, struct uuid *first, struct uuid *second);

#endif
