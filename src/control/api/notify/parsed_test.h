/* parsed_test.h: JSON for tests, written with single quotes so that it needs no escapes. */
#ifndef OXBOW_CONTROL_API_NOTIFY_PARSED_TEST_H
#define OXBOW_CONTROL_API_NOTIFY_PARSED_TEST_H

#include "base/test.h"
#include "control/api/notify/messages.h"

static inline struct js *parsed(const char *quoted)
{
	char *text = mem_strdup(quoted);
	for (char *p = strchr(text, '\''); p; p = strchr(p, '\''))
		*p = '"';
	struct js *value = js_load(text, strlen(text));
	free(text);
	CHECK(value);
	return value;
}

#endif
