/* schedule_record.c: see schedule_record.h. */
#include "control/schedule/schedule_record.h"

#include "control/backup/backup_schedules.h"
#include "base/prng.h"

#include <stdio.h>

#define TIME_SUFFIX_LEN (sizeof("-20260131T020000Z") - 1)
#define MARK_BYTES	4u /* the last of an id */
static_assert(SCHEDULE_NAME_MAX + TIME_SUFFIX_LEN == POOL_NAME_MAX, "the name of a snapshot fits");

static const char *const action_names[SCHEDULE_ACTIONS] = {"snapshot", "backup", "scrub"};
static const char *const state_names[RUN_STATES] = {"none", "running", "retrying", "succeeded", "failed"};

const char *schedule_action_name(enum schedule_action action)
{
	return action_names[action];
}

bool schedule_action_parse(const char *name, enum schedule_action *out)
{
	for (enum schedule_action action = 0; action < SCHEDULE_ACTIONS; action++) {
		if (strcmp(name, action_names[action]) == 0) {
			*out = action;
			return true;
		}
	}
	return false;
}

static int64_t time_of(const struct js *value, const char *field)
{
	return (int64_t)u64_min(document_u64(value, field), TIME_MAX_S);
}

static int64_t time_ms_of(const struct js *value, const char *field)
{
	return (int64_t)u64_min(document_u64(value, field), TIME_MAX_S * MS_PER_S);
}

static void time_set(struct js *value, const char *field, int64_t time_s)
{
	js_set_u64(value, field, time_s > 0 ? (uint64_t)time_s : 0);
}

/* ---- schedules ---- */

struct js *schedule_encode(const struct schedule *s)
{
	struct js *o = js_object(), *volumes = js_array();
	js_set_uuid(o, "id", &s->id);
	js_set_text(o, "owner", s->owner);
	js_set_text(o, "action", action_names[s->action]);
	js_set_text(o, "target", s->target);
	js_set_text(o, "cron", s->cron.text);
	js_set(o, "zone", zone_encode(&s->zone));
	for (enum keep_rule rule = 0; rule < KEEP_RULES; rule++)
		js_set_u64(o, keep_rule_name(rule), s->retention.keep[rule]);
	js_set_u64(o, "parallel", s->parallel);
	js_set_u64(o, "verify_percent", s->verify_percent);
	js_set_bool(o, "verifies_daily", s->verifies_daily);
	js_set_u64(o, "bytes_per_s", s->bytes_per_s);
	if (s->every_s) {
		js_set_u64(o, "every_s", s->every_s);
		js_set_u64(o, "keep_points_s", s->keep_points_s);
	}
	js_set_bool(o, "is_paused", s->is_paused);
	request_digest_set(o, &s->made);
	if (s->is_group)
		js_set_bool(o, "is_group", true);
	time_set(o, "created", s->created_s);
	time_set(o, "since", s->since_s);
	time_set(o, "request", s->request_s);
	js_set_bool(o, "selects_all", s->selects_all);
	js_set_text(o, "selector", s->selector);
	time_set(o, "request_ms", s->request_ms);
	time_set(o, "selector_since_ms", s->selector_since_ms);
	for (uint32_t i = 0; i < s->volume_count; i++) {
		struct js *volume = js_object();
		js_set_uuid(volume, "id", &s->volumes[i].id);
		time_set(volume, "since_ms", s->volumes[i].since_ms);
		if (*s->volumes[i].name)
			js_set_text(volume, "name", s->volumes[i].name);
		if (*s->volumes[i].later_name)
			js_set_text(volume, "later_name", s->volumes[i].later_name);
		js_push(volumes, volume);
	}
	js_set(o, "volumes", volumes);
	return o;
}

/* One that does not fit is no volume's. */
static void name_take(char to[SCHEDULE_VOLUME_NAME_SIZE], const char *name)
{
	snprintf(to, SCHEDULE_VOLUME_NAME_SIZE, "%s", strlen(name) < SCHEDULE_VOLUME_NAME_SIZE ? name : "");
}

