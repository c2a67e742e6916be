/*
 * cluster_private.h: what the files of a cluster's run share: the run, its clients' requests and snapshots, and who does what.
 *
 * There is one run at a time (the_run), on one thread; a callback that gets a node or an engine finds the run there. What is drawn is drawn from the
 * one generator of the seed, so that the order of draws is part of the run. The run owns its engines and snapshots to its end; a `doing` lies
 * on its client's stack.
 */
#ifndef OXBOW_SIM_CLUSTER_PRIVATE_H
#define OXBOW_SIM_CLUSTER_PRIVATE_H

#include "base/log.h"
#include "data/export/engine.h"
#include "data/replica/call.h"
#include "sim/cluster/cluster.h"
#include "sim/cluster/cluster_run.h"
#include "sim/cluster/cluster_shape.h"
#include "sim/pool/pool_damage.h"
#include "sim/pool/pool_run.h"

#define SNAPSHOTS_MAX  12u
#define ENGINES_MAX    1000u
#define WELL_WITHIN_NS (120 * NS_PER_S)
#define KEPT_RECORD    "volume" /* what engines are told to keep with each replica */
#define RECENT_MAX     16u
#define LOST_MAX       64u
#define DECAYED_MAX    32u
#define DAMAGES_MAX    4u
#define LOST_POOLS_MAX 4u
#define MACHINES_LOST  2u /* at most */

enum climate { FAIR, DISK_ERRORS, LOST_SECTORS, SMALL_POOLS, NO_SPACE_BELOW, DAMAGED_PAGES };

struct snapshot {
	struct uuid id;
	char name[POOL_NAME_MAX + 1];
	struct history_image *image; /* NULL: nobody knows what it holds */
	bool is_deleted;	     /* or being so */
	bool is_gone;		     /* its deletion was acknowledged */
	bool is_renamed;	     /* nobody knows what it is called */
	bool has_given_id;	     /* to a later one; `id` names nothing since */
	uint32_t unanswered;	     /* reads and deletions of it */
};

/* What a client writes: a value, but zeroes in the last sectors. */
struct written {
	struct place at;
	uint64_t value, zero_count;
};

struct cluster_volume {
	uint32_t index;
	struct uuid id;
	struct uuid origin_id, origin_layer_id; /* it is a clone of that one's snapshot; nil: it is none */
	struct shape shape;
	struct history *history;
	uint64_t size_bytes;	       /* that it has for certain */
	struct mirror_options options; /* what its engines have in common */
	uint32_t clients;	       /* of each engine */

	/* Its record in the store of views. */
	struct view view;
	uint64_t revision, swaps, swaps_at_peace;

	struct cluster_engine
		*engines[CLUSTER_NODES]; /* the last that each node's process started; NULL: none */
	uint64_t engine_wanted_ns;	 /* none is left: when to start one */
	bool has_all[CLUSTER_NODES];	 /* of what a member must have; its machine was not off since */

	bool is_left_behind[CLUSTER_NODES]; /* the store calls it a member, and it has missed a write (V22) */
	bool has_failed_replica;	    /* at some time */

	uint64_t open_asked
		[CLUSTER_NODES]; /* when the last open that succeeded there was asked for (cluster_probe.c) */

	struct snapshot snapshots[SNAPSHOTS_MAX];
	uint32_t snapshot_count, snapshots_max;
	struct cluster_engine *snapshot_under_way; /* who makes one, or the like; NULL: nobody */
	uint64_t reverts, reverts_at_peace;	   /* asked for */
	struct place recent[RECENT_MAX];	   /* a ring of the last changes that were asked for */
	uint64_t recent_count;
	uint32_t scrubs_left;

	enum own_crc own_crc;	   /* of most of its data */
	struct written earlier[4]; /* some writes, to be repeated */
	struct written log_block;  /* as far as it has grown */
	struct written commit;	   /* that was made to rot (cluster_rot.c); value 0: none */
	bool awaits_blackout;	   /* which one of its next writes sets off */

	/* Generations of its lease (cluster_hosts.c): the last that was granted, and the last that has completed a request. */
	uint32_t generation, admitted;

	/* For rollbacks (cluster_rollback.c). */
	struct view old_view;
	struct view image_view; /* when the last image of a disk was taken */
	uint64_t epoch_before_rollback;
	uint64_t mark_seen; /* the last progress mark seen since the image of a disk was taken */
	uint32_t marks_seen;

