/* node_pool.c: what people ask of pools: create, import, export, grow, check; see node.h. */
#include "control/pool/pools.h"

#include "base/log.h"
#include "base/size.h"
#include "control/context/node_impl.h"
#include "control/record/pool_ref.h"

#include <stdio.h>

#define KEEPER_WAIT_NS (20 * NS_PER_S) /* for a keeper that may hold the disk that a person names */
#define RECORD_WAIT_NS (2 * NS_PER_S)

/* ---- finding and entering -------------------------------------------------------------------------------------------- */

struct node_pool *pool_by_id(const struct node *n, const struct uuid *id)
{
	struct node_pool *p;
	list_for_each (p, &n->pools->list, link) {
		if (uuid_equal(&p->id, id))
			return p;
	}
	return NULL;
}

/* A pool whose disk was replaced keeps its path until it is exported, so the open one comes first. */
static struct node_pool *pool_by_path(const struct node *n, const char *path)
{
	struct node_pool *p, *found = NULL;
	list_for_each (p, &n->pools->list, link) {
		if (strcmp(p->path, path) == 0 && (!found || p->pool))
			found = p;
	}
	return found;
}

static struct node_pool *pool_by_name(const struct node *n, const char *name, unsigned *count)
{
	struct node_pool *p, *found = NULL;
	*count = 0;
	list_for_each (p, &n->pools->list, link) {
		if (strcmp(p->name, name) == 0) {
			found = p;
			++*count;
		}
	}
	return found;
}

/* What the metastore knows by this name, NODE/POOL or id: this node's pool if there is one, else another node's. */
static const struct fact_pool *pool_record_by_ref(const struct node *n, const char *ref)
{
	const struct fact_pool *record, *found = NULL;
	list_for_each (record, &n->meta->facts.pools, link) {
		if (facts_pool_matches(&n->meta->facts, &record->id, ref) &&
		    (!found || uuid_equal(&record->node_id, &n->id)))
			found = record;
	}
	return found;
}

/* The hint has the UUID, because a newer pool may have the name. */
void pool_unlisted_explain(const struct uuid *pool_id, struct node_condition *out)
{
	char id[UUID_TEXT_LEN + 1];
	*out = (struct node_condition){
		.reason = "PoolUnlisted",
		.message = "the metastore lists it, but its node does not, as after a restore of either"};
	snprintf(out->hint, sizeof(out->hint),
		 "if its disk is still wanted: 'oxbow pool import PATH'. If it was replaced or exported: "
		 "'oxbow pool export %s'",
		 uuid_format(pool_id, id));
}

struct node_pool *pool_by_ref(const struct node *n, const char *ref, int *err, struct node_why *why)
{
	struct uuid id;
	unsigned count = 1;
	struct node_pool *p = uuid_parse(ref, &id) == 0 ? pool_by_id(n, &id) : NULL;
	if (!p)
		p = pool_by_name(n, ref, &count);
	const struct fact_pool *record = p ? NULL : pool_record_by_ref(n, ref);
	bool is_elsewhere = record && !uuid_equal(&record->node_id, &n->id);
	if (record && !is_elsewhere)
		p = pool_by_id(n, &record->id);
	*err = 0;
	if (count > 1) {
		*err = why_set(why, OXE_INVAL, "%u pools are named \"%s\"", count, ref);
		why_hint(why, "use the pool's UUID; see 'oxbow pool list -o json'");
	} else if (!p && !n->pools->list_is_known) {
		*err = why_set(why, OXE_NOTREADY, "the pool list has not been loaded yet");
	} else if (is_elsewhere) {
		char node[NODE_NAME_SIZE];
		node_call(n, &record->node_id, node);
		*err = why_set(why, OXE_NOENT, "pool \"%.80s\" is on node %.100s, not on this node", ref,
			       node);
		why_hint(why, "run this command on %.100s", node);
	} else if (!p && record) {
		struct node_condition unlisted;
		pool_unlisted_explain(&record->id, &unlisted);
		*err = why_set(why, OXE_NOENT, "pool \"%.80s\": %.300s", ref, unlisted.message);
		why_hint(why, "%s", unlisted.hint);
	} else if (!p) {
		*err = why_set(why, OXE_NOENT, "pool \"%.80s\" not found", ref);
		why->reason = "PoolNotFound";
		why_hint(why, "see 'oxbow pool list', or add a pool with 'oxbow pool import PATH'");
	}
	return *err ? NULL : p;
}

int pool_enter(struct node_pool *p, struct node_why *why)
{
	if (pool_is_open(p)) {
		p->users++;
		return 0;
	}
	if (p->has_condition) {
		why_set(why, OXE_NOTREADY, "pool \"%s\" is not open: %.300s", p->name, p->condition.message);
		why_hint(why, "%s", p->condition.hint);
	} else {
		why_set(why, OXE_NOTREADY, "pool \"%s\" is still being recovered", p->name);
	}
	return OXE_NOTREADY;
}

