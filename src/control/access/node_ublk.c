/* node_ublk.c: volumes and snapshots as block devices of this host: references resolved, reasons given; ublk.h does the rest. */
#include "control/access/access.h"

#include "control/access/node_lease_impl.h"
#include "control/context/node_impl.h"
#include "data/export/engine_route.h"

#include <stdio.h>

#define SNAPSHOT_FIND_NS (5 * NS_PER_S)

static void ublk_grown(struct node *n, const struct uuid *id)
{
	/* What it answers is said by the attachment itself, for as long as it is so. */
	if (n->access->ublk && ublk_server_grown(n->access->ublk, id) == OXE_UNSUPPORTED)
		return;
}

static bool is_of_another_volume(void *wanted, const struct ublk_info *a)
{
	const struct uuid **id = wanted;
	if (uuid_equal(&a->volume_id, *id))
		*id = NULL;
	return *id != NULL;
}

static bool ublk_has_device(struct node *n, const struct uuid *volume_id)
{
	const struct uuid *wanted = volume_id;
	if (n->access->ublk)
		ublk_server_walk(n->access->ublk, is_of_another_volume, (void *)&wanted);
	return !wanted;
}

void node_ublk_set(struct node *n, struct ublk_server *server)
{
	n->access->ublk = server;
	n->signals->volume_grown = ublk_grown;
	n->signals->has_block_device = ublk_has_device;
}

/* ---- finding ---------------------------------------------------------------------------------------------------------- */

struct ublk_search {
	const char *ref;
	struct ublk_info *out;
	unsigned count;
};

static bool is_device_meant(const struct ublk_info *a, const char *ref)
{
	char name[32];
	if (a->number == UBLK_NO_NUMBER)
		return false;
	rt_blk_path(a->number, name);
	return strcmp(ref, name) == 0 || strcmp(ref, name + strlen("/dev/")) == 0;
}

static bool is_meant(const struct ublk_info *a, const char *ref)
{
	struct uuid id;
	const char *slash = strchr(a->name, '/');
	return (uuid_parse(ref, &id) == 0 && uuid_equal(&id, &a->id)) || strcmp(ref, a->name) == 0 ||
	       (slash && strcmp(ref, slash + 1) == 0) || is_device_meant(a, ref);
}

static bool search_one(void *ctx, const struct ublk_info *a)
{
	struct ublk_search *s = ctx;
	if (is_meant(a, s->ref)) {
		*s->out = *a;
		s->count++;
	}
	return true;
}

static int not_serving(struct node_why *why)
{
	return why_set(why, OXE_UNSUPPORTED, "this daemon does not support ublk devices");
}

/* As export_id_find, wherever the primary is. Only that knows the volume's snapshots. *volume_id stays nil if it is this node. */
static int export_find(struct node *n, const char *ref, struct uuid *volume_id, struct uuid *id,
		       struct node_why *why)
{
	char volume[CLAIM_SIZE], name[ENGINE_EXPORT_NAME_MAX + 1];
	const size_t volume_len = strcspn(ref, "@");
	struct engine *e;
	snprintf(volume, sizeof(volume), "%.*s", (int)volume_len, ref);
	const struct fact_volume *f = replicated_by_ref(n, volume);
	*volume_id = (struct uuid){0};
	if (!f || f->state != FACT_LIVE || uuid_equal(&f->home_id, &n->id))
		return export_id_find(n, ref, id, why);
	*volume_id = *id = f->id;
	if (!ref[volume_len])
		return 0;

