/*
 * settings.h: the cluster's default replica count and trash, as they are in force.
 *
 * Defaults are constants: what nobody has chosen has the safe value, and is not stored. Release 0.5.0 reads an absent value as "off", so the
 * defaults start once every node runs a later one.
 *
 * Nothing here suspends.
 */
#ifndef OXBOW_CONTROL_RECORD_SETTINGS_H
#define OXBOW_CONTROL_RECORD_SETTINGS_H

#include "control/context/context.h"
#include "control/record/facts.h"

/* Of a DOCUMENT_BACKGROUND: who has set each option of `cluster set` (api/restored_cluster.c). */
#define SETTINGS_ORIGIN_NAME "settings-origin"

bool settings_defaults_apply(const struct facts *facts);
/* The record, to be changed or copied. Release 0.5.0 stores a chosen 0 like an absent value, so only the origins tell those apart. */
struct fact_settings settings_chosen(const struct facts *facts);
/* The trash's time that is chosen, or else the default. Ask trash_keep_s() for the one in force. */
uint32_t settings_trash_s(const struct facts *facts);

/* False: a single machine, whose metastore is a file of its own. */
bool node_is_in_cluster(const struct node *n);
/* The policy of a volume for which nobody names a count or pools. No replicas: it is local. The facts must be known. */
struct volume_wish settings_default_wish(const struct node *n);

#endif
