/* backup_target.c: the records of backup targets, and opening a target with what its record holds. See backup.h. */
#include "control/backup/backup_impl.h"

#include "backup/objects/objects_versions.h"
#include "backup/repo/repo_immutable.h"
#include "base/log.h"
#include "base/master_key_id.h"
#include "base/text.h"
#include "control/volume/target_secrets.h"

#include <stdio.h>

#define REQUEST_PATIENCE_NS	(5 * NS_PER_S)
#define JOB_PATIENCE_NS		(15 * NS_PER_S) /* then the job says what it waits for, and tries again */
#define UPLOAD_PATIENCE_NS	(120 * NS_PER_S)
#define REQUEST_PATIENCE_MAX_NS (20 * NS_PER_S) /* a person or a program is waiting */
#define DOUBLINGS_MAX		2u
#define VISITS_MAX		16u

/* ---- records ---- */

const struct document *target_document(const struct backups *b, const char *name)
{
	return document_find(node_facts(b->node), DOCUMENT_TARGET, name);
}

void backup_target_name(struct backups *b, const char *ref, char out[POOL_NAME_MAX + 1])
{
	if (!ref || !*ref || backup_target_resolve(b, ref, out, &(struct node_why){0}) != 0)
		snprintf(out, POOL_NAME_MAX + 1, "%s", ref ? ref : "");
}

int backup_target_resolve(struct backups *b, const char *name, char out[POOL_NAME_MAX + 1],
			  struct node_why *why)
{
	const struct facts *facts = node_facts(b->node);
	if (!facts)
		return node_meta_away(b->node, why);
	const struct document *found = target_document(b, name);
	size_t count = document_count(facts, DOCUMENT_TARGET);
	struct text names = {0};
	struct uuid id;
	const bool is_id = !found && uuid_parse(name, &id) == 0;
	document_for_each(d, facts, DOCUMENT_TARGET)
	{
		const struct uuid its_id = document_uuid(d->value, "id");
		if (!found && (*name ? is_id && uuid_equal(&its_id, &id) : count == 1))
			found = d;
		text_printf(&names, "%s%s", names.len_bytes ? ", " : "", d->name);
	}
	int err = 0;
	if (found)
		snprintf(out, POOL_NAME_MAX + 1, "%s", found->name);
	else if (*name)
		err = why_set(why, OXE_NOENT, "backup target \"%.80s\" not found", name);
	else if (count)
		err = why_set(why, OXE_INVAL, "there are %zu backup targets: choose one with --target",
			      count);
	else
		err = why_set(why, OXE_NOENT, "there is no backup target");
	if (err && count)
		why_hint(why, "the targets are: %.200s", text_get(&names));
	else if (err)
		why_hint(why, "add one with 'oxbow target add NAME URL'");
	text_free(&names);
	return err;
}

const char *backup_target_next(struct backups *b, const char *after)
{
	const char *next = NULL;
	document_for_each(d, node_facts(b->node), DOCUMENT_TARGET) if (strlen(d->name) <= POOL_NAME_MAX &&
								       strcmp(d->name, after) > 0 &&
								       (!next || strcmp(d->name, next) < 0))
		next = d->name;
	return next;
}

