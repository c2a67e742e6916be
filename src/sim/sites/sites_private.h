/*
 * sites_private.h: what the parts of a seed of two sites share. Everything runs on one thread, and but for a client's visit in fibers of w.host.
 *
 *     sites_run.c        the seed from beginning to end
 *     sites_model.c      the states that volumes have had, and the rules
 *     sites_clients.c    clients, who read and write wherever a volume is served
 *     sites_calls.c      the operator's requests, and the orders that they belong to
 *     sites_moves.c      promotions and demotions
 *     sites_previews.c   their dry runs
 *     sites_restores.c   restores and reverts
 *     sites_edits.c      volumes, names, labels, schedules and backups
 *     sites_faults.c     machines, links, pools, clocks, the target and the metastores
 *     sites_recovery.c   what must hold once the faults are over
 *     sites_mutants.c    the planted bugs
 */
#ifndef OXBOW_SIM_SITES_PRIVATE_H
#define OXBOW_SIM_SITES_PRIVATE_H

#include "backup/objects/objects_memory.h"
#include "base/log.h"
#include "control/record/document.h"
#include "sim/nodes/nodes_world.h"
#include "sim/sites/sites_run.h"

constexpr uint32_t SITE_MACHINES = 3;
constexpr uint32_t MACHINES = 2 * SITE_MACHINES + 1;
constexpr uint32_t VOLUMES_MAX = 5;
constexpr uint32_t CELLS = 4; /* the blocks of a volume that clients write */
constexpr uint64_t CELL_STRIDE_BYTES = 64 * KiB;
constexpr uint64_t NEVER = UINT64_MAX;
constexpr uint32_t NO_STATE = UINT32_MAX;

/* What only some seeds do. A failure names those that have happened. */
enum circumstance {
	WRONG_CLOCK = 1 << 0,
	DAMAGED_OBJECT = 1 << 1,
	RESTORED_METASTORE = 1 << 2,
	REVERTED = 1 << 3, /* or restored into */
	REGROUPED = 1 << 4,
	SECOND_SCHEDULE = 1 << 5,
	DELETED = 1 << 6,
	RENAMED = 1 << 7,
	FORCED = 1 << 8, /* a promotion without a hand-over */
	FULL_POOL = 1 << 9,
	SECOND_OPERATOR = 1 << 10,
};

struct site {
	const char *name;
	struct machine *machines;
	struct meta_memory *store;
	struct site *other;
	uint32_t machine_count;
};

/* A time during which a copy may have had a state. A state has the number of the write that made it, and 0 is that of a new volume. */
struct tenure {
	uint32_t state;
	uint64_t from_ns, until_ns;
};

enum service {
	CLOSED, /* it is a standby, or does not exist */
	OPEN,
	UNSURE, /* a promotion or demotion has begun, and no answer says that it is done */
};

/* A volume at one site. */
struct copy {
	struct volume *volume;
	struct site *site;
	enum service service;
	uint32_t state;	   /* the last that it served, or NO_STATE */
	uint32_t in_doubt; /* a write without an answer, or NO_STATE */
	struct tenure *tenures;
	size_t tenure_count;
	uint64_t opened_ns;    /* since when it has been OPEN */
	uint64_t backed_up_ns; /* a backup has all that it had then. 0 once either site begins to move it */
	uint64_t let_go_until_ns; /* up to then, a promotion that begins may rely on its demotion */
	struct {
		uint32_t state;
		uint64_t until_ns;
	} untold; /* it has taken that hand-over back without the target, which the other site cannot know until then */

	/* An order may give it other content. The first client to see that notes it in `entered`. */
	uint64_t changing_since_ns; /* 0: none does */
	uint32_t entered;
	struct {
		uint32_t state, in_doubt;
		uint64_t ns;
	} left; /* what it had until then */

	bool may_be_replaced; /* it may have lost its term without knowing. A backup settles that */
	bool is_ordered, is_detached, is_visited;
};

struct volume {
	char id[UUID_TEXT_LEN + 1], label[8];
	struct copy copies[2];
	uint64_t grouped_ns; /* since when the group's schedule has covered it, or NEVER */
	uint64_t created_ns;
	bool exists, has_backup, is_damaged, was_regrouped, is_idle, is_still;
};

