/* schedule_points.c: gives a sender of restore points to each volume here that a schedule with an interval covers, and calls its steps. */
#include "control/schedule/schedule_impl.h"

#include "base/log.h"
#include "control/backup/point_sender.h"

#include <stdio.h>

#define SENDERS_AT_ONCE	    4u /* each needs up to 64 MiB */
#define BACKUP_RETRY_NS	    (30 * NS_PER_S)
#define BACKUP_RETRY_MAX_NS (3600 * NS_PER_S)

static bool schedule_load(const struct document *d, struct schedule *out)
{
	return document_u64(d->value, "every_s") &&
	       schedule_decode(d->name, d->value, d->revision, out) == 0 && !out->is_paused;
}

/* Of several, the first counts, since a volume has one chain of hidden snapshots. */
static bool schedule_of_volume(struct node *n, const struct uuid *volume_id, struct schedule *out)
{
	struct scheduled_volume v;
	if (!scheduled_volume_here(n, volume_id, &v))
		return false;
	document_for_each(d, node_facts(n), DOCUMENT_SCHEDULE)
	{
		if (schedule_load(d, out) && schedule_selected_ms(n, out, &v) >= 0)
			return true;
	}
	return false;
}

bool schedule_points_are_wanted(struct node *n, const struct uuid *volume_id)
{
	struct schedule *s = mem_alloc(sizeof(*s));
	const bool is_wanted = schedule_of_volume(n, volume_id, s);
	free(s);
	return is_wanted;
}

/* A chain begins at a backup, which need not wait for the schedule's next time. It counts as one of the schedule's. */
static void first_backup_ask(struct schedules *ss, const struct schedule *s, struct point_sender *sender)
{
	char volume[UUID_TEXT_LEN + 1], name[POOL_NAME_MAX + 1], origin[BACKUP_ORIGIN_SIZE];
	const uint64_t now_ns = rt_now_ns(node_rt(ss->node));
	const uint64_t wait_ns =
		u64_min(BACKUP_RETRY_NS << u64_min(sender->backups_asked, 10), BACKUP_RETRY_MAX_NS);
	const int64_t slot_s = schedule_now_s(ss->node);
	bool created;
	if ((sender->backups_asked && now_ns < sender->backup_asked_ns + wait_ns) ||
	    backup_source_check(ss->backups, &sender->volume_id, NULL, &(struct node_why){0}) != 0)
		return;
	sender->backups_asked++;
	sender->backup_asked_ns = now_ns;
	const struct backup_request request = {.id = schedule_item_id(s, &sender->volume_id, slot_s, 0),
					       .volume = uuid_format(&sender->volume_id, volume),
					       .name = schedule_item_name(s, slot_s, name),
					       .target = s->target,
					       .origin = schedule_origin(s, origin),
					       .returns_at_once = true,
					       .limit_bytes_per_s = s->bytes_per_s};
	sender->err = backup_create(ss->backups, &request, &created, &sender->why);
}

static void sender_run(struct duty *d, const struct uuid *volume_id)
{
	struct schedules *ss = d->ctx;
	struct point_sender *sender = point_sender_find(ss->backups, volume_id);
	if (!sender)
		return;
	struct schedule *s = mem_alloc(sizeof(*s));
	const bool is_wanted =
		schedule_of_volume(d->node, volume_id, s) && strcmp(s->target, sender->target) == 0;
	const uint64_t every_ns = (is_wanted ? s->every_s : POINT_EVERY_MIN_S) * NS_PER_S;
	const int earlier_err = sender->err;
	struct scheduled_volume v;
	sender->due_wall_ns = (rt_wall_ns(node_rt(d->node)) / every_ns + 1) * every_ns;
	sender->is_running = true;
	if (is_wanted)
		point_sender_step(ss->backups, sender);
	else if (scheduled_volume_here(d->node, volume_id, &v))
		sender->err = point_snapshots_drop(d->node, volume_id, &sender->why);
	else
		sender->err = 0; /* its new primary goes on */
	if (is_wanted && sender->needs_backup)
		first_backup_ask(ss, s, sender);
	else if (!sender->err)
		sender->backups_asked = 0;
	sender->is_running = false;
	if (sender->err && !earlier_err && !node_is_stopping(d->node))
		LOG_WARN("points.interrupted", sender->why.message, F_UUID("volume", volume_id),
			 F_STR("target", sender->target), F_ERR(sender->err));
	if (!is_wanted && !sender->err)
		point_sender_remove(sender);
	free(s);
}

static void senders_find(struct duty *d)
{
	struct schedules *ss = d->ctx;
	struct schedule *s = mem_alloc(sizeof(*s));
	struct scheduled_volume *volumes = NULL;
	struct point_sender *sender;
	size_t count = 0;
	document_for_each(record, node_facts(d->node), DOCUMENT_SCHEDULE)
	{
		if (!schedule_load(record, s))
			continue;
		volumes = volumes ? volumes : scheduled_volumes(d->node, true, &count);
		for (size_t i = 0; i < count; i++)
			if (schedule_selected_ms(d->node, s, &volumes[i]) >= 0 &&
			    !point_sender_find(ss->backups, &volumes[i].id))
				(void)point_sender_add(ss->backups, &volumes[i].id, s->target);
	}
	free(volumes);
	free(s);
	const uint64_t now_ns = rt_wall_ns(node_rt(d->node));
	list_for_each (sender, point_senders(ss->backups), link) {
		if (sender->due_wall_ns > now_ns + SCHEDULE_EVERY_MAX_S * NS_PER_S)
			sender->due_wall_ns = 0; /* the clock was set back */
		if (sender->due_wall_ns > now_ns)
			duty_due_at(d, sender->due_wall_ns);
		else if (!sender->is_running)
			duty_offer(d, &sender->volume_id, (int64_t)sender->due_wall_ns);
	}
}

static void senders_stop(struct duty *d)
{
	const struct schedules *ss = d->ctx;
	point_senders_cancel(ss->backups);
}

void schedule_points_start(struct schedules *ss)
{
	ss->points = (struct duty){"points",
				   ss,
				   senders_find,
				   sender_run,
				   senders_stop,
				   .news = NEWS_PLACEMENT | NEWS_VOLUMES | NEWS_OF(DOCUMENT_LABELS),
				   .urgent_news = NEWS_OF(DOCUMENT_SCHEDULE),
				   .rest_ns = NS_PER_S,
				   .parallel = SENDERS_AT_ONCE};
	duty_start(ss->node, &ss->points);
}
