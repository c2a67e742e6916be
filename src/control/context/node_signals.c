/* node_signals.c: what holds back readiness, and how a folder wakes the fibers of those above it. See context.h. */
#include "control/context/context.h"

#include "base/text.h"
#include "control/context/node_impl.h"

#include <stdarg.h>
#include <stdio.h>

void node_ready_check(struct node *n)
{
	waitq_wake_all(&n->signals->ready_changed);
}

static struct node_hold *hold_find(struct node *n, const char *name)
{
	struct node_hold *h;
	list_for_each (h, &n->signals->holds, link) {
		if (strcmp(h->name, name) == 0)
			return h;
	}
	return NULL;
}

void condition_fill(struct node *n, struct node_condition *c, const char *reason, const char *message,
		    const char *hint)
{
	bool is_new = !c->reason || strcmp(c->reason, reason) != 0;
	c->reason = reason;
	text_utf8(c->message, sizeof(c->message), message);
	text_utf8(c->hint, sizeof(c->hint), hint);
	c->command_at = 0;
	if (is_new)
		c->since_wall_ns = rt_wall_ns(n->options.rt);
}

void condition_advise(struct node_condition *c, const char *advice, const char *command_format, ...)
{
	va_list args;
	const size_t at = (size_t)snprintf(c->hint, sizeof(c->hint), "%s: ", advice);
	assert(at < sizeof(c->hint));
	va_start(args, command_format);
	const size_t length = (size_t)vsnprintf(c->hint + at, sizeof(c->hint) - at, command_format, args);
	va_end(args);
	c->command_at = at + length < sizeof(c->hint) ? at : 0;
	if (!c->command_at)
		c->hint[0] = '\0';
}

void node_hold(struct node *n, const char *name, const char *reason, const char *message, const char *hint)
{
	struct node_hold *h = hold_find(n, name);
	if (!h) {
		h = mem_zalloc(sizeof(*h));
		snprintf(h->name, sizeof(h->name), "%s", name);
		list_add_tail(&n->signals->holds, &h->link);
	}
	condition_fill(n, &h->condition, reason, message, hint);
}

void node_release(struct node *n, const char *name)
{
	struct node_hold *h = hold_find(n, name);
	if (h)
		list_del(&h->link);
	free(h);
	node_ready_check(n);
}

void node_volumes_changed(struct node *n)
{
	const struct node_platform *platform = &n->options.platform;
	n->signals->volume_changes++;
	n->signals->local_changes++;
	if (platform->volumes_changed)
		platform->volumes_changed(platform->ctx);
	waitq_wake_all(&n->signals->register_kick); /* whether a pool has any is on record */
}

void node_register_kick(struct node *n)
{
	n->signals->local_changes++;
	n->signals->register_kicks++;
	waitq_wake_all(&n->signals->register_kick);
	reaper_kick(n);
}

void reaper_kick(struct node *n)
{
	n->signals->reap_kicks++;
	waitq_wake_all(&n->signals->reap_changed);
}

void node_volume_grown(struct node *n, const struct uuid *volume_id)
{
	if (n->signals->volume_grown)
		n->signals->volume_grown(n, volume_id);
}

void node_audit_set(struct node *n, node_audit_fn *fn, void *ctx)
{
	n->signals->audit = fn;
	n->signals->audit_ctx = ctx;
}
