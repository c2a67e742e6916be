/* routes_keys.h: master keys, and what the API says and takes about a volume's encryption. No reply holds a key, wrapped or not. */
#ifndef OXBOW_CONTROL_API_ROUTES_KEYS_H
#define OXBOW_CONTROL_API_ROUTES_KEYS_H

#include "control/api/route.h"
#include "control/volume/master_keys.h"

#define ENCRYPTION_FIELDS                                                                                    \
	{"encrypted", FIELD_BOOL, false},                                                                    \
	{                                                                                                    \
		"master_key", FIELD_NAME, false                                                              \
	}

int master_keys_get(struct call *c);
int master_keys_rotate_post(struct call *c);
/* For this node's health report: the ids and names of its keys, and what forbids removing any. Does not suspend. */
struct js *master_keys_report(const struct node *n);

/* Gives a new volume its data key if the call's ENCRYPTION_FIELDS ask for one. A call that says nothing gets the master key named `inherited`,
 * unless that is "". May suspend. */
OX_CHECKED int encryption_take(struct call *c, const char *inherited, struct volume_spec *spec);
/* Of a new volume: warns if its master key could be taken for one that nothing needs. */
void encryption_warn(struct call *c, const struct node_volume *v);
/* Sets the members "encrypted" and "encryption". */
void encryption_show(const struct node *n, const struct node_volume *v, struct js *volume);

#endif
