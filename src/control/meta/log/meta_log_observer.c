/*
 * meta_log_observer.c: the fiber that ends the leases which nobody renews (L5).
 *
 * No clock is shared. An observer counts for how long each lease object has kept its version. It hears of renewals from a watch, so it
 * makes no request until a lease is *overdue*. From then on it lists the objects, counts only time in which the store answered, and
 * starts again after any failed request, so an outage ends no lease. It also asks the holder directly (meta_pace.h).
 *
 * If every client watched every lease, the events would grow as N². So only the holders of the oldest leases do, and the others watch
 * the oldest one, to notice when those are gone.
 */
#include "control/meta/log/meta_log_impl.h"

#define POLL_NS	       (500 * NS_PER_MS)
#define POLL_CREDIT_NS (750 * NS_PER_MS) /* the most that one poll counts for */
#define SLOW_POLL_NS   (5 * NS_PER_S)	 /* of the others, while they have no watch */
#define REWATCH_NS     (5 * NS_PER_S)
#define ASK_NS	       (900 * NS_PER_MS)
#define ASK_MORE_NS    (2 * NS_PER_S) /* at most, because a slow store may mean a busy cluster */

struct sighting {
	struct list link;
	uint64_t incarnation;
	struct log_object
		object; /* version "": the log has the lease, and its object is gone or was not seen yet */
	bool is_gone;
	uint64_t quiet_ns;   /* the time that counts, since this version was first seen */
	uint64_t counted_ns; /* up to when */
	uint64_t failures;   /* the client's, at that time */
	uint64_t poll;	     /* the last one that began while this was known */
	bool is_being_asked, has_answer;
	enum meta_holder holder;
};

struct log_observer {
	struct log_client *client;
	struct list sightings;
	uint64_t polls, polled_ns;
	bool wants_poll;
	uint64_t watched; /* an incarnation; 0: all */
	uint64_t watch_opened_ns;
	bool is_watching,
		has_missed; /* the last poll found a renewal, and the watch has said nothing since */
	struct rt_group questions;
};

/* ---- what it has seen --------------------------------------------------------------------------------------------------------- */

static const struct log_lease *lease_of(const struct log_client *c, uint64_t incarnation)
{
	for (size_t i = 0; i < c->state->lease_count; i++)
		if (c->state->leases[i].incarnation == incarnation)
			return &c->state->leases[i];
	return NULL;
}

static struct sighting *sighting_find(const struct log_observer *o, uint64_t incarnation)
{
	struct sighting *s;
	list_for_each (s, &o->sightings, link)
		if (s->incarnation == incarnation)
			return s;
	return NULL;
}

static void sighting_restart(const struct log_observer *o, struct sighting *s)
{
	s->quiet_ns = 0;
	s->counted_ns = log_now_ns(o->client);
	s->failures = o->client->failures;
	s->has_answer = false;
}

static struct sighting *sighting_get(struct log_observer *o, uint64_t incarnation, uint32_t ttl_s)
{
	struct sighting *s = sighting_find(o, incarnation);
	if (!s) {
		s = mem_alloc(sizeof(*s));
		*s = (struct sighting){.incarnation = incarnation, .object = log_lease_object(incarnation)};
		sighting_restart(o, s);
		list_add_tail(&o->sightings, &s->link);
	}
	s->object.ttl_s = (uint32_t)u64_max(s->object.ttl_s, u64_max(ttl_s, 1));
	return s;
}

static void sighting_free(struct sighting *s)
{
	list_del(&s->link);
	free(s);
}

/* "": the object is gone. Returns whether that is news. */
static bool sighting_update(const struct log_observer *o, struct sighting *s, const char *version)
{
	if (strcmp(s->object.version, version) == 0 && s->is_gone == !*version)
		return false;
	memcpy(s->object.version, version, strlen(version) + 1);
	s->is_gone = !*version;
	sighting_restart(o, s);
	return true;
}

/* Adds the leases of the log, and forgets those that have ended. */
static void sightings_review(struct log_observer *o)
{
	const struct log_state *state = o->client->state;
	struct sighting *s, *next;
	for (size_t i = 0; i < state->lease_count; i++)
		sighting_get(o, state->leases[i].incarnation, state->leases[i].ttl_s);
	/* NOLINTNEXTLINE(clang-analyzer-unix.Malloc): sighting_free() unlinks before it frees */
	list_for_each_safe (s, next, &o->sightings, link) {
		if (!*s->object.version && !lease_of(o->client, s->incarnation))
			sighting_free(s);
	}
}

static uint64_t ttl_ns(const struct sighting *s)
{
	return s->object.ttl_s * NS_PER_S;
}

static uint64_t overdue_ns(const struct sighting *s)
{
	return ttl_ns(s) - u64_min(ttl_ns(s) / 6, POLL_NS);
}

