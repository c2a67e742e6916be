/*
 * backup_claim.c: see backup_claim.h.
 *
 * Longhorn's format has no index of claims, and that of Oxbow's may have gaps. So a survey reads the whole target, and claims that come
 * together share it. It says only which volumes to look at: their backups are read anew for each answer.
 */
#include "control/backup/backup_claim.h"

#include "control/backup/backup_history.h"
#include "control/backup/backup_impl.h"
#include "control/backup/backup_term.h"
#include "control/cluster/cluster.h"
#include "control/csi_names.h"

#define SURVEY_KEEP_NS	       (60 * NS_PER_S)
#define SURVEY_INDEXED_KEEP_NS (3600 * NS_PER_S) /* the index has all that came since */
#define ACTIVE_PATIENCE_NS     (3 * NS_PER_S)
#define HEAD_BYTES	       2048u
#define EXT4_MAGIC_OFFSET      1080

/* ---- finding a claim's volumes ---- */

static uint64_t first_asked_ns(struct claim_survey *s, const struct uuid *request_id, uint64_t now_ns)
{
	for (size_t i = 0; i < u64_min(s->request_count, ARRAY_COUNT(s->requests)); i++)
		if (uuid_equal(&s->requests[i].id, request_id))
			return s->requests[i].first_ns;
	s->requests[s->request_count++ % ARRAY_COUNT(s->requests)] =
		(struct claim_request){*request_id, now_ns};
	return now_ns;
}

/* With the survey's lock. */
static int survey_refresh(struct open_target *t, const char *claim, uint64_t asked_ns,
			  struct objects_why *said)
{
	struct claim_survey *s = &t->backups->survey;
	struct rt *rt = node_rt(t->backups->node);
	const struct document *d = target_document(t->backups, t->public.name);
	const uint64_t revision = d ? d->revision : 0, now_ns = rt_now_ns(rt);
	const bool has_index = t->public.target->format == TARGET_OXBOW;
	/* The claim's first backup may have been made a moment before the claim was created. */
	const bool may_lack_claim = !has_index && !js_get(s->claims, claim) && s->began_ns < asked_ns;
	if (s->volume_count && s->target_revision == revision && !may_lack_claim &&
	    now_ns - s->ended_ns < (has_index ? SURVEY_INDEXED_KEEP_NS : SURVEY_KEEP_NS))
		return 0;

	struct backup_list volumes;
	int err = target_list_volumes(t->public.target, &volumes, said);
	js_free(s->claims);
	s->claims = js_object();
	for (size_t i = 0; !err && i < volumes.count; i++) {
		char id[UUID_TEXT_LEN + 1];
		const struct backup_info *b = &volumes.backups[i];
		if (!claim_is_valid(b->claim))
			continue;
		if (!js_get(s->claims, b->claim))
			js_set(s->claims, b->claim, js_array());
		js_push_text(js_get(s->claims, b->claim), uuid_format(&b->volume_id, id));
	}
	s->target_revision = revision;
	s->began_ns = now_ns;
	s->ended_ns = rt_now_ns(rt);
	s->volume_count = err ? 0 : volumes.count + volumes.unreadable_count;
	s->has_unreadable = volumes.unreadable_count > 0;
	s->unreadable_why = volumes.unreadable_why;
	backup_list_free(&volumes);
	return err;
}

/* All backups of the volumes that may have had the claim, each volume's together and by age. Free `out` in any case. */
static int backups_gather(struct open_target *t, const char *claim, uint64_t asked_ns, bool may_be_empty,
			  struct backup_list *out, struct node_why *why)
{
	struct claim_survey *s = &t->backups->survey;
	struct target *target = t->public.target;
	struct objects_why said = {""};
	struct js *ids = js_array();
	fmutex_lock(&s->lock);
	int err = survey_refresh(t, claim, asked_ns, &said);
	const bool is_empty = !s->volume_count;
	js_push_all(ids, js_get(s->claims, claim));
	*out = (struct backup_list){.unreadable_count = s->has_unreadable && !js_length(ids),
				    .unreadable_why = s->unreadable_why};
	fmutex_unlock(&s->lock);

