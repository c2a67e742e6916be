/*
 * api_audit.c: who may do what, and who did. An event and an entry of the audit trail (audit_trail.c) say who asked for which change or data,
 * of what, and what came of it. Of the body they have only fields that are not meant for a secret, and one that is given by mistake is removed.
 */
#include "control/api/route.h"

#include "base/host_mask.h"
#include "base/log.h"
#include "base/prng.h"
#include "base/redact.h"
#include "control/api/audit_refusals.h"
#include "control/api/audit_store.h"
#include "control/api/routes_backups.h"
#include "control/api/routes_groups.h"
#include "control/record/pool_ref.h"
#include "control/record/record.h"

#include <stdio.h>

#define READ_LOG_NS (60 * NS_PER_S)

static const char *const role_names[] = {"nobody", "attach", "read", "operate", "admin"};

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
	if (route->is_public || has >= needs ||
	    (caller && route->also_permits && route->also_permits(api, caller)))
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

static bool has_secret(const char *value)
{
	struct text clean = {0};
	redact(value, &clean);
	const bool differs = strcmp(text_get(&clean), value) != 0;
	text_free(&clean);
	return differs;
}

/* "/v1/volumes/db", and of what is made by a POST its name as well: "/v1/volumes: db". */
static void what_print(const struct call *c, char *out, size_t size_bytes)
{
	const char *name = "";
	for (size_t i = 0; c->route->body[i].name; i++) {
		if (strcmp(c->route->body[i].name, "name") == 0)
			name = c->body[i].text;
	}
	/* Percent-encoding hides a secret from redact(), so such a path is shown without its values. */
	const char *path =
		has_secret(param(c, 0)) || has_secret(param(c, 1)) ? c->route->path : c->request->target;
	snprintf(out, size_bytes, "%.*s%s%s", (int)strcspn(path, "?"), path, *name ? ": " : "",
		 has_secret(name) ? REDACTED : name);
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
	return route->returns_data || route->returns_credentials ||
	       (strcmp(route->method, "GET") != 0 && !route->is_report);
}

/* A host reports its devices again and again, and says when one has just come or gone. */
static bool is_new_attachment(const struct call *c)
{
	return strcmp(c->route->path, "/v1/host/attachments/{volume}") == 0 && arg_bool(c, "is_new");
}

/* ---- entries of the audit trail ---- */

struct named {
	struct uuid volume_id; /* nil: it is not known here */
	char volume[POOL_NAME_MAX + 1], snapshot[POOL_NAME_MAX + 1];
};

/* `ref` is a volume or a snapshot, in any form. What is not known here has the names that `ref` gives it. */
static struct named named_find(struct node *n, const char *ref)
{
	struct named found = {0};
	char volume_ref[REF_TEXT_MAX];
	struct node_why unknown;
	struct node_snapshot snapshot;
	struct uuid id;
	if (has_secret(ref)) /* before it is cut to the length of a name */
		return (struct named){.volume = REDACTED};
	const char *at = strchr(ref, '@');
	snprintf(volume_ref, sizeof(volume_ref), "%.*s", (int)strcspn(ref, "@"), ref);
	snprintf(found.snapshot, sizeof(found.snapshot), "%s", at ? at + 1 : "");
	const char *slash = strrchr(volume_ref, '/');
	snprintf(found.volume, sizeof(found.volume), "%.63s", slash ? slash + 1 : volume_ref);

