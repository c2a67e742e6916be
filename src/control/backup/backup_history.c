/* backup_history.c: see backup_history.h. */
#include "control/backup/backup_history.h"

#include "base/log.h"
#include "control/access/access.h"
#include "control/backup/backup_impl.h"
#include "control/backup/backup_protection.h"
#include "control/backup/backup_settings.h"
#include "control/backup/backup_term.h"
#include "control/csi_names.h"
#include "control/record/labels.h"
#include "control/volume/volume.h"

#include <stdio.h>

#define DELETED_MAX 4096u /* records of deleted volumes; the oldest goes first */
#define REST_NS	    (2 * NS_PER_S)
#define RETRY_NS    (15 * NS_PER_S)

/* ---- reading ---- */

static struct incarnation volume_of(const struct document *d)
{
	struct uuid id;
	return incarnation_of_ms(uuid_parse(d->name, &id) == 0 ? id : (struct uuid){0},
				 document_u64(d->value, "volume_created_ms"));
}

static bool is_live(const struct fact_volume *f)
{
	return f && f->state != FACT_DELETING && strncmp(f->name, CSI_DELETED, strlen(CSI_DELETED)) != 0;
}

const struct js *history_record(struct node *n, const struct uuid *volume_id)
{
	const struct document *d = document_find_id(node_facts(n), DOCUMENT_RESTORE, volume_id);
	return d && !job_volume_was_replaced(n, volume_of(d)) ? d->value : NULL;
}

bool history_has_target(const struct js *record, const char *target)
{
	return js_has_text(js_get(record, "targets"), target) || js_has_text(js_get(record, "told"), target);
}

const char *history_volume_name(struct node *n, const struct uuid *id, char out[BACKUP_NAME_SIZE])
{
	const struct fact_pool *pool;
	struct volume_ref v;
	const char *name = "";
	list_for_each (pool, &node_facts(n)->pools, link) {
		const struct fact_local *local = facts_local(node_facts(n), &pool->id, id);
		name = local ? local->name : name;
	}
	if (volume_resolve(n, uuid_format(id, (char[UUID_TEXT_LEN + 1]){0}), &v, &(struct node_why){0}) == 0)
		name = v.name;
	snprintf(out, BACKUP_NAME_SIZE, "%s", name);
	return out;
}

static const struct document *open_job(const struct node *n, const struct js *record, const char *member)
{
	const struct document *job =
		record ? document_find(node_facts(n), DOCUMENT_JOB, document_text(record, member)) : NULL;
	return job && !document_u64(job->value, "ended_wall_ns") ? job : NULL;
}

bool history_is_standby(const struct node *n, const struct uuid *volume_id)
{
	const struct document *d = document_find_id(node_facts(n), DOCUMENT_RESTORE, volume_id);
	const struct document *job = open_job(n, d ? d->value : NULL, "standby_job");
	return job && document_is(job->value, "volume", d->name);
}

bool history_is_rehearsal(const struct node *n, const struct uuid *volume_id)
{
	const struct document *d = document_find_id(node_facts(n), DOCUMENT_RESTORE, volume_id);
	return d && open_job(n, d->value, "rehearses");
}

uint64_t history_promoted_ms(const struct node *n, const struct uuid *volume_id)
{
	const struct document *d = document_find_id(node_facts(n), DOCUMENT_RESTORE, volume_id);
	return d ? document_u64(d->value, "promoted_ms") : 0;
}

bool history_of_volume(struct node *n, const struct uuid *volume_id, struct history *out)
{
	const struct js *record = history_record(n, volume_id);
	*out = (struct history){document_uuid(record, "history"), document_u64(record, "since_ms")};
	return !uuid_is_nil(&out->id);
}

static bool exists(struct node *n, struct incarnation volume)
{
	const struct fact_volume *f = facts_volume(node_facts(n), &volume.id);
	return (!f || is_live(f)) && !job_volume_is_gone(n, volume);
}

/* A local volume is also gone when its pool or node is lost. Only an open pool shows that it was deleted. */
static bool is_witness(const struct node *n, const struct js *record)
{
	const struct uuid pool_id = document_uuid(record, "pool");
	const struct node_pool *pool = pool_by_id(n, &pool_id);
	return uuid_is_nil(&pool_id) || *document_text(record, "claim") ? node_leads(n)
									: pool && pool_is_open(pool);
}

