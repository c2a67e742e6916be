/* backup_serve.c: `oxbow backup serve` gives a backup to the daemon's NBD server as a read-only disk. */
#include "cli/offline/offline.h"

#include "base/address.h"
#include "cli/offline/image_nbd.h"
#include "cli/readers.h"
#include "host/host.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#define NBD_PORT 10809
#define FOLDER	 "/tmp/oxbow-serve-XXXXXX"

static char folder[sizeof(FOLDER)]; /* of the socket, if this command chose it */
static struct net_address address;
static struct rt *reactor;
static bool is_listening;

static void on_signal(int number)
{
	(void)number;
	host_rt_stop(reactor);
}

/* Never returns: a signal stops the reactor. */
static int serve(struct cli *cli, struct image *image, struct js *described)
{
	const bool has_overlay = cli->values[OPT_OVERLAY] != NULL;
	const struct backup_info *info = &image->info;
	reactor = rt_current();

	char text[ADDRESS_TEXT_SIZE];
	const char *bound;
	int err = image_nbd_start(image, has_overlay, address_format(&address, "tcp:", text), &bound);
	if (err)
		fail(EXIT_FAILED, "choose another address with --listen", "cannot listen on %s: %s", text,
		     err == OXE_BUSY ? "it is in use" : err_text(err));
	is_listening = true;
	if (address_is_unix(&address) && chmod(address.host, 0600) != 0)
		fail(EXIT_FAILED, "", "cannot close %s to other users: %s", address.host, strerror(errno));
	const struct sigaction stop = {.sa_handler = on_signal};
	sigaction(SIGINT, &stop, NULL);
	sigaction(SIGTERM, &stop, NULL);
	signal(SIGPIPE, SIG_IGN);

	struct text uri = {0};
	if (address_is_unix(&address))
		text_printf(&uri, "nbd+unix:///?socket=%s", address.host);
	else
		text_printf(&uri, "nbd://%s", bound + strlen("tcp:"));
	if (!cli->values[OPT_FROM_URL])
		reader_begin(cli, described, uri.data);
	struct js *body = js_object();
	js_set(body, "backup", described);
	js_set_text(body, "uri", uri.data);
	struct answer answer = offline_answer(body);
	show_remark(cli, "serving %s@%s %s; stop with Ctrl-C", info->volume_name, info->name,
		    has_overlay ? "with a temporary overlay" : "read-only");
	if (cli->json)
		show_json(answer.raw.data);
	else
		printf("%s\n", uri.data);
	fflush(stdout);
	answer_free(&answer);
	text_free(&uri);
	fiber_park();
	return EXIT_DONE;
}

static void socket_remove(void)
{
	if (is_listening && address_is_unix(&address))
		unlink(address.host);
	if (*folder)
		rmdir(folder);
}

int backup_serve_run(struct cli *cli)
{
	const struct address_form form = {
		.schemes = "unix nbd", .default_port = NBD_PORT, .is_listener = true};
	const char *listen = cli->values[OPT_LISTEN];
	char path[sizeof(folder) + 8];
	if (!listen) {
		if (!mkdtemp(strcpy(folder, FOLDER)))
			fail(EXIT_FAILED, "choose a socket with --listen",
			     "cannot create a folder in /tmp: %s", strerror(errno));
		snprintf(path, sizeof(path), "%s/socket", folder);
	}
	atexit(socket_remove);
	if (address_read(listen ? listen : path, form, &address))
		fail(EXIT_USAGE, "", "--listen: %s", address.message);
	if (!address_is_unix(&address) && !cli->values[OPT_NBD_INSECURE])
		fail(EXIT_USAGE,
		     "use a unix socket, which ssh -L can forward; or accept that with --nbd-insecure",
		     "whoever can reach %s could read the backup, also every user of this machine", listen);
	int status = backup_image_run(cli, serve);
	reader_end();
	return status;
}
