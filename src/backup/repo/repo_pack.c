/* repo_pack.c: fills packs with blobs, seals and uploads them in the background, and lists them. */
#include "backup/repo/repo_impl.h"

#define DATA_BUFFERS	3 /* one fills while the others are uploaded */
#define INDEX_BUFFERS	2
#define STATS_MAX	4 /* for more packs than this, a listing is cheaper */
#define TABLE_BYTES_MAX (PACK_ROWS_MAX * PACK_ROW_BYTES + BLOB_OVERHEAD_BYTES + PACK_TRAILER_BYTES)

struct pack_buffer {
	struct packer *packer;
	struct pack_id id;
	uint8_t *data;
	uint32_t len_bytes;
	uint32_t *blob_ends, blob_count;
	struct text table;
	bool is_busy;
};

/* Chunks and index nodes go to separate packs, so that reading an index takes few requests. */
struct pack_stream {
	struct pack_buffer buffers[DATA_BUFFERS], *filling;
	size_t buffer_count;
	uint32_t capacity_bytes, next_number;
};

/* Chunks that have their place in a pack, and are not there yet. */
struct chunk_copy {
	struct list link;
	uint8_t *to;
	const uint8_t *from;
	size_t len_bytes;
};

struct packer {
	const struct repo_volume *volume;
	struct task *task;
	uint32_t session;
	uint64_t writer;
	struct pack_stream chunks, nodes;
	struct cipher *cipher;
	struct compressor compressor;
	struct list copies;
	struct fmutex copying;

	struct rt_group uploads;
	struct waitq upload_ended;
	int err; /* of the first upload that failed */
	struct objects_why why;
	struct listed_pack *sent; /* since the last flush */
	size_t sent_count;
};

struct packer *packer_new(const struct repo_volume *volume, uint32_t session, uint64_t writer,
			  struct task *task)
{
	const struct repo_tuning *tuning = &volume->repo->tuning;
	struct packer *p = mem_alloc(sizeof(*p));
	*p = (struct packer){.volume = volume,
			     .task = task,
			     .session = session,
			     .writer = writer,
			     .chunks = {.buffer_count = DATA_BUFFERS, .capacity_bytes = tuning->pack_bytes},
			     .nodes = {.buffer_count = INDEX_BUFFERS,
				       .capacity_bytes = tuning->index_pack_bytes,
				       .next_number = PACK_INDEX_NUMBER},
			     .cipher = cipher_new(&volume->repo->keys)};
	list_init(&p->copies);
	fmutex_init(&p->copying);
	group_init(&p->uploads);
	waitq_init(&p->upload_ended);
	return p;
}

static void stream_free(struct pack_stream *stream)
{
	for (size_t i = 0; i < stream->buffer_count; i++) {
		bulk_free(stream->buffers[i].data);
		free(stream->buffers[i].blob_ends);
		text_free(&stream->buffers[i].table);
	}
}

static void chunks_copy(void *copies)
{
	struct chunk_copy *c, *next;
	list_for_each_safe (c, next, (struct list *)copies, link) {
		memcpy(c->to, c->from, c->len_bytes);
		free(c);
	}
}

void packer_chunks_copy(struct packer *p)
{
	struct list taken;
	list_init(&taken);
	fmutex_lock(&p->copying);
	list_splice_tail(&taken, &p->copies);
	if (!list_empty(&taken))
		rt_offload_bulk(chunks_copy, &taken);
	fmutex_unlock(&p->copying);
}

void packer_free(struct packer *p)
{
	if (!p)
		return;
	group_wait(&p->uploads);
	assert(list_empty(&p->copies));
	stream_free(&p->chunks);
	stream_free(&p->nodes);
	cipher_free(p->cipher);
	compressor_free(&p->compressor);
	free(p->sent);
	free(p);
}

