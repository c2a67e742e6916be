/* forward_client.h: a route's connection to a primary on another node: one NVMe/TCP association, with the commands of forward_wire.h. */
#ifndef OXBOW_DATA_FORWARD_FORWARD_CLIENT_H
#define OXBOW_DATA_FORWARD_FORWARD_CLIENT_H

#include "data/forward/forward_wire.h"

struct forward_options {
	const char *address; /* of the primary: tcp:HOST:PORT */
	const char *secret;  /* the cluster's; NULL: none */
	bool tls;	     /* by the key that follows from the secret */
	struct uuid key;     /* the primary's, from its record */
	struct uuid volume_id, route_id;
	struct uuid beyond_id; /* unless nil, the primary; the node above then only passes the commands on */
};

/* The options are copied. It connects at its first `open`. Does not suspend, and may be called on any reactor. */
struct engine_remote *forward_client_new(struct rt *rt, const struct forward_options *options);
/* Sends another node's command as it is, once `open` has succeeded. OXE_SHUTDOWN: the connection is lost. Suspends. */
OX_CHECKED int forward_client_pass(struct engine_remote *remote, const struct forward_command *command,
				   void *data, uint32_t data_bytes, uint32_t *answer_bytes);

#endif
