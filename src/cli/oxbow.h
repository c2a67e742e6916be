/*
 * oxbow.h: the command line: nouns and verbs over the daemon's API.
 *
 *     oxbow_help.c          help
 *     command_line.c        finds the verb and its options in argv (command_line.h)
 *     examples.c            the examples of each command
 *     command_names.c       aliases of nouns and verbs
 *     remarks.c             remarks and warnings
 *     terminal.c            escapes control characters in all output
 *     values.c              sizes, durations, times and secrets in options
 *     oxbow_verbs.c         the table of verbs
 *     oxbow_pool.c          pools
 *     oxbow_volume.c        volumes made, changed, deleted
 *     oxbow_volume_show.c   volumes listed and shown
 *     volume_labels.c       labels of volumes
 *     volume_why.c          a volume's health explained
 *     health_output.c       health as text, and the scope of lists
 *     cluster_settings.c    settings of the whole cluster
 *     oxbow_snapshot.c      snapshots
 *     schedules.c           schedules
 *     oxbow_mirror.c        mirrored volumes: copies, homes, nodes
 *     oxbow_replica.c       replicas listed, added, removed, replaced
 *     oxbow_wish.c          what is wanted of copies, nodes and pools; and why it is not so
 *     oxbow_cluster.c       nodes that share an etcd
 *     oxbow_nvme.c          who may connect over NVMe, and who is
 *     oxbow_lease.c         which hosts may write to a volume
 *     oxbow_ublk.c          block devices of the daemon's host
 *     console.c             the link to the web console, and what a drain would do
 *     oxbow_job.c           background work
 *     oxbow_token.c         who may use the API from elsewhere
 *     sso.c, audit.c        single sign-on; the audit trail
 *     oxbow_daemon.c        events, readiness
 *     oxbow_status.c        one screen of daemon, volumes, nodes and pools
 *     oxbow_metrics.c       what the daemon counts
 *     oxbow_attach.c        volumes as block devices of the host it runs on
 *     oxbow_attach_on.c     the same of another node's host, which does it itself:
 *     oxbow_keep.c          a host has the disks that are wanted for it (oxbow_run.h)
 *     oxbow_support.c       one archive for whoever is to help (oxbow_archive.h)
 *     oxbow_top.c           who is busy, and who waits (oxbow_top.h)
 *     oxbow_ask.c           what every verb does: asking the daemon, options
 *     oxbow_show.c          tables and details for people, progress, questions
 *     table_fit.c           which columns a terminal has space for
 *     oxbow_generate.c      the man page and the CLI reference, made from the same table
 *     completion.c          what the shells offer at a tab
 *     oxbow_client.c        the calls
 *
 * Exit status: 0 done, 1 it failed (or: not ready, problems found), 2 the command was mistaken, 3 no daemon was reached.
 */
#ifndef OXBOW_CMD_OXBOW_H
#define OXBOW_CMD_OXBOW_H

#include "client/oxbow_client.h"

#include <unistd.h>
#include <stdio.h>

enum { EXIT_DONE = 0, EXIT_FAILED = 1, EXIT_USAGE = 2, EXIT_UNREACHED = 3 };

