/* backup_serve.c: `oxbow backup serve` gives a backup to the daemon's NBD server as a read-only disk. */
#include "cli/offline/offline.h"

#include "base/address.h"
#include "cli/offline/image_nbd.h"
#include "cli/readers.h"
#include "host/host.h"

#include <signal.h>
#include <stdio.h>
#include <unistd.h>

#define NBD_PORT 10809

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
	const struct sigaction stop = {.sa_handler = on_signal};
	sigaction(SIGINT, &stop, NULL);
	sigaction(SIGTERM, &stop, NULL);
	signal(SIGPIPE, SIG_IGN);

	struct text uri = {0};
	if (address_is_unix(&address))
		text_printf(&uri, "nbd+unix:///?socket=%s", address.host);
	else
		text_printf(&uri, "nbd://%s", bound + strlen("tcp:"));
	if (!address_is_unix(&address) && !address_is_loopback(&address))
		show_warning(cli,
			     "Anybody who can reach %s can read this backup, without authentication or "
			     "encryption.",
			     uri.data);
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

int backup_serve_run(struct cli *cli)
{
	struct address_form form = {.schemes = "unix nbd", .default_port = NBD_PORT, .is_listener = true};
	if (address_read(cli->values[OPT_LISTEN] ? cli->values[OPT_LISTEN] : "127.0.0.1", form, &address))
		fail(EXIT_USAGE, "", "--listen: %s", address.message);
	int status = backup_image_run(cli, serve);
	reader_end();
	if (is_listening && address_is_unix(&address))
		unlink(address.host);
	return status;
}
