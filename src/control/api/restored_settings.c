/* restored_settings.c: see restored_settings.h. */
#include "control/api/restored_settings.h"

#include "control/api/placement_warnings.h"
#include "control/api/routes_restore.h"
#include "control/api/routes_schedules.h"
#include "control/api/volume_requests.h"
#include "control/backup/backup_settings.h"
#include "control/volume/volume_io.h"

#include <stdio.h>

/* ---- placement ---- */

static bool names_pools(struct call *c)
{
	return arg_is_set(c, "pool") || arg_is_set(c, "copies");
}

static bool fits(struct call *c, struct volume_wish wish, uint32_t replicas, uint64_t size_bytes)
{
	struct node_why ignored;
	wish.replicas = replicas;
	return manager_placement_check(c->api->manager, &wish, node_id(c->api->node), size_bytes, &ignored) ==
	       0;
}

/* Offline ones too: they come back, and get their replicas then. */
static uint32_t domains_count(const struct facts *facts, enum wish_spread spread)
{
	const struct fact_node *node;
	const struct fact_pool *pool;
	uint32_t count = 0;
	list_for_each (node, &facts->nodes, link) {
		uint32_t pools = 0;
		list_for_each (pool, &facts->pools, link)
			pools += uuid_equal(&pool->node_id, &node->id);
		count += spread == SPREAD_POOL ? pools : pools > 0;
	}
	return count;
}

/* Each rule by itself, where the count allows it. `placed` counts if the replicas are placed by hand. */
static void rules_take(const struct volume_wish *saved, uint32_t placed, struct volume_wish *out)
{
	const uint64_t count = u64_or(out->replicas, placed);
	out->has_chosen_minimum = saved->has_chosen_minimum && saved->min_in_sync <= count;
	out->min_in_sync = out->has_chosen_minimum ? saved->min_in_sync : 0;
	out->quorum = saved->quorum == QUORUM_MAJORITY && count < 3 ? QUORUM_AUTO : saved->quorum;
}

bool restored_wish_choose(struct call *c, const struct backup_info *backup, uint64_t size_bytes,
			  struct volume_wish *out)
{
	struct node *n = c->api->node;
	struct backup_settings settings;
	backup_settings_read(backup, &settings);
	struct volume_wish saved = settings.wish,
			   plain = {.replicas = saved.replicas, .automatic_from = saved.automatic_from};
	if (arg_is_set(c, "copies") && node_facts(n)) {
		uint32_t count = 1;
		for (const char *at = arg_text(c, "copies"); *at; at++)
			count += *at == ',';
		*out = (struct volume_wish){0};
		rules_take(&saved, count, out);
		return true;
	}
	if (!saved.replicas || names_pools(c) || !node_facts(n) || wish_take(c, &saved) ||
	    wish_take(c, &plain) || !saved.replicas)
		return false;
	if (!arg_is_set(c, "replicas")) {
		saved.replicas =
			(uint32_t)u64_min(saved.replicas, domains_count(node_facts(n), saved.spread));
		plain.replicas =
			(uint32_t)u64_min(plain.replicas, domains_count(node_facts(n), plain.spread));
	}
	/* The count matters more than where the replicas are. */
	for (uint32_t count = (uint32_t)u64_min(u64_max(saved.replicas, plain.replicas), VOLUME_REPLICAS_MAX);
	     count > 0; count--) {
		const bool is_saved = count <= saved.replicas && fits(c, saved, count, size_bytes);
		if (is_saved || (count <= plain.replicas && fits(c, plain, count, size_bytes))) {
			*out = is_saved ? saved : plain;
			rules_take(&saved, count, out);
			return true;
		}
	}
	return false;
}

/* ---- warnings ---- */

/* False: the job restores the content only. */
static bool settings_of(const struct job *job, struct backup_settings *out)
{
	const char *options = js_text(js_get(job->spec, "settings"));
	struct backup_info info = {0};
	snprintf(info.options, sizeof(info.options), "%s", options ? options : "");
	backup_settings_read(&info, out);
	return options != NULL;
}

