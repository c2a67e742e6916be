/*
 * meta_fault.h: why a metastore cannot be used, as its client last saw it.
 *
 * An error code says only that one call failed. A fault lasts until the client sees the store work again, so that status, metrics and
 * alerts can name the cause while nobody is calling. Nothing here suspends.
 */
#ifndef OXBOW_CONTROL_META_META_FAULT_H
#define OXBOW_CONTROL_META_META_FAULT_H

#include "base/base.h"

struct meta;

enum meta_fault_kind {
	META_FAULT_NONE,
	META_FAULT_UNREACHABLE,
	META_FAULT_TLS,
	META_FAULT_NO_GATEWAY,
	META_FAULT_DENIED,
	META_FAULT_QUOTA,
	META_FAULT_CORRUPT,
	META_FAULT_DISK_FULL,
	META_FAULT_LOCKED,
};

#define META_FAULT_MESSAGE_SIZE 232

struct meta_fault {
	enum meta_fault_kind kind;
	const char *reason, *hint; /* static; the reason is CamelCase, for programs */
	char message[META_FAULT_MESSAGE_SIZE];
};

/* Fills *out, with kind META_FAULT_NONE and a result of false if nothing is known to be wrong. */
bool meta_fault_get(const struct meta *m, struct meta_fault *out);
/* `detail` follows the kind's own sentence; it may be "". */
struct meta_fault meta_fault_of(enum meta_fault_kind kind, const char *detail);
/* Is more known than that it does not respond? */
bool meta_fault_is_specific(const struct meta_fault *fault);

#endif
