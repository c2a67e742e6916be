/*
 * regions.c: the regions that are being written.
 *
 * An idle region is cleared in this order: it is no longer active; the replicas are flushed; they store the smaller
 * set. So they know of more regions than they have to, never fewer. With one active replica nothing can differ, and
 * nothing is stored. With lists the regions are only in memory, for the day on which a replica cannot keep one.
 */
#include "data/replication/changes/private.h"

void changes_init(struct mirror *m)
{
	struct changes_private *c = part_new(&m->parts, sizeof(*c));
	list_init(&c->pins);
	m->changes = &c->pub;
}

void changes_free(struct mirror *m)
{
	for_each_replica (r, m, m->set->all)
		departure_forget(r);
	gathered_free(m);
	free(changes_of(m)->pin_counts);
	free(changes_of(m)->sources);
}

struct replica_regions changes_regions_at_risk(const struct mirror *m)
{
	const struct changes_private *c = changes_of(m);
	struct replica_regions regions = c->pub.active;
	regions_or(&regions, &c->pub.unsettled);
	regions_or(&regions, &c->clearing);
	regions_or(&regions, &c->storing);
	return regions;
}

uint32_t changes_intent_count(const struct mirror *m)
{
	const struct replica_regions regions = changes_regions_at_risk(m);
	return regions_count(&regions) ?: m->changes->has_lists && changes_of(m)->lists.is_busy;
}

/* ---- one change ---- */

static void pin_count(struct mirror *m, struct pin *pin)
{
	struct changes_private *c = changes_of(m);
	pin->first = region_of(m, pin->offset_bytes);
	pin->last = region_of(m, pin->offset_bytes + pin->len_bytes - 1);
	if (!c->pin_counts)
		c->pin_counts = mem_zalloc(REPLICA_REGIONS * sizeof(*c->pin_counts));
	for (uint32_t region = pin->first; region <= pin->last; region++) {
		c->pin_counts[region]++;
		regions_add(&c->pub.used, region);
	}
}

void changes_pin(struct mirror *m, struct pin *pin, uint64_t offset_bytes, uint64_t len_bytes)
{
	*pin = (struct pin){.offset_bytes = offset_bytes, .len_bytes = len_bytes};
	list_add_tail(&changes_of(m)->pins, &pin->link);
	pin_count(m, pin);
}

void changes_unpin(struct mirror *m, struct pin *pin)
{
	struct changes_private *c = changes_of(m);
	list_del(&pin->link);
	if (unlikely(pin->precedes_cut))
		c->lists.cut.changes = m->marks->changes + 1; /* this change is about to be counted */
	for (uint32_t region = pin->first; region <= pin->last; region++) {
		assert(c->pin_counts[region] > 0);
		c->pin_counts[region]--;
		regions_add(&c->pub.used, region);
	}
}

bool changes_are_covered(const struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes)
{
	if (m->changes->has_lists || at_most_one(m->set->active))
		return true;
	for (uint32_t region = region_of(m, offset_bytes);
	     region <= region_of(m, offset_bytes + len_bytes - 1); region++)
		if (!regions_has(&m->changes->active, region))
			return false;
	return true;
}

void changes_count(struct mirror *m, uint64_t len_bytes, bool is_trim)
{
	struct changes *c = &changes_of(m)->pub;
	c->written_bytes += len_bytes;
	if (is_trim)
		c->trimmed_bytes += len_bytes;
	else
		c->written_ns = mirror_now_ns(m);
}

/* ---- storing them ---- */

static int regions_send(struct mirror_replica *r, struct request *q)
{
	return r->m->changes->has_lists ? 0 : session_call(r, q->call);
}

static bool regions_require(struct mirror *m, const struct replica_regions *regions)
{
	return request_require(m, &(struct request){call_intents_set(regions), regions_send}, m->set->active);
}

struct regions_request {
	struct request q;
	unsigned shift;
	struct replica_regions *regions;
};

/* While the gate was closed, the regions' size may have changed. And more of them may have been stored, which
 * must not be forgotten now. */
static int regions_prepare(struct mirror *m, struct request *request)
{
	struct regions_request *q = container_of(request, struct regions_request, q);
	if (q->shift != region_shift(m))
		return OXE_BUSY;
	const struct replica_regions before = *q->regions;
	regions_or(q->regions, &m->changes->active);
	regions_or(q->regions, &m->changes->unsettled);
	if (memcmp(&before, q->regions, sizeof(before)) != 0)
		request_repeat(request);
	changes_of(m)->storing = *q->regions;
	return 0;
}

