/* shape.c: see shape.h. */
#include "control/record/shape.h"

#include "base/text.h"

static bool is_zero(const struct member *m, const char *at)
{
	if (m->type == MEMBER_PART) {
		for (const struct member *inner = m->part; inner->key; inner++)
			if (!is_zero(inner, at + inner->offset))
				return false;
		return true;
	}
	for (size_t i = 0; i < (m->type == MEMBER_TEXT ? 1 : m->size); i++)
		if (at[i])
			return false;
	return true;
}

struct js *shape_encode(const struct member *table, const void *record, const struct js *before)
{
	struct js *o = js_is_object(before) ? js_copy(before) : js_object();
	for (const struct member *m = table; m->key; m++) {
		const void *at = (const char *)record + m->offset;
		if (m->omits_zero && is_zero(m, at)) {
			js_unset(o, m->key);
			continue;
		}
		switch (m->type) {
		case MEMBER_BOOL:
			js_set_bool(o, m->key, *(const bool *)at);
			break;
		case MEMBER_U64:
			js_set_u64(o, m->key, *(const uint64_t *)at);
			break;
		case MEMBER_TEXT: {
			char *valid = mem_alloc(m->size); /* it may come from a target */
			text_utf8(valid, m->size, at);
			js_set_text(o, m->key, *valid ? valid : nullptr);
			free(valid);
			break;
		}
		case MEMBER_UUID:
			js_set_uuid(o, m->key, at);
			break;
		case MEMBER_TIME:
			js_set_time(o, m->key, *(const uint64_t *)at * NS_PER_MS);
			break;
		case MEMBER_CHOICE:
			assert(*(const unsigned *)at < m->name_count);
			js_set_text(o, m->key, m->names[*(const unsigned *)at]);
			break;
		case MEMBER_PART:
			js_set(o, m->key, shape_encode(m->part, at, js_get(before, m->key)));
			break;
		}
	}
	return o;
}

void shape_decode(const struct member *table, const struct js *value, void *record)
{
	for (const struct member *m = table; m->key; m++) {
		void *at = (char *)record + m->offset;
		uint64_t wall_ns;
		switch (m->type) {
		case MEMBER_BOOL:
			*(bool *)at = js_true(js_get(value, m->key));
			break;
		case MEMBER_U64:
			*(uint64_t *)at = document_u64(value, m->key);
			break;
		case MEMBER_TEXT:
			text_utf8(at, m->size, document_text(value, m->key));
			break;
		case MEMBER_UUID:
			*(struct uuid *)at = document_uuid(value, m->key);
			break;
		case MEMBER_TIME:
			*(uint64_t *)at = js_time(js_get(value, m->key), &wall_ns) ? wall_ns / NS_PER_MS : 0;
			break;
		case MEMBER_CHOICE:
			*(unsigned *)at = 0;
			for (unsigned i = 0; i < m->name_count; i++)
				if (document_is(value, m->key, m->names[i]))
					*(unsigned *)at = i;
			break;
		case MEMBER_PART:
			shape_decode(m->part, js_get(value, m->key), at);
			break;
		}
	}
}
