/* scrub_record.c: see scrub_record.h. */
#include "control/scrub/scrub_record.h"

#include "control/record/volume_document.h"
#include "control/runner/owned.h"

#include <stdio.h>

#define DAY_MS	    (SCRUB_DAY_S * 1000)
#define TIME_MAX_MS (UINT64_MAX / 2 / NS_PER_MS) /* so that sums of times fit in nanoseconds */

struct scrub_settings scrub_settings_decode(const struct js *value)
{
	struct scrub_settings s = {.interval_s = 30 * SCRUB_DAY_S, .bytes_per_s = 64 * MiB};
	uint64_t number;
	if (js_u64(js_get(value, "scrub_interval_s"), &number))
		s.interval_s = u64_min(number, SCRUB_DURATION_MAX_S);
	if (js_u64(js_get(value, "scrub_bytes_per_s"), &number))
		s.bytes_per_s = number;
	return s;
}

struct js *scrub_settings_encode(const struct scrub_settings *s)
{
	struct js *o = js_object();
	js_set_u64(o, "scrub_interval_s", s->interval_s);
	js_set_u64(o, "scrub_bytes_per_s", s->bytes_per_s);
	return o;
}

struct scrub_settings scrub_settings_load(const struct node *n)
{
	const struct document *d =
		document_find(node_facts(n), DOCUMENT_SCRUB_SETTINGS, DOCUMENT_SCRUB_SETTINGS_NAME);
	struct scrub_settings s = scrub_settings_decode(d ? d->value : NULL);
	s.revision = d ? d->revision : 0;
	return s;
}

void scrub_record_decode(const struct js *value, struct scrub_record *out)
{
	const struct js *ranges = js_get(value, "ranges"), *run = js_get(value, "run");
	*out = (struct scrub_record){.finished_ms = u64_min(document_u64(value, "finished_ms"), TIME_MAX_MS),
				     .cancelled_ms =
					     u64_min(document_u64(value, "cancelled_ms"), TIME_MAX_MS),
				     .has_lost_blocks = js_true(js_get(value, "has_lost_blocks")),
				     .wants_scrub = js_true(js_get(value, "wants_scrub")),
				     .last = {.repaired_bytes = document_u64(value, "repaired_bytes"),
					      .accepted_bytes = document_u64(value, "accepted_bytes"),
					      .unreadable_bytes = document_u64(value, "unreadable_bytes"),
					      .absent_bytes = document_u64(value, "absent_bytes"),
					      .differing_bytes = document_u64(value, "differing_bytes"),
					      .request_ms = document_u64(value, "request_ms"),
					      .replicas = document_u64(value, "replicas"),
					      .is_partial = js_true(js_get(value, "is_partial"))},
				     .progress = {.is_running = js_is_object(run),
						  .is_by_hand = js_true(js_get(run, "is_by_hand")),
						  .position_bytes = document_u64(run, "offset_bytes"),
						  .bytes_per_s = document_u64(run, "bytes_per_s"),
						  .done_bytes = document_u64(run, "done_bytes"),
						  .total_bytes = document_u64(run, "total_bytes"),
						  .repaired_bytes = document_u64(run, "repaired_bytes"),
						  .request_ms = document_u64(run, "request_ms")}};
	for (size_t i = 0; js_is_array(ranges) && i < u64_min(js_length(ranges), MIRROR_FINDINGS_MAX); i++) {
		const struct js *one = js_at(ranges, i);
		struct scrub_range *range = &out->last.ranges[out->last.range_count++];
		if (pool_name_check(document_text(one, "snapshot")) == 0)
			snprintf(range->snapshot, sizeof(range->snapshot), "%s",
				 document_text(one, "snapshot"));
		range->offset_bytes = document_u64(one, "offset_bytes");
		range->len_bytes = document_u64(one, "length_bytes");
		range->is_unreadable = document_is(one, "kind", "unreadable");
	}
}

struct js *scrub_ranges_encode(const struct scrub_result *r)
{
	struct js *list = js_array();
	for (const struct scrub_range *range = r->ranges; range < r->ranges + r->range_count; range++) {
		struct js *o = js_object();
		js_set_text(o, "snapshot", *range->snapshot ? range->snapshot : NULL);
		js_set_u64(o, "offset_bytes", range->offset_bytes);
		js_set_u64(o, "length_bytes", range->len_bytes);
		js_set_text(o, "kind", range->is_unreadable ? "unreadable" : "differs");
		js_push(list, o);
	}
	return list;
}

