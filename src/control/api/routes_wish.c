/*
 * routes_wish.c: routes about what is wanted of volumes' copies, of pools and of nodes (control/node/wish.h). The table is in routes.c; why
 * something is not so, in routes_why.c.
 */
#include "control/api/routes_restore.h"
#include "control/scrub/scrub.h"
#include "control/record/record.h"
#include "control/volume/replicated/replicated.h"

#include <stdio.h>

static int word_unknown(struct call *c, const char *field, const char *words)
{
	snprintf(c->why.message, sizeof(c->why.message), "\"%s\" must be one of %s", field, words);
	c->why.hint[0] = '\0';
	return OXE_INVAL;
}

/* What is not said stays as it was. */
static int placement_take(struct call *c, struct volume_wish *w)
{
	const char *tags = arg_text_or_null(c, "tags");
	w->replicas = (uint32_t)u64_min(arg_number(c, "replicas", w->replicas), UINT32_MAX);
	if (arg_is_set(c, "spread") && wish_spread_parse(arg_text(c, "spread"), &w->spread))
		return word_unknown(c, "spread", "node, zone, pool");
	if (arg_is_set(c, "locality") && wish_locality_parse(arg_text(c, "locality"), &w->locality))
		return word_unknown(c, "locality", "none, best-effort, strict");
	if (tags && strlen(tags) >= sizeof(w->tags))
		return why_set(&c->why, OXE_INVAL, "\"tags\" is longer than 63 bytes");
	memset(w->tags, 0, tags ? sizeof(w->tags) : 0);
	memcpy(w->tags, tags ? tags : w->tags, tags ? strlen(tags) : 0);
	return 0;
}

int wish_take(struct call *c, struct volume_wish *w)
{
	if (arg_is_set(c, "quorum") && wish_quorum_parse(arg_text(c, "quorum"), &w->quorum))
		return word_unknown(c, "quorum", "auto, majority, metastore");
	if (arg_number(c, "min_in_sync", 1) < 1 || arg_number(c, "min_in_sync", 1) > VIEW_REPLICAS_MAX)
		return why_set(&c->why, OXE_INVAL,
			       "the minimum of in-sync replicas must be between 1 and the replica count");
	if (arg_is_set(c, "min_in_sync") && arg_bool(c, "automatic_minimum"))
		return why_set(&c->why, OXE_INVAL, "give either \"min_in_sync\" or \"automatic_minimum\"");
	w->min_in_sync = (uint32_t)arg_number(c, "min_in_sync", w->min_in_sync);
	w->has_chosen_minimum =
		arg_is_set(c, "min_in_sync") || (w->has_chosen_minimum && !arg_bool(c, "automatic_minimum"));
	const uint32_t had = w->replicas;
	const int err = placement_take(c, w);
	if (arg_bool(c, "automatic_replicas")) {
		w->replicas = (uint32_t)u64_max(u64_max(w->replicas, had), 1);
		w->automatic_from = w->automatic_from ?: w->replicas;
	} else if (arg_is_set(c, "replicas") || arg_is_set(c, "automatic_replicas")) {
		w->automatic_from = 0;
	}
	return err;
}

/* Both settings are allowed, and seldom meant. */
static void rules_warn(struct call *c, const struct node_mirror_info *m)
{
	uint32_t in_sync = 0;
	for (uint32_t i = 0; i < m->copy_count; i++)
		in_sync += strcmp(m->copies[i].role, "member") == 0;
	if (m->wish.min_in_sync > u64_max(in_sync, 1))
		result_warn(c, "writes wait until %u replicas are in sync, and %u %s", m->wish.min_in_sync,
			    in_sync, in_sync == 1 ? "is" : "are");
	if (m->wish.quorum == QUORUM_MAJORITY && u64_or(m->wish.replicas, m->copy_count) < 3)
		result_warn(c, "the majority rule does not apply until the volume has 3 replicas");
}

