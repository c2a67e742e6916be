/*
 * mirrored_decisions.c: the keeper's steps by which a restored metastore undoes no decision about hosts (V25, decisions.h).
 *
 * The keeper knows the latest decisions: the metastore's, and those that a new engine finds in the replicas before it serves. If a replica knows more,
 * the engine is stopped, because requests of a host that was cut off may wait in it. The next starts once the metastore has been corrected.
 *
 *     the metastore's version of the notes is older, and a note     then
 *     is the one that the keeper knows                              it stays
 *     is as that older version says                                 the later one replaces it, from memory or a replica here
 *     the same, and this node has no replica or an older one        a node that has one, or the later one, becomes the primary
 *     has changed too, or the later one is nowhere                  it is undecided: see note_undecided
 */
#include "control/volume/mirrored/mirrored.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "control/peer/primary_fitness.h"
#include "data/frontend/nvmf/nvmf_access.h"

#define KEPT_WAIT_NS (5 * NS_PER_S)

static void decided_refresh(struct mirrored *v, const struct fact_volume *f)
{
	const struct decisions stored = decisions_of(f, facts_notes_version(&v->node->meta->facts, &f->id));
	/* A clock may have been set back before the id was used again. */
	if (!v->mirror && f->created_wall_ns != v->decided.latest.created_wall_ns)
		v->decided.latest = stored;
	(void)decisions_merge(&v->decided.latest, &stored);
}

void mirrored_decisions_apply(struct mirrored *v, struct fact_volume *f)
{
	decided_refresh(v, f);
	(void)decisions_apply(&v->decided.latest, f);
}

bool mirrored_decisions_accept(const struct node *n, const struct uuid *pool_id, const struct keepsake *kept)
{
	struct mirrored *v = mirrored_find(n, &kept->view.volume_id);
	const struct fact_volume *f = facts_volume(&n->meta->facts, &kept->view.volume_id);
	const struct decisions theirs = decisions_of_keepsake(kept);
	if (!v || !f)
		return true;
	/* The record is of an earlier volume with this id. mirrored_key.c corrects it if it cannot be served as it is. */
	struct decisions later = theirs;
	later.created_wall_ns = u64_min(theirs.created_wall_ns, f->created_wall_ns);
	decided_refresh(v, f);
	if (later.notes.serial > v->decided.latest.notes.serial)
		v->decided.notes_pool_id = *pool_id;
	if (!decisions_merge(&v->decided.latest, &later))
		return true;
	v->decided.needs_new_engine = true;
	mirrored_poke(v);
	return false;
}

bool mirrored_decisions_take_refusal(struct mirrored *v)
{
	const bool has_refused = v->decided.needs_new_engine;
	v->decided.needs_new_engine = false;
	return has_refused;
}

/* ---- the notes ---- */

bool mirrored_notes_are_behind(const struct node *n, const struct uuid *id)
{
	const struct mirrored *v = mirrored_find(n, id);
	const struct notes_version *stored = facts_notes_version(&n->meta->facts, id);
	return v && v->decided.latest.notes.serial > (stored ? stored->serial : 0);
}

static uint64_t digest_of(const struct volume_note *note)
{
	return note_digest(note->bytes, note->len_bytes);
}

static bool is_outdated(const struct mirrored *v, const struct volume_notes *stored, enum pool_note_kind kind)
{
	const struct notes_version *latest = &v->decided.latest.notes;
	return stored->version.serial < latest->serial &&
	       digest_of(&stored->of[kind]) != latest->digests[kind];
}

static bool held_get(const struct mirrored *v, enum pool_note_kind kind, struct volume_note *out)
{
	const uint64_t wanted = v->decided.latest.notes.digests[kind];
	out->len_bytes = wanted ? v->decided.held[kind].len_bytes : 0;
	if (out->len_bytes)
		memcpy(out->bytes, v->decided.held[kind].bytes, out->len_bytes);
	return digest_of(out) == wanted;
}

static void held_set(struct mirrored *v, enum pool_note_kind kind, const void *bytes, uint32_t len_bytes)
{
	struct held_note *held = &v->decided.held[kind];
	if (held->bytes)
		explicit_bzero(held->bytes, held->len_bytes);
	free(held->bytes);
	*held = (struct held_note){len_bytes ? memcpy(mem_alloc(len_bytes), bytes, len_bytes) : NULL,
				   len_bytes};
}

