/* oxbow_top_read.c: see oxbow_top.h. */
#include "oxbow_top.h"

#include "cli/oxbow_verbs.h"

#include <stdio.h>
#include <time.h>

#define LABELS_MAX 4

/* One line of the Prometheus text format: name{label="value",...} number */
struct line {
	char name[64];
	char keys[LABELS_MAX][16], values[LABELS_MAX][TOP_NAME_MAX];
	unsigned label_count;
	double number;
};

/* ---- a line ------------------------------------------------------------------------------------------------------------------- */

/* Up to a character that ends it; \x stands for x. Cut at the end of `to`. */
static const char *word_take(const char *from, char end, char *to, size_t size_bytes)
{
	size_t used = 0;
	for (; *from && *from != '\n' && *from != end; from++) {
		if (*from == '\\' && from[1])
			from++;
		if (used + 1 < size_bytes)
			to[used++] = *from;
	}
	to[used] = '\0';
	return *from == end ? from + 1 : from;
}

static const char *labels_take(const char *p, struct line *l)
{
	while (*p && *p != '\n' && *p != '}') {
		char unused[TOP_NAME_MAX];
		bool has_room = l->label_count < LABELS_MAX;
		p = word_take(p, '=', has_room ? l->keys[l->label_count] : unused, sizeof(l->keys[0]));
		if (*p == '"')
			p++;
		p = word_take(p, '"', has_room ? l->values[l->label_count] : unused, sizeof(unused));
		l->label_count += has_room;
		if (*p == ',')
			p++;
	}
	return *p == '}' ? p + 1 : p;
}

/* Moves *text to the next line. False: this one says nothing. */
static bool line_take(const char **text, struct line *l)
{
	const char *p = *text, *end = strchr(p, '\n');
	size_t name_len = strcspn(p, "{ \n");
	*text = end ? end + 1 : p + strlen(p);
	l->label_count = 0;
	if (*p == '#' || name_len >= sizeof(l->name) || !name_len)
		return false;
	memcpy(l->name, p, name_len);
	l->name[name_len] = '\0';
	p += name_len;
	if (*p == '{')
		p = labels_take(p + 1, l);
	l->number = strtod(p, NULL);
	return true;
}

static const char *label(const struct line *l, const char *key)
{
	for (unsigned i = 0; i < l->label_count; i++) {
		if (strcmp(l->keys[i], key) == 0)
			return l->values[i];
	}
	return "";
}

/* ---- what it is about ------------------------------------------------------------------------------------------------------------ */

static struct top_volume *volume_add(struct top_look *look, const char *name)
{
	if (look->volume_count % 64 == 0)
		look->volumes =
			mem_realloc(look->volumes, (look->volume_count + 64) * sizeof(*look->volumes));
	struct top_volume *v = &look->volumes[look->volume_count++];
	*v = (struct top_volume){0};
	snprintf(v->name, sizeof(v->name), "%s", name);
	return v;
}

/* Metrics have their volumes in one order each, so it is mostly the last one, or the next. */
static struct top_volume *volume_of(struct top_look *look, const char *name)
{
	for (size_t i = 0; i < look->volume_count; i++) {
		size_t at = (look->last_volume + i) % look->volume_count;
		struct top_volume *v = &look->volumes[at];
		/* Another node's local volume may have the same POOL/NAME as one here. */
		if (strcmp(v->name, name) == 0 && !(v->is_elsewhere && strchr(name, '/'))) {
			look->last_volume = at;
			v->is_elsewhere = false;
			return v;
		}
	}
	look->last_volume = look->volume_count;
	return volume_add(look, name);
}

/* The daemon prints this metric before the others of volumes. */
static void health_take(struct top_look *look, const struct line *l)
{
	struct top_volume *v = volume_add(look, label(l, "volume"));
	snprintf(v->health, sizeof(v->health), "%s", label(l, "health"));
	snprintf(v->node, sizeof(v->node), "%s", label(l, "node"));
	v->is_elsewhere = strcmp(v->node, look->node) != 0;
}

static struct top_pool *pool_of(struct top_look *look, const char *name)
{
	for (size_t i = 0; i < look->pool_count; i++) {
		if (strcmp(look->pools[i].name, name) == 0)
			return &look->pools[i];
	}
	look->pools = mem_realloc(look->pools, (look->pool_count + 1) * sizeof(*look->pools));
	struct top_pool *p = &look->pools[look->pool_count++];
	*p = (struct top_pool){0};
	snprintf(p->name, sizeof(p->name), "%s", name);
	return p;
}

static void bucket_take(struct top_look *look, struct top_volume *v, const struct line *l)
{
	const char *le = label(l, "le");
	double bound = strtod(le, NULL);
	unsigned i = 0;
	while (i < look->bound_count && look->bounds[i] < bound)
		i++;
	if (i == look->bound_count && i < TOP_BUCKETS_MAX)
		look->bounds[look->bound_count++] = bound;
	if (i < TOP_BUCKETS_MAX)
		v->below[i] += l->number;
}

