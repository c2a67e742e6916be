/* request.c: see request.h. */
#include "control/record/request.h"

#include "base/crc32c.h"
#include "base/prng.h"
#include "control/record/document.h"

#include <stdarg.h>
#include <stdio.h>

#define WORD_DIGITS  8u
#define NUMBER_SIZE  21
#define FORMER_WORDS 2u

/* ---- describing ---- */

static uint32_t words_hash(const char *words)
{
	return crc32c(0, words, strlen(words));
}

static uint32_t incarnation_hash(struct incarnation a)
{
	const struct uuid folded = incarnation_fold(a);
	return (uint32_t)uuid_hash(&folded);
}

void request_differs(struct request_match *r, enum request_part part, const char *format, ...)
{
	char difference[REQUEST_DIFFERENCES_SIZE];
	va_list args;
	va_start(args, format);
	vsnprintf(difference, sizeof(difference), format, args);
	va_end(args);
	const size_t used = strlen(r->differences);
	if (used + strlen("; ") + strlen(difference) < sizeof(r->differences))
		memcpy(stpcpy(r->differences + used, used ? "; " : ""), difference, strlen(difference) + 1);
	if (part < REQUEST_PARTS)
		r->differs[part] = true;
}

void request_text(struct request_match *r, enum request_part part, const char *field, const char *asked,
		  const char *usual, const char *now)
{
	if (!asked)
		return;
	if (part < REQUEST_PARTS && (!usual || strcmp(asked, usual) != 0))
		r->digest.parts[part] +=
			(uint32_t)hash_u64(hash_u64(words_hash(field)) + hash_bytes(asked, strlen(asked)));
	if (now && strcmp(asked, now) != 0)
		request_differs(r, part, "%s is %.100s, not %.100s", field, *now ? now : "none",
				*asked ? asked : "none");
}

void request_number(struct request_match *r, enum request_part part, const char *field, uint64_t asked,
		    uint64_t usual, uint64_t now)
{
	const uint64_t numbers[] = {asked, usual, now};
	char texts[ARRAY_COUNT(numbers)][NUMBER_SIZE];
	for (size_t i = 0; i < ARRAY_COUNT(numbers); i++)
		snprintf(texts[i], sizeof(texts[i]), "%llu", (unsigned long long)numbers[i]);
	request_text(r, part, field, texts[0], texts[1], texts[2]);
}

void request_kind(struct request_match *r, const char *kind)
{
	r->digest.parts[REQUEST_REFERENCES] += words_hash(kind);
	r->digest.parts[REQUEST_SOURCE] += words_hash(kind);
}

void request_reference(struct request_match *r, const char *words, bool is_resolved)
{
	r->digest.parts[REQUEST_REFERENCES] += words_hash(words);
	r->differs[REQUEST_REFERENCES] |= !is_resolved;
}

void request_origin(struct request_match *r, enum request_part part, struct incarnation found,
		    struct incarnation own)
{
	if (found.created_wall_ns)
		r->digest.parts[part] += incarnation_hash(found);
	r->differs[part] |=
		!uuid_is_nil(&found.id) && !uuid_is_nil(&own.id) && incarnation_differs(found, own);
}

/* ---- the rule ---- */

static bool parts_differ(const struct request_digest *a, const struct request_digest *b,
			 enum request_part part)
{
	return a->parts[part] && b->parts[part] && a->parts[part] != b->parts[part];
}

bool request_is_repeat(const struct request_match *r, const struct request_digest *made)
{
	const struct request_digest *asked = &r->digest;
	const bool has_identity = !r->differs[REQUEST_IDENTITY] ||
				  asked->parts[REQUEST_IDENTITY] == made->parts[REQUEST_IDENTITY];
	const bool has_settings =
		!r->differs[REQUEST_SETTINGS] || !parts_differ(asked, made, REQUEST_SETTINGS);
	const bool has_words =
		!r->differs[REQUEST_REFERENCES] || !parts_differ(asked, made, REQUEST_REFERENCES);
	bool has_origins = true;
	for (enum request_part part = REQUEST_VOLUME; part <= REQUEST_SOURCE; part++)
		has_origins &= !r->differs[part] && !parts_differ(asked, made, part);
	return has_identity && has_settings && has_words && has_origins;
}

bool request_digests_agree(const struct request_digest *a, const struct request_digest *b)
{
	for (enum request_part part = 0; part < REQUEST_PARTS; part++)
		if (part != REQUEST_REFERENCES && parts_differ(a, b, part))
			return false;
	return true;
}

/* ---- as text: 32-bit words in hexadecimal ---- */