static bool is_watched(const struct log_observer *o, const struct sighting *s)
{
	return !o->watched || o->watched == s->incarnation;
}

/* The same for an object that was listed or heard. */
static bool renewal_note(const struct log_observer *o, struct sighting *s, const struct log_object *object)
{
	struct log_client *c = o->client;
	if (!sighting_update(o, s, object->version))
		return false;
	if (object->position > u64_max(log_head_end(&c->head), c->hinted_position)) {
		c->hinted_position = object->position;
		waitq_wake_all(&c->work);
	}
	return true;
}

void log_observer_hear(struct log_observer *o, const struct log_object *object)
{
	uint64_t incarnation;
	o->is_watching = object != NULL;
	o->has_missed = false;
	if (object && log_lease_name_parse(object->name, &incarnation))
		renewal_note(o, sighting_get(o, incarnation, object->ttl_s), object);
}

/* ---- asking the holder -------------------------------------------------------------------------------------------------------- */

struct question {
	struct log_observer *observer;
	uint64_t lease, incarnation;
};

static void question_main(void *arg)
{
	struct question *q = arg;
	struct log_observer *o = q->observer;
	struct log_client *c = o->client;
	uint64_t timeout_ns = ASK_NS + u64_min(meta_pace_slowest_ns(&c->pace, log_now_ns(c)), ASK_MORE_NS);
	enum meta_holder holder = c->pace.holder_ask(c->pace.ctx, q->lease, timeout_ns);
	struct sighting *s = sighting_find(o, q->incarnation);
	if (s)
		s->is_being_asked = false;
	if (s && s->quiet_ns >= overdue_ns(s)) {
		o->wants_poll |= holder != META_HOLDER_RUNS && (!s->has_answer || s->holder != holder) &&
				 s->quiet_ns >= ttl_ns(s);
		s->holder = holder;
		s->has_answer = true;
		waitq_wake_all(&c->idle);
	}
	free(q);
	group_done(&o->questions);
}

static void holder_ask(struct log_observer *o, struct sighting *s)
{
	struct log_client *c = o->client;
	const struct log_lease *lease = lease_of(c, s->incarnation);
	if (!c->pace.holder_ask || !lease || s->is_gone) {
		/* A grant that is not in the log may still wait for its turn. */
		s->holder = lease ? META_HOLDER_UNKNOWN : META_HOLDER_RUNS;
		s->has_answer = true;
	} else if (!s->is_being_asked) {
		struct question *q = mem_alloc(sizeof(*q));
		*q = (struct question){o, lease->id, s->incarnation};
		s->is_being_asked = true;
		group_add(&o->questions, 1);
		fiber_spawn(c->meta.rt, "meta-question", question_main, q);
	}
}

/* ---- counting ----------------------------------------------------------------------------------------------------------------- */

/* A poll has found the same version. However long the observer slept, the last part of the lease's time is counted by polls. */
static void sighting_count(struct log_observer *o, struct sighting *s)
{
	uint64_t now_ns = log_now_ns(o->client), passed_ns = now_ns - s->counted_ns;
	if (s->failures != o->client->failures)
		sighting_restart(o, s);
	else if (s->quiet_ns < overdue_ns(s))
		s->quiet_ns = u64_min(s->quiet_ns + passed_ns, overdue_ns(s));
	else
		s->quiet_ns += u64_min(passed_ns, POLL_CREDIT_NS);
	s->counted_ns = now_ns;
	if (s->quiet_ns >= overdue_ns(s))
		holder_ask(o, s);
}

static void observer_poll(struct log_observer *o)
{
	struct log_object *listed = NULL;
	struct sighting *s;
	size_t count = 0;
	/* Before the list: these objects were created earlier, so one that it lacks is gone for good. */
	o->polls++;
	o->wants_poll = false;
	list_for_each (s, &o->sightings, link)
		/* NOLINTNEXTLINE(clang-analyzer-unix.Malloc): sighting_free() unlinks before it frees */
		s->poll = o->polls;
	int err = log_list(o->client, LOG_LEASE, &listed, &count);
	o->polled_ns = log_now_ns(o->client);
	bool has_missed = false;
	for (size_t i = 0; !err && i < count; i++) {
		uint64_t incarnation;
		if (!log_lease_name_parse(listed[i].name, &incarnation))
			continue;
		s = sighting_get(o, incarnation, listed[i].ttl_s);
		s->poll = 0;
		if (renewal_note(o, s, &listed[i]))
			has_missed |= is_watched(o, s);
		else
			sighting_count(o, s);
	}
	free(listed);
	list_for_each (s, &o->sightings, link) {
		if (err)
			sighting_restart(o, s);
		else if (s->poll == o->polls && !sighting_update(o, s, ""))
			sighting_count(o, s);
	}
	o->is_watching &= !(has_missed && o->has_missed);
	o->has_missed |= has_missed;
}

