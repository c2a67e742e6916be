/*
 * etcd_state.h: the record "etcd/cluster", which describes an etcd that Oxbow manages. Every node keeps a copy in its ticket, so that it can
 * find and start etcd while etcd is down.
 *
 * etcd's own member list is the truth about members; the record follows it. It holds the CA's key and the cluster secret, so it is a secret.
 */
#ifndef OXBOW_DAEMON_ETCD_STATE_H
#define OXBOW_DAEMON_ETCD_STATE_H

#include "control/js.h"

#define ETCD_MEMBERS_MAX  9
#define ETCD_ADDRESS_SIZE 46 /* an IP address, with the NUL */

/* 4420 is NVMe/TCP's, and 4421 the CSI driver's. etcd's usual ports are left to the distribution's own etcd. */
enum { CLUSTER_NVME_PORT = 4420, CLUSTER_API_PORT = 4422, ETCD_CLIENT_PORT = 4423, ETCD_PEER_PORT = 4424 };

struct etcd_member {
	char address[ETCD_ADDRESS_SIZE];
	uint64_t id; /* 0: not read from etcd yet */
	uint64_t
		since; /* the serial at which it was added. It names the data directory, so that none is used for two members */
	bool is_learner;
	bool is_started; /* it has had data, and may have voted: it must never start without that */
};

struct etcd_ca { /* PEM */
	char certificate[1024], key[512];
};

/* Each step begins once every node has carried out the one before, so no node ever shows a certificate that another refuses. */
enum etcd_rotation {
	ROTATION_NONE,
	ROTATION_TRUST_NEXT, /* next_ca is trusted too */
	ROTATION_USE_NEXT,   /* certificates come from next_ca */
	ROTATION_DROP_OLD, /* that has become `ca`. The secret is replaced last, when the old certificates can no longer read it */
};

struct etcd_state {
	uint64_t generation;   /* grows with each recovery. A later generation wins, whatever the serials */
	uint64_t serial;       /* grows with each change */
	uint64_t etcd_id;      /* of this generation's etcd cluster; 0: not read yet */
	unsigned etcd_version; /* of that cluster, which is its oldest member's; 0: not read yet */
	uint64_t rotation_steps;
	enum etcd_rotation rotation;
	struct etcd_ca ca, next_ca;
	/* A former CA that still signs the API's certificates, so that a rotation which nobody has asked for breaks no client. It admits nobody.
	 * Empty: the API shows the node's own certificate. */
	struct etcd_ca api_ca;
	char secret[128];
	struct etcd_member members[ETCD_MEMBERS_MAX];
	size_t member_count; /* at least 1 */
};

/* OXE_CORRUPT: a field is missing or out of range. Addresses are checked, because they go into commands. */
OX_CHECKED int etcd_state_decode(const struct js *value, struct etcd_state *out);
struct js *etcd_state_encode(const struct etcd_state *state);
bool etcd_state_is_newer(const struct etcd_state *a, const struct etcd_state *b);
/* NULL: there is none at that address. */
const struct etcd_member *etcd_state_member(const struct etcd_state *state, const char *address);

size_t etcd_state_voters(const struct etcd_state *state);

/* Versions are kept without their patch level: 305 is 3.5. */
#define ETCD_VERSION_MIN	    304
#define ETCD_VERSION_PARTS(version) (version) / 100, (version) % 100
/* From a text that begins like "3.5.16"; 0 if it does not, or is NULL. */
unsigned etcd_version_parse(const char *text);
/* Can that version be a member of that cluster? etcd runs beside the version before its own, and no other. 0: it is not known. */
bool etcd_version_fits(unsigned version, unsigned cluster);

/* Writes the usual form of an IP address. False: `text` is none, or is a wildcard. */
bool etcd_address_parse(const char *text, char out[ETCD_ADDRESS_SIZE]);

#define ETCD_URL_SIZE 64
/* `prefix` and "ADDRESS:PORT". Returns `out`. */
char *etcd_url(const char *prefix, const char *address, unsigned port, char out[ETCD_URL_SIZE]);
/* A number that JSON carries as a string, as etcd's gateway does; 0 if it is none. */
uint64_t etcd_number(const struct js *object, const char *field);

#endif
