/* ticket_test.c: a ticket survives being carried, and nothing else is taken for one. */
#include "control/cluster/ticket.h"

#include "base/test.h"

static struct ticket sample(void)
{
	return (struct ticket){.id = {{1, 2, 3}},
			       .name = (char *)(uintptr_t) "house",
			       .endpoints = (char *)(uintptr_t) "https://a:2379",
			       .ca = (char *)(uintptr_t) "-----BEGIN\nca",
			       .secret = (char *)(uintptr_t) "DHHC-1:00:x:"};
}

TEST(a_ticket_says_the_same_after_it_was_carried)
{
	struct ticket given = sample(), got;
	char *text = ticket_text(&given), around[512];
	CHECK(strlen(text) + 4 < sizeof(around) && !strpbrk(text, " \n\""));
	strcpy(around, " \n");
	strcat(strcat(around, text), "\n");
	CHECK_OK(ticket_read(around, &got));
	CHECK(uuid_equal(&got.id, &given.id));
	CHECK_STR(got.name, given.name);
	CHECK_STR(got.ca, given.ca);
	CHECK_STR(got.secret, given.secret);
	CHECK(!got.cert && !got.key);
	ticket_free(&got);
	ticket_text_free(text);
}

TEST(what_was_cut_or_is_newer_is_refused)
{
	struct ticket given = sample(), got;
	char *text = ticket_text(&given);
	for (size_t length = strlen(text); length-- > 0;) {
		text[length] = '\0';
		CHECK_ERR(ticket_read(text, &got),
			  length >= strlen(TICKET_PREFIX) || length < 14 ? OXE_INVAL : OXE_VERSION);
		CHECK(!got.name && !got.endpoints);
	}
	ticket_text_free(text);
	CHECK_ERR(ticket_read("oxbow-cluster-2:xyz", &got), OXE_VERSION);
	CHECK_ERR(ticket_read("oxbow-cluster-1:e30=", &got), OXE_INVAL); /* {} */
	CHECK_ERR(ticket_read("oxbow-cluster-1:e30= x", &got), OXE_INVAL);
}
