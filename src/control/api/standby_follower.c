/* standby_follower.c: see standby_follower.h. */
#include "control/api/standby_follower.h"

#include "backup/repo/repo.h"
#include "base/log.h"
#include "base/prng.h"
#include "control/api/restored_cluster.h"
#include "control/api/routes_restore.h"
#include "control/backup/backup_history.h"
#include "control/backup/backup_inventory.h"
#include "control/backup/backup_schedules.h"
#include "control/backup/backup_settings.h"
#include "control/restore/restore_plan.h"
#include "control/schedule/schedule.h"

#include <stdio.h>

#define REREAD_NS                                                                                            \
	(6 * 3600 * NS_PER_S) /* for what changes no entry, such as a new volume with a deleted one's id */
#define CALLER		  "oxbowd"
#define RETRY_LOOKS_MAX	  10u /* between two attempts at a volume that was refused */
#define NOTES_OF_KIND_MAX 20u
#define NO_BACKUP	  "it has no complete backup yet"
#define HAD_MAX		  (2 * SCHEDULES_MAX)

struct follower {
	struct api *api;
	struct duty duty;
	/* {TARGET: {"request", "due_ns", "reread_ns", "failures",
	 *           "volumes": {ID: {"state", "failures", "due_look", "name", "note"}}, "looks"}} */
	struct js *memories;
	struct uuid turn; /* of the nodes */
};

/* One look at one target. */
struct look {
	struct follower *follower;
	struct node *node;
	char target[POOL_NAME_MAX + 1];
	struct js *record, *memory; /* its own copies */
	struct js *standbys;	    /* {ID: standby_gather's} of those that keep their ids, and follow */
	struct js *heirs, *volumes; /* as history_heirs; the next "volumes" of the memory */
	struct id_list unread;
	struct js *notes;
	struct js *others;	     /* from inventory_read; NULL: the target could not be read */
	char set[UUID_TEXT_LEN + 1]; /* that the latest backup names which any standby has applied */
	uint64_t set_wall_ns, standby_count;
	bool is_asked; /* by a client, on any node */
};

const struct document *follower_record(const struct node *n, const char *target)
{
	const struct document *d = document_find(node_facts(n), DOCUMENT_STANDBY, target),
			      *t = document_find(node_facts(n), DOCUMENT_TARGET, target);
	return d && t &&
			       document_u64(d->value, "target_created_wall_ns") ==
				       document_u64(t->value, "created_wall_ns")
		       ? d
		       : NULL;
}

static bool goes_on(const struct look *l)
{
	const struct document *d = follower_record(l->node, l->target);
	if (l->is_asked)
		return !node_is_stopping(l->node);
	return d && document_is(d->value, "request", document_text(l->record, "request")) &&
	       node_leads(l->node) && !node_is_stopping(l->node);
}

/* Takes `path` and `body`. Returns the HTTP status, and fills `why` unless that is a success. */
static int request_send(const struct look *l, const char *method, char *path, struct js *body,
			struct node_why *why)
{
	const struct api_caller caller = {
		js_true(js_get(l->record, "takes_settings")) ? API_ADMIN : API_OPERATE, CALLER};
	struct js *answer;
	const int status = api_ask(l->follower->api, &caller, method, path, body, &answer);
	why_set(why, OXE_FAILED, "%s", document_text(answer, "message"));
	why_hint(why, "%s", document_text(answer, "hint"));
	js_free(answer);
	free(path);
	return status;
}

/* Takes `message`. */
static struct js *note_new(const char *kind, char *message, const char *hint)
{
	char valid[1024];
	struct js *note = js_object();
	text_utf8(valid, sizeof(valid), message);
	js_set_text(note, "kind", kind);
	js_set_text(note, "message", valid);
	text_utf8(valid, sizeof(valid), hint);
	js_set_text(note, "hint", valid);
	free(message);
	return note;
}

/* Takes `note`. */
static void note_add(struct js *notes, struct js *note)
{
	size_t count = 0;
	for (size_t i = 0; i < js_length(notes); i++)
		count += document_is(js_at(notes, i), "kind", document_text(note, "kind"));
	if (count < NOTES_OF_KIND_MAX)
		js_push_also(notes, note);
	js_free(note);
}

/* ---- what is to be read ---- */

static bool standby_gather(void *ctx, const struct job *job)
{
	struct look *l = ctx;
	const char *given = document_text(job->spec, "backup"),
		   *applied_name = document_text(job->checkpoint, "source_name"),
		   *set = document_text(job->checkpoint, BACKUP_OPTION_SCHEDULE_SET);
	char id[UUID_TEXT_LEN + 1], name[BACKUP_NAME_SIZE];
	uint64_t wall_ns = 0, read_ns = 0;
	if (strcmp(job->kind, "standby") != 0 || strcmp(job->target, l->target) != 0 ||
	    !js_true(js_get(job->spec, "keep_id")))
		return true;
	l->standby_count++;
	if (js_time(js_get(job->checkpoint, "backup_created"), &wall_ns) && *set &&
	    wall_ns > l->set_wall_ns) {
		l->set_wall_ns = wall_ns;
		snprintf(l->set, sizeof(l->set), "%s", set);
	}
	if (job_has_ended(job) || js_get(job->spec, "promotion"))
		return true;
	struct js *o = js_object();
	js_set_uuid(o, "id", &job->volume_id);
	js_set_uuid(o, "job", &job->id);
	js_set_text(o, "given", given);
	js_set_text(o, "name", history_volume_name(l->node, &job->volume_id, name));
	js_set_bool(o, "has_backup", wall_ns);
	js_set_u64(o, "backup_ms", wall_ns / NS_PER_MS);
	js_set_text(o, "set", set);
	js_set_bool(o, "was_handed_over",
		    document_is(history_record(l->node, &job->volume_id), "handed_over",
				document_text(job->checkpoint, "backup_id")));
	js_set_bool(o, "takes_labels",
		    !js_get(job->spec, "requested_backup") || js_get(job->spec, "settings"));
	js_set_text(o, "term", document_text(job->checkpoint, "term"));
	js_set(o, "namesakes",
	       js_get(job->checkpoint, "namesakes") ? js_copy(js_get(job->checkpoint, "namesakes"))
						    : js_null());
	const struct js *stored = js_get(job->spec, "source_now");
	struct js *source = js_is_object(stored) ? js_copy(stored) : js_object();
	if (!*document_text(source, "name"))
		js_set_text(source, "name", given);
	/* A name that the source has had before changes no entry of the target. */
	if (*applied_name && !js_get(source, "is_from_inventory") &&
	    !document_is(source, "name", applied_name) &&
	    (!js_time(js_get(source, "as_of"), &read_ns) || wall_ns > read_ns)) {
		js_free(source);
		source = js_object();
		js_set_text(source, "name", applied_name);
		js_set_time(source, "as_of", wall_ns);
		js_set_bool(o, "has_news", true);
	}
	js_set(o, "source", source);
	js_set(l->standbys, uuid_format(&job->volume_id, id), o);
	return true;
}

