/*
 * route.h: a route is a row: method, path, the fields it takes, the statuses it may answer, and a function.
 *
 * The row is all the checking there is to know about: the dispatcher (api.c) decodes path, query and body by it, refuses by
 * name what is unknown, missing or out of range, and only then calls the function. So a function sees values that are right
 * in form, and `oxbowd --routes` prints what is enforced.
 */
#ifndef OXBOW_CONTROL_API_ROUTE_H
#define OXBOW_CONTROL_API_ROUTE_H

#include "control/api/resources.h"
#include "control/api/api_repeat.h"
#include "control/api/tokens.h"
#include "control/js.h"

enum field_type {
	FIELD_NAME,	  /* as pool_name_check */
	FIELD_REF,	  /* a reference to a pool, volume, snapshot */
	FIELD_PATH,	  /* of a disk or file */
	FIELD_UUID,	  /* 36 characters */
	FIELD_BYTES,	  /* a whole number up to 2^63 - 1 */
	FIELD_BLOCK_SIZE, /* 512 or 4096 */
	FIELD_COUNT,	  /* 1 to 10,000 */
	FIELD_WAIT,	  /* seconds, 0 to API_WAIT_MAX_S */
	FIELD_BOOL,
	FIELD_TEXT,   /* may be empty */
	FIELD_TICKET, /* of a cluster; only in a body, one at most */
	FIELD_REFS,   /* an array of 1 to FIELD_REFS_MAX references; only in a body, one at most */
	FIELD_LABELS, /* changes of labels, as in labels.h; only in a body, one at most */
	FIELD_LONG_TEXT, /* up to LONG_TEXT_MAX_BYTES, and may be secret; only in a body, and read from tidy_body */
	FIELD_IDS,	 /* 1 to FIELD_IDS_MAX UUIDs between commas; only in a query, one at most */
	FIELD_OBJECT, /* a JSON object that the function checks; only in a body, one at most */
	FIELD_CURSOR, /* as long as a target may be; only in a query, one at most */
};

struct field {
	const char *name; /* NULL ends an array */
	enum field_type type;
	bool required;
	bool is_long; /* FIELD_REFS: up to FIELD_LONG_REFS_MAX */
};

#define ROUTE_FIELDS_MAX    32
#define ROUTE_PARAMS_MAX    2
#define REF_TEXT_MAX	    320
#define LONG_TEXT_MAX_BYTES (32 * KiB)
#define FIELD_IDS_MAX	    100u /* they fit into a request line */
#define FIELD_REFS_MAX	    100u
#define FIELD_LONG_REFS_MAX 1000u

struct field_value {
	bool set;
	char text[REF_TEXT_MAX];
	uint64_t number;
	struct uuid uuid;
};

struct call;

struct route {
	const char *method, *path; /* "/v1/volumes/{volume}" */
	int (*fn)(struct call *c);
	enum api_role role; /* that it needs. Not said: API_ADMIN */
	bool (*also_permits)(const struct api *api,
			     const struct api_caller *caller); /* whatever its role; or NULL */
	struct field query[ROUTE_FIELDS_MAX + 1], body[ROUTE_FIELDS_MAX + 1];
	bool reaches_other_nodes; /* with all=true, the path may name another node's local volume */
	bool creates; /* something that goes on using memory, so it is refused when that is full */
	/* When its list is partial until the metastore has been read. */
	enum { LISTS_NO_RECORDS, LISTS_RECORDS, LISTS_RECORDS_WITH_ALL } lists;
	bool is_report;	       /* it tells what is so, and asks for nothing: no event */
	bool needs_no_clients; /* it is refused while its volume is open, so it waits for clients that are leaving */
	bool deletes_by_id; /* it succeeds for an id that names nothing, which only current records can tell */
	bool returns_data;  /* of a volume, so it is logged although it is a GET */
	bool returns_credentials; /* so it is recorded as a change although it is a GET */
	bool takes_bytes;	  /* its body is no JSON, and the function reads it from the request */
	bool is_public;		  /* it needs no credentials; its role is API_NOBODY */
	bool takes_no_body;	  /* a PUT that may come without one, because that clears nothing */
	const char *statuses; /* "200 404"; what every route may answer is not repeated: 400, 413, 500, 503 */
};

