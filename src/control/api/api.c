/*
 * api.c: finds a call's row, decodes what it brings by the row's fields, runs it, and turns the outcome into a reply.
 * Everything that comes from outside passes here first (api_fuzz.c).
 */
#include "base/secret_text.h"
#include "control/api/audit_refusals.h"
#include "control/api/health/census.h"
#include "control/api/object_ids.h"
#include "control/api/route.h"
#include "control/api/routes_backups.h"
#include "control/api/routes_freezes.h"
#include "control/api/standby_follower.h"
#include "control/api/routes_groups.h"
#include "control/api/routes_mounts.h"
#include "control/api/routes_readers.h"
#include "control/api/routes_restore.h"
#include "control/api/routes_schedules.h"
#include "control/cluster/ticket.h"
#include "control/primaries/primaries.h"
#include "control/record/labels.h"
#include "control/scrub/scrub.h"
#include "control/volume/snapshot_cap.h"

#include <stdarg.h>
#include <stdio.h>

#define LEAVING_NS	(500 * NS_PER_MS)
#define LEAVING_LOOK_NS (5 * NS_PER_MS)
#define LONG_OBJECTS	(4 * API_TURN_OBJECTS)
#define CONFLICTS_NS	(20 * NS_PER_S) /* for so long a call that meets other changes is made again */
#define HOPS_MAX	4u /* nodes that one call is forwarded to, while its volume keeps moving */

static struct js *other_node_get(void *api, const struct uuid *node_id, const char *target)
{
	struct node_why why;
	struct js *answer;
	if (elsewhere_send(api, node_id, "GET", target, NULL, NS_PER_S, &answer, &why) == 200)
		return answer;
	js_free(answer);
	return NULL;
}

struct api *api_new(struct node *node, struct manager *manager, struct events *events)
{
	struct api *api = mem_zalloc(sizeof(*api));
	api->node = node;
	api->manager = manager;
	api->groups = groups_new(node, &(struct group_transport){api, group_order_send});
	api->backups = backups_new(node);
	api->scrubs = scrubs_new(node);
	api->restores = restores_new(api->backups, api->scrubs);
	api->schedules = schedules_new(api->backups, api->scrubs, api->groups);
	api->freezes = freezes_new(node_rt(node));
	api->trims = trims_new(node_rt(node));
	api->readers = readers_new();
	volume_space_transport_set(node, other_node_get, api);
	api->events = events;
	api->refusals = refusals_new();
	api->started_ns = rt_now_ns(node_rt(node));
	api->started_wall_ns = rt_wall_ns(node_rt(node));
	fmutex_init(&api->tokens_change);
	fmutex_init(&api->tokens_sharing);
	fmutex_init(&api->bundling);
	waitq_init(&api->large_reply_ended);
	repeats_init(&api->repeats);
	return api;
}

void api_free(struct api *api)
{
	tokens_free(&api->tokens);
	repeats_free(&api->repeats);
	census_cache_free(api->census);
	js_free(api->urls);
	primaries_free(api->primaries);
	follower_free(api->follower);
	schedules_free(api->schedules);
	scrubs_free(api->scrubs);
	groups_free(api->groups);
	backups_free(api->backups);
	restores_free(api->restores);
	freezes_free(api->freezes);
	trims_free(api->trims);
	readers_free(api->readers);
	free(api->refusals);
	free(api);
}

void api_cleanup_start(struct api *api)
{
	groups_start(api->groups);
}

void api_primaries_start(struct api *api)
{
	api->primaries = primaries_start(
		&(struct primaries_options){api->node, backups_jobs(api->backups), api, other_node_get});
}

void api_hand_over(struct api *api)
{
	manager_hand_over(api->manager, other_node_get, api);
	refusals_flush(api);
}

void api_scrubs_start(struct api *api)
{
	scrubs_start(api->scrubs);
}

/* ---- replies --------------------------------------------------------------------------------------------------------- */

static int status_of(int err)
{
	switch (err) {
	case OXE_INVAL:
	case OXE_RANGE:
	case OXE_ALIGN:
	case OXE_TOOSMALL:
		return 400;
	case OXE_PERM:
		return 403;
	case OXE_NOENT:
		return 404;
	case OXE_EXISTS:
	case OXE_BUSY:
	case OXE_ROFS:
	case OXE_OCCUPIED:
	case OXE_NOTPOOL:
	case OXE_VERSION:
	case OXE_CHILDREN:
	case OXE_UNSUPPORTED:
	case OXE_DIFFERS:
	case OXE_REVOKED:
	case OXE_NOKEY:
		return 409;
	case OXE_TOOBIG:
		return 413;
	case OXE_FAILED:
	case OXE_NOTREADY:
	case OXE_SHUTDOWN:
	case OXE_TIMEOUT:
	case OXE_CANCELLED:
	case OXE_CLOSED:
	case OXE_FENCED:
	case OXE_INDOUBT:
	case OXE_NOMEM:
		return 503;
	case OXE_NOSPC:
		return 507;
	default:
		return 500;
	}
}

