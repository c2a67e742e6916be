/* attach.c: what is done in which order, so that a kill between any two steps leaves something that the next one understands. */
#include "host/attach/attach_impl.h"

#include "base/lease_token.h"
#include "host/host_links.h"

#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#define ANSWER_TIMEOUT_MS 15000
#define LAST_LOOK_MS	  2000
#define UDEV_TIMEOUT_MS	  10000

typedef void (*told_fn)(struct attach *a, const struct attach_record *r, const char *what, int err);

static const struct attach_way *way_of(const struct attach *a, const struct attach_record *r)
{
	return r->by == ATTACH_BY_NVME	? &attach_way_nvme
	       : r->by == ATTACH_BY_NBD ? &attach_way_nbd
					: a->ublk;
}

static int look(struct attach *a, const struct attach_record *r, struct attach_device *out)
{
	const struct attach_way *way = way_of(a, r);
	*out = (struct attach_device){0};
	return way ? way->look(a, r, out)
		   : attach_why(a, OXE_UNSUPPORTED, "", "%s is attached through %s", r->volume,
				attach_by_name(r->by));
}

int attach_device_wait(struct attach *a, const struct attach_record *r)
{
	const struct deadline end = deadline_in(ANSWER_TIMEOUT_MS);
	struct attach_device d;
	int err;
	while ((err = look(a, r, &d)) == OXE_NOENT && deadline_wait(&end))
		;
	return err;
}

bool attach_is_revoked(struct attach *a, const struct attach_record *r)
{
	struct uuid token;
	struct nvme_found f;
	if (uuid_parse(r->lease_token, &token) == 0)
		return a->leases->is_revoked(a, r, &token);
	if (r->by != ATTACH_BY_NVME || !a->leases)
		return false;
	nvme_find(a, &r->id, &f);
	return lease_token_is_unleased(&f.token) && a->leases->is_revoked(a, r, &f.token);
}

/* ---- links ----------------------------------------------------------------------------------------------------------- */

static void link_path(const struct attach *a, const char *link, char path[ATTACH_PATH_SIZE])
{
	path_format(path, "%s/%s", a->links_dir, link);
}

/* Where it is made before it is renamed to its place; no link's name begins with a dot. */
static void link_beside(const struct attach *a, const char *link, char path[ATTACH_PATH_SIZE])
{
	const char *slash = strrchr(link, '/'), *name = slash ? slash + 1 : link;
	path_format(path, "%s/%.*s.%s", a->links_dir, (int)(name - link), link, name);
}

static bool same_device(const char *path, const char *device)
{
	struct stat one, other;
	return stat(path, &one) == 0 && stat(device, &other) == 0 && S_ISBLK(one.st_mode) &&
	       one.st_rdev == other.st_rdev;
}

/* A link of the kind that is made here: another kind of thing is somebody's. */
static bool is_link_to_device(const char *path)
{
	static const char *const kinds[] = {"nvme", "ublkb", "nbd", "loop"};
	char target[ATTACH_PATH_SIZE];
	ssize_t n = readlink(path, target, sizeof(target) - 1);
	if (n <= 0)
		return false;
	target[n] = '\0';
	const char *name = strrchr(target, '/') ? strrchr(target, '/') + 1 : target;
	for (size_t i = 0; i < ARRAY_COUNT(kinds); i++) {
		if (strncmp(name, kinds[i], strlen(kinds[i])) == 0)
			return true;
	}
	return false;
}

/* Made by the daemon, for a device that is still there. */
static bool is_link_of_daemon(const char *path)
{
	char target[32] = "";
	return readlink(path, target, sizeof(target) - 1) > 0 && host_link_is_of_daemon(target) &&
	       access(path, F_OK) == 0;
}

/* udev has done with the device, and with it with its links, when it has noted it and has nothing else to do: what it has noted
 * may be of an earlier device of the same number. False: it does not run here. */
