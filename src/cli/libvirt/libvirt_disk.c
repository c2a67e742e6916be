/* libvirt_disk.c: `oxbow libvirt disk` and `oxbow libvirt attach`: a volume's <disk> element, printed or added to a guest. */
#include "libvirt.h"

#include <stdio.h>

const char *guest_links_dir(const struct cli *cli)
{
	static char *dir;
	if (!dir)
		dir = directory_absolute(cli->values[OPT_LINKS] ? cli->values[OPT_LINKS] : "/dev/oxbow");
	return dir;
}

/* Fills `disk`, and appends its XML. */
static void disk_describe(struct cli *cli, const char *ref, const char *target, struct guest_disk *disk,
			  struct text *xml)
{
	if (!guest_target_bus(target))
		fail(EXIT_USAGE, "use vda, vdb ... for virtio, or sda, sdb ... for SCSI",
		     "\"%s\" is not a name for a guest's disk", target);
	if (strchr(ref, '@'))
		fail(EXIT_USAGE, "make a volume of it with 'oxbow volume clone VOLUME@SNAPSHOT NAME'",
		     "%s is a snapshot, and a guest's disk must be a volume", ref);
	struct answer volume;
	*disk = (struct guest_disk){0};
	daemon_resolve(cli, "/v1/volumes/", ref, disk->volume_id, &volume);
	if (strlen(disk->volume_id) != UUID_TEXT_LEN)
		fail(EXIT_FAILED, "", "the daemon sent an invalid response");
	snprintf(disk->target, sizeof(disk->target), "%s", target);
	guest_disk_xml(xml, guest_links_dir(cli), disk->volume_id, target,
		       (unsigned)js_path_u64(volume.body, "block_size_bytes"));
	answer_free(&volume);
}

static void disk_show_json(const struct guest_disk *disk, const char *xml)
{
	struct js *o = js_object();
	js_set_text(o, "volume_id", disk->volume_id);
	js_set_text(o, "target", disk->target);
	js_set_text(o, "xml", xml);
	show_js(o);
	js_free(o);
}

int libvirt_disk(struct cli *cli)
{
	struct guest_disk disk;
	struct text xml = {0};
	disk_describe(cli, cli->args[0], cli->arg_count > 1 ? cli->args[1] : "vda", &disk, &xml);
	if (cli->json)
		disk_show_json(&disk, xml.data);
	else
		fputs(xml.data, stdout);
	text_free(&xml);
	return EXIT_DONE;
}

static bool has_target(const struct guest *guest, const char *target)
{
	for (unsigned i = 0; i < guest->disk_count; i++) {
		if (strcmp(guest->disks[i].target, target) == 0)
			return true;
	}
	return false;
}

int libvirt_attach(struct cli *cli)
{
	struct guest *guest = virsh_guest(cli, cli->args[0]);
	const char *volume = cli->args[1];
	struct guest_disk disk;
	struct text xml = {0}, said = {0};
	char unused[] = "vda";
	while (unused[2] < 'z' && has_target(guest, unused))
		unused[2]++;
	disk_describe(cli, volume, cli->arg_count > 2 ? cli->args[2] : unused, &disk, &xml);
	for (unsigned i = 0; i < guest->disk_count; i++) {
		if (strcmp(guest->disks[i].volume_id, disk.volume_id) == 0)
			fail(EXIT_FAILED, "", "%s is already disk %s of guest %s", volume,
			     guest->disks[i].target, guest->name);
	}

	/* A guest that was migrated without --persistent has no stored definition here. */
	if (!virsh_run((const char *[]){"virsh", "list", "--transient", "--uuid", NULL}, NULL, &said))
		fail(EXIT_FAILED, "", "%s", text_get(&said));
	const char *scope = strstr(text_get(&said), guest->id) ? "--live" : "--persistent";
	if (guest->is_active) /* libvirt calls no hook for a disk that is plugged in */
		guest_disk_attach(cli, guest, &disk, false);
	const char *args[] = {"virsh",	"attach-device", "--domain", guest->id,
			      "--file", "/dev/stdin",	 scope,	     NULL};
	if (!virsh_run(args, xml.data, &said)) {
		if (guest->is_active)
			guest_volume_detach(cli, guest, disk.volume_id);
		fail(EXIT_FAILED, "", "cannot add %s to guest %s: %s", volume, guest->name, text_get(&said));
	}
	if (cli->json)
		disk_show_json(&disk, xml.data);
	else if (!cli->quiet)
		printf("%s is disk %s of guest %s\n", volume, disk.target, guest->name);
	text_free(&xml);
	text_free(&said);
	free(guest);
	return EXIT_DONE;
}