	/* Blocks that were damaged on some disk (cluster_lost.c). */
	struct lost_block {
		uint64_t number;
		uint32_t holders; /* nodes, by bit, that have every version of it for certain */
		bool is_unproven; /* an engine has found a version that may be older */
		uint32_t keepers; /* nodes that have stored it in a placeholder */
	} lost_blocks[4 * LOST_MAX];
	uint32_t lost_block_count;
	bool one_had_all;    /* of the in-sync replicas, when that was last looked at */
	uint64_t flushed_ns; /* what any disk held before then is durable on every in-sync replica */
	bool any_may_be_lost;
	uint64_t repair_ns, move_ns; /* when somebody looks again */
	bool is_at_rest;	     /* its engine has cleaned up (cluster_rest.c) */
	bool is_inspected;	     /* it has been judged, and its engine fenced by that */
};

/* A replica as the Progress checker sees it (cluster_progress.c). */
struct replica_progress {
	uint64_t good_since_ns, incarnation;
	bool is_in;	  /* the view, at the last look */
	uint32_t stalls;  /* in this ailment, */
	uint64_t left_ns; /* and when it left the view for the last one */
};

struct cluster_engine {
	struct cluster_volume *volume;
	struct mirror *mirror;
	struct uuid id;
	uint64_t number;
	struct cluster_node *node;
	bool is_over;	/* fenced, or its process is gone */
	bool is_moving; /* a copy is being added or given up */
	struct replica_probe *probes
		[CLUSTER_NODES];  /* of the replica on each node (cluster_probe.c); NULL: it never had one */
	uint64_t replica_changes; /* calls that write to a replica, counted by the probes */
	uint64_t begin_ns;
	struct rt_group users; /* fibers that use the mirror, which is closed after them */
	uint64_t closing_ns;   /* since when it is being closed; 0: it is not, or its process is gone */

	/* Its hosts (cluster_hosts.c). */
	struct engines *exports;
	struct connection *holder, *revoked;
	uint32_t generation;	/* the last grant that it knows of */
	uint32_t drained_below; /* no earlier generation may have a write in flight here */
	struct waitq grant_due;

	/* Its status (cluster_status.c): at the last look, and at the last `changed` callback. */
	struct mirror_status seen, announced;
	uint64_t scrubs_begun, scrubs_seen;

	struct replica_progress progress[CLUSTER_NODES];
	uint64_t excused_ns; /* when too few replicas last worked for it */
	uint64_t cause_ns;   /* when its status last named something that requests may wait for */
};

/* Between an engine and one of its replicas (cluster_probe.c). */
struct replica_probe {
	struct replica_ops ops; /* the replica's own, but for `call` */
	const struct replica_ops *real;
	struct cluster_engine *engine;
	const struct cluster_node *node;
	uint64_t incarnation; /* of that node's process, at the last open */
	uint64_t opened;      /* the moment of the volume's history at which its last open returned */
	struct replica_regions intents;
	unsigned shift; /* a region of `intents` is 1 << shift bytes */
	bool has_list;	/* in place of those */
	/* Of the layer that is being rebuilt: when that began, the data sent since, and the status then. */
	uint64_t fill_begin_ns, fill_sent_bytes;
	struct mirror_copy_status fill_before;
};

static inline struct replica_probe *probe_of(const struct replica *r)
{
	return container_of((struct replica_ops *)r->ops, struct replica_probe, ops);
}

/* A request of a client, until it has ended. */
struct doing {
	struct list link;
	struct cluster_engine *engine;
	struct fiber *fiber; /* of the client */
	struct history_write write;
	struct history_reader reader; /* if it is no write */
	bool is_write;
	bool needs_store;	      /* of views, even under the majority rule: a revert */
	uint64_t begin_ns, len_bytes; /* the length of a change */

	/* V13 (cluster_hosts.c). */
	struct connection *connection; /* NULL: it goes to the mirror directly */
	bool is_superseded,
		must_be_refused; /* when it began: a successor had been admitted; its handle had been revoked */
	bool has_ended;		 /* in the history, because a successor was admitted */
};

