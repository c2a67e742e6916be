/*
 * nodes_groups.c: group snapshots, taken while all clients write (V15). The seed fails if
 *
 *     the members of a ready group are not of one moment
 *     a group that was confirmed is gone, or one stays unfinished after the faults
 */
#include "sim/nodes/nodes_private.h"

#define GROUPS_MAX     3u
#define MEMBERS_MAX    3u
#define ORDER_DELAY_NS (20 * NS_PER_MS)

static struct {
	struct group {
		char name[8];
		uint32_t first, count; /* its volumes, which follow each other */
		struct versions versions[MEMBERS_MAX];
		bool is_confirmed, is_checked;
	} all[GROUPS_MAX];
	uint32_t count;
} groups;

static void groups_reset(bool is_drawn)
{
	(void)is_drawn;
	groups.count = 0;
}

static struct volume *member(const struct group *g, uint32_t i)
{
	return &run.volumes[(g->first + i) % run.volume_count];
}

/* `shown` is the ready group, as the API shows it. False: a member could not be read. */
static bool group_check(struct group *g, const struct js *shown)
{
	for (uint32_t i = 0; i < g->count; i++)
		versions_end(member(g, i), &g->versions[i]);
	/* Each member narrows the period that is left for the next. */
	struct period period = {g->versions[0].period.from, g->versions[g->count - 1].period.to};
	for (uint32_t i = 0; i < g->count; i++) {
		struct content c = {.what = "group snapshot", .snapshot = g->name};
		if (uuid_parse(json_text(js_at(js_get(shown, "snapshots"), i), "id"), &c.id) != 0)
			nodes_fail("groups: %s is ready, and has no snapshot of %s", g->name,
				   member(g, i)->name);
		g->versions[i].period = period;
		if (!content_check(member(g, i), &c, &g->versions[i], 1))
			return false;
		period = g->versions[i].period;
	}
	return true;
}

/* Orders reach the nodes at different times, and clients write meanwhile. */
static uint32_t answer_late(void *api, const char *question, size_t len_bytes, struct text *answer)
{
	if (memmem(question, len_bytes, "group-orders", strlen("group-orders")))
		fiber_sleep(world_chance(ORDER_DELAY_NS));
	return api_answer(api, question, len_bytes, answer);
}

static void groups_order(struct volume *v)
{
	char text[UUID_TEXT_LEN + 1];
	struct text body = {0};
	struct js *reply;
	if (groups.count == GROUPS_MAX)
		return;
	struct group *g = &groups.all[groups.count++];
	const struct uuid id = rt_random_uuid(rt_current());
	*g = (struct group){.first = v->index, .count = (uint32_t)u64_min(run.volume_count, MEMBERS_MAX)};
	snprintf(g->name, sizeof(g->name), "g%u", (uint8_t)groups.count);
	text_printf(&body, "{\"name\":\"%s\",\"id\":\"%s\",\"volumes\":[", g->name, uuid_format(&id, text));
	for (uint32_t i = 0; i < g->count; i++) {
		clients_hurry(member(g, i), 4 * ORDER_DELAY_NS);
		g->versions[i] = versions_begin(member(g, i));
		text_printf(&body, "\"%s\"%s", uuid_format(&member(g, i)->id, text),
			    i + 1 < g->count ? "," : "]}");
	}
	machines_for_each (m)
		m->peers.answer = answer_late;
	g->is_confirmed = api(&reply, "POST", text_get(&body), "/v1/snapshot-groups") / 100 == 2;
	if (g->is_confirmed)
		group_check(g, reply);
	js_free(reply);
	text_free(&body);
}

static const char *groups_verify(void)
{
	for (struct group *g = groups.all; g < groups.all + groups.count; g++) {
		struct js *shown;
		if (g->is_checked)
			continue;
		int status = api(&shown, "GET", NULL, "/v1/snapshot-groups/%s", g->name);
		if (status == 404 && g->is_confirmed && !run.was_restored)
			nodes_fail("groups: %s was confirmed, and is gone", g->name);
		bool is_ready = strcmp(json_text(shown, "state"), "ready") == 0;
		g->is_checked = status == 404 || (is_ready && group_check(g, shown));
		js_free(shown);
		if (!g->is_checked)
			return complaint("group %s %s", g->name,
					 is_ready ? "cannot be read" : "is unfinished");
		if (is_ready)
			api_insist("DELETE", NULL, "/v1/snapshot-groups/%s", g->name);
	}
	return NULL;
}

const struct feature feature_groups = {
	.name = "group snapshots", .reset = groups_reset, .order = groups_order, .verify = groups_verify};
