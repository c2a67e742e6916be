/*
 * libvirt_xml.h: what Oxbow reads in the XML of a libvirt guest, and what it writes there. No system calls.
 *
 * A disk is Oxbow's if its source is the block device LINKS/libvirt-UUID, where UUID is a volume's. That path is the same on every node and
 * after a rename, and it exists only while a guest on this node uses the volume.
 */
#ifndef OXBOW_CLI_LIBVIRT_XML_H
#define OXBOW_CLI_LIBVIRT_XML_H

#include "base/text.h"
#include "base/uuid.h"

#define GUEST_LINK_PREFIX "libvirt-"

enum { GUEST_DISKS_MAX = 1024, GUEST_TARGET_SIZE = 16, GUEST_NAME_SIZE = 256 };

struct guest_disk {
	char target[GUEST_TARGET_SIZE];	   /* "vda" */
	char volume_id[UUID_TEXT_LEN + 1]; /* "": it is not on Oxbow */
	bool is_read_only, is_shareable;
	bool is_under_overlay; /* the volume backs a file of one of libvirt's own snapshots, which takes the writes */
};

struct guest {
	char name[GUEST_NAME_SIZE], id[UUID_TEXT_LEN + 1];
	bool is_active;			      /* it has a QEMU process on this host */
	bool has_agent;			      /* the guest agent is connected */
	char migration_id[UUID_TEXT_LEN + 1]; /* from guest_xml_mark; "": none */
	size_t mark_at_bytes; /* where a mark goes: inside <metadata>, or else inside <domain> */
	bool has_metadata;
	unsigned disk_count, volume_count; /* all disks; those on Oxbow */
	struct guest_disk disks[GUEST_DISKS_MAX];
};

/* NULL, or a static text that says why this is not a guest's XML. */
const char *guest_xml_read(const char *xml, size_t len_bytes, const char *links_dir, struct guest *out);
/* Appends the XML that `guest` was read from, with `migration_id` in its metadata. It comes first there, so it replaces an earlier one. */
void guest_xml_mark(struct text *out, const char *xml, size_t len_bytes, const struct guest *guest,
		    const char *migration_id);

/* The bus for a target such as "vda" or "sdb". NULL: it is not such a name. */
const char *guest_target_bus(const char *target);
/* Appends a <disk> element. `target` has a bus. */
void guest_disk_xml(struct text *out, const char *links_dir, const char *volume_id, const char *target,
		    unsigned block_size_bytes);

#endif
