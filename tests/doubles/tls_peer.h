/* tls_peer.h: libssl as the peer and the reference of tls_record.c: a client and a server that have shaken hands in memory. */
#ifndef OXBOW_TESTS_DOUBLES_TLS_PEER_H
#define OXBOW_TESTS_DOUBLES_TLS_PEER_H

#include "data/tls/tls_record.h"

#include <openssl/err.h>
#include <openssl/ssl.h>

enum { PEER_CLIENT, PEER_SERVER };

struct tls_pair {
	enum tls_hash hash;
	SSL *ssl[2];
	uint8_t secrets[2][TLS_KEY_MAX]; /* with which each sends */
};

static inline SSL_SESSION *peer_session(SSL *ssl)
{
	static const uint8_t key[TLS_KEY_MAX] = {1, 2, 3};
	const struct tls_pair *p = SSL_get_app_data(ssl);
	SSL_SESSION *s = SSL_SESSION_new();
	SSL_SESSION_set1_master_key(s, key, tls_hash_bytes(p->hash));
	SSL_SESSION_set_cipher(s,
			       SSL_CIPHER_find(ssl, (const uint8_t[]){0x13, p->hash == TLS_SHA256 ? 1 : 2}));
	SSL_SESSION_set_protocol_version(s, TLS1_3_VERSION);
	return s;
}

static inline int peer_key_offer(SSL *ssl, const EVP_MD *md, const unsigned char **name, size_t *name_bytes,
				 SSL_SESSION **out)
{
	(void)md;
	*name = (const unsigned char *)"k";
	*name_bytes = 1;
	*out = peer_session(ssl);
	return 1;
}

static inline int peer_key_find(SSL *ssl, const unsigned char *name, size_t name_bytes, SSL_SESSION **out)
{
	(void)name, (void)name_bytes;
	*out = peer_session(ssl);
	return 1;
}

static inline void peer_secret_note(const SSL *ssl, const char *line)
{
	struct tls_pair *p = SSL_get_app_data(ssl);
	if (strstr(line, "_TRAFFIC_SECRET_0 "))
		OPENSSL_hexstr2buf_ex(p->secrets[*line == 'S'], TLS_KEY_MAX, NULL, strrchr(line, ' ') + 1,
				      '\0');
}

/* What that side has sent since it was asked last. */
static inline size_t peer_output(struct tls_pair *p, int side, uint8_t *out, size_t max_bytes)
{
	size_t bytes = 0;
	BIO_read_ex(SSL_get_wbio(p->ssl[side]), out, max_bytes, &bytes);
	return bytes;
}

static inline void peer_input(struct tls_pair *p, int side, const uint8_t *in, size_t bytes)
{
	BIO_write(SSL_get_rbio(p->ssl[side]), in, (int)bytes);
}

/* All that it can read by now. 0, OXE_CLOSED after a goodbye, or OXE_PROTO. */
static inline int peer_read(struct tls_pair *p, int side, uint8_t *data, size_t max_bytes, size_t *got_bytes)
{
	size_t n;
	ERR_clear_error();
	for (*got_bytes = 0; SSL_read_ex(p->ssl[side], data + *got_bytes, max_bytes - *got_bytes, &n) == 1;)
		*got_bytes += n;
	const int error = SSL_get_error(p->ssl[side], 0);
	return error == SSL_ERROR_WANT_READ ? 0 : error == SSL_ERROR_ZERO_RETURN ? OXE_CLOSED : OXE_PROTO;
}

static inline void tls_pair_begin(struct tls_pair *p, enum tls_hash hash)
{
	SSL_CTX *ctx = SSL_CTX_new(TLS_method());
	uint8_t flight[4096];
	p->hash = hash;
	SSL_CTX_set_num_tickets(ctx, 0);
	SSL_CTX_set_keylog_callback(ctx, peer_secret_note);
	SSL_CTX_set_ciphersuites(ctx,
				 hash == TLS_SHA256 ? "TLS_AES_128_GCM_SHA256" : "TLS_AES_256_GCM_SHA384");
	SSL_CTX_set_psk_use_session_callback(ctx, peer_key_offer);
	SSL_CTX_set_psk_find_session_callback(ctx, peer_key_find);
	for (int side = 0; side < 2; side++) {
		p->ssl[side] = SSL_new(ctx);
		SSL_set_app_data(p->ssl[side], p);
		SSL_set_bio(p->ssl[side], BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
	}
	SSL_CTX_free(ctx);
	SSL_set_connect_state(p->ssl[PEER_CLIENT]);
	SSL_set_accept_state(p->ssl[PEER_SERVER]);
	for (int turn = 0; turn < 4; turn++) {
		SSL_do_handshake(p->ssl[turn % 2]);
		peer_input(p, !(turn % 2), flight, peer_output(p, turn % 2, flight, sizeof(flight)));
	}
	assert(SSL_is_init_finished(p->ssl[PEER_CLIENT]) && SSL_is_init_finished(p->ssl[PEER_SERVER]));
}

/* Our record layer in the place of that side. */
static inline struct tls_records *tls_pair_records(const struct tls_pair *p, int side,
						   uint64_t records_per_key)
{
	return tls_records_new(p->hash, p->secrets[side], p->secrets[!side], records_per_key);
}

static inline void tls_pair_end(struct tls_pair *p)
{
	SSL_free(p->ssl[PEER_CLIENT]);
	SSL_free(p->ssl[PEER_SERVER]);
}

#endif
