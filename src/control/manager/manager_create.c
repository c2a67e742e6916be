/*
 * manager_create.c: a volume comes to be with as many copies as are wanted. All of its pools are chosen before anything is made: a person who asks for
 * what cannot be is told so, and has nothing half made. It grows within the same limit.
 * Both happen under the placement lock (placement_lock.h).
 *
 * A heartbeat outlives its node, so the chosen pools are asked first. If one fails after that, the volume is deleted again. On request a volume
 * starts with the replicas that can be placed and created, and the manager adds the others when it can. An automatic count does so unasked
 * while pools are offline or closed. No volume starts with fewer than its minimum.
 */
#include "control/manager/manager_impl.h"
#include "control/record/pool_ref.h"
#include "control/record/settings.h"

#include <stdio.h>

#define MISSING_TEXT 320
#define SILENT_MAX   16u
#define PROBED_MAX   32u
#define SWAP_TRIES   5u

struct choice {
	const struct uuid *primary_id; /* NULL: this node */
	bool allows_degraded;
	bool may_hold_data; /* a pool may have something under the volume's id, which must not be deleted */
	struct reservation *reservation; /* follows the choice; NULL: nothing is to be created */
	uint32_t count, silent_count, probed_count;
	struct uuid pools[VIEW_REPLICAS_MAX];
	struct uuid silent[SILENT_MAX]; /* open according to the metastore, but they did not respond */
	struct uuid probed[PROBED_MAX]; /* they did, and are not asked again */
};

static int refuse(const struct volume_wish *wish, const struct placement_tally *tally, uint32_t found,
		  struct node_why *why)
{
	char text[MISSING_TEXT];
	const uint32_t minimum = wish_minimum(wish, 0);
	const bool is_passing = found && (tally->away || tally->closed);
	placement_tally_text(tally, wish, text, sizeof(text));
	why_set(why, OXE_NOSPC, "cannot place %u replica%s (only %u can be placed): %s", wish->replicas,
		wish->replicas == 1 ? "" : "s", found, text);
	if (is_passing && found < minimum)
		why_hint(
			why,
			"bring those pools back: writes need %u replicas in sync. To accept fewer, lower %s; "
			"'oxbow node pools' lists the pools",
			minimum, wish->has_chosen_minimum ? "--min-in-sync" : "--replicas");
	else if (is_passing)
		why_hint(why, "bring those pools back, or use --allow-degraded to add the missing replicas "
			      "later; 'oxbow node pools' lists the pools");
	else if (tally->overcommitted)
		why_hint(why, "grow or add a pool, raise 'oxbowd --overcommit', or %s",
			 found ? "lower --replicas"
			       : "give --pool for a local volume, which is not replicated");
	else if (wish->automatic_from && wish->has_chosen_minimum && minimum == wish->replicas && found)
		why_hint(why, "add a node with a pool, or leave out --min-in-sync");
	else if (tally->near && wish->spread != SPREAD_POOL)
		why_hint(why,
			 "each replica needs its own failure domain: add a node, lower --replicas, or use "
			 "--spread pool");
	else
		why_hint(why, "add a pool%s; 'oxbow node pools' lists the pools",
			 found ? " or lower --replicas" : "");
	why->reason = MANAGER_CANNOT_PLACE;
	return OXE_NOSPC;
}

