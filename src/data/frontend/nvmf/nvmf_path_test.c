/* nvmf_path_test.c: a volume that other nodes answer for, too: it is elsewhere, it comes, it leaves; hosts that follow it, and one that does not. */
#include "doubles/mirror_double.h"
#include "data/frontend/nvmf/nvmf.h"
#include "data/frontend/nvmf/nvmf_access.h"
#include "data/frontend/nvmf/nvmf_command.h"
#include "doubles/nvmf_host_double.h"

#define ADDRESS	   "tcp:10.0.0.1:4420"
#define BLOCKS	   8 /* of 512 bytes: a page */
#define PAGE_BYTES 4096
#define EVENT_ANA  NVME_EVENT(NVME_EVENT_NOTICE, NVME_NOTICE_ANA, NVME_LOG_ANA)

/* ---- the other nodes, as a test says ------------------------------------------------------------------------------------- */

static struct {
	bool is_known, is_home, is_write_through;
	uint32_t number, others;
	uint64_t size_bytes;
} record;

static uint32_t number(void *ctx, const struct uuid *volume_id)
{
	(void)volume_id;
	(void)ctx;
	return record.number;
}

static bool find(void *ctx, const struct uuid *volume_id, struct nvmf_path_volume *out)
{
	(void)ctx;
	if (!record.is_known || !uuid_equal(volume_id, &mirrored.volume))
		return false;
	*out = (struct nvmf_path_volume){
		.info = {.id = *volume_id, .size_bytes = record.size_bytes, .lba_bytes = 512},
		.name = "disk",
		.is_home = record.is_home,
		.is_write_through = record.is_write_through};
	return true;
}

static void volumes_walk(void *ctx, void (*fn)(void *fn_ctx, const struct uuid *volume_id), void *fn_ctx)
{
	(void)ctx;
	if (record.is_known)
		fn(fn_ctx, &mirrored.volume);
}

static void addresses_walk(void *ctx, void (*fn)(void *fn_ctx, const char *address), void *fn_ctx)
{
	static const char *const there[] = {"tcp:10.0.0.2:4420", "tcp:10.0.0.3:4421", "tcp:0.0.0.0:4420",
					    "tcp:127.0.0.1:4420"};
	(void)ctx;
	for (uint32_t i = 0; i < record.others; i++)
		fn(fn_ctx, there[i]);
}

static unsigned notes_read;

static int note_get(void *ctx, const struct uuid *volume_id, enum pool_note_kind kind, void *data,
		    uint32_t *len_bytes)
{
	(void)ctx;
	notes_read++;
	return mirrored.notes.get(&mirrored.notes, volume_id, kind, data, len_bytes);
}

static struct nvmf_server *server;
static char nqn[NVMF_NQN_SIZE];

static bool is_local_host(const char *hostnqn)
{
	(void)hostnqn;
	return true;
}

static void serve(void)
{
	static const struct nvmf_paths paths = {.number = number,
						.find = find,
						.volumes_walk = volumes_walk,
						.addresses_walk = addresses_walk,
						.note_get = note_get};
	record.is_known = record.is_home = true;
	record.is_write_through = false;
	record.number = 7;
	record.others = 2;
	record.size_bytes = MIRROR_DOUBLE_BYTES;
	server = nvmf_server_new(mirrored.engines, &(struct nvmf_options){.boot_id = {.b = {1}},
									  .paths = &paths,
									  .is_local_host = is_local_host});
	CHECK_OK(nvmf_server_listen(server, ADDRESS, NULL));
	nvmf_volume_nqn(&mirrored.volume, nqn);
}

static void evict(void)
{
	nvmf_server_evict_volume(server, &mirrored.volume);
}

/* The volume goes to another node, and comes here. */
static void leave(void)
{
	record.is_home = false;
	mirror_double_down(evict);
	nvmf_server_changed(server);
}

static void come(void)
{
	record.is_home = true;
	mirror_double_up();
	nvmf_server_changed(server);
}

/* ---- a host that follows its paths ----------------------------------------------------------------------------------------- */

struct pair {
	struct host admin, io;
};

struct ana {
	struct nvme_log_ana head;
	struct nvme_log_ana_group group;
	le32 nsid;
};

static uint8_t state_of(struct pair *p)
{
	struct ana log;
	CHECK_EQ(host_log(&p->admin, NVME_LOG_ANA, &log, sizeof(log), 0), 0);
	CHECK_EQ(le16_get(log.head.groups), 1);
	CHECK_EQ(le32_get(log.nsid), 1);
	CHECK_EQ(le64_get(log.head.change_count), le64_get(log.group.change_count));
	return log.group.state;
}