/* Options of verbs; a verb lists those it takes. */
enum verb_option {
	OPT_NAME,
	OPT_SIZE,
	OPT_FORCE,
	OPT_INCOMPLETE,
	OPT_POOL,
	OPT_LIST_POOL,
	OPT_SALVAGE_POOL,
	OPT_BLOCK_SIZE,
	OPT_IOPS,
	OPT_READ_IOPS,
	OPT_WRITE_IOPS,
	OPT_BANDWIDTH,
	OPT_READ_BANDWIDTH,
	OPT_WRITE_BANDWIDTH,
	OPT_BURST,
	OPT_NONE,
	OPT_ROLE,
	OPT_EXPIRES,
	OPT_DRY_RUN,
	OPT_ID,
	OPT_YES,
	OPT_YES_UNASKED,
	OPT_IN_USE,
	OPT_ALLOW_SHORT,
	OPT_FULL,
	OPT_CANCEL,
	OPT_SINCE,
	OPT_WAIT,
	OPT_WAIT_S,
	OPT_FOLLOW,
	OPT_AFTER,
	OPT_TAKE_AWAY,
	OPT_UNVERIFIED,
	OPT_SECRET_FILE,
	OPT_GENERATE_SECRET,
	OPT_CONTROLLER_SECRET_FILE,
	OPT_ALL,
	OPT_TLS_KEY_FILE,
	OPT_GENERATE_TLS_KEY,
	OPT_NAME_ONLY,
	OPT_IF_LISTED,
	OPT_PLAINTEXT,
	OPT_BY,
	OPT_GUEST_BY,
	OPT_GUEST_WAIT_S,
	OPT_HANG_S,
	OPT_AS,
	OPT_OWNER,
	OPT_UNTIL_REBOOT,
	OPT_PATHS_ONLY,
	OPT_OLD_NAMES,
	OPT_AT,
	OPT_HOST_NQN,
	OPT_HOST_SECRET_FILE,
	OPT_VOLUME_SECRET_FILE,
	OPT_HOST_TLS_KEY_FILE,
	OPT_STATE_DIR,
	OPT_LINKS,
	OPT_ON,
	OPT_ALL_NODES,
	OPT_COPIES,
	OPT_TO,
	OPT_ACCEPT_LOSS,
	OPT_FORCE_SALVAGE,
	OPT_SALVAGE_ALL,
	OPT_HTTP,
	OPT_ABOUT,
	OPT_INTERVAL,
	OPT_COUNT_OF,
	OPT_SORT,
	OPT_REPLICAS,
	OPT_ALLOW_DEGRADED,
	OPT_SPREAD,
	OPT_LOCALITY,
	OPT_TAGS,
	OPT_MIN_IN_SYNC,
	OPT_QUORUM,
	OPT_CLUSTER_NAME,
	OPT_ADDRESS,
	OPT_CA,
	OPT_CERT,
	OPT_KEY,
	OPT_EXCLUSIVE,
	OPT_SHARED,
	OPT_INCOMING,
	OPT_FORCE_LEASE,
	OPT_HOLDER,
	OPT_IN_POOL,
	OPT_ALL_EVENTS,
	OPT_EVENT_LEVEL,
	OPT_VOLUME_SORT,
	OPT_WHOLE_CLUSTER,
	OPT_CHECK,
	OPT_IN_SYNC,
	OPT_DEFAULT_REPLICAS,
	OPT_REBALANCE,
	OPT_SCRUB_EVERY,
	OPT_SCRUB_LIMIT,
	OPT_BACKGROUND_SHARE,
	OPT_MAX_REBUILDS,
	OPT_TRASH_FOR,
	OPT_WRITERS,
	OPT_PURGE,
	OPT_UNDO,
	OPT_CAP_COUNT,
	OPT_CAP_SIZE,
	OPT_WAIT_COUNT,
	OPT_LABEL,
	OPT_SELECTOR,
	OPT_TARGET,
	OPT_INTO,
	OPT_STANDBY,
	OPT_STANDBY_INTERVAL,
	OPT_KEEP_ID,
	OPT_PROMOTE_ALL,
	OPT_DEMOTE_ALL,
	OPT_NO_STANDBY,
	OPT_PROMOTE_AT,
	OPT_PROMOTE_ALONE,
	OPT_WITH_GROUP,
	OPT_ALLOW_PARTIAL,
	OPT_SKIP_DAMAGED,
	OPT_INSTANT,
	OPT_CONTENT_ONLY,
	OPT_RESTORE_ALL,
	OPT_IMAGE_FORMAT,
	OPT_CHECKSUM,
	OPT_REPLACE_FILE,
	OPT_LIMIT,
	OPT_URL,
	OPT_ENDPOINT,
	OPT_REGION,
	OPT_ADDRESSING,
	OPT_PROXY,
	OPT_TARGET_CA,
	OPT_CREDENTIALS_FILE,
	OPT_PROFILE,
	OPT_PASSPHRASE_FILE,
	OPT_NEW_PASSPHRASE_FILE,
	OPT_READ_ONLY,
	OPT_READ_WRITE,
	OPT_TARGET_TIMEOUT,
	OPT_SINGLE_WRITER,
	OPT_TAKE_OVER,
	OPT_IMMUTABLE,
	OPT_RECOVER,
	OPT_UNCHECKED,
	OPT_FROM_SNAPSHOT,
	OPT_NO_KEEP_SNAPSHOT,
	OPT_QUICK,
	OPT_FROM_URL,
	OPT_BACKING_IMAGE,
	OPT_LISTEN,
	OPT_NBD_INSECURE,
	OPT_OVERLAY,
	OPT_PARTITION,
	OPT_ENDED_JOBS,
	OPT_CRON,
	OPT_TIME_ZONE,
	OPT_DO_SNAPSHOT,
	OPT_DO_BACKUP,
	OPT_DO_SCRUB,
	OPT_VOLUMES,
	OPT_ALL_VOLUMES,
	OPT_GROUP,
	OPT_NO_GROUP,
	OPT_KEEP_LAST,
	OPT_KEEP_HOURLY,
	OPT_KEEP_DAILY,
	OPT_KEEP_WEEKLY,
	OPT_KEEP_MONTHLY,
	OPT_KEEP_YEARLY,
	OPT_KEEP_WITHIN,
	OPT_POINTS_EVERY,
	OPT_KEEP_POINTS,
	OPT_POINT_AT,
	OPT_POINT_ZONE,
	OPT_PARALLEL,
	OPT_VERIFY_SHARE,
	OPT_RUN_LIMIT,
	OPT_ENCRYPT,
	OPT_NO_ENCRYPT,
	OPT_MASTER_KEY,
	OPT_ROTATE_WAIT,
	OPT_POOL_NODE,
	OPT_ONE_NODE,
	OPT_EVERY_NODE,
	OPT_ISSUER,
	OPT_CLIENT_ID,
	OPT_CLIENT_SECRET_FILE,
	OPT_ISSUER_CA,
	OPT_GROUPS_CLAIM,
	OPT_SCOPES,
	OPT_AUDIENCE,
	OPT_CHANNEL_KIND,
	OPT_CHANNEL_URL_FILE,
	OPT_CHANNEL_FROM,
	OPT_CHANNEL_TO,
	OPT_CHANNEL_USER,
	OPT_CHANNEL_PASSWORD_FILE,
	OPT_CHANNEL_CA,
	OPT_CHANNEL_DELAY,
	OPT_CHANNEL_OWNER,
	OPT_CHANNEL_REPLACE,
	OPT_CHANNEL_CONSOLE_URL,
	OPT_CHANNEL_URGENT_ONLY,
	OPT_CHANNEL_NO_URGENT_ONLY,
	OPT_CHANNEL_SILENCE,
	OPT_AUDIT_ABOUT,
	OPT_AUDIT_WHO,
	OPT_AUDIT_SINCE,
	OPT_AUDIT_LAST,
	OPT_COUNT
};
/* A list of options for the table of verbs, in the order of the help. NULL is the empty list. */
#define OPTIONS(...) ((const enum verb_option[]){__VA_ARGS__, OPT_COUNT})

