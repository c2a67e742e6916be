/*
 * operator_impl.h: what the operator's files share.
 *
 * Four fibers on one reactor. leader.c keeps the Lease and observes the kubelets, empty_claims.c asks targets, and affinity.c follows new volumes.
 * operator.c makes passes: it reads the daemon and the cached Kubernetes objects, asks plan.h, and carries the answer out.
 * A step that fails is logged and left to the next pass.
 */
#ifndef OXBOW_OPERATOR_OPERATOR_IMPL_H
#define OXBOW_OPERATOR_OPERATOR_IMPL_H

#include "control/meta/kubernetes/kube_client.h"
#include "operator/operator.h"
#include "operator/plan.h"
#include "rt/rt.h"

#define GROUP	    "oxbow.storage"
#define DRIVER	    "csi." GROUP
#define GUARD_LABEL GROUP "/guard"
#define MARKERS_MAX 16u
#define TICK_NS	    (2 * NS_PER_S)

struct operator_options {
	struct kube_config kube;
	const char *socket;	    /* the daemon's */
	const char *name;	    /* only to tell people who leads */
	const char *guard_template; /* a PodTemplate in the namespace; NULL: drains are not held back */
	uint64_t fail_over_ns;	    /* 0: the pods of dead nodes are left to Kubernetes */
	uint64_t remove_after_ns;   /* 0: deleted nodes are kept */
	const char *zone_label;	    /* NULL: zones are left as they are */
	bool replaces_cordoned;	    /* a bare cordon is a replacement, not a reboot */
	const char *markers
		[MARKERS_MAX]; /* KEY or KEY=VALUE, of taints, labels or annotations that mean a replacement */
	uint32_t marker_count;
};

int operator_run(const struct operator_options *options);

enum kind {
	KIND_NODE,
	KIND_PV,
	KIND_CLAIM, /* kept by uid instead of by name, which is unique only in a namespace */
	KIND_OXBOW_NODE,
	KIND_OXBOW_POOL,
	KIND_OXBOW_VOLUME,
	KIND_OXBOW_REPLICA,
	KIND_GUARD_TEMPLATE, /* from here on, only with options.guard_template */
	KIND_GUARD_POD,
	KIND_GUARD_BUDGET,
	KINDS
};

/* The objects of one kind, kept current by a watch. */
struct cache {
	struct kube_operator *op;
	char *path, *selector;
	bool wakes;	    /* a change starts a pass */
	struct js *objects; /* by name; null for one that was deleted */
	struct kube_watch *watch;
	bool is_current;
};

struct kube_operator {
	struct operator_options options;
	struct rt *rt;
	struct kube_client *kube;
	struct client *daemon;
	struct cache caches[KINDS];
	struct waitq wake;
	bool has_news, is_stopping;
	char failure
		[KUBE_MESSAGE_SIZE]; /* of the last kube_write or daemon_write; "" if there was none, or only a conflict */
	struct js *complaints; /* message: when it was last logged */

	/* leader.c */
	char *identity;
	uint64_t leads_until_ns;
	uint64_t term;		     /* counts the times that this process became the leader */
	uint64_t daemon_answered_ns; /* a process whose daemon is down must not lead */
	struct js *kubelets;	     /* by node name; NULL while they are not observed */
	uint64_t kubelets_read_ns;

	struct js *leftovers; /* by volume id: since when nothing has needed it, as far as is known */
	uint64_t profiles_read_ns;

	/* affinity.c */
	bool sets_affinity; /* as the last pass found the nodes */
	struct js *new_pvs; /* an array, or NULL */

	/* Kept between the passes of one term. */
	uint64_t pass_term;
	struct js *node_states;	 /* by node id */
	struct js *forecasts;	 /* the same */
	struct js *notices;	 /* the last event of each subject */
	struct js *empty_claims; /* shared with the fiber of empty_claims.c */
};