static void reply_js(struct api_reply *reply, int status, struct js *value)
{
	*reply = (struct api_reply){.status = status, .content_type = "application/json"};
	if (status == 204) {
		js_free(value);
		return;
	}
	reply->body = js_print(value, false);
	reply->body_len_bytes = strlen(reply->body);
	js_free(value);
}

static struct js *error_show(int err, const char *message, const char *hint)
{
	struct js *value = js_object();
	js_set_text(value, "error", err_name(err));
	js_set_text(value, "message", message);
	js_set_text(value, "hint", hint);
	return value;
}

void api_reply_error(struct api_reply *reply, int status, int err, const char *message, const char *hint)
{
	reply_js(reply, status, error_show(err, message, hint));
}

void api_reply_free(struct api_reply *reply)
{
	free(reply->body);
	if (reply->stream)
		api_stream_free(reply->stream);
	*reply = (struct api_reply){0};
}

struct js *api_error_show(int err, const struct node_why *why)
{
	struct js *value = error_show(err, why->message, why->hint);
	if (why->reason)
		js_set_text(value, "reason", why->reason);
	js_set_u64(value, "status", (uint64_t)status_of(err));
	return value;
}

static void reply_why(struct api_reply *reply, int err, const struct call *c)
{
	struct js *value = api_error_show(err, &c->why);
	js_unset(value, "status"); /* the reply has its own */
	if (c->left_out)
		js_set(value, "left_out", js_copy(c->left_out));
	reply_js(reply, status_of(err), value);
}

OX_PRINTF(2, 3) static int refuse(struct call *c, const char *format, ...)
{
	va_list args;
	va_start(args, format);
	vsnprintf(c->why.message, sizeof(c->why.message), format, args);
	va_end(args);
	c->why.hint[0] = '\0';
	return OXE_INVAL;
}

/* ---- values ---------------------------------------------------------------------------------------------------------- */

static int tidy_text_value(struct call *c, const struct field *f, const char *text, struct field_value *out)
{
	bool ok = true;
	if (strlen(text) >= sizeof(out->text) || (f->type == FIELD_PATH && strlen(text) >= NODE_PATH_MAX))
		return refuse(c, "\"%s\" is too long", f->name);
	if (f->type == FIELD_NAME)
		ok = node_name_is_valid(text);
	else if (f->type == FIELD_UUID)
		ok = uuid_parse(text, &out->uuid) == 0 && !uuid_is_nil(&out->uuid);
	else if (f->type != FIELD_TEXT)
		ok = *text != '\0';
	if (!ok && f->type == FIELD_NAME)
		return refuse(c,
			      "\"%s\" must be 1 to %u characters from [A-Za-z0-9._-], not starting with . or "
			      "-; got \"%.80s\"",
			      f->name, POOL_NAME_MAX, text);
	if (!ok)
		return refuse(c, "\"%s\" %s", f->name,
			      f->type == FIELD_UUID ? "must be a non-nil UUID" : "must not be empty");
	memcpy(out->text, text, strlen(text) + 1);
	out->set = true;
	return 0;
}

static int text_value(struct call *c, const struct field *f, const char *text, struct field_value *out)
{
	char *tidy = tidy_field(c->route, f, text);
	int err = tidy_text_value(c, f, tidy, out);
	secret_text_free(tidy);
	return err;
}

static int number_value(struct call *c, const struct field *f, uint64_t number, struct field_value *out)
{
	uint64_t least = f->type == FIELD_COUNT ? 1 : 0;
	uint64_t most = f->type == FIELD_COUNT ? 10000 : f->type == FIELD_WAIT ? API_WAIT_MAX_S : INT64_MAX;
	if (f->type == FIELD_BLOCK_SIZE && number != 512 && number != 4096)
		return refuse(c, "\"%s\" must be 512 or 4096", f->name);
	if (number < least || number > most)
		return refuse(c, "\"%s\" must be between %llu and %llu", f->name, (unsigned long long)least,
			      (unsigned long long)most);
	out->number = number;
	out->set = true;
	return 0;
}