static inline bool has_option(const enum verb_option *list, int option)
{
	for (; list && *list != OPT_COUNT; list++) {
		if ((int)*list == option)
			return true;
	}
	return false;
}

struct option_text {
	const char *name;    /* without the dashes */
	const char *metavar; /* NULL: it takes no value */
	const char *help;
	char letter;	   /* 0: none */
	const char *alias; /* another name that works too, such as an earlier one; NULL: none */
	bool is_list;	   /* it may be repeated, and its values are then joined with commas */
};
extern const struct option_text option_texts[OPT_COUNT];

struct cli {
	struct client *client;
	bool json, quiet;
	bool wide;		  /* tables keep all their columns on a terminal */
	bool reaches_other_nodes; /* reach_other_nodes() */
	const char *noun_as_typed;
	const char *values[OPT_COUNT]; /* NULL: not given; "" for one without a value */
	char **args;
	int arg_count;
};

struct verb {
	const char *noun, *name; /* name NULL: the noun alone is the command */
	const char *args;	 /* "NAME --size SIZE" */
	const char *summary;
	const char *details;			    /* more sentences, may be NULL */
	const enum verb_option *options, *required; /* OPTIONS(...) */
#define ARGS_EACH (INT_MAX - 1) /* as max_args: `run` takes one name, and is run for each that is given */
	int min_args, max_args;
	int (*run)(struct cli *cli);
	bool takes_two_words; /* with ARGS_EACH: a single VOLUME@NAME may also be given as VOLUME NAME */
	const char *
		run_by; /* the program that it is for, which keeps it out of the help's lists; NULL: people */
};
extern const struct verb verbs[];
extern const size_t verb_count;