static void passed_take(struct top_look *look, const struct line *l, const char *what)
{
	const char *op = label(l, "op");
	int direction = strcmp(op, "read") == 0 ? TOP_READ : strcmp(op, "write") == 0 ? TOP_WRITE : -1;
	struct top_volume *v = volume_of(look, label(l, "volume"));
	if (direction < 0)
		return;
	if (strcmp(what, "ops_total") == 0)
		v->ops[direction] = l->number;
	else if (strcmp(what, "bytes_total") == 0)
		v->bytes[direction] = l->number;
	else if (strcmp(what, "latency_seconds_sum") == 0)
		v->seconds[direction] = l->number;
	else if (strcmp(what, "latency_seconds_bucket") == 0)
		bucket_take(look, v, l);
}

static void volume_take(struct top_look *look, const struct line *l, const char *what)
{
	if (*label(l, "op"))
		passed_take(look, l, what);
	else if (strcmp(what, "health") == 0)
		health_take(look, l);
	else if (strcmp(what, "in_flight") == 0)
		volume_of(look, label(l, "volume"))->in_flight = l->number;
	else if (strcmp(what, "size_bytes") == 0)
		volume_of(look, label(l, "volume"));
}

/* Both metrics have the copies of a volume in one order, and membership comes first. */
static void copy_take(struct top_look *look, const struct line *l, const char *what)
{
	struct top_volume *v = volume_of(look, label(l, "volume"));
	if (strcmp(what, "member") == 0) {
		v->members |= (uint32_t)(l->number > 0) << (v->copies++ % 32);
	} else if (strcmp(what, "answers") == 0) {
		v->copies_good += l->number > 0 && v->members >> (v->asked % 32) & 1;
		v->asked++;
	} else if (strcmp(what, "fill_done_bytes") == 0) {
		v->fill_done += l->number;
	} else if (strcmp(what, "fill_size_bytes") == 0) {
		v->fill_size += l->number;
	}
}

static void mirror_take(struct top_look *look, const struct line *l, const char *what)
{
	struct top_volume *v = volume_of(look, label(l, "volume"));
	if (strcmp(what, "serves") == 0)
		v->waits = l->number == 0;
	else if (strcmp(what, "held_requests") == 0)
		v->held = l->number;
}

static void pool_take(struct top_look *look, const struct line *l, const char *what)
{
	if (strcmp(what, "health") == 0) /* of all nodes */
		return;
	struct top_pool *p = pool_of(look, label(l, "pool"));
	if (strcmp(what, "up") == 0)
		p->is_up = l->number > 0;
	else if (strcmp(what, "free_bytes") == 0)
		p->free = l->number;
	else if (strcmp(what, "size_bytes") == 0)
		p->size = l->number;
}

static void process_take(struct top_look *look, const struct line *l, const char *what)
{
	if (strcmp(what, "cpu_seconds_total") == 0)
		look->cpu_seconds = l->number;
	else if (strcmp(what, "resident_memory_bytes") == 0)
		look->resident = l->number;
}

static void metrics_take(struct top_look *look, const char *text)
{
	static const struct {
		const char *prefix;
		void (*take)(struct top_look *look, const struct line *l, const char *what);
	} rooms[] = {{"oxbow_volume_", volume_take},
		     {"oxbow_copy_", copy_take},
		     {"oxbow_mirror_", mirror_take},
		     {"oxbow_pool_", pool_take},
		     {"process_", process_take}};
	struct line l;
	while (*text) {
		if (!line_take(&text, &l))
			continue;
		for (size_t i = 0; i < ARRAY_COUNT(rooms); i++) {
			size_t len = strlen(rooms[i].prefix);
			if (strncmp(l.name, rooms[i].prefix, len) == 0)
				rooms[i].take(look, &l, l.name + len);
		}
	}
}

/* ---- since the last look ------------------------------------------------------------------------------------------------------------ */

/* A counter that is smaller than it was began anew with the daemon. */
static double grown(double now, double before)
{
	return now >= before ? now - before : now;
}

/* Within its bucket the value is taken to lie as if values were spread evenly. */
static double quantile(const struct top_look *look, const double *below, double share)
{
	double total = look->bound_count ? below[look->bound_count - 1] : 0, under = 0, bound = 0;
	for (unsigned i = 0; i < look->bound_count && total > 0; i++) {
		if (below[i] >= share * total) {
			bool is_last = i + 1 == look->bound_count; /* without a bound */
			return is_last ? bound
				       : bound + (look->bounds[i] - bound) * (share * total - under) /
							 (below[i] - under);
		}
		under = below[i];
		bound = look->bounds[i];
	}
	return 0;
}