bool pool_is_stalled(const struct node_pool *p)
{
	const uint64_t limit_ns = 5 * NS_PER_S; /* after which a replica there is marked failed, too */
	struct pool_stats stats;
	if (!pool_is_open(p))
		return false;
	pool_stats(p->pool, &stats);
	return stats.disk_stalled_ns >= limit_ns;
}

int pool_enter_to_change(struct node_pool *p, struct node_why *why)
{
	if (!pool_is_stalled(p))
		return pool_enter(p, why);
	why_set(why, OXE_NOTREADY, "pool \"%s\" cannot be changed: its disk completes no requests", p->name);
	why_hint(why, "check that disk and the kernel log; see 'oxbow pool show %s'", p->name);
	return OXE_NOTREADY;
}

int pool_leave(struct node_pool *p, int err)
{
	p->users--;
	if (p->users == 0 || err == OXE_FAILED)
		waitq_wake_all(&p->changed);
	return err;
}

/* ---- showing --------------------------------------------------------------------------------------------------------- */

const char *node_pool_state_name(enum node_pool_state state)
{
	static const char *const names[] = {"recovering", "open", "waiting", "closing"};
	return names[state];
}

static enum node_pool_state pool_state(const struct node_pool *p)
{
	if (p->closing || p->keeper.state == KEEPER_CLOSING)
		return NODE_POOL_CLOSING;
	if (p->pool)
		return NODE_POOL_OPEN;
	return p->keeper.state == KEEPER_OPENING || !p->attempts ? NODE_POOL_RECOVERING : NODE_POOL_WAITING;
}

static void pool_info(struct node_pool *p, struct node_pool_info *out)
{
	*out = (struct node_pool_info){.id = p->id,
				       .state = pool_state(p),
				       .has_condition = p->has_condition,
				       .has_stats = pool_is_open(p),
				       .disk = p->disk_health,
				       .open_ns = p->open_ns,
				       .opens = p->opens,
				       .attempts = p->attempts,
				       .failures = p->keeper.failures + p->keeper.taken};
	memcpy(out->name, p->name, sizeof(out->name));
	memcpy(out->path, p->path, sizeof(out->path));
	if (p->has_condition)
		out->condition = p->condition;
	if (!out->has_stats)
		return;
	out->file_deleted = p->file_deleted;
	out->is_block_device = rt_disk_info(p->disk)->is_block_device;
	disk_condition(p, &out->disk_warning);
	disk_heat_condition(p, &out->disk_heat);
	pool_stats(p->pool, &out->stats);
	pool_checksum_stats(p->pool, &out->checksums);
	if (!p->has_condition && p->damage_since_wall_ns) {
		out->has_condition = true;
		damage_condition(p, &out->stats, &out->condition);
	}
	if (!out->has_condition)
		out->has_condition = orphans_condition(p, &out->condition);
}

static uint64_t slow_seek_ns(const struct node *n, const char *path)
{
	return n->options.platform.disk_slow_seek_ns ? n->options.platform.disk_slow_seek_ns(path) : 0;
}

bool pool_disk_seeks_slowly(const struct node *n, const char *path)
{
	const uint64_t seek_ns = slow_seek_ns(n, path);
	if (seek_ns)
		LOG_INFO("pool.slow_disk",
			 "the disk seeks slowly, so scattered data will be rewritten in order",
			 F_STR("path", path), F_U64("seek_us", seek_ns / NS_PER_US));
	return seek_ns != 0;
}

int node_pool_measure(struct node *n, const char *ref, struct node_pool_info *out, struct node_why *why)
{
	int err;
	struct node_pool *p = pool_by_ref(n, ref, &err, why);
	if (p)
		err = pool_enter_to_change(p, why); /* a read of a stalled disk would hold a worker */
	if (err)
		return err;
	pool_info(p, out);
	pool_leave(p, 0);
	out->slow_seek_ns = slow_seek_ns(n, out->path);
	return 0;
}

int node_pool_get(const struct node *n, const char *ref, struct node_pool_info *out, struct node_why *why)
{
	int err;
	struct node_pool *p = pool_by_ref(n, ref, &err, why);
	if (p)
		pool_info(p, out);
	return err;
}

void node_pool_walk(const struct node *n, bool (*fn)(void *ctx, const struct node_pool_info *p), void *ctx)
{
	struct node_pool *p;
	struct node_pool_info info;
	list_for_each (p, &n->pools->list, link) {
		pool_info(p, &info);
		if (!fn(ctx, &info))
			return;
	}
}

/* ---- making known ---------------------------------------------------------------------------------------------------- */

/* Nothing is begun that could not be remembered. */
static int list_check(const struct node *n, struct node_why *why)
{
	if (n->pools->list_is_known)
		return 0;
	why_set(why, OXE_NOTREADY, "the pool list has not been loaded");
	why_hint(why, "see 'oxbow ready'");
	return OXE_NOTREADY;
}

