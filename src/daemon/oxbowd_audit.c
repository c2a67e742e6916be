/* oxbowd_audit.c: the audit trail (control/api/audit_store.h) in an SQLite file of the data directory. Workers use it, one at a time. */
#include "oxbowd.h"

#include "base/log.h"
#include "control/api/audit_store.h"
#include "control/record/document.h"

#include <fcntl.h>
#include <sqlite3.h>
#include <stdio.h>
#include <unistd.h>

static const char schema[] =
	"PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL; PRAGMA "
	"foreign_keys = ON;"
	"PRAGMA cache_size = -512; PRAGMA temp_store = MEMORY; BEGIN;"
	"CREATE TABLE IF NOT EXISTS entries (number INTEGER PRIMARY KEY, node TEXT, id INTEGER, kind "
	"INTEGER, who TEXT, json TEXT, UNIQUE (node, id));"
	"CREATE INDEX IF NOT EXISTS entries_by_id ON entries (id);"
	"CREATE INDEX IF NOT EXISTS entries_by_kind ON entries (kind, id);"
	"CREATE TABLE IF NOT EXISTS volumes (entry INTEGER REFERENCES entries ON DELETE CASCADE, name TEXT, "
	"volume_id TEXT);"
	"CREATE INDEX IF NOT EXISTS volumes_by_entry ON volumes (entry);"
	"CREATE INDEX IF NOT EXISTS volumes_by_name ON volumes (name);"
	"CREATE INDEX IF NOT EXISTS volumes_by_id ON volumes (volume_id);"
	"CREATE TABLE IF NOT EXISTS nodes (node TEXT PRIMARY KEY, last_id INTEGER); COMMIT";

static struct {
	char *path;
	struct fmutex lock;
	struct fmutex finding; /* taken first, so that a write waits for one search at most */
	sqlite3 *db;	       /* NULL: it is opened at the next use */
	uint64_t counts[AUDIT_KINDS];
	int code; /* SQLite's first error in this use; later statements are then skipped */
} file;

/* ---- statements ---- */

struct value {
	const char *text; /* NULL: it is the number */
	uint64_t number;
};
#define VALUES(...)                                                                                          \
	(const struct value[]){__VA_ARGS__},                                                                 \
		sizeof((const struct value[]){__VA_ARGS__}) / sizeof(struct value)

/* NULL after an error. */
static sqlite3_stmt *statement(const char *sql, const struct value *values, size_t count)
{
	sqlite3_stmt *s = NULL;
	if (!file.code)
		file.code = sqlite3_prepare_v2(file.db, sql, -1, &s, NULL);
	for (size_t i = 0; !file.code && i < count; i++)
		file.code = values[i].text
				    ? sqlite3_bind_text(s, (int)i + 1, values[i].text, -1, SQLITE_STATIC)
				    : sqlite3_bind_int64(s, (int)i + 1, (sqlite3_int64)values[i].number);
	return s;
}

/* False: there is none, and the statement is freed. */
static bool row_next(sqlite3_stmt *s)
{
	const int code = file.code ? file.code : sqlite3_step(s);
	if (code == SQLITE_ROW)
		return true;
	file.code = code == SQLITE_DONE ? SQLITE_OK : code;
	sqlite3_finalize(s);
	return false;
}

/* Returns the number in its last row; 0 if it has none. */
static uint64_t run(const char *sql, const struct value *values, size_t count)
{
	uint64_t number = 0;
	for (sqlite3_stmt *s = statement(sql, values, count); row_next(s);)
		number = (uint64_t)sqlite3_column_int64(s, 0);
	return number;
}

/* Appends the entries that it selects, until they make `max_bytes`. Returns whether they do. */
static bool entries_take(sqlite3_stmt *s, size_t max_bytes, struct js *entries)
{
	for (size_t bytes = 0; row_next(s);) {
		const char *json = (const char *)sqlite3_column_text(s, 0);
		struct js *entry = json ? js_load(json, strlen(json)) : NULL;
		if (entry && audit_entry_check(entry) != AUDIT_KINDS)
			js_push_also(entries, entry);
		js_free(entry);
		if (json && (bytes += strlen(json)) >= max_bytes) {
			sqlite3_finalize(s);
			return true;
		}
	}
	return false;
}

