/* backup_term.c: see backup_term.h. */
#include "control/backup/backup_term.h"

#include "backup/parallel.h"
#include "backup/repo/repo_point.h"
#include "base/log.h"
#include "base/uuid_derive.h"
#include "control/backup/backup_history.h"
#include "control/backup/backup_impl.h"
#include "control/cluster/cluster.h"
#include "control/record/labels.h"
#include "control/volume/volume_io.h"

#include <stdio.h>

#define READ_WIDTH  16u
#define REST_NS	    (15 * NS_PER_S)
#define SOURCE_GONE "the backup that it was promoted at is gone, so another is being made"
#define ERROR_SIZE  300
#define SWAP_TRIES  8u

/* ---- reading ---- */

/* Most clusters keep the default name, which tells no two sites apart. */
static struct term term_here(struct node *n, uint32_t number, uint32_t tag)
{
	char node[NODE_NAME_SIZE];
	struct node_cluster cluster;
	node_cluster_look(n, &cluster);
	const bool is_named = cluster.name && *cluster.name && strcmp(cluster.name, "oxbow") != 0;
	return term_new(number, is_named ? cluster.name : node_call(n, node_id(n), node), tag);
}

struct term term_held(struct node *n, const struct uuid *volume_id)
{
	const struct term term = term_parse(document_text(history_record(n, volume_id), "term"));
	return term.number || !node_facts(n) ? term : term_here(n, 1, 0);
}

struct term term_next(struct node *n, const struct uuid *volume_id, const struct term *log,
		      const struct uuid *request_id)
{
	const uint32_t tag = (uint32_t)uuid_hash(request_id);
	const struct term own = term_held(n, volume_id);
	if (own.number > 1 && own.tag == tag && term_may_write(&own, log))
		return own;
	return term_here(n, (uint32_t)u64_max(u64_max(log->number, own.number), 1) + 1, tag);
}

bool term_is_lost(struct node *n, const struct uuid *volume_id, struct term_loss *out)
{
	const struct js *record = history_record(n, volume_id), *taken = js_get(record, "taken");
	const struct term own = term_parse(document_text(record, "term"));
	struct term_loss loss = {.term = term_parse(document_text(taken, "term")),
				 .wall_ns = document_u64(taken, "wall_ns")};
	if (!js_u64(js_get(taken, "later_bytes"), &loss.later_bytes))
		loss.later_bytes = UINT64_MAX;
	snprintf(loss.target, sizeof(loss.target), "%s", document_text(taken, "target"));
	if (out)
		*out = loss;
	return !term_may_write(&own, &loss.term) &&
	       document_find(node_facts(n), DOCUMENT_TARGET, loss.target);
}

const struct js *term_taken(struct node *n, const struct uuid *volume_id)
{
	const struct document *d = document_find_id(node_facts(n), DOCUMENT_RESTORE, volume_id);
	const struct js *taken = d ? js_get(d->value, "taken") : nullptr;
	return js_is_object(taken) && term_is_lost(n, volume_id, nullptr) ? taken : nullptr;
}

struct js *term_show(struct node *n, const struct uuid *volume_id)
{
	struct term_loss loss;
	if (!node_facts(n))
		return js_null();
	const struct term own = term_parse(document_text(history_record(n, volume_id), "term"));
	const bool is_lost = term_is_lost(n, volume_id, &loss);
	if (!is_lost && own.number < 2)
		return js_null();
	struct js *o = js_object();
	js_set_text(o, "cluster", is_lost ? loss.term.cluster : own.cluster);
	js_set_bool(o, "is_this_cluster", !is_lost);
	js_set_time(o, "time", is_lost ? loss.wall_ns : 0);
	return o;
}

const char *term_pending(struct node *n, const struct uuid *volume_id, const char **target)
{
	const struct js *due = js_get(history_record(n, volume_id), "take_over");
	*target = document_text(due, "target");
	return document_find(node_facts(n), DOCUMENT_TARGET, *target) && job_volume_exists(n, volume_id)
		       ? document_text(due, "error")
		       : NULL;
}

/* ---- taking a term ---- */

static struct js *record_with_term(struct node *n, const struct uuid *volume_id, const struct term *term)
{
	struct js *record = history_record_edit(n, volume_id);
	js_set_text(record, "term", term_format(term, (char[TERM_TEXT_SIZE]){0}));
	js_set(record, "take_over", js_null());
	return record;
}

int term_take(struct node *n, const struct uuid *volume_id, const struct term *term, struct node_why *why)
{
	return history_record_store(n, volume_id, record_with_term(n, volume_id, term), why);
}

