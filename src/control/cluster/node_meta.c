/*
 * node_meta.c: the node and the metastore: a client that is kept open, the table of facts that follows it (facts.h), and what this node
 * says of itself there.
 *
 *     metastore fiber   open, list everything, watch; after any error close, wait a little, open again
 *     registrar fiber   this node, and each pool it has, are on record
 *     and in node_alive.c, with a metastore that others share, a sign that it lives
 *
 * Without a metastore nothing that is served stops: the table stays as it was, engines go on under the view they have, and what would
 * change something is OXE_NOTREADY.
 */
#include "control/cluster/cluster.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "control/meta/meta_guard.h"
#include "control/meta/meta_pace.h"
#include "control/migrate/migrate.h"
#include "control/record/document.h"
#include "control/volume/master_keys.h"

#include <stdio.h>

#define WATCH_NS	  (5 * NS_PER_S)
#define RETRY_MIN_NS	  (100 * NS_PER_MS)
#define RETRY_MAX_NS	  (10 * NS_PER_S)
#define MOVE_LOOK_NS	  (200 * NS_PER_MS)
#define REGISTER_NS	  NS_PER_S /* after a failure */
#define REVIEW_NS	  (10 * NS_PER_S)
#define REVIEW_FREE_PARTS 128	   /* a review records smaller changes of free space, for rebalancing */
#define POOLS_LOOK_NS	  NS_PER_S /* at how full they are */
#define POOLS_FIRST_NS	  (250 * NS_PER_MS)
#define REPORT_NS	  (5 * NS_PER_S)
#define HOLD		  "metastore"

/* ---- following it ---------------------------------------------------------------------------------------------------------- */

/* is_all: more than one volume's record has changed. */
static void facts_tell(struct node *n, uint64_t revision, bool is_all)
{
	n->meta->revision = revision;
	n->meta->is_known = true;
	waitq_wake_all(&n->meta->facts_changed);
	if (is_all)
		keepers_look(n);
	paths_tell(n);
}

static int watch_all(struct node *n, struct meta *m, uint64_t revision)
{
	int err = meta_watch_open(m, "", revision + 1, &n->meta->watch);
	while (!err && !n->meta->must_close && !n->meta->leaving) {
		struct meta_list list;
		err = meta_watch_next(n->meta->watch, rt_now_exact_ns(n->options.rt) + WATCH_NS, &list);
		node_meta_fault_log(n);
		if (err == OXE_TIMEOUT || err == OXE_BUSY) { /* busy: another process holds it */
			if (err == OXE_BUSY)
				fiber_sleep(RETRY_MIN_NS);
			err = 0;
			continue;
		}
		if (err)
			break;
		for (size_t i = 0; i < list.count; i++) {
			if (identity_hear(n, &list.entries[i]))
				continue;
			node_facts_apply(n, &n->meta->facts, &list.entries[i]);
			paths_hear(n, &list.entries[i]);
			leases_hear(n, &list.entries[i]);
			if (fact_is_attachment(list.entries[i].key))
				attachments_hear(n, list.revision);
			keepers_hear(n, list.entries[i].key);
		}
		facts_tell(n, list.revision, false);
		if (pools_need_review(n))
			node_register_kick(n);
		meta_list_free(&list);
	}
	if (n->meta->watch)
		meta_watch_close(n->meta->watch);
	n->meta->watch = NULL;
	return err;
}

