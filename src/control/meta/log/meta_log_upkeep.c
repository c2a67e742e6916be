/*
 * meta_log_upkeep.c: snapshots, which bound the log, and the deletion of parts that no head can name any more (L4).
 *
 * A snapshot is taken from memory, so it also repairs a store in which somebody has deleted a part.
 */
#include "control/meta/log/meta_log_impl.h"

#define REVIEW_NS (60 * NS_PER_S)

static void snapshot_take(struct log_client *c, bool drops_all)
{
	struct text bytes = {0};
	struct log_snapshot snapshot = {.head = {.store_id = c->head.store_id,
						 .epoch = c->head.epoch,
						 .snapshot_position = log_head_end(&c->head),
						 .snapshot_log_crc = c->head.end_log_crc},
					.drops_all = drops_all};
	log_snapshot_encode(c->state, &bytes);
	int err = log_parts_write(c, &snapshot.head, rt_random_u64(c->meta.rt), &bytes);
	text_free(&bytes);
	snapshot.head.snapshot_count = snapshot.head.part_count;
	if (!err && !c->stopped && !c->is_closing) {
		c->snapshot = &snapshot;
		waitq_wake_all(&c->work);
		while (c->snapshot)
			waitq_wait(&c->changed);
	}
	log_head_free(&snapshot.head);
}

static bool head_names(const struct log_head *head, const struct log_part *part)
{
	for (uint32_t i = 0; i < head->part_count; i++)
		if (head->parts[i].id == part->id && head->parts[i].epoch == part->epoch)
			return true;
	return false;
}

static bool is_listed(const struct log_object *listed, size_t count, const char *name)
{
	for (size_t i = 0; i < count; i++)
		if (strcmp(listed[i].name, name) == 0)
			return true;
	return false;
}

/* Deletes what is not needed. Returns whether a part that is needed is missing. */
static bool parts_review(struct log_client *c)
{
	struct log_object *listed = NULL;
	size_t count = 0;
	/* The head after the list: if it is still this store's, the listed parts of other stores are of deleted ones. */
	if (log_list(c, LOG_PART, &listed, &count) != 0 || log_sync(c, log_now_ns(c)) != 0) {
		free(listed);
		return false;
	}
	int err = 0;
	for (size_t i = 0; i < count && (!err || err == OXE_NOENT) && !c->is_closing; i++) {
		struct log_part part;
		uint64_t store_id;
		listed[i].version[0] = '\0';
		if (log_part_name_parse(listed[i].name, &store_id, &part) &&
		    (store_id != c->head.store_id ||
		     (part.epoch < c->head.epoch && !head_names(&c->head, &part))))
			err = log_remove(c, &listed[i]);
	}
	bool is_missing = false;
	for (uint32_t i = 0; i < c->head.part_count && !is_missing && !c->is_closing; i++) {
		const struct log_part part = c->head.parts[i];
		struct log_object object = log_part_object(c->head.store_id, &part);
		if (is_listed(listed, count, object.name))
			continue;
		err = log_get(c, &object); /* it may be newer than the list */
		free(object.data);
		is_missing = err == OXE_NOENT && head_names(&c->head, &part);
	}
	free(listed);
	return is_missing;
}

void log_upkeep_main(void *client)
{
	struct log_client *c = client;
	uint64_t review_ns = log_now_ns(c) + REVIEW_NS;
	while (!c->is_closing && !c->stopped) {
		if (!c->wants_snapshot && log_now_ns(c) < review_ns) {
			waitq_wait_until(&c->idle, review_ns);
			continue;
		}
		/* Whoever takes a snapshot tidies after it. Otherwise one client is enough. */
		size_t rank = log_lease_rank(c);
		bool reviews = c->wants_snapshot || rank == 0 || rank == c->state->lease_count;
		if (c->wants_snapshot)
			snapshot_take(c, false);
		c->wants_snapshot = false;
		if (reviews && *c->version && !c->is_closing && parts_review(c))
			snapshot_take(c, true);
		review_ns = log_now_ns(c) + REVIEW_NS;
	}
	group_done(&c->fibers);
}
