/*
 * node_attached.c: which volumes clients have, remembered over a restart, a kill as well as an upgrade. Until a client is back nobody has its volume open, and whoever deletes it just then takes
 * the disk from under a mounted file system. So the volumes that are open are kept in a file beside the list of pools, a uuid a line. After a start these
 * are not deleted until somebody has opened them again, another node has become their primary, or daemons have run for GRACE_NS. A line "left SECONDS"
 * after a uuid says how much of that remains, so that restarts do not renew it.
 *
 * The file is written by a fiber of its own when the set has changed, at most every REST_NS: opening waits for nothing, and a client that came in the last
 * moment before the kill may be missing. What is not understood in it is passed over, and costs no more than this protection.
 */
#include "control/access/access.h"

#include "base/log.h"
#include "base/text.h"
#include "control/context/node_impl.h"

#define GRACE_NS     (60 * NS_PER_S)
#define REST_NS	     (50 * NS_PER_MS)
#define LOOK_NS	     NS_PER_S /* while a client is awaited */
#define ATTACHED_MAX 16384u   /* those beyond it are not remembered */
#define LEFT	     "left "

struct awaited {
	struct uuid id;
	uint64_t until_ns;
};

static struct awaited *awaited_find(const struct node_attached *a, const struct uuid *id)
{
	for (size_t i = 0; i < a->awaited_count; i++)
		if (uuid_equal(&a->awaited[i].id, id))
			return &a->awaited[i];
	return NULL;
}

/* 0: its client will not come back here. */
static unsigned seconds_left(const struct node *n, const struct awaited *v)
{
	const struct fact_volume *f = facts_volume(&n->meta->facts, &v->id);
	const uint64_t now_ns = rt_now_ns(n->options.rt);
	if (now_ns >= v->until_ns || (f && !uuid_equal(&f->home_id, &n->id)))
		return 0;
	return (unsigned)u64_div_up(v->until_ns - now_ns, NS_PER_S);
}

/* Who comes back has it open, and that is protection enough. */
static void volume_heard(void *ctx, const struct uuid *volume_id)
{
	struct node_attached *a = &((struct node *)ctx)->access->attached;
	struct awaited *v = awaited_find(a, volume_id);
	if (v)
		*v = a->awaited[--a->awaited_count];
	a->changes++;
	waitq_wake_all(&a->changed);
}

/* ---- the file ------------------------------------------------------------------------------------------------------------ */

static int id_order(const void *a, const void *b)
{
	return memcmp(a, b, sizeof(struct uuid));
}

static void open_push(void *ctx, const struct uuid *volume_id)
{
	id_push(ctx, volume_id);
}

/* The open ones in order, and each once: the same set is the same text. To be free()d. */
static char *attached_text(const struct node *n)
{
	struct id_list all = {0};
	struct text text = {0};
	char line[UUID_TEXT_LEN + 1];
	engines_open_walk(n->options.engines, open_push, &all);
	if (all.count)
		qsort(all.ids, all.count, sizeof(*all.ids), id_order);
	for (size_t i = 0, lines = 0; i < all.count && lines < ATTACHED_MAX; i++) {
		if (i && uuid_equal(&all.ids[i], &all.ids[i - 1]))
			continue;
		text_printf(&text, "%s\n", uuid_format(&all.ids[i], line));
		lines++;
	}
	for (size_t i = 0; i < n->access->attached.awaited_count; i++) {
		const struct awaited *v = &n->access->attached.awaited[i];
		text_printf(&text, "%s\n" LEFT "%u\n", uuid_format(&v->id, line), seconds_left(n, v));
	}
	char *out = mem_strdup(text_get(&text));
	text_free(&text);
	free(all.ids);
	return out;
}

static void attached_load(struct node *n)
{
	struct node_attached *a = &n->access->attached;
	const uint64_t now_ns = rt_now_ns(n->options.rt);
	char *text = NULL, *rest = NULL;
	struct uuid id;
	if (n->options.platform.attached_load(n->options.platform.ctx, &text) != 0)
		return;
	a->awaited = mem_alloc((strlen(text) / UUID_TEXT_LEN + 1) * sizeof(*a->awaited));
	for (char *line = strtok_r(text, "\n", &rest); line && a->awaited_count < ATTACHED_MAX;
	     line = strtok_r(NULL, "\n", &rest)) {
		if (uuid_parse(line, &id) == 0)
			a->awaited[a->awaited_count++] = (struct awaited){id, now_ns + GRACE_NS};
		else if (a->awaited_count && strncmp(line, LEFT, strlen(LEFT)) == 0)
			a->awaited[a->awaited_count - 1].until_ns =
				now_ns +
				u64_min(strtoul(line + strlen(LEFT), NULL, 10), GRACE_NS / NS_PER_S) *
					NS_PER_S;
	}
	free(text);
}

/* If it is another set than `saved`, which is freed then; returns what is saved now. */
static char *attached_save(struct node *n, char *saved)
{
	char *text = attached_text(n);
	if (strcmp(text, saved) == 0) {
		free(text);
		return saved;
	}
	int err = n->options.platform.attached_save(n->options.platform.ctx, text);
	if (err)
		LOG_WARN("node.attached_unsaved",
			 "cannot save the list of volumes in use: after a crash, they would not be protected "
			 "from deletion",
			 F_ERR(err));
	free(saved);
	return text;
}

/* ---- the fiber ------------------------------------------------------------------------------------------------------------- */

/* Until something was opened or closed since, or it is time to look at those who have not come back. */
static void change_wait(struct node_attached *a, uint64_t seen, uint64_t look_ns)
{
	while (a->changes == seen) {
		if (!a->awaited_count)
			waitq_wait(&a->changed);
		else if (!waitq_wait_until(&a->changed, look_ns))
			return;
	}
}

static void attached_main(void *arg)
{
	struct node *n = arg;
	struct node_attached *a = &n->access->attached;
	char *saved = attached_text(n);
	while (!n->meta->leaving) {
		uint64_t seen = a->changes;
		for (size_t i = a->awaited_count; i-- > 0;)
			if (!seconds_left(n, &a->awaited[i]))
				a->awaited[i] = a->awaited[--a->awaited_count];
		saved = attached_save(n, saved);
		fiber_sleep(REST_NS); /* a thousand who connect at once are few looks, and few writes */
		change_wait(a, seen, rt_now_ns(n->options.rt) + LOOK_NS);
	}
	free(saved);
	group_done(&n->keepers);
}

void node_attached_start(struct node *n)
{
	if (!n->options.platform.attached_load)
		return;
	attached_load(n);
	engines_watch(n->options.engines, volume_heard, n);
	group_add(&n->keepers, 1);
	fiber_spawn(n->options.rt, "attached", attached_main, n);
}

void node_attached_stop(struct node *n)
{
	engines_watch(n->options.engines, NULL, NULL);
	n->access->attached.changes++;
	waitq_wake_all(&n->access->attached.changed);
}

int attached_check(struct node *n, const struct uuid *volume_id, const char *name, struct node_why *why)
{
	int err = attachment_wanted_check(n, volume_id, name, why);
	if (!err)
		err = lease_held_check(n, volume_id, name, why);
	if (err)
		return err;
	const struct awaited *v = awaited_find(&n->access->attached, volume_id);
	const unsigned left_s = v ? seconds_left(n, v) : 0;
	if (!left_s)
		return 0;
	why_set(why, OXE_BUSY,
		"volume \"%s\" was in use when the daemon stopped, and its client may reconnect", name);
	why_hint(why, "let the client reconnect and then disconnect it; if it is gone, try again in %u s",
		 left_s);
	return OXE_BUSY;
}
