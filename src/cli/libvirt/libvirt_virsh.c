/* libvirt_virsh.c: libvirt asked through virsh, so that the command needs no libvirt on hosts without guests; see libvirt.h. */
#include "libvirt.h"

#include <errno.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

enum { TEXT_MAX_BYTES = 32 << 20 }; /* the largest message of libvirt's protocol */

bool guest_text_read(int fd, struct text *out)
{
	char part[4096];
	ssize_t n;
	while ((n = read(fd, part, sizeof(part))) > 0 && out->len_bytes < TEXT_MAX_BYTES)
		text_add_bytes(out, part, (size_t)n);
	return n == 0;
}

bool virsh_run(const char *const *args, const char *input, struct text *said)
{
	int files[3], status = -1; /* its standard input, output and error */
	bool is_ready = true;
	for (int i = 0; i < 3; i++) {
		files[i] = memfd_create("virsh", MFD_CLOEXEC);
		is_ready &= files[i] >= 0;
	}
	if (is_ready && input)
		is_ready = pwrite(files[0], input, strlen(input), 0) == (ssize_t)strlen(input);
	pid_t pid = is_ready ? fork() : -1;
	if (pid == 0) {
		for (int i = 0; i < 3; i++)
			dup2(files[i], i);
		setenv("LC_ALL", "C.UTF-8", 1); /* its words are compared */
		unsetenv("LANGUAGE");
		execvp(args[0], (char *const *)(uintptr_t)args);
		dprintf(STDERR_FILENO, "cannot run virsh (Debian: libvirt-clients): %s", strerror(errno));
		_exit(127);
	}

	struct text raw = {0};
	if (pid < 0 || waitpid(pid, &status, 0) != pid) {
		text_printf(&raw, "cannot run virsh: %s", strerror(errno));
	} else {
		int from = files[status ? STDERR_FILENO : STDOUT_FILENO];
		if (lseek(from, 0, SEEK_SET) != 0 || !guest_text_read(from, &raw))
			status = -1;
	}
	for (int i = 0; i < 3; i++)
		close(files[i]);
	text_free(said);
	if (status == 0) {
		*said = raw;
		return true;
	}
	for (char *rest = raw.data, *line; (line = strsep(&rest, "\n"));) {
		if (*line)
			text_printf(said, "%s%s", said->len_bytes ? ": " : "",
				    line + (strncmp(line, "error: ", 7) == 0 ? 7 : 0));
	}
	if (!said->len_bytes)
		text_add(said, "virsh failed without a message");
	text_free(&raw);
	return false;
}

struct guest *virsh_guest(const struct cli *cli, const char *ref)
{
	struct text said = {0};
	if (!virsh_run((const char *[]){"virsh", "dumpxml", "--domain", ref, NULL}, NULL, &said))
		fail(EXIT_FAILED, "name the guest first; 'virsh list --all' shows those of this host", "%s",
		     text_get(&said));
	struct guest *guest = mem_alloc(sizeof(*guest));
	const char *error = guest_xml_read(text_get(&said), said.len_bytes, guest_links_dir(cli), guest);
	if (error)
		fail(EXIT_FAILED, "", "cannot read the XML of guest %s: %s", ref, error);
	text_free(&said);
	return guest;
}
