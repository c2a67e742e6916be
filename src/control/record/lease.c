/* lease.c: see lease.h. */
#include "control/record/lease.h"

static bool is_shared(const struct lease_holder *h)
{
	return lease_token_is_shared(&h->token);
}

bool lease_is_exclusive(const struct lease *l)
{
	return l->count > 0 && !is_shared(&l->holders[0]);
}

const struct lease_holder *lease_host(const struct lease *l, uint32_t index)
{
	if (index == LEASE_INCOMING)
		return uuid_is_nil(&l->incoming.token) ? NULL : &l->incoming;
	return index < l->count ? &l->holders[index] : NULL;
}

uint32_t lease_index_of(const struct lease *l, const struct uuid *token)
{
	lease_for_each (i, l)
		if (uuid_equal(&lease_host(l, i)->token, token))
			return i;
	return UINT32_MAX;
}

/* V13: an exclusive holder is alone, only it has an incoming host beside it, and no host is newer than the record. */
static bool is_consistent(const struct lease *l)
{
	lease_for_each (i, l) {
		const struct lease_holder *h = lease_host(l, i);
		uint32_t generation = lease_token_generation(&h->token);
		if (generation == 0 || generation > l->generation || (l->count > 1 && !is_shared(h)))
			return false;
	}
	return !lease_host(l, LEASE_INCOMING) ||
	       (lease_is_exclusive(l) && !is_shared(&l->incoming) && !lease_holder_of(l, &l->incoming.token));
}

const struct lease_holder *lease_holder_of(const struct lease *l, const struct uuid *token)
{
	for (uint32_t i = 0; i < l->count; i++)
		if (uuid_equal(&l->holders[i].token, token))
			return &l->holders[i];
	return NULL;
}

int lease_check(const struct lease *l, const struct uuid *token)
{
	const bool is_unleased = lease_token_is_unleased(token);
	if (is_unleased && lease_token_unleased_since(token) < l->exclusive_generation)
		return OXE_REVOKED;
	if (is_unleased || uuid_is_nil(token))
		return lease_is_exclusive(l) ? OXE_BUSY : 0;
	if (lease_index_of(l, token) <= LEASE_INCOMING)
		return 0;
	if (lease_token_generation(token) <= l->generation)
		return OXE_REVOKED;
	/* The record is behind the token: it was lost or restored. A host's word alone displaces nobody. */
	return l->count ? OXE_NOTREADY : 0;
}

/* ---- changes ------------------------------------------------------------------------------------------------------------ */

/* Leaves the serial to the caller. */
static void incoming_promote(struct lease *l)
{
	assert(lease_host(l, LEASE_INCOMING));
	l->holders[0] = l->incoming;
	l->holders[0].was_incoming = true;
	l->count = 1;
	l->incoming = (struct lease_holder){0};
}

void lease_hand_over(struct lease *l)
{
	incoming_promote(l);
	l->serial++;
	assert(is_consistent(l));
}

/* The virtual machines that a node took the lease for have ended with its last boot. */
static bool has_rebooted(const struct lease_holder *h, const struct lease_holder *asks)
{
	return lease_is_nodes_own(h) && uuid_equal(&h->claim, &asks->claim) && !uuid_is_nil(&h->boot_id) &&
	       !uuid_is_nil(&asks->boot_id) && !uuid_equal(&h->boot_id, &asks->boot_id);
}

/* The host that a request repeats or completes; UINT32_MAX if there is none. */
static uint32_t own_holder(const struct lease *l, const struct lease_request *request)
{
	const struct lease_holder *asks = &request->holder;
	uint32_t found = UINT32_MAX;
	lease_for_each (i, l) {
		const struct lease_holder *h = lease_host(l, i);
		if (is_shared(h) != request->is_shared || has_rebooted(h, asks))
			continue;
		if (!uuid_is_nil(&asks->claim) && uuid_equal(&h->claim, &asks->claim))
			return i;
		if (i != LEASE_INCOMING && !uuid_is_nil(&asks->node_id) &&
		    uuid_equal(&h->node_id, &asks->node_id) &&
		    (uuid_is_nil(&asks->claim) || uuid_is_nil(&h->claim)))
			found = i;
	}
	return found;
}

static void own_holder_update(struct lease *l, struct lease_holder *h, const struct lease_holder *asks)
{
	if (uuid_is_nil(&h->claim) && !uuid_is_nil(&asks->claim)) {
		struct lease_holder attached = *asks;
		attached.token = h->token;
		attached.is_assigned = h->is_assigned;
		attached.is_read_only = h->is_read_only;
		attached.was_incoming = h->was_incoming;
		*h = attached;
		l->serial++;
	}
	if (asks->is_assigned && !h->is_assigned) {
		h->is_assigned = true;
		h->is_read_only = asks->is_read_only;
		l->serial++;
	}
}