static void begin(struct pair *p, uint8_t hostid)
{
	p->admin = host_open(ADDRESS, 0, 0);
	p->admin.hostid = hostid;
	CHECK_EQ(host_connect(&p->admin, NVME_ADMIN_QUEUE, NVME_CNTLID_ANY, nqn, 32), 0);
	CHECK_EQ(host_property_set(&p->admin, NVME_PROPERTY_CC, NVME_CC_EN | NVME_CC_ENTRY_SIZES), 0);
}

static struct pair attach_as(uint8_t hostid, uint8_t state)
{
	struct pair p;
	begin(&p, hostid);
	CHECK_EQ(state_of(&p), state);
	p.io = host_queue(ADDRESS, &p.admin, nqn, 1, 0);
	return p;
}

static struct pair attach(uint8_t state)
{
	return attach_as(0, state);
}

static void detach(struct pair *p)
{
	host_close(&p->io);
	host_close(&p->admin);
}

static void expect_cut(struct pair *p)
{
	uint16_t fes;
	CHECK(host_is_cut(&p->io, &fes) && fes == 0);
	CHECK(host_is_cut(&p->admin, &fes) && fes == 0);
	detach(p);
}

static void events_enable(struct pair *p)
{
	CHECK_EQ(host_admin(&p->admin, NVME_ADMIN_SET_FEATURES, 0, NVME_FEATURE_EVENTS,
			    NVME_OAES_ANA | NVME_OAES_NAMESPACE, NULL, 0, NULL),
		 0);
}

static uint16_t event_ask(struct pair *p)
{
	struct nvme_sqe sqe = {.opcode = NVME_ADMIN_ASYNC_EVENT};
	return host_command(&p->admin, &sqe, NULL, 0, false);
}

static void event_expect(struct pair *p, uint16_t cid, uint32_t event)
{
	uint64_t result;
	CHECK_EQ(host_finish(&p->admin, cid, NULL, NULL, &result), 0);
	CHECK_EQ(result, event);
}

static uint16_t write_page(struct pair *p, uint64_t page, uint8_t with)
{
	uint8_t data[PAGE_BYTES];
	memset(data, with, sizeof(data));
	return host_io(&p->io, NVME_IO_WRITE, page * BLOCKS, BLOCKS, 0, NULL, data, sizeof(data));
}

static void expect_page(struct pair *p, uint64_t page, uint8_t wanted)
{
	uint8_t data[PAGE_BYTES];
	CHECK_EQ(host_io(&p->io, NVME_IO_READ, page * BLOCKS, BLOCKS, 0, data, NULL, sizeof(data)), 0);
	CHECK_EQ(data[0], wanted);
	CHECK_EQ(data[PAGE_BYTES - 1], wanted);
}

/* ---- what it says ------------------------------------------------------------------------------------------------------------ */

struct identity {
	struct nvme_id_ctrl controller;
	struct nvme_id_ns namespace;
	uint8_t descriptors[NVME_IDENTIFY_BYTES];
};

static void identify(struct pair *p, struct identity *out)
{
	CHECK_EQ(host_admin(&p->admin, NVME_ADMIN_IDENTIFY, 0, NVME_CNS_CONTROLLER, 0, &out->controller,
			    sizeof(out->controller), NULL),
		 0);
	CHECK_EQ(host_admin(&p->admin, NVME_ADMIN_IDENTIFY, 1, NVME_CNS_NAMESPACE, 0, &out->namespace,
			    sizeof(out->namespace), NULL),
		 0);
	CHECK_EQ(host_admin(&p->admin, NVME_ADMIN_IDENTIFY, 1, NVME_CNS_NAMESPACE_DESCRIPTORS, 0,
			    out->descriptors, sizeof(out->descriptors), NULL),
		 0);
}

WITH_COPIES(a_volume_says_the_same_of_itself_wherever_it_is_served_but_for_the_controllers_id, 2)
{
	static struct identity here, elsewhere;
	serve();
	mirror_double_whole();
	struct pair p = attach(NVME_ANA_OPTIMIZED);
	identify(&p, &here);
	CHECK_EQ(le16_get(here.controller.cntlid) / 256, 7);
	detach(&p);
	leave();
	record.number = 254; /* another node */
	p = attach(NVME_ANA_INACCESSIBLE);
	identify(&p, &elsewhere);
	CHECK_EQ(le16_get(elsewhere.controller.cntlid) / 256, 254);
	elsewhere.controller.cntlid = here.controller.cntlid;
	CHECK(memcmp(&here, &elsewhere, sizeof(here)) == 0);
	detach(&p);
	come();
	nvmf_server_close(server);
}