/* Helm and Flux delete a claim whose restore takes too long. Nobody has seen its data then, so nobody has given it up. */
static bool is_unseen_claim(const struct js *record)
{
	return *document_text(record, "claim") && js_true(js_get(record, "is_unused"));
}

bool history_volume_was_deleted(struct node *n, const struct uuid *volume_id)
{
	const struct document *d = document_find_id(node_facts(n), DOCUMENT_RESTORE, volume_id);
	return d && !is_unseen_claim(d->value) && js_is_array(js_get(d->value, "targets")) &&
	       !exists(n, volume_of(d)) &&
	       (document_u64(d->value, "deleted_wall_ns") || !*document_text(d->value, "pool") ||
		is_witness(n, d->value));
}

struct js *history_heirs(struct node *n)
{
	struct js *heirs = js_object();
	document_for_each(d, node_facts(n), DOCUMENT_RESTORE)
	{
		if (*document_text(d->value, "original") && exists(n, volume_of(d)))
			js_set_text(heirs, document_text(d->value, "original"), d->name);
	}
	return heirs;
}

const struct fact_volume *history_claim_holder(const struct node *n, const char *claim)
{
	const struct fact_volume *f;
	list_for_each (f, &node_facts(n)->volumes, link)
		if (strcmp(f->claim, claim) == 0 && is_live(f))
			return f;
	return NULL;
}

const struct fact_volume *history_claim_former_holder(const struct node *n, const struct backup_info *backup)
{
	const struct fact_volume *f = facts_volume(node_facts(n), &backup->volume_id);
	return is_live(f) && strcmp(f->former_claim, backup->claim) == 0 ? f : NULL;
}

bool history_has_run(struct node *n, const struct backup_info *backup, uint64_t *point_ms)
{
	document_for_each(d, node_facts(n), DOCUMENT_RESTORE)
	{
		const struct js *run = js_get(d->value, "run");
		if (document_is(run, "schedule", backup->schedule) &&
		    document_is(run, "name", backup->name) &&
		    !document_is(d->value, "claim", backup->claim) && exists(n, volume_of(d))) {
			*point_ms = document_u64(run, "point_ms");
			return true;
		}
	}
	return false;
}

bool history_claim_has_ended(const struct node *n, const struct backup_info *backup)
{
	const struct document *own = document_find_id(node_facts(n), DOCUMENT_RESTORE, &backup->volume_id);
	/* F1: what was deleted here was a copy of a volume that has moved to another cluster. */
	if (own && (backup_is_handed_over(backup) ||
		    term_of_backup(backup).number >
			    u64_max(term_parse(document_text(own->value, "term")).number, 1)))
		return false;
	if (own && *document_text(own->value, "claim") && !is_unseen_claim(own->value))
		return true;
	/* What another cluster has backed up since is not what was deleted here, as after a rehearsal. Nor does
	 * deleting a claim that came up empty by mistake give up the backups that it should have had. */
	document_for_each(d, node_facts(n), DOCUMENT_RESTORE)
	{
		if (document_is(d->value, "claim", backup->claim) &&
		    js_true(js_get(d->value, "was_filled")) && !is_unseen_claim(d->value) &&
		    (backup->created_wall_ns <=
			     u64_or(document_u64(d->value, "deleted_wall_ns"), UINT64_MAX) ||
		     backup->created_wall_ns / NS_PER_MS < document_u64(d->value, "since_ms")))
			return true;
	}
	return false;
}

/* ---- noting ---- */

struct js *history_record_edit(struct node *n, const struct uuid *volume_id)
{
	if (history_record(n, volume_id))
		return js_copy(history_record(n, volume_id));
	struct js *record = js_object();
	js_set_u64(record, "volume_created_ms", incarnation_ms(job_volume_find(n, volume_id)));
	js_set_uuid(record, "node", node_id(n));
	js_set_uuid(record, "history", volume_id);
	return record;
}

