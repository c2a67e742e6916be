/* give_way.c: see give_way.h. */
#include "csi_server/give_way.h"

#include "base/log.h"
#include "client/oxbow_client.h"
#include "control/csi/csi.h"
#include "csi_server/csi_process.h"
#include "csi_server/freezer.h"
#include "csi_server/shares.h"

#include <pthread.h>
#include <stdatomic.h>
#include <unistd.h>

#define ASK_LIMIT_MS 5000

static bool is_unconditional;
static atomic_bool serves_kubelet, is_watching;

static void *watch_main(void *daemon)
{
	client_time_limit_set(daemon, ASK_LIMIT_MS);
	for (int64_t due_ms = 0; is_unconditional || !serves_kubelet; sleep(1)) {
		struct answer answer;
		const int64_t asked_ms = csi_now_ms();
		client_call(daemon, "GET", "/v1/ready", NULL, CLIENT_ONCE, &answer);
		const bool is_usable = csi_daemon_is_usable(answer.status, answer.body);
		answer_free(&answer);
		if (is_usable || !due_ms) {
			due_ms = is_usable ? 0 : asked_ms + GIVE_WAY_S * 1000L;
		} else if (csi_now_ms() >= due_ms) {
			LOG_ERROR("csi.giving_way",
				  "this node's oxbowd is down; exiting, so that another node's sidecars take "
				  "over",
				  F_STR("daemon", client_socket(daemon)));
			freezer_stop();
			shares_stop();
			_exit(1);
		}
	}
	client_free(daemon);
	return NULL;
}

void give_way_always(void)
{
	is_unconditional = true;
}

void give_way_note_call(const char *path, const char *socket_path)
{
	pthread_t thread;
	if (csi_has_prefix(path, "/csi.v1.Node/"))
		serves_kubelet = true;
	if (!csi_has_prefix(path, "/csi.v1.Controller/") || atomic_exchange(&is_watching, true))
		return;
	struct client *daemon = client_new(socket_path);
	if (pthread_create(&thread, NULL, watch_main, daemon) == 0) {
		pthread_detach(thread);
		return;
	}
	client_free(daemon);
	is_watching = false; /* the next call tries again */
}