static bool udev_wait(const struct attach_record *r, const char *link)
{
	char noted[ATTACH_PATH_SIZE];
	struct stat st;
	if (r->by != ATTACH_BY_NVME || access("/run/udev/control", F_OK) != 0 || stat(r->device, &st) != 0)
		return false;
	path_format(noted, "/run/udev/data/b%u:%u", major(st.st_rdev), minor(st.st_rdev));
	struct deadline end = deadline_in(UDEV_TIMEOUT_MS);
	while (!same_device(link, r->device) &&
	       (access(noted, F_OK) != 0 || access("/run/udev/queue", F_OK) == 0) && deadline_wait(&end))
		;
	return true;
}

/* Made beside and renamed over, so that it is never missing. The name was free when it was recorded, so the record has the older
 * claim: after a reboot the daemon may have been quicker, with a volume that was given the name since. */
static int link_make(struct attach *a, const struct attach_record *r)
{
	char path[ATTACH_PATH_SIZE], beside[ATTACH_PATH_SIZE], target[ATTACH_PATH_SIZE];
	struct stat st;
	link_path(a, r->link, path);
	bool has_udev = udev_wait(r, path);
	const bool is_right = same_device(path, r->device), is_of_daemon = is_link_of_daemon(path);
	if (is_right && !is_of_daemon)
		return 0;
	if (lstat(path, &st) == 0 && !is_link_to_device(path))
		return attach_why(a, OXE_EXISTS, "choose another name with --as NAME",
				  "%s exists and is not a link to a device", path);
	link_beside(a, r->link, beside);
	unlink(beside);
	if (host_link_is_of_daemon(r->device))
		path_format(target, LINK_TARGET_OF_ATTACH "%s", r->device + strlen(LINK_TARGET_OF_DAEMON));
	else
		path_format(target, "%s", r->device);
	if (host_link_make(target, beside) != 0 || rename(beside, path) != 0)
		return attach_why(a, err_from_errno(errno), "", "cannot create link %s: %m", path);
	if (is_of_daemon && !is_right)
		attach_note(a, "%s led to another device, and now leads to %s", path, r->device);
	if (r->by == ATTACH_BY_NVME)
		attach_note(a, "%s, so this command created %s",
			    has_udev ? "udev did not create the link (is 60-oxbow.rules installed?)"
				     : "udev is not running",
			    path);
	return 0;
}

static void link_remove(struct attach *a, const struct attach_record *r)
{
	char path[ATTACH_PATH_SIZE];
	struct stat st;
	link_beside(a, r->link, path);
	if (is_link_to_device(path))
		unlink(path);
	link_path(a, r->link, path);
	if (is_link_to_device(path) && (stat(path, &st) != 0 || same_device(path, r->device)))
		unlink(path);
	host_link_folders_remove(a->links_dir, path);
}

struct link_search {
	const struct attach_record *mine;
	bool is_taken;
};

static void link_compare(void *ctx, const struct attach_record *r, int err)
{
	struct link_search *s = ctx;
	if (!err && strcmp(r->link, s->mine->link) == 0 && !uuid_equal(&r->id, &s->mine->id))
		s->is_taken = true;
}

/* By another volume's record. */
static bool link_is_taken(struct attach *a, const struct attach_record *r)
{
	struct link_search s = {.mine = r};
	return attach_walk(a, link_compare, &s) == 0 && s.is_taken;
}

/* udev links the partitions of NAME as NAME-partN, which is a valid name for a volume too. */
static bool is_partition(const struct attach *a, const char *path)
{
	char attribute[ATTACH_PATH_SIZE];
	struct stat st;
	if (stat(path, &st) != 0 || !S_ISBLK(st.st_mode))
		return false;
	path_format(attribute, "%s/dev/block/%u:%u/partition", a->sys, major(st.st_rdev), minor(st.st_rdev));
	return access(attribute, F_OK) == 0;
}

/* For a partition, or by the daemon for another volume's device. No record here tells of those. */
static bool link_is_in_use(struct attach *a, const struct attach_record *r, const char *path)
{
	struct attach_device d = {0};
	if (!is_link_of_daemon(path))
		return is_partition(a, path);
	return !(a->ublk && a->ublk->look(a, r, &d) == 0 && same_device(path, d.path));
}