#define ELSEWHERE_MAX 256u /* more than a cluster has nodes */
static_assert(ELSEWHERE_MAX >= NVMF_NODES_MAX, "no node is left out of a list");

/* A node that did not respond the last time it was asked. Times are monotonic. */
struct unreachable {
	struct uuid id; /* nil: the slot is free */
	uint64_t since_ns, last_ns;
};

#define LOGGED_READS_MAX 256u /* as many as there can be connections */

struct api {
	struct unreachable unreachable[ELSEWHERE_MAX];
	struct node *node;
	size_t (*resources_fill)(struct node *n, struct api_resource *out); /* or NULL */
	struct manager *manager;
	struct groups *groups;
	struct backups *backups;
	struct restores *restores;
	struct follower *follower; /* NULL: it was not started */
	struct schedules *schedules;
	struct scrubs *scrubs;
	struct freezes *freezes;
	struct trims *trims;
	struct readers *readers;
	struct notifier *notifier;   /* NULL: it was not started */
	struct primaries *primaries; /* NULL: it was not started */
	struct events *events;
	struct sso *sso;     /* NULL: it was not started */
	struct audit *audit; /* the same */
	struct tokens tokens;
	const struct api_token_store *token_store; /* NULL: tokens cannot be made */
	struct fmutex tokens_change;		   /* of the table and its file */
	struct fmutex tokens_sharing;		   /* of their records; taken first */
	bool tokens_are_unsaved;
	struct fmutex bundling; /* one support bundle at a time is in memory */
	uint32_t large_replies; /* calls that hold some of the memory budget */
	struct waitq large_reply_ended;
	struct js *urls;	     /* api_url_add; NULL: none */
	struct history *history;     /* NULL: it was not started */
	struct past *past;	     /* the same */
	struct watch *watch;	     /* the same */
	struct census_cache *census; /* NULL until it is first needed */
	struct repeats repeats;
	struct id_claim *id_claims;
	struct logged_read {
		uint64_t hash, until_ns; /* of caller and object; no other piece is logged before then */
	} reads[LOGGED_READS_MAX];
	struct refusals *refusals;
	uint64_t started_ns, started_wall_ns;
	uint32_t stream_count;
	uint64_t volumes_reported; /* in GET /v1/health/report */
	uint64_t events_lost;	   /* by readers of streams that were too slow */
};

/* One call under way. The function fills status (200 unless it says otherwise) and either result or text. */
struct call {
	struct api *api;
	struct id_claim *id_claim; /* object_ids.h; NULL: it has none */
	const struct api_request *request;
	const struct route *route;
	struct field_value params[ROUTE_PARAMS_MAX], query[ROUTE_FIELDS_MAX], body[ROUTE_FIELDS_MAX];
	uint64_t memory_bytes; /* that it has taken from the budget */
	int status;
	struct js *result;
	struct text text; /* instead of result: sent as content_type */
	const char *content_type;
	bool is_secret;		   /* the result has one */
	struct api_stream *stream; /* beside text: what follows it */
	unsigned shown;		   /* objects of a long list so far */
	struct node_why why;
	struct js *left_out;   /* with an error: the names of nodes that could not be asked; NULL: none */
	bool is_for_a_node;    /* call_forward: it is forwarded, but not to a volume's primary */
	struct uuid volume_id; /* that the call is about, as it was before the call; nil: none is known */
	char volume_name[POOL_NAME_MAX + 1];
	struct text audited;	    /* what it asks for, by the names that things had before it */
	struct js *audited_volumes; /* that it is about, beside volume_id; NULL: none */
	bool is_recorded; /* in the audit trail already: by the node that answered it, or the first time that it came */
	char *tidy_body; /* the body as plain JSON, for another node of any version; NULL if there is none */
	char *ticket;	 /* of FIELD_TICKET: a secret, and longer than a value; wiped with the call */
	struct js *refs; /* of FIELD_REFS */
	struct js *labels;  /* of FIELD_LABELS */
	struct id_list ids; /* of FIELD_IDS */
	struct js *object;  /* of FIELD_OBJECT */
	char *cursor;	    /* of FIELD_CURSOR */
};

extern const struct route api_routes[];
extern const size_t api_route_count;

