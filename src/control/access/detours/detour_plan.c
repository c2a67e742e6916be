/* detour_plan.c: see detour_plan.h. */
#include "control/access/detours/detour_plan.h"

#include "control/record/document.h"

/* ---- reading an answer ---- */

struct reading {
	const char *volume;
	struct sighting *out;
	size_t count;
	struct uuid via_id;
};

static void sighting_add(struct reading *r, const struct uuid *id, const struct js *answer)
{
	const struct js *entry = js_get(js_get(answer, "volumes"), r->volume);
	const uint64_t state = document_u64(entry, "state");
	if (r->count < QUESTION_SIGHTINGS_MAX)
		r->out[r->count++] =
			(struct sighting){.node_id = *id,
					  .via_id = r->via_id,
					  .state = state <= SERVER_SERVES ? state : SERVER_WAITS,
					  .epoch = document_u64(entry, "epoch"),
					  .revision = document_u64(answer, "revision"),
					  .primary_id = document_uuid(entry, "primary"),
					  .recorded_epoch = document_u64(entry, "recorded_epoch")};
}

static bool other_read(void *reading, const char *node, struct js *answer)
{
	struct reading *r = reading;
	struct uuid id;
	if (uuid_parse(node, &id) != 0 || uuid_is_nil(&id))
		return true;
	sighting_add(r, &id, answer);
	if (uuid_is_nil(&r->via_id)) {
		r->via_id = id;
		js_walk(js_get(answer, "others"), other_read, r);
		r->via_id = (struct uuid){};
	}
	return true;
}

size_t detours_sightings(const struct js *answer, const struct uuid *own_id, const char *volume,
			 struct sighting out[static QUESTION_SIGHTINGS_MAX])
{
	struct reading r = {volume, out};
	sighting_add(&r, own_id, answer);
	js_walk(js_get(answer, "others"), other_read, &r);
	return r.count;
}

/* ---- the choice ---- */

/* This node's records, if it has the metastore; else the latest of a node that has. An engine that serves with a later epoch has fenced that primary. */
static struct uuid primary_find(const struct detour_facts *f)
{
	const struct sighting *own = f->sightings, *informed = own, *end = f->sightings + f->count;
	for (const struct sighting *s = own; !own->revision && s < end; s++)
		if (s->revision > informed->revision && !uuid_is_nil(&s->primary_id))
			informed = s;
	struct uuid primary_id = informed->primary_id;
	uint64_t epoch = informed->recorded_epoch;
	for (const struct sighting *s = own; s < end; s++) {
		if (s->state == SERVER_SERVES && s->epoch > epoch) {
			primary_id = s->node_id;
			epoch = s->epoch;
		}
	}
	return primary_id;
}

/* A way over which the primary has answered is better than one that only connects. A detour that works is kept, so that clients are not sent to and fro. */
static unsigned rank_of(const struct detour_facts *f, const struct sighting *s)
{
	return 4U * (s->state != SERVER_SILENT) + 2U * uuid_is_nil(&s->via_id) +
	       uuid_equal(&s->via_id, &f->present.via_id);
}

struct detour_decision detour_plan(const struct detour_facts *f)
{
	assert(f->count > 0);
	struct detour_decision d = {.way.primary_id = primary_find(f)};
	bool is_reached_directly = false;
	for (const struct sighting *s = f->sightings; s < f->sightings + f->count; s++) {
		if (!uuid_equal(&s->node_id, &d.way.primary_id))
			continue;
		is_reached_directly |= uuid_is_nil(&s->via_id);
		if (!d.seen || rank_of(f, s) > rank_of(f, d.seen))
			d.seen = s;
	}
	if (d.seen)
		d.way.via_id = d.seen->via_id;
	d.is_stranded = !d.seen || d.seen->state == SERVER_STUCK || (f->needs_direct && !is_reached_directly);
	return d;
}
