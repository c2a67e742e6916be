/*
 * s3_temporary.c: keys that expire, from the sources that AWS's SDKs know: a credential_process, a web identity token, a container's endpoint.
 *
 * A source runs commands, and reads and sends tokens. So it comes only from this process's variables and the files that they name, never from
 * a target's settings, which can at most choose among the profiles in those files, and name a proxy for STS.
 */
#include "host/objects/s3.h"

#include "base/secret_text.h"
#include "base/timestamp.h"
#include "host/host_command.h"

#include <arpa/inet.h>
#include <curl/curl.h>
#include <jansson.h>
#include <stdio.h>
#include <strings.h>
#include <time.h>

#define COMMAND_MS	  10000
#define FETCH_WAIT_NS	  (25 * NS_PER_S) /* for a fetch that is under way, and then one's own */
#define RENEW_AHEAD_S	  300L
#define RENEW_RETRY_S	  10L
#define NEVER		  INT64_MAX
#define ECS_ADDRESS	  "169.254.170.2"
#define POD_IDENTITY_IPV4 "169.254.170.23"
#define POD_IDENTITY_IPV6 "[fd00:ec2::23]"

enum source_kind { SOURCE_PROCESS, SOURCE_WEB_IDENTITY, SOURCE_CONTAINER };

/* Lasts as long as the process, since handles are short-lived and keys are costly. */
struct s3_source {
	struct list link;
	enum source_kind kind;
	char *place;	      /* a command, a token file, or a URL */
	char *role, *session; /* of a web identity; else "" */
	pthread_mutex_t fetching;

	/* Under sources_lock. */
	struct s3_temporary keys; /* no access key: none yet */
	int64_t renew_s;
	uint64_t fetches;
	int err; /* of the last fetch */
	struct objects_why why;
};

static pthread_mutex_t sources_lock = PTHREAD_MUTEX_INITIALIZER;
static struct list sources = LIST_INIT(sources);

/* NULL if it is empty. */
static const char *variable(const char *name)
{
	const char *value = getenv(name);
	return value && *value ? value : NULL;
}

/* ---- decoding ---- */

char *s3_profile_value(const char *file, bool is_config, const char *profile, const char *name)
{
	char *copy = mem_strdup(file), *rest = copy, *found = NULL;
	bool is_in_profile = false;
	for (char *line; !found && (line = strsep(&rest, "\r\n")) != NULL;) {
		line += strspn(line, " \t");
		if (*line == '[') {
			char section[128];
			line[strcspn(line, "]")] = 0;
			text_value_trim(section, sizeof(section), line + 1);
			bool has_prefix = is_config && strncmp(section, "profile ", strlen("profile ")) == 0;
			is_in_profile =
				strcmp(section + (has_prefix ? strlen("profile ") : 0), profile) == 0 &&
				(!is_config || has_prefix || strcmp(profile, "default") == 0);
		} else if (is_in_profile && text_has_prefix_any_case(line, name)) {
			line += strlen(name);
			line += strspn(line, " \t");
			found = *line == '=' ? s3_trimmed(line + 1) : NULL;
		}
	}
	assert(copy);
	explicit_bzero(copy, strlen(file));
	free(copy);
	return found;
}

bool s3_temporary_finish(struct s3_temporary *out, const char *expiration)
{
	const struct objects_credentials *keys = &out->keys;
	struct timestamp expires = {.seconds = NEVER};
	if (expiration && !timestamp_parse(expiration, TIMESTAMP_DEFAULTS_TO_UTC, &expires))
		return false;
	out->expires_s = expires.seconds;
	return keys->access_key && keys->secret_key && text_is_printable(keys->access_key) &&
	       text_is_printable(keys->secret_key) &&
	       (!keys->session_token || text_is_printable(keys->session_token));
}

bool s3_temporary_json_parse(const char *text, size_t len_bytes, bool is_process, struct s3_temporary *out)
{
	struct text decoded;
	json_t *o = text_decode(&decoded, text, len_bytes) ? json_loads(decoded.data, 0, NULL) : NULL;
	secret_text_free(decoded.data);
	*out = (struct s3_temporary){0};
	out->keys.access_key = s3_trimmed(json_string_value(json_object_get(o, "AccessKeyId")));
	out->keys.secret_key = s3_trimmed(json_string_value(json_object_get(o, "SecretAccessKey")));
	out->keys.session_token =
		s3_trimmed(json_string_value(json_object_get(o, is_process ? "SessionToken" : "Token")));
	bool is_good = (!is_process || json_integer_value(json_object_get(o, "Version")) == 1) &&
		       s3_temporary_finish(out, json_string_value(json_object_get(o, "Expiration")));
	json_decref(o);
	return is_good;
}