static int path_check(const char *path, struct node_why *why)
{
	if (*path == '/' || strncmp(path, "mem:", 4) == 0)
		return 0;
	why_set(why, OXE_INVAL, "the path \"%.80s\" is not absolute", path);
	why_hint(why, "give the full path, starting with /");
	return OXE_INVAL;
}

/* Grows whenever a keeper begins or ends an attempt to open its pool; *is_running: one is in progress. */
static uint64_t attempts_seen(const struct node *n, bool *is_running)
{
	const struct node_pool *p;
	uint64_t count = 0;
	*is_running = false;
	list_for_each (p, &n->pools->list, link) {
		bool is_opening = p->keeper.state == KEEPER_OPENING;
		count += 2 * p->attempts + is_opening;
		*is_running |= is_opening;
	}
	return count;
}

/* A keeper locks each disk that it examines or recovers, so a busy disk may be held by this daemon itself. True: an attempt
 * overlapped the caller's, which began at `seen`, and the caller should try again. Needs n->pools->membership. */
static bool keeper_may_have_held(struct node *n, uint64_t seen, uint64_t deadline_ns)
{
	bool is_running;
	if (attempts_seen(n, &is_running) != seen)
		return rt_now_ns(n->options.rt) < deadline_ns;
	return is_running && waitq_wait_until(&n->signals->ready_changed, deadline_ns);
}

/* Takes the disk. The list is written before the pool is shown: what was answered is remembered. */
static int pool_adopt(struct node *n, struct rt_disk *disk, const char *path,
		      const struct request_digest *made, struct node_pool_info *out, struct node_why *why)
{
	struct pool_options options = {.cache_bytes = n->options.cache_bytes,
				       .seeks_slowly = pool_disk_seeks_slowly(n, path),
				       .no_discard = n->options.no_discard,
				       .stores_crcs = n->options.stores_crcs,
				       .may_import = made || pools_may_import(n)};
	struct pool *pool;
	const struct node_disk named = pool_disk_look(n, path);
	uint64_t start_ns = rt_now_exact_ns(n->options.rt);
	rt_disk_move(disk, pool_reactor_choose(n));
	int err = pool_open(disk, &options, &pool);
	if (err == OXE_NOTREADY)
		return pool_import_waits(path, why);
	if (err)
		return why_failed(why, err, "cannot open the pool on %s", path);
	uint64_t open_ns = rt_now_exact_ns(n->options.rt) - start_ns;
	struct node_pool *p = node_pool_new(n, &pool_ident(pool)->id, pool_ident(pool)->name, path);
	p->request = made ? *made : (struct request_digest){0};
	p->rt = pool_reactor(pool);
	p->is_write_through = named.is_write_through;
	p->keeper.state = KEEPER_OPENING;
	p->identity.generation = pool_generation(pool);
	memcpy(p->identity.link, named.link, sizeof(named.link));
	list_add_tail(&n->pools->list, &p->link);
	err = node_state_save(n, why);
	if (err) {
		node_pool_free(p);
		int close_err = pool_close(pool);
		assert(close_err != OXE_BUSY);
		return err;
	}
	p->attempts = 1;
	p->identity.is_checked = true; /* a person has named it */
	pool_opened(p, disk, pool, open_ns);
	keeper_start(p);
	pool_info(p, out);
	return 0;
}

/* ---- create ---------------------------------------------------------------------------------------------------------- */

static int path_taken(const struct node_pool *p, struct node_why *why)
{
	why_set(why, OXE_EXISTS, "%s is already pool \"%s\"", p->path, p->name);
	if (pool_is_open(p) && rt_disk_is_deleted(p->disk))
		why_hint(why, "that file was deleted, but the pool still uses it: choose another path");
	else
		why_hint(why, "see 'oxbow pool show %s'", p->name);
	return OXE_EXISTS;
}

static int create_check(struct node *n, const struct node_pool_spec *spec, struct node_why *why)
{
	unsigned count;
	int err = list_check(n, why);
	if (!err)
		err = path_check(spec->path, why);
	if (err)
		return err;
	if (pool_name_check(spec->name) != 0)
		return why_set(why, OXE_INVAL,
			       "\"%.80s\" is not a valid name: use 1 to %u characters from [A-Za-z0-9._-], "
			       "not starting with . or -",
			       spec->name, POOL_NAME_MAX);
	if (*spec->force && strcmp(spec->force, spec->path) != 0)
		return why_set(why, OXE_INVAL, "\"force\" is %s, but the pool's path is %s; they must match",
			       spec->force, spec->path);
	struct node_pool *p = pool_by_path(n, spec->path);
	if (p && p->pool)
		return path_taken(p, why);
	if (pool_by_name(n, spec->name, &count)) {
		why_set(why, OXE_EXISTS, "a pool named \"%s\" already exists", spec->name);
		why_hint(why, "choose another name; see 'oxbow pool list'");
		return OXE_EXISTS;
	}
	return 0;
}

