/*
 * node_access.c: who may connect to a volume over NVMe. The list is the volume's note; it is read, changed and written whole,
 * one change at a time, and the frontend hears of it when it is durable.
 */
#include "control/access/access.h"

#include "base/log.h"
#include "control/context/node_impl.h"
#include "data/frontend/nvmf/nvmf_access.h"
#include "data/nvme/nvme_nqn.h"

#include <stdio.h>

/* A volume's list, entered. */
struct access {
	struct volume_ref volume;
	struct nvmf_access list;
	bool is_read;
	uint32_t note_bytes;
	uint8_t note[POOL_NOTE_BYTES_MAX]; /* as it was read */
};

static int list_read(struct access *a, struct node_why *why)
{
	static_assert(NVMF_ACCESS_NOTE_MAX <= POOL_NOTE_BYTES_MAX, "it is one note");
	int err = a->volume.ops->note_get(&a->volume, POOL_NOTE_ACCESS, a->note, &a->note_bytes);
	if (err == 0)
		err = nvmf_access_decode(a->note, a->note_bytes, &a->list);
	else if (err == OXE_NOENT)
		err = 0; /* the empty list */
	a->is_read = !err;
	return why_failed(why, err, "cannot read the access list of \"%s\"", a->volume.name);
}

static int list_write(struct access *a, struct node_why *why)
{
	uint8_t note[NVMF_ACCESS_NOTE_MAX];
	uint32_t len_bytes = nvmf_access_encode(&a->list, note);
	const struct volume_ops *ops = a->volume.ops;
	/* Another node may have changed the list since it was read. */
	int err = a->is_read && ops->note_replace
			  ? ops->note_replace(&a->volume, POOL_NOTE_ACCESS, a->note, a->note_bytes, note,
					      len_bytes)
			  : ops->note_set(&a->volume, POOL_NOTE_ACCESS, note, len_bytes);
	explicit_bzero(note, sizeof(note));
	if (err == OXE_NOSPC && ops->is_cluster_wide)
		return node_meta_full(a->volume.node, "the access list", why);
	why_failed(why, err, "cannot change the access list of \"%s\"", a->volume.name);
	why->is_conflict = err == OXE_DIFFERS;
	return err;
}

static void access_leave(struct access *a, int err)
{
	a->volume.ops->notes_leave(&a->volume, err);
	nvmf_access_wipe(&a->list);
	explicit_bzero(a->note, sizeof(a->note));
	free(a);
}

/* The list is not read. */
static int notes_enter(struct node *n, const char *ref, struct access **out, struct node_why *why)
{
	struct access *a = mem_zalloc(sizeof(*a));
	int err = volume_resolve(n, ref, &a->volume, why);
	if (!err)
		err = a->volume.ops->notes_enter(&a->volume, why);
	if (err)
		free(a);
	else
		*out = a;
	return err;
}

static int access_enter(struct node *n, const char *ref, struct access **out, struct node_why *why)
{
	int err = notes_enter(n, ref, out, why);
	if (err)
		return err;
	err = list_read(*out, why);
	if (err)
		access_leave(*out, err);
	return err;
}

static struct node_host host_out(const struct nvmf_access_host *h)
{
	struct node_host out = {.has_secret = nvme_secret_is_set(&h->secret),
				.has_controller_secret = nvme_secret_is_set(&h->controller_secret),
				.has_tls_key = nvme_secret_is_set(&h->tls_key)};
	static_assert(sizeof(out.nqn) == sizeof(h->nqn), "a name's field");
	memcpy(out.nqn, h->nqn, sizeof(out.nqn));
	return out;
}

const char *node_host_attached(const struct node_host *host)
{
	return nvme_nqn_to_attachment(host->nqn, NULL);
}

static void tell_frontend(struct node *n, const struct access *a, const char *event, const char *nqn)
{
	const struct node_platform *platform = &n->options.platform;
	LOG_INFO("volume.access_changed", event, F_UUID("volume", &a->volume.id),
		 F_STR("volume_name", a->volume.name), F_STR("host", nqn), F_U64("hosts", a->list.count));
	if (platform->access_changed)
		platform->access_changed(platform->ctx, &a->volume.id);
}

