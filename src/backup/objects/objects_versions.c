/* objects_versions.c: see objects_versions.h. */
#include "backup/objects/objects_versions.h"

#include "backup/objects/objects_impl.h"

#define EMPTY_PAGES_MAX 10000

int objects_unlocked_delete(struct objects *store, const char *key, struct objects_why *why)
{
	char *version = nullptr;
	const bool is_gone = store->lock_rule &&
			     objects_version_find(store, key, 0, &version, nullptr) == 0 &&
			     objects_version_delete(store, key, version, nullptr) == 0;
	free(version);
	return is_gone ? 0 : objects_delete(store, key, why);
}

void objects_locks_set(struct objects *store,
		       uint64_t (*rule)(uint64_t period_ns, const char *key, size_t len_bytes),
		       uint64_t period_ns)
{
	store->lock_rule = rule;
	store->lock_period_ns = period_ns;
}

void objects_first_versions_show(struct objects *store, const char *changing_key, size_t skipped)
{
	store->changing_key = changing_key;
	store->changing_skipped = skipped;
}

bool objects_shows_first_versions(const struct objects *store)
{
	return store->changing_key != NULL;
}

/* ---- listing ---- */

/* Keys in order. The last may go on in the next page. */
struct histories {
	struct objects_history *keys;
	size_t count;
};

static void entry_keep(struct objects_entry **entries, size_t *count, struct objects_entry entry)
{
	if (*count == OBJECTS_VERSIONS_MAX) {
		free((*entries)->version);
		memmove(*entries, *entries + 1, --*count * sizeof(entry));
	}
	*entries = mem_realloc(*entries, (*count + 1) * sizeof(entry));
	(*entries)[(*count)++] = entry;
}

/* Takes the page's entries. Some servers send all its markers apart from its versions. */
static void page_merge(struct histories *h, struct objects_listing *page)
{
	h->keys = mem_realloc(h->keys, (h->count + page->count + 1) * sizeof(*h->keys));
	for (struct objects_entry *e = page->entries; e && e < page->entries + page->count; e++) {
		size_t at = h->count;
		while (at > 0 && strcmp(h->keys[at - 1].key, e->key) > 0)
			at--;
		if (at > 0 && strcmp(h->keys[at - 1].key, e->key) == 0) {
			free(e->key);
			at--;
		} else {
			memmove(&h->keys[at + 1], &h->keys[at], (h->count++ - at) * sizeof(*h->keys));
			h->keys[at] = (struct objects_history){.key = e->key};
		}
		struct objects_history *k = &h->keys[at];
		e->key = NULL;
		k->is_hidden |= e->is_delete_marker && e->is_latest;
		if (e->is_delete_marker)
			entry_keep(&k->markers, &k->marker_count, *e);
		else
			entry_keep(&k->versions, &k->version_count, *e);
	}
	page->count = 0;
}

static void histories_drop(struct histories *h, size_t count)
{
	for (size_t i = 0; i < count; i++) {
		const struct objects_history *k = &h->keys[i];
		for (size_t v = 0; v < k->version_count; v++)
			free(k->versions[v].version);
		for (size_t m = 0; m < k->marker_count; m++)
			free(k->markers[m].version);
		free(k->versions);
		free(k->markers);
		free((char *)k->key);
	}
	h->count -= count;
	if (count)
		memmove(h->keys, h->keys + count, h->count * sizeof(*h->keys));
}

/* Reads pages until it has a whole key or the end. *whole is how many keys are. */
static int histories_fill(struct objects *store, struct objects_listing *page, struct histories *h,
			  size_t *whole, struct objects_why *why)
{
	int err = 0;
	for (size_t empty_pages = 0; !err && !page->is_complete && h->count < 2;) {
		struct objects_request request = {.op = OBJECTS_LIST,
						  .key = page->prefix ? page->prefix : "",
						  .listing = page,
						  .page_max = OBJECTS_PAGE_MAX};
		err = objects_request_run(store, &request, why);
		if (!err && !page->count && ++empty_pages > EMPTY_PAGES_MAX)
			err = objects_fail(why, OXE_IO,
					   "cannot list the versions in %s: its pages stay empty",
					   store->url.canonical);
		page_merge(h, page);
	}
	*whole = err ? 0 : h->count - !page->is_complete;
	return err;
}

int objects_histories_walk(struct objects *store, const char *prefix,
			   int (*fn)(void *ctx, const struct objects_history *keys, size_t count,
				     struct objects_why *why),
			   void *ctx, struct objects_why *why)
{
	struct objects_listing page = {.prefix = prefix, .has_versions = true};
	struct histories h = {0};
	int err = 0;
	while (!err && (!page.is_complete || h.count)) {
		size_t whole;
		err = histories_fill(store, &page, &h, &whole, why);
		if (whole)
			err = fn(ctx, h.keys, whole, why);
		histories_drop(&h, whole);
	}
	histories_drop(&h, h.count);
	free(h.keys);
	objects_listing_free(&page);
	return err;
}

