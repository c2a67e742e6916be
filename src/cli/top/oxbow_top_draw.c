/*
 * oxbow_top_draw.c: see oxbow_top.h. Nothing is said by colour. Where there is little room the columns that matter least are left out, and
 * then lines are cut.
 */
#include "oxbow_top.h"

#include "base/size.h"

#include <math.h>
#include <stdio.h>

#define CELL_MAX      40
#define NAME_MIN      16u
#define NAME_MAX_COLS 48u
#define REASONS_MAX   4u
#define BOLD	      "\033[1m"
#define PLAIN	      "\033[0m"

const char *const top_order_names[TOP_ORDERS] = {
	[TOP_BY_OPS] = "requests",
	[TOP_BY_BYTES] = "bytes",
	[TOP_BY_LATENCY] = "latency",
	[TOP_BY_NAME] = "name",
};

/* ---- order ---------------------------------------------------------------------------------------------------------------------- */

static int by_name(const void *a, const void *b)
{
	const struct top_volume *const *x = a, *const *y = b;
	return strcmp((*x)->name, (*y)->name);
}

static bool is_stopped(const struct top_volume *v)
{
	return v->waits || strcmp(v->health, "unavailable") == 0 || strcmp(v->health, "faulted") == 0;
}

/* The larger first; who waits before all others, for nothing passes there. Other nodes' volumes have no numbers, and come last. */
static int by_number(const void *a, const void *b, double (*number)(const struct top_volume *v))
{
	const struct top_volume *const *x = a, *const *y = b;
	double one = number(*x), other = number(*y);
	if (is_stopped(*x) != is_stopped(*y))
		return is_stopped(*x) ? -1 : 1;
	if ((*x)->is_elsewhere != (*y)->is_elsewhere)
		return (*x)->is_elsewhere ? 1 : -1;
	return one > other ? -1 : one < other ? 1 : by_name(a, b);
}

static double ops_of(const struct top_volume *v)
{
	return v->ops_s[TOP_READ] + v->ops_s[TOP_WRITE];
}

static double bytes_of(const struct top_volume *v)
{
	return v->bytes_s[TOP_READ] + v->bytes_s[TOP_WRITE];
}

static double latency_of(const struct top_volume *v)
{
	return v->latency_99;
}

static int by_ops(const void *a, const void *b)
{
	return by_number(a, b, ops_of);
}

static int by_bytes(const void *a, const void *b)
{
	return by_number(a, b, bytes_of);
}

static int by_latency(const void *a, const void *b)
{
	return by_number(a, b, latency_of);
}

const struct top_volume **top_sorted(const struct top_look *look, enum top_order order)
{
	static int (*const orders[TOP_ORDERS])(const void *a, const void *b) = {
		[TOP_BY_OPS] = by_ops,
		[TOP_BY_BYTES] = by_bytes,
		[TOP_BY_LATENCY] = by_latency,
		[TOP_BY_NAME] = by_name,
	};
	const struct top_volume **sorted = mem_alloc((look->volume_count + 1) * sizeof(*sorted));
	for (size_t i = 0; i < look->volume_count; i++)
		sorted[i] = &look->volumes[i];
	qsort(sorted, look->volume_count, sizeof(*sorted), orders[order]);
	return sorted;
}

/* ---- cells ------------------------------------------------------------------------------------------------------------------------ */

static void rate_cell(double rate, char *cell)
{
	if (rate < 0.05)
		snprintf(cell, CELL_MAX, "-");
	else if (rate < 10)
		snprintf(cell, CELL_MAX, "%.1f", rate);
	else if (rate < 99999.5)
		snprintf(cell, CELL_MAX, "%.0f", rate);
	else
		snprintf(cell, CELL_MAX, "%.0fk", rate / 1000);
}

static void bytes_cell(double bytes, char *cell)
{
	char text[SIZE_TEXT_MAX];
	snprintf(cell, CELL_MAX, "%s", bytes < 1 ? "-" : size_format((uint64_t)bytes, text));
}

