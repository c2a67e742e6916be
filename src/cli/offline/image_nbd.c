/*
 * image_nbd.c: the daemon's NBD server over one backup.
 *
 * The server reaches its exports through engine.h. This file implements the part of it that the server calls, and is linked in place of src/data/export,
 * so that the command needs neither the store nor replication.
 */
#include "cli/offline/image_nbd.h"

#include "cli/offline/overlay.h"
#include "data/export/engine.h"
#include "data/export/engine_route.h"
#include "data/frontend/nbd/nbd.h"

#include <stdio.h>
#include <syslog.h>

#define EXPORT_NAME "backup"

/* All clients share it. */
struct engine {
	struct image *image;
	struct overlay overlay;
	struct vol_info info;
	struct objects_why last_reported;
};

struct engines {
	struct engine only;
};

int image_nbd_start(struct image *image, bool has_overlay, const char *address, const char **bound)
{
	static struct engines set;
	static struct nbd_server *server;
	assert(!server);
	set.only.image = image;
	set.only.info = (struct vol_info){.id = image->info.id,
					  .size_bytes = image->info.size_bytes,
					  .lba_bytes = image->info.block_bytes,
					  .read_only = !has_overlay};
	int err = nbd_server_new(&set, &(struct nbd_options){.buffer_budget_bytes = 128 * MiB}, &server);
	return err ? err : nbd_server_listen(server, address, bound);
}

/* The client learns only of an I/O error, and is likely to try again. */
static int failure_report(struct engine *e, int err, const struct objects_why *why)
{
	if (err && strcmp(why->text, e->last_reported.text) != 0) {
		e->last_reported = *why;
		fprintf(stderr, "oxbow: %s\n", why->text);
		syslog(LOG_ERR, "%s", why->text);
	}
	return err ? OXE_IO : 0;
}

int engine_read(struct engine *e, void *data, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct objects_why why;
	const int err = image_read(e->image, data, offset_bytes, len_bytes, NULL, &why);
	if (!err)
		overlay_apply(&e->overlay, data, offset_bytes, len_bytes);
	return failure_report(e, err, &why);
}

int engine_extents(struct engine *e, const char *since_snapshot, uint64_t offset_bytes, uint64_t len_bytes,
		   struct vol_extent *extents, size_t max_extents, size_t *extent_count)
{
	if (since_snapshot)
		return OXE_NOENT;
	struct objects_why why;
	int err = 0;
	*extent_count = 0;
	if (!e->info.read_only) { /* any hole may have been written */
		extents[(*extent_count)++] = (struct vol_extent){offset_bytes, len_bytes, 0};
		return 0;
	}
	for (uint64_t at = offset_bytes, end = offset_bytes + len_bytes;
	     !err && at < end && *extent_count < max_extents;) {
		struct image_range data;
		size_t count;
		err = image_extents(e->image, at, end - at, &data, 1, &count, &why);
		if (err || count == 0)
			data = (struct image_range){end, 0};
		if (data.offset_bytes > at)
			extents[(*extent_count)++] = (struct vol_extent){at, data.offset_bytes - at,
									 VOL_EXTENT_HOLE | VOL_EXTENT_ZERO};
		if (data.len_bytes > 0 && *extent_count < max_extents)
			extents[(*extent_count)++] =
				(struct vol_extent){data.offset_bytes, data.len_bytes, 0};
		at = data.offset_bytes + data.len_bytes;
	}
	return failure_report(e, err, &why);
}

void engines_walk_cluster(struct engines *set, bool (*fn)(void *ctx, const struct engine_export *e),
			  void *ctx)
{
	const struct vol_info *info = &set->only.info;
	fn(ctx, &(struct engine_export){.name = EXPORT_NAME,
					.id = info->id,
					.volume_id = info->id,
					.size_bytes = info->size_bytes,
					.lba_bytes = info->lba_bytes,
					.read_only = info->read_only});
}

/* ---- A backup is always ready, and has no pool, snapshots or leases. ---- */

#pragma GCC diagnostic ignored "-Wunused-parameter"

int engine_connect(struct engines *set, const struct engine_ref *ref, const struct engine_client *client,
		   struct engine **out)
{
	*out = &set->only;
	return 0;
}

struct rt *engine_reactor(const struct engine *e)
{
	return rt_current();
}

const struct vol_info *engine_info(const struct engine *e)
{
	return &e->info;
}

const char *engine_name(const struct engine *e)
{
	return EXPORT_NAME;
}

const struct uuid *engine_volume_id(const struct engine *e)
{
	return &e->info.id;
}

bool engine_is_read_only(const struct engine *e)
{
	return e->info.read_only;
}

int engine_write(struct engine *e, const void *data, uint64_t offset_bytes, uint64_t len_bytes,
		 unsigned vol_flags)
{
	if (e->info.read_only)
		return OXE_ROFS;
	return overlay_write(&e->overlay, data, offset_bytes, len_bytes) ? 0 : OXE_NOSPC;
}

int engine_zero(struct engine *e, uint64_t offset_bytes, uint64_t len_bytes, unsigned vol_flags)
{
	return engine_write(e, NULL, offset_bytes, len_bytes, vol_flags);
}

int engine_trim(struct engine *e, uint64_t offset_bytes, uint64_t len_bytes)
{
	return e->info.read_only ? OXE_ROFS : 0;
}

int engine_flush(struct engine *e)
{
	return 0;
}

int engine_wait(struct engine *e, uint64_t deadline_ns)
{
	return 0;
}

void engine_sign_off(struct engine *e)
{
}

uint32_t engine_host_id(const char *name, size_t len_bytes)
{
	return 1;
}

void engine_use_note(struct engine *e, enum engine_use use)
{
}

void engine_process_content_check(struct engine *e)
{
}

int engine_refusal(const struct engine *e)
{
	return 0;
}

bool engines_bar(const struct engines *, const struct uuid *, const struct engine_client *)
{
	return false;
}

const char *engine_trouble(const struct engine *e)
{
	return NULL;
}

bool engine_is_of_pool(const struct engine *e, const char *pool_name)
{
	return false;
}

/* The server asks this only of snapshots' names. */
int pool_name_check(const char *name)
{
	return OXE_INVAL;
}

void engine_snapshot_walk(const struct engine *e, bool (*fn)(void *ctx, const char *snapshot), void *ctx)
{
}

void engine_abandon(struct engine *e)
{
}

void engine_close(struct engine *e)
{
}
