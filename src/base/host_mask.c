/* host_mask.c: see host_mask.h. */
#include "base/host_mask.h"

#include "base/uuid.h"

#include <ctype.h>

#define KEPT_DIGITS	 8u
#define ZEROED		 "-0000-0000-0000-000000000000"
#define LABELS_MAX_BYTES (32 * KiB) /* as JSON */

/* A name may have been cut short, so this takes as many digits as there are. */
static void digits_hide(char *at, const char *end, size_t kept_bytes)
{
	for (size_t i = 0; at + i < end; i++) {
		if (!isxdigit((unsigned char)at[i]) && at[i] != '-' &&
		    !(i < kept_bytes && (at[i] == ':' || at[i] == '%')))
			return;
		if (i >= kept_bytes && at[i] != '-')
			at[i] = 'x';
	}
}

/* A user may call a label "token" or "host_id". */
static bool is_label(const char *text, const char *at)
{
	const size_t back_bytes = u64_min((size_t)(at - text), LABELS_MAX_BYTES),
		     key_bytes = sizeof("\"labels\": ") - 1;
	const char *brace = memrchr(at - back_bytes, '{', back_bytes);
	if (!brace || memchr(brace, '}', (size_t)(at - brace)))
		return false;
	const size_t before_bytes = u64_min((size_t)(brace - text), key_bytes);
	return memmem(brace - before_bytes, before_bytes, "\"labels\"", strlen("\"labels\"")) != NULL;
}

static void field_hide(const char *text, char *at, const char *end)
{
	char value[UUID_TEXT_LEN + 1] = "";
	struct uuid id;
	while (at < end && *at && strchr("\\\": =<\n", *at))
		at++;
	/* A token of the API is NAME.SECRET, and its name may be a UUID. */
	if (end - at < UUID_TEXT_LEN || (end - at > UUID_TEXT_LEN && at[UUID_TEXT_LEN] == '.'))
		return;
	memcpy(value, at, UUID_TEXT_LEN);
	if (uuid_parse(value, &id) == 0 && !is_label(text, at))
		memcpy(at + KEPT_DIGITS, ZEROED, sizeof(ZEROED) - 1);
}

void host_mask(char *text, size_t len_bytes)
{
	static const struct {
		const char *text;
		size_t kept_bytes; /* of a name, after the mark; 0: the mark names a field */
	} marks[] = {
		{"oxbow:csi:", UUID_TEXT_LEN + 1},
		{"nvmexpress:uuid:", KEPT_DIGITS},
		{":lease:", KEPT_DIGITS},
		/* in a request's path */
		{"oxbow%3Acsi%3A", UUID_TEXT_LEN + 3},
		{"oxbow%3acsi%3a", UUID_TEXT_LEN + 3},
		{"nvmexpress%3Auuid%3A", KEPT_DIGITS},
		{"nvmexpress%3auuid%3a", KEPT_DIGITS},
		/* in the API's answers */
		{"\"token"},
		{"\"host_id"},
		{"\"claim"}, /* whoever repeats it is given the lease's token */
		/* in the files of 'oxbow attach', and the kernel's messages */
		{"lease-token"},
		{"lease-claim"},
		{"host-id"},
		{"hostid"},
	};
	for (size_t i = 0; len_bytes && i < ARRAY_COUNT(marks); i++) {
		const size_t mark_bytes = strlen(marks[i].text);
		const char *end = text + len_bytes;
		for (char *at = text; (at = memmem(at, (size_t)(end - at), marks[i].text, mark_bytes));) {
			at += mark_bytes;
			if (marks[i].kept_bytes)
				digits_hide(at, end, marks[i].kept_bytes);
			else
				field_hide(text, at, end);
		}
	}
}

bool host_name_matches(const char *shown, const char *name)
{
	char *masked = mem_strdup(name);
	host_mask(masked, strlen(masked));
	const bool matches = strcmp(shown, name) == 0 || strcmp(shown, masked) == 0;
	free(masked);
	return matches;
}

bool host_name_is_masked(const char *name)
{
	char *guess = mem_strdup(name);
	for (char *at = guess; (at = strstr(at, "xxxx"));)
		memset(at, '0', strspn(at, "x"));
	const bool has_changed = strcmp(guess, name) != 0;
	host_mask(guess, strlen(guess));
	const bool is_masked = has_changed && strcmp(guess, name) == 0;
	free(guess);
	return is_masked;
}

bool host_token_matches(const char *shown, const char *token)
{
	return strcmp(shown, token) == 0 ||
	       (strlen(shown) == UUID_TEXT_LEN && strncmp(shown, token, KEPT_DIGITS) == 0 &&
		strcmp(shown + KEPT_DIGITS, ZEROED) == 0);
}