WITH_COPIES(commands_at_a_node_that_does_not_serve_the_volume_are_sent_another_way, 2)
{
	uint8_t keys[16] = {0};
	serve();
	leave();
	struct pair p = attach(NVME_ANA_INACCESSIBLE);
	struct nvme_sqe sqe = {.opcode = NVME_IO_RESERVATION_REGISTER, .nsid = le32_of(1)};
	CHECK_EQ(write_page(&p, 0, 1), NVME_STATUS_ANA_INACCESSIBLE);
	CHECK_EQ(host_io(&p.io, NVME_IO_FLUSH, 0, 1, 0, NULL, NULL, 0), NVME_STATUS_ANA_INACCESSIBLE);
	CHECK_EQ(host_finish(&p.io, host_command(&p.io, &sqe, keys, sizeof(keys), true), NULL, NULL, NULL),
		 NVME_STATUS_ANA_INACCESSIBLE);
	CHECK_EQ(host_admin(&p.admin, NVME_ADMIN_SET_FEATURES, 1, NVME_FEATURE_RESERVATION_PERSIST, 1, NULL,
			    0, NULL),
		 NVME_STATUS_ANA_INACCESSIBLE);
	CHECK_EQ(host_admin(&p.admin, NVME_ADMIN_KEEP_ALIVE, 0, 0, 0, NULL, 0, NULL), 0);
	detach(&p);
	come();
	nvmf_server_close(server);
}

/* ---- it comes and goes ----------------------------------------------------------------------------------------------------------- */

WITH_COPIES(a_host_is_told_when_its_volume_comes_and_goes_on_in_the_same_association, 2)
{
	serve();
	struct pair p = attach(NVME_ANA_OPTIMIZED);
	CHECK_EQ(write_page(&p, 3, 1), 0);
	leave();
	expect_cut(&p); /* what it sent and gave up can never be carried out after this */
	p = attach(NVME_ANA_INACCESSIBLE);
	events_enable(&p);
	uint16_t cid = event_ask(&p);
	fiber_sleep(NS_PER_S);
	uint64_t begin_ns = rt_now_ns(mirrored.rt);
	come();
	event_expect(&p, cid, EVENT_ANA);
	CHECK(rt_now_ns(mirrored.rt) - begin_ns < NS_PER_S);
	CHECK_EQ(state_of(&p), NVME_ANA_OPTIMIZED);
	expect_page(&p, 3, 1);
	CHECK_EQ(write_page(&p, 3, 2), 0);
	detach(&p);
	nvmf_server_close(server);
}

WITH_COPIES(a_volume_that_comes_between_a_look_at_the_log_and_the_wish_to_be_told_is_told_of, 2)
{
	serve();
	leave();
	struct pair p = attach(NVME_ANA_INACCESSIBLE);
	come();
	mirror_double_whole();
	fiber_sleep(NS_PER_S);
	events_enable(&p);
	event_expect(&p, event_ask(&p), EVENT_ANA);
	CHECK_EQ(state_of(&p), NVME_ANA_OPTIMIZED);
	events_enable(&p);
	event_ask(&p);
	record.size_bytes *= 2; /* where there is an engine nobody asks the record */
	nvmf_server_changed(server);
	CHECK_EQ(host_admin(&p.admin, NVME_ADMIN_KEEP_ALIVE, 0, 0, 0, NULL, 0, NULL),
		 0); /* nothing else came */
	detach(&p);
	nvmf_server_close(server);
}

WITH_COPIES(a_volume_whose_copies_do_not_answer_yet_is_no_way_to_its_data, 2)
{
	serve();
	leave();
	struct pair p = attach(NVME_ANA_INACCESSIBLE);
	mirrored.is_cut[0] = mirrored.is_cut[1] = true;
	come();
	fiber_sleep(20 * NS_PER_S);
	CHECK_EQ(state_of(&p), NVME_ANA_INACCESSIBLE);
	mirrored.is_cut[0] = mirrored.is_cut[1] = false;
	mirror_double_whole();
	fiber_sleep(NS_PER_S);
	CHECK_EQ(state_of(&p), NVME_ANA_OPTIMIZED);
	CHECK_EQ(write_page(&p, 3, 2), 0);
	detach(&p);
	nvmf_server_close(server);
}

