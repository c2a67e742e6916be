/*
 * csi.h: what Kubernetes asks of a storage system, as functions: the verbs of the Container Storage Interface over the daemon's API and the commands of
 * the host.
 *
 *     csi_create.c       CreateVolume                                        controller: any node's daemon will do
 *     csi_controller.c   volumes validated, expanded, modified and deleted
 *     csi_snapshot.c     snapshots, and the deleted volumes that hold them
 *     csi_backup.c       snapshots that are backups
 *     csi_claim.c        claims that restore themselves
 *     csi_reclaim.c      claims that get their surviving volume back
 *     csi_group.c        group snapshots
 *     csi_group_backup.c group snapshots that are backups
 *     csi_metadata.c     allocated and changed ranges of snapshots
 *     csi_freeze.c       file systems frozen around a snapshot
 *     csi_lease.c        which node may use a volume
 *     csi_list.c         lists, health and capacity
 *     csi_admit.c        a volume's list of allowed NVMe hosts
 *     csi_request.c      capabilities, sizes and parameters, checked
 *     csi_codes.c        the code that makes each caller do the right thing
 *     csi_node.c         stage, publish, expand, statistics                  node: on the node where the pod is
 *     csi_host.c         a volume's device and mounts on this host
 *     csi_luks.c         LUKS containers, opened and closed
 *     csi_format.c       when a volume may be formatted; mounting
 *
 * Every verb may come again, after a time-out as well as after a success, and then does what is left to do. A verb that fails undoes what it did. A mirrored volume is
 * served by the node where it is used: there its home moves when it is staged.
 *
 *   who owns memory   what a verb puts into its answer comes from csi_memory, and is freed with the call
 *   errors            gRPC's codes, with a sentence
 *   blocks            yes: one thread a call
 */
#ifndef OXBOW_CONTROL_CSI_H
#define OXBOW_CONTROL_CSI_H

#include "base/list.h"
#include "control/csi_names.h"
#include "control/js.h"

#include <protobuf-c/protobuf-c.h>

#define CSI_DRIVER_NAME "csi.oxbow.storage"

/* Of gRPC. */
enum csi_code {
	CSI_OK = 0,
	CSI_CANCELLED = 1,
	CSI_INVALID = 3,
	CSI_NOT_FOUND = 5,
	CSI_EXISTS = 6,
	CSI_NO_ROOM = 8,
	CSI_PRECONDITION = 9,
	CSI_ABORTED = 10,
	CSI_OUT_OF_RANGE = 11,
	CSI_UNIMPLEMENTED = 12,
	CSI_INTERNAL = 13,
	CSI_UNAVAILABLE = 14,
};

/* The world outside, which a test may be. */
struct csi_outside {
	/* The daemon's API. Returns the HTTP status, 0 if it was not reached, and in *answer what it said: to be js_free()d, NULL if that is no JSON. */
	int (*ask)(void *ctx, const char *method, const char *target, const struct js *body,
		   struct js **answer);
	/* A program, with a NULL after its last word. Returns its exit status, and in *output what it wrote, on stdout if that is 0 and else on stderr: to be free()d.
	 * `input` is its standard input, and may be secret; NULL: none. */
	int (*run)(void *ctx, const char *const *words, const char *input, char **output);
	/* Short texts that outlive the driver but need not outlive a reboot: the arguments that a mount was made with. note_get returns NULL or a
	 * text to be free()d. note_set with NULL removes the note, and returns NULL or a static text that says why it failed. */
	char *(*note_get)(void *ctx, const char *key);
	const char *(*note_set)(void *ctx, const char *key, const char *text);
	void *ctx;
};

/* The host's files, which a test may be. Starting a program for each of these would cost more than the rest of a stage. What can fail returns
 * NULL, or a static text that says why. What they give is to be free()d. */
