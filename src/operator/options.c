/* options.c: the command lines `oxbow-csi --operator` and `oxbow-csi --guard`. */
#include "operator/operator_impl.h"

#include "base/quantity.h"
#include "base/text.h"

#include <getopt.h>
#include <signal.h>
#include <stdio.h>
#include <strings.h>
#include <unistd.h>

/* A kubelet renews its Lease every 10 s, and counts as heard for half of this time. */
#define FAIL_OVER_MIN_NS (20 * NS_PER_S)
#define DURATION_MAX_NS	 (NS_PER_S * 3600 * 24 * 365)

static const char usage[] =
	"usage: oxbow-csi --operator [OPTIONS]\n"
	"Shows Oxbow's state in Kubernetes, and follows its nodes. Run it next to an oxbowd.\n\n"
	"  --socket PATH              oxbowd's socket [$OXBOW_SOCKET, or /var/lib/oxbow/oxbow.sock]\n"
	"  --guard-template NAME      the PodTemplate of the pods that hold drains back [none]\n"
	"  --pod-fail-over TIME       run a dead node's pods elsewhere after this time, at least 20s [off]\n"
	"  --remove-nodes-after TIME  remove a node this long after Kubernetes deleted it, or off [5m]\n"
	"  --replace-marker KEY[=VALUE]\n"
	"                             a taint, label or annotation of nodes that are being replaced; "
	"repeatable\n"
	"  --replace-cordoned         move the replicas off every cordoned node, unless kured reboots it\n"
	"  --zone-label KEY           the node label that names zones, or off [topology.kubernetes.io/zone]\n"
	"  --kube-server URL, --kube-ca FILE, --kube-token-file FILE, --kube-namespace NAME\n"
	"                             [those of the pod's service account]\n";

static _Noreturn void refuse(const char *what, const char *why)
{
	char safe[QUANTITY_TEXT_SIZE];
	fprintf(stderr, "oxbow-csi: %s: %s\nhint: oxbow-csi --operator --help\n", what,
		text_escape(safe, sizeof(safe), why, ""));
	exit(2);
}

/* YAML turns an unquoted "off" into "false". */
static uint64_t duration_or_off(const char *option, const char *text, uint64_t least_ns)
{
	struct quantity q;
	if (strcasecmp(text, "off") == 0 || strcasecmp(text, "false") == 0)
		return 0;
	if (quantity_parse(text,
			   (struct quantity_form){
				   .kind = QUANTITY_DURATION, .least = least_ns, .most = DURATION_MAX_NS},
			   &q))
		refuse(option, q.message);
	return q.value;
}