int history_record_store(struct node *n, const struct uuid *volume_id, struct js *record,
			 struct node_why *why)
{
	char name[UUID_TEXT_LEN + 1];
	const struct document *d = document_find_id(node_facts(n), DOCUMENT_RESTORE, volume_id);
	if (d && js_equal(d->value, record)) {
		js_free(record);
		return 0;
	}
	int err = document_put(n, DOCUMENT_RESTORE, uuid_format(volume_id, name), record, d ? d->revision : 0,
			       why);
	return err == OXE_DIFFERS ? OXE_NOTREADY : err;
}

/* From now on, but after `earlier` whatever the clocks say. */
static void take_over(const struct node *n, struct js *record, struct history earlier)
{
	js_set_uuid(record, "history", &earlier.id);
	js_set_u64(record, "since_ms", u64_max(rt_wall_ns(node_rt(n)) / NS_PER_MS, earlier.since_ms + 1));
}

int history_note_restore(struct node *n, const struct uuid *volume_id, const char *target,
			 const struct backup_info *backup, uint64_t point_ms, struct node_why *why)
{
	struct history history;
	struct js *record = history_record_edit(n, volume_id);
	history_read(backup, &history);
	history.since_ms = u64_max(history.since_ms, backup->created_wall_ns / NS_PER_MS);
	take_over(n, record, history);
	js_set_bool(record, "was_filled", true);
	js_set_bool(record, "is_unused", true);
	js_set_uuid(record, "original", &backup->volume_id);
	if (backup_option_get(backup, BACKUP_OPTION_GROUP, (char[24]){0}, 24)) {
		struct js *run = js_object();
		js_set_text(run, "schedule", backup->schedule);
		js_set_text(run, "name", backup->name);
		js_set_u64(run, "point_ms", point_ms);
		js_set(record, "run", run);
	}
	if (claim_is_valid(backup->claim)) {
		struct js *source = js_object();
		js_set_text(source, "target", target);
		js_set_uuid(source, "volume", &backup->volume_id);
		js_set_text(source, "claim", backup->claim);
		js_set(record, "source", source);
	}
	return history_record_store(n, volume_id, record, why);
}

int history_note_standby(struct node *n, const struct job *job, struct node_why *why)
{
	struct volume_ref v;
	const int err =
		volume_resolve(n, uuid_format(&job->volume_id, (char[UUID_TEXT_LEN + 1]){0}), &v, why);
	if (err)
		return err;
	struct js *record = history_record_edit(n, &job->volume_id);
	js_set_uuid(record, "standby_job", &job->id);
	/* A restored metastore has forgotten the demotion, and with it which labels the other cluster went on from. */
	if (js_length(js_get(record, "targets")) && labels_of(n, &job->volume_id))
		js_set(record, "source_labels", js_copy(labels_of(n, &job->volume_id)));
	if (document_is(job->spec, "backup", v.name) || js_length(js_get(record, "targets")))
		js_set_bool(record, "follows_name", true);
	if (js_true(js_get(job->spec, "keep_id"))) {
		js_set_bool(record, "keeps_id", true);
		js_set_uuid(record, "pool", v.ops->is_cluster_wide ? &(struct uuid){0} : &v.local.p->id);
	}
	return history_record_store(n, &job->volume_id, record, why);
}

int history_note_name_follows(struct node *n, const struct uuid *volume_id, struct node_why *why)
{
	if (!history_record(n, volume_id))
		return 0;
	struct js *record = history_record_edit(n, volume_id);
	js_set_bool(record, "follows_name", true);
	return history_record_store(n, volume_id, record, why);
}

int history_note_clone(struct node *n, const struct uuid *volume_id, const char *snapshot_ref,
		       struct node_why *why)
{
	struct node_snapshot s;
	if (!document_count(node_facts(n), DOCUMENT_RESTORE))
		return 0;
	const int err = node_snapshot_get(n, snapshot_ref, &s, why);
	return err ?: history_note_copy(n, volume_id, &s.info.volume_id, why);
}