/* The incoming host asks again. Unless it only wants to be next, it needs the holder out of the way. */
static int incoming_repeat(struct lease *l, const struct lease_request *request, uint32_t stale,
			   uint32_t *index)
{
	const bool is_confirmation = !uuid_is_nil(&request->holder.token) && !request->is_forced;
	*index = request->is_incoming || is_confirmation ? LEASE_INCOMING : 0;
	if (*index == LEASE_INCOMING)
		return 0;
	if (!(stale & 1u))
		return OXE_BUSY;
	lease_hand_over(l);
	return 0;
}

int lease_acquire(struct lease *l, const struct lease_request *request, uint32_t stale, struct uuid random,
		  uint32_t *index)
{
	struct lease_holder granted = request->holder;
	assert(request->is_shared + request->is_incoming + request->is_forced <= 1);
	lease_for_each (i, l)
		stale |= (uint32_t)(request->is_forced || has_rebooted(lease_host(l, i), &granted)) << i;
	if (!uuid_is_nil(&granted.token)) {
		const uint32_t own = lease_index_of(l, &granted.token);
		const struct lease_holder *h = lease_host(l, own);
		if (h && !uuid_is_nil(&h->node_id) && !uuid_is_nil(&granted.node_id) &&
		    !uuid_equal(&h->node_id, &granted.node_id))
			return OXE_REVOKED; /* a clone of the holder's machine has inherited its token */
		if (own == LEASE_INCOMING)
			return incoming_repeat(l, request, stale, index);
		if (h) {
			*index = own;
			return 0;
		}
		if (lease_token_generation(&granted.token) <= l->generation ||
		    lease_token_is_unleased(&granted.token) || (request->is_incoming && is_shared(&granted)))
			return OXE_REVOKED;
		if (!request->is_incoming)
			stale = UINT32_MAX; /* a later grant than the record knows had displaced those in its way */
	} else {
		*index = own_holder(l, request);
		if (*index == LEASE_INCOMING)
			return incoming_repeat(l, request, stale, index);
		if (*index < l->count) {
			own_holder_update(l, &l->holders[*index], &granted);
			return 0;
		}
		if (l->generation == UINT32_MAX)
			return OXE_TOOBIG;
		granted.token = lease_token_make(l->generation + 1, request->is_shared, random);
	}

	struct lease next = {.serial = l->serial + 1,
			     .generation = lease_token_generation(&granted.token),
			     .exclusive_generation = is_shared(&granted)
							     ? l->exclusive_generation
							     : lease_token_generation(&granted.token),
			     .cut_off = l->cut_off,
			     .writers = l->writers};
	/* If the holder is gone and the incoming host is not, the guest may be running there, without having written yet. */
	const bool is_holder_gone = stale & 1u;
	const bool has_live_incoming = lease_host(l, LEASE_INCOMING) && !(stale >> LEASE_INCOMING & 1u);
	if (lease_is_exclusive(l) && (!is_holder_gone || has_live_incoming)) {
		*index = request->is_incoming || is_holder_gone ? LEASE_INCOMING : 0;
		if (!request->is_incoming)
			return OXE_BUSY;
		if (is_holder_gone)
			incoming_promote(l);
		l->incoming = granted;
		l->serial = next.serial;
		l->generation = next.generation;
		assert(is_consistent(l));
		return 0;
	}
	for (uint32_t i = 0; i < l->count; i++) {
		const struct lease_holder *h = &l->holders[i];
		bool conflicts = !is_shared(h) || !is_shared(&granted), is_stale = stale >> i & 1u;
		if (conflicts && !is_stale) {
			*index = i;
			return OXE_BUSY;
		}
		if (!is_stale || (!conflicts && l->count < LEASE_HOLDERS_MAX)) {
			next.holders[next.count++] = *h;
		} else if (uuid_equal(&h->node_id, &granted.node_id) && h->is_assigned &&
			   !granted.is_assigned) {
			granted.is_assigned = true;
			granted.is_read_only = h->is_read_only;
		}
	}
	if (next.count == LEASE_HOLDERS_MAX)
		return OXE_TOOBIG;
	*index = next.count;
	next.holders[next.count++] = granted;
	assert(is_consistent(&next));
	*l = next;
	return 0;
}

