/*
 * routes_recovery.c: POST /v1/recoveries, which promotes or demotes several volumes as one request.
 *
 * Each selected volume gets a row. Nothing begins while one is refused, because an application needs all its volumes.
 */
#include "control/api/routes_restore.h"

#include "control/api/restored_settings.h"
#include "control/api/routes_backups.h"
#include "control/api/standby_follower.h"
#include "control/csi_names.h"
#include "control/restore/restore_promotion.h"

#include <stdarg.h>
#include <stdio.h>

struct recovery {
	struct call *call;
	bool is_promotion, is_offline;
	struct js *rows;     /* [{"id", "name", "plan", "refusal", "job"}] */
	struct js *left_out; /* {ID: true}: standbys whose sources are gone */
	struct js *warnings, *renamed;
};

static OX_PRINTF(2, 3) void warn(struct recovery *r, const char *format, ...)
{
	char text[1024], valid[1024];
	va_list args;
	va_start(args, format);
	vsnprintf(text, sizeof(text), format, args);
	va_end(args);
	text_utf8(valid, sizeof(valid), text);
	js_push_text(r->warnings, valid);
}

static struct js *row_add(struct recovery *r, const char *id, const char *name)
{
	struct js *row = js_object();
	js_set_text(row, "id", id);
	js_set_text(row, "name", name);
	js_push(r->rows, row);
	return row;
}

static void row_refuse(struct js *row, int err, const struct node_why *why)
{
	js_set(row, "refusal", api_error_show(err, why));
}

/* A request about one volume, which may be another node's. Takes `body`. nullptr: its answer is the row's refusal. */
static struct js *volume_ask(const struct recovery *r, struct js *row, const char *method, const char *after,
			     struct js *body)
{
	const char *ref = js_text(js_get(row, "id")) ?: document_text(row, "name");
	struct text target = {};
	struct js *answer;
	query_add(&target, "/v1/volumes/", ref);
	/* A bare name never means another node's local volume. */
	text_printf(&target, "%s%sall=%s", after, strchr(after, '?') ? "&" : "?",
		    strchr(ref, '/') || uuid_parse(ref, &(struct uuid){}) == 0 ? "true" : "false");
	const int status =
		api_ask(r->call->api, r->call->request->caller, method, target.data, body, &answer);
	text_free(&target);
	if (status < 300)
		return answer ?: js_object();
	answer = answer ?: js_object();
	js_set_u64(answer, "status", (uint64_t)status);
	js_set(row, "refusal", answer);
	return nullptr;
}

/* ---- the selection ---- */

static void leave_out(struct recovery *r, const struct js *volume, const char *fate)
{
	const char *name = document_text(volume, "name");
	js_set_bool(r->left_out, document_text(volume, "id"), true);
	warn(r, "%s is left out, because its source was %s; to use it anyway: oxbow volume promote %s", name,
	     fate, name);
}

static int names_note(struct recovery *r, struct js *standby)
{
	struct call *c = r->call;
	const char *name = document_text(standby, "name"), *former = document_text(standby, "former_name"),
		   *source = document_text(standby, "source_name"),
		   *fate = document_text(standby, "source_fate"),
		   *error = document_text(standby, "rename_error");
	if (*former)
		js_push_also(r->renamed, standby);
	if (*error && (js_has_text(c->refs, name) || js_has_text(c->refs, source))) {
		why_set(&c->why, OXE_BUSY,
			"nothing was promoted. Standby %s has an outdated name, and cannot be renamed: "
			"%.300s",
			name, error);
		why_hint(&c->why, "repeat the command, or give the volumes' ids");
		return OXE_BUSY;
	}
	if (*error)
		warn(r, "standby %s has an outdated name, and cannot be renamed: %s", name, error);
	if (*fate && !c->refs) {
		leave_out(r, standby, fate);
	} else if (*fate && js_has_text(c->refs, name)) {
		warn(r, "the source of %s was %s in the other cluster", name, fate);
	}
	return 0;
}

/* Adds a refused row for each volume that should have a standby, and has none. */
static void missing_add(struct recovery *r, const struct js *missing)
{
	for (size_t i = 0; i < js_length(missing); i++) {
		const struct js *volume = js_at(missing, i);
		const char *name = document_text(volume, "name"), *cause = document_text(volume, "message");
		struct node_why why;
		why_set(&why, OXE_BUSY, "it has no standby: %.400s", cause);
		why_hint(&why, "%s", document_text(volume, "hint"));
		why.reason = "NoStandby";
		if (document_is(volume, "kind", "info"))
			warn(r, "%s has no standby: %s", name, cause);
		else
			row_refuse(row_add(r, nullptr, name), OXE_BUSY, &why);
	}
}

