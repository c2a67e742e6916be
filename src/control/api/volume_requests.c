/* volume_requests.c: see volume_requests.h. */
#include "control/api/volume_requests.h"

#include "control/api/object_ids.h"
#include "control/record/document.h"
#include "control/record/labels.h"
#include "control/record/limits.h"
#include "control/volume/master_keys.h"
#include "control/volume/volume_io.h"

#include <stdio.h>

#define ASK_NS (3 * NS_PER_S)

int local_repeat_route(struct call *c, const struct volume_spec *spec)
{
	struct node *n = c->api->node;
	const struct facts *facts = node_facts(n);
	const struct fact_pool *pool;
	char text[NODE_NAME_SIZE];
	struct volume_ref own;
	struct node_why why;
	if (!facts || volume_resolve(n, uuid_format(&spec->id, text), &own, &why) == 0)
		return 0;
	list_for_each (pool, &facts->pools, link) {
		const struct fact_local *local = facts_local(facts, &pool->id, &spec->id);
		if (!local || uuid_equal(&pool->node_id, node_id(n)))
			continue;
		why_set(&c->why, OXE_NOTREADY, "volume \"%s\" was created with this id on node %s",
			local->name, node_call(n, &pool->node_id, text));
		c->why.elsewhere_id = pool->node_id;
		return OXE_NOTREADY;
	}
	return 0;
}

/* ---- volumes ---- */

/* The volume that has a request's id. Zeroed if there is none. */
struct earlier {
	bool exists, is_unfinished;
	struct node_volume volume;
	struct volume_requests requests;
	struct uuid origin_volume_id, origin_snapshot_id; /* as far as it knows them itself */
};

/* To be free()d. One that is being deleted does not count: its creation refuses the id. */
static struct earlier *earlier_find(struct node *n, const struct uuid *id)
{
	char text[UUID_TEXT_LEN + 1];
	struct node_why ignored;
	struct earlier *e = mem_zalloc(sizeof(*e));
	node_volume_requests(n, id, &e->requests);
	e->exists = node_volume_get(n, uuid_format(id, text), &e->volume, &ignored) == 0;
	const struct fact_volume *f = node_facts(n) ? facts_volume(node_facts(n), id) : NULL;
	if (!e->exists || (f && f->state == FACT_DELETING)) {
		memset(e, 0, sizeof(*e));
	} else if (f) {
		e->is_unfinished = f->state == FACT_CREATING;
		e->origin_volume_id = f->origin_volume_id;
		e->origin_snapshot_id = f->origin_layer_id;
	} else if (e->volume.info.is_clone) {
		e->origin_snapshot_id = e->volume.info.origin_id;
	}
	return e;
}

/* The commands that can end some of the differences, to be free()d. NULL: there is none. */
static char *commands_of(const struct volume_repeat *repeat, const char *name)
{
	const char *const verbs[] = {repeat->has_other_policy ? "set" : NULL,
				     repeat->has_other_limits ? "limit" : NULL,
				     repeat->has_other_labels ? "label" : NULL};
	struct text commands = {0};
	for (size_t i = 0; i < ARRAY_COUNT(verbs); i++)
		if (verbs[i])
			text_printf(&commands, "%s'oxbow volume %s %s'", commands.len_bytes ? " and " : "",
				    verbs[i], name);
	return commands.data;
}

