/*
 * nvmf_path.c: controllers of volumes that another node serves (nvmf_paths.h).
 *
 *     a host connects here        the volume is served here: the controller has its engine, and the way is optimized
 *                                 it is not: the controller has none, says what is on record, and that the way is inaccessible. A command
 *                                 that comes all the same is answered so, and the host sends it again another way
 *     the volume comes here       such controllers get the engine as soon as it serves, and their hosts are told
 *     it leaves                   controllers with an engine end, and their hosts connect anew
 *
 * A controller never loses its engine and lives on. What a host has sent may be late: if it gave this way up, sent a write again another
 * way, and wrote something else over it, then the old one must not be carried out when the volume is back here. It comes to an
 * association that has ended.
 *
 * A host that does not look at the state of its ways would take "inaccessible" for a broken disk. So it gets an I/O queue only where
 * the volume is served, and tries again until then (nvmf_controller_join).
 */
#include "data/frontend/nvmf/nvmf_conn.h"

#include "base/log.h"
#include "data/export/engine_route.h"

#define WAIT_STEP_NS (NS_PER_S / 2)
#define RETRY_MIN_NS (10 * NS_PER_MS)

/* ---- what is known of them -------------------------------------------------------------------------------------------------- */

bool nvmf_path_find(const struct nvmf_server *server, const struct uuid *volume_id,
		    struct nvmf_path_volume *out)
{
	const struct nvmf_paths *p = &server->paths;
	return p->find && p->find(p->ctx, volume_id, out);
}

bool nvmf_path_find_snapshot(const struct nvmf_server *server, const struct uuid *snapshot_id,
			     struct nvmf_path_volume *out)
{
	const struct nvmf_paths *p = &server->paths;
	return p->find_snapshot && p->find_snapshot(p->ctx, snapshot_id, out);
}

static bool is_snapshot(const struct nvmf_subsystem *s)
{
	return !uuid_equal(&s->id, &s->volume_id);
}

int nvmf_note_get(struct nvmf_server *server, const struct uuid *volume_id, enum pool_note_kind kind,
		  void *data, uint32_t *len_bytes)
{
	struct nvmf_path_volume known;
	return nvmf_path_find(server, volume_id, &known)
		       ? server->paths.note_get(server->paths.ctx, volume_id, kind, data, len_bytes)
		       : engines_note_get(server->engines, volume_id, kind, data, len_bytes);
}

/* A volume that moves between machines has its reservation for good: that this one was switched off says nothing of the others. */
struct uuid nvmf_boot_of(const struct nvmf_server *server, const struct uuid *volume_id)
{
	struct nvmf_path_volume known;
	return nvmf_path_find(server, volume_id, &known) ? (struct uuid){0} : server->options.boot_id;
}

/* ---- the volume comes here ---------------------------------------------------------------------------------------------------- */

static struct nvmf_controller *next_away(const struct nvmf_subsystem *s)
{
	struct nvmf_controller *ctrl;
	list_for_each (ctrl, &s->controllers, link_in_subsystem)
		if (!ctrl->engine && !ctrl->is_ending)
			return ctrl;
	return NULL;
}

static bool is_awaited(const struct nvmf_subsystem *s)
{
	const struct nvmf_controller *ctrl = next_away(s);
	return ctrl && ctrl->away.is_home;
}

static int wait_until_served(const struct nvmf_subsystem *s, struct engine *e)
{
	int err;
	do
		err = engine_wait(e, rt_now_ns(s->server->rt) + WAIT_STEP_NS);
	while (err == OXE_TIMEOUT && is_awaited(s));
	return err;
}

/* Who has a reservation is known before anybody passes. */
static int engine_take(struct nvmf_subsystem *s, struct engine **out)
{
	engines_await(s->server->engines, &s->volume_id);
	int err = is_snapshot(s) ? engine_open_id(s->server->engines, &s->id, out)
				 : engine_open_volume(s->server->engines, &s->id, out);
	if (err)
		return err;
	err = wait_until_served(s, *out);
	if (!err)
		err = nvmf_fence_read(s, *out);
	if (err)
		engine_close(*out);
	return err;
}

static void arrive(struct nvmf_controller *ctrl, struct engine *e)
{
	ctrl->engine = e;
	nvmf_controller_place(ctrl);
	nvmf_lease_review(ctrl);
	ctrl->ana_changes++;
	nvmf_event_raise(ctrl, NVMF_EVENT_ANA);
	nvmf_tell_size(ctrl);
}

/* An engine each, as the engine room counts who has a volume open. */
static int arrive_all(struct nvmf_subsystem *s, uint64_t *count)
{
	struct nvmf_controller *ctrl;
	struct engine *e;
	int err = 0;
	while (!err && is_awaited(s)) {
		err = engine_take(s, &e);
		ctrl = err ? NULL : next_away(s);
		if (ctrl)
			arrive(ctrl, e);
		else if (!err)
			engine_close(e);
		nvmf_fence_forget(s);
		*count += ctrl != NULL;
	}
	return err;
}

static void await_main(void *arg)
{
	struct nvmf_subsystem *s = arg;
	struct nvmf_server *server = s->server;
	char id[UUID_TEXT_LEN + 1];
	uint64_t count = 0, retry_ns = RETRY_MIN_NS;
	while (arrive_all(s, &count) && is_awaited(s)) {
		waitq_wait_until(&server->changes, rt_now_ns(server->rt) + retry_ns);
		retry_ns = u64_min(2 * retry_ns, WAIT_STEP_NS);
	}
	if (count)
		LOG_INFO("nvmf.arrived", "the volume is now served on this node; waiting hosts were notified",
			 F_STR("volume", uuid_format(&s->id, id)), F_U64("hosts", count));
	s->is_awaited = false;
	waitq_wake_all(&server->departures); /* and who waits for an I/O queue */
	nvmf_subsystem_put(s);
	group_done(&server->fibers);
}

void nvmf_path_look(struct nvmf_controller *ctrl)
{
	struct nvmf_subsystem *s = ctrl->subsystem;
	if (ctrl->is_ending)
		return;
	if (is_snapshot(s) ? !nvmf_path_find_snapshot(ctrl->server, &s->id, &ctrl->away)
			   : !nvmf_path_find(ctrl->server, &s->id, &ctrl->away)) {
		nvmf_controller_end(ctrl, "the volume no longer exists");
		return;
	}
	nvmf_lease_review(ctrl);
	nvmf_tell_size(ctrl);
	if (!ctrl->away.is_home || s->is_awaited)
		return;
	s->is_awaited = true;
	s->users++;
	group_add(&s->server->fibers, 1);
	fiber_spawn(s->server->rt, "nvmf-path", await_main, s);
}
