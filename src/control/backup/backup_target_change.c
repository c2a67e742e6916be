/* backup_target_change.c: adding, changing and removing the record of a backup target. See backup.h. */
#include "control/backup/backup_impl.h"

#include "backup/repo/repo_immutable.h"
#include "base/log.h"
#include "control/backup/backup_history.h"
#include "control/volume/target_secrets.h"

#include <stdio.h>

#define IMMUTABLE_MAX_S	 (3650ull * 24 * 3600)
#define RECORD_MAX_BYTES (60 * KiB)

/* The settings that the record stores as they are given. */
struct text_settings {
	struct text_setting {
		const char *field, *value; /* a NULL value was not given */
		bool is_secret;
	} all[8];
};

static struct text_settings text_settings_of(const struct target_settings *s)
{
	return (struct text_settings){{{"endpoint", s->endpoint, false},
				       {"region", s->region, false},
				       {"addressing", s->addressing, false},
				       {"profile", s->profile, false},
				       {"ca", s->ca, false},
				       {"proxy", s->proxy, true},
				       {"credentials", s->credentials, true},
				       {"passphrase", s->passphrase, true}}};
}

static int settings_apply(struct js *record, const struct target_settings *s, struct node_why *why)
{
	const struct text_settings texts = text_settings_of(s);
	struct objects_why said = {""};
	struct objects_url url;
	if (objects_url_parse(s->url ? s->url : document_text(record, "url"), &url, &said) != 0)
		return why_set(why, OXE_INVAL, "%.470s", said.text);
	if (s->endpoint && strchr(s->endpoint, '@')) /* an endpoint is shown to everybody */
		return why_set(why, OXE_INVAL,
			       "the endpoint must not contain a user or password: use --credentials-file");
	js_set_text(record, "url", url.canonical);
	for (size_t i = 0; i < ARRAY_COUNT(texts.all); i++) {
		const char *field = texts.all[i].field, *value = texts.all[i].value;
		if (value && *value && url.kind == OBJECTS_FOLDER && strcmp(field, "passphrase") != 0)
			return why_set(why, OXE_INVAL, "%.200s is a folder, so \"%s\" does not apply to it",
				       url.canonical, field);
		if (value)
			js_set_text(record, field, value);
	}
	if (s->declines_encryption && s->passphrase && *s->passphrase)
		return why_set(why, OXE_INVAL, "give a passphrase or --no-encrypt, not both");
	if (s->passphrase)
		js_set_text(record, "new_passphrase", "");
	if (s->new_passphrase && !target_secret_is_set(record, "new_passphrase"))
		js_set_text(record, "new_passphrase", s->new_passphrase);
	if ((s->is_single_writer || s->takes_over) && s->is_read_only && *s->is_read_only)
		return why_set(why, OXE_INVAL, "a cluster that only reads a target cannot be its writer");
	if (s->is_read_only || s->takes_over) {
		js_unset(record, "awaits_take_over");
		js_unset(record, "is_unclaimed");
	}
	if ((s->is_single_writer || s->takes_over) && !js_true(js_get(record, "awaits_take_over")))
		js_set_bool(record, "is_read_only", false);
	if (s->is_read_only)
		js_set_bool(record, "is_read_only", *s->is_read_only);
	if (s->recovers) {
		js_set_bool(record, "is_recovery", true);
		js_set_bool(record, "is_read_only",
			    !s->is_single_writer && !s->takes_over && (!s->is_read_only || *s->is_read_only));
	}
	if (js_true(js_get(record, "is_recovery")) && !js_true(js_get(record, "is_read_only")))
		return why_set(why, OXE_INVAL, "a target that is added with --recover only reads");
	if ((s->recovers || (s->immutable_s && *s->immutable_s)) && url.kind == OBJECTS_FOLDER)
		return why_set(why, OXE_INVAL, "%.200s is a folder, and only S3 has Object Lock",
			       url.canonical);
	if (s->immutable_s && *s->immutable_s > IMMUTABLE_MAX_S)
		return why_set(why, OXE_INVAL, "backups can be immutable for at most 3650 days");
	if (s->immutable_s && *s->immutable_s && js_true(js_get(record, "is_read_only")))
		return why_set(why, OXE_INVAL,
			       "a cluster that only reads a target locks nothing: leave out --immutable");
	if (s->immutable_s && *s->immutable_s > document_u64(record, "immutable_s") &&
	    *document_text(record, "kind"))
		js_set_u64(record, "raised_wall_ns", rt_wall_ns(rt_current()));
	if (s->immutable_s)
		js_set_u64(record, "immutable_s", *s->immutable_s);
	if (s->immutable_s) /* with a shorter period, new packs get shorter locks than the last renewal gave */
		js_set_u64(record, "locked_until_wall_ns",
			   !*s->immutable_s ? 0
					    : u64_min(document_u64(record, "locked_until_wall_ns"),
						      rt_wall_ns(rt_current()) +
							      repo_lock_full_ns(*s->immutable_s * NS_PER_S)));
	if (s->timeout_s && *s->timeout_s > TARGET_TIMEOUT_MAX_S)
		return why_set(why, OXE_INVAL, "a target's timeout is at most %u s", TARGET_TIMEOUT_MAX_S);
	if (s->timeout_s)
		js_set_u64(record, "timeout_s", *s->timeout_s);
	char *text = js_print(record, false);
	size_t len_bytes = strlen(text);
	free(text);
	if (len_bytes > RECORD_MAX_BYTES)
		return why_set(why, OXE_TOOBIG, "the target's settings take %zu bytes; the limit is 60 KiB",
			       len_bytes);
	return 0;
}

