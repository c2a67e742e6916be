/* schedule_names.c: a schedule lists volumes by id, and people mean names. This finds where the two have parted. */
#include "control/schedule/schedule_impl.h"

#define SWAP_TRIES 8u

/* False: the record is right as it is. */
static bool name_keep(struct schedule *s, const struct scheduled_volume *v)
{
	for (struct schedule_volume *entry = s->volumes; entry < s->volumes + s->volume_count; entry++) {
		if (!uuid_equal(&entry->id, &v->id) || strcmp(entry->name, v->name) == 0 ||
		    strcmp(entry->later_name, v->name) == 0)
			continue;
		memcpy(*entry->name ? entry->later_name : entry->name, v->name, sizeof(v->name));
		return true;
	}
	return false;
}

static bool listing_decode(const struct document *d, struct schedule *out)
{
	return d && js_length(js_get(d->value, "volumes")) &&
	       schedule_decode(d->name, d->value, d->revision, out) == 0;
}

void schedules_name_keep(struct node *n, const char *volume_ref)
{
	struct volume_ref ref;
	struct scheduled_volume v;
	struct node_why why;
	if (!node_facts(n) || !node_meta_is_usable(n) || volume_resolve(n, volume_ref, &ref, &why) != 0 ||
	    !scheduled_volume_here(n, &ref.id, &v))
		return;
	struct schedule *s = mem_alloc(sizeof(*s));
	struct js *names = schedule_names(n);
	int err = 0;
	for (size_t i = 0; !err && i < js_length(names); i++) {
		err = OXE_DIFFERS;
		for (unsigned tries = 0; err == OXE_DIFFERS && tries < SWAP_TRIES; tries++) {
			const struct document *d =
				document_find(node_facts(n), DOCUMENT_SCHEDULE, js_text(js_at(names, i)));
			err = listing_decode(d, s) && name_keep(s, &v)
				      ? document_put(n, DOCUMENT_SCHEDULE, s->name, schedule_encode(s),
						     s->revision, &why)
				      : 0;
		}
	}
	js_free(names);
	free(s);
}

/* Local volumes of different pools may share a name, but a volume stays the same when it becomes replicated. */
static bool is_same_name(const char *a, const char *b)
{
	const char *slash_a = strchr(a, '/'), *slash_b = strchr(b, '/');
	return strcmp(slash_a && !slash_b ? slash_a + 1 : a, slash_b && !slash_a ? slash_b + 1 : b) == 0;
}

/* The names that its listed volumes had, and have no longer. Returns how many. */
static size_t lost_names(struct node *n, const struct schedule *s, const char *out[2 * SCHEDULE_VOLUMES_MAX])
{
	size_t count = 0;
	for (const struct schedule_volume *entry = s->volumes; entry < s->volumes + s->volume_count;
	     entry++) {
		struct scheduled_volume now;
		const char *name = scheduled_volume_find(n, &entry->id, &now) ? now.name : "";
		if (*entry->name && !is_same_name(entry->name, name))
			out[count++] = entry->name;
		if (*entry->later_name && !is_same_name(entry->later_name, name))
			out[count++] = entry->later_name;
	}
	return count;
}

void schedule_name_takers_walk(struct node *n, const struct scheduled_volume *only,
			       void (*fn)(void *ctx, const struct schedule *s,
					  const struct scheduled_volume *v),
			       void *ctx)
{
	struct schedule *s = mem_alloc(sizeof(*s));
	struct scheduled_volume *all = NULL;
	size_t count = only ? 1 : 0;
	document_for_each(d, node_facts(n), DOCUMENT_SCHEDULE)
	{
		const char *lost[2 * SCHEDULE_VOLUMES_MAX];
		const size_t lost_count = listing_decode(d, s) ? lost_names(n, s, lost) : 0;
		if (lost_count && !only && !all)
			all = scheduled_volumes(n, false, &count);
		for (size_t i = 0; lost_count && i < count; i++) {
			const struct scheduled_volume *v = only ?: &all[i];
			size_t k = 0;
			while (k < lost_count && !is_same_name(lost[k], v->name))
				k++;
			const bool can_be_covered = s->action != SCHEDULE_SCRUB || v->is_replicated;
			if (k < lost_count && can_be_covered && schedule_selected_ms(n, s, v) < 0)
				fn(ctx, s, v);
		}
	}
	free(all);
	free(s);
}
