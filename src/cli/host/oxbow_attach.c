/*
 * oxbow_attach.c: volumes as block devices of the host this command runs on: which volume is meant, by which way, and what a person is
 * told. How it is done, and done again after a kill, is src/host/attach.
 *
 * The daemon is asked what a volume is and where it is served, and for a device by ublk or knbd. It is not needed to list, to take away
 * other devices, or to connect to a volume that another node serves (--at): the nodes then tell its id and its paths.
 */
#include "oxbow_attach_lease.h"
#include "oxbow_attach_listing.h"
#include "oxbow_run.h"

#include "base/address.h"
#include "base/err.h"
#include "base/host_mask.h"
#include "base/volume_stamp.h"
#include "cli/oxbow_verbs.h"
#include "cli/restore.h"
#include "data/nvme/nvme_nqn.h"
#include "host/attach/attach.h"
#include "host/host_text.h"

#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <sys/wait.h>
#include <unistd.h>

#define DEFAULT_LINKS_DIR "/dev/oxbow"
#define DEFAULT_OWNER	  "admin"
#define UBLK_CONTROL	  "/dev/ublk-control"
#define HANG_WAIT_S	  45 /* longer than a fail-over, and shorter than systemd waits for an unmount */
#define AUDIT_TIMEOUT_MS  1000
#define NAME_TIMEOUT_MS	  5000
#define REASONS_SIZE	  2400

struct work {
	struct cli *cli;
	struct attach attach;
	struct js *notes, *list;
	char *state_dir, *links_dir;
	char boot_id[UUID_TEXT_LEN + 1];
	char daemon_paths[ATTACH_PATHS_SIZE];
	bool is_daemon_silent;
	bool shows_new_names;
	struct uuid named_id;	 /* of what has the name that a list was asked for; nil: not known */
	const struct js *volume; /* while it is being attached: what the daemon has said of it */
	uint64_t asked_ns;	 /* what ask_briefly has taken so far */
};

static struct work *work_of(struct attach *a)
{
	return container_of(a, struct work, attach);
}

struct client *attach_client(struct attach *a)
{
	return work_of(a)->cli->client;
}

/* ---- asking the daemon ----------------------------------------------------------------------------------------------- */

static void ask(const struct work *w, const char *method, const char *before, const char *ref,
		const char *after, const struct js *body, struct answer *out)
{
	char *target = target_of(before, ref, after);
	client_call(w->cli->client, method, target, body, CLIENT_RESEND, out);
	free(target);
}

/* For what a command can do without. All such calls share one time limit. True: the status is 200. */
static bool ask_briefly(struct work *w, const char *before, const char *ref, struct answer *out)
{
	*out = (struct answer){0};
	const uint64_t began_ns = run_clock_ns(), asked_ms = w->asked_ns / NS_PER_MS;
	if (w->is_daemon_silent || asked_ms >= NAME_TIMEOUT_MS)
		return false;
	char *target = target_of(before, ref, "");
	client_time_limit_set(w->cli->client, NAME_TIMEOUT_MS - (uint32_t)asked_ms);
	client_call(w->cli->client, "GET", target, NULL, CLIENT_ONCE, out);
	client_time_limit_set(w->cli->client, 0);
	free(target);
	w->asked_ns += run_clock_ns() - began_ns;
	w->is_daemon_silent = !out->status;
	return out->status == 200;
}

/* False: the daemon knows no such volume or snapshot, or does not answer. */
static bool id_ask(struct work *w, const char *ref, struct uuid *id)
{
	struct answer answer;
	bool is_known = ask_briefly(w, strchr(ref, '@') ? "/v1/snapshots/" : "/v1/volumes/", ref, &answer) &&
			uuid_parse(js_path_text(answer.body, "id"), id) == 0;
	answer_free(&answer);
	return is_known;
}

/* Gives a copy of a record the name that its volume or snapshot has now, if the daemon can tell. True: that is another. */
static bool name_update(struct work *w, struct attach_record *r)
{
	char id[UUID_TEXT_LEN + 1], name[sizeof(r->volume)];
	struct answer volume = {0}, snapshot = {0};
	const char *at = strchr(r->volume, '@') ? "@" : "";
	if (strcmp(r->volume, uuid_format(&r->id, id)) == 0) /* attached without a name */
		return false;
	const bool is_known =
		(!*at || ask_briefly(w, "/v1/snapshots/", id, &snapshot)) &&
		ask_briefly(w, "/v1/volumes/", *at ? js_path_text(snapshot.body, "volume_id") : id, &volume);
	const char *pool = js_path_text(volume.body, "pool");
	snprintf(name, sizeof(name), "%s%s%s%s%s", pool, *pool ? "/" : "", js_path_text(volume.body, "name"),
		 at, js_path_text(snapshot.body, "name"));
	answer_free(&volume);
	answer_free(&snapshot);
	if (!is_known || strcmp(name, r->volume + (*r->volume == '/')) == 0)
		return false;
	memcpy(r->volume, name, sizeof(name));
	return true;
}

/* For the audit trail: NVMe and NBD need no other call that leaves an entry. A daemon that is down or frozen gets none. */
static void audit_tell(const struct work *w, const struct attach_record *r, const char *owner,
		       const char *route)
{
	char id[UUID_TEXT_LEN + 1];
	struct answer answer;
	struct js *body = js_object();
	js_set_text(body, "by", attach_by_name(r->by));
	js_set_text(body, "owner", owner);
	char *target = target_of("/v1/volumes/", strchr(r->volume, '@') ? r->volume : uuid_format(&r->id, id),
				 route);
	client_time_limit_set(w->cli->client, AUDIT_TIMEOUT_MS);
	client_call(w->cli->client, "POST", target, body, CLIENT_ONCE, &answer);
	client_time_limit_set(w->cli->client, 0);
	answer_free(&answer);
	js_free(body);
	free(target);
}

/* What it said, in the words of src/host/attach. */
int attach_answer_failed(struct attach *a, const struct answer *answer)
{
	static const struct {
		const char *name;
		int err;
	} errors[] = {{"UNSUPPORTED", OXE_UNSUPPORTED},
		      {"PERM", OXE_PERM},
		      {"BUSY", OXE_BUSY},
		      {"REVOKED", OXE_REVOKED},
		      {"NOENT", OXE_NOENT}};
	const char *name = js_path_text(answer->body, "error");
	int err = answer->status ? OXE_SYS : OXE_CLOSED;
	for (size_t i = 0; i < ARRAY_COUNT(errors); i++)
		err = strcmp(name, errors[i].name) == 0 ? errors[i].err : err;
	snprintf(a->why, sizeof(a->why), "%s%s", answer->status ? "" : "cannot reach oxbowd: ",
		 answer->status ? js_path_text(answer->body, "message") : answer->why);
	snprintf(a->hint, sizeof(a->hint), "%s", answer_hint(answer));
	snprintf(a->reason, sizeof(a->reason), "%s", answer_reason(answer));
	return err;
}

static int why_not(struct attach *a, const char *hint, const char *why)
{
	snprintf(a->why, sizeof(a->why), "%s", why);
	snprintf(a->hint, sizeof(a->hint), "%s", hint);
	return OXE_UNSUPPORTED;
}

/* ---- by ublk and knbd: the daemon's own ------------------------------------------------------------------------------- */

#define FORCED_TIMEOUT_MS 10000

static bool is_gone(const char *state)
{
	return strcmp(state, "leaving") == 0;
}