int term_recall(struct node *n, const struct uuid *volume_id, const char *target, const struct term *term,
		struct node_why *why)
{
	struct js *record = record_with_term(n, volume_id, term), *targets = js_array();
	js_push_all(targets, js_get(record, "targets"));
	if (!js_has_text(targets, target))
		js_push_text(targets, target);
	js_set(record, "targets", targets);
	if (term_parse(document_text(js_get(record, "taken"), "term")).number < term->number)
		js_unset(record, "taken");
	LOG_WARN("volume.term_recalled",
		 "the metastore had forgotten that this cluster has promoted the volume",
		 F_UUID("volume", volume_id), F_STR("target", target));
	return history_record_store(n, volume_id, record, why);
}

static void take_over_name(struct repo_take_over *t)
{
	snprintf(t->name, sizeof(t->name), BACKUP_ORIGIN_TAKE_OVER "-%.8s",
		 uuid_format(&t->id, (char[UUID_TEXT_LEN + 1]){0}));
}

int term_take_over(struct node *n, const struct uuid *volume_id, const char *target, struct repo_take_over *t,
		   struct node_why *why)
{
	struct js *record = record_with_term(n, volume_id, &t->term), *due = js_object();
	t->id = uuid_derive(&t->snapshot_id);
	take_over_name(t);
	js_set_text(due, "target", target);
	js_set_uuid(due, "id", &t->id);
	js_set_uuid(due, "source", &t->source.id);
	js_set_u64(due, "source_created_ms", incarnation_ms(t->source));
	js_set_uuid(due, "content", &t->snapshot_id);
	js_set_u64(due, "wall_ns", t->wall_ns);
	js_set_u64(due, "point_ms", t->point_ms);
	js_set(record, "take_over", due);
	js_unset(record, "taken"); /* if a restored metastore has forgotten the demotion */
	js_set_u64(record, "promoted_ms", t->wall_ns / NS_PER_MS);
	return history_record_store(n, volume_id, record, why);
}

/* `error` NULL: the record is no longer due. */
static int announcement_note(struct node *n, const struct uuid *volume_id, const struct uuid *id,
			     const char *error, struct node_why *why)
{
	char text[ERROR_SIZE];
	const struct js *due = js_get(history_record(n, volume_id), "take_over");
	const struct uuid due_id = document_uuid(due, "id");
	if (!uuid_equal(&due_id, id))
		return 0;
	struct js *record = history_record_edit(n, volume_id), *next = error ? js_copy(due) : js_null();
	if (error) {
		text_utf8(text, sizeof(text), error);
		js_set_text(next, "error", text);
	}
	js_set(record, "take_over", next);
	return history_record_store(n, volume_id, record, why);
}

int term_announce(struct backup_target *target, const struct uuid *volume_id, struct node_why *why)
{
	struct open_target *t = container_of(target, struct open_target, public);
	struct node *n = t->backups->node;
	const struct js *due = js_get(history_record(n, volume_id), "take_over");
	if (!document_is(due, "target", target->name))
		return 0;
	struct repo_take_over record = {.term = term_held(n, volume_id),
					.id = document_uuid(due, "id"),
					.snapshot_id = document_uuid(due, "content"),
					.wall_ns = document_u64(due, "wall_ns"),
					.point_ms = document_u64(due, "point_ms"),
					.source = incarnation_of_ms(document_uuid(due, "source"),
								    document_u64(due, "source_created_ms"))};
	struct objects_why said = {""};
	take_over_name(&record);
	int err = target_writable_check(t->backups, target->name, why);
	/* Only a promotion that is stored late has to tell by the clocks which points came before it. */
	const bool is_in_time = t->run && strcmp(job_of(t->run)->kind, "standby") == 0;
	const uint64_t until_ms =
		is_in_time ? POINT_LATEST : u64_max(record.wall_ns / NS_PER_MS, record.point_ms);
	if (!err)
		err = target_failed(t,
				    repo_points_end(target->target, volume_id, &record.term, until_ms, &said),
				    &said, why);
	if (!err)
		err = target_failed(t, repo_take_over(target->target, volume_id, &record, &said), &said, why);
	if (err && err != OXE_REVOKED && err != OXE_NOENT) {
		char *cause = err == OXE_ROFS ? mem_printf("%s; %s", why->message, why->hint)
					      : mem_strdup(why->message);
		(void)!announcement_note(n, volume_id, &record.id, cause, &(struct node_why){0});
		free(cause);
		return err == OXE_DIFFERS ? OXE_NOTREADY : err;
	}
	/* Without its source there is no record to make, and only a backup brings the term. */
	if (err == OXE_NOENT && !(t->run && strcmp(job_of(t->run)->kind, "backup") == 0))
		return announcement_note(n, volume_id, &record.id, SOURCE_GONE, why);
	if (err == OXE_REVOKED && term_refused(target, volume_id, err, why) != OXE_BUSY)
		return OXE_NOTREADY;
	return announcement_note(n, volume_id, &record.id, NULL, why);
}

