/*
 * api_audit.c: who may do what, and who did. An event says who asked for which change, of what, and what came of it. Never what the body said: there
 * are secrets in some.
 */
#include "control/api/route.h"

#include "base/log.h"
#include "control/record/pool_ref.h"

#include <stdio.h>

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
	if (has >= needs || (caller && route->also_permits && route->also_permits(api, caller)))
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
static void names_for_ids(const struct facts *facts, const char *path, struct text *out)
{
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
		else if (is_id)
			text_add(out, facts_pool_ref(facts, &id, pool));
		else
			text_add_bytes(out, path, len_bytes);
		path += len_bytes;
	}
}

void api_audit(const struct call *c, int status)
{
	char what[240];
	if (strcmp(c->route->method, "GET") == 0 || c->route->is_report)
		return;
	what_print(c, what, sizeof(what));
	struct text message = {0};
	text_printf(&message, "%s ", c->route->method);
	names_for_ids(node_facts(c->api->node), what, &message);
	text_printf(&message, " by %s%s", who_asks(c), status >= 400 ? " failed" : "");
	LOG_INFO("api.change", text_get(&message), F_STR("who", who_asks(c)),
		 F_STR("method", c->route->method), F_STR("what", what), F_U64("status", (uint64_t)status),
		 F_STR("request_id", request_id(c)));
	text_free(&message);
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