static void latency_cell(double seconds, char *cell)
{
	double ms = seconds * 1000;
	if (seconds <= 0)
		snprintf(cell, CELL_MAX, "-");
	else
		snprintf(cell, CELL_MAX, ms < 10 ? "%.2f" : ms < 100 ? "%.1f" : "%.0f", ms);
}

static void reads(const struct top_volume *v, char *cell)
{
	rate_cell(v->ops_s[TOP_READ], cell);
}

static void writes(const struct top_volume *v, char *cell)
{
	rate_cell(v->ops_s[TOP_WRITE], cell);
}

static void read_bytes(const struct top_volume *v, char *cell)
{
	bytes_cell(v->bytes_s[TOP_READ], cell);
}

static void written_bytes(const struct top_volume *v, char *cell)
{
	bytes_cell(v->bytes_s[TOP_WRITE], cell);
}

static void read_ms(const struct top_volume *v, char *cell)
{
	latency_cell(v->latency[TOP_READ], cell);
}

static void write_ms(const struct top_volume *v, char *cell)
{
	latency_cell(v->latency[TOP_WRITE], cell);
}

static void slowest_ms(const struct top_volume *v, char *cell)
{
	latency_cell(v->latency_99, cell);
}

static void busy(const struct top_volume *v, char *cell)
{
	snprintf(cell, CELL_MAX, v->in_flight + v->held > 0 ? "%.0f" : "-", v->in_flight + v->held);
}

static void copies(const struct top_volume *v, char *cell)
{
	if (v->copies)
		snprintf(cell, CELL_MAX, "%u/%u", v->copies_good, v->copies);
	else
		snprintf(cell, CELL_MAX, "-");
}

static void primary(const struct top_volume *v, char *cell)
{
	snprintf(cell, CELL_MAX, "%.12s", *v->node ? v->node : "-");
}

static void health(const struct top_volume *v, char *cell)
{
	if (strcmp(v->health, "rebuilding") == 0 && v->fill_size > 0 && v->fill_done < v->fill_size)
		snprintf(cell, CELL_MAX, "%s %.0f%%", v->health, floor(100 * v->fill_done / v->fill_size));
	else
		snprintf(cell, CELL_MAX, "%s", *v->health ? v->health : "-");
}

static const struct {
	const char *title;
	unsigned width;
	unsigned rank; /* the highest is left out first */
	void (*print)(const struct top_volume *v, char *cell);
} columns[] = {
	{"READS/S", 7, 1, reads},      {"WRITES/S", 8, 1, writes},
	{"READ/S", 10, 4, read_bytes}, {"WRITTEN/S", 10, 4, written_bytes},
	{"READ MS", 7, 6, read_ms},    {"WRITE MS", 8, 6, write_ms},
	{"99% MS", 6, 2, slowest_ms},  {"BUSY", 4, 5, busy},
	{"REPLICAS", 8, 3, copies},    {"PRIMARY", 12, 3, primary},
	{"HEALTH", 14, 1, health},
};

/* ---- lines -------------------------------------------------------------------------------------------------------------------------- */

static void line_add(const struct top_view *view, struct text *out, bool is_bold, const char *line)
{
	unsigned columns_used = 0;
	char shown[2048];
	line = text_escape(shown, sizeof(shown), line, "\n");
	const char *end = line;
	while (*end && *end != '\n' && columns_used < view->columns) {
		size_t len = text_utf8_length(end);
		end += len ? len : 1;
		columns_used++;
	}
	while (end > line && end[-1] == ' ')
		end--;
	text_add(out, is_bold && view->is_screen ? BOLD : "");
	text_add_bytes(out, line, (size_t)(end - line));
	text_add(out, is_bold && view->is_screen ? PLAIN "\n" : "\n");
}

struct table {
	unsigned rank; /* columns up to this one are shown */
	int name_width;
};

static unsigned width_up_to(unsigned rank)
{
	unsigned width = 0;
	for (size_t i = 0; i < ARRAY_COUNT(columns); i++)
		width += columns[i].rank <= rank ? columns[i].width + 2 : 0;
	return width;
}

