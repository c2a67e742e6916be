/* s3_xml.c: the XML documents that we read: a page of a listing, an error, and credentials from STS. */
#include "host/objects/s3.h"

#include "base/timestamp.h"

#include <ctype.h>
#include <expat.h>
#include <stdio.h>

#define VALUE_MAX_BYTES S3_FETCH_MAX_BYTES /* AWS sets no limit for a session token */
#define DEPTH_MAX	16

/* Calls `element` at the end of each element, with its path ("/Error/Code") and its text. */
struct reader {
	XML_Parser parser;
	struct text path, value;
	unsigned depth;
	bool (*element)(void *ctx, const char *path, const char *value);
	void *ctx;
};

static void on_start(void *arg, const char *name, const char **attributes)
{
	(void)attributes;
	struct reader *r = arg;
	const char *colon = strrchr(name, ':');
	text_printf(&r->path, "/%s", colon ? colon + 1 : name);
	text_free(&r->value);
	if (++r->depth > DEPTH_MAX)
		XML_StopParser(r->parser, XML_FALSE);
}

static void on_text(void *arg, const char *text, int length)
{
	struct reader *r = arg;
	text_add_bytes(&r->value, text, (size_t)length);
	if (r->value.len_bytes > VALUE_MAX_BYTES)
		XML_StopParser(r->parser, XML_FALSE);
}

static void on_end(void *arg, const char *name)
{
	(void)name;
	struct reader *r = arg;
	if (!r->element(r->ctx, r->path.data, text_get(&r->value)))
		XML_StopParser(r->parser, XML_FALSE);
	text_free(&r->value);
	r->depth--;
	char *slash = strrchr(r->path.data, '/');
	*slash = 0;
	r->path.len_bytes = (size_t)(slash - r->path.data);
}

/* S3 sends none, and without one there are no entities to expand. */
static void on_doctype(void *arg, const char *name, const char *system_id, const char *public_id,
		       int has_subset)
{
	(void)name, (void)system_id, (void)public_id, (void)has_subset;
	XML_StopParser(((struct reader *)arg)->parser, XML_FALSE);
}

static bool document_read(const char *xml, size_t len_bytes,
			  bool (*element)(void *, const char *, const char *), void *ctx)
{
	struct reader r = {.parser = XML_ParserCreate(NULL), .element = element, .ctx = ctx};
	if (!r.parser)
		mem_exhausted("an XML parser");
	XML_SetUserData(r.parser, &r);
	XML_SetElementHandler(r.parser, on_start, on_end);
	XML_SetCharacterDataHandler(r.parser, on_text);
	XML_SetStartDoctypeDeclHandler(r.parser, on_doctype);
	bool is_whole =
		len_bytes <= INT32_MAX && XML_Parse(r.parser, xml, (int)len_bytes, XML_TRUE) == XML_STATUS_OK;
	XML_ParserFree(r.parser);
	text_free(&r.path);
	text_free(&r.value);
	return is_whole;
}

static bool error_element(void *ctx, const char *path, const char *value)
{
	struct s3_error *error = ctx;
	if (strcmp(path, "/Error/Code") == 0 || strcmp(path, "/ErrorResponse/Error/Code") == 0)
		text_utf8(error->code, sizeof(error->code), value);
	else if (strcmp(path, "/Error/Message") == 0)
		text_utf8(error->message, sizeof(error->message), value);
	else if (strcmp(path, "/Error/Region") == 0)
		text_utf8(error->region, sizeof(error->region), value);
	return true;
}

void s3_error_parse(const char *xml, size_t len_bytes, struct s3_error *out)
{
	*out = (struct s3_error){0};
	document_read(xml, len_bytes, error_element, out);
}

struct keys_reader {
	struct objects_credentials *keys;
	char *expiration;
};

static bool keys_element(void *ctx, const char *path, const char *value)
{
	struct keys_reader *r = ctx;
	const char *root = "/AssumeRoleWithWebIdentityResponse/AssumeRoleWithWebIdentityResult/Credentials/";
	if (strncmp(path, root, strlen(root)) != 0)
		return true;
	path += strlen(root);
	char **field = strcmp(path, "AccessKeyId") == 0	      ? &r->keys->access_key
		       : strcmp(path, "SecretAccessKey") == 0 ? &r->keys->secret_key
		       : strcmp(path, "SessionToken") == 0    ? &r->keys->session_token
		       : strcmp(path, "Expiration") == 0      ? &r->expiration
							      : NULL;
	if (field && !*field)
		*field = s3_trimmed(value);
	return true;
}

bool s3_temporary_xml_parse(const char *xml, size_t len_bytes, struct s3_temporary *out)
{
	struct keys_reader r = {.keys = &out->keys};
	*out = (struct s3_temporary){0};
	bool is_good = document_read(xml, len_bytes, keys_element, &r) && r.expiration &&
		       s3_temporary_finish(out, r.expiration);
	free(r.expiration);
	return is_good;
}

struct page_reader {
	struct objects_listing *page;
	struct objects_entry entry;
	bool has_size, has_truncated, is_encoded;
	char *next_key, *next_version;
};

static uint64_t time_parse(const char *text)
{
	struct timestamp t;
	return timestamp_parse(text, TIMESTAMP_DEFAULTS_TO_UTC, &t) &&
			       (uint64_t)t.seconds < UINT64_MAX / NS_PER_S
		       ? (uint64_t)t.seconds * NS_PER_S
		       : 0;
}

struct lock_reader {
	uint64_t until_wall_ns;
	bool is_compliance;
};