	snprintf(name, sizeof(name), "%s%s", f->name, ref + volume_len);
	int err = engine_connect(n->options.engines, &(struct engine_ref){.name = name},
				 &(struct engine_client){.is_read_only = true}, &e);
	if (err)
		return why_failed(why, err, "cannot find snapshot \"%s\"", ref);
	err = engine_wait(e, rt_now_ns(n->options.rt) + SNAPSHOT_FIND_NS);
	if (!err) {
		*id = engine_info(e)->id;
	} else if (err == OXE_NOENT) {
		why_set(why, err, "snapshot \"%s\" not found", ref);
		why_hint(why, "see 'oxbow snapshot list %.128s'", volume);
	} else {
		why_set(why, err, "cannot find snapshot \"%s\": %s", ref,
			engine_trouble(e) ? engine_trouble(e) : err_text(err));
		why_hint(why, "see 'oxbow volume why %.128s'", volume);
	}
	engine_close(e);
	return err;
}

/* What has this name now. False: nothing, or it cannot be told. */
static bool name_resolve(struct node *n, const char *ref, struct uuid *id)
{
	struct volume_ref v;
	struct uuid volume_id;
	struct node_why ignored;
	if (strchr(ref, '@'))
		return export_find(n, ref, &volume_id, id, &ignored) == 0;
	if (volume_resolve(n, ref, &v, &ignored))
		return false;
	*id = v.id;
	return true;
}

/* A device knows the name that its volume had when it was opened. Does not suspend. */
static void name_update(struct node *n, struct ublk_info *a)
{
	char id[UUID_TEXT_LEN + 1], snapshot[POOL_NAME_MAX + 2];
	struct volume_ref v;
	struct found local;
	struct node_why ignored;
	if (find_snapshot(n, uuid_format(&a->id, id), &local, &ignored) == 0)
		snprintf(snapshot, sizeof(snapshot), "@%s", local.snapshot.name);
	else
		snprintf(snapshot, sizeof(snapshot), "%s", a->name + strcspn(a->name, "@"));
	if (volume_resolve(n, uuid_format(*snapshot ? &a->volume_id : &a->id, id), &v, &ignored) == 0)
		snprintf(a->name, sizeof(a->name), "%s%s", v.full_name, snapshot);
}

/* Among what is attached, also when its volume cannot be seen. OXE_NOENT: none; `why` is not filled then. */
static int attached_find(struct node *n, const char *ref, struct ublk_info *out, struct node_why *why)
{
	char id[UUID_TEXT_LEN + 1];
	const struct fact_volume *claimed = replicated_by_claim(n, ref);
	struct ublk_search s = {.ref = claimed ? uuid_format(&claimed->id, id) : ref, .out = out};
	struct uuid named;
	ublk_server_walk(n->access->ublk, search_one, &s);
	/* A device keeps the name that its volume or snapshot had, and another may have that now. */
	const bool is_firm =
		s.count == 1 &&
		(is_device_meant(out, ref) ||
		 !name_resolve(n, uuid_format(strchr(out->name, '@') ? &out->volume_id : &out->id, id),
			       &named));
	if (!claimed && !is_firm && name_resolve(n, ref, &named)) {
		s = (struct ublk_search){.ref = uuid_format(&named, id), .out = out};
		ublk_server_walk(n->access->ublk, search_one, &s);
	}
	if (s.count > 1) {
		why_set(why, OXE_INVAL, "%u devices match \"%s\"", s.count, ref);
		why_hint(why, "specify the device: see 'oxbow ublk list'");
		return OXE_INVAL;
	}
	return s.count ? 0 : OXE_NOENT;
}

int node_ublk_get(struct node *n, const char *ref, struct ublk_info *out, struct node_why *why)
{
	struct uuid volume_id, id;
	if (!n->access->ublk)
		return not_serving(why);
	int err = attached_find(n, ref, out, why);
	if (!err)
		name_update(n, out);
	if (err != OXE_NOENT)
		return err;
	if (export_find(n, ref, &volume_id, &id, why) == 0) {
		why_set(why, OXE_NOENT, "\"%s\" is not attached", ref);
		why_hint(why, "list the attached devices with 'oxbow ublk list'");
	}
	return OXE_NOENT;
}

struct named_walk {
	struct node *n;
	bool (*fn)(void *ctx, const struct ublk_info *a);
	void *ctx;
};

