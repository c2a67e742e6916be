/* backup_inventory.c: see backup_inventory.h. */
#include "control/backup/backup_inventory.h"

#include "backup/repo/repo_schedules.h"
#include "control/backup/backup_history.h"
#include "control/backup/backup_impl.h"
#include "control/backup/backup_schedules.h"
#include "control/backup/backup_settings.h"
#include "control/backup/backup_term.h"
#include "control/cluster/cluster.h"
#include "control/record/labels.h"

#include <stdio.h>

static constexpr uint64_t VERSION = 1;
static constexpr uint64_t REST_NS = 5 * NS_PER_S; /* so that a series of changes is stored once */
static constexpr uint64_t LOOK_NS = 30 * NS_PER_S;

/* ---- entries ---- */

static bool schedule_check(void *is_valid, const char *id, struct js *schedule)
{
	return *(bool *)is_valid = uuid_parse(id, &(struct uuid){}) == 0 && js_is_object(schedule);
}

static bool valid_entry_add(void *volumes, const char *key, struct js *entry)
{
	const char *claim = document_text(entry, "claim");
	struct js *labels = js_get(entry, "labels");
	struct uuid id;
	bool is_valid = document_u64(entry, "deleted_ms")
				? !js_get(entry, "name")
				: pool_name_check(document_text(entry, "name")) == 0 &&
					  (!*claim || claim_is_valid(claim)) && js_is_object(labels) &&
					  labels_check(labels, &(struct node_why){}) == 0;
	if (is_valid)
		js_walk(js_get(entry, "schedules"), schedule_check, &is_valid);
	if (is_valid && uuid_parse(key, &id) == 0 && term_parse(document_text(entry, "term")).number)
		js_set_also(volumes, uuid_format(&id, (char[UUID_TEXT_LEN + 1]){}), entry);
	return true;
}

struct js *inventory_decode(const char *text, size_t len_bytes)
{
	struct js *inventory = js_load(text, len_bytes);
	if (document_u64(inventory, "version") != VERSION) {
		js_free(inventory);
		return nullptr;
	}
	struct js *volumes = js_object();
	js_walk(js_get(inventory, "volumes"), valid_entry_add, volumes);
	js_set(inventory, "volumes", volumes);
	return inventory;
}

const struct js *inventory_entry(const struct js *others, const struct uuid *volume_id,
				 const struct term *log)
{
	const struct js *entry =
		js_get(js_get(others, "volumes"), uuid_format(volume_id, (char[UUID_TEXT_LEN + 1]){}));
	const struct term term = term_parse(document_text(entry, "term"));
	return term_may_write(&term, log) ? entry : nullptr;
}

/* For js_free, without its "schedules". NULL: it is a standby, or gone without a deletion. */
static struct js *entry_make(struct node *n, const struct uuid *id)
{
	char name[BACKUP_NAME_SIZE];
	const struct js *record = history_record(n, id);
	const uint64_t deleted_ms = document_u64(record, "deleted_wall_ns") / NS_PER_MS;
	if (deleted_ms ? !history_volume_was_deleted(n, id)
		       : history_is_standby(n, id) || !*history_volume_name(n, id, name))
		return nullptr;
	const struct term term = term_held(n, id);
	const struct fact_volume *f = facts_volume(node_facts(n), id);
	struct js *entry = js_object();
	js_set_text(entry, "term", term_format(&term, (char[TERM_TEXT_SIZE]){}));
	js_set_u64(entry, "created_ms",
		   record ? document_u64(record, "volume_created_ms")
			  : incarnation_ms(job_volume_find(n, id)));
	if (deleted_ms) {
		js_set_u64(entry, "deleted_ms", deleted_ms);
	} else {
		js_set_text(entry, "name", name);
		js_set_text(entry, "claim", f ? f->claim : "");
		js_set(entry, "labels", labels_of(n, id) ? js_copy(labels_of(n, id)) : js_object());
	}
	return entry;
}

