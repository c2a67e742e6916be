/* repo_impl.h: what the files of the backup repository share. Calls that return an error code suspend. */
#ifndef OXBOW_BACKUP_REPO_REPO_IMPL_H
#define OXBOW_BACKUP_REPO_REPO_IMPL_H

#include "backup/objects/objects_versions.h"
#include "backup/parallel.h"
#include "backup/repo/repo_format.h"
#include "backup/repo/repo_owner.h"
#include "base/htab.h"
#include "rt/bulk.h"
#include "rt/pacer.h"

/* None of these is part of the format. The simulator makes them small. */
struct repo_tuning {
	uint32_t pack_bytes, index_pack_bytes;
	uint32_t checkpoint_chunks; /* a backup records its progress after reading so many */
	uint32_t walk_batch;	    /* blobs that a walk reads together */
	uint32_t table_packs;	    /* packs that a collection or verification holds in memory */
};

#define CONFIG_KEY	    "repo.json"
#define CONFIG_VERSIONS_MAX 64u /* that a recovery tries */
#define LOG_HINTS	    1024

struct repo {
	struct target target;
	struct repo_keys keys;
	struct repo_tuning tuning;
	char *config_text;
	size_t config_bytes;
	bool honours_conditions; /* seen through this handle */
	struct uuid owner_id;
	const struct repo_lock *lock; /* NULL: none */
	/* Where the logs of some volumes were last seen to end. */
	struct log_hint {
		struct uuid volume_id;
		uint32_t number;
	} log_hints[LOG_HINTS];
	uint64_t fetching_bytes; /* in the buffers of all blobs_read() calls */
	uint32_t fetching_count; /* their requests */
	struct waitq fetching_changed;
	struct repo_heartbeat { /* as repo_beats_read() last found them */
		struct uuid hash;
		struct point_beat *beats;
		size_t count;
		unsigned missed_count; /* listings since it was replaced */
	} * heartbeats;
	size_t heartbeat_count;
	uint64_t heartbeats_read_ns; /* when that began; 0: never */
	struct fmutex heartbeats_lock;
};

struct repo_volume {
	struct repo *repo;
	struct uuid id;
};

/* ---- repo_target.c ---- */

/* Checks that the target is in Oxbow's format, and that its location still holds it (B9). */
OX_CHECKED int repo_enter(struct target *target, struct repo **out, struct objects_why *why);
OX_CHECKED int repo_identity_check(struct repo *repo, struct objects_why *why);
/* OXE_UNSUPPORTED unless the server honours conditional PUT (B1). For a target with an owner, repo_owner_check() instead. */
OX_CHECKED int repo_conditions_check(struct repo *repo, struct objects_why *why);
/* "volumes/ID/FOLDER/NAME"; returns `key`. */
char *volume_key(const struct repo_volume *volume, const char *folder, const char *name,
		 char key[OBJECTS_KEY_MAX]);
char *pack_key(const struct repo_volume *volume, const struct pack_id *id, char key[OBJECTS_KEY_MAX]);

/* ---- repo_list.c ---- */

/* *ids is to be free()d, also on failure. */
OX_CHECKED int repo_volumes_list(struct repo *repo, struct uuid **ids, size_t *count,
				 struct objects_why *why);
OX_CHECKED int repo_list(struct target *target, const struct target_query *query, struct backup_list *out,
			 struct objects_why *why);
/* Lets a listing find the volume by each name that its backups have. */
OX_CHECKED int repo_names_store(const struct repo_volume *volume, const struct volume_state *state,
				struct objects_why *why);

/* ---- repo_owner.c ---- */

/* As objects_create(), for the log record `key` of a target that has an owner. OXE_EXISTS may also be this call's doing, or only a lost race. */
OX_CHECKED int owned_record_create(const struct repo_volume *volume, uint32_t number, const char *key,
				   const struct text *bytes, struct objects_why *why);

/* ---- repo_task.c ---- */

/* One call's use of its repo_control. */
struct task {
	struct repo_control *control, unwatched;
	struct rate_limit limit;
};

void task_init(struct task *task, struct repo_control *control);
/* Counts bytes as read, and waits as long as the rate limit demands. OXE_CANCELLED. */
OX_CHECKED int task_pace(struct task *task, uint64_t read_bytes, struct objects_why *why);
void task_advance(struct task *task, uint64_t done_bytes, uint64_t sent_bytes);
void task_finish(struct task *task);

/* ---- repo_log.c ---- */

/* Of a key in a folder of records. 0: it is no record. Does not suspend. */
uint32_t record_number_of(const char *key);
/* Replaces `state`, which is zero or an earlier state, with the newest. It may be stale by the time it returns, which is safe (B5). */
OX_CHECKED int log_load(const struct repo_volume *volume, struct volume_state *state,
			struct objects_why *why);

#define LOG_UNCHANGED 1

/* Edits a state whose `number` is already that of the new record. Returns 0, LOG_UNCHANGED or an error, and does not suspend.
 * It runs again after a conflict or a lost reply, so it must recognise its own effect. */
typedef int log_change_fn(void *ctx, struct volume_state *state, struct objects_why *why);

/* Applies `change` to the newest state, atomically. `state` is a loaded state before, and the resulting one after a success. */
OX_CHECKED int log_commit(const struct repo_volume *volume, struct volume_state *state, log_change_fn *change,
			  void *ctx, struct objects_why *why);
