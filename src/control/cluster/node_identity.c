/*
 * node_identity.c: one daemon at a time is a node.
 *
 * The node id is in pools.json, so every copy of a data directory has it. A daemon that opens a shared metastore decides,
 * before it writes or starts anything, whether it is that node. The first row that applies counts:
 *
 *     evidence                                                                       verdict
 *     the identity record was written under the data directory lock that we hold     same node: a restart
 *     the node has registered since this directory was copied, and we have neither   another machine: take a new id
 *       its name and address nor its replicas
 *     the node has no heartbeat                                                      same node
 *     we listen on its address, or connections to its address are refused            same node: a reboot, or a moved disk
 *     it answers a challenge                                                         another machine: take a new id
 *     it has no address to try, and no answer comes within ANSWER_NS                 same node
 *     otherwise                                                                      wait for an answer or the heartbeat's end
 *
 * A challenge is a key "challenge/NODE/INSTANCE", which the daemon that is the node deletes.
 *
 * "Same node" can be wrong about a daemon that is still alive. That one then sees its identity record change. If its
 * heartbeat never lapsed it takes the record back and names the other as displaced; otherwise it was the one that was
 * replaced. The loser takes a new id, so two daemons never take turns.
 */
#include "control/cluster/cluster.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "data/frontend/where.h"

#include <stdio.h>

#define POLL_NS	     (20 * NS_PER_MS)
#define ANSWER_NS    (500 * NS_PER_MS)
#define CONNECT_NS   (500 * NS_PER_MS)
#define LISTENERS_NS NS_PER_S	     /* an address that is not bound by then is somebody else's */
#define RECOVERY_NS  (30 * NS_PER_S) /* a pool that is not open by then is no evidence */
#define HOLD	     "identity"

enum verdict { SAME_NODE, ANOTHER_MACHINE, UNDECIDED };

/* What one admission has found out so far. */
struct admission {
	struct node *node;
	struct meta *meta;
	const struct facts *facts;
	uint64_t began_ns;
	uint64_t challenged_ns; /* 0: no challenge is written yet */
	uint64_t
		listening_ns; /* since when something has accepted connections at the node's address; 0: nothing does */
	const char *evidence; /* of ANOTHER_MACHINE, for the log */
	uint64_t revision;    /* of `record`; 0: there is none */
	struct identity_record record;
};

static void challenge_key(char key[FACT_KEY_SIZE], const struct uuid *node_id, const struct uuid *instance_id)
{
	char node[UUID_TEXT_LEN + 1], instance[UUID_TEXT_LEN + 1];
	snprintf(key, FACT_KEY_SIZE, "challenge/%s/%s", uuid_format(node_id, node),
		 instance_id ? uuid_format(instance_id, instance) : "");
}

static void data_dir_describe(const struct node *n, char out[IDENTITY_DATA_DIR_SIZE])
{
	char boot[UUID_TEXT_LEN + 1];
	out[0] = '\0';
	if (n->options.platform.data_dir_lock && !uuid_is_nil(&n->options.boot_id))
		snprintf(out, IDENTITY_DATA_DIR_SIZE, "%s/%s", uuid_format(&n->options.boot_id, boot),
			 n->options.platform.data_dir_lock);
}

/* ---- taking a new id ------------------------------------------------------------------------------------------------- */

/* A clone with the original's name would make that name ambiguous for everybody. */
static void name_disambiguate(struct node *n, const struct facts *facts)
{
	char id[UUID_TEXT_LEN + 1];
	const struct fact_node *original = facts_node(facts, &n->pools->former_id);
	if (original && n->options.name && strcmp(original->name, n->options.name) == 0)
		snprintf(n->name, sizeof(n->name), "%.100s-%.8s", n->options.name, uuid_format(&n->id, id));
}