WITH_COPIES(growth_and_deletion_are_told_where_the_volume_is_not_served, 2)
{
	static struct nvme_id_ns ns;
	serve();
	leave();
	struct pair p = attach(NVME_ANA_INACCESSIBLE);
	events_enable(&p);
	uint16_t cid = event_ask(&p);
	record.size_bytes *= 2;
	nvmf_server_changed(server);
	event_expect(&p, cid,
		     NVME_EVENT(NVME_EVENT_NOTICE, NVME_NOTICE_NAMESPACE, NVME_LOG_CHANGED_NAMESPACES));
	CHECK_EQ(host_admin(&p.admin, NVME_ADMIN_IDENTIFY, 1, NVME_CNS_NAMESPACE, 0, &ns, sizeof(ns), NULL),
		 0);
	CHECK_EQ(le64_get(ns.nsze), 2 * MIRROR_DOUBLE_BYTES / 512);
	record.is_known = false;
	nvmf_server_changed(server);
	expect_cut(&p);
	come();
	nvmf_server_close(server);
}

/* ---- a host that does not look ------------------------------------------------------------------------------------------------------ */

static void come_later(void *arg)
{
	(void)arg;
	fiber_sleep(3 * NS_PER_S);
	come();
}

WITH_COPIES(a_host_that_does_not_look_at_its_ways_gets_a_queue_only_where_the_volume_is_served, 2)
{
	struct pair p;
	serve();
	leave();
	begin(&p, 0);
	p.io = host_open(ADDRESS, 0, 0);
	uint64_t begin_ns = rt_now_ns(mirrored.rt);
	CHECK_EQ(host_connect(&p.io, 1, p.admin.cntlid, nqn, 32), NVME_STATUS_CONNECT_BUSY);
	CHECK(rt_now_ns(mirrored.rt) - begin_ns < 20 * NS_PER_S);
	host_close(&p.io);
	fiber_spawn(mirrored.rt, "mover", come_later, NULL);
	p.io = host_queue(ADDRESS, &p.admin, nqn, 1, 0);
	CHECK_EQ(write_page(&p, 0, 1), 0);
	detach(&p);
	nvmf_server_close(server);
}

/* ---- who may ------------------------------------------------------------------------------------------------------------------------- */

WITH_COPIES(the_list_of_hosts_holds_where_the_volume_is_not_served, 2)
{
	struct nvmf_access access = {0};
	struct nvmf_access_host host;
	const char *because;
	bool created;
	serve();
	leave();
	struct pair p = attach(NVME_ANA_INACCESSIBLE);
	CHECK_OK(nvmf_access_host_make("nqn.2014-08.org.nvmexpress:uuid:00000000-0000-4000-8000-000000000009",
				       &(struct nvmf_access_texts){0}, &host, &because));
	CHECK_OK(nvmf_access_put(&access, &host, &created));
	mirrored.note_bytes[POOL_NOTE_ACCESS] =
		nvmf_access_encode(&access, mirrored.note[POOL_NOTE_ACCESS]); /* at another node */
	nvmf_server_access_changed(server, &mirrored.volume);
	expect_cut(&p);
	p.admin = host_open(ADDRESS, 0, 0);
	CHECK_EQ(host_connect(&p.admin, NVME_ADMIN_QUEUE, NVME_CNTLID_ANY, nqn, 32),
		 NVME_STATUS_CONNECT_HOST | NVME_STATUS_DNR);
	host_close(&p.admin);
	come();
	nvmf_server_close(server);
}

static uint16_t run_keys(struct pair *p, uint8_t opcode, uint32_t cdw10, uint64_t current, uint64_t other)
{
	struct nvme_reservation_keys keys = {le64_of(current), le64_of(other)};
	struct nvme_sqe sqe = {.opcode = opcode, .nsid = le32_of(1), .cdw10 = le32_of(cdw10)};
	return host_finish(&p->io, host_command(&p->io, &sqe, &keys, sizeof(keys), true), NULL, NULL, NULL);
}

static void expect_holder(uint32_t registrants)
{
	struct nvmf_reservation *r = mem_zalloc(sizeof(*r));
	CHECK_OK(nvmf_server_reservation(server, &mirrored.volume, r));
	CHECK_EQ(r->count, registrants);
	free(r);
}