struct rollback {
	struct cluster_node *node;   /* whose disk it is about */
	struct sim_frozen *image;    /* NULL: none was taken */
	struct sim_frozen *original; /* the disk that a clone stands in for, until original_ns; NULL: none */
	struct uuid boot_id, original_boot_id;
	uint64_t original_ns;
	bool has_old_views;

	bool is_under_way; /* something went back, and has not been noticed yet: no other fault strikes */
	uint64_t since_ns;
	uint64_t incarnation; /* of the first process on the restored disk; 0: no disk went back */
	uint64_t restart_ns;  /* when to start engines that read the restored store of views; 0: never */
};

struct run {
	struct cluster cluster;
	struct cluster_volume volumes[CLUSTER_VOLUMES];
	uint32_t volume_count;
	struct list doing;
	struct cluster_engine *engines[ENGINES_MAX];
	uint32_t engine_count;
	uint64_t value_count, disk_bytes, call_max_ns;
	uint32_t actions_left;
	bool faults_are_over, clients_stop, is_done;

	/* What kind of run it is (cluster_plan.c). */
	enum climate climate;
	bool prefers_decay; /* as in struct cluster_spec */
	bool decays;	    /* lost sectors return wrong data, instead of an error */
	bool tears; /* all machines lose power under writes, and every power cut tears most of what is unflushed */
	bool spares_primaries; /* when all machines lose power, those with engines are only killed */
	bool clocks_differ;    /* each by up to a tenth */
	bool pauses;	       /* processes are stopped, and go on */
	bool hands_over;       /* engines drain, and give their volume away */
	bool moves_copies;     /* replicas are added and removed, whatever they are doing */
	bool flickers; /* machines are back before they are marked failed; clients hardly flush, and keep to one place */
	bool orders_often; /* every fourth request is a snapshot, or the like */
	bool reuses_ids;   /* new snapshots take those of deleted ones */
	bool has_helpers;  /* and its reads lend their buffers */
	bool ambushes; /* faults are aimed at the middle of calls and requests, and at the moment after an answer */
	bool loses_machines;	/* for good */
	bool rolls_back;	/* disks and the store of views go back in time */
	bool serves_remotely;	/* engines start where the volume has no replica, if they can */
	bool revokes_hosts;	/* the lease goes from host to host */
	bool fills;		/* all pools fill up at once, again and again */
	bool refuses;		/* replicas refuse control operations */
	uint32_t scatters_left; /* bursts of changes to many regions */

	bool has_ailments, has_ailed; /* nodes fall half dead; one has */

	bool was_short_of_space; /* some pool was nearly full at some time */
	uint64_t minder_rounds;

	struct uuid lost_pools[LOST_POOLS_MAX]; /* of machines that never return */
	uint32_t lost_pool_count;
	uint64_t replace_ns; /* when somebody looks for worn-out pools again */
	struct lost_page {
		struct sim_disk *disk;
		uint64_t offset_bytes;
	} lost[LOST_MAX]; /* of node 0, and the same blocks on other nodes */
	uint32_t lost_count;
	uint64_t disk_errors_ns; /* when another disk began to fail requests */
	uint32_t decayed_count;
	bool has_rotted;		    /* rot_one has damaged a block */
	struct damage damages[DAMAGES_MAX]; /* to pages of node 0 */
	uint32_t damage_count;
	struct rollback rollback;
	struct {
		struct cluster_volume *volume; /* NULL: none is under way */
		struct cluster_node *victim;   /* NULL: the cluster is still healing */
	} outage;			       /* cluster_quorum.c */
	uint64_t peace_ns;
	struct cluster_report *report;
	cluster_tell_fn *tell; /* NULL: nobody wants to hear the story while it happens */
};

#define volumes_for_each(v, r)                                                                               \
	for (struct cluster_volume *v = (r)->volumes; v < (r)->volumes + (r)->volume_count; v++)

extern struct run *the_run; /* cluster_run.c */

static inline uint64_t chance(struct run *r, uint64_t below)
{
	return prng_below(r->cluster.rng, below);
}

static inline uint64_t now_ns(const struct run *r)
{
	return sim_now_ns(r->cluster.sim);
}

static inline struct sim_disk *disk_of_node(const struct cluster_node *n)
{
	return sim_disk_find(n->machine, "/dev/sda");
}

/* The engine of the volume that runs on this node, and is not over. NULL: none. */
static inline struct cluster_engine *engine_on(const struct cluster_volume *v, const struct cluster_node *n)
{
	struct cluster_engine *e = v->engines[n->index];
	return e && !e->is_over ? e : NULL;
}

