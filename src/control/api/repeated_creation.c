/* repeated_creation.c: see repeated_creation.h. */
#include "control/api/repeated_creation.h"

#include "control/volume/master_keys.h"
#include "control/volume/volume_io.h"

#include <stdio.h>

int local_repeat_route(struct call *c, const struct volume_spec *spec)
{
	struct node *n = c->api->node;
	const struct facts *facts = node_facts(n);
	const struct fact_pool *pool;
	char text[NODE_NAME_SIZE];
	struct volume_ref own;
	struct node_why why;
	if (!facts || volume_resolve(n, uuid_format(&spec->id, text), &own, &why) == 0)
		return 0;
	list_for_each (pool, &facts->pools, link) {
		const struct fact_local *local = facts_local(facts, &pool->id, &spec->id);
		if (!local || uuid_equal(&pool->node_id, node_id(n)))
			continue;
		/* A restored volume has a reserved name at first, and the inventory may still show that. */
		if (strcmp(local->name, spec->name) != 0 && !incomplete_name_is(local->name))
			continue;
		why_set(&c->why, OXE_NOTREADY, "volume \"%s\" was created with this id on node %s",
			spec->name, node_call(n, &pool->node_id, text));
		c->why.elsewhere_id = pool->node_id;
		return OXE_NOTREADY;
	}
	return 0;
}

static void text_compare(const struct call *c, const char *field, const char *has, const char *asked,
			 struct text *out)
{
	if (arg_is_set(c, field) && strcmp(has, asked) != 0)
		text_printf(out, "%s%s is %s, not %s", out->len_bytes ? "; " : "", field, *has ? has : "none",
			    *asked ? asked : "none");
}

static void number_compare(const struct call *c, const char *field, uint64_t has, uint64_t asked,
			   struct text *out)
{
	if (arg_is_set(c, field) && has != asked)
		text_printf(out, "%s%s is %llu, not %llu", out->len_bytes ? "; " : "", field,
			    (unsigned long long)has, (unsigned long long)asked);
}

/* `refs` is POOL,POOL... A name that this node cannot resolve may be that of any pool. */
static bool pools_are(struct node *n, const char *refs, const struct uuid *pools, uint32_t pool_count)
{
	uint32_t count = 0;
	for (const char *at = refs; at; at = strchr(at, ',') ? strchr(at, ',') + 1 : NULL, count++) {
		char ref[POOL_NAME_MAX + UUID_TEXT_LEN + 1];
		struct node_why ignored;
		struct uuid id;
		snprintf(ref, sizeof(ref), "%.*s", (int)strcspn(at, ","), at);
		bool may_be_own = node_pool_resolve(n, ref, &id, &ignored) != 0;
		for (uint32_t i = 0; !may_be_own && i < pool_count; i++)
			may_be_own = uuid_equal(&pools[i], &id);
		if (!may_be_own)
			return false;
	}
	return count == pool_count;
}

/* *is_unchanged: its placement is known to be that of its creation. */
static int placement_compare(struct call *c, const struct node_volume *v, struct text *out,
			     bool *is_unchanged)
{
	struct node *n = c->api->node;
	const struct volume_wish has = v->is_mirrored ? v->mirror.wish : (struct volume_wish){0};
	struct volume_wish asked = has;
	struct uuid pools[VIEW_REPLICAS_MAX] = {v->pool_id};
	const uint32_t pool_count = v->is_mirrored ? v->mirror.copy_count : 1;
	for (uint32_t i = 0; v->is_mirrored && i < pool_count; i++)
		pools[i] = v->mirror.copies[i].pool_id;
	const struct fact_volume *f =
		v->is_mirrored && node_facts(n) ? facts_volume(node_facts(n), &v->info.id) : NULL;
	*is_unchanged = !v->is_mirrored || (f && f->first_placement == wish_digest(&has, pools, pool_count));

	const int err = wish_take(c, &asked);
	if (err)
		return err;
	if (!v->is_mirrored && (asked.replicas || arg_is_set(c, "copies"))) {
		text_add(out, "it is not replicated");
		return 0;
	}
	number_compare(c, "replicas", has.replicas, asked.replicas, out);
	number_compare(c, "min_in_sync", u64_max(has.min_in_sync, 1), asked.min_in_sync, out);
	text_compare(c, "quorum", wish_quorum_name(has.quorum), wish_quorum_name(asked.quorum), out);
	text_compare(c, "spread", wish_spread_name(has.spread), wish_spread_name(asked.spread), out);
	text_compare(c, "locality", wish_locality_name(has.locality), wish_locality_name(asked.locality),
		     out);
	text_compare(c, "tags", has.tags, asked.tags, out);
	const char *refs = arg_is_set(c, "copies") ? arg_text(c, "copies") : arg_text(c, "pool");
	if (*refs && !pools_are(n, refs, pools, pool_count))
		text_printf(out, "%sits pools are not %.100s", out->len_bytes ? "; " : "", refs);
	return 0;
}

