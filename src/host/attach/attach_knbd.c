/* attach_knbd.c: what the kernel says of its NBD driver, and of the devices that the daemon makes with it (host/host_nbd_control.c). */
#include "host/attach/attach_impl.h"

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
