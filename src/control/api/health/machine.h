/*
 * machine.h: what is wrong with a node's machine before anything has failed: its clock, and the disk of its data directory; and its load.
 *
 * Each node says these in its health report, so the metastore stores none. Nothing here suspends.
 */
#ifndef OXBOW_CONTROL_API_HEALTH_MACHINE_H
#define OXBOW_CONTROL_API_HEALTH_MACHINE_H

#include "control/api/health/survey.h"

#define MACHINE_SKEW_MS 5000 /* as in the alert OxbowClockSkew */

/* Adds this node's part to its health report. */
void machine_report(const struct node *n, struct js *report);
/* Any node's, as an array of objects with a reason, a message and a hint. */
struct js *machine_warnings(const struct survey *s, const struct uuid *id);
/* Any node's CPUs, memory and network, with null for what is not known. */
struct js *machine_show(const struct survey *s, const struct uuid *id);
/* By how much its clock is ahead of this node's; 0 if it has not said. */
int64_t machine_clock_offset_s(const struct survey *s, const struct uuid *id);
/* By how much its clock is at least ahead of the median of all; negative: behind. False: it has not said. */
bool machine_clock_skew(const struct survey *s, const struct uuid *id, int64_t *skew_ms);
/* "space", "inodes", or NULL if it has enough of both. */
const char *system_disk_lacks(const struct node_system_disk *disk);

#endif