static int ublk_look(struct attach *a, const struct attach_record *r, struct attach_device *out)
{
	char id[UUID_TEXT_LEN + 1];
	struct answer answer;
	ask(work_of(a), "GET", "/v1/ublk/", uuid_format(&r->id, id), "", NULL, &answer);
	const char *device = js_path_text(answer.body, "device");
	int err = answer.status == 200	 ? 0
		  : answer.status == 404 ? OXE_NOENT
					 : attach_answer_failed(a, &answer);
	/* The device outlives a restart of the daemon, and the CSI driver must not take it for gone meanwhile. */
	if (err == OXE_CLOSED && r->by == ATTACH_BY_KNBD && attach_knbd_is_of(a, r->device, &r->id)) {
		device = r->device;
		err = 0;
	}
	if (!err && (!*device || is_gone(js_path_text(answer.body, "state")) || access(device, F_OK) != 0))
		err = OXE_NOENT;
	if (!err && js_true(js_get(answer.body, "is_nbd")) && !attach_knbd_is_of(a, device, &r->id))
		err = OXE_NOENT;
	if (!err) {
		snprintf(out->path, sizeof(out->path), "%s", device);
		snprintf(out->probe, sizeof(out->probe), "%s", device);
	}
	answer_free(&answer);
	return err;
}

/* Only a volume's primary finds a snapshot by its id. So the name is used, for as long as it means the same snapshot. */
static bool is_named_snapshot(const struct work *w, const struct attach_record *r, const char *id)
{
	struct answer answer;
	if (!strchr(r->volume, '@'))
		return false;
	ask(w, "GET", "/v1/snapshots/", r->volume, "", NULL, &answer);
	bool is = answer.status == 200 && strcmp(js_path_text(answer.body, "id"), id) == 0;
	answer_free(&answer);
	return is;
}

static int ublk_make(struct attach *a, struct attach_record *r)
{
	char id[UUID_TEXT_LEN + 1];
	struct answer answer;
	const bool is_nbd = r->by == ATTACH_BY_KNBD;
	if (is_nbd && attach_knbd_probe(a) != 0)
		return OXE_UNSUPPORTED;
	struct js *body = js_object();
	if (is_nbd)
		js_set_bool(body, "is_nbd", true);
	uuid_format(&r->id, id);
	js_set_text(body, "volume", is_named_snapshot(work_of(a), r, id) ? r->volume : id);
	if (*r->lease_token)
		js_set_text(body, "token", r->lease_token);
	client_call(work_of(a)->cli->client, "POST", "/v1/ublk", body, CLIENT_RESEND, &answer);
	js_free(body);
	int err = answer.status / 100 == 2 ? 0 : attach_answer_failed(a, &answer);
	/* After a reboot, the daemon may have been waiting for the module that was just loaded. */
	if (!err && is_nbd && (err = attach_device_wait(a, r)) == OXE_NOENT)
		snprintf(a->why, sizeof(a->why), "the device of %s did not appear: %s", r->volume,
			 js_path_text(answer.body, "message"));
	answer_free(&answer);
	return err;
}

/* The claim is given back first: the device cannot go while anybody has it open, and the daemon would wait for us. */
static int ublk_unmake(struct attach *a, const struct attach_record *r, int claim, bool force)
{
	char id[UUID_TEXT_LEN + 1];
	struct answer answer;
	struct js *body = js_object();
	if (claim >= 0)
		close(claim);
	js_set_bool(body, "force", force);
	const bool needs_no_daemon = force && r->by == ATTACH_BY_KNBD;
	if (needs_no_daemon)
		client_time_limit_set(work_of(a)->cli->client, FORCED_TIMEOUT_MS);
	ask(work_of(a), "POST", "/v1/ublk/", uuid_format(&r->id, id), "/detach", body, &answer);
	if (needs_no_daemon)
		client_time_limit_set(work_of(a)->cli->client, 0);
	js_free(body);
	int err = answer.status / 100 == 2 || answer.status == 404 ? 0 : attach_answer_failed(a, &answer);
	answer_free(&answer);
	if (err != OXE_CLOSED || !needs_no_daemon)
		return err;
	err = attach_knbd_disconnect(a, r);
	if (err)
		return err;
	snprintf(a->why, sizeof(a->why),
		 "the device of %s is disconnected, and its I/O fails now; but oxbowd is unreachable, and "
		 "may make a new one",
		 r->volume);
	snprintf(a->hint, sizeof(a->hint),
		 "once oxbowd runs, repeat the command, or run 'oxbow attachment reap'");
	return OXE_CLOSED;
}

static const struct attach_way way_ublk = {.look = ublk_look, .make = ublk_make, .unmake = ublk_unmake};

/* ---- by NVMe: the nodes that answer for a volume ------------------------------------------------------------------- */

/* "HOST:PORT/NQN" -> HOST:PORT. A daemon on this host that listens on every address is asked at loopback. */
static void nvme_address(const char *begin, char at[ATTACH_ADDRESS_SIZE])
{
	int len = (int)strcspn(begin, "/");
	if (strncmp(begin, "0.0.0.0:", 8) == 0)
		snprintf(at, ATTACH_ADDRESS_SIZE, "127.0.0.1:%.*s", len - 8, begin + 8);
	else if (strncmp(begin, "[::]:", 5) == 0)
		snprintf(at, ATTACH_ADDRESS_SIZE, "[::1]:%.*s", len - 5, begin + 5);
	else
		snprintf(at, ATTACH_ADDRESS_SIZE, "%.*s", len, begin);
}

static bool daemon_is_far(const struct work *w)
{
	return strstr(client_socket(w->cli->client), "://") != NULL;
}

/*
 * A daemon names itself by loopback, which is of no use on another machine. The API's host is the best guess, but may be a load balancer. So it
 * is taken only where no other node can tell the address: if there is none, or for a snapshot.
 */
static void far_loopback_replace(const struct work *w, bool is_snapshot, char list[ATTACH_PATHS_SIZE])
{
	const struct address_form url = {"http https", 443}, nvme = {"nvme", 4420};
	char all[ATTACH_PATHS_SIZE], at[ADDRESS_TEXT_SIZE];
	struct net_address api, own;
	bool has_own = false;
	if (!daemon_is_far(w) || address_read(client_socket(w->cli->client), url, &api) != 0 ||
	    address_host_is_loopback(api.host, strlen(api.host)))
		return;
	memcpy(all, list, sizeof(all));
	list[0] = '\0';
	for (char *rest = all, *one; (one = strsep(&rest, " ")) && *one;) {
		if (address_text_is_loopback(one))
			has_own = address_read(one, nvme, &own) == 0;
		else
			attach_path_add(list, one);
	}
	if (has_own && (!*list || is_snapshot)) {
		api.port = own.port;
		attach_path_add(list, address_format(&api, "", at));
	}
}

/* Where nodes answer for a mirrored volume. */
static void paths_add(const struct js *volume, char list[ATTACH_PATHS_SIZE])
{
	const struct js *paths = js_get(js_get(volume, "mirror"), "paths");
	char at[ATTACH_ADDRESS_SIZE];
	for (size_t i = 0; i < js_length(paths); i++) {
		nvme_address(js_text(js_at(paths, i)), at);
		attach_path_add(list, at);
	}
}

/* Who is not alive may come back. */
static void nodes_add(const struct work *w, char list[ATTACH_PATHS_SIZE])
{
	struct answer answer;
	client_call(w->cli->client, "GET", "/v1/nodes", NULL, CLIENT_RESEND, &answer);
	const struct js *nodes = js_get(answer.body, "nodes");
	for (size_t i = 0; i < js_length(nodes); i++) {
		const char *address = js_path_text(js_at(nodes, i), "address");
		if (strncmp(address, "tcp:", 4) == 0)
			attach_path_add(list, address + 4);
	}
	answer_free(&answer);
}