/* The store of views names it. */
static inline bool is_owner(const struct cluster_engine *e)
{
	return uuid_equal(&e->id, &e->volume->view.engine_id);
}

static inline bool may_fail_reads(const struct run *r)
{
	return r->climate == DISK_ERRORS || r->climate == LOST_SECTORS || r->climate == DAMAGED_PAGES ||
	       r->has_rotted;
}

/* What a write puts into its sectors. A value says whose volume it is. */
static inline uint64_t value_of_origin(const struct cluster_volume *v)
{
	return CLUSTER_VOLUMES + v->index;
}

static inline uint64_t value_new(struct run *r, const struct cluster_volume *v, enum own_crc own_crc)
{
	uint64_t value;
	do
		value = value_of_origin(v) + ++r->value_count * CLUSTER_VOLUMES;
	while (history_own_crc(value) != own_crc);
	return value;
}

/* Said by an engine that another has replaced, or that is being stopped. */
static inline bool is_over_error(int err)
{
	return err == OXE_FENCED || err == OXE_SHUTDOWN;
}

/* ---- cluster_plan.c ---- */

/* Draws what kind of run it is, its machines and its volumes. */
void plan_draw(struct run *r);

/* ---- cluster_probe.c ---- */

/* Checks from now on what the engine asks of this replica on that node. Returns `replica`, which may be NULL. */
struct replica *probe_attach(struct cluster_engine *e, const struct cluster_node *n, struct replica *replica);

/* The node's process in which the engine opened its replica last; 0: it never has. */
uint64_t probe_incarnation(const struct cluster_engine *e, const struct cluster_node *n);

/* ---- cluster_progress.c ---- */

/* A node falls ill, mostly one with a replica of this volume. Returns for how long. */
uint64_t ailment_begin(struct run *r, struct cluster_volume *v);
bool any_ails(const struct run *r);
/* The engine sends a write to that node. */
void ailment_write(struct cluster_engine *e, uint32_t node);
/* From the minder. */
void progress_look(struct run *r);

/* ---- cluster_quorum.c ---- */

void quorum_draw(const struct run *r, struct cluster_volume *v);
/* From the director: the next step of an outage. Returns for how long no other fault is to strike; 0: it did nothing. */
uint64_t outage_act(struct run *r);
bool views_are_away(const struct run *r, const struct cluster_node *n);
/* The store of views is about to take `next`; the engine has just acknowledged a write. */
void quorum_swap_check(struct run *r, struct cluster_volume *v, struct view *next);
void quorum_write_check(struct run *r, struct cluster_engine *e);
/* Progress: how many in-sync replicas must work for the engine to answer. UINT32_MAX: no number is enough. */
uint32_t quorum_needed(const struct run *r, const struct cluster_engine *e, const struct mirror_status *s);

/* ---- cluster_refuse.c ---- */

/* 0: the call goes on to the replica. Suspends. */
OX_CHECKED int refusal_of_call(struct replica *r, const struct replica_call *call);

/* ---- cluster_hosts.c ---- */

/* Exports the engine's mirror, starts its clients and grants leases. Returns when the engine is over. */
void hosts_serve(struct run *r, struct cluster_engine *e);
/* After that, when its clients have ended. */
void hosts_evict(struct cluster_engine *e);
/* The view was changed: the engine that it names knows of every grant. */
void hosts_follow_view(struct cluster_volume *v);
/* The handle for a request: the holder's or, now and then unless `as_holder`, a revoked host's. */
struct engine *host_request_begin(struct run *r, struct cluster_engine *e, struct doing *d, bool as_holder);
void host_request_end(struct run *r, struct doing *d, int err);

/* ---- cluster_status.c ---- */

/* From the minder, of an engine that is not over. */
void status_look(struct run *r, struct cluster_engine *e);
/* As mirror_options.changed. */
void status_changed(void *ctx, const struct uuid *volume_id);
/* Fails the seed if a node logs a trouble that nothing in its world can cause. */
void status_event_check(struct run *r, const struct log_event *event);
/* V14: a change to the snapshots or the size was acknowledged, and `progress` was the status's before it. */
void status_mark_check(struct run *r, struct cluster_engine *e, uint64_t progress);
uint64_t status_progress(const struct cluster_engine *e);
bool is_a_size_of(const struct cluster_volume *v, uint64_t size_bytes);