bool attach_partition_link(struct attach *a, const struct attach_record *r, const char *number,
			   char link[ATTACH_NAME_SIZE])
{
	struct attach_record partition = {.id = r->id};
	char path[ATTACH_PATH_SIZE];
	if (snprintf(link, ATTACH_NAME_SIZE, "%s-part%s", r->link, number) >= ATTACH_NAME_SIZE)
		return false;
	snprintf(partition.link, sizeof(partition.link), "%s", link);
	link_path(a, link, path);
	return !link_is_taken(a, &partition) && !is_link_of_daemon(path);
}

/* Is it the volume's own name, or one that was made up for it? */
static bool is_own_name(const struct attach_record *r)
{
	const char *slash = strchr(r->volume, '/');
	return slash && strcmp(slash + 1, r->link) == 0;
}

/* Where the volume's own name is a directory or another volume's, its whole name. */
static int link_choose(struct attach *a, struct attach_record *r)
{
	char path[ATTACH_PATH_SIZE], asked[ATTACH_NAME_SIZE];
	struct stat st;
	memcpy(asked, r->link, sizeof(asked));
	for (unsigned i = 0; i < 2; i++) {
		link_path(a, r->link, path);
		bool is_directory = lstat(path, &st) == 0 && S_ISDIR(st.st_mode);
		if (!is_directory && !link_is_taken(a, r) && !link_is_in_use(a, r, path))
			return 0;
		if (!is_own_name(r) || !attach_link_is_sane(r->volume))
			break;
		snprintf(r->link, sizeof(r->link), "%s", r->volume);
	}
	return attach_why(a, OXE_EXISTS, "choose another name with --as NAME",
			  "%s/%s belongs to another volume", a->links_dir, asked);
}

/* ---- making ---------------------------------------------------------------------------------------------------------- */

/* The device answers, where its users will ask it. */
static int answers(struct attach *a, const struct attach_record *r, const struct attach_device *d)
{
	int fd, err = hold_open(d->probe, O_RDONLY | O_DIRECT, true, ANSWER_TIMEOUT_MS, &fd);
	if (fd >= 0)
		close(fd);
	if (err == OXE_TIMEOUT)
		return attach_why(
			a, err,
			"I/O resumes when its daemon is back; the device is not removed automatically",
			"%s is attached as %s, which is not responding", r->volume, d->path);
	return err ? attach_why(a, err, "", "%s is attached as %s, which returns errors: %s", r->volume,
				d->path, err_text(err))
		   : 0;
}

/* What is there and broken (nbdfuse has lost its daemon) is made anew, if nobody has it open. Then there is none: OXE_NOENT. */
static int broken_remove(struct attach *a, const struct attach_record *r, const struct attach_device *d)
{
	char held[sizeof(a->why)];
	int claim, err = hold_claim(a, d->path, &claim);
	if (err) {
		memcpy(held, a->why, sizeof(held));
		return attach_why(a, err, "unmount it, or remove it anyway with 'oxbow detach --force'",
				  "%s lost its daemon and no longer works; %s", r->volume, held);
	}
	attach_note(a, "%s lost its daemon and is being recreated", d->path);
	err = way_of(a, r)->unmake(a, r, claim, false);
	return err ? err : OXE_NOENT;
}

static int device_ensure(struct attach *a, struct attach_record *r)
{
	struct attach_device d;
	int err = look(a, r, &d);
	if (!err && way_of(a, r)->adopt)
		way_of(a, r)->adopt(a, r);
	if (!err)
		err = answers(a, r, &d);
	/* By the other ways what fails now may come back by itself. */
	if (err && err != OXE_TIMEOUT && *d.path && r->by == ATTACH_BY_NBD)
		err = broken_remove(a, r, &d);
	if (err == OXE_NOENT) {
		err = way_of(a, r)->make(a, r);
		if (!err)
			err = look(a, r, &d);
		if (!err)
			err = answers(a, r, &d);
	}
	if (!err)
		snprintf(r->device, sizeof(r->device), "%s", d.path);
	return err;
}

/* "run 'oxbow detach UUID' first", and the like: the recorded name may be another volume's by now. Valid until the next call. */
static const char *detach_hint(const char *before, const struct attach_record *r, const char *after)
{
	static char hint[ATTACH_NAME_SIZE + 128];
	char id[UUID_TEXT_LEN + 1];
	snprintf(hint, sizeof(hint), "%s 'oxbow detach %s%s", before, uuid_format(&r->id, id), after);
	return hint;
}

