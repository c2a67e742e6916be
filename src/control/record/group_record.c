/* group_record.c: see group_record.h. */
#include "control/record/group_record.h"

#include "control/record/facts_value.h"

#include <stdio.h>

#define LAST_BYTE (sizeof(struct uuid) - 1)
static_assert(GROUP_MEMBERS_MAX < UINT8_MAX, "a member's number fits into the last byte of an id");

static const char *const state_names[] = {"creating", "ready", "deleting"};

const char *group_state_name(enum group_state state)
{
	return state_names[state];
}

void group_key(char key[FACT_KEY_SIZE], const char *name)
{
	snprintf(key, FACT_KEY_SIZE, GROUP_KEY_PREFIX "%s", name);
}

char *group_value(const struct fact_group *g)
{
	struct js *o = js_object(), *members = js_array();
	js_set_u64(o, "format", FACT_FORMAT);
	js_set_uuid(o, "id", &g->id);
	js_set_uuid(o, "attempt", &g->attempt);
	js_set_text(o, "state", group_state_name(g->state));
	js_set_uuid(o, "coordinator", &g->coordinator_id);
	js_set_u64(o, "created_wall_ns", g->created_wall_ns);
	request_digest_set(o, &g->request);
	for (uint32_t i = 0; i < g->count; i++) {
		struct js *member = js_object();
		js_set_uuid(member, "volume", &g->members[i].volume_id);
		js_set_uuid(member, "node", &g->members[i].node_id);
		js_push(members, member);
	}
	js_set(o, "members", members);
	char *text = js_print(o, false);
	js_free(o);
	return text;
}

static bool id_read(const struct js *o, const char *key, struct uuid *out)
{
	const char *text = js_text(js_get(o, key));
	return text && uuid_parse(text, out) == 0 && !uuid_is_nil(out);
}

static bool state_read(const struct js *o, enum group_state *out)
{
	const char *text = js_text(js_get(o, "state"));
	for (*out = GROUP_CREATING; text && *out <= GROUP_DELETING; ++*out)
		if (strcmp(text, state_names[*out]) == 0)
			return true;
	return false;
}

int group_decode(const struct meta_entry *e, struct fact_group *out)
{
	const char *name = fact_key_after(e->key, GROUP_KEY_PREFIX);
	struct js *o = NULL;
	int err = name && pool_name_check(name) == 0 ? fact_record_parse(e, &o) : OXE_CORRUPT;
	if (err)
		return err;
	const struct js *members = js_get(o, "members");
	size_t count = js_is_array(members) ? js_length(members) : 0;
	*out = (struct fact_group){.revision = e->mod_revision, .count = (uint32_t)count};
	snprintf(out->name, sizeof(out->name), "%s", name);
	bool is_good = count >= 1 && count <= GROUP_MEMBERS_MAX && id_read(o, "id", &out->id) &&
		       id_read(o, "attempt", &out->attempt) && out->attempt.b[LAST_BYTE] == 0 &&
		       id_read(o, "coordinator", &out->coordinator_id) && state_read(o, &out->state) &&
		       js_u64(js_get(o, "created_wall_ns"), &out->created_wall_ns);
	for (size_t i = 0; is_good && i < count; i++)
		is_good = id_read(js_at(members, i), "volume", &out->members[i].volume_id) &&
			  id_read(js_at(members, i), "node", &out->members[i].node_id);
	out->request = request_digest_get(o);
	js_free(o);
	return is_good ? 0 : OXE_CORRUPT;
}

struct uuid group_attempt_of(struct uuid random_or_snapshot_id)
{
	random_or_snapshot_id.b[LAST_BYTE] = 0;
	return random_or_snapshot_id;
}

struct uuid group_snapshot_id(const struct fact_group *g, uint32_t member)
{
	struct uuid id = g->attempt;
	assert(member < g->count);
	id.b[LAST_BYTE] = (uint8_t)(member + 1);
	return id;
}

const struct fact_group *facts_group_named(const struct facts *f, const char *name)
{
	const struct fact_group *g;
	list_for_each (g, &f->groups, link)
		if (strcmp(g->name, name) == 0)
			return g;
	return NULL;
}

const struct fact_group *facts_group_of_snapshot(const struct facts *f, const struct uuid *snapshot_id)
{
	const struct uuid attempt = group_attempt_of(*snapshot_id);
	const struct fact_group *g = facts_group(f, &attempt);
	uint32_t number = snapshot_id->b[LAST_BYTE];
	return g && number >= 1 && number <= g->count ? g : NULL;
}
