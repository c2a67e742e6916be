/* node_find.c: references taken apart, looked up, and explained when they are nothing. See local.h. */
#include "control/volume/local/local.h"

#include "control/context/node_impl.h"
#include "data/export/engine_waits.h"
#include "data/export/engine_incomplete.h"

#include <stdio.h>

#define REF_MAX (3 * POOL_NAME_MAX + 3 + UUID_TEXT_LEN)

/* A reference taken apart: any part may be "". */
struct ref {
	char pool[REF_MAX], volume[REF_MAX], snapshot[REF_MAX];
	bool has_snapshot, is_id;
	struct uuid id;
};

static int ref_parse(const char *text, struct ref *ref, struct node_why *why)
{
	*ref = (struct ref){0};
	if (strlen(text) >= REF_MAX || !*text)
		return why_set(why, OXE_INVAL, "\"%.80s\" is not a valid volume or snapshot name", text);
	const char *slash = strchr(text, '/'), *rest = slash ? slash + 1 : text;
	const char *at = strchr(rest, '@');
	if (slash)
		memcpy(ref->pool, text, (size_t)(slash - text));
	memcpy(ref->volume, rest, at ? (size_t)(at - rest) : strlen(rest));
	ref->has_snapshot = at != NULL;
	if (at)
		memcpy(ref->snapshot, at + 1, strlen(at + 1));
	ref->is_id = !at && uuid_parse(rest, &ref->id) == 0;
	if ((slash && !*ref->pool) || !*ref->volume || (at && !*ref->snapshot)) {
		why_set(why, OXE_INVAL, "\"%s\" is not a valid volume or snapshot name", text);
		why_hint(why, "use VOLUME, POOL/VOLUME or VOLUME@SNAPSHOT");
		return OXE_INVAL;
	}
	return 0;
}

/* ---- finding --------------------------------------------------------------------------------------------------------- */

bool pool_matches(const struct node_pool *p, const char *pool_ref)
{
	struct uuid id;
	return !*pool_ref || strcmp(p->name, pool_ref) == 0 ||
	       (uuid_parse(pool_ref, &id) == 0 && uuid_equal(&id, &p->id));
}

/* Is it a volume or snapshot of this pool, as the reference says it? */
static bool found_in_pool(struct node_pool *p, const struct ref *ref, struct found *out)
{
	out->p = p;
	out->is_snapshot = false;
	if (ref->is_id && volume_get(p->pool, &ref->id, &out->volume) == 0)
		return true;
	if (ref->is_id && snapshot_get(p->pool, &ref->id, &out->snapshot) == 0) {
		out->is_snapshot = true;
		return volume_get(p->pool, &out->snapshot.volume_id, &out->volume) == 0;
	}
	struct uuid volume_id;
	int err = uuid_parse(ref->volume, &volume_id) == 0 ? volume_get(p->pool, &volume_id, &out->volume)
							   : OXE_NOENT;
	if (err && volume_find(p->pool, ref->volume, &out->volume) != 0)
		return false;
	if (!ref->has_snapshot)
		return true;
	out->is_snapshot = true;
	if (snapshot_find(p->pool, &out->volume.id, ref->snapshot, &out->snapshot) == 0)
		return true;
	struct uuid snapshot_id;
	return uuid_parse(ref->snapshot, &snapshot_id) == 0 &&
	       snapshot_get(p->pool, &snapshot_id, &out->snapshot) == 0 &&
	       uuid_equal(&out->snapshot.volume_id, &out->volume.id);
}

/* With part of the list of volumes lost nobody knows that something is not there: it is not "deleted already", and a controller
 * shall not make it again (S9). */
static int maybe_lost(const struct node_pool *p, const struct ref *ref, const char *text,
		      struct node_why *why)
{
	struct pool_stats stats;
	pool_stats(p->pool, &stats);
	if (!stats.catalog_damaged)
		return 0;
	const struct fact_local *entry, *known = NULL;
	list_for_each (entry, &p->node->meta->facts.locals, link)
		if (uuid_equal(&entry->pool_id, &p->id) && !ref->has_snapshot &&
		    (ref->is_id ? uuid_equal(&entry->volume_id, &ref->id)
				: strcmp(entry->name, ref->volume) == 0))
			known = entry;
	if (known)
		why_set(why, OXE_CORRUPT,
			"volume \"%s\" cannot be opened: it is in the lost part of the volume catalog of "
			"pool \"%s\"",
			known->name, p->name);
	else
		why_set(why, OXE_CORRUPT,
			"\"%s\" not found, but it may be in the lost part of the volume catalog of pool "
			"\"%s\"",
			text, p->name);
	why_hint(why, "see 'oxbow pool show %s'", p->name);
	return OXE_CORRUPT;
}