/* Adds to `regions` what else it has stored. */
static int regions_store(struct mirror *m, struct replica_regions *regions)
{
	struct regions_request q = {
		{call_intents_set(regions), regions_send, regions_prepare}, region_shift(m), regions};
	const int err = request_run(m, &q.q);
	changes_of(m)->storing = (struct replica_regions){{0}};
	return err;
}

/* Each update costs every replica a flush, and only a pool that has no space for a list needs any. So all regions are stored at once. */
static void regions_update(struct mirror *m)
{
	struct changes_private *c = changes_of(m);
	struct replica_regions regions = changes_regions_at_risk(m);
	if (c->wants_cover)
		regions_add_range(&regions, region_shift(m), 0, volume_size(m));
	c->wants_cover = false;
	c->resend_ns = 0;
	const int err = regions_store(m, &regions);
	if (!err && c->pub.has_lists)
		regions_or(&c->pub.active, &regions);
	else if (!err)
		c->pub.active = regions;
	else if (err != OXE_BUSY && regions_empty(&regions))
		changes_regions_resend(m, m->options.intent_idle_ns);
	else if (err != OXE_BUSY && regions_empty(&c->pub.active))
		regions_or(&c->clearing, &regions); /* some replicas may have accepted them */
	if (err && err != OXE_BUSY) {		    /* after OXE_BUSY they ask again */
		c->cover_failures++;
		c->cover_err = err;
	}
	waitq_wake_all(&m->intents_changed);
}

int changes_cover(struct mirror *m, uint64_t offset_bytes, uint64_t len_bytes)
{
	struct changes_private *c = changes_of(m);
	const uint64_t failures = c->cover_failures;
	/* A revert may have shrunk the volume under it. */
	while (offset_bytes + len_bytes <= volume_size(m) &&
	       !changes_are_covered(m, offset_bytes, len_bytes)) {
		if (mirror_over(m) || c->cover_failures != failures)
			return mirror_over(m) ?: c->cover_err;
		c->wants_cover = true;
		mirror_kick(m);
		waitq_wait(&m->intents_changed);
	}
	return 0;
}

void changes_regions_resend(struct mirror *m, uint64_t delay_ns)
{
	if (!regions_empty(&m->changes->active))
		return;
	changes_of(m)->resend_ns = mirror_now_ns(m) + delay_ns;
	mirror_kick(m);
}

/* ---- in a hold ---- */

void changes_resize(struct mirror *m, uint64_t size_bytes, bool renumbers)
{
	struct changes_private *c = changes_of(m);
	struct pin *pin;
	c->pub.size_bytes = size_bytes;
	if (!renumbers)
		return;
	if (c->pin_counts)
		memset(c->pin_counts, 0, REPLICA_REGIONS * sizeof(*c->pin_counts));
	list_for_each (pin, &c->pins, link)
		pin_count(m, pin);
	memset(&c->pub.used, 0xff, sizeof(c->pub.used));
}

bool changes_clear(struct mirror *m, bool *are_cleared_in_part)
{
	struct changes_private *c = changes_of(m);
	const struct replica_regions none = {{0}};
	if (!request_require_call(m, call_flush(), m->set->active))
		return false;
	*are_cleared_in_part = !regions_require(m, &none);
	if (!*are_cleared_in_part)
		c->pub.active = c->clearing = none;
	return !*are_cleared_in_part;
}

void changes_reverted(struct mirror *m, uint64_t size_bytes)
{
	struct changes_private *c = changes_of(m);
	c->pub.active = c->clearing = c->pub.unsettled = (struct replica_regions){{0}};
	changes_resize(m, size_bytes, true);
	gathered_free(m);
	free(c->sources);
	c->sources = NULL;
	for_each_replica (r, m, m->set->active)
		replica_changes_of(r)->is_adopted = true;
}

