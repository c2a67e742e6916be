/*
 * oxbow_run.h: another verb of this program, in a process of its own: one that hangs, or ends the process, is nobody else's trouble.
 *
 *   who owns memory   a zeroed struct run is at rest; what run_end gives is the caller's: run_result_free
 *   signals           SIGCHLD is blocked from the first run_start on, so that run_wait can wait for it
 */
#ifndef OXBOW_CMD_OXBOW_RUN_H
#define OXBOW_CMD_OXBOW_RUN_H

#include "control/js.h"

#include <sys/types.h>

struct run {
	pid_t pid; /* 0: at rest */
	int out, err;
	uint64_t began_ns;
};

struct run_result {
	bool is_done;		      /* it ended with status 0 */
	struct js *body;	      /* what it said, with -o json; NULL: nothing */
	char message[320], hint[320]; /* why it failed, in its words */
	char reason[48];	      /* and for programs; "": none */
};

/* On the clock that began_ns is on. */
uint64_t run_clock_ns(void);
/* `args` end with NULL. False: the system has no room for it now. */
bool run_start(struct run *r, const char *const *args);
/* It is at rest again; false: it was, or goes on. */
bool run_end(struct run *r, struct run_result *out);
/* Until a run ends, or the time is over. It may return early. */
void run_wait(unsigned timeout_ms);
void run_result_free(struct run_result *r);

#endif
