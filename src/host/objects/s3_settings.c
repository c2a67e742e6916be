/*
 * s3_settings.c: an S3 target's endpoint, region and credentials. Each comes from the target, else its credentials file, else the environment.
 * The three parts of a key always come from one place. No instance metadata service is asked.
 */
#include "host/objects/s3.h"

#include "base/secret_text.h"

#include <arpa/inet.h>
#include <curl/curl.h>
#include <stdio.h>
#include <strings.h>

#define FILE_MAX_BYTES (4 * MiB)

void s3_file_read(void *arg)
{
	struct s3_file *file = arg;
	FILE *stream = fopen(file->path, "re");
	if (!stream) {
		file->os_errno = errno;
		return;
	}
	char piece[4096];
	for (size_t got;
	     file->content.len_bytes <= FILE_MAX_BYTES && (got = fread(piece, 1, sizeof(piece), stream)) > 0;)
		text_add_bytes(&file->content, piece, got);
	file->os_errno = ferror(stream) ? errno : file->content.len_bytes > FILE_MAX_BYTES ? EFBIG : 0;
	fclose(stream);
	if (file->os_errno || !file->content.len_bytes)
		return;
	/* What is not text stays as it is, for its parser to refuse. */
	struct text decoded;
	if (text_decode(&decoded, file->content.data, file->content.len_bytes)) {
		explicit_bzero(file->content.data, file->content.len_bytes);
		text_free(&file->content);
		file->content = decoded;
	} else {
		secret_text_free(decoded.data);
	}
}

static bool is_given(const char *text)
{
	return text && text[strspn(text, " \t\r\n")];
}

char *s3_trimmed(const char *text)
{
	if (!text || !is_given(text))
		return NULL;
	char *copy = mem_strdup(text + strspn(text, " \t\r\n"));
	for (size_t length = strlen(copy); strchr(" \t\r\n", copy[length - 1]);)
		copy[--length] = 0;
	return copy;
}

/* `field` holds what the credentials file said. The variables' names end with NULL. */
static void choose(char **field, const char *own, const char *const *variables)
{
	if (is_given(own) || !is_given(*field)) {
		secret_text_free(*field);
		*field = s3_trimmed(own);
	}
	for (; !*field && *variables; variables++)
		*field = s3_trimmed(getenv(*variables));
}

#define VARIABLES(...) ((const char *const[]){__VA_ARGS__, NULL})

/* The file that the variable names, or else ~/.aws/NAME. Free its path and content. */
static struct s3_file own_file_read(const char *variable, const char *name)
{
	const char *named = getenv(variable), *home = getenv("HOME");
	char *path = is_given(named)  ? mem_strdup(named)
		     : is_given(home) ? mem_printf("%s/.aws/%s", home, name)
				      : NULL;
	struct s3_file file = {.path = path, .os_errno = path ? 0 : ENOENT};
	if (path)
		rt_offload(s3_file_read, &file);
	return file;
}

static int given_keys_parse(const struct objects_location *location, struct objects_credentials *out,
			    struct objects_why *why)
{
	const char *text = location->credentials;
	int err = objects_credentials_parse(text, strlen(text), location->profile, out, why);
	if (err && (strcasestr(text, "credential_process") || strcasestr(text, "web_identity_token_file")))
		objects_fail(why, err,
			     "%s. A credential_process or web identity counts only in the file that "
			     "AWS_CONFIG_FILE names for the daemon",
			     why ? why->text : "");
	return err;
}

