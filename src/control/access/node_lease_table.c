/*
 * node_lease_table.c: the leases that this node enforces.
 *
 * The metastore has the lease of every volume. The node that serves a volume also keeps a copy, in memory and in its
 * data directory, and replicas keep one for the next primary (replicated/parts/decided.h). It enforces what follows from all of
 * them (lease_merge). So a local volume is protected before the metastore has been reached, and a metastore that is
 * restored from a backup does not readmit a revoked host.
 *
 * While the metastore is away, those copies take its place: for any change of a local volume's lease, which no other node decides, and for a
 * replicated volume's routine changes. These count once every in-sync replica has them, which a deposed primary cannot achieve, and which its
 * successor reads before it serves. The metastore is then behind, as after a restore, and is repaired in the same way.
 *
 * V13 rests on these rules for each change, which lease_store asserts:
 *
 *   - A node makes one change at a time, and decides it on the lease that it knows at that moment.
 *   - The serial rises by one. It stays only when a known lease is written back to a restored metastore.
 *   - The generation never falls, and every new host has a later one than the lease had, so a revoked token never returns.
 *   - A holder never becomes the incoming host.
 */
#include "control/access/access.h"

#include "base/log.h"
#include "control/access/node_lease_impl.h"
#include "control/context/node_impl.h"
#include "control/record/facts_value.h"

#include <stdio.h>

#define FILE_FORMAT	   1
#define REFRESH_NS	   (2 * NS_PER_S)
#define REPAIR_RETRY_NS	   NS_PER_S
#define HAND_OVER_RETRY_NS (200 * NS_PER_MS)

struct served_lease {
	struct list link;
	struct hnode by_id;
	struct uuid volume_id;
	struct lease lease;
	bool is_local;	      /* the volume is in a pool here, and the metastore does not list it */
	bool is_ahead;	      /* it was changed without the metastore, which has not been told yet */
	bool is_unkept;	      /* nor are the replicas known to have that change, so nobody relies on it */
	uint64_t active_ns;   /* when a holder was last connected, or asked for it */
	uint64_t told_serial; /* of the lease with which a request for a grant was last answered */
	/* A host that was incoming writes only once the replicas know that it is the holder. */
	struct uuid handed_token; /* the last of which they are known to */
	uint64_t hand_over_ns;	  /* no attempt begins before this; UINT64_MAX while one runs */
	struct uuid failed_token; /* the last for which a failed attempt was logged */
};

static struct served_lease *served_find(const struct node *n, const struct uuid *volume_id)
{
	for (struct hnode *h = htab_first(&n->access->leases.by_id, uuid_hash(volume_id)); h;
	     h = htab_next(h)) {
		struct served_lease *s = container_of(h, struct served_lease, by_id);
		if (uuid_equal(&s->volume_id, volume_id))
			return s;
	}
	return NULL;
}

static struct served_lease *served_put(struct node *n, const struct uuid *volume_id, const struct lease *l)
{
	struct served_lease *s = served_find(n, volume_id);
	if (!s) {
		s = mem_zalloc(sizeof(*s));
		s->volume_id = *volume_id;
		list_add_tail(&n->access->leases.served, &s->link);
		htab_insert(&n->access->leases.by_id, &s->by_id, uuid_hash(volume_id));
	}
	lease_merge(&s->lease, l);
	s->is_local = !facts_volume(&n->meta->facts, volume_id);
	return s;
}

static void served_drop(struct node *n, struct served_lease *s)
{
	list_del(&s->link);
	htab_remove(&n->access->leases.by_id, &s->by_id);
	free(s);
}

bool lease_is_served_here(const struct node *n, const struct uuid *volume_id)
{
	const struct fact_volume *f = facts_volume(&n->meta->facts, volume_id);
	return !f || uuid_equal(&f->home_id, &n->id);
}

const struct lease *node_lease(struct node *n, const struct uuid *volume_id)
{
	static const struct lease never_held;
	const struct fact_lease *stored = facts_lease(&n->meta->facts, volume_id);
	if (!lease_is_served_here(n, volume_id))
		return stored ? &stored->lease : &never_held;
	const struct served_lease *s =
		stored ? served_put(n, volume_id, &stored->lease) : served_find(n, volume_id);
	return s ? &s->lease : &never_held;
}

