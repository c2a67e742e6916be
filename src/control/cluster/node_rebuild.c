/*
 * node_rebuild.c: the records of mirrored volumes made anew from what their copies keep, when the metastore is lost.
 *
 *     each node          puts on record what copies in its pools keep that nothing names: found/POOL/VOLUME/KIND, bytes, by pool_note_kind
 *     who is asked       reads all of it, from the pools of all nodes, and says of each volume whether it can be made anew (rebuild.h); told to, it
 *                        is: the volume, its name, its view and its notes, in one transaction. What was found of it is then taken off the record
 *
 * Nothing in a pool is changed by any of this. What cannot be made anew without guessing is refused, and said why.
 */
#include "control/cluster/cluster.h"

#include "base/log.h"
#include "control/cluster/rebuild.h"
#include "control/context/node_impl.h"
#include "control/record/labels.h"
#include "control/volume/replicated/replicated.h"

#include <stdio.h>

#define CATCH_UP_NS (5 * NS_PER_S)

/* ---- what all nodes have found, read ------------------------------------------------------------------------------------------ */

struct findings {
	struct rebuild_claim *claims;
	size_t count;
	struct meta_list *pages;
	size_t page_count;
};

static void findings_free(struct findings *f)
{
	for (size_t i = 0; i < f->count; i++)
		free((void *)(uintptr_t)f->claims[i].keepsake);
	for (size_t i = 0; i < f->page_count; i++)
		meta_list_free(&f->pages[i]);
	free(f->pages);
	free(f->claims);
	free(f);
}

static bool key_parse(const char *key, struct uuid *pool_id, struct uuid *volume_id, unsigned *kind)
{
	char text[UUID_TEXT_LEN + 1] = "";
	const char *at = key + strlen(FOUND_PREFIX);
	if (strlen(at) != 2 * (UUID_TEXT_LEN + 1) + 1)
		return false;
	memcpy(text, at, UUID_TEXT_LEN);
	int err = uuid_parse(text, pool_id);
	memcpy(text, at + UUID_TEXT_LEN + 1, UUID_TEXT_LEN);
	*kind = (unsigned)(at[2 * (UUID_TEXT_LEN + 1)] - '0');
	return !err && uuid_parse(text, volume_id) == 0 && *kind < POOL_NOTE_REPLICA;
}

static void claim_add(struct findings *f, const struct meta_entry *e)
{
	struct rebuild_claim claim;
	unsigned kind;
	if (!key_parse(e->key, &claim.pool_id, &claim.volume_id, &kind) || kind != KEEPSAKE_NOTE)
		return;
	struct keepsake *k = mem_alloc(sizeof(*k));
	bool is_good = keepsake_decode(e->value, e->value_len_bytes, k) == 0;
	if (!is_good)
		free(k);
	claim.keepsake = is_good ? k : NULL;
	f->claims = mem_realloc(f->claims, (f->count + 1) * sizeof(*f->claims));
	f->claims[f->count++] = claim;
}

static int findings_read(struct node *n, struct findings *f, struct node_why *why)
{
	uint64_t revision = 0;
	const char *after = NULL;
	bool more = true;
	int err = 0;
	while (!err && more) {
		const struct meta_range range = {
			.prefix = FOUND_PREFIX, .after = after, .revision = revision};
		f->pages = mem_realloc(f->pages, (f->page_count + 1) * sizeof(*f->pages));
		struct meta_list *page = &f->pages[f->page_count];
		*page = (struct meta_list){0};
		struct meta *m = node_meta_enter(n);
		if (!m)
			return node_meta_away(n, why);
		err = meta_range(m, &range, page);
		node_meta_leave(n, err);
		if (err)
			return why_failed(why, err, "cannot read the metastore");
		f->page_count++;
		for (size_t i = 0; i < page->count; i++)
			claim_add(f, &page->entries[i]);
		more = page->more && page->count;
		after = more ? page->entries[page->count - 1].key : NULL;
		revision = page->revision;
	}
	/* A volume that this node has not heard of yet would look lost, and get its replicas' older notes. */
	if (f->count)
		node_facts_wait(n, revision - 1, rt_now_ns(n->options.rt) + CATCH_UP_NS);
	return f->count && n->meta->revision < revision ? node_meta_away(n, why) : 0;
}

static const struct meta_entry *entry_of(const struct findings *f, const char *key)
{
	for (size_t i = 0; i < f->page_count; i++)
		for (size_t j = 0; j < f->pages[i].count; j++)
			if (strcmp(f->pages[i].entries[j].key, key) == 0)
				return &f->pages[i].entries[j];
	return NULL;
}

/* ---- one volume ------------------------------------------------------------------------------------------------------------------ */