void mirrored_decisions_free(struct mirrored *v)
{
	for (unsigned kind = 0; kind < NOTES_VERSIONED; kind++)
		held_set(v, kind, NULL, 0);
}

/* Has it a change that the replicas may lack? Only a primary that serves changes a reservation, and not while the metastore is behind. */
static bool has_diverged(const struct volume_notes *stored, enum pool_note_kind kind)
{
	const struct volume_note *note = &stored->of[kind];
	return kind == POOL_NOTE_ACCESS && (digest_of(note) != stored->version.digests[kind] ||
					    nvmf_access_is_undecided(note->bytes, note->len_bytes));
}

int mirrored_note_correct(const struct mirrored *v, struct volume_notes *stored, enum pool_note_kind kind)
{
	if (!is_outdated(v, stored, kind))
		return 0;
	return !has_diverged(stored, kind) && held_get(v, kind, &stored->of[kind]) ? 0 : OXE_NOTREADY;
}

/* Suspends. */
static bool later_note_find(struct mirrored *v, enum pool_note_kind kind, struct volume_note *out)
{
	struct node *n = v->node;
	const struct fact_view *known = facts_view(&n->meta->facts, &v->id);
	const struct fact_view view = known ? *known : (struct fact_view){0}; /* the table may change */
	bool is_found = held_get(v, kind, out);
	for (uint32_t i = 0; i < view.count && !is_found; i++) {
		struct node_pool *p = pool_by_id(n, &view.pools[i]);
		if (p && pool_enter(p, &(struct node_why){0}) == 0)
			is_found = pool_leave(p, pool_note_get(p->pool, &v->id, kind, out->bytes,
							       &out->len_bytes)) == 0 &&
				   digest_of(out) == v->decided.latest.notes.digests[kind];
	}
	out->len_bytes = is_found ? out->len_bytes : 0;
	return is_found;
}

/* Nobody gets in whom either version may have shut out, until a person says who may. A reservation that cannot be read stops all writers until
 * 'oxbow volume unreserve'. */
static void note_undecided(struct mirrored *v, enum pool_note_kind kind, struct volume_note *note,
			   const struct volume_note *later)
{
	static const char unknown[] = "unknown";
	uint8_t secret[NVMF_UNDECIDED_SECRET_BYTES];
	LOG_ERROR(
		"volume.hosts_undecided",
		kind == POOL_NOTE_ACCESS
			? "the metastore was rolled back, and its access list conflicts with the replicas'; "
			  "only hosts on both are admitted"
			: "the metastore was rolled back, and the later reservation is lost; see 'oxbow "
			  "volume unreserve'",
		F_UUID("volume", &v->id), F_STR("volume_name", v->name));
	if (kind != POOL_NOTE_ACCESS) {
		memcpy(note->bytes, unknown, sizeof(unknown));
		note->len_bytes = sizeof(unknown);
		return;
	}
	rt_random(v->node->options.rt, secret, sizeof(secret));
	note->len_bytes =
		nvmf_access_undecide(note->bytes, note->len_bytes, later->bytes, later->len_bytes, secret);
}

/* An engine stops at the first replica that knows more, and one on this node may know still more. Returns whether an in-sync one knows the
 * latest version. Suspends. */
static bool own_replicas_ask(struct mirrored *v)
{
	const struct fact_view *known = facts_view(&v->node->meta->facts, &v->id);
	const struct fact_view view = known ? *known : (struct fact_view){0}; /* the table may change */
	struct keepsake *kept = mem_alloc(sizeof(*kept));
	bool is_latest = false;
	for (uint32_t i = 0; i < view.count; i++) {
		struct node_pool *p = pool_by_id(v->node, &view.pools[i]);
		if (view.roles[i] != VIEW_MEMBER || !p || pool_enter(p, &(struct node_why){0}) ||
		    pool_leave(p, keepsake_read(p->pool, &v->id, kept)))
			continue;
		(void)mirrored_decisions_accept(v->node, &view.pools[i], kept);
		is_latest |= decisions_of_keepsake(kept).notes.serial >= v->decided.latest.notes.serial;
	}
	free(kept);
	return is_latest;
}