int schedule_decode(const char *name, const struct js *value, uint64_t revision, struct schedule *out)
{
	char message[CRON_MESSAGE_SIZE];
	struct node_why why;
	const struct js *volumes = js_get(value, "volumes");
	const char *selector = document_text(value, "selector");
	uint64_t parallel = document_u64(value, "parallel");
	*out = (struct schedule){
		.id = document_uuid(value, "id"),
		.revision = revision,
		.parallel = (uint32_t)parallel,
		.verify_percent = (uint32_t)u64_min(document_u64(value, "verify_percent"), 100),
		.verifies_daily = js_true(js_get(value, "verifies_daily")),
		.bytes_per_s = document_u64(value, "bytes_per_s"),
		.every_s = u64_min(document_u64(value, "every_s"), SCHEDULE_EVERY_MAX_S),
		.keep_points_s = document_u64(value, "every_s") ? document_u64(value, "keep_points_s") : 0,
		.is_paused = js_true(js_get(value, "is_paused")),
		.made = request_digest_get(value),
		.is_group = js_true(js_get(value, "is_group")),
		.created_s = time_of(value, "created"),
		.since_s = time_of(value, "since"),
		.request_s = time_of(value, "request"),
		.selects_all = js_true(js_get(value, "selects_all")),
		.selector_since_ms = time_ms_of(value, "selector_since_ms"),
		.request_ms = time_ms_of(value, "request_ms")};
	if (pool_name_check(name) != 0 || strlen(name) > SCHEDULE_NAME_MAX || uuid_is_nil(&out->id) ||
	    parallel < 1 || parallel > SCHEDULE_PARALLEL_MAX || js_length(volumes) > SCHEDULE_VOLUMES_MAX ||
	    !schedule_action_parse(document_text(value, "action"), &out->action) ||
	    cron_parse(document_text(value, "cron"), &out->cron, message) != 0 ||
	    zone_decode(js_get(value, "zone"), &out->zone) != 0 ||
	    (*selector && label_selector_parse(selector, out->selector, &why) != 0))
		return OXE_CORRUPT;
	snprintf(out->name, sizeof(out->name), "%s", name);
	snprintf(out->owner, sizeof(out->owner), "%s", document_text(value, "owner"));
	snprintf(out->target, sizeof(out->target), "%s", document_text(value, "target"));
	for (enum keep_rule rule = 0; rule < KEEP_RULES; rule++)
		if (!js_u64(js_get(value, keep_rule_name(rule)), &out->retention.keep[rule]))
			return OXE_CORRUPT; /* as 0 it could delete what that rule keeps */
	for (; out->volume_count < js_length(volumes); out->volume_count++) {
		const struct js *volume = js_at(volumes, out->volume_count);
		struct schedule_volume *v = &out->volumes[out->volume_count];
		*v = (struct schedule_volume){document_uuid(volume, "id"), time_ms_of(volume, "since_ms")};
		name_take(v->name, document_text(volume, "name"));
		name_take(v->later_name, document_text(volume, "later_name"));
	}
	return 0;
}

/* ---- runs ---- */

char *schedule_run_name(const struct uuid *schedule_id, const struct uuid *volume_id,
			char out[SCHEDULE_RUN_NAME_SIZE])
{
	uuid_format(schedule_id, out);
	out[UUID_TEXT_LEN] = '/';
	uuid_format(volume_id, out + UUID_TEXT_LEN + 1);
	return out;
}

struct js *schedule_run_encode(const struct schedule_run *run)
{
	struct js *o = js_object(), *spans = js_array();
	js_set_text(o, "state", state_names[run->state]);
	time_set(o, "slot", run->slot_s);
	js_set_u64(o, "attempt", run->attempt);
	time_set(o, "ended", run->ended_s);
	time_set(o, "retry", run->retry_s);
	time_set(o, "request", run->request_s);
	time_set(o, "good_slot", run->good_slot_s);
	js_set_u64(o, "errors_in_a_row", run->errors_in_a_row);
	js_set_bool(o, "is_failing", run->is_failing);
	js_set_u64(o, "failures", run->failure_count);
	js_set_text(o, "message", run->message);
	if (run->laps)
		js_set_u64(o, "laps", run->laps);
	for (uint32_t i = 0; i < run->span_count; i++) {
		struct js *span = js_object();
		time_set(span, "first", run->spans[i].first_s);
		time_set(span, "last", run->spans[i].last_s);
		js_push(spans, span);
	}
	js_set(o, "spans", spans);
	return o;
}

void schedule_run_decode(const struct js *value, uint64_t revision, struct schedule_run *out)
{
	const struct js *spans = js_get(value, "spans");
	*out = (struct schedule_run){.revision = revision,
				     .slot_s = time_of(value, "slot"),
				     .attempt = (uint32_t)document_u64(value, "attempt"),
				     .ended_s = time_of(value, "ended"),
				     .retry_s = time_of(value, "retry"),
				     .request_s = time_of(value, "request"),
				     .good_slot_s = time_of(value, "good_slot"),
				     .errors_in_a_row = (uint32_t)document_u64(value, "errors_in_a_row"),
				     .is_failing = js_true(js_get(value, "is_failing")),
				     .failure_count = document_u64(value, "failures"),
				     .laps = (uint32_t)document_u64(value, "laps"),
				     .span_count = (uint32_t)u64_min(js_length(spans), SCHEDULE_SPANS_MAX)};
	for (enum run_state state = 0; state < RUN_STATES; state++)
		if (document_is(value, "state", state_names[state]))
			out->state = state;
	snprintf(out->message, sizeof(out->message), "%s", document_text(value, "message"));
	for (uint32_t i = 0; i < out->span_count; i++)
		out->spans[i] = (struct run_span){time_of(js_at(spans, i), "first"),
						  time_of(js_at(spans, i), "last")};
}