static int id_renew(struct node *n, const struct facts *facts, const char *evidence)
{
	struct node_identity *identity = &n->cluster->identity;
	struct node_why why;
	struct node_pool *p;
	char message[480], original_name[NODE_NAME_SIZE];

	fmutex_lock(&n->pools->membership);
	const struct fact_node *original = facts_node(facts, &n->id);
	const struct fact_sign *heartbeat = facts_sign(facts, &n->id);
	snprintf(original_name, sizeof(original_name), "%s",
		 original ? original->name : "(not registered yet)");
	list_for_each (p, &n->pools->list, link) {
		const struct fact_pool *f = facts_pool(facts, &p->id);
		/* A pool that the living node cannot find is not on both machines. */
		if (f && uuid_equal(&f->node_id, &n->id) &&
		    (f->is_open || !heartbeat || !heartbeat->is_there))
			p->identity.is_duplicate = true;
	}
	const struct uuid old_id = n->id, old_former_id = n->pools->former_id;
	n->pools->former_id = old_id;
	n->id = rt_random_uuid(n->options.rt);
	int err = node_state_save(n, &why);
	fmutex_unlock(&n->pools->membership);
	if (err) {
		n->id = old_id;
		n->pools->former_id = old_former_id;
		snprintf(message, sizeof(message),
			 "This machine is a clone of node %.100s and cannot store a new node id: %.280s",
			 original_name, why.message);
		node_hold(n, HOLD, "NodeIdInUse", message,
			  "Make the data directory writable. Oxbow retries automatically.");
		return err;
	}

	identity->revision = 0;
	identity->owns_record = identity->must_yield = false;
	identity->displaced_id = (struct uuid){0};
	n->access->number = 0;
	name_disambiguate(n, facts);
	node_release(n, HOLD);
	snprintf(message, sizeof(message),
		 "This machine is a clone of node %.100s (%s), so it took a new node id and is now node "
		 "%.110s.",
		 original_name, evidence, n->name);
	LOG_WARN("node.id_renewed", message, F_UUID("node", &n->id), F_UUID("former_node", &old_id), F_NOTICE,
		 F_STR("hint", "Give it a name of its own (oxbowd --node) and pools of its own. Pools that "
			       "were cloned with it hold no replicas."));
	return 0;
}

/* ---- admission ------------------------------------------------------------------------------------------------------- */

static bool listeners_are_starting(const struct node *n)
{
	const struct node_hold *h;
	list_for_each (h, &n->signals->holds, link) {
		if (strcmp(h->name, "start") == 0 || strncmp(h->name, "nvme-", 5) == 0)
			return true;
	}
	return false;
}

/* Where other nodes reach this one; "": nowhere. */
static const char *own_address(const struct node *n)
{
	for (size_t i = 0; i < n->cluster->address_count; i++) {
		if (n->cluster->addresses[i].protocol == NODE_NVME_TCP)
			return n->cluster->addresses[i].text;
	}
	return "";
}

static bool names_one_machine(const char *address)
{
	return *address && !strstr(address, "tcp:0.0.0.0:") && !strstr(address, "tcp:[::]:");
}

/* An advertised address proves nothing, since a clone has the same options. A connection that stays on this machine, to the port on which this daemon
 * listens everywhere, does. */
static bool reaches_own_listener(const struct node *n, struct rt_conn *conn)
{
	if (!n->options.advertised_address || !*own_address(n) || names_one_machine(own_address(n)))
		return false;
	struct where own = where_of(own_address(n)), peer = where_of(rt_conn_peer(conn));
	return own.is_v6 >= peer.is_v6 && strcmp(own.port, peer.port) == 0 &&
	       where_is_near(rt_conn_local(conn), rt_conn_peer(conn));
}

