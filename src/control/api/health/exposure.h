/*
 * exposure.h: what a node leaves open to other machines. It is reported, and never counts against health: it is what the node was told to do.
 * Nothing here suspends.
 */
#ifndef OXBOW_CONTROL_API_HEALTH_EXPOSURE_H
#define OXBOW_CONTROL_API_HEALTH_EXPOSURE_H

#include "control/api/health/survey.h"

/* This node's, as an array of names. */
struct js *exposures_own(const struct api *api);
/* Any node's: what it has said in the survey, and what follows from its record. */
struct js *exposures_of(const struct survey *s, const struct uuid *id);

#endif
