/* s3_xml_fuzz.c: whatever a server sends, a listing has only keys under its prefix, and goes on only with a cursor, and credentials are
 * safe in a header. */
#include "host/objects/s3.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len_bytes)
{
	struct s3_error error;
	s3_error_parse((const char *)data, len_bytes, &error);
	assert(text_is_utf8(error.code) && text_is_utf8(error.message));

	struct objects_listing page = {.is_delimited = len_bytes % 2};
	if (s3_listing_parse((const char *)data, len_bytes, "r/", "p/", &page) == 0) {
		assert(page.is_complete || page.cursor);
		for (size_t i = 0; i < page.count; i++)
			assert(strncmp(page.entries[i].key, "p/", 2) == 0 &&
			       !strstr(page.entries[i].key, "/."));
	}
	objects_listing_free(&page);

	struct objects_listing versions = {.has_versions = true};
	if (s3_listing_parse((const char *)data, len_bytes, "root/", "p/", &versions) == 0)
		assert(versions.is_complete || strchr(versions.cursor, '\n'));
	objects_listing_free(&versions);
	(void)s3_lock_parse((const char *)data, len_bytes);

	for (int form = 0; form < 3; form++) {
		struct s3_temporary found;
		if (form == 2 ? s3_temporary_xml_parse((const char *)data, len_bytes, &found)
			      : s3_temporary_json_parse((const char *)data, len_bytes, form, &found))
			assert(text_is_printable(found.keys.access_key) && found.keys.secret_key[0]);
		objects_credentials_free(&found.keys);
	}
	char *file = strndup((const char *)data, len_bytes),
	     *value = s3_profile_value(file, len_bytes % 2, "default", "credential_process");
	assert(!value || (value[0] && !strchr(value, '\n')));
	free(value);
	free(file);
	return 0;
}
