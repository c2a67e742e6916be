/*
 * meta_log_sync.c: the fiber that follows the head and appends to it.
 *
 * Each round is one read or one swap. A swap carries all commands that wait, so a busy client makes few requests.
 */
#include "control/meta/log/meta_log_impl.h"

#include "base/crc32c.h"

#include <stdio.h>

#define CHECK_NS	 (2 * NS_PER_S) /* the head is read this often, whatever the watch says */
#define REWATCH_NS	 NS_PER_S
#define RETRY_MIN_NS	 (50 * NS_PER_MS)
#define RETRY_MAX_NS	 (500 * NS_PER_MS)
#define CONFLICT_NS	 (8 * NS_PER_MS)
#define BATCH_BYTES	 (128 * KiB)
#define SNAPSHOT_RETRIES 8 /* segments after which a snapshot that is overdue is tried again */

struct log_command {
	struct list link; /* unlinked once it has a result */
	uint64_t tag, revision;
	const struct text *bytes;
	uint32_t swaps; /* of the head's present version that carry it, and may have succeeded or still may */
	bool is_in_batch;
	int result;
};

/* ---- for callers -------------------------------------------------------------------------------------------------------------- */

int log_sync(struct log_client *c, uint64_t deadline_ns)
{
	uint64_t number = ++c->asked;
	waitq_wake_all(&c->work);
	while (c->served < number && c->refused < number && !c->stopped && !c->is_closing &&
	       waitq_wait_until(&c->changed, deadline_ns))
		continue;
	return c->served >= number && !c->stopped ? 0 : OXE_NOTREADY;
}

int log_submit(struct log_client *c, uint64_t tag, struct text *bytes, uint64_t deadline_ns,
	       uint64_t *revision)
{
	struct log_command command = {.tag = tag, .bytes = bytes};
	list_add_tail(&c->commands, &command.link);
	waitq_wake_all(&c->work);
	while (list_linked(&command.link) && !c->stopped && !c->is_closing &&
	       waitq_wait_until(&c->changed, deadline_ns))
		continue;
	if (list_linked(&command.link)) {
		list_del(&command.link);
		command.result = command.swaps || command.is_in_batch ? OXE_INDOUBT : OXE_NOTREADY;
	}
	text_free(bytes);
	*revision = command.revision;
	return command.result;
}

static void command_end(struct log_command *command, int result)
{
	command->result = result;
	list_del(&command->link);
}

static void command_applied(void *ctx, uint64_t tag, int result)
{
	struct log_client *c = ctx;
	struct log_command *command;
	list_for_each (command, &c->commands, link) {
		if (command->tag == tag) {
			command->revision = c->state->keys.revision;
			command_end(command, result);
			return;
		}
	}
}

/* ---- following ---------------------------------------------------------------------------------------------------------------- */

static int damaged(struct log_client *c, const char *what, const char *name)
{
	snprintf(c->damage, sizeof(c->damage), "%s%s", what, name);
	return OXE_CORRUPT;
}

/* Appends all but the first skip_bytes of a part. OXE_NOENT leaves its name in `object`. */
static int part_read(struct log_client *c, const struct log_head *head, const struct log_part *part,
		     size_t skip_bytes, struct log_object *object, struct text *out)
{
	*object = log_part_object(head->store_id, part);
	int err = c->is_closing ? OXE_NOTREADY : log_count(c, c->ops->get(c->ctx, object));
	if (err == OXE_NOTREADY && !c->is_closing) /* giving up would waste the parts before it */
		err = log_count(c, c->ops->get(c->ctx, object));
	if (err)
		return err;
	if (object->len_bytes != part->len_bytes || crc32c(0, object->data, object->len_bytes) != part->crc)
		err = damaged(c, "wrong checksum in part ", object->name);
	else
		text_add_bytes(out, (char *)object->data + skip_bytes, object->len_bytes - skip_bytes);
	free(object->data);
	return err;
}

/* The log from a position to its end. */
static int log_read(struct log_client *c, const struct log_head *head, uint64_t from,
		    struct log_object *object, struct text *out)
{
	uint64_t at = head->start;
	for (uint32_t i = head->snapshot_count; i < head->part_count; i++) {
		const struct log_part *part = &head->parts[i];
		int err = at + part->len_bytes > from
				  ? part_read(c, head, part, from > at ? from - at : 0, object, out)
				  : 0;
		if (err)
			return err;
		at += part->len_bytes;
	}
	size_t skip_bytes = from > at ? from - at : 0;
	if (skip_bytes < head->tail.len_bytes)
		text_add_bytes(out, head->tail.data + skip_bytes, head->tail.len_bytes - skip_bytes);
	return 0;
}

