/*
 * helpers.h: a busy reactor has idle ones do the work that touches only a request's buffer: TLS, sends, receives and disk reads.
 *
 *     RT_HELP(rt_helper(cost_bytes, &chosen));    the rest of the block runs on a helper, if there is one and it pays
 *
 * H1. On a helper, a fiber touches only what nobody else does until it is back: its buffers, one direction of one connection, or a disk's
 *     reader. It uses none of its own reactor's timers, buffer pools or wait queues.
 * H2. A reactor has helpers only while its work, with theirs for it, would nearly fill one thread. Only reactors with next to no work of their
 *     own help, and each helps one at a time: several would fill it, and then wait for it. With fewer than three data reactors, nobody helps.
 * H3. A disk's health counts the reads that helpers make of it.
 */
#ifndef OXBOW_RT_HELPERS_H
#define OXBOW_RT_HELPERS_H

#include "rt/reactors.h"

/* A helper of the calling reactor, or NULL: it has none, or that much work is not worth waking a thread. *chosen begins at 0, and keeps the
 * caller with one helper, whose cache then has its state. Does not suspend. */
struct rt *rt_helper(uint64_t cost_bytes, uint8_t *chosen);

/* As RT_VISIT, for the result of rt_helper(). Does nothing for NULL. */
#define RT_HELP(helper_) RT_SCOPE(rt_help_end, __COUNTER__) = rt_help_begin(helper_)

/* For that macro. */
struct rt *rt_help_leave(struct rt *helper);
void rt_help_return(struct rt *origin);

static inline struct rt *rt_help_begin(struct rt *helper)
{
	return unlikely(helper != nullptr) ? rt_help_leave(helper) : nullptr;
}

static inline void rt_help_end(struct rt *const *origin)
{
	if (unlikely(*origin != nullptr))
		rt_help_return(*origin);
}

/* On the disk's reactor, for a read of that size. Returns a *reader*: the same disk, for reads on the helper that rt_disk_reactor() names.
 * NULL: the caller reads it here. Neither suspends. */
struct rt_disk *rt_disk_reader_take(struct rt_disk *disk, uint64_t len_bytes);
/* Back on the disk's reactor. A read that has failed says nothing about the disk until it is repeated there. */
void rt_disk_reader_return(struct rt_disk *disk, bool has_succeeded);

/* How often a fiber has come to this reactor for help. From any reactor. */
uint64_t rt_helps(const struct rt *rt);

#endif