	/* The index also knows which unreadable volumes are other claims'. */
	if (!err && target->format == TARGET_OXBOW)
		err = target_list_indexed(target, claim, out, &said);
	if (!err && out->unreadable_count)
		err = objects_fail(&said, OXE_CORRUPT, "records that may be this claim's cannot be read: %s",
				   out->unreadable_why.text);
	for (size_t i = 0; !err && i < js_length(ids); i++) {
		struct backup_list more = {0};
		struct uuid id;
		bool is_listed = false;
		err = uuid_parse(js_text(js_at(ids, i)), &id);
		for (size_t k = 0; !err && k < out->count; k++)
			is_listed |= uuid_equal(&out->backups[k].volume_id, &id);
		if (!err && !is_listed)
			err = target_list(target, &id, &more, &said);
		for (size_t k = 0; !err && k < more.count; k++)
			err = backup_list_add(out, &more.backups[k], &said);
		backup_list_free(&more);
	}
	js_free(ids);
	if (err || !is_empty || may_be_empty)
		return target_failed(t, err, &said, why);
	/* Adding a target at a mistyped URL, or on a mount point with nothing mounted, makes an empty one. */
	why_set(why, OXE_BUSY,
		"target %s has no backups at all, so %.200s may be the wrong place, or not mounted",
		t->public.name, objects_url(t->store));
	why_hint(why, "if nothing was ever backed up, leave restore.fromTarget and standby.fromTarget unset "
		      "until the first backup");
	return OXE_BUSY;
}

/* ---- choosing ---- */

/* `last` is the last backup that its volume made under the claim. */
static int deletion_find(struct open_target *t, const struct backup_info *last, uint64_t before_wall_ns,
			 bool *is_deleted, struct node_why *why)
{
	struct objects_why said = {""};
	uint64_t deleted_ns = 0;
	int err = 0;
	*is_deleted = history_claim_has_ended(t->backups->node, last);
	if (!*is_deleted && t->public.target->format == TARGET_OXBOW)
		err = repo_deletion_get(t->public.target, &last->volume_id, &deleted_ns, &said);
	*is_deleted |= deleted_ns > last->created_wall_ns && deleted_ns < before_wall_ns;
	return target_failed(t, err, &said, why);
}

/* Of each volume that may still have the claim, its latest backup: an unfinished one only if there is no other. Free `out` in any case. */
static int holders_gather(struct open_target *t, const char *claim, const struct backup_list *list,
			  uint64_t before_wall_ns, struct backup_list *out, struct node_why *why)
{
	struct objects_why said = {""};
	int err = 0;
	for (size_t first = 0, end = 0; !err && first < list->count; first = end) {
		const struct uuid *volume_id = &list->backups[first].volume_id;
		const struct backup_info *latest = NULL;
		bool has_moved = false, is_deleted;
		for (; end < list->count && uuid_equal(&list->backups[end].volume_id, volume_id); end++) {
			const struct backup_info *b = &list->backups[end];
			if (!*b->claim)
				continue;
			/* What a volume held under another claim is never given to this one. */
			has_moved = strcmp(b->claim, claim) != 0;
			if (!has_moved && (b->is_complete || !latest))
				latest = b;
		}
		if (!latest || has_moved)
			continue;
		err = deletion_find(t, latest, before_wall_ns, &is_deleted, why);
		if (!err && !is_deleted)
			err = target_failed(t, backup_list_add(out, latest, &said), &said, why);
	}
	return err;
}

/* The latest backup of the one volume that stands for the claim. It points into `holders`, which is to be freed in any case. NULL: none does. */
static int latest_choose(struct open_target *t, const char *claim, const struct backup_list *list,
			 uint64_t before_wall_ns, struct backup_list *holders, const struct backup_info **out,
			 struct node_why *why)
{
	*out = NULL;
	int err = holders_gather(t, claim, list, before_wall_ns, holders, why);
	for (size_t i = 0; !err && i < holders->count; i++) {
		const struct backup_info *latest = &holders->backups[i];
		if (history_is_superseded(list, &latest->volume_id, claim)) {
			if (history_is_superseded(holders, &latest->volume_id, claim))
				continue;
			/* An undelete only removes a mark, so it leaves the same objects as a restore in another cluster and a deletion there. */
			why_set(why, OXE_BUSY,
				"the claim's last volume was deleted, but an earlier one, %s, may have been "
				"undeleted",
				latest->volume_name);
			why_hint(why,
				 "restore one of 'oxbow backup list %.120s' by hand, or list the claim in "
				 "restore.except",
				 claim);
			return OXE_BUSY;
		}
		if (latest->is_log_damaged)
			return why_set(why, OXE_BUSY, BACKUP_LOG_DAMAGED_FORMAT, latest->volume_name);
		if (*out && (*out)->is_complete && latest->is_complete) {
			why_set(why, OXE_BUSY,
				"several volumes in target %s had this claim, and neither replaced the "
				"other: %s and %s",
				t->public.name, (*out)->volume_name, latest->volume_name);
			why_hint(why, "see 'oxbow backup list %.200s'", claim);
			return OXE_BUSY;
		}
		if (!*out || latest->is_complete)
			*out = latest;
	}
	return err;
}

