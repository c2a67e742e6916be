/* settings.c: see settings.h. */
#include "control/record/settings.h"

#include "control/context/node_impl.h"
#include "control/record/record.h"
#include "control/record/trash_record.h"

bool settings_defaults_apply(const struct facts *facts)
{
	return !facts_node_without(facts, FEATURE_SAFE_DEFAULTS);
}

struct fact_settings settings_chosen(const struct facts *facts)
{
	struct fact_settings s = facts->settings;
	const struct document *origins = document_find(facts, DOCUMENT_BACKGROUND, SETTINGS_ORIGIN_NAME);
	if (!origins || !s.revision)
		return s;
	s.is_local_chosen |= !s.default_replicas && !s.has_automatic_replicas &&
			     *document_text(origins->value, "default-replicas");
	s.is_trash_off |= !s.trash_s && *document_text(origins->value, "trash-for");
	return s;
}

uint32_t settings_trash_s(const struct facts *facts)
{
	const struct fact_settings s = settings_chosen(facts);
	return s.is_trash_off ? 0 : (uint32_t)u64_or(s.trash_s, TRASH_DEFAULT_S);
}

bool node_is_in_cluster(const struct node *n)
{
	struct node_cluster now;
	return n->meta->is_always_shared || (node_cluster_look(n, &now) && now.has_etcd);
}

/* A single machine's volumes stay local, because a machine with replicated ones cannot join a cluster. */
struct volume_wish settings_default_wish(const struct node *n)
{
	const struct facts *facts = node_facts(n);
	const struct fact_settings s = settings_chosen(facts);
	const bool is_chosen = s.default_replicas || s.is_local_chosen;
	if (s.has_automatic_replicas ||
	    (!is_chosen && node_is_in_cluster(n) && settings_defaults_apply(facts)))
		return WISH_AUTOMATIC;
	return (struct volume_wish){.replicas = s.default_replicas};
}
