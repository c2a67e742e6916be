/* facts_fuzz.c: any bytes as the key and value of a record: refused, or a fact whose own value says the same again. */
#include "control/record/background.h"
#include "control/record/group_record.h"
#include "control/record/lease_user.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void again(const char *key, char *value)
{
	struct facts f;
	struct meta_entry e = {.key = (char *)(uintptr_t)key,
			       .value = value,
			       .value_len_bytes = strlen(value),
			       .mod_revision = 2};
	facts_init(&f);
	int err = facts_apply(&f, &e, 0);
	assert(err == 0);
	facts_clear(&f);
	free(value);
}

/* Whatever is accepted can be handed over, and merged with what it was. */
static void lease_again(const char *key, const struct lease *l)
{
	struct lease next = *l;
	again(key, fact_lease_value(l));
	if (!lease_host(l, LEASE_INCOMING) || l->serial >= INT64_MAX - 1)
		return;
	lease_hand_over(&next);
	(void)lease_merge(&next, l);
	assert(lease_holder_of(&next, &l->incoming.token) &&
	       lease_check(&next, &l->holders[0].token) == OXE_REVOKED);
	again(key, fact_lease_value(&next));
}

/* It is not in the metastore, but lies beside the leases in a node's own copy. */
static void user_again(const struct meta_entry *e)
{
	struct lease_user read, reread;
	struct js *o = js_load(e->value, e->value_len_bytes);
	int err = lease_user_decode(o, &read);
	js_free(o);
	if (err)
		return;
	o = lease_user_encode(&read);
	err = lease_user_decode(o, &reread);
	assert(err == 0 && reread.pid == read.pid && reread.started == read.started &&
	       uuid_equal(&reread.token, &read.token));
	js_free(o);
}

/* The key ends at the first newline. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	char key[META_KEY_MAX_BYTES + 1] = "";
	struct facts f;
	const uint8_t *end = memchr(data, '\n', size);
	size_t key_len = end ? (size_t)(end - data) : 0;
	if (!end || key_len > META_KEY_MAX_BYTES || memchr(data, 0, key_len))
		return 0;
	memcpy(key, data, key_len);
	facts_init(&f);
	struct meta_entry e = {.key = key,
			       .value = (void *)(uintptr_t)(end + 1),
			       .value_len_bytes = size - key_len - 1,
			       .mod_revision = 1};
	uint32_t number;
	struct uuid node_id;
	if (strncmp(key, "number/", 7) == 0 && fact_number_decode(&e, &number, &node_id) == 0)
		free(fact_number_value(&node_id));
	if (strcmp(key, "user") == 0)
		user_again(&e);
	if (facts_apply(&f, &e, 0) == 0) {
		if (!list_empty(&f.volumes))
			again(key, fact_volume_value(list_first(&f.volumes, struct fact_volume, link)));
		if (!list_empty(&f.pools))
			again(key, fact_pool_value(list_first(&f.pools, struct fact_pool, link)));
		if (!list_empty(&f.nodes))
			again(key, fact_node_value(list_first(&f.nodes, struct fact_node, link)));
		if (!list_empty(&f.leases))
			lease_again(key, &list_first(&f.leases, struct fact_lease, link)->lease);
		if (!list_empty(&f.locals))
			again(key, fact_local_value(list_first(&f.locals, struct fact_local, link)));
		if (!list_empty(&f.groups))
			again(key, group_value(list_first(&f.groups, struct fact_group, link)));
		const struct background_settings background = background_settings_load(&f);
		assert(background.share_percent <= 100 && background.rebuilds_max > 0);
		if (f.settings.revision)
			again(key, fact_settings_value(&f.settings));
		if (!list_empty(&f.attachments))
			again(key, fact_attachment_value(
					   list_first(&f.attachments, struct fact_attachment, link)));
	}
	facts_clear(&f);
	return 0;
}