/* The standbys get their sources' present names, and a followed target's new volumes get standbys. */
static int standbys_refresh(struct recovery *r)
{
	struct call *c = r->call;
	char target[POOL_NAME_MAX + 1] = "";
	int err = 0;
	for (const char *next; !err && (next = backup_target_next(c->api->backups, target));) {
		struct js *missing = nullptr;
		snprintf(target, sizeof(target), "%s", next);
		struct js *look =
			follower_look(c->api->follower, target, r->is_offline, c->refs ? nullptr : &missing);
		for (size_t i = 0; !err && i < js_length(js_get(look, "standbys")); i++)
			err = names_note(r, js_at(js_get(look, "standbys"), i));
		missing_add(r, missing);
		if (!c->refs && !r->is_offline && js_text(js_get(look, "target_error")) &&
		    follower_record(c->api->node, target))
			warn(r, "target %s may have volumes that lack a standby: %s", target,
			     document_text(look, "target_error"));
		js_free(missing);
		js_free(look);
	}
	return err;
}

static int name_compare(const void *left, const void *right)
{
	const struct js *a = *(const struct js *const *)left, *b = *(const struct js *const *)right;
	return strcmp(document_text(a, "name"), document_text(b, "name"))
		       ?: strcmp(document_text(a, "id"), document_text(b, "id"));
}

/* A demotion that was cut short has left a standby's marker, and must go on. The CSI driver's leftovers belong to no claim. */
static bool is_selected(const struct recovery *r, const struct js *volume)
{
	const char *name = document_text(volume, "name");
	const struct js *restore = js_get(volume, "restore");
	if (r->is_promotion)
		return document_is(restore, "kind", "standby") &&
		       !js_get(r->left_out, document_text(volume, "id"));
	return !incomplete_name_is(name) && strncmp(name, CSI_DELETED, strlen(CSI_DELETED)) != 0 &&
	       strncmp(name, CSI_UNFINISHED, strlen(CSI_UNFINISHED)) != 0 &&
	       (!document_is(restore, "kind", "standby") ||
		js_true(js_get(js_get(restore, "standby"), "is_demoting")));
}

static int all_select(struct recovery *r)
{
	struct call *c = r->call;
	struct js *list;
	const int status = api_ask(c->api, c->request->caller, "GET",
				   "/v1/volumes?all=true&fields=id,name,restore", nullptr, &list);
	const struct js *nodes = js_get(list, "left_out"), *volumes = js_get(list, "volumes");
	int err = 0;
	if (status != 200 || js_true(js_get(list, "lacks_records"))) {
		err = why_set(&c->why, OXE_NOTREADY, "the volumes cannot be listed: %.400s",
			      js_text(js_get(list, "message")) ?: "this node has not read the metastore yet");
	} else if (js_length(nodes) && !arg_bool(c, "allow_partial")) {
		err = why_set(&c->why, OXE_BUSY, "nothing was %s, because node %s did not answer",
			      r->is_promotion ? "promoted" : "demoted", js_text(js_at(nodes, 0)));
		why_hint(&c->why, "start it, or go on without its local volumes with --allow-partial");
	}
	for (size_t i = 0; !err && i < js_length(nodes); i++)
		warn(r, "node %s did not answer, so its %s", js_text(js_at(nodes, i)),
		     r->is_promotion ? "standbys are not promoted" : "local volumes are not demoted");
	const size_t count = err ? 0 : js_length(volumes);
	const struct js **sorted = mem_alloc((count + 1) * sizeof(struct js *));
	for (size_t i = 0; i < count; i++)
		sorted[i] = js_at(volumes, i);
	qsort((void *)sorted, count, sizeof(struct js *), name_compare);
	for (size_t i = 0; i < count; i++)
		if (is_selected(r, sorted[i]))
			row_add(r, document_text(sorted[i], "id"), document_text(sorted[i], "name"));
	free((void *)sorted);
	js_free(list);
	return err;
}

static void named_select(struct recovery *r)
{
	for (size_t i = 0; i < js_length(r->call->refs); i++) {
		struct js *row = js_object();
		js_set_text(row, "id", nullptr);
		js_set_also(row, "name", js_at(r->call->refs, i));
		struct js *volume = volume_ask(r, row, "GET", "", nullptr);
		if (!volume)
			js_push_also(r->rows, row);
		else if (!document_element(r->rows, "id",
					   document_text(volume, "id"))) /* it may be named twice */
			row_add(r, document_text(volume, "id"), document_text(volume, "name"));
		js_free(row);
		js_free(volume);
	}
}

