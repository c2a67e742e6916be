/* sites_mutants.c: the bugs that are planted for this mode. */
#include "sim/sites/sites_run.h"

/* A text begins with the check that must catch it. */
const struct pool_mutant sites_mutants[] = {
	{SITE_MUTANT_POINT_LACKS_BLOCK, "content: a point lacks a block"},
	{SITE_MUTANT_POINT_MISDATED, "instant: a point is dated before its snapshot"},
	{SITE_MUTANT_NEXT_POINT_CHOSEN, "later: a restore takes a point after its time"},
	{SITE_MUTANT_FULL_IS_FINAL, "full: a promotion in a full pool does not fall back"},
	{SITE_MUTANT_DRY_RUN_DEMOTES, "preview: a dry run demotes"},
	{SITE_MUTANT_DRY_RUN_ACCEPTS_LOSS, "preview: a dry run accepts any loss"},
	{SITE_MUTANT_NO_LAG, "lag: a promotion calls any data 0 s old"},
	{SITE_MUTANT_CHANGED_IS_VOUCHED_FOR, "lag: a heartbeat vouches for a changed volume"},
	{SITE_MUTANT_POINTS_STOP, "window: points stop in silence"},
	{SITE_MUTANT_GROUP_TAKES_TURNS, "group: a group's members take turns"},
	{INCOMPLETE_MUTANT_IS_SERVED, "closed: a standby is served"},
	{SITE_MUTANT_NOBODY_BARRED, "admits: a replaced site takes a new writer"},
	{SITE_MUTANT_LATE_WRITE_UNSEEN, "loss: a demotion misses a write after its backup"},
	{SITE_MUTANT_LOSS_UNASKED, "loss: a promotion falls back to older data unasked"},
	{SITE_MUTANT_DIVERGED_HIDDEN, "kept: a replaced site's writes get no snapshot diverged-*"},
	{SITE_MUTANT_VOLUME_LEFT_OUT, "selected: a plan omits a volume"},
	{JOB_MUTANT_STAYS, "ends: a job does not follow its volume's primary"},
	{SITE_MUTANT_NAME_NOT_FOLLOWED, "names: a standby keeps its source's old name"},
	{},
};
