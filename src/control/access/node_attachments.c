/* node_attachments.c: see node_attachments.h. */
#include "control/access/access.h"

#include "base/log.h"
#include "control/access/node_lease_impl.h"
#include "control/context/node_impl.h"
#include "control/record/labels.h"

#include <stdio.h>

/* An idle host asks again at once, and one that is at work every second. */
#define SILENCE_NS (10 * NS_PER_S)

struct told {
	struct list link;
	struct hnode by_id;
	struct uuid volume_id;
	uint64_t condition_since_wall_ns;
	struct node_attachment_told is;
};

static struct told *told_find(const struct node *n, const struct uuid *volume_id)
{
	uint64_t hash = uuid_hash(volume_id);
	for (struct hnode *h = htab_first(&n->access->attachments.by_id, hash); h; h = htab_next(h)) {
		struct told *t = container_of(h, struct told, by_id);
		if (uuid_equal(&t->volume_id, volume_id))
			return t;
	}
	return NULL;
}

/* ---- what is wanted ---------------------------------------------------------------------------------------------------------- */

static int only_here(const struct node *n, const struct volume_ref *v, struct node_why *why)
{
	char name[NODE_NAME_SIZE];
	why_set(why, OXE_INVAL, "\"%s\" is a local volume, so --on can name only its own node, %s", v->name,
		node_call(n, &n->id, name));
	why_hint(why, "run 'oxbow attach UUID --at HOST:PORT' on the other host, or replicate the volume "
		      "with 'oxbow volume set --replicas N'");
	return OXE_INVAL;
}

/* Fills the volume's id and name. */
static int volume_seek(struct node *n, const char *ref, struct fact_attachment *a, struct node_why *why)
{
	struct volume_ref v;
	int err = volume_resolve(n, ref, &v, why);
	if (err)
		return err;
	a->volume_id = v.id;
	snprintf(a->volume, sizeof(a->volume), "%s", v.full_name);
	return v.ops->is_cluster_wide || uuid_equal(&a->node_id, &n->id) ? 0 : only_here(n, &v, why);
}

static int want_record(struct node *n, const struct fact_attachment *a, bool *created, struct node_why *why)
{
	char key[FACT_KEY_SIZE];
	*created = !facts_attachment(&n->meta->facts, &a->volume_id, &a->node_id);
	if (!*created)
		return 0;
	fact_attachment_key(key, &a->volume_id, &a->node_id);
	int err = node_meta_put(n, key, fact_attachment_value(a), 0, "the attachment", why);
	if (err != OXE_DIFFERS || !facts_attachment(&n->meta->facts, &a->volume_id, &a->node_id))
		return err;
	*created = false; /* somebody else wanted the same at the same moment */
	return 0;
}

/* The lease comes first, so that of two who ask at once only one leaves a record. */
static int want_with_lease(struct node *n, const struct fact_attachment *a, bool *created,
			   struct node_why *why)
{
	char node[UUID_TEXT_LEN + 1];
	struct lease_holder granted;
	struct node_why ignored;
	const struct fact_attachment *was = facts_attachment(&n->meta->facts, &a->volume_id, &a->node_id);
	const struct lease *l = node_lease(n, &a->volume_id);
	if (was && was->is_exclusive != a->is_exclusive) {
		why_set(why, OXE_EXISTS, "%s is already attached to that node without --exclusive",
			a->volume);
		why_hint(why, "detach it first");
		return OXE_EXISTS;
	}
	if (!a->is_exclusive) {
		bool is_anothers = lease_is_exclusive(l) && !uuid_equal(&l->holders[0].node_id, &a->node_id);
		int err = is_anothers && !was ? lease_held_check(n, &a->volume_id, a->volume, why) : 0;
		return err ? err : want_record(n, a, created, why);
	}
	bool is_new = !was;
	uuid_format(&a->node_id, node);
	int err = node_lease_acquire(n, &a->volume_id, node, false,
				     &(struct lease_request){.holder.is_assigned = true}, &granted, why);
	if (err)
		return err;
	err = want_record(n, a, created, why);
	if (err && is_new)
		(void)!node_lease_release(n, &a->volume_id, LEASE_UNASSIGNED, node, &ignored);
	return err;
}

int node_attachment_want(struct node *n, const char *volume_ref, const char *node_ref, bool is_exclusive,
			 bool *created, struct node_attachment *out, struct node_why *why)
{
	struct fact_attachment a = {.is_exclusive = is_exclusive};
	int err = n->meta->is_known ? node_resolve(n, node_ref, &a.node_id, why) : node_meta_away(n, why);
	if (!err)
		err = volume_seek(n, volume_ref, &a, why);
	if (!err)
		err = volume_attach_check(n, &a.volume_id, a.volume, why);
	if (!err && !facts_attachment(&n->meta->facts, &a.volume_id, &a.node_id))
		err = superseded_check(n, &a.volume_id, why);
	if (err)
		return err;
	const struct fact_attachment *was = facts_attachment(&n->meta->facts, &a.volume_id, &a.node_id);
	a.is_exclusive |= was ? was->is_exclusive : !labels_declare_shared(labels_of(n, &a.volume_id));
	err = want_with_lease(n, &a, created, why);
	if (err)
		return err;
	if (*created)
		LOG_INFO("attachment.wanted", "attachment requested", F_UUID("volume", &a.volume_id),
			 F_STR("volume_name", a.volume), F_UUID("node", &a.node_id));
	*out = (struct node_attachment){.volume_id = a.volume_id,
					.node_id = a.node_id}; /* unwanted already? */
	(void)!node_attachment_get(n, &(struct node_attachment_id){a.volume_id, a.node_id}, out);
	return 0;
}

