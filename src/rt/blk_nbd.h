/*
 * blk_nbd.h: block devices that we serve (rt.h: rt_blk) by Linux's NBD driver, for kernels without ublk.
 *
 * A device's number tells its driver, so the calls of rt.h that take a number or a device serve both. What differs from ublk:
 *
 *     rt_blk_recover   OXE_NOENT: the device was disconnected, and only remains until its last user closes it
 *     rt_blk_start     OXE_EXISTS: another program has taken the number since rt_nbd_make
 *     rt_blk_stop      the device stays, and its users wait, until rt_blk_remove
 *     rt_blk_grow      the device follows later if its requests are waiting
 */
#ifndef OXBOW_RT_BLK_NBD_H
#define OXBOW_RT_BLK_NBD_H

#include "rt/rt.h"

#define RT_NBD_FIRST	  0x40000000u /* the number of /dev/nbd0 */
#define RT_NBD_ANY_NUMBER 0x7fffffffu
#define RT_BLK_PATH_SIZE  24

static inline bool rt_blk_is_nbd(uint32_t number)
{
	return number >= RT_NBD_FIRST && number <= RT_NBD_ANY_NUMBER;
}

/* "/dev/ublkb3" or "/dev/nbd16". Returns `path`. */
const char *rt_blk_path(uint32_t number, char path[RT_BLK_PATH_SIZE]);
/* The same without "/dev/". */
const char *rt_blk_name(uint32_t number, char path[RT_BLK_PATH_SIZE]);

/* As rt_blk_probe, rt_blk_list and rt_blk_make. Only devices of Oxbow are listed. The device shows `id` to udev. Suspend. */
OX_CHECKED int rt_nbd_probe(struct rt *rt);
OX_CHECKED int rt_nbd_list(struct rt *rt, struct rt_blk_info **infos, size_t *count);
OX_CHECKED int rt_nbd_make(struct rt *rt, const struct rt_blk_spec *spec, const struct uuid *id,
			   struct rt_blk **out);

#endif
