/*
 * ublk_server.c: attachments, kept as wanted; see ublk.h.
 *
 *     attach    record it -> keeper: engine, device made (number recorded), started -> serving
 *     detach    record that it is leaving -> keeper: device stopped, deleted, engine closed -> record without it
 *     start     record -> keepers; a keeper finds its device by the mark and takes it as it is: orphaned: recovered;
 *               made and never started, or stopped: deleted, and made anew; none: made
 *
 * A keeper is level-triggered: it looks at what is there and what is wanted, does the next thing, and when that fails says why
 * and tries again, less and less often. Only the first try of an attach ends the attachment: nobody relied on it yet.
 */
#include "base/err.h"
#include "base/log.h"
#include "data/export/engine_route.h"
#include "data/frontend/ublk/ublk.h"
#include "data/frontend/ublk/ublk_device.h"
#include "data/frontend/ublk/ublk_record.h"

#include <stdio.h>

#define BUDGET_BYTES	  (64 * MiB)
#define SHARD_LEAST_BYTES (16 * MiB)
#define RETRY_MIN_NS	  (2 * NS_PER_MS)
#define RETRY_MAX_NS	  NS_PER_S
#define RECOVER_MAX_NS	  (10 * NS_PER_S) /* in one try; the next follows */
#define SAY_AFTER_NS	  (5 * NS_PER_S)  /* pools take their time to open */
/* Of a mirror that serves nothing yet: in one try; and how soon the end of the attachment is noticed meanwhile. */
#define SERVED_WITHIN_NS (5 * NS_PER_S)
#define SERVED_STEP_NS	 (NS_PER_S / 10)

struct ublk_server {
	struct rt *rt;
	struct engines *engines;
	struct ublk_options options;
	struct shard *shards;
	struct list attachments;
	struct rt_group keepers;
	struct fmutex saving;
	struct waitq any_changed;
	int start_err;
	bool stopping;
};

struct attachment {
	struct list link; /* in attachments, until it has ended */
	struct ublk_server *server;
	struct ublk_info info;
	struct waitq changed;
	struct ublk_device device;
	const char *said;    /* what of its state was last put into the log */
	const char *refusal; /* why every request fails; NULL: they do not */
	bool has_content;
	struct engine_content content;		   /* what the caches above the device belong to */
	struct uuid unleased_token;		   /* and since when, if it has no lease */
	bool leaving, is_trial, ended, is_unsaved; /* is_unsaved: the record has another name or content */
	bool has_engine_news;
	/* The name by which it was attached again, until that is linked. */
	char asked_name[ENGINE_EXPORT_NAME_MAX + 1];
	char trouble[ENGINE_WHY_SIZE]; /* why the last engine had no primary; "": that was not the cause */
	int trial_err;
	uint32_t users; /* calls that wait for it: who comes last frees */
};

const char *ublk_state_name(enum ublk_state state)
{
	static const char *const names[] = {"starting", "serving", "waiting", "leaving"};
	return names[state];
}

/* ---- attachments ------------------------------------------------------------------------------------------------------- */

static void attachment_changed(struct attachment *a)
{
	waitq_wake_all(&a->changed);
	waitq_wake_all(&a->server->any_changed);
}

#define LINK_TAKEN_MESSAGE                                                                                   \
	"the link with this volume's name belongs to another device: use this device's path"

static void state_set(struct attachment *a, enum ublk_state state, const char *message)
{
	const bool is_link_news = !*message && state == UBLK_SERVING && a->info.is_link_taken;
	a->info.state = state;
	snprintf(a->info.message, sizeof(a->info.message), "%s", is_link_news ? LINK_TAKEN_MESSAGE : message);
	if (!*message)
		a->said = "";
	attachment_changed(a);
}

/* The same, and into the log, once. `message` is static text. */
static void state_say(struct attachment *a, enum ublk_state state, const char *message)
{
	state_set(a, state, message);
	if (strcmp(message, a->said) == 0)
		return;
	a->said = message;
	LOG_WARN("ublk.waiting", message, F_UUID("volume", &a->info.id), F_STR("name", a->info.name),
		 F_I64("number", a->info.number == UBLK_NO_NUMBER ? -1 : (int64_t)a->info.number));
}

static struct attachment *attachment_find(const struct ublk_server *s, const struct uuid *id)
{
	struct attachment *a;
	list_for_each (a, &s->attachments, link)
		if (uuid_equal(&a->info.id, id))
			return a;
	return NULL;
}

