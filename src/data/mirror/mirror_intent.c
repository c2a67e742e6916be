/*
 * mirror_intent.c: which regions are being written (V6).
 *
 *     a write          pins its regions; those that are not active it adds to `wanted`, and waits
 *     intents fiber    wanted -> durable on every copy in the view -> active
 *     now and then     active, not pinned, not used for a while, not unsettled -> no longer active; then the copies are flushed;
 *                      then the smaller set is made durable. In that order: a write that comes meanwhile asks anew, and waits
 *
 *     drained          the same at once, with whatever is active
 *
 * Each update of the bitmap costs every replica a flush. When scattered writes keep it busy, it marks the area that they cover, ahead of them
 * (wanted_widen). Marking more is always safe, and costs only a longer resync after a crash.
 *
 * With one copy in the view nothing can differ, and nothing is noted. While the replicas keep lists, a write makes its regions active by
 * itself, and they are sent nothing (mirror_lists.c).
 */
#include "data/mirror/mirror_impl.h"

bool mirror_intents_cover(const struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes)
{
	if (m->lists.is_on)
		return true;
	if (copies_at_most_one(mirror_copies_in_view(m)))
		return true;
	for (uint32_t r = region_of(m, offset_bytes); r <= region_last(m, offset_bytes, len_bytes); r++)
		if (!regions_has(&m->active, r))
			return false;
	return true;
}

void mirror_intents_assert(const struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes)
{
	unsigned shift = replica_region_shift(m->size_bytes);
	if (m->lists.is_on || copies_at_most_one(mirror_copies_in_view(m)))
		return;
	for (uint64_t r = offset_bytes >> shift; r << shift < offset_bytes + len_bytes; r++)
		assert(r < REPLICA_REGIONS && m->pins[r] > 0 &&
		       regions_has(&m->active, (uint32_t)r)); /* V6 */
}

static void pin_count(struct mirror *m, struct intent_pin *pin)
{
	pin->first = region_of(m, pin->offset_bytes);
	pin->last = region_last(m, pin->offset_bytes, pin->len_bytes);
	if (!m->pins)
		m->pins = mem_zalloc(REPLICA_REGIONS * sizeof(*m->pins));
	for (uint32_t r = pin->first; r <= pin->last; r++)
		m->pins[r]++;
}

void mirror_intents_pin(struct mirror *m, struct intent_pin *pin, uint64_t offset_bytes, uint64_t len_bytes)
{
	*pin = (struct intent_pin){.offset_bytes = offset_bytes, .len_bytes = len_bytes};
	list_add_tail(&m->pinned, &pin->link);
	pin_count(m, pin);
	for (uint32_t r = pin->first; r <= pin->last; r++)
		regions_add(&m->used, r);
}

void mirror_intents_unpin(struct mirror *m, struct intent_pin *pin)
{
	list_del(&pin->link);
	if (unlikely(pin->precedes_cut))
		mirror_lists_cut_delay(m);
	for (uint32_t r = pin->first; r <= pin->last; r++) {
		assert(m->pins[r] > 0);
		m->pins[r]--;
		regions_add(&m->used, r);
	}
}

void mirror_intents_none(struct mirror *m)
{
	memset(&m->active, 0, sizeof(m->active));
	memset(&m->forgetting, 0, sizeof(m->forgetting));
}

void mirror_intents_listed(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes)
{
	regions_add_range(&m->active, replica_region_shift(m->size_bytes), offset_bytes,
			  offset_bytes + len_bytes);
}

void mirror_intents_take_unsettled(struct mirror *m)
{
	regions_or(&m->active, &m->unsettled);
}

void mirror_intents_resend(struct mirror *m, uint64_t delay_ns)
{
	if (!regions_empty(&m->active))
		return;
	m->intents_resend_ns = rt_now_ns(m->rt) + delay_ns;
	mirror_kick(m);
}

