/* pool_forge_test.c: each field of a pool's metadata is false in turn, in each of a few ways, with all checksums right. See pool_forge.h. */
#include "base/test.h"
#include "sim/pool/pool_forge.h"

#include <signal.h>
#include <stdio.h>

static char now[120];

/* An assert of the store ends here. */
static void say_where(int signal_number)
{
	fprintf(stderr, "  with %s\n", now);
	signal(signal_number, SIG_DFL);
}

static unsigned field_try(const struct forge *f, uint32_t field)
{
	uint32_t truth = forge_field_value(f, field);
	const uint32_t values[] = {truth ? 0 : 2, truth + 1, truth - 1, truth ^ 1u << 31};
	unsigned noticed = 0;
	char text[80];
	for (size_t i = 0; i < ARRAY_COUNT(values); i++) {
		snprintf(now, sizeof(now), "%#x for %#x in %s", values[i], truth,
			 forge_field_text(f, field, text, sizeof(text)));
		noticed += forge_try(f, &(struct forge_lie){field, values[i]}, 1) != 0;
	}
	return noticed;
}

TEST(a_pool_that_tells_the_truth_is_put_to_every_use_without_an_error)
{
	for (unsigned is_format_3 = 0; is_format_3 < 2; is_format_3++) {
		struct forge *f = forge_new(is_format_3);
		CHECK_OK(forge_try(f, NULL, 0));
		forge_free(f);
	}
}

static void fields_try(struct forge *f)
{
	unsigned noticed = 0;
	signal(SIGABRT, say_where);
	signal(SIGSEGV, say_where);
	for (uint32_t field = 0; field < forge_field_count(f); field += (uint32_t)test_sweep_step())
		noticed += field_try(f, field);
	printf("%u fields, %u lies noticed\n", forge_field_count(f), noticed);
	CHECK(noticed > 0);
	forge_free(f);
}

TEST(whichever_field_is_false_every_call_ends_with_an_answer)
{
	fields_try(forge_new(false));
}

TEST(whichever_field_of_format_3_is_false_the_import_and_every_call_end_with_an_answer)
{
	fields_try(forge_new(true));
}