static int earlier_judge(struct call *c, const struct earlier *e, const struct request_match *r,
			 struct volume_spec *spec, struct volume_repeat *out)
{
	const char *name = e->volume.info.name;
	spec->request = e->exists ? e->requests.made : r->digest;
	if (!e->exists)
		return object_id_claim(c, &spec->id, NULL);
	const int err = spec->size_bytes ? volume_size_check(spec->size_bytes, &c->why) : 0;
	if (err)
		return err;
	if (request_is_repeat(r, &e->requests.made)) {
		memcpy(out->name, name, sizeof(out->name));
		memcpy(out->differences, r->differences, sizeof(out->differences));
		out->is_set_up =
			e->requests.is_set_up || !request_digests_agree(&r->digest, &e->requests.made);
		return 0;
	}
	const bool has_other_name = strcmp(name, spec->name) != 0 && !incomplete_name_is(name);
	if (!request_digest_is_known(&e->requests.made) &&
	    (!*r->differences || has_other_name ||
	     (spec->size_bytes && spec->size_bytes < e->volume.info.size_bytes))) {
		why_set(&c->why, OXE_EXISTS,
			"%s \"%s\"%s%s%s. It has no record of the request that made it, "
			"so it is compared as it is now",
			has_other_name ? "this id belongs to volume" : "volume", name,
			has_other_name ? "" : " already exists with this id", *r->differences ? ", and " : "",
			r->differences);
		why_hint(&c->why,
			 "if this request made it, give its present name and size; otherwise use a new id");
	} else if (!*r->differences || has_other_name) {
		why_set(&c->why, OXE_EXISTS, "this id belongs to volume \"%s\", which another request made",
			name);
		why_hint(&c->why, "use a new id");
	} else if (r->differs[REQUEST_IDENTITY] && !r->differs[REQUEST_SETTINGS]) {
		why_set(&c->why, OXE_EXISTS, "volume \"%s\" already exists with this id, and %s", name,
			r->differences);
		why_hint(&c->why, "use another name and id, or delete it: oxbow volume delete %s", name);
	} else {
		why_set(&c->why, OXE_EXISTS,
			"volume \"%s\" already exists with this id and other settings: %s", name,
			r->differences);
		char *commands = commands_of(out, name);
		if (commands)
			why_hint(&c->why, "change it with %s, or use another name and id", commands);
		else
			why_hint(&c->why, "use another name and id");
		free(commands);
	}
	c->why.reason = "OtherSettings";
	return OXE_EXISTS;
}

/* `refs` is POOL,POOL... A name that this node cannot resolve may be that of any replica's pool, but not of a local volume's. */
static int pools_describe(struct call *c, const char *refs, const struct node_volume *v,
			  struct request_match *r)
{
	const uint32_t pool_count = v->is_mirrored ? v->mirror.copy_count : 1;
	uint32_t count = 0, own_count = 0;
	for (const char *at = refs; at; at = strchr(at, ',') ? strchr(at, ',') + 1 : NULL, count++) {
		char ref[POOL_NAME_MAX + UUID_TEXT_LEN + 1];
		struct node_why why = {0};
		struct uuid id = v->pool_id;
		snprintf(ref, sizeof(ref), "%.*s", (int)strcspn(at, ","), at);
		request_text(r, REQUEST_SETTINGS, "pool", ref, NULL, NULL);
		const int err =
			strcmp(ref, v->pool_name) == 0 ? 0 : node_pool_resolve(c->api->node, ref, &id, &why);
		if (err && *v->pool_name) {
			c->why = why;
			return err;
		}
		bool may_be_own = err != 0;
		for (uint32_t i = 0; !may_be_own && i < pool_count; i++)
			may_be_own =
				uuid_equal(v->is_mirrored ? &v->mirror.copies[i].pool_id : &v->pool_id, &id);
		own_count += may_be_own;
	}
	if (own_count != count || count != pool_count)
		request_differs(r, REQUEST_SETTINGS, "its pools are not %.100s", refs);
	return 0;
}

/* Only what the call gives counts. */
static int settings_describe(struct call *c, const struct node_volume *v, struct request_match *r,
			     struct volume_repeat *out)
{
	struct node *n = c->api->node;
	const struct volume_wish has = v->is_mirrored ? v->mirror.wish : (struct volume_wish){0};
	const char *master_key =
		volume_key_is_set(&v->info.key) ? master_keys_describe(n, v->info.key.master_id).name : NULL;
	struct volume_wish asked = has;
	const int err = wish_take(c, &asked);
	if (err)
		return err;
	if (!v->is_mirrored && (asked.replicas || arg_is_set(c, "copies")))
		request_differs(r, REQUEST_SETTINGS, "it is not replicated");
	if (arg_is_set(c, "replicas"))
		request_number(r, REQUEST_SETTINGS, "replicas", arg_number(c, "replicas", 0), 0,
			       has.replicas == asked.replicas ? arg_number(c, "replicas", 0) : has.replicas);
	if (arg_is_set(c, "min_in_sync"))
		request_number(r, REQUEST_SETTINGS, "min_in_sync", asked.min_in_sync, 1,
			       u64_max(has.min_in_sync, 1));
	const char *const texts[][3] = {
		{"quorum", wish_quorum_name(QUORUM_AUTO), wish_quorum_name(has.quorum)},
		{"spread", wish_spread_name(SPREAD_NODE), wish_spread_name(has.spread)},
		{"locality", wish_locality_name(LOCALITY_NONE), wish_locality_name(has.locality)},
		{"tags", "", has.tags}};
	for (size_t i = 0; i < ARRAY_COUNT(texts); i++)
		request_text(r, REQUEST_SETTINGS, texts[i][0], arg_text_or_null(c, texts[i][0]), texts[i][1],
			     texts[i][2]);
	out->has_other_policy = r->differs[REQUEST_SETTINGS];
	request_text(r, REQUEST_SETTINGS, "master_key", arg_text_or_null(c, "master_key"),
		     MASTER_KEY_DEFAULT_NAME, master_key);
	const char *refs = arg_is_set(c, "copies") ? arg_text(c, "copies") : arg_text(c, "pool");
	return *refs ? pools_describe(c, refs, v, r) : 0;
}

