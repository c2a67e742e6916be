/*
 * routes_restore_plan.c: /v1/restore-plan, which shows the plan of restore_plan.h, or carries it out.
 *
 * Each step is an ordinary request of the caller's, and one that fails holds up no other. The next plan leaves out what is done.
 */
#include "control/api/routes_restore.h"

#include "backup/repo/repo_point.h"
#include "control/api/restored_cluster.h"
#include "control/api/routes_backups.h"
#include "control/api/routes_standby.h"
#include "control/record/document.h"
#include "control/restore/restore_plan.h"

/* A restore runs on the volume's primary, so the nodes take turns, in the order of their ids. Nil: none is eligible. */
static struct uuid node_next(struct node *n, struct uuid *turn)
{
	const struct fact_pool *pool;
	const struct uuid *first = nullptr, *next = nullptr;
	list_for_each (pool, &node_facts(n)->pools, link) {
		const struct fact_node *node = facts_node(node_facts(n), &pool->node_id);
		if (!node || node->duty != DUTY_SERVES || !pool_is_served(n, pool))
			continue;
		if (!first || memcmp(&node->id, first, sizeof(*first)) < 0)
			first = &node->id;
		if (memcmp(&node->id, turn, sizeof(*turn)) > 0 &&
		    (!next || memcmp(&node->id, next, sizeof(*next)) < 0))
			next = &node->id;
	}
	*turn = *(next ?: first ?: &(struct uuid){});
	return *turn;
}

struct js *restore_step_request(struct node *n, const struct js *step, const struct js *options,
				const struct uuid *home_id, struct uuid *turn, char **path)
{
	struct js *body = js_copy(options);
	const bool is_standby = js_true(js_get(options, "standby")),
		   has_point = !is_standby && js_text(js_get(step, "point"));
	const bool is_spread = node_facts(n) && !js_get(body, "pool") &&
			       (document_u64(step, "replicas") || js_get(body, "replicas") ||
				!facts_node(node_facts(n), home_id));
	const struct uuid node = is_spread ? node_next(n, turn) : *home_id;
	js_set_also(body, "name", js_get(step, "name"));
	if (is_standby)
		js_set_bool(body, "keep_id", true);
	if (!js_true(js_get(body, "keep_id")) && js_get(step, "id"))
		js_set_also(body, "id", js_get(step, "id"));
	if (!uuid_is_nil(&node) && document_is(step, "action", "restore") && (is_standby || is_spread))
		js_set_uuid(body, "node", &node);
	if (has_point)
		js_set_also(body, "at", js_get(step, "point"));
	*path = mem_printf("/v1/backups/%s%s%s/restore", document_text(step, "original_id"),
			   is_standby || has_point ? "" : "@",
			   is_standby || has_point ? "" : document_text(step, "backup_id"));
	return body;
}

static int plan_make(struct call *c, struct js **plan)
{
	struct plan_request request = {arg_text(c, "target"), arg_bool(c, "standby"),
				       .accepts_loss = arg_bool(c, "accept_loss")};
	int err = arg_point_time(c, &request.at_ms);
	if (!err && request.at_ms && request.is_standby)
		return why_set(&c->why, OXE_INVAL,
			       "a standby follows its source, so it cannot be restored to a time");
	if (!request.at_ms && !request.is_standby)
		request.at_ms = POINT_LATEST;
	err = err ?: restore_plan(c->api->restores, &request, plan, &c->why);
	if (!err)
		cluster_plan(c->api, *plan);
	return err;
}

int restore_plan_get(struct call *c)
{
	return plan_make(c, &c->result);
}

/* Takes `path` and `body`. Returns the answer, or nullptr after marking the step as failed. */
static struct js *step_send(struct call *c, struct js *step, const char *method, char *path, struct js *body)
{
	struct js *answer;
	const int status = api_ask(c->api, c->request->caller, method, path, body, &answer);
	free(path);
	if (status < 300)
		return answer;
	const char *hint = document_text(answer, "hint");
	char *note = mem_printf("%s%s%s", document_text(answer, "message"), *hint ? "; " : "", hint);
	js_set_text(step, "action", "failed");
	js_set_text(step, "note", note);
	free(note);
	js_free(answer);
	return nullptr;
}