struct csi_files {
	/* Up to max_bytes from its start, followed by a NUL. */
	const char *(*read)(const char *path, size_t max_bytes, char **bytes, size_t *len_bytes);
	/* The paths that match a shell pattern, one a line. */
	char *(*find)(const char *pattern);
	/* An absolute path without links, "." and "..". It need not exist. */
	const char *(*resolve)(const char *path, char **resolved);
	/* With its parents, unless it exists. */
	const char *(*directory_make)(const char *path);
	/* Has the file system that is mounted for writing there stopped after an error? ext4 notices an aborted journal only at the next change.
	 * `may_wait` finds that too, but waits while the file system is frozen. */
	bool (*is_broken)(const char *path, bool may_wait);
	/* Around an unmount: the driver's background work lets go of the mount, within a few seconds, and leaves it alone. */
	void (*unmount_begin)(const char *path);
	void (*unmount_end)(const char *path);
	/* A bind mount that has "ro", "nosuid", "nodev", "noexec" and "nosymfollow" from the start, as far as `flags` has them after a comma.
	 * False: nothing was mounted, as always before Linux 5.12. */
	bool (*bind)(const char *source, const char *target, const char *flags);
};

/* Set before the first call, and constant from then on. */
extern struct csi_settings {
	const struct csi_files *files;
	bool has_topology;
	uint32_t max_volumes; /* of one node; 0: no limit */
	/* This node as an NVMe host: the random part of its NQN, and its DH-HMAC-CHAP secret. All NULL if they could not be stored. */
	const char *host_tag, *host_secret, *host_secret_file;
} csi_settings;

struct csi_call {
	const struct csi_outside *outside;
	struct uuid id; /* random */
	/* Sends one message of a streamed answer, ahead of the last. False: the caller is gone. NULL: they are dropped. */
	bool (*send)(struct csi_call *c, const ProtobufCMessage *message);
	struct list memory; /* initialised by csi_call_run */
	bool has_changed;   /* the daemon has carried out a request other than GET */
	bool has_leftovers; /* it has failed, and what it or an earlier call began may still be there */
	bool deletes; /* it succeeds if its object is not found, so a daemon that cannot tell must not be believed */
	enum csi_code code;
	char message[800];
};

struct csi_verb {
	const char *path; /* "/csi.v1.Controller/CreateVolume" */
	const ProtobufCMessageDescriptor *in, *out;
	void (*run)(struct csi_call *c, const void *in, void *out);
	bool is_of_volume; /* no two of them of one volume at once */
};

/* NULL: there is none. */
const struct csi_verb *csi_verb_at(size_t index);
const struct csi_verb *csi_verb_find(const char *path);
/* `out` is an initialised message of verb->out, good until csi_call_free. */
void csi_call_run(struct csi_call *c, const struct csi_verb *verb, const void *in, void *out);
void csi_call_free(struct csi_call *c);
/* By the daemon's answer to GET /v1/ready. One broken volume or pool makes it not ready, but it still serves every other claim. */
bool csi_daemon_is_usable(int status, const struct js *readiness);

/* ---- for the verbs themselves ------------------------------------------------------------------------------------------------ */

/* Zeroed. */
void *csi_memory(struct csi_call *c, size_t size_bytes);
/* A long call frees all that it has allocated since a mark. */
const struct list *csi_memory_mark(const struct csi_call *c);
void csi_memory_release(struct csi_call *c, const struct list *mark);
/* An empty message: CSI_NEW(c, volume_status). */
void *csi_message(struct csi_call *c, const ProtobufCMessageDescriptor *type);
#define CSI_NEW(c, type) csi_message(c, &csi__##type##__descriptor)
OX_PRINTF(2, 3) char *csi_text(struct csi_call *c, const char *format, ...);
/* The first error stays. Returns false. */
OX_PRINTF(3, 4) bool csi_fail(struct csi_call *c, enum csi_code code, const char *format, ...);

/* The answer lives as long as the call; NULL: it failed, and the call with it. `target` as csi_text makes it, of names that need no escapes. */
const struct js *csi_ask(struct csi_call *c, const char *method, const char *target, struct js *body);
/* As csi_ask_or, for a volume's deletion or revert. If the trash has no space, it is done for good, since Kubernetes would retry for ever. */
void csi_discard(struct csi_call *c, const char *method, const char *target, struct js *body, int tolerated);
/* As csi_ask, where 404 is an answer, too: then NULL, and the call has not failed. */
const struct js *csi_find(struct csi_call *c, const char *target);
/* As csi_ask, but the status `tolerated` is no failure: then NULL, and the call has not failed. */
const struct js *csi_ask_or(struct csi_call *c, const char *method, const char *target, struct js *body,
			    int tolerated);
