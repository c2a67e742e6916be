/*
 * oxbowd_run.c: the daemon. Wires the rooms together, and then is a reactor until it is stopped or killed.
 *
 * Serving starts first: the API answers before the first pool is looked at, each pool recovers in a fiber of its own, and
 * /v1/ready tells when all is there. Killing it is always safe, and there is one way to start, which is recovery. On a signal it hands its
 * volumes over (manager_hand_over), and records that its replicas are flushed (node_shutdown).
 */
#include "daemon/oxbowd.h"

#include "base/log.h"
#include "daemon/oxbowd_disks.h"
#include "daemon/oxbowd_load.h"
#include "daemon/oxbowd_notify.h"
#include "control/api/http/http_server.h"
#include "daemon/etcd/managed.h"
#include "daemon/oxbowd_limits.h"
#include "daemon/oxbowd_memory.h"
#include "host/host.h"
#include "host/host_text.h"
#include "host/objects/host_objects.h"

#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#define TRIM_NS	       (10 * NS_PER_S)
#define BOOT_WAIT_NS   (10 * NS_PER_S) /* for which a node that is not ready delays the machine's boot */
#define SHUTDOWN_NS    (5 * NS_PER_S)  /* with the hand-over, less than the unit's TimeoutStopSec */
#define DAEMON_WORKERS 4

struct daemon {
	struct daemon_options options;
	struct rt *rt;
	struct events *events;
	struct engines *engines;
	struct node *node;
	struct manager *manager;
	struct api *api;
	struct http_server *http;
	bool may_write; /* the start check no longer holds it up */
};

static struct rt *signalled_rt;
static volatile sig_atomic_t signalled;

/* ---- systemd ----------------------------------------------------------------------------------------------------------- */

/* One datagram to the socket the service manager named; "@" means the abstract namespace. Without one, nothing. */
static void notify(void *arg)
{
	const char *text = arg, *path = getenv("NOTIFY_SOCKET");
	struct sockaddr_un address = {.sun_family = AF_UNIX};
	if (!path || strlen(path) >= sizeof(address.sun_path))
		return;
	memcpy(address.sun_path, path, strlen(path));
	socklen_t length = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + strlen(path));
	if (*path == '@')
		address.sun_path[0] = '\0';
	int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	if (fd >= 0 && sendto(fd, text, strlen(text), MSG_NOSIGNAL, (struct sockaddr *)&address, length) < 0)
		LOG_WARN("daemon.notify_failed", "cannot notify the service manager", F_STR("text", text));
	if (fd >= 0)
		close(fd);
}

static void first_reason_take(void *ctx, const char *pool_name, const struct node_condition *c)
{
	struct node_condition *first = ctx;
	(void)pool_name;
	if (!first->reason)
		*first = *c;
}

/* systemd allows no login before this unit has started, and somebody has to log in to replace a disk or repair etcd. */
static void boot_release(struct daemon *d)
{
	struct node_condition c = {0};
	char text[sizeof(c.message) + 80];
	node_reasons_walk(d->node, first_reason_take, &c);
	LOG_WARN("daemon.not_ready", "not ready yet; the boot continues", F_STR("cause", c.message));
	/* A line break in a path would begin another assignment. */
	snprintf(text, sizeof(text), "READY=1\nSTATUS=not ready (see 'oxbow ready'): %.*s",
		 (int)strcspn(c.message, "\r\n"), c.message);
	rt_offload(notify, text);
}

static void ready_main(void *arg)
{
	static char text[] = "READY=1\nSTATUS=all pools are open";
	struct daemon *d = arg;
	uint64_t start_ns = rt_now_exact_ns(d->rt);
	if (!node_ready_wait(d->node, start_ns + BOOT_WAIT_NS))
		boot_release(d);
	node_ready_wait(d->node, UINT64_MAX);
	LOG_INFO("daemon.ready", "ready: all pools are open",
		 F_U64("after_us", (rt_now_exact_ns(d->rt) - start_ns) / NS_PER_US));
	rt_offload(notify, text);
}

/* ---- start ------------------------------------------------------------------------------------------------------------- */