/* I/O that a device queued under one token must never be sent under another, so the old device goes first. */
static int old_device_remove(struct attach *a, const struct attach_record *r)
{
	char held[sizeof(a->why)];
	struct attach_device d;
	int claim = -1, err = look(a, r, &d);
	if (err && err != OXE_NOENT && err != OXE_FAILED)
		return err;
	if (*d.path && hold_claim(a, d.path, &claim)) {
		memcpy(held, a->why, sizeof(held));
		return attach_why(
			a, OXE_REVOKED,
			detach_hint("unmount it or run", r, " --force', then attach it again"),
			"this host's lease on %s was revoked, and its old device is still in use: %s",
			r->volume, held);
	}
	link_remove(a, r);
	return way_of(a, r)->unmake(a, r, claim, false);
}

static int lease_ensure(struct attach *a, struct attach_record *r)
{
	bool is_in_doubt = false;
	/* Only a revocation matters here. If the daemon cannot be asked, whoever serves the volume checks the token. But a guest that is about
	 * to move here must not be told that a lease is good when that is not known. */
	int err = *r->lease_token ? a->leases->acquire(a, r, &is_in_doubt) : OXE_REVOKED;
	if (err != OXE_REVOKED)
		return a->is_incoming || a->is_forced ? err : 0;
	err = *r->lease_token ? old_device_remove(a, r) : 0;
	/* Or this host would stay listed as cut off. On a clone of the holder's machine, the claim is still the holder's. */
	if (!err && *r->lease_token && attach_is_revoked(a, r))
		err = a->leases->release(a, r);
	if (err)
		return err;
	bool was_asked = *r->lease_claim && !*r->lease_token;
	r->lease_token[0] = '\0';
	if (!was_asked)
		err = attach_uuid_new(a, r->lease_claim);
	if (!err)
		err = state_save(a, r);
	if (!err)
		err = a->leases->acquire(a, r, &is_in_doubt);
	if (err && !is_in_doubt && !was_asked)
		r->lease_claim[0] = '\0';
	return err ? err : state_save(a, r);
}

/* Is there anything of this kind that belongs to the volume? What the daemon has by ublk is on a record of its own. */
static bool is_stray(struct attach *a, const struct attach_record *r)
{
	struct nvme_found f;
	nvme_find(a, &r->id, &f);
	return r->by == ATTACH_BY_NVME ? f.controller_count > 0 : nbd_is_there(a, &r->id);
}

/* For a record that names no lease. A device that is there keeps its token, and so does one that the daemon makes again by itself. */
static int usual_lease_take(struct attach *a, struct attach_record *r)
{
	struct attach_device d;
	const bool was_made = r->phase == ATTACH_MADE;
	if (r->read_only || !a->leases || !a->leases->usual ||
	    (attach_is_by_daemon(r->by) ? was_made || look(a, r, &d) == 0 : is_stray(a, r)))
		return 0;
	r->lease = a->leases->usual(a, r);
	const int err = r->lease ? lease_ensure(a, r) : 0;
	if (!err || !was_made || *r->lease_claim)
		return err;
	/* Two hosts may have shared the volume without leases. Whether this one may go on is for its primary to say. */
	r->lease = ATTACH_LEASE_NONE;
	return state_save(a, r) ?: strcmp(a->reason, "LeaseHeld") == 0 ? err : 0;
}

/* From a record on disk to a device that answers and a link to it. */
static int bring_up(struct attach *a, struct attach_record *r)
{
	int err = r->lease ? lease_ensure(a, r) : usual_lease_take(a, r);
	if (!err) {
		guest_mark_before(a, r);
		err = device_ensure(a, r);
		guest_mark_after(a, r, !err);
	}
	if (!err)
		err = link_make(a, r);
	if (err)
		return err;
	r->phase = ATTACH_MADE;
	return state_save(a, r);
}

