/* backup_roster.c: see backup_roster.h. */
#include "control/backup/backup_roster.h"

#include "base/log.h"
#include "control/backup/backup_impl.h"
#include "control/migrate/migrate.h"
#include "control/record/facts_value.h"
#include "control/record/record.h"
#include "control/record/settings.h"

#define RECORD_NAME	 "backup-roster"
#define FILE_NAME	 RECORD_NAME ".json"
#define LOST_MAX	 320u /* as many as a cluster can have */
#define DETAIL_MAX_BYTES 100u
#define SWAP_TRIES	 8u
#define RETRY_NS	 (5 * NS_PER_S)

static const struct document *record_find(const struct node *n)
{
	return document_find(node_facts(n), DOCUMENT_BACKGROUND, RECORD_NAME);
}

static void present_add(const struct node *n, enum document_kind kind, const char *field, struct js *present)
{
	char key[FACT_KEY_SIZE];
	document_for_each(d, node_facts(n), kind)
	{
		const char *detail = document_text(d->value, field);
		document_key(key, kind, d->name);
		js_set_text(present, key, strlen(detail) <= DETAIL_MAX_BYTES ? detail : "");
	}
}

struct comparison {
	struct js *present, *lost, *written;
	const char *dismissed;
};

static bool lost_add(void *ctx, const char *key, struct js *detail)
{
	const struct comparison *c = ctx;
	if (js_text(detail) && strchr(key, '/') && !js_get(c->present, key) &&
	    strcmp(key, c->dismissed) != 0 && js_length(c->lost) < LOST_MAX)
		js_set_also(c->lost, key, detail);
	return true;
}

static bool written_add(void *ctx, const char *repository, struct js *unused)
{
	const struct comparison *c = ctx;
	(void)unused;
	if (js_length(c->written) < LOST_MAX)
		js_set_bool(c->written, repository, true);
	return true;
}

static void comparison_free(const struct comparison *c)
{
	js_free(c->present);
	js_free(c->lost);
	js_free(c->written);
}

static struct comparison compare(const struct backups *b, const char *dismissed)
{
	const struct document *d = record_find(b->node);
	const struct js *record = d ? d->value : NULL, *kept = js_get(b->roster.copy, "record");
	struct comparison c = {js_object(), js_object(), js_object(), dismissed};
	present_add(b->node, DOCUMENT_TARGET, "url", c.present);
	present_add(b->node, DOCUMENT_SCHEDULE, "cron", c.present);
	js_walk(js_get(record, "lost"), lost_add, &c);
	js_walk(js_get(record, "written"), written_add, &c);
	const bool has_left =
		*document_text(b->roster.copy, "cluster") && uuid_is_nil(node_meta_cluster_id(b->node));
	if (node_facts(b->node) && !has_left &&
	    (!document_is(record, "id", document_text(kept, "id")) ||
	     document_u64(record, "serial") < document_u64(kept, "serial"))) {
		js_walk(js_get(kept, "present"), lost_add, &c);
		js_walk(js_get(kept, "lost"), lost_add, &c);
		js_walk(js_get(kept, "written"), written_add, &c);
	}
	/* A person who makes a target read-only gives it up, unless it is writable under another name. */
	document_for_each(t, node_facts(b->node), DOCUMENT_TARGET)
	{
		if (js_true(js_get(t->value, "is_read_only")) &&
		    !js_true(js_get(t->value, "awaits_take_over")))
			js_unset(c.written, document_text(t->value, "repository"));
	}
	document_for_each(t, node_facts(b->node), DOCUMENT_TARGET)
	{
		if (backup_target_is_own(b->node, t))
			js_set_bool(c.written, document_text(t->value, "repository"), true);
	}
	return c;
}

struct js *backup_roster_lost(const struct backups *b)
{
	const struct comparison c = compare(b, "");
	struct js *lost = js_copy(c.lost);
	comparison_free(&c);
	return lost;
}

bool backup_roster_has_written(const struct backups *b, const char *repository)
{
	const struct comparison c = compare(b, "");
	const bool has_written = js_get(c.written, repository);
	comparison_free(&c);
	return has_written;
}

/* A target that was added again before a node with a copy was back. */
static const struct document *mistaken_target(const struct backups *b)
{
	document_for_each(d, node_facts(b->node),
			  DOCUMENT_TARGET) if (js_true(js_get(d->value, "awaits_take_over")) &&
					       backup_roster_has_written(
						       b, document_text(d->value, "repository"))) return d;
	return NULL;
}

static int record_update(struct backups *b, const char *dismissed, struct node_why *why)
{
	const struct document *d = record_find(b->node);
	const struct comparison c = compare(b, dismissed);
	struct js *record = d ? js_copy(d->value) : js_object();
	js_set(record, "present", c.present);
	js_set(record, "lost", c.lost);
	js_set(record, "written", c.written);
	if (!d) {
		const struct uuid id = rt_random_uuid(node_rt(b->node));
		js_set_uuid(record, "id", &id);
	}
	js_set_u64(record, "serial", document_u64(record, "serial") + 1);
	return document_put(b->node, DOCUMENT_BACKGROUND, RECORD_NAME, record, d ? d->revision : 0, why);
}

