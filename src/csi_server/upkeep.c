/* upkeep.c: see upkeep.h. */
#include "csi_server/upkeep.h"

#include "base/log.h"
#include "base/prng.h"
#include "client/oxbow_client.h"
#include "control/csi/csi_host.h"
#include "csi_server/mount_use.h"
#include "csi_server/trim.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

#define LOOK_S		5u
#define SOON_S		900u /* between trims while a pool is low, and after one that was skipped */
#define JOBS_MAX	8u
#define AUTOMATIC_JOBS	2u   /* the other slots are kept for requests */
#define PODS_MAX	100u /* in one report; the others follow when these have ended */
#define DAEMON_LIMIT_MS 30000

uint64_t upkeep_trim_interval_s = 86400;

static const char *daemon_socket;
static const struct csi_outside *programs;

/* Only the main thread fills a slot, and only while it is not running. */
static struct job {
	uint64_t serial; /* of the request; 0: nobody asked */
	atomic_bool is_running;
	char volume_id[UUID_TEXT_LEN + 1];
	bool is_urgent;
} jobs[JOBS_MAX];

static struct csi_outside outside_new(void)
{
	struct csi_outside outside = *programs;
	outside.ctx = client_new(daemon_socket);
	client_time_limit_set(outside.ctx, DAEMON_LIMIT_MS);
	return outside;
}

/* ---- trims ---- */

static void times_note(struct csi_call *c, const char *volume_id, uint64_t due_s, uint64_t last_s)
{
	if (*csi_note_get(c, volume_id)) /* it is still staged */
		csi_note_set(c, csi_text(c, "%s.trim", volume_id),
			     csi_text(c, "%llu %llu", (unsigned long long)due_s, (unsigned long long)last_s));
}

static bool trim_is_due(struct csi_call *c, const char *volume_id, bool pool_is_low)
{
	const uint64_t now_s = (uint64_t)time(NULL), interval_s = upkeep_trim_interval_s;
	char *rest;
	uint64_t due_s = strtoull(csi_note_get(c, csi_text(c, "%s.trim", volume_id)), &rest, 10),
		 last_s = strtoull(rest, NULL, 10);
	if (!due_s || due_s > now_s + interval_s) { /* or the clock or the interval has changed */
		due_s = now_s + interval_s / 48 +
			hash_bytes(volume_id, strlen(volume_id)) % (interval_s / 48 + 1);
		last_s = 0;
		times_note(c, volume_id, due_s, last_s);
	}
	return now_s >= due_s || (pool_is_low && now_s >= last_s + SOON_S);
}

static void *job_main(void *arg)
{
	struct job *job = arg;
	const struct csi_outside outside = outside_new();
	struct csi_call c = {.outside = &outside};
	list_init(&c.memory);
	const uint64_t freed_bytes = trim_run(&c, job->volume_id, job->is_urgent),
		       now_s = (uint64_t)time(NULL);
	const char *failure = csi_text(&c, "%.199s", c.code ? c.message : "");
	const bool was_skipped = c.code && c.code != CSI_INTERNAL;
	if (c.code)
		LOG_WARN("csi.not_trimmed", "cannot trim a file system", F_STR("of", job->volume_id),
			 F_STR("why", failure));
	else
		LOG_INFO("csi.trimmed", "trimmed a file system", F_STR("of", job->volume_id),
			 F_U64("freed_bytes", freed_bytes));
	c.code = CSI_OK;
	if (job->serial) {
		struct js *body = js_object();
		js_set_u64(body, "serial", job->serial);
		js_set_u64(body, "freed_bytes", freed_bytes);
		js_set_text(body, "failure", failure);
		csi_ask(&c, "POST", "/v1/host/trims", body); /* if this is lost, the daemon asks again */
	} else {
		times_note(&c, job->volume_id,
			   now_s + u64_min(upkeep_trim_interval_s, was_skipped ? SOON_S : UINT64_MAX), now_s);
	}
	csi_call_free(&c);
	client_free(outside.ctx);
	job->is_running = false;
	return NULL;
}

static bool job_is_running(const char *volume_id)
{
	for (const struct job *job = jobs; job < jobs + JOBS_MAX; job++)
		if (job->is_running && strcmp(job->volume_id, volume_id) == 0)
			return true;
	return false;
}