static bool is_text_type(enum field_type type)
{
	return type == FIELD_NAME || type == FIELD_REF || type == FIELD_PATH || type == FIELD_UUID ||
	       type == FIELD_TEXT;
}

static int refs_value(struct call *c, const struct field *f, const struct js *value, struct field_value *out)
{
	size_t count = js_is_array(value) ? js_length(value) : 0;
	const unsigned max = f->is_long ? FIELD_LONG_REFS_MAX : FIELD_REFS_MAX;
	if (count < 1 || count > max)
		return refuse(c, "\"%s\" must be a list of 1 to %u strings", f->name, max);
	for (size_t i = 0; i < count; i++) {
		const char *text = js_text(js_at(value, i));
		if (!text || !*text || strlen(text) >= REF_TEXT_MAX)
			return refuse(c, "element %zu of \"%s\" must be a name or a UUID", i + 1, f->name);
	}
	c->refs = js_copy(value);
	out->set = true;
	return 0;
}

static int json_value(struct call *c, const struct field *f, const struct js *value, struct field_value *out)
{
	uint64_t number;
	if (is_text_type(f->type)) {
		const char *text = js_text(value);
		return text ? text_value(c, f, text, out) : refuse(c, "\"%s\" must be a string", f->name);
	}
	if (f->type == FIELD_REFS)
		return refs_value(c, f, value, out);
	if (f->type == FIELD_LABELS) {
		out->set = labels_check(value, &c->why) == 0;
		c->labels = out->set ? js_copy(value) : NULL;
		return out->set ? 0 : OXE_INVAL;
	}
	if (f->type == FIELD_OBJECT) {
		out->set = js_is_object(value);
		c->object = out->set ? js_copy(value) : NULL;
		return out->set ? 0 : refuse(c, "\"%s\" must be a JSON object", f->name);
	}
	if (f->type == FIELD_LONG_TEXT) {
		out->set = js_text(value) && strlen(js_text(value)) <= LONG_TEXT_MAX_BYTES;
		return out->set ? 0 : refuse(c, "\"%s\" must be a string of at most 32 KiB", f->name);
	}
	if (f->type == FIELD_TICKET) {
		const char *text = js_text(value);
		c->ticket = text ? tidy_field(c->route, f, text) : NULL;
		if (!text || !*text || strlen(c->ticket) > TICKET_TEXT_MAX_BYTES)
			return refuse(c, "\"%s\" must be a join token", f->name);
		out->set = true;
		return 0;
	}
	if (f->type == FIELD_BOOL) {
		if (!js_is_bool(value))
			return refuse(c, "\"%s\" must be true or false", f->name);
		*out = (struct field_value){.set = true, .number = js_true(value)};
		return 0;
	}
	if (js_whole_number(value, &number))
		return number_value(c, f, number, out);
	char *given = js_print(value, false);
	refuse(c,
	       "\"%s\" must be a whole number of 0 or more, like 4096, without quotes or a unit; got %.40s",
	       f->name, given);
	free(given);
	return OXE_INVAL;
}

static int ids_value(struct call *c, const struct field *f, const char *text, struct field_value *out)
{
	do {
		char one[UUID_TEXT_LEN + 1];
		struct uuid id;
		snprintf(one, sizeof(one), "%.36s", text);
		if (strcspn(text, ",") != UUID_TEXT_LEN || uuid_parse(one, &id) != 0 ||
		    c->ids.count == FIELD_IDS_MAX)
			return refuse(c, "\"%s\" must be 1 to %u UUIDs, separated by commas", f->name,
				      FIELD_IDS_MAX);
		id_push(&c->ids, &id);
		text += UUID_TEXT_LEN;
	} while (*text++ == ',');
	out->set = true;
	return 0;
}

static int query_value(struct call *c, const struct field *f, const char *text, struct field_value *out)
{
	uint64_t number = 0;
	if (is_text_type(f->type))
		return text_value(c, f, text, out);
	if (f->type == FIELD_IDS)
		return ids_value(c, f, text, out);
	if (f->type == FIELD_CURSOR) {
		c->cursor = mem_strdup(text);
		out->set = true;
		return 0;
	}
	if (f->type == FIELD_BOOL) {
		bool is_true = strcmp(text, "true") == 0;
		if (!is_true && strcmp(text, "false") != 0)
			return refuse(c, "\"%s\" must be true or false", f->name);
		*out = (struct field_value){.set = true, .number = is_true};
		return 0;
	}
	size_t digits = strspn(text, "0123456789");
	if (!digits || text[digits] || digits > 19)
		return refuse(c, "\"%s\" must be a whole number of 0 or more", f->name);
	for (const char *p = text; *p; p++)
		number = number * 10 + (uint64_t)(*p - '0');
	return number_value(c, f, number, out);
}