/* What one pass knows. It owns all of it, so nothing changes while it is suspended. */
struct pass {
	struct kube_operator *op;
	struct js *kube[KINDS];					/* by name */
	const struct js *nodes, *pools, *volumes, *attachments; /* arrays, from the daemon */
	struct js *bound_pvs;					/* by volume id */
	struct js *orphaned_pvs;    /* an array: bound, but the daemon does not know their volumes */
	struct js *volume_of_claim; /* NAMESPACE/NAME: an index */
	struct plan_facts facts;    /* indexed like `nodes` and `volumes` */
	struct node_plan *plans;
	struct js *names[KINDS]; /* of the status objects that should exist */
	struct js *notices;
	struct js *garbage;
	uint64_t
		publish_until_ns; /* then the pass ends, so that thousands of writes cannot delay a fail-over */
	bool is_unfinished;
};

/* ---- calls.c ---- */

/* By a path such as "status.phase". A value that is missing is NULL, "", 0 or false. */
struct js *field(const struct js *object, const char *path);
const char *field_text(const struct js *object, const char *path);
uint64_t field_u64(const struct js *object, const char *path);
bool field_is(const struct js *object, const char *path, const char *text);
/* One of its "labels" or "annotations", or "". Their keys contain dots, so they are no paths. */
const char *note_of(const struct js *object, const char *map, const char *key);
/* A new object under `key`, which belongs to `object`. */
struct js *child_add(struct js *object, const char *key);
/* The values of an object, as an array. */
struct js *values_of(const struct js *object);
/* Both are freed when the pass ends. */
struct js *pass_keep(struct pass *p, struct js *value);
const char *pass_text(struct pass *p, const char *format, ...) OX_PRINTF(2, 3);

/* Logs a failure, the same one at most once a minute. */
void complain(struct kube_operator *op, const char *what, const char *why);
/* The caller frees the result. NULL: it failed. These suspend. */
struct js *daemon_read(struct kube_operator *op, const char *target);
struct js *daemon_read_with(struct kube_operator *op, struct client *daemon,
			    const char *target); /* for another fiber */
struct js *kube_read_list(struct kube_operator *op, const char *path);
/* These take `body`, which may be NULL, and do nothing unless this process has led since the pass began. They suspend. */
bool daemon_write(struct kube_operator *op, const char *method, const char *target, struct js *body);
bool kube_write(struct kube_operator *op, const char *method, const char *path, struct js *body);
/* Without a grace period, and never a newer object of the same name. `collection` is a path. */
bool kube_delete(struct pass *p, const char *collection, const struct js *object);

/* ---- affinity.c ---- */

/* A fiber, which does not wait for a pass, so that it is ahead of the scheduler. */
void affinity_main(void *arg);
/* Does not suspend. */
void affinity_pv_added(struct kube_operator *op, struct js *pv);

/* ---- cache.c ---- */

void caches_init(struct kube_operator *op);
/* The objects by name, for the caller to free; lists them again if the watch has ended. NULL: that failed. Suspends. */
struct js *cache_snapshot(struct cache *c);
void cache_drop(struct cache *c);

/* ---- leader.c ---- */

/* A fiber. It gives the Lease up and stops the reactor once is_stopping is set. */
void leader_main(void *arg);
bool leader_is_here(const struct kube_operator *op);
/* Fills in the kubelet's part of the facts. */
void kubelet_facts(const struct kube_operator *op, struct plan_node *node);
/* A kubelet fell silent a short while ago. */
bool kubelets_are_in_doubt(const struct kube_operator *op);

/* ---- facts.c ---- */

/* False: the daemon or the API server did not answer, and nothing may be decided. Suspends. */
bool facts_gather(struct pass *p);
void facts_free(struct pass *p);
/* The node's memory as it is stored in the status of its OxbowNode. */
struct js *memory_encode(const struct plan_memory *memory);
const char *duty_name(enum plan_duty duty);
/* Its claim if it has one, else its name. */
const char *volume_label(const struct pass *p, uint32_t volume);

/* ---- marks.c: `node` is a Kubernetes Node, or NULL ---- */

