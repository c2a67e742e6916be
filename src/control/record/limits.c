/* limits.c: a volume's limits to and from JSON. See limits.h. */
#include "control/record/limits.h"

#define NOTE_FORMAT 1

/* Less would not hold what a client can have under way, as nobody is kept waiting longer than 10 s. */
#define IOPS_LEAST  10
#define BYTES_LEAST MiB

#define MEMBER(name, field, least, most)                                                                     \
	{                                                                                                    \
		name, offsetof(struct engine_limits, field), least, most                                     \
	}
const struct limit_member limit_members[LIMIT_MEMBERS] = {
	MEMBER("iops", iops[ENGINE_BOTH], IOPS_LEAST, INT64_MAX),
	MEMBER("read_iops", iops[ENGINE_READS], IOPS_LEAST, INT64_MAX),
	MEMBER("write_iops", iops[ENGINE_WRITES], IOPS_LEAST, INT64_MAX),
	MEMBER("bytes_per_s", bytes_per_s[ENGINE_BOTH], BYTES_LEAST, INT64_MAX),
	MEMBER("read_bytes_per_s", bytes_per_s[ENGINE_READS], BYTES_LEAST, INT64_MAX),
	MEMBER("write_bytes_per_s", bytes_per_s[ENGINE_WRITES], BYTES_LEAST, INT64_MAX),
	MEMBER("burst_ms", burst_ms, 0, 3600000),
};

uint64_t limit_get(const struct engine_limits *l, const struct limit_member *m)
{
	return *(const uint64_t *)((const char *)l + m->offset);
}

bool limits_are_set(const struct engine_limits *l)
{
	return engine_limits_any(l);
}

void limit_put(struct engine_limits *l, const struct limit_member *m, uint64_t value)
{
	*(uint64_t *)((char *)l + m->offset) = value;
}

static void members_set(struct js *o, const struct engine_limits *l)
{
	for (unsigned i = 0; i < LIMIT_MEMBERS; i++)
		js_set_u64(o, limit_members[i].name, limit_get(l, &limit_members[i]));
}

struct js *limits_show(const struct engine_limits *l)
{
	if (!engine_limits_any(l))
		return js_null();
	struct js *o = js_object();
	members_set(o, l);
	return o;
}

int limits_read(const struct js *o, struct engine_limits *out)
{
	*out = (struct engine_limits){0};
	for (unsigned i = 0; i < LIMIT_MEMBERS; i++) {
		const struct limit_member *m = &limit_members[i];
		const struct js *value = js_get(o, m->name);
		uint64_t number = 0;
		if (!js_is_null(value) && !js_u64(value, &number))
			return OXE_CORRUPT;
		if (number && (number < m->least || number > m->most))
			return OXE_CORRUPT;
		limit_put(out, m, number);
	}
	return 0;
}

char *limits_note_encode(const struct engine_limits *l, const struct volume_requests *requests)
{
	struct js *o = js_object();
	js_set_u64(o, "format", NOTE_FORMAT);
	members_set(o, l);
	volume_requests_encode(o, requests);
	char *text = js_print(o, false);
	js_free(o);
	return text;
}

int limits_note_decode(const void *note, size_t len_bytes, struct engine_limits *out)
{
	struct js *o;
	char why[120];
	uint64_t format;
	*out = (struct engine_limits){0};
	if (js_parse(note, len_bytes, &o, why, sizeof(why)) != 0)
		return OXE_CORRUPT;
	int err = js_u64(js_get(o, "format"), &format) ? 0 : OXE_CORRUPT;
	if (!err && format != NOTE_FORMAT)
		err = OXE_VERSION;
	if (!err)
		err = limits_read(o, out);
	js_free(o);
	return err;
}