/* ---- fields ---------------------------------------------------------------------------------------------------------- */

static const struct field *field_find(const struct field *fields, const char *name, size_t *index)
{
	for (*index = 0; fields[*index].name; ++*index) {
		assert(*index < ROUTE_FIELDS_MAX); /* one more would take the place of the list's end */
		if (strcmp(fields[*index].name, name) == 0)
			return &fields[*index];
	}
	return NULL;
}

static int unknown_field(struct call *c, const struct field *fields, const char *place, const char *name)
{
	struct text known = {0};
	text_add(&known, fields[0].name ? "fields:" : "no fields are accepted there");
	for (size_t i = 0; fields[i].name; i++)
		text_printf(&known, " %s", fields[i].name);
	const bool fits_hint = known.len_bytes < sizeof(c->why.hint);
	refuse(c, "%s has an unknown field \"%.60s\"%s%s", place, name, fits_hint ? "" : "; ",
	       fits_hint ? "" : text_get(&known));
	why_hint(&c->why, "%s", fits_hint ? text_get(&known) : "see GET /v1/openapi.json");
	c->why.reason = "UnknownField";
	text_free(&known);
	return OXE_INVAL;
}

static int fields_complete(struct call *c, const struct field *fields, const struct field_value *values)
{
	for (size_t i = 0; fields[i].name; i++) {
		if (fields[i].required && !values[i].set)
			return refuse(c, "\"%s\" is missing", fields[i].name);
	}
	return 0;
}

struct body_walk {
	struct call *c;
	struct js *tidy; /* the members that were accepted */
	int err;
};

static bool body_member(void *ctx, const char *key, struct js *value)
{
	struct body_walk *w = ctx;
	size_t index;
	const struct field *f = field_find(w->c->route->body, key, &index);
	if (!f)
		w->err = unknown_field(w->c, w->c->route->body, "the body", key);
	else if (!js_is_null(value))
		w->err = json_value(w->c, f, value, &w->c->body[index]);
	if (w->err || js_is_null(value))
		return w->err == 0;
	if (is_text_type(f->type))
		js_set_text(w->tidy, key, w->c->body[index].text);
	else if (f->type == FIELD_BOOL || f->type == FIELD_TICKET || f->type == FIELD_LONG_TEXT ||
		 f->type == FIELD_REFS || f->type == FIELD_LABELS || f->type == FIELD_OBJECT)
		js_set_also(w->tidy, key, value);
	else
		js_set_u64(w->tidy, key, w->c->body[index].number);
	return true;
}

/* A PUT replaces what is there, and a script's variable that is empty by mistake would clear it. */
static int no_body(struct call *c)
{
	const struct route *r = c->route;
	int err = fields_complete(c, r->body, c->body);
	if (err || strcmp(r->method, "PUT") != 0 || !r->body[0].name || r->takes_no_body)
		return err;
	refuse(c, "the body is empty, and this request replaces all settings");
	snprintf(c->why.hint, sizeof(c->why.hint), "send a JSON object; {} clears them");
	return OXE_INVAL;
}

static int body_decode(struct call *c, const char *body, size_t len_bytes)
{
	struct js *root = NULL;
	struct text text;
	char why[240] = "it is not UTF-8 or UTF-16 text";
	if (len_bytes == 0)
		return no_body(c);
	bool is_json = text_decode(&text, body, len_bytes) &&
		       js_parse(text.data, text.len_bytes, &root, why, sizeof(why)) == 0;
	secret_text_free(text.data);
	if (!is_json)
		return refuse(c, "the body is not valid JSON: %s", why);
	struct body_walk w = {.c = c, .tidy = js_object()};
	if (js_is_object(root))
		js_walk(root, body_member, &w);
	else
		w.err = refuse(c, "the body is not a JSON object");
	c->tidy_body = js_print(w.tidy, false);
	js_free(w.tidy);
	js_free(root);
	return w.err ? w.err : fields_complete(c, c->route->body, c->body);
}

/* ---- the target ------------------------------------------------------------------------------------------------------ */

static int hex_digit(char c)
{
	return c >= '0' && c <= '9'   ? c - '0'
	       : c >= 'a' && c <= 'f' ? c - 'a' + 10
	       : c >= 'A' && c <= 'F' ? c - 'A' + 10
				      : -1;
}

