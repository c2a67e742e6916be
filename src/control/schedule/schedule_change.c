/* schedule_change.c: schedules created, changed, deleted and asked to run, each by one compare-and-swap of the record. */
#include "control/schedule/schedule_impl.h"

#include "base/log.h"
#include "base/text.h"
#include "control/backup/point_sender.h"
#include "control/backup/backup_roster.h"

#include <stdio.h>
#include <strings.h>

#define SWAP_TRIES     8u
#define ZONE_HISTORY_S (366 * S_PER_DAY) /* of the rules that are stored, for retention */
#define INVENTORY_NS   (500 * NS_PER_MS) /* a node lists a new local volume in the metastore within this time */

static int64_t now_ms(const struct node *n)
{
	return (int64_t)(rt_wall_ns(node_rt(n)) / NS_PER_MS);
}

static int name_compare(const void *a, const void *b)
{
	return strcmp(*(const char *const *)a, *(const char *const *)b);
}

struct js *schedule_names(const struct node *n)
{
	struct js *list = js_array();
	const char **names =
		mem_alloc((document_count(node_facts(n), DOCUMENT_SCHEDULE) + 1) * sizeof(*names));
	size_t count = 0;
	document_for_each(d, node_facts(n), DOCUMENT_SCHEDULE) names[count++] = d->name;
	qsort(names, count, sizeof(*names), name_compare);
	for (size_t i = 0; i < count; i++)
		js_push_text(list, names[i]);
	free(names);
	return list;
}

/* NULL: *err and `why` say why. */
static const struct document *record_find(struct node *n, const char *ref, int *err, struct node_why *why)
{
	struct uuid id;
	const struct document *named = document_find(node_facts(n), DOCUMENT_SCHEDULE, ref);
	if (named)
		return named;
	bool is_id = uuid_parse(ref, &id) == 0;
	document_for_each(d, node_facts(n), DOCUMENT_SCHEDULE)
	{
		const struct uuid own = document_uuid(d->value, "id");
		if (is_id && uuid_equal(&own, &id))
			return d;
	}
	*err = why_set(why, OXE_NOENT, "schedule \"%.80s\" not found", ref);
	why_hint(why, "see 'oxbow schedule list'");
	if (!node_facts(n) || !node_meta_answers(n))
		*err = node_meta_away(n, why);
	return NULL;
}

static int record_read(struct node *n, const char *ref, struct schedule *out, struct node_why *why)
{
	int err = 0;
	const struct document *d = record_find(n, ref, &err, why);
	if (d && schedule_decode(d->name, d->value, d->revision, out) != 0) {
		err = why_set(why, OXE_CORRUPT, "the record of schedule \"%.80s\" cannot be read", d->name);
		why_hint(why, "upgrade this node, or delete the schedule and create it again");
	}
	return err;
}

int schedule_get(struct schedules *ss, const char *ref, struct schedule *out, struct node_why *why)
{
	node_facts_catch_up(ss->node);
	return record_read(ss->node, ref, out, why);
}

/* ---- time zones ---- */

static int zone_load(struct schedules *ss, const char *typed, struct zone *out, struct node_why *why)
{
	char node[NODE_NAME_SIZE];
	const int err = zone_find(typed, ss->zone_read, schedule_now_s(ss->node) - ZONE_HISTORY_S, out);
	if (err == OXE_UNSUPPORTED) {
		why_set(why, err, "cannot look up time zone \"%.80s\": node %s has no time zone data", typed,
			node_call(ss->node, node_id(ss->node), node));
		why_hint(why, "install the tzdata package there, or run this command on another node");
		return err;
	}
	if (err) {
		why_set(why, OXE_INVAL, "%s time zone \"%.80s\"", err == OXE_NOENT ? "unknown" : "unusable",
			typed);
		why_hint(why, ZONE_HINT);
		return OXE_INVAL;
	}
	return 0;
}

bool schedule_zone_is_outdated(struct schedules *ss, const struct schedule *s)
{
	struct node_why why;
	struct zone *installed = mem_alloc(sizeof(*installed));
	bool differs = zone_load(ss, s->zone.name, installed, &why) == 0 &&
		       !zone_agrees(installed, &s->zone, schedule_now_s(ss->node));
	free(installed);
	return differs;
}