static void pack_seal(void *arg)
{
	struct pack_buffer *b = arg;
	const struct repo_volume *volume = b->packer->volume;
	struct compressor compressor = {0};
	uint32_t table_bytes =
		SEAL_TAG_BYTES + (uint32_t)blob_compress(&compressor, text_get(&b->table), b->table.len_bytes,
							 b->data + b->len_bytes);
	b->len_bytes += table_bytes;
	b->blob_ends[b->blob_count++] = b->len_bytes;
	pack_trailer_encode(table_bytes, b->data + b->len_bytes);
	b->len_bytes += PACK_TRAILER_BYTES;
	compressor_free(&compressor);

	struct cipher *cipher = cipher_new(&volume->repo->keys);
	pack_key_select(cipher, &volume->id, &b->id);
	for (uint32_t i = 0, offset = 0; i < b->blob_count; offset = b->blob_ends[i++])
		cipher_seal(cipher, offset, b->data + offset, b->blob_ends[i] - offset - SEAL_TAG_BYTES);
	cipher_free(cipher);
}

static void pack_upload(void *arg)
{
	struct pack_buffer *b = arg;
	struct packer *p = b->packer;
	struct objects_why why;
	char key[OBJECTS_KEY_MAX];
	packer_chunks_copy(p);
	rt_offload_bulk(pack_seal, b);
	int err = objects_put(p->volume->repo->target.store, pack_key(p->volume, &b->id, key), b->data,
			      b->len_bytes, &why);
	if (!err)
		err = objects_first_version_confirm(p->volume->repo->target.store, key, b->data, b->len_bytes,
						    &why);
	if (!err) {
		p->sent = mem_realloc(p->sent, (p->sent_count + 1) * sizeof(*p->sent));
		p->sent[p->sent_count++] = (struct listed_pack){b->id, b->len_bytes};
		task_advance(p->task, 0, b->len_bytes);
	} else if (!p->err) {
		p->err = err;
		p->why = why;
	}
	b->is_busy = false;
	waitq_wake_all(&p->upload_ended);
	group_done(&p->uploads);
}

static void stream_send(struct packer *p, struct pack_stream *stream)
{
	if (!stream->filling)
		return;
	group_add(&p->uploads, 1);
	fiber_spawn(rt_current(), "backup upload", pack_upload, stream->filling);
	stream->filling = NULL;
}

static int packer_error(const struct packer *p, struct objects_why *why)
{
	return p->err ? objects_fail(why, p->err, "%s", p->why.text) : 0;
}

static void stream_begin(struct packer *p, struct pack_stream *stream, uint32_t lowest_number)
{
	struct pack_buffer *b = stream->buffers;
	while (b->is_busy) {
		if (++b < stream->buffers + stream->buffer_count)
			continue;
		waitq_wait(&p->upload_ended);
		b = stream->buffers;
	}
	if (!b->data) {
		b->data = mem_alloc(stream->capacity_bytes + REPO_CHUNK_BYTES + BLOB_OVERHEAD_BYTES +
				    TABLE_BYTES_MAX);
		b->blob_ends = mem_alloc((PACK_ROWS_MAX + 1) * sizeof(b->blob_ends[0]));
	}
	b->packer = p;
	b->id = (struct pack_id){p->session, (uint32_t)u64_max(lowest_number, stream->next_number),
				 p->writer};
	b->len_bytes = b->blob_count = 0;
	b->is_busy = true;
	text_free(&b->table);
	stream->next_number = b->id.number + 1;
	stream->filling = b;
}

static int stream_add(struct packer *p, struct pack_stream *stream, uint32_t chunk, const uint8_t *stored,
		      size_t len_bytes, struct entry *entry, struct objects_why *why)
{
	assert(len_bytes <= REPO_CHUNK_BYTES + 1);
	if (!stream->filling)
		stream_begin(p, stream, chunk);
	if (p->err)
		return packer_error(p, why);
	struct pack_buffer *b = stream->filling;
	entry->pack = b->id;
	entry->offset_bytes = b->len_bytes;
	entry->len_bytes = (uint32_t)len_bytes + SEAL_TAG_BYTES;
	if (stream == &p->chunks) {
		struct chunk_copy *c = mem_alloc(sizeof(*c));
		*c = (struct chunk_copy){
			.to = b->data + b->len_bytes, .from = stored, .len_bytes = len_bytes};
		list_add_tail(&p->copies, &c->link);
		pack_row_encode(&(struct pack_row){chunk, *entry}, &b->table);
	} else {
		memcpy(b->data + b->len_bytes, stored, len_bytes);
	}
	b->len_bytes += entry->len_bytes;
	b->blob_ends[b->blob_count++] = b->len_bytes;
	if (b->len_bytes >= stream->capacity_bytes || b->blob_count == PACK_ROWS_MAX)
		stream_send(p, stream);
	if (stream == &p->nodes)
		fiber_yield();
	return 0;
}

