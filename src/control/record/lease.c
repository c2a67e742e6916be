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

/* V13: an exclusive holder is alone, and no holder is newer than the record. */
static bool is_consistent(const struct lease *l)
{
	for (uint32_t i = 0; i < l->count; i++) {
		uint32_t generation = lease_token_generation(&l->holders[i].token);
		if (generation == 0 || generation > l->generation ||
		    (l->count > 1 && !is_shared(&l->holders[i])))
			return false;
	}
	return true;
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
	if (uuid_is_nil(token))
		return lease_is_exclusive(l) ? OXE_BUSY : 0;
	if (lease_holder_of(l, token))
		return 0;
	if (lease_token_generation(token) <= l->generation)
		return OXE_REVOKED;
	/* The record is behind the token: it was lost or restored. A host's word alone displaces nobody. */
	return l->count ? OXE_NOTREADY : 0;
}

/* ---- changes ------------------------------------------------------------------------------------------------------------ */

/* The holder that a request repeats or completes; l->count if there is none. */
static uint32_t own_holder(const struct lease *l, const struct lease_request *request)
{
	const struct lease_holder *asks = &request->holder;
	uint32_t found = l->count;
	for (uint32_t i = 0; i < l->count; i++) {
		const struct lease_holder *h = &l->holders[i];
		if (is_shared(h) != request->is_shared)
			continue;
		if (!uuid_is_nil(&asks->claim) && uuid_equal(&h->claim, &asks->claim))
			return i;
		if (!uuid_is_nil(&asks->node_id) && uuid_equal(&h->node_id, &asks->node_id) &&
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
		*h = attached;
		l->serial++;
	}
	if (asks->is_assigned && !h->is_assigned) {
		h->is_assigned = true;
		h->is_read_only = asks->is_read_only;
		l->serial++;
	}
}

int lease_acquire(struct lease *l, const struct lease_request *request, uint32_t stale, struct uuid random,
		  uint32_t *index)
{
	struct lease_holder granted = request->holder;
	if (!uuid_is_nil(&granted.token)) {
		const struct lease_holder *h = lease_holder_of(l, &granted.token);
		if (h && !uuid_is_nil(&h->node_id) && !uuid_is_nil(&granted.node_id) &&
		    !uuid_equal(&h->node_id, &granted.node_id))
			return OXE_REVOKED; /* a clone of the holder's machine has inherited its token */
		if (h) {
			*index = (uint32_t)(h - l->holders);
			return 0;
		}
		if (lease_token_generation(&granted.token) <= l->generation)
			return OXE_REVOKED;
		stale = UINT32_MAX; /* a later grant than the record knows had displaced those in its way */
	} else {
		*index = own_holder(l, request);
		if (*index < l->count) {
			own_holder_update(l, &l->holders[*index], &granted);
			return 0;
		}
		if (l->generation == UINT32_MAX)
			return OXE_TOOBIG;
		granted.token = lease_token_make(l->generation + 1, request->is_shared, random);
	}

	struct lease next = {.serial = l->serial + 1, .generation = lease_token_generation(&granted.token)};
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

void lease_release(struct lease *l, enum lease_end how, const struct uuid *id, struct uuid random)
{
	uint32_t kept = 0;
	bool is_changed = false;
	assert(how == LEASE_REVOKED || !uuid_is_nil(id));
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
	l->serial += is_changed || kept != l->count;
	l->count = kept;
	assert(is_consistent(l));
}

static bool admits_the_same(const struct lease *a, const struct lease *b)
{
	bool is_same = a->generation == b->generation && a->count == b->count;
	for (uint32_t i = 0; is_same && i < a->count; i++)
		is_same = lease_holder_of(b, &a->holders[i].token) != NULL;
	return is_same;
}

bool lease_merge(struct lease *l, const struct lease *other)
{
	const bool is_later = other->generation != l->generation ? other->generation > l->generation
								 : other->serial >= l->serial;
	const struct lease *later = is_later ? other : l, *earlier = is_later ? l : other;
	struct lease next = {.serial = u64_max(l->serial, other->serial), .generation = later->generation};
	for (uint32_t i = 0; i < later->count; i++)
		if (lease_check(earlier, &later->holders[i].token) != OXE_REVOKED)
			next.holders[next.count++] = later->holders[i];
	const bool has_changed = !admits_the_same(&next, l);
	next.serial += (l->serial == next.serial && has_changed) ||
		       (other->serial == next.serial && !admits_the_same(&next, other));
	assert(is_consistent(&next));
	*l = next;
	return has_changed;
}

/* ---- as JSON ------------------------------------------------------------------------------------------------------------ */

static void encode(const struct lease *l, bool is_brief, struct js *object)
{
	struct js *holders = js_array();
	for (uint32_t i = 0; i < l->count; i++) {
		const struct lease_holder *h = &l->holders[i];
		struct js *o = js_object();
		js_set_uuid(o, "token", &h->token);
		if (!is_brief) {
			js_set_uuid(o, "claim", &h->claim);
			js_set_uuid(o, "node", &h->node_id);
			js_set_uuid(o, "boot", &h->boot_id);
			js_set_bool(o, "is_assigned", h->is_assigned);
			if (h->is_read_only)
				js_set_bool(o, "is_read_only", true);
		}
		js_set_u64(o, "since_wall_ns", is_brief ? 0 : h->since_wall_ns);
		js_set_text(o, "host", is_brief ? "" : h->host);
		js_push(holders, o);
	}
	js_set_u64(object, "serial", l->serial);
	js_set_u64(object, "generation", l->generation);
	js_set(object, "holders", holders);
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

int lease_decode(const struct js *object, struct lease *out)
{
	const struct js *holders = js_get(object, "holders");
	uint64_t generation;
	*out = (struct lease){0};
	if (!js_u64(js_get(object, "serial"), &out->serial) ||
	    !js_u64(js_get(object, "generation"), &generation) || generation > UINT32_MAX ||
	    !js_is_array(holders) || js_length(holders) > LEASE_HOLDERS_MAX)
		return OXE_CORRUPT;
	out->generation = (uint32_t)generation;
	for (; out->count < js_length(holders); out->count++) {
		const struct js *o = js_at(holders, out->count);
		struct lease_holder *h = &out->holders[out->count];
		const char *host = js_text(js_get(o, "host"));
		if (!optional_uuid(o, "token", &h->token) || !optional_uuid(o, "claim", &h->claim) ||
		    !optional_uuid(o, "node", &h->node_id) || !optional_uuid(o, "boot", &h->boot_id) ||
		    !js_u64(js_get(o, "since_wall_ns"), &h->since_wall_ns) || !host ||
		    strlen(host) >= sizeof(h->host))
			return OXE_CORRUPT;
		memcpy(h->host, host, strlen(host) + 1);
		h->is_assigned = js_true(js_get(o, "is_assigned"));
		h->is_read_only = js_true(js_get(o, "is_read_only"));
	}
	return is_consistent(out) ? 0 : OXE_CORRUPT;
}
