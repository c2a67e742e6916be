/*
 * node_keeper.c: one fiber a known pool that carries out what keeper.h decides: find the disk, recover, watch, close.
 *
 * The hint's path is tried first and alone: a start costs one open. Only if it is not there, or holds another pool, are the
 * other places tried, one search at a time, since a search holds each disk it looks at.
 *
 * A kernel name, as /dev/sdb, says nothing of which disk has it now. So the disk's link is remembered, and comes before that name.
 * Under any other kernel name the pool is taken only if it is as new as it was last seen, and never from an attached volume.
 */
#include "control/pool/pools.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "data/store/pool_trash.h"

#include <stdio.h>

#define WATCH_NS     NS_PER_S
#define IMPORT_WAITS "ImportWaits"
#define DEVICE_HINT                                                                                          \
	"check 'dmesg' for device errors; if the pool is a file, check whether its file system is full "     \
	"('df'); if it is on a thin logical volume, check its thin pool ('lvs')"

/* ---- finding the disk ------------------------------------------------------------------------------------------------ */

static int disk_identify(struct rt_disk *disk, struct pool_ident *ident)
{
	int err = pool_identify(disk, ident);
	if (err)
		rt_disk_close(disk);
	return err;
}

struct node_disk pool_disk_look(const struct node *n, const char *path)
{
	struct node_disk disk = {0};
	if (n->options.platform.disk_look)
		n->options.platform.disk_look(path, &disk);
	return disk;
}

/* The pool of ours that is open from this path, if any. */
static const struct node_pool *open_from(const struct node *n, const char *path)
{
	const struct node_pool *p;
	list_for_each (p, &n->pools->list, link) {
		if (p->pool && strcmp(p->path, path) == 0)
			return p;
	}
	return NULL;
}

static const char *reason_for(int err)
{
	switch (err) {
	case OXE_NOENT:
		return "PoolAbsent";
	case OXE_NOTPOOL:
		return "WrongDisk";
	case OXE_BUSY:
		return "DiskBusy";
	case OXE_CORRUPT:
		return "PoolCorrupt";
	case OXE_VERSION:
		return "FormatTooNew";
	case OXE_NOTREADY:
		return IMPORT_WAITS;
	case OXE_PERM:
		return "NotPermitted";
	case OXE_FAILED:
	case OXE_IO:
	case OXE_NOSPC:
		return "DeviceFailed";
	default:
		return "OpenFailed";
	}
}

static void absent_explain(const struct node_pool *p, int err, const struct pool_ident *other,
			   struct node_why *why)
{
	char id[UUID_TEXT_LEN + 1];
	if (err == OXE_NOENT)
		why_set(why, err, "no disk found at %s", p->path);
	else if (other)
		why_set(why, err, "%s now contains a different pool, \"%s\" (%s)", p->path, other->name,
			uuid_format(&other->id, id));
	else
		why_failed(why, err, "cannot open %s", p->path);
	const char *name = strlen(p->name) <= UUID_TEXT_LEN ? p->name : "POOL"; /* the hint has to fit */
	if (err == OXE_NOENT || err == OXE_NOTPOOL)
		why_hint(why,
			 "reconnect the disk; if its path changed: 'oxbow pool import PATH'. To replace it: "
			 "'oxbow pool replace %s PATH'. To give up its data: 'oxbow pool export %s'",
			 name, name);
	else if (err == OXE_BUSY)
		why_hint(why, "find the process that is using it: fuser -v %s", p->path);
}

static void list_save(struct node_pool *p)
{
	struct node_why why;
	if (node_state_save(p->node, &why) != 0)
		LOG_WARN("node.save_failed", why.message, F_UUID("pool", &p->id));
}

static void pool_move(struct node_pool *p, const char *path)
{
	LOG_INFO("pool.moved", "found the pool at a new path", F_UUID("pool", &p->id),
		 F_STR("old_path", p->path), F_STR("path", path));
	pool_path_set(p, path);
	list_save(p);
}

/* The disk that the pool was last opened on, if that has another kernel name now. OXE_NOENT: the link leads to no such pool. */
static int disk_by_link(struct node_pool *p, struct rt_disk **disk, struct node_why *why)
{
	struct pool_ident ident;
	char link[NODE_PATH_MAX];
	memcpy(link, p->identity.link, sizeof(link));
	if (pool_disk_look(p->node, link).is_volume)
		return OXE_NOENT;
	int err = rt_disk_open(p->node->options.rt, link, 0, 0, disk);
	if (!err)
		err = disk_identify(*disk, &ident);
	if (err)
		return err == OXE_NOENT || err == OXE_NOTPOOL ? OXE_NOENT
							      : why_failed(why, err, "cannot open %s", link);
	if (!uuid_equal(&ident.id, &p->id)) {
		rt_disk_close(*disk);
		return OXE_NOENT;
	}
	pool_move(p, link);
	return 0;
}

