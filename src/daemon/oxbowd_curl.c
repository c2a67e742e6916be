/* oxbowd_curl.c: see oxbowd_curl.h. */
#include "oxbowd_curl.h"

#include "oxbowd.h"

#include <pthread.h>
#include <signal.h>

struct curl_thread {
	struct curl_blob ca;
	void (*perform)(CURL *curl, void *arg);
	void *arg;
	struct rt *rt;
	struct rt_group ended;
};

static void thread_end(void *arg)
{
	group_done(arg);
}

static void *thread_main(void *arg)
{
	struct curl_thread *t = arg;
	sigset_t all;
	sigfillset(&all);
	pthread_sigmask(SIG_SETMASK, &all, NULL);
	CURL *curl = curl_global_init(CURL_GLOBAL_DEFAULT) == CURLE_OK ? curl_easy_init() : NULL;
	if (curl) {
		curl_easy_setopt(curl, CURLOPT_USERAGENT, "oxbowd/" OXBOW_VERSION);
		curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
		if (t->ca.len) {
			curl_easy_setopt(curl, CURLOPT_CAINFO_BLOB, &t->ca);
			curl_easy_setopt(curl, CURLOPT_CAPATH, NULL);
		}
		t->perform(curl, t->arg);
	}
	curl_easy_cleanup(curl);
	rt_post(t->rt, thread_end, &t->ended);
	return NULL;
}

void curl_thread_run(const char *ca, void (*perform)(CURL *curl, void *arg), void *arg)
{
	struct curl_thread t = {.ca = {(void *)(uintptr_t)ca, strlen(ca), CURL_BLOB_NOCOPY},
				.perform = perform,
				.arg = arg,
				.rt = rt_current()};
	pthread_t thread;
	group_init(&t.ended);
	group_add(&t.ended, 1);
	if (pthread_create(&thread, NULL, thread_main, &t) != 0)
		return;
	pthread_detach(thread);
	group_wait(&t.ended);
}