int history_note_copy(struct node *n, const struct uuid *volume_id, const struct uuid *origin_id,
		      struct node_why *why)
{
	const struct js *origin = history_record(n, origin_id);
	const struct document *job =
		js_true(js_get(origin, "keeps_id")) ? open_job(n, origin, "standby_job") : NULL;
	if (!job && !(job = open_job(n, origin, "rehearses")))
		return 0;
	struct js *record = history_record_edit(n, volume_id);
	js_set_text(record, "rehearses", job->name);
	return history_record_store(n, volume_id, record, why);
}

int history_note_promotion(struct node *n, const struct uuid *volume_id, struct node_why *why)
{
	struct history history;
	if (!history_of_volume(n, volume_id, &history))
		return 0;
	struct js *record = history_record_edit(n, volume_id);
	take_over(n, record, history);
	return history_record_store(n, volume_id, record, why);
}

/* A volume that was not restored continues the history of the claim's previous one, so that the two are not ambiguous. */
static void claim_set(const struct node *n, struct js *record, const char *claim)
{
	const struct js *previous = NULL;
	if (document_is(record, "claim", claim))
		return;
	document_for_each(d, node_facts(n), DOCUMENT_RESTORE)
	{
		if (document_is(d->value, "claim", claim) && !is_unseen_claim(d->value) &&
		    document_u64(d->value, "since_ms") >= document_u64(previous, "since_ms"))
			previous = d->value;
	}
	if (previous && !document_u64(record, "since_ms"))
		take_over(n, record,
			  (struct history){document_uuid(previous, "history"),
					   document_u64(previous, "since_ms")});
	js_set_text(record, "claim", claim);
}

int history_note_claim(struct node *n, const char *volume_ref, const char *claim, struct node_why *why)
{
	struct volume_ref v;
	struct node_why ignored;
	if (!claim_is_valid(claim) || !document_count(node_facts(n), DOCUMENT_TARGET))
		return 0;
	int err = node_facts_catch_up(n); /* the volume's primary has stored the record of a restore */
	if (err)
		return node_meta_away(n, why);
	if (volume_resolve(n, volume_ref, &v, &ignored) != 0 || !facts_volume(node_facts(n), &v.id))
		return 0;
	/* A copy of another driver's claim is made under a temporary one, and that driver may have left backups. */
	const char *previous = facts_volume(node_facts(n), &v.id)->claim;
	const bool is_rebound = *previous && strcmp(previous, claim) != 0;
	if (!is_rebound && !history_record(n, &v.id))
		return 0;
	struct js *record = history_record_edit(n, &v.id);
	/* What a populator has imported is no copy of what the claim had before. */
	if (is_rebound && !claim_is_populators(previous))
		js_set_bool(record, "was_filled", true);
	claim_set(n, record, claim);
	return history_record_store(n, &v.id, record, why);
}

int history_note_restore_into(struct node *n, const struct uuid *volume_id, const char *target,
			      const struct backup_info *backup, struct node_why *why)
{
	char id[UUID_TEXT_LEN + 1];
	const struct fact_volume *f = node_facts(n) ? facts_volume(node_facts(n), volume_id) : NULL;
	if (!f || !*f->claim || strcmp(f->claim, backup->claim) != 0 ||
	    uuid_equal(volume_id, &backup->volume_id) ||
	    js_length(js_get(history_record(n, volume_id), "targets")))
		return 0;
	const int err = history_note_restore(n, volume_id, target, backup, 0, why);
	return err ? err : history_note_claim(n, uuid_format(volume_id, id), backup->claim, why);
}

/* The record shares its lists with the table of facts, so this replaces the list. */
static void name_add(struct js *record, const char *list, const char *name)
{
	struct js *names = js_array();
	js_push_all(names, js_get(record, list));
	if (name && !js_has_text(names, name))
		js_push_text(names, name);
	js_set(record, list, names);
}

/* A lease's record outlives its holders. Writes without a lease are known only until the primary restarts or moves, and restoring too much
 * is the lesser harm. */
static void use_set(struct node *n, const struct uuid *volume_id, struct js *record)
{
	if (js_true(js_get(record, "is_unused")) &&
	    (node_lease(n, volume_id)->generation || engines_was_written(node_engines(n), volume_id)))
		js_set_bool(record, "is_unused", false);
}

