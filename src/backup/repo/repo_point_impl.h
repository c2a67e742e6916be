/* repo_point_impl.h: what the files of restore points share. */
#ifndef OXBOW_BACKUP_REPO_REPO_POINT_IMPL_H
#define OXBOW_BACKUP_REPO_REPO_POINT_IMPL_H

#include "backup/repo/repo_impl.h"
#include "backup/repo/repo_point.h"

#define PARTS_AT_ONCE  4u
#define DAMAGED_SUFFIX ".damaged"

char *point_key(const struct repo_volume *volume, const struct point_name *name, const char *suffix,
		char key[OBJECTS_KEY_MAX]);

struct listed_part {
	struct point_name name;
	uint64_t stored_bytes;
	struct point_note note; /* of its point, in one of the parts; else zeroed */
	bool is_marked;		/* as damaged */
};

/* The parts with places in (after, until], in the order of their names. *out is to be free()d in any case. */
OX_CHECKED int point_parts_list(const struct repo_volume *volume, uint64_t after, uint64_t until,
				struct listed_part **out, size_t *count, struct objects_why *why);

/* repo_point_timeline(), with what the heartbeats say. */
OX_CHECKED int point_timeline_read(struct target *target, const struct backup_list *backups,
				   struct point_timeline *out, struct objects_why *why);

/* The entries of a timeline that a time may mean. Each may be NULL. */
struct point_meanings {
	const struct point *sure;
	const struct point *by_present_clock, *by_own_clock; /* if it is in doubt */
};

struct point_meanings point_timeline_find(const struct point_timeline *t, uint64_t at_ms);
/* Returns the base of the entry `last`, and gives the chain from there to it. The timeline can then only be freed. */
const struct backup_info *point_timeline_take(struct point_timeline *t, const struct point *last,
					      struct point_list *chain);

/* repo_point_changes(), with the volume's target_list(). */
struct point_changes *point_changes_find(struct target *target, const struct backup_list *backups,
					 const struct uuid *content_id, uint64_t size_bytes);

#endif