/*
 * The target and the metastore cannot change together. So the record first gets both passphrases, then the target the new one, and then the
 * record drops the old one. At every moment the record opens the target.
 */
static int passphrase_change_begin(const char *name, struct js *record, const char *passphrase,
				   struct node_why *why)
{
	const char *pending = document_text(record, "new_passphrase");
	if (!js_true(js_get(record, "is_encrypted")))
		return why_set(why, OXE_INVAL, "target %s is not encrypted, and cannot become so", name);
	if (!*passphrase)
		return why_set(why, OXE_INVAL, "the new passphrase is empty");
	if (js_true(js_get(record, "is_read_only"))) {
		why_set(why, OXE_INVAL, "target %s is read-only here", name);
		why_hint(why,
			 "if another cluster has changed the passphrase, give it with --passphrase-file");
		return OXE_INVAL;
	}
	if (*pending && strcmp(pending, passphrase) != 0) {
		why_set(why, OXE_BUSY, "target %s has an unfinished change to another passphrase", name);
		why_hint(why, "repeat that command, or abandon it by giving the current one with "
			      "--passphrase-file");
		return OXE_BUSY;
	}
	js_set_text(record, "new_passphrase", passphrase);
	return 0;
}

static int passphrase_change_finish(struct open_target *t, const char *passphrase, struct node_why *why)
{
	struct node *n = t->backups->node;
	struct objects_why said = {""};
	int err = target_failed(t, repo_passphrase_set(t->public.target, passphrase, &said), &said, why);
	if (err) {
		why_hint(why, "keep both passphrases, and run the command again");
		return err == OXE_PERM || err == OXE_NOENT ? OXE_INVAL : err;
	}
	const struct document *d = target_document(t->backups, t->public.name);
	if (!d)
		return 0;
	struct js *record = js_copy(d->value);
	js_set_text(record, "new_passphrase", passphrase);
	target_passphrase_advance(record);
	err = target_secrets_unwrap(n, t->public.name, record, why);
	if (err)
		js_free(record);
	else
		err = target_secrets_put(n, t->public.name, record, d->revision, why);
	if (!err)
		LOG_INFO("target.passphrase_changed", "the target's passphrase was changed",
			 F_STR("target", t->public.name));
	return err;
}

