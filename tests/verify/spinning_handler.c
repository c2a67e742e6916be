/*
 * spinning_handler.c: loaded into a daemon (LD_PRELOAD), makes the API handler that creates the volume "spin" keep its processor.
 *
 * When that handler logs, this creates the file $SPINNING, and spins until a test deletes it.
 */
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

ssize_t write(int fd, const void *buf, size_t n)
{
	static const char mark[] = "volume_name=spin ";
	const char *path = getenv("SPINNING");
	if (path && fd == STDERR_FILENO && gettid() == getpid() && memmem(buf, n, mark, strlen(mark))) {
		close(open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600));
		while (access(path, F_OK) == 0)
			;
	}
	return syscall(SYS_write, fd, buf, n);
}