bool lease_cut_off_forget(struct lease *l, struct uuid claim)
{
	const struct lease_cut_off was = l->cut_off;
	l->cut_off = (struct lease_cut_off){0};
	for (uint32_t i = 0; i < was.count; i++)
		if (!uuid_equal(&was.hosts[i].claim, &claim))
			l->cut_off.hosts[l->cut_off.count++] = was.hosts[i];
	return l->cut_off.count < was.count;
}

void lease_cut_off_note(struct lease *l, const struct lease *was)
{
	struct lease_cut_off *cut_off = &l->cut_off;
	/* The holder comes last, because a guest is likelier to run there. Kubernetes, which assigns leases, moves no guest by a hand-over. */
	const struct lease_holder *hosts[] = {&was->incoming, &was->holders[0]};
	for (size_t i = 0; lease_is_exclusive(was) && i < ARRAY_COUNT(hosts); i++) {
		const struct lease_holder *h = hosts[i];
		if (uuid_is_nil(&h->claim) || h->is_assigned ||
		    lease_index_of(l, &h->token) <= LEASE_INCOMING)
			continue;
		(void)lease_cut_off_forget(l, h->claim);
		memmove(cut_off->hosts + 1, cut_off->hosts, sizeof(cut_off->hosts) - sizeof(*h));
		cut_off->hosts[0] = *h;
		if (cut_off->count < LEASE_CUT_OFF_MAX) {
			cut_off->count++;
			continue;
		}
		/* No host has this claim, and no node vouches for it, so only a person can say that they have all stopped. */
		struct lease_holder *last = &cut_off->hosts[LEASE_CUT_OFF_MAX - 1];
		*last = (struct lease_holder){.token = last->token,
					      .claim = last->token,
					      .since_wall_ns = last->since_wall_ns,
					      .host = "(several earlier ones)"};
	}
}

struct uuid lease_writer_claim(const struct lease_writer *w)
{
	return lease_token_make(w->host, w->is_anonymous, (struct uuid){0});
}

void lease_writer_remove(struct lease_writers *writers, uint32_t index)
{
	assert(index < writers->count);
	memmove(writers->hosts + index, writers->hosts + index + 1,
		(--writers->count - index) * sizeof(*writers->hosts));
}

void lease_writers_cut_off(struct lease_writers *writers)
{
	for (uint32_t i = writers->count; i-- > 0;) {
		if (writers->hosts[i].is_anonymous)
			writers->hosts[i].is_cut_off = true;
		else
			lease_writer_remove(writers, i);
	}
}

static bool writer_forget(struct lease_writers *writers, const struct uuid *claim)
{
	for (uint32_t i = 0; i < writers->count; i++) {
		const struct uuid its = lease_writer_claim(&writers->hosts[i]);
		if (writers->hosts[i].is_cut_off && uuid_equal(&its, claim)) {
			lease_writer_remove(writers, i);
			return true;
		}
	}
	return false;
}

void lease_release(struct lease *l, enum lease_end how, const struct uuid *id, struct uuid random)
{
	uint32_t kept = 0;
	assert(how == LEASE_REVOKED || !uuid_is_nil(id));
	if (how == LEASE_FORGOTTEN) {
		l->serial += lease_cut_off_forget(l, *id) || writer_forget(&l->writers, id);
		return;
	}
	bool is_changed = how == LEASE_DETACHED && lease_cut_off_forget(l, *id);
	for (uint32_t i = 0; i < l->count; i++) {
		struct lease_holder h = l->holders[i];
		bool is_meant =
			uuid_is_nil(id) || uuid_equal(how == LEASE_DETACHED ? &h.claim : &h.node_id, id);
		bool stays = true;
		if (is_meant && how == LEASE_DETACHED && h.is_assigned && l->generation < UINT32_MAX) {
			h = (struct lease_holder){
				.token = lease_token_make(++l->generation, is_shared(&h), random),
				.node_id = h.node_id,
				.since_wall_ns = h.since_wall_ns,
				.is_assigned = true,
				.is_read_only = h.is_read_only};
			is_changed = true;
		} else if (is_meant && (how == LEASE_DETACHED || how == LEASE_REVOKED)) {
			stays = false;
		} else if (is_meant) {
			is_changed |= how == LEASE_UNASSIGNED && h.is_assigned;
			h.is_assigned &= how != LEASE_UNASSIGNED;
			h.is_read_only &= h.is_assigned;
			stays = h.is_assigned || !uuid_is_nil(&h.claim);
		}
		if (stays)
			l->holders[kept++] = h;
	}
	is_changed |= kept != l->count;
	l->count = kept;
	if (lease_host(l, LEASE_INCOMING)) {
		const bool goes = how == LEASE_DETACHED
					  ? uuid_equal(&l->incoming.claim, id)
					  : how == LEASE_REVOKED &&
						    (uuid_is_nil(id) || uuid_equal(&l->incoming.node_id, id));
		if (goes)
			l->incoming = (struct lease_holder){0};
		else if (kept == 0)
			incoming_promote(l);
		is_changed |= goes;
	}
	l->serial += is_changed;
	assert(is_consistent(l));
}

