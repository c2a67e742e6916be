/* lookup_sim_test.c: a node says that a volume does not exist only if it can know, on whole nodes. */
#include "control/context/node_impl.h"
#include "doubles/scenario.h"

static struct machine *const a = &w.machines[0], *const c = &w.machines[2];

static void cut_off_plot(void)
{
	c->is_cut_from_metastore = true;
	machine_faults_set(c);
	AWAIT(!node_meta_answers(c->node));
	EXPECT(call(a, "POST", "/v1/volumes",
		    "{\"name\":\"v\",\"id\":\"" ID(1) "\",\"size_bytes\":1048576,\"copies\":\"a,b\"}") ==
	       201);
	EXPECT(call(a, "POST", VOLUME "/snapshots", "{\"name\":\"s\"}") == 201);

	EXPECT(call(c, "GET", "/v1/volumes/v", "%s", "") == 503);
	EXPECT(strstr(replied("message"), "cannot reach the metastore"));
	EXPECT(call(c, "DELETE", VOLUME, "%s", "") == 503);
	EXPECT(call(c, "DELETE", "/v1/snapshots/v@s", "%s", "") == 503);
	EXPECT(call(c, "GET", "/v1/volumes/c%2Fv", "%s", "") == 404); /* it knows its own pool */

	c->is_cut_from_metastore = false;
	machine_faults_set(c);
	AWAIT(call(c, "GET", "/v1/snapshots/v@s", "%s", "") == 200);
	EXPECT(call(c, "GET", "/v1/volumes/other", "%s", "") == 404);
}

TEST(a_node_without_the_metastore_does_not_deny_a_volume_that_others_have_created)
{
	scenario_play(cut_off_plot, 1);
}
