/*
 * share_keeper.c: decides whether this node serves a share. See share.h.
 *
 * The volume's exclusive lease is the election and the fence (V13): every node that has the share staged asks for it when it is free, and one wins.
 * A wrong guess that the server is gone therefore costs a pause, never data.
 */
#include "csi_server/share.h"

#include "base/log.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

#define CALM_MS	  1000 /* between looks at the daemon, while the kernel is connected to the server */
#define URGENT_MS 100
#define RETRY_MS  3000
#define MOVE_MS	  8000
#define SETTLE_MS                                                                                            \
	2000 /* in which the manager has moved a leaving node's primary, and begun to move its replica */
#define RESTART_MS 20000 /* for the server's driver, or its node if that has announced a stop, to come back */

struct keeper {
	struct share *share;
	bool has_volume;     /* the file "serving" exists */
	bool is_retiring;    /* and giving the volume up has begun */
	bool has_offered;    /* the volume to other nodes, since this one went out of service */
	uint64_t generation; /* of the lease that this node took; 0: an earlier driver did */
	int64_t serve_ms;    /* no attempt to serve before that */
	int64_t displace_ms; /* nor to take a lease that another node holds */
	int64_t grow_ms;     /* nor to grow */
	int64_t offer_ms;    /* nor to offer the volume; 0: no other node is a better server */
	int64_t alone_ms;    /* since when the kernel has had no server; 0: it has one */
	int64_t down_ms; /* since when the holder of down_generation has taken no connection; 0: it does */
	uint64_t down_generation;
	struct js *
		admitted; /* the nodes that the running server may know as clients: an object with their ids for keys */
};

static const char *marker_path(struct csi_call *c, const struct share *s)
{
	return csi_text(c, "%s/serving", s->path);
}

static void share_put(struct csi_call *c, const struct share *s, struct js *body)
{
	csi_ask(c, "PUT",
		csi_text(c, "/v1/volumes/%s/share/%s", s->volume_id, csi_field(s->view, "this_node_id")),
		body);
}

/* Before a working server is ended: its clients get the answer to everything that it has done. */
static void server_drain(struct share *s)
{
	if (!nfs_server_runs(s))
		return;
	s->drains++;
	if (!share_drain_await(s, csi_now_ms() + SHARE_DRAIN_MS))
		LOG_WARN("csi.share_interrupted",
			 "the NFS server is stopped before every client has confirmed its answers",
			 F_STR("of", s->volume_id));
	shares_lock();
	s->is_serving = false;
	shares_unlock();
	s->drains--;
}

/* Afterwards nothing of this driver has the volume open. A volume that is still this node's may only be pausing for a move of its primary. */
static void server_end(struct csi_call *c, struct share *s, bool is_planned)
{
	const char *said = "";
	shares_lock();
	s->is_serving = s->has_disk_failed = false;
	shares_unlock_changed();
	if (!nfs_server_kill(s, csi_now_ms() + (is_planned ? MOVE_MS : SHARE_KILL_MS))) {
		LOG_WARN("csi.share_detached",
			 "the NFS server still waits for the volume, so its device is removed by force",
			 F_STR("of", s->volume_id));
		csi_try(c, SHARE_DETACH_WORDS(s), &said);
	}
	nfs_server_reap(s);
	while (s->disk_reads)
		usleep(10000);
	if (s->disk_fd >= 0)
		close(s->disk_fd);
	s->disk_fd = -1;
}