struct js *backup_target_describe(struct backups *b, const char *name)
{
	static const char *const shown[] = {"id",	"url",	  "kind",	"repository",
					    "endpoint", "region", "addressing", "profile"};
	const struct document *d = target_document(b, name);
	if (!d)
		return NULL;
	struct js *o = js_object();
	js_set_text(o, "name", d->name);
	for (size_t i = 0; i < ARRAY_COUNT(shown); i++) {
		const char *text = document_text(d->value, shown[i]);
		js_set_text(o, shown[i], *text ? text : NULL);
	}
	js_set_bool(o, "is_encrypted", js_true(js_get(d->value, "is_encrypted")));
	js_set_bool(o, "is_read_only", js_true(js_get(d->value, "is_read_only")));
	js_set_bool(o, "awaits_take_over", js_true(js_get(d->value, "awaits_take_over")));
	js_set_bool(o, "is_single_writer", js_true(js_get(d->value, "is_single_writer")));
	js_set_bool(o, "was_initialised", js_true(js_get(d->value, "was_initialised")));
	js_set_bool(o, "has_credentials", target_secret_is_set(d->value, "credentials"));
	js_set_bool(o, "has_ca", *document_text(d->value, "ca"));
	js_set_bool(o, "has_proxy", target_secret_is_set(d->value, "proxy"));
	char key[MASTER_KEY_ID_TEXT_SIZE];
	uint64_t key_id = target_secrets_key_id(d->value);
	js_set_text(o, "master_key_id", key_id ? master_key_id_format(key_id, key) : NULL);
	uint64_t timeout_s = document_u64(d->value, "timeout_s");
	js_set(o, "timeout_s", timeout_s ? js_number(timeout_s) : js_null());
	js_set_u64(o, "immutable_s", document_u64(d->value, "immutable_s"));
	js_set_time(o, "locked_until", document_u64(d->value, "locked_until_wall_ns"));
	js_set_bool(o, "is_recovery", js_true(js_get(d->value, "is_recovery")));
	js_set_time(o, "created", document_u64(d->value, "created_wall_ns"));
	return o;
}

int target_writable_check(struct backups *b, const char *name, struct node_why *why)
{
	const struct document *d = target_document(b, name);
	if (!d || !js_true(js_get(d->value, "is_read_only")))
		return 0;
	if (document_is(d->value, "kind", "longhorn")) {
		why_set(why, OXE_ROFS, "target %s holds Longhorn's backups, which Oxbow only reads", name);
		why_hint(why, "for Oxbow's own backups, add a target with another URL");
	} else if (js_true(js_get(d->value, "is_recovery"))) {
		why_set(why, OXE_ROFS, "target %s was added with --recover, which only reads", name);
		why_hint(why, "for new backups, add a target in another bucket, with new keys");
	} else if (js_true(js_get(d->value, "is_single_writer"))) {
		why_set(why, OXE_ROFS, "target %s has a single writer, and is read-only in this cluster",
			name);
		why_hint(why, "once no other cluster writes to it: oxbow target update %s --take-over", name);
	} else {
		why_set(why, OXE_ROFS, "target %s is read-only%s", name,
			js_true(js_get(d->value, "awaits_take_over"))
				? ", because it has another cluster's backups"
				: "");
		why_hint(why, "unless this is a rehearsal, take it over: oxbow target update %s --read-write",
			 name);
	}
	return OXE_ROFS;
}

bool backup_target_takes_marks(const struct node *n, const char *name)
{
	const struct document *d = document_find(node_facts(n), DOCUMENT_TARGET, name);
	return d &&
	       (!js_true(js_get(d->value, "is_read_only")) || js_true(js_get(d->value, "awaits_take_over")));
}

/* ---- opening ---- */

int target_failed(const struct open_target *t, int err, const struct objects_why *said, struct node_why *why)
{
	if (!err)
		return 0;
	why_set(why, err, "target %s: %.400s", t->public.name,
		*said->text ? objects_why_clause(said, (char[OBJECTS_WHY_SIZE]){0}) : err_text(err));
	why->hint[0] = '\0';
	why->reason = said->passphrase == PASSPHRASE_WRONG ? "PassphraseWrong" : NULL;
	if (!t->is_trial && (err == OXE_PERM || err == OXE_NOTREADY || err == OXE_IO))
		why_hint(why, "'oxbow target check %s' tests it from every node", t->public.name);
	else if (err == OXE_NOSPC)
		why_hint(why, "free space there, or delete backups with 'oxbow backup delete'");
	return err;
}

static void target_abort(void *ctx)
{
	struct open_target *t = ctx;
	t->control.is_cancelled = true;
	objects_cancel(t->store);
}