static int take_down(struct attach *a, struct attach_record *r, bool force)
{
	struct attach_device d;
	/* A forced detach ends the device's I/O even if the daemon is dead or stuck. */
	int claim = -1, err = force && r->by == ATTACH_BY_KNBD ? knbd_look(a, r, &d) : look(a, r, &d);
	if (err && err != OXE_NOENT && err != OXE_FAILED)
		return err;
	if (*d.path)
		snprintf(r->device, sizeof(r->device), "%s", d.path);
	err = *d.path ? hold_claim(a, d.path, &claim) : 0;
	if (err && !force)
		return err;
	r->phase = ATTACH_LEAVING;
	err = r->owner_count ? state_save(a, r) : 0; /* without owners: there was no record */
	if (err) {
		if (claim >= 0)
			close(claim);
		return err;
	}
	link_remove(a, r);
	err = way_of(a, r)->unmake(a, r, claim, force);
	if (!err)
		guest_marks_remove(a, r);
	if (!err && *r->lease_claim && (err = a->leases->release(a, r)) != 0) {
		char because[sizeof(a->why)];
		memcpy(because, a->why, sizeof(because));
		return attach_why(a, err, detach_hint("run", r, "' again, or 'oxbow attachment reap'"),
				  "the device of %s was removed, but its lease was not released: %s",
				  r->volume, because);
	}
	if (!err && a->listing && (err = a->listing->take_back(a, r)) != 0) {
		char because[sizeof(a->why)];
		memcpy(because, a->why, sizeof(because));
		return attach_why(
			a, err, detach_hint("run", r, "' again, or 'oxbow attachment reap'"),
			"the device of %s was removed, but this host is still on its access list: %s",
			r->volume, because);
	}
	return err ? err : state_remove(a, &r->id);
}

/* Nobody was told of it: so it goes, and the first reason stays the reason. */
static void undo(struct attach *a, struct attach_record *r)
{
	const struct attach failed = *a;
	if (take_down(a, r, false))
		attach_note(a, "cannot undo the partial attachment (%s): retry with 'oxbow attachment reap'",
			    a->why);
	*a = failed;
}

/* From here on the name of the link is this volume's. */
static int intend(struct attach *a, struct attach_record *r, const char *owner)
{
	int lock, err = state_lock(a, NULL, &lock);
	if (err)
		return err;
	err = link_choose(a, r);
	if (!err && r->by == ATTACH_BY_NVME)
		err = nvme_identity(a, r);
	r->phase = ATTACH_INTENDED;
	r->owner_count = 0;
	if (!err && attach_owner_add(r, owner))
		err = attach_why(a, OXE_TOOBIG, "", "too many owners");
	if (!err)
		err = state_save(a, r);
	close(lock);
	return err;
}

static int make_new(struct attach *a, struct attach_record *r, const char *owner)
{
	struct attach_device d;
	/* Checked before there is a record, whose undoing would remove a device that somebody else made. */
	const bool has_device = attach_is_by_daemon(r->by) && look(a, r, &d) == 0;
	if (has_device && attach_knbd_is_of(a, d.path, &r->id) != (r->by == ATTACH_BY_KNBD))
		return attach_why(a, OXE_EXISTS, "run 'oxbow ublk detach' first",
				  "%s already has a device of another transport on this host: %s", r->volume,
				  d.path);
	if (r->lease && (attach_is_by_daemon(r->by) ? has_device : is_stray(a, r)))
		return attach_why(a, OXE_EXISTS, detach_hint("run", r, "' or 'oxbow ublk detach' first"),
				  "%s already has a device on this host, without this lease", r->volume);
	int err = intend(a, r, owner);
	if (err)
		return err;
	err = bring_up(a, r);
	if (err)
		undo(a, r);
	return err;
}