/* The entry that counts for the source of a standby. NULL: its backups describe it. */
static const struct js *source_entry(const struct look *l, const struct js *standby)
{
	const struct uuid id = document_uuid(standby, "id");
	const struct term log = term_parse(document_text(standby, "term"));
	return inventory_entry(l->others, &id, &log);
}

/* All that the volume's step follows from, but for its log. */
static char *state_describe(const struct look *l, const struct uuid *id, uint64_t digest)
{
	char text[UUID_TEXT_LEN + 1];
	const struct js *standby = js_get(l->standbys, uuid_format(id, text)),
			*entry = source_entry(l, standby);
	return mem_printf("%llx %s %s %d%d%d%d%d", (unsigned long long)digest, document_text(standby, "job"),
			  document_text(standby, "name"), entry ? 1 + !js_get(entry, "name") : 0,
			  job_volume_exists(l->node, id), history_is_standby(l->node, id),
			  document_find_id(node_facts(l->node), DOCUMENT_RESTORE, id) != NULL,
			  js_get(l->heirs, text) != NULL);
}

static void volume_sort(void *ctx, const struct uuid *id, uint64_t digest)
{
	struct look *l = ctx;
	char text[UUID_TEXT_LEN + 1], *state = state_describe(l, id, digest);
	const struct js *known = js_get(js_get(l->memory, "volumes"), uuid_format(id, text));
	const uint64_t due_look = document_u64(known, "due_look");
	const bool is_due = !document_is(known, "state", state) ||
			    js_get(js_get(l->standbys, text), "has_news") ||
			    (due_look && due_look <= document_u64(l->memory, "looks"));
	struct js *entry = is_due ? js_object() : js_copy(known);
	if (is_due) {
		js_set_text(entry, "state", state);
		js_set_u64(entry, "failures", document_u64(known, "failures"));
		js_set_text(entry, "name", document_text(known, "name"));
		js_set_bool(entry, "is_due", true);
		id_push(&l->unread, id);
	}
	js_set(l->volumes, text, entry);
	free(state);
}

struct namesake_search {
	struct look *look;
	struct js *names;
};

static bool namesake_add(void *ctx, const char *text, struct js *entry)
{
	struct namesake_search *search = ctx;
	struct uuid id;
	if (!js_get(entry, "is_due") && js_get(search->names, document_text(entry, "name")) &&
	    uuid_parse(text, &id) == 0)
		id_push(&search->look->unread, &id);
	js_unset(entry, "is_due");
	return true;
}

/* A plan can tell who has a name only if it reads all that have had it. True: more volumes are to be read. */
static bool namesakes_add(struct look *l, const struct js *steps)
{
	struct namesake_search search = {l, js_object()};
	const size_t count = l->unread.count;
	for (size_t i = 0; i < js_length(steps); i++) {
		const struct js *step = js_at(steps, i);
		struct js *entry = js_get(l->volumes, document_text(step, "original_id"));
		js_set_bool(search.names, document_text(entry, "name"), true);
		js_set_text(entry, "name", document_text(step, "source_name"));
		js_set_bool(search.names, document_text(entry, "name"), true);
	}
	js_unset(search.names, "");
	js_walk(l->volumes, namesake_add, &search);
	js_free(search.names);
	return l->unread.count > count;
}

static int plan_make(struct look *l, struct js **plan, struct node_why *why)
{
	struct api *api = l->follower->api;
	struct objects_why said = {""};
	struct backup_target *t;
	int err = plan_standby_check(l->node, l->target, why);
	if (err || (err = backup_target_open(api->backups, l->target, NULL, &t, why)) != 0)
		return err;
	err = inventory_read(t, &l->others, why);
	if (!err && (err = repo_volumes_survey(t->target, volume_sort, l, &said)) != 0)
		why_set(why, err, "%.400s", said.text);
	backup_target_close(t);
	if (err || !l->unread.count)
		return err;
	const struct plan_request request = {l->target, true, &l->unread};
	if ((err = restore_plan(api->restores, &request, plan, why)) != 0 ||
	    !namesakes_add(l, js_get(*plan, "volumes")))
		return err;
	js_free(*plan);
	*plan = NULL;
	return restore_plan(api->restores, &request, plan, why);
}

/* ---- volumes ---- */

