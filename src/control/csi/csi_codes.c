/*
 * csi_codes.c: a verb fails with the code of its cause. This changes it where the caller would draw the wrong conclusion. The table in
 * docs/internals/kubernetes.md says what each caller makes of each code.
 */
#include "control/csi/csi.h"

#define ANY CSI_OK

enum when { ALWAYS, AFTER_A_CHANGE, WITH_LEFTOVERS };

/* Each row sees the result of those above it. */
static const struct {
	void (*verb)(struct csi_call *c, const void *in, void *out);
	enum when when;
	enum csi_code cause, answer;
} rules[] = {
	/* To the resizer, CSI_NO_ROOM is "in progress": it would repeat this request for ever, and ignore a corrected one. */
	{csi_controller_expand, ALWAYS, CSI_NO_ROOM, CSI_OUT_OF_RANGE},
	{csi_controller_modify, ALWAYS, CSI_NO_ROOM, CSI_INVALID},
	/* It would wait until no pod uses the volume. */
	{csi_controller_expand, ALWAYS, CSI_PRECONDITION, CSI_INTERNAL},
	/* It would let the claim drop its class, as if nothing of that had been applied. */
	{csi_controller_modify, AFTER_A_CHANGE, CSI_INVALID, CSI_INTERNAL},

	/* The snapshotter would not let the VolumeSnapshot be deleted until it has been taken. */
	{csi_create_snapshot, ALWAYS, CSI_NO_ROOM, CSI_PRECONDITION},
	{csi_create_group_snapshot, ALWAYS, CSI_NO_ROOM, CSI_PRECONDITION},

	/* After a final code, nobody would come back to delete or unmount what is left. */
	{csi_create_volume, WITH_LEFTOVERS, ANY, CSI_UNAVAILABLE},
	{csi_create_group_snapshot, WITH_LEFTOVERS, ANY, CSI_UNAVAILABLE},
	{csi_node_stage, WITH_LEFTOVERS, ANY, CSI_UNAVAILABLE},
	{csi_node_publish, WITH_LEFTOVERS, ANY, CSI_UNAVAILABLE},
};

enum csi_code csi_code_for_caller(const struct csi_call *c, const struct csi_verb *verb)
{
	const bool holds[] = {
		[ALWAYS] = true, [AFTER_A_CHANGE] = c->has_changed, [WITH_LEFTOVERS] = c->has_leftovers};
	enum csi_code code = c->code;
	for (size_t i = 0; code && i < ARRAY_COUNT(rules); i++)
		if (rules[i].verb == verb->run && holds[rules[i].when] &&
		    (rules[i].cause == ANY || rules[i].cause == code))
			code = rules[i].answer;
	return code;
}
