/* machine.c: see machine.h. */
#include "control/api/health/machine.h"

#include "base/size.h"
#include "control/conditions/conditions.h"
#include "control/record/document.h"

#include <stdio.h>

/* A share alone would warn of a large disk that has plenty left. */
#define LOW_PARTS  10u
#define LOW_BYTES  (4 * GiB)
#define LOW_INODES 1000u

/* ---- load ---- */

/* Of this node if `said` is NULL. Only numbers are taken from another node's report. */
static struct js *load_show(const struct node_load *own, const struct js *said)
{
	const struct {
		const char *key;
		bool is_known;
		uint64_t value;
	} fields[] = {{"cpu_count", own->cpu_count > 0, own->cpu_count},
		      {"cpu_percent", own->has_cpu_percent, own->cpu_percent},
		      {"memory_bytes", own->memory_bytes > 0, own->memory_bytes},
		      {"memory_available_bytes", own->memory_bytes > 0, own->memory_available_bytes},
		      {"network_received_bytes_per_s", own->has_network, own->received_bytes_per_s},
		      {"network_sent_bytes_per_s", own->has_network, own->sent_bytes_per_s}};
	struct js *o = js_object();
	for (size_t i = 0; i < ARRAY_COUNT(fields); i++) {
		uint64_t value = fields[i].value;
		const bool is_known = fields[i].is_known || js_u64(js_get(said, fields[i].key), &value);
		js_set(o, fields[i].key, is_known ? js_number(value) : js_null());
	}
	return o;
}

struct js *machine_show(const struct survey *s, const struct uuid *id)
{
	const bool is_this = uuid_equal(id, node_id(s->api->node));
	const struct node_load own = is_this ? node_load(s->api->node) : (struct node_load){0};
	return load_show(&own, is_this ? NULL : js_get(elsewhere_answer(s->nodes, id), "machine"));
}

/* ---- the report ---- */

void machine_report(const struct node *n, struct js *report)
{
	const struct node_system_disk disk = node_system_disk(n);
	const struct node_load load = node_load(n);
	struct js *o = js_object();
	js_set_u64(o, "total_bytes", disk.total_bytes);
	js_set_u64(o, "free_bytes", disk.free_bytes);
	js_set_u64(o, "total_inodes", disk.total_inodes);
	js_set_u64(o, "free_inodes", disk.free_inodes);
	js_set(report, "system_disk", o);
	js_set(report, "machine", load_show(&load, NULL));
	js_set_u64(report, "clock_ms", rt_wall_ns(node_rt(n)) / NS_PER_MS);
}

/* ---- the system disk ---- */

const char *system_disk_lacks(const struct node_system_disk *disk)
{
	if (disk->free_bytes < u64_min(disk->total_bytes / LOW_PARTS, LOW_BYTES))
		return "space";
	return disk->free_inodes < u64_min(disk->total_inodes / LOW_PARTS, LOW_INODES) ? "inodes" : NULL;
}

static struct node_system_disk system_disk_of(const struct survey *s, const struct uuid *id)
{
	if (uuid_equal(id, node_id(s->api->node)))
		return node_system_disk(s->api->node);
	const struct js *said = js_get(elsewhere_answer(s->nodes, id), "system_disk");
	return (struct node_system_disk){.total_bytes = document_u64(said, "total_bytes"),
					 .free_bytes = document_u64(said, "free_bytes"),
					 .total_inodes = document_u64(said, "total_inodes"),
					 .free_inodes = document_u64(said, "free_inodes")};
}

/* ---- clocks ---- */

/* Against this node's clock. The report was made at some time during the request, so a slow reply is never taken for skew. */
static bool offset_get(const struct survey *s, const struct elsewhere_node *node, int64_t *offset_ms)
{
	struct rt *rt = node_rt(s->api->node);
	uint64_t said_ms;
	if (!node || !js_u64(js_get(node->answer, "clock_ms"), &said_ms) || said_ms > UINT64_MAX / NS_PER_MS)
		return false;
	const int64_t base_ms =
		(int64_t)(rt_wall_ns(rt) / NS_PER_MS) - (int64_t)(rt_now_exact_ns(rt) / NS_PER_MS);
	const int64_t after_reply_ms = (int64_t)said_ms - base_ms - (int64_t)(node->replied_ns / NS_PER_MS);
	const int64_t after_request_ms = (int64_t)said_ms - base_ms - (int64_t)(node->asked_ns / NS_PER_MS);
	*offset_ms = after_reply_ms > 0 ? after_reply_ms : after_request_ms < 0 ? after_request_ms : 0;
	return true;
}

int64_t machine_clock_offset_s(const struct survey *s, const struct uuid *id)
{
	int64_t offset_ms;
	return offset_get(s, elsewhere_find(s->nodes, id), &offset_ms) ? offset_ms / 1000 : 0;
}

static int offset_compare(const void *a, const void *b)
{
	const int64_t x = *(const int64_t *)a, y = *(const int64_t *)b;
	return (x > y) - (x < y);
}

bool machine_clock_skew(const struct survey *s, const struct uuid *id, int64_t *skew_ms)
{
	int64_t offset_ms = 0;
	if (!uuid_equal(id, node_id(s->api->node)) &&
	    !offset_get(s, elsewhere_find(s->nodes, id), &offset_ms))
		return false;
	int64_t *all_ms = mem_zalloc((s->nodes->count + 1) * sizeof(*all_ms));
	size_t count = 1; /* this node */
	for (uint32_t i = 0; i < s->nodes->count; i++)
		count += offset_get(s, &s->nodes->of[i], &all_ms[count]);
	qsort(all_ms, count, sizeof(*all_ms), offset_compare);
	/* Of two halves, every node blames the same: clocks that were never set are behind. */
	*skew_ms = offset_ms - all_ms[count / 2];
	free(all_ms);
	return true;
}

/* ---- both ---- */

/* Takes `message`. */
static void warning_add(struct js *warnings, const char *reason, char *message, const char *hint)
{
	struct js *o = js_object();
	js_set_text(o, "reason", reason);
	js_set_text(o, "message", message);
	js_set_text(o, "hint", hint);
	js_push(warnings, o);
	free(message);
}

struct js *machine_warnings(const struct survey *s, const struct uuid *id)
{
	struct js *warnings = js_array();
	const struct node_system_disk disk = system_disk_of(s, id);
	const char *lacks = system_disk_lacks(&disk);
	char left[SIZE_TEXT_MAX], total[SIZE_TEXT_MAX];
	if (lacks)
		warning_add(
			warnings, "SystemDiskNearlyFull",
			mem_printf(
				"the file system of its data directory is running out of %s: %s of %s free",
				lacks, size_format(disk.free_bytes, left),
				size_format(disk.total_bytes, total)),
			"delete files there, or enlarge it; a metastore on that node stops when it is full");

	int64_t skew_ms;
	if (!machine_clock_skew(s, id, &skew_ms) || llabs(skew_ms) <= MACHINE_SKEW_MS)
		return warnings;
	char skew[AGE_TEXT_SIZE];
	warning_add(
		warnings, "ClockSkew",
		mem_printf("its clock is %s %s the other nodes",
			   age_format((uint64_t)llabs(skew_ms) * NS_PER_MS, skew),
			   skew_ms > 0 ? "ahead of" : "behind"),
		"check each node's time with 'timedatectl'; schedules, tokens and S3 targets depend on it");
	return warnings;
}
