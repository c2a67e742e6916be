/*
 * etcd_host.h: this machine's part in a managed etcd: its address, the files, and the programs etcd and etcdctl.
 *
 *     DATA/etcd/etcd-ca.pem        the CAs that the cluster trusts
 *               ca.pem             those and the API's CA, for its clients
 *               api.pem            as node.pem, for the API
 *               node.pem           this node's certificate and key. One file, so that a reader never finds half of a renewal
 *               member-ca.pem      etcd-ca.pem as it was when the member started. etcd reads that only once
 *               data-G-S/          the member's data: generation G, and the serial S at which it was added
 *               removed/           the data of the last member that was removed
 *               snapshots/G-TIME.db
 *               pid                locked for as long as the member runs
 *
 * Under systemd the member is the transient unit oxbow-etcd, and otherwise a detached process that writes to `log`. Either outlives the daemon.
 *
 * The functions suspend unless they say otherwise. `words` have NODE_WORDS_SIZE bytes.
 */
#ifndef OXBOW_DAEMON_ETCD_HOST_H
#define OXBOW_DAEMON_ETCD_HOST_H

#include "daemon/etcd/etcd_state.h"

#define ETCD_PATH_SIZE 64 /* of a path inside the directory */

/* These two do not suspend. */
void etcd_host_init(const char *data_dir);
char *etcd_host_path(const char *name); /* to be free()d */

/* The lasting addresses that other machines could reach, as an array; IPv6 only if there is no IPv4. These five do not suspend. */
struct js *etcd_host_addresses(void);
bool etcd_host_has_address(const char *address);
/* Is it an IPv6 address here that is temporary, deprecated or still tentative? */
bool etcd_host_address_is_passing(const char *address);
/* The lasting address that connections to `peer` come from. */
bool etcd_host_address_toward(const char *peer, char out[ETCD_ADDRESS_SIZE]);
/* The lasting addresses of the family of `former`, as an array. With `peers`, only those that share a subnet with one of that list. */
struct js *etcd_host_addresses_like(const char *former, const char *peers);

struct etcd_programs {
	bool is_installed; /* both etcd and etcdctl are in PATH */
	bool can_restore;  /* from 3.6, that takes etcdutl */
	unsigned version;  /* 0: it is not installed, or does not say */
};
struct etcd_programs etcd_host_programs(void);
/* Leaves the file alone if it has that text. */
OX_CHECKED int etcd_host_file_put(const char *name, const char *text, bool *has_changed);
bool etcd_host_file_is(const char *name, const char *text);

/* Does not suspend. Returns `out`. */
char *etcd_host_data_name(const struct etcd_state *state, const struct etcd_member *member,
			  char out[ETCD_PATH_SIZE]);
/* Is that the name of a member's data in the generation of `state`? Does not suspend. */
bool etcd_host_data_is_of(const char *data_name, const struct etcd_state *state);

struct etcd_host_files {
	bool is_running;
	bool has_data;			 /* in the directory that was asked about */
	char other_data[ETCD_PATH_SIZE]; /* "": there is no other */
	char snapshot[ETCD_PATH_SIZE];	 /* the latest; "": none */
	uint64_t snapshot_generation, snapshot_wall_ns;
};
/* `data_name` may be NULL. */
void etcd_host_look(const char *data_name, struct etcd_host_files *out);

/* Returns once it is launched. is_new: it founds the cluster. */
OX_CHECKED int etcd_host_start(const struct etcd_state *state, const struct etcd_member *member, bool is_new,
			       char *words);
OX_CHECKED int etcd_host_stop(char *words);
/* Where to read why the member fails. Does not suspend. */
const char *etcd_host_log_hint(void);
/* The member must be stopped. */
OX_CHECKED int etcd_host_data_retire(const char *data_name, char *words);
/* These two stop the member. A directory that a node finds when it enters a cluster may be the last copy of another's records, so it is renamed. */
OX_CHECKED int etcd_host_set_aside(char *words);
OX_CHECKED int etcd_host_erase(char *words);

/* From the member at `address`. Deletes the oldest. */
OX_CHECKED int etcd_host_snapshot_save(const char *address, uint64_t generation, char *words);
/* Of a snapshot, or of a database that no member has open. 0: it cannot be read. */
uint64_t etcd_host_revision(const char *path);
/* The same from a copy, because a running member locks its database. One caller at a time. */
OX_CHECKED int etcd_host_revision_of_copy(const char *path, uint64_t *revision, char *words);
/* Makes the data of the one member of `state` from such a file. */
OX_CHECKED int etcd_host_restore(const char *path, bool is_snapshot, const struct etcd_state *state,
				 char *words);

#endif