	const bool is_id = uuid_parse(volume_ref, &id) == 0;
	const struct fact_volume *record = is_id && node_facts(n) ? facts_volume(node_facts(n), &id) : NULL;
	struct node_volume *volume = record ? NULL : mem_alloc(sizeof(*volume));
	if (record) { /* which spares asking its reactor */
		found.volume_id = id;
		memcpy(found.volume, record->name, sizeof(found.volume));
	} else if (node_volume_get(n, volume_ref, volume, &unknown) == 0) {
		found.volume_id = volume->info.id;
		memcpy(found.volume, volume->info.name, sizeof(found.volume));
	} else if (is_id && !at && node_snapshot_get(n, ref, &snapshot, &unknown) == 0) {
		found.volume_id = snapshot.info.volume_id;
		memcpy(found.volume, snapshot.volume_name, sizeof(found.volume));
		snprintf(found.snapshot, sizeof(found.snapshot), "%s", snapshot.info.name);
	} else if (is_id) { /* deleted, or another node's: earlier entries lead from its name to this id */
		found.volume_id = id;
	}
	free(volume);
	if (at && uuid_parse(at + 1, &id) == 0 && node_snapshot_get(n, ref, &snapshot, &unknown) == 0)
		snprintf(found.snapshot, sizeof(found.snapshot), "%s", snapshot.info.name);
	return found;
}

/* Appends a volume or a snapshot by its name, and makes it the call's volume. */
static void volume_note(struct call *c, const char *ref)
{
	const struct named found = named_find(c->api->node, ref);
	c->volume_id = found.volume_id;
	memcpy(c->volume_name, found.volume, sizeof(c->volume_name));
	text_printf(&c->audited, "%s%s%s", found.volume, *found.snapshot ? "@" : "", found.snapshot);
}

static void volume_push(struct js *list, const struct uuid *id, const char *name)
{
	struct js *volume = js_object();
	js_set_uuid(volume, "id", id);
	js_set_text(volume, "name", name);
	js_push(list, volume);
}

/* Makes the entry findable by a further volume. */
static void volume_also(struct call *c, const char *ref)
{
	const struct named found = named_find(c->api->node, ref);
	if (!c->audited_volumes)
		c->audited_volumes = js_array();
	if (node_name_is_valid(found.volume))
		volume_push(c->audited_volumes, &found.volume_id, found.volume);
}

static void group_volumes_note(struct call *c, const char *ref)
{
	char text[UUID_TEXT_LEN + 1];
	struct fact_group group;
	struct node_why unknown;
	if (group_get(c->api->groups, ref, &group, &unknown) != 0)
		return;
	for (uint32_t i = 0; i < group.count; i++)
		volume_also(c, uuid_format(&group.members[i].volume_id, text));
}

static void job_volume_note(struct call *c, const char *ref)
{
	char text[UUID_TEXT_LEN + 1];
	struct uuid id, volume_id = {0};
	struct node_why unknown;
	struct node_job local;
	struct job job;
	if (uuid_parse(ref, &id) != 0)
		return;
	if (is_durable_job(c, &id)) {
		if (jobs_get(backups_jobs(c->api->backups), &id, &job, &unknown) == 0)
			volume_id = job.volume_id;
		job_clear(&job);
	} else if (node_job_get(c->api->node, &id, &local, &unknown) == 0) {
		volume_id = uuid_is_nil(&local.volume_id) ? local.id : local.volume_id;
	}
	if (!uuid_is_nil(&volume_id))
		volume_also(c, uuid_format(&volume_id, text));
}

static void name_add(struct call *c, const char *ref)
{
	const struct facts *facts = node_facts(c->api->node);
	char name[NODE_NAME_SIZE];
	struct uuid id;
	if (!facts || uuid_parse(ref, &id) != 0)
		redact(ref, &c->audited);
	else
		text_add(&c->audited, facts_node(facts, &id) ? node_call(c->api->node, &id, name)
							     : facts_pool_ref(facts, &id, name));
}

static bool is_one_of(const char *name, size_t len_bytes, const char *names)
{
	char word[64];
	snprintf(word, sizeof(word), " %.*s ", (int)len_bytes, name);
	return strstr(names, word) != NULL;
}

static bool role_describe(void *call, const char *group, struct js *role)
{
	struct call *c = call;
	text_add(&c->audited, " ");
	redact(group, &c->audited);
	text_add(&c->audited, "=");
	redact(js_text(role) ? js_text(role) : "none", &c->audited);
	return true;
}