/* The hint alone. OXE_NOENT, OXE_NOTPOOL or OXE_BUSY: look elsewhere. */
static int disk_by_hint(struct node_pool *p, struct rt_disk **disk, struct node_why *why)
{
	struct pool_ident ident;
	const struct node_disk named = pool_disk_look(p->node, p->path);
	const bool is_certain = !named.has_kernel_name || p->identity.is_named ||
				(*named.link && strcmp(named.link, p->identity.link) == 0);
	int err = !is_certain && *p->identity.link ? disk_by_link(p, disk, why) : OXE_NOENT;
	if (err != OXE_NOENT)
		return err;
	if (!is_certain && named.is_volume) {
		absent_explain(p, OXE_NOTPOOL, NULL, why);
		snprintf(why->message, sizeof(why->message), "%s is now an attached volume", p->path);
		return OXE_NOTPOOL;
	}
	const struct node_pool *other = open_from(p->node, p->path);
	if (other) {
		absent_explain(p, OXE_NOTPOOL, pool_ident(other->pool), why);
		return OXE_NOTPOOL;
	}
	err = rt_disk_open(p->node->options.rt, p->path, 0, 0, disk);
	if (!err)
		err = disk_identify(*disk, &ident);
	const bool matches = !err && uuid_equal(&ident.id, &p->id);
	if (matches && (is_certain || ident.generation >= p->identity.generation)) {
		if (*named.link && strcmp(named.link, p->identity.link) != 0) {
			memcpy(p->identity.link, named.link, sizeof(named.link));
			list_save(p);
		}
		return 0;
	}
	if (!err)
		rt_disk_close(*disk);
	if (matches) {
		why_set(why, OXE_NOTPOOL, "%s holds an older clone of the pool", p->path);
		why_hint(why,
			 "reconnect the pool's own disk. To use the clone instead: oxbow pool import %.100s",
			 p->path);
		return OXE_NOTPOOL;
	}
	absent_explain(p, err ? err : OXE_NOTPOOL, err ? NULL : &ident, why);
	return err ? err : OXE_NOTPOOL;
}

struct search {
	struct node_pool *p;
	struct rt_disk
		*disk; /* the first that matched, kept open so that another name of the same disk is busy */
	char path[NODE_PATH_MAX], second_path[NODE_PATH_MAX];
};

static void search_at(struct search *s, const char *path)
{
	struct pool_ident ident;
	struct rt_disk *disk;
	if (*s->second_path || strlen(path) >= NODE_PATH_MAX || strcmp(path, s->p->path) == 0)
		return;
	struct rt *rt = s->p->node->options.rt;
	const struct node_disk found = pool_disk_look(s->p->node, path);
	char what[128];
	/* Opening a disk claims it, and could make somebody's mount fail. A probe only reads. */
	if (found.is_volume || (found.has_kernel_name && (rt_disk_probe(rt, path, what, sizeof(what)) != 0 ||
							  strcmp(what, "Oxbow pool") != 0)))
		return;
	if (rt_disk_open(rt, path, 0, 0, &disk) != 0 || disk_identify(disk, &ident) != 0)
		return;
	bool matches = uuid_equal(&ident.id, &s->p->id) &&
		       (!found.has_kernel_name || ident.generation >= s->p->identity.generation);
	if (matches && !s->disk) {
		s->disk = disk;
		snprintf(s->path, sizeof(s->path), "%s", *found.link ? found.link : path);
		return;
	}
	if (matches)
		snprintf(s->second_path, sizeof(s->second_path), "%s", path);
	rt_disk_close(disk);
}

static bool list_has(char **paths, size_t count, const char *path)
{
	for (size_t i = 0; i < count; i++) {
		if (strcmp(paths[i], path) == 0)
			return true;
	}
	return false;
}

static void list_add_path(char ***paths, size_t *count, const char *path)
{
	if (list_has(*paths, *count, path))
		return;
	*paths = mem_realloc(*paths, (*count + 1) * sizeof(**paths));
	(*paths)[(*count)++] = mem_strdup(path);
}

