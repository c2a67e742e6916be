/* metrics.c: samples as text; see metrics.h. */
#include "control/api/metrics/metrics.h"

#include <stdio.h>

enum metric_type { GAUGE, COUNTER, HISTOGRAM };

static const struct {
	const char *name;
	enum metric_type type;
	const char *help;
} table[METRIC_COUNT] = {
#define METRIC_ROW(id, name, type, help) [METRIC_##id] = {name, type, help},
	METRICS(METRIC_ROW)
#undef METRIC_ROW
};

/* ---- taking samples: on the reactor, and so without more work than it takes -------------------------------------------- */

/* A label's value. The format has escapes for backslash, quote and newline only, so other escapes are written as text. */
static void value_add(struct text *out, const char *value)
{
	while (*value) {
		char escape[TEXT_ESCAPE_SIZE];
		size_t len = text_escape_next(value, escape);
		if (*value == '\\' || *value == '"' || (*escape && *value != '\n'))
			text_add(out, "\\");
		text_add_bytes(out, *escape ? escape : value, *escape ? strlen(escape) : len);
		value += len;
	}
}

size_t metrics_labels(struct metrics *m, const struct label *labels, size_t count)
{
	size_t at = m->labels.len_bytes;
	for (size_t i = 0; i < count; i++) {
		text_add(&m->labels, i ? "," : "");
		text_add(&m->labels, labels[i].name);
		text_add(&m->labels, "=\"");
		value_add(&m->labels, labels[i].value);
		text_add(&m->labels, "\"");
	}
	text_add_bytes(&m->labels, "", 1);
	return at;
}

void metric_add(struct metrics *m, enum metric metric, size_t labels, double value)
{
	if (m->sample_count == m->sample_room) {
		m->sample_room = m->sample_room ? 2 * m->sample_room : 256;
		m->samples = mem_realloc(m->samples, m->sample_room * sizeof(*m->samples));
	}
	m->samples[m->sample_count++] =
		(struct metric_sample){.metric = metric, .labels = labels, .value = value};
}

/* The index of the last bucket of struct hist whose values are below 2^power. */
static unsigned bucket_index(unsigned power)
{
	return 4 * (power - 2) + 3;
}

void metric_add_latency(struct metrics *m, enum metric metric, size_t labels, const struct hist *h)
{
	unsigned at = 0;
	uint64_t below = 0;
	if (m->latency_count % 64 == 0)
		m->latencies = mem_realloc(m->latencies, (m->latency_count + 64) * sizeof(*m->latencies));
	struct metric_latency *l = &m->latencies[m->latency_count];
	l->count = h->count;
	l->sum_ns = h->sum;
	for (unsigned i = 0; i < LATENCY_BUCKETS; i++) {
		for (; at <= bucket_index(LATENCY_FIRST_POWER + i); at++)
			below += h->buckets[at];
		l->below[i] = below;
	}
	metric_add(m, metric, labels, (double)m->latency_count++);
}

/* ---- text: on a worker ------------------------------------------------------------------------------------------------- */

static int compare(const void *a, const void *b)
{
	const struct metric_sample *x = a, *y = b;
	if (x->metric != y->metric)
		return x->metric < y->metric ? -1 : 1;
	return strcmp(x->labels_text, y->labels_text);
}

static void samples_sort(struct metrics *m)
{
	for (size_t i = 0; i < m->sample_count; i++) {
		struct metric_sample *s = &m->samples[i];
		s->labels_text = s->labels == NO_LABELS ? "" : m->labels.data + s->labels;
	}
	if (m->sample_count)
		qsort(m->samples, m->sample_count, sizeof(*m->samples), compare);
}

static void line_print(struct text *out, const char *name, const char *labels, double value)
{
	bool is_whole = value >= 0 && value < 9e15 && value == (double)(uint64_t)value;
	const char *open = *labels ? "{" : "", *close = *labels ? "}" : "";
	if (is_whole)
		text_printf(out, "%s%s%s%s %llu\n", name, open, labels, close, (unsigned long long)value);
	else
		text_printf(out, "%s%s%s%s %.15g\n", name, open, labels, close, value);
}

static void latency_print(struct text *out, const char *name, const char *labels,
			  const struct metric_latency *l)
{
	for (unsigned i = 0; i < LATENCY_BUCKETS; i++)
		text_printf(out, "%s_bucket{%s,le=\"%.9g\"} %llu\n", name, labels,
			    (double)(UINT64_C(1) << (LATENCY_FIRST_POWER + i)) / 1e9,
			    (unsigned long long)l->below[i]);
	text_printf(out, "%s_bucket{%s,le=\"+Inf\"} %llu\n", name, labels, (unsigned long long)l->count);
	text_printf(out, "%s_sum{%s} %.15g\n", name, labels, (double)l->sum_ns / 1e9);
	text_printf(out, "%s_count{%s} %llu\n", name, labels, (unsigned long long)l->count);
}

static void head_print(struct text *out, enum metric metric)
{
	static const char *const types[] = {"gauge", "counter", "histogram"};
	const char *name = table[metric].name;
	text_printf(out, "# HELP %s %s\n# TYPE %s %s\n", name, table[metric].help, name,
		    types[table[metric].type]);
}

/* Those of one metric, which begin at `i`. Returns where the next begin. */
static size_t samples_print(const struct metrics *m, size_t i, enum metric metric, struct text *out)
{
	const char *name = table[metric].name;
	while (i < m->sample_count && m->samples[i].metric == metric) {
		const struct metric_sample *s = &m->samples[i++];
		double value = s->value;
		if (table[metric].type == HISTOGRAM) {
			latency_print(out, name, s->labels_text, &m->latencies[(size_t)value]);
			continue;
		}
		for (; i < m->sample_count && compare(s, &m->samples[i]) == 0; i++)
			value += m->samples[i].value;
		line_print(out, name, s->labels_text, value);
	}
	return i;
}

void metrics_format(struct metrics *m, struct text *out)
{
	size_t at = 0;
	samples_sort(m);
	for (int metric = 0; metric < METRIC_COUNT; metric++) {
		head_print(out, (enum metric)metric);
		at = samples_print(m, at, (enum metric)metric, out);
	}
	text_free(&m->labels);
	free(m->samples);
	free(m->latencies);
	*m = (struct metrics){0};
}