/* Gives the volume up. If that fails, it is to be called again. */
static void retire(struct csi_call *c, struct keeper *k, bool is_planned)
{
	struct share *s = k->share;
	const char *said = "";
	Csi__NodeUnstageVolumeRequest *q = CSI_NEW(c, node_unstage_volume_request);
	q->volume_id = s->volume_id;
	q->staging_target_path = s->request->staging_target_path;
	const int64_t began_ms = csi_now_ms();
	k->is_retiring = true;
	s->is_changing = true;
	if (is_planned)
		server_drain(s);
	server_end(c, s, is_planned);
	const int64_t ended_ms = csi_now_ms();
	csi_node_unstage(c, q, NULL);
	if (c->code) { /* something holds the mount, and the other nodes must not wait for that */
		c->code = CSI_OK;
		csi_try(c, SHARE_DETACH_WORDS(s), &said);
		umount2(q->staging_target_path, MNT_DETACH);
		csi_node_unstage(c, q, NULL);
	}
	if (c->code)
		return;
	csi_lease_unreserve(c, s->volume_id);
	c->code = CSI_OK; /* a reservation lapses by itself */
	unlink(marker_path(c, s));
	k->has_volume = k->is_retiring = false;
	LOG_INFO("csi.share_left", "this node no longer serves the volume over NFS",
		 F_STR("of", s->volume_id), F_U64("stop_ms", (uint64_t)(ended_ms - began_ms)),
		 F_U64("unstage_ms", (uint64_t)(csi_now_ms() - ended_ms)));
}

/* The locks of a node that was cut off would stay for the NFS lease, while its pods start elsewhere. A restart of the server frees them.
 * Notes the clients that the server has now. */
static bool has_lost_a_client(struct keeper *k)
{
	const struct js *clients = js_get(k->share->view, "clients");
	for (size_t i = 0; i < js_length(clients); i++) {
		const struct js *client = js_at(clients, i);
		if (nfs_server_admits(client))
			js_set_bool(k->admitted, csi_field(client, "node_id"), true);
		else if (js_true(js_get(client, "is_revoked")) && js_text(js_get(client, "address")) &&
			 js_get(k->admitted, csi_field(client, "node_id")))
			return true;
	}
	return false;
}

/* Takes the lease if it can be had, and starts the server; or starts it again. */
static void serve(struct csi_call *c, struct keeper *k)
{
	struct share *s = k->share;
	struct csi_host host = {.mapping = ""};
	if (csi_now_ms() < k->serve_ms)
		return;
	if (mknod(marker_path(c, s), S_IFREG | 0600, 0) != 0 && errno != EEXIST)
		csi_fail(c, CSI_INTERNAL, "cannot write to %s: %s", s->path, strerror(errno));
	const struct js *lease = csi_lease_reserve(c, s->volume_id, csi_node_here(c), false);
	if (!lease) {
		/* Another node was faster; or the primary is failing over, which needs no more than a moment. */
		bool is_lost = c->code == CSI_PRECONDITION &&
			       (!*csi_field(s->view, "server_id") || share_client(s, "server_id"));
		k->serve_ms = csi_now_ms() + 300;
		c->code = is_lost ? CSI_OK : CSI_UNAVAILABLE;
		if (!k->has_volume)
			unlink(marker_path(c, s));
		return;
	}
	k->has_volume = true;
	s->is_changing = true;
	js_free(k->admitted);
	k->admitted = js_object();
	has_lost_a_client(k);
	k->generation = csi_number(lease, "generation");
	server_drain(s);
	server_end(c, s, false);
	const int64_t began_ms = csi_now_ms();
	csi_share_disk_stage(c, s->request);
	const int64_t staged_ms = csi_now_ms();
	csi_mounts_read(c, &host);
	const struct csi_mount *disk = csi_mount_at(&host, s->request->staging_target_path);
	if (!disk || (s->disk_fd = open(disk->device, O_RDONLY | O_DIRECT | O_CLOEXEC)) < 0)
		csi_fail(c, CSI_INTERNAL, "cannot open the device of volume %s: %s", s->volume_id,
			 disk ? strerror(errno) : "it is not mounted");
	if (!c->code)
		nfs_server_start(c, s);
	k->serve_ms = csi_now_ms() + (c->code ? RETRY_MS : 500);
	if (c->code) {
		const struct csi_failure failure = csi_cleanup_begin(c);
		retire(c, k, false);
		csi_cleanup_end(c, failure);
		return;
	}
	shares_lock();
	s->is_serving = true;
	s->failure = CSI_OK;
	shares_unlock_changed();
	LOG_INFO("csi.share_serving", "this node serves the volume over NFS", F_STR("of", s->volume_id),
		 F_U64("generation", k->generation), F_U64("stage_ms", (uint64_t)(staged_ms - began_ms)),
		 F_U64("start_ms", (uint64_t)(csi_now_ms() - staged_ms)));
}