/* Makes way for the entry of an attachment, or says why there is to be none. Nodes that were removed could not take theirs back, so they go now. */
static int attachment_prepare(struct node *n, struct access *a, bool has_key, struct node_why *why)
{
	const struct facts *facts = node_facts(n);
	for (uint32_t i = a->list.count; i-- > 0;) {
		const struct nvmf_access_host *h = &a->list.hosts[i];
		struct uuid id;
		const bool is_by_person = !nvme_nqn_is_automatic(h->nqn);
		if (strcmp(h->nqn, NVMF_UNDECIDED_NQN) == 0)
			return why_set(why, OXE_INVAL, "the list is undecided; see 'oxbow volume why'");
		if (!has_key &&
		    (nvme_secret_is_set(&h->secret) || (is_by_person && nvme_secret_is_set(&h->tls_key))))
			return why_set(
				why, OXE_INVAL,
				"other hosts on the list have secrets, and a name alone would weaken it");
		if (facts && nvme_nqn_to_attachment(h->nqn, &id) && !uuid_equal(&id, &n->id) &&
		    !facts_node(facts, &id)) {
			int err = nvmf_access_remove(&a->list, h->nqn);
			assert(!err);
		}
	}
	return 0;
}

/* The entry that was asked for, with the secrets of the present one where the request has none. */
static int entry_make(const struct access *a, const char *nqn, const struct node_host_secrets *given,
		      struct nvmf_access_host *out, struct node_why *why)
{
	const struct nvmf_access_host *old = nvmf_access_find(&a->list, nqn);
	const bool is_listed = old && strcmp(old->nqn, nqn) == 0;
	struct nvmf_access_texts texts = {given->secret, given->controller_secret, given->tls_key};
	char kept[3][NVME_SECRET_TEXT_SIZE];
	const char *because;
	if (given->is_name_only && (*texts.secret || *texts.controller_secret || *texts.tls_key))
		return why_set(why, OXE_INVAL,
			       "a host that is admitted by its name only has no secret or key");
	if (is_listed && !given->is_name_only) {
		if (!*texts.secret && nvme_secret_is_set(&old->secret))
			texts.secret = nvme_secret_format(&old->secret, kept[0]);
		if (!*texts.controller_secret && nvme_secret_is_set(&old->controller_secret))
			texts.controller_secret = nvme_secret_format(&old->controller_secret, kept[1]);
		if (!*texts.tls_key && nvme_secret_is_set(&old->tls_key))
			texts.tls_key = nvme_tls_key_format(&old->tls_key, kept[2]);
	}
	int err = nvmf_access_host_make(nqn, &texts, out, &because);
	explicit_bzero(kept, sizeof(kept));
	if (err)
		return why_set(why, err, "%s", because);
	if (is_listed || *given->secret || *given->tls_key || given->is_name_only ||
	    nvme_nqn_is_automatic(nqn))
		return 0;
	why_set(why, OXE_INVAL,
		"a new host of \"%s\" needs a secret or a TLS key, because anyone can claim its name",
		a->volume.name);
	why->reason = "SecretNeeded";
	why_hint(why, "add --generate-tls-key or --generate-secret; if its kernel can use neither, as on "
		      "Debian 12, "
		      "add --name-only (in the API, name_only)");
	return OXE_INVAL;
}

static int allow(struct node *n, const char *ref, const char *nqn, const struct node_host_secrets *secrets,
		 struct nvmf_access_host *host, bool *created, struct node_why *why)
{
	struct access *a;
	int err = access_enter(n, ref, &a, why);
	if (err)
		return err;
	err = entry_make(a, nqn, secrets, host, why);
	if (!err && nvme_nqn_to_attachment(nqn, NULL))
		err = attachment_prepare(n, a, nvme_secret_is_set(&host->tls_key), why);
	if (err) {
		access_leave(a, 0);
		return err;
	}
	err = nvmf_access_put(&a->list, host, created);
	if (err) {
		why_set(why, err, "the access list of \"%s\" is full (%u hosts)", a->volume.name,
			a->list.count);
		why->reason = "AccessListFull";
		why_hint(why,
			 "remove a host with 'oxbow volume disallow %.128s HOSTNQN'; the limit is 32 hosts, "
			 "or fewer with long NQNs",
			 ref);
	} else {
		err = list_write(a, why);
	}
	if (!err)
		tell_frontend(n, a, "host added to the volume's access list", host->nqn);
	access_leave(a, err);
	return err;
}

int node_volume_allow(struct node *n, const char *ref, const char *nqn,
		      const struct node_host_secrets *secrets, bool *created, struct node_host *out,
		      struct node_why *why)
{
	struct nvmf_access_host host = {0};
	fmutex_lock(&n->pools->notes_lock);
	int err = allow(n, ref, nqn, secrets, &host, created, why);
	fmutex_unlock(&n->pools->notes_lock);
	*out = host_out(&host);
	explicit_bzero(&host, sizeof(host));
	return err;
}

