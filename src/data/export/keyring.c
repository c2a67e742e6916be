/* keyring.c: see keyring.h. HMAC-SHA-256 and AES key wrap (RFC 3394) come from OpenSSL. */
#include "data/export/keyring.h"

#include "base/base64.h"
#include "base/bytes.h"
#include "base/text.h"

#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <stdio.h>

#define ID_LABEL      "oxbow.master-key.id"
#define HEX_DIGITS    "0123456789abcdefABCDEF"
#define KEY_DIGITS    (2 * MASTER_KEY_BYTES)
#define BASE64_LENGTH (BASE64_TEXT_SIZE(MASTER_KEY_BYTES) - 1)
#define PADDING	      " \t\r\"'"

static const char too_many[] = "a node can have at most 32 master keys";
static const char not_a_key[] =
	"a master key is 32 random bytes (not a passphrase): raw, or as 64 hex digits or 44 characters of "
	"base64; 'openssl rand -hex 32' makes one";
static_assert(KEYRING_KEYS_MAX == 32, "as the message says");
static_assert(sizeof(((struct volume_key *)0)->wrapped) == DATA_KEY_BYTES + 8, "RFC 3394 adds 8 bytes");

/* ---- reading keys ---- */

static const char *key_add(struct keyring *ring, const char *name, const uint8_t bytes[MASTER_KEY_BYTES])
{
	uint8_t mac[EVP_MAX_MD_SIZE];
	be64 id;
	if (ring->count == KEYRING_KEYS_MAX)
		return too_many;
	if (memcmp(bytes, bytes + 1, MASTER_KEY_BYTES - 1) == 0)
		return "a key of one repeated byte is no secret; 'openssl rand -hex 32' makes a random one";
	if (!HMAC(EVP_sha256(), bytes, MASTER_KEY_BYTES, (const uint8_t *)ID_LABEL, strlen(ID_LABEL), mac,
		  NULL))
		mem_exhausted("a key's id");
	memcpy(&id, mac, sizeof(id));
	struct master_key *key = &ring->keys[ring->count++];
	*key = (struct master_key){.id = u64_max(be64_get(id), 1)};
	snprintf(key->name, sizeof(key->name), "%s", name);
	memcpy(key->bytes, bytes, MASTER_KEY_BYTES);
	return NULL;
}

static bool is_hex_digit(char c)
{
	return c && strchr(HEX_DIGITS, c);
}

static unsigned hex_value(char digit)
{
	return digit <= '9' ? (unsigned)(digit - '0') : (unsigned)((digit | 0x20) - 'a' + 10);
}

/* Without its comment, quotes, and the "NAME=" of an environment file. */
static char *line_value(char *line)
{
	size_t length = strcspn(line, "#");
	while (length && strchr(PADDING, line[length - 1]))
		length--;
	line[length] = '\0';
	char *equals = strchr(line, '=');
	if (equals && equals[1])
		line = equals + 1;
	line += strspn(line, PADDING);
	return text_has_prefix_any_case(line, "0x") && strlen(line) != BASE64_LENGTH ? line + 2 : line;
}

/* A key in hex may go on over several lines, as xxd and od print it, but it ends with a line. */
static const char *lines_parse(struct keyring *ring, const char *name, char *text, uint32_t *key_line)
{
	uint8_t key[BASE64_BYTES_MAX(BASE64_LENGTH)] = {0};
	size_t digits = 0, len_bytes;
	const char *cause = NULL;
	char *rest = text;
	for (uint32_t number = 1; rest && !cause; number++) {
		char *line = rest;
		if (!digits)
			*key_line = number;
		if ((rest = strchr(line, '\n')) != NULL)
			*rest++ = '\0';
		line = line_value(line);
		if (!digits && strlen(line) == BASE64_LENGTH &&
		    base64_decode(line, BASE64_LENGTH, key, &len_bytes) == 0 &&
		    len_bytes == MASTER_KEY_BYTES) {
			cause = key_add(ring, name, key);
			continue;
		}
		for (; *line && !cause; line++) {
			if (strchr(" \t:", *line))
				continue;
			if (!is_hex_digit(*line) || digits == KEY_DIGITS) {
				cause = not_a_key;
				break;
			}
			key[digits / 2] = (uint8_t)((unsigned)key[digits / 2] << 4 | hex_value(*line));
			digits++;
		}
		if (!cause && digits == KEY_DIGITS) {
			cause = key_add(ring, name, key);
			digits = 0;
		}
	}
	explicit_bzero(key, sizeof(key));
	return cause ? cause : digits ? not_a_key : NULL;
}

/* Printable UTF-8 and line ends, which fewer than one in 10^10 random keys are. */
static bool looks_typed(const uint8_t bytes[MASTER_KEY_BYTES])
{
	unsigned owed = 0; /* continuation bytes */
	for (const uint8_t *b = bytes; b < bytes + MASTER_KEY_BYTES; b++) {
		if (((*b & 0xc0) == 0x80) != (owed > 0) || *b > 0xf4 ||
		    (*b < ' ' && *b != '\t' && *b != '\r' && *b != '\n'))
			return false;
		owed = owed ? owed - 1 : (unsigned)((*b >= 0xc0) + (*b >= 0xe0) + (*b >= 0xf0));
	}
	return true;
}

