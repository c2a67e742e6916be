/* facts.c: the table of what the metastore says. See facts.h. */
#include "control/record/facts.h"

#include "base/prng.h"
#include "control/record/document.h"
#include "control/record/facts_value.h"
#include "control/record/group_record.h"

/* ---- the table ----------------------------------------------------------------------------------------------------------- */

/* What every fact begins with. */
struct fact {
	struct list link;
	struct hnode by_id;
	struct uuid id;
};
#define IS_FACT(type, member)                                                                                \
	static_assert(offsetof(struct type, by_id) == offsetof(struct fact, by_id) &&                        \
			      offsetof(struct type, member) == offsetof(struct fact, id),                    \
		      "a fact")
IS_FACT(fact_node, id);
IS_FACT(fact_sign, id);
IS_FACT(fact_pool, id);
IS_FACT(fact_volume, id);
IS_FACT(fact_view, volume_id);
IS_FACT(fact_load, id);
IS_FACT(fact_lease, volume_id);
IS_FACT(fact_local, volume_id);
IS_FACT(fact_reap, volume_id);
IS_FACT(fact_group, attempt);
IS_FACT(fact_attachment, volume_id); /* of which there may be several of one id */

struct fact_notes {
	struct fact fact;
	struct notes_version version;
};

enum fact_kind {
	NODE,
	SIGN,
	POOL,
	VOLUME,
	VIEW,
	LOAD,
	ATTACHMENT,
	LEASE,
	LOCAL,
	REAP,
	GROUP,
	RESERVATION,
	NOTES_VERSION,
	FACT_KINDS
};

static struct list *list_of(struct facts *f, enum fact_kind kind)
{
	struct list *const lists[FACT_KINDS] = {
		&f->nodes,  &f->signs,	      &f->pools,	 &f->volumes, &f->views,
		&f->loads,  &f->attachments,  &f->leases,	 &f->locals,  &f->reaps,
		&f->groups, &f->reservations, &f->notes_versions};
	return lists[kind];
}

void facts_init(struct facts *f)
{
	*f = (struct facts){0};
	for (enum fact_kind kind = NODE; kind < FACT_KINDS; kind++)
		list_init(list_of(f, kind));
	list_init(&f->arriving);
}

/* A volume and its view have one id, and hashes of their own. */
static uint64_t hash_of(enum fact_kind kind, const struct uuid *id)
{
	return uuid_hash(id) ^ kind;
}

static void *fact_find(const struct facts *f, enum fact_kind kind, const struct uuid *id)
{
	uint64_t hash = hash_of(kind, id);
	for (struct hnode *n = htab_first(&f->by_id, hash); n; n = htab_next(n)) {
		struct fact *fact = container_of(n, struct fact, by_id);
		if (uuid_equal(&fact->id, id))
			return fact;
	}
	return NULL;
}

static void fact_insert(struct facts *f, enum fact_kind kind, void *new)
{
	struct fact *fact = new;
	list_add_tail(list_of(f, kind), &fact->link);
	htab_insert(&f->by_id, &fact->by_id, hash_of(kind, &fact->id));
}

/* The caller's, then. */
static void *fact_take(struct facts *f, struct fact *fact)
{
	if (!fact)
		return NULL;
	list_del(&fact->link);
	htab_remove(&f->by_id, &fact->by_id);
	return fact;
}

void facts_clear(struct facts *f)
{
	struct fact_volume *volume;
	list_for_each (volume, &f->volumes, link) {
		htab_remove(&f->volumes_by_name, &volume->by_name);
		free(volume->uses);
	}
	for (enum fact_kind kind = NODE; kind < FACT_KINDS; kind++) {
		struct list *list = list_of(f, kind);
		while (!list_empty(list))
			free(fact_take(f, list_first(list, struct fact, link)));
	}
	documents_free(f);
	htab_free(&f->by_id);
	htab_free(&f->volumes_by_name);
	facts_init(f);
}

const struct fact_node *facts_node(const struct facts *f, const struct uuid *id)
{
	return fact_find(f, NODE, id);
}

bool facts_node_has(const struct facts *f, const struct uuid *id, enum release_feature feature)
{
	const struct fact_node *node = f ? facts_node(f, id) : NULL;
	return node && release_has(node->release, feature);
}

const struct fact_node *facts_node_without(const struct facts *f, enum release_feature feature)
{
	return facts_peer_without(f, feature, NULL);
}