/* The target's slot, or else a free one. If removed targets hold them all, the first is reused. */
static struct slow_target *slow_slot(struct backups *b, const char *name)
{
	struct slow_target *unused = b->slow;
	for (struct slow_target *s = b->slow; s < b->slow + BACKUP_TARGETS_MAX; s++) {
		if (strcmp(s->name, name) == 0)
			return s;
		if (!s->doublings)
			unused = s;
	}
	*unused = (struct slow_target){0};
	snprintf(unused->name, sizeof(unused->name), "%s", name);
	return unused;
}

/* A job that gave up on a silent target gives it twice as long the next time. One that had no trouble halves that again. */
static void slowness_note(struct open_target *t)
{
	const struct objects_stats *stats = objects_stats(t->store);
	struct slow_target *slow = slow_slot(t->backups, t->public.name);
	if (stats->timeouts && stats->failures)
		slow->doublings += slow->doublings < DOUBLINGS_MAX;
	else if (!stats->timeouts && !stats->failures)
		slow->doublings -= slow->doublings > 0;
}

/* `patience_ns` 0: as the record says. A store allows half of its patience for the first silence. */
static void limits_set(struct open_target *t, const struct js *record, uint64_t patience_ns,
		       struct objects_location *location)
{
	uint64_t set_ns = 2 * u64_min(document_u64(record, "timeout_s"), TARGET_TIMEOUT_MAX_S) * NS_PER_S;
	if (!t->run) {
		location->patience_ns = u64_or(
			patience_ns, u64_min(u64_or(set_ns, REQUEST_PATIENCE_NS), REQUEST_PATIENCE_MAX_NS));
		return;
	}
	uint32_t doublings = slow_slot(t->backups, t->public.name)->doublings;
	location->patience_ns = u64_or(set_ns, JOB_PATIENCE_NS) << doublings;
	location->upload_patience_ns = UPLOAD_PATIENCE_NS << doublings;
}

void target_leave(struct open_target *t)
{
	if (!t)
		return;
	if (t->run && t->store)
		slowness_note(t);
	if (t->run)
		job_on_stop(t->run, NULL, NULL);
	t->backups->visits -= t->is_visit;
	target_close(t->public.target);
	objects_close(t->store);
	free(t);
}

/* dist/oxbowd.service has ProtectHome. */
static void sandbox_hint(const char *url, struct node_why *why)
{
	static const char *const hidden[] = {"file:///home/", "file:///root/", "file:///run/user/"};
	for (size_t i = 0; i < ARRAY_COUNT(hidden); i++)
		if (strncmp(url, hidden[i], strlen(hidden[i])) == 0)
			why_hint(why, "under systemd, oxbowd cannot see /home, /root or /run/user: use a "
				      "folder under /mnt or /srv");
}

/* A registered target that is absent says nothing about any backup, and is usually a mount that will be back. */
static int absent_explain(const struct open_target *t, const char *url, int err, struct node_why *why)
{
	char node[NODE_NAME_SIZE];
	struct node *n = t->backups->node;
	why_set(why, OXE_NOTREADY, "target %s: on node %.60s, %.200s %s%s", t->public.name,
		node_call(n, node_id(n), node), url,
		err == OXE_NOENT ? "does not hold the target's repository" : "holds a different repository",
		strncmp(url, "file:", strlen("file:")) == 0
			? ": the folder is not mounted, or not shared between the nodes"
			: "");
	const struct document *d = target_document(t->backups, t->public.name);
	if (d && document_u64(d->value, "immutable_s") && document_is(d->value, "url", url))
		why_hint(why,
			 "to restore from its locked versions, add it under another name with --recover");
	else if (t->is_trial)
		why->hint[0] = '\0';
	else
		why_hint(why, "'oxbow target check %s' tests it from every node", t->public.name);
	return OXE_NOTREADY;
}

/* Its texts are the record's. */
static struct objects_location location_of(const struct js *record)
{
	return (struct objects_location){.url = document_text(record, "url"),
					 .endpoint = document_text(record, "endpoint"),
					 .region = document_text(record, "region"),
					 .addressing = document_text(record, "addressing"),
					 .ca_pem = document_text(record, "ca"),
					 .proxy = document_text(record, "proxy"),
					 .credentials = document_text(record, "credentials"),
					 .profile = document_text(record, "profile")};
}