/* Decided as if each were the next copy of a volume that has those before. */
static int pools_choose(const struct picture *p, const struct volume_wish *wish,
			const struct volume_spec *spec, struct choice *choice, struct node_why *why)
{
	struct fact_volume v = {.id = spec->id,
				.home_id = choice->primary_id ? *choice->primary_id : p->self_id,
				.size_bytes = spec->size_bytes,
				.state = FACT_LIVE,
				.wish = *wish};
	struct manager_facts f;
	struct placement_tally tally;
	for (uint32_t i = 0; i < wish->replicas; i++) {
		picture_ask(p, &v, &f);
		bool is_local = wish->locality != LOCALITY_NONE && i == 0;
		const struct placement_pool *pool =
			is_local ? picture_place(p, &v, &f, &v.home_id, &tally) : NULL;
		if (!pool && !(is_local && wish->locality == LOCALITY_STRICT))
			pool = picture_place(p, &v, &f, NULL, &tally);
		if (!pool && i >= wish_minimum(wish, 0) &&
		    (choice->allows_degraded || (wish->automatic_from && (tally.away || tally.closed))))
			break;
		if (!pool)
			return refuse(wish, &tally, i, why);
		fact_place(&v, &pool->id, p->now_ns);
	}
	memcpy(choice->pools, v.placed, sizeof(v.placed));
	choice->count = v.placed_count;
	return 0;
}

static int pools_choose_now(const struct manager *m, const struct volume_wish *wish,
			    const struct volume_spec *spec, struct choice *choice, struct node_why *why)
{
	struct picture p;
	const struct facts *facts = node_facts(m->node);
	if (!facts)
		return why_set(why, OXE_NOTREADY, "the metastore has not been read yet");
	manager_picture_make(m, &p);
	for (size_t i = 0; i < p.pool_count; i++)
		for (uint32_t k = 0; k < choice->silent_count; k++)
			p.pools[i].is_away |= uuid_equal(&p.pools[i].id, &choice->silent[k]);
	struct reservation *r = choice->reservation;
	if (r)
		reservations_count(&m->lock, &p, &spec->id);
	int err = pools_choose(&p, wish, spec, choice, why);
	picture_free(&p);
	if (r) {
		r->pool_count = err ? 0 : choice->count;
		memcpy(r->pools, choice->pools, sizeof(r->pools));
	}
	return err;
}

/* As node_volume_create_mirrored takes them. */
static void pools_print(const struct uuid *placed, uint32_t count, char *text)
{
	for (uint32_t i = 0; i < count; i++) {
		uuid_format(&placed[i], text);
		text += UUID_TEXT_LEN;
		*text++ = i + 1 < count ? ',' : '\0';
	}
}

static bool was_probed(const struct choice *choice, const struct uuid *pool_id)
{
	for (uint32_t i = 0; i < choice->probed_count; i++)
		if (uuid_equal(&choice->probed[i], pool_id))
			return true;
	return false;
}

/* Chooses again for each pool that does not respond. */
static int pools_choose_responding(struct manager *m, const struct volume_wish *wish,
				   const struct volume_spec *spec, struct choice *choice,
				   struct node_why *why)
{
	int err = pools_choose_now(m, wish, spec, choice, why);
	/* Another node may have created a pool a moment ago. */
	if ((err || choice->count < wish->replicas) && node_facts_have_news(m->node))
		err = pools_choose_now(m, wish, spec, choice, why);
	for (uint32_t i = 0; !err && i < choice->count && choice->silent_count < SILENT_MAX;) {
		const struct uuid *pool_id = &choice->pools[i++];
		if (was_probed(choice, pool_id))
			continue;
		enum pool_probe found = replicated_pool_probe(m->node, pool_id, &spec->id);
		if (found == PROBE_LOCAL_VOLUME) {
			why_set(why, OXE_EXISTS, "this id belongs to a volume in pool %s",
				node_pool_name(m->node, pool_id));
			why_hint(why, "use a new id");
			return OXE_EXISTS;
		}
		choice->may_hold_data |= found == PROBE_UNCERTAIN;
		if (found != PROBE_SILENT && choice->probed_count < PROBED_MAX)
			choice->probed[choice->probed_count++] = *pool_id;
		if (found != PROBE_SILENT)
			continue;
		choice->silent[choice->silent_count++] = *pool_id;
		err = pools_choose_now(m, wish, spec, choice, why);
		i = 0;
	}
	choice->may_hold_data |= choice->silent_count == SILENT_MAX; /* the last choice was not probed */
	return err;
}