const struct fact_node *facts_peer_without(const struct facts *f, enum release_feature feature,
					   const struct uuid *own_id)
{
	const struct fact_node *node;
	list_for_each (node, &f->nodes, link)
		if (!release_has(node->release, feature) && !(own_id && uuid_equal(&node->id, own_id)))
			return node;
	return NULL;
}

const struct fact_group *facts_group(const struct facts *f, const struct uuid *attempt)
{
	return fact_find(f, GROUP, attempt);
}

const struct fact_sign *facts_sign(const struct facts *f, const struct uuid *node_id)
{
	return fact_find(f, SIGN, node_id);
}

const struct fact_pool *facts_pool(const struct facts *f, const struct uuid *id)
{
	return fact_find(f, POOL, id);
}

const struct fact_volume *facts_volume(const struct facts *f, const struct uuid *id)
{
	return fact_find(f, VOLUME, id);
}

const struct fact_view *facts_view(const struct facts *f, const struct uuid *volume_id)
{
	return fact_find(f, VIEW, volume_id);
}

const struct fact_load *facts_load(const struct facts *f, const struct uuid *id)
{
	return fact_find(f, LOAD, id);
}

const struct fact_lease *facts_lease(const struct facts *f, const struct uuid *volume_id)
{
	return fact_find(f, LEASE, volume_id);
}

const struct notes_version *facts_notes_version(const struct facts *f, const struct uuid *volume_id)
{
	const struct fact_notes *notes = (const void *)fact_find(f, NOTES_VERSION, volume_id);
	return notes ? &notes->version : NULL;
}

bool facts_has_reservation(const struct facts *f, const struct uuid *volume_id)
{
	return fact_find(f, RESERVATION, volume_id) != NULL;
}

const struct fact_local *facts_local(const struct facts *f, const struct uuid *pool_id,
				     const struct uuid *volume_id)
{
	for (struct hnode *n = htab_first(&f->by_id, hash_of(LOCAL, volume_id)); n; n = htab_next(n)) {
		const struct fact_local *l = container_of(n, struct fact_local, by_id);
		if (uuid_equal(&l->volume_id, volume_id) && uuid_equal(&l->pool_id, pool_id))
			return l;
	}
	return NULL;
}

const struct fact_attachment *facts_attachment(const struct facts *f, const struct uuid *volume_id,
					       const struct uuid *node_id)
{
	uint64_t hash = hash_of(ATTACHMENT, volume_id);
	for (struct hnode *n = htab_first(&f->by_id, hash); n; n = htab_next(n)) {
		const struct fact_attachment *a = container_of(n, struct fact_attachment, by_id);
		if (uuid_equal(&a->volume_id, volume_id) && (!node_id || uuid_equal(&a->node_id, node_id)))
			return a;
	}
	return NULL;
}

const struct fact_volume *facts_volume_changed(const struct facts *f, uint64_t change)
{
	const struct fact_volume *first = NULL;
	for (const struct list *l = f->volumes.prev; l != &f->volumes; l = l->prev) {
		const struct fact_volume *v = list_entry(l, struct fact_volume, link);
		if (v->change <= change)
			break;
		first = v;
	}
	return first;
}

static uint64_t name_hash(const char *name)
{
	return hash_bytes(name, strlen(name));
}

const struct fact_volume *facts_volume_named(const struct facts *f, const char *name)
{
	for (struct hnode *n = htab_first(&f->volumes_by_name, name_hash(name)); n; n = htab_next(n)) {
		const struct fact_volume *v = container_of(n, struct fact_volume, by_name);
		if (strcmp(v->name, name) == 0)
			return v;
	}
	return NULL;
}

const struct fact_reap *facts_reap(const struct facts *f, const struct uuid *pool_id,
				   const struct uuid *volume_id)
{
	for (struct hnode *n = htab_first(&f->by_id, hash_of(REAP, volume_id)); n; n = htab_next(n)) {
		const struct fact_reap *r = container_of(n, struct fact_reap, by_id);
		if (uuid_equal(&r->volume_id, volume_id) && (!pool_id || uuid_equal(&r->pool_id, pool_id)))
			return r;
	}
	return NULL;
}

bool facts_is_adopting(const struct facts *f, const struct uuid *volume_id)
{
	const struct fact_volume *v = facts_volume(f, volume_id);
	return v && v->state == FACT_ADOPTING;
}

bool facts_is_silent(const struct facts *f, const struct uuid *node_id, uint64_t *since_ns)
{
	const struct fact_sign *sign = facts_sign(f, node_id);
	*since_ns = sign ? sign->since_ns : f->known_ns;
	return !sign || !sign->is_there;
}