static int follow(struct node *n, struct meta *m)
{
	struct facts fresh;
	uint64_t revision;
	facts_init(&fresh);
	int err = upgrade_admit(n, m, HOLD, &fresh, &revision);
	if (!err)
		err = identity_admit(n, m, &fresh);
	if (err) {
		facts_clear(&fresh);
		return err;
	}
	facts_take(&n->meta->facts, &fresh, rt_now_ns(n->options.rt));
	n->meta->rewinds += revision < n->meta->revision;
	n->meta->read_ns = rt_now_ns(n->options.rt);
	n->meta->shift = meta_guard_shift(m);
	n->meta->revision = revision;
	struct node_pool *p;
	list_for_each (p, &n->pools->list, link)
		p->identity.is_checked &= !p->identity.is_ahead && n->meta->is_known;
	pools_review(n);
	data_dir_review_start(n);
	paths_hear_anew(n);
	leases_hear_anew(n);
	attachments_hear(n, revision);
	facts_tell(n, revision, true);
	n->meta->why[0] = '\0';
	n->meta->failures = 0;
	node_release(n, HOLD);
	node_register_kick(n);
	return watch_all(n, m, n->meta->revision);
}

/* ---- keeping it open -------------------------------------------------------------------------------------------------------- */

static void client_close(struct node *n)
{
	n->meta->must_close = true; /* nobody enters */
	n->meta->is_admitted = false;
	meta_hurry(n->meta->client);
	while (n->meta->users > 0)
		waitq_wait(&n->meta->changed);
	struct meta *m = n->meta->client;
	n->meta->client = NULL;
	n->meta->must_close = false;
	n->options.platform.meta_close(n->options.platform.ctx, m);
}

static void trouble(struct node *n, int err, const char *words)
{
	char message[480];
	bool is_new = !*n->meta->why;
	n->meta->failures++;
	snprintf(n->meta->why, sizeof(n->meta->why), "%s", *words ? words : err_text(err));
	snprintf(message, sizeof(message), "the metastore is unavailable: %.300s", n->meta->why);
	if (is_new)
		LOG_ERROR("metastore.unreachable", message, F_ERR(err));
	if (!n->meta->is_known)
		node_hold(n, HOLD, err == OXE_VERSION ? "MetastoreTooNew" : "MetastoreAway", message,
			  err == OXE_VERSION ? "upgrade oxbowd on this host"
			  : meta_fault_is_specific(&n->meta->fault)
				  ? n->meta->fault.hint
				  : "Oxbow retries automatically; check the --metastore option");
}

/* A node that came to a cluster is not alone any more. */
static void share_begin(struct node *n)
{
	struct node_cluster now;
	if (n->options.meta_is_shared || !node_cluster_look(n, &now) || !now.has_etcd)
		return;
	n->options.meta_is_shared = true;
	node_alive_start(n);
}

static void move_note(struct node *n)
{
	struct node_cluster now;
	node_cluster_look(n, &now);
	if (n->meta->is_known && !uuid_equal(&now.id, &n->meta->cluster_id))
		n->meta->moved_ns = rt_now_ns(n->options.rt);
	n->meta->cluster_id = now.id;
}

static int metastore_use(struct node *n, char words[NODE_META_WHY])
{
	struct meta *m;
	words[0] = '\0';
	int err = n->options.platform.meta_open(n->options.platform.ctx, &m, words);
	if (err)
		return err;
	n->meta->client = m;
	n->meta->opens++;
	move_note(n);
	share_begin(n);
	err = follow(n, m);
	node_meta_words(n, words);
	node_meta_fault_log(n);
	client_close(n);
	return err;
}

/* Whoever hears of hundreds of volumes starts their engines, which ask for the copies in its own pools first, and would keep it from opening those. */
static void pools_first(struct node *n)
{
	uint64_t until_ns = rt_now_ns(n->options.rt) + POOLS_FIRST_NS;
	while (!n->meta->leaving && !pools_are_tried(n) &&
	       waitq_wait_until(&n->signals->ready_changed, until_ns))
		continue;
}

/* A node that has finished a move uses the cluster's secret, so the others must follow before their replicas there are marked failed.
 * They only look: each new try would take the move away from a node that is making progress. */