/* ---- what is due ---- */

bool schedule_clock_set(struct schedule_clock *clock, const struct schedule *s, int64_t now_s)
{
	clock->now_s = now_s;
	if (now_s >= clock->latest_s && now_s < clock->next_s)
		return false;
	clock->latest_s = cron_latest(&s->cron, &s->zone, now_s);
	clock->next_s = cron_next(&s->cron, &s->zone, now_s);
	return true;
}

bool schedule_slot_was_begun(const struct schedule_run *run, int64_t slot_s)
{
	for (uint32_t i = 0; i < run->span_count; i++)
		if (slot_s >= run->spans[i].first_s && slot_s <= run->spans[i].last_s)
			return true;
	return false;
}

/* A clock that is set back passes slots that were begun. For an hour the schedule waits, and beyond that it runs them again: a clock that
 * was a month ahead would otherwise stop it for a month. */
static bool comes_again(const struct schedule_clock *clock, const struct schedule_run *run)
{
	const bool is_last_run =
		run->slot_s >= clock->latest_s && run->slot_s < clock->latest_s + S_PER_MINUTE;
	return clock->reached_s == clock->latest_s && !is_last_run &&
	       (run->ended_s < clock->latest_s || run->ended_s > clock->now_s + SCHEDULE_SKEW_S);
}

bool schedule_request_is_open(const struct schedule *s, int64_t selected_ms, const struct schedule_run *run)
{
	return s->request_s != run->request_s && s->request_ms >= selected_ms;
}

enum run_due schedule_run_due(const struct schedule *s, const struct schedule_clock *clock,
			      int64_t selected_ms, const struct schedule_run *run)
{
	int64_t since_s = selected_ms / MS_PER_S > s->since_s ? selected_ms / MS_PER_S : s->since_s;
	/* A start that lies far ahead was taken from a wrong clock, and is not waited for. */
	bool has_started = clock->latest_s > since_s || since_s > clock->now_s + SCHEDULE_SKEW_S;

	if (run->state == RUN_RUNNING)
		return DUE_RESUME;
	if (schedule_request_is_open(s, selected_ms, run))
		return DUE_REQUEST;
	if (s->is_paused)
		return DUE_NOTHING;
	if (has_started && clock->latest_s > 0 &&
	    (!schedule_slot_was_begun(run, clock->latest_s) || comes_again(clock, run)))
		return DUE_SLOT;
	bool has_waited = clock->now_s >= run->retry_s || clock->now_s < run->ended_s;
	return run->state == RUN_RETRYING && has_waited ? DUE_RETRY : DUE_NOTHING;
}

static void spans_join(struct schedule_run *run, uint32_t i)
{
	run->spans[i].last_s = run->spans[i + 1].last_s;
	run->span_count--;
	memmove(&run->spans[i + 1], &run->spans[i + 2], (run->span_count - i - 1) * sizeof(*run->spans));
}

static void span_add(const struct schedule *s, struct schedule_run *run, int64_t slot_s)
{
	struct run_span *spans = run->spans;
	uint32_t at = 0;
	while (at < run->span_count && spans[at].first_s < slot_s)
		at++;
	memmove(&spans[at + 1], &spans[at], (run->span_count++ - at) * sizeof(*spans));
	spans[at] = (struct run_span){slot_s, slot_s};
	if (at && cron_next(&s->cron, &s->zone, spans[at - 1].last_s) >= slot_s)
		spans_join(run, --at);
	if (run->span_count <= SCHEDULE_SPANS_MAX)
		return;

	/* Forgets the shortest gap, but neither of those beside this run: the clock may be about to return to one. */
	uint32_t shortest = 0;
	int64_t shortest_s = INT64_MAX;
	for (uint32_t i = 0; i + 1 < run->span_count; i++) {
		if (i != at && i + 1 != at && spans[i + 1].first_s - spans[i].last_s < shortest_s) {
			shortest = i;
			shortest_s = spans[i + 1].first_s - spans[i].last_s;
		}
	}
	spans_join(run, shortest);
}

