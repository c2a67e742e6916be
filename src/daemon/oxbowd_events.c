/*
 * oxbowd_events.c: what happened is known after a kill, too: events in two files of the data directory.
 *
 *     events      appended to, and when it has FILE_BYTES_MAX it becomes
 *     events.1    in place of the one before
 *
 * The ring (events.h) is the only queue there is: a fiber follows it, as a client of the API would, and worker threads write. So a slow disk holds
 * nobody up, and a kill costs the events of the moment that a write takes. They are on stderr as well. Nothing is flushed: a machine that loses its
 * power forgets the last half minute.
 *
 * A line is the CRC-32C of what follows, the event's id, its time in nanoseconds, and its members as JSON. One that was torn or has rotted is passed over.
 */
#include "oxbowd.h"

#include "base/crc32c.h"
#include "base/log.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#define FILE_BYTES_MAX (2 * MiB)
#define EVENTS_A_WRITE 256u
#define EVENTS_A_TURN  256u
#define TAIL_BYTES     16384
#define CRC_DIGITS     8
#define TRY_AGAIN_NS   (10 * NS_PER_S)

static struct {
	struct events *ring;
	char *path, *older_path;
	uint64_t written_id;	/* the last that is in the file */
	uint64_t refusal_bytes; /* written beyond their share. Other events work that off */
	bool has_begun;
} file;

/* ---- writing --------------------------------------------------------------------------------------------------------------- */

struct page {
	struct text text;
	uint64_t last_id;
	int err;
};

static void line_add(void *ctx, const struct event *event)
{
	struct page *page = ctx;
	char numbers[48], crc[CRC_DIGITS + 2];
	const size_t json_bytes = strlen(event->json);
	page->last_id = event->id;
	if (!event_is_refusal(event->json))
		file.refusal_bytes -= u64_min(file.refusal_bytes, json_bytes / EVENTS_PER_REFUSAL);
	else if (file.refusal_bytes < FILE_BYTES_MAX / EVENTS_PER_REFUSAL)
		file.refusal_bytes += json_bytes;
	else
		return;
	const int len = snprintf(numbers, sizeof(numbers), "%llu %llu ", (unsigned long long)event->id,
				 (unsigned long long)event->wall_ns);
	snprintf(crc, sizeof(crc), "%08x ", crc32c(crc32c(0, numbers, (size_t)len), event->json, json_bytes));
	text_add(&page->text, crc);
	text_add(&page->text, numbers);
	text_add(&page->text, event->json);
	text_add(&page->text, "\n");
}

