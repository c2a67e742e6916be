/* ublk_record.c: see ublk_record.h. What is read was written by us, or by a person, or by a broken disk: each field is checked. */
#include "data/frontend/ublk/ublk_record.h"

#include "base/err.h"
#include "base/lease_token.h"
#include "data/frontend/ublk/ublk.h"

#define HEAD	    "oxbow-ublk "
#define VERSION	    "1"
#define MAGIC	    0x4fu
#define MARK_SHIFT  56
#define OWNER_BITS  20
#define OWNER_SHIFT 36

void ublk_record_begin(struct text *out)
{
	text_add(out, HEAD VERSION "\n");
}

void ublk_record_add(struct text *out, const struct ublk_line *line)
{
	char id[UUID_TEXT_LEN + 1];
	text_printf(out, "%s ", uuid_format(&line->id, id));
	if (line->number == UBLK_NO_NUMBER)
		text_add(out, "-");
	else
		text_printf(out, "%u", line->number);
	text_add(out, line->leaving ? " leaving" : " attached");
	if (!uuid_is_nil(&line->token))
		text_printf(out, LEASE_SUFFIX "%s", uuid_format(&line->token, id));
	text_add(out, " ");
	if (!uuid_is_nil(&line->volume_id) && strchr(line->name, '@') && !strchr(line->name, '/'))
		text_printf(out, "%s/", uuid_format(&line->volume_id, id));
	const bool has_content = line->has_content && *line->name && !strchr(line->name, '@');
	if (has_content)
		text_printf(out, "%s_%llu/", uuid_format(&line->content.revert_id, id),
			    (unsigned long long)line->content.replaced_ns);
	text_add(out, *line->name ? line->name : "-");
	if (has_content && !uuid_is_nil(&line->unleased_token))
		text_printf(out, "//%u", lease_token_unleased_since(&line->unleased_token));
	text_add(out, "\n");
}

/* ---- reading --------------------------------------------------------------------------------------------------------- */

/* The next word, up to `end`, into a buffer; false if there is none or it does not fit. */
static bool word_take(const char **at, char end, char *out, size_t out_bytes)
{
	size_t len = 0;
	while ((*at)[len] && (*at)[len] != ' ' && (*at)[len] != '\n')
		len++;
	if (len == 0 || len >= out_bytes || (*at)[len] != end)
		return false;
	memcpy(out, *at, len);
	out[len] = '\0';
	*at += len + 1;
	return true;
}

int ublk_record_open(const char **at)
{
	char version[8];
	if (strncmp(*at, HEAD, strlen(HEAD)) != 0)
		return OXE_CORRUPT;
	*at += strlen(HEAD);
	if (!word_take(at, '\n', version, sizeof(version)))
		return OXE_CORRUPT;
	return strcmp(version, VERSION) == 0 ? 0 : OXE_VERSION;
}

static bool number_parse(const char *text, uint32_t *out)
{
	uint64_t number = 0;
	if (strcmp(text, "-") == 0) {
		*out = UBLK_NO_NUMBER;
		return true;
	}
	for (const char *p = text; *p; p++) {
		if (*p < '0' || *p > '9')
			return false;
		number = number * 10 + (uint64_t)(*p - '0');
	}
	*out = (uint32_t)number;
	return number < UBLK_NO_NUMBER;
}

/* [POOL/]VOLUME[@SNAPSHOT] of the bytes names may have, so that it is safe in a path. */
static bool name_is_sane(const char *name)
{
	static const char allowed[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-/@";
	return name[strspn(name, allowed)] == '\0' && *name != '.' && *name != '/' && !strstr(name, "/.");
}

static void content_parse(struct ublk_line *line)
{
	char id[UUID_TEXT_LEN + 1] = "";
	if (strcspn(line->name, "_") != UUID_TEXT_LEN || !line->name[UUID_TEXT_LEN])
		return;
	const char *digits = line->name + UUID_TEXT_LEN + 1, *end = digits + strspn(digits, "0123456789");
	memcpy(id, line->name, UUID_TEXT_LEN);
	if (end == digits || *end != '/' || !end[1] || end[1] == '-' || !name_is_sane(end + 1) ||
	    strchr(end, '@') || uuid_parse(id, &line->content.revert_id) != 0)
		return;
	line->content.replaced_ns = strtoull(digits, NULL, 10);
	line->has_content = true;
	memmove(line->name, end + 1, strlen(end + 1) + 1);
	char *suffix = strstr(line->name, "//");
	uint32_t generation;
	if (!suffix || suffix[2] < '0' || strlen(suffix + 2) > 10 || !number_parse(suffix + 2, &generation))
		return;
	line->unleased_token = lease_token_make_unleased(generation);
	*suffix = '\0';
}

static bool want_parse(char *text, struct ublk_line *out)
{
	text[lease_token_split(text, &out->token)] = '\0';
	out->leaving = strcmp(text, "leaving") == 0;
	return out->leaving || strcmp(text, "attached") == 0;
}

int ublk_record_next(const char **at, struct ublk_line *out)
{
	char id[UUID_TEXT_LEN + 1], number[11], want[16 + LEASE_SUFFIX_LEN];
	if (!**at)
		return OXE_NOENT;
	*out = (struct ublk_line){0};
	if (!word_take(at, ' ', id, sizeof(id)) || uuid_parse(id, &out->id) ||
	    !word_take(at, ' ', number, sizeof(number)) || !number_parse(number, &out->number) ||
	    !word_take(at, ' ', want, sizeof(want)) || !want_parse(want, out) ||
	    !word_take(at, '\n', out->name, sizeof(out->name)) || !name_is_sane(out->name))
		return OXE_CORRUPT;
	if (strcmp(out->name, "-") == 0)
		out->name[0] = '\0';
	content_parse(out);
	if (strcspn(out->name, "/") != UUID_TEXT_LEN || !strchr(out->name, '@'))
		return 0;
	const char *rest = out->name + UUID_TEXT_LEN + 1;
	struct uuid volume_id;
	memcpy(id, out->name, UUID_TEXT_LEN);
	if (uuid_parse(id, &volume_id) == 0 && !uuid_is_nil(&volume_id) && !strchr(rest, '/')) {
		out->volume_id = volume_id;
		memmove(out->name, rest, strlen(rest) + 1);
	}
	return 0;
}

/* ---- marks ----------------------------------------------------------------------------------------------------------- */

/* The finisher of splitmix64: every bit of the input moves every bit of the output. */
static uint64_t mix(uint64_t x)
{
	x = (x ^ (x >> 30)) * 0xbf58476d1ce4e5b9u;
	x = (x ^ (x >> 27)) * 0x94d049bb133111ebu;
	return x ^ (x >> 31);
}

static uint64_t owner_part(const char *identity)
{
	uint64_t x = 0;
	for (const char *p = identity; *p; p++)
		x = mix(x ^ (uint8_t)*p);
	return ((uint64_t)MAGIC << MARK_SHIFT) | ((x & (((uint64_t)1 << OWNER_BITS) - 1)) << OWNER_SHIFT);
}

uint64_t ublk_mark(const char *identity, const struct uuid *id)
{
	uint64_t x = 0;
	for (size_t i = 0; i < sizeof(id->b); i++)
		x = mix(x ^ id->b[i]);
	return owner_part(identity) | (x & (((uint64_t)1 << OWNER_SHIFT) - 1));
}

bool ublk_mark_is_ours(const char *identity, uint64_t mark)
{
	return mark >> OWNER_SHIFT == owner_part(identity) >> OWNER_SHIFT;
}
