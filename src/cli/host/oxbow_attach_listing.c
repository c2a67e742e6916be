/*
 * oxbow_attach_listing.c: where only listed hosts are admitted, puts a node's host on a volume's list for as long as it has the volume attached.
 *
 * As with the CSI driver, the entry is made through the admin routes and is told from an administrator's by its name (nvme_nqn_of_attachment).
 * The file ID.listed in the state directory has the volume's id and that name. It is written before the entry is asked for, so the entry
 * can be removed whatever came of that. It is not part of the attachment's record.
 * The file ID.admitted says that the host has been on the list. If it is not there now, an administrator has removed it, and only a user adds it again.
 *
 * The entry, or the CSI driver's, gets the attachment's own TLS key if all its paths can be encrypted. The name alone then admits no other machine.
 */
#include "oxbow_attach_listing.h"

#include "base/host_mask.h"
#include "cli/oxbow_verbs.h"
#include "data/nvme/nvme_nqn.h"
#include "data/nvme/nvme_secret.h"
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

static void entry_call(struct attach *a, const char *method, const struct entry *e, const struct js *body,
		       struct answer *out)
{
	struct text target = {0};
	text_add(&target, "/v1/volumes/");
	target_add(&target, e->volume_id);
	text_add(&target, "/hosts/");
	target_add(&target, e->nqn);
	client_call(attach_client(a), method, text_get(&target), body, CLIENT_RESEND, out);
	text_free(&target);
}

static void get(struct attach *a, const char *before, const char *ref, const char *after, struct answer *out)
{
	char *target = target_of(before, ref, after);
	client_call(attach_client(a), "GET", target, NULL, CLIENT_RESEND, out);
	free(target);
}

/* What the daemon says of itself and of the other nodes; NULL: nothing. A host with --at needs no daemon, so it is waited for briefly, and only once. */
static const struct js *daemon_view(struct attach *a)
{
	static struct answer answer;
	static bool was_asked;
	if (!was_asked) {
		was_asked = true;
		client_time_limit_set(attach_client(a), LOOK_TIMEOUT_MS);
		client_call(attach_client(a), "GET", "/v1/host/paths", NULL, CLIENT_ONCE, &answer);
		client_time_limit_set(attach_client(a), 0);
	}
	return answer.status == 200 ? answer.body : NULL;
}

/* A daemon behind a unix socket runs on this host. One behind TCP may be anywhere. */
static bool is_node(struct attach *a)
{
	return !strstr(client_socket(attach_client(a)), "://");
}

static enum attach_route route(struct attach *a, const char *at, char relay[ATTACH_NAME_SIZE])
{
	if (!is_node(a) || !daemon_view(a))
		return ATTACH_ROUTE_UNKNOWN;
	const struct js *routes = js_get(daemon_view(a), "routes");
	for (size_t i = 0; i < js_length(routes); i++) {
		if (!js_path_is(js_at(routes, i), "address", at))
			continue;
		snprintf(relay, ATTACH_NAME_SIZE, "%s", js_path_text(js_at(routes, i), "relay"));
		return *relay ? ATTACH_ROUTE_RELAY : ATTACH_ROUTE_PLAIN;
	}
	return routes ? ATTACH_ROUTE_UNKNOWN : ATTACH_ROUTE_PLAIN; /* a daemon of 0.5.0 has no relays */
}