int objects_version_find(struct objects *store, const char *key, size_t skipped, char **version,
			 struct objects_why *why)
{
	struct objects_listing page = {.prefix = key, .has_versions = true};
	struct histories h = {0};
	size_t whole;
	int err = histories_fill(store, &page, &h, &whole, why);
	const bool is_found = whole && strcmp(h.keys->key, key) == 0 && h.keys->version_count > skipped;
	*version =
		is_found ? mem_strdup(h.keys->versions[h.keys->version_count - 1 - skipped].version) : NULL;
	histories_drop(&h, h.count);
	free(h.keys);
	objects_listing_free(&page);
	if (!err && !is_found)
		err = objects_fail(why, OXE_NOENT, "cannot read %s/%s: it has no such version",
				   store->url.canonical, key);
	return err;
}

int objects_first_version_confirm(struct objects *store, const char *key, const void *data, size_t len_bytes,
				  struct objects_why *why)
{
	struct objects_listing page = {.prefix = key, .has_versions = true};
	struct histories h = {0};
	size_t whole = 0;
	int err = store->lock_rule ? histories_fill(store, &page, &h, &whole, why) : 0;
	if (whole && strcmp(h.keys->key, key) == 0 &&
	    h.keys->version_count > 1) { /* as after a repeated put */
		const struct objects_entry *first = &h.keys->versions[h.keys->version_count - 1];
		struct objects_request request = {
			.op = OBJECTS_GET, .key = key, .version = first->version, .len_bytes = len_bytes};
		if (first->size_bytes == len_bytes)
			err = objects_request_run(store, &request, why);
		if (!err && (!request.buffer || memcmp(request.buffer, data, len_bytes) != 0))
			err = objects_fail(
				why, OXE_PERM,
				"%s/%s has an earlier version that a recovery would read instead. Somebody "
				"else has written there: replace the target's keys, and use a new bucket",
				store->url.canonical, key);
		free(request.buffer);
	}
	histories_drop(&h, h.count);
	free(h.keys);
	objects_listing_free(&page);
	return err;
}

int first_versions_list(struct objects *store, struct objects_listing *listing, struct objects_why *why)
{
	struct objects_listing page = {.prefix = listing->prefix,
				       .after = listing->cursor ? listing->cursor : listing->after,
				       .is_delimited = listing->is_delimited,
				       .has_versions = true};
	struct histories h = {0};
	size_t whole;
	int err = histories_fill(store, &page, &h, &whole, why);
	for (size_t i = 0; i < whole; i++) {
		const struct objects_history *k = &h.keys[i];
		if (!k->version_count)
			continue;
		const struct objects_entry *first = &k->versions[k->version_count - 1];
		objects_listing_add(listing, (struct objects_entry){mem_strdup(k->key), first->size_bytes,
								    first->modified_wall_ns});
	}
	if (whole) {
		free(listing->cursor);
		listing->cursor = mem_strdup(h.keys[whole - 1].key);
	}
	listing->is_complete = !err && page.is_complete;
	histories_drop(&h, h.count);
	free(h.keys);
	objects_listing_free(&page);
	return err;
}

/* ---- locks ---- */

int objects_lock_get(struct objects *store, const char *key, const char *version, uint64_t *until_wall_ns,
		     struct objects_why *why)
{
	struct objects_request request = {
		.op = OBJECTS_GET, .key = key, .version = version, .is_about_lock = true};
	int err = objects_request_run(store, &request, why);
	*until_wall_ns = err ? 0 : request.locked_until_wall_ns;
	return err;
}

int objects_lock_extend(struct objects *store, const char *key, const char *version, uint64_t until_wall_ns,
			struct objects_why *why)
{
	struct objects_request request = {.op = OBJECTS_PUT,
					  .key = key,
					  .version = version,
					  .is_about_lock = true,
					  .locked_until_wall_ns = until_wall_ns};
	uint64_t present_ns;
	int err = objects_request_run(store, &request, why);
	/* Servers differ in how they refuse to shorten a lock. */
	if ((err == OXE_PERM || err == OXE_IO) &&
	    objects_lock_get(store, key, version, &present_ns, NULL) == 0 && present_ns >= until_wall_ns)
		return 0;
	return err;
}

int objects_version_delete(struct objects *store, const char *key, const char *version,
			   struct objects_why *why)
{
	struct objects_request request = {.op = OBJECTS_DELETE, .key = key, .version = version};
	return objects_request_run(store, &request, why);
}
