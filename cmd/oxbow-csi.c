/* oxbow-csi.c: the driver that Kubernetes talks to; see src/csi_server. */
#include "base/address.h"
#include "base/log.h"
#include "base/quantity.h"
#include "base/text.h"
#include "base/timestamp.h"
#include "control/csi/csi_claim.h"
#include "csi_server/csi_process.h"
#include "csi_server/csi_server.h"
#include "csi_server/freezer.h"
#include "csi_server/give_way.h"
#include "csi_server/shares.h"
#include "csi_server/upkeep.h"
#include "operator/operator.h"

#include <getopt.h>
#include <signal.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

#define DEFAULT_ENDPOINT "unix:///csi/csi.sock"
#define DEFAULT_SOCKET	 "/var/lib/oxbow/oxbow.sock"

static const char *daemon_socket;
static bool keeps_attachments;

static void usage(FILE *out)
{
	fprintf(out,
		"usage: oxbow-csi [--endpoint unix:///PATH] [--socket PATH] [OPTION...]\n"
		"Oxbow's CSI driver for Kubernetes. Run it next to oxbowd on each node.\n\n"
		"  --endpoint ADDRESS  the socket to listen on [$CSI_ENDPOINT, or " DEFAULT_ENDPOINT
		"]\n  --socket PATH       oxbowd's socket [$OXBOW_SOCKET, or " DEFAULT_SOCKET "]\n"
		"  --topology          create volumes on their pod's node, and keep a replica there\n"
		"  --max-volumes N     how many volumes a node can attach [no limit]\n"
		"  --share-listen ADDRESS\n"
		"                      where other nodes reach ReadWriteMany file systems that this one\n"
		"                      serves: HOST:PORT, or a port at oxbowd's address [4421]\n"
		"  --trim-every TIME   how often to trim mounted file systems; off: only on request [24h]\n"
		"  --restore-from TARGET\n"
		"                      fill each new claim with its newest data in this target\n"
		"  --standby-from TARGET\n"
		"                      instead, let it wait for its standby to be made and promoted\n"
		"  --restore-before TIME\n"
		"                      only with data from before this time, as 2026-01-31T08:00:00Z\n"
		"  --restore-except NAMESPACE/NAME,...\n"
		"                      claims that always start empty; a name may end in *\n"
		"  --keep-attachments  also run 'oxbow attachment keep', as a container's first process\n"
		"  --give-way          exit while oxbowd is down, so that other sidecars take over, even\n"
		"                      if a kubelet uses this driver too\n"
		"  --operator          be the Kubernetes operator instead, which has its own --help\n"
		"  --version, --help\n");
}

static const char *or_else(const char *a, const char *b)
{
	return a && *a ? a : b;
}

static uint32_t max_volumes_parse(const char *text)
{
	struct quantity q;
	if (quantity_parse(text, (struct quantity_form){QUANTITY_COUNT, 0, INT32_MAX, 0}, &q) == 0)
		return (uint32_t)q.value;
	fprintf(stderr, "oxbow-csi: --max-volumes: %s\nhint: oxbow-csi --help\n", q.message);
	exit(2);
}

static uint64_t trim_interval_parse(const char *text)
{
	struct quantity q;
	if (strcasecmp(text, "off") == 0)
		return 0;
	if (quantity_parse(text,
			   (struct quantity_form){.kind = QUANTITY_DURATION,
						  .least = NS_PER_S,
						  .most = NS_PER_S * 86400 * 365},
			   &q) == 0)
		return q.value / NS_PER_S;
	fprintf(stderr, "oxbow-csi: --trim-every: %s\nhint: oxbow-csi --help\n", q.message);
	exit(2);
}

static uint64_t restore_time_parse(const char *text)
{
	struct timestamp t;
	if (timestamp_parse(text, TIMESTAMP_NEEDS_ZONE, &t) && t.seconds)
		return (uint64_t)t.seconds;
	fprintf(stderr, "oxbow-csi: --restore-before needs a time with its zone, as "
			"2026-01-31T08:00:00Z\nhint: oxbow-csi --help\n");
	exit(2);
}

static void share_address_parse(const char *text)
{
	if (address_read(text, (struct address_form){.default_port = SHARES_PORT}, &shares_address) != 0) {
		fprintf(stderr, "oxbow-csi: --share-listen: %s\nhint: oxbow-csi --help\n",
			shares_address.message);
		exit(2);
	}
	if (!text[strspn(text, "0123456789")])
		shares_address.host[0] = '\0';
}