/* With or without a line end. Text of that length is a passphrase or a part of a key, and a mistake. */
static bool is_raw(const uint8_t *bytes, size_t len_bytes)
{
	if (len_bytes < MASTER_KEY_BYTES || len_bytes > MASTER_KEY_BYTES + 2)
		return false;
	size_t end_bytes = len_bytes - MASTER_KEY_BYTES;
	return !looks_typed(bytes) &&
	       memcmp(bytes + MASTER_KEY_BYTES, &"\r\n"[2 - end_bytes], end_bytes) == 0;
}

const char *keyring_parse_located(struct keyring *ring, const char *name, const void *bytes, size_t len_bytes,
				  uint32_t *bad_line)
{
	uint32_t line = 0;
	*bad_line = 0;
	if (is_raw(bytes, len_bytes))
		return key_add(ring, name, bytes);
	if (len_bytes > KEYRING_TEXT_MAX_BYTES)
		return not_a_key;
	uint32_t count = ring->count;
	struct text text = {0};
	const char *cause =
		text_decode(&text, bytes, len_bytes) ? lines_parse(ring, name, text.data, &line) : not_a_key;
	if (text.data)
		explicit_bzero(text.data, text.len_bytes);
	text_free(&text);
	if (!cause)
		return ring->count > count ? NULL : "it holds no key";
	explicit_bzero(ring->keys + count, (ring->count - count) * sizeof(*ring->keys));
	ring->count = count;
	*bad_line = line;
	return cause;
}

const char *keyring_parse(struct keyring *ring, const char *name, const void *bytes, size_t len_bytes)
{
	uint32_t bad_line;
	return keyring_parse_located(ring, name, bytes, len_bytes, &bad_line);
}

bool keyring_append(struct keyring *ring, const struct keyring *more)
{
	uint32_t count = (uint32_t)u64_min(more->count, KEYRING_KEYS_MAX - ring->count);
	memcpy(ring->keys + ring->count, more->keys, count * sizeof(*more->keys));
	ring->count += count;
	return count == more->count;
}

/* ---- finding them ---- */

const struct master_key *keyring_find(const struct keyring *ring, uint64_t id)
{
	for (uint32_t i = 0; i < ring->count; i++)
		if (ring->keys[i].id == id)
			return &ring->keys[i];
	return NULL;
}

const struct master_key *keyring_current(const struct keyring *ring, const char *name)
{
	for (uint32_t i = 0; i < ring->count; i++)
		if (strcmp(ring->keys[i].name, name) == 0)
			return &ring->keys[i];
	return NULL;
}

const struct master_key *keyring_successor(const struct keyring *ring, uint64_t id)
{
	const struct master_key *successor = NULL;
	for (const struct master_key *key = ring->keys; key < ring->keys + ring->count; key++) {
		const struct master_key *current = key->id == id ? keyring_current(ring, key->name) : NULL;
		if (current && current->id == id)
			return NULL; /* under any of its names */
		successor = successor ? successor : current;
	}
	return successor;
}

/* ---- data keys ---- */

/* False: the integrity check of unwrapping failed. */
static bool wrap_run(const struct master_key *master, bool is_wrapping, const uint8_t *in, int in_bytes,
		     uint8_t *out)
{
	int out_bytes = 0;
	EVP_CIPHER_CTX *ctx = EVP_CIPHER_CTX_new();
	if (!ctx || !EVP_CipherInit_ex(ctx, EVP_aes_256_wrap(), NULL, master->bytes, NULL, is_wrapping))
		mem_exhausted("a cipher");
	bool ok = EVP_CipherUpdate(ctx, out, &out_bytes, in, in_bytes) > 0 && out_bytes > 0;
	EVP_CIPHER_CTX_free(ctx);
	/* TLS on this thread would take a queued error for its own. */
	ERR_clear_error();
	return ok;
}

static struct volume_key wrap(const struct master_key *master, uint8_t data_key[DATA_KEY_BYTES])
{
	struct volume_key key = {.master_id = master->id};
	if (!wrap_run(master, true, data_key, DATA_KEY_BYTES, key.wrapped))
		mem_exhausted("a cipher");
	explicit_bzero(data_key, DATA_KEY_BYTES);
	return key;
}

int keyring_unwrap(const struct keyring *ring, const struct volume_key *key, uint8_t out[DATA_KEY_BYTES])
{
	uint8_t plain[sizeof(key->wrapped)]; /* OpenSSL may use as much as it is given */
	const struct master_key *master = keyring_find(ring, key->master_id);
	bool ok = master && wrap_run(master, false, key->wrapped, sizeof(key->wrapped), plain);
	if (ok)
		memcpy(out, plain, DATA_KEY_BYTES);
	explicit_bzero(plain, sizeof(plain));
	return ok ? 0 : OXE_NOKEY;
}

bool keyring_can_unwrap(const struct keyring *ring, const struct volume_key *key)
{
	uint8_t data_key[DATA_KEY_BYTES];
	int err = keyring_unwrap(ring, key, data_key);
	explicit_bzero(data_key, sizeof(data_key));
	return !err;
}

int keyring_rewrap(const struct keyring *ring, const struct master_key *to, struct volume_key *key)
{
	uint8_t data_key[DATA_KEY_BYTES];
	int err = keyring_unwrap(ring, key, data_key);
	if (!err)
		*key = wrap(to, data_key);
	return err;
}

struct volume_key volume_key_generate(struct rt *rt, const struct master_key *master)
{
	uint8_t data_key[DATA_KEY_BYTES];
	rt_random(rt, data_key, sizeof(data_key));
	return wrap(master, data_key);
}