struct big_call {
	int (*fn)(void *ctx);
	void *ctx;
	int err;
	struct rt_group done;
};

static void big_call_main(void *arg)
{
	struct big_call *call = arg;
	call->err = call->fn(call->ctx);
	group_done(&call->done);
}

int target_call_big(struct backups *b, int (*fn)(void *ctx), void *ctx)
{
	struct big_call call = {fn, ctx};
	group_init(&call.done);
	group_add(&call.done, 1);
	fiber_spawn_big(node_rt(b->node), "target-call", big_call_main, &call);
	group_wait(&call.done);
	return call.err;
}

struct renewal {
	struct open_target *t;
	struct objects_why *said;
};

static int keys_renew(void *arg)
{
	const struct renewal *r = arg;
	struct open_target *t = r->t;
	struct node *n = t->backups->node;
	node_facts_catch_up(n);
	const struct document *d = target_document(t->backups, t->public.name);
	const struct uuid id = document_uuid(d ? d->value : NULL, "id");
	if (!d || !uuid_equal(&id, &t->record_id))
		return 0;
	if (!node_meta_is_usable(n))
		return objects_fail(r->said, OXE_NOTREADY,
				    "%s; the metastore, which may have newer keys, is unreachable",
				    r->said->text);
	if (!document_is(d->value, "url", objects_url(t->store)))
		return objects_fail(r->said, OXE_NOTREADY, "the target has moved");
	struct js *record = js_copy(d->value);
	struct node_why why;
	int err = target_secrets_unwrap(n, d->name, record, &why);
	const struct objects_location location = location_of(record);
	err = err ? objects_fail(r->said, OXE_NOTREADY, "%s", why.message)
		  : objects_renew(t->store, &location, r->said);
	js_free(record);
	return err;
}

/* A job outlasts keys: its record, or the daemon's own credentials file, may have newer ones. */
static int target_refused(void *ctx, struct objects_why *said)
{
	struct open_target *t = ctx;
	return target_call_big(t->backups, keys_renew, &(struct renewal){t, said});
}

void target_passphrase_advance(struct js *record)
{
	js_set_also(record, "passphrase", js_get(record, "new_passphrase"));
	js_set_text(record, "new_passphrase", "");
}