static int standby_make(const struct look *l, const struct js *step, struct node_why *why)
{
	struct js *options = js_copy(js_get(l->record, "options"));
	const struct uuid home_id = document_uuid(l->record, "node");
	char *path;
	js_set_text(options, "target", l->target);
	js_set_bool(options, "standby", true);
	struct js *body = restore_step_request(l->node, step, options, &home_id, &l->follower->turn, &path);
	js_free(options);
	return request_send(l, "POST", path, body, why);
}

/* `cause` NULL: a person has deleted it here. */
static struct js *missing_new(const char *name, const char *cause, const char *hint)
{
	struct js *o = note_new(cause ? "no_standby" : "info",
				mem_printf("%s", cause ?: "it was deleted here"), hint);
	js_set_text(o, "name", name);
	return o;
}

static void volume_follow(struct look *l, const struct js *step)
{
	const char *name = document_text(step, "name"), *id = document_text(step, "original_id");
	struct js *entry = js_get(l->volumes, id), *note = NULL;
	const uint64_t failures = document_u64(entry, "failures");
	struct node_why why = {0};
	uint64_t retry_looks = 0;
	int status = 200;
	js_unset(entry, "note");
	js_unset(entry, "missing");
	if (js_true(js_get(step, "was_deleted_here"))) {
		note = note_new("info",
				mem_printf("volume %s has no standby, because it was deleted here", name),
				"'oxbow backup restore --all --standby' brings it back");
	} else if (document_is(step, "action", "wait")) {
		note = note_new("info", mem_printf("volume %s gets a standby after its first backup", name),
				"");
		retry_looks = 1;
	} else if (document_is(step, "action", "blocked")) {
		why_set(&why, OXE_FAILED, "%s", document_text(step, "note"));
		status = 409;
	} else if (document_is(step, "action", "restore") ||
		   (document_is(step, "action", "resume") && !js_true(js_get(step, "is_stopped")))) {
		status = standby_make(l, step, &why);
		if (status == 201)
			LOG_INFO("standby.created", "a volume of the target has a standby now",
				 F_STR("volume", id), F_STR("volume_name", name), F_STR("target", l->target));
	}
	if (status >= 300) {
		retry_looks = status == 503 ? 1 : u64_min(failures + 1, RETRY_LOOKS_MAX);
		if (status != 503 || failures)
			note = note_new("no_standby",
					mem_printf("volume %s of target %s has no standby: %s", name,
						   l->target, why.message),
					*why.hint ? why.hint
						  : "this is retried; 'oxbow backup restore --all --standby' "
						    "tries now");
	}
	js_set_u64(entry, "failures", status >= 300 ? failures + 1 : 0);
	js_set_u64(entry, "due_look", retry_looks ? document_u64(l->memory, "looks") + retry_looks : 0);
	if (!js_get(step, "id") && !document_is(step, "action", "skip") && status != 201)
		js_set(entry, "missing",
		       missing_new(name,
				   js_get(step, "was_deleted_here") ? nullptr
				   : status >= 300		    ? why.message
								    : NO_BACKUP,
				   why.hint));
	if (note)
		js_set(entry, "note", note);
}

struct missing_search {
	const struct look *look;
	struct js *missing, *sources; /* {SITE: true} of the standbys here */
};

static bool source_site_add(void *ctx, const char *, struct js *standby)
{
	const struct missing_search *s = ctx;
	js_set_bool(s->sources, document_text(source_entry(s->look, standby), "site"), true);
	return true;
}

/* `entry` is the look's own, or else an inventory's. A cluster that is the source of no standby may be lost, and never back its volume up. */
static bool missing_add(void *ctx, const char *text, struct js *entry)
{
	const struct missing_search *s = ctx;
	struct uuid id;
	if (uuid_parse(text, &id) != 0 || job_volume_exists(s->look->node, &id))
		return true;
	if (entry == js_get(s->look->volumes, text) && js_get(entry, "missing"))
		js_push_also(s->missing, js_get(entry, "missing"));
	else if (!js_get(s->look->volumes, text) && js_get(entry, "name") && js_get(entry, "schedules") &&
		 js_get(s->sources, document_text(entry, "site")))
		js_push(s->missing,
			missing_new(js_text(js_get(entry, *document_text(entry, "claim") ? "claim" : "name")),
				    NO_BACKUP, ""));
	return true;
}

/* After a look that has read the target. Returns all that are missing, for js_free. */
static struct js *missing_note(const struct look *l)
{
	struct missing_search s = {l, js_array(), js_object()};
	js_walk(l->standbys, source_site_add, &s);
	js_walk(l->volumes, missing_add, &s);
	js_walk(js_get(l->others, "volumes"), missing_add, &s);
	js_set(l->record, "missing", js_array());
	for (size_t i = 0; i < js_length(s.missing); i++)
		note_add(js_get(l->record, "missing"), js_copy(js_at(s.missing, i)));
	js_free(s.sources);
	return s.missing;
}

/* ---- names ---- */

static bool name_count(void *counts, const char *, struct js *entry)
{
	const char *name = document_text(entry, "name");
	if (*name)
		js_set_u64(counts, name, document_u64(counts, name) + 1);
	return true;
}

struct following {
	struct look *look;
	struct js *steps, *name_counts; /* by id, of the volumes whose logs were read; in the inventories */
};

