/*
 * restore_story.h: three versions of a volume and their backups, on whole simulated nodes. On every node a client tries to read the volume
 * all the time, and must never get anything but a whole version.
 */
#ifndef OXBOW_TESTS_DOUBLES_RESTORE_STORY_H
#define OXBOW_TESTS_DOUBLES_RESTORE_STORY_H

#include "control/restore/restore.h"
#include "control/runner/paced_io.h"
#include "control/volume/volume_io.h"
#include "data/export/engine_incomplete.h"
#include "data/export/engine_route.h"
#include "data/replication/incomplete.h"
#include "doubles/scenario.h"
#include "sim/mutant.h"
#include "sim/sim_wall.h"

#define VERSIONS 3u
#define JOB	 ID(2)
#define NEW	 "\"name\":\"v\",\"id\":\"" ID(1) "\",\"job_id\":\"" JOB "\""

struct story {
	struct content versions[VERSIONS];
	uint32_t allowed; /* versions that a client may read, by bit */
	bool is_watched;
};
extern struct story story;

/* Each is larger than the one before, and has data where that has holes, and holes where it has data. */
void story_begin(void);

/* Of the volume src, which stays on node c. */
void backup_make(uint32_t version);

void watchers_start(uint32_t allowed);
/* The job has left that version. A client changes it at once, and nothing that is resumed later may touch the volume again. */
void story_end(uint32_t version);

void both_sweep(void (*plot)(void));
bool standby_shows(const char *field, const char *backup);
/* Returns whether it has caught up. */
bool standby_promote(uint32_t version);

/* A backup's id is free again once its job is forgotten. */
void job_expire(const char *path);

#endif
