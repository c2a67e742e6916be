/* conditions.c: fills a row's sentences in, and joins the findings that have one cause. See conditions.h. */
#include "control/conditions/conditions.h"

#include "base/text.h"
#include "control/conditions/fields.h"

#include <ctype.h>
#include <stdio.h>

#define CONDITIONS_MAX 256u
#define DETAILS_MAX    10u
#define NAMES_MAX      20u

static const char *const severity_names[] = {[SEVERITY_ADVICE] = "advice",
					     [SEVERITY_PLANNED] = "planned",
					     [SEVERITY_WARNING] = "warning",
					     [SEVERITY_ERROR] = "error",
					     [SEVERITY_CRITICAL] = "critical"};

/* One that a later release has added counts as a warning. */
static enum severity severity_of(const struct js *finding)
{
	for (enum severity s = SEVERITY_ADVICE; s <= SEVERITY_CRITICAL; s++)
		if (field_is(finding, "severity", severity_names[s]))
			return s;
	return SEVERITY_WARNING;
}

char *age_format(uint64_t ns, char text[AGE_TEXT_SIZE])
{
	static const struct {
		uint64_t s;
		const char *name;
	} units[] = {{86400, "days"}, {3600, "hours"}, {60, "minutes"}, {1, "seconds"}};
	const uint64_t s = ns / NS_PER_S + (ns % NS_PER_S >= NS_PER_S / 2);
	size_t unit = 0;
	while (unit + 1 < ARRAY_COUNT(units) && s < 2 * units[unit].s)
		unit++;
	snprintf(text, AGE_TEXT_SIZE, "%llu %s",
		 (unsigned long long)((s + units[unit].s / 2) / units[unit].s),
		 s == 1 ? "second" : units[unit].name);
	return text;
}

/* ---- findings ---- */

/* The members' own text is never searched for names. */
static void filled_set(struct js *o, const char *key, const char *pattern, const struct finding *f)
{
	const char *const members[][2] = {{"{node}", f->node},	   {"{pool}", f->pool},
					  {"{volume}", f->volume}, {"{name}", f->name},
					  {"{amount}", f->amount}, {"{detail}", f->detail}};
	struct text out = {0};
	for (const char *brace; (brace = strchr(pattern, '{'));) {
		size_t i = 0;
		while (strncmp(brace, members[i][0], strlen(members[i][0])) != 0) {
			i++;
			assert(i < ARRAY_COUNT(members));
		}
		text_add_bytes(&out, pattern, (size_t)(brace - pattern));
		text_add(&out, members[i][1] ?: "");
		pattern = brace + strlen(members[i][0]);
	}
	text_add(&out, pattern);
	js_set_text(o, key, text_get(&out));
	text_free(&out);
}

static uint64_t stopped_count(const struct js *counts)
{
	return field_u64(counts, "unavailable") + field_u64(counts, "faulted") + field_u64(counts, "unknown");
}

static void hint_set(struct js *o)
{
	char *hint = mem_printf("%s%s%s", field(o, "advice"), *field(o, "command") ? ": " : "",
				field(o, "command"));
	js_set_text(o, "hint", hint);
	free(hint);
}

void findings_advise(struct findings *all, const char *row, const char *advice, const char *command)
{
	for (size_t i = 0; js_at(all->list, i); i++) {
		struct js *o = js_at(all->list, i);
		if (strcmp(field(o, "name"), row) != 0)
			continue;
		js_set_text(o, "advice", advice);
		js_set_text(o, "command", command);
		hint_set(o);
	}
}