/* With `only_changes`, it adds volumes to the schedules that exist, and makes none. */
static void schedules_restore(struct call *c, const struct js *plan, bool only_changes)
{
	for (size_t i = 0; i < js_length(js_get(plan, "schedules")); i++) {
		struct js *step = js_at(js_get(plan, "schedules"), i);
		if (document_is(step, "action", "update"))
			js_free(step_send(c, step, "PATCH",
					  mem_printf("/v1/schedules/%s", document_text(step, "name")),
					  js_copy(js_get(step, "change"))));
		else if (document_is(step, "action", "restore") && !only_changes)
			js_free(step_send(c, step, "POST", mem_strdup("/v1/schedules"),
					  js_copy(js_get(step, "request"))));
	}
}

/* Lists the new standbys in their schedules, and leaves later volumes to the follower. Takes `options`. */
static void following_begin(struct call *c, struct js *plan, struct js *options, bool has_new)
{
	struct js *next = nullptr, *step = js_object();
	if (has_new && js_length(js_get(plan, "schedules")) && plan_make(c, &next) == 0)
		schedules_restore(c, next, true);
	js_unset(options, "target");
	js_unset(options, "standby");
	js_unset(options, "keep_id");
	js_free(step_send(c, step, "PUT", mem_printf("/v1/targets/%s/standby", document_text(plan, "target")),
			  options));
	if (js_get(step, "note"))
		js_push_also(js_get(plan, "problems"), js_get(step, "note"));
	js_free(step);
	js_free(next);
}

static void problems_add(struct js *plan, const char *list, const char *kind)
{
	for (size_t i = 0; i < js_length(js_get(plan, list)); i++) {
		const struct js *step = js_at(js_get(plan, list), i);
		if (!document_is(step, "action", "blocked") && !document_is(step, "action", "failed"))
			continue;
		char *text = mem_printf("cannot restore %s %s: %s", kind, document_text(step, "name"),
					document_text(step, "note"));
		js_push_text(js_get(plan, "problems"), text);
		free(text);
	}
}

/* The schedules come first, so that each volume rejoins those that named its original. The settings come last, so that the default replica
 * count does not change what the volumes become. */
int restore_plan_post(struct call *c)
{
	struct node *n = c->api->node;
	struct js *plan = nullptr;
	if (arg_is_set(c, "interval_s") && !arg_bool(c, "standby"))
		return why_set(&c->why, OXE_INVAL, "only a standby has an interval");
	const int err = restore_options_check(c) ?: plan_make(c, &plan);
	if (err)
		return err;
	struct js *options = c->tidy_body ? js_load(c->tidy_body, strlen(c->tidy_body)) : js_object();
	js_unset(options, "at");
	js_unset(options, "accept_loss");
	js_set_also(options, "target", js_get(plan, "target"));

	schedules_restore(c, plan, false);
	struct uuid turn = {};
	size_t begun = 0;
	for (size_t i = 0; i < js_length(js_get(plan, "volumes")); i++) {
		struct js *step = js_at(js_get(plan, "volumes"), i);
		if (!document_is(step, "action", "restore") && !document_is(step, "action", "resume"))
			continue;
		char *path;
		struct js *body = restore_step_request(n, step, options, node_id(n), &turn, &path);
		struct js *job = step_send(c, step, "POST", path, body);
		if (job)
			js_set_also(step, "job_id", js_get(job, "id"));
		if (js_get(job, "warnings"))
			js_set_also(step, "warnings", js_get(job, "warnings"));
		if (js_get(job, "placement_warnings"))
			js_set_also(step, "placement_warnings", js_get(job, "placement_warnings"));
		begun += job != nullptr;
		js_free(job);
	}
	for (size_t i = 0; i < js_length(js_get(plan, "settings")); i++) {
		struct js *step = js_at(js_get(plan, "settings"), i);
		if (document_is(step, "action", "restore"))
			js_free(step_send(c, step, "PATCH", mem_strdup("/v1/cluster/settings"),
					  js_copy(js_get(step, "request"))));
	}
	if (arg_bool(c, "standby"))
		following_begin(c, plan, js_copy(options), begun);
	js_free(options);

	problems_add(plan, "volumes", "volume");
	problems_add(plan, "schedules", "schedule");
	problems_add(plan, "settings", "setting");
	c->result = plan;
	if (!js_length(js_get(plan, "problems")))
		return 0;
	why_set(&c->why, OXE_BUSY, "%.400s", js_text(js_at(js_get(plan, "problems"), 0)));
	why_hint(&c->why, "the other steps go on, and the plan has all problems");
	c->result = api_error_show(OXE_BUSY, &c->why);
	c->status = (int)document_u64(c->result, "status");
	js_unset(c->result, "status");
	js_set(c->result, "plan", plan);
	return 0;
}