uint64_t lease_idle_ns(const struct node *n, const struct uuid *volume_id)
{
	const struct fact_volume *f = facts_volume(&n->meta->facts, volume_id);
	const struct served_lease *s = served_find(n, volume_id);
	uint64_t since_ns =
		u64_max(n->meta->facts.known_ns, u64_max(f ? f->home_ns : 0, s ? s->active_ns : 0));
	return rt_now_ns(n->options.rt) - u64_min(since_ns, rt_now_ns(n->options.rt));
}

void lease_touch(struct node *n, const struct uuid *volume_id)
{
	struct served_lease *s = served_find(n, volume_id);
	if (s)
		s->active_ns = rt_now_ns(n->options.rt);
}

void lease_tell(struct node *n, const struct uuid *volume_id)
{
	struct served_lease *s = served_find(n, volume_id);
	if (s)
		s->told_serial = s->lease.serial;
}

bool lease_was_told(const struct node *n, const struct uuid *volume_id)
{
	const struct served_lease *s = served_find(n, volume_id);
	return s && s->told_serial == s->lease.serial;
}

/* ---- the copy in the data directory ------------------------------------------------------------------------------------ */

void lease_table_save(struct node *n)
{
	const struct node_platform *platform = &n->options.platform;
	const struct served_lease *s;
	if (!platform->leases_save)
		return;
	fmutex_lock(&n->access->leases.saving);
	struct js *file = js_object(), *list = js_array();
	list_for_each (s, &n->access->leases.served, link) {
		struct js *o = js_object();
		js_set_uuid(o, "volume", &s->volume_id);
		js_set_bool(o, "is_local", s->is_local);
		lease_encode(&s->lease, o);
		js_push(list, o);
	}
	js_set_u64(file, "format", FILE_FORMAT);
	js_set(file, "leases", list);
	js_set(file, "users", lease_users_encode(n));
	if (js_length(n->access->leases.superseded))
		js_set_also(file, "superseded", n->access->leases.superseded);
	char *text = js_print(file, false);
	js_free(file);
	int err = platform->leases_save(platform->ctx, text);
	fmutex_unlock(&n->access->leases.saving);
	free(text);
	if (err)
		LOG_ERROR("lease.unsaved", "cannot save the leases in the data directory", F_ERR(err));
}

static int table_load(struct node *n)
{
	const struct node_platform *platform = &n->options.platform;
	char *text = NULL;
	uint64_t format = 0;
	int err = platform->leases_load ? platform->leases_load(platform->ctx, &text) : OXE_NOENT;
	if (err)
		return err == OXE_NOENT ? 0 : err;
	struct js *file = js_load(text, strlen(text));
	const struct js *list = js_get(file, "leases");
	if (!js_u64(js_get(file, "format"), &format) || format != FILE_FORMAT)
		err = format ? OXE_VERSION : OXE_CORRUPT;
	for (size_t i = 0; !err && i < js_length(list); i++) {
		const char *volume = js_text(js_get(js_at(list, i), "volume"));
		struct uuid id;
		struct lease l;
		if (!volume || uuid_parse(volume, &id) || lease_decode(js_at(list, i), &l)) {
			err = OXE_CORRUPT;
			break;
		}
		struct served_lease *s = served_put(n, &id, &l);
		s->is_local = js_true(js_get(js_at(list, i), "is_local"));
		s->active_ns = rt_now_ns(n->options.rt); /* its hosts get the time to reconnect */
	}
	if (!err)
		err = lease_users_decode(n, js_get(file, "users"));
	if (js_is_object(js_get(file, "superseded")))
		n->access->leases.superseded = js_copy(js_get(file, "superseded"));
	js_free(file);
	free(text);
	return err;
}

/* ---- the metastore ------------------------------------------------------------------------------------------------------ */