int history_note_use(struct node *n, const char *volume_ref, struct node_why *why)
{
	struct volume_ref v;
	struct node_why ignored;
	if (!node_facts(n) || volume_resolve(n, volume_ref, &v, &ignored) != 0 ||
	    !(is_unseen_claim(history_record(n, &v.id)) ||
	      (history_is_standby(n, &v.id) && history_record(n, &v.id))))
		return 0;
	struct js *record = history_record_edit(n, &v.id);
	js_unset(record, "follows_name");
	if (is_unseen_claim(record))
		use_set(n, &v.id, record);
	return history_record_store(n, &v.id, record, why);
}

int history_note_backup(struct node *n, const char *target, const struct backup_info *backup,
			struct node_why *why)
{
	char id[UUID_TEXT_LEN + 1];
	struct volume_ref v;
	int err = volume_resolve(n, uuid_format(&backup->volume_id, id), &v, why);
	if (err)
		return err;
	struct js *record = history_record_edit(n, &backup->volume_id);
	js_set_uuid(record, "pool", v.ops->is_cluster_wide ? &(struct uuid){0} : &v.local.p->id);
	name_add(record, "targets", target);
	use_set(n, &backup->volume_id, record);
	if (*backup->claim)
		claim_set(n, record, backup->claim);
	return history_record_store(n, &backup->volume_id, record, why);
}

static bool has_reachable_replica(const struct node *n, const struct fact_view *view)
{
	for (uint32_t i = 0; i < view->count; i++) {
		const struct fact_pool *pool = facts_pool(node_facts(n), &view->pools[i]);
		if (view->roles[i] == VIEW_MEMBER && pool && pool_is_served(n, pool))
			return true;
	}
	return false;
}

int history_note_deletion(struct node *n, const char *volume_ref, struct node_why *why)
{
	struct volume_ref v;
	struct node_why ignored;
	if (!node_facts(n) || volume_resolve(n, volume_ref, &v, &ignored) != 0 || !history_record(n, &v.id))
		return 0;
	const struct fact_view *view = facts_view(node_facts(n), &v.id);
	if (!view || !is_live(facts_volume(node_facts(n), &v.id)) || has_reachable_replica(n, view))
		return history_note_use(n, volume_ref, why);
	/* Without these, the record goes with the volume and tells no target. If the deletion fails, the next backup sets them again. */
	struct js *record = history_record_edit(n, &v.id);
	js_set(record, "targets", js_null());
	js_set(record, "claim", js_null());
	js_unset(record, "keeps_id");
	return history_record_store(n, &v.id, record, why);
}

/* ---- upkeep ---- */

enum step {
	STEP_NONE,
	STEP_FORGET,
	STEP_DATE_DELETION,
	STEP_MARK_DELETED,
	STEP_UNDELETE,
	STEP_UNMARK_SOURCE
};

/* The backups of a claim's volume are of use only to a later claim of the same name. */
static void need_add(struct backups *b, struct uuid original_id, const struct uuid *heir_id,
		     struct js *needed)
{
	const struct facts *facts = node_facts(b->node);
	const struct document *original = document_find_id(facts, DOCUMENT_RESTORE, &original_id);
	const struct fact_volume *heir = facts_volume(facts, heir_id);
	if (!original || (*document_text(original->value, "claim") &&
			  !(heir && document_is(original->value, "claim", heir->claim))))
		return;
	const struct backup_protection own = backup_protection_of(b, heir_id);
	if (!own.wall_ns && !own.is_unreadable)
		js_set_bool(needed, original->name, true);
}

/* {ID: true} of the volumes whose backups are all that a volume restored from them, or a claim cloned from them, has so far. For js_free. */
static struct js *originals_needed(struct backups *b)
{
	struct js *needed = js_object();
	const struct fact_volume *f;
	if (!document_count(node_facts(b->node), DOCUMENT_RESTORE))
		return needed;
	document_for_each(d, node_facts(b->node), DOCUMENT_RESTORE)
	{
		const struct incarnation heir = volume_of(d);
		if (*document_text(d->value, "original") && exists(b->node, heir))
			need_add(b, document_uuid(d->value, "original"), &heir.id, needed);
	}
	list_for_each (f, &node_facts(b->node)->volumes, link)
		if (*f->claim && !uuid_is_nil(&f->origin_volume_id) && is_live(f))
			need_add(b, f->origin_volume_id, &f->id, needed);
	return needed;
}