static void fields_describe(struct call *c, const struct field *fields, const struct field_value *values)
{
	static const char harmless[] = " name path node pool to copies role duty zone tags snapshot backup "
				       "target host issuer client_id audience groups_claim scopes by owner ";
	for (const struct field *f = fields; f->name; f++) {
		const struct field_value *value = &values[f - fields];
		const size_t length = strlen(f->name);
		if (!value->set || is_one_of(f->name, length, " all is_new offset_bytes length_bytes "))
			continue;
		if (f->type == FIELD_BOOL) {
			text_printf(&c->audited, " %s=%s", f->name, value->number ? "true" : "false");
		} else if (f->type == FIELD_BYTES || f->type == FIELD_COUNT) {
			text_printf(&c->audited, " %s=%llu", f->name, (unsigned long long)value->number);
		} else if (strcmp(f->name, "volume") == 0) {
			text_add(&c->audited, " volume=");
			volume_note(c, value->text);
		} else if (strcmp(f->name, "roles") == 0) {
			text_add(&c->audited, " roles:");
			js_walk(c->object, role_describe, c);
		} else if (strcmp(f->name, "issuer") == 0 && strpbrk(value->text, "?@")) {
			text_add(&c->audited, " issuer=" REDACTED); /* its password may have any character */
		} else if (is_one_of(f->name, length, harmless)) {
			text_printf(&c->audited, " %s=", f->name);
			name_add(c, value->text);
			if (strcmp(f->name, "backup") == 0)
				volume_also(c, value->text);
		}
	}
}

/* "PATCH /v1/volumes/db name=orders" */
static void call_describe(struct call *c)
{
	unsigned index = 0;
	text_printf(&c->audited, "%s ", c->route->method);
	for (const char *p = c->route->path; *p;) {
		const size_t length = *p == '{' ? strcspn(p, "}") + 1 : strcspn(p, "{");
		if (*p != '{')
			text_add_bytes(&c->audited, p, length);
		else if (is_one_of(p, length, " {volume} {snapshot} {import_id} {backup} "))
			volume_note(c, param(c, index++));
		else
			name_add(c, param(c, index++));
		if (is_one_of(p, length, " {group} "))
			group_volumes_note(c, param(c, index - 1));
		else if (is_one_of(p, length, " {job} "))
			job_volume_note(c, param(c, index - 1));
		p += length;
	}
	fields_describe(c, c->route->query, c->query);
	fields_describe(c, c->route->body, c->body);
}

/* The call's volume, the one that it has made or renamed, and the members of a group. */
static struct js *volumes_of(struct call *c, bool has_succeeded)
{
	static const char naming[] = " /v1/volumes /v1/imports /v1/snapshots/{snapshot}/clone "
				     "/v1/backups/{backup}/restore /v1/volumes/{volume} ";
	struct js *list = js_array();
	if (*c->volume_name)
		volume_push(list, &c->volume_id, c->volume_name);
	if (c->route->body[0].name && is_one_of(c->route->path, strlen(c->route->path), naming) &&
	    arg_is_set(c, "name")) {
		const bool is_rename = strcmp(c->route->method, "PATCH") == 0;
		volume_push(list,
			    !has_succeeded ? &(struct uuid){0}
			    : is_rename	   ? &c->volume_id
					   : &arg(c, "id")->uuid,
			    arg_text(c, "name"));
	}
	for (size_t i = 0; i < js_length(c->refs); i++) {
		const struct named found = named_find(c->api->node, js_text(js_at(c->refs, i)));
		if (node_name_is_valid(found.volume))
			volume_push(list, &found.volume_id, found.volume);
	}
	js_push_all(list, c->audited_volumes);
	return list;
}