static const char *options_parse(int argc, char **argv)
{
	static const struct option table[] = {{"endpoint", required_argument, NULL, 'e'},
					      {"socket", required_argument, NULL, 's'},
					      {"topology", no_argument, NULL, 't'},
					      {"max-volumes", required_argument, NULL, 'm'},
					      {"keep-attachments", no_argument, NULL, 'k'},
					      {"share-listen", required_argument, NULL, 'l'},
					      {"trim-every", required_argument, NULL, 'r'},
					      {"restore-from", required_argument, NULL, 'F'},
					      {"standby-from", required_argument, NULL, 'Y'},
					      {"restore-before", required_argument, NULL, 'B'},
					      {"restore-except", required_argument, NULL, 'X'},
					      {"give-way", no_argument, NULL, 'g'},
					      {"version", no_argument, NULL, 'v'},
					      {"help", no_argument, NULL, 'h'},
					      {0}};
	const char *endpoint = or_else(getenv("CSI_ENDPOINT"), DEFAULT_ENDPOINT);
	daemon_socket = or_else(getenv("OXBOW_SOCKET"), DEFAULT_SOCKET);
	for (int option; (option = getopt_long(argc, argv, "h", table, NULL)) != -1;) {
		csi_restore_settings.is_standby |= option == 'Y';
		if (option == 'e')
			endpoint = optarg;
		else if (option == 's')
			daemon_socket = optarg;
		else if (option == 't')
			csi_settings.has_topology = true;
		else if (option == 'm')
			csi_settings.max_volumes = max_volumes_parse(optarg);
		else if (option == 'k')
			keeps_attachments = true;
		else if (option == 'l')
			share_address_parse(optarg);
		else if (option == 'r')
			upkeep_trim_interval_s = trim_interval_parse(optarg);
		else if (option == 'F' || option == 'Y')
			csi_restore_settings.target = optarg;
		else if (option == 'B')
			csi_restore_settings.before_s = restore_time_parse(optarg);
		else if (option == 'X')
			csi_restore_settings.except = optarg;
		else if (option == 'g')
			give_way_always();
		else if (option == 'v' || option == 'h') {
			option == 'v' ? (void)printf("oxbow-csi " OXBOW_VERSION "\n") : usage(stdout);
			exit(0);
		} else {
			exit(2);
		}
	}
	static char plain[ADDRESS_TEXT_SIZE];
	struct net_address a;
	if (optind < argc || address_read(endpoint, (struct address_form){"unix"}, &a) != 0 ||
	    !address_is_unix(&a)) {
		fprintf(stderr,
			"oxbow-csi: \"%s\" is not a unix socket address; use a form like "
			"unix:///csi/csi.sock\nhint: oxbow-csi --help\n",
			text_escape(plain, sizeof(plain), optind < argc ? argv[optind] : endpoint, ""));
		exit(2);
	}
	if (strncmp(endpoint, "unix:", 5) != 0)
		endpoint = address_format(&a, "", plain);
	setenv("OXBOW_SOCKET", daemon_socket, 1); /* for the commands it runs */
	return endpoint;
}

static void line_print(void *ctx, const struct log_event *event)
{
	char line[1200];
	(void)ctx;
	log_format_text(event, line, sizeof(line));
	fprintf(stderr, "%s %s\n", log_level_name(event->level), line);
}

/* Process 1 of a container has to say so. */
static void on_signal(int number)
{
	(void)number;
	/* NOLINTNEXTLINE(bugprone-signal-handler,cert-sig30-c): it calls only shutdown, poll and clock_gettime */
	freezer_stop();
	/* NOLINTNEXTLINE(bugprone-signal-handler,cert-sig30-c): it takes no lock, and allocates nothing */
	shares_stop();
	_exit(0);
}

int main(int argc, char **argv)
{
	if (operator_is_asked_for(argc, argv)) {
		log_sink_set(line_print, NULL, LOG_LEVEL_INFO);
		return operator_command(argc, argv);
	}
	const char *endpoint = options_parse(argc, argv);
	log_sink_set(line_print, NULL, LOG_LEVEL_INFO);
	signal(SIGTERM, on_signal);
	signal(SIGINT, on_signal);
	csi_identity_load(endpoint + strlen("unix:"));
	if (keeps_attachments)
		csi_supervise();
	return csi_serve(endpoint, daemon_socket);
}
