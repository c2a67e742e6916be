/* support.c: GET /v1/support: the daemon's part of a support bundle, for a client that cannot run `oxbow support` on its host. */
#include "base/host_mask.h"
#include "base/redact.h"
#include "control/api/console/routes_console.h"
#include "control/support_files.h"
#include "rt/bulk.h"

struct bundle_file {
	const char *name;
	struct api_reply reply;
	struct text *bundle;
};

/* On a worker. A file may have many MiB, so each form of it is freed as soon as the next exists. */
static void file_append(void *arg)
{
	struct bundle_file *f = arg;
	struct text clean = {0};
	redact(f->reply.body ? f->reply.body : "", &clean);
	host_mask(clean.data, clean.len_bytes);
	assert(!f->reply.stream);
	api_reply_free(&f->reply);
	struct js *file = js_object();
	js_set_text(file, "name", f->name);
	js_set_text(file, "text", text_get(&clean));
	text_free(&clean);
	char *printed = js_print(file, false);
	js_free(file);
	text_add(f->bundle, printed);
	free(printed);
}

int support_get(struct call *c)
{
	fmutex_lock(&c->api->bundling);
	c->content_type = "application/json";
	text_add(&c->text, "{\"files\":[");
	for (size_t i = 0; i < ARRAY_COUNT(support_files); i++) {
		const struct api_request request = {.caller = c->request->caller,
						    .method = "GET",
						    .target = support_files[i].target,
						    .is_passed_on = c->request->is_passed_on};
		struct bundle_file file = {.name = support_files[i].name, .bundle = &c->text};
		api_handle(c->api, &request, &file.reply);
		text_add(&c->text, i ? "," : "");
		rt_offload_bulk(file_append, &file);
	}
	text_add(&c->text, "]}\n");
	fmutex_unlock(&c->api->bundling);
	return 0;
}