static bool admits_the_same(const struct lease *a, const struct lease *b)
{
	bool is_same = a->generation == b->generation && a->count == b->count &&
		       uuid_equal(&a->incoming.token, &b->incoming.token);
	for (uint32_t i = 0; is_same && i < a->count; i++)
		is_same = lease_holder_of(b, &a->holders[i].token) != NULL;
	return is_same;
}

bool lease_merge(struct lease *l, const struct lease *other)
{
	const bool is_later = other->generation != l->generation ? other->generation > l->generation
								 : other->serial >= l->serial;
	const struct lease *later = is_later ? other : l, *earlier = is_later ? l : other;
	struct lease next = {.serial = u64_max(l->serial, other->serial),
			     .generation = later->generation,
			     .exclusive_generation =
				     (uint32_t)u64_max(l->exclusive_generation, other->exclusive_generation),
			     .cut_off = later->cut_off,
			     .writers = later->writers};
	for (uint32_t i = 0; i < later->count; i++)
		if (lease_check(earlier, &later->holders[i].token) != OXE_REVOKED)
			next.holders[next.count++] = later->holders[i];
	if (lease_host(later, LEASE_INCOMING) &&
	    lease_check(earlier, &later->incoming.token) != OXE_REVOKED) {
		next.incoming = later->incoming;
		if (next.count == 0 || lease_holder_of(earlier, &next.incoming.token))
			incoming_promote(&next);
	}
	const bool has_changed = !admits_the_same(&next, l);
	next.serial += (l->serial == next.serial && has_changed) ||
		       (other->serial == next.serial && !admits_the_same(&next, other));
	assert(is_consistent(&next));
	*l = next;
	return has_changed;
}

/* ---- as JSON ------------------------------------------------------------------------------------------------------------ */

static struct js *host_encode(const struct lease_holder *h, bool is_brief)
{
	struct js *o = js_object();
	js_set_uuid(o, "token", &h->token);
	if (!is_brief || lease_is_nodes_own(h)) {
		js_set_uuid(o, "claim", &h->claim);
		js_set_uuid(o, "node", &h->node_id);
	}
	if (!is_brief) {
		js_set_uuid(o, "boot", &h->boot_id);
		js_set_bool(o, "is_assigned", h->is_assigned);
		if (h->is_read_only)
			js_set_bool(o, "is_read_only", true);
	}
	if (h->was_incoming)
		js_set_bool(o, "was_incoming", true);
	js_set_u64(o, "since_wall_ns", is_brief ? 0 : h->since_wall_ns);
	js_set_text(o, "host", is_brief ? "" : h->host);
	return o;
}

static struct js *writers_encode(const struct lease_writers *writers, bool is_brief)
{
	struct js *list = js_array();
	for (const struct lease_writer *w = writers->hosts; w < writers->hosts + writers->count; w++) {
		struct js *o = js_object();
		js_set_u64(o, "host", w->host);
		js_set_u64(o, "generation", w->generation);
		if (w->is_anonymous)
			js_set_bool(o, "is_cut_off", w->is_cut_off);
		if (!is_brief)
			js_set_text(o, "name", w->name);
		js_push(list, o);
	}
	return list;
}

static void encode(const struct lease *l, bool is_brief, struct js *object)
{
	struct js *holders = js_array();
	for (uint32_t i = 0; i < l->count; i++)
		js_push(holders, host_encode(&l->holders[i], is_brief));
	js_set_u64(object, "serial", l->serial);
	js_set_u64(object, "generation", l->generation);
	if (l->exclusive_generation)
		js_set_u64(object, "exclusive", l->exclusive_generation);
	js_set(object, "holders", holders);
	if (l->writers.count)
		js_set(object, "writers", writers_encode(&l->writers, is_brief));
	if (lease_host(l, LEASE_INCOMING))
		js_set(object, "incoming", host_encode(&l->incoming, is_brief));
	if (is_brief || !l->cut_off.count)
		return;
	js_set(object, "cut_off", host_encode(&l->cut_off.hosts[0], false));
	struct js *earlier = js_array();
	for (uint32_t i = 1; i < l->cut_off.count; i++)
		js_push(earlier, host_encode(&l->cut_off.hosts[i], false));
	js_set(object, "cut_off_earlier", earlier);
}