static struct attachment *attachment_new(struct ublk_server *s, const struct ublk_line *line)
{
	struct attachment *a = mem_zalloc(sizeof(*a));
	a->server = s;
	a->info = (struct ublk_info){.id = line->id,
				     .volume_id = line->volume_id,
				     .token = line->token,
				     .number = line->number == RT_NBD_ANY_NUMBER ? UBLK_NO_NUMBER
										 : line->number,
				     .is_nbd = rt_blk_is_nbd(line->number),
				     .state = UBLK_STARTING};
	memcpy(a->info.name, line->name, sizeof(a->info.name));
	a->leaving = line->leaving;
	a->has_content = line->has_content;
	a->content = line->content;
	a->unleased_token = line->unleased_token;
	a->said = "";
	waitq_init(&a->changed);
	ublk_device_init(&a->device, &a->changed);
	list_add_tail(&s->attachments, &a->link);
	return a;
}

static void attachment_release(struct attachment *a)
{
	if (--a->users == 0)
		free(a);
}

/* The number that it had, or any of its driver. */
static uint32_t number_wanted(const struct attachment *a)
{
	static_assert(UBLK_NO_NUMBER == RT_BLK_ANY_NUMBER, "one stands for the other");
	return a->info.is_nbd && a->info.number == UBLK_NO_NUMBER ? RT_NBD_ANY_NUMBER : a->info.number;
}

static int record_save(struct ublk_server *s)
{
	struct text text = {0};
	struct attachment *a;
	fmutex_lock(&s->saving);
	ublk_record_begin(&text);
	list_for_each (a, &s->attachments, link) {
		struct ublk_line line = {.id = a->info.id,
					 .volume_id = a->info.volume_id,
					 .token = a->info.token,
					 .number = number_wanted(a),
					 .leaving = a->leaving,
					 .has_content = a->has_content,
					 .content = a->content,
					 .unleased_token = a->unleased_token};
		memcpy(line.name, a->info.name, sizeof(line.name));
		ublk_record_add(&text, &line);
	}
	int err = s->options.record_save(s->options.ctx, text_get(&text));
	fmutex_unlock(&s->saving);
	text_free(&text);
	if (err)
		LOG_ERROR("ublk.record_failed", "cannot save the list of attached devices", F_ERR(err));
	return err;
}

/* ---- the engine under a device ------------------------------------------------------------------------------------------- */

/* After a reboot, another device may have the recorded number, and the link. */
static bool number_is_anothers(const struct attachment *a)
{
	const struct attachment *other;
	list_for_each (other, &a->server->attachments, link)
		if (other != a && other->device.blk && other->info.number == a->info.number)
			return true;
	return false;
}

static void link_change(struct attachment *a, enum ublk_link_change change)
{
	struct ublk_options *o = &a->server->options;
	if (change == UBLK_LINK_NAME_GONE && number_is_anothers(a))
		return;
	if (o->link && *a->info.name)
		a->info.is_link_taken = o->link(o->ctx, a->info.name, a->info.number, change) == OXE_EXISTS;
}

/* Under another name than it had, the old name's link goes. */
static void name_take(struct attachment *a, const char *new_name)
{
	char name[sizeof(a->info.name)];
	snprintf(name, sizeof(name), "%s", new_name); /* that may be gone after a suspension */
	if (strcmp(a->info.name, name) == 0)
		return;
	if (*a->info.name)
		LOG_INFO("ublk.renamed", "the volume was renamed, and its device gives up the old name",
			 F_STR("name", name), F_STR("old_name", a->info.name));
	link_change(a, UBLK_LINK_NAME_GONE);
	snprintf(a->info.name, sizeof(a->info.name), "%s", name);
	a->is_unsaved = true;
}

/* Only with a name that was just looked up: it may take the link from a device whose volume once had that name. */
static void name_publish(struct attachment *a)
{
	link_change(a, UBLK_LINK_MAKE);
	if (a->is_unsaved && record_save(a->server) == 0)
		a->is_unsaved = false;
}

static bool is_over(const struct attachment *a)
{
	return a->leaving || a->server->stopping;
}

/* Until then its size is not known, and what is asked of it would wait. */
static int engine_wait_until_served(struct attachment *a, struct engine *e)
{
	struct rt *rt = a->server->rt;
	uint64_t until_ns = rt_now_ns(rt) + SERVED_WITHIN_NS;
	int err;
	do
		err = engine_wait(e, rt_now_ns(rt) + SERVED_STEP_NS);
	while (err == OXE_TIMEOUT && !is_over(a) && rt_now_ns(rt) < until_ns);
	return err;
}

#define REFUSED_MESSAGE "the volume's lease refuses this device: see 'oxbow lease show'"
#define OUTDATED_MESSAGE                                                                                     \
	"the volume was salvaged, reverted or restored under this device: unmount it, then detach and "      \
	"attach it"

