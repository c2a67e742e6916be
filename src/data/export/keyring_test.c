/* keyring_test.c: master keys as people save them, and which one is current. */
#include "base/test.h"
#include "data/export/keyring.h"

#define HALF_1 "f0f1f2f3f4f5f6f7f8f9fafbfcfdfeff"
#define HALF_2 "000102030405060708090a0b0c0d0e0a"
#define HEX    HALF_1 HALF_2
#define RAW                                                                                                  \
	"\xf0\xf1\xf2\xf3\xf4\xf5\xf6\xf7\xf8\xf9\xfa\xfb\xfc\xfd\xfe\xff\x00\x01\x02\x03\x04\x05\x06\x07"   \
	"\x08\x09\x0a\x0b\x0c\x0d\x0e\x0a"
#define BASE64 "8PHy8/T19vf4+fr7/P3+/wABAgMEBQYHCAkKCwwNDgo="
#define FILE_OF(text)                                                                                        \
	{                                                                                                    \
		text, sizeof(text) - 1                                                                       \
	}

struct file {
	const char *bytes;
	size_t len_bytes;
};

static void key_expect(const void *bytes, size_t len_bytes)
{
	struct keyring ring = {0};
	CHECK(!keyring_parse(&ring, "k", bytes, len_bytes));
	CHECK_EQ(ring.count, 1);
	CHECK(memcmp(ring.keys[0].bytes, RAW, MASTER_KEY_BYTES) == 0);
}

TEST(a_key_is_the_same_however_it_was_saved)
{
	static const struct file files[] = {
		FILE_OF(RAW),
		FILE_OF(RAW "\n"),
		FILE_OF(RAW "\r\n"),
		FILE_OF(HEX),
		FILE_OF("\xef\xbb\xbf" HEX "\r\n\r\n"),
		FILE_OF("# made on Monday\n  0x" HEX "  # current\n"),
		FILE_OF("F0F1F2F3F4F5F6F7F8F9FAFBFCFDFEFF" HALF_2),
		FILE_OF(HALF_1 "000102030405060708090a0b0c0d\n0e0a\n"), /* xxd -p */
		FILE_OF(" f0 f1 f2 f3 f4 f5 f6 f7 f8 f9 fa fb fc fd fe ff\n "
			"00:01:02:03:04:05:06:07:08:09:0a:0b:0c:0d:0e:0a"),
		FILE_OF("export KEY=\"" HEX "\"\n"),
		FILE_OF(BASE64 "\n"),
		FILE_OF("KEY='" BASE64 "'"),
	};
	char utf16[2 + 2 * sizeof(HEX)] = "\xff\xfe";
	for (size_t i = 0; i < ARRAY_COUNT(files); i++)
		key_expect(files[i].bytes, files[i].len_bytes);
	for (size_t i = 0; i < sizeof(HEX); i++)
		utf16[2 + 2 * i] = (HEX "\n")[i];
	key_expect(utf16, sizeof(utf16));
}

TEST(what_is_no_key_adds_none)
{
	static const struct file files[] = {
		FILE_OF(""),	       FILE_OF("# none\n"),	FILE_OF(HALF_1),
		FILE_OF(HALF_1 "\n"),  FILE_OF(HEX "0"),	FILE_OF(HEX HEX),
		FILE_OF(RAW "x"),      FILE_OF("a passphrase"), FILE_OF(HEX "\n" HALF_1 "\n"),
		FILE_OF(HEX "\nrest"),
	};
	for (size_t i = 0; i < ARRAY_COUNT(files); i++) {
		struct keyring ring = {0};
		CHECK(keyring_parse(&ring, "k", files[i].bytes, files[i].len_bytes));
		CHECK_EQ(ring.count, 0);
	}
}