static bool named_one(void *ctx, const struct ublk_info *a)
{
	const struct named_walk *w = ctx;
	struct ublk_info named = *a;
	name_update(w->n, &named);
	return w->fn(w->ctx, &named);
}

void node_ublk_walk(struct node *n, bool (*fn)(void *ctx, const struct ublk_info *a), void *ctx)
{
	if (n->access->ublk)
		ublk_server_walk(n->access->ublk, named_one, &(struct named_walk){n, fn, ctx});
}

struct ublk_stats node_ublk_stats(const struct node *n)
{
	return n->access->ublk ? ublk_server_stats(n->access->ublk) : (struct ublk_stats){0};
}

const char *node_ublk_state_name(const struct ublk_info *a)
{
	return ublk_state_name(a->state);
}

/* ---- changing --------------------------------------------------------------------------------------------------------- */

int node_ublk_attach(struct node *n, const char *ref, const struct uuid *token, bool is_nbd, bool *created,
		     struct ublk_info *out, struct node_why *why)
{
	struct uuid volume_id, id;
	if (!n->access->ublk)
		return not_serving(why);
	int err = export_find(n, ref, &volume_id, &id, why);
	if (err)
		return err;
	err = volume_attach_check(n, &id, ref, why);
	if (err)
		return err;
	err = ublk_server_attach_of(n->access->ublk, &volume_id, &id, token, is_nbd, created, out);
	/* Only a snapshot's primary knows its name. If that is another node, it has just confirmed the name in `ref`. */
	const char *at = strchr(ref, '@');
	struct uuid by_id;
	const bool is_name_confirmed = at && uuid_parse(at + 1, &by_id) != 0;
	if (!err && !*created && (is_name_confirmed || !strchr(out->name, '@'))) {
		const size_t volume_len = strcspn(out->name, "@");
		snprintf(out->name + volume_len, sizeof(out->name) - volume_len, "%s", at ? at : "");
		name_update(n, out);
		err = ublk_server_relink(n->access->ublk, out);
	}
	if (!err) {
		name_update(n, out);
		return 0;
	}
	if (err == OXE_REVOKED && superseded_check(n, &id, why) != 0)
		return OXE_BUSY;
	why_failed(why, err, "cannot attach \"%s\"", ref);
	if (*out->message)
		why_set(why, err, "cannot attach \"%s\": %s", ref, out->message);
	if (err == OXE_BUSY)
		why_hint(why, "it is being detached: wait until 'oxbow ublk list' no longer shows it");
	else if (err == OXE_EXISTS)
		why_hint(why,
			 "it already has a device with a different driver, a different lease or none: run "
			 "'oxbow ublk "
			 "detach %.128s' first",
			 ref);
	else if (err == OXE_UNSUPPORTED && !is_nbd)
		why_hint(why, "NBD works on every kernel: 'oxbow volume show %.*s' prints the address",
			 (int)strcspn(ref, "@"), ref);
	else if (err == OXE_PERM)
		why_hint(why, "run oxbowd as root");
	return err;
}

int node_ublk_detach(struct node *n, const char *ref, bool force, struct node_why *why)
{
	struct ublk_info a;
	struct uuid volume_id, id;
	if (!n->access->ublk)
		return not_serving(why);
	int err = attached_find(n, ref, &a, why);
	if (err == OXE_NOENT) /* a volume that is not attached is detached already */
		return uuid_parse(ref, &id) == 0 ? 0 : export_find(n, ref, &volume_id, &id, why);
	if (err)
		return err;
	err = ublk_server_detach(n->access->ublk, &a.id, force);
	char device[RT_BLK_PATH_SIZE];
	why_failed(why, err, "cannot detach %s", rt_blk_path(a.number, device));
	if (err == OXE_BUSY)
		why_hint(why,
			 "unmount it first (see 'lsblk %s'); --force detaches it anyway and loses "
			 "unwritten data",
			 device);
	return err;
}