static bool lock_element(void *ctx, const char *path, const char *value)
{
	struct lock_reader *r = ctx;
	const char *name = strrchr(path, '/'); /* servers name the root differently */
	if (strcmp(name, "/Mode") == 0)
		r->is_compliance = strcmp(value, "COMPLIANCE") == 0;
	else if (strcmp(name, "/RetainUntilDate") == 0)
		r->until_wall_ns = time_parse(value);
	return true;
}

uint64_t s3_lock_parse(const char *xml, size_t len_bytes)
{
	struct lock_reader r = {0};
	return document_read(xml, len_bytes, lock_element, &r) && r.is_compliance ? r.until_wall_ns : 0;
}

static void text_replace(char **field, const char *value)
{
	free(*field);
	*field = *value ? mem_strdup(value) : NULL;
}

static bool page_element(void *ctx, const char *path, const char *value)
{
	struct page_reader *r = ctx;
	const char *root = r->page->has_versions ? "/ListVersionsResult/" : "/ListBucketResult/";
	if (strncmp(path, root, strlen(root)) != 0)
		return true;
	path += strlen(root);
	const size_t length = strcspn(path, "/");
	const char *item = r->page->has_versions ? "Version" : "Contents";
	const bool is_marker = r->page->has_versions && length == strlen("DeleteMarker") &&
			       strncmp(path, "DeleteMarker", length) == 0;
	const bool is_object = length == strlen(item) && strncmp(path, item, length) == 0;
	const char *field = is_object || is_marker ? path + length : "none";
	if (strcmp(field, "/Key") == 0 || strcmp(path, "CommonPrefixes/Prefix") == 0) {
		free(r->entry.key);
		r->entry.key = mem_strdup(value);
	} else if (strcmp(field, "/Size") == 0 && is_object) {
		r->has_size = value[0] && strlen(value) < 20 && !value[strspn(value, "0123456789")];
		r->entry.size_bytes = strtoull(value, NULL, 10);
	} else if (strcmp(field, "/LastModified") == 0) {
		r->entry.modified_wall_ns = time_parse(value);
	} else if (strcmp(field, "/VersionId") == 0 && r->page->has_versions) {
		text_replace(&r->entry.version, value);
	} else if (strcmp(field, "/IsLatest") == 0) {
		r->entry.is_latest = strcmp(value, "true") == 0;
	} else if (!*field || strcmp(path, "CommonPrefixes") == 0) {
		if (!r->entry.key || r->has_size != is_object ||
		    (r->page->has_versions && !*field && !r->entry.version))
			return false;
		r->entry.is_delete_marker = is_marker;
		objects_listing_add(r->page, r->entry);
		r->entry = (struct objects_entry){0};
		r->has_size = false;
	} else if (strcmp(path, "NextKeyMarker") == 0) {
		text_replace(&r->next_key, value);
	} else if (strcmp(path, "NextVersionIdMarker") == 0) {
		text_replace(&r->next_version, value);
	} else if (strcmp(path, "IsTruncated") == 0) {
		r->page->is_complete = strcmp(value, "false") == 0;
		r->has_truncated = r->page->is_complete || strcmp(value, "true") == 0;
	} else if (strcmp(path, "NextContinuationToken") == 0) {
		text_replace(&r->page->cursor, r->page->has_versions ? "" : value);
	} else if (strcmp(path, "EncodingType") == 0) {
		r->is_encoded = strcmp(value, "url") == 0;
	}
	return true;
}

/* False if the key has a NUL. */
static bool url_decode(char *key)
{
	char *to = key;
	for (const char *from = key; *from; from++, to++) {
		if (from[0] == '%' && isxdigit((unsigned char)from[1]) && isxdigit((unsigned char)from[2])) {
			*to = (char)strtoul((char[]){from[1], from[2], 0}, NULL, 16);
			from += 2;
			if (!*to)
				return false;
		} else {
			*to = (char)(*from == '+' ? ' ' : *from);
		}
	}
	*to = 0;
	return true;
}

int s3_listing_parse(const char *xml, size_t len_bytes, const char *root, const char *prefix,
		     struct objects_listing *page)
{
	assert(page->count == 0);
	struct page_reader r = {.page = page};
	bool is_whole = document_read(xml, len_bytes, page_element, &r);
	if (page->has_versions && r.next_key && (!r.is_encoded || url_decode(r.next_key)))
		page->cursor = mem_printf("%s\n%s", r.next_version ? r.next_version : "", r.next_key);
	free(r.next_key);
	free(r.next_version);
	free(r.entry.key);
	free(r.entry.version);
	if (!is_whole || !r.has_truncated || (!page->is_complete && !page->cursor))
		return OXE_PROTO;

	/* Consoles make an empty object for each "folder". Those, and names that a folder would hide, are not keys. */
	size_t kept = 0, root_length = strlen(root), prefix_length = strlen(prefix);
	for (size_t i = 0; i < page->count; i++) {
		char *key = page->entries[i].key;
		bool is_key = (!r.is_encoded || url_decode(key)) && strncmp(key, root, root_length) == 0;
		if (is_key) {
			memmove(key, key + root_length, strlen(key) - root_length + 1);
			size_t length = strlen(key);
			is_key = length > 0 && length + page->has_versions > prefix_length &&
				 length < OBJECTS_KEY_MAX && strncmp(key, prefix, prefix_length) == 0 &&
				 !strchr("./", key[0]) && !strstr(key, "/.") && !strstr(key, "//") &&
				 (page->is_delimited || key[length - 1] != '/');
		}
		if (is_key) {
			page->entries[kept++] = page->entries[i];
		} else {
			free(key);
			free(page->entries[i].version);
		}
	}
	page->count = kept;
	return 0;
}
