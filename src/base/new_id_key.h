/* new_id_key.h: how a client says that nothing else can have the ids in its request, which spares the daemon a question to every node. */
#ifndef OXBOW_BASE_NEW_ID_KEY_H
#define OXBOW_BASE_NEW_ID_KEY_H

/* Of the Idempotency-Key. A node passes that on with the request. */
#define NEW_ID_KEY_PREFIX "new-id:"

#endif
