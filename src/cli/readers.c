/* readers.c: see readers.h. */
#include "readers.h"

#include <pthread.h>
#include <signal.h>
#include <unistd.h>

#define REPORT_EVERY_S	5
#define REPORT_LIMIT_MS 2000
#define TEXT_SIZE	300 /* the API takes a little more */

static struct {
	pthread_mutex_t lock; /* so that no report overtakes the last */
	struct client *client;
	char *target;
	struct js *body; /* NULL: it has not begun, or has ended */
} reader = {PTHREAD_MUTEX_INITIALIZER};

static void report(bool is_last)
{
	struct answer a;
	pthread_mutex_lock(&reader.lock);
	if (reader.body) {
		client_call(reader.client, is_last ? "DELETE" : "PUT", reader.target,
			    is_last ? NULL : reader.body, CLIENT_ONCE, &a);
		answer_free(&a);
	}
	if (is_last) {
		js_free(reader.body);
		reader.body = NULL;
	}
	pthread_mutex_unlock(&reader.lock);
}

static void *report_main(void *arg)
{
	sigset_t all;
	sigfillset(&all);
	pthread_sigmask(SIG_BLOCK, &all, NULL);
	for (;;) {
		sleep(REPORT_EVERY_S);
		report(false);
	}
	return arg;
}

void reader_begin(const struct cli *cli, const struct js *described, const char *place)
{
	char id[UUID_TEXT_LEN + 1], host[TEXT_SIZE] = "", text[TEXT_SIZE];
	char *reference =
		mem_printf("%s@%s", js_path_text(described, "volume"), js_path_text(described, "name"));
	struct js *body = js_object();
	pthread_t thread;
	gethostname(host, sizeof(host) - 1);
	text_utf8(text, sizeof(text), place);
	js_set_text(body, "volume_id", js_path_text(described, "volume_id"));
	js_set_text(body, "image_id", js_path_text(described, "id"));
	if (*js_path_text(described, "target"))
		js_set_text(body, "target", js_path_text(described, "target"));
	js_set_text(body, "reference", reference);
	js_set_text(body, "host", host);
	js_set_text(body, "place", terminal_line(text));
	free(reference);

	pthread_mutex_lock(&reader.lock);
	reader.client = client_new(client_socket(cli->client));
	client_time_limit_set(reader.client, REPORT_LIMIT_MS);
	reader.target = target_of("/v1/readers/", new_id(id), "");
	reader.body = body;
	pthread_mutex_unlock(&reader.lock);
	report(false);
	if (pthread_create(&thread, NULL, report_main, NULL) == 0)
		pthread_detach(thread);
}

void reader_end(void)
{
	report(true);
}
