/* schedule_restored.c: puts a restored volume under the schedules that named its original. */
#include "control/schedule/schedule_impl.h"

#include "base/log.h"

#define SWAP_TRIES 8u

/* volume_count: it is not listed. */
static uint32_t place_of(const struct schedule *s, const struct uuid *id)
{
	uint32_t i = 0;
	while (i < s->volume_count && !uuid_equal(&s->volumes[i].id, id))
		i++;
	return i;
}

/* False: nothing is to change. */
static bool volume_add(struct node *n, const struct schedule_heir *heir, struct schedule *s)
{
	const uint32_t original = place_of(s, &heir->original_id);
	const bool is_listed = original < s->volume_count;
	const bool replaces = is_listed && !job_volume_exists(n, &heir->original_id);
	const bool joins = heir->has_its_name && s->volume_count < SCHEDULE_VOLUMES_MAX &&
			   (is_listed || tags_cover(heir->schedules, s->name));
	if (place_of(s, &heir->id) < s->volume_count || !(replaces || joins))
		return false;
	if (!replaces)
		s->volumes[s->volume_count++] = (struct schedule_volume){0};
	struct schedule_volume *entry = &s->volumes[replaces ? original : s->volume_count - 1];
	entry->id = heir->id;
	entry->since_ms = (int64_t)(rt_wall_ns(node_rt(n)) / NS_PER_MS);
	return true;
}

int schedules_inherit(struct schedules *ss, const struct schedule_heir *heir, struct node_why *why)
{
	struct node *n = ss->node;
	struct schedule *s = mem_alloc(sizeof(*s));
	struct js *names = schedule_names(n);
	int err = 0;
	for (size_t i = 0; !err && i < js_length(names); i++) {
		err = OXE_DIFFERS;
		for (unsigned tries = 0; err == OXE_DIFFERS && tries < SWAP_TRIES; tries++) {
			const struct document *d =
				document_find(node_facts(n), DOCUMENT_SCHEDULE, js_text(js_at(names, i)));
			err = 0;
			if (!d || schedule_decode(d->name, d->value, d->revision, s) != 0 ||
			    !volume_add(n, heir, s))
				break;
			err = document_put(n, DOCUMENT_SCHEDULE, s->name, schedule_encode(s), s->revision,
					   why);
			if (!err)
				LOG_INFO("schedule.changed", "the schedule now covers a restored volume",
					 F_STR("schedule", s->name), F_UUID("volume", &heir->id));
		}
	}
	js_free(names);
	free(s);
	return err;
}
