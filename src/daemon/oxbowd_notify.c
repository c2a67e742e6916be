/*
 * oxbowd_notify.c: delivers a notification by HTTP or SMTP, through libcurl.
 *
 * Each delivery has a thread of its own. control/api/notify bounds how many there are.
 */
#include "oxbowd_notify.h"

#include "control/api/notify/notify.h"
#include "oxbowd.h"
#include "oxbowd_curl.h"

#include <netdb.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

#define HTTP_MS 10000L
#define SMTP_MS 30000L /* many servers delay their greeting */

struct sending {
	struct delivery *delivery;
	struct text mail;
	size_t sent_bytes;
	size_t recipient_count; /* named to the server so far; 0 again once it is asked for the text */
	bool is_refusing;	/* more lines of the server's refusal follow */
};

static void answer_add(struct delivery *d, const char *data, size_t len_bytes)
{
	const size_t used = strlen(d->answer);
	snprintf(d->answer + used, sizeof(d->answer) - used, "%.*s",
		 (int)u64_min(len_bytes, sizeof(d->answer)), data);
}

static size_t on_answer(const char *data, size_t size, size_t count, void *ctx)
{
	answer_add(ctx, data, size * count);
	return size * count;
}

static size_t on_upload(char *data, size_t size, size_t count, void *ctx)
{
	struct sending *s = ctx;
	const size_t len_bytes = u64_min(size * count, s->mail.len_bytes - s->sent_bytes);
	memcpy(data, s->mail.data + s->sent_bytes, len_bytes);
	s->sent_bytes += len_bytes;
	return len_bytes;
}

/* libcurl tells which SMTP command has failed, and why, only in its trace. */
static int on_trace(CURL *curl, curl_infotype type, const char *data, size_t len_bytes, void *ctx)
{
	struct sending *s = ctx;
	(void)curl;
	if (type == CURLINFO_HEADER_OUT && len_bytes >= 5 && memcmp(data, "RCPT ", 5) == 0)
		s->recipient_count++;
	if (type == CURLINFO_HEADER_OUT && len_bytes >= 5 && memcmp(data, "DATA\r", 5) == 0)
		s->recipient_count = 0;
	if (type == CURLINFO_HEADER_IN && len_bytes > 4 && (*data == '4' || *data == '5')) {
		if (!s->is_refusing)
			*s->delivery->answer = '\0';
		s->is_refusing = data[3] == '-';
		answer_add(s->delivery, data + 4, len_bytes - 4);
	}
	return 0;
}

/* Takes the recipient that was named last out of `list`, and notes it as rejected. */
static struct curl_slist *recipient_drop(struct sending *s, struct curl_slist *list)
{
	struct delivery *d = s->delivery;
	struct curl_slist *rest = NULL;
	const size_t used = strlen(d->rejected);
	size_t number = 0;
	for (const struct curl_slist *item = list; item; item = item->next)
		if (++number == s->recipient_count)
			snprintf(d->rejected + used, sizeof(d->rejected) - used, "%s%s", used ? ", " : "",
				 item->data);
		else
			rest = curl_slist_append(rest, item->data);
	s->recipient_count = 0;
	curl_slist_free_all(list);
	return rest;
}

static struct curl_slist *list_of(const char *text, const char *separators)
{
	struct curl_slist *list = NULL;
	char *copy = mem_strdup(text), *rest = NULL;
	for (char *item = strtok_r(copy, separators, &rest); item; item = strtok_r(NULL, separators, &rest))
		list = curl_slist_append(list, item);
	free(copy);
	return list;
}

/* What to change, where libcurl's own words do not say it. NULL: they do. */
static const char *failure_explain(const struct delivery *d, CURLcode code)
{
	const bool is_mail = *d->to != '\0';
	if (code == CURLE_USE_SSL_FAILED)
		return "the server offers no STARTTLS, which a login or a CA requires";
	if (code == CURLE_PEER_FAILED_VERIFICATION)
		return *d->ca ? "the server's certificate is not from the CA in --server-ca, is for another "
				"name, or has expired"
			      : "the server's certificate is not trusted, is for another name, or has "
				"expired; if it is from a "
				"private CA, give that with --server-ca";
	if (code == CURLE_SSL_CONNECT_ERROR && text_has_prefix_any_case(d->url, "smtps:"))
		return "the TLS handshake failed; smtps:// is for port 465, so use smtp:// for ports 25 and "
		       "587";
	if (code == CURLE_SSL_CONNECT_ERROR && !is_mail)
		return "the TLS handshake failed; if the server has no TLS on this port, use http://";
	if (code == CURLE_OPERATION_TIMEDOUT && text_has_prefix_any_case(d->url, "smtp:") &&
	    strstr(d->url, ":465"))
		return "the server did not answer in time; use smtps:// for port 465";
	if (code == CURLE_OPERATION_TIMEDOUT)
		return "the server did not answer in time";
	if (code == CURLE_LOGIN_DENIED)
		return "the server refused the login";
	return NULL;
}