void mirror_intents_regions_anew(struct mirror *m)
{
	struct intent_pin *pin;
	if (m->pins)
		memset(m->pins, 0, REPLICA_REGIONS * sizeof(*m->pins));
	list_for_each (pin, &m->pinned, link)
		pin_count(m, pin);
	memset(&m->used, 0xff, sizeof(m->used));
	memset(&m->wanted, 0, sizeof(m->wanted)); /* whoever waits asks again */
	waitq_wake_all(&m->intents_changed);
}

/* A copy that has no room even to note it ends the request. */
int mirror_intents_get(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes)
{
	uint64_t failures = m->intents_failures;
	while (!mirror_intents_cover(m, offset_bytes, len_bytes)) {
		if (mirror_over(m))
			return mirror_over(m);
		if (m->intents_failures != failures)
			return m->intents_err;
		for (uint32_t r = region_of(m, offset_bytes); r <= region_last(m, offset_bytes, len_bytes);
		     r++)
			regions_add(&m->wanted, r);
		mirror_kick(m);
		waitq_wait(&m->intents_changed);
	}
	return 0;
}

struct replica_regions mirror_regions_at_risk(const struct mirror *m)
{
	struct replica_regions r = m->active;
	regions_or(&r, &m->unsettled);
	regions_or(&r, &m->forgetting);
	regions_or(&r, &m->noting);
	return r;
}

/* ---- the fiber ----------------------------------------------------------------------------------------------------------- */

struct intents_request {
	struct request q;
	unsigned shift;
	struct replica_regions *set;
};

/* While the gate was closed the size may have changed, and with it what a region is; and more may have become active, or
 * unsettled, and been noted: it must not be forgotten now. From here on some copies may have the set. */
static int intents_inside(struct mirror *m, struct request *q)
{
	struct intents_request *i = container_of(q, struct intents_request, q);
	if (i->shift != replica_region_shift(m->size_bytes))
		return OXE_BUSY;
	struct replica_regions before = *i->set;
	regions_or(i->set, &m->active);
	regions_or(i->set, &m->unsettled);
	/* A replica that accepted the smaller set in an earlier round has to get this one, too. */
	if (memcmp(&before, i->set, sizeof(before)) != 0) {
		q->pending |= q->done;
		q->done = 0;
	}
	m->noting = *i->set;
	return 0;
}

static int intents_note(struct mirror *m, struct replica_regions *set)
{
	struct intents_request i = {.q = {.kind = REQUEST_INTENTS, .regions = set, .inside = intents_inside},
				    .shift = replica_region_shift(m->size_bytes),
				    .set = set};
	int err = mirror_request_run(m, &i.q);
	memset(&m->noting, 0, sizeof(m->noting));
	return err;
}

/* ---- marking ahead ---- */

#define BURST_UPDATES	   32u /* before anything is marked ahead */
#define BURST_BUSY_ONE_IN  10u /* a burst lasts while the bitmap is being updated for this share of the time */
#define AREA_PARTS	   16u
#define STREAM_REGIONS	   4u /* written in a row, which makes a stream */
#define STREAM_AHEAD_BYTES (64 * MiB)

/* The updates of the bitmap since it last had a rest, or idle regions were last cleared. */
struct burst {
	uint64_t until_ns;
	uint32_t updates;
	struct replica_regions *missed; /* what writes waited for; NULL: there is no burst */
};

static void burst_end(struct burst *b)
{
	free(b->missed);
	*b = (struct burst){0};
}

/* Did writes wait in three quarters of the parts of this area? One that the volume's end cuts to less than half is not judged. */
static bool area_is_scattered(const struct burst *b, uint32_t first, uint32_t end, uint32_t part_regions)
{
	uint32_t parts = 0, hit = 0;
	for (uint32_t at = first; at < end; at += part_regions, parts++)
		hit += regions_any(b->missed, at, (uint32_t)u64_min(at + part_regions, end) - 1);
	return parts >= AREA_PARTS / 2 && 4 * hit >= 3 * parts;
}