bool facts_keeps_restarting(const struct facts *f, const struct uuid *node_id)
{
	const struct fact_sign *sign = facts_sign(f, node_id);
	return sign && sign->is_there && sign->starts >= FACT_RESTARTING_STARTS;
}

/* ---- a volume's own ----------------------------------------------------------------------------------------------------------- */

void fact_home_set(struct fact_volume *v, const struct uuid *node_id)
{
	if (uuid_equal(&v->home_id, node_id))
		return;
	v->leaving_id = v->home_id;
	v->home_id = *node_id;
}

void fact_deed_add(struct fact_volume *v, const struct fact_deed *deed)
{
	if (v->deed_count == FACT_DEEDS_MAX) {
		v->deed_count--;
		memmove(v->deeds, v->deeds + 1, v->deed_count * sizeof(*deed));
	}
	v->deeds[v->deed_count++] = *deed;
}

static bool placed_find(const struct fact_volume *v, const struct uuid *pool_id, uint32_t *i)
{
	for (*i = 0; *i < v->placed_count; ++*i) {
		if (uuid_equal(&v->placed[*i], pool_id))
			return true;
	}
	return false;
}

bool fact_is_placed(const struct fact_volume *v, const struct uuid *pool_id)
{
	uint32_t i;
	return placed_find(v, pool_id, &i);
}

void fact_place(struct fact_volume *v, const struct uuid *pool_id, uint64_t now_ns)
{
	assert(v->placed_count < VIEW_REPLICAS_MAX);
	v->placed_ns[v->placed_count] = now_ns;
	v->is_pinned[v->placed_count] = false;
	v->placed[v->placed_count++] = *pool_id;
}

void fact_unplace(struct fact_volume *v, const struct uuid *pool_id)
{
	uint32_t i;
	if (!placed_find(v, pool_id, &i))
		return;
	for (v->placed_count--; i < v->placed_count; i++) {
		v->placed[i] = v->placed[i + 1];
		v->placed_ns[i] = v->placed_ns[i + 1];
		v->is_pinned[i] = v->is_pinned[i + 1];
	}
}

/* ---- what volumes take of others ----------------------------------------------------------------------------------------------- */

/* Of what there is of it: record, view, both or neither. */
struct share {
	uint32_t recovering; /* how many of the first pools hold a replica of a recovering volume */
	struct uuid home_id, pools[2 * VIEW_REPLICAS_MAX];
	uint32_t count;
	bool is_arriving;
};

static bool share_has(const struct share *s, const struct uuid *pool_id)
{
	for (uint32_t i = 0; i < s->count; i++) {
		if (uuid_equal(&s->pools[i], pool_id))
			return true;
	}
	return false;
}

bool fact_view_is_recovering(const struct fact_view *view)
{
	for (uint32_t i = 0; view && i < view->count; i++)
		if (view->roles[i] != VIEW_MEMBER)
			return true;
	return false;
}

static void share_of(const struct fact_volume *v, const struct fact_view *view, struct share *out)
{
	out->home_id = v->home_id;
	out->count = 0;
	out->is_arriving = false;
	out->recovering = view && fact_view_is_recovering(view) ? view->count : 0;
	for (uint32_t i = 0; view && i < view->count; i++) {
		out->pools[out->count++] = view->pools[i];
		out->is_arriving |= (view->roles[i] == VIEW_JOINING || view->is_new[i]) &&
				    fact_is_placed(v, &view->pools[i]);
		/* A move whose rebuild has failed is tried again. */
		out->is_arriving |=
			out->recovering && v->wish.replicas && !fact_is_placed(v, &view->pools[i]);
	}
	for (uint32_t i = 0; i < v->placed_count; i++) {
		if (share_has(out, &v->placed[i]))
			continue;
		out->pools[out->count++] = v->placed[i];
		out->is_arriving = true;
	}
}

/* The volume's use of that pool or node. A load is made with its first use, and freed with its last. */
static struct fact_use *use_get(struct facts *f, struct fact_volume *v, const struct uuid *id)
{
	for (uint32_t i = 0; i < v->use_count; i++) {
		if (uuid_equal(&v->uses[i].load->id, id))
			return &v->uses[i];
	}
	struct fact_load *load = fact_find(f, LOAD, id);
	if (!load) {
		load = mem_zalloc(sizeof(*load));
		load->id = *id;
		list_init(&load->uses);
		fact_insert(f, LOAD, load);
	}
	struct fact_use *use = &v->uses[v->use_count++];
	*use = (struct fact_use){.load = load, .volume = v};
	list_add_tail(&load->uses, &use->link);
	load->use_count++;
	return use;
}

