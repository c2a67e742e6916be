/* backup_settings.c: see backup_settings.h. */
#include "control/backup/backup_settings.h"

#include "control/backup/backup_history.h"
#include "control/csi_names.h"
#include "control/record/document.h"
#include "control/record/labels.h"
#include "control/record/limits.h"

#include <stdio.h>

#define MORE_SCHEDULES "more_schedules=1\n"
/* A limit's value, and the lines that must fit after it. */
#define LIMIT_TAIL_BYTES sizeof("=9223372036854775807\nmore_labels=1\nschedules=\n" MORE_SCHEDULES)

/* ---- recording ---- */

struct list_text {
	struct text text;
	size_t max_bytes;
	bool is_partial;
};

/* `value` may be NULL. */
static void list_append(struct list_text *list, const char *name, const char *value)
{
	char *item = mem_printf("%s%s%s%s", list->text.len_bytes ? "," : "", name, value ? "=" : "",
				value ? value : "");
	if (list->text.len_bytes + strlen(item) <= list->max_bytes)
		text_add(&list->text, item);
	else
		list->is_partial = true;
	free(item);
}

static bool label_append(void *list, const char *key, struct js *value)
{
	if (js_text(value))
		list_append(list, key, js_text(value));
	return true;
}

static void host_note(void *has_hosts, const struct node_host *host)
{
	(void)host;
	*(bool *)has_hosts = true;
}

void backup_settings_record(struct node *n, const struct node_volume *v, struct backup_info *info)
{
	char id[UUID_TEXT_LEN + 1];
	struct text options = {0};
	struct node_why ignored;
	bool has_hosts = false;
	text_add(&options, info->options);
	/* A list that cannot be read admits nobody. */
	if (node_volume_hosts(n, uuid_format(&v->info.id, id), host_note, &has_hosts, &ignored) ==
		    OXE_CORRUPT ||
	    has_hosts)
		text_add(&options, "hosts=1\n");

	const struct fact_volume *f = facts_volume(node_facts(n), &v->info.id);
	if (f)
		text_printf(&options, "replicas=%u\nspread=%s\nlocality=%s\ntags=%s\n",
			    f->wish.replicas ? f->wish.replicas : v->mirror.copy_count,
			    wish_spread_name(f->wish.spread), wish_locality_name(f->wish.locality),
			    f->wish.tags);
	if (f && f->wish.has_chosen_minimum)
		text_printf(&options, "min_in_sync=%u\n", wish_minimum(&f->wish, 0));
	if (f && f->wish.quorum != QUORUM_AUTO)
		text_printf(&options, "quorum=%s\n", wish_quorum_name(f->wish.quorum));
	struct js *limits = limits_show(&v->limits);
	for (const struct limit_member *m = limit_members;
	     js_is_object(limits) && m < limit_members + LIMIT_MEMBERS; m++)
		/* Only limits beyond any disk are long enough to lack room. */
		if (limit_get(&v->limits, m) &&
		    options.len_bytes + strlen(m->name) + LIMIT_TAIL_BYTES <= sizeof(info->options))
			text_printf(&options, "%s=%llu\n", m->name,
				    (unsigned long long)limit_get(&v->limits, m));
	js_free(limits);

	struct list_text labels = {.max_bytes = sizeof(info->labels) - 1};
	if (labels_of(n, &v->info.id))
		js_walk(labels_of(n, &v->info.id), label_append, &labels);
	snprintf(info->labels, sizeof(info->labels), "%s", text_get(&labels.text));
	if (labels.is_partial)
		text_add(&options, "more_labels=1\n");

	struct history history;
	char line[HISTORY_OPTION_SIZE];
	if (history_of_volume(n, &v->info.id, &history) &&
	    options.len_bytes + strlen(history_format(&history, line)) +
			    sizeof("schedules=\n" MORE_SCHEDULES) <=
		    sizeof(info->options))
		text_add(&options, line);

	/* Everything above is bounded, and the schedules get the rest. */
	const size_t used_bytes = options.len_bytes + sizeof("schedules=\n" MORE_SCHEDULES);
	assert(used_bytes <= sizeof(info->options));
	struct list_text schedules = {
		.max_bytes = u64_min(sizeof(info->options) - used_bytes, BACKUP_SCHEDULES_SIZE - 1)};
	document_for_each(d, node_facts(n), DOCUMENT_SCHEDULE)
	{
		if (document_element(js_get(d->value, "volumes"), "id", id))
			list_append(&schedules, d->name, NULL);
	}
	if (schedules.text.len_bytes)
		text_printf(&options, "schedules=%s\n", text_get(&schedules.text));
	if (schedules.is_partial)
		text_add(&options, MORE_SCHEDULES);
	snprintf(info->options, sizeof(info->options), "%s", text_get(&options));
	if (f && f->wish.automatic_from)
		backup_option_add(info,
				  mem_printf("auto=%s\n", f->wish.has_chosen_minimum ? "count" : "both"));
	text_free(&schedules.text);
	text_free(&labels.text);
	text_free(&options);
}