/* Without a free slot, it is left to a later look. */
static void job_start(const char *volume_id, uint64_t serial, bool is_urgent)
{
	for (struct job *job = jobs; job < jobs + (serial ? JOBS_MAX : AUTOMATIC_JOBS); job++) {
		pthread_t thread;
		if (job->is_running)
			continue;
		snprintf(job->volume_id, sizeof(job->volume_id), "%s", volume_id);
		job->serial = serial;
		job->is_urgent = is_urgent;
		job->is_running = true;
		if (pthread_create(&thread, NULL, job_main, job) == 0)
			pthread_detach(thread);
		else
			job->is_running = false;
		return;
	}
}

/* ---- broken file systems ---- */

/* The kubelet publishes at .../pods/UID/volumes/kubernetes.io~csi/NAME/mount. */
static struct js *pods_find(struct csi_call *c, const struct csi_host *host, const struct csi_mount *staged)
{
	struct js *pods = js_array();
	for (size_t i = 0; i < host->mount_count && js_length(pods) < PODS_MAX; i++) {
		const char *target = host->mounts[i].target,
			   *end = strstr(target, "/volumes/kubernetes.io~csi/");
		if (!end || end - target < UUID_TEXT_LEN ||
		    strcmp(host->mounts[i].device, staged->device) != 0)
			continue;
		const char *uid =
			csi_uuid_canonical(c, csi_text(c, "%.*s", (int)UUID_TEXT_LEN, end - UUID_TEXT_LEN));
		if (uid)
			js_push_text(pods, uid);
	}
	return pods;
}

/* Unless the daemon knows. `broken` is NULL if the file system works, or is not mounted. */
static void broken_report(struct csi_call *c, const struct csi_host *host, const char *volume_id,
			  const struct csi_mount *broken, const struct js *known)
{
	struct js *pods = broken ? pods_find(c, host, broken) : NULL;
	if (broken ? !js_is_object(known) || !js_equal(pods, js_get(known, "pods")) : js_is_object(known)) {
		struct js *body = js_object();
		js_set_bool(body, "is_broken", broken != NULL);
		if (js_length(pods))
			js_set_also(body, "pods", pods);
		csi_ask(c, "PUT", csi_text(c, "/v1/host/mounts/%s", volume_id), body);
		if (!c->code && !js_is_object(known))
			LOG_WARN("csi.file_system_broken",
				 "a file system has stopped after an I/O error: its pods must restart",
				 F_STR("of", volume_id));
	}
	js_free(pods);
}

/* ---- the main thread ---- */

static void volume_look(struct csi_call *c, const struct csi_host *host, const struct js *entry)
{
	const char *id = csi_uuid_canonical(c, csi_field(entry, "volume_id"));
	const struct csi_mount *mount = id ? csi_staged_mount(c, host, id) : NULL;
	if (!id || (mount && !mount_use_begin(mount->target)))
		return;
	const bool is_broken = csi_mount_is_broken(mount, false);
	if (mount)
		mount_use_end(mount->target);
	broken_report(c, host, id, is_broken ? mount : NULL, js_get(entry, "broken_mount"));

	const uint64_t serial = csi_number(entry, "trim_serial");
	const bool is_low = js_true(js_get(entry, "pool_is_low"));
	const bool is_automatic = upkeep_trim_interval_s && mount && !mount->is_read_only && !is_broken;
	if (!job_is_running(id) && (serial || (is_automatic && trim_is_due(c, id, is_low))))
		job_start(id, serial, serial || is_low);
}

static void *upkeep_main(void *arg)
{
	const struct csi_outside outside = outside_new();
	(void)arg;
	for (uint64_t after = 0;;) {
		struct csi_call c = {.outside = &outside};
		struct csi_host host = {.mapping = ""};
		list_init(&c.memory);
		const struct js *answer = csi_ask(
			&c, "GET",
			csi_text(&c, "/v1/host/mounts?wait=%u&after=%llu", LOOK_S, (unsigned long long)after),
			NULL);
		const struct js *entries = js_get(answer, "mounts");
		after = csi_number(answer, "serial");
		if (js_length(entries))
			csi_mounts_read(&c, &host);
		for (size_t i = 0; host.mount_count && i < js_length(entries); i++) {
			c.code = CSI_OK;
			volume_look(&c, &host, js_at(entries, i));
		}
		csi_call_free(&c);
		if (!after) /* the daemon is down */
			sleep(LOOK_S);
	}
	return NULL;
}

void upkeep_serve(const char *socket_path, const struct csi_outside *outside)
{
	static atomic_bool is_serving;
	pthread_t thread;
	if (atomic_exchange(&is_serving, true))
		return;
	daemon_socket = socket_path;
	programs = outside;
	is_serving = pthread_create(&thread, NULL, upkeep_main, NULL) == 0;
}