static void lease_revoked(void *ctx)
{
	struct attachment *a = ctx;
	const struct engine *e = a->device.engine;
	a->refusal = e && engine_refusal(e) == ENGINE_OUTDATED ? OUTDATED_MESSAGE : REFUSED_MESSAGE;
	state_say(a, a->info.state, a->refusal);
}

static void engine_lost(void *ctx)
{
	struct attachment *a = ctx;
	a->device.engine_lost = true;
	waitq_wake_all(&a->changed);
}

/* A device that is being detached waits for no primary. */
static void engine_changed(void *ctx)
{
	struct attachment *a = ctx;
	struct engine *e = a->device.engine;
	if (e && a->leaving && engine_trouble(e)) {
		ublk_device_give_up(&a->device);
		engine_abandon(e);
	}
	a->has_engine_news = true;
	waitq_wake_all(&a->changed);
}

/* A device that exists keeps a refused engine, so that its users get errors and can unmount it. */
static int engine_get(struct attachment *a)
{
	const struct engine_ref ref = {
		.id = a->info.id, .volume_id = a->info.volume_id, .name = a->info.name};
	const struct engine_client client = {.token = uuid_is_nil(&a->info.token) ? a->unleased_token
										  : a->info.token,
					     .is_read_only = a->refusal != NULL,
					     .revoked = lease_revoked,
					     .lost = engine_lost,
					     .changed = engine_changed,
					     .ctx = a};
	struct engine *e;
	if (a->device.engine)
		return 0;
	*a->trouble = '\0';
	int err = engine_connect(a->server->engines, &ref, &client, &e);
	if (err)
		return err;
	err = engine_wait_until_served(a, e);
	if (err && err != OXE_NOENT && engine_trouble(e))
		snprintf(a->trouble, sizeof(a->trouble), "%s", engine_trouble(e));
	if (!err && a->has_content && engine_content_was_replaced(&a->content, engine_content(e)))
		a->refusal = OUTDATED_MESSAGE;
	if (!err &&
	    a->refusal) /* its users were given errors or have stale caches, so it must not write again */
		engine_refuse(e);
	if (!err && engine_refusal(e)) {
		a->refusal = a->refusal ? a->refusal : REFUSED_MESSAGE;
		err = a->is_trial ? OXE_REVOKED : 0;
	}
	if (err) {
		engine_close(e);
		return err;
	}
	if (!a->has_content) {
		a->content = *engine_content(e);
		a->has_content = a->is_unsaved = true;
	}
	if (uuid_is_nil(&a->info.token) && !uuid_equal(&a->unleased_token, engine_token(e))) {
		a->unleased_token = *engine_token(e);
		a->is_unsaved = true;
	}
	a->info.volume_id = *engine_volume_id(e);
	ublk_device_engine_set(&a->device, e);
	*a->asked_name = '\0'; /* the engine's is newer */
	name_take(a, engine_name(e));
	return 0;
}

static void engine_let_go(struct attachment *a)
{
	struct engine *e = ublk_device_engine_take(&a->device);
	if (e)
		engine_close(e);
}

/* ---- the device ---------------------------------------------------------------------------------------------------------- */

static int devices_list(struct rt *rt, bool is_nbd, struct rt_blk_info **infos, size_t *count)
{
	return (is_nbd ? rt_nbd_list : rt_blk_list)(rt, infos, count);
}

/* OXE_NOENT: there is none with the attachment's mark. An NBD device gets that only after its number is recorded. One with another number
 * was detached by force and is still open, and must never serve again. */
static int device_find(struct attachment *a, struct rt_blk_info *out)
{
	struct ublk_server *s = a->server;
	struct rt_blk_info *infos;
	uint64_t mark = ublk_mark(s->options.identity, &a->info.id);
	size_t count;
	int err = devices_list(s->rt, a->info.is_nbd, &infos, &count), found = OXE_NOENT;
	for (size_t i = 0; !err && i < count; i++) {
		if (infos[i].spec.mark != mark || (a->info.is_nbd && infos[i].spec.number != a->info.number))
			continue;
		*out = infos[i];
		found = 0;
	}
	free(infos);
	return err ? err : found;
}

static int blk_make(const struct attachment *a, const struct rt_blk_spec *spec, struct rt_blk **out)
{
	struct rt *rt = a->server->rt;
	return a->info.is_nbd ? rt_nbd_make(rt, spec, &a->info.id, out) : rt_blk_make(rt, spec, out);
}