bool limits_of(struct call *c, struct engine_limits *out)
{
	bool any = false;
	*out = (struct engine_limits){.burst_ms = LIMITS_BURST_MS};
	for (unsigned i = 0; i < LIMIT_MEMBERS; i++) {
		const struct limit_member *m = &limit_members[i];
		any |= arg_is_set(c, m->name);
		limit_put(out, m, arg_number(c, m->name, limit_get(out, m)));
	}
	return any;
}

/* Returns whether the volume's differ. A burst counts only beside a limit. */
static bool limits_describe(struct call *c, const struct node_volume *v, struct request_match *r)
{
	const struct engine_limits usual = {.burst_ms = LIMITS_BURST_MS};
	struct engine_limits asked, has = v->limits;
	bool differs = false;
	(void)limits_of(c, &asked);
	if (!limits_are_set(&has))
		has.burst_ms = asked.burst_ms;
	for (const struct limit_member *m = limit_members; m < limit_members + LIMIT_MEMBERS; m++) {
		if (!arg_is_set(c, m->name))
			continue;
		request_number(r, REQUEST_SETTINGS, m->name, limit_get(&asked, m), limit_get(&usual, m),
			       limit_get(&has, m));
		differs |= limit_get(&asked, m) != limit_get(&has, m);
	}
	return differs;
}

struct label_walk {
	const struct js *has; /* may be NULL */
	struct request_match *match;
	struct js *missing;
	bool differs;
};

static bool label_describe(void *ctx, const char *key, struct js *value)
{
	struct label_walk *w = ctx;
	char field[LABEL_KEY_MAX + sizeof("label ")];
	const char *asked = js_text(value), *now = js_text(js_get(w->has, key));
	snprintf(field, sizeof(field), "label %s", key);
	request_text(w->match, REQUEST_SETTINGS, field, asked, NULL, now);
	if (asked && !now)
		request_differs(w->match, REQUEST_SETTINGS, "it has no %s", field);
	w->differs |= asked && (!now || strcmp(asked, now) != 0);
	return true;
}

static bool label_add_missing(void *ctx, const char *key, struct js *value)
{
	struct label_walk *w = ctx;
	if (js_text(value) && !js_get(w->has, key))
		js_set_text(w->missing, key, js_text(value));
	return true;
}

/* A restore takes from its backup what it does not say. It and an import have a reserved name at first, and may still grow then. */
static void identity_describe(struct call *c, enum volume_kind kind, const struct volume_spec *spec,
			      const struct volume_info *has, struct request_match *r)
{
	const bool is_begun = kind != VOLUME_EMPTY && incomplete_name_is(has->name);
	const bool encrypts = arg_bool(c, "encrypted") || arg_is_set(c, "master_key");
	request_text(r, REQUEST_IDENTITY, "name", spec->name, NULL, is_begun ? NULL : has->name);
	if (spec->size_bytes || kind != VOLUME_RESTORED)
		request_number(r, REQUEST_IDENTITY, "size_bytes", spec->size_bytes, 0,
			       is_begun ? spec->size_bytes : has->size_bytes);
	if (kind != VOLUME_RESTORED)
		request_number(r, REQUEST_IDENTITY, "its block size", spec->lba_bytes, 512, has->lba_bytes);
	if (!encrypts && !arg_is_set(c, "encrypted") && kind == VOLUME_RESTORED)
		return;
	request_text(r, REQUEST_IDENTITY, "encrypted", encrypts ? "true" : "false",
		     kind == VOLUME_RESTORED ? NULL : "false", NULL);
	if (encrypts != volume_key_is_set(&has->key))
		request_differs(r, REQUEST_IDENTITY, "is %sencrypted", encrypts ? "not " : "");
}

