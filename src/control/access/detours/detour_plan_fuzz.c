/* detour_plan_fuzz.c: any JSON as the answers of other nodes. The way that is chosen leads to the primary, and somebody has gone it. */
#include "control/access/detours/detour_plan.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static const struct uuid own_id = {{1}};
	struct sighting sightings[QUESTION_SIGHTINGS_MAX];
	struct js *answer = js_load(size ? (const char *)data : "", size);
	const size_t count = detours_sightings(answer, &own_id, "v", sightings);
	js_free(answer);
	assert(count >= 1 && count <= QUESTION_SIGHTINGS_MAX && uuid_equal(&sightings[0].node_id, &own_id));
	const struct detour_decision d = detour_plan(&(struct detour_facts){sightings, count});
	assert(d.seen || d.is_stranded);
	assert(!d.seen ||
	       (d.seen->state <= SERVER_SERVES && uuid_equal(&d.seen->node_id, &d.way.primary_id) &&
		uuid_equal(&d.seen->via_id, &d.way.via_id)));
	return 0;
}