void finding_add(struct findings *all, const struct finding *f)
{
	const struct condition_row *row = condition_table;
	while (strcmp(row->name, f->row) != 0) {
		row++;
		assert(row < condition_table + condition_table_count);
	}
	if (row->hold_s && (!f->since_wall_ns || all->wall_ns < f->since_wall_ns + row->hold_s * NS_PER_S))
		return;
	const enum severity severity = stopped_count(js_get(f->volumes, "volume_counts")) &&
						       f->severity != SEVERITY_ADVICE
					       ? SEVERITY_CRITICAL
					       : f->severity ?: row->severity;
	uint16_t *count = &all->of_row[row - condition_table];
	if (*count >= u64_or(all->of_row_max, FINDINGS_OF_ROW_MAX))
		return;
	++*count;

	struct js *o = js_object();
	char doc[64] = "";
	for (size_t i = 0; i + 1 < sizeof(doc) && isalnum((unsigned char)row->sections[i]); i++)
		doc[i] = (char)tolower((unsigned char)row->sections[i]);
	js_set_text(o, "name", row->name);
	filled_set(o, "cause", row->cause, f);
	if (f->cause)
		js_set_text(o, "cause", f->cause);
	js_set_text(o, "severity", severity_names[severity]);
	js_set_time(o, "since", f->since_wall_ns);
	filled_set(o, "message", row->message, f);
	filled_set(o, "impact", row->impact, f);
	if (f->advice && *f->advice) {
		js_set_text(o, "advice", f->advice);
		js_set_text(o, "command", f->command ?: "");
	} else {
		filled_set(o, "advice", row->advice, f);
		filled_set(o, "command", row->command, f);
	}
	hint_set(o);
	js_set_text(o, "doc", doc);
	js_set_text(o, "node", f->node ?: "");
	js_set_text(o, "pool", f->pool ?: "");
	js_set_text(o, "volume", f->volume ?: "");
	js_set_text(o, "volume_id", f->volume_id ?: "");
	if (f->volumes) {
		js_set_also(o, "volume_counts", js_get(f->volumes, "volume_counts") ?: js_null());
		js_set_also(o, "volumes", js_get(f->volumes, "volumes") ?: js_null());
	}
	js_push(all->list, o);
}

const struct js *finding_of_cause(const struct findings *all, const char *cause)
{
	for (size_t i = 0; js_at(all->list, i); i++)
		if (field_is(js_at(all->list, i), "cause", cause) &&
		    !field_is(js_at(all->list, i), "severity", "advice"))
			return js_at(all->list, i);
	return NULL;
}

/* ---- conditions ---- */

static struct js *show_stopped(const struct js *counts, const struct js *volumes)
{
	struct js *o = js_object(), *names = js_array();
	for (size_t i = 0; i < js_length(volumes) && js_length(names) < NAMES_MAX; i++)
		if (health_is_stopped(js_at(volumes, i)))
			js_push_text(names, field(js_at(volumes, i), "name"));
	js_set_u64(o, "count", stopped_count(counts));
	js_set_u64(o, "unknown_count", field_u64(counts, "unknown"));
	js_set(o, "names", names);
	return o;
}

static bool count_add(void *sums, const char *health, struct js *count)
{
	uint64_t n;
	if (js_u64(count, &n))
		js_set_u64(sums, health, field_u64(sums, health) + u64_min(n, UINT32_MAX));
	return true;
}

static bool total_add(void *total, const char *health, struct js *count)
{
	uint64_t n;
	(void)health;
	*(uint64_t *)total += js_u64(count, &n) ? n : 0;
	return true;
}

/* The warnings of one node or pool need not be related: a disk that wears out is news although its pool has long been nearly full. */
static uint64_t other_warnings_weight(const struct js *group, const struct js *head)
{
	struct js *rows = js_object();
	for (size_t i = 0; i < js_length(group); i++)
		if (severity_of(js_at(group, i)) == SEVERITY_WARNING)
			js_set_bool(rows, field(js_at(group, i), "name"), true);
	const bool may_be_unrelated =
		severity_of(head) == SEVERITY_WARNING && (strncmp(field(head, "cause"), "pool/", 5) == 0 ||
							  strncmp(field(head, "cause"), "node/", 5) == 0);
	const uint64_t others = may_be_unrelated ? js_length(rows) - 1 : 0;
	js_free(rows);
	return 8 * u64_min(others, 5);
}

