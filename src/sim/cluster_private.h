/*
 * cluster_private.h: what the files of a cluster's run share: the run, its clients' requests and snapshots, and who does what.
 *
 * There is one run at a time (the_run), on one thread; a callback that gets a node or an engine finds the run there. What is drawn is drawn from the
 * one generator of the seed, so that the order of draws is part of the run. The run owns its engines and snapshots to its end; a `doing` lies
 * on its client's stack.
 */
#ifndef OXBOW_SIM_CLUSTER_PRIVATE_H
#define OXBOW_SIM_CLUSTER_PRIVATE_H

#include "sim/cluster.h"
#include "sim/cluster_run.h"
#include "sim/pool_damage.h"

#define VOLUME_BYTES	 (6 * MiB)
#define VOLUME_BYTES_MAX (12 * MiB)
#define DISK_BYTES	 (96 * MiB)
#define CLIENTS		 3u
#define REQUEST_SECTORS	 64u
#define SNAPSHOTS_MAX	 12u
#define ENGINES_MAX	 400u
#define WELL_WITHIN_NS	 (120 * NS_PER_S)
#define HOT_PLACES	 12u
#define LOST_MAX	 64u
#define DAMAGES_MAX	 4u
#define LOST_POOLS_MAX	 4u
#define MACHINES_LOST	 2u    /* at most */
#define ORIGIN_SECTORS	 1024u /* with data, of what the volume is a clone of */
#define ORIGIN_VALUE	 1u

enum climate { FAIR, DISK_ERRORS, LOST_SECTORS, SMALL_POOLS, NO_SPACE_BELOW, DAMAGED_PAGES };

struct snapshot {
	struct uuid id;
	char name[POOL_NAME_MAX + 1];
	struct history_image *image; /* NULL: nobody knows what it holds */
	bool is_deleted;	     /* or being so */
	bool is_renamed;	     /* nobody knows what it is called */
};

/* A request of a client, until it has ended. */
struct doing {
	struct list link;
	struct cluster_engine *engine;
	struct history_write write;
	struct history_reader reader; /* if it is no write */
	bool is_write;
};

struct run {
	struct cluster cluster;
	struct list doing;
	struct cluster_engine *engines[ENGINES_MAX];
	uint32_t engine_count;
	uint64_t next_value, size_bytes;
	struct snapshot snapshots[SNAPSHOTS_MAX];
	uint32_t snapshot_count;
	uint32_t actions_left;
	struct cluster_engine *snapshot_under_way; /* who makes one, or the like; NULL: nobody */
	bool faults_are_over, clients_stop, is_done;
	enum climate climate;
	uint32_t at_once_one_in; /* of its disks */
	bool clocks_differ, pauses, hands_over, moves_copies, flickers, orders_often, loses_machines,
		is_clone, has_old, versions_change;
	struct uuid lost_pools[LOST_POOLS_MAX]; /* of machines that never return */
	uint32_t lost_pool_count;
	uint64_t repair_ns, replace_ns, move_ns; /* when somebody looks again */
	uint64_t lost[LOST_MAX];		 /* sectors of node 0 */
	uint32_t lost_count;
	struct damage damages[DAMAGES_MAX]; /* to pages of node 0 */
	uint32_t damage_count;
	bool may_be_lost[VOLUME_BYTES_MAX /
			 POOL_BLOCK_BYTES]; /* blocks of the volume that lay on such (cluster_lost.c) */
	uint64_t engine_wanted_ns;	    /* none is left: when to start one */
	uint64_t hot[HOT_PLACES];
	uint64_t swaps_at_peace, peace_ns;
	uint64_t reverts, reverts_at_peace; /* asked for */
	struct cluster_report *report;
	cluster_tell_fn *tell; /* NULL: nobody wants to hear the story while it happens */
};

extern struct run *the_run; /* cluster_run.c */

static inline uint64_t chance(struct run *r, uint64_t below)
{
	return prng_below(r->cluster.rng, below);
}

static inline uint64_t now_ns(const struct run *r)
{
	return sim_now_ns(r->cluster.sim);
}

/* Said by an engine that another has replaced, or that is being stopped. */
static inline bool is_over_error(int err)
{
	return err == OXE_FENCED || err == OXE_SHUTDOWN;
}

/* ---- cluster_process.c ---- */

