/* volume_requests.c: what the rule for repeated requests (request.h) needs to know of volumes and snapshots. See volume.h. */
#include "control/volume/volume.h"

#include "control/context/node_impl.h"

void node_volume_requests(struct node *n, const struct uuid *id, struct volume_requests *out)
{
	char text[UUID_TEXT_LEN + 1];
	const struct fact_volume *f = facts_volume(&n->meta->facts, id);
	struct node_why ignored;
	struct found local;
	*out = f ? f->requests : (struct volume_requests){0};
	if (f || volume_enter(n, uuid_format(id, text), &local, &ignored) != 0)
		return;
	local_requests_get(local.p, id, out);
	(void)pool_leave(local.p, 0);
}

struct requests_edit {
	void (*edit)(struct volume_requests *r, const void *arg);
	const void *arg;
};

static int record_edit(struct fact_volume *f, const void *arg, struct node_why *why)
{
	const struct requests_edit *e = arg;
	(void)why;
	e->edit(&f->requests, e->arg);
	return 0;
}

int node_volume_requests_edit(struct node *n, const struct uuid *id,
			      void (*edit)(struct volume_requests *r, const void *arg), const void *arg,
			      struct node_why *why)
{
	char text[UUID_TEXT_LEN + 1];
	struct found local;
	if (facts_volume(&n->meta->facts, id))
		return replicated_record_edit(n, id, record_edit, &(struct requests_edit){edit, arg}, why);
	const int err = volume_enter(n, uuid_format(id, text), &local, why);
	if (err)
		return err;
	local_requests_edit(local.p, id, edit, arg);
	return pool_leave(local.p, 0);
}

struct head_search {
	const struct uuid *head_id;
	struct uuid volume_id;
};

static bool head_match(void *ctx, const struct volume_info *v)
{
	struct head_search *s = ctx;
	if (uuid_equal(&v->head_id, s->head_id))
		s->volume_id = v->id;
	return uuid_is_nil(&s->volume_id);
}

struct id_holder node_id_holder(struct node *n, const struct uuid *id, bool with_heads)
{
	struct head_search s = {.head_id = id};
	const struct node_pool *p;
	struct snapshot_info snapshot;
	struct volume_info volume;
	if (facts_volume(&n->meta->facts, id))
		return (struct id_holder){ID_VOLUME, *id};
	list_for_each (p, &n->pools->list, link) {
		if (!pool_is_open(p))
			continue;
		if (volume_get_any(p->pool, id, &volume) == 0)
			return (struct id_holder){ID_VOLUME, *id};
		if (layer_get_any(p->pool, id, &snapshot) == 0)
			return (struct id_holder){ID_SNAPSHOT, snapshot.volume_id};
		if (with_heads)
			volume_walk_any(p->pool, head_match, &s);
	}
	return (struct id_holder){uuid_is_nil(&s.volume_id) ? ID_FREE : ID_HEAD, s.volume_id};
}

struct uuid node_revert_volume(struct node *n, const struct uuid *head_id)
{
	struct head_search s = {.head_id = head_id};
	const struct fact_volume *f;
	const struct node_pool *p;
	list_for_each (f, &n->meta->facts.volumes, link)
		if (f->requests.former_count && replicated_revert_is_repeat(n, &f->id, head_id))
			return f->id;
	list_for_each (p, &n->pools->list, link)
		if (pool_is_open(p))
			volume_walk(p->pool, head_match, &s);
	return s.volume_id;
}

void request_volume(struct request_match *r, struct node *n, const char *ref, struct incarnation own)
{
	struct node_why ignored;
	struct volume_ref v;
	const bool is_resolved = volume_resolve(n, ref, &v, &ignored) == 0;
	const struct fact_volume *f = is_resolved ? facts_volume(&n->meta->facts, &v.id) : NULL;
	request_reference(r, ref, is_resolved);
	if (is_resolved)
		request_origin(r, REQUEST_VOLUME, f ? INCARNATION_OF(f) : INCARNATION_OF(&v.local.volume),
			       own);
}

int request_snapshot(struct request_match *r, struct node *n, const struct uuid *volume_id, const char *ref,
		     struct incarnation own, struct node_snapshot *out, struct node_why *why)
{
	char id[UUID_TEXT_LEN + 1];
	char *whole = !volume_id || strchr(ref, '@') ? mem_strdup(ref)
						     : mem_printf("%s@%s", uuid_format(volume_id, id), ref);
	const int err = node_snapshot_get(n, whole, out, why);
	free(whole);
	request_reference(r, ref, !err);
	if (!err)
		request_origin(r, REQUEST_SOURCE, INCARNATION_OF(&out->info), own);
	return err;
}

bool snapshot_is_out_of_reach(const struct node *n, int err, const struct node_why *why)
{
	return err == OXE_NOENT || (err == OXE_NOTREADY && (uuid_is_nil(&why->elsewhere_id) ||
							    !node_is_alive(n, &why->elsewhere_id)));
}
