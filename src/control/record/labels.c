/* labels.c: see labels.h. */
#include "control/record/labels.h"

#include "base/log.h"
#include "base/quantity.h"
#include "base/text.h"
#include "control/record/document.h"

#include <stdio.h>

#define ALPHANUMERIC "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"
#define SWAP_TRIES   8u

static const struct js *record_member(const struct node *n, const struct uuid *volume_id, const char *member)
{
	const struct document *d = document_find_id(node_facts(n), DOCUMENT_LABELS, volume_id);
	return d && js_is_object(js_get(d->value, member)) ? js_get(d->value, member) : NULL;
}

const struct js *labels_of(const struct node *n, const struct uuid *volume_id)
{
	return record_member(n, volume_id, "labels");
}

uint64_t label_since_ms(const struct node *n, const struct uuid *volume_id, const char *key)
{
	return document_u64(record_member(n, volume_id, "since"), key);
}

bool labels_declare_shared(const struct js *labels)
{
	const char *value = js_text(js_get(labels, LABEL_SHARED));
	return value && strcmp(value, "false") != 0;
}

static int label_check(const char *key, const char *value, struct node_why *why)
{
	if (!strspn(key, ALPHANUMERIC) || key[strspn(key, ALPHANUMERIC "._/-")] ||
	    strlen(key) > LABEL_KEY_MAX)
		why_set(why, OXE_INVAL,
			"a label's key must be 1 to %u characters from [A-Za-z0-9._/-], starting with a "
			"letter "
			"or digit; got \"%.140s\"",
			LABEL_KEY_MAX, key);
	else if (value[strspn(value, ALPHANUMERIC "._-")] || strlen(value) > LABEL_VALUE_MAX)
		why_set(why, OXE_INVAL,
			"the value of label %s must be at most %u characters from [A-Za-z0-9._-]; got "
			"\"%.80s\"",
			key, LABEL_VALUE_MAX, value);
	else
		return 0;
	why_hint(why, "write labels like tier=db,team=shop");
	return OXE_INVAL;
}

static int number_parse(const char *key, const char *value, struct quantity *out)
{
	const enum quantity_kind kind = strcmp(key, LABEL_CAP_SIZE) == 0 ? QUANTITY_SIZE : QUANTITY_COUNT;
	return quantity_parse(value, (struct quantity_form){kind, 0, INT64_MAX}, out);
}

uint64_t label_number(const struct js *labels, const char *key)
{
	struct quantity number;
	const char *value = js_text(js_get(labels, key));
	return value && number_parse(key, value, &number) == 0 ? number.value : 0;
}

static int number_check(const char *key, const char *value, struct node_why *why)
{
	struct quantity number;
	if ((strcmp(key, LABEL_CAP_COUNT) != 0 && strcmp(key, LABEL_CAP_SIZE) != 0) ||
	    number_parse(key, value, &number) == 0)
		return 0;
	return why_set(why, OXE_INVAL, "label %s: %s", key, number.message);
}

struct check {
	struct node_why *why;
	uint32_t count;
	int err;
};

static bool change_check(void *ctx, const char *key, struct js *value)
{
	struct check *c = ctx;
	if (js_text(value) || js_is_null(value))
		c->err = label_check(key, js_text(value) ? js_text(value) : "", c->why);
	else
		c->err = why_set(c->why, OXE_INVAL, "the value of label \"%.140s\" must be a string", key);
	if (!c->err && js_text(value))
		c->err = number_check(key, js_text(value), c->why);
	c->count += !js_is_null(value);
	return !c->err;
}

static int count_check(size_t count, struct node_why *why)
{
	return count <= LABELS_MAX
		       ? 0
		       : why_set(why, OXE_INVAL, "a volume can have %u labels, and this makes %zu",
				 LABELS_MAX, count);
}

int labels_check(const struct js *changes, struct node_why *why)
{
	struct check c = {.why = why};
	if (!js_is_object(changes))
		return why_set(why, OXE_INVAL, "\"labels\" must be an object, like {\"tier\": \"db\"}");
	js_walk(changes, change_check, &c);
	return c.err ? c.err : count_check(c.count, why);
}

struct merge {
	const struct js *changes, *old_labels, *old_since;
	struct js *labels, *since;
	uint64_t now_ms;
};

