/* attach_knbd.c: what the kernel says of its NBD driver, and of the devices that the daemon makes with it (host/host_nbd_control.c). */
#include "host/attach/attach_impl.h"

#include "host/host_nbd.h"

#include <stdio.h>
#include <unistd.h>

int attach_knbd_probe(struct attach *a)
{
	char path[ATTACH_PATH_SIZE];
	path_format(path, "%s/module/nbd", a->sys);
	if (access(path, F_OK) != 0)
		module_load("nbd");
	return access(path, F_OK) == 0 ? 0
				       : attach_why(a, OXE_UNSUPPORTED, "modprobe nbd",
						    "this kernel has no NBD driver (%s)", path);
}

bool attach_knbd_is_of(const struct attach *a, const char *device, const struct uuid *id)
{
	char path[ATTACH_PATH_SIZE], backend[ATTACH_NAME_SIZE], wanted[64], text[UUID_TEXT_LEN + 1];
	const char *slash = strrchr(device, '/');
	path_format(path, "%s/block%s/backend", a->sys, slash ? slash : "");
	const int len = snprintf(wanted, sizeof(wanted), "oxbow:%s:", uuid_format(id, text));
	return text_read(path, backend, sizeof(backend)) == 0 && strncmp(backend, wanted, (size_t)len) == 0;
}

int knbd_look(struct attach *a, const struct attach_record *r, struct attach_device *out)
{
	*out = (struct attach_device){0};
	if (!attach_knbd_is_of(a, r->device, &r->id))
		return OXE_NOENT;
	snprintf(out->path, sizeof(out->path), "%s", r->device);
	snprintf(out->probe, sizeof(out->probe), "%s", r->device);
	return 0;
}

int attach_knbd_disconnect(struct attach *a, const struct attach_record *r)
{
	const char *name = strstr(r->device, "/nbd");
	if (!name || !attach_knbd_is_of(a, r->device, &r->id))
		return 0;
	const int err =
		nbd_driver_disconnect(RT_NBD_FIRST + (uint32_t)strtoul(name + strlen("/nbd"), NULL, 10));
	return err ? attach_why(a, err, "", "cannot disconnect %s: %s", r->device, err_text(err)) : 0;
}