static void trim_main(void *arg)
{
	for (;;) {
		fiber_sleep(TRIM_NS);
		host_rt_trim(arg);
	}
}

static void start_main(void *arg)
{
	struct daemon *d = arg;
	LOG_INFO("daemon.started", "oxbowd is starting", F_STR("version", OXBOW_VERSION),
		 F_U64("process_id", (uint64_t)getpid()), F_STR("data_dir", d->options.data_dir),
		 F_STR("socket", d->options.socket_path));
	const struct daemon_limits *limits = limits_get();
	LOG_INFO("daemon.limits", "limits were fitted to the descriptors and memory of the process",
		 F_U64("descriptors", limits->descriptors), F_U64("memory_bytes", limits->memory_bytes),
		 F_U64("connections", limits->connections), F_U64("nvme_connections", limits->nvme_clients),
		 F_U64("nbd_connections", limits->nbd_connections), F_U64("requests", limits->requests),
		 F_U64("volumes", limits->volumes), F_U64("replicas", limits->replicas),
		 F_U64("reactors", limits->reactors));
	const struct host_backend_info *backend = host_rt_backend(d->rt);
	LOG_INFO("daemon.io_backend", "chose the I/O back end", F_STR("backend", backend->name),
		 F_STR("reason", backend->reason));
	fiber_spawn(d->rt, "ready", ready_main, d);
	fiber_spawn(d->rt, "trim", trim_main, d->rt);
	node_upgrade_await(d->node);
	d->may_write = true;
	events_store_start(d->rt);
	memory_watch_start(d->node);
	audit_start(&d->options, d->api);
	node_start(d->node);
	manager_start(d->manager);
	if (d->options.kube.server)
		node_recovery_start(d->node);
	pools_start(d->rt);
	disk_watch_start(d->node, d->options.data_dir);
	load_watch_start(node_rt(d->node));
	api_cleanup_start(d->api);
	api_history_start(d->api);
	api_past_start(d->api);
	api_backups_start(d->api, host_objects_factory());
	api_backup_roster_start(d->api, files_load, files_save);
	api_schedules_start(d->api, zone_file_read);
	api_scrubs_start(d->api);
	api_primaries_start(d->api);
	static const struct api_files files = {files_load, files_save};
	api_watch_start(d->api, &files);
	notify_start(d->api);
	const struct etcd_tls *etcd = &d->options.metastore_tls;
	certificates_watch(&(struct certificate_files){"etcd-client", "etcd-ca", etcd->cert_file,
						       etcd->key_file, etcd->ca_file});
	api_start(&d->options, d->node, d->api, d->http);
	nbd_start(&d->options, d->node, d->engines);
	loopback_hosts_start(&d->options, d->node, d->engines);
	nvmf_start(&d->options, d->node, d->engines, d->api);
	ublk_start(&d->options, d->node, d->engines);
	managed_start();
	node_release(d->node, "start");
}

static void on_signal(int number)
{
	signalled = number;
	host_rt_stop(signalled_rt);
}

static void stop_limit_main(void *arg)
{
	struct daemon *d = arg;
	fiber_sleep(SHUTDOWN_NS);
	LOG_WARN("daemon.shutdown_timed_out", "a disk does not respond: a reboot may count as a power loss",
		 F_U64("waited_ms", SHUTDOWN_NS / NS_PER_MS));
	host_rt_stop(d->rt);
}

static void stop_main(void *arg)
{
	struct daemon *d = arg;
	host_nbd_resizes_end(d->rt);
	api_hand_over(d->api);
	fiber_spawn(d->rt, "stop-limit", stop_limit_main, d);
	api_watch_note_stop(d->api);
	node_shutdown(d->node);
	nvmf_stop(d->rt);
	host_rt_stop(d->rt);
}

static void signals_set(struct rt *rt)
{
	struct sigaction stop = {.sa_handler = on_signal}, ignore = {.sa_handler = SIG_IGN};
	signalled_rt = rt;
	sigaction(SIGTERM, &stop, NULL);
	sigaction(SIGINT, &stop, NULL);
	sigaction(SIGPIPE, &ignore, NULL);
}