static int keys_find(const struct objects_location *location, struct s3_settings *s, struct objects_why *why)
{
	struct objects_credentials *out = &s->given;
	if (is_given(location->credentials))
		return given_keys_parse(location, out, why);
	if (!is_given(location->profile) &&
	    (is_given(getenv("AWS_ACCESS_KEY_ID")) || is_given(getenv("AWS_SECRET_ACCESS_KEY")))) {
		out->access_key = s3_trimmed(getenv("AWS_ACCESS_KEY_ID"));
		out->secret_key = s3_trimmed(getenv("AWS_SECRET_ACCESS_KEY"));
		out->session_token = s3_trimmed(getenv("AWS_SESSION_TOKEN"));
		if (!out->access_key || !out->secret_key)
			return objects_fail(why, OXE_PERM, "the S3 credentials are incomplete: %s is not set",
					    out->access_key ? "AWS_SECRET_ACCESS_KEY" : "AWS_ACCESS_KEY_ID");
		if (!text_is_printable(out->access_key) ||
		    (out->session_token && !text_is_printable(out->session_token)))
			return objects_fail(why, OXE_INVAL,
					    "AWS_ACCESS_KEY_ID or AWS_SESSION_TOKEN contains a line break or "
					    "control character");
		return 0;
	}

	struct s3_file file = own_file_read("AWS_SHARED_CREDENTIALS_FILE", "credentials");
	const char *named = getenv("AWS_SHARED_CREDENTIALS_FILE"), *path = file.path;
	int err;
	if (file.os_errno && !is_given(named))
		err = objects_fail(why, OXE_PERM,
				   "there are no S3 credentials: give --credentials-file, or set "
				   "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY");
	else if (file.os_errno)
		err = objects_fail(why, OXE_INVAL, "cannot read AWS_SHARED_CREDENTIALS_FILE (%s): %s", path,
				   strerror(file.os_errno));
	else if ((err = objects_credentials_parse(text_get(&file.content), file.content.len_bytes,
						  is_given(location->profile) ? location->profile
									      : getenv("AWS_PROFILE"),
						  out, why)) &&
		 why)
		objects_fail(why, err, "%s: %s", path, why->text);
	if (err) {
		struct s3_file config = own_file_read("AWS_CONFIG_FILE", "config");
		int failure = s3_source_find(text_get(&file.content), text_get(&config.content),
					     is_given(location->profile) ? location->profile : NULL,
					     &s->source, why);
		err = failure || s->source ? failure : err;
		if (err && config.os_errno && is_given(getenv("AWS_CONFIG_FILE")))
			objects_fail(why, err, "%s; and cannot read AWS_CONFIG_FILE (%s): %s",
				     why ? why->text : "", config.path, strerror(config.os_errno));
		else if (err && !failure && is_given(getenv("AWS_CONFIG_FILE")))
			objects_fail(why, err,
				     "%s; and AWS_CONFIG_FILE (%s) has no credential_process or web identity "
				     "for the profile",
				     why ? why->text : "", config.path);
		secret_text_free(config.content.data);
		free((char *)config.path);
	}
	secret_text_free(file.content.data);
	free((char *)path);
	return err;
}

static int ca_find(const struct objects_location *location, char **ca_pem, struct objects_why *why)
{
	choose(ca_pem, location->ca_pem, VARIABLES("AWS_CERT"));
	struct s3_file file = {.path = getenv("AWS_CA_BUNDLE")};
	if (!*ca_pem && is_given(file.path)) {
		rt_offload(s3_file_read, &file);
		*ca_pem = file.content.data;
		if (file.os_errno)
			return objects_fail(why, OXE_INVAL, "cannot read AWS_CA_BUNDLE (%s): %s", file.path,
					    strerror(file.os_errno));
	}
	if (*ca_pem && !strstr(*ca_pem, "CERTIFICATE-----"))
		return objects_fail(why, OXE_INVAL,
				    "the CA is not in PEM form: it has no line -----BEGIN CERTIFICATE-----");
	return 0;
}

