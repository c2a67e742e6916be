/* ticket.c: see ticket.h. */
#include "control/cluster/ticket.h"

#include "base/base64.h"
#include "control/js.h"

#include <stdio.h>

#define PREFIX_ANY "oxbow-cluster-"

static const struct part {
	const char *name;
	size_t offset;
	bool is_required;
} parts[] = {
	{"name", offsetof(struct ticket, name), true},
	{"endpoints", offsetof(struct ticket, endpoints), true},
	{"ca", offsetof(struct ticket, ca), false},
	{"cert", offsetof(struct ticket, cert), false},
	{"key", offsetof(struct ticket, key), false},
	{"secret", offsetof(struct ticket, secret), false},
	{"state", offsetof(struct ticket, state), false},
	{"peers", offsetof(struct ticket, peers), false},
	{"address", offsetof(struct ticket, address), false},
};

static char **part_of(const struct ticket *ticket, size_t index)
{
	return (char **)((uintptr_t)ticket + parts[index].offset);
}

void ticket_text_free(char *text)
{
	if (text)
		explicit_bzero(text, strlen(text));
	free(text);
}

void ticket_free(struct ticket *ticket)
{
	for (size_t i = 0; i < ARRAY_COUNT(parts); i++)
		ticket_text_free(*part_of(ticket, i));
	*ticket = (struct ticket){0};
}

static int object_read(const struct js *object, struct ticket *out)
{
	const char *id = js_text(js_get(object, "id"));
	if (!id || uuid_parse(id, &out->id) != 0 || uuid_is_nil(&out->id))
		return OXE_INVAL;
	for (size_t i = 0; i < ARRAY_COUNT(parts); i++) {
		const char *text = js_text(js_get(object, parts[i].name));
		if (parts[i].is_required && (!text || !*text))
			return OXE_INVAL;
		*part_of(out, i) = text ? mem_strdup(text) : NULL;
	}
	return 0;
}

/* What follows the prefix, as an object to be freed. */
static int object_unwrap(const char *text, const char *prefix, struct js **out)
{
	char why[8];
	text += strspn(text, " \t\r\n");
	size_t length = strcspn(text, " \t\r\n"), len_bytes;
	if (strncmp(text, prefix, strlen(prefix)) != 0)
		return strncmp(text, PREFIX_ANY, strlen(PREFIX_ANY)) == 0 ? OXE_VERSION : OXE_INVAL;
	if (length > TICKET_TEXT_MAX_BYTES || text[length + strspn(text + length, " \t\r\n")])
		return OXE_INVAL;
	text += strlen(prefix);
	length -= strlen(prefix);
	char *json = mem_alloc(BASE64_BYTES_MAX(length) + 1);
	int err = base64_decode(text, length, json, &len_bytes);
	if (!err && js_parse(json, len_bytes, out, why, sizeof(why)) != 0)
		err = OXE_INVAL;
	explicit_bzero(json, BASE64_BYTES_MAX(length));
	free(json);
	return err;
}

/* Frees `object`. */
static char *object_wrap(struct js *object, const char *prefix)
{
	char *json = js_print(object, false);
	size_t len_bytes = strlen(json), prefix_bytes = strlen(prefix);
	char *text = mem_alloc(prefix_bytes + BASE64_TEXT_SIZE(len_bytes));
	memcpy(text, prefix, prefix_bytes);
	base64_encode(json, len_bytes, text + prefix_bytes);
	js_free(object);
	ticket_text_free(json);
	return text;
}

int ticket_read(const char *text, struct ticket *out)
{
	struct js *object;
	*out = (struct ticket){0};
	int err = object_unwrap(text, TICKET_PREFIX, &object);
	if (err)
		return err;
	err = js_is_object(object) ? object_read(object, out) : OXE_INVAL;
	js_free(object);
	if (err)
		ticket_free(out);
	return err;
}

char *ticket_text(const struct ticket *ticket)
{
	struct js *object = js_object();
	js_set_uuid(object, "id", &ticket->id);
	for (size_t i = 0; i < ARRAY_COUNT(parts); i++) {
		if (*part_of(ticket, i))
			js_set_text(object, parts[i].name, *part_of(ticket, i));
	}
	return object_wrap(object, TICKET_PREFIX);
}

void ticket_copy(const struct ticket *from, struct ticket *to)
{
	to->id = from->id;
	for (size_t i = 0; i < ARRAY_COUNT(parts); i++)
		*part_of(to, i) = *part_of(from, i) ? mem_strdup(*part_of(from, i)) : NULL;
}

bool ticket_equal(const struct ticket *a, const struct ticket *b)
{
	for (size_t i = 0; i < ARRAY_COUNT(parts); i++) {
		const char *one = *part_of(a, i), *other = *part_of(b, i);
		if (one && other ? strcmp(one, other) != 0 : one != other)
			return false;
	}
	return uuid_equal(&a->id, &b->id);
}

/* The parts of an invitation go into a request's line and headers. */
static bool word_take(const struct js *object, const char *name, char *out, size_t size_bytes)
{
	const char *text = js_text(js_get(object, name));
	for (const char *c = text; c && *c; c++)
		if (*c <= ' ' || *c > '~')
			return false;
	return text && *text && (size_t)snprintf(out, size_bytes, "%s", text) < size_bytes;
}

int invitation_read(const char *text, struct invitation *out)
{
	struct js *object;
	if (object_unwrap(text, INVITATION_PREFIX, &object) != 0)
		return OXE_INVAL;
	const bool is_whole = word_take(object, "url", out->url, sizeof(out->url)) &&
			      word_take(object, "key", out->key, sizeof(out->key)) &&
			      word_take(object, "token", out->token, sizeof(out->token));
	js_free(object);
	return is_whole && strncmp(out->url, "https://", 8) == 0 ? 0 : OXE_INVAL;
}

char *invitation_text(const struct invitation *invitation)
{
	struct js *object = js_object();
	js_set_text(object, "url", invitation->url);
	js_set_text(object, "key", invitation->key);
	js_set_text(object, "token", invitation->token);
	return object_wrap(object, INVITATION_PREFIX);
}