/* On record already: what it says counts. */
static int make_again(struct attach *a, struct attach_record *r, const struct attach_record *have,
		      const char *owner, bool any_way)
{
	char boot_id[sizeof(r->boot_id)];
	bool was_made = have->phase == ATTACH_MADE;
	if (!any_way && have->by != r->by)
		return attach_why(a, OXE_EXISTS, detach_hint("run", have, "' first"),
				  "%s is already attached through %s", have->volume,
				  attach_by_name(have->by));
	if (r->lease && have->lease != r->lease)
		return attach_why(a, OXE_EXISTS, detach_hint("run", have, "' first"),
				  "%s is already attached without --%s", have->volume,
				  attach_lease_name(r->lease));
	const size_t guest_len = strlen(ATTACH_GUEST_OWNER);
	for (unsigned i = 0; strncmp(owner, ATTACH_GUEST_OWNER, guest_len) != 0 && i < have->owner_count; i++)
		if (strncmp(have->owners[i], ATTACH_GUEST_OWNER, guest_len) == 0)
			return attach_why(a, OXE_BUSY, "shut the guest down first, or attach a snapshot",
					  "%s is a disk of guest %s, which runs on this host", have->volume,
					  have->owners[i] + guest_len);
	char given[sizeof(r->at)], at[ATTACH_NAME_SIZE];
	memcpy(boot_id, r->boot_id, sizeof(boot_id));
	memcpy(given, r->at, sizeof(given));
	*r = *have;
	/* Every node that the host knows may have been replaced while it was not following. */
	for (const char *list = given;
	     a->has_given_paths && r->by == ATTACH_BY_NVME && paths_next(&list, at);)
		attach_path_add(r->at, at);
	if (*have->boot_id) /* else somebody wants it to stay */
		memcpy(r->boot_id, boot_id, sizeof(boot_id));
	if (!way_of(a, r))
		return attach_why(a, OXE_UNSUPPORTED, "", "%s is attached through %s", r->volume,
				  attach_by_name(r->by));
	if (attach_owner_add(r, owner))
		return attach_why(a, OXE_TOOBIG, "list them with 'oxbow attachment list'",
				  "%s already has %d owners", r->volume, ATTACH_OWNERS_MAX);
	int err = bring_up(a, r);
	if (err && !was_made)
		undo(a, r);
	return err;
}

/* Of what is half made nobody was told: it is gone on with only where it is what is wanted now. */
static bool is_obsolete(const struct attach_record *have, const struct attach_record *wanted)
{
	return have->phase == ATTACH_LEAVING ||
	       (have->phase == ATTACH_INTENDED &&
		(have->by != wanted->by || (wanted->lease && have->lease != wanted->lease) ||
		 strcmp(have->at, wanted->at) != 0));
}

static int make_locked(struct attach *a, struct attach_record *r, const char *owner, bool any_way)
{
	struct attach_record have;
	int err = attach_load(a, &r->id, &have);
	if (!err && is_obsolete(&have, r)) {
		err = take_down(a, &have, false);
		if (!err)
			err = OXE_NOENT;
	}
	if (err && err != OXE_NOENT)
		return err;
	const bool is_new = err;
	const char *paths = a->has_given_paths ? r->at : a->daemon_paths;
	uint32_t stamp = a->has_given_paths ? 0 : a->daemon_stamp;
	err = r->by == ATTACH_BY_NVME && (is_new || have.by == r->by) ? nvme_asker_identity(a, r) : 0;
	if (!err && paths && (stamp || a->has_given_paths))
		err = attach_cluster_check(a, r, is_new ? NULL : &have, paths, &stamp);
	if (!err)
		err = is_new ? make_new(a, r, owner) : make_again(a, r, &have, owner, any_way);
	return err ? err : stamp_note(a, &r->id, stamp);
}

int attach_make(struct attach *a, struct attach_record *r, const char *owner, bool any_way)
{
	int lock, err = state_lock(a, &r->id, &lock);
	if (err)
		return err;
	snprintf(r->boot_id, sizeof(r->boot_id), "%s", a->until_reboot ? a->boot_id : "");
	a->is_by_user = strcmp(owner, ATTACH_KEEPER_OWNER) != 0;
	err = make_locked(a, r, owner, any_way);
	close(lock);
	return err;
}

/* ---- taking away ----------------------------------------------------------------------------------------------------- */

/* On no record, and yet there: connected by hand, or the record was lost; or a record that was never finished. `r` is the last
 * that was looked at. */
static int strays_remove(struct attach *a, const struct uuid *id, bool force, struct attach_record *r,
			 told_fn told)
{
	static const enum attach_by ways[] = {ATTACH_BY_NBD, ATTACH_BY_NVME};
	char name[UUID_TEXT_LEN + 1];
	int err = 0;
	for (size_t i = 0; i < ARRAY_COUNT(ways) && !err; i++) {
		memset(r, 0, sizeof(*r));
		r->id = *id;
		r->by = ways[i];
		snprintf(r->volume, sizeof(r->volume), "%s", uuid_format(id, name));
		if (!is_stray(a, r))
			continue;
		err = take_down(a, r, force);
		if (told)
			told(a, r, "had no owner: removed", err);
	}
	return err ? err : state_remove(a, id);
}