/* As AWS's SDKs require, since the token and the keys would otherwise cross the network in clear text. */
bool s3_container_url_is_safe(const char *text)
{
	CURLU *url = curl_url();
	char *scheme = NULL, *host = NULL;
	struct in_addr address;
	if (url && curl_url_set(url, CURLUPART_URL, text, 0) == CURLUE_OK) {
		curl_url_get(url, CURLUPART_SCHEME, &scheme, 0);
		curl_url_get(url, CURLUPART_HOST, &host, 0);
	}
	bool is_near =
		host && ((inet_pton(AF_INET, host, &address) == 1 && ntohl(address.s_addr) >> 24 == 127) ||
			 strcmp(host, "[::1]") == 0 || strcasecmp(host, "localhost") == 0 ||
			 strcmp(host, ECS_ADDRESS) == 0 || strcmp(host, POD_IDENTITY_IPV4) == 0 ||
			 strcasecmp(host, POD_IDENTITY_IPV6) == 0);
	bool is_safe = scheme && (strcmp(scheme, "https") == 0 || (strcmp(scheme, "http") == 0 && is_near));
	curl_free(scheme);
	curl_free(host);
	curl_url_cleanup(url);
	return is_safe;
}

/* ---- finding the source ---- */

static struct s3_source *source_get(enum source_kind kind, const char *place, const char *role,
				    const char *session)
{
	struct s3_source *s, *found = NULL;
	pthread_mutex_lock(&sources_lock);
	list_for_each (s, &sources, link)
		if (s->kind == kind && strcmp(s->place, place) == 0 && strcmp(s->role, role) == 0 &&
		    strcmp(s->session, session) == 0)
			found = s;
	if (!found) {
		found = mem_alloc(sizeof(*found));
		*found = (struct s3_source){.kind = kind,
					    .place = mem_strdup(place),
					    .role = mem_strdup(role),
					    .session = mem_strdup(session),
					    .fetching = PTHREAD_MUTEX_INITIALIZER};
		list_add_tail(&sources, &found->link);
	}
	pthread_mutex_unlock(&sources_lock);
	return found;
}

static struct s3_source *profile_source(const char *file, bool is_config, const char *profile)
{
	char *command = s3_profile_value(file, is_config, profile, "credential_process");
	char *token_file = s3_profile_value(file, is_config, profile, "web_identity_token_file");
	char *role = s3_profile_value(file, is_config, profile, "role_arn");
	char *session = s3_profile_value(file, is_config, profile, "role_session_name");
	struct s3_source *source = NULL;
	if (token_file && role)
		source = source_get(SOURCE_WEB_IDENTITY, token_file, role, session ? session : "oxbow");
	else if (command)
		source = source_get(SOURCE_PROCESS, command, "", "");
	secret_text_free(command);
	free(token_file);
	free(role);
	free(session);
	return source;
}

int s3_source_find(const char *credentials_file, const char *config_file, const char *chosen_profile,
		   struct s3_source **out, struct objects_why *why)
{
	const char *profile = chosen_profile ? chosen_profile : variable("AWS_PROFILE");
	*out = profile_source(credentials_file, false, profile ? profile : "default");
	if (!*out)
		*out = profile_source(config_file, true, profile ? profile : "default");
	if (*out || chosen_profile)
		return 0;

	const char *token_file = variable("AWS_WEB_IDENTITY_TOKEN_FILE"), *role = variable("AWS_ROLE_ARN"),
		   *session = variable("AWS_ROLE_SESSION_NAME");
	if (token_file && !role)
		return objects_fail(why, OXE_INVAL,
				    "AWS_WEB_IDENTITY_TOKEN_FILE is set, but AWS_ROLE_ARN is not");
	if (token_file) {
		*out = source_get(SOURCE_WEB_IDENTITY, token_file, role, session ? session : "oxbow");
		return 0;
	}

	const char *path = variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"),
		   *full = variable("AWS_CONTAINER_CREDENTIALS_FULL_URI");
	if (!path && !full)
		return 0;
	char *url = path ? mem_printf("http://" ECS_ADDRESS "%s", path) : mem_strdup(full);
	if (s3_container_url_is_safe(url))
		*out = source_get(SOURCE_CONTAINER, url, "", "");
	free(url);
	return *out ? 0
		    : objects_fail(why, OXE_INVAL,
				   "the container credentials URL must use https, or name a loopback address "
				   "or the agent of ECS or EKS");
}