static void placement_warn(struct call *c, const struct job *job, const struct backup_settings *was)
{
	const struct facts *facts = node_facts(c->api->node);
	const struct fact_volume *f = facts_volume(facts, &job->volume_id);
	const char *name = job->subject;
	const uint32_t wanted = f ? (uint32_t)u64_or(f->wish.replicas, f->placed_count) : 1;
	if (!arg_is_set(c, "replicas")) {
		if (f && f->wish.automatic_from &&
		    wanted < u64_min(was->wish.replicas, AUTOMATIC_REPLICAS_MAX))
			result_warn(c, "%s has %u replica%s, and gains more as nodes join", name, wanted,
				    wanted == 1 ? "" : "s");
		else if (wanted < was->wish.replicas)
			placement_warning_add(c, &job->volume_id, "FewerReplicas",
					      "%s has %u replica%s, and its original had %u. Once there are "
					      "pools for them: oxbow volume set %s --replicas %u",
					      name, wanted, wanted == 1 ? "" : "s", was->wish.replicas, name,
					      was->wish.replicas);
		else if (!f && was->is_longhorns && domains_count(facts, SPREAD_NODE) > 1)
			result_warn(c,
				    "%s is not replicated: Longhorn's backups have no replica count. "
				    "Once it is complete: oxbow volume set %s --replicas auto",
				    name, name);
	}
	if (!f)
		return;
	const struct fact_view *view = facts_view(facts, &f->id);
	uint32_t in_sync = view ? 0 : f->placed_count;
	for (uint32_t i = 0; view && i < view->count; i++)
		in_sync += view->roles[i] == VIEW_MEMBER;
	if (in_sync < wanted)
		placement_warning_add(c, &job->volume_id, "FewerReplicas",
				      "%s has %u of %u replicas; Oxbow adds the rest when a pool is eligible",
				      name, in_sync, wanted);
	struct text lost = {0};
	if (!arg_is_set(c, "spread") && f->wish.spread != was->wish.spread)
		text_printf(&lost, " --spread %s", wish_spread_name(was->wish.spread));
	if (!arg_is_set(c, "locality") && f->wish.locality != was->wish.locality)
		text_printf(&lost, " --locality %s", wish_locality_name(was->wish.locality));
	if (!arg_is_set(c, "tags") && strcmp(f->wish.tags, was->wish.tags) != 0)
		text_printf(&lost, " --tags '%s'", was->wish.tags);
	if (lost.len_bytes)
		result_warn(c,
			    "%s lacks its original's placement policy. Once there are pools for that: "
			    "oxbow volume set %s%s",
			    name, name, text_get(&lost));
	text_free(&lost);
}

static void rules_warn(struct call *c, const struct job *job, const struct volume_wish *was)
{
	const struct fact_volume *f = facts_volume(node_facts(c->api->node), &job->volume_id);
	const struct volume_wish now = f ? f->wish : (struct volume_wish){0};
	struct text lost = {0};
	if (!arg_is_set(c, "min_in_sync") && u64_max(now.min_in_sync, 1) < was->min_in_sync)
		text_printf(&lost, " --min-in-sync %u", was->min_in_sync);
	if (!arg_is_set(c, "quorum") && now.quorum != was->quorum)
		text_printf(&lost, " --quorum %s", wish_quorum_name(was->quorum));
	if (lost.len_bytes && now.replicas < was->replicas)
		text_printf(&lost, " --replicas %u", was->replicas);
	if (lost.len_bytes)
		result_warn(c,
			    "%s lacks its original's minimum of in-sync replicas or its quorum. Once "
			    "there are enough pools: oxbow volume set %s%s",
			    job->subject, job->subject, text_get(&lost));
	text_free(&lost);
}

void restored_settings_warn(struct call *c, const struct job *job)
{
	struct backup_settings was;
	if (!settings_of(job, &was))
		return;
	if (!names_pools(c) && node_facts(c->api->node))
		placement_warn(c, job, &was);
	if (node_facts(c->api->node))
		rules_warn(c, job, &was.wish);
	if (was.had_hosts)
		result_warn(c,
			    "the original of %s had a list of allowed hosts, which backups do not "
			    "hold. Set it again with 'oxbow volume allow %s'",
			    job->subject, job->subject);
	if (was.lacks_labels)
		result_warn(c,
			    "some labels of the original of %s did not fit into the backup, and were "
			    "not restored",
			    job->subject);
}

void restored_into_warn(struct call *c, const struct job *job)
{
	char id[UUID_TEXT_LEN + 1];
	struct node *n = c->api->node;
	struct node_why ignored;
	struct volume_ref into, original;
	if (volume_resolve(n, uuid_format(&job->volume_id, id), &into, &ignored))
		return;
	const struct fact_volume *f = node_facts(n) ? facts_volume(node_facts(n), &into.id) : NULL;
	if (js_true(js_get(job->spec, "was_encrypted")) &&
	    !volume_key_is_set(f ? &f->key : &into.local.volume.key))
		result_warn(
			c,
			"the original was encrypted, and %s is not. To keep the data encrypted, restore it "
			"into a new volume",
			into.name);
	const char *backup = document_text(job->spec, "backup");
	const size_t len = strlen(into.name);
	if (strncmp(backup, into.name, len) == 0 && backup[len] == '@' &&
	    volume_resolve(n, document_text(job->spec, "source_volume_id"), &original, &ignored) == 0 &&
	    !uuid_equal(&original.id, &into.id))
		result_warn(c, "%s is a backup of another volume, which is called %s now", backup,
			    original.full_name);
}

