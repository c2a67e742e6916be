/* etcd_admin.h: calls to one member of etcd about etcd itself, through its JSON gateway. All suspend. */
#ifndef OXBOW_DAEMON_ETCD_ADMIN_H
#define OXBOW_DAEMON_ETCD_ADMIN_H

#include "control/meta/etcd/meta_etcd_http.h"
#include "daemon/etcd/etcd_state.h"

#define ETCD_RECORD_NAME "cluster" /* of the document */

struct etcd_status {
	bool answers, has_leader, is_leader;
	uint64_t revision, size_bytes, used_bytes;
	uint64_t committed, applied; /* indexes in etcd's log */
};

struct etcd_status etcd_admin_status(struct etcd_http *http, const char *address);
/* A member whose disk hangs answers, and names its leader. These two tell it from one that works: can that voter commit a change that changes
 * nothing, and does that member, whose status was just read, soon apply the log up to that index? */
bool etcd_admin_commits(struct etcd_http *http, const char *address);
bool etcd_admin_keeps_up(struct etcd_http *http, const char *address, struct etcd_status status,
			 uint64_t index);
/* Of the cluster; 0 if it is not known. */
unsigned etcd_admin_version(struct etcd_http *http, const char *address);
/* Does it answer on the port for its peers? It does that even before it serves clients. */
enum etcd_presence { ETCD_ABSENT, ETCD_RUNNING, ETCD_OTHER_CA };
enum etcd_presence etcd_admin_presence(struct etcd_http *http, const char *address);
/* `path` follows /v3/, and `body` is freed. Returns the answer; or NULL, and `words` say why. */
struct js *etcd_admin_call(struct etcd_http *http, const char *address, const char *path, char *body,
			   uint32_t limit_ms, char words[ETCD_HTTP_WORDS_SIZE]);
/* Makes the members of `state` those that etcd lists; new ones are there since its next serial. OXE_DIFFERS: another etcd cluster answers. */
OX_CHECKED int etcd_admin_members(struct etcd_http *http, const char *address, struct etcd_state *state);
/* The record as that member has it, with or without a leader. */
OX_CHECKED int etcd_admin_record(struct etcd_http *http, const char *address, struct etcd_state *out);

#endif