void process_start(struct cluster_node *n);
/* What starts there next is an upgrade, or the way back from one. */
void version_change(struct cluster_node *n);
/* By a kill, or with its machine. Not from one of its fibers. */
void node_down(struct run *r, struct cluster_node *n, bool power_too);
/* On a node that runs none; an older one elsewhere may live on without knowing. */
void engine_start(struct run *r);
/* Its clients are answered, one by one, unless its process is gone. */
void engine_over(struct cluster_engine *e);
/* V3, V11: is there a machine that stays on, and has everything that was acknowledged? */
bool another_has_all(struct run *r, const struct cluster_node *cut);
/* With a struct run, on the loop's stack; comes again by itself until the run is done. So do the director and the judge. */
void minder(void *arg);

/* ---- cluster_repair.c ---- */

/* The machine and its disk are gone for good; one with an empty disk takes its place. */
void machine_lose(struct run *r, struct cluster_node *n);
/* Whoever looks after the cluster: now and then, from the minder. */
void repair_look(struct run *r);
/* A volume that the volume of the run is a clone of, in a new pool. `must`: its copy there needs it. */
OX_CHECKED int origin_make(struct cluster_node *n, struct pool *pool, bool must);
/* The origin goes from one pool, or its snapshot does. */
void origin_delete(struct cluster_node *n);
/* Do the copies keep what would make the view anew? */
void keepsakes_check(struct run *r);

/* ---- cluster_clients.c ---- */

/* A fiber, with a struct cluster_engine. */
void client_main(void *arg);
/* Of a process that is about to be gone: its fibers never run again. */
void clients_cut_off(struct run *r, struct cluster_node *n);

/* ---- cluster_director.c ---- */

enum climate climate_of(uint64_t seed);
/* Each in a quarter of the seeds, and both in an eighth. */
bool pauses(uint64_t seed);
bool clocks_differ(uint64_t seed);
/* Do engines hand the volume over, now and then? In a quarter of the seeds from 384 on. */
bool hands_over(uint64_t seed);
/* Is a process that starts again another version's at times? In half of the seeds with an older program, from 320 on. */
bool versions_change(uint64_t seed);
/* Are copies added and given up, whatever they are doing? In every other run of 1,024 seeds, but not where one may be all that is left of something. */
bool moves_copies(uint64_t seed);
/* Do machines go off, and on again before they are put out, under clients that hardly flush and keep to one place? In a seventh of the seeds, from 1,536 on. */
bool flickers(uint64_t seed);
/* Is every fourth thing that a client asks for a snapshot, or the like? In two fifths of the seeds from 1,024 on. */
bool orders_often(uint64_t seed);
/* Are faults aimed at the middle of calls? In a third of the seeds from 1,024 on; not over a wire. */
bool ambushes(uint64_t seed);
void ambush_lay(struct cluster_node *n, uint32_t nth);
/* Drawn anew for each node; nothing is drawn where they do not differ. */
uint32_t clock_permille(struct run *r);
/* A volume that takes nearly all the room there is. */
OX_CHECKED int filler_make(struct cluster_node *n, struct pool *pool);
void fillers_delete(struct run *r);
void heal_all(struct run *r);
void director(void *arg);

/* ---- cluster_peace.c ---- */

/* From the end of the faults until all is even. Where much is lost it is read again, block by block, for each layer and each copy. */
uint64_t well_within_ns(const struct run *r);
struct cluster_engine *engine_that_serves(const struct run *r, struct mirror_status *status);
bool all_is_even(const struct run *r);
/* Fails the seed, and says how things stand. */
void explain_stuck(struct run *r);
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
OX_CHECKED int lost_read(struct run *r, lost_read_fn *read, void *ctx, struct lost_range *range);
/* From *at on, in bytes of the range, the next part that could be read. False: there is none. */
bool lost_next_run(const struct lost_range *range, uint64_t *at, uint64_t *len_bytes);

/* ---- cluster_story.c ---- */

/* Everything that is logged from here to the end is part of it; cluster_story_tell (cluster_run.h) says the last of it. */
void story_begin(struct run *r);
void story_end(void);

/* ---- cluster_rot.c ---- */

/* From a fiber of the engine's process; waits until all is even again. `members` are all the copies there are. OXE_FENCED: another engine
 * began meanwhile; nothing was judged, and what had rotted is as it was. */
OX_CHECKED int rot_one(struct run *r, struct cluster_engine *e, uint32_t members);
/* The same, of pages that were damaged before: what nobody had read yet is found, and its copy made anew. */
OX_CHECKED int damage_seek(struct run *r, struct cluster_engine *e);

#endif