static int remove_locked(struct attach *a, const struct uuid *id, const char *owner, bool force,
			 struct attach_record *r)
{
	int err = attach_load(a, id, r);
	if (err == OXE_NOENT)
		return strays_remove(a, id, force, r, NULL);
	if (err)
		return err;
	struct attach_record left = *r;
	attach_owner_remove(&left, owner);
	if (left.owner_count && r->phase == ATTACH_MADE) {
		*r = left;
		return state_save(a, r);
	}
	err = take_down(a, r, force);
	if (!err)
		r->owner_count = 0;
	return err;
}

int attach_remove(struct attach *a, const struct uuid *id, const char *owner, bool force,
		  struct attach_record *r)
{
	int lock, err = state_lock(a, id, &lock);
	if (err)
		return err;
	err = remove_locked(a, id, owner, force, r);
	close(lock);
	return err;
}

/* ---- reaping --------------------------------------------------------------------------------------------------------- */

struct ids {
	struct uuid *list;
	size_t count;
};

static void id_add(void *ctx, const struct uuid *id)
{
	struct ids *ids = ctx;
	for (size_t i = 0; i < ids->count; i++) {
		if (uuid_equal(&ids->list[i], id))
			return;
	}
	ids->list = mem_realloc(ids->list, (ids->count + 1) * sizeof(*ids->list));
	ids->list[ids->count++] = *id;
}

/* Everything this could be about: records, half-written records, mounts and loop devices of ours, connections to volumes. */
static int ids_collect(struct attach *a, struct ids *ids)
{
	static const char mount_prefix[] = "mnt-";
	DIR *dir = opendir(a->state_dir);
	struct dirent *e;
	struct uuid id;
	if (!dir && errno != ENOENT)
		return attach_why(a, err_from_errno(errno), "run it as root", "cannot read %s: %m",
				  a->state_dir);
	while (dir && (e = readdir(dir))) {
		char name[UUID_TEXT_LEN + 1];
		const char *text = e->d_name;
		text += strncmp(text, mount_prefix, strlen(mount_prefix)) == 0 ? strlen(mount_prefix) : 0;
		snprintf(name, sizeof(name), "%s", text);
		if (uuid_parse(name, &id) == 0)
			id_add(ids, &id);
	}
	if (dir)
		closedir(dir);
	nvme_walk(a, id_add, ids);
	nbd_walk(a, id_add, ids);
	return 0;
}

/* What is in use is left until it is not, and that is as it should be. */
static unsigned is_failure(int err)
{
	return err && err != OXE_BUSY;
}

/* It is there; the ways to it may be others than those on record. */
static int made_keep(struct attach *a, struct attach_record *r)
{
	char at[sizeof(r->at)];
	memcpy(at, r->at, sizeof(at));
	if (way_of(a, r)->adopt)
		way_of(a, r)->adopt(a, r);
	guest_mark_after(a, r, true); /* it may have been attached without the mark */
	int err = link_make(a, r);
	return err || strcmp(at, r->at) == 0 ? err : state_save(a, r);
}

static unsigned record_reap(struct attach *a, struct attach_record *r, told_fn told)
{
	bool is_over = *r->boot_id && *a->boot_id && strcmp(r->boot_id, a->boot_id) != 0;
	const char *what = is_over			 ? "was set to end at reboot: removed"
			   : r->phase == ATTACH_INTENDED ? "was partly attached: undone"
							 : "was being detached: removed";
	struct attach_device d;
	int err;
	if (r->phase != ATTACH_MADE || is_over) {
		err = take_down(a, r, false);
		if (err == OXE_BUSY && r->phase == ATTACH_INTENDED && bring_up(a, r) == 0)
			told(a, r, "was partly attached and is in use: completed", 0);
		else
			told(a, r, what, err);
		return is_failure(err);
	}
	if (attach_is_revoked(a, r)) { /* taking the volume back is a person's decision */
		const bool is_disconnected = nvme_revoked_disconnect(a, r);
		told(a, r, is_disconnected ? "disconnected" : "left unchanged",
		     attach_why(a, OXE_BUSY, "", "%s: detach it, or attach it again",
				r->lease ? "its lease was revoked"
					 : "another host has had an exclusive lease"));
		return 0;
	}
	int seen = look(a, r, &d);
	if (seen == 0 && strcmp(d.path, r->device) == 0)
		err = made_keep(a, r);
	else
		err = bring_up(a, r);
	if (err)
		told(a, r, seen ? "could not be attached again" : "could not be checked", err);
	else if (seen)
		told(a, r, seen == OXE_NOENT ? "was missing: attached again" : "had failed: attached again",
		     0);
	return is_failure(err);
}

