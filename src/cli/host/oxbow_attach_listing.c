/*
 * oxbow_attach_listing.c: where only listed hosts are admitted, puts a node's host on a volume's list for as long as it has the volume attached.
 *
 * As with the CSI driver, the entry is made through the admin routes and is told from an administrator's by its name (nvme_nqn_of_attachment).
 * The file ID.listed in the state directory has the volume's id and that name. It is written before the entry is asked for, so the entry
 * can be removed whatever came of that. It is not part of the attachment's record, which earlier releases must be able to read.
 * The file ID.admitted says that the host has been on the list. If it is not there now, an administrator has removed it, and only a user adds it again.
 */
#include "oxbow_attach_listing.h"

#include "base/host_mask.h"
#include "cli/oxbow_verbs.h"
#include "data/nvme/nvme_nqn.h"
#include "host/host_text.h"
#include "oxbow_attach_lease.h"

#include <limits.h>
#include <stdio.h>
#include <unistd.h>

#define LOOK_TIMEOUT_MS 3000
#define FILE_SUFFIX	".listed"
#define ADMITTED_SUFFIX ".admitted"

struct entry {
	char volume_id[UUID_TEXT_LEN + 1], nqn[NVME_NQN_FIELD];
	char file[UUID_TEXT_LEN + sizeof(FILE_SUFFIX)], path[PATH_MAX];
	char admitted_file[UUID_TEXT_LEN + sizeof(ADMITTED_SUFFIX)], admitted_path[PATH_MAX];
};

/* False: this attachment has asked for none. The names of the file are filled in either way. */
static bool entry_load(const struct attach *a, const struct attach_record *r, struct entry *out)
{
	char id[UUID_TEXT_LEN + 1];
	*out = (struct entry){0};
	snprintf(out->file, sizeof(out->file), "%s" FILE_SUFFIX, uuid_format(&r->id, id));
	snprintf(out->path, sizeof(out->path), "%s/%s", a->state_dir, out->file);
	snprintf(out->admitted_file, sizeof(out->admitted_file), "%s" ADMITTED_SUFFIX, id);
	snprintf(out->admitted_path, sizeof(out->admitted_path), "%s/%s", a->state_dir, out->admitted_file);
	FILE *file = fopen(out->path, "re");
	if (!file)
		return false;
	bool is_whole = fscanf(file, "%36s %223s", out->volume_id, out->nqn) == 2;
	fclose(file);
	return is_whole;
}

static void entry_call(struct attach *a, const char *method, const struct entry *e, struct answer *out)
{
	struct text target = {0};
	text_add(&target, "/v1/volumes/");
	target_add(&target, e->volume_id);
	text_add(&target, "/hosts/");
	target_add(&target, e->nqn);
	client_call(attach_client(a), method, text_get(&target), NULL, CLIENT_RESEND, out);
	text_free(&target);
}

static void get(struct attach *a, const char *before, const char *ref, const char *after, struct answer *out)
{
	char *target = target_of(before, ref, after);
	client_call(attach_client(a), "GET", target, NULL, CLIENT_RESEND, out);
	free(target);
}

/* The daemon's node, if it admits only listed hosts; else NULL. A host with --at needs no daemon, so it is waited for briefly, and only once. */
static const struct uuid *listing_node(struct attach *a)
{
	static struct uuid node_id;
	static bool was_asked, requires_listing;
	if (!was_asked) {
		struct answer answer;
		was_asked = true;
		client_time_limit_set(attach_client(a), LOOK_TIMEOUT_MS);
		client_call(attach_client(a), "GET", "/v1/host/paths", NULL, CLIENT_ONCE, &answer);
		client_time_limit_set(attach_client(a), 0);
		requires_listing = js_true(js_get(answer.body, "requires_listing")) &&
				   uuid_parse(js_path_text(answer.body, "node_id"), &node_id) == 0;
		answer_free(&answer);
	}
	return requires_listing ? &node_id : NULL;
}

/* A snapshot is covered by its volume's list. Only the primary finds it by its id, and its name may be another's by now. */
static int volume_find(struct attach *a, const struct attach_record *r, char volume_id[UUID_TEXT_LEN + 1])
{
	char id[UUID_TEXT_LEN + 1];
	struct answer answer;
	memcpy(volume_id, uuid_format(&r->id, id), sizeof(id));
	if (!r->read_only)
		return 0;
	get(a, "/v1/snapshots/", r->volume, "", &answer);
	if (strcmp(js_path_text(answer.body, "id"), id) != 0) {
		answer_free(&answer);
		get(a, "/v1/snapshots/", id, "", &answer);
	}
	snprintf(volume_id, sizeof(id), "%s", js_path_text(answer.body, "volume_id"));
	int err = answer.status == 200 ? 0 : attach_answer_failed(a, &answer);
	answer_free(&answer);
	return err;
}