/* What an automatic count is now. Pools that are offline count, so that no failure lowers it, nor the minimum with it. */
static uint32_t automatic_count(const struct manager *m, const struct volume_wish *wish)
{
	const uint32_t most = (uint32_t)u64_max(wish->replicas, AUTOMATIC_REPLICAS_MAX);
	if (manager_automatic_domains(m, wish, most) < most)
		(void)node_facts_have_news(m->node); /* another node may have created a pool a moment ago */
	const uint32_t least = wish->quorum == QUORUM_MAJORITY ? most : 1;
	return (uint32_t)u64_max(u64_max(manager_automatic_domains(m, wish, most), least),
				 wish->has_chosen_minimum ? wish->min_in_sync : 0);
}

/* Chooses the pools and stores the volume, under the lock. OXE_DIFFERS: another node has taken that, or has stored this volume. */
static int create_attempt(struct manager *m, struct volume_wish wish, const struct volume_spec *spec,
			  struct choice *choice, bool *created, struct node_volume *out, struct node_why *why)
{
	const struct facts *facts = node_facts(m->node);
	const struct reservation *r = choice->reservation;
	char pools[VIEW_REPLICAS_MAX * (UUID_TEXT_LEN + 1) + 1] = "";
	if (facts_volume(facts, &spec->id))
		return OXE_DIFFERS;
	if (wish.automatic_from)
		wish.replicas = automatic_count(m, &wish);
	int err = node_wish_check(&wish, why) ?: pools_choose_responding(m, &wish, spec, choice, why);
	if (facts_volume(facts, &spec->id) || reservation_is_fenced(&m->lock, r))
		return OXE_DIFFERS;
	if (err)
		return err;
	pools_print(choice->pools, choice->count, pools);
	if (wish.automatic_from)
		wish.automatic_from = wish.quorum == QUORUM_MAJORITY ? wish.replicas : choice->count;
	err = node_volume_create_fenced(m->node, pools, &wish, spec, &r->fence, created, out, why);
	if (err != OXE_EXISTS || !why->is_conflict)
		return err;
	if (!reservation_is_fenced(&m->lock, r) && !node_facts_are_current(m->node))
		return node_meta_away(m->node, why);
	return reservation_is_fenced(&m->lock, r) ? OXE_DIFFERS : err;
}

static int create(struct manager *m, const struct volume_wish *asked, const struct volume_spec *spec,
		  bool allows_degraded, bool *created, struct node_volume *out, struct node_why *why)
{
	const struct volume_wish wish = *asked;
	struct reservation r = {.volume_id = spec->id, .size_bytes = spec->size_bytes};
	struct choice choice = {.allows_degraded = allows_degraded, .reservation = &r};
	const struct facts *facts = node_facts(m->node);
	int err = node_wish_check(&wish, why);
	if (err)
		return err;
	do {
		*why = (struct node_why){0};
		if (!facts || facts_volume(facts, &spec->id))
			return node_volume_create_mirrored(m->node, "", &wish, spec, created, out, why);
		err = reservation_begin(&m->lock, &r, why);
		if (err)
			return err;
		err = create_attempt(m, wish, spec, &choice, created, out, why);
		reservation_end(&m->lock, &r, err);
	} while (err == OXE_DIFFERS);
	const bool is_fresh = choice.count && !choice.may_hold_data;
	/* The probe reads nothing, so a disk that hung while it was idle shows only now. Strict locality cannot spare the primary's. */
	if (err == OXE_NOTREADY && is_fresh && (allows_degraded || wish.automatic_from) && choice.count > 1 &&
	    wish.locality != LOCALITY_STRICT)
		err = replicated_create_degraded(m->node, &spec->id, out, why);
	if (err == OXE_NOTREADY && is_fresh)
		replicated_create_cancel(m->node, &spec->id, why);
	return err;
}

int manager_volume_create(struct manager *m, const struct volume_wish *wish, const struct volume_spec *spec,
			  bool *created, struct node_volume *out, struct node_why *why)
{
	return create(m, wish, spec, false, created, out, why);
}

