/*
 * meta_log_sync.c: the fiber that follows the head and appends to it.
 *
 * Each round is one read or one swap. A swap carries all commands that wait, so a busy client makes few requests.
 * The watch brings the heads that others write, so following them takes no request. It may lag, so it answers no read (L2).
 */
#include "control/meta/log/meta_log_impl.h"

#include "base/crc32c.h"

#include <stdio.h>

#define CHECK_NS	 (2 * NS_PER_S)	 /* the head is read this often while the watch disagrees, */
#define IDLE_CHECK_NS	 (40 * NS_PER_S) /* and this often while renewals would show a silent watch */
#define THROTTLED_NS	 (30 * NS_PER_S) /* a store that lets nothing through for so long is failing */
#define REWATCH_NS	 NS_PER_S
#define RETRY_MIN_NS	 (50 * NS_PER_MS)
#define RETRY_MAX_NS	 (500 * NS_PER_MS)
#define BATCH_BYTES	 (128 * KiB)
#define SNAPSHOT_RETRIES 8 /* segments after which a snapshot that is overdue is tried again */

/* ---- for callers -------------------------------------------------------------------------------------------------------------- */

/* Until the next round ends. False: the call is over. */
static bool round_wait(struct log_client *c, uint64_t began_ns, uint64_t until_ns)
{
	uint64_t deadline_ns = log_deadline_ns(c, began_ns);
	if (c->stopped || c->is_closing || log_now_ns(c) >= deadline_ns)
		return false;
	c->pace.calls++;
	waitq_wait_until(&c->changed, u64_min(deadline_ns, until_ns));
	c->pace.calls--;
	c->pace.call_ended_ns = log_now_ns(c);
	return true;
}

int log_sync(struct log_client *c, uint64_t began_ns)
{
	uint64_t number = ++c->asked;
	waitq_wake_all(&c->work);
	while (c->served < number && c->refused < number && round_wait(c, began_ns, UINT64_MAX))
		continue;
	return c->served >= number && !c->stopped ? 0 : OXE_NOTREADY;
}

void log_command_add(struct log_client *c, struct log_command *command)
{
	list_add_tail(&c->commands, &command->link);
	waitq_wake_all(&c->work);
}

bool log_command_wait(struct log_client *c, const struct log_command *command, uint64_t began_ns,
		      uint64_t until_ns)
{
	while (list_linked(&command->link) && round_wait(c, began_ns, until_ns))
		if (list_linked(&command->link) && log_now_ns(c) >= until_ns)
			return false;
	return true;
}

int log_command_finish(struct log_command *command, uint64_t *revision)
{
	if (list_linked(&command->link)) {
		list_del(&command->link);
		command->result = command->swaps || command->is_in_batch ? OXE_INDOUBT : OXE_NOTREADY;
	}
	text_free(&command->bytes);
	*revision = command->revision;
	return command->result;
}

int log_submit(struct log_client *c, uint64_t tag, struct text *bytes, uint64_t began_ns, uint64_t *revision)
{
	struct log_command command = {.tag = tag, .bytes = *bytes};
	*bytes = (struct text){0};
	log_command_add(c, &command);
	log_command_wait(c, &command, began_ns, UINT64_MAX);
	return log_command_finish(&command, revision);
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
	int err = log_get(c, object);
	if (err == OXE_NOTREADY || err == OXE_BUSY) /* giving up would waste the parts before it */
		err = log_get(c, object);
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
	c->is_stale = false;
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
	err = log_get(c, &now);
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
	uint64_t began_ns = log_now_ns(c);
	int err = log_put(c, object);
	if (!err || err == OXE_DIFFERS)
		log_turn_measure(&c->turn, log_now_ns(c) - began_ns);
	text_free(&bytes);
	return err;
}