static int not_found(struct node *n, const struct ref *ref, const char *text, struct node_why *why)
{
	struct node_pool *p;
	bool pool_known = false;
	list_for_each (p, &n->pools->list, link) {
		if (!pool_matches(p, ref->pool))
			continue;
		pool_known = true;
		if (!pool_is_open(p)) {
			why_set(why, OXE_NOTREADY,
				"\"%s\" not found in any open pool, and pool \"%s\" is not open", text,
				p->name);
			why_hint(why, "see 'oxbow pool show %s'", p->name);
			return OXE_NOTREADY;
		}
	}
	if (!n->pools->list_is_known)
		return why_set(why, OXE_NOTREADY, "the pool list has not been loaded yet");
	if (!*ref->pool && n->options.platform.meta_open && !n->meta->is_known)
		return why_set(why, OXE_NOTREADY,
			       "\"%s\" not found in any open pool, and the metastore has not been read yet",
			       text);
	if (!pool_known && *ref->pool) {
		why_set(why, OXE_NOENT, "pool \"%s\" not found", ref->pool);
		why_hint(why, "see 'oxbow pool list'; for NAMESPACE/CLAIM, see 'oxbow volume list'");
		why->reason = "PoolNotFound";
		return OXE_NOENT;
	}
	list_for_each (p, &n->pools->list, link) {
		int err = pool_matches(p, ref->pool) ? maybe_lost(p, ref, text, why) : 0;
		if (err)
			return err;
	}
	why_set(why, OXE_NOENT, "%s \"%s\" not found", ref->has_snapshot ? "snapshot" : "volume", text);
	why_hint(why, ref->has_snapshot ? "see 'oxbow snapshot list'" : "see 'oxbow volume list'");
	/* A restored metastore lacks the newer volumes, which only their pools know. */
	const struct fact_node *node;
	if (node_facts(n) && node_meta_is_usable(n) && !ref->has_snapshot)
		list_for_each (node, &node_facts(n)->nodes, link)
			if (!uuid_equal(&node->id, &n->id) && !node_is_alive(n, &node->id))
				why_hint(why,
					 "see 'oxbow volume list'; node %s is offline, so its newest volumes "
					 "may be missing there",
					 node->name);
	list_for_each (p, &n->pools->list, link)
		if (p->identity.orphans_logged && !ref->has_snapshot)
			why_hint(why,
				 "pool \"%s\" holds replicas of volumes that are not in the metastore; "
				 "'oxbow cluster rebuild-meta' shows what can be recovered",
				 p->name);
	return OXE_NOENT;
}

int find_any(struct node *n, const char *text, struct found *out, struct node_why *why)
{
	struct ref ref;
	struct node_pool *p;
	struct found one;
	unsigned count = 0;
	int err = ref_parse(text, &ref, why);
	if (err)
		return err;
	list_for_each (p, &n->pools->list, link) {
		if (pool_matches(p, ref.pool) && pool_is_open(p) && found_in_pool(p, &ref, &one)) {
			*out = one;
			count++;
		}
	}
	if (count > 1) {
		why_set(why, OXE_INVAL, "%u pools contain \"%s\"", count, text);
		why_hint(why, "specify the pool: POOL/%s", text);
		return OXE_INVAL;
	}
	if (count && facts_is_adopting(&n->meta->facts, &out->volume.id))
		return why_set(why, OXE_NOTREADY, "\"%s\" is being converted to a replicated volume",
			       out->volume.name);
	return count ? 0 : not_found(n, &ref, text, why);
}

int find_volume(struct node *n, const char *text, struct found *out, struct node_why *why)
{
	int err = find_any(n, text, out, why);
	if (err || !out->is_snapshot)
		return err;
	why_set(why, OXE_NOENT, "\"%s\" is a snapshot, not a volume", text);
	why_hint(why, "its volume is \"%s/%s\"", out->p->name, out->volume.name);
	return OXE_NOENT;
}