/* Without a process that follows changes, any node may be needed later. False: the daemon lists none. */
static bool host_paths_get(struct attach *a, const struct uuid *volume_id, struct attach_paths *out)
{
	char id[UUID_TEXT_LEN + 1], at[ATTACH_ADDRESS_SIZE];
	struct answer answer;
	bool is_followed = attach_is_followed(a) && !daemon_is_far(work_of(a));
	ask(work_of(a), "GET", "/v1/host/paths?volume=", uuid_format(volume_id, id), "", NULL, &answer);
	const struct js *paths = js_get(answer.body, "paths");
	for (size_t i = 0; i < js_length(paths); i++) {
		const struct js *path = js_at(paths, i);
		nvme_address(js_path_text(path, "address"), at);
		if (is_followed && !js_true(js_get(path, "can_serve")))
			attach_path_add(out->spare, at);
		else
			attach_path_add(js_true(js_get(path, "is_alive")) ? out->now : out->known, at);
	}
	answer_free(&answer);
	return *out->now;
}

static uint32_t stamp_of(const struct js *volume)
{
	uint64_t created_wall_ns;
	return js_time(js_get(volume, "created"), &created_wall_ns) ? volume_stamp(created_wall_ns) : 0;
}

/* What the daemon knows now of an attached volume. With --at, the nodes there are asked instead. */
static bool on_paths(struct attach *a, const struct attach_record *r, struct attach_paths *out)
{
	const struct work *w = work_of(a);
	char id[UUID_TEXT_LEN + 1];
	struct answer answer;
	if (w->cli->values[OPT_AT])
		return false;
	bool is_known = host_paths_get(a, &r->id, out);
	if (!is_known) {
		out->spare[0] = '\0';
		ask(w, "GET", "/v1/volumes/", uuid_format(&r->id, id), "", NULL, &answer);
		is_known = answer.status == 200;
		paths_add(answer.body, out->now);
		answer_free(&answer);
		if (*out->now)
			nodes_add(w, out->known);
	}
	out->is_complete = is_known && !daemon_is_far(w);
	far_loopback_replace(w, r->read_only, out->now);
	if (*out->now && !r->read_only && !attach_paths_overlap(r->at, out->now)) {
		ask(w, "GET", "/v1/volumes/", uuid_format(&r->id, id), "", NULL, &answer);
		uint32_t stamp = stamp_of(answer.body);
		if (stamp && attach_cluster_check(a, r, r, out->now, &stamp)) {
			a->note(a, a->why);
			memset(out, 0, sizeof(*out));
		}
		answer_free(&answer);
	}
	return *out->now;
}

/* ---- beginning and ending -------------------------------------------------------------------------------------------- */

static void on_note(struct attach *a, const char *text)
{
	struct work *w = work_of(a);
	js_push_text(w->notes, text);
	show_remark(w->cli, "oxbow: %s", text);
}

/* One directory has one name: what is made on the host is known by it. */
char *directory_absolute(const char *path)
{
	char *whole = path_absolute(path);
	for (size_t len = strlen(whole); len > 1 && whole[len - 1] == '/'; len--)
		whole[len - 1] = '\0';
	return whole;
}

static void nbd_locate(struct attach *a, struct attach_record *r);

static void work_begin(struct work *w, struct cli *cli)
{
	const char *state_dir = cli->values[OPT_STATE_DIR], *links_dir = cli->values[OPT_LINKS];
	const struct uuid boot_id = host_boot_id();
	*w = (struct work){.cli = cli, .notes = js_array(), .list = js_array()};
	w->state_dir = directory_absolute(state_dir ? state_dir : DEFAULT_STATE_DIR);
	w->links_dir = directory_absolute(links_dir ? links_dir : DEFAULT_LINKS_DIR);
	if (!uuid_is_nil(&boot_id))
		uuid_format(&boot_id, w->boot_id);
	w->attach = (struct attach){.state_dir = w->state_dir,
				    .boot_id = w->boot_id,
				    .links_dir = w->links_dir,
				    .sys = "/sys",
				    .dev = "/dev",
				    .etc = "/etc",
				    .ublk = &way_ublk,
				    .leases = &attach_leases_by_api,
				    .listing = &attach_listing_by_api,
				    .paths = on_paths,
				    .nbd_locate = nbd_locate,
				    .note = on_note};
}

static int work_end(struct work *w, int status)
{
	js_free(w->notes);
	js_free(w->list);
	free(w->state_dir);
	free(w->links_dir);
	return status;
}

static _Noreturn void fail_attach(const struct work *w, int err)
{
	if (w->cli->json) {
		struct js *o = js_object();
		js_set_text(o, "error", err_name(err));
		js_set_text(o, "message", w->attach.why);
		if (*w->attach.hint)
			js_set_text(o, "hint", w->attach.hint);
		if (*w->attach.reason)
			js_set_text(o, "reason", w->attach.reason);
		char *text = js_print(o, false);
		fprintf(stderr, "%s\n", text);
		free(text);
		js_free(o);
		exit(err == OXE_CLOSED ? EXIT_UNREACHED : EXIT_FAILED);
	}
	fail(err == OXE_CLOSED ? EXIT_UNREACHED : EXIT_FAILED, w->attach.hint, "%s", w->attach.why);
}

static const char *owner_of(const struct cli *cli)
{
	const char *owner = cli->values[OPT_OWNER] ? cli->values[OPT_OWNER] : DEFAULT_OWNER;
	if (!attach_owner_is_sane(owner))
		fail(EXIT_USAGE, "use letters, digits and ._-@:/", "\"%s\" is not a valid owner", owner);
	return owner;
}

/* None: the options name none, and attach_usual_lease decides. */
static enum attach_lease lease_of(const struct cli *cli)
{
	if (cli->values[OPT_EXCLUSIVE] && cli->values[OPT_SHARED])
		fail(EXIT_USAGE, "", "--exclusive and --shared cannot be combined");
	if (cli->values[OPT_INCOMING] && (cli->values[OPT_SHARED] || cli->values[OPT_FORCE_LEASE]))
		fail(EXIT_USAGE, "", "--incoming and --%s cannot be combined",
		     cli->values[OPT_SHARED] ? "shared" : "force");
	if (cli->values[OPT_FORCE_LEASE] && cli->values[OPT_SHARED])
		fail(EXIT_USAGE, "", "--force and --shared cannot be combined");
	if (cli->values[OPT_EXCLUSIVE] || cli->values[OPT_INCOMING] || cli->values[OPT_FORCE_LEASE])
		return ATTACH_LEASE_EXCLUSIVE;
	return cli->values[OPT_SHARED] ? ATTACH_LEASE_SHARED : ATTACH_LEASE_NONE;
}

/* ---- showing --------------------------------------------------------------------------------------------------------- */

static struct js *record_js(const struct work *w, const struct attach_record *r, const char *state)
{
	char id[UUID_TEXT_LEN + 1], link[ATTACH_NAME_SIZE * 2];
	struct js *o = js_object(), *owners = js_array();
	snprintf(link, sizeof(link), "%s/%s", w->links_dir, r->link);
	js_set_text(o, "id", uuid_format(&r->id, id));
	js_set_text(o, "volume", r->volume + (*r->volume == '/')); /* a record may name an empty pool */
	js_set_text(o, "link", *r->link ? link : NULL);
	js_set_text(o, "device", *r->device ? r->device : NULL);
	js_set_text(o, "by", attach_by_name(r->by));
	js_set_bool(o, "read_only", r->read_only);
	js_set_text(o, "lease", attach_lease_name(r->lease));
	js_set_text(o, "state", state);
	for (unsigned i = 0; i < r->owner_count; i++)
		js_push_text(owners, r->owners[i]);
	js_set(o, "owners", owners);
	js_set_u64(o, "stamp", attach_stamp(&w->attach, &r->id));
	return o;
}

static void show_attached(struct work *w, const struct attach_record *r)
{
	struct js *o = record_js(w, r, "attached");
	js_set(o, "notes", w->notes);
	w->notes = NULL;
	if (w->cli->json)
		show_js(o);
	else if (!w->cli->quiet)
		printf("%s\n", js_path_text(o, "link"));
	js_free(o);
}

/* ---- which volume ---------------------------------------------------------------------------------------------------- */