/* Do the pools here have the node's in-sync replicas: some, and all that they should? */
static bool holds_its_replicas(const struct node *n, const struct facts *facts)
{
	const struct fact_view *view;
	struct volume_info info;
	bool has_any = false;
	list_for_each (view, &facts->views, link) {
		for (uint32_t i = 0; i < view->count; i++) {
			const struct node_pool *p = pool_by_id(n, &view->pools[i]);
			if (view->roles[i] != VIEW_MEMBER || !p || !pool_is_open(p) ||
			    pool_of_another(n, facts, &p->id))
				continue;
			if (volume_get_any(p->pool, &view->volume_id, &info) != 0)
				return false;
			has_any = true;
		}
	}
	return has_any;
}

/* *lease: that the key is under. */
static int key_look(struct meta *m, const char *key, bool *exists, uint64_t *lease)
{
	struct meta_list found;
	int err = meta_get(m, key, &found);
	if (err)
		return err;
	*exists = found.count > 0;
	*lease = found.count ? found.entries[0].lease : 0;
	meta_list_free(&found);
	return 0;
}

static int record_read(struct admission *a)
{
	char key[FACT_KEY_SIZE];
	struct meta_list found;
	fact_key(key, "identity", &a->node->id);
	int err = meta_get(a->meta, key, &found);
	if (err)
		return err;
	a->revision = found.count ? found.entries[0].mod_revision : 0;
	/* A record that is not understood is no evidence, like a missing one. */
	if (!found.count ||
	    identity_record_decode(found.entries[0].value, found.entries[0].value_len_bytes, &a->record) != 0)
		memset(&a->record, 0, sizeof(a->record));
	meta_list_free(&found);
	return 0;
}

/* The node has a heartbeat that is not ours: from a daemon that has just died, or from one that runs elsewhere. */
static int liveness_judge(struct admission *a, const char *address, enum verdict *verdict)
{
	struct node *n = a->node;
	struct rt *rt = n->options.rt;
	char key[FACT_KEY_SIZE];
	challenge_key(key, &n->id, &n->cluster->identity.instance_id);

	if (a->challenged_ns) {
		bool is_unanswered;
		uint64_t lease;
		int err = key_look(a->meta, key, &is_unanswered, &lease);
		if (err)
			return err;
		if (!is_unanswered) {
			a->evidence = "that node is running";
			*verdict = ANOTHER_MACHINE;
			return 0;
		}
	}

	if (names_one_machine(address)) {
		struct rt_conn *conn;
		int err = strcmp(address, own_address(n)) == 0
				  ? OXE_CLOSED
				  : rt_connect(rt, address, rt_now_exact_ns(rt) + CONNECT_NS, &conn);
		bool is_self = !err && reaches_own_listener(n, conn);
		if (!err)
			rt_conn_close(conn);
		if (err == OXE_CLOSED || is_self) {
			*verdict = SAME_NODE;
			return 0;
		}
		a->listening_ns = err ? 0 : a->listening_ns ? a->listening_ns : rt_now_ns(rt);
		/* It may be unable to answer a challenge. The heartbeat of a dead daemon ends after half of the fail-over time. */
		if (a->listening_ns && rt_now_ns(rt) - a->listening_ns > n->options.fail_over_ns) {
			a->evidence = "that node keeps sending heartbeats";
			*verdict = ANOTHER_MACHINE;
			return 0;
		}
	} else if (a->challenged_ns && rt_now_ns(rt) - a->challenged_ns > ANSWER_NS) {
		*verdict = SAME_NODE;
		return 0;
	}

	if (a->challenged_ns)
		return 0;
	uint64_t revision;
	char message[480];
	int err = meta_put(a->meta, key, "", 0, META_ANY, 0, &revision);
	a->challenged_ns = rt_now_ns(rt);
	snprintf(message, sizeof(message),
		 "A daemon with this node's id still has a heartbeat (address: %.130s). Waiting to see "
		 "whether it is running.",
		 *address ? address : "none");
	node_hold(n, HOLD, "NodeIdInUse", message,
		  "If it has died, this node starts when the heartbeat ends. If it runs, this machine is a "
		  "clone and takes a new node id.");
	LOG_INFO("node.id_contested", message, F_UUID("node", &n->id));
	return err;
}

