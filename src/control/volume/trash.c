/* trash.c: see trash.h. */
#include "control/volume/trash.h"

#include "base/base64.h"
#include "base/log.h"
#include "base/prng.h"
#include "control/csi_names.h"
#include "control/context/node_impl.h"
#include "control/migrate/migrate.h"
#include "control/record/facts_value.h"
#include "control/record/group_record.h"
#include "control/record/key_record.h"
#include "control/record/labels.h"
#include "control/record/node_bounds.h"
#include "data/export/engine_encryption.h"
#include "data/replication/incomplete.h"
#include "data/store/pool_trash.h"

#include <stdio.h>

struct disposal trash_disposal(struct node *n)
{
	/* Without the metastore, neither the setting nor a protection is known. A local volume is then kept. */
	const uint32_t keep_s = node_facts(n)			? trash_keep_s(node_facts(n))
				: n->options.platform.meta_open ? TRASH_DEFAULT_S
								: 0;
	return keep_s ? (struct disposal){rt_random_uuid(n->options.rt), keep_s} : (struct disposal){0};
}

int volume_protection_check(struct node *n, const char *ref, struct node_why *why)
{
	struct volume_ref v;
	struct node_why ignored;
	if (node_records_wait(n) && n->options.meta_is_shared)
		node_facts_catch_up(n); /* another node may just have protected it */
	if (volume_resolve(n, ref, &v, &ignored))
		return 0;
	/* The CSI driver must be able to take back what it has not handed out yet, whatever labels its class gives. */
	if (strncmp(v.name, CSI_UNFINISHED, strlen(CSI_UNFINISHED)) == 0)
		return 0;
	/* Catching up may have failed. Other nodes pass the deletion to the primary, which needs the metastore for it anyway. */
	const struct fact_volume *f = v.ops->is_cluster_wide ? facts_volume(&n->meta->facts, &v.id) : NULL;
	if (f && n->options.meta_is_shared && uuid_equal(&f->home_id, &n->id)) {
		const int err = labels_confirm(n, &v.id, why);
		if (err)
			return err;
	}
	const char *value = js_text(js_get(labels_of(n, &v.id), LABEL_PROTECTED));
	if (!value || strcmp(value, "false") == 0)
		return 0;
	why_set(why, OXE_BUSY, "volume \"%s\" is protected from deletion", v.name);
	why_hint(why, "to allow it: oxbow volume unprotect %s", v.full_name);
	why->reason = "VolumeProtected";
	return OXE_BUSY;
}

/* ---- what a revert leaves ---- */

void revert_clone_name(const struct uuid *volume_id, char name[POOL_NAME_MAX + 1])
{
	char id[UUID_TEXT_LEN + 1];
	snprintf(name, POOL_NAME_MAX + 1, INCOMPLETE_PREFIX "%s.00000000", uuid_format(volume_id, id));
}

struct leftovers {
	struct id_list *volume_ids;
	const struct pool *pool;
	const struct uuid *walked_id;
};

static void clone_note(const struct leftovers *l, const char *name)
{
	char text[UUID_TEXT_LEN + 1], expected[POOL_NAME_MAX + 1];
	struct uuid id;
	if (sscanf(name, INCOMPLETE_PREFIX "%36s", text) != 1 || uuid_parse(text, &id))
		return;
	revert_clone_name(&id, expected);
	if (strcmp(name, expected) == 0)
		id_push(l->volume_ids, &id);
}

static bool layer_note(void *ctx, const struct replica_layer *layer)
{
	const struct leftovers *l = ctx;
	if (strcmp(layer->name, REVERT_SNAPSHOT) == 0)
		id_push(l->volume_ids, l->walked_id);
	return true;
}

