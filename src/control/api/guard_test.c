/* guard_test.c: tokens that are right, wrong, taken away and expired; and who tries too many. */
#include "control/api/guard.h"

#include "base/test.h"

#include <stdio.h>

#define HERE  UINT64_C(0x0100007f)
#define THERE UINT64_C(0x0200007f)
#define NOW   (1000 * NS_PER_S)

static char texts[3][TOKEN_TEXT_SIZE];

static void fill(struct tokens *t)
{
	static const char *const names[] = {"reader", "ci.node-1", "root"};
	for (uint8_t i = 0; i < 3; i++) {
		uint8_t secret[TOKEN_SECRET_BYTES] = {i, 0xab};
		struct token token = {.role = API_READ + i,
				      .created_wall_ns = NOW,
				      .expires_wall_ns = i == 1 ? 2 * NOW : 0};
		snprintf(token.name, sizeof(token.name), "%s", names[i]);
		token_make(&token, secret, texts[i]);
		CHECK_OK(tokens_put(t, &token));
	}
}

static struct guard *guard_new(void)
{
	struct guard *g = mem_zalloc(sizeof(*g));
	struct tokens t = {0};
	fill(&t);
	guard_tokens(g, &t);
	tokens_free(&t);
	return g;
}

static void guard_end(struct guard *g)
{
	tokens_free(&g->tokens);
	free(g);
}

static enum guard_answer ask(struct guard *g, uint64_t from, const char *token, uint64_t now_ns,
			     struct api_caller *out)
{
	char header[300];
	snprintf(header, sizeof(header), "Bearer %s", token);
	return guard_ask(g, from, header, now_ns, now_ns, out);
}

TEST(a_right_token_gives_its_role_and_its_name)
{
	struct guard *g = guard_new();
	struct api_caller c;
	CHECK_EQ(ask(g, HERE, texts[0], NOW, &c), GUARD_PASSES);
	CHECK_EQ(c.role, API_READ);
	CHECK_STR(c.name, "token reader");
	CHECK_EQ(ask(g, HERE, texts[1], NOW, &c), GUARD_PASSES);
	CHECK_EQ(c.role, API_OPERATE);
	CHECK_EQ(ask(g, HERE, texts[1], 2 * NOW, &c), GUARD_UNKNOWN); /* expired */
	CHECK_EQ(ask(g, HERE, texts[2], 2 * NOW, &c), GUARD_PASSES);
	CHECK_EQ(c.role, API_ADMIN);
	guard_end(g);
}

TEST(what_is_not_a_tokens_whole_text_is_wrong)
{
	static const char *const wrong[] = {"",		 ".",		"reader", "reader.",
					    "reader.00", "nobody.00ab", "root.\n"};
	struct guard *g = guard_new();
	struct api_caller c;
	char text[TOKEN_TEXT_SIZE + 8];
	for (size_t i = 0; i < ARRAY_COUNT(wrong); i++)
		CHECK_EQ(ask(g, i, wrong[i], NOW, &c), GUARD_UNKNOWN);
	CHECK_EQ(guard_ask(g, 100, NULL, NOW, NOW, &c), GUARD_NOBODY);
	CHECK_EQ(guard_ask(g, 101, texts[0], NOW, NOW, &c), GUARD_UNKNOWN); /* no "Bearer" */
	for (size_t at = 0; texts[2][at]; at++) {
		snprintf(text, sizeof(text), "%s", texts[2]);
		text[at] = text[at] == '1' ? '2' : '1';
		CHECK_EQ(ask(g, 200 + at, text, NOW, &c), GUARD_UNKNOWN);
	}
	snprintf(text, sizeof(text), "%s0", texts[2]);
	CHECK_EQ(ask(g, 102, text, NOW, &c), GUARD_UNKNOWN);
	guard_end(g);
}

TEST(who_tries_too_many_is_not_heard_for_a_while_and_others_are)
{
	struct guard *g = guard_new();
	struct api_caller c;
	for (unsigned i = 0; i < GUARD_WRONG_AT_ONCE; i++)
		CHECK_EQ(ask(g, HERE, "reader.wrong", NOW, &c), GUARD_UNKNOWN);
	CHECK_EQ(ask(g, HERE, texts[0], NOW, &c), GUARD_LATER);
	CHECK_EQ(ask(g, THERE, texts[0], NOW, &c), GUARD_PASSES);
	CHECK_EQ(ask(g, HERE, "reader.wrong", NOW + GUARD_WRONG_NS, &c), GUARD_UNKNOWN);
	CHECK_EQ(ask(g, HERE, texts[0], NOW + GUARD_WRONG_NS, &c), GUARD_LATER);
	CHECK_EQ(ask(g, HERE, texts[0], NOW + 2 * GUARD_WRONG_NS, &c), GUARD_PASSES);
	guard_end(g);
}