void lease_encode(const struct lease *l, struct js *object)
{
	encode(l, false, object);
}

void lease_encode_brief(const struct lease *l, struct js *object)
{
	encode(l, true, object);
}

static bool optional_uuid(const struct js *o, const char *key, struct uuid *out)
{
	const struct js *value = js_get(o, key);
	return js_is_null(value) || (js_text(value) && uuid_parse(js_text(value), out) == 0);
}

static bool host_decode(const struct js *o, struct lease_holder *h)
{
	const char *host = js_text(js_get(o, "host"));
	if (!optional_uuid(o, "token", &h->token) || uuid_is_nil(&h->token) ||
	    !optional_uuid(o, "claim", &h->claim) || !optional_uuid(o, "node", &h->node_id) ||
	    !optional_uuid(o, "boot", &h->boot_id) ||
	    !js_u64(js_get(o, "since_wall_ns"), &h->since_wall_ns) || !host ||
	    strlen(host) >= sizeof(h->host))
		return false;
	memcpy(h->host, host, strlen(host) + 1);
	h->is_assigned = js_true(js_get(o, "is_assigned"));
	h->is_read_only = js_true(js_get(o, "is_read_only"));
	h->was_incoming = js_true(js_get(o, "was_incoming"));
	return true;
}

static bool writers_decode(const struct js *list, struct lease_writers *out)
{
	if (js_length(list) > LEASE_WRITERS_MAX)
		return false;
	for (; out->count < js_length(list); out->count++) {
		const struct js *o = js_at(list, out->count);
		const char *name = js_text(js_get(o, "name")) ?: "";
		struct lease_writer *w = &out->hosts[out->count];
		uint64_t host, generation;
		if (!js_u64(js_get(o, "host"), &host) || !host || host > UINT32_MAX ||
		    !js_u64(js_get(o, "generation"), &generation) || generation > UINT32_MAX ||
		    strlen(name) >= sizeof(w->name))
			return false;
		*w = (struct lease_writer){.host = (uint32_t)host,
					   .generation = (uint32_t)generation,
					   .is_anonymous = js_get(o, "is_cut_off") != NULL,
					   .is_cut_off = js_true(js_get(o, "is_cut_off"))};
		memcpy(w->name, name, strlen(name));
	}
	return true;
}

int lease_decode(const struct js *object, struct lease *out)
{
	const struct js *holders = js_get(object, "holders");
	uint64_t generation, exclusive = 0;
	*out = (struct lease){0};
	if (!js_u64(js_get(object, "serial"), &out->serial) ||
	    !js_u64(js_get(object, "generation"), &generation) || generation > UINT32_MAX ||
	    !js_is_array(holders) || js_length(holders) > LEASE_HOLDERS_MAX)
		return OXE_CORRUPT;
	if (js_get(object, "exclusive") &&
	    (!js_u64(js_get(object, "exclusive"), &exclusive) || exclusive > generation))
		return OXE_CORRUPT;
	out->generation = (uint32_t)generation;
	out->exclusive_generation = (uint32_t)exclusive;
	for (; out->count < js_length(holders); out->count++)
		if (!host_decode(js_at(holders, out->count), &out->holders[out->count]))
			return OXE_CORRUPT;
	if (!writers_decode(js_get(object, "writers"), &out->writers))
		return OXE_CORRUPT;
	const struct js *incoming = js_get(object, "incoming");
	if (!js_is_null(incoming) && !host_decode(incoming, &out->incoming))
		return OXE_CORRUPT;
	const struct js *latest = js_get(object, "cut_off"), *earlier = js_get(object, "cut_off_earlier");
	if (js_length(earlier) >= LEASE_CUT_OFF_MAX)
		return OXE_CORRUPT;
	out->cut_off.count = js_is_null(latest) ? 0 : 1 + (uint32_t)js_length(earlier);
	for (uint32_t i = 0; i < out->cut_off.count; i++)
		if (!host_decode(i ? js_at(earlier, i - 1) : latest, &out->cut_off.hosts[i]))
			return OXE_CORRUPT;
	/* A node that has taken its lease again may still be listed. */
	lease_for_each (i, out)
		(void)lease_cut_off_forget(out, lease_host(out, i)->claim);
	return is_consistent(out) ? 0 : OXE_CORRUPT;
}