/* The record's "owner" is this cluster's id, whoever owns the target. */
static int owner_note(struct backups *b, struct js *record, struct node_why *why)
{
	struct uuid id;
	int err = target_owner_id(b, &id, why);
	if (!err)
		js_set_uuid(record, "owner", &id);
	return err;
}

/* Another cluster's target becomes read-only here. If the user asked to write, it does not, and the test of writing says why that fails. */
static int ownership_settle(struct open_target *t, struct js *record, const struct target_settings *s,
			    struct node_why *why)
{
	struct target *target = t->public.target;
	struct objects_why said = {""};
	struct uuid owner_id = repo_owner(target);
	if (uuid_is_nil(&owner_id) && !s->is_single_writer && !s->takes_over)
		return 0;
	int err = owner_note(t->backups, record, why);
	if (err)
		return err;
	const struct uuid own_id = document_uuid(record, "owner");
	target_lock_attach(t, &own_id);
	if (uuid_is_nil(&owner_id) || s->takes_over)
		err = target_failed(t, repo_own(target, &said), &said, why);
	else if (!uuid_equal(&owner_id, &own_id) && !s->is_single_writer && !s->is_read_only)
		js_set_bool(record, "is_read_only", true);
	owner_id = repo_owner(target);
	js_set_bool(record, "is_single_writer", !uuid_is_nil(&owner_id));
	return err;
}

/* ---- whose backups a target has ---- */

/* A volume that has come back from its disks has no history. A copy or a standby of another cluster's has an original or a marker. */
static bool volume_is_own(struct node *n, const struct uuid *id)
{
	const struct js *history = history_record(n, id);
	const struct fact_volume *f = facts_volume(node_facts(n), id);
	return js_length(js_get(history, "targets")) || js_length(js_get(history, "told")) ||
	       (job_volume_exists(n, id) && !*document_text(history, "original") && !(f && f->is_incomplete));
}

static void take_over_await(struct js *record, bool awaits)
{
	js_unset(record, "is_unclaimed");
	js_set_bool(record, "awaits_take_over", awaits);
	js_set_bool(record, "is_read_only", awaits);
}

/* For a target that is added without a word on who writes it. One that cannot be listed may have anything. */
static void writer_settle(struct open_target *t, struct js *record)
{
	struct backup_list volumes = {0};
	const bool is_listed = t->was_initialised || target_list_volumes(t->public.target, &volumes,
									 &(struct objects_why){""}) == 0;
	bool is_own = backup_roster_has_written(t->backups, document_text(record, "repository"));
	for (size_t i = 0; is_listed && node_facts(t->backups->node) && i < volumes.count; i++)
		is_own |= volume_is_own(t->backups->node, &volumes.backups[i].volume_id);
	if (!is_own && is_listed && !volumes.count && !volumes.unreadable_count)
		js_set_bool(record, "is_unclaimed", true);
	else if (!is_own)
		take_over_await(record, true);
	backup_list_free(&volumes);
}

bool backup_target_is_own(const struct node *n, const struct document *target)
{
	if (js_true(js_get(target->value, "is_read_only")))
		return false;
	if (!js_true(js_get(target->value, "is_unclaimed")))
		return true;
	document_for_each(d, node_facts(n), DOCUMENT_LAST_BACKUP)
	{
		if (document_is(d->value, "target", target->name))
			return true;
	}
	return false;
}

static int take_over_store(struct backups *b, const struct document *d, bool awaits, struct node_why *why)
{
	char name[POOL_NAME_MAX + 1];
	struct js *record = js_copy(d->value);
	snprintf(name, sizeof(name), "%s", d->name);
	take_over_await(record, awaits);
	const int err = document_put(b->node, DOCUMENT_TARGET, name, record, d->revision, why);
	if (!err)
		LOG_INFO("target.updated",
			 awaits ? "the target has another cluster's backups, so it is read-only here"
				: "this cluster now writes to the target",
			 F_STR("target", name));
	return err == OXE_DIFFERS ? OXE_NOTREADY : err;
}

