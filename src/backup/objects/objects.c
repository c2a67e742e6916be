/* objects.c: what every kind of store shares: valid keys, cancellation, counters, paging, and the sentence for a failure. */
#include "backup/objects/objects_impl.h"
#include "backup/objects/objects_versions.h"

#include "base/array.h"
#include "base/text.h"

#include <stdarg.h>
#include <stdio.h>

#define PATIENCE_NS (60 * NS_PER_S)

int objects_fail(struct objects_why *why, int err, const char *format, ...)
{
	if (!why)
		return err;
	char text[OBJECTS_WHY_SIZE];
	va_list arguments;
	va_start(arguments, format);
	vsnprintf(text, sizeof(text), format, arguments);
	va_end(arguments);
	text_escape(why->text, sizeof(why->text), text, "");
	why->passphrase = PASSPHRASE_NO_CAUSE;
	return err;
}

const char *objects_why_clause(const struct objects_why *why, char out[OBJECTS_WHY_SIZE])
{
	const size_t length = strlen(why->text);
	memcpy(out, why->text, length + 1);
	const bool is_name = strncmp(out, "Oxbow", strlen("Oxbow")) == 0 ||
			     strncmp(out, "Longhorn", strlen("Longhorn")) == 0;
	if (!is_name && *out >= 'A' && *out <= 'Z' && (out[1] == ' ' || (out[1] >= 'a' && out[1] <= 'z')))
		*out += 'a' - 'A';
	if (length && out[length - 1] == '.')
		out[length - 1] = '\0';
	return out;
}

int objects_init(struct objects *store, const struct objects_ops *ops, struct rt *rt,
		 const struct objects_location *location, struct objects_why *why)
{
	*store = (struct objects){.ops = ops,
				  .rt = rt,
				  .patience_ns = u64_or(location->patience_ns, PATIENCE_NS),
				  .upload_patience_ns = location->upload_patience_ns};
	waitq_init(&store->changed);
	return objects_url_parse(location->url, &store->url, why);
}

int objects_open(struct objects_factory *factory, struct rt *rt, const struct objects_location *location,
		 struct objects **out, struct objects_why *why)
{
	*out = NULL;
	return factory->open(factory, rt, location, out, why);
}

void objects_on_refusal(struct objects *store, objects_refused_fn *fn, void *ctx)
{
	store->on_refusal = store->ops->renew ? fn : NULL;
	store->refusal_ctx = ctx;
}

int objects_renew(struct objects *store, const struct objects_location *location, struct objects_why *why)
{
	return store->ops->renew ? store->ops->renew(store, location, why) : 0;
}

void objects_cancel(struct objects *store)
{
	store->is_cancelled = true;
	waitq_wake_all(&store->changed);
}

void objects_close(struct objects *store)
{
	if (!store)
		return;
	assert(store->calls == 0);
	store->ops->close(store);
}

const char *objects_url(const struct objects *store)
{
	return store->url.canonical;
}

const struct objects_stats *objects_stats(const struct objects *store)
{
	return &store->stats;
}

uint64_t objects_silence_ns(const struct objects *store, enum objects_op op, uint64_t usual_ns)
{
	return op == OBJECTS_PUT || op == OBJECTS_CREATE ? u64_max(store->upload_patience_ns, usual_ns)
							 : usual_ns;
}

void objects_clock_note(struct objects *store, uint64_t wall_ns)
{
	store->clock_ms = (int64_t)(wall_ns - rt_now_ns(store->rt)) / (int64_t)NS_PER_MS;
}

int64_t objects_clock_ms(const struct objects *store)
{
	return store->clock_ms;
}

int64_t objects_skew_ms(struct rt *rt, int64_t clock_ms)
{
	constexpr int64_t slack_ms = 2500; /* HTTP tells whole seconds */
	const int64_t skew_ms = clock_ms - (int64_t)(rt_wall_ns(rt) - rt_now_ns(rt)) / (int64_t)NS_PER_MS;
	return clock_ms && llabs(skew_ms) > slack_ms ? skew_ms : 0;
}

void objects_count(struct objects *store, enum objects_op op)
{
	store->stats.gets += op == OBJECTS_GET || op == OBJECTS_STAT;
	store->stats.puts += op == OBJECTS_PUT || op == OBJECTS_CREATE;
	store->stats.deletes += op == OBJECTS_DELETE;
}

bool objects_sleep(struct objects *store, uint64_t ns)
{
	uint64_t deadline_ns = rt_now_ns(store->rt) + ns;
	while (!store->is_cancelled && waitq_wait_until(&store->changed, deadline_ns))
		continue;
	return !store->is_cancelled;
}

