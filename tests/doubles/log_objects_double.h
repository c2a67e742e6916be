/* log_objects_double.h: objects with compare-and-swap in the simulator, behind a network that delays, throttles, loses and repeats requests. */
#ifndef OXBOW_TESTS_LOG_OBJECTS_DOUBLE_H
#define OXBOW_TESTS_LOG_OBJECTS_DOUBLE_H

#include "base/prng.h"
#include "control/meta/log/meta_log.h"

#define OBJECTS_CLIENTS_MAX 64

/* The store and its clients share one reactor. */
struct objects {
	struct prng rng;
	struct log_object *all;
	size_t count;
	uint64_t version;
	uint64_t writes[LOG_LEASE + 1]; /* by kind */
	uint64_t slow_ns;		/* added to every request */
	uint32_t throttle_percent;
	bool refuses_lease_watches;
	bool is_down;
	bool swaps_blindly, deletes_blindly; /* planted bugs: it ignores the version */
	struct objects_link *links[OBJECTS_CLIENTS_MAX];
	struct rt_group late; /* requests that are still on their way */
};

/* One client's network. */
struct objects_link {
	struct objects *store;
	struct meta *meta;
	uint32_t fault_one_in; /* 0: never */
	uint64_t delay_max_ns;
	bool is_cut;
	uint64_t requests, events; /* that it has sent, and that its watches have brought */
	struct objects_watch {
		bool is_open;
		char name[LOG_NAME_SIZE];
	} watches[LOG_LEASE + 1];
	struct list events_due; /* in order */
	struct rt_timer delivery;
};

void objects_init(struct objects *store, uint64_t seed);
/* Once its clients are closed. Suspends. */
void objects_free(struct objects *store);
/* The link is freed by meta_close(link->meta). */
struct objects_link *objects_client(struct objects *store, const struct meta_log_options *options);

/* As an administrator would. */
void objects_add(struct objects *store, const struct log_object *object);
void objects_delete(struct objects *store, size_t index);

#endif
