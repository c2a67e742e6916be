/* disk_mount.c: see disk_mount.h. */
#include "cli/offline/disk_mount.h"

#include "base/size.h"
#include "cli/offline/btrfs_super.h"

#include <blkid.h>
#include <fcntl.h>
#include <linux/loop.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <unistd.h>

#define OTHER_WAY "restore the backup or clone the snapshot, and attach that volume"

#define CONTAINER_WAY                                                                                        \
	"to open LUKS or LVM, restore the backup (with --instant, at once) or clone the snapshot. Then "     \
	"attach that volume "                                                                                \
	"and use 'cryptsetup open', or give it to a guest as another disk"

static bool is_container(const struct disk_part *part)
{
	return strcmp(part->type, "crypto_LUKS") == 0 || strcmp(part->type, "LVM2_member") == 0;
}

static blkid_probe probe_new(int fd, uint64_t offset_bytes, uint64_t size_bytes, const char *name)
{
	blkid_probe probe = blkid_new_probe();
	if (!probe ||
	    blkid_probe_set_device(probe, fd, (blkid_loff_t)offset_bytes, (blkid_loff_t)size_bytes) != 0)
		fail(EXIT_FAILED, OTHER_WAY, "cannot examine %s at offset %llu", name,
		     (unsigned long long)offset_bytes);
	return probe;
}

static bool btrfs_read(int fd, const struct disk_part *part, struct btrfs_super *out)
{
	return pread(fd, out, sizeof(*out), (off_t)(part->offset_bytes + BTRFS_SUPER_OFFSET)) == sizeof(*out);
}

/* Linux 6.1 refuses the UUID of a mounted original, and has no option against that. The new one goes only to the overlay. */
static void btrfs_rename(int fd, const struct disk_part *part, const char *name)
{
	char text[UUID_TEXT_LEN + 1];
	struct btrfs_super super;
	struct uuid id;
	if (uuid_parse(new_id(text), &id) == 0 && btrfs_read(fd, part, &super) &&
	    btrfs_super_rename(&super, id.b) &&
	    pwrite(fd, &super, sizeof(super), (off_t)(part->offset_bytes + BTRFS_SUPER_OFFSET)) !=
		    sizeof(super))
		fail(EXIT_FAILED, "", "cannot prepare %s for mounting: %s", name, strerror(errno));
}

static void part_identify(int fd, struct disk_part *part, const char *name)
{
	const char *type = "", *usage = "";
	struct btrfs_super super;
	blkid_probe probe = probe_new(fd, part->offset_bytes, part->size_bytes, name);
	blkid_probe_set_superblocks_flags(probe, BLKID_SUBLKS_DEFAULT | BLKID_SUBLKS_USAGE);
	if (blkid_do_fullprobe(probe) < 0)
		fail(EXIT_FAILED, "", "cannot read %s", name);
	blkid_probe_lookup_value(probe, "TYPE", &type, NULL);
	blkid_probe_lookup_value(probe, "USAGE", &usage, NULL);
	snprintf(part->type, sizeof(part->type), "%s", type);
	part->is_file_system = strcmp(usage, "filesystem") == 0;
	part->needs_other_disks = blkid_probe_has_value(probe, "EXT_JOURNAL");
	if (strcmp(type, "btrfs") == 0)
		part->needs_other_disks = !btrfs_read(fd, part, &super) || le64_get(super.device_count) != 1;
	blkid_free_probe(probe);
}

struct disk_part disk_part_choose(const struct cli *cli, int fd, uint32_t sector_bytes, const char *name)
{
	const char *option = cli->values[OPT_PARTITION];
	const int wanted = option ? (int)number_value(option, "--partition", 1024) : 0;
	char size[SIZE_TEXT_MAX];
	struct text found = {0};
	struct disk_part chosen = {0};
	if (!wanted)
		part_identify(fd, &chosen, name);

