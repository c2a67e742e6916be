/* oxbowd_options.c: the daemon's command line; dist/oxbowd.8 says the same at length. */
#include "oxbowd.h"

#include "base/address.h"
#include "base/quantity.h"
#include "data/export/keyring.h"
#include "data/nvme/nvme_auth_proof.h"
#include "data/nvme/nvme_secret.h"
#include "host/host_secret.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <errno.h>
#include <getopt.h>
#include <netdb.h>
#include <openssl/sha.h>
#include <stdarg.h>
#include <stdio.h>
#include <strings.h>
#include <unistd.h>

enum { NVME_USUAL_PORT = 4420, NVME_DISCOVERY_PORT = 8009, NBD_USUAL_PORT = 10809 };
enum { CLUSTER_KEY_MIN = 32, CLUSTER_KEY_MAX = 4096 };

static const char help[] =
	"Usage: oxbowd [OPTION]...\n"
	"Serve volumes from this host's pools over NVMe/TCP, NBD and ublk.\n\n"
	"  --data-dir DIR          directory for the pool list, lock and sockets [/var/lib/oxbow]\n"
	"  --socket PATH           the API's Unix socket [DIR/oxbow.sock]\n"
	"  --api tcp:HOST:PORT     also serve the API here, to clients with a token (oxbow token create)\n"
	"                          or a certificate; repeatable [none]\n"
	"  --api-cert FILE, --api-key FILE\n"
	"                          PEM files that enable TLS for --api; required on non-loopback addresses\n"
	"  --api-ca FILE           accept client certificates signed by this CA, with OU=oxbow-read,\n"
	"                          oxbow-operate or oxbow-admin in their subject\n"
	"  --api-insecure          allow --api on non-loopback addresses without TLS; exposes tokens\n"
	"  --api-optional          become ready even while an --api address is taken; log a warning and "
	"retry\n"
	"  --init-pool PATH,SIZE   open the pool on PATH, creating a sparse file if PATH does not exist\n"
	"  --pool NAME=PATH[,SIZE] the same for a named pool, or without SIZE on a blank disk; repeatable\n"
	"  --scan PATTERN          where to look for moved pools, e.g. '/dev/disk/by-id/*'; repeatable\n"
	"  --cache-size SIZE       metadata cache size per pool [64M, and a share of 1/16 of memory]\n"
	"  --ublk-links DIR        directory for links to ublk devices [/dev/oxbow]\n"
	"  --node NAME             this node's name in the cluster [the host name]\n"
	"  --cluster-secret-file FILE\n"
	"                          secret that authenticates replication ('nvme gen-dhchap-key');\n"
	"                          without it, replicas are served only to loopback addresses\n"
	"  --cluster-key-file FILE derive that secret from 32 or more random characters instead\n"
	"  --cluster-tls required|off\n"
	"                          TLS 1.3 between nodes, keyed from the cluster secret; two nodes that\n"
	"                          both have off exchange the volumes' data unencrypted [required]\n"
	"  --copy-timeout SECONDS  time until an unresponsive replica counts as unreachable [3]\n"
	"  --copy-grace SECONDS    time to wait for an unreachable replica before continuing without it\n"
	"                          [2; none if its node refuses connections]\n"
	"  --zone NAME             this node's failure zone, such as a rack; replicas spread across zones\n"
	"  --default-zone NAME     the same, until Kubernetes or the API assigns another\n"
	"  --fail-over SECONDS     time without heartbeats until a node's volumes fail over; at least 2,\n"
	"                          the same on all nodes [3 if it is also unreachable, else 20;\n"
	"                          1 after its daemon has died]\n"
	"  --replace-after SECONDS time until an offline replica is replaced; the same on all nodes [600]\n"
	"  --overcommit PERCENT    how much of a pool's size automatic placement may provision [200]\n"
	"  --metastore sqlite:PATH|etcd:https://HOST:PORT,...|kubernetes\n"
	"                          where cluster records are stored: a file shared by the daemons of\n"
	"                          one host, etcd, or the Kubernetes API [DIR/metastore.db]\n"
	"  --metastore-ca FILE, --metastore-cert FILE, --metastore-key FILE\n"
	"                          PEM files: etcd's CA, and this daemon's client certificate and key\n"
	"  --kube-server URL, --kube-ca FILE, --kube-token-file FILE, --kube-namespace NAME\n"
	"                          for --metastore kubernetes [the pod's service account]\n"
	"  --master-key-file FILE  master keys for encrypted volumes: 32 bytes, raw, in hex or in base64\n"
	"                          ('openssl rand -hex 32'). The first key is the current one; repeatable\n"
	"  --master-key-command COMMAND  a shell command that prints them instead\n"
	"  --master-key-secrets    also read the Kubernetes Secrets labelled oxbow.storage/master-key\n"
	"  --master-key-namespace NAME  where those Secrets are [the pod's namespace]\n"
	"  --reactors N            I/O threads, 1 to 32 [one for each CPU of its affinity and cgroup quota, "
	"up to 16]\n"
	"  --io-backend auto|io_uring|epoll\n"
	"                          auto: io_uring, or epoll where that is refused; ublk needs io_uring\n"
	"                          [$OXBOW_IO_BACKEND, else auto]\n"
	"  --no-discard            do not discard (TRIM) freed space\n"
	"  --nbd ADDRESS           serve NBD on unix:PATH or tcp:HOST:PORT; repeatable [unix:DIR/nbd.sock]\n"
	"  --nbd-insecure          allow --nbd on TCP without --tls-ca: whoever connects can use any volume\n"
	"  --nvme tcp:HOST:PORT    serve NVMe/TCP here (standard port: 4420); repeatable [none]\n"
	"  --advertise IP[:PORT]   where other nodes and hosts reach --nvme; needed in a cluster if that\n"
	"                          is 0.0.0.0 or [::], or is behind NAT [the first --nvme address]\n"
	"  --nvme-tls off|allowed|required\n"
	"                          TLS 1.3 with the keys on access lists (oxbow volume allow) [allowed]\n"
	"  --nvme-authenticated    serve a volume only to hosts with a secret or key on its access list\n"
	"  --nvme-dh-group GROUP   weakest DH group allowed: null, ffdhe2048, ffdhe3072, ffdhe4096,\n"
	"                          ffdhe6144 or ffdhe8192 [ffdhe2048, or null if a host has no other]\n"
	"  --nvme-discover-snapshots  include snapshots in discovery; otherwise hosts need their NQN\n"
	"  --nvme-referral tcp:IP:PORT  refer hosts to another discovery service; repeatable\n"
	"  --nvme-listed-hosts     serve a volume only to hosts on its access list [the default]\n"
	"  --nvme-insecure         serve a volume that lists no host to anyone, and without a cluster\n"
	"                          secret its replicas too\n"
	"  --tls off|optional|required   TLS for NBD [off, or required if --tls-cert is given]\n"
	"  --tls-cert FILE, --tls-key FILE, --tls-ca FILE\n"
	"                          PEM files for NBD; with a CA, clients need a certificate signed by it\n"
	"  --log-format text|json  [text; with journal priorities when started by systemd]\n"
	"  --log-level LEVEL       debug, info, warn or error [info]\n"
	"  --check PATH            check the pool on PATH without changing it, and exit\n"
	"  --routes                check the other options, print the API's routes, and exit\n"
	"  --version, --help\n\n"
	"Sizes look like 512M or 10GiB (powers of 1024, also GB). SECONDS may have units: 30s, 1m30s, 2h.\n"
	"Addresses may leave out tcp:. A bare port is on 127.0.0.1, and :PORT is on every interface.\n\n"
	"oxbowd is safe to kill at any time: every start runs recovery.\n"
	"Exit status: 0 after SIGTERM or SIGINT, 1 if it could not start, 2 for a usage error.\n";

