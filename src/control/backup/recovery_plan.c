/* recovery_plan.c: see recovery_plan.h. */
#include "control/backup/recovery_plan.h"

#include <stdio.h>

#define POINT_INSTANT "point-"
/* A promotion gives up more than this for its group only if it is told the instant. */
constexpr uint64_t STEP_BACK_MS = 3600 * 1000;

bool recovery_content_is(const struct recovery_content *c, const char *word)
{
	char id[UUID_TEXT_LEN + 1];
	return strcmp(c->instant, word) == 0 ||
	       (!c->point_ms &&
		(strcmp(c->backup, word) == 0 || strcmp(uuid_format(&c->backup_id, id), word) == 0));
}

struct recovery_content *recovery_content_find(const struct recovery_volume *v, const char *instant)
{
	for (size_t i = 0; *instant && i < v->count; i++)
		if (strcmp(v->contents[i].instant, instant) == 0)
			return &v->contents[i];
	return nullptr;
}

/* Two sites that run one schedule give their runs the same names. A run's site is unknown if 0.5.0 has made it, or only a standby has it. */
static const struct recovery_content *content_match(const struct recovery_volume *v,
						    const struct recovery_content *c)
{
	const struct recovery_content *own = recovery_content_find(v, c->instant);
	const bool is_other_run =
		own && !c->point_ms && own->group_size && c->group_size &&
		(own->group_size != c->group_size || (own->site && c->site && own->site != c->site));
	return is_other_run ? nullptr : own;
}

const struct recovery_content *recovery_run_newest(const struct recovery_volume *v)
{
	for (size_t i = 0; i < v->count; i++)
		if (v->contents[i].group_size)
			return &v->contents[i];
	return nullptr;
}

void recovery_content_insert(struct recovery_volume *v, size_t index, const struct recovery_content *c)
{
	assert(index <= v->count);
	v->contents = mem_realloc(v->contents, (v->count + 1) * sizeof(*c));
	memmove(v->contents + index + 1, v->contents + index, (v->count++ - index) * sizeof(*c));
	v->contents[index] = *c;
}

void recovery_point_name(uint64_t wall_ms, char instant[BACKUP_NAME_SIZE])
{
	snprintf(instant, BACKUP_NAME_SIZE, POINT_INSTANT "%llu", (unsigned long long)wall_ms);
}

uint64_t recovery_point_ms(const char *instant)
{
	const size_t len = strlen(POINT_INSTANT);
	return strncmp(instant, POINT_INSTANT, len) == 0 ? strtoull(instant + len, nullptr, 10) : 0;
}

const char *recovery_reason(enum recovery_refusal refusal)
{
	static const char *const reasons[] = {[RECOVERY_NO_CONTENT] = "NoBackup",
					      [RECOVERY_NO_WINDOW] = "NoRestorePoint",
					      [RECOVERY_IN_DOUBT] = "TimeInDoubt",
					      [RECOVERY_CUT] = "NoRestorePoint",
					      [RECOVERY_DAMAGED] = "BackupDamaged",
					      [RECOVERY_NO_COMMON_INSTANT] = "NoCommonInstant",
					      [RECOVERY_BOUND] = "NoCommonInstant",
					      [RECOVERY_NEWER_DATA] = "NoCommonInstant",
					      [RECOVERY_LOSS_NOT_ACCEPTED] = "LossNotAccepted"};
	return reasons[refusal];
}

/* ---- who is in a group ---- */

struct run {
	const struct recovery_content *content; /* of any volume */
	struct uuid volume_id;
	uint64_t count; /* of the volumes that have it */
};

struct member {
	const struct recovery_content
		*whole; /* its newest run that all volumes of that run have, or nullptr */
	size_t first;	/* the lowest index in its group */
	bool is_grouped, has_left;
	bool has_joined; /* no run shows yet that it is in the group of its listed_origin */
};

struct plan {
	const struct recovery_request *request;
	const struct recovery_volume *volumes;
	size_t count;
	struct member *members;
	struct run *runs; /* sorted by run_compare */
	size_t run_count;
};

static int name_compare(const struct run *left, const struct run *right)
{
	const struct recovery_content *a = left->content, *b = right->content;
	return strcmp(a->instant, b->instant)
		       ?: (a->group_size > b->group_size) - (a->group_size < b->group_size);
}

static int run_compare(const void *left, const void *right)
{
	const struct run *a = left, *b = right;
	return name_compare(a, b)
		       ?: (a->content->site > b->content->site) - (a->content->site < b->content->site);
}

