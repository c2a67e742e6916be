/* manager_impl.h: what manager.c (acting), manager_look.c (deciding), manager_create.c and manager_say.c (words for people) share. */
#ifndef OXBOW_CONTROL_MANAGER_MANAGER_IMPL_H
#define OXBOW_CONTROL_MANAGER_MANAGER_IMPL_H

#include "control/manager/manager.h"
#include "control/manager/picture.h"
#include "control/manager/placement_lock.h"
#include "control/record/record.h"

/* What a volume waits for, of which there is something to remember. */
enum managed_wait {
	WAITS_FOR_ITSELF, /* or a node, or a pool, or until_ns */
	WAITS_FOR_ROOM,	  /* in a pool */
	WAITS_FOR_TURN	  /* to be given a copy */
};

/* A volume that is not as it was asked to be, or that is to be looked at again though nothing has changed. */
struct managed {
	struct list link; /* manager.managed, manager.queues or manager.candidates */
	struct hnode by_id;
	struct uuid id;
	enum managed_wait wait;
	uint64_t look;			 /* the last one that saw it */
	uint64_t until_ns;		 /* it is looked at again */
	uint64_t not_before_ns;		 /* nothing is tried again */
	uint32_t failures;		 /* in a row */
	struct node_condition condition; /* reason NULL: there is none */
};

/* A record to be changed. */
struct order {
	struct fact_volume next;
	enum manager_todo todo; /* MANAGER_REST: only the policy changes, and there is no deed */
	struct fact_deed deed;
	bool is_for_dead; /* CAUSE_HOME_DEAD, which is stored as DEED_HOME_SILENT so that every release reads it */
	uint64_t rank; /* the highest is carried out first, */
	size_t number; /* and then the first that was decided */
};

/* Only the pace of rebalancing. A new leader begins with a pause. */
struct manager_rebalancing {
	uint64_t look_ns, not_before_ns; /* of the next look for obstacles, and of the next plan */
	/* Of the last plan that was empty: facts.changes, the settings' revision, and when to try again all the same. */
	uint64_t found_none_at, found_none_revision, retry_ns;
	uint32_t spread_percent;
	bool has_led, ends_request;
};

struct manager {
	struct node *node;
	struct picture_options options;
	struct rt_group main, fibers;
	struct probes probes;
	struct list managed, queues[DANGERS]; /* queues: those that wait for their turn, the first is next */
	struct list candidates[DANGERS];      /* for a new replica; empty between looks */
	bool gives_turns;		      /* this look has found all candidates */
	struct htab by_id;		      /* of those lists */
	struct manager_stats stats;
	uint64_t seen;	      /* facts.changes, as of the last look */
	uint64_t dead_hash;   /* reach_dead_hash(), likewise */
	uint64_t next_ns;     /* no managed volume is to be looked at before */
	struct order *orders; /* of this look */
	size_t order_count, order_capacity, order_next;
	bool awaits_fail_over; /* this look saw a volume whose fail-over is not yet due */
	bool sees_refusal;     /* and one whose writes a full pool refuses */
	bool awaits_upgrade;   /* the last look saw a node that holds the defaults back (record/settings.h) */
	struct manager_rebalancing rebalancing;
	struct placement_lock lock;
};

/* Looks at what has changed, and leaves in `orders` what is to be done. Returns when there is something to look at, whatever happens. */
uint64_t manager_look(struct manager *m);
/* The cluster as a look would see it now, to be freed with picture_free. The records must be known. */
void manager_picture_make(const struct manager *m, struct picture *p);
/* What a look would see of this volume. The record must be known. Does not suspend. */
void manager_facts_now(const struct manager *m, const struct fact_volume *v, struct manager_facts *out);
/* The volume is tried again later each time, until a change is taken: then `failures` is 0. */
void manager_refused(struct manager *m, const struct uuid *volume_id);
void manager_taken(struct manager *m, const struct uuid *volume_id);
bool manager_is_backing_off(const struct manager *m, const struct uuid *volume_id, uint64_t now_ns);
void managed_free_all(struct manager *m);
/* Valid until the next one is added. */
struct order *manager_order_add(struct manager *m, const struct fact_volume *f, enum manager_todo todo,
				enum fact_deed_kind kind);

/* manager_automatic.c. True: the volume's automatic count or minimum is to become that of `out`. `step` is planned for the present one. */
bool manager_automatic_wish(const struct picture *p, const struct fact_volume *f,
			    const struct manager_facts *facts, const struct manager_step *step,
			    struct volume_wish *out);
/* The failure domains, up to `most`, with a pool for this policy that is to stay, whether or not it works or has space. Does not suspend. */
uint32_t manager_automatic_domains(const struct manager *m, const struct volume_wish *wish, uint32_t most);

/* The last steps of a look (manager_balance.c). manager_rebalance() leaves the picture unfit for use, and returns when it wants the next look. */
void manager_relieve(struct manager *m, struct picture *p);
uint64_t manager_rebalance(struct manager *m, struct picture *p);
/* After the orders: records that a requested rebalancing is done. Suspends. */
void manager_rebalance_end(struct manager *m);

/* What is wrong, why, and what a person can do. False: nothing is. */
bool manager_say(const struct node *n, const struct picture *p, const struct fact_volume *v,
		 const struct manager_facts *f, const struct manager_step *step, struct node_condition *out);
void manager_say_origin_first(struct node_condition *out);
/* No pool can take the next copy. */
void manager_say_nowhere(const struct node *n, const struct fact_volume *v, const struct manager_facts *f,
			 const struct placement_tally *tally, struct node_condition *out);
/* "of 3 pools, 2 are full, 1 lacks a required tag (ssd)". */
void placement_tally_text(const struct placement_tally *tally, const struct volume_wish *wish, char *text,
			  size_t size_bytes);

#endif