static bool label_merge(void *ctx, const char *key, struct js *value)
{
	struct merge *m = ctx;
	struct js *wanted = js_get(m->changes, key) ? js_get(m->changes, key) : value;
	if (js_text(wanted)) {
		bool is_same = js_equal(wanted, js_get(m->old_labels, key));
		js_set_text(m->labels, key, js_text(wanted));
		js_set_u64(m->since, key, is_same ? document_u64(m->old_since, key) : m->now_ms);
	}
	return true;
}

static int change_once(struct node *n, const struct uuid *volume_id, const struct js *changes,
		       struct node_why *why)
{
	char name[UUID_TEXT_LEN + 1];
	const struct document *d = document_find_id(node_facts(n), DOCUMENT_LABELS, volume_id);
	struct merge m = {.changes = changes,
			  .old_labels = labels_of(n, volume_id),
			  .old_since = record_member(n, volume_id, "since"),
			  .labels = js_object(),
			  .since = js_object(),
			  .now_ms = rt_wall_ns(node_rt(n)) / NS_PER_MS};
	if (m.old_labels)
		js_walk(m.old_labels, label_merge, &m);
	js_walk(changes, label_merge, &m);
	size_t count = js_length(m.labels);
	bool is_same = d ? js_equal(m.labels, m.old_labels) : count == 0;
	struct js *value = js_object();
	js_set(value, "labels", m.labels);
	js_set(value, "since", m.since);
	int err = count_check(count, why);
	if (err || is_same || !count) {
		js_free(value);
		value = NULL;
	}
	if (err || is_same)
		return err;
	err = document_put(n, DOCUMENT_LABELS, uuid_format(volume_id, name), value, d ? d->revision : 0, why);
	if (!err)
		LOG_INFO("volume.labelled", "labels changed", F_UUID("volume", volume_id),
			 F_U64("labels", count));
	return err;
}

int labels_change(struct node *n, const struct uuid *volume_id, const struct js *changes,
		  struct node_why *why)
{
	int err = labels_check(changes, why);
	if (err)
		return err;
	node_facts_catch_up(n);
	err = OXE_DIFFERS;
	for (unsigned i = 0; err == OXE_DIFFERS && i < SWAP_TRIES; i++)
		err = node_facts(n) ? change_once(n, volume_id, changes, why) : node_meta_away(n, why);
	return err;
}

int labels_confirm(struct node *n, const struct uuid *volume_id, struct node_why *why)
{
	char name[UUID_TEXT_LEN + 1], key[FACT_KEY_SIZE];
	uint64_t revision;
	document_key(key, DOCUMENT_LABELS, uuid_format(volume_id, name));
	const int err = node_meta_key_revision(n, key, &revision, why);
	if (err || revision <= node_facts_revision(n))
		return err;
	why_set(why, OXE_NOTREADY, "this node has not yet received the volume's latest labels");
	why_hint(why, "try again; 'oxbow cluster status' shows what is wrong with the metastore");
	why->is_conflict = true;
	return OXE_NOTREADY;
}

void labels_forget(struct node *n, const struct uuid *volume_id)
{
	char name[UUID_TEXT_LEN + 1];
	struct node_why why;
	const struct document *d = document_find_id(node_facts(n), DOCUMENT_LABELS, volume_id);
	if (d && node_meta_is_usable(n))
		(void)!document_put(n, DOCUMENT_LABELS, uuid_format(volume_id, name), NULL, d->revision,
				    &why);
}

/* ---- the replicas' copy ---- */

uint64_t labels_revision(const struct node *n, const struct uuid *volume_id)
{
	const struct document *d = document_find_id(node_facts(n), DOCUMENT_LABELS, volume_id);
	return d ? d->revision : 0;
}

struct keeping {
	struct js *kept;
	size_t free_bytes;
	bool takes_schedules; /* with the protection; or the others */
};

static bool label_keep(void *ctx, const char *key, struct js *value)
{
	struct keeping *k = ctx;
	struct node_why why;
	/* A valid label needs no escapes. */
	if (!js_text(value) || label_check(key, js_text(value), &why) ||
	    number_check(key, js_text(value), &why) || js_length(k->kept) == LABELS_MAX)
		return true;
	const size_t bytes = strlen(key) + strlen(js_text(value)) + strlen("\"\":\"\",");
	const bool is_schedule =
		strncmp(key, "schedule/", strlen("schedule/")) == 0 || strcmp(key, LABEL_PROTECTED) == 0;
	if (is_schedule == k->takes_schedules && bytes <= k->free_bytes) {
		js_set_text(k->kept, key, js_text(value));
		k->free_bytes -= bytes;
	}
	return true;
}