int node_lease_refresh(struct node *n, const struct uuid *volume_id, struct node_why *why)
{
	char key[FACT_KEY_SIZE];
	uint64_t revision;
	if (!n->meta->is_known)
		return node_meta_away(n, why);
	fact_key(key, "lease", volume_id);
	const int err = node_meta_key_revision(n, key, &revision, why);
	if (err)
		return err;
	if (revision)
		node_facts_wait(n, revision - 1, rt_now_ns(n->options.rt) + REFRESH_NS);
	return n->meta->revision >= revision ? 0 : node_meta_away(n, why);
}

struct uuid node_lease_unleased_token(struct node *n, const struct uuid *volume_id)
{
	return lease_token_make_unleased(node_lease(n, volume_id)->generation);
}

static bool lease_follows(const struct lease *next, const struct lease *known)
{
	bool is_written_back = next->serial == known->serial;
	if (is_written_back ? next->count != known->count || next->generation != known->generation
			    : next->serial != known->serial + 1 || next->generation < known->generation)
		return false;
	lease_for_each (i, next) {
		const struct uuid *token = &lease_host(next, i)->token;
		if (lease_index_of(known, token) > LEASE_INCOMING &&
		    (is_written_back || lease_token_generation(token) <= known->generation))
			return false;
	}
	return !lease_holder_of(known, &next->incoming.token);
}

static int lease_commit(struct node *n, const struct uuid *volume_id, const struct lease *next,
			struct node_why *why)
{
	char lease_key[FACT_KEY_SIZE], volume_key[FACT_KEY_SIZE];
	const struct fact_lease *stored = facts_lease(&n->meta->facts, volume_id);
	const struct fact_volume *f = facts_volume(&n->meta->facts, volume_id);
	char *value = fact_lease_value(next);
	fact_key(lease_key, "lease", volume_id);
	fact_key(volume_key, "volume", volume_id);
	/* V13: with the volume's record compared, a node that is no longer the primary grants nothing, and a new primary has
	 * seen every grant that its predecessor made. */
	const struct meta_compare compares[] = {
		{.key = lease_key, .mod_revision = stored ? stored->revision : 0},
		{.key = volume_key, .mod_revision = f ? f->revision : 0}};
	const struct meta_write write = {.key = lease_key, .value = value, .value_len_bytes = strlen(value)};
	const struct meta_txn txn = {.compares = compares,
				     .compare_count = ARRAY_COUNT(compares),
				     .writes = &write,
				     .write_count = 1};
	int err = node_meta_commit(n, &txn, "the volume's lease", why);
	free(value);
	if (err || !lease_is_served_here(n, volume_id))
		return err;
	struct served_lease *s = served_put(n, volume_id, next);
	s->is_ahead = s->is_unkept = false;
	engines_lease_changed(n->options.engines, volume_id);
	lease_table_save(n); /* it is logged, and the metastore has the lease */
	return 0;
}

void lease_forget_local(struct node *n, const struct uuid *volume_id)
{
	char key[FACT_KEY_SIZE];
	struct node_why why;
	struct served_lease *s = served_find(n, volume_id);
	if (s) {
		served_drop(n, s);
		lease_table_save(n);
	}
	const struct fact_lease *stored = facts_lease(&n->meta->facts, volume_id);
	fact_key(key, "lease", volume_id);
	if (stored && node_meta_put(n, key, NULL, stored->revision, "the volume's lease", &why))
		LOG_WARN("lease.left_behind", why.message, F_UUID("volume", volume_id));
}

static bool is_behind(const struct node *n, const struct served_lease *s)
{
	const struct fact_lease *stored = facts_lease(&n->meta->facts, &s->volume_id);
	return !stored || stored->lease.serial < s->lease.serial;
}