/* ---- cluster_catalog.c: the errors returned are for the caller to judge ---- */

/* Compares the engine's list of snapshots with what clients were told. Does not suspend. */
void catalog_list_check(struct run *r, struct cluster_engine *e);
/* Asks what a snapshot takes, or what changed between two. */
OX_CHECKED int catalog_ask(struct run *r, struct cluster_engine *e);
OX_CHECKED int catalog_mistake(struct run *r, struct cluster_engine *e);

/* ---- cluster_rest.c ---- */

/* From the inspector. OXE_FENCED: another engine began meanwhile. */
OX_CHECKED int rest_check(struct run *r, struct cluster_engine *e);

/* ---- cluster_rollback.c ---- */

/* From the director: takes an image, or restores one. */
void rollback_act(struct run *r);
/* From the minder. */
void rollback_look(struct run *r);
void rollback_end(struct run *r);

/* ---- cluster_process.c ---- */

bool is_member(struct cluster_volume *v, const struct cluster_node *n);
void process_start(struct cluster_node *n);
/* What starts there next is an upgrade, or the way back from one. */
/* The last in-sync replica whose machine stayed on may have left the set. */
void history_follow_view(struct run *r, struct cluster_volume *v);
/* By a kill, or with its machine. Not from one of its fibers. */
void node_down(struct run *r, struct cluster_node *n, bool power_too);
/* On a node that runs none; an older one elsewhere may live on without knowing. */
void engine_start(struct run *r, struct cluster_volume *v);
/* Of any volume. */
bool runs_an_engine(struct run *r, const struct cluster_node *n);
/* Its clients are answered, one by one, unless its process is gone. */
void engine_over(struct cluster_engine *e);
bool each_was_opened_since(const struct run *r, const struct cluster_volume *v);
/* V3, V11: is there a machine that stays on, and has everything that was acknowledged, for each volume? */
bool another_has_all(struct run *r, const struct cluster_node *cut);
/* A fiber in the engine's process. It calls group_done(&e->users) when it no longer needs the mirror. */
void engine_spawn(struct cluster_engine *e, const char *name, void (*fn)(void *arg));
/* Does anything account for OXE_NOSPC? */
bool space_may_be_short(struct run *r);
/* With a struct run, on the loop's stack; comes again by itself until the run is done. So do the director and the judge. */
void minder(void *arg);

/* ---- cluster_repair.c ---- */

/* The machine and its disk are gone for good; one with an empty disk takes its place. */
void machine_lose(struct run *r, struct cluster_node *n);
/* Whoever looks after the cluster: now and then, from the minder. */
void repair_look(struct run *r);
/* The volume that this one is a clone of, in a new pool. `must`: its copy there needs it. */
OX_CHECKED int origin_make(struct cluster_volume *v, struct pool *pool, bool must);
/* Where the origin holds data: one place for each edge of the shape, which may be empty. */
struct place origin_place(const struct cluster_volume *v, uint32_t edge);
/* An origin goes from one pool, or its snapshot does. */
void origin_delete(struct cluster_node *n);
/* Do the copies keep what would make the view anew? */
void keepsakes_check(struct run *r, struct cluster_volume *v);

/* ---- cluster_clients.c ---- */

/* Returns when the engine is over, or clients stop. */
void client_main(struct cluster_engine *e);
/* The first request of a host that has just been granted the lease. */
void client_take_over(struct run *r, struct cluster_engine *e);
int client_write_at(struct run *r, struct cluster_engine *e, struct place at, bool as_holder);
/* One that was acknowledged and is not being deleted; or NULL. */
struct snapshot *snapshot_any(struct run *r, struct cluster_volume *v);
/* Of a process that is about to be gone: its fibers never run again. */
void clients_cut_off(struct run *r, struct cluster_node *n);

/* ---- cluster_director.c ---- */

/* A fault strikes this node, or all, within so long. */
void ambush_set(struct run *r, struct cluster_node *n, uint64_t within_ns);
/* A write to a volume that awaits a blackout has begun. */
void blackout_set(struct run *r, struct cluster_volume *v);
/* As cluster.call_begins. */
void ambush_lay(struct cluster_node *n, uint32_t nth);
void heal_all(struct run *r);
void director(void *arg);

