/* sim_image_test.c: disks that hold generated blocks, and have a bandwidth. */
#include "base/test.h"
#include "sim/machine.h"
#include "sim/sim_medium.h"

TEST(a_generated_block_is_stored_as_its_seed_unless_any_byte_differs)
{
	uint8_t block[SIM_PAGE_BYTES], found[SIM_PAGE_BYTES];
	for (size_t changed = 0; changed <= sizeof(block); changed++) {
		sim_block_generate(block, INT64_MAX);
		if (changed < sizeof(block))
			block[changed] ^= 1;
		struct sim_write *w = write_new(block, NULL, 0, sizeof(block));
		CHECK_EQ(w->pieces[0].page == sim_page_of_seed(INT64_MAX), changed == sizeof(block));
		sim_page_read(w->pieces[0].page, found, sizeof(found), 0);
		CHECK(memcmp(found, block, sizeof(block)) == 0);
		write_unref(w);
	}
}

TEST(a_torn_write_mixes_the_sectors_of_two_seeds_and_leaves_a_copy_alone)
{
	uint8_t wanted[SIM_PAGE_BYTES], found[SIM_PAGE_BYTES];
	struct sim_image image, copy;
	uint64_t seed;
	image_init(&image, 2048 * GiB, 0);
	image_put(&image, 0, sim_page_of_seed(0), SIM_SECTORS_WHOLE);
	image_copy(&copy, &image);
	image_put(&image, 0, sim_page_of_seed(7), 0x01);

	sim_block_generate(wanted, 0);
	sim_block_generate(found, 7);
	memcpy(wanted, found, SIM_SECTOR_BYTES);
	sim_image_read(&image, found, sizeof(found), 0);
	CHECK(memcmp(found, wanted, sizeof(found)) == 0 && !sim_block_seed(found, &seed));
	sim_image_read(&copy, found, sizeof(found), 0);
	CHECK(sim_block_seed(found, &seed) && seed == 0);
	image_fini(&image);
	image_fini(&copy);
}

static void done_ignore(struct rt_io *io)
{
	(void)io;
}

static void write_and_read(void *sim)
{
	static _Alignas(RT_IO_ALIGN) uint8_t data[2][64 * KiB];
	struct rt_disk *disk;
	CHECK_OK(rt_disk_open(rt_current(), "/dev/sda", 0, 0, &disk));
	const uint64_t began_ns = sim_now_ns(sim);
	struct rt_io write = {
		.disk = disk, .op = RT_IO_WRITE, .data = data[0], .len_bytes = 64 * KiB, .done = done_ignore};
	rt_io_submit(&write);
	CHECK_OK(rt_disk_read(disk, data[1], 64 * KiB, 64 * KiB));
	CHECK_EQ(sim_now_ns(sim) - began_ns, NS_PER_S / 8);
	rt_disk_close(disk);
}

TEST(reads_and_writes_share_the_bandwidth)
{
	const struct machine m = machine_begin(1);
	*sim_disk_faults(sim_disk_new(m.node, "/dev/sda", MiB, 4096)) =
		(struct sim_disk_faults){.bytes_per_s = MiB};
	machine_run(&m, write_and_read, m.sim);
	machine_end(&m);
}