/* Replaces the state with a snapshot's. A command that was sent may be among those it skips, so its result is lost. */
static int state_replace(struct log_client *c, const struct log_head *head, const struct text *snapshot)
{
	struct log_command *command, *next;
	list_for_each_safe (command, next, &c->commands, link) {
		if (command->swaps)
			command_end(command, OXE_INDOUBT);
	}
	log_state_free(c->state);
	log_state_init(c->state, c->options.keep_revisions);
	return head->snapshot_count ? log_snapshot_decode(c->state, snapshot->data, snapshot->len_bytes) : 0;
}

/* Applies the commands that lead to this head, and takes it. */
static int head_adopt(struct log_client *c, struct log_head *head, const char *version,
		      const struct text *commands)
{
	struct log_command *command;
	if (log_state_apply(c->state, commands->data, commands->len_bytes, command_applied, c) != 0)
		return c->stopped = damaged(c, "the log has a command that cannot be decoded", "");
	log_head_free(&c->head);
	c->head = *head;
	*head = (struct log_head){0};
	snprintf(c->version, sizeof(c->version), "%s", version);
	c->damage[0] = '\0';
	list_for_each (command, &c->commands, link)
		command->swaps = 0; /* L3: they were swaps of an earlier version */
	return 0;
}

static int head_follow(struct log_client *c, struct log_head *head, const char *version)
{
	struct text snapshot = {0}, commands = {0};
	struct log_object part = {0};
	uint64_t position = log_head_end(&c->head);
	if (*c->version && (head->store_id != c->head.store_id || head->epoch < c->head.epoch ||
			    log_head_end(head) < position))
		return c->stopped = OXE_RANGE;
	bool reloads = !*c->version || position < head->start;
	int err = 0;
	for (uint32_t i = 0; reloads && !err && i < head->snapshot_count; i++)
		err = part_read(c, head, &head->parts[i], 0, &part, &snapshot);
	if (!err)
		err = log_read(c, head, reloads ? head->snapshot_position : position, &part, &commands);
	uint32_t crc = reloads ? head->snapshot_log_crc : c->head.end_log_crc;
	if (!err && crc32c(crc, text_get(&commands), commands.len_bytes) != head->end_log_crc)
		err = c->stopped = reloads ? damaged(c, "wrong checksum in the log", "") : OXE_RANGE;
	if (!err && reloads && state_replace(c, head, &snapshot) != 0)
		err = c->stopped = damaged(c, "the snapshot cannot be decoded", "");
	if (!err)
		err = head_adopt(c, head, version, &commands);
	text_free(&snapshot);
	text_free(&commands);
	if (err != OXE_NOENT)
		return err;

	/* A snapshot has replaced the part since the head was read, or somebody deleted it. */
	struct log_object now = {.kind = LOG_HEAD};
	err = log_count(c, c->ops->get(c->ctx, &now));
	free(now.data);
	if (!err && strcmp(now.version, version) == 0)
		return damaged(c, "missing part ", part.name);
	return err && err != OXE_NOENT ? err : OXE_DIFFERS;
}

static int head_write(struct log_client *c, const struct log_head *head, struct log_object *object)
{
	struct text bytes = {0};
	log_head_encode(head, &bytes);
	object->data = bytes.data;
	object->len_bytes = bytes.len_bytes;
	int err = log_count(c, c->ops->put(c->ctx, object));
	text_free(&bytes);
	return err;
}

/* OXE_DIFFERS: read it again. */
static int head_read(struct log_client *c)
{
	struct log_object object = {.kind = LOG_HEAD};
	struct log_head head = {0};
	int err = log_count(c, c->ops->get(c->ctx, &object));
	if (err == OXE_NOENT && *c->version)
		return c->stopped = OXE_RANGE;
	if (err == OXE_NOENT) {
		head.store_id = rt_random_u64(c->meta.rt);
		err = head_write(c, &head, &object);
		return !err || err == OXE_EXISTS ? OXE_DIFFERS : err;
	}
	if (err)
		return err;
	err = log_head_decode(object.data, object.len_bytes, &head);
	free(object.data);
	if (err)
		damaged(c, err == OXE_VERSION ? "a newer Oxbow wrote it" : "the head cannot be decoded", "");
	else if (strcmp(object.version, c->version) != 0 || head.nonce != c->head.nonce)
		err = head_follow(c, &head, object.version);
	log_head_free(&head);
	return err;
}