/* Adds, for each wanted region, the largest aligned area around it over which the burst is scattered. So a workload that keeps to a part of the volume,
 * or writes sequentially, marks little beyond what it would have reached. */
static void wanted_widen(struct mirror *m, const struct burst *b)
{
	uint32_t count = region_of(m, m->size_bytes - 1) + 1;
	for (uint32_t r = regions_next(&m->wanted, 0), next; r < count; r = regions_next(&m->wanted, next)) {
		next = r + 1;
		for (uint32_t span = REPLICA_REGIONS; span >= AREA_PARTS; span /= 2) {
			uint32_t first = r / span * span, end = (uint32_t)u64_min(first + span, count);
			if (!area_is_scattered(b, first, end, span / AREA_PARTS))
				continue;
			for (next = first; next < end; next++)
				regions_add(&m->wanted, next);
			break;
		}
	}
}

/* A stream would wait for a flush at each region. So it gets as many ahead as it has just written, like read-ahead. */
static void wanted_extend(struct mirror *m)
{
	const uint32_t count = region_of(m, m->size_bytes - 1) + 1;
	const uint32_t most = (uint32_t)(STREAM_AHEAD_BYTES >> replica_region_shift(m->size_bytes));
	for (uint32_t r = regions_next(&m->wanted, 0), next; r < count; r = regions_next(&m->wanted, next)) {
		uint32_t behind = 0;
		while (behind < u64_min(most, r) && regions_has(&m->active, r - behind - 1) &&
		       regions_has(&m->used, r - behind - 1))
			behind++;
		const uint32_t ahead = behind >= u64_min(STREAM_REGIONS, most) ? behind : 0;
		for (next = r + 1; next < count && next <= r + ahead; next++)
			regions_add(&m->wanted, next);
	}
}

/* ---- marking and clearing ---- */

static int add_wanted(struct mirror *m, struct burst *b)
{
	uint64_t began_ns = rt_now_ns(m->rt);
	if (began_ns > b->until_ns || !b->missed) {
		burst_end(b);
		*b = (struct burst){.until_ns = began_ns, .missed = mem_zalloc(sizeof(*b->missed))};
	}
	regions_or(b->missed, &m->wanted);
	if (++b->updates > BURST_UPDATES)
		wanted_widen(m, b);
	wanted_extend(m);

	struct replica_regions set = mirror_regions_at_risk(m);
	regions_or(&set, &m->wanted);
	m->intents_resend_ns = 0;
	memset(&m->wanted, 0, sizeof(m->wanted));
	int err = intents_note(m, &set);
	b->until_ns += BURST_BUSY_ONE_IN * (rt_now_ns(m->rt) - began_ns);
	if (!err) {
		if (m->lists.is_on)
			regions_or(&set, &m->active);
		m->active = set;
	} else if (err != OXE_BUSY) { /* they ask again */
		m->intents_failures++;
		m->intents_err = err;
		if (regions_empty(&set))
			mirror_intents_resend(m, m->options.intent_idle_ns);
		else if (regions_empty(&m->active))
			regions_or(&m->forgetting, &set); /* some replicas may have accepted it */
	}
	waitq_wake_all(&m->intents_changed);
	return err;
}

static bool idle_regions(struct mirror *m, struct replica_regions *idle)
{
	bool many = regions_count(&m->active) > m->options.intents_max;
	*idle = m->active;
	regions_or(idle, &m->forgetting);
	regions_subtract(idle, &m->unsettled);
	/* V19: intents are the evidence of a write. */
	const bool is_search_due = mirror_copy_to_search(m) != NULL;
	for (uint32_t i = 0; is_search_due && i < m->view.replica_count; i++)
		if (m->view.replicas[i].role == VIEW_MEMBER && m->copies[i]->has_doubts)
			regions_subtract(idle, &m->copies[i]->doubts);
	regions_subtract(idle, &m->used);
	if (!many)
		regions_subtract(idle, &m->used_before);
	regions_for_each (r, idle)
		if (m->pins && m->pins[r])
			regions_remove(idle, r);
	return !regions_empty(idle);
}

