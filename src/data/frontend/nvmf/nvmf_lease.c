/*
 * nvmf_lease.c: applies a volume's lease to NVMe hosts (V13). The token is the suffix of the host NQN.
 *
 * Every node refuses a revoked host, not only the primary, and with Do Not Retry: Linux then removes the controller
 * and fails the queued I/O, where one path that is merely inaccessible would make it wait for ever.
 */
#include "data/frontend/nvmf/nvmf_conn.h"

#include "base/lease_token.h"
#include "base/log.h"
#include "data/frontend/where.h"

#include <stdio.h>

static const char *reason_of(const struct nvmf_controller *ctrl, int err)
{
	struct uuid token;
	lease_token_split(ctrl->hostnqn, &token);
	if (err == OXE_REVOKED && lease_token_is_unleased(&token))
		return "another host has held the volume exclusively since this device was attached";
	if (err == OXE_REVOKED && uuid_is_nil(&token))
		return "the host was cut off from the volume; disconnect it, then run 'oxbow lease forget'";
	if (err == OXE_BUSY &&
	    !engines_lease_check(ctrl->server->engines, &ctrl->subsystem->volume_id, &token))
		return "another host writes to the volume, which is not declared shared";
	if (err == OXE_BUSY)
		return "another host holds the volume exclusively";
	if (err == OXE_REVOKED)
		return "the host's lease on the volume was revoked";
	return "the host's lease is newer than the one stored in the metastore";
}

static void revoked(void *ctx)
{
	nvmf_controller_end(ctx, "write access to the volume was revoked");
}

/* All paths of a host have one NQN, whatever addresses they come from. */
static struct engine_client client_of(struct nvmf_controller *ctrl)
{
	struct engine_client client = {.is_near = ctrl->is_near, .revoked = revoked, .ctx = ctrl};
	const size_t name_bytes = lease_token_split(ctrl->hostnqn, &client.token);
	client.host =
		(struct engine_host){.is_set = uuid_equal(&ctrl->subsystem->id, &ctrl->subsystem->volume_id),
				     .is_anonymous = uuid_is_nil(&client.token),
				     .id = engine_host_id(ctrl->hostnqn, name_bytes)};
	memcpy(client.host.address, ctrl->address, sizeof(ctrl->address));
	return client;
}

static int admit(struct nvmf_controller *ctrl)
{
	const struct engine_client client = client_of(ctrl);
	if (ctrl->engine)
		return engine_admit(ctrl->engine, &client);
	if (ctrl->away.info.read_only) /* a lease keeps nobody from a snapshot */
		return 0;
	if (engines_writer_verdict(ctrl->server->engines, &ctrl->subsystem->volume_id, &client) ==
	    ENGINE_WRITER_CUT_OFF)
		return OXE_REVOKED;
	return engines_lease_check(ctrl->server->engines, &ctrl->subsystem->volume_id, &client.token);
}

uint16_t nvmf_lease_check(struct nvmf_controller *ctrl, const char *peer)
{
	const struct where from = where_of(peer);
	snprintf(ctrl->address, sizeof(ctrl->address), "%.*s", (int)from.host_bytes, from.host);
	const struct engine_client client = client_of(ctrl);
	engines_lease_refresh(ctrl->server->engines, &ctrl->subsystem->volume_id, &client.token);
	engines_writer_refresh(ctrl->server->engines, &ctrl->subsystem->volume_id, &client);
	int err = admit(ctrl);
	ctrl->has_lease_checked = true;
	if (!err)
		return 0;
	const bool is_barred =
		err == OXE_BUSY && engines_bar(ctrl->server->engines, &ctrl->subsystem->volume_id, &client);
	ctrl->server->stats.hosts_refused++;
	LOG_WARN("nvmf.refused", "connection to the volume refused", F_STR("peer", peer),
		 F_STR("host", ctrl->hostnqn), F_STR("volume", nvmf_name(ctrl)),
		 F_STR("because",
		       is_barred ? "another cluster has taken the volume over" : reason_of(ctrl, err)));
	return err == OXE_NOTREADY ? NVME_STATUS_CONNECT_BUSY : NVME_STATUS_CONNECT_HOST | NVME_STATUS_DNR;
}

void nvmf_lease_review(struct nvmf_controller *ctrl)
{
	if (!ctrl->has_lease_checked) /* its Connect is still under way, and will check */
		return;
	int err = admit(ctrl);
	if (err)
		nvmf_controller_end(ctrl, reason_of(ctrl, err));
}