static void error_set(struct delivery *d, CURLcode code, long status)
{
	const bool is_mail = *d->to != '\0', is_redirect = !is_mail && status >= 300 && status < 400;
	const bool is_refused = status >= 400;
	const char *explained = failure_explain(d, code);
	if (explained)
		snprintf(d->error, sizeof(d->error), "%s", explained);
	else if (is_redirect)
		snprintf(d->error, sizeof(d->error),
			 "the server answered with status %ld, a redirect, which Oxbow does not follow; give "
			 "the final "
			 "URL, often the same with https://",
			 status);
	else if (is_refused)
		snprintf(d->error, sizeof(d->error), "the server answered with status %ld", status);
	else
		snprintf(d->error, sizeof(d->error), "%s", code == CURLE_OK ? "" : curl_easy_strerror(code));
	if (!is_refused && (*d->error || !*d->rejected))
		*d->answer = '\0';
}

/* RFC 5321, 4.1.4: this host's full name, or else its address on the way to `server`. To be free()d; NULL: neither is known. */
static char *greeting_name(const char *server)
{
	char name[NI_MAXHOST] = "";
	if (gethostname(name, sizeof(name) - 1) == 0 && strchr(name, '.') &&
	    !text_has_prefix_any_case(name, "localhost"))
		return mem_strdup(name);
	struct addrinfo *found = NULL;
	struct sockaddr_storage own;
	char *result = NULL;
	snprintf(name, sizeof(name), "%.*s", (int)strcspn(server, "]") - (*server == '['),
		 server + (*server == '['));
	if (getaddrinfo(name, "25", &(struct addrinfo){.ai_socktype = SOCK_DGRAM}, &found) != 0)
		return NULL;
	for (const struct addrinfo *a = found; a && !result; a = a->ai_next) {
		socklen_t len_bytes = sizeof(own);
		const int fd = socket(a->ai_family, SOCK_DGRAM | SOCK_CLOEXEC, 0); /* it sends nothing */
		if (fd < 0)
			continue;
		if (connect(fd, a->ai_addr, a->ai_addrlen) == 0 &&
		    getsockname(fd, (struct sockaddr *)&own, &len_bytes) == 0 &&
		    getnameinfo((struct sockaddr *)&own, len_bytes, name, sizeof(name), NULL, 0,
				NI_NUMERICHOST) == 0)
			result = mem_printf("[%s%.*s]", a->ai_family == AF_INET6 ? "IPv6:" : "",
					    (int)strcspn(name, "%"), name);
		close(fd);
	}
	freeaddrinfo(found);
	return result;
}

/* libcurl greets with the URL's path, or without one with the bare host name, which strict servers refuse. */
static void greeting_set(CURL *curl, const char *text)
{
	CURLU *url = curl_url();
	char *server = NULL, *path = NULL, *name = NULL, *whole = NULL;
	if (url && !curl_url_set(url, CURLUPART_URL, text, 0) &&
	    !curl_url_get(url, CURLUPART_HOST, &server, 0) && !curl_url_get(url, CURLUPART_PATH, &path, 0) &&
	    strcmp(path, "/") == 0)
		name = greeting_name(server);
	if (name && !curl_url_set(url, CURLUPART_PATH, name, CURLU_URLENCODE) &&
	    !curl_url_get(url, CURLUPART_URL, &whole, 0))
		curl_easy_setopt(curl, CURLOPT_URL, whole);
	free(name);
	curl_free(whole);
	curl_free(path);
	curl_free(server);
	curl_url_cleanup(url);
}