/* False: a lease could not be written back. */
static bool repair(struct node *n)
{
	struct id_list behind = {0};
	bool has_failed = false;
	struct node_why why;
	const struct served_lease *s;
	fmutex_lock(&n->access->leases.changing);
	list_for_each (s, &n->access->leases.served, link)
		if (is_behind(n, s))
			id_push(&behind, &s->volume_id);
	for (size_t i = 0; i < behind.count && !n->meta->leaving; i++) {
		s = served_find(n, &behind.ids[i]);
		if (!s || !is_behind(n, s) || !lease_is_served_here(n, &behind.ids[i]))
			continue;
		struct lease known = *node_lease(n, &behind.ids[i]);
		const bool is_expected = s->is_ahead;
		int err = lease_commit(n, &behind.ids[i], &known, &why);
		if (!is_expected)
			LOG_WARN("lease.restored",
				 "the metastore had an older lease than this node; the newer one is enforced "
				 "and "
				 "written back",
				 F_UUID("volume", &behind.ids[i]), F_U64("generation", known.generation),
				 F_ERR(err));
		has_failed |= err != 0;
	}
	fmutex_unlock(&n->access->leases.changing);
	free(behind.ids);
	return !has_failed;
}

static void repair_main(void *arg)
{
	struct node *n = arg;
	while (!repair(n) && !n->meta->leaving) {
		n->access->leases.repairs_waiting++;
		do
			node_facts_wait(n, UINT64_MAX, rt_now_ns(n->options.rt) + REPAIR_RETRY_NS);
		while (!node_meta_is_usable(n) && !n->meta->leaving);
		n->access->leases.repairs_waiting--;
	}
	group_done(&n->keepers);
}

static void repair_start(struct node *n)
{
	if (n->access->leases.repairs_waiting)
		return;
	group_add(&n->keepers, 1);
	fiber_spawn_big(n->options.rt, "lease-repair", repair_main, n);
}

/* ---- a change, with the metastore or without ---- */

static bool is_in_a_pool_here(struct node *n, const struct uuid *volume_id)
{
	char id[UUID_TEXT_LEN + 1];
	struct volume_ref v;
	return volume_resolve(n, uuid_format(volume_id, id), &v, &(struct node_why){0}) == 0 &&
	       !v.ops->is_cluster_wide;
}

static bool can_do_without_metastore(struct node *n, const struct uuid *volume_id, enum lease_change kind)
{
	return facts_volume(&n->meta->facts, volume_id) ? kind == LEASE_CHANGE_ROUTINE
							: is_in_a_pool_here(n, volume_id);
}

int lease_change_prepare(struct node *n, const struct uuid *volume_id, enum lease_change kind,
			 struct node_why *why)
{
	const struct node_why before = *why;
	const int err = node_lease_refresh(n, volume_id, why);
	if (!err || !can_do_without_metastore(n, volume_id, kind))
		return err;
	*why = before;
	return 0;
}

int lease_store(struct node *n, const struct uuid *volume_id, const struct lease *next,
		enum lease_change kind, struct node_why *why)
{
	assert(n->access->leases.changing.holder);
	assert(lease_follows(next, node_lease(n, volume_id))); /* V13 */
	const struct node_why before = *why;
	const uint64_t serial = node_lease(n, volume_id)->serial;
	const bool is_tried = node_meta_is_usable(n) || !can_do_without_metastore(n, volume_id, kind);
	const int err = is_tried ? lease_commit(n, volume_id, next, why) : node_meta_away(n, why);
	if (!err || err == OXE_DIFFERS || !lease_is_served_here(n, volume_id) || n->meta->leaving ||
	    !can_do_without_metastore(n, volume_id, kind))
		return err;
	if (node_lease(n, volume_id)->serial != serial)
		return OXE_DIFFERS;
	*why = before;
	struct served_lease *s = served_put(n, volume_id, next);
	s->is_ahead = true;
	s->is_unkept = !s->is_local;
	engines_lease_changed(n->options.engines, volume_id);
	n->access->paths_changed = true;
	if (n->meta->is_known) /* else its first reading starts that */
		repair_start(n);
	lease_table_save(n);
	return 0;
}

bool lease_is_unkept(const struct node *n, const struct uuid *volume_id)
{
	const struct served_lease *s = served_find(n, volume_id);
	return s && s->is_unkept;
}

int lease_replicas_wait(struct node *n, const struct uuid *volume_id, struct node_why *why)
{
	const int err = replicated_lease_wait(n, volume_id, why);
	if (!err && lease_is_unkept(n, volume_id)) {
		served_find(n, volume_id)->is_unkept = false;
		engines_lease_changed(n->options.engines, volume_id);
	}
	return err;
}

