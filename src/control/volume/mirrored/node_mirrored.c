/*
 * node_mirrored.c: what people ask of mirrored volumes, before it is done: which volume is meant, may it be done here and now, and how a record
 * is changed. What is asked is in mirrored_*.c. What is to be changed is changed on record first (facts.h); the keeper (node_mirror.c) makes it
 * so, here or on the node that is the volume's home.
 *
 * What its engine has to do is asked of the home alone: elsewhere the answer says where that is. And it is not asked of an engine that
 * does not serve: nobody waits inside a call for a disk that may never come back, but is told what it waits for.
 */
#include "control/volume/mirrored/mirrored.h"

#include "control/context/node_impl.h"

#include <stdio.h>

#define SERVE_WAIT_NS (15 * NS_PER_S)
#define PAUSE_NS      (3 * NS_PER_S) /* for which a call waits for an engine that does not serve */
#define LOOK_NS	      (2 * NS_PER_MS)
#define RECORD_TRIES  5

/* ---- finding --------------------------------------------------------------------------------------------------------------- */

/* Names of pools and of their volumes are each node's own. A pool that is not open may have one. */
static bool may_have_namesake(const struct node *n, const struct fact_volume *f)
{
	const struct node_pool *p;
	struct volume_info info;
	list_for_each (p, &n->pools->list, link) {
		if (strcmp(p->name, f->first_pool) != 0)
			continue;
		if (!pool_is_open(p) ||
		    (volume_find(p->pool, f->name, &info) == 0 && !uuid_equal(&info.id, &f->id)))
			return true;
	}
	return false;
}

/* "POOL/VOLUME", as it was called before it was adopted. */
static const struct fact_volume *by_first_pool(const struct node *n, const char *ref, const char *slash)
{
	size_t len_bytes = (size_t)(slash - ref);
	const struct fact_volume *f = facts_volume_named(&n->meta->facts, slash + 1);
	bool is_it = f && len_bytes > 0 && strlen(f->first_pool) == len_bytes &&
		     memcmp(f->first_pool, ref, len_bytes) == 0;
	return is_it && !may_have_namesake(n, f) ? f : NULL;
}

const struct fact_volume *mirrored_by_ref(const struct node *n, const char *ref)
{
	struct uuid id;
	const char *slash = strchr(ref, '/');
	if (slash) {
		const struct fact_volume *adopted = by_first_pool(n, ref, slash);
		return adopted ? adopted : mirrored_by_claim(n, ref);
	}
	const struct fact_volume *f = uuid_parse(ref, &id) == 0 ? facts_volume(&n->meta->facts, &id) : NULL;
	return f ? f : facts_volume_named(&n->meta->facts, ref);
}

/* A name without a pool means one thing: a mirrored volume's is made, and others beside it, so that it does; a pool that comes from
 * elsewhere may bring another. OXE_NOENT: it is not mirrored. */
int mirrored_find_ref(struct node *n, const char *ref, struct uuid *id, struct node_why *why)
{
	struct node_pool *p;
	struct volume_info info;
	const struct fact_volume *f = mirrored_by_ref(n, ref);
	if (!f)
		return OXE_NOENT;
	*id = f->id;
	list_for_each (p, &n->pools->list, link) {
		if (!pool_is_open(p) || strcmp(ref, f->name) != 0 || volume_find(p->pool, ref, &info) != 0 ||
		    uuid_equal(&info.id, id))
			continue;
		why_set(why, OXE_INVAL,
			"\"%s\" names both a replicated volume and a local volume in pool \"%s\"", ref,
			p->name);
		why_hint(why, "use %s/%s for the local volume, or the UUID of the replicated one", p->name,
			 ref);
		return OXE_INVAL;
	}
	return 0;
}

int mirrored_missing(struct node *n, const char *ref, struct node_why *why)
{
	struct found local;
	int err = find_volume(n, ref, &local, why);
	if (err)
		return err;
	why_set(why, OXE_INVAL, "\"%.100s\" is a local volume", ref);
	why_hint(why, "convert it to a replicated volume first: oxbow volume set %.100s --replicas N", ref);
	return OXE_INVAL;
}

/* ---- entering ------------------------------------------------------------------------------------------------------------------ */

int mirrored_elsewhere(struct node *n, const struct fact_volume *f, struct node_why *why)
{
	char name[NODE_NAME_SIZE];
	const struct fact_node *home = facts_node(&n->meta->facts, &f->home_id);
	why_set(why, OXE_NOTREADY, "the primary of volume \"%s\" is node %s", f->name,
		node_call(n, &f->home_id, name));
	why_hint(why,
		 "run the command on that node%s%s, or make this node the primary: oxbow volume move %s --to "
		 "%.60s",
		 home && home->address_count ? ", at " : "",
		 home && home->address_count ? home->addresses[0] : "", f->name, n->name);
	why->elsewhere_id = f->home_id;
	return OXE_NOTREADY;
}

int node_volume_is_elsewhere(struct node *n, const struct node_volume *v, struct node_why *why)
{
	const struct fact_volume *f = facts_volume(&n->meta->facts, &v->info.id);
	return f ? mirrored_elsewhere(n, f, why)
		 : why_set(why, OXE_NOENT, "volume \"%s\" was just deleted", v->info.name);
}