/* ---- the plan ---- */

/* Only its primary knows whether a volume without a standby's job is one. Returns that. Any other is taken back, or was promoted before. */
static bool jobless_plan(const struct recovery *r, struct js *row, const struct promotion_request *request)
{
	const struct uuid id = document_uuid(row, "id");
	struct node_why why = {};
	struct js *plan = volume_ask(r, row, "GET",
				     request->is_offline ? "/promotion?offline=true" : "/promotion", nullptr);
	if (!plan)
		return false;
	const bool is_standby = js_true(js_get(plan, "is_standby"));
	const int err = promotion_check(r->call->api->restores, &id, document_text(row, "name"), request,
					is_standby, !is_standby && js_true(js_get(plan, "takes_over")), &why);
	if (err)
		row_refuse(row, err, &why);
	js_set_text(plan, "at", *request->at ? request->at : nullptr);
	js_set(row, "plan", plan);
	return is_standby && !err;
}

static size_t promotions_add(struct recovery *r, const struct promotion_request *request,
			     struct promotion_row *planned)
{
	struct restores *restores = r->call->api->restores;
	size_t count = 0;
	for (size_t i = 0; i < js_length(r->rows); i++) {
		struct js *row = js_at(r->rows, i);
		const struct uuid id = document_uuid(row, "id");
		if (!js_get(row, "refusal") &&
		    (promotion_has_job(restores, &id) || jobless_plan(r, row, request)))
			planned[count++].volume_id = id;
	}
	promotions_plan(restores, request, planned, count);
	for (const struct promotion_row *p = planned; p < planned + count; p++) {
		struct js *row = document_element(r->rows, "id",
						  uuid_format(&p->volume_id, (char[UUID_TEXT_LEN + 1]){}));
		const bool had_job = p->shown && !js_get(row, "plan");
		if (p->shown) {
			js_set_also(p->shown, "name", js_get(row, "name"));
			js_set_also(row, "plan", p->shown);
		}
		/* The request that this one repeats may have changed the target under the plan. */
		if (p->error && (*request->at || !had_job || !promotion_is_decided(restores, &p->volume_id)))
			row_refuse(row, p->error, &p->why);
		if (p->is_source_deleted &&
		    !r->call->refs) /* the follower knows only the standbys that have a job */
			leave_out(r, row, "deleted");
	}
	struct js *rows = js_array();
	for (size_t i = 0; i < js_length(r->rows); i++)
		if (!js_get(r->left_out, document_text(js_at(r->rows, i), "id")))
			js_push_also(rows, js_at(r->rows, i));
	js_free(r->rows);
	r->rows = rows;
	return count;
}

static struct js *body_of(const struct call *c, bool is_promotion, bool is_dry_run)
{
	struct js *body = js_object();
	const char *text = is_promotion ? "at" : "target";
	if (*arg_text(c, text))
		js_set_text(body, text, arg_text(c, text));
	if (is_dry_run)
		js_set_bool(body, "dry_run", true);
	if (is_promotion && arg_bool(c, "alone"))
		js_set_bool(body, "alone", true);
	if (is_promotion && arg_bool(c, "accept_loss"))
		js_set_bool(body, "accept_loss", true);
	if (is_promotion && arg_is_set(c, "accept_loss_after"))
		js_set_text(body, "accept_loss_after", arg_text(c, "accept_loss_after"));
	return body;
}

/* A standby's job is a record that any node can change. All else is for the volume's primary. */
static void row_begin(struct recovery *r, struct js *row, const struct promotion_row *planned, size_t count)
{
	struct call *c = r->call;
	const struct uuid id = document_uuid(row, "id");
	while (count && !uuid_equal(&planned[count - 1].volume_id, &id))
		count--;
	if (!count || !promotion_has_job(c->api->restores, &id)) {
		struct js *job = volume_ask(r, row, "POST", r->is_promotion ? "/promote" : "/demote",
					    body_of(c, r->is_promotion, false));
		js_push_all(r->warnings, js_get(job, "warnings"));
		if (job)
			js_set(row, "job", job);
		return;
	}
	struct node_why why = {};
	struct job job;
	const int err = promotion_begin(c->api->restores, &planned[count - 1], &job, &why);
	if (err)
		return row_refuse(row, err, &why);
	js_set(row, "job", show_durable_job(c->api, &job));
	restored_schedules_join(c, &job);
	job_clear(&job);
}

