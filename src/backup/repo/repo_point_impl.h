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
	bool is_marked; /* as damaged */
};

/* The parts in (after_ms, until_ms], in the order of their names. *out is to be free()d in any case. */
OX_CHECKED int point_parts_list(const struct repo_volume *volume, uint64_t after_ms, uint64_t until_ms,
				struct listed_part **out, size_t *count, struct objects_why *why);

#endif