/* One pass over the table at the top of this file. */
static int judge(struct admission *a, enum verdict *verdict)
{
	struct node *n = a->node;
	const struct node_identity *identity = &n->cluster->identity;
	const struct identity_record *record = &a->record;
	char data_dir[IDENTITY_DATA_DIR_SIZE], key[FACT_KEY_SIZE];
	int err = record_read(a);
	if (err)
		return err;

	data_dir_describe(n, data_dir);
	bool is_ours = uuid_equal(&record->instance_id, &identity->instance_id) ||
		       (*data_dir && strcmp(data_dir, record->data_dir) == 0);
	/* The metastore was restored under this running daemon. */
	bool is_from_our_past = identity->heartbeat_lease && record->registrations < n->pools->registrations;
	*verdict = SAME_NODE;
	if (!n->options.meta_is_shared || is_ours || is_from_our_past)
		return 0;

	bool has_heartbeat;
	uint64_t lease;
	fact_key(key, "alive", &n->id);
	err = key_look(a->meta, key, &has_heartbeat, &lease);
	bool is_older = record->registrations > n->pools->registrations;
	if (err || (!is_older && (!has_heartbeat || lease == n->cluster->lease)))
		return err;

	uint64_t waited_ns = rt_now_ns(n->options.rt) - a->began_ns;
	*verdict = UNDECIDED;
	if (listeners_are_starting(n) && waited_ns < LISTENERS_NS)
		return 0;
	const struct fact_node *registered = facts_node(a->facts, &n->id);
	const char *address = registered && registered->address_count ? registered->addresses[0] : "";
	const char *own = n->options.advertised_address ? n->options.advertised_address : own_address(n);
	bool looks_the_same =
		registered && strcmp(registered->name, n->name) == 0 && strcmp(address, own) == 0;
	if (is_older && !looks_the_same) {
		if (!pools_are_tried(n) && waited_ns < RECOVERY_NS)
			return 0;
		if (!holds_its_replicas(n, a->facts)) {
			a->evidence = "that node has registered from another machine since the data "
				      "directory was copied";
			*verdict = ANOTHER_MACHINE;
			return 0;
		}
	}
	if (has_heartbeat)
		return liveness_judge(a, address, verdict);
	*verdict = SAME_NODE;
	return 0;
}

static void same_node_admit(struct admission *a)
{
	struct node *n = a->node;
	struct node_identity *identity = &n->cluster->identity;
	identity->revision = a->revision;
	identity->owns_record = uuid_equal(&a->record.instance_id, &identity->instance_id);
	identity->written_list_generation = a->record.list_generation;
	if (identity->owns_record)
		return;
	if (a->record.registrations > n->pools->registrations) {
		LOG_WARN("node.data_dir_outdated",
			 "The data directory is older than this node's record in the metastore: it was "
			 "restored from a backup. "
			 "Check 'oxbow token list' for tokens that were revoked since.",
			 F_UUID("node", &n->id), F_NOTICE, F_U64("registrations", n->pools->registrations),
			 F_U64("registrations_in_metastore", a->record.registrations));
		n->pools->registrations = a->record.registrations;
		identity->is_counted = false;
	}
	pool_list_catch_up(n, &a->record, a->facts);
}