/* ---- schedules ---- */

struct coverage {
	struct node *node;
	struct scheduled_volume volume;
	struct js *names; /* an object: the schedules that cover it */
	bool is_backed_up;
};

static void coverage_add(void *ctx, const struct schedule *s)
{
	struct coverage *coverage = ctx;
	if (schedule_selected_ms(coverage->node, s, &coverage->volume) < 0)
		return;
	js_set_bool(coverage->names, s->name, true);
	coverage->is_backed_up |= s->action == SCHEDULE_BACKUP;
}

/* It may have the name of a scheduled volume that is not its original. */
static void restored_name_warn(struct call *c, const struct uuid *id, const char *name)
{
	char text[UUID_TEXT_LEN + 1];
	struct node_volume v;
	struct node_why why;
	if (node_volume_get(c->api->node, uuid_format(id, text), &v, &why) == 0)
		scheduled_name_warn(c, id, v.is_mirrored ? "" : v.pool_name, name);
}

void restored_schedules_join(struct call *c, const struct job *job)
{
	struct node *n = c->api->node;
	const char *name = job->subject, *backup = document_text(job->spec, "backup");
	struct backup_settings was;
	struct node_why why;
	if (!settings_of(job, &was) || !node_facts(n))
		return;
	const struct schedule_heir heir = {.id = job->volume_id,
					   .original_id = document_uuid(job->spec, "source_volume_id"),
					   .has_its_name = js_true(js_get(job->spec, "keep_id")) ||
							   (strlen(name) == strcspn(backup, "@") &&
							    strncmp(name, backup, strlen(name)) == 0),
					   .schedules = was.schedules};
	/* A repeat must not undo a removal from a schedule. Only its own node knows whether a local volume is set up. */
	struct volume_requests requests;
	struct volume_ref own;
	node_volume_requests(n, &heir.id, &requests);
	const bool is_known =
		volume_resolve(n, uuid_format(&heir.id, (char[UUID_TEXT_LEN + 1]){0}), &own, &why) == 0;
	if (!requests.is_set_up && (is_known || c->status == 201 || !job_has_ended(job))) {
		if (schedules_inherit(c->api->schedules, &heir, &why))
			result_warn(c, "cannot put %s under its original's schedules: %s", name, why.message);
		else if (is_known && volume_set_up_end(c, &heir.id))
			c->why = (struct node_why){0}; /* the restore has begun all the same */
	}

	struct coverage coverage = {
		.node = n, .volume = {.id = heir.id, .is_replicated = true}, .names = js_object()};
	struct text missing = {0}, absent = {0};
	schedules_walk(c->api, coverage_add, &coverage);
	for (char *schedule = was.schedules, *next; *schedule; schedule = next) {
		char *end = schedule + strcspn(schedule, ",");
		next = end + (*end == ',');
		*end = '\0';
		struct text *list =
			document_find(node_facts(n), DOCUMENT_SCHEDULE, schedule) ? &missing : &absent;
		if (!js_get(coverage.names, schedule))
			text_printf(list, "%s%s", list->len_bytes ? ", " : "", schedule);
	}
	if (absent.len_bytes)
		result_warn(c,
			    "this cluster lacks these schedules of the original of %s: %s. 'oxbow backup "
			    "restore --all' "
			    "restores them, or use 'oxbow schedule create' with --volume %s",
			    name, text_get(&absent), name);
	if (missing.len_bytes)
		result_warn(c,
			    "%s is not under these schedules of its original: %s. The label "
			    "schedule/NAME puts it under one",
			    name, text_get(&missing));
	else if (!absent.len_bytes && !coverage.is_backed_up &&
		 text_has_prefix_any_case(document_text(job->spec, "origin"), "schedule/"))
		result_warn(c, "no schedule backs %s up, and one did its original. See 'oxbow schedule list'",
			    name);
	if (!missing.len_bytes)
		restored_name_warn(c, &heir.id, name);
	if (was.lacks_schedules)
		result_warn(c,
			    "the backup could not name all schedules of the original of %s. See "
			    "'oxbow schedule list'",
			    name);
	text_free(&missing);
	text_free(&absent);
	js_free(coverage.names);
}