static int file_make(struct node *n, const struct node_pool_spec *spec, struct rt_disk **disk,
		     struct node_why *why)
{
	bool in_dev = strncmp(spec->path, "/dev/", 5) == 0 && strncmp(spec->path, "/dev/shm/", 9) != 0;
	if (in_dev || !spec->size_bytes) {
		why_set(why, OXE_NOENT, "%s does not exist", spec->path);
		why_hint(why, in_dev ? "'lsblk' lists the disks of this host"
				     : "to create a pool file, give its size: oxbow pool create PATH --name "
				       "NAME --size 10G");
		why->reason = in_dev ? NULL : "PoolFileNeedsSize";
		return OXE_NOENT;
	}
	int err = rt_disk_open(n->options.rt, spec->path, RT_DISK_CREATE, spec->size_bytes, disk);
	return why_file_failed(why, err, "cannot create file %s", spec->path);
}

static int occupied(const struct node_pool_spec *spec, struct node_why *why, const char *what)
{
	why_set(why, OXE_OCCUPIED, "%s contains %s", spec->path, what);
	why_hint(why, "to erase it: oxbow pool create %.120s --name %s --force", spec->path, spec->name);
	why->reason = "DiskOccupied";
	return OXE_OCCUPIED;
}

/* Does the pool have local volumes, or a volume's last in-sync replica? True unless the records deny it. */
static bool may_have_last_copy(const struct node *n, const struct uuid *pool_id)
{
	const struct facts *facts = node_facts(n);
	const struct fact_pool *record = facts ? facts_pool(facts, pool_id) : NULL;
	const struct fact_view *view;
	if (!record || record->has_volumes)
		return true;
	list_for_each (view, &facts->views, link) {
		uint32_t here = 0, elsewhere = 0;
		for (uint32_t i = 0; i < view->count; i++) {
			here += view->roles[i] == VIEW_MEMBER && uuid_equal(&view->pools[i], pool_id);
			elsewhere += view->roles[i] == VIEW_MEMBER && !uuid_equal(&view->pools[i], pool_id);
		}
		if (here && !elsewhere)
			return true;
	}
	return false;
}

/* The path may be that of a listed pool which is not open. Nothing that may still be that pool is erased, even by force. A disk without a
 * superblock may be the old one too, so it needs force if the data is nowhere else. `identify_err` and `ident` are from pool_identify. */
static int slot_vet(const struct node *n, const struct node_pool_spec *spec, int identify_err,
		    const struct pool_ident *ident, struct node_why *why)
{
	const struct node_pool *p;
	list_for_each (p, &n->pools->list, link) {
		if (strcmp(p->path, spec->path) != 0)
			continue;
		if (identify_err ? identify_err != OXE_NOTPOOL : uuid_equal(&ident->id, &p->id))
			return path_taken(p, why);
		if (identify_err && !*spec->force && may_have_last_copy(n, &p->id)) {
			why_set(why, OXE_OCCUPIED,
				"%s looks blank, but was pool \"%s\", which may have local volumes or a "
				"volume's "
				"last in-sync replica",
				spec->path, p->name);
			why_hint(why, "if this is a new disk, repeat the command with --force");
			return OXE_OCCUPIED;
		}
	}
	return 0;
}

/* What is on it already? `foreign` is what the probe found, "" for nothing. */
static int disk_vet(const struct node *n, const struct node_pool_spec *spec, struct rt_disk *disk,
		    const char *foreign, struct node_why *why)
{
	char what[200], id[UUID_TEXT_LEN + 1];
	struct pool_ident ident;
	int err = pool_identify(disk, &ident);
	const int slot_err = slot_vet(n, spec, err, &ident, why);
	if (slot_err)
		return slot_err;
	if (*spec->force || (!err && uuid_equal(&ident.id, &spec->id)))
		return 0;
	if (err == OXE_NOTPOOL)
		return *foreign ? occupied(spec, why, foreign) : 0;
	if (err == OXE_CORRUPT)
		return occupied(spec, why, "a damaged Oxbow pool");
	if (err == OXE_VERSION)
		return occupied(spec, why, "an Oxbow pool of a newer format");
	if (err)
		return why_failed(why, err, "cannot read %s", spec->path);
	snprintf(what, sizeof(what), "the Oxbow pool \"%s\" (%s)", ident.name, uuid_format(&ident.id, id));
	occupied(spec, why, what);
	why_hint(why, "to use it: oxbow pool import %.150s", spec->path);
	why->reason = "DiskHasPool";
	return OXE_OCCUPIED;
}

