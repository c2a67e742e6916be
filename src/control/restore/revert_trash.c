/*
 * revert_trash.c: puts a volume's content into the trash before a revert discards it, and records which entry that is.
 *
 * The entry is a clone of a snapshot that is deleted again at once. So nothing is copied, the volume's own snapshots stay as they are, and
 * a revert to the latest of them is still instant. Snapshot and clone have fixed names, by which those that a crash has left are found.
 */
#include "control/restore/restore_impl.h"

#include "control/volume/trash.h"

#include <stdio.h>

#define LOOK_NS (30 * NS_PER_S)

/* One fiber at a time has a volume's. */
struct scaffold {
	struct list link;
	char volume[UUID_TEXT_LEN + 1], snapshot[UUID_TEXT_LEN + sizeof("@" REVERT_SNAPSHOT)];
	struct volume_spec clone;
};

/* NULL: another fiber has it. */
static struct scaffold *scaffold_take(struct restores *r, const struct uuid *volume_id)
{
	char id[UUID_TEXT_LEN + 1];
	struct scaffold *s;
	uuid_format(volume_id, id);
	list_for_each (s, &r->scaffolds, link)
		if (strcmp(s->volume, id) == 0)
			return NULL;
	s = mem_zalloc(sizeof(*s));
	memcpy(s->volume, id, sizeof(id));
	snprintf(s->snapshot, sizeof(s->snapshot), "%s@" REVERT_SNAPSHOT, id);
	revert_clone_name(volume_id, s->clone.name);
	list_add_tail(&r->scaffolds, &s->link);
	return s;
}

static void scaffold_release(struct scaffold *s)
{
	list_del(&s->link);
	free(s);
}

static int scaffold_remove(struct node *n, const struct scaffold *s, struct node_why *why)
{
	struct node_why ignored;
	(void)!node_volume_delete(n, s->clone.name, &ignored); /* it may have another primary by now */
	const int err = node_snapshot_delete(n, s->snapshot, why);
	return err == OXE_NOENT ? 0 : err;
}

static int entry_make(struct node *n, struct scaffold *s, const struct disposal *how, struct node_why *why)
{
	const struct uuid snapshot_id = rt_random_uuid(node_rt(n));
	struct node_volume *made = mem_alloc(sizeof(*made));
	struct node_snapshot snapshot;
	uint64_t pause_ns;
	bool created;
	s->clone.id = rt_random_uuid(node_rt(n));
	int err = node_snapshot_create(n, s->volume, &snapshot_id, REVERT_SNAPSHOT, &created, &pause_ns,
				       &snapshot, why);
	if (!err)
		err = node_volume_clone(n, s->snapshot, &s->clone, false, &created, made, why);
	free(made);
	return err ? err : node_volume_dispose(n, s->clone.name, how, why);
}

int revert_trash(struct restores *r, const struct volume_io *io, const struct uuid *entry_id,
		 struct node_why *why)
{
	struct disposal how = trash_disposal(r->node);
	struct node_why cause = {0};
	if (!how.keep_s)
		return 0;
	how.reverted_id = io->id;
	how.entry_id = uuid_is_nil(entry_id) ? how.entry_id : *entry_id;
	struct scaffold *s = scaffold_take(r, &how.reverted_id);
	if (!s)
		return why_set(why, OXE_NOTREADY, "volume \"%s\" is being reverted already", io->name);
	int err = scaffold_remove(r->node, s, why);
	const int failure = err ? 0 : entry_make(r->node, s, &how, &cause);
	if (!err)
		err = scaffold_remove(r->node, s, why);
	scaffold_release(s);
	if (err || failure)
		duty_wake(&r->tidying);
	if (err || !failure)
		return err;
	const bool stays = failure == OXE_NOSPC || failure == OXE_NOMEM || failure == OXE_CORRUPT;
	why_set(why, OXE_NOTREADY,
		"volume \"%s\" was not reverted, because its content could not be put into the trash: %.280s",
		io->name, cause.message);
	why_hint(why, "%sadd --purge to revert without that", stays ? "" : "try again, or ");
	why->reason = stays ? TRASH_FULL : NULL;
	return stays ? OXE_NOSPC : OXE_NOTREADY;
}

/* ---- which entry is of the latest revert ---- */

struct latest_revert latest_revert_next(struct node *n, const struct uuid *volume_id)
{
	struct volume_requests requests;
	node_volume_requests(n, volume_id, &requests);
	struct latest_revert change = {requests.undo_entry_id};
	const bool has_trash = node_facts(n) && trash_keep_s(node_facts(n));
	if (has_trash || !uuid_is_nil(&change.earlier_id))
		change.entry_id = rt_random_uuid(node_rt(n));
	return change;
}

static void latest_edit(struct volume_requests *r, const void *arg)
{
	const struct latest_revert *change = arg;
	if (uuid_equal(&r->undo_entry_id, &change->earlier_id))
		r->undo_entry_id = change->entry_id;
}

int latest_revert_set(struct node *n, const struct uuid *volume_id, struct latest_revert change,
		      struct node_why *why)
{
	if (uuid_equal(&change.earlier_id, &change.entry_id))
		return 0;
	const int err = node_volume_requests_edit(n, volume_id, latest_edit, &change, why);
	return err == OXE_DIFFERS ? OXE_NOTREADY : err;
}

/* ---- after a crash or a fail-over ---- */

static void leftover_remove(struct duty *d, const struct uuid *volume_id)
{
	struct node_why ignored;
	struct scaffold *s = scaffold_take(d->ctx, volume_id);
	if (!s)
		return;
	(void)scaffold_remove(d->node, s, &ignored); /* what stays is found again */
	scaffold_release(s);
}

static void leftovers_find(struct duty *d)
{
	struct id_list found = {0};
	if (trash_keep_s(node_facts(d->node)))
		revert_leftovers_list(d->node, &found);
	for (size_t i = 0; i < found.count; i++)
		duty_offer(d, &found.ids[i], 0);
	free(found.ids);
}

void revert_trash_start(struct restores *r)
{
	r->tidying = (struct duty){
		"revert-tidy",	   r, leftovers_find, leftover_remove, .news = NEWS_VOLUMES | NEWS_PLACEMENT,
		.rest_ns = LOOK_NS};
	duty_start(r->node, &r->tidying);
}