int volume_request_check(struct call *c, enum volume_kind kind, struct volume_spec *spec,
			 struct volume_repeat *out)
{
	static const char *const kinds[] = {"empty", "imported", "restored"};
	struct earlier *e = earlier_find(c->api->node, &spec->id);
	struct request_match r = REQUEST_EMPTY;
	*out = (struct volume_repeat){0};
	identity_describe(c, kind, spec, &e->volume.info, &r);
	int err = settings_describe(c, &e->volume, &r, out);
	/* A restore goes on with any volume whose marker names its backup. */
	if (kind != VOLUME_RESTORED || !e->exists)
		request_kind(&r, kinds[kind]);
	if (!request_digest_is_known(&e->requests.made))
		r.differs[REQUEST_SOURCE] = kind == VOLUME_EMPTY && !uuid_is_nil(&e->origin_snapshot_id);
	if (kind == VOLUME_EMPTY) {
		struct label_walk labels = {.has = labels_of(c->api->node, &spec->id), .match = &r};
		out->has_other_limits = limits_describe(c, &e->volume, &r);
		if (c->labels)
			js_walk(c->labels, label_describe, &labels);
		out->has_other_labels = labels.differs;
	}
	/* The CSI driver repeats an unfinished creation with its own settings, to finish or cancel it, and then compares them itself. */
	if (kind == VOLUME_EMPTY && e->is_unfinished && arg_bool(c, "cancel_if_stuck"))
		r.differs[REQUEST_SETTINGS] = false;
	if (!err)
		err = earlier_judge(c, e, &r, spec, out);
	if (err == OXE_EXISTS && kind == VOLUME_RESTORED && e->exists && arg_bool(c, "keep_id") &&
	    strcmp(e->volume.info.name, spec->name) != 0 && !incomplete_name_is(e->volume.info.name)) {
		why_set(&c->why, err, "the backup's volume is already in this cluster, as \"%s\"",
			e->volume.info.name);
		why_hint(&c->why, "to restore it as a separate volume, leave out --keep-id");
	}
	free(e);
	return err;
}

static void set_up_mark(struct volume_requests *r, const void *arg)
{
	(void)arg;
	r->is_set_up = true;
}

int volume_set_up_end(struct call *c, const struct uuid *id)
{
	return node_volume_requests_edit(c->api->node, id, set_up_mark, NULL, &c->why);
}

int volume_set_up(struct call *c, struct volume_spec *spec, struct volume_repeat *repeat,
		  struct node_volume *v)
{
	struct node *n = c->api->node;
	char id[UUID_TEXT_LEN + 1];
	struct engine_limits limits;
	const bool has_limits = limits_of(c, &limits);
	if (repeat->is_set_up || (!has_limits && !js_length(c->labels)))
		return 0;
	int err = has_limits && !limits_are_set(&v->limits)
			  ? node_volume_limit(n, uuid_format(&spec->id, id), &limits, v, &c->why)
			  : 0;
	if (!err && js_length(c->labels)) {
		node_facts_catch_up(n);
		/* A new volume may find the labels of a deleted one that had its id. */
		struct label_walk labels = {.has = *repeat->name ? labels_of(n, &spec->id) : NULL,
					    .missing = js_object()};
		js_walk(c->labels, label_add_missing, &labels);
		err = labels_change(n, &spec->id, labels.missing, &c->why);
		js_free(labels.missing);
	}
	if (!err)
		err = volume_set_up_end(c, &spec->id);
	return !err && *repeat->name ? volume_request_check(c, VOLUME_EMPTY, spec, repeat) : err;
}

/* Returns the error of finding its snapshot. */
static int clone_describe(struct call *c, const struct volume_spec *spec, const struct earlier *e,
			  struct request_match *r)
{
	struct node *n = c->api->node;
	const char *ref = param(c, 0);
	const bool has_digest = request_digest_is_known(&e->requests.made);
	const struct uuid none = {0};
	const struct incarnation own_volume = incarnation_of(has_digest ? none : e->origin_volume_id, 0);
	const struct incarnation own_snapshot = incarnation_of(has_digest ? none : e->origin_snapshot_id, 0);
	const struct volume_info *has = &e->volume.info;
	struct node_snapshot s;
	request_text(r, REQUEST_IDENTITY, "name", spec->name, NULL, has->name);
	const int err = request_snapshot(r, n, NULL, ref, own_snapshot, &s, &c->why);
	char volume[REF_TEXT_MAX];
	snprintf(volume, sizeof(volume), "%.*s", (int)strcspn(ref, "@"), ref);
	if (strchr(ref, '@'))
		request_volume(r, n, volume, own_volume);

