/* node_volume.c: what people ask of volumes: find by reference (node_find.h), enter the pool, call the store, explain. */
#include "control/volume/volume.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "data/frontend/nvmf/nvmf.h"

void node_volume_nqn(const struct uuid *volume_id, char nqn[NODE_NQN_SIZE])
{
	static_assert(NODE_NQN_SIZE == NVMF_NQN_SIZE, "a name's field");
	nvmf_volume_nqn(volume_id, nqn);
}

void node_snapshot_nqn(const struct uuid *snapshot_id, char nqn[NODE_NQN_SIZE])
{
	nvmf_snapshot_nqn(snapshot_id, nqn);
}

static struct node_pool *pool_for_create(struct node *n, const char *pool_ref, int *err, struct node_why *why)
{
	if (*pool_ref)
		return pool_by_ref(n, pool_ref, err, why);
	if (!list_empty(&n->pools->list) && n->pools->list.next == n->pools->list.prev)
		return list_first(&n->pools->list, struct node_pool, link);
	if (list_empty(&n->pools->list)) {
		*err = why_set(why, OXE_NOENT, "there is no pool yet");
		why_hint(why, "make one: oxbow pool create PATH --name NAME --size 10G");
	} else {
		*err = why_set(why, OXE_INVAL, "there are several pools: say which");
		why_hint(why, "add --pool POOL; 'oxbow pool list' shows them");
	}
	return NULL;
}

static int not_a_mirrored_name(struct node *n, const char *name, struct node_why *why)
{
	if (!facts_volume_named(&n->meta->facts, name))
		return 0;
	why_set(why, OXE_EXISTS, "there is a mirrored volume \"%s\"", name);
	why_hint(why, "choose another name: a mirrored volume is known by it alone");
	return OXE_EXISTS;
}

int node_volume_create(struct node *n, const char *pool_ref, const struct volume_spec *spec, bool *created,
		       struct node_volume *out, struct node_why *why)
{
	struct volume_info before;
	int err = volume_spec_check(spec, why);
	if (!err)
		err = not_a_mirrored_name(n, spec->name, why);
	if (err)
		return err;
	struct node_pool *p = pool_for_create(n, pool_ref, &err, why);
	if (p)
		err = pool_enter(p, why);
	if (err)
		return err;
	*created = volume_get(p->pool, &spec->id, &before) != 0;
	err = volume_create(p->pool, spec);
	if (!err && *created)
		LOG_INFO("volume.created", "a volume was created", F_UUID("volume", &spec->id),
			 F_STR("volume_name", spec->name), F_UUID("pool", &p->id),
			 F_U64("size_bytes", spec->size_bytes));
	why_failed(why, err, "cannot create the volume \"%s\"", spec->name);
	return volume_reread(p, err, &spec->id, out, why);
}

int node_volume_clone(struct node *n, const char *snapshot_ref, const struct volume_spec *spec,
		      bool full_copy, bool *created, struct node_volume *out, struct node_why *why)
{
	struct found f;
	struct volume_info before;
	int err = volume_name_check(spec->name, why);
	if (!err && spec->size_bytes)
		err = volume_size_check(spec->size_bytes, why);
	if (!err && mirrored_has_snapshot(n, snapshot_ref))
		return mirrored_clone(n, snapshot_ref, spec, full_copy, created, out, why);
	if (!err)
		err = not_a_mirrored_name(n, spec->name, why);
	if (!err)
		err = snapshot_enter(n, snapshot_ref, &f, why);
	if (err)
		return err;
	*created = volume_get(f.p->pool, &spec->id, &before) != 0;
	err = volume_clone(f.p->pool, spec, &f.snapshot.id, full_copy);
	if (!err && *created)
		LOG_INFO("volume.cloned", "a volume was cloned from a snapshot", F_UUID("volume", &spec->id),
			 F_STR("volume_name", spec->name), F_UUID("snapshot", &f.snapshot.id),
			 F_UUID("pool", &f.p->id));
	why_failed(why, err, "cannot clone \"%s\" as \"%s\"", snapshot_ref, spec->name);
	return volume_reread(f.p, err, &spec->id, out, why);
}

int node_volume_get(struct node *n, const char *ref, struct node_volume *out, struct node_why *why)
{
	struct found f;
	struct uuid id;
	int err = mirrored_find_ref(n, ref, &id, why);
	if (err != OXE_NOENT)
		return err ? err : mirrored_get(n, &id, out, why);
	err = find_volume(n, ref, &f, why);
	if (!err)
		volume_out(f.p, &f.volume, out);
	return err;
}