/* Candidates: what the platform sees, then where any pool is or was (copied: these may change while we wait). */
static size_t candidates(struct node *n, char ***paths)
{
	struct node_pool *p;
	size_t count = n->options.platform.paths_scan(n->options.platform.ctx, paths);
	list_for_each (p, &n->pools->list, link)
		list_add_path(paths, &count, p->path);
	for (size_t i = 0; i < n->pools->place_count; i++)
		list_add_path(paths, &count, n->pools->places[i]);
	return count;
}

static void search_everywhere(struct search *s)
{
	char **paths = NULL;
	struct node *n = s->p->node;
	fmutex_lock(&n->pools->search);
	size_t count = candidates(n, &paths);
	/* If its link is gone, so is its disk, and any other with the pool on it is a clone. */
	const char *link = s->p->identity.link;
	if (n->options.platform.disks_like && (!*link || pool_disk_look(n, link).exists)) {
		char **like = NULL;
		const size_t like_count = n->options.platform.disks_like(s->p->path, &like);
		for (size_t i = 0; i < like_count; i++) {
			list_add_path(&paths, &count, like[i]);
			free(like[i]);
		}
		free(like);
	}
	for (size_t i = 0; i < count; i++) {
		if (!open_from(n, paths[i]))
			search_at(s, paths[i]);
		free(paths[i]);
	}
	free(paths);
	fmutex_unlock(&n->pools->search);
}

/* Leaves `why` as the hint's failure if it is nowhere else either. */
static int disk_elsewhere(struct node_pool *p, int hint_err, struct rt_disk **disk, struct node_why *why)
{
	struct search s = {.p = p};
	search_everywhere(&s);
	if (!s.disk)
		return hint_err;
	if (*s.second_path) {
		rt_disk_close(s.disk);
		why_set(why, OXE_EXISTS, "two disks have this pool's UUID: %s and %s", s.path, s.second_path);
		why_hint(
			why,
			"neither is opened; disconnect the duplicate, or choose one: oxbow pool import PATH");
		return OXE_EXISTS;
	}
	pool_move(p, s.path);
	*disk = s.disk;
	return 0;
}

/* ---- opening --------------------------------------------------------------------------------------------------------- */

void pool_opened(struct node_pool *p, struct rt_disk *disk, struct pool *pool, uint64_t open_ns)
{
	struct node *n = p->node;
	struct pool_stats stats;
	p->pool = pool;
	p->disk = disk;
	p->open_ns = open_ns;
	p->opens++;
	p->has_limits = false;
	snprintf(p->name, sizeof(p->name), "%s", pool_ident(pool)->name);
	keeper_step(&p->keeper, KEEPER_OPENED, rt_now_ns(n->options.rt), 0);
	pool_set_background_rate(pool, n->pools->background_bytes_per_s);
	pool_cache_share(pool, &n->pools->cache_reserve);
	pool_stats(pool, &stats);
	damage_look(p, &stats);
	engines_add_pool(n->options.engines, pool);
	struct pool_checksum_stats checksums;
	pool_checksum_stats(pool, &checksums);
	p->identity.has_failed |= checksums.has_lost_writes;
	/* V11: a disk that failed may have lost its cache, as if its machine had been off. */
	p->identity.boot_id = n->options.boot_id;
	if (p->identity.has_failed) {
		const struct uuid own = rt_random_uuid(n->options.rt);
		memcpy(p->identity.boot_id.b, own.b, REPLICA_BOOT_OWN_BYTES);
	}
	pool_rollback_check(p);
	pool_door_open(p);
	node_register_kick(n);
	node_volumes_changed(n);
	node_ready_check(n);
}

bool pools_may_import(const struct node *n)
{
	return n->pools->is_upgrade_checked || !n->options.platform.meta_open;
}

int pool_import_waits(const char *path, struct node_why *why)
{
	why_set(why, OXE_NOTREADY,
		"the pool on %s is from before the upgrade, and is imported once this node has checked the "
		"others",
		path);
	why_hint(why, "'oxbow ready' shows what that waits for");
	why->reason = IMPORT_WAITS;
	return OXE_NOTREADY;
}

static int recovery_failed(const struct node_pool *p, int err, struct node_why *why)
{
	if (err == OXE_NOTREADY)
		return pool_import_waits(p->path, why);
	why_failed(why, err, "cannot recover the pool on %s", p->path);
	if (strcmp(reason_for(err), "DeviceFailed") == 0)
		why_hint(why, "%s", DEVICE_HINT);
	return err;
}

