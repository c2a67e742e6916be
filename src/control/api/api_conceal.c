/*
 * api_conceal.c: the one place that decides what a caller may see of a reply. No route does that itself.
 *
 * What admits a host (base/host_mask.h) is hidden from every caller, unless this file says otherwise. So a new role or route starts closed.
 * Passwords and keys are in no reply but the one that makes them. tests/api/secrets_test.py tries every route with every role.
 */
#include "control/api/route.h"

#include "base/host_mask.h"

/* These roles reach the data of every volume anyway. Without a caller, the call comes from within the daemon. */
static bool sees_hosts(const struct api_caller *caller)
{
	return !caller || caller->role == API_OPERATE || caller->role == API_ADMIN;
}

/* They are kept for long and copied around, and may have been stored unmasked. */
static bool is_log(const struct route *route)
{
	return route->fn == events_get || route->fn == audit_get;
}

/* The member of a reply that is the caller's own; NULL: none is. */
static const char *own_member(const struct route *route)
{
	return route->fn == volume_lease_post ? "token" : NULL;
}

void reply_conceal(const struct call *c, struct api_reply *reply)
{
	/* The node that the caller has asked does it, whichever node has made the reply. */
	if (c->request->is_passed_on || (sees_hosts(c->request->caller) && !is_log(c->route)))
		return;
	const char *member = own_member(c->route);
	struct js *whole = member && reply->body ? js_load(reply->body, reply->body_len_bytes) : NULL;
	host_mask(reply->body, reply->body_len_bytes);
	struct js *masked =
		whole && js_get(whole, member) ? js_load(reply->body, reply->body_len_bytes) : NULL;
	if (masked) {
		js_set_text(masked, member, js_text(js_get(whole, member)));
		free(reply->body);
		reply->body = js_print(masked, false);
		reply->body_len_bytes = strlen(reply->body);
	}
	js_free(masked);
	js_free(whole);
}
