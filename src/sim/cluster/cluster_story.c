/*
 * cluster_story.c: what happened to each node, for whoever reads a seed that failed.
 *
 * Everything that is logged is kept, the last STORY_KEPT lines of it: what nodes say about themselves, and what the director, the minder and the
 * judge do to them, who log it like anybody else ("world.…"). Each line has a lane a node with how it stood then, and who speaks:
 *
 *          ms  a b c d
 *    5023.117  E | . |   -  world.kill: a process is killed node=b
 *    5023.117  E x . |   a  copy.lost: a copy answers no more pool=b
 *
 *     E  runs an engine      |  its process runs      z  it is paused      x  there is none      .  its machine is off
 *
 * Long names are short here: a pool is the node it is on, an engine is its number, a volume is its index, any other id its first eight digits. Where
 * there is one volume, it is left out.
 */
#include "base/log.h"
#include "sim/cluster/cluster_private.h"

#define STORY_KEPT 1024u
#define FIELDS_MAX 24u
#define VALUE_MAX  12u

struct story_line {
	uint64_t when_ns;
	char lanes[CLUSTER_NODES * 2], speaker, text[360];
};

/* A ring, of the one run there is. */
static struct story_line story[STORY_KEPT];
static uint64_t story_count;

/* ---- short names ---------------------------------------------------------------------------------------------------------- */

static void id_shorten(const struct run *r, const struct uuid *id, char value[static VALUE_MAX])
{
	char text[UUID_TEXT_LEN + 1];
	snprintf(value, VALUE_MAX, "%.8s", uuid_format(id, text));
	for (uint32_t i = 0; i < CLUSTER_NODES; i++)
		if (uuid_equal(id, &r->cluster.nodes[i].pool_id))
			snprintf(value, VALUE_MAX, "%s", r->cluster.nodes[i].name);
	for (uint32_t i = 0; i < r->volume_count; i++)
		if (uuid_equal(id, &r->volumes[i].id))
			snprintf(value, VALUE_MAX, "%u", i);
	for (uint32_t i = 0; i < r->engine_count; i++)
		if (uuid_equal(id, &r->engines[i]->id))
			snprintf(value, VALUE_MAX, "%llu", (unsigned long long)r->engines[i]->number);
}

static void event_format(const struct run *r, const struct log_event *event, char *line, size_t size_bytes)
{
	struct log_field fields[FIELDS_MAX];
	char values[FIELDS_MAX][VALUE_MAX];
	struct log_event e = *event;
	e.fields = fields;
	e.field_count = 0;
	for (size_t i = 0; i < event->field_count && e.field_count < FIELDS_MAX; i++) {
		const struct log_field *f = &event->fields[i];
		bool is_id = f->type == LOG_FIELD_UUID;
		if (is_id && r->volume_count == 1 && uuid_equal(f->uuid, &r->volumes[0].id))
			continue;
		if (is_id)
			id_shorten(r, f->uuid, values[e.field_count]);
		fields[e.field_count] = is_id ? F_STR(f->key, values[e.field_count]) : *f;
		e.field_count++;
	}
	log_format_text(&e, line, size_bytes);
}

/* ---- lanes ---------------------------------------------------------------------------------------------------------------- */

static char lane_of(const struct cluster_node *n)
{
	if (!sim_node_has_power(n->machine))
		return '.';
	if (!n->is_up)
		return 'x';
	if (sim_node_is_paused(n->machine))
		return 'z';
	return runs_an_engine(the_run, n) ? 'E' : '|';
}

/* '-': nobody's code runs; the world itself. */
static char speaker_now(const struct run *r)
{
	for (uint32_t i = 0; rt_current() && i < CLUSTER_NODES; i++)
		if (sim_node_rt(r->cluster.nodes[i].machine) == rt_current())
			return r->cluster.nodes[i].name[0];
	return '-';
}

static void line_tell(const struct story_line *l, cluster_tell_fn *tell)
{
	char line[sizeof(*l) + 40];
	snprintf(line, sizeof(line), "%12.3f  %s  %c  %s", (double)l->when_ns / 1e6, l->lanes, l->speaker,
		 l->text);
	tell(line);
}

static void head_tell(cluster_tell_fn *tell)
{
	tell("          ms  a b c d");
	static_assert(CLUSTER_NODES == 4, "a lane each");
}

/* ---- the story ------------------------------------------------------------------------------------------------------------ */

static void story_add(void *ctx, const struct log_event *event)
{
	struct run *r = ctx;
	struct story_line *l = &story[story_count++ % STORY_KEPT];
	status_event_check(r, event);
	l->when_ns = now_ns(r);
	l->speaker = speaker_now(r);
	memset(l->lanes, ' ', sizeof(l->lanes) - 1);
	for (uint32_t i = 0; i < CLUSTER_NODES; i++)
		l->lanes[2 * i] = lane_of(&r->cluster.nodes[i]);
	event_format(r, event, l->text, sizeof(l->text));
	if (r->tell)
		line_tell(l, r->tell);
}

void story_begin(struct run *r)
{
	story_count = 0;
	log_sink_set(story_add, r, LOG_LEVEL_DEBUG);
	if (r->tell)
		head_tell(r->tell);
}

void story_end(void)
{
	log_sink_set(NULL, NULL, LOG_LEVEL_ERROR);
}

void cluster_story_tell(cluster_tell_fn *tell, uint32_t last_count)
{
	uint64_t count = u64_min(story_count, u64_min(last_count, STORY_KEPT));
	if (!the_run || the_run->tell || !tell || count == 0)
		return;
	head_tell(tell);
	for (uint64_t i = story_count - count; i < story_count; i++)
		line_tell(&story[i % STORY_KEPT], tell);
}