struct listing {
	struct node *node;
	struct js *volumes;
};

static bool entry_add(void *ctx, const char *text, struct js *schedules)
{
	const struct listing *l = ctx;
	struct uuid id;
	struct js *entry = uuid_parse(text, &id) == 0 ? entry_make(l->node, &id) : nullptr;
	if (entry && schedules)
		js_set_also(entry, "schedules", schedules);
	if (entry)
		js_set(l->volumes, text, entry);
	return true;
}

static bool lost_schedule_add(void *names, const char *key, struct js *)
{
	if (strncmp(key, "schedule/", strlen("schedule/")) == 0)
		js_push_text(names, key + strlen("schedule/"));
	return true;
}

struct dropping {
	struct js *present, *ids;
};

static bool dropped_add(void *ctx, const char *id, struct js *)
{
	const struct dropping *d = ctx;
	if (!js_get(d->present, id))
		js_push_text(d->ids, id);
	return true;
}

/* The schedules that it has got from another cluster (standby_follower.h), and has no longer. For js_free. */
static struct js *dropped_list(struct node *n, const char *target)
{
	const struct document *follower = document_find(node_facts(n), DOCUMENT_STANDBY, target);
	struct dropping dropping = {js_object(), js_array()};
	document_for_each(d, node_facts(n), DOCUMENT_SCHEDULE)
	{
		js_set_bool(dropping.present, document_text(d->value, "id"), true);
	}
	js_walk(js_get(follower ? follower->value : nullptr, "schedules"), dropped_add, &dropping);
	js_free(dropping.present);
	return dropping.ids;
}

/* This cluster's inventory for js_free, but with the text of its schedules in place of their id. */
static struct js *draft_make(const struct backups *b, const char *target)
{
	struct js *draft = js_object(), *lost = backup_roster_lost(b), *names = js_array(),
		  *covered = b->inventories.coverage(b->node, target);
	struct listing l = {b->node, js_object()};
	char *schedules = backup_schedules_describe(b);
	js_walk(lost, lost_schedule_add, names);
	js_walk(covered, entry_add, &l);
	document_for_each(d, node_facts(b->node), DOCUMENT_RESTORE)
	{
		struct uuid id;
		if (!js_get(covered, d->name) && uuid_parse(d->name, &id) == 0 &&
		    history_has_target(history_record(b->node, &id), target))
			entry_add(&l, d->name, nullptr);
	}
	js_set_u64(draft, "version", VERSION);
	js_set_text(draft, "schedule_set", schedules);
	js_set(draft, "lost", names);
	js_set(draft, "dropped", dropped_list(b->node, target));
	js_set(draft, "volumes", l.volumes);
	js_free(covered);
	js_free(lost);
	free(schedules);
	return draft;
}

/* ---- reading ---- */

struct merging {
	const struct js *sites;
	const char *site;
	struct js *volumes;
};

static bool entry_merge(void *ctx, const char *id, struct js *entry)
{
	const struct merging *m = ctx;
	const struct js *rival = js_get(m->volumes, id);
	const uint32_t number = term_parse(document_text(entry, "term")).number,
		       rivals = term_parse(document_text(rival, "term")).number;
	if (number > rivals ||
	    (number == rivals &&
	     document_u64(js_get(m->sites, m->site), "serial") >
		     document_u64(js_get(m->sites, document_text(rival, "site")), "serial"))) {
		struct js *counting = js_copy(entry);
		js_set_text(counting, "site", m->site);
		js_set(m->volumes, id, counting);
	}
	return true;
}

static bool site_merge(void *ctx, const char *site, struct js *inventory)
{
	struct merging *m = ctx;
	m->site = site;
	js_walk(js_get(inventory, "volumes"), entry_merge, m);
	return true;
}