/* ---- fetching, on a thread ---- */

struct renewal {
	struct blocking_task task;
	struct s3_source *source;
	uint64_t fetches;	/* when it was asked for. A later fetch serves it too */
	char *proxy, *no_proxy; /* of the target that asks; NULL: none */
};

static int process_fetch(const struct s3_source *s, struct s3_temporary *out, struct objects_why *why)
{
	struct host_command command = {s->place, COMMAND_MS, mem_alloc(S3_FETCH_MAX_BYTES),
				       S3_FETCH_MAX_BYTES};
	int err = 0;
	host_command_run(&command);
	if (*command.cause)
		err = objects_fail(why, OXE_PERM,
				   "the credential_process failed: %s. Run it by hand to see why",
				   command.cause);
	else if (!s3_temporary_json_parse(command.output, command.len_bytes, true, out))
		err = objects_fail(why, OXE_PERM,
				   "the credential_process did not print JSON with Version 1, AccessKeyId, "
				   "SecretAccessKey and a valid Expiration");
	explicit_bzero(command.output, command.len_bytes);
	free(command.output);
	return err;
}

/* Kubernetes replaces the file before the token expires, so it is read each time. */
static int token_read(const char *path, char **token, struct objects_why *why)
{
	struct s3_file file = {.path = path};
	s3_file_read(&file);
	*token = file.os_errno ? NULL : s3_trimmed(file.content.data);
	secret_text_free(file.content.data);
	return *token ? 0
		      : objects_fail(why, OXE_PERM, "cannot read the token file %s: %s", path,
				     file.os_errno ? strerror(file.os_errno) : "it is empty");
}

/* The server's own message is left out, because it may quote the token. */
static int fetch_run(struct s3_fetch *f, const char *server, struct objects_why *why)
{
	struct s3_error error;
	s3_http_fetch(f);
	if (f->proxy && f->failure) { /* it may lead only to the bucket */
		secret_text_free(f->reply.data);
		*f = (struct s3_fetch){.url = f->url, .form = f->form};
		s3_http_fetch(f);
	}
	if (f->failure)
		return objects_fail(why, OXE_NOTREADY, "cannot get credentials from %s: %s", server,
				    f->failure);
	if (f->status == 200)
		return 0;
	s3_error_parse(text_get(&f->reply), f->reply.len_bytes, &error);
	bool may_pass = f->status >= 500 || f->status == 429 ||
			strcmp(error.code, "IDPCommunicationError") == 0 ||
			strcmp(error.code, "Throttling") == 0;
	return objects_fail(why, may_pass ? OXE_NOTREADY : OXE_PERM, "%s gave no credentials (HTTP %ld%s%s)",
			    server, f->status, *error.code ? " " : "", error.code);
}

static char *sts_url(void)
{
	const char *url = variable("AWS_ENDPOINT_URL_STS"), *region = variable("AWS_REGION");
	url = url ? url : variable("AWS_ENDPOINT_URL");
	region = region ? region : variable("AWS_DEFAULT_REGION");
	if (url || !region || !s3_region_is_valid(region))
		return mem_strdup(url ? url : "https://sts.amazonaws.com/");
	return mem_printf("https://sts.%s.amazonaws.com%s/", region,
			  strncmp(region, "cn-", 3) == 0 ? ".cn" : "");
}

/* AssumeRoleWithWebIdentity, which is not signed. */
static int web_identity_fetch(const struct renewal *r, struct s3_temporary *out, struct objects_why *why)
{
	const struct s3_source *s = r->source;
	char *token;
	int err = token_read(s->place, &token, why);
	if (err)
		return err;
	struct text form = {0};
	text_add(&form, "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn=");
	s3_encode(&form, s->role, false);
	text_add(&form, "&RoleSessionName=");
	s3_encode(&form, s->session, false);
	text_add(&form, "&WebIdentityToken=");
	s3_encode(&form, token, false);
	char *url = sts_url();
	struct s3_fetch f = {.url = url, .form = form.data, .proxy = r->proxy, .no_proxy = r->no_proxy};
	err = fetch_run(&f, "STS", why);
	if (!err && !s3_temporary_xml_parse(text_get(&f.reply), f.reply.len_bytes, out))
		err = objects_fail(why, OXE_PERM,
				   "the reply of STS holds no credentials. Check AWS_ENDPOINT_URL_STS");
	secret_text_free(f.reply.data);
	secret_text_free(form.data);
	secret_text_free(token);
	free(url);
	return err;
}