/* ---- from a spec to a schedule ---- */

static const uint32_t default_parallel[SCHEDULE_ACTIONS] = {4, JOBS_RUNNING_MAX, 1};

static int times_apply(struct schedules *ss, const struct schedule_spec *spec, const struct schedule *was,
		       struct schedule *s, struct node_why *why)
{
	char message[CRON_MESSAGE_SIZE];
	if (spec->cron && cron_parse(spec->cron, &s->cron, message) != 0) {
		why_set(why, OXE_INVAL, "invalid cron expression \"%.60s\": %s", spec->cron, message);
		why_hint(why, "for example '0 2 * * *' is 02:00 every day, and '30 6 * * mon-fri' 06:30 on "
			      "weekdays");
		return OXE_INVAL;
	}
	if (!*s->cron.text)
		return why_set(why, OXE_INVAL, "a schedule needs a cron expression");
	if (!spec->time_zone)
		return 0;
	int err = zone_load(ss, spec->time_zone, &s->zone, why);
	if (err == OXE_UNSUPPORTED && strcasecmp(spec->time_zone, was->zone.name) == 0) {
		s->zone = was->zone;
		return 0;
	}
	return err;
}

static int action_apply(struct schedules *ss, const struct schedule_spec *spec, struct schedule *s,
			struct node_why *why)
{
	const bool was_backup = s->action == SCHEDULE_BACKUP;
	if (spec->action ? !schedule_action_parse(spec->action, &s->action) : s->action == SCHEDULE_ACTIONS)
		return why_set(why, OXE_INVAL, "a schedule's action must be snapshot, backup or scrub");
	if (s->action != SCHEDULE_BACKUP && spec->target && *spec->target)
		return why_set(why, OXE_INVAL, "only a backup schedule has a target");
	if (s->action != SCHEDULE_BACKUP) {
		s->target[0] = '\0';
	} else if (spec->target || !*s->target) {
		int err =
			backup_target_resolve(ss->backups, spec->target ? spec->target : "", s->target, why);
		if (err)
			return err;
		const struct js *target =
			document_find(node_facts(ss->node), DOCUMENT_TARGET, s->target)->value;
		const bool waits = js_true(js_get(target, "awaits_take_over")) ||
				   (spec->waits_for_target && !document_is(target, "kind", "longhorn") &&
				    !js_true(js_get(target, "is_recovery")));
		if (!waits && target_writable_check(ss->backups, s->target, why) != 0)
			return why_set(why, OXE_ROFS, "cannot schedule backups to target %s: it is read-only",
				       s->target);
	}

	for (enum keep_rule rule = 0; rule < KEEP_RULES; rule++) {
		uint64_t most = rule == KEEP_WITHIN_S ? TIME_MAX_S : KEEP_COUNT_MAX;
		if (spec->keep[rule])
			s->retention.keep[rule] = *spec->keep[rule];
		if (s->retention.keep[rule] > most)
			return why_set(why, OXE_INVAL, "\"%s\" must be at most %llu", keep_rule_name(rule),
				       (unsigned long long)most);
	}
	if (s->action == SCHEDULE_SCRUB && !retention_keeps_all(&s->retention))
		return why_set(why, OXE_INVAL,
			       "a scrub makes nothing to keep, so its schedule takes no retention");
	if (spec->parallel && (*spec->parallel < 1 || *spec->parallel > SCHEDULE_PARALLEL_MAX))
		return why_set(why, OXE_INVAL, "\"parallel\" must be between 1 and %u",
			       SCHEDULE_PARALLEL_MAX);
	s->parallel = (uint32_t)(spec->parallel ? *spec->parallel
						: u64_or(s->parallel, default_parallel[s->action]));
	if (spec->verify_percent && *spec->verify_percent > (s->action == SCHEDULE_BACKUP ? 100 : 0))
		return why_set(why, OXE_INVAL, "%s",
			       s->action == SCHEDULE_BACKUP
				       ? "the share to verify must be between 0 and 100 %"
				       : "only a backup schedule verifies");
	if (spec->verify_percent || was_backup != (s->action == SCHEDULE_BACKUP)) {
		s->verifies_daily = !spec->verify_percent && !was_backup;
		s->verify_percent = spec->verify_percent ? (uint32_t)*spec->verify_percent
				    : was_backup	 ? 0
							 : BACKUP_VERIFY_PERCENT;
	}
	if (spec->verifies_daily && *spec->verifies_daily && s->action != SCHEDULE_BACKUP)
		return why_set(why, OXE_INVAL, "only a backup schedule verifies");
	if (spec->verifies_daily)
		s->verifies_daily = *spec->verifies_daily;
	if (spec->bytes_per_s)
		s->bytes_per_s = *spec->bytes_per_s;
	if (s->action == SCHEDULE_SNAPSHOT && s->bytes_per_s)
		return why_set(why, OXE_INVAL,
			       "a snapshot copies no data, so its schedule takes no bandwidth limit");
	return 0;
}