int manager_volume_create_degraded(struct manager *m, const struct volume_wish *wish,
				   const struct volume_spec *spec, bool *created, struct node_volume *out,
				   struct node_why *why)
{
	return create(m, wish, spec, true, created, out, why);
}

int manager_placement_check(const struct manager *m, const struct volume_wish *wish,
			    const struct uuid *primary_id, uint64_t size_bytes, struct node_why *why)
{
	struct choice choice = {.primary_id = primary_id};
	const struct volume_spec spec = {.size_bytes = size_bytes};
	int err = node_wish_check(wish, why);
	return err ? err : pools_choose_now(m, wish, &spec, &choice, why);
}

bool manager_placement_obstacle(const struct manager *m, const struct fact_volume *v, char *text,
				size_t size_bytes)
{
	struct picture p;
	struct manager_facts f;
	struct placement_tally tally;
	manager_picture_make(m, &p);
	reservations_count(&m->lock, &p, &v->id);
	picture_ask(&p, v, &f);
	const bool has_pool = picture_place(&p, v, &f, NULL, &tally) != NULL;
	picture_free(&p);
	placement_tally_text(&tally, &v->wish, text, size_bytes);
	return !has_pool;
}

/* The size of the largest empty replica that placement would put into this pool. */
static uint64_t pool_capacity(const struct picture *p, const struct placement_pool *pool,
			      const struct volume_wish *wish, const struct uuid *primary_id)
{
	struct placement_need need = {.wish = wish,
				      .primary_id = *primary_id,
				      .overcommit_percent = p->options->overcommit_percent};
	uint64_t fits_bytes = 0;
	for (uint64_t step = 1ull << 54; step >= 4 * KiB; step /= 2) {
		need.size_bytes = fits_bytes + step;
		if (placement_pick(pool, 1, &need, NULL))
			fits_bytes += step;
	}
	return fits_bytes;
}

/* A failure domain holds at most one replica of each volume. */
struct domain {
	const struct placement_pool *pool; /* any of its pools */
	uint64_t total_bytes, largest_bytes;
};

/* What fits under this policy if p->pools[i] takes bytes[i]. */
static struct manager_capacity capacity_of(const struct picture *p, const uint64_t *bytes,
					   const struct volume_wish *wish, const struct uuid *primary_id)
{
	struct domain *domains = mem_zalloc((p->pool_count + 1) * sizeof(*domains)), local = {0};
	size_t count = 0;
	for (size_t i = 0; i < p->pool_count; i++) {
		const struct placement_pool *pool = &p->pools[i];
		struct domain *d = domains;
		while (d < domains + count && !placement_is_near(wish->spread, d->pool, pool))
			d++;
		count += d == domains + count;
		*d = (struct domain){pool, d->total_bytes + bytes[i], u64_max(d->largest_bytes, bytes[i])};
		if (uuid_equal(&pool->node_id, primary_id))
			local = (struct domain){pool, local.total_bytes + bytes[i],
						u64_max(local.largest_bytes, bytes[i])};
	}

	/* Volumes of N bytes in all fit if the domains, counting at most N each, have N for every replica. */
	struct manager_capacity out = {0};
	for (uint64_t step = 1ull << 54; step >= 4 * KiB; step /= 2) {
		uint64_t total_bytes = 0, large_enough = 0;
		for (const struct domain *d = domains; d < domains + count; d++) {
			total_bytes += u64_min(d->total_bytes, out.available_bytes + step);
			large_enough += d->largest_bytes >= out.largest_volume_bytes + step;
		}
		if (total_bytes >= wish->replicas * (out.available_bytes + step))
			out.available_bytes += step;
		if (large_enough >= wish->replicas)
			out.largest_volume_bytes += step;
	}
	if (wish->locality == LOCALITY_STRICT) {
		out.available_bytes = u64_min(out.available_bytes, local.total_bytes);
		out.largest_volume_bytes = u64_min(out.largest_volume_bytes, local.largest_bytes);
	}
	free(domains);
	return out;
}