int find_snapshot(struct node *n, const char *text, struct found *out, struct node_why *why)
{
	int err = find_any(n, text, out, why);
	if (err || out->is_snapshot)
		return err;
	why_set(why, OXE_NOENT, "\"%s\" is a volume, not a snapshot", text);
	why_hint(why, "use VOLUME@SNAPSHOT; see 'oxbow snapshot list %s'", out->volume.name);
	return OXE_NOENT;
}

int volume_enter(struct node *n, const char *text, struct found *out, struct node_why *why)
{
	int err = find_volume(n, text, out, why);
	return err ? err : pool_enter(out->p, why);
}

int find_snapshot_of(struct node *n, const struct found *volume, const char *text, struct uuid *id,
		     struct node_why *why)
{
	struct snapshot_info info;
	struct found f;
	if (snapshot_find(volume->p->pool, &volume->volume.id, text, &info) == 0) {
		*id = info.id;
		return 0;
	}
	bool is_reference = strchr(text, '@') || uuid_parse(text, id) == 0;
	if (!is_reference) {
		int err = maybe_lost(volume->p, &(struct ref){.has_snapshot = true}, text, why);
		if (err)
			return err;
		why_set(why, OXE_NOENT, "volume \"%s\" has no snapshot \"%.80s\"", volume->volume.name, text);
		why_hint(why, "see 'oxbow snapshot list %s'", volume->volume.name);
		return OXE_NOENT;
	}
	int err = find_snapshot(n, text, &f, why);
	if (!err)
		*id = f.snapshot.id;
	return err;
}

void local_describe(const struct node_pool *p, const struct volume_status *status, struct node_volume *out)
{
	struct engines *engines = p->node->options.engines;
	const struct incomplete *marker = &status->snapshots.marker;
	out->is_mirrored = false;
	out->info = status->stored;
	out->space = status->space;
	out->info.is_damaged |= status->stored.has_damaged_map;
	out->snapshots = status->snapshots;
	out->waited_ns = engines_waited_ns(engines, &status->id);
	/* The job of an instant restore and the sender of restore points open the volume too, and are no clients. */
	if (out->info.open_count &&
	    (!engines_is_open(engines, &status->id) ||
	     (!uuid_is_nil(&marker->snapshot_id) && incomplete_is_instant(marker->kind))))
		out->info.open_count = engines_open_count(engines, &status->id) > 0;
	engines_limit_get(engines, &status->id, &out->limits);
	out->pool_id = p->id;
	memcpy(out->pool_name, p->name, sizeof(out->pool_name));
}

void volume_out(const struct node_pool *p, const struct volume_info *info, struct node_volume *out)
{
	struct volume_status status = {.id = info->id, .stored = *info};
	volume_status_from_pool(&status, p->pool, false);
	local_describe(p, &status, out);
}

void snapshot_out(const struct node_pool *p, const struct snapshot_info *info, const char *volume_name,
		  struct node_snapshot *out)
{
	*out = (struct node_snapshot){.info = *info, .pool_id = p->id};
	memcpy(out->pool_name, p->name, sizeof(out->pool_name));
	snprintf(out->volume_name, sizeof(out->volume_name), "%s", volume_name);
}

int volume_reread(struct node_pool *p, int err, const struct uuid *id, struct node_volume *out,
		  struct node_why *why)
{
	struct volume_info info;
	if (err)
		return pool_leave(p, err);
	err = volume_get(p->pool, id, &info);
	if (err)
		why_failed(why, err, "the volume was just deleted");
	else
		volume_out(p, &info, out);
	node_volumes_changed(p->node);
	return pool_leave(p, err);
}

int snapshot_reread(struct node_pool *p, int err, const struct uuid *id, struct node_snapshot *out,
		    struct node_why *why)
{
	struct snapshot_info info;
	struct volume_info volume = {.name = ""};
	if (err)
		return pool_leave(p, err);
	err = snapshot_get(p->pool, id, &info);
	if (!err)
		err = volume_get(p->pool, &info.volume_id, &volume);
	if (err)
		why_failed(why, err, "the snapshot was just deleted");
	else
		snapshot_out(p, &info, volume.name, out);
	return pool_leave(p, err);
}

bool ref_is_deleted(struct node *n, const char *text)
{
	struct uuid id;
	struct found found;
	struct node_why ignored;
	return uuid_parse(text, &id) == 0 && find_any(n, text, &found, &ignored) == OXE_NOENT;
}