/* ---- losing it ---- */

static uint64_t term_began_ns(const struct backup_list *list, const struct term *log)
{
	for (size_t i = 0; i < list->count; i++) {
		const struct term term = term_of_backup(&list->backups[i]);
		if (term_equal(&term, log))
			return backup_option_get(&list->backups[i], BACKUP_OPTION_BEFORE_POINTS, (char[2]){0},
						 2)
				       ? list->backups[i].finished_wall_ns
				       : list->backups[i].created_wall_ns;
	}
	return 0;
}

static bool is_new_loss(struct node *n, const struct uuid *volume_id, const struct term_loss *found)
{
	struct term_loss known;
	const struct term own = term_held(n, volume_id);
	/* A listing may be older than what is known, so only a promotion or a demotion ends a loss. */
	if (term_may_write(&own, &found->term) ||
	    (term_is_lost(n, volume_id, &known) && found->term.number <= known.term.number))
		return false;
	/* A standby has lost nothing, nor has a cluster that only reads these backups. */
	return job_volume_exists(n, volume_id) &&
	       (last_document(n, volume_id, found->target) ||
		js_length(js_get(history_record(n, volume_id), "targets")));
}

static int loss_note(struct node *n, const struct uuid *volume_id, const struct term_loss *found,
		     struct node_why *why)
{
	if (!is_new_loss(n, volume_id, found))
		return 0;
	const bool was_lost = term_is_lost(n, volume_id, nullptr);
	struct js *record = history_record_edit(n, volume_id), *taken = js_object();
	js_set_text(taken, "target", found->target);
	js_set_text(taken, "term", term_format(&found->term, (char[TERM_TEXT_SIZE]){0}));
	js_set_text(taken, "cluster", found->term.cluster);
	js_set_u64(taken, "wall_ns", found->wall_ns);
	const struct js *boots = js_get(term_taken(n, volume_id), "boots");
	js_set(taken, "boots", boots ? js_copy(boots) : node_holder_boots(n, volume_id));
	js_set(record, "taken", taken);
	const int err = history_record_store(n, volume_id, record, why);
	if (!err && !was_lost)
		LOG_ERROR("volume.taken_over",
			  "another cluster has taken the volume over, so this one admits no new writer, and "
			  "cannot back it up",
			  F_UUID("volume", volume_id), F_STR("target", found->target),
			  F_STR("cluster", found->term.cluster));
	return err;
}

static struct term_loss loss_of(const struct backup_target *t, const struct backup_list *list)
{
	struct term_loss found = {.term = term_of_list(list)};
	found.wall_ns = term_began_ns(list, &found.term);
	memcpy(found.target, t->name, sizeof(found.target));
	return found;
}

int term_observe(struct backup_target *t, const struct uuid *volume_id, const struct backup_list *list,
		 struct node_why *why)
{
	struct node *n = container_of(t, struct open_target, public)->backups->node;
	const struct term_loss found = loss_of(t, list);
	if (is_new_loss(n, volume_id, &found))
		(void)!inventory_terms_recall(t); /* or a later look ends the loss */
	return loss_note(n, volume_id, &found, why);
}

int term_refresh(struct backups *b, const struct uuid *volume_id, struct node_why *why)
{
	char id[UUID_TEXT_LEN + 1], target[POOL_NAME_MAX + 1] = "";
	int last_err = 0;
	for (const char *next; (next = backup_target_next(b, target)) != NULL;) {
		snprintf(target, sizeof(target), "%s", next);
		if (!last_document(b->node, volume_id, target) &&
		    !history_has_target(history_record(b->node, volume_id), target))
			continue;
		struct backup_list list = {0};
		struct open_target *t;
		int err = target_visit(b, target, 0, &t, why);
		if (!err)
			err = catalog_list(t, uuid_format(volume_id, id), &list, why);
		if (!err)
			err = term_observe(&t->public, volume_id, &list, why);
		backup_list_free(&list);
		target_leave(t);
		last_err = err ? err : last_err;
	}
	return last_err;
}

