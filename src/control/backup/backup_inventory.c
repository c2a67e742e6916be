/* backup_inventory.c: see backup_inventory.h. */
#include "control/backup/backup_inventory.h"

#include "backup/repo/repo_schedules.h"
#include "control/backup/backup_history.h"
#include "control/backup/backup_impl.h"
#include "control/backup/backup_schedules.h"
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

const struct js *inventory_entry(const struct js *others, const struct uuid *volume_id, const struct term *log)
{
	const struct js *entry =
		js_get(js_get(others, "volumes"), uuid_format(volume_id, (char[UUID_TEXT_LEN + 1]){}));
	const struct term term = term_parse(document_text(entry, "term"));
	return term_may_write(&term, log) ? entry : nullptr;
}

struct js *inventory_volumes(struct node *n, const char *target)
{
	struct js *volumes = js_object();
	document_for_each(d, node_facts(n), DOCUMENT_RESTORE)
	{
		char name[BACKUP_NAME_SIZE];
		struct uuid id;
		if (uuid_parse(d->name, &id) != 0 || !history_has_target(history_record(n, &id), target))
			continue;
		const uint64_t deleted_ms = document_u64(d->value, "deleted_wall_ns") / NS_PER_MS;
		if (deleted_ms ? !history_volume_was_deleted(n, &id) : !*history_volume_name(n, &id, name))
			continue;
		const struct term term = term_held(n, &id);
		const struct fact_volume *f = facts_volume(node_facts(n), &id);
		struct js *entry = js_object();
		js_set_text(entry, "term", term_format(&term, (char[TERM_TEXT_SIZE]){}));
		js_set_u64(entry, "created_ms", document_u64(d->value, "volume_created_ms"));
		if (deleted_ms) {
			js_set_u64(entry, "deleted_ms", deleted_ms);
		} else {
			js_set_text(entry, "name", name);
			js_set_text(entry, "claim", f ? f->claim : "");
			js_set(entry, "labels", labels_of(n, &id) ? js_copy(labels_of(n, &id)) : js_object());
		}
		js_set(volumes, d->name, entry);
	}
	return volumes;
}

/* ---- reading ---- */

