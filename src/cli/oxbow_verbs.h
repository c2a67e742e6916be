/*
 * oxbow_verbs.h: what the files that carry out verbs share: asking the daemon, and the functions that the table in oxbow_verbs.c names.
 *
 * Whatever goes wrong in here ends the program, with its sentence and status (oxbow.h): nothing returns an error.
 */
#ifndef OXBOW_CMD_OXBOW_VERBS_H
#define OXBOW_CMD_OXBOW_VERBS_H

#include "cli/moment.h"
#include "oxbow.h"

#include "base/quantity.h"

/* ---- oxbow_ask.c: asking ----------------------------------------------------------------------------------------------- */

/* "/v1/volumes/", "fast/db", "/snapshots" -> the encoded target, to be free()d. */
char *target_of(const char *before, const char *ref, const char *after);
/* Takes body and target; the answer is a good one, to be freed with answer_free() or answer_done(). */
struct answer daemon_ask(struct cli *cli, const char *method, char *target, struct js *body);
struct answer daemon_get(struct cli *cli, const char *before, const char *ref, const char *after);
/* The same, but any status is returned, and it never reaches another node. */
struct answer daemon_get_any(const struct cli *cli, const char *before, const char *ref, const char *after);
/* The list of volumes, with any status. `query` is encoded, and may be "". Each volume has at least `fields`, as in "name,status.in_sync"; NULL: all. */
struct answer volumes_get(struct client *client, const char *query, const char *fields,
			  enum client_patience patience);
/* As client_call, with all=true added to the query. */
void daemon_call_all(struct cli *cli, const char *method, const char *target, const struct js *body,
		     struct answer *out);
/* If the first argument is an id or POOL/NAME, daemon_ask may from now on reach a local volume of another node. A bare name never does. */
void reach_other_nodes(struct cli *cli);
/* A warning for each node in the answer's "left_out": `what` is the consequence. */
void nodes_left_out_warn(const struct cli *cli, const struct js *body, const char *what);
/* The id behind a reference, so that a change can be sent twice and mean the same. */
void daemon_resolve(struct cli *cli, const char *collection, const char *ref, char id[UUID_TEXT_LEN + 1],
		    struct answer *found);
/* After its body was made or changed here, so that -o json prints that. */
void answer_reprint(struct answer *answer);
/* Frees it. EXIT_DONE. */
int answer_done(struct answer *answer);
/* A size in the answer, for people; good until the next call. */
const char *answer_size(const struct answer *answer, const char *path);

/* ---- values.c. `what` begins the sentence when a value is wrong ------------------------------------------------------------ */

/* With `cli`, a remark shows how a value with two common meanings, like 10GB, was read. */
uint64_t quantity_value(const struct cli *cli, const char *text, const char *what, struct quantity_form form);
uint64_t rate_value(const struct cli *cli, const char *text, const char *what); /* 0: no limit */
uint64_t number_value(const char *text, const char *what, uint64_t most);
/* In units of `unit_ns`, rounded up. A bare number is seconds. */
uint64_t duration_value(const char *text, const char *what, uint64_t most_s, uint64_t unit_ns);
/* In seconds, for a duration that is usually days or months. It refuses a bare number other than 0, and the unit m. */
uint64_t retention_value(const char *text, const char *what, uint64_t most_s);
/* Nanoseconds since 1970, as moment_parse reads them for MOMENT_POINT. */
uint64_t past_time_value(const char *text, const char *what);
/* The same for MOMENT_SINCE. */
uint64_t since_time_value(const char *text);
/* The --at of a restore, as the API takes it; NULL: there is none. *at_ns is 0 for that, and for "latest". */
const char *point_time_value(const struct cli *cli, uint64_t *at_ns);
/* From a file, or "-" for standard input; for secret_text_free. */
char *secret_value(const char *path, enum secret_kind kind);
/* JSON would silently change any other text. */
void require_utf8(const char *text, const char *what);

/* ---- oxbow_ask.c: options ---------------------------------------------------------------------------------------------- */

/* --size, if it is given. Volumes come in blocks of 4 KiB; 1.1G is rounded up to one. */
void body_set_size(struct cli *cli, struct js *body);
/* The same, but +SIZE adds to the size at `path` in the object that the first argument names. */
void body_set_new_size(struct cli *cli, struct js *body, const char *collection, const char *path);
/* --id, or a new one. */
void body_set_id(struct cli *cli, struct js *body, const char *key);
/* The "id" and "name" of a new snapshot, group or backup. Without a name it makes one up. Returns the name. */
const char *body_set_id_and_name(struct cli *cli, struct js *body, const char *name);
/* With -q, prints the name that was made up, if one was: a script has no other way to learn it. */
void made_up_name_show(const struct cli *cli);

