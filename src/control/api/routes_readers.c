/* routes_readers.c: see routes_readers.h. */
#include "control/api/routes_readers.h"

#include "control/record/document.h"

#define READERS_MAX 256u	    /* of one node; then the one that reported longest ago goes */
#define READER_NS   (20 * NS_PER_S) /* four reports */
#define LIST_NS	    (2 * NS_PER_S)  /* a deletion does not wait longer for a node */

struct readers {
	struct reader {
		struct uuid id;
		uint64_t until_ns;
		struct js *shown;
	} of[READERS_MAX];
};

struct readers *readers_new(void)
{
	return mem_zalloc(sizeof(struct readers));
}

void readers_free(struct readers *rs)
{
	for (size_t i = 0; i < READERS_MAX; i++)
		js_free(rs->of[i].shown);
	free(rs);
}

/* Takes `shown`; NULL ends the report. */
static int reader_set(struct call *c, struct js *shown)
{
	struct reader *all = c->api->readers->of, *found = NULL, *oldest = all;
	struct uuid id;
	if (uuid_parse(param(c, 0), &id) != 0) {
		js_free(shown);
		return why_set(&c->why, OXE_INVAL, "a reader must be specified by a UUID");
	}
	for (struct reader *r = all; r < all + READERS_MAX; r++) {
		found = uuid_equal(&r->id, &id) ? r : found;
		oldest = r->until_ns < oldest->until_ns ? r : oldest;
	}
	if (found || shown) {
		struct reader *r = found ?: oldest;
		js_free(r->shown);
		*r = (struct reader){id, shown ? rt_now_ns(node_rt(c->api->node)) + READER_NS : 0, shown};
	}
	return result_none(c, 0);
}

int reader_put(struct call *c)
{
	struct js *o = js_object();
	js_set_uuid(o, "volume_id", &arg(c, "volume_id")->uuid);
	js_set_uuid(o, "image_id", &arg(c, "image_id")->uuid);
	js_set_text(o, "target", arg_text_or_null(c, "target"));
	js_set_text(o, "reference", arg_text(c, "reference"));
	js_set_text(o, "host", arg_text(c, "host"));
	js_set_text(o, "place", arg_text(c, "place"));
	return reader_set(c, o);
}

int reader_delete(struct call *c)
{
	return reader_set(c, NULL);
}

static struct js *readers_gather(struct call *c, bool asks_others)
{
	char here[NODE_NAME_SIZE];
	const uint64_t now_ns = rt_now_ns(node_rt(c->api->node));
	const struct reader *all = c->api->readers->of;
	struct js *list = js_array();
	for (const struct reader *r = all; r < all + READERS_MAX; r++)
		if (now_ns < r->until_ns)
			js_push(list, js_copy(r->shown));
	struct elsewhere *others = elsewhere_all(c->api->node, here);
	others->deadline_ns = now_ns + LIST_NS;
	if (asks_others)
		elsewhere_fetch(c->api, c->request->caller, others, "/v1/readers", 0);
	for (uint32_t i = 0; i < others->count; i++)
		js_push_all(list, js_get(others->of[i].answer, "readers"));
	elsewhere_free(others);
	return list;
}

int readers_list(struct call *c)
{
	result_list(c, "readers", readers_gather(c, !c->request->is_passed_on));
	return 0;
}

int readers_refuse(struct call *c, const char *field, const struct uuid *ids, size_t count,
		   const char *target)
{
	if (arg_bool(c, "force"))
		return 0;
	struct js *list = readers_gather(c, true);
	int err = 0;
	for (size_t i = 0; i < js_length(list); i++) {
		const struct js *r = js_at(list, i);
		const struct uuid id = document_uuid(r, field);
		for (size_t k = 0; k < count && !err; k++) {
			if (!uuid_equal(&id, &ids[k]) || strcmp(document_text(r, "target"), target) != 0)
				continue;
			err = why_set(&c->why, OXE_BUSY, "%s %.130s is open on host %.64s, at %.200s",
				      *target ? "backup" : "snapshot", document_text(r, "reference"),
				      document_text(r, "host"), document_text(r, "place"));
			why_hint(&c->why, "unmount it there, or add --force to make its reads fail");
		}
	}
	js_free(list);
	return err;
}
