/* new_id_key.h: how a client says that nothing else can have the ids in its request, which spares the daemon a question to every node. */
#ifndef OXBOW_BASE_NEW_ID_KEY_H
#define OXBOW_BASE_NEW_ID_KEY_H

/* Of the Idempotency-Key. Older daemons accept that and pass it on, which they would not do with a field or a header. */
#define NEW_ID_KEY_PREFIX "new-id:"

#endif