/* ---- the file ---- */

static void entries_count(void)
{
	for (unsigned kind = 0; kind < AUDIT_KINDS; kind++)
		file.counts[kind] =
			run("SELECT count(*) FROM entries WHERE kind = ?", VALUES({.number = kind}));
}

static void file_open(void)
{
	const int fd = open(file.path, O_WRONLY | O_CREAT | O_CLOEXEC,
			    0600); /* SQLite would let everybody read it */
	if (fd >= 0)
		close(fd);
	file.code = sqlite3_open_v2(file.path, &file.db, SQLITE_OPEN_READWRITE, NULL);
	if (!file.code)
		file.code = sqlite3_exec(file.db, schema, NULL, NULL, NULL);
	entries_count();
}

struct use {
	void (*fn)(struct use *u);
	const struct js *added;
	const struct audit_query *query;
	char node[UUID_TEXT_LEN + 1];
	uint64_t id;
	size_t max_bytes;
	struct js *entries, *volume_ids;
	bool was_damaged, is_cut;
};

/* After an error the file is closed, which rolls back. A damaged one is put aside: other nodes have copies, and new entries must go somewhere. */
static void use_work(void *arg)
{
	struct use *u = arg;
	file.code = SQLITE_OK;
	if (!file.db)
		file_open();
	if (!file.code)
		u->fn(u);
	if (!file.code)
		return;
	sqlite3_close(file.db);
	file.db = NULL;
	if (file.code != SQLITE_CORRUPT && file.code != SQLITE_NOTADB)
		return;
	char *aside = mem_printf("%s.damaged", file.path), *log = mem_printf("%s-wal", file.path);
	u->was_damaged = rename(file.path, aside) == 0;
	if (u->was_damaged)
		unlink(log);
	free(aside);
	free(log);
}

static int use(struct use *u)
{
	fmutex_lock(&file.lock);
	rt_offload(use_work, u);
	if (u->was_damaged) {
		LOG_ERROR("audit.damaged",
			  "the audit trail's file is damaged; it was renamed to end in .damaged, and a new "
			  "one begun",
			  F_STR("path", file.path));
		rt_offload(use_work, u);
	}
	const int code = file.code;
	fmutex_unlock(&file.lock);
	return code == SQLITE_OK ? 0 : code == SQLITE_FULL ? OXE_NOSPC : OXE_IO;
}

/* ---- the store ---- */

static void add_work(struct use *u)
{
	run("BEGIN", NULL, 0);
	for (size_t i = 0; i < js_length(u->added); i++) {
		const struct js *entry = js_at(u->added, i), *volumes = js_get(entry, "volumes");
		const struct value node = {document_text(entry, "node_id")},
				   id = {.number = document_u64(entry, "id")};
		const enum audit_kind kind = audit_entry_check(entry);
		assert(kind < AUDIT_KINDS);
		char *json = js_print(entry, false);
		const uint64_t number =
			run("INSERT OR IGNORE INTO entries (node, id, kind, who, json) VALUES (?, ?, ?, ?, "
			    "?) RETURNING number",
			    VALUES(node, id, {.number = kind}, {document_text(entry, "who")}, {json}));
		free(json);
		file.counts[kind] += number != 0;
		for (size_t k = 0; number && k < js_length(volumes); k++)
			run("INSERT INTO volumes VALUES (?, ?, ?)",
			    VALUES({.number = number}, {document_text(js_at(volumes, k), "name")},
				   {document_text(js_at(volumes, k), "id")}));
		run("INSERT INTO nodes VALUES (?1, ?2) ON CONFLICT DO UPDATE SET last_id = max(last_id, ?2)",
		    VALUES(node, id));
	}
	for (unsigned kind = 0; kind < AUDIT_KINDS; kind++) {
		const uint64_t most = kind == AUDIT_CHANGE ? AUDIT_CHANGES_MAX : AUDIT_OTHERS_MAX;
		if (file.counts[kind] <= most)
			continue;
		run("DELETE FROM entries WHERE number IN (SELECT number FROM entries WHERE kind = ? ORDER BY "
		    "id LIMIT ?)",
		    VALUES({.number = kind}, {.number = file.counts[kind] - most}));
		file.counts[kind] = most;
	}
	run("COMMIT", NULL, 0);
}

