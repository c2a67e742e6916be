/* secret_text_test.c: secrets are found in files as people save them, and never guessed. */
#include "base/secret_text.h"

#include "base/test.h"
#include "base/text.h"

#define HEX   "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
#define TOKEN "ci.one." HEX
#define NVME  "DHHC-1:00:AAAA+/BBBBCCCC==:"
#define TLS   "NVMeTLSkey-1:01:DDDD:"
#define JOIN  "oxbow-cluster-1:eyJuYW1lIjoib3hib3cifQ=="

/* `expected` is the secret, or the cause of the refusal. */
static void check_bytes(enum secret_kind kind, const void *bytes, size_t len_bytes, const char *expected)
{
	const char *cause;
	char *secret = secret_text_find(kind, bytes, len_bytes, &cause);
	CHECK_STR(secret ? secret : cause, expected);
	secret_text_free(secret);
}

static void check(enum secret_kind kind, const char *file, const char *expected)
{
	check_bytes(kind, file, strlen(file), expected);
}

TEST(each_kind_is_found_in_whatever_surrounds_it)
{
	static const char *const secrets[SECRET_KINDS] = {TOKEN, NVME, TLS, JOIN};
	static const char *const frames[][2] = {{"", ""},
						{"", "\r\n\r\n"},
						{"\xef\xbb\xbf", "\r\n"},
						{"\n  ", " \t\n"},
						{"\"", "\""},
						{"# made on Monday\n", " # for ci\n"},
						{"It is not shown again:\n", "\nKeep it safe\n"},
						{"export SECRET='", "'\n"},
						{"{\"a\": 1, \"secret\":\"", "\"}"},
						{"Authorization: Bearer ", ""}};
	for (enum secret_kind kind = 0; kind < SECRET_KINDS; kind++) {
		for (size_t i = 0; i < ARRAY_COUNT(frames); i++) {
			struct text file = {0};
			text_printf(&file, "%s%s%s", frames[i][0], secrets[kind], frames[i][1]);
			check(kind, text_get(&file), secrets[kind]);
			text_free(&file);
		}
	}
}

TEST(utf16_is_read_in_either_byte_order_with_or_without_a_mark)
{
	for (size_t form = 0; form < 4; form++) {
		uint8_t file[2 * sizeof(NVME)] = {0};
		size_t big = form & 1, skip = form & 2;
		file[big] = 0xff;
		file[!big] = 0xfe;
		for (size_t i = 0; i < strlen(NVME); i++)
			file[2 + 2 * i + big] = (uint8_t)NVME[i];
		check_bytes(SECRET_NVME, file + skip, sizeof(file) - skip, NVME);
	}
}

TEST(wrapped_lines_are_joined)
{
	check(SECRET_NVME, "DHHC-1:00:AAAA+/\r\n  BBBBCCCC==:\n", NVME);
	check(SECRET_JOIN_TOKEN, "oxbow-cluster-1:eyJuYW1lI\r\n  joib3hib3cifQ=\n=\ndone\n", JOIN);
}

TEST(one_file_may_hold_a_secret_and_a_key)
{
	check(SECRET_NVME, NVME "\n" TLS "\n", NVME);
	check(SECRET_TLS_KEY, NVME "\n" TLS "\n", TLS);
}

TEST(of_several_secrets_only_one_that_opens_the_file_is_taken)
{
	check(SECRET_API_TOKEN, TOKEN "\nold." HEX, TOKEN);
	check(SECRET_API_TOKEN, "# old." HEX "\n" TOKEN, TOKEN);
	check(SECRET_API_TOKEN, "a: " TOKEN "\nb: old." HEX, "it holds several different ones");
}

TEST(a_refusal_says_why)
{
	check(SECRET_NVME, "\r\n# nothing\n", "it is empty");
	check(SECRET_NVME, "DHHC-1:00:AAAA", "it is cut short or damaged");
	check(SECRET_NVME, TLS, "it holds a TLS key");
	check(SECRET_API_TOKEN, JOIN, "it holds a join token");
	check(SECRET_API_TOKEN, "no token here", "nothing in it has that form");
	check_bytes(SECRET_NVME, "ab\0cd", 5, "it is not text");
}