static void grow(struct csi_call *c, struct keeper *k)
{
	struct share *s = k->share;
	uint64_t size_bytes = csi_number(s->view, "size_bytes");
	if (csi_number(s->view, "file_system_bytes") >= size_bytes || csi_now_ms() < k->grow_ms)
		return;
	Csi__NodeExpandVolumeRequest *q = CSI_NEW(c, node_expand_volume_request);
	q->volume_id = s->volume_id;
	q->volume_path = s->request->staging_target_path;
	q->capacity_range = CSI_NEW(c, capacity_range);
	q->capacity_range->required_bytes = (int64_t)size_bytes;
	s->is_changing = true;
	csi_node_expand(c, q, CSI_NEW(c, node_expand_volume_response));
	struct js *body = js_object();
	js_set_u64(body, "file_system_bytes", size_bytes);
	share_put(c, s, body);
	k->grow_ms = c->code ? csi_now_ms() + RETRY_MS : 0;
	if (c->code) /* it is served all the same */
		c->code = CSI_UNAVAILABLE;
}

/* Another node holds the lease. Revokes it if that node is gone; the next step then finds the lease free. */
static void watch(struct csi_call *c, struct keeper *k, bool is_mounted)
{
	struct share *s = k->share;
	const struct js *server = share_client(s, "server_id");
	const char *state = csi_field(server, "state"), *address = csi_field(server, "address");
	bool is_online = strcmp(state, "online") == 0;
	int64_t now_ms = csi_now_ms();
	bool is_alone = k->alone_ms && now_ms - k->alone_ms > CALM_MS;
	int err = *address && (is_alone || !is_online) ? share_probe(address) : 0;
	if (!err || !k->down_ms || k->down_generation != csi_number(s->view, "generation"))
		k->down_ms = err ? now_ms : 0;
	k->down_generation = csi_number(s->view, "generation");

	/* A refusal comes from a kernel that runs, and whose pods may hold locks. A node that is online and unreachable may serve others; and
	 * one that this node has never reached may be behind a firewall. */
	bool is_dead = err && err != ECONNREFUSED && strcmp(state, "offline") == 0;
	bool is_overdue = err && now_ms - k->down_ms >= RESTART_MS &&
			  (!is_online || (err == ECONNREFUSED && is_mounted));
	if (is_dead || is_overdue) {
		if (csi_ask(c, "DELETE",
			    csi_text(c, "/v1/volumes/%s/lease?node=%s&keep_share=true", s->volume_id,
				     csi_field(server, "node_id")),
			    NULL))
			LOG_WARN("csi.share_fenced",
				 "the volume's NFS server is unreachable, so its lease was revoked",
				 F_STR("of", s->volume_id), F_STR("node", csi_field(server, "node")));
		k->serve_ms = 0;
		return;
	}
	/* The daemon displaces a holder that has rebooted, or never attached. */
	if (is_alone && (!err || is_online) && now_ms >= k->displace_ms) {
		k->displace_ms = now_ms + RETRY_MS;
		serve(c, k);
	}
	if (err && !k->has_volume)
		csi_fail(c, CSI_UNAVAILABLE, "node %s serves the volume, and is unreachable at %s: %s",
			 csi_field(server, "node"), address, strerror(err));
}

static bool has_better_server(const struct share *s)
{
	const struct js *clients = js_get(s->view, "clients");
	bool has_one = false;
	for (size_t i = 0; i < js_length(clients); i++) {
		const struct js *other = js_at(clients, i);
		has_one |= js_true(js_get(other, "is_in_service")) && !js_true(js_get(other, "is_revoked")) &&
			   *csi_field(other, "address") && strcmp(csi_field(other, "state"), "online") == 0;
	}
	const struct js *own = share_client(s, "this_node_id"); /* a restored metastore may lack it */
	return has_one && own && !js_true(js_get(own, "is_in_service"));
}

