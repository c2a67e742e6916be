/* channel_double.h: the far end of channels, with a function of the test in place of the replicas. */
#ifndef OXBOW_TESTS_CHANNEL_DOUBLE_H
#define OXBOW_TESTS_CHANNEL_DOUBLE_H

#include "data/frontend/nvmf/nvmf.h"

/* Returns the status of a command, as `run` of struct nvmf_foreign. */
typedef uint16_t channel_double_fn(const struct nvme_sqe *sqe, void *data, uint32_t data_bytes,
				   uint32_t *answer_bytes, uint64_t *result);

/* One at a time in a process. It admits anybody, and frames its answers correctly, whatever they say. */
struct nvmf_foreign channel_double_service(channel_double_fn *answer);

#endif