/* Random. Returns `text`. */
const char *new_id(char text[UUID_TEXT_LEN + 1]);
/* Whether the answer to a creation shows what an earlier command with this --id made. */
bool answer_is_repeat(const struct cli *cli, const struct answer *a);
/* Says so on standard error, unless the answer has a warning that does. */
void repeat_remark(const struct cli *cli, const struct answer *a, const char *kind);
/* A secret of 32 bytes in one of the forms of nvme_secret.h, to be free()d. */
struct nvme_secret;
char *secret_new(char *(*format)(const struct nvme_secret *s, char *text));

/* ---- oxbow_pool.c ------------------------------------------------------------------------------------------------- */

int pool_create(struct cli *cli);
int pool_import(struct cli *cli);
int pool_export(struct cli *cli);
int pool_replace(struct cli *cli);
void pools_table(const struct cli *cli, struct answer *answer); /* of its "pools" */
int pool_list(struct cli *cli);
int pool_show(struct cli *cli);
int pool_grow(struct cli *cli);
int pool_check(struct cli *cli);

/* ---- oxbow_volume.c ----------------------------------------------------------------------------------------------- */

int volume_create(struct cli *cli);
int volume_delete(struct cli *cli);
int volume_grow(struct cli *cli);
int volume_limit(struct cli *cli);
int volume_rename(struct cli *cli);
int volume_clone(struct cli *cli);
int volume_flatten(struct cli *cli);
/* After a wait for the jobs of a volume's replicas: an offline one lists none, so it "may WHAT until it is back". */
void offline_replicas_warn(const struct cli *cli, const struct js *volume, const char *what);
int volume_trim(struct cli *cli);
int volume_revert(struct cli *cli);
int volume_extents(struct cli *cli);

/* ---- oxbow_volume_show.c ------------------------------------------------------------------------------------------ */

int volume_list(struct cli *cli);
/* Appends a volume's "limits" as "5000 IOPS, 200 MiB/s", but none that `except` sets too. `except` may be NULL. */
void limits_add(struct text *t, const struct js *limits, const struct js *except);
int volume_clients(struct cli *cli);
int volume_show(struct cli *cli);

/* ---- volume_labels.c ---------------------------------------------------------------------------------------------- */

/* --label, if it is given. */
void body_set_labels(struct cli *cli, struct js *body);
/* Appends "team=shop,tier=db". */
void labels_add(struct text *t, const struct js *volume);
int volume_label(struct cli *cli);

/* ---- master_keys.c ------------------------------------------------------------------------------------------------ */

/* --encrypt, --no-encrypt and --master-key, as far as they are given. */
void body_set_encryption(struct cli *cli, struct js *body);
int key_list(struct cli *cli);
int key_rotate(struct cli *cli);

/* ---- oxbow_token.c ------------------------------------------------------------------------------------------------ */

int ui_run(struct cli *cli);
int node_drain_dry_run(struct cli *cli);
int token_create(struct cli *cli);
int token_list(struct cli *cli);
int token_revoke(struct cli *cli);
int sso_set(struct cli *cli);
int sso_show(struct cli *cli);
int sso_disable(struct cli *cli);
int audit_run(struct cli *cli);

/* ---- oxbow_snapshot.c --------------------------------------------------------------------------------------------- */

/* "db@monday" into its two parts, the first to be free()d; *snapshot is NULL if there is no '@'. */
char *split_at(const char *ref, char **snapshot);
int snapshot_create(struct cli *cli);
int snapshot_list(struct cli *cli);
int snapshot_show(struct cli *cli);
int snapshot_delete(struct cli *cli);
int snapshot_rename(struct cli *cli);
int snapshot_usage(struct cli *cli);

/* ---- snapshot_groups.c -------------------------------------------------------------------------------------------- */

int snapshot_create_group(struct cli *cli);
int snapshot_list_groups(struct cli *cli);
int snapshot_delete_group(struct cli *cli);

/* ---- oxbow_replica.c ---------------------------------------------------------------------------------------------- */

int replica_list(struct cli *cli);
int replica_add(struct cli *cli);
int replica_remove(struct cli *cli);
int replica_replace(struct cli *cli);
/* With --yes, removes every replica on a node that is offline, unless a volume still needs that node. */
void lost_node_replicas_remove(struct cli *cli, const char *ref);

/* ---- oxbow_mirror.c ----------------------------------------------------------------------------------------------- */