/* What a revert has put into the trash comes back with the volume's id, but another time of creation. A local volume does not say where it
 * came from, and restoring too much is the lesser harm. */
static bool may_be_undeleted(struct node *n, const struct uuid *volume_id)
{
	const struct fact_volume *f = facts_volume(node_facts(n), volume_id);
	return f ? is_live(f) && !uuid_is_nil(&f->undeleted_from) : job_volume_exists(n, volume_id);
}

/* What this node has to do for a record. `needed` is from originals_needed(). */
static enum step step_of(struct node *n, const struct document *d, const struct js *needed)
{
	const struct incarnation volume = volume_of(d);
	const char *claim = document_text(d->value, "claim");
	const struct uuid pool_id = document_uuid(d->value, "pool");
	const bool has_lost_pool = !uuid_is_nil(&pool_id) && !facts_pool(node_facts(n), &pool_id);
	const bool outlasts =
		js_is_array(js_get(d->value, "targets")) || js_true(js_get(d->value, "keeps_id"));
	if (!*claim && (!outlasts || has_lost_pool)) {
		bool is_gone;
		const struct uuid last_node_id = document_uuid(d->value, "node");
		const struct uuid place = job_place_of(n, volume, &last_node_id, &is_gone);
		return is_gone && uuid_equal(&place, node_id(n)) ? STEP_FORGET : STEP_NONE;
	}
	if (!is_witness(n, d->value))
		return STEP_NONE;
	if (exists(n, volume) || may_be_undeleted(n, &volume.id) || js_get(needed, d->name)) {
		if (document_u64(d->value, "deleted_wall_ns"))
			return STEP_UNDELETE;
		return *claim && document_is(js_get(d->value, "source"), "claim", claim) ? STEP_UNMARK_SOURCE
											 : STEP_NONE;
	}
	if (!document_u64(d->value, "deleted_wall_ns"))
		return STEP_DATE_DELETION;
	return js_length(js_get(d->value, "targets")) && !is_unseen_claim(d->value) ? STEP_MARK_DELETED
										    : STEP_NONE;
}

/* As repo_deletion_set. False: it is to be tried again. `failed` has the targets that this round does not wait for again. */
static bool target_tell(struct backups *b, const char *name, const struct uuid *volume_id,
			uint64_t deleted_wall_ns, struct js *failed)
{
	struct objects_why said = {""};
	struct open_target *t;
	struct node_why why;
	if (!name || !target_document(b, name) || target_writable_check(b, name, &why) != 0)
		return true;
	if (js_get(failed, name))
		return false;
	const struct term term = term_held(b->node, volume_id);
	int err = target_visit(b, name, 0, &t, &why);
	if (!err)
		err = repo_deletion_set(t->public.target, volume_id, &term, deleted_wall_ns, &said);
	target_leave(t);
	if (err == OXE_REVOKED) /* F1: the volume lives on in another cluster */
		return true;
	if (err)
		js_set_bool(failed, name, true);
	else if (deleted_wall_ns)
		LOG_INFO("backup.deletion_noted", "the target has noted that the volume was deleted",
			 F_UUID("volume", volume_id), F_STR("target", name));
	return !err;
}