_Noreturn OX_PRINTF(1, 2) static void mistake(const char *format, ...)
{
	char text[1024], shown[2048];
	va_list args;
	va_start(args, format);
	vsnprintf(text, sizeof(text), format, args);
	va_end(args);
	fprintf(stderr, "oxbowd: %s\nhint: oxbowd --help\n", text_escape(shown, sizeof(shown), text, ""));
	exit(2);
}

static void list_add(const char **list, size_t *count, const char *value, const char *name)
{
	if (*count == OPTION_LIST_MAX)
		mistake("at most %d --%s options are allowed", OPTION_LIST_MAX, name);
	list[(*count)++] = value;
}

/* The index of `value` among `choices`. */
static unsigned choice(const char *name, const char *value, const char *const *choices)
{
	char word[32];
	struct text all = {0};
	text_value_trim(word, sizeof(word), value);
	text_keyword_tidy(word);
	for (unsigned i = 0; choices[i]; i++) {
		if (strcmp(choices[i], word) == 0)
			return i;
	}
	for (unsigned i = 0; choices[i]; i++)
		text_printf(&all, "%s%s", i == 0 ? "" : choices[i + 1] ? ", " : " or ", choices[i]);
	mistake("--%s does not accept \"%s\"; use %s", name, value, text_get(&all));
}

