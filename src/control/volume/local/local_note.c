/*
 * local_note.c: the note that holds a local volume's I/O limits and its requests (request.h).
 *
 * They share it because a new kind of note would be a new pool format.
 */
#include "control/volume/local/local.h"

#include "control/context/node_impl.h"
#include "control/record/limits.h"

/* A volume without the note has neither. */
static int note_read(struct node_pool *p, const struct uuid *id, struct engine_limits *limits,
		     struct volume_requests *requests)
{
	char *note = mem_alloc(POOL_NOTE_BYTES_MAX);
	uint32_t len_bytes;
	*limits = (struct engine_limits){0};
	int err = pool_note_get(p->pool, id, POOL_NOTE_LIMITS, note, &len_bytes);
	if (!err)
		err = limits_note_decode(note, len_bytes, limits);
	struct js *o = err ? NULL : js_load(note, len_bytes);
	volume_requests_decode(o, requests);
	js_free(o);
	free(note);
	return err == OXE_NOENT ? 0 : err;
}

static int note_write(struct node_pool *p, const struct uuid *id, const struct engine_limits *limits,
		      const struct volume_requests *requests)
{
	const bool is_needed = engine_limits_any(limits) || request_digest_is_known(&requests->made) ||
			       !uuid_is_nil(&requests->revert_id) || requests->former_count ||
			       requests->is_set_up || requests->image_hash;
	char *note = is_needed ? limits_note_encode(limits, requests) : NULL;
	const int err = pool_note_set(p->pool, id, POOL_NOTE_LIMITS, note, note ? (uint32_t)strlen(note) : 0);
	free(note);
	return err;
}

int local_limits_store(struct node_pool *p, const struct uuid *id, const struct engine_limits *limits)
{
	struct volume_requests requests;
	local_requests_get(p, id, &requests);
	return note_write(p, id, limits, &requests);
}

void local_requests_get(struct node_pool *p, const struct uuid *id, struct volume_requests *out)
{
	struct engine_limits limits;
	(void)note_read(p, id, &limits, out);
}

void local_requests_edit(struct node_pool *p, const struct uuid *id,
			 void (*edit)(struct volume_requests *r, const void *arg), const void *arg)
{
	struct engine_limits limits;
	struct volume_requests requests;
	fmutex_lock(&p->node->pools->notes_lock);
	if (note_read(p, id, &limits, &requests) == 0) {
		edit(&requests, arg);
		(void)note_write(p, id, &limits, &requests);
	}
	fmutex_unlock(&p->node->pools->notes_lock);
}

static void made_set(struct volume_requests *r, const void *digest)
{
	r->made = *(const struct request_digest *)digest;
}

void local_request_store(struct node_pool *p, const struct volume_spec *spec)
{
	if (request_digest_is_known(&spec->request))
		local_requests_edit(p, &spec->id, made_set, &spec->request);
}
