/* service_pair.h: two services behind the one slot that the NVMe/TCP target has for them. */
#ifndef OXBOW_DATA_REPLICA_SERVICE_SERVICE_PAIR_H
#define OXBOW_DATA_REPLICA_SERVICE_SERVICE_PAIR_H

#include "data/frontend/nvmf/nvmf.h"

struct service_pair {
	struct nvmf_foreign first, second;
};

/* An association goes to the one that knows its subsystem. The model is the first's; secret, tls_required and insecure are the
 * caller's to fill in. `pair` must outlive the target. */
struct nvmf_foreign service_pair(struct service_pair *pair);

#endif
