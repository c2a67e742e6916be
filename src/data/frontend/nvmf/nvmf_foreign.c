/*
 * nvmf_foreign.c: subsystems that are somebody else's (nvmf_foreign.h): who may have them, what they say of themselves, and I/O
 * commands handed on with their data.
 */
#include "data/frontend/nvmf/nvmf_conn.h"

#include "base/log.h"
#include "data/nvme/nvme_psk.h"
#include "data/nvme/nvme_vendor.h"

static void outdated_end(struct rt_timer *timer)
{
	struct nvmf_server *server = container_of(timer, struct nvmf_server, outdated);
	struct nvmf_controller *ctrl;
	uint64_t next_ns = UINT64_MAX;
	list_for_each (ctrl, &server->controllers, link_in_server) {
		if (ctrl->ends_ns > timer->deadline_ns)
			next_ns = u64_min(next_ns, ctrl->ends_ns);
		else if (ctrl->ends_ns)
			nvmf_controller_end(ctrl, "the cluster secret or the TLS setting changed");
	}
	if (next_ns != UINT64_MAX)
		timer_arm(server->rt, timer, next_ns);
}

static void outdate(struct nvmf_controller *ctrl)
{
	struct nvmf_server *server = ctrl->server;
	struct uuid node_id;
	if (ctrl->is_ending || ctrl->ends_ns)
		return;
	if (server->foreign.doubt)
		server->foreign.doubt(ctrl->foreign, NVMF_OUTDATED);
	if (nvme_nqn_to_node(ctrl->subnqn, &node_id) == 0)
		return;
	ctrl->ends_ns = rt_now_ns(server->rt) + NVMF_OUTDATED_NS;
	if (!server->outdated.heap_index) {
		timer_init(&server->outdated, outdated_end);
		timer_arm(server->rt, &server->outdated, ctrl->ends_ns);
	}
}

void nvmf_server_foreign_secret(struct nvmf_server *server, const char *secret)
{
	struct nvme_secret before = server->foreign_secret;
	struct nvmf_controller *ctrl;
	server->foreign_secret = server->foreign_tls_key = (struct nvme_secret){0};
	int err = secret ? nvme_secret_parse(secret, &server->foreign_secret) : 0;
	if (secret && !err)
		err = nvme_psk_of_cluster(&server->foreign_secret, &server->foreign_tls_key);
	assert(!err);
	bool has_changed = memcmp(&before, &server->foreign_secret, sizeof(before)) != 0;
	explicit_bzero(&before, sizeof(before));
	if (server->foreign.secret_set)
		server->foreign.secret_set(server->foreign.ctx, &server->foreign_secret);
	if (!has_changed)
		return;
	/* Nodes that took the new secret sooner have been failing, and must not wait for that. */
	memset(server->auth_failures, 0, sizeof(server->auth_failures));
	if (server->stats.controllers == 0)
		return;
	list_for_each (ctrl, &server->controllers, link_in_server) {
		if (!ctrl->foreign)
			continue;
		RT_CLAIM(ctrl->rt);
		/* One that has yet to prove itself would use another secret than its session was attached with. */
		const struct nvmf_conn *admin = ctrl->queues[NVME_ADMIN_QUEUE];
		if (secret ? !admin || !nvmf_auth_has_proved(admin) : ctrl->is_upgraded)
			nvmf_controller_end(ctrl, "the cluster secret changed");
		outdate(ctrl);
	}
}

void nvmf_server_foreign_tls_require(struct nvmf_server *server, bool is_required)
{
	struct nvmf_controller *ctrl;
	server->foreign.tls_required = is_required;
	list_for_each (ctrl, &server->controllers, link_in_server)
		if (is_required && ctrl->foreign && !ctrl->is_tls)
			outdate(ctrl);
}

void nvmf_foreign_init(struct nvmf_server *server, const struct nvmf_foreign *foreign)
{
	if (!foreign)
		return;
	server->foreign = *foreign;
	nvmf_server_foreign_secret(server, foreign->secret);
	server->foreign.secret = NULL; /* the text is the caller's */
}