/* `group` has the findings of one cause. Findings that say the same count once. */
static struct js *condition_of(const struct js *group)
{
	const struct js *head = js_at(group, 0);
	enum severity worst = SEVERITY_ADVICE;
	for (size_t i = 0; i < js_length(group); i++)
		worst = severity_of(js_at(group, i)) > worst ? severity_of(js_at(group, i)) : worst;
	/* The first finding is the nearest to the cause, and speaks unless it is of a kind that nobody is told of. */
	for (size_t i = 1; worst >= SEVERITY_WARNING && severity_of(head) < SEVERITY_WARNING; i++)
		head = js_at(group, i);

	struct js *c = js_copy(head), *details = js_array(), *counts = js_object(), *volumes = js_array();
	uint64_t count = 1, detail_count = 0, volume_count = 0;
	for (size_t i = 0; i < js_length(group); i++) {
		const struct js *f = js_at(group, i);
		js_walk(js_get(f, "volume_counts"), count_add, counts);
		if (js_length(volumes) < 4 * (size_t)NAMES_MAX)
			js_push_all(volumes, js_get(f, "volumes"));
		if (field_is(head, "message", field(f, "message")) ||
		    element_with(details, "message", field(f, "message")))
			continue;
		count += field_is(f, "name", field(head, "name"));
		if (detail_count++ >= DETAILS_MAX)
			continue;
		struct js *detail = js_object();
		static const char *const keys[] = {"name", "message", "hint", "volume_id"};
		for (size_t k = 0; k < ARRAY_COUNT(keys); k++)
			js_set_text(detail, keys[k], field(f, keys[k]));
		js_set_also(detail, "since", js_get(f, "since") ?: js_null());
		js_push(details, detail);
	}
	js_walk(counts, total_add, &volume_count);
	js_set_text(c, "severity", severity_names[worst]);
	js_set_u64(c, "count", count);
	/* Stored outboxes have these weights: it grows with the severity, and each time that the count doubles. */
	js_set_u64(c, "weight",
		   worst < SEVERITY_WARNING
			   ? 0
			   : 64 * (uint64_t)(worst - SEVERITY_WARNING) + 64 -
				     (uint64_t)__builtin_clzll(count) +
				     (worst == SEVERITY_WARNING ? other_warnings_weight(group, head) : 0));
	js_set_u64(c, "detail_count", detail_count);
	js_set(c, "details", details);
	js_set_u64(c, "volume_count", volume_count);
	js_set(c, "stopped", show_stopped(counts, volumes));
	js_set(c, "volume_counts", counts);
	js_set(c, "volumes", volumes);
	if (worst == SEVERITY_CRITICAL && stopped_count(counts) && !*field(head, "volume_id"))
		js_set_text(c, "impact", "Clients of the stopped volumes wait until this is mended.");
	return c;
}

static bool condition_push(void *unsorted, const char *cause, struct js *group)
{
	(void)cause;
	js_push(unsorted, condition_of(group));
	return true;
}

void conditions_set(struct js *health, const struct findings *all)
{
	struct js *groups = js_object(), *unsorted = js_array(), *conditions = js_array();
	for (size_t i = 0; i < js_length(all->list); i++) {
		struct js *f = js_at(all->list, i);
		if (!*field(f, "cause"))
			continue;
		if (!js_get(groups, field(f, "cause")))
			js_set(groups, field(f, "cause"), js_array());
		js_push_also(js_get(groups, field(f, "cause")), f);
	}
	js_walk(groups, condition_push, unsorted);
	for (enum severity s = SEVERITY_CRITICAL; s >= SEVERITY_ADVICE; s--)
		for (size_t i = 0; i < js_length(unsorted) && js_length(conditions) < CONDITIONS_MAX; i++)
			if (severity_of(js_at(unsorted, i)) == s)
				js_push_also(conditions, js_at(unsorted, i));

	const enum severity worst =
		js_length(conditions) ? severity_of(js_at(conditions, 0)) : SEVERITY_ADVICE;
	js_set_bool(health, "needs_attention", worst >= SEVERITY_PLANNED);
	js_set_bool(health, "needs_person", worst >= SEVERITY_WARNING);
	js_set(health, "stopped", show_stopped(js_get(health, "volume_counts"), js_get(health, "problems")));
	js_set(health, "conditions", conditions);
	js_free(unsorted);
	js_free(groups);
}