/* JSON that lives as long as the call; NULL if `text` is NULL or no JSON. */
const struct js *csi_parse(struct csi_call *c, const char *text);
/* Members of an object; "" and 0 if they are missing. */
const char *csi_field(const struct js *object, const char *key);
uint64_t csi_number(const struct js *object, const char *key);
/* The volume with this id. NULL: there is none, or it is deleted or unfinished (CSI_NOT_FOUND), or another error, and the call has failed. */
const struct js *csi_volume(struct csi_call *c, const char *volume_id);
/* False if it is deleted or unfinished. */
bool csi_volume_is_visible(const struct js *volume);
/* What it wrote, without the newline at the end. NULL: it failed, and the call with it. */
const char *csi_run(struct csi_call *c, const char *const *words);
/* The same, but any exit status is an answer. */
int csi_try(struct csi_call *c, const char *const *words, const char **output);
int csi_try_with_input(struct csi_call *c, const char *const *words, const char *input, const char **output);

#define CSI_WORDS(...) ((const char *const[]){__VA_ARGS__, NULL})

/* Nothing is asked or run for a call that has failed. Between these two it is, to clean up; the call keeps its first error. */
struct csi_failure {
	enum csi_code code;
	const char *message;
};
struct csi_failure csi_cleanup_begin(struct csi_call *c);
void csi_cleanup_end(struct csi_call *c, struct csi_failure failure);

/* The driver keeps its durable state in the names of volumes and snapshots, each followed by a uuid. Every node sees a name, it changes
 * atomically, and a clone does not inherit it. Those of volumes are in csi_names.h. */
#define CSI_CLONING "csi-cloning-" /* the snapshot that a volume is being cloned from */
#define CSI_FORMATTING                                                                                       \
	"csi-formatting-" /* a snapshot that says: mkfs was started, and is not known to have finished */
bool csi_has_prefix(const char *text, const char *prefix);
/* Fails the call unless the specification allows this name. */
bool csi_name_check(struct csi_call *c, const char *name);
/* For the target of a request. */
const char *csi_escape(struct csi_call *c, const char *text);
char *csi_uuid_text(struct csi_call *c, const struct uuid *id);
/* In lower case; NULL if it is no uuid. */
const char *csi_uuid_canonical(struct csi_call *c, const char *text);

/* An id may still be taken when its name is free again: by a deleted volume's snapshots, by replicas that await removal, by a layer that
 * clones read. So a name has several ids, which agree in their first CSI_ID_NAME_BYTES. */
#define CSI_ID_NAME_BYTES 10u
#define CSI_ID_VARIANTS	  256u
struct uuid csi_id_variant(struct uuid id, unsigned variant);
/* The first id of what is called so. */
struct uuid csi_id_of(const char *kind, const char *name);
/* A name that the daemon takes: this one, or one made of the id. */
const char *csi_name_of(struct csi_call *c, const char *name, const struct uuid *id);

/* ---- csi_codes.c ---- */

/* What a call that has ended answers. */
enum csi_code csi_code_for_caller(const struct csi_call *c, const struct csi_verb *verb);

/* ---- csi_group.c ---- */

/* Did CreateVolumeGroupSnapshot make it? `group` is a group, or a snapshot's "group". */
bool csi_group_is_ours(struct csi_call *c, const struct js *group);
/* The daemon's group snapshot for this request, taken now unless it exists. NULL: the call has failed. */
struct Csi__CreateVolumeGroupSnapshotRequest;
const struct js *csi_group_take(struct csi_call *c, const struct Csi__CreateVolumeGroupSnapshotRequest *q);
/* NULL: there is none, and the call has not failed; or it has. */
const struct js *csi_group_find(struct csi_call *c, const char *group_id);
/* With its snapshots, and the deleted volumes that only those have kept. NULL is harmless. */
void csi_group_drop(struct csi_call *c, const struct js *group);

/* ---- csi_lease.c ---- */

/* This node; NULL: the call has failed. */
const struct js *csi_node_here(struct csi_call *c);
/* Reserves the lease for this node (csi_node_here), displacing a dead holder, and returns it. NULL: the call has failed (CSI_PRECONDITION: the volume is in use).
 * A reservation that is not used lapses after the fail-over time. */
