/* etcd_pki.c: see etcd_pki.h. */
#include "daemon/etcd/etcd_pki.h"

#include "base/base64.h"
#include "control/cluster/ticket.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/rand.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

/* 1970 and 2200: machines without a clock battery start at the first, and later times overflow a count of nanoseconds. */
#define VALID_FROM  "19700101000000Z"
#define VALID_UNTIL "22000101000000Z"

static X509 *certificate_read(const char *pem)
{
	BIO *in = pem ? BIO_new_mem_buf(pem, -1) : NULL;
	X509 *certificate = in ? PEM_read_bio_X509(in, NULL, NULL, NULL) : NULL;
	BIO_free(in);
	return certificate;
}

static EVP_PKEY *key_read(const char *pem)
{
	static char no_passphrase[] = "";
	BIO *in = pem ? BIO_new_mem_buf(pem, -1) : NULL;
	EVP_PKEY *key = in ? PEM_read_bio_PrivateKey(in, NULL, NULL, no_passphrase) : NULL;
	BIO_free(in);
	return key;
}

/* Of the certificate if there is one, else of the key. NULL: OpenSSL failed. */
static char *pem_of(const X509 *certificate, const EVP_PKEY *key)
{
	char *data, *text = NULL;
	BIO *out = BIO_new(BIO_s_secmem());
	if (out && (certificate ? PEM_write_bio_X509(out, certificate)
				: PEM_write_bio_PrivateKey(out, key, NULL, NULL, 0, NULL, NULL))) {
		const long len_bytes = BIO_get_mem_data(out, &data);
		text = mem_printf("%.*s", (int)len_bytes, data);
	}
	BIO_free(out);
	return text;
}

static bool is_timeless(const X509 *certificate)
{
	struct tm from, until;
	return ASN1_TIME_to_tm(X509_get0_notBefore(certificate), &from) && from.tm_year + 1900 == 1970 &&
	       ASN1_TIME_to_tm(X509_get0_notAfter(certificate), &until) && until.tm_year + 1900 == 2200;
}

static bool validity_set(X509 *certificate)
{
	return ASN1_TIME_set_string_X509(X509_getm_notBefore(certificate), VALID_FROM) &&
	       ASN1_TIME_set_string_X509(X509_getm_notAfter(certificate), VALID_UNTIL);
}

/* Without an issuer it signs itself. `extensions` are names and values in turn, ending with NULL. Returns the PEM text; NULL: OpenSSL failed. */
static char *certificate_make(EVP_PKEY *key, const char *name, const char *const *extensions, X509 *issuer,
			      EVP_PKEY *issuer_key)
{
	X509V3_CTX context;
	X509 *c = X509_new();
	BIGNUM *serial = BN_new();
	bool ok = c && serial && BN_rand(serial, 127, BN_RAND_TOP_ONE, BN_RAND_BOTTOM_ANY) &&
		  BN_to_ASN1_INTEGER(serial, X509_get_serialNumber(c)) &&
		  X509_set_version(c, X509_VERSION_3) && X509_set_pubkey(c, key) && validity_set(c) &&
		  X509_NAME_add_entry_by_txt(X509_get_subject_name(c), "CN", MBSTRING_ASC,
					     (const unsigned char *)name, -1, -1, 0) &&
		  X509_set_issuer_name(c, X509_get_subject_name(issuer ? issuer : c));
	X509V3_set_ctx(&context, issuer ? issuer : c, c, NULL, NULL, 0);
	for (; ok && *extensions; extensions += 2) {
		X509_EXTENSION *extension = X509V3_EXT_nconf(NULL, &context, extensions[0], extensions[1]);
		ok = extension && X509_add_ext(c, extension, -1);
		X509_EXTENSION_free(extension);
	}
	char *text = ok && X509_sign(c, issuer ? issuer_key : key, EVP_sha256()) ? pem_of(c, NULL) : NULL;
	BN_free(serial);
	X509_free(c);
	return text;
}

int etcd_ca_make(struct etcd_ca *out)
{
	static const char *const extensions[] = {"basicConstraints",
						 "critical,CA:TRUE,pathlen:0",
						 "keyUsage",
						 "critical,keyCertSign",
						 "subjectKeyIdentifier",
						 "hash",
						 NULL};
	char name[40];
	unsigned number;
	if (RAND_bytes((unsigned char *)&number, sizeof(number)) != 1)
		return OXE_FAILED;
	/* Two CAs are trusted during a rotation, and TLS libraries look them up by name. */
	snprintf(name, sizeof(name), "Oxbow cluster CA %08x", number);
	EVP_PKEY *key = EVP_EC_gen("P-256");
	char *certificate = key ? certificate_make(key, name, extensions, NULL, NULL) : NULL;
	char *key_text = certificate ? pem_of(NULL, key) : NULL;
	if (key_text) {
		assert(strlen(certificate) < sizeof(out->certificate) && strlen(key_text) < sizeof(out->key));
		snprintf(out->certificate, sizeof(out->certificate), "%s", certificate);
		snprintf(out->key, sizeof(out->key), "%s", key_text);
	}
	const int err = key_text ? 0 : OXE_FAILED;
	free(certificate);
	ticket_text_free(key_text);
	EVP_PKEY_free(key);
	ERR_clear_error();
	return err;
}