void backup_option_add(struct backup_info *info, char *line)
{
	const size_t used_bytes = strlen(info->options);
	if (used_bytes + strlen(line) < sizeof(info->options))
		memcpy(info->options + used_bytes, line, strlen(line) + 1);
	free(line);
}

/* ---- reading ---- */

/* 0 unless it is there, and within the bounds. */
static uint64_t number_read(const struct backup_info *info, const char *key, uint64_t least, uint64_t most)
{
	char text[20]; /* 19 digits cannot overflow */
	if (!backup_option_get(info, key, text, sizeof(text)) || text[strspn(text, "0123456789")])
		return 0;
	const uint64_t number = strtoull(text, NULL, 10);
	return number >= least && number <= most ? number : 0;
}

void backup_settings_read(const struct backup_info *info, struct backup_settings *out)
{
	char text[TAGS_SIZE];
	*out = (struct backup_settings){
		.wish.replicas = (uint32_t)number_read(info, "replicas", 1, VOLUME_REPLICAS_MAX),
		.wish.min_in_sync = (uint32_t)number_read(info, "min_in_sync", 1, VOLUME_REPLICAS_MAX),
		.group_size = number_read(info, BACKUP_OPTION_GROUP, 1, UINT32_MAX),
		.group_site = number_read(info, BACKUP_OPTION_GROUP_SITE, 1, UINT32_MAX),
		.overdue_s = number_read(info, BACKUP_OPTION_OVERDUE, 1, INT64_MAX / NS_PER_S),
		.had_hosts = number_read(info, "hosts", 1, 1),
		.lacks_labels = number_read(info, "more_labels", 1, 1),
		.lacks_schedules = number_read(info, "more_schedules", 1, 1),
		.is_longhorns = backup_option_get(info, "data_engine", text, sizeof(text))};
	if (out->wish.replicas && backup_option_get(info, "auto", text, sizeof(text))) {
		out->wish.automatic_from = 1;
		out->wish.min_in_sync =
			strcmp(text, "both") == 0 ? 0 : (uint32_t)u64_max(out->wish.min_in_sync, 1);
	}
	out->wish.has_chosen_minimum = out->wish.min_in_sync > 0;
	if (!backup_option_get(info, "spread", text, sizeof(text)) ||
	    wish_spread_parse(text, &out->wish.spread))
		out->wish.spread = SPREAD_NODE;
	if (!backup_option_get(info, "locality", text, sizeof(text)) ||
	    wish_locality_parse(text, &out->wish.locality))
		out->wish.locality = LOCALITY_NONE;
	if (!backup_option_get(info, "quorum", text, sizeof(text)) ||
	    wish_quorum_parse(text, &out->wish.quorum))
		out->wish.quorum = QUORUM_AUTO;
	if (backup_option_get(info, "tags", text, sizeof(text)) && tags_check(text) == 0)
		snprintf(out->wish.tags, sizeof(out->wish.tags), "%s", text);
	for (const struct limit_member *m = limit_members; m < limit_members + LIMIT_MEMBERS; m++) {
		limit_put(&out->limits, m, number_read(info, m->name, m->least, m->most));
		out->has_limits |= limit_get(&out->limits, m) != 0;
	}
	if (!backup_option_get(info, "schedules", out->schedules, sizeof(out->schedules)) ||
	    !text_is_printable(out->schedules))
		out->schedules[0] = '\0';
}

