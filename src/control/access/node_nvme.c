/*
 * node_nvme.c: who is connected over NVMe, and reservations: asked of the target, or of the pool where there is no target.
 */
#include "control/access/access.h"

#include "base/log.h"
#include "control/access/node_lease_impl.h"
#include "control/context/node_impl.h"
#include "control/record/document.h"
#include "data/nvme/nvme_nqn.h"

void node_nvme_set(struct node *n, struct nvmf_server *server)
{
	n->access->nvmf = server;
}

bool node_nvme_stats(const struct node *n, struct nvmf_stats *out)
{
	if (n->access->nvmf)
		nvmf_server_stats(n->access->nvmf, out);
	return n->access->nvmf;
}

void node_nvme_admission(const struct node *n, struct nvmf_stats *out)
{
	if (n->access->nvmf)
		nvmf_server_admission(n->access->nvmf, out);
}

struct one_export {
	const struct uuid *id; /* NULL: all */
	bool (*fn)(void *ctx, const struct nvmf_association *a);
	void *ctx;
};

static bool pass_association(void *ctx, const struct nvmf_association *a)
{
	struct one_export *one = ctx;
	/* A node that forwards a client of the volume is not one of its hosts. */
	const bool is_forwarded = nvme_nqn_to_forward(a->subnqn, &(struct uuid){0}) == 0;
	return (one->id && (is_forwarded || !uuid_equal(one->id, &a->id))) || one->fn(one->ctx, a);
}

void node_nvme_walk(const struct node *n, const struct uuid *id,
		    bool (*fn)(void *ctx, const struct nvmf_association *a), void *ctx)
{
	struct one_export one = {id, fn, ctx};
	if (n->access->nvmf)
		nvmf_server_walk(n->access->nvmf, pass_association, &one);
}

struct path_search {
	const struct uuid *volume_id;
	const struct js *associations;
	bool are_all_found;
};

static bool path_search_step(void *ctx, const struct nvmf_association *a)
{
	struct path_search *s = ctx;
	if (!uuid_equal(&a->volume_id, s->volume_id))
		return true;
	for (size_t i = 0; i < js_length(s->associations); i++) {
		const struct js *other = js_at(s->associations, i);
		if (document_is(other, "subsystem", a->subnqn) && document_is(other, "host", a->hostnqn) &&
		    document_u64(other, "io_queues"))
			return true;
	}
	return s->are_all_found = false;
}

bool node_nvme_hosts_are_among(const struct node *n, const struct uuid *volume_id,
			       const struct js *associations)
{
	struct path_search search = {volume_id, associations, true};
	node_nvme_walk(n, NULL, path_search_step, &search);
	return search.are_all_found;
}

int node_export_id(struct node *n, const char *ref, struct uuid *id, struct node_why *why)
{
	return export_id_find(n, ref, id, why);
}

/* ---- reservations ----------------------------------------------------------------------------------------------------- */

static const char *type_name(uint8_t type)
{
	static const char *const names[NVMF_RESERVATION_TYPES] = {
		[NVME_RESERVATION_NONE] = "none",
		[NVME_RESERVATION_WRITE_EXCLUSIVE] = "write exclusive",
		[NVME_RESERVATION_EXCLUSIVE_ACCESS] = "exclusive access",
		[NVME_RESERVATION_WRITE_EXCLUSIVE_REGISTRANTS] = "write exclusive, registrants only",
		[NVME_RESERVATION_EXCLUSIVE_ACCESS_REGISTRANTS] = "exclusive access, registrants only",
		[NVME_RESERVATION_WRITE_EXCLUSIVE_ALL] = "write exclusive, all registrants",
		[NVME_RESERVATION_EXCLUSIVE_ACCESS_ALL] = "exclusive access, all registrants",
	};
	return type < NVMF_RESERVATION_TYPES ? names[type] : "";
}

static void reservation_out(const struct nvmf_reservation *r, struct node_reservation *out)
{
	out->type = type_name(r->type);
	out->generation = r->generation;
	out->persists = r->persists;
	out->count = r->count;
	for (size_t i = 0; i < r->count; i++) {
		struct node_registrant *one = &out->registrants[i];
		memcpy(one->host_id.b, r->registrants[i].hostid, sizeof(one->host_id.b));
		one->key = r->registrants[i].key;
		one->is_holder = nvmf_reservation_is_holder(r, r->registrants[i].hostid);
	}
}

/* Without a target there is nobody to ask whether the machine was off since: it is told as if it was not. */
static int reservation_noted(const struct volume_ref *v, struct nvmf_reservation *out)
{
	static const struct uuid unknown_boot;
	uint8_t note[POOL_NOTE_BYTES_MAX];
	uint32_t len_bytes;
	memset(out, 0, sizeof(*out));
	int err = v->ops->note_get(v, POOL_NOTE_RESERVATION, note, &len_bytes);
	if (err == 0)
		err = nvmf_reservation_note_decode(note, len_bytes, &unknown_boot, out);
	return err == OXE_NOENT ? 0 : err;
}

