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

static bool entry_decode(void *volumes, const char *key, struct js *stored)
{
	const struct term term = term_parse(document_text(stored, "term"));
	const char *name = document_text(stored, "name"), *claim = document_text(stored, "claim");
	const uint64_t deleted_ms = document_u64(stored, "deleted_ms");
	struct js *labels = js_get(stored, "labels");
	struct uuid id;
	if (uuid_parse(key, &id) != 0 || !term.number ||
	    (!deleted_ms && (pool_name_check(name) != 0 || !js_is_object(labels) ||
			     labels_check(labels, &(struct node_why){}) != 0)))
		return true;
	struct js *entry = js_object();
	js_set_text(entry, "term", term_format(&term, (char[TERM_TEXT_SIZE]){}));
	js_set_u64(entry, "created_ms", document_u64(stored, "created_ms"));
	if (deleted_ms) {
		js_set_u64(entry, "deleted_ms", deleted_ms);
	} else {
		js_set_text(entry, "name", name);
		js_set_text(entry, "claim", claim_is_valid(claim) ? claim : "");
		js_set_also(entry, "labels", labels);
	}
	js_set(volumes, uuid_format(&id, (char[UUID_TEXT_LEN + 1]){}), entry);
	return true;
}

struct js *inventory_decode(const char *text, size_t len_bytes)
{
	struct js *stored = js_load(text, len_bytes), *inventory = nullptr;
	if (document_u64(stored, "version") == VERSION) {
		const struct uuid set = document_uuid(stored, "schedule_set");
		const struct js *names = js_get(stored, "lost");
		struct js *volumes = js_object(), *lost = js_array();
		js_walk(js_get(stored, "volumes"), entry_decode, volumes);
		for (size_t i = 0; i < js_length(names); i++)
			if (js_text(js_at(names, i)))
				js_push_also(lost, js_at(names, i));
		inventory = js_object();
		js_set_u64(inventory, "version", VERSION);
		js_set_uuid(inventory, "schedule_set", &set);
		js_set(inventory, "lost", lost);
		js_set(inventory, "volumes", volumes);
	}
	js_free(stored);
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

/* For js_free. NULL: it has none in that target's inventory. */
static struct js *entry_make(struct node *n, const struct uuid *id, const char *target)
{
	char name[BACKUP_NAME_SIZE];
	const struct js *record = history_record(n, id);
	const uint64_t deleted_ms = document_u64(record, "deleted_wall_ns") / NS_PER_MS;
	if (!history_has_target(record, target) ||
	    (deleted_ms ? !history_volume_was_deleted(n, id) : !*history_volume_name(n, id, name)))
		return nullptr;
	const struct term term = term_held(n, id);
	const struct fact_volume *f = facts_volume(node_facts(n), id);
	struct js *entry = js_object();
	js_set_text(entry, "term", term_format(&term, (char[TERM_TEXT_SIZE]){}));
	js_set_u64(entry, "created_ms", document_u64(record, "volume_created_ms"));
	if (deleted_ms) {
		js_set_u64(entry, "deleted_ms", deleted_ms);
	} else {
		js_set_text(entry, "name", name);
		js_set_text(entry, "claim", f ? f->claim : "");
		js_set(entry, "labels", labels_of(n, id) ? js_copy(labels_of(n, id)) : js_object());
	}
	return entry;
}

static bool lost_schedule_add(void *names, const char *key, struct js *)
{
	if (strncmp(key, "schedule/", strlen("schedule/")) == 0)
		js_push_text(names, key + strlen("schedule/"));
	return true;
}

/* This cluster's inventory for js_free, but with the text of its schedules in place of their id. */
static struct js *draft_make(const struct backups *b, const char *target)
{
	struct js *draft = js_object(), *volumes = js_object(), *lost = backup_roster_lost(b),
		  *names = js_array();
	char *schedules = backup_schedules_describe(b);
	js_walk(lost, lost_schedule_add, names);
	document_for_each(d, node_facts(b->node), DOCUMENT_RESTORE)
	{
		struct uuid id;
		struct js *entry = uuid_parse(d->name, &id) == 0 ? entry_make(b->node, &id, target) : nullptr;
		if (entry)
			js_set(volumes, d->name, entry);
	}
	js_set_u64(draft, "version", VERSION);
	js_set_text(draft, "schedule_set", schedules);
	js_set(draft, "lost", names);
	js_set(draft, "volumes", volumes);
	js_free(lost);
	free(schedules);
	return draft;
}

/* ---- reading ---- */

struct reading {
	struct js *sites; /* {SITE: inventory}, for js_free in any case */
	struct uuid own_id;
	char own_site[UUID_TEXT_LEN + 1];
};

/* Another cluster's inventory that is damaged, or that a listing lacks while it is replaced, stays as it was last read. */
static int sites_read(struct open_target *t, struct reading *out, struct node_why *why)
{
	*out = (struct reading){};
	int err = target_owner_id(t->backups, &out->own_id, why);
	if (err)
		return err == OXE_DIFFERS ? OXE_NOTREADY : err;
	const char *own = uuid_format(&out->own_id, out->own_site);
	struct js *known = t->backups->inventories.known;
	const char *name = t->public.name;
	const struct document *d = target_document(t->backups, name);
	struct js *memory = js_object(), *before = js_get(known, name);
	js_set_text(memory, "repository", document_text(d ? d->value : nullptr, "repository"));
	struct js *sites = out->sites = document_is(before, "repository", document_text(memory, "repository"))
						? js_copy(js_get(before, "sites"))
						: js_object();
	struct objects_why said = {""};
	struct repo_site *listed;
	size_t count;
	bool has_own = false;
	err = repo_sites_list(t->public.target, &listed, &count, &said);
	for (const struct repo_site *site = listed; !err && site < listed + count; site++) {
		char id[UUID_TEXT_LEN + 1], *text;
		const struct js *last = js_get(sites, uuid_format(&site->id, id));
		const struct uuid last_hash = document_uuid(last, "hash");
		bool is_read =
			uuid_equal(&last_hash, &site->hash) && document_u64(last, "serial") == site->serial;
		if (!is_read) {
			err = repo_site_get(t->public.target, site, &text, &said);
			struct js *inventory = err ? nullptr : inventory_decode(text, strlen(text));
			free(text);
			is_read = inventory;
			if (inventory) {
				js_set_u64(inventory, "serial", site->serial);
				js_set_uuid(inventory, "hash", &site->hash);
				js_set(sites, id, inventory);
			}
			/* If it was replaced just now, and none was read before, the caller must not take it for absent. */
			err = err == OXE_NOENT ? (last ? 0 : OXE_NOTREADY) : err == OXE_CORRUPT ? 0 : err;
		}
		has_own |= is_read && strcmp(id, own) == 0;
	}
	free(listed);
	if (!err && !has_own)
		js_unset(sites, own);
	js_set(memory, "sites", js_copy(sites));
	js_set(known, name, memory);
	return target_failed(t, err, &said, why);
}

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

/* Takes `sites`. */
static struct js *others_of(struct js *sites, const char *own)
{
	struct js *others = js_object();
	struct merging m = {sites, .volumes = js_object()};
	js_unset(sites, own);
	js_walk(sites, site_merge, &m);
	js_set(others, "sites", sites);
	js_set(others, "volumes", m.volumes);
	return others;
}

int inventory_read(struct backup_target *t, struct js **out, struct node_why *why)
{
	struct reading r;
	const int err = sites_read(container_of(t, struct open_target, public), &r, why);
	*out = err ? nullptr : others_of(js_copy(r.sites), r.own_site);
	js_free(r.sites);
	return err;
}

/* ---- storing ---- */

/* True: the target has that already. What fails is repeated at the leader's next look. */
static bool draft_store(struct open_target *t, const struct reading *r, const struct js *draft)
{
	static const char *const members[] = {"schedule_set", "lost", "volumes"};
	struct objects_why said = {""};
	struct uuid set_id;
	if (target_writable_check(t->backups, t->public.name, &(struct node_why){}) != 0 ||
	    repo_schedules_put(t->public.target, document_text(draft, "schedule_set"), &set_id, &said) != 0)
		return false;
	struct js *own = js_copy(draft);
	js_set_uuid(own, "schedule_set", &set_id);
	char *text = js_print(own, false);
	js_free(own);
	own = inventory_decode(text, strlen(text)); /* as a reader gets it */
	bool is_there = true;
	for (size_t i = 0; i < ARRAY_COUNT(members); i++)
		is_there &=
			js_equal(js_get(own, members[i]), js_get(js_get(r->sites, r->own_site), members[i]));
	if (!is_there)
		(void)!repo_site_put(t->public.target, &r->own_id, text, &said);
	free(text);
	js_free(own);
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

void inventory_precede(struct backup_target *target, const struct backup_info *backup)
{
	struct open_target *t = container_of(target, struct open_target, public);
	char id[UUID_TEXT_LEN + 1], set[UUID_TEXT_LEN + 1] = "";
	struct reading r;
	const struct js *stored =
		sites_read(t, &r, &(struct node_why){}) == 0 ? js_get(r.sites, r.own_site) : nullptr;
	const struct js *listed = js_get(js_get(stored, "volumes"), uuid_format(&backup->volume_id, id));
	struct js *entry = entry_make(t->backups->node, &backup->volume_id, target->name);
	struct name_search namesake = {backup->volume_name};
	if (!listed) /* which is no contradiction, and would otherwise store it once for each new volume */
		js_walk(js_get(stored, "volumes"), name_find, &namesake);
	(void)backup_option_get(backup, BACKUP_OPTION_SCHEDULE_SET, set, sizeof(set));
	if (stored && ((listed ? !js_equal(listed, entry) : namesake.is_found) ||
		       (*set && !document_is(stored, "schedule_set", set)))) {
		struct js *draft = draft_make(t->backups, target->name);
		(void)draft_store(t, &r, draft);
		js_free(draft);
	}
	js_free(entry);
	js_free(r.sites);
}

/* ---- the leader's duty ---- */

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
	const struct js *draft = js_get(told, "draft");
	struct reading r = {};
	struct open_target *t;
	struct node_why why;
	if (target_visit(b, name, 0, &t, &why) == 0 && sites_read(t, &r, &why) == 0) {
		/* Once it was seen there, an idle cluster's look is the listing alone. */
		struct js *hash = js_get(js_get(r.sites, r.own_site), "hash");
		if (!js_equal(js_get(told, "hash"), hash) && draft_store(t, &r, draft))
			js_set_also(told, "hash", hash);
		struct rival_search search = {b->node, others_of(js_copy(r.sites), r.own_site)};
		js_walk(js_get(draft, "volumes"), rival_find, &search);
		(void)!terms_read(&t->public, &search.volumes); /* or they are found again */
		free(search.volumes.ids);
		js_free(search.others);
	}
	js_free(r.sites);
	target_leave(t);
}

static void inventories_work(struct duty *duty, const struct uuid *)
{
	struct backups *b = duty->ctx;
	struct backup_inventories *all = &b->inventories;
	const uint64_t now_ns = rt_now_ns(node_rt(b->node));
	const bool is_due = now_ns >= all->look_ns;
	char target[POOL_NAME_MAX + 1] = "";
	all->revision = node_facts_revision(b->node);
	if (is_due)
		all->look_ns = now_ns + LOOK_NS;
	for (const char *next; !node_is_stopping(b->node) && (next = backup_target_next(b, target));) {
		snprintf(target, sizeof(target), "%s", next);
		struct js *draft = draft_make(b, target), *told = js_get(all->told, target);
		const bool has_volumes = js_length(js_get(draft, "volumes"));
		/* A cluster that has never backed up there has nothing to say or to lose. One that has handed all over says that once. */
		const bool has_changed = (has_volumes || told) && !js_equal(js_get(told, "draft"), draft);
		if (has_changed) {
			js_set(all->told, target, told = js_object());
			js_set_also(told, "draft", draft);
		}
		if (has_changed || (is_due && told && (has_volumes || !js_get(told, "hash"))))
			target_look(b, target, told);
		js_free(draft);
	}
}

static void inventories_find(struct duty *duty)
{
	const struct backups *b = duty->ctx;
	const uint64_t now_ns = rt_now_ns(node_rt(b->node)), look_ns = b->inventories.look_ns;
	if (!node_leads(b->node) || !document_count(node_facts(b->node), DOCUMENT_TARGET))
		return;
	if (now_ns >= look_ns || b->inventories.revision != node_facts_revision(b->node))
		duty_offer(duty, nullptr, 0);
	else
		duty_due_in(duty, look_ns - now_ns);
}

void inventories_start(struct backups *b)
{
	b->inventories.duty = (struct duty){"inventory",
					    b,
					    inventories_find,
					    inventories_work,
					    .news = NEWS_RECORDS | NEWS_PLACEMENT,
					    .rest_ns = REST_NS};
	duty_start(b->node, &b->inventories.duty);
}
