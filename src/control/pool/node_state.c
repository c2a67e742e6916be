/*
 * node_state.c: the list of known pools as text, in and out.
 *
 *     {"format": 1, "node_id": "...", "former_node_id": null, "registrations": 7, "generation": 12, "background_bytes_per_s": 0,
 *      "pools": [{"id": "...", "name": "fast", "path": "/dev/sdb", "link": "/dev/disk/by-id/..."}], "places": ["/dev/sdc"], "checked_release": 5}
 *
 * It holds hints only; losing it loses no data ('oxbow pool import' brings each pool back). All the same a list that cannot
 * be read is never written over: a person looks at it first.
 */
#include "control/pool/pools.h"

#include "control/context/node_impl.h"
#include "control/js.h"
#include "control/record/document.h"

#include <stdio.h>

#define STATE_FORMAT 1

static void place_remember(struct node *n, const char *path)
{
	for (size_t i = 0; i < n->pools->place_count; i++) {
		if (strcmp(n->pools->places[i], path) == 0)
			return;
	}
	if (n->pools->place_count == NODE_PLACES_MAX) {
		free(n->pools->places[0]);
		memmove(n->pools->places, n->pools->places + 1,
			(NODE_PLACES_MAX - 1) * sizeof(n->pools->places[0]));
		n->pools->place_count--;
	}
	n->pools->places[n->pools->place_count++] = mem_strdup(path);
}

void pool_path_set(struct node_pool *p, const char *path)
{
	if (strcmp(p->path, path) == 0)
		return;
	place_remember(p->node, p->path);
	snprintf(p->path, sizeof(p->path), "%s", path);
	p->identity.link[0] = '\0';
}

static void places_load(struct node *n, const struct js *places)
{
	for (size_t i = 0; i < js_length(places); i++) {
		const char *path = js_text(js_at(places, i));
		if (path && strlen(path) < NODE_PATH_MAX)
			place_remember(n, path);
	}
}

static int pool_entry_load(struct node *n, const struct js *entry)
{
	const char *id_text = js_text(js_get(entry, "id"));
	const char *name = js_text(js_get(entry, "name"));
	const char *path = js_text(js_get(entry, "path"));
	struct uuid id;
	if (!id_text || !name || !path || uuid_parse(id_text, &id) != 0 || pool_name_check(name) != 0 ||
	    strlen(path) >= NODE_PATH_MAX || pool_by_id(n, &id))
		return OXE_CORRUPT;
	struct node_pool *p = node_pool_new(n, &id, name, path);
	p->identity.is_duplicate = js_true(js_get(entry, "is_duplicate"));
	p->request = request_digest_get(entry);
	js_u64(js_get(entry, "checkpoint"), &p->identity.generation);
	snprintf(p->identity.link, sizeof(p->identity.link), "%s", js_text(js_get(entry, "link")) ?: "");
	list_add_tail(&n->pools->list, &p->link);
	return 0;
}

static bool state_is_checked(const struct js *root)
{
	return release_has((enum release)u64_min(document_u64(root, "checked_release"), UINT8_MAX),
			   FEATURE_ONE_POOL_FORMAT);
}

bool node_state_is_unchecked(struct node *n)
{
	char *text;
	if (n->options.platform.state_load(n->options.platform.ctx, &text) != 0)
		return false;
	struct js *root = js_load(text, strlen(text));
	const bool is_unchecked = root && !state_is_checked(root);
	if (is_unchecked)
		n->id = document_uuid(root, "node_id");
	js_free(root);
	free(text);
	return is_unchecked;
}

static int state_decode(struct node *n, const struct js *root)
{
	const struct js *pools = js_get(root, "pools");
	uint64_t format;
	if (!js_u64(js_get(root, "format"), &format) || !js_is_array(pools))
		return OXE_CORRUPT;
	if (format != STATE_FORMAT)
		return OXE_VERSION;
	const char *node_id = js_text(js_get(root, "node_id"));
	if (node_id && (uuid_parse(node_id, &n->id) != 0 || uuid_is_nil(&n->id)))
		return OXE_CORRUPT;
	js_u64(js_get(root, "background_bytes_per_s"), &n->pools->background_bytes_per_s);
	const char *former_id = js_text(js_get(root, "former_node_id"));
	if (former_id && uuid_parse(former_id, &n->pools->former_id) != 0)
		return OXE_CORRUPT;
	js_u64(js_get(root, "registrations"), &n->pools->registrations);
	js_u64(js_get(root, "generation"), &n->pools->list_generation);
	n->pools->loaded_list_generation = n->pools->list_generation;
	n->pools->is_upgrade_checked |= state_is_checked(root);
	places_load(n, js_get(root, "places"));
	for (size_t i = 0; i < js_length(pools); i++) {
		int err = pool_entry_load(n, js_at(pools, i));
		if (err)
			return err;
	}
	return 0;
}

