/*
 * nodes_space.c: pools that fill together (V24). One more volume, with three replicas and the default minimum of two, is larger than a pool.
 * Its writers fill it with requests of several sizes, and go on among the seed's faults. The seed fails if
 *
 *     one of their requests misses Progress, or a read finds a version that was not written or is no longer current
 *     a trim gets ENOSPC while the volume has its minimum, or an overwrite does although nothing was sealed since those blocks were written
 *     a write gets ENOSPC for long after the writers have trimmed everything
 *
 * And in every seed, if an in-sync replica is marked failed because its pool is full.
 */
#include "control/context/node_impl.h"
#include "sim/nodes/nodes_private.h"

#define GROUPS	    3u /* of CLIENTS writers, because Progress is checked for one `struct volume` */
#define WRITERS	    (GROUPS * CLIENTS)
#define CHUNKS_MAX  1024u
#define RETRY_NS    (250 * NS_PER_MS)
#define HOG_ID_TEXT "05000000-0000-4000-8000-000000000000"

/* What one request covers. Each of its blocks has a version of these, or zeroes. */
struct chunk {
	uint32_t least, most;
	bool may_be_zeroes;
	bool is_frozen; /* a request may still be under way on an old connection, so it is only read */
	uint64_t head;	/* head_stamp() of its last write, if that succeeded; else 0 */
};

struct writer {
	struct client *client;
	uint64_t begin_bytes, chunk_bytes;
	uint32_t chunk_count, written_count; /* those below the second have had a write */
	uint32_t *data;
	struct chunk chunks[CHUNKS_MAX];
};

static struct {
	struct volume groups[GROUPS];
	struct writer writers[WRITERS];
	uint64_t size_bytes;
	bool is_filling, is_ending, was_refused;
	struct rt_group running;
} hog;

/* ---- in every seed ---- */

bool pools_are_being_filled(void)
{
	return hog.is_filling && hog.running.pending;
}

bool pool_may_be_full(const struct machine *m)
{
	return fault_of(m)->has_filler || hog.is_filling;
}

void space_removed(const struct log_event *event)
{
	char id[UUID_TEXT_LEN + 1];
	const struct machine *m = machine_of_pool(event_field(event, "pool")->uuid);
	/* Only the busy writer's writes are cached. A replica that has lost them, and has no space to take them again, is not in sync. */
	if (m && fault_of(m)->cache_lost_ns && run.bulk_until_ns &&
	    is_bulk(event_field(event, "volume")->uuid))
		return;
	if (m && event_field(event, "error")->err == OXE_NOSPC &&
	    strcmp(event_field(event, "role")->str, view_role_name(VIEW_MEMBER)) == 0 &&
	    strcmp(event_field(event, "cause")->str, mirror_removal_name(REMOVAL_ERROR)) == 0)
		snprintf(run.wrong_blame, sizeof(run.wrong_blame),
			 "at %.3f s, volume %s lost its replica on node %s to a full pool (V24)",
			 (double)now_ns() / NS_PER_S, uuid_format(event_field(event, "volume")->uuid, id),
			 m->name);
}

/* ---- a writer ---- */

/* Stays the same while the head does. 0: the volume is not served, or is below its minimum. */
static uint64_t head_stamp(const struct volume *v)
{
	struct mirror_status s;
	const struct machine *primary = primary_of(v);
	if (!primary || !engine_status(primary, &v->id, &s) || !s.serves || s.lacks_minimum)
		return 0;
	return hash_u64(hash_u64(hash_u64(s.epoch) + s.holds) + primary->starts) | 1;
}

/* Until it has an answer. A restored metastore may leave the volume to a person (nodes_witness.c), so nothing is judged after that. */
static int request(struct writer *wr, enum path_op op, struct chunk *chunk)
{
	struct client *c = wr->client;
	const uint64_t offset_bytes = wr->begin_bytes + (uint64_t)(chunk - wr->chunks) * wr->chunk_bytes;
	int err = OXE_CLOSED;
	c->began_ns = c->waiting_ns = now_ns();
	while (err == OXE_CLOSED && !run.was_restored) {
		if (c->path.m || path_open(&c->path, path_target(c->v), &c->v->id, c->v->name)) {
			err = path_bytes_io(&c->path, op, offset_bytes, wr->data, (uint32_t)wr->chunk_bytes);
			chunk->is_frozen |= err == OXE_CLOSED && op != PATH_READ;
		}
		if (err == OXE_CLOSED)
			fiber_sleep(RETRY_NS);
	}
	if (err && !run.was_restored && op == PATH_READ && err == OXE_NOSPC)
		nodes_fail("data: a read of %s gets ENOSPC", c->v->name);
	if (err && !run.was_restored && err != OXE_NOSPC &&
	    !fault_explains_error(&c->v->id, err, c->began_ns))
		nodes_fail("data: a client of %s gets %s, which no fault explains", c->v->name,
			   err_name(err));
	c->began_ns = 0;
	return run.was_restored ? OXE_CLOSED : err;
}