/* One volume may have several standbys, and counts once. */
static int backup_compare(const void *left, const void *right)
{
	return run_compare(left, right)
		       ?: memcmp(&((const struct run *)left)->volume_id,
				 &((const struct run *)right)->volume_id, sizeof(struct uuid));
}

static void runs_count(struct plan *p)
{
	size_t all = 0;
	for (const struct recovery_volume *v = p->volumes; v < p->volumes + p->count; v++)
		all += v->count;
	p->runs = mem_alloc((all + 1) * sizeof(*p->runs));
	all = 0;
	for (const struct recovery_volume *v = p->volumes; v < p->volumes + p->count; v++)
		for (size_t i = 0; !v->is_alone && i < v->count; i++)
			if (v->contents[i].group_size)
				p->runs[all++] = (struct run){&v->contents[i], v->id, 1};
	qsort(p->runs, all, sizeof(*p->runs), backup_compare);
	for (size_t i = 0; i < all; i++) {
		struct run *last = p->run_count ? &p->runs[p->run_count - 1] : nullptr;
		if (last && run_compare(last, &p->runs[i]) == 0) {
			last->count += !uuid_equal(&last->volume_id, &p->runs[i].volume_id);
			last->volume_id = p->runs[i].volume_id;
		} else {
			p->runs[p->run_count++] = p->runs[i];
		}
	}
	/* The backups of an unknown site count for each site. */
	for (struct run *unknown = p->runs, *end = p->runs + p->run_count; unknown < end; unknown++) {
		const uint64_t count = unknown->count;
		for (struct run *r = unknown + 1;
		     !unknown->content->site && r < end && name_compare(unknown, r) == 0; r++) {
			r->count += count;
			unknown->count = u64_max(unknown->count, r->count);
		}
	}
}

static bool run_is_whole(const struct plan *p, const struct recovery_content *c)
{
	const struct run *run =
		bsearch(&(struct run){c}, p->runs, p->run_count, sizeof(*p->runs), run_compare);
	return run && c->group_size && run->count >= c->group_size;
}

/* Its schedule has since completed a run without it. Two sites have two clocks, so after a move any run counts that can still be had. */
static bool has_left(const struct plan *p, const struct recovery_volume *v)
{
	const struct recovery_content *last = recovery_run_newest(v);
	for (const struct run *r = p->runs; last && r < p->runs + p->run_count; r++)
		if (r->content->origin == last->origin &&
		    (r->content->created_ms > last->created_ms || (v->has_moved && r->content->is_listed)) &&
		    r->count >= r->content->group_size && !content_match(v, r->content))
			return true;
	return false;
}

static bool has_origin(const struct recovery_volume *v, uint64_t origin)
{
	bool has_it = origin && v->origin == origin;
	for (size_t i = 0; origin && !has_it && i < v->count; i++)
		has_it = v->contents[i].origin == origin;
	return has_it;
}

static bool is_in(const struct plan *p, size_t index, uint64_t origin)
{
	const struct recovery_volume *v = &p->volumes[index];
	return !p->members[index].has_left &&
	       (v->listed_origin ? v->listed_origin == origin : has_origin(v, origin));
}

/* Without a whole run to go by, all that share a schedule are taken for one group. So a second schedule or a new one splits none. */
static bool are_one_group(const struct plan *p, size_t a, size_t b)
{
	const struct member *x = &p->members[a], *y = &p->members[b];
	const struct recovery_volume *v = &p->volumes[a], *other = &p->volumes[b];
	if (x->has_joined && y->has_joined)
		return v->listed_origin == other->listed_origin;
	if (x->has_joined || y->has_joined)
		return x->has_joined ? is_in(p, b, v->listed_origin) : is_in(p, a, other->listed_origin);
	/* That is one run, unless a wrong clock has put two in another order. */
	if (x->whole && y->whole)
		return content_match(other, x->whole) && content_match(v, y->whole);
	bool shares = has_origin(other, v->origin);
	for (size_t i = 0; !shares && i < v->count; i++)
		shares = has_origin(other, v->contents[i].origin);
	return shares && !x->has_left && !y->has_left;
}

