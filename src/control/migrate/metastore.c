/* metastore.c: the pass over a metastore that an earlier release has used. See migrate.h. */
#include "control/migrate/migrate.h"

#include "base/incarnation.h"
#include "base/log.h"
#include "base/uuid_derive.h"
#include "control/migrate/private.h"

#define ROUNDS_MAX   8u
#define NUMBER_0_4_0 3u /* as a node's "release" */

struct stored {
	char *key;
	struct js *value;
	uint64_t revision, lease;
	bool has_changed;
};

/* In the order of their keys. */
struct records {
	struct stored *all;
	size_t count;
};

/* NOLINTBEGIN(bugprone-macro-parentheses): `r` is declared here */
#define records_for_each(r, records, kind)                                                                   \
	for (struct stored *r = (records)->all; r != (records)->all + (records)->count; r++)                 \
		if (begins_with(r->key, kind))
/* NOLINTEND(bugprone-macro-parentheses) */

/* Migrates each as it comes, and keeps only those that are needed later. */
static int records_read(struct meta *m, struct records *out)
{
	static const char *const needed[] = {"node/", "pool/", "scrub/", "target/", "volume/"};
	char after[META_KEY_MAX_BYTES + 1] = "";
	struct meta_range range = {.prefix = ""};
	for (bool has_more = true; has_more;) {
		struct meta_list page = {};
		const int err = meta_range(m, &range, &page);
		if (err)
			return err;
		out->all = mem_realloc(out->all, (out->count + page.count + 1) * sizeof(*out->all));
		for (size_t i = 0; i < page.count; i++) {
			const struct meta_entry *e = &page.entries[i];
			struct js *value = nullptr;
			char why[120];
			memcpy(after, e->key, strlen(e->key) + 1);
			if (js_parse(e->value, e->value_len_bytes, &value, why, sizeof(why)) != 0)
				continue;
			const bool has_changed = migrate_record(e->key, value);
			bool is_needed = has_changed;
			for (size_t k = 0; k < ARRAY_COUNT(needed); k++)
				is_needed |=
					begins_with(e->key, needed[k]) && member_u64(value, "format") == 1;
			if (is_needed)
				out->all[out->count++] = (struct stored){
					mem_strdup(e->key), value, e->mod_revision, e->lease, has_changed};
			else
				js_free(value);
		}
		range = (struct meta_range){.prefix = "", .after = after, .revision = page.revision};
		has_more = page.more && page.count;
		meta_list_free(&page);
	}
	return 0;
}

/* Up to 0.3.0, targets could share an id. Each gets the one that 0.4.0 and 0.5.0 show for it, because clients remove a target by that. */
static void target_ids_separate(struct records *records)
{
	struct js *counts = js_object();
	records_for_each (r, records, "target/") {
		const char *id = member_text(r->value, "id");
		js_set_u64(counts, id, member_u64(counts, id) + 1);
	}
	records_for_each (r, records, "target/") {
		const char *name = r->key + strlen("target/"), *text = member_text(r->value, "id");
		struct uuid id;
		if (member_u64(counts, text) < 2 || uuid_parse(text, &id) != 0)
			continue;
		id = incarnation_fold(incarnation_of(id, hash_bytes(name, strlen(name))));
		id = uuid_derive(&id);
		js_set_uuid(r->value, "id", &id);
		r->has_changed = true;
	}
	js_free(counts);
}

/*
 * Up to 0.3.0, replicas were compared by CRC, which can have left them different. So a node that leaves such a release has its pools ask for a
 * scrub. 0.4.0 and 0.5.0 asked for that scrub with a node's "upgraded_ms", and it may still be due.
 */
