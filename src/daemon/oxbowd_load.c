/* oxbowd_load.c: see oxbowd_load.h. The formats are those of proc(5). */
#include "daemon/oxbowd_load.h"

#include <stdio.h>
#include <unistd.h>

#define TICK_NS	       (5 * NS_PER_S)
#define LINE_MAX_BYTES 512

struct sample {
	uint64_t cpu_count, busy_ticks, all_ticks;
	uint64_t memory_bytes, memory_available_bytes;
	uint64_t interface_count, received_bytes, sent_bytes;
};

static struct node_load load;

struct node_load load_get(void)
{
	return load;
}

/* What the text lacks is 0. */
static void numbers_read(char *text, uint64_t *out, size_t count)
{
	for (size_t i = 0; i < count; i++)
		out[i] = strtoull(text, &text, 10);
}

static void cpu_read(struct sample *s)
{
	enum {
		IDLE = 3,
		IO_WAIT,
		COLUMNS = 8
	}; /* the later columns, for guests, are part of the first two */
	char line[LINE_MAX_BYTES];
	uint64_t ticks[COLUMNS] = {0};
	FILE *file = fopen("/proc/stat", "re");
	if (!file)
		return;
	while (fgets(line, sizeof(line), file) && strncmp(line, "cpu", 3) == 0) {
		if (line[3] == ' ')
			numbers_read(line + 3, ticks, COLUMNS);
		else
			s->cpu_count++;
	}
	fclose(file);
	for (size_t i = 0; i < COLUMNS; i++)
		s->all_ticks += ticks[i];
	s->busy_ticks = s->all_ticks - ticks[IDLE] - ticks[IO_WAIT];
}

static void memory_read(struct sample *s)
{
	char line[LINE_MAX_BYTES];
	FILE *file = fopen("/proc/meminfo", "re");
	if (!file)
		return;
	while (fgets(line, sizeof(line), file)) {
		char *rest = line;
		const char *name = strsep(&rest, ":");
		if (rest && strcmp(name, "MemTotal") == 0)
			s->memory_bytes = strtoull(rest, NULL, 10) * KiB;
		else if (rest && strcmp(name, "MemAvailable") == 0)
			s->memory_available_bytes = strtoull(rest, NULL, 10) * KiB;
	}
	fclose(file);
}

/* Bonds, bridges and VLANs count their cards' traffic again, so they are left out. A container has no card. */
static void network_read(struct sample *s, bool only_cards)
{
	enum { RECEIVED, SENT = 8, COLUMNS };
	char line[LINE_MAX_BYTES], card[64];
	FILE *file = fopen("/proc/net/dev", "re");
	if (!file)
		return;
	while (fgets(line, sizeof(line), file)) {
		uint64_t counts[COLUMNS];
		char *rest = line + strspn(line, " ");
		const char *name = strsep(&rest, ":");
		snprintf(card, sizeof(card), "/sys/class/net/%.16s/device", name);
		if (!rest || strcmp(name, "lo") == 0 || (only_cards && access(card, F_OK) != 0))
			continue;
		numbers_read(rest, counts, COLUMNS);
		s->interface_count++;
		s->received_bytes += counts[RECEIVED];
		s->sent_bytes += counts[SENT];
	}
	fclose(file);
}

static void sample_work(void *arg)
{
	struct sample *s = arg;
	cpu_read(s);
	memory_read(s);
	network_read(s, true);
	if (!s->interface_count)
		network_read(s, false);
}

static void load_main(void *arg)
{
	struct rt *rt = arg;
	struct sample was = {0};
	for (uint64_t was_ns = 0;; fiber_sleep(TICK_NS)) {
		struct sample is = {0};
		rt_offload(sample_work, &is);
		const uint64_t now_ns = rt_now_ns(rt), span_ms = u64_max((now_ns - was_ns) / NS_PER_MS, 1);
		load = (struct node_load){.cpu_count = is.cpu_count,
					  .memory_bytes = is.memory_bytes,
					  .memory_available_bytes = is.memory_available_bytes};
		load.has_cpu_percent =
			was.all_ticks && is.all_ticks > was.all_ticks && is.busy_ticks >= was.busy_ticks;
		if (load.has_cpu_percent)
			load.cpu_percent = u64_min(100, (is.busy_ticks - was.busy_ticks) * 100 /
								(is.all_ticks - was.all_ticks));
		/* An interface that comes or goes takes its counters with it. */
		load.has_network = is.interface_count && is.interface_count == was.interface_count &&
				   is.received_bytes >= was.received_bytes && is.sent_bytes >= was.sent_bytes;
		if (load.has_network) {
			load.received_bytes_per_s = (is.received_bytes - was.received_bytes) * 1000 / span_ms;
			load.sent_bytes_per_s = (is.sent_bytes - was.sent_bytes) * 1000 / span_ms;
		}
		was = is;
		was_ns = now_ns;
	}
}

void load_watch_start(struct rt *rt)
{
	fiber_spawn(rt, "load", load_main, rt);
}
