/* api_image.c: see api_image.h. */
#include "cli/offline/api_image.h"

#include "rt/rt.h"

#include <stdio.h>

#define BLOCK_BYTES	 (4 * KiB)
#define WINDOW_MIN_BYTES (256 * KiB)
#define WINDOW_COUNT	 16
#define PATIENCE_NS	 (60 * NS_PER_S) /* with a daemon or a target that is away */

struct api_image {
	struct image image;
	struct client *client;
	char *path, *query;	/* of requests: PATH/data?QUERY */
	char *snapshot_created; /* NULL: it is a backup */
	uint64_t window_max_bytes;

	struct fmutex lock;	/* for the client and all below */
	uint64_t away_since_ns; /* 0: the last request was answered */
	struct window {
		uint64_t offset_bytes;
		struct text bytes;
	} windows[WINDOW_COUNT]; /* what was fetched last, as a ring */
	size_t fetch_count;
	struct js *extents; /* the last page of them, which describes `extents_range` */
	struct image_range extents_range;
};

struct request {
	struct client *client;
	const char *target;
	struct answer *answer;
};

static void request_send(void *arg)
{
	const struct request *r = arg;
	if (strstr(r->target, "/data?"))
		client_call_bytes(r->client, "GET", r->target, NULL, 0, r->answer);
	else
		client_call(r->client, "GET", r->target, NULL, CLIENT_ONCE, r->answer);
}

/* Takes `target`. Free the answer in any case. An outage is waited for once, not by each of the reads that the kernel has queued. */
static int get(struct api_image *m, char *target, struct answer *a, struct objects_why *why)
{
	for (;; fiber_sleep(NS_PER_S / 4)) {
		const uint64_t began_ns = rt_now_ns(rt_current());
		rt_offload(request_send, &(struct request){m->client, target, a});
		m->away_since_ns =
			a->status == 0 || a->status == 503 ? u64_or(m->away_since_ns, began_ns) : 0;
		if (!m->away_since_ns || rt_now_ns(rt_current()) - m->away_since_ns >= PATIENCE_NS)
			break;
		answer_free(a);
	}
	free(target);
	if (a->status == 200)
		return 0;
	return objects_fail(why, OXE_IO, "cannot read %s@%s: %s", m->image.info.volume_name,
			    m->image.info.name, a->status ? js_path_text(a->body, "message") : a->why);
}

static int window_fetch(struct api_image *m, uint64_t offset_bytes, uint64_t len_bytes,
			struct objects_why *why)
{
	struct answer data, now = {0};
	len_bytes = u64_min(u64_min(len_bytes, m->window_max_bytes), m->image.info.size_bytes - offset_bytes);
	int err = get(m,
		      mem_printf("%s/data?%s&offset_bytes=%llu&length_bytes=%llu", m->path, m->query,
				 (unsigned long long)offset_bytes, (unsigned long long)len_bytes),
		      &data, why);
	if (!err && data.raw.len_bytes != len_bytes)
		err = objects_fail(why, OXE_IO, "the daemon sent an invalid response");
	/* Nothing holds a snapshot between two reads, so it can be deleted and its id used again. */
	if (!err && m->snapshot_created) {
		err = get(m, mem_printf("%s?all=true", m->path), &now, why);
		if (!err && !js_path_is(now.body, "created", m->snapshot_created))
			err = objects_fail(why, OXE_NOENT, "snapshot %s@%s was replaced",
					   m->image.info.volume_name, m->image.info.name);
	}
	if (!err) {
		struct window *w = &m->windows[m->fetch_count++ % WINDOW_COUNT];
		text_free(&w->bytes);
		*w = (struct window){offset_bytes, data.raw};
		data.raw = (struct text){0};
	}
	answer_free(&now);
	answer_free(&data);
	return err;
}

static const struct window *window_find(const struct api_image *m, uint64_t at)
{
	for (const struct window *w = m->windows; w < m->windows + WINDOW_COUNT; w++)
		if (at >= w->offset_bytes && at - w->offset_bytes < w->bytes.len_bytes)
			return w;
	return NULL;
}

static int api_read(struct image *image, void *data, uint64_t offset_bytes, uint64_t len_bytes,
		    struct image_range *damaged, struct objects_why *why)
{
	struct api_image *m = container_of(image, struct api_image, image);
	int err = 0;
	(void)damaged;
	fmutex_lock(&m->lock);
	for (uint64_t at = offset_bytes, end = at + len_bytes; !err && at < end;) {
		const struct window *w = window_find(m, at);
		if (w) {
			const uint64_t step = u64_min(end, w->offset_bytes + w->bytes.len_bytes) - at;
			memcpy((uint8_t *)data + (at - offset_bytes), w->bytes.data + (at - w->offset_bytes),
			       step);
			at += step;
			continue;
		}
		/* A request costs the daemon several to the target, so sequential reads fetch twice as much each time. */
		uint64_t first = u64_align_down(at, WINDOW_MIN_BYTES);
		const struct window *before = first ? window_find(m, first - 1) : NULL;
		err = window_fetch(m, first,
				   u64_max(WINDOW_MIN_BYTES, before ? 2 * before->bytes.len_bytes : 0), why);
		if (err && !m->away_since_ns) { /* damage nearby must not fail this read */
			first = u64_align_down(at, BLOCK_BYTES);
			err = window_fetch(m, first, u64_align_up(end, BLOCK_BYTES) - first, why);
		}
	}
	fmutex_unlock(&m->lock);
	return err;
}