static struct js *labels_within(const struct js *labels, size_t max_bytes)
{
	struct keeping k = {.kept = js_object(), .free_bytes = max_bytes, .takes_schedules = true};
	js_walk(labels, label_keep, &k);
	k.takes_schedules = false;
	js_walk(labels, label_keep, &k);
	return k.kept;
}

size_t labels_keep(struct js *record, const struct js *labels, size_t max_bytes)
{
	const size_t count = js_is_object(labels) ? js_length(labels) : 0;
	if (!count)
		return 0;
	char *text = js_print(record, false);
	const size_t used_bytes = strlen(text) + strlen(",\"labels\":{},\"labels_left_out\":99");
	free(text);
	if (used_bytes > max_bytes)
		return count;
	struct js *kept = labels_within(labels, max_bytes - used_bytes);
	const size_t left_out = count - js_length(kept);
	js_set(record, "labels", kept);
	if (left_out)
		js_set_u64(record, "labels_left_out", u64_min(left_out, LABELS_MAX));
	return left_out;
}

int labels_recover(struct node *n, const struct uuid *volume_id, const struct js *record,
		   struct node_why *why)
{
	/* Labels that the metastore still has are at least as complete. */
	if (!js_is_object(js_get(record, "labels")) || labels_of(n, volume_id))
		return 0;
	struct js *labels = labels_within(js_get(record, "labels"), SIZE_MAX);
	int err = labels_change(n, volume_id, labels, why);
	js_free(labels);
	if (!err && document_u64(record, "labels_left_out"))
		LOG_WARN(
			"volume.labels_lost",
			"some labels did not fit into the replicas; set them again with 'oxbow volume label'",
			F_UUID("volume", volume_id),
			F_U64("labels", document_u64(record, "labels_left_out")));
	return err;
}

/* ---- selectors ---- */

struct condition {
	char text[LABEL_SELECTOR_SIZE];
	const char *key, *value; /* in `text`. value NULL: any */
	bool is_negated;
};

/* Splits off the first condition, and returns the rest. */
static const char *condition_next(const char *selector, struct condition *out)
{
	size_t len = strcspn(selector, ",");
	snprintf(out->text, sizeof(out->text), "%.*s", (int)len, selector);
	char *equals = strchr(out->text, '=');
	out->value = equals ? equals + 1 + (equals[1] == '=') : NULL;
	out->is_negated = equals ? equals > out->text && equals[-1] == '!' : *out->text == '!';
	out->key = out->text + (!equals && out->is_negated);
	if (equals)
		equals[out->is_negated ? -1 : 0] = '\0';
	return selector + len + (selector[len] == ',');
}

int label_selector_parse(const char *text, char out[LABEL_SELECTOR_SIZE], struct node_why *why)
{
	char trimmed[LABEL_SELECTOR_SIZE];
	size_t len = 0;
	if (!text_value_trim(trimmed, sizeof(trimmed), text))
		return why_set(why, OXE_INVAL, "a label selector can have %u characters",
			       LABEL_SELECTOR_SIZE - 1);
	for (const char *p = trimmed; *p; p++) /* spaces may stand around the operators */
		if (*p != ' ' || (len && !strchr(",=!", p[-1]) && !strchr(",=!", p[1])))
			out[len++] = *p;
	out[len] = '\0';
	struct condition c;
	const char *rest = out;
	do {
		rest = condition_next(rest, &c);
		if (label_check(c.key, c.value ? c.value : "", why) != 0) {
			why_hint(why, "select with KEY=VALUE, KEY!=VALUE, KEY or !KEY, separated by commas");
			return OXE_INVAL;
		}
	} while (*rest);
	return 0;
}

bool label_selector_matches(const char *selector, const struct js *labels)
{
	struct condition c;
	while (*selector) {
		selector = condition_next(selector, &c);
		const char *value = js_text(js_get(labels, c.key));
		if ((value && (!c.value || strcmp(value, c.value) == 0)) == c.is_negated)
			return false;
	}
	return true;
}

uint64_t label_selector_since_ms(const struct node *n, const struct uuid *volume_id, const char *selector)
{
	struct condition c;
	uint64_t since_ms = 0;
	while (*selector) {
		selector = condition_next(selector, &c);
		since_ms = u64_max(since_ms, label_since_ms(n, volume_id, c.key));
	}
	return since_ms;
}