/* Keys are built from what a target holds, so this is what keeps a damaged target from naming a file outside its folder. */
static bool key_is_valid(const char *key, bool is_prefix)
{
	size_t length = strlen(key);
	if (length == 0)
		return is_prefix;
	return length < OBJECTS_KEY_MAX && key[0] != '/' && key[0] != '.' && !strstr(key, "//") &&
	       !strstr(key, "/.") && (key[length - 1] == '/') == is_prefix;
}

/* A request that was refused had no effect, so even a create can be repeated. Servers differ in how they refuse a key that they do not know. */
static int request_send(struct objects *store, struct objects_request *request)
{
	for (;;) {
		uint32_t renewals = store->renewals;
		request->have_keys_expired = false;
		int err = store->ops->request(store, request);
		if (!store->on_refusal || (err != OXE_PERM && err != OXE_IO && err != OXE_INVAL))
			return err;
		int failure = store->on_refusal(store->refusal_ctx, &request->cause);
		if (failure || store->is_cancelled)
			return failure ? failure : OXE_CANCELLED;
		if (store->renewals == renewals)
			return request->have_keys_expired ? OXE_NOTREADY : err;
		store->stats.retries++;
	}
}

int objects_request_run(struct objects *store, struct objects_request *request, struct objects_why *why)
{
	static const char *const verbs[] = {
		[OBJECTS_GET] = "read",	    [OBJECTS_STAT] = "read",	 [OBJECTS_PUT] = "write",
		[OBJECTS_CREATE] = "write", [OBJECTS_DELETE] = "delete", [OBJECTS_LIST] = "list",
	};
	bool is_whole_get = request->op == OBJECTS_GET && !request->buffer;
	const bool is_upload = request->op == OBJECTS_PUT || request->op == OBJECTS_CREATE;
	const bool lists_versions = request->listing && request->listing->has_versions;
	const uint64_t lock_ns =
		is_upload && store->lock_rule && !request->version
			? store->lock_rule(store->lock_period_ns, request->key, request->len_bytes)
			: 0;
	if (lock_ns)
		request->locked_until_wall_ns = rt_wall_ns(store->rt) + lock_ns;
	char *first_version = NULL;
	int err = 0;
	if (store->changing_key && !request->version &&
	    (request->op == OBJECTS_GET || request->op == OBJECTS_STAT)) {
		const size_t skipped =
			strcmp(request->key, store->changing_key) == 0 ? store->changing_skipped : 0;
		err = objects_version_find(store, request->key, skipped, &first_version, why);
		if (err)
			return err;
		request->version = first_version;
	}
	if (!key_is_valid(request->key, request->op == OBJECTS_LIST) &&
	    !(lists_versions && key_is_valid(request->key, false))) {
		err = objects_fail(&request->cause, OXE_INVAL, "this is not a valid object name");
	} else if (!store->ops->has_versions && (lock_ns || request->version || lists_versions)) {
		err = objects_fail(&request->cause, OXE_UNSUPPORTED, "only S3 has versions and Object Lock");
	} else if (store->changing_key && (is_upload || request->op == OBJECTS_DELETE)) {
		err = objects_fail(&request->cause, OXE_ROFS,
				   "the target is open for recovery, which only reads");
	} else if (store->is_cancelled) {
		err = OXE_CANCELLED;
	} else {
		store->calls++;
		err = request_send(store, request);
		store->calls--;
	}
	free(first_version);
	if (!err) {
		if (request->op == OBJECTS_GET)
			store->stats.received_bytes +=
				is_whole_get ? request->size_bytes : request->len_bytes;
		if (is_upload)
			store->stats.sent_bytes += request->len_bytes;
		return 0;
	}

	store->stats.failures += err != OXE_NOENT && err != OXE_EXISTS && err != OXE_CANCELLED;
	struct objects_why *cause = &request->cause;
	if (err == OXE_EXISTS)
		objects_fail(cause, err, "it already exists");
	else if (err == OXE_RANGE)
		objects_fail(cause, err, "it is too short to have %zu bytes at offset %llu",
			     request->len_bytes, (unsigned long long)request->offset_bytes);
	else if (err == OXE_TOOBIG && is_whole_get)
		objects_fail(cause, err, "it is larger than the limit of %zu bytes", request->len_bytes);
	return objects_fail(why, err, "cannot %s %s/%s: %s", verbs[request->op], store->url.canonical,
			    request->key, cause->text[0] ? cause->text : err_text(err));
}

int objects_get(struct objects *store, const char *key, size_t max_bytes, void **data, size_t *len_bytes,
		struct objects_why *why)
{
	struct objects_request request = {.op = OBJECTS_GET, .key = key, .len_bytes = max_bytes};
	int err = objects_request_run(store, &request, why);
	assert(!err == !!request.buffer);
	*data = request.buffer;
	*len_bytes = err ? 0 : request.size_bytes;
	return err;
}