static size_t refused_count(const struct recovery *r, const struct js **first)
{
	size_t count = 0;
	for (size_t i = js_length(r->rows); i-- > 0;)
		if (js_get(js_at(r->rows, i), "refusal")) {
			*first = js_at(r->rows, i);
			count++;
		}
	return count;
}

static int recovery_run(struct recovery *r, const struct promotion_request *request)
{
	struct call *c = r->call;
	const char *done = r->is_promotion ? "promoted" : "demoted";
	int err = r->is_promotion ? standbys_refresh(r) : 0;
	if (!err && c->refs)
		named_select(r);
	else if (!err)
		err = all_select(r);
	if (err)
		return err;
	struct promotion_row *planned = mem_alloc((js_length(r->rows) + 1) * sizeof(*planned));
	const size_t count = r->is_promotion ? promotions_add(r, request, planned) : 0,
		     all = js_length(r->rows);
	for (size_t i = 0; !r->is_promotion && i < all; i++)
		if (!js_get(js_at(r->rows, i), "refusal"))
			js_free(volume_ask(r, js_at(r->rows, i), "POST", "/demote", body_of(c, false, true)));
	const struct js *first = nullptr;
	const size_t refused = refused_count(r, &first);
	/* Half of a group cannot be promoted, so --allow-partial leaves out only nodes from a demotion. */
	const bool goes_on = !refused || (r->is_promotion && arg_bool(c, "allow_partial") && refused < all);
	for (size_t i = 0; goes_on && !arg_bool(c, "dry_run") && i < all; i++)
		if (!js_get(js_at(r->rows, i), "refusal"))
			row_begin(r, js_at(r->rows, i), planned, count);
	for (size_t i = 0; i < count; i++)
		js_free(planned[i].shown);
	free(planned);
	const size_t failed = refused_count(r, &first) - refused;
	if (arg_bool(c, "dry_run") || (goes_on && !failed))
		return 0;
	const struct js *refusal = js_get(first, "refusal");
	if (goes_on)
		why_set(&c->why, OXE_BUSY, "%zu of %zu volumes could not be %s, such as %s: %.300s",
			failed + refused, all, done, document_text(first, "name"),
			document_text(refusal, "message"));
	else
		why_set(&c->why, OXE_BUSY,
			"nothing was %s, because %zu of %zu volumes cannot be, such as %s: %.300s", done,
			refused, all, document_text(first, "name"), document_text(refusal, "message"));
	why_hint(&c->why, "%s",
		 goes_on ? "repeat the command; the others go on" : document_text(refusal, "hint"));
	c->why.reason = document_is(refusal, "reason", "LossNotAccepted") ? "LossNotAccepted" : nullptr;
	return goes_on && document_u64(refusal, "status") == 503 ? OXE_NOTREADY : OXE_BUSY;
}

int recoveries_post(struct call *c)
{
	const char *verb = arg_text(c, "verb");
	const bool is_promotion = strcmp(verb, "promote") == 0;
	if (!is_promotion && strcmp(verb, "demote") != 0)
		return why_set(&c->why, OXE_INVAL, "\"verb\" must be promote or demote");
	if (!c->refs == !arg_bool(c, "all_volumes"))
		return why_set(&c->why, OXE_INVAL, "give either \"volumes\" or \"all_volumes\"");
	if (is_promotion ? arg_is_set(c, "target")
			 : arg_is_set(c, "at") || arg_is_set(c, "alone") || arg_is_set(c, "accept_loss") ||
				   arg_is_set(c, "accept_loss_after"))
		return why_set(
			&c->why, OXE_INVAL,
			"only a demotion takes a target, and only a promotion has an instant or a loss");
	struct promotion_request request;
	if (promotion_request_read(c, &request) != 0)
		return OXE_INVAL;
	if (node_facts_catch_up(c->api->node) != 0 || !node_facts(c->api->node))
		return node_meta_away(c->api->node, &c->why);
	request.is_offline = arg_bool(c, "offline");
	struct recovery r = {c,		  is_promotion, request.is_offline, js_array(),
			     js_object(), js_array(),	js_array()};
	c->result = js_object();
	const int run_err = recovery_run(&r, &request);
	js_set(c->result, "volumes", r.rows);
	js_set(c->result, "renamed", r.renamed);
	for (size_t i = 0; i < js_length(r.warnings); i++)
		result_warn(c, "%s", js_text(js_at(r.warnings, i)));
	js_free(r.warnings);
	js_free(r.left_out);
	if (run_err) {
		js_free(c->result);
		c->result = nullptr;
	}
	return run_err;
}