/* Undo percent-encoding; false for a broken or NUL escape, bytes that are not UTF-8, or no room. */
static bool percent_decode(const char *from, size_t len_bytes, char *to, size_t size_bytes)
{
	size_t used = 0;
	for (size_t i = 0; i < len_bytes; i++) {
		char c = from[i];
		if (c == '%') {
			int high = i + 2 < len_bytes ? hex_digit(from[i + 1]) : -1;
			int low = i + 2 < len_bytes ? hex_digit(from[i + 2]) : -1;
			if (high < 0 || low < 0)
				return false;
			c = (char)(high << 4 | low);
			i += 2;
		}
		if (c == '\0' || used + 1 >= size_bytes)
			return false;
		to[used++] = c;
	}
	to[used] = '\0';
	for (const char *p = to; *p;) {
		size_t n = text_utf8_length(p);
		if (!n)
			return false;
		p += n;
	}
	return true;
}

static int query_decode_one(struct call *c, const char *pair, size_t len_bytes)
{
	char key[64], text[API_TARGET_MAX_BYTES];
	const char *equals = memchr(pair, '=', len_bytes);
	size_t key_len = equals ? (size_t)(equals - pair) : len_bytes, index;
	size_t rest = equals ? len_bytes - key_len - 1 : 0;
	if (!percent_decode(pair, key_len, key, sizeof(key)) ||
	    !percent_decode(pair + len_bytes - rest, rest, text, sizeof(text)))
		return refuse(c, "the query has invalid percent-encoding");
	const struct field *f = field_find(c->route->query, key, &index);
	if (!f)
		return unknown_field(c, c->route->query, "the query", key);
	if (c->query[index].set)
		return refuse(c, "the query has \"%s\" twice", f->name);
	return query_value(c, f, text, &c->query[index]);
}

static int query_decode(struct call *c, const char *query)
{
	while (*query) {
		size_t len_bytes = strcspn(query, "&");
		int err = len_bytes ? query_decode_one(c, query, len_bytes) : 0;
		if (err)
			return err;
		query += len_bytes + (query[len_bytes] == '&');
	}
	return fields_complete(c, c->route->query, c->query);
}

/* Does `path` (of len_bytes) match the pattern? Fills params; *bad if a segment that is one is badly encoded. */
static bool path_matches(const char *pattern, const char *path, size_t len_bytes, struct field_value *params,
			 bool *bad)
{
	const char *end = path + len_bytes;
	unsigned count = 0;
	*bad = false;
	while (*pattern == '/' && path < end && *path == '/') {
		pattern++;
		path++;
		size_t want = strcspn(pattern, "/");
		const char *slash = memchr(path, '/', (size_t)(end - path));
		size_t have = slash ? (size_t)(slash - path) : (size_t)(end - path);
		if (*pattern == '{') {
			struct field_value *v = &params[count++];
			if (have == 0 || !percent_decode(path, have, v->text, sizeof(v->text)))
				*bad = true;
			else if (strncmp(pattern, "{volume}", want) == 0 ||
				 strncmp(pattern, "{snapshot}", want) == 0)
				tidy_reference(v->text);
			else if (strncmp(pattern, "{group}", want) == 0)
				snapshot_name_tidy(v->text);
		} else if (have != want || memcmp(pattern, path, want) != 0) {
			return false;
		}
		pattern += want;
		path += have;
	}
	return *pattern == '\0' && path == end;
}

static const char *const known_methods[] = {"GET", "POST", "PUT", "PATCH", "DELETE"};

static void allow_set(struct api_reply *reply, unsigned methods)
{
	size_t used = 0;
	for (unsigned i = 0; i < ARRAY_COUNT(known_methods); i++) {
		if (methods & 1u << i)
			used += (size_t)snprintf(reply->allow + used, sizeof(reply->allow) - used, "%s%s",
						 used ? ", " : "", known_methods[i]);
	}
}

static unsigned method_bit(const char *method)
{
	for (unsigned i = 0; i < ARRAY_COUNT(known_methods); i++) {
		if (strcmp(method, known_methods[i]) == 0)
			return 1u << i;
	}
	return 0;
}

/* The row for a path and method; NULL with the set of methods that path has otherwise. */
static const struct route *route_find(struct call *c, const char *method, const char *path, size_t len_bytes,
				      unsigned *methods, bool *bad)
{
	*methods = 0;
	for (size_t i = 0; i < api_route_count; i++) {
		if (!path_matches(api_routes[i].path, path, len_bytes, c->params, bad))
			continue;
		*methods |= method_bit(api_routes[i].method);
		if (strcmp(api_routes[i].method, method) == 0)
			return &api_routes[i];
	}
	return NULL;
}

/* ---- a call ---------------------------------------------------------------------------------------------------------- */