bool nvmf_is_forwarded(const char *subnqn)
{
	struct uuid volume_id;
	return nvme_nqn_to_forward(subnqn, &volume_id) == 0;
}

bool nvmf_foreign_knows(const struct nvmf_server *server, const char *subnqn)
{
	const struct nvmf_foreign *f = &server->foreign;
	return f->knows && f->knows(f->ctx, subnqn);
}

/* ---- who may have them ------------------------------------------------------------------------------------------------------ */

static bool end_those_of(struct nvmf_server *server, const struct nvme_connect_data *data)
{
	struct nvmf_controller *ctrl = NULL;
	bool are_there = false;
	while ((ctrl = nvmf_controller_next(server, data->subnqn, ctrl))) {
		if (!ctrl->foreign || !nvmf_is_of_host(ctrl, data))
			continue;
		are_there = true;
		nvmf_controller_end(ctrl, "the same host reconnected");
	}
	return are_there;
}

/* Others may connect as the same host meanwhile: they are older, too. */
bool nvmf_foreign_end_older(struct nvmf_conn *c, const struct nvme_connect_data *data, uint64_t until_ns)
{
	while (!c->is_broken && end_those_of(c->server, data))
		if (!waitq_wait_until(&c->server->departures, until_ns))
			return false;
	return !c->is_broken;
}

static const char *why_not(const struct nvmf_controller *ctrl, const char *peer)
{
	const struct nvmf_server *server = ctrl->server;
	struct where where = where_of(peer);
	if (server->foreign.tls_required && !ctrl->is_tls)
		return "TLS is required, unless both nodes have --cluster-tls off";
	if (nvme_secret_is_set(&server->foreign_secret) || server->foreign.insecure)
		return NULL;
	if (!where_is_loopback(&where))
		return "the connection is from another machine and the cluster has no secret "
		       "(--cluster-secret-file)";
	return ctrl->origin == NVMF_FROM_ROOT ? NULL
					      : "the connection is another user's and the cluster has no "
						"secret (--cluster-secret-file)";
}

uint16_t nvmf_foreign_check(struct nvmf_controller *ctrl, const char *peer)
{
	const char *because = why_not(ctrl, peer);
	ctrl->must_prove = nvme_secret_is_set(&ctrl->server->foreign_secret);
	const struct where where = where_of(peer);
	if (!ctrl->must_prove && !ctrl->is_near && !where_is_loopback(&where) && ctrl->server->foreign.doubt)
		ctrl->server->foreign.doubt(ctrl->foreign, NVMF_UNPROVEN);
	if (!because)
		return 0;
	ctrl->server->stats.hosts_refused++;
	LOG_WARN("nvmf.refused", "connection to the subsystem refused", F_STR("peer", peer),
		 F_STR("host", ctrl->hostnqn), F_STR("subsystem", ctrl->subnqn), F_STR("because", because));
	return NVME_NO_RETRY(NVME_STATUS_CONNECT_HOST);
}

/* ---- what they say of themselves ---------------------------------------------------------------------------------------------- */

static uint64_t blocks_of(const struct nvmf_controller *ctrl)
{
	return ctrl->server->foreign.size_bytes(ctrl->foreign) / NVMF_FOREIGN_LBA;
}

static void put_controller(const struct nvmf_controller *ctrl, struct nvme_id_ctrl *w)
{
	nvmf_identify_common(ctrl, ctrl->server->foreign.model, &ctrl->foreign_id, w);
	w->oncs = le16_of(NVME_ONCS_DSM | NVME_ONCS_WRITE_ZEROES);
	w->vwc = NVME_VWC_FLUSH_ALL | NVME_VWC_PRESENT;
}

