/*
 * api_attach_role.c: what a token with the role "attach" may do: the calls of `oxbow attach` and `oxbow detach`, for its own volumes.
 *
 * The node that is shown the token decides. It passes a permitted call on as an operator's.
 */
#include "control/api/route.h"

#include <stdio.h>

/* Nothing else is permitted. A route's first parameter, if it has one, is a volume or a snapshot. */
static const struct permitted {
	const char *method, *path;
	bool needs_id; /* a name could mean another volume by the time that the primary resolves it */
} permitted[] = {
	{"GET", "/v1/host/paths"},
	{"GET", "/v1/volumes/{volume}"},
	{"GET", "/v1/snapshots/{snapshot}"},
	{"GET", "/v1/volumes/{volume}/hosts"},
	{"GET", "/v1/volumes/{volume}/lease"},
	{"GET", "/v1/volumes/{volume}/writers"},
	{"POST", "/v1/volumes/{volume}/lease", true},
	{"POST", "/v1/volumes/{volume}/lease/release", true},
	{"POST", "/v1/volumes/{volume}/attached"},
	{"POST", "/v1/volumes/{volume}/detached"},
};

/* Of a volume or one of its snapshots. A UUID that this node does not know is taken for a volume's. Nil: no such name. Suspends. */
static struct uuid volume_of(struct node *n, const char *ref)
{
	char volume_ref[REF_TEXT_MAX];
	struct node_why unknown;
	struct node_snapshot snapshot;
	struct uuid id = {0};
	if (strchr(ref + strcspn(ref, "@"), '/')) /* a route would take what follows it for the volume */
		return id;
	snprintf(volume_ref, sizeof(volume_ref), "%.*s", (int)strcspn(ref, "@"), ref);
	struct node_volume *volume = mem_alloc(sizeof(*volume));
	if (node_volume_get(n, volume_ref, volume, &unknown) == 0)
		id = volume->info.id;
	else if (uuid_parse(volume_ref, &id) != 0)
		id = (struct uuid){0};
	else if (node_snapshot_get(n, volume_ref, &snapshot, &unknown) == 0)
		id = snapshot.info.volume_id;
	free(volume);
	return id;
}

static bool token_covers(const struct call *c, const char *ref)
{
	const struct uuid id = volume_of(c->api->node, ref); /* first: the table may change meanwhile */
	const struct token *token = tokens_by_id(&c->api->tokens, c->request->caller->token_id,
						 rt_wall_ns(node_rt(c->api->node)));
	for (uint32_t i = 0; token && i < token->volume_count; i++)
		if (uuid_equal(&token->volume_ids[i], &id))
			return true;
	return false;
}

static int attach_role_refuse(struct call *c, const char *what)
{
	why_set(&c->why, OXE_PERM, "%s may only attach its own volumes, and %s", c->request->caller->name,
		what);
	why_hint(&c->why, "an administrator sees them in 'oxbow token list', and can create the token again "
			  "with others");
	return OXE_PERM;
}

static int ref_permit(struct call *c, const char *ref)
{
	/* The same answer whether or not another volume has that name. */
	if (token_covers(c, ref) || (node_facts_have_news(c->api->node) && token_covers(c, ref)))
		return 0;
	return attach_role_refuse(c, "this is not one of them");
}

int attach_role_permit(struct call *c)
{
	const struct permitted *p = permitted, *end = permitted + ARRAY_COUNT(permitted);
	struct uuid id;
	while (p < end && (strcmp(p->method, c->route->method) != 0 || strcmp(p->path, c->route->path) != 0))
		p++;
	if (p == end)
		return attach_role_refuse(c, "this call is not needed for that");
	if (p->needs_id && uuid_parse(param(c, 0), &id) != 0)
		return attach_role_refuse(c, "must name the volume by its UUID here");
	return strchr(p->path, '{') ? ref_permit(c, param(c, 0)) : 0;
}

int attach_role_permit_fields(struct call *c)
{
	if (c->route->fn == host_paths_get && arg_is_set(c, "volume")) {
		char id[UUID_TEXT_LEN + 1];
		return ref_permit(c, uuid_format(&arg(c, "volume")->uuid, id));
	}
	if (c->route->fn != volume_lease_post && c->route->fn != volume_lease_release_post)
		return 0;
	/* A node's claim is its id, which is no secret. */
	const struct facts *facts = node_facts(c->api->node);
	if (arg_is_set(c, "node") || (facts && facts_node(facts, &arg(c, "claim")->uuid)))
		return attach_role_refuse(c, "cannot act for a node");
	return 0;
}

int attach_role_volumes_take(struct call *c, struct token *token)
{
	struct node_volume *volume = mem_alloc(sizeof(*volume));
	int err = 0;
	assert(js_length(c->refs) <= TOKEN_VOLUMES_MAX);
	node_facts_catch_up(c->api->node);
	for (size_t i = 0; !err && i < js_length(c->refs); i++) {
		err = node_volume_get(c->api->node, js_text(js_at(c->refs, i)), volume, &c->why);
		if (!err)
			token->volume_ids[token->volume_count++] = volume->info.id;
	}
	c->why.elsewhere_id = (struct uuid){0}; /* a token is made on the node that was asked */
	free(volume);
	return err;
}