int backup_target_take_over(struct backups *b, const char *name, struct node_why *why)
{
	const struct document *d = target_document(b, name);
	return d && (js_true(js_get(d->value, "awaits_take_over")) ||
		     js_true(js_get(d->value, "is_unclaimed")))
		       ? take_over_store(b, d, false, why)
		       : 0;
}

int backup_target_restore_note(struct backups *b, const char *name, const struct uuid *volume_id,
			       struct node_why *why)
{
	const struct document *d = target_document(b, name);
	if (!d || !js_true(js_get(d->value, "is_unclaimed")) || backup_target_is_own(b->node, d) ||
	    backup_roster_has_written(b, document_text(d->value, "repository")) ||
	    volume_is_own(b->node, volume_id))
		return 0;
	return take_over_store(b, d, true, why);
}

/* ---- storing ---- */

/* Tests the record with these settings, and stores it. Takes `record`. */
static int record_store(struct backups *b, const char *name, struct js *record, uint64_t revision,
			const struct target_settings *settings, struct node_why *why)
{
	struct open_target *t = open_target_new(b, name);
	const uint64_t began_wall_ns = rt_wall_ns(node_rt(b->node));
	const uint64_t immutable_s = settings->immutable_s ? *settings->immutable_s : 0;
	t->probes_locks = immutable_s != 0;
	t->may_be_plain = settings->declines_encryption;
	t->is_trial = true;
	int err = settings_apply(record, settings, why);
	if (!err)
		err = target_secrets_unwrap(b->node, name, record, why);
	if (!err && (settings->is_single_writer || settings->takes_over))
		err = owner_note(b, record, why);
	if (!err)
		err = target_record_open(t, record, 0, why);
	t->is_trial = false;
	if (!err) {
		const struct target *opened = t->public.target;
		bool is_longhorn = opened->format == TARGET_LONGHORN;
		js_set_text(record, "kind", is_longhorn ? "longhorn" : "oxbow");
		js_set_uuid(record, "repository", &opened->id);
		js_set_bool(record, "is_encrypted", opened->is_encrypted);
		if (t->was_initialised)
			js_set_bool(record, "was_initialised", true);
		if (t->was_initialised && t->probes_locks)
			js_set_u64(record, "locked_until_wall_ns",
				   began_wall_ns + repo_lock_full_ns(immutable_s * NS_PER_S));
		if (is_longhorn)
			js_set_bool(record, "is_read_only", true);
		else if (js_true(js_get(record, "is_recovery")))
			js_set_u64(record, "locked_until_wall_ns", repo_recovery_locked_until(t->store));
		else
			err = ownership_settle(t, record, settings, why);
		if (!err && !revision && !settings->is_read_only && !settings->takes_over &&
		    !js_true(js_get(record, "is_read_only")) && !js_true(js_get(record, "is_single_writer")))
			writer_settle(t, record);
		if (!err && !js_true(js_get(record, "is_read_only")))
			err = target_write_probe(t, why);
		if (!err)
			js_set_bool(record, "keeps_deleted",
				    !js_true(js_get(record, "is_read_only")) && target_keeps_deleted(t));
	}
	if (!err && settings->new_passphrase)
		err = passphrase_change_begin(name, record, settings->new_passphrase, why);
	if (err) {
		target_leave(t);
		js_free(record);
		/* The settings are wrong, not the caller's role or the path of the request. */
		return err == OXE_PERM || err == OXE_NOENT || err == OXE_IO || err == OXE_ROFS ? OXE_INVAL
											       : err;
	}
	err = target_secrets_put(b->node, name, record, revision, why);
	if (!err && settings->new_passphrase)
		err = passphrase_change_finish(t, settings->new_passphrase, why);
	target_leave(t);
	return err;
}