static int volume_change(const struct found *f, const char *name, uint64_t size_bytes, struct node_why *why)
{
	int err = 0;
	if (name) {
		err = volume_rename(f->p->pool, &f->volume.id, name);
		why_failed(why, err, "cannot rename \"%s\" to \"%s\"", f->volume.name, name);
	}
	if (!err && size_bytes && size_bytes < f->volume.size_bytes)
		err = why_set(why, OXE_INVAL, "a volume only grows, and \"%s\" has %llu bytes",
			      f->volume.name, (unsigned long long)f->volume.size_bytes);
	else if (!err && size_bytes)
		err = why_failed(why, volume_grow(f->p->pool, &f->volume.id, size_bytes),
				 "cannot grow \"%s\" to %llu bytes", f->volume.name,
				 (unsigned long long)size_bytes);
	if (!err)
		LOG_INFO("volume.changed", "a volume was renamed or grown", F_UUID("volume", &f->volume.id),
			 F_STR("volume_name", name ? name : f->volume.name), F_U64("size_bytes", size_bytes));
	return err;
}

static int mirrored_change(struct node *n, const struct uuid *id, const char *name, uint64_t size_bytes,
			   struct node_volume *out, struct node_why *why)
{
	int err = name ? mirrored_rename(n, id, name, why) : 0;
	if (!err && size_bytes)
		err = mirrored_grow(n, id, size_bytes, why);
	return err ? err : mirrored_get(n, id, out, why);
}

int node_volume_change(struct node *n, const char *ref, const char *name, uint64_t size_bytes,
		       struct node_volume *out, struct node_why *why)
{
	struct found f;
	struct uuid id;
	int err = name ? volume_name_check(name, why) : 0;
	if (!err && size_bytes)
		err = volume_size_check(size_bytes, why);
	if (err)
		return err;
	err = mirrored_find_ref(n, ref, &id, why);
	if (err != OXE_NOENT)
		return err ? err : mirrored_change(n, &id, name, size_bytes, out, why);
	err = name ? not_a_mirrored_name(n, name, why) : 0;
	if (!err)
		err = volume_enter(n, ref, &f, why);
	if (err)
		return err;
	err = volume_change(&f, name, size_bytes, why);
	if (!err && size_bytes)
		node_volume_grown(n, &f.volume.id);
	return volume_reread(f.p, err, &f.volume.id, out, why);
}

int node_volume_flatten(struct node *n, const char *ref, bool start, struct node_volume *out,
			struct node_why *why)
{
	struct found f;
	struct uuid id;
	int err = mirrored_find_ref(n, ref, &id, why);
	if (!err)
		err = mirrored_flatten(n, &id, start, why);
	if (err != OXE_NOENT || mirrored_by_ref(n, ref))
		return err ? err : mirrored_get(n, &id, out, why);
	err = volume_enter(n, ref, &f, why);
	if (err)
		return err;
	err = volume_flatten(f.p->pool, &f.volume.id, start);
	if (!err)
		LOG_INFO("volume.flatten", start ? "copying what a clone shares" : "flattening was cancelled",
			 F_UUID("volume", &f.volume.id), F_STR("volume_name", f.volume.name));
	why_failed(why, err, "cannot flatten the volume \"%s\"", f.volume.name);
	return volume_reread(f.p, err, &f.volume.id, out, why);
}

int node_volume_revert(struct node *n, const char *ref, const char *snapshot, const struct uuid *head_id,
		       struct node_volume *out, struct node_why *why)
{
	struct found f;
	struct uuid snapshot_id, id;
	int err = mirrored_find_ref(n, ref, &id, why);
	if (!err)
		err = mirrored_revert(n, &id, snapshot, head_id, why);
	if (err != OXE_NOENT || mirrored_by_ref(n, ref))
		return err ? err : mirrored_get(n, &id, out, why);
	err = find_volume(n, ref, &f, why);
	if (!err)
		err = find_snapshot_of(n, &f, snapshot, &snapshot_id, why);
	if (!err)
		err = pool_enter(f.p, why);
	if (err)
		return err;
	err = volume_revert(f.p->pool, &f.volume.id, &snapshot_id, head_id);
	if (!err)
		LOG_INFO("volume.reverted", "a volume was reverted to a snapshot",
			 F_UUID("volume", &f.volume.id), F_STR("volume_name", f.volume.name),
			 F_UUID("snapshot", &snapshot_id), F_UUID("head", head_id));
	why_failed(why, err, "cannot revert \"%s\" to \"%.80s\"", f.volume.name, snapshot);
	return volume_reread(f.p, err, &f.volume.id, out, why);
}

int export_id_find(struct node *n, const char *ref, struct uuid *id, struct node_why *why)
{
	struct found f;
	if (mirrored_by_ref(n, ref) || mirrored_has_snapshot(n, ref))
		return mirrored_export_id(n, ref, id, why);
	int err = find_any(n, ref, &f, why);
	if (!err)
		*id = f.is_snapshot ? f.snapshot.id : f.volume.id;
	return err;
}