/* What this node has last read there, valid until the caller suspends; or NULL. */
static const struct js *last_reading(const struct open_target *t)
{
	const struct js *last = js_get(t->backups->inventories.known, t->public.name);
	const struct document *d = target_document(t->backups, t->public.name);
	return d && document_is(last, "repository", document_text(d->value, "repository")) ? last : nullptr;
}

/* Another cluster's inventory that is damaged, or that a listing lacks while it is replaced, stays as it was last read. */
int inventory_read(struct backup_target *target, struct js **out, struct node_why *why)
{
	struct open_target *t = container_of(target, struct open_target, public);
	struct objects_why said = {""};
	struct repo_site *listed;
	struct uuid own_id;
	size_t count;
	*out = nullptr;
	int err = target_owner_id(t->backups, &own_id, why);
	if (err)
		return err;
	const struct document *d = target_document(t->backups, target->name);
	struct js *now = last_reading(t) ? js_copy(last_reading(t)) : js_object(),
		  *sites = js_get(now, "sites") ? js_copy(js_get(now, "sites")) : js_object();
	js_set_text(now, "repository", document_text(d ? d->value : nullptr, "repository"));
	js_set_uuid(now, "own_id", &own_id);
	js_set(now, "sites", sites);
	bool has_own = false;
	err = repo_sites_list(target->target, &listed, &count, &said);
	for (const struct repo_site *site = listed; !err && site < listed + count; site++) {
		char id[UUID_TEXT_LEN + 1], *text;
		const bool is_own = uuid_equal(&site->id, &own_id);
		struct js *place = is_own ? now : sites;
		const char *key = is_own ? "own" : uuid_format(&site->id, id);
		const struct js *last = js_get(place, key);
		const struct uuid last_hash = document_uuid(last, "hash");
		bool is_read =
			uuid_equal(&last_hash, &site->hash) && document_u64(last, "serial") == site->serial;
		if (!is_read) {
			err = repo_site_get(target->target, site, &text, &said);
			struct js *inventory = err ? nullptr : inventory_decode(text, strlen(text));
			free(text);
			is_read = inventory;
			if (inventory) {
				js_set_u64(inventory, "serial", site->serial);
				js_set_uuid(inventory, "hash", &site->hash);
				js_set(place, key, inventory);
			}
			/* If it was replaced just now, the caller must not take it for absent. */
			err = err == OXE_NOENT	   ? (last && !is_own ? 0 : OXE_NOTREADY)
			      : err == OXE_CORRUPT ? 0
						   : err;
		}
		has_own |= is_read && is_own;
	}
	free(listed);
	if (err) {
		js_free(now);
		return target_failed(t, err, &said, why);
	}
	if (!has_own)
		js_unset(now, "own");
	struct merging m = {sites, .volumes = js_object()};
	js_walk(sites, site_merge, &m);
	js_set(now, "volumes", m.volumes);
	js_set_also(t->backups->inventories.known, target->name, now);
	*out = now;
	return 0;
}

/* ---- storing ---- */

struct recall {
	struct backup_target *target;
	int err;
};

static bool entry_recall(void *ctx, const char *text, struct js *entry)
{
	struct recall *r = ctx;
	struct node *n = container_of(r->target, struct open_target, public)->backups->node;
	const struct term term = term_parse(document_text(entry, "term"));
	struct uuid id;
	if (js_get(entry, "name") && uuid_parse(text, &id) == 0 && term.number > term_held(n, &id).number &&
	    job_volume_exists(n, &id) &&
	    incarnation_ms(job_volume_find(n, &id)) == document_u64(entry, "created_ms"))
		r->err = term_recall(n, &id, r->target->name, &term, &(struct node_why){});
	return !r->err;
}

/* As inventory_read, for a caller that goes on to judge this cluster's terms, or to replace its inventory. */
static int inventory_recall(struct backup_target *t, struct js **out)
{
	struct recall r = {t, inventory_read(t, out, &(struct node_why){})};
	js_walk(js_get(js_get(*out, "own"), "volumes"), entry_recall, &r);
	return r.err;
}