static uint64_t quantity_option(const char *name, const char *value, enum quantity_kind kind, uint64_t least,
				uint64_t most)
{
	struct quantity q;
	if (quantity_parse(value, (struct quantity_form){kind, least, most}, &q) != 0)
		mistake("--%s: %s", name, q.message);
	return q.value;
}

static uint64_t size_option(const char *name, const char *value)
{
	return quantity_option(name, value, QUANTITY_SIZE, 0, INT64_MAX);
}

static uint64_t duration_option(const char *name, const char *value, uint64_t least_ms, uint64_t most_s)
{
	return quantity_option(name, value, QUANTITY_DURATION, least_ms * NS_PER_MS, most_s * NS_PER_S);
}

/* ---- the table -------------------------------------------------------------------------------------------------------------------- */

static struct daemon_options given;
static bool tls_is_given;

static void nvme_tls_option(const char *value)
{
	static const char *const modes[] = {"off", "allowed", "required", NULL};
	given.nvme_tls = (enum nvmf_tls_mode)choice("nvme-tls", value, modes);
}

static void tls_option(const char *value)
{
	static const char *const modes[] = {"off", "optional", "required", NULL};
	given.tls.mode = (enum nbd_tls_mode)choice("tls", value, modes);
	tls_is_given = true;
}

static void log_format_option(const char *value)
{
	static const char *const formats[] = {"text", "json", NULL};
	given.log_json = choice("log-format", value, formats) == 1;
}

static void log_level_option(const char *value)
{
	static const char *const levels[] = {"debug", "info", "warn", "error", NULL};
	given.log_level = strcasecmp(value, "warning") == 0
				  ? LOG_LEVEL_WARN
				  : (enum log_level)choice("log-level", value, levels);
}

static void cache_size_option(const char *value)
{
	given.cache_bytes = size_option("cache-size", value);
}

static void reactors_option(const char *value)
{
	given.reactors =
		(unsigned)quantity_option("reactors", value, QUANTITY_COUNT, 1, RT_DATA_REACTORS_MAX);
}

static void io_backend_option(const char *value)
{
	if (!host_backend_parse(value, &given.io_backend))
		mistake("--io-backend does not accept \"%s\"; use auto, io_uring or epoll", value);
}

static void copy_timeout_option(const char *value)
{
	given.copy_timeout_ns = duration_option("copy-timeout", value, 100, 3600);
}

static void fail_over_option(const char *value)
{
	given.fail_over_ns = duration_option("fail-over", value, 2000, 3600);
}

static void replace_after_option(const char *value)
{
	given.replace_ns = duration_option("replace-after", value, 100, UINT64_C(365) * 86400);
}

static void overcommit_option(const char *value)
{
	given.overcommit_percent = (uint32_t)quantity_option("overcommit", value, QUANTITY_PERCENT, 1, 10000);
}

static void copy_grace_option(const char *value)
{
	given.copy_grace_ns = duration_option("copy-grace", value, 100, 3600);
}

static void init_pool_option(const char *value)
{
	const char *comma = strrchr(value, ',');
	if (!comma || comma == value)
		mistake("--init-pool takes PATH,SIZE, like /var/lib/oxbow/pool,100G, not \"%s\"", value);
	given.init_pool.size_bytes = u64_align_up(size_option("init-pool", comma + 1), POOL_BLOCK_BYTES);
	char *path = mem_strdup(value);
	path[comma - value] = '\0';
	given.init_pool.path = path;
	given.init_pool.name = "default";
}