/*
 * `record` NULL: there is none yet. How the target is reached does not make a request another one: a script may have got new credentials, which
 * the digest must not have anyway. Such differences are only told. Secrets that this node cannot unwrap count as the same.
 */
static struct request_match target_describe(const struct node *n, const char *name, const struct js *record,
					    const struct target_settings *s)
{
	struct request_match r = REQUEST_EMPTY;
	struct objects_url url;
	const bool is_url = s->url && objects_url_parse(s->url, &url, &(struct objects_why){""}) == 0;
	const uint64_t immutable_s = document_u64(record, "immutable_s");
	request_text(&r, REQUEST_SETTINGS, "its URL", is_url ? url.canonical : "valid", NULL,
		     document_text(record, "url"));
	request_text(&r, REQUEST_SETTINGS, "its endpoint",
		     s->endpoint && !strchr(s->endpoint, '@') ? s->endpoint : NULL, "",
		     document_text(record, "endpoint"));
	if (s->is_read_only && *s->is_read_only)
		request_text(&r, REQUEST_SETTINGS, "read-only", "true", NULL,
			     js_true(js_get(record, "is_read_only")) ? "true" : "false");
	if (s->is_read_only && !*s->is_read_only && js_true(js_get(record, "is_read_only")))
		request_differs(&r, REQUEST_IDENTITY, "it is read-only");
	if (s->immutable_s) {
		request_number(&r, REQUEST_SETTINGS, "immutable_s", *s->immutable_s, 0, *s->immutable_s);
		request_number(&r, REQUEST_IDENTITY, "immutable_s", *s->immutable_s, 0, *s->immutable_s);
		if (*s->immutable_s != immutable_s)
			request_differs(&r, REQUEST_SETTINGS, "it has another period of immutability");
		/* Also without a digest, a warning is too little for a protection that the target lacks. */
		r.differs[REQUEST_IDENTITY] |= *s->immutable_s > immutable_s;
	}
	if (s->passphrase && *s->passphrase)
		request_text(&r, REQUEST_IDENTITY, "encrypted", "true", NULL,
			     js_true(js_get(record, "is_encrypted")) ? "true" : "false");
	if (!record)
		return r;
	const struct text_settings texts = text_settings_of(s);
	struct js *plain = js_copy(record);
	const bool has_secrets = target_secrets_unwrap(n, name, plain, &(struct node_why){0}) == 0;
	bool differs = s->timeout_s && *s->timeout_s != document_u64(plain, "timeout_s");
	for (const struct text_setting *t = texts.all; t < texts.all + ARRAY_COUNT(texts.all); t++)
		differs |=
			t->value && (has_secrets || !t->is_secret) && !document_is(plain, t->field, t->value);
	js_free(plain);
	if (differs)
		request_differs(&r, REQUEST_PARTS, "it is reached in another way");
	return r;
}

/* 0 for a repeat of the request that added it. */
static int name_taken(const struct node *n, const struct document *d, const struct uuid *id,
		      const struct target_settings *settings, enum creation *how, struct node_why *why)
{
	const struct uuid stored_id = document_uuid(d->value, "id");
	const struct request_digest made = request_digest_get(d->value);
	const struct request_match r = target_describe(n, d->name, d->value, settings);
	const bool has_id = uuid_equal(&stored_id, id);
	*how = *r.differences ? CREATION_DIFFERS : CREATION_FOUND;
	if (has_id && request_is_repeat(&r, &made))
		return 0;
	why_set(why, OXE_EXISTS, "backup target %s already exists, with URL %.150s%s%.220s", d->name,
		document_text(d->value, "url"), has_id ? ": " : "", has_id ? r.differences : "");
	why_hint(why, "change it with 'oxbow target update %s'", d->name);
	return OXE_EXISTS;
}