/* It becomes part of a URL. */
static const char *name_checked(const char *option, const char *name)
{
	if (!*name || name[strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789-.")])
		refuse(option, "a Kubernetes name has only lower-case letters, digits, \"-\" and \".\"");
	return name;
}

/* The key ends at one of `ends`, or with the text. */
static const char *key_checked(const char *option, const char *text, const char *ends)
{
	size_t len_bytes = strcspn(text, ends);
	if (!len_bytes ||
	    strspn(text, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_./") != len_bytes)
		refuse(option, "a key has only letters, digits, \"-\", \"_\", \".\" and \"/\"");
	return text;
}

static const char *environment(const char *name, const char *otherwise)
{
	const char *value = getenv(name);
	return value && *value ? value : otherwise;
}

static void service_account_use(struct kube_config *kube)
{
	static char server[300], namespace[64];
	const char *host = environment("KUBERNETES_SERVICE_HOST", NULL);
	if (!kube->server && !host)
		refuse("--kube-server", "it is required outside a pod");
	if (!kube->server) {
		bool is_ipv6 = strchr(host, ':') != NULL;
		snprintf(server, sizeof(server), "https://%s%s%s:%s", is_ipv6 ? "[" : "", host,
			 is_ipv6 ? "]" : "", environment("KUBERNETES_SERVICE_PORT", "443"));
		kube->server = server;
		kube->ca_file = kube->ca_file ? kube->ca_file : KUBE_SERVICE_ACCOUNT "/ca.crt";
	}
	if (strncmp(kube->server, "https://", strlen("https://")) != 0)
		refuse("--kube-server", "it must start with https://");
	kube->token_file = kube->token_file ? kube->token_file : KUBE_SERVICE_ACCOUNT "/token";
	FILE *file = kube->namespace ? NULL : fopen(KUBE_SERVICE_ACCOUNT "/namespace", "re");
	if (file && fscanf(file, "%63s", namespace) == 1)
		kube->namespace = namespace;
	if (file)
		fclose(file);
	if (!kube->namespace)
		refuse("--kube-namespace", "it is required without a mounted service account");
}

/* Process 1 of a container gets no signal that it does not handle. */
static void guard_end(int number)
{
	(void)number;
	_exit(0);
}

bool operator_is_asked_for(int argc, char **argv)
{
	for (int i = 1; i < argc; i++)
		if (strcmp(argv[i], "--operator") == 0 || strcmp(argv[i], "--guard") == 0)
			return true;
	return false;
}

int operator_command(int argc, char **argv)
{
	static const struct option table[] = {{"operator", no_argument, NULL, 'o'},
					      {"guard", no_argument, NULL, 'g'},
					      {"socket", required_argument, NULL, 's'},
					      {"guard-template", required_argument, NULL, 't'},
					      {"pod-fail-over", required_argument, NULL, 'f'},
					      {"remove-nodes-after", required_argument, NULL, 'r'},
					      {"replace-marker", required_argument, NULL, 'm'},
					      {"replace-cordoned", no_argument, NULL, 'c'},
					      {"zone-label", required_argument, NULL, 'z'},
					      {"kube-server", required_argument, NULL, 'S'},
					      {"kube-ca", required_argument, NULL, 'C'},
					      {"kube-token-file", required_argument, NULL, 'T'},
					      {"kube-namespace", required_argument, NULL, 'N'},
					      {"help", no_argument, NULL, 'h'},
					      {0}};
	struct operator_options o = {.socket = environment("OXBOW_SOCKET", "/var/lib/oxbow/oxbow.sock"),
				     .name = environment("POD_NAME", environment("NODE_NAME", "oxbow")),
				     .remove_after_ns = 300 * NS_PER_S,
				     .zone_label = "topology.kubernetes.io/zone"};
	bool is_guard = false;
	for (int option; (option = getopt_long(argc, argv, "h", table, NULL)) != -1;) {
		switch (option) {
		case 'o':
			break;
		case 'g':
			is_guard = true;
			break;
		case 's':
			o.socket = optarg;
			break;
		case 't':
			o.guard_template = name_checked("--guard-template", optarg);
			break;
		case 'f':
			o.fail_over_ns = duration_or_off("--pod-fail-over", optarg, FAIL_OVER_MIN_NS);
			break;
		case 'r':
			o.remove_after_ns = duration_or_off("--remove-nodes-after", optarg, NS_PER_S);
			break;
		case 'm':
			if (o.marker_count == MARKERS_MAX)
				refuse("--replace-marker", "it can be given at most 16 times");
			o.markers[o.marker_count++] = key_checked("--replace-marker", optarg, "=");
			break;
		case 'c':
			o.replaces_cordoned = true;
			break;
		case 'z':
			o.zone_label =
				strcmp(optarg, "off") == 0 ? NULL : key_checked("--zone-label", optarg, "");
			break;
		case 'S':
			o.kube.server = optarg;
			break;
		case 'C':
			o.kube.ca_file = optarg;
			break;
		case 'T':
			o.kube.token_file = optarg;
			break;
		case 'N':
			o.kube.namespace = name_checked("--kube-namespace", optarg);
			break;
		case 'h':
			fputs(usage, stdout);
			return 0;
		default:
			return 2;
		}
	}
	if (optind < argc)
		refuse("unexpected argument", argv[optind]);
	if (is_guard) {
		signal(SIGTERM, guard_end);
		signal(SIGINT, guard_end);
		for (;;)
			pause();
	}
	service_account_use(&o.kube);
	return operator_run(&o);
}