int identity_admit(struct node *n, struct meta *m, const struct facts *facts)
{
	struct node_identity *identity = &n->cluster->identity;
	if (uuid_is_nil(&identity->instance_id))
		identity->instance_id = rt_random_uuid(n->options.rt);
	name_disambiguate(n, facts);

	struct admission *a = mem_zalloc(sizeof(*a));
	a->node = n;
	a->meta = m;
	a->facts = facts;
	a->began_ns = rt_now_ns(n->options.rt);
	enum verdict verdict = UNDECIDED;
	int err = judge(a, &verdict);
	while (!err && verdict == UNDECIDED) {
		bool is_long = rt_now_ns(n->options.rt) - a->began_ns > NS_PER_S;
		fiber_sleep(is_long ? 10 * POLL_NS : a->challenged_ns ? POLL_NS : NS_PER_MS);
		err = n->meta->leaving ? OXE_CANCELLED : judge(a, &verdict);
	}
	node_release(n, HOLD);
	if (!err && verdict == ANOTHER_MACHINE)
		err = id_renew(n, facts, a->evidence);
	else if (!err)
		same_node_admit(a);
	free(a);

	n->meta->is_admitted = !err;
	identity->is_challenged = n->options.meta_is_shared;
	identity->must_yield = false;
	return err;
}

/* ---- being the node -------------------------------------------------------------------------------------------------- */

bool identity_is_held(const struct node *n)
{
	return n->meta->is_admitted && n->cluster->identity.owns_record;
}

bool identity_hear(struct node *n, const struct meta_entry *entry)
{
	struct node_identity *identity = &n->cluster->identity;
	char key[FACT_KEY_SIZE];
	if (strncmp(entry->key, "challenge/", strlen("challenge/")) == 0) {
		challenge_key(key, &n->id, NULL);
		if (!entry->deleted && strncmp(entry->key, key, strlen(key)) == 0) {
			identity->is_challenged = true;
			node_register_kick(n);
		}
		return true;
	}
	fact_key(key, "node", &n->pools->former_id);
	if (strcmp(entry->key, key) == 0)
		node_register_kick(n); /* the original may have registered under our name */
	fact_key(key, "identity", &n->id);
	if (strcmp(entry->key, key) != 0 || entry->mod_revision <= identity->revision)
		return strncmp(entry->key, "identity/", strlen("identity/")) == 0;

	identity->revision = entry->deleted ? 0 : entry->mod_revision;
	identity->owns_record = false;
	struct identity_record *record = mem_alloc(sizeof(*record));
	if (!entry->deleted && identity_record_decode(entry->value, entry->value_len_bytes, record) == 0) {
		identity->owns_record = uuid_equal(&record->instance_id, &identity->instance_id);
		identity->written_list_generation = record->list_generation;
		if (!identity->owns_record) {
			char data_dir[IDENTITY_DATA_DIR_SIZE];
			data_dir_describe(n, data_dir);
			/* A write of the daemon that ran here before may arrive after its death. */
			bool is_predecessor =
				!n->options.meta_is_shared ||
				(*data_dir && strcmp(data_dir, record->data_dir) == 0) ||
				record->registrations + identity->is_counted <= n->pools->registrations;
			bool never_lapsed =
				node_has_lease(n) && identity->heartbeat_lease == n->cluster->lease;
			bool is_displaced = uuid_equal(&record->displaced_id, &identity->instance_id);
			identity->must_yield = is_displaced || !(never_lapsed || is_predecessor);
			identity->displaced_id = record->instance_id;
			n->pools->registrations = u64_max(n->pools->registrations, record->registrations);
			identity->is_counted = false;
			node_register_kick(n);
		}
	}
	free(record);
	return true;
}

static int record_write(struct node *n)
{
	struct node_identity *identity = &n->cluster->identity;
	struct node_why why;
	struct node_pool *p;
	char key[FACT_KEY_SIZE];

	/* pools.json first: after a crash in between, the record must not make this directory look like an old copy. */
	if (n->options.meta_is_shared && !identity->is_counted) {
		fmutex_lock(&n->pools->membership);
		n->pools->registrations++;
		if (node_state_save(n, &why) != 0) {
			n->pools->registrations--;
			LOG_WARN("node.save_failed", why.message, F_UUID("node", &n->id));
		}
		fmutex_unlock(&n->pools->membership);
		identity->is_counted = true;
	}
	if (!n->meta->is_admitted || identity->must_yield)
		return OXE_NOTREADY;

	struct identity_record *record = mem_zalloc(sizeof(*record));
	record->instance_id = identity->instance_id;
	record->displaced_id = identity->displaced_id;
	record->registrations = n->pools->registrations;
	record->list_generation = n->pools->list_generation;
	data_dir_describe(n, record->data_dir);
	list_for_each (p, &n->pools->list, link) {
		if (!pool_is_remembered(p) || record->pool_count == IDENTITY_POOLS_MAX)
			continue;
		record->pools[record->pool_count].id = p->id;
		memcpy(record->pools[record->pool_count++].path, p->path, sizeof(p->path));
	}
	char *value = identity_record_encode(record);
	free(record);
	fact_key(key, "identity", &n->id);
	return node_meta_put(n, key, value, identity->revision, "this node's identity", &why);
}

