/* repo_term.c: the term of a volume's log, and the two records by which a volume moves to another cluster. Neither stores any data. */
#include "backup/repo/repo_point_impl.h"

#include <stdio.h>

struct term state_term(const struct volume_state *state)
{
	struct term log = {0};
	for (size_t i = 0; i < state->count; i++)
		term_raise(&log, &state->backups[i].info);
	return log;
}

int state_term_check(const struct volume_state *state, const struct term *own, struct objects_why *why)
{
	const struct term log = state_term(state);
	return !own || term_may_write(own, &log)
		       ? 0
		       : objects_fail(why, OXE_REVOKED, "Volume %s was taken over by cluster %s.",
				      state_newest(state)->info.volume_name, log.cluster);
}

int volume_term_check(const struct repo_volume *volume, const struct term *own, struct objects_why *why)
{
	struct volume_state state = {0};
	int err = own ? log_load(volume, &state, why) : 0;
	if (!err)
		err = state_term_check(&state, own, why);
	volume_state_free(&state);
	return err == OXE_CORRUPT ? 0 : err; /* nothing can be restored from such a log */
}

static struct backup_record *complete_find(const struct volume_state *state, struct incarnation backup,
					   struct objects_why *why)
{
	struct backup_record *b = state_find(state, &backup.id);
	if (b && b->info.is_complete && incarnation_equal(INCARNATION_OF(&b->info), backup))
		return b;
	objects_fail(why, OXE_NOENT, "The backup that the volume holds is no longer in the target.");
	return NULL;
}

/* The source's options that describe its volume, after the new ones. The others are about the source's making. */
static void options_inherit(const struct term *term, const char *own, const char *source,
			    char out[BACKUP_OPTIONS_SIZE])
{
	static const char *const dropped[] = {"term=",
					      BACKUP_OPTION_NEW_SNAPSHOT "=",
					      BACKUP_OPTION_HANDED_OVER "=",
					      BACKUP_OPTION_RECORD_LOST "=",
					      BACKUP_OPTION_BEFORE_POINTS "=",
					      BACKUP_OPTION_AFTER_POINTS "=",
					      BACKUP_OPTION_POINT "=",
					      BACKUP_OPTION_SKEW "=",
					      "group_size=",
					      "group_site=",
					      "overdue_s=",
					      "unused=",
					      "request="};
	snprintf(out, BACKUP_OPTIONS_SIZE, "term=%s\n" BACKUP_OPTION_NEW_SNAPSHOT "=1\n%s",
		 term_format(term, (char[TERM_TEXT_SIZE]){0}), own);
	for (size_t len; *source; source += len) {
		len = strcspn(source, "\n") + (strchr(source, '\n') != NULL);
		bool is_kept = strlen(out) + len < BACKUP_OPTIONS_SIZE;
		for (size_t i = 0; i < ARRAY_COUNT(dropped); i++)
			is_kept &= strncmp(source, dropped[i], strlen(dropped[i])) != 0;
		if (is_kept)
			strncat(out, source, len);
	}
}

static int take_over_change(void *ctx, struct volume_state *state, struct objects_why *why)
{
	const struct repo_take_over *t = ctx;
	const int err = state_term_check(state, &t->term, why);
	if (err)
		return err;
	/* A backup that the cluster has made since has newer data, which this must not displace. */
	for (const struct backup_record *b = state->backups; b < state->backups + state->count; b++) {
		const struct term term = term_of_backup(&b->info);
		if (uuid_equal(&b->info.id, &t->id) ||
		    (term_equal(&term, &t->term) && !backup_is_of_move(&b->info)))
			return LOG_UNCHANGED;
	}
	const struct backup_record *source = complete_find(state, t->source, why);
	if (!source)
		return OXE_NOENT;
	if (state->count == REPO_BACKUPS_MAX)
		return objects_fail(why, OXE_TOOBIG, "Volume %s has %u backups, which is the limit.",
				    source->info.volume_name, REPO_BACKUPS_MAX);

	const size_t source_index = (size_t)(source - state->backups);
	state->backups = mem_realloc(state->backups, (state->count + 1) * sizeof(state->backups[0]));
	source = &state->backups[source_index];
	struct backup_record *own = &state->backups[state->count++];
	*own = *source;
	own->info.id = t->id;

	own->info.sequence = state->number;
	own->info.finished_wall_ns = t->wall_ns;
	if (!t->point_ms) {
		own->info.snapshot_id = t->snapshot_id;
		own->info.created_wall_ns = t->wall_ns;
	}
	own->info.stored_bytes = 0;
	snprintf(own->info.name, sizeof(own->info.name), "%s", t->name);
	snprintf(own->info.schedule, sizeof(own->info.schedule), BACKUP_ORIGIN_TAKE_OVER);
	char option[80] = "", skew[24];
	struct point_position at;
	if (t->point_ms)
		snprintf(option, sizeof(option), BACKUP_OPTION_BEFORE_POINTS "=1\n");
	else if (backup_point_position(&source->info,
				       &at)) /* the new cluster's chain begins here, without another backup */
		snprintf(option, sizeof(option), BACKUP_OPTION_POINT "=%llu\n",
			 (unsigned long long)u64_max(t->wall_ns / NS_PER_MS, at.wall_ms) + 1);
	/* The skew goes with the time. */
	snprintf(skew, sizeof(skew), "%lld", (long long)t->skew_ms);
	if (t->point_ms ? backup_option_get(&source->info, BACKUP_OPTION_SKEW, skew, sizeof(skew))
			: t->skew_ms)
		snprintf(option + strlen(option), sizeof(option) - strlen(option), BACKUP_OPTION_SKEW "=%s\n",
			 skew);
	options_inherit(&t->term, option, source->info.options, own->info.options);
	return 0;
}

int repo_take_over(struct target *target, const struct uuid *volume_id, const struct repo_take_over *t,
		   struct objects_why *why)
{
	struct repo_take_over own = *t;
	own.skew_ms = objects_skew_ms(rt_current(), objects_clock_ms(target->store));
	const int err = log_update(target, volume_id, take_over_change, &own, why);
	return err ? err : repo_deletion_set(target, volume_id, NULL, 0, why);
}

struct hand_over {
	const struct term *term;
	struct incarnation backup;
};

static int hand_over_change(void *ctx, struct volume_state *state, struct objects_why *why)
{
	const struct hand_over *h = ctx;
	struct backup_record *b = complete_find(state, h->backup, why);
	if (b && backup_is_handed_over(&b->info))
		return LOG_UNCHANGED;
	const int err = state_term_check(state, h->term, why);
	if (err || !b)
		return err ? err : OXE_NOENT;
	char *option = strstr(b->info.options, "\n" BACKUP_OPTION_HANDED_OVER "=0\n");
	if (!option)
		return objects_fail(why, OXE_INVAL, "Backup %s was not made by a demotion.", b->info.name);
	*strchr(option, '0') = '1';
	return 0;
}

int repo_hand_over(struct target *target, const struct uuid *volume_id, const struct term *term,
		   struct incarnation backup, struct objects_why *why)
{
	return log_update(target, volume_id, hand_over_change, &(struct hand_over){term, backup}, why);
}