/* Arguments by the names of the row; naming one that is not in it is a bug. */
const struct field_value *arg(const struct call *c, const char *name);
bool arg_is_set(const struct call *c, const char *name);
const char *arg_text(const struct call *c, const char *name); /* "" if not given */
const char *arg_text_or_null(const struct call *c, const char *name);
uint64_t arg_number(const struct call *c, const char *name, uint64_t otherwise);
bool arg_bool(const struct call *c, const char *name); /* false if not given */
/* Not given: it follows from the Idempotency-Key, or is random. It is the same if the call is made again after a conflict. */
struct uuid arg_uuid_or_new(struct call *c, const char *name);
const char *param(const struct call *c, unsigned index); /* from the path */
uint64_t arg_deadline_ns(const struct call *c);		 /* now + "wait" */

/* api_conceal.c: hides what the caller may not see. */
void reply_conceal(const struct call *c, struct api_reply *reply);

/* masked_hosts.c: the host that `shown` means, which may be masked as in an event. One to remove is looked for on the volume's list, and any other
 * among all that the cluster knows. OXE_NOENT, OXE_INVAL: no host matches, or several do. Suspends. */
OX_CHECKED int masked_host_resolve(struct call *c, const char *volume_ref, const char *shown,
				   bool is_to_remove, char out[REF_TEXT_MAX]);

/* routes_writers.c */
int volume_writers_get(struct call *c);

/* api_tidy.c: lists with spaces, words in any case, secrets with their label, snapshot names with a time of day. */
char *tidy_field(const struct route *route, const struct field *f,
		 const char *text);   /* for secret_text_free */
void tidy_reference(char *reference); /* VOLUME@SNAPSHOT */
void snapshot_name_tidy(char *name);

/* api_turns.c: lists of thousands. After API_TURN_OBJECTS objects heartbeats and other calls have their turn. */
#define API_TURN_OBJECTS 16u
void turn_take(unsigned *shown, unsigned count); /* so many more were shown. May suspend */
/* The volumes that node_volume_ids has, in such turns: each volume is as it is then, and one that was deleted meanwhile is passed over. `fn` may suspend. */
OX_CHECKED int volumes_in_turns(struct api *api, const char *pool_ref, unsigned *shown,
				void (*fn)(void *ctx, const struct node_volume *v), void *ctx,
				struct node_why *why);

/* show.c: what the API says about things. */
struct js *show_condition(const char *pool_name, const struct node_condition *condition);
/* Without their health; health/ has them with it. */
struct js *show_pool_bare(const struct node_pool_info *pool);
struct js *show_disk(const struct disk_health *disk);
/* It may lack what `selection` does not have (selection.h). */
struct js *show_volume_bare(struct api *api, const struct node_volume *volume, const char *selection);
/* The same for who asks: whoever asked another node has no use for this one's unix sockets, and it is not "here". */
struct js *show_volume_to(const struct call *c, const struct node_volume *volume, const char *selection);
struct js *show_node(const struct node_info *node);
struct js *show_rebuilt(const struct node_rebuilt *volume);
struct js *show_pool_record(const struct node_pool_record *pool);
struct js *show_host(const struct node_host *host);
struct js *show_reservation(const struct node_reservation *reservation);
struct js *show_association(const struct nvmf_association *association);
struct js *show_nvme_stats(const struct nvmf_stats *stats);
struct js *show_snapshot(const struct node *n, const struct node_snapshot *snapshot);
struct js *show_ublk(const struct ublk_info *device);
struct js *show_job(const struct node_job *job, const char *state);
struct js *show_engine_stats(struct api *api, unsigned *shown); /* In turns */
struct js *show_process(struct node *n);

/* api_elsewhere.c: ask the node that c->why names. On an error c->why says why it did not answer. Suspends. */
OX_CHECKED int elsewhere_ask(struct call *c, struct api_reply *reply);
/* The reply that another node's answer with the piece of an image stands for. `rest` is inside it, after the revision. It may take the answer's memory. */
void elsewhere_piece_take(struct text *answer, const char *rest, struct api_reply *reply);

/* For a function to return: that node is to answer the call. */
OX_CHECKED int call_forward(struct call *c, const struct uuid *node_id);
/* A request to this node's own API, which passes it on if it must. Takes `body`, which may be NULL, as may *answer. Returns the status. Suspends. */
int api_ask(struct api *api, const struct api_caller *caller, const char *method, const char *target,
	    struct js *body, struct js **answer);