/* On this node; others may have other options. */
static const char *who_connects_without_list(const struct node *n)
{
	struct nvmf_stats stats = {0};
	node_nvme_admission(n, &stats);
	return stats.is_open ? "any host can connect" : "hosts are refused until they are listed";
}

static int disallow(struct node *n, const char *ref, const char *nqn, bool to_anyone, bool *was_listed,
		    struct node_why *why)
{
	struct access *a;
	int err = access_enter(n, ref, &a, why);
	if (err)
		return err;
	const uint32_t count = a->list.count, listed_count = nvmf_access_listed_count(&a->list);
	if (nvmf_access_find(&a->list, nqn))
		err = nvmf_access_remove(&a->list, nqn);
	/* Its attachments would go on admitting it. */
	for (uint32_t i = a->list.count; !err && i-- > 0;) {
		const char *host = nvme_nqn_to_attachment(a->list.hosts[i].nqn, NULL);
		if (host && strcmp(host, nqn) == 0)
			err = nvmf_access_remove(&a->list, a->list.hosts[i].nqn);
	}
	if (!err && !to_anyone && listed_count > 0 && nvmf_access_listed_count(&a->list) == 0) {
		err = why_set(why, OXE_BUSY,
			      "this is the last host on the access list of \"%s\": without it, %s",
			      a->volume.name, who_connects_without_list(n));
		why_hint(why, "allow another host first, or confirm with --yes");
	}
	*was_listed = a->list.count < count;
	if (!err && *was_listed) {
		err = list_write(a, why);
		if (!err)
			tell_frontend(n, a, "host removed from the volume's access list", nqn);
	}
	access_leave(a, err);
	return err;
}

/* V25: a removal that only the metastore knows would be undone by a restore of that. */
static int removal_confirm(struct node *n, const char *ref, struct node_why *why)
{
	const struct fact_volume *f = replicated_by_ref(n, ref);
	if (!f || replicated_hosts_kept_wait(n, f->id))
		return 0;
	why_set(why, OXE_BUSY,
		"the access list of \"%.128s\" was changed, but its replicas have not stored that, so a "
		"restore "
		"of the metastore would undo it",
		ref);
	why->reason = "RemovalUnconfirmed";
	why_hint(why, "they store it once the volume is served; see 'oxbow volume why %.128s'", ref);
	return OXE_BUSY;
}

int node_volume_disallow(struct node *n, const char *ref, const char *nqn, bool to_anyone,
			 struct node_why *why)
{
	bool was_listed = false;
	fmutex_lock(&n->pools->notes_lock);
	int err = disallow(n, ref, nqn, to_anyone, &was_listed, why);
	fmutex_unlock(&n->pools->notes_lock);
	if (!err && !nvme_nqn_is_automatic(nqn)) /* a host that detaches is not cut off */
		err = removal_confirm(n, ref, why);
	if (err || was_listed)
		return err;
	why_set(why, OXE_NOENT, "%.223s is not on the access list of \"%.128s\"", nqn, ref);
	why->reason = HOST_NOT_LISTED;
	why_hint(why, "see 'oxbow volume show %.128s'; to accept that, add --if-listed", ref);
	return OXE_NOENT;
}

/* Whatever the note holds, the empty list replaces it. */
static int disallow_all(struct node *n, const char *ref, struct node_why *why)
{
	struct access *a;
	int err = notes_enter(n, ref, &a, why);
	if (err)
		return err;
	err = list_write(a, why);
	if (err == OXE_CORRUPT)
		why_hint(why, "the metadata page that stores it is damaged: take a snapshot and clone it");
	if (!err)
		tell_frontend(n, a, "the volume's access list was removed", "");
	access_leave(a, err);
	return err;
}

int node_volume_disallow_all(struct node *n, const char *ref, bool to_anyone, struct node_why *why)
{
	if (!to_anyone) {
		why_set(why, OXE_BUSY, "without an access list, %s", who_connects_without_list(n));
		why_hint(why, "confirm with --yes");
		return OXE_BUSY;
	}
	fmutex_lock(&n->pools->notes_lock);
	int err = disallow_all(n, ref, why);
	fmutex_unlock(&n->pools->notes_lock);
	return err ? err : removal_confirm(n, ref, why);
}

int node_volume_hosts(struct node *n, const char *ref, void (*fn)(void *ctx, const struct node_host *host),
		      void *ctx, struct node_why *why)
{
	struct access *a;
	int err = access_enter(n, ref, &a, why);
	if (err)
		return err;
	for (uint32_t i = 0; i < a->list.count; i++) {
		struct node_host host = host_out(&a->list.hosts[i]);
		fn(ctx, &host);
	}
	access_leave(a, 0);
	return 0;
}