static char *words_format(const uint32_t *words, size_t count, char *out)
{
	*out = '\0';
	for (size_t i = 0; i < count; i++)
		snprintf(out + i * WORD_DIGITS, WORD_DIGITS + 1, "%08x", words[i]);
	return out;
}

/* Returns their number; 0 if it is other text, or has more than `max`. */
static size_t words_parse(const char *text, uint32_t *words, size_t max)
{
	const size_t length = strlen(text), count = length / WORD_DIGITS;
	if (length % WORD_DIGITS || count > max || strspn(text, "0123456789abcdef") != length)
		return 0;
	for (size_t i = 0; i < count; i++) {
		char digits[WORD_DIGITS + 1] = "";
		memcpy(digits, text + i * WORD_DIGITS, WORD_DIGITS);
		words[i] = (uint32_t)strtoul(digits, NULL, 16);
	}
	return count;
}

char *request_digest_format(const struct request_digest *d, char out[REQUEST_TEXT_SIZE])
{
	return words_format(d->parts, REQUEST_PARTS, out);
}

struct request_digest request_digest_parse(const char *text)
{
	struct request_digest d = {0};
	const bool is_whole = words_parse(text, d.parts, REQUEST_PARTS) == REQUEST_PARTS;
	return is_whole && request_digest_is_known(&d) ? d : (struct request_digest){0};
}

void request_digest_set(struct js *record, const struct request_digest *d)
{
	if (request_digest_is_known(d))
		js_set_text(record, "request_digest", request_digest_format(d, (char[REQUEST_TEXT_SIZE]){0}));
}

struct request_digest request_digest_get(const struct js *record)
{
	return request_digest_parse(document_text(record, "request_digest"));
}

/* ---- a volume's ---- */

void volume_requests_encode(struct js *record, const struct volume_requests *r)
{
	uint32_t words[FORMER_WORDS * FORMER_NAMES_MAX];
	char text[WORD_DIGITS * ARRAY_COUNT(words) + 1];
	request_digest_set(record, &r->made);
	if (r->is_set_up)
		js_set_bool(record, "is_set_up", true);
	if (r->image_hash)
		js_set_u64(record, "image_hash", r->image_hash);
	if (!uuid_is_nil(&r->revert_id)) {
		struct js *revert = js_object();
		js_set_uuid(revert, "id", &r->revert_id);
		request_digest_set(revert, &r->revert);
		js_set(record, "revert", revert);
	}
	if (!uuid_is_nil(&r->undo_entry_id))
		js_set_uuid(record, "undo_entry", &r->undo_entry_id);
	memcpy(words, r->former, sizeof(words));
	if (r->former_count)
		js_set_text(record, "former_names",
			    words_format(words, (size_t)FORMER_WORDS * r->former_count, text));
}

void volume_requests_decode(const struct js *record, struct volume_requests *out)
{
	uint32_t words[FORMER_WORDS * FORMER_NAMES_MAX] = {0};
	static_assert(sizeof(words) == sizeof(out->former), "two words each");
	const struct js *revert = js_get(record, "revert");
	*out = (struct volume_requests){.made = request_digest_get(record),
					.is_set_up = js_true(js_get(record, "is_set_up")),
					.image_hash = (uint32_t)document_u64(record, "image_hash"),
					.revert_id = document_uuid(revert, "id"),
					.undo_entry_id = document_uuid(record, "undo_entry")};
	if (!uuid_is_nil(&out->revert_id))
		out->revert = request_digest_get(revert);
	out->former_count =
		(uint32_t)words_parse(document_text(record, "former_names"), words, ARRAY_COUNT(words)) /
		FORMER_WORDS;
	memcpy(out->former, words, out->former_count * sizeof(*out->former));
}

static struct former_name former_name_of(const struct incarnation *snapshot, const char *name)
{
	return (struct former_name){snapshot ? incarnation_hash(*snapshot) | 1 : 0, words_hash(name)};
}

void former_name_add(struct volume_requests *r, const struct incarnation *snapshot, const char *name)
{
	const struct former_name added = former_name_of(snapshot, name);
	for (const struct former_name *f = r->former; f < r->former + r->former_count; f++)
		if (f->snapshot == added.snapshot && (snapshot || f->name == added.name))
			return;
	if (r->former_count == FORMER_NAMES_MAX)
		memmove(r->former, r->former + 1, --r->former_count * sizeof(*r->former));
	r->former[r->former_count++] = added;
}

bool former_name_is(const struct volume_requests *r, const struct incarnation *snapshot, const char *name)
{
	const struct former_name wanted = former_name_of(snapshot, name);
	for (const struct former_name *f = r->former; f < r->former + r->former_count; f++)
		if (f->snapshot == wanted.snapshot && f->name == wanted.name)
			return true;
	return false;
}