/* With the number it had, if that is free: after a reboot /dev/ublkb3 is again what it was. */
static int device_make(struct attachment *a, struct rt_blk **out)
{
	struct ublk_server *s = a->server;
	const struct vol_info *v = engine_info(a->device.engine);
	struct rt_blk_spec spec = {.number = number_wanted(a),
				   .lba_bytes = v->lba_bytes,
				   .size_bytes = v->size_bytes,
				   .read_only = v->read_only,
				   .mark = ublk_mark(s->options.identity, &a->info.id)};
	int err = blk_make(a, &spec, out);
	if (err == OXE_EXISTS) {
		spec.number = a->info.is_nbd ? RT_NBD_ANY_NUMBER : RT_BLK_ANY_NUMBER;
		err = blk_make(a, &spec, out);
	}
	if (err)
		return err;
	if (a->info.number != UBLK_NO_NUMBER && a->info.number != rt_blk_spec(*out)->number)
		link_change(a, UBLK_LINK_NAME_GONE);
	a->info.number = rt_blk_spec(*out)->number;
	err = record_save(s);
	if (err)
		rt_blk_close(*out); /* the device is found by its mark, and removed */
	return err;
}

static bool fits(const struct rt_blk_info *device, const struct vol_info *v)
{
	return device->is_like_ours && device->spec.lba_bytes == v->lba_bytes &&
	       device->spec.read_only == v->read_only && device->spec.size_bytes <= v->size_bytes;
}

static int device_recover(struct attachment *a, const struct rt_blk_info *found, struct rt_blk **out)
{
	struct rt *rt = a->server->rt;
	if (!fits(found, engine_info(a->device.engine)))
		return OXE_CORRUPT;
	a->info.number = found->spec.number;
	int err = rt_blk_recover(rt, found->spec.number, rt_now_ns(rt) + RECOVER_MAX_NS, out);
	return err == OXE_NOENT && a->info.is_nbd ? device_make(a, out) : err;
}

/* In place of one that was never started. That is looked for again, because what is removed must still be ours. */
static int device_replace(struct attachment *a, struct rt_blk **out)
{
	struct rt_blk_info found;
	int err = device_find(a, &found);
	if (err == 0)
		err = rt_blk_remove(a->server->rt, found.spec.number);
	return err && err != OXE_NOENT ? err : device_make(a, out);
}

static void device_close(struct attachment *a)
{
	struct ublk_device *d = &a->device;
	while (!d->ended)
		waitq_wait(&a->changed);
	rt_blk_close(d->blk);
	d->blk = NULL;
}

/* The block device goes; ours to close after. What still waits for an engine fails. */
static int device_stop(struct attachment *a)
{
	struct ublk_device *d = &a->device;
	if (!d->blk)
		return 0;
	if (!d->engine || d->engine_lost)
		ublk_device_give_up(d);
	engine_changed(a);
	int err = d->ended ? 0 : rt_blk_stop(d->blk);
	if (!err)
		device_close(a);
	return err;
}

/* The volume may have grown, now or while nobody served it. Returns what is to be said about it. */
static const char *size_follow(struct attachment *a)
{
	uint64_t size_bytes = engine_info(a->device.engine)->size_bytes;
	if (a->refusal)
		return a->refusal;
	if (size_bytes > a->info.size_bytes && rt_blk_grow(a->device.blk, size_bytes) == 0)
		a->info.size_bytes = size_bytes;
	return size_bytes <= a->info.size_bytes
		       ? ""
		       : "the volume is larger than its device: kernels before Linux 6.16 cannot resize a "
			 "device in use; detach and attach it to get the new size";
}

static void device_up(struct attachment *a, bool recovered)
{
	const struct rt_blk_spec *spec = rt_blk_spec(a->device.blk);
	a->info.size_bytes = spec->size_bytes;
	a->info.lba_bytes = spec->lba_bytes;
	a->info.read_only = spec->read_only;
	name_publish(a);
	LOG_INFO(recovered ? "ublk.recovered" : "ublk.attached",
		 recovered ? "device recovered" : "device attached", F_STR("name", a->info.name),
		 F_U64("number", a->info.number));
	state_say(a, UBLK_SERVING, size_follow(a));
}

