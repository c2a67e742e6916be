/*
 * api_audit.c: who may do what, and who did. An event says who asked for which change or data, of what, and what came of it. Never what the body said: there
 * are secrets in some.
 */
#include "control/api/route.h"

#include "base/log.h"
#include "base/prng.h"
#include "control/record/pool_ref.h"

#include <stdio.h>

#define READ_LOG_NS (60 * NS_PER_S)

static const char *const role_names[] = {"nobody", "read", "operate", "admin"};

const char *api_role_name(enum api_role role)
{
	return role_names[role];
}

int api_role_parse(const char *name, enum api_role *out)
{
	for (unsigned role = API_READ; role <= API_ADMIN; role++) {
		if (strcmp(name, role_names[role]) == 0) {
			*out = (enum api_role)role;
			return 0;
		}
	}
	return OXE_INVAL;
}

int api_permit(const struct api *api, const struct route *route, const struct api_request *request,
	       struct node_why *why)
{
	const struct api_caller *caller = request->caller;
	enum api_role needs = route->role ? route->role : API_ADMIN, has = caller ? caller->role : API_NOBODY;
	if (route->is_public || has >= needs || (caller && route->also_permits && route->also_permits(api, caller)))
		return 0;
	snprintf(why->message, sizeof(why->message), "%s %s requires the role \"%s\", but %s has \"%s\"",
		 route->method, route->path, api_role_name(needs), caller ? caller->name : "the caller",
		 api_role_name(has));
	snprintf(
		why->hint, sizeof(why->hint),
		"use another token; an administrator can create one with 'oxbow token create NAME --role %s'",
		api_role_name(needs));
	return OXE_PERM;
}

/* "/v1/volumes/db", and of what is made by a POST its name as well: "/v1/volumes: db". */
static void what_print(const struct call *c, char *out, size_t size_bytes)
{
	const char *name = "";
	for (size_t i = 0; c->route->body[i].name; i++) {
		if (strcmp(c->route->body[i].name, "name") == 0)
			name = c->body[i].text;
	}
	snprintf(out, size_bytes, "%.*s%s%s", (int)strcspn(c->request->target, "?"), c->request->target,
		 *name ? ": " : "", name);
}

static const char *who_asks(const struct call *c)
{
	return c->request->caller ? c->request->caller->name : "nobody";
}

static const char *request_id(const struct call *c)
{
	return c->request->request_id ? c->request->request_id : "";
}

/* The command line sends uuids, so that a request can be repeated safely. People know volumes and pools by name. */
static void names_for_ids(const struct call *c, const char *path, struct text *out)
{
	const struct facts *facts = node_facts(c->api->node);
	while (*path) {
		char part[UUID_TEXT_LEN + 1], pool[POOL_REF_SIZE];
		struct uuid id;
		size_t len_bytes = *path == '/' ? 1 : strcspn(path, "/:");
		len_bytes += !len_bytes;
		snprintf(part, sizeof(part), "%.36s", path);
		bool is_id = facts && len_bytes == UUID_TEXT_LEN && uuid_parse(part, &id) == 0;
		const struct fact_volume *v = is_id ? facts_volume(facts, &id) : NULL;
		if (v)
			text_add(out, v->name);
		else if (is_id && *c->volume_name && uuid_equal(&id, &c->volume_id))
			text_add(out, c->volume_name);
		else if (is_id)
			text_add(out, facts_pool_ref(facts, &id, pool));
		else
			text_add_bytes(out, path, len_bytes);
		path += len_bytes;
	}
}

static bool is_logged(const struct route *route)
{
	return route->returns_data || (strcmp(route->method, "GET") != 0 && !route->is_report);
}

static void volume_note(struct call *c, const char *ref)
{
	char volume_ref[REF_TEXT_MAX];
	struct node_why unknown;
	struct node_snapshot snapshot;
	struct node_volume *volume = mem_alloc(sizeof(*volume));
	snprintf(volume_ref, sizeof(volume_ref), "%.*s", (int)strcspn(ref, "@"), ref);
	if (strstr(c->route->path, "{snapshot}") && !strchr(ref, '@') &&
	    node_snapshot_get(c->api->node, ref, &snapshot, &unknown) == 0)
		uuid_format(&snapshot.info.volume_id, volume_ref);
	if (node_volume_get(c->api->node, volume_ref, volume, &unknown) == 0) {
		c->volume_id = volume->info.id;
		snprintf(c->volume_name, sizeof(c->volume_name), "%s", volume->info.name);
	}
	free(volume);
}