/* {SITE: inventory}, for js_free in any case. Another's that is damaged, or that a listing lacks while it is replaced, stays as it was last read. */
static int sites_read(struct open_target *t, const char *own, struct js **out, struct node_why *why)
{
	struct js *known = t->backups->inventories.known;
	const char *name = t->public.name;
	const struct document *d = target_document(t->backups, name);
	struct js *memory = js_object(), *before = js_get(known, name);
	js_set_text(memory, "repository", document_text(d ? d->value : nullptr, "repository"));
	struct js *sites = *out = document_is(before, "repository", document_text(memory, "repository"))
					  ? js_copy(js_get(before, "sites"))
					  : js_object();
	struct objects_why said = {""};
	struct repo_site *listed;
	size_t count;
	bool has_own = false;
	int err = repo_sites_list(t->public.target, &listed, &count, &said);
	for (const struct repo_site *site = listed; !err && site < listed + count; site++) {
		char id[UUID_TEXT_LEN + 1], *text;
		const struct js *last = js_get(sites, uuid_format(&site->id, id));
		const struct uuid last_hash = document_uuid(last, "hash");
		bool is_read = uuid_equal(&last_hash, &site->hash) && document_u64(last, "serial") == site->serial;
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
	    (number == rivals && document_u64(js_get(m->sites, m->site), "serial") >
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

/* *own is this cluster's inventory as the target has it, for js_free; NULL if that has none. */
static int inventories_read(struct open_target *t, struct uuid *site_id, struct js **own, struct js **others,
			    struct node_why *why)
{
	char site[UUID_TEXT_LEN + 1];
	struct js *sites = nullptr;
	*own = *others = nullptr;
	int err = target_owner_id(t->backups, site_id, why);
	if (!err)
		err = sites_read(t, uuid_format(site_id, site), &sites, why);
	if (err) {
		js_free(sites);
		return err == OXE_DIFFERS ? OXE_NOTREADY : err;
	}
	*own = js_get(sites, site) ? js_copy(js_get(sites, site)) : nullptr;
	js_unset(sites, site);
	struct merging m = {sites, .volumes = js_object()};
	js_walk(sites, site_merge, &m);
	*others = js_object();
	js_set(*others, "sites", sites);
	js_set(*others, "volumes", m.volumes);
	return 0;
}

int inventory_read(struct backup_target *t, struct js **out, struct node_why *why)
{
	struct js *own;
	const int err = inventories_read(container_of(t, struct open_target, public), &(struct uuid){}, &own,
					 out, why);
	js_free(own);
	return err;
}

/* ---- the leader's duty ---- */

struct rival_search {
	struct node *node;
	const struct js *others;
	struct id_list volumes;
};

static bool rival_find(void *ctx, const char *text, struct js *entry)
{
	struct rival_search *search = ctx;
	const struct js *other = js_get(js_get(search->others, "volumes"), text);
	const struct term own = term_parse(document_text(entry, "term")),
			  theirs = term_parse(document_text(other, "term"));
	struct uuid id;
	if (!term_may_write(&own, &theirs) && js_get(entry, "name") && !js_get(other, "deleted_ms") &&
	    uuid_parse(text, &id) == 0 && !term_is_lost(search->node, &id, nullptr))
		id_push(&search->volumes, &id);
	return true;
}

static bool lost_schedule_add(void *names, const char *key, struct js *)
{
	if (strncmp(key, "schedule/", strlen("schedule/")) == 0)
		js_push_text(names, key + strlen("schedule/"));
	return true;
}

/* `state` has the text of the schedules in place of their id. What fails is repeated at the next look. */
static void target_attend(struct backups *b, const char *name, const struct js *state)
{
	struct objects_why said = {""};
	struct js *stored = nullptr, *others = nullptr;
	struct open_target *t;
	struct node_why why;
	struct uuid site_id, set_id;
	if (target_visit(b, name, 0, &t, &why) != 0)
		return;
	if (inventories_read(t, &site_id, &stored, &others, &why) == 0) {
		struct rival_search search = {b->node, others};
		js_walk(js_get(state, "volumes"), rival_find, &search);
		(void)!terms_read(&t->public, &search.volumes);
		free(search.volumes.ids);
	}
	/* The set is looked at only when it has changed, so that an idle cluster's look is the listing alone. */
	struct js *told = js_get(b->inventories.told, name), *own = js_copy(state);
	const bool is_stored = stored && js_equal(js_get(told, "stored"), js_get(stored, "hash"));
	if (others && !is_stored && target_writable_check(b, name, &why) == 0 &&
	    repo_schedules_put(t->public.target, document_text(state, "schedule_set"), &set_id, &said) == 0) {
		js_set_uuid(own, "schedule_set", &set_id);
		bool is_same = stored;
		static const char *const members[] = {"schedule_set", "lost", "volumes"};
		for (size_t i = 0; i < ARRAY_COUNT(members); i++)
			is_same &= js_equal(js_get(own, members[i]), js_get(stored, members[i]));
		char *text = is_same ? nullptr : js_print(own, false);
		if (text)
			(void)!repo_site_put(t->public.target, &site_id, text, &said);
		else
			js_set_also(told, "stored", js_get(stored, "hash"));
		free(text);
	}
	js_free(own);
	js_free(others);
	js_free(stored);
	target_leave(t);
}

static void inventories_work(struct duty *duty, const struct uuid *)
{
	struct backups *b = duty->ctx;
	struct backup_inventories *all = &b->inventories;
	const uint64_t now_ns = rt_now_ns(node_rt(b->node));
	const bool is_look = now_ns >= all->look_ns;
	char target[POOL_NAME_MAX + 1] = "";
	all->revision = node_facts_revision(b->node);
	if (is_look)
		all->look_ns = now_ns + LOOK_NS;
	for (const char *next; !node_is_stopping(b->node) && (next = backup_target_next(b, target));) {
		snprintf(target, sizeof(target), "%s", next);
		struct js *state = js_object(), *lost = backup_roster_lost(b), *names = js_array();
		char *schedules = backup_schedules_describe(b);
		js_walk(lost, lost_schedule_add, names);
		js_set_u64(state, "version", VERSION);
		js_set_text(state, "schedule_set", schedules);
		js_set(state, "lost", names);
		js_set(state, "volumes", inventory_volumes(b->node, target));
		js_free(lost);
		free(schedules);

		/* A cluster that has never backed up there has nothing to say or to lose. One that has handed all over must say that. */
		struct js *told = js_get(all->told, target);
		const bool has_changed = !js_equal(js_get(told, "state"), state);
		if (js_length(js_get(state, "volumes")) || told) {
			if (has_changed) {
				js_set(all->told, target, told = js_object());
				js_set_also(told, "state", state);
			}
			if (has_changed ||
			    (is_look && (js_length(js_get(state, "volumes")) || !js_get(told, "stored"))))
				target_attend(b, target, state);
		}
		js_free(state);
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
	b->inventories.duty = (struct duty){"inventory", b, inventories_find, inventories_work,
					    .news = NEWS_RECORDS | NEWS_PLACEMENT, .rest_ns = REST_NS};
	duty_start(b->node, &b->inventories.duty);
}
