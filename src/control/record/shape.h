/*
 * shape.h: one table describes a struct, which is stored and read by that table. A member that the struct lacks does not compile.
 *
 *     #define RECORD struct span
 *     static const struct member span_shape[] = {MEMBER("name", name), TIME("first", first_ms), {}};
 *     #undef RECORD
 *
 * An empty text, a nil id and a time of 0 are stored as null. What is missing, or of another type, reads as those, 0 or false.
 */
#ifndef OXBOW_CONTROL_RECORD_SHAPE_H
#define OXBOW_CONTROL_RECORD_SHAPE_H

#include "control/record/document.h"

enum member_type {
	MEMBER_BOOL,
	MEMBER_U64,
	MEMBER_TEXT,
	MEMBER_UUID,
	MEMBER_TIME,
	MEMBER_CHOICE,
	MEMBER_PART
};

struct member {
	const char *key; /* nullptr ends a table */
	size_t offset, size;
	enum member_type type;
	bool omits_zero;
	const char *const *names; /* of a choice. One that is not known reads as the first */
	size_t name_count;
	const struct member *part;
};

#define SHAPE_VALUE(m)	  (((RECORD *)nullptr)->m)
#define SHAPE_PLACE(k, m) k, offsetof(RECORD, m), sizeof SHAPE_VALUE(m)

#define MEMBER(k, m, ...)                                                                                                                                        \
	{                                                                                                                                                        \
		SHAPE_PLACE(k, m), _Generic(SHAPE_VALUE(m), bool: MEMBER_BOOL, uint64_t: MEMBER_U64, char *: MEMBER_TEXT, struct uuid: MEMBER_UUID), __VA_ARGS__ \
	}
/* Milliseconds since 1970, stored as in RFC 3339. */
#define TIME(k, m, ...)                                                                                      \
	{                                                                                                    \
		SHAPE_PLACE(k, m), _Generic(SHAPE_VALUE(m), uint64_t : MEMBER_TIME), __VA_ARGS__             \
	}
#define CHOICE(k, m, all, ...)                                                                               \
	{                                                                                                    \
		SHAPE_PLACE(k, m),                                                                           \
			_Generic(SHAPE_VALUE(m), unsigned                                                    \
				 : MEMBER_CHOICE),                                                           \
			.names = (all), .name_count = ARRAY_COUNT(all), __VA_ARGS__                          \
	}
/* A struct with a table of its own, stored as an object. */
#define PART(k, m, table, ...)                                                                               \
	{                                                                                                    \
		SHAPE_PLACE(k, m), MEMBER_PART, .part = (table), __VA_ARGS__                                 \
	}

/* For js_free. It has the other members of `before`, which may be nullptr, so that those of a later release stay. */
struct js *shape_encode(const struct member *table, const void *record, const struct js *before);
/* Sets each member of the table. `value` may be anything. A text that is too long is cut between two characters. */
void shape_decode(const struct member *table, const struct js *value, void *record);

#endif