static void uses_add(struct facts *f, struct fact_volume *v, const struct share *s)
{
	assert(!v->uses && !v->use_count);
	v->uses = mem_alloc((1 + 2 * s->count) * sizeof(*v->uses)); /* the primary; each pool and its node */
	struct fact_use *home = use_get(f, v, &s->home_id);
	home->is_home = true;
	for (uint32_t i = 0; i < s->count; i++) {
		const struct fact_pool *pool = facts_pool(f, &s->pools[i]);
		struct fact_use *use = use_get(f, v, &s->pools[i]);
		use->is_pool = true;
		use->is_recovering = i < s->recovering;
		if (!pool || uuid_equal(&pool->node_id, &s->home_id))
			continue;
		use_get(f, v, &pool->node_id)->remote_replicas++;
		home->remote_replicas++;
	}
	for (const struct fact_use *use = v->uses; use < v->uses + v->use_count; use++) {
		use->load->promised_bytes += use->is_pool ? fact_volume_provisioned_bytes(v) : 0;
		use->load->recovering += use->is_recovering;
		use->load->homes += use->is_home;
		use->load->remote_replicas += use->remote_replicas;
	}
}

static void uses_remove(struct facts *f, struct fact_volume *v)
{
	for (uint32_t i = 0; i < v->use_count; i++) {
		struct fact_use *use = &v->uses[i];
		struct fact_load *load = use->load;
		load->promised_bytes -= use->is_pool ? fact_volume_provisioned_bytes(v) : 0;
		load->recovering -= use->is_recovering;
		load->homes -= use->is_home;
		load->remote_replicas -= use->remote_replicas;
		list_del(&use->link);
		if (--load->use_count > 0)
			continue;
		assert(!load->promised_bytes && !load->homes && !load->remote_replicas);
		free(fact_take(f, (struct fact *)load));
	}
	free(v->uses);
	v->uses = NULL;
	v->use_count = 0;
}

static void volume_changed(struct facts *f, struct fact_volume *v)
{
	v->change = f->changes;
	list_del(&v->link);
	list_add_tail(&f->volumes, &v->link);
}

/* A node or pool came, went or changed, which is a change of the volumes that use it. */
static void users_changed(struct facts *f, const struct uuid *id)
{
	const struct fact_load *load = facts_load(f, id);
	const struct fact_use *use;
	f->change_of_all = ++f->changes;
	if (!load)
		return;
	list_for_each (use, &load->uses, link)
		volume_changed(f, use->volume);
}

/* The pool has another node now, or none. Each volume that is counted again moves to the end of the pool's list. */
static void users_count_again(struct facts *f, const struct uuid *pool_id)
{
	const struct fact_load *load = facts_load(f, pool_id);
	for (uint32_t left = load ? load->use_count : 0; left > 0; left--) {
		struct share share;
		load = facts_load(f, pool_id);
		struct fact_volume *v = list_first(&load->uses, struct fact_use, link)->volume;
		share_of(v, facts_view(f, &v->id), &share);
		uses_remove(f, v);
		uses_add(f, v, &share);
	}
}

static void share_take(struct facts *f, const struct uuid *volume_id, struct share *was)
{
	struct fact_volume *v = fact_find(f, VOLUME, volume_id);
	was->count = 0;
	if (!v)
		return;
	share_of(v, facts_view(f, volume_id), was);
	uses_remove(f, v);
	list_del(&v->arriving);
}

/* Once its record or view has changed, which makes it the last of all. */
static void share_give(struct facts *f, const struct uuid *volume_id, const struct share *was)
{
	struct fact_volume *v = fact_find(f, VOLUME, volume_id);
	struct share is = {.count = 0};
	f->changes++;
	if (v) {
		share_of(v, facts_view(f, volume_id), &is);
		uses_add(f, v, &is);
		if (is.is_arriving)
			list_add_tail(&f->arriving, &v->arriving);
		volume_changed(f, v);
	}
	for (uint32_t i = 0; i < was->count; i++) {
		if (!share_has(&is, &was->pools[i]))
			f->change_of_room = f->changes;
	}
	bool lost_a_pool = f->change_of_room == f->changes;
	if (v && was->count &&
	    (lost_a_pool || is.count != was->count || !uuid_equal(&is.home_id, &was->home_id)))
		f->change_of_placement = f->changes;
}

/* ---- since when ---------------------------------------------------------------------------------------------------------------- */