/* A restored metastore may name another primary, and then this one again. An engine that ran throughout asks no replica, so its lease stays. */
static bool outlives_its_record(const struct node *n, const struct uuid *volume_id)
{
	const struct replicated *v = replicated_find(n, volume_id);
	return !lease_is_served_here(n, volume_id) && v && v->mirror && !lease_is_unkept(n, volume_id);
}

void leases_hear(struct node *n, const struct meta_entry *e)
{
	struct uuid id;
	if (strcmp(e->key, "settings") == 0)
		engines_lease_changed(n->options.engines, NULL);
	if (fact_key_after(e->key, "node/"))
		writers_upgrade_review(n);
	const char *rest = fact_key_after(e->key, "volume/");
	if (rest && uuid_parse(rest, &id) == 0 && facts_volume(&n->meta->facts, &id)) {
		struct served_lease *kept = served_find(n, &id);
		if (kept && lease_is_served_here(n, &id) && is_behind(n, kept))
			repair_start(n);
		else if (kept && !lease_is_served_here(n, &id) &&
			 kept->is_unkept) /* the successor may grant the same generation */
			served_drop(n, kept);
	}
	rest = fact_key_after(e->key, "lease/");
	if (!rest || uuid_parse(rest, &id))
		return;
	struct served_lease *s = !e->deleted && outlives_its_record(n, &id) ? NULL : served_find(n, &id);
	if (s && (e->deleted || !lease_is_served_here(n, &id))) {
		served_drop(n, s);
	} else if (s) {
		const uint64_t serial = s->lease.serial;
		if (node_lease(n, &id)->serial != serial && is_behind(n, s)) /* the two have diverged */
			repair_start(n);
	}
	const struct replicated *v = replicated_find(n, &id);
	if (v)
		replicated_poke(v);
	engines_lease_changed(n->options.engines, &id);
	n->access->paths_changed =
		true; /* hosts that are connected to a node other than the primary are checked, too */
}

void leases_hear_anew(struct node *n)
{
	struct served_lease *s, *next;
	bool needs_repair = false;
	list_for_each_safe (s, next, &n->access->leases.served, link) {
		const struct fact_volume *f = facts_volume(&n->meta->facts, &s->volume_id);
		if (outlives_its_record(n, &s->volume_id))
			continue;
		if (f ? !uuid_equal(&f->home_id, &n->id) : !s->is_local) {
			served_drop(n, s);
			continue;
		}
		(void)node_lease(n, &s->volume_id);
		needs_repair |= is_behind(n, s);
	}
	engines_lease_changed(n->options.engines, NULL);
	if (needs_repair)
		repair_start(n);
	writers_upgrade_review(n);
}

/* ---- the copy in the replicas ---- */

static void lease_get(const struct node *n, const struct uuid *volume_id, struct lease *out)
{
	const struct served_lease *s = served_find(n, volume_id);
	const struct fact_lease *stored = facts_lease(&n->meta->facts, volume_id);
	*out = s ? s->lease : (struct lease){0};
	if (stored)
		lease_merge(out, &stored->lease);
}

static void lease_learn(struct node *n, const struct uuid *volume_id, const struct lease *kept)
{
	served_put(n, volume_id, kept);
	(void)node_lease(n, volume_id);
	engines_lease_changed(n->options.engines, volume_id);
	n->access->paths_changed = true;
	repair_start(n);
}

/* ---- the engines' policy ------------------------------------------------------------------------------------------------ */

static int policy_check(void *ctx, const struct uuid *volume_id, const struct uuid *token)
{
	return lease_check(node_lease(ctx, volume_id), token);
}

static struct uuid policy_unleased_token(void *ctx, const struct uuid *volume_id)
{
	return lease_token_make_unleased(node_lease(ctx, volume_id)->generation);
}

static void policy_refresh(void *ctx, const struct uuid *volume_id)
{
	struct node_why why;
	(void)!node_lease_refresh(ctx, volume_id, &why); /* without a metastore, what is known decides */
}

static void policy_disconnected(void *ctx, const struct uuid *volume_id)
{
	lease_touch(ctx, volume_id);
}