static void reply_no_route(struct api_reply *reply, const char *method, const char *target, unsigned methods)
{
	char message[160];
	snprintf(message, sizeof(message), "no such route: %.10s %.100s", method, target);
	if (!methods) {
		struct js *value = error_show(OXE_NOENT, message, "GET /v1/openapi.json lists every path");
		js_set_text(value, "reason", "NoSuchRoute");
		reply_js(reply, 404, value);
		return;
	}
	api_reply_error(reply, 405, OXE_UNSUPPORTED, message,
			"GET /v1/openapi.json lists the methods of each path");
	allow_set(reply, methods);
}

struct long_reply {
	struct api_reply *reply;
	struct call *c;
};

static void long_reply_run(void *arg)
{
	struct long_reply *l = arg;
	reply_js(l->reply, l->c->status, l->c->result);
}

/* What is long is made into text by a worker; nobody else knows the value. */
static void reply_result(struct api_reply *reply, struct call *c)
{
	struct long_reply l = {reply, c};
	if (!c->content_type && c->shown > LONG_OBJECTS) {
		rt_offload(long_reply_run, &l);
		return;
	}
	if (!c->content_type) {
		reply_js(reply, c->status, c->result);
		reply->is_secret = c->is_secret;
		return;
	}
	*reply = (struct api_reply){.status = c->status,
				    .content_type = c->content_type,
				    .body = c->text.data,
				    .body_len_bytes = c->text.len_bytes,
				    .stream = c->stream};
}

static void call_reset(struct call *c)
{
	js_free(c->result);
	c->result = NULL;
	c->status = 200;
	c->why = (struct node_why){0};
	js_free(c->left_out);
	c->left_out = NULL;
}

/* A call that lost a compare-and-swap is made again from the start. So it reads the records anew, and checks again whatever its caller made it
 * depend on. Every route can be repeated, as it is by a client that lost the answer. So is a change that met a metastore which was only slow. */
static int route_run(struct call *c)
{
	struct node *n = c->api->node;
	uint64_t deadline_ns = 0;
	for (unsigned tries = 0;; tries++) {
		int err = c->route->fn(c);
		if (!tries) /* the first attempt may have waited for long */
			deadline_ns = rt_now_ns(node_rt(n)) + CONFLICTS_NS;
		if (!err || node_is_stopping(n) ||
		    rt_now_ns(node_rt(n)) >= node_meta_deadline_ns(n, deadline_ns))
			return err;
		bool was_delayed = err == OXE_NOTREADY && !c->route->is_public && !c->is_for_a_node &&
				   strcmp(c->route->method, "GET") != 0 && node_meta_return_wait(n);
		if (!c->why.is_conflict && !was_delayed)
			return err;
		call_reset(c);
		fiber_sleep(rt_backoff_ns(node_rt(n), NS_PER_MS, 100 * NS_PER_MS, tries));
		node_facts_catch_up(n);
	}
}

/* The caller may have created or renamed it a moment ago on another node: behind a load balancer, or from a script that goes from node to node.
 * Local programs that poll for an id are spared the read of the metastore. */
static bool may_be_news(const struct call *c)
{
	const struct api_caller *caller = c->request->caller;
	struct uuid id;
	if (caller && (caller->token_id || *caller->user))
		return true;
	return (strstr(c->route->path, "/{volume}") || strstr(c->route->path, "/{snapshot}")) &&
	       uuid_parse(param(c, 0), &id) != 0;
}

/* A client's process can end before the daemon has closed its handle, so a script's next command would find the volume in use. */
static int route_run_after_clients(struct call *c)
{
	struct rt *rt = node_rt(c->api->node);
	uint32_t handles = c->route->needs_no_clients ? node_volume_handles(c->api->node, &c->volume_id) : 0;
	int err = route_run(c);
	for (const uint64_t until_ns = rt_now_ns(rt) + LEAVING_NS;
	     err == OXE_BUSY && handles && rt_now_ns(rt) < until_ns;) {
		fiber_sleep(LEAVING_LOOK_NS);
		const uint32_t before = handles;
		handles = node_volume_handles(c->api->node, &c->volume_id);
		if (handles < before) {
			call_reset(c);
			err = route_run(c);
		}
	}
	return err;
}

