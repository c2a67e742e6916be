/*
 * nodes_hosts.c: the last volume has an access list, from which hosts are removed one by one (V25).
 *
 * Once the replicas are known to keep the list without it, a removed host tries to read on every node that has an engine, and goes on with that
 * after a metastore restore. The seed fails if that succeeds.
 */
#include "data/frontend/nvmf/nvmf_access.h"
#include "sim/nodes/nodes_private.h"

#define GUESTS	  24u
#define GUEST_NQN "nqn.2026-11.dev.oxbow:guest-%u"
#define TRY_NS	  (2 * NS_PER_S)

static struct {
	uint32_t asked_count;
	bool is_removing, is_cut_off[GUESTS];
} hosts;

static struct volume *guarded(void)
{
	return &run.volumes[run.volume_count - 1];
}

static void hosts_reset(bool is_drawn)
{
	(void)is_drawn;
	memset(&hosts, 0, sizeof(hosts));
}

static void guest_try(uint32_t guest)
{
	_Alignas(RT_IO_ALIGN) uint64_t block[CELL_WORDS];
	const struct volume *v = guarded();
	struct mirror_status status;
	char nqn[NVMF_NQN_SIZE];
	snprintf(nqn, sizeof(nqn), GUEST_NQN, guest);
	machines_for_each (m) {
		struct path p = {.host_nqn = nqn, .token = v->token, .deadline_ns = now_ns() + TRY_NS};
		if (!hosts.is_cut_off[guest] || !engine_status(m, &v->id, &status) ||
		    !path_open(&p, m, &v->id, NULL))
			continue;
		if (path_io(&p, PATH_READ, 0, block) == 0)
			nodes_fail("hosts: guest %u was removed from the list of %s, and has read through "
				   "node %s",
				   guest, v->name, m->name);
		path_close(&p);
	}
}

static const struct notes_version *list_version(void)
{
	return records() ? facts_notes_version(records(), &guarded()->id) : NULL;
}

static bool list_is_kept(uint64_t serial_before)
{
	const struct notes_version *version = list_version();
	return version && version->is_kept && version->serial > serial_before;
}

static void hosts_order(struct volume *any)
{
	char rest[80];
	(void)any;
	if (hosts.is_removing || hosts.asked_count == GUESTS || !list_is_kept(0))
		return;
	const uint64_t serial = list_version()->serial;
	const uint32_t guest = hosts.asked_count++;
	const bool was_restored = run.was_restored;
	snprintf(rest, sizeof(rest), "/hosts/" GUEST_NQN, guest);
	hosts.is_removing = true;
	const bool is_confirmed = api_for(guarded(), NULL, "DELETE", NULL, rest) / 100 == 2;
	hosts.is_cut_off[guest] = is_confirmed && was_restored == run.was_restored;
	hosts.is_removing =
		!is_confirmed; /* it may yet be done, and its version be taken for the next one's */
	fiber_sleep(NS_PER_S);
	if (list_is_kept(serial))
		guest_try(guest);
}

static void guests_main(void *unused)
{
	(void)unused;
	/* Removals go on until the restore, so that it undoes the latest. */
	for (; !run.is_calm; fiber_sleep(NS_PER_S / 4 + world_chance(NS_PER_S))) {
		if (!run.was_restored)
			hosts_order(NULL);
		uint32_t guest = hosts.asked_count;
		while (guest && !hosts.is_cut_off[guest - 1])
			guest--;
		if (run.was_restored && guest)
			guest_try(guest - 1);
	}
	group_done(&run.orders);
}

static const char name_only[] = "{\"name_only\": true}";

static void hosts_begin(void)
{
	char rest[80];
	/* Or a guest would stay out as a second writer, whatever the list says. */
	if (api_for(guarded(), NULL, "PATCH", "{\"labels\":{\"writers/shared\":\"true\"}}", "/labels") != 200)
		return;
	if (api_for(guarded(), NULL, "PUT", name_only, "/hosts/" PATH_HOST_NQN) / 100 != 2)
		return;
	for (uint32_t guest = 0; guest < GUESTS; guest++) {
		snprintf(rest, sizeof(rest), "/hosts/" GUEST_NQN, guest);
		if (api_for(guarded(), NULL, "PUT", name_only, rest) / 100 != 2)
			break;
	}
	fiber_sleep(NS_PER_S); /* so that no backup of the metastore is older than the list's first version */
	group_add(&run.orders, 1);
	fiber_spawn_big(rt_current(), "guests", guests_main, NULL);
}

/* What the manual prescribes if the list was changed between a restore and its correction. */
static const char *hosts_finish(void)
{
	if (!run.was_restored)
		return NULL;
	const int status =
		api_for(guarded(), NULL, "DELETE", NULL, "/hosts/" NVMF_UNDECIDED_NQN "?if_listed=true");
	if (status == 409) /* no host was on both lists, and an empty list would admit all */
		api_for(guarded(), NULL, "PUT", name_only, "/hosts/" PATH_HOST_NQN);
	return status / 100 == 2 ? NULL : "the access list cannot be confirmed";
}

static const char *hosts_verify(void)
{
	for (uint32_t guest = 0; guest < GUESTS; guest++)
		guest_try(guest);
	return NULL;
}

const struct feature feature_hosts = {.name = "hosts",
				      .reset = hosts_reset,
				      .begin = hosts_begin,
				      .order = hosts_order,
				      .finish = hosts_finish,
				      .verify = hosts_verify};
