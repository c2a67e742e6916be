/* libvirt_xml.c: see libvirt_xml.h. */
#include "libvirt_xml.h"

#include <expat.h>
#include <limits.h>
#include <stdio.h>

#define MARK_NAMESPACE "urn:oxbow:libvirt"
#define DISK_PATH      "/domain/devices/disk"
#define AGENT_CHANNEL  "org.qemu.guest_agent.0"

enum { VIRTIO_SERIAL_LEN = 20 };

struct reader {
	XML_Parser parser;
	const char *xml, *links_dir, *error;
	struct guest *guest;
	struct text path;     /* of the open element: "/domain/devices/disk" */
	struct text name, id; /* the contents of those elements */
};

static const char *attribute(const char **attributes, const char *name)
{
	for (; *attributes; attributes += 2) {
		if (strcmp(attributes[0], name) == 0)
			return attributes[1];
	}
	return "";
}

/* `out` stays as it is unless `text` is a UUID. */
static void id_copy(char out[UUID_TEXT_LEN + 1], const char *text)
{
	struct uuid id;
	if (uuid_parse(text, &id) == 0)
		uuid_format(&id, out);
}

static void disk_child_read(struct reader *r, const char *element, const char **attributes)
{
	assert(r->guest->disk_count > 0);
	struct guest_disk *disk = &r->guest->disks[r->guest->disk_count - 1];
	const char *device = attribute(attributes, "dev"), *prefix = "/" GUEST_LINK_PREFIX;
	size_t dir_len = strlen(r->links_dir);
	if (strcmp(element, "source") == 0 && strncmp(device, r->links_dir, dir_len) == 0 &&
	    strncmp(device + dir_len, prefix, strlen(prefix)) == 0)
		id_copy(disk->volume_id, device + dir_len + strlen(prefix));
	if (strcmp(element, "target") == 0)
		text_utf8(disk->target, sizeof(disk->target), device);
	disk->is_read_only |= strcmp(element, "readonly") == 0;
	disk->is_shareable |= strcmp(element, "shareable") == 0;
}

static void refuse(struct reader *r, const char *error)
{
	r->error = error;
	XML_StopParser(r->parser, XML_FALSE);
}

static void on_start(void *ctx, const char *element, const char **attributes)
{
	struct reader *r = ctx;
	struct guest *g = r->guest;
	bool is_in_disk = strcmp(text_get(&r->path), DISK_PATH) == 0;
	bool is_in_backing = strncmp(text_get(&r->path), DISK_PATH "/backingStore",
				     strlen(DISK_PATH "/backingStore")) == 0;
	size_t end_bytes =
		(size_t)XML_GetCurrentByteIndex(r->parser) + (size_t)XML_GetCurrentByteCount(r->parser);
	text_printf(&r->path, "/%s", element);
	const char *path = r->path.data;

	if (is_in_disk) {
		disk_child_read(r, element, attributes);
	} else if (is_in_backing && strcmp(element, "source") == 0 &&
		   !*g->disks[g->disk_count - 1].volume_id) {
		disk_child_read(r, element, attributes);
		g->disks[g->disk_count - 1].is_under_overlay = true;
	} else if (strcmp(path, "/domain") == 0) {
		g->is_active = *attribute(attributes, "id") && *attribute(attributes, "id") != '-';
		g->mark_at_bytes = end_bytes;
	} else if (strcmp(path, "/domain/metadata") == 0 && !g->has_metadata &&
		   r->xml[end_bytes - 2] != '/') {
		g->has_metadata = true;
		g->mark_at_bytes = end_bytes;
	} else if (strcmp(path, "/domain/metadata/oxbow:migration") == 0 && !*g->migration_id) {
		id_copy(g->migration_id, attribute(attributes, "id"));
	} else if (strcmp(path, "/domain/devices/channel/target") == 0) {
		g->has_agent |= strcmp(attribute(attributes, "name"), AGENT_CHANNEL) == 0 &&
				strcmp(attribute(attributes, "state"), "connected") == 0;
	} else if (strcmp(path, DISK_PATH) == 0 && g->disk_count == GUEST_DISKS_MAX) {
		refuse(r, "it has more than 1024 disks");
	} else if (strcmp(path, DISK_PATH) == 0) {
		g->disk_count++;
	}
}

static void on_end(void *ctx, const char *element)
{
	struct reader *r = ctx;
	assert(r->path.len_bytes > strlen(element));
	r->path.len_bytes -= strlen(element) + 1;
	r->path.data[r->path.len_bytes] = '\0';
}

