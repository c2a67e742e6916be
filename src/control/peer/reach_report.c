/* reach_report.c: see reach_report.h. */
#include "control/peer/reach_report.h"

#include "control/record/document.h"

static const char *const link_names[REACH_LINKS] = {"unknown", "down", "silent", "late", "good"};

const struct reach_entry *reach_entry_find(const struct reach_report *report, const struct uuid *id)
{
	for (const struct reach_entry *e = report->entries; e < report->entries + report->count; e++)
		if (uuid_equal(&e->id, id))
			return e;
	return NULL;
}

struct js *reach_report_encode(const struct reach_report *report)
{
	struct js *value = js_object(), *nodes = js_array();
	for (const struct reach_entry *e = report->entries; e < report->entries + report->count; e++) {
		struct js *node = js_object();
		js_set_uuid(node, "id", &e->id);
		js_set_text(node, "link", link_names[e->link]);
		js_set_bool(node, "is_asked", e->is_asked);
		if (e->refused_lease)
			js_set_u64(node, "refused_lease", e->refused_lease);
		if (e->is_dead)
			js_set_bool(node, "is_dead", true);
		if (e->drops_large_frames)
			js_set_bool(node, "drops_large_frames", true);
		js_push(nodes, node);
	}
	if (report->denies_death)
		js_set_bool(value, "denies_death", true);
	if (report->is_stuck)
		js_set_bool(value, "is_stuck", true);
	if (report->denial_round)
		js_set_u64(value, "denial_round", report->denial_round);
	js_set_u64(value, "format", FACT_FORMAT);
	js_set(value, "nodes", nodes);
	return value;
}

void reach_report_decode(const struct js *value, const struct uuid *author_id, struct reach_report *out)
{
	const struct js *nodes = js_get(value, "nodes");
	*out = (struct reach_report){.author_id = *author_id,
				     .denies_death = js_true(js_get(value, "denies_death")),
				     .is_stuck = js_true(js_get(value, "is_stuck")),
				     .denial_round = document_u64(value, "denial_round")};
	for (size_t i = 0; js_is_array(nodes) && i < u64_min(js_length(nodes), REACH_ENTRIES_MAX); i++) {
		const struct js *node = js_at(nodes, i);
		struct reach_entry e = {.id = document_uuid(node, "id"),
					.is_asked = js_true(js_get(node, "is_asked")),
					.is_dead = js_true(js_get(node, "is_dead")),
					.drops_large_frames = js_true(js_get(node, "drops_large_frames")),
					.refused_lease = document_u64(node, "refused_lease")};
		for (enum reach_link link = 0; link < REACH_LINKS; link++)
			if (document_is(node, "link", link_names[link]))
				e.link = link;
		if (!uuid_is_nil(&e.id) && !uuid_equal(&e.id, author_id) && !reach_entry_find(out, &e.id))
			out->entries[out->count++] = e;
	}
}

bool reach_drops_large_frames(const struct reach_reports *all, const struct uuid *id)
{
	for (size_t i = 0; i < all->count; i++) {
		const struct reach_report *r = &all->of[i];
		for (const struct reach_entry *e = r->entries; e < r->entries + r->count; e++)
			if (e->drops_large_frames &&
			    (uuid_equal(&e->id, id) || uuid_equal(&r->author_id, id)))
				return true;
	}
	return false;
}

enum reach_link reach_link(const struct reach_reports *all, const struct uuid *from_id,
			   const struct uuid *to_id)
{
	for (size_t i = 0; i < all->count; i++) {
		const struct reach_entry *e = reach_entry_find(&all->of[i], to_id);
		if (e && uuid_equal(&all->of[i].author_id, from_id))
			return e->link;
	}
	return REACH_UNKNOWN;
}

enum reach_link reach_best(const struct reach_reports *all, const struct uuid *id,
			   const struct uuid *except_id)
{
	enum reach_link best = REACH_UNKNOWN;
	for (size_t i = 0; i < all->count; i++) {
		const struct reach_entry *e = reach_entry_find(&all->of[i], id);
		if (e && e->link > best && !uuid_equal(&all->of[i].author_id, except_id))
			best = e->link;
	}
	return best;
}

bool reach_reports_dead(const struct reach_reports *all, const struct uuid *id, uint64_t lease)
{
	bool is_dead = false;
	for (const struct reach_report *r = all->of; r < all->of + all->count; r++) {
		const struct reach_entry *e = reach_entry_find(r, id);
		if ((e && e->link > REACH_DOWN) || (r->denies_death && uuid_equal(&r->author_id, id)))
			return false;
		is_dead |= e && e->is_dead && e->refused_lease == lease;
	}
	return is_dead;
}

enum reach_verdict reach_verdict(const struct reach_reports *all, const struct uuid *id)
{
	const struct reach_report *own = NULL;
	uint32_t failed_in = 0, worse_out = 0;
	bool any_link_works = false; /* else the whole network is down */
	for (size_t i = 0; i < all->count; i++) {
		const struct reach_entry *e = reach_entry_find(&all->of[i], id);
		for (uint32_t k = 0; k < all->of[i].count; k++)
			any_link_works |= all->of[i].entries[k].link >= REACH_LATE;
		failed_in += e && e->link == REACH_DOWN;
		if (uuid_equal(&all->of[i].author_id, id))
			own = &all->of[i];
	}
	/* If only one other node runs, nobody can confirm its word. But its own port works, so hosts are better off there. */
	bool has_one_peer = own && own->count == 1 && own->entries[0].link == REACH_GOOD;
	if (any_link_works && failed_in >= (has_one_peer ? 1 : 2) && reach_best(all, id, id) == REACH_DOWN)
		return REACH_CUT_OFF;

	enum reach_link best_out = REACH_UNKNOWN;
	for (uint32_t i = 0; own && i < own->count; i++) {
		const struct reach_entry *e = &own->entries[i];
		enum reach_link others = reach_best(all, &e->id, id);
		worse_out += e->link != REACH_UNKNOWN && others >= REACH_LATE && others > e->link;
		best_out = e->link > best_out ? e->link : best_out;
	}
	if (worse_out < 2 || best_out == REACH_GOOD)
		return REACH_NOT_BLAMED;
	return best_out == REACH_DOWN ? REACH_CUT_OFF : REACH_IMPAIRED;
}
