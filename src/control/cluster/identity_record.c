/* identity_record.c: see identity_record.h. */
#include "control/cluster/identity_record.h"

#include "control/record/facts_value.h"

char *identity_record_encode(const struct identity_record *record)
{
	assert(!uuid_is_nil(&record->instance_id) && record->pool_count <= IDENTITY_POOLS_MAX);
	struct js *root = js_object(), *pools = js_array();
	js_set_u64(root, "format", FACT_FORMAT);
	js_set_uuid(root, "instance", &record->instance_id);
	js_set_uuid(root, "displaced", &record->displaced_id);
	js_set_text(root, "data_dir", record->data_dir);
	js_set_u64(root, "registrations", record->registrations);
	js_set_u64(root, "list_generation", record->list_generation);
	for (uint32_t i = 0; i < record->pool_count; i++) {
		struct js *pool = js_object();
		js_set_uuid(pool, "id", &record->pools[i].id);
		js_set_text(pool, "path", record->pools[i].path);
		js_push(pools, pool);
	}
	js_set(root, "pools", pools);
	char *text = js_print(root, false);
	js_free(root);
	return text;
}

static bool uuid_read(const struct js *object, const char *key, struct uuid *out)
{
	const char *text = js_text(js_get(object, key));
	return text && uuid_parse(text, out) == 0 && !uuid_is_nil(out);
}

static bool text_read(const struct js *object, const char *key, char *out, size_t size_bytes)
{
	const char *text = js_text(js_get(object, key));
	if (!text || strlen(text) >= size_bytes)
		return false;
	memcpy(out, text, strlen(text) + 1);
	return true;
}

int identity_record_decode(const void *value, size_t len_bytes, struct identity_record *out)
{
	const struct meta_entry entry = {.value = (void *)(uintptr_t)value, .value_len_bytes = len_bytes};
	struct js *root;
	memset(out, 0, sizeof(*out));
	int err = fact_record_parse(&entry, &root);
	if (err)
		return err;

	const struct js *pools = js_get(root, "pools");
	bool is_valid =
		uuid_read(root, "instance", &out->instance_id) &&
		(js_is_null(js_get(root, "displaced")) || uuid_read(root, "displaced", &out->displaced_id)) &&
		text_read(root, "data_dir", out->data_dir, sizeof(out->data_dir)) &&
		js_u64(js_get(root, "registrations"), &out->registrations) &&
		js_u64(js_get(root, "list_generation"), &out->list_generation) && js_is_array(pools);
	for (size_t i = 0; is_valid && i < u64_min(js_length(pools), IDENTITY_POOLS_MAX); i++) {
		struct identity_pool *pool = &out->pools[out->pool_count++];
		is_valid = uuid_read(js_at(pools, i), "id", &pool->id) &&
			   text_read(js_at(pools, i), "path", pool->path, sizeof(pool->path));
	}
	js_free(root);
	if (!is_valid)
		memset(out, 0, sizeof(*out));
	return is_valid ? 0 : OXE_CORRUPT;
}
