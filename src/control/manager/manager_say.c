/* manager_say.c: what the manager decided, and what keeps it from deciding, in words: each names who is meant, and says what a person can do. */
#include "control/manager/manager_impl.h"

#include <stdarg.h>
#include <stdio.h>

OX_PRINTF(4, 5)
static bool say(struct node_condition *c, const char *reason, const char *hint, const char *format, ...)
{
	va_list args;
	*c = (struct node_condition){.reason = reason};
	snprintf(c->hint, sizeof(c->hint), "%s", hint);
	va_start(args, format);
	vsnprintf(c->message, sizeof(c->message), format, args);
	va_end(args);
	return true;
}

static const char *pool_call(const struct facts *facts, const struct uuid *id, char text[UUID_TEXT_LEN + 1])
{
	const struct fact_pool *pool = facts_pool(facts, id);
	return pool ? pool->name : uuid_format(id, text);
}

/* ---- conditions ---------------------------------------------------------------------------------------------------------------- */

static bool say_home(const struct node *n, const struct fact_volume *v, const struct manager_facts *f,
		     const struct manager_step *step, struct node_condition *out)
{
	char home[NODE_NAME_SIZE], next[NODE_NAME_SIZE];
	node_call(n, &v->home_id, home);
	if (step->cause == CAUSE_HOME_ALONE)
		return say(
			out, "HomeLost",
			"bring that node back, or one with a copy: the volume goes on by itself, nothing is "
			"lost "
			"meanwhile",
			"node %s, which serves it, gives no sign of life, and no node that does has a copy "
			"that is up to date",
			home);
	node_call(n, &f->copies[step->copy].node_id, next);
	return say(
		out, "HomeSilent", "",
		"node %s, which serves it, gives no sign of life; if that does not change, node %s serves it "
		"in %llu s",
		home, next, (unsigned long long)((step->until_ns - f->now_ns) / NS_PER_S + 1));
}

bool manager_say(const struct node *n, const struct picture *p, const struct fact_volume *v,
		 const struct manager_facts *f, const struct manager_step *step, struct node_condition *out)
{
	char text[UUID_TEXT_LEN + 1], home[NODE_NAME_SIZE], hint[240];
	if (step->todo != MANAGER_WAIT && step->todo != MANAGER_REST)
		return false;
	switch (step->cause) {
	case CAUSE_HOME_ALONE:
	case CAUSE_HOME_SILENT:
		return say_home(n, v, f, step, out);
	case CAUSE_BY_HAND:
		snprintf(
			hint, sizeof(hint),
			"'oxbow copy add' and 'oxbow copy forget', or leave it to the manager: 'oxbow volume "
			"set %s --replicas N'",
			v->name);
		return say(out, "CopyToBeMoved", hint,
			   "its copy in pool %s is to go from there, and its copies are placed by hand",
			   pool_call(p->facts, &f->copies[step->copy].pool_id, text));
	case CAUSE_QUEUED:
		return say(out, "FillQueued", "",
			   "it is to be given a copy, and waits for %u other volumes that are", p->filling);
	case CAUSE_NO_SOURCE:
		return say(out, "NoSource", "bring one of them back: 'oxbow volume show' names them",
			   "it is to be given a copy, and all that are up to date are away");
	case CAUSE_NOT_LOCAL:
		return say(out, "NotLocal", "add a pool there, or move the volume: 'oxbow volume move'",
			   "no pool of node %s, which serves it, can take the copy that is wanted there",
			   node_call(n, &v->home_id, home));
	default:
		return false;
	}
}

/* ---- where a copy cannot be ------------------------------------------------------------------------------------------------------ */

static size_t add(char *text, size_t size_bytes, size_t used, uint32_t count, const char *one,
		  const char *many)
{
	if (!count || used >= size_bytes)
		return used;
	int n = snprintf(text + used, size_bytes - used, "%s%u %s", used ? ", " : "", count,
			 count == 1 ? one : many);
	return used + (size_t)(n > 0 ? n : 0);
}