static void perform(CURL *curl, void *arg)
{
	struct sending *s = arg;
	struct delivery *d = s->delivery;
	const bool is_mail = *d->to != '\0';
	struct curl_slist *list =
		is_mail ? list_of(d->to, ",") : list_of(text_get(&d->message.headers), "\r\n");
	long status = 0;
	curl_easy_setopt(curl, CURLOPT_URL, d->url);
	curl_easy_setopt(curl, CURLOPT_PROTOCOLS_STR, is_mail ? "smtp,smtps" : "http,https");
	curl_easy_setopt(curl, CURLOPT_TIMEOUT_MS, is_mail ? SMTP_MS : HTTP_MS);
	curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, on_answer);
	curl_easy_setopt(curl, CURLOPT_WRITEDATA, d);
	if (*d->user) {
		curl_easy_setopt(curl, CURLOPT_USERNAME, d->user);
		curl_easy_setopt(curl, CURLOPT_PASSWORD, d->password);
	} else if (*d->password) {
		curl_easy_setopt(curl, CURLOPT_HTTPAUTH, CURLAUTH_BEARER);
		curl_easy_setopt(curl, CURLOPT_XOAUTH2_BEARER, d->password);
	}
	if (is_mail) {
		/* Where clear text would be accepted, so is a relay's self-signed certificate (RFC 7435). */
		const bool needs_tls = *d->password || *d->ca || text_has_prefix_any_case(d->url, "smtps:");
		curl_easy_setopt(curl, CURLOPT_USE_SSL, (long)(needs_tls ? CURLUSESSL_ALL : CURLUSESSL_TRY));
		curl_easy_setopt(curl, CURLOPT_SSL_VERIFYPEER, needs_tls ? 1L : 0L);
		curl_easy_setopt(curl, CURLOPT_SSL_VERIFYHOST, needs_tls ? 2L : 0L);
		greeting_set(curl, d->url);
		curl_easy_setopt(curl, CURLOPT_MAIL_FROM, d->from);
		curl_easy_setopt(curl, CURLOPT_MAIL_RCPT, list);
		curl_easy_setopt(curl, CURLOPT_UPLOAD, 1L);
		curl_easy_setopt(curl, CURLOPT_READFUNCTION, on_upload);
		curl_easy_setopt(curl, CURLOPT_READDATA, s);
		curl_easy_setopt(curl, CURLOPT_DEBUGFUNCTION, on_trace);
		curl_easy_setopt(curl, CURLOPT_DEBUGDATA, s);
		curl_easy_setopt(curl, CURLOPT_VERBOSE, 1L);
	} else if (d->message.body.len_bytes) {
		curl_easy_setopt(curl, CURLOPT_HTTPHEADER, list);
		curl_easy_setopt(curl, CURLOPT_POSTFIELDS, d->message.body.data);
	}
	CURLcode code = curl_easy_perform(curl);
	curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &status);
	/* A closed mailbox must not keep the mail from the others. libcurl's option for that would also skip a recipient
	 * that is refused only for now. */
	while (code == CURLE_SEND_ERROR && status >= 500 && s->recipient_count && list->next) {
		list = recipient_drop(s, list);
		curl_easy_setopt(curl, CURLOPT_MAIL_RCPT, list);
		code = curl_easy_perform(curl);
		curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &status);
	}
	error_set(d, code, status);
	curl_slist_free_all(list);
}

static void deliver(struct delivery *d)
{
	struct sending s = {.delivery = d};
	if (*d->to) {
		char date[64], id_text[UUID_TEXT_LEN + 1];
		const struct uuid id = rt_random_uuid(rt_current());
		const time_t now_s = (time_t)(rt_wall_ns(rt_current()) / NS_PER_S);
		struct tm now;
		strftime(date, sizeof(date), "%a, %d %b %Y %T +0000", gmtime_r(&now_s, &now));
		text_printf(&s.mail, "Date: %s\r\nMessage-ID: <%s@oxbow.invalid>\r\n%s\r\n%s", date,
			    uuid_format(&id, id_text), text_get(&d->message.headers),
			    text_get(&d->message.body));
	}
	snprintf(d->error, sizeof(d->error), "it is out of memory or threads");
	curl_thread_run(d->ca, perform, &s);
	text_free(&s.mail);
}

void notify_start(struct api *api)
{
	static const struct notify_platform platform = {deliver, files_load, files_save};
	notifier_start(api, &platform);
}