/* What it is called may have changed, or it may be gone: it is still on record as it was called then. A name that another volume has taken means that one. */
static const struct fact_attachment *wanted_find(const struct node *n, const struct uuid *volume_id,
						 const char *ref, const struct uuid *node_id)
{
	const struct fact_attachment *a;
	list_for_each (a, &n->meta->facts.attachments, link) {
		if (uuid_equal(&a->node_id, node_id) &&
		    (uuid_is_nil(volume_id) ? strcmp(a->volume, ref) == 0
					    : uuid_equal(&a->volume_id, volume_id)))
			return a;
	}
	return NULL;
}

int node_attachment_unwant(struct node *n, const char *volume_ref, const char *node_ref, struct node_why *why)
{
	char key[FACT_KEY_SIZE];
	struct fact_attachment sought = {0};
	int err =
		n->meta->is_known ? node_resolve(n, node_ref, &sought.node_id, why) : node_meta_away(n, why);
	if (err)
		return err;
	struct uuid node_id = sought.node_id;
	sought.node_id = n->id; /* wherever it lies, it may be unwanted */
	err = volume_seek(n, volume_ref, &sought, why);
	if (err)
		(void)!uuid_parse(volume_ref, &sought.volume_id);
	const struct fact_attachment *a = wanted_find(n, &sought.volume_id, volume_ref, &node_id);
	if (!a)
		return err;
	sought = *a;
	if (sought.is_exclusive) {
		char node[UUID_TEXT_LEN + 1];
		err = node_lease_release(n, &sought.volume_id, LEASE_UNASSIGNED, uuid_format(&node_id, node),
					 why);
		if (err && err != OXE_NOENT)
			return err;
	}
	fact_attachment_key(key, &sought.volume_id, &sought.node_id);
	err = node_meta_put(n, key, NULL, sought.revision, "the attachment", why);
	if (!err)
		LOG_INFO("attachment.unwanted", "attachment request withdrawn",
			 F_UUID("volume", &sought.volume_id), F_STR("volume_name", sought.volume),
			 F_UUID("node", &sought.node_id));
	return err;
}

int attachment_wanted_check(const struct node *n, const struct uuid *volume_id, const char *name,
			    struct node_why *why)
{
	char node[NODE_NAME_SIZE];
	const struct fact_attachment *a = facts_attachment(&n->meta->facts, volume_id, NULL);
	if (!a)
		return 0;
	node_call(n, &a->node_id, node);
	why_set(why, OXE_BUSY, "node %s has an attachment request for volume \"%s\"", node, name);
	why_hint(why, "run 'oxbow detach %s --on %s' first", name, node);
	return OXE_BUSY;
}

/* ---- what there is --------------------------------------------------------------------------------------------------------------- */

static void condition_say(struct node_attachment *a, const char *reason, uint64_t since_wall_ns)
{
	a->has_condition = true;
	a->condition.reason = reason;
	a->condition.since_wall_ns = since_wall_ns;
}

static bool host_is_silent(const struct node *n)
{
	return !n->access->attachments.asking &&
	       rt_now_ns(n->options.rt) > n->access->attachments.heard_ns + SILENCE_NS;
}

/* Of this node's. */
static void told_fill(const struct node *n, const struct told *t, struct node_attachment *a)
{
	a->is_told = t != NULL;
	if (t)
		a->told = t->is;
	if (t && *t->is.message) {
		condition_say(a, a->is_wanted ? "NotAttached" : "NotDetached", t->condition_since_wall_ns);
		snprintf(a->condition.message, sizeof(a->condition.message), "%s", t->is.message);
		snprintf(a->condition.hint, sizeof(a->condition.hint), "%s", t->is.hint);
	} else if (a->is_wanted && !a->told.is_attached && host_is_silent(n)) {
		condition_say(a, "NobodyAttaches", 0);
		snprintf(a->condition.message, sizeof(a->condition.message),
			 "the attachment service is not running on node %s", a->node_name);
		snprintf(a->condition.hint, sizeof(a->condition.hint),
			 "run as root on that node: systemctl enable --now oxbow-attachments");
	}
}

static void elsewhere_fill(struct node_attachment *a)
{
	condition_say(a, "NodeAway", 0);
	snprintf(a->condition.message, sizeof(a->condition.message),
		 "node %s, where the volume should be attached, is unreachable", a->node_name);
	snprintf(a->condition.hint, sizeof(a->condition.hint),
		 "'oxbow node list' shows which nodes are online");
}

