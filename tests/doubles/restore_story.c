/* restore_story.c: see restore_story.h. */
#include "doubles/restore_story.h"

#define BACKUP "0300000%u-0000-4000-8000-000000000000" /* of that version */

struct story story;

void story_begin(void)
{
	story = (struct story){0};
	for (uint32_t v = 0; v < VERSIONS; v++) {
		struct content *c = &story.versions[v];
		*c = story.versions[v ? v - 1 : 0];
		for (uint32_t first = 0; first < 400 + 50 * v; first += 50) {
			content_set(c, first + 4 * v, 8, v + 1);
			content_set(c, first + 4 * v + 2, 1, 0);
			content_set(c, first, 2 * v, 0);
		}
		if (v == 2) /* over a hole that a revert copies in one piece with the data around it */
			content_set(c, 0, 64, v + 1);
	}
	must("PUT", "/v1/jobs/rate", "{\"bytes_per_s\":100000}"); /* so that a copy has checkpoints */
}

void backup_make(uint32_t version)
{
	char id[UUID_TEXT_LEN + 1];
	if (version == 0) {
		must("POST", "/v1/targets", "{\"name\":\"t\",\"url\":\"s3://bucket/sim\",\"encrypt\":false}");
		must("POST", "/v1/volumes",
		     "{\"name\":\"src\",\"size_bytes\":4096,\"node\":\"c\",\"copies\":\"c\"}");
	}
	content_write("src", &story.versions[version]);
	snprintf(id, sizeof(id), BACKUP, version % VERSIONS);
	must("POST", "/v1/volumes/src/backups", "{\"name\":\"b%u\",\"id\":\"%s\"}", version, id);
	job_await_done(id);
}

static bool is_allowed(const struct content *found)
{
	for (uint32_t v = 0; v < VERSIONS; v++)
		if (story.allowed >> v & 1 && content_matches(found, &story.versions[v]))
			return true;
	return false;
}

static bool standby_snapshot_note(void *name, const struct engine_export *e)
{
	if (strstr(e->name, "@oxbow.standby."))
		memcpy(name, e->name, sizeof(e->name));
	return true;
}

/* A standby's snapshot is named after its backup. */
static void watcher_main(void *machine)
{
	struct machine *m = machine;
	char checked[ENGINE_EXPORT_NAME_MAX + 1] = "", id[UUID_TEXT_LEN + 1];
	struct content found;
	for (; story.is_watched; fiber_sleep(NS_PER_S / 4)) {
		char snapshot[ENGINE_EXPORT_NAME_MAX + 1] = "";
		if (client_run(m, "v", content_read, &found) == 0) {
			EXPECT(!story.is_watched || is_allowed(&found));
			fiber_sleep(4 * NS_PER_S);
		}
		if (m->rt)
			engines_walk(m->engines, standby_snapshot_note, snapshot);
		if (!*snapshot || strcmp(snapshot, checked) == 0 ||
		    client_run(m, snapshot, content_read, &found))
			continue;
		for (uint32_t v = 0; v < VERSIONS; v++) {
			snprintf(id, sizeof(id), BACKUP, v);
			EXPECT(content_matches(&found, &story.versions[v]) == (strstr(snapshot, id) != NULL));
		}
		memcpy(checked, snapshot, sizeof(checked));
	}
}

void watchers_start(uint32_t allowed)
{
	story.allowed = allowed;
	story.is_watched = true;
	machines_for_each (m)
		fiber_spawn_big(rt_current(), "watcher", watcher_main, m);
}

void story_end(uint32_t version)
{
	struct content changed = story.versions[version];
	moments_end();
	struct content found;
	client_insist("v", content_read, &found);
	EXPECT(is_allowed(&found));
	story.is_watched = false;
	content_set(&changed, 0, 20, 9);
	content_write("v", &changed);
	fault_await_end();
	AWAIT(call(w.machines, "GET", "/v1/volumes/v", "%s", "") ==
	      200); /* it may have missed the creation */
	content_set(&changed, 520, 1, 9);
	content_write("v", &changed);
	fault_inject(RESTART, w.machines);
	fault_await_end();
	fiber_sleep(FAIL_OVER_NS);
	EXPECT(export_holds("v", &changed));
	AWAIT(shows(VOLUME, "\"restore\":null"));
	EXPECT(shows(VOLUME "/snapshots", "snapshots") && !strstr(scenario.reply, INCOMPLETE_PREFIX));
	EXPECT(shows("/v1/volumes", "volumes") && !strstr(scenario.reply, INCOMPLETE_PREFIX));
}

void both_sweep(void (*plot)(void))
{
	scenario_sweep(plot, NODE_FAULTS | MOVE);
	scenario.is_local = true;
	scenario_sweep(plot, RESTART | POWER_CUT | CUT);
	scenario.is_local = false;
}

bool standby_shows(const char *field, const char *backup)
{
	return shows(VOLUME "?home=true", "\"standby\"") &&
	       strcmp(document_text(js_get(js_get(scenario.json, "restore"), "standby"), field), backup) == 0;
}

bool standby_promote(uint32_t version)
{
	char id[UUID_TEXT_LEN + 1];
	story.allowed = 1u << version;
	must("POST", VOLUME "/promote", "{\"accept_loss\":true}");
	job_await_done(JOB);
	const struct js *result = js_get(scenario.json, "result");
	snprintf(id, sizeof(id), BACKUP, version % VERSIONS);
	EXPECT(strcmp(document_text(result, "backup_id"), id) == 0);
	return !*document_text(result, "not_caught_up");
}

void job_expire(const char *path)
{
	const uint64_t wall_ns = rt_wall_ns(w.machines[0].rt) + 86400 * NS_PER_S;
	machines_for_each (m)
		sim_node_set_wall(m->sim_node, wall_ns);
	AWAIT(call(&w.machines[2], "GET", path, "%s", "") == 404);
}