static int pool_attempt(struct node_pool *p, bool may_search, struct node_why *why)
{
	struct rt *rt = p->node->options.rt;
	struct pool_options options = {.cache_bytes = p->node->options.cache_bytes,
				       .no_discard = p->node->options.no_discard,
				       .stores_crcs = p->node->options.stores_crcs,
				       .background_bytes_per_s = p->node->pools->background_bytes_per_s,
				       .may_import = pools_may_import(p->node)};
	struct rt_disk *disk;
	struct pool *pool;
	uint64_t start_ns = rt_now_exact_ns(rt);
	int err = disk_by_hint(p, &disk, why);
	if (may_search && (err == OXE_NOENT || err == OXE_NOTPOOL || err == OXE_BUSY))
		err = disk_elsewhere(p, err, &disk, why);
	if (err)
		return err;
	options.seeks_slowly = pool_disk_seeks_slowly(p->node, p->path);
	p->is_write_through = pool_disk_look(p->node, p->path).is_write_through;
	rt_disk_move(disk, p->rt);
	err = pool_open(disk, &options, &pool);
	if (err)
		return recovery_failed(p, err, why);
	pool_metastore_check(p, pool);
	if (p->leaving) {
		err = pool_close(pool);
		return why_failed(why, err ? err : OXE_SHUTDOWN, "the pool is being exported");
	}
	pool_opened(p, disk, pool, rt_now_exact_ns(rt) - start_ns);
	return 0;
}

static void pool_try_open(struct node_pool *p, bool may_search)
{
	struct rt *rt = p->node->options.rt;
	struct node_why why;
	const bool could_import = pools_may_import(p->node);
	int err = pool_attempt(p, may_search, &why);
	if (err == OXE_NOTREADY && !could_import && pools_may_import(p->node)) /* allowed meanwhile */
		err = pool_attempt(p, may_search, &why);
	p->attempts++;
	waitq_wake_all(&p->changed);
	node_ready_check(p->node);
	if (!err || p->leaving)
		return;
	pool_condition_set(p, err == OXE_EXISTS ? "DuplicateUuid" : reason_for(err), why.message, why.hint);
	bool is_down = err == OXE_NOENT || strcmp(reason_for(err), "DeviceFailed") == 0;
	enum keeper_event outcome = err == OXE_BUSY ? KEEPER_TAKEN : KEEPER_REFUSED;
	keeper_step(&p->keeper, is_down ? KEEPER_DISK_DOWN : outcome, rt_now_ns(rt), rt_random_u64(rt));
}

void pools_upgrade_allow(struct node *n)
{
	if (n->pools->is_upgrade_checked)
		return;
	n->pools->is_upgrade_checked = n->pools->must_save_checkpoints = true;
	struct node_pool *p;
	list_for_each (p, &n->pools->list, link) {
		if (p->pool || !p->has_condition || strcmp(p->condition.reason, IMPORT_WAITS) != 0)
			continue;
		/* It is recovering again, so it is neither registered as failed nor taken as evidence of a clone. */
		pool_condition_clear(p);
		p->attempts = 0;
		p->poked = true;
		waitq_wake_all(&p->changed);
	}
}

/* ---- closing --------------------------------------------------------------------------------------------------------- */

/* Copies in the pool end as if they had died: their engines look for them again, here and elsewhere. */
void pool_door_shut(struct node_pool *p)
{
	struct node *n = p->node;
	struct replica_door *door = p->door;
	if (!door)
		return;
	p->door = NULL; /* nobody finds it from here on */
	if (n->options.platform.copies_evict)
		n->options.platform.copies_evict(n->options.platform.ctx, &p->id);
	for (unsigned i = 0; i < rt_reactor_count(n->options.rt); i++)
		ways_let_go(&n->pools->ways[i], door);
	while (p->door_users)
		waitq_wait(&p->changed);
	replica_door_free(door);
}

/* OXE_BUSY: clients hold it; `closing` stays, for the caller to decide. */
static int pool_shut(struct node_pool *p)
{
	struct node *n = p->node;
	p->closing = true;
	while (p->users)
		waitq_wait(&p->changed);
	int err = engines_remove_pool(n->options.engines, p->pool);
	if (err)
		return err;
	pool_door_shut(p);
	err = pool_close(p->pool);
	if (err == OXE_BUSY) {
		engines_add_pool(n->options.engines, p->pool);
		if (p->identity.hold == POOL_HOLD_NONE)
			p->door = replica_door_new(p->pool, &p->identity.boot_id);
		return err;
	}
	p->pool = NULL;
	p->disk = NULL;
	p->damage_since_wall_ns = 0; /* the next opening finds out anew */
	p->file_deleted.reason = NULL;
	p->closing = false;
	node_volumes_changed(p->node);
	return 0;
}