static void on_text(void *ctx, const char *text, int len_bytes)
{
	struct reader *r = ctx;
	if (strcmp(text_get(&r->path), "/domain/name") == 0)
		text_add_bytes(&r->name, text, (size_t)len_bytes);
	if (strcmp(text_get(&r->path), "/domain/uuid") == 0)
		text_add_bytes(&r->id, text, (size_t)len_bytes);
}

/* libvirt writes none, and its entities would hold elements that have no place in the text. */
static void on_doctype(void *ctx, const char *name, const char *system_id, const char *public_id,
		       int has_subset)
{
	(void)name, (void)system_id, (void)public_id, (void)has_subset;
	refuse(ctx, "it has a DOCTYPE");
}

const char *guest_xml_read(const char *xml, size_t len_bytes, const char *links_dir, struct guest *out)
{
	memset(out, 0, sizeof(*out));
	if (len_bytes > INT_MAX || memchr(xml, '\0', len_bytes))
		return "it is not UTF-8 text";
	struct reader r = {
		.parser = XML_ParserCreate("UTF-8"), .xml = xml, .links_dir = links_dir, .guest = out};
	if (!r.parser)
		mem_exhausted("an XML parser");
	XML_SetUserData(r.parser, &r);
	XML_SetElementHandler(r.parser, on_start, on_end);
	XML_SetCharacterDataHandler(r.parser, on_text);
	XML_SetStartDoctypeDeclHandler(r.parser, on_doctype);
	if (XML_Parse(r.parser, xml, (int)len_bytes, XML_TRUE) != XML_STATUS_OK && !r.error)
		r.error = XML_ErrorString(XML_GetErrorCode(r.parser));
	XML_ParserFree(r.parser);

	text_utf8(out->name, sizeof(out->name), text_get(&r.name));
	id_copy(out->id, text_get(&r.id));
	for (unsigned i = 0; i < out->disk_count; i++)
		out->volume_count += *out->disks[i].volume_id != '\0';
	text_free(&r.path);
	text_free(&r.name);
	text_free(&r.id);
	return r.error ? r.error : *out->id ? NULL : "it has no <domain> with a <uuid>";
}

void guest_xml_mark(struct text *out, const char *xml, size_t len_bytes, const struct guest *guest,
		    const char *migration_id)
{
	assert(guest->mark_at_bytes > 0 && guest->mark_at_bytes < len_bytes);
	text_add_bytes(out, xml, guest->mark_at_bytes);
	text_printf(out, "%s<oxbow:migration xmlns:oxbow='" MARK_NAMESPACE "' id='%s'/>%s",
		    guest->has_metadata ? "" : "<metadata>", migration_id,
		    guest->has_metadata ? "" : "</metadata>");
	text_add_bytes(out, xml + guest->mark_at_bytes, len_bytes - guest->mark_at_bytes);
}

const char *guest_target_bus(const char *target)
{
	size_t len = strlen(target);
	if (len < 3 || len > 5 || strspn(target, "abcdefghijklmnopqrstuvwxyz") != len)
		return NULL;
	return strncmp(target, "vd", 2) == 0 ? "virtio" : strncmp(target, "sd", 2) == 0 ? "scsi" : NULL;
}

void guest_disk_xml(struct text *out, const char *links_dir, const char *volume_id, const char *target,
		    unsigned block_size_bytes)
{
	assert(guest_target_bus(target) && strlen(volume_id) == UUID_TEXT_LEN);
	/* No host cache, which would be stale after a migration. A write to a full pool, or without the lease, pauses the guest. */
	text_add(out, "<disk type='block' device='disk'>\n"
		      "  <driver name='qemu' type='raw' cache='none' io='native' discard='unmap' "
		      "error_policy='stop' "
		      "rerror_policy='report'/>\n"
		      "  <source dev='");
	for (const char *c = links_dir; *c; c++) {
		if (strchr("&<>'\"\t\n\r", *c))
			text_printf(out, "&#%d;", *c);
		else
			text_add_bytes(out, c, 1);
	}
	text_printf(out, "/" GUEST_LINK_PREFIX "%s'/>\n", volume_id);
	text_printf(out, "  <target dev='%s' bus='%s'/>\n", target, guest_target_bus(target));
	text_printf(out, "  <blockio logical_block_size='%u' physical_block_size='4096'/>\n",
		    block_size_bytes);
	text_printf(out, "  <serial>%.*s</serial>\n</disk>\n", VIRTIO_SERIAL_LEN, volume_id);
}