static int points_apply(const struct schedule_spec *spec, struct schedule *s, struct node_why *why)
{
	const uint64_t min_s = s->is_group ? POINT_GROUP_EVERY_MIN_S : POINT_EVERY_MIN_S;
	if (spec->every_s)
		s->every_s = *spec->every_s;
	if (spec->keep_points_s && *spec->keep_points_s && !s->every_s)
		return why_set(why, OXE_INVAL, "only a schedule with --every has restore points to keep");
	s->keep_points_s = !s->every_s ? 0
				       : u64_or(spec->keep_points_s ? *spec->keep_points_s : s->keep_points_s,
						POINT_KEEP_S);
	if (!s->every_s)
		return 0;
	if (s->action != SCHEDULE_BACKUP) {
		why_set(why, OXE_INVAL, "only a backup schedule makes restore points");
		why_hint(why, "give --backup TARGET, or turn them off with --every 0");
	} else if (s->every_s < min_s || s->every_s > SCHEDULE_EVERY_MAX_S) {
		why_set(why, OXE_INVAL,
			"restore points%s must be between %llu s and an hour apart, not %llu s",
			s->is_group ? " of a group" : "", (unsigned long long)min_s,
			(unsigned long long)s->every_s);
		why_hint(why, "give another --every");
	} else if (s->keep_points_s / s->every_s > POINTS_KEPT_MAX) {
		why_set(why, OXE_INVAL,
			"a volume keeps up to %u restore points, which at one every %llu s last for %llu "
			"days",
			POINTS_KEPT_MAX, (unsigned long long)s->every_s,
			(unsigned long long)(POINTS_KEPT_MAX * s->every_s / S_PER_DAY));
		why_hint(why, "lower --keep-points, or raise --every");
	} else {
		return 0;
	}
	return OXE_INVAL;
}

/* As volume_resolve, and another node's local volume by its id or as POOL/NAME. */
static int reference_resolve(struct node *n, const char *ref, struct scheduled_volume *out,
			     struct node_why *why)
{
	struct volume_ref v;
	struct uuid id = {0};
	size_t count, matches = 0;
	int err = volume_resolve(n, ref, &v, why);
	if (!err) {
		*out = (struct scheduled_volume){.id = v.id, .is_replicated = v.ops->is_cluster_wide};
		snprintf(out->name, sizeof(out->name), "%s", out->is_replicated ? v.name : v.full_name);
	}
	if (err != OXE_NOENT && err != OXE_NOTREADY)
		return err;
	bool is_id = uuid_parse(ref, &id) == 0;
	struct scheduled_volume *all = scheduled_volumes(n, false, &count);
	for (size_t i = 0; i < count; i++) {
		const char *slash = strchr(all[i].name, '/');
		if (is_id ? uuid_equal(&id, &all[i].id) : strcmp(ref, all[i].name) == 0) {
			*out = all[i];
			matches++;
		} else if (slash && strcmp(ref, slash + 1) == 0) {
			why_hint(why, "another node has a local volume of that name: call it %s",
				 all[i].name);
		}
	}
	free(all);
	if (matches > 1)
		return why_set(why, OXE_INVAL, "%zu nodes have a local volume \"%.140s\": use its id",
			       matches, ref);
	return matches ? 0 : err;
}