static int call_run(struct call *c)
{
	int err = c->route->reaches_other_nodes ? other_volume_route(c) : 0;
	if (!err && c->route->creates)
		err = call_creation_admit(c);
	const bool lists_records = c->route->lists == LISTS_RECORDS ||
				   (c->route->lists == LISTS_RECORDS_WITH_ALL && arg_bool(c, "all"));
	const bool lacks_records =
		lists_records && !c->request->is_passed_on && !node_records_wait(c->api->node);
	struct uuid id;
	const bool may_exist = !err && c->route->deletes_by_id && uuid_parse(param(c, 0), &id) == 0 &&
			       other_volume_may_exist(c);
	if (!err)
		err = route_run_after_clients(c);
	if (!err && may_exist) {
		err = why_set(&c->why, OXE_NOTREADY,
			      "this node lacks the metastore's latest records, so it cannot tell whether "
			      "%.36s is deleted",
			      param(c, 0));
		why_hint(&c->why, "try again later, or ask another node; see 'oxbow cluster status'");
		c->why.reason = "MetastoreAway";
	}
	if (!err && lacks_records)
		js_set_bool(c->result, "lacks_records", true);
	if (err == OXE_NOENT && may_be_news(c) && node_facts_have_news(c->api->node)) {
		call_reset(c);
		err = route_run(c);
	}
	if (err == OXE_NOENT)
		err = other_volume_explain(c);
	if (err) {
		js_free(c->result);
		c->result = NULL;
	}
	return err;
}

static bool has_attach_role(const struct call *c)
{
	return c->request->caller && c->request->caller->role == API_ATTACH && !c->route->is_public;
}

/* A node that refuses a forwarded call may have lost the volume a moment ago. Its reply brings this node up to date, so the call is tried here
 * again, and follows the volume. The refusal stands if it comes from the node that is still responsible. */
static void call_answer(struct call *c, struct api_reply *reply)
{
	const char *mark = strchr(c->request->target, '?');
	int err = query_decode(c, mark ? mark + 1 : "");
	if (!err && !c->route->takes_bytes)
		err = body_decode(c, c->request->body, c->request->body_len_bytes);
	if (!err && has_attach_role(c))
		err = attach_role_permit_fields(c);
	if (!err) {
		api_audit_begin(c);
		err = call_run(c);
	}
	for (unsigned hops = 1; err && !c->request->is_passed_on && !uuid_is_nil(&c->why.elsewhere_id);
	     hops++) {
		const struct uuid asked_id = c->why.elsewhere_id;
		if (elsewhere_ask(c, reply) != 0)
			break;
		c->is_recorded = true;
		if (reply->status != 503 || hops == HOPS_MAX)
			return;
		call_reset(c);
		err = call_run(c);
		if (err && uuid_equal(&c->why.elsewhere_id, &asked_id))
			return;
		api_reply_free(reply);
		c->is_recorded = false;
	}
	if (err)
		reply_why(reply, err, c);
	else
		reply_result(reply, c);
}

/* A change with an Idempotency-Key is made once. */
static void call_answer_once(struct call *c, struct api_reply *reply)
{
	struct repeats *repeats = &c->api->repeats;
	struct repeat *first;
	int err = repeat_begin(repeats, c->request, &first, reply);
	if (err == OXE_EXISTS)
		api_reply_error(reply, 409, err,
				"this Idempotency-Key was already used for a different request",
				"use a new key for each change");
	else if (err)
		api_reply_error(reply, 400, err, "an Idempotency-Key must have 1 to 64 characters", "");
	c->is_recorded = !err && !first;
	if (err || !first)
		return;
	call_answer(c, reply);
	repeat_end(repeats, first, reply);
}

static void call_permitted(struct call *c, struct api_reply *reply)
{
	bool is_change = strcmp(c->route->method, "GET") != 0;
	if (has_attach_role(c) ? attach_role_permit(c) : api_permit(c->api, c->route, c->request, &c->why)) {
		api_audit_forbidden(c, c->request->caller);
		reply_why(reply, OXE_PERM, c);
		return;
	}
	if (is_change && c->request->request_id && !c->route->is_public)
		call_answer_once(c, reply);
	else
		call_answer(c, reply);
	reply_conceal(c, reply);
	api_audit(c, reply->status);
}

bool api_is_public(const char *method, const char *target)
{
	const size_t len_bytes = strcspn(target, "?");
	for (const struct route *r = api_routes; r < api_routes + api_route_count; r++)
		if (r->is_public && strcmp(r->method, method) == 0 && strlen(r->path) == len_bytes &&
		    memcmp(r->path, target, len_bytes) == 0)
			return true;
	return false;
}

void api_refusal_audit(struct api *api, const struct api_request *request)
{
	struct call *c = mem_zalloc(sizeof(*c));
	unsigned methods;
	bool bad = false;
	c->api = api;
	c->request = request;
	c->route = route_find(c, request->method, request->target, strcspn(request->target, "?"), &methods,
			      &bad);
	if (c->route && !bad)
		api_audit_forbidden(c, request->caller);
	else
		refusal_of_stranger(api);
	text_free(&c->audited);
	js_free(c->audited_volumes);
	free(c);
}

