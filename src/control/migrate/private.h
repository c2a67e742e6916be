/* private.h: members of a record. What is missing or of another type reads as "" or 0. */
#ifndef OXBOW_CONTROL_MIGRATE_PRIVATE_H
#define OXBOW_CONTROL_MIGRATE_PRIVATE_H

#include "control/js.h"

static inline const char *member_text(const struct js *o, const char *name)
{
	return js_text(js_get(o, name)) ?: "";
}

static inline uint64_t member_u64(const struct js *o, const char *name)
{
	uint64_t number;
	return js_u64(js_get(o, name), &number) ? number : 0;
}

static inline bool member_is(const struct js *o, const char *name, const char *text)
{
	return strcmp(member_text(o, name), text) == 0;
}

static inline bool begins_with(const char *text, const char *start)
{
	return strncmp(text, start, strlen(start)) == 0;
}

#endif