/* In front of the cause, which is in a->why. */
static int not_listed(struct attach *a, const struct attach_record *r, bool needs_secret)
{
	char because[sizeof(a->why)];
	memcpy(because, a->why, sizeof(because));
	snprintf(a->why, sizeof(a->why), "this host is not on the access list of %.128s: %.400s",
		 r->volume + (*r->volume == '/'), because);
	attach_allow_hint(a, r, "on a node, run",
			  needs_secret ? " --generate-secret', then attach with --secret-file" : "'");
	return OXE_PERM;
}

static int admitted_note(struct attach *a, const struct entry *e)
{
	int err = access(e->admitted_path, F_OK) == 0 ? 0
						      : host_text_replace(a->state_dir, e->admitted_file, "");
	if (err)
		snprintf(a->why, sizeof(a->why), "cannot write %.400s: %s", e->admitted_path, err_text(err));
	return err;
}

static int ensure(struct attach *a, const struct attach_record *r, bool lacks_path)
{
	struct entry e;
	struct answer answer;
	/* Only an entry that an administrator or the CSI driver has made can hold a secret. */
	if (*r->secret_file || *r->tls_key_file ||
	    strncmp(r->host_nqn, NVME_NQN_CSI_PREFIX, strlen(NVME_NQN_CSI_PREFIX)) == 0)
		return 0;
	const bool was_asked = entry_load(a, r, &e);
	const struct uuid *node_id = was_asked && !lacks_path && !a->is_by_user ? NULL : listing_node(a);
	if (!node_id)
		return 0;
	int err = was_asked ? 0 : volume_find(a, r, e.volume_id);
	if (err)
		return not_listed(a, r, false);
	const bool fits = was_asked || nvme_nqn_of_attachment(node_id, &r->id, r->host_nqn, e.nqn) == 0;

	bool is_listed = false, has_secrets = false;
	get(a, "/v1/volumes/", e.volume_id, "/hosts", &answer);
	const struct js *hosts = js_get(answer.body, "hosts");
	for (size_t i = 0; i < js_length(hosts); i++) {
		const struct js *host = js_at(hosts, i);
		const char *nqn = js_path_text(host, "nqn");
		is_listed |= host_name_matches(nqn, r->host_nqn) || host_name_matches(nqn, e.nqn);
		has_secrets |= js_true(js_get(host, "has_secret")) || js_true(js_get(host, "has_tls_key"));
	}
	const bool is_unknown = answer.status == 404; /* with --at, it may be another cluster's */
	err = answer.status == 200 || is_unknown ? 0 : attach_answer_failed(a, &answer);
	answer_free(&answer);
	if (err || is_unknown)
		return err;
	if (is_listed)
		return admitted_note(a, &e);
	if (!a->is_by_user && access(e.admitted_path, F_OK) == 0) {
		snprintf(a->why, sizeof(a->why),
			 "it was removed from the list, and is added again only if you attach the volume "
			 "again");
		return not_listed(a, r, has_secrets);
	}

	/* A daemon behind a unix socket runs on this host. One behind TCP may be anywhere. */
	const bool is_node = !strstr(client_socket(attach_client(a)), "://");
	if (!is_node || !fits) {
		snprintf(a->why, sizeof(a->why), "%s",
			 is_node ? "its NQN is too long to be added automatically"
				 : "only a node's own host is added automatically");
		return not_listed(a, r, has_secrets);
	}

	char text[sizeof(e.volume_id) + sizeof(e.nqn) + 1];
	snprintf(text, sizeof(text), "%s %s\n", e.volume_id, e.nqn);
	err = was_asked ? 0 : host_text_replace(a->state_dir, e.file, text);
	if (err) {
		snprintf(a->why, sizeof(a->why), "cannot write %.400s: %s", e.path, err_text(err));
		return not_listed(a, r, has_secrets);
	}
	entry_call(a, "PUT", &e, &answer);
	err = answer.status / 100 == 2 ? 0 : attach_answer_failed(a, &answer);
	if (answer.status / 100 == 4)
		unlink(e.path);
	const bool is_full = answer_reason_is(&answer, "AccessListFull");
	answer_free(&answer);
	if (!err)
		return admitted_note(a, &e);
	err = not_listed(a, r, has_secrets);
	if (is_full) /* 'oxbow volume allow' would be refused too */
		snprintf(a->hint, sizeof(a->hint),
			 "the list holds about 20 attachments of a volume and its snapshots; detach one, or "
			 "list each host once with 'oxbow volume allow' before it attaches");
	return err;
}

static int take_back(struct attach *a, const struct attach_record *r)
{
	struct entry e;
	struct answer answer;
	char beside[PATH_MAX + sizeof(".new")];
	int err = 0;
	if (entry_load(a, r, &e)) {
		entry_call(a, "DELETE", &e, &answer);
		err = answer.status == 204 || answer.status == 404 ? 0 : attach_answer_failed(a, &answer);
		answer_free(&answer);
	}
	if (err)
		return err;
	snprintf(beside, sizeof(beside), "%s.new", e.path);
	unlink(beside);
	unlink(e.path);
	snprintf(beside, sizeof(beside), "%s.new", e.admitted_path);
	unlink(beside);
	unlink(e.admitted_path);
	return 0;
}

const struct attach_listing attach_listing_by_api = {.ensure = ensure, .take_back = take_back};