static int container_fetch(const struct s3_source *s, struct s3_temporary *out, struct objects_why *why)
{
	const char *token_file = variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
	char *token = token_file ? NULL : s3_trimmed(variable("AWS_CONTAINER_AUTHORIZATION_TOKEN"));
	int err = token_file ? token_read(token_file, &token, why) : 0;
	if (!err && token && !text_is_printable(token))
		err = objects_fail(
			why, OXE_PERM,
			"the container's authorization token contains a line break or control character");
	struct s3_fetch f = {.url = s->place, .authorization = token, .is_direct = true};
	if (!err)
		err = fetch_run(&f, "the container credentials endpoint", why);
	if (!err && !s3_temporary_json_parse(text_get(&f.reply), f.reply.len_bytes, false, out))
		err = objects_fail(why, OXE_PERM,
				   "the reply of the container credentials endpoint holds no credentials");
	secret_text_free(f.reply.data);
	secret_text_free(token);
	return err;
}

static void renewal_run(struct blocking_task *task)
{
	const struct renewal *r = container_of(task, struct renewal, task);
	struct s3_source *s = r->source;
	struct s3_temporary fresh = {0};
	struct objects_why why = {""};
	pthread_mutex_lock(&s->fetching);
	if (s->fetches == r->fetches) { /* it changes only under both locks */
		int err = s->kind == SOURCE_PROCESS	   ? process_fetch(s, &fresh, &why)
			  : s->kind == SOURCE_WEB_IDENTITY ? web_identity_fetch(r, &fresh, &why)
							   : container_fetch(s, &fresh, &why);
		const int64_t now_s = time(NULL), half_life_s = (fresh.expires_s - now_s) / 2;
		pthread_mutex_lock(&sources_lock);
		objects_credentials_free(err ? &fresh.keys : &s->keys.keys);
		if (!err)
			s->keys = fresh;
		s->renew_s =
			err ? now_s + RENEW_RETRY_S
			    : fresh.expires_s - (half_life_s < RENEW_AHEAD_S ? half_life_s : RENEW_AHEAD_S);
		s->err = err;
		s->why = why;
		s->fetches++;
		pthread_mutex_unlock(&sources_lock);
	}
	pthread_mutex_unlock(&s->fetching);
}

static void renewal_discard(struct blocking_task *task)
{
	struct renewal *r = container_of(task, struct renewal, task);
	secret_text_free(r->proxy);
	free(r->no_proxy);
	free(r);
}

/* ---- for requests ---- */

int s3_source_keys(struct s3_source *s, struct blocking_pool *pool, struct objects *store,
		   const struct objects_credentials *target, struct objects_credentials *out,
		   struct objects_why *why)
{
	pthread_mutex_lock(&sources_lock);
	if (time(NULL) >= s->renew_s || time(NULL) >= s->keys.expires_s) {
		struct renewal *r = mem_alloc(sizeof(*r));
		*r = (struct renewal){{.run = renewal_run, .discard = renewal_discard},
				      s,
				      s->fetches,
				      s3_trimmed(target->proxy),
				      s3_trimmed(target->no_proxy)};
		pthread_mutex_unlock(&sources_lock);
		int err = blocking_run(pool, store, &r->task, FETCH_WAIT_NS);
		if (err)
			return err == OXE_CANCELLED
				       ? err
				       : objects_fail(why, OXE_NOTREADY,
						      "the source of the credentials does not respond");
		renewal_discard(&r->task);
		pthread_mutex_lock(&sources_lock);
	}
	/* A source that fails does no harm until the keys that it gave have expired. */
	const struct objects_credentials *keys = &s->keys.keys;
	int err =
		s->err && time(NULL) >= s->keys.expires_s ? objects_fail(why, s->err, "%s", s->why.text) : 0;
	assert(err || keys->access_key);
	if (!err)
		*out = (struct objects_credentials){s3_trimmed(keys->access_key),
						    s3_trimmed(keys->secret_key),
						    s3_trimmed(keys->session_token)};
	pthread_mutex_unlock(&sources_lock);
	return err;
}

void s3_source_expire(struct s3_source *s, const char *access_key)
{
	pthread_mutex_lock(&sources_lock);
	if (strcmp(s->keys.keys.access_key, access_key) == 0)
		s->keys.expires_s = 0;
	pthread_mutex_unlock(&sources_lock);
}