	/* Its default size is the snapshot's, which is not known once that is gone. */
	const uint64_t size_bytes = u64_or(spec->size_bytes, err ? 0 : s.info.size_bytes);
	if (size_bytes)
		request_number(r, has_digest || !e->exists ? REQUEST_SETTINGS : REQUEST_IDENTITY,
			       "size_bytes", size_bytes, 0, spec->size_bytes ? has->size_bytes : size_bytes);
	/* A pool forgets the origin of a flattened clone. Still, that is not empty unless the snapshot is. */
	const bool may_be_flat =
		!e->volume.is_mirrored &&
		(has->own_bytes || (!err && !s.info.own_bytes && uuid_is_nil(&s.info.parent_id)));
	r->differs[REQUEST_SOURCE] |= !has_digest && uuid_is_nil(&e->origin_snapshot_id) && !may_be_flat;
	return err;
}

int clone_request_check(struct call *c, struct volume_spec *spec, struct volume_repeat *out)
{
	struct node *n = c->api->node;
	struct request_match r = REQUEST_EMPTY;
	*out = (struct volume_repeat){0};
	/* Records that lag may lack a new snapshot of this name, of which that volume is no clone. */
	const bool may_lag =
		node_facts(n) && facts_volume(node_facts(n), &spec->id) && !node_facts_are_current(n);
	struct earlier *e = earlier_find(n, &spec->id);
	const int source_err = clone_describe(c, spec, e, &r);
	const struct node_why source_why = c->why;
	int err = source_err;
	if (!source_err || (e->exists && snapshot_is_out_of_reach(n, source_err, &c->why))) {
		c->why = (struct node_why){0};
		err = earlier_judge(c, e, &r, spec, out);
	}
	free(e);
	if (err && source_err) {
		c->why = source_why;
		return source_err;
	}
	if (source_err && may_lag) {
		err = why_set(
			&c->why, OXE_NOTREADY,
			"this node cannot read the metastore, so it cannot confirm that \"%s\" is a clone "
			"of \"%s\"",
			spec->name, param(c, 0));
		why_hint(&c->why, "try again, or ask another node");
	}
	return err;
}

int volume_request_end(struct call *c, int err, const struct volume_spec *spec,
		       const struct volume_repeat *repeat)
{
	const struct facts *facts = node_facts(c->api->node);
	const struct fact_volume *f = err == OXE_EXISTS && facts ? facts_volume(facts, &spec->id) : NULL;
	c->why.is_conflict |= f && f->state != FACT_DELETING && !*repeat->name;
	return err;
}

void volume_repeat_warn(struct call *c, const struct volume_repeat *repeat)
{
	if (!*repeat->differences)
		return;
	js_set_text(c->result, "differences", repeat->differences);
	char *commands = commands_of(repeat, repeat->name);
	result_warn(c, "%s exists already, and keeps its settings: %s%s%s", repeat->name, repeat->differences,
		    commands ? ". See " : "", commands ? commands : "");
	free(commands);
}

void settings_repeat_warn(struct call *c, const char *kind, const char *name)
{
	js_set_text(c->result, "differences", "it has other settings");
	result_warn(
		c,
		"%s exists already with other settings, and keeps them. To change them: oxbow %s update %s",
		name, kind, name);
}

/* ---- snapshots and reverts ---- */

static const char *path_name(const struct call *c)
{
	return strchr(param(c, 0), '/') ? strchr(param(c, 0), '/') + 1 : param(c, 0);
}

/* Another node's volume that had the path's name. NULL: there is none. */
static const struct fact_volume *renamed_elsewhere(const struct call *c)
{
	const struct facts *facts = node_facts(c->api->node);
	const struct fact_volume *f;
	if (facts)
		list_for_each (f, &facts->volumes, link)
			if (!uuid_equal(&f->home_id, node_id(c->api->node)) && f->state != FACT_DELETING &&
			    former_name_is(&f->requests, NULL, path_name(c)))
				return f;
	return NULL;
}

static int renamed_refuse(struct call *c, const char *what)
{
	why_set(&c->why, OXE_EXISTS, "this id belongs to a %s of another volume, which was named \"%.80s\"",
		what, path_name(c));
	why_hint(&c->why, "use a new id");
	return OXE_EXISTS;
}

