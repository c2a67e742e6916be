/* oxbowd_limits.c: see oxbowd_limits.h. */
#include "daemon/oxbowd_limits.h"

#include "base/budget.h"
#include "control/node/node.h"
#include "control/record/node_bounds.h"
#include "daemon/oxbowd_cgroup.h"
#include "daemon/oxbowd_memory.h"
#include "host/host.h"

#include <sched.h>
#include <sys/resource.h>
#include <unistd.h>

#define DESCRIPTORS_WANTED	(1u << 20)
#define RESERVE_MIN		64u /* descriptors */
#define RESERVE_MAX		1024u
#define NBD_CONNECTIONS		512u
#define REQUESTS_MIN		256u
#define REQUESTS_MAX		16384u
#define BUFFER_MAX_BYTES	(256 * MiB)
#define CACHE_RESERVE_MAX_BYTES (8 * GiB) /* the maps of 32 TiB */
#define REACTORS_DEFAULT_MAX	16u
#define REACTOR_BYTES		(512 * MiB) /* of which its least buffers, of all frontends, are about a quarter */
#define REACTOR_DESCRIPTORS	256u	    /* each has its own connections to other nodes */
/* What one is expected to keep resident: a fiber and a receive buffer; a fiber for each of three replicas. */
#define CONNECTION_BYTES (128 * KiB)
#define REQUEST_BYTES	 (32 * KiB)
#define VOLUME_BYTES	 (256 * KiB) /* a replication engine that is written to */
#define REPLICA_BYTES	 (64 * KiB)  /* a session, and on its own node the open volume */
/* Stacks and buffers take about this many times more address space than memory. */
#define ADDRESSES_PER_BYTE 8

static struct daemon_limits limits;

static uint64_t descriptors_raise(void)
{
	struct rlimit limit;
	if (getrlimit(RLIMIT_NOFILE, &limit))
		return RESERVE_MAX;
	struct rlimit raised = {u64_min(limit.rlim_max, DESCRIPTORS_WANTED), limit.rlim_max};
	return setrlimit(RLIMIT_NOFILE, &raised) ? u64_min(limit.rlim_cur, DESCRIPTORS_WANTED)
						 : raised.rlim_cur;
}

static unsigned reactors_fit(uint64_t memory, uint64_t descriptors)
{
	cpu_set_t allowed;
	/* The call fails only on a machine with more CPUs than the set holds. */
	uint64_t cpus =
		sched_getaffinity(0, sizeof(allowed), &allowed) ? CPU_SETSIZE : (uint64_t)CPU_COUNT(&allowed);
	uint64_t affordable = u64_min(memory / REACTOR_BYTES, descriptors / REACTOR_DESCRIPTORS);
	uint64_t count = u64_min(u64_min(cpus, cgroup_cpus()), affordable);
	return (unsigned)u64_max(u64_min(count, REACTORS_DEFAULT_MAX), 1);
}

static uint64_t memory_bytes(void)
{
	struct rlimit limit;
	uint64_t bytes = (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE);
	if (getrlimit(RLIMIT_AS, &limit) == 0)
		bytes = u64_min(bytes, limit.rlim_cur / ADDRESSES_PER_BYTE);
	return u64_min(bytes, cgroup_memory_bytes());
}

void limits_init(unsigned reactors)
{
	uint64_t descriptors = descriptors_raise(), memory = memory_bytes();
	uint64_t reserve = u64_min(u64_max(descriptors / 4, RESERVE_MIN), RESERVE_MAX);
	uint64_t sockets = descriptors - u64_min(reserve, descriptors);
	/* At least 16, because 0 would mean "the default" to those who are given a share. */
	uint32_t connections = (uint32_t)u64_max(u64_min(sockets, memory / 2 / CONNECTION_BYTES), 16);
	memory_limit_set(memory);
	limits = (struct daemon_limits){
		.descriptors = descriptors,
		.memory_bytes = memory,
		.reactors = reactors ? reactors : reactors_fit(memory, descriptors),
		.connections = connections,
		.nvme_clients = connections / 2,
		.nvme_handshakes = connections / 8,
		.nbd_connections = (uint32_t)u64_min(connections / 8, NBD_CONNECTIONS),
		.volumes = (uint32_t)u64_min(u64_max(memory / 2 / VOLUME_BYTES, 1), UINT32_MAX),
		.replicas = (uint32_t)u64_min(u64_max(memory / 2 / REPLICA_BYTES, 1), UINT32_MAX),
		.cache_reserve_bytes = u64_min(memory / 16, CACHE_RESERVE_MAX_BYTES),
		.requests =
			(uint32_t)u64_min(u64_max(memory / 16 / REQUEST_BYTES, REQUESTS_MIN), REQUESTS_MAX),
		.buffer_bytes = u64_min(u64_align_up(memory / 16, MiB), BUFFER_MAX_BYTES),
	};
}

const struct daemon_limits *limits_get(void)
{
	assert(limits.connections);
	return &limits;
}

size_t limits_usage(struct node *n, struct api_resource *out)
{
	struct host_usage host = host_rt_usage(node_rt(n));
	struct nvmf_stats nvme = {0};
	struct nbd_stats nbd = {0};
	(void)node_nvme_stats(n, &nvme);
	(void)node_nbd_stats(n, &nbd);
	const struct ublk_stats ublk = node_ublk_stats(n);
	const struct fact_load *load = node_facts(n) ? facts_load(node_facts(n), node_id(n)) : NULL;
	uint32_t replicas_max = node_facts(n) ? bounds_replicas_max(node_facts(n), node_id(n)) : 0;
	const struct api_resource all[] = {
		{"connections", host.connections, limits.connections, host.connections_refused,
		 host.is_refusing},
		{"nvme_connections", nvme.client_connections, limits.nvme_clients, nvme.clients_refused,
		 nvme.is_full},
		{"nbd_connections", nbd.connections, limits.nbd_connections, nbd.connections_refused,
		 nbd.connections >= limits.nbd_connections},
		{"nvme_requests", nvme.requests_running, limits.requests, nvme.requests_delayed, false},
		{"nbd_requests", nbd.requests_running, limits.requests, nbd.requests_delayed, false},
		{"nvme_payload_bytes", nvme.payload_bytes,
		 u64_or(nvme.payload_bytes_max, limits.buffer_bytes), nvme.payloads_delayed, false},
		{"nbd_payload_bytes", nbd.payload_bytes, u64_or(nbd.payload_bytes_max, limits.buffer_bytes),
		 nbd.payloads_delayed, false},
		{"ublk_payload_bytes", ublk.payload_bytes, ublk.payload_bytes_max, ublk.payloads_delayed,
		 false},
		{"memory_bytes", budget_used_bytes(), budget_usable_bytes(), memory_shortages(), false},
		{"volumes", load ? load->homes : 0, limits.volumes, 0, false},
		{"replicas", load ? load->remote_replicas : 0, u64_or(replicas_max, limits.replicas), 0,
		 false},
	};
	static_assert(ARRAY_COUNT(all) <= API_RESOURCES_FILLED_MAX, "they fit");
	memcpy(out, all, sizeof(all));
	return ARRAY_COUNT(all);
}