static int disk_fit(const struct node_pool_spec *spec, struct rt_disk *disk, struct node_why *why)
{
	const struct rt_disk_info *info = rt_disk_info(disk);
	if (!spec->size_bytes || spec->size_bytes == info->size_bytes || info->is_memory)
		return 0;
	if (info->is_block_device)
		return why_set(why, OXE_INVAL, "%s is a block device of %s: omit the size", spec->path,
			       size_format(info->size_bytes, (char[SIZE_TEXT_MAX]){0}));
	if (spec->size_bytes < info->size_bytes)
		return why_set(why, OXE_INVAL, "file %s is %s and cannot be shrunk", spec->path,
			       size_format(info->size_bytes, (char[SIZE_TEXT_MAX]){0}));
	return why_file_failed(why, rt_disk_grow(disk, spec->size_bytes), "cannot extend %s", spec->path);
}

static int disk_take(struct node *n, const struct node_pool_spec *spec, struct rt_disk **disk,
		     struct node_why *why)
{
	char foreign[128] = "";
	struct rt *rt = n->options.rt;
	int err = *spec->path == '/' ? rt_disk_probe(rt, spec->path, foreign, sizeof(foreign)) : 0;
	if (err == OXE_NOENT)
		return file_make(n, spec, disk, why);
	if (!err)
		err = rt_disk_open(rt, spec->path, 0, 0, disk);
	if (err)
		return why_failed(why, err, "cannot open %s", spec->path);
	err = disk_vet(n, spec, *disk, foreign, why);
	if (!err)
		err = disk_fit(spec, *disk, why);
	if (err)
		rt_disk_close(*disk);
	return err;
}

/* `p` is the pool that has its id, or NULL. */
static struct request_match spec_describe(const struct node_pool_spec *spec, const struct node_pool *p)
{
	struct request_match r = REQUEST_EMPTY;
	request_text(&r, REQUEST_IDENTITY, "name", spec->name, NULL, p ? p->name : NULL);
	request_text(&r, REQUEST_IDENTITY, "path", spec->path, NULL, p ? p->path : NULL);
	if (spec->size_bytes)
		request_number(&r, REQUEST_SETTINGS, "size_bytes", spec->size_bytes, 0,
			       p && p->pool ? rt_disk_info(p->disk)->size_bytes : spec->size_bytes);
	return r;
}

/* Replicas are recorded by their pool's id, so a second pool with it would be held as a clone of the first. */
static int other_node_check(struct node *n, const struct uuid *id, struct node_why *why)
{
	char name[NODE_NAME_SIZE];
	const struct fact_pool *f = node_facts(n) ? pool_of_another(n, node_facts(n), id) : NULL;
	if (!f || !pool_is_served(n, f))
		return 0;
	why_set(why, OXE_EXISTS, "this id belongs to pool \"%s\" on node %s", f->name,
		node_call(n, &f->node_id, name));
	why_hint(why, "use a new id, or repeat the command on that node");
	return OXE_EXISTS;
}

static int pool_make(struct node *n, const struct node_pool_spec *spec, struct node_pool_info *out,
		     struct node_why *why)
{
	struct pool_format_spec format = {.id = spec->id};
	struct rt_disk *disk;
	memcpy(format.name, spec->name, sizeof(format.name));
	int err = create_check(n, spec, why);
	if (!err)
		err = other_node_check(n, &spec->id, why);
	if (!err)
		err = disk_take(n, spec, &disk, why);
	if (err)
		return err;
	err = pool_format(disk, &format, *spec->force != '\0');
	if (err) {
		const bool is_file = !rt_disk_info(disk)->is_block_device;
		rt_disk_close(disk);
		why_file_failed(why, err, "cannot create a pool on %s", spec->path);
		if (err == OXE_TOOSMALL)
			why_hint(why, "a pool needs at least %u MiB%s", (unsigned)(POOL_SIZE_MIN / MiB),
				 is_file ? "; --size enlarges the file" : "");
		return err;
	}
	LOG_INFO("pool.created", "pool created", F_UUID("pool", &spec->id), F_STR("pool_name", spec->name),
		 F_STR("path", spec->path));
	const struct request_match asked = spec_describe(spec, NULL);
	return pool_adopt(n, disk, spec->path, &asked.digest, out, why);
}

/* The same call again: the pool is known under this id. */
static int pool_made_before(struct node_pool *p, const struct node_pool_spec *spec,
			    struct node_pool_info *out, struct node_why *why)
{
	const struct request_match asked = spec_describe(spec, p);
	if (!request_is_repeat(&asked, &p->request)) {
		why_set(why, OXE_EXISTS, "this id belongs to pool \"%s\" on %.150s: %.200s", p->name, p->path,
			asked.differences);
		why_hint(why, "use a new id");
		return OXE_EXISTS;
	}
	pool_info(p, out);
	return 0;
}

