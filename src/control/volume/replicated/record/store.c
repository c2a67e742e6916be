/* store.c: changes of a volume's record, each by compare-and-swap. */
#include "control/volume/replicated/record/record.h"

#include "control/context/node_impl.h"

static constexpr uint32_t RECORD_TRIES = 5;

int replicated_record_edit(struct node *n, const struct uuid *id,
			   int (*edit)(struct fact_volume *f, const void *arg, struct node_why *why),
			   const void *arg, struct node_why *why)
{
	int err = OXE_DIFFERS;
	for (unsigned i = 0; err == OXE_DIFFERS && i < RECORD_TRIES; i++) {
		const struct fact_volume *f = facts_volume(&n->meta->facts, id);
		if (!f)
			return why_set(why, OXE_NOENT, "the volume was just deleted");
		struct fact_volume next = *f;
		err = edit(&next, arg, why);
		if (!err)
			err = node_volume_record_swap(n, &next, why);
	}
	return err;
}

int replicated_records_store(struct node *n, const struct fact_volume *f, const struct view *view,
			     const struct meta_compare *also, struct node_why *why)
{
	char keys[3][FACT_KEY_SIZE];
	uint8_t *bytes = mem_alloc(VIEW_BYTES_MAX);
	char *volume = fact_volume_value(f), *name = fact_name_value(&f->id);
	fact_key(keys[0], "volume", &f->id);
	fact_name_key(keys[1], f->name);
	fact_key(keys[2], "view", &f->id);
	const struct meta_compare compares[] = {{.key = keys[0]},
						{.key = keys[1]},
						{.key = keys[2]},
						also ? *also : (struct meta_compare){0}};
	const struct meta_write writes[] = {
		{.key = keys[0], .value = volume, .value_len_bytes = strlen(volume)},
		{.key = keys[1], .value = name, .value_len_bytes = strlen(name)},
		{.key = keys[2], .value = bytes, .value_len_bytes = view_encode(view, bytes)}};
	const struct meta_txn txn = {
		.compares = compares, .compare_count = also ? 4 : 3, .writes = writes, .write_count = 3};
	int err = node_meta_commit(n, &txn, "the new volume", why);
	free(volume);
	free(name);
	free(bytes);
	return err;
}

int replicated_record_create(struct node *n, const struct fact_volume *f, const struct view *view,
			     const struct fact_volume *origin, struct node_why *why)
{
	char key[FACT_KEY_SIZE];
	fact_key(key, "volume", &f->origin_volume_id);
	return replicated_records_store(
		n, f, view, origin ? &(struct meta_compare){key, origin->revision} : nullptr, why);
}

static int edit_cancelled(struct fact_volume *f, const void *, struct node_why *why)
{
	if (f->state != FACT_CREATING)
		return why_set(why, OXE_EXISTS, "it is no longer being created");
	f->state = FACT_DELETING;
	return 0;
}

bool replicated_record_cancel(struct node *n, const struct uuid *id)
{
	struct node_why ignored;
	return replicated_record_edit(n, id, edit_cancelled, nullptr, &ignored) == 0;
}

int replicated_growth_reserve(struct node *n, const struct fact_volume *f, uint64_t size_bytes,
			      const struct meta_compare *fence, struct node_why *why)
{
	char key[FACT_KEY_SIZE];
	struct fact_volume next = *f;
	next.growing_to_bytes = size_bytes;
	fact_key(key, "volume", &next.id);
	char *value = fact_volume_value(&next);
	const struct meta_compare compares[] = {{.key = key, .mod_revision = next.revision}, *fence};
	const struct meta_write write = {.key = key, .value = value, .value_len_bytes = strlen(value)};
	const struct meta_txn txn = {
		.compares = compares, .compare_count = 2, .writes = &write, .write_count = 1};
	const int err = node_meta_commit(n, &txn, "a volume", why);
	free(value);
	return err;
}