bool backup_group_is_current(const struct backup_info *grouped, const struct backup_info *last)
{
	const uint64_t paused_run_s =
		86400; /* for how long a paused schedule's run counts as the current one */
	const uint64_t overdue_s =
		u64_or(number_read(grouped, BACKUP_OPTION_OVERDUE, 1, INT64_MAX / NS_PER_S),
		       grouped->created_wall_ns / NS_PER_S + paused_run_s);
	return last->created_wall_ns / NS_PER_S <= overdue_s || uuid_equal(&grouped->id, &last->id);
}

struct js *backup_labels_read(const struct backup_info *info)
{
	struct js *labels = js_object();
	struct node_why ignored;
	char *items = mem_strdup(info->labels);
	for (char *key = items, *next; *key && js_length(labels) < LABELS_MAX; key = next) {
		char *end = key + strcspn(key, ",");
		next = end + (*end == ',');
		*end = '\0';
		char *equals = strchr(key, '=');
		if (!equals || !text_is_utf8(key))
			continue;
		*equals = '\0';
		struct js *one = js_object();
		js_set_text(one, key, equals + 1);
		if (labels_check(one, &ignored) == 0)
			js_set_text(labels, key, equals + 1);
		js_free(one);
	}
	free(items);
	return labels;
}

int backup_settings_apply(struct node *n, const struct backup_info *info, const struct uuid *volume_id,
			  struct node_why *why)
{
	char id[UUID_TEXT_LEN + 1];
	struct backup_settings settings;
	struct js *labels = backup_labels_read(info);
	struct node_volume *v = mem_alloc(sizeof(*v));
	backup_settings_read(info, &settings);
	int err = settings.has_limits
			  ? node_volume_limit(n, uuid_format(volume_id, id), &settings.limits, v, why)
			  : 0;
	if (!err && js_length(labels))
		err = labels_change(n, volume_id, labels, why);
	free(v);
	js_free(labels);
	return err;
}

/* ---- a standby's labels ---- */

struct label_comparison {
	const struct js *other;
	struct js *changes;
};

static bool label_changed(void *ctx, const char *key, struct js *value)
{
	const struct label_comparison *c = ctx;
	if (!js_equal(value, js_get(c->other, key)))
		js_set_also(c->changes, key, value);
	return true;
}

static bool label_removed(void *ctx, const char *key, struct js *)
{
	const struct label_comparison *c = ctx;
	if (!js_get(c->other, key))
		js_set(c->changes, key, js_null());
	return true;
}

/* `backup` is NULL if the labels are from the inventory. They are changed first, so that a crash only repeats that. */
static int labels_follow(struct node *n, const struct uuid *volume_id, const struct js *labels,
			 const struct backup_info *backup, struct node_why *why)
{
	const struct js *before = js_get(history_record(n, volume_id), "source_labels");
	struct js *changes = js_object();
	js_walk(labels, label_changed, &(struct label_comparison){before, changes});
	if (!backup || !number_read(backup, "more_labels", 1, 1))
		js_walk(before, label_removed, &(struct label_comparison){labels, changes});
	js_unset(changes, CSI_RESERVED_LABEL); /* each cluster gives the volume to its own claim */
	js_unset(changes, CSI_WANTED_LABEL);
	const int err = js_length(changes) ? labels_change(n, volume_id, changes, why) : 0;
	js_free(changes);
	if (err)
		return err;
	struct js *record = history_record_edit(n, volume_id);
	js_set(record, "source_labels", js_copy(labels));
	if (backup)
		js_set_text(record, "backup_labels", backup->labels);
	return history_record_store(n, volume_id, record, why);
}

int standby_labels_follow(struct node *n, const struct uuid *volume_id, const struct js *labels,
			  struct node_why *why)
{
	const struct js *before = js_get(history_record(n, volume_id), "source_labels");
	return (before ? js_equal(before, labels) : !js_length(labels))
		       ? 0
		       : labels_follow(n, volume_id, labels, nullptr, why);
}

int standby_labels_follow_backup(struct node *n, const struct uuid *volume_id,
				 const struct backup_info *backup, struct node_why *why)
{
	const struct js *record = history_record(n, volume_id);
	if (js_get(record, "backup_labels") ? document_is(record, "backup_labels", backup->labels)
					    : !*backup->labels && !js_length(js_get(record, "source_labels")))
		return 0;
	struct js *labels = backup_labels_read(backup);
	const int err = labels_follow(n, volume_id, labels, backup, why);
	js_free(labels);
	return err;
}
