/* routes_standby.h: /v1/targets/{target}/standby turns standby_follower.h on and off. */
#ifndef OXBOW_CONTROL_API_ROUTES_STANDBY_H
#define OXBOW_CONTROL_API_ROUTES_STANDBY_H

#include "control/api/route.h"

/* A target's member "standby": null if it is not followed. Does not suspend. */
struct js *show_target_standby(const struct node *n, const char *target);
/* The fields that hold for every volume of a target. */
OX_CHECKED int restore_options_check(struct call *c);
int target_standby_put(struct call *c);
int target_standby_refresh(struct call *c);
int target_standby_delete(struct call *c);

#endif