void api_handle(struct api *api, const struct api_request *request, struct api_reply *reply)
{
	const char *method = request->method, *target = request->target;
	struct call *c = mem_zalloc(sizeof(*c));
	unsigned methods;
	bool bad = false;
	c->api = api;
	c->request = request;
	c->status = 200;
	c->route = route_find(c, method, target, strcspn(target, "?"), &methods, &bad);
	if (!c->route)
		reply_no_route(reply, method, target, methods);
	else if (bad)
		api_reply_error(reply, 400, OXE_INVAL,
				"the path has invalid percent-encoding, or a segment is too long", "");
	else if (strcmp(c->route->path, "/v1/ready") != 0 && strcmp(c->route->path, "/v1/version") != 0 &&
		 node_upgrade_holds_start(api->node, &c->why))
		reply_why(reply, OXE_NOTREADY, c);
	else
		call_permitted(c, reply);
	if (reply->body != c->text.data)
		text_free(&c->text);
	call_memory_return(c);
	ticket_text_free(c->ticket);
	js_free(c->left_out);
	js_free(c->refs);
	js_free(c->labels);
	object_id_release(c);
	js_free(c->object);
	free(c->cursor);
	text_free(&c->audited);
	js_free(c->audited_volumes);
	free(c->ids.ids);
	secret_text_free(c->tidy_body);
	free(c);
}

/* ---- arguments ------------------------------------------------------------------------------------------------------- */

const struct field_value *arg(const struct call *c, const char *name)
{
	size_t index;
	if (field_find(c->route->query, name, &index))
		return &c->query[index];
	const struct field *f = field_find(c->route->body, name, &index);
	assert(f);
	return &c->body[index];
}

bool arg_is_set(const struct call *c, const char *name)
{
	return arg(c, name)->set;
}

const char *arg_text(const struct call *c, const char *name)
{
	return arg(c, name)->text;
}

const char *arg_text_or_null(const struct call *c, const char *name)
{
	return arg_is_set(c, name) ? arg_text(c, name) : NULL;
}

uint64_t arg_number(const struct call *c, const char *name, uint64_t otherwise)
{
	return arg_is_set(c, name) ? arg(c, name)->number : otherwise;
}

bool arg_bool(const struct call *c, const char *name)
{
	return arg_number(c, name, 0) != 0;
}

struct uuid arg_uuid_or_new(struct call *c, const char *name)
{
	struct uuid *id = (struct uuid *)(uintptr_t)&arg(c, name)->uuid;
	if (uuid_is_nil(id))
		*id = c->request->request_id ? repeat_id(c->request, name)
					     : rt_random_uuid(node_rt(c->api->node));
	return *id;
}

const char *param(const struct call *c, unsigned index)
{
	return c->params[index].text;
}

uint64_t arg_deadline_ns(const struct call *c)
{
	return rt_now_ns(node_rt(c->api->node)) + arg_number(c, "wait", 0) * NS_PER_S;
}

/* ---- the table, printed ---------------------------------------------------------------------------------------------- */

static const char *field_type_name(enum field_type type)
{
	static const char *const names[] = {"name",   "reference", "path",  "uuid",   "bytes",	"block_size",
					    "count",  "wait",	   "bool",  "text",   "ticket", "references",
					    "labels", "long_text", "uuids", "object", "cursor"};
	return names[type];
}

static struct js *fields_show(const struct field *fields)
{
	struct js *list = js_array();
	for (size_t i = 0; fields[i].name; i++) {
		struct js *one = js_object();
		js_set_text(one, "name", fields[i].name);
		js_set_text(one, "type", field_type_name(fields[i].type));
		js_set_bool(one, "required", fields[i].required);
		js_push(list, one);
	}
	return list;
}

void api_routes_print(struct text *out)
{
	struct js *list = js_array();
	for (size_t i = 0; i < api_route_count; i++) {
		struct js *one = js_object();
		js_set_text(one, "method", api_routes[i].method);
		js_set_text(one, "path", api_routes[i].path);
		js_set_text(one, "role", api_role_name(api_routes[i].role));
		js_set(one, "query", fields_show(api_routes[i].query));
		js_set(one, "body", fields_show(api_routes[i].body));
		js_set_text(one, "statuses", api_routes[i].statuses);
		js_push(list, one);
	}
	char *text = js_print(list, true);
	text_add(out, text);
	free(text);
	js_free(list);
}
