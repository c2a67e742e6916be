/* host_mask_test.c: what is hidden, and what is left alone. */
#include "base/host_mask.h"

#include "base/test.h"

#define ID     "5f3c9a1e-8a0e-4b13-9a4e-5f6bb2a4c0de"
#define HIDDEN "5f3c9a1e-xxxx-xxxx-xxxx-xxxxxxxxxxxx"
#define ZEROED "5f3c9a1e-0000-0000-0000-000000000000"
#define HOST   "nqn.2014-08.org.nvmexpress:uuid:"

static void becomes(const char *text, const char *wanted)
{
	char *copy = mem_strdup(text);
	for (int times = 0; times < 2; times++) {
		host_mask(copy, strlen(copy));
		CHECK_STR(copy, wanted ? wanted : text);
	}
	free(copy);
}

TEST(the_secret_part_is_hidden_in_every_form)
{
	becomes("oxbow:csi:" ID ":09af:lease:" ID " a", "oxbow:csi:" ID ":xxxx:lease:" HIDDEN " a");
	becomes("oxbow%3Acsi%3A" ID "%3A09af?a", "oxbow%3Acsi%3A" ID "%3Axxxx?a");
	becomes("oxbow:attach:" ID ":0a0b0c0d:" HOST ID, "oxbow:attach:" ID ":0a0b0c0d:" HOST HIDDEN);
	becomes(HOST "5f3c9a1e-8a", HOST "5f3c9a1e-xx");
	becomes("{\"labels\":{},\"token\": \"" ID "\"}", "{\"labels\":{},\"token\": \"" ZEROED "\"}");
	becomes("\\\"host_id\\\":\\\"" ID, "\\\"host_id\\\":\\\"" ZEROED);
	becomes("lease-token " ID "\n==> hostid <==\n" ID, "lease-token " ZEROED "\n==> hostid <==\n" ZEROED);
}

TEST(other_text_stays)
{
	becomes("db:lease:node oxbow:volume:" ID " oxbow:csi:", NULL);
	becomes("{\"unleased_token\":\"" ID "\",\"token\":\"" ID ".0a\"}", NULL);
	becomes("{\"labels\": {\"a\": \"b\", \"host_id\": \"" ID "\"}}", NULL);
}

TEST(a_host_recognises_its_own_masked_name_and_token)
{
	CHECK(host_name_matches(HOST HIDDEN, HOST ID) && host_name_matches(HOST ID, HOST ID));
	CHECK(!host_name_matches(HOST ZEROED, HOST ID));
	CHECK(host_token_matches(ZEROED, ID) && host_token_matches(ID, ID));
	CHECK(!host_token_matches("", ID) && !host_token_matches(ID, ZEROED));
}