/* ---- appending ---------------------------------------------------------------------------------------------------------------- */

int log_parts_write(struct log_client *c, struct log_head *head, uint64_t first_id, const struct text *data)
{
	for (size_t at = 0; at < data->len_bytes; at += LOG_PART_MAX_BYTES) {
		struct log_part part = {.id = first_id++,
					.epoch = head->epoch,
					.len_bytes =
						(uint32_t)u64_min(data->len_bytes - at, LOG_PART_MAX_BYTES)};
		part.crc = crc32c(0, data->data + at, part.len_bytes);
		struct log_object object = log_part_object(head->store_id, &part);
		object.data = data->data + at;
		object.len_bytes = part.len_bytes;
		int err = c->is_closing ? OXE_NOTREADY : log_count(c, c->ops->put(c->ctx, &object));
		if (err && err != OXE_EXISTS)
			return err;
		log_head_add(head, &part);
	}
	return 0;
}

/* Segments that are not wholly before the snapshot. */
static uint32_t segments_after(const struct log_head *head, uint64_t position)
{
	uint64_t at = head->start;
	uint32_t i = head->snapshot_count;
	while (i < head->part_count && at + head->parts[i].len_bytes <= position)
		at += head->parts[i++].len_bytes;
	return head->part_count - i;
}

/* The present head without its tail, and with the snapshot if one waits. Some segments before that stay, for clients that lag. */
static struct log_head head_next(const struct log_client *c)
{
	const struct log_head *now = &c->head, *source = c->snapshot ? &c->snapshot->head : now;
	struct log_head next = {.store_id = now->store_id,
				.nonce = rt_random_u64(c->meta.rt),
				.epoch = now->epoch,
				.start = now->start,
				.snapshot_position = source->snapshot_position,
				.snapshot_log_crc = source->snapshot_log_crc,
				.snapshot_count = source->snapshot_count};
	uint32_t kept = now->part_count;
	if (c->snapshot)
		kept = segments_after(now, next.snapshot_position) +
		       (c->snapshot->drops_all ? 0 : c->options.snapshot_segments / 2);
	for (uint32_t i = 0; i < source->snapshot_count; i++)
		log_head_add(&next, &source->parts[i]);
	for (uint32_t i = now->snapshot_count; i < now->part_count; i++) {
		if (now->part_count - i > kept)
			next.start += now->parts[i].len_bytes;
		else
			log_head_add(&next, &now->parts[i]);
	}
	return next;
}

static int head_swap(struct log_client *c)
{
	struct log_command *command;
	struct text batch = {0};
	struct log_head next = head_next(c);
	bool has_snapshot = c->snapshot, seals = c->head.tail.len_bytes >= c->options.tail_bytes;
	list_for_each (command, &c->commands, link) {
		if (batch.len_bytes && batch.len_bytes + command->bytes->len_bytes > BATCH_BYTES)
			break;
		text_add_bytes(&batch, command->bytes->data, command->bytes->len_bytes);
		command->is_in_batch = true;
	}
	next.end_log_crc = crc32c(c->head.end_log_crc, text_get(&batch), batch.len_bytes);

	/* Every writer of this version would seal the same tail, and the nonce gives that one name. */
	bool is_large = batch.len_bytes > BATCH_BYTES;
	int err = seals || is_large ? log_parts_write(c, &next, c->head.nonce, &c->head.tail) : 0;
	if (!err && is_large)
		err = log_parts_write(c, &next, next.nonce ^ UINT64_C(1) << 63, &batch);
	if (!seals && !is_large)
		text_add_bytes(&next.tail, text_get(&c->head.tail), c->head.tail.len_bytes);
	if (!is_large)
		text_add_bytes(&next.tail, text_get(&batch), batch.len_bytes);
	next.epoch += has_snapshot; /* L4: only after its parts are written */
	if (!err && next.part_count > LOG_PARTS_MAX) {
		c->wants_snapshot = true;
		waitq_wake_all(&c->idle);
		err = damaged(c, "the log is too long, because no snapshot succeeds", "");
	}

	struct log_object object = {.kind = LOG_HEAD};
	bool may_succeed = false;
	memcpy(object.version, c->version, sizeof(object.version));
	if (!err) {
		err = head_write(c, &next, &object);
		/* Even after a conflict: a proxy may have sent the request twice. */
		may_succeed = !err || err == OXE_INDOUBT || err == OXE_DIFFERS || err == OXE_NOENT;
	}
	list_for_each (command, &c->commands, link) {
		command->swaps += command->is_in_batch && may_succeed;
		command->is_in_batch = false;
	}
	if (!err)
		err = head_adopt(c, &next, object.version, &batch);
	uint32_t segments = segments_after(&c->head, c->head.snapshot_position),
		 due = c->options.snapshot_segments;
	if (!err && segments >= due && (is_large || (seals && (segments - due) % SNAPSHOT_RETRIES == 0))) {
		c->wants_snapshot = true;
		waitq_wake_all(&c->idle);
	}
	log_head_free(&next);
	text_free(&batch);
	return err == OXE_NOENT ? OXE_DIFFERS : err;
}

