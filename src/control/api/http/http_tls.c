/* http_tls.c: see http_tls.h. */
#include "control/api/http/http_tls.h"

#include <errno.h>
#include <gnutls/gnutls.h>
#include <gnutls/x509.h>
#include <stdio.h>

#define FILE_MAX_BYTES (1 * MiB)
#define ROLE_PREFIX    "oxbow-"

/* ---- ours ------------------------------------------------------------------------------------------------------------ */

static int file_read(const char *path, char **out)
{
	FILE *f = fopen(path, "re");
	if (!f)
		return err_from_errno(errno);
	char *text = mem_zalloc(FILE_MAX_BYTES + 1);
	size_t len_bytes = fread(text, 1, FILE_MAX_BYTES, f);
	fclose(f);
	*out = mem_strdup(text);
	explicit_bzero(text, len_bytes);
	free(text);
	return len_bytes ? 0 : OXE_INVAL;
}

static gnutls_datum_t datum_of(char *text)
{
	return (gnutls_datum_t){(unsigned char *)text, (unsigned)strlen(text)};
}

struct http_tls_credentials {
	gnutls_certificate_credentials_t gnutls;
	unsigned references;
};

/* `out` is NULL for a check alone: the library that serves them would only say that it cannot start. */
static int credentials_make(const struct http_tls_texts *t, const struct http_tls_files *files,
			    struct http_tls_credentials **out, const char **file)
{
	gnutls_certificate_credentials_t c;
	if (gnutls_certificate_allocate_credentials(&c) != 0)
		return OXE_NOMEM;
	gnutls_datum_t certificate = datum_of(t->certificate), key = datum_of(t->key);
	*file = files->certificate;
	int err = gnutls_certificate_set_x509_key_mem(c, &certificate, &key, GNUTLS_X509_FMT_PEM) ? OXE_INVAL
												  : 0;
	if (!err && t->client_ca) {
		gnutls_datum_t ca = datum_of(t->client_ca);
		*file = files->client_ca;
		err = gnutls_certificate_set_x509_trust_mem(c, &ca, GNUTLS_X509_FMT_PEM) > 0 ? 0 : OXE_INVAL;
	}
	if (err || !out) {
		gnutls_certificate_free_credentials(c);
		return err;
	}
	*out = mem_alloc(sizeof(**out));
	**out = (struct http_tls_credentials){.gnutls = c, .references = 1};
	return 0;
}

int http_tls_load(const struct http_tls_files *files, struct http_tls_texts *out, const char **file)
{
	*out = (struct http_tls_texts){0};
	*file = files->certificate;
	int err = file_read(files->certificate, &out->certificate);
	if (err)
		return err;
	*file = files->key;
	err = file_read(files->key, &out->key);
	if (!err && files->client_ca) {
		*file = files->client_ca;
		err = file_read(files->client_ca, &out->client_ca);
	}
	return err ? err : credentials_make(out, files, NULL, file);
}

int http_tls_credentials_load(const struct http_tls_files *files, struct http_tls_credentials **out,
			      const char **file)
{
	struct http_tls_texts texts;
	int err = http_tls_load(files, &texts, file);
	if (!err)
		err = credentials_make(&texts, files, out, file);
	if (texts.key)
		explicit_bzero(texts.key, strlen(texts.key));
	free(texts.key);
	free(texts.certificate);
	free(texts.client_ca);
	return err;
}

struct http_tls_credentials *http_tls_credentials_use(struct http_tls_credentials *credentials, void *session)
{
	if (gnutls_credentials_set(session, GNUTLS_CRD_CERTIFICATE, credentials->gnutls) != 0)
		mem_exhausted("a TLS session");
	credentials->references++;
	return credentials;
}

void http_tls_credentials_put(struct http_tls_credentials *credentials)
{
	if (!credentials || --credentials->references > 0)
		return;
	gnutls_certificate_free_credentials(credentials->gnutls);
	free(credentials);
}

/* ---- theirs ---------------------------------------------------------------------------------------------------------- */

static bool is_trusted(gnutls_session_t session)
{
	gnutls_typed_vdata_st purpose = {.type = GNUTLS_DT_KEY_PURPOSE_OID,
					 .data = (unsigned char *)(uintptr_t)GNUTLS_KP_TLS_WWW_CLIENT};
	unsigned status = 0;
	return gnutls_certificate_verify_peers(session, &purpose, 1, &status) == 0 && status == 0;
}

/* The highest that its subject says. */
static enum api_role role_of(gnutls_x509_crt_t certificate)
{
	enum api_role role, most = API_NOBODY;
	for (unsigned i = 0; i < 32; i++) {
		char unit[64] = "";
		size_t size_bytes = sizeof(unit) - 1;
		int rc = gnutls_x509_crt_get_dn_by_oid(certificate, GNUTLS_OID_X520_ORGANIZATIONAL_UNIT_NAME,
						       i, 0, unit, &size_bytes);
		if (rc == GNUTLS_E_REQUESTED_DATA_NOT_AVAILABLE)
			break;
		if (rc == 0 && strncmp(unit, ROLE_PREFIX, strlen(ROLE_PREFIX)) == 0 &&
		    api_role_parse(unit + strlen(ROLE_PREFIX), &role) == 0 && role > most)
			most = role;
	}
	return most;
}

void http_tls_caller(void *session, struct api_caller *out)
{
	unsigned count = 0;
	gnutls_x509_crt_t certificate;
	const gnutls_datum_t *chain = gnutls_certificate_get_peers(session, &count);
	*out = (struct api_caller){0};
	if (!chain || !count || !is_trusted(session) || gnutls_x509_crt_init(&certificate) != 0)
		return;
	char subject[120] = "?";
	size_t size_bytes = sizeof(subject) - 1;
	if (gnutls_x509_crt_import(certificate, &chain[0], GNUTLS_X509_FMT_DER) == 0) {
		gnutls_x509_crt_get_dn(certificate, subject, &size_bytes);
		out->role = role_of(certificate);
	}
	gnutls_x509_crt_deinit(certificate);
	snprintf(out->name, sizeof(out->name), "certificate %s", subject);
}

bool http_secrets_equal(const char *a, const char *b)
{
	return strlen(a) == strlen(b) && gnutls_memcmp(a, b, strlen(a)) == 0;
}
