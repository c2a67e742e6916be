/* redact_test.c: what may not leave the house, in the forms it is written, and what may. */
#include "base/redact.h"

#include "base/test.h"

#define HEX "0123456789abcdef0123456789abcdef"
#define KEY "DHHC-1:00:ICcuNTxDSlFYX2ZtdHuCiZCXnqWss7rByM/W3eTr8vmMpzdS:"

static void becomes(const char *text, const char *wanted)
{
	struct text out = {0};
	redact(text, &out);
	CHECK_STR(text_get(&out), wanted);
	text_free(&out);
}

TEST(what_looks_like_a_secret_is_taken_out_wherever_it_stands)
{
	becomes("host said " KEY " and left", "host said DHHC-1:[removed] and left");
	becomes("{\"a\":\"" KEY "\",\"b\":1}", "{\"a\":\"DHHC-1:[removed]\",\"b\":1}");
	becomes("https://me:p@ss@host/x", "https://[removed]@host/x");
	becomes("curl said ops." HEX HEX " is", "curl said ops.[removed] is");
	becomes("sha256:" HEX HEX, "sha256:" HEX HEX);
	becomes("key" KEY, "keyDHHC-1:[removed]");
	becomes("x-----BEGIN PRIVATE KEY-----\nMHcC", "x[removed]");
	becomes("psk NVMeTLSkey-1:01:abc/+=:\n", "psk NVMeTLSkey-1:[removed]\n");
	becomes("join oxbow-cluster-1:eyJpZCI6/+= now", "join oxbow-cluster-1:[removed] now");
	becomes("Authorization: Bearer ey.J.x", "Authorization: Bearer [removed]");
	becomes("https://me:word@host/x https://host/me@home",
		"https://[removed]@host/x https://host/me@home");
	becomes("a\n-----BEGIN EC PRIVATE KEY-----\nMHcC\nAQ==\n-----END EC PRIVATE KEY-----\nb\n",
		"a\n[removed]\nb\n");
	becomes("\"-----BEGIN PRIVATE KEY-----\\nMHcC\\n-----END PRIVATE KEY-----\\n\"", "\"[removed]\\n\"");
	becomes("-----BEGIN PRIVATE KEY-----\nMHcC", "[removed]");
	becomes("-----BEGIN CERTIFICATE-----\nMHcC\n", "-----BEGIN CERTIFICATE-----\nMHcC\n");
}

TEST(what_is_called_a_secret_is_taken_out_in_every_way_to_write_it)
{
	becomes("cluster_secret=abc next", "cluster_secret=[removed] next");
	becomes("tls_key=-----BEGIN PRIVATE KEY-----\nMHcC", "tls_key=[removed]");
	becomes("token: Bearer ey.J.x", "token: Bearer [removed]");
	becomes("Password : abc", "Password : [removed]");
	becomes("oxbow cluster join --token abc host", "oxbow cluster join --token [removed] host");
	becomes("--token=abc", "--token=[removed]");
	becomes("oxbowd --master-key-command echo a b\nnext", "oxbowd --master-key-command [removed]\nnext");
	becomes("--master-key-command='echo \\\n a'\nnext", "--master-key-command [removed]\nnext");
	becomes("{\"tls_key\":\"a\\\"b c\",\"x\":1}", "{\"tls_key\":\"[removed]\",\"x\":1}");
	becomes("{\"message\":\"token: a b\",\"x\":1}", "{\"message\":\"token: [removed]\",\"x\":1}");
	becomes("Environment=\"JOIN_TOKEN=a b\" X=1", "Environment=\"JOIN_TOKEN=[removed]\" X=1");
	becomes("{\\\"secret\\\":\\\"abc\\\"}", "{\\\"secret\\\":\\\"[removed]\\\"}");
	becomes("password='a b'", "password='[removed]'");
}

TEST(what_only_speaks_of_secrets_stays)
{
	static const char *const harmless[] = {
		"--cluster-secret-file /etc/oxbow/secret --tls-key-file /k",
		"{\"has_secret\":true,\"is_token\":false,\"secret\":null}",
		"proofs of a secret that were wrong",
		"cannot read a master key from --master-key-command: it exited with status 1",
		"oxbow_nvme_authentications_failed_total 3\n",
		"secret=\n",
		"nqn.2014-08.org.nvmexpress:uuid:00000000-0000-4000-8000-000000000001",
		"",
	};
	for (size_t i = 0; i < ARRAY_COUNT(harmless); i++)
		becomes(harmless[i], harmless[i]);
}

/* At a quadratic cost, each of these would outlast the test's time limit. */
TEST(a_long_line_is_redacted_at_a_linear_cost)
{
	static const char *const words[] = {"a ", "-----BEGIN ", "x://", "token "};
	for (size_t i = 0; i < ARRAY_COUNT(words); i++) {
		struct text in = {0}, out = {0};
		while (in.len_bytes < 4 * MiB / test_sweep_step())
			text_add(&in, words[i]);
		const size_t line_bytes = in.len_bytes;
		text_add(&in, "\n-----BEGIN PRIVATE KEY-----\nabc");
		redact(text_get(&in), &out);
		CHECK(strcmp(text_get(&out) + line_bytes, "\n" REDACTED) == 0);
		text_free(&in);
		text_free(&out);
	}
}