/* So that the next command can use the pool on any node. Without the metastore the pool serves all the same, and is recorded later. */
static void record_wait(struct node *n, const struct uuid *id)
{
	uint64_t deadline_ns = rt_now_ns(n->options.rt) + RECORD_WAIT_NS;
	while (n->meta->is_known && node_meta_answers(n) && !node_is_stopping(n) &&
	       !facts_pool(&n->meta->facts, id) &&
	       rt_now_ns(n->options.rt) < node_meta_deadline_ns(n, deadline_ns))
		node_facts_wait(n, n->meta->revision, node_meta_deadline_ns(n, deadline_ns));
}

int node_pool_create(struct node *n, const struct node_pool_spec *spec, bool *created,
		     struct node_pool_info *out, struct node_why *why)
{
	struct node_pool_spec with_id = *spec;
	if (uuid_is_nil(&spec->id))
		with_id.id = rt_random_uuid(n->options.rt);
	fmutex_lock(&n->pools->membership);
	struct node_pool *known = pool_by_id(n, &with_id.id);
	*created = !known;
	uint64_t seen, deadline_ns = rt_now_ns(n->options.rt) + KEEPER_WAIT_NS;
	bool is_running;
	int err;
	do {
		seen = attempts_seen(n, &is_running);
		err = known ? pool_made_before(known, &with_id, out, why) : pool_make(n, &with_id, out, why);
	} while (err == OXE_BUSY && keeper_may_have_held(n, seen, deadline_ns));
	fmutex_unlock(&n->pools->membership);
	if (!err)
		record_wait(n, &with_id.id);
	return err;
}

/* ---- import ---------------------------------------------------------------------------------------------------------- */

static int duplicate(const struct node_pool *p, const char *path, struct node_why *why)
{
	char id[UUID_TEXT_LEN + 1];
	why_set(why, OXE_EXISTS, "%s contains pool \"%s\" (%s), which is already open from %s", path, p->name,
		uuid_format(&p->id, id), p->path);
	why_hint(why, "one disk is a clone of the other; to use this one, run 'oxbow pool export %s' first",
		 p->name);
	return OXE_EXISTS;
}

/* The person says where it is: try there now, and report what came of it. */
static int pool_retry_at(struct node_pool *p, const char *path, struct node_pool_info *out,
			 struct node_why *why)
{
	pool_path_set(p, path);
	p->identity.is_duplicate = false;
	p->identity.is_named = !p->pool;
	int err = node_state_save(p->node, why);
	if (err)
		return err;
	while (p->keeper.state == KEEPER_OPENING)
		waitq_wait(&p->changed);
	uint64_t attempts = p->attempts;
	p->poked = !p->pool;
	waitq_wake_all(&p->changed);
	while (!p->pool && p->attempts == attempts)
		waitq_wait(&p->changed);
	p->identity.is_named = false;
	pool_info(p, out);
	if (p->pool)
		return 0;
	why_set(why, OXE_NOTREADY, "%s", p->condition.message);
	why_hint(why, "%s", p->condition.hint);
	return OXE_NOTREADY;
}

static int import_identified(struct node *n, struct rt_disk *disk, const struct pool_ident *ident,
			     const char *path, struct node_pool_info *out, struct node_why *why)
{
	struct node_pool *p = pool_by_id(n, &ident->id);
	if (!p)
		return pool_adopt(n, disk, path, NULL, out, why);
	rt_disk_close(disk);
	return p->pool && strcmp(p->path, path) != 0 ? duplicate(p, path, why)
						     : pool_retry_at(p, path, out, why);
}

/* An image of a disk has its uuid, and its copies would be taken for those that are up to date. */
static int twin_check(struct node *n, const struct pool_ident *ident, struct node_why *why)
{
	struct facts room;
	char name[NODE_NAME_SIZE];
	int err = 0;
	const struct fact_pool *f = pool_of_another(n, node_facts_now(n, &room), &ident->id);
	if (f && pool_is_served(n, f)) {
		err = why_set(why, OXE_BUSY, "pool \"%s\" is open on node %s", f->name,
			      node_call(n, &f->node_id, name));
		why_hint(why, "a clone of a pool cannot be used alongside the original. If this is the "
			      "original disk, restart or stop that node first");
	}
	facts_clear(&room);
	return err;
}

static int pool_import(struct node *n, const char *path, bool *created, struct node_pool_info *out,
		       struct node_why *why)
{
	struct pool_ident ident;
	struct rt_disk *disk;
	struct node_pool *p = pool_by_path(n, path);
	*created = false;
	if (p && p->pool) {
		int err = 0;
		if (p->identity.hold != POOL_HOLD_NONE) {
			RT_CLAIM(p->rt);
			ident = *pool_ident(p->pool);
			err = twin_check(n, &ident, why);
			err = err ? err : pool_hold_override(p, why);
		}
		pool_info(p, out);
		return err;
	}
	int err = rt_disk_open(n->options.rt, path, 0, 0, &disk);
	if (err)
		return why_failed(why, err, "cannot open %s", path);
	err = pool_identify(disk, &ident);
	err = err ? why_failed(why, err, "cannot import %s", path) : twin_check(n, &ident, why);
	if (err) {
		rt_disk_close(disk);
		return err;
	}
	*created = !pool_by_id(n, &ident.id);
	return import_identified(n, disk, &ident, path, out, why);
}