/* The attachment's key as text. False: it has none, or one on the list would shut a path out. */
static bool key_to_list(struct attach *a, const struct attach_record *r, char text[NVME_SECRET_TEXT_SIZE])
{
	struct nvme_secret key;
	const struct js *routes = js_get(daemon_view(a), "routes");
	if (!js_true(js_get(daemon_view(a), "takes_own_keys")) || !attach_own_key(a, r, &key))
		return false;
	for (size_t i = 0; i < js_length(routes); i++)
		if (!js_get(js_at(routes, i), "relay") &&
		    !attach_is_own_address(js_path_text(js_at(routes, i), "address")))
			return false;
	nvme_tls_key_format(&key, text);
	return true;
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
static int not_listed(struct attach *a, const struct attach_record *r)
{
	char because[sizeof(a->why)];
	memcpy(because, a->why, sizeof(because));
	snprintf(a->why, sizeof(a->why), "this host is not on the access list of %.128s: %.400s",
		 r->volume + (*r->volume == '/'), because);
	attach_allow_hint(a, r, "run");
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

/* What the volume's list has of this host. */
struct listed {
	bool is_unknown;	  /* the volume: with --at, it may be another cluster's */
	bool has_host, has_entry; /* under the host's own name; under the entry's */
	bool entry_has_key;
};

static int list_read(struct attach *a, const struct attach_record *r, const struct entry *e,
		     struct listed *out)
{
	struct answer answer;
	get(a, "/v1/volumes/", e->volume_id, "/hosts", &answer);
	*out = (struct listed){.is_unknown = answer.status == 404};
	const struct js *hosts = js_get(answer.body, "hosts");
	for (size_t i = 0; i < js_length(hosts); i++) {
		const char *nqn = js_path_text(js_at(hosts, i), "nqn");
		out->has_host |= host_name_matches(nqn, r->host_nqn);
		if (host_name_matches(nqn, e->nqn)) {
			out->has_entry = true;
			out->entry_has_key = js_true(js_get(js_at(hosts, i), "has_tls_key"));
		}
	}
	const int err = answer.status == 200 || out->is_unknown ? 0 : attach_answer_failed(a, &answer);
	answer_free(&answer);
	return err;
}

/* Adds the entry, or gives it the key that the device needs. *is_refused: it was certainly not added. */
static int entry_put(struct attach *a, const struct attach_record *r, const struct entry *e,
		     const struct listed *l, bool is_first, bool *is_refused)
{
	char key[NVME_SECRET_TEXT_SIZE];
	const bool has_key = is_first && key_to_list(a, r, key);
	/* An entry that was there before a new attachment has another key. */
	if (l->has_entry &&
	    (!is_first || (has_key == l->entry_has_key && (!has_key || r->phase == ATTACH_MADE))))
		return 0;
	struct answer answer;
	struct js *body = js_object();
	if (has_key)
		js_set_text(body, "tls_key", key);
	else if (l->entry_has_key && !*r->secret_file)
		js_set_bool(body, "name_only", true);
	entry_call(a, "PUT", e, body, &answer);
	js_free(body);
	const int err = answer.status / 100 == 2 ? 0 : attach_answer_failed(a, &answer);
	*is_refused = answer.status / 100 == 4 && !l->has_entry;
	a->is_key_listed = has_key && !err;
	answer_free(&answer);
	return err;
}

static int ensure(struct attach *a, const struct attach_record *r, bool lacks_path, bool is_first)
{
	struct entry e;
	struct listed l;
	struct uuid node_id;
	bool is_refused = false;
	const bool is_of_driver = nvme_nqn_is_automatic(r->host_nqn), was_asked = entry_load(a, r, &e);
	a->is_key_listed = false;
	/* Only an entry that an administrator or the CSI driver has made can hold a secret. */
	if (*r->tls_key_file || (is_of_driver ? !lacks_path : *r->secret_file))
		return 0;
	if ((was_asked && !lacks_path && !a->is_by_user) ||
	    !js_true(js_get(daemon_view(a), "requires_listing")) ||
	    uuid_parse(js_path_text(daemon_view(a), "node_id"), &node_id) != 0)
		return 0;
	int err = was_asked ? 0 : volume_find(a, r, e.volume_id);
	if (err)
		return not_listed(a, r);
	if (is_of_driver)
		snprintf(e.nqn, sizeof(e.nqn), "%s", r->host_nqn);
	const bool fits = was_asked || is_of_driver ||
			  nvme_nqn_of_attachment(&node_id, &r->id, r->host_nqn, e.nqn) == 0;

	err = list_read(a, r, &e, &l);
	if (err || l.is_unknown)
		return err;
	a->is_key_listed = l.entry_has_key;
	if (is_of_driver) /* which adds and removes its entry itself */
		return l.has_entry ? entry_put(a, r, &e, &l, is_first, &is_refused) : 0;
	if (l.has_entry ? !is_node(a) : l.has_host)
		return admitted_note(a, &e);
	if (!l.has_entry && !a->is_by_user && access(e.admitted_path, F_OK) == 0) {
		snprintf(a->why, sizeof(a->why),
			 "it was removed from the list, and is added again only if you attach the volume "
			 "again");
		return not_listed(a, r);
	}
	if (!is_node(a) || !fits) {
		snprintf(a->why, sizeof(a->why), "%s",
			 is_node(a) ? "its NQN is too long to be added automatically"
				    : "only a node's own host is added automatically");
		return not_listed(a, r);
	}

	/* Also for the entry that the daemon has made when it replaced 0.5.0, so that it goes with the attachment. */
	char text[sizeof(e.volume_id) + sizeof(e.nqn) + 1];
	snprintf(text, sizeof(text), "%s %s\n", e.volume_id, e.nqn);
	err = was_asked ? 0 : host_text_replace(a->state_dir, e.file, text);
	if (err) {
		snprintf(a->why, sizeof(a->why), "cannot write %.400s: %s", e.path, err_text(err));
		return not_listed(a, r);
	}
	err = entry_put(a, r, &e, &l, is_first, &is_refused);
	if (is_refused)
		unlink(e.path);
	if (!err)
		return admitted_note(a, &e);
	const bool is_full = strcmp(a->reason, "AccessListFull") == 0;
	err = not_listed(a, r);
	if (is_full) /* 'oxbow volume allow' would be refused too */
		snprintf(a->hint, sizeof(a->hint),
			 "the list holds about 16 attachments of a volume and its snapshots; detach one, or "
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
		entry_call(a, "DELETE", &e, NULL, &answer);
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

const struct attach_listing attach_listing_by_api = {
	.ensure = ensure, .route = route, .take_back = take_back};
