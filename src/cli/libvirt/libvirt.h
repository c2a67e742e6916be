/*
 * libvirt.h: `oxbow libvirt`: volumes as disks of libvirt's guests (docs/libvirt.md).
 *
 *     libvirt_xml.c        a guest's XML read, and a disk's written
 *     libvirt_disk.c       a disk printed, or added to a guest
 *     libvirt_hook.c       a guest's volumes attached and detached, with their leases
 *     libvirt_snapshot.c   a group snapshot of a frozen guest
 *     libvirt_virsh.c      libvirt asked through virsh. The hook never does that: libvirt would deadlock
 */
#ifndef OXBOW_CLI_LIBVIRT_H
#define OXBOW_CLI_LIBVIRT_H

#include "libvirt_xml.h"

#include "cli/oxbow_verbs.h"

/* ---- libvirt_disk.c ---- */

/* --links or its default, without a slash at its end. It lasts until the program ends. */
const char *guest_links_dir(const struct cli *cli);

/* ---- libvirt_hook.c ---- */

/* Attaches the disk's volume to this host in the guest's name. A failure ends the program, and may leave the attachment to the hook's release. */
void guest_disk_attach(struct cli *cli, const struct guest *guest, const struct guest_disk *disk,
		       bool is_incoming);
/* For a volume that QEMU does not have open. A failure is printed. */
void guest_volume_detach(struct cli *cli, const struct guest *guest, const char *volume_id);

/* ---- libvirt_virsh.c ---- */

/* Appends what can be read from `fd`. False: a read failed, or there is more than any guest's XML. */
bool guest_text_read(int fd, struct text *out);
/* `args` begin with "virsh" and end with NULL. `input` may be NULL. `said` is replaced by the output, or on failure by the error in one line. */
bool virsh_run(const char *const *args, const char *input, struct text *said);
/* By name or UUID, as it runs or would start. To be free()d. A failure ends the program. */
struct guest *virsh_guest(const struct cli *cli, const char *ref);

#endif
