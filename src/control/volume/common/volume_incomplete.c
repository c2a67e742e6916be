/* volume_incomplete.c: what is refused while a volume has a marker (data/replication/incomplete.h, V16), and why. */
#include "control/volume/common/volume_ops.h"

#include "control/context/node_impl.h"
#include "data/export/engine_encryption.h"
#include "data/export/engine_incomplete.h"
#include "data/store/point_layer.h"

int volume_complete_check(struct node *n, const struct uuid *volume_id, const char *name, const char *action,
			  struct node_why *why)
{
	static const char *const states[INCOMPLETE_KINDS] = {
		[INCOMPLETE_UNKNOWN] = "its content is incomplete",
		[INCOMPLETE_RESTORE] = "its restore has not finished",
		[INCOMPLETE_STANDBY] = "it is a standby",
		[INCOMPLETE_REVERT] = "its revert has not finished",
		[INCOMPLETE_INSTANT] = "its restore has not finished",
		[INCOMPLETE_INSTANT_CLEANUP] = "its restore has not finished",
		[INCOMPLETE_IMPORT] = "its import has not finished",
	};
	struct incomplete marker;
	const struct fact_volume *f = facts_volume(&n->meta->facts, volume_id);
	bool is_incomplete = engines_incomplete_get(n->options.engines, volume_id, &marker);
	/* A restore was cut short before its marker. The volume is empty, and may have the id of one with backups. */
	is_incomplete |= incomplete_name_is(name);
	/* Only the primary sees the marker. */
	is_incomplete |= f && f->is_incomplete && !uuid_equal(&f->home_id, &n->id);
	if (!is_incomplete && !engines_is_reserved(n->options.engines, volume_id))
		return 0;
	/* Another primary may have finished it unheard, so this refusal must not be final. */
	if (f && !node_meta_is_usable(n))
		return why_set(why, OXE_NOTREADY,
			       "cannot %s volume \"%s\": %s, as far as node %s knows without the metastore",
			       action, name, states[marker.kind], n->name);
	why_set(why, OXE_BUSY, "cannot %s volume \"%s\": %s", action, name, states[marker.kind]);
	if (marker.kind == INCOMPLETE_STANDBY)
		why_hint(why, "promote it first: oxbow volume promote %s", name);
	else
		why_hint(why, "see 'oxbow volume why %s'", name);
	return OXE_BUSY;
}

int volume_attach_check(struct node *n, const struct uuid *volume_id, const char *name, struct node_why *why)
{
	struct volume_cipher *cipher;
	int err = engines_cipher_get(n->options.engines, volume_id, &cipher);
	volume_cipher_put(cipher);
	if (err == OXE_NOKEY)
		return why_failed(why, err, "cannot attach volume \"%s\"", name);
	struct incomplete marker;
	if (!engines_incomplete_get(n->options.engines, volume_id, &marker) ||
	    incomplete_is_instant(marker.kind))
		return 0;
	return volume_complete_check(n, volume_id, name, "attach", why);
}

int snapshot_marker_check(const char *volume_name, const char *snapshot_name, struct node_why *why)
{
	if (!incomplete_name_is(snapshot_name))
		return 0;
	why_set(why, OXE_BUSY, "this snapshot marks volume \"%s\" as incomplete, and is managed by Oxbow",
		volume_name);
	why_hint(why, "see 'oxbow volume why %s'", volume_name);
	return OXE_BUSY;
}

int snapshot_source_check(struct node *n, const struct uuid *volume_id, const char *volume_name,
			  const struct uuid *snapshot_id, struct node_why *why)
{
	struct incomplete marker;
	if (!engines_incomplete_get(n->options.engines, volume_id, &marker) ||
	    !uuid_equal(&marker.source_id, snapshot_id))
		return 0;
	why_set(why, OXE_BUSY, "volume \"%s\" is being reverted to this snapshot", volume_name);
	why_hint(why, "see 'oxbow volume why %s'", volume_name);
	return OXE_BUSY;
}

int snapshot_name_check(const char *name, struct node_why *why)
{
	if (incomplete_name_is(name))
		return why_set(why, OXE_INVAL, "snapshot names that start with \"%s\" are reserved",
			       INCOMPLETE_PREFIX);
	if (point_snapshot_name_is(name))
		return why_set(why, OXE_INVAL, "the snapshot name \"%s\" is reserved for restore points",
			       name);
	return volume_name_check(name, why);
}
