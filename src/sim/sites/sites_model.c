/*
 * sites_model.c: the states that volumes have had, and the rules about them.
 *
 * A volume has one client at each site, with one write at a time, and each write fills a block with a number of its own. So the highest number in
 * a volume names its whole content, and the states form a tree, which branches where two sites write or one goes back.
 */
#include "sim/sites/sites_private.h"

constexpr uint64_t SLACK_NS = 100 * NS_PER_MS; /* between reading a clock and taking the snapshot */

struct state {
	const struct copy *writer;
	uint32_t parent, cells[CELLS];
	uint64_t acknowledged_ns; /* 0: it was not */
	bool is_released;
};

/* A time during which a machine's clock was off by so much. */
struct epoch {
	const struct machine *machine;
	int64_t offset_ns;
	uint64_t from_ns, until_ns;
};

static struct {
	struct state *states;
	struct epoch *epochs;
	uint32_t state_count, epoch_count;
} model;

void model_reset()
{
	model = (typeof(model)){.states = mem_zalloc(sizeof(struct state)), .state_count = 1};
}

void model_end()
{
	volumes_for_each (v) {
		free(v->copies[0].tenures);
		free(v->copies[1].tenures);
	}
	free(model.states);
	free(model.epochs);
}

/* ---- time ---- */

uint64_t true_wall_ns(uint64_t at_ns)
{
	return rt_wall_ns(sim_node_rt(w.host)) - rt_now_ns(sim_node_rt(w.host)) + at_ns;
}

void model_clock_note(const struct machine *m, int64_t offset_ns)
{
	for (struct epoch *e = model.epochs; e < model.epochs + model.epoch_count; e++)
		if (e->machine == m)
			e->until_ns = u64_min(e->until_ns, now_ns());
	model.epochs = mem_realloc(model.epochs, (model.epoch_count + 1) * sizeof(struct epoch));
	model.epochs[model.epoch_count++] = (struct epoch){m, offset_ns, now_ns(), NEVER};
}

static bool spans(uint64_t from_ns, uint64_t until_ns, uint64_t at_ns)
{
	return from_ns <= at_ns + SLACK_NS && at_ns - u64_min(at_ns, SLACK_NS) <= until_ns;
}

/* Whether it was that time during the tenure: in truth, or by a clock of the site. */
static bool tenure_has(const struct tenure *t, const struct site *site, uint64_t wall_ns)
{
	const uint64_t at_ns = wall_ns - true_wall_ns(0);
	bool has = at_ns <= now_ns() + SLACK_NS && spans(t->from_ns, t->until_ns, at_ns);
	for (const struct epoch *e = model.epochs; e < model.epochs + model.epoch_count; e++) {
		const uint64_t read_ns = at_ns - (uint64_t)e->offset_ns;
		has |= e->machine >= site->machines && e->machine < site->machines + SITE_MACHINES &&
		       read_ns <= now_ns() + SLACK_NS && spans(e->from_ns, e->until_ns, read_ns) &&
		       spans(t->from_ns, t->until_ns, read_ns);
	}
	return has;
}

/* ---- what clients tell ---- */

static void tenure_begin(struct copy *c, uint32_t state, uint64_t from_ns)
{
	c->tenures = mem_realloc(c->tenures, u64_align_up(c->tenure_count + 1, 64) * sizeof(struct tenure));
	c->tenures[c->tenure_count++] = (struct tenure){state, from_ns, NEVER};
}

static void tenures_end(struct copy *c, uint32_t but_of_state)
{
	for (size_t i = c->tenure_count - u64_min(c->tenure_count, 3); i < c->tenure_count; i++)
		if (c->tenures[i].state != but_of_state)
			c->tenures[i].until_ns = u64_min(c->tenures[i].until_ns, now_ns());
}

/* The copy has that state, and no other that it may have had. */
static void state_settle(struct copy *c, uint32_t state)
{
	tenures_end(c, state);
	c->state = state;
	c->in_doubt = NO_STATE;
}

