/* pool_stories.c: see pool_stories.h. The file is one of pool_kept.h, with empty models. */
#include "sim/pool/pool_stories.h"

#include "sim/pool/pool_kept.h"

#include <stdio.h>

#define FILE_BYTES_MAX (8 * MiB)

const struct sim_frozen *story_disk(enum story story)
{
	static uint8_t file[FILE_BYTES_MAX];
	static struct sim_frozen *disks[STORY_FORGED + 1];
	if (!kept_count()) {
		/* NOLINTNEXTLINE(bugprone-command-processor,cert-env33-c): the command is a constant */
		FILE *xz = popen("xz -dc '" STORIES_PATH "'", "r");
		const size_t size_bytes = xz ? fread(file, 1, sizeof(file), xz) : 0;
		if (!xz || pclose(xz) != 0)
			abort();
		kept_load(file, size_bytes);
	}
	if (!disks[story]) {
		struct model *none = mem_alloc(sizeof(*none));
		model_init(none);
		disks[story] = kept_get(story, none).disk;
		model_free(none);
	}
	return disks[story];
}