/* What the daemon knows of it: the volume, and if one of its snapshots is meant, that. */
struct found {
	struct answer volume, snapshot;
};

static void found_free(struct found *f)
{
	answer_free(&f->volume);
	answer_free(&f->snapshot);
}

static bool is_snapshot(const struct found *f)
{
	return f->snapshot.status == 200;
}

/* Of a volume that is not there `f->volume` has the answer that says so. */
static bool volume_ask(const struct work *w, const char *ref, struct found *f)
{
	struct uuid id;
	*f = (struct found){0};
	if (strchr(ref, '@')) {
		ask(w, "GET", "/v1/snapshots/", ref, "", NULL, &f->snapshot);
	} else {
		ask(w, "GET", "/v1/volumes/", ref, "", NULL, &f->volume);
		if (f->volume.status != 404 || uuid_parse(ref, &id) != 0)
			return f->volume.status == 200;
		ask(w, "GET", "/v1/snapshots/", ref, "", NULL, &f->snapshot);
	}
	if (f->snapshot.status != 200) {
		answer_free(&f->volume);
		f->volume = f->snapshot;
		f->snapshot = (struct answer){0};
		return false;
	}
	answer_free(&f->volume);
	ask(w, "GET", "/v1/volumes/", js_path_text(f->snapshot.body, "volume_id"), "", NULL, &f->volume);
	return f->volume.status == 200;
}

/* Does this name lead to the volume, alone, and to no pool? A pool's name is a directory of links. */
static bool is_short_name(const struct work *w, const char *name, const char *volume_id)
{
	struct answer volume, pool;
	ask(w, "GET", "/v1/volumes/", name, "", NULL, &volume);
	ask(w, "GET", "/v1/pools/", name, "", NULL, &pool);
	bool is = volume.status == 200 && pool.status != 200 &&
		  strcmp(js_path_text(volume.body, "id"), volume_id) == 0;
	answer_free(&volume);
	answer_free(&pool);
	return is;
}

static void names_set(const struct work *w, const struct found *f, struct attach_record *r)
{
	const char *volume = js_path_text(f->volume.body, "name"), *as = w->cli->values[OPT_AS];
	const char *at = is_snapshot(f) ? "@" : "", *snapshot = js_path_text(f->snapshot.body, "name");
	const char *pool = js_path_text(f->volume.body, "pool"); /* a replicated volume has none */
	snprintf(r->volume, sizeof(r->volume), "%s%s%s%s%s", pool, *pool ? "/" : "", volume, at, snapshot);
	if (as)
		snprintf(r->link, sizeof(r->link), "%s", as);
	else if (is_short_name(w, volume, js_path_text(f->volume.body, "id")))
		snprintf(r->link, sizeof(r->link), "%s%s%s", volume, at, snapshot);
	else
		snprintf(r->link, sizeof(r->link), "%s", r->volume);
}

static void record_fill(const struct work *w, const struct found *f, struct attach_record *r)
{
	const struct js *o = is_snapshot(f) ? f->snapshot.body : f->volume.body;
	memset(r, 0, sizeof(*r));
	if (uuid_parse(js_path_text(o, "id"), &r->id))
		fail(EXIT_FAILED, "", "the daemon sent an invalid response");
	r->read_only = is_snapshot(f);
	r->lease = lease_of(w->cli);
	if (r->lease && r->read_only)
		fail(EXIT_USAGE, "omit the option",
		     "a snapshot is read-only and has no lease, so --%s does not apply",
		     w->cli->values[OPT_INCOMING]      ? "incoming"
		     : w->cli->values[OPT_FORCE_LEASE] ? "force"
						       : attach_lease_name(r->lease));
	r->block_size_bytes = (uint32_t)js_path_u64(f->volume.body, "block_size_bytes");
	names_set(w, f, r);
}

/* ---- by which way ---------------------------------------------------------------------------------------------------- */

/* Where the volume is served over NVMe; nearest first. False: nowhere. */
static bool nvme_where(const struct found *f, char at[ATTACH_PATHS_SIZE])
{
	const struct js *uris = js_get(f->volume.body, "uris");
	at[0] = '\0';
	paths_add(f->volume.body, at);
	if (*at)
		return true;
	for (size_t i = 0; i < js_length(uris); i++) {
		const char *uri = js_text(js_at(uris, i));
		if (uri && strncmp(uri, "nvme+tcp://", 11) == 0 && !address_text_is_loopback(at))
			nvme_address(uri + 11, at);
	}
	return *at;
}

/* The URI of the volume on the daemon's own socket, with the snapshot put in: "nbd+unix:///POOL/VOLUME?socket=PATH". */
static bool nbd_where(const struct found *f, char at[ATTACH_ADDRESS_SIZE])
{
	const struct js *uris = js_get(f->volume.body, "uris");
	for (size_t i = 0; i < js_length(uris); i++) {
		const char *uri = js_text(js_at(uris, i)), *query = uri ? strchr(uri, '?') : NULL;
		if (!query || strncmp(uri, "nbd+unix:///", 12) != 0)
			continue;
		int len = snprintf(at, ATTACH_ADDRESS_SIZE, "%.*s%s%s%s", (int)(query - uri), uri,
				   is_snapshot(f) ? "@" : "", js_path_text(f->snapshot.body, "name"), query);
		return len < ATTACH_ADDRESS_SIZE;
	}
	return false;
}

static void nbd_locate(struct attach *a, struct attach_record *r)
{
	char id[UUID_TEXT_LEN + 1], at[ATTACH_ADDRESS_SIZE];
	struct found f;
	uuid_format(&r->id, id);
	/* The record may be of a daemon with another API socket. That takes the id as the export's name. */
	if (!volume_ask(work_of(a), is_named_snapshot(work_of(a), r, id) ? r->volume : id, &f) ||
	    !nbd_where(&f, at))
		snprintf(at, sizeof(at), "nbd+unix:///%s%s", id, r->at + strcspn(r->at, "?"));
	snprintf(r->at, sizeof(r->at), "%s", at);
	found_free(&f);
}

/* HOST:PORT,HOST:PORT: of a mirrored volume several nodes may be named. */
static void given_where(const char *given, char at[ATTACH_PATHS_SIZE])
{
	struct text list = {0};
	struct net_address a;
	char one[ADDRESS_TEXT_SIZE];
	text_list_tidy(&list, given);
	for (char *rest = list.data, *word; (word = strsep(&rest, ","));) {
		if (!*word)
			continue;
		if (address_read(word, (struct address_form){"nvme nvme+tcp", 4420}, &a) != 0)
			fail(EXIT_USAGE, "", "--at: %s", a.message);
		attach_path_add(at, address_format(&a, "", one));
	}
	text_free(&list);
}

static bool daemon_is_on_another_host(const struct work *w)
{
	struct net_address api;
	return daemon_is_far(w) &&
	       address_read(client_socket(w->cli->client), (struct address_form){"http https", 443}, &api) ==
		       0 &&
	       !address_host_is_loopback(api.host, strlen(api.host));
}

/* Can it be done this way? Fills r->by and r->at. */
static int way_prepare(struct attach *a, const struct found *f, enum attach_by by, struct attach_record *r)
{
	const char *given = work_of(a)->cli->values[OPT_AT];
	r->by = by;
	r->at[0] = '\0';
	if (attach_is_by_daemon(by) && daemon_is_on_another_host(work_of(a)))
		return why_not(a, "", "it needs the daemon of this host, through its socket or loopback");
	if (by == ATTACH_BY_KNBD)
		return attach_knbd_probe(a);
	if (by == ATTACH_BY_UBLK)
		return access(UBLK_CONTROL, F_OK) == 0
			       ? 0
			       : why_not(a, "modprobe ublk_drv",
					 "this kernel has no ublk (" UBLK_CONTROL ")");
	if (by == ATTACH_BY_NBD)
		return nbd_where(f, r->at)
			       ? attach_nbd_probe(a)
			       : why_not(a, "", "the daemon does not serve NBD on a Unix socket without TLS");
	if (given)
		given_where(given, r->at);
	else if (!nvme_where(f, r->at))
		return why_not(a, "start it with --nvme tcp:127.0.0.1:4420",
			       "the daemon does not serve NVMe/TCP");
	if (!given)
		far_loopback_replace(work_of(a), is_snapshot(f), r->at);
	if (is_snapshot(f)) /* by the home alone, which is first */
		r->at[strcspn(r->at, ",")] = '\0';
	return attach_nvme_probe(a);
}

