/* routes_console.h: the routes that were made for the web console. Any other client may use them too. */
#ifndef OXBOW_CONTROL_API_CONSOLE_ROUTES_CONSOLE_H
#define OXBOW_CONTROL_API_CONSOLE_ROUTES_CONSOLE_H

#include "control/api/route.h"

/* sessions.c */
int login_links_create(struct call *c);
int session_get(struct call *c);
int session_create(struct call *c);
int session_delete(struct call *c);
/* Starts a session for a user whom single sign-on has vouched for, as the call's result. Suspends. */
OX_CHECKED int session_of_user(struct call *c, const struct api_caller *user);
bool caller_has_login_link(const struct api *api, const struct api_caller *caller);
bool caller_has_session(const struct api *api, const struct api_caller *caller);

/* history.c */
int history_get(struct call *c);
/* The bytes a day by which one of this node's pools grows, if that is steady and will soon take `left_bytes`; else 0. `h` may be NULL. */
uint64_t history_pool_fills_up(const struct history *h, const struct uuid *pool_id, uint64_t left_bytes);

/* past.c */
int cluster_history_get(struct call *c);

/* what_if.c */
int node_what_if_get(struct call *c);

/* support.c */
int support_get(struct call *c);

#endif
