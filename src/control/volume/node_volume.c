/* node_volume.c: what people ask of volumes: check the request, resolve the reference, call its table (volume_ops.h). */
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
		*err = why_set(why, OXE_NOENT, "this node has no pool yet");
		why_hint(why, "create one: oxbow pool create PATH --name NAME --size 10G");
	} else {
		*err = why_set(why, OXE_INVAL, "this node has several pools, so one must be specified");
		why_hint(why, "add --pool POOL; see 'oxbow pool list'");
	}
	return NULL;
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
	if (!p)
		return err;
	err = pool_enter_to_change(p, why);
	if (err)
		return err;
	*created = volume_get(p->pool, &spec->id, &before) != 0;
	err = volume_create(p->pool, spec);
	if (!err && *created)
		local_request_store(p, spec);
	if (!err && *created)
		LOG_INFO("volume.created", "volume created", F_UUID("volume", &spec->id),
			 F_STR("volume_name", spec->name), F_UUID("pool", &p->id),
			 F_U64("size_bytes", spec->size_bytes));
	why_failed(why, err, "cannot create volume \"%s\"", spec->name);
	return volume_reread(p, err, &spec->id, out, why);
}

int node_volume_clone(struct node *n, const char *snapshot_ref, const struct volume_spec *spec,
		      bool full_copy, bool *created, struct node_volume *out, struct node_why *why)
{
	struct volume_ref v;
	int err = volume_name_check(spec->name, why);
	if (!err && spec->size_bytes)
		err = volume_size_check(spec->size_bytes, why);
	if (!err)
		err = snapshot_resolve(n, snapshot_ref, &v, why);
	return err ? err : v.ops->clone(&v, spec, full_copy, created, out, why);
}

int node_volume_get(struct node *n, const char *ref, struct node_volume *out, struct node_why *why)
{
	struct volume_ref v;
	int err = volume_resolve(n, ref, &v, why);
	return err ? err : v.ops->get(&v, out, why);
}

int node_volume_change(struct node *n, const char *ref, const char *name, uint64_t size_bytes,
		       struct node_volume *out, struct node_why *why)
{
	struct volume_ref v;
	int err = name ? volume_name_check(name, why) : 0;
	if (!err && size_bytes)
		err = volume_size_check(size_bytes, why);
	if (!err)
		err = volume_resolve(n, ref, &v, why);
	if (err || !name || !size_bytes)
		return err ? err : v.ops->change(&v, name, size_bytes, out, why);

	/* V21: growth cannot be taken back, so it comes last, and the rename is taken back if it is refused. */
	char id[UUID_TEXT_LEN + 1];
	struct node_why ignored;
	err = v.ops->change(&v, name, 0, out, why);
	if (err)
		return err;
	err = node_volume_change(n, uuid_format(&v.id, id), NULL, size_bytes, out, why);
	if (err)
		(void)!node_volume_change(n, id, v.name, 0, out, &ignored);
	return err;
}

int node_volume_flatten(struct node *n, const char *ref, bool start, struct node_volume *out,
			struct node_why *why)
{
	struct volume_ref v;
	int err = volume_resolve(n, ref, &v, why);
	return err ? err : v.ops->flatten(&v, start, out, why);
}

int export_id_find(struct node *n, const char *ref, struct uuid *id, struct node_why *why)
{
	struct volume_ref v;
	int err = export_resolve(n, ref, &v, why);
	return err ? err : v.ops->export_id(&v, id, why);
}