/* The "source_now" of a standby, for js_free. Its backups tell who has replaced it, but an entry in the inventory knows the name better. */
static struct js *source_describe(const struct following *f, const struct js *standby, const struct js *entry)
{
	const struct js *step = js_get(f->steps, document_text(standby, "id"));
	struct js *source = js_copy(js_get(standby, "source"));
	const bool is_deleted =
		js_true(js_get(step, "is_source_deleted")) || (entry && !js_get(entry, "name"));
	if (step)
		js_set_text(source, "fate",
			    js_true(js_get(step, "is_source_replaced")) ? "replaced"
			    : is_deleted				? "deleted"
									: "");
	const bool is_gone = is_deleted || *document_text(source, "fate"),
		   was_renamed = js_get(source, "is_from_inventory") &&
				 !document_is(source, "name", document_text(step, "source_name"));
	if (step && (!entry || (is_gone && !was_renamed))) {
		const char *heir = document_text(step, "name_passed_to");
		if (js_get(step, "source_name"))
			js_set_text(source, "name", document_text(step, "source_name"));
		js_set_text(source, "as_of", document_text(step, "backup_created"));
		/* Retention deletes the backups which show that two volumes had one name side by side. */
		js_set_text(source, "right",
			    *heir && (is_gone || !js_get(js_get(standby, "namesakes"), heir)) ? "lost"
			    : *heir || js_get(step, "is_name_shared")			      ? "shared"
											      : "");
		js_unset(source, "is_from_inventory");
	}
	if (!entry)
		return source;
	if (!is_gone && !*document_text(entry, "claim")) /* each cluster names a claim's volume itself */
		js_set_text(source, "name", document_text(entry, "name"));
	const char *name = document_text(source, "name");
	const bool has_rival = document_u64(f->name_counts, name) > document_is(entry, "name", name);
	if (!is_gone || has_rival)
		js_set_text(source, "right", !has_rival ? "" : is_gone ? "lost" : "shared");
	js_set_bool(source, "is_from_inventory", true);
	return source;
}

/* Keeps what is known of a standby's source in its job, where it outlasts the target and the leader, and follows its labels. */
static bool source_follow(void *ctx, const char *text, struct js *standby)
{
	static const char *const members[] = {"name", "fate", "right"};
	const struct following *f = ctx;
	struct look *l = f->look;
	const struct uuid id = document_uuid(standby, "id"), job_id = document_uuid(standby, "job");
	const struct js *before = js_get(standby, "source"),
			*entry = history_is_standby(l->node, &id) ? source_entry(l, standby) : nullptr;
	if (!entry && !js_get(f->steps, text))
		return true;
	struct js *source = source_describe(f, standby, entry);
	bool is_same = !js_get(standby, "has_news") &&
		       !js_get(before, "is_from_inventory") == !js_get(source, "is_from_inventory");
	for (size_t i = 0; i < ARRAY_COUNT(members); i++)
		is_same &= document_is(before, members[i], document_text(source, members[i]));
	js_unset(standby, "has_news");
	js_set(standby, "source", source);
	if (!is_same && jobs_spec_set(backups_jobs(l->follower->api->backups), &job_id, "source_now",
				      js_copy(source), &(struct node_why){}) != 0)
		js_unset(js_get(l->volumes, text), "state");
	/* A change that fails, as for too many labels, is tried at each look. */
	if (js_get(entry, "name") && !*document_text(source, "fate") &&
	    js_true(js_get(standby, "takes_labels")) && goes_on(l) && history_is_standby(l->node, &id))
		(void)!standby_labels_follow(l->node, &id, js_get(entry, "labels"), &(struct node_why){});
	return goes_on(l);
}

static bool stems_from(const char *name, const char *source, const struct uuid *id)
{
	char other[BACKUP_NAME_SIZE];
	return strcmp(name, source) == 0 || strcmp(name, plan_suffixed_name(source, id, false, other)) == 0 ||
	       strcmp(name, plan_suffixed_name(source, id, true, other)) == 0;
}

/* Clients will ask for the source's present name, unless a person has chosen another here. */
static bool name_follow(void *look, const char *text, struct js *standby)
{
	struct look *l = look;
	char name[BACKUP_NAME_SIZE], suffixed[BACKUP_NAME_SIZE];
	const struct uuid id = document_uuid(standby, "id"), job_id = document_uuid(standby, "job");
	const struct js *now = js_get(standby, "source");
	const char *source = document_text(now, "name"), *given = document_text(standby, "given");
	struct node_why why;
	history_volume_name(l->node, &id, name);
	/* A promotion's look, which has read more, may have renamed it during the leader's. */
	if (!*name || !*source || (!l->is_asked && !document_is(standby, "name", name)) ||
	    !history_is_standby(l->node, &id) ||
	    (!js_true(js_get(history_record(l->node, &id), "follows_name")) &&
	     !stems_from(name, given, &id) && !stems_from(name, source, &id)))
		return true;
	const bool has_it = strcmp(name, source) == 0;
	const bool gets_it =
		has_it ? !document_is(now, "right", "lost")
		       : !*document_text(now, "right") && !plan_name_is_taken(l->node, source, &id);
	const char *wanted = gets_it ? source
			     : !has_it && stems_from(name, source, &id)
				     ? name
				     : plan_suffixed_name(source, &id, false, suffixed);
	js_unset(standby, "error");
	if (strcmp(name, wanted) != 0) {
		struct js *body = js_object();
		js_set_text(body, "name", wanted);
		const int status =
			request_send(l, "PATCH", mem_printf("/v1/volumes/%s?all=true", text), body, &why);
		(void)!node_facts_catch_up(l->node); /* its primary has taken that for a person's choice */
		(void)!history_note_name_follows(l->node, &id, &(struct node_why){});
		if (status >= 300) {
			js_set_text(standby, "error", why.message);
			return goes_on(l);
		}
		if (!js_get(standby, "former_name"))
			js_set_text(standby, "former_name", name);
	}
	js_set_text(standby, "name", wanted);
	js_set_bool(standby, "lacks_name", !gets_it);
	if (strcmp(given, source) != 0 && jobs_spec_set(backups_jobs(l->follower->api->backups), &job_id,
							"backup", js_copy(js_get(now, "name")), &why) == 0)
		js_set_text(standby, "given", source);
	return goes_on(l);
}