static bool local_note(void *ctx, const struct volume_info *v)
{
	const struct leftovers *l = ctx;
	struct snapshot_info snapshot;
	clone_note(l, v->name);
	if (v->snapshot_count && snapshot_find(l->pool, &v->id, REVERT_SNAPSHOT, &snapshot) == 0)
		id_push(l->volume_ids, &v->id);
	return true;
}

void revert_leftovers_list(struct node *n, struct id_list *volume_ids)
{
	const struct replicated *v;
	const struct node_pool *p;
	replicated_for_each (v, n) {
		struct leftovers l = {volume_ids, .walked_id = &v->id};
		clone_note(&l, v->name);
		if (v->mirror)
			mirror_snapshot_walk(v->mirror, layer_note, &l);
	}
	list_for_each (p, &n->pools->list, link)
		if (pool_is_open(p))
			volume_walk(p->pool, local_note, &(struct leftovers){volume_ids, p->pool});
}

/* ---- the entries ---- */

struct entry {
	struct volume_info info; /* its id is the entry's */
	struct js *note;
};

/* The note is to be js_free()d in any case. */
static int entry_read(struct pool *pool, const struct uuid *id, struct entry *out)
{
	char text[POOL_NOTE_BYTES_MAX];
	uint32_t len_bytes;
	int err = pool_note_get(pool, id, TRASH_NOTE, text, &len_bytes);
	out->note = err ? NULL : js_load(text, len_bytes);
	if (!err && (document_u64(out->note, "format") != FACT_FORMAT ||
		     pool_name_check(document_text(out->note, "name"))))
		err = OXE_CORRUPT;
	return err ? err : volume_get_any(pool, id, &out->info);
}

const struct fact_volume *trash_undeleted_find(const struct node *n, const struct uuid *entry_id)
{
	const struct fact_volume *f;
	list_for_each (f, &n->meta->facts.volumes, link)
		if (uuid_equal(&f->undeleted_from, entry_id) && !uuid_is_nil(entry_id))
			return f;
	return NULL;
}

/* For a volume whose own id is taken. Two nodes that undelete the same entry choose the same, so only one succeeds. */
static struct uuid spare_id(const struct uuid *entry_id)
{
	const uint64_t hash = uuid_hash(entry_id);
	const le64 halves[2] = {le64_of(hash), le64_of(hash_u64(hash))};
	return uuid_from_random((const uint8_t *)halves);
}

/* A pool that was offline then still has the entry. */
static bool was_undeleted(const struct node *n, const struct entry *e)
{
	const struct uuid ids[] = {document_uuid(e->note, "volume"), spare_id(&e->info.id)};
	for (size_t i = 0; i < ARRAY_COUNT(ids); i++) {
		const struct fact_volume *f = facts_volume(&n->meta->facts, &ids[i]);
		if (f && uuid_equal(&f->undeleted_from, &e->info.id))
			return true;
	}
	return false;
}

static struct js *entry_show(const struct node_pool *p, const struct trash_entry *t, const struct entry *e)
{
	const struct js *record = js_get(e->note, "record");
	struct js *o = js_object(), *place = js_object();
	js_set_uuid(o, "id", &t->id);
	js_set_text(o, "name", document_text(e->note, "name"));
	js_set_text(o, "volume_id", document_text(e->note, "volume"));
	js_set_text(o, "claim", js_text(js_get(record, "claim")));
	js_set_text(o, "cause", js_true(js_get(e->note, "is_revert")) ? "revert" : "delete");
	js_set_bool(o, "is_replicated", record != NULL);
	js_set_u64(o, "size_bytes", e->info.size_bytes);
	js_set_u64(o, "used_bytes", t->held_bytes);
	js_set_u64(o, "snapshot_count", e->info.snapshot_count);
	js_set_time(o, "deleted", t->deleted_wall_ns);
	js_set_time(o, "expires", rt_wall_ns(p->node->options.rt) + t->left_ns);
	js_set_text(place, "pool", p->name);
	js_set_text(place, "node", p->node->name);
	js_set_uuid(place, "node_id", &p->node->id);
	js_set(o, "pools", js_array());
	js_push(js_get(o, "pools"), place);
	return o;
}