/* A copy that begins to join again and again, and never gets there, has been absent for all those pauses together. */
static void role_date(struct fact_view *is, uint32_t i, const struct fact_view *was, uint32_t k,
		      uint64_t now_ns)
{
	is->is_new[i] &= was->is_new[k];
	if (is->roles[i] == was->roles[k]) {
		is->since_ns[i] = was->since_ns[k];
		is->absent_ns[i] = was->absent_ns[k];
	} else if (is->roles[i] == VIEW_JOINING && was->roles[k] == VIEW_ABSENT) {
		is->absent_ns[i] = now_ns - was->since_ns[k];
	} else if (is->roles[i] == VIEW_ABSENT) {
		is->since_ns[i] -= was->absent_ns[k];
	}
}

/* A fact takes the place of another: what is as it was has been so all the while. `was` may be NULL. */
static void view_date(struct fact_view *is, const struct fact_view *was, uint64_t now_ns)
{
	for (uint32_t i = 0; i < is->count; i++) {
		is->since_ns[i] = now_ns;
		is->is_new[i] = was && is->roles[i] == VIEW_ABSENT;
		for (uint32_t k = 0; was && k < was->count; k++) {
			if (uuid_equal(&was->pools[k], &is->pools[i]))
				role_date(is, i, was, k, now_ns);
		}
	}
}

static void volume_date(struct fact_volume *is, const struct fact_volume *was, uint64_t now_ns)
{
	uint32_t k;
	is->home_ns = was && uuid_equal(&was->home_id, &is->home_id) ? was->home_ns : now_ns;
	for (uint32_t i = 0; i < is->placed_count; i++)
		is->placed_ns[i] = was && placed_find(was, &is->placed[i], &k) ? was->placed_ns[k] : now_ns;
}

/* A node that is silent in both tables has been all the while; a sign that was there when the table was read last ended since. */
static void signs_carry(struct facts *f, struct facts *from, uint64_t now_ns)
{
	struct fact_sign *was, *next;
	list_for_each_safe (was, next, &f->signs, link) {
		if (facts_sign(from, &was->id))
			continue;
		fact_take(f, (struct fact *)was);
		if (was->is_there)
			was->since_ns = now_ns;
		was->is_there = false;
		was->revision = 0;
		fact_insert(from, SIGN, was);
	}
}

/* For the record that replaces `was`. */
static uint64_t maintenance_end_ns(const struct fact_node *was, uint64_t now_ns)
{
	return !was ? 0 : was->duty == DUTY_MAINTENANCE ? now_ns : was->maintenance_ended_ns;
}

void facts_take(struct facts *f, struct facts *from, uint64_t now_ns)
{
	struct fact_node *node;
	struct fact_view *view;
	struct fact_volume *volume;
	list_for_each (view, &from->views, link)
		view_date(view, facts_view(f, &view->volume_id), now_ns);
	list_for_each (volume, &from->volumes, link)
		volume_date(volume, facts_volume(f, &volume->id), now_ns);
	list_for_each (node, &from->nodes, link)
		node->maintenance_ended_ns = maintenance_end_ns(facts_node(f, &node->id), now_ns);
	signs_carry(f, from, now_ns);
	from->known_ns = f->known_ns ? f->known_ns : now_ns;
	uint64_t changes = f->changes + from->changes + 1;
	facts_clear(f);
	f->changes = f->change_of_table = f->change_of_all = f->change_of_room = changes;
	for (enum fact_kind kind = NODE; kind < FACT_KINDS; kind++)
		list_splice_tail(list_of(f, kind), list_of(from, kind));
	list_splice_tail(&f->arriving, &from->arriving);
	f->by_id = from->by_id;
	f->documents = from->documents;
	f->volumes_by_name = from->volumes_by_name;
	f->leader_id = from->leader_id;
	f->leader_revision = from->leader_revision;
	f->leader_lease = from->leader_lease;
	f->known_ns = from->known_ns;
	f->store_format = from->store_format;
	f->store_format_revision = from->store_format_revision;
	f->settings = from->settings;
	facts_init(from);
}

/* ---- one entry -------------------------------------------------------------------------------------------------------------- */

static int view_read(const struct meta_entry *e, struct fact_view *out)
{
	struct view *v = mem_zalloc(sizeof(*v));
	int err = view_decode(e->value, e->value_len_bytes, v);
	if (!err && !uuid_equal(&v->volume_id, &out->volume_id))
		err = OXE_CORRUPT;
	if (!err) {
		out->engine_id = v->engine_id;
		out->has_majority_rule = v->has_majority_rule;
		out->epoch = v->epoch;
		out->count = v->replica_count;
	}
	for (uint32_t i = 0; !err && i < v->replica_count; i++) {
		out->pools[i] = v->replicas[i].pool_id;
		out->has_bookmark[i] = v->replicas[i].bookmark.series != 0;
		out->roles[i] = v->replicas[i].is_reserved ? VIEW_MEMBER : v->replicas[i].role;
	}
	free(v);
	return err;
}