int volume_move(struct cli *cli);
int volume_unpin(struct cli *cli);
int volume_salvage(struct cli *cli);
int volume_salvage_all(struct cli *cli); /* salvage_all.c */
int volume_scrub(struct cli *cli);
int node_list(struct cli *cli);
int node_show(struct cli *cli);
/* Gives each node the member "scheduling" for tables: whether it may get new replicas, which says nothing about its health. */
void nodes_scheduling_set(const struct js *nodes);
int cluster_rebuild_meta(struct cli *cli);

/* ---- oxbow_wish.c ------------------------------------------------------------------------------------------------- */

/* --replicas, --spread, --locality, --tags, --min-in-sync and --quorum, as far as they are given. */
void body_set_wish(struct cli *cli, struct js *body);
int volume_set(struct cli *cli);
int volume_why(struct cli *cli);
int node_cordon(struct cli *cli);
int node_maintenance(struct cli *cli);
int node_uncordon(struct cli *cli);
int node_forget(struct cli *cli);
int node_drain(struct cli *cli);
int node_pools(struct cli *cli);
int pool_tag(struct cli *cli);
int pool_evacuate(struct cli *cli);

/* ---- oxbow_cluster.c ---------------------------------------------------------------------------------------------- */

int cluster_init(struct cli *cli);
int cluster_join(struct cli *cli);
int cluster_leave(struct cli *cli);
int cluster_status(struct cli *cli);
int cluster_settings(struct cli *cli);
int cluster_rebalance(struct cli *cli);
int cluster_set(struct cli *cli);
int cluster_ticket(struct cli *cli);

/* ---- cluster_managed.c -------------------------------------------------------------------------------------------- */

int cluster_init_managed(struct cli *cli);
int cluster_invite(struct cli *cli); /* prints a new join token */
/* The cluster's ticket, from the node that issued this join token; for ticket_text_free. */
char *invitation_redeem(const char *text);
/* Waits until etcd's members are as they should be, and replaces `joined` by the cluster as it is then. */
void cluster_settle(struct cli *cli, struct answer *joined);
void cluster_settle_if_managed(struct cli *cli);
void cluster_tolerance_print(const struct js *cluster);
int cluster_recover(struct cli *cli);
int cluster_readdress(struct cli *cli);
int cluster_rotate_secret(struct cli *cli);

/* ---- oxbow_nvme.c ------------------------------------------------------------------------------------------------- */

int volume_allow(struct cli *cli);
int volume_disallow(struct cli *cli);
int volume_unreserve(struct cli *cli);
int nvme_list(struct cli *cli);

/* ---- oxbow_lease.c ------------------------------------------------------------------------------------------------ */

/* A line for each holder, then the warnings; none if nobody holds it. */
struct js *lease_lines(const struct js *lease);
void lease_print(const struct js *lease, const char *prefix);
int lease_show(struct cli *cli);
int lease_take(struct cli *cli);
int lease_give_up(struct cli *cli);
int lease_revoke(struct cli *cli);
int lease_forget(struct cli *cli);

/* ---- libvirt/ ----------------------------------------------------------------------------------------------------- */

int libvirt_disk(struct cli *cli);
int libvirt_attach(struct cli *cli);
int libvirt_snapshot(struct cli *cli);
int libvirt_hook(struct cli *cli);

/* ---- oxbow_ublk.c ------------------------------------------------------------------------------------------------- */

int ublk_attach(struct cli *cli);
int ublk_detach(struct cli *cli);
int ublk_list(struct cli *cli);

/* ---- oxbow_job.c -------------------------------------------------------------------------------------------------- */

int job_list(struct cli *cli);
int job_show(struct cli *cli);
int job_watch(struct cli *cli);
int job_cancel(struct cli *cli);
int job_throttle(struct cli *cli);

/* ---- oxbow_daemon.c ----------------------------------------------------------------------------------------------- */

int events_run(struct cli *cli);
int ready_run(struct cli *cli);
int version_run(struct cli *cli);
/* Whether it is ready, once it answers: patient with a daemon that is about to start. */
struct answer ready_ask(struct cli *cli, unsigned wait_s);
/* A line for each of what /v1/ready says, and its hint. */
void reasons_print(const struct js *reasons);

/* ---- oxbow_status.c ----------------------------------------------------------------------------------------------- */

int status_run(struct cli *cli);

/* ---- oxbow_metrics.c ---------------------------------------------------------------------------------------------- */

int metrics_run(struct cli *cli);

/* ---- oxbow_support.c ---------------------------------------------------------------------------------------------- */

int support_run(struct cli *cli);

/* ---- oxbow_top.c -------------------------------------------------------------------------------------------------- */

int top_run(struct cli *cli);

#endif
