/* api_repeat.c: changes that are asked for again. See api_repeat.h. */
#include "control/api/api_repeat.h"

struct repeat {
	struct list link;
	char key[REPEAT_KEY_MAX + 1];
	uint8_t digest[DIGEST_BYTES]; /* of what was asked */
	bool is_answered;
	struct waitq answered;
	struct api_reply reply;
};

void repeats_init(struct repeats *r)
{
	list_init(&r->list);
}

static void repeat_forget(struct repeats *r, struct repeat *one)
{
	r->count--;
	r->answer_bytes -= one->reply.body_len_bytes;
	list_del(&one->link);
	api_reply_free(&one->reply);
	free(one);
}

void repeats_free(struct repeats *r)
{
	while (!list_empty(&r->list))
		repeat_forget(r, list_first(&r->list, struct repeat, link));
}

void repeat_digest(const struct api_request *request, uint8_t out[DIGEST_BYTES])
{
	struct text t = {0};
	if (request->first_digest) {
		memcpy(out, request->first_digest, DIGEST_BYTES);
		return;
	}
	text_printf(&t, "%s %s\n", request->method, request->target);
	text_add_bytes(&t, request->body, request->body_len_bytes);
	digest(t.data, t.len_bytes, out);
	text_free(&t);
}

struct uuid repeat_id(const struct api_request *request, const char *name)
{
	uint8_t bytes[DIGEST_BYTES];
	struct text t = {0};
	int path_len_bytes = (int)strcspn(request->target, "?");
	text_printf(&t, "%s\n%s %.*s\n%s", request->request_id, request->method, path_len_bytes,
		    request->target, name);
	digest(t.data, t.len_bytes, bytes);
	text_free(&t);
	return uuid_from_random(bytes);
}

static struct repeat *repeat_find(const struct repeats *r, const char *key)
{
	struct repeat *one;
	list_for_each (one, &r->list, link)
		if (strcmp(one->key, key) == 0)
			return one;
	return NULL;
}

/* The oldest that are answered. */
static void room_make(struct repeats *r)
{
	struct repeat *one, *tmp;
	list_for_each_safe (one, tmp, &r->list, link) {
		if (r->count < REPEATS_MAX && r->answer_bytes <= REPEATS_BYTES_MAX)
			return;
		if (one->is_answered)
			repeat_forget(r, one);
	}
}

static struct repeat *repeat_new(struct repeats *r, const char *key, const uint8_t *asked)
{
	room_make(r);
	struct repeat *one = mem_zalloc(sizeof(*one));
	memcpy(one->key, key, strlen(key));
	memcpy(one->digest, asked, sizeof(one->digest));
	waitq_init(&one->answered);
	list_add_tail(&r->list, &one->link);
	r->count++;
	return one;
}

static void reply_copy(const struct api_reply *from, struct api_reply *to)
{
	*to = *from;
	to->body = NULL;
	if (from->body_len_bytes) {
		to->body = mem_alloc(from->body_len_bytes);
		memcpy(to->body, from->body, from->body_len_bytes);
	}
}

int repeat_begin(struct repeats *r, const struct api_request *request, struct repeat **out,
		 struct api_reply *reply)
{
	uint8_t asked[DIGEST_BYTES];
	const char *key = request->request_id;
	struct repeat *first;
	if (!*key || strlen(key) > REPEAT_KEY_MAX)
		return OXE_INVAL;
	repeat_digest(request, asked);
	while ((first = repeat_find(r, key)) && !first->is_answered) /* it may be gone when we wake */
		waitq_wait(&first->answered);
	if (first && memcmp(first->digest, asked, sizeof(asked)) != 0)
		return OXE_EXISTS;
	*out = first ? NULL : repeat_new(r, key, asked);
	if (first)
		reply_copy(&first->reply, reply);
	return 0;
}

void repeat_end(struct repeats *r, struct repeat *one, const struct api_reply *reply)
{
	one->is_answered = true;
	waitq_wake_all(&one->answered);
	if (reply->status >= 500 || reply->is_secret) {
		repeat_forget(r, one); /* who waits asks for it anew */
		return;
	}
	reply_copy(reply, &one->reply);
	r->answer_bytes += reply->body_len_bytes;
}