bool changes_adopt(struct mirror *m, bool may_gather, struct replica_regions *regions)
{
	struct changes *c = &changes_of(m)->pub;
	for_each_replica (r, m, m->set->active) { /* the earlier engine's writes may have reached only some */
		if (!r->changes->is_adopted &&
		    replica_region_shift(r->session->state.size_bytes) == region_shift(m))
			regions_or(&c->unsettled, &r->session->state.intents);
		replica_changes_of(r)->is_adopted = true;
	}
	const bool is_done = may_gather && (!c->must_gather || lists_gather(m));
	if (!c->must_gather)
		regions_or(&c->active, &c->unsettled);
	*regions = changes_regions_at_risk(m);
	return is_done;
}

bool changes_agree(struct mirror *m, const struct replica_regions *regions)
{
	return lists_agree(m) && regions_require(m, regions);
}

/* ---- clearing idle regions ---- */

static int idle_regions_clear(struct mirror *m)
{
	struct changes_private *c = changes_of(m);
	struct replica_regions idle = c->pub.active;
	regions_or(&idle, &c->clearing);
	regions_subtract(&idle, &c->pub.unsettled);
	regions_subtract(&idle, &c->pub.used);
	if (regions_count(&c->pub.active) <= m->options.intents_max)
		regions_subtract(&idle, &c->used_before);
	regions_for_each (region, &idle)
		if (c->pin_counts && c->pin_counts[region])
			regions_remove(&idle, region);

	const uint64_t idle_changes = m->gate->is_draining ? m->marks->changes : c->changes_before;
	c->changes_before = m->marks->changes;
	c->used_before = c->pub.used;
	c->pub.used = (struct replica_regions){{0}};
	/* V23: nobody has compared a reserved replica with the others. A later engine may work with it alone, and
	 * clear its regions too. */
	if (regions_empty(&idle) || m->set->has_reserved)
		return 0;
	regions_subtract(&c->pub.active, &idle);
	c->clearing = idle;
	if (m->marks->changes_marked <
	    idle_changes) /* V14: afterwards only the marks tell who has those writes */
		marks_wait(m);
	int err = request_flush(m);
	if (err)
		return err;
	struct replica_regions smaller = c->pub.active;
	err = regions_store(m, &smaller);
	if (!err) {
		regions_or(&c->pub.active, &smaller); /* with what is unsettled, which is stored only now */
		c->clearing = (struct replica_regions){{0}};
	}
	return err;
}

bool changes_are_drained(const struct mirror *m)
{
	return changes_of(m)->drained == m->gate->drains;
}

static bool must_drain(const struct mirror *m)
{
	return m->gate->is_draining && !changes_are_drained(m) && m->gate->requests == 0;
}

/* Nobody writes, so every region is idle. Unsettled ones stay. */
static void drain(struct mirror *m)
{
	struct changes_private *c = changes_of(m);
	c->pub.used = c->used_before = (struct replica_regions){{0}};
	const int err = idle_regions_clear(m) ?: lists_drain(m);
	c->drained = err ? 0 : m->gate->drains;
	mirror_kick(m);
	if (err && !mirror_over(m))
		mirror_pause(m, mirror_now_ns(m) + m->options.retry_ns);
}

static bool must_update(const struct mirror *m)
{
	return changes_of(m)->wants_cover || mirror_now_ns(m) >= u64_or(changes_of(m)->resend_ns, UINT64_MAX);
}

void changes_fiber(void *arg)
{
	struct mirror *m = arg;
	struct changes_private *c = changes_of(m);
	uint64_t next_ns = mirror_now_ns(m) + m->options.intent_idle_ns;
	while (!mirror_over(m)) {
		while (!mirror_over(m) && !must_update(m) && !must_drain(m) &&
		       mirror_now_ns(m) < u64_min(next_ns, lists_due_ns(m))) {
			const bool is_clear =
				regions_empty(&c->pub.active) && regions_empty(&c->clearing) && !c->resend_ns;
			mirror_pause(m, u64_min(lists_due_ns(m), is_clear ? UINT64_MAX : next_ns));
		}
		if (mirror_now_ns(m) >= lists_due_ns(m) && lists_step(m))
			c->lists.retry_ns = mirror_now_ns(m) + m->options.lease_ns / 4;
		if (must_update(m))
			regions_update(m);
		if (must_drain(m))
			drain(m);
		if (mirror_now_ns(m) < next_ns)
			continue;
		(void)idle_regions_clear(m); /* what fails is tried again next time */
		next_ns = mirror_now_ns(m) + m->options.intent_idle_ns;
	}
	waitq_wake_all(&m->intents_changed);
	group_done(&m->fibers);
}