static void secret_paths_set(const struct work *w, struct attach_record *r)
{
	const struct {
		const char *given;
		char *to;
	} files[] = {{w->cli->values[OPT_HOST_SECRET_FILE], r->secret_file},
		     {w->cli->values[OPT_VOLUME_SECRET_FILE], r->controller_secret_file},
		     {w->cli->values[OPT_HOST_TLS_KEY_FILE], r->tls_key_file}};
	for (size_t i = 0; i < ARRAY_COUNT(files); i++) {
		if (!files[i].given)
			continue;
		char *path = path_absolute(files[i].given);
		if (access(path, R_OK) != 0 || strlen(path) >= ATTACH_ADDRESS_SIZE)
			fail(EXIT_USAGE,
			     "the file must stay in place so that the volume can be reconnected after a "
			     "reboot",
			     "cannot read %s", path);
		snprintf(files[i].to, ATTACH_ADDRESS_SIZE, "%s", path);
		free(path);
	}
}

/* Whether it can make devices only the daemon knows, and says when it is asked for one. */
static bool ublk_is_unable(enum attach_by by, int err)
{
	return attach_is_by_daemon(by) && (err == OXE_UNSUPPORTED || err == OXE_PERM);
}

/* The transports of --by, or else all, in the order in which they are tried. Returns how many. */
static size_t ways_order(const struct cli *cli, enum attach_by order[ATTACH_BY_COUNT])
{
	char *names = mem_strdup(cli->values[OPT_BY] ? cli->values[OPT_BY] : "nvme,ublk,knbd,nbd");
	size_t count = 0;
	for (char *rest = names, *name; (name = strsep(&rest, ","));) {
		if (count == ATTACH_BY_COUNT || attach_by_parse(name, &order[count++]))
			fail(EXIT_USAGE, "", "--by must be nvme, ublk, knbd or nbd, not \"%s\"",
			     cli->values[OPT_BY]);
	}
	free(names);
	return count;
}

/* Without multipath, NVMe cannot follow a primary, but the daemon's own devices can. So those go first. True: there are some. */
static bool nvme_demote(struct attach *a, const struct found *f, enum attach_by *order, size_t count)
{
	if (order[0] != ATTACH_BY_NVME || !attach_is_by_daemon(order[1]) ||
	    !js_is_object(js_get(f->volume.body, "mirror")) || attach_nvme_probe(a) != 0 ||
	    !attach_multipath_is_off(a))
		return false;
	for (size_t i = 1; i < count && attach_is_by_daemon(order[i]); i++) {
		order[i - 1] = order[i];
		order[i] = ATTACH_BY_NVME;
	}
	return true;
}

/* One after the other, until one can be done. One that can, and fails, is a failure and no reason to take a lesser one. */
static int any_way_make(struct work *w, const struct found *f, struct attach_record *r, const char *owner)
{
	enum attach_by order[ATTACH_BY_COUNT] = {0};
	const size_t count = ways_order(w->cli, order);
	char reasons[REASONS_SIZE] = "", last_hint[sizeof(w->attach.hint)] = "";
	const struct attach_record asked = *r;
	if (nvme_demote(&w->attach, f, order, count))
		snprintf(reasons, sizeof(reasons),
			 "nvme cannot follow a fail-over: native NVMe multipath is off");
	for (size_t i = 0; i < count; i++) {
		size_t used = strlen(reasons);
		*r = asked;
		int unable = way_prepare(&w->attach, f, order[i], r);
		int err = unable ? unable : attach_make(&w->attach, r, owner, true);
		if (!err && *reasons && r->by == order[i])
			on_note(&w->attach, reasons);
		if (!unable && !ublk_is_unable(order[i], err))
			return err;
		snprintf(reasons + used, sizeof(reasons) - used, "%scannot use %s: %s", used ? "; " : "",
			 attach_by_name(order[i]), w->attach.why);
		snprintf(last_hint, sizeof(last_hint), "%s", w->attach.hint);
	}
	return why_not(&w->attach, last_hint, reasons);
}

static int one_way_make(struct work *w, const struct found *f, struct attach_record *r, const char *owner)
{
	enum attach_by order[ATTACH_BY_COUNT];
	if (ways_order(w->cli, order) > 1)
		return any_way_make(w, f, r, owner);
	int err = way_prepare(&w->attach, f, order[0], r);
	return err ? err : attach_make(&w->attach, r, owner, false);
}

/* ---- what is on record ----------------------------------------------------------------------------------------------- */

struct record_search {
	struct work *w;
	const char *ref;
	struct attach_record *out;
	unsigned count;
};

/* By the name that the volume had when it was attached. */
static bool was_called(const struct attach_record *r, const char *ref)
{
	const char *slash = strchr(r->volume, '/');
	return strcmp(ref, r->volume) == 0 || (slash && strcmp(ref, slash + 1) == 0);
}

static bool is_meant(const struct work *w, const struct attach_record *r, const char *ref)
{
	size_t links_len = strlen(w->links_dir);
	struct uuid id;
	if ((uuid_parse(ref, &id) == 0 || nvme_nqn_to_volume(ref, &id) == 0) && uuid_equal(&id, &r->id))
		return true;
	if (strncmp(ref, w->links_dir, links_len) == 0 && ref[links_len] == '/') {
		/* The daemon may have made this link, for the volume that has the record's name now. */
		char device[PATH_MAX];
		const bool leads_elsewhere = realpath(ref, device) && strcmp(device, r->device) != 0;
		ref += links_len + 1;
		if (leads_elsewhere)
			return strcmp(ref, r->link) == 0;
	}
	return strcmp(ref, r->link) == 0 || strcmp(ref, r->device) == 0 || was_called(r, ref);
}

static void record_compare(void *ctx, const struct attach_record *r, int err)
{
	struct record_search *s = ctx;
	if (err || !is_meant(s->w, r, s->ref))
		return;
	*s->out = *r;
	s->count++;
}

static unsigned records_find(struct work *w, const char *ref, struct attach_record *out)
{
	struct record_search s = {w, ref, out, 0};
	int err = attach_walk(&w->attach, record_compare, &s);
	if (err)
		fail_attach(w, err);
	if (s.count > 1)
		fail(EXIT_USAGE, "use the link's path or the UUID; see 'oxbow attachment list'",
		     "%u attachments match \"%s\"", s.count, ref);
	return s.count;
}

/* ---- attach ---------------------------------------------------------------------------------------------------------- */

enum attach_lease attach_usual_lease(struct attach *a, const struct attach_record *r)
{
	char id[UUID_TEXT_LEN + 1], at[ATTACH_PATHS_SIZE];
	struct work *w = work_of(a);
	struct found f = {0};
	const struct js *volume = w->volume;
	/* The daemon of this host may be of another cluster, whose standby has the same id. */
	if (!volume && ask_briefly(w, "/v1/volumes/", uuid_format(&r->id, id), &f.volume) &&
	    (r->by != ATTACH_BY_NVME || daemon_is_far(w) ||
	     (nvme_where(&f, at) && attach_paths_overlap(at, r->at))))
		volume = f.volume.body;
	const char *shared = js_text(js_get(js_get(volume, "labels"), "writers/shared"));
	const enum attach_lease lease = !volume					 ? ATTACH_LEASE_NONE
					: shared && strcmp(shared, "false") != 0 ? ATTACH_LEASE_SHARED
										 : ATTACH_LEASE_EXCLUSIVE;
	found_free(&f);
	return lease;
}

