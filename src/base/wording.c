/* wording.c: see wording.h. */
#include "base/wording.h"

#include <stdio.h>

/* As releases up to 0.3.0 worded them, so a row never changes with today's message. A * stands for any text. */
static const struct {
	const char *reason, *message, *hint;
} older[] = {
	{"AccessListFull", "the access list of * is full*", "*"},
	{"DiskOccupied", "*", "to erase it: oxbow pool create *"},
	{"LeaseHeld", "*", "detach it there*"},
	{"LocalVolumeElsewhere", "* is a local volume of node *", "*"},
	{"NoPool", "no pool can take a new replica: *", "*"},
	{"NoSuchRoute", "*", "* lists every path"},
	{"PoolFileNeedsSize", "*", "to create a pool file, *"},
	{"PoolNotFound", "pool \"*\" not found", "*"},
	{"SalvageLosesWrites", "*", "* --accept-loss*"},
	{"TargetKeyMissing", "target *: node * lacks master key *", "*"},
	{"UnknownField", "* has an unknown field \"*", "*"},
	{"UnknownField", "the query has no \"*", "*"},
	{"VolumeUnreadable", "*", "to save the rest, repeat the command with --skip-damaged"},
};

static bool matches(const char *pattern, const char *text)
{
	const char *after_star = NULL, *retry = NULL;
	while (*text) {
		if (*pattern == '*') {
			after_star = ++pattern;
			retry = text;
		} else if (*pattern == *text) {
			pattern++;
			text++;
		} else if (after_star) {
			pattern = after_star;
			text = ++retry;
		} else {
			return false;
		}
	}
	return !pattern[strspn(pattern, "*")];
}

const char *reason_of(const char *given, const char *message, const char *hint)
{
	for (size_t i = 0; !*given && i < ARRAY_COUNT(older); i++)
		if (matches(older[i].message, message) && matches(older[i].hint, hint))
			return older[i].reason;
	return given;
}

const char *reason_of_stored(const char *given, const char *message, const char *hint)
{
	const char *reason = reason_of(given, message, hint);
	for (size_t i = 0; i < ARRAY_COUNT(older); i++)
		if (strcmp(reason, older[i].reason) == 0)
			return older[i].reason;
	return NULL;
}

size_t hint_command_at(const char *given, const char *hint)
{
	const size_t separator = strlen(": "), length = strlen(hint);
	if (*given)
		return strlen(given) + separator <= length ? length - strlen(given) : 0;
	const char *found = strstr(hint, ": oxbow ");
	return found ? (size_t)(found - hint) + separator : 0;
}

const char *stored_error_without_target(const char *message, const char *target)
{
	char opening[128];
	snprintf(opening, sizeof(opening), "target %s: ", target);
	return strncmp(message, opening, strlen(opening)) == 0 ? message + strlen(opening) : message;
}

bool older_hint_leaves_out(const char *hint, const char *node)
{
	char quoted[256];
	snprintf(quoted, sizeof(quoted), "\"%s\"", node ? node : "");
	return strstr(hint, "unreachable") && (!node || strstr(hint, quoted));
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