void trash_list(struct node *n, const char *ref, struct js *list, struct js *left_out)
{
	struct node_pool *p;
	struct node_why why;
	list_for_each (p, &n->pools->list, link) {
		size_t count;
		if (pool_enter_to_change(p, &why)) { /* which does not wait for a stalled disk */
			char *name = mem_printf("%s/%s", n->name, p->name);
			js_push_text(left_out, name);
			free(name);
			continue;
		}
		struct trash_entry *all = pool_trash_list(p->pool, &count);
		for (size_t i = 0; i < count; i++) {
			struct entry e;
			const bool is_shown =
				entry_read(p->pool, &all[i].id, &e) == 0 && !was_undeleted(n, &e);
			struct js *o = is_shown ? entry_show(p, &all[i], &e) : NULL;
			if (o && (!*ref || document_is(o, "id", ref) || document_is(o, "name", ref) ||
				  document_is(o, "volume_id", ref) || document_is(o, "claim", ref)))
				js_push(list, o);
			else
				js_free(o);
			js_free(e.note);
			fiber_yield();
		}
		free(all);
		pool_leave(p, 0); /* only now can it leave the list */
	}
}

struct node_pool *trash_pool_with(const struct node *n, const struct uuid *entry_id)
{
	struct node_pool *p;
	list_for_each (p, &n->pools->list, link)
		if (pool_is_open(p) && pool_trash_has(p->pool, entry_id))
			return p;
	return NULL;
}

int trash_purge(struct node *n, const struct uuid *entry_id, struct node_why *why)
{
	for (struct node_pool *p; (p = trash_pool_with(n, entry_id));) {
		int err = pool_enter_to_change(p, why);
		if (err)
			return err;
		err = volume_delete(p->pool, entry_id);
		if (!err)
			LOG_INFO("trash.purged", "a deleted volume was purged from the trash",
				 F_UUID("pool", &p->id), F_UUID("entry", entry_id));
		if (pool_leave(p, why_failed(why, err, "cannot purge it from pool \"%s\"", p->name)))
			return err;
	}
	return 0;
}

/* ---- undeleting ---- */

struct undeletion {
	struct node *node;
	struct node_pool *pool;
	struct entry entry;
	const char *name;
	struct uuid id;
	bool is_replicated;
	struct js *strays;
	struct fact_volume record;
	struct keepsake kept;
	uint8_t bytes[VIEW_BYTES_MAX], hosts[POOL_NOTE_BYTES_MAX];
};

static int replicated_decode(struct undeletion *u)
{
	const char *view = document_text(u->entry.note, "view");
	size_t len_bytes;
	static_assert(VIEW_BYTES_MAX >= POOL_NOTE_BYTES_MAX, "any text of a note fits");
	if (base64_decode(view, strlen(view), u->bytes, &len_bytes))
		return OXE_CORRUPT;
	struct js *record = js_get(u->entry.note, "record");
	migrate_record("volume/", record);
	return keepsake_decode(u->bytes, len_bytes, &u->kept) ?: fact_volume_decode(record, &u->record);
}

static bool is_online(const struct node *n, const struct uuid *pool_id)
{
	const struct fact_pool *pool = facts_pool(&n->meta->facts, pool_id);
	return pool && pool_is_served(n, pool) && !pool->is_stalled;
}