static int extents_fetch(struct api_image *m, uint64_t offset_bytes, struct objects_why *why)
{
	struct answer a;
	int err = get(m,
		      mem_printf("%s/extents?%s&offset_bytes=%llu", m->path, m->query,
				 (unsigned long long)offset_bytes),
		      &a, why);
	const uint64_t end = u64_or(js_path_u64(a.body, "next_offset_bytes"), m->image.info.size_bytes);
	if (!err && (end <= offset_bytes || !js_is_array(js_get(a.body, "extents"))))
		err = objects_fail(why, OXE_IO, "the daemon sent an invalid response");
	if (!err) {
		js_free(m->extents);
		m->extents = js_copy(js_get(a.body, "extents"));
		m->extents_range = (struct image_range){offset_bytes, end - offset_bytes};
	}
	answer_free(&a);
	return err;
}

static int api_extents(struct image *image, struct image *other, uint64_t offset_bytes, uint64_t len_bytes,
		       struct image_range *ranges, size_t max, size_t *count, struct objects_why *why)
{
	struct api_image *m = container_of(image, struct api_image, image);
	const struct image_range *known = &m->extents_range;
	int err = 0;
	assert(!other && !m->snapshot_created);
	fmutex_lock(&m->lock);
	for (uint64_t at = offset_bytes, end = at + len_bytes; !err && at < end && *count < max;
	     at = known->offset_bytes + known->len_bytes) {
		if (at < known->offset_bytes || at - known->offset_bytes >= known->len_bytes)
			err = extents_fetch(m, at, why);
		for (size_t i = 0; !err && i < js_length(m->extents) && *count < max; i++) {
			const struct js *e = js_at(m->extents, i);
			const uint64_t begin = js_path_u64(e, "offset_bytes"), from = u64_max(begin, at);
			const uint64_t to = u64_min(begin + js_path_u64(e, "length_bytes"), end);
			if (from < to)
				image_ranges_add(ranges, max, count, from, to - from);
		}
	}
	fmutex_unlock(&m->lock);
	return err;
}

static struct api_image *api_image_new(struct cli *cli, const char *collection, const struct js *described)
{
	static const struct image_ops ops = {.read = api_read, .diff = api_extents};
	struct api_image *m = mem_zalloc(sizeof(*m));
	struct backup_info *info = &m->image.info;
	m->image.ops = &ops;
	m->client =
		client_new(client_socket(cli->client)); /* a worker may still use it when the command ends */
	client_time_limit_set(m->client, PATIENCE_NS / NS_PER_MS);
	fmutex_init(&m->lock);
	m->path = mem_printf("/v1/%s/%s@%s", collection, js_path_text(described, "volume_id"),
			     js_path_text(described, "id"));
	snprintf(info->volume_name, sizeof(info->volume_name), "%s", js_path_text(described, "volume"));
	snprintf(info->name, sizeof(info->name), "%s", js_path_text(described, "name"));
	info->size_bytes = js_path_u64(described, "size_bytes");
	if (uuid_parse(js_path_text(described, "id"), &info->id) != 0)
		fail(EXIT_FAILED, "", "the daemon sent an invalid response");
	return m;
}

struct image *api_backup_open(struct cli *cli, struct js **described)
{
	const char *target = cli->values[OPT_TARGET];
	char *rest =
		target_of(target ? "/extents?limit=1&target=" : "/extents?limit=1", target ? target : "", "");
	struct answer a = daemon_get_any(cli, "/v1/backups/", cli->args[0], rest);
	if (a.status == 404 && a.body && strchr(cli->args[0], '@')) {
		struct answer snapshot = daemon_get_any(cli, "/v1/snapshots/", cli->args[0], "");
		char *hint = mem_printf("there is a snapshot of that name: oxbow snapshot mount %s %s",
					cli->args[0], cli->arg_count > 1 ? cli->args[1] : "DIR");
		if (snapshot.status == 200)
			js_set_text(a.body, "hint", hint);
		free(hint);
		answer_free(&snapshot);
	}
	if (a.status != 200)
		fail_answer(cli, &a);
	show_warnings_of(cli, a.body);
	*described = js_copy(js_get(a.body, "backup"));
	struct api_image *m = api_image_new(cli, "backups", *described);
	m->image.info.block_bytes = (uint32_t)js_path_u64(*described, "block_size_bytes");
	m->window_max_bytes = 8 * MiB;
	m->query = mem_printf("target=%s&created=%s", js_path_text(*described, "target"),
			      js_path_text(*described, "created"));
	answer_free(&a);
	free(rest);
	return &m->image;
}

struct image *api_snapshot_open(struct cli *cli, struct js **described)
{
	cli->reaches_other_nodes = true; /* it only reads */
	struct answer snapshot = daemon_get(cli, "/v1/snapshots/", cli->args[0], "");
	struct answer volume = daemon_get(cli, "/v1/volumes/", js_path_text(snapshot.body, "volume_id"), "");
	*described = js_copy(snapshot.body);
	struct api_image *m = api_image_new(cli, "snapshots", *described);
	m->image.info.block_bytes = (uint32_t)js_path_u64(volume.body, "block_size_bytes");
	m->window_max_bytes = MiB;
	m->query = mem_printf("node=%s", js_path_text(volume.body, "node_id"));
	m->snapshot_created = mem_strdup(js_path_text(snapshot.body, "created"));
	answer_free(&volume);
	answer_free(&snapshot);
	return &m->image;
}
