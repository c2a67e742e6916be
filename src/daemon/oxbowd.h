/*
 * oxbowd.h: the daemon's parts: options, a log, files, and the wiring of rooms.
 *
 *     oxbowd_run.c      wires reactor, node, API, NBD; readiness to systemd; the end
 *     oxbowd_options.c  the command line
 *     oxbowd_limits.c   bounds on connections, requests and buffers (oxbowd_limits.h)
 *     oxbowd_cgroup.c   the memory and CPUs that the process's cgroup allows (oxbowd_cgroup.h)
 *     oxbowd_log.c      events as lines on stderr and into the ring
 *     oxbowd_events.c   events that outlive the process
 *     oxbowd_files.c    the data directory: lock, list of pools, the look around; what /proc says about us
 *     oxbowd_disks.c    what sysfs and udev say about block devices (oxbowd_disks.h)
 *     oxbowd_disk_watch.c  free space of the system disk; what smartctl says of the pools' disks (smart_report.h)
 *     oxbowd_load.c        the machine's use of CPU, memory and network
 *     oxbowd_listen.c   what the addresses that are served have in common: patience
 *     oxbowd_api.c      the API over TCP, and who may come in there
 *     oxbowd_audit.c    the audit trail's file
 *     oxbowd_sso.c      requests to the identity provider, and its signatures
 *     oxbowd_nbd.c      NBD's listeners: brought up, kept up
 *     oxbowd_nvmf.c     those of NVMe over TCP
 *     oxbowd_loopback.c hosts that 0.5.0 admitted on loopback without an entry
 *     oxbowd_ublk.c     block devices of this host: record, links, readiness
 *     oxbowd_meta.c     where the metastore is (oxbowd_meta.h)
 *     oxbowd_keys.c     where master keys come from
 *     oxbowd_kube.c     how the Kubernetes API server is reached
 *     oxbowd_cluster.c  the cluster that this node is one of: coming, going, who answers
 *     etcd/             an etcd that Oxbow manages (etcd/managed.h)
 *     oxbowd_certificates.c  reloading TLS files; when certificates expire
 *     oxbowd_copies.c   copies in this node's pools, for engines of others
 *     oxbowd_check.c    --check: a pool examined without a daemon
 */
#ifndef OXBOW_CMD_OXBOWD_H
#define OXBOW_CMD_OXBOWD_H

#include "control/api/api.h"
#include "control/meta/etcd/meta_etcd_http.h"
#include "control/meta/kubernetes/kube_client.h"
#include "control/node/node.h"
#include "data/frontend/nbd/nbd.h"
#include "data/frontend/nvmf/nvmf.h"
#include "host/host.h"

#define OPTION_LIST_MAX 16

struct pool_option {
	const char *name, *path;
	uint64_t size_bytes; /* of a file that is to be created; 0: the disk or file must exist */
};