static bool id_is_free(struct undeletion *u)
{
	struct node *n = u->node;
	const struct facts *facts = &n->meta->facts;
	const struct fact_pool *other;
	const struct node_pool *p;
	struct volume_info info;
	replicated_reaps_wait(n, &u->id);
	if (facts_volume(facts, &u->id) || !volume_untrash_fits(u->pool->pool, &u->entry.info.id, &u->id))
		return false;
	list_for_each (p, &n->pools->list, link)
		if (pool_is_open(p) && volume_get(p->pool, &u->id, &info) == 0)
			return false;
	list_for_each (other, &facts->pools, link)
		if (!uuid_equal(&other->node_id, &n->id) && facts_local(facts, &other->id, &u->id))
			return false;
	for (uint32_t i = 0; i < u->kept.view.replica_count; i++) {
		const struct uuid *pool_id = &u->kept.view.replicas[i].pool_id;
		if (!is_online(n, pool_id) || facts_reap(facts, pool_id, &u->id))
			continue;
		const enum pool_probe found = replicated_pool_probe(n, pool_id, &u->id);
		if (found == PROBE_SILENT && !uuid_equal(pool_id, &u->pool->id))
			view_replica_unknown(&u->kept.view.replicas[i]);
		else if (found != PROBE_SILENT && found != PROBE_NOTHING)
			return false;
	}
	return true;
}

static int identity_choose(struct undeletion *u, const char *name, struct node_why *why)
{
	struct volume_info info;
	char entry[UUID_TEXT_LEN + 1];
	u->name = name ? name : document_text(u->entry.note, "name");
	u->id = document_uuid(u->entry.note, "volume");
	const int err = u->is_replicated ? replicated_name_is_free(u->node, u->name, NULL, why)
					 : not_a_mirrored_name(u->node, u->name, why);
	if (err == OXE_NOTREADY)
		return err;
	const bool name_is_taken =
		err || (!u->is_replicated && volume_find(u->pool->pool, u->name, &info) == 0);
	if (!name_is_taken && id_is_free(u))
		return 0;
	if (name_is_taken || !name) {
		why_set(why, OXE_EXISTS,
			name_is_taken ? "a volume named \"%s\" exists, and is not replaced"
				      : "the id of \"%s\", or of one of its snapshots, is in use again",
			u->name);
		why_hint(why, "give it another name: oxbow volume undelete %s NEW",
			 uuid_format(&u->entry.info.id, entry));
		return OXE_EXISTS;
	}
	/* The marker of a restore would get another id, and that id has a meaning. */
	if (js_true(js_get(u->entry.note, "is_incomplete")))
		return why_set(why, OXE_EXISTS,
			       "its restore had not finished, so it needs its old id, which is in use again");
	u->id = spare_id(&u->entry.info.id);
	return id_is_free(u) ? 0 : why_set(why, OXE_EXISTS, "it has just been undeleted by another request");
}

/* Replicas that were in sync still are, if they are online. The volume's keeper takes them out of the trash as it makes a clone's, and leaves
 * those that are gone to be rebuilt. A pool that has yet to carry out the deletion is left out. */
static void view_renew(struct undeletion *u)
{
	const struct facts *facts = &u->node->meta->facts;
	struct view *view = &u->kept.view;
	uint32_t count = 0;
	u->record.placed_count = 0;
	for (uint32_t i = 0; i < view->replica_count; i++) {
		struct view_replica *r = &view->replicas[i];
		if (!facts_pool(facts, &r->pool_id) || facts_reap(facts, &r->pool_id, &u->id))
			continue;
		if (!is_online(u->node, &r->pool_id))
			view_replica_unknown(r);
		if (u->record.wish.replicas)
			u->record.placed[u->record.placed_count++] = r->pool_id;
		view->replicas[count++] = *r;
	}
	view->replica_count = count;
	wish_minimum_follow(&u->record.wish, count, view_count(view, VIEW_MEMBER));
	if (view_is_reverting(view))
		view->revert_layer_id = layer_id_follow(view->revert_layer_id, &view->volume_id, &u->id);
	view->progress = (struct view_progress){.floor = view->progress.floor};
	view->volume_id = u->id;
	view->engine_id = (struct uuid){0};
	view->epoch++;
}