/* The body of the reply with that error, with its "status". */
struct js *api_error_show(int err, const struct node_why *why);
/* Appends `before` as it is, and `value` percent-encoded. */
void query_add(struct text *target, const char *before, const char *value);

/* A request of this node's own. Takes `body`, which may be NULL. Returns the HTTP status and the answer, for js_free(); or 0, and `why` says why
 * there is none. Suspends. */
int elsewhere_send(struct api *api, const struct uuid *node_id, const char *method, const char *target,
		   struct js *body, uint64_t timeout_ns, struct js **answer, struct node_why *why);

/* Other nodes, all asked the same at once: what several of them know a part of. Zeroed memory is empty, and freed with elsewhere_free. */
struct elsewhere {
	struct elsewhere_node {
		struct uuid id;
		char *target;	     /* its own, which is freed with it; NULL: that of all */
		struct js *answer;   /* NULL: none */
		int status;	     /* of its last reply; 0: there was none */
		bool has_timed_out;  /* so it was not refused, as by the machine of a dead daemon */
		bool is_unreachable; /* it was asked, and did not reply */
		bool lacks_records;  /* it replied that it has not read the metastore since it started */
		uint64_t asked_ns, replied_ns; /* monotonic: its last reply was made between these */
	} of[ELSEWHERE_MAX];
	uint32_t count;
	const char *method; /* NULL: GET */
	char *body;
	uint64_t
		deadline_ns; /* monotonic: a node that has not replied by then is unreachable; 0: each gets 20 s */
};
void elsewhere_put(struct elsewhere *e, const struct uuid *node_id); /* if it is not among them */
/* All others that are alive; `here` is what this node is called. */
struct elsewhere *elsewhere_all(const struct node *n, char here[NODE_NAME_SIZE]);
/* This node and all others, with a heartbeat or not; or `only_id` alone, unless that is NULL. */
struct elsewhere *elsewhere_every(const struct node *n, const struct uuid *only_id);
/* They will be sent this instead of a GET. Takes `body`. */
void elsewhere_change(struct elsewhere *e, const char *method, struct js *body);
/* The names of those without an answer. */
struct js *elsewhere_left_out(const struct api *api, const struct elsewhere *e);
/* Nobody is asked if we are asked by a node ourselves. Suspends. */
void elsewhere_get(struct call *c, struct elsewhere *e, const char *target);
/* Asks those that have neither answered nor been unreachable. A node that was unreachable a moment ago gets less than `connect_ns`. Suspends. */
void elsewhere_fetch(struct api *api, const struct api_caller *caller, struct elsewhere *e,
		     const char *target, uint64_t connect_ns);
/* Monotonic; UINT64_MAX: it replied the last time it was asked, or never was. */
uint64_t elsewhere_unreachable_since(const struct api *api, const struct uuid *node_id);
const struct elsewhere_node *elsewhere_find(const struct elsewhere *e,
					    const struct uuid *node_id); /* NULL: not among them */
/* The elsewhere's; NULL: none. */
struct js *elsewhere_answer(const struct elsewhere *e, const struct uuid *node_id);
void elsewhere_free(struct elsewhere *e);
/* Is this node in a cluster whose metastore it has not read since its start? Then "all nodes" are only this one. */
bool elsewhere_is_unknown(const struct api *api);
/* If so, adds "all other nodes" to the names that a list has under "left_out". Returns `names`. */
struct js *elsewhere_unknown_add(const struct api *api, struct js *names);

/* What api_answer does once it is known that a node asks; NULL: it is none of ours. */
uint32_t question_answer(struct api *api, const char *question, size_t len_bytes, struct text *answer);

/* docs/openapi.json */
extern const char api_openapi[];

/* api_tokens.c */
int tokens_list(struct call *c);
int token_put(struct call *c);
int token_delete(struct call *c);
/* Revokes the join tokens, and all tokens that were made with one. Suspends. */
OX_CHECKED int join_tokens_revoke(struct call *c);
/* Gives the token a secret, puts it into `next`, ends that change, and makes the token the call's result. Suspends. */
OX_CHECKED int token_add(struct call *c, struct tokens *next, struct token *token);
OX_CHECKED int token_remove(struct call *c, const char *name); /* Suspends. */

