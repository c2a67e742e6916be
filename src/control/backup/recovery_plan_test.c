/* recovery_plan_test.c: the plan's rules, on volumes that are written as words. */
#include "base/test.h"
#include "control/backup/recovery_plan.h"

#include <stdio.h>

static struct recovery_volume volumes[8];
static struct recovery_row rows[ARRAY_COUNT(volumes)];
static size_t count;

/*
 * Its contents, newest first. "a30/2" is the run of schedule a at second 30, of 2 volumes. "p40" is a point with changes, "h50" a backup by hand,
 * and "o60" a hand-over. "!" after it: damaged. "^": only its standby has it.
 */
static struct recovery_volume *volume(const char *words)
{
	struct recovery_volume *v = &volumes[count++];
	free(v->contents);
	*v = (struct recovery_volume){.id.b[0] = (uint8_t)count};
	for (const char *word = words; *word;) {
		char *end;
		const char kind = *word;
		const uint64_t ms = strtoull(word + 1, &end, 10) * 1000;
		struct recovery_content c = {.created_ms = ms,
					     .is_listed = true,
					     .is_by_hand = kind == 'h',
					     .is_handed_over = kind == 'o'};
		snprintf(c.backup, sizeof(c.backup), "%.*s", (int)(end - word), word);
		if (*end == '/') {
			c.group_size = strtoull(end + 1, &end, 10);
			c.origin = (uint64_t)kind;
		}
		snprintf(c.instant, sizeof(c.instant), "%s",
			 kind == 'o'	? "hand-over"
			 : c.group_size ? c.backup
					: "");
		if (kind == 'p') {
			c.point_ms = c.changed_ms = ms;
			recovery_point_name(ms, c.instant);
		}
		c.is_damaged = *end == '!';
		c.is_held = *end == '^';
		c.is_listed = !c.is_held;
		recovery_content_insert(v, v->count, &c);
		word = end + strspn(end, "!^ ");
	}
	return v;
}

/* Each row is its content's word, or its refusal. */
static bool gives(struct recovery_request request, const char *wanted)
{
	char found[200] = "";
	recovery_plan(&request, volumes, count, rows);
	for (size_t i = 0; i < count; i++) {
		const char *refusal = rows[i].refusal == RECOVERY_BOUND ? "Bound"
				      : rows[i].refusal == RECOVERY_NEWER_DATA
					      ? "Newer"
					      : recovery_reason(rows[i].refusal);
		snprintf(found + strlen(found), sizeof(found) - strlen(found), "%s%s", i ? " " : "",
			 refusal ?: rows[i].content->backup);
	}
	count = 0;
	if (strcmp(found, wanted) != 0)
		printf("  the rows are: %s\n", found);
	return strcmp(found, wanted) == 0;
}

static const struct recovery_request restore = {RECOVERY_RESTORE},
				     promote = {RECOVERY_PROMOTE, .accepts_loss = true};

TEST(a_group_gets_the_newest_instant_that_all_have_and_others_their_own)
{
	volume("a30/2 a20/2 a10/2"), volume("a20/2 a10/2"), volume("h40 h5");
	CHECK(gives(restore, "a20 a20 h40"));
	volume("p50 p40 a20/2"), volume("p40 a20/2");
	CHECK(gives(promote, "p40 p40"));
	volume("a30/2 a20/2"), volume("a30/2! a20/2");
	CHECK(gives(promote, "a20 a20"));
}

TEST(a_list_and_no_time_says_what_is_newer)
{
	volume("p5 a900/2"), volume("p5 a900/2");
	CHECK(gives(promote, "p5 p5"));
	volume("o5 p900 a800/2"), volume("o6 p900 a800/2");
	CHECK(gives((struct recovery_request){RECOVERY_PROMOTE}, "o5 o6"));
}

TEST(a_group_without_a_common_instant_is_refused_unless_a_member_goes_alone)
{
	volume("a30/2"), volume("a20/2");
	CHECK(gives(promote, "NoCommonInstant NoCommonInstant"));
	volume("a30/2")->is_alone = true, volume("a20/2");
	CHECK(gives(promote, "a30 a20"));
	volume("a30/2"), volume("h5")->origin = 'a';
	CHECK(gives(promote, "NoCommonInstant NoCommonInstant"));
}

TEST(runs_of_one_name_at_two_sites_are_not_one_instant)
{
	volume("a30/1 a20/2"), volume("a30/2 a20/2");
	CHECK(gives(restore, "a30 NoCommonInstant"));
	volume("a30/2 a20/2")->contents->site = 1, volume("a30/2 a20/2")->contents->site = 3;
	CHECK(gives(restore, "a20 a20"));
	/* One of its nodes has not been upgraded yet. */
	volume("a30/2 a20/2")->contents->site = 1, volume("a30/2 a20/2");
	CHECK(gives(restore, "a30 a30"));
}