int node_pool_import(struct node *n, const char *path, bool *created, struct node_pool_info *out,
		     struct node_why *why)
{
	int err = list_check(n, why);
	if (!err)
		err = path_check(path, why);
	if (err)
		return err;
	fmutex_lock(&n->pools->membership);
	uint64_t seen, deadline_ns = rt_now_ns(n->options.rt) + KEEPER_WAIT_NS;
	bool is_running;
	do {
		seen = attempts_seen(n, &is_running);
		err = pool_import(n, path, created, out, why);
	} while (err == OXE_BUSY && keeper_may_have_held(n, seen, deadline_ns));
	fmutex_unlock(&n->pools->membership);
	if (!err && *created)
		LOG_INFO("pool.imported", "pool imported", F_UUID("pool", &out->id),
			 F_STR("pool_name", out->name), F_STR("path", path));
	return err;
}

int node_pool_ensure(struct node *n, const char *path, uint64_t size_bytes, const char *name,
		     struct node_why *why)
{
	struct node_pool_spec spec = {.size_bytes = size_bytes};
	struct node_pool_info info;
	bool created;
	unsigned count;
	if (pool_by_path(n, path))
		return 0;
	/* The pool has moved away, and this may be another disk's name now. */
	for (size_t i = 0; i < n->pools->place_count; i++)
		if (strcmp(n->pools->places[i], path) == 0 && pool_by_name(n, name, &count))
			return 0;
	int err = node_pool_import(n, path, &created, &info, why);
	if (err != OXE_NOENT && err != OXE_NOTPOOL)
		return err;
	snprintf(spec.path, sizeof(spec.path), "%s", path);
	snprintf(spec.name, sizeof(spec.name), "%s", name);
	return node_pool_create(n, &spec, &created, &info, why);
}

/* ---- export, grow, check --------------------------------------------------------------------------------------------- */

/* A volume would lose a copy, and perhaps its last one. */
int pool_copies_check(const struct facts *f, const struct uuid *pool_id, bool is_online, struct node_why *why)
{
	const struct fact_view *view;
	list_for_each (view, &f->views, link) {
		const struct fact_volume *v = facts_volume(f, &view->volume_id);
		bool is_there = false, has_other = false;
		for (uint32_t i = 0; v && i < view->count; i++) {
			bool is_it = uuid_equal(&view->pools[i], pool_id);
			is_there |= is_it;
			has_other |= !is_it && view->roles[i] == VIEW_MEMBER;
		}
		if (!is_there)
			continue;
		char pool[POOL_REF_SIZE];
		facts_pool_ref(f, pool_id, pool);
		why_set(why, OXE_BUSY, "pool %s holds %s replica of volume \"%s\"", pool,
			has_other ? "a" : "the last in-sync", v->name);
		const struct fact_pool *record = facts_pool(f, pool_id);
		bool is_being_emptied = record && (record->is_evacuating || record->is_damaged);
		if (is_online && v->wish.replicas && is_being_emptied && has_other)
			why_hint(why,
				 "it moves once another pool is eligible. To do without it now: oxbow "
				 "replica remove %s %s",
				 v->name, pool);
		else if (is_online && v->wish.replicas)
			why_hint(why, "move its replicas first: oxbow pool evacuate %s --wait", pool);
		else if (has_other)
			why_hint(why, "remove the replica first: oxbow replica remove %s %s", v->name, pool);
		else if (is_online)
			why_hint(why, "move it to another pool first: oxbow replica replace %s %s POOL",
				 v->name, pool);
		else
			why_hint(why, "bring the pool back, or see 'oxbow volume why %s'", v->name);
		return OXE_BUSY;
	}
	return 0;
}

/* Only a person can say that the disk is no longer wanted: the node's list may be what is out of date. An import undoes this. */
static int unlisted_export(struct node *n, struct uuid id, const struct facts *facts, struct node_why *why)
{
	char key[FACT_KEY_SIZE];
	if (!n->meta->is_admitted) /* the list has not caught up with the metastore yet */
		return node_meta_away(n, why);
	const struct fact_pool *record = facts_pool(facts, &id);
	if (!record || !uuid_equal(&record->node_id, &n->id))
		return 0;
	int err = pool_copies_check(facts, &id, false, why);
	fact_key(key, "pool", &id);
	if (!err)
		err = node_meta_put(n, key, NULL, record->revision, "the pool", why);
	if (!err)
		LOG_INFO("pool.exported", "pool exported", F_UUID("pool", &id));
	return err;
}