/* Engine and device, serving. On failure both are let go. */
static int come_up(struct attachment *a)
{
	struct rt_blk *blk = NULL;
	struct rt_blk_info found;
	const int find_err = device_find(a, &found);
	const bool recovered = !find_err && found.state != RT_BLK_MADE;
	if (find_err == OXE_NOENT || (!find_err && !recovered)) { /* as after a reboot: nothing is cached */
		a->has_content = false;
		a->unleased_token = (struct uuid){0};
	}
	int err = engine_get(a);
	if (err)
		return err;
	if (recovered)
		err = device_recover(a, &found, &blk);
	else if (!find_err)
		err = device_replace(a, &blk);
	else
		err = find_err == OXE_NOENT ? device_make(a, &blk) : find_err;
	if (!err) {
		ublk_device_serve(&a->device, blk,
				  &a->server->shards[rt_index(engine_reactor(a->device.engine))]);
		err = rt_blk_start(blk);
	}
	if (!err) {
		device_up(a, recovered);
		return 0;
	}
	if (device_stop(a))
		LOG_ERROR("ublk.stuck", "a device failed to start and could not be stopped",
			  F_U64("number", a->info.number));
	engine_let_go(a);
	return err;
}

/* ---- the keeper ---------------------------------------------------------------------------------------------------------- */

static const char *why_waiting(const struct ublk_server *s, bool is_nbd, int err)
{
	if (is_nbd && err == OXE_UNSUPPORTED)
		return "the NBD driver is not loaded ('modprobe nbd'), is older than Linux 5.14, or cannot "
		       "be reached from oxbowd's network namespace";
	if (!is_nbd && s->options.why_unable && (err == OXE_UNSUPPORTED || err == OXE_PERM))
		return s->options.why_unable;
	switch (err) {
	case OXE_NOENT:
		return "no open pool contains this volume";
	case OXE_TIMEOUT:
		return "no replica of this volume is reachable: see 'oxbow volume why'";
	case OXE_FENCED:
		return "a newer primary has taken over this volume";
	case OXE_REVOKED:
		return REFUSED_MESSAGE;
	case OXE_UNSUPPORTED:
		return "the ublk driver is not loaded ('modprobe ublk_drv'), or the kernel is older than "
		       "Linux 6.5";
	case OXE_PERM:
		return "creating block devices requires root (CAP_SYS_ADMIN)";
	case OXE_CORRUPT:
		return "the device does not match the volume (block size, read-only flag or size) and was "
		       "left unchanged; detach to remove it";
	case OXE_BUSY:
		return "the kernel has not released the device's previous server yet";
	default:
		return err_text(err);
	}
}

static const char *why_not_up(const struct attachment *a, int err)
{
	return *a->trouble ? a->trouble : why_waiting(a->server, a->info.is_nbd, err);
}

/* Until it is over or the time is up. The longer it lasts, the longer the pauses. */
static void pause_before_retry(struct attachment *a, uint64_t since_ns)
{
	struct rt *rt = a->server->rt;
	uint64_t now_ns = rt_now_ns(rt), wait_ns = (now_ns - since_ns) / 8;
	wait_ns = u64_min(u64_max(wait_ns, RETRY_MIN_NS), RETRY_MAX_NS);
	while (!is_over(a) && waitq_wait_until(&a->changed, now_ns + wait_ns))
		;
}

/* The pool has gone, or the mirror: let go of it, so that it can be closed, and wait until the volume is served again. */
static void engine_replace(struct attachment *a)
{
	uint64_t since_ns = rt_now_ns(a->server->rt);
	int err;
	state_say(a, UBLK_WAITING, "the volume is not being served; I/O to the device is paused");
	engine_let_go(a);
	while (!is_over(a) && !a->device.ended && (err = engine_get(a)) != 0)
		pause_before_retry(a, since_ns);
	if (a->device.engine) {
		name_publish(a);
		state_say(a, UBLK_SERVING, size_follow(a));
	}
	if (a->device.engine && !a->refusal)
		LOG_INFO("ublk.resumed", "the volume is served again; I/O resumed",
			 F_STR("name", a->info.name), F_U64("number", a->info.number));
}

/* The route has logged why it waits. */
static void engine_news_follow(struct attachment *a)
{
	char message[UBLK_MESSAGE_MAX];
	const char *trouble = engine_trouble(a->device.engine);
	a->has_engine_news = false;
	if (!trouble) {
		state_say(a, UBLK_SERVING, size_follow(a));
		return;
	}
	snprintf(message, sizeof(message), "I/O to the device is paused: %.160s", trouble);
	state_set(a, UBLK_WAITING, message);
}

static void asked_name_follow(struct attachment *a)
{
	name_take(a, a->asked_name);
	name_publish(a);
	if (strcmp(a->asked_name, a->info.name) == 0) /* else another was asked for meanwhile */
		*a->asked_name = '\0';
	engine_news_follow(a);
}

/* While all is well. */
static void serve(struct attachment *a)
{
	struct ublk_device *d = &a->device;
	while (!is_over(a) && !d->ended) {
		if (d->engine_lost)
			engine_replace(a);
		else if (a->has_engine_news)
			engine_news_follow(a);
		else if (*a->asked_name)
			asked_name_follow(a);
		else
			waitq_wait(&a->changed);
	}
}

