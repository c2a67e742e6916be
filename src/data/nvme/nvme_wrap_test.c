/* nvme_wrap_test.c: wrapped messages. The vector was computed with Python's hmac and cryptography from the words of nvme_wrap.h. */
#include "data/nvme/nvme_wrap.h"

#include "base/err.h"
#include "base/test.h"

static const struct nvme_secret secret = {.len_bytes = 32, .key = {7}};
static const struct message {
	uint8_t data[6];
	struct nvme_wrap wrap;
} wrapped = {{0xff, 0x90, 0x3d, 0xf4, 0xd0, 0xe3},
	     {.salt = {9},
	      .tag = {0x53, 0x17, 0xff, 0xcd, 0xc2, 0x8f, 0xb8, 0xd2, 0x43, 0x00, 0x82, 0xce, 0xc5, 0xea,
		      0x45, 0xa1}}};

TEST(a_message_in_the_documented_form_is_unwrapped)
{
	struct message m = wrapped;
	CHECK_OK(nvme_unwrap(&secret, m.data, sizeof(m.data), &m.wrap));
	CHECK(memcmp(m.data, "a list", sizeof(m.data)) == 0);
}

TEST(any_changed_bit_and_any_other_secret_give_an_error_and_no_data)
{
	static const uint8_t zeroes[sizeof(wrapped.data)];
	static const struct nvme_secret others[] = {{.len_bytes = 32, .key = {8}}, {0}};
	for (size_t bit = 0; bit < 8 * sizeof(wrapped); bit++) {
		struct message m = wrapped;
		((uint8_t *)&m)[bit / 8] ^= (uint8_t)(1u << bit % 8);
		CHECK_ERR(nvme_unwrap(&secret, m.data, sizeof(m.data), &m.wrap), OXE_PROTO);
		CHECK(memcmp(m.data, zeroes, sizeof(zeroes)) == 0);
	}
	for (size_t i = 0; i < ARRAY_COUNT(others); i++) {
		struct message m = wrapped;
		CHECK_ERR(nvme_unwrap(&others[i], m.data, sizeof(m.data), &m.wrap), OXE_PROTO);
	}
}
