/* api_tidy.c: the text of a request as people type it, turned into the one form that is stored; see route.h. */
#include "control/api/route.h"

#include "base/secret_text.h"

#include <stdio.h>

static bool is_named(const struct field *f, const char *names)
{
	char word[64];
	snprintf(word, sizeof(word), " %s ", f->name);
	return strstr(names, word) != NULL;
}

/* Snapshots are often named after a time, but the pool format has no ':' or '+' in names. */
void snapshot_name_tidy(char *name)
{
	for (; name && *name; name++) {
		if (*name == ':')
			*name = '-';
		else if (*name == '+')
			*name = '_';
	}
}

void tidy_reference(char *reference)
{
	snapshot_name_tidy(strchr(reference, '@'));
}

char *tidy_field(const struct route *route, const struct field *f, const char *text)
{
	const char *cause;
	if (f->type == FIELD_TICKET || is_named(f, " secret controller_secret tls_key ")) {
		enum secret_kind kind = f->type == FIELD_TICKET	   ? SECRET_JOIN_TOKEN
					: is_named(f, " tls_key ") ? SECRET_TLS_KEY
								   : SECRET_NVME;
		char *secret = secret_text_find(kind, text, strlen(text), &cause);
		return secret ? secret : mem_strdup(text);
	}
	if (is_named(f, " tags copies pools ")) {
		struct text list = {0};
		text_list_tidy(&list, text);
		return list.data ? list.data : mem_strdup(text); /* " " must not clear the tags */
	}
	char *tidy = mem_strdup(text);
	if (is_named(f, " spread locality quorum role duty addressing ")) {
		text_value_trim(tidy, strlen(text) + 1, text);
		text_keyword_tidy(tidy);
	} else if (f->type == FIELD_NAME) {
		if ((strstr(route->path, "/snapshot") && !strstr(route->path, "/clone")) ||
		    strstr(route->path, "}/backups"))
			snapshot_name_tidy(tidy);
	} else if (is_named(f, " snapshot since ") && !strchr(tidy, '@')) {
		snapshot_name_tidy(tidy);
	} else if (is_named(f, " snapshot since volume about ")) {
		tidy_reference(tidy);
	}
	return tidy;
}
