/*
 * backup_lock.c: the metastore as the lock of a target that has a single writer (repo_owner.h).
 *
 *     target-lock/owner               {"id"}: what such targets call this metastore. Never changed
 *     target-lock/REPOSITORY/INDEX    {"key", "staged"}: a claim
 *
 * They are read from the metastore itself, since a table that lags would only lose every swap. They are never deleted: a claim must still be
 * carried out if its target is removed and added again, and a swap in doubt must not find its key absent a second time.
 */
#include "control/backup/backup_impl.h"

#include "control/meta/meta.h"

#include <stdio.h>

#define OWNER_KEY "target-lock/owner"

/* *value is NULL and *revision 0 if there is no such key. */
static int value_get(struct node *n, const char *key, struct js **value, uint64_t *revision,
		     struct node_why *why)
{
	struct meta_list list;
	struct meta *m = node_meta_enter(n);
	*value = NULL;
	*revision = 0;
	if (!m)
		return node_meta_away(n, why);
	int err = meta_get(m, key, &list);
	node_meta_leave(n, err);
	if (err)
		return node_meta_away(n, why);
	if (list.count) {
		char cause[100];
		*revision = list.entries[0].mod_revision;
		if (js_parse(list.entries[0].value, list.entries[0].value_len_bytes, value, cause,
			     sizeof(cause)) != 0)
			*value = NULL;
	}
	meta_list_free(&list);
	return 0;
}

int target_owner_id(struct backups *b, struct uuid *id, struct node_why *why)
{
	struct js *value;
	uint64_t revision;
	int err = value_get(b->node, OWNER_KEY, &value, &revision, why);
	*id = document_uuid(value, "id");
	js_free(value);
	if (err || !uuid_is_nil(id))
		return err;
	*id = rt_random_uuid(node_rt(b->node));
	value = js_object();
	js_set_uuid(value, "id", id);
	err = node_meta_put(b->node, OWNER_KEY, document_encode(value), revision, OWNER_KEY, why);
	return err == OXE_DIFFERS ? target_owner_id(b, id, why) : err; /* another caller was first */
}

struct lock_call {
	struct node *node;
	char key[FACT_KEY_SIZE];
	struct repo_claim claim;
	struct node_why why;
};

static int get_run(void *arg)
{
	struct lock_call *c = arg;
	struct js *value;
	int err = value_get(c->node, c->key, &value, &c->claim.revision, &c->why);
	snprintf(c->claim.key, sizeof(c->claim.key), "%s", document_text(value, "key"));
	snprintf(c->claim.staged, sizeof(c->claim.staged), "%s", document_text(value, "staged"));
	js_free(value);
	if (!err && c->claim.revision && !(*c->claim.key && *c->claim.staged))
		return why_set(&c->why, OXE_IO, "the metastore's record %s is damaged", c->key);
	return err;
}

static int swap_run(void *arg)
{
	struct lock_call *c = arg;
	struct js *value = js_object();
	js_set_text(value, "key", c->claim.key);
	js_set_text(value, "staged", c->claim.staged);
	int err = node_meta_put(c->node, c->key, document_encode(value), c->claim.revision,
				"the target's lock", &c->why);
	return !err || err == OXE_DIFFERS || err == OXE_INDOUBT ? err : OXE_NOTREADY;
}

static int lock_call(struct open_target *t, int (*run)(void *arg), uint32_t index, struct repo_claim *claim,
		     struct objects_why *why)
{
	char id[UUID_TEXT_LEN + 1];
	struct lock_call c = {.node = t->backups->node, .claim = *claim};
	snprintf(c.key, sizeof(c.key), "target-lock/%s/%u", uuid_format(&t->public.target->id, id), index);
	int err = target_call_big(t->backups, run, &c);
	*claim = c.claim;
	return err ? objects_fail(why, err, "%s", c.why.message) : 0;
}

static int claim_get(void *ctx, uint32_t index, struct repo_claim *out, struct objects_why *why)
{
	*out = (struct repo_claim){0};
	return lock_call(ctx, get_run, index, out, why);
}

static int claim_swap(void *ctx, uint32_t index, const struct repo_claim *next, struct objects_why *why)
{
	struct repo_claim claim = *next;
	return lock_call(ctx, swap_run, index, &claim, why);
}

void target_lock_attach(struct open_target *t, const struct uuid *owner_id)
{
	t->lock = (struct repo_lock){*owner_id, claim_get, claim_swap, t};
	repo_lock_set(t->public.target, &t->lock);
}