const struct js *csi_lease_reserve(struct csi_call *c, const char *volume_id, const struct js *node,
				   bool is_shared);
/* Leaves an assignment, and the lease of an attached host, as they are. */
void csi_lease_unreserve(struct csi_call *c, const char *volume_id);

/* ---- csi_admit.c ---- */

/* Takes a node off the volume's list of allowed hosts: the one of this name, with "" all, with NULL this one. */
void csi_admission_end(struct csi_call *c, const char *volume_id, const char *node);

/* ---- csi_snapshot.c ---- */

/* The two halves of a snapshot id, in lower case; false if it is none of ours. */
bool csi_snapshot_id_split(struct csi_call *c, const char *snapshot_id, const char **volume,
			   const char **snapshot);
/* False for those that hold the driver's own state. */
bool csi_snapshot_is_of_user(const struct js *snapshot);
/* The array of a volume's snapshots, oldest first. NULL: there is no such volume, or the call has failed. */
const struct js *csi_snapshots(struct csi_call *c, const char *volume_id);
/* The element of `list` whose member `key` is `value`, or NULL. */
const struct js *csi_element(const struct js *list, const char *key, const char *value);
/* By the id that CreateSnapshot gave. NULL: there is none, and the call has not failed; or it has. */
const struct js *csi_snapshot_find(struct csi_call *c, const char *snapshot_id);
/* The same, also of another node's local volume. */
const struct js *csi_snapshot_reach(struct csi_call *c, const char *snapshot_id);
/* The driver's own snapshots. Deleting one that is not there succeeds. */
const struct js *csi_snapshot_take(struct csi_call *c, const char *volume_id, const char *name);
void csi_snapshot_drop(struct csi_call *c, const char *volume_id, const char *name);
/* A snapshot, as the daemon shows it, for an answer. */
struct Csi__Snapshot *csi_snapshot_describe(struct csi_call *c, const struct js *snapshot);
/* How many of them outlive their volume: not the driver's own, nor those that Oxbow takes by itself. */
size_t csi_snapshots_of_users(const struct js *snapshots);
/* As DeleteSnapshot. */
void csi_snapshot_delete(struct csi_call *c, const char *handle);
/* Removes the volume if it is deleted and has no user's snapshot left. */
void csi_deleted_collect(struct csi_call *c, const char *volume_id);

/* ---- csi_freeze.c ---- */

/* Has the volumes' file systems frozen, wherever they are mounted. Never fails the call. Returns what csi_thaw takes. */
const char *csi_freeze(struct csi_call *c, const char *const *volume_ids, size_t count);
/* Also for a call that has failed. NULL is harmless. */
void csi_thaw(struct csi_call *c, const char *freeze);
/* Where the driver has mounted the volume for writing on this host. NULL: nowhere, or the call has failed. */
const char *csi_freezable_mount(struct csi_call *c, const char *volume_id);

#define CSI_VERB(name) void csi_##name(struct csi_call *c, const void *in, void *out)
CSI_VERB(plugin_info);
CSI_VERB(plugin_capabilities);
CSI_VERB(probe);
CSI_VERB(controller_capabilities);
CSI_VERB(create_volume);
CSI_VERB(delete_volume);
CSI_VERB(controller_publish);
CSI_VERB(controller_unpublish);
CSI_VERB(validate_capabilities);
CSI_VERB(create_snapshot);
CSI_VERB(delete_snapshot);
CSI_VERB(group_capabilities);
CSI_VERB(create_group_snapshot);
CSI_VERB(get_group_snapshot);
CSI_VERB(delete_group_snapshot);
CSI_VERB(metadata_allocated);
CSI_VERB(metadata_delta);
CSI_VERB(controller_expand);
CSI_VERB(controller_modify);
CSI_VERB(list_volumes);
CSI_VERB(get_volume);
CSI_VERB(list_snapshots);
CSI_VERB(get_snapshot);
CSI_VERB(get_capacity);
CSI_VERB(node_capabilities);
CSI_VERB(node_stage);
CSI_VERB(node_unstage);
CSI_VERB(node_publish);
CSI_VERB(node_unpublish);
CSI_VERB(node_stats);
CSI_VERB(node_expand);
CSI_VERB(node_info);

#endif