int term_refused(struct backup_target *target, const struct uuid *volume_id, int err, struct node_why *why)
{
	struct open_target *t = container_of(target, struct open_target, public);
	char id[UUID_TEXT_LEN + 1], name[BACKUP_NAME_SIZE];
	struct backup_list list;
	struct node_why cause;
	if (err != OXE_REVOKED)
		return err;
	err = catalog_list(t, uuid_format(volume_id, id), &list, &cause);
	if (!err)
		err = term_observe(target, volume_id, &list, &cause);
	const struct term own = term_held(t->backups->node, volume_id), log = term_of_list(&list);
	backup_list_free(&list);
	if (!err && own.number > 1 && term_equal(&own, &log))
		err = why_set(&cause, OXE_NOTREADY, "the metastore had forgotten the volume's promotion");
	if (err) {
		*why = cause;
		return OXE_NOTREADY;
	}
	cause = *why;
	why_set(why, OXE_BUSY, "%s", cause.message);
	why_hint(why,
		 "only the cluster that has the volume now changes its backups; see 'oxbow status' for %s",
		 *history_volume_name(t->backups->node, volume_id, name) ? name : id);
	return OXE_BUSY;
}

int term_resign(struct backups *b, const struct uuid *volume_id, struct node_why *why)
{
	char target[POOL_NAME_MAX + 1] = "";
	struct js *record = history_record_edit(b->node, volume_id);
	static const char *const ended[] = {"take_over", "taken", "targets"};
	for (size_t i = 0; i < ARRAY_COUNT(ended); i++)
		js_set(record, ended[i], js_null());
	const struct js *labels = labels_of(b->node, volume_id); /* the other cluster goes on from these */
	js_set(record, "source_labels", labels ? js_copy(labels) : js_object());
	js_unset(record, "backup_labels");
	int err = history_record_store(b->node, volume_id, record, why);
	for (const char *next; !err && (next = backup_target_next(b, target)) != NULL;) {
		snprintf(target, sizeof(target), "%s", next);
		err = last_forget(b, volume_id, target, why);
	}
	return err;
}

/* ---- the primary's duty: how much a volume that was taken over has that no backup has ---- */

static void later_count(struct duty *duty, const struct uuid *volume_id)
{
	struct node *n = duty->node;
	struct term_loss loss;
	struct volume_io io;
	struct node_why why;
	uint64_t bytes;
	const uint64_t began_ns = rt_now_ns(node_rt(n));
	const struct document *last =
		term_is_lost(n, volume_id, &loss) ? last_document(n, volume_id, loss.target) : NULL;
	const struct js *record = last ? last->value : NULL;
	const struct uuid base_id =
		document_uuid(record, js_get(record, "snapshot") ? "snapshot" : "kept_snapshot");
	if (uuid_is_nil(&base_id) || volume_io_open(n, volume_id, &io, &why) != 0 || volume_io_is_marked(&io))
		return;
	const int err = volume_io_changes_count(&io, &base_id, UINT64_MAX, &bytes);
	/* That reads all of the volume's map, so a large one is counted less often. */
	duty->rest_ns += 20 * (rt_now_ns(node_rt(n)) - began_ns);
	if (err || !term_is_lost(n, volume_id, &loss) || loss.later_bytes == bytes)
		return;
	struct js *next = history_record_edit(n, volume_id);
	struct js *taken = js_copy(js_get(next, "taken")); /* which the table of facts shares */
	js_set_u64(taken, "later_bytes", bytes);
	js_set(next, "taken", taken);
	(void)!history_record_store(n, volume_id, next, &why); /* the next count repeats it */
}

static void later_find(struct duty *duty)
{
	struct term_loss loss;
	struct uuid id;
	document_for_each(d, node_facts(duty->node), DOCUMENT_RESTORE)
	{
		if (js_is_object(js_get(d->value, "taken")) && uuid_parse(d->name, &id) == 0 &&
		    term_is_lost(duty->node, &id, &loss) && job_volume_exists(duty->node, &id))
			duty_offer(duty, &id, loss.later_bytes != UINT64_MAX);
	}
	duty->rest_ns = duty->offer_count ? REST_NS : NS_PER_S;
}

/* ---- each node's: which local volumes admit no new writer, also after a restart without the metastore ---- */