extern struct sites_state {
	const struct sites_spec *spec;
	struct sites_report *report;
	struct site sites[2];
	struct site empty; /* a third cluster, of one machine that never fails. It only restores */
	struct volume volumes[VOLUMES_MAX];
	uint32_t volume_count; /* with the deleted ones */
	struct objects_memory *objects;
	enum circumstance allowed, met;
	uint64_t faults_end_ns; /* of those that have begun */
	uint32_t order_count;	/* that run */
	uint32_t disturbances;	/* orders, faults and steps of clocks so far */
	uint32_t serial;	/* for names */
	/* The second schedule is lost with its site, like a write, if that is replaced before it has told the target. It then stays there. */
	struct {
		const struct site *site; /* that made it last */
		uint64_t told_ns;	 /* at the latest */
		bool may_be_lost, was_deleted;
	} also;
	char refusal[300]; /* the last of a promotion or demotion */
	bool has_failed;
} net;

/* NOLINTBEGIN(bugprone-macro-parentheses): the argument is a name to declare */
#define volumes_for_each(v) for (struct volume *v = net.volumes; v < net.volumes + net.volume_count; v++)
/* NOLINTEND(bugprone-macro-parentheses) */

static inline uint64_t now_ns()
{
	return sim_now_ns(w.sim);
}

static inline struct copy *copy_at(struct volume *v, const struct site *site)
{
	return &v->copies[site - net.sites];
}

static inline struct copy *copy_other(const struct copy *c)
{
	return copy_at(c->volume, c->site->other);
}

/* ---- sites_run.c ---- */

/* The check of that name has failed, which ends the seed. */
[[noreturn]] OX_PRINTF(2, 3) void breach(const char *check, const char *format, ...);
OX_PRINTF(1, 2) void story_tell(const char *format, ...);
/* Whose process the caller is in, or nullptr. */
struct machine *machine_running();

/* ---- sites_model.c ---- */

/* What the API says of the content that an order gave. Times are as it shows them. */
struct claim {
	const char *order;
	struct volume *volume;
	uint32_t state;	  /* as a client has read it */
	uint64_t wall_ns; /* the instant that was reported */
};

void model_reset();
void model_end();
void model_volume_begin(struct copy *c);
void model_clock_note(const struct machine *m, int64_t offset_ns);
/* The right time of day at that time of the simulator. */
uint64_t true_wall_ns(uint64_t at_ns);

/* Returns the number that fills the block. */
uint32_t model_write_begin(struct copy *c, uint32_t cell);
void model_write_acknowledged(struct copy *c);
/* The state of the volume that has these cells. Any other content ends the seed. */
uint32_t model_state_of(const struct volume *v, const uint64_t cells[CELLS], const char *where);
/* A client has read the copy. */
void model_served(struct copy *c, uint32_t state);
/* The state and all before it need not be found in the end: a person has given them up, or they were found. */
void model_release(uint32_t state);
/* The last time at which a site may have had that state. */
uint64_t model_held_until_ns(const struct volume *v, uint32_t state);

/* `lag_s` was reported for it after asked_ns. */
void lag_check(const struct claim *claim, uint64_t lag_s, uint64_t asked_ns);
/* at_wall_ns is the time that was asked for, or 0. */
void later_check(const struct claim *claim, uint64_t at_wall_ns);
void instant_check(const struct claim *claim);
/* For claims that were made for one instant. */
void one_instant_check(const struct claim *claims, size_t count);
/* At the times that they report, only the first site had a's state, and only the second b's. */
bool model_were_at_two_sites(const struct claim *a, const struct claim *b);
void kept_check(const struct volume *v);

/* ---- sites_clients.c ---- */

void client_start(struct copy *c);
/* Stops the copy's client, and waits until it has gone. Clearing is_detached lets it go on. */
void client_detach(struct copy *c);
/* One visit, which tells the model what it read. False if no node serves the copy. */
bool client_visit(struct copy *c, bool writes);
/* The state in a restored volume or a snapshot, once a node serves it. */
uint32_t export_state(const struct site *site, const struct volume *v, const char *id);

/* The same without waiting: NO_STATE if none does. */
uint32_t export_state_now(const struct site *site, const struct volume *v, const char *id);
/* Whether a host that the site has never seen is admitted as a writer. */
bool stranger_is_admitted(const struct copy *c);

/* ---- sites_calls.c ---- */

struct answer {
	int status;
	bool is_in_doubt; /* an earlier attempt may have taken effect */
	struct js *json;
};

void answer_clear(struct answer *a);
#define ANSWER [[gnu::cleanup(answer_clear)]] struct answer

/* Repeats the request until a node answers it for good. The format gives "METHOD PATH" or "METHOD PATH BODY", with ' for ". True for a 2xx. */
OX_PRINTF(3, 4) bool ask(const struct site *site, struct answer *a, const char *format, ...);
/* Follows the job in `a`, which is the answer in the end. True if that is done. With a damaged volume, whose job may wait for a person, it gives up
 * after a while, and sets is_in_doubt. */
