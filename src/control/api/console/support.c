/* support.c: GET /v1/support: the daemon's part of a support bundle, for a client that cannot run `oxbow support` on its host. */
#include "base/redact.h"
#include "control/api/console/routes_console.h"
#include "control/support_files.h"

int support_get(struct call *c)
{
	struct js *files = js_array();
	for (size_t i = 0; i < ARRAY_COUNT(support_files); i++) {
		const struct api_request request = {.caller = c->request->caller,
						    .method = "GET",
						    .target = support_files[i].target,
						    .is_passed_on = c->request->is_passed_on};
		struct api_reply reply;
		struct text clean = {0};
		api_handle(c->api, &request, &reply);
		redact(reply.body ? reply.body : "", &clean);
		struct js *file = js_object();
		js_set_text(file, "name", support_files[i].name);
		js_set_text(file, "text", text_get(&clean));
		js_push(files, file);
		text_free(&clean);
		api_reply_free(&reply);
		turn_take(c->api, &c->shown, API_TURN_OBJECTS);
	}
	result_list(c, "files", files);
	return 0;
}