void model_volume_begin(struct copy *c)
{
	tenure_begin(c, 0, 0);
	c->state = 0;
	c->service = OPEN;
	c->opened_ns = now_ns();
}

uint32_t model_write_begin(struct copy *c, uint32_t cell)
{
	assert(c->state != NO_STATE && c->in_doubt == NO_STATE);
	const uint32_t number = model.state_count++;
	model.states = mem_realloc(model.states, u64_align_up(model.state_count, 256) * sizeof(struct state));
	struct state *s = &model.states[number];
	*s = (struct state){.writer = c, .parent = c->state};
	memcpy(s->cells, model.states[c->state].cells, sizeof(s->cells));
	s->cells[cell] = number;
	tenure_begin(c, number, now_ns());
	return c->in_doubt = number;
}

void model_write_acknowledged(struct copy *c)
{
	story_tell("write %u to %s at site %s", c->in_doubt, c->volume->label, c->site->name);
	model.states[c->in_doubt].acknowledged_ns = now_ns();
	state_settle(c, c->in_doubt);
	/* What the other site let go of is no longer the volume's present content. */
	if (copy_other(c)->service == CLOSED)
		tenures_end(copy_other(c), NO_STATE);
	net.report->writes++;
}

uint32_t model_state_of(const struct volume *v, const uint64_t cells[CELLS], const char *where)
{
	uint64_t number = 0;
	for (uint32_t cell = 0; cell < CELLS; cell++)
		number = u64_max(number, cells[cell]);
	bool is_state = number < model.state_count && (!number || model.states[number].writer->volume == v);
	for (uint32_t cell = 0; is_state && cell < CELLS; cell++)
		is_state = cells[cell] == model.states[number].cells[cell];
	if (is_state)
		return (uint32_t)number;
	static_assert(CELLS == 4);
	breach("content", "%s of %s has the writes %lld, %lld, %lld and %lld, which it never had together",
	       where, v->label, (long long)cells[0], (long long)cells[1], (long long)cells[2],
	       (long long)cells[3]);
}

void model_served(struct copy *c, uint32_t state)
{
	if (c->service == CLOSED)
		breach("closed", "site %s serves %s, which nobody has promoted there", c->site->name,
		       c->volume->label);
	if (state != c->state && state != c->in_doubt && !c->changing_since_ns)
		breach("served", "%s at site %s went from write %u to write %u without an order",
		       c->volume->label, c->site->name, c->state, state);
	if (c->changing_since_ns) {
		tenures_end(c, NO_STATE);
		tenure_begin(c, state, c->changing_since_ns);
		story_tell("%s at site %s is served with write %u", c->volume->label, c->site->name, state);
		c->entered = state;
		c->left = (typeof(c->left)){c->state, c->in_doubt, now_ns()};
	}
	c->changing_since_ns = 0;
	state_settle(c, state);
}

void model_release(uint32_t state)
{
	for (; state && state != NO_STATE; state = model.states[state].parent)
		model.states[state].is_released = true;
}

/* ---- the rules ---- */

static uint64_t held_until_ns(const struct volume *v, uint32_t state, uint64_t got_before_ns)
{
	uint64_t until_ns = 0;
	for (const struct copy *c = v->copies; c < v->copies + 2; c++)
		for (const struct tenure *t = c->tenures; t < c->tenures + c->tenure_count; t++)
			if (t->state == state && t->from_ns < got_before_ns)
				until_ns = u64_max(until_ns, t->until_ns);
	return until_ns;
}

uint64_t model_held_until_ns(const struct volume *v, uint32_t state)
{
	return held_until_ns(v, state, NEVER);
}

void lag_check(const struct claim *claim, uint64_t lag_s, uint64_t asked_ns)
{
	/* Not counting the promotion itself, which has given a site that state again. */
	const uint64_t until_ns = held_until_ns(claim->volume, claim->state, asked_ns);
	/* 0: it was written after the request. */
	if (until_ns && until_ns < asked_ns && (lag_s + 1) * NS_PER_S + SLACK_NS < asked_ns - until_ns)
		breach("lag", "the %s of %s calls data %llu s old that was replaced %.3f s before",
		       claim->order, claim->volume->label, (unsigned long long)lag_s,
		       (double)(asked_ns - until_ns) / NS_PER_S);
}

