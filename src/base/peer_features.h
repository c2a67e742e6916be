/*
 * peer_features.h: what an older peer can do, as one table from each feature to the first release or protocol level that has it.
 *
 *     if (!release_has(node->release, FEATURE_TRASH))
 *
 * Code asks for a feature, and never compares a release or a protocol level; tests/check_includes.py checks that. So the uses of a row
 * are all the code that works around older peers. A row's value never changes once it is released.
 */
#ifndef OXBOW_BASE_PEER_FEATURES_H
#define OXBOW_BASE_PEER_FEATURES_H

/* What a daemon can do: that of the release, and of all before it. Stored as numbers, so only add to it. */
enum release {
	RELEASE_0_1,
	RELEASE_0_2,
	RELEASE_0_3,
	RELEASE_0_4,
	RELEASE_0_5,
	RELEASE_0_6,
	RELEASE_CURRENT = RELEASE_0_6
};

/* Of a node's daemon. Each value is the first release that has the feature. */
enum release_feature {
	FEATURE_LATER_THAN_FIRST = RELEASE_0_2, /* only for messages that name release 0.1.0 */
	FEATURE_LEASES = RELEASE_0_2,		/* enforces a volume's lease */
	FEATURE_ENCRYPTION = RELEASE_0_2,	/* has master keys, and manages encrypted volumes */
	FEATURE_BACKUPS = RELEASE_0_2,
	FEATURE_SCHEDULES = RELEASE_0_2,
	FEATURE_GROUP_SNAPSHOTS = RELEASE_0_2,
	FEATURE_SHARED_CHANNELS = RELEASE_0_2,	  /* its replicas share connections */
	FEATURE_INCOMPLETE_VOLUMES = RELEASE_0_2, /* serves a volume while its content is replaced */
	FEATURE_POOL_CHECKSUMS = RELEASE_0_2,

	FEATURE_NAMED_RELEASE = RELEASE_0_3, /* its record and its heartbeat state its release */
	FEATURE_FORWARDED_CLIENTS = RELEASE_0_3,
	FEATURE_LEASE_HANDOVER = RELEASE_0_3,  /* a lease can be handed over, or taken by force */
	FEATURE_LATE_HEARTBEATS = RELEASE_0_3, /* asks the holder before it ends a lease that is late */
	FEATURE_AUDIT_TRAIL = RELEASE_0_3,
	FEATURE_FORWARDED_ADMIN = RELEASE_0_3, /* takes admin requests from other nodes */
	FEATURE_SINGLE_SIGN_ON = RELEASE_0_3,
	FEATURE_SHARED_TOKENS = RELEASE_0_3,
	FEATURE_BACKUP_LOCKS = RELEASE_0_3,
	FEATURE_WRAPPED_SECRETS = RELEASE_0_3, /* unwraps a backup target's secrets */
	FEATURE_ASSIGNED_ZONES = RELEASE_0_3,  /* keeps a zone that was set through the API */
	FEATURE_BALANCING = RELEASE_0_3,
	FEATURE_PRIMARY_MOVES = RELEASE_0_3, /* takes part in automatic moves of primaries */
	FEATURE_REACH_REPORTS = RELEASE_0_3, /* probes other nodes, and reports the results */
	FEATURE_PLANNED_STOPS = RELEASE_0_3, /* as a primary, lets a replica leave before its node stops */
	FEATURE_QUORUM = RELEASE_0_3,	     /* the majority rule, and a minimum of in-sync replicas */

	FEATURE_UNLEASED_TOKENS = RELEASE_0_4, /* tells a token without a lease from a lease */
	FEATURE_TRASH = RELEASE_0_4,
	FEATURE_ATTACH_ROLE = RELEASE_0_4, /* accepts tokens with that role */
	FEATURE_NOTIFICATIONS = RELEASE_0_4,
	FEATURE_SNAPSHOT_CAPS = RELEASE_0_4,
	FEATURE_MOUNT_TRIM = RELEASE_0_4,	   /* trims the file systems that it has mounted */
	FEATURE_BACKGROUND_SETTINGS = RELEASE_0_4, /* the background share, and the number of rebuilds */
	FEATURE_FORMAT_4 = RELEASE_0_4,
	FEATURE_SUCCESSOR_HINTS = RELEASE_0_4, /* prepares to become the primary */
	FEATURE_HOST_PATHS = RELEASE_0_4,      /* records which hosts have a path to it */
	FEATURE_GROUP_SCHEDULES = RELEASE_0_4,
	FEATURE_VOLUME_SCRUB_REQUESTS = RELEASE_0_4, /* as a primary, hears a scrub request for one volume */
	FEATURE_BLOCK_HASHES = RELEASE_0_4,	     /* compares replicas by block_hash, not by CRC */
	FEATURE_REVERT_DIGESTS = RELEASE_0_4, /* recognises a head id that has the digest of its revert */
	FEATURE_MANAGED_ETCD = RELEASE_0_4,

	FEATURE_KEPT_DECISIONS = RELEASE_0_5, /* as a primary, corrects a restored access list */

	FEATURE_CHANNEL_OPTIONS =
		RELEASE_0_5, /* more kinds of notification channels, silences and urgent news */
	FEATURE_SINGLE_WRITER = RELEASE_0_5,	/* can refuse a second writer without a lease */
	FEATURE_ID_HOLDERS = RELEASE_0_5,	/* says what has an id, and asks that of the others */
	FEATURE_HASHED_CHECKSUMS = RELEASE_0_5, /* opens pools that store hashes, and repairs by them */
	FEATURE_TERMS = RELEASE_0_5,  /* makes no backup of a volume that another cluster has taken over */
	FEATURE_POINTS = RELEASE_0_5, /* sends restore points, and replays them in a restore */
	FEATURE_REVERT_UNDO = RELEASE_0_5, /* records a volume's latest revert, and copies from the trash */

	FEATURE_RELAYED_HOSTS = RELEASE_0_6, /* takes the NVMe connections that another node relays */
	FEATURE_SAFE_DEFAULTS = RELEASE_0_6, /* reads an absent setting as the safe value */
};

/* Of the other end of a replica's session. Each value is the first minor version of the replication protocol that has the feature. */
enum wire_feature {
	WIRE_FEATURE_UNVERIFIED = 7,	   /* a primary decides about unverified blocks */
	WIRE_FEATURE_WRAP = 8,		   /* notes cross wrapped, where there is a secret */
	WIRE_FEATURE_KEEP_FLAGS = 9,	   /* the kind of a keep may have REPLICA_KEEP_FLAGS */
	WIRE_FEATURE_HASHES = 10,	   /* blocks are compared by block_hash */
	WIRE_FEATURE_MADE_GOOD_BELOW = 11, /* made_good takes an offset */
};

static inline bool release_has(enum release release, enum release_feature feature)
{
	return (unsigned)release >= (unsigned)feature;
}

static inline bool wire_has(unsigned minor, enum wire_feature feature)
{
	return minor >= (unsigned)feature;
}

#endif