/* A node with a replica passes the volume only to a later one, so this ends. OXE_NOENT: no better node can take it. */
static int primary_pass_on(struct mirrored *v)
{
	struct node *n = v->node;
	struct node_why why;
	const bool has_replica = mirrored_member_here(n, &v->id);
	const struct fact_volume *f = facts_volume(&n->meta->facts, &v->id);
	const struct fact_view *view = facts_view(&n->meta->facts, &v->id);
	for (uint32_t i = 0; f && view && i < view->count; i++) {
		if (has_replica && !uuid_equal(&view->pools[i], &v->decided.notes_pool_id))
			continue;
		const struct fact_pool *pool = facts_pool(&n->meta->facts, &view->pools[i]);
		if (view->roles[i] != VIEW_MEMBER || !pool || uuid_equal(&pool->node_id, &n->id) ||
		    !pool_is_served(n, pool) ||
		    primary_refusals(MOVE_FOR_KEY, node_obstacles(n, f, &pool->node_id)))
			continue;
		struct fact_volume next = *f;
		fact_home_set(&next, &pool->node_id);
		const int err = node_volume_record_swap(n, &next, &why);
		if (!err)
			LOG_WARN("volume.primary_changed",
				 "failover: the metastore was rolled back, so a node whose replica has the "
				 "later list of hosts took over",
				 F_UUID("volume", &v->id), F_STR("volume_name", v->name),
				 F_UUID("node", &next.home_id), F_UUID("from", &n->id));
		return err ?: OXE_DIFFERS;
	}
	return OXE_NOENT;
}

static int notes_correct(struct mirrored *v, struct volume_notes *notes, bool is_latest_here)
{
	struct volume_note *later = mem_alloc(sizeof(*later));
	int err = 0;
	for (unsigned kind = 0; !err && kind < NOTES_VERSIONED; kind++) {
		if (!is_outdated(v, notes, kind))
			continue;
		const bool is_found = later_note_find(v, kind, later);
		err = is_found || is_latest_here ? OXE_NOENT : primary_pass_on(v);
		if (err != OXE_NOENT)
			break;
		err = 0;
		if (is_found && !has_diverged(notes, kind))
			notes->of[kind] = *later;
		else
			note_undecided(v, kind, &notes->of[kind], later);
		notes->is_changed[kind] = true;
	}
	explicit_bzero(later, sizeof(*later));
	free(later);
	return err;
}

int mirrored_notes_keep(struct mirrored *v)
{
	struct node *n = v->node;
	struct volume_notes *notes;
	const bool is_latest_here = mirrored_notes_are_behind(n, &v->id) && own_replicas_ask(v);
	int err = volume_notes_read(n, &v->id, &notes);
	if (err)
		return err;
	const uint64_t latest_serial = v->decided.latest.notes.serial;
	const bool is_behind = notes->version.serial < latest_serial;
	struct notes_version next = {.serial = u64_max(notes->version.serial, latest_serial)};
	err = notes_correct(v, notes, is_latest_here);
	bool is_new = is_behind;
	for (unsigned kind = 0; kind < NOTES_VERSIONED; kind++) {
		next.digests[kind] = digest_of(&notes->of[kind]);
		is_new |= next.digests[kind] != notes->version.digests[kind];
	}
	/* A correction gets no new number, which would hide a still later version on a replica that has not answered yet. A new one is above
	 * those of an earlier volume with this id. */
	if (is_new && !is_behind)
		next.serial = u64_max(next.serial, v->decided.latest.created_wall_ns) + 1;
	if (!err && is_new) {
		err = volume_notes_write(n, &v->id, notes, &next);
		v->decided.numbered_ns = rt_now_ns(n->options.rt);
	}
	if (!err && is_behind)
		LOG_WARN("volume.hosts_restored",
			 "the metastore had an older access list or reservation than the replicas; it was "
			 "corrected",
			 F_UUID("volume", &v->id), F_STR("volume_name", v->name));
	for (unsigned kind = 0; !err && kind < NOTES_VERSIONED; kind++) {
		held_set(v, kind, notes->of[kind].bytes, notes->of[kind].len_bytes);
		if (v->mirror)
			mirror_keep(v->mirror, kind, notes->of[kind].bytes, notes->of[kind].len_bytes);
	}
	if (!err && next.serial >= v->decided.latest.notes.serial)
		v->decided.latest.notes = next;
	/* Hosts that the older list admitted are gone before the next engine starts. */
	if (!err && notes->is_changed[POOL_NOTE_ACCESS] && n->options.platform.access_changed)
		n->options.platform.access_changed(n->options.platform.ctx, &v->id);
	volume_notes_free(notes);
	return err;
}