static const struct schedule_volume *listed(const struct schedule *s, const struct uuid *id)
{
	for (uint32_t i = 0; i < s->volume_count; i++)
		if (uuid_equal(&s->volumes[i].id, id))
			return &s->volumes[i];
	return NULL;
}

bool schedule_finds_refused_volume(struct node *n, const struct schedule *s, bool only_listed,
				   struct scheduled_volume *out)
{
	const struct document *target = s->action == SCHEDULE_BACKUP
						? document_find(node_facts(n), DOCUMENT_TARGET, s->target)
						: NULL;
	if (!target || js_true(js_get(target->value, "is_encrypted")))
		return false;
	size_t count;
	bool is_found = false;
	struct scheduled_volume *all = scheduled_volumes(n, false, &count);
	for (size_t i = 0; i < count && !is_found; i++) {
		*out = all[i];
		is_found = out->is_encrypted &&
			   (only_listed ? listed(s, &out->id) != NULL : schedule_selected_ms(n, s, out) >= 0);
	}
	free(all);
	return is_found;
}

static int selection_apply(struct node *n, const struct schedule_spec *spec, const struct schedule *was,
			   struct schedule *s, struct node_why *why)
{
	if (spec->selector)
		s->selector[0] = '\0';
	if (spec->selector && *spec->selector && label_selector_parse(spec->selector, s->selector, why) != 0)
		return OXE_INVAL;
	if (spec->selects_all)
		s->selects_all = *spec->selects_all;
	if (s->selects_all && *s->selector) {
		why_set(why, OXE_INVAL, "a schedule covers either all volumes or those of a label selector");
		why_hint(why, "set \"all_volumes\" to false, or \"selector\" to the empty string");
		return OXE_INVAL;
	}
	bool is_same = s->selects_all == was->selects_all && strcmp(s->selector, was->selector) == 0;
	s->selector_since_ms = is_same ? was->selector_since_ms : now_ms(n);
	if (!spec->volumes)
		return 0;

	assert(js_length(spec->volumes) <= SCHEDULE_VOLUMES_MAX);
	uint64_t deadline_ns = rt_now_ns(node_rt(n)) + INVENTORY_NS;
	s->volume_count = 0;
	for (size_t i = 0; i < js_length(spec->volumes); i++) {
		const char *ref = js_text(js_at(spec->volumes, i));
		struct scheduled_volume v;
		int err;
		while ((err = reference_resolve(n, ref, &v, why)) == OXE_NOENT &&
		       rt_now_ns(node_rt(n)) < deadline_ns && !node_is_stopping(n))
			node_facts_wait(n, node_facts_revision(n), deadline_ns);
		if (err)
			return err;
		if (s->action == SCHEDULE_SCRUB && !v.is_replicated)
			return why_set(why, OXE_INVAL,
				       "\"%.140s\" is a local volume, so it has no replicas to compare", ref);
		const struct schedule_volume *before = listed(was, &v.id);
		if (listed(s, &v.id))
			continue;
		struct schedule_volume *entry = &s->volumes[s->volume_count++];
		*entry = (struct schedule_volume){v.id, before ? before->since_ms : now_ms(n)};
		memcpy(entry->name, v.name, sizeof(entry->name));
	}
	return 0;
}

static bool has_same_times(const struct schedule *a, const struct schedule *b)
{
	return memcmp(a->cron.sets, b->cron.sets, sizeof(a->cron.sets)) == 0 &&
	       a->cron.takes_either_day == b->cron.takes_either_day &&
	       strcmp(a->zone.name, b->zone.name) == 0;
}

static bool is_same_record(const struct schedule *a, const struct schedule *b)
{
	struct js *x = schedule_encode(a), *y = schedule_encode(b);
	bool is_same = js_equal(x, y);
	js_free(x);
	js_free(y);
	return is_same;
}

