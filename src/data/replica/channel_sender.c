/* channel_sender.c: see channel_sender.h. */
#include "data/replica/channel_sender.h"

#define BATCH_FRAMES 96u
#define BATCH_BYTES  (512 * KiB)

struct batch {
	struct channel_frame *frames[BATCH_FRAMES];
	struct rt_iovec parts[2 * BATCH_FRAMES];
	uint8_t heads[BATCH_FRAMES * CHANNEL_HEAD_MAX_BYTES];
	size_t frame_count, part_count;
};

void channel_sender_init(struct channel_sender *s, struct link *link)
{
	*s = (struct channel_sender){.link = link};
	list_init(&s->light);
	list_init(&s->heavy);
	waitq_init(&s->work);
}

void channel_sender_push(struct channel_sender *s, struct channel_frame *frame,
			 enum channel_priority priority)
{
	assert(!s->is_stopped && !frame->is_sending);
	frame->is_begun = false;
	if (priority == CHANNEL_URGENT)
		list_add_head(&s->light, &frame->link);
	else
		list_add_tail(priority == CHANNEL_LIGHT ? &s->light : &s->heavy, &frame->link);
	waitq_wake_one(&s->work);
}

void channel_sender_stop(struct channel_sender *s)
{
	if (s->is_stopped)
		return;
	s->is_stopped = true;
	link_shutdown(s->link);
	waitq_wake_one(&s->work);
}

static bool has_frames(const struct channel_sender *s)
{
	return !list_empty(&s->light) || !list_empty(&s->heavy);
}

/* Heads are copied, so that those with no data between them are one part. */
static void batch_fill(struct batch *b, struct channel_sender *s, bool *is_heavys_turn)
{
	uint8_t *head = b->heads;
	uint64_t bytes = 0;
	bool follows_head = false;
	b->frame_count = b->part_count = 0;
	while (has_frames(s) && b->frame_count < BATCH_FRAMES && bytes < BATCH_BYTES) {
		bool is_heavy = list_empty(&s->light) || (*is_heavys_turn && !list_empty(&s->heavy));
		struct list *queue = is_heavy ? &s->heavy : &s->light;
		struct channel_frame *frame = list_pop(queue, struct channel_frame, link);
		*is_heavys_turn = !is_heavy;
		frame->is_begun = frame->is_sending = true;
		b->frames[b->frame_count++] = frame;

		memcpy(head, frame->head, frame->head_bytes);
		if (follows_head)
			b->parts[b->part_count - 1].len_bytes += frame->head_bytes;
		else
			b->parts[b->part_count++] = (struct rt_iovec){head, frame->head_bytes};
		head += frame->head_bytes;
		follows_head = frame->data_bytes == 0;
		if (frame->data_bytes)
			b->parts[b->part_count++] = (struct rt_iovec){frame->data, frame->data_bytes};
		bytes += frame->data_bytes;
	}
}

void channel_sender_run(struct channel_sender *s)
{
	struct batch b;
	bool is_heavys_turn = false;
	int err = 0;
	while (has_frames(s) || !s->is_stopped) {
		if (!has_frames(s)) {
			waitq_wait(&s->work);
			continue;
		}
		batch_fill(&b, s, &is_heavys_turn);
		if (!err && !s->is_stopped)
			err = link_send(s->link, b.parts, b.part_count);
		if (err)
			link_shutdown(s->link);
		for (size_t i = 0; i < b.frame_count; i++) {
			b.frames[i]->is_sending = false;
			if (b.frames[i]->done)
				b.frames[i]->done(b.frames[i]);
		}
	}
}
