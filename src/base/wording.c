/* wording.c: see wording.h. */
#include "base/wording.h"

#include <stdio.h>

const char *stored_error_without_target(const char *message, const char *target)
{
	char opening[128];
	snprintf(opening, sizeof(opening), "target %s: ", target);
	return strncmp(message, opening, strlen(opening)) == 0 ? message + strlen(opening) : message;
}

static const struct {
	enum foreign_message meaning;
	const char *words; /* anywhere in the text */
} foreign[] = {
	/* etcd's status codes are too coarse: one stands for both of the first two. */
	{SAYS_ETCD_COMPACTED, "required revision has been compacted"},
	{SAYS_ETCD_FUTURE_REVISION, "required revision is a future revision"},
	{SAYS_ETCD_NO_LEASE, "requested lease not found"},
	{SAYS_ETCD_LEASE_EXISTS, "lease already exists"},
	{SAYS_ETCD_QUOTA, "database space exceeded"},
	{SAYS_ETCD_CORRUPT, "corrupt cluster"},
	{SAYS_ETCD_TOO_LARGE, "request is too large"},
	{SAYS_ETCD_TOO_LARGE, "too many operations in txn request"},
	{SAYS_ETCD_TOO_LARGE, "received message larger than max"},
	{SAYS_ETCD_NOT_READY, "too many requests"},
	{SAYS_ETCD_NOT_READY, "etcdserver: no leader"},
	{SAYS_ETCD_NOT_READY, "not supported for learner"},
	{SAYS_ETCD_DENIED, "permission denied"},
	{SAYS_ETCD_DENIED, "user name is empty"},
	{SAYS_ETCD_DENIED, "invalid auth token"},
	{SAYS_ETCD_COMMON_NAME, "CommonName of client sending a request against gateway"},
	{SAYS_ETCD_ALARM_CORRUPT, "CORRUPT"},
	{SAYS_ETCD_ALARM_NO_SPACE, "NOSPACE"},
	/* libcurl has no codes of their own for these, and passes on the TLS library's text. */
	{SAYS_TLS_ALERT, " alert "},
	{SAYS_NOT_TLS, "wrong version number"},
	{SAYS_AGENT_COMMAND_DISABLED, "has been disabled"},
	{SAYS_NFS_SERVER_NOISE, ":LOG :NULL :"},
	{SAYS_NFS_SERVER_NOISE, ":DBUS :"},
	{SAYS_NFS_SERVER_NOISE, "Cannot register NFS V4"},
	{SAYS_NFS_SERVER_NOISE, "gssd_refresh_krb5"},
	{SAYS_NFS_SERVER_NOISE, "svc_rqst_hook_events"},
};

bool foreign_message_is(enum foreign_message meaning, const char *text)
{
	for (size_t i = 0; i < ARRAY_COUNT(foreign); i++)
		if (foreign[i].meaning == meaning && strstr(text, foreign[i].words))
			return true;
	return false;
}
