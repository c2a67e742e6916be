/* csi_process.c: see csi_process.h. */
#include "csi_server/csi_process.h"

#include "base/log.h"
#include "control/csi/csi.h"
#include "data/nvme/nvme_secret.h"
#include "host/host_text.h"

#include <errno.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#define SECRET_BYTES	32
#define TAG_DIGITS	32
#define RESTART_DELAY_S 1

int64_t csi_now_ms(void)
{
	struct timespec now;
	clock_gettime(CLOCK_MONOTONIC, &now);
	return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

/* ---- identity ---- */

/* The first line of the file; "" if there is none. */
static void line_read(const char *directory, const char *name, char *out, int size_bytes)
{
	char path[2 * PATH_MAX];
	snprintf(path, sizeof(path), "%s/%s", directory, name);
	FILE *file = fopen(path, "re");
	if (!file || !fgets(out, size_bytes, file))
		out[0] = '\0';
	out[strcspn(out, "\n")] = '\0';
	if (file)
		(void)fclose(file);
}

void csi_identity_load(const char *socket_path)
{
	static char secret_text[NVME_SECRET_TEXT_SIZE], tag[TAG_DIGITS + 1], secret_file[2 * PATH_MAX];
	char given[PATH_MAX], directory[PATH_MAX];
	struct nvme_secret secret = {.len_bytes = SECRET_BYTES}, stored;
	uint64_t random[2];
	snprintf(given, sizeof(given), "%s.host", socket_path);
	if ((mkdir(given, 0700) != 0 && errno != EEXIST) || !realpath(given, directory) ||
	    getrandom(secret.key, SECRET_BYTES, 0) != SECRET_BYTES ||
	    getrandom(random, sizeof(random), 0) != sizeof(random)) {
		LOG_WARN("csi.no_identity", "cannot create this node's NVMe identity", F_STR("path", given),
			 F_STR("because", strerror(errno)));
		return;
	}

	/* Attached volumes read the secret again whenever they connect to another node, so it must outlive the driver. */
	int err = 0;
	line_read(directory, "secret", secret_text, sizeof(secret_text));
	if (nvme_secret_parse(secret_text, &stored) != 0)
		err = host_text_replace(directory, "secret", nvme_secret_format(&secret, secret_text));
	line_read(directory, "tag", tag, sizeof(tag));
	if (!err && strspn(tag, "0123456789abcdef") != TAG_DIGITS) {
		snprintf(tag, sizeof(tag), "%016llx%016llx", (unsigned long long)random[0],
			 (unsigned long long)random[1]);
		err = host_text_replace(directory, "tag", tag);
	}
	if (err) {
		LOG_WARN("csi.no_identity", "cannot store this node's NVMe identity",
			 F_STR("path", directory), F_ERR(err));
		return;
	}
	snprintf(secret_file, sizeof(secret_file), "%s/secret", directory);
	csi_settings.host_secret = secret_text;
	csi_settings.host_secret_file = secret_file;
	csi_settings.host_tag = tag;
}

/* ---- processes ---- */

/* As fork, but the child ends with this process. */
static pid_t child_start(void)
{
	pid_t parent = getpid(), child = fork();
	if (child < 0) {
		perror("oxbow-csi: cannot start a process");
		exit(1);
	}
	if (child == 0 && (prctl(PR_SET_PDEATHSIG, SIGTERM) != 0 || getppid() != parent))
		_exit(1);
	return child;
}

static pid_t keeper_start(unsigned delay_s)
{
	pid_t child = child_start();
	if (child)
		return child;
	signal(SIGTERM, SIG_DFL);
	signal(SIGINT, SIG_DFL);
	sleep(delay_s);
	execlp("oxbow", "oxbow", "attachment", "keep", (char *)NULL);
	perror("oxbow-csi: cannot run 'oxbow attachment keep'");
	_exit(1);
}

static pid_t driver;

/* The driver ends by itself, so that it can finish what must not be left half done. */
static void signal_forward(int number)
{
	kill(driver, number);
}

void csi_supervise(void)
{
	driver = child_start();
	if (driver == 0)
		return;
	signal(SIGTERM, signal_forward);
	signal(SIGINT, signal_forward);
	pid_t keeper = keeper_start(0);
	for (;;) {
		int status = 0;
		pid_t ended = wait(&status);
		if (ended == driver)
			exit(WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status));
		if (ended == keeper)
			keeper = keeper_start(RESTART_DELAY_S);
	}
}