static void groups_find(struct plan *p)
{
	for (size_t i = 0; i < p->count; i++) {
		const struct recovery_volume *v = &p->volumes[i];
		struct member *m = &p->members[i];
		const struct recovery_content *last = recovery_run_newest(v);
		*m = (struct member){.first = i,
				     .is_grouped = !v->is_alone && !v->is_bystander &&
						   (v->origin || v->listed_origin || last)};
		m->has_left = m->is_grouped && has_left(p, v);
		m->has_joined =
			v->listed_origin && (m->has_left || !last || last->origin != v->listed_origin);
		m->has_left &= !m->has_joined;
		for (size_t k = 0; m->is_grouped && !m->has_joined && !m->whole && k < v->count; k++)
			m->whole = run_is_whole(p, &v->contents[k]) ? &v->contents[k] : nullptr;
		for (size_t k = 0; m->is_grouped && k < i; k++) {
			if (!p->members[k].is_grouped || p->members[k].first == m->first ||
			    !are_one_group(p, i, k))
				continue;
			const size_t low = u64_min(m->first, p->members[k].first),
				     high = u64_max(m->first, p->members[k].first);
			if (high == i) /* as for nearly all, and then no other has to change */
				m->first = low;
			else
				for (size_t each = high; each <= i; each++)
					p->members[each].first =
						p->members[each].first == high ? low : p->members[each].first;
		}
	}
}

/* ---- what each gets ---- */

static bool is_available(const struct recovery_content *c)
{
	return c && (c->is_held || (c->is_listed && !c->is_damaged));
}

/* A standby may have the damaged part of a backup already, so it tries that one too. */
static struct recovery_row own_row(const struct recovery_request *request, const struct recovery_volume *v)
{
	const bool is_promotion = request->verb == RECOVERY_PROMOTE;
	struct recovery_row row = {is_promotion && v->refusal == RECOVERY_CUT ? RECOVERY_OK : v->refusal};
	for (const struct recovery_content *c = v->contents; !row.content && c < v->contents + v->count; c++)
		if ((c->is_listed || c->is_held) &&
		    (!request->backup || recovery_content_is(c, request->backup)))
			row.content = c;
	if (!row.refusal && !row.content)
		row.refusal = RECOVERY_NO_CONTENT;
	if (!row.refusal && !is_available(row.content) &&
	    (!is_promotion || request->backup || request->at_ms))
		row.refusal = RECOVERY_DAMAGED;
	return row;
}

/* The first member that cannot get that instant, and would have to. One that came after the group's last whole run need not have a run. */
static const struct recovery_volume *lacker_find(const struct plan *p, size_t first, bool has_whole,
						 const struct recovery_content *c)
{
	for (size_t i = first; i < p->count; i++) {
		const struct recovery_volume *v = &p->volumes[i];
		const bool is_new = has_whole && !p->members[i].whole &&
				    (!c->point_ms || !v->count || !v->contents->point_ms);
		if (p->members[i].first == first && !is_new && !is_available(content_match(v, c)))
			return v;
	}
	return nullptr;
}

/* `row` is what the volume would get alone, and c its content of the group's instant. */
static void instant_give(const struct recovery_request *request, const struct recovery_volume *v,
			 const struct recovery_content *c, struct recovery_row *row)
{
	const struct recovery_content *own = row->content;
	row->is_of_group = true;
	row->content = c;
	row->refusal = row->refusal == RECOVERY_DAMAGED ? RECOVERY_OK : row->refusal;
	/* Empty points lose nothing. */
	if (!own || own >= c ||
	    (own->point_ms && uuid_equal(&own->backup_id, &c->backup_id) &&
	     own->changed_ms == c->changed_ms && own->is_listed && c->is_listed))
		return;
	row->passed = own;
	if (row->refusal || request->backup)
		return;
	if (request->at_ms) { /* the members' points are of the same times, unless one has a gap */
		row->refusal = request->verb == RECOVERY_RESTORE && own->point_ms ? RECOVERY_NEWER_DATA
										  : RECOVERY_OK;
		return;
	}
	if (request->verb == RECOVERY_RESTORE)
		return;
	if ((c->point_ms || *v->bound) && recovery_content_ms(own) > recovery_content_ms(c) + STEP_BACK_MS)
		row->refusal = RECOVERY_NEWER_DATA;
	/* A person has made that one, as for a planned move. */
	for (const struct recovery_content *later = c; later-- > v->contents;)
		if (later->is_by_hand || later->is_handed_over)
			*row = (struct recovery_row){RECOVERY_NEWER_DATA, c, later, .is_of_group = true};
}

/* A volume of that whole run which goes with another group, as where two groups overlap. */
static const struct recovery_volume *stray_find(const struct plan *p, size_t index)
{
	const struct member *m = &p->members[index];
	for (size_t i = 0; m->whole && !m->has_left && i < p->count; i++)
		if (p->members[i].is_grouped && !p->members[i].has_joined &&
		    p->members[i].first != m->first && content_match(&p->volumes[i], m->whole))
			return &p->volumes[i];
	return nullptr;
}