/* {VOLUME: its "taken"}, for js_free. */
static struct js *superseded_locals(struct node *n)
{
	struct js *volumes = js_object();
	document_for_each(d, node_facts(n), DOCUMENT_RESTORE)
	{
		struct uuid id;
		if (!js_is_object(js_get(d->value, "taken")) || uuid_parse(d->name, &id) != 0 ||
		    facts_volume(node_facts(n), &id) || !term_taken(n, &id))
			continue;
		struct js *taken = js_copy(term_taken(n, &id));
		js_unset(taken, "later_bytes");
		js_set(volumes, d->name, taken);
	}
	return volumes;
}

static void superseded_keep(struct duty *duty, const struct uuid *)
{
	node_superseded_keep(duty->node, superseded_locals(duty->node));
}

static void superseded_find(struct duty *duty)
{
	struct js *volumes = superseded_locals(duty->node);
	if (!node_superseded_are_kept(duty->node, volumes))
		duty_offer(duty, nullptr, 0);
	js_free(volumes);
}

/* The clients of a machine that has just started are new, even if the loss was noted with its new boot. */
void terms_first_read_end(struct node *n)
{
	char own[UUID_TEXT_LEN + 1];
	struct id_list held = {};
	uuid_format(node_id(n), own);
	if (node_follows_reboot(n) && document_count(node_facts(n), DOCUMENT_RESTORE))
		(void)!node_facts_catch_up(n);
	document_for_each(d, node_follows_reboot(n) ? node_facts(n) : nullptr, DOCUMENT_RESTORE)
	{
		struct uuid id;
		if (js_text(js_get(js_get(js_get(d->value, "taken"), "boots"), own)) &&
		    uuid_parse(d->name, &id) == 0)
			id_push(&held, &id);
	}
	for (const struct uuid *id = held.ids; id < held.ids + held.count; id++) {
		int err = OXE_NOTREADY;
		for (unsigned i = 0;
		     err == OXE_NOTREADY && i < SWAP_TRIES && js_get(term_taken(n, id), "boots"); i++) {
			struct js *record = history_record_edit(n, id), *taken = js_copy(term_taken(n, id)),
				  *boots = js_copy(js_get(taken, "boots"));
			js_set_bool(boots, own, false);
			js_set(taken, "boots", boots);
			js_set(record, "taken", taken);
			err = history_record_store(n, id, record, &(struct node_why){});
		}
	}
	free(held.ids);
	node_superseded_were_read(n);
}

/* ---- another of the primary's: the backup that takes the place of a promotion's record ---- */

static bool needs_backup(struct node *n, const struct uuid *volume_id, const char **target)
{
	const char *cause = term_pending(n, volume_id, target);
	return cause && strcmp(cause, SOURCE_GONE) == 0;
}

/* It has no origin, because the backups of a takeover count as one instant of a group. A failure is found again. */
static void substitute_begin(struct duty *duty, const struct uuid *volume_id)
{
	char volume[UUID_TEXT_LEN + 1], target[POOL_NAME_MAX + 1];
	struct repo_take_over record = {.id = rt_random_uuid(node_rt(duty->node))};
	const char *due_target;
	struct node_why why;
	bool created;
	if (!needs_backup(duty->node, volume_id, &due_target) ||
	    backup_source_check(duty->ctx, volume_id, NULL, &why) != 0)
		return;
	snprintf(target, sizeof(target), "%s", due_target);
	take_over_name(&record);
	const struct backup_request request = {.id = record.id,
					       .volume = uuid_format(volume_id, volume),
					       .name = record.name,
					       .target = target,
					       .returns_at_once = true};
	(void)!backup_create(duty->ctx, &request, &created, &why);
}

static void substitutes_find(struct duty *duty)
{
	const char *target;
	struct uuid id;
	document_for_each(d, node_facts(duty->node), DOCUMENT_RESTORE)
	{
		if (js_is_object(js_get(d->value, "take_over")) && uuid_parse(d->name, &id) == 0 &&
		    needs_backup(duty->node, &id, &target))
			duty_offer(duty, &id, 0);
	}
	duty->rest_ns = duty->offer_count ? REST_NS : NS_PER_S;
}

/* ---- the leader's duty ---- */

struct reading {
	struct node *node;
	struct backup_target *target;
	const struct id_list *volumes;
	struct term_loss *found;
};

static int term_read(void *ctx, size_t index, struct objects_why *why)
{
	const struct reading *r = ctx;
	struct backup_list list;
	if (node_is_stopping(r->node))
		return OXE_SHUTDOWN;
	const int err = target_list(r->target->target, &r->volumes->ids[index], &list, why);
	if (!err)
		r->found[index] = loss_of(r->target, &list);
	backup_list_free(&list);
	return err == OXE_CORRUPT || err == OXE_VERSION ? 0 : err; /* its check reports that */
}