/* Somebody else's hand stopped the device (or the test did). */
static void device_lost(struct attachment *a)
{
	device_close(a);
	engine_let_go(a);
	if (!a->server->stopping)
		state_say(a, UBLK_WAITING, "the device was stopped externally and is being recreated");
}

static int device_delete(struct attachment *a)
{
	struct rt_blk_info found;
	int err = device_stop(a);
	if (!err)
		err = device_find(a, &found);
	if (!err)
		err = rt_blk_remove(a->server->rt, found.spec.number);
	return err == OXE_NOENT || err == OXE_UNSUPPORTED ? 0 : err;
}

/* The server ends: what is ours of it goes, the device and its line in the record stay. */
static void let_be(struct attachment *a)
{
	ublk_device_give_up(&a->device);
	if (a->device.blk)
		device_close(a);
	engine_let_go(a);
	list_del(&a->link);
}

/* Everything of it goes, and then its line in the record. */
static void go_down(struct attachment *a)
{
	uint64_t since_ns = rt_now_ns(a->server->rt);
	struct rt_blk_info found;
	int err;
	/* Without a device, as after a reboot, the recorded number may be another's. */
	const bool is_found = !a->device.blk && device_find(a, &found) == 0;
	if (is_found) /* a daemon may have died before it recorded a new number */
		a->info.number = found.spec.number;
	link_change(a, a->device.blk || is_found ? UBLK_LINK_DEVICE_GONE : UBLK_LINK_NAME_GONE);
	state_set(a, UBLK_LEAVING, "");
	while ((err = device_delete(a)) != 0 && !a->server->stopping) {
		state_say(a, UBLK_LEAVING,
			  a->server->options.why_unable && !a->info.is_nbd
				  ? a->server->options.why_unable
				  : "the kernel has not released the device yet; retrying");
		fiber_sleep(u64_min(u64_max((rt_now_ns(a->server->rt) - since_ns) / 8, RETRY_MIN_NS),
				    RETRY_MAX_NS));
	}
	if (err) {
		let_be(a);
		return;
	}
	if (a->device.engine)
		engine_sign_off(a->device.engine);
	engine_let_go(a);
	list_del(&a->link);
	if (record_save(a->server) == 0 && !a->trial_err)
		LOG_INFO("ublk.detached", "device detached", F_STR("name", a->info.name));
}

static void keep(struct attachment *a)
{
	uint64_t since_ns = rt_now_ns(a->server->rt);
	while (!is_over(a)) {
		int err = come_up(a);
		if (!err) {
			a->is_trial = false;
			serve(a);
			since_ns = rt_now_ns(a->server->rt);
		}
		if (a->device.blk && a->device.ended)
			device_lost(a);
		const bool is_number_taken = err == OXE_EXISTS && a->info.is_nbd;
		if (err && a->is_trial && !is_number_taken) {
			snprintf(a->info.message, sizeof(a->info.message), "%s", why_not_up(a, err));
			a->trial_err = err;
			a->leaving = true;
		} else if (is_number_taken) {
			pause_before_retry(a, since_ns);
		} else if (err && !is_over(a)) {
			bool is_long = rt_now_ns(a->server->rt) - since_ns > SAY_AFTER_NS;
			(is_long ? state_say : state_set)(a, UBLK_WAITING,
							  why_waiting(a->server, a->info.is_nbd, err));
			if (*a->trouble)
				snprintf(a->info.message, sizeof(a->info.message), "%s", a->trouble);
			pause_before_retry(a, since_ns);
		}
	}
}

static void keeper_main(void *arg)
{
	struct attachment *a = arg;
	struct ublk_server *s = a->server;
	keep(a);
	if (a->leaving && !s->stopping)
		go_down(a);
	else
		let_be(a);
	a->ended = true;
	attachment_changed(a);
	attachment_release(a);
	group_done(&s->keepers);
}

static void keeper_start(struct attachment *a)
{
	a->users++;
	group_add(&a->server->keepers, 1);
	fiber_spawn(a->server->rt, "ublk-keeper", keeper_main, a);
}

/* ---- attach and detach ------------------------------------------------------------------------------------------------------ */

static int attach_new(struct ublk_server *s, const struct uuid *volume_id, const struct uuid *id,
		      const struct uuid *token, bool is_nbd, struct attachment **out)
{
	struct ublk_line line = {.id = *id,
				 .volume_id = *volume_id,
				 .token = *token,
				 .number = is_nbd ? RT_NBD_ANY_NUMBER : UBLK_NO_NUMBER};
	struct attachment *a = attachment_new(s, &line);
	a->is_trial = true;
	int err = record_save(s);
	if (err) {
		/* Other calls may have found it meanwhile, and wait for it. */
		list_del(&a->link);
		a->trial_err = err;
		a->ended = true;
		a->users++;
		attachment_changed(a);
		attachment_release(a);
		return err;
	}
	keeper_start(a);
	*out = a;
	return 0;
}

