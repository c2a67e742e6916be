/* remarks.c: keeps remarks and warnings out of a command's result; see oxbow.h. */
#include "oxbow.h"

#include <stdarg.h>
#include <stdio.h>

static struct js *warnings;  /* each one given so far, once */
static size_t printed_count; /* with -o json: how many of them a result has carried */
static bool printed_result;
static struct js *insistent; /* those that reach standard error in every output form */

static bool list_contains(const struct js *list, const char *text)
{
	for (size_t i = 0; i < js_length(list); i++) {
		const char *other = js_text(js_at(list, i));
		if (other && strcmp(other, text) == 0)
			return true;
	}
	return false;
}

void show_remark(const struct cli *cli, const char *format, ...)
{
	va_list args;
	if (cli->json || cli->quiet)
		return;
	fflush(stdout);
	va_start(args, format);
	vfprintf(stderr, format, args);
	va_end(args);
	fputc('\n', stderr);
}

void show_warning(const struct cli *cli, const char *format, ...)
{
	char text[1024];
	va_list args;
	va_start(args, format);
	vsnprintf(text, sizeof(text), format, args);
	va_end(args);
	if (list_contains(warnings, text))
		return;
	if (!warnings)
		warnings = js_array();
	js_push_text(warnings, text);
	if (cli->json)
		return;
	fflush(stdout);
	fprintf(stderr, "warning: %s\n", text);
}

/* This one reaches standard error with -o json too. */
static void warning_insist(const struct cli *cli, const char *text)
{
	if (list_contains(insistent, text))
		return;
	if (!insistent)
		insistent = js_array();
	js_push_text(insistent, text);
	show_warning(cli, "%s", text);
}

void show_warnings_of(const struct cli *cli, const struct js *object)
{
	const struct js *list = js_get(object, "warnings");
	for (size_t i = 0; i < js_length(list); i++) {
		if (js_text(js_at(list, i)))
			show_warning(cli, "%s", js_text(js_at(list, i)));
	}
	list = js_get(object, "placement_warnings");
	for (size_t i = 0; i < js_length(list); i++)
		warning_insist(cli, js_path_text(js_at(list, i), "message"));
}

/* `json` with the warnings that no result has carried yet, to be free()d. NULL if it is no object. */
static char *with_warnings(const char *json)
{
	struct js *object = js_load(json, strlen(json));
	char *text = NULL;
	if (js_is_object(object)) {
		struct js *all = js_array();
		js_push_all(all, js_get(object, "warnings"));
		for (; printed_count < js_length(warnings); printed_count++) {
			if (!list_contains(all, js_text(js_at(warnings, printed_count))))
				js_push_also(all, js_at(warnings, printed_count));
		}
		js_set(object, "warnings", all);
		text = js_print(object, false);
	}
	js_free(object);
	return text;
}

void show_json(const char *json)
{
	char *merged = printed_count < js_length(warnings) ? with_warnings(json) : NULL;
	printf("%s\n", merged ? merged : json);
	printed_result = true;
	free(merged);
}

void show_js(const struct js *value)
{
	char *json = js_print(value, false);
	show_json(json);
	free(json);
}

void show_finish(const struct cli *cli)
{
	if (cli->json && !printed_result && printed_count < js_length(warnings))
		show_json("{}");
	/* Standard output holds one JSON document, so a late warning cannot go there. Standard error gets one at most, too. */
	if (cli->json && (insistent || printed_count < js_length(warnings))) {
		struct js *object = js_object();
		js_set(object, "warnings", insistent ? js_copy(insistent) : js_array());
		char *given = js_print(object, false), *text = with_warnings(given);
		fprintf(stderr, "%s\n", text);
		free(text);
		free(given);
		js_free(object);
	}
	js_free(insistent);
	insistent = NULL;
	js_free(warnings);
	warnings = NULL;
	printed_count = 0;
}
