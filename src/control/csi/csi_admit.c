/*
 * csi_admit.c: keeps a volume's list of allowed NVMe hosts equal to the nodes that have it staged (docs/csi.md).
 *
 * The driver connects as HOST_PREFIX NODE-ID ":" RANDOM. The node's id lets any driver remove the entry of a node that is gone. The random part
 * keeps the name from being guessed, which is all the protection there is on a kernel without DH-HMAC-CHAP.
 *
 * A node adds its entry only while it holds a lease on the volume. Entries that others made are never touched.
 */
#include "control/csi/csi_host.h"

#include "base/log.h"

#include <stdatomic.h>

#define HOST_PREFIX "nqn.2026-11.dev.oxbow:csi:" /* NVME_NQN_CSI_PREFIX: 'oxbow attach' leaves it alone */
#define HOSTS_LEAVE 8u /* entries of a shared volume that may be stale before they are looked at */

/* The kernel's list of connect options does not tell: older ones name dhchap_secret even if they were built without it. */
static bool kernel_authenticates(struct csi_call *c)
{
	enum { GREP_FOUND, GREP_FOUND_NOTHING };
	static atomic_bool is_known_to;
	const char *said = "";
	if (is_known_to)
		return true;
	csi_try(c, CSI_WORDS("modprobe", "-q", "nvme-tcp"), &said);
	int status = csi_try(c, CSI_WORDS("grep", "-qF", "nvme_auth_negotiate", "/proc/kallsyms"), &said);
	if (status > GREP_FOUND_NOTHING) /* a kernel without a symbol table */
		status = csi_try(c, CSI_WORDS("grep", "-qF", "dhchap_secret", "/dev/nvme-fabrics"), &said);
	if (status == GREP_FOUND)
		is_known_to = true;
	return status == GREP_FOUND;
}

static const struct js *hosts_of(struct csi_call *c, const char *volume_id)
{
	return js_get(csi_find(c, csi_text(c, "/v1/volumes/%s/hosts", volume_id)), "hosts");
}

/* The id of the node whose driver made this entry; NULL: no driver did. */
static const char *node_of(struct csi_call *c, const struct js *host)
{
	const char *nqn = csi_field(host, "nqn");
	return csi_has_prefix(nqn, HOST_PREFIX)
		       ? csi_text(c, "%.*s", UUID_TEXT_LEN, nqn + strlen(HOST_PREFIX))
		       : NULL;
}

/* Where hosts must be listed, the list that is left empty admits nobody. */
static void host_remove(struct csi_call *c, const char *volume_id, const struct js *host)
{
	csi_ask_or(c, "DELETE",
		   csi_text(c, "/v1/volumes/%s/hosts/%s?to_anyone=true", volume_id,
			    csi_escape(c, csi_field(host, "nqn"))),
		   NULL, 404);
}

struct csi_admission csi_admit(struct csi_call *c, const char *volume_id, const char *node_id, bool is_shared)
{
	struct csi_admission admission = {0};
	const struct js *target = csi_ask(c, "GET", csi_text(c, "/v1/nvme?volume=%s", volume_id), NULL);
	if (!js_true(js_get(target, "is_served")))
		return admission;
	const struct js *hosts = hosts_of(c, volume_id);
	bool is_required = js_true(js_get(target, "requires_listing"));
	for (size_t i = 0; i < js_length(hosts); i++)
		is_required |= node_of(c, js_at(hosts, i)) != NULL;
	if (!is_required || c->code)
		return admission;
	if (!csi_settings.host_secret) {
		csi_fail(c, CSI_INTERNAL,
			 "the driver cannot store its NVMe identity beside its socket: see its log");
		return admission;
	}

	/* Displaced nodes could not remove their entries. The holders are read after the list, so a node that has just come is among them. */
	admission.host_nqn = csi_text(c, HOST_PREFIX "%s:%s", node_id, csi_settings.host_tag);
	if (js_length(hosts) > (is_shared ? HOSTS_LEAVE : 0)) {
		const struct js *holders = js_get(
			csi_ask(c, "GET", csi_text(c, "/v1/volumes/%s/lease", volume_id), NULL), "holders");
		for (size_t i = 0; i < js_length(hosts); i++) {
			const char *node = node_of(c, js_at(hosts, i));
			if (node && !csi_element(holders, "node_id", node))
				host_remove(c, volume_id, js_at(hosts, i));
		}
	}

	struct js *body = js_object();
	if (kernel_authenticates(c)) {
		js_set_text(body, "secret", csi_settings.host_secret);
		admission.secret_file = csi_settings.host_secret_file;
	} else if (!c->code) {
		LOG_INFO("csi.unauthenticated",
			 "this kernel has no NVMe authentication, so the volume admits this node by its name "
			 "alone",
			 F_STR("of", volume_id));
		/* The entry may be from before a reboot into this kernel, and would keep its secret. */
		const struct js *own = csi_element(hosts, "nqn", admission.host_nqn);
		if (js_true(js_get(own, "has_secret")))
			js_set_bool(body, "name_only", true);
	}
	csi_ask(c, "PUT",
		csi_text(c, "/v1/volumes/%s/hosts/%s", volume_id, csi_escape(c, admission.host_nqn)), body);
	return admission;
}

void csi_admission_end(struct csi_call *c, const char *volume_id, const char *node)
{
	const struct js *hosts = hosts_of(c, volume_id), *nodes = NULL;
	for (size_t i = 0; i < js_length(hosts); i++) {
		const char *node_id = node_of(c, js_at(hosts, i));
		if (!node_id)
			continue;
		if (!nodes)
			nodes = js_get(csi_ask(c, "GET", "/v1/nodes", NULL), "nodes");
		const struct js *its = csi_element(nodes, "id", node_id);
		bool is_meant = !node ? js_true(js_get(its, "is_this"))
				      : !*node || !its || strcmp(csi_field(its, "name"), node) == 0;
		if (is_meant)
			host_remove(c, volume_id, js_at(hosts, i));
	}
}