void later_check(const struct claim *claim, uint64_t at_wall_ns)
{
	if (at_wall_ns && claim->wall_ns > at_wall_ns)
		breach("later", "the %s of %s gives data from %s the time that was asked for", claim->order,
		       claim->volume->label,
		       claim->wall_ns - at_wall_ns < 10 * NS_PER_MS ? "just after" : "after");
}

void instant_check(const struct claim *claim)
{
	const struct volume *v = claim->volume;
	struct tenure last = {};
	for (const struct copy *c = v->copies; c < v->copies + 2; c++)
		for (const struct tenure *t = c->tenures; t < c->tenures + c->tenure_count; t++) {
			/* A promotion dates that state by its own clock, before any client has seen it there. */
			if (t->state == claim->state && (tenure_has(t, c->site, claim->wall_ns) ||
							 (copy_other(c)->changing_since_ns &&
							  tenure_has(t, c->site->other, claim->wall_ns))))
				return;
			last = t->state == claim->state ? *t : last;
		}
	breach("instant", "the %s of %s reports %.3f s, but has write %u, which it had from %.3f to %.3f s",
	       claim->order, v->label, (double)(int64_t)(claim->wall_ns - true_wall_ns(0)) / NS_PER_S,
	       claim->state, (double)last.from_ns / NS_PER_S,
	       (double)u64_min(last.until_ns, now_ns()) / NS_PER_S);
}

/* Whether two states were written while one site had both volumes in its group, and were never there together. */
static bool are_apart(const struct claim *a, const struct claim *b)
{
	bool are_of_group = false;
	for (const struct site *site = net.sites; site < net.sites + 2; site++) {
		const struct copy *x = copy_at(a->volume, site), *y = copy_at(b->volume, site);
		const uint64_t since_ns = u64_max(u64_max(x->opened_ns, y->opened_ns),
						  u64_max(a->volume->grouped_ns, b->volume->grouped_ns));
		for (const struct tenure *s = x->tenures; s < x->tenures + x->tenure_count; s++)
			for (const struct tenure *t = y->tenures;
			     s->state == a->state && t < y->tenures + y->tenure_count; t++) {
				if (t->state != b->state)
					continue;
				if (u64_max(s->from_ns, t->from_ns) <= u64_min(s->until_ns, t->until_ns))
					return false;
				are_of_group |= u64_min(s->from_ns, t->from_ns) > since_ns;
			}
	}
	return are_of_group;
}

static bool site_had(const struct site *site, const struct claim *claim)
{
	const struct copy *c = copy_at(claim->volume, site);
	for (const struct tenure *t = c->tenures; t < c->tenures + c->tenure_count; t++)
		if (t->state == claim->state && tenure_has(t, site, claim->wall_ns))
			return true;
	return false;
}

bool model_were_at_two_sites(const struct claim *a, const struct claim *b)
{
	const struct site *first = net.sites, *second = first->other;
	return site_had(first, a) && !site_had(second, a) && site_had(second, b) && !site_had(first, b);
}

void one_instant_check(const struct claim *claims, size_t count)
{
	for (const struct claim *a = claims; a < claims + count; a++)
		for (const struct claim *b = claims; b < a; b++)
			if (are_apart(a, b))
				breach("group",
				       "the %s gives %s write %u and %s write %u, which were never there "
				       "together",
				       a->order, a->volume->label, a->state, b->volume->label, b->state);
}

void kept_check(const struct volume *v)
{
	for (uint32_t number = model.state_count - 1; number > 0; number--) {
		const struct state *s = &model.states[number];
		if (s->writer->volume != v || !s->acknowledged_ns || s->is_released)
			continue;
		breach("kept",
		       "write %u to %s, which site %s acknowledged at %.3f s, is neither served nor in a "
		       "snapshot diverged-*",
		       number, v->label, s->writer->site->name, (double)s->acknowledged_ns / NS_PER_S);
	}
}