static bool standby_note(void *notes, const char *id, struct js *standby)
{
	const char *name = document_text(standby, "name"),
		   *fate = document_text(js_get(standby, "source"), "fate");
	if (*fate && *name) {
		char *hint = mem_printf("if it is no longer needed: oxbow volume delete %s", name);
		struct js *note = note_new(
			"source_deleted",
			mem_printf("the source of standby %s was %s in the other cluster", name, fate), hint);
		js_set_text(note, "volume_id", id);
		note_add(notes, note);
		free(hint);
	} else if (js_true(js_get(standby, "lacks_name"))) {
		note_add(
			notes,
			note_new(
				"info",
				mem_printf(
					"the standby of %s is named %s, because another volume has that name",
					document_text(js_get(standby, "source"), "name"), name),
				""));
	}
	return true;
}

static void standbys_gather(struct look *l)
{
	js_free(l->standbys);
	l->standbys = js_object();
	l->standby_count = 0;
	jobs_walk(backups_jobs(l->follower->api->backups), standby_gather, l);
}

/* In the first round each leaves a name that is not its own, so that in the second each can take its own, also in a swap. */
static void names_follow(struct look *l, const struct js *steps)
{
	struct following f = {l, js_object(), js_object()};
	for (size_t i = 0; i < js_length(steps); i++)
		js_set_also(f.steps, document_text(js_at(steps, i), "original_id"), js_at(steps, i));
	js_walk(js_get(l->others, "volumes"), name_count, f.name_counts);
	if (goes_on(l))
		js_walk(l->standbys, source_follow, &f);
	js_free(f.steps);
	js_free(f.name_counts);
	for (int round = 0; round < 2 && goes_on(l); round++)
		js_walk(l->standbys, name_follow, l);
}

/* The names come first, so that a new standby finds its name free. */
static void volumes_follow(struct look *l, struct js *steps)
{
	names_follow(l, steps);
	for (size_t i = 0; js_get(l->record, "options") && i < js_length(steps) && goes_on(l); i++) {
		struct js *step = js_at(steps, i);
		const struct uuid id = document_uuid(step, "original_id");
		const char *source = document_text(step, "source_name");
		if (document_is(step, "action", "restore") && *source && !js_get(step, "name_passed_to") &&
		    !js_get(step, "is_name_shared") && !plan_name_is_taken(l->node, source, &id))
			js_set_text(step, "name", source);
		volume_follow(l, step);
	}
}

/* ---- schedules and settings ---- */

/* False: it is to be tried again. */
static bool schedule_follow(struct look *l, const struct js *step, struct js *had, struct js *notes)
{
	const char *name = document_text(step, "name"), *id = document_text(js_get(step, "request"), "id");
	struct node_why why = {0};
	int status = 200;
	if (js_get(had, id) && !document_find(node_facts(l->node), DOCUMENT_SCHEDULE, name))
		return true;
	if (document_is(step, "action", "restore"))
		status = request_send(l, "POST", mem_strdup("/v1/schedules"),
				      js_copy(js_get(step, "request")), &why);
	else if (document_is(step, "action", "update"))
		status = request_send(l, "PATCH", mem_printf("/v1/schedules/%s", name),
				      js_copy(js_get(step, "change")), &why);
	const char *trouble = status >= 300 ? why.message : document_text(step, "note");
	if (*trouble)
		note_add(notes, note_new("info", mem_printf("schedule %.80s: %s", name, trouble), why.hint));
	const bool is_done = status < 300 && !document_is(step, "action", "wait");
	if (is_done && strlen(id) == UUID_TEXT_LEN)
		js_set_bool(had, id, true);
	return is_done;
}

/* Would it act on a volume that is in use here? Then what another cluster does must neither stop it, nor make it delete more (F3). */
static bool schedule_is_at_work(const struct api *api, const char *name)
{
	struct schedule *s = mem_alloc(sizeof(*s));
	struct node_why why;
	size_t count = 0;
	bool is_at_work = schedule_get(api->schedules, name, s, &why) != 0;
	struct scheduled_volume *volumes =
		!is_at_work && (!*s->target || target_writable_check(api->backups, s->target, &why) == 0)
			? scheduled_volumes(api->node, false, &count)
			: nullptr;
	for (size_t i = 0; i < count; i++)
		is_at_work |= schedule_selected_ms(api->node, s, &volumes[i]) >= 0;
	free(volumes);
	free(s);
	return is_at_work;
}

int follower_schedule_change(struct call *c, const char *ref, int (*change)(struct call *c))
{
	struct node *n = c->api->node;
	struct schedule *s = mem_alloc(sizeof(*s));
	struct js *before = nullptr;
	int err = 0;
	/* The choice comes first, or a look in between would undo the change. */
	if (strcmp(c->request->caller->name, CALLER) != 0 && c->tidy_body &&
	    schedule_get(c->api->schedules, ref, s, &(struct node_why){}) == 0) {
		bool has_standby = false;
		document_for_each(d, node_facts(n), DOCUMENT_RESTORE)
		{
			struct uuid id;
			has_standby |= uuid_parse(d->name, &id) == 0 && history_is_standby(n, &id);
		}
		const bool stays = has_standby && !schedule_is_at_work(c->api, s->name);
		struct js *fields = js_load(c->tidy_body, strlen(c->tidy_body));
		before = backup_schedule_choices(n, &s->id, nullptr, false);
		err = backup_schedule_choices_store(
			n, &s->id, backup_schedule_choices(n, &s->id, fields, stays), &c->why);
		js_free(fields);
	}
	if (!err && (err = change(c)) != 0 && err != OXE_INDOUBT && before)
		(void)!backup_schedule_choices_store(n, &s->id, js_copy(before), &(struct node_why){});
	js_free(before);
	free(s);
	return err;
}