/* The same, for a caller that has not loaded the log and does not need the result. */
OX_CHECKED int log_update(struct target *target, const struct uuid *volume_id, log_change_fn *change,
			  void *ctx, struct objects_why *why);

struct backup_record *state_find(const struct volume_state *state, const struct uuid *backup_id);
struct backup_record *state_newest(const struct volume_state *state); /* complete; NULL if there is none */
void volume_state_remove(struct volume_state *state, struct backup_record *backup);

/* ---- repo_term.c ---- */

struct term state_term(const struct volume_state *state);
/* F1: OXE_REVOKED unless the holder of `own` may change this state. NULL may. Does not suspend. */
OX_CHECKED int state_term_check(const struct volume_state *state, const struct term *own,
				struct objects_why *why);
/* The same for the newest record. */
OX_CHECKED int volume_term_check(const struct repo_volume *volume, const struct term *own,
				 struct objects_why *why);

/* ---- repo_blob.c ---- */

enum blob_fault { BLOB_SOUND, BLOB_PACK_MISSING, BLOB_PACK_SHORT, BLOB_WRONG };

struct blob_read {
	struct entry entry;
	void *out;	 /* REPO_CHUNK_BYTES, or a struct index_node; NULL to check only */
	uint8_t *stored; /* may be NULL: gets the compressed form, entry.len_bytes - SEAL_TAG_BYTES long */
	enum blob_fault fault; /* the result */
};

#define BLOB_GAP_BYTES (128 * KiB) /* blobs this close are fetched by one request */

/* Fetches and checks blobs of one level. Damage is no error: it is each blob's `fault`. */
OX_CHECKED int blobs_read(const struct repo_volume *volume, unsigned level, struct blob_read *reads,
			  size_t count, struct objects_why *why);
/* "pack URL/KEY is missing", as the text of `why`. Returns OXE_CORRUPT. */
int blob_fault_describe(const struct repo_volume *volume, const struct pack_id *pack, enum blob_fault fault,
			struct objects_why *why);

/* ---- repo_index.c ---- */

struct index_cache {
	const struct repo_volume *volume;
	struct htab by_place;
	struct list by_use;
	enum blob_fault fault; /* behind index_node_get's OXE_CORRUPT, until the caller suspends */
};

void index_cache_init(struct index_cache *cache, const struct repo_volume *volume);
void index_cache_free(struct index_cache *cache);
void index_cache_drop(struct index_cache *cache);
/* Copies the node that entries[0] points to; for a hole, an empty one. The other entries are its later siblings, which may be fetched with it.
 * OXE_CORRUPT if it is damaged. */
OX_CHECKED int index_node_get(struct index_cache *cache, const struct entry *entries, size_t count,
			      unsigned level, struct index_node *out, struct objects_why *why);

/* ---- repo_pack.c ---- */

/* Writes the packs of one attempt, and uploads them in the background. For one fiber. */
struct packer;
struct packer *packer_new(const struct repo_volume *volume, uint32_t session, uint64_t writer,
			  struct task *task);
void packer_free(struct packer *packer); /* Suspends until its uploads have ended. */
/* Adds a chunk in compressed form. `entry` has its hash, and gets the rest. `stored` must stay until packer_chunks_copy has returned. */
OX_CHECKED int packer_chunk_add(struct packer *packer, uint32_t chunk, const uint8_t *stored,
				size_t len_bytes, struct entry *entry, struct objects_why *why);
void packer_chunks_copy(struct packer *packer); /* Suspends. */
/* An empty node becomes a hole. */
OX_CHECKED int packer_node_add(struct packer *packer, const struct index_node *node, unsigned level,
			       struct entry *out, struct objects_why *why);
/* Everything added so far is in the target when it returns 0. */
OX_CHECKED int packer_flush(struct packer *packer, struct objects_why *why);

struct listed_pack {
	struct pack_id id; /* session 0: the listing has ended */
	uint64_t size_bytes;
};

/* Lists a volume's packs in ascending order. */
struct pack_listing {
	struct objects_listing listing;
	size_t next;
	char prefix[OBJECTS_KEY_MAX], after[OBJECTS_KEY_MAX];
	struct objects *store;
};

void pack_listing_init(struct pack_listing *l, const struct repo_volume *volume, const struct pack_id *after);
OX_CHECKED int pack_listing_next(struct pack_listing *l, struct listed_pack *out, struct objects_why *why);
void pack_listing_free(struct pack_listing *l);

/* ---- repo_resume.c ---- */

/* The chunks that earlier attempts at a backup have uploaded. */
struct resume;
struct resume *resume_new(const struct repo_volume *volume, uint32_t session, uint32_t first_chunk);
void resume_free(struct resume *resume);
/* A hole if none of them has this chunk. Ask in ascending order. */
OX_CHECKED int resume_find(struct resume *resume, uint32_t chunk, struct entry *out, struct objects_why *why);

/* ---- repo_image.c, repo_collect.c ---- */

OX_CHECKED int repo_image_open(struct target *target, const struct uuid *volume_id,
			       const struct uuid *backup_id, struct image **out, struct objects_why *why);
/* Points damaged backups to sound blobs with the same content. `state` is a loaded state. */
OX_CHECKED int repo_heal(const struct repo_volume *volume, struct volume_state *state, struct task *task,
			 struct objects_why *why);

#endif