static int view_apply(struct facts *f, const struct meta_entry *e, const struct uuid *id, uint64_t now_ns)
{
	struct share share;
	share_take(f, id, &share);
	struct fact_view *was = fact_take(f, fact_find(f, VIEW, id)), *is = NULL;
	int err = 0;
	if (!e->deleted) {
		is = mem_zalloc(sizeof(*is));
		is->volume_id = *id;
		is->revision = e->mod_revision;
		err = view_read(e, is);
		view_date(is, was, now_ns);
	}
	free(was);
	if (err)
		free(is);
	else if (is)
		fact_insert(f, VIEW, is);
	share_give(f, id, &share);
	return err;
}

static int volume_apply(struct facts *f, const struct meta_entry *e, const struct uuid *id,
			const struct js *o, uint64_t now_ns)
{
	struct share share;
	share_take(f, id, &share);
	struct fact_volume *was = fact_take(f, fact_find(f, VOLUME, id)), *is = NULL;
	int err = 0;
	if (o) {
		is = mem_zalloc(sizeof(*is));
		list_init(&is->arriving);
		is->id = *id;
		is->revision = e->mod_revision;
		err = fact_volume_decode(o, is);
		volume_date(is, was, now_ns);
	}
	if (was)
		htab_remove(&f->volumes_by_name, &was->by_name);
	free(was);
	if (err) {
		free(is);
	} else if (is) {
		fact_insert(f, VOLUME, is);
		htab_insert(&f->volumes_by_name, &is->by_name, name_hash(is->name));
	}
	share_give(f, id, &share);
	return err;
}

static int node_apply(struct facts *f, const struct meta_entry *e, const struct uuid *id, const struct js *o,
		      uint64_t now_ns)
{
	uint64_t ended_ns = maintenance_end_ns(facts_node(f, id), now_ns);
	users_changed(f, id);
	free(fact_take(f, fact_find(f, NODE, id)));
	if (!o)
		return 0;
	struct fact_node *is = mem_zalloc(sizeof(*is));
	is->id = *id;
	is->revision = e->mod_revision;
	is->maintenance_ended_ns = ended_ns;
	int err = fact_node_decode(o, is);
	if (err)
		free(is);
	else
		fact_insert(f, NODE, is);
	return err;
}

/* How full it is matters to whoever looks for room, and to nobody else. */
static bool is_same_but_fuller(const struct fact_pool *was, const struct fact_pool *is)
{
	return uuid_equal(&was->node_id, &is->node_id) && was->is_open == is->is_open &&
	       was->is_evacuating == is->is_evacuating && was->is_damaged == is->is_damaged &&
	       fact_pool_is_failing(was) == fact_pool_is_failing(is) && was->is_stalled == is->is_stalled &&
	       was->scrub_request_ms == is->scrub_request_ms && was->size_bytes == is->size_bytes &&
	       strcmp(was->tags, is->tags) == 0;
}

static int pool_apply(struct facts *f, const struct meta_entry *e, const struct uuid *id, const struct js *o)
{
	struct fact_pool *was = fact_take(f, fact_find(f, POOL, id)), *is = NULL;
	int err = 0;
	if (o) {
		is = mem_zalloc(sizeof(*is));
		is->id = *id;
		is->revision = e->mod_revision;
		err = fact_pool_decode(o, is);
	}
	if (!err && was && is && is_same_but_fuller(was, is))
		f->change_of_room = ++f->changes;
	else
		users_changed(f, id);
	bool has_same_node = !err && was && is && uuid_equal(&was->node_id, &is->node_id);
	free(was);
	if (err)
		free(is);
	else if (is)
		fact_insert(f, POOL, is);
	if (!has_same_node)
		users_count_again(f, id);
	return err;
}