static int name_taken(const struct schedule *s, const char *detail, struct node_why *why)
{
	why_set(why, OXE_EXISTS, "schedule \"%s\" already exists%s", s->name, detail);
	why_hint(why, "change it with 'oxbow schedule update %s'", s->name);
	return OXE_EXISTS;
}

/* A schedule does not come from its volumes, so they are settings: their names may be gone, or be those of others, by now. */
static void volumes_describe(struct node *n, const struct js *refs, const struct schedule *now,
			     struct request_match *r)
{
	bool is_named[SCHEDULE_VOLUMES_MAX] = {0}, differs = false;
	for (size_t i = 0; i < js_length(refs); i++) {
		const char *ref = js_text(js_at(refs, i));
		struct scheduled_volume v;
		request_text(r, REQUEST_SETTINGS, "volume", ref, NULL, NULL);
		const bool is_found =
			now->revision && reference_resolve(n, ref, &v, &(struct node_why){0}) == 0;
		const struct schedule_volume *entry = is_found ? listed(now, &v.id) : NULL;
		if (entry)
			is_named[entry - now->volumes] = true;
		differs |= !entry;
	}
	for (uint32_t i = 0; i < now->volume_count; i++)
		differs |= !is_named[i];
	if (differs)
		request_differs(r, REQUEST_SETTINGS, "it has other volumes");
}

/* What the spec leaves out is the default, except for a pause and the target. */
static struct request_match spec_describe(struct schedules *ss, const struct schedule_spec *spec,
					  const struct schedule *now)
{
	char message[CRON_MESSAGE_SIZE], target[POOL_NAME_MAX + 1], selector[LABEL_SELECTOR_SIZE];
	enum schedule_action action = SCHEDULE_SNAPSHOT;
	struct request_match r = REQUEST_EMPTY;
	struct cron cron;
	const bool has_action = spec->action && schedule_action_parse(spec->action, &action);
	const bool has_cron = spec->cron && cron_parse(spec->cron, &cron, message) == 0;
	const char *zone = spec->time_zone ? spec->time_zone : "UTC",
		   *words = spec->selector ? spec->selector : "";
	const bool has_selector = *words && label_selector_parse(words, selector, &(struct node_why){0}) == 0;
	backup_target_name(ss->backups, spec->target, target);
	request_text(&r, REQUEST_SETTINGS, "action", has_action ? schedule_action_name(action) : "", NULL,
		     schedule_action_name(now->action));
	request_text(&r, REQUEST_SETTINGS, "cron", has_cron ? cron.text : "", NULL, now->cron.text);
	request_text(&r, REQUEST_SETTINGS, "time_zone", zone, "UTC",
		     strcasecmp(zone, now->zone.name) == 0 ? zone : now->zone.name);
	request_text(&r, REQUEST_SETTINGS, "target", *target ? spec->target : NULL, NULL,
		     strcmp(target, now->target) == 0 ? spec->target : now->target);
	request_text(&r, REQUEST_SETTINGS, "selector", has_selector ? selector : words, "", now->selector);
	const struct {
		const char *field;
		const uint64_t *asked;
		uint64_t usual, now;
	} numbers[] = {
		{"all_volumes", spec->selects_all, false, now->selects_all},
		{"is_group", spec->is_group, false, now->is_group},
		{"is_paused", spec->is_paused, false, spec->is_paused && now->is_paused},
		{"parallel", spec->parallel, default_parallel[action], now->parallel},
		{"verify_percent", spec->verify_percent,
		 action == SCHEDULE_BACKUP ? BACKUP_VERIFY_PERCENT : 0, now->verify_percent},
		{"verifies_daily", spec->verifies_daily, false, spec->verifies_daily && now->verifies_daily},
		{"every_s", spec->every_s, 0, now->every_s},
		{"keep_points_s", spec->keep_points_s, 0, spec->keep_points_s ? now->keep_points_s : 0},
		{"limit_bytes_per_s", spec->bytes_per_s, 0, now->bytes_per_s}};
	for (size_t i = 0; i < ARRAY_COUNT(numbers); i++)
		request_number(&r, REQUEST_SETTINGS, numbers[i].field,
			       numbers[i].asked ? *numbers[i].asked : numbers[i].usual, numbers[i].usual,
			       numbers[i].now);
	for (enum keep_rule rule = 0; rule < KEEP_RULES; rule++)
		request_number(&r, REQUEST_SETTINGS, keep_rule_name(rule),
			       spec->keep[rule] ? *spec->keep[rule] : 0, 0, now->retention.keep[rule]);
	volumes_describe(ss->node, spec->volumes, now, &r);
	return r;
}

