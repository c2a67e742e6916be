/*
 * table_fit.c: makes tables and long lines fit a terminal; see oxbow.h.
 *
 * No cell is ever cut, because the next command may need it. A column that does not fit is left out, or moves to a line below its row.
 * Columns are known by their titles, which mean the same in every table.
 */
#include "oxbow.h"

#include <stdio.h>
#include <sys/ioctl.h>
#include <unistd.h>

enum importance { EMPTY, MINOR, ORDINARY, NEEDED, SENTENCE };

static const char *const titles[] = {
	[MINOR] = "|UUID|FORMAT|PROVISIONED|CANCELLABLE|LABELS|FORMER CLAIM|LOCAL "
		  "VOLUMES|THIS|LEADER|ZONE|ADDED|",
	/* What commands take, what tells two rows apart, and whether all is well. */
	[NEEDED] = "|NAME|VOLUME|VOLUME ID|NODE|REPLICA|TARGET|BACKUP|SUBJECT|LINK|CLAIM|DELETED|RESTORE "
		   "POINT|PLAN|VALUE|"
		   "STATE|HEALTH|SCHEDULING|REACHABLE|RECOVERABLE|MISSING ON|WHO|KIND|EXPIRES|",
	[SENTENCE] = "|REASON|NOTE|MESSAGE|PROBLEM|ERROR|WHAT|WAITING FOR|MAY GO NEXT|",
};

static enum importance importance_of(const struct column *column, const struct column_fit *fit)
{
	char title[40];
	snprintf(title, sizeof(title), "|%s|", column->title);
	for (enum importance i = MINOR; fit->has_values && i <= SENTENCE; i++)
		if (titles[i] && strstr(titles[i], title))
			return i;
	return fit->has_values ? ORDINARY : EMPTY;
}

int terminal_width(const struct cli *cli)
{
	struct winsize size;
	return !cli->wide && ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) == 0 ? size.ws_col : 0;
}

static bool fits(const struct column_fit *fit, size_t count, int width)
{
	for (size_t i = 0; i < count; i++)
		width -= fit[i].place == PLACE_IN_ROW ? fit[i].width + (i ? 2 : 0) : 0;
	return width >= 0;
}

void columns_place(const struct column *columns, struct column_fit *fit, size_t count, int width)
{
	/* Sentences go below first, or a long one would push out all else. The first column stays. */
	static const enum importance order[] = {EMPTY, SENTENCE, MINOR, ORDINARY, NEEDED};
	for (size_t step = 0; step < ARRAY_COUNT(order); step++)
		for (size_t i = count - 1; i > 0 && !fits(fit, count, width); i--)
			if (importance_of(&columns[i], &fit[i]) == order[step])
				fit[i].place = order[step] >= NEEDED ? PLACE_BELOW : PLACE_NONE;
	/* A wide column may have made space for narrow ones that went before it. */
	for (size_t step = ARRAY_COUNT(order) - 1; step > 0; step--) {
		for (size_t i = 1; i < count; i++) {
			const enum column_place was = fit[i].place;
			if (importance_of(&columns[i], &fit[i]) == order[step])
				fit[i].place = PLACE_IN_ROW;
			if (!fits(fit, count, width))
				fit[i].place = was;
		}
	}
}

void wrapped_print(FILE *stream, const char *text, int width)
{
	for (int indent = 0; *text; indent = 4) {
		const int lead = (int)strspn(text, " "), space = width - indent;
		int length = (int)strlen(text);
		if (width && length > space) {
			const char *blank =
				space > lead ? memrchr(text + lead, ' ', (size_t)(space - lead) + 1) : NULL;
			length = blank ? (int)(blank - text) : lead + (int)strcspn(text + lead, " ");
		}
		fprintf(stream, "%*s%.*s\n", indent, "", length, text);
		text += length + (int)strspn(text + length, " ");
	}
}