static void group_plan(const struct plan *p, size_t first, struct recovery_row *rows)
{
	const struct recovery_request *request = p->request;
	const struct recovery_volume *guide = &p->volumes[first], *lacker = nullptr, *refused = nullptr;
	size_t count = 0;
	bool has_whole = false;
	for (size_t i = first; i < p->count; i++) {
		if (p->members[i].first != first)
			continue;
		count++;
		/* The instant is in the list of each member that must have it. */
		if (!has_whole && p->members[i].whole) {
			guide = &p->volumes[i];
			const bool is_final = rows[i].content && rows[i].content->is_handed_over;
			refused = refused || is_final ? refused : stray_find(p, i);
		}
		has_whole |= p->members[i].whole != nullptr;
		/* It does not have that time, and the others are not to go back to some earlier one with it. */
		if (rows[i].refusal == RECOVERY_NO_WINDOW || rows[i].refusal == RECOVERY_IN_DOUBT)
			refused = &p->volumes[i];
	}
	const struct recovery_content *last = recovery_run_newest(guide), *instant = nullptr;
	/* A restore knows all volumes. A promotion has to match only those with standbys here. */
	const bool needs_whole = request->verb == RECOVERY_RESTORE;
	if (count == 1 && (!refused || refused == guide) &&
	    (!needs_whole || !last || last->group_size == 1 || p->members[first].has_left))
		return;
	for (const struct recovery_content *c = guide->contents;
	     !refused && !instant && c < guide->contents + guide->count; c++) {
		if (!*c->instant || (request->backup && !recovery_content_is(c, request->backup)))
			continue;
		const struct recovery_volume *lacks = lacker_find(p, first, has_whole, c);
		lacker = lacker ?: lacks;
		if (!lacks && (!needs_whole || !c->group_size || run_is_whole(p, c)))
			instant = c;
	}
	for (size_t i = first; i < p->count; i++) {
		const struct recovery_volume *v = &p->volumes[i];
		if (p->members[i].first != first || (*v->bound && !p->members[i].has_left))
			continue;
		const struct recovery_content *c = instant ? content_match(v, instant) : nullptr;
		if (is_available(c)) {
			instant_give(request, v, c, &rows[i]);
		} else if (!rows[i].refusal) {
			rows[i].refusal = RECOVERY_NO_COMMON_INSTANT;
			rows[i].lacker = refused
						 ?: lacker && lacker != v ? lacker
					    : guide != v		  ? guide
									  : nullptr;
		}
	}
}

static void bound_plan(const struct recovery_request *request, const struct recovery_volume *v,
		       struct recovery_row *row)
{
	const struct recovery_content *c = recovery_content_find(v, v->bound);
	if (is_available(c) && (!request->backup || recovery_content_is(c, request->backup)))
		instant_give(request, v, c, row);
	else if (!row->refusal)
		row->refusal = RECOVERY_BOUND;
}

void recovery_plan(const struct recovery_request *request, const struct recovery_volume *volumes,
		   size_t count, struct recovery_row *rows)
{
	struct plan p = {request, volumes, count, mem_alloc((count + 1) * sizeof(*p.members))};
	runs_count(&p);
	groups_find(&p);
	for (size_t i = 0; i < count; i++)
		rows[i] = own_row(request, &volumes[i]);
	for (size_t i = 0; i < count; i++)
		if (p.members[i].is_grouped && p.members[i].first == i)
			group_plan(&p, i, rows);
	for (size_t i = 0; i < count; i++) {
		struct recovery_row *row = &rows[i];
		const struct recovery_volume *v = &volumes[i];
		if (*v->bound && !v->is_alone && !v->is_bystander && !p.members[i].has_left)
			bound_plan(request, v, row);
		row->first = p.members[i].first;
		row->has_left = p.members[i].has_left && recovery_run_newest(v)->group_size > 1;
		assert(row->refusal || row->content);
		/* A preview may have shown a backup's data as a point, whose time is rounded up. */
		if (!row->refusal && request->verb == RECOVERY_PROMOTE && !row->content->is_handed_over &&
		    (!request->accepts_loss ||
		     u64_max(recovery_content_ms(row->content) + !row->content->point_ms,
			     row->content->until_ms) < request->oldest_ms))
			row->refusal = RECOVERY_LOSS_NOT_ACCEPTED;
	}
	free(p.runs);
	free(p.members);
}
