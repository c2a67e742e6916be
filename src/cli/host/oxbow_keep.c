/*
 * oxbow_keep.c: `oxbow attachment keep`: this host has the disks that are wanted for it, until it is told otherwise.
 *
 *     wanted        the daemon says (control/node/node_attachments.h), and answers anew when that changes
 *     there         this host's records say, by `oxbow attachment list`, looked at again and again: never what this process remembers
 *     done          by `oxbow attach` and `oxbow detach` under the owner "cluster", each a process of its own (oxbow_run.h)
 *
 *                     not ours      ours, and not there      ours, and there
 *         wanted      attach        attach                   -
 *         not wanted  -             detach                   detach
 *
 * One that fails is tried again after 1, 2, 4 ... 60 s, and holds up no other. While the daemon is away, or does not know what is wanted, nothing is
 * changed. Killed at any moment, the records say how far it was, and the next one goes on.
 *
 * With --paths-only it attaches and detaches nothing, and only keeps NVMe paths current. That needs no daemon on this host.
 */
#include "host/attach/attach.h"
#include "oxbow_run.h"
#include "cli/oxbow_verbs.h"

#include "base/htab.h"
#include "base/list.h"

#include <stdio.h>
#include <unistd.h>

#define RUNS_MAX     32u	     /* at once */
#define LOOK_NS	     (10 * NS_PER_S) /* a disk may go without anybody's word; */
#define LOOK_SHARE   30u	     /* with many of them it is looked more seldom: a thirtieth of the time */
#define RETRY_MIN_NS NS_PER_S
#define RETRY_MAX_NS (60 * NS_PER_S)
#define PATHS_LOOK_S 1u
#define PATHS_NS     (30 * NS_PER_S) /* paths are updated at least this often: one may have failed to connect */
#define WORKING_MS   1000
#define FOLLOW_S     5u /* between the rounds of --paths-only */

/* What this host has on record of one. */
struct have {
	bool is_there, is_ours, is_attached;
	char by[8], device[64], link[320], owners[320];
};

struct disk {
	struct list link;
	struct hnode by_id;
	struct uuid id;
	char name[128]; /* of the volume, for people */
	bool is_wanted, was_wanted, is_exclusive;
	bool is_known; /* the daemon knows what it was told */
	char *told;    /* that, as JSON; NULL: nothing yet */
	struct have have;
	bool is_doubtful; /* its daemon was away since it was attached */
	struct run run;
	uint64_t ended_ns; /* the last run; 0: none yet. What was looked at before says nothing any more */
	unsigned failures; /* in a row */
	uint64_t retry_ns;
	char message[320], hint[320]; /* of the last failure; "": none since */
};

struct keep {
	struct cli *cli;
	struct list disks;
	struct htab by_id;
	uint64_t revision; /* of what is wanted; 0: not known */
	bool is_away;
	struct run look, reap;
	uint64_t look_ns; /* when to look again */
	bool has_looked;
	char *nodes; /* their addresses, when it was last seen to that disks are connected to all of them */
	uint64_t paths_version, paths_ns; /* of the last update of paths; when the next is due in any case */
	unsigned runs;
};

static const char *text_in(const struct js *o, const char *key)
{
	const char *text = js_text(js_get(o, key));
	return text ? text : "";
}

static struct disk *disk_of(struct keep *k, const struct uuid *id)
{
	uint64_t hash = uuid_hash(id);
	for (struct hnode *h = htab_first(&k->by_id, hash); h; h = htab_next(h)) {
		struct disk *d = container_of(h, struct disk, by_id);
		if (uuid_equal(&d->id, id))
			return d;
	}
	struct disk *d = mem_zalloc(sizeof(*d));
	d->id = *id;
	list_add_tail(&k->disks, &d->link);
	htab_insert(&k->by_id, &d->by_id, hash);
	return d;
}

static void disk_forget(struct keep *k, struct disk *d)
{
	list_del(&d->link);
	htab_remove(&k->by_id, &d->by_id);
	free(d->told);
	free(d);
}

/* ---- commands of this program ---------------------------------------------------------------------------------------------------- */

static bool command_start(const struct keep *k, struct run *r, const char *noun, const char *what,
			  bool is_owned, const char *flag)
{
	const char *args[16] = {"oxbow", "--socket", client_socket(k->cli->client), "-o", "json", noun, what};
	unsigned count = 7;
	const struct {
		const char *option, *value;
	} given[] = {{"--owner", is_owned ? ATTACH_KEEPER_OWNER : NULL},
		     {"--state-dir", k->cli->values[OPT_STATE_DIR]},
		     {"--links", k->cli->values[OPT_LINKS]}};
	for (size_t i = 0; i < ARRAY_COUNT(given); i++) {
		if (!given[i].value)
			continue;
		args[count++] = given[i].option;
		args[count++] = given[i].value;
	}
	args[count] = flag; /* NULL: none */
	return run_start(r, args);
}

