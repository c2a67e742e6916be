/*
 * nvmf_foreign.h: subsystems that are somebody else's: the target brings the association, the queues and the data, and another room
 * carries out the I/O commands. Copies of volumes are served so (docs/internals/protocol.md); data/replica/service introduces the two to each other.
 *
 * Such a subsystem has one namespace of blocks of NVMF_FOREIGN_LBA, no reservations, no events, and is not in discovery. An I/O
 * command's data goes the way the two low bits of its opcode say, and is as long as its SGL. All limits of nvmf.h hold.
 *
 * What holds across a reconnect is more than for volumes: a host that makes a new association ends every older one it has with the same
 * subsystem, and is answered when the last command of those has ended. So nothing it ever sent before can be carried out after.
 *
 * Who may connect: who proves the secret; in the clear, unless `tls_required`, or through TLS, by the key that follows from it
 * (nvme_psk.h). Without a secret only root and this process's user, from loopback addresses, unless `insecure`.
 */
#ifndef OXBOW_DATA_FRONTEND_NVMF_NVMF_FOREIGN_H
#define OXBOW_DATA_FRONTEND_NVMF_NVMF_FOREIGN_H

#include "base/uuid.h"

#define NVMF_FOREIGN_LBA 512u
/* How long an association outlives the terms that admitted it: until every node has the new ones, so that it can be made again at once. */
#define NVMF_OUTDATED_NS (10 * NS_PER_S)

enum nvmf_doubt {
	NVMF_UNPROVEN, /* its host is another machine, and there is no secret to prove */
	NVMF_OUTDATED, /* the secret has changed since, or it lacks TLS, which is required now */
};

struct link;
struct nvme_secret;
struct nvme_sqe;
struct rt;

/* A subsystem that an upgraded association carries, in place of an association of its own. */
struct nvmf_carried {
	const char *subnqn;
	struct uuid id, host_id;
	uint64_t since_wall_ns, commands, errors;
};
typedef void (*nvmf_carried_fn)(void *ctx, const struct nvmf_carried *carried);

struct nvmf_foreign {
	const char *model; /* of Identify */
	const char *
		secret; /* one that nvme_secret_parse takes: both sides prove that they have it. NULL: none */
	bool tls_required;
	bool insecure;
	void *ctx;
	/* Associations that are attached from now on prove this secret, which may be none. May be NULL. Does not suspend. */
	void (*secret_set)(void *ctx, const struct nvme_secret *secret);
	/* Is that the name of one of these? Does not suspend. */
	bool (*knows)(void *ctx, const char *subnqn);
	/* A session for an association with a subsystem that it knows, and the namespace's UUID. Does not suspend. */
	void *(*attach)(void *ctx, const char *subnqn, struct uuid *id);
	/* On the control reactor. May be NULL. Does not suspend. */
	void (*doubt)(void *session, enum nvmf_doubt doubt);
	/* The association is over, and no command of it under way. Suspends. */
	void (*detach)(void *session);
	/* One I/O command, any number at once; returns a status. `data` holds data_bytes, or has room for as many; what it sets
	 * *answer_bytes to of them goes back. Suspends. */
	uint16_t (*run)(void *session, const struct nvme_sqe *sqe, void *data, uint32_t data_bytes,
			uint32_t *answer_bytes, uint64_t *result);
	/* Of the namespace; 0: there is none now. Does not suspend. */
	uint64_t (*size_bytes)(const void *session);
	/* Where `run` and `serve_upgraded` are best called; always the same for a session. NULL, or a NULL result: on the control reactor. */
	struct rt *(*reactor)(const void *session);
	/* May this queue's connection leave NVMe, by NVME_VENDOR_UPGRADE? NULL: none may. Does not suspend. */
	bool (*can_upgrade)(const void *session, uint16_t qid);
	/* It has, after authentication. The connection ends when this returns, which it must do once the link is shut down. Suspends. */
	void (*serve_upgraded)(void *session, uint16_t qid, struct link *link);
	/* Does not suspend, nor may `fn`. NULL if can_upgrade is. */
	void (*carried_walk)(const void *session, nvmf_carried_fn fn, void *ctx);
};

struct nvmf_server;

/* Another secret, or NULL for none, for whoever connects from now on. Associations that have proved an earlier one end after NVMF_OUTDATED_NS.
 * Until then an upgraded one takes no new session; it ends at once if there is no secret any more. One with a node's own subsystem is only told
 * (`doubt`), so that it can finish a call. Does not suspend. */
void nvmf_server_foreign_secret(struct nvmf_server *server, const char *secret);
/* As `tls_required`, for whoever connects from now on. Associations without TLS end as above. Does not suspend. */
void nvmf_server_foreign_tls_require(struct nvmf_server *server, bool is_required);

#endif