static int usable_check(struct open_target *t, const struct backup_info *b, struct node_why *why)
{
	const struct document *target = target_document(t->backups, t->public.name);
	struct history history;
	if (!b->is_complete)
		return why_set(why, OXE_BUSY, "backup %s@%s did not finish, and there is no complete one",
			       b->volume_name, b->name);
	if (b->damaged_bytes)
		return why_set(why, OXE_BUSY, "the latest backup, %s@%s, is damaged", b->volume_name,
			       b->name);
	/* A backup without a history has left no record of its claim, and this cluster could write to the target at the time. */
	if (target && !js_true(js_get(target->value, "is_read_only")) && !history_read(b, &history) &&
	    b->created_wall_ns > document_u64(target->value, "created_wall_ns"))
		return why_set(why, OXE_BUSY,
			       "backup %s@%s has no record of deletions, and its claim may have been "
			       "deleted from this cluster on purpose",
			       b->volume_name, b->name);
	return 0;
}

/* Its data is newer than any backup. `volume` may be NULL. */
static int previous_refuse(const struct fact_volume *volume, const char *claim, struct node_why *why)
{
	if (!volume)
		return 0;
	why_set(why, OXE_BUSY, "this cluster still has the claim's previous volume, %s", volume->name);
	why_hint(why, "to use that volume, run 'kubectl oxbow reclaim %.200s'", claim);
	return OXE_BUSY;
}

static int backup_choose(struct open_target *t, const struct claim_query *q, const struct backup_list *all,
			 struct claim_source *out, struct node_why *why)
{
	const struct backup_info *chosen = NULL;
	struct backup_list earlier = {0}, holders = {0}, later_holders = {0};
	struct objects_why said = {""};
	struct node *n = t->backups->node;
	int err = previous_refuse(history_claim_holder(n, q->claim), q->claim, why);
	/* A volume that has survived a lost cluster loses its claim to one that comes up empty by mistake. */
	for (size_t i = 0; !err && i < all->count; i++) {
		const struct backup_info *b = &all->backups[i];
		const struct fact_volume *former =
			strcmp(b->claim, q->claim) == 0 ? history_claim_former_holder(n, b) : NULL;
		if (former && !history_claim_has_ended(n, b))
			err = previous_refuse(former, q->claim, why);
	}
	for (size_t i = 0; !err && i < all->count; i++)
		if (all->backups[i].created_wall_ns < q->before_wall_ns)
			err = target_failed(t, backup_list_add(&earlier, &all->backups[i], &said), &said,
					    why);
	if (!err)
		err = latest_choose(t, q->claim, &earlier, q->before_wall_ns, &holders, &chosen, why);
	if (!err && !chosen && earlier.count < all->count) {
		err = latest_choose(t, q->claim, all, UINT64_MAX, &later_holders, &chosen, why);
		if (!err && chosen)
			err = why_set(why, OXE_BUSY, "the claim has backups, but none from before %s",
				      js_time_format(q->before_wall_ns, (char[JS_TIME_MAX]){0}));
	}
	if (!err && chosen) {
		assert(strcmp(chosen->claim, q->claim) == 0);
		*out = (struct claim_source){.is_found = true, .backup = *chosen};
		err = usable_check(t, chosen, why);
		if (!err)
			err = backup_claim_plan(t, q->before_wall_ns, all, out, why);
	}
	backup_list_free(&later_holders);
	backup_list_free(&holders);
	backup_list_free(&earlier);
	return err;
}

static int content_probe(struct open_target *t, struct claim_source *source, struct node_why *why)
{
	const struct backup_info *b = &source->backup;
	uint8_t head[HEAD_BYTES] = {0};
	struct objects_why said = {""};
	struct image *image = NULL;
	int err = target_image_open(t->public.target, &b->volume_id, &b->id, &image, &said);
	if (!err) {
		err = image_read(image, head, 0, u64_min(sizeof(head), b->size_bytes), NULL, &said);
		image_close(image);
	}
	source->content = memcmp(head, "LUKS\xba\xbe", 6) == 0			 ? "luks"
			  : memcmp(head, "XFSB", 4) == 0			 ? "xfs"
			  : memcmp(head + EXT4_MAGIC_OFFSET, "\x53\xef", 2) == 0 ? "ext4"
			  : b->data_bytes					 ? "other"
										 : "empty";
	return target_failed(t, err, &said, why);
}