/* `site` is the inventory that names the set. Without it, a schedule that the set lacks may only have been lost. False: it is to be tried again. */
static bool change_follow(struct look *l, const struct js *step, const struct js *site, struct js *had,
			  struct js *notes)
{
	const char *name = document_text(step, "name");
	const bool deletes = document_is(step, "action", "delete");
	struct node_why why = {};
	if (deletes && (!site || js_has_text(js_get(site, "lost"), name)))
		return true;
	if (schedule_is_at_work(l->follower->api, name)) {
		if (deletes)
			note_add(
				notes,
				note_new("info",
					 mem_printf("schedule %s was deleted in the other cluster, and stays "
						    "because it covers volumes that are in use here",
						    name),
					 ""));
		return true;
	}
	const int status = request_send(l, deletes ? "DELETE" : "PATCH",
					mem_printf("/v1/schedules/%s", document_text(step, "id")),
					js_copy(js_get(step, "change")), &why);
	if (status >= 300)
		note_add(notes, note_new("info", mem_printf("schedule %s: %s", name, why.message), why.hint));
	else if (deletes)
		js_unset(had,
			 document_text(step,
				       "id")); /* so that it comes again if the other cluster gets it back */
	return status < 300;
}

struct supplier {
	const struct look *look;
	const struct js *standby, *entry;
};

/* The cluster of the latest backup that a standby has applied supplies the schedules, and one that lists its volume comes first. */
static bool supplier_find(void *ctx, const char *, struct js *standby)
{
	struct supplier *best = ctx;
	const struct js *entry = source_entry(best->look, standby);
	if (!entry && (!*document_text(standby, "set") || js_true(js_get(standby, "was_handed_over"))))
		return true;
	if (!best->standby || (entry && !best->entry) ||
	    (!entry == !best->entry &&
	     document_u64(standby, "backup_ms") > document_u64(best->standby, "backup_ms")))
		*best = (struct supplier){best->look, standby, entry};
	return true;
}

static bool latest_site_find(void *latest, const char *, struct js *site)
{
	if (document_u64(site, "serial") > document_u64(*(struct js **)latest, "serial"))
		*(struct js **)latest = site;
	return true;
}

/* Makes the schedules equal the other cluster's, and adds what this one lacks. Once all is promoted here, it only adds, one last time.
 * So it does if the other cluster serves nothing any more, and its schedules have never come. */
static void set_follow(struct look *l)
{
	struct api *api = l->follower->api;
	char site_id[UUID_TEXT_LEN + 1], set[UUID_TEXT_LEN + 1];
	struct supplier from = {l};
	js_walk(l->standbys, supplier_find, &from);
	const bool has_followed =
		js_text(js_get(l->record, "done_set")) || js_text(js_get(l->record, "last_set"));
	const bool is_last =
		l->standby_count && (!js_length(l->standbys) || (!from.standby && !has_followed));
	if (!from.standby && !is_last)
		return;
	/* A cluster that has handed its volumes over lists none, and the backups that were applied may be older than what was followed. */
	snprintf(site_id, sizeof(site_id), "%s", document_text(from.entry ?: l->record, "site"));
	struct js *site = js_get(js_get(l->others, "sites"), site_id);
	if (!site && is_last)
		js_walk(js_get(l->others, "sites"), latest_site_find, &site);
	const char *backups_set = is_last ? l->set : document_text(from.standby, "set");
	const char *followed = js_text(js_get(l->record, "last_set")), *last_set = followed ?: backups_set;
	snprintf(set, sizeof(set), "%s", site ? document_text(site, "schedule_set") : backups_set);
	/* Only a cluster that had a schedule can have deleted it. After a move, a backup may name the other's set. */
	const bool is_same_site = followed ? document_is(l->record, "site", site_id)
					   : term_parse(document_text(from.entry, "term")).number == 1;
	/* A schedule may list a volume whose standby came later, or have stopped covering one that was demoted. */
	char *own = backup_schedules_describe(api->backups);
	char *done = is_last ? mem_printf("%llu", (unsigned long long)l->standby_count)
			     : mem_printf("%s/%llu/%zu/%llx", set, (unsigned long long)l->standby_count,
					  js_length(l->standbys),
					  (unsigned long long)hash_bytes(own, strlen(own)));
	free(own);
	const bool is_due = *set && !document_is(l->record, "done_set", done);
	struct js *saved = nullptr, *before = nullptr, *notes = js_array();
	struct backup_target *t = nullptr;
	struct objects_why said = {""};
	struct node_why why;
	if (is_due && backup_target_open(api->backups, l->target, nullptr, &t, &why) == 0) {
		/* Without the last set, no change can be told, but what is new still comes. */
		if (!job_error_is_temporary(backup_schedules_read(t->target, last_set, &before, &said)))
			(void)!backup_schedules_read(t->target, set, &saved, &said);
		backup_target_close(t);
	}
	if (saved) {
		const struct js *known = js_get(l->record, "schedules");
		struct js *had =
			js_is_object(known) && js_length(known) < HAD_MAX ? js_copy(known) : js_object();
		struct js *changes = is_last ? js_array()
					     : backup_schedule_changes(l->node, before, saved,
								       js_get(site, "dropped")),
			  *plan = js_object();
		bool is_done = true;
		for (size_t i = 0; i < js_length(changes) && goes_on(l); i++) {
			const struct js *step = js_at(changes, i);
			const bool had_it = is_same_site ||
					    js_has_text(js_get(site, "dropped"), document_text(step, "id"));
			is_done &= change_follow(l, step, had_it ? site : nullptr, had, notes);
		}
		if (is_done && goes_on(l) && !is_last) {
			js_set_text(l->record, "last_set", set);
			js_set_text(l->record, "site", site ? site_id : "");
		}
		backup_schedules_plan(api->backups, saved, true, plan);
		for (size_t i = 0; i < js_length(js_get(plan, "schedules")) && goes_on(l); i++)
			is_done &= schedule_follow(l, js_at(js_get(plan, "schedules"), i), had, notes);
		cluster_plan(api, plan);
		for (size_t i = 0; i < js_length(js_get(plan, "settings")) && goes_on(l); i++) {
			const struct js *step = js_at(js_get(plan, "settings"), i);
			if (document_is(step, "action", "restore") &&
			    js_true(js_get(l->record, "takes_settings")))
				is_done &= request_send(l, "PATCH", mem_strdup("/v1/cluster/settings"),
							js_copy(js_get(step, "request")), &why) != 503;
		}
		js_set(l->record, "schedules", had);
		js_set_also(l->record, "set_notes", notes);
		js_set_text(l->record, "done_set", is_done && goes_on(l) ? done : nullptr);
		js_free(plan);
		js_free(changes);
	}
	js_free(notes);
	js_free(before);
	js_free(saved);
	free(done);
}

