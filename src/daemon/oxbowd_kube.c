/* oxbowd_kube.c: how the Kubernetes API server is reached: by the --kube options, and otherwise by the pod's service account. */
#include "daemon/oxbowd.h"

#include "base/address.h"
#include "base/text.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#define NAMESPACE_MAX_BYTES 63

static char *pod_server(void)
{
	const char *host = getenv("KUBERNETES_SERVICE_HOST"), *port = getenv("KUBERNETES_SERVICE_PORT");
	if (!host || !*host)
		return NULL;
	return mem_printf(strchr(host, ':') ? "https://[%s]:%s" : "https://%s:%s", host,
			  port && *port ? port : "443");
}

static char *pod_namespace(void)
{
	char line[NAMESPACE_MAX_BYTES + 2];
	FILE *file = fopen(KUBE_SERVICE_ACCOUNT "/namespace", "re");
	if (!file)
		return NULL;
	char *name =
		fgets(line, sizeof(line), file) ? mem_printf("%.*s", (int)strcspn(line, "\r\n"), line) : NULL;
	fclose(file);
	return name;
}

char *kube_config_complete(struct kube_config *config)
{
	struct text url = {0};
	if (!config->server && !(config->server = pod_server()))
		return mem_strdup("--metastore kubernetes needs --kube-server, because this is not a pod "
				  "(KUBERNETES_SERVICE_HOST is not set)");
	if (address_url(config->server, 443, true, &url) != 0)
		return mem_printf("--kube-server: %s", text_get(&url));
	config->server = url.data;
	if (strncmp(config->server, "https://", strlen("https://")) != 0)
		return mem_printf("--kube-server requires https://, not \"%s\"", config->server);

	if (!config->ca_file && access(KUBE_SERVICE_ACCOUNT "/ca.crt", R_OK) == 0)
		config->ca_file = KUBE_SERVICE_ACCOUNT "/ca.crt";
	if (config->ca_file && access(config->ca_file, R_OK) != 0)
		return mem_printf("--kube-ca: cannot read %s: %s", config->ca_file, strerror(errno));
	if (!config->token_file)
		config->token_file = KUBE_SERVICE_ACCOUNT "/token";
	if (access(config->token_file, R_OK) != 0)
		return mem_printf("cannot read the token in %s: %s. Mount the pod's service account, or use "
				  "--kube-token-file",
				  config->token_file, strerror(errno));

	if (!config->namespace && !(config->namespace = pod_namespace()))
		return mem_strdup(
			"--metastore kubernetes needs --kube-namespace, because no service account is "
			"mounted");
	size_t length = strspn(config->namespace, "abcdefghijklmnopqrstuvwxyz0123456789-");
	if (!length || length > NAMESPACE_MAX_BYTES || config->namespace[length])
		return mem_printf(
			"--kube-namespace takes 1 to %d lower-case letters, digits and dashes, not \"%s\"",
			NAMESPACE_MAX_BYTES, config->namespace);
	return NULL;
}
