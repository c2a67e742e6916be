/*
 * host_nbd.h: what the two files that speak to Linux's NBD driver share. Private to host/.
 *
 *     host_nbd_control.c    netlink and sysfs: make, connect, resize, remove, list
 *     host_nbd.c            devices and their requests
 *
 * All but the last are for the control reactor, and Suspend. Numbers are those of blk_nbd.h.
 */
#ifndef OXBOW_HOST_HOST_NBD_H
#define OXBOW_HOST_HOST_NBD_H

#include "host/host_internal.h"

struct nbd_device {
	struct rt_blk_spec spec;
	struct uuid id;
};

OX_CHECKED int nbd_driver_probe(struct rt *rt, bool *can_grow);
OX_CHECKED int nbd_driver_list(struct rt *rt, struct rt_blk_info **infos, size_t *count);
/* An empty device with d->spec.number, which may be RT_NBD_ANY_NUMBER. OXE_EXISTS: the number is taken. */
OX_CHECKED int nbd_driver_make(struct rt *rt, struct nbd_device *d);
/* Gives that its size and a socket. *fd is our end. OXE_EXISTS: another program was quicker. */
OX_CHECKED int nbd_driver_connect(struct rt *rt, const struct nbd_device *d, int *fd);
/* A new socket for the device d->spec.number, whose other fields are filled. OXE_BUSY: its last one still lives. OXE_NOENT: it was
 * disconnected. */
OX_CHECKED int nbd_driver_reconnect(struct rt *rt, struct nbd_device *d, int *fd);
/* Since Linux 6.10 this waits until the device's requests are answered, and no other call is served meanwhile. OXE_SHUTDOWN: see
 * host_nbd_resizes_end. */
OX_CHECKED int nbd_driver_resize(struct rt *rt, const struct nbd_device *d);
/* Its requests fail, and it disappears once nobody has it open. */
OX_CHECKED int nbd_driver_remove(struct rt *rt, uint32_t number);
/* The same for a command, which has no reactor: it blocks. */
OX_CHECKED int nbd_driver_disconnect(uint32_t number);

/* The driver repeats a request of a dead socket only when the request's timer next fires. It rounds that up to a whole second. */
#define NBD_TIMER_S	   1
#define NBD_REPEATED_BY_NS ((NBD_TIMER_S + 1) * NS_PER_S)

#endif