static void scrub_request(struct records *records, const char *node_id, uint64_t wall_ms)
{
	uint64_t upgraded_ms = 0, now_ms = wall_ms;
	bool has_compared_crcs = false;
	records_for_each (r, records, "node/") {
		upgraded_ms = u64_max(upgraded_ms, member_u64(r->value, "upgraded_ms"));
		has_compared_crcs |= strcmp(r->key + strlen("node/"), node_id) == 0 &&
				     member_u64(r->value, "release") < NUMBER_0_4_0;
	}
	/* A volume hears a request that is later than its creation, and than the last one that it answered. Other clocks have dated those. */
	records_for_each (r, records, "volume/")
		now_ms = u64_max(now_ms, member_u64(r->value, "created_wall_ns") / NS_PER_MS);
	records_for_each (r, records, "scrub/")
		now_ms = u64_max(now_ms, 1 + u64_max(member_u64(r->value, "request_ms"),
						     member_u64(js_get(r->value, "run"), "request_ms")));
	records_for_each (r, records, "pool/") {
		const bool asks = has_compared_crcs && member_is(r->value, "node", node_id);
		const uint64_t request_ms = u64_min(u64_max(upgraded_ms, asks ? now_ms : 0), INT64_MAX);
		if (request_ms <= member_u64(r->value, "scrub_request_ms"))
			continue;
		js_set_u64(r->value, "scrub_request_ms", request_ms);
		r->has_changed = true;
	}
}

struct batch {
	struct meta_compare compares[META_TXN_MAX_COUNT];
	struct meta_write writes[META_TXN_MAX_COUNT];
	char *values[META_TXN_MAX_COUNT];
	size_t count, size_bytes;
	uint64_t stored_count; /* by all its commits */
	bool has_lost;	       /* one of them to another writer */
};

static int batch_commit(struct meta *m, struct batch *b)
{
	const struct meta_txn txn = {b->compares, b->count, b->writes, b->count};
	uint64_t revision;
	const int err = b->count ? meta_commit(m, &txn, &revision) : 0;
	b->stored_count += err ? 0 : b->count;
	b->has_lost |= err == OXE_DIFFERS;
	while (b->count)
		free(b->values[--b->count]);
	b->size_bytes = 0;
	return err == OXE_DIFFERS ? 0 : err;
}

static int records_store(struct meta *m, const struct records *records, struct batch *b)
{
	bool was_target = false;
	records_for_each (r, records, "") {
		if (!r->has_changed)
			continue;
		/* The targets begin a transaction: one that was left for the next round would no longer share its id, and so keep it. */
		const bool is_first_target = !was_target && begins_with(r->key, "target/");
		was_target |= is_first_target;
		const bool is_full = b->count == META_TXN_MAX_COUNT ||
				     b->size_bytes > META_TXN_MAX_BYTES - 2 * META_VALUE_MAX_BYTES;
		const int err = is_first_target || is_full ? batch_commit(m, b) : 0;
		if (err)
			return err;
		char *text = js_print(r->value, false);
		if (strlen(text) > META_VALUE_MAX_BYTES) { /* it is migrated at each reading instead */
			free(text);
			continue;
		}
		b->compares[b->count] = (struct meta_compare){r->key, r->revision};
		b->writes[b->count] = (struct meta_write){r->key, text, strlen(text), r->lease};
		b->values[b->count++] = text;
		b->size_bytes += 2 * strlen(r->key) + strlen(text);
	}
	return batch_commit(m, b);
}

int migrate_metastore(struct meta *m, const struct uuid *node_id, uint64_t wall_ms)
{
	char node[UUID_TEXT_LEN + 1];
	struct batch *b = mem_zalloc(sizeof(*b));
	int err = OXE_DIFFERS;
	for (unsigned round = 0; err == OXE_DIFFERS && round < ROUNDS_MAX; round++) {
		struct records records = {mem_alloc(sizeof(*records.all))};
		b->has_lost = false;
		err = records_read(m, &records);
		if (!err) {
			target_ids_separate(&records);
			scrub_request(&records, uuid_format(node_id, node), wall_ms);
			err = records_store(m, &records, b);
		}
		if (!err && b->has_lost)
			err = OXE_DIFFERS;
		records_for_each (r, &records, "") {
			free(r->key);
			js_free(r->value);
		}
		free(records.all);
	}
	if (b->stored_count)
		LOG_INFO("metastore.migrated", "stored the records of an earlier release in the current form",
			 F_U64("records", b->stored_count));
	free(b);
	return err;
}
