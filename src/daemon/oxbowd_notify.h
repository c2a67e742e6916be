/* oxbowd_notify.h: notifications on a real host. */
#ifndef OXBOW_DAEMON_OXBOWD_NOTIFY_H
#define OXBOW_DAEMON_OXBOWD_NOTIFY_H

struct api;

/* Does not suspend. */
void notify_start(struct api *api);

#endif