static void pool_option(const char *value)
{
	char *name = mem_strdup(value), *path = strchr(name, '=');
	if (!path || path[1] != '/')
		mistake("--pool takes NAME=/PATH or NAME=/PATH,SIZE, like ssd=/dev/sdb, not \"%s\"", value);
	*path++ = '\0';
	char *comma = strrchr(path, ',');
	uint64_t size_bytes = 0;
	if (comma) {
		*comma = '\0';
		size_bytes = size_option("pool", comma + 1);
		if (size_bytes < POOL_SIZE_MIN)
			mistake("--pool %s: a pool needs at least %u MiB, not %s", name,
				(unsigned)(POOL_SIZE_MIN / MiB), comma + 1);
	}
	if (pool_name_check(name) != 0)
		mistake("--pool: \"%s\" is not a valid name: use 1 to %u characters from [A-Za-z0-9._-], not "
			"starting with . or -",
			name, POOL_NAME_MAX);
	if (!text_is_utf8(path) || strlen(path) >= NODE_PATH_MAX)
		mistake("--pool %s: the path must be UTF-8, and at most %d bytes", name, NODE_PATH_MAX - 1);
	for (size_t i = 0; i < given.pool_count; i++) {
		if (strcmp(given.pools[i].name, name) == 0 || strcmp(given.pools[i].path, path) == 0)
			mistake("--pool %s repeats the name or the path of an earlier --pool", value);
	}
	if (given.pool_count == OPTION_LIST_MAX)
		mistake("at most %d --pool options are allowed", OPTION_LIST_MAX);
	given.pools[given.pool_count++] =
		(struct pool_option){name, path, u64_align_up(size_bytes, POOL_BLOCK_BYTES)};
}

/* For tools that can generate random text, but not the checksum of an NVMe secret. White space is no part of the key. */
static void cluster_key_option(const char *value)
{
	static char text[NVME_SECRET_TEXT_SIZE];
	char key[CLUSTER_KEY_MAX];
	size_t length = 0;
	FILE *file = fopen(value, "re");
	for (int c, count = 0; file && (c = getc(file)) != EOF; count++) {
		if (count == CLUSTER_KEY_MAX)
			mistake("--cluster-key-file: %s has more than %d bytes", value, CLUSTER_KEY_MAX);
		if (!isspace(c))
			key[length++] = (char)c;
	}
	if (!file || ferror(file))
		mistake("--cluster-key-file: cannot read %s: %s", value, strerror(errno));
	fclose(file);
	if (length < CLUSTER_KEY_MIN)
		mistake("--cluster-key-file: %s has %zu characters, and needs at least %d; 'openssl rand "
			"-hex "
			"32' makes a key",
			value, length, CLUSTER_KEY_MIN);
	struct nvme_secret secret = {.len_bytes = SHA256_DIGEST_LENGTH};
	if (!SHA256((const uint8_t *)key, length, secret.key))
		mistake("--cluster-key-file: OpenSSL cannot compute SHA-256");
	given.cluster_secret = nvme_secret_format(&secret, text);
	explicit_bzero(&secret, sizeof(secret));
	explicit_bzero(key, sizeof(key));
}

static void cluster_secret_option(const char *value)
{
	struct nvme_secret secret;
	char message[SECRET_MESSAGE_SIZE];
	given.cluster_secret = host_secret_read(value, SECRET_NVME, message);
	if (!given.cluster_secret)
		mistake("--cluster-secret-file: %s", message);
	if (nvme_secret_parse(given.cluster_secret, &secret) != 0)
		mistake("--cluster-secret-file: the secret in %s has a wrong length or checksum; 'nvme "
			"gen-dhchap-key' makes one",
			value);
	explicit_bzero(&secret, sizeof(secret));
}

/* The file is read later, and again and again. A key in place of its name must not reach the log. */
static void master_key_file_option(const char *value)
{
	struct keyring pasted = {0};
	if (strlen(value) > MASTER_KEY_BYTES + 2 && access(value, F_OK) != 0 &&
	    !keyring_parse(&pasted, "", value, strlen(value)))
		mistake("--master-key-file takes the name of a file, not the key itself");
	if (strcmp(value, "-") == 0)
		mistake("--master-key-file cannot be standard input, because it is read again for rotation");
	list_add(given.master_key_files, &given.master_key_file_count, value, "master-key-file");
}