static void retry_wait(struct node *n, uint64_t wait_ns)
{
	const struct node_platform *p = &n->options.platform;
	const uint64_t until_ns = rt_now_ns(n->options.rt) + wait_ns;
	while (p->meta_move_has_ended && rt_now_ns(n->options.rt) + MOVE_LOOK_NS < until_ns)
		if (waitq_wait_until(&n->meta->changed, rt_now_ns(n->options.rt) + MOVE_LOOK_NS) ||
		    p->meta_move_has_ended(p->ctx) || n->meta->leaving || n->meta->must_close)
			return;
	waitq_wait_until(&n->meta->changed, until_ns);
}

static void metastore_main(void *arg)
{
	struct node *n = arg;
	uint64_t wait_ns = RETRY_MIN_NS;
	char words[NODE_META_WHY];
	pools_first(n);
	while (n->cluster->upgrade.is_early)
		waitq_wait(&n->meta->changed);
	while (!n->meta->leaving) {
		uint64_t began_ns = rt_now_ns(n->options.rt);
		int err = metastore_use(n, words);
		if (n->meta->leaving)
			break;
		if (err == OXE_RANGE)
			LOG_WARN("metastore.restored",
				 "the metastore went back in time: it was restored "
				 "from a backup, or deleted. Reading all records again");
		else if (err && err != OXE_COMPACTED && err != OXE_CANCELLED)
			trouble(n, err, words);
		if (rt_now_ns(n->options.rt) - began_ns > RETRY_MAX_NS)
			wait_ns = RETRY_MIN_NS;
		retry_wait(n, wait_ns);
		n->meta->must_close = false; /* asked for while no client was open */
		wait_ns = u64_min(2 * wait_ns, RETRY_MAX_NS);
	}
	group_done(&n->keepers);
}

/* ---- what this node says of itself ------------------------------------------------------------------------------------------- */

void node_address_add(struct node *n, const char *address, enum node_protocol protocol, bool tls)
{
	if (n->cluster->address_count == NODE_ADDRESSES_MAX)
		return;
	struct node_address *a = &n->cluster->addresses[n->cluster->address_count++];
	snprintf(a->text, sizeof(a->text), "%s", address);
	a->protocol = protocol;
	a->tls = tls;
	node_register_kick(n);
}

void node_address_advertise(struct node *n, const char *address)
{
	n->options.advertised_address = address;
	node_register_kick(n);
}

size_t node_addresses(const struct node *n, const struct node_address **out)
{
	*out = n->cluster->addresses;
	return n->cluster->address_count;
}

static bool node_differs(const struct fact_node *was, const struct fact_node *is)
{
	return !was || uuid_is_nil(&was->ask_key) || strcmp(was->name, is->name) != 0 ||
	       was->zone_is_assigned != is->zone_is_assigned || was->is_lost ||
	       strcmp(was->zone, is->zone) != 0 || was->address_count != is->address_count ||
	       !uuid_equal(&was->boot_id, &is->boot_id) || was->release != is->release ||
	       was->is_upgrading != is->is_upgrading || was->is_restarting != is->is_restarting ||
	       was->volumes_max != is->volumes_max || was->replicas_max != is->replicas_max ||
	       was->connections_max != is->connections_max || was->has_tls_off != is->has_tls_off ||
	       was->reactors != is->reactors || was->stopping_lease != is->stopping_lease ||
	       memcmp(was->master_key_ids, is->master_key_ids, sizeof(is->master_key_ids)) != 0 ||
	       memcmp(was->addresses, is->addresses, sizeof(is->addresses)) != 0;
}

