/* host_paths.c: see host_paths.h. */
#include "control/record/host_paths.h"

const char *host_paths_name(const struct uuid *node_id, const struct uuid *volume_id,
			    char name[HOST_PATHS_NAME_SIZE])
{
	uuid_format(node_id, name);
	name[UUID_TEXT_LEN] = '/';
	uuid_format(volume_id, name + UUID_TEXT_LEN + 1);
	return name;
}

bool host_paths_name_parse(const char *name, struct uuid *node_id, struct uuid *volume_id)
{
	char node[UUID_TEXT_LEN + 1] = "";
	if (strlen(name) != HOST_PATHS_NAME_SIZE - 1)
		return false;
	memcpy(node, name, UUID_TEXT_LEN);
	return uuid_parse(node, node_id) == 0 && uuid_parse(name + UUID_TEXT_LEN + 1, volume_id) == 0;
}

static const struct js *paths_of(const struct facts *facts, const struct uuid *node_id,
				 const struct uuid *volume_id)
{
	char name[HOST_PATHS_NAME_SIZE];
	const struct document *d =
		document_find(facts, DOCUMENT_HOST_PATHS, host_paths_name(node_id, volume_id, name));
	return d ? d->value : NULL;
}

const struct js *host_paths_to(const struct facts *facts, const struct uuid *node_id,
			       const struct uuid *volume_id)
{
	return js_get(paths_of(facts, node_id, volume_id), "hosts");
}

bool host_path_is_missing(const struct facts *facts, const struct fact_volume *volume,
			  const struct uuid *node_id)
{
	if (!document_count(facts, DOCUMENT_HOST_PATHS))
		return false;
	const struct fact_node *node = facts_node(facts, node_id);
	const struct fact_view *view = facts_view(facts, &volume->id);
	const struct js *own = host_paths_to(facts, node_id, &volume->id);
	if (own ? js_length(own) >= HOST_PATHS_HOSTS_MAX
		: paths_of(facts, node_id, &(struct uuid){0}) != NULL)
		return false;
	for (uint32_t i = 0; node && view && i <= view->count; i++) {
		const struct fact_pool *pool = i < view->count ? facts_pool(facts, &view->pools[i]) : NULL;
		const struct js *hosts =
			host_paths_to(facts, pool ? &pool->node_id : &volume->home_id, &volume->id);
		for (size_t k = 0; js_is_array(hosts) && k < js_length(hosts); k++)
			if (!document_element(own, "id", document_text(js_at(hosts, k), "id")))
				return true;
	}
	return false;
}

const char *host_stranded(const struct facts *facts, const struct fact_volume *volume)
{
	return document_count(facts, DOCUMENT_HOST_PATHS)
		       ? document_text(paths_of(facts, &volume->home_id, &volume->id), "stranded")
		       : "";
}