static void cluster_tls_option(const char *value)
{
	static const char *const modes[] = {"required", "off", NULL};
	given.cluster_tls_is_off = choice("cluster-tls", value, modes) == 1;
}

/* 1 + its number. */
static void dh_group_option(const char *value)
{
	uint8_t group;
	if (nvme_auth_group_parse(value, &group) != 0)
		mistake("--nvme-dh-group takes null, ffdhe2048, ffdhe3072, ffdhe4096, ffdhe6144 or "
			"ffdhe8192, not \"%s\"",
			value);
	given.nvme_dh_group = (uint8_t)(group + 1);
}

_Noreturn static void version_option(const char *value)
{
	(void)value;
	printf("oxbowd " OXBOW_VERSION "\n");
	exit(0);
}

_Noreturn static void help_option(const char *value)
{
	(void)value;
	fputs(help, stdout);
	exit(0);
}

/* What an option does with its value: the one of these that is there. */
static const struct option_row {
	const char *name;
	bool *flag;	   /* takes no value */
	const char **text; /* the last one given */
	const char **list; /* all of them */
	size_t *list_count;
	void (*take)(const char *value);
	bool is_bare; /* `take` gets no value */
} rows[] = {
	{"data-dir", .text = &given.data_dir},
	{"socket", .text = &given.socket_path},
	{"advertise", .text = &given.advertise},
	{"api", .list = given.api, &given.api_count},
	{"api-ca", .text = &given.api_client_ca},
	{"api-cert", .text = &given.api_certificate},
	{"api-insecure", .flag = &given.api_insecure},
	{"api-key", .text = &given.api_key},
	{"api-optional", .flag = &given.api_optional},
	{"init-pool", .take = init_pool_option},
	{"pool", .take = pool_option},
	{"scan", .list = given.scan, &given.scan_count},
	{"cache-size", .take = cache_size_option},
	{"node", .text = &given.node_name},
	{"cluster-secret-file", .take = cluster_secret_option},
	{"cluster-key-file", .take = cluster_key_option},
	{"cluster-tls", .take = cluster_tls_option},
	{"copy-grace", .take = copy_grace_option},
	{"copy-timeout", .take = copy_timeout_option},
	{"fail-over", .take = fail_over_option},
	{"kube-ca", .text = &given.kube.ca_file},
	{"kube-namespace", .text = &given.kube.namespace},
	{"kube-server", .text = &given.kube.server},
	{"kube-token-file", .text = &given.kube.token_file},
	{"master-key-command", .text = &given.master_key_command},
	{"master-key-file", .take = master_key_file_option},
	{"master-key-namespace", .text = &given.master_key_namespace},
	{"master-key-secrets", .flag = &given.master_key_secrets},
	{"metastore", .text = &given.metastore},
	{"metastore-ca", .text = &given.metastore_tls.ca_file},
	{"metastore-cert", .text = &given.metastore_tls.cert_file},
	{"metastore-key", .text = &given.metastore_tls.key_file},
	{"overcommit", .take = overcommit_option},
	{"replace-after", .take = replace_after_option},
	{"zone", .text = &given.zone},
	{"default-zone", .text = &given.default_zone},
	{"no-discard", .flag = &given.no_discard},
	{"nbd", .list = given.nbd, &given.nbd_count},
	{"nbd-insecure", .flag = &given.nbd_insecure},
	{"nvme", .list = given.nvme, &given.nvme_count},
	{"nvme-authenticated", .flag = &given.nvme_authenticated},
	{"nvme-dh-group", .take = dh_group_option},
	{"nvme-discover-snapshots", .flag = &given.nvme_discover_snapshots},
	{"nvme-listed-hosts", .flag = &given.nvme_listed_hosts},
	{"nvme-insecure", .flag = &given.nvme_insecure},
	{"nvme-referral", .list = given.nvme_referrals, &given.nvme_referral_count},
	{"nvme-tls", .take = nvme_tls_option},
	{"tls", .take = tls_option},
	{"tls-cert", .text = &given.tls.certificate_file},
	{"tls-key", .text = &given.tls.key_file},
	{"tls-ca", .text = &given.tls.client_ca_file},
	{"log-format", .take = log_format_option},
	{"log-level", .take = log_level_option},
	{"check", .text = &given.check_path},
	{"ublk-links", .text = &given.ublk_links},
	{"reactors", .take = reactors_option},
	{"io-backend", .take = io_backend_option},
	{"routes", .flag = &given.print_routes},
	{"version", .take = version_option, .is_bare = true},
	{"help", .take = help_option, .is_bare = true},
};

