/* ticket.c: see ticket.h. */
#include "control/cluster/ticket.h"

#include "base/base64.h"
#include "control/js.h"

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

static int json_read(const char *text, size_t len_bytes, struct ticket *out)
{
	char why[8];
	struct js *object;
	if (js_parse(text, len_bytes, &object, why, sizeof(why)) != 0)
		return OXE_INVAL;
	int err = js_is_object(object) ? object_read(object, out) : OXE_INVAL;
	js_free(object);
	if (err)
		ticket_free(out);
	return err;
}

int ticket_read(const char *text, struct ticket *out)
{
	*out = (struct ticket){0};
	text += strspn(text, " \t\r\n");
	size_t length = strcspn(text, " \t\r\n"), len_bytes;
	if (strncmp(text, TICKET_PREFIX, strlen(TICKET_PREFIX)) != 0)
		return strncmp(text, PREFIX_ANY, strlen(PREFIX_ANY)) == 0 ? OXE_VERSION : OXE_INVAL;
	if (length > TICKET_TEXT_MAX_BYTES || text[length + strspn(text + length, " \t\r\n")])
		return OXE_INVAL;
	text += strlen(TICKET_PREFIX);
	length -= strlen(TICKET_PREFIX);
	char *json = mem_alloc(BASE64_BYTES_MAX(length) + 1);
	int err = base64_decode(text, length, json, &len_bytes);
	if (!err)
		err = json_read(json, len_bytes, out);
	explicit_bzero(json, BASE64_BYTES_MAX(length));
	free(json);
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
	char *json = js_print(object, false);
	size_t len_bytes = strlen(json), prefix_bytes = strlen(TICKET_PREFIX);
	char *text = mem_alloc(prefix_bytes + BASE64_TEXT_SIZE(len_bytes));
	memcpy(text, TICKET_PREFIX, prefix_bytes);
	base64_encode(json, len_bytes, text + prefix_bytes);
	js_free(object);
	ticket_text_free(json);
	return text;
}
