/* needed.c: see needed.h. */
#include "control/volume/replicated/parts/needed.h"

#include "control/context/node_impl.h"
#include "control/record/document.h"
#include "control/record/volume_document.h"
#include "data/replication/mirror_lost.h"

enum stored needed_loss_record(const struct replicated *v)
{
	char name[UUID_TEXT_LEN + 1];
	struct node_why why;
	const struct document *d = document_find_id(&v->node->meta->facts, DOCUMENT_SCRUB, &v->id);
	const struct fact_volume *f = facts_volume(&v->node->meta->facts, &v->id);
	const struct incarnation volume = incarnation_of(v->id, f ? f->created_wall_ns : 0);
	const struct js *record = volume_document_value(d, volume);
	const bool is_stored = js_true(js_get(record, "has_lost_blocks"));
	if (is_stored || document_u64(record, "unreadable_bytes")) {
		RT_CLAIM(v->rt); /* a scrub may end in between */
		if (mirror_lost_blocks(v->mirror) == LOST_BLOCKS_UNKNOWN)
			mirror_lost_blocks_note(v->mirror);
	}
	if (is_stored == (mirror_lost_blocks(v->mirror) == LOST_BLOCKS_FOUND) ||
	    !node_meta_is_usable(v->node))
		return STORED_NO_NEED;
	/* Only a scrub lists the ranges, and takes back a loss that was a passing error. control/scrub decides when. */
	struct mirror_scrub_status scrub;
	mirror_scrub_status(v->mirror, &scrub);
	const bool wants_scrub =
		is_stored ? document_u64(record, "unreadable_bytes") != 0 /* that result is out of date */
			  : !scrub.is_running && !scrub.lost_bytes;
	struct js *value = volume_document_stamp(record ? js_copy(record) : js_object(), volume);
	js_set_bool(value, "has_lost_blocks", !is_stored);
	if (wants_scrub) /* only a scrub takes a request back */
		js_set_bool(value, "wants_scrub", true);
	return document_put(v->node, DOCUMENT_SCRUB, uuid_format(&v->id, name), value, d ? d->revision : 0,
			    &why)
		       ? STORED_IN_VAIN
		       : STORED;
}

const struct mirror_copy_status *needed_for_loss(const struct replicated *v, const struct mirror_status *s)
{
	/* A full set has no place for a replacement until one leaves. */
	if (mirror_lost_blocks(v->mirror) != LOST_BLOCKS_FOUND || s->copy_count == VIEW_REPLICAS_MAX)
		return nullptr;
	for (const struct mirror_copy_status *c = s->copies; c < s->copies + s->copy_count; c++)
		if (c->role != VIEW_MEMBER && !c->is_empty && facts_pool(&v->node->meta->facts, &c->pool_id))
			return c;
	return nullptr;
}

bool finding_is_tie(const struct mirror_finding *f, uint32_t members)
{
	return !f->is_lost && !f->is_repaired && f->pool_count == members;
}

/* The result of a scrub that verifies replicas is not stored, so the engine is asked too. */
static bool replicas_differ(const struct replicated *v, const struct mirror_status *s)
{
	struct mirror_scrub_status scrub;
	uint32_t members = 0;
	mirror_scrub_status(v->mirror, &scrub);
	for (uint32_t i = 0; i < s->copy_count; i++)
		members += s->copies[i].role == VIEW_MEMBER;
	for (uint32_t i = 0; !scrub.is_running && i < scrub.finding_count; i++)
		if (finding_is_tie(&scrub.findings[i], members))
			return true;
	return document_scrub_differs(&v->node->meta->facts, &v->id);
}

static bool is_replaced_on_request(const struct fact_volume *f, const struct uuid *pool_id)
{
	for (uint32_t i = f->deed_count; i-- > 0 && !uuid_equal(&f->deeds[i].id, pool_id);)
		if (uuid_equal(&f->deeds[i].from_id, pool_id))
			return f->deeds[i].kind == DEED_COPY_ASKED;
	return false;
}

const struct mirror_copy_status *needed_for_differences(const struct replicated *v,
							const struct fact_volume *f, struct mirror_status *s)
{
	const struct mirror_copy_status *kept = nullptr;
	for (struct mirror_copy_status *c = s->copies; f->wish.replicas && c < s->copies + s->copy_count;
	     c++) {
		if (c->role == VIEW_MEMBER && !fact_is_placed(f, &c->pool_id) &&
		    !is_replaced_on_request(f, &c->pool_id) && replicas_differ(v, s)) {
			c->is_needed = true;
			kept = c;
		}
	}
	return kept;
}

enum stored needed_differences_record(const struct replicated *v, const struct fact_volume *f,
				      const struct mirror_status *engine)
{
	char name[UUID_TEXT_LEN + 1];
	struct node_why why;
	struct mirror_status s = *engine;
	const struct facts *facts = &v->node->meta->facts;
	const struct document *d = document_find_id(facts, DOCUMENT_SCRUB, &v->id);
	const struct js *record = volume_document_value(d, INCARNATION_OF(f));
	const bool holds = needed_for_differences(v, f, &s) && !document_scrub_differs(facts, &v->id);
	if (holds == js_true(js_get(record, "holds_removal")) || !node_meta_is_usable(v->node))
		return STORED_NO_NEED;
	struct js *value = volume_document_stamp(record ? js_copy(record) : js_object(), INCARNATION_OF(f));
	js_set_bool(value, "holds_removal", holds);
	return document_put(v->node, DOCUMENT_SCRUB, uuid_format(&v->id, name), value, d ? d->revision : 0,
			    &why)
		       ? STORED_IN_VAIN
		       : STORED;
}