static void rates_set(const struct top_look *look, struct top_volume *v, const struct top_volume *b,
		      double seconds)
{
	double below[TOP_BUCKETS_MAX];
	for (int d = 0; d < TOP_DIRECTIONS; d++) {
		double ops = grown(v->ops[d], b->ops[d]);
		v->ops_s[d] = ops / seconds;
		v->bytes_s[d] = grown(v->bytes[d], b->bytes[d]) / seconds;
		v->latency[d] = ops > 0 ? grown(v->seconds[d], b->seconds[d]) / ops : 0;
	}
	for (unsigned i = 0; i < look->bound_count; i++)
		below[i] = grown(v->below[i], b->below[i]);
	v->latency_99 = quantile(look, below, 0.99);
}

static void compare(struct top_look *look, const struct top_look *before)
{
	static const struct top_volume nothing;
	double seconds = look->at_s - before->at_s;
	size_t at = 0;
	if (seconds <= 0)
		return;
	look->cpu_share = grown(look->cpu_seconds, before->cpu_seconds) / seconds;
	for (size_t i = 0; i < look->volume_count; i++) {
		const struct top_volume *b = &nothing;
		for (size_t k = 0; k < before->volume_count && b == &nothing; k++) {
			size_t one = (at + k) % before->volume_count;
			if (strcmp(before->volumes[one].name, look->volumes[i].name) == 0 &&
			    before->volumes[one].is_elsewhere == look->volumes[i].is_elsewhere) {
				b = &before->volumes[one];
				at = one;
			}
		}
		rates_set(look, &look->volumes[i], b, seconds);
	}
}

/* ---- a look ------------------------------------------------------------------------------------------------------------------------------ */

static void reasons_take(struct client *client, struct top_look *look)
{
	struct answer a;
	client_call(client, "GET", "/v1/ready", NULL, CLIENT_ONCE, &a);
	const struct js *reasons = js_get(a.body, "reasons");
	look->is_ready = a.status == 200;
	for (size_t i = 0; i < js_length(reasons); i++) {
		const struct js *r = js_at(reasons, i);
		const char *pool = js_path_text(r, "pool");
		text_printf(&look->reasons, "%s%s%s%s\n", *pool ? "pool " : "", pool, *pool ? ": " : "",
			    js_path_text(r, "message"));
	}
	answer_free(&a);
}

static void node_take(struct client *client, struct top_look *look)
{
	struct answer a;
	client_call(client, "GET", "/v1/health/report?volumes=none", NULL, CLIENT_ONCE, &a);
	snprintf(look->node, sizeof(look->node), "%s", js_path_text(a.body, "node"));
	answer_free(&a);
}

/* A node's metrics count only the replicas of the volumes that it serves. */
static void other_replicas_take(struct client *client, struct top_look *look)
{
	struct answer a;
	bool is_needed = false;
	for (size_t i = 0; i < look->volume_count; i++)
		is_needed |= look->volumes[i].is_elsewhere && !strchr(look->volumes[i].name, '/');
	if (!is_needed)
		return;
	a = volumes_get(client, "", "name,pool,status.wanted,status.in_sync", CLIENT_ONCE);
	const struct js *list = js_get(a.body, "volumes");
	struct js *status_by_name = js_object();
	for (size_t i = 0; i < js_length(list); i++) {
		const struct js *volume = js_at(list, i);
		if (!*js_path_text(volume, "pool") && js_get(volume, "status"))
			js_set_also(status_by_name, js_path_text(volume, "name"), js_get(volume, "status"));
	}
	for (struct top_volume *v = look->volumes; v < look->volumes + look->volume_count; v++) {
		const struct js *status = js_get(status_by_name, v->name);
		if (status && !v->copies && strcmp(v->health, "unknown") != 0) {
			v->copies = (unsigned)js_path_u64(status, "wanted");
			v->copies_good = (unsigned)js_path_u64(status, "in_sync");
		}
	}
	js_free(status_by_name);
	answer_free(&a);
}

int top_look_take(struct client *client, const struct top_look *before, struct top_look *out, char why[256])
{
	struct answer a;
	struct timespec now;
	client_call(client, "GET", "/metrics", NULL, CLIENT_ONCE, &a);
	clock_gettime(CLOCK_MONOTONIC, &now);
	const int status = a.status;
	const bool is_there = status == 200;
	*out = (struct top_look){.at_s = (double)now.tv_sec + (double)now.tv_nsec / 1e9};
	snprintf(why, 256, "%s", status ? js_path_text(a.body, "message") : a.why);
	if (is_there) {
		node_take(client, out);
		metrics_take(out, text_get(&a.raw));
		other_replicas_take(client, out);
		reasons_take(client, out);
	}
	if (is_there && before)
		compare(out, before);
	answer_free(&a);
	return status;
}

void top_look_free(struct top_look *look)
{
	free(look->volumes);
	free(look->pools);
	text_free(&look->reasons);
	*look = (struct top_look){0};
}
