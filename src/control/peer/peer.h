/*
 * peer.h: what one node asks another: a text, and the answer to it, over the way that copies take (docs/internals/protocol.md).
 *
 *     peer_ask        an association with the node's subsystem, one question, the answer in pieces, and the end of it, unless it is kept
 *     peer_session    the other end: an association, of which each question is answered by whoever is there for it
 *
 * What the texts say is the business of those who exchange them.
 *
 *   which reactor     that of `rt`, or the one the session's commands come on; calls suspend unless they say otherwise
 *   errors            OXE_CLOSED: the question has certainly not been read. OXE_INDOUBT: it may have been, and acted upon
 */
#ifndef OXBOW_DATA_REPLICA_PEER_H
#define OXBOW_DATA_REPLICA_PEER_H

#include "base/text.h"
#include "base/uuid.h"
#include "rt/rt.h"

#define PEER_QUESTION_MAX_BYTES (256 * KiB)
#define PEER_DATA_MAX_BYTES	(512 * KiB) /* after it, for a node with FEATURE_IMAGES_AS_BYTES */

/* Commands, laid out as in replica_wire.h. */
enum {
	/* Data: the question, padded with spaces. Result: how long the answer is, padded too, and its status << 32. */
	PEER_WIRE_ASK = 0xc1,
	/* Number: where in the answer to begin. Data: from there on. */
	PEER_WIRE_ANSWER = 0xc2,
	/* Data: padding. Every release refuses it, but only once it has arrived. */
	PEER_WIRE_PADDING = 0xc5,
};

struct nvme_host;

struct peer_options {
	const char *address;  /* of the node: tcp:HOST:PORT */
	struct uuid node_id;  /* its */
	const char *secret;   /* the cluster's; NULL: none */
	bool tls;	      /* as in replica_remote.h */
	uint64_t timeout_ns;  /* until the answer is there */
	uint64_t connect_ns;  /* until it has accepted the connection; 0: 3 s */
	uint64_t deadline_ns; /* monotonic: the call ends then, however far it has got; 0: none */
	const void *data;     /* follows the question */
	size_t data_bytes;
	/* Unless NULL: the association to use, or NULL for a new one. After a success it has that, to be used again or closed; else NULL. */
	struct nvme_host **kept;
};

/* Appends the answer. On an error `why` has it in words. */
OX_CHECKED int peer_ask(struct rt *rt, const struct peer_options *options, const char *question,
			size_t len_bytes, struct text *answer, uint32_t *status, char why[static 160]);

/* 0: the node completed a handshake within connect_ns. OXE_CLOSED: it refused the connection.
 * With `large_frames`, it is also sent more than a jumbo frame. OXE_TOOBIG: it answered small messages, and a large one did not arrive in that time. */
OX_CHECKED int peer_probe(struct rt *rt, const struct peer_options *options, bool large_frames);

struct nvme_sqe;
struct peer_session;

struct peer_server {
	void *ctx;
	/* A caller that has the wrong address for a node must not take this one for it. */
	bool (*is_node)(void *ctx, const struct uuid *id);
	/* Appends the answer, and returns its status. Has a big stack. */
	uint32_t (*answer)(void *ctx, const char *question, size_t len_bytes, struct text *answer);
	/* The same for another machine that has proved no secret. NULL: `answer` does that too. */
	uint32_t (*answer_unproven)(void *ctx, const char *question, size_t len_bytes, struct text *answer);
};

/* Does not suspend. `server` outlives it. */
struct peer_session *peer_session_new(const struct peer_server *server);
void peer_session_set_unproven(struct peer_session *s);
/* It takes no further question. The answer to an earlier one can still be read. */
void peer_session_set_outdated(struct peer_session *s);
/* Nothing is under way. Does not suspend. */
void peer_session_end(struct peer_session *s);
/* As replica_session_command. */
OX_CHECKED uint16_t peer_session_command(struct peer_session *s, const struct nvme_sqe *sqe, void *data,
					 uint32_t data_bytes, uint32_t *answer_bytes, uint64_t *result);

/* ---- questions of this node (node_elsewhere.c) --------------------------------------------------------- */

struct node;
struct node_why;

void peers_init(struct node *n);
/* Closes the associations that were kept, and keeps no more. Suspends. */
void peers_stop(struct node *n);
void peers_free(struct node *n);

/* A question that is one of many, and can be repeated: it goes on an association that is kept for the next. `data` follows its text. */
struct peer_piece {
	const void *data;
	size_t len_bytes;
};
/* Ask another node's API (control/api). Appends its answer. On an error `why` says what came of it, or is as it was if that node cannot be
 * asked at all. With `is_primary` it calls that node the volume's primary. The times are as in peer_options. `piece` may be NULL. Suspends. */
OX_CHECKED int node_ask(struct node *n, const struct uuid *node_id, bool is_primary, const char *question,
			const struct peer_piece *piece, uint64_t connect_ns, uint64_t timeout_ns,
			uint64_t deadline_ns, struct text *answer, uint32_t *status, struct node_why *why);
/* peer_probe() for a node of the cluster. Without a usable address nothing is known against it: 0. Suspends. */
OX_CHECKED int node_probe(struct node *n, const struct uuid *node_id, uint64_t timeout_ns, bool large_frames);
/* What a node that asks us wants, inside `text`; NULL: it is none of ours. Does not suspend. */
const char *node_question(const struct node *n, const char *text, size_t len_bytes);

struct fact_node;
/* Is this the key in that node's record? `f` may be NULL. Takes as long wherever the key is wrong. */
bool peer_is_key_of(const struct fact_node *f, const char text[static UUID_TEXT_LEN]);

/* ---- TLS between nodes (node_elsewhere.c); neither suspends ---- */

/* Does data go to that node through TLS? Always if there is a secret, from which the key follows, unless both nodes have it off. `peer` may be NULL. */
bool node_cluster_tls(const struct node *n, const struct fact_node *peer);
/* Are other nodes refused without it? Not while one of 0.5.0, whose default is none, may be left. */
bool node_requires_cluster_tls(const struct node *n);

#endif
