/* primaries_sim_test.c: primaries follow their clients and are spread (control/primaries), on whole nodes. v begins on a. */
#include "base/lease_token.h"
#include "data/frontend/nvmf/nvmf.h"
#include "doubles/nvmf_host_double.h"
#include "doubles/scenario.h"

#include <stdio.h>

#define LONG_NS (90 * NS_PER_S) /* in which any move that is due has been made */

static struct machine *const a = &w.machines[0], *const b = &w.machines[1], *const c = &w.machines[2];

static const struct facts *records(void)
{
	return node_facts((b->rt && b->is_ready ? b : c)->node);
}

static struct machine *primary(const char *name)
{
	return &w.machines[facts_node(records(), &facts_volume_named(records(), name)->home_id)->name[0] -
			   'a'];
}

static uint32_t primaries_on(const struct machine *m)
{
	const struct fact_load *load = facts_load(records(), node_id(m->node));
	return load ? load->homes : 0;
}

static void create(struct machine *m, const char *name)
{
	AWAIT(call(m, "POST", "/v1/volumes", "{\"name\":\"%s\",\"size_bytes\":4194304,\"replicas\":3}",
		   name) /
		      100 ==
	      2);
	AWAIT(facts_volume_named(records(), name));
}

static void reboot(struct machine *m)
{
	machine_shut_down(m);
	AWAIT(!m->rt);
	machine_start(m);
	AWAIT(m->is_ready && shows("/v1/health/cluster", "\"problems\":[]"));
}

static void spread_plot(void)
{
	for (char name[] = "v0"; name[1] < '6'; name[1]++)
		create(a, name);
	fiber_sleep(LONG_NS);
	EXPECT(primaries_on(a) == 6);

	must("POST", "/v1/volumes/v0/move", "{\"node\":\"a\"}");
	EXPECT(shows("/v1/volumes/v0", "\"pinned_to\":\"a\""));
	reboot(a);
	EXPECT(primary("v0") != a);
	AWAIT(primary("v0") == a && primaries_on(a) >= 2 && primaries_on(b) <= 2 && primaries_on(c) <= 2);
	EXPECT(shows("/v1/volumes/v0/why", "because 'volume move' pinned it there"));
	const uint64_t change = records()->change_of_placement;
	fiber_sleep(10 * LONG_NS);
	EXPECT(records()->change_of_placement == change);
}

TEST(primaries_stay_where_they_were_created_until_a_reboot_and_are_spread_after_it)
{
	scenario_play(spread_plot, 1);
}

/* ---- NVMe/TCP hosts ---- */

struct client {
	char nqn[NVMF_NQN_SIZE];
	struct uuid token;
	struct host admin[3], io[3]; /* by machine */
};

static void lease_take(struct client *h, const struct machine *m)
{
	char claim[UUID_TEXT_LEN + 1];
	const struct uuid claim_id = rt_random_uuid(rt_current());
	must("POST", "/v1/volumes/v/lease", "{\"node\":\"%s\",\"claim\":\"%s\",\"shared\":true}", m->name,
	     uuid_format(&claim_id, claim));
	*h = (struct client){0};
	EXPECT(uuid_parse(replied("token"), &h->token) == 0);
	snprintf(h->nqn, sizeof(h->nqn), "nqn.2026-11.dev.oxbow:host" LEASE_SUFFIX "%s", replied("token"));
}

/* As Linux with native multipath. */
static void path_add(struct client *h, const struct machine *m)
{
	char subsystem[NVMF_NQN_SIZE];
	uint8_t log[64];
	struct host *admin = &h->admin[m - w.machines];
	nvmf_volume_nqn(&facts_volume_named(records(), "v")->id, subsystem);
	*admin = host_open(m->address, 0, 0);
	admin->hostnqn = *h->nqn ? h->nqn : NULL;
	admin->hostid = h->token.b[15];
	EXPECT(host_connect(admin, NVME_ADMIN_QUEUE, NVME_CNTLID_ANY, subsystem, 32) == 0);
	EXPECT(host_property_set(admin, NVME_PROPERTY_CC, NVME_CC_EN | NVME_CC_ENTRY_SIZES) == 0);
	EXPECT(host_log(admin, NVME_LOG_ANA, log, sizeof(log), 0) == 0);
	h->io[m - w.machines] = host_queue(m->address, admin, subsystem, 1, 0);
}