static void node_describe(const struct node *n, struct fact_node *out)
{
	const char *advertised = n->options.advertised_address;
	*out = (struct fact_node){.id = n->id,
				  .boot_id = n->options.boot_id,
				  .release = RELEASE_CURRENT,
				  .has_tls_off = !n->options.cluster_tls,
				  .volumes_max = n->options.volumes_max,
				  .replicas_max = n->options.replicas_max,
				  .connections_max = n->options.connections_max,
				  .reactors = rt_data_count(n->options.rt),
				  .is_restarting = n->access->leases.is_restarting};
	for (uint32_t i = 0; i < master_keys(n)->count; i++)
		out->master_key_ids[i] = master_keys(n)->keys[i].id;
	snprintf(out->name, sizeof(out->name), "%s", n->name);
	snprintf(out->zone, sizeof(out->zone), "%s", n->options.zone ? n->options.zone : "");
	for (size_t i = 0; i < n->cluster->address_count && out->address_count < FACT_ADDRESSES_MAX; i++) {
		if (n->cluster->addresses[i].protocol != NODE_NVME_TCP)
			continue;
		if (advertised && !out->address_count)
			snprintf(out->addresses[out->address_count++], FACT_TEXT_MAX, "%s", advertised);
		size_t len = strlen(n->cluster->addresses[i].text);
		if (len < FACT_TEXT_MAX &&
		    !(advertised && strcmp(advertised, n->cluster->addresses[i].text) == 0))
			memcpy(out->addresses[out->address_count++], n->cluster->addresses[i].text, len + 1);
	}
}

static int node_register(struct node *n)
{
	struct fact_node is;
	struct node_why why;
	char key[FACT_KEY_SIZE];
	const struct fact_node *was = facts_node(&n->meta->facts, &n->id);
	node_describe(n, &is);
	const char *assigned = was && was->zone_is_assigned ? was->zone : n->options.default_zone;
	is.zone_is_assigned = !*is.zone && assigned;
	if (is.zone_is_assigned)
		snprintf(is.zone, sizeof(is.zone), "%s", assigned);
	if (is.is_restarting || (was && was->stopping_lease == n->cluster->lease))
		is.stopping_lease = n->cluster->lease;
	is.is_upgrading = was && !n->access->leases.have_clients_returned &&
			  (was->is_upgrading || !release_has(was->release, FEATURE_SAFE_DEFAULTS));
	n->access->leases.follows_reboot |= was && !uuid_equal(&was->boot_id, &is.boot_id);
	if (!node_differs(was, &is))
		return 0;
	if (!was)
		n->access->number_opens = 0; /* if it was forgotten, another may have its number */
	is.duty = was ? was->duty : DUTY_SERVES;
	if (is.duty == DUTY_MAINTENANCE) /* if its beginning is not known, it counts from here */
		is.maintenance_ms = u64_or(was->maintenance_ms, rt_wall_ns(n->options.rt) / NS_PER_MS);
	is.is_outdated = was && was->is_outdated;
	is.ask_key = was && !uuid_is_nil(&was->ask_key) ? was->ask_key : rt_random_uuid(n->options.rt);
	fact_key(key, "node", &n->id);
	return node_meta_put(n, key, fact_node_value(&is), was ? was->revision : 0, "this node", &why);
}

/* As it is to be on record; what people said of it stays. */
static void pool_describe(const struct node_pool *p, const struct fact_pool *was, struct fact_pool *is)
{
	struct pool_stats stats;
	*is = was ? *was : (struct fact_pool){.id = p->id, .has_volumes = true};
	is->node_id = p->node->id;
	memcpy(is->name, p->name, sizeof(is->name));
	is->is_open = p->door && !p->closing;
	is->is_stalled = pool_is_stalled(p);
	is->is_file_deleted = p->file_deleted.reason != NULL;
	if (*p->disk_health.device)
		is->disk_errors = p->disk_health.errors;
	is->disk_errors_cleared =
		u64_min(is->disk_errors_cleared, is->disk_errors); /* a disk can heal a sector */
	if (!is->is_open)
		return;
	pool_stats(p->pool, &stats);
	is->is_write_through = p->is_write_through;
	is->size_bytes = stats.total_bytes;
	is->free_bytes = stats.free_bytes;
	is->unbacked_bytes = stats.unbacked_bytes;
	is->is_file_system_full = stats.disk_is_full;
	is->overhead_bytes = pool_overhead_bytes(&stats);
	is->has_volumes = pool_has_volumes(p);
	is->is_damaged = stats.catalog_damaged;
	is->is_full = stats.disk_is_full || pool_space_is_full(stats.total_bytes - stats.unbacked_bytes,
							       stats.free_bytes, stats.reserve_bytes);
}