static int repeat_answer(struct schedules *ss, const struct schedule *was, const struct uuid *id,
			 const struct schedule_spec *spec, enum creation *how, struct node_why *why)
{
	if (!uuid_equal(&was->id, id))
		return name_taken(was, "", why);
	const struct request_match r = spec_describe(ss, spec, was);
	*how = *r.differences ? CREATION_DIFFERS : CREATION_FOUND;
	return request_is_repeat(&r, &was->made) ? 0 : name_taken(was, ", with other settings", why);
}

/* `was` is the present record, or zeroed but for what identifies a new schedule. */
static int change_store(struct schedules *ss, const struct schedule *was, enum schedule_mode mode,
			const struct schedule_spec *spec, struct schedule *s, struct node_why *why)
{
	struct node *n = ss->node;
	*s = (struct schedule){.id = was->id,
			       .action = SCHEDULE_ACTIONS,
			       .zone.name = "UTC",
			       .is_paused = was->is_paused,
			       .made = was->made,
			       .created_s = was->created_s,
			       .request_s = was->request_s,
			       .request_ms = was->request_ms};
	memcpy(s->name, was->name, sizeof(s->name));
	if (mode == SCHEDULE_UPDATE)
		*s = *was;
	if (spec->is_paused)
		s->is_paused = *spec->is_paused;
	if (spec->is_group)
		s->is_group = *spec->is_group;
	if (spec->owner)
		snprintf(s->owner, sizeof(s->owner), "%s", spec->owner);
	int err = times_apply(ss, spec, was, s, why);
	if (!err)
		err = action_apply(ss, spec, s, why);
	if (!err)
		err = points_apply(spec, s, why);
	if (!err)
		err = selection_apply(n, spec, was, s, why);
	if (!err && s->is_group && (spec->is_group || spec->action))
		err = schedule_group_check(n, s, why);
	if (!err)
		err = schedule_points_check(n, s, was, why);
	if (err)
		return err;
	struct scheduled_volume refused;
	if ((spec->volumes || spec->target) && schedule_finds_refused_volume(n, s, true, &refused)) {
		why_set(why, OXE_INVAL, "volume \"%s\" is encrypted, and target %s is not", refused.name,
			s->target);
		why_hint(why, "use a target that was added with --passphrase-file");
		return OXE_INVAL;
	}
	s->since_s =
		has_same_times(s, was) && s->is_paused == was->is_paused ? was->since_s : schedule_now_s(n);
	if (was->revision && is_same_record(s, was))
		return 0;
	err = document_put(n, DOCUMENT_SCHEDULE, s->name, schedule_encode(s), was->revision, why);
	if (!err)
		LOG_INFO(was->revision ? "schedule.changed" : "schedule.created",
			 was->revision ? "schedule changed" : "schedule created", F_STR("schedule", s->name),
			 F_STR("action", schedule_action_name(s->action)), F_STR("cron", s->cron.text),
			 F_STR("time_zone", s->zone.name), F_U64("is_paused", s->is_paused));
	return err;
}

static int admission_check(struct node *n, const char *name, const struct uuid *id, struct node_why *why)
{
	char text[UUID_TEXT_LEN + 1];
	int err = 0;
	if (pool_name_check(name) != 0 || strlen(name) > SCHEDULE_NAME_MAX)
		return why_set(why, OXE_INVAL,
			       "a schedule's name must be 1 to %u characters from [A-Za-z0-9._-], not "
			       "starting with . "
			       "or -; got \"%.80s\"",
			       SCHEDULE_NAME_MAX, name);
	if (record_find(n, uuid_format(id, text), &err, why)) {
		why_set(why, OXE_EXISTS, "another schedule has the id %s", text);
		why_hint(why, "use a new id");
		return OXE_EXISTS;
	}
	if (document_count(node_facts(n), DOCUMENT_SCHEDULE) < SCHEDULES_MAX)
		return 0;
	why_set(why, OXE_NOSPC, "there are %u schedules, which is the limit", SCHEDULES_MAX);
	why_hint(why, "let one schedule cover several volumes, with --label");
	return OXE_NOSPC;
}