static bool claim_is_taken(const struct facts *facts, const char *claim)
{
	const struct fact_volume *f;
	list_for_each (f, &facts->volumes, link)
		if (strcmp(f->claim, claim) == 0 && f->state != FACT_DELETING &&
		    strncmp(f->name, CSI_DELETED, strlen(CSI_DELETED)) != 0)
			return true;
	return false;
}

/* One transaction, so that a volume that admits only some hosts is never there for all. */
static int replicated_undelete(struct undeletion *u, struct node_why *why)
{
	struct node *n = u->node;
	struct fact_volume *f = &u->record;
	uint32_t hosts_bytes = 0;
	int err = pool_note_get(u->pool->pool, &u->entry.info.id, POOL_NOTE_ACCESS, u->hosts, &hosts_bytes);
	if (err && err != OXE_NOENT)
		return why_failed(why, err, "cannot read the allowed hosts of \"%s\"", u->name);
	if (!pool_trash_has(u->pool->pool, &u->entry.info.id))
		return why_set(why, OXE_NOTREADY, "\"%s\" has just left the trash of pool \"%s\"", u->name,
			       u->pool->name);
	view_renew(u);
	if (!view_count(&u->kept.view, VIEW_MEMBER))
		return why_set(why, OXE_NOTREADY, "no pool that has \"%s\" in its trash is ready", u->name);
	const struct uuid old_id = document_uuid(u->entry.note, "volume");
	if (!uuid_equal(&old_id, &u->id) || claim_is_taken(&n->meta->facts, f->claim)) {
		/* What a revert discarded is no earlier volume of the claim, unless that revert was part of deleting the claim. */
		if (*f->claim &&
		    (uuid_equal(&old_id, &u->id) || strncmp(f->name, CSI_DELETED, strlen(CSI_DELETED)) == 0))
			memcpy(f->former_claim, f->claim, sizeof(f->claim));
		f->claim[0] = '\0';
	}
	snprintf(f->name, sizeof(f->name), "%s", u->name);
	f->id = u->id;
	f->home_id = n->id;
	f->state = FACT_CREATING;
	f->undeleted_from = u->entry.info.id;
	f->key = u->entry.info.key; /* which has followed the rotations */
	f->replaced_wall_ns = u64_max(f->replaced_wall_ns + 1, rt_wall_ns(n->options.rt));
	err = bounds_volume_check(&n->meta->facts, &n->id, &u->kept.view, why);
	if (!err)
		err = key_rotation_follow(node_facts(n), engines_keyring(n->options.engines), &f->key, why);
	if (err)
		return err;

	char keys[5][FACT_KEY_SIZE];
	char *volume = fact_volume_value(f), *name = fact_name_value(&f->id);
	fact_key(keys[0], "volume", &f->id);
	fact_name_key(keys[1], f->name);
	fact_key(keys[2], "view", &f->id);
	fact_note_key(keys[3], &f->id, NOTES_VERSION_KIND);
	fact_note_key(keys[4], &f->id, POOL_NOTE_ACCESS);
	/* Later than any that the replicas keep, whose reservation has ended. */
	struct js *o = notes_version_encode(
		&(struct notes_version){.serial = f->replaced_wall_ns,
					.digests[POOL_NOTE_ACCESS] = note_digest(u->hosts, hosts_bytes)});
	char *version = js_print(o, false);
	js_free(o);
	const struct meta_compare compares[] = {
		{.key = keys[0]}, {.key = keys[1]}, {.key = keys[2]}, {.key = keys[3]}, {.key = keys[4]}};
	const struct meta_write writes[] = {
		{.key = keys[0], .value = volume, .value_len_bytes = strlen(volume)},
		{.key = keys[1], .value = name, .value_len_bytes = strlen(name)},
		{.key = keys[2], .value = u->bytes, .value_len_bytes = view_encode(&u->kept.view, u->bytes)},
		{.key = keys[3], .value = version, .value_len_bytes = strlen(version)},
		{.key = keys[4], .value = u->hosts, .value_len_bytes = hosts_bytes}};
	const struct meta_txn txn = {.compares = compares,
				     .compare_count = hosts_bytes ? 5 : 4,
				     .writes = writes,
				     .write_count = hosts_bytes ? 5 : 4};
	err = node_meta_commit(n, &txn, "the undeleted volume", why);
	free(volume);
	free(name);
	free(version);
	return err;
}

