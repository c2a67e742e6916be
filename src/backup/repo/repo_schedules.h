/*
 * repo_schedules.h: the texts in which clusters describe themselves, each sealed in an object whose name has the text's keyed hash.
 *
 *     names/HASH.schedules       a cluster's schedules and settings. It never changes, so writers need not agree, and backups share it
 *     sites/SITE.SERIAL.HASH     a cluster's inventory. One with a higher serial replaces it
 *     beats/NODE.SERIAL.HASH     a node's heartbeat, likewise. Its calls are in repo_point.h
 *
 * Every call suspends. A text that is returned is to be free()d, and NULL after an error: OXE_NOENT, OXE_CORRUPT.
 */
#ifndef OXBOW_BACKUP_REPO_REPO_SCHEDULES_H
#define OXBOW_BACKUP_REPO_REPO_SCHEDULES_H

#include "backup/target.h"

#define REPO_SCHEDULES_SUFFIX ".schedules"
#define REPO_SITES_PREFIX     "sites/"
#define REPO_BEATS_PREFIX     "beats/"

/* Writes only if the object is missing or damaged. */
OX_CHECKED int repo_schedules_put(struct target *target, const char *text, struct uuid *id,
				  struct objects_why *why);
OX_CHECKED int repo_schedules_get(struct target *target, const struct uuid *id, char **text,
				  struct objects_why *why);

struct repo_site {
	struct uuid id, hash;
	uint64_t serial;    /* above those of all sites at its time, so it orders them without a clock */
	uint64_t stored_ns; /* by the store's clock */
};

/* The latest inventory of each site, with one listing. free(*sites) whatever this returns. A recovery has none, because they are not locked. */
OX_CHECKED int repo_sites_list(struct target *target, struct repo_site **sites, size_t *count,
			       struct objects_why *why);
OX_CHECKED int repo_site_get(struct target *target, const struct repo_site *site, char **text,
			     struct objects_why *why);
/* Stores the text as the latest inventory of that site, and deletes its earlier ones. */
OX_CHECKED int repo_site_put(struct target *target, const struct uuid *site_id, const char *text,
			     struct objects_why *why);

#endif