static void pool_try_close(struct node_pool *p)
{
	struct rt *rt = p->node->options.rt;
	struct node_platform *platform = &p->node->options.platform;
	pool_condition_set(p, "DeviceFailed", "a device error stopped the pool; it is being reopened",
			   DEVICE_HINT);
	p->identity.has_failed = true;
	if (platform->pool_evict)
		platform->pool_evict(platform->ctx, p->name);
	int err = pool_shut(p);
	if (err == OXE_BUSY)
		pool_condition_set(p, "DeviceFailedInUse",
				   "a device error stopped the pool, and clients still have its volumes open",
				   "disconnect the clients; the pool then reopens automatically");
	keeper_step(&p->keeper, err == OXE_BUSY ? KEEPER_HELD : KEEPER_CLOSED, rt_now_ns(rt),
		    rt_random_u64(rt));
}

int pool_retire(struct node_pool *p)
{
	if (p->closing)
		return OXE_BUSY;
	if (p->pool) {
		int err = pool_shut(p);
		if (err) {
			p->closing = false;
			return err;
		}
	}
	p->leaving = true;
	waitq_wake_all(&p->changed);
	while (p->keeper_running)
		waitq_wait(&p->changed);
	return 0;
}

/* ---- the fiber ------------------------------------------------------------------------------------------------------- */

static void file_look(struct node_pool *p)
{
	char hint[100 + POOL_NAME_MAX];
	if (p->file_deleted.reason || !rt_disk_is_deleted(p->disk))
		return;
	snprintf(hint, sizeof(hint),
		 "keep oxbowd running, and move the data: oxbow pool replace %s NEW_PATH --size SIZE",
		 p->name);
	condition_fill(p->node, &p->file_deleted, POOL_FILE_DELETED,
		       "its file was deleted, so its data is lost when oxbowd stops", hint);
	LOG_WARN("pool.condition", p->file_deleted.message, F_STR("pool_name", p->name),
		 F_UUID("pool", &p->id), F_STR("reason", POOL_FILE_DELETED), F_STR("hint", hint));
}

static void trash_tend_main(void *arg)
{
	struct node_pool *p = arg;
	pool_trash_tend(p->pool);
	p->is_tending_trash = false;
	pool_leave(p, 0);
}

/* In a fiber of its own, because the keeper must not wait for a disk that hangs. */
static void trash_look(struct node_pool *p)
{
	struct node_why why;
	if (p->is_tending_trash || !pool_is_open(p) || !pool_trash_is_due(p->pool) || pool_enter(p, &why))
		return;
	p->is_tending_trash = true;
	fiber_spawn(p->node->options.rt, "trash", trash_tend_main, p);
}

static enum keeper_event keeper_look(struct node_pool *p)
{
	struct pool_stats stats = {0};
	if (p->poked && p->keeper.state == KEEPER_WAITING) {
		p->poked = false;
		return KEEPER_POKE;
	}
	if (pool_is_open(p)) {
		pool_stats(p->pool, &stats);
		damage_look(p, &stats);
		file_look(p);
		trash_look(p);
	}
	return stats.failed ? KEEPER_FAILED : KEEPER_TICK;
}

static void keeper_rest(struct node_pool *p)
{
	uint64_t now_ns = rt_now_ns(p->node->options.rt);
	bool is_open = p->keeper.state == KEEPER_IS_OPEN;
	waitq_wait_until(&p->changed, is_open ? now_ns + WATCH_NS : keeper_due_ns(&p->keeper));
}

static void keeper_main(void *arg)
{
	struct node_pool *p = arg;
	struct node *n = p->node;
	while (!p->leaving) {
		struct rt *rt = n->options.rt;
		switch (keeper_step(&p->keeper, keeper_look(p), rt_now_ns(rt), rt_random_u64(rt))) {
		case KEEPER_OPEN:
			pool_try_open(p, true);
			break;
		case KEEPER_PROBE:
			pool_try_open(p, false);
			break;
		case KEEPER_CLOSE:
			pool_try_close(p);
			break;
		case KEEPER_REST:
			if (p->pool && !p->has_limits)
				pool_limits_load(p);
			else
				keeper_rest(p);
			break;
		}
		node_ready_check(n);
	}
	p->keeper_running = false;
	waitq_wake_all(&p->changed);
	group_done(&n->keepers);
}

void keeper_start(struct node_pool *p)
{
	p->keeper_running = true;
	group_add(&p->node->keepers, 1);
	fiber_spawn(p->node->options.rt, "keeper", keeper_main, p);
}
