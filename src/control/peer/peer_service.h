/* peer_service.h: the sessions of peer.h as a service of the NVMe/TCP target. */
#ifndef OXBOW_CONTROL_PEER_PEER_SERVICE_H
#define OXBOW_CONTROL_PEER_PEER_SERVICE_H

#include "control/peer/peer.h"
#include "data/frontend/nvmf/nvmf.h"

/* One half of a service_pair. `server` must outlive the target. */
struct nvmf_foreign peer_service(struct peer_server *server);

#endif