/* With --at and a uuid, or the name of a subsystem, no daemon is asked. */
static bool is_foreign(const struct cli *cli, struct uuid *id)
{
	return cli->values[OPT_AT] &&
	       (uuid_parse(cli->args[0], id) == 0 || nvme_nqn_to_volume(cli->args[0], id) == 0);
}

/* A volume of the nodes that --at names. `id` NULL: they are asked for it. */
static int foreign_make(struct work *w, const struct uuid *id, struct attach_record *r, const char *owner)
{
	const char *ref = w->cli->args[0], *as = w->cli->values[OPT_AS], *by = w->cli->values[OPT_BY];
	if (strcmp(by, "nvme") != 0)
		fail(EXIT_USAGE, "", "--at applies only to NVMe/TCP, not to --by %s", by);
	memset(r, 0, sizeof(*r));
	r->by = ATTACH_BY_NVME;
	r->lease = lease_of(w->cli);
	snprintf(r->volume, sizeof(r->volume), "%s", ref);
	if (id) {
		r->id = *id;
		uuid_format(id, r->volume);
	}
	snprintf(r->link, sizeof(r->link), "%s", as ? as : r->volume);
	given_where(w->cli->values[OPT_AT], r->at);
	int err = attach_nvme_probe(&w->attach);
	secret_paths_set(w, r);
	if (!err && !id) {
		struct attach_record have;
		err = attach_name_resolve(&w->attach, r);
		/* As without --at, a repeated command does not need the node that it names. But another node may be of another cluster. */
		if (err && err != OXE_NOENT && err != OXE_INVAL && err != OXE_UNSUPPORTED &&
		    records_find(w, ref, &have) == 1 && strcmp(have.link, r->link) == 0 &&
		    attach_paths_overlap(have.at, r->at)) {
			r->id = have.id;
			err = 0;
		}
	}
	return err ? err : attach_make(&w->attach, r, owner, false);
}

/* Without a daemon that could say which volume is meant: what is on record under that name. */
static int known_make(struct work *w, const struct found *f, const char *owner, struct attach_record *r)
{
	if (f->volume.status || records_find(w, w->cli->args[0], r) != 1)
		fail_answer(w->cli, &f->volume);
	r->lease = lease_of(w->cli);
	return attach_make(&w->attach, r, owner, true);
}

/* A connection in the clear was refused: because the volume's list has a key for this host? */
static void tls_explain(struct work *w, const struct attach_record *r)
{
	struct answer answer;
	char id[UUID_TEXT_LEN + 1];
	struct attach *a = &w->attach;
	ask(w, "GET", "/v1/volumes/", uuid_format(&r->id, id), "/hosts", NULL, &answer);
	const struct js *hosts = js_get(answer.body, "hosts");
	for (size_t i = 0; i < js_length(hosts); i++) {
		const struct js *h = js_at(hosts, i);
		if (!host_name_matches(js_path_text(h, "nqn"), r->host_nqn) ||
		    !js_true(js_get(h, "has_tls_key")))
			continue;
		snprintf(a->why, sizeof(a->why), "%s requires TLS for this host", r->volume);
		snprintf(a->hint, sizeof(a->hint),
			 "add --tls-key-file FILE with the key from its access list; tlshd (ktls-utils) must "
			 "be running on this host");
	}
	answer_free(&answer);
}

static int incomplete_explain(struct work *w, const struct attach_record *r, const struct found *f)
{
	bool is_standby = js_is_object(js_path(f->volume.body, "restore.standby"));
	snprintf(w->attach.why, sizeof(w->attach.why), "cannot attach %s: %s", r->volume,
		 is_standby ? "it is a standby" : "its content is incomplete");
	snprintf(w->attach.hint, sizeof(w->attach.hint), "see 'oxbow volume why %s'", r->volume);
	return OXE_BUSY;
}

/* NVMe cannot tell a host why it is refused. */
static void refusal_explain(struct work *w, const struct attach_record *r, const char *cause,
			    const char *detail)
{
	snprintf(w->attach.why, sizeof(w->attach.why), "cannot attach %s: %s%s", r->volume, cause, detail);
	snprintf(w->attach.hint, sizeof(w->attach.hint), "see 'oxbow volume why %s'", r->volume);
}

static int volume_make(struct work *w, struct attach_record *r, const char *owner)
{
	struct found f;
	int err;
	if (volume_ask(w, w->cli->args[0], &f)) {
		struct attach_record have;
		record_fill(w, &f, r);
		secret_paths_set(w, r);
		bool has_record = attach_load(&w->attach, &r->id, &have) == 0;
		(void)nvme_where(&f, w->daemon_paths);
		far_loopback_replace(w, false, w->daemon_paths);
		w->volume = f.volume.body;
		w->attach.daemon_paths = w->daemon_paths;
		w->attach.daemon_stamp = is_snapshot(&f) ? 0 : stamp_of(f.volume.body);
		if (!is_snapshot(&f) && restore_refuses_clients(f.volume.body))
			err = incomplete_explain(w, r, &f);
		else if (w->cli->values[OPT_BY])
			err = one_way_make(w, &f, r, owner);
		else if (has_record && have.phase == ATTACH_MADE) {
			/* A detach may take the lock first, and the new device then needs a transport. */
			r->by = have.by;
			memcpy(r->at, have.at, sizeof(r->at));
			err = attach_make(&w->attach, r, owner, true);
		} else
			err = any_way_make(w, &f, r, owner);
		const bool is_refused = err && err != OXE_BUSY && r->by == ATTACH_BY_NVME && *r->host_nqn;
		if (is_refused && !is_snapshot(&f) && is_taken_over(f.volume.body))
			refusal_explain(w, r, js_path_text(f.volume.body, "status.message"), "");
		else if (is_refused && js_true(js_path(f.volume.body, "encryption.is_key_missing")))
			refusal_explain(w, r, "its node lacks master key ",
					js_path_text(f.volume.body, "encryption.master_key_id"));
		else if (is_refused && !*r->tls_key_file && !nvme_nqn_is_automatic(r->host_nqn))
			tls_explain(w, r);
	} else if (w->cli->values[OPT_AT] && (!f.volume.status || f.volume.status == 404) &&
		   attach_link_is_sane(w->cli->args[0]) && !strchr(w->cli->args[0], '@')) {
		err = foreign_make(w, NULL, r, owner);
	} else {
		err = known_make(w, &f, owner, r);
	}
	w->volume = NULL;
	found_free(&f);
	return err;
}

static void hints_give(struct work *w, const struct attach_record *r)
{
	const char *as = w->cli->values[OPT_AS];
	if (as && strcmp(as, r->link) != 0)
		on_note(&w->attach, "it was already attached and keeps its existing link");
	const char *by = w->cli->values[OPT_BY];
	if (r->by == ATTACH_BY_KNBD && (!by || strchr(by, ',')))
		on_note(&w->attach, "using the kernel's NBD driver (knbd), through this host's daemon");
	if (r->by == ATTACH_BY_NBD)
		on_note(&w->attach,
			"using the NBD fallback (nbdfuse and a loop device): it is slower, does not grow "
			"with the volume, and fails and must be reattached if the daemon is killed");
}

/* Nothing else can be said of what another host does. */
static void on_alone(const struct cli *cli)
{
	for (int i = 0; i < OPT_COUNT; i++) {
		if (i != OPT_ON && i != OPT_EXCLUSIVE && i != OPT_YES_UNASKED && cli->values[i])
			fail(EXIT_USAGE, "run the command on that host, without --on",
			     "--%s cannot be combined with --on", option_texts[i].name);
	}
}