void placement_tally_text(const struct placement_tally *t, const struct volume_wish *wish, char *text,
			  size_t size_bytes)
{
	char lacks[TAGS_SIZE + 32], lack[TAGS_SIZE + 32];
	size_t used = 0;
	snprintf(lacks, sizeof(lacks), "lacks a tag (%s)", wish->tags);
	snprintf(lack, sizeof(lack), "lack a tag (%s)", wish->tags);
	snprintf(text, size_bytes, "there is none");
	used = add(text, size_bytes, used, t->near, "has a copy or is too near one",
		   "have copies or are too near them");
	used = add(text, size_bytes, used, t->full, "has no room", "have no room");
	used = add(text, size_bytes, used, t->untagged, lacks, lack);
	used = add(text, size_bytes, used, t->closed, "takes nothing new", "take nothing new");
	add(text, size_bytes, used, t->away, "is away", "are away");
}

void manager_say_nowhere(const struct fact_volume *v, const struct placement_tally *tally,
			 struct node_condition *out)
{
	char why[240], hint[240];
	placement_tally_text(tally, &v->wish, why, sizeof(why));
	snprintf(hint, sizeof(hint),
		 "add a pool, or ask for less: 'oxbow volume set %s' with other --replicas, --spread or "
		 "--tags",
		 v->name);
	say(out, "NoPool", hint, "no pool can take the next of its %u copies: of %u pools, %s",
	    v->wish.replicas, tally->pools, why);
}

/* ---- what was done --------------------------------------------------------------------------------------------------------------- */

/* Around the names of what there is now and, if `after` is not NULL, of what there was. */
static const struct deed_words {
	const char *before, *between, *after;
} words[DEED_KINDS] = {
	[DEED_HOME_ASKED] = {"node ", " serves it in place of ", ": a person asked for that"},
	[DEED_HOME_SILENT] = {"node ", " serves it in place of ", ", which gave no sign of life"},
	[DEED_HOME_DRAINED] = {"node ", " serves it in place of ", ", which is being drained"},
	[DEED_COPY_MISSING] = {"a copy in pool ", ": there were fewer than wanted", NULL},
	[DEED_COPY_MOVED] = {"a copy in pool ", " in place of the one in pool ",
			     ", which is to go or is gone"},
	[DEED_COPY_LOCAL] = {"a copy in pool ", ", on the node that serves it", NULL},
	[DEED_COPY_ASKED] = {"a copy in pool ", " in place of the one in pool ", ": a person asked for that"},
	[DEED_COPY_SURPLUS] = {"the copy in pool ", " is given up: there are enough without it", NULL},
};

static void deed_text(const struct node *n, const struct fact_deed *d, char *text, size_t size_bytes)
{
	char to_text[NODE_NAME_SIZE], from_text[NODE_NAME_SIZE];
	const struct deed_words *w = &words[d->kind];
	bool is_home = d->kind <= DEED_HOME_DRAINED;
	const char *to = is_home ? node_call(n, &d->id, to_text) : pool_call(node_facts(n), &d->id, to_text);
	const char *from = is_home ? node_call(n, &d->from_id, from_text)
				   : pool_call(node_facts(n), &d->from_id, from_text);
	snprintf(text, size_bytes, "%s%s%s%s%s", w->before, to, w->between, w->after ? from : "",
		 w->after ? w->after : "");
}

void manager_deeds_walk(const struct manager *m, const struct uuid *volume_id,
			void (*fn)(void *ctx, uint64_t wall_ns, const char *text), void *ctx)
{
	char text[480];
	const struct facts *facts = node_facts(m->node);
	const struct fact_volume *v = facts ? facts_volume(facts, volume_id) : NULL;
	for (uint32_t i = 0; v && i < v->deed_count; i++) {
		deed_text(m->node, &v->deeds[i], text, sizeof(text));
		fn(ctx, v->deeds[i].wall_ns, text);
	}
}