struct js *scrub_record_encode(const struct scrub_record *r)
{
	struct js *o = js_object();
	js_set_u64(o, "finished_ms", r->finished_ms);
	js_set_u64(o, "cancelled_ms", r->cancelled_ms);
	js_set_u64(o, "repaired_bytes", r->last.repaired_bytes);
	js_set_u64(o, "accepted_bytes", r->last.accepted_bytes);
	js_set_u64(o, "unreadable_bytes", r->last.unreadable_bytes);
	js_set_u64(o, "differing_bytes", r->last.differing_bytes);
	js_set_u64(o, "request_ms", r->last.request_ms);
	js_set_u64(o, "replicas", r->last.replicas);
	js_set(o, "ranges", scrub_ranges_encode(&r->last));
	if (r->last.absent_bytes)
		js_set_u64(o, "absent_bytes", r->last.absent_bytes);
	if (r->last.is_partial)
		js_set_bool(o, "is_partial", true);
	if (r->has_lost_blocks)
		js_set_bool(o, "has_lost_blocks", true);
	if (r->wants_scrub)
		js_set_bool(o, "wants_scrub", true);
	if (!r->progress.is_running)
		return o;
	struct js *run = js_object();
	js_set_u64(run, "offset_bytes", r->progress.position_bytes);
	js_set_u64(run, "bytes_per_s", r->progress.bytes_per_s);
	js_set_u64(run, "done_bytes", r->progress.done_bytes);
	js_set_u64(run, "total_bytes", r->progress.total_bytes);
	js_set_u64(run, "repaired_bytes", r->progress.repaired_bytes);
	js_set_u64(run, "request_ms", r->progress.request_ms);
	if (r->progress.is_by_hand)
		js_set_bool(run, "is_by_hand", true);
	js_set(o, "run", run);
	return o;
}

void scrub_record_load(struct node *n, const struct uuid *volume_id, struct scrub_record *out)
{
	const struct document *d = document_find_id(node_facts(n), DOCUMENT_SCRUB, volume_id);
	scrub_record_decode(d ? volume_document_value(d, job_volume_find(n, volume_id)) : NULL, out);
}

int scrub_record_store(struct node *n, const struct uuid *volume_id, const struct scrub_record *r,
		       struct node_why *why)
{
	char name[UUID_TEXT_LEN + 1];
	const struct document *d = document_find_id(node_facts(n), DOCUMENT_SCRUB, volume_id);
	return document_put(n, DOCUMENT_SCRUB, uuid_format(volume_id, name),
			    volume_document_stamp(scrub_record_encode(r), job_volume_find(n, volume_id)),
			    d ? d->revision : 0, why);
}

const char *scrub_result_name(const struct scrub_record *r)
{
	if (!r->finished_ms)
		return NULL;
	if (r->last.unreadable_bytes)
		return "damaged";
	if (r->last.differing_bytes)
		return "differs";
	return r->last.repaired_bytes || r->last.accepted_bytes ? "repaired" : "clean";
}

enum scrub_reason scrub_due(const struct scrub_settings *s, const struct scrub_subject *v,
			    const struct scrub_record *r, uint64_t now_ms, uint64_t *due_ms)
{
	const bool has_damage = r->last.unreadable_bytes || r->last.differing_bytes;
	const bool is_requested = (v->request_ms > r->last.request_ms && !v->is_out_of_sync) ||
				  (r->wants_scrub && s->interval_s);
	uint64_t last_ms = r->finished_ms ? r->finished_ms : v->created_ms;
	enum scrub_reason reason = SCRUB_REQUESTED;
	*due_ms = now_ms;
	if (r->progress.is_running)
		return SCRUB_INTERRUPTED;
	/* A difference would seem to be gone while one side of it is offline. */
	const bool may_be_healed = has_damage && v->replicas != r->last.replicas &&
				   (r->last.unreadable_bytes || !v->is_out_of_sync);
	if (!is_requested && !may_be_healed) {
		/* Damage goes away when it is overwritten, and only a scrub notices. */
		uint64_t interval_ms = u64_min(s->interval_s * 1000, has_damage ? DAY_MS : UINT64_MAX);
		if (last_ms > now_ms + DAY_MS) /* by a clock that was far ahead */
			last_ms = 0;
		*due_ms = interval_ms ? last_ms + interval_ms : 0;
		reason = SCRUB_PERIODIC;
	}
	if (*due_ms && r->cancelled_ms && r->cancelled_ms <= now_ms + DAY_MS)
		*due_ms = u64_max(*due_ms, r->cancelled_ms + DAY_MS);
	return *due_ms && *due_ms <= now_ms ? reason : SCRUB_NOT_DUE;
}