int attach_run(struct cli *cli)
{
	struct work w;
	struct attach_record r;
	if (cli->values[OPT_ON]) {
		on_alone(cli);
		return attach_on(cli);
	}
	const char *owner = owner_of(cli), *as = cli->values[OPT_AS];
	if (as && !attach_link_is_sane(as))
		fail(EXIT_USAGE, "use letters, digits and ._-@, with / between path components",
		     "--as: \"%s\" is not a valid name", as);
	if (cli->values[OPT_AT] && !cli->values[OPT_BY])
		cli->values[OPT_BY] = "nvme";
	work_begin(&w, cli);
	/* The kernel ties each host id to one NQN, and only a lease gives an attachment an id of its own. */
	if (cli->values[OPT_HOST_NQN] && !lease_of(cli))
		fail(EXIT_USAGE, "", "--host-nqn needs --exclusive or --shared");
	w.attach.host_nqn = cli->values[OPT_HOST_NQN];
	w.attach.is_incoming = cli->values[OPT_INCOMING] != NULL;
	w.attach.is_forced = cli->values[OPT_FORCE_LEASE] != NULL;
	w.attach.until_reboot = cli->values[OPT_UNTIL_REBOOT] != NULL;
	w.attach.is_plaintext = cli->values[OPT_PLAINTEXT] != NULL;
	w.attach.has_given_paths = cli->values[OPT_AT] != NULL;
	struct uuid id;
	int err = is_foreign(cli, &id) ? foreign_make(&w, &id, &r, owner) : volume_make(&w, &r, owner);
	if (err)
		fail_attach(&w, err);
	audit_tell(&w, &r, owner, "/attached");
	hints_give(&w, &r);
	show_attached(&w, &r);
	return work_end(&w, EXIT_DONE);
}

/* ---- listing ---------------------------------------------------------------------------------------------------------- */

static void record_collect(void *ctx, const struct attach_record *r, int err)
{
	struct work *w = ctx;
	const char *ref = w->cli->arg_count ? w->cli->args[0] : NULL;
	struct attach_record now = *r;
	const bool is_name_in_use = !uuid_is_nil(&w->named_id);
	const bool has_name = is_name_in_use && uuid_equal(&r->id, &w->named_id);
	if (ref && !has_name && !is_meant(w, r, ref))
		return;
	const bool is_renamed = !err && w->shows_new_names && name_update(w, &now);
	/* As for a detach, the old name counts while nothing else has it. */
	if (is_renamed && is_name_in_use && !has_name && was_called(r, ref))
		return;
	struct js *o = record_js(w, &now, err ? "unreadable" : attach_state(&w->attach, r));
	if (err)
		on_note(&w->attach, w->attach.why);
	js_push(w->list, o);
}

/* For a table, which has a line an attachment. */
static void owners_join(const struct js *list)
{
	for (size_t i = 0; i < js_length(list); i++) {
		const struct js *owners = js_get(js_at(list, i), "owners");
		struct text joined = {0};
		for (size_t o = 0; o < js_length(owners); o++)
			text_printf(&joined, "%s%s", o ? ", " : "", js_text(js_at(owners, o)));
		js_set_text(js_at(list, i), "owned_by", text_get(&joined));
		text_free(&joined);
	}
}

int attachment_list(struct cli *cli)
{
	static const struct column columns[] = {
		{"VOLUME", "volume", COLUMN_TEXT},   {"LINK", "link", COLUMN_TEXT},
		{"DEVICE", "device", COLUMN_TEXT},   {"BY", "by", COLUMN_TEXT},
		{"STATE", "state", COLUMN_TEXT},     {"READ-ONLY", "read_only", COLUMN_YES},
		{"OWNERS", "owned_by", COLUMN_TEXT}, {"LEASE", "lease", COLUMN_TEXT}};
	struct work w;
	struct answer a = {.body = js_object()};
	if (cli->values[OPT_ALL_NODES] && cli->arg_count)
		fail(EXIT_USAGE, "see 'oxbow volume clients'", "--all cannot be combined with a volume");
	if (cli->values[OPT_ALL_NODES])
		return attachment_list_all(cli);
	work_begin(&w, cli);
	/* Programs ask by UUID, and must not wait for a primary that hangs. */
	const char *ref = cli->arg_count ? cli->args[0] : NULL;
	struct uuid id;
	w.shows_new_names = !cli->values[OPT_OLD_NAMES] && !(ref && uuid_parse(ref, &id) == 0);
	if (w.shows_new_names && ref && *ref != '/' && id_ask(&w, ref, &id))
		w.named_id = id;
	int err = attach_walk(&w.attach, record_collect, &w);
	if (err)
		fail_attach(&w, err);
	js_set(a.body, "attachments", w.list);
	w.list = NULL;
	answer_reprint(&a);
	owners_join(js_get(a.body, "attachments"));
	show_list(cli, &a, "attachments", columns, ARRAY_COUNT(columns));
	answer_free(&a);
	return work_end(&w, EXIT_DONE);
}

/* For udev's rule: the link of a volume or of its partition, or failure. */
int attachment_link(struct cli *cli)
{
	struct work w;
	struct attach_record r;
	struct uuid id;
	if (uuid_parse(cli->args[0], &id))
		fail(EXIT_USAGE, "", "\"%s\" is not a UUID", cli->args[0]);
	const char *number = cli->arg_count > 1 ? cli->args[1] : NULL;
	if (number && (!*number || number[strspn(number, "0123456789")]))
		fail(EXIT_USAGE, "", "\"%s\" is not a partition number", number);
	work_begin(&w, cli);
	char partition[ATTACH_NAME_SIZE];
	const bool has_link = attach_load(&w.attach, &id, &r) == 0 && r.phase != ATTACH_LEAVING &&
			      (!number || attach_partition_link(&w.attach, &r, number, partition));
	if (has_link)
		printf("%s\n", number ? partition : r.link);
	return work_end(&w, has_link ? EXIT_DONE : EXIT_FAILED);
}

/* ---- detach ---------------------------------------------------------------------------------------------------------- */

/* A record keeps the name that its volume had, and another volume may have that now. */
struct name_search {
	struct work *w;
	const char *ref;
	struct uuid by_link; /* of the record whose link has this path; nil: none */
	struct uuid by_name; /* of a record with this name; nil: none */
	unsigned name_count;
};

static void name_compare(void *ctx, const struct attach_record *r, int err)
{
	struct name_search *s = ctx;
	char link[ATTACH_NAME_SIZE * 2];
	snprintf(link, sizeof(link), "%s/%s", s->w->links_dir, r->link);
	if (!err && strcmp(s->ref, link) == 0)
		s->by_link = r->id;
	if (!err && was_called(r, s->ref)) {
		s->by_name = r->id;
		s->name_count++;
	}
}

/* True, with the id of what has the name now, if that overrules the records. */
static bool is_name_overruled(struct work *w, const struct name_search *s, struct uuid *id)
{
	char text[UUID_TEXT_LEN + 1], note[ATTACH_NAME_SIZE * 3];
	struct attach_record r;
	struct uuid own;
	if (!s->name_count || uuid_parse(s->ref, &own) == 0 || !id_ask(w, s->ref, id))
		return false;
	if (attach_load(&w->attach, id, &r) == 0)
		return s->name_count > 1 || !uuid_equal(id, &s->by_name);
	/* A volume that was deleted, or whose pool is closed, has no other name. Only its primary finds a snapshot by its id. */
	uuid_format(&s->by_name, text);
	if (s->name_count == 1 && !strchr(s->ref, '@') && !id_ask(w, text, &own) && !w->is_daemon_silent)
		return false;
	const bool is_named = attach_load(&w->attach, &s->by_name, &r) == 0 && name_update(w, &r);
	snprintf(note, sizeof(note),
		 "what was attached as %s %s%s now and stays attached: to detach it, run 'oxbow detach %s'",
		 s->ref, is_named ? "is called " : "has another name", is_named ? r.volume : "", text);
	on_note(&w->attach, note);
	return true;
}