static void pools_forget(struct node *n)
{
	struct node_pool *p;
	while ((p = list_pop(&n->pools->list, struct node_pool, link)))
		node_pool_free(p);
}

int node_state_load(struct node *n, struct node_why *why)
{
	char *text = NULL, parse_why[200] = "a field is missing or invalid";
	struct js *root = NULL;
	int err = n->options.platform.state_load(n->options.platform.ctx, &text);
	if (err == OXE_NOENT) {
		n->pools->list_is_known = true;
		return 0;
	}
	if (err)
		return why_failed(why, err, "cannot read the pool list");
	err = js_parse(text, strlen(text), &root, parse_why, sizeof(parse_why));
	if (!err)
		err = state_decode(n, root);
	if (err) {
		pools_forget(n);
		why_set(why, err, "the pool list is corrupt: %s", parse_why);
		why_hint(why, "repair pools.json in the data directory, or move it away, restart, and run "
			      "'oxbow pool import' for each disk");
	}
	n->pools->list_is_known = !err;
	js_free(root);
	free(text);
	return err;
}

static struct js *pool_entry(const struct node_pool *p)
{
	struct js *entry = js_object();
	js_set_uuid(entry, "id", &p->id);
	js_set_text(entry, "name", p->name);
	js_set_text(entry, "path", p->path);
	js_set_u64(entry, "checkpoint", p->identity.generation);
	request_digest_set(entry, &p->request);
	if (*p->identity.link)
		js_set_text(entry, "link", p->identity.link);
	if (p->identity.is_duplicate)
		js_set_bool(entry, "is_duplicate", true);
	return entry;
}

/* Plain memory does not outlive the process, so it is not remembered. */
bool pool_is_remembered(const struct node_pool *p)
{
	return strncmp(p->path, "mem:", 4) != 0 && !p->leaving;
}

static int state_save(struct node *n, uint64_t generation, struct node_why *why)
{
	struct js *root, *pools, *places;
	struct node_pool *p;
	if (!n->pools->list_is_known) {
		why_set(why, OXE_NOTREADY, "the pool list could not be read and will not be overwritten");
		why_hint(why, "see 'oxbow ready' for the cause");
		return OXE_NOTREADY;
	}
	root = js_object();
	pools = js_array();
	places = js_array();
	js_set_u64(root, "format", STATE_FORMAT);
	js_set_uuid(root, "node_id", &n->id);
	js_set_uuid(root, "former_node_id", &n->pools->former_id);
	js_set_u64(root, "registrations", n->pools->registrations);
	js_set_u64(root, "generation", generation);
	if (n->pools->is_upgrade_checked)
		js_set_u64(root, "checked_release", RELEASE_CURRENT);
	js_set_u64(root, "background_bytes_per_s", n->pools->background_bytes_per_s);
	list_for_each (p, &n->pools->list, link) {
		if (pool_is_remembered(p))
			js_push(pools, pool_entry(p));
	}
	for (size_t i = 0; i < n->pools->place_count; i++)
		js_push_text(places, n->pools->places[i]);
	js_set(root, "pools", pools);
	js_set(root, "places", places);
	char *text = js_print(root, true);
	js_free(root);
	int err = n->options.platform.state_save(n->options.platform.ctx, text);
	free(text);
	if (!err) {
		n->pools->list_generation = u64_max(n->pools->list_generation, generation);
		node_register_kick(n);
	}
	return why_file_failed(why, err, "cannot write the pool list");
}

int node_state_save(struct node *n, struct node_why *why)
{
	return state_save(n, n->pools->list_generation + 1, why);
}

int node_state_save_checkpoints(struct node *n, struct node_why *why)
{
	return state_save(n, n->pools->list_generation, why);
}