void schedule_run_begin(const struct schedule *s, const struct schedule_clock *clock, enum run_due due,
			struct schedule_run *run)
{
	assert(due != DUE_NOTHING && due != DUE_RESUME);
	run->state = RUN_RUNNING;
	run->attempt = due == DUE_RETRY ? run->attempt + 1 : 0;
	if (due == DUE_REQUEST)
		run->slot_s = run->request_s = s->request_s;
	if (due == DUE_SLOT && schedule_slot_was_begun(run, clock->latest_s)) {
		/* What the earlier run made may still exist, so this one needs another name and id. */
		run->laps += run->slot_s > clock->latest_s;
		run->slot_s = clock->latest_s + 1 + run->laps % (S_PER_MINUTE - 1);
	} else if (due == DUE_SLOT) {
		run->slot_s = clock->latest_s;
		span_add(s, run, run->slot_s);
	}
}

/* ---- what a run makes ---- */

static void suffix_format(int64_t slot_s, char out[TIME_SUFFIX_LEN + 1])
{
	struct date d = date_of_days(slot_s / S_PER_DAY);
	unsigned s = (unsigned)(slot_s % S_PER_DAY);
	snprintf(out, TIME_SUFFIX_LEN + 1, "-%04u%02u%02uT%02u%02u%02uZ", (unsigned)d.year % 10000,
		 (unsigned)d.month % 100, (unsigned)d.day % 100, s / 3600 % 24, s / 60 % 60, s % 60);
}

char *schedule_item_name(const struct schedule *s, int64_t slot_s, char out[POOL_NAME_MAX + 1])
{
	char suffix[TIME_SUFFIX_LEN + 1];
	suffix_format(slot_s, suffix);
	snprintf(out, POOL_NAME_MAX + 1, "%s%s", s->name, suffix);
	return out;
}

int64_t schedule_item_slot(const char *name)
{
	char again[TIME_SUFFIX_LEN + 1];
	if (strlen(name) <= TIME_SUFFIX_LEN)
		return 0;
	const char *suffix = name + strlen(name) - TIME_SUFFIX_LEN;
	if (strspn(suffix + 1, "0123456789") != 8 || strspn(suffix + 10, "0123456789") != 6)
		return 0;
	int day = (int)strtol(suffix + 1, NULL, 10), time = (int)strtol(suffix + 10, NULL, 10);
	int64_t slot_s = date_days(day / 10000, day / 100 % 100, day % 100) * S_PER_DAY +
			 time / 10000 * S_PER_HOUR + time / 100 % 100 * S_PER_MINUTE + time % 100;
	if (slot_s <= 0)
		return 0;
	suffix_format(slot_s, again);
	return strcmp(suffix, again) == 0 ? slot_s : 0;
}

/* Takes `text`. Stored ids depend on it, so it must never change. */
static void hash_of(char *text, uint8_t out[sizeof(struct uuid)])
{
	uint64_t halves[2] = {hash_bytes(text, strlen(text))};
	text[0] = '#';
	halves[1] = hash_bytes(text, strlen(text));
	for (size_t i = 0; i < sizeof(struct uuid); i++)
		out[i] = (uint8_t)(halves[i / 8] >> i % 8 * 8);
	free(text);
}

/* Ends the id with a hash of its beginning and the name. */
static struct uuid id_marked(struct uuid id, const char *name)
{
	char text[UUID_TEXT_LEN + 1];
	uint8_t hash[sizeof(struct uuid)], *mark = id.b + sizeof(id) - MARK_BYTES;
	memset(mark, 0, MARK_BYTES);
	hash_of(mem_printf("%s/%s", uuid_format(&id, text), name), hash);
	memcpy(mark, hash, MARK_BYTES);
	return id;
}

struct uuid schedule_item_id(const struct schedule *s, const struct uuid *volume_id, int64_t slot_s,
			     uint32_t attempt)
{
	char ids[SCHEDULE_RUN_NAME_SIZE], name[POOL_NAME_MAX + 1];
	uint8_t hash[sizeof(struct uuid)];
	hash_of(mem_printf("%s/%lld/%u", schedule_run_name(&s->id, volume_id, ids), (long long)slot_s,
			   attempt),
		hash);
	return id_marked(uuid_from_random(hash), schedule_item_name(s, slot_s, name));
}

bool schedule_item_is_scheduled(const struct uuid *id, const char *name)
{
	if (!schedule_item_slot(name))
		return false;
	const struct uuid marked = id_marked(*id, name);
	return uuid_equal(&marked, id);
}
