/* decided.c: see decided.h. */
#include "control/volume/replicated/parts/decided.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "control/peer/primary_fitness.h"
#include "control/record/document.h"
#include "control/volume/replicated/parts/data_key.h"
#include "data/frontend/nvmf/nvmf_access.h"

struct decided {
	struct decisions latest;
	struct uuid notes_pool_id; /* whose replica last showed a later version of the notes; else nil */
	struct held_note {
		void *bytes;
		uint32_t len_bytes;
	} held[NOTES_VERSIONED];   /* as the replicas were given them last */
	uint64_t numbered_ns;	   /* when the keeper last gave the notes a version */
	bool needs_new_engine;	   /* a replica knew more, and the engine was stopped before it served */
	struct lease *later_lease; /* that a replica has, and this node is yet to enforce; else nullptr */
};

struct decided *decided_new()
{
	return mem_zalloc(sizeof(struct decided));
}

static void decided_refresh(const struct replicated *v, const struct fact_volume *f)
{
	const struct decisions stored = decisions_of(f, facts_notes_version(&v->node->meta->facts, &f->id));
	/* A clock may have been set back before the id was used again. */
	if (!v->mirror && f->created_wall_ns != v->decided->latest.created_wall_ns)
		v->decided->latest = stored;
	(void)decisions_merge(&v->decided->latest, &stored);
}

void decided_apply(const struct replicated *v, struct fact_volume *f)
{
	decided_refresh(v, f);
	(void)decisions_apply(&v->decided->latest, f);
}

bool decided_accepts(const struct replicated *v, const struct uuid *pool_id, const struct keepsake *kept)
{
	const struct fact_volume *f = facts_volume(&v->node->meta->facts, &v->id);
	const struct decisions theirs = decisions_of_keepsake(kept);
	if (!f || !uuid_equal(&kept->view.volume_id, &v->id))
		return true;
	/* The record is of an earlier volume with this id. data_key.c corrects it if it cannot be served as it is. */
	struct decisions later = theirs;
	later.created_wall_ns = u64_min(theirs.created_wall_ns, f->created_wall_ns);
	decided_refresh(v, f);
	if (later.notes.serial > v->decided->latest.notes.serial)
		v->decided->notes_pool_id = *pool_id;
	if (!decisions_merge(&v->decided->latest, &later))
		return true;
	v->decided->needs_new_engine = true;
	return false;
}

bool decided_lease_accepts(const struct replicated *v, const struct keepsake *kept)
{
	const struct node *n = v->node;
	struct js *record = js_load((const char *)kept->record, kept->record_bytes);
	struct lease *known = mem_alloc(sizeof(*known)), *theirs = mem_alloc(sizeof(*theirs));
	/* An earlier volume may have had the same id. */
	bool is_news = document_u64(record, "created_wall_ns") >= data_key_get(v)->created_wall_ns &&
		       lease_decode(js_get(record, "lease"), theirs) == 0;
	if (is_news) {
		n->signals->lease_get(n, &v->id, known);
		is_news = theirs->serial > known->serial; /* also if only its lists of other hosts differ */
		is_news |= lease_merge(known, theirs);
	}
	js_free(record);
	free(known);
	if (!is_news) {
		free(theirs);
		return true;
	}
	free(v->decided->later_lease); /* the next engine is shown that replica again */
	v->decided->later_lease = theirs;
	return false;
}

bool decided_has_refused(const struct replicated *v)
{
	return v->decided->needs_new_engine || v->decided->later_lease;
}

void decided_refusal_end(const struct replicated *v)
{
	struct decided *d = v->decided;
	d->needs_new_engine = false;
	if (d->later_lease)
		v->node->signals->lease_learn(v->node, &v->id, d->later_lease);
	free(d->later_lease);
	d->later_lease = nullptr;
}

const struct decisions *decided_latest(const struct replicated *v)
{
	return &v->decided->latest;
}

uint64_t decided_numbered_ns(const struct replicated *v)
{
	return v->decided->numbered_ns;
}