/* token_sharing.c. All of it suspends. */
int token_changes_post(struct call *c);
void tokens_catch_up(struct api *api);
/* Locks the table, and copies it into `next`. After success, tokens_change_end must follow. */
OX_CHECKED int tokens_change_begin(struct call *c, struct tokens *next);
/* Takes `next`, and makes it the table unless `err` is given. *is_everywhere: the metastore has the change, or all other nodes have. */
OX_CHECKED int tokens_change_end(struct call *c, struct tokens *next, int err, bool *is_everywhere);
/* The same, and appends the names of the nodes that did not take the change to `missed`, unless that is NULL. */
OX_CHECKED int tokens_change_spread(struct call *c, struct tokens *next, int err, bool *is_everywhere,
				    struct js *missed);
/* Revokes the link in the metastore, which only one caller can. OXE_DIFFERS: another has. Other errors: the metastore cannot decide. */
OX_CHECKED int login_link_claim(struct api *api, struct token link);

/* api_attach_role.c: in place of api_permit; and once the call's fields are decoded. Both suspend. */
OX_CHECKED int attach_role_permit(struct call *c);
OX_CHECKED int attach_role_permit_fields(struct call *c);
/* Gives a new token the volumes of c->refs. Suspends. */
OX_CHECKED int attach_role_volumes_take(struct call *c, struct token *token);

/* api_audit.c: may the caller do this? If not `why` says so. */
OX_CHECKED int api_permit(const struct api *api, const struct route *route, const struct api_request *request,
			  struct node_why *why);
/* Before the call runs: notes its volume, which may be gone afterwards. */
void api_audit_begin(struct call *c);
/* What was asked, if it is a change or a read of data, and what came of it. */
void api_audit(struct call *c, int status);
/* For a call that cuts this node off: records it with status 202, and waits briefly until other nodes have that. Suspends. */
void api_audit_announce(struct call *c);
/* Single sign-on has let this user in. */
void api_audit_login(struct call *c, const struct api_caller *user);
/* It was not permitted. */
void api_audit_forbidden(struct call *c, const struct api_caller *caller);

/* audit_trail.c */
int audit_get(struct call *c);
int audit_copies_post(struct call *c);
/* Takes the entry, and adds the node and the time. Suspends until it is stored, but only for a moment. */
void audit_record(struct api *api, struct js *entry);
/* Until the nodes that answer have all that was recorded, for a few seconds at most. Suspends. */
void audit_copies_wait(struct api *api);
/* Deletes the copies of other nodes' entries. Suspends. */
void audit_copies_drop(struct api *api);

/* api_events.c */
int events_get(struct call *c);
int events_stream_get(struct call *c);

/* What a function returns: 201 or 200 with `value`; 204, or the error; {"name": [...]}, so that paging can be added beside it. */
void result_created(struct call *c, bool created, struct js *value);
int result_none(struct call *c, int err);
void result_list(struct call *c, const char *name, struct js *list);
/* Adds to the "warnings" of the result. */
void result_warn(struct call *c, const char *format, ...) OX_PRINTF(2, 3);

/* routes_jobs.c */
int jobs_list(struct call *c);
int job_show(struct call *c);
int job_patch(struct call *c);
int job_delete(struct call *c);
int jobs_rate_put(struct call *c);