bool s3_region_is_valid(const char *region)
{
	size_t length = strspn(region, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.");
	return length > 0 && length < S3_REGION_SIZE && !region[length];
}

/* libcurl's complaint about an address quotes it, password included, so it never gets a wrong one. */
static CURLU *address_parse(const char *text, unsigned flags)
{
	CURLU *url = curl_url();
	if (!url)
		mem_exhausted("a URL");
	if (curl_url_set(url, CURLUPART_URL, text, flags) == CURLUE_OK)
		return url;
	curl_url_cleanup(url);
	return NULL;
}

static int endpoint_parse(struct s3_settings *s, struct objects_why *why)
{
	CURLU *url = address_parse(s->given.endpoint, CURLU_DEFAULT_SCHEME);
	char *scheme = NULL, *user = NULL, *host = NULL, *port = NULL, *path = NULL;
	if (url) {
		curl_url_get(url, CURLUPART_SCHEME, &scheme, 0);
		curl_url_get(url, CURLUPART_USER, &user, 0);
		curl_url_get(url, CURLUPART_HOST, &host, 0);
		curl_url_get(url, CURLUPART_PORT, &port, CURLU_NO_DEFAULT_PORT);
		curl_url_get(url, CURLUPART_PATH, &path, 0);
	}
	int err = 0;
	if (!scheme || !host || !path || (strcmp(scheme, "http") != 0 && strcmp(scheme, "https") != 0) ||
	    strlen(host) > 255 || strlen(path) >= sizeof(s->base_path)) {
		err = objects_fail(
			why, OXE_INVAL,
			"the S3 endpoint is not valid: use https://HOST[:PORT] or http://HOST[:PORT]");
	} else if (user) {
		err = objects_fail(why, OXE_INVAL,
				   "the S3 endpoint contains a user name: put the keys in a file, and give "
				   "--credentials-file");
	} else if (s->is_virtual && (host[0] == '[' || inet_pton(AF_INET, host, &(struct in_addr){0}) == 1)) {
		err = objects_fail(why, OXE_INVAL,
				   "virtual-hosted addressing needs an endpoint with a host name, not %s: "
				   "use --addressing path",
				   host);
	} else {
		s->is_tls = strcmp(scheme, "https") == 0;
		snprintf(s->host, sizeof(s->host), "%s%s%s", host, port ? ":" : "", port ? port : "");
		snprintf(s->base_path, sizeof(s->base_path), "%s", path);
		for (size_t length = strlen(path); length > 0 && path[length - 1] == '/';)
			s->base_path[--length] = 0;
	}
	char *parts[] = {scheme, user, host, port, path};
	for (size_t i = 0; i < ARRAY_COUNT(parts); i++)
		curl_free(parts[i]);
	curl_url_cleanup(url);
	return err;
}

static int settings_fill(struct s3_settings *s, const struct objects_location *location,
			 const struct objects_url *url, struct objects_why *why)
{
	struct objects_credentials *given = &s->given;
	int err = keys_find(location, s, why);
	if (!err)
		err = ca_find(location, &given->ca_pem, why);
	if (err)
		return err;
	snprintf(s->bucket, sizeof(s->bucket), "%s", url->bucket);

	choose(&given->region, is_given(location->region) ? location->region : url->region,
	       VARIABLES("AWS_REGION", "AWS_DEFAULT_REGION"));
	if (given->region && !s3_region_is_valid(given->region))
		return objects_fail(why, OXE_INVAL,
				    "the S3 region is not valid: use a name such as us-east-1");

	if (is_given(location->proxy)) {
		secret_text_free(given->no_proxy);
		given->no_proxy = NULL;
	}
	choose(&given->proxy, location->proxy, VARIABLES(NULL));
	CURLU *proxy = given->proxy
			       ? address_parse(given->proxy, CURLU_NON_SUPPORT_SCHEME | CURLU_GUESS_SCHEME)
			       : NULL;
	if (given->proxy && !proxy)
		return objects_fail(why, OXE_INVAL,
				    "the proxy's address is not valid: use http://[USER:PASSWORD@]HOST:PORT");
	curl_url_cleanup(proxy);

	choose(&given->endpoint, location->endpoint,
	       VARIABLES("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINTS"));
	choose(&given->addressing, location->addressing, VARIABLES(NULL));
	/* AWS's certificate does not cover a bucket with a dot, and DNS has no capitals or underscores. */
	if (!given->addressing || strcasecmp(given->addressing, "auto") == 0)
		s->is_virtual = !given->endpoint &&
				!s->bucket[strspn(s->bucket, "abcdefghijklmnopqrstuvwxyz0123456789-")];
	else if (text_has_prefix_any_case(given->addressing, "virtual"))
		s->is_virtual = true;
	else if (!text_has_prefix_any_case(given->addressing, "path"))
		return objects_fail(why, OXE_INVAL, "the S3 addressing style must be path or virtual");
	s->is_tls = true;
	return given->endpoint ? endpoint_parse(s, why) : 0;
}

int s3_settings_new(const struct objects_location *location, const struct objects_url *url,
		    struct s3_settings **out, struct objects_why *why)
{
	struct s3_settings *s = mem_zalloc(sizeof(*s));
	s->references = 1;
	int err = settings_fill(s, location, url, why);
	if (err)
		s3_settings_put(s);
	*out = err ? NULL : s;
	return err;
}

void s3_settings_put(struct s3_settings *s)
{
	if (--s->references > 0)
		return;
	objects_credentials_free(&s->given);
	free(s);
}

static bool is_same(const char *a, const char *b)
{
	return strcmp(a ? a : "", b ? b : "") == 0;
}

bool s3_settings_equal(const struct s3_settings *a, const struct s3_settings *b)
{
	const struct objects_credentials *x = &a->given, *y = &b->given;
	return is_same(x->access_key, y->access_key) && is_same(x->secret_key, y->secret_key) &&
	       is_same(x->session_token, y->session_token) && is_same(x->region, y->region) &&
	       is_same(x->endpoint, y->endpoint) && is_same(x->ca_pem, y->ca_pem) &&
	       is_same(x->proxy, y->proxy) && a->is_virtual == b->is_virtual && a->source == b->source;
}

void s3_settings_host(const struct s3_settings *s, const char *region, char host[S3_HOST_SIZE])
{
	int length = s->is_virtual ? snprintf(host, S3_HOST_SIZE, "%s.", s->bucket) : 0;
	if (s->host[0])
		snprintf(host + length, S3_HOST_SIZE - (size_t)length, "%s", s->host);
	else
		snprintf(host + length, S3_HOST_SIZE - (size_t)length, "s3.%s.amazonaws.com%s", region,
			 strncmp(region, "cn-", 3) == 0 ? ".cn" : "");
}