static struct manager_capacity provisionable(const struct picture *p, const struct volume_wish *wish,
					     const struct uuid *primary_id)
{
	uint64_t *bytes = mem_zalloc((p->pool_count + 1) * sizeof(*bytes));
	for (size_t i = 0; i < p->pool_count; i++)
		bytes[i] = pool_capacity(p, &p->pools[i], wish, primary_id);
	const struct manager_capacity out = capacity_of(p, bytes, wish, primary_id);
	free(bytes);
	return out;
}

int manager_capacity(const struct manager *m, const struct volume_wish *wish, const struct uuid *primary_id,
		     struct manager_capacity *out, struct node_why *why)
{
	struct picture p;
	const struct facts *facts = node_facts(m->node);
	int err = facts ? node_wish_check(wish, why)
			: why_set(why, OXE_NOTREADY, "the metastore has not been read yet");
	if (!err && !wish->replicas)
		err = why_set(why, OXE_INVAL, "\"replicas\" must be 1 or more");
	if (err)
		return err;
	manager_picture_make(m, &p);
	*out = provisionable(&p, wish, primary_id);
	picture_free(&p);
	return 0;
}

struct manager_default_capacity manager_default_capacity(const struct manager *m,
							 const struct pool_free_space *pools, size_t count)
{
	struct picture p;
	manager_picture_make(m, &p);
	const struct volume_wish by_default = settings_default_wish(m->node);
	struct manager_default_capacity out = {.replicas = by_default.replicas};
	if (by_default.automatic_from)
		out.replicas = (uint32_t)u64_max(manager_automatic_replicas(p.facts), 1);
	const struct volume_wish wish = {.replicas = (uint32_t)u64_max(out.replicas, 1)};
	uint64_t *bytes = mem_zalloc((p.pool_count + 1) * sizeof(*bytes));
	for (size_t i = 0; i < count; i++) {
		const struct placement_pool *pool = picture_pool(&p, &pools[i].id);
		if (pool && !pool->is_away && (!pool->is_closed || !out.replicas))
			bytes[pool - p.pools] = pools[i].bytes;
	}
	out.storable_bytes = capacity_of(&p, bytes, &wish, &p.self_id).available_bytes;
	if (out.replicas)
		out.provisionable_bytes = provisionable(&p, &wish, &p.self_id).available_bytes;
	free(bytes);
	picture_free(&p);
	return out;
}

static int room_check(const struct manager *m, const struct fact_volume *v, uint64_t size_bytes,
		      struct node_why *why)
{
	struct manager_facts f;
	struct picture p;
	manager_picture_make(m, &p);
	reservations_count(&m->lock, &p, &v->id);
	picture_ask(&p, v, &f);
	picture_free(&p);
	const uint64_t more_bytes = size_bytes - fact_volume_provisioned_bytes(v);
	for (const struct managed_copy *c = f.copies; c < f.copies + f.copy_count; c++) {
		if (!manager_copy_stays(&f, c) || c->room_bytes >= more_bytes)
			continue;
		why_set(why, OXE_NOSPC,
			"\"%s\" can grow by at most %llu MiB in pool %s, whose overcommit limit is %u%%",
			v->name, (unsigned long long)(c->room_bytes / MiB),
			node_pool_name(m->node, &c->pool_id), m->options.overcommit_percent);
		char pool[POOL_REF_SIZE];
		why_hint(why,
			 "grow that pool, raise 'oxbowd --overcommit', or run 'oxbow replica replace %s %s'",
			 v->name, facts_pool_ref(node_facts(m->node), &c->pool_id, pool));
		return OXE_NOSPC;
	}
	return 0;
}