int target_record_open(struct open_target *t, struct js *record, uint64_t patience_ns, struct node_why *why)
{
	struct backups *b = t->backups;
	const char *kind = document_text(record, "kind"), *url = document_text(record, "url");
	const bool is_added_to_write = !*kind && !js_true(js_get(record, "is_read_only"));
	const bool may_create =
		is_added_to_write && (t->may_be_plain || *document_text(record, "passphrase"));
	struct objects_location location = location_of(record);
	location.is_new = may_create;
	t->control.is_read_only = js_true(js_get(record, "is_read_only"));
	limits_set(t, record, patience_ns, &location);
	struct target_options options = {.passphrase = document_text(record, "passphrase"),
					 .key_cache = b->keys,
					 .owner_id = document_uuid(record, "owner"),
					 .expected_id = document_uuid(record, "repository")};
	struct objects_why said = {""};
	if (!b->factory)
		return why_set(why, OXE_NOTREADY, "the daemon is still starting");
	int err = objects_open(b->factory, node_rt(b->node), &location, &t->store, &said);
	if (err)
		t->store = NULL;
	if (!err && t->run) {
		t->record_id = document_uuid(record, "id");
		objects_on_refusal(t->store, target_refused, t);
		job_on_stop(t->run, target_abort, t);
	}
	const uint64_t period_ns = document_u64(record, "immutable_s") * NS_PER_S;
	if (!err && js_true(js_get(record, "is_recovery")))
		repo_recovery_begin(t->store);
	if (!err && period_ns)
		repo_locks_begin(t->store, period_ns);
	if (!err && t->probes_locks)
		err = repo_locks_probe(t->store, &said);
	if (!err)
		err = target_open(t->store, &options, &t->public.target, &said);
	if (err == OXE_PERM && t->store && *document_text(record, "new_passphrase")) {
		options.passphrase = document_text(record, "new_passphrase");
		err = target_open(t->store, &options, &t->public.target, &said);
		if (!err)
			target_passphrase_advance(record);
	}
	if (err == OXE_NOENT && t->store && may_create) {
		options.may_create = t->was_initialised = true;
		err = target_open(t->store, &options, &t->public.target, &said);
	}
	if (err)
		t->public.target = NULL;
	else if (!uuid_is_nil(&options.owner_id))
		target_lock_attach(t, &options.owner_id);
	if (!err && *kind && (strcmp(kind, "longhorn") == 0) != (t->public.target->format == TARGET_LONGHORN))
		err = OXE_DIFFERS;
	if (*kind && (err == OXE_NOENT || err == OXE_DIFFERS))
		err = absent_explain(t, url, err, why);
	else
		target_failed(t, err, &said, why);
	if (err && said.passphrase == PASSPHRASE_NO_CAUSE)
		sandbox_hint(url, why);
	/* A folder that does not exist looks like a share that is not mounted. */
	const bool is_absent =
		err == OXE_NOENT || (err == OXE_NOTREADY && text_has_prefix_any_case(url, "file:") &&
				     said.passphrase == PASSPHRASE_NO_CAUSE);
	if (is_added_to_write && !may_create && t->store && is_absent) {
		err = why_set(why, OXE_INVAL,
			      "target %s: found no backups in %.300s, and a new target needs a passphrase",
			      t->public.name, url);
		why_hint(
			why,
			"give --passphrase-file FILE, and keep a copy outside this cluster; or --no-encrypt, "
			"if all who can read the target may read the volumes");
		why->reason = "PassphraseNeeded";
	}
	return err;
}

struct open_target *open_target_new(struct backups *b, const char *name)
{
	struct open_target *t = mem_zalloc(sizeof(*t));
	t->backups = b;
	snprintf(t->public.name, sizeof(t->public.name), "%s", name);
	return t;
}

static int named_open(struct backups *b, const char *ref, struct job_run *run, uint64_t patience_ns,
		      struct open_target **out, struct node_why *why)
{
	char name[POOL_NAME_MAX + 1];
	*out = NULL;
	int err = backup_target_resolve(b, ref, name, why);
	if (err)
		return err;
	const uint64_t revision = target_document(b, name)->revision;
	struct js *record = js_copy(target_document(b, name)->value);
	struct open_target *t = open_target_new(b, name);
	t->run = run;
	err = target_secrets_unwrap(b->node, name, record, why);
	if (!err)
		err = target_record_open(t, record, patience_ns, why);
	js_free(record);
	if (err)
		target_leave(t);
	else
		*out = t;
	if (err != OXE_PERM)
		return err;
	if (why->reason && strcmp(why->reason, "PassphraseWrong") == 0)
		why_hint(why,
			 "if another cluster has changed it: oxbow target update %s --passphrase-file FILE",
			 name);
	/* The passphrase may have been changed since this node last heard from the metastore. */
	node_facts_catch_up(b->node);
	const struct document *d = target_document(b, name);
	return d && d->revision != revision ? OXE_NOTREADY : err;
}

int backup_target_open(struct backups *b, const char *name, struct job_run *run, struct backup_target **out,
		       struct node_why *why)
{
	struct open_target *t;
	int err = named_open(b, name, run, 0, &t, why);
	*out = t ? &t->public : NULL;
	return err;
}

void backup_target_close(struct backup_target *t)
{
	if (t)
		target_leave(container_of(t, struct open_target, public));
}