/* For people: the first sign that its machine is going to be deleted. NULL: there is none. A person may overrule it, and
 * `mark` is then PLAN_UNMARKED. */
const char *mark_find(const struct operator_options *options, const struct js *node, enum plan_mark *mark);
bool mark_is_outdated(const struct js *node);
/* Its tool checks budgets before it marks a node, or marks more nodes than it drains. */
bool mark_needs_two_guards(const struct js *node);

/* ---- forecast.c ---- */

/* What the daemon expects of a drain. The text lasts until the next pass. */
struct forecast {
	bool is_known;
	bool lacks_pool;      /* a new node would help */
	const char *obstacle; /* "": all its data can leave */
};
/* Asks again where the answer may have changed. Suspends. */
void forecasts_refresh(struct pass *p);
struct forecast forecast_of(const struct pass *p, uint32_t node);

/* ---- guards.c ---- */

/* Has a drain evicted one of the node's two guards? */
bool guard_was_evicted(struct pass *p, const char *node_id);
/* Of the Oxbow node with this id, those that have not ended. */
uint32_t guards_count(struct pass *p, const char *node_id);
/* `name` is that of its OxbowNode. "": it has none. */
const char *guard_phase(struct pass *p, const char *name);
/* Creates or keeps them. Others are deleted when their kinds are pruned. `state` is the node's in node_states. */
void guards_keep(struct pass *p, uint32_t node, const char *name, struct js *state);

/* ---- objects.c ---- */

/* Reserves a valid name, which is `wanted` if that is valid and free. `id` tells namesakes apart. */
const char *object_name(struct pass *p, enum kind kind, const char *wanted, const char *id);
void condition_add(struct js *status, const char *type, const char *value, const char *reason,
		   const char *message);
/* Takes `status`, and writes it if it differs. True if the object has it now. */
bool object_put(struct pass *p, enum kind kind, const char *name, struct js *status);
/* Deletes those whose names were not reserved in this pass. */
void objects_prune(struct pass *p, enum kind kind);
bool pass_has_time(struct pass *p);

struct notice {
	const char *subject;	/* events of one subject replace each other */
	const struct js *about; /* an ObjectReference */
	bool is_warning;
	bool is_news; /* send it even if it is the subject's first, and no warning */
	const char *reason, *cause, *message;
};
/* Sends an event if the reason or cause has changed, and repeats a warning before Kubernetes expires it. */
void notice_send(struct pass *p, const struct notice *n);
const struct js *node_reference(struct pass *p, const char *name);
const struct js *pod_reference(struct pass *p, const struct js *pod);

/* ---- reclaim.c ---- */

/* Does it have this label of csi_names.h, with its own id? */
bool volume_is_marked(const struct js *volume, const char *label);
/* The first in this array, in any phase. NULL: none does. */
const struct js *pv_naming(const struct js *pvs, const struct js *volume);

/* ---- empty_claims.c ---- */

void empty_claims_main(void *arg); /* a fiber */

/* ---- the steps of a pass, in order ---- */

void nodes_reconcile(struct pass *p);	  /* nodes.c */
void pods_fail_over(struct pass *p);	  /* fail_over.c */
void pods_restart(struct pass *p);	  /* restart.c */
void nodes_remove(struct pass *p);	  /* nodes.c */
void claims_record(struct pass *p);	  /* status.c */
void volumes_reclaim(struct pass *p);	  /* reclaim.c */
void empty_claims_warn(struct pass *p);	  /* empty_claims.c */
void schedules_reconcile(struct pass *p); /* schedules.c */
void statuses_publish(struct pass *p);	  /* status.c */
void affinities_set(struct pass *p);	  /* affinity.c */
void leftovers_collect(struct pass *p);	  /* leftovers.c */
void profiles_fill(struct pass *p);	  /* profiles.c */

/* status.c: adds "health" and the condition Healthy, and sends the event. `noun` starts the event's reason. */
void health_publish(struct pass *p, enum kind kind, const char *name, struct js *status, const char *noun,
		    const char *health, struct notice notice);

#endif