bool job_follow(const struct site *site, const struct volume *v, struct answer *a);
/* Both of these. */
OX_PRINTF(4, 5)
bool job_ask(const struct site *site, const struct volume *v, struct answer *a, const char *format, ...);
/* Waits a moment for something that began at since_ns. False if the faults have long been over. */
bool patience_lasts(uint64_t since_ns);
void id_draw(char id[UUID_TEXT_LEN + 1]);

/* What the operator does, with the volumes that are reserved for it at its site. */
struct order {
	void (*run)(struct order *o);
	struct site *site;
	struct volume *volumes[VOLUMES_MAX];
	size_t count;
	enum route {
		ONE_BY_ONE, /* a request for each volume */
		BY_IDS,	    /* one for all of them */
		AS_ALL,	    /* the same, which leaves the selection to the site */
	} route;
};

enum scope {
	ONE_SERVED, /* a volume at a site that serves it */
	SOME,	    /* a volume, the group or all, at any site */
	SOME_SERVED,
};

/* Starts it in a fiber of its own, unless no volume is free. */
void order_start(void (*run)(struct order *o), enum scope scope, bool needs_both_sites);
void orders_await();
/* POST /v1/recoveries. `members` are those of its body beside the selection. */
bool recovery_ask(const struct order *o, const struct site *site, struct answer *a, const char *members);
/* The volume's row in an answer to that. */
const struct js *recovery_row(const struct answer *a, const struct volume *v);

/* ---- sites_moves.c ---- */

struct promotion {
	bool accepts_loss, is_alone;
	uint64_t at_wall_ns;	 /* 0: the latest */
	uint64_t oldest_wall_ns; /* of the data that a loss may leave; 0: any */
	bool has_rival;		 /* a second operator asks for another time meanwhile */
};

/* These return how many of the volumes are done. */
size_t volumes_demote(const struct order *o, struct site *site, bool clients_return);
size_t volumes_promote(const struct order *o, struct site *site, struct promotion how);
void order_move(struct order *o);
void order_promote(struct order *o);
void order_demote(struct order *o);

/* ---- sites_previews.c ---- */

/* What a dry run says of a volume, or what then became of it. */
struct outcome {
	bool is_refused, has_lost_nothing;
	uint64_t wall_ns; /* of a standby's data, or 0 */
};

struct preview {
	struct outcome rows[VOLUMES_MAX]; /* in the order of the volumes */
	uint64_t oldest_wall_ns;
	uint32_t disturbances;
	bool is_refused; /* for one volume, and so for all */
	bool is_quiet;	 /* nothing else was going on */
	bool is_still;	 /* and no newer data can come for it */
};

/* `how` is nullptr for a demotion. */
struct preview preview_take(const struct order *o, struct site *site, const char *members,
			    const struct promotion *how);
void preview_check(const struct preview *preview, const struct order *o, const struct outcome outcomes[]);

/* ---- sites_restores.c ---- */

/* Into a new volume, which is read and deleted. False if it was refused; `why` then has the message. */
bool restore_try(struct site *site, struct volume *v, uint64_t at_wall_ns, struct claim *out,
		 char why[static 300]);
/* A time that a person may ask for. */
uint64_t time_draw(const struct site *site, const struct volume *v);
/* Carries out the plan for the whole target in the empty cluster. */
void restore_all(uint64_t at_wall_ns);
void order_restore(struct order *o);
void order_restore_into(struct order *o);
void order_revert(struct order *o);
void order_restore_all(struct order *o);
void order_rehearse(struct order *o);

/* ---- sites_edits.c ---- */

void sites_set_up();
bool copy_back_up(struct copy *c);
bool copy_follows(const struct copy *c);
void order_create(struct order *o);
void order_delete(struct order *o);
void order_rename(struct order *o);
void order_label(struct order *o);
void order_regroup(struct order *o);
void order_schedule(struct order *o);
void order_second_schedule(struct order *o);
void order_backup(struct order *o);

/* ---- sites_faults.c ---- */

void faults_reset();
/* It ends by itself. */
void fault_draw();
void faults_await();
bool site_has_fault(const struct site *site);
/* Keeps all pools of a site that has no other fault full, for as long as `fn` runs. */
void pools_keep_full(struct site *site, void (*fn)(struct site *site));
void clocks_step();
void clocks_correct();
bool clocks_are_right();
void object_damage();
void metastore_roll_back(struct site *site, uint64_t revision);

/* ---- sites_recovery.c ---- */

/* After a quiet while, the latest data in the target must be recent. */
void drill();
/* At a site whose pools stay full, standbys can be promoted, and demotions end. */
void full_site_check();
void end_check();

#endif