static bool policy_is_incoming(void *ctx, const struct uuid *volume_id, const struct uuid *token)
{
	const struct lease *l = node_lease(ctx, volume_id);
	const struct served_lease *s = served_find(ctx, volume_id);
	const uint32_t index = lease_index_of(l, token);
	return index == LEASE_INCOMING || (index < l->count && l->holders[index].was_incoming &&
					   !(s && uuid_equal(&s->handed_token, token)));
}

struct hand_over {
	struct node *node;
	struct uuid volume_id, token;
};

static void hand_over_main(void *arg)
{
	struct hand_over *h = arg;
	struct node *n = h->node;
	struct node_why why = {0};
	int err = lease_hand_over_try(n, &h->volume_id, &h->token, &why);
	struct served_lease *s = served_find(n, &h->volume_id);
	if (s)
		s->hand_over_ns = err ? rt_now_ns(n->options.rt) + HAND_OVER_RETRY_NS : 0;
	if (s && !err) {
		s->handed_token = h->token;
		engines_lease_changed(n->options.engines, &h->volume_id);
		lease_hand_over_end(n, &h->volume_id, &h->token);
	} else if (s && err == OXE_NOTREADY && !uuid_equal(&s->failed_token, &h->token)) {
		s->failed_token = h->token;
		LOG_WARN(
			"lease.hand_over_waiting",
			"the first write of the incoming host waits, because the lease cannot pass to it yet",
			F_UUID("volume", &h->volume_id), F_STR("why", why.message));
	}
	free(h);
	group_done(&n->keepers);
}

/* In a fiber of its own, so that a slow metastore does not keep the waiting write from following the primary. */
static void policy_hand_over(void *ctx, const struct uuid *volume_id, const struct uuid *token)
{
	struct node *n = ctx;
	struct served_lease *s = served_find(n, volume_id);
	if (!s || rt_now_ns(n->options.rt) < s->hand_over_ns || n->meta->leaving)
		return;
	s->hand_over_ns = UINT64_MAX;
	struct hand_over *h = mem_alloc(sizeof(*h));
	*h = (struct hand_over){.node = n, .volume_id = *volume_id, .token = *token};
	group_add(&n->keepers, 1);
	fiber_spawn_big(n->options.rt, "lease-hand-over", hand_over_main, h);
}

void leases_init(struct node *n)
{
	list_init(&n->access->leases.users);
	list_init(&n->access->leases.recordings);
	fmutex_init(&n->access->leases.users_lock);
	list_init(&n->access->leases.served);
	fmutex_init(&n->access->leases.changing);
	fmutex_init(&n->access->leases.saving);
	n->signals->lease_get = lease_get;
	n->signals->lease_learn = lease_learn;
}

void leases_start(struct node *n)
{
	const struct engine_lease_policy policy = {.ctx = n,
						   .check = policy_check,
						   .refresh = policy_refresh,
						   .disconnected = policy_disconnected,
						   .is_incoming = policy_is_incoming,
						   .hand_over = policy_hand_over,
						   .node_token = lease_user_token,
						   .earlier_token = lease_user_earlier_token,
						   .has_lost_name = lease_user_has_lost_name,
						   .node_token_use = lease_user_note,
						   .unleased_token = policy_unleased_token,
						   .writer_verdict = writer_verdict,
						   .writer_refresh = writer_refresh,
						   .writer_record = writer_record,
						   .writer_closed = writer_closed,
						   .bars = superseded_bars,
						   .fence_get = reservation_fence_get};
	int err = table_load(n);
	if (err)
		LOG_ERROR("lease.unreadable",
			  "cannot read the leases in the data directory; those in the metastore apply once "
			  "it is reachable",
			  F_ERR(err));
	engines_lease_policy_set(n->options.engines, &policy);
}

void leases_free(struct node *n)
{
	while (!list_empty(&n->access->leases.served))
		served_drop(n, list_first(&n->access->leases.served, struct served_lease, link));
	htab_free(&n->access->leases.by_id);
	js_free(n->access->leases.superseded);
	lease_users_free(n);
}