/* ---- what there is ------------------------------------------------------------------------------------------------------------ */

/* `record` as attach, detach and the list show it. One without owners is none any more. */
static void have_read(const struct js *record, struct have *out)
{
	const struct js *owners = js_get(record, "owners");
	struct text all = {0};
	*out = (struct have){.is_there = js_length(owners) > 0,
			     .is_attached = strcmp(text_in(record, "state"), "attached") == 0};
	for (size_t i = 0; i < js_length(owners); i++) {
		const char *owner = js_text(js_at(owners, i));
		out->is_ours |= owner && strcmp(owner, ATTACH_KEEPER_OWNER) == 0;
		text_printf(&all, "%s%s", i ? ", " : "", owner ? owner : "");
	}
	snprintf(out->owners, sizeof(out->owners), "%s", text_get(&all));
	snprintf(out->by, sizeof(out->by), "%s", text_in(record, "by"));
	snprintf(out->device, sizeof(out->device), "%s", text_in(record, "device"));
	snprintf(out->link, sizeof(out->link), "%s", text_in(record, "link"));
	text_free(&all);
}

/* Is what was looked at from then on newer than what we know of it? */
static bool is_older(const struct disk *d, uint64_t began_ns)
{
	return !d->run.pid && d->ended_ns < began_ns;
}

static void records_take(struct keep *k, const struct js *list, uint64_t began_ns)
{
	struct disk *d;
	struct uuid id;
	list_for_each (d, &k->disks, link) {
		if (is_older(d, began_ns))
			d->have = (struct have){0};
	}
	for (size_t i = 0; i < js_length(list); i++) {
		const struct js *record = js_at(list, i);
		if (uuid_parse(text_in(record, "id"), &id))
			continue;
		d = disk_of(k, &id);
		if (!is_older(d, began_ns))
			continue;
		have_read(record, &d->have);
		snprintf(d->name, sizeof(d->name), "%s", text_in(record, "volume"));
	}
	k->has_looked = true;
}

/* The list of this host's records, in the background. */
static void look(struct keep *k)
{
	struct run_result r;
	uint64_t began_ns = k->look.began_ns, now_ns = run_clock_ns();
	if (run_end(&k->look, &r)) {
		uint64_t wait_ns = LOOK_SHARE * (now_ns - began_ns);
		if (k->look_ns) /* else something was done meanwhile that is to be looked at */
			k->look_ns = now_ns + (wait_ns > LOOK_NS ? wait_ns : LOOK_NS);
		if (r.is_done)
			records_take(k, js_get(r.body, "attachments"), began_ns);
		else
			fprintf(stderr, "cannot list the attachments: %s\n", r.message);
		run_result_free(&r);
	}
	if (k->look.pid || now_ns < k->look_ns)
		return;
	k->look_ns = now_ns + LOOK_NS;
	(void)!command_start(k, &k->look, "attachment", "list", false, "--old-names");
}

static void troubles_forget(struct disk *d)
{
	d->failures = 0;
	d->retry_ns = 0;
	d->message[0] = d->hint[0] = '\0';
}

/* ---- what is wanted ------------------------------------------------------------------------------------------------------------- */

static void wanted_take(struct keep *k, const struct js *body)
{
	const struct js *list = js_get(body, "attachments");
	struct disk *d;
	struct uuid id;
	list_for_each (d, &k->disks, link) {
		d->was_wanted = d->is_wanted;
		d->is_wanted = d->is_known = false;
	}
	for (size_t i = 0; i < js_length(list); i++) {
		const struct js *one = js_at(list, i);
		if (uuid_parse(text_in(one, "volume_id"), &id))
			continue;
		d = disk_of(k, &id);
		d->is_wanted = js_true(js_get(one, "is_wanted"));
		d->is_exclusive = js_true(js_get(one, "is_exclusive"));
		d->is_known = js_true(js_get(one, "is_told"));
		snprintf(d->name, sizeof(d->name), "%s", text_in(one, "volume"));
	}
	list_for_each (d, &k->disks, link) {
		d->is_doubtful |= !d->is_known;	   /* what a daemon was told it forgets when it ends */
		if (d->is_wanted != d->was_wanted) /* something else is to be done, and at once */
			troubles_forget(d);
	}
	k->revision = js_path_u64(body, "revision");
}