static int pool_export(struct node *n, const char *ref, const struct facts *facts, struct node_why *why)
{
	int err;
	struct node_pool *p = pool_by_ref(n, ref, &err, why);
	const struct fact_pool *record = err == OXE_NOENT ? pool_record_by_ref(n, ref) : NULL;
	if (record && uuid_equal(&record->node_id, &n->id)) {
		*why = (struct node_why){0};
		return unlisted_export(n, record->id, facts, why);
	}
	if (!p)
		return err;
	bool has_moved =
		(!p->pool || p->identity.hold == POOL_HOLD_DUPLICATE) && pool_of_another(n, facts, &p->id);
	err = has_moved ? 0 : pool_copies_check(facts, &p->id, pool_is_open(p), why);
	if (err)
		return err;
	err = pool_retire(p);
	if (err)
		return why_failed(why, err, "cannot export pool \"%s\"", p->name);
	err = node_state_save(n, why);
	if (err) { /* it would be back after a restart: then it is not gone now either */
		p->leaving = false;
		p->keeper = (struct keeper){0};
		keeper_start(p);
		return err;
	}
	LOG_INFO("pool.exported", "pool exported", F_UUID("pool", &p->id), F_STR("pool_name", p->name),
		 F_STR("path", p->path));
	struct uuid id = p->id;
	node_pool_free(p);
	node_ready_check(n);
	pool_unregister(n, &id);
	return 0;
}

int node_pool_export(struct node *n, const char *ref, struct node_why *why)
{
	struct facts room;
	fmutex_lock(&n->pools->membership);
	int err = pool_export(n, ref, node_facts_now(n, &room), why);
	facts_clear(&room);
	fmutex_unlock(&n->pools->membership);
	return err;
}

static int disk_extend(struct node_pool *p, uint64_t size_bytes, struct node_why *why)
{
	const struct rt_disk_info *info = rt_disk_info(p->disk);
	if (size_bytes && info->is_block_device)
		return why_set(why, OXE_INVAL,
			       "%s is a block device: grow the device itself and omit the size", p->path);
	if (size_bytes && size_bytes < info->size_bytes)
		return why_set(why, OXE_INVAL, "pool \"%s\" is %s and cannot be shrunk", p->name,
			       size_format(info->size_bytes, (char[SIZE_TEXT_MAX]){0}));
	size_bytes = size_bytes ? size_bytes : info->size_bytes;
	return why_file_failed(why, rt_disk_grow(p->disk, size_bytes), "cannot extend %s", p->path);
}

int node_pool_grow(struct node *n, const char *ref, uint64_t size_bytes, struct node_pool_info *out,
		   struct node_why *why)
{
	int err;
	struct node_pool *p = pool_by_ref(n, ref, &err, why);
	if (!err)
		err = pool_enter(p, why);
	if (err)
		return err;
	err = disk_extend(p, size_bytes, why);
	if (!err)
		err = why_failed(why, pool_grow(p->pool), "cannot grow pool \"%s\"", p->name);
	if (!err)
		LOG_INFO("pool.grown", "pool grown", F_UUID("pool", &p->id),
			 F_U64("size_bytes", rt_disk_info(p->disk)->size_bytes));
	pool_info(p, out);
	return pool_leave(p, err);
}

int node_pool_check(struct node *n, const char *ref, void (*fn)(void *ctx, const struct pool_problem *p),
		    void *ctx, struct pool_check_result *out, struct node_why *why)
{
	int err;
	struct node_pool *p = pool_by_ref(n, ref, &err, why);
	if (!err)
		err = pool_enter(p, why);
	if (err)
		return err;
	err = pool_check(p->pool, fn, ctx, out);
	LOG_INFO("pool.checked", "pool check finished", F_UUID("pool", &p->id), F_STR("pool_name", p->name),
		 F_U64("problems", err ? 0 : out->problem_count), F_ERR(err));
	return pool_leave(p, why_failed(why, err, "cannot check pool \"%s\"", p->name));
}

struct replica_door *node_door_find(void *ctx, const struct uuid *pool_id)
{
	const struct node_pool *p = pool_by_id(ctx, pool_id);
	return p && !p->closing ? p->door : NULL;
}

#define STATS_KEPT_NS (50 * NS_PER_MS)

bool node_pool_stats(const struct node *n, const struct uuid *pool_id, uint64_t after_ns,
		     struct pool_stats *out)
{
	struct node_pool *p = pool_by_id(n, pool_id);
	if (!p || !pool_is_open(p))
		return false;
	if (p->stats_ns < after_ns || p->stats_ns + STATS_KEPT_NS < rt_now_ns(n->options.rt)) {
		p->stats_ns = rt_now_exact_ns(n->options.rt);
		pool_stats(p->pool, &p->stats);
	}
	*out = p->stats;
	return true;
}
