/*
 * watched.h: scenarios (scenario.h) on nodes that watch themselves as oxbowd does, with a web hook and a ping that record what they get.
 *
 *     WATCHED(a_sentence, .machine_count = 2)       a test; the rest are its world_options
 *     {
 *             machine_kill(b, 0);
 *             condition_begins("NodeUnreachable");
 *             machine_start(b);
 *             condition_ends("NodeUnreachable");
 *     }
 *
 * The last machine is the one that is asked, so a plot leaves it running. tests/check_conditions.py looks for the calls of condition_*().
 */
#ifndef OXBOW_TESTS_WATCHED_H
#define OXBOW_TESTS_WATCHED_H

#include "doubles/scenario.h"

#define MINUTE_S 60
#define HOUR_S	 3600
#define DAY_S	 86400

#define A (&w.machines[0])
#define B (&w.machines[1])
#define C (&w.machines[2])

#define WATCHED(sentence, ...)                                                                               \
	static void sentence##_plot(void);                                                                   \
	TEST(sentence)                                                                                       \
	{                                                                                                    \
		watched_prepare(&(struct world_options){__VA_ARGS__}, sentence##_plot);                      \
		scenario_play(watched_plot, 1);                                                              \
	}                                                                                                    \
	static void sentence##_plot(void)

/* For scenario_play() or scenario_catch() of watched_plot, which adds the channels and then runs `plot`. */
void watched_prepare(const struct world_options *options, void (*plot)(void));
void watched_plot(void);

extern struct heard {
	struct js *events; /* of the web hook's messages, but for tests */
	uint32_t messages; /* that had any */
	uint64_t pings;
	uint64_t ping_ns, ping_gap_ns; /* the last one's time, and the longest wait for one */
} heard;

/* Adds or replaces "hook" and "ping". 0: the product's delay. A channel whose URL is http://broken/ fails. */
void channels_add(uint32_t delay_s);

/*
 * Wait until the cluster's health and the metric have that row, or no longer have it. If it needs a person, the hook must be told and the
 * ping must stop; else neither. After its end the hook must be told of that, and the ping must come unless something else needs a person.
 */
void condition_begins(const char *row);
void condition_ends(const char *row);
/* For some delays of the channels, nothing needs a person, no message is sent and the ping comes. */
void all_stays_quiet(void);
/* The conditions that are more than advice, as "Row cause, Row cause", sorted, become these and stay so for a minute. */
void conditions_become(const char *wanted);
/* So many have been sent, with so many events in all. */
void messages_were(uint32_t messages, size_t events);
/* The condition with that name in the last reply, or NULL. */
const struct js *replied_condition(const char *row);

/* ---- what plots do ---- */

/* Stops the other nodes until this one leads, and so sends the messages. At first, the last machine does. */
void lead_give(struct machine *to);
/* Moves the wall clock of every machine. */
void clocks_advance(int64_t seconds);
struct sim_disk *disk_of(const struct machine *m);
struct sim_disk_faults *disk_faults(const struct machine *m);
/* `more` has JSON members. Returns once it is healthy, or as healthy as `more` allows. */
void volume_add(const char *name, uint64_t size_bytes, const char *more);
void volume_remove(const char *name);
void target_add(void);
/* Writes blocks that blocks_damage() finds. Returns the first error. */
int volume_fill(struct machine *m, const char *name, uint64_t offset_bytes, uint64_t len_bytes);
/* Flips a bit in the first so many of those blocks on the machine's disk. */
void blocks_damage(const struct machine *m, uint32_t count);

/* A client that repeats one request until load_stop(), whatever comes of it. One at a time. */
struct load {
	struct machine *m;
	const char *volume;
	bool writes;
	uint64_t pause_ns, offset_bytes;
	uint64_t step_bytes, span_bytes; /* the offset advances so, and wraps there */
};
void load_start(const struct load *load);
void load_stop(void);

#endif