/* The volume, if that size needs more space of its pools and the limit applies to it. Else NULL. */
static const struct fact_volume *growing_volume(const struct manager *m, const struct uuid *id,
						uint64_t size_bytes)
{
	const struct facts *facts = node_facts(m->node);
	const struct fact_volume *v = facts ? facts_volume(facts, id) : NULL;
	return v && v->wish.replicas && size_bytes > fact_volume_provisioned_bytes(v) ? v : NULL;
}

int manager_growth_check(const struct manager *m, const char *ref, uint64_t size_bytes, struct node_why *why)
{
	struct node_volume found;
	int err = node_volume_get(m->node, ref, &found, why);
	const struct fact_volume *v = err ? NULL : growing_volume(m, &found.info.id, size_bytes);
	return v ? room_check(m, v, size_bytes, why) : err;
}

static int growth_reserve(struct manager *m, const struct uuid *id, uint64_t size_bytes, struct node_why *why)
{
	struct reservation r = {.volume_id = *id, .size_bytes = size_bytes};
	int err = OXE_DIFFERS;
	for (uint32_t conflicts = 0; err == OXE_DIFFERS && conflicts < SWAP_TRIES;
	     conflicts += !reservation_is_fenced(&m->lock, &r)) {
		err = reservation_begin(&m->lock, &r, why);
		if (err)
			return err;
		const struct fact_volume *v = growing_volume(m, id, size_bytes);
		err = v ? room_check(m, v, size_bytes, why) : 0;
		if (v && !err) {
			r.pool_count = v->placed_count;
			memcpy(r.pools, v->placed, sizeof(r.pools));
			err = replicated_growth_reserve(m->node, v, size_bytes, &r.fence, why);
		}
		reservation_end(&m->lock, &r, err);
	}
	return err;
}

/* The replicas grow before the size is recorded, and that cannot be taken back. So the space is reserved in a transaction of its own. */
int manager_volume_change(struct manager *m, const char *ref, const char *name, uint64_t size_bytes,
			  struct node_volume *out, struct node_why *why)
{
	const struct replicated *keeper;
	int err = size_bytes ? node_volume_get(m->node, ref, out, why) : 0;
	if (err)
		return err;
	const struct fact_volume *v = size_bytes ? growing_volume(m, &out->info.id, size_bytes) : NULL;
	if (!v)
		return node_volume_change(m->node, ref, name, size_bytes, out, why);
	const struct uuid id = v->id;
	err = room_check(m, v, size_bytes, why);
	if (!err)
		err = volume_size_check(size_bytes, why);
	if (!err)
		err = replicated_engine_enter(m->node, &id, &keeper, why);
	if (err)
		return err;
	err = growth_reserve(m, &id, size_bytes, why);
	if (!err)
		err = node_volume_change(m->node, ref, name, size_bytes, out, why);
	return replicated_release(keeper, err);
}

bool manager_overcommit_warning(const struct manager *m, const struct uuid *volume_id, char *text,
				size_t size_bytes)
{
	const struct facts *facts = node_facts(m->node);
	const struct fact_view *view = facts ? facts_view(facts, volume_id) : NULL;
	for (uint32_t i = 0; view && i < view->count; i++) {
		const struct fact_pool *pool = facts_pool(facts, &view->pools[i]);
		const struct fact_load *load = facts_load(facts, &view->pools[i]);
		uint64_t percent_bytes = pool ? pool->size_bytes / 100 : 0;
		if (!percent_bytes || !load ||
		    load->promised_bytes <= percent_bytes * m->options.overcommit_percent)
			continue;
		char ref[POOL_REF_SIZE];
		snprintf(text, size_bytes,
			 "the volumes in pool %s now add up to %llu%% of its size, above the overcommit "
			 "limit of "
			 "%u%%. Writes fail if it fills up: watch 'oxbow pool list'",
			 facts_pool_ref(facts, &pool->id, ref),
			 (unsigned long long)u64_div_up(load->promised_bytes, percent_bytes),
			 m->options.overcommit_percent);
		return true;
	}
	return false;
}
