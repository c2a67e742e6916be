/*
 * oxbowd_meta.c: where the metastore is: an SQLite file of this daemon's own in the data directory, or where --metastore says: a file that daemons of
 * this machine share, or an etcd or Kubernetes namespace that daemons of many do.
 *
 * A file may say that its records went to a cluster's etcd (control/meta/meta_move.h), and how that is reached: then they are looked for there. If they are
 * still on their way, this daemon brings them there itself, whoever began.
 */
#include "oxbowd_meta.h"

#include "base/log.h"
#include "control/meta/kubernetes/meta_kube.h"
#include "control/meta/meta_guard.h"
#include "control/meta/meta_move.h"
#include "daemon/etcd/managed.h"

#include <stdio.h>
#include <sys/stat.h>

struct metastore metastore;

/* Of revisions that this process was told: a store that it comes to goes on above them. */
static uint64_t told, shift;
static enum { NOWHERE, FILE_STORE, ETCD_STORE } last_kind;
static bool is_moving; /* the last open found a move under way, and could not finish it */

/* What a file must not have on record when it comes to a cluster that is there already (facts.h). */
static const char *const lonely[] = {"volume/", "reap/", "target/", NULL};

static_assert(NODE_WORDS_SIZE == META_SQLITE_WHY_BYTES && NODE_WORDS_SIZE == META_ETCD_WHY_BYTES &&
		      NODE_WORDS_SIZE >= META_MOVE_WHY_BYTES,
	      "one text is handed through");

/* What follows "KIND:" in --metastore; NULL: it is of another kind. */
static const char *place_of(const char *kind)
{
	const char *place = metastore.options->metastore;
	size_t length = strlen(kind);
	return place && strncmp(place, kind, length) == 0 ? place + length : NULL;
}

/* ---- a file ------------------------------------------------------------------------------------------------------------- */

static int file_open(struct rt *rt, const char *path, char *words)
{
	return metastore.options->metastore ? meta_sqlite_open_shared(rt, path, 0, &metastore.file, words)
					    : meta_sqlite_open(rt, path, 0, &metastore.file, words);
}

static int file_ensure(struct rt *rt, const char *path, char *words)
{
	struct uuid id = rt_random_uuid(rt);
	int err = file_open(rt, path, words);
	if (err != OXE_NOENT)
		return err;
	err = meta_sqlite_create(rt, path, &id, words);
	if (err && err != OXE_EXISTS) /* that is somebody who was faster */
		return err;
	return file_open(rt, path, words);
}

/* Secrets of hosts are in it, and may be a cluster's ticket. */
static void file_hide(const char *path)
{
	static const char *const ends[] = {"", "-wal", "-shm"};
	for (size_t i = 0; i < ARRAY_COUNT(ends); i++) {
		char name[NODE_PATH_MAX + 8];
		snprintf(name, sizeof(name), "%s%s", path, ends[i]);
		if (chmod(name, 0600) != 0 && i == 0)
			LOG_WARN("metastore.readable", "the metastore file may be readable by other users",
				 F_STR("path", path));
	}
}

int metastore_file_open(struct rt *rt, struct meta **out, char *words)
{
	const char *place = place_of("sqlite:");
	char *path = place ? mem_strdup(place) : mem_printf("%s/metastore.db", metastore.options->data_dir);
	int err = file_ensure(rt, path, words);
	if (!err) {
		file_hide(path);
		*out = meta_sqlite_client(metastore.file, rt);
	}
	free(path);
	return err;
}

void metastore_file_close(struct meta *m)
{
	meta_close(m);
	meta_sqlite_close(metastore.file);
	metastore.file = NULL;
}

/* ---- an etcd ---------------------------------------------------------------------------------------------------------------- */

int metastore_ticket_open(struct rt *rt, const struct ticket *ticket, struct meta **out, char *words)
{
	const struct meta_etcd_options options = {
		.endpoints = ticket->endpoints,
		.tls = {.ca = ticket->ca, .cert = ticket->cert, .key = ticket->key}};
	return meta_etcd_open(rt, &options, out, words);
}

void metastore_say(const struct meta *etcd, char *words)
{
	struct meta_etcd_member members[META_ETCD_MEMBERS_MAX];
	size_t count = meta_etcd_members(etcd, members), used = 0;
	struct meta_fault fault;
	words[0] = '\0';
	if (meta_fault_get(etcd, &fault) && meta_fault_is_specific(&fault)) {
		snprintf(words, NODE_WORDS_SIZE, "%s", fault.message);
		return;
	}
	for (size_t i = 0; i < count && used < NODE_WORDS_SIZE - 1; i++) {
		if (!members[i].answers)
			used += (size_t)snprintf(words + used, NODE_WORDS_SIZE - used, "%s%s: %s",
						 used ? "; " : "", members[i].endpoint, members[i].words);
	}
}