static unsigned reap_one(struct attach *a, const struct uuid *id, told_fn told)
{
	struct attach_record r = {.id = *id};
	int lock, err = state_lock(a, id, &lock);
	unsigned left = 1;
	if (err) {
		told(a, &r, "", err);
		return 1;
	}
	err = attach_load(a, id, &r);
	if (err == OXE_NOENT)
		left = is_failure(strays_remove(a, id, false, &r, told));
	else if (err)
		told(a, &r, "", err);
	else
		left = record_reap(a, &r, told);
	close(lock);
	return left;
}

static void paths_update_one(struct attach *a, const struct uuid *id)
{
	struct attach_record r;
	struct attach_device d;
	int lock;
	if (state_lock(a, id, &lock))
		return;
	bool is_due = attach_load(a, id, &r) == 0 && r.by == ATTACH_BY_NVME && r.phase == ATTACH_MADE &&
		      look(a, &r, &d) == 0 && strcmp(d.path, r.device) == 0;
	if (is_due && !nvme_revoked_disconnect(a, &r) && made_keep(a, &r))
		attach_note(a, "%s", a->why);
	close(lock);
}

int attach_paths_update(struct attach *a)
{
	struct ids ids = {0};
	int err = ids_collect(a, &ids);
	for (size_t i = 0; i < ids.count && !err; i++)
		paths_update_one(a, &ids.list[i]);
	free(ids.list);
	return err;
}

int attach_reap(struct attach *a, told_fn told)
{
	struct ids ids = {0};
	unsigned left = 0;
	int err = ids_collect(a, &ids);
	for (size_t i = 0; i < ids.count && !err; i++)
		left += reap_one(a, &ids.list[i], told);
	free(ids.list);
	return err ? err : (int)left;
}

/* ---- shutting down --------------------------------------------------------------------------------------------------- */

bool attach_hang_end(struct attach *a, const struct attach_record *r, unsigned timeout_ms)
{
	/* The daemon may be dead or stuck, and the kernel can do both steps for a knbd device. */
	const bool is_knbd = r->by == ATTACH_BY_KNBD;
	struct attach_device d;
	int fd = -1, err = is_knbd ? knbd_look(a, r, &d) : look(a, r, &d);
	if (!err)
		err = hold_open(d.probe, O_RDONLY | O_DIRECT, true, timeout_ms, &fd);
	if (err == OXE_TIMEOUT && *d.path) /* a signal ends the wait too */
		err = hold_open(d.probe, O_RDONLY | O_DIRECT, true, LAST_LOOK_MS, &fd);
	if (fd >= 0)
		close(fd);
	if (err != OXE_TIMEOUT || !*d.path)
		return false;
	/* Without the volume's lock, whose holder may be waiting for this device. */
	attach_note(a, "%s does not respond, so %s is disconnected; any unwritten data is lost", r->volume,
		    d.path);
	if ((is_knbd ? attach_knbd_disconnect(a, r) : way_of(a, r)->unmake(a, r, -1, true)) == 0)
		return true;
	attach_note(a, "%s", a->why);
	return false;
}

/* ---- telling --------------------------------------------------------------------------------------------------------- */

const char *attach_state(struct attach *a, const struct attach_record *r)
{
	struct attach_device d;
	if (r->phase != ATTACH_MADE)
		return r->phase == ATTACH_INTENDED ? "half made" : "leaving";
	if (attach_is_revoked(a, r))
		return "revoked";
	return way_of(a, r) && look(a, r, &d) == 0 ? "attached" : "gone";
}
