/* digest.c: see digest.h. */
#include "control/api/digest.h"

#include "base/base64.h"

#include <openssl/evp.h>
#include <stdio.h>

void digest(const void *data, size_t len_bytes, uint8_t out[DIGEST_BYTES])
{
	if (!EVP_Digest(data, len_bytes, out, NULL, EVP_sha256(), NULL))
		mem_exhausted("a digest");
}

void hex_print(const uint8_t *bytes, size_t count, char *out)
{
	for (size_t i = 0; i < count; i++)
		snprintf(out + 2 * i, 3, "%02x", bytes[i]);
}

bool hex_parse(const char *text, uint8_t *bytes, size_t count)
{
	static const char digits[] = "0123456789abcdef";
	if (strlen(text) != 2 * count || strspn(text, digits) != 2 * count)
		return false;
	for (size_t i = 0; i < count; i++)
		bytes[i] = (uint8_t)((strchr(digits, text[2 * i]) - digits) << 4 |
				     (strchr(digits, text[2 * i + 1]) - digits));
	return true;
}

void base64url_add(struct text *out, const void *data, size_t len_bytes)
{
	char *text = base64_encode(data, len_bytes, mem_alloc(BASE64_TEXT_SIZE(len_bytes)));
	for (char *p = text; (p = strpbrk(p, "+/")); p++)
		*p = *p == '+' ? '-' : '_';
	text_add_bytes(out, text, strcspn(text, "="));
	free(text);
}

bool base64url_decode(const char *text, size_t length, struct text *out)
{
	const size_t padded = u64_align_up(length, 4);
	char *plain = mem_alloc(padded + 1), *bytes = mem_alloc(BASE64_BYTES_MAX(padded) + 1);
	size_t len_bytes;
	bool is_valid = true;
	memset(plain, '=', padded);
	for (size_t i = 0; i < length; i++) {
		is_valid &= !strchr("+/=", text[i]);
		plain[i] = (char)(text[i] == '-' ? '+' : text[i] == '_' ? '/' : text[i]);
	}
	is_valid = is_valid && base64_decode(plain, padded, bytes, &len_bytes) == 0;
	if (is_valid)
		text_add_bytes(out, bytes, len_bytes);
	free(plain);
	free(bytes);
	return is_valid;
}