int inventory_terms_recall(struct backup_target *t)
{
	struct js *known;
	const int err = inventory_recall(t, &known);
	js_free(known);
	return err;
}

/* True: the target has what there is to say. What fails is repeated at the leader's next look. */
static bool own_store(struct open_target *t, const struct js *known)
{
	static const char *const members[] = {"schedule_set", "lost", "dropped", "volumes"};
	const struct uuid own_id = document_uuid(known, "own_id");
	const struct js *stored = js_get(known, "own");
	struct js *draft = draft_make(t->backups, t->public.name);
	struct objects_why said = {""};
	struct uuid set_id;
	bool is_there = !stored && !js_length(js_get(draft, "volumes"));
	/* A leader of an earlier release would not keep it current. */
	if (!is_there && (stored || node_leads(t->backups->node)) &&
	    target_writable_check(t->backups, t->public.name, &(struct node_why){}) == 0 &&
	    repo_schedules_put(t->public.target, document_text(draft, "schedule_set"), &set_id, &said) == 0) {
		js_set_uuid(draft, "schedule_set", &set_id);
		char *text = js_print(draft, false);
		struct js *as_read = inventory_decode(text, strlen(text));
		is_there = true;
		for (size_t i = 0; i < ARRAY_COUNT(members); i++)
			is_there &= js_equal(js_get(as_read, members[i]), js_get(stored, members[i]));
		if (!is_there)
			(void)!repo_site_put(t->public.target, &own_id, text, &said);
		js_free(as_read);
		free(text);
	}
	js_free(draft);
	return is_there;
}

struct name_search {
	const char *name;
	bool is_found;
};

static bool name_find(void *ctx, const char *, struct js *entry)
{
	struct name_search *search = ctx;
	search->is_found = document_is(entry, "name", search->name);
	return !search->is_found;
}

/* That a volume is not listed is no contradiction, or a series of new ones would store it once each. But a group's members must be known. */
static bool contradicts(struct node *n, const struct js *stored, const struct backup_info *backup)
{
	char id[UUID_TEXT_LEN + 1], set[UUID_TEXT_LEN + 1], size[24];
	struct js *listed = js_get(js_get(stored, "volumes"), uuid_format(&backup->volume_id, id));
	if (backup_option_get(backup, BACKUP_OPTION_SCHEDULE_SET, set, sizeof(set)) &&
	    !document_is(stored, "schedule_set", set))
		return true;
	if (!listed) {
		struct name_search namesake = {backup->volume_name};
		js_walk(js_get(stored, "volumes"), name_find, &namesake);
		return namesake.is_found ||
		       backup_option_get(backup, BACKUP_OPTION_GROUP, size, sizeof(size));
	}
	struct js *entry = entry_make(n, &backup->volume_id);
	if (entry && js_get(listed, "schedules"))
		js_set_also(entry, "schedules", js_get(listed, "schedules"));
	const bool differs = !js_equal(listed, entry);
	js_free(entry);
	return differs;
}

void inventory_precede(struct backup_target *target, const struct backup_info *backup)
{
	struct open_target *t = container_of(target, struct open_target, public);
	const struct js *last = js_get(last_reading(t), "own");
	struct js *known;
	if (js_get(js_get(last, "volumes"), uuid_format(&backup->volume_id, (char[UUID_TEXT_LEN + 1]){})) &&
	    !contradicts(t->backups->node, last, backup))
		return;
	if (inventory_recall(target, &known) == 0 && js_get(known, "own") &&
	    contradicts(t->backups->node, js_get(known, "own"), backup))
		(void)own_store(t, known);
	js_free(known);
}

/* ---- the leader's duty, which each other node does once ---- */

struct rival_search {
	struct node *node;
	struct js *others;
	struct id_list volumes;
};