	bool has_container = is_container(&chosen);
	blkid_probe probe = probe_new(fd, 0, 0, name);
	blkid_probe_set_sectorsize(probe, sector_bytes);
	blkid_partlist list = chosen.is_file_system ? NULL : blkid_probe_get_partitions(probe);
	const int count = list ? blkid_partlist_numof_partitions(list) : 0;
	for (int i = 0; i < count; i++) {
		blkid_partition p = blkid_partlist_get_partition(list, i);
		struct disk_part part = {blkid_partition_get_partno(p),
					 (uint64_t)blkid_partition_get_start(p) * 512,
					 (uint64_t)blkid_partition_get_size(p) * 512};
		if (blkid_partition_is_extended(p) || (wanted && part.number != wanted))
			continue;
		part_identify(fd, &part, name);
		has_container |= is_container(&part);
		text_printf(&found, "%s%d (%s, %s)", found.len_bytes ? ", " : "", part.number,
			    *part.type ? part.type : "unknown", size_format(part.size_bytes, size));
		if (wanted || (part.is_file_system && part.size_bytes > chosen.size_bytes))
			chosen = part;
	}
	blkid_free_probe(probe);

	if (wanted && !chosen.number)
		fail(EXIT_FAILED, "leave out --partition", "%s has no partition %d", name, wanted);
	if (!chosen.is_file_system)
		fail(EXIT_FAILED, has_container ? CONTAINER_WAY : OTHER_WAY,
		     "%s has no file system to mount: found %s%s", name, found.len_bytes ? "partition " : "",
		     found.len_bytes ? found.data
		     : *chosen.type  ? chosen.type
				     : "nothing known");
	/* The kernel would find the original's other disks, and replay the journal into them. */
	if (chosen.needs_other_disks)
		fail(EXIT_FAILED, "restore all of its disks, and attach them on another host",
		     "the %s file system in %s has parts on other disks", chosen.type, name);
	if (!wanted && count > 1)
		show_remark(cli, "%s has the partitions %s. Choose one with --partition.", name,
			    text_get(&found));
	if (has_container)
		show_remark(cli, "hint: this mounts only partition %d; " CONTAINER_WAY, chosen.number);
	text_free(&found);
	return chosen;
}

void disk_part_mount(int fd, const struct disk_part *part, const char *directory, const char *name)
{
	const struct loop_config config = {.fd = (uint32_t)fd,
					   .info = {.lo_offset = part->offset_bytes,
						    .lo_sizelimit = part->size_bytes,
						    .lo_flags = LO_FLAGS_AUTOCLEAR}};
	char device[32];
	if (strcmp(part->type, "btrfs") == 0)
		btrfs_rename(fd, part, name);
	int control = open("/dev/loop-control", O_RDWR | O_CLOEXEC), loop;
	for (int tries = 0;; tries++) { /* another program may take the free device first */
		const int number = control < 0 ? -1 : ioctl(control, LOOP_CTL_GET_FREE);
		snprintf(device, sizeof(device), "/dev/loop%d", number);
		loop = number < 0 ? -1 : open(device, O_RDWR | O_CLOEXEC);
		if (loop >= 0 && ioctl(loop, LOOP_CONFIGURE, &config) == 0)
			break;
		if (loop < 0 || errno != EBUSY || tries == 100)
			fail(EXIT_FAILED, "try 'modprobe loop'", "cannot set up a loop device: %s",
			     strerror(errno));
		close(loop);
	}
	close(control);
	/* A kernel may refuse to mount a device that is open for writing. */
	const int holder = open(device, O_RDONLY | O_CLOEXEC);
	if (holder < 0)
		fail(EXIT_FAILED, "", "cannot open %s: %s", device, strerror(errno));
	close(loop);

	/* XFS refuses the UUID of a mounted original. A guest's ext4 may ask for a panic at the first error. */
	const char *options = strcmp(part->type, "xfs") == 0	   ? "nouuid"
			      : strncmp(part->type, "ext", 3) == 0 ? "errors=remount-ro"
								   : NULL;
	if (mount(device, directory, strcmp(part->type, "ntfs") == 0 ? "ntfs3" : part->type,
		  MS_RDONLY | MS_NOSUID | MS_NODEV, options) != 0)
		fail(EXIT_FAILED,
		     errno == EEXIST ? "unmount the original, or run this on another host"
				     : "'dmesg' may say more; or " OTHER_WAY,
		     "cannot mount the %s file system of %s on %s: %s", part->type, name, directory,
		     errno == ENODEV ? "this kernel has no driver for it" : strerror(errno));
	close(holder);
}
