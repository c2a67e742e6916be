/*
 * cluster_private.h: what the files of a cluster's run share: the run, its clients' requests and snapshots, and who does what.
 *
 * There is one run at a time (the_run), on one thread; a callback that gets a node or an engine finds the run there. What is drawn is drawn from the
 * one generator of the seed, so that the order of draws is part of the run. The run owns its engines and snapshots to its end; a `doing` lies
 * on its client's stack.
 */
#ifndef OXBOW_SIM_CLUSTER_PRIVATE_H
#define OXBOW_SIM_CLUSTER_PRIVATE_H

#include "sim/cluster/cluster.h"
#include "sim/cluster/cluster_run.h"
#include "sim/cluster/cluster_shape.h"
#include "sim/pool/pool_damage.h"

#define SNAPSHOTS_MAX  12u
#define ENGINES_MAX    1000u
#define WELL_WITHIN_NS (120 * NS_PER_S)
#define KEPT_RECORD    "volume" /* what engines are told to keep with each replica */
#define RECENT_MAX     16u
#define LOST_MAX       64u
#define DAMAGES_MAX    4u
#define LOST_POOLS_MAX 4u
#define MACHINES_LOST  2u /* at most */

enum climate { FAIR, DISK_ERRORS, LOST_SECTORS, SMALL_POOLS, NO_SPACE_BELOW, DAMAGED_PAGES };

struct snapshot {
	struct uuid id;
	char name[POOL_NAME_MAX + 1];
	struct history_image *image; /* NULL: nobody knows what it holds */
	bool is_deleted;	     /* or being so */
	bool is_renamed;	     /* nobody knows what it is called */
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

	uint64_t open_asked
		[CLUSTER_NODES]; /* when the last open that succeeded there was asked for (cluster_probe.c) */

	struct snapshot snapshots[SNAPSHOTS_MAX];
	uint32_t snapshot_count, snapshots_max;
	struct cluster_engine *snapshot_under_way; /* who makes one, or the like; NULL: nobody */
	uint64_t reverts, reverts_at_peace;	   /* asked for */
	struct place recent[RECENT_MAX];	   /* a ring of the last changes that were asked for */
	uint64_t recent_count;
	uint32_t scrubs_left;

	/* For rollbacks (cluster_rollback.c). */
	struct view old_view;
	uint64_t epoch_before_rollback;
	uint64_t mark_seen; /* the last progress mark seen since the image of a disk was taken */
	uint32_t marks_seen;

	uint64_t lost_blocks[LOST_MAX]; /* they lay on sectors that could not be read (cluster_lost.c) */
	uint32_t lost_block_count;
	bool any_may_be_lost;
	uint64_t repair_ns, move_ns; /* when somebody looks again */
	bool is_inspected;	     /* it has been judged, and its engine fenced by that */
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
		[CLUSTER_NODES]; /* of the replica on each node (cluster_probe.c); NULL: it never had one */
};

/* A request of a client, until it has ended. */
struct doing {
	struct list link;
	struct cluster_engine *engine;
	struct fiber *fiber; /* of the client */
	struct history_write write;
	struct history_reader reader; /* if it is no write */
	bool is_write;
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
	bool clocks_differ; /* each by up to a tenth */
	bool pauses;	    /* processes are stopped, and go on */
	bool hands_over;    /* engines drain, and give their volume away */
	bool moves_copies;  /* replicas are added and removed, whatever they are doing */
	bool flickers; /* machines are back before they are marked failed; clients hardly flush, and keep to one place */
	bool orders_often; /* every fourth request is a snapshot, or the like */
	bool ambushes; /* faults are aimed at the middle of calls and requests, and at the moment after an answer */
	bool loses_machines;  /* for good */
	bool has_old;	      /* some nodes know no verb of the protocol's last minor version */
	bool versions_change; /* and a process that starts again may be of the other version */
	bool rolls_back;      /* disks and the store of views go back in time */
	bool serves_remotely; /* engines start where the volume has no replica, if they can */

	struct uuid lost_pools[LOST_POOLS_MAX]; /* of machines that never return */
	uint32_t lost_pool_count;
	uint64_t replace_ns;	 /* when somebody looks for worn-out pools again */
	uint64_t lost[LOST_MAX]; /* sectors of node 0 */
	uint32_t lost_count;
	struct damage damages[DAMAGES_MAX]; /* to pages of node 0 */
	uint32_t damage_count;
	struct rollback rollback;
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

/* What a write puts into its sectors. No two writes of a run have the same value, and a value says whose volume it is. */
static inline uint64_t value_of_origin(const struct cluster_volume *v)
{
	return CLUSTER_VOLUMES + v->index;
}

static inline uint64_t value_new(struct run *r, const struct cluster_volume *v)
{
	return value_of_origin(v) + ++r->value_count * CLUSTER_VOLUMES;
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
void version_change(struct cluster_node *n);
/* By a kill, or with its machine. Not from one of its fibers. */
void node_down(struct run *r, struct cluster_node *n, bool power_too);
/* On a node that runs none; an older one elsewhere may live on without knowing. */
void engine_start(struct run *r, struct cluster_volume *v);
/* Of any volume. */
bool runs_an_engine(struct run *r, const struct cluster_node *n);
/* Its clients are answered, one by one, unless its process is gone. */
void engine_over(struct cluster_engine *e);
/* V3, V11: is there a machine that stays on, and has everything that was acknowledged, for each volume? */
bool another_has_all(struct run *r, const struct cluster_node *cut);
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

/* A fiber, with a struct cluster_engine. */
void client_main(void *arg);
/* Of a process that is about to be gone: its fibers never run again. */
void clients_cut_off(struct run *r, struct cluster_node *n);

/* ---- cluster_director.c ---- */

/* A fault strikes this node, or all, within so long. */
void ambush_set(struct run *r, struct cluster_node *n, uint64_t within_ns);
/* As cluster.call_begins. */
void ambush_lay(struct cluster_node *n, uint32_t nth);
/* A volume that takes nearly all the room there is. */
OX_CHECKED int filler_make(struct cluster_node *n, struct pool *pool);
void fillers_delete(struct run *r);
void heal_all(struct run *r);
void director(void *arg);

/* ---- cluster_peace.c ---- */

/* From the end of the faults until all is even. Where much is lost it is read again, block by block, for each layer and each copy. */
uint64_t well_within_ns(const struct run *r);
struct cluster_engine *engine_that_serves(const struct cluster_volume *v, struct mirror_status *status);
bool all_is_even(const struct run *r, const struct cluster_volume *v);
/* Fails the seed, and says how things stand. */
void explain_stuck(struct run *r, const struct cluster_volume *v);
void judge_peace(void *arg);

/* ---- cluster_lost.c ---- */

/* The page that begins with it cannot be read any more. */
void lost_note(struct run *r, const uint8_t *sector);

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
/* From a fiber of the engine's process; waits until all is even again. `members` are all the copies there are. OXE_FENCED: another engine
 * began meanwhile; nothing was judged, and what had rotted is as it was. */
OX_CHECKED int rot_one(struct run *r, struct cluster_engine *e, uint32_t members);
/* The same, of pages that were damaged before: what nobody had read yet is found, and its copy made anew. */
OX_CHECKED int damage_seek(struct run *r, struct cluster_engine *e);

#endif