static void option_take(const struct option_row *row, const char *value)
{
	static const char *const truths[] = {"false", "true", NULL};
	if (row->flag)
		*row->flag = !value || choice(row->name, value, truths);
	else if (row->text)
		*row->text = value;
	else if (row->list)
		list_add(row->list, row->list_count, value, row->name);
	else
		row->take(value);
}

/* ---- what is not said, and what cannot be ----------------------------------------------------------------------------------------- */

static const char *path_in(const char *dir, const char *prefix, const char *name)
{
	return mem_printf("%s%s/%s", prefix, dir, name);
}

/* Rewrites *text as tcp:HOST:PORT or unix:PATH. */
static struct net_address address_option(const char *name, const char **text, struct address_form form)
{
	struct net_address a;
	char plain[ADDRESS_TEXT_SIZE];
	if (address_read(*text, form, &a) != 0)
		mistake("--%s: %s", name, a.message);
	if (strcmp(*text, address_format(&a, "tcp:", plain)) != 0)
		*text = mem_strdup(plain);
	return a;
}

static void api_address_option(const struct daemon_options *o, const char **text)
{
	const char *colon = strrchr(*text, ':');
	if (strncmp(*text, "tcp:", 4) == 0 && colon > *text + 4 && getservbyname(colon + 1, "tcp"))
		return; /* tcp:HOST:https */
	const char *given_text = *text;
	struct net_address a = address_option("api", text, (struct address_form){"http https", 0, true});
	if (strcmp(a.scheme, "https") == 0 && !o->api_certificate)
		mistake("--api %s needs --api-cert and --api-key", given_text);
}

/* NBD has no access lists, and loopback proves nothing: only a client's certificate does. */
static void nbd_address_check(const struct daemon_options *o, const char *address)
{
	if (strncmp(address, "unix:/", 6) == 0)
		return;
	if (strncmp(address, "tcp:", 4) != 0)
		mistake("--nbd takes a socket's absolute path, like unix:/run/nbd.sock, not \"%s\"", address);
	if ((o->tls.mode != NBD_TLS_REQUIRED || !o->tls.client_ca_file) && !o->nbd_insecure)
		mistake("--nbd %s would serve every volume to whoever connects: require client certificates "
			"with --tls-cert, --tls-key and --tls-ca, use a unix socket, or add --nbd-insecure",
			address);
}

static void api_address_check(const struct daemon_options *o, const char *address)
{
	if (!address_text_is_loopback(address + 4) && !o->api_certificate && !o->api_insecure)
		mistake("%s is reachable from other hosts without TLS: add --api-cert and --api-key, or "
			"--api-insecure",
			address);
}

/* Hosts connect to what they are told as it stands: a name would mean something else to each of them. */
static void referral_option(const char **text)
{
	uint8_t raw[16];
	struct net_address a =
		address_option("nvme-referral", text, (struct address_form){NULL, NVME_DISCOVERY_PORT});
	if (inet_pton(AF_INET, a.host, raw) != 1 && inet_pton(AF_INET6, a.host, raw) != 1)
		mistake("--nvme-referral takes tcp:IP:PORT, and \"%s\" is not an IP address", a.host);
}

/* Hosts learn it from the discovery log, which holds no names. */
static void advertise_option(struct daemon_options *o)
{
	uint8_t raw[16] = {0};
	static const uint8_t wildcard[sizeof(raw)];
	if (!o->nvme_count)
		mistake("--advertise needs --nvme");
	const char *given_text = o->advertise;
	struct net_address listener =
		address_option("nvme", &o->nvme[0], (struct address_form){.is_listener = true});
	struct net_address a = address_option("advertise", &o->advertise,
					      (struct address_form){"nvme nvme+tcp", listener.port});
	if (inet_pton(AF_INET, a.host, raw) != 1 && inet_pton(AF_INET6, a.host, raw) != 1)
		mistake("--advertise takes IP or IP:PORT, and \"%s\" is not an IP address", a.host);
	if (memcmp(raw, wildcard, sizeof(raw)) == 0 || !strpbrk(given_text, ".:"))
		mistake("--advertise takes an IP address that other nodes can connect to, not \"%s\"",
			given_text);
}