static const char *name_now(const struct node *n, const struct fact_attachment *f, const struct told *t)
{
	const struct fact_volume *v = f ? facts_volume(&n->meta->facts, &f->volume_id) : NULL;
	return v ? v->name : f ? f->volume : t->is.volume;
}

bool node_attachment_get(const struct node *n, const struct node_attachment_id *id,
			 struct node_attachment *out)
{
	bool is_here = uuid_equal(&id->node_id, &n->id);
	const struct fact_attachment *f = facts_attachment(&n->meta->facts, &id->volume_id, &id->node_id);
	const struct told *t = is_here ? told_find(n, &id->volume_id) : NULL;
	if (!f && !t)
		return false;
	*out = (struct node_attachment){.volume_id = id->volume_id,
					.node_id = id->node_id,
					.is_wanted = f != NULL,
					.is_exclusive = f && f->is_exclusive,
					.is_here = is_here};
	snprintf(out->volume, sizeof(out->volume), "%s", name_now(n, f, t));
	node_call(n, &id->node_id, out->node_name);
	if (is_here)
		told_fill(n, t, out);
	else
		elsewhere_fill(out);
	return true;
}

size_t node_attachment_ids(const struct node *n, struct node_attachment_id **out)
{
	const struct fact_attachment *f;
	const struct told *t;
	size_t count = 0, most = 0;
	list_for_each (f, &n->meta->facts.attachments, link)
		most++;
	list_for_each (t, &n->access->attachments.told, link)
		most++;
	*out = mem_alloc((most + 1) * sizeof(**out));
	list_for_each (f, &n->meta->facts.attachments, link)
		(*out)[count++] = (struct node_attachment_id){f->volume_id, f->node_id};
	list_for_each (t, &n->access->attachments.told, link) {
		if (!facts_attachment(&n->meta->facts, &t->volume_id, &n->id))
			(*out)[count++] = (struct node_attachment_id){t->volume_id, n->id};
	}
	return count;
}

/* ---- the host asks and tells ------------------------------------------------------------------------------------------------------ */

void attachments_init(struct node *n)
{
	list_init(&n->access->attachments.told);
	n->access->attachments.heard_ns = rt_now_ns(n->options.rt); /* it has yet to ask */
}

void attachments_hear(struct node *n, uint64_t revision)
{
	n->access->attachments.revision =
		revision + 1; /* an empty metastore's is 0, which means "do not wait" */
}

static void told_drop(struct node *n, struct told *t)
{
	list_del(&t->link);
	htab_remove(&n->access->attachments.by_id, &t->by_id);
	free(t);
}

void attachments_free(struct node *n)
{
	while (!list_empty(&n->access->attachments.told))
		told_drop(n, list_first(&n->access->attachments.told, struct told, link));
	htab_free(&n->access->attachments.by_id);
}

int node_attachment_wait(struct node *n, uint64_t after, uint64_t deadline_ns, uint64_t *now,
			 struct node_why *why)
{
	n->access->attachments.asking++;
	while (!n->meta->leaving && (!n->meta->is_known || n->access->attachments.revision == after)) {
		if (!after || !waitq_wait_until(&n->meta->facts_changed, deadline_ns))
			break;
	}
	n->access->attachments.asking--;
	n->access->attachments.heard_ns = rt_now_ns(n->options.rt);
	*now = n->access->attachments.revision;
	return n->meta->is_known ? 0 : node_meta_away(n, why);
}

static void told_log(const struct told *t, bool was_attached)
{
	if (t->is.is_attached && !was_attached)
		LOG_INFO("attachment.attached", "volume attached on this host",
			 F_UUID("volume", &t->volume_id), F_STR("volume_name", t->is.volume),
			 F_STR("device", t->is.device));
	if (*t->is.message)
		LOG_WARN("attachment.waits", t->is.message, F_UUID("volume", &t->volume_id),
			 F_STR("volume_name", t->is.volume));
}

void node_attachment_tell(struct node *n, const struct uuid *volume_id,
			  const struct node_attachment_told *told, bool is_new)
{
	struct told *t = told_find(n, volume_id);
	if (!t) {
		t = mem_zalloc(sizeof(*t));
		t->volume_id = *volume_id;
		list_add_tail(&n->access->attachments.told, &t->link);
		htab_insert(&n->access->attachments.by_id, &t->by_id, uuid_hash(volume_id));
	}
	if (!*t->is.message)
		t->condition_since_wall_ns = rt_wall_ns(n->options.rt);
	bool was_attached = t->is.is_attached;
	t->is = *told;
	if (is_new)
		told_log(t, was_attached);
}

void node_attachment_forget(struct node *n, const struct uuid *volume_id, bool is_new)
{
	struct told *t = told_find(n, volume_id);
	if (t && is_new)
		LOG_INFO("attachment.detached", "volume detached from this host", F_UUID("volume", volume_id),
			 F_STR("volume_name", t->is.volume));
	if (t)
		told_drop(n, t);
}
