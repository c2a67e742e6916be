/* document.c: the part of the table of facts that holds plain JSON records. See document.h. */
#include "control/record/document.h"

#include "base/prng.h"
#include "control/record/facts_value.h"
#include "control/record/volume_document.h"

#include <stdio.h>

static const char *const prefixes[] = {
#define DOCUMENT_PREFIX(name, prefix) prefix,
	DOCUMENT_KINDS(DOCUMENT_PREFIX)
#undef DOCUMENT_PREFIX
};

struct documents {
	struct htab by_key;
	struct {
		struct list list;
		size_t count;
		uint64_t change; /* facts.changes at the last one */
	} of[DOCUMENT_KIND_COUNT];
};

static uint64_t key_hash(enum document_kind kind, const char *name)
{
	return hash_bytes(name, strlen(name)) ^ kind;
}

static struct document *lookup(const struct facts *f, enum document_kind kind, const char *name)
{
	if (!f || !f->documents)
		return NULL;
	for (struct hnode *n = htab_first(&f->documents->by_key, key_hash(kind, name)); n; n = htab_next(n)) {
		struct document *d = container_of(n, struct document, by_key);
		if (d->kind == kind && strcmp(d->name, name) == 0)
			return d;
	}
	return NULL;
}

const struct document *document_find(const struct facts *f, enum document_kind kind, const char *name)
{
	return lookup(f, kind, name);
}

const struct document *document_find_id(const struct facts *f, enum document_kind kind, const struct uuid *id)
{
	char name[UUID_TEXT_LEN + 1];
	return lookup(f, kind, uuid_format(id, name));
}

const struct document *document_next(const struct facts *f, enum document_kind kind,
				     const struct document *after)
{
	if (!f || !f->documents)
		return NULL;
	const struct list *head = &f->documents->of[kind].list;
	struct list *next = after ? after->link.next : head->next;
	return next == head ? NULL : container_of(next, struct document, link);
}

size_t document_count(const struct facts *f, enum document_kind kind)
{
	return f && f->documents ? f->documents->of[kind].count : 0;
}

uint64_t document_changes(const struct facts *f, enum document_kind kind)
{
	return f ? u64_max(f->change_of_table, f->documents ? f->documents->of[kind].change : 0) : 0;
}

const char *document_text(const struct js *value, const char *field)
{
	const char *text = js_text(js_get(value, field));
	return text ? text : "";
}

bool document_is(const struct js *value, const char *field, const char *text)
{
	return strcmp(document_text(value, field), text) == 0;
}

struct js *document_element(const struct js *list, const char *field, const char *text)
{
	for (size_t i = 0; js_is_array(list) && i < js_length(list); i++)
		if (document_is(js_at(list, i), field, text))
			return js_at(list, i);
	return NULL;
}

uint64_t document_u64(const struct js *value, const char *field)
{
	uint64_t number;
	return js_u64(js_get(value, field), &number) ? number : 0;
}

struct uuid document_uuid(const struct js *value, const char *field)
{
	struct uuid id;
	return uuid_parse(document_text(value, field), &id) == 0 ? id : (struct uuid){0};
}

void document_key(char key[FACT_KEY_SIZE], enum document_kind kind, const char *name)
{
	int len = snprintf(key, FACT_KEY_SIZE, "%s%s", prefixes[kind], name);
	assert(len < FACT_KEY_SIZE);
}

char *document_encode(struct js *value)
{
	js_set_u64(value, "format", FACT_FORMAT);
	char *text = js_print(value, false);
	js_free(value);
	return text;
}

int document_put(struct node *n, enum document_kind kind, const char *name, struct js *value,
		 uint64_t revision, struct node_why *why)
{
	char key[FACT_KEY_SIZE];
	document_key(key, kind, name);
	return node_meta_put(n, key, value ? document_encode(value) : NULL, revision, key, why);
}

static const char *key_parse(const char *key, enum document_kind *kind)
{
	for (*kind = 0; *kind < DOCUMENT_KIND_COUNT; ++*kind) {
		const char *name = fact_key_after(key, prefixes[*kind]);
		if (name)
			return name;
	}
	return NULL;
}

bool document_key_is(const char *key)
{
	enum document_kind kind;
	return key_parse(key, &kind) != NULL;
}

static void document_drop(struct documents *all, struct document *d)
{
	all->of[d->kind].count--;
	list_del(&d->link);
	htab_remove(&all->by_key, &d->by_key);
	js_free(d->value);
	free(d);
}

int documents_apply(struct facts *f, const struct meta_entry *e, uint64_t now_ns)
{
	enum document_kind kind;
	const char *name = key_parse(e->key, &kind);
	assert(name);
	if (!f->documents) {
		f->documents = mem_zalloc(sizeof(*f->documents));
		for (size_t i = 0; i < DOCUMENT_KIND_COUNT; i++)
			list_init(&f->documents->of[i].list);
	}
	struct documents *all = f->documents;
	struct document *d = lookup(f, kind, name);
	if (d)
		document_drop(all, d);
	all->of[kind].change = ++f->changes;
	if (e->deleted)
		return 0;

	struct js *value = NULL;
	int err = strlen(e->key) < FACT_KEY_SIZE ? fact_record_parse(e, &value) : OXE_CORRUPT;
	if (err)
		return err;
	d = mem_alloc(sizeof(*d) + strlen(name) + 1);
	*d = (struct document){.kind = kind, .revision = e->mod_revision, .since_ns = now_ns, .value = value};
	memcpy(d->name, name, strlen(name) + 1);
	list_add_tail(&all->of[kind].list, &d->link);
	htab_insert(&all->by_key, &d->by_key, key_hash(kind, name));
	all->of[kind].count++;
	return 0;
}

void documents_free(struct facts *f)
{
	struct documents *all = f->documents;
	if (!all)
		return;
	for (size_t i = 0; i < DOCUMENT_KIND_COUNT; i++)
		while (!list_empty(&all->of[i].list))
			document_drop(all, list_first(&all->of[i].list, struct document, link));
	htab_free(&all->by_key);
	free(all);
	f->documents = NULL;
}

bool document_scrub_differs(const struct facts *facts, const struct uuid *volume_id)
{
	const struct document *d = document_find_id(facts, DOCUMENT_SCRUB, volume_id);
	const struct fact_volume *v = d ? facts_volume(facts, volume_id) : NULL;
	return v && document_u64(volume_document_value(d, INCARNATION_OF(v)), "differing_bytes");
}