int terms_read(struct backup_target *t, const struct id_list *volumes)
{
	struct reading r = {container_of(t, struct open_target, public)->backups->node, t, volumes,
			    mem_zalloc((volumes->count + 1) * sizeof(*r.found))};
	int err = parallel_run(volumes->count, READ_WIDTH, term_read, &r, &(struct objects_why){""});
	bool has_loss = false;
	for (size_t i = 0; i < volumes->count; i++)
		has_loss |= is_new_loss(r.node, &volumes->ids[i], &r.found[i]);
	if (has_loss)
		(void)!inventory_terms_recall(t); /* or a later look ends the loss */
	for (size_t i = 0; i < volumes->count; i++) {
		const int note_err = loss_note(r.node, &volumes->ids[i], &r.found[i], &(struct node_why){});
		err = err ?: note_err;
	}
	free(r.found);
	return err;
}

/* Of the volumes that have backups there, or with `pending` of those whose promotion it lacks. */
static struct id_list volumes_of_target(struct node *n, const char *target, bool pending)
{
	struct id_list ids = {0};
	document_for_each(d, node_facts(n), pending ? DOCUMENT_RESTORE : DOCUMENT_LAST_BACKUP)
	{
		struct uuid id = document_uuid(d->value, "volume");
		const char *its = document_text(d->value, "target");
		if (pending && (uuid_parse(d->name, &id) != 0 || !term_pending(n, &id, &its)))
			continue;
		if (!target || strcmp(its, target) == 0)
			id_push(&ids, &id);
	}
	return ids;
}

/* False: the terms are still to be read. */
static bool target_attend(struct backups *b, const char *name, bool reads)
{
	struct id_list due = volumes_of_target(b->node, name, true);
	struct id_list unread = reads ? volumes_of_target(b->node, name, false) : (struct id_list){0};
	struct open_target *t = NULL;
	struct node_why why;
	int err = due.count || unread.count ? target_visit(b, name, 0, &t, &why) : 0;
	if (t)
		err = terms_read(&t->public, &unread);
	for (size_t i = 0; t && i < due.count && !node_is_stopping(b->node); i++)
		if (job_error_is_temporary(term_announce(&t->public, &due.ids[i], &why)))
			break;
	target_leave(t);
	free(unread.ids);
	free(due.ids);
	return !err;
}

static void terms_work(struct duty *duty, const struct uuid *unused)
{
	struct backups *b = duty->ctx;
	char target[POOL_NAME_MAX + 1] = "";
	struct js *unread = js_object();
	(void)unused;
	for (const char *next; !node_is_stopping(b->node) && (next = backup_target_next(b, target));) {
		snprintf(target, sizeof(target), "%s", next);
		if (!target_attend(b, target, !b->unread_terms || js_get(b->unread_terms, target)))
			js_set_bool(unread, target, true);
	}
	js_free(b->unread_terms);
	b->unread_terms = unread;
}

static void terms_find(struct duty *duty)
{
	const struct backups *b = duty->ctx;
	if (!node_leads(b->node))
		return;
	struct id_list due = volumes_of_target(b->node, NULL, true);
	if (due.count || !b->unread_terms || js_length(b->unread_terms))
		duty_offer(duty, NULL, 0);
	free(due.ids);
}

void terms_start(struct backups *b)
{
	b->terms = (struct duty){"backup-terms",
				 b,
				 terms_find,
				 terms_work,
				 .news = NEWS_PLACEMENT | NEWS_OF(DOCUMENT_RESTORE),
				 .rest_ns = REST_NS};
	duty_start(b->node, &b->terms);
	b->later_writes =
		(struct duty){"later-writes", b, later_find, later_count, .news = NEWS_OF(DOCUMENT_RESTORE)};
	duty_start(b->node, &b->later_writes);
	b->superseded = (struct duty){"superseded-volumes", b, superseded_find, superseded_keep,
				      .news = NEWS_OF(DOCUMENT_RESTORE) | NEWS_OF(DOCUMENT_TARGET)};
	duty_start(b->node, &b->superseded);
	b->substitutes = (struct duty){"take-over-backups", b, substitutes_find, substitute_begin,
				       .news = NEWS_OF(DOCUMENT_RESTORE)};
	duty_start(b->node, &b->substitutes);
}
