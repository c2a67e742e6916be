/* fields.h: reading JSON in which any member may be missing, or of another type. Private to this folder. */
#ifndef OXBOW_CONTROL_CONDITIONS_FIELDS_H
#define OXBOW_CONTROL_CONDITIONS_FIELDS_H

#include "control/js.h"

static inline const char *field(const struct js *o, const char *key)
{
	return js_text(js_get(o, key)) ?: "";
}

static inline bool field_is(const struct js *o, const char *key, const char *text)
{
	return strcmp(field(o, key), text) == 0;
}

static inline uint64_t field_u64(const struct js *o, const char *key)
{
	uint64_t number;
	return js_u64(js_get(o, key), &number) ? number : 0;
}

static inline uint64_t field_time(const struct js *o, const char *key)
{
	uint64_t wall_ns;
	return js_time(js_get(o, key), &wall_ns) ? wall_ns : 0;
}

static inline const struct js *element_with(const struct js *list, const char *key, const char *text)
{
	for (size_t i = 0; js_at(list, i); i++)
		if (field_is(js_at(list, i), key, text))
			return js_at(list, i);
	return NULL;
}

/* Of a node or a volume. "unknown" counts, because nobody can say that it works. */
static inline bool health_is_stopped(const struct js *o)
{
	return field_is(o, "health", "unavailable") || field_is(o, "health", "faulted") ||
	       field_is(o, "health", "unknown");
}

#endif