/* routes_volumes.c */
int volumes_create(struct call *c);
int snapshot_clone(struct call *c);
int volume_patch(struct call *c);
int volume_limits_put(struct call *c);
int volume_claim_put(struct call *c);
int volume_delete_call(struct call *c);
int volume_flatten_post(struct call *c);
int volume_flatten_delete(struct call *c);
int volume_revert_post(struct call *c);
int volume_copy_put(struct call *c);
int volume_copy_delete(struct call *c);
int volume_copy_move_post(struct call *c);
int volume_scrub_post(struct call *c);
int volume_scrub_delete(struct call *c);
int volume_accept_damage_post(struct call *c);
int pool_errors_delete(struct call *c);
int volume_move_post(struct call *c);
int volume_pin_delete(struct call *c);
int volume_salvage_post(struct call *c);
int extents_get(struct call *c);
int volume_snapshots_create(struct call *c);
int snapshot_show(struct call *c);
int snapshot_patch(struct call *c);
int snapshot_delete_call(struct call *c);
int snapshot_usage_get(struct call *c);
/* routes_hosts.c */
int volume_hosts_list(struct call *c);
int volume_host_put(struct call *c);
int volume_host_delete(struct call *c);
int volume_hosts_delete(struct call *c);
int nvme_get(struct call *c);
int host_paths_get(struct call *c);
int volume_reservation_get(struct call *c);
int volume_reservation_delete(struct call *c);
int clients_list(struct call *c);
/* routes_attachments.c */
int attachments_list(struct call *c);
int attachment_put(struct call *c);
int attachment_delete(struct call *c);
int host_attachments_get(struct call *c);
int host_attachment_put(struct call *c);
int host_attachment_delete(struct call *c);
/* routes_lease.c */
struct js *show_lease(struct node *n, const struct uuid *volume_id);
int volume_lease_get(struct call *c);
int volume_lease_post(struct call *c);
int volume_lease_release_post(struct call *c);
int volume_lease_delete(struct call *c);
/* routes_lists.c */
int snapshots_list(struct call *c);
int volume_snapshots_list(struct call *c);
/* routes_wish.c */
OX_CHECKED int wish_take(struct call *c, struct volume_wish *wish);
int volume_wish_patch(struct call *c);
/* The node that the argument "node" names, or this one. */
OX_CHECKED int node_argument(struct call *c, struct uuid *out);
int placement_get(struct call *c);
int capacity_get(struct call *c);
int node_patch(struct call *c);
int node_delete(struct call *c);
int pool_wish_patch(struct call *c);
/* health/ */
struct js *show_pool(const struct api *api, const struct node_pool_info *info);
struct js *show_volume(struct api *api,
		       const struct node_volume *v); /* Suspends if another node is its primary. */
int health_cluster_get(struct call *c);
int health_report_get(struct call *c);
int volume_show(struct call *c);
int volumes_list(struct call *c);
bool volumes_are_paged(const struct call *c);
int volumes_page(struct call *c);
int pools_list(struct call *c);
int pool_records_list(struct call *c);
int nodes_list(struct call *c);
int reboot_check_get(struct call *c);
/* Before a route that reaches other nodes. 0: it is for this node. OXE_NOTREADY with c->why.elsewhere_id: pass it on. Suspends. */
OX_CHECKED int other_volume_route(struct call *c);
/* Whether the volume or snapshot in the path is unknown here, although other nodes may have created it. Suspends. */
bool other_volume_may_exist(struct call *c);
/* After OXE_NOENT: if another node has that volume, or this node cannot tell, the hint says so. Returns the call's error. */
OX_CHECKED int other_volume_explain(struct call *c);
/* Adds "warnings" to the volume in c->result if other nodes have local volumes of its name: by the inventory, or with `ask` by asking them. */
void namesakes_warn(struct call *c, bool ask);
/* routes_settings.c */
struct js *show_settings(const struct api *api); /* node_facts() must not be NULL */
int settings_get(struct call *c);
int settings_patch(struct call *c);
/* routes_why.c */
int volume_why_get(struct call *c);
/* routes_cluster.c */
struct js *show_metastore_fault(const struct node *n);	 /* null if there is none */
struct js *show_metastore_members(const struct node *n); /* of etcd; else empty */
struct js *show_certificates(const struct node *n);
int cluster_get(struct call *c);
int cluster_put(struct call *c);
int cluster_post(struct call *c);
int cluster_recover_post(struct call *c);
int cluster_readdress_post(struct call *c);
int cluster_survey_post(struct call *c);
int cluster_rotate_post(struct call *c);
int cluster_delete(struct call *c);
int cluster_ticket_get(struct call *c);

/* metrics_collect.c. Suspends. */
void metrics_print(struct api *api, struct text *out);

/* ---- api_memory.c. Refusals are OXE_NOMEM, and name the limit ---- */

OX_CHECKED int call_creation_admit(struct call *c);
/* Takes about what a reply needs while it is made. If that does not fit, it waits for other large replies. Suspends. */
OX_CHECKED int call_memory_take(struct call *c, uint64_t bytes);
void call_memory_return(struct call *c);

/* For such estimates. */
#define SHOWN_LOCAL_BYTES      (10 * KiB)
#define SHOWN_REPLICATED_BYTES (24 * KiB)
#define SHOWN_SNAPSHOT_BYTES   (3 * KiB)
struct object_counts {
	uint64_t local, layers;	     /* in this node's pools */
	uint64_t replicated, served; /* in the cluster; with this node as their primary */
};
struct object_counts api_object_counts(const struct api *api);

#endif