/* It stays in the table when it has ended: since when is what matters then. */
static void sign_apply(struct facts *f, const struct meta_entry *e, const struct uuid *id, const struct js *o,
		       uint64_t now_ns)
{
	struct fact_sign *sign = fact_find(f, SIGN, id);
	if (!sign && e->deleted)
		return;
	if (!sign) {
		sign = mem_zalloc(sizeof(*sign));
		sign->id = *id;
		fact_insert(f, SIGN, sign);
	}
	if (sign->is_there == e->deleted) {
		sign->since_ns = now_ns;
		users_changed(f, id);
	}
	uint64_t starts = 0;
	(void)!js_u64(js_get(o, "starts"), &starts);
	starts = u64_min(starts, UINT16_MAX);
	if (starts != sign->starts && u64_max(starts, sign->starts) >= FACT_RESTARTING_STARTS)
		users_changed(f, id);
	sign->starts = (uint32_t)starts;
	uint64_t release = RELEASE_UNNAMED;
	(void)!js_u64(js_get(o, "release"), &release);
	sign->release = (enum release)u64_min(release, UINT8_MAX);
	sign->first_wall_ns = 0;
	(void)!js_u64(js_get(o, "first_wall_ns"), &sign->first_wall_ns);
	sign->denies_death = js_true(js_get(o, "denies_death"));
	sign->is_there = !e->deleted;
	sign->revision = e->deleted ? 0 : e->mod_revision;
	sign->lease = e->lease;
}

static int leader_apply(struct facts *f, const struct meta_entry *e, const struct js *o)
{
	f->change_of_all = ++f->changes;
	f->leader_id = (struct uuid){0};
	f->leader_revision = o ? e->mod_revision : 0;
	f->leader_lease = o ? e->lease : 0;
	return o ? fact_leader_decode(o, &f->leader_id) : 0;
}

static int reap_apply(struct facts *f, const struct meta_entry *e, const char *rest, const struct js *o)
{
	struct uuid pool_id, volume_id;
	if (fact_pair_parse(rest, &pool_id, &volume_id))
		return OXE_CORRUPT;
	free(fact_take(f, (struct fact *)(uintptr_t)facts_reap(f, &pool_id, &volume_id)));
	if (!o)
		return 0;
	struct fact_reap *r = mem_zalloc(sizeof(*r));
	r->pool_id = pool_id;
	r->volume_id = volume_id;
	r->revision = e->mod_revision;
	r->begun = js_true(js_get(o, "begun"));
	fact_insert(f, REAP, r);
	return 0;
}

static int attachment_apply(struct facts *f, const struct meta_entry *e, const char *rest, const struct js *o)
{
	struct uuid volume_id, node_id;
	if (fact_pair_parse(rest, &volume_id, &node_id))
		return OXE_CORRUPT;
	free(fact_take(f, (struct fact *)(uintptr_t)facts_attachment(f, &volume_id, &node_id)));
	if (!o)
		return 0;
	struct fact_attachment *is = mem_zalloc(sizeof(*is));
	is->volume_id = volume_id;
	is->node_id = node_id;
	is->revision = e->mod_revision;
	int err = fact_attachment_decode(o, is);
	if (err)
		free(is);
	else
		fact_insert(f, ATTACHMENT, is);
	return err;
}

static int local_apply(struct facts *f, const struct meta_entry *e, const char *rest, const struct js *o)
{
	struct uuid pool_id, volume_id;
	if (fact_pair_parse(rest, &pool_id, &volume_id))
		return OXE_CORRUPT;
	free(fact_take(f, (struct fact *)(uintptr_t)facts_local(f, &pool_id, &volume_id)));
	if (!o)
		return 0;
	struct fact_local *is = mem_zalloc(sizeof(*is));
	is->pool_id = pool_id;
	is->volume_id = volume_id;
	is->revision = e->mod_revision;
	int err = fact_local_decode(o, is);
	if (err)
		free(is);
	else
		fact_insert(f, LOCAL, is);
	return err;
}

static int group_apply(struct facts *f, const struct meta_entry *e, const char *name)
{
	free(fact_take(f, (struct fact *)(uintptr_t)facts_group_named(f, name)));
	if (e->deleted)
		return 0;
	struct fact_group *is = mem_zalloc(sizeof(*is));
	int err = group_decode(e, is);
	if (err)
		free(is);
	else
		fact_insert(f, GROUP, is);
	return err;
}

static void notes_version_apply(struct facts *f, const struct meta_entry *e, const struct uuid *id)
{
	free(fact_take(f, fact_find(f, NOTES_VERSION, id)));
	if (e->deleted)
		return;
	struct js *o = js_load(e->value, e->value_len_bytes);
	struct fact_notes *is = mem_zalloc(sizeof(*is));
	is->fact.id = *id;
	is->version = notes_version_decode(o);
	js_free(o);
	fact_insert(f, NOTES_VERSION, is);
}