TEST(tokens_that_have_ended_shut_out_nobody_and_are_told_of_only_at_first)
{
	struct guard *g = guard_new();
	struct api_caller c;
	CHECK(tokens_revoke(&g->tokens, "root"));
	for (unsigned i = 0; i < 3 * GUARD_WRONG_AT_ONCE; i++)
		CHECK_EQ(ask(g, HERE, i % 2 ? texts[2] : "console-0123456789abcdef.00", NOW, &c),
			 i < GUARD_WRONG_AT_ONCE ? GUARD_UNKNOWN : GUARD_NOBODY);
	CHECK_EQ(ask(g, HERE, texts[0], NOW, &c), GUARD_PASSES);
	guard_end(g);
}

/* Or a crowd would clear the memory of one who tries. */
TEST(more_addresses_than_are_remembered_do_not_free_the_one_that_tries_most)
{
	struct guard *g = guard_new();
	struct api_caller c;
	for (unsigned i = 0; i < GUARD_WRONG_AT_ONCE; i++)
		CHECK_EQ(ask(g, HERE, "x.y", NOW, &c), GUARD_UNKNOWN);
	for (uint64_t i = 0; i < 10 * GUARD_PEERS; i++)
		CHECK_EQ(ask(g, THERE + 1 + i, "x.y", NOW, &c), GUARD_UNKNOWN);
	CHECK_EQ(ask(g, HERE, texts[0], NOW, &c), GUARD_LATER);
	guard_end(g);
}

TEST(a_token_outlasts_a_clock_that_is_briefly_ahead_and_is_removed_long_after_it_expired)
{
	struct tokens t = {0};
	const struct token token = {.name = "ci", .expires_wall_ns = 1000};
	CHECK_OK(tokens_put(&t, &token));
	tokens_tidy(&t, 2000, 0);
	CHECK(t.count == 1 && !tokens_by_id(&t, token_id(&token), 2000));
	tokens_tidy(&t, 500, 1);
	CHECK(tokens_by_id(&t, token_id(&token), 500));
	tokens_tidy(&t, 2000, TOKENS_EXPIRED_KEPT_NS);
	CHECK_EQ(t.count, 1);
	tokens_tidy(&t, 2000, 2 * TOKENS_EXPIRED_KEPT_NS);
	CHECK_EQ(t.count, 0);
	tokens_free(&t);
}

TEST(a_token_outlasts_a_clock_that_is_far_ahead_for_days_and_one_that_such_a_clock_made_is_refused)
{
	const uint64_t day_ns = 86400 * NS_PER_S;
	struct tokens t = {0};
	struct token token = {.name = "ci", .created_wall_ns = 10 * day_ns, .expires_wall_ns = 100 * day_ns};
	CHECK_OK(tokens_put(&t, &token));
	tokens_tidy(&t, 9000 * day_ns, 0);
	tokens_tidy(&t, 9003 * day_ns, 3 * day_ns);
	CHECK(tokens_by_id(&t, token_id(&token), 13 * day_ns));
	tokens_tidy(&t, 9090 * day_ns, 90 * day_ns);
	CHECK_EQ(t.count, 0);
	CHECK(!token_is_valid(&token, 9 * day_ns) && token_is_valid(&token, 10 * day_ns - 60 * NS_PER_S));
	token.expires_wall_ns = 0;
	CHECK(token_is_valid(&token, 1));
	tokens_free(&t);
}

TEST(tokens_come_back_from_their_file_and_what_is_none_is_refused)
{
	struct tokens t = {0}, found;
	fill(&t);
	char *text = tokens_print(&t);
	CHECK(!strstr(text, texts[0] + sizeof("reader"))); /* its secret */
	CHECK_OK(tokens_parse(text, &found));
	CHECK_EQ(found.count, 3);
	CHECK(tokens_find(&found, texts[1], NOW));
	CHECK(tokens_revoke(&found, "ci.node-1") && !tokens_revoke(&found, "ci"));
	CHECK(!tokens_find(&found, texts[1], NOW) && tokens_find(&found, texts[2], NOW));
	tokens_free(&found);
	text[strlen(text) / 2] ^= 1;
	CHECK(tokens_parse(text, &found) != 0 || found.count == 3);
	tokens_free(&found);
	CHECK_ERR(tokens_parse("{\"format\":3,\"tokens\":[]}", &found), OXE_VERSION);
	CHECK_ERR(tokens_parse("{\"format\":1,\"tokens\":[{}]}", &found), OXE_CORRUPT);
	free(text);
	tokens_free(&t);
}