/* ---- a look ---- */

static bool note_gather(void *notes, const char *id, struct js *entry)
{
	(void)id;
	if (js_get(entry, "note"))
		note_add(notes, js_copy(js_get(entry, "note")));
	return true;
}

/* What is not stored is found again. */
static void record_store(struct look *l)
{
	const struct document *d = follower_record(l->node, l->target);
	if (d && goes_on(l) && document_is(d->value, "request", document_text(l->record, "request")) &&
	    !js_equal(d->value, l->record))
		(void)!document_put(l->node, DOCUMENT_STANDBY, l->target, js_copy(l->record), d->revision,
				    &(struct node_why){0});
}

static void look_take(struct look *l)
{
	struct js *plan = NULL;
	struct node_why why = {0};
	standbys_gather(l);
	const int err = plan_make(l, &plan, &why);
	const uint64_t failures = err ? document_u64(l->memory, "failures") + 1 : 0;
	js_set_u64(l->memory, "failures", failures);
	volumes_follow(l, js_get(plan, "volumes"));
	js_walk(l->standbys, standby_note, l->notes);
	if (!err)
		set_follow(l);
	js_free(plan);
	if (!goes_on(l) || failures == 1) /* a target may fail once */
		return;
	if (err) {
		note_add(l->notes, note_new("no_standby",
					    mem_printf("new volumes of target %s get no standby: %s",
						       l->target, why.message),
					    why.hint));
	} else {
		js_set_also(l->memory, "volumes", l->volumes);
		js_walk(l->volumes, note_gather, l->notes);
		js_free(missing_note(l));
		js_push_all(l->notes, js_get(l->record, "set_notes"));
	}
	js_set_also(l->record, "notes", l->notes);
	record_store(l);
}

static void look_free(struct look *l)
{
	js_free(l->record);
	js_free(l->standbys);
	js_free(l->heirs);
	js_free(l->volumes);
	js_free(l->notes);
	js_free(l->others);
	free(l->unread.ids);
}

static bool standby_list(void *ctx, const char *id, struct js *standby)
{
	const struct js *source = js_get(standby, "source");
	struct js *o = js_object();
	js_set_text(o, "id", id);
	js_set_text(o, "name", document_text(standby, "name"));
	js_set_text(o, "former_name", js_text(js_get(standby, "former_name")));
	js_set_text(o, "source_name", document_text(source, "name"));
	js_set_text(o, "source_fate", *document_text(source, "fate") ? document_text(source, "fate") : NULL);
	js_set_text(o, "first_job_id",
		    js_true(js_get(standby, "has_backup")) ? NULL : document_text(standby, "job"));
	js_set_text(o, "rename_error", js_text(js_get(standby, "error")));
	js_push(ctx, o);
	return true;
}

static bool standby_keep(void *standbys, const char *id, struct js *standby)
{
	js_set_also(standbys, id, standby);
	return true;
}

/* Of a target that is not followed, a volume lacks a standby only if no cluster serves it. */
static struct js *handed_over_list(const char *target, const struct js *steps)
{
	struct js *missing = js_array();
	char *hint = mem_printf(
		"run 'oxbow backup restore --all --standby --target %s', and repeat the command", target);
	for (size_t i = 0; i < js_length(steps); i++) {
		const struct js *step = js_at(steps, i);
		if (js_true(js_get(step, "is_handed_over")) && !js_get(step, "id") &&
		    !document_is(step, "action", "skip"))
			js_push(missing,
				missing_new(document_text(step, "name"),
					    "it was handed over, but this cluster does not follow it", hint));
	}
	free(hint);
	return missing;
}

