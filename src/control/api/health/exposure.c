/* exposure.c: see exposure.h. */
#include "control/api/health/exposure.h"

#include "base/address.h"

#define HTTP "http://"

static bool is_beyond_loopback(const char *address)
{
	struct net_address a;
	return !(address_read(address, (struct address_form){.schemes = "http"}, &a) == 0 &&
		 address_is_loopback(&a));
}

struct js *exposures_own(const struct api *api)
{
	const struct node *n = api->node;
	const struct fact_node *own = node_facts(n) ? facts_node(node_facts(n), node_id(n)) : NULL;
	struct js *names = js_array();

	struct nvmf_stats nvme = {0};
	node_nvme_admission(n, &nvme);
	if (nvme.takes_clear_replication)
		js_push_text(names, !node_cluster_secret(n)   ? "no-cluster-secret"
				    : own && own->has_tls_off ? "replication-in-clear"
							      : "clear-replication-accepted");
	if (nvme.is_open)
		js_push_text(names, "any-nvme-host");

	struct nbd_stats nbd = {0};
	const struct node_address *addresses;
	const size_t count = node_addresses(n, &addresses);
	bool has_nbd = false;
	for (size_t i = 0; i < count; i++)
		has_nbd |= addresses[i].protocol == NODE_NBD && strncmp(addresses[i].text, "unix:", 5) != 0;
	if (has_nbd && node_nbd_stats(n, &nbd) && !nbd.requires_certificates)
		js_push_text(names, nbd.requires_tls ? "any-nbd-client" : "nbd-without-tls");

	bool has_http = false;
	for (size_t i = 0; i < js_length(api->urls); i++) {
		const char *url = js_text(js_at(api->urls, i));
		has_http |= strncmp(url, HTTP, strlen(HTTP)) == 0 && is_beyond_loopback(url);
	}
	if (has_http)
		js_push_text(names, "api-without-tls");
	return names;
}

struct js *exposures_of(const struct survey *s, const struct uuid *id)
{
	const struct node *n = s->api->node;
	if (uuid_equal(id, node_id(n)))
		return exposures_own(s->api);

	struct js *names = js_array();
	const struct js *said = js_get(elsewhere_answer(s->nodes, id), "exposures");
	for (size_t i = 0; i < js_length(said); i++)
		if (js_text(js_at(said, i)))
			js_push_text(names, js_text(js_at(said, i)));
	return names;
}