/* ---- oxbow_show.c ---------------------------------------------------------------------------------------------------- */

/* Print "oxbow: ..." and, unless hint is "", "hint: ..." on stderr, and end with `status`. */
_Noreturn void fail(int status, const char *hint, const char *format, ...) OX_PRINTF(3, 4);
/* What helps against a refusal, or "". */
const char *answer_hint(const struct answer *answer);
/* A person who gave a time is answered in the same zone. Valid until the next call. */
const char *message_for(const struct cli *cli, const char *message);
_Noreturn void fail_answer(const struct cli *cli, const struct answer *answer);
/* For an answer with "lacks_records". show_list calls it after the rows that there are. */
_Noreturn void fail_lacking_records(void);

/* COLUMN_POINT is the time of a backup or a restore point. It keeps its milliseconds, so that --at finds that very one. */
enum column_kind {
	COLUMN_TEXT,
	COLUMN_SIZE,
	COLUMN_COUNT,
	COLUMN_TIME,
	COLUMN_POINT,
	COLUMN_YES,
	COLUMN_LIST
};
/* A daemon's time in the local zone, as a column of that kind has it, or "". Valid until the next call. */
const char *time_show(const struct js *time, enum column_kind kind);
struct column {
	const char *title, *path; /* "space.free_bytes", "conditions.0.reason" */
	enum column_kind kind;
};
/* Gives a row the member `key`, for a column to show: the text that `add` makes of the row. */
void cell_set(struct js *row, const char *key, void (*add)(struct text *t, const struct js *row));
/* A table of the objects in `list`; -o json: `answer` as it came; -q: the first column alone. */
void show_list(const struct cli *cli, const struct answer *answer, const char *key,
	       const struct column *columns, size_t count);
/* The same for a caller that deals with "lacks_records" itself. */
void show_rows(const struct cli *cli, const struct answer *answer, const char *key,
	       const struct column *columns, size_t count);
/* One object, a line a column; without those that say nothing of it. */
void show_details(const struct cli *cli, const struct answer *answer, const struct column *columns,
		  size_t count);
/* -o json: the answer; -q: nothing; else the sentence. */
void show_done(const struct cli *cli, const struct answer *answer, const char *format, ...) OX_PRINTF(3, 4);
const struct js *js_path(const struct js *value, const char *path);
const char *js_path_text(const struct js *value, const char *path); /* "" if there is none */
uint64_t js_path_u64(const struct js *value, const char *path);	    /* 0 if there is none */
bool js_path_is(const struct js *value, const char *path, const char *text);
/* The first element of `list` that has that text at `path`; NULL if there is none. */
const struct js *js_find(const struct js *list, const char *path, const char *text);
/* The daemon's own entry in a list of nodes; NULL until it has registered. */
const struct js *own_node(const struct js *nodes);