/* OXE_DIFFERS: read it again. */
static int head_read(struct log_client *c)
{
	struct log_object object = {.kind = LOG_HEAD};
	struct log_head head = {0};
	int err = log_get(c, &object);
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
		int err = log_put(c, &object);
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
		if (batch.len_bytes && batch.len_bytes + command->bytes.len_bytes > BATCH_BYTES)
			break;
		text_add_bytes(&batch, command->bytes.data, command->bytes.len_bytes);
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

/* ---- the watch ---------------------------------------------------------------------------------------------------------------- */

static void news_drop_first(struct log_client *c)
{
	memmove(&c->news[0], &c->news[1], --c->news_count * sizeof(c->news[0]));
}

void log_sync_hear(struct log_client *c, const struct log_object *object)
{
	struct log_news news;
	snprintf(c->heard_version, sizeof(c->heard_version), "%s", object ? object->version : "");
	waitq_wake_all(&c->work);
	c->watch_has_ended |= !object;
	if (!object)
		return;
	c->heard_ns = log_now_ns(c);
	if (!*object->version || log_head_decode(object->data, object->len_bytes, &news.head) != 0) {
		c->must_read = true;
		return;
	}
	memcpy(news.version, object->version, sizeof(news.version));
	/* A head with the same parts has all that the one before it had. Otherwise that one saves reading the new part. */
	struct log_head *last = c->news_count ? &c->news[c->news_count - 1].head : NULL;
	if (last && last->epoch == news.head.epoch && last->part_count == news.head.part_count) {
		log_head_free(last);
		c->news_count--;
	} else if (c->news_count == LOG_NEWS_MAX) {
		log_head_free(&c->news[0].head);
		news_drop_first(c);
	}
	c->news[c->news_count++] = news;
}

/* Follows the heads that are ahead of the known one. Only a read can tell whether any other is merely old, or was restored (L6). */
static void news_follow(struct log_client *c)
{
	while (c->news_count && !c->stopped) {
		struct log_news news = c->news[0];
		const struct log_head *head = &news.head;
		news_drop_first(c);
		if (!*c->version || head->store_id != c->head.store_id) {
			c->must_read = true;
		} else if (head->epoch > c->head.epoch || log_head_end(head) > log_head_end(&c->head)) {
			c->must_read |= head_follow(c, &news.head, news.version) != 0;
			log_turn_passed(&c->turn, log_now_ns(c));
		}
		log_head_free(&news.head);
		waitq_wake_all(&c->changed);
	}
}

struct watching {
	uint64_t opened_ns;
	uint64_t checked_ns; /* when a request last showed the head */
	uint64_t differs_ns; /* since when the watch has not agreed with the known head; 0: it does */
};

/* Opens the watch again if it has ended or fallen silent. Returns when the head is to be read, or this to be called again. */
static uint64_t watch_maintain(struct log_client *c, struct watching *w)
{
	uint64_t now_ns = log_now_ns(c), limit_ns = log_limit_ms(c, LOG_REQUEST_LIMIT_MS) * NS_PER_MS;
	if (!c->watch_has_ended && strcmp(c->heard_version, c->version) == 0 &&
	    c->hinted_position <= log_head_end(&c->head))
		w->differs_ns = 0;
	else if (!w->differs_ns)
		w->differs_ns = now_ns | 1;
	if (w->differs_ns && now_ns > u64_max(u64_max(w->differs_ns, w->opened_ns), c->heard_ns) + limit_ns)
		c->watch_has_ended = true;
	uint64_t reopen_ns = w->opened_ns + REWATCH_NS + meta_pace_slowest_ns(&c->pace, now_ns);
	if (c->watch_has_ended && (!w->opened_ns || now_ns >= reopen_ns)) {
		c->watch_has_ended = false;
		c->heard_version[0] = '\0';
		w->opened_ns = now_ns | 1;
		c->ops->watch(c->ctx, &c->meta, &(struct log_object){.kind = LOG_HEAD});
	}
	uint64_t check_ns = w->differs_ns
				    ? u64_max(w->differs_ns, w->checked_ns) + CHECK_NS
				    : w->checked_ns + (c->state->lease_count ? IDLE_CHECK_NS : CHECK_NS);
	c->must_read |= now_ns >= check_ns;
	return c->watch_has_ended ? u64_min(check_ns, reopen_ns) : check_ns;
}

/* ---- the fiber ---------------------------------------------------------------------------------------------------------------- */

struct trouble {
	uint32_t failures;     /* rounds in a row */
	uint64_t throttled_ns; /* since when; 0: it is not */
};

/* Once the store is failing, callers whose requests are surely not done hear so, and need not wait for their deadline. */
static void round_failed(struct log_client *c, struct trouble *t, int err, uint64_t asked)
{
	struct log_command *command, *next;
	if (err != OXE_BUSY)
		t->failures++;
	else if (!t->throttled_ns)
		t->throttled_ns = log_now_ns(c) | 1;
	c->pace.is_failing =
		t->failures >= 2 || (t->throttled_ns && log_now_ns(c) > t->throttled_ns + THROTTLED_NS);
	if (c->pace.is_failing) {
		c->refused = asked;
		list_for_each_safe (command, next, &c->commands, link) {
			if (!command->swaps)
				command_end(command, OXE_NOTREADY);
		}
	}
	waitq_wake_all(&c->changed);
	if (!c->stopped && !c->is_closing)
		fiber_sleep(rt_backoff_ns(c->meta.rt, RETRY_MIN_NS, RETRY_MAX_NS,
					  t->failures ? t->failures - 1 : 0));
}

void log_sync_main(void *client)
{
	struct log_client *c = client;
	struct watching watching = {.checked_ns = log_now_ns(c)};
	struct trouble trouble = {0};
	c->watch_has_ended = c->must_read = true;
	while (!c->is_closing && !c->stopped) {
		news_follow(c);
		uint64_t wake_ns = watch_maintain(c, &watching);
		if (c->news_count || c->is_closing || c->stopped)
			continue;
		if (c->snapshot && c->snapshot->head.epoch != c->head.epoch) {
			c->snapshot = NULL; /* it has entered the head, or another one has (L4) */
			waitq_wake_all(&c->changed);
		}
		uint64_t asked = c->asked, began_ns = log_now_ns(c);
		bool has_changes = !list_empty(&c->commands) || c->snapshot;
		bool has_turn = log_turn_has_come(&c->turn, began_ns) && has_changes;
		if (!has_turn && !c->must_read && asked == c->served) {
			waitq_wait_until(&c->work,
					 has_changes ? u64_min(wake_ns, c->turn.slot_end_ns) : wake_ns);
			continue;
		}

		bool swaps = has_turn && !c->must_read && !c->is_stale;
		c->must_read = false;
		int err = swaps ? head_swap(c) : head_read(c);
		size_t writers = c->state->lease_count;
		if (!err) {
			c->served = asked;
			c->hinted_position = 0;
			c->is_stale = false;
			watching.checked_ns = log_now_ns(c);
		}
		if (swaps && !err)
			log_turn_won(&c->turn, writers, began_ns, log_now_ns(c));
		if (swaps && err == OXE_DIFFERS) {
			/* A fail-over waits for an observer's revocation, so observers queue only among themselves. */
			if (log_lease_rank(c) < LOG_OBSERVERS)
				writers = u64_min(writers, LOG_OBSERVERS);
			log_turn_lost(&c->turn, writers, rt_random_u64(c->meta.rt), log_now_ns(c));
			c->is_stale = true;
		} else if (err && !(swaps && err == OXE_BUSY)) {
			c->must_read = true;
		}
		if (err && err != OXE_DIFFERS) {
			round_failed(c, &trouble, err, asked);
			continue;
		}
		trouble.throttled_ns = 0;
		if (swaps || (!err && !has_changes)) {
			trouble.failures = 0;
			c->pace.is_failing = false;
		}
		waitq_wake_all(&c->changed);
	}
	c->snapshot = NULL;
	waitq_wake_all(&c->changed);
	waitq_wake_all(&c->idle);
	group_done(&c->fibers);
}
