/*
 * schedule_point_share.c: a volume has one chain of restore points. The schedules that want them share it, or else they clash.
 *
 * A change of a schedule that would make a clash is refused. One that a label or a new volume brings is a condition, and the points stay
 * where they were.
 */
#include "control/schedule/schedule_impl.h"

#include "control/backup/backup_term.h"
#include "control/backup/point_sender.h"

#include <inttypes.h>
#include <stdio.h>

/* What a schedule wants of a volume's points. */
struct demand {
	const struct document *record;
	char target[POOL_NAME_MAX + 1];
	uint64_t every_s, keep_s;
	int64_t since_ms, created_s;
	bool is_group;
};

static struct demand demand_of(const struct schedule *s)
{
	struct demand d = {.every_s = s->every_s,
			   .keep_s = s->keep_points_s,
			   .created_s = s->created_s,
			   .is_group = s->is_group};
	memcpy(d.target, s->target, sizeof(d.target));
	return d;
}

bool schedule_points_load(const struct document *d, struct schedule *out)
{
	return document_u64(d->value, "every_s") &&
	       schedule_decode(d->name, d->value, d->revision, out) == 0 && !out->is_paused;
}

bool schedule_points_cover(struct node *n, const struct schedule *s, const struct scheduled_volume *v)
{
	struct term_loss loss;
	return schedule_selected_ms(n, s, v) >= 0 &&
	       !(term_is_lost(n, &v->id, &loss) && strcmp(loss.target, s->target) == 0);
}

/* Why one chain cannot serve both; NULL: it can. */
static const char *clash_of(const struct demand *a, const struct demand *b)
{
	if (strcmp(a->target, b->target) != 0)
		return "a volume sends them to only one target";
	if (a->is_group && b->is_group)
		return "a volume can have them with only one group";
	if ((a->is_group && b->every_s < a->every_s) || (b->is_group && a->every_s < b->every_s))
		return "a group's member has them no more often than its group";
	if (u64_max(a->keep_s, b->keep_s) / u64_min(a->every_s, b->every_s) > POINTS_KEPT_MAX)
		return "the shorter interval and the longer time to keep them make too many";
	return nullptr;
}

static int by_seniority(const void *left, const void *right)
{
	const struct demand *a = left, *b = right;
	if (a->since_ms != b->since_ms)
		return a->since_ms < b->since_ms ? -1 : 1;
	if (a->created_s != b->created_s)
		return a->created_s < b->created_s ? -1 : 1;
	return strcmp(a->record->name, b->record->name);
}

bool schedule_points_of(struct node *n, const struct scheduled_volume *v, struct schedule *out,
			struct node_why *clash)
{
	struct demand *all = nullptr;
	size_t count = 0;
	document_for_each(d, node_facts(n), DOCUMENT_SCHEDULE)
	{
		if (!schedule_points_load(d, out) || !schedule_points_cover(n, out, v))
			continue;
		all = mem_realloc(all, (count + 1) * sizeof(*all));
		all[count] = demand_of(out);
		all[count].record = d;
		all[count++].since_ms = schedule_selected_ms(n, out, v);
	}
	if (!count)
		return false;

	/* The schedule that has had the volume longest keeps its target, where a standby may follow. There, a group's instants go first. */
	qsort(all, count, sizeof(*all), by_seniority);
	struct demand shared = *all;
	for (const struct demand *d = all; d < all + count; d++)
		shared = !shared.is_group && d->is_group && !strcmp(d->target, shared.target) ? *d : shared;
	for (const struct demand *d = all; d < all + count; d++) {
		const char *cause = d->record == shared.record ? nullptr : clash_of(&shared, d);
		if (!cause) {
			shared.every_s = u64_min(shared.every_s, d->every_s);
			shared.keep_s = u64_max(shared.keep_s, d->keep_s);
		} else if (clash) {
			why_set(clash, OXE_INVAL,
				"schedule %s makes none of them, because schedule %s does, and %s",
				d->record->name, shared.record->name, cause);
		}
	}
	free(all);
	const bool is_loaded =
		!strcmp(shared.record->name, out->name) || schedule_points_load(shared.record, out);
	out->every_s = shared.every_s;
	out->keep_points_s = shared.keep_s;
	return is_loaded;
}

/* Why both cannot make points, if they cover one volume or are bound to. *shared is then such a volume, or NULL. */
static const char *clash_find(struct node *n, const struct schedule *a, const struct schedule *b,
			      const struct scheduled_volume *volumes, size_t count,
			      const struct scheduled_volume **shared)
{
	const struct demand x = demand_of(a), y = demand_of(b);
	const char *cause = a->every_s && !a->is_paused ? clash_of(&x, &y) : nullptr;
	*shared = nullptr;
	for (size_t i = 0; cause && !*shared && i < count; i++)
		if (schedule_points_cover(n, a, &volumes[i]) && schedule_points_cover(n, b, &volumes[i]))
			*shared = &volumes[i];
	return *shared || a->selects_all || b->selects_all ||
			       (*a->selector && !strcmp(a->selector, b->selector))
		       ? cause
		       : nullptr;
}

int schedule_points_check(struct node *n, const struct schedule *s, const struct schedule *was,
			  struct node_why *why)
{
	if (!s->every_s || s->is_paused)
		return 0;
	size_t count;
	struct scheduled_volume *volumes = scheduled_volumes(n, false, &count);
	struct schedule *other = mem_alloc(sizeof(*other));
	int err = 0;
	document_for_each(d, node_facts(n), DOCUMENT_SCHEDULE)
	{
		const struct scheduled_volume *v;
		/* A clash that is there already stands in the way of no other change. */
		if (!strcmp(d->name, s->name) || !schedule_points_load(d, other) ||
		    clash_find(n, was, other, volumes, count, &v))
			continue;
		const char *cause = clash_find(n, s, other, volumes, count, &v);
		if (!cause)
			continue;
		err = why_set(
			why, OXE_INVAL,
			"schedule %s cannot make restore points of %s%s: schedule %s sends them to target %s "
			"every %" PRIu64 " s, and %s",
			s->name, v ? "volume " : "its volumes", v ? v->name : "", other->name, other->target,
			other->every_s, cause);
		why_hint(why,
			 "leave out --every, give the two schedules different volumes, or first run 'oxbow "
			 "schedule update %s --every 0'",
			 other->name);
		why->reason = "PointsClash"; /* as the condition */
		break;
	}
	free(other);
	free(volumes);
	return err;
}