/* True if the person agrees; without a terminal it is a usage error to leave --yes out. */
bool confirm(const struct cli *cli, const char *format, ...) OX_PRINTF(2, 3);
/* The same, but without a terminal the answer is yes. */
#define confirm_on_terminal(cli, ...) (!isatty(STDIN_FILENO) || confirm(cli, __VA_ARGS__))
/* Follow a job until it has ended, with a bar on a terminal. */
void job_follow(const struct cli *cli, const char *job_id, const char *label);
/* Was a job not found while this node could not be asked? NULL: any node. */
bool job_node_is_left_out(const struct answer *answer, const char *node);
/* Is there a terminal for the bar, and nobody who wants quiet? Otherwise the two below do nothing. */
bool shows_progress(const struct cli *cli);
void bar_draw(const struct cli *cli, const char *label, uint64_t done, uint64_t total);
void bar_clear(const struct cli *cli);

/* ---- table_fit.c ----------------------------------------------------------------------------------------------------- */

enum column_place { PLACE_IN_ROW, PLACE_BELOW, PLACE_NONE };
struct column_fit {
	int width;
	bool has_values;
	enum column_place place;
};
/* Of standard output. 0: nothing is to be fitted, because it is no terminal, or -o wide was given. */
int terminal_width(const struct cli *cli);
/* Sets each column's place, so that a row is at most `width` wide, unless the first column alone is wider. */
void columns_place(const struct column *columns, struct column_fit *fit, size_t count, int width);
/* Prints a line, if it is not empty. Unless `width` is 0, it is broken at blanks, and what follows is indented. */
void wrapped_print(FILE *stream, const char *text, int width);

/* ---- remarks.c: standard output carries only the result ---------------------------------------------------------------- */

/* A line on standard error. Nothing with -o json or -q. */
void show_remark(const struct cli *cli, const char *format, ...) OX_PRINTF(2, 3);
/* "warning: ..." on standard error, also with -q. With -o json it joins the "warnings" array of the result, so call it before that is printed. */
void show_warning(const struct cli *cli, const char *format, ...) OX_PRINTF(2, 3);
/* show_warning for each text in the object's "warnings". daemon_ask does this for every answer to a change. Its "placement_warnings"
 * reach standard error with -o json too. */
void show_warnings_of(const struct cli *cli, const struct js *object);
/* Prints a JSON result and a newline, with the warnings so far. */
void show_json(const char *json);
void show_js(const struct js *value); /* the same */
/* After the verb: prints the warnings that no JSON result has carried. */
void show_finish(const struct cli *cli);

/* ---- terminal.c ------------------------------------------------------------------------------------------------------ */

/* From here on the stream escapes control characters other than newline and tab. To move the cursor, write to its descriptor. */
void terminal_guard_errors(void);
void terminal_guard_output(const struct cli *cli);
/* Text from the daemon, with newlines and tabs escaped too, unless the output is JSON. A copy lasts for 31 more calls. */
const char *terminal_line(const char *text);

/* ---- oxbow_ask.c, oxbow_attach*.c and oxbow_keep.c ----------------------------------------------------------------------------------- */

#define DEFAULT_STATE_DIR "/var/lib/oxbow/attach"

/* `path` from the root, or as it is for "mem:..."; to be free()d. */
char *path_absolute(const char *path);
/* The same, without a slash at its end. */
char *directory_absolute(const char *path);
int attach_run(struct cli *cli);
int detach_run(struct cli *cli);
int attachment_list(struct cli *cli);
int attachment_reap(struct cli *cli);
int attachment_link(struct cli *cli);
int attachment_shutdown(struct cli *cli);
int attach_on(struct cli *cli);
int detach_on(struct cli *cli);
int attachment_list_all(struct cli *cli);
int attachment_keep(struct cli *cli);
void attachment_follow_begin(struct cli *cli); /* attach_follow_begin(), for attachment_keep() */
bool attachment_is_followed(struct cli *cli);

/* ---- oxbow_generate.c ------------------------------------------------------------------------------------------------- */

extern const char completion_bash[], completion_zsh[], completion_fish[]; /* dist/oxbow.bash and so on */
int generate_run(struct cli *cli);

#endif