/* Not even one that is not to persist ends with its machine: the volume has left it. */
WITH_COPIES(a_reservation_comes_along_and_one_that_was_cleared_elsewhere_is_gone, 2)
{
	serve();
	struct pair one = attach_as(1, NVME_ANA_OPTIMIZED);
	CHECK_EQ(run_keys(&one, NVME_IO_RESERVATION_REGISTER, NVME_REGISTER, 0, 0xa1), 0);
	CHECK_EQ(run_keys(&one, NVME_IO_RESERVATION_ACQUIRE,
			  NVME_ACQUIRE | NVME_RESERVATION_WRITE_EXCLUSIVE << 8, 0xa1, 0),
		 0);
	leave();
	expect_cut(&one);
	expect_holder(1);
	struct pair other = attach_as(2, NVME_ANA_INACCESSIBLE);
	come();
	fiber_sleep(5 * NS_PER_S);
	CHECK_EQ(state_of(&other), NVME_ANA_OPTIMIZED);
	CHECK_EQ(write_page(&other, 0, 1), NVME_STATUS_RESERVATION_CONFLICT | NVME_STATUS_DNR);
	leave();
	expect_cut(&other);
	other = attach_as(2, NVME_ANA_INACCESSIBLE);
	mirrored.note_bytes[POOL_NOTE_RESERVATION] = 0; /* at another node */
	expect_holder(0);
	come();
	fiber_sleep(5 * NS_PER_S);
	CHECK_EQ(write_page(&other, 0, 1), 0);
	detach(&other);
	nvmf_server_close(server);
}

/* ---- what is durable (V11) ------------------------------------------------------------------------------------------------------------ */

WITH_COPIES(a_near_host_that_may_have_found_another_way_first_has_no_cache_until_it_flushes, 2)
{
	serve();
	mirror_double_whole();
	struct pair p = attach(NVME_ANA_OPTIMIZED);
	CHECK_EQ(write_page(&p, 0, 1), 0);
	mirror_double_caches();
	uint64_t before = mirrored.durable;
	CHECK_EQ(write_page(&p, 0, 2), 0);
	CHECK_EQ(mirrored.durable, before + 2);
	CHECK_EQ(host_io(&p.io, NVME_IO_FLUSH, 0, 1, 0, NULL, NULL, 0), 0);
	before = mirrored.durable;
	CHECK_EQ(write_page(&p, 0, 3), 0);
	CHECK_EQ(mirrored.durable, before);
	detach(&p);
	record.others = 0; /* an earlier association may have told it of no cache */
	p = attach(NVME_ANA_OPTIMIZED);
	CHECK_EQ(write_page(&p, 0, 4), 0);
	CHECK_EQ(mirrored.durable, before + 2);
	detach(&p);
	nvmf_server_close(server);
}

static bool has_write_cache(struct pair *p)
{
	static struct nvme_id_ctrl c;
	CHECK_EQ(host_admin(&p->admin, NVME_ADMIN_IDENTIFY, 0, NVME_CNS_CONTROLLER, 0, &c, sizeof(c), NULL),
		 0);
	return c.vwc & NVME_VWC_PRESENT;
}

/* After a flush, by which a host shows that it knows of a cache. */
static bool write_is_durable(struct pair *p)
{
	CHECK_EQ(host_io(&p->io, NVME_IO_FLUSH, 0, 1, 0, NULL, NULL, 0), 0);
	mirror_double_caches();
	const uint64_t before = mirrored.durable;
	CHECK_EQ(write_page(p, 0, 1), 0);
	return mirrored.durable >= before + 2;
}

WITH_COPIES(a_local_host_is_told_of_no_cache_where_no_disk_has_one_and_that_holds_when_one_joins, 2)
{
	serve();
	mirror_double_whole();
	record.is_write_through = true;
	struct pair p = attach(NVME_ANA_OPTIMIZED);
	CHECK(!has_write_cache(&p) && write_is_durable(&p));
	record.is_write_through = false;
	nvmf_server_changed(server);
	CHECK(!has_write_cache(&p) && write_is_durable(&p));
	detach(&p);
	p = attach(NVME_ANA_OPTIMIZED);
	CHECK(has_write_cache(&p) && !write_is_durable(&p));
	detach(&p);
	nvmf_server_close(server);
}

WITH_COPIES(a_path_without_a_cache_keeps_its_word_when_the_volume_comes_to_it, 2)
{
	serve();
	record.is_write_through = true;
	leave();
	struct pair p = attach(NVME_ANA_INACCESSIBLE);
	CHECK(!has_write_cache(&p));
	record.is_write_through = false;
	come();
	mirror_double_whole();
	CHECK_EQ(state_of(&p), NVME_ANA_OPTIMIZED);
	CHECK(!has_write_cache(&p) && write_is_durable(&p));
	detach(&p);
	nvmf_server_close(server);
}