static void entry_record(struct call *c, const char *who, enum api_role role, int status)
{
	char what[800];
	const bool is_login = role == API_NOBODY || role == API_READ || strstr(c->route->path, "/session");
	const enum audit_kind kind = status >= 400	      ? AUDIT_FAILED
				     : c->route->returns_data ? AUDIT_READ
				     : is_login		      ? AUDIT_LOGIN
							      : AUDIT_CHANGE;
	if (!c->audited.len_bytes)
		call_describe(c);
	host_mask(c->audited.data, c->audited.len_bytes);
	text_utf8(what, sizeof(what), text_get(&c->audited));
	struct js *entry = js_object();
	js_set_text(entry, "kind", audit_kind_names[kind]);
	js_set_text(entry, "who", who);
	js_set_text(entry, "role", api_role_name(role));
	js_set_text(entry, "what", what);
	js_set_u64(entry, "status", (uint64_t)status);
	js_set(entry, "volumes", volumes_of(c, status < 400));
	audit_record(c->api, entry);
}

void api_audit_begin(struct call *c)
{
	if ((is_logged(c->route) && !c->route->returns_data) || is_new_attachment(c))
		call_describe(c);
}

/* ---- what came of a call ---- */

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
	if (status == 403 && (!c->request->caller || c->request->caller->role < API_OPERATE)) {
		if (!c->is_recorded)
			api_audit_forbidden(c, c->route->is_public ? NULL : c->request->caller);
		return;
	}
	if (is_new_attachment(c))
		entry_record(c, who_asks(c), c->request->caller->role, status);
	else if (status == 403 && !is_logged(c->route) && !c->is_recorded)
		api_audit_forbidden(c, c->request->caller);
	if (!is_logged(c->route))
		return;
	what_print(c, what, sizeof(what));
	if (c->route->returns_data) {
		if (!is_first_read(c, what, status))
			return;
		call_describe(c); /* its snapshot is still there, and few pieces get this far */
	}
	struct text message = {0};
	text_printf(&message, "%s ", c->route->method);
	names_for_ids(c, what, &message);
	text_printf(&message, " by %s%s", who_asks(c), status >= 400 ? " failed" : "");
	struct log_field fields[8] = {F_STR("who", who_asks(c)),
				      F_STR("method", c->route->method),
				      F_STR("what", what),
				      F_U64("status", (uint64_t)status),
				      F_STR("request_id", request_id(c)),
				      F_UUID("volume", &c->volume_id),
				      F_STR("volume_name", c->volume_name)};
	size_t count = uuid_is_nil(&c->volume_id) ? 5 : 7;
	if (c->request->is_passed_on)
		fields[count++] = F_STR("via", "node");
	log_emit(LOG_LEVEL_INFO, strcmp(c->route->method, "GET") == 0 ? "api.read" : "api.change",
		 text_get(&message), fields, count);
	text_free(&message);
	if (!c->is_recorded)
		entry_record(c, who_asks(c), c->request->caller->role, status);
}

void api_audit_announce(struct call *c)
{
	entry_record(c, who_asks(c), c->request->caller->role, 202);
	audit_copies_wait(c->api);
}

void api_audit_login(struct call *c, const struct api_caller *user)
{
	const struct api_caller *caller = c->request->caller;
	const char *from = caller && !caller->is_local ? caller->name + api_caller_who_bytes(caller) : "";
	struct api_caller who = {.role = user->role, .origin_at = (uint32_t)strlen(user->name)};
	snprintf(who.name, sizeof(who.name), "%.90s%.69s", user->name, from);
	c->is_recorded = true;
	if (!user->role) {
		api_audit_forbidden(c, &who);
		return;
	}
	LOG_INFO("api.login", "a user logged in with single sign-on", F_STR("who", who.name),
		 F_STR("role", api_role_name(user->role)));
	entry_record(c, who.name, user->role, c->status);
}

void api_audit_forbidden(struct call *c, const struct api_caller *caller)
{
	char what[240];
	if (!caller)
		refusal_of_stranger(c->api);
	if (!caller || !refusal_is_told(c->api, caller))
		return;
	what_print(c, what, sizeof(what));
	LOG_WARN("api.forbidden", "request denied: insufficient role", F_STR("who", caller->name),
		 F_STR("method", c->route->method), F_STR("what", what), F_STR("request_id", request_id(c)));
	entry_record(c, caller->name, caller->role, 403);
}