/* `revision` is that of the target's record before it was opened. What failed with older settings is not recorded, and is to be tried again. */
static int open_failure_note(struct backups *b, struct job_run *run, const char *name, uint64_t revision,
			     int err, const struct node_why *why)
{
	const struct document *d = target_document(b, name);
	if (!err || !d)
		return err;
	if (d->revision != revision)
		return OXE_NOTREADY;
	last_check_failed(b, run, name, NULL, why);
	return err;
}

int target_open_for_job(struct backups *b, struct job_run *run, struct open_target **out,
			struct node_why *why)
{
	const struct job *job = job_of(run);
	const struct document *d = target_document(b, job->target);
	const uint64_t revision = d ? d->revision : 0;
	int err = named_open(b, job->target, run, 0, out, why);
	/* If this node alone cannot open it, each retry would have the leader check all volumes again. */
	if (err && job->state == JOB_WAITING && strcmp(job->kind, "check") != 0 &&
	    strcmp(job->why.message, why->message) == 0)
		return err;
	return open_failure_note(b, run, job->target, revision, err, why);
}

int target_visit(struct backups *b, const char *name, uint64_t patience_ns, struct open_target **out,
		 struct node_why *why)
{
	*out = NULL;
	if (b->visits == VISITS_MAX) {
		why_set(why, OXE_NOTREADY, "%u requests are already waiting for backup targets on this node",
			VISITS_MAX);
		why_hint(why, "try again; 'oxbow target check' shows whether a target is unreachable");
		return OXE_NOTREADY;
	}
	b->visits++;
	if (!target_document(b, name))
		node_facts_catch_up(b->node);
	int err = named_open(b, name, NULL, patience_ns, out, why);
	if (err)
		b->visits--;
	else
		(*out)->is_visit = true;
	return err;
}

int target_visit_to_check(struct backups *b, const char *ref, struct open_target **out, struct node_why *why)
{
	char name[POOL_NAME_MAX + 1] = "";
	struct node_why ignored;
	node_facts_catch_up(b->node);
	/* These refusals say nothing about the target. */
	if (!b->factory || b->visits == VISITS_MAX || backup_target_resolve(b, ref, name, &ignored))
		return target_visit(b, ref, 0, out, why);
	const uint64_t revision = target_document(b, name)->revision;
	return open_failure_note(b, NULL, name, revision, target_visit(b, name, 0, out, why), why);
}

/* ---- testing ---- */

#define PROBE_KEY "probe-%s" /* and the node's id */

bool target_keeps_deleted(struct open_target *t)
{
	char key[64], node[UUID_TEXT_LEN + 1], *version = NULL;
	snprintf(key, sizeof(key), PROBE_KEY, uuid_format(node_id(t->backups->node), node));
	uint64_t size_bytes;
	const bool is_kept = objects_version_find(t->store, key, 0, &version, NULL) == 0 &&
			     objects_stat(t->store, key, &size_bytes, NULL) == OXE_NOENT;
	free(version);
	return is_kept;
}

int target_write_probe(struct open_target *t, struct node_why *why)
{
	char key[64], node[UUID_TEXT_LEN + 1];
	struct objects_why said = {""};
	snprintf(key, sizeof(key), PROBE_KEY, uuid_format(node_id(t->backups->node), node));
	int err = target_failed(t, repo_owner_check(t->public.target, &said), &said, why);
	if (!err)
		err = target_failed(t, objects_put(t->store, key, node, UUID_TEXT_LEN, &said), &said, why);
	if (!err && objects_delete(t->store, key, &said) != 0)
		LOG_WARN("target.cannot_delete", "backups can be made, but their space cannot be freed",
			 F_STR("target", t->public.name), F_STR("cause", said.text));
	if (err == OXE_PERM)
		why_hint(why,
			 "give this node write access, or use --read-only to only restore from the target");
	return err;
}

int backup_target_probe(struct backups *b, const char *name, struct node_why *why)
{
	struct open_target *t;
	struct node_why ignored;
	int err = target_visit_to_check(b, name, &t, why);
	if (!err && target_writable_check(b, t->public.name, &ignored) == 0)
		err = target_write_probe(t, why);
	target_leave(t);
	return err;
}