int reservation_fence_get(void *node, struct engine *e, enum engine_fence *out)
{
	struct node *n = node;
	const struct facts *facts = &n->meta->facts;
	const struct uuid *id = engine_volume_id(e);
	*out = ENGINE_FENCE_NONE;
	if (n->access->nvmf && nvmf_server_fence_get(n->access->nvmf, id, out))
		return 0;
	/* So that only the clients of a volume with a reservation need the metastore to connect. */
	const bool is_replicated = facts_volume(facts, id) && !facts_is_adopting(facts, id);
	if (is_replicated && !facts_has_reservation(facts, id) && !replicated_notes_are_behind(n, id))
		return 0;

	const struct uuid boot_id = is_replicated ? (struct uuid){0} : n->options.boot_id;
	struct nvmf_reservation *r = mem_zalloc(sizeof(*r));
	uint8_t *note = mem_alloc(POOL_NOTE_BYTES_MAX);
	uint32_t len_bytes;
	int err = engine_note_get(e, POOL_NOTE_RESERVATION, note, &len_bytes);
	if (!err)
		err = nvmf_reservation_note_decode(note, len_bytes, &boot_id, r);
	if (!err)
		*out = nvmf_fence_of_others(r);
	free(note);
	free(r);
	if (!err || err == OXE_NOENT)
		return 0;
	if (err != OXE_CORRUPT && err != OXE_VERSION)
		return is_replicated ? OXE_NOTREADY : err;
	/* It may fence this client. Reading stays possible, so that the data can be rescued. */
	*out = ENGINE_FENCE_WRITES;
	LOG_ERROR("volume.reservation_unreadable",
		  "cannot read the volume's reservation: NBD and ublk clients cannot write to it; see 'oxbow "
		  "volume unreserve'",
		  F_UUID("volume", id), F_STR("volume_name", engine_name(e)), F_ERR(err));
	return 0;
}

static int notes_enter(struct node *n, const char *ref, struct volume_ref *v, struct node_why *why)
{
	int err = volume_resolve(n, ref, v, why);
	return err ? err : v->ops->notes_enter(v, why);
}

/* The primary's target has the reservation in memory, so the request goes there. */
static int reservation_enter(struct node *n, const char *ref, struct volume_ref *v, struct node_why *why)
{
	int err = notes_enter(n, ref, v, why);
	const struct fact_volume *f = err ? NULL : facts_volume(&n->meta->facts, &v->id);
	if (f && !uuid_equal(&f->home_id, &n->id))
		return v->ops->notes_leave(v, replicated_elsewhere(n, f, why));
	return err;
}

int node_volume_reservation(struct node *n, const char *ref, struct node_reservation *out,
			    struct node_why *why)
{
	struct nvmf_reservation *r = mem_zalloc(sizeof(*r));
	struct volume_ref v;
	memset(out, 0, sizeof(*out));
	int err = reservation_enter(n, ref, &v, why);
	if (!err) {
		err = n->access->nvmf ? nvmf_server_reservation(n->access->nvmf, &v.id, r)
				      : reservation_noted(&v, r);
		v.ops->notes_leave(&v, err);
		out->is_unreadable = err == OXE_CORRUPT || err == OXE_VERSION;
		err = out->is_unreadable
			      ? 0
			      : why_failed(why, err, "cannot read the reservation of \"%s\"", v.name);
		reservation_out(r, out);
	}
	free(r);
	return err;
}

static int note_take_away(const struct volume_ref *v)
{
	int err = v->ops->note_set(v, POOL_NOTE_RESERVATION, NULL, 0);
	if (err)
		return err;
	engines_fence_set(v->node->options.engines, &v->id, ENGINE_FENCE_NONE);
	LOG_WARN("volume.reservation_cleared", "the volume's reservation was cleared on request",
		 F_UUID("volume", &v->id), F_STR("volume_name", v->name));
	return 0;
}

int node_volume_unreserve(struct node *n, const char *ref, struct node_why *why)
{
	struct volume_ref v;
	bool was_there;
	int err = reservation_enter(n, ref, &v, why);
	if (err)
		return err;
	err = n->access->nvmf ? nvmf_server_reservation_clear(n->access->nvmf, &v.id, &was_there)
			      : note_take_away(&v);
	if (err == OXE_NOSPC && v.ops->is_cluster_wide)
		node_meta_full(n, "the reservation", why);
	else
		why_failed(why, err, "cannot clear the reservation of \"%s\"", v.name);
	if (err == OXE_CORRUPT)
		why_hint(why, "the metadata page that stores it is damaged: take a snapshot and clone it");
	err = v.ops->notes_leave(&v, err);
	why->is_conflict = err == OXE_DIFFERS;
	return err;
}
