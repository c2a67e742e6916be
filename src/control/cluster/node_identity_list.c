/*
 * node_identity_list.c: pools that were added after the backup that pools.json was restored from.
 *
 * If the metastore is newer than the file, it says which pools those are and they are added again. If it went back in time
 * too, nothing lists them. They are then looked for and named in the log, but not opened: a pool that lies beside ours may
 * have been exported, or be another daemon's.
 */
#include "control/cluster/cluster.h"

#include "base/log.h"
#include "control/context/node_impl.h"

#include <stdio.h>

void pool_list_catch_up(struct node *n, const struct identity_record *record, const struct facts *facts)
{
	struct node_why why;
	if (record->list_generation <= n->pools->loaded_list_generation)
		return;

	fmutex_lock(&n->pools->membership);
	for (uint32_t i = 0; i < record->pool_count; i++) {
		const struct identity_pool *listed = &record->pools[i];
		const struct fact_pool *f = facts_pool(facts, &listed->id);
		struct node_pool *p = pool_by_id(n, &listed->id);
		if (!f || !uuid_equal(&f->node_id, &n->id) ||
		    (p && (p->pool || strcmp(p->path, listed->path) == 0)))
			continue;
		LOG_WARN("pool.relisted",
			 "pools.json is older than the metastore and did not list this pool at this path. "
			 "The pool was added again.",
			 F_UUID("pool", &f->id), F_STR("pool_name", f->name), F_STR("path", listed->path));
		if (p) {
			pool_path_set(p, listed->path);
			p->poked = true;
			waitq_wake_all(&p->changed);
			continue;
		}
		p = node_pool_new(n, &f->id, f->name, listed->path);
		list_add_tail(&n->pools->list, &p->link);
		keeper_start(p);
	}
	n->pools->loaded_list_generation = record->list_generation;
	n->pools->list_generation = u64_max(n->pools->list_generation, record->list_generation);
	if (node_state_save(n, &why) != 0)
		LOG_WARN("node.save_failed", why.message, F_UUID("node", &n->id));
	fmutex_unlock(&n->pools->membership);
}

/* With n->pools->membership, so that an import does not find the disk busy. */
static void unlisted_report(struct node *n, const char *path)
{
	const struct node_pool *p;
	struct pool_ident ident;
	struct rt_disk *disk;
	char content[64], message[480];
	list_for_each (p, &n->pools->list, link) {
		if (strcmp(p->path, path) == 0)
			return;
	}
	/* The probe only reads: a file that is not ours is neither locked nor opened for writing. */
	if (rt_disk_probe(n->options.rt, path, content, sizeof(content)) != 0 ||
	    strcmp(content, "Oxbow pool") != 0 || rt_disk_open(n->options.rt, path, 0, 0, &disk) != 0)
		return;
	int err = pool_identify(disk, &ident);
	rt_disk_close(disk);
	if (err || pool_by_id(n, &ident.id) || pool_of_another(n, &n->meta->facts, &ident.id))
		return;
	snprintf(message, sizeof(message),
		 "Pool %s is not listed in the restored data directory. If it is this node's, run: oxbow "
		 "pool import %.255s",
		 ident.name, path);
	LOG_WARN("pool.unlisted", message, F_UUID("pool", &ident.id), F_STR("pool_name", ident.name),
		 F_STR("path", path), F_NOTICE);
}

static void search_main(void *arg)
{
	struct node *n = arg;
	const struct node_platform *platform = &n->options.platform;
	const struct node_pool *p;
	size_t known_count = 0;
	char **known = NULL, **found;

	list_for_each (p, &n->pools->list, link) {
		known = mem_realloc(known, (known_count + 1) * sizeof(*known));
		known[known_count++] = mem_strdup(p->path);
	}
	size_t count = platform->neighbours_scan(platform->ctx, known, known_count, &found);
	for (size_t i = 0; i < known_count; i++)
		free(known[i]);
	free(known);

	for (size_t i = 0; i < count; i++) {
		fmutex_lock(&n->pools->membership);
		fmutex_lock(&n->pools->search);
		if (!n->meta->leaving)
			unlisted_report(n, found[i]);
		fmutex_unlock(&n->pools->search);
		fmutex_unlock(&n->pools->membership);
		free(found[i]);
	}
	free(found);
	group_done(&n->keepers);
}

void data_dir_review_start(struct node *n)
{
	if (!n->options.platform.data_dir_was_copied)
		return;
	n->options.platform.data_dir_was_copied = false;
	LOG_WARN("node.data_dir_copied",
		 "The data directory was copied or restored since the daemon last ran. If it is from a "
		 "backup, check 'oxbow status', "
		 "'oxbow pool list' and 'oxbow token list' for changes that were made since.",
		 F_UUID("node", &n->id), F_NOTICE);
	group_add(&n->keepers, 1);
	fiber_spawn(n->options.rt, "unlisted-pools", search_main, n);
}