/* ---- the fiber ---------------------------------------------------------------------------------------------------------------- */

void meta_log_hear(struct meta *m, const char *version)
{
	struct log_client *c = log_client_of(m);
	snprintf(c->heard_version, sizeof(c->heard_version), "%s", version ? version : "");
	c->heard_count += version != NULL;
	c->watch_has_ended |= !version;
	c->has_news = true;
	waitq_wake_all(&c->work);
}

struct watching {
	uint64_t opened_ns, check_ns, heard_count;
	bool was_behind;
};

/* Opens the watch again if it has ended, or has missed a change from one check to the next. Returns whether a check is due. */
static bool watch_maintain(struct log_client *c, struct watching *w)
{
	uint64_t now_ns = log_now_ns(c);
	bool is_due = now_ns >= w->check_ns;
	if (is_due) {
		c->watch_has_ended |= w->was_behind && w->heard_count == c->heard_count;
		w->was_behind = strcmp(c->heard_version, c->version) != 0;
		w->heard_count = c->heard_count;
		w->check_ns = now_ns + CHECK_NS;
	}
	if (c->watch_has_ended && (!w->opened_ns || now_ns >= w->opened_ns + REWATCH_NS)) {
		c->watch_has_ended = w->was_behind = false;
		w->opened_ns = now_ns | 1;
		c->ops->watch(c->ctx, &c->meta);
	}
	return is_due;
}

/* After two failures in a row, callers whose requests are surely not done hear so, and need not wait for their deadline. */
static void callers_refuse(struct log_client *c, uint64_t asked)
{
	struct log_command *command, *next;
	c->refused = asked;
	list_for_each_safe (command, next, &c->commands, link) {
		if (!command->swaps)
			command_end(command, OXE_NOTREADY);
	}
}

void log_sync_main(void *client)
{
	struct log_client *c = client;
	struct watching watching = {0};
	uint32_t failures = 0;
	bool is_stale = true; /* a swap of the known version would probably fail */
	c->watch_has_ended = true;
	while (!c->is_closing && !c->stopped) {
		bool is_due = watch_maintain(c, &watching);
		is_stale |= c->has_news && strcmp(c->heard_version, c->version) != 0;
		c->has_news = false;
		if (c->snapshot && c->snapshot->head.epoch != c->head.epoch) {
			c->snapshot = NULL; /* it has entered the head, or another one has (L4) */
			waitq_wake_all(&c->changed);
		}
		bool has_changes = !list_empty(&c->commands) || c->snapshot;
		if (!is_stale && !is_due && !has_changes && c->asked == c->served) {
			waitq_wait_until(&c->work, c->watch_has_ended ? watching.opened_ns + REWATCH_NS
								      : watching.check_ns);
			continue;
		}
		uint64_t asked = c->asked, began_ns = log_now_ns(c);
		bool swaps = has_changes && !is_stale;
		int err = swaps ? head_swap(c) : head_read(c);
		is_stale = err != 0;
		if (!err)
			c->served = asked;
		if (!err && (swaps || !has_changes))
			failures = 0;
		if (err && err != OXE_DIFFERS && ++failures >= 2)
			callers_refuse(c, asked);
		waitq_wake_all(&c->changed);
		if (err == OXE_DIFFERS) /* a random pause, so that the nearest writer does not always win */
			fiber_sleep(rt_random_u64(c->meta.rt) %
				    (u64_min(log_now_ns(c) - began_ns, CONFLICT_NS) + 1));
		else if (err && !c->stopped)
			fiber_sleep(rt_backoff_ns(c->meta.rt, RETRY_MIN_NS, RETRY_MAX_NS, failures - 1));
		else if (!swaps) /* the read has overtaken what the watch said before */
			c->has_news &= !has_changes;
	}
	c->snapshot = NULL;
	waitq_wake_all(&c->changed);
	waitq_wake_all(&c->idle);
	group_done(&c->fibers);
}