struct js *follower_look(struct follower *f, const char *target, bool is_offline, struct js **missing)
{
	struct node *n = f->api->node;
	const struct document *d = follower_record(n, target);
	struct look l = {f,
			 n,
			 .record = d ? js_copy(d->value) : js_object(),
			 .heirs = history_heirs(n),
			 .volumes = js_object(),
			 .is_asked = true};
	struct js *plan = NULL, *result = js_object(), *list = js_array();
	struct node_why why = {0};
	snprintf(l.target, sizeof(l.target), "%s", target);
	standbys_gather(&l);
	const int err = is_offline				? OXE_NOTREADY
			: d || missing || js_length(l.standbys) ? plan_make(&l, &plan, &why)
								: 0;
	volumes_follow(&l, js_get(plan, "volumes"));
	struct js *earlier = js_copy(l.standbys);
	(void)!node_facts_catch_up(n);
	standbys_gather(&l); /* with the new ones, also the leader's */
	js_walk(earlier, standby_keep, l.standbys);
	names_follow(&l, js_get(plan, "volumes"));
	struct js *lacking = !d	   ? handed_over_list(target, js_get(plan, "volumes"))
			     : err ? js_array()
				   : missing_note(&l);
	if (err)
		js_push_all(lacking, js_get(l.record, "missing"));
	if (!err && js_get(l.record, "options")) {
		set_follow(&l);
		record_store(&l);
	}
	if (missing)
		*missing = js_copy(lacking);
	js_free(lacking);
	js_walk(l.standbys, standby_list, list);
	js_set(result, "standbys", list);
	js_set_text(result, "target_error", err ? why.message : NULL);
	js_free(earlier);
	js_free(plan);
	look_free(&l);
	return result;
}

void follower_schedules_look(struct follower *f, const char *target)
{
	struct node *n = f->api->node;
	const struct document *d = follower_record(n, target);
	if (!d || !js_get(d->value, "options"))
		return;
	struct look l = {f, n, .record = js_copy(d->value), .is_asked = true};
	struct backup_target *t = nullptr;
	snprintf(l.target, sizeof(l.target), "%s", target);
	if (backup_target_open(f->api->backups, target, nullptr, &t, &(struct node_why){}) == 0 &&
	    inventory_read(t, &l.others, &(struct node_why){}) == 0) {
		standbys_gather(&l);
		set_follow(&l);
		record_store(&l);
	}
	backup_target_close(t);
	look_free(&l);
}

static bool is_current(const struct js *memory, const struct document *d)
{
	return memory && document_is(memory, "request", document_text(d->value, "request"));
}

static void target_follow(struct follower *f, const struct document *d)
{
	struct node *n = f->api->node;
	const struct js *known = js_get(f->memories, d->name);
	const uint64_t now_ns = rt_now_ns(node_rt(n));
	const uint64_t interval_s =
		u64_or(document_u64(js_get(d->value, "options"), "interval_s"), STANDBY_INTERVAL_S);
	if (is_current(known, d) && now_ns < document_u64(known, "due_ns"))
		return;
	const bool keeps = is_current(known, d) && now_ns < document_u64(known, "reread_ns");
	struct look l = {f,
			 n,
			 .record = js_copy(d->value),
			 .memory = keeps ? js_copy(known) : js_object(),
			 .heirs = history_heirs(n),
			 .volumes = js_object(),
			 .notes = js_array()};
	snprintf(l.target, sizeof(l.target), "%.*s", POOL_NAME_MAX, d->name);
	js_set_text(l.memory, "request", document_text(d->value, "request"));
	js_set_u64(l.memory, "looks", document_u64(l.memory, "looks") + 1);
	if (!keeps)
		js_set_u64(l.memory, "reread_ns", now_ns + REREAD_NS);
	look_take(&l);
	js_set_u64(l.memory, "due_ns",
		   rt_now_ns(node_rt(n)) + u64_min(interval_s, STANDBY_INTERVAL_MAX_S) * NS_PER_S);
	js_set(f->memories, l.target, l.memory);
	look_free(&l);
}

/* A record whose target was removed. */
static const struct document *leftover_find(const struct node *n)
{
	document_for_each(d, node_facts(n), DOCUMENT_STANDBY)
	{
		if (!follower_record(n, d->name))
			return d;
	}
	return NULL;
}

static void follower_work(struct duty *duty, const struct uuid *unused)
{
	struct follower *f = duty->ctx;
	char name[FACT_KEY_SIZE] = "";
	const struct document *d;
	(void)unused;
	for (const char *next; (next = backup_target_next(f->api->backups, name)) != NULL;) {
		snprintf(name, sizeof(name), "%s", next);
		if ((d = follower_record(duty->node, name)) != NULL &&
		    js_is_object(js_get(d->value, "options")))
			target_follow(f, d);
		else
			js_unset(f->memories, name);
	}
	if ((d = leftover_find(duty->node)) != NULL) {
		snprintf(name, sizeof(name), "%s", d->name);
		js_unset(f->memories, name);
		(void)!document_put(duty->node, DOCUMENT_STANDBY, name, NULL, d->revision,
				    &(struct node_why){0});
	}
}

static void follower_find(struct duty *duty)
{
	struct follower *f = duty->ctx;
	const uint64_t now_ns = rt_now_ns(node_rt(duty->node));
	if (!node_leads(duty->node))
		return;
	bool is_due = leftover_find(duty->node) != NULL;
	document_for_each(d, node_facts(duty->node), DOCUMENT_STANDBY)
	{
		const struct js *memory = js_get(f->memories, d->name);
		const uint64_t due_ns = is_current(memory, d) ? document_u64(memory, "due_ns") : 0;
		is_due |= due_ns <= now_ns;
		if (due_ns > now_ns)
			duty_due_in(duty, due_ns - now_ns);
	}
	if (is_due)
		duty_offer(duty, NULL, 0);
}

struct follower *follower_start(struct api *api)
{
	struct follower *f = mem_alloc(sizeof(*f));
	*f = (struct follower){api,
			       {"standby-follower", f, follower_find, follower_work,
				.news = NEWS_PLACEMENT | NEWS_OF(DOCUMENT_STANDBY) | NEWS_OF(DOCUMENT_TARGET),
				.rest_ns = NS_PER_S},
			       js_object()};
	duty_start(api->node, &f->duty);
	return f;
}

void follower_free(struct follower *f)
{
	if (f)
		js_free(f->memories);
	free(f);
}
