/*
 * routes_lists.c: lists of snapshots. Those of a mirrored volume are known to the node that serves it. So each home is asked once for all it serves, and what
 * it says stands in the list; if it does not answer, a name under "left_out".
 */
#include "control/api/route.h"

#include "control/record/document.h"

/* ---- snapshots -------------------------------------------------------------------------------------------------------------- */

/* A mirrored volume's snapshots are known to its home. */
struct left_out {
	struct uuid home_id;
	char name[POOL_NAME_MAX + 1];
};

struct snapshot_list {
	struct call *c;
	const char *name; /* of the snapshots that are wanted; NULL: all */
	struct js *list;
	struct left_out *left;
	size_t left_count, left_room;
};

static bool push_snapshot(void *ctx, const struct node_snapshot *s)
{
	struct snapshot_list *l = ctx;
	if (!l->name || strcmp(s->info.name, l->name) == 0)
		js_push(l->list, show_snapshot(l->c->api->node, s));
	return true;
}

static void left_out_add(struct snapshot_list *l, const struct node_volume *v)
{
	if (l->left_count == l->left_room) {
		l->left_room = l->left_room ? 2 * l->left_room : 16;
		l->left = mem_realloc(l->left, l->left_room * sizeof(*l->left));
	}
	struct left_out *one = &l->left[l->left_count++];
	one->home_id = v->mirror.home_id;
	memcpy(one->name, v->info.name, sizeof(one->name));
}

/* Those of one volume in one turn. */
static void push_snapshots(void *ctx, const struct node_volume *v)
{
	struct snapshot_list *l = ctx;
	struct node_why gone;
	char text[UUID_TEXT_LEN + 1];
	if (arg_bool(l->c, "home") && !(v->is_mirrored && v->mirror.is_here))
		return;
	if (!node_volume_has_snapshot_count(v))
		left_out_add(l, v);
	if (!v->info.snapshot_count)
		return;
	int err =
		node_snapshot_walk(l->c->api->node, uuid_format(&v->info.id, text), push_snapshot, l, &gone);
	turn_take(&l->c->shown, err ? 0 : v->info.snapshot_count);
}

/* Each home is asked for all it serves in one call. Returns those that stay left out. */
static struct js *left_out_ask(struct snapshot_list *l)
{
	struct js *names = js_array();
	struct elsewhere *homes = mem_zalloc(sizeof(*homes));
	for (size_t i = 0; i < l->left_count; i++)
		elsewhere_put(homes, &l->left[i].home_id);
	char *target = mem_printf("/v1/snapshots?home=true%s%s", l->name ? "&name=" : "", l->name ?: "");
	elsewhere_get(l->c, homes, target);
	free(target);
	for (uint32_t i = 0; i < homes->count; i++) {
		const struct js *snapshots = js_get(homes->of[i].answer, "snapshots");
		js_push_all(l->list, snapshots);
		js_push_all(names, js_get(homes->of[i].answer, "left_out"));
		l->c->shown += (unsigned)js_length(snapshots);
	}
	for (size_t i = 0; i < l->left_count; i++)
		if (!elsewhere_answer(homes, &l->left[i].home_id))
			js_push_text(names, l->left[i].name);
	elsewhere_free(homes);
	free(l->left);
	return names;
}

int snapshots_list(struct call *c)
{
	const char *name = arg_text_or_null(c, "name");
	const struct object_counts counts = api_object_counts(c->api);
	const uint64_t most = name ? u64_min(counts.layers, counts.local + counts.replicated) : counts.layers;
	if (call_memory_take(c, most * SHOWN_SNAPSHOT_BYTES))
		return OXE_NOMEM;
	struct snapshot_list l = {.c = c, .name = name, .list = js_array()};
	/* A volume that another node has just created must be listed, or named as left out. */
	if (!arg_bool(c, "home"))
		node_facts_catch_up(c->api->node);
	int err = volumes_in_turns(c->api, "", &c->shown, push_snapshots, &l, &c->why);
	struct js *names = left_out_ask(&l);
	result_list(c, "snapshots", l.list);
	js_set(c->result, "left_out", names);
	return err;
}

int volume_snapshots_list(struct call *c)
{
	struct snapshot_list l = {.c = c, .list = js_array()};
	int err = node_volume_primary_check(c->api->node, param(c, 0), &c->why);
	if (!err)
		err = node_snapshot_walk(c->api->node, param(c, 0), push_snapshot, &l, &c->why);
	result_list(c, "snapshots", l.list);
	return err;
}