/* By a worker, or when the reactor has ended. */
static void page_write(void *arg)
{
	struct page *page = arg;
	struct stat st;
	int fd = open(file.path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
	if (fd >= 0 && fstat(fd, &st) == 0 && (uint64_t)st.st_size >= FILE_BYTES_MAX) {
		close(fd);
		(void)!rename(file.path, file.older_path);
		fd = open(file.path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
	}
	ssize_t written = fd < 0 ? -1 : write(fd, text_get(&page->text), page->text.len_bytes);
	page->err = written < 0				     ? err_from_errno(errno)
		    : (size_t)written < page->text.len_bytes ? OXE_NOSPC
							     : 0;
	if (fd >= 0)
		close(fd);
}

static bool page_take(struct page *page)
{
	*page = (struct page){0};
	if (!file.has_begun)
		text_add(&page->text, "\n"); /* the process before may have left half a line */
	events_walk(file.ring, file.written_id, EVENTS_A_WRITE, line_add, page);
	return page->last_id;
}

/* What cannot be written now is tried again as long as the ring has it. */
static void follow(void)
{
	struct page page;
	bool told = false;
	for (;;) {
		events_wait(file.ring, file.written_id, UINT64_MAX);
		if (!page_take(&page))
			continue;
		rt_offload(page_write, &page);
		text_free(&page.text);
		if (!page.err) {
			file.has_begun = true;
			file.written_id = page.last_id;
			told = false;
			continue;
		}
		if (!told)
			LOG_WARN("events.not_kept",
				 "cannot write the event log: events will be lost when the daemon exits",
				 F_STR("path", file.path), F_ERR(page.err));
		told = true;
		fiber_sleep(TRY_AGAIN_NS);
	}
}

void events_end(void)
{
	struct page page;
	while (file.ring && page_take(&page)) {
		page_write(&page);
		text_free(&page.text);
		if (page.err)
			return;
		file.written_id = page.last_id;
	}
}

/* ---- reading --------------------------------------------------------------------------------------------------------------- */

struct history {
	char *texts[2];
	struct event *events; /* oldest first; their JSON is in `texts` */
	size_t count, capacity;
};

/* The line ends with a NUL. */
static bool line_parse(char *line, struct event *out)
{
	char *rest;
	uint32_t crc = (uint32_t)strtoul(line, &rest, 16);
	if (rest != line + CRC_DIGITS || *rest != ' ' || crc32c(0, rest + 1, strlen(rest + 1)) != crc)
		return false;
	out->id = strtoull(rest + 1, &rest, 10);
	out->wall_ns = strtoull(rest, &rest, 10);
	out->json = rest + 1;
	return *rest == ' ';
}

static void text_parse(struct history *h, char *text)
{
	struct event event;
	for (char *line = text, *end; line && (end = strchr(line, '\n')); line = end + 1) {
		*end = '\0';
		if (!line_parse(line, &event))
			continue;
		if (h->count == h->capacity) {
			h->capacity = h->capacity ? 2 * h->capacity : 1024;
			h->events = mem_realloc(h->events, h->capacity * sizeof(*h->events));
		}
		h->events[h->count++] = event;
	}
}

/* NULL: there is none. */
static char *text_read(const char *path)
{
	FILE *f = fopen(path, "re");
	char *text = f ? mem_alloc(2 * FILE_BYTES_MAX + 1) : NULL;
	if (!f)
		return NULL;
	const size_t len_bytes = fread(text, 1, 2 * FILE_BYTES_MAX, f);
	/* A power cut can leave zeroes, and later events follow them. */
	for (size_t i = 0; i < len_bytes; i++)
		if (!text[i])
			text[i] = '\n';
	text[len_bytes] = '\0';
	fclose(f);
	return text;
}

/* Of the last whole line; 0: there is none. */
static uint64_t last_id_read(const char *path)
{
	char tail[TAIL_BYTES + 1];
	struct stat st;
	struct history h = {0};
	const int fd = open(path, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return 0;
	const ssize_t len_bytes =
		fstat(fd, &st)
			? 0
			: pread(fd, tail, TAIL_BYTES, st.st_size > TAIL_BYTES ? st.st_size - TAIL_BYTES : 0);
	close(fd);
	for (ssize_t i = 0; i < len_bytes; i++)
		tail[i] = tail[i] ?: '\n';
	tail[len_bytes > 0 ? len_bytes : 0] = '\0';
	text_parse(&h, tail);
	const uint64_t id = h.count ? h.events[h.count - 1].id : 0;
	free(h.events);
	return id;
}

static void history_read(void *arg)
{
	struct history *h = arg;
	const char *const paths[] = {file.older_path, file.path};
	for (size_t i = 0; i < ARRAY_COUNT(paths); i++) {
		h->texts[i] = text_read(paths[i]);
		text_parse(h, h->texts[i]);
	}
}

static void history_take(void)
{
	struct history h = {0};
	rt_offload(history_read, &h);
	for (size_t i = h.count; i > 0; i--) {
		events_add_earlier(file.ring, &h.events[i - 1]);
		if (i % EVENTS_A_TURN == 0)
			fiber_yield();
	}
	for (size_t i = 0; i < ARRAY_COUNT(h.texts); i++)
		free(h.texts[i]);
	free(h.events);
}

static void events_main(void *arg)
{
	(void)arg;
	history_take();
	follow();
}

void events_start(const struct daemon_options *options, struct events *ring)
{
	file.ring = ring;
	file.path = mem_printf("%s/events", options->data_dir);
	file.older_path = mem_printf("%s.1", file.path);
	events_follow(ring, last_id_read(file.path) ?: last_id_read(file.older_path));
	file.written_id = events_last_id(ring);
}

void events_store_start(struct rt *rt)
{
	fiber_spawn(rt, "events", events_main, NULL);
}
