/*
 * wording.h: the only place where a decision depends on the words of a message. tests/check_words.py keeps it so.
 *
 * An error's reason is a CamelCase name that programs compare (node_why.reason). Some other programs give nothing but text.
 * Pure functions; what they return is static, unless it is the argument.
 */
#ifndef OXBOW_BASE_WORDING_H
#define OXBOW_BASE_WORDING_H

#include "base/base.h"

/* A backup target's stored error, for a sentence that names the target already. */
const char *stored_error_without_target(const char *message, const char *target);

enum foreign_message {
	SAYS_ETCD_COMPACTED,
	SAYS_ETCD_FUTURE_REVISION,
	SAYS_ETCD_NO_LEASE,
	SAYS_ETCD_LEASE_EXISTS,
	SAYS_ETCD_QUOTA,
	SAYS_ETCD_CORRUPT,
	SAYS_ETCD_TOO_LARGE,
	SAYS_ETCD_NOT_READY,
	SAYS_ETCD_DENIED,
	SAYS_ETCD_COMMON_NAME, /* its gateway takes no client certificate that has one */
	SAYS_ETCD_ALARM_CORRUPT,
	SAYS_ETCD_ALARM_NO_SPACE,
	SAYS_TLS_ALERT,
	SAYS_NOT_TLS,
	SAYS_AGENT_COMMAND_DISABLED, /* QEMU's guest agent */
	SAYS_NFS_SERVER_NOISE,
};
/* Does another program's or a library's text say that? */
bool foreign_message_is(enum foreign_message meaning, const char *text);

#endif