static int chunk_write(struct writer *wr, struct chunk *chunk)
{
	const uint64_t head = head_stamp(wr->client->v);
	chunk->most++;
	for (size_t i = 0; i < wr->chunk_bytes / sizeof(*wr->data); i++)
		wr->data[i] = chunk->most;
	const int err = request(wr, PATH_WRITE_FUA, chunk);
	const bool has_same_head = head && head == head_stamp(wr->client->v);
	if (err == OXE_NOSPC && has_same_head && head == chunk->head)
		nodes_fail("V24: an overwrite that needs no new space gets ENOSPC");
	chunk->head = !err && has_same_head ? head : 0;
	if (!err)
		*chunk = (struct chunk){chunk->most, chunk->most, false, chunk->is_frozen, chunk->head};
	hog.was_refused |= err == OXE_NOSPC;
	return err;
}

static void chunk_trim(struct writer *wr, struct chunk *chunk)
{
	const uint64_t head = head_stamp(wr->client->v);
	chunk->may_be_zeroes = true;
	chunk->head = 0;
	const int err = request(wr, PATH_TRIM, chunk);
	if (err == OXE_NOSPC && head && head == head_stamp(wr->client->v))
		nodes_fail("V24: a trim gets ENOSPC");
	if (!err && !chunk->is_frozen)
		chunk->least = chunk->most + 1;
}

static void chunk_read(struct writer *wr, struct chunk *chunk)
{
	if (request(wr, PATH_READ, chunk) != 0)
		return;
	for (size_t i = 0; i < wr->chunk_bytes / sizeof(*wr->data); i += SECTOR_BYTES / sizeof(*wr->data)) {
		const uint32_t version = wr->data[i];
		if (version ? version < chunk->least || version > chunk->most
			    : chunk->least && !chunk->may_be_zeroes)
			nodes_fail("data: %s has version %u in a chunk of versions %u to %u",
				   wr->client->v->name, version, chunk->least, chunk->most);
	}
}

/* Once its pools are full, it does all that a database would. */
static void writer_step(struct writer *wr)
{
	const bool appends = wr->written_count < wr->chunk_count && (!hog.was_refused || world_chance(2));
	struct chunk *chunk = &wr->chunks[appends ? wr->written_count : world_chance(wr->written_count + 1)];
	if (appends) {
		wr->written_count += chunk->is_frozen || chunk_write(wr, chunk) == 0;
		if (hog.was_refused && world_chance(2))
			chunk_read(wr, chunk);
	} else if (chunk->is_frozen || chunk == wr->chunks + wr->chunk_count || world_chance(4) == 0) {
		chunk_read(wr, &wr->chunks[world_chance(wr->chunk_count)]);
	} else if (world_chance(8) == 0) {
		chunk_trim(wr, chunk);
	} else {
		chunk_write(wr, chunk);
	}
	if (hog.was_refused || !appends)
		fiber_sleep(world_chance(world_chance(4) ? 2 * NS_PER_S : 10 * NS_PER_MS));
}

static void writer_main(void *arg)
{
	struct writer *wr = arg;
	wr->data = mem_alloc_aligned(RT_IO_ALIGN, wr->chunk_bytes);
	while (!hog.is_ending && !run.was_restored)
		writer_step(wr);
	for (uint32_t i = 0; i < wr->written_count; i++)
		chunk_trim(wr, &wr->chunks[i]);
	free(wr->data);
	path_close(&wr->client->path);
	group_done(&hog.running);
}

/* ---- the story ---- */

static void progress_main(void *arg)
{
	(void)arg;
	for (; hog.is_filling && !run.was_restored; fiber_sleep(TICK_NS)) {
		/* Back-pressure: one round of these writes takes a throttled primary over 5 s to send. */
		const struct machine *primary = primary_of(hog.groups);
		const bool is_throttled = primary && fault_of(primary)->kind == FAULT_SLOW_LINK;
		for (struct volume *v = hog.groups; v < hog.groups + GROUPS; v++)
			if (is_throttled)
				v->servable_since_ns = now_ns();
			else
				progress_check(v);
	}
}

/* Writes may be waiting for a rebuild (V23), which would take ten minutes at the operator's limit. */
static void rate_lift_main(void *arg)
{
	(void)arg;
	for (; hog.is_filling; fiber_sleep(PROGRESS_NS))
		machines_for_each (m)
			if (run.is_calm && run.is_rate_limited && hog.is_filling)
				api_on(m, NULL, "PUT", "{\"bytes_per_s\":0}", "/v1/jobs/rate");
}

/* With its pools as empty as they get, and while no fault explains otherwise. */
static void writes_resume_check(struct writer *wr)
{
	struct chunk *chunk = &wr->chunks[wr->chunk_count - 1];
	uint64_t since_ns = now_ns();
	wr->data = mem_alloc_aligned(RT_IO_ALIGN, wr->chunk_bytes);
	for (; chunk_write(wr, chunk) == OXE_NOSPC; fiber_sleep(NS_PER_S)) {
		bool has_fault = now_ns() < run.metastore_since_ns;
		machines_for_each (m)
			has_fault |= has_had_fault(m);
		since_ns = has_fault ? now_ns() : since_ns;
		if (now_ns() > since_ns + 2 * PROGRESS_NS)
			nodes_fail("V24: writes still get ENOSPC 20 s after the volume was trimmed");
	}
	free(wr->data);
	path_close(&wr->client->path);
}

