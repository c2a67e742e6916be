/*
 * suspects.h: a primary that is itself at fault hands the volume to a node with an in-sync replica, and does not remove that replica.
 *
 *     the reports (peer/reach.h) have called this node cut off for PRIMARY_CUT_OFF_NS       hand over
 *     they blame it in any way, and a request has waited for PRIMARY_OVERDUE_NS            hand over
 *     a request is overdue, and no in-sync replica works from here (Progress)      hand over
 *     it lacks a majority or its minimum, and a replica's node may not          hand over
 *     another node reaches a replica that is silent or late here                   spare it while the volume is idle, or a hand-over may follow
 *
 * The manager cannot see this, because both nodes have heartbeats. The other node may do no better, so a volume that has not served since
 * goes back to a node that gave it up only after a pause, which doubles each time.
 */
#ifndef OXBOW_CONTROL_VOLUME_REPLICATED_PARTS_SUSPECTS_H
#define OXBOW_CONTROL_VOLUME_REPLICATED_PARTS_SUSPECTS_H

#include "control/volume/replicated/parts/state.h"

struct reach_self;

/* For free(). */
struct suspects *suspects_new();
/* Asks other nodes about the engine's suspects, and tells it what the cluster says of its replicas. Does not suspend. */
void suspects_review(const struct replicated *v, const struct fact_volume *f, const struct mirror_status *s);
/* Has this node been cut off for so long that it hands all its volumes over? */
bool suspects_must_leave(const struct node *n, const struct reach_self *self);
/* Names another primary, by the table above. False: there was no need or no way, and it did not suspend. */
bool suspects_hand_over(const struct replicated *v, const struct fact_volume *f,
			const struct mirror_status *s);

#endif