/* Before anything is recorded: what cannot be here at all. */
static int attach_possible(struct ublk_server *s, bool is_nbd, struct ublk_info *out)
{
	bool can_grow;
	int err = s->start_err ? s->start_err : is_nbd ? rt_nbd_probe(s->rt) : rt_blk_probe(s->rt, &can_grow);
	if (err)
		snprintf(out->message, sizeof(out->message), "%s",
			 s->start_err ? "the list of attached devices could not be read at startup"
				      : why_waiting(s, is_nbd, err));
	return err;
}

static int attach_wait(struct attachment *a, struct ublk_info *out)
{
	a->users++;
	while (!a->ended && a->info.state == UBLK_STARTING)
		waitq_wait(&a->changed);
	*out = a->info;
	while (a->leaving && !a->ended)
		waitq_wait(&a->changed);
	int err = a->trial_err ? a->trial_err : a->leaving ? OXE_BUSY : 0;
	if (a->trial_err)
		snprintf(out->message, sizeof(out->message), "%s", why_not_up(a, a->trial_err));
	attachment_release(a);
	return err;
}

int ublk_server_attach_leased(struct ublk_server *s, const struct uuid *id, const struct uuid *token,
			      bool *created, struct ublk_info *out)
{
	return ublk_server_attach_of(s, &(struct uuid){0}, id, token, false, created, out);
}

int ublk_server_attach_of(struct ublk_server *s, const struct uuid *volume_id, const struct uuid *id,
			  const struct uuid *token, bool is_nbd, bool *created, struct ublk_info *out)
{
	*out = (struct ublk_info){.id = *id, .number = UBLK_NO_NUMBER};
	int err = attach_possible(s, is_nbd, out);
	struct attachment *a = attachment_find(s, id);
	if (a && a->leaving)
		return OXE_BUSY;
	if (a && !uuid_is_nil(token) && !uuid_equal(token, &a->info.token))
		return OXE_EXISTS;
	if (a && !err && a->info.is_nbd != is_nbd)
		return OXE_EXISTS;
	*created = !err && !a;
	if (*created)
		err = attach_new(s, volume_id, id, token, is_nbd, &a);
	return err ? err : attach_wait(a, out);
}

/* The keeper makes the link, so that none is made after its device has gone. */
int ublk_server_relink(struct ublk_server *s, struct ublk_info *info)
{
	struct attachment *a = attachment_find(s, &info->id);
	if (!a)
		return OXE_BUSY;
	a->users++;
	memcpy(a->asked_name, info->name, sizeof(a->asked_name));
	attachment_changed(a);
	while (*a->asked_name && !a->ended && a->info.state == UBLK_SERVING)
		waitq_wait(&a->changed);
	const bool has_name = strcmp(info->name, a->info.name) == 0;
	*info = a->info;
	attachment_release(a);
	return has_name ? 0 : OXE_NOTREADY;
}

int ublk_server_detach(struct ublk_server *s, const struct uuid *id, bool force)
{
	struct attachment *a = attachment_find(s, id);
	if (!a)
		return s->start_err;
	a->users++;
	int err = !force && a->device.blk && !a->leaving ? rt_blk_held(s->rt, a->info.number) : 0;
	if (!err && !a->ended && !a->leaving) {
		a->leaving = true;
		err = record_save(s);
		a->leaving = !err;
		attachment_changed(a);
	}
	while (!err && !a->ended)
		waitq_wait(&a->changed);
	attachment_release(a);
	return err;
}

/* ---- the server -------------------------------------------------------------------------------------------------------------- */

struct ublk_server *ublk_server_new(struct engines *engines, const struct ublk_options *options)
{
	struct ublk_server *s = mem_zalloc(sizeof(*s));
	s->rt = rt_current();
	s->engines = engines;
	s->options = *options;
	s->options.identity = mem_strdup(options->identity);
	const uint64_t budget_bytes = u64_max(options->buffer_budget_bytes ? options->buffer_budget_bytes
									   : budget_fit(BUDGET_BYTES, 8),
					      RT_BLK_IO_BYTES);
	s->shards = shards_new(
		s->rt, &(struct shard_budget){.bytes = budget_bytes, .least_bytes = SHARD_LEAST_BYTES});
	s->start_err = OXE_NOTREADY;
	list_init(&s->attachments);
	group_init(&s->keepers);
	fmutex_init(&s->saving);
	waitq_init(&s->any_changed);
	return s;
}