/* A node that was down deletes its replica when it is back. */
static bool any_pool_has_the_volume(void)
{
	struct volume_info info;
	machines_for_each (m)
		if (!pool_works(m) ||
		    volume_get_any(list_first(&m->node->pools->list, struct node_pool, link)->pool,
				   &hog.groups->id, &info) == 0)
			return true;
	return false;
}

static void story_main(void *arg)
{
	(void)arg;
	fiber_sleep(world_chance(8 * NS_PER_S));
	hog.is_filling = true;
	faults_tick(); /* notes that */
	fiber_spawn_big(rt_current(), "hog-progress", progress_main, NULL);
	fiber_spawn_big(rt_current(), "hog-rate", rate_lift_main, NULL);
	group_init(&hog.running);
	group_add(&hog.running, WRITERS);
	for (struct writer *wr = hog.writers; wr < hog.writers + WRITERS; wr++)
		fiber_spawn_big(rt_current(), "hog", writer_main, wr);
	for (uint64_t until_ns = now_ns() + 60 * NS_PER_S; !hog.was_refused && now_ns() < until_ns;)
		fiber_sleep(NS_PER_MS);
	/* Mostly while the replicas differ in what they have refused. */
	const struct machine *victim = world_chance(2) ? primary_of(hog.groups) : machine_random();
	const uint64_t victims = world_chance(4); /* none, one or all */
	const enum fault_kind kind = world_chance(2) ? FAULT_KILL : FAULT_POWER_LOSS;
	machines_for_each (m)
		if (victims == 3 || (victims && m == victim))
			fault_begin(m, kind, victims == 3 ? world_chance(3 * NS_PER_S) : fault_duration_ns());
	fiber_sleep(5 * NS_PER_S + world_chance(30 * NS_PER_S));
	hog.is_ending = true;
	group_wait(&hog.running);
	writes_resume_check(hog.writers);
	for (; any_pool_has_the_volume(); fiber_sleep(NS_PER_S)) {
		/* A restore leaves orphaned replicas, and the manual says to discard them so. */
		if (run.was_restored && run.is_calm)
			api(NULL, "POST", "{\"accept\":true,\"incomplete\":true}", "/v1/metastore/rebuild");
		api(NULL, "DELETE", NULL, "/v1/volumes/" HOG_ID_TEXT "?purge=true");
	}
	hog.is_filling = false;
	run.fault_changes++;
	group_done(&run.orders);
}

static void reset(bool is_drawn)
{
	(void)is_drawn;
	memset(&hog, 0, sizeof(hog));
}

static void begin(void)
{
	static const uint32_t chunks_kib[WRITERS] = {64, 96, 128, 128, 400, 1024};
	char body[200];
	hog.size_bytes = u64_div_up(run.disk_bytes * 5 / 4, WRITERS * MiB) * WRITERS * MiB;
	snprintf(body, sizeof(body),
		 "{\"name\":\"hog\",\"id\":\"" HOG_ID_TEXT
		 "\",\"size_bytes\":%llu,\"replicas\":3,\"min_in_sync\":2,\"labels\":{\"writers/"
		 "shared\":\"true\"}}",
		 (unsigned long long)hog.size_bytes);
	api_insist("POST", body, "/v1/volumes");
	for (uint32_t i = 0; i < WRITERS; i++) {
		struct volume *v = &hog.groups[i / CLIENTS];
		struct writer *wr = &hog.writers[i];
		v->id = (struct uuid){{5, 0, 0, 0, 0, 0, 0x40, 0, 0x80}};
		snprintf(v->name, sizeof(v->name), "hog");
		wr->client = &v->clients[i % CLIENTS];
		*wr->client = (struct client){.v = v, .path.follows = v};
		wr->begin_bytes = hog.size_bytes / WRITERS * i;
		wr->chunk_bytes = chunks_kib[i] * KiB;
		wr->chunk_count =
			(uint32_t)u64_min(hog.size_bytes / WRITERS / wr->chunk_bytes, CHUNKS_MAX - 1);
	}
	group_add(&run.orders, 1);
	fiber_spawn_big(rt_current(), "hog-story", story_main, NULL);
}

static void order(struct volume *v)
{
	(void)v;
	if (hog.is_filling && !hog.is_ending) {
		char body[40];
		snprintf(body, sizeof(body), "{\"node\":\"%.11s\"}", machine_random()->name);
		api(NULL, "POST", body, "/v1/volumes/" HOG_ID_TEXT "/move");
	}
}

static void logged(const struct log_event *event)
{
	if (strcmp(event->event, "volume.moved") != 0 && strcmp(event->event, "volume.relocated") != 0)
		return;
	for (struct volume *v = hog.groups; v < hog.groups + GROUPS; v++)
		if (uuid_equal(&v->id, event_field(event, "volume")->uuid))
			v->servable_since_ns = now_ns();
}

const struct feature feature_space = {
	.name = "full pools", .reset = reset, .begin = begin, .order = order, .logged = logged};