static bool is_near(uint64_t a, uint64_t b, uint64_t by)
{
	return a > b ? a - b < by : b - a < by;
}

/* Free space is only told when it has changed by so much that it may matter for where the next copy goes. One that is not open yet is not
 * told of, and one that was is only when it is known why it is not. Another node's is taken over only by who has it open, from who has not: else
 * the two would take turns for ever. */
static bool pool_differs(const struct node_pool *p, const struct fact_pool *was, const struct fact_pool *is,
			 uint64_t free_parts)
{
	if (!is->is_open && (!was || !p->has_condition))
		return false;
	if (was && !uuid_equal(&was->node_id, &is->node_id))
		return is->is_open && !pool_is_served(p->node, was);
	return !was || strcmp(was->name, is->name) != 0 || was->is_open != is->is_open ||
	       was->has_volumes != is->has_volumes || was->is_damaged != is->is_damaged ||
	       was->size_bytes != is->size_bytes || was->is_full != is->is_full ||
	       (!was->overhead_bytes && is->overhead_bytes) || was->is_stalled != is->is_stalled ||
	       was->is_file_deleted != is->is_file_deleted || was->is_write_through != is->is_write_through ||
	       was->is_file_system_full != is->is_file_system_full || was->disk_errors != is->disk_errors ||
	       !is_near(was->free_bytes, is->free_bytes, fact_pool_capacity_bytes(is) / free_parts);
}

/* One of ours of which the record says something else, and what it should say. */
static bool pool_untold(const struct node *n, uint64_t review_revision, struct fact_pool *is)
{
	const struct node_pool *p;
	list_for_each (p, &n->pools->list, link) {
		const struct fact_pool *was = facts_pool(&n->meta->facts, &p->id);
		pool_describe(p, was, is);
		const bool is_reviewed = was && was->revision <= review_revision; /* once in a review */
		if (pool_differs(p, was, is, is_reviewed ? REVIEW_FREE_PARTS : FACT_FREE_PARTS))
			return true;
	}
	/* Exported while the metastore was away, or since its backup. Left as open, it would make the real one look like a clone. */
	const struct fact_pool *f;
	list_for_each (f, &n->meta->facts.pools, link) {
		if (f->is_open && uuid_equal(&f->node_id, &n->id) && !pool_by_id(n, &f->id)) {
			*is = *f;
			is->is_open = false;
			return true;
		}
	}
	return false;
}

static int pool_register(struct node *n, struct fact_pool *is)
{
	struct node_why why;
	const struct fact_pool *was = facts_pool(&n->meta->facts, &is->id);
	is->revision = was ? was->revision : 0;
	return node_pool_record_swap(n, is, &why);
}

/* Whoever rebuilds the metastore takes a registered pool to have reported its replicas. A hung disk delays the others only briefly. */
static void new_pools_report(struct node *n)
{
	const struct node_pool *p;
	bool has_new = false;
	list_for_each (p, &n->pools->list, link)
		has_new |= pool_is_open(p) && !facts_pool(&n->meta->facts, &p->id);
	if (has_new)
		(void)orphans_published_wait(n, rt_now_ns(n->options.rt) + REPORT_NS);
}

