/*
 * oxbowd_nvmf.c: the listeners of NVMe over TCP, each with a fiber that brings it up; and what the target is told of this machine.
 */
#include "oxbowd.h"

#include "base/address.h"
#include "daemon/etcd/etcd_state.h"
#include "daemon/oxbowd_limits.h"
#include "host/host_peer.h"
#include "host/host_text.h"

#include <stdio.h>

#define CHANGES_LATE_NS (100 * NS_PER_MS)
#define QUIESCE_NS	(2 * NS_PER_S)

static struct nvmf_server *server; /* NULL: not asked for, or not started yet */

static struct {
	const struct daemon_options *options;
	struct node *node;
	struct engines *engines;
	struct api *api;
	size_t listener_count;
} host;

void nvmf_pool_evict(const char *pool_name)
{
	if (server)
		nvmf_server_evict(server, pool_name);
}

void nvmf_volume_evict(const struct uuid *volume_id)
{
	if (server)
		nvmf_server_evict_volume(server, volume_id);
}

/* Telling the target walks all its controllers. While thousands of volumes start, it is told of many at once, in a twentieth of the time. */
static struct {
	struct rt *rt;
	struct rt_timer timer;
	uint64_t not_before_ns;
} changes;

static void changes_tell(struct rt_timer *timer)
{
	uint64_t began_ns = rt_now_exact_ns(changes.rt);
	timer_cancel(changes.rt, timer);
	nvmf_server_changed(server);
	nvmf_server_foreign_tls_require(server, node_requires_cluster_tls(host.node));
	changes.not_before_ns =
		began_ns + u64_min(20 * (rt_now_exact_ns(changes.rt) - began_ns), CHANGES_LATE_NS);
}

void nvmf_volumes_changed(void *ctx)
{
	(void)ctx;
	if (server && rt_now_exact_ns(changes.rt) >= changes.not_before_ns)
		changes_tell(&changes.timer);
	else if (server)
		timer_arm(changes.rt, &changes.timer, changes.not_before_ns);
}

/* Of copies: this node came to a cluster. */
void nvmf_secret_changed(void)
{
	if (!server)
		return;
	nvmf_server_foreign_secret(server, cluster_secret());
	nvmf_server_foreign_tls_require(server, node_requires_cluster_tls(host.node));
}

void nvmf_access_changed(void *ctx, const struct uuid *volume_id)
{
	(void)ctx;
	if (server)
		nvmf_server_access_changed(server, volume_id);
}

static int nvme_listen(const char *address, const char **bound)
{
	return nvmf_server_listen(server, address, bound);
}

static const struct address_kind kind = {
	.name = "NVMe/TCP",
	.hold = "nvme",
	.reason = "NvmeNotListening",
	.failed_event = "nvmf.listen_failed",
	.protocol = NODE_NVME_TCP,
	.listen = nvme_listen,
};

static void listener_main(void *arg)
{
	address_bring_up(arg, false);
}

static void server_make(void)
{
	const struct daemon_options *o = host.options;
	struct node *node = host.node;
	struct nvmf_foreign foreign = copies_start(o, node, host.api);
	struct nvmf_paths paths = node_nvme_paths(node);
	const struct daemon_limits *limits = limits_get();
	struct nvmf_options options = {
		.buffer_budget_bytes = limits->buffer_bytes,
		.connections_max = limits->nvme_clients + limits->nvme_handshakes,
		.client_connections_max = limits->nvme_clients,
		.requests_max = limits->requests,
		.foreign = &foreign,
		.paths = &paths,
		.is_local_host = host_kernel_is_connecting,
		.is_own_socket = host_socket_is_own,
		.is_being_listed = loopback_host_is_being_listed,
		.boot_id =
			host_boot_id(), /* what is not to persist through power loss lasts as long as this; if it is nil, it lasts */
		.authenticated_only = o->nvme_authenticated,
		.listed_only = o->nvme_listed_hosts || !o->nvme_insecure,
		.admits_plaintext_nodes = o->cluster_tls_is_off,
		.tls = o->nvme_tls,
		.auth_group = o->nvme_dh_group,
		.discovers_snapshots = o->nvme_discover_snapshots,
		.referral_count = o->nvme_referral_count,
	};
	static_assert(OPTION_LIST_MAX <= NVMF_REFERRALS_MAX, "as many as can be given");
	memcpy(options.referrals, o->nvme_referrals, sizeof(o->nvme_referrals));
	server = nvmf_server_new(host.engines, &options);
	node_nvme_set(node, server);
}

static struct address *listener_start(const char *text)
{
	struct address *a = mem_alloc(sizeof(*a));
	if (!server)
		server_make();
	address_init(a, &kind, host.node, text, host.listener_count++);
	fiber_spawn(node_rt(host.node), "nvmf-listener", listener_main, a);
	return a;
}

void nvmf_start(const struct daemon_options *o, struct node *node, struct engines *engines, struct api *api)
{
	host.options = o;
	host.node = node;
	host.engines = engines;
	host.api = api;
	changes.rt = node_rt(node);
	timer_init(&changes.timer, changes_tell);
	for (size_t i = 0; i < o->nvme_count; i++)
		listener_start(o->nvme[i]);
}

void nvmf_cluster_listen(const char *address)
{
	static char known[ETCD_ADDRESS_SIZE];
	static struct address *latest;
	const struct daemon_options *o = host.options;
	char text[ETCD_URL_SIZE], ip[ETCD_ADDRESS_SIZE];
	unsigned port = 0;
	if (strcmp(known, address) == 0)
		return;
	snprintf(known, sizeof(known), "%s", address);
	for (size_t i = 0; i < o->nvme_count && !port; i++) {
		struct net_address a;
		if (address_read(o->nvme[i], (struct address_form){.is_listener = true}, &a) != 0)
			continue;
		const bool is_specific = etcd_address_parse(a.host, ip);
		if (is_specific && strcmp(ip, address) != 0 && address_is_loopback(&a))
			continue;
		/* The user has chosen an address for other machines. It may be on a network of its own. */
		if (is_specific && strcmp(ip, address) != 0)
			return;
		port = is_specific || !address_is_loopback(&a) ? a.port : 0;
	}
	/* Listeners are never closed, so the text stays. */
	const char *own = mem_strdup(etcd_url("tcp:", address, port ? port : CLUSTER_NVME_PORT, text));
	if (!o->advertise)
		node_address_advertise(host.node, own);
	if (port || address_supersede(latest, own))
		return;
	struct address *a = listener_start(own);
	a->earlier = latest;
	latest = a;
}

void nvmf_stop(struct rt *rt)
{
	if (server)
		nvmf_server_quiesce(server, rt_now_ns(rt) + QUIESCE_NS);
}
