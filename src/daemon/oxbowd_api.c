/*
 * oxbowd_api.c: the API beyond the unix socket: its list of tokens in the data directory, and the addresses it is asked for on. The unix socket answers before
 * any of this (oxbowd.c).
 */
#include "oxbowd.h"

#include "base/log.h"
#include "control/api/http/http_server.h"
#include "daemon/etcd/etcd_host.h"
#include "daemon/oxbowd_limits.h"

#include <stdio.h>

static struct http_server *server;
static struct api *served_api;
static struct http_tls_files tls;

static int store_load(void *ctx, char **text)
{
	(void)ctx;
	return files_load("tokens", text);
}

static int store_save(void *ctx, const char *text)
{
	(void)ctx;
	return files_save("tokens", text);
}

static void store_changed(void *ctx, const struct tokens *tokens)
{
	(void)ctx;
	http_server_tokens(server, tokens);
}

static const struct api_token_store store = {
	.load = store_load, .save = store_save, .changed = store_changed};

/* ---- addresses ------------------------------------------------------------------------------------------------------- */

struct work {
	enum http_service service;
	const char *address, *bound;
	int err;
};

static void listen_work(void *arg)
{
	struct work *w = arg;
	w->err = http_server_listen(server, w->service, w->address + strlen("tcp:"), &w->bound);
}

/* Looking up a name may take its time. */
static int service_listen(enum http_service service, const char *address, const char **bound)
{
	struct work w = {.service = service, .address = address};
	rt_offload(listen_work, &w);
	*bound = w.bound;
	if (w.err)
		return w.err;
	char url[200];
	snprintf(url, sizeof(url), "http%s://%s/", tls.certificate || service == HTTP_CLUSTER ? "s" : "",
		 w.bound + strlen("tcp:"));
	api_url_add(served_api, url);
	LOG_INFO("api.listening", "listening for API requests", F_STR("address", w.bound));
	return 0;
}

static int api_listen(const char *address, const char **bound)
{
	return service_listen(HTTP_CONFIGURED, address, bound);
}

static const struct address_kind kind = {
	.name = "the API",
	.hold = "api",
	.reason = "ApiNotListening",
	.failed_event = "api.listen_failed",
	.protocol = NODE_API,
	.listen = api_listen,
};

static void listener_main(void *arg)
{
	address_bring_up(arg, false);
}

static void listeners_start(const struct daemon_options *o, struct node *node)
{
	static struct address addresses[OPTION_LIST_MAX];
	for (size_t i = 0; i < o->api_count; i++) {
		address_init(&addresses[i], &kind, node, o->api[i], i);
		addresses[i].is_optional = o->api_optional;
		fiber_spawn(node_rt(node), "api-listener", listener_main, &addresses[i]);
	}
}

static void reload_work(void *arg)
{
	const char *file;
	*(int *)arg = http_server_tls_reload(server, HTTP_CONFIGURED, &tls, &file);
}

static int tls_reload(void)
{
	int err;
	rt_offload(reload_work, &err);
	return err;
}

/* ---- in a managed cluster ------------------------------------------------------------------------------------------------- */

static struct {
	struct node *node;
	char address[ETCD_ADDRESS_SIZE];
	struct address *latest;
	bool has_service, is_listening;
} cluster;

static int cluster_listen(const char *address, const char **bound)
{
	int err = service_listen(HTTP_CLUSTER, address, bound);
	cluster.is_listening |= !err;
	return err;
}

static void cluster_tls_work(void *arg)
{
	const char *file;
	char *path = etcd_host_path("api.pem");
	const struct http_tls_files files = {path, path};
	int *err = arg;
	*err = cluster.has_service ? http_server_tls_reload(server, HTTP_CLUSTER, &files, &file)
				   : http_server_remote(server, HTTP_CLUSTER, &files, &file);
	free(path);
}

static int cluster_tls_load(void)
{
	int err;
	rt_offload(cluster_tls_work, &err);
	if (err)
		LOG_ERROR("api.tls_unusable",
			  "the API cannot use this node's certificate from the cluster's CA", F_ERR(err));
	return err;
}

void api_cluster_listen(const char *address)
{
	static struct address_kind cluster_kind;
	char text[ETCD_URL_SIZE];
	if (strcmp(cluster.address, address) == 0)
		return;
	if (cluster_tls_load() != 0)
		return;
	snprintf(cluster.address, sizeof(cluster.address), "%s", address);
	cluster.has_service = true;
	cluster.is_listening =
		address_supersede(cluster.latest, etcd_url("tcp:", address, CLUSTER_API_PORT, text));
	if (cluster.is_listening)
		return;
	cluster_kind = kind;
	cluster_kind.listen = cluster_listen;
	struct address *a = mem_alloc(sizeof(*a)); /* listeners are never closed */
	address_init(a, &cluster_kind, cluster.node, mem_strdup(text), OPTION_LIST_MAX);
	a->earlier = cluster.latest;
	cluster.latest = a;
	a->is_optional = true;
	fiber_spawn(node_rt(cluster.node), "api-listener", listener_main, a);
}

void api_cluster_reload(void)
{
	if (cluster.has_service)
		cluster_tls_load();
}

void api_cluster_admit(const char *token, const char *next_token)
{
	http_server_nodes_admit(server, token, next_token);
}

bool api_cluster_is_listening(void)
{
	return cluster.is_listening;
}

/* ---- start ---------------------------------------------------------------------------------------------------------------- */

void api_start(const struct daemon_options *o, struct node *node, struct api *api, struct http_server *http)
{
	tls = (struct http_tls_files){o->api_certificate, o->api_key, o->api_client_ca};
	const char *file;
	server = http;
	served_api = api;
	cluster.node = node;
	api_jobs_fit(api, limits_get()->memory_bytes);
	(void)api_tokens_open(api, &store); /* it has said why */
	api_tokens_share_start(api);
	api_sso_start(api, &sso_platform);
	if (!o->api_count)
		return;
	int err = http_server_remote(server, HTTP_CONFIGURED, &tls, &file);
	if (!err) {
		certificates_watch(&(struct certificate_files){"api", "api-ca", tls.certificate, tls.key,
							       tls.client_ca, tls_reload});
		listeners_start(o, node);
		return;
	}
	LOG_ERROR("api.tls_unusable", "cannot serve the API over TCP: a TLS file is unusable",
		  F_STR("file", file), F_ERR(err));
	node_hold(node, "api", "ApiNotServing", "cannot serve the API over TCP: a TLS file is unusable",
		  "see 'oxbow events', correct --api-cert, --api-key and --api-ca, and restart");
}
