/* repo_config.c: the text of repo.json. */
#include "backup/repo/repo_format.h"

#include "base/base64.h"

#include <jansson.h>
#include <stdio.h>

#define FORMAT_NAME   "oxbow-backup"
#define OWNER_FEATURE "single-writer"

char *config_encode(const struct repo_config *config)
{
	const struct wrapped_key *key = &config->key;
	char id[UUID_TEXT_LEN + 1], salt[2 * sizeof(key->salt)], sealed[2 * sizeof(key->sealed)];
	char owner[UUID_TEXT_LEN + 20] = "";
	if (!uuid_is_nil(&config->owner_id))
		snprintf(owner, sizeof(owner), "  \"owner\": \"%s\",\n", uuid_format(&config->owner_id, id));
	base64_encode(key->salt, sizeof(key->salt), salt);
	base64_encode(key->sealed, sizeof(key->sealed), sealed);
	return mem_printf("{\n"
			  "  \"format\": \"" FORMAT_NAME "\",\n"
			  "  \"version\": %d,\n"
			  "  \"requires\": [%s],\n"
			  "%s"
			  "  \"id\": \"%s\",\n"
			  "  \"key\": {\n"
			  "    \"kdf\": \"%s\", \"n\": %u, \"r\": %u, \"p\": %u,\n"
			  "    \"salt\": \"%s\",\n"
			  "    \"sealed\": \"%s\"\n"
			  "  }\n"
			  "}\n",
			  REPO_FORMAT_VERSION, *owner ? "\"" OWNER_FEATURE "\"" : "", owner,
			  uuid_format(&config->id, id), key->scrypt_n ? "scrypt" : "none", key->scrypt_n,
			  key->scrypt_r, key->scrypt_p, salt, sealed);
}

static bool bytes_decode(const char *text, uint8_t *out, size_t len_bytes)
{
	uint8_t bytes[2 * KEY_BYTES];
	size_t got;
	if (BASE64_BYTES_MAX(strlen(text)) > sizeof(bytes) ||
	    base64_decode(text, strlen(text), bytes, &got) || got != len_bytes)
		return false;
	memcpy(out, bytes, len_bytes);
	return true;
}

static int document_decode(json_t *document, struct repo_config *out)
{
	const char *format, *id, *kdf, *salt, *sealed;
	json_int_t version, n, r, p;
	json_t *features;
	if (json_unpack(document, "{s:s, s:I}", "format", &format, "version", &version) ||
	    strcmp(format, FORMAT_NAME) != 0 || version < 1)
		return OXE_CORRUPT;
	if (version > REPO_FORMAT_VERSION)
		return OXE_VERSION;
	if (json_unpack(document, "{s:o}", "requires", &features) || !json_is_array(features))
		return OXE_CORRUPT;
	const char *feature = json_string_value(json_array_get(features, 0)),
		   *owner = json_string_value(json_object_get(document, "owner"));
	bool has_owner = feature && strcmp(feature, OWNER_FEATURE) == 0;
	if (json_array_size(features) > has_owner)
		return OXE_VERSION;
	out->owner_id = (struct uuid){0};
	if (has_owner && (!owner || uuid_parse(owner, &out->owner_id) || uuid_is_nil(&out->owner_id)))
		return OXE_CORRUPT;
	if (json_unpack(document, "{s:s, s:{s:s, s:I, s:I, s:I, s:s, s:s}}", "id", &id, "key", "kdf", &kdf,
			"n", &n, "r", &r, "p", &p, "salt", &salt, "sealed", &sealed) ||
	    (uint64_t)(n | r | p) > UINT32_MAX)
		return OXE_CORRUPT;

	struct wrapped_key *key = &out->key;
	*key = (struct wrapped_key){
		.scrypt_n = (uint32_t)n, .scrypt_r = (uint32_t)r, .scrypt_p = (uint32_t)p};
	bool has_costs =
		!strcmp(kdf, "scrypt") ? key_costs_are_valid(key) : !strcmp(kdf, "none") && !(n | r | p);
	if (!has_costs || uuid_parse(id, &out->id) || uuid_is_nil(&out->id) ||
	    !bytes_decode(salt, key->salt, sizeof(key->salt)) ||
	    !bytes_decode(sealed, key->sealed, sizeof(key->sealed)))
		return OXE_CORRUPT;
	return 0;
}

int config_decode(const void *data, size_t len_bytes, struct repo_config *out)
{
	json_t *document = json_loadb(data, len_bytes, JSON_REJECT_DUPLICATES, NULL);
	int err = document ? document_decode(document, out) : OXE_CORRUPT;
	json_decref(document);
	return err;
}