void api_audit_begin(struct call *c)
{
	static const char volumes[] = "/v1/volumes/{volume}", snapshots[] = "/v1/snapshots/{snapshot}";
	const char *ref = NULL;
	if (!is_logged(c->route) || c->route->returns_data)
		return;
	if (strncmp(c->route->path, volumes, strlen(volumes)) == 0 ||
	    strncmp(c->route->path, snapshots, strlen(snapshots)) == 0)
		ref = param(c, 0);
	for (size_t i = 0; !ref && c->route->body[i].name; i++)
		if (strcmp(c->route->body[i].name, "volume") == 0 && c->body[i].set)
			ref = c->body[i].text;
	if (ref)
		volume_note(c, ref);
}

/* An image is read in thousands of pieces, which would push everything else out of the ring. */
static bool is_first_read(const struct call *c, const char *what, int status)
{
	const uint64_t now_ns = rt_now_ns(node_rt(c->api->node));
	const uint64_t hash = hash_bytes(who_asks(c), strlen(who_asks(c))) ^
			      (hash_bytes(what, strlen(what)) + (status >= 400));
	struct logged_read *oldest = c->api->reads;
	for (struct logged_read *r = c->api->reads; r < c->api->reads + LOGGED_READS_MAX; r++) {
		if (r->hash == hash && now_ns < r->until_ns)
			return false;
		oldest = r->until_ns < oldest->until_ns ? r : oldest;
	}
	*oldest = (struct logged_read){hash, now_ns + READ_LOG_NS};
	return true;
}

void api_audit(struct call *c, int status)
{
	char what[240];
	if (!is_logged(c->route))
		return;
	what_print(c, what, sizeof(what));
	if (c->route->returns_data) {
		if (!is_first_read(c, what, status))
			return;
		volume_note(c, param(c, 0)); /* its snapshot is still there, and few pieces get this far */
	}
	struct text message = {0};
	text_printf(&message, "%s ", c->route->method);
	names_for_ids(c, what, &message);
	text_printf(&message, " by %s%s", who_asks(c), status >= 400 ? " failed" : "");
	const struct log_field fields[] = {F_STR("who", who_asks(c)),
					   F_STR("method", c->route->method),
					   F_STR("what", what),
					   F_U64("status", (uint64_t)status),
					   F_STR("request_id", request_id(c)),
					   F_UUID("volume", &c->volume_id),
					   F_STR("volume_name", c->volume_name)};
	log_emit(LOG_LEVEL_INFO, c->route->returns_data ? "api.read" : "api.change", text_get(&message),
		 fields, ARRAY_COUNT(fields) - (*c->volume_name ? 0 : 2));
	text_free(&message);
}

void api_audit_login(struct call *c, const struct api_caller *user)
{
	LOG_INFO("api.login", "a user logged in with single sign-on", F_STR("who", user->name), F_STR("role", api_role_name(user->role)));
	(void)c;
}

/* Whoever is refused again and again does not push out of the ring what others did: 20 at once, and one a second, are told. */
static bool is_told(struct api *api)
{
	const uint64_t each_ns = NS_PER_S, saved_ns = 20 * each_ns;
	uint64_t now_ns = rt_now_ns(node_rt(api->node));
	if (api->forbidden_due_ns > now_ns)
		return false;
	api->forbidden_due_ns =
		u64_max(api->forbidden_due_ns, now_ns > saved_ns ? now_ns - saved_ns : 0) + each_ns;
	return true;
}

void api_audit_forbidden(const struct call *c)
{
	char what[240];
	if (!is_told(c->api))
		return;
	what_print(c, what, sizeof(what));
	LOG_WARN("api.forbidden", "request denied: insufficient role", F_STR("who", who_asks(c)),
		 F_STR("method", c->route->method), F_STR("what", what), F_STR("request_id", request_id(c)));
}