/* `holder_id` is the volume of this node that has a `what` with the request's id, or nil. */
static int path_follow(struct call *c, const struct uuid *holder_id, const char *what,
		       char volume[REF_TEXT_MAX])
{
	struct node *n = c->api->node;
	struct volume_requests requests = {0};
	struct node_why ignored;
	struct volume_ref v;
	snprintf(volume, REF_TEXT_MAX, "%s", param(c, 0));
	if (!uuid_is_nil(holder_id))
		node_volume_requests(n, holder_id, &requests);
	const int err = volume_resolve(n, volume, &v, &ignored);
	if (!former_name_is(&requests, NULL, path_name(c))) {
		const struct fact_volume *f =
			err == OXE_NOENT && !c->request->is_passed_on ? renamed_elsewhere(c) : NULL;
		return f && node_is_alive(n, &f->home_id) ? replicated_elsewhere(n, f, &c->why) : 0;
	}
	if (!err && !uuid_equal(&v.id, holder_id))
		return renamed_refuse(c, what);
	uuid_format(holder_id, volume);
	return 0;
}

/* The volume that has the name now may have another primary, and other pools, so nothing else would notice. */
static bool renamed_has_snapshot(struct call *c, const struct uuid *id)
{
	char target[2 * UUID_TEXT_LEN + 20], volume[UUID_TEXT_LEN + 1], snapshot[UUID_TEXT_LEN + 1];
	const struct fact_volume *f = renamed_elsewhere(c);
	struct js *answer = NULL;
	struct node_why ignored;
	if (!f || strcmp(f->name, path_name(c)) == 0 || !node_is_alive(c->api->node, &f->home_id))
		return false;
	const struct uuid primary_id = f->home_id;
	snprintf(target, sizeof(target), "/v1/snapshots/%s@%s", uuid_format(&f->id, volume),
		 uuid_format(id, snapshot));
	const int status =
		elsewhere_send(c->api, &primary_id, "GET", target, NULL, ASK_NS, &answer, &ignored);
	js_free(answer);
	return status == 200;
}

/* A primary that the call is passed on to asks the other nodes itself. */
static int snapshot_id_claim(struct call *c, const struct uuid *id, const struct uuid *volume_id)
{
	const struct facts *facts = node_facts(c->api->node);
	const struct fact_volume *f = facts ? facts_volume(facts, volume_id) : NULL;
	const struct fact_node *primary = f ? facts_node(facts, &f->home_id) : NULL;
	if (primary && !uuid_equal(&primary->id, node_id(c->api->node)))
		return 0;
	return object_id_claim(c, id, volume_id);
}

int snapshot_request_check(struct call *c, const struct uuid *id, char volume[REF_TEXT_MAX],
			   char name[POOL_NAME_MAX + 1])
{
	struct node *n = c->api->node;
	char text[UUID_TEXT_LEN + 1];
	struct volume_requests requests;
	struct node_why ignored;
	struct node_snapshot s;
	const bool exists = node_snapshot_get(n, uuid_format(id, text), &s, &ignored) == 0;
	int err = path_follow(c, exists ? &s.info.volume_id : &(struct uuid){0}, "snapshot", volume);
	struct volume_ref v;
	const bool is_resolved = !err && volume_resolve(n, volume, &v, &ignored) == 0;
	if (is_resolved && !exists)
		return arg_is_set(c, "id") && renamed_has_snapshot(c, id) ? renamed_refuse(c, "snapshot")
									  : snapshot_id_claim(c, id, &v.id);
	const bool is_anothers = is_resolved && !uuid_equal(&v.id, &s.info.volume_id);
	if (err || !exists || (!is_anothers && strcmp(s.info.name, name) == 0))
		return err;
	node_volume_requests(n, &s.info.volume_id, &requests);
	if (!is_anothers && former_name_is(&requests, &INCARNATION_OF(&s.info), name)) {
		memcpy(name, s.info.name, POOL_NAME_MAX + 1);
		return 0;
	}
	why_set(&c->why, OXE_EXISTS, "this id belongs to snapshot \"%s@%s\"", s.volume_name, s.info.name);
	why_hint(&c->why, "use a new id");
	return OXE_EXISTS;
}

int revert_request_check(struct call *c, const struct uuid *id, char volume[REF_TEXT_MAX])
{
	const struct document *job = document_find_id(node_facts(c->api->node), DOCUMENT_JOB, id);
	const struct uuid holder_id =
		job ? document_uuid(job->value, "volume") : node_revert_volume(c->api->node, id);
	return path_follow(c, &holder_id, "revert", volume);
}
