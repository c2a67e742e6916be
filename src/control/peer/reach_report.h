/*
 * reach_report.h: what nodes report about reaching each other on the storage network, and who is cut off by that evidence. Pure.
 *
 *     reach/NODE    {"format": 1, "denies_death", "is_stuck", "nodes": [{"id", "link", "is_asked", "refused_lease", "is_dead", "drops_large_frames"}, ...]}
 *
 * It is stored under that node's heartbeat lease.
 */
#ifndef OXBOW_CONTROL_PEER_REACH_REPORT_H
#define OXBOW_CONTROL_PEER_REACH_REPORT_H

#include "base/uuid.h"

struct js;

#define REACH_ENTRIES_MAX 64u

/* The result of a probe, from the worst to the best. */
enum reach_link {
	REACH_UNKNOWN,
	REACH_DOWN,   /* no TCP connection, or none that carries data */
	REACH_SILENT, /* a connection, but no handshake */
	REACH_LATE,   /* a handshake as slow as with lost packets */
	REACH_GOOD,
	REACH_LINKS
};

struct reach_entry {
	struct uuid id;
	enum reach_link link;
	bool is_asked; /* the author wants other nodes to try it too */
	bool is_dead;  /* it has refused connections for so long that it could have denied its death */
	bool drops_large_frames; /* that is why it is down */
	uint64_t
		refused_lease; /* of the heartbeat that it had when it began to refuse them; 0: it does not */
};

struct reach_report {
	struct uuid author_id;
	bool denies_death; /* the author has read that it refuses connections */
	bool is_stuck; /* a client of one of its volumes waits, because it cannot connect to enough replicas */
	uint64_t denial_round; /* changes while the author repeats that; 0: it does not */
	uint32_t count;
	struct reach_entry entries[REACH_ENTRIES_MAX]; /* no node twice, and not the author */
};

struct reach_reports {
	size_t count;
	struct reach_report *of; /* no author twice */
};

/* For the caller to free. */
struct js *reach_report_encode(const struct reach_report *report);
/* Leaves out whatever it does not understand. */
void reach_report_decode(const struct js *value, const struct uuid *author_id, struct reach_report *out);

/* NULL: it has none for that node. */
const struct reach_entry *reach_entry_find(const struct reach_report *report, const struct uuid *id);
/* Is the daemon that holds this heartbeat lease dead? A report says so, no node can connect to it, and it does not deny it. */
bool reach_reports_dead(const struct reach_reports *all, const struct uuid *id, uint64_t lease);

/* Does any link from or to that node? */
bool reach_drops_large_frames(const struct reach_reports *all, const struct uuid *id);

enum reach_link reach_link(const struct reach_reports *all, const struct uuid *from_id,
			   const struct uuid *to_id);
/* The best result that any node but `except_id` has for that one. */
enum reach_link reach_best(const struct reach_reports *all, const struct uuid *id,
			   const struct uuid *except_id);

/* A link has two ends, so it takes two probes to blame a node. */
enum reach_verdict {
	REACH_NOT_BLAMED,
	REACH_IMPAIRED, /* none of its probes is good, and those of others to the same nodes are */
	REACH_CUT_OFF	/* nobody can connect to it; or it can connect to nobody, and others can */
};
enum reach_verdict reach_verdict(const struct reach_reports *all, const struct uuid *id);

#endif