int mirrored_waits(struct node *n, const struct fact_volume *f, struct node_why *why)
{
	struct node_volume *out = mem_alloc(sizeof(*out));
	mirrored_info_fill(n, f, out);
	const struct node_condition *c = &out->mirror.condition;
	/* The messages of these go on from the volume's name, and say that it is unavailable or starting. */
	static const char *const reasons[] = {"VolumeWaits", "ReplicaStalled", "HostsRefused",
					      "MasterKeyMissing"};
	bool says_so = false;
	for (size_t i = 0; out->mirror.has_condition && i < ARRAY_COUNT(reasons); i++)
		says_so |= strcmp(c->reason, reasons[i]) == 0;
	why_set(why, OXE_NOTREADY, "volume \"%s\" %s%.380s", f->name,
		says_so ? "" : "is unavailable: ", out->mirror.has_condition ? c->message : "it is starting");
	why->reason = out->mirror.has_condition ? c->reason : NULL;
	if (out->mirror.has_condition && *c->hint)
		why_hint(why, "%s", c->hint);
	else
		why_hint(why, "see 'oxbow volume why %s'", f->name);
	free(out);
	return OXE_NOTREADY;
}

static bool serves(struct node *n, const struct uuid *id)
{
	struct mirror_status s;
	struct mirrored *v = mirrored_find(n, id);
	mirrored_start_hurry(n, id);
	if (!v || !v->mirror || facts_is_adopting(&n->meta->facts, id))
		return false;
	mirror_status(v->mirror, &s);
	if (!s.serves)
		mirror_wake(v->mirror); /* every caller waits for it */
	return s.serves;
}

int mirrored_engine_enter(struct node *n, const struct uuid *id, struct mirrored **out, struct node_why *why)
{
	struct uuid volume_id = *id;
	uint64_t deadline_ns = rt_now_ns(n->options.rt) + PAUSE_NS;
	const struct fact_volume *f;
	while ((f = facts_volume(&n->meta->facts, &volume_id)) && uuid_equal(&f->home_id, &n->id)) {
		if (serves(n, &volume_id)) {
			*out = mirrored_find(n, &volume_id);
			mirrored_hold(*out);
			return 0;
		}
		if (rt_now_ns(n->options.rt) >= node_meta_deadline_ns(n, deadline_ns))
			return mirrored_waits(n, f, why);
		fiber_sleep(LOOK_NS);
	}
	return f ? mirrored_elsewhere(n, f, why) : why_set(why, OXE_NOENT, "the volume was just deleted");
}

void mirrored_hold(struct mirrored *v)
{
	v->users++;
}

int mirrored_engine_leave(struct mirrored *v, int err)
{
	if (--v->users == 0)
		waitq_wake_all(&v->changed);
	return err;
}

int mirrored_serve_wait(struct node *n, const struct uuid *id, struct node_why *why)
{
	uint64_t deadline_ns = rt_now_ns(n->options.rt) + SERVE_WAIT_NS;
	/* The metastore may have stored the record, and been cut off before its watch brought that here. */
	if (!facts_volume(&n->meta->facts, id)) {
		why_set(why, OXE_NOTREADY,
			"the volume was stored in the metastore, but this node has not read it back");
		why_hint(why, "see 'oxbow ready' on this node, and 'oxbow volume list' on another");
		return OXE_NOTREADY;
	}
	for (;;) {
		/* Asked once for each decision: the engine runs on another thread, and pauses for every snapshot and change of replicas. */
		const bool is_served = serves(n, id);
		const struct fact_volume *f = facts_volume(&n->meta->facts, id);
		const struct mirrored *v = mirrored_find(n, id);
		const bool is_ours = f && uuid_equal(&f->home_id, &n->id);
		const bool gives_up = !is_ours || (v && v->has_condition && v->failures > 3) ||
				      rt_now_ns(n->options.rt) >= node_meta_deadline_ns(n, deadline_ns);
		/* Until the record says that it is created, its origin's snapshot cannot be deleted. */
		if (is_served && (gives_up || f->state != FACT_CREATING))
			return 0;
		if (!f)
			return why_set(why, OXE_NOENT, "the volume was just deleted");
		if (gives_up)
			return is_ours ? mirrored_waits(n, f, why) : mirrored_elsewhere(n, f, why);
		fiber_sleep(LOOK_NS);
	}
}

int mirrored_engine_said(struct node_why *why, int err, const char *name, const char *what)
{
	why_failed(why, err, "cannot %s \"%s\"", what, name);
	if (err == OXE_FENCED || err == OXE_SHUTDOWN)
		why_hint(why, "this node just stopped serving it; see 'oxbow volume show %s'", name);
	return err == OXE_FENCED ? OXE_NOTREADY : err;
}

/* ---- the record ------------------------------------------------------------------------------------------------------------------ */

int mirrored_record_edit(struct node *n, const struct uuid *id,
			 int (*edit)(struct fact_volume *f, const void *arg, struct node_why *why),
			 const void *arg, struct node_why *why)
{
	int err = OXE_DIFFERS;
	for (unsigned i = 0; err == OXE_DIFFERS && i < RECORD_TRIES; i++) {
		const struct fact_volume *f = facts_volume(&n->meta->facts, id);
		if (!f)
			return why_set(why, OXE_NOENT, "the volume was just deleted");
		struct fact_volume next = *f;
		err = edit(&next, arg, why);
		if (!err)
			err = node_volume_record_swap(n, &next, why);
	}
	return err;
}