int packer_chunk_add(struct packer *p, uint32_t chunk, const uint8_t *stored, size_t len_bytes,
		     struct entry *entry, struct objects_why *why)
{
	entry->chunks = 1;
	return stream_add(p, &p->chunks, chunk, stored, len_bytes, entry, why);
}

int packer_node_add(struct packer *p, const struct index_node *node, unsigned level, struct entry *out,
		    struct objects_why *why)
{
	node_summarise(p->cipher, node, level, out);
	if (!out->chunks) {
		*out = (struct entry){0};
		return 0;
	}
	struct text plain = {0};
	node_encode(node, level, &plain);
	uint8_t *stored = mem_alloc(plain.len_bytes + 1);
	size_t len_bytes = blob_compress(&p->compressor, plain.data, plain.len_bytes, stored);
	int err = stream_add(p, &p->nodes, 0, stored, len_bytes, out, why);
	free(stored);
	text_free(&plain);
	return err;
}

static int by_id(const void *left, const void *right)
{
	return pack_id_compare(&((const struct listed_pack *)left)->id,
			       &((const struct listed_pack *)right)->id);
}

/* A mount that was replaced for a while accepts packs that the target never gets (B9). */
static int sent_confirm(struct packer *p, struct objects_why *why)
{
	struct pack_listing *listing = mem_alloc(sizeof(*listing));
	struct listed_pack listed = {0};
	bool is_listing = p->sent_count > STATS_MAX;
	int err = 0;
	qsort(p->sent, p->sent_count, sizeof(*p->sent), by_id);
	pack_listing_init(listing, p->volume, &(struct pack_id){p->session, p->sent->id.number, 0});
	for (const struct listed_pack *sent = p->sent; !err && sent < p->sent + p->sent_count; sent++) {
		while (!err && is_listing && by_id(&listed, sent) < 0) {
			err = pack_listing_next(listing, &listed, why);
			is_listing = listed.id.session;
		}
		char key[OBJECTS_KEY_MAX];
		uint64_t size_bytes = listed.size_bytes;
		pack_key(p->volume, &sent->id, key);
		if (!err && by_id(&listed, sent) != 0)
			err = objects_stat(listing->store, key, &size_bytes, why);
		if (err == OXE_NOENT || (!err && size_bytes != sent->size_bytes))
			err = objects_fail(why, OXE_NOTREADY,
					   "Pack %s of %s was uploaded, but is now missing or truncated.",
					   key, objects_url(listing->store));
	}
	pack_listing_free(listing);
	free(listing);
	p->sent_count = 0;
	return err;
}

int packer_flush(struct packer *p, struct objects_why *why)
{
	stream_send(p, &p->chunks);
	stream_send(p, &p->nodes);
	group_wait(&p->uploads);
	int err = packer_error(p, why);
	if (!err && p->sent_count)
		err = sent_confirm(p, why);
	return err ? err : repo_identity_check(p->volume->repo, why);
}

/* ---- listing ---- */

void pack_listing_init(struct pack_listing *l, const struct repo_volume *volume, const struct pack_id *after)
{
	l->listing = (struct objects_listing){.prefix = volume_key(volume, "packs", "", l->prefix),
					      .after = pack_key(volume, after, l->after)};
	l->next = 0;
	l->store = volume->repo->target.store;
}

int pack_listing_next(struct pack_listing *l, struct listed_pack *out, struct objects_why *why)
{
	for (;;) {
		while (l->next < l->listing.count) {
			const struct objects_entry *e = &l->listing.entries[l->next++];
			out->size_bytes = e->size_bytes;
			if (pack_name_parse(e->key + strlen(l->prefix), &out->id))
				return 0;
		}
		*out = (struct listed_pack){0};
		if (l->listing.is_complete)
			return 0;
		l->next = 0;
		int err = objects_list(l->store, &l->listing, why);
		if (err)
			return err;
	}
}

void pack_listing_free(struct pack_listing *l)
{
	objects_listing_free(&l->listing);
}