static struct table table_fit(const struct top_look *look, const struct top_view *view)
{
	struct table t = {.rank = 6};
	unsigned name = NAME_MIN;
	for (size_t i = 0; i < look->volume_count; i++)
		name = (unsigned)u64_max(name, strlen(look->volumes[i].name));
	while (t.rank > 0 && width_up_to(t.rank) + NAME_MIN > view->columns)
		t.rank--;
	unsigned room = view->columns > width_up_to(t.rank) ? view->columns - width_up_to(t.rank) : 1;
	t.name_width = (int)u64_min(u64_min(name, NAME_MAX_COLS), room);
	return t;
}

/* v NULL: the titles. */
static void row_add(const struct table *t, const struct top_view *view, const struct top_volume *v,
		    struct text *out)
{
	struct text line = {0};
	char cell[CELL_MAX];
	text_printf(&line, "%-*.*s", t->name_width, t->name_width, v ? v->name : "VOLUME");
	for (size_t i = 0; i < ARRAY_COUNT(columns); i++) {
		if (columns[i].rank > t->rank)
			continue;
		if (v)
			columns[i].print(v, cell);
		bool is_last = i + 1 == ARRAY_COUNT(columns);
		text_printf(&line, "  %*s", (is_last ? -1 : 1) * (int)columns[i].width,
			    v ? cell : columns[i].title);
	}
	line_add(view, out, !v || is_stopped(v), text_get(&line));
	text_free(&line);
}

static void head_add(const struct top_look *look, const struct top_view *view, struct text *out)
{
	struct text line = {0};
	char memory[SIZE_TEXT_MAX];
	if (view->away)
		text_printf(&line, "oxbowd is unreachable: %s", view->away);
	else
		text_printf(&line, "oxbowd: %s, CPU %.0f %%, %s resident, %zu volume%s, by %s",
			    look->is_ready ? "ready" : "NOT READY", 100 * look->cpu_share,
			    size_format((uint64_t)look->resident, memory), look->volume_count,
			    look->volume_count == 1 ? "" : "s", top_order_names[view->order]);
	line_add(view, out, true, text_get(&line));
	text_free(&line);
}

static void pools_add(const struct top_look *look, const struct top_view *view, struct text *out)
{
	struct text line = {0};
	char free_text[SIZE_TEXT_MAX], size[SIZE_TEXT_MAX];
	for (size_t i = 0; i < look->pool_count; i++) {
		const struct top_pool *p = &look->pools[i];
		text_add(&line, i ? "; " : "pools: ");
		if (p->is_up)
			text_printf(&line, "%s %s of %s free", p->name,
				    size_format((uint64_t)p->free, free_text),
				    size_format((uint64_t)p->size, size));
		else
			text_printf(&line, "%s UNAVAILABLE", p->name);
	}
	line_add(view, out, false, look->pool_count ? text_get(&line) : "no pools");
	text_free(&line);
}

static void reasons_add(const struct top_look *look, const struct top_view *view, struct text *out)
{
	const char *reason = text_get(&look->reasons);
	for (unsigned i = 0; *reason && i < REASONS_MAX; i++) {
		line_add(view, out, false, reason);
		reason = strchr(reason, '\n') + 1;
	}
	if (*reason)
		line_add(view, out, false, "and more: see 'oxbow ready'");
}

static size_t lines_of(const struct text *t)
{
	size_t count = 0;
	for (const char *p = text_get(t); (p = strchr(p, '\n')); p++)
		count++;
	return count;
}

void top_draw(const struct top_look *look, struct top_view *view, struct text *out)
{
	struct table t = table_fit(look, view);
	const struct top_volume **sorted = top_sorted(look, view->order);
	size_t room = SIZE_MAX;
	head_add(look, view, out);
	pools_add(look, view, out);
	reasons_add(look, view, out);
	row_add(&t, view, NULL, out);
	if (view->is_screen) {
		size_t used = lines_of(out) + 1; /* and the keys */
		room = view->rows > used ? view->rows - used : 0;
		view->first = u64_min(view->first, look->volume_count > room ? look->volume_count - room : 0);
	}
	for (size_t i = view->first; i < look->volume_count && i - view->first < room; i++)
		row_add(&t, view, sorted[i], out);
	free(sorted);
}
