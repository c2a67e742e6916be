/*
 * nvmf_gate.c: who may connect. A volume's list (nvmf_access.h) is read from its note whenever somebody asks to come in, so
 * what the pool says holds, and a list that cannot be read lets nobody in.
 *
 *     Connect     the list is read once the controller is known to the server: a change that comes later finds it, and ends it
 *     discovery   shows a volume to those it would let in
 *     a change    ends the associations of whoever would be refused now
 *
 * Every user of a machine can read its host's name in sysfs. So an entry that a node has made for its own host admits no other user by name.
 * If it has a key, another machine must show that key, or be a node that relays its root's connection.
 */
#include "data/frontend/nvmf/nvmf_conn.h"

#include "base/host_mask.h"
#include "base/lease_token.h"
#include "base/log.h"
#include "base/prng.h"

#include <stdio.h>

int nvmf_gate_read(struct nvmf_server *server, const struct uuid *volume_id, struct nvmf_access **out)
{
	uint8_t note[POOL_NOTE_BYTES_MAX];
	struct nvmf_access *access = mem_zalloc(sizeof(*access));
	uint32_t len_bytes;
	static_assert(NVMF_ACCESS_NOTE_MAX <= POOL_NOTE_BYTES_MAX, "it is one note");
	int err = nvmf_note_get(server, volume_id, POOL_NOTE_ACCESS, note, &len_bytes);
	if (err == 0)
		err = nvmf_access_decode(note, len_bytes, access);
	else if (err == OXE_NOENT)
		err = 0; /* the empty list */
	explicit_bzero(note, sizeof(note));
	if (err)
		nvmf_gate_free(access);
	else
		*out = access;
	return err;
}

void nvmf_gate_free(struct nvmf_access *access)
{
	nvmf_access_wipe(access);
	free(access);
}

/* How a list takes a host. */
struct admission {
	bool is_admitted;
	bool must_prove; /* itself, then */
	bool by_tls;	 /* the list has a key for it: it must come through TLS */
	const char *because;
};

enum nvmf_origin nvmf_origin_of(const struct nvmf_server *server, const struct rt_conn *conn)
{
	const char *local = rt_conn_local(conn), *peer = rt_conn_peer(conn);
	const bool is_near = where_is_near(local, peer);
	if (server->options.is_own_socket ? server->options.is_own_socket(local, peer, is_near) : is_near)
		return NVMF_FROM_ROOT;
	return is_near ? NVMF_FROM_OTHER_USER : NVMF_FROM_AFAR;
}

static bool is_being_listed(const struct nvmf_controller *ctrl)
{
	const struct nvmf_options *o = &ctrl->server->options;
	return ctrl->origin == NVMF_FROM_ROOT && o->is_being_listed &&
	       o->is_being_listed(ctrl->subnqn, ctrl->hostnqn);
}

static struct admission admission_of(const struct nvmf_controller *ctrl, const struct nvmf_access *access,
				     bool is_tls)
{
	const struct nvmf_server *server = ctrl->server;
	const struct nvmf_access_host *host = nvmf_access_find(access, ctrl->hostnqn);
	bool is_of_node = host && nvme_nqn_is_automatic(host->nqn);
	bool has_key = host && nvme_secret_is_set(&host->tls_key);
	for (const struct nvmf_access_host *h = NULL;
	     !host && (h = nvmf_access_next_attachment(access, ctrl->hostnqn, h));) {
		has_key = nvme_secret_is_set(&h->tls_key) &&
			  (has_key || !is_of_node); /* each of its attachments has one */
		is_of_node = true;
	}
	const bool needs_no_key =
		is_of_node && (ctrl->origin != NVMF_FROM_AFAR || server->options.admits_plaintext_nodes);
	struct admission a = {.because = "the host is not on the volume's access list",
			      .must_prove = host && nvme_secret_is_set(&host->secret),
			      .by_tls = has_key && !needs_no_key};
	if (host_name_is_masked(
		    ctrl->hostnqn)) /* a stored list may have such a name, which every log shows */
		a.because = "the host's name is a masked one";
	else if (a.by_tls && !is_tls)
		a.because = server->options.tls == NVMF_TLS_OFF
				    ? "this host must use TLS, which is disabled on this node (--nvme-tls)"
				    : "this host must use TLS";
	else if (a.must_prove || a.by_tls || server->options.authenticated_only)
		a.is_admitted = a.must_prove || (a.by_tls && (host || !server->options.authenticated_only));
	else if (!server->options.listed_only && nvmf_access_listed_count(access) == 0)
		a.is_admitted = true;
	else if (is_of_node && ctrl->origin == NVMF_FROM_OTHER_USER)
		a.because = "only root may connect as this node's own host";
	else
		a.is_admitted = host || is_of_node;
	return a;
}

static void log_refusal(const struct nvmf_controller *ctrl, const char *peer, const char *because)
{
	LOG_WARN("nvmf.refused", "connection to the volume refused", F_STR("peer", peer),
		 F_STR("host", ctrl->hostnqn), F_STR("volume", nvmf_name(ctrl)), F_STR("because", because));
}