WITH_COPIES(a_host_that_reconnects_keeps_its_cache_while_writes_are_unflushed, 2)
{
	serve();
	mirror_double_whole();
	struct pair p = attach(NVME_ANA_OPTIMIZED);
	CHECK(!write_is_durable(&p));
	detach(&p);
	record.is_write_through = true;
	p = attach(NVME_ANA_OPTIMIZED);
	CHECK(has_write_cache(&p));
	CHECK_EQ(host_io(&p.io, NVME_IO_FLUSH, 0, 1, 0, NULL, NULL, 0), 0);
	detach(&p);
	p = attach(NVME_ANA_OPTIMIZED);
	CHECK(!has_write_cache(&p));
	detach(&p);
	nvmf_server_close(server);
}

/* ---- discovery -------------------------------------------------------------------------------------------------------------------------- */

WITH_COPIES(discovery_names_the_volume_once_at_each_node_wherever_it_is_served, 3)
{
	static struct {
		struct nvme_log_discovery head;
		struct nvme_discovery_entry entries[6];
	} log;
	serve();
	record.others = 4; /* of which two are at no address that helps this host */
	for (int i = 0; i < 2; i++) {
		struct host h = host_begin(ADDRESS, NVME_NQN_DISCOVERY, 0);
		CHECK_EQ(host_log(&h, NVME_LOG_DISCOVERY, &log, sizeof(log), 0), 0);
		CHECK_EQ(le64_get(log.head.records), 3);
		CHECK_STR(log.entries[0].traddr, "10.0.0.1");
		CHECK_STR(log.entries[1].traddr, "10.0.0.2");
		CHECK_STR(log.entries[2].traddr, "10.0.0.3");
		CHECK_STR(log.entries[2].trsvcid, "4421");
		CHECK_STR(log.entries[2].subnqn, nqn);
		CHECK(le16_get(log.entries[1].portid) != le16_get(log.entries[2].portid));
		host_close(&h);
		if (i == 0)
			leave();
	}
	come();
	nvmf_server_close(server);
}

WITH_COPIES(lists_are_read_once_for_all_parts_of_a_log_and_again_when_they_change, 2)
{
	struct nvme_discovery_entry entry;
	serve();
	struct host h = host_begin(ADDRESS, NVME_NQN_DISCOVERY, 0);
	notes_read = 0;
	for (uint64_t i = 1; i <= 3; i++) {
		CHECK_EQ(host_log(&h, NVME_LOG_DISCOVERY, &entry, sizeof(entry), i * sizeof(entry)), 0);
		CHECK_STR(entry.subnqn, nqn);
	}
	CHECK_EQ(notes_read, 1);
	nvmf_server_access_changed(server, &mirrored.volume);
	notes_read = 0;
	CHECK_EQ(host_log(&h, NVME_LOG_DISCOVERY, &entry, sizeof(entry), 0), 0);
	CHECK_EQ(notes_read, 1);
	host_close(&h);
	nvmf_server_close(server);
}

WITH_COPIES(who_asked_for_it_is_told_of_a_node_that_came, 2)
{
	serve();
	struct host h = host_begin(ADDRESS, NVME_NQN_DISCOVERY, 0);
	static struct nvme_log_discovery before, after;
	uint64_t result;
	CHECK_EQ(host_log(&h, NVME_LOG_DISCOVERY, &before, sizeof(before), 0), 0);
	CHECK_EQ(host_admin(&h, NVME_ADMIN_SET_FEATURES, 0, NVME_FEATURE_EVENTS, NVME_OAES_DISCOVERY, NULL, 0,
			    NULL),
		 0);
	struct nvme_sqe sqe = {.opcode = NVME_ADMIN_ASYNC_EVENT};
	uint16_t cid = host_command(&h, &sqe, NULL, 0, false);
	record.others = 1;
	nvmf_server_changed(server);
	CHECK_EQ(host_finish(&h, cid, NULL, NULL, &result), 0);
	CHECK_EQ(result, NVME_EVENT(NVME_EVENT_NOTICE, NVME_NOTICE_DISCOVERY, NVME_LOG_DISCOVERY));
	CHECK_EQ(host_log(&h, NVME_LOG_DISCOVERY, &after, sizeof(after), 0), 0);
	CHECK(le64_get(after.generation) > le64_get(before.generation));
	host_close(&h);
	nvmf_server_close(server);
}