static void paths_close(struct client *h)
{
	for (size_t i = 0; i < ARRAY_COUNT(h->admin); i++) {
		if (!h->admin[i].conn)
			continue;
		host_close(&h->io[i]);
		host_close(&h->admin[i]);
		h->admin[i].conn = NULL;
	}
}

static void stays(void)
{
	fiber_sleep(LONG_NS);
	EXPECT(primary("v") == a);
}

enum obstacle { NO_PATH, PINNED, SECOND_HOST, CORDONED, RESTARTS, SHORT_LIVED, BACKUP, OBSTACLES };

/* Each obstacle is then taken away, which shows that it was the only one. */
static void follow_plot(void)
{
	struct client host, second;
	static struct content content;
	create(a, "v");
	content_set(&content, 0, CONTENT_BLOCKS_MAX, 1);
	content_write("v", &content);
	lease_take(&host, c);
	path_add(&host, a);
	if (scenario.variant != NO_PATH)
		path_add(&host, c);
	switch (scenario.variant) {
	case NO_PATH:
		stays();
		path_add(&host, c);
		break;
	case PINNED:
		must("POST", "/v1/volumes/v/move", "{\"node\":\"a\"}");
		stays();
		must("DELETE", "/v1/volumes/v/pin", "%s", "");
		break;
	case SECOND_HOST:
		lease_take(&second, b);
		stays();
		path_add(&second, a);
		path_add(&second, c);
		stays();
		paths_close(&second);
		must("DELETE", "/v1/volumes/v/lease?node=b", "%s", "");
		break;
	case CORDONED:
		must("PATCH", "/v1/nodes/c", "{\"duty\":\"cordoned\"}");
		stays();
		must("PATCH", "/v1/nodes/c", "{\"duty\":\"serves\"}");
		break;
	case RESTARTS:
		for (unsigned i = 0; i < 8; i++) {
			machine_kill(c, 0);
			machine_start(c);
			AWAIT(c->is_ready);
			fiber_sleep(NS_PER_S);
			host_close(&host.io[2]);
			host_close(&host.admin[2]);
			path_add(&host, c);
			fiber_sleep(7 * NS_PER_S);
		}
		EXPECT(primary("v") == a);
		break;
	case SHORT_LIVED:
		for (unsigned i = 0; i < 8; i++) {
			fiber_sleep(10 * NS_PER_S);
			paths_close(&host);
			fiber_sleep(3 * NS_PER_S);
			path_add(&host, a);
			path_add(&host, c);
		}
		EXPECT(primary("v") == a);
		break;
	default:
		must("POST", "/v1/targets", "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"encrypt\":false}");
		must("POST", "/v1/volumes/v/backups", "{\"name\":\"x\",\"limit_bytes_per_s\":16384}");
		fiber_sleep(LONG_NS);
		EXPECT(shows("/v1/jobs", "\"running\""));
		EXPECT(primary("v") == a);
	}
	AWAIT(primary("v") == c);
	EXPECT(shows("/v1/volumes/v/why", "because the volume's client is there"));
	paths_close(&host);
}

TEST(the_primary_follows_its_client_once_nothing_is_in_the_way)
{
	scenario_play(follow_plot, OBSTACLES);
}

static void host_on_c_main(void *is_done)
{
	struct client host = {0};
	path_add(&host, a);
	path_add(&host, c);
	AWAIT(primary("v") == c);
	paths_close(&host);
	*(bool *)is_done = true;
}

static void address_plot(void)
{
	static bool is_done;
	is_done = false;
	create(a, "v");
	AWAIT(facts_volume_named(node_facts(c->node), "v"));
	fiber_spawn_big(c->rt, "host", host_on_c_main, &is_done);
	AWAIT(is_done);
}

TEST(a_host_without_a_lease_is_known_by_its_address)
{
	scenario_play(address_plot, 1);
}