int schedule_put(struct schedules *ss, const char *name, const struct uuid *id, enum schedule_mode mode,
		 const struct schedule_spec *spec, enum creation *how, struct schedule *out,
		 struct node_why *why)
{
	struct schedule *was = mem_alloc(sizeof(*was));
	int err = OXE_DIFFERS;
	for (unsigned i = 0; err == OXE_DIFFERS && i < SWAP_TRIES; i++) {
		err = schedule_get(ss, name, was, why);
		*how = err == OXE_NOENT && mode != SCHEDULE_UPDATE ? CREATION_NEW : CREATION_FOUND;
		if (*how == CREATION_NEW) {
			*was = (struct schedule){.id = *id, .created_s = schedule_now_s(ss->node)};
			snprintf(was->name, sizeof(was->name), "%s", name);
			if (mode == SCHEDULE_CREATE)
				was->made = spec_describe(ss, spec, was).digest;
			err = admission_check(ss->node, name, id, why);
		} else if (!err && mode == SCHEDULE_CREATE) {
			err = repeat_answer(ss, was, id, spec, how, why);
			*out = *was;
			break;
		}
		if (!err)
			err = change_store(ss, was, mode, spec, out, why);
	}
	free(was);
	return err;
}

int schedule_delete(struct schedules *ss, const char *ref, struct node_why *why)
{
	char name[FACT_KEY_SIZE];
	struct uuid id;
	int err = OXE_DIFFERS;
	for (unsigned i = 0; err == OXE_DIFFERS && i < SWAP_TRIES; i++) {
		node_facts_catch_up(ss->node);
		const struct document *d = record_find(ss->node, ref, &err, why);
		if (!d && err == OXE_NOENT)
			return i || uuid_parse(ref, &id) == 0
				       ? 0
				       : backup_roster_dismiss(ss->backups, DOCUMENT_SCHEDULE, ref, why);
		if (!d)
			return err;
		snprintf(name, sizeof(name), "%s", d->name);
		err = document_put(ss->node, DOCUMENT_SCHEDULE, name, NULL, d->revision, why);
		if (!err)
			LOG_INFO("schedule.deleted", "schedule deleted", F_STR("schedule", name));
	}
	return err;
}

static void request_set(struct node *n, struct schedule *s)
{
	/* Each request has a slot of its own, and whole minutes are the cron expression's. */
	int64_t slot_s = schedule_now_s(n);
	if (s->request_s >= slot_s && s->request_s < slot_s + SCHEDULE_SKEW_S)
		slot_s = s->request_s + 1;
	s->request_s = slot_s + (slot_s % S_PER_MINUTE == 0);

	/* Another node's clock may have dated a volume later than now. */
	size_t count;
	struct scheduled_volume *all = scheduled_volumes(n, false, &count);
	s->request_ms = now_ms(n);
	for (size_t i = 0; i < count; i++) {
		int64_t selected_ms = schedule_selected_ms(n, s, &all[i]);
		if (selected_ms > s->request_ms)
			s->request_ms = selected_ms;
	}
	free(all);
}

int schedule_request(struct schedules *ss, const char *ref, int64_t rest_s, struct schedule *out,
		     struct node_why *why)
{
	int err = OXE_DIFFERS;
	for (unsigned i = 0; err == OXE_DIFFERS && i < SWAP_TRIES; i++) {
		err = schedule_get(ss, ref, out, why);
		if (err || llabs(schedule_now_s(ss->node) - out->request_s) < rest_s)
			return err;
		request_set(ss->node, out);
		err = document_put(ss->node, DOCUMENT_SCHEDULE, out->name, schedule_encode(out),
				   out->revision, why);
	}
	return err;
}