TEST(text_of_a_raw_keys_length_and_one_repeated_byte_are_no_keys)
{
	static const struct file files[] = {
		FILE_OF("correct horse battery staple 12\n"),
		FILE_OF("correct horse battery staple 123"),
		FILE_OF("correct horse b\xc3\xa4ttery staple 12\r\n"),
		FILE_OF("f0f1f2f3f4f5f6f7f8f9fafbfcfdfef\n"),
		FILE_OF("5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a5a"),
		FILE_OF("AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="),
	};
	static const uint8_t zeroes[MASTER_KEY_BYTES];
	struct keyring ring = {0};
	for (size_t i = 0; i < ARRAY_COUNT(files); i++)
		CHECK(keyring_parse(&ring, "k", files[i].bytes, files[i].len_bytes));
	CHECK(keyring_parse(&ring, "k", zeroes, sizeof(zeroes)));
}

TEST(the_line_on_which_a_bad_key_starts_is_told)
{
	static const char cut_off[] = "# keys\r\n" HEX "\r\n\r\n" HALF_1 "\r\n" HEX "\r\n";
	struct keyring ring = {0};
	uint32_t line;
	CHECK(keyring_parse_located(&ring, "k", cut_off, strlen(cut_off), &line));
	CHECK_EQ(line, 4);
	CHECK(keyring_parse_located(&ring, "k", "# none\n", 7, &line));
	CHECK_EQ(line, 0);
}

TEST(the_first_key_of_a_name_is_current_and_the_ring_is_bounded)
{
	static const char two[] = HEX "\n" HALF_2 HALF_1 "\n";
	struct keyring ring = {0};
	CHECK(!keyring_parse(&ring, "a", two, strlen(two)));
	CHECK(keyring_current(&ring, "a") == &ring.keys[0] && !keyring_current(&ring, "b"));
	CHECK(keyring_successor(&ring, ring.keys[1].id) == &ring.keys[0]);
	CHECK(!keyring_successor(&ring, ring.keys[0].id) && !keyring_successor(&ring, 0));
	CHECK(!keyring_parse(&ring, "b", HALF_2 HALF_1, strlen(HEX)));
	CHECK(!keyring_successor(&ring, ring.keys[1].id)); /* or its volumes would move to another name */
	while (!keyring_parse(&ring, "c", two, strlen(two)))
		continue;
	CHECK_EQ(ring.count, KEYRING_KEYS_MAX - 1);
}

TEST(a_damaged_or_foreign_wrapped_key_gives_no_data_key)
{
	static const char two[] = HEX "\n" HALF_2 HALF_1 "\n";
	/* Of bytes 0 to 63 under HEX, as Nettle wraps them. */
	static const char wrapped[] =
		"\xae\x41\x86\x49\xef\x7c\x00\x82\xcf\xbd\x3b\x94\xec\x5c\x90\x9c\xd5\x70"
		"\xc7\x80\x6b\x92\xee\x1d\xbe\xf5\x06\xe9\x7a\xa2\xcd\xd1\x94\x27\x50\x1b"
		"\x00\x32\x30\xcd\x1d\x7c\xfb\x8e\x49\x47\xee\x68\x05\x6d\x91\x03\xc7\x2c"
		"\xf2\xb3\x74\x18\xa9\x07\xb4\x63\x79\x03\xf0\xa1\xf4\x4c\xa8\xf9\x11\x75";
	struct keyring ring = {0};
	uint8_t data_key[DATA_KEY_BYTES];
	CHECK(!keyring_parse(&ring, "a", two, strlen(two)));
	struct volume_key key = {.master_id = ring.keys[0].id};
	memcpy(key.wrapped, wrapped, sizeof(key.wrapped));
	CHECK_OK(keyring_rewrap(&ring, &ring.keys[1], &key));
	CHECK_OK(keyring_unwrap(&ring, &key, data_key));
	for (size_t i = 0; i < sizeof(data_key); i++)
		CHECK_EQ(data_key[i], i);
	for (size_t i = 0; i < sizeof(key.wrapped); i++) {
		struct volume_key damaged = key;
		damaged.wrapped[i] ^= 1;
		CHECK_ERR(keyring_unwrap(&ring, &damaged, data_key), OXE_NOKEY);
	}
	key.master_id = ring.keys[0].id;
	CHECK_ERR(keyring_unwrap(&ring, &key, data_key), OXE_NOKEY);
}