struct daemon_options {
	const char *data_dir, *socket_path;
	const char *api[OPTION_LIST_MAX]; /* beside the socket */
	size_t api_count;
	const char *api_certificate, *api_key, *api_client_ca;
	bool api_insecure, api_optional;
	const char *nbd[OPTION_LIST_MAX], *nvme[OPTION_LIST_MAX], *scan[OPTION_LIST_MAX];
	const char *nvme_referrals[OPTION_LIST_MAX];
	size_t nbd_count, nvme_count, scan_count, nvme_referral_count;
	bool nbd_insecure, nvme_insecure, nvme_authenticated, nvme_listed_hosts, nvme_discover_snapshots;
	uint8_t nvme_dh_group; /* as struct nvmf_options has it */
	enum nvmf_tls_mode nvme_tls;
	struct nbd_tls_options tls;
	bool log_json;
	enum log_level log_level;
	uint64_t cache_bytes;
	unsigned reactors; /* 0: fitted to the process */
	enum host_backend io_backend;
	const char *ublk_links; /* directory */
	bool no_discard;
	const char *node_name;	    /* NULL: the host's */
	const char *cluster_secret; /* of copies behind NVMe; NULL: none */
	bool cluster_tls_is_off;
	uint64_t copy_timeout_ns, copy_grace_ns; /* 0: the usual */
	const char *advertise;			 /* "tcp:IP:PORT"; NULL: the first --nvme address */
	const char *zone;			 /* of this node; NULL: one of its own */
	const char *default_zone;		 /* as in struct node_options */
	uint64_t fail_over_ns, replace_ns;	 /* 0: the usual */
	uint32_t overcommit_percent;
	const char
		*metastore; /* "sqlite:PATH", "etcd:ENDPOINTS" or "kubernetes"; NULL: in the data directory */
	struct etcd_tls metastore_tls;
	struct kube_config kube;      /* server NULL: the metastore is not in Kubernetes */
	struct pool_option init_pool; /* path NULL: none */
	struct pool_option pools[OPTION_LIST_MAX];
	size_t pool_count;
	const char *master_key_files[OPTION_LIST_MAX], *master_key_command;
	size_t master_key_file_count;
	bool master_key_secrets;
	const char *master_key_namespace;   /* NULL: the pod's */
	struct kube_config master_key_kube; /* where those are */
	const char *check_path;		    /* NULL: run as a daemon */
	bool print_routes;
};

/* Fills everything, with defaults. Ends the process after --help, --version (0) or a mistake (2). */
void options_parse(int argc, char **argv, struct daemon_options *out);

/* Fills what no option gave from the service account. Returns NULL, or what is wrong. Blocks. */
char *kube_config_complete(struct kube_config *config);

/* Is one of them on another host, and spoken to without TLS? Among the records are secrets of hosts. */
#define ETCD_IN_THE_CLEAR "an etcd on another host requires TLS: use https://"
bool etcd_is_in_the_clear(const char *endpoints);

/* The sink: lines at the chosen level and above, info and above into the ring. `rt` runs on the calling thread. */
void daemon_log_start(const struct daemon_options *options, struct rt *rt, struct events *ring);

/* Keeps what comes into the ring in the data directory, and brings back what earlier processes left there. Right after the ring is made. */
void events_start(const struct daemon_options *options, struct events *ring);
/* Nothing is written there before this call. */
void events_store_start(struct rt *rt);
/* Once the reactor has ended: the last words. */
void events_end(void);

/* Makes the directory and takes its lock for the life of the process; ends the process with 1, saying who holds it. */
void data_dir_take(const char *path);
struct node_platform files_platform(const struct daemon_options *options);
/* A small file in the data directory: OXE_NOENT, or its text, to be free()d; and replaced whole and durably. Suspend. */
int files_load(const char *name, char **text);
int files_save(const char *name, const char *text);

/* Keeps the node from being ready until pools_start, called once the node has started, has opened or created the options' pools. */
void pools_hold(const struct daemon_options *options, struct node *node);
void pools_start(struct rt *rt);

/* What the target is to serve beside volumes. */
struct nvmf_foreign copies_start(const struct daemon_options *options, struct node *node, struct api *api);
/* For struct node_platform. */
void copies_evict(void *ctx, const struct uuid *pool_id);
/* What was given, else that of the cluster this node is one of, else NULL. Good until the next suspension. */
const char *cluster_secret(void);

/* For struct node_platform. */
void meta_platform(const struct daemon_options *options, struct node_platform *platform);

/* The same for master keys. If there is a source of them, the process dumps no core from then on. */
void keys_platform(const struct daemon_options *options, struct rt *rt, struct node_platform *platform);

struct certificate_files {
	const char *use, *ca_use;	    /* as in struct node_certificate */
	const char *certificate, *key, *ca; /* paths, or NULL */
	int (*reload)(void); /* in a fiber with a big stack; NULL: they are read for each connection */
};
/* In a fiber: follows these files from now on. */
void certificates_watch(const struct certificate_files *files);
/* For struct node_platform. */
size_t certificates_list(struct node_certificate out[NODE_CERTIFICATES_MAX]);