static int undelete(struct undeletion *u, const struct uuid *entry_id, const char *name, struct node_why *why)
{
	struct node *n = u->node;
	int err = entry_read(u->pool->pool, entry_id, &u->entry);
	u->is_replicated = js_get(u->entry.note, "record") != NULL;
	if (!err && u->is_replicated)
		err = replicated_decode(u);
	if (err)
		return why_failed(why, err, "cannot read the deleted volume in pool \"%s\"", u->pool->name);
	if (node_facts_catch_up(n) && u->is_replicated)
		return node_meta_away(n, why);
	if (was_undeleted(n, &u->entry))
		return why_set(why, OXE_EXISTS, "it has just been undeleted by another request");
	err = identity_choose(u, name, why);
	if (!err) /* first, so that no crash leaves the volume without its schedules */
		err = labels_recover(n, &u->id, u->entry.note, why);
	if (err)
		return err;
	if (u->is_replicated)
		return replicated_undelete(u, why);
	err = volume_untrash(u->pool->pool, entry_id, &u->id, u->name);
	if (!err)
		(void)pool_volume_limits_load(u->pool, &u->id);
	node_volumes_changed(n);
	return why_failed(why, err, "cannot undelete \"%s\"", u->name);
}

static bool stray_note(void *ctx, const struct node_snapshot *s)
{
	const struct undeletion *u = ctx;
	const struct uuid old_volume_id = document_uuid(u->entry.note, "volume");
	const struct uuid old_id = layer_id_follow(s->info.id, &u->id, &old_volume_id);
	const struct fact_group *g = facts_group_of_snapshot(node_facts(u->node), &s->info.id);
	if (trash_note_has_group_snapshot(u->entry.note, &old_id) && (!g || g->state == GROUP_DELETING))
		js_push_text(u->strays, s->info.name);
	return true;
}

int trash_undelete(struct node *n, const struct uuid *entry_id, const char *name, struct node_volume *out,
		   struct js *strays, struct node_why *why)
{
	char id[UUID_TEXT_LEN + 1];
	struct node_pool *p = trash_pool_with(n, entry_id);
	if (!p)
		return why_set(why, OXE_NOTREADY, "the volume has just left the trash of node %s", n->name);
	int err = name ? volume_name_check(name, why) : 0;
	if (!err)
		err = pool_enter_to_change(p, why);
	if (err)
		return err;
	struct undeletion *u = mem_zalloc(sizeof(*u));
	u->node = n;
	u->pool = p;
	u->strays = strays;
	err = pool_leave(p, undelete(u, entry_id, name, why));
	if ((err == OXE_NOSPC || err == OXE_NOKEY) && !facts_volume(&n->meta->facts, &u->id))
		labels_forget(n, &u->id);
	if (!err)
		LOG_INFO("volume.undeleted", "volume brought back from the trash", F_UUID("volume", &u->id),
			 F_STR("volume_name", u->name), F_UUID("entry", entry_id));
	if (!err && u->is_replicated)
		err = replicated_serve_wait(n, &u->id, why);
	if (!err)
		err = node_volume_get(n, uuid_format(&u->id, id), out, why);
	struct node_why ignored;
	if (!err && node_facts(n))
		(void)!node_snapshot_walk(n, id, stray_note, u, &ignored);
	js_free(u->entry.note);
	explicit_bzero(u->hosts, sizeof(u->hosts));
	free(u);
	return err;
}
