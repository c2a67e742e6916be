/*
 * sim_heap.h: the memory of oxbow-sim, which forgets a whole seed at once.
 *
 * Processes that are killed in the simulator free nothing: that is some 60 MiB a cluster. Here the same memory serves the next seed, so that the
 * kernel clears no fresh pages for it; and blocks are found without looking for neighbours to join.
 *
 *   who owns memory   what was allocated before sim_heap_keep() stays; the rest is gone with sim_heap_forget()
 *   which reactor     processes of one thread only
 *   sanitizers        builds with them keep their own malloc: there both calls do nothing
 */
#ifndef OXBOW_CMD_SIM_HEAP_H
#define OXBOW_CMD_SIM_HEAP_H

/* Once in a process. stdout must have a buffer of its own: what libc allocates for itself later would be forgotten under it. */
void sim_heap_keep(void);
/* Nobody may use anything that was allocated since sim_heap_keep(). */
void sim_heap_forget(void);

#endif
