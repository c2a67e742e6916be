/*
 * attach_cluster.c: a volume and its standby in another cluster have one id, and so one NVMe name. The kernel would make one device of them,
 * with paths to different data. Their stamps (base/volume_stamp.h) tell them apart.
 *
 * The stamp of an attachment is noted beside its record. So it is known even when the
 * cluster that it came from is gone.
 */
#include "host/attach/attach_impl.h"

#include "base/incarnation.h"

#include <stdio.h>

uint32_t attach_stamp(const struct attach *a, const struct uuid *id)
{
	char path[ATTACH_PATH_SIZE], text[16];
	path_format(path, "%s/" STAMP_PREFIX "%s", a->state_dir,
		    uuid_format(id, (char[UUID_TEXT_LEN + 1]){0}));
	return text_read(path, text, sizeof(text)) == 0 ? (uint32_t)strtoul(text, NULL, 16) : 0;
}

int stamp_note(struct attach *a, const struct uuid *id, uint32_t stamp)
{
	char name[sizeof(STAMP_PREFIX) + UUID_TEXT_LEN], text[16];
	snprintf(name, sizeof(name), STAMP_PREFIX "%s", uuid_format(id, (char[UUID_TEXT_LEN + 1]){0}));
	snprintf(text, sizeof(text), "%06x", stamp);
	return stamp && stamp != attach_stamp(a, id) ? state_text_save(a, name, text) : 0;
}

static int refuse(struct attach *a, const struct attach_record *r, const char *problem)
{
	char hint[100];
	snprintf(hint, sizeof(hint), "unmount it, and run 'oxbow detach %s' first",
		 uuid_format(&r->id, (char[UUID_TEXT_LEN + 1]){0}));
	attach_why(a, OXE_BUSY, hint, "this host has %s %s, and one device cannot lead to the data of two",
		   r->volume + (*r->volume == '/'), problem);
	snprintf(a->reason, sizeof(a->reason), "OtherCluster");
	return OXE_BUSY;
}

/* What the nodes of the live paths say. False: none answers. */
static bool device_stamp_ask(struct attach *a, const struct attach_record *r, const struct nvme_found *f,
			     uint32_t *stamp)
{
	for (unsigned i = 0; i < f->controller_count; i++)
		if (f->is_live[i] && nvme_stamp_ask(a, r, f->addresses[i], stamp))
			return true;
	return false;
}

int attach_cluster_check(struct attach *a, const struct attach_record *r, const struct attach_record *have,
			 const char *paths, uint32_t *stamp)
{
	char at[ATTACH_NAME_SIZE], first[ATTACH_NAME_SIZE] = "";
	const bool is_from_daemon = *stamp, is_nvme = (have ? have : r)->by == ATTACH_BY_NVME;
	struct nvme_found f;
	if (r->read_only) /* a snapshot's id is its own */
		return 0;
	nvme_find(a, &r->id, &f);
	for (const char *list = paths; paths_next(&list, at);) {
		uint32_t its;
		const bool is_connected = path_is_connected(a, &f, at);
		/* An id can be used again, so one address can have had several stamps. */
		if (is_from_daemon && is_nvme && (is_connected || (have && paths_has(have->at, at))))
			return 0;
		if (is_from_daemon || (is_connected && have) || !nvme_stamp_ask(a, r, at, &its) || !its)
			continue;
		if (incarnation_stamps_differ(its, *stamp))
			return attach_why(a, OXE_INVAL, "name the nodes of only one with --at",
					  "%s and %s are nodes of two clusters, and each has its own %s",
					  first, at, r->volume);
		memcpy(first, at, sizeof(first));
		*stamp = its;
	}
	uint32_t own = have ? attach_stamp(a, &r->id) : 0;
	if (!*stamp || own == *stamp || (!have && (!is_nvme || !f.controller_count)))
		return 0;
	const bool has_answered = is_nvme && device_stamp_ask(a, r, &f, &own);
	if (incarnation_stamps_differ(own, *stamp))
		return refuse(a, r, "from another cluster");
	/* The nodes of a record without a stamp may all have been replaced. */
	return have || has_answered ? 0
				    : refuse(a, r, "from a node that does not say which cluster it is in");
}
