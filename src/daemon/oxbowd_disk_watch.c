/*
 * oxbowd_disk_watch.c: the free space of the system disk, and what smartctl says of the drives under each open pool.
 *
 * A failing drive can hold smartctl in the kernel, where no signal ends it. So a check has a thread of its own rather than a worker,
 * and nobody waits for it. A pool has at most one.
 */
#include "daemon/oxbowd_disks.h"

#include "daemon/smart_report.h"
#include "host/host_command.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/statvfs.h>

#define TICK_NS		  (2 * NS_PER_S)
#define CHECK_NS	  (3600 * NS_PER_S)
#define HOT_CHECK_NS	  (300 * NS_PER_S) /* so that the warning ends soon after the heat */
#define SMARTCTL_LIMIT_MS 30000
#define OUTPUT_MAX_BYTES  (256 * KiB)

struct pool_watch {
	struct list link;
	struct uuid id;
	uint64_t due_ns;
	bool is_open, has_news;
	atomic_bool is_checking; /* its thread then owns what follows */
	char path[NODE_PATH_MAX];
	struct disk_health drives[DRIVES_MAX];
	size_t drive_count;
};

static struct {
	struct node *node;
	const char *data_dir;
	struct node_system_disk system_disk;
	struct list pools;
} watch;

/* ---- the system disk ---- */

struct node_system_disk system_disk_get(void)
{
	return watch.system_disk;
}

static void system_disk_work(void *arg)
{
	struct statvfs fs;
	if (statvfs(watch.data_dir, &fs) == 0)
		*(struct node_system_disk *)arg =
			(struct node_system_disk){.total_bytes = fs.f_blocks * fs.f_frsize,
						  .free_bytes = fs.f_bavail * fs.f_frsize,
						  .total_inodes = fs.f_files,
						  .free_inodes = fs.f_favail};
}

static void system_disk_main(void *arg)
{
	(void)arg;
	for (;; fiber_sleep(TICK_NS)) {
		struct node_system_disk disk = {0};
		rt_offload(system_disk_work, &disk);
		watch.system_disk = disk;
	}
}

/* ---- the pools' drives ---- */

/* The exit status is no guide, because a disk with errors sets it too. Without smartctl there is no output. */
static void *check_main(void *arg)
{
	struct pool_watch *w = arg;
	struct drive drives[DRIVES_MAX];
	char *output = mem_alloc(OUTPUT_MAX_BYTES);
	w->drive_count = drives_under(w->path, drives);
	for (size_t i = 0; i < w->drive_count; i++) {
		struct disk_health *h = &w->drives[i];
		char device[sizeof(h->device)];
		snprintf(device, sizeof(device), "/dev/%.31s", drives[i].name);
		if (strcmp(device, h->device) != 0) {
			*h = (struct disk_health){0};
			memcpy(h->device, device, sizeof(device));
			memcpy(h->model, drives[i].model, sizeof(h->model));
			memcpy(h->serial, drives[i].serial, sizeof(h->serial));
		}
		const char *log = strcmp(drives[i].type, "scsi") == 0  ? " --log=error"
				  : strcmp(drives[i].type, "sat") == 0 ? " --log=devstat,7"
								       : "";
		char *text = mem_printf("exec smartctl --json --nocheck=standby --device=%s --info --health "
					"--attributes%s %s",
					drives[i].type, log, device);
		struct host_command command = {text, SMARTCTL_LIMIT_MS, output, OUTPUT_MAX_BYTES};
		host_command_run(&command);
		(void)smart_report_decode(output, command.len_bytes, h);
		free(text);
	}
	free(output);
	atomic_store(&w->is_checking, false);
	return NULL;
}

static uint64_t urgency_of(const struct disk_health *h)
{
	if (h->is_failing || h->wear_percent >= DISK_WORN_PERCENT)
		return UINT64_MAX - !h->is_failing;
	return h->errors * DISK_WORN_PERCENT + h->wear_percent;
}

/* The worst drive speaks for the pool. Heat is a condition of its own, which any drive can raise. */
static void news_tell(struct pool_watch *w)
{
	struct disk_health worst = {0};
	for (size_t i = 0; i < w->drive_count; i++)
		if (!i || urgency_of(&w->drives[i]) > urgency_of(&worst))
			worst = w->drives[i];
	for (size_t i = 0; i < w->drive_count && !worst.is_hot; i++) {
		if (!w->drives[i].is_hot)
			continue;
		worst.is_hot = true;
		worst.temperature_celsius = w->drives[i].temperature_celsius;
		memcpy(worst.hot_device, w->drives[i].device, sizeof(worst.hot_device));
	}
	if (worst.is_hot)
		w->due_ns -= CHECK_NS - HOT_CHECK_NS;
	node_pool_disk_health_set(watch.node, &w->id, &worst);
	w->has_news = false;
}

static bool pool_tend(void *ctx, const struct node_pool_info *info)
{
	bool *has_begun_one = ctx;
	struct pool_watch *w = NULL, *other;
	const uint64_t now_ns = rt_now_ns(node_rt(watch.node));
	pthread_t thread;
	if (info->state != NODE_POOL_OPEN)
		return true;
	list_for_each (other, &watch.pools, link)
		if (uuid_equal(&other->id, &info->id))
			w = other;
	if (!w) {
		w = mem_zalloc(sizeof(*w));
		w->id = info->id;
		list_add_tail(&watch.pools, &w->link);
	}
	w->is_open = true;
	if (atomic_load(&w->is_checking))
		return true;
	if (w->has_news)
		news_tell(w);
	if (now_ns < w->due_ns || *has_begun_one)
		return true;
	memcpy(w->path, info->path, sizeof(w->path));
	atomic_store(&w->is_checking, true);
	*has_begun_one = true;
	if (pthread_create(&thread, NULL, check_main, w) != 0) {
		atomic_store(&w->is_checking, false);
		return true;
	}
	pthread_detach(thread);
	w->has_news = true;
	w->due_ns = now_ns + CHECK_NS;
	return true;
}

static void drives_main(void *arg)
{
	(void)arg;
	for (;;) {
		struct pool_watch *w, *next;
		bool has_begun_one = false;
		fiber_sleep(TICK_NS);
		node_pool_walk(watch.node, pool_tend, &has_begun_one);
		list_for_each_safe (w, next, &watch.pools, link) {
			if (w->is_open || atomic_load(&w->is_checking)) {
				w->is_open = false;
				continue;
			}
			list_del(&w->link);
			free(w);
		}
	}
}

void disk_watch_start(struct node *node, const char *data_dir)
{
	watch.node = node;
	watch.data_dir = data_dir;
	list_init(&watch.pools);
	fiber_spawn(node_rt(node), "system-disk", system_disk_main, NULL);
	fiber_spawn_big(node_rt(node), "drives", drives_main, NULL);
}