int backup_roster_dismiss(struct backups *b, enum document_kind kind, const char *name, struct node_why *why)
{
	char key[FACT_KEY_SIZE];
	if (pool_name_check(name) != 0)
		return OXE_NOENT;
	document_key(key, kind, name);
	struct js *lost = backup_roster_lost(b);
	int err = js_get(lost, key) ? OXE_DIFFERS : OXE_NOENT;
	js_free(lost);
	for (unsigned i = 0; err == OXE_DIFFERS && i < SWAP_TRIES; i++)
		err = record_update(b, key, why);
	return err;
}

static bool record_is_current(const struct backups *b)
{
	const struct document *d = record_find(b->node);
	const struct comparison c = compare(b, "");
	const bool is_current = d ? js_equal(c.present, js_get(d->value, "present")) &&
						js_equal(c.lost, js_get(d->value, "lost")) &&
						js_equal(c.written, js_get(d->value, "written"))
				  : !js_length(c.present) && !js_length(c.lost) && !js_length(c.written);
	comparison_free(&c);
	return is_current;
}

/* Nobody deletes the record `settings`, so only a new or restored metastore lacks it. A node that joins or leaves takes none along. */
static bool settings_are_lost(const struct backups *b, struct fact_settings *kept)
{
	const struct facts *facts = node_facts(b->node);
	const struct uuid cluster_id = document_uuid(b->roster.copy, "cluster");
	return facts && !facts->settings.revision &&
	       uuid_is_nil(&cluster_id) == uuid_is_nil(node_meta_cluster_id(b->node)) &&
	       fact_settings_decode(js_get(b->roster.copy, "settings"), kept) == 0;
}

/* What the node's copy should be. NULL: it is that already. */
static struct js *copy_next(const struct backups *b)
{
	const struct document *d = record_find(b->node);
	struct js *copy = js_object();
	if (d)
		js_set_also(copy, "record", d->value);
	if (node_facts(b->node)->settings.revision) {
		const struct fact_settings chosen = settings_chosen(node_facts(b->node));
		char *text = fact_settings_value(&chosen);
		js_set(copy, "settings", js_load(text, strlen(text)));
		free(text);
	}
	if (js_length(copy))
		js_set_uuid(copy, "cluster", node_meta_cluster_id(b->node));
	if (!js_equal(copy, b->roster.copy))
		return copy;
	js_free(copy);
	return NULL;
}

static void roster_work(struct duty *duty, const struct uuid *unused)
{
	struct backups *b = duty->ctx;
	struct backup_roster *r = &b->roster;
	struct node_why why;
	char *text;
	(void)unused;
	if (!r->copy && r->load(FILE_NAME, &text) == 0) {
		r->copy = js_load(text, strlen(text));
		free(text);
		migrate_record("background/" RECORD_NAME, js_get(r->copy, "record"));
		migrate_record("settings", js_get(r->copy, "settings"));
	}
	r->copy = r->copy ? r->copy : js_object();
	struct fact_settings kept = {0};
	if (settings_are_lost(b, &kept) && node_meta_put(b->node, "settings", fact_settings_value(&kept), 0,
							 "the cluster settings", &why) == 0)
		LOG_WARN("cluster.settings_restored", "put back the settings for default replicas and the "
						      "trash, which the metastore lacked");
	int err = OXE_DIFFERS;
	for (unsigned i = 0; err == OXE_DIFFERS && i < SWAP_TRIES && !record_is_current(b); i++)
		err = record_update(b, "", &why);
	const struct document *mistaken = mistaken_target(b);
	if (mistaken)
		(void)!backup_target_take_over(b, mistaken->name, &why); /* or it is found again */
	/* The copy is replaced only once the record has all that the copy shows to be lost. */
	struct js *copy = node_facts(b->node) && record_is_current(b) && !settings_are_lost(b, &kept)
				  ? copy_next(b)
				  : NULL;
	if (!copy)
		return;
	text = js_print(copy, false);
	err = r->save(FILE_NAME, text);
	free(text);
	js_free(r->copy);
	r->copy = copy;
	if (err)
		LOG_WARN("backup.roster_unsaved",
			 "cannot save the names of targets and schedules in the data directory", F_ERR(err));
}

static void roster_find(struct duty *duty)
{
	struct js *copy = copy_next(duty->ctx);
	if (copy || !record_is_current(duty->ctx) || mistaken_target(duty->ctx))
		duty_offer(duty, NULL, 0);
	js_free(copy);
}

void backup_roster_start(struct backups *b, int (*load)(const char *name, char **text),
			 int (*save)(const char *name, const char *text))
{
	const uint32_t news =
		NEWS_OF(DOCUMENT_TARGET) | NEWS_OF(DOCUMENT_SCHEDULE) | NEWS_OF(DOCUMENT_BACKGROUND);
	b->roster = (struct backup_roster){load, save,
					   .duty = {"backup-roster", b, roster_find, roster_work,
						    .news = NEWS_RECORDS, .urgent_news = news,
						    .rest_ns = RETRY_NS}};
	duty_start(b->node, &b->roster.duty);
}