/* No command changes these, so a request that differs in them is never the original. A restore takes from its backup what it does not say. */
static int format_check(struct call *c, const struct volume_spec *spec, const struct volume_info *has)
{
	const bool is_encrypted = volume_key_is_set(&has->key), is_restore = !spec->lba_bytes;
	const bool encrypts = arg_bool(c, "encrypted") || arg_is_set(c, "master_key");
	if (encrypts != is_encrypted && (encrypts || arg_is_set(c, "encrypted") || !is_restore))
		why_set(&c->why, OXE_EXISTS, "volume \"%s\" already exists with this id, and is %sencrypted",
			has->name, is_encrypted ? "" : "not ");
	else if (!is_restore && spec->lba_bytes != has->lba_bytes)
		why_set(&c->why, OXE_EXISTS,
			"volume \"%s\" already exists with this id, and its block size is %u, not %u",
			has->name, has->lba_bytes, spec->lba_bytes);
	else
		return 0;
	why_hint(&c->why, "use another name and id, or delete it: oxbow volume delete %s", has->name);
	c->why.reason = "OtherSettings";
	return OXE_EXISTS;
}

int repeated_creation_check(struct call *c, const struct volume_spec *spec, bool is_empty,
			    struct differences *out)
{
	char id[UUID_TEXT_LEN + 1];
	struct node *n = c->api->node;
	struct node_why ignored;
	struct text found = {0};
	bool is_unchanged = false;
	*out = (struct differences){0};
	const struct fact_volume *f = node_facts(n) ? facts_volume(node_facts(n), &spec->id) : NULL;
	if (f && f->state == FACT_DELETING)
		return 0;
	const bool was_cloned = f && !uuid_is_nil(&f->origin_layer_id);
	const bool is_unfinished = f && f->state == FACT_CREATING;
	struct node_volume *v = mem_alloc(sizeof(*v));
	int err = 0;
	if (node_volume_get(n, uuid_format(&spec->id, id), v, &ignored) == 0) {
		memcpy(out->volume, v->info.name, sizeof(out->volume));
		err = placement_compare(c, v, &found, &is_unchanged);
		const struct master_key_info master = master_keys_describe(n, v->info.key.master_id);
		if (volume_key_is_set(&v->info.key) && master.name)
			text_compare(c, "master_key", master.name, arg_text(c, "master_key"), &found);
		snprintf(out->text, sizeof(out->text), "%s", text_get(&found));
	}
	/* Restores and imports compare names themselves, because their volumes have a reserved one at first. */
	const bool is_another = *out->volume && is_empty &&
				(was_cloned || v->info.is_clone || strcmp(out->volume, spec->name) != 0);
	/* The CSI driver repeats an unfinished creation with its own settings, to finish or cancel it, and then compares them itself. */
	if (is_empty && is_unfinished && arg_bool(c, "cancel_if_stuck"))
		is_unchanged = false;
	if (!err && *out->volume && !is_another)
		err = format_check(c, spec, &v->info);
	text_free(&found);
	free(v);
	if (err || !(is_another || (*out->text && is_unchanged)))
		return err;
	if (is_another) {
		why_set(&c->why, OXE_EXISTS, "this id belongs to volume \"%s\"%s", out->volume,
			strcmp(out->volume, spec->name) == 0 ? ", which is a clone" : "");
		why_hint(&c->why, "use a new id");
	} else {
		why_set(&c->why, OXE_EXISTS,
			"volume \"%s\" already exists with this id and other settings: %s", out->volume,
			out->text);
		why_hint(&c->why, "change it with 'oxbow volume set %s', or use another name and id",
			 out->volume);
		c->why.reason = "OtherSettings";
	}
	return OXE_EXISTS;
}

void repeated_creation_warn(struct call *c, const struct differences *d)
{
	if (!*d->text)
		return;
	js_set_text(c->result, "differences", d->text);
	result_warn(c, "%s exists already, and keeps its settings: %s. To change them: oxbow volume set %s",
		    d->volume, d->text, d->volume);
}

void repeated_creation_warn_of(struct call *c, const char *kind, const char *name)
{
	js_set_text(c->result, "differences", "it has other settings");
	result_warn(
		c,
		"%s exists already with other settings, and keeps them. To change them: oxbow %s update %s",
		name, kind, name);
}