/* Its record as it was, served by a node that there is. */
static int record_of(struct node *n, const struct keepsake *k, struct fact_volume *out)
{
	char key[FACT_KEY_SIZE];
	struct facts facts;
	facts_init(&facts);
	fact_key(key, "volume", &k->view.volume_id);
	const struct meta_entry entry = {.key = key,
					 .value = (void *)(uintptr_t)k->record,
					 .value_len_bytes = k->record_bytes,
					 .mod_revision = 1};
	int err = facts_apply(&facts, &entry, 0);
	const struct fact_volume *f = facts_volume(&facts, &k->view.volume_id);
	if (!err && f) {
		*out = *f;
		out->state = FACT_LIVE;
		out->leaving_id = (struct uuid){{0}};
		if (!facts_node(&n->meta->facts, &out->home_id))
			out->home_id = n->id;
	}
	err = err ? err : f ? 0 : OXE_CORRUPT;
	facts_clear(&facts);
	return err;
}

static void missing_tell(struct node *n, const struct rebuild_plan *plan, struct node_rebuilt *out)
{
	char id[UUID_TEXT_LEN + 1];
	size_t used = (size_t)snprintf(
		out->message, sizeof(out->message),
		plan->missing ? "replicas that may have newer data are missing: pool"
			      : "offline replicas are missing, and it may have been salvaged from one: pool");
	for (uint32_t i = 0; i < plan->view.replica_count && used < sizeof(out->message); i++) {
		const struct uuid *pool_id = &plan->view.replicas[i].pool_id;
		const struct fact_pool *p = facts_pool(&n->meta->facts, pool_id);
		if ((plan->missing ?: plan->unheard) >> i & 1)
			used += (size_t)snprintf(out->message + used, sizeof(out->message) - used, " %s",
						 p ? p->name : uuid_format(pool_id, id));
	}
}

static void describe(struct node *n, const struct rebuild_claim *claim, const struct rebuild_plan *plan,
		     unsigned flags, struct fact_volume *record, struct node_rebuilt *out)
{
	struct node_why why;
	bool is_allowed = plan->verdict == REBUILD_MISSING && flags & NODE_REBUILD_INCOMPLETE;
	*out = (struct node_rebuilt){.id = claim->volume_id, .copy_count = plan->copies_found};
	int err = plan->newest ? record_of(n, plan->newest->keepsake, record) : OXE_NOENT;
	if (!err) {
		memcpy(out->name, record->name, sizeof(out->name));
		memcpy(out->claim, record->claim, sizeof(out->claim));
		out->size_bytes = record->size_bytes;
	}
	out->member_count = view_count(&plan->view, VIEW_MEMBER);
	out->can = (plan->verdict == REBUILD_CAN || is_allowed) && !err;
	if (plan->verdict == REBUILD_MISSING && !is_allowed)
		missing_tell(n, plan, out);
	else if (!out->can)
		snprintf(out->message, sizeof(out->message),
			 "its replicas do not show which of them is in sync");
	else if (facts_volume_named(&n->meta->facts, record->name))
		snprintf(out->message, sizeof(out->message), "another volume has this name");
	else if (replicated_reaps_are_over(n, &claim->volume_id, &why) != 0)
		snprintf(out->message, sizeof(out->message),
			 "it was deleted, and its replicas are being removed");
	out->can &= !*out->message;
	if (out->can && is_allowed)
		missing_tell(n, plan, out);
}

/* Who may connect, and reservations, as the newest has them. Not there: then there was no such note. */
static int notes_restore(struct node *n, const struct findings *f, const struct rebuild_claim *newest)
{
	char key[FACT_KEY_SIZE];
	int err = 0;
	for (unsigned kind = 0; !err && kind < KEEPSAKE_NOTE; kind++) {
		found_key(key, &newest->pool_id, &newest->volume_id, kind);
		const struct meta_entry *e = entry_of(f, key);
		if (e && e->value_len_bytes)
			err = node_note_set(n, &newest->volume_id, kind, e->value,
					    (uint32_t)e->value_len_bytes);
	}
	return err;
}

/* What stayed would bring the volume back after its deletion. One transaction for each replica. */
static int found_forget(struct node *n, const struct findings *f, const struct uuid *volume_id)
{
	int err = 0;
	for (size_t i = 0; i < f->count && !err; i++) {
		char keys[POOL_NOTE_REPLICA][FACT_KEY_SIZE];
		struct meta_write writes[POOL_NOTE_REPLICA];
		uint64_t revision;
		if (!uuid_equal(&f->claims[i].volume_id, volume_id))
			continue;
		for (unsigned kind = 0; kind < POOL_NOTE_REPLICA; kind++) {
			found_key(keys[kind], &f->claims[i].pool_id, volume_id, kind);
			writes[kind] = (struct meta_write){.key = keys[kind], .is_delete = true};
		}
		struct meta *m = node_meta_enter(n);
		if (!m)
			return OXE_NOTREADY;
		err = meta_commit(m, &(struct meta_txn){.writes = writes, .write_count = POOL_NOTE_REPLICA},
				  &revision);
		node_meta_leave(n, err);
	}
	return err;
}

/* The notes come first: a volume that only some hosts may connect to is never there for all. So do the labels, or its next primary
 * would overwrite the replicas' copy with none. */
