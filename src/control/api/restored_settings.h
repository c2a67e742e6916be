/* restored_settings.h: a restored volume's placement and schedules, and the warnings about what it did not get back (backup_settings.h). */
#ifndef OXBOW_CONTROL_API_RESTORED_SETTINGS_H
#define OXBOW_CONTROL_API_RESTORED_SETTINGS_H

#include "control/api/route.h"
#include "control/backup/backup.h"

/* As much of the backup's placement policy as the call leaves open and this cluster allows. False: none, so the call alone decides. Does not suspend. */
bool restored_wish_choose(struct call *c, const struct backup_info *backup, uint64_t size_bytes,
			  struct volume_wish *out);

/* These go by the job's spec and the present state, so that a repeated call does and says the same (V21). They add warnings to c->result. */

/* For a call with the placement fields. Does not suspend. */
void restored_settings_warn(struct call *c, const struct job *job);
/* For a restore into an existing volume. Does not suspend. */
void restored_into_warn(struct call *c, const struct job *job);
/* Puts the job's volume under its original's schedules. Suspends. */
void restored_schedules_join(struct call *c, const struct job *job);

#endif