static int store_add(const struct js *entries)
{
	return use(&(struct use){.fn = add_work, .added = entries});
}

static void last_id_work(struct use *u)
{
	u->id = run("SELECT last_id FROM nodes WHERE node = ?", VALUES({u->node}));
}

static int store_last_id(const struct uuid *node_id, uint64_t *out)
{
	struct use u = {.fn = last_id_work};
	uuid_format(node_id, u.node);
	int err = use(&u);
	*out = u.id;
	return err;
}

static void read_work(struct use *u)
{
	entries_take(statement("SELECT json FROM entries WHERE node = ? AND id > ? ORDER BY id",
			       VALUES({u->node}, {.number = u->id})),
		     u->max_bytes, u->entries);
}

static int store_read(const struct uuid *node_id, uint64_t after_id, size_t max_bytes, struct js *entries)
{
	struct use u = {.fn = read_work, .id = after_id, .max_bytes = max_bytes, .entries = entries};
	uuid_format(node_id, u.node);
	return use(&u);
}

static void find_work(struct use *u)
{
	const struct audit_query *q = u->query;
	char *ids = js_print(q->volume_ids, false);
	char *sql = mem_printf("SELECT json FROM entries WHERE id >= ?3 AND id < ?4 AND instr(lower(who), "
			       "lower(?5)) %s ORDER BY id DESC LIMIT ?6",
			       *q->name || js_length(q->volume_ids)
				       ? "AND number IN (SELECT entry FROM volumes WHERE name = nullif(?1, "
					 "'') OR volume_id IN (SELECT value FROM json_each(?2)))"
				       : "");
	u->is_cut =
		entries_take(statement(sql, VALUES({q->name}, {ids}, {.number = q->since_id},
						   {.number = q->before_id}, {q->who}, {.number = q->limit})),
			     q->max_bytes, u->entries);
	free(sql);
	free(ids);
	sqlite3_stmt *s = statement("SELECT volume_id FROM volumes WHERE name = nullif(?, '') AND volume_id "
				    "!= '' GROUP BY 1 ORDER BY max(entry) DESC LIMIT ?",
				    VALUES({q->name}, {.number = AUDIT_VOLUMES_MAX}));
	while (row_next(s))
		js_push_text(u->volume_ids, (const char *)sqlite3_column_text(s, 0));
}

static int store_find(const struct audit_query *query, struct js *entries, struct js *volume_ids,
		      bool *is_cut)
{
	struct use u = {.fn = find_work, .query = query, .entries = entries, .volume_ids = volume_ids};
	fmutex_lock(&file.finding);
	int err = use(&u);
	fmutex_unlock(&file.finding);
	*is_cut = u.is_cut;
	return err;
}

static void keep_only_work(struct use *u)
{
	run("BEGIN", NULL, 0);
	run("DELETE FROM entries WHERE node != ?", VALUES({u->node}));
	run("DELETE FROM nodes WHERE node != ?", VALUES({u->node}));
	run("COMMIT", NULL, 0);
	entries_count();
}

static int store_keep_only(const struct uuid *node_id)
{
	struct use u = {.fn = keep_only_work};
	uuid_format(node_id, u.node);
	return use(&u);
}

void audit_start(const struct daemon_options *options, struct api *api)
{
	static const struct audit_store store = {store_add, store_last_id, store_read, store_find,
						 store_keep_only};
	file.path = mem_printf("%s/audit.db", options->data_dir);
	fmutex_init(&file.lock);
	fmutex_init(&file.finding);
	api_audit_start(api, &store);
}
