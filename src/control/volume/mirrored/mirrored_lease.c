/*
 * mirrored_lease.c: the replicas' copy of a volume's lease, by which a revoked host stays out after a metastore restore (V13).
 *
 *   - The lease is in the record that every replica keeps. No host gets a token before every in-sync replica has that.
 *   - A new engine reads the records before it serves or overwrites one. If a replica knows more than this node, the engine is stopped, because
 *     writes of a revoked host may be waiting in it. The next one starts with the merged lease.
 */
#include "control/volume/mirrored/mirrored.h"

#include "control/context/node_impl.h"
#include "control/record/document.h"

#define WAIT_NS	    (10 * NS_PER_S)
#define POLL_MAX_NS (50 * NS_PER_MS)

bool mirrored_lease_accepts(const struct node *n, const struct keepsake *kept)
{
	struct mirrored *v = mirrored_find(n, &kept->view.volume_id);
	struct js *record = js_load((const char *)kept->record, kept->record_bytes);
	struct lease *known = mem_alloc(sizeof(*known)), *theirs = mem_alloc(sizeof(*theirs));
	/* An earlier volume may have had the same id. */
	bool is_news = v && document_u64(record, "created_wall_ns") >= v->key.created_wall_ns &&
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
	free(v->later_lease); /* the next engine is shown that replica again */
	v->later_lease = theirs;
	mirrored_poke(v);
	return false;
}

void mirrored_lease_learn(struct mirrored *v)
{
	if (v->later_lease)
		v->node->signals->lease_learn(v->node, &v->id, v->later_lease);
	free(v->later_lease);
	v->later_lease = NULL;
}

int mirrored_lease_wait(struct node *n, const struct uuid *id, struct node_why *why)
{
	const uint64_t deadline_ns = rt_now_ns(n->options.rt) + WAIT_NS;
	for (unsigned tries = 0;; tries++) {
		const struct fact_volume *f = facts_volume(&n->meta->facts, id);
		struct mirrored *v = mirrored_find(n, id);
		if (!f || f->state != FACT_LIVE)
			return 0;
		if (!uuid_equal(&f->home_id, &n->id))
			return mirrored_elsewhere(n, f, why);
		if (v && v->mirror && mirrored_record_keep(v, f) && mirror_record_hurry(v->mirror))
			return 0;
		if (rt_now_ns(n->options.rt) >= node_meta_deadline_ns(n, deadline_ns) || node_is_stopping(n))
			return mirrored_waits(n, f, why);
		fiber_sleep(rt_backoff_ns(n->options.rt, NS_PER_MS, POLL_MAX_NS, tries));
	}
}
