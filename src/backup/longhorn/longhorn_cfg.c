/*
 * longhorn_cfg.c: Longhorn's .cfg files. Each is one JSON object, whose list of blocks takes 53 MiB for each TiB. So the list is cut out as the file
 * streams by, and only the rest is parsed as a document.
 */
#include "backup/longhorn/longhorn_impl.h"

#include "base/timestamp.h"

#include <ctype.h>
#include <jansson.h>
#include <stdio.h>

#define REST_MAX_BYTES (1 * MiB)
#define DEPTH_MAX      16
#define HEX_LENGTH     ((size_t)2 * LONGHORN_HASH_BYTES)
#define DIGITS	       "0123456789"

bool longhorn_name_is_valid(const char *name)
{
	size_t length = strspn(name, DIGITS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ_.-");
	return length >= 2 && length < BACKUP_NAME_SIZE && !name[length] && isalnum((unsigned char)name[0]);
}

/* True if the character is JSON's own, and not in a string. */
static bool string_follow(struct longhorn_parser *p, char c)
{
	bool was_in_string = p->is_in_string;
	if (p->is_escaped)
		p->is_escaped = false;
	else if (c == '"')
		p->is_in_string = !p->is_in_string;
	else if (c == '\\')
		p->is_escaped = p->is_in_string;
	return !was_in_string && !p->is_in_string;
}

static bool depth_follow(struct longhorn_parser *p, char c)
{
	p->depth += (uint64_t)((c == '{' || c == '[') - (c == '}' || c == ']'));
	return p->depth <= DEPTH_MAX;
}

/* NULL if it is not an object or array. jansson's own limit on nesting is too high for a fiber's stack. */
static json_t *document_parse(const char *text, size_t len_bytes)
{
	struct longhorn_parser scan = {0};
	for (size_t i = 0; i < len_bytes; i++)
		if (string_follow(&scan, text[i]) && !depth_follow(&scan, text[i]))
			return NULL;
	return json_loadb(text, len_bytes, 0, NULL);
}

/* ---- the list ---- */

static bool hash_parse(const char *hex, uint8_t hash[LONGHORN_HASH_BYTES])
{
	if (strspn(hex, DIGITS "abcdef") != HEX_LENGTH)
		return false;
	for (size_t i = 0; i < HEX_LENGTH; i++)
		hash[i / 2] = (uint8_t)((i % 2 ? hash[i / 2] << 4 : 0) |
					(hex[i] <= '9' ? hex[i] - '0' : hex[i] - 'a' + 10));
	return true;
}

static bool entry_parse(const char *text, size_t len_bytes, struct longhorn_block *block)
{
	/* Exactly as Longhorn writes it: ten times as fast as the general way. */
	static const char before[] = "{\"Offset\":", between[] = ",\"BlockChecksum\":\"";
	if (strncmp(text, before, strlen(before)) == 0) {
		const char *number = text + strlen(before);
		size_t digits = strspn(number, DIGITS);
		if (digits > 0 && digits < 19 && strncmp(number + digits, between, strlen(between)) == 0) {
			const char *hex = number + digits + strlen(between);
			block->offset_bytes = strtoull(number, NULL, 10);
			if (hash_parse(hex, block->hash) && strcmp(hex + HEX_LENGTH, "\"}") == 0)
				return true;
		}
	}
	json_t *entry = document_parse(text, len_bytes);
	const json_t *offset = json_object_get(entry, "Offset"),
		     *hash = json_object_get(entry, "BlockChecksum");
	bool is_valid = json_is_integer(offset) && json_integer_value(offset) >= 0 &&
			json_string_length(hash) == HEX_LENGTH &&
			hash_parse(json_string_value(hash), block->hash);
	block->offset_bytes = (uint64_t)json_integer_value(offset);
	json_decref(entry);
	return is_valid;
}

static void list_feed(struct longhorn_parser *p, char c)
{
	if (p->entry_bytes == 0 && c != '{') {
		if (c == ']') {
			p->is_in_list = false;
			text_add(&p->rest, "]");
		} else if (c != ',' && !isspace((unsigned char)c)) {
			p->problem = "its list of blocks is not valid JSON";
		}
		return;
	}
	if (p->entry_bytes == sizeof(p->entry) - 1) {
		p->problem = "an entry in its list of blocks is too long";
		return;
	}
	p->entry[p->entry_bytes++] = c;
	if (!string_follow(p, c) || c != '}')
		return;
	p->entry[p->entry_bytes] = 0;
	struct longhorn_block block = {0};
	if (p->take && !entry_parse(p->entry, p->entry_bytes, &block))
		p->problem = "an entry in its list of blocks has no valid offset or checksum";
	else if (p->take && !p->take(p->ctx, &block, p->position - p->entry_bytes, p->position))
		p->problem = "its blocks are not in ascending order";
	p->entry_bytes = 0;
}

static void rest_feed(struct longhorn_parser *p, char c)
{
	if (c == '"' && !p->is_in_string)
		p->key_start = p->rest.len_bytes;
	bool is_syntax = string_follow(p, c);
	text_add_bytes(&p->rest, &c, 1);
	if (is_syntax && c == '[' && p->depth == 1 &&
	    strncmp(p->rest.data + p->key_start, "\"Blocks\"", strlen("\"Blocks\"")) == 0) {
		if (p->has_list)
			p->problem = "it has two lists of blocks";
		p->is_in_list = p->has_list = true;
	} else if (is_syntax && !depth_follow(p, c)) {
		p->problem = "it is not valid JSON";
	}
	if (p->rest.len_bytes > REST_MAX_BYTES)
		p->problem = "it has more than 1 MiB besides its list of blocks";
}

void longhorn_parser_feed(struct longhorn_parser *p, const char *bytes, size_t len_bytes)
{
	for (size_t i = 0; i < len_bytes && !p->problem; i++) {
		p->position++;
		if (p->is_in_list)
			list_feed(p, bytes[i]);
		else
			rest_feed(p, bytes[i]);
	}
}

/* ---- the other fields ---- */

static const char *text_of(const json_t *object, const char *key)
{
	const char *text = json_string_value(json_object_get(object, key));
	return text ? text : "";
}

/* Some strings of volume.cfg are encoded as JSON twice, and in old versions once. */
static void text_copy(char *to, size_t size_bytes, const json_t *object, const char *key)
{
	const char *text = text_of(object, key);
	json_t *inner = text[0] == '"' ? json_loads(text, JSON_DECODE_ANY, NULL) : NULL;
	text_escape(to, size_bytes, json_is_string(inner) ? json_string_value(inner) : text, "");
	json_decref(inner);
}

/* A decimal in a string, or a Kubernetes quantity such as 16Mi. Missing or empty is 0. */
static bool number_parse(const json_t *object, const char *key, uint64_t *out)
{
	const json_t *value = json_object_get(object, key);
	if (json_is_integer(value)) {
		*out = (uint64_t)json_integer_value(value);
		return *out <= LONGHORN_SIZE_MAX;
	}
	const char *text = text_of(object, key), *unit = text + strspn(text, DIGITS);
	uint64_t factor = !unit[0] ? 1 : strcmp(unit, "Ki") == 0 ? KiB : strcmp(unit, "Mi") == 0 ? MiB : 0;
	return factor && u64_mul_checked(strtoull(text, NULL, 10), factor, out) && *out <= LONGHORN_SIZE_MAX;
}

/* RFC 3339, or 0. */
static uint64_t time_parse(const char *text)
{
	struct timestamp t;
	return timestamp_parse(text, TIMESTAMP_DEFAULTS_TO_UTC, &t) && t.seconds <= UINT32_MAX
		       ? (uint64_t)t.seconds
		       : 0;
}

static void labels_read(const json_t *labels, struct longhorn_cfg *cfg)
{
	const char *inner = text_of(labels, "KubernetesStatus");
	json_t *status = document_parse(inner, strlen(inner));
	if (text_of(status, "namespace")[0] && text_of(status, "pvcName")[0]) {
		char *claim = mem_printf("%s/%s", text_of(status, "namespace"), text_of(status, "pvcName"));
		text_escape(cfg->claim, sizeof(cfg->claim), claim, "");
		free(claim);
	}
	text_copy(cfg->pv, sizeof(cfg->pv), status, "pvName");
	json_decref(status);
	text_copy(cfg->access_mode, sizeof(cfg->access_mode), labels, "longhorn.io/volume-access-mode");
	text_copy(cfg->recurring_job, sizeof(cfg->recurring_job), labels, "RecurringJob");
	cfg->is_encrypted = strcmp(text_of(labels, "volume-encrypted"), "enabled") == 0;
}

static const char *fields_read(const json_t *root, struct longhorn_cfg *cfg)
{
	*cfg = (struct longhorn_cfg){0};
	if (!json_is_object(root))
		return "it is not valid JSON, or is cut short";
	if (!number_parse(root, "Size", &cfg->size_bytes))
		return "its Size is not a valid number";
	if (!number_parse(json_object_get(root, "Parameters"), "backup-block-size", &cfg->block_bytes))
		return "its backup-block-size is not a valid number";
	cfg->block_bytes = u64_or(cfg->block_bytes, LONGHORN_BLOCK_BYTES);
	if (cfg->block_bytes < 64 * KiB || cfg->block_bytes > 16 * MiB ||
	    (cfg->block_bytes & (cfg->block_bytes - 1)))
		return "its backup-block-size is not a power of two from 64 KiB to 16 MiB";
	if (!number_parse(root, "NewlyUploadedDataSize", &cfg->uploaded_bytes))
		cfg->uploaded_bytes = 0;

	cfg->has_created = text_of(root, "CreatedTime")[0];
	cfg->has_completed = text_of(root, "CompleteTime")[0];
	cfg->created_s = time_parse(text_of(root, "CreatedTime"));
	cfg->snapshot_s = u64_or(time_parse(text_of(root, "SnapshotCreatedAt")), cfg->created_s);
	cfg->is_single_file = text_of(json_object_get(root, "SingleFile"), "FilePath")[0];
	text_copy(cfg->snapshot, sizeof(cfg->snapshot), root, "SnapshotName");
	text_copy(cfg->storage_class, sizeof(cfg->storage_class), root, "StorageClassName");
	text_copy(cfg->data_engine, sizeof(cfg->data_engine), root,
		  json_object_get(root, "DataEngine") ? "DataEngine" : "BackendStoreDriver");
	text_copy(cfg->backing_image, sizeof(cfg->backing_image), root, "BackingImageName");
	text_copy(cfg->checksum, sizeof(cfg->checksum), root,
		  json_object_get(root, "Checksum") ? "Checksum" : "BackingImageChecksum");
	labels_read(json_object_get(root, "Labels"), cfg);
	return NULL;
}

bool longhorn_parser_peek(const struct longhorn_parser *p, struct longhorn_cfg *out)
{
	if (!p->is_in_list || p->problem)
		return false;
	char *closed = mem_printf("%s]}", text_get(&p->rest));
	json_t *root = json_loads(closed, 0, NULL);
	bool is_enough = !fields_read(root, out) && json_object_get(root, "CreatedTime") &&
			 json_object_get(root, "SnapshotCreatedAt") &&
			 json_object_get(root, "SnapshotName") && json_object_get(root, "Size");
	json_decref(root);
	free(closed);
	return is_enough;
}

const char *longhorn_parser_finish(struct longhorn_parser *p, struct longhorn_cfg *out)
{
	json_t *root = p->problem ? NULL : json_loadb(text_get(&p->rest), p->rest.len_bytes, 0, NULL);
	const char *problem = fields_read(root, out);
	json_decref(root);
	text_free(&p->rest);
	return p->problem ? p->problem : problem;
}