/* Without the line end that a file saved on Windows leaves, which would make "rack1" two zones. */
static const char *name_option(const char *name)
{
	size_t len = strlen(name);
	while (len > 1 && (name[len - 1] == '\r' || name[len - 1] == '\n'))
		len--;
	return name[len] ? mem_printf("%.*s", (int)len, name) : name;
}

/* Messages and the list of pools name things from the root. */
static const char *absolute(const char *path)
{
	if (*path == '/' || strncmp(path, "mem:", 4) == 0)
		return path;
	char *cwd = getcwd(NULL, 0);
	if (!cwd)
		mistake("the current directory no longer exists");
	const char *result = path_in(cwd, "", path);
	free(cwd);
	return result;
}

static const char *host_name(void)
{
	static char name[NODE_NAME_SIZE];
	return gethostname(name, sizeof(name) - 1) == 0 && *name ? name : "localhost";
}

bool etcd_is_in_the_clear(const char *endpoints)
{
	const char *at = endpoints;
	while ((at = strstr(at, "http://"))) {
		at += strlen("http://");
		if (!address_text_is_loopback(at))
			return true;
	}
	return false;
}

/* As sqlite:/PATH or etcd:URL,URL. */
static const char *metastore_option(const char *place, bool has_tls)
{
	struct text urls = {0};
	if (strcasecmp(place, "kubernetes") == 0 || strcasecmp(place, "k8s") == 0)
		return "kubernetes";
	if (*place == '/')
		return mem_printf("sqlite:%s", place);
	if (strncmp(place, "etcd:", 5) != 0 && !text_has_prefix_any_case(place, "http"))
		return place;
	const char *list = place + (strncmp(place, "etcd://", 7) == 0 ? 7
				    : strncmp(place, "etcd:", 5) == 0 ? 5
								      : 0);
	if (address_etcd_urls(list, has_tls, &urls) != 0)
		mistake("--metastore: %s", text_get(&urls));
	place = mem_printf("etcd:%s", text_get(&urls));
	text_free(&urls);
	return place;
}

