/*
 * volume_requests.h: describes the calls that make a volume or a snapshot, or revert one, to the rule for repeated requests (request.h).
 *
 * Each comes before anything is changed, and may suspend. OXE_EXISTS: the id belongs to what another request made. OXE_NOTREADY: pass it on.
 */
#ifndef OXBOW_CONTROL_API_VOLUME_REQUESTS_H
#define OXBOW_CONTROL_API_VOLUME_REQUESTS_H

#include "control/api/route.h"

/* Passes a repeat on to the node that has the local volume with this id, instead of making a second one. */
OX_CHECKED int local_repeat_route(struct call *c, const struct volume_spec *spec);

struct volume_repeat {
	char name[POOL_NAME_MAX + 1]; /* that its volume has now; "": the request is a new one */
	char differences[REQUEST_DIFFERENCES_SIZE];
	bool has_other_policy, has_other_limits, has_other_labels; /* among those differences */
	bool is_set_up; /* the request has nothing left to give to its volume */
};

enum volume_kind { VOLUME_EMPTY, VOLUME_IMPORTED, VOLUME_RESTORED };

/* These two set spec->request. */
OX_CHECKED int volume_request_check(struct call *c, enum volume_kind kind, struct volume_spec *spec,
				    struct volume_repeat *out);
OX_CHECKED int clone_request_check(struct call *c, struct volume_spec *spec, struct volume_repeat *out);

/* Takes and returns the result of the creation that followed. If that has met a volume with the id, which this node had not heard of, the call
 * is made again. Does not suspend. */
int volume_request_end(struct call *c, int err, const struct volume_spec *spec,
		       const struct volume_repeat *repeat);

/* False: the call names none. */
bool limits_of(struct call *c, struct engine_limits *out);
/* Gives `v` the call's limits and labels. A repeat adds only what a first attempt that was cut short has left missing, and updates `repeat`. */
OX_CHECKED int volume_set_up(struct call *c, struct volume_spec *spec, struct volume_repeat *repeat,
			     struct node_volume *v);
/* From now on, repeats find `is_set_up`. */
OX_CHECKED int volume_set_up_end(struct call *c, const struct uuid *id);

/* Add to the result of a repeat how its object differs from the request. `kind` is "schedule" or "target". */
void volume_repeat_warn(struct call *c, const struct volume_repeat *repeat);
void settings_repeat_warn(struct call *c, const char *kind, const char *name);

/* These two give the reference to use for the path's volume, and `name` becomes the snapshot's present one. They differ after a rename. */
OX_CHECKED int snapshot_request_check(struct call *c, const struct uuid *id, char volume[REF_TEXT_MAX],
				      char name[POOL_NAME_MAX + 1]);
OX_CHECKED int revert_request_check(struct call *c, const struct uuid *id, char volume[REF_TEXT_MAX]);

#endif