char *etcd_ca_trusted(const struct etcd_ca *ca, const char *trusted_before)
{
	X509 *own = certificate_read(ca->certificate), *known;
	if (!own || is_timeless(own)) {
		X509_free(own);
		ERR_clear_error();
		return mem_strdup(ca->certificate);
	}
	char *text = NULL;
	/* No two signatures are alike, and another text would restart etcd. */
	BIO *in = BIO_new_mem_buf(trusted_before ? trusted_before : "", -1);
	while (!text && in && (known = PEM_read_bio_X509(in, NULL, NULL, NULL))) {
		if (is_timeless(known) && EVP_PKEY_eq(X509_get0_pubkey(known), X509_get0_pubkey(own)) == 1)
			text = pem_of(known, NULL);
		X509_free(known);
	}
	EVP_PKEY *key = text ? NULL : key_read(ca->key);
	if (key && validity_set(own) && X509_sign(own, key, EVP_sha256()))
		text = pem_of(own, NULL);
	EVP_PKEY_free(key);
	BIO_free(in);
	X509_free(own);
	ERR_clear_error();
	return text ? text : mem_strdup(ca->certificate);
}

/* People reach the API by the host's name, too. */
static void names_format(const char *address, char *out, size_t size_bytes)
{
	char host[65] = "";
	const bool has_name =
		gethostname(host, sizeof(host) - 1) == 0 && *host &&
		!host[strspn(host, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-")];
	snprintf(out, size_bytes, "IP:%s%s%s", address, has_name ? ",DNS:" : "", has_name ? host : "");
}

int etcd_certificate_ensure(const struct etcd_ca *ca, const char *address, bool keeps_key, char **certificate,
			    char **key)
{
	char names[160];
	int err = 0;
	X509 *issuer = certificate_read(ca->certificate), *old = certificate_read(*certificate);
	const bool is_ours = issuer && old && X509_verify(old, X509_get0_pubkey(issuer)) == 1 &&
			     X509_check_ip_asc(old, address, 0) == 1;
	if (!is_ours || !is_timeless(old)) {
		names_format(address, names, sizeof(names));
		const char *const extensions[] = {"basicConstraints",
						  "critical,CA:FALSE",
						  "keyUsage",
						  "critical,digitalSignature",
						  "extendedKeyUsage",
						  "serverAuth,clientAuth",
						  "authorityKeyIdentifier",
						  "keyid",
						  "subjectAltName",
						  names,
						  NULL};
		EVP_PKEY *issuer_key = key_read(ca->key), *own = is_ours || keeps_key ? key_read(*key) : NULL;
		own = own ? own : EVP_EC_gen("P-256");
		char *made = issuer && issuer_key && own
				     ? certificate_make(own, address, extensions, issuer, issuer_key)
				     : NULL;
		char *key_text = made ? pem_of(NULL, own) : NULL;
		if (key_text) {
			ticket_text_free(*certificate);
			ticket_text_free(*key);
			*certificate = made;
			*key = key_text;
		} else {
			free(made);
			err = OXE_CORRUPT;
		}
		EVP_PKEY_free(own);
		EVP_PKEY_free(issuer_key);
	}
	X509_free(old);
	X509_free(issuer);
	ERR_clear_error();
	return err;
}

void etcd_key_digest(const char *certificate, char out[ETCD_KEY_DIGEST_SIZE])
{
	uint8_t digest[SHA256_DIGEST_LENGTH], *der = NULL;
	static_assert(BASE64_TEXT_SIZE(sizeof(digest)) == ETCD_KEY_DIGEST_SIZE, "it fits");
	X509 *c = certificate_read(certificate);
	const int len_bytes = c ? i2d_X509_PUBKEY(X509_get_X509_PUBKEY(c), &der) : 0;
	out[0] = '\0';
	if (len_bytes > 0 && SHA256(der, (size_t)len_bytes, digest))
		base64_encode(digest, sizeof(digest), out);
	OPENSSL_free(der);
	X509_free(c);
	ERR_clear_error();
}

void etcd_ca_token(const struct etcd_ca *ca, char out[ETCD_KEY_DIGEST_SIZE])
{
	uint8_t digest[SHA256_DIGEST_LENGTH];
	char *text = mem_printf("Oxbow node token\n%s", ca->key);
	out[0] = '\0';
	if (*ca->key && SHA256((const uint8_t *)text, strlen(text), digest))
		base64_encode(digest, sizeof(digest), out);
	ticket_text_free(text);
}