static int challenges_answer(struct node *n)
{
	char prefix[FACT_KEY_SIZE], own[FACT_KEY_SIZE];
	struct meta_list challenges = {0};
	struct meta *m = node_meta_enter(n);
	if (!m)
		return OXE_NOTREADY;
	n->cluster->identity.is_challenged = false;
	challenge_key(prefix, &n->id, NULL);
	challenge_key(own, &n->id, &n->cluster->identity.instance_id);
	int err = meta_range(m, &(struct meta_range){.prefix = prefix}, &challenges);
	for (size_t i = 0; !err && i < challenges.count; i++) {
		uint64_t revision;
		const struct meta_entry *e = &challenges.entries[i];
		err = meta_delete(m, e->key, e->mod_revision, &revision);
		if (!err && strcmp(e->key, own) != 0)
			LOG_WARN("node.clone_seen",
				 "A clone of this machine started with this node's id. It takes a new id; "
				 "this node is unaffected.",
				 F_UUID("node", &n->id));
	}
	n->cluster->identity.is_challenged |= err || challenges.more;
	meta_list_free(&challenges);
	node_meta_leave(n, err);
	return err;
}

int identity_register(struct node *n)
{
	struct node_identity *identity = &n->cluster->identity;
	int err = n->meta->is_admitted ? 0 : OXE_NOTREADY;
	if (!err && identity->must_yield) {
		err = id_renew(n, &n->meta->facts, "another daemon runs as that node");
		pools_review(n);
		keepers_look(n);
		attachments_hear(n, n->meta->revision);
		paths_hear_anew(n);
		paths_tell(n);
	}
	name_disambiguate(n, &n->meta->facts);
	if (n->pools->must_save || n->pools->must_save_checkpoints) {
		struct node_why why;
		fmutex_lock(&n->pools->membership);
		if (n->pools->must_save)
			n->pools->must_save = node_state_save(n, &why) != 0;
		else
			n->pools->must_save_checkpoints = node_state_save_checkpoints(n, &why) != 0;
		fmutex_unlock(&n->pools->membership);
	}
	bool is_current = identity->owns_record &&
			  identity->written_list_generation == n->pools->list_generation &&
			  (identity->is_counted || !n->options.meta_is_shared);
	if (!err && !is_current)
		err = record_write(n);
	if (!err && !identity_is_held(n))
		err = OXE_NOTREADY;
	if (!err && identity->is_challenged)
		err = challenges_answer(n);
	return err;
}

int identity_forget(struct node *n, const struct uuid *node_id, struct node_why *why)
{
	char key[FACT_KEY_SIZE];
	struct meta_list found;
	struct meta *m = node_meta_enter(n);
	if (!m)
		return node_meta_away(n, why);
	fact_key(key, "identity", node_id);
	int err = meta_get(m, key, &found);
	node_meta_leave(n, err);
	if (err)
		return why_failed(why, err, "cannot read the node's identity from the metastore");
	uint64_t revision = found.count ? found.entries[0].mod_revision : 0;
	meta_list_free(&found);
	return revision ? node_meta_put(n, key, NULL, revision, "the node", why) : 0;
}