/* Waits for so long until it is something else. False: nobody knows now. */
static bool wanted_ask(struct keep *k, unsigned wait_s)
{
	char target[120];
	struct answer a;
	snprintf(target, sizeof(target), "/v1/host/attachments?after=%llu&wait=%u",
		 (unsigned long long)k->revision, wait_s);
	client_call(k->cli->client, "GET", target, NULL, CLIENT_ONCE, &a);
	bool is_known = a.status == 200;
	if (is_known)
		wanted_take(k, a.body);
	if (is_known && k->is_away)
		fprintf(stderr, "the daemon is reporting attachment requests again\n");
	else if (!is_known && !k->is_away)
		fprintf(stderr,
			"cannot get the attachment requests from the daemon, so nothing is changed: %s\n",
			a.status ? text_in(a.body, "message") : a.why);
	k->is_away = !is_known;
	answer_free(&a);
	return is_known;
}

/* ---- doing it -------------------------------------------------------------------------------------------------------------------- */

static void failed(struct disk *d, const char *message, const char *hint)
{
	uint64_t wait_ns = RETRY_MIN_NS << (d->failures < 6 ? d->failures : 6);
	wait_ns = wait_ns < RETRY_MAX_NS ? wait_ns : RETRY_MAX_NS;
	d->failures++;
	d->retry_ns = run_clock_ns() + wait_ns + wait_ns / 8 * (uuid_hash(&d->id) % 3); /* not all at once */
	snprintf(d->message, sizeof(d->message), "%s", message);
	snprintf(d->hint, sizeof(d->hint), "%s", hint);
}

static void disk_end(struct keep *k, struct disk *d)
{
	struct run_result r;
	if (!run_end(&d->run, &r))
		return;
	k->runs--;
	d->ended_ns = run_clock_ns();
	if (r.is_done) {
		have_read(r.body, &d->have);
		d->is_doubtful = false;
		troubles_forget(d);
	} else {
		failed(d, r.message, r.hint);
		k->look_ns = 0; /* it may be half done */
	}
	run_result_free(&r);
}

/* By nbd it is there, and serves no more, once its daemon was away. Attaching it again sees to that, and does nothing to one that serves. */
static bool serves(const struct disk *d)
{
	return d->have.is_attached && !(d->is_doubtful && strcmp(d->have.by, "nbd") == 0);
}

static void disk_step(struct keep *k, struct disk *d)
{
	char id[UUID_TEXT_LEN + 1];
	bool must_attach = d->is_wanted && !(d->have.is_ours && serves(d));
	bool must_detach = !d->is_wanted && d->have.is_ours;
	if (!must_attach && !must_detach) {
		troubles_forget(d);
	} else if (k->runs < RUNS_MAX && run_clock_ns() >= d->retry_ns) {
		uuid_format(&d->id, id);
		if (command_start(k, &d->run, must_attach ? "attach" : "detach", id, true,
				  must_attach && d->is_exclusive ? "--exclusive" : NULL))
			k->runs++;
		else
			failed(d, "cannot start another process on this host", "");
	}
}

/* ---- telling it -------------------------------------------------------------------------------------------------------------------- */

static char *tale_of(const struct disk *d)
{
	struct js *o = js_object();
	js_set_bool(o, "is_attached", d->failures ? serves(d) : d->have.is_attached);
	js_set_text(o, "name", d->name);
	js_set_text(o, "by", d->have.by);
	js_set_text(o, "device", d->have.device);
	js_set_text(o, "link", d->have.link);
	js_set_text(o, "owners", d->have.owners);
	js_set_text(o, "message", d->message);
	js_set_text(o, "hint", d->hint);
	char *text = js_print(o, false);
	js_free(o);
	return text;
}

static bool tell(struct keep *k, const struct disk *d, const char *method, const char *tale, bool is_new)
{
	char target[120], id[UUID_TEXT_LEN + 1];
	struct answer a;
	struct js *body = tale ? js_load(tale, strlen(tale)) : NULL;
	snprintf(target, sizeof(target), "/v1/host/attachments/%s%s", uuid_format(&d->id, id),
		 !tale && is_new ? "?is_new=true" : "");
	if (body && is_new)
		js_set_bool(body, "is_new", true);
	client_call(k->cli->client, method, target, body, CLIENT_ONCE, &a);
	bool is_told = a.status / 100 == 2;
	js_free(body);
	answer_free(&a);
	return is_told;
}