int volume_wish_patch(struct call *c)
{
	struct node_volume v = {0};
	struct volume_wish wish;
	int err = arg_bool(c, "automatic_replicas") ? node_volume_get(c->api->node, param(c, 0), &v, &c->why)
						    : 0;
	if (!err)
		err = node_volume_wish(c->api->node, param(c, 0), &wish, &c->why);
	if (!err && arg_bool(c, "automatic_replicas") && v.is_mirrored && !wish.replicas)
		wish.replicas = v.mirror.copy_count; /* those that were placed by hand all stay */
	if (!err)
		err = wish_take(c, &wish);
	const struct fact_volume *f = err ? NULL : replicated_by_ref(c->api->node, param(c, 0));
	if (f)
		node_minimum_follow(c->api->node, &f->id, &wish);
	if (!err && arg_bool(c, "suspend_minimum")) {
		if (wish.has_chosen_minimum)
			return why_set(
				&c->why, OXE_INVAL,
				"only an automatic minimum can be suspended; set \"min_in_sync\" instead");
		wish.min_in_sync = 0; /* until the manager sees two replicas in sync */
	}
	if (!err)
		err = node_volume_wish_set(c->api->node, param(c, 0), &wish, &v, &c->why);
	if (err)
		return err;
	c->result = show_volume(c->api, &v);
	rules_warn(c, &v.mirror);
	return 0;
}

int node_argument(struct call *c, struct uuid *out)
{
	*out = *node_id(c->api->node);
	return arg_is_set(c, "node") ? node_resolve(c->api->node, arg_text(c, "node"), out, &c->why) : 0;
}

int placement_get(struct call *c)
{
	struct volume_wish wish = {.replicas = 1};
	struct uuid primary;
	int err = placement_take(c, &wish);
	if (!err)
		err = node_argument(c, &primary);
	if (!err)
		err = manager_placement_check(c->api->manager, &wish, &primary,
					      arg_number(c, "size_bytes", 0), &c->why);
	return result_none(c, err);
}

int capacity_get(struct call *c)
{
	struct volume_wish wish = {.replicas = 1};
	struct manager_capacity capacity;
	struct uuid primary;
	int err = placement_take(c, &wish);
	if (!err)
		err = node_argument(c, &primary);
	if (!err)
		err = manager_capacity(c->api->manager, &wish, &primary, &capacity, &c->why);
	if (err)
		return err;
	c->result = js_object();
	js_set_u64(c->result, "available_bytes", capacity.available_bytes);
	js_set_u64(c->result, "largest_volume_bytes", capacity.largest_volume_bytes);
	return 0;
}

int node_patch(struct call *c)
{
	struct node_info info;
	enum node_duty duty;
	const bool is_outdated = arg_bool(c, "is_outdated"), is_lost = arg_bool(c, "is_lost");
	const struct node_change change = {.duty = arg_is_set(c, "duty") ? &duty : NULL,
					   .zone = arg_text_or_null(c, "zone"),
					   .is_outdated = arg_is_set(c, "is_outdated") ? &is_outdated : NULL,
					   .is_lost = arg_is_set(c, "is_lost") ? &is_lost : NULL};
	if (!change.duty && !change.zone && !change.is_outdated && !change.is_lost)
		return why_set(&c->why, OXE_INVAL,
			       "give one of \"duty\", \"zone\", \"is_outdated\" and \"is_lost\"");
	if (change.duty && node_duty_parse(arg_text(c, "duty"), &duty))
		return word_unknown(c, "duty", "serves, cordoned, draining, maintenance");
	int err = node_change(c->api->node, param(c, 0), &change, &info, &c->why);
	if (!err)
		c->result = show_node(&info);
	return err;
}

int pool_errors_delete(struct call *c)
{
	return result_none(c, pool_errors_clear(c->api->node, param(c, 0), &c->why));
}

int pool_wish_patch(struct call *c)
{
	struct node_pool_record p;
	bool is_evacuating = arg_bool(c, "is_evacuating");
	int err = node_pool_wish_set(c->api->node, param(c, 0), arg_text_or_null(c, "tags"),
				     arg_is_set(c, "is_evacuating") ? &is_evacuating : NULL, &p, &c->why);
	if (!err)
		c->result = show_pool_record(&p);
	return err;
}
