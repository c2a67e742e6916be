/*
 * oxbowd_sso.c: what single sign-on needs of the host: HTTP to the provider through libcurl, and signatures through cjose.
 *
 * Each request has a thread of its own, because a provider that hangs must not hold the workers that the metastore uses.
 * control/api/sso bounds how many there are.
 */
#include "oxbowd.h"

#include "base/secret_text.h"
#include "oxbowd_curl.h"

#include <cjose/cjose.h>
#include <stdio.h>

#define FETCH_MS	 5000L
#define ANSWER_MAX_BYTES (256 * KiB)

static size_t on_body(char *data, size_t size, size_t count, void *ctx)
{
	struct text *body = ctx;
	if (body->len_bytes + size * count > ANSWER_MAX_BYTES)
		return 0;
	text_add_bytes(body, data, size * count);
	return size * count;
}

static void request_perform(CURL *curl, void *arg)
{
	struct api_fetch *r = arg;
	char *authorization = r->authorization ? mem_printf("Authorization: %s", r->authorization) : NULL;
	struct curl_slist *headers = curl_slist_append(NULL, "Accept: application/json");
	long status = 0;
	if (authorization)
		headers = curl_slist_append(headers, authorization);
	curl_easy_setopt(curl, CURLOPT_URL, r->url);
	curl_easy_setopt(curl, CURLOPT_HTTPHEADER, headers);
	curl_easy_setopt(curl, CURLOPT_TIMEOUT_MS, FETCH_MS);
	curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, on_body);
	curl_easy_setopt(curl, CURLOPT_WRITEDATA, &r->body);
	if (strncmp(r->url, "http:", strlen("http:")) == 0) /* it is loopback, and must stay there */
		curl_easy_setopt(curl, CURLOPT_PROXY, "");
	if (r->form)
		curl_easy_setopt(curl, CURLOPT_POSTFIELDS, r->form);
	const CURLcode code = curl_easy_perform(curl);
	curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &status);
	r->status = code == CURLE_OK ? (int)status : 0;
	r->is_unverified = code == CURLE_PEER_FAILED_VERIFICATION;
	snprintf(r->why, sizeof(r->why), "%s",
		 code == CURLE_WRITE_ERROR ? "its answer exceeds 256 KiB" : curl_easy_strerror(code));
	curl_slist_free_all(headers);
	secret_text_free(authorization);
}

static void fetch(struct api_fetch *request)
{
	snprintf(request->why, sizeof(request->why), "this node is out of memory or threads");
	curl_thread_run(request->ca, request_perform, request);
}

struct verifying {
	const char *jws, *jwk;
	bool is_signed;
};

static void verify_work(void *arg)
{
	struct verifying *v = arg;
	cjose_err err;
	cjose_jwk_t *key = cjose_jwk_import(v->jwk, strlen(v->jwk), &err);
	cjose_jws_t *jws = key ? cjose_jws_import(v->jws, strlen(v->jws), &err) : NULL;
	v->is_signed = jws && cjose_jws_verify(jws, key, &err);
	if (jws)
		cjose_jws_release(jws);
	if (key)
		cjose_jwk_release(key);
}

static bool verify(const char *jws, const char *jwk)
{
	struct verifying v = {jws, jwk, false};
	rt_offload(verify_work, &v);
	return v.is_signed;
}

const struct api_sso_platform sso_platform = {fetch, verify};