static bool rival_find(void *ctx, const char *text, struct js *entry)
{
	struct rival_search *search = ctx;
	const struct js *other = js_get(js_get(search->others, "volumes"), text);
	const struct term own = term_parse(document_text(entry, "term")),
			  theirs = term_parse(document_text(other, "term"));
	struct uuid id;
	if (!term_may_write(&own, &theirs) && js_get(entry, "name") && js_get(other, "name") &&
	    uuid_parse(text, &id) == 0 && !term_is_lost(search->node, &id, nullptr))
		id_push(&search->volumes, &id);
	return true;
}

static void target_look(struct backups *b, const char *name, struct js *told)
{
	struct rival_search search = {b->node};
	struct open_target *t;
	if (target_visit(b, name, 0, &t, &(struct node_why){}) == 0 &&
	    inventory_recall(&t->public, &search.others) == 0) {
		js_walk(js_get(js_get(told, "draft"), "volumes"), rival_find, &search);
		(void)!terms_read(&t->public, &search.volumes); /* or they are found again */
		/* Once it was seen there, an idle cluster's look is the listing alone. */
		const char *hash = document_text(js_get(search.others, "own"), "hash");
		if (!(js_get(told, "hash") && document_is(told, "hash", hash)) && own_store(t, search.others))
			js_set_text(told, "hash", hash);
	}
	free(search.volumes.ids);
	js_free(search.others);
	target_leave(t);
}

static void inventories_work(struct duty *duty, const struct uuid *)
{
	struct backups *b = duty->ctx;
	struct backup_inventories *all = &b->inventories;
	const uint64_t now_ns = rt_now_ns(node_rt(b->node));
	const bool is_due = now_ns >= all->look_ns, is_first = !all->look_ns;
	char target[POOL_NAME_MAX + 1] = "";
	all->revision = node_facts_revision(b->node);
	if (is_due)
		all->look_ns = now_ns + LOOK_NS;
	for (const char *next; !node_is_stopping(b->node) && (next = backup_target_next(b, target));) {
		snprintf(target, sizeof(target), "%s", next);
		struct js *draft = draft_make(b, target), *told = js_get(all->told, target);
		const bool has_volumes = js_length(js_get(draft, "volumes"));
		/* A cluster without volumes there may have handed all over, or have a metastore that has forgotten their promotion. */
		const bool has_changed =
			(has_volumes || told || document_count(node_facts(b->node), DOCUMENT_RESTORE)) &&
			!document_is(target_document(b, target)->value, "kind", "longhorn") &&
			!js_equal(js_get(told, "draft"), draft);
		if (has_changed) {
			js_set(all->told, target, told = js_object());
			js_set_also(told, "draft", draft);
		}
		if (has_changed || (is_due && told && (has_volumes || !js_get(told, "hash"))))
			target_look(b, target, told);
		js_free(draft);
	}
	if (is_first)
		terms_first_read_end(b->node);
}

static void inventories_find(struct duty *duty)
{
	const struct backups *b = duty->ctx;
	const uint64_t now_ns = rt_now_ns(node_rt(b->node)), look_ns = b->inventories.look_ns;
	if (look_ns && (!node_leads(b->node) || !document_count(node_facts(b->node), DOCUMENT_TARGET)))
		return;
	if (now_ns >= look_ns || b->inventories.revision != node_facts_revision(b->node))
		duty_offer(duty, nullptr, 0);
	else
		duty_due_in(duty, look_ns - now_ns);
}

void inventories_start(struct backups *b, inventory_coverage_fn *coverage)
{
	b->inventories.coverage = coverage;
	b->inventories.duty = (struct duty){"inventory",
					    b,
					    inventories_find,
					    inventories_work,
					    .news = NEWS_RECORDS | NEWS_PLACEMENT,
					    .rest_ns = REST_NS};
	duty_start(b->node, &b->inventories.duty);
}