TEST(a_volume_that_has_joined_since_the_last_run_is_refused_and_holds_nobody_back)
{
	volume("a30/2"), volume("a30/2"), volume("h40")->listed_origin = 'a';
	CHECK(gives(restore, "a30 a30 NoCommonInstant"));
	volume("a30/1 a20/2"), volume("h40 a20/2")->listed_origin = 'a';
	CHECK(gives(promote, "a30 NoCommonInstant"));
	volume("a30/1"), volume("b20/2"), volume("h40 b20/2")->listed_origin = 'a';
	CHECK(gives(restore, "a30 b20 NoCommonInstant"));
	volume("h40")->listed_origin = 'a', volume("h50")->listed_origin = 'a';
	CHECK(gives(restore, "NoCommonInstant NoCommonInstant"));
	/* A new schedule for the same volumes, and a planned move. */
	volume("p40 b20/2")->listed_origin = 'a', volume("p40 b20/2")->listed_origin = 'a';
	CHECK(gives(restore, "p40 p40"));
	volume("o50 a30/1"), volume("o51 h40")->listed_origin = 'a';
	CHECK(gives((struct recovery_request){RECOVERY_PROMOTE}, "o50 o51"));
}

TEST(a_member_that_moved_after_the_last_run_has_left_whatever_the_old_sites_clock_said)
{
	volume("a30/1 a90/2^"), volume("h40 a90/2^")->has_moved = true;
	CHECK(gives(restore, "a30 h40") && rows[1].has_left);
}

TEST(only_a_restore_needs_the_members_that_are_not_here)
{
	volume("a30/3"), volume("a30/3");
	CHECK(gives(promote, "a30 a30"));
	volume("a30/3"), volume("a30/3");
	CHECK(gives(restore, "NoCommonInstant NoCommonInstant"));
}

TEST(a_member_that_has_left_or_was_deleted_holds_nobody_back)
{
	volume("p50 a30/2 a20/3"), volume("p50 a30/2 a20/3"), volume("p25 a20/3");
	CHECK(gives(promote, "p50 p50 p25") && rows[2].has_left);
	volume("p50 a20/2"), volume("p25 a20/2")->is_bystander = true;
	CHECK(gives(promote, "p50 p25"));
}

TEST(a_volume_that_has_changed_its_group_joins_neither_to_the_other)
{
	volume("p60 a40/1 a10/2"), volume("p55 b30/2 a10/2"), volume("p55 b30/2 b20/1");
	CHECK(gives(promote, "p60 p55 p55"));
}

TEST(of_two_groups_that_overlap_one_is_refused)
{
	volume("a20/2"), volume("b30/2 a20/2"), volume("b30/2");
	CHECK(gives(restore, "NoCommonInstant b30 b30"));
	volume("a20/2"), volume("b30/2 a20/2"), volume("b30/2");
	CHECK(gives(promote, "NoCommonInstant b30 b30"));
}

TEST(members_whose_runs_a_clock_has_put_in_different_orders_get_one)
{
	volume("a30/2 a20/2"), volume("a20/2 a30/2");
	CHECK(gives(restore, "a30 a30"));
}

TEST(a_new_member_whose_first_run_is_half_is_refused_and_the_others_are_not)
{
	volume("a30/3"), volume("a30/3 a20/2"), volume("a20/2");
	CHECK(gives(promote, "NoCommonInstant a20 a20"));
}

TEST(a_time_at_which_one_member_has_a_gap_is_no_silent_step_back)
{
	const struct recovery_request at = {RECOVERY_RESTORE, 60000};
	volume("p50 p20 a10/2"), volume("p20 a10/2");
	CHECK(gives(at, "Newer p20"));
	volume("p50 a10/2"), volume("a10/2")->refusal = RECOVERY_IN_DOUBT;
	CHECK(gives(at, "NoCommonInstant TimeInDoubt"));
	volume("h55 p50 a10/2"), volume("p50 a10/2");
	CHECK(gives(at, "p50 p50"));
}

TEST(a_promotion_gives_up_no_backup_by_hand_no_hand_over_and_no_hour_unasked)
{
	volume("h30 a20/2"), volume("a20/2");
	CHECK(gives(promote, "Newer a20"));
	volume("o30 a20/2"), volume("a20/2");
	CHECK(gives(promote, "Newer a20"));
	volume("p4000 p20 a10/2"), volume("p20 a10/2");
	CHECK(gives(promote, "Newer p20"));
	volume("h30 a20/2"), volume("a20/2");
	CHECK(gives((struct recovery_request){RECOVERY_PROMOTE, .backup = "a20", .accepts_loss = true},
		    "a20 a20"));
}

TEST(an_instant_that_a_member_was_given_binds_the_others)
{
	strcpy(volume("a30/2 a20/2")->bound, "a20");
	CHECK(gives(promote, "a20"));
	strcpy(volume("a30/2")->bound, "a20");
	CHECK(gives(promote, "Bound"));
	struct recovery_volume *replaced = volume("a10/2");
	strcpy(replaced->bound, "a20");
	replaced->is_bystander = true;
	CHECK(gives(promote, "a10"));
}

TEST(a_loss_must_be_accepted_and_may_have_a_limit)
{
	volume("h30");
	CHECK(gives((struct recovery_request){RECOVERY_PROMOTE}, "LossNotAccepted"));
	volume("h30^"), volume("h20^");
	CHECK(gives((struct recovery_request){RECOVERY_PROMOTE, .accepts_loss = true, .oldest_ms = 30000},
		    "h30 LossNotAccepted"));
	volume("h30"), volume("p30");
	CHECK(gives((struct recovery_request){RECOVERY_PROMOTE, .accepts_loss = true, .oldest_ms = 30001},
		    "h30 LossNotAccepted"));
	volume("");
	CHECK(gives(promote, "NoBackup"));
}