/* Where the file's records went, or are going. */
static int move_follow(struct rt *rt, struct meta *file, const struct meta_move *move, struct meta **out,
		       char *words)
{
	struct ticket ticket;
	int err = ticket_read(move->ticket, &ticket);
	if (err) {
		snprintf(words, NODE_WORDS_SIZE,
			 "this node is in a cluster whose join token this version of Oxbow cannot read");
		return err;
	}
	managed_ticket_take(&ticket, move->is_over);
	err = metastore_ticket_open(rt, &ticket, out, words);
	if (!err && !move->is_over) {
		err = meta_move_run(file, move, *out, &ticket.id, lonely, words);
		if (err && !*words)
			metastore_say(*out, words);
		if (err)
			meta_close(*out);
	}
	if (err) {
		ticket_free(&ticket);
		return err;
	}
	if (!move->is_over)
		LOG_INFO("metastore.moved", "this node's records were migrated to the cluster's etcd",
			 F_UUID("cluster", &ticket.id), F_STR("endpoints", ticket.endpoints));
	ticket_free(&metastore.ticket);
	metastore.ticket = ticket;
	managed_ticket_take(&ticket, true);
	nvmf_secret_changed();
	return 0;
}

/* What was refused is not tried again: the file is used as before, and OXE_NOENT says so. */
static int move_refused(struct meta *file, const struct meta_move *move, char *words)
{
	snprintf(metastore.refusal, sizeof(metastore.refusal), "%s", words);
	LOG_ERROR("metastore.move_refused", words);
	managed_ticket_take(NULL, false);
	words[0] = '\0';
	int err = meta_move_cancel(file, move);
	return err ? err : OXE_NOENT;
}

/* ---- for the node --------------------------------------------------------------------------------------------------------- */

static struct meta *guarded(struct meta *m, bool is_etcd)
{
	metastore.etcd = is_etcd ? m : NULL;
	/* An etcd may have been restored since it was last open, and would then use its revisions a second time. */
	if (is_etcd || last_kind == ETCD_STORE)
		shift = told;
	last_kind = is_etcd ? ETCD_STORE : FILE_STORE;
	return meta_guard_new(m, shift, &told);
}

static int start_from_file(struct rt *rt, struct meta **out, char *words)
{
	struct meta *file, *etcd;
	struct meta_move move;
	int err = metastore_file_open(rt, &file, words);
	if (err)
		return err;
	is_moving = false;
	err = meta_move_look(file, &move);
	if (!err) {
		err = move_follow(rt, file, &move, &etcd, words);
		if (err == OXE_EXISTS)
			err = move_refused(file, &move, words);
		is_moving = err && err != OXE_NOENT && !move.is_over;
		meta_move_free(&move);
	}
	if (err == OXE_NOENT) {
		*out = guarded(file, false);
		return 0;
	}
	metastore_file_close(file);
	if (!err)
		*out = guarded(etcd, true);
	return err;
}

static int meta_start(void *ctx, struct meta **out, char *words)
{
	struct rt *rt = rt_current();
	const char *endpoints = place_of("etcd:");
	(void)ctx;
	if (metastore.options->kube.server) {
		const struct meta_kube_options kube = {.config = metastore.options->kube,
						       .holder = metastore.options->node_name};
		struct meta *m = meta_kube_open(&kube);
		shift = told; /* it may have been restored or deleted since it was last open */
		*out = meta_guard_new(m, shift, &told);
		meta_guard_stay(*out);
		return 0;
	}
	if (!endpoints) {
		fmutex_lock(&metastore.file_turn);
		int err = start_from_file(rt, out, words);
		fmutex_unlock(&metastore.file_turn);
		return err;
	}
	struct meta *etcd;
	const struct meta_etcd_options options = {.endpoints = endpoints,
						  .tls = metastore.options->metastore_tls};
	int err = meta_etcd_open(rt, &options, &etcd, words);
	if (!err)
		*out = guarded(etcd, true);
	return err;
}

static void meta_end(void *ctx, struct meta *m)
{
	(void)ctx;
	bool is_file = !metastore.etcd && !metastore.options->kube.server;
	metastore.etcd = NULL; /* before closing suspends */
	if (is_file)
		metastore_file_close(m);
	else
		meta_close(m);
}

static bool meta_move_has_ended(void *ctx)
{
	char words[NODE_WORDS_SIZE];
	struct meta *file;
	struct meta_move move;
	bool has_ended = false;
	(void)ctx;
	if (!is_moving)
		return false;
	fmutex_lock(&metastore.file_turn);
	if (metastore_file_open(rt_current(), &file, words) == 0) {
		if (meta_move_look(file, &move) == 0) {
			has_ended = move.is_over;
			meta_move_free(&move);
		}
		metastore_file_close(file);
	}
	fmutex_unlock(&metastore.file_turn);
	return has_ended;
}

static void meta_say(void *ctx, const struct meta *m, char *words)
{
	(void)ctx;
	struct meta_fault fault;
	words[0] = '\0';
	if (metastore.options->kube.server && meta_fault_get(m, &fault))
		snprintf(words, NODE_WORDS_SIZE, "%s", fault.message);
	if (metastore.etcd)
		metastore_say(metastore.etcd, words);
}

void meta_platform(const struct daemon_options *o, struct node_platform *platform)
{
	metastore.options = o;
	fmutex_init(&metastore.file_turn);
	platform->meta_open = meta_start;
	platform->meta_close = meta_end;
	platform->meta_move_has_ended = meta_move_has_ended;
	platform->meta_say = meta_say;
	platform->cluster = &cluster_platform;
}