struct survivor {
	const char *claim;
	struct node_why *why;
	int err;
};

static void survivor_note(void *ctx, const struct node_rebuilt *v)
{
	struct survivor *s = ctx;
	if (strcmp(v->claim, s->claim) != 0)
		return;
	s->err = why_set(s->why, OXE_BUSY,
			 "the previous volume of claim %.200s, %s, is on the disks but is not recovered yet",
			 s->claim, v->name);
	why_hint(s->why, "start all nodes, or see 'oxbow cluster rebuild-meta'");
}

/* The highest term among the claims that each site serves in a namespace, or in the whole cluster; 0: it serves none. */
struct holdings {
	uint32_t own, other;
	bool is_of_namespace;
};

static struct holdings holdings_of(struct node *n, const struct claim_query *q, bool is_of_namespace)
{
	struct holdings h = {.is_of_namespace = is_of_namespace};
	const struct fact_volume *f;
	list_for_each (f, &node_facts(n)->volumes, link) {
		if (!*f->claim || claim_is_listed(q->except, f->claim) ||
		    (is_of_namespace && strncmp(f->claim, q->claim, strcspn(q->claim, "/") + 1) != 0))
			continue;
		const struct js *record = history_record(n, &f->id);
		uint32_t *highest = &h.other, term;
		struct term_loss loss;
		if (record && history_is_standby(n, &f->id)) {
			const struct js *job = document_find(node_facts(n), DOCUMENT_JOB,
							     document_text(record, "standby_job"))
						       ->value;
			if (*document_text(js_get(js_get(job, "spec"), "source_now"), "fate"))
				continue;
			term = term_parse(document_text(js_get(job, "checkpoint"), "term")).number;
		} else if (term_is_lost(n, &f->id, &loss)) {
			term = loss.term.number;
		} else if (history_has_target(record, q->target) &&
			   !document_u64(record, "deleted_wall_ns")) {
			highest = &h.own;
			term = term_held(n, &f->id).number;
		} else {
			continue;
		}
		*highest = (uint32_t)u64_max(*highest, u64_max(term, 1));
	}
	return is_of_namespace && !h.own && !h.other ? holdings_of(n, q, false) : h;
}

/*
 * The same manifests are applied at both sites, so a new claim reaches the passive one before its first backup and its standby do. A volume
 * made for it there would keep the standby from it, and its backups would compete with the real ones.
 *
 * A site is the active one if it serves all claims, or has the highest term, which only a person's promotion gives it.
 */
static int passive_refuse(const struct holdings *h, struct node_why *why)
{
	if (!h->other || h->own > h->other)
		return 0;
	const char *whose = h->is_of_namespace ? "its namespace" : "the cluster's claims";
	if (h->own == h->other) {
		why_set(why, OXE_BUSY,
			"this site keeps standbys for some of %s and serves others, so neither site is the "
			"active one",
			h->is_of_namespace ? "its namespace's claims" : whose);
		why_hint(why, "list the passive site's own claims in restore.except at both sites");
		return OXE_BUSY;
	}
	why_set(why, OXE_BUSY,
		"this site keeps standbys for %s, so its data is expected from the active site", whose);
	why_hint(why, "to make this site the active one, run 'oxbow volume promote --all'");
	return OXE_BUSY;
}

/* The follower gives the active site a standby of each volume in the target that it lacks. So its own records show whether a claim is new. */
static bool is_known_as_new(struct node *n, const struct claim_query *q)
{
	const struct document *following = document_find(node_facts(n), DOCUMENT_STANDBY, q->target);
	const struct js *missing = js_get(following ? following->value : nullptr, "missing");
	bool is_new = js_is_array(missing) && !document_element(missing, "kind", "no_standby") &&
		      q->before_wall_ns == UINT64_MAX && !history_claim_holder(n, q->claim);
	document_for_each(d, is_new ? node_facts(n) : nullptr, DOCUMENT_RESTORE)
	{
		struct uuid id;
		if (document_is(d->value, "claim", q->claim) ||
		    document_is(js_get(d->value, "source"), "claim", q->claim))
			is_new &= uuid_parse(d->name, &id) == 0 && history_volume_was_deleted(n, &id) &&
				  !term_is_lost(n, &id, nullptr);
	}
	return is_new;
}