/* One address that is to be served. It holds back readiness under a name of its own until it stands. */
struct address_kind { /* all static text */
	const char *name, *hold, *reason, *failed_event;
	enum node_protocol protocol;
	int (*listen)(const char *address, const char **bound); /* suspends */
};

struct address {
	const struct address_kind *kind;
	struct node *node;
	const char *text; /* as it was asked for */
	char hold[32];
	bool is_optional; /* only the first attempt holds back readiness */
	enum { ADDRESS_TRYING, ADDRESS_BOUND, ADDRESS_DROPPED } state;
	struct address *earlier; /* that a node of a managed cluster had before */
};

/* The index is that among its kind. Does not suspend. */
void address_init(struct address *a, const struct address_kind *kind, struct node *node, const char *text,
		  size_t index);
/* Suspends until it stands, however long that takes, and tells the node. */
void address_bring_up(struct address *a, bool tls);
/* The node moves to `text`: ends the attempts at `latest` and the addresses before it. Returns whether one of them stands there already. */
bool address_supersede(struct address *latest, const char *text);

/* In a fiber: from now on the API's calls are recorded in the data directory. */
void audit_start(const struct daemon_options *options, struct api *api);
extern const struct api_sso_platform sso_platform;

struct http_server;
/* In a fiber: the same of the API over TCP. Before it returns nobody can make a token. */
void api_start(const struct daemon_options *options, struct node *node, struct api *api,
	       struct http_server *http);

/* For a managed cluster: the API on this IP address too, with the node's certificate; and that certificate anew. These two suspend. */
void api_cluster_listen(const char *address);
void api_cluster_reload(void);
/* The tokens by which the cluster's nodes call each other; "": none. Does not suspend. */
void api_cluster_admit(const char *token, const char *next_token);
bool api_cluster_is_listening(void);

/* In a fiber: starts to serve the addresses, and holds back readiness until each stands. */
void nbd_start(const struct daemon_options *options, struct node *node, struct engines *engines);
/* For struct node_platform. */
void nbd_pool_evict(void *ctx, const char *pool_name);

/* In a fiber: brings the block devices back that were attached, and holds back readiness until each serves. */
void ublk_start(const struct daemon_options *options, struct node *node, struct engines *engines);
void ublk_pool_evict(const char *pool_name);
/* For struct ublk_options: the file "ublk" in the data directory. */
int files_ublk_load(void *ctx, char **text);
int files_ublk_save(void *ctx, const char *text);

/* The same for NVMe over TCP. */
void nvmf_start(const struct daemon_options *options, struct node *node, struct engines *engines,
		struct api *api);
/* For a managed cluster, after nvmf_start: other machines reach the node at this IP address. Does not suspend. */
void nvmf_cluster_listen(const char *address);
void nvmf_stop(struct rt *rt);
void nvmf_pool_evict(const char *pool_name);
void nvmf_volume_evict(const struct uuid *volume_id);
void nvmf_volumes_changed(void *ctx);
void nvmf_secret_changed(void);
void nvmf_access_changed(void *ctx, const struct uuid *volume_id);

/* In a fiber, before nvmf_start: finds those hosts, and goes on to list them. Suspends. */
void loopback_hosts_start(const struct daemon_options *options, struct node *node, struct engines *engines);
/* For struct nvmf_options. */
bool loopback_host_is_being_listed(const char *subnqn, const char *hostnqn);

/* Runs a reactor of its own; the exit status: 0 clean, 1 problems or unreadable. */
int check_run(const struct daemon_options *options);

/* ---- oxbowd_zones.c ------------------------------------------------------------------------------------ */

/* As zone_read_fn in control/schedule/zone.h. Suspends. */
int zone_file_read(char *name, void **data, size_t *len_bytes);

/* ---- oxbowd_run.c -------------------------------------------------------------------------------------- */

/* Serves until a signal stops it; returns the exit status. Other threads still run then. */
int daemon_run(const struct daemon_options *options);

#endif
