/* routes_settings.c: settings that hold for the whole cluster. Those of scrubs and of background work have records of their own. */
#include "control/api/restored_cluster.h"
#include "control/api/routes_balance.h"
#include "control/manager/manager_balance.h"
#include "control/record/background.h"
#include "control/record/record.h"
#include "control/record/settings.h"
#include "control/record/trash_record.h"
#include "control/scrub/scrub_record.h"

struct js *show_settings(const struct api *api)
{
	const struct facts *facts = node_facts(api->node);
	const struct fact_node *node;
	uint64_t node_count = 0;
	list_for_each (node, &facts->nodes, link)
		node_count++;
	const struct scrub_settings scrubs = scrub_settings_load(api->node);
	struct js *o = scrub_settings_encode(&scrubs);
	const struct volume_wish by_default = settings_default_wish(api->node);
	js_set_u64(o, "default_replicas", by_default.automatic_from ? 0 : by_default.replicas);
	js_set_bool(o, "automatic_replicas", by_default.automatic_from != 0);
	js_set_bool(o, "rebalance", !rebalance_settings_load(api->node).is_off);
	js_set_u64(o, "node_count", node_count);
	const struct background_settings background = background_settings_load(facts);
	background_settings_encode(&background, o);
	js_set_u64(o, "pool_format", POOL_FORMAT);
	js_set_u64(o, "trash_s", settings_trash_s(facts));
	js_set_bool(o, "has_trash", trash_keep_s(facts) > 0);
	return o;
}

int settings_get(struct call *c)
{
	if (!node_facts(c->api->node))
		return node_meta_away(c->api->node, &c->why);
	c->result = show_settings(c->api);
	return 0;
}

static int scrub_settings_patch(struct call *c)
{
	struct scrub_settings s = scrub_settings_load(c->api->node);
	if (!arg_is_set(c, "scrub_interval_s") && !arg_is_set(c, "scrub_bytes_per_s"))
		return 0;
	s.interval_s = arg_number(c, "scrub_interval_s", s.interval_s);
	s.bytes_per_s = arg_number(c, "scrub_bytes_per_s", s.bytes_per_s);
	if (s.interval_s > SCRUB_DURATION_MAX_S)
		return why_set(&c->why, OXE_INVAL, "scrub_interval_s must be at most %llu (10 years)",
			       (unsigned long long)SCRUB_DURATION_MAX_S);
	return document_put(c->api->node, DOCUMENT_SCRUB_SETTINGS, DOCUMENT_SCRUB_SETTINGS_NAME,
			    scrub_settings_encode(&s), s.revision, &c->why);
}

static int background_args(struct call *c, struct background_settings *s)
{
	const uint64_t percent = arg_number(c, "background_share_percent", s->share_percent);
	const uint64_t rebuilds = arg_number(c, "rebuilds_max", s->rebuilds_max);
	if (percent > 100)
		return why_set(&c->why, OXE_INVAL, "the background share must be 0 to 100 percent, not %llu",
			       (unsigned long long)percent);
	if (!rebuilds || rebuilds > BACKGROUND_REBUILDS_MAX)
		return why_set(&c->why, OXE_INVAL, "the number of rebuilds at once must be 1 to %u, not %llu",
			       BACKGROUND_REBUILDS_MAX, (unsigned long long)rebuilds);
	s->share_percent = (uint32_t)percent;
	s->rebuilds_max = (uint32_t)rebuilds;
	return 0;
}

static int trash_arg(struct call *c, struct fact_settings *s)
{
	const uint64_t keep_s = arg_number(c, "trash_s", 0);
	if (!arg_is_set(c, "trash_s"))
		return 0;
	if (keep_s > TRASH_MAX_S)
		return why_set(&c->why, OXE_INVAL, "the trash can keep volumes for at most 365 days");
	s->trash_s = (uint32_t)keep_s;
	s->is_trash_off = !keep_s;
	return 0;
}

int settings_patch(struct call *c)
{
	const struct facts *facts = node_facts(c->api->node);
	if (!facts)
		return node_meta_away(c->api->node, &c->why);
	struct fact_settings next = settings_chosen(facts);
	const bool sets_replicas = arg_is_set(c, "default_replicas") || arg_is_set(c, "automatic_replicas");
	if (sets_replicas)
		next.has_automatic_replicas = arg_bool(c, "automatic_replicas");
	uint64_t replicas =
		arg_number(c, "default_replicas", next.has_automatic_replicas ? 0 : next.default_replicas);
	if (replicas && next.has_automatic_replicas)
		return why_set(&c->why, OXE_INVAL,
			       "give either \"default_replicas\" or \"automatic_replicas\"");
	if (replicas > VOLUME_REPLICAS_MAX)
		return why_set(&c->why, OXE_INVAL, "the default replica count must be 0 to %u, not %llu",
			       VOLUME_REPLICAS_MAX, (unsigned long long)replicas);
	next.default_replicas = (uint32_t)replicas;
	if (sets_replicas)
		next.is_local_chosen = !replicas && !next.has_automatic_replicas;
	struct background_settings background = background_settings_load(facts);
	const bool sets_background =
		arg_is_set(c, "background_share_percent") || arg_is_set(c, "rebuilds_max");
	int err = background_args(c, &background);
	if (!err)
		err = trash_arg(c, &next);
	if (!err)
		err = scrub_settings_patch(c);
	if (!err && sets_background)
		err = background_settings_store(c->api->node, &background, &c->why);
	if (!err)
		err = rebalance_setting_patch(c);
	if (!err && (sets_replicas || arg_is_set(c, "trash_s")))
		err = node_meta_put(c->api->node, "settings", fact_settings_value(&next), next.revision,
				    "the cluster settings", &c->why);
	if (!err)
		err = settings_origin_note(c);
	if (!err)
		err = settings_get(c);
	struct node_why why;
	if (!err && replicas &&
	    manager_placement_check(c->api->manager, &(struct volume_wish){.replicas = next.default_replicas},
				    node_id(c->api->node), 0, &why) != 0)
		result_warn(c, "%s", why.message);
	return err;
}
