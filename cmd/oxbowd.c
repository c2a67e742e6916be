/* oxbowd.c: the daemon; see src/daemon/oxbowd.h. */
#include "daemon/oxbowd.h"

#include "daemon/oxbowd_limits.h"
#include "host/host.h"

#include <stdio.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

static int routes_print(void)
{
	struct text out = {0};
	api_routes_print(&out);
	fputs(text_get(&out), stdout);
	text_free(&out);
	return 0;
}

/* Only the build for a training run has this (scripts/optimise). It writes the profile, as exit() would. */
void __gcov_dump(void) __attribute__((weak));

int main(int argc, char **argv)
{
	static struct daemon_options options;
	options_parse(argc, argv, &options);
	if (options.print_routes)
		return routes_print();
	if (options.check_path)
		return check_run(&options);
	limits_init(options.reactors);
	/* By every transport, a block device of this host can wait for any thread, so the kernel must not find memory for one by writing to a
	 * device. Threads inherit this. It needs CAP_SYS_RESOURCE, and a daemon without that serves all the same. */
	prctl(PR_SET_IO_FLUSHER, 1, 0, 0, 0);
	if (host_survivor_start())
		fprintf(stderr, "oxbowd: cannot start oxbow-survivor: connections may close late if this "
				"process is killed\n");
	data_dir_take(options.data_dir);
	umask(0077); /* the metastore has secrets of hosts; what others may open says so itself */
	int status = daemon_run(&options);
	fflush(NULL);
	if (__gcov_dump)
		__gcov_dump();
	_exit(status); /* other threads still run, and nothing is left to be done */
}