static bool has_expired(const struct log_observer *o, const struct sighting *s)
{
	const struct meta_pace *pace = &o->client->pace;
	uint64_t limit_ns = s->holder == META_HOLDER_RUNS ? u64_max(ttl_ns(s), pace->patience_ns) : ttl_ns(s);
	if (s->holder != META_HOLDER_SILENT)
		limit_ns += meta_pace_slack_ns(pace, log_now_ns(o->client));
	return s->has_answer && s->quiet_ns >= limit_ns && s->failures == o->client->failures;
}

/* The objects first, so that all revocations can go in one swap. Only this fiber frees sightings, so `s` stays valid. */
static void observer_expire(struct log_observer *o)
{
	struct log_client *c = o->client;
	struct text revocations = {0};
	struct sighting *s;
	uint64_t revision, tag = 0;
	list_for_each (s, &o->sightings, link) {
		if (!has_expired(o, s))
			continue;
		assert(s->quiet_ns >= ttl_ns(s) && (s->is_gone || *s->object.version)); /* L5 */
		const struct log_object object = s->object;
		int err = s->is_gone ? 0 : log_remove(c, &object);
		if (!err || err == OXE_NOENT)
			sighting_update(o, s, "");
		if (err ==
		    OXE_NOENT) /* another client is at work, and the next poll shows what it has left */
			break;
		if (err)
			continue;
		sighting_restart(o, s);
		tag = rt_random_u64(c->meta.rt);
		log_encode_revoke(&revocations, tag, s->incarnation);
	}
	/* If this fails, the leases are seen without their objects, and end after their time once more. */
	if (revocations.len_bytes)
		(void)!log_submit(c, tag, &revocations, log_now_ns(c), &revision);
}

/* ---- the fiber ---------------------------------------------------------------------------------------------------------------- */

static void watch_maintain(struct log_observer *o)
{
	struct log_client *c = o->client;
	size_t rank = log_lease_rank(c);
	uint64_t now_ns = log_now_ns(c);
	uint64_t wanted = rank < LOG_OBSERVERS ? 0 : c->state->leases[0].incarnation;
	if (o->watch_opened_ns && wanted == o->watched &&
	    (o->is_watching || now_ns < o->watch_opened_ns + REWATCH_NS))
		return;
	o->watched = wanted;
	o->watch_opened_ns = now_ns | 1;
	o->is_watching = true;
	o->has_missed = false;
	const struct log_object which =
		wanted ? log_lease_object(wanted) : (struct log_object){.kind = LOG_LEASE};
	c->ops->watch(c->ctx, &c->meta, &which);
}

static uint64_t poll_due_ns(const struct log_observer *o)
{
	const struct log_client *c = o->client;
	const struct sighting *s;
	uint64_t due_ns = o->wants_poll	   ? 0
			  : o->is_watching ? UINT64_MAX
					   : o->polled_ns + (o->watched ? SLOW_POLL_NS : POLL_NS);
	list_for_each (s, &o->sightings, link) {
		uint64_t wait_ns = overdue_ns(s) - u64_min(overdue_ns(s), s->quiet_ns);
		if (!is_watched(o, s))
			continue;
		if (!wait_ns)
			wait_ns =
				s->quiet_ns < ttl_ns(s) ? u64_min(ttl_ns(s) - s->quiet_ns, POLL_NS) : POLL_NS;
		else if (o->watched) /* the observers come first */
			wait_ns += ttl_ns(s) + meta_pace_slack_ns(&c->pace, log_now_ns(c));
		due_ns = u64_min(due_ns, s->counted_ns + wait_ns);
	}
	return due_ns;
}

struct log_observer *log_observer_new(struct log_client *c)
{
	struct log_observer *o = mem_alloc(sizeof(*o));
	*o = (struct log_observer){.client = c, .polled_ns = log_now_ns(c)};
	list_init(&o->sightings);
	group_init(&o->questions);
	return o;
}

void log_observer_free(struct log_observer *o)
{
	struct sighting *s, *next;
	list_for_each_safe (s, next, &o->sightings, link)
		sighting_free(s);
	free(o);
}

void log_observer_main(void *client)
{
	struct log_client *c = client;
	struct log_observer *o = c->observer;
	while (!c->is_closing && !c->stopped) {
		if (*c->version)
			watch_maintain(o);
		sightings_review(o);
		uint64_t now_ns = log_now_ns(c), due_ns = *c->version ? poll_due_ns(o) : UINT64_MAX;
		if (now_ns >= due_ns) {
			observer_poll(o);
			observer_expire(o);
		} else if (!c->is_closing) {
			waitq_wait_until(&c->idle, u64_min(due_ns, now_ns + POLL_NS));
		}
	}
	group_wait(&o->questions);
	group_done(&c->fibers);
}