static int failed(const char *what, int err, const char *hint)
{
	fprintf(stderr, "oxbowd: %s: %s\nhint: %s\n", what, err_text(err), hint);
	return 1;
}

static void pool_evict(void *ctx, const char *pool_name)
{
	nbd_pool_evict(ctx, pool_name);
	nvmf_pool_evict(pool_name);
	ublk_pool_evict(pool_name);
}

static void volume_evict(void *ctx, const struct uuid *volume_id)
{
	(void)ctx;
	nvmf_volume_evict(volume_id);
}

static void rooms_make(struct daemon *d)
{
	struct node_options node = {.rt = d->rt,
				    .cache_bytes = d->options.cache_bytes,
				    .no_discard = d->options.no_discard,
				    .replaces_soon =
					    d->options.replace_ns && d->options.replace_ns < 120 * NS_PER_S,
				    .name = d->options.node_name,
				    .boot_id = host_boot_id()};
	d->events = events_new(d->rt, EVENTS_CAPACITY);
	daemon_log_start(&d->options, d->rt, d->events);
	events_start(&d->options, d->events);
	d->engines = engines_new(d->rt);
	node.engines = d->engines;
	node.platform = files_platform(&d->options);
	meta_platform(&d->options, &node.platform);
	keys_platform(&d->options, d->rt, &node.platform);
	node.meta_is_shared = d->options.metastore != NULL;
	node.platform.copies_evict = copies_evict;
	node.cluster_secret = d->options.cluster_secret;
	node.cluster_tls = !d->options.cluster_tls_is_off;
	node.copy_timeout_ns = d->options.copy_timeout_ns;
	node.copy_grace_ns = d->options.copy_grace_ns;
	node.advertised_address = d->options.advertise;
	node.platform.certificates = certificates_list;
	node.zone = d->options.zone;
	node.default_zone = d->options.default_zone;
	node.volumes_max = limits_get()->volumes;
	node.cache_reserve_bytes = d->options.cache_bytes ? 0 : limits_get()->cache_reserve_bytes;
	node.connections_max = limits_get()->connections;
	node.replicas_max = limits_get()->replicas;
	node.fail_over_ns = d->options.fail_over_ns;
	node.platform.pool_evict = pool_evict;
	node.platform.volume_evict = volume_evict;
	node.platform.volumes_changed = nvmf_volumes_changed;
	node.platform.access_changed = nvmf_access_changed;
	d->node = node_new(&node);
	node_hold(d->node, "start", "Starting", "the daemon is starting", "");
	pools_hold(&d->options, d->node);
	managed_init(&d->options, d->node);
	d->manager =
		manager_new(&(struct manager_options){.node = d->node,
						      .replace_ns = d->options.replace_ns,
						      .overcommit_percent = d->options.overcommit_percent});
	d->api = api_new(d->node, d->manager, d->events);
	api_resources_set(d->api, limits_usage);
}

int daemon_run(const struct daemon_options *options)
{
	static struct daemon daemon;
	struct daemon *d = &daemon;
	static char stopping[] = "STOPPING=1";
	d->options = *options;
	d->rt = host_rt_new(&(struct host_options){.backend = options->io_backend,
						   .worker_threads = DAEMON_WORKERS,
						   .data_reactors = limits_get()->reactors,
						   .connections_max = limits_get()->connections});
	if (!d->rt) {
		fprintf(stderr, "oxbowd: cannot start: %s\n", host_rt_refusal());
		return 1;
	}
	rooms_make(d);
	signals_set(d->rt);
	int err = http_server_start(d->rt, d->api, d->options.socket_path, &d->http);
	if (err)
		return failed(d->options.socket_path, err, "choose another path with --socket");
	fiber_spawn_big(d->rt, "start", start_main, d);
	host_rt_run(d->rt);
	if (d->may_write) {
		fiber_spawn(d->rt, "stop", stop_main, d);
		host_rt_run(d->rt);
	}
	LOG_INFO("daemon.stopped", "stopped on request", F_U64("signal", (uint64_t)signalled));
	if (d->may_write)
		events_end();
	notify(stopping);
	return 0;
}