static void metastore_check(struct daemon_options *o)
{
	const char *place = o->metastore;
	bool is_etcd = place && strncmp(place, "etcd:", 5) == 0;
	bool is_kube = place && strcmp(place, "kubernetes") == 0;
	if (place && !is_etcd && !is_kube && strncmp(place, "sqlite:/", 8) != 0)
		mistake("--metastore takes sqlite:/PATH or etcd:https://HOST:PORT,... or kubernetes, not "
			"\"%s\"",
			place);
	bool uses_kube = is_kube || o->master_key_secrets;
	if (!uses_kube && (o->kube.server || o->kube.ca_file || o->kube.token_file || o->kube.namespace))
		mistake("the --kube options require --metastore kubernetes or --master-key-secrets");
	const char *problem = uses_kube ? kube_config_complete(&o->kube) : NULL;
	o->master_key_kube = o->kube;
	if (o->master_key_namespace) {
		const char *name = o->master_key_kube.namespace = o->master_key_namespace;
		if (!o->master_key_secrets)
			mistake("--master-key-namespace requires --master-key-secrets");
		if (!*name || strlen(name) > 63 ||
		    name[strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789-")])
			mistake("--master-key-namespace takes 1 to 63 lower-case letters, digits and dashes, "
				"not \"%s\"",
				name);
	}
	if (!is_kube)
		o->kube = (struct kube_config){0};
	if (problem)
		mistake("%s", problem);
	if (is_etcd && etcd_is_in_the_clear(place))
		mistake("%s: " ETCD_IN_THE_CLEAR, place);
	if (!is_etcd && (o->metastore_tls.ca_file || o->metastore_tls.cert_file || o->metastore_tls.key_file))
		mistake("--metastore-ca, --metastore-cert and --metastore-key require --metastore etcd:...");
	if (!o->metastore_tls.cert_file != !o->metastore_tls.key_file)
		mistake("--metastore-cert and --metastore-key must be used together");
}

static void options_complete(struct daemon_options *o)
{
	o->data_dir = absolute(o->data_dir);
	if (!o->node_name)
		o->node_name = host_name();
	o->node_name = name_option(o->node_name);
	o->zone = o->zone ? name_option(o->zone) : NULL;
	if (!*o->node_name || strlen(o->node_name) >= NODE_NAME_SIZE)
		mistake("--node takes a name of 1 to %d bytes", NODE_NAME_SIZE - 1);
	if (o->zone && strlen(o->zone) >= NODE_NAME_SIZE)
		mistake("--zone takes a name of at most %d bytes", NODE_NAME_SIZE - 1);
	o->default_zone = o->default_zone ? name_option(o->default_zone) : NULL;
	if (o->default_zone && strlen(o->default_zone) >= NODE_NAME_SIZE)
		mistake("--default-zone takes a name of at most %d bytes", NODE_NAME_SIZE - 1);
	if (o->metastore)
		o->metastore = metastore_option(o->metastore,
						o->metastore_tls.ca_file || o->metastore_tls.cert_file);
	metastore_check(o);
	o->ublk_links = absolute(o->ublk_links);
	if (!o->socket_path)
		o->socket_path = path_in(o->data_dir, "", "oxbow.sock");
	if (o->tls.certificate_file && !tls_is_given)
		o->tls.mode = NBD_TLS_REQUIRED;
	if (o->tls.mode != NBD_TLS_OFF && (!o->tls.certificate_file || !o->tls.key_file))
		mistake("TLS needs --tls-cert and --tls-key");
	if (!o->nbd_count)
		list_add(o->nbd, &o->nbd_count, path_in(o->data_dir, "unix:", "nbd.sock"), "nbd");
	if (!o->api_certificate != !o->api_key || (o->api_client_ca && !o->api_certificate))
		mistake("TLS for the API needs --api-cert and --api-key");
	for (size_t i = 0; i < o->api_count; i++) {
		api_address_option(o, &o->api[i]);
		api_address_check(o, o->api[i]);
	}
	for (size_t i = 0; i < o->nbd_count; i++) {
		address_option("nbd", &o->nbd[i], (struct address_form){"unix nbd", NBD_USUAL_PORT, true});
		nbd_address_check(o, o->nbd[i]);
	}
	for (size_t i = 0; i < o->nvme_count; i++)
		address_option("nvme", &o->nvme[i],
			       (struct address_form){"nvme nvme+tcp", NVME_USUAL_PORT, true});
	if (o->advertise)
		advertise_option(o);
	for (size_t i = 0; i < o->nvme_referral_count; i++)
		referral_option(&o->nvme_referrals[i]);
	if (o->init_pool.path)
		o->init_pool.path = absolute(o->init_pool.path);
	/* The list of pools is JSON. A pool that exists at such a path is still opened by this option. */
	if (o->init_pool.path && !text_is_utf8(o->init_pool.path) && access(o->init_pool.path, F_OK) != 0)
		mistake("--init-pool: the path \"%s\" is not valid UTF-8; use another, or a symbolic link to "
			"its directory",
			o->init_pool.path);
}

void options_parse(int argc, char **argv, struct daemon_options *out)
{
	struct option forms[ARRAY_COUNT(rows) + 1] = {0};
	int answer, index;
	for (size_t i = 0; i < ARRAY_COUNT(rows); i++) {
		forms[i].name = rows[i].name;
		forms[i].has_arg = rows[i].flag	     ? optional_argument
				   : rows[i].is_bare ? no_argument
						     : required_argument;
	}
	given = (struct daemon_options){.data_dir = "/var/lib/oxbow",
					.ublk_links = "/dev/oxbow",
					.log_level = LOG_LEVEL_INFO,
					.nvme_tls = NVMF_TLS_ALLOWED};
	while ((answer = getopt_long(argc, argv, "hV", forms, &index)) == 0)
		option_take(&rows[index], optarg);
	if (answer == 'h' || (answer == -1 && optind < argc && strcmp(argv[optind], "help") == 0))
		help_option(NULL);
	if (answer == 'V')
		version_option(NULL);
	if (answer != -1) { /* getopt has said why */
		fprintf(stderr, "hint: oxbowd --help\n");
		exit(2);
	}
	if (optind < argc)
		mistake("unexpected argument \"%s\"", argv[optind]);
	options_complete(&given);
	*out = given;
}