/* On record; or known to the daemon, and connected by hand. False: nothing of that name can be attached here. */
static bool detached_find(struct work *w, struct uuid *id)
{
	const char *ref = w->cli->args[0];
	struct name_search s = {.w = w, .ref = ref};
	struct attach_record r;
	struct found f;
	int err = attach_walk(&w->attach, name_compare, &s);
	if (err)
		fail_attach(w, err);
	*id = s.by_link;
	if (!uuid_is_nil(id) || is_name_overruled(w, &s, id))
		return true;
	bool known = records_find(w, ref, &r) == 1;
	*id = r.id;
	if (known || uuid_parse(ref, id) == 0 || nvme_nqn_to_volume(ref, id) == 0)
		return true;
	known = volume_ask(w, ref, &f) &&
		uuid_parse(js_path_text(is_snapshot(&f) ? f.snapshot.body : f.volume.body, "id"), id) == 0;
	found_free(&f);
	return known;
}

/* Nothing was on record or connected. True: the daemon has a device of its own for it. `id` may be NULL. */
static bool ublk_explain(struct work *w, const struct uuid *id)
{
	char text[UUID_TEXT_LEN + 1], note[ATTACH_NAME_SIZE * 2];
	const char *ref = id ? uuid_format(id, text) : w->cli->args[0];
	char *linked = *ref == '/' ? realpath(ref, NULL) : NULL;
	struct answer answer;
	const bool has_device = ask_briefly(w, "/v1/ublk/", linked ? linked : ref, &answer) &&
				!is_gone(js_path_text(answer.body, "state"));
	snprintf(note, sizeof(note),
		 "'oxbow ublk attach' attached it: to detach it, run 'oxbow ublk detach %s'",
		 js_path_text(answer.body, "id"));
	if (has_device)
		on_note(&w->attach, note);
	else if (w->is_daemon_silent)
		on_note(&w->attach, "cannot reach oxbowd, which alone knows new names and the devices of "
				    "'oxbow ublk attach': see 'oxbow attachment list'");
	answer_free(&answer);
	free(linked);
	return has_device;
}

static void rename_explain(struct work *w, struct attach_record *r)
{
	char note[ATTACH_NAME_SIZE * 3];
	const char *ref = w->cli->args[0];
	if (!was_called(r, ref) || !name_update(w, r) || was_called(r, ref))
		return;
	snprintf(note, sizeof(note), "what was attached as %s is called %s now", ref, r->volume);
	on_note(&w->attach, note);
}

static void show_detached(struct work *w, const struct attach_record *r, bool has_ublk)
{
	bool stays = r->owner_count > 0;
	const char *outcome = *r->device	    ? "detached"
			      : has_ublk	    ? "stays attached"
			      : w->is_daemon_silent ? "was not found"
						    : "is not attached";
	struct js *o = record_js(w, r, stays || has_ublk ? "attached" : "detached");
	js_set(o, "notes", w->notes);
	w->notes = NULL;
	if (w->cli->json)
		show_js(o);
	else if (!w->cli->quiet && stays)
		printf("%s stays attached: it is still owned by %s\n", w->cli->args[0], r->owners[0]);
	else if (!w->cli->quiet)
		printf("%s %s\n", w->cli->args[0], outcome);
	js_free(o);
}

int detach_run(struct cli *cli)
{
	struct work w;
	struct uuid id;
	struct attach_record r = {0};
	if (cli->values[OPT_ON]) {
		on_alone(cli);
		return detach_on(cli);
	}
	const char *owner = owner_of(cli);
	work_begin(&w, cli);
	const bool is_found = detached_find(&w, &id);
	if (is_found) {
		int err = attach_remove(&w.attach, &id, owner, cli->values[OPT_TAKE_AWAY], &r);
		if (err)
			fail_attach(&w, err);
	}
	rename_explain(&w, &r);
	if (*r.device)
		audit_tell(&w, &r, owner, "/detached");
	show_detached(&w, &r, !*r.device && ublk_explain(&w, is_found ? &id : NULL));
	return work_end(&w, EXIT_DONE);
}

/* ---- reaping --------------------------------------------------------------------------------------------------------- */

static void reaped(struct attach *a, const struct attach_record *r, const char *what, int err)
{
	struct work *w = work_of(a);
	struct attach_record now = *r;
	name_update(w, &now);
	struct js *o = record_js(w, &now, err ? "left" : "done");
	char id[UUID_TEXT_LEN + 1];
	const char *name = *now.volume ? now.volume : uuid_format(&r->id, id);
	js_set_text(o, "what", what);
	js_set_text(o, "message", err ? a->why : NULL);
	js_push(w->list, o);
	if (!w->cli->json && err)
		fprintf(stderr, "oxbow: %s %s: %s\n", name, what, a->why);
	else if (!w->cli->json && !w->cli->quiet)
		printf("%s %s\n", name, what);
}

void attachment_follow_begin(struct cli *cli)
{
	struct work w;
	work_begin(&w, cli);
	if (attach_follow_begin(&w.attach))
		fprintf(stderr, "volumes will be connected to every node: %s\n", w.attach.why);
	work_end(&w, EXIT_DONE);
}

bool attachment_is_followed(struct cli *cli)
{
	struct work w;
	work_begin(&w, cli);
	const bool is_followed = attach_is_followed(&w.attach);
	work_end(&w, EXIT_DONE);
	return is_followed;
}

/* systemd's last step is to end all processes. It would wait for minutes for one that is in a read, so each device is looked at once more. */
static volatile sig_atomic_t is_shutdown_ending;

static void on_shutdown_end(int signal_number)
{
	(void)signal_number;
	is_shutdown_ending = 1;
}

/* Each device gets a process, so that their waits do not add up. */
static void shutdown_watch(void *ctx, const struct attach_record *r, int err)
{
	struct work *w = ctx;
	const char *wait = w->cli->values[OPT_HANG_S];
	const unsigned wait_s = wait ? (unsigned)duration_value(wait, "--wait", 3600, NS_PER_S) : HANG_WAIT_S;
	if (!wait_s)
		fail(EXIT_USAGE, "", "--wait must be at least 1 s");
	const pid_t child = err ? 1 : fork();
	if (child < 0)
		show_remark(w->cli, "oxbow: cannot watch %s: %s", r->volume, strerror(errno));
	if (child)
		return;
	sigaction(SIGTERM, &(struct sigaction){.sa_handler = on_shutdown_end}, NULL);
	signal(SIGHUP, SIG_IGN);
	/* The record is not read again, because its file system may be unmounted first. */
	for (bool is_last = false; !is_last;) {
		is_last = is_shutdown_ending;
		if (attach_hang_end(&w->attach, r, is_last ? 1000 : wait_s * 1000))
			break;
		if (!is_shutdown_ending)
			sleep(1);
	}
	_exit(EXIT_DONE);
}

int attachment_shutdown(struct cli *cli)
{
	struct work w;
	work_begin(&w, cli);
	int err = attach_walk(&w.attach, shutdown_watch, &w);
	if (err)
		fail_attach(&w, err);
	while (wait(NULL) > 0)
		;
	return work_end(&w, EXIT_DONE);
}

int attachment_reap(struct cli *cli)
{
	struct work w;
	work_begin(&w, cli);
	int left =
		cli->values[OPT_PATHS_ONLY] ? attach_paths_update(&w.attach) : attach_reap(&w.attach, reaped);
	if (left < 0)
		fail_attach(&w, left);
	if (cli->json) {
		struct js *o = js_object();
		js_set(o, "reaped", w.list);
		js_set_u64(o, "left", (uint64_t)left);
		show_js(o);
		js_free(o);
		w.list = NULL;
	}
	return work_end(&w, left ? EXIT_FAILED : EXIT_DONE);
}
