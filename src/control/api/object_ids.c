/* object_ids.c: see object_ids.h. */
#include "control/api/object_ids.h"

#include "base/new_id_key.h"
#include "control/record/document.h"
#include "control/record/record.h"

#include <stdio.h>

#define ASK_NS (2 * NS_PER_S)

struct id_claim {
	struct id_claim *next;
	struct uuid id;
	struct id_holder holder;
};

static const char *const kind_names[] = {
	[ID_VOLUME] = "volume", [ID_SNAPSHOT] = "snapshot", [ID_HEAD] = "head"};

/* What has the id already comes first, and then the oldest claim. */
static struct id_holder holder_here(struct api *api, const struct uuid *id, bool with_heads)
{
	struct id_holder found = node_id_holder(api->node, id, with_heads);
	for (const struct id_claim *k = api->id_claims; k && !found.kind; k = k->next)
		if (uuid_equal(&k->id, id))
			found = k->holder;
	return found;
}

int object_id_get(struct call *c)
{
	struct uuid id;
	if (uuid_parse(param(c, 0), &id))
		return why_set(&c->why, OXE_INVAL, "\"%.80s\" is not a UUID", param(c, 0));
	const struct id_holder found = holder_here(c->api, &id, true);
	if (!found.kind)
		return why_set(&c->why, OXE_NOENT, "nothing on this node has the id %s", param(c, 0));
	c->result = js_object();
	js_set_text(c->result, "kind", kind_names[found.kind]);
	js_set_uuid(c->result, "volume_id", &found.volume_id);
	return 0;
}

/* Whether two volumes with one id are the same is for the rule of request.h to say. */
static int holder_check(struct call *c, struct id_holder found, struct id_holder wanted)
{
	char text[UUID_TEXT_LEN + 1];
	struct node_why ignored;
	struct volume_ref v;
	if (!found.kind || (found.kind == wanted.kind && uuid_equal(&found.volume_id, &wanted.volume_id)))
		return 0;
	const bool is_known =
		volume_resolve(c->api->node, uuid_format(&found.volume_id, text), &v, &ignored) == 0;
	why_set(&c->why, OXE_EXISTS, "this id belongs to %svolume \"%s\"",
		found.kind == ID_SNAPSHOT ? "a snapshot of "
		: found.kind == ID_HEAD	  ? "the head of "
					  : "",
		is_known ? v.name : text);
	why_hint(&c->why, "use a new id");
	return OXE_EXISTS;
}

static void snapshot_name_tell(struct call *c, const struct uuid *id, const struct uuid *volume_id)
{
	char ref[2 * UUID_TEXT_LEN + 2], text[UUID_TEXT_LEN + 1];
	struct node_snapshot s;
	snprintf(ref, sizeof(ref), "%s@%s", uuid_format(volume_id, (char[UUID_TEXT_LEN + 1]){0}),
		 uuid_format(id, text));
	if (node_snapshot_get(c->api->node, ref, &s, &(struct node_why){0}) != 0)
		return;
	why_set(&c->why, OXE_EXISTS, "this id belongs to snapshot \"%s\" of volume \"%s\"", s.info.name,
		s.volume_name);
	why_hint(&c->why, "use a new id");
}

static int others_check(struct call *c, const struct uuid *id, struct id_holder wanted)
{
	static const struct api_caller caller = {API_OPERATE, "oxbowd"};
	char here[NODE_NAME_SIZE], text[UUID_TEXT_LEN + 1];
	struct node *n = c->api->node;
	struct elsewhere *others = elsewhere_all(n, here);
	char *target = mem_printf("/v1/ids/%s", uuid_format(id, text));
	others->deadline_ns = rt_now_ns(node_rt(n)) + ASK_NS;
	elsewhere_fetch(c->api, &caller, others, target, 0);
	free(target);
	int err = 0;
	for (uint32_t i = 0; !err && i < others->count; i++) {
		const struct js *answer = others->of[i].answer;
		struct id_holder found = {ID_FREE, document_uuid(answer, "volume_id")};
		for (enum id_kind kind = ID_VOLUME; kind <= ID_HEAD; kind++)
			if (strcmp(document_text(answer, "kind"), kind_names[kind]) == 0)
				found.kind = kind;
		err = holder_check(c, found, wanted);
	}
	elsewhere_free(others);
	/* The records also have the local volumes of nodes that are down. */
	const struct fact_pool *pool;
	if (node_facts(n))
		list_for_each (pool, &node_facts(n)->pools, link)
			if (!err && facts_local(node_facts(n), &pool->id, id))
				err = holder_check(c, (struct id_holder){ID_VOLUME, *id}, wanted);
	return err;
}

int object_id_claim(struct call *c, const struct uuid *id, const struct uuid *volume_id)
{
	const struct id_holder wanted = {volume_id ? ID_SNAPSHOT : ID_VOLUME, volume_id ? *volume_id : *id};
	const char *key = c->request->request_id;
	const bool is_new = !arg_is_set(c, "id") ||
			    (key && strncmp(key, NEW_ID_KEY_PREFIX, strlen(NEW_ID_KEY_PREFIX)) == 0);
	object_id_release(c);
	const struct id_holder here = holder_here(c->api, id, !is_new);
	const int err = holder_check(c, here, wanted);
	if (err && here.kind == ID_SNAPSHOT)
		snapshot_name_tell(c, id, &here.volume_id);
	if (err || is_new)
		return err;
	/* The claim comes before the questions, so of two calls at once at least one sees the other. */
	struct id_claim **last = &c->api->id_claims;
	while (*last)
		last = &(*last)->next;
	*last = c->id_claim = mem_alloc(sizeof(*c->id_claim));
	*c->id_claim = (struct id_claim){.id = *id, .holder = wanted};
	return others_check(c, id, wanted);
}

void object_id_release(struct call *c)
{
	if (!c->id_claim)
		return;
	struct id_claim **at = &c->api->id_claims;
	while (*at != c->id_claim)
		at = &(*at)->next;
	*at = c->id_claim->next;
	free(c->id_claim);
	c->id_claim = NULL;
}