/* Without anything in it the namespace is inactive, which is said by zeroes. */
static void put_namespace(const struct nvmf_controller *ctrl, struct nvme_id_ns *w)
{
	uint64_t blocks = blocks_of(ctrl);
	if (blocks == 0)
		return;
	w->nsze = w->ncap = w->nuse = le64_of(blocks);
	w->lbaf[0].data_shift = (uint8_t)__builtin_ctz(NVMF_FOREIGN_LBA);
	w->dlfeat = NVME_DLFEAT_READ_ZEROES | NVME_DLFEAT_WZ_DEAC;
	memcpy(w->nguid, ctrl->foreign_id.b, sizeof(w->nguid));
}

static void put_descriptors(const struct nvmf_controller *ctrl, uint8_t *at)
{
	static const uint8_t csi = NVME_CSI_NVM;
	at = nvmf_identify_descriptor(at, NVME_NIDT_UUID, ctrl->foreign_id.b, sizeof(ctrl->foreign_id.b));
	nvmf_identify_descriptor(at, NVME_NIDT_CSI, &csi, sizeof(csi));
}

static uint16_t put(const struct nvmf_request *r, uint8_t cns)
{
	const struct nvmf_controller *ctrl = r->conn->controller;
	struct nvme_id_list *list = r->payload;
	bool is_one = le32_get(r->sqe.nsid) == 1;
	switch (cns) {
	case NVME_CNS_CONTROLLER:
		put_controller(ctrl, r->payload);
		return 0;
	case NVME_CNS_NAMESPACE:
		put_namespace(ctrl, r->payload);
		return is_one ? 0 : NVME_NO_RETRY(NVME_STATUS_INVALID_NAMESPACE);
	case NVME_CNS_NAMESPACE_DESCRIPTORS:
		put_descriptors(ctrl, r->payload);
		return is_one && blocks_of(ctrl) ? 0 : NVME_NO_RETRY(NVME_STATUS_INVALID_NAMESPACE);
	case NVME_CNS_ACTIVE_NAMESPACES:
		list->nsid[0] = le32_of(le32_get(r->sqe.nsid) == 0 && blocks_of(ctrl));
		return 0;
	case NVME_CNS_CSI_CONTROLLER: /* all zero: no limit */
		return 0;
	default:
		return NVME_NO_RETRY(NVME_STATUS_INVALID_FIELD);
	}
}

uint16_t nvmf_foreign_identify(struct nvmf_request *r)
{
	memset(r->payload, 0, NVME_IDENTIFY_BYTES);
	uint16_t status = put(r, le32_get(r->sqe.cdw10) & 0xff);
	r->answer_bytes = status ? 0 : NVME_IDENTIFY_BYTES;
	return status;
}

/* ---- commands ------------------------------------------------------------------------------------------------------------------ */

uint16_t nvmf_foreign_run(struct nvmf_request *r)
{
	const struct nvmf_controller *ctrl = r->conn->controller;
	uint32_t answer_bytes = 0;
	uint16_t status = ctrl->server->foreign.run(ctrl->foreign, &r->sqe, r->payload, r->command.data_bytes,
						    &answer_bytes, &r->result);
	assert(answer_bytes <= r->command.data_bytes);
	r->answer_bytes = r->command.data == NVMF_DATA_TO_HOST && !status ? answer_bytes : 0;
	return status;
}

bool nvmf_foreign_is_upgrade(const struct nvmf_request *r)
{
	const struct nvmf_conn *c = r->conn;
	const struct nvmf_foreign *f = &c->server->foreign;
	return r->sqe.opcode == NVME_VENDOR_UPGRADE && nvmf_is_of_node(c) && c->outstanding == 1 &&
	       f->can_upgrade && f->can_upgrade(c->controller->foreign, c->qid);
}

void nvmf_foreign_upgrade(struct nvmf_request *r)
{
	struct nvmf_conn *c = r->conn;
	c->controller->is_upgraded = true;
	if (c->qid == NVME_ADMIN_QUEUE)
		nvmf_keep_alive_set(c->controller, 0);
	nvmf_answer(r, 0);
	group_wait(&c->requests);
	nvmf_conn_hand_over(c);
	if (!c->is_broken)
		c->server->foreign.serve_upgraded(c->controller->foreign, c->qid, &c->link);
}