static int volume_restore(struct node *n, const struct findings *f, const struct rebuild_plan *plan,
			  const struct fact_volume *record, struct node_rebuilt *out)
{
	struct node_why why;
	const struct keepsake *kept = plan->newest->keepsake;
	struct js *kept_record = js_load((const char *)kept->record, kept->record_bytes);
	int err = notes_restore(n, f, plan->newest);
	if (!err)
		err = labels_recover(n, &record->id, kept_record, &why);
	js_free(kept_record);
	if (!err)
		err = replicated_record_create(n, record, &plan->view, NULL, &why);
	out->is_done = !err;
	if (err) {
		snprintf(out->message, sizeof(out->message), "cannot store it in the metastore: %s",
			 err == OXE_NOSPC ? "it is out of space" : err_text(err));
		return err;
	}
	LOG_WARN("volume.rebuilt", "rebuilt the volume's metastore records from its replicas",
		 F_UUID("volume", &record->id), F_STR("volume_name", record->name),
		 F_U64("epoch", plan->view.epoch), F_U64("members", view_count(&plan->view, VIEW_MEMBER)));
	(void)found_forget(n, f, &record->id);
	return 0;
}

/* ---- all of them ------------------------------------------------------------------------------------------------------------------- */

static bool is_first(const struct findings *f, size_t i)
{
	for (size_t j = 0; j < i; j++)
		if (uuid_equal(&f->claims[j].volume_id, &f->claims[i].volume_id))
			return false;
	return true;
}

/* A node reports its replicas some seconds before it may register its pools. A volume recorded in between would look as if it had lost one. */
static void unregistered_miss(const struct node *n, struct rebuild_plan *plan)
{
	for (uint32_t i = 0; i < plan->view.replica_count; i++) {
		const struct fact_pool *pool = facts_pool(&n->meta->facts, &plan->view.replicas[i].pool_id);
		if (plan->view.replicas[i].role == VIEW_MEMBER && !(pool && pool_is_served(n, pool))) {
			plan->missing |= 1u << i;
			plan->verdict = REBUILD_MISSING;
		}
	}
}

/* A pool that is registered has reported its replicas, so it has none of this volume. */
static void registered_hear(const struct node *n, struct rebuild_plan *plan)
{
	for (uint32_t i = 0; i < plan->view.replica_count; i++) {
		const struct fact_pool *pool = facts_pool(&n->meta->facts, &plan->view.replicas[i].pool_id);
		if (pool && pool_is_served(n, pool))
			plan->unheard &= ~(1u << i);
	}
	if (plan->verdict == REBUILD_MISSING && !plan->missing && !plan->unheard)
		plan->verdict = REBUILD_CAN;
}

/* Just after a start, this node's own pools may have told only of some of their replicas. */
static int own_pools_hear(struct node *n, struct node_why *why)
{
	const struct node_pool *p;
	list_for_each (p, &n->pools->list, link)
		if (!pool_is_open(p) && !p->has_condition)
			return why_set(why, OXE_NOTREADY, "pool \"%s\" is still being recovered; try again",
				       p->name);
	if (orphans_published_wait(n, rt_now_ns(n->options.rt) + CATCH_UP_NS))
		return 0;
	return why_set(why, OXE_NOTREADY, "this node is still reporting its replicas; try again");
}

int node_rebuild(struct node *n, unsigned flags, void (*fn)(void *ctx, const struct node_rebuilt *v),
		 void *ctx, struct node_why *why)
{
	if (!n->meta->is_known)
		return node_meta_away(n, why);
	int err = flags & NODE_REBUILD_ASKED ? own_pools_hear(n, why) : 0;
	if (err && !(flags & NODE_REBUILD_INCOMPLETE))
		return err;
	struct findings *f = mem_zalloc(sizeof(*f));
	struct rebuild_plan *plan = mem_alloc(sizeof(*plan));
	err = findings_read(n, f, why);
	for (size_t i = 0; !err && i < f->count; i++) {
		const struct rebuild_claim *claim = &f->claims[i];
		struct fact_volume record = {.name = ""};
		struct node_rebuilt out;
		fiber_yield(); /* with thousands of volumes, this loop is long */
		if (!is_first(f, i))
			continue;
		if (facts_volume(&n->meta->facts, &claim->volume_id)) {
			if (flags & NODE_REBUILD_ACCEPT && found_forget(n, f, &claim->volume_id) != 0)
				err = node_meta_away(n, why);
			continue;
		}
		rebuild_plan(f->claims, f->count, &claim->volume_id, plan);
		registered_hear(n, plan);
		if (flags & NODE_REBUILD_WAIT)
			unregistered_miss(n, plan);
		if (plan->newest && (flags & NODE_REBUILD_WAIT || plan->verdict == REBUILD_MISSING))
			plan->view.progress.restored_epoch = plan->newest->keepsake->view.epoch; /* V14 */
		describe(n, claim, plan, flags, &record, &out);
		if (flags & NODE_REBUILD_ACCEPT && out.can)
			(void)volume_restore(n, f, plan, &record, &out);
		fn(ctx, &out);
	}
	free(plan);
	findings_free(f);
	return err;
}
