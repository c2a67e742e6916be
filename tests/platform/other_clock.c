/* other_clock.c: preloaded, it puts the wall clock OXBOW_CLOCK_S seconds ahead, or behind if that is negative. */
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock_id, struct timespec *tp)
{
	const char *offset_s = getenv("OXBOW_CLOCK_S");
	int result = (int)syscall(SYS_clock_gettime, clock_id, tp);
	if (!result && offset_s && clock_id == CLOCK_REALTIME)
		tp->tv_sec += strtol(offset_s, NULL, 10);
	return result;
}