/* ---- the notes ---- */

bool decided_notes_are_later(const struct replicated *v)
{
	const struct notes_version *stored = facts_notes_version(&v->node->meta->facts, &v->id);
	return v->decided->latest.notes.serial > (stored ? stored->serial : 0);
}

static bool is_outdated(const struct replicated *v, const struct volume_notes *stored,
			enum pool_note_kind kind)
{
	const struct notes_version *latest = &v->decided->latest.notes;
	return stored->version.serial < latest->serial &&
	       volume_note_digest(&stored->of[kind]) != latest->digests[kind];
}

static bool held_get(const struct replicated *v, enum pool_note_kind kind, struct volume_note *out)
{
	const uint64_t wanted = v->decided->latest.notes.digests[kind];
	out->len_bytes = wanted ? v->decided->held[kind].len_bytes : 0;
	if (out->len_bytes)
		memcpy(out->bytes, v->decided->held[kind].bytes, out->len_bytes);
	return volume_note_digest(out) == wanted;
}

static void held_set(const struct replicated *v, enum pool_note_kind kind, const void *bytes,
		     uint32_t len_bytes)
{
	struct held_note *held = &v->decided->held[kind];
	if (held->bytes)
		explicit_bzero(held->bytes, held->len_bytes);
	free(held->bytes);
	*held = (struct held_note){len_bytes ? memcpy(mem_alloc(len_bytes), bytes, len_bytes) : nullptr,
				   len_bytes};
}

void decided_free(const struct replicated *v)
{
	for (unsigned kind = 0; kind < NOTES_VERSIONED; kind++)
		held_set(v, kind, nullptr, 0);
	free(v->decided->later_lease);
	free(v->decided);
}

/* Has it a change that the replicas may lack? Only a primary that serves changes a reservation, and not while the metastore is behind. */
static bool has_diverged(const struct volume_notes *stored, enum pool_note_kind kind)
{
	const struct volume_note *note = &stored->of[kind];
	return kind == POOL_NOTE_ACCESS && (volume_note_digest(note) != stored->version.digests[kind] ||
					    nvmf_access_is_undecided(note->bytes, note->len_bytes));
}

int decided_note_correct(const struct replicated *v, struct volume_notes *stored, enum pool_note_kind kind)
{
	if (!is_outdated(v, stored, kind))
		return 0;
	return !has_diverged(stored, kind) && held_get(v, kind, &stored->of[kind]) ? 0 : OXE_NOTREADY;
}

/* Suspends. */
static bool later_note_find(const struct replicated *v, enum pool_note_kind kind, struct volume_note *out)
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
				   volume_note_digest(out) == v->decided->latest.notes.digests[kind];
	}
	out->len_bytes = is_found ? out->len_bytes : 0;
	return is_found;
}

/* Nobody gets in whom either version may have shut out, until a person says who may. A reservation that cannot be read stops all writers until
 * 'oxbow volume unreserve'. */
static void note_undecided(const struct replicated *v, enum pool_note_kind kind, struct volume_note *note,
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
static bool own_replicas_ask(const struct replicated *v)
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
		(void)decided_accepts(v, &view.pools[i], kept);
		is_latest |= decisions_of_keepsake(kept).notes.serial >= v->decided->latest.notes.serial;
	}
	free(kept);
	return is_latest;
}