int objects_get_range(struct objects *store, const char *key, void *data, size_t len_bytes,
		      uint64_t offset_bytes, struct objects_why *why)
{
	assert(data && len_bytes > 0);
	if (len_bytes > INT64_MAX || offset_bytes > INT64_MAX - len_bytes)
		return objects_fail(why, OXE_RANGE, "cannot read %s/%s: no object reaches offset %llu",
				    store->url.canonical, key, (unsigned long long)offset_bytes);
	struct objects_request request = {.op = OBJECTS_GET,
					  .key = key,
					  .buffer = data,
					  .len_bytes = len_bytes,
					  .offset_bytes = offset_bytes};
	return objects_request_run(store, &request, why);
}

int objects_stat(struct objects *store, const char *key, uint64_t *size_bytes, struct objects_why *why)
{
	struct objects_request request = {.op = OBJECTS_STAT, .key = key};
	int err = objects_request_run(store, &request, why);
	*size_bytes = err ? 0 : request.size_bytes;
	return err;
}

int objects_put(struct objects *store, const char *key, const void *data, size_t len_bytes,
		struct objects_why *why)
{
	struct objects_request request = {
		.op = OBJECTS_PUT, .key = key, .body = data, .len_bytes = len_bytes};
	return objects_request_run(store, &request, why);
}

int objects_create(struct objects *store, const char *key, const void *data, size_t len_bytes,
		   struct objects_why *why)
{
	struct objects_request request = {
		.op = OBJECTS_CREATE, .key = key, .body = data, .len_bytes = len_bytes};
	return objects_request_run(store, &request, why);
}

int objects_delete(struct objects *store, const char *key, struct objects_why *why)
{
	struct objects_request request = {.op = OBJECTS_DELETE, .key = key};
	return objects_request_run(store, &request, why);
}

void objects_listing_add(struct objects_listing *listing, struct objects_entry entry)
{
	ARRAY_MAKE_SPACE(listing->entries, listing->count, listing->capacity);
	listing->entries[listing->count++] = entry;
}

static void listing_clear(struct objects_listing *listing)
{
	while (listing->count > 0) {
		free(listing->entries[--listing->count].key);
		free(listing->entries[listing->count].version);
	}
}

void objects_listing_free(struct objects_listing *listing)
{
	listing_clear(listing);
	free(listing->entries);
	free(listing->cursor);
	listing->entries = NULL;
	listing->cursor = NULL;
	listing->capacity = 0;
	listing->is_complete = false;
}

static int entry_compare(const void *a, const void *b)
{
	return strcmp(((const struct objects_entry *)a)->key, ((const struct objects_entry *)b)->key);
}

/* Servers send objects and groups apart, and some repeat a group on the next page. */
static void listing_sort(struct objects_listing *listing)
{
	if (listing->count == 0)
		return;
	qsort(listing->entries, listing->count, sizeof(listing->entries[0]), entry_compare);
	size_t kept = 1;
	for (size_t i = 1; i < listing->count; i++) {
		if (entry_compare(&listing->entries[kept - 1], &listing->entries[i]) == 0)
			free(listing->entries[i].key);
		else
			listing->entries[kept++] = listing->entries[i];
	}
	listing->count = kept;
}

static int page_append(struct objects *store, struct objects_listing *listing, struct objects_why *why)
{
	if (store->changing_key)
		return first_versions_list(store, listing, why);
	struct objects_request request = {
		.op = OBJECTS_LIST,
		.key = listing->prefix ? listing->prefix : "",
		.listing = listing,
		.page_max = u64_min(u64_or(listing->page_max, OBJECTS_PAGE_MAX), OBJECTS_PAGE_MAX),
	};
	return objects_request_run(store, &request, why);
}

int objects_list(struct objects *store, struct objects_listing *listing, struct objects_why *why)
{
	listing_clear(listing);
	int err = listing->is_complete ? 0 : page_append(store, listing, why);
	listing_sort(listing);
	return err;
}

int objects_list_all(struct objects *store, struct objects_listing *listing, size_t max_count,
		     struct objects_why *why)
{
	enum { EMPTY_PAGES_MAX = 10000 }; /* S3 may send empty pages, but not for ever */
	listing_clear(listing);
	int err = 0;
	for (size_t empty_pages = 0; !err && !listing->is_complete;) {
		size_t before = listing->count;
		err = page_append(store, listing, why);
		empty_pages += listing->count == before;
		if (!err && (listing->count > max_count || empty_pages > EMPTY_PAGES_MAX))
			err = objects_fail(why, OXE_TOOBIG, "cannot list %s/%s: it has more than %zu entries",
					   store->url.canonical, listing->prefix ? listing->prefix : "",
					   max_count);
	}
	listing_sort(listing);
	return err;
}