static int record_take(struct ublk_server *s, const char *text)
{
	struct ublk_line line;
	int err = ublk_record_open(&text);
	while (!err && (err = ublk_record_next(&text, &line)) == 0) {
		if (!attachment_find(s, &line.id))
			attachment_new(s, &line);
	}
	return err == OXE_NOENT ? 0 : err;
}

static int record_read(struct ublk_server *s)
{
	char *text = NULL;
	struct attachment *a;
	int err = s->options.record_load(s->options.ctx, &text);
	if (err == OXE_NOENT)
		return 0;
	if (!err)
		err = record_take(s, text);
	free(text);
	while (err && (a = list_pop(&s->attachments, struct attachment, link)))
		free(a);
	return err;
}

static bool is_wanted(struct ublk_server *s, uint64_t mark)
{
	struct attachment *a;
	list_for_each (a, &s->attachments, link)
		if (ublk_mark(s->options.identity, &a->info.id) == mark)
			return true;
	return false;
}

static void reap_one(struct ublk_server *s, const struct rt_blk_info *i)
{
	if (s->options.link)
		s->options.link(s->options.ctx, "", i->spec.number, UBLK_LINK_DEVICE_GONE);
	int err = rt_blk_remove(s->rt, i->spec.number);
	LOG_WARN("ublk.reaped",
		 err ? "cannot remove an orphaned ublk device" : "removed an orphaned ublk device",
		 F_U64("number", i->spec.number), F_ERR(err));
}

/* Devices with our mark that the record does not know. Without a driver there are none. */
static void reap(struct ublk_server *s, bool is_nbd)
{
	struct rt_blk_info *infos;
	size_t count;
	if (devices_list(s->rt, is_nbd, &infos, &count))
		count = 0;
	for (size_t i = 0; i < count; i++) {
		if (ublk_mark_is_ours(s->options.identity, infos[i].spec.mark) &&
		    !is_wanted(s, infos[i].spec.mark))
			reap_one(s, &infos[i]);
	}
	free(infos);
}

int ublk_server_start(struct ublk_server *s)
{
	struct attachment *a;
	s->start_err = record_read(s);
	if (s->start_err)
		return s->start_err;
	reap(s, false);
	reap(s, true);
	list_for_each (a, &s->attachments, link)
		keeper_start(a);
	return 0;
}

void ublk_server_stop(struct ublk_server *s)
{
	struct attachment *a;
	s->stopping = true;
	list_for_each (a, &s->attachments, link)
		attachment_changed(a);
	group_wait(&s->keepers);
}

void ublk_server_free(struct ublk_server *s)
{
	assert(list_empty(&s->attachments));
	shards_free(s->shards);
	free((char *)(uintptr_t)s->options.identity);
	free(s);
}

void ublk_server_walk(const struct ublk_server *s, bool (*fn)(void *ctx, const struct ublk_info *a),
		      void *ctx)
{
	const struct attachment *a;
	list_for_each (a, &s->attachments, link)
		if (!fn(ctx, &a->info))
			return;
}

struct ublk_stats ublk_server_stats(const struct ublk_server *s)
{
	const struct shard_counts counts = shards_count(s->shards);
	return (struct ublk_stats){counts.lent_bytes, shards_budget_bytes(s->shards),
				   counts.payloads_delayed};
}

void ublk_server_delays_walk(const struct ublk_server *s, delay_fn fn, void *ctx)
{
	const struct attachment *a;
	list_for_each (a, &s->attachments, link)
		delays_report(a->device.delays, rt_now_ns(s->rt), &a->info.volume_id, fn, ctx);
}

void ublk_server_change_wait(struct ublk_server *s)
{
	waitq_wait(&s->any_changed);
}

void ublk_server_evict(struct ublk_server *s, const char *pool_name)
{
	struct attachment *a;
	list_for_each (a, &s->attachments, link) {
		if (!a->device.engine || !engine_is_of_pool(a->device.engine, pool_name))
			continue;
		a->device.engine_lost = true;
		waitq_wake_all(&a->changed);
	}
}

int ublk_server_grown(struct ublk_server *s, const struct uuid *id)
{
	struct attachment *a = attachment_find(s, id);
	if (!a || a->info.state != UBLK_SERVING || !a->device.engine)
		return 0;
	a->users++;
	const char *message = size_follow(a);
	state_say(a, a->info.state, message);
	attachment_release(a);
	return *message ? OXE_UNSUPPORTED : 0;
}
