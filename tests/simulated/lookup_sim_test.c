/* lookup_sim_test.c: a node whose records are behind draws no conclusion from what they lack, on whole nodes. */
#include "control/context/node_impl.h"
#include "doubles/scenario.h"

static struct machine *const a = &w.machines[0], *const c = &w.machines[2];

static int ask(const char *method, const char *path)
{
	return call(c, method, path, "%s", "");
}

/* In variant 0, the node has not yet noticed that it is cut off. */
static void cut_off_plot(void)
{
	EXPECT(call(c, "POST", "/v1/volumes", "{\"name\":\"own\",\"size_bytes\":1048576,\"pool\":\"c\"}") ==
	       201);
	c->is_cut_from_metastore = true;
	machine_faults_set(c);
	if (scenario.variant)
		AWAIT(!node_meta_answers(c->node));
	EXPECT(call(a, "POST", "/v1/volumes",
		    "{\"name\":\"v\",\"id\":\"" ID(1) "\",\"size_bytes\":1048576,\"copies\":\"a,b\"}") ==
	       201);
	EXPECT(call(a, "POST", VOLUME "/snapshots", "{\"name\":\"s\"}") == 201);
	EXPECT(node_meta_answers(c->node) == !scenario.variant);

	EXPECT(ask("DELETE", VOLUME) == 503 && strstr(replied("message"), "cannot tell whether"));
	AWAIT(!node_meta_answers(c->node));
	EXPECT(call(c, "POST", "/v1/snapshots/v@s/clone", "{\"name\":\"copy\"}") == 503);
	EXPECT(call(c, "POST", VOLUME "/snapshots", "{\"name\":\"s\"}") == 503);
	/* Attaching, and the CSI driver's creation of a local volume, go on after these. */
	EXPECT(ask("DELETE", "/v1/volumes/v") == 404 && strcmp(replied("reason"), "MetastoreAway") == 0);
	EXPECT(ask("GET", VOLUME) == 404 && strcmp(replied("reason"), "MetastoreAway") == 0);

	/* It knows its own pool. */
	EXPECT(ask("DELETE", "/v1/volumes/c%2Fv") == 404 && !*replied("reason"));
	EXPECT(call(c, "POST", "/v1/volumes/own/snapshots", "{\"name\":\"s\",\"id\":\"" ID(2) "\"}") == 201);
	EXPECT(ask("DELETE", "/v1/snapshots/" ID(2)) == 204);
	EXPECT(ask("DELETE", "/v1/snapshots/own@s") == 404);

	c->is_cut_from_metastore = false;
	machine_faults_set(c);
	AWAIT(ask("GET", "/v1/snapshots/v@s") == 200);
	EXPECT(ask("GET", "/v1/volumes/other") == 404 && !*replied("reason"));
	EXPECT(ask("DELETE", "/v1/volumes/" ID(3)) == 204);
}

TEST(a_node_without_the_metastore_does_not_deny_a_volume_that_others_have_created)
{
	scenario_play(cut_off_plot, 2);
}

static void protection_plot(void)
{
	volume_make(MiB);
	AWAIT(ask("GET", VOLUME) == 200);
	meta_memory_faults(a->meta)->is_deaf = true;
	EXPECT(call(c, "PATCH", VOLUME "/labels", "{\"labels\":{\"deletion/protected\":\"true\"}}") == 200);
	const int status = call(a, "DELETE", VOLUME, "%s", "");
	EXPECT(status == 503 || status == 409);
	EXPECT(ask("GET", VOLUME) == 200 && !strstr(scenario.reply, "deleting"));
}

TEST(a_primary_that_has_not_heard_of_a_protection_does_not_delete_the_volume)
{
	scenario_play(protection_plot, 1);
}