int backup_target_register(struct backups *b, const struct uuid *id, const char *name,
			   const struct target_settings *settings, enum creation *how, struct node_why *why)
{
	struct node *n = b->node;
	*how = CREATION_NEW;
	node_facts_catch_up(n);
	if (!node_meta_is_usable(n))
		return node_meta_away(n, why);
	if (target_document(b, name))
		return name_taken(n, target_document(b, name), id, settings, how, why);
	char text[UUID_TEXT_LEN + 1], other[POOL_NAME_MAX + 1];
	if (backup_target_resolve(b, uuid_format(id, text), other, &(struct node_why){0}) == 0) {
		why_set(why, OXE_EXISTS, "this id belongs to backup target %s", other);
		why_hint(why, "use a new id");
		return OXE_EXISTS;
	}
	if (document_count(node_facts(n), DOCUMENT_TARGET) >= BACKUP_TARGETS_MAX)
		return why_set(why, OXE_NOSPC, "the cluster has %u backup targets, which is the limit",
			       BACKUP_TARGETS_MAX);
	struct js *record = js_object();
	js_set_uuid(record, "id", id);
	const struct request_match asked = target_describe(n, name, NULL, settings);
	request_digest_set(record, &asked.digest);
	js_set_u64(record, "created_wall_ns", rt_wall_ns(node_rt(n)));
	int err = record_store(b, name, record, 0, settings, why);
	if (err == OXE_DIFFERS && target_document(b, name))
		return name_taken(n, target_document(b, name), id, settings, how, why);
	if (!err)
		LOG_INFO("target.added", "backup target added", F_STR("target", name));
	return err;
}

int backup_target_change(struct backups *b, const char *ref, const struct target_settings *settings,
			 struct node_why *why)
{
	char name[POOL_NAME_MAX + 1];
	node_facts_catch_up(b->node);
	int err = backup_target_resolve(b, ref, name, why);
	if (err)
		return err;
	const struct document *d = target_document(b, name);
	err = record_store(b, name, js_copy(d->value), d->revision, settings, why);
	if (!err)
		LOG_INFO("target.updated", "backup target updated", F_STR("target", name));
	return err;
}

struct target_user {
	const char *name;
	struct node_why *why;
	int err;
};

static bool target_user_find(void *ctx, const struct job *job)
{
	struct target_user *u = ctx;
	char id[UUID_TEXT_LEN + 1];
	if (job->state >= JOB_ENDING || job->is_cancel_requested || strcmp(job->target, u->name) != 0 ||
	    strcmp(job->kind, "collect") == 0 || strcmp(job->kind, "check") == 0)
		return true;
	u->err = why_set(u->why, OXE_BUSY, "target %s is in use by the %s %s", u->name,
			 job_kind_words(job->kind, (char[JOB_WORDS_SIZE]){0}), job->subject);
	why_hint(u->why, "wait for it, or run 'oxbow job cancel %s'", uuid_format(&job->id, id));
	return false;
}

int backup_target_unregister(struct backups *b, const char *ref, struct node_why *why)
{
	char name[POOL_NAME_MAX + 1];
	struct uuid id;
	struct target_user user = {name, why};
	node_facts_catch_up(b->node);
	int err = backup_target_resolve(b, ref, name, why);
	if (err == OXE_NOENT)
		return uuid_parse(ref, &id) == 0 ? 0 : backup_roster_dismiss(b, DOCUMENT_TARGET, ref, why);
	if (err)
		return err;
	jobs_walk(b->jobs, target_user_find, &user);
	if (user.err)
		return user.err;
	document_for_each(d, node_facts(b->node), DOCUMENT_SCHEDULE)
	{
		if (document_is(d->value, "target", name)) {
			why_set(why, OXE_BUSY, "cannot remove target %s: schedule %s uses it", name, d->name);
			why_hint(why, "delete the schedule, or run 'oxbow schedule update %s --backup OTHER'",
				 d->name);
			return OXE_BUSY;
		}
	}
	err = document_put(b->node, DOCUMENT_TARGET, name, NULL, target_document(b, name)->revision, why);
	if (!err)
		LOG_INFO("target.removed", "backup target removed; its backups were not touched",
			 F_STR("target", name));
	return err;
}