/* A node with a replica passes the volume only to a later one, so this ends. OXE_NOENT: no better node can take it. */
static int primary_pass_on(const struct replicated *v)
{
	struct node *n = v->node;
	struct node_why why;
	const bool has_replica = replicated_member_here(n, &v->id);
	const struct fact_volume *f = facts_volume(&n->meta->facts, &v->id);
	const struct fact_view *view = facts_view(&n->meta->facts, &v->id);
	for (uint32_t i = 0; f && view && i < view->count; i++) {
		if (has_replica && !uuid_equal(&view->pools[i], &v->decided->notes_pool_id))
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

static int notes_correct(const struct replicated *v, struct volume_notes *notes, bool is_latest_here)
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

int decided_notes_keep(const struct replicated *v)
{
	struct node *n = v->node;
	struct volume_notes *notes;
	const bool is_latest_here = decided_notes_are_later(v) && own_replicas_ask(v);
	int err = volume_notes_read(n, &v->id, &notes);
	if (err)
		return err;
	const uint64_t latest_serial = v->decided->latest.notes.serial;
	const bool is_behind = notes->version.serial < latest_serial;
	struct notes_version next = {.serial = u64_max(notes->version.serial, latest_serial)};
	err = notes_correct(v, notes, is_latest_here);
	bool is_new = is_behind;
	for (unsigned kind = 0; kind < NOTES_VERSIONED; kind++) {
		next.digests[kind] = volume_note_digest(&notes->of[kind]);
		is_new |= next.digests[kind] != notes->version.digests[kind];
	}
	/* A correction gets no new number, which would hide a still later version on a replica that has not answered yet. A new one is above
	 * those of an earlier volume with this id. */
	if (is_new && !is_behind)
		next.serial = u64_max(next.serial, v->decided->latest.created_wall_ns) + 1;
	if (!err && is_new) {
		err = volume_notes_write(n, &v->id, notes, &next);
		v->decided->numbered_ns = rt_now_ns(n->options.rt);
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
	if (!err && next.serial >= v->decided->latest.notes.serial)
		v->decided->latest.notes = next;
	/* Hosts that the older list admitted are gone before the next engine starts. */
	if (!err && notes->is_changed[POOL_NOTE_ACCESS] && n->options.platform.access_changed)
		n->options.platform.access_changed(n->options.platform.ctx, &v->id);
	volume_notes_free(notes);
	return err;
}

bool decided_hosts_conflict(const struct replicated *v)
{
	const struct held_note *list = &v->decided->held[POOL_NOTE_ACCESS];
	return nvmf_access_is_undecided(list->bytes, list->len_bytes);
}

/* ---- telling who waits that the replicas have them ---- */

bool decided_notes_are_unconfirmed(const struct replicated *v)
{
	const struct notes_version *stored = facts_notes_version(&v->node->meta->facts, &v->id);
	return stored && !stored->is_kept && stored->serial == v->decided->latest.notes.serial;
}

int decided_notes_confirm(const struct replicated *v)
{
	struct volume_notes *notes;
	int err = volume_notes_read(v->node, &v->id, &notes);
	if (err)
		return err;
	struct notes_version kept = notes->version;
	kept.is_kept = true;
	err = kept.serial == v->decided->latest.notes.serial
		      ? volume_notes_write(v->node, &v->id, notes, &kept)
		      : OXE_DIFFERS;
	volume_notes_free(notes);
	return err;
}

/* ---- correcting the metastore ---- */

static bool record_is_behind(const struct replicated *v, const struct fact_volume *f)
{
	struct decisions stored = decisions_of(f, &v->decided->latest.notes);
	return f->created_wall_ns == v->decided->latest.created_wall_ns &&
	       decisions_merge(&stored, &v->decided->latest);
}

bool decided_is_ahead(const struct replicated *v, const struct fact_volume *f)
{
	decided_refresh(v, f);
	return record_is_behind(v, f) || decided_notes_are_later(v);
}

static int edit_decided(struct fact_volume *f, const void *decisions, struct node_why *)
{
	(void)decisions_apply(decisions, f);
	return 0;
}

int decided_store(const struct replicated *v, const struct fact_volume *f)
{
	struct node_why why;
	if (!record_is_behind(v, f))
		return decided_notes_keep(v);
	const int err = replicated_record_edit(v->node, &v->id, edit_decided, &v->decided->latest, &why);
	if (!err)
		LOG_WARN("volume.decisions_restored",
			 "the metastore did not know of the volume's last salvage or restore; its earlier "
			 "clients stay cut off",
			 F_UUID("volume", &v->id), F_STR("volume_name", v->name));
	return err;
}
