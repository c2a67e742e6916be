/* oxbowd_curl.h: one request through libcurl, on a thread of its own: a server that hangs must not hold the workers that the metastore uses. */
#ifndef OXBOW_DAEMON_OXBOWD_CURL_H
#define OXBOW_DAEMON_OXBOWD_CURL_H

#include <curl/curl.h>

/* Suspends while `perform` runs there with a new handle. It does not run if memory or threads are short.
 * `ca` is PEM text that replaces the system's CAs, or "". The caller bounds how many requests there are. */
void curl_thread_run(const char *ca, void (*perform)(CURL *curl, void *arg), void *arg);

#endif
