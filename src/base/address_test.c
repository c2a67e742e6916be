/* address_test.c: what people may type for an address, and what is refused. */
#include "base/address.h"

#include "base/test.h"

static const struct address_form listener = {"unix", 4420, true}, peer = {NULL, 4420, false};

static const char *read_as(const char *text, struct address_form form)
{
	static struct net_address a;
	static char result[ADDRESS_TEXT_SIZE];
	return address_read(text, form, &a) ? a.message : address_format(&a, "tcp:", result);
}

static void check_etcd(const char *text, bool has_tls, const char *expected)
{
	struct text urls = {0};
	CHECK_OK(address_etcd_urls(text, has_tls, &urls));
	CHECK_STR(text_get(&urls), expected);
	text_free(&urls);
}

TEST(every_spelling_becomes_one_form)
{
	static const char *const examples[][2] = {{"tcp:192.0.2.1:4421", "tcp:192.0.2.1:4421"},
						  {"TCP://node-1.example:1/", "tcp:node-1.example:1"},
						  {"node1:4421", "tcp:node1:4421"},
						  {"node1", "tcp:node1:4420"},
						  {" \"node1:1\"\r", "tcp:node1:1"},
						  {"[::1]:4421", "tcp:[::1]:4421"},
						  {"[::1]", "tcp:[::1]:4420"},
						  {"::1", "tcp:[::1]:4420"},

						  {"[fe80::1%eth0]:1", "tcp:[fe80::1%eth0]:1"},
						  {"tcp:localhost:0", "tcp:localhost:0"},
						  {"unix:/run/a  b ", "unix:/run/a  b "},
						  {"unix:///run/a", "unix:/run/a"},
						  {"/run/a", "unix:/run/a"}};
	for (size_t i = 0; i < ARRAY_COUNT(examples); i++)
		CHECK_STR(read_as(examples[i][0], listener), examples[i][1]);
	CHECK_STR(read_as("tcp:::1:8443", (struct address_form){0}), "tcp:[::1]:8443");
}

TEST(a_bare_port_stays_on_this_host)
{
	CHECK_STR(read_as("4421", listener), "tcp:127.0.0.1:4421");
	CHECK_STR(read_as(":4421", listener), "tcp:0.0.0.0:4421");
	CHECK_STR(read_as("*:4421", listener), "tcp:0.0.0.0:4421");
	CHECK_STR(read_as(":4421", peer), "tcp:127.0.0.1:4421");
}

TEST(what_is_not_an_address_is_refused_with_its_cause)
{
	static const char *const examples[][2] = {{"", "missing"},	   {"a:", "the port"},
						  {"a:65536", "the port"}, {"a:-1", "the port"},
						  {"a:0", "port 0"},	   {"::1:4420", "brackets"},
						  {"[::1", "brackets"},	   {"[a]:1", "brackets"},
						  {"a b:1", "the host"},   {"10.0.0.1/24", "prefix length"},
						  {"udp://a:1", "scheme"}, {"/run/a", "unix socket"}};
	for (size_t i = 0; i < ARRAY_COUNT(examples); i++) {
		const char *message = read_as(examples[i][0], peer);
		if (!strstr(message, "is not an address") || !strstr(message, examples[i][1]))
			CHECK_STR(message, examples[i][1]);
	}
	CHECK_STR(read_as("node1", (struct address_form){0}),
		  "\"node1\" is not an address: the port is missing; use a form like tcp:192.0.2.1:8443");
}

TEST(a_url_is_plain_http_only_on_this_host_or_when_it_says_so)
{
	check_etcd("https://a:2379/, HTTP://b/x//", false, "https://a:2379,http://b/x");
	check_etcd("a 127.0.0.1:1,[::1]", false, "https://a:2379,http://127.0.0.1:1,http://[::1]:2379");
	check_etcd("127.example.org:1", false, "https://127.example.org:1");
	check_etcd("localhost:1", true, "https://localhost:1");
}

TEST(a_name_that_only_begins_like_a_loopback_address_is_none)
{
	static const char *const here[] = {"127.0.0.1:80", "127.0.0.1", "127.0.0.2/oxbow", "[::1]:80",
					   "localhost:2379,http://a:1"};
	static const char *const elsewhere[] = {
		"127.example.com:80",	    "127.0.0.1.example.com",   "10.0.0.1:80", "",
		"localhost:80@example.com", "127.0.0.1:80@example.com"};
	for (size_t i = 0; i < ARRAY_COUNT(here); i++)
		CHECK(address_text_is_loopback(here[i]));
	for (size_t i = 0; i < ARRAY_COUNT(elsewhere); i++)
		CHECK(!address_text_is_loopback(elsewhere[i]));
}

TEST(a_host_inside_a_longer_text_is_judged_by_its_own_bytes)
{
	CHECK(address_host_is_loopback("127.0.0.1:4420", 9) && address_host_is_loopback("::1]:4420", 3));
	CHECK(address_host_is_loopback("localhost:4420", 9));
	CHECK(!address_host_is_loopback("127.example.com:4420", 15));
	CHECK(!address_host_is_loopback("127.0.0.1.example.com", 21));
	CHECK(!address_host_is_loopback("::10]:4420", 4) && !address_host_is_loopback("::1", 2));
	CHECK(!address_host_is_loopback("localhost.example.com", 21));
	CHECK(!address_host_is_loopback("127.0.0.1", 3) && !address_host_is_loopback("localhost", 0));
}