/* What is not active any more is still noted on the copies, until the last step: they know more than they have to, never less. */
static int forget_idle(struct mirror *m)
{
	struct replica_regions idle, smaller;
	bool any = idle_regions(m, &idle);
	uint64_t idle_changes = m->draining ? m->progress.changes : m->changes_before;
	m->changes_before = m->progress.changes;
	m->used_before = m->used;
	memset(&m->used, 0, sizeof(m->used));
	/* V23: nobody has compared a reserved replica with the others, and a later engine may work with it alone and clear its intents too. */
	if (!any || m->minimum.has_reserved)
		return 0;
	regions_for_each (r, &idle)
		assert(!regions_has(&m->unsettled, r) && !(m->pins && m->pins[r])); /* V6 */
	regions_subtract(&m->active, &idle);
	m->forgetting = idle;
	if (m->progress.changes_marked <
	    idle_changes) /* V14: without intents, only the marks tell who has those writes */
		mirror_progress_wait(m);
	struct request flush = {.kind = REQUEST_FLUSH};
	int err = mirror_request_run(m, &flush);
	if (err)
		return err; /* still at risk; the next time tries again */
	smaller = m->active;
	err = intents_note(m, &smaller);
	if (!err) {
		regions_or(&m->active, &smaller); /* with what is unsettled, which is noted only now */
		memset(&m->forgetting, 0, sizeof(m->forgetting));
	}
	return err;
}

static bool must_drain(const struct mirror *m)
{
	return m->draining && !m->drained && m->requests == 0;
}

/* Nobody writes, so all of it is idle. Where members may differ for other reasons it stays noted. */
static void drain(struct mirror *m)
{
	memset(&m->used, 0, sizeof(m->used));
	memset(&m->used_before, 0, sizeof(m->used_before));
	int err = forget_idle(m) ?: mirror_lists_drain(m);
	mirror_drain_intents_cleared(m, !err);
	if (err && !mirror_over(m))
		mirror_pause(m, rt_now_ns(m->rt) + m->options.retry_ns);
}

static bool must_send(const struct mirror *m)
{
	return !regions_empty(&m->wanted) || rt_now_ns(m->rt) >= u64_or(m->intents_resend_ns, UINT64_MAX);
}

static void wait_for_work(struct mirror *m, uint64_t until_ns)
{
	while (!mirror_over(m) && !must_send(m) && !must_drain(m) && rt_now_ns(m->rt) < until_ns) {
		bool is_clear =
			regions_empty(&m->active) && regions_empty(&m->forgetting) && !m->intents_resend_ns;
		const uint64_t due_ns = mirror_lists_due_ns(m);
		if (rt_now_ns(m->rt) >= due_ns)
			return;
		mirror_pause(m, u64_min(due_ns, is_clear ? UINT64_MAX : until_ns));
	}
}

void mirror_intents_fiber(void *arg)
{
	struct mirror *m = arg;
	struct burst burst = {0};
	uint64_t next_ns = rt_now_ns(m->rt) + m->options.intent_idle_ns;
	while (!mirror_over(m)) {
		wait_for_work(m, next_ns);
		mirror_lists_step(m);
		if (must_send(m))
			(void)add_wanted(m, &burst);
		if (must_drain(m))
			drain(m);
		if (rt_now_ns(m->rt) < next_ns)
			continue;
		burst_end(&burst);
		(void)forget_idle(m);
		next_ns = rt_now_ns(m->rt) + m->options.intent_idle_ns;
	}
	burst_end(&burst);
	waitq_wake_all(&m->intents_changed);
	group_done(&m->fibers);
}