static void note_apply(struct facts *f, const struct meta_entry *e)
{
	char key[FACT_KEY_SIZE];
	struct uuid id;
	if (fact_scope(e->key, &id) != FACT_OF_VOLUME)
		return;
	fact_note_key(key, &id, NOTES_VERSION_KIND);
	if (strcmp(key, e->key) == 0)
		notes_version_apply(f, e, &id);
	fact_note_key(key, &id, POOL_NOTE_RESERVATION);
	if (strcmp(key, e->key) != 0)
		return;
	free(fact_take(f, fact_find(f, RESERVATION, &id)));
	if (e->deleted)
		return;
	struct fact *is = mem_zalloc(sizeof(*is));
	is->id = id;
	fact_insert(f, RESERVATION, is);
}

/* The revision is kept even if the value is not understood, so that it can be replaced. */
static int settings_apply(struct facts *f, const struct meta_entry *e, const struct js *o)
{
	f->settings = (struct fact_settings){.revision = e->deleted ? 0 : e->mod_revision};
	return o ? fact_settings_decode(o, &f->settings) : 0;
}

/* Unlike other records, one that cannot be read leaves the last that could: forgetting it would admit every host. */
static int lease_apply(struct facts *f, const struct meta_entry *e, const struct uuid *id, const struct js *o)
{
	struct fact_lease *is = fact_find(f, LEASE, id);
	struct lease decoded;
	if (e->deleted) {
		free(fact_take(f, (struct fact *)is));
		return 0;
	}
	int err = o ? lease_decode(o, &decoded) : OXE_CORRUPT;
	if (err)
		return err;
	if (!is) {
		is = mem_zalloc(sizeof(*is));
		is->volume_id = *id;
		fact_insert(f, LEASE, is);
	}
	is->revision = e->mod_revision;
	is->lease = decoded;
	return 0;
}

/* `o`: the record; NULL: there is none any more. */
static int record_apply(struct facts *f, const struct meta_entry *e, const struct js *o, uint64_t now_ns)
{
	struct uuid id;
	const char *rest, *slash = strchr(e->key, '/');
	if (strcmp(e->key, "format") == 0) {
		f->store_format = (uint32_t)document_u64(o, "format");
		f->store_format_revision = e->deleted ? 0 : e->mod_revision;
		return 0;
	}
	if (strcmp(e->key, "leader") == 0)
		return leader_apply(f, e, o);
	else if (strcmp(e->key, "settings") == 0)
		return settings_apply(f, e, o);
	else if ((rest = fact_key_after(e->key, "local/")))
		return local_apply(f, e, rest, o);
	else if ((rest = fact_key_after(e->key, "reap/")))
		return reap_apply(f, e, rest, o);
	else if ((rest = fact_key_after(e->key, "attachment/")))
		return attachment_apply(f, e, rest, o);
	else if (!slash || uuid_parse(slash + 1, &id) != 0)
		return 0;
	else if (fact_key_after(e->key, "node/"))
		return node_apply(f, e, &id, o, now_ns);
	else if (fact_key_after(e->key, "pool/"))
		return pool_apply(f, e, &id, o);
	else if (fact_key_after(e->key, "volume/"))
		return volume_apply(f, e, &id, o, now_ns);
	else if (fact_key_after(e->key, "lease/"))
		return lease_apply(f, e, &id, o);
	else if (fact_key_after(e->key, "alive/"))
		sign_apply(f, e, &id, o, now_ns);
	return 0;
}

static bool is_record(const char *key)
{
	static const char *const kinds[] = {"reap/",   "attachment/", "node/",	"pool/",
					    "volume/", "alive/",      "lease/", "local/"};
	bool is = strcmp(key, "format") == 0 || strcmp(key, "leader") == 0 || strcmp(key, "settings") == 0;
	for (size_t i = 0; i < ARRAY_COUNT(kinds); i++)
		is |= fact_key_after(key, kinds[i]) != NULL;
	return is;
}

int facts_apply(struct facts *f, const struct meta_entry *e, uint64_t now_ns)
{
	struct uuid id;
	struct js *o = NULL;
	const char *volume = fact_key_after(e->key, "view/");
	if (volume)
		return uuid_parse(volume, &id) == 0 ? view_apply(f, e, &id, now_ns) : 0;
	const char *group = fact_key_after(e->key, GROUP_KEY_PREFIX);
	if (group)
		return group_apply(f, e, group);
	if (fact_key_after(e->key, "note/"))
		note_apply(f, e);
	if (document_key_is(e->key))
		return documents_apply(f, e, now_ns);
	if (!is_record(e->key))
		return 0;
	f->deletions += e->deleted;
	int err = e->deleted ? 0 : fact_record_parse(e, &o), err_applied = record_apply(f, e, o, now_ns);
	js_free(o);
	return err ? err : err_applied;
}