/* ---- cluster_space.c ---- */

/* A volume that takes nearly all the room there is. */
OX_CHECKED int filler_make(struct cluster_node *n, struct pool *pool);
/* All pools fill up, or have space again. */
void fillers_act(struct run *r);
void fillers_delete(struct run *r);
/* An engine has logged "replica.failed". */
void space_failure_check(struct run *r, struct cluster_volume *v, const struct log_event *event);

/* ---- cluster_peace.c ---- */

/* From the end of the faults until all is even. Where much is lost it is read again, block by block, for each layer and each copy. */
uint64_t well_within_ns(const struct run *r);
struct cluster_engine *engine_that_serves(const struct cluster_volume *v, struct mirror_status *status);
bool all_is_even(const struct run *r, const struct cluster_volume *v);
/* Fails the seed, and says how things stand. */
void explain_stuck(struct run *r, const struct cluster_volume *v);
void judge_peace(void *arg);

/* ---- cluster_lost.c ---- */

/* The page of this node that begins with `sector` cannot be read any more. It has held that since `since_ns`; UINT64_MAX: no other replica
 * need have it. */
void lost_note(struct run *r, const struct cluster_node *n, const uint8_t *sector, uint64_t since_ns);
/* An engine has logged block.unproven; or with a node, has stored the candidate there. */
void lost_unproven(struct cluster_volume *v, const struct cluster_node *keeper, uint64_t offset_bytes);
/* An engine has logged block.undecided. Only damage explains that. */
void lost_undecided(struct run *r, struct cluster_volume *v, uint64_t offset_bytes);
/* From the minder. */
void lost_look(struct run *r, struct cluster_volume *v);

/* When a request was made, and the epoch of the stored view then. */
struct asked {
	uint64_t moment, ns, epoch;
};
struct asked asked_now(struct run *r, const struct cluster_engine *e);
/* V10, V20: fails the seed if the request there got an error for a block that a replica within the engine's reach has right. */
void lost_judge(struct run *r, const struct cluster_engine *e, const struct asked *asked, struct place at,
		const char *what, int err);

#define LOST_READ_MAX MiB
struct lost_range {
	uint8_t *data;
	uint64_t offset_bytes, len_bytes; /* LOST_READ_MAX at most; whole blocks */
	bool is_lost[LOST_READ_MAX / POOL_BLOCK_BYTES];
};
/* Reads a range of the volume, or of a snapshot, by `read`. What cannot be read though it never lay on a bad page is an error. */
typedef int lost_read_fn(void *ctx, void *data, uint64_t offset_bytes, uint64_t len_bytes);
OX_CHECKED int lost_read(const struct cluster_volume *v, lost_read_fn *read, void *ctx,
			 struct lost_range *range);
/* From *at on, in bytes of the range, the next part that could be read. False: there is none. */
bool lost_next_run(const struct lost_range *range, uint64_t *at, uint64_t *len_bytes);

/* ---- cluster_story.c ---- */

/* Everything that is logged from here to the end is part of it; cluster_story_tell (cluster_run.h) says the last of it. */
void story_begin(struct run *r);
void story_end(void);

/* ---- cluster_rot.c ---- */

bool was_fenced(const struct cluster_engine *e);
void even_wait(struct run *r, const struct cluster_volume *v);
void scrub_begin(struct cluster_engine *e, uint64_t bytes_per_s);
/* Stops a scrub that is under way, and waits for its end. */
void scrub_end(struct cluster_engine *e);
/* From a fiber of the engine's process; waits until all is even again. OXE_FENCED: another engine
 * began meanwhile; nothing was judged, and what had rotted is as it was. */
OX_CHECKED int rot_one(struct run *r, struct cluster_engine *e);
/* The same, of pages that were damaged before: what nobody had read yet is found, and its copy made anew. */
OX_CHECKED int damage_seek(struct run *r, struct cluster_engine *e);
/* From the inspector, at most once in a seed. True: a crash follows, and the volume is inspected again afterwards. */
bool commit_rot(struct run *r, struct cluster_engine *e);
void commit_heal(struct run *r, const struct cluster_volume *v);

/* ---- cluster_decay.c ---- */

/* Soon some data blocks of this node's disk go wrong. */
void decay_begin(struct cluster_node *n);

#endif