static void step(struct csi_call *c, struct keeper *k)
{
	struct share *s = k->share;
	const struct js *view = csi_ask(c, "GET", csi_text(c, "/v1/volumes/%s/share", s->volume_id), NULL);
	if (!view) /* what runs goes on */
		return;
	char *text = js_print(view, false); /* a copy that shares nothing with the call's memory */
	struct js *copy = js_load(text, strlen(text)), *old = s->view;
	bool is_news = !js_equal(copy, old);
	free(text);
	shares_lock();
	s->view = copy;
	bool is_mounted = s->is_mounted, has_disk_failed = s->has_disk_failed;
	k->alone_ms = s->is_connected ? 0 : k->alone_ms ? k->alone_ms : csi_now_ms();
	is_news ? shares_unlock_changed() : shares_unlock();
	js_free(old);
	has_disk_failed |=
		k->has_volume && csi_settings.files->is_broken(s->request->staging_target_path, false);

	const struct js *own = share_client(s, "this_node_id");
	const char *server_id = csi_field(view, "server_id");
	bool is_holder = strcmp(server_id, csi_field(view, "this_node_id")) == 0;
	bool is_revoked = js_true(js_get(own, "is_revoked"));
	/* A metastore that was restored shows an earlier generation, until the primary has corrected it. */
	bool is_fenced = !is_holder && csi_number(view, "generation") >= k->generation;
	bool gives_way = has_better_server(s);
	if (gives_way && *server_id && !is_holder)
		k->serve_ms = csi_now_ms() + RETRY_MS;
	/* Clients pause from the unmount here to the start there, and both would wait for a primary that moves or a disk that rebuilds. */
	if (!gives_way)
		k->offer_ms = 0;
	else if (!k->offer_ms || js_true(js_get(view, "replica_is_leaving")))
		k->offer_ms = csi_now_ms() + SETTLE_MS;
	bool offers = gives_way && !k->has_offered && (csi_now_ms() >= k->offer_ms || !nfs_server_runs(s));
	if (k->has_volume && (k->is_retiring || is_fenced || is_revoked || has_disk_failed || offers)) {
		k->has_offered = gives_way;
		retire(c, k, !is_fenced && !is_revoked && !has_disk_failed);
		if (gives_way)
			k->serve_ms = csi_now_ms() + RETRY_MS;
		return;
	}
	k->has_offered &= gives_way;
	if (is_revoked)
		return;

	const char *address = shares_listen(c);
	if (!js_text(js_get(own, "address")) || strcmp(csi_field(own, "address"), address) != 0 ||
	    strcmp(csi_field(own, "state"), "rebooted") == 0) {
		struct js *body = js_object();
		js_set_text(body, "address", address);
		share_put(c, s, body);
	} else if (c->code) {
		return;
	} else if (nfs_server_runs(s) && !has_lost_a_client(k)) {
		grow(c, k);
	} else if (k->has_volume || is_holder || !*server_id) {
		serve(c, k);
	} else {
		watch(c, k, is_mounted);
	}
}

void share_keep(struct share *s, const struct csi_outside *outside)
{
	struct keeper k = {.share = s};
	struct csi_call c = {.outside = outside};
	list_init(&c.memory);
	k.has_volume = access(marker_path(&c, s), F_OK) == 0;
	for (;;) {
		shares_lock();
		bool is_stopping = s->phase == SHARE_STOPPING;
		shares_unlock();
		if (is_stopping && !k.has_volume)
			break;
		c.code = CSI_OK;
		is_stopping ? retire(&c, &k, true) : step(&c, &k);
		s->is_changing = false;
		if (c.code)
			share_fail(s, c.code, "%s", c.message);
		csi_call_free(&c);
		if (is_stopping && !k.has_volume)
			break;

		int64_t now_ms = csi_now_ms();
		shares_lock();
		if (s->is_connected && !c.code)
			s->failure = CSI_OK;
		/* After a while without a server, there is no hurry any more. */
		bool is_calm = is_stopping ||
			       (!k.alone_ms ? s->is_connected : now_ms - k.alone_ms > 2L * RESTART_MS);
		const bool was_connected = s->is_connected;
		while ((s->phase == SHARE_STOPPING) == is_stopping && s->is_connected == was_connected &&
		       shares_wait(now_ms + (is_calm ? CALM_MS : URGENT_MS)))
			continue;
		shares_unlock();
	}
	js_free(k.admitted);
	csi_call_free(&c);
}