/* What fails is found again. */
static void step_take(struct backups *b, const struct uuid *volume_id, const struct js *needed,
		      struct js *failed)
{
	char name[UUID_TEXT_LEN + 1];
	struct node *n = b->node;
	struct node_why why;
	const struct document *d = document_find_id(node_facts(n), DOCUMENT_RESTORE, volume_id);
	const enum step step = d ? step_of(n, d, needed) : STEP_NONE;
	if (step == STEP_NONE)
		return;
	const uint64_t revision = d->revision;
	struct js *record = step == STEP_FORGET ? NULL : js_copy(d->value);
	bool has_changed = true;
	if (step == STEP_DATE_DELETION) {
		js_set_u64(record, "deleted_wall_ns", rt_wall_ns(node_rt(n)));
	} else if (step == STEP_MARK_DELETED || step == STEP_UNDELETE) {
		const bool is_undone = step == STEP_UNDELETE;
		const char *from = is_undone ? "told" : "targets", *to = is_undone ? "targets" : "told";
		const uint64_t deleted_ns = is_undone ? 0 : document_u64(record, "deleted_wall_ns");
		const struct js *targets = js_get(record, from);
		struct js *left = js_array();
		for (size_t i = 0; i < js_length(targets); i++) {
			if (target_tell(b, js_text(js_at(targets, i)), volume_id, deleted_ns, failed))
				name_add(record, to, js_text(js_at(targets, i)));
			else
				js_push_also(left, js_at(targets, i));
		}
		has_changed = !js_length(left) || js_length(left) < js_length(targets);
		if (!js_length(left))
			js_set_u64(record, "deleted_wall_ns", deleted_ns);
		js_set(record, from, left);
	} else if (step == STEP_UNMARK_SOURCE) {
		/* A deleted claim was restored by hand. Until its next backup, a later cluster needs the old ones. */
		const struct js *source = js_get(record, "source");
		const struct uuid source_id = document_uuid(source, "volume");
		has_changed = target_tell(b, document_text(source, "target"), &source_id, 0, failed);
		js_set(record, "source", js_null());
	}
	if (has_changed)
		(void)!document_put(n, DOCUMENT_RESTORE, uuid_format(volume_id, name), record, revision,
				    &why);
	else
		js_free(record);
}

/* The oldest record of a deleted volume, if there are too many. */
static const struct document *surplus_find(const struct node *n)
{
	const struct document *oldest = NULL;
	size_t count = 0;
	document_for_each(d, node_facts(n), DOCUMENT_RESTORE)
	{
		const uint64_t deleted_ns = document_u64(d->value, "deleted_wall_ns");
		count += deleted_ns != 0;
		if (deleted_ns && (!oldest || deleted_ns < document_u64(oldest->value, "deleted_wall_ns")))
			oldest = d;
	}
	return count > DELETED_MAX ? oldest : NULL;
}

static void upkeep_work(struct duty *duty, const struct uuid *unused)
{
	struct node *n = duty->node;
	struct id_list ids = {0};
	struct js *failed = js_object(), *needed = originals_needed(duty->ctx);
	struct node_why why;
	(void)unused;
	document_for_each(d, node_facts(n), DOCUMENT_RESTORE)
	{
		const struct incarnation volume = volume_of(d);
		id_push(&ids, &volume.id);
	}
	/* Twice, so that a deletion reaches the targets in the round that dates it. */
	for (size_t i = 0; i < 2 * ids.count && !node_is_stopping(n) && node_meta_is_usable(n); i++)
		step_take(duty->ctx, &ids.ids[i % ids.count], needed, failed);
	for (const struct document *d; (d = surplus_find(n)) != NULL;) {
		char name[FACT_KEY_SIZE];
		snprintf(name, sizeof(name), "%s", d->name);
		if (document_put(n, DOCUMENT_RESTORE, name, NULL, d->revision, &why) != 0)
			break;
	}
	duty->rest_ns = js_length(failed) ? RETRY_NS : REST_NS;
	js_free(failed);
	js_free(needed);
	free(ids.ids);
}

static void upkeep_find(struct duty *duty)
{
	/* A rename can be a deletion, so any change matters, but only while there are records. */
	duty->news = document_count(node_facts(duty->node), DOCUMENT_RESTORE)
			     ? NEWS_RECORDS | NEWS_PLACEMENT | NEWS_VOLUMES
			     : NEWS_OF(DOCUMENT_RESTORE);
	struct js *needed = originals_needed(duty->ctx);
	document_for_each(d, node_facts(duty->node), DOCUMENT_RESTORE)
	{
		if (step_of(duty->node, d, needed) != STEP_NONE) {
			duty_offer(duty, NULL, 0);
			break;
		}
	}
	js_free(needed);
}

void history_upkeep_start(struct backups *b)
{
	b->history_upkeep = (struct duty){
		"backup-history",  b, upkeep_find, upkeep_work, .news = NEWS_OF(DOCUMENT_RESTORE),
		.rest_ns = REST_NS};
	duty_start(b->node, &b->history_upkeep);
}