/* Once for each opening, since the metastore may have been restored. A release that has written any record has written its node's too. */
static int records_migrate(struct node *n)
{
	const uint64_t opens = n->meta->opens;
	const struct fact_node *node;
	bool has_other_release = false;
	list_for_each (node, &n->meta->facts.nodes, link)
		has_other_release |= node->release != RELEASE_CURRENT;
	if (!has_other_release || n->cluster->migrated_opens == opens)
		return 0;
	struct meta *m = node_meta_enter(n);
	if (!m)
		return OXE_NOTREADY;
	const int err = migrate_metastore(m, &n->id, rt_wall_ns(n->options.rt) / NS_PER_MS);
	node_meta_leave(n, err);
	if (!err)
		n->cluster->migrated_opens = opens;
	return err;
}

static int register_all(struct node *n)
{
	struct fact_pool is;
	if (!n->meta->is_known || !n->meta->is_admitted)
		return OXE_NOTREADY;
	pools_review(n);
	keepers_review(n);
	new_pools_report(n);
	int err = identity_register(n) ?: records_migrate(n);
	/* A node of 0.5.0 would take the previous heartbeat beside this daemon's record for a downgrade, and rewrite the record. */
	if (!err)
		err = node_heartbeat_is_of_another_release(n) ? OXE_NOTREADY : node_register(n);
	if (!err && identity_is_held(n))
		err = node_number_claim(n);
	const uint64_t revision = node_facts_revision(n);
	while (!err && identity_is_held(n) && pool_untold(n, revision, &is))
		err = pool_register(n, &is);
	return err ? err : inventory_publish(n);
}

static void registrar_main(void *arg)
{
	struct node *n = arg;
	while (!n->meta->leaving) {
		uint64_t kicks = n->signals->register_kicks;
		fmutex_lock(&n->cluster->registering);
		uint64_t wait_ns = register_all(n) ? REGISTER_NS : REVIEW_NS;
		fmutex_unlock(&n->cluster->registering);
		uint64_t until_ns = rt_now_ns(n->options.rt) + wait_ns;
		struct fact_pool is;
		while (!n->meta->leaving && kicks == n->signals->register_kicks) {
			uint64_t look_ns = u64_min(until_ns, rt_now_ns(n->options.rt) + POOLS_LOOK_NS);
			if (waitq_wait_until(&n->signals->register_kick, look_ns) || look_ns == until_ns ||
			    pool_untold(n, 0, &is))
				break;
		}
	}
	group_done(&n->keepers);
}

/* ---- begin and end ------------------------------------------------------------------------------------------------------------ */

void membership_init(struct node *n)
{
	n->cluster = mem_zalloc(sizeof(*n->cluster));
	fmutex_init(&n->cluster->registering);
	fmutex_init(&n->cluster->entering);
}

void membership_free(struct node *n)
{
	free(n->cluster);
}

void node_meta_start(struct node *n)
{
	if (!n->options.platform.meta_open || !n->pools->list_is_known)
		return;
	node_hold(n, HOLD, "MetastoreAway", "connecting to the metastore", "");
	group_add(&n->keepers, 2);
	fiber_spawn(n->options.rt, "metastore", metastore_main, n);
	fiber_spawn(n->options.rt, "registrar", registrar_main, n);
	if (n->options.meta_is_shared)
		node_alive_start(n);
}

void node_meta_stop(struct node *n)
{
	n->meta->leaving = true;
	if (n->meta->client)
		meta_hurry(n->meta->client);
	if (n->meta->watch)
		meta_watch_cancel(n->meta->watch);
	waitq_wake_all(&n->meta->changed);
	waitq_wake_all(&n->signals->register_kick);
	waitq_wake_all(&n->meta->facts_changed);
	reaper_kick(n);
	keepers_look(n);
}

bool node_meta_look(const struct node *n, struct node_meta_info *out)
{
	*out = (struct node_meta_info){.answers = node_meta_is_usable(n),
				       .opens = n->meta->opens,
				       .revision = node_store_revision(n),
				       .failures = n->meta->failures,
				       .reap_failures = n->pools->reap_failures};
	return n->options.platform.meta_open;
}
