/* table_runs.h: which clusters the checksum table of format 3 has, as the superblock lists them. */
#ifndef OXBOW_DATA_STORE_TABLE_RUNS_H
#define OXBOW_DATA_STORE_TABLE_RUNS_H

#include "data/store/super_format.h"

struct table_run {
	uint32_t first, count;
	uint64_t nonce;
};

struct table {
	uint32_t run_count; /* 0: there is none */
	struct table_run runs[SUPER_RUNS_MAX];
};

static inline uint64_t table_clusters(const struct table *t)
{
	uint64_t count = 0;
	for (uint32_t i = 0; i < t->run_count; i++)
		count += t->runs[i].count;
	return count;
}

#endif