bool mirrored_hosts_are_undecided(const struct mirrored *v)
{
	const struct held_note *list = &v->decided.held[POOL_NOTE_ACCESS];
	return nvmf_access_is_undecided(list->bytes, list->len_bytes);
}

/* ---- telling who waits that the replicas have them ---- */

bool mirrored_notes_are_unconfirmed(const struct mirrored *v)
{
	const struct notes_version *stored = facts_notes_version(&v->node->meta->facts, &v->id);
	return v->are_notes_kept && stored && !stored->is_kept &&
	       stored->serial == v->decided.latest.notes.serial;
}

int mirrored_notes_confirm(struct mirrored *v)
{
	struct volume_notes *notes;
	int err = volume_notes_read(v->node, &v->id, &notes);
	if (err)
		return err;
	struct notes_version kept = notes->version;
	kept.is_kept = true;
	err = kept.serial == v->decided.latest.notes.serial
		      ? volume_notes_write(v->node, &v->id, notes, &kept)
		      : OXE_DIFFERS;
	volume_notes_free(notes);
	return err;
}

bool mirrored_hosts_kept_wait(struct node *n, struct uuid id)
{
	const uint64_t deadline_ns = rt_now_ns(n->options.rt) + KEPT_WAIT_NS;
	struct volume_notes *notes;
	if (volume_notes_read(n, &id, &notes))
		return false;
	const uint64_t serial = notes->version.serial, digest = digest_of(&notes->of[POOL_NOTE_ACCESS]);
	const bool is_numbered = notes->version.digests[POOL_NOTE_ACCESS] == digest;
	volume_notes_free(notes);
	do {
		const struct fact_volume *f = facts_volume(&n->meta->facts, &id);
		const struct fact_node *primary = f ? facts_node(&n->meta->facts, &f->home_id) : NULL;
		const struct notes_version *stored = facts_notes_version(&n->meta->facts, &id);
		if (!f || f->state == FACT_DELETING || (is_numbered && !serial) ||
		    (stored && stored->is_kept && stored->serial >= serial + !is_numbered))
			return true;
		if (!primary || !node_is_alive(n, &primary->id))
			return false;
	} while (waitq_wait_until(&n->meta->facts_changed, deadline_ns) && !n->meta->leaving);
	return false;
}

/* ---- the keeper ---- */

static bool record_is_behind(const struct mirrored *v, const struct fact_volume *f)
{
	struct decisions stored = decisions_of(f, &v->decided.latest.notes);
	return f->created_wall_ns == v->decided.latest.created_wall_ns &&
	       decisions_merge(&stored, &v->decided.latest);
}

bool mirrored_decisions_are_due(struct mirrored *v, const struct fact_volume *f)
{
	decided_refresh(v, f);
	return record_is_behind(v, f) || mirrored_notes_are_behind(v->node, &v->id);
}

static int edit_decided(struct fact_volume *f, const void *decisions, struct node_why *why)
{
	(void)why;
	(void)decisions_apply(decisions, f);
	return 0;
}

int mirrored_decisions_step(struct mirrored *v, const struct fact_volume *f)
{
	struct node_why why;
	if (!record_is_behind(v, f))
		return mirrored_notes_keep(v);
	const int err = mirrored_record_edit(v->node, &v->id, edit_decided, &v->decided.latest, &why);
	if (!err)
		LOG_WARN("volume.decisions_restored",
			 "the metastore did not know of the volume's last salvage or restore; its earlier "
			 "clients stay cut off",
			 F_UUID("volume", &v->id), F_STR("volume_name", v->name));
	return err;
}
