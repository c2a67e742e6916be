/*
 * narrow.h: sizes that the simulator can make small, so that what happens to terabytes happens to megabytes.
 *
 * A pool that is small enough to be crashed a thousand times a second has trees of one page each, and a cache that never fills. With four
 * entries a page and a cache of four pages, the same pool has trees of four levels that rise, are evicted, and are read again while they change.
 *
 * In a product NARROW(usual, small) is the constant `usual`. In a build with OXBOW_MUTANTS it is `small` while narrow_active is set
 * (oxbow-sim-mutants --narrow). What was written narrow can only be read narrow.
 */
#ifndef OXBOW_BASE_NARROW_H
#define OXBOW_BASE_NARROW_H

extern bool narrow_active;

#ifdef OXBOW_MUTANTS
#define NARROW(usual, small) (narrow_active ? (small) : (usual))
#else
#define NARROW(usual, small) (usual)
#endif

#endif