/* What the daemon does not know yet. What nobody wants and nobody has is forgotten. */
static void disk_tell(struct keep *k, struct disk *d)
{
	if (!d->have.is_there && !*d->message) {
		bool is_told = !d->is_known || tell(k, d, "DELETE", NULL, d->ended_ns > 0);
		if (is_told && !d->is_wanted)
			disk_forget(k, d);
		return;
	}
	char *tale = tale_of(d);
	bool is_new = d->told ? strcmp(tale, d->told) != 0 : d->ended_ns > 0;
	if (is_new && *d->message)
		fprintf(stderr, "%s: %s%s%s\n", d->name, d->message, *d->hint ? "; " : "", d->hint);
	else if (is_new)
		fprintf(stderr, "%s: %s\n", d->name, d->have.is_attached ? d->have.link : "not attached");
	if ((!is_new && d->is_known && d->told) || !tell(k, d, "PUT", tale, is_new)) {
		free(tale);
		return;
	}
	free(d->told);
	d->told = tale;
}

/* ---- connections to nodes that are new ------------------------------------------------------------------------------------------------- */

static char *nodes_ask(struct keep *k)
{
	struct answer a;
	struct text all = {0};
	client_call(k->cli->client, "GET", "/v1/nodes", NULL, CLIENT_ONCE, &a);
	const struct js *nodes = js_get(a.body, "nodes");
	for (size_t i = 0; a.status == 200 && i < js_length(nodes); i++)
		text_printf(&all, "%s\n", text_in(js_at(nodes, i), "address"));
	answer_free(&a);
	return all.data;
}

/* 0: the daemon does not say. */
static uint64_t paths_version_ask(struct keep *k)
{
	struct answer a;
	client_call(k->cli->client, "GET", "/v1/host/paths", NULL, CLIENT_ONCE, &a);
	uint64_t version = a.status == 200 ? js_path_u64(a.body, "version") : 0;
	answer_free(&a);
	return version;
}

/* When nodes come and go, or primaries and replicas move, `oxbow attachment reap` connects disks to the nodes that can serve them. */
static void paths_follow(struct keep *k)
{
	struct run_result r;
	if (run_end(&k->reap, &r)) {
		run_result_free(&r);
		k->look_ns = 0;
	}
	if (k->reap.pid)
		return;
	uint64_t version = paths_version_ask(k);
	if (version == k->paths_version && run_clock_ns() < k->paths_ns)
		return;
	/* Listing the nodes waits for those that have just died, so a change of paths does not. */
	char *nodes = version == k->paths_version || !k->nodes ? nodes_ask(k) : NULL;
	bool is_other = nodes && (!k->nodes || strcmp(nodes, k->nodes) != 0);
	if (command_start(k, &k->reap, "attachment", "reap", false, is_other ? NULL : "--paths-only")) {
		k->paths_version = version;
		k->paths_ns = run_clock_ns() + PATHS_NS;
		if (is_other) {
			free(k->nodes);
			k->nodes = nodes;
			return;
		}
	}
	free(nodes);
}

/* ---- round after round ----------------------------------------------------------------------------------------------------------------- */

static void keep_round(struct keep *k)
{
	struct disk *d, *next;
	bool is_working = k->runs || k->look.pid || k->reap.pid;
	if (is_working || k->is_away)
		run_wait(WORKING_MS);
	bool is_known = wanted_ask(k, is_working || k->look_ns == 0 ? 0 : PATHS_LOOK_S);
	look(k);
	list_for_each_safe (d, next, &k->disks, link) {
		disk_end(k, d);
		if (!is_known || !k->has_looked || d->run.pid)
			continue;
		disk_step(k, d);
		if (!d->run.pid)
			disk_tell(k, d);
	}
	if (is_known)
		paths_follow(k);
	else
		k->paths_version = 0; /* a new daemon counts anew */
}

static _Noreturn void paths_keep(struct keep *k)
{
	struct run_result r;
	for (bool was_away = false;; sleep(FOLLOW_S)) {
		const uint64_t version = paths_version_ask(k);
		/* A daemon that only restarts is no reason to connect to every node. A full keeper follows by itself while there is one. */
		const bool is_due =
			!version ? was_away
				 : !attachment_is_followed(k->cli) &&
					   (version != k->paths_version || run_clock_ns() >= k->paths_ns);
		was_away = !version;
		if (!is_due || !command_start(k, &k->reap, "attachment", "reap", false, "--paths-only"))
			continue;
		k->paths_version = version;
		k->paths_ns = run_clock_ns() + PATHS_NS;
		while (!run_end(&k->reap, &r))
			run_wait(WORKING_MS);
		if (!r.is_done)
			fprintf(stderr, "cannot update the paths: %s\n", r.message);
		run_result_free(&r);
	}
}

int attachment_keep(struct cli *cli)
{
	struct keep k = {.cli = cli};
	if (cli->values[OPT_PATHS_ONLY])
		paths_keep(&k);
	list_init(&k.disks);
	attachment_follow_begin(cli);
	for (;;)
		keep_round(&k);
}