static uint32_t forgotten_bit(const struct nvmf_server *server, const char *host, char masked[NVME_NQN_FIELD])
{
	snprintf(masked, NVME_NQN_FIELD, "%s", host);
	host_mask(masked, strlen(masked));
	return (uint32_t)(hash_bytes(masked, strlen(masked)) % (8 * sizeof(server->forgotten_hosts)));
}

static void refused_host_note(struct nvmf_server *server, const char *hostnqn)
{
	char host[NVME_NQN_FIELD], masked[NVME_NQN_FIELD];
	struct uuid token;
	snprintf(host, sizeof(host), "%.*s", (int)lease_token_split(hostnqn, &token), hostnqn);
	if (host_name_is_masked(host))
		return;
	for (uint32_t i = 0; i < NVMF_REFUSED_HOSTS_MAX; i++)
		if (strcmp(server->refused_hosts[i], host) == 0)
			return;
	/* Else whoever has read the event could push that host out, and leave a name of their own that looks the same. */
	char *oldest = server->refused_hosts[server->refused_host_count++ % NVMF_REFUSED_HOSTS_MAX];
	const uint32_t bit = forgotten_bit(server, oldest, masked);
	server->forgotten_hosts[bit / 8] |= (uint8_t)((*oldest != '\0') << bit % 8);
	memcpy(oldest, host, sizeof(host));
}

void nvmf_server_refused_walk(const struct nvmf_server *server, void (*fn)(void *ctx, const char *hostnqn),
			      void *ctx)
{
	char masked[NVME_NQN_FIELD];
	for (uint32_t i = 0; i < NVMF_REFUSED_HOSTS_MAX && *server->refused_hosts[i]; i++) {
		const uint32_t bit = forgotten_bit(server, server->refused_hosts[i], masked);
		fn(ctx, server->refused_hosts[i]);
		if (server->forgotten_hosts[bit / 8] >> bit % 8 & 1)
			fn(ctx, masked);
	}
}

uint16_t nvmf_gate_check(struct nvmf_controller *ctrl, const char *peer)
{
	struct nvmf_access *access;
	const bool is_awaited = is_being_listed(ctrl); /* first: its entry may come while the list is read */
	int err = nvmf_gate_read(ctrl->server, &ctrl->subsystem->volume_id, &access);
	if (err) {
		log_refusal(ctrl, peer, err_text(err));
		return NVME_STATUS_INTERNAL;
	}
	struct admission a = admission_of(ctrl, access, ctrl->is_tls);
	a.is_admitted |= is_awaited && nvmf_access_listed_count(access) == 0;
	nvmf_gate_free(access);
	ctrl->must_prove = a.must_prove;
	if (a.is_admitted)
		return 0;
	ctrl->server->stats.hosts_refused++;
	refused_host_note(ctrl->server, ctrl->hostnqn);
	log_refusal(ctrl, peer, a.because);
	return NVME_STATUS_CONNECT_HOST | NVME_STATUS_DNR;
}

bool nvmf_gate_shows(const struct nvmf_controller *ctrl, const struct uuid *volume_id, bool *by_tls)
{
	struct nvmf_server *server = ctrl->server;
	struct nvmf_access *access;
	if (nvmf_gate_read(server, volume_id, &access))
		return false;
	struct admission a = admission_of(ctrl, access, server->options.tls != NVMF_TLS_OFF);
	nvmf_gate_free(access);
	*by_tls = a.by_tls;
	return a.is_admitted;
}

/* A host that had nothing to prove when it came, and has now, comes again. One that has proved itself stays: its next
 * association needs the new secret. */
static void end_refused(struct nvmf_server *server, const struct uuid *volume_id,
			const struct nvmf_access *access)
{
	struct nvmf_controller *ctrl;
	list_for_each (ctrl, &server->controllers, link_in_server) {
		struct admission a = {0};
		if (!nvmf_is_volume(ctrl) || !uuid_equal(&ctrl->subsystem->volume_id, volume_id))
			continue;
		if (access) {
			a = admission_of(ctrl, access, ctrl->is_tls);
			a.is_admitted |= is_being_listed(ctrl) && nvmf_access_listed_count(access) == 0;
		}
		if (!a.is_admitted)
			nvmf_controller_end(ctrl,
					    a.by_tls ? "this host must now use TLS"
						     : "the host was removed from the volume's access list");
		else if (a.must_prove && !ctrl->must_prove)
			nvmf_controller_end(ctrl, "this host must now authenticate");
	}
}

void nvmf_server_access_changed(struct nvmf_server *server, const struct uuid *volume_id)
{
	struct nvmf_access *access = NULL;
	if (nvmf_gate_read(server, volume_id, &access))
		access = NULL;
	end_refused(server, volume_id, access);
	if (access)
		nvmf_gate_free(access);
	server->access_changes++;
	nvmf_server_changed(server);
}