/* Before the standbys of a followed target exist, passive_refuse has none to count. */
static int unpaired_refuse(struct open_target *t, const struct claim_query *q,
			   const struct claim_source *source, struct node_why *why)
{
	const struct facts *facts = node_facts(t->backups->node);
	const bool is_new_site =
		!document_count(facts, DOCUMENT_RESTORE) && js_length(t->backups->survey.claims);
	if ((!q->is_standby && !document_find(facts, DOCUMENT_STANDBY, t->public.name)) ||
	    q->before_wall_ns != UINT64_MAX ||
	    (source->is_found ? facts_volume(facts, &source->backup.volume_id) != NULL : !is_new_site))
		return 0;
	why_set(why, OXE_BUSY, "this cluster keeps standbys of target %s, and has none for this claim yet",
		t->public.name);
	why_hint(why, "once 'oxbow volume list' shows it, 'oxbow volume promote --all' makes this site the "
		      "active one");
	return OXE_BUSY;
}

static int claim_check(const char *claim, struct node_why *why)
{
	return claim_is_valid(claim)
		       ? 0
		       : why_set(why, OXE_INVAL, "\"%.80s\" is not a claim; use NAMESPACE/NAME in lower case",
				 claim);
}

int backup_claim_survivor_check(struct node *n, const char *claim, struct node_why *why)
{
	struct survivor survivor = {claim, why};
	int err = claim_check(claim, why);
	if (!err)
		err = node_rebuild(n, 0, survivor_note, &survivor, why);
	return err ? err : survivor.err;
}

int backup_claim_find(struct backups *b, const struct claim_query *query, struct claim_source *out,
		      struct node_why *why)
{
	struct backup_list all = {0};
	struct open_target *t;
	*out = (struct claim_source){0};
	/* Before the look for a recorded volume, so that one that is recovered in between is not missed. */
	int err = backup_claim_survivor_check(b->node, query->claim, why);
	const struct holdings h =
		!err && node_facts(b->node) ? holdings_of(b->node, query, true) : (struct holdings){};
	if (err || (err = passive_refuse(&h, why)) != 0)
		return err;
	const uint64_t asked_ns = first_asked_ns(&b->survey, &query->request_id, rt_now_ns(node_rt(b->node)));
	/* The target is asked first, because the follower's last look may be a minute old. */
	const bool can_do_without = h.own && is_known_as_new(b->node, query);
	err = target_visit(b, query->target, can_do_without ? ACTIVE_PATIENCE_NS : 0, &t, why);
	if (!err)
		err = backups_gather(t, query->claim, asked_ns, false, &all, why);
	if (err && (!t || job_error_is_temporary(err)) && can_do_without) {
		backup_list_free(&all);
		target_leave(t);
		return node_facts_catch_up(b->node) != 0 ? node_meta_away(b->node, why)
		       : is_known_as_new(b->node, query) ? 0
							 : err;
	}
	if (!t)
		return err;
	/* Another node may have deleted the claim a moment ago. */
	if (!err && (node_facts_catch_up(b->node) != 0 || !node_facts(b->node)))
		err = node_meta_away(b->node, why);
	if (!err)
		err = backup_choose(t, query, &all, out, why);
	if (!err)
		err = unpaired_refuse(t, query, out, why);
	if (!err && out->is_found)
		err = content_probe(t, out, why);
	backup_list_free(&all);
	target_leave(t);
	return err == OXE_DIFFERS ? OXE_NOTREADY : err == OXE_CORRUPT ? OXE_BUSY : err;
}

int backup_claim_latest(struct backups *b, const char *target, const char *claim,
			const struct uuid *except_volume_id, struct backup_info *out, struct node_why *why)
{
	struct backup_list all = {0};
	struct open_target *t;
	*out = (struct backup_info){0};
	int err = claim_check(claim, why);
	if (!err)
		err = target_visit(b, target, 0, &t, why);
	if (err)
		return err;
	err = backups_gather(t, claim, 0, true, &all, why);
	for (size_t i = 0; !err && i < all.count; i++) {
		const struct backup_info *each = &all.backups[i];
		if (each->is_complete && strcmp(each->claim, claim) == 0 &&
		    !uuid_equal(&each->volume_id, except_volume_id) &&
		    each->created_wall_ns >= out->created_wall_ns)
			*out = *each;
	}
	backup_list_free(&all);
	target_leave(t);
	return err == OXE_DIFFERS || err == OXE_CORRUPT ? OXE_NOTREADY : err;
}
